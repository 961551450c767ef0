//! The commands for the writer and the readers.

use replab_data::NodeName;
use replab_data::primaries::write_mix::WriteMix;
use replab_data::terms::CommitLevel;
use replab_data::work::writer::Rate;

use crate::command::facts::CommandFacts;
use crate::command::syntax::spellings;
use crate::work::reader_plan::{ReadRoute, ReaderPlan};

/// A command for the clients.
#[derive(Clone, Debug, PartialEq)]
pub enum WorkloadCommand {
    /// None leaves the level to PostgreSQL.
    Commit(Option<CommitLevel>),
    Clients(u32),
    Rate(Rate),
    Pause,
    Resume,
    Write(u32),
    Target(Option<NodeName>),
    Mix(Option<WriteMix>),
    Readers(Option<ReaderPlan>),
}

/// How many writes a burst or a second may have.
const WRITES: std::ops::RangeInclusive<u32> = 1..=1_000_000;

spellings! {
    WorkloadCommand;
    "commit" "off | local | remote_write | on | remote_apply | default"
        "set the writer's synchronous_commit; default: that of the server, the database or the role"
        with { keywords: &[(0..1, &["off", "local", "remote_write", "on", "remote_apply", "default"])] }:
        ["default"] => Commit(None);
        [(level..)] => Commit(Some(level));
    "clients" "N" "set the number of writing clients (0 to 64)"
        with { keywords: &[(0..1, &["1", "4", "8", "16", "64"])] }:
        [n] if n <= 64, "there can be 64 clients at most" => Clients(n);
    "rate" "N | max" "set the total writes per second; max: unthrottled"
        with { keywords: &[(0..1, &["10", "100", "1000", "max"])] }:
        ["max"] => Rate(Rate::Max);
        [n] if WRITES.contains(&n), "the rate must be from 1 to 1000000; `pause` stops the writer" => Rate(Rate::PerSecond(n));
    "pause" "" "pause the writer once its in-flight writes finish":
        [] => Pause;
    "resume" "" "resume the writer":
        [] => Resume;
    "write" "[N]" "one write now, or a burst of N"
        with { keywords: &[(0..1, &["10", "100", "1000"])] }:
        [] => Write(1);
        [n] if WRITES.contains(&n), "a burst must have 1 to 1000000 writes" => Write(n);
    "mix" "INSERTS/UPDATES/DELETES [over N rows] | off" "every write inserts a row; some also change or delete a shared row. The three numbers add up to 100":
        ["off"] => Mix(None);
        [(mix..)] => Mix(Some(mix));
    "readers" "N [at RATE/s] [from primary | standbys | nearest | freshest | sticky | token | NODE] [in REGION] | off"
        "N clients read; the lab counts the acknowledged writes that each read misses. sticky: each stays on one \
         standby; token: a read waits for the client's own last write; in REGION: the clients are there":
        ["off"] => Readers(None);
        [(plan..)] => Readers(Some(plan));
    "target" "primary | NODE" "the writer follows the primary, or stays on one node"
        with { keywords: &[(0..1, &["primary"])] }:
        ["primary"] => Target(None);
        [node] => Target(Some(node));
}

impl WorkloadCommand {
    pub fn facts(&self) -> CommandFacts {
        if let Self::Target(Some(node)) = self {
            return CommandFacts::naming_nodes(&[node]);
        }
        if let Self::Readers(Some(plan)) = self
            && let ReadRoute::Node(node) = &plan.route
        {
            return CommandFacts::naming_nodes(&[node]);
        }
        CommandFacts::default()
    }
}

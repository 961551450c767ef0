//! Clients that write and read. Their commands are done at once: clients take new orders at any time.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::basics::terms::CommitLevel;
use crate::model::basics::text::{plural, size};
use crate::model::commands::checks::exists;
use crate::model::commands::facts::Facts;
use crate::model::commands::handler::{Admission, Begun, Handler};
use crate::model::commands::parse::{bare, node, number};
use crate::model::commands::{Command, Origin, Spelling, region};
use crate::model::lab::messages::Effect;
use crate::model::primaries::row_changes::Mix;
use crate::model::work::readers::{ReaderPlan, Route};
use crate::model::{Model, ModelMut, Node, NodeName};

/// How fast the clients try to write.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Rate {
    /// Writes per second, over all clients.
    PerSecond(u32),
    /// As fast as commits return.
    Max,
}

/// A command for the clients.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's meaning is the help text of its row in SPELLINGS")]
pub enum WorkloadCommand {
    Commit(CommitLevel),
    Clients(u32),
    Rate(Rate),
    Pause,
    Resume,
    Write(u32),
    Target(Option<NodeName>),
    Mix(Option<Mix>),
    Readers(Option<ReaderPlan>),
}

use WorkloadCommand as C;

pub(super) const SPELLINGS: &[Spelling] = &spellings! {
    "commit" "off | local | remote_write | on | remote_apply" => "set synchronous_commit of the writer", |a| a.parse().ok().map(|level| C::Commit(level).into());
    "clients" "N" => "so many clients write (0 to 64)", |a| Some(C::Clients(number(a, 64)?).into());
    "rate" "N | max" => "so many writes a second over all clients, or flat out", rate;
    "pause" "" => "the writer stops after the writes it has under way", |a| bare(a, C::Pause);
    "resume" "" => "the writer goes on", |a| bare(a, C::Resume);
    "write" "[N]" => "one write now, or a burst of N", |a| Some(C::Write(if a.is_empty() { 1 } else { positive_number(a)? }).into());
    "mix" "INSERTS/UPDATES/DELETES [over N rows] | off" => "every write inserts a row; some also change or delete a shared row. The three numbers add up to 100", |a| Some(C::Mix(if a == "off" { None } else { Some(a.parse().ok()?) }).into());
    "readers" "N [at RATE/s] [from primary | standbys | nearest | freshest | sticky | token | NODE] [in PLACE] | off" => "N clients read; the lab counts the acknowledged writes that each read lacks. sticky: each stays on one standby; token: a read waits for the client's own last write; in PLACE: the clients are there", |a| Some(C::Readers(if a == "off" { None } else { Some(a.parse().ok()?) }).into());
    "target" "primary | NODE" => "the writer follows the primary, or stays on one node", |a| Some(C::Target(if a == "primary" { None } else { Some(node(a)?) }).into());
};

impl C {
    pub(super) fn facts(&self) -> Facts {
        match self {
            Self::Target(Some(n)) | Self::Readers(Some(ReaderPlan { route: Route::Node(n), .. })) => Facts::about(&[n]),
            Self::Commit(_)
            | Self::Clients(_)
            | Self::Rate(_)
            | Self::Pause
            | Self::Resume
            | Self::Write(_)
            | Self::Mix(_)
            | Self::Readers(_)
            | Self::Target(None) => Facts::default(),
        }
    }
}

impl fmt::Display for C {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Commit(level) => write!(f, "commit {level}"),
            Self::Clients(n) => write!(f, "clients {n}"),
            Self::Rate(Rate::Max) => write!(f, "rate max"),
            Self::Rate(Rate::PerSecond(n)) => write!(f, "rate {n}"),
            Self::Pause => write!(f, "pause"),
            Self::Resume => write!(f, "resume"),
            Self::Write(1) => write!(f, "write"),
            Self::Write(n) => write!(f, "write {n}"),
            Self::Mix(None) => write!(f, "mix off"),
            Self::Mix(Some(mix)) => write!(f, "mix {mix}"),
            Self::Readers(None) => write!(f, "readers off"),
            Self::Readers(Some(plan)) => write!(f, "readers {plan}"),
            Self::Target(None) => write!(f, "target primary"),
            Self::Target(Some(n)) => write!(f, "target {n}"),
        }
    }
}

fn positive_number(a: &str) -> Option<u32> {
    number(a, 1_000_000).filter(|n| *n > 0)
}

fn rate(a: &str) -> Option<Command> {
    Some(C::Rate(if a == "max" { Rate::Max } else { Rate::PerSecond(positive_number(a)?) }).into())
}

impl Handler for C {
    fn judge(&self, model: Model) -> Admission {
        match self {
            Self::Target(Some(n)) => exists(model, n).map(drop),
            Self::Readers(Some(ReaderPlan { route, place, .. })) => {
                place.as_ref().map_or(Ok(()), |place| region::there_is(model, place))?;
                if let Route::Node(n) = route { exists(model, n).map(drop) } else { Ok(()) }
            }
            Self::Write(_) => room_to_write(model),
            Self::Commit(_)
            | Self::Clients(_)
            | Self::Rate(_)
            | Self::Pause
            | Self::Resume
            | Self::Mix(_)
            | Self::Readers(_)
            | Self::Target(None) => Ok(()),
        }
    }

    fn begin(&self, model: &mut ModelMut, _: Origin) -> Result<Begun, String> {
        let (served, plan) = (model.serving().cloned(), &mut model.group.writer.plan);
        match self {
            Self::Commit(level) => {
                plan.level = *level;
                model.rule_seen = None;
            }
            Self::Clients(n) => plan.clients = *n,
            Self::Rate(rate) => plan.rate = *rate,
            Self::Mix(mix) => plan.mix = *mix,
            Self::Pause => plan.paused = true,
            Self::Resume => plan.paused = false,
            Self::Readers(plan) => {
                model.readers.ask(plan.clone());
                return Ok(Begun::AtOnce(describe_order(model.view(), self), Vec::new()));
            }
            Self::Write(n) => return Ok(Begun::AtOnce(describe_order(model.view(), self), vec![Effect::Burst(*n)])),
            Self::Target(node) => {
                model.group.writer.follows = node.is_none();
                plan.target = node.clone().or_else(|| model.group.primary.clone());
                model.leave_waiting_behind(served.as_ref());
            }
        }
        Ok(Begun::AtOnce(describe_order(model.view(), self), vec![Effect::Writer(model.writer.plan.clone())]))
    }
}

fn room_to_write(model: Model) -> Admission {
    let Some(free) = model.shared.disk_free.filter(|_| model.shared.disk_low) else { return Ok(()) };
    Err(format!(
        "the disk of the nodes' data has only {} free, and the floor is {}: make room first, or begin anew with a lower `--disk-floor`",
        size(free),
        size(model.shared.disk_floor)
    ))
}

fn describe_order(model: Model, command: &C) -> String {
    let plan = &model.writer.plan;
    let rate = match plan.rate {
        Rate::Max => "flat out".to_owned(),
        Rate::PerSecond(n) => format!("{n} writes/s in all"),
    };
    match command {
        C::Commit(level) => format!("{command}: new commits of the writer use synchronous_commit = {level}"),
        C::Clients(_) | C::Rate(_) => format!("{command}: {}, {rate}", plural(plan.clients.into(), "client")),
        C::Pause => "pause: the writer is paused; writes under way still finish".to_owned(),
        C::Resume => format!("resume: {}, {rate}", plural(plan.clients.into(), "client")),
        C::Write(_) if !plan.target.as_ref().and_then(|n| model.node(n)).is_some_and(Node::answers) => {
            let target = plan.target.as_ref().map_or("the primary", NodeName::as_str);
            let or_who = if model.writer.follows { " or another primary" } else { "" };
            format!("{command}: {target} does not answer; the writes wait until {target}{or_who} takes them")
        }
        C::Write(_) => command.to_string(),
        C::Mix(None) => "mix off: every write inserts a row and changes no shared row".to_owned(),
        C::Mix(Some(mix)) => {
            let changes = mix.updates + mix.deletes;
            format!("{command}: every write inserts a row. {changes} of 100 also change, delete or add a shared row")
        }
        C::Readers(None) => "readers off: no client reads any more".to_owned(),
        C::Readers(Some(plan)) => format!("{command}: {}", describe_readers(plan)),
        C::Target(None) => "target primary: the writer follows the primary".to_owned(),
        C::Target(Some(n)) => format!("target {n}: the writer stays on {n}, whatever happens"),
    }
}

fn describe_readers(plan: &ReaderPlan) -> String {
    let clients = plural(plan.clients.into(), "client");
    let how = match &plan.route {
        Route::Primary => "from the primary, wherever it is".to_owned(),
        Route::Standbys => "from the standbys in turn".to_owned(),
        Route::Nearest => "from the nearest server".to_owned(),
        Route::Freshest => "from the standby that is least behind".to_owned(),
        Route::Sticky => "from one standby each, and stay there".to_owned(),
        Route::Token => "from the standbys, once these have the client's own last write".to_owned(),
        Route::Node(name) => format!("from {name}"),
    };
    let verb = if plan.clients == 1 { "reads" } else { "read" };
    let clients = plan.place.as_ref().map_or(clients.clone(), |place| format!("{clients} in {place}"));
    format!("{clients} {verb} {how}; the counts start at 0")
}

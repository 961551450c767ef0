//! A plan's steps as what a DBA would type: one command to a line, each with its purpose.

use std::fmt;

use replab_cluster::Node;
use replab_cluster::command::{Command, ShellLine};
use replab_data::NodeName;
use replab_data::log::known_errors::steps::{Action, ServerAction};
use replab_data::patroni::SCOPE;
use serde::{Deserialize, Serialize};

use super::Step;
use crate::Diagnoser;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecipeLine {
    pub node: NodeName,
    pub script: String,
    /// What it is for, in a few words.
    #[serde(default)]
    pub purpose: String,
}

impl From<RecipeLine> for ShellLine {
    fn from(RecipeLine { node, script, .. }: RecipeLine) -> Self {
        Self { node, script }
    }
}

impl From<RecipeLine> for Command {
    fn from(line: RecipeLine) -> Self {
        ShellLine::from(line).into()
    }
}

impl fmt::Display for RecipeLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        ShellLine::from(self.clone()).fmt(f)
    }
}

/// The number in the names of a node's old data and of its dump. It is another one after each start or stop, so a later
/// repair never overwrites what an earlier one has kept.
pub(in crate::diagnosis) fn run_number(node: &Node) -> u64 {
    node.state_since.0 / 100_000
}

impl Diagnoser<'_> {
    pub(in crate::diagnosis) fn recipe(self, steps: &[Step]) -> Vec<RecipeLine> {
        let mut lines = Vec::new();
        for Step { node, action } in steps {
            let commands = match action {
                Action::Run { purpose, script } => vec![(purpose.as_str(), script.clone())],
                Action::Server(action) => self.node(node).map_or_default(|node| commands_for(*action, node)),
            };
            lines.extend(commands.into_iter().map(|(purpose, script)| RecipeLine {
                node: node.clone(),
                script,
                purpose: purpose.to_owned(),
            }));
        }
        lines
    }
}

/// Each command with its purpose.
fn commands_for(action: ServerAction, node: &Node) -> Vec<(&'static str, String)> {
    let name = &node.name;
    let old = format!("~/old-{}", run_number(node));
    let dump = format!("~/dump-{}.sql", run_number(node));
    let one = |purpose, script: &str| vec![(purpose, script.to_owned())];

    match action {
        ServerAction::Start => one("start the server", "pg_ctl start"),
        ServerAction::StartAsStandby => vec![
            ("make it a standby", "touch $PGDATA/standby.signal".to_owned()),
            ("start the server", "pg_ctl start".to_owned()),
        ],
        ServerAction::Stop => one("stop the server", "pg_ctl stop"),
        ServerAction::StopImmediately => one("stop it without waiting for its standbys", "pg_ctl stop -m immediate"),
        ServerAction::Restart => one("apply the setting", "pg_ctl restart"),
        ServerAction::Reload => one("apply the change", "pg_ctl reload"),
        ServerAction::Promote => one("make it the primary", "pg_ctl promote"),
        // Links are followed, so that the copy never writes to the server's own tablespaces or WAL.
        ServerAction::CopyData => one("keep a copy of its data", &format!("cp -RL $PGDATA {old}")),
        ServerAction::MoveData => vec![
            ("make room for its old data", format!("mkdir -m 700 {old}")),
            ("keep its old data", format!("mv -n $PGDATA/* {old}")),
        ],
        ServerAction::DumpOldData => vec![
            (
                "let the old data start",
                format!("rm -f {old}/postmaster.pid {old}/*.signal"),
            ),
            (
                "start it privately",
                format!("pg_ctl -D {old} -l {old}/log -o \"{}\" start", private_options(node)),
            ),
            ("save its rows", format!("pg_dumpall -h /tmp -f {dump}")),
            ("stop it again", format!("pg_ctl -D {old} stop")),
        ],
        ServerAction::DumpRunningServer => one("save its rows", &format!("pg_dumpall -f {dump}")),
        ServerAction::RestartThroughPatroni => one(
            "apply the setting",
            &format!("patronictl restart {SCOPE} {name} --force"),
        ),
        ServerAction::ReinitThroughPatroni => one(
            "replace its data with a copy of the leader's",
            &format!("patronictl reinit {SCOPE} {name} --force --wait"),
        ),
    }
}

/// With these, a server has only a socket in `/tmp`, and neither archives nor subscribes.
fn private_options(node: &Node) -> String {
    let mut options = "-h '' -k /tmp".to_owned();
    if !node.archive_mode().is_off() {
        options += " --archive_mode=off";
    }
    if !node.subscriptions().is_empty() {
        options += " --max_logical_replication_workers=0";
    }
    options
}

//! Commands for one node: its processes, replay and settings. The journal message for each says which other servers notice at once.

use crate::model::basics::text::{one_or, plural};
use crate::model::basics::text::is_setting_name;
use crate::model::commands::act::Act;
use crate::model::commands::checks::{all_exist, down, exists, not_known, not_returning, running, up};
use crate::model::commands::facts::{Facts, Fate, NodeScope, Part, Reach};
use crate::model::commands::handler::{Admission, Begun, Ended, Handler};
use crate::model::commands::spelling::spellings;
use crate::model::commands::{Command, Origin};
use crate::model::lab::journal::Tone;
use crate::model::lab::messages::{Effect, Happened};
use crate::model::nodes::sample::{NodeState, SenderRow};
use crate::model::replication::wal_senders::{Feed, is_called};
use crate::model::{Model, ModelMut, Node, NodeName};

/// What is done to all processes of a node at once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Power {
    /// SIGKILL, as in a crash.
    Kill,
    /// A clean shutdown, in fast mode.
    Stop,
    /// A start after a kill or a stop.
    Start,
    /// A clean shutdown and a start.
    Restart,
    /// SIGSTOP, or the container engine's pause.
    Freeze,
    /// The end of a freeze.
    Thaw,
}

impl Power {
    /// The command that does it to this node.
    pub fn of(self, node: NodeName) -> Command {
        NodeCommand::Power(self, node).into()
    }
}

/// A file of a server into which a command can write a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ByHand {
    /// Settings (see "Setting Parameters").
    Settings,
    /// Client authentication (see "The pg_hba.conf File").
    Logins,
    /// An empty file that makes the server a standby.
    Standby,
}

impl ByHand {
    const ALL: [Self; 3] = [Self::Settings, Self::Logins, Self::Standby];

    /// Its name in the data directory.
    pub fn name(self) -> &'static str {
        match self {
            Self::Settings => "postgresql.conf",
            Self::Logins => "pg_hba.conf",
            Self::Standby => "standby.signal",
        }
    }
}

/// A command for one node.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's meaning is the help text of its row in the table")]
pub enum NodeCommand {
    Power(Power, NodeName),
    Raise(NodeName),
    PauseReplay(NodeName),
    ResumeReplay(NodeName),
    Set { name: String, value: String, node: Option<NodeName> },
    File { node: NodeName, file: ByHand, line: String },
    Files(NodeName),
}

use NodeCommand as C;

spellings! {
    NodeCommand;
    "kill" "NODE" "SIGKILL every process of a node, as a crash would":
        [node] => Power(Power::Kill, node);
    "stop" "NODE" "shut a node down cleanly (fast)":
        [node] => Power(Power::Stop, node);
    "start" "NODE" "start a node that is down":
        [node] => Power(Power::Start, node);
    "restart" "NODE" "shut a node down cleanly and start it: some settings need a restart":
        [node] => Power(Power::Restart, node);
    "freeze" "NODE" "freeze every process of a node: connected, but silent":
        [node] => Power(Power::Freeze, node);
    "thaw" "NODE" "resume a frozen node":
        [node] => Power(Power::Thaw, node);
    "raise" "NODE" "raise the settings of a standby that must not be lower than its primary's (max_connections and four more), and restart it":
        [node] => Raise(node);
    "replay" "pause NODE | resume NODE" "pause or resume replay on a standby (it keeps receiving WAL)":
        ["pause" node] => PauseReplay(node);
        ["resume" node] => ResumeReplay(node);
    "set" "NAME VALUE [on NODE]" "change a setting that a reload can change, on one node or on all" by set:
    "files" "NODE" "show which lines of a server's files differ from PostgreSQL's defaults, and what each means":
        [node] => Files(node);
    "file" "NODE postgresql.conf SETTING = VALUE | NODE pg_hba.conf LINE | NODE standby.signal" "write a line into a server's file by hand; it is read when the server starts. In primary_conninfo {to NODE} is the address of a node" by file:
    display {
        Self::Set { name, value, node: Some(node) } => ("set {name} '{value}' on {node}"),
        Self::Set { name, value, node: None } => ("set {name} '{value}'"),
        Self::File { node, file: file @ ByHand::Standby, .. } => ("file {node} {}", file.name()),
        Self::File { node, file, line } => ("file {node} {} {line}", file.name()),
    }
}

impl C {
    pub(super) fn facts(&self) -> Facts {
        let shows_on = NodeScope::ItsAndUpstreams;
        match self {
            Self::Power(Power::Kill | Power::Stop, n) => Facts { shows_on, ..Facts::of(Fate::Ends, n) },
            Self::Power(Power::Start | Power::Restart, n) => {
                Facts { shows_on, part: Part::IsUnsettled, ..Facts::of(Fate::Starts, n) }
            }
            Self::Power(Power::Freeze, n) => Facts::of(Fate::Freezes, n),
            Self::Power(Power::Thaw, n) => Facts { shows_on, ..Facts::of(Fate::Thaws, n) },
            Self::Raise(n) => Facts { shows_on, ..Facts::of(Fate::Starts, n) },
            Self::PauseReplay(n) | Self::ResumeReplay(n) => {
                Facts { judged_by: NodeScope::Named, shows_on: NodeScope::Named, ..Facts::about(&[n]) }
            }
            Self::Set { node, .. } => {
                let reach = if node.is_none() { Reach::EachGroup } else { Reach::Group };
                Facts { configures: true, reach, ..Facts::about(&Vec::from_iter(node)) }
            }
            Self::Files(n) => Facts { only_looks: true, ..Facts::about(&[n]) },
            Self::File { node, line, .. } => {
                let names = std::iter::once(node.clone()).chain(conninfo_node(line)).collect();
                Facts { names, ..Facts::default() }
            }
        }
    }
}

/// When a server applies the new value of a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// When it starts.
    Start,
    /// At a reload, while it runs.
    Reload,
}

impl Command {
    /// The setting that it changes, the new value, and when the server applies it.
    pub fn setting(&self) -> Option<(&str, &str, When)> {
        if let Self::Node(C::Set { name, value, .. }) = self {
            return Some((name, value, When::Reload));
        }
        let Self::Node(C::File { file: ByHand::Settings, line, .. }) = self else { return None };
        // `primary_conninfo` has a check of its own: `is_safe_line`.
        assignment(line).filter(|(name, _)| *name != UPSTREAM).map(|(name, value)| (name, value, When::Start))
    }
}

fn set(a: &str) -> Option<C> {
    let (name, rest) = a.split_once(|c: char| c.is_whitespace() || c == '=')?;
    let rest = rest.trim().trim_start_matches('=').trim();
    let on_node = rest.rsplit_once(" on ").and_then(|(value, node)| Some((value.trim(), Some(node.parse().ok()?))));
    let (value, node) = on_node.unwrap_or((rest, None));
    is_setting_name(name).then(|| C::Set { name: name.to_ascii_lowercase(), value: unquoted(value).to_owned(), node })
}

fn unquoted(value: &str) -> &str {
    value.strip_prefix('\'').and_then(|v| v.strip_suffix('\'')).unwrap_or(value)
}

/// The setting that says where a standby streams from (see "Standby Servers" under "Replication").
const UPSTREAM: &str = "primary_conninfo";
/// The keys that a connection string may have: none reads a file or leads out of the lab.
const CONNINFO: [&str; 5] = ["application_name", "host", "password", "port", "user"];
/// Allowed authentication methods. `trust` would admit every user of this machine.
const METHODS: [&str; 4] = ["md5", "peer", "reject", "scram-sha-256"];

fn file(a: &str) -> Option<C> {
    let (name, rest) = a.split_once(char::is_whitespace)?;
    let (file, line) = rest.trim().split_once(char::is_whitespace).unwrap_or((rest.trim(), ""));
    let (node, file) = (name.parse().ok()?, ByHand::ALL.into_iter().find(|known| known.name() == file)?);
    let line = line.trim();
    is_harmless(file, line).then(|| C::File { node, file, line: line.to_owned() })
}

/// Whether an untrusted lesson may write this line: it has the file's own form, reads no other file and doesn't open the server.
fn is_harmless(file: ByHand, line: &str) -> bool {
    let plain = !line.chars().any(char::is_control) && !line.contains('#');
    plain
        && match file {
            ByHand::Settings => assignment(line).is_some_and(|(name, value)| name != UPSTREAM || stays_in_lab(value)),
            ByHand::Logins => {
                let fields: Vec<&str> = line.split_whitespace().collect();
                let known = fields.last().is_some_and(|method| METHODS.contains(method));
                known && fields.len() > 3 && ["host", "local"].contains(&fields[0]) && !line.contains('@')
            }
            ByHand::Standby => line.is_empty(),
        }
}

/// A host is a name without a dot, and no address: it can't be on the internet.
fn stays_in_lab(conninfo: &str) -> bool {
    let known = |(key, value): (&str, &str)| CONNINFO.contains(&key) && (key != "host" || is_bare(value));
    let rest =
        conninfo_node(conninfo).map_or(conninfo.to_owned(), |node| conninfo.replacen(&format!("{{to {node}}}"), "", 1));
    rest.split_whitespace().all(|word| word.split_once('=').is_some_and(known))
}

fn is_bare(host: &str) -> bool {
    !host.is_empty() && host.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
}

/// The node whose address `{to NODE}` stands for.
fn conninfo_node(line: &str) -> Option<NodeName> {
    line.split_once("{to ")?.1.split_once('}')?.0.parse().ok()
}

/// `name = 'value'`, as a line of postgresql.conf has it.
fn assignment(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.split_once('=')?;
    let (name, value) = (name.trim(), unquoted(value.trim()));
    let shape = is_setting_name(name) && !name.contains(char::is_uppercase);
    (shape && !value.contains('\'')).then_some((name, value))
}

impl Handler for C {
    fn judge(&self, model: Model) -> Admission {
        match self {
            Self::Power(Power::Kill, n) => up(model, n),
            Self::Power(Power::Stop | Power::Restart, n) | Self::Files(n) => running(model, n),
            Self::Power(Power::Start, n) => down(model, n),
            Self::Power(Power::Freeze, n) => freezable(model, n),
            Self::Power(Power::Thaw, n) => thawable(model, n),
            Self::Raise(n) => raisable(model, n),
            Self::PauseReplay(n) => check_replay(model, n, false),
            Self::ResumeReplay(n) => check_replay(model, n, true),
            Self::Set { .. } | Self::File { .. } => all_exist(model, &self.facts().names),
        }
    }

    fn begin(&self, model: &mut ModelMut, _: Origin) -> Result<Begun, String> {
        Ok(Begun::Work(match self.clone() {
            Self::Power(power, node) => Act::Power(power, node),
            Self::Raise(node) => {
                let low = model.node(&node).map(|n| model.shortfalls(n)).unwrap_or_default();
                Act::Raise { node, settings: low.into_iter().map(|s| (s.setting, s.needed)).collect() }
            }
            Self::PauseReplay(node) => Act::Replay { node, pause: true },
            Self::ResumeReplay(node) => Act::Replay { node, pause: false },
            Self::Set { name, value, node } => {
                let nodes = node.map_or_else(|| model.names().cloned().collect(), |n| vec![n]);
                Act::Set { nodes, name, value }
            }
            Self::Files(node) => Act::Files(node),
            Self::File { node, file, line } => Act::File { node, file: file.name(), line },
        }))
    }

    fn end(&self, model: &mut ModelMut, ended: &Ended<'_>) -> Vec<Effect> {
        match self {
            Self::Power(Power::Kill, n) => model.set_state(n, NodeState::Exited(Some(137))),
            Self::Power(Power::Stop, n) => model.set_state(n, NodeState::Exited(Some(0))),
            Self::Power(Power::Freeze, n) => model.set_state(n, NodeState::Frozen),
            Self::Power(Power::Start | Power::Restart | Power::Thaw, n) | Self::Raise(n) => {
                model.set_state(n, NodeState::Running);
                model.heart_since = model.shared.now;
            }
            Self::PauseReplay(n) => set_replay_paused(model, n, true),
            Self::ResumeReplay(n) => set_replay_paused(model, n, false),
            Self::Set { node, .. } => record_setting(model, node.as_ref(), &Command::from(self.clone())),
            Self::Files(n) => {
                if let (Some(node), Happened::Files(result)) = (model.group.node_mut(n), ended.happened) {
                    node.files = Some((model.shared.now, result.clone()));
                }
            }
            Self::File { node, .. } => record_setting(model, Some(node), &Command::from(self.clone())),
        }
        Vec::new()
    }

    fn tell(&self, model: Model, ended: &Ended<'_>) -> (Tone, String) {
        match self {
            Self::Power(Power::Kill, n) => (Tone::Warn, killed(model, n)),
            Self::Power(Power::Stop, n) => (Tone::Warn, stopped(model, n)),
            Self::Power(Power::Start, n) => (Tone::Good, format!("{n} is started")),
            Self::Power(Power::Restart, n) => {
                (Tone::Good, format!("{n} is restarted, and has reread its configuration files"))
            }
            Self::Power(Power::Freeze, n) => (Tone::Warn, frozen(model, n)),
            Self::Power(Power::Thaw, n) => (Tone::Good, format!("{n} is thawed and running again")),
            Self::Raise(n) => {
                (Tone::Plain, format!("{n} is restarted with settings as high as its primary's, and replays again"))
            }
            Self::PauseReplay(n) => {
                (Tone::Warn, format!("replay on {n} is paused: it receives and flushes, but shows nothing new"))
            }
            Self::ResumeReplay(n) => (Tone::Good, format!("replay on {n} is resumed")),
            Self::Set { name, value, .. } => (Tone::Plain, format!("{name} = {value} is in force after a reload")),
            Self::Files(n) => {
                let lines = if let Happened::Files(result) = ended.happened { result.rows.len() as u64 } else { 0 };
                (
                    Tone::Plain,
                    format!(
                        "the files of {n} have {} changed from PostgreSQL's defaults; e shows them",
                        plural(lines, "line")
                    ),
                )
            }
            Self::File { node, file, .. } => {
                let text = format!("{} of {node} is written; `restart {node}` makes {node} read it", file.name());
                (Tone::Plain, text)
            }
        }
    }
}

/// On one node, or on all of the group.
fn record_setting(model: &mut ModelMut, node: Option<&NodeName>, command: &Command) {
    let Some((name, value, _)) = command.setting() else { return };
    for server in model.nodes.iter_mut().filter(|server| node.is_none_or(|node| server.name == *node)) {
        server.changed.insert(name.to_owned(), value.to_owned());
    }
}

fn freezable(model: Model, name: &NodeName) -> Admission {
    running(model, name)?;
    model.shared.platform.no_freezer.as_ref().map_or(Ok(()), |why| Err(format!("nodes can't be frozen here: {why}")))
}

fn thawable(model: Model, name: &NodeName) -> Admission {
    if exists(model, name)?.state == NodeState::Frozen { Ok(()) } else { Err(format!("{name} is not frozen")) }
}

fn check_replay(model: Model, name: &NodeName, paused: bool) -> Admission {
    running(model, name)?;
    let node = exists(model, name)?;
    if node.is_primary() {
        return Err(format!("{name} is a primary: it replays nothing"));
    }
    if let Some(why) = model.stopped_by(name) {
        let then = if paused { "; resumed, it would shut down" } else { "" };
        return Err(format!("PostgreSQL has paused replay on {name} itself: {why}{then}. `raise {name}` fixes it"));
    }
    match node.sample.as_ref().map(|s| s.replay_paused) {
        Some(now) if now != paused => {
            Err(format!("replay on {name} is {}", if now { "already paused" } else { "not paused" }))
        }
        _ => Ok(()),
    }
}

/// A node that is down may be raised, too: started as it is, it would shut down again.
fn raisable(model: Model, name: &NodeName) -> Admission {
    let node = exists(model, name)?;
    not_returning(model, name)?;
    match node.state {
        NodeState::Running | NodeState::Exited(_) => {}
        NodeState::Frozen => return Err(format!("{name} is frozen; `thaw {name}` first")),
        NodeState::Created | NodeState::Unknown => return Err(not_known(model, name)),
    }
    if model.shortfalls(node).is_empty() {
        return Err(format!("no setting of {name} is known to be too low for a standby"));
    }
    Ok(())
}

fn set_replay_paused(model: &mut ModelMut, name: &NodeName, paused: bool) {
    if let Some(node) = model.node_mut(name) {
        node.paused_by_hand = paused;
        // `heal` needs this before the next sample.
        if let Some(sample) = &mut node.sample {
            sample.replay_paused = paused;
        }
    }
}

fn killed(model: Model, name: &NodeName) -> String {
    let others: Vec<&str> = model.rivals().filter(|n| n.name != *name).map(|n| n.name.as_str()).collect();
    if model.primary.as_ref() == Some(name) {
        // Primaries of other groups keep running.
        let none = match &model.called {
            Some(group) if model.shared.group_names.len() > 1 => format!("no server of group {group} accepts writes"),
            _ => "no server accepts writes".to_owned(),
        };
        return match (others.as_slice(), model.nodes.iter().any(Node::is_standby)) {
            ([], true) => format!("{name} is killed: {none} until {name} is started or a standby is promoted"),
            ([], false) => format!("{name} is killed: {none} until {name} is started"),
            (others, _) => {
                let accept = one_or(others.len() as u64, "accepts", "accept");
                format!("{name} is killed; {} still {accept} writes", others.join(", "))
            }
        };
    }
    format!(
        "{name} is killed{}",
        model.node(name).map_or(String::new(), |node| whether_its_upstream_knows(model, node))
    )
}

/// By the server's last sample. A connection that only bears the standby's name doesn't count; a server that is down has none.
fn has_standby(model: Model, server: &Node, standby: &Node) -> bool {
    !server.is_down() && model.feed(server, standby) != Feed::None
}

/// The upstream learns of the closed connection over the link from the standby: a cut, delay or limit there holds that back.
fn whether_its_upstream_knows(model: Model, node: &Node) -> String {
    let Some(upstream) = model.upstream_of(node) else { return String::new() };
    let up = &upstream.name;
    let connected = has_standby(model, upstream, node);
    let back = model.shared.links.between(&node.name, up);
    match upstream.state {
        NodeState::Running if !connected => String::new(),
        NodeState::Running if back.cut => {
            let limit = upstream.sample.as_ref().map_or(0, |s| s.settings.wal_sender_timeout_ms);
            let until = if limit > 0 { " until wal_sender_timeout" } else { "" };
            format!(": behind the cut {up} isn't notified, and still counts it as connected{until}")
        }
        NodeState::Running => match (back.slow, back.rate) {
            (Some(slow), None) => format!(": its connections closed at once, and {up} hears of it {slow} later"),
            // The end of the connection comes after the data that is already on its way.
            (_, Some(_)) => {
                format!(
                    ": its connections closed at once, and {up} learns of it after the data that is already on the slow link"
                )
            }
            (None, None) => format!(": its connections closed at once, so {up} knows"),
        },
        NodeState::Frozen if connected => format!(": {up} is frozen and learns of it when it is thawed"),
        NodeState::Frozen | NodeState::Created | NodeState::Exited(_) | NodeState::Unknown => String::new(),
    }
}

/// A primary that shuts down waits for each connected standby; on one behind a cut it gives up at last.
fn stopped(model: Model, name: &NodeName) -> String {
    let is = format!("{name} is shut down cleanly");
    let Some(node) = model.node(name).filter(|n| n.is_primary()) else { return is };
    // It is down by now: its last sample shows which standbys were connected.
    let connected = model.nodes.iter().filter(|n| n.name != *name && model.feed(node, n) != Feed::None);
    let reached = |n: &&Node| n.runs() && !model.is_cut(name, &n.name);
    let (have, lack): (Vec<&Node>, Vec<&Node>) = connected.partition(reached);
    let list = |nodes: &[&Node]| nodes.iter().map(|n| n.name.as_str()).collect::<Vec<_>>().join(", ");
    match (have.as_slice(), lack.as_slice()) {
        ([], []) => is,
        (have, []) => format!("{is}: all its WAL reached {}", list(have)),
        ([], lack) => format!("{is}: its last WAL may not have reached {}", list(lack)),
        (have, lack) => {
            format!("{is}: all its WAL reached {}; its last WAL may not have reached {}", list(have), list(lack))
        }
    }
}

fn frozen(model: Model, name: &NodeName) -> String {
    let Some(node) = model.node(name) else { return format!("{name} is frozen") };
    let upstream = model.upstream_of(node);
    let gone = |row: &SenderRow| {
        let standby = model.nodes.iter().find(|n| is_called(row, n.name.as_str()));
        standby.is_some_and(Node::is_down)
    };
    let followed = node.senders().any(|row| !gone(row));
    let follows = upstream.is_some_and(|up| has_standby(model, up, node));
    let served = model.serving() == Some(name);
    if followed || follows || served {
        format!("{name} is frozen: connected but silent. The others give up on it only after a timeout")
    } else {
        format!("{name} is frozen: it doesn't respond")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_by_hand_neither_runs_programs_nor_opens_the_server() {
        let taken = [
            "s1 standby.signal",
            "p pg_hba.conf host replication all all scram-sha-256",
            "p pg_hba.conf local all all reject",
            "p postgresql.conf synchronous_standby_names = 'first 1 (standby1)'",
            "p postgresql.conf work_mem = 8MB",
            "s1 postgresql.conf primary_conninfo = 'application_name=a host=smk port=5432 user=postgres password=postgres'",
            "s1 postgresql.conf primary_conninfo = '{to p} application_name=a'",
        ];
        for line in taken {
            let command = file(line).unwrap_or_else(|| panic!("{line} is refused"));
            assert_eq!(command.to_string(), format!("file {line}"));
        }
        let refused = [
            "p",
            "p standby.signal yes",
            "p recovery.signal",
            "p ../pg_hba.conf host all all all md5",
            "p pg_hba.conf",
            "p pg_hba.conf host all all all trust",
            "p pg_hba.conf host all all all md5 # trust",
            "p pg_hba.conf include /etc/passwd all md5",
            "p pg_hba.conf host @/etc/passwd all all md5",
            "p postgresql.conf include '/etc/passwd'",
            "p postgresql.conf work_mem = '8MB' extra'",
            "s1 postgresql.conf primary_conninfo = 'host=10.0.0.9'",
            "s1 postgresql.conf primary_conninfo = 'host=db.example.org'",
            "s1 postgresql.conf primary_conninfo = 'service=x'",
            "s1 postgresql.conf primary_conninfo = '{to p} passfile=/etc/passwd'",
        ];
        for line in refused {
            assert!(file(line).is_none(), "{line} is accepted");
        }
        let setting = |line| {
            Command::from(file(line).unwrap()).setting().map(|(name, value, when)| format!("{name} {value} {when:?}"))
        };
        assert_eq!(setting("p postgresql.conf archive_command = 'rm'").unwrap(), "archive_command rm Start");
        let to = file("s1 postgresql.conf primary_conninfo = '{to p}'").unwrap();
        assert_eq!(to.facts().names, ["s1".parse().unwrap(), "p".parse().unwrap()]);
    }
}

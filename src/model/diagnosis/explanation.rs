//! A problem in words: its state, the evidence, the explanation and the next step. `why` and `replab status` show it.

use serde::{Deserialize, Serialize};

use crate::cluster::command::{ArchiveCommand, Command, MemberCommand, NodeCommand, PowerAction, ShellLine};
use crate::cluster::log::known_errors::{self, KnownError, RESTART_SERVER, Remedy, Shell};
use crate::cluster::log::logged_errors::{Activity, LoggedError};
use crate::cluster::log::pattern::{self, Values};
use crate::cluster::nodes::standby_settings::{AT_LEAST, PauseReason};
use crate::cluster::wording;
use crate::cluster::work::ledger;
use crate::commands::admit;
use crate::commands::by_hand::REPLICATION_ROLE;
use crate::diagnosis::problems::{Cause, Problem, ProblemState};
use crate::vocabulary::text::{count_with_noun, joined};
use crate::{Lab, LabStage, Model, Node, NodeName};

/// The `cause` of a problem that nothing explains.
const UNKNOWN: &str = "unknown";
/// The `cause` of a problem whose error isn't in the table.
const OTHER_ERROR: &str = "other-error";
/// How much a fix adds to a limit on WAL senders or workers.
const RAISE_BY: u64 = 20;
/// Saves the data of a server that doesn't run.
pub(crate) const COPY_DATA: &str = "cp -R $PGDATA $(mktemp -d ~/old.XXXXXX)";

/// The state of the whole lab: `replab status --json`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterStatus {
    /// Whether the lab has started and all nodes are healthy, apart from empty ones.
    pub healthy: bool,
    pub nodes: Vec<NodeStatus>,
}

/// The state of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeStatus {
    pub name: NodeName,
    /// "primary", "standby" or "restored copy" at its last sample; None if it has never answered.
    pub role: Option<String>,
    pub upstream: Option<NodeName>,
    /// Whether it was seen working, and so has no problems.
    pub healthy: bool,
    pub problems: Vec<Diagnosis>,
}

/// One problem of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Diagnosis {
    /// The word of its `ProblemState`.
    pub state: String,
    /// The state in a sentence.
    pub summary: String,
    /// The name of a known error or of a cause that the lab has seen; else "other-error" or "unknown".
    pub cause: String,
    /// The SQLSTATE of the error in `evidence`, if the log has it.
    pub sqlstate: Option<String>,
    /// What the server has logged in its current run, or has answered.
    pub evidence: Vec<String>,
    pub explanation: String,
    /// The real commands that fix it, in order.
    pub fix: Vec<ShellLine>,
    /// Where the fix depends on more than the lab knows: the real commands that show that.
    pub inspect: Vec<ShellLine>,
    /// The lab's own command that fixes it.
    pub lab_command: Option<String>,
    /// What kind of step `fix` is.
    #[serde(skip)]
    pub remedy: Remedy,
}

impl NodeStatus {
    /// The sentence about a node without problems.
    pub fn describe_health(&self) -> String {
        let name = &self.name;
        match (self.role.as_deref(), &self.upstream) {
            (Some("standby"), Some(upstream)) => format!("{name} is healthy: it streams from {upstream}, and replays"),
            (Some(role), _) => format!("{name} is a healthy {role}"),
            (None, _) => format!("{name} is healthy"),
        }
    }
}

impl Diagnosis {
    /// All of it in one paragraph.
    pub fn describe(&self) -> String {
        let mut text = format!("{}. {}", self.summary, self.explanation);
        if !self.evidence.is_empty() {
            text += &format!(" Evidence: {}.", self.evidence.join(" / ").trim_end_matches('.'));
        }

        for (label, lines) in [("Fix", &self.fix), ("Inspect", &self.inspect)] {
            if !lines.is_empty() {
                text += &format!(
                    " {label}: {}.",
                    joined(lines.iter().map(|line| format!("`{line}`")), ", ")
                );
            }
        }
        if let Some(command) = &self.lab_command {
            text += &format!(" In the lab: `{command}`.");
        }
        text
    }

    fn quoting(self, error: Option<&LoggedError>) -> Self {
        Self {
            sqlstate: error.and_then(LoggedError::sqlstate).map(str::to_owned),
            evidence: error.map(LoggedError::lines).unwrap_or_default(),
            ..self
        }
    }

    /// Adds a lab command, and the real commands with the same effect.
    pub(crate) fn fixed_by(self, model: Model, command: impl Into<Command>) -> Self {
        let command = command.into();
        Self {
            fix: command.by_hand(model).map(|by_hand| by_hand.lines).unwrap_or_default(),
            lab_command: Some(command.to_string()),
            ..self
        }
    }
}

/// A diagnosis with only a cause and its explanation.
pub(crate) fn explained(cause: &str, explanation: impl Into<String>) -> Diagnosis {
    Diagnosis {
        cause: cause.to_owned(),
        explanation: explanation.into(),
        ..Diagnosis::default()
    }
}

impl Lab {
    /// The state of all nodes of all groups.
    pub fn status(&self) -> ClusterStatus {
        let of_group = |group: Model| -> Vec<NodeStatus> {
            let nodes = group.group.nodes.iter();
            nodes.map(|node| group.status_of(node)).collect()
        };
        let nodes: Vec<NodeStatus> = self.iter().flat_map(of_group).collect();

        let mut problems = nodes.iter().flat_map(|node| &node.problems);
        ClusterStatus {
            healthy: self.shared.stage == LabStage::Live
                && problems.all(|problem| problem.state == ProblemState::Empty.word()),
            nodes,
        }
    }
}

impl<'a> Model<'a> {
    /// The state of one node.
    pub(crate) fn status_of(self, node: &'a Node) -> NodeStatus {
        let role = if node.is_restored {
            Some("restored copy")
        } else if node.is_primary() {
            Some("primary")
        } else {
            node.is_standby().then_some("standby")
        };

        let problems = self.problems_of(node);
        NodeStatus {
            name: node.name.clone(),
            role: role.map(str::to_owned),
            upstream: node.upstream.clone(),
            healthy: problems.is_empty(),
            problems: problems.iter().map(|problem| self.diagnose(problem)).collect(),
        }
    }

    /// Puts a problem into words.
    pub fn diagnose(self, problem: &Problem) -> Diagnosis {
        let mut diagnosis = self.explain(problem);
        problem.state.word().clone_into(&mut diagnosis.state);
        diagnosis.summary = problem.summary();
        self.adapt_to_patroni(problem, &mut diagnosis);
        if diagnosis.remedy == Remedy::Rebuild && !diagnosis.fix.is_empty() {
            diagnosis.explanation += &self.warn_of_rebuild(problem.node);
        }

        let would_run = |text: &str| {
            let Ok(command) = text.parse::<Command>() else {
                return false;
            };
            admit::check_task_allows(self.shared, &command).is_ok()
                && admit::admit_by_latest_samples(self, &command).is_ok()
        };
        diagnosis.lab_command.take_if(|text| !would_run(text));
        diagnosis
    }

    /// Says what a rebuild discards: with a count, if `verify` has read the node since its start.
    fn warn_of_rebuild(self, node: &Node) -> String {
        let verification = self.verification.as_ref().filter(|last| last.at >= node.state_since);
        let discarded = match verification.and_then(|last| last.held.get(&node.name)) {
            Some(held) => {
                let writes = count_with_noun(ledger::count(held), "acknowledged write");
                format!("{writes} that the primary lacks")
            }
            None => format!("any rows that only {} has", node.name),
        };
        format!(" The fix discards {discarded}, so its shell commands save a copy first.")
    }

    fn explain(self, problem: &Problem) -> Diagnosis {
        let node = problem.node;
        let name = &node.name;
        let peer = problem.peer.map_or("its upstream", NodeName::as_str);
        let connection_error = match problem.subscription {
            Some(subscription) => node.last_error_of(subscription),
            None => node.errors.last(Activity::Streaming),
        };

        match &problem.cause {
            Cause::Logged(error) => self.explain_error(problem, error),
            Cause::ClientError(why) => self.explain_client_error(problem, why),
            Cause::Command(command) => explained("command", format!("`{command}` is in progress.")),
            Cause::LinkFault => explained("link-fault", format!("The link between {name} and {peer} has a fault."))
                .quoting(connection_error)
                .fixed_by(self, Command::HEAL),
            Cause::PeerUnavailable => {
                let text = format!("{peer} doesn't answer. `why {peer}` says why.");
                explained("upstream-unavailable", text).quoting(connection_error)
            }
            Cause::ShutDown(request) => Diagnosis {
                evidence: vec![format!("LOG: received {} shutdown request", request.mode)],
                ..self.explain_stop(node, "shut-down", "It was asked to shut down.")
            },
            Cause::Killed => self.explain_stop(node, "killed", "SIGKILL has ended it, so it could log nothing."),
            Cause::Frozen => explained("frozen", "Its processes are stopped, and its connections stay open.")
                .fixed_by(self, PowerAction::Thaw.command_for(name.clone())),
            Cause::OwnHistory => {
                let error = connection_error.or(node.errors.last(Activity::Replay));
                match error {
                    Some(error) if error.known().is_some_and(KnownError::needs_rebuild) => {
                        self.explain_error(problem, error)
                    }
                    _ => self.explain_history(problem).quoting(error),
                }
            }
            Cause::NoConninfo => {
                let diagnosis = Diagnosis {
                    remedy: Remedy::Repoint,
                    ..explained("no-conninfo", format!("{name} has no primary_conninfo."))
                };
                match self.primary.clone() {
                    Some(upstream) if upstream != *name => {
                        let standby = name.clone();
                        diagnosis.fixed_by(self, MemberCommand::Follow { standby, upstream })
                    }
                    _ => diagnosis,
                }
            }
            Cause::Paused(reason) => self.explain_pause(node, reason),
            Cause::ArchiveFault => explained("archive-fault", "`archive fail` has broken its archive_command.")
                .quoting(node.errors.last(Activity::Archiving))
                .fixed_by(self, ArchiveCommand::HealNode(name.clone())),
            Cause::ArchiveFull => {
                let why = self.why_store_is_full().unwrap_or_default();
                explained("archive-full", format!("The archive is full: {why}."))
            }
            Cause::SubscriptionDisabled => {
                let enable = r#"psql -d {database} -c "ALTER SUBSCRIPTION {subscription} ENABLE""#;
                let text = "The subscription is disabled: by a user, or after an error if it has disable_on_error.";
                Diagnosis {
                    fix: self.fill_commands(problem, &[(Shell::Own, enable)], &self.values_of(problem)),
                    ..explained("subscription-disabled", text).quoting(connection_error)
                }
            }
            Cause::Rule => Diagnosis {
                evidence: vec![format!(
                    "synchronous_standby_names = '{}'",
                    node.sync_rule_text().unwrap_or_default()
                )],
                inspect: vec![ShellLine::new(
                    name,
                    r#"psql -c "SELECT application_name, state, sync_state FROM pg_stat_replication""#,
                )],
                ..explained("synchronous-rule", self.describe_rule().text)
            },
            Cause::EtcdFault | Cause::Patroni => self.explain_patroni_problem(problem),
            Cause::Unknown => self.explain_unknown(problem),
        }
    }

    fn explain_error(self, problem: &Problem, error: &LoggedError) -> Diagnosis {
        let diagnosis = match error.known_with_values() {
            Some((known, values)) => {
                let lsn = error.transaction_end().map(|lsn| ("lsn", lsn.to_string()));
                self.explain_known(problem, known, values.into_iter().chain(lsn).collect())
            }
            None => explained(OTHER_ERROR, "The lab has no explanation for this error."),
        };
        diagnosis.quoting(Some(error))
    }

    fn explain_client_error(self, problem: &Problem, why: &str) -> Diagnosis {
        let diagnosis = match known_errors::find_client_error(why) {
            Some(known) => self.explain_known(problem, known, Values::new()),
            None => explained(
                OTHER_ERROR,
                "Its server runs, and the lab has no explanation for this error.",
            ),
        };
        Diagnosis {
            evidence: vec![why.to_owned()],
            ..diagnosis
        }
    }

    /// Fills in a row of the table. `logged` are the values from the error's own text.
    fn explain_known(self, problem: &Problem, known: &KnownError, logged: Values) -> Diagnosis {
        let is_restore = problem.node.is_restored || problem.node.sample.is_none();
        let known = match known.in_a_restore {
            Some(other) if is_restore => other,
            _ => known,
        };
        let mut values = self.values_of(problem);
        values.extend(logged);

        let value_of = |name: &str| values.get(name).map(String::as_str);
        let in_words = |name: &str| value_of(name).or(Some("the other server"));
        let commands = self.fill_commands(problem, known.commands, &values);
        let (fix, inspect) = if known.remedy == Remedy::Inspect {
            (Vec::new(), commands)
        } else {
            (commands, Vec::new())
        };

        let mut explanation = pattern::fill(known.explanation, in_words).unwrap_or_default();
        if is_restore && known.needs_rebuild() {
            explanation += " These commands restore nothing: they make it a standby.";
        }

        Diagnosis {
            fix,
            inspect,
            remedy: known.remedy,
            lab_command: known.lab_command.and_then(|command| pattern::fill(command, value_of)),
            ..explained(known.name, explanation)
        }
    }

    /// The node from which a node should get its changes. If a standby's settings lead to no running node of its group,
    /// that is the primary.
    fn source_of_changes(self, problem: &Problem) -> Option<NodeName> {
        if problem.subscription.is_some() {
            return problem.peer.cloned();
        }

        let upstream = self.upstream_of(problem.node);
        let mut candidates = upstream.into_iter().chain(self.primary_node());
        let source = candidates.find(|node| node.is_running() && node.name != problem.node.name)?;
        Some(source.name.clone())
    }

    /// The node to which a node connects. For one that has never answered as a standby, that is taken to be its source.
    fn connected_node(self, problem: &Problem) -> Option<NodeName> {
        match (problem.peer, problem.node.source()) {
            (Some(peer), _) => Some(peer.clone()),
            (None, Some(source)) => source.peer.node.clone(),
            (None, None) => self.source_of_changes(problem),
        }
    }

    /// The values for the holes of the table that the model knows.
    fn values_of(self, problem: &Problem) -> Values {
        let user = problem.node.source().and_then(|source| source.user.as_deref());
        let mut values = Values::from([
            ("node", problem.node.name.to_string()),
            ("user", user.unwrap_or(REPLICATION_ROLE).to_owned()),
        ]);
        for (hole, setting) in [
            ("more_senders", "max_wal_senders"),
            ("more_workers", "max_worker_processes"),
        ] {
            if let Some(highest) = self.highest_value_of(setting) {
                values.insert(hole, (highest + RAISE_BY).to_string());
            }
        }
        if let Some(upstream) = self.connected_node(problem) {
            values.insert("upstream", upstream.to_string());
        }
        if let Some(source) = self.source_of_changes(problem) {
            values.insert("source", source.to_string());
            values.insert("SOURCE", source.as_str().to_ascii_uppercase());
        }
        if let Some(subscription) = problem.subscription {
            values.insert("subscription", subscription.name.clone());
            values.insert("database", subscription.database.clone());
            let source_database = subscription.publisher_database.as_ref();
            values.insert(
                "source_database",
                source_database.unwrap_or(&subscription.database).clone(),
            );
        }
        values
    }

    /// The highest value that any node has for a setting of [`AT_LEAST`].
    fn highest_value_of(self, setting: &str) -> Option<u64> {
        let index = AT_LEAST.iter().position(|name| *name == setting)?;
        let limits = self.nodes.iter().filter_map(|node| node.sample.as_ref()?.limits);
        limits.map(|values| values[index]).max()
    }

    /// Fills in commands of the table. There are none if one of them lacks a value, or would need to quote it.
    fn fill_commands(self, problem: &Problem, commands: &[(Shell, &'static str)], values: &Values) -> Vec<ShellLine> {
        let plain_value = |name: &str| {
            let value = values.get(name)?;
            is_plain(name, value).then_some(value.as_str())
        };
        let mut lines = Vec::new();
        for (shell, script) in commands {
            let Some(nodes) = self.nodes_of_shell(problem, *shell) else {
                return Vec::new();
            };
            for node in nodes {
                let Some(script) = pattern::fill(script, plain_value) else {
                    return Vec::new();
                };
                lines.push(ShellLine::new(&node, script));
            }
        }
        lines
    }

    /// The nodes on which a command of the table is typed; None if one that it needs is unknown.
    fn nodes_of_shell(self, problem: &Problem, shell: Shell) -> Option<Vec<NodeName>> {
        let own = &problem.node.name;
        Some(match shell {
            Shell::OwnIfRunning if !problem.node.is_running() => Vec::new(),
            Shell::Own | Shell::OwnIfRunning => vec![own.clone()],
            Shell::Upstream => vec![self.connected_node(problem)?],
            Shell::Primary => vec![self.primary.clone()?],
            Shell::OwnStandbys => self.running_standbys_below(own),
            Shell::UpstreamsStandbys => self.running_standbys_below(&self.connected_node(problem)?),
        })
    }

    /// The running standbys that get a node's WAL, directly or in a cascade, the most distant first.
    fn running_standbys_below(self, top: &NodeName) -> Vec<NodeName> {
        let mut found = vec![top.clone()];
        let mut next = 0;
        while let Some(upstream) = found.get(next).cloned() {
            for standby in self.standbys_of(&upstream) {
                // Standbys can be set to follow each other in a circle.
                if standby.is_running() && !found.contains(&standby.name) {
                    found.push(standby.name.clone());
                }
            }
            next += 1;
        }
        found.into_iter().skip(1).rev().collect()
    }

    /// Explains a server that has ended without an error. A former primary must not simply be started.
    fn explain_stop(self, node: &Node, cause: &str, how: &str) -> Diagnosis {
        let name = &node.name;
        match &self.primary {
            Some(primary) if primary != name && node.is_primary() && self.patroni.is_none() => {
                let text = format!("{how} {primary} is the primary now, so a plain start would make two.");
                let mut diagnosis = explained(cause, text).fixed_by(self, rejoin(name));
                if !diagnosis.fix.is_empty() {
                    diagnosis.fix.insert(0, ShellLine::new(name, COPY_DATA));
                    diagnosis.remedy = Remedy::Rebuild;
                }
                diagnosis
            }
            _ => explained(cause, how).fixed_by(self, PowerAction::Start.command_for(name.clone())),
        }
    }

    /// Explains a second primary, or a standby that has diverged.
    fn explain_history(self, problem: &Problem) -> Diagnosis {
        let name = &problem.node.name;
        let Some(source) = self.source_of_changes(problem) else {
            return explained("own-history", format!("{name} has a history of its own."));
        };

        let why = if problem.state == ProblemState::SecondPrimary {
            format!("{name} and {source} both accept writes, and neither gets the other's")
        } else {
            wording::describe_divergence(self, name, &source)
        };
        let mut text = format!("{why}. As a standby of {source}, {name} loses the rows that only it has.");

        // `pg_rewind` takes two histories with one timeline number for the same.
        let mut commands = known_errors::REBUILD.to_vec();
        if let Some(target) = problem.node.setup().and_then(|setup| setup.recovery_target.as_ref()) {
            text += &format!(" It has {target}, which can end recovery. pg_basebackup copies such a setting.");
            let before_start = commands.len() - 1;
            commands.insert(before_start, (Shell::Own, known_errors::COMMENT_OUT_TARGET));
        }

        Diagnosis {
            fix: self.fill_commands(problem, &commands, &self.values_of(problem)),
            lab_command: Some(Command::from(rejoin(name)).to_string()),
            remedy: Remedy::Rebuild,
            ..explained("own-history", text)
        }
    }

    fn explain_pause(self, node: &Node, reason: &PauseReason) -> Diagnosis {
        let name = &node.name;
        match (reason, node.recovery_target()) {
            (PauseReason::Postgres(low), _) => {
                let raise = format!("psql -c \"ALTER SYSTEM SET {} = {}\"", low.setting, low.needed);
                let text = "PostgreSQL has paused replay, because a setting is lower than on the primary.";
                Diagnosis {
                    evidence: vec![low.to_string()],
                    fix: vec![ShellLine::new(name, raise), ShellLine::new(name, RESTART_SERVER)],
                    lab_command: Some(Command::from(NodeCommand::Raise(name.clone())).to_string()),
                    remedy: Remedy::ChangeSetting,
                    ..explained("setting-below-primary", text)
                }
            }
            (_, Some(target)) => {
                let remove = format!("psql -c \"ALTER SYSTEM SET {} = ''\"", target.setting);
                let text = "Replay is paused, and there is a recovery target: resuming may end recovery there. If it protects \
                            rows from a later change, copy them first: without the target, that change is replayed.";
                Diagnosis {
                    evidence: vec![target.to_string()],
                    fix: vec![ShellLine::new(name, remove), ShellLine::new(name, RESTART_SERVER)],
                    remedy: Remedy::ChangeSetting,
                    ..explained("recovery-target", text)
                }
            }
            (PauseReason::User | PauseReason::Target | PauseReason::Unknown, None) => Diagnosis {
                evidence: vec!["pg_is_wal_replay_paused() is true".to_owned()],
                ..explained("replay-paused", "Replay is paused, which doesn't stop a WAL receiver.")
                    .fixed_by(self, NodeCommand::ResumeReplay(name.clone()))
            },
        }
    }

    /// Says what was observed, and where to look further.
    fn explain_unknown(self, problem: &Problem) -> Diagnosis {
        let name = &problem.node.name;
        let with_query = |text: &str, query: &str| Diagnosis {
            inspect: vec![ShellLine::new(name, format!("psql -c \"{query}\""))],
            ..explained(UNKNOWN, text)
        };

        match problem.state {
            ProblemState::Empty => explained("empty", "It has no data yet, or was never started."),
            ProblemState::Starting => explained("starting", "It accepts no connections yet."),
            ProblemState::Down => self.explain_stop(problem.node, UNKNOWN, "The log of its last run doesn't say why."),
            ProblemState::NotReplaying => with_query(
                "It has received WAL, and its replay position doesn't move. Its log doesn't say why. A query that \
                 conflicts with replay can hold it up.",
                "SELECT backend_type, wait_event, query FROM pg_stat_activity",
            ),
            ProblemState::NotArchiving => with_query(
                "Segments wait, and its log has no error. Its archive_command may hang.",
                "SHOW archive_command",
            ),
            ProblemState::Frozen
            | ProblemState::NoAnswer
            | ProblemState::SecondPrimary
            | ProblemState::Diverged
            | ProblemState::NotConnected
            | ProblemState::CannotApply
            | ProblemState::WritesFail
            | ProblemState::NoPatroni
            | ProblemState::NoApi
            | ProblemState::OtherScope
            | ProblemState::NoEtcd
            | ProblemState::NoLeader
            | ProblemState::CommitsWait => explained(UNKNOWN, "The log of its current run doesn't say why."),
        }
    }
}

fn rejoin(node: &NodeName) -> MemberCommand {
    MemberCommand::Rejoin {
        node: node.clone(),
        method: None,
    }
}

/// Whether a value from a log or a catalog can stand in a command as it is: in `sh`, and in SQL as a name.
fn is_plain(hole: &str, value: &str) -> bool {
    let may_have_capitals = ["SOURCE", "file", "lsn"].contains(&hole);
    let is_plain_char = |c: char| match c {
        'a'..='z' | '0'..='9' | '_' | '.' => true,
        'A'..='Z' | '/' | '-' => may_have_capitals,
        ':' => hole == "host",
        _ => false,
    };
    !value.is_empty() && !value.starts_with('-') && value.chars().all(is_plain_char)
}

//! Fills in a row of the table of known errors: its explanation and its commands, with the names of this cluster.

use replab_cluster::Node;
use replab_cluster::command::{Command, MemberCommand, NodeCommand, ShellLine};
use replab_data::NodeName;
use replab_data::archive::segment::Segment;
use replab_data::durations::format_elapsed;
use replab_data::log::cause_name::CauseName;
use replab_data::log::known_errors::steps::{Action, Line, Shell, show};
use replab_data::log::known_errors::{self, ABANDONED_TIMELINE, KnownError, LabFix, REPLICATION_ROLE, Remedy};
use replab_data::log::logged_errors::{Activity, LoggedError};
use replab_data::log::pattern::{self, Values};
use replab_data::nodes::sample::SlotRow;
use replab_data::terms::WalStatus;

use crate::Diagnoser;
use crate::diagnosis::analysis::{Analysis, explained, rebuild, rejoin};
use crate::diagnosis::findings::{Cause, Finding};
use crate::diagnosis::plan::Step;
use crate::diagnosis::plan::recipe::run_number;

/// How much a fix adds to a limit on WAL senders or workers.
const RAISE_BY: u64 = 20;

const TRY_LOGIN: &str = r#"psql -c "SELECT 1""#;

impl<'a> Diagnoser<'a> {
    pub(super) fn explain_error(self, finding: &Finding, error: &LoggedError) -> Analysis {
        let node = finding.node;
        let is_restore = node.is_restored || node.sample.is_none() || error.is_about_a_backup();
        let analysis = match error.known_with_values() {
            Some((known, values)) if is_restore => {
                self.explain_known(finding, known.in_a_restore.unwrap_or(known), values)
            }
            Some((known, _))
                if known.name == CauseName::WalRemoved && self.archived_segment_needed_by(node).is_some() =>
            {
                return self.explain_wal_in_archive(node, error);
            }
            Some((known, values))
                if known.name == ABANDONED_TIMELINE.name && self.is_abandoned_timeline(finding, &values) =>
            {
                self.explain_known(finding, &ABANDONED_TIMELINE, values)
            }
            Some((known, values)) => self.explain_known(finding, known, values),
            None => explained(CauseName::OtherError, "The lab has no explanation for this error."),
        };
        analysis
            .quoting(Some(error))
            .with_evidence(self.observation_about(error))
    }

    /// Whether the timeline that an error names is in the archive, although the node's source hasn't reached it.
    fn is_abandoned_timeline(self, finding: &Finding, logged: &Values) -> bool {
        let Some(timeline) = logged.get("timeline").and_then(|text| text.parse::<u32>().ok()) else {
            return false;
        };
        let source = self
            .source_of_changes(finding)
            .and_then(|name| self.group.node(&name)?.sample.as_ref());
        self.archive.store.timelines.contains_key(&timeline) && source.is_some_and(|sample| sample.timeline < timeline)
    }

    /// What the lab knows about an error besides its lines.
    fn observation_about(self, error: &LoggedError) -> Option<String> {
        if error.activity == Activity::Querying {
            let age = format_elapsed(self.shared.now.ms_since(error.at));
            return Some(format!(
                "that was {age} ago; this warning stays for a minute, even after a fix"
            ));
        }

        let (_, values) = error.known_with_values()?;
        let segment: Segment = values.get("file")?.parse().ok()?;
        let state = if self.archive.store.contains(segment) {
            "a"
        } else {
            "no"
        };
        Some(format!("the lab's archive has {state} complete copy of {segment}"))
    }

    pub(super) fn explain_client_error(self, finding: &Finding, why: &str) -> Analysis {
        let analysis = match known_errors::find_client_error(why) {
            Some(known) => self.explain_known(finding, known, Values::new()),
            None => Analysis {
                inspect: vec![ShellLine::new(&finding.node.name, TRY_LOGIN)],
                ..explained(
                    CauseName::OtherError,
                    "Its server is running, and the lab has no explanation for this error.",
                )
            },
        };
        Analysis {
            evidence: vec![why.to_owned()],
            ..analysis
        }
    }

    /// Fills in a row of the table. `logged` are the values from the error's own text.
    fn explain_known(self, finding: &Finding, known: &KnownError, logged: Values) -> Analysis {
        let mut values = self.values_of(finding);
        values.extend(logged);

        let value_of = |name: &str| values.get(name).map(String::as_str);
        let in_words = |name: &str| value_of(name).or(Some("the other server"));
        // No other standby is set to use that slot, so the lab can't tell whose connection has it.
        let is_own_slot_active = known.name == CauseName::SlotActive && values.get("slot") == values.get("own_slot");
        let commands = if is_own_slot_active { &[] } else { known.commands };
        let (fix, inspect) = if known.remedy == Remedy::Inspect {
            (Vec::new(), self.fill_commands(finding, commands, &values))
        } else {
            let inspect = known.inspect.map(|script| show(Shell::Own, script));
            (
                self.fill_steps(finding, commands, &values),
                self.fill_commands(finding, inspect.as_slice(), &values),
            )
        };

        let explanation = pattern::fill(known.explanation, in_words).unwrap_or_default();
        // A new copy of the primary would restore nothing.
        if finding.node.is_restored && known.needs_rebuild() {
            return explained(known.name, explanation);
        }

        // Patroni includes this file, and doesn't write it, so editing it doesn't fight Patroni.
        let is_in_base_file = value_of("file").is_some_and(|path| path.ends_with("/postgresql.base.conf"));
        let remedy = if is_in_base_file { Remedy::Other } else { known.remedy };
        Analysis {
            fix,
            inspect,
            remedy,
            lab_command: known.lab_command.and_then(|fix| self.command_for_fix(finding, fix)),
            ..explained(known.name, explanation)
        }
    }

    fn command_for_fix(self, finding: &Finding, fix: LabFix) -> Option<Command> {
        let node = finding.node.name.clone();
        Some(match fix {
            LabFix::Follow => Command::Member(MemberCommand::Follow {
                standby: node,
                upstream: self.source_of_changes(finding)?,
            }),
            LabFix::Rejoin => rejoin(&node).into(),
            LabFix::Rebuild => rebuild(&node).into(),
            LabFix::Raise => NodeCommand::Raise(node).into(),
            LabFix::Reset => Command::RESET,
        })
    }

    /// The node from which a node should get its changes. If a standby's settings lead to no running node with the
    /// primary's history, that is the primary.
    pub(super) fn source_of_changes(self, finding: &Finding) -> Option<NodeName> {
        if finding.subscription().is_some() {
            return finding.peer.cloned();
        }

        // The lab's primary only gets a source if another server is to be kept.
        if self.primary.as_ref() == Some(&finding.node.name) {
            return finding.peer.cloned();
        }

        let is_on_primarys_side = |upstream: &&Node| {
            let is_former_primary = upstream.is_primary() && self.primary.as_ref() != Some(&upstream.name);
            !is_former_primary && !self.has_wal_that_primary_lacks(upstream)
        };
        // While the primary is down, a standby that was never on its side may stay where it is.
        let may_stay = self
            .primary_node()
            .is_some_and(|primary| primary.is_down() && primary.history != finding.node.history);
        let can_follow = |upstream: &&Node| {
            may_stay || (is_on_primarys_side(upstream) && !self.has_wal_that_primary_lacks(finding.node))
        };
        let upstream = finding.peer.and_then(|peer| self.node(peer));
        let upstream = upstream.filter(|upstream| finding.cause != Cause::Circle && can_follow(upstream));
        let mut candidates = upstream.into_iter().chain(self.primary_node());
        let source = candidates.find(|node| node.is_running() && node.name != finding.node.name)?;
        Some(source.name.clone())
    }

    /// The node to which a node connects. For one that has never answered as a standby, that is taken to be its source.
    fn connected_node(self, finding: &Finding) -> Option<NodeName> {
        match (finding.peer, finding.node.source()) {
            (Some(peer), _) => Some(peer.clone()),
            (None, Some(source)) => source.peer.node.clone(),
            (None, None) => self.source_of_changes(finding),
        }
    }

    /// The values for the holes of the table that the model knows.
    pub(super) fn values_of(self, finding: &Finding) -> Values {
        let user = finding.node.source().and_then(|source| source.user.as_deref());
        let mut values = Values::from([
            ("node", finding.node.name.to_string()),
            ("run", run_number(finding.node).to_string()),
            ("application", self.application_name_for(finding.node)),
            ("user", user.unwrap_or(REPLICATION_ROLE).to_owned()),
        ]);
        for (hole, setting) in [
            ("more_senders", "max_wal_senders"),
            ("more_workers", "max_worker_processes"),
        ] {
            if let Some(highest) = self
                .nodes
                .iter()
                .filter_map(|node| node.sample.as_ref()?.limit(setting))
                .max()
            {
                values.insert(hole, (highest + RAISE_BY).to_string());
            }
        }
        if let Some(upstream) = self.connected_node(finding) {
            values.insert("upstream", upstream.to_string());
        }
        if let Some(source) = self.source_of_changes(finding) {
            values.insert("own_slot", self.slot_for(finding.node, &source));
            values.insert("source", source.to_string());
            values.insert("SOURCE", source.as_str().to_ascii_uppercase());
        }
        if let Some(subscription) = finding.subscription() {
            values.insert("subscription", subscription.name.clone());
            values.insert("database", subscription.database.clone());
            values.insert("source_database", subscription.source_database().to_owned());
            values.insert("user", subscription.user.clone().unwrap_or_default());
        }
        values
    }

    /// A standby keeps its name, which the rule may depend on, unless it has copied another node's.
    fn application_name_for(self, node: &Node) -> String {
        let name = node.application_name();
        let is_copied = self.node_names().any(|other| other.as_str() == name);
        if is_copied {
            node.name.to_string()
        } else {
            name.to_owned()
        }
    }

    /// The slot that a node should use on its source. One that already exists there is preferred, because it would
    /// otherwise keep WAL forever.
    fn slot_for(self, node: &Node, source: &NodeName) -> String {
        let configured = |standby: &Node| standby.source()?.slot.clone();
        let belongs_to_other = |slot: &str| {
            let mut others = self.nodes.iter().filter(|other| other.name != node.name);
            others.any(|other| other.name.as_str() == slot || configured(other).as_deref() == Some(slot))
        };
        let exists = |slot: &str| self.slot_on(source, slot).is_some();

        match configured(node) {
            Some(slot) if !belongs_to_other(&slot) && (exists(&slot) || !exists(node.name.as_str())) => slot,
            _ => node.name.to_string(),
        }
    }

    fn slot_on(self, server: &NodeName, slot: &str) -> Option<&'a SlotRow> {
        let sample = self.group.node(server)?.sample.as_ref()?;
        sample.slots.iter().find(|row| row.name == slot)
    }

    /// Fills in commands of the table that only show something.
    pub(super) fn fill_commands(self, finding: &Finding, commands: &[Line], values: &Values) -> Vec<ShellLine> {
        let lines = self.recipe(&self.fill_steps(finding, commands, values));
        lines.into_iter().map(Into::into).collect()
    }

    /// Fills in steps of the table. There are none if one of them lacks a value, or would need to quote it.
    pub(super) fn fill_steps(self, finding: &Finding, lines: &[Line], values: &Values) -> Vec<Step> {
        let plain_value = |name: &str| {
            let value = values.get(name)?;
            is_plain(name, value).then_some(value.as_str())
        };
        let fill = |action: Action<&'static str>| {
            Some(match action {
                Action::Server(action) => Action::Server(action),
                Action::Run { purpose, script } => Action::Run {
                    purpose: pattern::fill(purpose, plain_value)?,
                    script: pattern::fill(script, plain_value)?,
                },
            })
        };

        let mut steps = Vec::new();
        for (shell, action) in lines {
            let Some(nodes) = self.nodes_of_shell(finding, *shell) else {
                return Vec::new();
            };
            for node in nodes {
                let Some(action) = fill(*action) else {
                    return Vec::new();
                };
                steps.push(Step { node, action });
            }
        }
        steps
    }

    /// The nodes on which a command of the table is typed; None if one that it needs is unknown.
    fn nodes_of_shell(self, finding: &Finding, shell: Shell) -> Option<Vec<NodeName>> {
        let own = &finding.node.name;
        Some(match shell {
            Shell::OwnIfRunning if !finding.node.is_running() => Vec::new(),
            Shell::Own | Shell::OwnIfRunning => vec![own.clone()],
            Shell::UpstreamIfUserKnown if finding.subscription()?.user.is_none() => Vec::new(),
            Shell::Upstream | Shell::UpstreamIfUserKnown => vec![self.connected_node(finding)?],
            Shell::Source => vec![self.source_of_changes(finding)?],
            Shell::SourceIfSlotIsLost | Shell::SourceUnlessSlotWorks => {
                let source = self.source_of_changes(finding)?;
                let is_needed = match self.slot_on(&source, &self.slot_for(finding.node, &source)) {
                    Some(slot) => slot.wal_status == Some(WalStatus::Lost),
                    None => shell == Shell::SourceUnlessSlotWorks,
                };
                Vec::from_iter(is_needed.then_some(source))
            }
            Shell::Primary => vec![self.primary.clone()?],
            Shell::OwnStandbys => self.running_standbys_below(own),
            Shell::UpstreamsStandbys => self.running_standbys_below(&self.connected_node(finding)?),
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
}

/// Whether a value from a log or a catalog can stand in a command as it is: in `sh`, and in SQL as a name.
fn is_plain(hole: &str, value: &str) -> bool {
    let may_have_capitals = ["SOURCE", "file", "application"].contains(&hole);
    let is_plain_char = |c: char| match c {
        'a'..='z' | '0'..='9' | '_' | '.' => true,
        'A'..='Z' | '/' | '-' => may_have_capitals,
        ':' => hole == "host",
        _ => false,
    };
    !value.is_empty() && !value.starts_with('-') && value.chars().all(is_plain_char)
}

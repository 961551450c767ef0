//! Explains a server that has ended without an error. The next step depends on its role, and on what its data directory
//! holds now: simply starting it may give a second primary, or one that has gone back in time.

use replab_cluster::Node;
use replab_cluster::command::HandoverCommand;
use replab_data::NodeName;
use replab_data::log::cause_name::CauseName;
use replab_data::log::known_errors::Remedy;
use replab_data::log::known_errors::standby_fixes::{
    COPY_INTO_EMPTY, DROP_UNUSED_SLOTS, REBUILD, REMOVE_SIGNAL, REWIND, START_COPY_AS_STANDBY,
};
use replab_data::log::known_errors::steps::{Line, ServerAction};

use crate::Diagnoser;
use crate::diagnosis::analysis::{Analysis, explained, rebuild, rejoin};
use crate::diagnosis::findings::Finding;
use crate::diagnosis::plan::Step;
use crate::diagnosis::repairs::saving::Discard;

const REWIND_ADVICE: &str = "Rewinding it removes its slots. If pg_rewind can't find the WAL that it needs, take a new \
                             base backup instead, as `rejoin` does.";

impl Diagnoser<'_> {
    /// `how` says how the server has ended.
    pub(super) fn explain_stop(self, finding: &Finding, cause: CauseName, how: &str) -> Analysis {
        let node = finding.node;
        if node.is_running() {
            return explained(cause, how);
        }

        let special_case = match &self.primary {
            _ if self.patroni.is_some() || node.is_restored => None,
            Some(primary) if *primary == node.name => self.explain_stopped_primary(node),
            Some(primary) => self.explain_stopped_member(finding, primary),
            None => None,
        };
        match special_case {
            Some(analysis) => Analysis {
                cause,
                explanation: format!("{} {how}", analysis.explanation),
                ..analysis
            },
            None => explained(cause, how).fixed_by_starting(&node.name),
        }
    }

    /// None if it can simply be started.
    fn explain_stopped_primary(self, node: &Node) -> Option<Analysis> {
        let directory = node.data_directory()?;
        let name = &node.name;
        let has_standby = self.members().any(Node::is_standby);
        let failover = HandoverCommand::Failover { allow_loss: false };

        let text = if !directory.has_cluster {
            "Its data directory is empty now, so a standby has to replace it.".to_owned()
        } else if directory.has_standby_signal {
            let text = "Its data directory has standby.signal, so it would start as a standby. Unless you are about to \
                        promote another server, remove that file.";
            let fix = [
                Step::run(name, "it must not start as a standby", "rm $PGDATA/standby.signal"),
                Step::server(name, ServerAction::Start),
            ];
            // With other data, that would make it go back in time.
            let fix = if node.has_sampled_data() {
                fix.into()
            } else {
                Vec::new()
            };
            return Some(Analysis { fix, ..described(text) });
        } else if node.new_data_copy().is_some() && has_standby {
            format!(
                "Its data has been replaced by a copy, so starting it would take it back in time, and its standbys may \
                 have writes that it lacks. A failover keeps those. If you mean to go back, run `start {name}`."
            )
        } else {
            return None;
        };
        Some(described(text).with_lab_command(Some(failover)))
    }

    /// Explains a standby or a former primary. None if it can simply be started.
    fn explain_stopped_member(self, finding: &Finding, primary: &NodeName) -> Option<Analysis> {
        let node = finding.node;
        if node.is_emptied() {
            let text = "Its data directory is empty now, so it needs a new base backup.";
            return Some(self.fixed_by_rejoining(finding, text.to_owned(), COPY_INTO_EMPTY));
        }
        if let Some(copy) = node.new_data_copy() {
            let done = if copy.rewound {
                "rewound"
            } else {
                "replaced by a base backup"
            };
            let text = format!(
                "Its data has been {done}, which has also copied another server's settings. The fix gives it its own \
                 name and slot, and starts it as a standby."
            );
            let analysis = self.fixed_by_rejoining(finding, text, START_COPY_AS_STANDBY);
            return Some(analysis.with_lab_command(Some(rebuild(&node.name))));
        }

        // The role is that of its last sample, from before it stopped.
        if node.is_primary() {
            return Some(self.explain_stopped_former_primary(finding, primary));
        }
        let lacks_signal = node
            .data_directory()
            .is_some_and(|directory| !directory.has_standby_signal);
        (lacks_signal && node.is_standby()).then(|| explain_missing_signal(node))
    }

    fn explain_stopped_former_primary(self, finding: &Finding, primary: &NodeName) -> Analysis {
        let node = finding.node;
        let has_signal = node
            .data_directory()
            .is_some_and(|directory| directory.has_standby_signal);
        if has_signal && !self.has_wal_that_primary_lacks(node) {
            let text = format!("It has standby.signal, and the fix starts it as a standby of {primary}.");
            return self.fixed_by_rejoining(finding, text, START_COPY_AS_STANDBY);
        }

        let problem = if has_signal {
            format!("It has standby.signal, but it can't follow {primary}, because it has WAL from after their fork.")
        } else if self.primary_node().is_some_and(Node::is_down) {
            format!("{primary} is the primary now, although it is down.")
        } else {
            format!("{primary} is the primary now, so simply starting this node would give you two primaries.")
        };
        let (advice, commands) = match self.why_rewind_would_fail(node, primary) {
            Some(why) => (format!("It needs a new base backup: {why}."), REBUILD.to_vec()),
            None => (REWIND_ADVICE.to_owned(), self.rewind_commands(node, has_signal)),
        };
        Analysis {
            remedy: Remedy::Rebuild,
            ..self.fixed_by_rejoining(finding, format!("{problem} {advice}"), &commands)
        }
    }

    fn rewind_commands(self, node: &Node, has_signal: bool) -> Vec<Line> {
        let mut commands = REWIND.to_vec();
        // pg_rewind runs crash recovery in single-user mode, which a standby refuses.
        if has_signal {
            commands.insert(0, REMOVE_SIGNAL);
        }
        let discard = self.discard_of_rejoin(&node.name);
        if discard.is_none_or(|discard| discard == Discard::Uncounted) {
            commands.push(DROP_UNUSED_SLOTS);
        }
        commands
    }

    /// These commands are the fix by hand, and `rejoin` is the lab command.
    fn fixed_by_rejoining(self, finding: &Finding, text: String, commands: &[Line]) -> Analysis {
        Analysis {
            fix: self.fill_steps(finding, commands, &self.values_of(finding)),
            ..described(text).with_lab_command(Some(rejoin(&finding.node.name)))
        }
    }

    fn why_rewind_would_fail(self, node: &Node, source: &NodeName) -> Option<String> {
        if node.setup().is_some_and(|setup| setup.lacks_hint_logging) {
            return Some("pg_rewind would refuse it, because it has neither wal_log_hints nor checksums".to_owned());
        }
        let pair = self.history_pair(&node.name, source);
        let has_clash = pair.describe_timeline_id_clash().is_some() || pair.branch_before_fork().is_some();
        let is_on_same_number = node.sample.as_ref()?.timeline == self.node(source)?.sample.as_ref()?.timeline;
        (has_clash || is_on_same_number)
            .then(|| "pg_rewind would miss their fork, because both histories use the same timeline number".to_owned())
    }
}

fn explain_missing_signal(node: &Node) -> Analysis {
    let text = "Its standby.signal is gone, so simply starting it would give you two primaries.";
    Analysis {
        fix: vec![Step::server(&node.name, ServerAction::StartAsStandby)],
        ..described(text).with_lab_command(Some(rejoin(&node.name)))
    }
}

/// The cause is added later.
fn described(text: impl Into<String>) -> Analysis {
    explained(CauseName::Unknown, text)
}

//! Does a stop make progress? In a fast shutdown (manual, "Shutting Down the Server") PostgreSQL waits until its standbys
//! and subscribers have confirmed all WAL, and until the archiver has finished. It accepts no connections meanwhile, so
//! the evidence is its last sample, and what the other nodes show.

use replab_cluster::Node;
use replab_cluster::command::{Command, ShellLine};
use replab_data::NodeName;
use replab_data::log::cause_name::CauseName;
use replab_data::network::links::LinkEnd;
use replab_data::text::{capitalize, count_with_noun, format_bytes, joined};

use crate::Diagnoser;
use crate::diagnosis::analysis::{Analysis, explained};
use crate::diagnosis::findings::{Cause, ShutdownCause};
use crate::diagnosis::plan::Step;

/// A stop usually takes some tenths of a second.
const SLOW_STOP_MS: u64 = 1_500;

/// Why a standby or subscriber is slow to confirm WAL.
struct DelayReason {
    text: String,
    /// Whether `heal` removes the cause. The distance between regions is not a fault.
    is_fault: bool,
}

impl<'a> Diagnoser<'a> {
    /// What a running server that is shutting down waits for; None if it isn't shutting down.
    pub(super) fn shutdown_cause(self, node: &'a Node) -> Option<Cause<'a>> {
        let request = node
            .errors
            .shutdown_request()
            .filter(|request| request.at >= node.state_since);
        let is_smart = request.is_some_and(|request| request.mode == "smart");
        let since = match (&node.unreachable, request) {
            (_, Some(request)) if is_smart => request.at,
            (Some((since, _)), Some(_)) => *since,
            // Only the server's message says whether it starts or shuts down.
            (Some((since, why)), None) if why.message.contains("is shutting down") => *since,
            _ => return None,
        };

        if self.shared.now.ms_since(since) < SLOW_STOP_MS {
            return Some(match (self.command_changing(node), request) {
                (Some(command), _) => Cause::Command(command),
                (None, Some(request)) => Cause::ShutDown(request),
                (None, None) => Cause::Unknown,
            });
        }

        let has_standby_left = self
            .standbys_of(&node.name)
            .any(|standby| self.is_still_connected(node, standby));
        let has_slow_receiver = !self.slow_receiver_reasons(node).is_empty();
        // An archiver whose command fails gives up after three attempts.
        let is_failing = node.archiver().is_some_and(|archiver| archiver.failing_file.is_some());
        Some(if is_smart {
            Cause::SlowShutdown(ShutdownCause::Clients)
        } else if node.had_archive_backlog() && !(is_failing && has_slow_receiver) {
            Cause::SlowShutdown(ShutdownCause::Archiver)
        } else if has_slow_receiver {
            Cause::SlowShutdown(ShutdownCause::Receivers)
        } else if node.archiver().is_some() && node.senders().next().is_some() && !has_standby_left {
            // The WAL senders have ended, so the shutdown checkpoint is done.
            Cause::SlowShutdown(ShutdownCause::Archiver)
        } else {
            Cause::Unknown
        })
    }

    pub(in crate::diagnosis) fn explain_shutdown(self, node: &Node, cause: ShutdownCause) -> Analysis {
        let name = &node.name;
        match cause {
            ShutdownCause::Clients => {
                let text = "A smart shutdown refuses new connections, and waits until all clients have disconnected. A fast \
                            shutdown ends their sessions, and rolls back their open transactions.";
                Analysis {
                    evidence: vec!["LOG: received smart shutdown request".to_owned()],
                    fix: vec![Step::run(name, "end the sessions, and stop", "pg_ctl stop -m fast")],
                    ..explained(CauseName::SmartShutdown, text)
                }
            }
            ShutdownCause::Archiver => {
                let waiting = node.archiver().map_or(0, |archiver| archiver.waiting);
                let text = format!(
                    "PostgreSQL is waiting for its archiver, and archive_command has no timeout. Find out what that \
                     command is waiting for. `kill {name}` doesn't wait, and the segments stay in pg_wal until {name} \
                     runs as a primary again."
                );
                Analysis {
                    evidence: vec![format!(
                        "At the last sample, the archiver still had {} to archive",
                        count_with_noun(waiting, "file")
                    )],
                    inspect: vec![ShellLine::new(
                        name,
                        "postgres -C archive_command; find $PGDATA/pg_wal -name '*.ready'",
                    )],
                    ..explained(CauseName::ShutdownWaitsForArchiver, text)
                }
            }
            ShutdownCause::Receivers => {
                let reasons = self.slow_receiver_reasons(node);
                let has_fault = reasons.iter().any(|reason| reason.is_fault);
                let text = format!(
                    "PostgreSQL waits until each connected standby and subscriber has confirmed all WAL. {}. Disconnecting \
                     such a receiver ends the wait.",
                    capitalize(&joined(reasons.iter().map(|reason| &reason.text), "; "))
                );
                Analysis {
                    lab_command: has_fault.then_some(Command::HEAL),
                    ..explained(CauseName::ShutdownWaitsForReceivers, text)
                }
            }
        }
    }

    /// Whether a standby had a WAL sender at the server's last sample, and hasn't been seen to lose it.
    fn is_still_connected(self, server: &'a Node, standby: &Node) -> bool {
        let has_left = standby.is_down() || (standby.is_responding() && standby.receiver().is_none());
        !has_left && self.sender_of(server, standby).row().is_some()
    }

    /// Why the standbys and subscribers of a node are slow to confirm WAL.
    fn slow_receiver_reasons(self, server: &'a Node) -> Vec<DelayReason> {
        let standbys = self.standbys_of(&server.name);
        let standbys = standbys.filter(|standby| self.is_still_connected(server, standby));

        let subscriptions = self.shared.subscription_status.iter();
        let subscriptions = subscriptions.filter(|status| status.publisher == server.name);

        standbys
            .map(|standby| &standby.name)
            .chain(subscriptions.map(|status| &status.subscriber))
            .filter_map(|receiver| self.delay_reason(server, receiver))
            .collect()
    }

    fn delay_reason(self, server: &Node, name: &NodeName) -> Option<DelayReason> {
        let fault = |text| Some(DelayReason { text, is_fault: true });
        let other = |text| Some(DelayReason { text, is_fault: false });
        let receiver = self.node(name);
        if receiver.is_some_and(Node::is_frozen) {
            return fault(format!("node {name} is frozen"));
        }

        let sender_end = LinkEnd::Node(server.name.clone());
        let receiver_end = LinkEnd::Node(name.clone());
        if self.shared.links.has_fault(&sender_end, &receiver_end) {
            let state = if self.is_link_cut(&server.name, name) {
                "cut"
            } else {
                "slow"
            };
            return fault(format!("the link to {name} is {state}"));
        }

        let position = |node: &Node| node.sample.as_ref().map(|sample| sample.wal);
        let positions = position(server).zip(receiver.and_then(position));
        if let Some(missing @ 1..) = positions.map(|(end, received)| end.bytes_ahead_of(received)) {
            return other(format!("node {name} is at least {} behind", format_bytes(missing)));
        }

        let away = self.shared.regions.distance_between(&sender_end, &receiver_end)?;
        other(format!("node {name} is {away}"))
    }
}

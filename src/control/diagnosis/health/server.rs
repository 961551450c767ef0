//! Does the server run and answer? Do its start, and the copies that are taken of it, make progress?

use replab_cluster::Node;
use replab_cluster::command::Command;
use replab_cluster::symptom::Symptom;
use replab_data::log::cause_name::CauseName;
use replab_data::log::known_errors::{find_client_error, is_lasting_refusal};
use replab_data::log::logged_errors::{Activity, LoggedError};
use replab_data::nodes::inspection::{Wait, WaitKind};
use replab_data::nodes::sample::NodeState;

use super::standbys::SILENCE_MS;
use crate::Diagnoser;
use crate::diagnosis::analysis::explained;
use crate::diagnosis::findings::{Cause, Finding};

/// The exit code of a server that SIGKILL has ended.
const KILLED: i64 = 137;

/// A client's error is reported for this long. Nothing shows whether its next attempt would fail too.
const CLIENT_ERROR_MS: u64 = 60_000;

/// Finds a server that answers samples, but whose waits and locks the lab can't read.
pub(super) fn check_inspections<'a>(node: &'a Node, found: &mut Vec<Finding<'a>>) {
    if let Some(why) = &node.progress.inspection_error {
        let text = "The lab's query of pg_stat_activity is failing, so it wouldn't notice a lock, a stuck copy, a refused login or \
                    anything that holds back VACUUM.";
        let analysis = explained(CauseName::InspectionFails, text).with_evidence([why]);
        found.push(Finding::new(node, Symptom::Unchecked, analysis.into()));
    }
}

/// Finds a base backup, or the start of a logical slot, that waits on this node.
pub(super) fn check_copies<'a>(node: &'a Node, found: &mut Vec<Finding<'a>>) {
    let Some(inspections) = node.inspections() else { return };
    let holds_up_copy = |wait: &&Wait| {
        let is_sender_held = matches!(wait.kind, WaitKind::Checkpoint | WaitKind::Lock);
        wait.kind == WaitKind::BackupArchive || (wait.process == "walsender" && is_sender_held)
    };
    if let Some(wait) = inspections.lasting_waits().find(holds_up_copy) {
        found.push(Finding::new(node, Symptom::CopyWaits, Cause::Wait(wait)));
    }
}

impl<'a> Diagnoser<'a> {
    /// Finds a server that refuses new connections for a reason that won't pass by itself. An unknown error must recur.
    pub(super) fn check_logins(node: &'a Node, found: &mut Vec<Finding<'a>>) {
        if let Some(inspections) = node.inspections()
            && let Some(why) = &inspections.last.login_error
            && find_client_error(why).map_or(inspections.last.is_login_error_repeated, |known| !known.may_pass)
        {
            found.push(Finding::new(node, Symptom::NoLogin, Cause::ClientError(why)));
        }
    }

    /// Like a failover's loss, what `verify` couldn't rule out stays on the screen until the next action.
    pub(super) fn check_crash(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        let verification = self.current_verification();
        let is_just_verified = verification.is_some_and(|verification| !self.has_action_since(verification.asked));
        let (crash, command, advice) = match self.unverified_crash() {
            None if is_just_verified => (
                self.unverifiable_crash(),
                None,
                "`verify` doesn't read your rows, so check them yourself. Your next action ends this warning.",
            ),
            crash => (
                crash,
                Some(Command::VERIFY),
                "`verify` counts the writes of the lab's clients.",
            ),
        };
        let Some((crash, doubt)) = crash.filter(|(crash, _)| crash.node == node.name) else {
            return;
        };

        let text = format!("It has recovered from a crash, and {}. {advice}", doubt.describe());
        let evidence = format!("at {}: automatic recovery in progress", crash.at.format_elapsed());
        let analysis = explained(CauseName::CrashRecovery, text).with_evidence([evidence]);
        found.push(Finding::new(
            node,
            Symptom::MayHaveLost,
            analysis.with_lab_command(command).into(),
        ));
    }

    /// Finds a recent error that replication has caused for one of the user's clients.
    pub(super) fn check_client_errors(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        let is_recent = |error: &&LoggedError| self.shared.now.ms_since(error.at) < CLIENT_ERROR_MS;
        let is_about_replication = |error: &&LoggedError| {
            let may_be_sequence = node.progress.has_subscribed && error.has_integer_key();
            may_be_sequence
                || error
                    .known()
                    .is_some_and(|known| known.name != CauseName::DuplicateKeyOnSubscriber)
        };
        if let Some(error) = node
            .errors
            .all(Activity::Querying)
            .filter(is_recent)
            .find(is_about_replication)
        {
            found.push(Finding::new(node, Symptom::ClientErrors, Cause::Logged(error)));
        }
    }

    /// The problem of a server that isn't running, or doesn't answer.
    pub(super) fn server_problem(self, node: &'a Node) -> Option<(Symptom, Cause<'a>)> {
        let command = self.command_changing(node).map(Cause::Command);
        let fatal = node.errors.last(Activity::Running).map(Cause::Logged);
        match node.state {
            NodeState::Frozen => Some((Symptom::Frozen, Cause::Frozen)),
            NodeState::Unknown => Some((Symptom::NoAnswer, Cause::Unknown)),
            NodeState::Exited(_) if node.is_gone => Some((Symptom::Down, Cause::Gone)),
            NodeState::Exited(code) => {
                let killed = (code == Some(KILLED)).then_some(Cause::Killed);
                let shut_down = node.errors.shutdown_request().map(Cause::ShutDown);
                let cause = command.or(killed).or(fatal).or(shut_down);
                Some((Symptom::Down, cause.unwrap_or(Cause::Unknown)))
            }
            NodeState::Created => Some(match (command, fatal) {
                (Some(command), _) => (Symptom::Starting, command),
                (None, Some(fatal)) => (Symptom::Down, fatal),
                (None, None) => (Symptom::Empty, Cause::Unknown),
            }),
            NodeState::Running => {
                if let Some(cause) = self.shutdown_cause(node) {
                    return Some((Symptom::Stopping, cause));
                }

                let has_answered = node.sampled_at >= Some(node.state_since);
                let is_answering = has_answered && !node.reported.unreachable;
                match command {
                    _ if is_answering => None,
                    Some(command) => Some((Symptom::Starting, command)),
                    None => self.unanswered_problem(node),
                }
            }
        }
    }

    /// The problem of a running server that hasn't answered since its start, or for a while.
    fn unanswered_problem(self, node: &'a Node) -> Option<(Symptom, Cause<'a>)> {
        // A command's result may set the state after the first sample.
        if node.is_responding() && self.shared.now.ms_since(node.sampled_at?) < self.shared.extended(SILENCE_MS) {
            return None;
        }

        let why = node.unreachable.as_ref().map(|(_, why)| why.message.as_str());
        if let Some(why) = why.filter(|why| is_lasting_refusal(why)) {
            return Some((Symptom::NoAnswer, Cause::ClientError(why)));
        }

        // A new standby accepts connections only once it has received the WAL up to the end of its backup.
        let has_answered = node.sampled_at >= Some(node.state_since);
        let stream_error = if has_answered {
            None
        } else {
            node.errors.last(Activity::Streaming)
        };
        if let Some(error) = stream_error.or(node.errors.last(Activity::Running)) {
            return Some((Symptom::NoAnswer, Cause::Logged(error)));
        }

        Some(match why {
            Some(why) if !self.is_starting(node) => (Symptom::NoAnswer, Cause::ClientError(why)),
            _ => (Symptom::Starting, Cause::Unknown),
        })
    }
}

//! Why a node has a symptom, and the usual fix for that cause. `plan` adapts that fix to the rest of the cluster.

use replab_cluster::command::{Command, MemberCommand, ShellLine};
use replab_cluster::symptom::{SHOW_MEMBERS, SHOW_SUBSCRIPTIONS, Symptom};
use replab_data::NodeName;
use replab_data::action::{PowerAction, RejoinMethod};
use replab_data::log::cause_name::CauseName;
use replab_data::log::known_errors::steps::ServerAction;
use replab_data::log::known_errors::{KnownError, Remedy};
use replab_data::log::logged_errors::{Activity, LoggedError};

use crate::Diagnoser;
use crate::diagnosis::findings::{Cause, Finding, Subject};
use crate::diagnosis::health::{archive, commits, standbys, subscriptions};
use crate::diagnosis::plan::Step;
use crate::diagnosis::waits::explain_wait;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Analysis {
    pub(super) cause: CauseName,
    /// The SQLSTATE of the error in `evidence`, if the log has it.
    pub(super) sqlstate: Option<String>,
    pub(super) evidence: Vec<String>,
    /// Its first sentence has to make sense alone, because the card of `why` only has room for that.
    pub(super) explanation: String,
    pub(super) inspect: Vec<ShellLine>,
    pub(super) fix: Vec<Step>,
    /// What kind of step `fix` is.
    pub(super) remedy: Remedy,
    pub(super) lab_command: Option<Command>,
}

impl Analysis {
    /// Sets the lab command, and leaves the steps as they are.
    pub(super) fn with_lab_command(self, command: Option<impl Into<Command>>) -> Self {
        Self {
            lab_command: command.map(Into::into),
            ..self
        }
    }

    /// Keeps the cause and its evidence, and takes the explanation and the fix from `special`.
    fn with_advice_of(self, special: Self) -> Self {
        Self {
            explanation: special.explanation,
            inspect: if special.inspect.is_empty() {
                self.inspect
            } else {
                special.inspect
            },
            fix: special.fix,
            remedy: special.remedy,
            lab_command: special.lab_command,
            ..self
        }
    }

    pub(super) fn quoting(self, error: Option<&LoggedError>) -> Self {
        Self {
            sqlstate: error.and_then(LoggedError::sqlstate).map(str::to_owned),
            evidence: [error.map_or_default(LoggedError::lines), self.evidence].concat(),
            ..self
        }
    }

    pub(super) fn with_evidence(mut self, lines: impl IntoIterator<Item = impl ToString>) -> Self {
        self.evidence.extend(lines.into_iter().map(|line| line.to_string()));
        self
    }

    /// Adds a lab command, and the real commands with the same effect.
    pub(super) fn fixed_by(self, model: Diagnoser, command: impl Into<Command>) -> Self {
        let command = command.into();
        Self {
            fix: Step::all_for(&command, model),
            lab_command: Some(command),
            ..self
        }
    }

    pub(super) fn fixed_by_starting(self, node: &NodeName) -> Self {
        Self {
            fix: vec![Step::server(node, ServerAction::Start)],
            lab_command: Some(Command::power(PowerAction::Start, node.clone())),
            ..self
        }
    }
}

/// An analysis with only a cause and its explanation.
pub(crate) fn explained(cause: CauseName, explanation: impl Into<String>) -> Analysis {
    Analysis {
        cause,
        explanation: explanation.into(),
        ..Analysis::default()
    }
}

impl Diagnoser<'_> {
    /// The usual explanation of a cause may be wrong after a change of the primary, or under Patroni.
    pub(super) fn analyze(self, finding: &Finding) -> Analysis {
        let usual = self.explain(finding);
        let special = self.analysis_after_change(finding, &usual);
        let mut analysis = match special.or_else(|| self.analysis_under_patroni(finding, &usual)) {
            Some(special) => usual.with_advice_of(special),
            None => usual,
        };

        self.add_subscription_evidence(finding, &mut analysis);
        analysis
            .evidence
            .extend(self.refused_backup(finding).map(|refusal| refusal.evidence));
        analysis.evidence.extend(self.messages_of_patroni(finding));
        if analysis.inspect.is_empty() {
            let script = self.command_that_shows(finding);
            analysis.inspect.push(ShellLine::new(&finding.node.name, script));
        }
        analysis
    }

    /// The line of `sh` that shows a finding whose cause has no better one.
    fn command_that_shows(self, finding: &Finding) -> &'static str {
        if matches!(
            finding.subject,
            Subject::Subscription(_) | Subject::MissingSubscription(_)
        ) {
            SHOW_SUBSCRIPTIONS
        } else if finding.symptom == Symptom::NoFailover && self.patroni.is_some() {
            SHOW_MEMBERS
        } else {
            finding.symptom.spec().inspect
        }
    }

    fn explain(self, finding: &Finding) -> Analysis {
        let node = finding.node;
        let name = &node.name;
        let peer = finding.peer.map_or("its upstream", NodeName::as_str);
        let connection_error = match finding.subscription() {
            Some(subscription) => node.last_error_of(subscription),
            None => node.errors.last(Activity::Streaming),
        };

        match &finding.cause {
            Cause::Logged(error) => self.explain_error(finding, error),
            Cause::ClientError(why) => self.explain_client_error(finding, why),
            Cause::Wait(wait) => explain_wait(name, wait),
            Cause::PublisherWait(wait) => explain_wait(finding.peer.unwrap_or(name), wait),
            Cause::Lock(lock) => commits::explain_lock(name, lock),
            Cause::Command(command) => explained(CauseName::Command, format!("`{command}` is in progress.")),
            Cause::LinkFault if finding.symptom == Symptom::NoWrites => {
                let text = format!("The link between the clients and {name} has a fault.");
                explained(CauseName::LinkFault, text).fixed_by(self, Command::HEAL)
            }
            Cause::LinkFault => explained(
                CauseName::LinkFault,
                format!("The link between {name} and {peer} has a fault."),
            )
            .quoting(connection_error)
            .fixed_by(self, Command::HEAL),
            Cause::PeerUnavailable => self.explain_unavailable_peer(finding, peer).quoting(connection_error),
            Cause::UpstreamCutOff(upstream) => standbys::explain_cut_off_upstream(finding, upstream),
            Cause::ShutDown(request) => Analysis {
                evidence: vec![format!("LOG: received {} shutdown request", request.mode)],
                ..self.explain_stop(finding, CauseName::ShutDown, "It was asked to shut down.")
            },
            Cause::Killed => self.explain_stop(
                finding,
                CauseName::Killed,
                "It was killed with SIGKILL, so it couldn't log anything.",
            ),
            Cause::Gone => self.explain_removed_container(name),
            Cause::Frozen => explained(
                CauseName::Frozen,
                "Its processes are stopped, but its connections are still open.",
            )
            .fixed_by(self, Command::power(PowerAction::Thaw, name.clone())),
            Cause::SlowShutdown(cause) => self.explain_shutdown(node, *cause),
            Cause::OwnHistory => match connection_error.or(node.errors.last(Activity::Replay)) {
                Some(error) if error.known().is_some_and(KnownError::needs_rebuild) => {
                    self.explain_error(finding, error)
                }
                error => self.explain_history(finding).quoting(error),
            },
            Cause::NoConninfo | Cause::Circle => self.explain_missing_source(finding),
            Cause::Paused(reason) => self.explain_pause(node, reason),
            Cause::ApplyDelay => standbys::explain_apply_delay(node),
            Cause::Rule | Cause::NoFlushPosition(_) | Cause::SlowReplay(_) => self.explain_waiting_commits(finding),
            Cause::Subscription(cause) => self.explain_subscription(finding, *cause),
            Cause::Archive(cause) => self.explain_archive(node, *cause),
            Cause::Failover(obstacle) => self.explain_failover(node, *obstacle),
            Cause::EtcdFault | Cause::Patroni => self.explain_patroni_problem(finding),
            Cause::Explained(analysis) => Analysis::clone(analysis),
            Cause::Unknown => self.explain_symptom(finding),
        }
    }

    fn explain_removed_container(self, name: &NodeName) -> Analysis {
        let next_step = if self.primary.as_ref() == Some(name) {
            "A standby has to replace it. Without one, `reset` starts a new, empty cluster.".to_owned()
        } else {
            format!("After `remove {name}`, `add {name}` creates a new standby.")
        };
        let text = format!("Its container was removed, and its data with it. {next_step}");
        explained(CauseName::ContainerRemoved, text).with_lab_command(Some(MemberCommand::Remove(name.clone())))
    }

    /// Explains a finding whose cause is unknown: says what was observed, and where to look further.
    fn explain_symptom(self, finding: &Finding) -> Analysis {
        let node = finding.node;
        match (finding.subject, finding.symptom) {
            (Subject::Subscription(_), _) => subscriptions::explain_unknown_cause(finding.symptom),
            (_, Symptom::Empty) => explained(CauseName::Empty, "It has no data yet, or was never started."),
            (_, Symptom::Starting) => explained(CauseName::Starting, "It isn't accepting connections yet."),
            (_, Symptom::Stopping) => explained(
                CauseName::Unknown,
                "A shutdown waits for its last checkpoint, for each connected standby and subscriber, and for the archiver. The \
                 lab can't see which of them is slow.",
            ),
            (_, Symptom::Down) => {
                self.explain_stop(finding, CauseName::Unknown, "The log of its last run doesn't say why.")
            }
            (_, Symptom::NotReplaying) => explained(
                CauseName::Unknown,
                "It has received WAL, but its replay position isn't advancing. Neither its log nor its startup \
                 process's wait event says why.",
            ),
            (_, Symptom::NotArchiving) => archive::explain_unknown_cause(node),
            (_, Symptom::CommitsWait) => explained(
                CauseName::Unknown,
                "Writes from the lab's clients are hanging, but they aren't waiting for a standby or a lock.",
            ),
            (_, Symptom::Behind) => self.explain_lag(node),
            _ => explained(CauseName::Unknown, "The log of its current run doesn't say why."),
        }
    }
}

pub(super) fn rejoin(node: &NodeName) -> MemberCommand {
    MemberCommand::Rejoin {
        node: node.clone(),
        method: None,
    }
}

pub(super) fn rebuild(node: &NodeName) -> MemberCommand {
    MemberCommand::Rejoin {
        node: node.clone(),
        method: Some(RejoinMethod::Rebuild),
    }
}

//! A finding in words: its symptom, the evidence, the explanation and the next step.

use serde::{Deserialize, Serialize};

use crate::cluster::cause_name::CauseName;
use crate::cluster::command::{Command, MemberCommand, PowerAction, RejoinMethod, ShellLine};
use crate::cluster::log::known_errors::standby_fixes::START_AS_STANDBY;
use crate::cluster::log::known_errors::{KnownError, Remedy, START_SERVER};
use crate::cluster::log::logged_errors::{Activity, LoggedError};
use crate::cluster::symptom::{SHOW_MEMBERS, SHOW_SUBSCRIPTIONS, Symptom};
use crate::commands::admit;
use crate::diagnosis::findings::{Cause, Finding, Subject};
use crate::diagnosis::health::{archive, commits, standbys, subscriptions};
use crate::diagnosis::waits::explain_wait;
use crate::vocabulary::text::joined;
use crate::{Model, Node, NodeName};

/// One finding in words.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Diagnosis {
    /// The word of its `Symptom`.
    pub state: String,
    /// The symptom in a sentence.
    pub summary: String,
    pub cause: CauseName,
    /// The SQLSTATE of the error in `evidence`, if the log has it.
    pub sqlstate: Option<String>,
    /// What the server has logged in its current run, has answered, or shows in its views.
    pub evidence: Vec<String>,
    pub explanation: String,
    /// The real commands that fix it, in order.
    pub fix: Vec<ShellLine>,
    /// The real commands that show the evidence. There is always at least one.
    pub inspect: Vec<ShellLine>,
    /// The lab's own command that fixes it.
    pub lab_command: Option<Command>,
    /// The lab command that replaces a failed primary instead of repairing it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lab_alternative: Option<Command>,
    /// The second choice, if two servers each have a history and only one can be kept.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub other_repair: Option<OtherRepair>,
    /// What kind of step `fix` is.
    #[serde(skip)]
    pub remedy: Remedy,
}

/// The first step of the repair that keeps the other history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OtherRepair {
    /// The server whose writes survive.
    pub keeps: NodeName,
    pub fix: Vec<ShellLine>,
    pub lab_command: Option<Command>,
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
        let commands = joined(self.lab_commands().map(|command| format!("`{command}`")), " or ");
        if !commands.is_empty() {
            text += &format!(" In the lab: {commands}.");
        }
        if let Some(other) = &self.other_repair
            && let Some(command) = &other.lab_command
        {
            text += &format!(" To keep {} instead: `{command}`.", other.keeps);
        }
        text
    }

    /// The lab commands to choose from.
    pub fn lab_commands(&self) -> impl Iterator<Item = &Command> {
        self.lab_command.iter().chain(&self.lab_alternative)
    }

    /// Sets the lab command, and leaves the real commands as they are.
    pub(super) fn in_the_lab(self, command: Option<impl Into<Command>>) -> Self {
        Self {
            lab_command: command.map(Into::into),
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
    pub(crate) fn fixed_by(self, model: Model, command: impl Into<Command>) -> Self {
        let command = command.into();
        Self {
            fix: command.by_hand(model).map_or_default(|by_hand| by_hand.lines),
            lab_command: Some(command),
            ..self
        }
    }
}

/// A diagnosis with only a cause and its explanation.
pub(crate) fn explained(cause: CauseName, explanation: impl Into<String>) -> Diagnosis {
    Diagnosis {
        cause,
        explanation: explanation.into(),
        ..Diagnosis::default()
    }
}

impl<'a> Model<'a> {
    /// Puts a finding into words.
    pub fn diagnose(self, finding: &Finding<'a>) -> Diagnosis {
        let mut diagnosis = self.explain(finding);
        finding.symptom.word().clone_into(&mut diagnosis.state);
        diagnosis.summary = finding.summary();
        self.point_at_current_primary(finding, &mut diagnosis);
        self.add_subscription_evidence(finding, &mut diagnosis);
        self.add_refused_backup(finding, &mut diagnosis);
        self.adapt_to_patroni(finding, &mut diagnosis);
        self.avoid_second_primary(finding.node, &mut diagnosis);
        if self.needs_start_after_correction(finding, &diagnosis) {
            diagnosis.explanation +=
                " Then run `pg_ctl start`. Until you do, this shows the error of the last attempt.";
        }
        if diagnosis.inspect.is_empty() {
            let script = self.command_that_shows(finding);
            diagnosis.inspect.push(ShellLine::new(&finding.node.name, script));
        }

        self.choose_lab_commands(finding, &mut diagnosis);
        self.apply_repairs(finding, &mut diagnosis);
        diagnosis
    }

    /// The running primary beside which this node would start as a second one.
    pub(super) fn primary_besides(self, node: &Node) -> Option<NodeName> {
        if !node.is_primary() || node.is_restored || !self.has_own_system_identifier(node) || self.patroni.is_some() {
            return None;
        }
        let mut primaries = self.primary_node().into_iter().chain(self.rival_primaries());
        let other = primaries.find(|other| other.name != node.name && other.is_primary() && other.is_running())?;
        Some(other.name.clone())
    }

    /// Whether the user has to correct a file by hand, and may simply start the server afterwards.
    fn needs_start_after_correction(self, finding: &Finding, diagnosis: &Diagnosis) -> bool {
        let is_about_files = matches!(diagnosis.remedy, Remedy::ChangeSetting | Remedy::ChangeHba)
            || diagnosis.cause == CauseName::RecoveryConf;
        let may_start = self.patroni.is_none() && self.primary_besides(finding.node).is_none();
        finding.symptom == Symptom::Down && diagnosis.fix.is_empty() && is_about_files && may_start
    }

    /// Keeps a fix from starting a second primary.
    fn avoid_second_primary(self, node: &Node, diagnosis: &mut Diagnosis) {
        let Some(other) = self.primary_besides(node) else {
            return;
        };
        match &mut diagnosis.fix[..] {
            [only] if only.script == START_SERVER => diagnosis.fix.clear(),
            [.., last] if last.script == START_SERVER => START_AS_STANDBY.clone_into(&mut last.script),
            // Whoever has corrected its files will start it next.
            [] if node.is_down() && diagnosis.remedy != Remedy::Rebuild && node.has_sampled_data() => {}
            _ => return,
        }
        diagnosis.explanation += &format!(
            " {other} is running as a primary, so starting this node without standby.signal would give you two \
             primaries. Decide which one to keep, and save the rows that only the other has."
        );
    }

    /// Whether the lab would accept a command now.
    pub(super) fn would_accept(self, command: &Command) -> bool {
        admit::check_task_allows(self.shared, command).is_ok() && admit::admit_by_latest_samples(self, command).is_ok()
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

    fn explain(self, finding: &Finding) -> Diagnosis {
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
            Cause::ShutDown(request) => Diagnosis {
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
            .fixed_by(self, PowerAction::Thaw.command_for(name.clone())),
            Cause::Shutdown(cause) => self.explain_shutdown(node, *cause),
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
            Cause::Explained(diagnosis) => Diagnosis::clone(diagnosis),
            Cause::Unknown => self.explain_symptom(finding),
        }
    }

    fn explain_removed_container(self, name: &NodeName) -> Diagnosis {
        let next_step = if self.primary.as_ref() == Some(name) {
            "A standby has to replace it. Without one, `reset` starts a new, empty cluster.".to_owned()
        } else {
            format!("After `remove {name}`, `add {name}` creates a new standby.")
        };
        let text = format!("Its container was removed, and its data with it. {next_step}");
        explained(CauseName::ContainerRemoved, text).in_the_lab(Some(MemberCommand::Remove(name.clone())))
    }

    /// Explains a finding whose cause is unknown: says what was observed, and where to look further.
    fn explain_symptom(self, finding: &Finding) -> Diagnosis {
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

//! Follows a lesson's rule and its number of clients, to warn of conditions that they make impossible.

use replab_cluster::command::{Command, NodeCommand, PrimaryEffect, RuleCommand, WorkloadCommand};
use replab_data::sync_rule::SyncRule;
use replab_data::text::count_with_noun;
use replab_lesson::condition::{Condition, QuantityValue};
use replab_lesson::script::{Step, StepKind};

use super::{LessonHeader, waits_for_learner};

const NO_RULE: &str = "there is no synchronous rule: first add a step such as do = \"sync any 1 (s1, s2)\"";

/// The rule and the clients at a step. Each is None once something that can't be followed may have changed it.
#[derive(Default)]
pub(super) struct CommitSetup {
    rule: Option<SyncRule>,
    clients: Option<u32>,
    /// Whether the previous step was a text, which may have told the learner to change something.
    follows_text: bool,
}

impl CommitSetup {
    pub(super) fn at_start(header: &LessonHeader<'_>) -> Self {
        if header.topology.patroni.is_some() || header.topology.groups().len() > 1 {
            return Self::default();
        }
        Self {
            rule: SyncRule::from_setting(header.rule.as_ref().map_or("", |setting| &setting.text)),
            clients: Some(header.clients),
            follows_text: false,
        }
    }

    pub(super) fn apply(&mut self, step: &Step) {
        let is_learners_time = matches!(step.kind, StepKind::Task(_)) || (self.follows_text && waits_for_learner(step));
        if is_learners_time || step.query().is_some() {
            *self = Self::default();
        }
        for command in step.commands() {
            self.apply_command(command);
        }
        self.follows_text = step.is_text();
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "any other command may change the rule or add sessions"
    )]
    fn apply_command(&mut self, command: &Command) {
        match command {
            Command::Rule(RuleCommand::Sync(rule)) => self.rule = self.rule.as_ref().and(Some(rule.clone())),
            Command::Workload(WorkloadCommand::Clients(count)) => self.clients = self.clients.and(Some(*count)),
            // A burst has its own connection.
            Command::Workload(WorkloadCommand::Write(_)) => self.clients = None,
            Command::Workload(_) | Command::Link(_) | Command::Node(NodeCommand::PowerAction(..))
                if command.facts().primary_effect != PrimaryEffect::Changes => {}
            _ => *self = Self::default(),
        }
    }

    /// Why the condition can't hold, if that follows from the rule or the clients.
    pub(super) fn explain(&self, condition: &Condition) -> Option<String> {
        let allows_count = |most: u32| (0..=most).any(|count| condition.accepts(&QuantityValue::Number(count.into())));
        let allows_word = |word: &str| condition.accepts(&QuantityValue::Text(word.to_owned()));
        let name = condition.quantity_name();

        let why = match (name, self.rule.as_ref()?) {
            ("waiting", SyncRule::Off) if !allows_count(0) => NO_RULE.to_owned(),
            ("waiting", _) if !allows_count(self.clients?) => {
                format!(
                    "only {} can wait: raise `clients` under [writer]",
                    count_with_noun(self.clients?.into(), "client")
                )
            }
            ("sync_state", _) if allows_word("async") => return None,
            ("sync_state", SyncRule::Off) => NO_RULE.to_owned(),
            ("sync_state", SyncRule::First(..)) if !allows_word("sync") && !allows_word("potential") => {
                "under FIRST, a listed standby is `sync` or `potential`".to_owned()
            }
            ("sync_state", SyncRule::Any(..)) if !allows_word("quorum") => {
                "under ANY, a listed standby is `quorum`".to_owned()
            }
            _ => return None,
        };
        Some(format!("`{condition}` can't be true here, because {why}"))
    }
}

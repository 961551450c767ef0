//! Replays a recording, and collects the user's commands with their results.

use replab_cluster::command::{Command, CommandOrigin};
use replab_data::action::Sql;
use replab_data::nodes::psql::{ConnectionId, PsqlEvent};
use replab_data::nodes::sql_result::SqlResult;
use replab_data::{NodeName, OpId, Stamp};
use replab_lab::Lab;
use replab_lab::messages::{LabConfig, Msg};
use replab_lesson::playback::Playback;
use replab_scenario::draft::DraftStep;

use crate::Entry;
use crate::as_scenario::facts::{self, Fact, History};
use crate::as_scenario::psql::{PsqlTranslator, Translation, copies_from_psql};

/// A command of the user.
#[derive(Debug)]
pub(super) struct Action {
    pub command: Command,
    pub at: Stamp,
    ops: Vec<OpId>,
    /// The connection of psql on which it was typed.
    connection: Option<ConnectionId>,
    /// Whether an error in it would have aborted a transaction.
    may_be_in_transaction: bool,
    /// None if it was still in progress at the end.
    pub ended: Option<Stamp>,
    pub has_failed: bool,
    /// The error of its SQL.
    pub sqlstate: Option<String>,
    /// Whether the lab gave up waiting for its SQL.
    has_timed_out: bool,
    /// When the next command was given, or the recording ended.
    pub watched_until: Stamp,
    /// What the screen showed then, each with the time since when.
    pub facts: Vec<(Fact, Stamp)>,
    /// If it reads the servers, the checks of what it found, and that in words.
    pub checks: Vec<DraftStep>,
    pub heading: Option<String>,
}

impl Action {
    pub(super) fn has_ended_by(&self, time: Stamp) -> bool {
        self.ended.is_some_and(|ended| ended <= time)
    }

    pub(super) fn has_returned_by(&self, time: Stamp) -> bool {
        self.has_ended_by(time) && !self.has_timed_out
    }

    pub(super) fn runs_psql_in_shell(&self) -> bool {
        self.connection.is_some() && self.command.shell_script().is_some()
    }

    /// Its SQL, if the user moved on without an answer.
    pub(super) fn blocked_sql(&self) -> Option<&Sql> {
        if self.has_returned_by(self.watched_until) {
            None
        } else {
            self.command.sql()
        }
    }

    /// Whether it is a statement with a syntax error or a wrong name. In a transaction, even that has an effect.
    fn is_typo(&self) -> bool {
        const INSUFFICIENT_PRIVILEGE: &str = "42501";
        let is_invalid = |code: &str| code.starts_with("42") && code != INSUFFICIENT_PRIVILEGE;
        self.sqlstate.as_deref().is_some_and(is_invalid) && !self.may_be_in_transaction
    }
}

#[derive(Debug, Default)]
pub(super) struct Transcript {
    pub opening: Option<LabConfig>,
    pub actions: Vec<Action>,
    /// What the screen showed before the first command.
    pub first_facts: Vec<Fact>,
    /// What a `verify` after the last command would find.
    pub final_checks: Vec<DraftStep>,
    lab: Lab,
    history: History,
    psql: PsqlTranslator,
    /// Whether the lab has begun to heal the cluster for its report.
    is_closing: bool,
}

impl Transcript {
    pub(super) fn of(recorded: impl Iterator<Item = Entry>) -> Self {
        let mut transcript = Self::default();
        for entry in recorded {
            transcript.apply(entry);
        }
        transcript.sample_screen();

        // The time after a typo still belongs to the command before it.
        let mut kept: Vec<Action> = Vec::new();
        for action in std::mem::take(&mut transcript.actions) {
            if !action.is_typo() {
                kept.push(action);
            } else if let Some(previous) = kept.last_mut() {
                previous.watched_until = action.watched_until;
                previous.facts = action.facts;
            }
        }
        transcript.actions = kept;
        transcript
    }

    fn apply(&mut self, entry: Entry) {
        let command = match &entry.msg {
            Msg::Open(opening) => {
                self.opening = Some((**opening).clone());
                None
            }
            Msg::Command(command, CommandOrigin::User | CommandOrigin::External(_)) => Some(command.clone()),
            Msg::Command(command, CommandOrigin::Lab) => {
                self.is_closing |= command.is_for_clients();
                None
            }
            Msg::Play(Playback::Jump(_) | Playback::Step(_) | Playback::Restart | Playback::Next) => {
                self.apply_playback(entry);
                return;
            }
            Msg::Psql(id, PsqlEvent::Sent(text)) if !copies_from_psql(text) => {
                self.apply_statement_of_psql(*id, &text.clone(), entry);
                return;
            }
            _ => None,
        };

        let at = entry.at;
        let is_tick = entry.msg == Msg::Tick;
        if command.is_some() {
            self.sample_screen_before_command(at);
        }
        let command = command.map(|command| self.without_elected_name(command));
        let submitted = entry.apply_to(&mut self.lab).submitted;
        if let Some((command, Ok(ops))) = command.zip(submitted) {
            self.add_action(command, ops);
        }

        self.record_results();
        if is_tick {
            self.sample_screen();
        }
    }

    fn sample_screen_before_command(&mut self, at: Stamp) {
        self.is_closing = false;
        self.lab.advance_clock(at);
        self.sample_screen();
    }

    fn apply_statement_of_psql(&mut self, id: ConnectionId, text: &str, entry: Entry) {
        self.sample_screen_before_command(entry.at);
        entry.apply_to(&mut self.lab);
        let Some(psql) = self.lab.shared.psql_sessions.get(&id).cloned() else {
            return;
        };

        let command = match self.psql.translate(id, &psql, text) {
            Translation::New(command) => command,
            Translation::Extended(command) => {
                if let Some(at) = self.actions.iter().rposition(|action| action.connection == Some(id)) {
                    self.actions.remove(at);
                }
                command
            }
        };
        let action = self.add_action(self.without_elected_name(command), Vec::from_iter(psql.op));
        action.connection = Some(id);
        action.may_be_in_transaction = psql.state.is_in_transaction();
    }

    /// A jump in a lesson creates a new cluster.
    fn apply_playback(&mut self, entry: Entry) {
        let was_resetting = self.lab.shared.is_resetting();
        let first_op = self.lab.shared.next_op;
        entry.apply_to(&mut self.lab);
        if !was_resetting && self.lab.shared.is_resetting() {
            self.add_action(Command::RESET, (first_op..self.lab.shared.next_op).map(OpId).collect());
        }
    }

    /// Another standby may win the election in the next run.
    fn without_elected_name(&self, command: Command) -> Command {
        match &self.lab.first_group().group.primary {
            Some(primary) if facts::has_elected_primary(&self.lab) => {
                command.with_node_replaced(primary.as_str(), NodeName::PRIMARY_ALIAS)
            }
            _ => command,
        }
    }

    fn add_action(&mut self, command: Command, ops: Vec<OpId>) -> &mut Action {
        self.history.record_command(&command);
        self.actions.push_mut(Action {
            connection: None,
            may_be_in_transaction: command.sql().is_some_and(|sql| sql.session.is_some()),
            command,
            at: self.lab.shared.now,
            ops,
            ended: None,
            has_failed: false,
            sqlstate: None,
            has_timed_out: false,
            watched_until: self.lab.shared.now,
            facts: Vec::new(),
            checks: Vec::new(),
            heading: None,
        })
    }

    fn sample_screen(&mut self) {
        if self.is_closing {
            return;
        }

        let now = self.lab.shared.now;
        let facts = self.history.sample(&self.lab);
        self.final_checks = self.history.predict_verification(&self.lab);
        match self.actions.last_mut() {
            Some(action) => {
                action.watched_until = now;
                action.facts = facts;
            }
            None => self.first_facts = facts.into_iter().map(|(fact, _)| fact).collect(),
        }
    }

    fn record_results(&mut self) {
        let shared = &self.lab.shared;
        for action in self.actions.iter_mut().filter(|action| action.ended.is_none()) {
            let has_failed = |id: &OpId| matches!(shared.finished_ops.get(id), Some(Some(_)));
            action.has_failed |= action.ops.iter().any(has_failed);
            if action.ops.iter().any(|id| shared.ops.contains_key(id)) {
                continue;
            }

            action.ended = Some(shared.now);
            if let Some(SqlResult { error, timed_out, .. }) =
                action.ops.iter().find_map(|id| shared.sql_results.get(id))
            {
                action.sqlstate = error.as_ref().map(|(code, _)| code.clone());
                action.has_timed_out = *timed_out;
            }
            if action.command == Command::VERIFY && !action.has_failed {
                action.checks = self.history.checks_of_verification(&self.lab);
                action.heading = facts::describe_verification(&self.lab);
            }
        }
    }
}

//! The SQL that has gone through the lab. The transcript shows it, and `V` names it as the origin of a lost transaction.

use std::ops::RangeInclusive;

use replab_data::action::Sql;
use replab_data::error_report::ErrorReport;
use replab_data::failover::transactions::{Transaction, TransactionCount};
use replab_data::names::{CONSOLE_APPLICATION, LAB_DATABASE};
use replab_data::nodes::psql::ConnectionId;
use replab_data::nodes::sample::WaitingCommit;
use replab_data::nodes::sql_result::{Execution, SqlResult};
use replab_data::nodes::watch::WatchedQuery;
use replab_data::sql::on_one_line;
use replab_data::{NodeName, OpId, Stamp, escape_control_chars};
use serde::{Deserialize, Serialize};

use crate::command::CommandOrigin;
use crate::nodes::session_waits::SessionWait;
use crate::{Model, ModelMut, Op, Shared};

const MAX_STATEMENTS: usize = 500;
/// For this long after a statement, the user is taken to be reading its result, or typing the next one.
const READING_MS: u64 = 30_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum StatementState {
    Running,
    /// The server has answered with this command tag. `Shared::sql_results` has the whole result for a while.
    Answered(String),
    /// The server's error, or why there was no answer.
    Failed(String),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Statement {
    pub op: OpId,
    pub sql: Sql,
    pub origin: CommandOrigin,
    pub started_at: Stamp,
    /// The number of the journal entry that reports its start.
    pub(crate) entry: usize,
    pub state: StatementState,
    pub execution: Option<Execution>,
    /// The process id of its backend, once that is known.
    pub pid: Option<i32>,
    /// None for the `sql` command.
    pub psql: Option<PsqlOrigin>,
    /// The transactions that samples or its connection have shown it to commit.
    xids: Vec<u32>,
    /// The server's history then, as an index into `Group::timelines`.
    history: Option<usize>,
    /// Whether it continues the transaction of its session's previous statement.
    pub continues_transaction: bool,
}

/// Where a statement was typed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PsqlOrigin {
    pub connection: ConnectionId,
    pub database: String,
}

impl ModelMut<'_> {
    /// Call this before the statement's session is marked as busy.
    pub fn record_statement(&mut self, id: OpId, op: &Op, sql: &Sql) {
        let session = sql.session.as_ref().and_then(|name| self.shared.sessions.get(name));
        let statement = Statement {
            op: id,
            sql: sql.clone(),
            origin: op.origin,
            started_at: op.since,
            entry: op.entry.unwrap_or_default(),
            state: StatementState::Running,
            execution: None,
            pid: None,
            psql: None,
            xids: Vec::new(),
            history: self.node(&sql.node).and_then(|node| node.history),
            continues_transaction: session.is_some_and(|session| session.state.is_in_transaction()),
        };

        let statements = &mut self.shared.statements;
        // A lesson repeats a query many times while it waits for the right answer.
        statements.pop_back_if(|last| op.is_retry && last.sql == *sql && !last.has_committed_write());
        if statements.len() == MAX_STATEMENTS {
            statements.pop_front();
        }
        statements.push_back(statement);
    }

    /// Notes the transactions of the statements that this node's sample shows waiting for a standby.
    pub fn record_waiting_xids(&mut self, name: &NodeName) {
        let Some(node) = self.group.node(name) else { return };
        for commit in node.sample.iter().flat_map(|sample| &sample.waiting) {
            let Some(xid) = commit.xid else { continue };
            let is_committing = |statement: &&mut Statement| {
                let is_sampled = node.sample_started_at() > Some(statement.started_at);
                statement.sql.node == *name && is_sampled && statement.is_running_as(commit)
            };
            if let Some(statement) = self.shared.statements.iter_mut().rfind(is_committing)
                && !statement.xids.contains(&xid)
            {
                statement.xids.push(xid);
            }
        }
    }
}

impl Statement {
    /// The database that psql was in, unless that is the lab's.
    pub fn other_database(&self) -> Option<&str> {
        let database = self.psql.as_ref()?.database.as_str();
        (database != LAB_DATABASE).then_some(database)
    }

    fn commit_window_us(&self) -> Option<&RangeInclusive<i64>> {
        self.execution.as_ref()?.commit_window_us.as_ref()
    }

    fn has_committed_write(&self) -> bool {
        !self.xids.is_empty() || self.commit_window_us().is_some()
    }

    fn has_session_of(&self, other: &Self) -> bool {
        self.sql.session == other.sql.session && self.psql == other.psql
    }

    fn is_running_as(&self, commit: &WaitingCommit) -> bool {
        let is_same_backend = match self.pid {
            Some(pid) => pid == commit.pid,
            None => commit.application == CONSOLE_APPLICATION,
        };
        // A sample only has the start of a statement, up to its first password.
        let sampled_start = commit.query.trim_end_matches('…');
        let is_same_text = escape_control_chars(&self.sql.text).starts_with(sampled_start);
        self.state == StatementState::Running && is_same_backend && is_same_text
    }

    /// Whether it has certainly committed this transaction of the count. That is so if it was seen with the transaction's
    /// id, or if it has committed a write at a time when nobody else committed anything.
    fn has_committed(&self, transaction: &Transaction, count: &TransactionCount) -> bool {
        if !self.xids.is_empty() {
            return self.xids.contains(&transaction.xid);
        }
        self.commit_window_us()
            .is_some_and(|window| count.is_only_commit_in(transaction, window))
    }
}

impl Shared {
    /// Whether the user is probably working in psql.
    pub fn is_psql_in_use(&self) -> bool {
        let last = self.statements.iter().rfind(|statement| statement.psql.is_some());
        last.is_some_and(|last| {
            last.state == StatementState::Running || self.now.ms_since(last.started_at) < READING_MS
        })
    }

    /// The last query that the user has run, as the argument of `watch`.
    pub fn last_query_of_user(&self) -> Option<String> {
        let is_query = |statement: &&Statement| {
            let result = self.sql_results.get(&statement.op);
            let is_read = |result: &SqlResult| {
                !result.columns.is_empty() && (result.tag.starts_with("SELECT") || result.tag == "SHOW")
            };
            statement.origin == CommandOrigin::User && !statement.has_committed_write() && result.is_some_and(is_read)
        };
        let statement = self.statements.iter().rfind(is_query)?;
        let query = WatchedQuery {
            database: statement.other_database().map(str::to_owned),
            text: &on_one_line(&statement.sql.text),
        };
        Some(query.to_string())
    }

    pub fn statement_mut(&mut self, id: OpId) -> Option<&mut Statement> {
        self.statements.iter_mut().rfind(|statement| statement.op == id)
    }

    pub fn record_execution(&mut self, id: OpId, execution: Execution) {
        if let Some(statement) = self.statement_mut(id) {
            statement.xids.extend(&execution.xids);
            statement.execution = Some(execution);
        }
    }

    pub fn record_answer(&mut self, id: OpId, answer: Result<&SqlResult, &ErrorReport>) {
        let state = match answer {
            Ok(SqlResult {
                error: Some((sqlstate, message)),
                ..
            }) => StatementState::Failed(format!("ERROR {sqlstate}: {message}")),
            Ok(result) if result.tag.is_empty() && !result.notices.is_empty() => {
                StatementState::Failed(result.notices.join("; "))
            }
            Ok(result) => StatementState::Answered(result.tag.clone()),
            Err(why) => StatementState::Failed(why.message.clone()),
        };
        if let Some(statement) = self.statement_mut(id) {
            statement.state = state;
        }
    }
}

impl Model<'_> {
    /// What the server's last samples show this statement waiting for.
    pub fn wait_of_statement(self, statement: &Statement) -> Option<SessionWait> {
        let node = self.node(&statement.sql.node)?;
        if statement.state != StatementState::Running || !node.is_responding() {
            return None;
        }

        let mut commits = node.sample.iter().flat_map(|sample| &sample.waiting);
        if node.sampled_at > Some(statement.started_at) && commits.any(|commit| statement.is_running_as(commit)) {
            return Some(SessionWait::Standby);
        }
        let wait = node.wait_of_session(statement.pid?)?;
        (wait != SessionWait::Standby).then_some(wait)
    }

    /// Names the statements of a timeline's transactions, apart from those that a lesson hides.
    pub(crate) fn add_statements(self, timeline: usize, count: &mut TransactionCount) {
        let author = &self.timelines[timeline].node;
        let statements = &self.shared.statements;
        for position in 0..count.latest.len() {
            let has_committed_it = |statement: &Statement| {
                let is_on_timeline = statement.sql.node == *author && statement.history == Some(timeline);
                is_on_timeline && statement.has_committed(&count.latest[position], count)
            };
            let Some(index) = statements.iter().rposition(has_committed_it) else {
                continue;
            };

            let last = &statements[index];
            let transaction = &mut count.latest[position];
            transaction.is_acknowledged = matches!(last.state, StatementState::Answered(_));
            if !self.shared.lesson.hides_statement(last) {
                let earlier = statements.range(..=index).rev();
                transaction.statement = Some(join_transaction(earlier.filter(|other| other.has_session_of(last))));
            }
        }
    }
}

/// The text of a transaction, from a session's statements in reverse order.
fn join_transaction<'a>(latest_first: impl Iterator<Item = &'a Statement>) -> String {
    let mut texts = Vec::new();
    for statement in latest_first {
        texts.push(on_one_line(&statement.sql.text));
        if !statement.continues_transaction {
            break;
        }
    }
    texts.reverse();
    texts.join("; ")
}

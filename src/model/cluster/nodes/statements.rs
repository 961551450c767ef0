//! The SQL that has gone through the lab. The console shows it, and `V` names it as the origin of a lost transaction.

use serde::{Deserialize, Serialize};

use crate::cluster::command::{CommandOrigin, Sql};
use crate::cluster::failover::transactions::TransactionCount;
use crate::cluster::nodes::sample::{LockWait, WaitingCommit};
use crate::cluster::nodes::sql_result::SqlResult;
use crate::cluster::nodes::sql_sessions::SqlSessionStatus;
use crate::vocabulary::error_report::ErrorReport;
use crate::{Model, ModelMut, Op, OpId, Shared, Stamp};

/// The `application_name` of the user's statements.
pub const CONSOLE_APPLICATION: &str = "replab prompt";

const MAX_STATEMENTS: usize = 500;

/// What the connection has seen of a statement, even if no answer came.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Execution {
    /// From sending it until its answer, without the login.
    pub duration_us: u64,
    /// The transactions that it has begun to commit.
    pub xids: Vec<u32>,
}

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
    pub entry: usize,
    pub state: StatementState,
    pub execution: Option<Execution>,
    /// The server's history then, as an index into `Group::timelines`.
    history: Option<usize>,
    /// Whether it continues the transaction of its session's previous statement.
    continues_transaction: bool,
}

impl ModelMut<'_> {
    /// Call this before the statement's session is marked as busy.
    pub(crate) fn record_statement(&mut self, id: OpId, op: &Op, sql: &Sql) {
        let session = sql.session.as_ref().and_then(|name| self.shared.sessions.get(name));
        let statement = Statement {
            op: id,
            sql: sql.clone(),
            origin: op.origin,
            started_at: op.since,
            entry: op.entry.unwrap_or_default(),
            state: StatementState::Running,
            execution: None,
            history: self.node(&sql.node).and_then(|node| node.history),
            continues_transaction: session.is_some_and(SqlSessionStatus::is_in_transaction),
        };

        let statements = &mut self.shared.statements;
        // A lesson repeats a query many times while it waits for the right answer.
        statements.pop_back_if(|last| op.is_retry && last.sql == *sql && last.xids().is_empty());
        if statements.len() == MAX_STATEMENTS {
            statements.pop_front();
        }
        statements.push_back(statement);
    }
}

impl Statement {
    fn xids(&self) -> &[u32] {
        self.execution.as_ref().map_or(&[], |execution| &execution.xids)
    }
}

impl Shared {
    /// The last query that the user has run, without its final semicolon.
    pub fn last_query_of_user(&self) -> Option<&str> {
        let is_query = |statement: &&Statement| {
            let result = self.sql_results.get(&statement.op);
            let is_read = |result: &SqlResult| {
                !result.columns.is_empty() && (result.tag.starts_with("SELECT") || result.tag == "SHOW")
            };
            statement.origin == CommandOrigin::User && statement.xids().is_empty() && result.is_some_and(is_read)
        };
        let statement = self.statements.iter().rfind(is_query)?;
        Some(statement.sql.text.trim_end_matches([';', ' ']))
    }

    fn statement_mut(&mut self, id: OpId) -> Option<&mut Statement> {
        self.statements.iter_mut().rfind(|statement| statement.op == id)
    }

    pub(crate) fn record_execution(&mut self, id: OpId, execution: Execution) {
        if let Some(statement) = self.statement_mut(id) {
            statement.execution = Some(execution);
        }
    }

    pub(crate) fn record_answer(&mut self, id: OpId, answer: Result<&SqlResult, &ErrorReport>) {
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

impl<'a> Model<'a> {
    /// Whether the server's last sample shows this statement's commit waiting for a synchronous standby.
    pub fn is_waiting_for_standby(self, statement: &Statement) -> bool {
        let Some(node) = self.node(&statement.sql.node) else {
            return false;
        };
        // The sample only has the statement's start, with its blanks and passwords changed.
        let start_of = |text: &str| -> String { text.chars().filter(|c| c.is_alphanumeric()).take(12).collect() };
        let is_this = |commit: &WaitingCommit| {
            commit.application == CONSOLE_APPLICATION && start_of(&commit.query) == start_of(&statement.sql.text)
        };

        let is_sampled = node.is_responding() && node.sampled_at > Some(statement.started_at);
        let mut commits = node.sample.iter().flat_map(|sample| &sample.waiting);
        statement.state == StatementState::Running && is_sampled && commits.any(is_this)
    }

    /// The lock that sessions on this statement's server have been waiting for since it began.
    pub fn lock_awaited_by(self, statement: &Statement) -> Option<&'a LockWait> {
        let (seen_at, lock) = self.group.node(&statement.sql.node)?.progress.lock_wait.as_ref()?;
        (*seen_at > statement.started_at).then_some(lock)
    }

    /// Names the statements of a timeline's transactions, apart from those that a lesson hides.
    pub(crate) fn add_statements(self, timeline: usize, count: &mut TransactionCount) {
        let author = &self.timelines[timeline].node;
        let statements = &self.shared.statements;
        for transaction in &mut count.latest {
            let has_committed_it = |statement: &Statement| {
                let is_on_timeline = statement.sql.node == *author && statement.history == Some(timeline);
                is_on_timeline && statement.xids().contains(&transaction.xid)
            };
            let Some(index) = statements.iter().rposition(has_committed_it) else {
                continue;
            };

            let last = &statements[index];
            transaction.is_acknowledged = matches!(last.state, StatementState::Answered(_));
            if !self.shared.hides_statement(last) {
                let of_session = statements.range(..=index).rev();
                transaction.statement = Some(join_transaction(
                    of_session.filter(|statement| statement.sql.session == last.sql.session),
                ));
            }
        }
    }
}

/// The text of a transaction, from a session's statements in reverse order.
fn join_transaction<'a>(latest_first: impl Iterator<Item = &'a Statement>) -> String {
    let mut texts = Vec::new();
    for statement in latest_first {
        texts.push(statement.sql.text.trim_end_matches([';', ' ', '\n']));
        if !statement.continues_transaction {
            break;
        }
    }
    texts.reverse();
    texts.join("; ")
}

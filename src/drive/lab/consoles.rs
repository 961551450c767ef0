//! Runs SQL from the user or a lesson, on a new connection or in a persistent session.
//!
//! A persistent session opens with its first statement and is one connection until it is closed: by the end of the
//! lesson or of the lab, by a reset, by an answer that came too late, or by the server, which may do that at any time.
//! If the server ends it while it is idle, its next statement fails with the server's error, as for any client; the one
//! after that opens it again. A lesson that has seen the session close is spared that error.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use replab_data::action::{Sql, SqlRights};
use replab_data::event::Event;
use replab_data::nodes::sql_result::{Execution, SessionState, SqlResult};
use replab_data::outcome::{Milestone, OpOutput};
use replab_data::{NodeName, lock_ignoring_poison};
use replab_pg::console::{Console, Privileges, QueryLimits, QueryResponse, ServerMessage};
use replab_pg::control::ControlError;
use replab_pg::sql::learner;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::{ActionResult, Context, Failure, Operation, Result};

/// How long a statement in a persistent session may run: some sessions are there to show a commit that waits.
const SESSION_STATEMENT_TIMEOUT: Duration = Duration::from_mins(10);

/// The persistent sessions.
#[derive(Debug, Default)]
pub(crate) struct Consoles {
    open: BTreeMap<NodeName, OpenSession>,
    /// Sessions that ended while idle, until their next statement: the node, and why.
    ended: BTreeMap<NodeName, (NodeName, ControlError)>,
    /// Cancelled when all sessions are closed.
    end: CancellationToken,
}

#[derive(Clone, Debug)]
struct OpenSession {
    requests: mpsc::Sender<StatementRequest>,
    pid: i32,
}

/// A statement, and where its answer goes.
type StatementRequest = (String, oneshot::Sender<(Result<QueryResponse>, Execution)>);

/// Runs SQL on a new connection, or in the persistent session that it names. With `opens_session` that session doesn't
/// exist yet, and is opened now.
pub(crate) async fn run_console_sql(
    op: &Operation,
    sql: &Sql,
    opens_session: bool,
    rights: SqlRights,
    is_watched: bool,
) -> ActionResult {
    let lab = &op.lab;
    let Sql { node, session, text } = sql;
    op.steps.record_sql(node, text);
    let privileges = match rights {
        SqlRights::Superuser => Privileges::Owner,
        SqlRights::Lesson => Privileges::Lesson(&lab.passwords.lesson),
        // A session keeps its role for later statements.
        SqlRights::Learner if session.is_none() && learner::is_safe_for_superuser(text) => Privileges::Owner,
        SqlRights::Learner => Privileges::Learner(&lab.passwords.lesson),
    };

    let mut result = match session {
        None => run_sql_once(op, sql, privileges, is_watched).await?,
        Some(session) => run_sql_in_session(op, sql, session, opens_session.then_some(privileges)).await?,
    };

    lab.sample_node(node).await;

    // The session may have ended meanwhile. The model ignores that while it waits for a statement's result.
    if session.as_ref().is_some_and(|session| has_ended(lab, session)) {
        result.session_state = SessionState::Closed;
    }
    Ok(OpOutput::Sql(result))
}

/// Runs SQL on a connection of its own. `statement_timeout` doesn't end a blocked commit, so the lab decides how long to
/// wait for that.
async fn run_sql_once(op: &Operation, sql: &Sql, rights: Privileges<'_>, is_watched: bool) -> Result<SqlResult> {
    let mut limits = QueryLimits::default();
    let control = op.lab.control_connection(&sql.node)?;
    let Ok(console) = timeout(limits.time, control.open_console(rights, limits.time)).await else {
        let limit = limits.time.as_secs();
        return Err(Failure::Other(format!(
            "timed out after {limit} s without an answer to the login, so the statement was not run"
        )));
    };

    let mut console = console?;
    op.report_progress(Milestone::Sending(console.pid())).await;
    if is_watched {
        limits.time = SESSION_STATEMENT_TIMEOUT;
    }
    let answer = console.run(&sql.text, limits).await;
    report_execution(op, sql, console.execution().clone()).await;

    let answer = answer?;
    if !answer.unfinished {
        console.close().await;
    }
    require_outcome(answer, limits.time)
}

async fn report_execution(op: &Operation, sql: &Sql, execution: Execution) {
    let execution = op.lab.with_server_clock(&sql.node, execution).await;
    op.report_progress(Milestone::Executed(execution)).await;
}

fn has_ended(lab: &Context, session: &NodeName) -> bool {
    let consoles = lock_ignoring_poison(&lab.consoles);
    consoles.open.get(session).is_some_and(|open| open.requests.is_closed())
}

/// The result, or an error if the server has neither finished nor refused the statement. A lesson doesn't repeat a
/// statement after such an error.
fn require_outcome(answer: QueryResponse, limit: Duration) -> Result<SqlResult> {
    let is_refused = answer
        .messages
        .iter()
        .any(|message| matches!(message, ServerMessage::Error(_)));
    if !answer.unfinished || is_refused {
        return Ok(answer.into());
    }

    let why = answer
        .lost
        .unwrap_or_else(|| format!("timed out after {} s without an answer", limit.as_secs()));
    Err(Failure::Other(format!(
        "{why}. The statement may still be running, or may have committed: check before you run it again"
    )))
}

/// Lets this statement open a new session, if the server has ended its old one.
pub(crate) fn forget_session_end(lab: &Context, sql: &Sql) {
    if let Some(session) = &sql.session {
        lock_ignoring_poison(&lab.consoles).ended.remove(session);
    }
}

/// The result for a statement whose session has ended on its node since the last statement. Each end is reported once.
fn take_session_end(lab: &Context, sql: &Sql, session: &NodeName) -> Option<Result<SqlResult>> {
    let (_, why) = lock_ignoring_poison(&lab.consoles)
        .ended
        .remove(session)
        .filter(|(node, _)| *node == sql.node)?;

    let not_run = format!("session {session} had ended, so this statement was not run");
    let ControlError::Server(error) = why else {
        return Some(Err(Failure::Other(format!("{not_run}: {why}"))));
    };

    Some(Ok(SqlResult {
        error_details: error.further_lines().collect(),
        error: Some((error.code, error.message)),
        notices: vec![not_run],
        session_state: SessionState::Closed,
        ..SqlResult::default()
    }))
}

/// Runs a statement in a persistent session. If `opening` is given, the session is opened now, with these privileges.
async fn run_sql_in_session(
    op: &Operation,
    sql: &Sql,
    session: &NodeName,
    opening: Option<Privileges<'_>>,
) -> Result<SqlResult> {
    let lab = &op.lab;
    if let Some(ended) = take_session_end(lab, sql, session) {
        return ended;
    }

    let (existing, end) = {
        let consoles = lock_ignoring_poison(&lab.consoles);
        (consoles.open.get(session).cloned(), consoles.end.clone())
    };
    let work = async {
        let open = match (opening, existing) {
            (Some(rights), _) => open_session(lab, &sql.node, session, rights).await?,
            (None, Some(open)) => open,
            (None, None) => return Ok(None),
        };
        let (reply, answer) = oneshot::channel();
        op.report_progress(Milestone::Sending(open.pid)).await;
        drop(open.requests.send((sql.text.clone(), reply)).await);
        let Ok((answer, execution)) = answer.await else {
            return Ok(None);
        };
        report_execution(op, sql, execution).await;
        answer.map(Some)
    };

    let answer = tokio::select! {
        answer = work => answer?,
        () = end.cancelled() => {
            return Ok(SqlResult {
                notices: vec![format!("session {session} was closed while this statement was running, \
                     so the statement may still be executed")],
                session_state: SessionState::Closed,
                ..SqlResult::default()
            });
        }
    };

    if let Some(answer) = answer {
        return require_outcome(answer, SESSION_STATEMENT_TIMEOUT);
    }

    // The session was gone, or ended before it took the statement.
    match take_session_end(lab, sql, session) {
        Some(ended) => ended,
        None => Err(Failure::Other(format!(
            "session {session} had just ended, so this statement was not run"
        ))),
    }
}

/// Opens a session. Its own task also receives server messages while it is idle.
async fn open_session(
    lab: &Arc<Context>,
    node: &NodeName,
    session: &NodeName,
    rights: Privileges<'_>,
) -> Result<OpenSession> {
    let opened = timeout(
        QueryLimits::default().time,
        lab.control_connection(node)?
            .open_console(rights, SESSION_STATEMENT_TIMEOUT),
    )
    .await;
    let console = opened.map_err(|_| Failure::Other(format!("{node} isn't accepting connections")))??;

    let (sender, mut requests) = mpsc::channel(1);
    let open = OpenSession {
        requests: sender,
        pid: console.pid(),
    };
    let mut consoles = lock_ignoring_poison(&lab.consoles);
    consoles.open.insert(session.clone(), open.clone());

    let lab = Arc::clone(lab);
    let node = node.clone();
    let session = session.clone();
    let end = consoles.end.clone();
    tokio::spawn(async move {
        let Some(Some((why, state))) = end.run_until_cancelled(run_statements(console, &mut requests)).await else {
            return;
        };

        let message = if let ControlError::Lost(_) = why {
            String::new()
        } else {
            why.to_string()
        };

        // After a crash, a session outside a transaction has no error to report and no work to lose.
        if !message.is_empty() || state != SessionState::Idle {
            let mut consoles = lock_ignoring_poison(&lab.consoles);
            if !end.is_cancelled() {
                consoles.ended.insert(session.clone(), (node, why));
            }
        }

        drop(requests);
        lab.send_to_model(Event::SessionEnded(session, message)).await;
    });
    Ok(open)
}

/// Runs a session's statements until it ends. If it ends between statements, returns why, and the state that it had.
async fn run_statements(
    mut console: Console,
    requests: &mut mpsc::Receiver<StatementRequest>,
) -> Option<(ControlError, SessionState)> {
    let limits = QueryLimits {
        time: SESSION_STATEMENT_TIMEOUT,
        ..QueryLimits::default()
    };
    let mut state = SessionState::Idle;
    loop {
        let (text, reply) = tokio::select! {
            request = requests.recv() => request?,
            why = console.wait_for_session_end() => return Some((why, state)),
        };
        let answer = console.run(&text, limits).await;
        let has_ended = answer.as_ref().map_or(true, |answer| answer.unfinished);
        state = answer
            .as_ref()
            .map_or(SessionState::Closed, |answer| answer.session_state);

        // The caller may have gone.
        drop(reply.send((answer.map_err(Failure::from), console.execution().clone())));
        if has_ended {
            return None;
        }
    }
}

/// Closes all sessions; the callers of running statements learn that. A commit that waits on its server keeps waiting
/// there.
pub fn close_all_sessions(lab: &Context) {
    std::mem::take(&mut *lock_ignoring_poison(&lab.consoles)).end.cancel();
}

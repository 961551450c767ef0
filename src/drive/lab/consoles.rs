//! Runs SQL from the user or a lesson, on a new connection or in a persistent session.
//!
//! A persistent session opens with its first statement and is one connection until it is closed: by the end of the lesson
//! or of the lab, by a reset, by an answer that came too late, or by the server, which may do that at any time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::drive::{ActionResult, Context, Failure, Operation, Result};
use crate::model::commands::Sql;
use crate::model::lab::messages::{Msg, OpOutput};
use crate::model::nodes::sql_result::{SessionState, SqlResult};
use crate::model::{NodeName, lock_ignoring_poison};
use crate::pg::console::{Console, Privileges, QueryLimits, QueryResponse, ServerMessage};
use crate::runtime::Nodes;

/// How long a statement in a persistent session may run: some sessions are there to show a commit that waits.
const SESSION_STATEMENT_TIMEOUT: Duration = Duration::from_mins(10);

/// The persistent sessions.
#[derive(Debug, Default)]
pub struct Consoles {
    open: BTreeMap<NodeName, mpsc::Sender<StatementRequest>>,
    end: CancellationToken,
}

/// A statement, and where its answer goes.
type StatementRequest = (String, oneshot::Sender<Result<QueryResponse>>);

/// `opens`: the session isn't there yet, and is opened now. `lesson`: with a lesson's rights.
pub async fn run_console_sql(
    op: &Operation<impl Nodes>,
    sql: &Sql,
    opens_session: bool,
    with_lesson_privileges: bool,
) -> ActionResult {
    let (lab, Sql { node, session, text }) = (&op.lab, sql);
    op.steps.record_sql(node, text);
    let result = match session {
        None => to_sql_result(
            lab.control_connection(node)?
                .run_sql_text(lab.sql_privileges(with_lesson_privileges), text, QueryLimits::default())
                .await?,
        ),
        Some(session) => {
            run_sql_in_session(lab, sql, session, opens_session.then(|| lab.sql_privileges(with_lesson_privileges)))
                .await?
        }
    };
    lab.sample_node(node).await;
    Ok(OpOutput::Sql(result))
}

/// `opening`: the rights of a session that is opened now.
async fn run_sql_in_session<R: Nodes>(
    lab: &Arc<Context<R>>,
    sql: &Sql,
    session: &NodeName,
    opening: Option<Privileges<'_>>,
) -> Result<SqlResult> {
    let (kept, end) = {
        let consoles = lock_ignoring_poison(&lab.consoles);
        (consoles.open.get(session).cloned(), consoles.end.clone())
    };
    let work = async {
        let sender = match (opening, kept) {
            (Some(rights), _) => open_session(lab, &sql.node, session, rights).await?,
            (None, Some(sender)) => sender,
            (None, None) => return Ok(None),
        };
        let (reply, answer) = oneshot::channel();
        drop(sender.send((sql.text.clone(), reply)).await);
        answer.await.ok().transpose()
    };
    let answer = tokio::select! {
        answer = work => answer?,
        () = end.cancelled() => {
            return Ok(SqlResult {
                notices: vec![format!("session {session} was closed while this ran: it may still be executed")],
                session_state: SessionState::Closed,
                ..SqlResult::default()
            });
        }
    };
    // The session was gone, or ended before it took the statement.
    answer.map(to_sql_result).ok_or_else(|| Failure(format!("session {session} had just ended, so this was not run")))
}

/// Opens a session. Its own task also receives server messages while it is idle.
async fn open_session<R: Nodes>(
    lab: &Arc<Context<R>>,
    node: &NodeName,
    session: &NodeName,
    rights: Privileges<'_>,
) -> Result<mpsc::Sender<StatementRequest>> {
    let opened = timeout(
        QueryLimits::default().time,
        lab.control_connection(node)?.open_console(rights, SESSION_STATEMENT_TIMEOUT),
    )
    .await;
    let console = opened.map_err(|_| Failure(format!("{node} accepts no connections")))??;
    let (sender, requests) = mpsc::channel(1);
    let mut consoles = lock_ignoring_poison(&lab.consoles);
    consoles.open.insert(session.clone(), sender.clone());
    let (lab, session, end) = (Arc::clone(lab), session.clone(), consoles.end.clone());
    tokio::spawn(async move {
        tokio::select! {
            why = run_statements(console, requests) => if let Some(why) = why { lab.send_to_model(Msg::SessionEnded(session, why)).await },
            () = end.cancelled() => {}
        }
    });
    Ok(sender)
}

/// Runs a session's statements until it ends. If the server ended it while nothing ran: the server's last message, perhaps empty.
async fn run_statements(mut console: Console, mut requests: mpsc::Receiver<StatementRequest>) -> Option<String> {
    let limits = QueryLimits { time: SESSION_STATEMENT_TIMEOUT, ..QueryLimits::default() };
    loop {
        let (text, reply) = tokio::select! {
            request = requests.recv() => request?,
            message = console.wait_for_session_end() => return Some(message.unwrap_or_default()),
        };
        let answer = console.run(&text, limits).await;
        let over = answer.as_ref().map_or(true, |a| a.unfinished);
        // The caller may have gone.
        drop(reply.send(answer.map_err(Failure::from)));
        if over {
            return None;
        }
    }
}

/// Closes all sessions; the callers of running statements learn that. A commit that waits on its server keeps waiting there.
pub fn close_all_sessions<R: Nodes>(lab: &Context<R>) {
    std::mem::take(&mut *lock_ignoring_poison(&lab.consoles)).end.cancel();
}

pub fn to_sql_result(answer: QueryResponse) -> SqlResult {
    let mut result = SqlResult::default();
    for message in answer.messages {
        match message {
            ServerMessage::Rows { columns, rows, more } => {
                (result.columns, result.rows, result.more) = (columns, rows, more);
            }
            ServerMessage::Tag(tag) => result.tag = tag,
            ServerMessage::Notice(n) => result.notices.push(format!("{}: {}", n.severity, n.message)),
            ServerMessage::Error(e) => result.error = Some((e.code, e.message)),
        }
    }
    result.session_state = answer.session_state;
    if answer.unfinished {
        result.timed_out = answer.lost.is_none();
        let why =
            answer.lost.map_or_else(|| "no answer in time".to_owned(), |why| format!("the connection is gone ({why})"));
        result.notices.push(format!("{why}: the statement may still be executed"));
        result.session_state = SessionState::Closed;
    }
    result
}

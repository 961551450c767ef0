//! SQL of a person or a lesson, on a new connection or in a kept session.
//!
//! A kept session opens with its first statement and is one connection until it is closed: by the end of the lesson
//! or of the lab, by a reset, by an answer that came too late, or by the server, which may do that at any time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio_util::sync::CancellationToken;

use crate::drive::{Context, Done, Failure, Steps};
use crate::model::NodeName;
use crate::model::lab::messages::{Happened, Msg};
use crate::model::nodes::sql_result::{SqlResult, Standing};
use crate::pg::console::{Answer, Console, Limits, Rights, Said};
use crate::runtime::Nodes;

/// How long a statement in a kept session may run: some sessions are there to show a commit that waits.
const KEPT: Duration = Duration::from_mins(10);

/// The kept sessions.
#[derive(Debug, Default)]
pub struct Consoles {
    open: BTreeMap<NodeName, Line>,
    end: CancellationToken,
}

type Line = mpsc::Sender<Asked>;

#[derive(Debug)]
struct Asked {
    text: String,
    tell: oneshot::Sender<Result<Answer, Failure>>,
}

/// A statement, and where it runs.
#[derive(Clone, Copy, Debug)]
pub struct Ask<'a> {
    pub node: &'a NodeName,
    pub session: Option<&'a NodeName>,
    /// Whether the session isn't there yet, and is opened now.
    pub opens: bool,
    pub text: &'a str,
    pub lesson: bool,
}

pub async fn sql<R: Nodes>(lab: &Arc<Context<R>>, ask: Ask<'_>, steps: &mut Steps) -> Done {
    steps.sql(ask.node, ask.text);
    let rights = if ask.lesson { Rights::Lesson(&lab.passwords.lesson) } else { Rights::Owner };
    let result = match ask.session {
        None => result_of(lab.control(ask.node)?.run_text(rights, ask.text, Limits::default()).await?),
        Some(session) => in_session(lab, ask, session, rights).await?,
    };
    lab.look(ask.node).await;
    Ok(Happened::Sql(result))
}

async fn in_session<R: Nodes>(
    lab: &Arc<Context<R>>,
    ask: Ask<'_>,
    session: &NodeName,
    rights: Rights<'_>,
) -> Result<SqlResult, Failure> {
    let (there, end) = {
        let consoles = lab.consoles();
        (consoles.open.get(session).filter(|_| !ask.opens).cloned(), consoles.end.clone())
    };
    let (tell, answer) = oneshot::channel();
    let asked = Asked { text: ask.text.to_owned(), tell };
    let work = async {
        let line = match there {
            Some(line) => line,
            None if ask.opens => open(lab, ask, session, rights).await?,
            None => return Ok(None),
        };
        drop(line.send(asked).await);
        answer.await.ok().transpose()
    };
    let answer = tokio::select! {
        answer = work => answer?,
        () = end.cancelled() => {
            return Ok(SqlResult {
                notices: vec![format!("session {session} was closed while this ran: it may still be carried out")],
                standing: Standing::Closed,
                ..SqlResult::default()
            });
        }
    };
    // The session was gone, or ended before it took the statement.
    answer.map(result_of).ok_or_else(|| Failure(format!("session {session} had just ended, so this was not run")))
}

/// Opens a session. Its own task also hears what the server says while nothing runs.
async fn open<R: Nodes>(
    lab: &Arc<Context<R>>,
    ask: Ask<'_>,
    session: &NodeName,
    rights: Rights<'_>,
) -> Result<Line, Failure> {
    let control = lab.control(ask.node)?;
    let opened = tokio::time::timeout(Limits::default().time, control.console(rights, KEPT)).await;
    let console = opened.map_err(|_| Failure(format!("{} lets nobody in", ask.node)))??;
    let (line, asked) = mpsc::channel(1);
    let end = {
        let mut consoles = lab.consoles();
        consoles.open.insert(session.clone(), line.clone());
        consoles.end.clone()
    };
    let (lab, session) = (Arc::clone(lab), session.clone());
    tokio::spawn(async move {
        tokio::select! {
            why = run_statements(console, asked) => if let Some(why) = why { lab.tell(Msg::SessionEnded(session, why)).await },
            () = end.cancelled() => {}
        }
    });
    Ok(line)
}

/// Runs a session's statements until it ends. If the server ended it while nothing ran: the server's last message, perhaps empty.
async fn run_statements(mut console: Console, mut asked: mpsc::Receiver<Asked>) -> Option<String> {
    let limits = Limits { time: KEPT, ..Limits::default() };
    loop {
        let Asked { text, tell } = tokio::select! {
            asked = asked.recv() => asked?,
            said = console.ended() => return Some(said.unwrap_or_default()),
        };
        let answer = console.run(&text, limits).await;
        let over = answer.as_ref().map_or(true, |a| a.unfinished);
        // The caller may have gone.
        drop(tell.send(answer.map_err(Failure::from)));
        if over {
            return None;
        }
    }
}

/// Closes all sessions; the callers of running statements learn that. A commit that waits on its server goes on waiting there.
pub fn close_all<R: Nodes>(lab: &Context<R>) {
    let old = std::mem::take(&mut *lab.consoles());
    old.end.cancel();
}

pub fn result_of(answer: Answer) -> SqlResult {
    let mut result = SqlResult::default();
    for said in answer.said {
        match said {
            Said::Rows { columns, rows, more } => (result.columns, result.rows, result.more) = (columns, rows, more),
            Said::Tag(tag) => result.tag = tag,
            Said::Notice(n) => result.notices.push(format!("{}: {}", n.severity, n.message)),
            Said::Error(e) => result.error = Some((e.code, e.message)),
        }
    }
    result.standing = answer.standing;
    if answer.unfinished {
        result.is_late = answer.lost.is_none();
        let why =
            answer.lost.map_or_else(|| "no answer in time".to_owned(), |why| format!("the connection is gone ({why})"));
        result.notices.push(format!("{why}: what was typed may still be carried out"));
        result.standing = Standing::Closed;
    }
    result
}

//! Sessions for statements that may take long or wait. They have their own connections, so sampling continues and the
//! server isn't taken for dead. While a statement waits, its node shows what for; so does the error if it times out.

use std::time::Duration;

use futures_util::future::{FutureExt as _, JoinAll, Map, join_all};
use replab_data::NodeName;
use replab_data::event::Event;
use replab_pg::console::{Console, QueryLimits};
use replab_pg::control::{Control, ServerError, sanitized_statement};
use replab_pg::sql::rows::TextRows;
use replab_pg::sql::waits;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use crate::{Context, Failure, Result};

const STATEMENT_TIMEOUT: Duration = Duration::from_mins(2);
/// A server that answers neither a log-in nor the control connection for this long is given up.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(8);
const WAIT_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long a statement is tried again while it doesn't get its locks.
pub(crate) const LOCK_PATIENCE: Duration = Duration::from_secs(20);
/// Clients that have queued up behind an attempt continue during this pause.
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(500);

/// A session on one server. Dropping it rolls its transaction back.
pub(crate) struct Session {
    pub node: NodeName,
    /// None after a statement that didn't end.
    console: Option<Console>,
    control: Control,
    pid: i32,
    out: mpsc::Sender<Event>,
}

impl Session {
    /// Logs in as the lab's superuser, or with a lesson's privileges.
    pub(crate) async fn open(lab: &Context, node: &NodeName, as_lesson: bool) -> Result<Self> {
        let control = lab.control_connection(node)?;
        let login = timeout(
            SILENCE_TIMEOUT,
            control.open_console(lab.sql_privileges(as_lesson), STATEMENT_TIMEOUT),
        );
        let console = login
            .await
            .map_err(|_| silence_error(node))?
            .map_err(|why| Failure::Other(format!("{node}: {why}")))?;

        let mut session = Self {
            node: node.clone(),
            console: Some(console),
            control,
            pid: 0,
            out: lab.out.clone(),
        };
        session.pid = session.column(waits::START).await?.concat().parse().unwrap_or_default();
        Ok(session)
    }

    /// Runs statements, and returns the rows of the last one that has any. An error names the node, and ends with the
    /// SQLSTATE if there is one.
    pub(crate) async fn query(&mut self, text: &str) -> Result<TextRows> {
        let answer = self.try_query(text).await?;
        answer.map_err(|error| self.describe_error(&error))
    }

    /// The first column of [`Self::query`], without NULLs.
    pub(crate) async fn column(&mut self, text: &str) -> Result<Vec<String>> {
        let rows = self.query(text).await?;
        Ok(rows.into_iter().filter_map(|row| row.into_iter().next()?).collect())
    }

    /// Like [`Self::query`], for callers that expect the server's error.
    pub(crate) async fn try_query(&mut self, text: &str) -> Result<Result<TextRows, ServerError>> {
        let node = self.node.clone();
        let mut console = self
            .console
            .take()
            .ok_or_else(|| Failure::Other(format!("the session on {node} has ended")))?;

        // The server's own timeout comes first, except during a commit.
        let time = STATEMENT_TIMEOUT + SILENCE_TIMEOUT;
        let mut wait = None;
        let answer = tokio::select! {
            answer = console.run(text, QueryLimits { rows: usize::MAX, value: usize::MAX, time }) => {
                answer.map_err(|why| Failure::Other(format!("{node}: {why}")))
            }
            () = self.show_waits_until_silent(&mut wait) => Err(silence_error(&node)),
        };
        if wait.is_some() {
            self.show_activity(String::new()).await;
        }

        let answer = answer?;
        let lost = answer.lost.clone();
        if !answer.unfinished {
            self.console = Some(console);
        }

        let waited = wait.map_or_default(|wait| format!(", after waiting for {wait}"));

        match answer.results() {
            Ok(mut results) => Ok(Ok(results.pop().unwrap_or_default())),
            Err(Some(error)) if is_timeout(&error) => Ok(Err(ServerError {
                message: format!("{}{waited}", error.message),
                ..*error
            })),
            Err(Some(error)) => Ok(Err(*error)),
            Err(None) => {
                let why = lost.unwrap_or_else(|| format!("the statement did not finish within {} s", time.as_secs()));
                Err(Failure::Other(format!("{node}: {why}{waited}")))
            }
        }
    }

    pub(crate) fn describe_error(&self, error: &ServerError) -> Failure {
        let message = format!("{}: {} (SQLSTATE {})", self.node, error.message, error.code);
        if waits::LOCK_ERRORS.contains(&error.code.as_str()) {
            Failure::Lock(message)
        } else {
            Failure::Other(message)
        }
    }

    /// Shows what the running statement waits for, and keeps the last such wait in `shown`. Returns only when the
    /// server doesn't answer the control connection either.
    async fn show_waits_until_silent(&self, shown: &mut Option<String>) {
        let query = waits::describe_wait(self.pid);
        let mut answered = Instant::now();
        while answered.elapsed() < SILENCE_TIMEOUT {
            sleep(WAIT_POLL_INTERVAL).await;
            let Ok(mut found) = self.control.query_column(&query).await else {
                continue;
            };

            answered = Instant::now();
            if let Some(wait) = found.pop().as_deref().map(sanitized_statement)
                && shown.as_ref() != Some(&wait)
            {
                let text = format!("waiting for {wait}");
                *shown = Some(wait);
                self.show_activity(text).await;
            }
        }
    }

    async fn show_activity(&self, text: String) {
        // Nothing receives it when the lab is closing.
        drop(self.out.send(Event::Phase(Some(self.node.clone()), text)).await);
    }
}

fn silence_error(node: &NodeName) -> Failure {
    Failure::Other(format!("{node} has not responded for {} s", SILENCE_TIMEOUT.as_secs()))
}

/// Whether a statement ran out of time or didn't get a lock. 57014 is query_canceled, as after `statement_timeout`.
fn is_timeout(error: &ServerError) -> bool {
    error.code == "57014" || waits::LOCK_ERRORS.contains(&error.code.as_str())
}

/// Runs statements in a new session of the lab's superuser.
pub(crate) async fn run_apart(lab: &Context, node: &NodeName, text: &str) -> Result<TextRows> {
    Session::open(lab, node, false).await?.query(text).await
}

/// A session on each of these nodes, which has run `setup`.
pub(crate) async fn open_all(lab: &Context, nodes: &[NodeName], as_lesson: bool, setup: &str) -> Result<Vec<Session>> {
    let mut sessions = all_or_first_error(nodes.iter().map(|node| Session::open(lab, node, as_lesson))).await?;
    query_all(&mut sessions, setup).await?;
    Ok(sessions)
}

/// Runs the same statements in all sessions at once.
pub(crate) async fn query_all(sessions: &mut [Session], text: &str) -> Result<Vec<TextRows>> {
    all_or_first_error(sessions.iter_mut().map(|session| session.query(text))).await
}

/// Runs all work at once, and returns all results or the first error. Unlike `try_join_all`, it lets all work end: a
/// session is of no use after an interrupted statement.
pub(crate) fn all_or_first_error<T, F: Future<Output = Result<T>>>(
    work: impl IntoIterator<Item = F>,
) -> AllResults<T, F> {
    join_all(work).map(|results| results.into_iter().collect())
}

/// A named type, because the compiler can't prove that an `async fn` over such an iterator is `Send`.
type AllResults<T, F> = Map<JoinAll<F>, fn(Vec<Result<T>>) -> Result<Vec<T>>>;

/// Pauses before the next attempt if this one failed for want of a lock. Returns any other failure, and this one after
/// `deadline`.
pub(crate) async fn pause_if_locked(failure: Failure, deadline: Instant) -> Result<()> {
    if !matches!(failure, Failure::Lock(_)) {
        return Err(failure);
    }
    if Instant::now() >= deadline {
        return Err(Failure::Other(format!(
            "{failure}. End that transaction, and try again"
        )));
    }
    sleep(LOCK_RETRY_DELAY).await;
    Ok(())
}

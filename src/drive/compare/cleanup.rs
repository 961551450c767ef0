//! What a comparison changes for a while, and how that is undone, even after the comparison itself has failed.

use std::sync::{MutexGuard, PoisonError};

use crate::drive::link::sever;
use crate::drive::{Context, Failure};
use crate::model::NodeName;
use crate::model::work::comparison::{Bench, Subject};
use crate::pg::console::{Limits, Rights};
use crate::pg::control::{Control, ServerError};
use crate::pg::sql::compare;
use crate::pg::sql::rows::Texts;
use crate::runtime::Power;

/// Undoes, on a primary that has started, what a comparison left there when the server died.
pub async fn undo_on<R: Power>(lab: &Context<R>, node: &NodeName) {
    let is_its = trial(lab).as_ref().is_some_and(|(_, bench)| bench.primary == *node);
    if is_its && let Err(Failure(why)) = undo(lab).await {
        tracing::warn!(%why, "what a comparison changed is not undone");
    }
}

/// Undoes what a comparison has changed: links, processor shares, the rule, the table. While the primary is down this waits until it starts.
pub async fn undo<R: Power>(lab: &Context<R>) -> Result<(), Failure> {
    let Some((subject, bench)) = trial(lab).take() else { return Ok(()) };
    let done = undo_all(lab, subject, &bench).await;
    if done.is_err() && !lab.runtime.is_up(&bench.primary).await.unwrap_or(true) {
        *trial(lab) = Some((subject, bench));
    }
    done
}

/// The comparison under way, or not undone yet.
pub fn trial<R: Power>(lab: &Context<R>) -> MutexGuard<'_, Option<(Subject, Bench)>> {
    lab.trial.lock().unwrap_or_else(PoisonError::into_inner)
}

async fn undo_all<R: Power>(lab: &Context<R>, subject: Subject, bench: &Bench) -> Result<(), Failure> {
    for standby in &bench.standbys {
        sever(lab, standby, &bench.primary, false);
    }
    if subject == Subject::Reads {
        for node in std::iter::once(&bench.primary).chain(&bench.standbys) {
            // A node that is gone has no share.
            drop(lab.runtime.share(node, None).await);
        }
    }
    let control = lab.control(&bench.primary)?;
    if subject == Subject::Rules {
        control.set_rule(&bench.rule).await?;
        lab.look(&bench.primary).await;
    }
    ask(&control, compare::DROP).await.map(drop)
}

/// Runs SQL in a separate session whose commits wait for no standby; the rows of the last result.
pub async fn ask(control: &Control, text: &str) -> Result<Texts, Failure> {
    ask_all(control, &[text]).await
}

/// The same for several texts, each in its own transaction.
pub async fn ask_all(control: &Control, texts: &[&str]) -> Result<Texts, Failure> {
    let mut console = control.console(Rights::Owner, Limits::default().time).await?;
    let mut rows = Texts::new();
    for text in [compare::LOCAL].iter().chain(texts) {
        let results = console.run(text, Limits::default()).await?.results();
        let why = |error: Option<ServerError>| error.map_or("no answer in time".to_owned(), |error| error.message);
        rows = results.map_err(|error| Failure(why(error)))?.pop().unwrap_or_default();
    }
    Ok(rows)
}

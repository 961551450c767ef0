//! Commits a change on all servers together, so that no row reaches a server where it doesn't fit. Each server
//! runs the change in a transaction, and none commits before all have run it. Older rows may still be on their
//! way: where they would no longer fit, clients can't write to those tables until the change is done.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join_all, try_join_all};
use tokio::time::{Instant, sleep};

use crate::drive::subscriptions::ddl::{Ddl, all_arrives, said, session, unchanged};
use crate::drive::{Context, Failure, Steps};
use crate::model::NodeName;
use crate::pg::console::Console;
use crate::pg::sql::tables;
use crate::runtime::Nodes;

const LOCK_LIMIT: Duration = Duration::from_secs(20);
/// The pause between two tries. Clients go on meanwhile: during a try all of them wait behind the DDL that waits for the lock.
const LOCK_PAUSE: Duration = Duration::from_millis(500);

/// Since when a locked table is tried.
pub(super) struct Patience(Instant);

impl Patience {
    pub(super) fn new() -> Self {
        Self(Instant::now())
    }

    /// Returns when it is time to try again; an error where that is of no use.
    pub(super) async fn again(&self, Failure(why): Failure) -> Result<(), Failure> {
        if !why.contains(tables::IS_LOCKED) {
            return Err(Failure(why));
        }
        if self.0.elapsed() >= LOCK_LIMIT {
            let limit = LOCK_LIMIT.as_secs();
            return Err(Failure(format!(
                "a transaction has held the table for {limit} s. End that transaction ({why})"
            )));
        }
        sleep(LOCK_PAUSE).await;
        Ok(())
    }
}

/// Runs the change on all servers, or on none unless a COMMIT fails. `broken`: tables that clients can't write to until [`open`].
pub(super) async fn commit<R: Nodes>(
    lab: &Arc<Context<R>>,
    ddl: &Ddl<'_>,
    broken: &[String],
    steps: &mut Steps,
) -> Result<(), Failure> {
    let patience = Patience::new();
    let begun = loop {
        let Failure(why) = match begin(lab, ddl, broken).await {
            Ok(begun) => break begun,
            Err(why) => why,
        };
        if !broken.is_empty() {
            say_on_all(lab, ddl, &tables::open()).await?;
        }
        if let Err(why) = patience.again(Failure(why)).await {
            open(lab, ddl, broken, steps).await?;
            return Err(unchanged(&why));
        }
    };
    for node in ddl.nodes {
        if !broken.is_empty() {
            steps.sql(node, tables::close(broken));
        }
        steps.sql(node, tables::begin(ddl.text));
    }
    steps.note("(every server has run it, so all commit)");
    let ended = join_all(begun.into_iter().map(|(node, mut console)| async move {
        said(&mut console, "COMMIT").await.map_err(|Failure(why)| format!("{node}: {why}"))
    }));
    let ended = ended.await;
    let (count, failed) = (ended.len(), ended.into_iter().filter_map(Result::err).collect::<Vec<_>>());
    if failed.is_empty() {
        return Ok(());
    }
    open(lab, ddl, broken, steps).await?;
    let why = failed.join("; ");
    Err(if failed.len() == count {
        unchanged(&Failure(why))
    } else {
        Failure(format!("{why}. The others have the change: make it there by `sql`, too"))
    })
}

async fn begin<'a, R: Nodes>(
    lab: &Arc<Context<R>>,
    ddl: &Ddl<'a>,
    broken: &[String],
) -> Result<Vec<(&'a NodeName, Console)>, Failure> {
    if !broken.is_empty() {
        say_on_all(lab, ddl, &tables::close(broken)).await?;
        all_arrives(lab, ddl).await?;
    }
    let run = |node: &'a NodeName| async move {
        let mut console = session(lab, ddl, node).await?;
        with_node_name(node, said(&mut console, &tables::begin(ddl.text)).await)?;
        Ok((node, console))
    };
    try_join_all(ddl.nodes.iter().map(run)).await
}

fn with_node_name<T>(node: &NodeName, done: Result<T, impl Into<Failure>>) -> Result<T, Failure> {
    done.map_err(|why| {
        let Failure(why) = why.into();
        Failure(format!("{node}: {why}"))
    })
}

async fn say_on_all<R: Nodes>(lab: &Arc<Context<R>>, ddl: &Ddl<'_>, text: &str) -> Result<(), Failure> {
    for node in ddl.nodes {
        with_node_name(node, lab.control(node)?.execute(text).await)?;
    }
    Ok(())
}

/// Lets clients write to the tables again, and removes what stopped them.
pub(super) async fn open<R: Nodes>(
    lab: &Arc<Context<R>>,
    ddl: &Ddl<'_>,
    broken: &[String],
    steps: &mut Steps,
) -> Result<(), Failure> {
    if broken.is_empty() {
        return Ok(());
    }
    say_on_all(lab, ddl, &tables::open()).await?;
    let (text, patience) = (tables::forget_closing(), Patience::new());
    for node in ddl.nodes {
        steps.sql(node, text.clone());
        while let Err(why) = with_node_name(node, lab.control(node)?.execute(&text).await) {
            patience.again(why).await?;
        }
    }
    Ok(())
}

//! Commits a change on all servers together, so that no row reaches a server where it doesn't fit. Each server
//! runs the change in a transaction, and none commits before all have run it. Older rows may still be in
//! transit: where they would no longer fit, clients can't write to those tables until the change is done.

use std::fmt::Display;

use futures_util::future::{join_all, try_join_all};
use tokio::time::Instant;

use crate::drive::subscriptions::ddl::{Ddl, back_off_if_lock_error, note_nothing_changed, run_and_collect_results};
use crate::drive::{Failure, Result};
use crate::model::NodeName;
use crate::pg::console::Console;
use crate::pg::sql::tables;
use crate::runtime::Nodes;

/// Runs the change on all servers, or on none unless a COMMIT fails. `broken`: tables that clients can't write to until [`unblock_writes`].
pub async fn commit_on_all_nodes(ddl: &Ddl<'_, impl Nodes>, blocked_tables: &[String]) -> Result<()> {
    let started = Instant::now();
    let sessions = loop {
        let why = match begin_on_all_nodes(ddl, blocked_tables).await {
            Ok(sessions) => break sessions,
            Err(why) => why,
        };
        if !blocked_tables.is_empty() {
            execute_on_all(ddl, &tables::unblock_writes()).await?;
        }
        if let Err(why) = back_off_if_lock_error(why, started).await {
            unblock_writes(ddl, blocked_tables).await?;
            return Err(note_nothing_changed(why));
        }
    };
    for node in ddl.nodes {
        if !blocked_tables.is_empty() {
            ddl.op.steps.record_sql(node, tables::block_writes(blocked_tables));
        }
        ddl.op.steps.record_sql(node, tables::begin_with_lock_timeout(ddl.text));
    }
    ddl.op.steps.record_note("(every server has run it, so all commit)");
    let commits = ddl.nodes.iter().zip(sessions).map(|(node, mut console)| async move {
        run_and_collect_results(&mut console, "COMMIT").await.err().map(|why| format!("{node}: {why}"))
    });
    let failed: Vec<String> = join_all(commits).await.into_iter().flatten().collect();
    if failed.is_empty() {
        return Ok(());
    }
    unblock_writes(ddl, blocked_tables).await?;
    let why = failed.join("; ");
    Err(if failed.len() == ddl.nodes.len() {
        note_nothing_changed(Failure(why))
    } else {
        Failure(format!("{why}. The others have the change: make it there by `sql`, too"))
    })
}

/// A session on each server, with the change in an open transaction.
async fn begin_on_all_nodes(ddl: &Ddl<'_, impl Nodes>, blocked_tables: &[String]) -> Result<Vec<Console>> {
    if !blocked_tables.is_empty() {
        execute_on_all(ddl, &tables::block_writes(blocked_tables)).await?;
        ddl.wait_for_subscribers().await?;
    }
    let sessions = ddl.nodes.iter().map(|node| async {
        let mut console = ddl.open_console(node).await?;
        run_and_collect_results(&mut console, &tables::begin_with_lock_timeout(ddl.text))
            .await
            .map_err(|why| failure_on(node, why))?;
        Ok(console)
    });
    try_join_all(sessions).await
}

fn failure_on(node: &NodeName, why: impl Display) -> Failure {
    Failure(format!("{node}: {why}"))
}

async fn execute_on_all(ddl: &Ddl<'_, impl Nodes>, text: &str) -> Result<()> {
    for node in ddl.nodes {
        ddl.op.lab.control_connection(node)?.execute(text).await.map_err(|why| failure_on(node, why))?;
    }
    Ok(())
}

/// Lets clients write to the tables again, and removes what stopped them.
pub async fn unblock_writes(ddl: &Ddl<'_, impl Nodes>, blocked_tables: &[String]) -> Result<()> {
    if blocked_tables.is_empty() {
        return Ok(());
    }
    execute_on_all(ddl, &tables::unblock_writes()).await?;
    let (text, started) = (tables::drop_write_block(), Instant::now());
    for node in ddl.nodes {
        ddl.op.steps.record_sql(node, &text);
        while let Err(why) = ddl.op.lab.control_connection(node)?.execute(&text).await {
            back_off_if_lock_error(failure_on(node, why), started).await?;
        }
    }
    Ok(())
}

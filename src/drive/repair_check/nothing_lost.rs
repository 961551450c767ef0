//! Compares the cluster with the acknowledged writes, and with its rows and healthy nodes from before the task.

use replab_data::NodeName;
use replab_data::experiment::{ExperimentRequest, FailureKind};
use replab_data::names::WRITES_TABLE;
use replab_data::text::count_with_noun;
use replab_data::work::write_ids::{count_ids, ids_difference};
use replab_pg::sql::repair_check as sql;
use replab_pg::sql::test_rows::UserTable;

use super::rows_arrive::send_marker;
use super::test_session::{RowHashes, TestSession};
use super::{Baseline, TestError, TestResult, control_of, gets_row, refusal, refusal_with_log, require_running};
use crate::Context;

/// One of the primary's tables when the task began.
#[derive(Debug)]
pub(super) struct SavedTable {
    pub database: String,
    pub table: UserTable,
    /// Empty if the table was locked or unlogged.
    rows: RowHashes,
}

pub(super) async fn save_tables(lab: &Context, primary: &NodeName) -> crate::Result<Vec<SavedTable>> {
    let mut saved = Vec::new();
    for database in control_of(lab, primary)?.query_column(sql::DATABASES).await? {
        for table in TestSession::tables(lab, primary, &database).await? {
            let rows = if table.is_locked || table.is_unlogged {
                RowHashes::default()
            } else {
                let mut session = TestSession::for_tables(lab, primary, &database).await?;
                session.hashes(&table).await?
            };
            saved.push(SavedTable {
                database: database.clone(),
                table,
                rows,
            });
        }
    }
    Ok(saved)
}

pub(super) async fn run(lab: &Context, request: &ExperimentRequest, baseline: &Baseline) -> TestResult {
    check_acknowledged_writes(lab, request).await?;
    for saved in baseline.tables()? {
        check_table(lab, &request.primary, saved).await?;
    }

    for node in &request.healthy_before {
        require_running(lab, node).await?;
        if !gets_row(lab, node, sql::IS_WORKING).await? {
            let text = format!("{node} could no longer stream");
            return Err(refusal_with_log(node, FailureKind::NodeBroken, text));
        }
        send_marker(lab, &request.primary, node).await?;
    }
    Ok(())
}

async fn check_acknowledged_writes(lab: &Context, request: &ExperimentRequest) -> TestResult {
    let primary = &request.primary;
    if control_of(lab, primary)?.has_row(sql::ARE_WRITES_UNLOGGED).await? {
        return Err(unlogged(primary, WRITES_TABLE));
    }

    let reading = control_of(lab, primary)?.read_visible_writes().await?;
    let present = reading.rows().cloned().unwrap_or_default();

    let lost = count_ids(&ids_difference(&request.acknowledged, &present));
    if lost > 0 {
        let text = format!("{primary} was missing {}", count_with_noun(lost, "acknowledged write"));
        return Err(refusal(FailureKind::DataLost(lost), text));
    }
    Ok(())
}

async fn check_table(lab: &Context, primary: &NodeName, saved: &SavedTable) -> TestResult {
    let name = &saved.table.name;
    let databases = control_of(lab, primary)?.query_column(sql::DATABASES).await?;
    let tables = if databases.contains(&saved.database) {
        TestSession::tables(lab, primary, &saved.database).await?
    } else {
        Vec::new()
    };

    let Some(table) = tables.iter().find(|table| table.covers(&saved.table)) else {
        let lost = saved.rows.missing_in(&RowHashes::default());
        let text = format!("{primary} had lost the table {name}, or one of its columns");
        return Err(refusal(FailureKind::DataLost(lost), text));
    };
    if table.is_unlogged && !saved.table.is_unlogged {
        return Err(unlogged(primary, name));
    }

    let mut session = TestSession::for_tables(lab, primary, &saved.database).await?;
    let lost = saved.rows.missing_in(&session.hashes(&saved.table).await?);
    if lost > 0 {
        let rows = count_with_noun(lost, "row");
        let text = format!("{rows} in {name} had been deleted or changed on {primary}");
        return Err(refusal(FailureKind::DataLost(lost), text));
    }
    Ok(())
}

fn unlogged(primary: &NodeName, table: &str) -> TestError {
    let text = format!("{table} had become unlogged on {primary}, so it isn't replicated, and a crash would empty it");
    refusal(FailureKind::ChangeNotReplicated, text)
}

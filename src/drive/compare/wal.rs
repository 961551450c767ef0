//! What replication sends for the same 1,000 rows: right after a checkpoint, once more, and as rows to a subscriber.

use replab_data::work::comparison::ComparisonColumn;
use replab_pg::sql::compare;

use crate::Result;
use crate::compare::{ComparisonRun, query_with_local_commit};
use crate::link::bytes_transferred;

/// Rows that `compare::CHANGE` changes.
const ROWS: f64 = 1_000.0;
const SLOT: &str = "replab_compared";
const CASES: [(&str, &str); 2] = [("after_checkpoint", "after a checkpoint"), ("again", "the same again")];

pub(super) async fn measure_wal_volume(comparing: &mut ComparisonRun<'_>) -> Result<()> {
    let lab = comparing.lab;
    let bench = comparing.bench;
    let control = lab.control_connection(&bench.primary)?;
    comparing.run_and_show_sql(&bench.primary, compare::SPREAD).await?;
    control.checkpoint().await?;
    comparing.wait_for_catch_up().await?;

    let sent = || {
        bench
            .standbys
            .first()
            .and_then(|standby| bytes_transferred(lab, standby, &bench.primary))
    };

    for (name, label) in CASES {
        let before = sent();
        let from = control.wal_insert_lsn().await?;
        comparing.run_and_show_sql(&bench.primary, compare::CHANGE).await?;
        let to = control.wal_insert_lsn().await?;
        comparing.wait_for_catch_up().await?;

        let mut metrics = vec![(ComparisonColumn::PerRow, to.0.saturating_sub(from.0) as f64 / ROWS)];
        if let Some(after) = sent()
            && let Some(before) = before
        {
            metrics.push((ComparisonColumn::Sent, after.saturating_sub(before) as f64));
        }
        comparing.add_case_result(name, label, metrics).await?;
    }

    let texts = [
        compare::PUBLISH,
        &compare::create_temp_logical_slot(SLOT),
        compare::CHANGE,
        &compare::count_decoded_bytes(SLOT),
    ];
    for text in texts {
        comparing.op.steps.record_sql(&bench.primary, text);
    }

    let rows = query_with_local_commit(lab, &bench.primary, &texts).await?;
    let bytes = rows.first().and_then(|row| row.first()?.as_ref()?.parse::<f64>().ok());
    let metrics = match bytes {
        Some(bytes) => vec![
            (ComparisonColumn::PerRow, bytes / ROWS),
            (ComparisonColumn::Sent, bytes),
        ],
        None => Vec::new(),
    };
    comparing.add_case_result("logical", "to a subscriber", metrics).await?;

    comparing.add_note(
        "1,000 rows are changed, each on a page of its own. The first change to a page after a \
        checkpoint sends the whole page (full_page_writes).",
    );
    comparing.add_note("A standby receives all WAL. A subscriber receives only the changed rows.");
    Ok(())
}

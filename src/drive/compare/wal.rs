//! What replication sends for the same 1,000 rows: right after a checkpoint, once more, and as rows to a subscriber.

use crate::drive::Result;
use crate::drive::compare::{ComparisonRun, query_local};
use crate::drive::link::bytes_transferred;
use crate::model::work::comparison::ComparisonColumn;
use crate::pg::sql::compare;
use crate::runtime::Power;

/// Rows that `compare::CHANGE` changes.
const ROWS: f64 = 1_000.0;
const SLOT: &str = "replab_compared";
const CASES: [(&str, &str); 2] = [("after_checkpoint", "after a checkpoint"), ("again", "the same again")];

pub async fn measure(comparing: &mut ComparisonRun<'_, impl Power>) -> Result<()> {
    let (lab, bench) = (comparing.lab, comparing.bench);
    let control = lab.control(&bench.primary)?;
    comparing.run(&bench.primary, compare::SPREAD).await?;
    control.checkpoint().await?;
    comparing.wait_for_catch_up().await?;
    let sent = || bench.standbys.first().and_then(|standby| bytes_transferred(lab, standby, &bench.primary));
    for (name, label) in CASES {
        let (before, from) = (sent(), control.insert_position().await?);
        comparing.run(&bench.primary, compare::CHANGE).await?;
        let to = control.insert_position().await?;
        comparing.wait_for_catch_up().await?;
        let mut metrics = vec![(ComparisonColumn::PerRow, to.0.saturating_sub(from.0) as f64 / ROWS)];
        let sent_bytes = sent().zip(before).map(|(after, before)| after.saturating_sub(before));
        metrics.extend(sent_bytes.map(|bytes| (ComparisonColumn::Sent, bytes as f64)));
        comparing.add(name, label, metrics).await?;
    }
    let texts = [compare::PUBLISH, &compare::logical_slot(SLOT), compare::CHANGE, &compare::logical_bytes(SLOT)];
    for text in texts {
        comparing.op.steps.sql(&bench.primary, text);
    }
    let rows = query_local(lab, &bench.primary, &texts).await?;
    let bytes = rows.first().and_then(|row| row.first()?.as_ref()?.parse::<f64>().ok());
    let metrics = bytes.map(|bytes| vec![(ComparisonColumn::PerRow, bytes / ROWS), (ComparisonColumn::Sent, bytes)]);
    comparing.add("logical", "to a subscriber", metrics.unwrap_or_default()).await?;
    comparing.note("1,000 rows are changed, each on a page of its own. The first change of a page after a checkpoint sends the whole page (full_page_writes).");
    comparing.note("A standby receives all WAL. A subscriber receives only the changed rows.");
    Ok(())
}

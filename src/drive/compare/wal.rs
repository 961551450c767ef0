//! What replication sends for the same 1,000 rows: right after a checkpoint, once more, and as rows to a subscriber.

use crate::drive::Result;
use crate::drive::compare::{Comparing, ask};
use crate::drive::link::passed;
use crate::model::work::comparison::Column;
use crate::pg::sql::compare;
use crate::runtime::Power;

/// Rows that `compare::CHANGE` changes.
const ROWS: f64 = 1_000.0;
const SLOT: &str = "replab_compared";
const CASES: [(&str, &str); 2] = [("after_checkpoint", "after a checkpoint"), ("again", "the same again")];

pub async fn measure(comparing: &mut Comparing<'_, impl Power>) -> Result<()> {
    let (lab, bench) = (comparing.lab, comparing.bench);
    let control = lab.control(&bench.primary)?;
    comparing.run(&bench.primary, compare::SPREAD).await?;
    control.checkpoint().await?;
    comparing.until_caught_up().await?;
    let sent = || bench.standbys.first().and_then(|standby| passed(lab, standby, &bench.primary));
    for (name, label) in CASES {
        let (before, from) = (sent(), control.insert_position().await?);
        comparing.run(&bench.primary, compare::CHANGE).await?;
        let to = control.insert_position().await?;
        comparing.until_caught_up().await?;
        let mut figures = vec![(Column::PerRow, to.0.saturating_sub(from.0) as f64 / ROWS)];
        let went = sent().zip(before).map(|(after, before)| after.saturating_sub(before));
        figures.extend(went.map(|bytes| (Column::Sent, bytes as f64)));
        comparing.add(name, label, figures).await?;
    }
    let texts = [compare::PUBLISH, &compare::logical_slot(SLOT), compare::CHANGE, &compare::logical_bytes(SLOT)];
    for text in texts {
        comparing.op.steps.sql(&bench.primary, text);
    }
    let rows = ask(lab, &bench.primary, &texts).await?;
    let bytes = rows.first().and_then(|row| row.first()?.as_ref()?.parse::<f64>().ok());
    let figures = bytes.map(|bytes| vec![(Column::PerRow, bytes / ROWS), (Column::Sent, bytes)]);
    comparing.add("logical", "to a subscriber", figures.unwrap_or_default()).await?;
    comparing.note("1,000 rows are changed, each on a page of its own. The first change of a page after a checkpoint sends the whole page (full_page_writes).");
    comparing.note("A standby receives all WAL. A subscriber receives only the changed rows.");
    Ok(())
}

//! What replication sends for the same 1,000 rows: right after a checkpoint, once more, and as rows to a subscriber.

use crate::drive::compare::{Table, ask, ask_all, level};
use crate::drive::link::passed;
use crate::drive::{Failure, Steps};
use crate::model::work::comparison::Column;
use crate::pg::sql::compare;
use crate::runtime::Power;

/// Rows that `compare::CHANGE` changes.
const ROWS: f64 = 1_000.0;
const SLOT: &str = "replab_compared";
const CASES: [(&str, &str); 2] = [("after_checkpoint", "after a checkpoint"), ("again", "the same again")];

pub async fn measure<R: Power>(table: &mut Table<'_, R>, steps: &mut Steps) -> Result<(), Failure> {
    let (lab, bench) = (table.telling.lab, table.bench);
    let control = lab.control(&bench.primary)?;
    steps.sql(&bench.primary, compare::SPREAD);
    ask(&control, compare::SPREAD).await?;
    control.checkpoint().await?;
    level(lab, bench).await?;
    let sent = || bench.standbys.first().and_then(|standby| passed(lab, standby, &bench.primary));
    for (name, told) in CASES {
        let (before, from) = (sent(), control.insert_position().await?);
        steps.sql(&bench.primary, compare::CHANGE);
        ask(&control, compare::CHANGE).await?;
        let to = control.insert_position().await?;
        level(lab, bench).await?;
        let mut figures = vec![(Column::PerRow, to.0.saturating_sub(from.0) as f64 / ROWS)];
        let went = sent().zip(before).map(|(after, before)| after.saturating_sub(before));
        figures.extend(went.map(|bytes| (Column::Sent, bytes as f64)));
        table.add(name, told, figures).await?;
    }
    let texts = [compare::PUBLISH, &compare::logical_slot(SLOT), compare::CHANGE, &compare::logical_bytes(SLOT)];
    for text in texts {
        steps.sql(&bench.primary, text);
    }
    let rows = ask_all(&control, &texts).await?;
    let bytes = rows.first().and_then(|row| row.first()?.as_ref()?.parse::<f64>().ok());
    let figures = bytes.map(|bytes| vec![(Column::PerRow, bytes / ROWS), (Column::Sent, bytes)]);
    table.add("logical", "to a subscriber", figures.unwrap_or_default()).await?;
    table.note("1,000 rows are changed, each on a page of its own. The first change of a page after a checkpoint sends the whole page (full_page_writes).");
    table.note("A standby receives all WAL. A subscriber receives only the changed rows.");
    Ok(())
}

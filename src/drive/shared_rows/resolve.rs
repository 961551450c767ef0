//! Gives two servers the same rows of any table. The lab's own rows, and replication that has stopped over them, are repaired in `shared_rows`.

use crate::drive::shared_rows::diff::{self, Compared};
use crate::drive::shared_rows::tables;
use crate::drive::{Done, Failure, Operation};
use crate::model::primaries::shared_rows::Pair;
use crate::pg::sql::fingerprints::SESSION;
use crate::pg::sql::shared_rows;
use crate::runtime::Nodes;

/// `keep`: the server whose rows stay, 0 or 1.
pub async fn table(op: &Operation<impl Nodes>, pair: &Pair, keep: usize, table: &str) -> Done {
    let (_, shared) = tables::open(&op.lab, &pair.nodes, table).await?;
    if !shared.columns.has_key {
        let why = "it has no primary key, so its rows can't be matched";
        return Err(Failure(format!("{} can't be repaired row by row: {why}", shared.name)));
    }
    let Compared { mut sides, print, bounds, odd, found } = diff::compare(op, pair, table).await?;
    if found.drained != [true; 2] {
        let [a, b] = &pair.nodes;
        return Err(Failure(format!(
            "nothing was changed: writes between {a} and {b} have not all arrived. If one of them can't apply a change, `skip` skips \
             it; then run `resolve` again"
        )));
    }
    // Another row may have the same value in a unique column there: so all rows are deleted before any is inserted.
    let (mut gone, mut come) = (Vec::new(), Vec::new());
    for (part, keys) in &odd {
        let rows = shared.rows(print.with_keys(&bounds, *part, keys));
        let kept = sides[keep].take(&rows).await?;
        gone.push(rows.delete());
        come.push(rows.insert(&kept));
    }
    if !gone.is_empty() {
        gone.extend(come.into_iter().filter(|text| !text.is_empty()));
        let text = gone.join("; ");
        // With a lesson's rights: the table's types may call functions that the lesson created.
        let text = if shared.is_lessons { shared_rows::as_lesson(&text) } else { text };
        // Keys are found by their text, so the session needs the same settings as during the comparison.
        let text = format!("{SESSION}; {text}");
        let other = &pair.nodes[1 - keep];
        op.steps.sql(other, shared_rows::alone(&text));
        op.lab.control(other)?.mend(&text).await?;
    }
    diff::table(op, pair, table).await
}

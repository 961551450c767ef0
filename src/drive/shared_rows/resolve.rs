//! Gives two servers the same rows of any table. The lab's own rows, and replication that has stopped over them, are repaired in `shared_rows`.

use crate::drive::shared_rows::diff::{self, TableDiff};
use crate::drive::shared_rows::tables;
use crate::drive::{ActionResult, Failure, Operation};
use crate::model::primaries::shared_rows::ReplicationPair;
use crate::pg::sql::fingerprints::SESSION;
use crate::pg::sql::shared_rows;
use crate::runtime::Nodes;

/// `keep`: the server whose rows stay, 0 or 1.
pub async fn resolve_table_differences(
    op: &Operation<impl Nodes>,
    pair: &ReplicationPair,
    winning_side: usize,
    table: &str,
) -> ActionResult {
    let (_, shared) = tables::open_shared_table(&op.lab, &pair.nodes, table).await?;
    if !shared.columns.has_key {
        let why = "it has no primary key, so its rows can't be matched";
        return Err(Failure(format!("{} can't be repaired row by row: {why}", shared.name)));
    }
    let TableDiff { mut sides, fingerprint: print, bounds, differing_keys: odd, result: found } =
        diff::compare_table_copies(op, pair, table).await?;
    if found.drained != [true; 2] {
        let [a, b] = &pair.nodes;
        return Err(Failure(format!(
            "nothing was changed: writes between {a} and {b} have not all arrived. If one of them can't apply a change, `skip` skips \
             it; then run `resolve` again"
        )));
    }
    // Another row may have the same value in a unique column there: so all rows are deleted before any is inserted.
    let (mut deletes, mut inserts) = (Vec::new(), Vec::new());
    for (part, keys) in &odd {
        let rows = shared.select_rows_where(print.key_hash_condition(&bounds, *part, keys));
        let kept = sides[winning_side].fetch_rows(&rows).await?;
        deletes.push(rows.delete_sql());
        inserts.push(rows.insert_sql(&kept));
    }
    if !deletes.is_empty() {
        deletes.extend(inserts.into_iter().filter(|text| !text.is_empty()));
        let text = deletes.join("; ");
        // With a lesson's rights: the table's types may call functions that the lesson created.
        let text = if shared.is_lesson_owned { shared_rows::run_with_lesson_privileges(&text) } else { text };
        // Keys are found by their text, so the session needs the same settings as during the comparison.
        let text = format!("{SESSION}; {text}");
        let other = &pair.nodes[1 - winning_side];
        op.steps.record_sql(other, shared_rows::without_replication(&text));
        op.lab.control_connection(other)?.execute_without_replication(&text).await?;
    }
    diff::diff_table(op, pair, table).await
}

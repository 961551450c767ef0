//! Compares any tables of two groups, without reading them into memory. Which server wrote a row is known only for the
//! lab's own table (`shared_rows`).
//!
//! Each table is divided into parts by its keys, and compared in three passes:
//!
//! 1. `checksums` asks both servers for one checksum of each part. Most parts are equal, and need nothing more.
//! 2. `rows` reads the hash of each row in the other parts. It repeats that while clients keep changing those rows.
//! 3. `examples` reads the text of the first few rows that differ.

mod checksums;
mod examples;
mod rows;

use futures_util::future::join;
use replab_data::NodeName;
use replab_data::primaries::shared_rows::DiffResult;
use replab_pg::sql::fingerprints::{Fingerprint, SESSION};
use replab_pg::sql::rows::decode_selected_rows;
use replab_pg::sql::tables::Table;

use crate::session::{self, Session};
use crate::shared_rows::markers::{self, DRAIN_TIMEOUT};
use crate::shared_rows::tables::Catalogs;
use crate::{Failure, Operation, Result};

/// The rows that differ in one table.
pub(crate) struct TableDiff<'a> {
    pub table: &'a Table,
    pub fingerprint: Fingerprint,
    /// The keys that divide the table into parts.
    pub bounds: Vec<String>,
    /// The hashes of the keys that differ, by part.
    pub differing_keys: Vec<(usize, Vec<i64>)>,
}

/// A comparison of two servers.
pub(crate) struct Comparison<'a> {
    pub op: &'a Operation,
    pub nodes: &'a [NodeName; 2],
    /// Whether the writers are held for a repair: then it finds every difference, and doesn't pause.
    pub is_held: bool,
    pub result: DiffResult,
}

/// Compares tables once all writes in flight have arrived. `selection`: see [`Catalogs::select`].
pub(crate) async fn diff_tables(op: &Operation, nodes: &[NodeName; 2], selection: &str) -> Result<DiffResult> {
    let tables = Catalogs::read(&op.lab, nodes).await?.select(selection)?;
    diff_selected(op, nodes, &tables).await
}

pub(super) async fn diff_selected(op: &Operation, nodes: &[NodeName; 2], tables: &[Table]) -> Result<DiffResult> {
    let mut comparison = Comparison {
        op,
        nodes,
        is_held: false,
        result: DiffResult::default(),
    };

    let differing = comparison.compare(tables).await?;
    let mut result = comparison.result;
    result.compared_tables = tables.iter().map(|table| table.name.clone()).collect();
    op.lab
        .cluster
        .controls
        .watch_tables(differing.iter().map(|diff| diff.table.name.clone()));
    if tables.len() > 1 {
        result.differing_tables = differing.iter().map(|diff| diff.table.name.clone()).collect();
    }

    for TableDiff { table, .. } in &differing {
        if !table.filters.is_empty() {
            let name = &table.name;
            result.notes.push(format!(
                "The publication has a row filter or column list for {name}, so its rows may differ on purpose"
            ));
        }
    }
    Ok(result)
}

impl Comparison<'_> {
    /// Counts the rows of these tables in the result, and returns the tables that differ.
    pub(crate) async fn compare<'t>(&mut self, tables: &'t [Table]) -> Result<Vec<TableDiff<'t>>> {
        let mut differing = Vec::new();
        self.wait_for_writes_in_flight().await;

        // Reading a lesson's table may call its functions: they get no more privileges than the lesson has.
        for as_lesson in [false, true] {
            let mut sides = Vec::new();
            for table in tables.iter().filter(|table| table.is_lesson_owned == as_lesson) {
                if !self.have_writes_arrived() {
                    return Ok(differing);
                }
                if sides.is_empty() {
                    sides = session::open_all(&self.op.lab, self.nodes, as_lesson, SESSION).await?;
                }

                let diff = self.compare_table(&mut sides, table).await;
                let diff =
                    diff.map_err(|why| Failure::Other(format!("not all rows of {} can be read: {why}", table.name)))?;
                if !diff.differing_keys.is_empty() {
                    differing.push(diff);
                }
            }
        }
        Ok(differing)
    }

    /// `sides` has a session on each of the two servers.
    async fn compare_table<'t>(&mut self, sides: &mut [Session], table: &'t Table) -> Result<TableDiff<'t>> {
        let mut diff = TableDiff::divide_into_parts(table, &mut sides[0]).await?;
        if !self.is_held {
            let all_parts = 0..diff.bounds.len() + 1;
            for node in self.nodes {
                let query = diff.fingerprint.part_checksums_query(&diff.bounds, &all_parts);
                self.op.steps.record_sql(node, query);
            }
        }

        let suspects = self.compare_checksums(sides, &diff).await?;
        self.compare_rows(sides, &mut diff, suspects).await?;
        self.add_examples(sides, &diff).await?;
        Ok(diff)
    }

    /// Sends a marker each way, and records for each side whether its writes have reached the other.
    async fn wait_for_writes_in_flight(&mut self) {
        let [a, b] = self.nodes;
        let arrive = |from, to| markers::wait_until_writes_arrive(&self.op.lab, from, to, DRAIN_TIMEOUT);
        let (a_to_b, b_to_a) = join(arrive(a, b), arrive(b, a)).await;
        self.result.drained = [a_to_b.is_ok(), b_to_a.is_ok()];
    }

    /// Otherwise a row that differs may only be late, so the comparison stops.
    fn have_writes_arrived(&self) -> bool {
        self.result.drained == [true; 2]
    }
}

impl<'a> TableDiff<'a> {
    /// Divides the table by the keys that it has on this server. No row is known to differ yet.
    async fn divide_into_parts(table: &'a Table, server: &mut Session) -> Result<Self> {
        let fingerprint = Fingerprint::new(table);
        let rows = server.query(&fingerprint.part_bounds_query()).await?;
        let keys =
            decode_selected_rows(&rows).ok_or_else(|| Failure::Other("its keys are not valid text".to_owned()))?;

        Ok(Self {
            table,
            fingerprint,
            bounds: keys.into_iter().flatten().flatten().collect(),
            differing_keys: Vec::new(),
        })
    }
}

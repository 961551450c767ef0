//! Gives two servers the same rows. It holds the writers, finds the rows that differ, and replaces only these, each in
//! the table that holds it. That is one transaction, which isn't replicated. Foreign keys don't cascade in it; they are
//! checked before it commits. The user's rows that it replaces are saved first.

use std::collections::BTreeSet;

use replab_data::primaries::shared_rows::{DiffResult, ITEMS, ReplicationPair};
use replab_data::text::joined;
use replab_data::work::dumps::DumpRequest;
use replab_pg::sql::rows::{RowSelection, TextRows, decode_selected_rows};
use replab_pg::sql::tables::Table;
use replab_pg::sql::{self, constraints, fingerprints, shared_rows};
use tokio::time::Instant;

use crate::session::{self, LOCK_PATIENCE, Session};
use crate::shared_rows::diff::{Comparison, TableDiff};
use crate::shared_rows::hold::Hold;
use crate::shared_rows::tables::{Catalogs, is_users, select_rows};
use crate::shared_rows::{peer_servers_of, read_rows_of_both_sides, wait_for_mutual_replication};
use crate::{Failure, Operation, Result, dump};

/// Longer statements are left out of the steps.
const MAX_SHOWN_SQL_BYTES: usize = 20_000;

/// A repair of two servers' copies.
pub(super) struct Repair<'a> {
    pub op: &'a Operation,
    pub pair: &'a ReplicationPair,
    /// The server whose rows stay: 0 or 1.
    pub keep: usize,
    /// See [`Catalogs::select`].
    pub selection: &'a str,
    /// Whether replication has stopped, and rows of the selected table may be the cause. Only for `replab.items`.
    pub is_blocked: bool,
    /// For the rows of the other server.
    pub dump: &'a DumpRequest,
}

/// A constraint that PostgreSQL doesn't enforce during the repair.
struct Constraint {
    name: String,
    /// Its table, and the one that it references.
    tables: [String; 2],
    /// A query for the keys that violate it.
    violations: String,
}

impl Repair<'_> {
    /// Returns sentences about what it could not clean up.
    pub(super) async fn run(&self) -> Result<Vec<String>> {
        let catalogs = Catalogs::read(&self.op.lab, &self.pair.nodes).await?;
        let tables = catalogs.select(self.selection)?;
        let mut hold = Hold::prepare(&self.op.lab, &self.pair.nodes).await?;
        let repaired = self.run_under(&mut hold, &catalogs, &tables).await;
        let leftovers = hold.remove().await;
        match repaired {
            Ok(()) => Ok(leftovers),
            Err(why) => {
                let sentences = [why.to_string()].into_iter().chain(leftovers);
                Err(Failure::Other(joined(sentences, ". ")))
            }
        }
    }

    async fn run_under(&self, hold: &mut Hold, catalogs: &Catalogs<'_>, tables: &[Table]) -> Result<()> {
        let unchanged = |why: Failure| Failure::Other(format!("nothing was changed: {why}"));
        let names: Vec<&str> = tables.iter().map(|table| table.name.as_str()).collect();
        let constraints = self.read_constraints(&names).await.map_err(unchanged)?;
        let held_tables = with_related_tables(catalogs, names, &constraints);

        let deadline = Instant::now() + LOCK_PATIENCE;
        while let Err(failure) = hold.stop_writers(&held_tables).await {
            session::pause_if_locked(failure, deadline).await.map_err(unchanged)?;
        }

        if !self.is_blocked {
            return self.replace_differing_rows(catalogs, tables).await.map_err(unchanged);
        }

        for table in tables {
            self.unblock_replication(table).await?;
        }

        let replaced = self.replace_differing_rows(catalogs, tables).await;
        replaced.map_err(|why| {
            Failure::Other(format!(
                "replication continues, but each server keeps its own rows: {why}"
            ))
        })
    }

    async fn read_constraints(&self, tables: &[&str]) -> Result<Vec<Constraint>> {
        let query = constraints::unenforced_on(tables);
        let rows = session::run_apart(&self.op.lab, &self.pair.nodes[1 - self.keep], &query).await?;
        let parse = |row: Vec<Option<String>>| {
            let [name, table, referenced, violations] = row.try_into().ok()?;
            Some(Constraint {
                name: name?,
                tables: [table?, referenced?],
                violations: violations?,
            })
        };
        let all: Option<Vec<Constraint>> = rows.into_iter().map(parse).collect();
        all.ok_or_else(|| Failure::Other("the constraints can't be read".to_owned()))
    }

    async fn replace_differing_rows(&self, catalogs: &Catalogs<'_>, tables: &[Table]) -> Result<()> {
        let lab = &self.op.lab;
        let nodes = &self.pair.nodes;
        let mut comparison = Comparison {
            op: self.op,
            nodes,
            is_held: true,
            result: DiffResult::default(),
        };
        let differing = comparison.compare(tables).await?;

        if comparison.result.drained != [true; 2] {
            let [a, b] = nodes;
            return Err(Failure::Other(format!(
                "writes between {a} and {b} have not all arrived. If either server can't apply a change, `skip` \
                 skips it; then run `resolve` again"
            )));
        }

        if differing.is_empty() {
            return Ok(());
        }

        let names: Vec<&str> = differing.iter().map(|diff| diff.table.name.as_str()).collect();
        let constraints = self.read_constraints(&names).await?;

        // A lesson's table may call its functions: they get no more privileges than the lesson has.
        let as_lesson = with_related_tables(catalogs, names, &constraints)
            .iter()
            .any(|name| catalogs.is_lesson_owned(name));

        // Two rows may have swapped the values of a unique column: so all are deleted before any is inserted.
        let mut deletes = Vec::new();
        let mut inserts = Vec::new();
        let mut replaced = Vec::new();
        let mut source = Session::open(lab, &nodes[self.keep], as_lesson).await?;
        source.query(fingerprints::SESSION).await?;
        for TableDiff {
            table,
            fingerprint,
            bounds,
            differing_keys,
        } in &differing
        {
            require_repairable(table)?;
            for (part, keys) in differing_keys {
                let rows = select_rows(table, fingerprint.key_hash_condition(bounds, *part, keys));
                deletes.push(rows.delete_sql());
                inserts.push(rows.insert_sql(&fetch_rows(&mut source, &rows).await?));
                if is_users(&table.name) && (table.name != ITEMS || self.dump.has_other_authors) {
                    replaced.push(rows);
                }
            }
        }

        let text = joined(deletes.iter().chain(&inserts).filter(|text| !text.is_empty()), "; ");
        let other = std::slice::from_ref(&nodes[1 - self.keep]);
        let mut sessions = Hold::open_unreplicated_sessions(lab, other, as_lesson, true).await?;
        let target = &mut sessions[0];

        target.query("BEGIN").await?;
        let before = read_violations(target, &constraints).await?;
        self.run_and_show(target, &text).await?;
        let after = read_violations(target, &constraints).await?;
        if let Some((number, key)) = after.difference(&before).next() {
            return Err(self.describe_violation(&constraints[*number], key));
        }

        self.save(&replaced, as_lesson).await?;
        target.query("COMMIT").await.map(drop)
    }

    /// Saves these rows of the other server. The repair's own transaction is still open, so a new session sees them.
    async fn save(&self, selections: &[RowSelection], as_lesson: bool) -> Result<()> {
        let node = &self.dump.node;
        let mut session = Session::open(&self.op.lab, node, as_lesson).await?;
        session.query(fingerprints::SESSION).await?;

        let mut text = String::new();
        for selection in selections {
            for row in fetch_rows(&mut session, selection).await? {
                text += &format!("{};\n", selection.insert_sql(&vec![row]));
            }
        }
        if text.is_empty() {
            return Ok(());
        }

        let kept = &self.pair.nodes[self.keep];
        let heading = format!("-- These rows were on {node} until its copy was made equal to {kept}'s.\n");
        dump::save_statements(self.op, self.dump, heading + &text).await
    }

    fn describe_violation(&self, Constraint { name, tables, .. }: &Constraint, key: &str) -> Failure {
        let kept = &self.pair.nodes[self.keep];
        let other = &self.pair.nodes[1 - self.keep];
        let together = if tables[0] == tables[1] {
            String::new()
        } else {
            format!(
                "Name both tables, as `{}`, to repair them together. Or ",
                tables.join(",")
            )
        };
        let advice = if together.is_empty() { "Correct" } else { "correct" };
        Failure::Other(format!(
            "on {other}, the key {key} would violate {name}. {together}{advice} the rows on {kept} first"
        ))
    }

    /// Unblocks changes that clash with rows of `replab.items`. The rows are deleted on both sides until the changes
    /// have arrived, and then restored. The rows that differ are deleted first. The identical ones follow if that
    /// doesn't help: a third server may have sent the row that a change clashes with.
    async fn unblock_replication(&self, items: &Table) -> Result<()> {
        let lab = &self.op.lab;
        let sides = peer_servers_of(&self.op.lab, self.pair)?;
        let rows = read_rows_of_both_sides(lab, &self.pair.nodes).await?;
        let (differing, identical): (Vec<_>, Vec<_>) = rows.iter().partition(|row| row.sides[0] != row.sides[1]);
        let mut sessions = Hold::open_unreplicated_sessions(lab, &self.pair.nodes, items.is_lesson_owned, true).await?;

        let mut restores = [Vec::new(), Vec::new()];
        let mut arrived = Ok(());

        for (round, rows) in [differing, identical].into_iter().enumerate() {
            if rows.is_empty() && (round == 0 || arrived.is_err()) {
                continue;
            }

            let ids: Vec<_> = rows.iter().map(|row| row.id).collect();
            let rows = select_rows(items, shared_rows::ids_condition(&ids));
            arrived = async {
                for ((session, side), restore) in sessions.iter_mut().zip(&sides).zip(&mut restores) {
                    let saved = fetch_rows(session, &rows).await?;
                    restore.insert(0, rows.delete_sql());
                    restore.push(rows.insert_sql(&saved));
                    self.run_and_show(session, &rows.delete_sql()).await?;
                    // `disable_on_error` may have disabled the subscription.
                    session::run_apart(lab, side.name, &sql::enable_subscription(side.subscription, true)).await?;
                }
                wait_for_mutual_replication(lab, self.pair).await
            }
            .await;
            if arrived.is_ok() {
                break;
            }
        }

        let texts = restores.map(|restore| restore.join("; "));
        let restoring = sessions
            .iter_mut()
            .zip(&texts)
            .map(|(session, text)| self.run_and_show(session, text));
        session::all_or_first_error(restoring).await.map_err(|why| {
            Failure::Other(format!(
                "rows of {} were removed and could not be put back: {why}. The rows are listed in this command's \
                 steps",
                items.name
            ))
        })?;
        arrived
    }

    async fn run_and_show(&self, session: &mut Session, text: &str) -> Result<()> {
        if text.len() <= MAX_SHOWN_SQL_BYTES {
            self.op
                .steps
                .record_sql(&session.node, shared_rows::without_replication(text));
        } else {
            self.op.steps.record_note(format!(
                "{}: rows are deleted and inserted, under a replication origin",
                session.node
            ));
        }
        session.query(text).await.map(drop)
    }
}

/// These tables, and those that checking the constraints reads. A name may occur twice.
fn with_related_tables<'a>(
    catalogs: &'a Catalogs<'_>,
    mut names: Vec<&'a str>,
    constraints: &'a [Constraint],
) -> Vec<&'a str> {
    for name in constraints.iter().flat_map(|constraint| &constraint.tables) {
        names.push(name);
        names.extend(catalogs.tables_holding_rows_of(name));
    }
    names
}

fn require_repairable(table: &Table) -> Result<()> {
    let why = if table.key.is_empty() && !table.matches_whole_rows {
        "it has no primary key or replica identity, so its rows can't be matched"
    } else if !table.filters.is_empty() {
        "the publication has a row filter or column list for it, so its rows may differ on purpose"
    } else {
        return Ok(());
    };
    Err(Failure::Other(format!(
        "{} can't be repaired row by row: {why}. Change its rows with `sql`",
        table.name
    )))
}

async fn fetch_rows(session: &mut Session, rows: &RowSelection) -> Result<TextRows> {
    let answer = session.query(&rows.select_sql()).await?;
    decode_selected_rows(&answer).ok_or_else(|| Failure::Other(format!("{}: its rows could not be read", session.node)))
}

/// The keys that violate these constraints, each with its constraint's index. Apply workers skip the same checks, so
/// there may be some already.
async fn read_violations(session: &mut Session, constraints: &[Constraint]) -> Result<BTreeSet<(usize, String)>> {
    let mut all = BTreeSet::new();
    for (number, constraint) in constraints.iter().enumerate() {
        for key in session.column(&constraint.violations).await? {
            all.insert((number, key));
        }
    }
    Ok(all)
}

//! Evaluates an uncommitted schema change by what each server had before and after it. A difference between servers
//! that the change would cause is an error. One that was there before is reported.

use std::collections::{BTreeMap, BTreeSet};

use replab_data::NodeName;
use replab_data::primaries::ResolvedSubscription;
use replab_data::primaries::schema_change::SchemaChange;
use replab_pg::sql::ddl::{Checksums, Definition, Definitions};
use replab_pg::sql::tables::{Column, Table, Tables};

/// The most characters of a definition in a message.
const MAX_DEFINITION_CHARS: usize = 100;

/// One server at one moment.
pub(super) struct Snapshot {
    pub tables: Tables,
    pub definitions: Definitions,
    /// The checksums of the published tables that the change touches, by their oids.
    pub checksums: BTreeMap<u32, Checksums>,
}

impl Snapshot {
    /// The published tables that hold rows.
    pub(super) fn published_tables(&self) -> impl Iterator<Item = &Table> {
        self.tables
            .values()
            .filter(|table| table.is_published && table.holds_rows)
    }

    fn table_by_oid(&self, oid: u32) -> Option<&Table> {
        self.tables.values().find(|table| table.oid == oid)
    }
}

/// What the change did on one server.
pub(super) struct ServerChange {
    pub node: NodeName,
    pub before: Snapshot,
    pub after: Snapshot,
    /// The oids of the relations that it locked, each with whether it wrote rows there.
    pub locked: BTreeMap<u32, bool>,
}

impl ServerChange {
    /// The definitions that are new or different after the change.
    fn new_definitions(&self) -> Vec<&Definition> {
        definitions_only_in(&self.after.definitions, &self.before.definitions)
    }

    /// The definitions that the change has replaced or dropped.
    fn former_definitions(&self) -> Vec<&Definition> {
        definitions_only_in(&self.before.definitions, &self.after.definitions)
    }

    /// The oids of the tables that were created, altered or dropped.
    pub(super) fn altered_tables(&self) -> BTreeSet<u32> {
        self.new_definitions()
            .into_iter()
            .chain(self.former_definitions())
            .filter_map(|definition| definition.table)
            .collect()
    }

    /// The oids of the tables that the change altered or locked, including those that it only read.
    fn touched_tables(&self) -> BTreeSet<u32> {
        let mut oids = self.altered_tables();
        oids.extend(self.locked.keys());

        // Altering a type locks no table, though rows in transit may contain it. So all published tables count.
        let alters_type = self
            .former_definitions()
            .iter()
            .any(|definition| definition.table.is_none());
        if alters_type {
            oids.extend(self.before.published_tables().map(|table| table.oid));
        }
        oids
    }
}

/// Those of `definitions` that `others` lacks, or has in a different form.
fn definitions_only_in<'a>(definitions: &'a Definitions, others: &Definitions) -> Vec<&'a Definition> {
    definitions
        .iter()
        .filter(|(id, definition)| others.get(*id) != Some(definition))
        .map(|(_, definition)| definition)
        .collect()
}

/// A published table on one server.
struct TableCopy<'a> {
    node: &'a NodeName,
    table: &'a Table,
    after: &'a Checksums,
    /// None if it wasn't published before.
    before: Option<&'a Checksums>,
}

impl TableCopy<'_> {
    /// Whether the change has put values into this column.
    fn is_filled(&self, column: &Column) -> bool {
        let before = self.before.and_then(|before| before.columns.get(&column.number));
        self.after.rows > 0 && before != self.after.columns.get(&column.number)
    }

    fn is_added(&self, column: &Column) -> bool {
        self.before
            .is_some_and(|before| !before.columns.contains_key(&column.number))
    }
}

/// What the change did on all servers.
pub(super) struct Attempt {
    pub servers: Vec<ServerChange>,
}

impl Attempt {
    /// An error if the change writes rows of a published table, or takes a row filter or column list from one.
    pub(super) fn refuse_row_changes_and_lost_filters(&self) -> Result<(), String> {
        for ServerChange {
            node,
            before,
            after,
            locked,
        } in &self.servers
        {
            for Table { name, oid, filters, .. } in before.published_tables() {
                if locked.get(oid) == Some(&true) {
                    return Err(format!(
                        "the statement changes rows of {name}, and row changes are replicated anyway. Run it on \
                         one server: `sql {node} ...`"
                    ));
                }

                let loses_filter = after
                    .table_by_oid(*oid)
                    .is_some_and(|changed| !filters.is_subset(&changed.filters));
                if loses_filter {
                    return Err(format!(
                        "the statement would change the row filter or column list of {name} on {node}. Change the publication first: `sql {node} ALTER PUBLICATION replab ...`"
                    ));
                }
            }
        }
        Ok(())
    }

    /// The tables that were created, or made logged, on any server.
    pub(super) fn tables_to_publish(&self) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for ServerChange { before, after, .. } in &self.servers {
            let is_new = |table: &&Table| before.table_by_oid(table.oid).is_none_or(|old| !old.is_logged);
            let publishable = after
                .tables
                .values()
                .filter(|table| table.holds_rows && table.is_logged);
            names.extend(publishable.filter(is_new).map(|table| table.name.clone()));
        }
        names
    }

    /// The names that the touched tables have before the change. One server may already have a table that the others
    /// get.
    pub(super) fn tables_to_hold(&self) -> BTreeSet<String> {
        let mut names = self.touched_names(|server| &server.before);
        let exists = |name: &String| {
            self.servers
                .iter()
                .any(|server| server.before.tables.contains_key(name))
        };
        names.extend(self.tables_to_publish().into_iter().filter(exists));
        names
    }

    /// The names that the touched tables have after the change.
    pub(super) fn touched_tables(&self) -> BTreeSet<String> {
        self.touched_names(|server| &server.after)
    }

    fn touched_names(&self, snapshot: fn(&ServerChange) -> &Snapshot) -> BTreeSet<String> {
        let mut names = BTreeSet::new();
        for server in &self.servers {
            let touched = server.touched_tables();
            let tables = snapshot(server)
                .tables
                .values()
                .filter(|table| touched.contains(&table.oid));
            names.extend(tables.map(|table| table.name.clone()));
        }
        names
    }

    /// Whether a subscription lacks one of these tables, which its publisher sends.
    pub(super) fn is_outdated(&self, subscription: &ResolvedSubscription, tables: &BTreeSet<String>) -> bool {
        let table_on = |node: &NodeName, name: &String| {
            let server = self.servers.iter().find(|server| server.node == *node)?;
            server.after.tables.get(name).filter(|table| table.holds_rows)
        };

        tables.iter().any(|name| {
            let is_sent = table_on(&subscription.publisher, name).is_some_and(|table| table.is_published);
            let is_unsubscribed = table_on(&subscription.subscriber, name)
                .is_some_and(|table| !table.subscriptions.contains(&subscription.plan.name()));
            is_sent && is_unsubscribed
        })
    }

    /// What the servers would have after a commit, or why they must not commit.
    pub(super) fn compare(&self, touched: &BTreeSet<String>) -> Result<SchemaChange, String> {
        let mut report = SchemaChange::default();
        for name in touched {
            self.compare_rows(name, &mut report)?;

            let copies = self.servers.iter().filter_map(|server| server.after.tables.get(name));
            for table in copies.filter(|table| table.holds_rows) {
                let unsent = table.columns.iter().filter(|column| !column.is_sent);
                report
                    .unreplicated
                    .extend(unsent.map(|column| format!("{name}.{} (not in the column list)", column.name)));
                if !table.is_published {
                    let why = if table.is_logged { "not published" } else { "unlogged" };
                    report.unreplicated.push(format!("{name} ({why})"));
                }
            }
        }

        report.unreplicated.sort();
        report.unreplicated.dedup();
        report.differences.extend(self.compare_definitions(touched)?);
        Ok(report)
    }

    /// Compares the copies of one table, and adds the result to `report`. Fails if the change would make them differ,
    /// or if that can't be ruled out.
    fn compare_rows(&self, name: &str, report: &mut SchemaChange) -> Result<(), String> {
        let copies: Vec<TableCopy> = self.servers.iter().filter_map(|server| copy_on(server, name)).collect();
        let Some(first) = copies.first() else { return Ok(()) };

        let is_same = |a: &Checksums, b: &Checksums| a.rows == b.rows && a.sum == b.sum;
        let differing = copies.iter().find(|copy| !is_same(copy.after, first.after));
        let differed_before = copies
            .iter()
            .any(|copy| copy.before.zip(first.before).is_some_and(|(a, b)| !is_same(a, b)));

        let node = first.node;
        let refusal = |column: &Column| {
            let advice = if first.before.is_some() {
                "Change the table without filling that column, then fill it"
            } else {
                "Leave the table empty, then insert its rows"
            };
            format!(
                "each server would put different values into {name}.{}. {advice} on one server: `sql {node} ...`",
                column.name
            )
        };

        let mut filled = copies.iter().flat_map(|copy| {
            copy.table
                .columns
                .iter()
                .filter(|column| copy.is_filled(column))
                .map(move |column| (copy, column))
        });

        // A sequence numbers rows in the order in which they lie on disk: equal values would be a coincidence.
        if let Some((_, column)) = filled
            .clone()
            .find(|(copy, column)| column.owns_sequence && copy.is_added(column))
        {
            return Err(refusal(column));
        }

        let Some(other) = differing else {
            report.compared.push(name.to_owned());
            report.rows += first.after.rows;
            return Ok(());
        };

        let values = |column: &Column| {
            let on = |copy: &TableCopy| {
                let same_column = copy
                    .table
                    .columns
                    .iter()
                    .find(|candidate| candidate.name == column.name)?;
                copy.after.columns.get(&same_column.number).cloned()
            };
            copies
                .iter()
                .filter(|copy| copy.after.rows > 0)
                .map(on)
                .collect::<Vec<_>>()
        };
        let sums_differ = |column: &Column| values(column).windows(2).any(|pair| pair[0] != pair[1]);

        if !differed_before {
            let culprit = filled
                .clone()
                .find(|(_, column)| sums_differ(column))
                .or_else(|| filled.next());
            return Err(match culprit {
                Some((_, column)) => refusal(column),
                None => format!("the rows of {name} would differ between {node} and {}", other.node),
            });
        }

        // Where the rows differ anyway, only a column with one value throughout is known to be filled identically.
        let is_constant = |column: &Column| {
            let only: Vec<Option<String>> = values(column).into_iter().map(|one| one?.only_value).collect();
            only.iter().all(|value| value.is_some() && *value == only[0])
        };
        let differs = format!("the rows of {name} differ between {node} and {}", other.node);
        if let Some((_, Column { name: column, .. })) = filled.find(|(_, column)| !is_constant(column)) {
            return Err(format!(
                "{differs}, so the values that each server would put into {column} can't be compared. `diff` \
                 shows the rows, and `resolve` repairs them"
            ));
        }

        report.differences.push(differs);
        Ok(())
    }

    /// Describes the differences that the touched objects had before the change, and still have. Any new difference is
    /// an error.
    fn compare_definitions(&self, touched: &BTreeSet<String>) -> Result<Vec<String>, String> {
        let old = self.differing_definitions(|server| &server.before);
        let mut known: BTreeSet<&str> = old.keys().copied().collect();
        let mut relevant: BTreeSet<&str> = BTreeSet::new();
        for server in &self.servers {
            let tables = touched.iter().filter_map(|name| server.after.tables.get(name));
            let oids: BTreeSet<u32> = tables.map(|table| table.oid).collect();
            for (id, after) in &server.after.definitions {
                let before = server.before.definitions.get(id);
                // It may have been renamed.
                if before.is_some_and(|before| old.contains_key(before.name.as_str())) {
                    known.insert(&after.name);
                }
                if before != Some(after) || after.table.is_some_and(|oid| oids.contains(&oid)) {
                    relevant.insert(&after.name);
                }
            }
        }

        let differences = self.differing_definitions(|server| &server.after);
        if let Some((_, difference)) = differences.iter().find(|(name, _)| !known.contains(*name)) {
            return Err(format!("the servers would differ afterwards: {difference}"));
        }

        Ok(differences
            .into_iter()
            .filter(|(name, _)| relevant.contains(name))
            .map(|(_, difference)| difference)
            .collect())
    }

    /// Describes how each object differs that isn't the same on all servers, by the object's name.
    fn differing_definitions(&self, snapshot: fn(&ServerChange) -> &Snapshot) -> BTreeMap<&str, String> {
        let mut texts: BTreeMap<&str, Vec<Option<&str>>> = BTreeMap::new();
        for (n, server) in self.servers.iter().enumerate() {
            for Definition { name, text, .. } in snapshot(server).definitions.values() {
                texts.entry(name).or_insert_with(|| vec![None; self.servers.len()])[n] = Some(text);
            }
        }

        let mut differing = BTreeMap::new();
        for (name, texts) in texts {
            let Some(other) = texts.iter().position(|text| *text != texts[0]) else {
                continue;
            };

            let describe_on = |n: usize| {
                let shown =
                    texts[n].map(|text| format!("`{}`", text.chars().take(MAX_DEFINITION_CHARS).collect::<String>()));
                format!("{} on {}", shown.as_deref().unwrap_or("missing"), self.servers[n].node)
            };
            differing.insert(
                name,
                format!("{name} is {}, but {}", describe_on(0), describe_on(other)),
            );
        }
        differing
    }
}

fn copy_on<'a>(server: &'a ServerChange, name: &str) -> Option<TableCopy<'a>> {
    let table = server.after.tables.get(name)?;
    let after = server.after.checksums.get(&table.oid)?;
    let before = server.before.checksums.get(&table.oid);
    Some(TableCopy {
        node: &server.node,
        table,
        after,
        before,
    })
}

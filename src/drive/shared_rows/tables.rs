//! Finds the tables that `diff` and `resolve` are about, in the catalogs of two servers.

use std::collections::BTreeSet;

use replab_data::NodeName;
use replab_data::primaries::shared_rows::{ALL_TABLES, ITEMS};
use replab_data::text::joined;
use replab_pg::sql::rows::RowSelection;
use replab_pg::sql::tables::{self, Table, Tables, tables_holding_rows_of};

use crate::session::{self, Session};
use crate::{Context, Failure, Result};

pub(crate) async fn read_tables(session: &mut Session) -> Result<Tables> {
    let rows = session.query(tables::ALL).await?;
    tables::parse_tables(&rows)
        .map_err(|why| Failure::Other(format!("{}: its catalogs can't be read: {why}", session.node)))
}

/// The tables of two servers.
pub(crate) struct Catalogs<'a> {
    nodes: &'a [NodeName; 2],
    tables: Vec<Tables>,
}

impl<'a> Catalogs<'a> {
    pub(crate) async fn read(lab: &Context, nodes: &'a [NodeName; 2]) -> Result<Self> {
        let each = nodes
            .iter()
            .map(|node| async move { read_tables(&mut Session::open(lab, node, false).await?).await });
        Ok(Self {
            nodes,
            tables: session::all_or_first_error(each).await?,
        })
    }

    /// The tables that hold the rows of those in `selection`: names with commas between them, or [`ALL_TABLES`]. Each
    /// has what is true of it on both servers. An error if one of them is missing on a server, or has other columns
    /// there.
    pub(crate) fn select(&self, selection: &str) -> Result<Vec<Table>> {
        let mut names = BTreeSet::new();
        if selection == ALL_TABLES {
            let all = self.tables.iter().flat_map(Tables::values);
            let published = all.filter(|table| table.is_published && table.holds_rows);
            names.extend(published.map(|table| table.name.as_str()));
        } else if let Some(name) = self.full_name(selection) {
            names = self.tables_holding_rows_of(name);
        } else {
            for name in selection.split(',') {
                let full_name = self.full_name(name).ok_or_else(|| self.missing_table_error(0, name))?;
                names.extend(self.tables_holding_rows_of(full_name));
            }
        }

        names.into_iter().map(|name| self.common_table(name)).collect()
    }

    /// The published tables with a wanted name, without those whose rows may differ on purpose.
    pub(crate) fn select_published(&self, is_wanted: impl Fn(&str) -> bool) -> Result<Vec<Table>> {
        let all = self.tables.iter().flat_map(Tables::values);
        let published = all.filter(|table| table.is_published && table.holds_rows && is_wanted(&table.name));
        let names: BTreeSet<&str> = published.map(|table| table.name.as_str()).collect();

        let mut tables: Vec<Table> = names
            .into_iter()
            .map(|name| self.common_table(name))
            .collect::<Result<_>>()?;
        tables.retain(|table| table.filters.is_empty());
        Ok(tables)
    }

    /// The user's tables whose rows stay on their server: the lab doesn't publish them, and no subscription has them.
    pub(crate) fn unreplicated_tables(&self) -> Vec<(NodeName, String)> {
        let is_subscribed = |name: &str| {
            let mut copies = self.tables.iter().filter_map(|all| all.get(name));
            copies.any(|table| !table.subscriptions.is_empty())
        };

        let mut found = Vec::new();
        for (node, tables) in self.nodes.iter().zip(&self.tables) {
            for table in tables
                .values()
                .filter(|table| table.holds_rows && is_users(&table.name))
            {
                if !table.is_published && !is_subscribed(&table.name) {
                    found.push((node.clone(), table.name.clone()));
                }
            }
        }
        found
    }

    /// The table with this full name, its partitions and its inheritance children, on either server.
    pub(crate) fn tables_holding_rows_of(&self, name: &str) -> BTreeSet<&str> {
        self.tables
            .iter()
            .filter_map(|all| Some(tables_holding_rows_of(all, all.get(name)?)))
            .flatten()
            .collect()
    }

    pub(crate) fn is_lesson_owned(&self, name: &str) -> bool {
        self.tables
            .iter()
            .any(|all| all.get(name).is_some_and(|table| table.is_lesson_owned))
    }

    /// Finds a table by its name as given, or in the schemas `public` and `replab`.
    fn full_name(&self, name: &str) -> Option<&str> {
        let candidates = [name.to_owned(), format!("public.{name}"), format!("replab.{name}")];
        let found = candidates
            .iter()
            .find_map(|name| self.tables.iter().find_map(|all| all.get(name)));
        found.map(|table| table.name.as_str())
    }

    fn missing_table_error(&self, side: usize, name: &str) -> Failure {
        let known = joined(self.tables[side].keys(), ", ");
        Failure::Other(format!(
            "{} has no ordinary table {name}; it has {known}",
            self.nodes[side]
        ))
    }

    /// Describes a table with what is true of it on both servers.
    fn common_table(&self, name: &str) -> Result<Table> {
        let table_on = |side: usize| {
            self.tables[side]
                .get(name)
                .filter(|table| table.holds_rows)
                .ok_or_else(|| self.missing_table_error(side, name))
        };
        let on_a = table_on(0)?;
        let on_b = table_on(1)?;

        let columns_a = BTreeSet::from_iter(on_a.column_names());
        let columns_b = BTreeSet::from_iter(on_b.column_names());
        if let Some(column) = columns_a.symmetric_difference(&columns_b).next() {
            let [a, b] = self.nodes;
            let (has, lacks) = if columns_a.contains(column) { (a, b) } else { (b, a) };
            return Err(Failure::Other(format!(
                "{name} has the column {column} on {has}, but not on {lacks}"
            )));
        }

        Ok(Table {
            // A server without the key may have NULLs in its columns.
            key: if on_a.key == on_b.key {
                on_a.key.clone()
            } else {
                Vec::new()
            },
            filters: &on_a.filters | &on_b.filters,
            is_lesson_owned: self.is_lesson_owned(name),
            ..on_a.clone()
        })
    }
}

/// Whether the user may have written to this table. In the lab's own schemas, that is only `replab.items`.
pub(crate) fn is_users(table: &str) -> bool {
    table == ITEMS || !(table.starts_with("replab.") || table.starts_with("replab_exam."))
}

/// The whole rows of a table that meet a condition.
pub(crate) fn select_rows(table: &Table, condition: String) -> RowSelection {
    let columns = table.columns.iter().map(|column| column.name.clone()).collect();
    RowSelection {
        table: table.name.clone(),
        columns,
        condition,
    }
}

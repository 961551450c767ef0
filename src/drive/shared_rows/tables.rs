//! Reads a table that two servers have, in a separate session on each.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::try_join;

use crate::drive::{Context, Failure, Result};
use crate::model::NodeName;
use crate::pg::console::{Console, Privileges, QueryLimits};
use crate::pg::sql::fingerprints::SESSION;
use crate::pg::sql::rows::{self, TextRows};
use crate::pg::sql::tables::{self, TableDefinition};
use crate::runtime::Nodes;

const QUERY_TIMEOUT: Duration = Duration::from_mins(2);
/// The most characters of a value that is only compared or shown.
const MAX_VALUE_CHARS: usize = 300;

pub struct TableSession<'a> {
    pub name: &'a NodeName,
    console: Console,
}

impl TableSession<'_> {
    /// Rows to compare or show: long values are cut.
    pub async fn query(&mut self, query_sql: &str) -> Result<TextRows> {
        self.query_with_value_limit(query_sql, MAX_VALUE_CHARS).await
    }

    /// Whole rows, to write them to another server.
    pub async fn fetch_rows(&mut self, rows: &rows::RowSelection) -> Result<TextRows> {
        let answer = self.query_with_value_limit(&rows.select_sql(), usize::MAX).await?;
        rows::decode_selected_rows(&answer).ok_or_else(|| Failure(format!("{}: its rows could not be read", self.name)))
    }

    async fn query_with_value_limit(&mut self, query_sql: &str, max_value_len: usize) -> Result<TextRows> {
        let answer = self
            .console
            .run(query_sql, QueryLimits { rows: usize::MAX, value: max_value_len, time: QUERY_TIMEOUT })
            .await?;
        match answer.results() {
            Ok(mut results) => Ok(results.pop().unwrap_or_default()),
            Err(Some(error)) => Err(Failure(format!("{}: {}", self.name, error.message))),
            Err(None) => Err(Failure(format!("{} did not answer within 2 min", self.name))),
        }
    }
}

/// A table as both servers have it.
#[derive(Clone, Debug)]
pub struct SharedTable {
    /// Its full name, quoted where necessary.
    pub name: String,
    pub columns: TableDefinition,
    pub is_lesson_owned: bool,
}

impl SharedTable {
    pub fn select_rows_where(&self, sql_condition: String) -> rows::RowSelection {
        let columns = self.columns.column_names().into_iter().map(str::to_owned).collect();
        rows::RowSelection { table: self.name.clone(), columns, condition: sql_condition }
    }
}

/// Opens a session on both servers, and looks for a table that both have with the same columns.
pub async fn open_shared_table<'a>(
    lab: &Context<impl Nodes>,
    nodes: &'a [NodeName; 2],
    table: &str,
) -> Result<([TableSession<'a>; 2], SharedTable)> {
    let open =
        |rights| try_join(open_table_session(lab, &nodes[0], rights), open_table_session(lab, &nodes[1], rights));
    let mut sessions = open(Privileges::Owner).await?.into();
    let shared = find_shared_table(&mut sessions, table).await?;
    if shared.is_lesson_owned {
        // The table's types may call functions: they get no more rights than the lesson has.
        sessions = open(Privileges::Lesson(&lab.passwords.lesson)).await?.into();
    }
    Ok((sessions, shared))
}

async fn open_table_session<'a>(
    lab: &Context<impl Nodes>,
    name: &'a NodeName,
    rights: Privileges<'_>,
) -> Result<TableSession<'a>> {
    let mut session =
        TableSession { name, console: lab.control_connection(name)?.open_console(rights, QUERY_TIMEOUT).await? };
    session.query(SESSION).await?;
    Ok(session)
}

pub async fn query_both([a, b]: &mut [TableSession<'_>; 2], text: &str) -> Result<[TextRows; 2]> {
    Ok(try_join(a.query(text), b.query(text)).await?.into())
}

async fn find_shared_table(sessions: &mut [TableSession<'_>; 2], table: &str) -> Result<SharedTable> {
    let [here, there] = query_both(sessions, tables::ALL).await?.map(|rows| tables::parse_table_definitions(&rows));
    let [a, b] = sessions.each_ref().map(|session| session.name);
    let names = [table.to_owned(), format!("public.{table}"), format!("replab.{table}")];
    let full = names.iter().find(|name| here.contains_key(*name)).unwrap_or(&names[0]);
    let find = |name: &NodeName, mut all: BTreeMap<String, TableDefinition>| {
        all.remove(full).ok_or_else(|| {
            let known: Vec<&str> = all.keys().map(String::as_str).collect();
            Failure(format!("{name} has no ordinary table {full}; it has {}", known.join(", ")))
        })
    };
    let (mine, theirs) = (find(a, here)?, find(b, there)?);
    let names =
        |table: &TableDefinition| table.columns.iter().map(|column| column.name.clone()).collect::<BTreeSet<_>>();
    let (mine_has, theirs_has) = (names(&mine), names(&theirs));
    if let Some(column) = mine_has.symmetric_difference(&theirs_has).next() {
        let (has, lacks) = if mine_has.contains(column) { (a, b) } else { (b, a) };
        return Err(Failure(format!("{full} has the column {column} on {has}, not on {lacks}")));
    }
    let is_lesson_owned = mine.is_lesson_owned || theirs.is_lesson_owned;
    Ok(SharedTable { name: full.clone(), columns: mine, is_lesson_owned })
}

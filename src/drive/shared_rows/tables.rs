//! Reads a table that two servers have, in a separate session on each.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::try_join;

use crate::drive::{Context, Failure, Result};
use crate::model::NodeName;
use crate::pg::console::{Console, Limits, Rights};
use crate::pg::sql::fingerprints::SESSION;
use crate::pg::sql::rows::{self, Texts};
use crate::pg::sql::tables::{self, Table};
use crate::runtime::Nodes;

const PASS: Duration = Duration::from_mins(2);
/// The most characters of a value that is only compared or shown.
const SHOWN: usize = 300;

pub struct Session<'a> {
    pub name: &'a NodeName,
    console: Console,
}

impl Session<'_> {
    /// Rows to compare or show: long values are cut.
    pub async fn ask(&mut self, text: &str) -> Result<Texts> {
        self.read(text, SHOWN).await
    }

    /// Whole rows, to write them to another server.
    pub async fn take(&mut self, rows: &rows::Rows) -> Result<Texts> {
        let answer = self.read(&rows.take(), usize::MAX).await?;
        rows::read(&answer).ok_or_else(|| Failure(format!("{}: its rows could not be read", self.name)))
    }

    async fn read(&mut self, text: &str, value: usize) -> Result<Texts> {
        let answer = self.console.run(text, Limits { rows: usize::MAX, value, time: PASS }).await?;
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
    pub columns: Table,
    pub is_lessons: bool,
}

impl SharedTable {
    pub fn rows(&self, within: String) -> rows::Rows {
        let columns = self.columns.names().into_iter().map(str::to_owned).collect();
        rows::Rows { table: self.name.clone(), columns, within }
    }
}

/// Opens a session on both servers, and looks for a table that both have with the same columns.
pub async fn open<'a>(
    lab: &Context<impl Nodes>,
    nodes: &'a [NodeName; 2],
    table: &str,
) -> Result<([Session<'a>; 2], SharedTable)> {
    let open = |rights| try_join(session(lab, &nodes[0], rights), session(lab, &nodes[1], rights));
    let mut sessions = open(Rights::Owner).await?.into();
    let shared = shared_table(&mut sessions, table).await?;
    if shared.is_lessons {
        // The table's types may call functions: they get no more rights than the lesson has.
        sessions = open(Rights::Lesson(&lab.passwords.lesson)).await?.into();
    }
    Ok((sessions, shared))
}

async fn session<'a>(lab: &Context<impl Nodes>, name: &'a NodeName, rights: Rights<'_>) -> Result<Session<'a>> {
    let mut session = Session { name, console: lab.control(name)?.console(rights, PASS).await? };
    session.ask(SESSION).await?;
    Ok(session)
}

pub async fn ask_both([a, b]: &mut [Session<'_>; 2], text: &str) -> Result<[Texts; 2]> {
    Ok(try_join(a.ask(text), b.ask(text)).await?.into())
}

async fn shared_table(sessions: &mut [Session<'_>; 2], table: &str) -> Result<SharedTable> {
    let [here, there] = ask_both(sessions, tables::ALL).await?.map(|rows| tables::read(&rows));
    let [a, b] = sessions.each_ref().map(|session| session.name);
    let names = [table.to_owned(), format!("public.{table}"), format!("replab.{table}")];
    let full = names.iter().find(|name| here.contains_key(*name)).unwrap_or(&names[0]);
    let find = |name: &NodeName, mut all: BTreeMap<String, Table>| {
        all.remove(full).ok_or_else(|| {
            let known: Vec<&str> = all.keys().map(String::as_str).collect();
            Failure(format!("{name} has no ordinary table {full}; it has {}", known.join(", ")))
        })
    };
    let (mine, theirs) = (find(a, here)?, find(b, there)?);
    let names = |table: &Table| table.columns.iter().map(|column| column.name.clone()).collect::<BTreeSet<_>>();
    let (mine_has, theirs_has) = (names(&mine), names(&theirs));
    if let Some(column) = mine_has.symmetric_difference(&theirs_has).next() {
        let (has, lacks) = if mine_has.contains(column) { (a, b) } else { (b, a) };
        return Err(Failure(format!("{full} has the column {column} on {has}, not on {lacks}")));
    }
    let is_lessons = mine.is_lessons || theirs.is_lessons;
    Ok(SharedTable { name: full.clone(), columns: mine, is_lessons })
}

//! Reads a table that two servers have, in a separate session on each.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::try_join;

use crate::drive::{Context, Failure};
use crate::model::NodeName;
use crate::pg::console::{Console, Limits, Rights};
use crate::pg::control::Control;
use crate::pg::sql::fingerprints::SESSION;
use crate::pg::sql::rows;
use crate::pg::sql::tables::{self, Table};
use crate::runtime::Nodes;

const PASS: Duration = Duration::from_mins(2);
/// The most characters of a value that is only compared or shown.
const SHOWN: usize = 300;

pub(crate) type Rows = rows::Texts;

pub(crate) struct Side<'a> {
    pub(crate) name: &'a NodeName,
    pub(crate) control: Control,
    console: Console,
}

impl Side<'_> {
    /// Rows to compare or show: long values are cut.
    pub(crate) async fn ask(&mut self, text: &str) -> Result<Rows, Failure> {
        self.read(text, SHOWN).await
    }

    /// Whole rows, to write them to another server.
    pub(crate) async fn take(&mut self, rows: &rows::Rows) -> Result<Rows, Failure> {
        let answer = self.read(&rows.take(), usize::MAX).await?;
        rows::read(&answer).ok_or_else(|| Failure(format!("{}: its rows could not be read", self.name)))
    }

    async fn read(&mut self, text: &str, value: usize) -> Result<Rows, Failure> {
        let answer = self.console.run(text, Limits { rows: usize::MAX, value, time: PASS }).await?;
        let results = answer.results().map_err(|error| {
            Failure(match error {
                Some(error) => format!("{}: {}", self.name, error.message),
                None => format!("{} did not answer within 2 min", self.name),
            })
        });
        Ok(results?.pop().unwrap_or_default())
    }
}

/// A table as both servers have it.
#[derive(Clone, Debug)]
pub(crate) struct Shared {
    /// Its full name, quoted where necessary.
    pub(crate) name: String,
    pub(crate) columns: Table,
    pub(crate) is_lessons: bool,
}

impl Shared {
    pub(crate) fn rows(&self, within: String) -> rows::Rows {
        let columns = self.columns.names().into_iter().map(str::to_owned).collect();
        rows::Rows { table: self.name.clone(), columns, within }
    }
}

/// Opens a session on both servers, and looks for a table that both have with the same columns.
pub(crate) async fn open<'a, R: Nodes>(
    lab: &Context<R>,
    [a, b]: &'a [NodeName; 2],
    table: &str,
) -> Result<([Side<'a>; 2], Shared), Failure> {
    let open = async |rights| try_join(side(lab, a, rights), side(lab, b, rights)).await;
    let (mut a, mut b) = open(Rights::Owner).await?;
    let shared = shared(&mut a, &mut b, table).await?;
    if shared.is_lessons {
        // The table's types may call functions: they get no more rights than the lesson has.
        (a, b) = open(Rights::Lesson(&lab.passwords.lesson)).await?;
    }
    Ok(([a, b], shared))
}

async fn side<'a, R: Nodes>(lab: &Context<R>, name: &'a NodeName, rights: Rights<'_>) -> Result<Side<'a>, Failure> {
    let control = lab.control(name)?;
    let console = control.console(rights, PASS).await?;
    let mut side = Side { name, control, console };
    side.ask(SESSION).await?;
    Ok(side)
}

async fn shared(a: &mut Side<'_>, b: &mut Side<'_>, table: &str) -> Result<Shared, Failure> {
    let (here, there) = try_join(a.ask(tables::ALL), b.ask(tables::ALL)).await?;
    let mut both = [(a.name, tables::read(&here)), (b.name, tables::read(&there))];
    let names = [table.to_owned(), format!("public.{table}"), format!("replab.{table}")];
    let full = names.iter().find(|name| both[0].1.contains_key(*name)).unwrap_or(&names[0]);
    let mut of = |n: usize| {
        let (name, all) = &mut both[n];
        all.remove(full).ok_or_else(|| {
            let known: Vec<&str> = all.keys().map(String::as_str).collect();
            Failure(format!("{name} has no ordinary table {full}; it has {}", known.join(", ")))
        })
    };
    let (mine, theirs) = (of(0)?, of(1)?);
    let names = |table: &Table| table.columns.iter().map(|column| column.name.clone()).collect::<BTreeSet<_>>();
    let (mine_has, theirs_has) = (names(&mine), names(&theirs));
    if let Some(column) = mine_has.symmetric_difference(&theirs_has).next() {
        let (has, lacks) = if mine_has.contains(column) { (a.name, b.name) } else { (b.name, a.name) };
        return Err(Failure(format!("{full} has the column {column} on {has}, not on {lacks}")));
    }
    let is_lessons = mine.is_lessons || theirs.is_lessons;
    Ok(Shared { name: full.clone(), columns: mine, is_lessons })
}

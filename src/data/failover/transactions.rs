//! The committed transactions in a part of the WAL, and the rows that they have changed.
//!
//! A commit record doesn't show whether its client got an answer, so these transactions are called *committed*, and not
//! *acknowledged*.

use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use crate::Lsn;
use crate::names::LAB_DATABASE;
use crate::text::{count_with_noun, joined};

/// A count lists this many of its transactions, the latest ones.
pub const MAX_LISTED: usize = 100;
/// A sentence names this many tables.
const MAX_NAMED: usize = 3;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowChanges {
    pub inserted: u64,
    pub updated: u64,
    pub deleted: u64,
}

impl RowChanges {
    pub fn total(self) -> u64 {
        self.inserted + self.updated + self.deleted
    }

    pub fn add(&mut self, other: Self) {
        self.inserted += other.inserted;
        self.updated += other.updated;
        self.deleted += other.deleted;
    }
}

/// The changed rows of one table. Those of a partitioned table are counted for each partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableChanges {
    /// None if its name is unknown.
    pub database: Option<String>,
    /// With its schema. None stands for all of the database's tables whose names are unknown.
    pub table: Option<String>,
    #[serde(flatten)]
    pub rows: RowChanges,
}

impl TableChanges {
    /// Adds these changes to a list that has each table once, in the order of their names.
    pub fn add_to(self, tables: &mut Vec<Self>) {
        match tables.binary_search_by(|other| (&other.database, &other.table).cmp(&(&self.database, &self.table))) {
            Ok(index) => tables[index].rows.add(self.rows),
            Err(index) => tables.insert(index, self),
        }
    }

    /// Such as "public.accounts: 1 inserted, 2 updated".
    pub fn describe(&self) -> String {
        let table = self.table.as_deref().unwrap_or("a table whose name is unknown");
        let database = match self.database.as_deref() {
            Some(LAB_DATABASE) => String::new(),
            Some(name) => format!(" in database {name}"),
            None => " in another database".to_owned(),
        };

        let kinds = [
            (self.rows.inserted, "inserted"),
            (self.rows.updated, "updated"),
            (self.rows.deleted, "deleted"),
        ];
        let changed = kinds.iter().filter(|(rows, _)| *rows > 0);
        let counts = joined(changed.map(|(rows, kind)| format!("{rows} {kind}")), ", ");
        format!("{table}{database}: {counts}")
    }
}

/// Describes the tables with the most changes.
pub fn describe_tables(tables: &[TableChanges]) -> String {
    if tables.is_empty() {
        return "only DDL or TRUNCATE".to_owned();
    }

    let mut tables: Vec<&TableChanges> = tables.iter().collect();
    tables.sort_by_key(|table| std::cmp::Reverse(table.rows.total()));
    let mut parts: Vec<String> = tables.iter().take(MAX_NAMED).map(|table| table.describe()).collect();
    if tables.len() > MAX_NAMED {
        parts.push(format!(
            "and {}",
            count_with_noun((tables.len() - MAX_NAMED) as u64, "more table")
        ));
    }
    parts.join("; ")
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    /// It is only unique within one timeline, because the ids are used again after a fork.
    pub xid: u32,
    /// Where its commit record is.
    pub lsn: Lsn,
    /// When it committed, by the server's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_us: Option<i64>,
    pub tables: Vec<TableChanges>,
    /// The statement that committed it, if that went through the lab and is certain. The model adds it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub statement: Option<String>,
    /// Whether the lab saw the server's answer to that statement.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_acknowledged: bool,
}

/// The default is a count of which nothing is known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TransactionCount {
    /// The transactions that aren't the lab's own.
    pub transactions: u64,
    /// Their rows, without those of catalogs and TOAST tables.
    pub tables: Vec<TableChanges>,
    /// The last [`MAX_LISTED`] of them, the oldest first.
    pub latest: Vec<Transaction>,
    /// The times of the last [`MAX_LISTED`] other commits that aren't the lab's own: those before the fork, those that only
    /// wrote to tables without WAL, and those that `latest` has no room for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unlisted_times_us: Vec<i64>,
    /// The committed writes of the lab's clients.
    pub client_writes: u64,
    /// False if some of the WAL is gone or couldn't be read, so that there may be more.
    pub is_exact: bool,
    /// The unlogged tables of a primary. Their rows are in no WAL, and so on no other server.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unlogged_tables: Vec<String>,
}

impl TransactionCount {
    /// The count of WAL that is known to have no transaction.
    pub fn zero() -> Self {
        Self {
            is_exact: true,
            ..Self::default()
        }
    }

    /// Adds the count of later WAL.
    pub fn add(&mut self, later: Self) {
        self.transactions += later.transactions;
        self.client_writes += later.client_writes;
        self.is_exact &= later.is_exact;
        for table in later.tables {
            table.add_to(&mut self.tables);
        }
        self.unlogged_tables.extend(later.unlogged_tables);
        self.latest.extend(later.latest);

        let dropped = self.latest.drain(..self.latest.len().saturating_sub(MAX_LISTED));
        let unlisted = &mut self.unlisted_times_us;
        unlisted.extend(dropped.filter_map(|transaction| transaction.time_us));
        unlisted.extend(later.unlisted_times_us);
        unlisted.sort_unstable();
        unlisted.drain(..unlisted.len().saturating_sub(MAX_LISTED));
    }

    /// Whether this transaction committed within these times, and no other did, apart from the lab's own.
    pub fn is_only_commit_in(&self, transaction: &Transaction, window_us: &RangeInclusive<i64>) -> bool {
        if !transaction.time_us.is_some_and(|time| window_us.contains(&time)) {
            return false;
        }

        let unlisted = &self.unlisted_times_us;
        let may_have_forgotten_one = unlisted.len() >= MAX_LISTED && unlisted[0] >= *window_us.start();
        let listed = self.latest.iter().filter_map(|other| other.time_us);
        let times = listed.chain(unlisted.iter().copied());
        !may_have_forgotten_one && times.filter(|time| window_us.contains(time)).count() == 1
    }

    pub fn rows(&self) -> u64 {
        self.tables.iter().map(|table| table.rows.total()).sum()
    }

    /// Whether there are transactions that aren't the lab's own, or may be.
    pub fn may_have_transactions(&self) -> bool {
        self.transactions > 0 || !self.is_exact
    }

    /// Whether the server may have rows of the user's that this count doesn't include.
    pub fn may_have_uncounted_rows(&self) -> bool {
        !self.is_exact || !self.unlogged_tables.is_empty()
    }

    /// Whether it has found rows that aren't the lab's own, or may have missed some.
    pub fn may_have_users_rows(&self) -> bool {
        self.transactions > 0 || self.may_have_uncounted_rows()
    }

    /// Whether nobody has committed anything, not even the lab's clients.
    pub fn is_nothing(&self) -> bool {
        self.transactions == 0 && self.client_writes == 0 && !self.may_have_uncounted_rows()
    }

    fn lower_bound_prefix(&self) -> &'static str {
        if self.is_exact { "" } else { "at least " }
    }

    /// Such as "at least 2 committed transactions (public.accounts: 4 updated)". None if there are none.
    pub fn describe_transactions(&self) -> Option<String> {
        let prefix = self.lower_bound_prefix();
        let transactions = count_with_noun(self.transactions, "committed transaction");
        (self.transactions > 0).then(|| format!("{prefix}{transactions} ({})", describe_tables(&self.tables)))
    }

    /// Such as "any rows in the unlogged table public.cache". None if there is no such table.
    pub fn describe_unlogged_rows(&self) -> Option<String> {
        match self.unlogged_tables.as_slice() {
            [] => None,
            [table] => Some(format!("any rows in the unlogged table {table}")),
            [first, ..] => Some(format!("any rows in unlogged tables (such as {first})")),
        }
    }

    /// All that it has found, as the object of "has" or "discards".
    pub fn describe(&self) -> String {
        let has_commits = self.may_have_transactions() || self.client_writes > 0;
        match self.describe_unlogged_rows() {
            None => self.describe_commits(),
            Some(unlogged) if has_commits => format!("{}, and {unlogged}", self.describe_commits()),
            Some(unlogged) => unlogged,
        }
    }

    fn describe_commits(&self) -> String {
        let writes = (self.client_writes > 0).then(|| {
            let writes = count_with_noun(self.client_writes, "write");
            format!("{}{writes} from the lab's clients", self.lower_bound_prefix())
        });
        match (self.describe_transactions(), writes) {
            (Some(transactions), Some(writes)) => format!("{transactions} and {writes}"),
            (Some(transactions), None) => transactions,
            (None, Some(writes)) if self.is_exact => writes,
            (None, Some(writes)) => format!("{writes} and an unknown number of other transactions"),
            (None, None) if self.is_exact => "no committed transaction".to_owned(),
            (None, None) => "an unknown number of transactions".to_owned(),
        }
    }
}

//! The sessions of experiments. None runs a lesson's triggers or functions as a superuser.

use std::collections::HashMap;

use replab_data::NodeName;
use replab_pg::console::{Console, QueryLimits};
use replab_pg::control::ServerError;
use replab_pg::overload;
use replab_pg::secret::Secret;
use replab_pg::sql::test_rows::{self, UserTable};
use replab_pg::sql::{CONTROL_ROLE, LESSON_ROLE, repair_check};

use super::PATIENCE;
use crate::{Context, Failure, Result};

/// How often each hash occurs among a table's rows.
#[derive(Debug, Default)]
pub(super) struct RowHashes(HashMap<String, u64>);

impl RowHashes {
    pub(super) fn count_of(&self, hash: &str) -> u64 {
        self.0.get(hash).copied().unwrap_or(0)
    }

    /// Forgets the rows that a later reading of the same table no longer has.
    pub(super) fn keep_those_in(&mut self, later: &Self) {
        for (hash, count) in &mut self.0 {
            *count = later.count_of(hash).min(*count);
        }
    }

    /// How many of these rows the copy lacks.
    pub(super) fn missing_in(&self, copy: &Self) -> u64 {
        let missing = self
            .0
            .iter()
            .map(|(hash, count)| count.saturating_sub(copy.count_of(hash)));
        missing.sum()
    }
}

pub(super) struct TestSession {
    pub node: NodeName,
    console: Console,
}

impl TestSession {
    /// A session with the defaults of this role and database.
    pub(super) async fn log_in(lab: &Context, node: &NodeName, role: (&str, &Secret), database: &str) -> Result<Self> {
        let control = lab.control_connection(node)?;
        let login = overload::timeout(PATIENCE, control.open_console_as(role, database)).await;
        Ok(Self {
            node: node.clone(),
            console: login.map_err(|_| Failure::Other(format!("{node} isn't responding")))??,
        })
    }

    /// A session for a database's tables. Wherever a lesson can create anything, it has only the lesson's rights.
    pub(super) async fn for_tables(lab: &Context, node: &NodeName, database: &str) -> Result<Self> {
        let control = lab.control_connection(node)?.with_long_timeout();
        let role = if control.has_row(&repair_check::is_open_to_lessons(database)).await? {
            (LESSON_ROLE, &lab.passwords.lesson)
        } else {
            (CONTROL_ROLE, &lab.passwords.control)
        };

        let mut session = Self::log_in(lab, node, role, database).await?;
        session.values(test_rows::SESSION).await?;
        Ok(session)
    }

    /// The tables of a database. They are read in a new session, whose `search_path` no trigger can have changed.
    pub(super) async fn tables(lab: &Context, node: &NodeName, database: &str) -> Result<Vec<UserTable>> {
        let mut session = Self::for_tables(lab, node, database).await?;
        let rows = session.values(test_rows::USER_TABLES).await?;
        let tables: Result<_, _> = rows.iter().map(|json| serde_json::from_str(json)).collect();
        tables.map_err(|why| Failure::Other(format!("can't list the tables on {node}: {why}")))
    }

    /// All values of the last result, row by row.
    pub(super) async fn values(&mut self, statements: &str) -> Result<Vec<String>> {
        let answer = self.run(statements).await?;
        answer.map_err(|error| self.failure(&error))
    }

    /// Whether a query gives true. A value that a type refuses (SQLSTATE class 22) counts as false.
    pub(super) async fn is_true_without_data_error(&mut self, query: &str) -> Result<bool> {
        match self.run(query).await? {
            Ok(values) => Ok(values == ["t"]),
            Err(error) if error.code.starts_with("22") => Ok(false),
            Err(error) => Err(self.failure(&error)),
        }
    }

    fn failure(&self, error: &ServerError) -> Failure {
        Failure::Other(format!("on {}, {error}", self.node))
    }

    /// The outer error means that the server didn't answer.
    async fn run(&mut self, statements: &str) -> Result<Result<Vec<String>, ServerError>> {
        let limits = QueryLimits {
            rows: usize::MAX,
            value: usize::MAX,
            time: overload::extended(PATIENCE * 2),
        };

        let node = &self.node;
        match self.console.run(statements, limits).await?.results() {
            Ok(mut results) => Ok(Ok(results.pop().into_iter().flatten().flatten().flatten().collect())),
            Err(Some(error)) => Ok(Err(*error)),
            Err(None) => Err(Failure::Other(format!("{node} isn't responding"))),
        }
    }

    /// The two values of a statement's only row.
    pub(super) async fn pair(&mut self, statement: &str) -> Result<[String; 2]> {
        let values = self.values(statement).await?;
        let pair = values.try_into();
        pair.map_err(|_| Failure::Other(format!("a statement on {} returned no row", self.node)))
    }

    pub(super) async fn hashes(&mut self, table: &UserTable) -> Result<RowHashes> {
        let mut hashes = RowHashes::default();
        for hash in self.values(&table.select_hashes()).await? {
            *hashes.0.entry(hash).or_default() += 1;
        }
        Ok(hashes)
    }
}

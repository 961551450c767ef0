//! Installs, reads and removes the audit table of an exam, whose SQL is in [`sql`].

pub mod sql;

use std::time::Duration;

use replab_pg::connect::PgConnection;
use replab_pg::control::{Control, ControlError};
use replab_pg::sql::{CONTROL_ROLE, SESSION};
use tokio_postgres::Row;
use tokio_postgres::types::ToSql;

use crate::changes::{Operation, RowChanges};

/// The time for logging in and running one request.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The audit table in one database of one server.
#[derive(Debug)]
pub struct Audit<'a> {
    /// The server's control connection, for its address and password.
    pub server: Control,
    pub database: &'a str,
}

impl Audit<'_> {
    /// Starts to record the changes of all tables. Earlier records are dropped.
    pub async fn install(&self) -> Result<(), ControlError> {
        self.execute(&sql::install()).await
    }

    /// Leaves the database as it was before [`Self::install`].
    pub async fn remove(&self) -> Result<(), ControlError> {
        self.execute(&sql::remove()).await
    }

    /// Whether changes are recorded in this database.
    pub async fn is_installed(&self) -> Result<bool, ControlError> {
        Ok(!self.query(sql::IS_INSTALLED, &[]).await?.is_empty())
    }

    /// The table and the name of each column whose changes are recorded.
    pub async fn columns(&self) -> Result<Vec<(String, String)>, ControlError> {
        let rows = self.query(sql::COLUMNS, &[]).await?;
        rows.iter().map(|row| Ok((row.try_get(0)?, row.try_get(1)?))).collect()
    }

    /// Waits until the server's subscribers have its changes, for 10 s at most.
    pub async fn wait_for_subscribers(&self) -> Result<(), ControlError> {
        self.execute(sql::WAIT_FOR_SUBSCRIBERS).await
    }

    /// What the statements with these IDs have committed on this server, in order.
    pub async fn read_changes(&self, statements: &[String]) -> Result<Vec<RowChanges>, ControlError> {
        let read = |row: &Row| {
            let operation = match row.try_get(2)? {
                "INSERT" => Operation::Insert,
                "UPDATE" => Operation::Update,
                "DELETE" => Operation::Delete,
                _ => Operation::Truncate,
            };
            Ok::<_, ControlError>(RowChanges {
                statement: row.try_get(0)?,
                table: row.try_get(1)?,
                operation,
                old: row.try_get(3)?,
                new: row.try_get(4)?,
                epoch_seconds: row.try_get(5)?,
                generated: row.try_get(6)?,
                columns: row.try_get(7)?,
            })
        };

        let rows = self.query(sql::CHANGES, &[&statements]).await?;
        rows.iter().map(read).collect()
    }

    async fn query(&self, query: &str, parameters: &[&(dyn ToSql + Sync)]) -> Result<Vec<Row>, ControlError> {
        let work = async { Ok(self.connect().await?.query(query, parameters).await?) };
        tokio::time::timeout(TIMEOUT, work)
            .await
            .unwrap_or(Err(ControlError::Timeout(TIMEOUT)))
    }

    async fn execute(&self, statements: &str) -> Result<(), ControlError> {
        let work = async { Ok(self.connect().await?.batch_execute(statements).await?) };
        tokio::time::timeout(TIMEOUT, work)
            .await
            .unwrap_or(Err(ControlError::Timeout(TIMEOUT)))
    }

    async fn connect(&self) -> Result<PgConnection, ControlError> {
        let address = self.server.address();
        let log_in = |password| async move {
            PgConnection::open(address, (CONTROL_ROLE, &password), self.database, "replab exam")
                .await
                .map_err(|why| ControlError::from_connect_error(address, why))
        };
        let client = self.server.try_passwords(log_in).await?;
        client.batch_execute(SESSION).await?;
        Ok(client)
    }
}

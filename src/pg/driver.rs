//! An application-style client: tokio-postgres with a lesson's privileges. `compare` uses it for measurements.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};
use futures_util::{SinkExt as _, pin_mut};
pub use tokio_postgres::Statement;

use crate::connect::PgConnection;
use crate::control::ControlError;
use crate::secret::Secret;
use crate::sql::{self, compare};

/// Logging in over a long distance may take this long.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);

/// A logged-in client. Dropping it ends the connection.
#[derive(Debug)]
pub struct Driver(PgConnection);

/// Methods to write or read 100 rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Technique {
    Single,
    Transaction,
    Prepared,
    Pipelined,
    MultiRow,
    Copy,
    NPlusOne,
    Join,
}

/// Each method with its name in conditions and its name on the screen.
pub const TECHNIQUES: [(Technique, &str, &str); 8] = [
    (Technique::Single, "inserts", "100 INSERTs"),
    (Technique::Transaction, "one_transaction", "in 1 transaction"),
    (Technique::Prepared, "prepared_inserts", "prepared"),
    (Technique::Pipelined, "pipelined_inserts", "pipelined"),
    (Technique::MultiRow, "one_insert", "1 INSERT"),
    (Technique::Copy, "copy", "COPY"),
    (Technique::NPlusOne, "many_selects", "101 SELECTs"),
    (Technique::Join, "one_join", "1 join"),
];

impl Driver {
    /// Connects and logs in, and sets `synchronous_commit` for the session.
    pub async fn connect(
        address: SocketAddr,
        password: &Secret,
        synchronous_commit: &str,
    ) -> Result<Self, ControlError> {
        let login = PgConnection::open(address, (sql::LESSON_ROLE, password), sql::DATABASE, "replab compare");
        let connected = tokio::time::timeout(LOGIN_TIMEOUT, login)
            .await
            .map_err(|_| ControlError::Timeout(LOGIN_TIMEOUT))?;
        let driver = Self(connected.map_err(|why| ControlError::from_connect_error(address, why))?);
        driver.run(&sql::set_synchronous_commit(synchronous_commit)).await?;
        Ok(driver)
    }

    /// Runs statements that return nothing.
    async fn run(&self, text: &str) -> Result<(), ControlError> {
        Ok(self.0.batch_execute(text).await?)
    }

    pub async fn prepare(&self, text: &str) -> Result<Statement, ControlError> {
        Ok(self.0.prepare(text).await?)
    }

    /// Runs a prepared statement with two numbers. Returns how many rows it returned or changed. Measurements call
    /// it in a loop, so its future is boxed to keep it in this optimised crate.
    pub fn execute<'a>(
        &'a self,
        statement: &'a Statement,
        numbers: [i32; 2],
    ) -> BoxFuture<'a, Result<u64, ControlError>> {
        Box::pin(async move { Ok(self.0.execute(statement, &[&numbers[0], &numbers[1]]).await?) })
    }

    /// Writes or reads 100 rows with this method. Returns the statement that it prepared, if any: dropping it sends one
    /// more message.
    pub async fn run_technique(&self, technique: Technique) -> Result<Option<Statement>, ControlError> {
        match technique {
            Technique::Single => self.execute_per_row(compare::insert_row).await?,
            Technique::Transaction => {
                self.run("BEGIN").await?;
                self.execute_per_row(compare::insert_row).await?;
                self.run("COMMIT").await?;
            }
            Technique::Prepared => {
                let insert = self.prepare(compare::INSERT).await?;
                for row in 0..compare::ROWS {
                    self.execute(&insert, [0, row]).await?;
                }
                return Ok(Some(insert));
            }
            Technique::Pipelined => {
                let insert = self.prepare(compare::INSERT).await?;
                try_join_all((0..compare::ROWS).map(|row| self.execute(&insert, [0, row]))).await?;
                return Ok(Some(insert));
            }
            Technique::MultiRow => self.run(&compare::insert_all()).await?,
            Technique::Copy => {
                let copy = self.prepare(compare::COPY).await?;
                let sink = self.0.copy_in(&copy).await?;
                pin_mut!(sink);
                sink.send(bytes::Bytes::from(compare::copy_data())).await?;
                sink.finish().await?;
                return Ok(Some(copy));
            }
            Technique::NPlusOne => {
                self.run(compare::PARENTS).await?;
                self.execute_per_row(compare::select_child_row).await?;
            }
            Technique::Join => self.run(compare::JOIN).await?,
        }
        Ok(None)
    }

    /// One statement for each row, each after the answer to the one before.
    async fn execute_per_row(&self, sql_for_row: fn(i32) -> String) -> Result<(), ControlError> {
        for row in 0..compare::ROWS {
            self.run(&sql_for_row(row)).await?;
        }
        Ok(())
    }
}

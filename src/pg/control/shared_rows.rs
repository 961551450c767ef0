//! The rows that groups share, on one server.

use std::time::Duration;

use replab_data::primaries::row_changes::WriterChanges;
use replab_data::{NodeName, escape_control_chars};
use tokio::time::{Instant, sleep};
use tokio_postgres::{Error, Row};

use crate::control::{Control, ControlError};
use crate::sql::shared_rows;

const QUERY_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause between two changes of one client.
const UPDATE_INTERVAL: Duration = Duration::from_millis(10);

impl Control {
    /// Changes these rows in turn for `length`, on a connection of its own. Returns how many changes were made and how
    /// many were refused.
    pub async fn update_rows_for_duration(
        &self,
        ids: &[i32],
        writer: &NodeName,
        length: Duration,
    ) -> Result<(u64, u64), ControlError> {
        self.with_dedicated_session(length + QUERY_TIMEOUT, async |session| {
            let end = Instant::now() + length;
            let mut applied = 0;
            let mut refused = 0;
            for id in ids.iter().cycle() {
                if Instant::now() >= end {
                    break;
                }

                match session.execute_batch(&shared_rows::update(*id, writer)).await {
                    Ok(()) => applied += 1,
                    Err(error) if error.sqlstate() == Some(shared_rows::REFUSED) => refused += 1,
                    Err(error) => return Err(error),
                }
                sleep(UPDATE_INTERVAL).await;
            }

            Ok((applied, refused))
        })
        .await
    }

    /// The changes of these rows from which no row here descends, by their versions' names.
    pub async fn lost_version_names(&self, ids: &[i32]) -> Result<Vec<String>, ControlError> {
        self.with_dedicated_session(QUERY_TIMEOUT, async |session| {
            session.query_first_column(&shared_rows::lost(ids)).await
        })
        .await
    }

    /// How often these rows were changed, by their own counters and by the journal.
    pub async fn count_row_changes(&self, ids: &[i32]) -> Result<[u64; 2], ControlError> {
        let found = self.query_value::<String>(&shared_rows::counted(ids)).await?;
        let numbers: Vec<u64> = found.split(' ').filter_map(|n| n.parse().ok()).collect();
        <[u64; 2]>::try_from(numbers).map_err(|_| ControlError::Malformed("no count".to_owned()))
    }

    /// How many changes of each server have arrived here, and how many of them are lost.
    pub async fn changes_per_writer(&self) -> Result<Vec<WriterChanges>, ControlError> {
        self.with_dedicated_session(QUERY_TIMEOUT, async |session| {
            session
                .query_mapped_rows(shared_rows::WRITTEN, parse_writer_changes)
                .await
        })
        .await
    }

    /// Writes a marker after all that was written here, and returns it.
    pub async fn write_catch_up_token(&self, sender: &NodeName) -> Result<String, ControlError> {
        self.query_value(&shared_rows::write_marker(sender.as_str())).await
    }

    /// Whether this marker has arrived here.
    pub async fn has_catch_up_token(&self, sender: &NodeName, token: &str) -> Result<bool, ControlError> {
        self.has_row(&shared_rows::has_marker(sender.as_str(), token)).await
    }
}

fn parse_writer_changes(row: &Row) -> Result<WriterChanges, Error> {
    let number = |column| row.try_get(column).map(i64::unsigned_abs);
    Ok(WriterChanges {
        writer: escape_control_chars(row.try_get(0)?),
        changes: number(1)?,
        lost: number(2)?,
    })
}

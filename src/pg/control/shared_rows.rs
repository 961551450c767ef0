//! The rows that groups share, on one server.

use std::time::Duration;

use tokio::time::{Instant, sleep};
use tokio_postgres::{Error, Row};

use crate::model::primaries::row_changes::WriterChanges;
use crate::model::primaries::shared_rows::SharedRow;
use crate::model::{NodeName, safe_text};
use crate::pg::control::{Control, ControlError};
use crate::pg::sql::shared_rows;

const QUERY_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause between two changes of one client.
const UPDATE_INTERVAL: Duration = Duration::from_millis(10);

impl Control {
    pub async fn items(&self) -> Result<Vec<SharedRow>, ControlError> {
        self.call(async |session| session.rows(shared_rows::ALL, item).await).await
    }

    /// Changes these rows in turn for `length`, on a connection of its own. Returns how many changes were made and how many were refused.
    pub async fn change_for(
        &self,
        ids: &[i32],
        writer: &NodeName,
        length: Duration,
    ) -> Result<(u64, u64), ControlError> {
        self.call_dedicated(length + QUERY_TIMEOUT, async |session| {
            let (end, mut applied, mut refused) = (Instant::now() + length, 0, 0);
            for id in ids.iter().cycle().take_while(|_| Instant::now() < end) {
                match session.batch(&shared_rows::update(*id, writer)).await {
                    Err(error) if error.code() == Some(shared_rows::REFUSED) => refused += 1,
                    changed => changed.map(|()| applied += 1)?,
                }
                sleep(UPDATE_INTERVAL).await;
            }
            Ok((applied, refused))
        })
        .await
    }

    /// The changes of these rows from which no row here descends, by their versions' names.
    pub async fn lost_changes(&self, ids: &[i32]) -> Result<Vec<String>, ControlError> {
        self.call_dedicated(QUERY_TIMEOUT, async |session| session.texts(&shared_rows::lost(ids)).await).await
    }

    /// How often these rows were changed, by their own counters and by the journal.
    pub async fn counted(&self, ids: &[i32]) -> Result<[u64; 2], ControlError> {
        let found = self.query_value::<String>(&shared_rows::counted(ids)).await?;
        let numbers: Vec<u64> = found.split(' ').filter_map(|n| n.parse().ok()).collect();
        <[u64; 2]>::try_from(numbers).map_err(|_| ControlError::Malformed("no count".to_owned()))
    }

    /// How many changes of each server have arrived here, and how many of them are lost.
    pub async fn written(&self) -> Result<Vec<WriterChanges>, ControlError> {
        self.call_dedicated(QUERY_TIMEOUT, async |session| session.rows(shared_rows::WRITTEN, written).await).await
    }

    /// Writes a marker after all that was written here, and returns it.
    pub async fn write_marker(&self, sender: &NodeName) -> Result<String, ControlError> {
        self.query_value(&shared_rows::write_marker(sender.as_str())).await
    }

    /// Whether this marker has arrived here.
    pub async fn has_marker(&self, sender: &NodeName, mark: &str) -> Result<bool, ControlError> {
        self.has_row(&shared_rows::has_marker(sender.as_str(), mark)).await
    }

    /// Changes rows on this server only, without replicating them. Has a connection of its own, because the session gets an origin.
    pub async fn repair(&self, text: &str) -> Result<(), ControlError> {
        self.call_dedicated(QUERY_TIMEOUT, async |session| {
            for text in shared_rows::SET_UP_ORIGIN.into_iter().chain([text]) {
                session.batch(text).await?;
            }
            Ok(())
        })
        .await
    }
}

fn written(row: &Row) -> Result<WriterChanges, Error> {
    let number = |column| row.try_get(column).map(i64::unsigned_abs);
    Ok(WriterChanges { writer: safe_text(row.try_get(0)?), changes: number(1)?, lost: number(2)? })
}

fn item(row: &Row) -> Result<SharedRow, Error> {
    let text = |column| row.try_get(column).map(safe_text);
    let maybe = |column| Ok::<_, Error>(row.try_get::<_, Option<&str>>(column)?.map(safe_text));
    Ok(SharedRow {
        id: row.try_get(0)?,
        value: text(1)?,
        writer: text(2)?,
        version: text(3)?,
        made_from: maybe(4)?,
        code: maybe(5)?,
        deleted: row.try_get(6)?,
        at: text(7)?,
        changed: row.try_get(8)?,
        home: text(9)?,
        added: maybe(10)?,
    })
}

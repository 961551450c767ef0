//! One session of the control role, and its prepared statements. They are prepared when first needed, because a server that has just started has
//! much to read for them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::OnceCell;
use tokio_postgres::{Client, Error, Row, SimpleQueryMessage, Statement, ToStatement};

use super::ControlError;
use crate::model::archive::ArchiveMode;
use crate::model::nodes::recovery::RecoveryTarget;
use crate::model::nodes::setup::{DataCopy, Source};
use crate::model::{Lsn, escape_control_chars, lock_ignoring_poison};
use crate::pg::connect::PgConnection;
use crate::pg::secret::Secret;
use crate::pg::sql;

#[derive(Debug)]
pub(super) struct ControlSession {
    pub(super) client: PgConnection,
    prepared: OnceCell<PreparedStatements>,
    /// For subscriptions and heartbeats: only where groups subscribe to each other.
    subscribed: OnceCell<(Statement, Statement)>,
    /// Only where `archive_mode` isn't off.
    archiver: OnceCell<Statement>,
    cache: Mutex<SampleCache>,
}

/// State cached between samples, so that the next one needs only one round trip.
#[derive(Debug, Default)]
pub(super) struct SampleCache {
    pub(super) identity: Option<ServerIdentity>,
    /// When the server had last read its files, and what they said.
    pub(super) loaded: Option<(i64, LoadedSettings)>,
    /// The timeline that the server last wrote, and where that forked off.
    pub(super) fork: Option<(u32, Option<Lsn>)>,
    pub(super) names: SenderNames,
    /// Whether the last sample's timeline was only that of the [`ServerIdentity`].
    pub(super) timeline_is_inferred: bool,
    pub(super) samples: u32,
}

/// Settings that are read once after each reload.
#[derive(Clone, Debug)]
pub(super) struct LoadedSettings {
    /// The default of `synchronous_commit`.
    pub(super) level: String,
    /// Where the server streams from, if it is a standby.
    pub(super) source: Source,
    pub(super) apply_delay_ms: Option<u64>,
    pub(super) recovery_target: Option<RecoveryTarget>,
    pub(super) archive_mode: ArchiveMode,
    pub(super) has_restore_command: bool,
}

/// Names of WAL senders, by process id.
pub(super) type SenderNames = BTreeMap<i32, String>;

#[derive(Debug)]
pub(super) struct TableStatements {
    pub(super) marker: Statement,
    pub(super) beat: Statement,
}

impl ControlSession {
    pub(super) async fn connect(address: SocketAddr, password: &Secret, limit: Duration) -> Result<Self, ControlError> {
        let work = async {
            match Self::log_in(address, password, sql::DATABASE).await {
                // 3D000: a server that wasn't created from the template has no database `lab`.
                Err(error) if error.sqlstate() == Some("3D000") => {
                    Self::log_in(address, password, sql::MAINTENANCE_DATABASE).await
                }
                done => done,
            }
        };
        tokio::time::timeout(limit, work).await.unwrap_or_else(|_| {
            Err(ControlError::Connect(
                address,
                format!("no answer within {} ms", limit.as_millis()),
            ))
        })
    }

    pub(super) async fn log_in(address: SocketAddr, password: &Secret, database: &str) -> Result<Self, ControlError> {
        let client = PgConnection::open(address, (sql::CONTROL_ROLE, password), database, sql::CONTROL_NAME).await;
        let client = client.map_err(|why| ControlError::from_connect_error(address, why))?;
        client.batch_execute(sql::SESSION).await?;
        Ok(Self {
            client,
            prepared: OnceCell::new(),
            subscribed: OnceCell::new(),
            archiver: OnceCell::new(),
            cache: Mutex::default(),
        })
    }

    pub(super) async fn execute_batch(&self, statements: &str) -> Result<(), ControlError> {
        Ok(self.client.batch_execute(statements).await?)
    }

    pub(super) async fn query_first_column(&self, query: &str) -> Result<Vec<String>, ControlError> {
        let answers = self.client.simple_query(query).await?;
        let rows = answers.iter().filter_map(|answer| match answer {
            SimpleQueryMessage::Row(row) => row.get(0).map(escape_control_chars),
            _ => None,
        });
        Ok(rows.collect())
    }

    /// The rows of a query, each as `read` turns it.
    pub(super) async fn query_mapped_rows<T>(
        &self,
        query: &(impl ToStatement + ?Sized),
        read: fn(&Row) -> Result<T, Error>,
    ) -> Result<Vec<T>, ControlError> {
        Ok(self
            .client
            .query(query, &[])
            .await?
            .iter()
            .map(read)
            .collect::<Result<_, _>>()?)
    }

    pub(super) fn cache(&self) -> MutexGuard<'_, SampleCache> {
        lock_ignoring_poison(&self.cache)
    }

    pub(super) async fn prepared_statements(&self) -> Result<&PreparedStatements, ControlError> {
        Ok(self
            .prepared
            .get_or_try_init(|| PreparedStatements::new(&self.client))
            .await?)
    }

    pub(super) async fn subscription_statements(&self) -> Result<&(Statement, Statement), ControlError> {
        let prepare =
            async || tokio::try_join!(self.client.prepare(sql::SUBSCRIPTIONS), self.client.prepare(sql::BEATS));
        Ok(self.subscribed.get_or_try_init(prepare).await?)
    }

    pub(super) async fn archiver_statement(&self) -> Result<&Statement, ControlError> {
        Ok(self
            .archiver
            .get_or_try_init(|| self.client.prepare(sql::archive::ARCHIVER))
            .await?)
    }

    pub(super) fn is_alive(&self) -> bool {
        !self.client.is_closed() && !self.client.task.is_finished()
    }

    pub(super) fn close(&self) {
        self.client.task.abort();
    }

    /// Makes the next sample read everything again: something was changed.
    pub(super) fn invalidate_cache(&self) {
        let cache = &mut *self.cache();
        (cache.identity, cache.names, cache.samples) = (None, SenderNames::new(), 0);
    }
}

#[derive(Debug)]
pub(super) struct PreparedStatements {
    pub(super) sample: Statement,
    pub(super) identity: Statement,
    pub(super) default_level: Statement,
    pub(super) sender_names: Statement,
    /// None on a server without the lab's tables.
    pub(super) tables: Option<TableStatements>,
}

impl PreparedStatements {
    async fn new(client: &Client) -> Result<Self, Error> {
        let (has_tables, sample, identity, default_level, sender_names) = tokio::try_join!(
            client.query_one(sql::HAS_TABLES, &[]),
            client.prepare(sql::SAMPLE),
            client.prepare(sql::IDENTITY),
            client.prepare(sql::DEFAULT_SYNCHRONOUS_COMMIT),
            client.prepare(sql::SENDER_NAMES),
        )?;
        let tables = if has_tables.try_get(0)? {
            let (marker, beat) = tokio::try_join!(client.prepare(sql::MARKER), client.prepare(sql::BEAT))?;
            Some(TableStatements { marker, beat })
        } else {
            None
        };
        Ok(Self {
            sample,
            identity,
            default_level,
            sender_names,
            tables,
        })
    }
}

/// What can't change while a server runs, except a standby's timeline without a stream. Read once: the control file's functions read a file.
#[derive(Clone, Debug)]
pub(super) struct ServerIdentity {
    pub(super) system_identifier: u64,
    pub(super) start_epoch_us: i64,
    /// The timeline by its files: of the last checkpoint, the one that recovery must at least reach, or that of the received WAL.
    pub(super) timeline: u32,
    pub(super) limits: Option<[u64; 5]>,
    pub(super) marker: Option<String>,
    pub(super) copy: Option<DataCopy>,
    /// The timeline of its base backup, if it has a `restore_command` and no `standby.signal`.
    pub(super) restored_timeline: Option<u32>,
}

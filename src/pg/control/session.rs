//! One session of the control role, and its prepared statements. They are prepared when first needed, because a server
//! that has just started has much to read for them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Mutex, MutexGuard};
use std::time::{Instant, SystemTime};

use replab_data::archive::ArchiveMode;
use replab_data::nodes::recovery::RecoveryTarget;
use replab_data::nodes::sample::NodeSettings;
use replab_data::nodes::setup::{DataCopy, Source};
use replab_data::work::commit_level::DefaultLevel;
use replab_data::{Lsn, escape_control_chars, lock_ignoring_poison};
use tokio::sync::OnceCell;
use tokio_postgres::{Client, Error, Row, SimpleQueryMessage, Statement, ToStatement};

use super::ControlError;
use super::login_probe::LoginProbe;
use crate::connect::PgConnection;
use crate::secret::Secret;
use crate::sql;

#[derive(Debug)]
pub(super) struct ControlSession {
    pub(super) client: PgConnection,
    pub(super) database: String,
    prepared: OnceCell<PreparedStatements>,
    /// Statements that only some servers need, by their text.
    on_demand: Mutex<BTreeMap<&'static str, Statement>>,
    cache: Mutex<SampleCache>,
}

/// State cached between samples, so that the next one needs only one round trip.
#[derive(Debug, Default)]
pub(super) struct SampleCache {
    pub(super) identity: Option<ServerIdentity>,
    /// When the server had last read its files, and what they said.
    pub(super) loaded: Option<(SystemTime, LoadedSettings)>,
    pub(super) login_probe: Option<LoginProbe>,
    /// The timeline that the server last wrote, and where that forked off.
    pub(super) fork: Option<(u32, Option<Lsn>)>,
    pub(super) names: SenderNames,
    /// Whether the last sample's timeline was only that of the [`ServerIdentity`].
    pub(super) timeline_is_inferred: bool,
    pub(super) samples: u32,
    /// The timeline that the server writes; None until it has been seen as a primary.
    pub(super) written_timeline: Option<u32>,
    /// When the server was last seen without subscriptions. None if it has some, or wasn't asked.
    pub(super) no_subscriptions_at: Option<Instant>,
    /// When the level of the clients' role or database was last read, and what it was.
    pub(super) login_level: Option<(Instant, Option<DefaultLevel>)>,
}

/// Settings that are read once after each reload.
#[derive(Clone, Debug)]
pub(super) struct LoadedSettings {
    pub(super) node: NodeSettings,
    /// Where the server streams from, if it is a standby.
    pub(super) source: Source,
    pub(super) apply_delay_ms: Option<u64>,
    pub(super) recovery_target: Option<RecoveryTarget>,
    pub(super) archive_mode: ArchiveMode,
    pub(super) has_restore_command: bool,
    pub(super) pending_restart: Vec<String>,
    pub(super) lacks_hint_logging: bool,
}

/// Names of WAL senders, by process id.
pub(super) type SenderNames = BTreeMap<i32, String>;

impl ControlSession {
    pub(super) async fn log_in(address: SocketAddr, password: &Secret, database: &str) -> Result<Self, ControlError> {
        let client = PgConnection::open(address, (sql::CONTROL_ROLE, password), database, sql::CONTROL_NAME).await;
        let client = client.map_err(|why| ControlError::from_connect_error(address, why))?;
        client.batch_execute(sql::SESSION).await?;
        Ok(Self {
            client,
            database: database.to_owned(),
            prepared: OnceCell::new(),
            on_demand: Mutex::default(),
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
        let rows = self.client.query(query, &[]).await?;
        Ok(rows.iter().map(read).collect::<Result<_, _>>()?)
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

    /// This statement, prepared at its first use.
    pub(super) async fn statement(&self, text: &'static str) -> Result<Statement, ControlError> {
        if let Some(known) = lock_ignoring_poison(&self.on_demand).get(text) {
            return Ok(known.clone());
        }

        let prepared = self.client.prepare(text).await?;
        lock_ignoring_poison(&self.on_demand).insert(text, prepared.clone());
        Ok(prepared)
    }

    pub(super) fn is_alive(&self) -> bool {
        !self.client.is_closed() && !self.client.task.is_finished()
    }

    /// Makes the next sample read everything again: something was changed.
    pub(super) fn invalidate_cache(&self) {
        let cache = &mut *self.cache();
        cache.identity = None;
        cache.names.clear();
        cache.samples = 0;
        cache.no_subscriptions_at = None;
    }
}

#[derive(Debug)]
pub(super) struct PreparedStatements {
    pub(super) identity: Statement,
    pub(super) loaded_settings: Statement,
    pub(super) sender_names: Statement,
    /// None on a server without the lab's tables.
    pub(super) marker: Option<Statement>,
}

impl PreparedStatements {
    async fn new(client: &Client) -> Result<Self, Error> {
        let (has_tables, identity, loaded_settings, sender_names) = tokio::try_join!(
            client.query_one(sql::HAS_TABLES, &[]),
            client.prepare(sql::IDENTITY),
            client.prepare(sql::LOADED_SETTINGS),
            client.prepare(sql::SENDER_NAMES),
        )?;

        let marker = if has_tables.try_get(0)? {
            Some(client.prepare(sql::MARKER).await?)
        } else {
            None
        };

        Ok(Self {
            identity,
            loaded_settings,
            sender_names,
            marker,
        })
    }
}

/// What can't change while a server runs, except a standby's timeline without a stream. Read once: the control file's
/// functions read a file.
#[derive(Clone, Debug)]
pub(super) struct ServerIdentity {
    pub(super) system_identifier: u64,
    pub(super) start_epoch_us: i64,
    pub(super) checkpoint: Lsn,
    /// The timeline by its files: of the last checkpoint, the one that recovery must at least reach, or that of the
    /// received WAL.
    pub(super) timeline: u32,
    pub(super) limits: Option<[u64; 5]>,
    pub(super) marker: Option<String>,
    pub(super) copy: Option<DataCopy>,
    /// The timeline of its base backup, if it has a `restore_command` and no `standby.signal`.
    pub(super) restored_timeline: Option<u32>,
}

//! The lab's own connection to one server, as role `replab`.
//!
//! - Every call has a deadline. A call that misses it discards the connection: its statement may still run (a frozen
//!   server hangs its clients; docs/reference/facts.md).
//! - The session has `synchronous_commit = local`, so none of the lab's own statements ever waits for a standby.
//! - It connects when first needed. During the backoff after a failure, calls fail at once with the last reason.
//! - Slow operations (CHECKPOINT, reading all writes) use a separate connection, so that sampling continues.

mod archive;
mod commands;
mod error;
mod file_edits;
mod inspection;
mod lab_database;
mod login_level;
mod login_probe;
mod record;
mod relations;
mod sample;
mod session;
mod setup;
mod shared_rows;
mod subscriptions;

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use replab_data::lock_ignoring_poison;
use session::ControlSession;
use tokio::sync::Mutex as AsyncMutex;

use super::secret::Secret;
use crate::overload;
use crate::polling::Polling;

pub use error::{ControlError, ServerError};
pub use inspection::SubscriptionReading;
pub use login_probe::{ApplicationLogin, LoginFailure};
pub use record::sanitized_statement;
pub use relations::{DatabaseCatalog, Relation};
pub use setup::parse_backup_label;

/// How long a call may take.
const CALL_TIMEOUT: Duration = Duration::from_secs(2);
const LONG_CALL_TIMEOUT: Duration = Duration::from_secs(20);
/// How long connecting may take, log-in included.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The connect timeout for slow operations: a loaded machine is slow to open a session, and they aren't retried.
const LONG_CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// More frequent attempts would slow the server's startup: each one forks a process.
const RETRY_INTERVAL: Duration = Duration::from_millis(10);
/// A server that has no free connection slot for this long is up, and serves others.
const SERVER_FULL_GRACE: Duration = Duration::from_secs(3);
const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// A server logs each login that it refuses. So the longer it has been refusing, the longer the pause, up to this.
const REFUSED_BACKOFF_MAX: Duration = Duration::from_secs(30);

/// One server's control connection. Cheap to clone; the clones share the connection.
#[derive(Clone, Debug)]
pub struct Control {
    shared: Arc<ControlInner>,
    deadline: Duration,
}

#[derive(Debug)]
struct ControlInner {
    /// Held only briefly.
    access: Mutex<ConnectParams>,
    /// Locked while connecting, so that two callers don't both connect.
    state: AsyncMutex<ConnectionState>,
    /// It outlasts a session, because people often restart a server right after an edit.
    files: Mutex<Option<file_edits::FileHistory>>,
}

#[derive(Debug)]
struct ConnectParams {
    address: SocketAddr,
    /// Passwords in the order to be tried: the one that worked last comes first.
    passwords: Vec<Secret>,
    /// Whether the server had no database `lab` when it was last asked.
    lacks_lab_database: bool,
    application: Option<ApplicationLogin>,
}

#[derive(Debug, Default)]
struct ConnectionState {
    session: Option<Arc<ControlSession>>,
    /// There is no new attempt before this time. Until then calls fail with this reason.
    wait: Option<(Instant, ControlError)>,
    backoff: Duration,
    refused_since: Option<Instant>,
}

impl ConnectionState {
    fn back_off(&mut self, error: &ControlError) {
        self.backoff = (self.backoff * 2).clamp(BACKOFF_MIN, BACKOFF_MAX);

        // Nothing announces that a connection slot has become free.
        let is_refused = error.sqlstate().is_some() && !error.is_too_many_connections();
        let refused_for = if is_refused {
            self.refused_since.get_or_insert_with(Instant::now).elapsed()
        } else {
            self.refused_since = None;
            Duration::ZERO
        };
        let pause = (refused_for / 2).clamp(self.backoff, REFUSED_BACKOFF_MAX);
        self.wait = Some((Instant::now() + pause, error.clone()));
    }
}

impl Control {
    /// Connects to `address` when first needed. `passwords` are those of role `replab`, tried in order. For a copy of
    /// the template they are the template's key and the lab's password (see [`secret`](super::secret)).
    pub fn new(address: SocketAddr, passwords: Vec<Secret>) -> Self {
        let access = Mutex::new(ConnectParams {
            address,
            passwords,
            lacks_lab_database: false,
            application: None,
        });
        Self {
            shared: Arc::new(ControlInner {
                access,
                state: AsyncMutex::default(),
                files: Mutex::default(),
            }),
            deadline: CALL_TIMEOUT,
        }
    }

    /// The same connection with a longer deadline: while a lab starts, its servers have to share the machine.
    #[must_use]
    pub fn with_long_timeout(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            deadline: LONG_CALL_TIMEOUT,
        }
    }

    /// Sets a new address (a container's port changes when it restarts) and drops the connection.
    pub async fn set_address(&self, address: SocketAddr) {
        self.lock_connect_params().address = address;
        self.reset_connection().await;
    }

    pub fn address(&self) -> SocketAddr {
        self.lock_connect_params().address
    }

    pub(super) fn passwords(&self) -> Vec<Secret> {
        self.lock_connect_params().passwords.clone()
    }

    /// Drops the connection and forgets the backoff: the next call connects at once.
    pub async fn reset_connection(&self) {
        *self.shared.state.lock().await = ConnectionState::default();
    }

    /// Lets the next call connect at once, because the server has changed its state or has read its files again.
    pub async fn end_backoff(&self) {
        let mut state = self.shared.state.lock().await;
        state.wait = None;
        state.refused_since = None;
    }

    /// Returns as soon as the server answers, or fails with the last reason after `timeout`. At first it tries every
    /// 10 ms, as nothing can wake a client before the server listens. A server without a free connection slot answers, too.
    pub async fn wait_until_ready(&self, timeout: Duration) -> Result<(), ControlError> {
        let started = Instant::now();
        let polling = Polling::new(timeout, RETRY_INTERVAL);
        loop {
            self.reset_connection().await;
            match self.session().await {
                Ok(_) => return Ok(()),
                Err(error) if error.is_too_many_connections() && started.elapsed() >= SERVER_FULL_GRACE => {
                    return Ok(());
                }
                Err(error) if error.is_permanent() || error.is_hot_standby_off() || !polling.retry().await => {
                    return Err(error);
                }
                // The server logs each attempt that it refuses.
                Err(ControlError::Server(_)) => tokio::time::sleep((started.elapsed() / 10).min(BACKOFF_MAX)).await,
                Err(_) => {}
            }
        }
    }

    async fn session(&self) -> Result<Arc<ControlSession>, ControlError> {
        let mut state = self.shared.state.lock().await;
        if let Some(session) = &state.session
            && session.is_alive()
        {
            return Ok(Arc::clone(session));
        }

        state.session = None;
        if let Some((until, why)) = &state.wait
            && *until > Instant::now()
        {
            tracing::trace!(?until, "still backing off");
            return Err(why.clone());
        }

        match self.connect(CONNECT_TIMEOUT).await {
            Ok(session) => {
                let session = Arc::new(session);
                *state = ConnectionState {
                    session: Some(Arc::clone(&session)),
                    ..ConnectionState::default()
                };
                Ok(session)
            }
            Err(error) => {
                state.back_off(&error);
                Err(error)
            }
        }
    }

    async fn connect(&self, limit: Duration) -> Result<ControlSession, ControlError> {
        let log_in = |password| async move { self.open_session(&password).await };
        let session = overload::timeout(limit, self.try_passwords(log_in)).await;
        session.unwrap_or_else(|_| {
            Err(ControlError::Connect(
                self.address(),
                ControlError::Timeout(limit).to_string(),
            ))
        })
    }

    /// Logs in with the first password that works. A standby may replay the change of password at any moment: the one
    /// that worked last may be refused now, and the first is tried again at the end.
    pub async fn try_passwords<T, F>(&self, log_in: impl Fn(Secret) -> F) -> Result<T, ControlError>
    where
        F: Future<Output = Result<T, ControlError>>,
    {
        let mut passwords = self.passwords();
        if passwords.len() > 1 {
            passwords.push(passwords[0].clone());
        }

        let mut refused = ControlError::Malformed("no password to log in with".to_owned());
        for password in passwords {
            match log_in(password.clone()).await {
                Ok(session) => {
                    self.prefer_password(&password);
                    return Ok(session);
                }
                Err(error) if error.is_wrong_password() => refused = error,
                Err(error) => return Err(error),
            }
        }
        Err(refused)
    }

    /// Puts a password that works first, so that the server's log doesn't fill with refused log-ins.
    pub fn prefer_password(&self, password: &Secret) {
        let passwords = &mut self.lock_connect_params().passwords;
        passwords.retain(|other| other != password);
        passwords.insert(0, password.clone());
    }

    /// Runs `work` on the shared session within the deadline. After a missed deadline or a broken connection the
    /// session is discarded.
    async fn with_shared_session<T>(
        &self,
        work: impl AsyncFnOnce(&ControlSession) -> Result<T, ControlError>,
    ) -> Result<T, ControlError> {
        let session = self.session().await?;
        let result = with_timeout(self.deadline, work(&session)).await;
        if let Err(error) = &result
            && !error.keeps_connection_usable()
        {
            self.discard_session(&session).await;
        }
        result
    }

    /// Runs `work` in a database: on the shared session if that is connected to it, else on a new one. No session stays in
    /// a user's database, because that would keep it from being dropped or copied.
    async fn with_session_in<T>(
        &self,
        database: &str,
        work: impl AsyncFnOnce(&ControlSession) -> Result<T, ControlError>,
    ) -> Result<T, ControlError> {
        if self.session().await?.database == database {
            return self.with_shared_session(work).await;
        }

        let log_in = |password| async move { ControlSession::log_in(self.address(), &password, database).await };
        let session = with_timeout(self.deadline, self.try_passwords(log_in)).await?;
        with_timeout(self.deadline, work(&session)).await
    }

    /// Runs long `work` on a session of its own.
    async fn with_dedicated_session<T>(
        &self,
        limit: Duration,
        work: impl AsyncFnOnce(&ControlSession) -> Result<T, ControlError>,
    ) -> Result<T, ControlError> {
        let session = self.connect(LONG_CONNECT_TIMEOUT.min(limit)).await?;
        with_timeout(limit, work(&session)).await
    }

    /// The connection closes once the other calls on it have ended, each by its own deadline.
    async fn discard_session(&self, session: &Arc<ControlSession>) {
        let mut state = self.shared.state.lock().await;
        if state
            .session
            .as_ref()
            .is_some_and(|current| Arc::ptr_eq(current, session))
        {
            state.session = None;
        }
    }

    fn lock_connect_params(&self) -> MutexGuard<'_, ConnectParams> {
        lock_ignoring_poison(&self.shared.access)
    }
}

async fn with_timeout<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, ControlError>>,
) -> Result<T, ControlError> {
    overload::timeout(limit, work)
        .await
        .unwrap_or(Err(ControlError::Timeout(limit)))
}

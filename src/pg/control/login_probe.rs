//! Checks that a server accepts a new connection. The sessions that are open keep working after many mistakes, such as
//! a wrong `pg_hba.conf` or a deleted data directory.

use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};

use replab_data::log::known_errors::{Remedy, find_client_error};

use crate::connect::PgConnection;
use crate::control::session::ControlSession;
use crate::control::{Control, ControlError};
use crate::secret::Secret;
use crate::sql::inspection::MAY_REFUSE_APPLICATION;
use crate::{overload, sql};

const INTERVAL: Duration = Duration::from_secs(10);
/// The server logs each refusal, so the interval doubles after one, up to this.
const MAX_INTERVAL: Duration = Duration::from_mins(1);

/// The attempts to log in since the server last read its files.
#[derive(Clone, Debug)]
pub(super) struct LoginProbe {
    loaded_at: Option<SystemTime>,
    last_attempt: Instant,
    /// How many attempts in a row have failed.
    failures: u32,
    error: Option<ControlError>,
    /// Whether `pg_hba.conf` has caused that error.
    is_due_to_hba: bool,
}

impl LoginProbe {
    fn is_due(&self, now: Instant) -> bool {
        // Only a reload changes `pg_hba.conf`.
        if self.is_due_to_hba {
            return false;
        }

        let doublings = self.failures.saturating_sub(1).min(8);
        now - self.last_attempt >= MAX_INTERVAL.min(INTERVAL * 2_u32.pow(doublings))
    }
}

/// How the user's applications log in to a server.
#[derive(Clone, Debug)]
pub struct ApplicationLogin {
    pub role: &'static str,
    pub password: Secret,
    pub database: &'static str,
    /// The Unix socket that their relay connects to; None if it uses TCP.
    pub socket: Option<PathBuf>,
}

/// Why new connections fail.
#[derive(Clone, Debug)]
pub struct LoginFailure {
    pub error: ControlError,
    /// Whether the attempt before it has failed too.
    pub is_repeated: bool,
}

impl Control {
    /// Makes [`Self::check_login`] find a `pg_hba.conf` that admits the lab, but refuses these applications.
    pub fn set_application_login(&self, login: ApplicationLogin) {
        self.lock_connect_params().application = Some(login);
    }

    /// Opens a new connection if one is due: after a reload, and otherwise every ten seconds at most. Returns the
    /// failure of the last attempt, which may take up to `limit`.
    ///
    /// # Errors
    ///
    /// If the session of the samples isn't working either.
    pub async fn check_login(&self, limit: Duration) -> Result<Option<LoginFailure>, ControlError> {
        let session = self.session().await?;
        let loaded_at = session.cache().loaded.as_ref().map(|(at, _)| *at);
        let earlier = session.cache().login_probe.clone();
        let earlier = earlier.filter(|probe| probe.loaded_at == loaded_at);

        let probe = match earlier {
            Some(probe) if !probe.is_due(Instant::now()) => probe,
            earlier => {
                let mut error = self.with_dedicated_session(limit, async |_| Ok(())).await.err();
                let mut is_due_to_hba = error.as_ref().is_some_and(ControlError::is_refusal_by_hba);
                if error.is_none() && earlier.is_none() {
                    error = overload::timeout(limit, self.refusal_of_application(&session))
                        .await
                        .ok()
                        .flatten();
                    is_due_to_hba = error.is_some();
                }
                let earlier_failures = earlier.map_or(0, |probe| probe.failures);
                LoginProbe {
                    loaded_at,
                    last_attempt: Instant::now(),
                    failures: if error.is_some() { earlier_failures + 1 } else { 0 },
                    error,
                    is_due_to_hba,
                }
            }
        };

        session.cache().login_probe = Some(probe.clone());
        let is_repeated = probe.failures > 1;
        Ok(probe.error.map(|error| LoginFailure { error, is_repeated }))
    }

    /// Logs in as an application, but only if `pg_hba.conf` may refuse that, so that the logs stay quiet otherwise.
    async fn refusal_of_application(&self, session: &ControlSession) -> Option<ControlError> {
        let login = self.lock_connect_params().application.clone()?;
        let kind = if login.socket.is_some() { "local" } else { "host" };
        let statement = session.statement(MAY_REFUSE_APPLICATION).await.ok()?;
        let reason = session
            .client
            .query_opt(&statement, &[&login.role, &login.database, &kind])
            .await;
        reason.ok()??;

        let credentials = (login.role, &login.password);
        let connection = match &login.socket {
            Some(socket) => PgConnection::open_socket(socket, credentials, login.database, sql::CONTROL_NAME).await,
            None => PgConnection::open(self.address(), credentials, login.database, sql::CONTROL_NAME).await,
        };
        let error = ControlError::from_connect_error(self.address(), connection.err()?);
        let known = find_client_error(&error.to_string());
        let is_due_to_hba = error.is_refusal_by_hba() || known.is_some_and(|known| known.remedy == Remedy::ChangeHba);
        is_due_to_hba.then_some(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_are_ten_seconds_apart_and_back_off_after_refusals() {
        let last_attempt = Instant::now();
        for (failures, seconds) in [(0, 10), (1, 10), (2, 20), (3, 40), (4, 60), (1_000, 60)] {
            let probe = LoginProbe {
                loaded_at: None,
                last_attempt,
                failures,
                error: None,
                is_due_to_hba: false,
            };
            let is_due_after = |seconds| probe.is_due(last_attempt + Duration::from_secs(seconds));
            assert!(!is_due_after(seconds - 1) && is_due_after(seconds), "{failures}");
        }
    }
}

//! Commands and queries that the lab runs on a server.

use std::str::FromStr;
use std::time::Duration;

use replab_data::nodes::standby_settings::AT_LEAST;
use replab_data::text::is_setting_name;
use replab_data::work::node_rows::NodeReading;
use replab_data::work::write_ids::WriteIds;
use replab_data::{Lsn, escape_control_chars};

use crate::conf::{RECOVERY_TARGETS, Setting};
use crate::control::sample::query_server_identity;
use crate::control::session::{ControlSession, ServerIdentity};
use crate::control::setup::parse_history_line;
use crate::control::{Control, ControlError, with_timeout};
use crate::secret::Passwords;
use crate::sql;

/// How long a checkpoint or a full read may take.
const SLOW_OPERATION_TIMEOUT: Duration = Duration::from_mins(1);

impl Control {
    /// Runs statements in one round trip. The next sample reads everything again, because something was changed.
    pub async fn execute(&self, statements: &str) -> Result<(), ControlError> {
        self.with_shared_session(async |session| {
            session.invalidate_cache();
            session.execute_batch(statements).await
        })
        .await
    }

    /// The first column of each row of a query, safe for a terminal. NULLs are left out.
    pub async fn query_column(&self, query: &str) -> Result<Vec<String>, ControlError> {
        self.with_shared_session(async |session| session.query_first_column(query).await)
            .await
    }

    /// The only value of a query.
    pub async fn query_value<T: FromStr>(&self, query: &str) -> Result<T, ControlError> {
        let column = self.query_column(query).await?;
        let value = column.first().and_then(|text| text.parse().ok());
        value.ok_or_else(|| ControlError::Malformed(format!("no such value: {query}")))
    }

    /// Whether a query returns a row.
    pub async fn has_row(&self, query: &str) -> Result<bool, ControlError> {
        Ok(!self.query_column(query).await?.is_empty())
    }

    /// Sets up a new cluster in one round trip, on the connection that logged in with the template's key: the roles'
    /// passwords (`statements`, from [`Passwords::set_passwords_sql`]), the marker row with the lab's name, and
    /// `slots`.
    pub async fn initialize_cluster(
        &self,
        statements: &str,
        passwords: &Passwords,
        lab: &str,
        slots: &[&str],
    ) -> Result<(), ControlError> {
        self.execute(&format!(
            "{statements}\n{};\n{}",
            sql::store_lab_identity(lab),
            sql::create_slots(slots)
        ))
        .await?;
        self.prefer_password(&passwords.control);
        Ok(())
    }

    /// Writes one heartbeat of a group. Fails with 25006 on a standby.
    pub async fn write_heartbeat(&self, group: usize, beat: i64) -> Result<(), ControlError> {
        let id = i32::try_from(group).unwrap_or(0) + 1;
        self.with_shared_session(async |session| {
            let statement = session.statement(sql::BEAT).await?;
            session.client.execute(&statement, &[&beat, &id]).await?;
            Ok(())
        })
        .await
    }

    /// ALTER SYSTEM SET, or RESET (None), and a reload, in one round trip. ALTER SYSTEM can't run in a transaction
    /// block, and several statements in one message are one, so each is a message of its own.
    pub async fn alter_system(&self, name: &str, value: Option<&str>) -> Result<(), ControlError> {
        if !is_setting_name(name) {
            return Err(ControlError::Malformed(format!(
                "`{}` is not a valid setting name",
                escape_control_chars(name)
            )));
        }

        let alter = sql::alter_system(name, value);
        self.with_shared_session(async |session| {
            let (altered, reloaded) = tokio::join!(session.execute_batch(&alter), session.execute_batch(sql::RELOAD));
            session.invalidate_cache();
            altered.and(reloaded)
        })
        .await
    }

    /// What ALTER SYSTEM has changed here among the settings that a standby may not have lower than its primary.
    pub async fn altered_limit_settings(&self) -> Result<Vec<Setting>, ControlError> {
        let settings = self.query_column(&sql::select_altered_settings(&AT_LEAST)).await?;
        Ok(settings.iter().filter_map(|text| text.parse().ok()).collect())
    }

    /// The recovery target that it was started with, if any. A primary keeps the setting, and passes it on to its copies.
    pub async fn recovery_target_settings(&self) -> Result<Vec<Setting>, ControlError> {
        let settings = self
            .query_column(&sql::select_nonempty_settings(&RECOVERY_TARGETS))
            .await?;
        Ok(settings.iter().filter_map(|text| text.parse().ok()).collect())
    }

    /// Sets `synchronous_standby_names`, reloads, and nudges. Commits that wait under the old rule are released only by
    /// a standby's next reply: up to 9.8 s later on an idle primary, 5 ms after a nudge (docs/reference/facts.md, "Lag and
    /// detection").
    pub async fn set_sync_standby_names(&self, names: &str) -> Result<(), ControlError> {
        self.alter_system("synchronous_standby_names", Some(names)).await?;
        self.execute(sql::NUDGE).await
    }

    /// Where the next WAL record goes, on a primary.
    pub async fn wal_insert_lsn(&self) -> Result<Lsn, ControlError> {
        self.query_value(sql::INSERT_POSITION).await
    }

    /// How far a standby has received WAL; None: it doesn't stream.
    pub async fn streamed_lsn(&self) -> Result<Option<Lsn>, ControlError> {
        let column = self.query_column(sql::STREAM).await?;
        Ok(column.first().map(|lsn| lsn.parse().unwrap_or_default()))
    }

    /// Whether WAL senders of all these names stream.
    pub async fn is_streaming_to_all(&self, names: &[String]) -> Result<bool, ControlError> {
        let streaming = self.query_column(sql::STREAMING).await?;
        Ok(names.iter().all(|name| streaming.contains(name)))
    }

    /// Where `timeline` forked off its parent; None for timeline 1, which has none.
    pub async fn fork_point(&self, timeline: u32) -> Result<Option<Lsn>, ControlError> {
        Ok(self.ancestor_fork_points(timeline).await?.pop().map(|(_, at)| at))
    }

    /// The ancestors of `timeline`, the oldest first, each with the LSN at which the history left it.
    pub async fn ancestor_fork_points(&self, timeline: u32) -> Result<Vec<(u32, Lsn)>, ControlError> {
        let lines = self.query_column(&sql::read_timeline_history(timeline)).await?;
        Ok(lines.iter().filter_map(|line| parse_history_line(line)).collect())
    }

    /// Whether the server still is a standby.
    pub async fn is_in_recovery(&self) -> Result<bool, ControlError> {
        self.has_row(sql::IN_RECOVERY).await
    }

    /// The unlogged tables of all databases. Outside the lab's database a table is named with its database: "cart
    /// (database shop)".
    pub async fn unlogged_tables(&self) -> Result<Vec<String>, ControlError> {
        let mut tables = self.query_column(sql::UNLOGGED_TABLES).await?;
        for database in &self.query_column(sql::OTHER_DATABASES).await? {
            let read = async |session: &ControlSession| session.query_first_column(sql::UNLOGGED_TABLES).await;
            let found = self.with_session_in(database, read).await?;
            tables.extend(found.iter().map(|table| format!("{table} (database {database})")));
        }
        Ok(tables)
    }

    /// The other databases that should accept a connection and don't, each with its error.
    pub async fn unreadable_databases(&self) -> Result<Vec<(String, String)>, ControlError> {
        let mut unreadable = Vec::new();
        for database in &self.query_column(sql::restore::OTHER_DATABASES).await? {
            let log_in = |password| async move { ControlSession::log_in(self.address(), &password, database).await };
            if let Err(why) = with_timeout(self.deadline, self.try_passwords(log_in)).await {
                unreadable.push((database.clone(), why.to_string()));
            }
        }
        Ok(unreadable)
    }

    /// A checkpoint, on a connection of its own.
    pub async fn checkpoint(&self) -> Result<(), ControlError> {
        self.with_dedicated_session(SLOW_OPERATION_TIMEOUT, async |session| {
            session.execute_batch(sql::CHECKPOINT).await
        })
        .await
    }

    /// All writes that are visible here, and whose server this is. Both are read on one connection, so they come from
    /// the same server.
    pub async fn read_visible_writes(&self) -> Result<NodeReading, ControlError> {
        self.with_dedicated_session(SLOW_OPERATION_TIMEOUT, async |session| {
            let ServerIdentity {
                system_identifier,
                marker,
                ..
            } = query_server_identity(session).await?;
            let mut present = WriteIds::new();

            for row in session.client.query(sql::LEDGER, &[]).await? {
                let client: i32 = row.try_get(0)?;
                let first: i64 = row.try_get(1)?;
                let last: i64 = row.try_get(2)?;
                present
                    .entry(client.cast_unsigned())
                    .or_default()
                    .insert(first.cast_unsigned(), last.cast_unsigned());
            }

            Ok(NodeReading::Rows {
                present,
                system_identifier,
                marker,
            })
        })
        .await
    }
}

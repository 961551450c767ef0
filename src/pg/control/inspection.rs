//! Inspects a server: what its processes wait for, and how far a subscription has come at both of its ends.

use replab_data::escape_control_chars;
use replab_data::nodes::inspection::{
    Inspection, OLD_XMIN_AGE, PublisherState, Session, SubscriptionProgress, TableComparison, Tables, Wait, WaitKind,
    XminHolder,
};
use replab_data::nodes::sample::LockWait;
use replab_data::nodes::setup::SampledSubscription;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;

use crate::control::record::sanitized_statement;
use crate::control::sample::{column_value, lsn_column, parse_array_column, sanitized_column};
use crate::control::session::ControlSession;
use crate::control::{Control, ControlError};
use crate::sql::{self, inspection};

const MAX_CONFIG_ERRORS: usize = 3;

/// A subscription as its own server has it, with what is needed to ask the publisher about it.
#[derive(Debug)]
pub struct SubscriptionReading {
    /// It lacks the publisher's state.
    pub progress: SubscriptionProgress,
    publications: Vec<String>,
    slot: Option<String>,
    /// How the `application_name` of the connections that copy its tables begins.
    copy_prefix: String,
    tables: Vec<String>,
}

impl Control {
    /// The server's waits and old `xmin`s, without its subscriptions; and the sessions that have waited for a lock for
    /// two seconds.
    pub async fn inspect(&self) -> Result<(Inspection, Option<LockWait>), ControlError> {
        let row = self
            .with_shared_session(async |session| read_waits(session).await)
            .await?;
        let mut xmin_holders = parse_array_column(&row, "xmin_holders", parse_xmin_holder)?;
        xmin_holders.retain(|holder| holder.age >= OLD_XMIN_AGE);
        let inspection = Inspection {
            waits: waits_in(&row)?,
            xmin_holders,
            ..Inspection::default()
        };

        let has_lock_waits: bool = column_value(&row, "has_lock_waits")?;
        let lock_wait = if has_lock_waits {
            self.read_lock_wait().await?
        } else {
            None
        };
        Ok((inspection, lock_wait))
    }

    async fn read_lock_wait(&self) -> Result<Option<LockWait>, ControlError> {
        let Some(row) = self.query_optional_row(sql::LOCKED).await? else {
            return Ok(None);
        };
        let table = match column_value(&row, "relation")? {
            Some(oid) => self.name_table(oid, column_value(&row, "datname")?).await?,
            None => "a row".to_owned(),
        };
        Ok(Some(LockWait {
            waiting: column_value::<i64>(&row, "waiting")?.cast_unsigned(),
            table,
            pid: column_value(&row, "holder")?,
            holder: sanitized_column(&row, "application_name")?,
            query: sanitized_statement(column_value(&row, "query")?),
            open_s: column_value::<i64>(&row, "open_s")?.cast_unsigned(),
        }))
    }

    /// Only a session in a table's own database can look up its name. A shared catalog has no database.
    async fn name_table(&self, oid: u32, database: Option<&str>) -> Result<String, ControlError> {
        let query = sql::table_name(oid);
        let database = match database {
            Some(database) if database != self.session().await?.database => database,
            _ => return self.query_value(&query).await,
        };

        let read = async |session: &ControlSession| session.query_first_column(&query).await;
        let names = self.with_session_in(database, read).await.unwrap_or_default();
        let name = names.first().map_or("a table", String::as_str);
        Ok(format!("{name} in the database {}", escape_control_chars(database)))
    }

    /// The oldest open transaction that has written. Logical slots keep the WAL from its start on.
    pub async fn oldest_writer(&self) -> Result<Option<Session>, ControlError> {
        let Some(row) = self.query_optional_row(inspection::OLDEST_WRITER).await? else {
            return Ok(None);
        };
        Ok(Some(Session {
            pid: column_value(&row, "pid")?,
            query: sanitized_statement(column_value(&row, "query")?),
            open_s: column_value::<i64>(&row, "open_s")?.unsigned_abs(),
            is_committing: false,
        }))
    }

    async fn query_optional_row(&self, query: &'static str) -> Result<Option<Row>, ControlError> {
        self.with_shared_session(async |session| {
            let statement = session.statement(query).await?;
            Ok(session.client.query_opt(&statement, &[]).await?)
        })
        .await
    }

    /// Reads one of the server's subscriptions; None if it is gone. `waits` are those of [`Self::inspect`].
    pub async fn inspect_subscription(
        &self,
        subscription: &SampledSubscription,
        waits: &[Wait],
    ) -> Result<Option<SubscriptionReading>, ControlError> {
        let read = async |session: &ControlSession| {
            let statement = session.statement(inspection::SUBSCRIPTION).await?;
            Ok(session.client.query_opt(&statement, &[&subscription.name]).await?)
        };
        let Some(row) = self.with_session_in(&subscription.database, read).await? else {
            return Ok(None);
        };

        let workers: Vec<i32> = column_value(&row, "workers")?;
        let of_workers = waits.iter().filter(|wait| workers.contains(&wait.pid));
        let progress = SubscriptionProgress {
            name: subscription.name.clone(),
            database: subscription.database.clone(),
            received: lsn_column(&row, "received")?,
            silent_ms: column_value::<Option<i64>>(&row, "silent_ms")?.map(|ms| u64::try_from(ms).unwrap_or(0)),
            uncopied: Tables::new(sanitized(column_value(&row, "uncopied")?)),
            forwardable_tables: sanitized(column_value(&row, "forwardable_tables")?),
            copied_bytes: column_value::<i64>(&row, "copied_bytes")?.cast_unsigned(),
            waits: of_workers.cloned().collect(),
            publisher: None,
            error: None,
        };
        Ok(Some(SubscriptionReading {
            progress,
            publications: column_value(&row, "publications")?,
            slot: column_value(&row, "slot")?,
            copy_prefix: column_value(&row, "copy_prefix")?,
            tables: column_value(&row, "tables")?,
        }))
    }

    /// Those of these tables that the lab's database doesn't have.
    pub async fn missing_tables(&self, tables: &[String]) -> Result<Vec<String>, ControlError> {
        self.with_shared_session(async |session| {
            let statement = session.statement(inspection::MISSING_TABLES).await?;
            let rows = session.client.query(&statement, &[&tables]).await?;
            rows.iter().map(|row| column_value(row, "name")).collect()
        })
        .await
    }

    /// The first few lines of the configuration files that would make the next start fail.
    pub async fn config_errors(&self) -> Result<Vec<String>, ControlError> {
        self.with_shared_session(async |session| {
            let statement = session.statement(inspection::CONFIG_ERRORS).await?;
            let mut errors = Vec::new();
            let rows = session.client.query(&statement, &[]).await?;
            if rows.is_empty() {
                return Ok(errors);
            }

            let valid_changes = read_restart_notices(session).await?;
            for row in rows {
                if column_value::<Option<&str>>(&row, "pending_setting")?
                    .is_some_and(|name| valid_changes.contains(name))
                {
                    continue;
                }
                let line: i32 = column_value(&row, "sourceline")?;
                let path: String = column_value(&row, "sourcefile")?;
                let error: String = column_value(&row, "error")?;
                let file = path.rsplit('/').next().unwrap_or(&path);
                errors.push(escape_control_chars(&format!("line {line} of {file}: {error}")));
            }
            errors.truncate(MAX_CONFIG_ERRORS);
            Ok(errors)
        })
        .await
    }

    /// Whether it has `primary_conninfo`, but would start as a primary.
    pub async fn lacks_standby_signal(&self) -> Result<bool, ControlError> {
        self.with_shared_session(async |session| {
            let statement = session.statement(inspection::LACKS_STANDBY_SIGNAL).await?;
            Ok(session.client.query_opt(&statement, &[]).await?.is_some())
        })
        .await
    }

    /// Asks this server about a subscription that connects to its database `database`.
    pub async fn inspect_publisher(
        &self,
        database: &str,
        subscription: &SubscriptionReading,
    ) -> Result<PublisherState, ControlError> {
        self.with_session_in(database, async |session| {
            let SubscriptionReading {
                publications,
                slot,
                copy_prefix,
                tables,
                ..
            } = subscription;
            let statement = session.statement(inspection::PUBLICATIONS).await?;
            let row = session.client.query_one(&statement, &[publications, slot]).await?;

            let sender: Option<i32> = column_value(&row, "sender")?;
            let mut waits = waits_in(&read_waits(session).await?)?;
            waits.retain(|wait| Some(wait.pid) == sender || wait.application.starts_with(copy_prefix));

            let has_locked_table: bool = column_value(&row, "has_locked_table")?;
            let tables = if has_locked_table {
                None
            } else {
                Some(compare_tables(session, publications, tables).await?)
            };
            Ok(PublisherState {
                wal: lsn_column(&row, "wal")?.unwrap_or_default(),
                missing_publications: sanitized(column_value(&row, "missing_publications")?),
                tables,
                waits,
            })
        })
        .await
    }
}

async fn compare_tables(
    session: &ControlSession,
    publications: &[String],
    subscribed: &[String],
) -> Result<TableComparison, ControlError> {
    let statement = session.statement(inspection::PUBLISHED_TABLES).await?;
    let row = session
        .client
        .query_one(&statement, &[&publications, &subscribed])
        .await?;
    let publishes_any: bool = column_value(&row, "publishes_any")?;
    Ok(TableComparison {
        unsubscribed: Tables::new(sanitized(column_value(&row, "unsubscribed")?)),
        unpublished: Tables::new(sanitized(column_value(&row, "unpublished")?)),
        publishes_nothing: !publishes_any,
    })
}

fn sanitized(names: Vec<&str>) -> Vec<String> {
    names.into_iter().map(escape_control_chars).collect()
}

async fn read_waits(session: &ControlSession) -> Result<Row, ControlError> {
    let statement = session.statement(inspection::WAITS).await?;
    Ok(session.client.query_one(&statement, &[]).await?)
}

fn waits_in(row: &Row) -> Result<Vec<Wait>, ControlError> {
    let waits = parse_array_column(row, "waits", parse_wait)?;
    Ok(waits.into_iter().flatten().collect())
}

/// An element of `waits` in [`inspection::WAITS`].
#[derive(Deserialize)]
struct WaitRow {
    pid: i32,
    backend_type: String,
    application_name: Option<String>,
    wait_event_type: String,
    wait_event: String,
    setting: Option<String>,
    blocker_pid: Option<i32>,
    blocker_query: Option<String>,
    blocker_open_s: Option<i64>,
    is_blocker_committing: Option<bool>,
}

/// An element of `xmin_holders` in [`inspection::WAITS`].
#[derive(Deserialize)]
struct XminRow {
    slot: Option<String>,
    application_name: Option<String>,
    horizon: u32,
    age: i64,
    is_catalog_xmin: bool,
}

fn parse_json<T: DeserializeOwned>(text: &str) -> Result<T, ControlError> {
    serde_json::from_str(text).map_err(|error| ControlError::Malformed(escape_control_chars(&error.to_string())))
}

/// None for an event that is part of normal work.
fn parse_wait(text: &str) -> Result<Option<Wait>, ControlError> {
    let row: WaitRow = parse_json(text)?;
    let Some(kind) = WaitKind::of(&row.wait_event_type, &row.wait_event) else {
        return Ok(None);
    };

    let blocker = row.blocker_pid.map(|pid| Session {
        pid,
        query: sanitized_statement(&row.blocker_query.unwrap_or_default()),
        open_s: row.blocker_open_s.map_or(0, i64::unsigned_abs),
        is_committing: row.is_blocker_committing.unwrap_or(false),
    });
    Ok(Some(Wait {
        pid: row.pid,
        process: escape_control_chars(&row.backend_type),
        application: escape_control_chars(&row.application_name.unwrap_or_default()),
        kind,
        event: escape_control_chars(&row.wait_event),
        blocker,
        setting: row.setting.as_deref().map(escape_control_chars),
    }))
}

fn parse_xmin_holder(text: &str) -> Result<XminHolder, ControlError> {
    let row: XminRow = parse_json(text)?;
    Ok(XminHolder {
        slot: row.slot.as_deref().map(escape_control_chars),
        application: row.application_name.as_deref().map(escape_control_chars),
        xmin: row.horizon,
        age: u64::try_from(row.age).unwrap_or(0),
        is_catalog_xmin: row.is_catalog_xmin,
    })
}

/// The notices about settings whose new values are valid, but need a restart. Each names its setting.
async fn read_restart_notices(session: &ControlSession) -> Result<String, ControlError> {
    let mut notices = session.client.notices.subscribe();
    session.execute_batch(inspection::EXPLAIN_CONFIG_ERRORS).await?;

    let mut text = String::new();
    while let Ok(notice) = notices.try_recv() {
        if *notice.code() == SqlState::CANT_CHANGE_RUNTIME_PARAM {
            text += notice.message();
        }
    }
    Ok(text)
}

//! Reads the parts of a sample that say how a server is set up.

use replab_data::nodes::recovery::RecoveryTarget;
use replab_data::nodes::setup::{DataCopy, SampledSubscription, Source};
use replab_data::{Lsn, escape_control_chars};
use tokio_postgres::Row;

use crate::conninfo::Conninfo;
use crate::control::ControlError;
use crate::control::record::RecordFields;
use crate::control::sample::{column_value, sanitized_column};
use crate::control::session::ControlSession;
use crate::sql;

/// The `application_name` of a standby that sets none, and has no `cluster_name` (manual, "Replication",
/// `synchronous_standby_names`).
const DEFAULT_NAME: &str = "walreceiver";

/// Reads where a standby streams from, in the row of [`sql::LOADED_SETTINGS`].
pub(super) fn read_source(row: &Row) -> Result<Source, ControlError> {
    let setting = |column| sanitized_column(row, column).map(|text| Some(text).filter(|text| !text.is_empty()));
    let Conninfo {
        peer,
        application_name,
        user,
        ..
    } = Conninfo::parse(column_value(row, 1)?);
    let application_name = application_name
        .or(setting(3)?)
        .unwrap_or_else(|| DEFAULT_NAME.to_owned());
    let user = user.unwrap_or_default();
    Ok(Source {
        user: (user != sql::REPL_ROLE).then_some(user),
        peer,
        application_name,
        slot: setting(2)?,
    })
}

/// Reads the recovery target in the row of [`sql::LOADED_SETTINGS`].
pub(super) fn read_recovery_target(row: &Row) -> Result<Option<RecoveryTarget>, ControlError> {
    let parts = column_value::<Option<Vec<&str>>>(row, 5)?;
    let Some([setting, value, action]) = parts.as_deref() else {
        return Ok(None);
    };

    Ok(Some(RecoveryTarget {
        setting: escape_control_chars(setting),
        value: escape_control_chars(value),
        action: escape_control_chars(action),
    }))
}

/// Where a primary's timeline forked off. Its history file is read once.
pub(super) async fn fork_point(session: &ControlSession, timeline: u32) -> Result<Option<Lsn>, ControlError> {
    let cached = session.cache().fork;
    if let Some((cached_timeline, fork)) = cached
        && cached_timeline == timeline
    {
        return Ok(fork);
    }
    if timeline == 1 {
        return Ok(None);
    }

    let lines = session
        .query_first_column(&sql::read_timeline_history(timeline))
        .await?;
    let fork = lines.last().and_then(|line| parse_history_line(line)).map(|(_, at)| at);
    session.cache().fork = Some((timeline, fork));
    Ok(fork)
}

/// A line of a history file: an ancestor, and where it was left.
pub(super) fn parse_history_line(line: &str) -> Option<(u32, Lsn)> {
    let mut fields = line.split_whitespace();
    Some((fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
}

/// Reads `backup_label`, or the same file after its renaming.
pub fn parse_backup_label(text: &str) -> DataCopy {
    let field = |name: &str| {
        text.lines()
            .find_map(|line| line.strip_prefix(name))
            .unwrap_or_default()
            .trim()
    };
    let location = field("START WAL LOCATION:").split(' ').next().unwrap_or_default();
    let started = escape_control_chars(&format!("{} {location}", field("START TIME:")));
    DataCopy {
        rewound: field("BACKUP METHOD:") == "pg_rewind",
        started,
    }
}

/// The timeline in the label of a base backup; `pg_rewind` writes none.
pub(super) fn parse_backup_timeline(label: &str) -> Option<u32> {
    let timeline = label.lines().find_map(|line| line.strip_prefix("START TIMELINE:"))?;
    timeline.trim().parse().ok()
}

pub(super) fn parse_subscription(text: &str) -> Result<SampledSubscription, ControlError> {
    // The row has a connection string, and perhaps a password: an error must not quote it.
    let malformed = |_| ControlError::Malformed("malformed subscription in a sample".to_owned());
    let mut row = RecordFields::parse(text).map_err(malformed)?;
    let name = row.next_sanitized_text()?;
    let database = row.next_sanitized_text()?;
    let conninfo = Conninfo::parse(&row.next_text()?.unwrap_or_default());
    let publisher_database = conninfo.database.unwrap_or_default();
    Ok(SampledSubscription {
        name,
        publisher: conninfo.peer,
        publisher_database: (publisher_database != database).then_some(publisher_database),
        user: conninfo.user,
        database,
        enabled: row.next_bool()? == Some(true),
        receives: row.next_bool()? == Some(true),
        copies: row.next_bool()? == Some(true),
        errors: row.parse_next()?.unwrap_or_default(),
        origin: row.next_text()?,
        waits_for_standbys: row.next_bool()? == Some(true),
    })
}

//! Samples a server: usually one round trip and one row, turned into the model's [`Sample`].

use std::cmp::Reverse;
use std::fmt::Display;
use std::time::{Duration, Instant, SystemTime};

use replab_data::nodes::sample::{NodeSettings, ReceiverRow, Role, Sample, SenderRow, SlotRow, WaitingCommit};
use replab_data::nodes::setup::{SampledSubscription, Setup};
use replab_data::nodes::standby_settings::AT_LEAST;
use replab_data::terms::WalStatus;
use replab_data::units::{self, Units};
use replab_data::{Lsn, escape_control_chars};
use serde::Deserialize;
use tokio_postgres::Row;
use tokio_postgres::error::SqlState;
use tokio_postgres::row::RowIndex;
use tokio_postgres::types::{FromSql, PgLsn};

use crate::control::record::RecordFields;
use crate::control::session::{ControlSession, LoadedSettings, SenderNames, ServerIdentity};
use crate::control::{Control, ControlError, archive, login_level, setup};
use crate::sql;
use crate::sql::sample::SampleQuery;

/// Where only the [`ServerIdentity`] has the timeline, it is read again at this interval, in samples.
const IDENTITY_REFRESH_SAMPLES: u32 = 10;
/// How long the sampler assumes that a server still has no subscriptions.
const NO_SUBSCRIPTIONS_MAX_AGE: Duration = Duration::from_secs(1);

impl Control {
    /// Reads the server's state.
    pub async fn sample(&self) -> Result<Sample, ControlError> {
        self.sample_with_max_age(Duration::ZERO).await
    }

    /// A cheaper [`Self::sample`] for regular use: it may miss a server's first subscription for a second.
    pub async fn sample_routinely(&self) -> Result<Sample, ControlError> {
        self.sample_with_max_age(NO_SUBSCRIPTIONS_MAX_AGE).await
    }

    /// `max_age` is that of [`read_subscriptions`].
    async fn sample_with_max_age(&self, max_age: Duration) -> Result<Sample, ControlError> {
        let started = Instant::now();
        let attempt = async |session: &ControlSession| {
            let mut sample = match take_sample(session).await {
                // A promotion in the middle of the statement: recovery is over.
                Err(error) if error.sqlstate() == Some("55000") => take_sample(session).await?,
                done => done?,
            };
            if sample.role == Role::Primary
                && let Some(setup) = &mut sample.setup
            {
                setup.subscriptions = read_subscriptions(session, max_age).await?;
                sample.settings.login_level = login_level::read(session).await?;
            }
            Ok(sample)
        };

        // On the heap, because nearly every action awaits samples: in a debug build their futures would overflow the
        // stack.
        let mut sample = Box::pin(self.with_shared_session(attempt)).await?;
        sample.took_us = started.elapsed().as_micros() as u64;
        Ok(sample)
    }
}

/// A primary's subscriptions. It isn't asked if it had none less than `max_age` ago.
async fn read_subscriptions(
    session: &ControlSession,
    max_age: Duration,
) -> Result<Vec<SampledSubscription>, ControlError> {
    let none_at = session.cache().no_subscriptions_at;
    if none_at.is_some_and(|at| at.elapsed() < max_age) {
        return Ok(Vec::new());
    }

    let asked_at = Instant::now();
    if none_at.is_some() {
        let statement = session.statement(sql::ANY_SUBSCRIPTION).await?;
        if session.client.query_opt(&statement, &[]).await?.is_none() {
            session.cache().no_subscriptions_at = Some(asked_at);
            return Ok(Vec::new());
        }
    }

    let statement = session.statement(sql::ALL_SUBSCRIPTIONS).await?;
    let row = session.client.query_one(&statement, &[]).await?;
    let subscriptions = parse_array_column(&row, 0, setup::parse_subscription)?;
    session.cache().no_subscriptions_at = subscriptions.is_empty().then_some(asked_at);
    Ok(subscriptions)
}

/// The archiver is read first, so that role and position are as fresh as without one. Its mode is known from a
/// session's first sample on.
async fn take_sample(session: &ControlSession) -> Result<Sample, ControlError> {
    let known_mode = || {
        session
            .cache()
            .loaded
            .as_ref()
            .map(|(_, settings)| settings.archive_mode)
    };
    loop {
        let mode = known_mode().unwrap_or_default();
        let archiver = archive::sample_archiver(session, mode).await?;
        let sample = sample_without_archiver(session).await?;
        if known_mode().unwrap_or_default() == mode {
            return Ok(Sample { archiver, ..sample });
        }
    }
}

async fn sample_without_archiver(session: &ControlSession) -> Result<Sample, ControlError> {
    let identity = {
        let mut cache = session.cache();
        let is_refresh_due = cache.timeline_is_inferred && cache.samples.is_multiple_of(IDENTITY_REFRESH_SAMPLES);
        cache.samples = cache.samples.wrapping_add(1);
        if is_refresh_due { None } else { cache.identity.clone() }
    };
    let row = read_row(session);
    let Some(identity) = identity else {
        let (row, identity) = tokio::join!(row, refresh_identity(session));
        return complete_sample(session, &row?, &identity?).await;
    };

    let row = row.await?;
    let was_inferred = session.cache().timeline_is_inferred;
    let sample = complete_sample(session, &row, &identity).await?;
    if was_inferred || !session.cache().timeline_is_inferred {
        return Ok(sample);
    }

    // Its stream has just ended: the timeline that was read at connect may be outdated.
    complete_sample(session, &row, &refresh_identity(session).await?).await
}

async fn refresh_identity(session: &ControlSession) -> Result<ServerIdentity, ControlError> {
    let identity = query_server_identity(session).await?;
    session.cache().identity = Some(identity.clone());
    Ok(identity)
}

/// The row of a sample, with what was known of the server when it was read.
struct Reading {
    row: Row,
    query: SampleQuery,
    settings: LoadedSettings,
    /// None on a standby.
    written_timeline: Option<u32>,
}

/// Runs the statement that suits the server. After a promotion or a reload, that takes further round trips.
async fn read_row(session: &ControlSession) -> Result<Reading, ControlError> {
    loop {
        let written_timeline = session.cache().written_timeline;
        let known = session.cache().loaded.clone();
        let query = query_for(written_timeline, known.as_ref().map(|(_, settings)| settings));
        let row = session
            .client
            .query_one(&session.statement(query.text()).await?, &[])
            .await?;

        if query == SampleQuery::Standby && column_value::<Option<bool>>(&row, "paused")?.is_none() {
            let files = session.query_first_column(sql::sample::WAL_FILE).await?;
            session.cache().written_timeline = files.first().and_then(|file| timeline_of(file));
            continue;
        }

        let loaded_at: SystemTime = column_value(&row, "loaded_at")?;
        let settings = match known {
            Some((at, settings)) if at == loaded_at => settings,
            _ => {
                let settings = read_settings(session).await?;
                session.cache().loaded = Some((loaded_at, settings.clone()));
                settings
            }
        };
        if query == query_for(written_timeline, Some(&settings)) {
            return Ok(Reading {
                row,
                query,
                settings,
                written_timeline,
            });
        }
    }
}

fn query_for(written_timeline: Option<u32>, settings: Option<&LoadedSettings>) -> SampleQuery {
    let has_rule = settings.is_some_and(|settings| !settings.node.synchronous_standby_names.is_empty());
    match written_timeline {
        None => SampleQuery::Standby,
        Some(_) if has_rule => SampleQuery::SynchronousPrimary,
        Some(_) => SampleQuery::Primary,
    }
}

async fn read_settings(session: &ControlSession) -> Result<LoadedSettings, ControlError> {
    let statement = &session.prepared_statements().await?.loaded_settings;
    let row = session.client.query_one(statement, &[]).await?;
    Ok(LoadedSettings {
        source: setup::read_source(&row)?,
        apply_delay_ms: Some(parse_milliseconds(column_value(&row, 4)?)?).filter(|ms| *ms > 0),
        recovery_target: setup::read_recovery_target(&row)?,
        archive_mode: column_value::<&str>(&row, 6)?.parse().unwrap_or_default(),
        has_restore_command: column_value(&row, 7)?,
        node: NodeSettings {
            synchronous_commit: sanitized_column(&row, 0)?,
            synchronous_standby_names: sanitized_column(&row, 8)?,
            login_level: None,
            wal_sender_timeout_ms: parse_milliseconds(column_value(&row, 9)?)?,
            wal_receiver_timeout_ms: parse_milliseconds(column_value(&row, 10)?)?,
            wal_receiver_status_interval_ms: parse_milliseconds(column_value(&row, 11)?)?,
            max_slot_wal_keep_bytes: parse_byte_limit(column_value(&row, 12)?)?,
        },
        lacks_hint_logging: column_value(&row, 13)?,
        pending_restart: parse_array_column(&row, 14, |text| Ok(escape_control_chars(text)))?,
    })
}

/// Puts the row and what was known together.
async fn complete_sample(
    session: &ControlSession,
    reading: &Reading,
    identity: &ServerIdentity,
) -> Result<Sample, ControlError> {
    let settings = reading.settings.clone();
    let names = wal_sender_names(session, &reading.row).await?;
    let (mut sample, is_inferred) = read_sample(reading, identity, &names)?;
    session.cache().timeline_is_inferred = is_inferred;
    let is_primary = sample.role == Role::Primary;
    sample.setup = Some(Setup {
        source: (!is_primary).then_some(settings.source),
        fork: if is_primary {
            setup::fork_point(session, sample.timeline).await?
        } else {
            None
        },
        copy: identity.copy.clone(),
        subscriptions: Vec::new(),
        apply_delay_ms: settings.apply_delay_ms,
        recovery_target: settings.recovery_target,
        has_restore_command: settings.has_restore_command,
        pending_restart: settings.pending_restart,
        lacks_hint_logging: settings.lacks_hint_logging,
        is_restored: identity
            .restored_timeline
            .is_some_and(|start| !is_primary || sample.timeline > start),
    });
    Ok(sample)
}

/// The names of the WAL senders in a row. A name never changes, and finding it among all backends costs more than the
/// senders themselves: so names are read only when a new sender appears. One that is gone by then has no name.
async fn wal_sender_names(session: &ControlSession, row: &Row) -> Result<SenderNames, ControlError> {
    let pids = parse_array_column(row, "senders", |text| {
        RecordFields::parse(text)?.parse_next_non_null::<i32>()
    })?;
    let mut names = session.cache().names.clone();
    names.retain(|pid, _| pids.contains(pid));
    if !pids.iter().all(|pid| names.contains_key(pid)) {
        let statement = &session.prepared_statements().await?.sender_names;
        let found = session.client.query(statement, &[]).await?;
        names = found
            .iter()
            .map(|row| Ok((column_value(row, 0)?, sanitized_column(row, 1)?)))
            .collect::<Result<_, ControlError>>()?;
        // Another sender may just be starting: it has no name yet, and must not be remembered without one.
        names.retain(|pid, _| pids.contains(pid));
    }

    session.cache().names.clone_from(&names);
    Ok(names)
}

pub(super) async fn query_server_identity(session: &ControlSession) -> Result<ServerIdentity, ControlError> {
    let statements = session.prepared_statements().await?;
    let marker = async {
        match &statements.marker {
            Some(statement) => match session.client.query_opt(statement, &[]).await {
                // A user has dropped it since the statement was prepared.
                Err(error) if error.code() == Some(&SqlState::UNDEFINED_TABLE) => Ok(None),
                row => row,
            },
            None => Ok(None),
        }
    };
    let row = async { session.client.query_one(&statements.identity, &[&&AT_LEAST[..]]).await };
    let (row, marker) = tokio::try_join!(row, marker)?;
    let received = column_value::<Option<String>>(&row, 3)?
        .and_then(|file| timeline_of(&file))
        .unwrap_or(0);
    let label = column_value::<Option<&str>>(&row, 5)?;
    let restores = column_value::<bool>(&row, 6)?;
    Ok(ServerIdentity {
        system_identifier: column_value::<i64>(&row, 0)?.cast_unsigned(),
        start_epoch_us: column_value(&row, 1)?,
        checkpoint: Lsn(column_value::<PgLsn>(&row, 7)?.into()),
        timeline: column_value::<Option<i32>>(&row, 2)?
            .map_or(0, i32::cast_unsigned)
            .max(received),
        limits: column_value::<Vec<i64>>(&row, 4)?
            .try_into()
            .ok()
            .map(|limits: [i64; 5]| limits.map(i64::cast_unsigned)),
        marker: marker.map(|row| sanitized_column(&row, 0)).transpose()?,
        copy: label.map(setup::parse_backup_label),
        restored_timeline: if restores {
            // A user may have removed the label.
            label.map_or(Some(1), setup::parse_backup_timeline)
        } else {
            None
        },
    })
}

pub(super) fn column_value<'a, T: FromSql<'a>>(
    row: &'a Row,
    column: impl RowIndex + Display + Copy,
) -> Result<T, ControlError> {
    row.try_get(column).map_err(|error| {
        ControlError::Malformed(format!(
            "column {column} of a sample: {}",
            escape_control_chars(&error.to_string())
        ))
    })
}

/// A text, safe for a terminal.
pub(super) fn sanitized_column(row: &Row, column: impl RowIndex + Display + Copy) -> Result<String, ControlError> {
    column_value(row, column).map(escape_control_chars)
}

pub(super) fn lsn_column(row: &Row, column: impl RowIndex + Display + Copy) -> Result<Option<Lsn>, ControlError> {
    Ok(column_value::<Option<PgLsn>>(row, column)?.map(|lsn| Lsn(lsn.into())))
}

pub(super) fn parse_array_column<T>(
    row: &Row,
    column: impl RowIndex + Display + Copy,
    read: impl Fn(&str) -> Result<T, ControlError>,
) -> Result<Vec<T>, ControlError> {
    column_value::<Vec<String>>(row, column)?
        .iter()
        .map(|text| read(text))
        .collect()
}

/// The sample, and whether its timeline is only that of the [`ServerIdentity`].
fn read_sample(
    reading: &Reading,
    identity: &ServerIdentity,
    names: &SenderNames,
) -> Result<(Sample, bool), ControlError> {
    let row = &reading.row;
    let role = if reading.query == SampleQuery::Standby {
        Role::Standby
    } else {
        Role::Primary
    };
    let wal = lsn_column(row, "wal")?.unwrap_or_default();
    let senders = parse_array_column(row, "senders", |text| parse_sender_row(text, names))?;
    let mut sample = Sample {
        role,
        system_identifier: identity.system_identifier,
        lab_marker: identity.marker.clone(),
        wal,
        flushed: lsn_column(row, "flushed")?,
        start_epoch_us: identity.start_epoch_us,
        checkpoint: (role == Role::Primary).then_some(identity.checkpoint),
        senders: senders.into_iter().flatten().collect(),
        slots: parse_array_column(row, "slots", |text| parse_slot_row(text, role, wal))?,
        settings: reading.settings.node.clone(),
        limits: identity.limits,
        ..Sample::default()
    };

    match reading.query {
        SampleQuery::Standby => {
            sample.replayed = lsn_column(row, "replayed")?;
            sample.replay_paused = column_value(row, "paused")?;
            sample.replay_age_us = column_value(row, "replay_age")?;
            sample.receiver = column_value::<Option<&str>>(row, "receiver")?
                .map(parse_receiver_row)
                .transpose()?;
        }
        SampleQuery::SynchronousPrimary => sample.waiting = parse_array_column(row, "waiting", parse_waiting_commit)?,
        SampleQuery::Primary => {}
    }
    sample.senders.sort_by_key(|sender| sender.pid);
    sample.slots.sort_by(|a, b| a.name.cmp(&b.name));
    sample.waiting.sort_by_key(|commit| Reverse(commit.age_us));

    let streamed = sample.receiver.as_ref().and_then(|receiver| receiver.received_tli);
    let certain_timeline = reading.written_timeline.or(streamed.map(i32::cast_unsigned));
    sample.timeline = certain_timeline.unwrap_or(identity.timeline);
    Ok((sample, certain_timeline.is_none()))
}

/// The timeline in a WAL file's name: its first eight hexadecimal digits (manual, "WAL Internals").
fn timeline_of(wal_file: &str) -> Option<u32> {
    wal_file
        .get(..8)
        .and_then(|digits| u32::from_str_radix(digits, 16).ok())
}

/// A setting as `current_setting` prints it (`1min`, `64MB`, `0`), in microseconds or bytes.
fn parse_setting_with_unit(text: &str, units: &Units) -> Result<u64, ControlError> {
    let number = if text == "0" {
        Some(0)
    } else {
        units::parse_quantity(text, units)
    };
    number.ok_or_else(|| {
        ControlError::Malformed(format!(
            "`{}` is not a setting value with a unit",
            escape_control_chars(text)
        ))
    })
}

fn parse_milliseconds(text: &str) -> Result<u64, ControlError> {
    parse_setting_with_unit(text, units::TIMES).map(|us| us / 1_000)
}

/// None for -1, which means no limit.
fn parse_byte_limit(text: &str) -> Result<Option<u64>, ControlError> {
    if text == "-1" {
        Ok(None)
    } else {
        parse_setting_with_unit(text, units::SIZES).map(Some)
    }
}

fn parse_sender_row(text: &str, names: &SenderNames) -> Result<Option<SenderRow>, ControlError> {
    let mut row = RecordFields::parse(text)?;
    let pid = row.parse_next_non_null()?;
    let Some(name) = names.get(&pid) else { return Ok(None) };
    Ok(Some(SenderRow {
        name: name.clone(),
        pid,
        state: row.next_keyword()?,
        sync_state: row.next_keyword()?,
        sent: row.parse_next()?,
        write: row.parse_next()?,
        flush: row.parse_next()?,
        replay: row.parse_next()?,
        write_lag_us: row.next_microseconds()?,
        flush_lag_us: row.next_microseconds()?,
        replay_lag_us: row.next_microseconds()?,
        reply_age_us: row.next_microseconds()?,
    }))
}

fn parse_receiver_row(text: &str) -> Result<ReceiverRow, ControlError> {
    let mut row = RecordFields::parse(text)?;
    let status = row.next_keyword()?;
    let host = row.next_sanitized_text()?;
    let port = row.parse_next::<i32>()?;
    Ok(ReceiverRow {
        status,
        sender: port.map_or_else(|| host.clone(), |port| format!("{host}:{port}")),
        slot: row.next_text()?.map(|slot| escape_control_chars(&slot)),
        received_tli: row.parse_next()?,
        last_msg_age_us: row.next_microseconds()?,
    })
}

/// The further columns of a logical or lost slot. Before PostgreSQL 17, some of them don't exist.
#[derive(Default, Deserialize)]
#[serde(default)]
struct SlotDetails {
    slot_type: String,
    confirmed_flush_lsn: Option<String>,
    invalidation_reason: Option<String>,
    temporary: bool,
    failover: bool,
    synced: bool,
}

/// `wal` is the server's position.
fn parse_slot_row(text: &str, role: Role, wal: Lsn) -> Result<SlotRow, ControlError> {
    let mut row = RecordFields::parse(text)?;
    let name = row.next_sanitized_text()?;
    let active = row.next_bool()? == Some(true);
    let restart: Option<Lsn> = row.parse_next()?;
    let wal_status = row.next_text()?.map(|status| status.as_str().into());
    let safe_bytes = row.parse_next()?;
    let pid = row.parse_next()?;
    let details: SlotDetails = match row.next_text()? {
        Some(json) => {
            serde_json::from_str(&json).map_err(|why| ControlError::Malformed(format!("slot {name}: {why}")))?
        }
        None => SlotDetails::default(),
    };

    let is_copy = role == Role::Standby && details.synced;
    Ok(SlotRow {
        name,
        active,
        restart,
        wal_status,
        kept_bytes: restart.map(|restart| wal.bytes_ahead_of(restart).cast_signed()),
        safe_bytes,
        invalidated: details.invalidation_reason.as_deref().map(escape_control_chars),
        pid,
        logical: details.slot_type == "logical",
        copy: is_copy.then_some(!details.temporary && wal_status != Some(WalStatus::Lost)),
        confirmed: details.confirmed_flush_lsn.and_then(|lsn| lsn.parse().ok()),
        failover: details.failover,
    })
}

fn parse_waiting_commit(text: &str) -> Result<WaitingCommit, ControlError> {
    let mut row = RecordFields::parse(text)?;
    Ok(WaitingCommit {
        pid: row.parse_next_non_null()?,
        age_us: row.next_microseconds()?.unwrap_or_default(),
        application: row.next_sanitized_text()?,
        query: row.next_statement()?,
        xid: row.parse_next()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_read_as_postgres_prints_them() {
        for (text, ms) in [
            ("0", 0),
            ("1min", 60_000),
            ("2300ms", 2_300),
            ("10s", 10_000),
            ("1d", 86_400_000),
        ] {
            assert_eq!(parse_milliseconds(text), Ok(ms), "{text}");
        }
        for text in ["", "s", "-1", "1y"] {
            assert!(parse_milliseconds(text).is_err(), "{text}");
        }
    }

    #[test]
    fn sizes_read_as_postgres_prints_them() {
        for (text, size) in [
            ("-1", None),
            ("0", Some(0)),
            ("64MB", Some(64 << 20)),
            ("1TB", Some(1 << 40)),
        ] {
            assert_eq!(parse_byte_limit(text), Ok(size), "{text}");
        }
        for text in ["", "MB", "64", "64MiB"] {
            assert!(parse_byte_limit(text).is_err(), "{text}");
        }
    }

    #[test]
    fn timelines_are_the_first_eight_digits() {
        assert_eq!(timeline_of("0000000A00000000000000FF"), Some(10));
        assert_eq!(timeline_of("short"), None);
    }
}

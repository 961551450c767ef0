//! Samples a server: one round trip, one row, turned into the model's [`Sample`].

use std::cmp::Reverse;
use std::time::Instant;

use tokio_postgres::Row;
use tokio_postgres::types::{FromSql, PgLsn};

use crate::model::basics::units::{self, Units};
use crate::model::nodes::sample::{
    LockWait, NodeSettings, ReceiverRow, Role, Sample, SenderRow, SlotRow, WaitingCommit,
};
use crate::model::nodes::standby_settings::AT_LEAST;
use crate::model::{Lsn, safe_text};
use crate::pg::control::record::RecordFields;
use crate::pg::control::session::{ControlSession, SenderNames, ServerIdentity};
use crate::pg::control::{Control, ControlError};
use crate::pg::sql;

/// Where only the [`ServerIdentity`] has the timeline, it is read again at this interval, in samples.
const IDENTITY_REFRESH_SAMPLES: u32 = 10;

impl Control {
    /// One sample, in one round trip. A promotion in the middle can make the statement fail with 55000 (recovery is over): then it is sent again.
    pub async fn sample(&self) -> Result<Sample, ControlError> {
        let started = Instant::now();
        let attempt = async |session: &ControlSession| match take_sample(session).await {
            Err(error) if error.code() == Some("55000") => take_sample(session).await,
            done => done,
        };
        let mut sample = self.call(attempt).await?;
        sample.took_us = started.elapsed().as_micros() as u64;
        Ok(sample)
    }

    /// Sessions that have waited for a lock for two seconds, if any. None on a standby.
    pub async fn locked(&self) -> Result<Option<LockWait>, ControlError> {
        let rows = self.call(async |session| session.rows(sql::LOCKED, read_locked).await).await?;
        Ok(rows.into_iter().next())
    }
}

fn read_locked(row: &Row) -> Result<LockWait, tokio_postgres::Error> {
    let text = |column| row.try_get(column).map(safe_text);
    Ok(LockWait {
        waiting: row.try_get::<_, i64>(0)?.cast_unsigned(),
        table: text(1)?,
        pid: row.try_get(2)?,
        holder: text(3)?,
        query: text(4)?,
        open_s: row.try_get::<_, i64>(5)?.cast_unsigned(),
    })
}

async fn take_sample(session: &ControlSession) -> Result<Sample, ControlError> {
    let (identity, guessed, turn) = {
        let mut known = session.cache();
        let turn = known.samples;
        known.samples = turn.wrapping_add(1);
        (known.identity.clone(), known.timeline_is_inferred, turn)
    };
    let row = session.client.query_one(&session.prepared().await?.sample, &[]);
    let Some(identity) = identity.filter(|_| !guessed || !turn.is_multiple_of(IDENTITY_REFRESH_SAMPLES)) else {
        let (row, identity) = tokio::join!(row, refresh_identity(session));
        return finish(session, &row?, &identity?).await;
    };
    let row = row.await?;
    let guessed = session.cache().timeline_is_inferred;
    let sample = finish(session, &row, &identity).await?;
    if guessed || !session.cache().timeline_is_inferred {
        return Ok(sample);
    }
    // Its stream has just ended: the timeline that was read at connect may be outdated.
    finish(session, &row, &refresh_identity(session).await?).await
}

async fn refresh_identity(session: &ControlSession) -> Result<ServerIdentity, ControlError> {
    let identity = identify(session).await?;
    session.cache().identity = Some(identity.clone());
    Ok(identity)
}

/// Puts the row and what was known together. After each reload of the server's files this takes one more round trip.
async fn finish(session: &ControlSession, row: &Row, identity: &ServerIdentity) -> Result<Sample, ControlError> {
    let loaded: i64 = get(row, 15)?;
    let known = session.cache().level.clone();
    let level = match known {
        Some((when, level)) if when == loaded => level,
        _ => {
            let found = session.client.query_one(&session.prepared().await?.default_level, &[]).await?;
            let level = sanitized(&found, 0)?;
            session.cache().level = Some((loaded, level.clone()));
            level
        }
    };
    let names = names_of(session, row).await?;
    let (sample, guessed) = read_sample(row, identity, level, &names)?;
    session.cache().timeline_is_inferred = guessed;
    Ok(sample)
}

/// The names of the WAL senders in a row. A name never changes, and finding it among all backends costs more than the senders themselves: so names
/// are read only when a new sender appears. One that is gone by then has no name.
async fn names_of(session: &ControlSession, row: &Row) -> Result<SenderNames, ControlError> {
    let pids = rows(row, 7, |text| RecordFields::parse(text)?.required::<i32>())?;
    let mut names = session.cache().names.clone();
    names.retain(|pid, _| pids.contains(pid));
    if !pids.iter().all(|pid| names.contains_key(pid)) {
        let statement = &session.prepared().await?.sender_names;
        let found = session.client.query(statement, &[]).await?;
        names = found.iter().map(|row| Ok((get(row, 0)?, sanitized(row, 1)?))).collect::<Result<_, ControlError>>()?;
        // Another sender may just be starting: it has no name yet, and must not be remembered without one.
        names.retain(|pid, _| pids.contains(pid));
    }
    session.cache().names.clone_from(&names);
    Ok(names)
}

pub(super) async fn identify(session: &ControlSession) -> Result<ServerIdentity, ControlError> {
    let statements = session.prepared().await?;
    let marker = async {
        match &statements.tables {
            Some(tables) => session.client.query_opt(&tables.marker, &[]).await,
            None => Ok(None),
        }
    };
    let row = async { session.client.query_one(&statements.identity, &[&&AT_LEAST[..]]).await };
    let (row, marker) = tokio::try_join!(row, marker)?;
    let received = get::<Option<String>>(&row, 3)?.and_then(|file| timeline_of(&file)).unwrap_or(0);
    Ok(ServerIdentity {
        system_identifier: get::<i64>(&row, 0)?.cast_unsigned(),
        start_epoch_us: get(&row, 1)?,
        timeline: get::<Option<i32>>(&row, 2)?.map_or(0, i32::cast_unsigned).max(received),
        limits: get::<Vec<i64>>(&row, 4)?.try_into().ok().map(|limits: [i64; 5]| limits.map(i64::cast_unsigned)),
        marker: marker.map(|row| sanitized(&row, 0)).transpose()?,
    })
}

fn get<'a, T: FromSql<'a>>(row: &'a Row, column: usize) -> Result<T, ControlError> {
    row.try_get(column).map_err(|error| {
        ControlError::Malformed(format!("column {column} of a sample: {}", safe_text(&error.to_string())))
    })
}

/// A text, safe for a terminal.
fn sanitized(row: &Row, column: usize) -> Result<String, ControlError> {
    get(row, column).map(safe_text)
}

fn lsn(row: &Row, column: usize) -> Result<Option<Lsn>, ControlError> {
    Ok(get::<Option<PgLsn>>(row, column)?.map(|lsn| Lsn(lsn.into())))
}

fn rows<T>(row: &Row, column: usize, read: impl Fn(&str) -> Result<T, ControlError>) -> Result<Vec<T>, ControlError> {
    get::<Vec<String>>(row, column)?.iter().map(|text| read(text)).collect()
}

/// The sample, and whether its timeline is only that of the [`ServerIdentity`].
fn read_sample(
    row: &Row,
    identity: &ServerIdentity,
    synchronous_commit: String,
    names: &SenderNames,
) -> Result<(Sample, bool), ControlError> {
    let role = if get(row, 0)? { Role::Standby } else { Role::Primary };
    let receiver = get::<Option<String>>(row, 8)?.map(|text| receiver(&text)).transpose()?;
    let mut senders: Vec<SenderRow> = rows(row, 7, |text| sender(text, names))?.into_iter().flatten().collect();
    let (mut slots, mut waiting) = (rows(row, 9, slot)?, rows(row, 10, waiting)?);
    senders.sort_by_key(|s| s.pid);
    slots.sort_by(|a, b| a.name.cmp(&b.name));
    waiting.sort_by_key(|w| Reverse(w.age_us));
    let written = get::<Option<String>>(row, 6)?.and_then(|file| timeline_of(&file));
    let streamed = receiver.as_ref().and_then(|r| r.received_tli).map(i32::cast_unsigned);
    let sure = written.or(streamed);
    let sample = Sample {
        role,
        timeline: sure.unwrap_or(identity.timeline),
        system_identifier: identity.system_identifier,
        lab_marker: identity.marker.clone(),
        wal: lsn(row, 1)?.unwrap_or_default(),
        flushed: lsn(row, 2)?,
        replayed: lsn(row, 3)?,
        replay_paused: get(row, 4)?,
        replay_age_us: get(row, 5)?,
        start_epoch_us: identity.start_epoch_us,
        senders,
        receiver,
        slots,
        waiting,
        settings: NodeSettings {
            synchronous_standby_names: sanitized(row, 11)?,
            synchronous_commit,
            wal_sender_timeout_ms: milliseconds(get(row, 12)?)?,
            wal_receiver_timeout_ms: milliseconds(get(row, 13)?)?,
            wal_receiver_status_interval_ms: milliseconds(get(row, 14)?)?,
            max_slot_wal_keep_bytes: bytes(get(row, 16)?)?,
        },
        limits: identity.limits,
        took_us: 0,
    };
    Ok((sample, sure.is_none()))
}

/// The timeline in a WAL file's name: its first eight hexadecimal digits (manual, "WAL Internals").
fn timeline_of(wal_file: &str) -> Option<u32> {
    wal_file.get(..8).and_then(|digits| u32::from_str_radix(digits, 16).ok())
}

/// A setting as `current_setting` prints it (`1min`, `64MB`, `0`), in microseconds or bytes.
fn setting(text: &str, units: &Units) -> Result<u64, ControlError> {
    let number = if text == "0" { Some(0) } else { units::parse_quantity(text, units) };
    number.ok_or_else(|| ControlError::Malformed(format!("`{}` is not a setting value with a unit", safe_text(text))))
}

fn milliseconds(text: &str) -> Result<u64, ControlError> {
    setting(text, units::TIMES).map(|us| us / 1_000)
}

/// None for -1, which means no limit.
fn bytes(text: &str) -> Result<Option<u64>, ControlError> {
    if text == "-1" { Ok(None) } else { setting(text, units::SIZES).map(Some) }
}

fn sender(text: &str, names: &SenderNames) -> Result<Option<SenderRow>, ControlError> {
    let mut row = RecordFields::parse(text)?;
    let pid = row.required()?;
    let Some(name) = names.get(&pid) else { return Ok(None) };
    Ok(Some(SenderRow {
        name: name.clone(),
        pid,
        state: row.keyword()?,
        sync_state: row.keyword()?,
        sent: row.read()?,
        write: row.read()?,
        flush: row.read()?,
        replay: row.read()?,
        write_lag_us: row.read()?,
        flush_lag_us: row.read()?,
        replay_lag_us: row.read()?,
        reply_age_us: row.read()?,
    }))
}

fn receiver(text: &str) -> Result<ReceiverRow, ControlError> {
    let mut row = RecordFields::parse(text)?;
    let (status, host, port) = (row.keyword()?, row.sanitized()?, row.read::<i32>()?);
    Ok(ReceiverRow {
        status,
        sender: port.map_or_else(|| host.clone(), |port| format!("{host}:{port}")),
        slot: row.text()?.map(|slot| safe_text(&slot)),
        received_tli: row.read()?,
        last_msg_age_us: row.read()?,
    })
}

fn slot(text: &str) -> Result<SlotRow, ControlError> {
    let mut row = RecordFields::parse(text)?;
    Ok(SlotRow {
        name: row.sanitized()?,
        active: row.flag()? == Some(true),
        restart: row.read()?,
        wal_status: row.text()?.map(|status| status.as_str().into()),
        kept_bytes: row.read()?,
        safe_bytes: row.read()?,
        invalidated: row.text()?.map(|why| safe_text(&why)),
        pid: row.read()?,
        logical: row.flag()? == Some(true),
        copy: row.flag()?,
    })
}

fn waiting(text: &str) -> Result<WaitingCommit, ControlError> {
    let mut row = RecordFields::parse(text)?;
    Ok(WaitingCommit {
        pid: row.required()?,
        age_us: row.read()?.unwrap_or_default(),
        application: row.sanitized()?,
        query: row.sanitized()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_read_as_postgres_prints_them() {
        for (text, ms) in [("0", 0), ("1min", 60_000), ("2300ms", 2_300), ("10s", 10_000), ("1d", 86_400_000)] {
            assert_eq!(milliseconds(text), Ok(ms), "{text}");
        }
        for text in ["", "s", "-1", "1y"] {
            assert!(milliseconds(text).is_err(), "{text}");
        }
    }

    #[test]
    fn sizes_read_as_postgres_prints_them() {
        for (text, size) in [("-1", None), ("0", Some(0)), ("64MB", Some(64 << 20)), ("1TB", Some(1 << 40))] {
            assert_eq!(bytes(text), Ok(size), "{text}");
        }
        for text in ["", "MB", "64", "64MiB"] {
            assert!(bytes(text).is_err(), "{text}");
        }
    }

    #[test]
    fn timelines_are_the_first_eight_digits() {
        assert_eq!(timeline_of("0000000A00000000000000FF"), Some(10));
        assert_eq!(timeline_of("short"), None);
    }
}

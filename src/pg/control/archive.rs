//! Samples a server's archiver, and lists the store through a server.

use std::io::{Read as _, read_to_string};

use flate2::read::GzDecoder;
use replab_data::archive::listing::{StoreListing, StoredBackup};
use replab_data::archive::segment::{SEGMENT_BYTES, Segment};
use replab_data::archive::{ArchiveMode, ArchiverSample, CommandKind};
use replab_data::escape_control_chars;
use tokio_postgres::Row;

use crate::archive::command_kind;
use crate::control::sample::column_value;
use crate::control::session::ControlSession;
use crate::control::setup::parse_history_line;
use crate::control::{Control, ControlError};
use crate::files::{ARCHIVE_DIR, BACKUPS_DIR};
use crate::sql::archive;

const GZIP_SUFFIX: &str = ".gz";
/// No more of a history file is unpacked.
const HISTORY_BYTES: u64 = 65_536;

/// With `archive_mode = off` the server isn't asked.
pub(super) async fn sample_archiver(
    session: &ControlSession,
    mode: ArchiveMode,
) -> Result<Option<ArchiverSample>, ControlError> {
    if mode.is_off() {
        return Ok(None);
    }

    let row = session
        .client
        .query_one(&session.statement(archive::ARCHIVER).await?, &[])
        .await?;
    let count = |column| column_value::<i64>(&row, column).map(i64::cast_unsigned);
    let command = command_kind(column_value(&row, 0)?);
    let last_segment = match column_value::<Option<&str>>(&row, 7)? {
        Some(file) if command == CommandKind::Other => file.parse().ok(),
        _ => None,
    };
    Ok(Some(ArchiverSample {
        mode,
        command,
        last_segment,
        has_timeout: column_value(&row, 1)?,
        archived: count(2)?,
        failed: count(3)?,
        failing_file: column_value::<Option<&str>>(&row, 4)?.map(escape_control_chars),
        waiting: count(5)?,
        waiting_bytes: count(6)?,
    }))
}

impl Control {
    /// The archive in the store at this path, without backups; and the names of the backups, which aren't safe for a
    /// terminal.
    pub async fn list_store(&self, store: &str) -> Result<(StoreListing, Vec<String>), ControlError> {
        let mut listing = StoreListing::default();
        let mut backups = Vec::new();
        for row in self.query_rows(&archive::list_store(store)).await? {
            let name: &str = column_value(&row, 1)?;
            match column_value::<&str>(&row, 0)? {
                ARCHIVE_DIR => add_archived_file(&mut listing, name, &row)?,
                BACKUPS_DIR => backups.push(name.to_owned()),
                _ => listing
                    .lost
                    .extend(name.trim_end_matches(GZIP_SUFFIX).parse::<Segment>()),
            }
        }

        listing.lost.sort_unstable();
        Ok((listing, backups))
    }

    /// Reads the size of every file of a base backup: that takes some milliseconds.
    pub async fn measure_backup(&self, store: &str, name: &str) -> Result<StoredBackup, ControlError> {
        let rows = self.query_rows(&archive::measure_backup(store, name)).await?;
        let Some(row) = rows.first() else {
            return Ok(StoredBackup::default());
        };

        let label = String::from_utf8_lossy(column_value::<Option<&[u8]>>(row, 1)?.unwrap_or_default());
        // START WAL LOCATION: 0/200028 (file 000000010000000000000002)
        let start = label
            .split_once("(file ")
            .and_then(|(_, rest)| rest.split(')').next()?.parse().ok());
        Ok(StoredBackup {
            bytes: column_value::<i64>(row, 0)?.cast_unsigned(),
            start,
        })
    }

    async fn query_rows(&self, query: &str) -> Result<Vec<Row>, ControlError> {
        self.with_shared_session(async |session| Ok(session.client.query(query, &[]).await?))
            .await
    }
}

/// Files whose names begin with a dot are being written, and aren't counted. A segment of another size can't be
/// restored, so it isn't listed.
fn add_archived_file(listing: &mut StoreListing, name: &str, row: &Row) -> Result<(), ControlError> {
    let bytes = column_value::<Option<i64>>(row, 2)?.unwrap_or(0).cast_unsigned();
    let contents = column_value::<Option<&[u8]>>(row, 3)?;
    let is_gzipped = name.ends_with(GZIP_SUFFIX);
    let name = name.strip_suffix(GZIP_SUFFIX).unwrap_or(name);

    // A complete gzip file ends with the size of its unpacked data (RFC 1952, ISIZE).
    let is_whole_segment = if is_gzipped {
        contents == Some(&SEGMENT_BYTES.to_le_bytes()[..4])
    } else {
        bytes == SEGMENT_BYTES
    };
    if is_whole_segment && let Ok(segment) = name.parse::<Segment>() {
        listing.add_segment(segment);
    }
    if !name.starts_with('.') {
        listing.wal_bytes += bytes;
    }

    let timeline = name
        .strip_suffix(".history")
        .and_then(|digits| u32::from_str_radix(digits, 16).ok());
    if let Some((timeline, contents)) = timeline.zip(contents) {
        let text = if is_gzipped {
            read_to_string(GzDecoder::new(contents).take(HISTORY_BYTES)).unwrap_or_default()
        } else {
            String::from_utf8_lossy(contents).into_owned()
        };
        let history = text.lines().filter_map(parse_history_line).collect();
        listing.timelines.entry(timeline).or_default().history = history;
    }
    Ok(())
}

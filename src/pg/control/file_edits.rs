//! Finds the lines that someone has written into a server's configuration files, but that aren't in force.

use std::collections::BTreeSet;

use replab_model::cluster::nodes::inspection::{UnappliedEdit, UnappliedReason};
use replab_model::{escape_control_chars, lock_ignoring_poison};
use tokio_postgres::Row;

use crate::control::session::ControlSession;
use crate::control::{Control, ControlError};
use crate::sql::files;

const MAX_EDITS: usize = 3;

/// A setting's name and its value.
type Assignment = (Option<String>, Option<String>);

/// What the lab has seen of a server's files.
#[derive(Clone, Debug, Default)]
pub(super) struct FileHistory {
    /// It changes when the data directory is replaced or rewound, which brings another server's files.
    directory_stamp: String,
    fingerprint: String,
    /// The lines that the files had at first, or that were in force at some time. If a later change overrides one of
    /// these, nobody is waiting for it to take effect.
    settled: BTreeSet<Assignment>,
    edits: Vec<UnappliedEdit>,
}

impl Control {
    /// The first few edits that aren't in force. An invalid line isn't among them, nor is one that only a restart can
    /// apply after the server has read it: [`Self::config_errors`] and the sample have those.
    ///
    /// # Errors
    ///
    /// If a query fails.
    pub async fn unapplied_edits(&self) -> Result<Vec<UnappliedEdit>, ControlError> {
        self.with_shared_session(async |session| {
            let statement = session.statement(files::FINGERPRINT).await?;
            let row = session.client.query_one(&statement, &[]).await?;
            let directory_stamp: String = row.try_get("directory_stamp")?;
            let fingerprint: String = row.try_get("fingerprint")?;

            let earlier = lock_ignoring_poison(&self.shared.files).clone();
            let history = match earlier.filter(|history| history.directory_stamp == directory_stamp) {
                Some(history) if history.fingerprint == fingerprint => history,
                earlier => compare_files(session, directory_stamp, fingerprint, earlier).await?,
            };

            let edits = history.edits.clone();
            *lock_ignoring_poison(&self.shared.files) = Some(history);
            Ok(edits)
        })
        .await
    }
}

async fn compare_files(
    session: &ControlSession,
    directory_stamp: String,
    fingerprint: String,
    earlier: Option<FileHistory>,
) -> Result<FileHistory, ControlError> {
    let is_first_reading = earlier.is_none();
    let mut settled = earlier.map(|history| history.settled).unwrap_or_default();
    let mut edits = Vec::new();

    let statement = session.statement(files::COMPARED_LINES).await?;
    for row in session.client.query(&statement, &[]).await? {
        let assignment = (row.try_get("name")?, row.try_get("value")?);
        let state: &str = row.try_get("state")?;
        let is_expected: bool = row.try_get("is_expected")?;
        if is_first_reading || is_expected || state == "in force" {
            settled.insert(assignment.clone());
        }

        match state {
            "not reloaded" => edits.push(edit_in(&row, UnappliedReason::NotReloaded)?),
            "overridden" if !settled.contains(&assignment) => edits.push(edit_in(&row, UnappliedReason::Overridden)?),
            _ => {}
        }
    }

    edits.truncate(MAX_EDITS);
    Ok(FileHistory {
        directory_stamp,
        fingerprint,
        settled,
        edits,
    })
}

/// The value is left out, because it may contain a password.
fn edit_in(row: &Row, reason: UnappliedReason) -> Result<UnappliedEdit, ControlError> {
    let file: &str = row.try_get("file")?;
    let name: &str = row.try_get("name")?;
    let remark: &str = row.try_get("remark")?;
    let position = match row.try_get::<_, Option<i32>>("line")? {
        Some(line) => format!("line {line} of {file}"),
        None => file.to_owned(),
    };
    Ok(UnappliedEdit {
        reason,
        description: escape_control_chars(&format!("{position}, {name}: {remark}")),
    })
}

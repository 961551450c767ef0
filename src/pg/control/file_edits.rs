//! Finds the lines that someone has written into a server's configuration files, but that aren't in force.

use std::collections::BTreeSet;

use replab_model::cluster::nodes::inspection::{UnappliedEdit, UnappliedReason};
use replab_model::escape_control_chars;
use tokio_postgres::Row;

use crate::control::session::ControlSession;
use crate::control::{Control, ControlError};
use crate::sql::files;

const MAX_EDITS: usize = 3;

/// A setting's name and its value.
type Assignment = (Option<String>, Option<String>);

/// What a session has seen of its server's files.
#[derive(Clone, Debug, Default)]
pub(super) struct FileHistory {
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
            let fingerprint: String = session.client.query_one(&statement, &[]).await?.try_get(0)?;
            let earlier = session.cache().files.clone();
            let history = match earlier {
                Some(history) if history.fingerprint == fingerprint => history,
                earlier => compare_files(session, fingerprint, earlier).await?,
            };

            let edits = history.edits.clone();
            session.cache().files = Some(history);
            Ok(edits)
        })
        .await
    }
}

async fn compare_files(
    session: &ControlSession,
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

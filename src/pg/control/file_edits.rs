//! Finds the lines that someone has written into a server's configuration files, but that aren't in force.

use std::collections::BTreeSet;

use replab_data::nodes::inspection::{UnappliedEdit, UnappliedReason};
use replab_data::nodes::sql_result::SqlResult;
use replab_data::{escape_control_chars, lock_ignoring_poison};

use crate::config_files::listing::{self, describe_removal, describe_state};
use crate::config_files::{Assignment, Facts, State, file_name};
use crate::control::session::ControlSession;
use crate::control::{Control, ControlError};
use crate::sql::files;

const MAX_EDITS: usize = 3;

/// What the lab has seen of a server's files.
#[derive(Clone, Debug, Default)]
pub(super) struct FileHistory {
    /// It changes when the data directory is replaced or rewound, which brings another server's files.
    directory_stamp: String,
    fingerprint: String,
    facts: Facts,
    /// What the server has read at its last reload.
    read: BTreeSet<Assignment>,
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
        self.with_files(false, |history| history.edits.clone()).await
    }

    /// The lines of the files that differ from PostgreSQL's defaults or aren't in force.
    ///
    /// # Errors
    ///
    /// If a query fails.
    pub async fn list_files(&self) -> Result<SqlResult, ControlError> {
        self.with_files(true, |history| listing::list(&history.facts, &history.read))
            .await
    }

    /// Reads the facts again if the fingerprint has changed, or if they `must_be_fresh`.
    async fn with_files<T>(&self, must_be_fresh: bool, pick: fn(&FileHistory) -> T) -> Result<T, ControlError> {
        self.with_shared_session(async |session| {
            let statement = session.statement(files::FINGERPRINT).await?;
            let row = session.client.query_one(&statement, &[]).await?;
            let directory_stamp: String = row.try_get("directory_stamp")?;
            let fingerprint: String = row.try_get("fingerprint")?;

            if let Some(history) = &*lock_ignoring_poison(&self.shared.files)
                && history.directory_stamp == directory_stamp
                && history.fingerprint == fingerprint
                && !must_be_fresh
            {
                return Ok(pick(history));
            }

            let facts = read_facts(session).await?;
            let mut known = lock_ignoring_poison(&self.shared.files);
            let earlier = known
                .take()
                .filter(|history| history.directory_stamp == directory_stamp);
            Ok(pick(known.insert(FileHistory {
                directory_stamp,
                fingerprint,
                ..FileHistory::after(earlier, facts)
            })))
        })
        .await
    }
}

async fn read_facts(session: &ControlSession) -> Result<Facts, ControlError> {
    let statement = session.statement(files::FACTS).await?;
    let text: String = session.client.query_one(&statement, &[]).await?.try_get(0)?;
    // The error might quote a value, and so a password.
    serde_json::from_str(&text).map_err(|_| ControlError::Malformed("malformed list of settings".to_owned()))
}

impl FileHistory {
    fn after(earlier: Option<Self>, facts: Facts) -> Self {
        let is_first_reading = earlier.is_none();
        let mut history = earlier.unwrap_or_default();
        if is_first_reading || history.facts.loaded_at_us != facts.loaded_at_us {
            history.read = facts.assignments_read(&history.read);
        }

        history.edits.clear();
        for (index, line) in facts.lines.iter().enumerate() {
            let Some(assignment) = line.assignment() else { continue };
            let state = facts.state_of(index, &history.read);
            if is_first_reading || facts.is_written_by_a_program(index) || state == State::InForce {
                history.settled.insert(assignment.clone());
            }

            let reason = match state {
                State::NotReloaded => UnappliedReason::NotReloaded,
                State::Overridden(_) if !history.settled.contains(&assignment) => UnappliedReason::Overridden,
                _ => continue,
            };
            let position = format!("line {} of {}", line.number.unwrap_or_default(), line.file());
            let remark = describe_state(&state, facts.setting_of(line));
            history.add_edit(reason, &format!("{position}, {}: {remark}", assignment.0));
        }

        for (setting, _) in facts
            .removed_settings()
            .filter(|(_, state)| *state == State::NotReloaded)
        {
            let file = file_name(setting.sourcefile.as_deref().unwrap_or_default());
            let text = format!("{file}, {}: {}", setting.name, describe_removal(setting));
            history.add_edit(UnappliedReason::NotReloaded, &text);
        }
        if facts.is_hba_not_reloaded() {
            let text = format!("pg_hba.conf, the whole file: {}", listing::HBA_HAS_CHANGED);
            history.add_edit(UnappliedReason::NotReloaded, &text);
        }
        Self { facts, ..history }
    }

    /// The description leaves out the value, because that may contain a password.
    fn add_edit(&mut self, reason: UnappliedReason, description: &str) {
        if self.edits.len() < MAX_EDITS {
            let description = escape_control_chars(description);
            self.edits.push(UnappliedEdit { reason, description });
        }
    }
}

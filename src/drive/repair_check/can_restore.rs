//! Restores a backup through the archive, and counts the acknowledged writes in the copy.

use std::time::Duration;

use replab_data::experiment::{ExperimentRequest, FailureKind};
use replab_data::restore::BackupName;
use replab_data::text::count_with_noun;
use replab_data::work::write_ids::{count_ids, ids_difference};
use replab_pg::sql::repair_check as sql;
use replab_pg::trial_restore;

use super::wal_is_recycled::complete_segment;
use super::{TestResult, control_of, refusal};
use crate::Context;

const RESTORE_TIMEOUT: Duration = Duration::from_mins(3);

pub(super) async fn run(lab: &Context, request: &ExperimentRequest, backup: Option<&BackupName>) -> TestResult {
    let Some(backup) = backup else {
        let text = "there was no backup in $BACKUPS".to_owned();
        return Err(refusal(FailureKind::RestoreIncomplete, text));
    };

    // The marker shows whether the restore gets up to now, even if no client is writing.
    let control = control_of(lab, &request.primary)?;
    let marker = control.query_value(sql::INSERT_MARKER).await?;
    let result = restore_and_count(lab, request, backup, marker).await;
    control.execute(sql::DELETE_MARKERS).await?;
    result
}

async fn restore_and_count(lab: &Context, request: &ExperimentRequest, backup: &BackupName, marker: i32) -> TestResult {
    complete_segment(lab, &request.primary).await?;

    let script = trial_restore::script(backup, &lab.runtime.store_path(), marker);
    let done = lab
        .runtime
        .run_script(&request.primary, &script, RESTORE_TIMEOUT)
        .await?;
    if done.code != Some(0) {
        let why = done.output.lines().last().unwrap_or("it was interrupted");
        let kind = if done.code == Some(trial_restore::CANNOT_RESTORE) {
            FailureKind::RestoreIncomplete
        } else {
            FailureKind::Inconclusive
        };
        return Err(refusal(kind, format!("restoring the backup {backup} failed: {why}")));
    }

    let restored = trial_restore::parse_output(&done.output, marker);
    let missing = match count_ids(&ids_difference(&request.acknowledged, &restored.writes)) {
        0 if restored.has_marker => return Ok(()),
        0 => "the newest row".to_owned(),
        missing => count_with_noun(missing, "acknowledged write"),
    };
    let text = format!("a restore from the backup {backup} and the WAL in $ARCHIVE was missing {missing}");
    Err(refusal(FailureKind::RestoreIncomplete, text))
}

//! A shutdown waits for the archiver, and nobody can write meanwhile. So a switchover waits for it first, while the
//! primary still serves its clients.

use std::time::Duration;

use replab_data::NodeName;
use replab_pg::sql;

use crate::polling::poll_until_accepted;
use crate::{Context, Failure, Result};

/// An `archive_command` that takes longer than this for one segment is taken to hang.
const COMMAND_TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Waits for as long as the archiver's backlog shrinks. Fails if the archiver hangs.
pub(crate) async fn wait_for_backlog(lab: &Context, primary: &NodeName) -> Result<()> {
    let control = lab.control_connection(primary)?;
    let patient_control = control.with_long_timeout();
    let mut backlog = u64::MAX;
    // A primary that doesn't answer may still shut down.
    while let Ok(sample) = control.sample().await
        && let Some(archiver) = sample.archiver
        && (1..backlog).contains(&archiver.waiting)
    {
        backlog = archiver.waiting;
        let query = sql::archive::is_still_archiving(archiver.archived, archiver.failed);
        let is_busy = || patient_control.has_row(&query);
        lab.show_node_activity(primary, "archiving").await;
        let hangs = poll_until_accepted(COMMAND_TIMEOUT, POLL_INTERVAL, is_busy, |is_busy| !is_busy).await;
        lab.show_node_activity(primary, "").await;
        if hangs? {
            return Err(Failure::Other(format!(
                "{primary}'s archive_command is hanging, and nobody could write while the shutdown waited for it; `why \
                 {primary}` shows the next step"
            )));
        }
    }
    Ok(())
}

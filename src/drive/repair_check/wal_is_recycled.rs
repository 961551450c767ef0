//! Writes WAL until the primary removes a segment that is new now.

use std::time::Duration;

use replab_data::NodeName;
use replab_data::archive::segment::Segment;
use replab_data::experiment::FailureKind;
use replab_data::text::format_bytes;
use replab_pg::sql::{NUDGE, archive, repair_check as sql};

use super::{PATIENCE, POLL_INTERVAL, TestResult, control_of, refusal, refusal_with_log};
use crate::Context;
use crate::polling::{poll_until_accepted, poll_until_true};

/// How long the standbys get for one segment.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn run(lab: &Context, primary: &NodeName, limit_bytes: u64) -> TestResult {
    let control = control_of(lab, primary)?;
    let first = complete_segment(lab, primary).await?;
    loop {
        let newest = complete_segment(lab, primary).await?;

        // With max_slot_wal_keep_size, the checkpoint could otherwise cost a healthy standby its slot.
        let have_passed = sql::have_standbys_passed(newest);
        poll_until_true(CATCH_UP_TIMEOUT, POLL_INTERVAL, || control.has_row(&have_passed)).await?;
        control.checkpoint().await?;

        let Some(keeper) = control.query_column(&sql::describe_keeper_of(first)).await?.pop() else {
            return Ok(());
        };
        let written = Segment::start_of(newest.number + 1).0 - Segment::start_of(first.number).0;
        if written >= limit_bytes {
            let text = format!(
                "{primary} wrote {} more WAL and removed none of it, because {keeper}",
                format_bytes(written)
            );
            return Err(refusal(FailureKind::WalKept, text));
        }
    }
}

/// Switches to the next segment, and waits until the archiver, if there is one, is done with this one.
pub(super) async fn complete_segment(lab: &Context, primary: &NodeName) -> TestResult<Segment> {
    let control = control_of(lab, primary)?;
    control.execute(NUDGE).await?;
    let segment = control.query_value(archive::SWITCH_WAL).await?;

    let query = archive::is_waiting(segment);
    let is_waiting = poll_until_accepted(
        PATIENCE,
        POLL_INTERVAL,
        || control.has_row(&query),
        |is_waiting| !is_waiting,
    );
    if is_waiting.await? {
        let text = format!("{primary} didn't archive a new segment, so pg_wal will keep growing");
        return Err(refusal_with_log(primary, FailureKind::NotArchived, text));
    }
    Ok(segment)
}

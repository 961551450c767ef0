//! Freezes standbys, and sees that the commit of a new, ordinary session waits for them. The lab's own clients can't
//! show that, because they set `synchronous_commit` themselves.

use std::time::Duration;

use replab_data::NodeName;
use replab_data::experiment::FailureKind;
use replab_data::text::joined;
use replab_pg::secret::Secret;
use replab_pg::sql::{DATABASE, LESSON_ROLE, NUDGE, WRITER_ROLE, repair_check as sql};
use tokio::time::sleep;

use super::test_session::TestSession;
use super::{PATIENCE, POLL_INTERVAL, TestResult, control_of, gets_row, refusal, refusal_with_log};
use crate::polling::poll_until_true;
use crate::{Context, Failure};

/// How long the other standbys get to confirm the commit. A broken one never will.
const OTHERS_TIMEOUT: Duration = Duration::from_secs(2);
/// A commit that their confirmation has released stops waiting within this time.
const RELEASE_TIME: Duration = Duration::from_millis(150);

pub(super) async fn run(lab: &Context, primary: &NodeName, standbys: &[NodeName]) -> TestResult {
    if standbys.is_empty() {
        return Err(refusal(FailureKind::NodeBroken, "no standby was running".to_owned()));
    }
    if standbys.contains(primary) {
        return Err(refusal(FailureKind::NodeBroken, format!("{primary} wasn't a standby")));
    }

    // A standby that has just started counts as synchronous only after its first reply.
    let control = control_of(lab, primary)?;
    for standby in standbys {
        if !gets_row(lab, standby, sql::IS_WORKING).await? {
            let text = format!("{standby} wasn't streaming");
            return Err(refusal_with_log(standby, FailureKind::NodeBroken, text));
        }
        if control_of(lab, standby)?.has_row(sql::IS_FSYNC_OFF).await? {
            let text = format!("{standby} had fsync = off, so it confirms commits that aren't on its disk yet");
            return Err(refusal(FailureKind::CommitUnprotected, text));
        }
    }
    poll_until_true(OTHERS_TIMEOUT, POLL_INTERVAL, || {
        control.has_row(sql::HAVE_ALL_STANDBYS_REPLIED)
    })
    .await?;

    if control
        .has_row(&sql::is_priority_shared_by_more_than(standbys.len()))
        .await?
    {
        let text = format!(
            "several standbys matched one entry of synchronous_standby_names, so only luck could make {} synchronous",
            joined(standbys, " and ")
        );
        return Err(refusal(FailureKind::CommitUnprotected, text));
    }

    // The clients' role may have a setting of its own, so another role stands for everybody else.
    for role in [
        (WRITER_ROLE, &lab.passwords.writer),
        (LESSON_ROLE, &lab.passwords.lesson),
    ] {
        commit_as(lab, primary, standbys, role).await?;
    }
    Ok(())
}

async fn commit_as(lab: &Context, primary: &NodeName, standbys: &[NodeName], role: (&str, &Secret)) -> TestResult {
    let login = TestSession::log_in(lab, primary, role, DATABASE).await;
    let mut session = login.map_err(|why| {
        refusal(
            FailureKind::NodeBroken,
            format!("a new client couldn't log in to {primary}: {why}"),
        )
    })?;
    let [pid, level] = session.pair(sql::PID_AND_COMMIT_LEVEL).await?;
    let names = joined(standbys, " and ");

    let mut commit = Box::pin(session.values(NUDGE));
    let has_waited = async {
        for standby in standbys {
            lab.runtime.freeze(standby).await?;
        }
        tokio::select! {
            returned = &mut commit => Ok(returned.map(|_| false)?),
            is_waiting = keeps_waiting(lab, primary, &pid, standbys.len()) => is_waiting,
        }
    }
    .await;
    thaw_all(lab, standbys).await?;

    let waits_for_disk = ["on", "remote_apply"].contains(&level.as_str());
    if !has_waited? {
        let mut text = format!("a new session's commit didn't wait while the lab held {names} back");
        if !waits_for_disk {
            text += &format!(". Its synchronous_commit was {level}");
        }
        return Err(refusal(FailureKind::CommitUnprotected, text));
    }

    if commit.await.is_err() {
        let text = format!("a new session's commit was still hanging, even with {names} running");
        return Err(refusal(FailureKind::NodeBroken, text));
    }
    if !waits_for_disk {
        let text = format!("a new session had synchronous_commit = {level}, which doesn't wait for a standby's disk");
        return Err(refusal(FailureKind::CommitUnprotected, text));
    }
    Ok(())
}

/// Whether the process's commit is still waiting after the standbys that aren't frozen have confirmed it.
async fn keeps_waiting(lab: &Context, primary: &NodeName, pid: &str, frozen: usize) -> TestResult<bool> {
    let control = control_of(lab, primary)?;
    let waiting = sql::position_if_waiting(pid);
    if !poll_until_true(PATIENCE, POLL_INTERVAL, || control.has_row(&waiting)).await? {
        return Err(Failure::Other(format!(
            "a commit on {primary} neither returned nor waited for a standby"
        ))
        .into());
    }

    let position = control.query_column(&waiting).await?;
    let Ok(position) = position.concat().parse() else {
        return Ok(false);
    };
    let is_confirmed = sql::is_confirmed_by_all_but(frozen, position);
    poll_until_true(OTHERS_TIMEOUT, POLL_INTERVAL, || control.has_row(&is_confirmed)).await?;

    sleep(RELEASE_TIME).await;
    Ok(control.has_row(&waiting).await?)
}

/// Thaws each standby, even if that fails for another.
async fn thaw_all(lab: &Context, standbys: &[NodeName]) -> TestResult {
    let mut result = Ok(());
    for standby in standbys {
        result = result.and(lab.runtime.thaw(standby).await);
    }
    Ok(result?)
}

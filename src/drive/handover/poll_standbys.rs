//! Asks the standbys how much WAL they have, for an election.

use std::time::Duration;

use futures_util::future::join_all;
use replab_data::NodeName;
use replab_data::action::PowerAction;
use replab_data::failover::PollAnswer;
use replab_data::outcome::OpOutput;
use replab_pg::sql;
use tokio::time::{Instant, sleep, timeout};

use crate::{ActionResult, Context, Failure, Operation};

const RESPONSE_TIMEOUT: Duration = Duration::from_millis(300);
/// A stream that is stalled for this long counts as ended: over a cut link it would never end.
const STALL_THRESHOLD: Duration = Duration::from_millis(60);
const STREAM_END_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// A restarted standby counts as missing if the replay of its own WAL makes no progress for this long.
const LOCAL_REPLAY_TIMEOUT: Duration = Duration::from_secs(10);
const LOCAL_REPLAY_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Fences the old primary, if asked to, and asks the standbys for their positions, once they have
/// all that it sent. With `only_count_responders` it matters only which standbys answer, so they are asked at once.
pub(crate) async fn fence_and_poll_positions(
    op: &Operation,
    standbys: &[NodeName],
    fence: Option<&NodeName>,
    only_count_responders: bool,
) -> ActionResult {
    let lab = &op.lab;
    if let Some(old) = fence {
        op.steps
            .record_container_command(old, "kill", "kill -9 of the postmaster and all its children (fenced)");
        op.record_halt(PowerAction::Kill, old);
        let killed = lab.runtime.kill(old).await;
        killed.map_err(|why| Failure::Other(format!("{old} could not be fenced, so no node was promoted: {why}")))?;
    }

    // A position is final only when no more WAL can come, so after the fence.
    let to_ask = if only_count_responders {
        standbys.to_vec()
    } else {
        responders_with_final_positions(lab, standbys).await
    };
    let answers = join_all(to_ask.iter().map(|node| query_position(lab, node))).await;
    let answers: Vec<PollAnswer> = answers.into_iter().flatten().collect();
    for PollAnswer { node, timeline, wal } in &answers {
        op.steps.record_note(format!(
            "{node}: received or replayed up to {wal} on timeline {timeline} (self-reported)"
        ));
    }

    Ok(OpOutput::StandbysPolled(answers))
}

/// Waits until the standbys have, and report, all that the old primary sent; returns those that answer.
async fn responders_with_final_positions(lab: &Context, standbys: &[NodeName]) -> Vec<NodeName> {
    let wait = |node| async move { wait_for_stream_end(lab, node).await && wait_for_local_replay(lab, node).await };
    let responded = join_all(standbys.iter().map(wait)).await;
    standbys
        .iter()
        .zip(responded)
        .filter(|(_, has_responded)| *has_responded)
        .map(|(node, _)| node.clone())
        .collect()
}

/// Waits until a standby's stream ends or stalls; false if it doesn't respond. A cascading standby keeps streaming, so
/// it isn't waited for.
async fn wait_for_stream_end(lab: &Context, node: &NodeName) -> bool {
    let is_cascading = lab
        .upstream_of(node)
        .is_some_and(|upstream| lab.upstream_of(&upstream).is_some());
    if is_cascading {
        return true;
    }

    let Ok(control) = lab.control_connection(node) else {
        return false;
    };

    let started = Instant::now();
    let mut last_lsn = None;
    let mut last_progress = started;
    loop {
        let Ok(Ok(stream)) = timeout(RESPONSE_TIMEOUT, control.streamed_lsn()).await else {
            return false;
        };

        let Some(lsn) = stream else { return true };
        if last_lsn != Some(lsn) {
            last_lsn = Some(lsn);
            last_progress = Instant::now();
        }
        if last_progress.elapsed() >= STALL_THRESHOLD || started.elapsed() >= STREAM_END_TIMEOUT {
            return true;
        }

        sleep(POLL_INTERVAL).await;
    }
}

/// Waits until a restarted standby has replayed its own WAL; false if it doesn't respond, or its replay stalls. Until
/// then it reports less than it has, and could lose an election with the only copy of a guaranteed write.
async fn wait_for_local_replay(lab: &Context, node: &NodeName) -> bool {
    let Ok(control) = lab.control_connection(node) else {
        return false;
    };

    let mut last_position = None;
    let mut last_progress = Instant::now();
    while last_progress.elapsed() < LOCAL_REPLAY_TIMEOUT {
        // A standby that is busy with replay may answer late.
        let limit = if last_position.is_some() {
            LOCAL_REPLAY_TIMEOUT
        } else {
            RESPONSE_TIMEOUT
        };
        let Ok(Ok(mut rows)) = timeout(limit, control.query_column(sql::LOCAL_REPLAY_POSITION)).await else {
            return false;
        };

        let position = rows.pop();
        if position.is_none() {
            return true;
        }
        if position != last_position {
            last_position = position;
            last_progress = Instant::now();
        }
        sleep(LOCAL_REPLAY_POLL_INTERVAL).await;
    }
    false
}

async fn query_position(lab: &Context, node: &NodeName) -> Option<PollAnswer> {
    let control = lab.control_connection(node).ok()?;
    let sample = timeout(RESPONSE_TIMEOUT, control.sample()).await.ok()?.ok()?;
    Some(PollAnswer {
        node: node.clone(),
        timeline: sample.timeline,
        wal: sample.wal,
    })
}

//! Failover and switchover. The model makes the decisions; the steps here are ordered to avoid data loss and minimise
//! downtime.

pub(crate) mod archiver;
pub(crate) mod poll_standbys;
pub(crate) mod probes;
pub(crate) mod promotion;

use std::time::Duration;

use futures_util::future::join_all;
use replab_data::NodeName;
use replab_data::action::PowerAction;
use replab_data::nodes::sample::Sample;
use replab_data::outcome::{HandoverResult, Milestone, OpOutput};
use replab_data::sync_rule::SyncRule;
use replab_pg::conf::Upstream;
use replab_pg::control::Control;
use replab_pg::programs;

use crate::member::{rejoin, standby};
use crate::polling::{POLL_INTERVAL, poll_until_accepted, poll_until_true};
use crate::subscriptions::failover;
use crate::{ActionResult, Context, Failure, Operation, Result, link, node};

/// A standby that doesn't follow the new primary within this is reported.
const FOLLOW_TIMEOUT: Duration = Duration::from_secs(5);
/// Once the old primary has stopped, its standby has everything in moments.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
const CATCH_UP_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// A failed promotion has usually finished within this.
const FAILED_PROMOTION_TIMEOUT: Duration = Duration::from_secs(2);

/// A standby, and its link to the new primary.
type StandbyRoute<'a> = (&'a NodeName, Result<Upstream>);
/// A standby, and the settings that SQL changed on it, or why it doesn't follow. There are no changes if its files
/// were written instead.
type Repointed = (NodeName, Result<standby::Changes>);

/// Promotes the elected standby, and makes the others follow it.
pub(crate) async fn promote_and_repoint_standbys(
    op: &Operation,
    node: &NodeName,
    rule: Option<&SyncRule>,
    standbys: &[NodeName],
) -> ActionResult {
    let (routes, control) = tokio::join!(
        prepare_standby_routes(&op.lab, standbys, node),
        promotion::promote(op, node, rule, standbys)
    );
    let control = control?;
    let repointed = repoint_standbys(&op.lab, routes, node).await;
    finish_handover(op, node, &control, repointed).await
}

/// A planned change of primary: stops the old one, promotes the standby once it has replayed all, and makes the old one
/// follow, without a rewind.
pub(crate) async fn switch_over(
    op: &Operation,
    old: &NodeName,
    node: &NodeName,
    rule: Option<&SyncRule>,
    standbys: &[NodeName],
) -> ActionResult {
    let with_unchanged_primary =
        |why: Failure| Failure::Other(format!("{why}; {old} was not stopped, and stays the primary"));
    archiver::wait_for_backlog(&op.lab, old)
        .await
        .map_err(with_unchanged_primary)?;
    require_prompt_replay(&op.lab, node)
        .await
        .map_err(with_unchanged_primary)?;

    if let Err(failure) = node::stop(op, old).await {
        return Err(recover_from_failed_stop(op, old, failure).await);
    }
    op.report_progress(Milestone::Stopped).await;
    if let Err(failure) = wait_for_catch_up(op, old, node).await {
        return Err(restart_old_primary(op, old, failure).await);
    }

    op.report_progress(Milestone::Chosen(node.clone())).await;
    let future_standbys: Vec<NodeName> = standbys.iter().chain([old]).cloned().collect();
    let (routes, control) = tokio::join!(
        prepare_standby_routes(&op.lab, standbys, node),
        promotion::promote(op, node, rule, &future_standbys)
    );
    let control = match control {
        Ok(control) => control,
        Err(failure) => return Err(recover_from_failed_promotion(op, old, node, failure).await),
    };

    let demote_old = async {
        let op = op.with_hidden_steps();
        failover::move_subscribers(&op, old, node).await;
        rejoin::follow_without_rewind(&op, old, node).await
    };
    let (mut repointed, demoted) = tokio::join!(repoint_standbys(&op.lab, routes, node), demote_old);
    let demoted = match demoted {
        Err(why) if standby::is_primary(&op.lab, old).await => {
            node::stop(op, old).await?;
            Err(Failure::BrokenStandby(format!(
                "{why}, so it was stopped; `rejoin {old}` makes it a standby"
            )))
        }
        Err(why) if standby::has_ended(&op.lab, old).await => Err(Failure::BrokenStandby(why.to_string())),
        demoted => demoted,
    };
    repointed.push((old.clone(), demoted.map(|()| Vec::new())));
    op.steps
        .record_note(format!("{old}: standby.signal, primary_conninfo to {node}; started"));

    failover::spawn_slot_sync(&op.lab, node);
    finish_handover(op, node, &control, repointed).await
}

/// Fails if the primary wouldn't start again after a switchover has stopped it.
pub(crate) async fn require_valid_files(lab: &Context, primary: &NodeName) -> Result<()> {
    match lab.control_connection(primary)?.config_errors().await?.first() {
        Some(error) => Err(Failure::Other(format!(
            "{primary} wouldn't start again as a standby, because of {error}. Correct that first; {primary} was not \
             stopped, and stays the primary"
        ))),
        None => Ok(()),
    }
}

/// Fails unless the standby replays promptly what it has received. The primary's shutdown waits until it has received
/// the rest, but not for replay.
async fn require_prompt_replay(lab: &Context, node: &NodeName) -> Result<()> {
    let control = lab.control_connection(node)?;
    let first = control.sample().await?;
    if let Some(hold) = first.describe_replay_hold(node, CATCH_UP_TIMEOUT.as_millis() as u64) {
        return Err(Failure::Other(hold));
    }

    let has_replayed = |sample: &Sample| sample.replayed >= Some(first.wal);
    if has_replayed(&first) {
        return Ok(());
    }

    let last = poll_until_accepted(
        CATCH_UP_TIMEOUT,
        CATCH_UP_POLL_INTERVAL,
        || control.sample(),
        has_replayed,
    )
    .await?;
    if has_replayed(&last) {
        return Ok(());
    }

    Err(Failure::Other(format!(
        "{node} did not finish replaying the WAL it had received within {} s",
        CATCH_UP_TIMEOUT.as_secs()
    )))
}

/// Links to the new primary are created during the promotion, to save time.
async fn prepare_standby_routes<'a>(
    lab: &Context,
    standbys: &'a [NodeName],
    primary: &NodeName,
) -> Vec<StandbyRoute<'a>> {
    let links = join_all(
        standbys
            .iter()
            .map(|standby| link::open_link_to_upstream(lab, standby, primary)),
    )
    .await;
    standbys.iter().zip(links).collect()
}

/// Points all standbys to the new primary at once, and waits until they stream.
async fn repoint_standbys<'a>(lab: &Context, routes: Vec<StandbyRoute<'a>>, primary: &NodeName) -> Vec<Repointed> {
    let repoint = |(standby, route): StandbyRoute<'a>| async move {
        let changes = async {
            let changes = standby::set_primary_conninfo(lab, standby, &route?).await?;
            if let Some(old) = lab.set_upstream(standby, Some(primary)) {
                link::remove_link(lab, standby, &old);
            }
            standby::wait_for_streaming(lab, standby, primary, FOLLOW_TIMEOUT).await?;
            Ok(changes)
        };
        (standby.clone(), changes.await)
    };
    join_all(routes.into_iter().map(repoint)).await
}

async fn finish_handover(
    op: &Operation,
    node: &NodeName,
    control: &Control,
    repointed: Vec<Repointed>,
) -> ActionResult {
    let mut followed = Vec::new();
    let mut missed = Vec::new();
    for (standby, done) in repointed {
        match done {
            Ok(changes) => {
                for (name, value) in changes {
                    op.steps.record_setting_change(&standby, name, Some(&value));
                }
                followed.push(standby);
            }
            Err(why) => missed.push((standby, why)),
        }
    }

    // If all standbys failed, there is no moment at which they follow.
    if missed.is_empty() || !followed.is_empty() {
        op.report_progress(Milestone::Followed).await;
    }

    let sample = control.sample().await?;
    let fork = control.fork_point(sample.timeline).await.ok().flatten();
    op.lab.sample_node(node).await;
    promotion::report_unlogged_tables(op, node, control).await;
    let names = sample.settings.synchronous_standby_names;
    let output = OpOutput::HandedOver(HandoverResult {
        timeline: sample.timeline,
        fork,
        names,
        missed: standby::describe_failures(&missed),
        followed,
    });
    Ok(standby::checked_output(output, &missed))
}

/// Waits until the standby has replayed the stopped primary's last record, which that one's control file names.
async fn wait_for_catch_up(op: &Operation, old_primary: &NodeName, node: &NodeName) -> Result<()> {
    let job = op.lab.runtime.run(old_primary, &programs::control_data_job()).await?;
    let end = match programs::parse_shutdown_and_checkpoint(&job.output) {
        Some((true, at)) => at,
        Some((false, _)) => return Err(Failure::Other(format!("{old_primary} was not shut down cleanly"))),
        None => return Err(Failure::Other(format!("{old_primary}'s control file can't be read"))),
    };
    op.steps.record_note(format!(
        "{old_primary}: pg_controldata: its last record, the shutdown checkpoint, is at {end}"
    ));

    let control = op.lab.control_connection(node)?;
    let sample = poll_until_accepted(
        CATCH_UP_TIMEOUT,
        CATCH_UP_POLL_INTERVAL,
        || control.sample(),
        |sample| sample.replayed > Some(end),
    )
    .await?;
    let replayed = sample.replayed.unwrap_or_default();
    if replayed <= end {
        return Err(Failure::Other(format!(
            "{node} has only replayed up to {replayed}; {old_primary}'s last record is at {end}"
        )));
    }

    op.steps
        .record_note(format!("{node}: replayed up to {replayed} (self-reported)"));
    Ok(())
}

/// A shutdown can't be cancelled, and no node accepts writes until it ends. So the old primary is killed and started
/// again. Crash recovery keeps all commits, but may empty unlogged tables.
async fn recover_from_failed_stop(op: &Operation, old_primary: &NodeName, why: Failure) -> Failure {
    match node::apply_power_action(op, PowerAction::Kill, old_primary).await {
        Ok(_) => {
            let why = format!("{why}; {old_primary} was killed, which may have emptied its unlogged tables");
            restart_old_primary(op, old_primary, Failure::Other(why)).await
        }
        Err(_) => why,
    }
}

/// If `node` became a primary anyway, that is reported; else `old_primary` is started again.
async fn recover_from_failed_promotion(
    op: &Operation,
    old_primary: &NodeName,
    node: &NodeName,
    why: Failure,
) -> Failure {
    if !has_left_recovery(&op.lab, node).await {
        return restart_old_primary(op, old_primary, why).await;
    }
    promotion::report_writable(op, node).await;
    Failure::Other(format!(
        "{why}; {node} has become the primary anyway; `follow all {node}` and `rejoin {old_primary}` bring the \
         others back"
    ))
}

/// Waits a little, because the promotion may still be in progress.
async fn has_left_recovery(lab: &Context, node: &NodeName) -> bool {
    let is_primary = || async { Ok::<_, Failure>(standby::is_primary(lab, node).await) };
    poll_until_true(FAILED_PROMOTION_TIMEOUT, POLL_INTERVAL, is_primary)
        .await
        .unwrap_or(false)
}

async fn restart_old_primary(op: &Operation, old_primary: &NodeName, why: Failure) -> Failure {
    match node::start(op, old_primary).await {
        Ok(()) => Failure::Other(format!("{why}; {old_primary} was started again and stays the primary")),
        Err(also) => Failure::Other(format!(
            "{why}; {old_primary} was stopped for the switchover and failed to restart: {also}"
        )),
    }
}

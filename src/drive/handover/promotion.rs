//! Promotes a standby.

use std::time::Duration;

use replab_data::NodeName;
use replab_data::nodes::sample::{Role, Sample};
use replab_data::outcome::{Milestone, OpOutput};
use replab_data::sync_rule::SyncRule;
use replab_pg::control::{Control, ControlError};
use replab_pg::sql;
use tokio::time::{Instant, sleep};

use crate::polling::{change_until_confirmed, sample_until};
use crate::subscriptions::failover;
use crate::{ActionResult, Context, Failure, Operation, Result, link, rule};

/// Promotion of a lab's small server takes some 20 ms; a checkpoint may delay it.
const PROMOTE_TIMEOUT: Duration = Duration::from_secs(30);
/// PostgreSQL doesn't report when a server has left recovery: it is polled this often.
const PROMOTION_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// After this long the startup process of a promoted server may be asleep.
const WAKE_INTERVAL: Duration = Duration::from_millis(20);
/// While the checkpointer syncs files it doesn't read a new rule (docs/reference/facts.md, "Lag and detection"). A promotion
/// waits for that no longer than this.
const RULE_TIMEOUT: Duration = Duration::from_secs(5);

/// Runs the `promote` command: it promotes one node, and does nothing for the others.
pub(crate) async fn promote_manually(op: &Operation, node: &NodeName) -> ActionResult {
    let control = op.lab.control_connection(node)?;
    let before = control.sample().await?;
    op.run_and_show_sql(node, sql::PROMOTE).await?;
    wait_for_promotion(op, node, &control).await?;
    failover::create_subscriber_slots(op, node).await?;

    let is_promoted = |sample: &Sample| sample.role == Role::Primary && sample.timeline != before.timeline;
    let after = sample_until(&control, PROMOTE_TIMEOUT, is_promoted).await?;

    detach_from_upstream(&op.lab, node);
    op.lab.sample_node(node).await;
    report_unlogged_tables(op, node, &control).await;
    Ok(OpOutput::Promoted {
        timeline: after.timeline,
        fork: control.fork_point(after.timeline).await.ok().flatten(),
        names: after.settings.synchronous_standby_names,
    })
}

/// Promotes a standby, and reports when it accepts writes. The rule is set first: else it would acknowledge writes that
/// no standby has.
pub(crate) async fn promote(
    op: &Operation,
    node: &NodeName,
    rule: Option<&SyncRule>,
    standbys: &[NodeName],
) -> Result<Control> {
    let control = op.lab.control_connection(node)?;
    if let Some(rule) = rule {
        op.steps
            .record_setting_change(node, rule::SETTING, Some(&rule.to_setting_value()));
        let names = rule.to_setting_value();
        change_until_confirmed(|| control.alter_system(rule::SETTING, Some(&names))).await?;
        if *rule != SyncRule::Off && !rule::wait_until_effective(&control, RULE_TIMEOUT).await? {
            let limit = RULE_TIMEOUT.as_secs();
            op.steps.record_note(format!(
                "(its checkpointer has been busy for {limit} s: {node} may acknowledge its first writes without \
                 waiting for a standby)"
            ));
        }
    }

    let slots: Vec<&str> = standbys.iter().map(NodeName::as_str).collect();
    let create_slots = sql::create_slots(&slots);
    op.steps.record_sql(node, sql::PROMOTE);
    if !slots.is_empty() {
        op.steps.record_sql(node, &create_slots);
    }

    // On one connection, one after the other: the slots are created while the server leaves recovery.
    let (started, created) = tokio::join!(
        control.execute(sql::PROMOTE),
        change_until_confirmed(|| control.execute(&create_slots))
    );
    // After a timeout, the server's role shows whether the request has arrived.
    if !matches!(started, Err(ControlError::Timeout(_))) {
        started?;
    }
    created?;

    wait_for_promotion(op, node, &control.with_long_timeout()).await?;
    failover::create_subscriber_slots(op, node).await?;
    report_writable(op, node).await;
    Ok(control)
}

/// Reports that a node accepts writes.
pub(crate) async fn report_writable(op: &Operation, node: &NodeName) {
    op.report_progress(Milestone::Open(node.clone())).await;
    detach_from_upstream(&op.lab, node);
}

/// Reports the unlogged tables of a node that was just promoted: they are all empty (manual, CREATE TABLE, UNLOGGED).
pub(crate) async fn report_unlogged_tables(op: &Operation, node: &NodeName, control: &Control) {
    let tables = control
        .with_long_timeout()
        .unlogged_tables()
        .await
        .map_err(|why| why.to_string());
    if !tables.as_ref().is_ok_and(Vec::is_empty) {
        op.report_progress(Milestone::UnloggedTables(node.clone(), tables))
            .await;
    }
}

fn detach_from_upstream(lab: &Context, node: &NodeName) {
    if let Some(old) = lab.set_upstream(node, None) {
        link::remove_link(lab, node, &old);
    }
}

/// Waits until a promoted server has left recovery. Its startup process may have asked for a WAL receiver that doesn't
/// run yet: then it first waits out wal_retrieve_retry_interval (500 ms here; docs/reference/facts.md, "Startup and
/// promotion"). A reload wakes it.
async fn wait_for_promotion(op: &Operation, node: &NodeName, control: &Control) -> Result<()> {
    let started = Instant::now();
    // The pauses grow: each reload is a line in the log, and a promotion that has much to replay takes its time.
    let mut wake_interval = WAKE_INTERVAL;
    let mut next_wake = started + wake_interval;
    while control.is_in_recovery().await? {
        if started.elapsed() >= PROMOTE_TIMEOUT {
            let limit = PROMOTE_TIMEOUT.as_secs();
            return Err(Failure::Other(format!(
                "{node} still hasn't been promoted after {limit} s; see its log"
            )));
        }

        if Instant::now() >= next_wake {
            if wake_interval == WAKE_INTERVAL {
                op.steps.record_sql(node, sql::RELOAD);
                op.steps.record_note(
                    "(the reload wakes the startup process, which may be waiting for wal_retrieve_retry_interval)",
                );
            }
            control.execute(sql::RELOAD).await?;
            wake_interval *= 2;
            next_wake = Instant::now() + wake_interval;
        }

        sleep(PROMOTION_POLL_INTERVAL).await;
    }
    Ok(())
}

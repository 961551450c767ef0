//! Promotes a standby, and reports how far that has come.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::drive::member::standby;
use crate::drive::rule::{self, sample_until};
use crate::drive::steps::Steps;
use crate::drive::subscriptions::failover;
use crate::drive::{Context, Done, Failure, link, node};
use crate::model::lab::messages::{Happened, Msg, Reached};
use crate::model::nodes::sample::Role;
use crate::model::replication::sync_rule::SyncRule;
use crate::model::{NodeName, OpId};
use crate::pg::control::Control;
use crate::pg::sql;
use crate::runtime::{Nodes, Power};

/// Promotion of a lab's small server takes some 20 ms; a checkpoint may be in the way.
const PROMOTE_LIMIT: Duration = Duration::from_secs(30);
/// PostgreSQL doesn't report when a server has left recovery: it is asked this often.
const PROMOTED_EVERY: Duration = Duration::from_millis(1);
/// After this long the startup process of a promoted server may be asleep.
const WAKE_EVERY: Duration = Duration::from_millis(20);
/// What an operation needs to report its progress.
pub struct Telling<'a, R: Power> {
    pub lab: &'a Arc<Context<R>>,
    pub id: OpId,
}

impl<R: Power> Telling<'_, R> {
    pub(crate) async fn reached(&self, reached: Reached) {
        self.lab.tell(Msg::Reached(self.id, reached)).await;
    }

    /// Reports that the standbys follow; if all of them failed, there is no such moment.
    pub(crate) async fn followed(&self, followed: &[NodeName], missed: &[(NodeName, String)]) {
        if missed.is_empty() || !followed.is_empty() {
            self.reached(Reached::Followed).await;
        }
    }

    /// Promotes a standby, and reports when it accepts writes. The rule is set first: else it would acknowledge writes that no standby has.
    pub(crate) async fn promote(
        &self,
        node: &NodeName,
        rule: Option<&SyncRule>,
        followers: &[NodeName],
        steps: &mut Steps,
    ) -> Result<Control, Failure> {
        let control = self.lab.control(node)?;
        let slots: Vec<&str> = followers.iter().map(NodeName::as_str).collect();
        if let Some(rule) = rule {
            steps.setting(node, rule::RULE, Some(&rule.setting()));
            control.alter_system(rule::RULE, Some(&rule.setting())).await?;
            if *rule != SyncRule::Off && !rule::follows_rule(&control, RULE_LIMIT).await? {
                let limit = RULE_LIMIT.as_secs();
                steps.note(format!(
                    "(its checkpointer has been busy for {limit} s: {node} may acknowledge first writes without waiting for a standby)"
                ));
            }
        }
        let create_slots = sql::create_slots(&slots);
        steps.sql(node, sql::PROMOTE);
        if !slots.is_empty() {
            steps.sql(node, &create_slots);
        }
        // On one connection, one after the other: the slots are made while the server leaves recovery.
        let (started, made) = tokio::join!(control.execute(sql::PROMOTE), control.execute(&create_slots));
        started?;
        made?;
        until_promoted(&control, node, steps).await?;
        failover::take_slots(self.lab, node, steps).await?;
        self.open(node).await;
        Ok(control)
    }

    /// Reports that a node accepts writes, and removes the link to its old upstream.
    pub(crate) async fn open(&self, node: &NodeName) {
        self.reached(Reached::Open(node.clone())).await;
        let old = self.lab.nodes().get_mut(node).and_then(|h| h.upstream.take());
        if let Some(old) = old {
            link::drop_link(self.lab, node, &old);
        }
    }

    /// A promotion failed after `old` was stopped. If `node` became a primary all the same, that is reported; else `old` is started again.
    pub(crate) async fn half_way(
        &self,
        old: &NodeName,
        node: &NodeName,
        failure: Failure,
        steps: &mut Steps,
    ) -> Failure {
        if !self.left_recovery(node).await {
            return back_to(self.lab, old, failure, steps).await;
        }
        self.open(node).await;
        let Failure(why) = failure;
        Failure(format!(
            "{why}; {node} is the primary all the same: `follow all {node}` and `rejoin {old}` bring the others back"
        ))
    }

    /// Whether a server left recovery though its promotion failed; waits a little, because it may still be under way.
    pub(crate) async fn left_recovery(&self, node: &NodeName) -> bool {
        let Ok(control) = self.lab.control(node) else { return false };
        let end = Instant::now() + SETTLE_LIMIT;
        loop {
            match control.is_in_recovery().await {
                Ok(false) => return true,
                _ if Instant::now() >= end => return false,
                _ => sleep(standby::ASK_EVERY).await,
            }
        }
    }
}

/// Starts the old primary again after a failed switchover.
pub(crate) async fn back_to<R: Power>(
    lab: &Arc<Context<R>>,
    old: &NodeName,
    failure: Failure,
    steps: &mut Steps,
) -> Failure {
    let Failure(why) = failure;
    match node::start(lab, old, steps).await {
        Ok(_) => Failure(format!("{why}; {old} is started again and stays the primary")),
        Err(Failure(also)) => Failure(format!("{why}; {old} was stopped for it and doesn't come up again: {also}")),
    }
}

/// While the checkpointer syncs files it doesn't read a new rule (docs/facts.md). A promotion waits for that no longer than this.
const RULE_LIMIT: Duration = Duration::from_secs(5);
/// A failed promotion has usually come to its end within this.
const SETTLE_LIMIT: Duration = Duration::from_secs(2);

pub async fn promote<R: Nodes>(lab: &Arc<Context<R>>, node: &NodeName, steps: &mut Steps) -> Done {
    let control = lab.control(node)?;
    let before = control.sample().await?;
    lab.execute(node, sql::PROMOTE, steps).await?;
    until_promoted(&control, node, steps).await?;
    failover::take_slots(lab, node, steps).await?;
    let after =
        sample_until(&control, PROMOTE_LIMIT, |s| s.role == Role::Primary && s.timeline != before.timeline).await?;
    let old = lab.nodes().get_mut(node).and_then(|h| h.upstream.take());
    if let Some(old) = old {
        link::drop_link(lab, node, &old);
    }
    lab.look(node).await;
    Ok(Happened::Promoted {
        timeline: after.timeline,
        fork: control.fork_point(after.timeline).await.ok().flatten(),
        names: after.settings.synchronous_standby_names,
    })
}

/// Waits until a promoted server has left recovery. Its startup process may have asked for a WAL receiver that doesn't run yet: then it
/// first waits out wal_retrieve_retry_interval (500 ms here; facts, "A promotion that takes half a second more"). A reload wakes it.
pub(crate) async fn until_promoted(control: &Control, node: &NodeName, steps: &mut Steps) -> Result<(), Failure> {
    let began = Instant::now();
    // The pauses grow: each reload is a line in the log, and a promotion that has much to replay takes its time.
    let mut every = WAKE_EVERY;
    let mut wake = began + every;
    while control.is_in_recovery().await? {
        if began.elapsed() >= PROMOTE_LIMIT {
            let limit = PROMOTE_LIMIT.as_secs();
            return Err(Failure(format!("{node} is not promoted after {limit} s; see its log")));
        }
        if Instant::now() >= wake {
            if every == WAKE_EVERY {
                steps.sql(node, sql::RELOAD);
                steps.note("(the reload wakes the startup process, which may wait for wal_retrieve_retry_interval)");
            }
            control.execute(sql::RELOAD).await?;
            every *= 2;
            wake = Instant::now() + every;
        }
        tokio::time::sleep(PROMOTED_EVERY).await;
    }
    Ok(())
}

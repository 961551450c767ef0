//! The synchronous rule, and the commits that wait under it.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use crate::drive::{Context, Done, Failure, Steps};
use crate::model::NodeName;
use crate::model::lab::messages::Happened;
use crate::model::nodes::sample::Sample;
use crate::model::replication::sync_rule::SyncRule;
use crate::pg::control::Control;
use crate::pg::sql;
use crate::runtime::Nodes;

pub(super) const RULE: &str = "synchronous_standby_names";
pub const RELOAD_LIMIT: Duration = Duration::from_secs(2);
/// On a busy disk a checkpoint delays a new rule for seconds.
const FOLLOW_LIMIT: Duration = Duration::from_secs(30);
const ASK_EVERY: Duration = Duration::from_millis(4);

/// `nudge`: also makes a small local write, so that standbys reply: commits that wait under the old rule are looked at again
/// only at the next reply (facts, "Lag and detection"). The nudge is part of the heartbeat, and is left out while that is off.
pub async fn apply_rule<R: Nodes>(
    lab: &Arc<Context<R>>,
    node: &NodeName,
    rule: &SyncRule,
    nudge: bool,
    steps: &mut Steps,
) -> Done {
    let control = lab.control(node)?;
    let names = rule.setting();
    steps.setting(node, RULE, Some(&names));
    if nudge {
        steps.sql(node, sql::NUDGE);
        steps.note("(the nudge makes standbys reply, so that waiting commits are looked at again)");
        control.set_rule(&names).await?;
    } else {
        control.alter_system(RULE, Some(&names)).await?;
    }
    let sample = sample_until(&control, RELOAD_LIMIT, |s| s.settings.synchronous_standby_names == names).await?;
    if !follows_rule(&control, FOLLOW_LIMIT).await? {
        let limit = FOLLOW_LIMIT.as_secs();
        return Err(Failure(format!(
            "the rule is set, but {node} may not follow it yet: its checkpointer has been busy for {limit} s. Commits wait only after that"
        )));
    }
    lab.look(node).await;
    Ok(Happened::Rule { names: sample.settings.synchronous_standby_names })
}

/// Waits until a server can follow its new rule; false when the time is up.
pub(super) async fn follows_rule(control: &Control, limit: Duration) -> Result<bool, Failure> {
    let began = Instant::now();
    while !control.has_row(sql::CHECKPOINTER_LISTENS).await? {
        if began.elapsed() >= limit {
            return Ok(false);
        }
        tokio::time::sleep(ASK_EVERY).await;
    }
    Ok(true)
}

pub async fn sample_until(
    control: &Control,
    limit: Duration,
    good: impl Fn(&Sample) -> bool,
) -> Result<Sample, Failure> {
    let end = Instant::now() + limit;
    loop {
        let looked = control.sample().await;
        match looked {
            Ok(sample) if good(&sample) => return Ok(sample),
            Ok(_) if Instant::now() >= end => {
                return Err(Failure(format!("not so after {} s; see the node's log", limit.as_secs())));
            }
            Err(error) if Instant::now() >= end => return Err(error.into()),
            _ => tokio::time::sleep(ASK_EVERY).await,
        }
    }
}

pub async fn cancel_waiting<R: Nodes>(
    lab: &Arc<Context<R>>,
    node: &NodeName,
    terminate: bool,
    steps: &mut Steps,
) -> Done {
    let text = sql::end_waits(terminate);
    steps.sql(node, &text);
    let count = lab.control(node)?.value(&text).await?;
    lab.look(node).await;
    Ok(Happened::Sessions(count))
}

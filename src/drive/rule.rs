//! The synchronous rule, and the commits that wait under it.

use std::time::Duration;

use crate::drive::polling::{RELOAD_LIMIT, SAMPLE_EVERY, sample_until, until};
use crate::drive::{Done, Failure, Operation};
use crate::model::NodeName;
use crate::model::lab::messages::Happened;
use crate::model::replication::sync_rule::SyncRule;
use crate::pg::control::{Control, ControlError};
use crate::pg::sql;
use crate::runtime::Nodes;

pub const SETTING: &str = "synchronous_standby_names";
/// On a busy disk a checkpoint delays a new rule for seconds.
const FOLLOW_LIMIT: Duration = Duration::from_secs(30);

/// `nudge`: also makes a small local write, so that standbys reply: commits that wait under the old rule are rechecked
/// only at the next reply (facts, "Lag and detection"). The nudge is part of the heartbeat, and is left out while that is off.
pub async fn apply(op: &Operation<impl Nodes>, node: &NodeName, rule: &SyncRule, nudge: bool) -> Done {
    let control = op.lab.control(node)?;
    let names = rule.setting();
    op.steps.setting(node, SETTING, Some(&names));
    if nudge {
        op.steps.sql(node, sql::NUDGE);
        op.steps.note("(the nudge makes standbys reply, so that waiting commits are rechecked)");
        control.set_rule(&names).await?;
    } else {
        control.alter_system(SETTING, Some(&names)).await?;
    }
    sample_until(&control, RELOAD_LIMIT, |sample| sample.settings.synchronous_standby_names == names).await?;
    if !until_followed(&control, FOLLOW_LIMIT).await? {
        let limit = FOLLOW_LIMIT.as_secs();
        return Err(Failure(format!(
            "the rule is set, but {node} may not follow it yet: its checkpointer has been busy for {limit} s. Commits wait only after that"
        )));
    }
    op.lab.look(node).await;
    Ok(Happened::Rule { names })
}

/// Waits until the new rule takes effect; false on timeout.
pub async fn until_followed(control: &Control, limit: Duration) -> Result<bool, ControlError> {
    until(limit, SAMPLE_EVERY, || control.has_row(sql::CHECKPOINTER_LISTENS)).await
}

pub async fn cancel_waiting(op: &Operation<impl Nodes>, node: &NodeName, terminate: bool) -> Done {
    let text = sql::end_waits(terminate);
    op.steps.sql(node, &text);
    let count = op.lab.control(node)?.value(&text).await?;
    op.lab.look(node).await;
    Ok(Happened::Sessions(count))
}

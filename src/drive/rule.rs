//! The synchronous rule, and the commits that wait under it.

use std::time::Duration;

use replab_data::NodeName;
use replab_data::outcome::OpOutput;
use replab_data::sync_rule::SyncRule;
use replab_pg::control::{Control, ControlError};
use replab_pg::sql;

use crate::polling::{RELOAD_TIMEOUT, SAMPLE_INTERVAL, change_until_confirmed, poll_until_true, sample_until};
use crate::{ActionResult, Failure, Operation};

pub(crate) const SETTING: &str = "synchronous_standby_names";
/// On a busy disk a checkpoint delays a new rule for seconds.
const APPLY_TIMEOUT: Duration = Duration::from_secs(30);

/// Sets `synchronous_standby_names`, and waits until it takes effect.
///
/// With `wake_waiting_commits` it also makes a small local write (the nudge), so that standbys reply: commits that wait
/// under the old rule are rechecked only at the next reply (docs/reference/facts.md, "Lag and detection"). The nudge is part of
/// the heartbeat, and is left out while that is off.
pub(crate) async fn apply_sync_rule(
    op: &Operation,
    node: &NodeName,
    rule: &SyncRule,
    wake_waiting_commits: bool,
) -> ActionResult {
    let control = op.lab.control_connection(node)?;
    let names = rule.to_setting_value();
    op.steps.record_setting_change(node, SETTING, Some(&names));
    if wake_waiting_commits {
        op.steps.record_sql(node, sql::NUDGE);
        op.steps
            .record_note("(the nudge makes standbys reply, so that waiting commits are rechecked)");
        change_until_confirmed(|| control.set_sync_standby_names(&names)).await?;
    } else {
        change_until_confirmed(|| control.alter_system(SETTING, Some(&names))).await?;
    }

    sample_until(&control.with_long_timeout(), RELOAD_TIMEOUT, |sample| {
        sample.settings.synchronous_standby_names == names
    })
    .await?;

    if !wait_until_effective(&control, APPLY_TIMEOUT).await? {
        let limit = APPLY_TIMEOUT.as_secs();
        return Err(Failure::Other(format!(
            "the rule is set, but {node} may not be enforcing it yet: its checkpointer has been busy for {limit} s. \
             Commits won't wait until the checkpointer picks up the rule"
        )));
    }

    op.lab.sample_node(node).await;
    Ok(OpOutput::Rule { names })
}

/// Waits until the new rule takes effect; false on timeout.
pub(crate) async fn wait_until_effective(control: &Control, limit: Duration) -> Result<bool, ControlError> {
    let control = control.with_long_timeout();
    poll_until_true(limit, SAMPLE_INTERVAL, || control.has_row(sql::CHECKPOINTER_RESPONSIVE)).await
}

pub(crate) async fn cancel_waiting_commits(op: &Operation, node: &NodeName, terminate: bool) -> ActionResult {
    let text = sql::cancel_sync_waits(terminate);
    op.steps.record_sql(node, &text);
    let count = op.lab.control_connection(node)?.query_value(&text).await?;
    op.lab.sample_node(node).await;
    Ok(OpOutput::Sessions(count))
}

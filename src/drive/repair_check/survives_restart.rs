//! Stops and starts servers. Unlike `pg_ctl restart`, that forgets their command line and their environment.

use std::time::Duration;

use replab_data::NodeName;
use replab_data::experiment::FailureKind;
use replab_pg::polling::Polling;
use replab_runtime::{NodeFile, NodePath};

use super::{PATIENCE, POLL_INTERVAL, TestResult, control_of, refusal, refusal_with_log};
use crate::{Context, Operation, boxed, node, shell};

/// The file from which `pg_ctl restart` takes the command line.
const COMMAND_LINE_FILE: &str = "postmaster.opts";
const START_AS_BEFORE: &str = "PGPASSFILE=$HOME/.pgpass pg_ctl restart --timeout 20";
const SCRIPT_TIMEOUT: Duration = Duration::from_mins(1);

/// One node is restarted at a time, so that a failure takes down no other.
pub(super) async fn run(op: &Operation, nodes: &[NodeName], is_interactive: bool) -> TestResult {
    let lab = &op.lab;
    let inputs = lab.shell_activity.input_count();
    for node in nodes {
        require_standby_signal(lab, node).await?;
    }
    for node in nodes {
        wait_for_idle_shells(lab).await?;
        if is_interactive && lab.shell_activity.input_count() != inputs {
            let text = format!("{node} wasn't restarted, because you had begun to type");
            return Err(refusal(FailureKind::Inconclusive, text));
        }
        restart(op, node).await?;
    }
    Ok(())
}

/// The learner may have begun a command since the last restart. If it takes long, the test is repeated after it.
async fn wait_for_idle_shells(lab: &Context) -> TestResult {
    let polling = Polling::new(PATIENCE, POLL_INTERVAL);
    while let Some(node) = lab.shell_activity.busy_node() {
        if !polling.retry().await {
            let text = format!("a restart had to wait for your command on {node}");
            return Err(refusal(FailureKind::Inconclusive, text));
        }
    }
    Ok(())
}

/// Without that file a standby would come back as a second primary, which the test couldn't undo.
async fn require_standby_signal(lab: &Context, node: &NodeName) -> TestResult {
    let signal = NodePath::Data("standby.signal".to_owned());
    if control_of(lab, node)?.is_in_recovery().await? && lab.runtime.read(node, &signal).await?.is_none() {
        let text = format!("{node} had no standby.signal, so a restart would make it a second primary");
        return Err(refusal(FailureKind::NodeBroken, text));
    }
    Ok(())
}

async fn restart(op: &Operation, node: &NodeName) -> TestResult {
    let lab = &op.lab;
    let path = NodePath::Data(COMMAND_LINE_FILE.to_owned());
    let command_line = lab.runtime.read(node, &path).await?;

    boxed(|| node::stop_server(lab, node)).await?;
    if boxed(|| node::start(op, node)).await.is_ok() {
        return Ok(());
    }
    op.require_no_later_halt(node)?;

    if let Some(text) = command_line {
        lab.runtime.write_files(node, &[NodeFile { path, text }]).await?;
    }
    let has_started = shell::run_checked(lab, node, START_AS_BEFORE, SCRIPT_TIMEOUT)
        .await
        .is_ok();
    let text = if has_started && lab.runtime.is_up(node).await? {
        lab.refresh_control(node).await?;
        lab.sample_node(node).await;
        format!("{node} didn't come up from its files alone, so the lab started it with its earlier command line")
    } else {
        format!("{node} didn't come back after a restart, so you need to fix it and start it")
    };
    Err(refusal_with_log(node, FailureKind::NodeBroken, text))
}

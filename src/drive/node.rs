//! Actions on one node: stop, kill, freeze and start, and changes to its settings, files and replay.

use std::time::Duration;

use replab_data::NodeName;
use replab_data::action::PowerAction;
use replab_data::nodes::sample::Sample;
use replab_data::outcome::OpOutput;
use replab_data::terms::Stream;
use replab_pg::conf::{self, Setting};
use replab_pg::control::Control;
use replab_pg::sql;
use replab_pg::sql::files::SHOW_FILES;
use replab_runtime::{NodeFile, NodePath};
use tokio::time::{Instant, sleep, timeout};

use crate::compare::cleanup;
use crate::polling::{POLL_INTERVAL, RELOAD_TIMEOUT, change_until_confirmed, poll_until_accepted, sample_until};
use crate::{ActionResult, Context, Failure, Operation, Result, link};

/// Longer than wal_sender_timeout (60 s), which a fast stop with a frozen standby takes: else it becomes a crash
/// (docs/reference/facts.md, "Stop, freeze, kill").
pub(crate) const STOP_TIMEOUT: Duration = Duration::from_secs(90);
/// How often the lab checks that a starting server still runs: asking the engine costs a little.
const LIVENESS_INTERVAL: Duration = Duration::from_millis(400);
/// Crash recovery of a lab's small server takes a second or two.
const START_TIMEOUT: Duration = Duration::from_mins(1);
/// A restarted standby connects at once, and tries again twice a second.
const STREAM_TIMEOUT: Duration = Duration::from_secs(1);
/// A standby that still can't stream logs its error again within this time.
const NEXT_ERROR_TIMEOUT: Duration = Duration::from_secs(2);
/// A healthy server answers in some milliseconds.
const FINAL_SAMPLE_TIMEOUT: Duration = Duration::from_millis(50);

/// Kills, stops, starts, freezes or thaws all processes of a node.
pub(crate) async fn apply_power_action(op: &Operation, power: PowerAction, node: &NodeName) -> ActionResult {
    let lab = &op.lab;
    if matches!(power, PowerAction::Kill | PowerAction::Freeze) {
        take_final_sample(lab, node).await;
    }

    match power {
        PowerAction::Kill => {
            op.steps
                .record_container_command(node, "kill", "kill -9 of the postmaster and all its children");
            lab.runtime.kill(node).await?;
            link::on_node_stopped(lab, node);
        }
        PowerAction::Stop => {
            stop(op, node).await?;
            if op.later_halt(node) == Some(PowerAction::Kill) {
                return Ok(OpOutput::KilledMeanwhile);
            }
        }
        PowerAction::Start => start(op, node).await?,
        PowerAction::Restart => {
            stop(op, node).await?;
            start(op, node).await?;
            if is_left_without_stream(lab, node).await {
                return Ok(OpOutput::NotStreaming);
            }
        }
        PowerAction::Freeze => {
            op.steps.record_container_command(
                node,
                "kill --signal TSTP",
                "kill -STOP of the postmaster and all its children",
            );
            lab.runtime.freeze(node).await?;
        }
        PowerAction::Thaw => {
            op.steps.record_container_command(
                node,
                "kill --signal CONT",
                "kill -CONT of the postmaster and all its children",
            );
            lab.runtime.thaw(node).await?;
            lab.control_connection(node)?.reset_connection().await;
            lab.sample_all_nodes().await;
        }
    }

    Ok(OpOutput::Plain)
}

/// Whether a standby with a `primary_conninfo` hasn't begun to stream within a moment.
async fn is_left_without_stream(lab: &Context, node: &NodeName) -> bool {
    let needs_no_wait = |sample: &Sample| {
        let source = sample.setup.as_ref().and_then(|setup| setup.source.as_ref());
        let streams = sample
            .receiver
            .as_ref()
            .is_some_and(|row| row.status == Stream::Streaming);
        streams || sample.replay_paused || source.is_none_or(|source| source.peer.address.is_empty())
    };

    let Ok(control) = lab.control_connection(node) else {
        return false;
    };
    let last = poll_until_accepted(STREAM_TIMEOUT, POLL_INTERVAL, || control.sample(), needs_no_wait).await;
    if last.is_ok_and(|sample| !needs_no_wait(&sample)) {
        return true;
    }

    // One that asks for removed WAL streams for a moment at each attempt.
    let next_error = timeout(NEXT_ERROR_TIMEOUT, wait_for_lasting_stream_error(lab, node));
    lab.has_recent_stream_error(node) && next_error.await.is_ok()
}

/// Samples a node before a fault: its position is needed later, when it can't answer any more. A node that doesn't
/// answer now has nothing new to report.
pub(crate) async fn take_final_sample(lab: &Context, node: &NodeName) {
    timeout(FINAL_SAMPLE_TIMEOUT, lab.sample_node(node)).await.ok();
}

pub(crate) async fn stop(op: &Operation, node: &NodeName) -> Result<()> {
    op.steps.record_container_command(node, "stop", "pg_ctl stop -m fast");
    stop_server(&op.lab, node).await
}

pub(crate) async fn stop_server(lab: &Context, node: &NodeName) -> Result<()> {
    lab.show_node_activity(node, "stopping").await;
    let done = lab.runtime.stop(node, STOP_TIMEOUT).await;
    lab.show_node_activity(node, "").await;
    done?;
    link::on_node_stopped(lab, node);
    Ok(())
}

pub(crate) async fn start(op: &Operation, node: &NodeName) -> Result<()> {
    op.require_no_later_halt(node)?;
    op.steps.record_container_command(node, "start", "pg_ctl start");
    op.lab.show_node_activity(node, "starting").await;
    let done = match op.launch(node).await {
        Ok(()) => finish_start(&op.lab, node).await,
        Err(why) => Err(why),
    };
    op.lab.show_node_activity(node, "").await;
    done
}

/// Connects the lab and its relays to a server that has just been started.
async fn finish_start(lab: &Context, node: &NodeName) -> Result<()> {
    let control = lab.refresh_control(node).await?;

    // A server that has ended already has no address.
    match link::point_relays_at_node(lab, node).await {
        Err(_) if !lab.runtime.is_up(node).await.unwrap_or(true) => return Err(startup_exit_failure(node).await),
        result => result?,
    }

    wait_until_ready(lab, node, &control).await?;
    link::on_node_ready(lab, node);
    cleanup::undo_comparison_after_restart(lab, node).await;
    lab.sample_all_nodes().await;
    Ok(())
}

/// Waits for the server's last log lines: they are still in transit, and belong to the failure.
async fn startup_exit_failure(node: &NodeName) -> Failure {
    sleep(LIVENESS_INTERVAL).await;
    Failure::Other(format!("{node} exited during startup"))
}

/// Waits until the server answers; an error as soon as it has ended, or its log shows that it never will.
pub(crate) async fn wait_until_ready(lab: &Context, node: &NodeName, control: &Control) -> Result<()> {
    tokio::select! {
        ready = control.wait_until_ready(START_TIMEOUT) => Ok(ready?),
        failure = wait_for_exit(lab, node) => Err(failure),
        () = wait_for_lasting_stream_error(lab, node) => {
            // A standby that has enough WAL opens before it tries to stream, so one more attempt decides.
            let why = format!("{node} won't accept connections until it has more WAL, and it can't stream");
            control.wait_until_ready(Duration::ZERO).await.or(Err(Failure::Other(why)))
        }
    }
}

/// Returns when a standby has logged that it can't get more WAL.
async fn wait_for_lasting_stream_error(lab: &Context, node: &NodeName) {
    let started = Instant::now();
    while lab.lasting_stream_error(node, started).is_none() {
        sleep(LIVENESS_INTERVAL).await;
    }
}

/// Returns when a server that is being started has ended.
pub(crate) async fn wait_for_exit(lab: &Context, node: &NodeName) -> Failure {
    loop {
        sleep(LIVENESS_INTERVAL).await;
        if !lab.runtime.is_up(node).await.unwrap_or(true) {
            return startup_exit_failure(node).await;
        }
    }
}

pub(crate) async fn alter_setting_on_nodes(
    op: &Operation,
    nodes: &[NodeName],
    name: &str,
    value: &str,
) -> ActionResult {
    let is_reset = value.eq_ignore_ascii_case("default");
    let value = if is_reset { None } else { Some(value) };

    let mut missed = Vec::new();
    let mut reached = Vec::new();
    for node in nodes {
        let control = op.lab.control_connection(node)?;
        // ALTER SYSTEM would change nothing now, and might keep the server from starting next time.
        if control.has_row(&sql::needs_restart(name)).await.unwrap_or(false) {
            return Err(Failure::Other(format!(
                "{name} takes effect only when a server starts; `set` only changes settings that a reload can apply"
            )));
        }

        op.steps.record_setting_change(node, name, value);
        match change_until_confirmed(|| control.alter_system(name, value)).await {
            Ok(()) => reached.push(node.as_str()),
            Err(why) => missed.push(format!("{node}: {why}")),
        }
    }

    op.lab.sample_all_nodes().await;
    if missed.is_empty() {
        return Ok(OpOutput::Plain);
    }

    let why = missed.join("; ");
    if reached.is_empty() {
        return Err(Failure::Other(why));
    }
    Err(Failure::Other(format!(
        "{why}; it is in force on {}",
        reached.join(", ")
    )))
}

/// Raises settings that need a restart, in the file that ALTER SYSTEM writes: the server may be down because of them.
pub(crate) async fn raise_restart_settings(
    op: &Operation,
    node: &NodeName,
    settings: &[(String, u64)],
) -> ActionResult {
    let runtime = &op.lab.runtime;
    if runtime.is_up(node).await? {
        stop(op, node).await?;
    }

    let found = runtime.read(node, &NodePath::Data(conf::AUTO_CONF.to_owned())).await?;
    let text = found.ok_or_else(|| Failure::Other(format!("there is no database in {node}")))?;
    let raised = settings
        .iter()
        .map(|(name, value)| Setting::new(name, &value.to_string()))
        .collect::<Result<Vec<_>, _>>()?;
    let file = [conf::auto_conf_with_settings(&text, &raised)];

    op.steps.record_written_files(node, &file);
    runtime.write_files(node, &file).await?;
    start(op, node).await?;
    Ok(OpOutput::Plain)
}

/// Appends a line to one of a server's files: the last line of a setting wins. `{to NODE}` in it stands for a
/// connection string that leads to that node.
pub(crate) async fn append_config_line(op: &Operation, node: &NodeName, file: &str, line: &str) -> ActionResult {
    let lab = &op.lab;
    let path = NodePath::Data(file.to_owned());
    let before = lab.runtime.read(node, &path).await?.unwrap_or_default();

    let mut line = line.to_owned();
    for upstream in lab.node_names() {
        let placeholder = format!("{{to {upstream}}}");
        if line.contains(&placeholder) {
            let from = link::open_link_to_upstream(lab, node, &upstream).await?;
            line = line.replace(&placeholder, &conf::escaped_conninfo(&from, &lab.passfile_path(node)));
        }
    }

    op.steps.record_written_files(
        node,
        &[NodeFile {
            path: path.clone(),
            text: line.clone(),
        }],
    );

    let text = if line.is_empty() {
        before
    } else {
        format!("{before}{line}\n")
    };
    lab.runtime.write_files(node, &[NodeFile { path, text }]).await?;
    Ok(OpOutput::Plain)
}

/// What a server's configuration files set, apart from defaults.
pub(crate) async fn read_config_file_settings(op: &Operation, node: &NodeName) -> ActionResult {
    op.steps.record_sql(node, SHOW_FILES);
    let control = op.lab.control_connection(node)?.with_long_timeout();
    Ok(OpOutput::Files(control.list_files().await?))
}

pub(crate) async fn set_wal_replay_paused(op: &Operation, node: &NodeName, pause: bool) -> ActionResult {
    let statement = if pause { sql::REPLAY_PAUSE } else { sql::REPLAY_RESUME };
    let control = op.lab.control_connection(node)?;
    op.steps.record_sql(node, statement);
    change_until_confirmed(|| control.execute(statement)).await?;
    if pause {
        sample_until(&control, RELOAD_TIMEOUT, |sample| sample.replay_paused).await?;
    }

    op.lab.sample_node(node).await;
    Ok(OpOutput::Plain)
}

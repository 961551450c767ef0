//! Follows the lines of a server's log.

use replab_cluster::archive::follow as archive;
use replab_cluster::journal::EntryKind;
use replab_cluster::nodes::{disk, lifecycle, recovery};
use replab_cluster::{LogEntry, ModelMut, Node, fault_log};
use replab_control::Diagnoser;
use replab_control::diagnosis::divergence::describe_standby_past_fork;
use replab_data::NodeName;
use replab_data::log::events::LogEvent;
use replab_data::nodes::sample::{LogLine, ServerProcess};
use replab_data::nodes::standby_settings::Shortfall;
use replab_data::tone::Tone;

/// How many of its last lines a node keeps.
const KEPT_LINES: usize = 500;

/// Reports what new lines of a node's log mean, and keeps them.
pub(super) fn on_log_lines(model: &mut ModelMut, name: &NodeName, lines: Vec<LogLine>) {
    let at = model.shared.now;
    let Some(node) = model.node(name) else { return };
    let last_kept = node.logs.back().map(|entry| entry.line.clone());
    let mut previous = last_kept.as_ref();
    let mut last_event = None;
    for line in &lines {
        if let Some(event) = line.event() {
            // Each process of a parallel query logs the same error, and one signal may kill several.
            let is_repeated = matches!(event, LogEvent::SharedMemoryFull | LogEvent::ProcessKilled)
                && last_event.as_ref() == Some(&event);
            if !is_repeated {
                follow_event(model, name, event.clone(), line, previous);
            }
            last_event = Some(event);
        }
        previous = Some(line);
    }

    if let Some(node) = model.node_mut(name) {
        node.errors.follow_log(at, &lines);
        node.logs.extend(lines.into_iter().map(|line| LogEntry { at, line }));
        let over = node.logs.len().saturating_sub(KEPT_LINES);
        node.logs.drain(..over);
    }
    lifecycle::report_exits(model);
}

fn follow_event(model: &mut ModelMut, name: &NodeName, event: LogEvent, line: &LogLine, previous: Option<&LogLine>) {
    match event {
        LogEvent::Starting => {
            if let Some(node) = model.node_mut(name) {
                node.reached_target = false;
            }
        }
        LogEvent::ProcessKilled => report_crash(model, name),
        LogEvent::CrashRecovery => model.record_crash(name),
        LogEvent::PastFork => report_standby_past_fork(model, name),
        // A client's error may have any DETAIL.
        LogEvent::SettingTooLow(_) if previous.and_then(LogLine::process) == Some(ServerProcess::Other) => {}
        LogEvent::SettingTooLow(low) => {
            let shuts_down = previous.is_some_and(|message| message.severity == "FATAL");
            report_setting_below_primary(model, name, low, shuts_down);
        }
        LogEvent::PausedAtTarget => recovery::on_paused_at_target(model, name),
        LogEvent::Restored(segment) => archive::on_segment_restored(model, name, segment),
        LogEvent::DiskFull => disk::report_full_disk(model, name),
        LogEvent::SharedMemoryFull => disk::report_full_shared_memory(model, name, &line.text),
        LogEvent::Ready
        | LogEvent::ShutdownRequested(_)
        | LogEvent::ShutDown
        | LogEvent::RedoDone(_)
        | LogEvent::WorkerStarted(..) => {}
    }
}

/// A standby that is ahead of its upstream's fork only repeats a line in its log (`docs/reference/facts.md`, "Electing safely").
fn report_standby_past_fork(model: &mut ModelMut, name: &NodeName) {
    let Some(node) = model.node(name) else { return };

    // A standby that was repointed by hand may log that before a sample shows its new upstream. It logs it again.
    let follows_rival = model.rival_followed_by(node).is_some();
    let is_upstream_down = model.upstream_of(node).is_some_and(Node::is_down);
    let has_old_upstream = node.setup().is_some() && (is_upstream_down || follows_rival);
    if node.was_seen_diverged || has_old_upstream {
        return;
    }

    let Some(node) = model.node_mut(name) else { return };
    node.was_seen_diverged = true;
    let text = describe_standby_past_fork(Diagnoser(model.view()), name);
    model.log(EntryKind::Diverged(name.clone()), Tone::Bad, text);
}

fn report_crash(model: &mut ModelMut, name: &NodeName) {
    let text = format!(
        "a server process on {name} was killed: PostgreSQL is ending all its sessions and recovering. Clients are \
         warned to expect a rollback, but any commit that has reached the disk will survive"
    );
    model.log(EntryKind::Crash(name.clone()), Tone::Bad, text);
    fault_log::record_crash(model, name);
}

/// Reports that PostgreSQL has found a setting lower than the primary's. It then pauses replay or shuts down.
fn report_setting_below_primary(model: &mut ModelMut, name: &NodeName, mut low: Shortfall, shuts_down: bool) {
    let Some(node) = model.node(name) else { return };
    let known = node.shortfall.clone().filter(|old| old.is_same(&low));
    low.source = match &known {
        Some(old) => old.source.clone(),
        None => model.source_of_value(node, &low),
    };

    let why = low.to_string();
    if let Some(node) = model.node_mut(name) {
        node.shortfall = Some(low);
    }
    if known.is_some() && !shuts_down {
        return;
    }

    let text = if shuts_down {
        format!(
            "{name} is shutting down, because it can't replay: {why}. `raise {name}` raises the setting and starts \
             {name}"
        )
    } else {
        format!(
            "{name} has stopped replaying: {why}. PostgreSQL paused it; if resumed, {name} would shut down. `raise \
             {name}` (or `heal`) raises the setting and restarts {name}"
        )
    };
    model.log(EntryKind::SettingBelowPrimary(name.clone()), Tone::Bad, text);
}

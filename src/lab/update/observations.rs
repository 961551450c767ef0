//! Observations of servers and the passing of time: what changes the model without a command.

use replab_cluster::archive::follow as archive;
use replab_cluster::effect::{Effect, FollowUp};
use replab_cluster::failover::{late_standbys, poll_standbys, wal_counts};
use replab_cluster::journal::EntryKind;
use replab_cluster::nodes::node::ReportedLink;
use replab_cluster::nodes::roles::reports::report_second_primary;
use replab_cluster::nodes::{lifecycle, progress, roles, subscribers};
use replab_cluster::patroni::observations as patroni;
use replab_cluster::replication::status::LinkStatus;
use replab_cluster::restore::{self, copies};
use replab_cluster::work::{commit_level, write_results};
use replab_cluster::{LabStage, ModelMut, Node, SampledPosition, wording};
use replab_control::commands::requests;
use replab_control::diagnosis::divergence::report_divergence;
use replab_control::diagnosis::{clients, journal, old_errors};
use replab_data::durations::format_seconds;
use replab_data::error_report::ErrorReport;
use replab_data::nodes::sample::{NodeObservation, NodeState, Observation, Role, Sample};
use replab_data::terms::Stream;
use replab_data::text::{count_with_noun, singular_or_plural};
use replab_data::tone::Tone;
use replab_data::{NodeName, Stamp};

use crate::update::log_lines;

const SAMPLE_INTERVAL_MS: u64 = 250;

const REPORT_UNREACHABLE_AFTER_MS: u64 = 500;

/// Applies an observation of a node or of shared infrastructure.
pub(super) fn on_observation(model: &mut ModelMut, observation: Observation) -> Vec<Effect> {
    match observation {
        // `update` passes it to `disk::record_free_space`, for the whole lab.
        Observation::Disk(_) => {}
        Observation::Store(listing) => {
            model.archive.store = *listing;
            return check_store(model);
        }
        Observation::Patroni(observed) => return patroni::on_observation(model, *observed),
        Observation::Overloaded(is_overloaded) => model.shared.set_overloaded(is_overloaded),
        Observation::Engine(why) => record_engine_status(model, why),
        Observation::Relays(why) => record_relay_status(model, why),
        Observation::Traffic(traffic) => model.shared.record_traffic(traffic),
        Observation::Node(name, NodeObservation::Sample(sample)) => return on_sample(model, &name, *sample),
        Observation::Node(name, NodeObservation::Unreachable(why)) => on_unreachable(model, &name, why),
        Observation::Node(name, NodeObservation::State(state)) => lifecycle::on_state_change(model, &name, state),
        Observation::Node(name, NodeObservation::Removed) => {
            if let Some(node) = model.node_mut(&name) {
                node.is_gone = true;
            }
        }
        Observation::Node(name, NodeObservation::OutOfMemory(limit)) => {
            let text = format!(
                "{name} has used up its {limit} MB of memory, and the kernel killed one of its processes. Lower \
                 `work_mem` or use fewer clients"
            );
            model.log(EntryKind::OutOfMemory(name.clone()), Tone::Bad, text);
        }
        Observation::Node(name, NodeObservation::PortChanged { from, to }) => {
            let text =
                format!("another program is using port {from} on this machine: {name} listens on {to} from now on");
            model.log(EntryKind::PortChanged(name.clone()), Tone::Warn, text);
        }
        Observation::Node(_, NodeObservation::HostUnreachable(Some(why))) => {
            model.log(EntryKind::HostReachability, Tone::Warn, why);
        }
        Observation::Node(name, NodeObservation::HostUnreachable(None)) => {
            model.log(
                EntryKind::HostReachability,
                Tone::Good,
                format!("connections from {name} are reaching this host again"),
            );
        }
        Observation::Node(name, NodeObservation::Subscriptions(found)) => {
            if let Some(node) = model.group.node_mut(&name) {
                node.record_subscriber_sample(model.shared.now, found);
            }
        }
        Observation::Node(name, NodeObservation::Locked(locked)) => {
            if let Some(node) = model.group.node_mut(&name) {
                node.record_lock_wait(model.shared.now, locked);
            }
        }
        Observation::Node(name, NodeObservation::Blocked(sessions)) => {
            if let Some(node) = model.node_mut(&name) {
                node.progress.blocked_sessions = sessions;
            }
        }
        Observation::Node(name, NodeObservation::InspectionFailed(why)) => {
            if let Some(node) = model.node_mut(&name) {
                node.progress.inspection_error = Some(why);
            }
        }
        Observation::Node(name, NodeObservation::Inspected(inspection)) => {
            if let Some(group) = model
                .group
                .group_name
                .as_ref()
                .filter(|_| model.group.primary.as_ref() == Some(&name))
            {
                model.shared.record_dropped_tables(group, &inspection.dropped_tables);
            }
            if let Some(node) = model.group.node_mut(&name) {
                node.record_inspection(model.shared.now, *inspection);
            }
        }
        Observation::Node(name, NodeObservation::Directory(directory)) => {
            if let Some(node) = model.group.node_mut(&name) {
                node.directory_reading = Some((model.shared.now, directory));
            }
        }
        Observation::Node(name, NodeObservation::Wal(reading)) => {
            wal_counts::readings::on_reading(model, &name, *reading);
        }
        Observation::Node(name, NodeObservation::EmptiedTables(tables)) => model.record_emptied_tables(&name, tables),
        Observation::Node(name, NodeObservation::Log(lines)) => log_lines::on_log_lines(model, &name, lines),
    }
    Vec::new()
}

/// Starts the command that a subject wants, and returns all effects.
fn run(model: &mut ModelMut, FollowUp { mut effects, command }: FollowUp) -> Vec<Effect> {
    if let Some(command) = command {
        effects.extend(requests::run_lab_issued_command(model, command));
    }
    effects
}

fn check_store(model: &mut ModelMut) -> Vec<Effect> {
    let follow_up = archive::check_store(model);
    run(model, follow_up)
}

/// Records whether the user paused replay. That is so if two samples in a row show the pause, the primary was sampled
/// since the first of them, and no setting is too low. A pause by PostgreSQL comes with a line in the log.
fn record_replay_pause(model: &mut ModelMut, name: &NodeName, was_paused: bool) {
    let Some(node) = model.node(name) else { return };
    let Some(sample) = &node.sample else { return };
    let is_shortfall_resolved = node.shortfall.as_ref().is_some_and(|low| low.is_resolved(sample));

    // The primary may have restarted, or be restarting, with settings that no sample has shown yet.
    let previous_sample_at = node.previous_position.map(|position| position.sampled_at);
    let has_known_settings =
        |source: &Node| !source.is_running() || (source.is_responding() && source.sampled_at > previous_sample_at);
    let are_settings_known = model.source_of(node).is_none_or(has_known_settings);
    let paused_by_user = sample.replay_paused
        && (node.paused_by_user || (was_paused && are_settings_known && model.setting_shortfalls(node).is_empty()));

    let Some(node) = model.node_mut(name) else { return };
    node.paused_by_user = paused_by_user;
    if is_shortfall_resolved {
        node.shortfall = None;
    }
}

fn record_engine_status(model: &mut ModelMut, outage_reason: Option<String>) {
    match (outage_reason, model.shared.engine_down.take()) {
        (Some(why), None) => {
            let text = format!("the engine stopped responding: {why}; showing the last known state");
            model.shared.log(EntryKind::Engine, Tone::Bad, text);
            model.shared.engine_down = Some((model.shared.now, why));
        }
        (Some(why), Some((since, _))) => model.shared.engine_down = Some((since, why)),
        (None, Some((since, _))) => {
            let text = format!(
                "the engine is responding again after {}",
                format_seconds(model.shared.now.ms_since(since))
            );
            model.shared.log(EntryKind::Engine, Tone::Good, text);
        }
        (None, None) => {}
    }
}

fn record_relay_status(model: &mut ModelMut, outage_reason: Option<String>) {
    let (tone, text) = match outage_reason {
        Some(why) => {
            let text =
                "the relay container has exited; nothing passes between nodes until replab has started another one";
            (
                Tone::Bad,
                if why.is_empty() {
                    text.to_owned()
                } else {
                    format!("{text} ({why})")
                },
            )
        }
        None => (
            Tone::Good,
            "a new relay container is running; link faults are unchanged".to_owned(),
        ),
    };
    model.shared.log(EntryKind::RelayContainer, tone, text);
}

fn on_sample(model: &mut ModelMut, name: &NodeName, sample: Sample) -> Vec<Effect> {
    let now = model.shared.now;
    let Some(node) = model.node_mut(name) else {
        return Vec::new();
    };

    // While a node's server is down, another server may have its port.
    let known_identifier = node.sample.as_ref().map(|old| old.system_identifier);
    if node.is_down() && known_identifier.is_some_and(|known| known != sample.system_identifier) {
        return Vec::new();
    }

    let was_paused = node.sample.as_ref().is_some_and(|s| s.replay_paused);
    let outage = node.unreachable.take();
    if node.state == NodeState::Created {
        node.state = NodeState::Running;
        node.state_since = now;
    }

    let has_sync_rule = sample.role == Role::Primary && !sample.settings.synchronous_standby_names.is_empty();
    let last = node.sample.as_ref().filter(|s| s.role == sample.role);
    node.wal_rates = [wal_bytes_per_second(node, now, &sample), node.wal_rates[0]];
    node.previous_position = node.sampled_at.zip(last).map(|(sampled_at, last)| SampledPosition {
        sampled_at,
        timeline: last.timeline,
        wal: last.wal,
    });
    node.note_waiting_commits(now, &sample);
    node.sampled_at = Some(now);
    let previous = node.sample.replace(sample);
    let was_reported = std::mem::take(&mut node.reported.unreachable);

    record_replay_pause(model, name, was_paused);
    old_errors::forget_resolved_errors(model, name, previous.as_ref());
    if model.shared.is_resetting() {
        return Vec::new();
    }

    model.ledger.had_sync_rule |= has_sync_rule;
    if was_reported && let Some((since, _)) = outage {
        let text = format!(
            "{name} is responding again after {}",
            format_seconds(now.ms_since(since))
        );
        model.log(EntryKind::Reachability(name.clone()), Tone::Good, text);
    }

    let mut effects = match copies::follow_sample(model, name, previous.as_ref()) {
        Some(follow_up) => run(model, follow_up),
        None => {
            let effects = roles::follow_sample(model, name, previous.as_ref());
            report_divergence(model, name);
            report_second_primary(model, name);
            effects
        }
    };
    progress::follow_sample(model, name, previous.as_ref());
    subscribers::report_changes(model, name, previous.as_ref());
    archive::follow_sample(model, name, previous.as_ref());
    model.record_waiting_xids(name);
    effects.extend(commit_level::follow_sample(model, name));
    if model.primary.as_ref() == Some(name) {
        write_results::resolve_guarantee(model);
    }

    if model.write_target_name() == Some(name) {
        report_blocked_commits(model);
    }

    report_link_state_changes(model, Some(name));
    effects
}

/// WAL bytes per second since the last sample. After a late sample the next comes early, so the interval counts as
/// `SAMPLE_INTERVAL_MS` at least.
fn wal_bytes_per_second(node: &Node, now: Stamp, sample: &Sample) -> u64 {
    let Some((seen, last)) = node.sampled_at.zip(node.sample.as_ref()) else {
        return 0;
    };
    sample.wal.bytes_ahead_of(last.wal).saturating_mul(1_000) / now.ms_since(seen).max(SAMPLE_INTERVAL_MS)
}

fn report_blocked_commits(model: &mut ModelMut) {
    let waiting = model.view().blocked_commits().iter().filter(|w| w.listed).count();
    // Without a rule PostgreSQL is just releasing them.
    let has_sync_rule = model
        .write_target_rule_text()
        .is_some_and(|text| !text.trim().is_empty());
    let is_caused_by_replab = model.view().replab_recently_stalled() || model.view().is_comparing_rules();

    match (model.reported_waiting, waiting) {
        (0, 1..) if has_sync_rule && !is_caused_by_replab => {
            let whom = model.view().required_standbys().describe();
            let server = model.write_target_name().map_or("the primary", NodeName::as_str);
            let commits = count_with_noun(waiting as u64, "commit");
            let are = singular_or_plural(waiting as u64, "is", "are");
            let text = format!(
                "{commits} {are} waiting for a synchronous standby ({whom}): committed on {server}, not \
                     acknowledged"
            );
            model.log(EntryKind::BlockedCommits(waiting), Tone::Warn, text);
            model.reported_waiting = waiting;
        }
        (1.., 0) => {
            model.log(
                EntryKind::BlockedCommits(0),
                Tone::Good,
                "commits are no longer blocked",
            );
            model.reported_waiting = 0;
        }
        _ => {}
    }
}

/// Reports once when the state of a standby's link changes. With `sampled_node`, only the links of that node and of its
/// standbys are checked.
fn report_link_state_changes(model: &mut ModelMut, sampled_node: Option<&NodeName>) {
    if model.shared.is_resetting() || model.view().is_comparing_rules() {
        return;
    }

    let concerns = |n: &Node| sampled_node.is_none_or(|sampled| n.name == *sampled || n.follows(sampled));
    for status in model.view().replication_status_of(concerns) {
        let link = match status.link {
            LinkStatus::Connected(state) => ReportedLink::Connected(state),
            LinkStatus::LastKnown { .. } => ReportedLink::LastKnown,
            LinkStatus::Disconnected => ReportedLink::Disconnected,
            LinkStatus::Forked => ReportedLink::Forked,
            LinkStatus::Unseen => continue,
        };
        let Some(upstream) = status.upstream.as_ref() else {
            continue;
        };

        // An upstream that doesn't answer has only old values, and its own state is reported elsewhere.
        let upstream_answers = model.node(upstream).is_some_and(Node::is_responding);

        // Links that broke while replab was stalled recover automatically; those that don't are reported later.
        let lost = matches!(status.link, LinkStatus::LastKnown { .. } | LinkStatus::Disconnected);
        let is_caused_by_stall = lost && model.view().replab_recently_stalled();
        let cut = model.view().faults_in_effect(upstream, &status.name).cut;
        let Some(node) = model.node_mut(&status.name) else {
            continue;
        };

        let frozen = node.is_frozen();
        let receives = node.receiver().is_some_and(|r| r.status == Stream::Streaming);
        let believes_connected = cut && receives && node.is_responding();
        if is_caused_by_stall && node.is_running() {
            continue;
        }

        // A standby whose upstream lacks its WAL connects again and again, and never streams.
        let is_attempt = matches!(status.link, LinkStatus::Connected(state) if state != Stream::Streaming);
        if is_attempt && node.reported.link == Some(ReportedLink::Disconnected) {
            continue;
        }

        let reported = node.reported.link.replace(link);
        if reported.is_none_or(|reported| reported == link) {
            continue;
        }

        let name = &status.name;
        let (tone, text) = match status.link {
            LinkStatus::LastKnown { state, .. } if frozen => (
                Tone::Warn,
                format!("{name} is silent, but PostgreSQL on {upstream} still calls it \"{state}\""),
            ),
            LinkStatus::LastKnown { .. } | LinkStatus::Disconnected if !upstream_answers => continue,
            LinkStatus::LastKnown { state, ms } => (
                Tone::Warn,
                format!(
                    "{name} has not answered {upstream} for {}; PostgreSQL still calls it \"{state}\"",
                    format_seconds(ms)
                ),
            ),
            LinkStatus::Connected(Stream::Streaming) => (Tone::Good, format!("{name} is streaming from {upstream}")),
            LinkStatus::Disconnected if believes_connected => {
                let text = format!(
                    "{upstream} gave up on {name} and closed the connection; because of the cut {name} isn't notified"
                );
                (Tone::Warn, text)
            }
            LinkStatus::Disconnected => (Tone::Warn, format!("{name} is no longer connected to {upstream}")),
            LinkStatus::Connected(_) | LinkStatus::Forked | LinkStatus::Unseen => continue,
        };
        model.log(EntryKind::LinkState(name.clone()), tone, text);
    }
}

fn on_unreachable(model: &mut ModelMut, name: &NodeName, why: ErrorReport) {
    let now = model.shared.now;
    let resetting = model.shared.is_resetting();
    let Some(node) = model.node_mut(name) else { return };
    let since = node.unreachable.as_ref().map_or(now, |(since, _)| *since);
    node.unreachable = Some((since, why.clone()));

    // One missed sample only means a busy machine, and a node that is down or frozen was reported already.
    let is_unreported = !node.reported.unreachable && node.sample.is_some() && node.is_running();
    let has_lasted = now.ms_since(since) >= REPORT_UNREACHABLE_AFTER_MS;
    if is_unreported && has_lasted && !resetting && !model.node(name).is_some_and(|node| model.view().is_starting(node))
    {
        if let Some(node) = model.node_mut(name) {
            node.reported.unreachable = true;
        }
        model.log(
            EntryKind::Reachability(name.clone()),
            Tone::Warn,
            wording::describe_unreachable_node(name, &why),
        );
    }

    report_link_state_changes(model, Some(name));
}

/// Records the phase that a slow operation has reached.
pub(super) fn record_operation_phase(model: &mut ModelMut, node: Option<&NodeName>, text: String) -> Vec<Effect> {
    match node.and_then(|name| model.node_mut(name)) {
        Some(node) => node.phase = (!text.is_empty()).then_some(text),
        None => model.shared.phase = text,
    }
    Vec::new()
}

/// replab itself was stalled: it sampled no server and its relays carried nothing, so silence during that time doesn't
/// count.
pub(super) fn on_replab_stalled(model: &mut ModelMut, stalled_ms: u64) -> Vec<Effect> {
    let now = model.shared.now;
    model.shared.stall_ended_at = Some(now);
    // The heartbeat was stalled, too.
    model.heartbeat_since = now;
    model.detector.reset_timers(now);

    let lasted = if stalled_ms < 10_000 {
        format_seconds(stalled_ms)
    } else {
        format!("{} s", stalled_ms / 1_000)
    };

    let text = format!(
        "replab was stalled for {lasted}. During that time it didn't sample, write or relay anything, so no node is \
         to blame for that silence"
    );
    if model.number == 0 {
        model.shared.log(EntryKind::Stalled, Tone::Warn, text);
    }
    Vec::new()
}

/// Checks what time alone changes: silent links, the findings, the failure detector and late standbys.
pub(super) fn run_periodic_checks(model: &mut ModelMut) -> Vec<Effect> {
    if model.shared.stage != LabStage::Live {
        return Vec::new();
    }

    report_link_state_changes(model, None);
    lifecycle::report_exits(model);
    journal::report_findings(model);
    clients::record_hold_up(model);
    restore::follow_store(model);

    let mut effects = roles::follow_primary(model);
    effects.extend(patroni::follow(model));
    effects.extend(check_store(model));
    effects.extend(poll_standbys::fail_over_if_primary_dead(model));
    effects.extend(wal_counts::readings::request_due_counts(model));
    model.suspect_gaps_from_former_primary();
    for command in late_standbys::repoint_returned_standbys(model) {
        effects.extend(requests::run_lab_issued_command(model, command));
    }
    effects
}

//! Observations of servers and the passing of time: what changes the model without a command.

use crate::model::basics::terms::{Stream, WalStatus};
use crate::model::basics::text::{one_or, plural};
use crate::model::commands::requests;
use crate::model::failover::{downtime, late_standbys, poll_standbys, promotion};
use crate::model::lab::journal::{Tone, Who};
use crate::model::lab::messages::Effect;
use crate::model::lab::{fault_log, wording};
use crate::model::nodes::sample::{Locked, LogLine, Look, NodeState, Observation, Role, Sample, SlotRow};
use crate::model::nodes::standby_settings::Shortfall;
use crate::model::nodes::{clean_stop, disk};
use crate::model::replication::status::Link;
use crate::model::work::write_results;
use crate::model::{Logged, Model, ModelMut, Node, NodeName, Stage, Stamp};

const LOG_LINES: usize = 500;

const LOOK_INTERVAL_MS: u64 = 250;

const REPORT_UNREACHABLE_AFTER_MS: u64 = 500;

/// Applies an observation of a node or of shared infrastructure.
pub fn observed(model: &mut ModelMut, observation: Observation) -> Vec<Effect> {
    match observation {
        // `disk::note_free_space` handles it for the whole lab.
        Observation::Disk(_) => {}
        Observation::Engine(why) => note_engine(model, why),
        Observation::Relays(why) => note_relays(model, why),
        Observation::Traffic(traffic) => {
            model.shared.has_programs |= traffic.iter().any(|passed| passed.programs);
            model.shared.traffic = traffic;
        }
        Observation::Node(name, Look::Sample(sample)) => sampled(model, &name, *sample),
        Observation::Node(name, Look::Unreachable(why)) => unreachable(model, &name, why),
        Observation::Node(name, Look::State(state)) => changed_state(model, &name, state),
        Observation::Node(name, Look::OutOfMemory(limit)) => {
            let text = format!(
                "{name} has used up its {limit} MB of memory, and the kernel killed one of its processes. A lower `work_mem` or fewer clients need less"
            );
            model.say(Who::Lab, Tone::Bad, text);
        }
        Observation::Node(name, Look::Moved { from, to }) => {
            let text = format!("another program has port {from} of this machine: {name} listens on {to} from now on");
            model.say(Who::Lab, Tone::Warn, text);
        }
        Observation::Node(_, Look::KeptAway(Some(why))) => model.say(Who::Lab, Tone::Warn, why),
        Observation::Node(name, Look::KeptAway(None)) => {
            model.say(Who::Lab, Tone::Good, format!("connections of {name} reach this host again"));
        }
        Observation::Node(name, Look::Subscriptions(found)) => {
            if let Some(node) = model.group.node_mut(&name) {
                node.subscribed = Some((model.shared.now, found));
            }
        }
        Observation::Node(name, Look::Locked(locked)) => tell_locked(model, &name, locked),
        Observation::Node(name, Look::Log(lines)) => {
            tell_fork(model, &name, &lines);
            tell_crash(model, &name, &lines);
            tell_shortfall(model, &name, &lines);
            disk::report_full_disk(model, &name, &lines);
            let at = model.shared.now;
            if let Some(node) = model.node_mut(&name) {
                node.logs.extend(lines.into_iter().map(|line| Logged { at, line }));
                let over = node.logs.len().saturating_sub(LOG_LINES);
                node.logs.drain(..over);
            }
        }
    }
    Vec::new()
}

/// A standby that is ahead of its upstream's fork only repeats a line in its log (facts, "Electing safely").
fn tell_fork(model: &mut ModelMut, name: &NodeName, lines: &[LogLine]) {
    let forked = |l: &LogLine| l.text.contains("forked off current database system timeline");
    let Some(node) = model.node_mut(name).filter(|n| !n.reported.forked && lines.iter().any(forked)) else { return };
    node.reported.forked = true;
    let text = wording::too_far_ahead(model.view(), name);
    model.say(Who::Lab, Tone::Bad, text);
}

/// The standby's log may say nothing: with equal timeline numbers PostgreSQL may stream for good, though the standby has diverged.
fn tell_parted(model: &mut ModelMut, name: &NodeName) {
    let Some(node) = model.node(name).filter(|n| !n.reported.forked && n.is_standby()) else { return };
    let Some(upstream) = model.upstream_of(node) else { return };
    if model.view().return_of(name).is_some() || !model.has_parted(node, upstream) {
        return;
    }
    let text = wording::parted(model.view(), name, &upstream.name);
    if let Some(node) = model.node_mut(name) {
        node.reported.forked = true;
    }
    model.say(Who::Lab, Tone::Bad, text);
}

/// A server process killed by a signal ends all sessions, and only the log says so. With the startup process the whole server ends.
fn tell_crash(model: &mut ModelMut, name: &NodeName, lines: &[LogLine]) {
    let crash = |l: &LogLine| l.text.contains(") was terminated by signal ") && !l.text.starts_with("startup process");
    if !lines.iter().any(crash) {
        return;
    }
    let text = format!(
        "a server process of {name} was killed: PostgreSQL ends all its sessions and recovers. Clients are told to \
         expect a rollback, but what was flushed is committed"
    );
    model.say(Who::Lab, Tone::Bad, text);
    fault_log::crashed(model, name);
}

/// PostgreSQL finds a setting lower than the primary's: it pauses replay, or ends. The severity of the log line before shows which.
fn tell_shortfall(model: &mut ModelMut, name: &NodeName, lines: &[LogLine]) {
    let Some(node) = model.node(name) else { return };
    let mut before = node.logs.back().map(|l| l.line.severity.clone());
    let mut logged_shortfalls = Vec::new();
    for line in lines {
        if let Some(low) = Shortfall::from_log(&line.text) {
            logged_shortfalls.push((low, before.as_deref() == Some("FATAL")));
        }
        before = Some(line.severity.clone());
    }
    for (mut low, ends) in logged_shortfalls {
        let Some(node) = model.node(name) else { return };
        let known = node.shortfall.clone().filter(|old| old.is_same(&low));
        low.source = known.as_ref().map_or_else(|| model.source_of_value(node, &low), |old| old.source.clone());
        let why = low.to_string();
        if let Some(node) = model.node_mut(name) {
            node.shortfall = Some(low);
        }
        if known.is_some() && !ends {
            continue;
        }
        let text = if ends {
            format!(
                "{name} shuts down, because it can't replay: {why}. `raise {name}` raises the setting and starts {name}"
            )
        } else {
            format!(
                "{name} has stopped replaying: {why}. PostgreSQL paused it; resumed, {name} would shut down. \
                 `raise {name}` (or `heal`) raises the setting and restarts {name}"
            )
        };
        model.say(Who::Lab, Tone::Bad, text);
    }
}

/// Records whether the user paused replay: two samples saw the pause, one at the primary came between, and no setting is too low.
/// A pause by PostgreSQL comes with a line in the log.
fn note_pause(model: &mut ModelMut, name: &NodeName, before: bool) {
    let Some(node) = model.node(name) else { return };
    let Some(sample) = &node.sample else { return };
    let over = node.shortfall.as_ref().is_some_and(|low| low.is_over(sample));
    let paused = sample.replay_paused;
    // The primary may have restarted, or be restarting, with settings that no sample has shown yet.
    let since = node.before.map(|(at, ..)| at);
    let shown = |source: &Node| !source.runs() || (source.answers() && source.seen > since);
    let known = model.source_of(node).is_none_or(shown);
    let by_hand = paused && (node.paused_by_hand || (before && known && model.shortfalls(node).is_empty()));
    let Some(node) = model.node_mut(name) else { return };
    node.paused_by_hand = by_hand;
    if over {
        node.shortfall = None;
    }
}

fn note_engine(model: &mut ModelMut, why: Option<String>) {
    match (why, model.shared.engine_down.take()) {
        (Some(why), None) => {
            let text = format!("the engine stopped answering: {why}; showing the last known state");
            model.shared.announce(Who::Lab, Tone::Bad, text, Vec::new());
            model.shared.engine_down = Some((model.shared.now, why));
        }
        (Some(why), Some((since, _))) => model.shared.engine_down = Some((since, why)),
        (None, Some((since, _))) => {
            let text = format!("the engine answers again after {:.1} s", model.shared.now.ms_since(since) as f64 / 1e3);
            model.shared.announce(Who::Lab, Tone::Good, text, Vec::new());
        }
        (None, None) => {}
    }
}

fn note_relays(model: &mut ModelMut, why: Option<String>) {
    let (tone, text) = match why {
        Some(why) => {
            let text = "the relay container has exited; nothing passes between nodes until replab has started another one";
            (Tone::Bad, if why.is_empty() { text.to_owned() } else { format!("{text} ({why})") })
        }
        None => (Tone::Good, "a new relay container is running; link faults are unchanged".to_owned()),
    };
    model.shared.announce(Who::Lab, tone, text, Vec::new());
}

fn sampled(model: &mut ModelMut, name: &NodeName, sample: Sample) {
    let now = model.shared.now;
    let was_ours = is_ours(model.view(), name);
    let Some(node) = model.node_mut(name) else { return };
    let before = node.sample.as_ref().map(|s| (s.role, s.timeline));
    let was_paused = node.sample.as_ref().is_some_and(|s| s.replay_paused);
    let silent = node.unreachable.take();
    if node.state == NodeState::Created {
        node.state = NodeState::Running;
        node.state_since = now;
    }
    let after = (sample.role, sample.timeline);
    let ruled = sample.role == Role::Primary && !sample.settings.synchronous_standby_names.is_empty();
    let last = node.sample.as_ref().filter(|s| s.role == sample.role);
    node.grew = [growth(node, now, &sample), node.grew[0]];
    node.before = node.seen.zip(last).map(|(at, s)| (at, s.timeline, s.wal));
    node.seen = Some(now);
    node.sample = Some(sample);
    let was_reported = std::mem::take(&mut node.reported.unreachable);
    note_pause(model, name, was_paused);
    if model.shared.is_resetting() {
        return;
    }
    model.ledger.ruled |= ruled;
    if was_ours && !is_ours(model.view(), name) {
        tell_estranged(model, name);
    }
    if let Some((since, _)) = silent.filter(|_| was_reported) {
        let text = format!("{name} answers again after {:.1} s", now.ms_since(since) as f64 / 1e3);
        model.say(Who::Lab, Tone::Good, text);
    }
    if let Some(before) = before.filter(|b| *b != after) {
        tell_role(model, name, before, after);
    }
    // A promotion always starts a new timeline.
    if after.0 == Role::Primary && before.is_some_and(|b| b.1 < after.1) && is_ours(model.view(), name) {
        promotion::begin_timeline(model, name, after.1, before.map(|b| b.1), None);
    }
    model.seen_on(name, after.1);
    tell_parted(model, name);
    tell_rival(model, name);
    if model.primary.as_ref() == Some(name) {
        write_results::settle_promise(model);
    }
    let serves = model.serving() == Some(name);
    if serves {
        tell_waiting(model);
    }
    tell_links(model, Some(name));
    tell_slots(model, name);
    if serves {
        tell_impostors(model);
    }
}

/// WAL bytes per second since the last sample. After a late sample the next comes early, so the interval counts as `SAMPLE_INTERVAL_MS` at least.
fn growth(node: &Node, now: Stamp, sample: &Sample) -> u64 {
    let Some((seen, last)) = node.seen.zip(node.sample.as_ref()) else { return 0 };
    sample.wal.bytes_ahead_of(last.wal).saturating_mul(1_000) / now.ms_since(seen).max(LOOK_INTERVAL_MS)
}

/// A server may silently initialise an empty data directory and continue as if nothing had happened (facts, "What a failover loses").
fn tell_estranged(model: &mut ModelMut, name: &NodeName) {
    let text = format!(
        "{name} is another cluster now: its system identifier has changed, so its data directory was reinitialised outside \
         the lab. Writes can no longer be verified; `reset` rebuilds the lab"
    );
    model.say(Who::Lab, Tone::Bad, text.clone());
    model.foreign_node.get_or_insert(text);
}

/// Reports a second primary once; not during a handover, when the last sample may be outdated.
fn tell_rival(model: &mut ModelMut, name: &NodeName) {
    let moving = model.view().is_unsettled();
    let rival = model.split_brain().is_some_and(|all| all.contains(&name) && model.primary.as_ref() != Some(name));
    let Some(node) = model.node_mut(name).filter(|_| !moving) else { return };
    if std::mem::replace(&mut node.reported.rival, rival) || !rival {
        return;
    }
    let beside = model.primary.as_ref().map_or("no other", NodeName::as_str);
    let text = format!(
        "{name} is a primary too, alongside {beside}: two histories diverge, and each may acknowledge what the other \
         lacks. `fence {name}` ends one of them; `verify` says which rows only one of them has"
    );
    model.say(Who::Lab, Tone::Bad, text);
}

fn tell_slots(model: &mut ModelMut, name: &NodeName) {
    let rows: Vec<SlotRow> = model.slots().into_iter().filter(|s| s.on == *name).map(|s| s.row).collect();
    for row in rows {
        let (Some(node), Some(status)) = (model.node_mut(name), row.wal_status) else { continue };
        let before = node.reported.slots.insert(row.name.clone(), status);
        if before.is_some_and(|b| b != status) || (before.is_none() && status != WalStatus::Reserved) {
            let (tone, text) = wording::slot(model.view(), name, &row);
            model.say(Who::Lab, tone, text);
        }
    }
}

/// Reports once which connections the rule counts though they are not, or may not be, standbys of the lab.
fn tell_impostors(model: &mut ModelMut) {
    let now = model.view().impostors_in_words();
    let before = std::mem::replace(&mut model.reported_impostors, now.clone());
    for text in now.iter().filter(|text| !before.contains(text)) {
        model.say(Who::Lab, Tone::Warn, text.clone());
    }
    if now.is_empty() && !before.is_empty() && !model.serving_rule_text().unwrap_or_default().trim().is_empty() {
        let server = model.serving().map_or(String::new(), |server| format!(" of {server}"));
        model.say(Who::Lab, Tone::Good, format!("only standbys of the lab count for the rule{server} again"));
    }
}

fn is_ours(model: Model, name: &NodeName) -> bool {
    let sample = model.node(name).and_then(|n| n.sample.as_ref());
    sample.is_some_and(|s| Some(s.system_identifier) == model.system_identifier)
}

fn tell_role(model: &mut ModelMut, name: &NodeName, before: (Role, u32), after: (Role, u32)) {
    let text = match (before, after) {
        ((Role::Standby, _), (Role::Primary, tl)) => format!("{name} says that it is a primary now, on timeline {tl}"),
        ((Role::Primary, _), (Role::Standby, tl)) => format!("{name} says that it is a standby now, on timeline {tl}"),
        ((_, old), (_, new)) => format!("{name} went from timeline {old} to {new}"),
    };
    model.say(Who::Lab, Tone::Plain, text);
}

fn tell_waiting(model: &mut ModelMut) {
    let waiting = model.view().waits().iter().filter(|w| w.listed).count();
    // Without a rule PostgreSQL is just releasing them.
    let ruled = model.serving_rule_text().is_some_and(|text| !text.trim().is_empty());
    let own = model.view().just_stood_still() || model.view().is_trying_rules();
    match (model.reported_waiting, waiting) {
        (0, 1..) if ruled && !own => {
            let whom = model.view().needs().in_words();
            let server = model.serving().map_or("the primary", NodeName::as_str);
            let (commits, wait) = (plural(waiting as u64, "commit"), one_or(waiting as u64, "waits", "wait"));
            let text =
                format!("{commits} {wait} for a synchronous standby ({whom}): done on {server}, not acknowledged");
            model.say(Who::Lab, Tone::Warn, text);
            model.reported_waiting = waiting;
        }
        (1.., 0) => {
            model.say(Who::Lab, Tone::Good, "no commit is blocked any more");
            model.reported_waiting = 0;
        }
        _ => {}
    }
}

fn tell_locked(model: &mut ModelMut, name: &NodeName, locked: Option<Locked>) {
    let Some(node) = model.node_mut(name) else { return };
    let before = std::mem::replace(&mut node.reported.lock_holder, locked.as_ref().map(|locked| locked.pid));
    match locked {
        Some(locked) if before != Some(locked.pid) => {
            let text = wording::locked(name, &locked);
            model.say(Who::Lab, Tone::Warn, text);
        }
        None if before.is_some() => {
            model.say(Who::Lab, Tone::Good, format!("no session on {name} waits for a lock any more"));
        }
        _ => {}
    }
}

/// Reports once when the state of a standby's link changes: of links that a sample of `seen` can show, or of all.
fn tell_links(model: &mut ModelMut, seen: Option<&NodeName>) {
    if model.shared.is_resetting() || model.view().is_trying_rules() {
        return;
    }
    let concerns = |n: &Node| seen.is_none_or(|seen| n.name == *seen || n.follows(seen));
    for rung in model.view().ladder_of(concerns) {
        let word = match &rung.link {
            Link::Connected(state) => state.to_string(),
            Link::LastKnown { .. } => "last known".to_owned(),
            Link::Disconnected => "disconnected".to_owned(),
            Link::Forked => "forked".to_owned(),
            Link::Unseen => continue,
        };
        let upstream = rung.upstream.as_ref().map(ToString::to_string).unwrap_or_default();
        // An upstream that doesn't answer has only old values, and its own state is reported elsewhere.
        let upstream_answers = rung.upstream.as_ref().and_then(|u| model.node(u)).is_some_and(Node::answers);
        // Links that broke while replab was stalled recover automatically; those that don't are reported later.
        let lost = matches!(rung.link, Link::LastKnown { .. } | Link::Disconnected);
        let own = lost && model.view().just_stood_still();
        let cut = rung.upstream.as_ref().is_some_and(|up| model.shared.links.between(up, &rung.name).cut);
        let Some(node) = model.node_mut(&rung.name) else { continue };
        let frozen = node.is_frozen();
        let receives =
            node.sample.as_ref().is_some_and(|s| s.receiver.as_ref().is_some_and(|r| r.status == Stream::Streaming));
        let takes_itself_for_connected = cut && receives && node.answers();
        if own && node.runs() {
            continue;
        }
        let before = std::mem::replace(&mut node.reported.link, word.clone());
        if before == word || before.is_empty() {
            continue;
        }
        let name = &rung.name;
        let (tone, text) = match rung.link {
            Link::LastKnown { state, .. } if frozen => {
                (Tone::Warn, format!("{name} is silent, and on {upstream} PostgreSQL still calls it \"{state}\""))
            }
            Link::LastKnown { .. } | Link::Disconnected if !upstream_answers => continue,
            Link::LastKnown { state, ms } => (
                Tone::Warn,
                format!(
                    "{name} has not answered {upstream} for {:.1} s; PostgreSQL still calls it \"{state}\"",
                    ms as f64 / 1e3
                ),
            ),
            Link::Connected(Stream::Streaming) => (Tone::Good, format!("{name} streams from {upstream}")),
            Link::Disconnected if takes_itself_for_connected => {
                let text =
                    format!("{upstream} gave up on {name} and closed the connection; behind the cut {name} isn't notified");
                (Tone::Warn, text)
            }
            Link::Disconnected => (Tone::Warn, format!("{name} is not connected to {upstream} any more")),
            Link::Connected(_) | Link::Forked | Link::Unseen => continue,
        };
        model.say(Who::Lab, tone, text);
    }
}

fn unreachable(model: &mut ModelMut, name: &NodeName, why: String) {
    let (now, resetting) = (model.shared.now, model.shared.is_resetting());
    let Some(node) = model.node_mut(name) else { return };
    let since = node.unreachable.as_ref().map_or(now, |(since, _)| *since);
    node.unreachable = Some((since, why.clone()));
    // One missed sample only means a busy machine, and a node that is down or frozen was reported already.
    let new = !node.reported.unreachable && node.sample.is_some() && node.runs();
    let lasts = now.ms_since(since) >= REPORT_UNREACHABLE_AFTER_MS;
    if new && lasts && !resetting && !model.node(name).is_some_and(|node| model.view().is_starting(node)) {
        model.node_mut(name).iter_mut().for_each(|node| node.reported.unreachable = true);
        model.say(Who::Lab, Tone::Warn, wording::unreachable(name, &why));
    }
    tell_links(model, Some(name));
}

fn changed_state(model: &mut ModelMut, name: &NodeName, state: NodeState) {
    let now = model.shared.now;
    let Some(node) = model.node_mut(name) else { return };
    if node.state == state || (matches!((&node.state, &state), (NodeState::Exited(_), NodeState::Exited(_)))) {
        return;
    }
    let expected = model.view().begun().any(|c| downtime::ends(model.view(), c, name));
    let Some(node) = model.node_mut(name) else { return };
    node.state = state.clone();
    node.state_since = now;
    let NodeState::Exited(code) = state else { return };
    if model.shared.stage == Stage::Live && !expected {
        let how = code.map_or(String::new(), |c| format!(" (exit code {c})"));
        model.say(Who::Lab, Tone::Bad, format!("{name} went down unexpectedly{how}"));
    }
}

/// Records the phase that a slow operation has reached.
pub fn phase(model: &mut ModelMut, node: Option<&NodeName>, text: String) -> Vec<Effect> {
    match node.and_then(|name| model.node_mut(name)) {
        Some(node) => node.phase = (!text.is_empty()).then_some(text),
        None => model.shared.phase = text,
    }
    Vec::new()
}

/// replab itself was stalled: it sampled no server and its relays carried nothing, so silence during that time doesn't count.
pub fn stood_still(model: &mut ModelMut, ms: u64) -> Vec<Effect> {
    let now = model.shared.now;
    // The heartbeat was stalled, too.
    (model.shared.stood_still, model.heart_since) = (Some(now), now);
    model.detector.forgive_silence(now);
    let lasted = if ms < 10_000 { format!("{:.1} s", ms as f64 / 1e3) } else { format!("{} s", ms / 1_000) };
    let text = format!(
        "replab was stalled for {lasted}. Meanwhile it sampled no node, wrote nothing and carried nothing on its links: no \
         node is to blame for that silence"
    );
    if model.number == 0 {
        model.shared.announce(Who::Lab, Tone::Warn, text, Vec::new());
    }
    Vec::new()
}

/// Checks what time alone changes: silent links, slow stops, the failure detector and late standbys.
pub fn tick(model: &mut ModelMut) -> Vec<Effect> {
    if model.shared.stage == Stage::Live {
        tell_links(model, None);
        clean_stop::explain_slow_stops(model);
        let mut effects = poll_standbys::watch_primary(model);
        for order in late_standbys::repoint_returned(model) {
            effects.extend(requests::order(model, order));
        }
        return effects;
    }
    Vec::new()
}

//! Describes a standby whose history differs from its upstream's, and what repairs that.

use replab_cluster::ModelMut;
use replab_cluster::journal::EntryKind;
use replab_data::NodeName;
use replab_data::failover::histories::HistoryEntry;
use replab_data::tone::Tone;

use crate::Diagnoser;

/// Reports once that a standby has diverged from its upstream. Its log may say nothing: with equal timeline numbers
/// PostgreSQL may keep streaming.
pub fn report_divergence(model: &mut ModelMut, name: &NodeName) {
    let Some(node) = model.node(name).filter(|n| !n.was_seen_diverged && n.is_standby()) else {
        return;
    };
    let Some(upstream) = model.upstream_of(node) else {
        return;
    };
    if model.view().pending_start_of(name).is_some() || !model.has_other_history_than(node, upstream) {
        return;
    }

    let text = describe_diverged_standby(Diagnoser(model.view()), name, &upstream.name);
    if let Some(node) = model.node_mut(name) {
        node.was_seen_diverged = true;
    }

    model.log(EntryKind::Diverged(name.clone()), Tone::Bad, text);
}

/// For a standby whose log says that its upstream's timeline forked off before the standby's own position.
pub fn describe_standby_past_fork(model: Diagnoser, name: &NodeName) -> String {
    let upstream = model.node(name).and_then(|n| n.upstream.clone());
    let Some(upstream) = upstream else {
        return format!("{name} can't follow its upstream: their histories have diverged");
    };

    let why = describe_wal_past_fork(model, name, &upstream);
    let fix = describe_divergence_fix(model, name);
    format!("{name} can't follow {upstream}: {why}. It still serves reads; {fix}")
}

fn describe_wal_past_fork(model: Diagnoser, name: &NodeName, upstream: &NodeName) -> String {
    let pair = model.history_pair(name, upstream);
    match (pair.node.last(), pair.source.get(pair.node.len())) {
        (Some(own), Some(next)) if pair.node.iter().zip(&pair.source).all(|(a, b)| a.index == b.index) => {
            format!(
                "{name} has replayed {own} past the point where {} started timeline {}",
                next.by, next.id
            )
        }
        _ => format!("{name} has replayed WAL that is not part of {upstream}'s history"),
    }
}

/// For a standby whose history differs from its upstream's.
fn describe_diverged_standby(model: Diagnoser, name: &NodeName, upstream: &NodeName) -> String {
    let why = describe_histories(model, name, upstream);
    let fix = describe_divergence_fix(model, name);
    format!("{name} has diverged from {upstream}: {why}. {name} is not a copy of {upstream}; {fix}")
}

fn describe_divergence_fix(model: Diagnoser, name: &NodeName) -> String {
    if model.patroni.is_some() {
        "Patroni will rewind it if it can".to_owned()
    } else {
        model.suggest_rejoin(name, "fixes it")
    }
}

/// How a standby's history differs from its upstream's, by the timelines that the lab has seen, else by its log.
pub(crate) fn describe_divergence(model: Diagnoser, name: &NodeName, upstream: &NodeName) -> String {
    let nodes = model.node(name).zip(model.node(upstream));
    if nodes.is_some_and(|(node, upstream)| model.has_other_history_than(node, upstream)) {
        describe_histories(model, name, upstream)
    } else {
        describe_wal_past_fork(model, name, upstream)
    }
}

fn describe_histories(model: Diagnoser, name: &NodeName, upstream: &NodeName) -> String {
    let pair = model.history_pair(name, upstream);
    let last_timeline = |history: &[HistoryEntry]| {
        history
            .last()
            .map_or_else(|| "a history of its own".to_owned(), ToString::to_string)
    };
    match pair.describe_timeline_id_clash() {
        Some(why) => format!("{why}. PostgreSQL compares only timeline numbers and may stream anyway"),
        None => format!(
            "{name} is on {}, and {upstream} on {}",
            last_timeline(&pair.node),
            last_timeline(&pair.source)
        ),
    }
}

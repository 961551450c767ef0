//! Forgets the errors that a sample shows to be over, so that an old cause never explains a new symptom.

use replab_cluster::ModelMut;
use replab_data::log::logged_errors::Activity;
use replab_data::nodes::sample::Sample;
use replab_data::{NodeName, Stamp};

use crate::Diagnoser;
use crate::diagnosis::health::RETRY_MS;
use crate::diagnosis::health::standbys::RECENT_ERROR_MS;

/// Follows a node's new sample; `previous` is the one before.
pub fn forget_resolved_errors(model: &mut ModelMut, name: &NodeName, previous: Option<&Sample>) {
    let Some(node) = model.node(name) else { return };
    let Some(sample) = &node.sample else { return };
    let started_at = node.sample_started_at().unwrap_or(model.shared.now);
    let ms_earlier = |ms: u64| Stamp(started_at.0.saturating_sub(ms * 1_000));

    let has_replayed = previous.is_none_or(|old| old.replayed != sample.replayed);
    let has_stream_error = node.errors.last(Activity::Streaming).is_some();
    let is_streaming = has_stream_error && Diagnoser(model.view()).is_seen_streaming(node);
    let archived = |sample: &Sample| sample.archiver.as_ref().map(|archiver| archiver.archived);
    let has_archived = previous.is_some_and(|old| archived(old) < archived(sample));
    let is_archiving = has_archived || sample.archiver.as_ref().is_none_or(|archiver| archiver.waiting == 0);
    let seen_working = [
        (Activity::Streaming, is_streaming),
        (Activity::Replay, has_replayed),
        (Activity::Archiving, is_archiving),
    ];

    // An error from before the previous sample was about the old `primary_conninfo` or `primary_slot_name`.
    let old_source = previous.and_then(|old| old.setup.as_ref()?.source.as_ref());
    let has_new_source = has_stream_error && old_source.is_some() && old_source != node.source();
    let previous_sample_at = node.previous_position.map(|position| position.sampled_at);

    // A worker that fails is started again, and logs its error again.
    let receiving = node.subscriptions().iter().filter(|row| row.receives);
    let errors = receiving.filter_map(|row| node.last_error_of(row));
    let unrepeated: Vec<_> = errors
        .filter(|error| error.at < ms_earlier(RETRY_MS))
        .cloned()
        .collect();

    let Some(node) = model.node_mut(name) else { return };
    node.errors.on_answer(started_at);
    for (activity, is_working) in seen_working {
        if is_working {
            node.errors.forget(activity, ms_earlier(RECENT_ERROR_MS));
        }
    }
    if has_new_source && let Some(before) = previous_sample_at {
        node.errors.forget(Activity::Streaming, before);
    }
    node.errors.forget_if(|error| unrepeated.contains(error));
}

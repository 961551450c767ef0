//! Follows what samples, logs and listings show of the archive, and enforces its size limit.

use replab_data::NodeName;
use replab_data::archive::segment::Segment;
use replab_data::nodes::sample::Sample;
use replab_data::tone::Tone;

use crate::archive::restorable;
use crate::command::LabCommand;
use crate::effect::{Effect, FollowUp};
use crate::journal::EntryKind;
use crate::{ModelMut, Node};

/// Follows a node's new sample; `before` is the previous one.
pub fn follow_sample(model: &mut ModelMut, name: &NodeName, before: Option<&Sample>) {
    if model.primary.as_ref() == Some(name) && model.has_archive() {
        restorable::record_primary_sample(model);
    }

    let Some(node) = model.node(name) else { return };
    if node.archiver().is_none() && node.archive.is_unused() {
        return;
    }

    let streams_again = node.archive.is_fetching && model.view().is_receiving_stream(node);
    let is_stuck = is_archiver_stuck(node, before);

    let now = model.shared.now;
    let Some(node) = model.node_mut(name) else { return };
    if is_stuck {
        node.archive.waits_since.get_or_insert(now);
    } else {
        node.archive.waits_since = None;
    }
    if streams_again {
        node.archive.is_fetching = false;
    }

    follow_unstored_segment(model, name);
}

/// Whether segments are waiting, and none was archived since the sample `before`.
fn is_archiver_stuck(node: &Node, before: Option<&Sample>) -> bool {
    let (Some(before), Some(sample)) = (before, &node.sample) else {
        return false;
    };

    let archived_count = |sample: &Sample| sample.archiver.as_ref().map(|archiver| archiver.archived);
    // A restart or a promotion starts a new archiver.
    let is_same_archiver = before.start_epoch_us == sample.start_epoch_us && before.role == sample.role;
    let has_waiting_segments = node.archiver().is_some_and(|archiver| archiver.waiting > 0);
    has_waiting_segments && is_same_archiver && archived_count(before) == archived_count(sample)
}

/// Counts a segment that a node has restored from an archive, which only its log shows.
pub fn on_segment_restored(model: &mut ModelMut, name: &NodeName, segment: Segment) {
    let Some(node) = model.node_mut(name) else { return };
    if node.archive.newest_fetched < Some(segment) {
        node.archive.newest_fetched = Some(segment);
        node.archive.fetched += 1;
    }

    let was_fetching = std::mem::replace(&mut node.archive.is_fetching, true);
    if !was_fetching && node.upstream.is_some() {
        model.log(
            EntryKind::WalFromArchive(name.clone()),
            Tone::Plain,
            format!("{name} is getting WAL from the archive, through its restore_command"),
        );
    }
}

/// Notes with which segment the archive began, and enforces its limit.
pub fn check_store(model: &mut ModelMut) -> FollowUp {
    if model.archive.is_unused() || model.shared.is_resetting() {
        return FollowUp::default();
    }

    let oldest = model.archive.store.ranges().map(|(first, _)| first.number).min();
    // The first segment stays on record after it has been removed, until the archive is empty.
    if oldest.is_none() || model.archive.began_with.is_none() {
        model.archive.began_with = oldest;
    }
    enforce_limit(model)
}

/// Notes a segment that an `archive_command` has reported as archived, and that isn't in the lab's archive.
/// A listing may just be late, so the note keeps its time until that segment or the latest one is listed.
fn follow_unstored_segment(model: &mut ModelMut, name: &NodeName) {
    let now = model.shared.now;
    let store = &model.group.archive.store;
    let archiver = model.node(name).and_then(Node::archiver);
    let claimed = archiver.and_then(|archiver| archiver.last_segment);
    let unstored = claimed.filter(|segment| !store.contains(*segment) && !store.lost.contains(segment));
    let has_noted_segment_arrived = model
        .node(name)
        .and_then(|node| node.archive.unstored)
        .is_some_and(|(segment, _)| store.contains(segment));

    let Some(node) = model.node_mut(name) else { return };
    if unstored.is_none() || has_noted_segment_arrived {
        node.archive.unstored = None;
    }
    if let Some(segment) = unstored {
        node.archive.unstored.get_or_insert((segment, now));
    }
}

/// Makes archiving fail when the store becomes full, and succeed again when it has space.
fn enforce_limit(model: &mut ModelMut) -> FollowUp {
    let is_full = model.view().why_store_is_full().is_some();
    let was_full = std::mem::replace(&mut model.archive.is_full, is_full);
    if is_full == was_full {
        return FollowUp::default();
    }

    let mut follow_up = FollowUp {
        effects: vec![Effect::StoreFull(is_full)],
        command: None,
    };
    let archiver = model.primary_node().and_then(Node::archiver);
    let has_timeout = archiver.is_some_and(|archiver| archiver.has_timeout);
    if is_full && model.heartbeat && has_timeout {
        model.log(
            EntryKind::HeartbeatTurnedOff,
            Tone::Warn,
            "with archive_timeout the heartbeat alone would fill the disk, so it was turned off",
        );
        follow_up.command = Some(LabCommand::Heartbeat(false).into());
    }
    follow_up
}

//! Follows samples, logs and listings, and reports what they show of the archive: in the journal once, and as warnings
//! while it lasts.

use serde::{Deserialize, Serialize};

use crate::cluster::archive::archiver::{ArchiverState, BEHIND_FILES, CommandKind};
use crate::cluster::archive::listing::Hole;
use crate::cluster::archive::restorable;
use crate::cluster::archive::segment::Segment;
use crate::cluster::command::LabCommand;
use crate::cluster::journal::{EntryKind, Tone};
use crate::cluster::messages::{Effect, FollowUp};
use crate::cluster::nodes::sample::Sample;
use crate::vocabulary::text::{count_with_noun, format_bytes, singular_or_plural};
use crate::{Group, Model, ModelMut, Node, NodeName};

/// A backlog is reported again each time that it has grown by this factor.
const GROWTH_FACTOR: u64 = 4;
/// A listing of the store shows an archived segment within this time.
const LISTED_WITHIN_MS: u64 = 4_000;

/// What the journal last reported about the archive's contents.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct ReportedArchive {
    /// The first segment of each hole.
    holes: Vec<Segment>,
    /// The timeline whose missing history file ends a restore.
    missing_history: Option<u32>,
    foreign_timeline: Option<u32>,
    /// The number of the segment with which the archive began.
    began_with: Option<u64>,
}

/// Follows a node's new sample; `before` is the previous one.
pub(crate) fn follow_sample(model: &mut ModelMut, name: &NodeName, before: Option<&Sample>) {
    if model.primary.as_ref() == Some(name) && model.has_archive() {
        restorable::record_primary_sample(model);
    }

    let Some(node) = model.node(name) else { return };
    if node.archiver().is_none() && node.archive.is_unused() {
        return;
    }

    let streams_again = node.archive.is_fetching && model.view().is_receiving_stream(node);
    let counters = |sample: &Sample| {
        (
            sample.start_epoch_us,
            sample.role,
            sample.archiver.as_ref().map(|a| a.archived),
        )
    };
    let is_stuck = node.archiver().is_some_and(|archiver| archiver.waiting > 0)
        && before.map(counters) == node.sample.as_ref().map(counters);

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

    if let Some((tone, text)) = describe_archiver_change(node) {
        model.log(EntryKind::Archiver(name.clone()), tone, text);
    }
    report_unstored_segment(model, name);
}

/// The journal's sentence about a node's archiver, if its state has changed or its backlog has grown. The node
/// remembers what was reported.
fn describe_archiver_change(node: &mut Node) -> Option<(Tone, String)> {
    let state = node.archiver_state()?;
    let name = node.name.clone();
    if !state.is_warning() {
        let was_reported = node.archive.reported.take().is_some();
        let has_recovered = was_reported && state == ArchiverState::Working;
        return has_recovered.then(|| (Tone::Good, format!("{name} archives again")));
    }

    let archiver = node.archiver()?.clone();
    if let Some((reported_state, reported_files)) = node.archive.reported
        && (reported_state == state || state == ArchiverState::Behind)
        && archiver.waiting < (reported_files * GROWTH_FACTOR).max(BEHIND_FILES)
    {
        return None;
    }

    node.archive.reported = Some((state, archiver.waiting));
    let kept = format!(
        "its pg_wal grows, and keeps {} that the archive lacks",
        format_bytes(archiver.waiting_bytes)
    );
    Some(match (state, archiver.failing_file) {
        (ArchiverState::Failing, Some(file)) => (
            Tone::Bad,
            format!("{name} can't archive {file}: {kept}. Commits continue; the log of {name} says why"),
        ),
        (ArchiverState::Stalled, _) => (
            Tone::Warn,
            format!(
                "archiving on {name} is stalled: {kept}. Check whether archive_command is empty, hangs or isn't found"
            ),
        ),
        _ => (Tone::Warn, format!("{name} writes WAL faster than it archives: {kept}")),
    })
}

/// Counts a segment that a node has restored from an archive, which only its log shows.
pub(crate) fn on_segment_restored(model: &mut ModelMut, name: &NodeName, segment: Segment) {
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
            format!("{name} gets WAL from the archive, by its restore_command"),
        );
    }
}

/// Reports what has changed in the store, and enforces its limit.
pub(crate) fn check_store(model: &mut ModelMut) -> FollowUp {
    if model.archive.is_unused() || model.shared.is_resetting() {
        return FollowUp::default();
    }

    let oldest = model.archive.store.ranges().map(|(first, _)| first.number).min();
    if oldest.is_none() || model.archive.reported.began_with.is_none() {
        model.archive.reported.began_with = oldest;
    }
    report_holes(model);
    report_missing_history(model);

    let foreign = model.view().foreign_archive_timeline();
    let reported = std::mem::replace(&mut model.archive.reported.foreign_timeline, foreign);
    if let Some(id) = foreign
        && reported != foreign
    {
        let text = format!(
            "the archive has a timeline {id} that isn't the primary's. A restore follows the newest timeline, unless \
             recovery_target_timeline names another"
        );
        model.log(EntryKind::ForeignArchiveTimeline, Tone::Warn, text);
    }

    enforce_limit(model)
}

fn report_holes(model: &mut ModelMut) {
    let holes = model.unplanned_holes();
    let known = std::mem::replace(
        &mut model.archive.reported.holes,
        holes.iter().map(|hole| hole.first).collect(),
    );
    for Hole { first, count } in holes.iter().filter(|hole| !known.contains(&hole.first)) {
        let text = format!(
            "the archive has a hole: {} {} missing, from {first} on. A restore stops there without an error: take a new \
             base backup",
            count_with_noun(*count, "segment"),
            singular_or_plural(*count, "is", "are")
        );
        model.log(EntryKind::ArchiveHole, Tone::Bad, text);
    }

    if !known.is_empty() && model.archive.store.holes().is_empty() {
        model.log(EntryKind::ArchiveHole, Tone::Good, "the archive has no hole any more");
    }
}

fn report_missing_history(model: &mut ModelMut) {
    // Mostly there is one timeline, and nothing to search.
    let has_several = model.archive.store.timelines.len() > 1;
    let restorable = if has_several { model.restorable() } else { None };
    let missing = restorable.and_then(|restorable| restorable.missing_history);
    let reported = std::mem::replace(&mut model.archive.reported.missing_history, missing);
    if let Some(id) = missing
        && reported != missing
    {
        let text = restorable::describe_missing_history(model.group, id);
        model.log(EntryKind::HistoryFileMissing, Tone::Bad, text);
    }
}

/// Reports an `archive_command` that succeeds, although its segments don't arrive in the lab's archive.
fn report_unstored_segment(model: &mut ModelMut, name: &NodeName) {
    let now = model.shared.now;
    let store = &model.group.archive.store;
    let archiver = model.node(name).and_then(Node::archiver);
    let claimed = archiver.and_then(|archiver| archiver.last_segment);
    let unstored = claimed.filter(|segment| !store.contains(*segment) && !store.lost.contains(segment));
    let was_checked_segment_stored = model
        .node(name)
        .and_then(|node| node.archive.unstored)
        .is_some_and(|(segment, _)| store.contains(segment));

    let Some(node) = model.node_mut(name) else { return };
    if unstored.is_none() || was_checked_segment_stored {
        node.archive.unstored = None;
        node.archive.stores_nothing = false;
    }

    let Some(segment) = unstored else { return };
    let (segment, since) = *node.archive.unstored.get_or_insert((segment, now));
    if now.ms_since(since) < LISTED_WITHIN_MS || std::mem::replace(&mut node.archive.stores_nothing, true) {
        return;
    }

    let text = format!(
        "the archive_command of {name} has reported success for {segment}, and the lab's archive has no such file. PostgreSQL removes \
         what it takes for archived: unless the command stores it elsewhere, that WAL is lost"
    );
    model.log(EntryKind::SegmentNotStored, Tone::Bad, text);
}

/// Makes archiving fail when the store becomes full, and succeed again when it has space.
fn enforce_limit(model: &mut ModelMut) -> FollowUp {
    let why = model.view().why_store_is_full();
    let is_full = why.is_some();
    let was_full = std::mem::replace(&mut model.archive.is_full, is_full);
    if is_full == was_full {
        return FollowUp::default();
    }

    let mut follow_up = FollowUp {
        effects: vec![Effect::StoreFull(is_full)],
        command: None,
    };
    let Some(why) = why else {
        model.log(EntryKind::ArchiveSpace, Tone::Good, "the archive has space again");
        return follow_up;
    };

    model.log(
        EntryKind::ArchiveSpace,
        Tone::Bad,
        format!("the archive is full, so archiving fails: {why}"),
    );

    let archiver = model.primary_node().and_then(Node::archiver);
    let has_timeout = archiver.is_some_and(|archiver| archiver.has_timeout);
    if model.heartbeat && has_timeout {
        model.log(
            EntryKind::HeartbeatTurnedOff,
            Tone::Warn,
            "with archive_timeout the heartbeat alone would fill the disk: it is turned off",
        );
        follow_up.command = Some(LabCommand::Heartbeat(false).into());
    }
    follow_up
}

impl Group {
    /// The holes to warn of. Those that `archive lose` made are left out, because they are shown as faults. So are gaps
    /// before the segment with which the archive began: a checkpoint archives the segments from before `archive_mode`
    /// was on, oldest first, when it is about to remove them.
    fn unplanned_holes(&self) -> Vec<Hole> {
        let store = &self.archive.store;
        let is_lost = |Hole { first, count }: &Hole| {
            (first.number..first.number + count).all(|number| store.lost.contains(&Segment { number, ..*first }))
        };
        let is_older = |hole: &Hole| Some(hole.first.number + hole.count) <= self.archive.reported.began_with;

        store
            .holes()
            .into_iter()
            .filter(|hole| !is_lost(hole) && !is_older(hole))
            .collect()
    }
}

impl Model<'_> {
    /// The archive's newest timeline, if it is newer than the primary's, or another one with the same number.
    pub(crate) fn foreign_archive_timeline(self) -> Option<u32> {
        let (&id, newest) = self.archive.store.timelines.last_key_value()?;
        let fork = newest.history.last()?.1;

        // The history file of a promotion may be archived before a sample shows the promotion.
        if self.active_handover().is_some() || self.seen_promotion.is_some() {
            return None;
        }

        let primary = self.primary_node().filter(|node| node.accepts_writes())?;
        let primary_timeline = primary.sample.as_ref()?.timeline;
        let primary_fork = primary.setup()?.fork;
        let is_foreign = id > primary_timeline || (id == primary_timeline && primary_fork != Some(fork));
        is_foreign.then_some(id)
    }

    /// What is wrong with archiving now, besides injected faults: short texts for the header.
    pub fn archive_warnings(self) -> Vec<String> {
        let node_warning = |node: &Node| {
            let state = node.archiver_state().filter(|state| state.is_warning())?;
            let archiver = node.archiver()?;
            let name = &node.name;
            let kept = format_bytes(archiver.waiting_bytes);
            Some(match (archiver.command, state) {
                (CommandKind::Broken, _) => format!("pg_wal of {name} +{kept}"),
                (_, ArchiverState::Failing) => format!("{name} can't archive: pg_wal +{kept}"),
                _ => format!("archiving on {name} is {state}: pg_wal +{kept}"),
            })
        };

        let mut warnings = Vec::new();
        if self.archive.is_full {
            warnings.push("the archive is full".to_owned());
        }
        warnings.extend(self.nodes.iter().filter_map(node_warning));

        // After a new base backup, a hole no longer stops a restore of the latest state.
        let has_hole = !self.archive.reported.holes.is_empty();
        if has_hole && self.restorable().is_none_or(|restorable| restorable.ends_at_hole) {
            warnings.push("hole in the archive".to_owned());
        }

        if let Some(id) = self.archive.reported.missing_history {
            warnings.push(format!("the archive lacks {id:08X}.history"));
        }

        let storing_nothing = self.nodes.iter().filter(|node| node.archive.stores_nothing);
        warnings.extend(storing_nothing.map(|node| format!("the archive gets nothing from {}", node.name)));

        if let Some(id) = self.archive.reported.foreign_timeline {
            warnings.push(format!("foreign timeline {id} in the archive"));
        }
        warnings
    }

    /// What to know of the archive when the servers keep running without the lab. `store` is its path, as they see it.
    pub fn describe_kept_archive(self, store: &str) -> Vec<String> {
        let mut lines = Vec::new();
        if self.has_archive() || !self.archive.store.backups.is_empty() {
            lines.push(format!(
                "the servers have the archive and the backups in {store}; nothing limits their size from now on"
            ));
        }

        let is_broken = |node: &&Node| node.archive_command() == Some(CommandKind::Broken);
        let still_fails = |node: &Node| {
            format!(
                "{} still can't archive, so its pg_wal grows: correct the directory in its archive_command",
                node.name
            )
        };
        lines.extend(self.nodes.iter().filter(is_broken).map(still_fails));

        if self.archive.is_full {
            lines.push(format!(
                "the archive is full, so pg_wal grows: remove {store}/wal/.full to continue archiving"
            ));
        }
        lines
    }

    /// The archive's contents and how far they restore, in a sentence.
    pub(crate) fn describe_archive(self) -> String {
        let store = &self.archive.store;
        let contents = format!(
            "the archive has {} and there {} {}, together {} of {}",
            count_with_noun(store.segment_count(), "segment"),
            singular_or_plural(store.backups.len() as u64, "is", "are"),
            count_with_noun(store.backups.len() as u64, "base backup"),
            format_bytes(store.total_bytes()),
            format_bytes(self.archive.limit_bytes())
        );

        match self.restorable() {
            Some(restorable) => format!("{}; {contents}", restorable.describe()),
            None => contents,
        }
    }
}

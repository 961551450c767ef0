//! What the archive's contents mean for the cluster, and their description.

use replab_data::archive::CommandKind;
use replab_data::archive::listing::Hole;
use replab_data::archive::segment::Segment;
use replab_data::text::{count_with_noun, format_bytes, singular_or_plural};

use crate::{Group, Model, Node};

impl Group {
    /// The holes to warn of. Those that `archive lose` made are left out, because they are shown as faults. So are gaps
    /// before the segment with which the archive began: a checkpoint archives the segments from before `archive_mode`
    /// was on, oldest first, when it is about to remove them.
    pub fn unplanned_holes(&self) -> Vec<Hole> {
        let store = &self.archive.store;
        let is_lost = |Hole { first, count }: &Hole| {
            (first.number..first.number + count).all(|number| store.lost.contains(&Segment { number, ..*first }))
        };
        let is_older = |hole: &Hole| Some(hole.first.number + hole.count) <= self.archive.began_with;

        store
            .holes()
            .into_iter()
            .filter(|hole| !is_lost(hole) && !is_older(hole))
            .collect()
    }
}

impl Model<'_> {
    /// The archive's newest timeline, if it is newer than the primary's, or another one with the same number.
    pub fn foreign_archive_timeline(self) -> Option<u32> {
        let (&id, newest) = self.archive.store.timelines.last_key_value()?;
        let fork = newest.history.last()?.1;

        // The history file of a promotion may be archived before a sample shows the promotion.
        if self.active_handover().is_some() || self.seen_promotion.is_some() {
            return None;
        }

        // While the primary is down, a server that archives this timeline may be meant to replace it.
        let primary = self.primary_node().filter(|node| node.is_primary())?;
        let is_on_it = |node: &Node| node.sample.as_ref().is_some_and(|sample| sample.timeline == id);
        let is_successor = |node: &Node| node.is_running() && is_on_it(node) && node.archiver().is_some();
        let is_away = primary.is_down() && !self.nodes.iter().any(is_successor);
        if !primary.accepts_writes() && !is_away {
            return None;
        }

        let primary_timeline = primary.sample.as_ref()?.timeline;
        let primary_fork = primary.setup()?.fork;
        let is_foreign = id > primary_timeline || (id == primary_timeline && primary_fork != Some(fork));
        is_foreign.then_some(id)
    }

    /// What to know of the archive when the servers keep running without the lab. `store` is its path, as they see it.
    pub fn describe_kept_archive(self, store: &str) -> Vec<String> {
        let mut lines = Vec::new();
        if self.has_archive() || !self.archive.store.backups.is_empty() {
            lines.push(format!(
                "the servers keep the archive and the backups in {store}; nothing limits their size from now on"
            ));
        }

        let is_broken = |node: &&Node| node.archive_command() == Some(CommandKind::Broken);
        let still_fails = |node: &Node| {
            format!(
                "{} still can't archive, so its pg_wal is growing: correct the directory in its archive_command",
                node.name
            )
        };
        lines.extend(self.nodes.iter().filter(is_broken).map(still_fails));

        if self.archive.is_full {
            lines.push(format!(
                "the archive is full, so pg_wal is growing: remove {store}/wal/.full to continue archiving"
            ));
        }
        lines
    }

    /// The archive's contents and how far they restore, in a sentence.
    pub fn describe_archive(self) -> String {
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

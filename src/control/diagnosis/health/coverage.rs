//! Does the archive have all WAL that was written since the last backup, whatever the archiver claims? And would it
//! after a failover?

use replab_cluster::Node;
use replab_cluster::symptom::Symptom;
use replab_data::archive::ArchiveMode;
use replab_data::archive::segment::{SEGMENT_BYTES, Segment};
use replab_data::log::cause_name::CauseName;
use replab_data::nodes::sample::SenderRow;
use replab_data::text::count_with_noun;

use crate::Diagnoser;
use crate::diagnosis::analysis::explained;
use crate::diagnosis::findings::{ArchiveCause, Cause, Finding, Subject};

const MODE_IS_OFF: &str = "archive_mode = off";

impl<'a> Diagnoser<'a> {
    /// Adds nothing if another finding about the archive says why WAL is missing.
    pub(super) fn check_archive_coverage(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        if !self.has_archive() || found.iter().any(|finding| finding.symptom.is_about_archive()) {
            return;
        }

        if self.primary.as_ref() == Some(&node.name) && node.accepts_writes() {
            match &self.archive.store.error {
                Some(why) => {
                    let text = "The archive can't be listed, so the lab can't tell how far a restore would get.";
                    let analysis = explained(CauseName::ArchiveUnreadable, text).with_evidence([why]);
                    found.push(Finding::new(node, Symptom::ArchiveUnchecked, analysis.into()));
                }
                None => found.extend(self.end_of_archive(node)),
            }
        } else if node.is_standby() && node.is_responding() && self.would_stop_archiving(node) {
            let text = "If it is promoted, a restore will miss everything that is written from then on. Give it archive_mode = on \
                        and the primary's archive_command now, because that needs a restart.";
            let analysis = explained(CauseName::ArchiveModeOff, text).with_evidence([MODE_IS_OFF]);
            found.push(Finding::new(node, Symptom::WouldNotArchive, analysis.into()));
        }
    }

    fn would_stop_archiving(self, standby: &Node) -> bool {
        standby.archive_mode().is_off() && self.primary_node().and_then(Node::archiver).is_some()
    }

    fn end_of_archive(self, primary: &'a Node) -> Option<Finding<'a>> {
        let restorable = self.restorable()?;
        let end = restorable.end;
        let finished = Segment::number_at(primary.sample.as_ref()?.wal).saturating_sub(end.number);
        let waiting = primary
            .archiver()
            .map_or(0, |archiver| archiver.waiting_bytes / SEGMENT_BYTES);
        let missing = finished.saturating_sub(waiting);

        let cause = if self.archive.store.lost.contains(&end) {
            Cause::Archive(ArchiveCause::LostSegment)
        } else if primary.archive_mode().is_off() {
            let was_archiving = !self.archive.store.timelines.is_empty();
            if !was_archiving || (missing == 0 && self.has_other_archiver(primary)) {
                return None;
            }
            let text = "Archiving is switched off there, so no error is logged. Set archive_mode = on and an archive_command, and \
                        restart it. Then take a new base backup, because the archive will have a gap.";
            explained(CauseName::ArchiveModeOff, text)
                .with_evidence([MODE_IS_OFF.to_owned(), restorable.describe()])
                .into()
        } else if missing > 0 && restorable.backup.is_some() {
            let text = format!(
                "A restore would stop at {end}: the archive has no complete file of that name, and the archiver isn't going to \
                 store it. Copy the missing WAL from a server that still has it in pg_wal, or take a new base backup."
            );
            let count = format!(
                "neither archived nor waiting: {}",
                count_with_noun(missing, "finished segment")
            );
            explained(CauseName::SegmentsMissing, text)
                .with_evidence([count, restorable.describe()])
                .into()
        } else {
            return None;
        };

        // A listing is always a little behind. With the segment as its subject, the finding counts only if the end stands still.
        Some(Finding::new(primary, Symptom::ArchiveEnds, cause).about(Subject::Segment(end)))
    }

    /// Whether a standby, or a receiver such as `pg_receivewal`, may be storing the primary's WAL.
    fn has_other_archiver(self, primary: &Node) -> bool {
        let archives = |node: &Node| node.is_responding() && node.archive_mode() == ArchiveMode::Always;
        let only_stores_wal = |row: &SenderRow| {
            let mut slots = primary.sample.iter().flat_map(|sample| &sample.slots);
            let is_logical = slots.any(|slot| slot.logical && slot.pid == Some(row.pid));
            row.write.is_some() && row.replay.is_none() && !is_logical
        };
        self.nodes.iter().any(archives) || primary.senders().any(only_stores_wal)
    }
}

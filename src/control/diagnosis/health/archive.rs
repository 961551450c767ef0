//! Does the archiver keep up, and could we restore, from the last backup up to now?

use replab_cluster::Node;
use replab_cluster::archive::archiver::ArchiverState;
use replab_cluster::archive::restorable::describe_missing_history;
use replab_cluster::command::{ArchiveCommand, Command};
use replab_cluster::nodes::progress::Inspections;
use replab_cluster::symptom::Symptom;
use replab_data::archive::CommandKind;
use replab_data::archive::listing::Hole;
use replab_data::log::cause_name::CauseName;
use replab_data::log::logged_errors::{Activity, LoggedError};
use replab_data::nodes::inspection::WaitKind;
use replab_data::text::{capitalize, count_with_noun, singular_or_plural};

use super::RETRY_MS;
use crate::Diagnoser;
use crate::diagnosis::analysis::{Analysis, explained};
use crate::diagnosis::findings::{ArchiveCause, Cause, Finding};

impl<'a> Diagnoser<'a> {
    pub(super) fn check_archiver(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        let mut add = |symptom, cause| found.push(Finding::new(node, symptom, cause));
        if let Some(cause) = self.why_not_archiving(node) {
            add(Symptom::NotArchiving, cause);
        } else if self.archive.is_full && self.primary.as_ref() == Some(&node.name) {
            add(Symptom::ArchiveFull, Cause::Archive(ArchiveCause::Full));
        } else if node.archiver_state() == Some(ArchiverState::Behind) {
            let text = "It is writing WAL faster than archive_command can store it, so pg_wal is growing, and a \
                        restore would miss the newest writes.";
            add(
                Symptom::ArchiverBehind,
                explained(CauseName::ArchiverSlow, text)
                    .with_evidence(describe_archiver(node))
                    .into(),
            );
        }

        if node.unstored_segment(self.shared.now).is_some() && self.archive.store.error.is_none() {
            add(Symptom::NotStored, self.explain_unstored_segment(node).into());
        }
    }

    /// None if the node archives, or has nothing to archive.
    fn why_not_archiving(self, node: &'a Node) -> Option<Cause<'a>> {
        // `pg_stat_archiver` doesn't count a failure that ends the archiver.
        let error = node.errors.last(Activity::Archiving);
        let has_ended = error.is_some_and(LoggedError::is_fatal) && node.archiver()?.waiting > 0;
        if !has_ended && !matches!(node.archiver_state()?, ArchiverState::Failing | ArchiverState::Stalled) {
            return None;
        }

        let mut waits = node.inspections().into_iter().flat_map(Inspections::lasting_waits);
        // A command that takes seconds to fail is seen running too.
        let has_just_failed = error.is_some_and(|error| self.shared.now.ms_since(error.at) < RETRY_MS);
        let wait = waits.find(|wait| wait.kind == WaitKind::ArchiveCommand && !has_just_failed);
        Some(match (node.archive_command()?, wait) {
            (CommandKind::Broken, _) => Cause::Archive(ArchiveCause::BrokenCommand),
            (CommandKind::Lab, _) if self.archive.is_full => Cause::Archive(ArchiveCause::Full),
            (CommandKind::Lab | CommandKind::Other, Some(wait)) => Cause::Wait(wait),
            (CommandKind::Lab | CommandKind::Other, None) => error.map_or(Cause::Unknown, Cause::Logged),
        })
    }

    /// The archive is checked for the primary even while that is down, because that is when it is needed.
    pub(super) fn check_restore(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        if self.primary.as_ref() == Some(&node.name)
            && let Some(cause) = self.restore_obstacle()
        {
            found.push(Finding::new(node, Symptom::CannotRestore, Cause::Archive(cause)));
        }

        if node.is_restored && self.restored_writes(node).is_some_and(|writes| writes.missing > 0) {
            found.push(Finding::new(
                node,
                Symptom::RestoreIncomplete,
                self.explain_incomplete_restore(node).into(),
            ));
        }
    }

    /// Why a restore with the default settings wouldn't get to the end of the primary's archived WAL.
    fn restore_obstacle(self) -> Option<ArchiveCause> {
        let store = &self.archive.store;
        if store.timelines.is_empty() {
            return None;
        }
        if let Some(id) = self.foreign_archive_timeline() {
            return Some(ArchiveCause::ForeignTimeline(id));
        }

        let restorable = self.restorable();
        if let Some(restorable) = &restorable {
            if let Some(id) = restorable.missing_history {
                return Some(ArchiveCause::MissingHistory(id));
            }
            // After a new base backup, a hole no longer stops a restore of the latest state.
            if !restorable.ends_at_hole {
                return None;
            }
            if store.lost.contains(&restorable.end) {
                return Some(ArchiveCause::LostSegment);
            }
        }

        let has_backup = restorable.is_some_and(|restorable| restorable.backup.is_some());
        (has_backup || !self.unplanned_holes().is_empty()).then_some(ArchiveCause::Hole)
    }

    pub(in crate::diagnosis) fn explain_archive(self, node: &Node, cause: ArchiveCause) -> Analysis {
        let reach = self.restorable().map(|restorable| restorable.describe());
        let with_reach = |analysis| Analysis {
            evidence: Vec::from_iter(reach.clone()),
            ..analysis
        };

        match cause {
            ArchiveCause::BrokenCommand => {
                let text = "`archive fail` has broken its archive_command. Commits continue, and pg_wal keeps the WAL \
                            that hasn't been archived.";
                explained(CauseName::ArchiveFault, text)
                    .quoting(node.errors.last(Activity::Archiving))
                    .fixed_by(self, ArchiveCommand::HealNode(node.name.clone()))
            }
            ArchiveCause::LostSegment => Analysis {
                lab_command: Some(Command::HEAL),
                ..with_reach(explained(
                    CauseName::ArchiveFault,
                    "`archive lose` has taken a segment out of the archive.",
                ))
            },
            ArchiveCause::Full => {
                let why = self.why_store_is_full().unwrap_or_default();
                explained(
                    CauseName::ArchiveFull,
                    format!("No more WAL can be stored, because {why}."),
                )
            }
            ArchiveCause::Hole => with_reach(explained(CauseName::ArchiveHole, self.describe_hole())),
            ArchiveCause::MissingHistory(id) => {
                let text = capitalize(&describe_missing_history(self.group, id)) + ".";
                with_reach(explained(CauseName::HistoryFileMissing, text))
            }
            ArchiveCause::ForeignTimeline(id) => explained(
                CauseName::ForeignTimeline,
                format!(
                    "The archive has a timeline {id} that isn't the primary's: a restored copy or another promoted server has \
                     archived it. A restore follows the newest timeline, unless recovery_target_timeline names another."
                ),
            ),
        }
    }

    fn describe_hole(self) -> String {
        let end = self.restorable().map(|restorable| restorable.end);
        let holes = self.archive.store.holes();
        let hole = holes.iter().find(|hole| end.is_none_or(|end| hole.first == end));
        let missing = match (hole, end) {
            (Some(Hole { first, count }), _) => format!(
                "{} {} missing, starting at {first}",
                count_with_noun(*count, "segment"),
                singular_or_plural(*count, "is", "are")
            ),
            (None, Some(end)) => format!("{end} is missing"),
            (None, None) => "segments are missing".to_owned(),
        };
        format!(
            "The archive has a hole: {missing}. A restore stops there without an error. Copy the missing WAL from a server \
             that still has it in pg_wal, or take a new base backup."
        )
    }

    /// Explains a restored copy that lacks writes from before its target.
    fn explain_incomplete_restore(self, node: &Node) -> Analysis {
        let missing = self.restored_writes(node).map_or(0, |writes| writes.missing);
        // The timeline that it has begun itself can't have misled it.
        let own = node.history.and_then(|index| self.timelines.get(index));
        let own = own.filter(|timeline| timeline.node == node.name);
        let obstacle = self
            .restore_obstacle()
            .filter(|obstacle| own.is_none_or(|own| *obstacle != ArchiveCause::ForeignTimeline(own.id)));
        let (cause, why) = match obstacle {
            Some(ArchiveCause::ForeignTimeline(id)) => (
                CauseName::ForeignTimeline,
                format!("The archive has a timeline {id} that isn't the primary's, and a restore follows the newest one."),
            ),
            Some(ArchiveCause::MissingHistory(id)) => (
                CauseName::HistoryFileMissing,
                format!("The archive is missing {id:08X}.history, so recovery didn't find the later timelines."),
            ),
            Some(_) => (CauseName::ArchiveHole, "The archive has a hole, and recovery stopped there.".to_owned()),
            None if self.primary_node().is_some_and(|primary| primary.archive_mode().is_off()) => (
                CauseName::ArchiveModeOff,
                "The primary has archive_mode = off, so its WAL never reached the archive.".to_owned(),
            ),
            None if self.primary_changes.iter().any(|change| self.loss_of(change).is_lost()) => (
                CauseName::LostInFailover,
                "A failover has lost writes, and a restore follows only one side of the fork. The result of `restore` \
                 in the journal says how to follow the other."
                    .to_owned(),
            ),
            None => (
                CauseName::NotArchived,
                "Recovery stopped at the end of the WAL in the archive. A segment is archived only when it is full, or \
                 after a WAL switch."
                    .to_owned(),
            ),
        };
        let writes = count_with_noun(missing, "acknowledged write");
        explained(
            cause,
            format!("The restore finished without an error, but is missing {writes}. {why}"),
        )
        .with_evidence(node.errors.command_output())
    }

    fn explain_unstored_segment(self, node: &Node) -> Analysis {
        let segment = node.unstored_segment(self.shared.now);
        let text = format!(
            "Its archive_command reported success for {}, but the lab's archive has no such file. PostgreSQL removes \
             WAL that it believes is archived: unless the command stores it elsewhere, that WAL is lost.",
            segment.map_or_default(|segment| segment.to_string())
        );
        explained(CauseName::SegmentNotStored, text).with_evidence(describe_archiver(node))
    }
}

/// Finds a broken `archive_command` that hasn't failed yet.
pub(super) fn check_unused_command<'a>(node: &'a Node, found: &mut Vec<Finding<'a>>) {
    let cause = Cause::Archive(ArchiveCause::BrokenCommand);
    if node.archive_command() == Some(CommandKind::Broken) && found.iter().all(|finding| finding.cause != cause) {
        found.push(Finding::new(node, Symptom::ArchiveWillFail, cause));
    }
}

/// Says what was observed of an archiver whose symptom nothing explains.
pub(in crate::diagnosis) fn explain_unknown_cause(node: &Node) -> Analysis {
    let text = match node.archiver().and_then(|archiver| archiver.failing_file.as_ref()) {
        Some(file) => {
            format!("pg_stat_archiver shows that archive_command has failed for {file}, but the log doesn't say why.")
        }
        None => "Segments are waiting to be archived, but its log shows no error. Its archive_command may be empty or \
            hanging."
            .to_owned(),
    };
    explained(CauseName::Unknown, text).with_evidence(describe_archiver(node))
}

fn describe_archiver(node: &Node) -> Option<String> {
    let archiver = node.archiver()?;
    Some(format!(
        "archived_count = {}, failed_count = {}, .ready files: {}",
        archiver.archived, archiver.failed, archiver.waiting
    ))
}

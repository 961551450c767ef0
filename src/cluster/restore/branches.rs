//! The histories that a restore can follow. After a failover there are two: the primary's, and the branch that the old
//! primary wrote beyond the fork. The archive may have both, and PostgreSQL follows the newest timeline by default.

use replab_data::archive::segment::Segment;
use replab_data::failover::histories::HistoryEntry;
use replab_data::restore::target::{RestoreRequest, Target, TargetTimeline};
use replab_data::{Lsn, NodeName, Stamp};

use crate::Group;

/// A timeline of the primary's history, from the point where a failover left it.
#[derive(Clone, Debug)]
struct AbandonedBranch<'a> {
    entry: &'a HistoryEntry,
    /// The timeline that replaced it.
    successor: &'a HistoryEntry,
    fork: Lsn,
}

/// Whether a history has all WAL of a backup, from its first segment to its end.
fn has_backup(history: &[HistoryEntry], start: Segment, end: Lsn) -> bool {
    let Some(at) = history.iter().position(|entry| entry.id == start.timeline) else {
        return false;
    };
    let fork = history.get(at + 1).and_then(|next| next.fork);
    fork.is_none_or(|fork| Segment::start_of(start.number) < fork && end <= fork)
}

impl Group {
    pub(crate) fn primary_history(&self) -> Vec<HistoryEntry> {
        self.primary_node().map_or_default(|node| self.history_of(node))
    }

    /// The names of the backups from which recovery can follow a history, each with its first segment; the newest last.
    pub(crate) fn backups_in(&self, history: &[HistoryEntry]) -> Vec<(&str, Segment)> {
        let mut backups = Vec::new();
        for backup in self.recovery.available_backups() {
            let start = Segment {
                timeline: backup.contents.timeline,
                number: Segment::number_at(backup.contents.start),
            };
            backups.push((backup.name.as_str(), start, backup.contents.end));
        }

        // A backup that was taken by hand may have a name that `restore` doesn't accept.
        for (name, stored) in &self.archive.store.backups {
            if let Some(start) = stored.start
                && backups.iter().all(|(known, ..)| known != name)
            {
                backups.push((name, start, Segment::start_of(start.number)));
            }
        }

        backups.retain(|(_, start, end)| has_backup(history, *start, *end));
        backups.sort_by_key(|(_, start, _)| start.number);
        backups.into_iter().map(|(name, start, _)| (name, start)).collect()
    }

    /// The history that a restore is meant to follow; empty if that is up to the backup.
    pub(super) fn history_to_restore(&self, timeline: TargetTimeline) -> Vec<HistoryEntry> {
        let mut history = self.primary_history();
        let length = match timeline {
            TargetTimeline::Latest => history.len(),
            TargetTimeline::Current => 0,
            TargetTimeline::Number(id) => history.iter().position(|entry| entry.id == id).map_or(0, |at| at + 1),
        };
        history.truncate(length);
        history
    }

    /// For each abandoned branch that may have the target of a restore: that it exists, and the command that follows it.
    /// `at` is the target's time, if it is one.
    pub(crate) fn describe_abandoned_branches(&self, request: &RestoreRequest, at: Option<Stamp>) -> Vec<String> {
        let history = self.primary_history();
        let followed = self.history_to_restore(request.timeline).len();
        let mut sentences = Vec::new();
        for pair in history[..followed].windows(2).rev() {
            let [entry, successor] = pair else { continue };
            let Some(fork) = successor.fork else { continue };
            let branch = AbandonedBranch { entry, successor, fork };
            if !self.is_after_switchover(&branch) && self.may_have_target(&branch, &request.target, at) {
                sentences.push(self.describe_branch(&branch, request));
            }
        }
        sentences
    }

    /// Whether the target is a restore point that is known to be on an abandoned branch, so that no further WAL of the
    /// primary can lead to it. A time or a position is reached on any branch that gets far enough.
    pub(crate) fn is_target_only_on_abandoned_branch(&self, request: &RestoreRequest, at: Option<Stamp>) -> bool {
        let is_known_point =
            matches!(&request.target, Target::Point(name) if self.recovery.point(name.as_str()).is_some());
        is_known_point && !self.describe_abandoned_branches(request, at).is_empty()
    }

    /// After a switchover, the old primary has written nothing beyond the fork.
    fn is_after_switchover(&self, branch: &AbandonedBranch<'_>) -> bool {
        let mut changes = self.primary_changes.iter();
        changes.any(|change| change.history == Some(branch.successor.index) && self.is_lossless_switchover(change))
    }

    fn may_have_target(&self, branch: &AbandonedBranch<'_>, target: &Target, at: Option<Stamp>) -> bool {
        let began = |entry: &HistoryEntry| self.timelines[entry.index].at;
        match target {
            Target::Latest | Target::BeforeXid(_) | Target::BeforeDrop => true,
            Target::Lsn(lsn) => *lsn > branch.fork,
            Target::Point(name) => self.recovery.point(name.as_str()).is_none_or(|point| {
                point.lsn > branch.fork && (began(branch.entry)..began(branch.successor)).contains(&point.at)
            }),
            Target::Ago(_) | Target::LabTime(_) | Target::Timestamp(_) => {
                at.is_none_or(|at| (began(branch.entry)..began(branch.successor)).contains(&at))
            }
        }
    }

    fn describe_branch(&self, branch: &AbandonedBranch<'_>, request: &RestoreRequest) -> String {
        let AbandonedBranch { entry, fork, .. } = branch;
        let start = format!("A failover left timeline {} at {fork}", entry.id);
        let first_segment = Segment {
            timeline: entry.id,
            number: Segment::number_at(*fork),
        };
        if !self.archive.store.contains(first_segment) {
            return format!(
                "{start}, and the archive has nothing that {} wrote after that. Only its pg_wal may still have it",
                entry.by
            );
        }

        let command = RestoreRequest {
            node: self.unused_name_like(&request.node),
            backup: None,
            target: request.target.clone(),
            timeline: TargetTimeline::Number(entry.id),
            archives: false,
        };
        format!(
            "{start}. What {} wrote after that is on an abandoned branch, which `restore {command}` follows",
            entry.by
        )
    }

    /// The name itself, unless a copy that was restored has it.
    fn unused_name_like(&self, name: &NodeName) -> NodeName {
        let is_taken = |name: &NodeName| {
            self.node(name)
                .is_some_and(|node| !node.is_restored || node.is_running())
        };
        let numbered = (2..100).filter_map(|number| format!("r{number}").parse().ok());
        let mut names = std::iter::once(name.clone()).chain(numbered);
        names.find(|name| !is_taken(name)).unwrap_or_else(|| name.clone())
    }
}

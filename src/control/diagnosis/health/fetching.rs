//! Does a standby that can't stream get its WAL from the archive?

use replab_cluster::Node;
use replab_cluster::command::{ArchiveCommand, ShellLine};
use replab_cluster::symptom::Symptom;
use replab_data::log::cause_name::CauseName;
use replab_data::log::logged_errors::LoggedError;

use crate::Diagnoser;
use crate::diagnosis::analysis::{Analysis, explained};
use crate::diagnosis::findings::{Cause, Finding, Subject};

impl<'a> Diagnoser<'a> {
    /// Finds a standby that used to read the archive, and no longer fetches what is there.
    pub(super) fn check_fetching(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        let is_held_back = node.apply_delay_ms().is_some() || found.iter().any(Finding::is_problem);
        let is_replaying = node.sampled_at == Some(node.progress.replayed_at);
        if self.is_fetching_from_archive(node)
            && !is_replaying
            && !is_held_back
            && let Some(segment) = self.archived_segment_needed_by(node)
        {
            let cause = match super::standbys::replay_wait(node) {
                Some(wait) => Some(Cause::Wait(wait)),
                None => self.explain_failing_fetch(node).map(Into::into),
            };
            let finding = |cause| Finding::new(node, Symptom::NotRestoring, cause).about(Subject::Segment(segment));
            found.extend(cause.map(finding));
        }
    }

    /// Why a standby's `restore_command` fetches nothing. None if it has none, or if its next segment isn't archived yet.
    pub(super) fn explain_failing_fetch(self, node: &Node) -> Option<Analysis> {
        if !node.has_restore_command() {
            return None;
        }

        let name = &node.name;
        let analysis = if let Some(segment) = self.archived_segment_needed_by(node) {
            let text = format!(
                "The archive has {segment}, which {name} needs next, but its restore_command isn't fetching it. \
                 Compare that command with the archive's path and file names. Changing the command only takes a reload."
            );
            explained(CauseName::RestoreCommandFails, text)
        } else if self.archive_has_passed(node) {
            let text = format!(
                "The archive has later segments, but not the one that {name} needs next. Copy it from a server that still has \
                 it in pg_wal. Otherwise {name} needs a new base backup."
            );
            explained(CauseName::ArchiveHole, text)
        } else {
            return None;
        };

        let mut evidence = vec![format!("its WAL ends at {}", node.sample.as_ref()?.wal)];
        evidence.extend(node.errors.command_output().map(ToString::to_string));
        Some(Analysis {
            evidence,
            inspect: vec![ShellLine::new(name, Symptom::NotRestoring.spec().inspect)],
            ..analysis
        })
    }

    /// Explains a standby whose upstream has removed WAL that the archive still has.
    pub(in crate::diagnosis) fn explain_wal_in_archive(self, node: &Node, error: &LoggedError) -> Analysis {
        let name = &node.name;
        let text = format!("Its upstream has removed WAL that {name} still needs. ");
        let mut analysis = explained(CauseName::WalRemoved, text).quoting(Some(error));
        analysis.lab_command = Some(ArchiveCommand::Fetch(name.clone(), true).into());
        if let Some(fetch) = self.explain_failing_fetch(node) {
            analysis.explanation += &fetch.explanation;
            analysis.evidence.extend(fetch.evidence);
            analysis.inspect = fetch.inspect;
        } else {
            analysis.explanation +=
                "The archive has that segment, so try a restore_command before you take a new base backup.";
        }
        analysis
    }
}

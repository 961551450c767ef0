//! Has the primary gone back in time, so that its standbys have WAL that it lacks?

use replab_cluster::Node;
use replab_cluster::symptom::Symptom;
use replab_data::log::cause_name::CauseName;
use replab_data::log::known_errors::Remedy;
use replab_data::log::known_errors::standby_fixes::REBUILD;

use crate::Diagnoser;
use crate::diagnosis::analysis::{explained, rejoin};
use crate::diagnosis::findings::{Cause, Finding};

impl<'a> Diagnoser<'a> {
    /// Its fix is the one that keeps the primary. `repairs` adds the other, and the dump.
    pub(super) fn check_restored_primary(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        if self.primary.as_ref() != Some(&node.name) {
            return;
        }
        let Some(ahead) = self.server_ahead_of_restored_primary() else {
            return;
        };

        let (primary, name) = (&node.name, &ahead.name);
        let is_overwritten = self.is_overwritten(ahead);
        let consequence = if is_overwritten {
            format!(
                "{name} may have the only copy of later rows, but {primary}'s new WAL has overwritten its own, so promoting \
                 or restarting it would lose them."
            )
        } else {
            let timeline = |node: &Node| node.sample.as_ref().map(|sample| sample.timeline);
            let urgency = if timeline(ahead) == timeline(node) {
                format!(
                    " If {primary}'s new WAL reaches it, it can't be promoted any more, so ask again just before you do that."
                )
            } else {
                String::new()
            };
            format!("{name} still has WAL from after that point, and so can't follow it.{urgency}")
        };
        let text = format!("It has started from older data, such as a restored backup. {consequence}");
        let fork = self.primary_changes.last().and_then(|change| change.fork);
        let end = ahead.sample.as_ref().map(|sample| match sample.replayed {
            Some(replayed) if is_overwritten => replayed,
            _ => sample.wal,
        });
        let evidence = fork
            .zip(end)
            .map(|(fork, end)| format!("{primary} continued from {fork}, but {name} has WAL up to {end}"));

        let to_rebuild = Finding::new(ahead, Symptom::Diverged, Cause::OwnHistory);
        let mut analysis = explained(CauseName::PrimaryWentBack, text).with_evidence(evidence);
        analysis.fix = self.fill_steps(&to_rebuild, REBUILD, &self.values_of(&to_rebuild));
        analysis.remedy = Remedy::Rebuild;
        let analysis = analysis.with_lab_command(Some(rejoin(&ahead.name)));
        found.push(Finding {
            peer: Some(name),
            ..Finding::new(node, Symptom::WentBack, analysis.into())
        });
    }

    /// The problem of a standby that is ahead of such a primary. Whatever it logs is only a consequence.
    pub(super) fn problem_with_restored_primary(self, node: &Node) -> Option<(Symptom, Cause<'a>)> {
        self.server_ahead_of_restored_primary()?;
        let primary = self
            .primary
            .as_ref()
            .filter(|_| self.has_wal_that_primary_lacks(node))?;
        let text = format!(
            "{primary} has gone back in time, and {} may have writes that it lacks. `why {primary}` shows the repairs.",
            node.name
        );
        let symptom = if self.has_diverged(node) {
            Symptom::Diverged
        } else {
            Symptom::NotConnected
        };
        Some((symptom, explained(CauseName::PrimaryWentBack, text).into()))
    }
}

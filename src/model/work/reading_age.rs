//! Whether the last `verify` still describes the cluster.

use crate::model::Model;
use crate::model::basics::text::{count_with_noun, joined, singular_or_plural};

impl Model<'_> {
    /// When the nodes were last read, and what has happened since that the reading can't show; None if nothing has, or if they were never read.
    pub fn describe_outdated_reading(self) -> Option<String> {
        let read = self.verification.as_ref()?;
        let mut changes = Vec::new();
        let has_new_timeline = self.timelines.iter().any(|timeline| timeline.at > read.at);
        if let Some(primary) = self
            .primary
            .as_ref()
            .filter(|_| has_new_timeline || self.primary != read.primary)
        {
            changes.push(format!("{primary} became the primary"));
        }
        let counts = self.ledger.counts();
        let newer = (counts.acked + counts.acked_with_warning).saturating_sub(read.acked_count);
        if newer > 0 {
            let were = singular_or_plural(newer, "was", "were");
            changes.push(format!("{} {were} acknowledged", count_with_noun(newer, "more write")));
        }
        changes.extend(
            self.fault_log
                .iter()
                .rfind(|fault| fault.from > read.at)
                .map(|fault| format!("a fault began ({})", fault.what)),
        );
        (!changes.is_empty()).then(|| {
            format!(
                "the nodes were last read at {}, before {}",
                read.at.format_elapsed(),
                joined(changes, " and ")
            )
        })
    }
}

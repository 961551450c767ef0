//! Whether the last `verify` still describes the cluster.

use replab_data::text::{count_with_noun, joined, singular_or_plural};

use crate::Model;

impl Model<'_> {
    /// When the nodes were last read, and what has happened since that the reading can't show; None if nothing has, or
    /// if they were never read.
    pub fn describe_outdated_reading(self) -> Option<String> {
        let verification = self.verification.as_ref()?;
        let mut changes = Vec::new();

        let has_new_timeline = self.timelines.iter().any(|timeline| timeline.at > verification.at);
        if let Some(primary) = &self.primary
            && (has_new_timeline || self.primary != verification.primary)
        {
            changes.push(format!("{primary} became the primary"));
        }

        let counts = self.ledger.counts();
        let newer = (counts.acked + counts.acked_with_warning).saturating_sub(verification.acked_count);
        if newer > 0 {
            let were = singular_or_plural(newer, "was", "were");
            changes.push(format!("{} {were} acknowledged", count_with_noun(newer, "more write")));
        }

        if let Some(fault) = self.fault_log.iter().rfind(|fault| fault.from > verification.at) {
            changes.push(format!("a fault began ({})", fault.what));
        }

        if changes.is_empty() {
            return None;
        }
        Some(format!(
            "the nodes were last read at {}, before {}",
            verification.at.format_elapsed(),
            joined(changes, " and ")
        ))
    }
}

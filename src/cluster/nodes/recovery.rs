//! Standbys that stay behind on purpose: by `recovery_min_apply_delay`, or by a recovery target (manual, "Recovery
//! Target").
//!
//! Both keep receiving WAL. A promotion replays all that a delayed standby has received, but nothing after a recovery
//! target. Resuming replay at the target ends recovery, as a promotion does.

use replab_data::NodeName;
use replab_data::nodes::recovery::RecoveryTarget;
use replab_data::tone::Tone;

use crate::journal::EntryKind;
use crate::{Group, ModelMut, Node};

impl Node {
    /// Its `recovery_min_apply_delay` in milliseconds, by its last sample.
    pub fn apply_delay_ms(&self) -> Option<u64> {
        self.sample.as_ref()?.apply_delay_ms()
    }

    /// Its recovery target, by its last sample.
    pub fn recovery_target(&self) -> Option<&RecoveryTarget> {
        self.sample.as_ref()?.recovery_target()
    }

    /// Whether it is a standby that has paused at its recovery target.
    pub fn is_at_recovery_target(&self) -> bool {
        self.reached_target && self.recovery_target().is_some()
    }

    /// Whether it is a standby that is set up to stay behind.
    fn stays_behind(&self) -> bool {
        self.apply_delay_ms().is_some() || self.recovery_target().is_some()
    }

    /// Whether a start may end its recovery, by its last sample and by what the lab has written into its files since.
    pub fn promotes_at_recovery_target(&self) -> bool {
        let sampled = self.recovery_target().map(|target| &target.action);
        self.changed_settings
            .get("recovery_target_action")
            .or(sampled)
            .is_some_and(|action| action == "promote")
    }
}

impl Group {
    /// The standbys that have a delay or a recovery target.
    pub fn standbys_that_stay_behind(&self) -> Vec<NodeName> {
        self.nodes
            .iter()
            .filter(|node| node.stays_behind())
            .map(|node| node.name.clone())
            .collect()
    }
}

/// Notes that a standby has paused at its target. SQL shows the same as for any other pause; only the log says which it
/// is.
pub fn on_paused_at_target(model: &mut ModelMut, name: &NodeName) {
    let Some(node) = model.node_mut(name) else { return };
    let was_known = std::mem::replace(&mut node.reached_target, true);
    if was_known || node.is_restored {
        return;
    }

    let text = format!(
        "{name} has paused at its recovery target. `promote {name}` or resuming replay ends recovery there, and \
         discards any later WAL"
    );
    model.log(EntryKind::RecoveryTargetReached(name.clone()), Tone::Warn, text);
}

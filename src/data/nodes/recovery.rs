//! What a sample shows of a standby's replay delay and recovery target.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::durations::format_delay;
use crate::nodes::sample::{Role, Sample};
use crate::{Lsn, NodeName};

/// Where a standby stops replaying. Only a restart changes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryTarget {
    /// The setting that names the target, such as `recovery_target_name`.
    pub setting: String,
    pub value: String,
    /// `recovery_target_action`: pause, promote or shutdown.
    pub action: String,
}

impl fmt::Display for RecoveryTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} = '{}'", self.setting, self.value)
    }
}

impl RecoveryTarget {
    /// Whether a server ends recovery there by itself.
    pub fn promotes(&self) -> bool {
        self.action == "promote"
    }

    /// The commands after which `node` replays all WAL again.
    pub fn removal_advice(&self, node: &NodeName) -> String {
        format!(
            "`file {node} postgresql.conf {} = ''` and `restart {node}` remove the target",
            self.setting
        )
    }
}

impl Sample {
    /// A standby's `recovery_min_apply_delay` in milliseconds; None if it has none.
    pub fn apply_delay_ms(&self) -> Option<u64> {
        if self.role != Role::Standby {
            return None;
        }
        self.setup.as_ref()?.apply_delay_ms
    }

    /// A standby's recovery target, reached or not.
    pub fn recovery_target(&self) -> Option<&RecoveryTarget> {
        if self.role != Role::Standby {
            return None;
        }
        self.setup.as_ref()?.recovery_target.as_ref()
    }

    /// The replay position of a paused or delayed standby that has a recovery target. A promotion may stop there,
    /// because the WAL received after it may lie beyond the target.
    pub fn promotion_limit(&self) -> Option<Lsn> {
        let is_held = self.replay_paused || self.apply_delay_ms().is_some();
        if is_held && self.recovery_target().is_some() {
            self.replayed
        } else {
            None
        }
    }

    /// Why the standby `node` can't replay new WAL within `limit_ms`, and what changes that; None if nothing is known
    /// to hold it back.
    pub fn describe_replay_hold(&self, node: &NodeName, limit_ms: u64) -> Option<String> {
        if self.replay_paused {
            return Some(match self.recovery_target() {
                Some(target) => format!(
                    "replay on {node} is paused, with {target} ({})",
                    target.removal_advice(node)
                ),
                None => format!("replay on {node} is paused (`heal` resumes it)"),
            });
        }

        let delay_ms = self.apply_delay_ms().filter(|ms| *ms >= limit_ms)?;
        let delay = format_delay(delay_ms);
        Some(format!(
            "{node} delays replay by {delay} (`set recovery_min_apply_delay 0 on {node}` ends the delay)"
        ))
    }
}

//! The settings that may not be lower on a standby than on its primary (manual, "Hot Standby").

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::NodeName;
use crate::nodes::sample::{Role, Sample};

/// The settings, in the order of [`Sample::limits`].
pub const AT_LEAST: [&str; 5] = [
    "max_connections",
    "max_worker_processes",
    "max_wal_senders",
    "max_prepared_transactions",
    "max_locks_per_transaction",
];

/// A setting of a standby that is too low.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortfall {
    pub setting: String,
    /// The standby's value.
    pub own: u64,
    /// The primary's value.
    pub needed: u64,
    /// The primary that had this value, where known; another node may be the primary now.
    pub source: Option<NodeName>,
}

impl fmt::Display for Shortfall {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let source = self.source.as_ref().map_or("the primary", NodeName::as_str);
        write!(f, "{} {} < {} on {source}", self.setting, self.own, self.needed)
    }
}

impl Shortfall {
    /// Reads the log's DETAIL line of an error about "insufficient parameter settings"; None for any other line.
    pub(crate) fn from_log(line: &str) -> Option<Self> {
        let (setting, rest) = line.split_once(" = ")?;
        let (own, rest) = rest.split_once(" is a lower setting than on the primary server, where its value was ")?;
        let needed = rest.trim_end_matches('.').parse().ok()?;
        if !AT_LEAST.contains(&setting) {
            return None;
        }

        Some(Self {
            setting: setting.to_owned(),
            own: own.parse().ok()?,
            needed,
            source: None,
        })
    }

    /// Whether setting and values are the same, whatever their source.
    pub fn is_same(&self, other: &Self) -> bool {
        (&self.setting, self.own, self.needed) == (&other.setting, other.own, other.needed)
    }

    /// Whether a sample shows that the problem is over: the setting was raised, or the node is a primary now.
    pub fn is_resolved(&self, sample: &Sample) -> bool {
        sample.role == Role::Primary || sample.limit(&self.setting).is_some_and(|has| has >= self.needed)
    }
}

impl Sample {
    /// Its value of one of the settings in [`AT_LEAST`].
    pub fn limit(&self, setting: &str) -> Option<u64> {
        let index = AT_LEAST.iter().position(|name| *name == setting)?;
        Some(self.limits?[index])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_setting_and_both_values_from_log() {
        let line = "max_connections = 150 is a lower setting than on the primary server, where its value was 300.";
        let low = Shortfall::from_log(line).unwrap();
        assert_eq!(low.to_string(), "max_connections 150 < 300 on the primary");
        for line in [
            "max_connections = 150",
            "work_mem = 1 is a lower setting than on the primary server, where its value was 2.",
        ] {
            assert_eq!(Shortfall::from_log(line), None, "{line}");
        }
    }
}

//! Where `synchronous_commit` is set, apart from the configuration files.

use serde::{Deserialize, Serialize};

use crate::terms::CommitLevel;
use crate::worded;

worded! {
    /// Who has set a level.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
    #[serde(rename_all = "snake_case")]
    pub enum LevelSource {
        #[default]
        Server = "server",
        Database = "database",
        Role = "role",
        /// The clients set it for their sessions.
        Session = "session",
    }
}

/// The level of a session that doesn't set one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DefaultLevel {
    pub level: CommitLevel,
    pub source: LevelSource,
}

/// Whether this text may turn `synchronous_commit` off, in any of SQL's or a shell's ways to say that.
pub fn turns_synchronous_commit_off(text: &str) -> bool {
    let text = text.to_lowercase();
    let mut after_name = text.split("synchronous_commit").skip(1);
    after_name.any(|rest| {
        let mut words = rest.split(|c: char| !c.is_alphanumeric());
        let value = words.find(|word| !word.is_empty() && *word != "to");
        matches!(value, Some("off" | "false" | "no" | "0"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_turning_synchronous_commit_off_counts() {
        for (text, expected) in [
            ("SET synchronous_commit = off; INSERT INTO t VALUES (1)", true),
            ("alter role me set SYNCHRONOUS_COMMIT to 'OFF'", true),
            ("PGOPTIONS='-c synchronous_commit=0' pgbench", true),
            ("SELECT set_config('synchronous_commit', 'false', false)", true),
            ("SET synchronous_commit = local; SET fsync = off", false),
            ("SHOW synchronous_commit", false),
        ] {
            assert_eq!(turns_synchronous_commit_off(text), expected, "{text}");
        }
    }
}

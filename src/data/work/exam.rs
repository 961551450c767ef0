//! The trials of an exam, which tests the user's application against the lab's cluster, and their grades.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::text::quote_input;
use crate::tone::Tone;
use crate::worded;

/// A failure that an application must survive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Trial {
    Crash,
    Frozen,
    Switchover,
    Cut,
    Outage,
    Full,
    Promotion,
    Restart,
    Disconnect,
}

/// Each trial with its name and what happens, in the order of [`Trial`].
pub const TRIALS: [(Trial, &str, &str); 9] = [
    (
        Trial::Crash,
        "crash",
        "the primary crashes before it has answered a commit",
    ),
    (
        Trial::Frozen,
        "frozen",
        "the primary freezes, and stays frozen after the failover",
    ),
    (
        Trial::Switchover,
        "switchover",
        "the old primary continues as a standby",
    ),
    (Trial::Cut, "cut", "the network drops all packets to the primary"),
    (Trial::Outage, "outage", "the failover takes a long time"),
    (Trial::Full, "full", "the server has no free connection"),
    (
        Trial::Promotion,
        "promotion",
        "the standby that the application reads from is promoted",
    ),
    (Trial::Restart, "restart", "the primary restarts during a transaction"),
    (
        Trial::Disconnect,
        "disconnect",
        "a connection breaks before the answer to a commit; the server stays up",
    ),
];

/// So many of [`TRIALS`] run by default. The others run only when they are named.
pub const DEFAULT_TRIAL_COUNT: usize = 8;

impl Trial {
    /// What happens, in a few words.
    pub fn description(self) -> &'static str {
        let (_, _, description) = TRIALS[self as usize];
        description
    }
}

impl fmt::Display for Trial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (_, name, _) = TRIALS[*self as usize];
        f.pad(name)
    }
}

impl FromStr for Trial {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let found = TRIALS
            .iter()
            .find(|(_, name, _)| *name == text)
            .map(|(trial, ..)| *trial);
        found.ok_or_else(|| {
            format!(
                "there is no trial {}: the trials are {}",
                quote_input(text),
                TRIALS.map(|(_, name, _)| name).join(", ")
            )
        })
    }
}

worded! {
    /// The status of a trial.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
    #[serde(rename_all = "lowercase")]
    pub enum Grade {
        Running = "running",
        /// The application survived it.
        Passed = "passed",
        /// The application did not.
        Failed = "failed",
        /// It can't run with this application or on this cluster.
        Skipped = "skipped",
        /// It ran and found no failure, but something that a pass requires could not be observed.
        Inconclusive = "inconclusive",
    }
}

impl Grade {
    /// How good or bad the grade is.
    pub fn tone(self) -> Tone {
        match self {
            Self::Running => Tone::Plain,
            Self::Passed => Tone::Good,
            Self::Failed => Tone::Bad,
            Self::Skipped | Self::Inconclusive => Tone::Warn,
        }
    }
}

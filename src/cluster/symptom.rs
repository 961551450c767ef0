//! What can be observed to be wrong with a node, and what the lab remembers of that. `diagnosis` finds it.

use replab_data::{Stamp, worded};
use serde::{Deserialize, Serialize};

mod shown;
mod table;

pub use table::Symptom;
pub use table::{SHOW_MEMBERS, SHOW_SUBSCRIPTIONS, SHOW_WAITS};

/// How serious a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Level {
    /// It doesn't work now.
    Problem,
    /// It works, but harm is growing or a safeguard is missing.
    Warning,
}

worded! {
    /// The questions that the lab asks of a cluster, in the order of the checklist.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Question {
        Commits = "Are commits finishing?",
        Replay = "Is every standby keeping up?",
        Rows = "Is every subscription getting its rows?",
        PileUp = "Is something piling up?",
        Restore = "Could we restore, up to now?",
        Failover = "Could we fail over now?",
        Progress = "Is a startup, shutdown or copy stuck?",
    }
}

/// A row of the table of symptoms.
#[derive(Clone, Copy, Debug)]
pub struct SymptomSpec {
    level: Level,
    pub questions: &'static [Question],
    /// For how long it must be seen without a break before it counts. A healthy cluster has some symptoms for a moment.
    pub grace_ms: u64,
    /// What the header says. Its holes are `{node}`, `{peer}`, `{subject}`, `{lag}`, `{unarchived}` and `{kept}`.
    pub summary: &'static str,
    /// What the journal says when it is over, with the same holes.
    pub end: Option<&'static str>,
    /// A line of `sh` that shows the evidence on any server. It changes nothing, and prints no connection string.
    pub inspect: &'static str,
    /// Its description in the manual, in Markdown.
    pub when: &'static str,
}

impl Symptom {
    pub fn level(self) -> Level {
        self.spec().level
    }

    /// Whether it is about the WAL archive itself, and not about a restored copy.
    pub fn is_about_archive(self) -> bool {
        self.spec().questions.contains(&Question::Restore) && self != Self::RestoreIncomplete
    }
}

/// A symptom that a node has had since some time, and what the journal has said about it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OngoingSymptom {
    pub symptom: Symptom,
    /// The subscription, slot or other node that it is about; empty if it is about the node itself.
    pub subject: String,
    pub since: Stamp,
    pub last_seen: Stamp,
    /// When the lab last knew the cause itself, such as a cut link. Errors from before say nothing new.
    pub expected_at: Option<Stamp>,
    /// The identity of each cause that was reported lately, and when; the newest last.
    pub reported: Vec<(String, Stamp)>,
    /// What the journal says when it is over.
    pub end_text: Option<String>,
}

/// A finding, as the header shows it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Badge {
    /// The number of its node's group.
    pub group: usize,
    pub level: Level,
    pub summary: String,
}

//! What a lesson text highlights, and which metrics it shows.

use std::fmt;
use std::str::FromStr;

use replab_cluster::command::{Command, closest_spelling};
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::script::{Script, ScriptFile, Step, StepProgress};

/// A condition counts as ended only after this time: metrics flicker.
const DEBOUNCE_MS: u64 = 1_000;

/// A part of the screen that a lesson can highlight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScreenPart {
    Cluster,
    Replication,
    Waiting,
    Rule,
    Writes,
    Reads,
    Rows,
    Compared,
    Timeline,
    Lag,
    Trace,
    Latency,
    Rate,
    Slots,
    Journal,
    Patroni,
    /// The same as `Cluster`.
    Wal,
    /// The cluster too. In a lesson that highlights it, `write 1` marks its row, as in a sandbox.
    OwnRow,
}

/// The keyword of each part in lesson files.
pub const SCREEN_PARTS: [(&str, ScreenPart); 18] = [
    ("cluster", ScreenPart::Cluster),
    ("replication", ScreenPart::Replication),
    ("waiting", ScreenPart::Waiting),
    ("rule", ScreenPart::Rule),
    ("writes", ScreenPart::Writes),
    ("reads", ScreenPart::Reads),
    ("rows", ScreenPart::Rows),
    ("compared", ScreenPart::Compared),
    ("timeline", ScreenPart::Timeline),
    ("lag", ScreenPart::Lag),
    ("trace", ScreenPart::Trace),
    ("latency", ScreenPart::Latency),
    ("rate", ScreenPart::Rate),
    ("slots", ScreenPart::Slots),
    ("journal", ScreenPart::Journal),
    ("patroni", ScreenPart::Patroni),
    ("wal", ScreenPart::Wal),
    ("own-row", ScreenPart::OwnRow),
];

impl ScreenPart {
    /// Whether it is the servers' rows.
    pub fn is_cluster(self) -> bool {
        matches!(self, Self::Cluster | Self::Wal | Self::OwnRow)
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum HighlightTarget {
    /// A node of the drawing.
    Node(NodeName),
    /// A part of the screen.
    Part(ScreenPart),
}

impl FromStr for HighlightTarget {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some((_, part)) = SCREEN_PARTS.iter().find(|(word, _)| *word == text) {
            return Ok(Self::Part(*part));
        }

        if let Ok(node) = NodeName::parse_reference(text) {
            return Ok(Self::Node(node));
        }

        let keywords = SCREEN_PARTS.map(|(keyword, _)| keyword);
        let suggestion = match closest_spelling(text, keywords.into_iter()) {
            Some(near) => format!("; did you mean `{near}`?"),
            None => String::new(),
        };
        Err(format!(
            "expected a node name or one of {}{suggestion}",
            keywords.join(", ")
        ))
    }
}

impl fmt::Display for HighlightTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(name) => name.fmt(f),
            Self::Part(part) => f.write_str(
                SCREEN_PARTS
                    .iter()
                    .find(|(_, p)| p == part)
                    .map_or("", |(word, _)| word),
            ),
        }
    }
}

impl From<HighlightTarget> for String {
    fn from(target: HighlightTarget) -> Self {
        target.to_string()
    }
}

impl TryFrom<String> for HighlightTarget {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl ScriptFile {
    /// Whether any text is about the learner's own row.
    pub(crate) fn highlights_own_row(&self) -> bool {
        let mut all = self.steps.iter().flat_map(|step| &step.highlights);
        all.any(|target| *target == HighlightTarget::Part(ScreenPart::OwnRow))
    }

    /// How many texts there are up to a step, its own among them.
    pub fn page_number_of_step(&self, step: usize) -> usize {
        self.steps.iter().take(step + 1).filter(|step| step.is_text()).count()
    }

    pub fn text_count(&self) -> usize {
        self.page_number_of_step(self.steps.len())
    }
}

impl Script {
    /// The step whose text is on the screen: its metrics are shown.
    pub fn displayed_text_step(&self) -> Option<&Step> {
        self.steps.get(self.displayed_text_index()?)
    }

    /// The highlights of the current text.
    pub fn highlights(&self) -> &[HighlightTarget] {
        if self.playback.reread.is_none() && self.disclosure().hides_highlights {
            return &[];
        }
        self.displayed_text_step().map_or(&[], |step| &step.highlights)
    }

    /// The highlights of each text up to the displayed one that has any, the latest first. Those of a task count from
    /// its first hint on.
    pub fn highlights_so_far(&self) -> impl Iterator<Item = &[HighlightTarget]> {
        let hidden = if self.disclosure().hides_highlights {
            self.latest_text_index()
        } else {
            None
        };
        let texts = (0..self.displayed_text_index().map_or(0, |at| at + 1))
            .rev()
            .filter(move |at| Some(*at) != hidden);
        texts
            .filter_map(|at| Some(self.steps.get(at)?.highlights.as_slice()))
            .filter(|all| !all.is_empty())
    }

    /// Whether the servers' bars are the subject. They stay so until a text highlights something else.
    pub fn is_about_bars(&self) -> bool {
        let mut latest = self.highlights_so_far().next().into_iter().flatten();
        latest.any(|target| matches!(target, HighlightTarget::Part(part) if part.is_cluster()))
    }

    /// Whether the learner's own row is the subject. It stays so until a text highlights something else.
    pub(crate) fn is_about_own_row(&self) -> bool {
        let mut latest = self.highlights_so_far().next().into_iter().flatten();
        latest.any(|target| *target == HighlightTarget::Part(ScreenPart::OwnRow))
    }

    /// The number of the current text, from 1, and how many texts there are. Checks and actions don't count.
    pub fn page_number_and_total(&self) -> (usize, usize) {
        (
            self.displayed_text_index().map_or(0, |at| self.page_number_of_step(at)),
            self.text_count(),
        )
    }

    /// The command that the lesson now leaves to the learner.
    pub fn expected_command(&self) -> Option<&Command> {
        if let StepProgress::AwaitingLearner(_) = self.playback.progress
            && let [wanted] = self.current_commands()
        {
            Some(wanted)
        } else {
            None
        }
    }

    /// Whether the condition of the current text has ended while it is read.
    pub fn is_text_stale(&self, now: Stamp) -> bool {
        let is_reading = matches!(self.playback.progress, StepProgress::Reading(_));
        is_reading
            && self
                .playback
                .condition_broken_at
                .is_some_and(|since| now.ms_since(since) >= DEBOUNCE_MS)
    }

    /// The user's command that broke the lesson's condition, while the lesson is suspended for it.
    pub fn suspending_command(&self, now: Stamp) -> Option<&str> {
        let is_reading = matches!(self.playback.progress, StepProgress::Reading(_));
        let is_broken = if is_reading {
            self.is_text_stale(now)
        } else {
            self.playback.condition_broken_at.is_some()
        };
        if is_broken {
            self.playback.interfering_command.as_deref()
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn highlight_target_is_a_screen_part_or_a_node() {
        for word in SCREEN_PARTS.map(|(word, _)| word).into_iter().chain(["p", "s1"]) {
            let spot: HighlightTarget = word.parse().unwrap();
            assert_eq!(
                (spot.to_string().as_str(), matches!(spot, HighlightTarget::Node(_))),
                (word, word.len() < 3)
            );
        }
        assert!(
            "Writes!"
                .parse::<HighlightTarget>()
                .unwrap_err()
                .contains("did you mean `writes`?")
        );
    }
}

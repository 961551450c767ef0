//! What a lesson text highlights, and which metrics it shows.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::model::commands::{Command, nearest};
use crate::model::lessons::script::{Progress, Script, Step};
use crate::model::{NodeName, Stamp};

/// A condition counts as ended only after this time: metrics flicker.
const GONE_MS: u64 = 1_000;

/// A part of the screen that a lesson can highlight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each is named by its word in the table below")]
pub enum Part {
    Cluster,
    Replication,
    Waiting,
    Rule,
    Writes,
    Reads,
    Compared,
    Latency,
    Rate,
    Slots,
    Journal,
}

/// The keyword of each part in lesson files.
pub const PARTS: [(&str, Part); 11] = [
    ("cluster", Part::Cluster),
    ("replication", Part::Replication),
    ("waiting", Part::Waiting),
    ("rule", Part::Rule),
    ("writes", Part::Writes),
    ("reads", Part::Reads),
    ("compared", Part::Compared),
    ("latency", Part::Latency),
    ("rate", Part::Rate),
    ("slots", Part::Slots),
    ("journal", Part::Journal),
];

/// What a text highlights.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub enum Spot {
    /// A node of the drawing.
    Node(NodeName),
    /// A part of the screen.
    Part(Part),
}

impl FromStr for Spot {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if let Some((_, part)) = PARTS.iter().find(|(word, _)| *word == text) {
            return Ok(Self::Part(*part));
        }
        let words = || PARTS.iter().map(|(word, _)| *word);
        let near = || nearest(text, words()).map_or(String::new(), |near| format!("; did you mean `{near}`?"));
        let wrong = |_| format!("expected a node name or one of {}{}", words().collect::<Vec<_>>().join(", "), near());
        text.parse().map(Self::Node).map_err(wrong)
    }
}

impl fmt::Display for Spot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(name) => name.fmt(f),
            Self::Part(part) => f.write_str(PARTS.iter().find(|(_, p)| p == part).map_or("", |(word, _)| word)),
        }
    }
}

impl From<Spot> for String {
    fn from(spot: Spot) -> Self {
        spot.to_string()
    }
}

impl TryFrom<String> for Spot {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl Script {
    /// The step whose text is on the screen: its metrics are shown.
    pub fn text_step(&self) -> Option<&Step> {
        self.steps.get(self.text_at()?)
    }

    /// The highlights of the current text.
    pub fn looks_at(&self) -> &[Spot] {
        // Before the first hint, a mark would give away the cause of an incident.
        let gives_away = !self.goal().is_empty() && self.hints == 0;
        let step = self.text_step().filter(|_| self.reread.is_none() && !gives_away);
        step.map_or(&[], |step| &step.at)
    }

    /// The number of the current text, from 1, and how many texts there are. Checks and actions don't count.
    pub fn page(&self) -> (usize, usize) {
        (self.text_at().map_or(0, |at| self.page_of(at)), self.page_of(self.steps.len()))
    }

    /// How many texts there are up to a step, its own among them.
    pub fn page_of(&self, step: usize) -> usize {
        self.steps.iter().take(step + 1).filter(|step| step.is_text()).count()
    }

    /// The command that the lesson now leaves to the learner.
    pub fn wanted(&self) -> Option<&Command> {
        if let (Progress::Yours(_), [wanted]) = (&self.progress, self.step()?.commands()) { Some(wanted) } else { None }
    }

    /// Whether the condition of the current text has ended while it is read.
    pub fn tells_of_the_past(&self, now: Stamp) -> bool {
        let reads = matches!(self.progress, Progress::Reading(_));
        reads && self.gone.is_some_and(|since| now.ms_since(since) >= GONE_MS)
    }

    /// The user's command that broke the lesson's condition, while the lesson is suspended for it.
    pub fn stands_by(&self, now: Stamp) -> Option<&str> {
        let reads = matches!(self.progress, Progress::Reading(_));
        let is_away = if reads { self.tells_of_the_past(now) } else { self.gone.is_some() };
        self.meddled.as_deref().filter(|_| is_away)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_spot_is_a_part_or_a_node() {
        for word in PARTS.map(|(word, _)| word).into_iter().chain(["p", "s1"]) {
            let spot: Spot = word.parse().unwrap();
            assert_eq!((spot.to_string().as_str(), matches!(spot, Spot::Node(_))), (word, word.len() < 3));
        }
        assert!("Writes!".parse::<Spot>().unwrap_err().contains("did you mean `writes`?"));
    }
}

//! What counts when a student plays a lesson several times.

use std::str::FromStr;

use serde::Serialize;

/// With `First`, `Last` and `Best`, an attempt whose file is damaged or whose tasks were changed counts only if there is
/// no other.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum AttemptRule {
    First,
    Last,
    /// The attempt with the most points; of several, the first.
    Best,
    /// The same, even if its file is damaged or its tasks were changed.
    #[default]
    Highest,
    /// The first result of each question and task, in whichever attempt it came.
    FirstAnswer,
}

impl AttemptRule {
    pub const ALL: [Self; 5] = [Self::First, Self::Last, Self::Best, Self::Highest, Self::FirstAnswer];

    /// Its spelling in `course.toml` and after `--attempt`.
    pub fn word(self) -> &'static str {
        match self {
            Self::First => "first",
            Self::Last => "last",
            Self::Best => "best",
            Self::Highest => "highest",
            Self::FirstAnswer => "first-answer",
        }
    }

    /// Whether a further attempt can only raise a student's points.
    pub fn keeps_most_points(self) -> bool {
        matches!(self, Self::Best | Self::Highest)
    }

    /// The rule in a sentence for students.
    pub fn describe(self) -> &'static str {
        match self {
            Self::First => "Only your first attempt at a lesson counts.",
            Self::Last => "Your last attempt at a lesson counts, even if it scores less.",
            Self::Best | Self::Highest => "Your best attempt at a lesson counts.",
            Self::FirstAnswer => "Your first result in each question and task counts, even if you start over.",
        }
    }
}

impl FromStr for AttemptRule {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        let found = Self::ALL.into_iter().find(|rule| rule.word() == word);
        found.ok_or_else(|| format!("`attempt` must be one of {}", Self::ALL.map(Self::word).join(", ")))
    }
}

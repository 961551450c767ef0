//! A query that the lab repeats until a lesson's goal is reached, and its answers.

use serde::{Deserialize, Serialize};

use crate::{NodeName, Stamp};

/// How many characters of an answer are shown.
const ANSWER_CHARS: usize = 80;

/// A query that the lab repeats until it gives the value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct GoalQuery {
    /// What the screen calls it; None shows its text.
    pub name: Option<String>,
    /// The node that runs it.
    pub node: NodeName,
    /// SQL, which runs read-only as the lesson's role; or a line of `sh`.
    pub text: String,
    /// Whether it is a line of `sh`. Its value is "yes" if it exits with 0, else "no".
    #[serde(default)]
    pub in_shell: bool,
    /// Whether its value is a sentence of feedback instead. A line of `sh` then has what it prints as its value.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub gives_sentence: bool,
    /// The one value that it must give, as text.
    pub value: String,
}

/// Identifies one run of a [`GoalQuery`] or of an experiment, so that a late answer counts for no other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryRun {
    pub step: usize,
    /// Its index among the step's queries. The entries of the step's feedback are numbered after those, and then its
    /// nodes.
    pub index: usize,
    /// When it was started.
    pub asked: Stamp,
}

/// What is known of a [`GoalQuery`] since its step began.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryReading {
    /// The run that has no answer yet.
    pub running: Option<QueryRun>,
    /// When the last answer came, and its value or why it has none.
    pub answer: Option<(Stamp, Result<String, String>)>,
}

impl GoalQuery {
    /// Whether its last answer is the value.
    pub fn is_met(&self, reading: Option<&QueryReading>) -> bool {
        matches!(reading.and_then(|r| r.answer.as_ref()), Some((_, Ok(value))) if *value == self.value)
    }

    /// Its last answer, and the target if that is another value: "grades on p: 2; goal: 3".
    pub fn describe(&self, reading: Option<&QueryReading>) -> String {
        let clip = |text: &str| {
            let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
            match line.char_indices().nth(ANSWER_CHARS) {
                Some((end, _)) => format!("{}…", &line[..end]),
                None => line,
            }
        };

        let name = self
            .name
            .clone()
            .unwrap_or_else(|| format!("{} on {}", clip(&self.text), self.node));

        // For a yes-or-no query, "f; goal: t" would add nothing to the name and its tick.
        if self.name.is_some() && (self.in_shell || self.value == "t") {
            return name;
        }

        let current = match reading.and_then(|r| r.answer.as_ref()) {
            None => "unknown".to_owned(),
            Some((_, Ok(value))) => clip(value),
            Some((_, Err(why))) => format!("unknown ({})", clip(why)),
        };

        if self.is_met(reading) {
            format!("{name}: {current}")
        } else {
            format!("{name}: {current}; goal: {}", self.value)
        }
    }
}

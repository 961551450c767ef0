//! The keys and commands that move a lesson.

use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// A key or command that moves the lesson.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Playback {
    /// Continue.
    Next,
    /// Go back to the text before.
    Back,
    /// Return from an earlier text to the current one.
    Present,
    /// Continue on the cluster as it is, although the lesson has offered to rebuild it.
    KeepCluster,
    /// Answer the question; choices count from 0.
    Answer(usize),
    Hint,
    /// Continue after a task that has no solution to show, without its points.
    GiveUp,
    /// Continue without the learner: leave the question unanswered, or let the lab solve the task.
    Pass,
    /// Test the repair as soon as the goal holds.
    Test,
    /// Go to this chapter, counted from 0: the cluster is rebuilt and brought to that state.
    Jump(usize),
    /// Go to this step, counted from 0, likewise.
    Step(usize),
    /// The same, but without the rebuild if the lesson hasn't begun.
    StartAt(usize),
    Restart,
    /// Toggle autoplay.
    Auto,
    /// Change how long texts stay.
    Pace {
        /// Whether they stay for less time.
        faster: bool,
    },
    /// Leave the lesson; the lab stays, and [`Playback::Return`] resumes the lesson.
    Leave,
    /// Resume the lesson where it was left.
    Return,
}

impl FromStr for Playback {
    type Err = String;

    /// Reads the words of `replab do`; chapters, steps and answers count from 1 there.
    fn from_str(text: &str) -> Result<Self, String> {
        let words: Vec<&str> = text.split_whitespace().collect();
        let number = |word: &str| word.parse::<usize>().ok().and_then(|n| n.checked_sub(1));
        let none =
            || format!("{text} is not a lesson command: next, back, hint, test, answer N, chapter N, step N, again");
        match words[..] {
            ["next"] => Ok(Self::Next),
            ["back"] => Ok(Self::Back),
            ["hint"] => Ok(Self::Hint),
            ["test"] => Ok(Self::Test),
            ["again"] => Ok(Self::Restart),
            ["answer" | "choose", n] => number(n).map(Self::Answer).ok_or_else(none),
            ["chapter", n] => number(n).map(Self::Jump).ok_or_else(none),
            ["step", n] => number(n).map(Self::Step).ok_or_else(none),
            _ => Err(none()),
        }
    }
}

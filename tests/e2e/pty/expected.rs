//! What the screen must say about a learner's mistake. The words come from the lesson, the model or [`phrases`].

use replab_data::Stamp;
use replab_lesson::script::{Mistake, MistakeKind, Step};

use super::feedback;
use crate::support::phrases::{self, PLACEHOLDER, fill};

#[derive(Clone, Copy, Debug)]
pub enum Expected {
    /// One of [`phrases`], a value, or another program's output.
    Text(&'static str),
    /// One of [`phrases`], with values for its first placeholders.
    Filled(&'static str, &'static [&'static str]),
    /// The step's `say` feedback whose last condition is this one.
    FeedbackWhen(&'static str),
    /// The step's `say` feedback that has no condition.
    GeneralFeedback,
    /// The sentence that a feedback query on this node prints next to this piece of its code.
    FeedbackFrom(&'static str, &'static str),
    /// The report that this node shouldn't have been stopped.
    Stopped(&'static str),
    /// The report that this node shouldn't have been promoted.
    Promoted(&'static str),
    /// The report that this node hasn't reloaded this file.
    NotReloaded(&'static str, &'static str),
    AnyOf(&'static [Expected]),
}

impl Expected {
    /// The texts of which the screen must show one. Panics if the step has no such feedback.
    pub fn texts(self, step: &Step) -> Vec<String> {
        let text = match self {
            Self::Text(text) => text.to_owned(),
            Self::Filled(phrase, values) => fill(phrase, values),
            Self::FeedbackWhen(condition) => feedback::said_when(step, Some(condition)),
            Self::GeneralFeedback => feedback::said_when(step, None),
            Self::FeedbackFrom(node, code) => feedback::printed_by(step, node, code),
            Self::Stopped(node) => describe(MistakeKind::Stopped(node.parse().unwrap())),
            Self::Promoted(node) => describe(MistakeKind::Promoted(node.parse().unwrap())),
            Self::NotReloaded(node, file) => {
                let problem = format!("{file} {}", phrases::NOT_RELOADED);
                fill(phrases::ON_NODE, &[node, &problem])
            }
            Self::AnyOf(choices) => return choices.iter().flat_map(|choice| choice.texts(step)).collect(),
        };
        vec![text]
    }
}

fn describe(kind: MistakeKind) -> String {
    let mistake = Mistake {
        kind,
        step_began: Stamp(0),
        at: Stamp(0),
        counted_at: None,
    };
    mistake.describe()
}

/// Whether the screen shows the text, however it is wrapped. A placeholder in the text matches anything.
pub fn shows(screen: &str, text: &str) -> bool {
    let screen = screen.replace(['│', '┃'], " ");
    let screen = screen.split_whitespace().collect::<Vec<_>>().join(" ");

    let mut rest = screen.as_str();
    for part in text.split(PLACEHOLDER) {
        let Some((_, after)) = rest.split_once(part) else {
            return false;
        };
        rest = after;
    }
    true
}

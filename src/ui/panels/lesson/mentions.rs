//! What the lesson's current step refers to. Panels keep those lines when they can't show all of theirs.

use std::collections::BTreeSet;

use replab_lab::LabModel;

use crate::panels::lesson::text;

/// The words of the lesson's current text, metrics and goal, and the names of what it highlights.
pub(crate) struct Mentions(BTreeSet<String>);

impl Mentions {
    /// What the lesson mentions now.
    pub(crate) fn in_current_lesson(model: LabModel) -> Self {
        let Some(script) = model.script() else {
            return Self(BTreeSet::new());
        };

        let mut words = word_set(&text::text(script));
        // The article "a" must not count as a mention of the group `a`.
        words.remove("a");
        words.extend(script.highlights().iter().map(ToString::to_string));
        for metric in script.shown_metrics() {
            words.extend(word_set(&metric.to_string()));
        }
        for condition in script.current_goal_conditions() {
            words.extend(word_set(&condition.text));
        }
        Self(words)
    }

    pub(crate) fn contains(&self, name: &str) -> bool {
        self.0.contains(name)
    }
}

fn word_set(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !(c.is_alphanumeric() || "_-".contains(c)));
    words.filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

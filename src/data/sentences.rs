//! A text that knows which of its sentences would give away the answer of a lesson.

use serde::{Deserialize, Serialize};

/// What a sentence gives away.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Spoiler {
    /// What would happen next. A lesson's question may ask for that.
    Prediction,
    /// The cause of a problem. The learner may have to find it.
    Cause,
}

/// One or more sentences.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Sentences {
    pub text: String,
    /// The sentences of `text` that give something away.
    pub spoilers: Vec<(Spoiler, String)>,
}

impl Sentences {
    /// A sentence that gives something away. It must not be the first of a text.
    pub fn spoiler(kind: Spoiler, sentence: impl Into<String>) -> Self {
        let text = sentence.into();
        Self {
            spoilers: vec![(kind, text.clone())],
            text,
        }
    }

    /// Appends further sentences, after a space. A journal message may lack its full stop, and then gets one.
    #[must_use]
    pub fn then(mut self, next: impl Into<Self>) -> Self {
        let next = next.into();
        if !self.text.is_empty() && !next.text.is_empty() {
            if self.text.ends_with(char::is_alphanumeric) {
                self.text.push('.');
            }
            self.text.push(' ');
        }
        self.text += &next.text;
        self.spoilers.extend(next.spoilers);
        self
    }

    /// The text without the sentences that give this away.
    pub fn without(self, kind: Spoiler) -> String {
        let mut text = self.text;
        for (_, sentence) in self.spoilers.iter().filter(|(spoiler, _)| *spoiler == kind) {
            text = text.replacen(&format!(" {sentence}"), "", 1);
        }
        text
    }
}

impl From<String> for Sentences {
    fn from(text: String) -> Self {
        Self {
            text,
            spoilers: Vec::new(),
        }
    }
}

impl From<&str> for Sentences {
    fn from(text: &str) -> Self {
        text.to_owned().into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_spoilers_of_the_given_kind_are_left_out() {
        let all = Sentences::from("One.")
            .then(Sentences::spoiler(Spoiler::Prediction, "Two."))
            .then("")
            .then(Sentences::spoiler(Spoiler::Cause, "Three."))
            .then("Four.");
        assert_eq!(all.text, "One. Two. Three. Four.");
        assert_eq!(all.clone().without(Spoiler::Prediction), "One. Three. Four.");
        assert_eq!(all.without(Spoiler::Cause), "One. Two. Four.");
    }

    #[test]
    fn a_sentence_gets_its_full_stop_if_another_follows() {
        assert_eq!(Sentences::from("s1 was removed").then("").text, "s1 was removed");
        assert_eq!(
            Sentences::from("s1 was removed").then("Two.").text,
            "s1 was removed. Two."
        );
        assert_eq!(Sentences::from("On p:").then("Two.").text, "On p: Two.");
    }
}

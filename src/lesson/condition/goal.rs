//! Describes a condition as a goal, with its current value.

use std::fmt::Display;

use replab_cluster::Model;

use crate::condition::{Comparison, Condition};

impl Condition {
    /// The current value, and apart from it the target: "acknowledged writes that are lost: 80; goal: 0".
    pub fn describe_progress(&self, model: Model) -> String {
        let text = match self.metric.reading_command() {
            Some(command) if self.metric.needs_new_reading(model) => self.ask_for_reading(command),
            _ => self.describe_value(model),
        };
        self.metric.prefix_with_group_name(text)
    }

    /// The value is unknown until the learner runs this command: "no guaranteed write is lost: run verify".
    fn ask_for_reading(&self, command: impl Display) -> String {
        let request = format!("run {command}");
        if let Some(phrase) = self.target_phrase() {
            return format!("{phrase}: {request}");
        }
        let current = self.metric.quantity.fill_template(self.metric.of.as_ref(), &request);
        format!("{current}; goal: {}", self.target_value())
    }

    fn describe_value(&self, model: Model) -> String {
        let (holds, value) = self.holds_with_value(model);
        let current = self.metric.quantity.describe(self.metric.of.as_ref(), &value);
        match self.target_phrase() {
            // "a rule is set", because the value could give the cause of an incident away.
            Some(phrase) if holds => phrase,
            Some(phrase) => format!("{current}; goal: {phrase}"),
            // "s1 is frozen", because the goal would only repeat the value.
            None if holds && self.cmp == Comparison::Eq => current,
            None => format!("{current}; goal: {}", self.target_value()),
        }
    }

    /// The condition in words.
    pub(crate) fn describe_target(&self) -> String {
        self.target_phrase().unwrap_or_else(|| {
            self.metric
                .quantity
                .fill_template(self.metric.of.as_ref(), &self.target_value())
        })
    }

    /// A special phrase for a condition that its quantity's template would describe badly; None for all others.
    fn target_phrase(&self) -> Option<String> {
        let value = self.metric.quantity.format_rounded(&self.value);
        Some(match (self.quantity_name(), self.cmp, value.as_str()) {
            ("rule", Comparison::Ne, "off") => "a rule is set".to_owned(),
            ("rule", Comparison::Eq, "off") => "no rule is set".to_owned(),
            ("verdict", Comparison::Eq, "sound") => "no guaranteed write is lost".to_owned(),
            ("exam", Comparison::NotContains, "running") => "the exam is over".to_owned(),
            ("primary", Comparison::Ne, name) => format!("a primary other than {name}"),
            _ => return None,
        })
    }

    /// The comparison and its value in words, such as "at most 20".
    fn target_value(&self) -> String {
        let value = self.metric.quantity.format_rounded(&self.value);
        match (self.cmp, value.as_str()) {
            (Comparison::Eq, value) => value.to_owned(),
            (Comparison::Ne, value) => format!("not {value}"),
            (Comparison::Lt, value) => format!("less than {value}"),
            (Comparison::Le, value) => format!("at most {value}"),
            (Comparison::Gt, value) => format!("more than {value}"),
            (Comparison::Ge, value) => format!("at least {value}"),
            (Comparison::Contains, part) => format!("text with \"{part}\""),
            (Comparison::NotContains, part) => format!("text without \"{part}\""),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_target_is_put_into_words() {
        for (condition, expected) in [
            ("primary != p", "a primary other than p"),
            ("primary = p", "primary: p"),
            ("verdict = sound", "no guaranteed write is lost"),
            ("rule != off", "a rule is set"),
            ("state(s1) = frozen", "s1 is frozen"),
            ("replay_lag(s1) < 20kB", "s1 is less than 20 kB behind"),
            ("level ~ remote", "synchronous_commit: text with \"remote\""),
            ("lost <= 20", "acknowledged writes that are lost: at most 20"),
        ] {
            assert_eq!(condition.parse::<Condition>().unwrap().describe_target(), expected);
        }
    }
}

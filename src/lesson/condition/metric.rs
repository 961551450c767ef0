//! A quantity and its argument, as written in a lesson: `waiting`, `lsn(p)`, `acked(a)`.

use std::fmt;
use std::str::FromStr;

use replab_cluster::Model;
use replab_data::nodes::topology::GroupName;
use replab_data::{NodeName, Stamp, worded};
use serde::{Deserialize, Serialize};

use crate::condition::quantities::{ArgumentKind, QUANTITIES, Quantity, QuantityValue};
use crate::condition::{ConditionError, suggestion, words};

worded! {
    /// A command that reads metrics that aren't live.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum ReadingCommand {
        Diff = "diff",
        Verify = "verify",
    }
}

/// A quantity of a certain node, session, case or group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Metric {
    pub(super) quantity: &'static Quantity,
    /// The node, session or case argument.
    pub(super) of: Option<NodeName>,
    /// The group that it names, where the lab has several.
    pub(super) group: Option<GroupName>,
}

impl Metric {
    /// Its value now.
    pub fn current_value(&self, model: Model) -> QuantityValue {
        let argument = self.of.as_ref().map(|name| model.group.resolve_name(name));
        self.quantity.current_value(model, argument)
    }

    /// Whether it counts writes that are lost or missing, and there are some. Such a number matters more than any
    /// other.
    pub fn reports_loss(&self, model: Model) -> bool {
        const LOSSES: [&str; 7] = [
            "restore_missing",
            "lost",
            "acked_lost",
            "lost_if_it_loses",
            "missing",
            "discarded",
            "own_missing",
        ];
        LOSSES.contains(&self.quantity.name)
            && self.belongs_to_group(model)
            && matches!(self.current_value(model), QuantityValue::Number(count) if count > 0.0)
    }

    /// A value in words, such as "s1 is 28 kB behind".
    pub fn describe(&self, value: &QuantityValue) -> String {
        self.prefix_with_group_name(self.quantity.describe(self.of.as_ref(), value))
    }

    /// A sentence about it, after the name of the group where the lab has several.
    pub(super) fn prefix_with_group_name(&self, sentence: String) -> String {
        if let Some(group) = &self.group {
            format!("{group}: {sentence}")
        } else {
            sentence
        }
    }

    /// Its value now, in words; one that isn't live comes with its time. A group doesn't know the metrics of another
    /// one.
    pub fn describe_current(&self, model: Model) -> String {
        let value = if self.belongs_to_group(model) {
            self.current_value(model)
        } else {
            QuantityValue::Unknown
        };

        let argument = self.of.as_ref().map(|name| model.group.resolve_name(name));
        let words = self.prefix_with_group_name(self.quantity.describe(argument, &value));
        match self.last_measured_at(model) {
            Some(at) => format!("{words}, at {}", at.format_elapsed()),
            None => words,
        }
    }

    /// When its value was read, if it isn't live: by the last `verify`, or by the last comparison of two copies.
    fn last_measured_at(&self, model: Model) -> Option<Stamp> {
        if self.reading_command()? == ReadingCommand::Diff {
            return model.shared.copies.is_some().then_some(model.shared.compared_at);
        }
        if !self.belongs_to_group(model) {
            return None;
        }
        model.verification.as_ref().map(|verification| verification.at)
    }

    /// The command that reads it, if it isn't live.
    pub fn reading_command(&self) -> Option<ReadingCommand> {
        match self.quantity.name {
            "copies" => Some(ReadingCommand::Diff),
            // Only `verify` finds these out.
            "lost" | "acked_lost" | "stranded" | "verdict" | "present" | "missing" | "only_on" | "lost_if_it_loses"
            | "rows" | "differing" | "unexpected_rows" | "only_here" | "not_arrived" | "overwritten" => {
                Some(ReadingCommand::Verify)
            }
            _ => None,
        }
    }

    /// Whether it isn't live, and its last reading says nothing about the present: there is none, a node has been
    /// promoted or has rejoined since, or it counts losses on a primary that couldn't be read.
    pub(crate) fn needs_new_reading(&self, model: Model) -> bool {
        let Some(command) = self.reading_command() else {
            return false;
        };
        let Some(at) = self.last_measured_at(model) else {
            return true;
        };

        let has_changed = model.timelines.iter().any(|timeline| timeline.at > at)
            || model.rejoins.iter().any(|(rejoined, ..)| *rejoined > at);
        if has_changed {
            return true;
        }

        let counts_losses = ["lost", "acked_lost", "stranded"].contains(&self.quantity.name);
        match &model.verification {
            Some(verification) if command == ReadingCommand::Verify => {
                verification.primary != model.primary || (counts_losses && !verification.evaluated)
            }
            _ => false,
        }
    }

    /// Whether it is a metric of this group.
    pub fn belongs_to_group(&self, model: Model) -> bool {
        let names_other_group = self.group.is_some() && self.group != model.group_name;
        let names_other_node = model.group_name.is_some() && self.node().is_some_and(|name| model.node(name).is_none());
        !names_other_group && !names_other_node
    }

    pub fn quantity_name(&self) -> &'static str {
        self.quantity.name
    }

    /// Its argument, if that is a node.
    pub fn node(&self) -> Option<&NodeName> {
        if self.quantity.of == ArgumentKind::Node {
            self.of.as_ref()
        } else {
            None
        }
    }
}

impl fmt::Display for Metric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.quantity.name)?;
        if let Some(argument) = self.of.as_ref().or(self.group.as_ref()) {
            write!(f, "({argument})")?;
        }
        Ok(())
    }
}

impl From<Metric> for String {
    fn from(metric: Metric) -> Self {
        metric.to_string()
    }
}

impl TryFrom<String> for Metric {
    type Error = ConditionError;

    fn try_from(text: String) -> Result<Self, ConditionError> {
        text.parse()
    }
}

impl FromStr for Metric {
    type Err = ConditionError;

    fn from_str(text: &str) -> Result<Self, ConditionError> {
        let (name, argument) = match text.trim().split_once('(') {
            Some((name, rest)) => {
                let argument = rest.strip_suffix(')').ok_or_else(syntax_error)?;
                (name.trim(), Some(argument.trim()))
            }
            None => (text.trim(), None),
        };

        let quantity = QUANTITIES
            .iter()
            .find(|q| q.name == name)
            .ok_or_else(|| suggestion::unknown_quantity(name))?;

        let parse_name = |text: &str| text.parse::<NodeName>().map_err(|e| ConditionError(e.to_string()));
        let group = match argument {
            Some(group) if quantity.of == ArgumentKind::Lab => Some(parse_name(group)?),
            _ => None,
        };
        let of = match (quantity.of, argument) {
            (ArgumentKind::Lab, _) => None,
            (ArgumentKind::Node, Some(node)) => {
                Some(NodeName::parse_reference(node).map_err(|why| ConditionError(why.to_string()))?)
            }
            (ArgumentKind::Case, Some(case)) => Some(parse_name(case)?),
            (ArgumentKind::Session, Some(session)) => Some(words::parse_session_name(session).map_err(ConditionError)?),
            (ArgumentKind::Node, None) => return Err(ConditionError(format!("`{name}` needs a node: {name}(s1)"))),
            (ArgumentKind::Case, None) => {
                return Err(ConditionError(format!(
                    "`{name}` needs a case that `compare` measures: {name}(copy)"
                )));
            }
            (ArgumentKind::Session, None) => {
                return Err(ConditionError(format!("`{name}` needs a session: {name}(a)")));
            }
        };
        Ok(Self { quantity, of, group })
    }
}

pub(super) fn syntax_error() -> ConditionError {
    ConditionError("a condition is `QUANTITY = VALUE`, for example `waiting > 0` or `state(s1) = frozen`".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn metrics_are_parsed_and_described() {
        for (text, value, expected) in [
            ("waiting", QuantityValue::Number(4.0), "waiting commits: 4"),
            (
                "replay_lag( s1 )",
                QuantityValue::Number(28_672.0),
                "s1 is 28 kB behind",
            ),
            (
                "sync_state(s1)",
                QuantityValue::Text("sync".into()),
                "s1 in the rule: sync",
            ),
            (
                "copies",
                QuantityValue::Text("converged".into()),
                "converged: the two copies have the same rows",
            ),
            (
                "copies",
                QuantityValue::Text("diverged".into()),
                "diverged: the two copies have different rows",
            ),
            ("copies", QuantityValue::Unknown, "state of the two copies: unknown"),
            ("acked(a)", QuantityValue::Unknown, "a: writes acknowledged: unknown"),
        ] {
            let metric: Metric = text.parse().unwrap();
            assert_eq!(metric.describe(&value), expected);
            assert_eq!(metric.to_string(), text.replace(' ', ""));
        }
        for wrong in ["wating", "lsn", "lsn(p", "session"] {
            assert!(wrong.parse::<Metric>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn every_template_has_value_and_subject() {
        for quantity in QUANTITIES {
            assert_eq!(quantity.template.matches('#').count(), 1, "{}", quantity.name);
            assert_eq!(
                quantity.template.contains('@'),
                quantity.of != ArgumentKind::Lab,
                "{}",
                quantity.name
            );
        }
    }
}

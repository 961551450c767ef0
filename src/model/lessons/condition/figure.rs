//! A quantity and its argument, as written in a lesson: `waiting`, `lsn(p)`, `acked(a)`.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::model::commands::nearest;
use crate::model::basics::aliases::{recorded_spelling, standard_name};
use crate::model::lessons::condition::quantities::{Of, QUANTITIES, Quantity, Value};
use crate::model::lessons::condition::{BadCondition, words};
use crate::model::nodes::topology::GroupName;
use crate::model::{Model, NodeName, Stamp};

/// A quantity of a certain node, session, case or group.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Figure {
    pub(super) quantity: &'static Quantity,
    /// The node, session or case argument.
    pub(super) of: Option<NodeName>,
    /// The group that it names, where the lab has several.
    pub(super) group: Option<GroupName>,
}

impl Figure {
    /// Its value now.
    pub fn now(&self, model: Model) -> Value {
        self.quantity.now(model, self.of.as_ref())
    }

    /// A value in words, such as "s1 is 28 kB behind".
    pub fn in_words(&self, value: &Value) -> String {
        self.of_group(self.quantity.in_words(self.of.as_ref(), value))
    }

    /// A sentence about it, after the name of the group where the lab has several.
    pub(super) fn of_group(&self, sentence: String) -> String {
        if let Some(group) = &self.group { format!("{group}: {sentence}") } else { sentence }
    }

    /// Its value now, in words; one that isn't live comes with its time. A group doesn't know the metrics of another one.
    pub fn value_in_words(&self, model: Model) -> String {
        let words = self.in_words(&if self.is_of(model) { self.now(model) } else { Value::Unknown });
        match self.read_at(model) {
            Some(at) => format!("{words}, at {}", at.clock()),
            None => words,
        }
    }

    /// When its value was read, if it isn't live: by the last `verify`, or by the last comparison of two copies.
    pub fn read_at(&self, model: Model) -> Option<Stamp> {
        let verified = model.verification.as_ref().filter(|_| self.is_of(model)).map(|read| read.at);
        match self.quantity.name {
            "copies" => model.shared.copies.as_ref().map(|_| model.shared.compared_at),
            // Only `verify` finds these out.
            "lost" | "acked_lost" | "stranded" | "verdict" | "present" | "missing" | "only_on" | "lost_if_it_loses"
            | "rows" | "differing" | "strays" | "only_here" | "not_arrived" | "overwritten" => verified,
            _ => None,
        }
    }

    /// Whether it is a metric of this group.
    pub fn is_of(&self, model: Model) -> bool {
        let of_another = self.group.is_some() && self.group != model.called;
        let not_here = model.called.is_some() && self.node().is_some_and(|name| model.node(name).is_none());
        !of_another && !not_here
    }

    /// The quantity's name.
    pub fn quantity(&self) -> &'static str {
        self.quantity.name
    }

    /// The node argument.
    pub fn node(&self) -> Option<&NodeName> {
        self.of.as_ref().filter(|_| self.quantity.of == Of::Node)
    }
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.quantity.name)?;
        self.of.as_ref().or(self.group.as_ref()).map_or(Ok(()), |of| write!(f, "({of})"))
    }
}

impl From<Figure> for String {
    fn from(figure: Figure) -> Self {
        recorded_spelling(&figure.to_string())
    }
}

impl TryFrom<String> for Figure {
    type Error = BadCondition;

    fn try_from(text: String) -> Result<Self, BadCondition> {
        text.parse()
    }
}

impl FromStr for Figure {
    type Err = BadCondition;

    fn from_str(text: &str) -> Result<Self, BadCondition> {
        let (name, of) = match text.trim().split_once('(') {
            Some((name, rest)) => (name.trim(), Some(rest.strip_suffix(')').ok_or_else(bad_form)?.trim())),
            None => (text.trim(), None),
        };
        let quantity = QUANTITIES.iter().find(|q| q.name == standard_name(name)).ok_or_else(|| unknown_quantity(name))?;
        let named = |of: &str| of.parse::<NodeName>().map_err(|e| BadCondition(e.to_string()));
        let group = of.filter(|_| quantity.of == Of::Lab).map(named).transpose()?;
        let of = match (quantity.of, of) {
            (Of::Lab, _) => None,
            (Of::Node, Some(node)) => Some(named(node)?),
            (Of::Case, Some(case)) => Some(named(case)?),
            (Of::Session, Some(session)) => Some(words::session(session).map_err(BadCondition)?),
            (Of::Node, None) => return Err(BadCondition(format!("`{name}` needs a node: {name}(s1)"))),
            (Of::Case, None) => {
                return Err(BadCondition(format!("`{name}` needs a case that `compare` measures: {name}(copy)")));
            }
            (Of::Session, None) => return Err(BadCondition(format!("`{name}` needs a session: {name}(a)"))),
        };
        Ok(Self { quantity, of, group })
    }
}

pub(super) fn bad_form() -> BadCondition {
    BadCondition("a condition is `QUANTITY = VALUE`, for example `waiting > 0` or `state(s1) = frozen`".into())
}

fn unknown_quantity(name: &str) -> BadCondition {
    BadCondition(match nearest(name, QUANTITIES.iter().map(|q| q.name)) {
        Some(near) => format!("there is no quantity `{name:.30}`; did you mean `{near}`?"),
        None => format!("there is no quantity `{name:.30}`; docs/scenario-format.md lists them"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_read_and_said() {
        for (text, value, said) in [
            ("waiting", Value::Number(4.0), "commits that wait: 4"),
            ("replay_lag( s1 )", Value::Number(28_672.0), "s1 is 28 kB behind"),
            ("sync_state(s1)", Value::Text("sync".into()), "s1 in the rule: sync"),
            ("acked(a)", Value::Unknown, "a: writes acknowledged: unknown"),
        ] {
            let figure: Figure = text.parse().unwrap();
            assert_eq!(figure.in_words(&value), said);
            assert_eq!(figure.to_string(), text.replace(' ', ""));
        }
        for wrong in ["wating", "lsn", "lsn(p", "session"] {
            assert!(wrong.parse::<Figure>().is_err(), "{wrong}");
        }
    }

    #[test]
    fn every_quantity_says_its_value_and_of_whom() {
        for quantity in QUANTITIES {
            assert_eq!(quantity.sentence.matches('#').count(), 1, "{}", quantity.name);
            assert_eq!(quantity.sentence.contains('@'), quantity.of != Of::Lab, "{}", quantity.name);
        }
    }
}

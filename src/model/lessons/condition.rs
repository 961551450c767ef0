//! Conditions that lessons wait for and check, such as `replay_lag(s1) < 1MB`: a quantity of the model, a comparison, a value with its unit.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

mod figure;
mod goal;
mod quantities;
mod words;

pub use crate::model::basics::units::Dimension;
pub use figure::Figure;
pub use quantities::{Of, QUANTITIES, Quantity, Value};
pub use words::BAD_SESSION;
pub(super) use words::log_line;

use crate::model::basics::aliases::recorded_spelling;
use crate::model::basics::units;
use crate::model::nodes::topology::GroupName;
use crate::model::{Model, NodeName};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Cmp {
    Eq,
    Ne,
    Lt,
    Le,
    Gt,
    Ge,
    /// Contains this text.
    Has,
    /// Doesn't contain it.
    Lacks,
}

impl Cmp {
    /// Whether it looks for a part of a text.
    fn searches(self) -> bool {
        matches!(self, Self::Has | Self::Lacks)
    }
}

const COMPARISONS: [(&str, Cmp); 9] = [
    ("!~", Cmp::Lacks),
    ("~", Cmp::Has),
    ("!=", Cmp::Ne),
    ("<=", Cmp::Le),
    (">=", Cmp::Ge),
    ("==", Cmp::Eq),
    ("=", Cmp::Eq),
    ("<", Cmp::Lt),
    (">", Cmp::Gt),
];

/// A comparison of a quantity with a value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Condition {
    /// The text, as it was written.
    pub text: String,
    figure: Figure,
    cmp: Cmp,
    value: Value,
}

/// Why a text is not a valid condition.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct BadCondition(String);

impl Condition {
    /// Whether it holds now, and the quantity's value. With an unknown value it never holds.
    pub fn check(&self, model: Model) -> (bool, Value) {
        let now = self.figure.now(model);
        if let (Cmp::Has | Cmp::Lacks, Value::Text(part)) = (self.cmp, &self.value) {
            return words::search(now, self.cmp == Cmp::Has, part);
        }
        (holds(&now, self.cmp, &self.value), now)
    }

    /// A value of its quantity, with the unit.
    pub fn shown(&self, value: &Value) -> String {
        self.figure.quantity.shown(value)
    }

    /// The quantity, and its argument.
    pub fn figure(&self) -> &Figure {
        &self.figure
    }

    /// The quantity's name.
    pub fn quantity(&self) -> &'static str {
        self.figure.quantity()
    }

    /// The quantity's node argument.
    pub fn node(&self) -> Option<&NodeName> {
        self.figure.node()
    }

    /// The group that it names.
    pub fn group(&self) -> Option<&GroupName> {
        self.figure.group.as_ref()
    }

    /// Whether it must name a group where a lab has several: it names no node or session, and its value isn't the same for all groups.
    pub fn is_of_a_group(&self) -> bool {
        const SHARED: [&str; 6] = ["copies", "disk_free", "sql_rows", "sql_value", "sqlstate", "writer_held"];
        self.figure.of.is_none() && !SHARED.contains(&self.quantity())
    }

    /// The node's name that it compares with, if its quantity is `primary`.
    pub fn named(&self) -> Option<&str> {
        let Value::Text(name) = &self.value else { return None };
        (self.quantity() == "primary" && !self.cmp.searches()).then_some(name)
    }

    /// The word that its quantity must equal, if it is a word.
    pub fn is(&self) -> Option<&str> {
        if let (Value::Text(word), Cmp::Eq) = (&self.value, self.cmp) { Some(word) } else { None }
    }

    /// A lint: why this well-formed condition can never hold, or never fail.
    pub fn doubt(&self) -> Option<String> {
        let (quantity, name) = (self.figure.quantity, self.quantity());
        let is_of_sign = |c: &char| "!=<>~".contains(*c);
        let sign: String = self.text.chars().skip_while(|c| !is_of_sign(c)).take_while(is_of_sign).collect();
        if COMPARISONS.iter().all(|(known, _)| *known != sign) {
            return Some(format!("`{sign}` is no comparison; there are = != < <= > >= ~ !~"));
        }
        let ordered = matches!(self.cmp, Cmp::Lt | Cmp::Le | Cmp::Gt | Cmp::Ge);
        match (&self.value, quantity.dimension) {
            (Value::Number(n), Dimension::Count) if n.fract() != 0.0 && name != "commits_per_s" && !ordered => {
                Some(format!("`{name}` is a whole number; it is never {n}"))
            }
            (Value::Text(_), _) if ordered && words::vocabulary(name).is_some() => {
                Some(format!("`{name}` is a word, and words are compared with = or !="))
            }
            _ => None,
        }
    }

    /// The quantity's session argument.
    pub fn of_session(&self) -> Option<&NodeName> {
        self.figure.of.as_ref().filter(|_| self.figure.quantity.of == Of::Session)
    }
}

fn holds(now: &Value, cmp: Cmp, value: &Value) -> bool {
    let order = match (now, value) {
        (Value::Number(a), Value::Number(b)) => a.partial_cmp(b),
        (Value::Text(a), Value::Text(b)) if a.eq_ignore_ascii_case(b) => Some(std::cmp::Ordering::Equal),
        (Value::Text(a), Value::Text(b)) => match (a.parse::<f64>(), b.parse::<f64>()) {
            (Ok(a), Ok(b)) => a.partial_cmp(&b),
            _ => Some(a.cmp(b)),
        },
        _ => None,
    };
    order.is_some_and(|o| match cmp {
        Cmp::Eq => o.is_eq(),
        Cmp::Ne => o.is_ne(),
        Cmp::Lt => o.is_lt(),
        Cmp::Le => o.is_le(),
        Cmp::Gt => o.is_gt(),
        Cmp::Ge => o.is_ge(),
        Cmp::Has | Cmp::Lacks => false,
    })
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl From<Condition> for String {
    fn from(condition: Condition) -> Self {
        recorded_spelling(&condition.text)
    }
}

impl TryFrom<String> for Condition {
    type Error = BadCondition;

    fn try_from(text: String) -> Result<Self, BadCondition> {
        text.parse()
    }
}

impl FromStr for Condition {
    type Err = BadCondition;

    fn from_str(text: &str) -> Result<Self, BadCondition> {
        // Of operators at the same position the longest counts, so that `<=` isn't read as `<`.
        let (at, sign, cmp) = COMPARISONS
            .iter()
            .filter_map(|(sign, cmp)| text.find(sign).map(|at| (at, *sign, *cmp)))
            .min_by_key(|(at, sign, _)| (*at, std::cmp::Reverse(sign.len())))
            .ok_or_else(figure::bad_form)?;
        let (left, right) = (text[..at].trim(), text[at + sign.len()..].trim());
        let figure: Figure = left.parse()?;
        let quantity = figure.quantity;
        words::check_comparison(quantity, cmp).map_err(BadCondition)?;
        let value = parse_value(quantity, right)?;
        if let (Value::Text(word), false) = (&value, cmp.searches()) {
            words::check_word(quantity.name, word).map_err(BadCondition)?;
        }
        Ok(Self { text: text.trim().to_owned(), figure, cmp, value })
    }
}

fn parse_value(quantity: &Quantity, right: &str) -> Result<Value, BadCondition> {
    if right.is_empty() {
        return Err(BadCondition(format!("`{}` is compared with nothing", quantity.name)));
    }
    if matches!(quantity.dimension, Dimension::Text | Dimension::Lines) {
        return Ok(Value::Text(right.trim_matches(['\'', '"']).to_owned()));
    }
    Ok(Value::Number(parse_number(quantity.name, quantity.dimension, right)?))
}

/// Parses a size with its unit, such as `1MB`, into bytes.
pub fn size(text: &str) -> Result<u64, BadCondition> {
    let bytes = parse_number("disk_free", Dimension::Bytes, text.trim())?;
    if bytes < 0.0 { Err(BadCondition(format!("`{text}` is negative"))) } else { Ok(bytes as u64) }
}

/// A number with its unit, in the base unit of the quantity `name`.
fn parse_number(name: &str, dimension: Dimension, text: &str) -> Result<f64, BadCondition> {
    let (digits, unit) = units::split(text);
    let number: f64 = digits.parse().map_err(|_| BadCondition(format!("`{text}` is not a number")))?;
    let (known, base) = dimension.units();
    if let Some(factor) = units::factor(known, units::spelled(unit)) {
        return Ok(number * factor as f64 / base as f64);
    }
    match (dimension == Dimension::Count, unit) {
        (is_count, "") if is_count || number == 0.0 => Ok(number),
        (true, _) => Err(BadCondition(format!("`{name}` is a plain count; `{unit:.12}` doesn't belong there"))),
        (false, "") => Err(BadCondition(format!("`{name}` needs a unit: {}", units::names(known)))),
        (false, _) => Err(BadCondition(format!("`{unit:.12}` is no unit of `{name}`: use {}", units::names(known)))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::nodes::sample::NodeState;
    use crate::model::{Group, Lab, Node};
    use proptest::prelude::*;

    #[test]
    fn conditions_are_read_and_held_against_the_model() {
        let mut model = Lab::from(Group { nodes: vec![Node::new("s1".parse().unwrap(), None)], ..Group::default() });
        model.groups[0].nodes[0].state = NodeState::Frozen;
        let line = crate::model::nodes::sample::LogLine { severity: "LOG".into(), text: "it forked off".into() };
        model.groups[0].nodes[0].logs.push_back(crate::model::Logged { at: crate::model::Stamp(1), line });
        model.groups[0].ledger.tried(&[crate::model::work::ledger::IdRange { client: 1, first: 1, last: 5 }]);
        for (text, holds) in [
            ("state(s1) = frozen", true),
            ("state(s1) != frozen", false),
            ("state(s9) = gone", true),
            ("tried >= 5", true),
            ("tried > 5", false),
            ("pending=5", true),
            ("p50 < 1s", false),
            ("replay_lag(s1) > 1MB", false),
            ("verdict = sound", false),
            ("log(s1) ~ 'forked off'", true),
            ("log(s1) ~ \"Forked\"", false),
            ("log(s1) !~ forked off", false),
            ("log(s9) ~ x", false),
            ("rule ~ FIRST", false),
            ("session(a) = idle", false),
        ] {
            assert_eq!(text.parse::<Condition>().unwrap().check(model.first()).0, holds, "{text}");
        }
    }

    #[test]
    fn what_makes_no_sense_is_doubted_and_read_all_the_same() {
        for (text, part) in [
            ("waiting = 1.5", Some("a whole number")),
            ("state(p) > running", Some("compared with = or !=")),
            ("waiting < 1.5", None),
            ("commits_per_s = 0.5", None),
            ("sql_value > 3", None),
            ("sql_value >> 3", Some("`>>` is no comparison")),
            ("log(p) ~ => x", None),
        ] {
            let doubt = text.parse::<Condition>().unwrap().doubt();
            assert_eq!(doubt.is_some(), part.is_some(), "{text}: {doubt:?}");
            assert!(doubt.unwrap_or_default().contains(part.unwrap_or_default()));
        }
    }

    #[test]
    fn mistakes_are_named() {
        for (text, part) in [
            ("waiting", "a condition is"),
            ("wating > 0", "did you mean `waiting`"),
            ("state = frozen", "state(s1)"),
            ("replay_lag(s1) > 5", "needs a unit: B, kB, MB, GB, TB"),
            ("replay_lag(s1) > 5s", "no unit of `replay_lag`"),
            ("acked > many", "not a number"),
            ("acked > 5MB", "plain count"),
            ("state(S1) = down", "can't be a node's name"),
            ("acked >", "compared with nothing"),
            ("state(s1) = frozn", "never `frozn`; did you mean `frozen`"),
            ("role(s1) = master", "`role` is one of primary, standby"),
            ("acked ~ 5", "`acked` is a number"),
            ("log(s1) = x", "~ or !~"),
            ("session = idle", "session(a)"),
            ("session(A) = idle", "a session's name"),
        ] {
            let error = text.parse::<Condition>().unwrap_err().to_string();
            assert!(error.contains(part), "{text}: {error}");
        }
    }

    proptest! {
        #[test]
        fn anything_may_be_written(text in ".{0,80}") {
            if let Ok(condition) = text.parse::<Condition>() {
                condition.check(Lab::default().first());
                prop_assert_eq!(condition.to_string().parse::<Condition>().map(|c| c.text), Ok(text.trim().to_owned()));
            }
        }
    }
}

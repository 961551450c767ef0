//! Conditions that lessons wait for and check, such as `replay_lag(s1) < 1MB`: a quantity of the model, a comparison, a
//! value with its unit.

use std::fmt;
use std::str::FromStr;

use replab_cluster::{Cluster, Model};
use replab_data::NodeName;
use replab_data::nodes::topology::GroupName;
use replab_data::units::{self, Dimension};
use serde::{Deserialize, Serialize};

mod goal;
mod metric;
mod quantities;
mod suggestion;
mod words;

pub use metric::{Metric, ReadingCommand};
pub use quantities::{ArgumentKind, QUANTITIES, Quantity, QuantityValue};
pub(super) use words::format_log_line;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Comparison {
    Eq,
    Ne,
    Lt,
    Le,
    Gt,
    Ge,
    /// Contains this text.
    Contains,
    /// Doesn't contain it.
    NotContains,
}

impl Comparison {
    /// Whether it looks for a part of a text.
    fn is_substring_match(self) -> bool {
        matches!(self, Self::Contains | Self::NotContains)
    }
}

const COMPARISONS: [(&str, Comparison); 9] = [
    ("!~", Comparison::NotContains),
    ("~", Comparison::Contains),
    ("!=", Comparison::Ne),
    ("<=", Comparison::Le),
    (">=", Comparison::Ge),
    ("==", Comparison::Eq),
    ("=", Comparison::Eq),
    ("<", Comparison::Lt),
    (">", Comparison::Gt),
];

/// A comparison of a quantity with a value.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Condition {
    /// The text as it was written.
    pub text: String,
    metric: Metric,
    cmp: Comparison,
    value: QuantityValue,
}

/// Why a text is not a valid condition.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ConditionError(String);

impl Condition {
    /// The number of the group that it names, or of the group of its node; else the first.
    pub(crate) fn group_in(&self, cluster: &Cluster) -> Option<usize> {
        if let Some(name) = self.group() {
            return cluster.group_index_by_name(name);
        }
        let of_node = self.node().and_then(|node| cluster.group_index_of_node(node));
        Some(of_node.unwrap_or(0))
    }

    /// Whether it holds in its group, and its value.
    pub(crate) fn check(&self, cluster: &Cluster) -> (bool, QuantityValue) {
        match self.group_in(cluster) {
            Some(number) => self.holds_with_value(cluster.group_at(number)),
            None => (false, QuantityValue::Unknown),
        }
    }

    /// Whether it holds now, and the quantity's value. With an unknown value it never holds.
    pub fn holds_with_value(&self, model: Model) -> (bool, QuantityValue) {
        self.evaluate(self.metric.current_value(model))
    }

    fn evaluate(&self, actual: QuantityValue) -> (bool, QuantityValue) {
        if self.cmp.is_substring_match()
            && let QuantityValue::Text(part) = &self.value
        {
            return words::match_substring(actual, self.cmp == Comparison::Contains, part);
        }
        (comparison_holds(&actual, self.cmp, &self.value), actual)
    }

    /// Whether it would hold if its quantity had this value.
    pub fn accepts(&self, value: &QuantityValue) -> bool {
        self.evaluate(value.clone()).0
    }

    /// A text that is the same however the condition was spaced, and whichever unit it was written in.
    pub fn normalized_text(&self) -> String {
        let sign = COMPARISONS.iter().find(|(_, cmp)| *cmp == self.cmp);
        let sign = sign.map_or("", |(sign, _)| sign);
        match &self.value {
            QuantityValue::Number(number) => format!("{} {sign} {number}", self.metric),
            QuantityValue::Text(text) => format!("{} {sign} {text}", self.metric),
            QuantityValue::Lines(_) | QuantityValue::Unknown => self.text.clone(),
        }
    }

    /// A value of its quantity, with the unit.
    pub(crate) fn format_value(&self, value: &QuantityValue) -> String {
        self.metric.quantity.format_value(value)
    }

    /// The quantity, and its argument.
    pub fn metric(&self) -> &Metric {
        &self.metric
    }

    pub fn quantity_name(&self) -> &'static str {
        self.metric.quantity_name()
    }

    /// Whether it is `log(NODE) ~ TEXT`.
    pub(crate) fn looks_for_log_line(&self) -> bool {
        self.quantity_name() == "log" && self.cmp == Comparison::Contains
    }

    /// The quantity's node argument.
    pub fn node(&self) -> Option<&NodeName> {
        self.metric.node()
    }

    /// The group that it names.
    pub fn group(&self) -> Option<&GroupName> {
        self.metric.group.as_ref()
    }

    /// Whether it must name a group where a lab has several: it names no node or session, and its value isn't the same
    /// for all groups.
    pub fn needs_group_name(&self) -> bool {
        const SHARED: [&str; 6] = [
            "copies",
            "disk_free",
            "sql_rows",
            "sql_value",
            "sqlstate",
            "writer_held",
        ];
        self.metric.of.is_none() && !SHARED.contains(&self.quantity_name())
    }

    /// The node's name that it compares with, if its quantity is `primary`.
    pub fn expected_primary_name(&self) -> Option<&str> {
        let QuantityValue::Text(name) = &self.value else {
            return None;
        };
        (self.quantity_name() == "primary" && !self.cmp.is_substring_match()).then_some(name)
    }

    /// The word that its quantity must equal, if it is a word.
    pub fn expected_word(&self) -> Option<&str> {
        match &self.value {
            QuantityValue::Text(word) if self.cmp == Comparison::Eq => Some(word),
            QuantityValue::Text(_) | QuantityValue::Number(_) | QuantityValue::Lines(_) | QuantityValue::Unknown => {
                None
            }
        }
    }

    /// A lint: why this well-formed condition can never hold, or never fail.
    pub fn why_always_true_or_false(&self) -> Option<String> {
        let quantity = self.metric.quantity;
        let name = self.quantity_name();
        let is_sign_char = |c: &char| "!=<>~".contains(*c);
        let sign: String = self
            .text
            .chars()
            .skip_while(|c| !is_sign_char(c))
            .take_while(is_sign_char)
            .collect();
        if COMPARISONS.iter().all(|(known, _)| *known != sign) {
            return Some(format!("`{sign}` is not a comparison; use one of = != < <= > >= ~ !~"));
        }

        let ordered = matches!(
            self.cmp,
            Comparison::Lt | Comparison::Le | Comparison::Gt | Comparison::Ge
        );
        match (&self.value, quantity.dimension) {
            (QuantityValue::Number(n), Dimension::Count) if n.fract() != 0.0 && name != "commits_per_s" && !ordered => {
                Some(format!("`{name}` is a whole number; it is never {n}"))
            }
            (QuantityValue::Text(_), _) if ordered && words::allowed_values_of(name).is_some() => {
                Some(format!("`{name}` is a word, and words are compared with = or !="))
            }
            _ => None,
        }
    }

    /// The quantity's session argument.
    pub fn session_argument(&self) -> Option<&NodeName> {
        if self.metric.quantity.of == ArgumentKind::Session {
            self.metric.of.as_ref()
        } else {
            None
        }
    }
}

/// Compares two numbers or two texts. Texts that differ only in case are equal, and texts that are both numbers are
/// compared as numbers.
fn comparison_holds(actual: &QuantityValue, cmp: Comparison, expected: &QuantityValue) -> bool {
    let order = match (actual, expected) {
        (QuantityValue::Number(a), QuantityValue::Number(b)) => a.partial_cmp(b),
        (QuantityValue::Text(a), QuantityValue::Text(b)) if a.eq_ignore_ascii_case(b) => {
            Some(std::cmp::Ordering::Equal)
        }
        (QuantityValue::Text(a), QuantityValue::Text(b)) => match (a.parse::<f64>(), b.parse::<f64>()) {
            (Ok(a), Ok(b)) => a.partial_cmp(&b),
            _ => Some(a.cmp(b)),
        },
        _ => None,
    };
    order.is_some_and(|o| match cmp {
        Comparison::Eq => o.is_eq(),
        Comparison::Ne => o.is_ne(),
        Comparison::Lt => o.is_lt(),
        Comparison::Le => o.is_le(),
        Comparison::Gt => o.is_gt(),
        Comparison::Ge => o.is_ge(),
        Comparison::Contains | Comparison::NotContains => false,
    })
}

impl fmt::Display for Condition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl From<Condition> for String {
    fn from(condition: Condition) -> Self {
        condition.text
    }
}

impl TryFrom<String> for Condition {
    type Error = ConditionError;

    fn try_from(text: String) -> Result<Self, ConditionError> {
        text.parse()
    }
}

impl FromStr for Condition {
    type Err = ConditionError;

    fn from_str(text: &str) -> Result<Self, ConditionError> {
        Self::parse(text).map_err(|error| {
            suggestion::unknown_operator(text).unwrap_or_else(|| suggestion::with_related_quantity(text, error))
        })
    }
}

impl Condition {
    fn parse(text: &str) -> Result<Self, ConditionError> {
        // Of operators at the same position the longest counts, so that `<=` isn't read as `<`.
        let (at, sign, cmp) = COMPARISONS
            .iter()
            .filter_map(|(sign, cmp)| text.find(sign).map(|at| (at, *sign, *cmp)))
            .min_by_key(|(at, sign, _)| (*at, std::cmp::Reverse(sign.len())))
            .ok_or_else(metric::syntax_error)?;
        let left = text[..at].trim();
        let right = text[at + sign.len()..].trim();

        let metric: Metric = left.parse()?;
        let quantity = metric.quantity;
        words::check_comparison(quantity, cmp).map_err(ConditionError)?;
        let value = parse_value(quantity, right)?;
        if !cmp.is_substring_match()
            && let QuantityValue::Text(word) = &value
        {
            words::require_allowed_value(quantity.name, word).map_err(ConditionError)?;
        }

        Ok(Self {
            text: text.trim().to_owned(),
            metric,
            cmp,
            value,
        })
    }
}

fn parse_value(quantity: &Quantity, value_text: &str) -> Result<QuantityValue, ConditionError> {
    if value_text.is_empty() {
        return Err(ConditionError(format!(
            "`{}` needs a value to compare with",
            quantity.name
        )));
    }
    if matches!(quantity.dimension, Dimension::Text | Dimension::Lines) {
        return Ok(QuantityValue::Text(value_text.trim_matches(['\'', '"']).to_owned()));
    }

    parse_number(quantity.name, quantity.dimension, value_text).map(QuantityValue::Number)
}

/// Parses a size with its unit, such as `1MB`, into bytes.
pub fn parse_size_bytes(text: &str) -> Result<u64, ConditionError> {
    let bytes = parse_number("disk_free", Dimension::Bytes, text.trim())?;
    if bytes < 0.0 {
        Err(ConditionError(format!("`{text}` is negative")))
    } else {
        Ok(bytes as u64)
    }
}

/// Parses a number with its unit into the base unit of `dimension`. `name` is the quantity's, for error messages.
fn parse_number(name: &str, dimension: Dimension, text: &str) -> Result<f64, ConditionError> {
    let (digits, unit) = units::split_number_and_unit(text);
    let number: f64 = digits
        .parse()
        .map_err(|_| ConditionError(format!("`{text}` is not a number")))?;

    let (known_units, base) = dimension.units_and_base_factor();
    if let Some(factor) = units::unit_factor(known_units, units::normalize_unit(unit)) {
        return Ok(number * factor as f64 / base as f64);
    }

    let is_count = dimension == Dimension::Count;
    if unit.is_empty() && (is_count || number == 0.0) {
        return Ok(number);
    }

    let why = if is_count {
        format!("`{name}` is a plain count; `{unit:.12}` doesn't belong there")
    } else if unit.is_empty() {
        format!("`{name}` needs a unit: {}", units::list_unit_names(known_units))
    } else {
        format!(
            "`{unit:.12}` is not a unit of `{name}`: use {}",
            units::list_unit_names(known_units)
        )
    };
    Err(ConditionError(why))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use replab_cluster::{Cluster, Group, Node};
    use replab_data::nodes::sample::NodeState;

    #[test]
    fn conditions_are_parsed_and_evaluated() {
        let mut model = Cluster::from(Group {
            nodes: vec![Node::new("s1".parse().unwrap(), None)],
            ..Group::default()
        });
        model.groups[0].nodes[0].state = NodeState::Frozen;
        let line = replab_data::nodes::sample::LogLine::new("LOG", "it forked off");
        model.groups[0].nodes[0].logs.push_back(replab_cluster::LogEntry {
            at: replab_data::Stamp(1),
            line,
        });
        model.groups[0]
            .ledger
            .record_attempts(&[replab_data::work::write_ids::IdRange {
                client: 1,
                first: 1,
                last: 5,
            }]);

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
            assert_eq!(
                text.parse::<Condition>()
                    .unwrap()
                    .holds_with_value(model.first_group())
                    .0,
                holds,
                "{text}"
            );
        }
    }

    #[test]
    fn suspicious_conditions_parse_with_a_lint() {
        for (text, part) in [
            ("waiting = 1.5", Some("a whole number")),
            ("state(p) > running", Some("compared with = or !=")),
            ("waiting < 1.5", None),
            ("commits_per_s = 0.5", None),
            ("sql_value > 3", None),
            ("sql_value >> 3", Some("`>>` is not a comparison")),
            ("log(p) ~ => x", None),
        ] {
            let lint = text.parse::<Condition>().unwrap().why_always_true_or_false();
            assert_eq!(lint.is_some(), part.is_some(), "{text}: {lint:?}");
            assert!(lint.unwrap_or_default().contains(part.unwrap_or_default()));
        }
    }

    #[test]
    fn parse_errors_name_the_problem() {
        for (text, part) in [
            ("waiting", "a condition is"),
            ("wating > 0", "did you mean `waiting`"),
            ("state = frozen", "state(s1)"),
            ("replay_lag(s1) > 5", "needs a unit: B, kB, MB, GB, TB"),
            ("replay_lag(s1) > 5s", "not a unit of `replay_lag`"),
            ("acked > many", "not a number"),
            ("acked > 5MB", "plain count"),
            ("state(S1) = down", "can't be a name"),
            ("acked >", "needs a value to compare with"),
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
        fn arbitrary_input_does_not_panic(text in ".{0,80}") {
            if let Ok(condition) = text.parse::<Condition>() {
                condition.holds_with_value(Cluster::default().first_group());
                prop_assert_eq!(condition.to_string().parse::<Condition>().map(|c| c.text), Ok(text.trim().to_owned()));
            }
        }
    }
}

//! The synchronous rule: `synchronous_standby_names` as a value (PostgreSQL manual, "Synchronous Replication").

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

mod grammar;

const WORDS_FOR_OFF: [&str; 6] = ["off", "none", "async", "asynchronous", "false", "no"];
const WORDS_FOR_MODES: [&str; 12] = [
    "on",
    "true",
    "yes",
    "sync",
    "synchronous",
    "first",
    "any",
    "all",
    "quorum",
    "local",
    "remote_write",
    "remote_apply",
];

/// Which standbys a commit waits for.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum SyncRule {
    /// None: commits are asynchronous.
    #[default]
    Off,
    /// The first `k` connected standbys of the list, in its order.
    First(u32, Vec<String>),
    /// Any `k` standbys of the list.
    Any(u32, Vec<String>),
}

/// The text isn't a rule that the lab understands.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a synchronous rule: use off, first N (s1, s2) or any N (s1, s2)")]
pub struct SyncRuleError(String);

impl SyncRule {
    /// How many standbys must confirm a commit; 0 when off.
    pub fn required_confirmations(&self) -> u32 {
        match self {
            Self::Off => 0,
            Self::First(k, _) | Self::Any(k, _) => *k,
        }
    }

    /// The listed names, in order.
    pub fn names(&self) -> &[String] {
        match self {
            Self::Off => &[],
            Self::First(_, names) | Self::Any(_, names) => names,
        }
    }

    /// Whether commits wait for any standby.
    pub fn is_on(&self) -> bool {
        *self != Self::Off
    }

    /// Whether a standby with this application_name counts: names compare without case, `*` matches all.
    pub fn matches_standby(&self, name: &str) -> bool {
        self.names().iter().any(|n| n == "*" || n.eq_ignore_ascii_case(name))
    }

    /// Whether it lists `*`, which matches every standby.
    pub fn has_wildcard(&self) -> bool {
        self.names().iter().any(|name| name == "*")
    }

    /// A rule of the same kind that waits for `required` of these names. It is `Off` if that number is 0.
    #[must_use]
    pub fn with_list(&self, required: u32, names: Vec<String>) -> Self {
        match self {
            Self::First(..) if required > 0 => Self::First(required, names),
            Self::Any(..) if required > 0 => Self::Any(required, names),
            Self::Off | Self::First(..) | Self::Any(..) => Self::Off,
        }
    }

    /// The rule as it works on one server. A server is not its own standby, so its name matches nothing; how many
    /// standbys are needed stays.
    #[must_use]
    pub fn effective_on(&self, server: &str) -> Self {
        let others = |names: &[String]| {
            names
                .iter()
                .filter(|n| !n.eq_ignore_ascii_case(server))
                .cloned()
                .collect()
        };
        match self {
            Self::Off => Self::Off,
            Self::First(k, names) => Self::First(*k, others(names)),
            Self::Any(k, names) => Self::Any(*k, others(names)),
        }
    }

    /// The value for `synchronous_standby_names`.
    pub fn to_setting_value(&self) -> String {
        let (word, k, names) = match self {
            Self::Off => return String::new(),
            Self::First(k, names) => ("FIRST", k, names),
            Self::Any(k, names) => ("ANY", k, names),
        };
        let quoted: Vec<String> = names.iter().map(|n| quote_name_if_needed(n)).collect();
        format!("{word} {k} ({})", quoted.join(", "))
    }

    /// Reads a value of `synchronous_standby_names`: `FIRST n (…)`, `ANY n (…)`, `n (…)` or a bare list. None if the lab
    /// doesn't understand it. To PostgreSQL, `off` is just a standby's name.
    pub fn from_setting(text: &str) -> Option<Self> {
        grammar::parse(text)
    }

    /// Whether `sync` may set it. PostgreSQL accepts more, but such a rule can't be met.
    fn is_sensible(&self) -> bool {
        let is_sensible = |name: &String| (1..=63).contains(&name.len()) && !name.chars().any(char::is_control);
        self.required_confirmations() <= 1000 && self.names().iter().all(is_sensible)
    }

    /// Whether two rules make commits wait for the same standbys. The order matters only where FIRST has a choice.
    pub fn is_equivalent(&self, other: &Self) -> bool {
        let sorted = |rule: &Self| {
            let mut names: Vec<String> = rule.names().iter().map(|name| name.to_ascii_lowercase()).collect();
            names.sort();
            names
        };
        let has_choice =
            |rule: &Self| rule.required_confirmations() < rule.names().len() as u32 || rule.matches_standby("*");
        let is_any = |rule: &Self| matches!(rule, Self::Any(..));
        let ignores_order = !has_choice(self) || (is_any(self) && is_any(other));

        self == other
            || (ignores_order
                && self.required_confirmations() == other.required_confirmations()
                && sorted(self) == sorted(other))
    }
}

fn quote_name_if_needed(name: &str) -> String {
    let plain = name == "*"
        || (name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_')
            && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_'));
    if plain && !["first", "any"].contains(&name.to_ascii_lowercase().as_str()) {
        name.to_owned()
    } else {
        format!("\"{}\"", name.replace('"', "\"\""))
    }
}

impl fmt::Display for SyncRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::Off {
            return f.write_str("off");
        }
        f.write_str(
            &self
                .to_setting_value()
                .replacen("FIRST", "first", 1)
                .replacen("ANY", "any", 1),
        )
    }
}

impl FromStr for SyncRule {
    type Err = SyncRuleError;

    /// Accepts `off`, and whatever [`SyncRule::from_setting`] does, except a single word that only sounds like a mode.
    /// As a standby's name, it would block every commit.
    fn from_str(text: &str) -> Result<Self, SyncRuleError> {
        let word = text.trim().to_ascii_lowercase();
        if WORDS_FOR_OFF.contains(&word.as_str()) {
            return Ok(Self::Off);
        }

        Self::from_setting(text)
            .filter(|rule| rule.is_sensible() && !WORDS_FOR_MODES.contains(&word.as_str()))
            .ok_or_else(|| SyncRuleError(text.chars().take(80).collect()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn off_is_a_name_in_a_setting_but_not_in_a_command() {
        assert_eq!(
            SyncRule::from_setting("off"),
            Some(SyncRule::First(1, vec!["off".to_owned()]))
        );
        assert_eq!("off".parse(), Ok(SyncRule::Off));
    }

    #[test]
    fn parses_postgres_syntax() {
        let list = |names: &[&str]| names.iter().map(|n| (*n).to_owned()).collect::<Vec<_>>();
        for (text, rule) in [
            ("", SyncRule::Off),
            ("off", SyncRule::Off),
            ("Async", SyncRule::Off),
            ("first 1 (async)", SyncRule::First(1, list(&["async"]))),
            ("s1", SyncRule::First(1, list(&["s1"]))),
            ("s1, s2", SyncRule::First(1, list(&["s1", "s2"]))),
            ("2 (s1, s2)", SyncRule::First(2, list(&["s1", "s2"]))),
            ("FIRST 1 (s1,s2)", SyncRule::First(1, list(&["s1", "s2"]))),
            ("any 2 (\"a-b\", s2, s3)", SyncRule::Any(2, list(&["a-b", "s2", "s3"]))),
            ("*", SyncRule::First(1, list(&["*"]))),
            ("dr$1", SyncRule::First(1, list(&["dr$1"]))),
            ("\"a,b\"", SyncRule::First(1, list(&["a,b"]))),
            ("\"x(1)\", s2", SyncRule::First(1, list(&["x(1)", "s2"]))),
            (
                "ANY 1(\"x(1)\",\"a\"\"b\", 7)",
                SyncRule::Any(1, list(&["x(1)", "a\"b", "7"])),
            ),
            ("\"first 1 (s1)\"", SyncRule::First(1, list(&["first 1 (s1)"]))),
            ("first\t1\n(süd–1)", SyncRule::First(1, list(&["süd–1"]))),
        ] {
            assert_eq!(text.parse::<SyncRule>(), Ok(rule.clone()), "{text}");
            assert_eq!(rule.to_setting_value().parse::<SyncRule>(), Ok(rule.clone()), "{text}");
            assert_eq!(rule.to_string().parse::<SyncRule>(), Ok(rule), "{text}");
        }

        for text in [
            "on",
            "ANY",
            "first",
            "remote_apply",
            "first (s1)",
            "first 0 (s1)",
            "any 1 ()",
            "first 1 (s1",
            "some 1 (s1)",
            "s1; drop",
            "any x (s1)",
            "\"s1",
            "s1,",
            "s1 s2",
            "\"\"",
            "any 1 (s1) s2",
            "any 1001 (s1)",
        ] {
            assert!(text.parse::<SyncRule>().is_err(), "{text}");
        }
    }

    #[test]
    fn server_is_not_its_own_standby() {
        for (rule, works) in [
            ("off", "off"),
            ("any 1 (p, s1, s2)", "any 1 (s1, s2)"),
            ("first 2 (s1, P)", "first 2 (s1)"),
            ("first 1 (*)", "first 1 (*)"),
        ] {
            assert_eq!(
                rule.parse::<SyncRule>().unwrap().effective_on("p").to_string(),
                works,
                "{rule}"
            );
        }

        let empty_rule = "first 1 (p)".parse::<SyncRule>().unwrap().effective_on("p");
        assert!(empty_rule.is_on() && empty_rule.names().is_empty());
    }
}

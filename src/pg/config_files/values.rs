//! Compares a value in a configuration file with the one in force (manual, "Parameter Names and Values").

use replab_data::units::{SIZES, TIMES, unit_factor};

use super::SettingRow;

/// The text settings whose value PostgreSQL rewrites, apart from case and spaces.
const REWRITTEN: [&str; 5] = [
    "datestyle",
    "timezone",
    "log_timezone",
    "client_encoding",
    "log_directory",
];

/// The old spellings that `enumvals` hides, for the settings that need a restart, and what they mean.
const OLD_SPELLINGS: [(&str, &str, &str); 2] = [
    ("wal_level", "archive", "replica"),
    ("wal_level", "hot_standby", "replica"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Comparison {
    Same,
    Different,
    /// The spellings differ, but the server may show this value in another spelling.
    Unknown,
}

impl Comparison {
    fn of(is_same: bool) -> Self {
        if is_same { Self::Same } else { Self::Different }
    }
}

pub(super) fn compare(value: &str, setting: &SettingRow) -> Comparison {
    let in_force = setting.reset_val.as_deref().unwrap_or_default();
    let as_text = compare_texts(value, in_force);
    if as_text == Comparison::Same {
        return as_text;
    }

    let comparison = match setting.vartype.as_str() {
        "integer" | "real" => compare_numbers(value, in_force, setting),
        "bool" | "enum" => compare_choices(value, in_force, setting),
        _ if REWRITTEN.iter().any(|name| setting.name.eq_ignore_ascii_case(name)) => None,
        _ => Some(as_text),
    };
    comparison.unwrap_or(Comparison::Unknown)
}

pub(super) fn compare_texts(value: &str, in_force: &str) -> Comparison {
    let normalize = |text: &str| text.replace(' ', "").to_lowercase();
    Comparison::of(normalize(value) == normalize(in_force))
}

fn compare_numbers(value: &str, in_force: &str, setting: &SettingRow) -> Option<Comparison> {
    let number = parse_number(value, setting)?;
    let in_force: f64 = in_force.parse().ok()?;
    // An integer is rounded, and a real number is shown with six digits.
    let tolerance = if setting.vartype == "real" {
        in_force.abs() * 1e-5 + f64::EPSILON
    } else {
        1.0
    };
    Some(Comparison::of((number - in_force).abs() < tolerance))
}

/// None for a spelling that `enumvals` hides, such as `on` for `wal_compression`.
fn compare_choices(value: &str, in_force: &str, setting: &SettingRow) -> Option<Comparison> {
    Some(Comparison::of(
        parse_choice(value, setting)?.eq_ignore_ascii_case(in_force),
    ))
}

/// Whether the value is known to be one that the setting accepts.
pub(super) fn is_valid(value: &str, setting: &SettingRow) -> bool {
    let limit = |text: &Option<String>| text.as_ref()?.parse::<f64>().ok();
    match setting.vartype.as_str() {
        "integer" | "real" => parse_number(value, setting)
            .is_some_and(|number| limit(&setting.min_val) <= Some(number) && Some(number) <= limit(&setting.max_val)),
        "bool" | "enum" => parse_choice(value, setting).is_some(),
        _ => true,
    }
}

/// The value as `pg_settings` would show it.
fn parse_choice<'a>(value: &str, setting: &'a SettingRow) -> Option<&'a str> {
    let switch = parse_switch(value);
    let Some(choices) = &setting.enumvals else {
        return switch;
    };
    let mut old = OLD_SPELLINGS.iter();
    let renamed = old.find(|(name, spelling, _)| *name == setting.name && spelling.eq_ignore_ascii_case(value));
    let value = renamed.map_or(value, |(_, _, meaning)| meaning);
    let is_meant = |choice: &&String| choice.eq_ignore_ascii_case(value) || Some(choice.as_str()) == switch;
    choices.iter().find(is_meant).map(String::as_str)
}

/// PostgreSQL accepts any prefix that is unique.
fn parse_switch(value: &str) -> Option<&'static str> {
    let value = value.to_ascii_lowercase();
    let abbreviates = |words: [&str; 2]| !value.is_empty() && words.iter().any(|word| word.starts_with(&value));
    match value.as_str() {
        "on" | "1" => Some("on"),
        "off" | "of" | "0" => Some("off"),
        _ if abbreviates(["true", "yes"]) => Some("on"),
        _ if abbreviates(["false", "no"]) => Some("off"),
        _ => None,
    }
}

/// The number in the setting's own unit. An integer may be octal or hexadecimal.
fn parse_number(value: &str, setting: &SettingRow) -> Option<f64> {
    let value = value.trim();
    if let Some(digits) = value.strip_prefix("0x") {
        return i64::from_str_radix(digits, 16).ok().map(|number| number as f64);
    }

    let digits = value.trim_end_matches(|c: char| c.is_ascii_alphabetic());
    let unit = &value[digits.len()..];
    let digits = digits.trim_end();
    let number = match i64::from_str_radix(digits, 8) {
        Ok(octal) if digits.starts_with('0') && setting.vartype == "integer" => octal as f64,
        _ => digits.parse().ok()?,
    };
    if unit.is_empty() {
        return Some(number);
    }

    let (blocks, own_unit) = match setting.unit.as_deref()? {
        "8kB" => (8, "kB"),
        own_unit => (1, own_unit),
    };
    [SIZES, TIMES].into_iter().find_map(|units| {
        let own_factor = unit_factor(units, own_unit)? * blocks;
        Some(number * unit_factor(units, unit)? as f64 / own_factor as f64)
    })
}

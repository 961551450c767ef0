//! Units of sizes and times as PostgreSQL's settings have them (see "Setting Parameters"): one table for commands,
//! links and server output.

use serde::{Deserialize, Serialize};

/// Units of one kind, smallest first: the name, and how many of the smallest unit it is.
pub type Units = [(&'static str, u64)];

/// Sizes; the smallest unit is the byte.
pub const SIZES: &Units = &[
    ("B", 1),
    ("kB", 1 << 10),
    ("MB", 1 << 20),
    ("GB", 1 << 30),
    ("TB", 1 << 40),
];

/// Times; the smallest unit is the microsecond.
pub const TIMES: &Units = &[
    ("us", 1),
    ("ms", 1_000),
    ("s", 1_000_000),
    ("min", 60_000_000),
    ("h", 3_600_000_000),
    ("d", 86_400_000_000),
];

/// What a value measures, for its units and error messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Dimension {
    Count,
    Bytes,
    /// A time, kept in milliseconds.
    Time,
    /// A word.
    Text,
    Lines,
}

impl Dimension {
    /// The units for input, and the unit for storage as a number of the smallest.
    pub fn units_and_base_factor(self) -> (&'static Units, u64) {
        match self {
            Self::Bytes => (SIZES, 1),
            Self::Time => (TIMES, 1_000),
            Self::Count | Self::Text | Self::Lines => (&[], 1),
        }
    }
}

/// How many of the smallest unit this unit is.
pub fn unit_factor(units: &Units, unit: &str) -> Option<u64> {
    units.iter().find(|(name, _)| *name == unit).map(|(_, factor)| *factor)
}

/// The names of the units, for error messages.
pub fn list_unit_names(units: &Units) -> String {
    units.iter().map(|(name, _)| *name).collect::<Vec<_>>().join(", ")
}

/// PostgreSQL's spelling of a unit: the screen says µs, so users type that, too.
pub fn normalize_unit(unit: &str) -> &str {
    if unit == "µs" { "us" } else { unit }
}

/// Splits a text into its number and the rest.
pub fn split_number_and_unit(text: &str) -> (&str, &str) {
    let at = text
        .find(|c: char| !(c.is_ascii_digit() || "+-.".contains(c)))
        .unwrap_or(text.len());
    (&text[..at], text[at..].trim())
}

/// Reads a number with its unit, in the smallest unit, rounded; None if either is missing or the number is negative.
pub fn parse_quantity(text: &str, units: &Units) -> Option<u64> {
    let (number, unit) = split_number_and_unit(text);
    let value = number.parse::<f64>().ok()? * unit_factor(units, normalize_unit(unit))? as f64;
    (0.0..=1e18).contains(&value).then(|| value.round() as u64)
}

/// The number in the largest unit that divides it, so that it reads back as the same.
pub fn format_exact(n: u64, units: &Units) -> String {
    let (unit, factor) = units
        .iter()
        .rfind(|(_, factor)| n.is_multiple_of(*factor))
        .unwrap_or(&("", 1));
    format!("{}{unit}", n / factor)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn quantity_requires_a_unit() {
        for (text, units, expected) in [
            ("1.5MB", SIZES, Some(1_572_864)),
            ("64 kB", SIZES, Some(65_536)),
            ("5µs", TIMES, Some(5)),
            ("2min", TIMES, Some(120_000_000)),
            ("2min", SIZES, None),
            ("5", TIMES, None),
            ("ms", TIMES, None),
            ("-1ms", TIMES, None),
            ("1e3ms", TIMES, None),
        ] {
            assert_eq!(parse_quantity(text, units), expected, "{text}");
        }
    }

    proptest! {
        #[test]
        fn exact_format_round_trips(n in 0_u64..1 << 52) {
            for units in [SIZES, TIMES] {
                prop_assert_eq!(parse_quantity(&format_exact(n, units), units), Some(n));
            }
        }
    }
}

//! The due date of a part of a course.

use std::fmt;
use std::str::FromStr;

use jiff::fmt::temporal::Pieces;
use jiff::tz::TimeZone;
use jiff::{Timestamp, Zoned};

const EXAMPLES: &str = "\"2027-01-15 18:00 Europe/Berlin\" or \"2027-01-15 18:00+01:00\"";

/// A moment, and the time zone in which it is shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueDate(Zoned);

impl DueDate {
    pub fn timestamp(&self) -> Timestamp {
        self.0.timestamp()
    }
}

impl fmt::Display for DueDate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.strftime("%a %-d %b %Y, %H:%M %Z").fmt(f)
    }
}

impl FromStr for DueDate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || format!("a due date needs a valid day, a time and a time zone, like {EXAMPLES}");
        let text = text.trim().replace(" +", "+").replace(" -", "-");
        let (moment, zone_name) = match text.rsplit_once(' ') {
            Some((moment, name)) if name.starts_with(char::is_alphabetic) => (moment.trim_end(), Some(name)),
            _ => (text.as_str(), None),
        };

        let pieces = Pieces::parse(moment).map_err(|_| invalid())?;
        let local = pieces.date().to_datetime(pieces.time().ok_or_else(invalid)?);
        let zone = match (pieces.to_numeric_offset(), zone_name) {
            (Some(offset), None) => TimeZone::fixed(offset),
            // An abbreviation such as EST would ignore daylight saving time.
            (None, Some(name)) if name.contains('/') || name == "UTC" => TimeZone::get(name)
                .map_err(|_| format!("this machine doesn't know the time zone `{name:.40}`; write {EXAMPLES}"))?,
            _ => return Err(invalid()),
        };

        // When the clocks change, students get the benefit of the doubt.
        zone.to_ambiguous_zoned(local).later().map(Self).map_err(|_| invalid())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offsets_and_zones_give_the_same_moment() {
        for text in [
            "2027-01-15 18:00+01:00",
            " 2027-01-15 12:00 -05:00",
            "2027-01-15T17:00:00Z",
            "2027-01-15 17:00 UTC",
        ] {
            let due: DueDate = text.parse().unwrap();
            assert_eq!(due.timestamp().to_string(), "2027-01-15T17:00:00Z", "{text}");
        }
    }

    #[test]
    fn nothing_is_guessed() {
        for text in [
            "",
            "Friday",
            "2027-07-15 18:00 EST",
            "2027-01-15",
            "2027-01-15 UTC",
            "2027-01-15 18:00",
            "2027-01-15 06:00 PM",
            "2027-02-30 18:00 UTC",
            "01/02/2027 18:00 UTC",
            "2027-01-15 18:00 Europe/Berln",
            "2027-01-15 18:00+01:00 UTC",
        ] {
            assert!(text.parse::<DueDate>().is_err(), "{text}");
        }
    }
}

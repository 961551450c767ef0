//! The due date of a part of a course.

use std::fmt;
use std::str::FromStr;

use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::temporal::Pieces;
use jiff::tz::{Offset, TimeZone};
use jiff::{Timestamp, ZonedDateTime};

const EXAMPLES: &str = "\"2027-01-15 18:00 Europe/Berlin\" or \"2027-01-15 18:00+01:00\"";

/// A day such as 01/02/2027 is left out, because it means different things in different countries.
const DAY_FORMATS: [&str; 8] = [
    "%Y-%m-%d", "%Y%m%d", "%Y/%m/%d", "%d.%m.%Y", "%d %b %Y", "%d %B %Y", "%b %d %Y", "%B %d %Y",
];
const WEEKDAY_FORMATS: [&str; 3] = ["", "%a ", "%A "];
const TIME_FORMATS: [&str; 4] = ["%H:%M", "%I:%M%p", "%I:%M:%S%p", "%I%p"];
/// The abbreviations of these zones have only one meaning, unlike CST, IST and PST. They are in POSIX notation, so they
/// need no time zone database.
const ABBREVIATED_ZONES: [&str; 10] = [
    "MST7MDT,M3.2.0,M11.1.0",
    "EST5EDT,M3.2.0,M11.1.0",
    "GMT0BST,M3.5.0/1,M10.5.0",
    "WET0WEST,M3.5.0/1,M10.5.0",
    "CET-1CEST,M3.5.0,M10.5.0/3",
    "EET-2EEST,M3.5.0/3,M10.5.0/4",
    "JST-9",
    "KST-9",
    "AEST-10AEDT,M10.1.0,M4.1.0/3",
    "NZST-12NZDT,M9.5.0,M4.1.0/3",
];

/// A moment, and the time zone in which it is shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DueDate {
    moment: ZonedDateTime,
    /// Whether its time and offset may have been meant as a range of times, like "10:00-12:00".
    may_be_range: bool,
}

impl DueDate {
    pub fn timestamp(&self) -> Timestamp {
        self.moment.timestamp()
    }

    /// Fails if it may not be the moment that its author meant.
    pub fn validate(&self) -> Result<(), String> {
        let offset = self.moment.offset();
        if !(Offset::constant(-12)..=Offset::constant(14)).contains(&offset) {
            return Err(format!(
                "no time zone has the offset {offset}, and a range of times can't be a due date; write one like {EXAMPLES}"
            ));
        }
        if self.may_be_range {
            return Err(format!(
                "it may be a range of times, or a time at the offset {offset}; write one time, and a region with a city \
                 or \"UTC{offset}\""
            ));
        }
        Ok(())
    }
}

impl fmt::Display for DueDate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.moment.strftime("%a %-d %b %Y, %H:%M %Z").fmt(f)
    }
}

impl FromStr for DueDate {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parsed = split_moment_and_zone(text).and_then(|(local, zone)| {
            // When the clocks change, students get the benefit of the doubt.
            zone.to_ambiguous_zoned_datetime(local)
                .later()
                .map_err(|_| "the year is out of range".to_owned())
        });
        let moment = parsed.map_err(|why| format!("{why}; write a due date like {EXAMPLES}"))?;
        Ok(Self {
            may_be_range: may_be_range(text, &moment),
            moment,
        })
    }
}

/// Whether the offset follows the time directly, and would be a later time of that day. Nobody writes a range with
/// seconds or with the `T` of ISO 8601.
fn may_be_range(text: &str, moment: &ZonedDateTime) -> bool {
    let text = text.to_uppercase();
    let is_iso = text.matches(':').count() > 2 || text.split(' ').any(|word| word.contains(':') && word.contains('T'));
    let names_zone = text.contains("UTC") || text.contains("GMT") || moment.time_zone().to_fixed_offset().is_err();
    let end = Offset::UTC.duration_since(moment.offset());
    let is_later = end > moment.time().duration_since(Time::midnight());
    // "11:00-01:00" is far more likely to end at 1 p.m. than to be a time in the Azores.
    let ends_after_noon = moment.hour() <= 12 && (1..=2).contains(&end.as_hours());
    !is_iso && !names_zone && (is_later || ends_after_noon)
}

fn split_moment_and_zone(text: &str) -> Result<(DateTime, TimeZone), String> {
    let iso = text.trim().replace(" +", "+").replace(" -", "-");
    if let Ok(pieces) = Pieces::parse(&iso)
        && let Some(time) = pieces.time()
        && let Some(offset) = pieces.to_numeric_offset()
    {
        return Ok((pieces.date().to_datetime(time), TimeZone::fixed(offset)));
    }

    let words = split_words(text);
    let (day, rest) = parse_first_words(&words, " ", parse_day)
        .ok_or_else(|| format!("the day in `{text:.40}` is invalid or ambiguous"))?;

    let Some((local, zone)) = parse_first_words(rest, "", |time| parse_time_on(day, time)) else {
        return Err(match rest.first() {
            Some(word) => format!("`{word:.40}` is not a time of day"),
            None => "the time of day is missing".to_owned(),
        });
    };
    Ok((local, parse_zone(&zone.join(" "), local)?))
}

/// Also separates the day, the time and the offset in "2027-01-15T18:00+1".
fn split_words(text: &str) -> Vec<&str> {
    let mut words = Vec::new();
    for mut word in text.split(|c: char| c.is_whitespace() || ",()".contains(c)) {
        if let Some((day, time)) = word.split_once(['T', 't'])
            && parse_day(day).is_some()
        {
            words.push(day);
            word = time;
        }
        if let Some(sign) = word.find(['+', '-'])
            && word[..sign].contains(':')
        {
            words.push(&word[..sign]);
            word = &word[sign..];
        }
        words.push(word);
    }
    words.retain(|word| !["", "at"].contains(word));
    words
}

/// Parses as many of the first four words as possible, and returns the remaining ones.
fn parse_first_words<'a, T>(
    words: &'a [&'a str],
    separator: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Option<(T, &'a [&'a str])> {
    (1..=4).rev().find_map(|count| {
        let (first, rest) = words.split_at_checked(count)?;
        Some((parse(&first.join(separator))?, rest))
    })
}

fn parse_day(text: &str) -> Option<Date> {
    let mut days = DAY_FORMATS
        .iter()
        .flat_map(|day| WEEKDAY_FORMATS.map(|weekday| format!("{weekday}{day}")))
        .filter_map(|format| Date::strptime(format, text).ok());
    days.find(|day| day.year() >= 1000)
}

fn parse_time_on(day: Date, text: &str) -> Option<DateTime> {
    if text == "24:00" {
        return Some(day.tomorrow().ok()?.into());
    }
    // The parser for ISO 8601 would drop an offset.
    if text.contains(['+', '-']) {
        return None;
    }

    let without_dots = text.to_lowercase().replace(".m.", "m").replace(".m", "m");
    let typed = TIME_FORMATS
        .iter()
        .find_map(|format| Time::strptime(format, &without_dots).ok());
    Some(day.to_datetime(typed.or_else(|| text.parse().ok())?))
}

fn parse_zone(text: &str, local: DateTime) -> Result<TimeZone, String> {
    if text.is_empty() {
        return Err("the time zone is missing".to_owned());
    }
    if text.contains('/') || text.eq_ignore_ascii_case("UTC") {
        return TimeZone::get(text).map_err(|_| format!("this machine doesn't know the time zone `{text:.40}`"));
    }

    let name = text.to_uppercase().replace(' ', "");
    if name == "GMT" {
        return Ok(TimeZone::UTC);
    }
    let offset = parse_offset(name.trim_start_matches("UTC").trim_start_matches("GMT"));
    offset
        .map(TimeZone::fixed)
        .or_else(|| zone_with_abbreviation(&name, local))
        .ok_or_else(|| format!("the time zone `{text:.40}` must be a region with a city, or an offset"))
}

/// The abbreviation must be in use at that time, because somebody who writes EST in July probably means EDT.
fn zone_with_abbreviation(abbreviation: &str, local: DateTime) -> Option<TimeZone> {
    let mut zones = ABBREVIATED_ZONES.iter().filter_map(|rules| TimeZone::posix(rules).ok());
    zones.find(|zone| {
        let moment = zone.to_ambiguous_timestamp(local).later();
        moment.is_ok_and(|moment| zone.to_offset_info(moment).abbreviation() == abbreviation)
    })
}

/// Reads "+1", "-05" or "+05:30".
fn parse_offset(text: &str) -> Option<Offset> {
    let digits = text.strip_prefix(['+', '-'])?;
    let time = ["%H", "%H:%M", "%H%M"]
        .iter()
        .find_map(|format| Time::strptime(format, digits).ok())?;
    let offset = Offset::try_from(time.duration_since(Time::midnight())).ok()?;
    Some(if text.starts_with('-') { -offset } else { offset })
}

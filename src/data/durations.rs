//! Reads and writes lengths of time.

use crate::Stamp;
use crate::units::{TIMES, format_exact, parse_quantity};

/// Reads a time in microseconds: with one of PostgreSQL's units, as in `1.5s` or `2d`, or as in `1m30s` or `2 hours`.
/// None if it has no unit, or is negative.
pub fn parse_micros(text: &str) -> Option<u64> {
    match text.parse::<jiff::SignedDuration>() {
        Ok(duration) => duration.as_micros().try_into().ok(),
        Err(_) => parse_quantity(text, TIMES),
    }
}

/// Reads a time as the clock and the journal show it: `00:41`, `00:41.5` or `1:02:03`.
pub fn parse_lab_time(text: &str) -> Option<Stamp> {
    let (larger, seconds) = text.rsplit_once(':')?;
    let (hours, minutes) = larger.split_once(':').unwrap_or(("0", larger));
    let hours = hours.parse::<u8>().ok()?;
    let minutes = minutes.parse::<u8>().ok().filter(|n| *n < 60)?;
    let us = parse_quantity(&format!("{seconds}s"), TIMES).filter(|us| *us < 60_000_000)?;

    let is_plain = text.bytes().all(|b| b.is_ascii_digit() || b":.".contains(&b));
    is_plain.then_some(Stamp((u64::from(hours) * 60 + u64::from(minutes)) * 60_000_000 + us))
}

/// Milliseconds as seconds with one decimal: `0.4 s`.
pub fn format_seconds(ms: u64) -> String {
    format!("{:.1} s", ms as f64 / 1e3)
}

/// Microseconds with a readable unit.
pub fn format_micros(us: u64) -> String {
    match us {
        0 => "0 ms".to_owned(),
        1..1_000 => format!("{us} µs"),
        1_000..9_950 => format!("{:.1} ms", us as f64 / 1e3),
        9_950..999_500 => format!("{:.0} ms", us as f64 / 1e3),
        999_500..59_950_000 => format!("{:.1} s", us as f64 / 1e6),
        _ => format_minutes_or_hours(us / 1_000_000),
    }
}

/// Seconds as minutes or hours, for a time that rounds to a minute or more.
fn format_minutes_or_hours(seconds: u64) -> String {
    let seconds = seconds.max(60);
    match seconds {
        0..3_600 => format!("{} min {:02} s", seconds / 60, seconds % 60),
        _ => format!("{} h {:02} min", seconds / 3_600, seconds / 60 % 60),
    }
}

/// A delay as the setting spells it: `1h`, `500ms`.
pub fn format_delay(ms: u64) -> String {
    format_exact(ms.saturating_mul(1_000), TIMES)
}

/// A time of the journal with its tenths of a second: `00:41.5`.
pub fn format_lab_time(at: Stamp) -> String {
    format!("{}.{}", at.format_elapsed(), at.0 / 100_000 % 10)
}

/// Microseconds as "0.4 ms", "502 ms" or "12.0 s": times that stand in one column need no smaller unit.
pub fn format_trace_time(us: u64) -> String {
    if us < 1_000 {
        format!("{:.1} ms", us as f64 / 1e3)
    } else {
        format_micros(us)
    }
}

/// A running duration: in seconds with one decimal, so that its unit doesn't change while it is watched.
pub fn format_elapsed(ms: u64) -> String {
    if ms < 59_950 {
        format_seconds(ms)
    } else {
        format_minutes_or_hours(ms / 1_000)
    }
}

/// Milliseconds in the largest unit that needs no fraction: `5 s`, `1 min`, `250 ms`; 0 is `off`.
pub fn format_duration_setting(ms: u64) -> String {
    match ms {
        0 => "off".to_owned(),
        _ if ms.is_multiple_of(60_000) => format!("{} min", ms / 60_000),
        _ if ms.is_multiple_of(1_000) => format!("{} s", ms / 1_000),
        _ => format!("{ms} ms"),
    }
}

/// Time limits are this many times as long while the machine is overloaded.
pub const PATIENCE: u32 = 5;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_just_below_a_minute_is_rounded_up() {
        assert_eq!(
            [59_949, 59_950, 60_000].map(format_elapsed),
            ["59.9 s", "1 min 00 s", "1 min 00 s"]
        );
        assert_eq!(format_micros(59_999_999), "1 min 00 s");
    }

    #[test]
    fn both_grammars_are_read() {
        for (text, expected) in [
            ("1.5s", Some(1_500_000)),
            ("1m30s", Some(90_000_000)),
            ("2 hours", Some(7_200_000_000)),
            ("1d", Some(86_400_000_000)),
            ("5µs", Some(5)),
            ("5", None),
            ("-1s", None),
        ] {
            assert_eq!(parse_micros(text), expected, "{text}");
        }
    }
}

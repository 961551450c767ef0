//! Formats numbers with their units: bytes, durations, counts and timestamps.

use replab_data::text::pluralize;

/// A count with commas.
pub(crate) fn format_count(n: u64) -> String {
    let digits = n.to_string();
    let mut text = String::with_capacity(digits.len() + digits.len() / 3);
    for (i, digit) in digits.chars().enumerate() {
        if i > 0 && (digits.len() - i).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// A rate: `0.5/s`, `1,203/s`.
pub(crate) fn format_rate(rate: f64) -> String {
    if rate > 0.0 && rate < 9.95 {
        format!("{rate:.1}/s")
    } else {
        format!("{}/s", format_count(rate.round() as u64))
    }
}

/// `1 standby`, `2 standbys`.
pub(crate) fn plural(n: usize, noun: &str) -> String {
    format!("{} {}", format_count(n as u64), pluralize(n as u64, noun))
}

#[cfg(test)]
mod tests {
    use replab_data::Stamp;
    use replab_data::durations::{format_duration_setting, format_elapsed, format_lab_time, format_micros};
    use replab_data::text::format_bytes;

    use super::*;

    #[test]
    fn numbers_are_formatted_with_units() {
        let all = |f: fn(u64) -> String, pairs: &[(u64, &str)]| {
            for (n, text) in pairs {
                assert_eq!(f(*n), *text);
            }
        };

        all(
            format_bytes,
            &[
                (0, "0 B"),
                (1_023, "1023 B"),
                (8_704, "8.5 kB"),
                (1 << 20, "1.0 MB"),
                (300 << 30, "300 GB"),
            ],
        );

        all(
            format_micros,
            &[
                (0, "0 ms"),
                (999, "999 µs"),
                (4_100, "4.1 ms"),
                (350_000, "350 ms"),
                (4_100_000, "4.1 s"),
            ],
        );

        all(
            format_micros,
            &[
                (999_600, "1.0 s"),
                (192_000_000, "3 min 12 s"),
                (3_720_000_000, "1 h 02 min"),
            ],
        );

        all(
            format_count,
            &[(0, "0"), (999, "999"), (48_203, "48,203"), (1_234_567, "1,234,567")],
        );
        all(
            format_duration_setting,
            &[(0, "off"), (5_000, "5 s"), (60_000, "1 min"), (250, "250 ms")],
        );
        all(
            format_elapsed,
            &[(0, "0.0 s"), (4_100, "4.1 s"), (61_000, "1 min 01 s")],
        );
        assert_eq!(
            (format_rate(0.0), format_rate(0.5), format_rate(1_203.4)),
            ("0/s".into(), "0.5/s".into(), "1,203/s".into())
        );
        assert_eq!(
            (Stamp(192_400_000).format_elapsed(), format_lab_time(Stamp(192_400_000))),
            ("03:12".into(), "03:12.4".into())
        );

        assert_eq!(
            (plural(1, "fault"), plural(0, "fault")),
            ("1 fault".into(), "0 faults".into())
        );
    }
}

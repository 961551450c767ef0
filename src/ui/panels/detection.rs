//! Which server will give up on a silent link, and when, in one line.

use replab_cluster::network::timeouts::TimeoutCountdown;
use replab_data::durations::{format_duration_setting, format_elapsed};

/// `p gives up on s1 in 0.9 s (wal_sender_timeout 5 s)`, or without the setting.
pub(crate) fn describe_countdown(countdown: &TimeoutCountdown, with_setting: bool) -> String {
    let TimeoutCountdown {
        by,
        on,
        setting,
        timeout_ms,
        ..
    } = countdown;
    let left = countdown.left_ms().map(format_elapsed);

    match (left, with_setting) {
        (Some(left), true) => {
            format!(
                "{by} gives up on {on} in {left} ({setting} {})",
                format_duration_setting(*timeout_ms)
            )
        }
        (Some(left), false) => format!("{by} gives up on {on} in {left}"),
        (None, true) => format!("{by} never gives up on {on} ({setting} is 0)"),
        (None, false) => format!("{by} never gives up on {on}"),
    }
}

/// All countdowns where they fit; else the first, and the number of the others.
pub(crate) fn countdowns_line(countdowns: &[TimeoutCountdown], width: usize) -> String {
    let joined = |with_setting| {
        countdowns
            .iter()
            .map(|countdown| describe_countdown(countdown, with_setting))
            .collect::<Vec<_>>()
            .join(" · ")
    };
    let fits = [joined(true), joined(false)]
        .into_iter()
        .find(|text| text.chars().count() <= width);
    if let Some(text) = fits {
        return text;
    }

    match countdowns {
        [] => String::new(),
        [only] => describe_countdown(only, false),
        [first, rest @ ..] => format!("{} · and {} more", describe_countdown(first, false), rest.len()),
    }
}

//! Which server will give up on a silent link, and when, in one line.

use crate::model::network::timeouts::Countdown;
use crate::ui::figures;

/// `p gives up on s1 in 0.9 s (wal_sender_timeout 5 s)`, or without the setting.
pub(super) fn in_words(countdown: &Countdown, long: bool) -> String {
    let Countdown { by, on, setting, timeout_ms, .. } = countdown;
    let left = countdown.left_ms().map(figures::lasted);
    match (left, long) {
        (Some(left), true) => format!("{by} gives up on {on} in {left} ({setting} {})", figures::setting(*timeout_ms)),
        (Some(left), false) => format!("{by} gives up on {on} in {left}"),
        (None, true) => format!("{by} never gives up on {on} ({setting} is 0)"),
        (None, false) => format!("{by} never gives up on {on}"),
    }
}

/// All countdowns where they fit; else the first, and the number of the others.
pub(super) fn line(countdowns: &[Countdown], width: usize) -> String {
    let joined = |long| countdowns.iter().map(|c| in_words(c, long)).collect::<Vec<_>>().join(" · ");
    let fits = [joined(true), joined(false)].into_iter().find(|text| text.chars().count() <= width);
    fits.unwrap_or_else(|| match countdowns {
        [] => String::new(),
        [only] => in_words(only, false),
        [first, rest @ ..] => format!("{} · and {} more", in_words(first, false), rest.len()),
    })
}

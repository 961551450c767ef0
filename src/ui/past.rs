//! Time travel in a recording or a running lab: its clock, timeline and seek keys. Navigation keys work as usual;
//! action keys are refused.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::text::{Line, Span};
use replab_data::Stamp;

use crate::input::bindings::binding::{KeyBinding, KeyCategory, KeyHandler};
use crate::input::keys::Key::{self, Char as C};
use crate::input::keys::Seek;
use crate::text::prose;
use crate::theme::Theme;
use crate::view::Past;
use crate::widgets;

/// Speeds, as multiples of the recorded one.
pub const SPEEDS: [f64; 9] = [0.25, 0.5, 1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0];
/// The recorded speed among [`SPEEDS`].
pub const NORMAL_SPEED: usize = 2;

/// Where a moment is in the whole, in thousandths.
pub fn position_per_mille(at: Stamp, end: Stamp) -> u16 {
    let share = u128::from(at.0) * 1_000 / u128::from(end.0.max(1));
    u16::try_from(share).unwrap_or(1_000).min(1_000)
}

pub(super) fn replay_clock_line(past: &Past, theme: &Theme) -> Line<'static> {
    let (glyph, word) = match (past.playing, past.live) {
        (true, _) => ("▶", "replay"),
        (false, true) => ("◀", "the past"),
        (false, false) => ("■", "replay"),
    };

    let speed = if past.speed == NORMAL_SPEED {
        String::new()
    } else {
        format!(" ×{}", SPEEDS[past.speed])
    };
    let at = past.at.format_elapsed();
    let end = past.end.format_elapsed();
    span!(theme.badge_warn; " {glyph} {word} {at} of {end}{speed} ").into()
}

/// A line over the hints: the whole time, the moment shown, the marks, and the text of the last one.
pub(super) fn draw_time_bar(buf: &mut Buffer, area: Rect, past: &Past, theme: &Theme) {
    let width = usize::from(area.width);
    let last = prose::clip(&past.last_mark_text, width * 2 / 5);
    let available = width.saturating_sub(prose::width(&last) + 4);
    let column = |share: u16| usize::from(share) * available.saturating_sub(1) / 1_000;
    let cursor = column(position_per_mille(past.at, past.end));
    if cursor >= available {
        return;
    }

    let mut cells: Vec<&str> = (0..available).map(|at| if at < cursor { "━" } else { "─" }).collect();
    for mark in &past.marks {
        let at = column(*mark);
        if let Some(cell) = cells.get_mut(at) {
            *cell = if at < cursor { "╋" } else { "┼" };
        }
    }

    let bar = line![
        " ",
        Span::styled(cells[..cursor].concat(), theme.key),
        Span::styled("●", theme.strong),
        Span::styled(cells[cursor + 1..].concat(), theme.dim),
        "  ",
        Span::styled(last, theme.dim)
    ];
    widgets::line(buf, area, bar);
}

pub(super) fn draw_key_hints(buf: &mut Buffer, area: Rect, past: &Past, theme: &Theme) {
    let all = seek_bindings(past.has_texts).map(|row| match row.seek {
        Seek::Play if past.playing => widgets::key_hint(row.keys[0], "pause", theme),
        Seek::Leave if !past.live => widgets::key_hint(row.keys[0], "leave", theme),
        _ => widgets::key_hint(row.keys[0], row.label, theme),
    });
    widgets::line(buf, area, widgets::hint_line(all, usize::from(area.width)));
}

/// Keys that make the same move.
pub(super) struct SeekBinding {
    /// The keys, the first one shown.
    pub keys: &'static [Key],
    /// One or two words for the hint line.
    pub label: &'static str,
    /// One sentence.
    pub help: &'static str,
    seek: Seek,
}

const fn seek_binding(keys: &'static [Key], label: &'static str, help: &'static str, seek: Seek) -> SeekBinding {
    SeekBinding {
        keys,
        label,
        help,
        seek,
    }
}

const PAST: &[SeekBinding] = &[
    seek_binding(
        &[C('t'), Key::Esc],
        "back to now",
        "back to now; closes a recording (`q` too)",
        Seek::Leave,
    ),
    seek_binding(&[C(' ')], "play", "play or pause", Seek::Play),
    seek_binding(&[Key::Left], "5 s back", "five seconds back", Seek::By(-5)),
    seek_binding(&[Key::Right], "fwd", "five seconds forward", Seek::By(5)),
    seek_binding(
        &[C('[')],
        "prev action",
        "to the previous action: a command from the user or a lesson",
        Seek::Mark { forward: false },
    ),
    seek_binding(
        &[C(']')],
        "next action",
        "to the next action",
        Seek::Mark { forward: true },
    ),
    seek_binding(&[C('.')], "next event", "to the next event", Seek::Step),
    seek_binding(
        &[C('>')],
        "faster",
        "faster, up to 64 times",
        Seek::Pace { faster: true },
    ),
    seek_binding(
        &[C('<')],
        "slower",
        "slower, down to a quarter",
        Seek::Pace { faster: false },
    ),
    seek_binding(&[Key::Home], "start", "the beginning", Seek::Home),
    seek_binding(&[Key::End], "end", "the end", Seek::End),
    seek_binding(&[Key::PageUp], "minute back", "a minute back", Seek::By(-60)),
    seek_binding(&[Key::PageDown], "minute fwd", "a minute forward", Seek::By(60)),
];

/// In the recording of a lesson, these rows have the keys of the running lesson. A presenter's remote also sends `.` and
/// Esc, which must do no harm.
const FOR_TEXTS: &[SeekBinding] = &[
    seek_binding(
        &[C(' '), Key::PageDown],
        "next text",
        "to the next text, and pause there",
        Seek::Text { forward: true },
    ),
    seek_binding(
        &[Key::Backspace, Key::PageUp],
        "back",
        "to the previous text",
        Seek::Text { forward: false },
    ),
    seek_binding(&[C('A')], "play", "play or pause", Seek::Play),
    seek_binding(&[C('q'), C('t')], "leave", "close the recording", Seek::Leave),
];

/// The rows that apply, in the order of the hint line.
pub(super) fn seek_bindings(has_texts: bool) -> impl Iterator<Item = &'static SeekBinding> {
    let own = if has_texts { FOR_TEXTS } else { &[] };
    let is_replaced = move |row: &SeekBinding| {
        let shares_key = |other: &SeekBinding| other.keys.iter().any(|key| row.keys.contains(key));
        own.iter().any(shares_key) || (has_texts && row.seek == Seek::Step)
    };
    own.iter().chain(PAST.iter().filter(move |row| !is_replaced(row)))
}

/// These open windows whose purpose is to run commands, which is impossible in the past.
const ACTION_WINDOW_KEYS: [Key; 3] = [C('F'), C('i'), C(':')];

/// The keys of a row of the main table that work in the past as usual; none if the row runs a command.
pub(super) fn usable_keys(binding: &KeyBinding, past: &Past) -> Vec<Key> {
    let is_read_only = match binding.handler {
        KeyHandler::Navigate(_) => true,
        KeyHandler::Send(_) => matches!(binding.group, KeyCategory::Navigation | KeyCategory::Lab),
        KeyHandler::Open(_) => {
            matches!(
                binding.group,
                KeyCategory::Node | KeyCategory::Lesson | KeyCategory::Navigation | KeyCategory::Lab
            )
        }
        KeyHandler::Action(_) => false,
    };
    if !is_read_only {
        return Vec::new();
    }

    let is_usable = |key: &Key| !ACTION_WINDOW_KEYS.contains(key) && seek_for_key(*key, past).is_none();
    binding.keys.iter().copied().filter(is_usable).collect()
}

/// The tables for docs/learning/recordings.md.
pub fn seek_keys_markdown() -> String {
    let row = |row: &SeekBinding| {
        let keys: Vec<String> = row.keys.iter().map(|key| format!("`{key}`")).collect();
        format!("| {} | {} |\n", keys.join(" "), row.help)
    };
    let table = |heading: &str, rows: &[SeekBinding]| {
        format!("| {heading} | what it does |\n|---|---|\n") + &rows.iter().map(row).collect::<String>()
    };
    table("key", PAST) + "\n" + &table("in the recording of a lesson", FOR_TEXTS)
}

pub(super) fn seek_for_key(key: Key, past: &Past) -> Option<Seek> {
    if matches!(key, C('q') | Key::Ctrl('c')) && !past.live {
        return Some(Seek::Leave);
    }
    let mut rows = seek_bindings(past.has_texts);
    rows.find(|row| row.keys.contains(&key)).map(|row| row.seek)
}

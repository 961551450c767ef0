//! The learner's position on the core path, or in a course that has no core path.

use ratatui::macros::{line, span};
use ratatui::text::{Line, Span};

use super::{CORE_MARK, MenuEntry, StartMenu};
use crate::theme::Theme;

const MAX_BAR_WIDTH: usize = 26;

fn lessons_on_path(menu: &StartMenu) -> Vec<&MenuEntry> {
    let has_core_path = menu.lessons.iter().any(|lesson| lesson.is_core);
    let lessons = menu.lessons.iter();
    lessons.filter(|lesson| lesson.is_core || !has_core_path).collect()
}

pub(super) fn bar(menu: &StartMenu, width: u16, theme: &Theme) -> Line<'static> {
    let path = lessons_on_path(menu);
    let Some(first) = path.first() else {
        return Line::default();
    };
    let played = path.iter().filter(|lesson| lesson.is_played()).count();

    let name = if first.is_core {
        span!(theme.title; "{CORE_MARK} Core path  ")
    } else {
        span!(theme.title; "Your progress  ")
    };
    let count = span!("  {played} of {} played", path.len());

    let bar_width = usize::from(width)
        .saturating_sub(name.width() + count.width())
        .min(MAX_BAR_WIDTH);
    let filled = bar_width * played / path.len();
    line![
        name,
        Span::styled("█".repeat(filled), theme.good),
        Span::styled("░".repeat(bar_width - filled), theme.border),
        count,
    ]
}

/// The lessons' numbers, with a tick for each that has been played. None if they don't fit on one line.
pub(super) fn ticks(menu: &StartMenu, width: u16, theme: &Theme) -> Option<Line<'static>> {
    let next = menu.next_lesson();
    let mut line = Line::raw(" ");
    for lesson in lessons_on_path(menu) {
        let (mark, style) = if lesson.is_played() {
            ("✔", theme.good)
        } else if Some(lesson) == next {
            ("→", theme.key)
        } else {
            (" ", theme.dim)
        };
        line.push_span(span!(style; " {mark}{} ", lesson.number_label()));
    }
    (line.width() <= width.into()).then_some(line)
}

//! Which rows of a table are shown where not all fit: first those that the lesson's text speaks of. The last line says how many are left.

use std::collections::BTreeSet;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::Line;

use crate::model::Model;
use crate::ui::lesson::text;
use crate::ui::theme::Theme;
use crate::ui::widgets;

/// The words of the present text, and what it points at.
pub(super) struct Spoken(BTreeSet<String>);

impl Spoken {
    /// What the lesson speaks of now.
    pub fn of(model: Model) -> Self {
        let Some(script) = &model.shared.script else { return Self(BTreeSet::new()) };
        let mut words = words_of(&text::text(script));
        // An article, and no group's name.
        words.remove("a");
        words.extend(script.looks_at().iter().map(ToString::to_string));
        let shown = script.text_step().into_iter().flat_map(|step| &step.show);
        words.extend(shown.flat_map(|figure| words_of(&figure.to_string())));
        words.extend(script.goal().iter().flat_map(|condition| words_of(&condition.text)));
        Self(words)
    }

    /// Whether it speaks of this.
    pub fn has(&self, name: &str) -> bool {
        self.0.contains(name)
    }
}

fn words_of(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !(c.is_alphanumeric() || "_-".contains(c)));
    words.filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// The rows shown in so many lines, and how many come after them. Where all fit, they keep their order.
pub(super) fn fitting<T>(
    rows: &[T],
    (lines, each): (u16, usize),
    scrolled: usize,
    is_spoken_of: impl Fn(&T) -> bool,
) -> (Vec<&T>, usize) {
    let all = usize::from(lines) / each;
    if rows.len() <= all {
        return (rows.iter().collect(), 0);
    }
    let (spoken, others): (Vec<&T>, Vec<&T>) = rows.iter().partition(|row| is_spoken_of(row));
    let first = scrolled.min(rows.len() - all);
    let last_page = first + all >= rows.len();
    // The line that says how many are left takes the place of a row, unless there is only one.
    let room = if last_page { all } else { (usize::from(lines).saturating_sub(1) / each).max(1) };
    let shown: Vec<&T> = spoken.into_iter().chain(others).skip(first).take(room).collect();
    let left = rows.len() - first - shown.len();
    (shown, left)
}

/// "▼ 3 more" in the last line, if rows are left and the line is free.
pub(super) fn more(buf: &mut Buffer, area: Rect, left: usize, theme: &Theme) {
    if left > 0 && area.height > 1 {
        let last = Rect { y: area.bottom() - 1, height: 1, ..area };
        widgets::lines(buf, last, [Line::styled(format!("▼ {left} more"), theme.key)]);
    }
}

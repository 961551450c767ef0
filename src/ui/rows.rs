//! Which rows of a table are shown where not all fit: first those that the lesson's text mentions. The last line says how many are left.

use std::collections::BTreeSet;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::Line;

use crate::model::Model;
use crate::ui::lesson::text;
use crate::ui::theme::Theme;
use crate::ui::widgets;

/// The words of the present text, and what it points at.
pub(super) struct Mentions(BTreeSet<String>);

impl Mentions {
    /// What the lesson mentions now.
    pub fn in_current_lesson(model: Model) -> Self {
        let Some(script) = &model.shared.script else {
            return Self(BTreeSet::new());
        };
        let mut words = word_set(&text::text(script));
        // An article, and no group's name.
        words.remove("a");
        words.extend(script.highlights().iter().map(ToString::to_string));
        let shown = script.displayed_text_step().into_iter().flat_map(|step| &step.show);
        words.extend(shown.flat_map(|metric| word_set(&metric.to_string())));
        words.extend(
            script
                .current_goal_conditions()
                .iter()
                .flat_map(|condition| word_set(&condition.text)),
        );
        Self(words)
    }

    pub fn contains(&self, name: &str) -> bool {
        self.0.contains(name)
    }
}

fn word_set(text: &str) -> BTreeSet<String> {
    let words = text.split(|c: char| !(c.is_alphanumeric() || "_-".contains(c)));
    words.filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

/// The items shown in an area, with `each` lines for one and so many `scrolled` away; each with its first line. Where all fit, they keep their
/// order. Else the last line says "▼ 3 more".
pub(super) fn lay_out_visible_items<'a, T>(
    buf: &mut Buffer,
    area: Rect,
    items: &'a [T],
    (lines_per_item, scrolled): (usize, usize),
    is_mentioned: impl Fn(&T) -> bool,
    theme: &Theme,
) -> Vec<(&'a T, Rect)> {
    let (rows, all) = (
        area.rows().step_by(lines_per_item),
        usize::from(area.height) / lines_per_item,
    );
    if items.len() <= all {
        return items.iter().zip(rows).collect();
    }
    let (mentioned, others): (Vec<&T>, Vec<&T>) = items.iter().partition(|item| is_mentioned(item));
    let first = scrolled.min(items.len() - all);
    let last_page = first + all >= items.len();
    // The line that says how many are left takes the place of a row, unless there is only one.
    let visible = if last_page {
        all
    } else {
        (usize::from(area.height).saturating_sub(1) / lines_per_item).max(1)
    };
    let left = items.len().saturating_sub(first + visible);
    if left > 0 && area.height > 1 {
        widgets::line(
            buf,
            widgets::last_row(area),
            Line::styled(format!("▼ {left} more"), theme.key),
        );
    }
    mentioned
        .into_iter()
        .chain(others)
        .skip(first)
        .take(visible)
        .zip(rows)
        .collect()
}

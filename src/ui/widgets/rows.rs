//! Which rows of a table are shown where not all fit: first those that the lesson's text mentions. The last line says
//! how many are left.

use std::collections::BTreeSet;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::Line;
use replab_model::Model;

use crate::panels::lesson::text;
use crate::theme::Theme;
use crate::widgets;

/// The words of the lesson's current text, metrics and goal, and the names of what it highlights.
pub(crate) struct Mentions(BTreeSet<String>);

impl Mentions {
    /// What the lesson mentions now.
    pub fn in_current_lesson(model: Model) -> Self {
        let Some(script) = &model.shared.script else {
            return Self(BTreeSet::new());
        };

        let mut words = word_set(&text::text(script));
        // The article "a" must not count as a mention of the group `a`.
        words.remove("a");
        words.extend(script.highlights().iter().map(ToString::to_string));
        if let Some(step) = script.displayed_text_step() {
            for metric in &step.show {
                words.extend(word_set(&metric.to_string()));
            }
        }
        for condition in script.current_goal_conditions() {
            words.extend(word_set(&condition.text));
        }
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

/// The items that are shown in an area after skipping `scrolled` of them, each with its first line. If all fit, they
/// keep their order. Otherwise the mentioned ones come first, and this draws "▼ 3 more" in the last line.
pub(crate) fn lay_out_visible_items<'a, T>(
    buf: &mut Buffer,
    area: Rect,
    items: &'a [T],
    (lines_per_item, scrolled): (usize, usize),
    is_mentioned: impl Fn(&T) -> bool,
    theme: &Theme,
) -> Vec<(&'a T, Rect)> {
    let rows = area.rows().step_by(lines_per_item);
    let capacity = usize::from(area.height) / lines_per_item;
    if items.len() <= capacity {
        return items.iter().zip(rows).collect();
    }

    let (mentioned, others): (Vec<&T>, Vec<&T>) = items.iter().partition(|item| is_mentioned(item));
    let first = scrolled.min(items.len() - capacity);
    let is_last_page = first + capacity >= items.len();

    // The line that says how many are left takes the place of a row, unless there is only one.
    let visible = if is_last_page {
        capacity
    } else {
        (usize::from(area.height).saturating_sub(1) / lines_per_item).max(1)
    };
    let left = items.len().saturating_sub(first + visible);

    if left > 0 && area.height > 1 {
        let note = Line::styled(format!("▼ {left} more"), theme.key);
        widgets::line(buf, widgets::last_row(area), note);
    }

    mentioned
        .into_iter()
        .chain(others)
        .skip(first)
        .take(visible)
        .zip(rows)
        .collect()
}

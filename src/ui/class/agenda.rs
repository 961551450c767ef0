//! The first screen of a lecture: its lessons, and when each one begins.

use ratatui::buffer::Buffer;
use ratatui::macros::{line, span};
use ratatui::text::Line;
use replab_data::text::count_with_noun;

use crate::text::prose;
use crate::theme::Theme;
use crate::widgets;

const MAX_WIDTH: u16 = 72;
/// The rows of the frame, and of the blank lines inside it.
const FRAME_ROWS: u16 = 4;
/// The columns of the frame, its margins and a lesson's minute.
const COLUMNS_BESIDE_TITLE: u16 = 15;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Agenda {
    /// The course's title.
    pub title: String,
    /// Each lesson's first minute, and its title.
    pub lessons: Vec<(u64, String)>,
}

impl Agenda {
    /// Covers the whole screen.
    pub(crate) fn draw(&self, buf: &mut Buffer, theme: &Theme) {
        let area = buf.area;
        let title_width = usize::from(MAX_WIDTH.min(area.width).saturating_sub(COLUMNS_BESIDE_TITLE));
        let lesson_line = |(minute, title): &(u64, String)| {
            line![
                span!(theme.dim; " {minute:>3} min   "),
                span!(theme.strong; "{}", prose::clip(title, title_width)),
            ]
        };
        let mut lines: Vec<Line> = self.lessons.iter().map(lesson_line).collect();

        let rows = usize::from(area.height.saturating_sub(FRAME_ROWS));
        if lines.len() > rows {
            let rest = lines.split_off(rows.saturating_sub(1)).len();
            let text = format!(" and {}", count_with_noun(rest as u64, "more lesson"));
            lines.push(Line::styled(text, theme.dim));
        }

        widgets::clear_area(buf, area, theme);
        let size = (MAX_WIDTH, lines.len() as u16 + FRAME_ROWS);
        let footer = "Space or PgDn continues   PgUp goes back";
        let inner = widgets::draw_window_frame(buf, size, &self.title, footer, theme);
        widgets::lines(buf, widgets::skip_top_rows(inner, 1), lines);
    }
}

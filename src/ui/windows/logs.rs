//! The log of one node, newest at the bottom, filtered.

use ratatui::buffer::Buffer;
use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::Line;
use replab_cluster::{LogEntry, Node};
use replab_data::NodeName;
use replab_data::durations::format_lab_time;
use replab_lab::LabModel;

use crate::input::keys::Key;
use crate::text::prose;
use crate::theme::Theme;
use crate::view::{View, Window, WindowOutcome};
use crate::widgets::{self, draw_window_frame};
use crate::windows::cursor::{node_at_offset, try_scroll_from_bottom};
use crate::windows::input_line::InputLine;

#[derive(Debug)]
pub struct LogsWindow {
    pub node: NodeName,
    /// Only lines that contain this are shown.
    pub filter: InputLine,
    /// Whether the filter is being typed.
    pub typing: bool,
    /// How many of the newest lines are scrolled away.
    pub scrolled_back: usize,
}

impl LogsWindow {
    pub(crate) fn new(node: NodeName, typing: bool) -> Self {
        Self {
            node,
            filter: InputLine::default(),
            typing,
            scrolled_back: 0,
        }
    }

    /// The newest matching lines that fit. A long entry takes several.
    fn last_lines(&self, node: &Node, (width, height): (usize, usize), theme: &Theme) -> Vec<Line<'static>> {
        let query = self.filter.text().to_lowercase();
        let contains_query = |text: &str| query.is_empty() || text.to_lowercase().contains(&query);
        let matches = |l: &&LogEntry| contains_query(&l.line.text) || contains_query(&l.line.severity);
        let total = node.logs.iter().filter(matches).count();
        if total == 0 {
            let text = if node.logs.is_empty() {
                "It has logged nothing yet."
            } else {
                "No line matches."
            };
            return vec![Line::styled(text, theme.dim)];
        }

        let newest = node
            .logs
            .iter()
            .rev()
            .filter(matches)
            .skip(self.scrolled_back.min(total - 1));
        let rows = newest.flat_map(|logged| log_entry_lines(logged, width, theme).into_iter().rev());
        let mut lines: Vec<Line> = rows.take(height).collect();
        lines.reverse();
        lines
    }
}

impl Window for LogsWindow {
    fn name(&self) -> &'static str {
        "a server's log"
    }

    fn draw(&self, buf: &mut Buffer, model: LabModel, view: &View) {
        let name = &self.node;
        let filter = &self.filter;
        let theme = &view.theme;
        let foot = "↑↓ scroll   ←→ other node   / filter   Esc closes";
        let Some(node) = model.node(name) else { return };
        let has_filter_row = self.typing || !filter.text().is_empty();
        let filter_rows = u16::from(has_filter_row);
        let (max_width, max_height) = (buf.area.width.saturating_sub(4), buf.area.height.saturating_sub(4));

        // The frame takes two rows, and with its margins four columns.
        let text_size = (
            max_width.saturating_sub(4).into(),
            max_height.saturating_sub(2 + filter_rows).into(),
        );
        let lines = self.last_lines(node, text_size, theme);
        // The window keeps its size while the filter is being typed.
        let height = if self.typing {
            max_height
        } else {
            lines.len() as u16 + filter_rows + 2
        };
        let inner = draw_window_frame(buf, (max_width, height), &format!("Log of {name}"), foot, theme);

        if self.typing {
            filter.draw(buf, inner, "/", theme);
        } else if has_filter_row {
            widgets::line(buf, inner, Line::styled(format!("/{}", filter.text()), theme.key));
        }
        widgets::lines(buf, widgets::skip_top_rows(inner, filter_rows), lines);
    }

    fn key(&mut self, key: Key, model: LabModel, _: &mut View) -> WindowOutcome {
        match key {
            Key::Esc => {
                self.filter = InputLine::default();
                self.typing = false;
            }
            Key::Enter if self.typing => self.typing = false,
            _ if self.typing && self.filter.key(key) => self.scrolled_back = 0,
            Key::Char('/') => self.typing = true,
            Key::Char('L' | 'q') | Key::Enter => return WindowOutcome::Close(None),
            Key::Left => self.node = node_at_offset(model, &self.node, -1),
            Key::Right | Key::Tab => self.node = node_at_offset(model, &self.node, 1),
            Key::Home => self.scrolled_back = 5_000,
            _ => {
                try_scroll_from_bottom(&mut self.scrolled_back, key);
            }
        }
        WindowOutcome::Stay(None)
    }

    fn input_line(&mut self) -> Option<&mut InputLine> {
        self.typing.then_some(&mut self.filter)
    }

    fn handles_esc(&self) -> bool {
        self.typing || !self.filter.text().is_empty()
    }
}

fn log_entry_lines(logged: &LogEntry, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let style = match logged.line.severity.as_str() {
        "ERROR" | "FATAL" | "PANIC" => theme.bad,
        "WARNING" => theme.warn,
        "LOG" | "" => Style::new(),
        _ => theme.dim,
    };
    let time = span!(theme.dim; "{} ", format_lab_time(logged.at));
    prose::wrap_spans(
        &[time, span!(style; "{:<8} {}", logged.line.severity, logged.line.text)],
        width,
        17,
    )
}

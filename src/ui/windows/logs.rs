//! The log of one node, newest at the bottom, filtered.

use ratatui::buffer::Buffer;
use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::Line;
use replab_model::{LogEntry, Model, NodeName};

use crate::input::keys::Key;
use crate::text::{metrics, prose};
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
}

impl Window for LogsWindow {
    fn name(&self) -> &'static str {
        "a server's log"
    }

    fn draw(&self, buf: &mut Buffer, model: Model, view: &View) {
        let name = &self.node;
        let filter = &self.filter;
        let theme = &view.theme;
        let foot = "↑↓ scroll   ←→ other node   / filter   Esc closes";
        let size = (buf.area.width.saturating_sub(4), buf.area.height.saturating_sub(4));
        let inner = draw_window_frame(buf, size, &format!("Log of {name}"), foot, theme);
        let Some(node) = model.node(name) else { return };

        if self.typing {
            filter.draw(buf, inner, "/", theme);
        } else if !filter.text().is_empty() {
            widgets::line(buf, inner, Line::styled(format!("/{}", filter.text()), theme.key));
        }

        let has_filter_row = self.typing || !filter.text().is_empty();
        let body = if has_filter_row {
            widgets::skip_top_rows(inner, 1)
        } else {
            inner
        };

        let query = filter.text().to_lowercase();
        let contains_query = |text: &str| query.is_empty() || text.to_lowercase().contains(&query);
        let matches = |l: &&LogEntry| contains_query(&l.line.text) || contains_query(&l.line.severity);
        let total = node.logs.iter().filter(matches).count();
        if total == 0 {
            let text = if node.logs.is_empty() {
                "It has logged nothing yet."
            } else {
                "No line matches."
            };
            return widgets::draw_placeholder(buf, body, text, theme);
        }

        // From the newest back until the window is full: a long line takes several rows.
        let newest = node
            .logs
            .iter()
            .rev()
            .filter(matches)
            .skip(self.scrolled_back.min(total - 1));
        let rows = newest.flat_map(|logged| {
            log_entry_lines(logged, usize::from(body.width), theme)
                .into_iter()
                .rev()
        });
        let rows: Vec<Line> = rows.take(usize::from(body.height)).collect();
        widgets::lines(buf, body, rows.into_iter().rev());
    }

    fn key(&mut self, key: Key, model: Model, _: &mut View) -> WindowOutcome {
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
    let time = span!(theme.dim; "{} ", metrics::format_lab_time(logged.at));
    prose::wrap_spans(
        &[time, span!(style; "{:<8} {}", logged.line.severity, logged.line.text)],
        width,
        17,
    )
}

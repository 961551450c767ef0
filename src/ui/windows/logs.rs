//! The log of one node, newest at the bottom, filtered.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::keys::Key;
use crate::model::{Logged, Model, NodeName};
use crate::ui::view::{Outcome, View, Window};
use crate::ui::widgets::{self, window};
use crate::ui::windows::cursor::{next_node, scroll_up};
use crate::ui::windows::input_line::InputLine;
use crate::ui::{figures, prose};

/// The window.
#[derive(Debug)]
pub struct LogsWindow {
    /// The node.
    pub node: NodeName,
    /// Only lines that hold this are shown.
    pub filter: InputLine,
    /// Whether the filter is being typed.
    pub typing: bool,
    /// How many of the newest lines are scrolled away.
    pub up: usize,
}

impl Window for LogsWindow {
    fn name(&self) -> &'static str {
        "a server's log"
    }

    fn draw(&self, buf: &mut Buffer, model: Model, view: &View) {
        let (name, filter) = (&self.node, &self.filter);
        let theme = &view.theme;
        let foot = "↑↓ scroll   ←→ other node   / filter   Esc closes";
        let size = (buf.area.width.saturating_sub(4), buf.area.height.saturating_sub(4));
        let inner = window(buf, size, &format!("Log of {name}"), foot, theme);
        let Some(node) = model.node(name) else { return };
        let body = if self.typing || !filter.text.is_empty() {
            let line = Rect { height: 1.min(inner.height), ..inner };
            if self.typing {
                filter.draw(buf, line, "/", theme);
            } else {
                widgets::lines(buf, line, [Line::styled(format!("/{}", filter.text), theme.key)]);
            }
            widgets::below(inner, 1)
        } else {
            inner
        };
        let wanted = filter.text.to_lowercase();
        let holds = |l: &&Logged| {
            wanted.is_empty()
                || l.line.text.to_lowercase().contains(&wanted)
                || l.line.severity.to_lowercase().contains(&wanted)
        };
        let total = node.logs.iter().filter(holds).count();
        if total == 0 {
            let text = if node.logs.is_empty() { "It has logged nothing yet." } else { "No line holds that." };
            widgets::hollow(buf, body, text, theme);
            return;
        }
        // From the newest back until the window is full: a long line takes several rows.
        let up = self.up.min(total - 1);
        let mut rows: Vec<Line<'static>> = Vec::new();
        for logged in node.logs.iter().rev().filter(holds).skip(up) {
            let mut wrapped = entry(logged, usize::from(body.width), view);
            wrapped.append(&mut rows);
            rows = wrapped;
            if rows.len() >= usize::from(body.height) {
                break;
            }
        }
        let extra = rows.len().saturating_sub(usize::from(body.height));
        widgets::lines(buf, body, rows.into_iter().skip(extra));
    }

    fn key(&mut self, key: Key, model: Model, _: &mut View) -> Outcome {
        match key {
            Key::Esc => (self.filter, self.typing) = (InputLine::default(), false),
            Key::Enter if self.typing => self.typing = false,
            _ if self.typing && self.filter.key(key) => self.up = 0,
            Key::Char('/') => self.typing = true,
            Key::Char('L' | 'q') | Key::Enter => return Outcome::Close(None),
            Key::Left => self.node = next_node(model, &self.node, -1),
            Key::Right | Key::Tab => self.node = next_node(model, &self.node, 1),
            Key::Home => self.up = 5_000,
            _ => drop(scroll_up(&mut self.up, key)),
        }
        Outcome::Stay(None)
    }

    fn input(&mut self) -> Option<&mut InputLine> {
        self.typing.then_some(&mut self.filter)
    }

    fn keeps_esc(&self) -> bool {
        self.typing || !self.filter.text.is_empty()
    }
}

fn entry(logged: &Logged, width: usize, view: &View) -> Vec<Line<'static>> {
    let theme = &view.theme;
    let style = match logged.line.severity.as_str() {
        "ERROR" | "FATAL" | "PANIC" => theme.bad,
        "WARNING" => theme.warn,
        "LOG" | "" => Style::new(),
        _ => theme.dim,
    };
    let spans = [
        Span::styled(format!("{} ", figures::moment(logged.at)), theme.dim),
        Span::styled(format!("{:<8} ", logged.line.severity), style),
        Span::styled(logged.line.text.as_str(), style),
    ];
    prose::wrap_spans(&spans, width, 17)
}

//! What one client of the writer sent and what came back, newest at the bottom.

use ratatui::buffer::Buffer;
use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_cluster::work::client_log::Exchange;
use replab_data::durations::format_lab_time;
use replab_data::work::write_ids::Ack;
use replab_lab::LabModel;

use crate::input::keys::Key;
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::{View, Window, WindowOutcome};
use crate::widgets::draw_text_window;
use crate::windows::cursor::try_scroll_from_bottom;

#[derive(Debug, Default)]
pub struct ClientWindow {
    /// How many of the newest entries are scrolled away.
    pub scrolled_back: usize,
}

impl Window for ClientWindow {
    fn name(&self) -> &'static str {
        "the clients' window"
    }

    fn draw(&self, buf: &mut Buffer, model: LabModel, view: &View) {
        let theme = &view.theme;
        let log = &model.writer.log;
        let title = log
            .client()
            .map_or("A client".to_owned(), |client| format!("Client {client}"));
        draw_text_window(
            buf,
            (86, &title, "↑↓ scroll   Esc closes"),
            usize::MAX,
            theme,
            |width| {
                let count = log.exchanges().len();
                if count == 0 {
                    return vec![Line::styled("It has sent nothing yet.", theme.dim)];
                }

                let shown = log.exchanges().take(count - self.scrolled_back.min(count - 1));
                shown
                    .flat_map(|exchange| exchange_lines(exchange, width, theme))
                    .collect()
            },
        );
    }

    fn key(&mut self, key: Key, _: LabModel, _: &mut View) -> WindowOutcome {
        match key {
            Key::Home => self.scrolled_back = 1_000,
            _ if try_scroll_from_bottom(&mut self.scrolled_back, key) => {}
            _ => return WindowOutcome::Close(None),
        }
        WindowOutcome::Stay(None)
    }
}

fn exchange_lines(exchange: &Exchange, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let first = exchange.writes.first;
    let last = exchange.writes.last;
    let which = if first == last {
        format!("write {}", metrics::format_count(first))
    } else {
        format!(
            "writes {} to {}",
            metrics::format_count(first),
            metrics::format_count(last)
        )
    };

    let (text, style) = match exchange.answer {
        None => ("INSERT sent", Style::new()),
        Some(Ack::Acked) => ("✔ INSERT 0 1", theme.good),
        Some(Ack::AckedWithWarning) => (
            "▲ WARNING: canceling wait for synchronous replication. Then: INSERT 0 1",
            theme.warn,
        ),
        Some(Ack::Failed) => ("✖ ERROR: the server refused it", theme.bad),
        Some(Ack::Unknown) => ("? no answer: the connection ended", theme.warn),
    };

    let spans = [
        span!(theme.dim; "{}  {which:<20}  ", format_lab_time(exchange.at)),
        Span::styled(text, style),
    ];
    prose::wrap_spans(&spans, width, 31)
}

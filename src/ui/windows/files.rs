//! The lines of a server's files that differ from PostgreSQL's defaults: what each means, and where the manual says more.

use ratatui::buffer::Buffer;
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::keys::{Intent, Key};
use crate::model::commands::NodeCommand;
use crate::model::nodes::sql_result::SqlResult;
use crate::model::{Model, NodeName};
use crate::ui::view::{Outcome, View, Window};
use crate::ui::widgets::{self, window};
use crate::ui::windows::cursor::{next_node, scroll};
use crate::ui::{figures, prose};

/// The window.
#[derive(Debug)]
pub struct FilesWindow {
    /// The node.
    pub node: NodeName,
    /// First line shown.
    pub scroll: usize,
}

impl FilesWindow {
    /// The lines as the files have them.
    fn text(&self, model: Model) -> String {
        let rows =
            model.node(&self.node).and_then(|node| node.files.as_ref()).map_or(&[][..], |(_, files)| &files.rows);
        rows.iter().map(|row| row.get(2).cloned().flatten().unwrap_or_default() + "\n").collect()
    }

    /// Goes to another node, which is asked for its files then.
    fn turn(&mut self, by: isize, model: Model, view: &mut View) -> Option<Intent> {
        *self = Self { node: next_node(model, &self.node, by), scroll: 0 };
        view.run(model, NodeCommand::Files(self.node.clone()).into())
    }
}

impl Window for FilesWindow {
    fn name(&self) -> &'static str {
        "the files"
    }

    fn draw(&self, buf: &mut Buffer, model: Model, view: &View) {
        let node = &self.node;
        let theme = &view.theme;
        let foot = "↑↓ scroll   ←→ other nodes   y copies   Esc closes";
        let title = format!("Files of {node}: what differs from the defaults");
        let inner = window(buf, (100, buf.area.height.saturating_sub(4)), &title, foot, theme);
        let Some((at, files)) = model.node(node).and_then(|node| node.files.as_ref()) else {
            return widgets::hollow(buf, inner, &format!("{node} was not asked yet, or doesn't answer."), theme);
        };
        let asked = Line::styled(format!("as they were at {}", figures::clock(*at)), theme.dim);
        widgets::lines(buf, inner, [asked]);
        let inner = widgets::below(inner, 2);
        widgets::page(buf, inner, lines(files, usize::from(inner.width), view), self.scroll);
    }

    fn key(&mut self, key: Key, model: Model, view: &mut View) -> Outcome {
        Outcome::Stay(match key {
            Key::Enter | Key::Char('q' | 'e') => return Outcome::Close(None),
            Key::Left => self.turn(-1, model, view),
            Key::Right | Key::Tab => self.turn(1, model, view),
            Key::Char('y') => Some(view.copy(self.text(model), "")),
            _ => {
                scroll(&mut self.scroll, key);
                None
            }
        })
    }
}

fn lines(files: &SqlResult, width: usize, view: &View) -> Vec<Line<'static>> {
    let theme = &view.theme;
    let (mut lines, mut file) = (Vec::new(), "");
    for row in &files.rows {
        let cell = |n: usize| row.get(n).and_then(Option::as_deref).unwrap_or_default();
        if cell(0) != file {
            file = cell(0);
            lines.extend([Line::default(), Line::styled(file.to_owned(), theme.title)]);
        }
        let spans = [Span::styled(format!("{:>4}  ", cell(1)), theme.dim), Span::styled(cell(2), theme.strong)];
        lines.extend(prose::wrap_spans(&spans, width, 6));
        let meaning = format!("      {} (manual: {})", cell(3), cell(4));
        lines.extend(prose::wrap_spans(&[Span::styled(meaning, theme.dim)], width, 6));
        if !cell(5).is_empty() {
            let spans = [Span::raw("      "), Span::styled(format!("▲ {}", cell(5)), theme.warn)];
            lines.extend(prose::wrap_spans(&spans, width, 8));
        }
    }
    if lines.is_empty() {
        return vec![Line::styled("Everything is as PostgreSQL has it by default.", Style::new())];
    }
    lines.remove(0);
    lines
}

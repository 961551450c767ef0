//! SQL on a node: the prompt, and the result of the last statement.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::keys::Key;
use crate::model::commands::{Command, Sql};
use crate::model::lessons::script::Script;
use crate::model::nodes::sql_result::SqlResult;
use crate::model::{Model, NodeName};
use crate::ui::view::{Outcome, View, Window};
use crate::ui::widgets::{self, Cell, window};
use crate::ui::windows::cursor::{next_node, scroll};
use crate::ui::windows::input_line::InputLine;
use crate::ui::{figures, prose};

const WIDEST: usize = 48;

/// The window.
#[derive(Debug)]
pub struct SqlWindow {
    /// The node.
    pub node: NodeName,
    /// The statement so far.
    pub input: InputLine,
    /// First row of the result shown.
    pub scroll: usize,
    /// How many statements back the line is; 0: it is a new one.
    pub back: usize,
}

impl SqlWindow {
    /// An empty line for this node.
    pub fn new(node: NodeName) -> Self {
        Self { node, input: InputLine::default(), scroll: 0, back: 0 }
    }

    /// Brings a statement back that was run before. The newest is the one that the lesson asks for.
    fn recall(&mut self, back: usize, model: Model, view: &View) {
        let wanted = model.shared.script.as_ref().and_then(Script::wanted).and_then(Command::sql);
        let mut earlier = wanted.map(|sql| &sql.text).into_iter().chain(view.statements.iter().rev());
        let text = back.checked_sub(1).and_then(|n| earlier.nth(n));
        if back == 0 || text.is_some() {
            (self.back, self.input) = (back, text.map(InputLine::with).unwrap_or_default());
        }
    }
}

impl Window for SqlWindow {
    fn name(&self) -> &'static str {
        "the SQL window"
    }

    fn draw(&self, buf: &mut Buffer, model: Model, view: &View) {
        let theme = &view.theme;
        let size = (buf.area.width.saturating_sub(6).min(120), buf.area.height.saturating_sub(4).min(30));
        let foot = "Enter runs   ↑ earlier   PgUp PgDn   Tab other node   Esc closes";
        let inner = window(buf, size, &format!("SQL on {}", self.node), foot, theme);
        self.input.draw(buf, inner, &format!("{}=# ", self.node), theme);
        let body = widgets::below(inner, 2);
        match model.shared.own_sql.as_ref().or(model.shared.sql.as_ref()) {
            Some((from, result)) => answer(buf, body, from, result, self.scroll, view),
            None => {
                widgets::hollow(
                    buf,
                    body,
                    "For example: SELECT pg_is_in_recovery(), or TABLE pg_stat_replication",
                    theme,
                );
            }
        }
    }

    fn key(&mut self, key: Key, model: Model, view: &mut View) -> Outcome {
        let text = self.input.text.trim().to_owned();
        match key {
            Key::Enter if !text.is_empty() => {
                view.statements.retain(|earlier| *earlier != text);
                view.statements.push(text.clone());
                *self = Self::new(self.node.clone());
                let sql = Sql { node: self.node.clone(), session: None, text };
                return Outcome::Stay(view.run(model, sql.into()));
            }
            Key::Up => self.recall(self.back + 1, model, view),
            Key::Down => self.recall(self.back.saturating_sub(1), model, view),
            Key::Tab => self.node = next_node(model, &self.node, 1),
            _ if self.input.key(key) => {}
            _ => scroll(&mut self.scroll, key),
        }
        Outcome::Stay(None)
    }

    fn input(&mut self) -> Option<&mut InputLine> {
        Some(&mut self.input)
    }
}

fn answer(buf: &mut Buffer, area: Rect, from: &NodeName, result: &SqlResult, scroll: usize, view: &View) {
    let theme = &view.theme;
    let width = usize::from(area.width);
    let mut head = vec![Line::styled(format!("{from} answered: {}", result.tag), theme.dim)];
    for notice in &result.notices {
        head.extend(prose::wrap(notice, theme.warn, width));
    }
    if let Some((state, why)) = &result.error {
        let spans = [Span::styled(format!("✖ ERROR {state} "), theme.bad), Span::styled(why.as_str(), theme.bad)];
        head[0] = Line::styled(format!("{from} refused:"), theme.dim);
        head.extend(prose::wrap_spans(&spans, width, 2));
    }
    let used = head.len() as u16;
    widgets::lines(buf, area, head);
    table(buf, widgets::below(area, used), result, scroll, view);
}

fn table(buf: &mut Buffer, area: Rect, result: &SqlResult, scroll: usize, view: &View) {
    let theme = &view.theme;
    let text = |cell: &Option<String>| cell.clone().unwrap_or_else(|| "NULL".to_owned());
    let widths: Vec<u16> = result
        .columns
        .iter()
        .enumerate()
        .map(|(i, name)| {
            let cells = result
                .rows
                .iter()
                .take(200)
                .filter_map(|r| r.get(i))
                .map(|c| prose::width(c.as_deref().unwrap_or("NULL")));
            cells.chain([prose::width(name)]).max().unwrap_or(1).clamp(1, WIDEST) as u16
        })
        .collect();
    if area.height == 0 || widths.is_empty() {
        return;
    }
    let head: Vec<Cell<'_>> =
        result.columns.iter().zip(&widths).map(|(name, w)| Cell::new(*w, name, theme.title)).collect();
    widgets::row(buf, area, area.y, &head);
    let body = widgets::below(area, 1);
    let first = scroll.min(result.rows.len().saturating_sub(1));
    for (row, y) in result.rows.iter().skip(first).zip(body.y..body.bottom().saturating_sub(1)) {
        let texts: Vec<(String, Style)> =
            row.iter().map(|c| (text(c), if c.is_none() { theme.dim } else { Style::new() })).collect();
        let cells: Vec<Cell<'_>> = texts.iter().zip(&widths).map(|((t, s), w)| Cell::new(*w, t, *s)).collect();
        widgets::row(buf, body, y, &cells);
    }
    let kept = figures::plural(result.rows.len(), "row");
    let foot = if result.more > 0 { format!("{kept} shown, {} more", figures::count(result.more)) } else { kept };
    let last = Rect { y: area.bottom() - 1, height: 1, ..area };
    widgets::lines(buf, last, [Line::styled(foot, theme.dim)]);
}

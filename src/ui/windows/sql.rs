//! SQL on a node: the prompt, and the result of the last statement.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::text::{Line, Span};
use replab_model::cluster::command::{Command, Sql};
use replab_model::cluster::nodes::sql_result::SqlResult;
use replab_model::lessons::script::Script;
use replab_model::{Lab, Model, NodeName};

use crate::input::keys::Key;
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::{View, Window, WindowOutcome};
use crate::widgets::{self, draw_window_frame};
use crate::windows::cursor::scroll_from_top;
use crate::windows::input_line::InputLine;

/// The greatest width of a column of the result.
const WIDEST: usize = 48;

#[derive(Debug)]
pub struct SqlWindow {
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
        Self {
            node,
            input: InputLine::default(),
            scroll: 0,
            back: 0,
        }
    }

    /// Shows the statement that was run `steps_back` statements ago, or an empty line for 0. A statement that the
    /// lesson asks for counts as the newest.
    fn recall_from_history(&mut self, steps_back: usize, model: Model, view: &View) {
        if steps_back == 0 {
            self.back = 0;
            self.input = InputLine::default();
            return;
        }

        let wanted = model
            .shared
            .script
            .as_ref()
            .and_then(Script::expected_command)
            .and_then(Command::sql);

        let mut earlier = wanted
            .map(|sql| &sql.text)
            .into_iter()
            .chain(view.statements.iter().rev());
        if let Some(text) = earlier.nth(steps_back - 1) {
            self.back = steps_back;
            self.input = InputLine::with_text(text);
        }
    }
}

impl Window for SqlWindow {
    fn name(&self) -> &'static str {
        "the SQL window"
    }

    fn group(&self, lab: &Lab) -> Option<usize> {
        lab.group_index_of_node(&self.node)
    }

    fn draw(&self, buf: &mut Buffer, model: Model, view: &View) {
        let theme = &view.theme;
        let size = (
            buf.area.width.saturating_sub(6).min(120),
            buf.area.height.saturating_sub(4).clamp(10, 30),
        );
        let foot = "Enter runs   ↑ earlier   PgUp PgDn   Tab other node   Esc closes";
        let inner = draw_window_frame(buf, size, &format!("SQL on {}", self.node), foot, theme);
        self.input.draw(buf, inner, &format!("{}=# ", self.node), theme);

        let body = widgets::skip_top_rows(inner, 2);
        let Some((from, result)) = model.shared.user_sql.as_ref().or(model.shared.sql.as_ref()) else {
            let example = "For example: SELECT pg_is_in_recovery(), or TABLE pg_stat_replication";
            return widgets::draw_placeholder(buf, body, example, theme);
        };

        let rest = widgets::lines(
            buf,
            body,
            result_header_lines(from, result, usize::from(body.width), theme),
        );
        draw_result_table(buf, rest, result, self.scroll, theme);
    }

    fn key(&mut self, key: Key, model: Model, view: &mut View) -> WindowOutcome {
        let text = self.input.text().trim().to_owned();
        match key {
            Key::Enter if !text.is_empty() => {
                view.statements.retain(|earlier| *earlier != text);
                view.statements.push(text.clone());
                *self = Self::new(self.node.clone());
                let sql = Sql {
                    node: self.node.clone(),
                    session: None,
                    text,
                };
                return WindowOutcome::Stay(view.run(model, sql.into()));
            }
            Key::Up => self.recall_from_history(self.back + 1, model, view),
            Key::Down => self.recall_from_history(self.back.saturating_sub(1), model, view),
            Key::Tab => self.node = next_node_of_any_group(model, &self.node),
            _ if self.input.key(key) => {}
            _ => scroll_from_top(&mut self.scroll, key),
        }

        WindowOutcome::Stay(None)
    }

    fn stays_above_lesson(&self) -> bool {
        true
    }

    fn input_line(&mut self) -> Option<&mut InputLine> {
        Some(&mut self.input)
    }
}

/// The node after this one in its group. The last one is followed by the next group's primary.
fn next_node_of_any_group(model: Model, current: &NodeName) -> NodeName {
    let later_nodes = model.node_names().skip_while(|name| *name != current).skip(1);
    let primaries = &model.shared.primaries;
    let later_groups = primaries
        .iter()
        .filter(|(group, _)| Some(*group) > model.group_name.as_ref());
    let later_primaries = later_groups.map(|(_, primary)| primary);
    let first = primaries.values().chain(model.node_names());
    let next = later_nodes.chain(later_primaries).chain(first).next();
    next.unwrap_or(current).clone()
}

/// Who answered, with its notices and its error.
fn result_header_lines(from: &NodeName, result: &SqlResult, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let what = match &result.error {
        Some(_) => "refused:".to_owned(),
        None if result.columns.is_empty() => format!("answered: {}", result.tag),
        None => "answered:".to_owned(),
    };
    let mut lines = vec![Line::styled(format!("{from} {what}"), theme.dim)];
    lines.extend(
        result
            .notices
            .iter()
            .flat_map(|notice| prose::wrap(notice, theme.warn, width)),
    );

    if let Some((state, why)) = &result.error {
        lines.extend(prose::wrap_spans(
            &[span!(theme.bad; "✖ ERROR {state} {why}")],
            width,
            2,
        ));
    }
    lines
}

fn draw_result_table(buf: &mut Buffer, area: Rect, result: &SqlResult, scroll: usize, theme: &Theme) {
    let width = |(i, name): (usize, &String)| {
        let values = result.rows.iter().take(200).filter_map(|row| row.get(i));
        let widths = values.map(|value| prose::width(value.as_deref().unwrap_or("NULL")));
        widths.fold(prose::width(name), usize::max).clamp(1, WIDEST) as u16
    };
    let widths: Vec<u16> = result.columns.iter().enumerate().map(width).collect();
    if widths.is_empty() {
        return;
    }

    let heads = result.columns.iter().map(|name| Span::styled(name, theme.title));
    widgets::draw_row(buf, area, &widgets::table_row_cells(&widths, widths.len(), heads));

    let body = widgets::top_rows(widgets::skip_top_rows(area, 1), area.height.saturating_sub(2));
    let first_row = scroll.min(result.rows.len().saturating_sub(1));
    for (values, row) in result.rows.iter().skip(first_row).zip(body.rows()) {
        let texts = values
            .iter()
            .map(|value| value.as_ref().map_or(Span::styled("NULL", theme.dim), Span::raw));
        widgets::draw_row(buf, row, &widgets::table_row_cells(&widths, widths.len(), texts));
    }

    let kept = metrics::plural(result.rows.len(), "row");
    let foot = if result.more > 0 {
        format!("{kept} shown, {} more", metrics::format_count(result.more))
    } else {
        kept
    };
    widgets::line(buf, widgets::last_row(area), Line::styled(foot, theme.dim));
}

//! The clients, at the server that they write to: flowing, waiting or refused.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;
use ratatui::widgets::{Block, BorderType, Widget};
use replab_model::{Model, Node};

use super::{BOXED, Row, fitting_link_label};
use crate::panels::topology::graph::draw_moving_dots;
use crate::panels::topology::tree::NodeTree;
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::widgets::plot::fill_row;
use crate::widgets::{self, draw_text_at};

/// With fewer columns, only the arrow is drawn.
const MIN_WIDTH_FOR_WORDS: u16 = 12;
/// Columns of the block with their state, without a box and with one.
const BLOCK_WIDTH: u16 = 11;
const BOX_WIDTH: u16 = 13;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Flow {
    Flowing,
    Paused,
    Waiting,
    Refused,
}

impl Flow {
    fn of(model: Model) -> Self {
        let plan = &model.writer.plan;
        if model.has_blocked_commits() {
            Self::Waiting
        } else if plan.paused || plan.held || plan.clients == 0 {
            Self::Paused
        } else if model.are_writes_failing() || model.write_target_node().is_none_or(Node::is_down) {
            Self::Refused
        } else if model.write_target_node().is_some_and(Node::is_frozen) {
            Self::Waiting
        } else {
            Self::Flowing
        }
    }

    /// Its word, its line, that line's end, and the style of all three.
    fn appearance(self, theme: &Theme) -> (&'static str, char, &'static str, Style) {
        match self {
            Self::Flowing => ("writing", '━', "▶", theme.good),
            Self::Paused => ("paused", '┄', "▷", theme.dim),
            Self::Waiting => ("waiting", '━', "┫", theme.bad),
            Self::Refused => ("refused", '╍', "✖", theme.bad),
        }
    }
}

pub(super) fn render(buf: &mut Buffer, rows: &[Row], tree: &NodeTree, theme: &Theme) {
    let model = tree.model;
    let target = model.writer.plan.target.as_ref().or(model.primary.as_ref());
    for row in rows {
        if Some(&row.node.name) == target {
            draw_clients(buf, row, tree, theme);
        } else if let Some(fault) = tree.client_link_label(row.branch, row.clients.width.into()) {
            let label = fitting_link_label(&fault, row.clients.width.saturating_sub(4).into());
            let line = Line::styled(format!("{label} ┄▷"), theme.warn);
            widgets::draw_right_aligned(
                buf,
                Rect {
                    y: row.bar_y(),
                    height: 1,
                    ..row.clients
                },
                line,
            );
        }
    }
}

fn draw_clients(buf: &mut Buffer, row: &Row, tree: &NodeTree, theme: &Theme) {
    let model = tree.model;
    let area = row.clients;
    let y = row.bar_y();
    let flow = Flow::of(model);
    let (_, line, end, style) = flow.appearance(theme);

    let width = match area.width {
        ..MIN_WIDTH_FOR_WORDS => 0,
        _ if area.height >= BOXED => BOX_WIDTH,
        _ => BLOCK_WIDTH,
    };
    let block = Rect {
        x: area.x + 1,
        width,
        ..area
    };
    let from = block.right();
    let to = area.right().saturating_sub(1);
    fill_row(buf, from..to, y, line, style);
    draw_text_at(buf, area, to, y, end, style);
    if flow == Flow::Flowing && model.writer.pulse.commits > 0 && to > from + 1 {
        let path: Vec<(u16, u16)> = (from..to).map(|x| (x, y)).collect();
        draw_moving_dots(buf, area, &path, model.shared.now, theme);
    }
    if !block.is_empty() {
        draw_block(
            buf,
            block,
            tree.client_link_label(row.branch, BLOCK_WIDTH.into()),
            flow,
            model,
            theme,
        );
    }
}

/// Draws their state, and as far as there are lines, their number and what is special about their link.
fn draw_block(buf: &mut Buffer, area: Rect, link: Option<String>, flow: Flow, model: Model, theme: &Theme) {
    let (word, .., style) = flow.appearance(theme);
    let filled = match flow {
        Flow::Flowing => theme.badge_good,
        Flow::Paused => theme.badge,
        Flow::Waiting => theme.badge_bad,
        Flow::Refused => theme.bad.bold(),
    };
    let count = metrics::plural(model.writer.plan.clients as usize, "client");
    let top = widgets::top_rows(area, 1);
    let bottom = widgets::last_row(area);

    if area.height >= BOXED {
        Block::bordered()
            .border_type(BorderType::Rounded)
            .border_style(style)
            .render(area, buf);
        let inside = widgets::inside_border(area);
        buf.set_style(inside, filled);
        draw_centred(buf, top, &count, style);
        draw_centred(buf, inside, word, filled);
        draw_centred(buf, bottom, &link.unwrap_or_default(), theme.warn);
        return;
    }

    buf.set_style(area, filled);
    draw_centred(buf, top, link.as_ref().unwrap_or(&count), filled);
    if area.height > 1 || flow != Flow::Flowing {
        fill_row(buf, bottom.left()..bottom.right(), bottom.y, ' ', filled);
        draw_centred(buf, bottom, word, filled);
    }
}

/// Writes as many words as fit into the middle of a line, with a blank on each side if there is room.
fn draw_centred(buf: &mut Buffer, line: Rect, text: &str, style: Style) {
    let text = fitting_link_label(text, BLOCK_WIDTH.into());
    if let Some(text) = prose::first_fitting([&format!(" {text} "), text], BLOCK_WIDTH.into())
        && !text.trim().is_empty()
    {
        let indent = (line.width - prose::width(text) as u16) / 2;
        draw_text_at(buf, line, line.x + indent, line.y, text, style);
    }
}

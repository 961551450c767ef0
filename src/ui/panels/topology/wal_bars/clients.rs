//! The clients: the writers at the server that they write to, and the readers at each server that they read from.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;
use ratatui::widgets::{Block, BorderType, Widget};
use replab_cluster::work::stale_share::StaleShare;
use replab_control::diagnosis::clients::ClientsState;
use replab_lab::LabModel;

use super::layout::BOXED;
use super::{Row, draw_moving_dots, fitting_link_label};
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

/// How the clients of one server are drawn.
struct Clients {
    /// Who they are, and what they are doing.
    title: String,
    state: &'static str,
    /// Whether the state is so usual that a single line has the title instead.
    is_state_usual: bool,
    /// What is special about them or their link.
    remark: Option<String>,
    line: char,
    /// The ends of that line: at the clients, and at the server.
    heads: [&'static str; 2],
    /// Whether rows are moving along it.
    is_busy: bool,
    style: Style,
    filled: Style,
}

impl Clients {
    fn writers(model: LabModel, theme: &Theme) -> Self {
        let plan = &model.writer.plan;
        let guests = model.writer.guests.map_or(0, |guests| guests.clients);
        let has_extra_session =
            model.shared.marked_write.is_some() && model.blocked_commits().len() > (plan.clients + guests) as usize;
        let writing = Self {
            title: metrics::plural((plan.clients + guests) as usize, "client"),
            state: "writing",
            is_state_usual: true,
            remark: has_extra_session.then(|| "and you".to_owned()),
            line: '━',
            heads: ["", "▶"],
            is_busy: model.writer.pulse.commits > 0,
            style: theme.good,
            filled: theme.badge_good,
        };

        match model.clients_state() {
            ClientsState::Writing => writing,
            ClientsState::Waiting => writing.stopped("waiting", '━', "┫", [theme.bad, theme.badge_bad]),
            ClientsState::Failing => writing.stopped("failing", '╍', "✖", [theme.bad, theme.bad.bold()]),
            ClientsState::Paused => writing.stopped("paused", '┄', "▷", [theme.dim, theme.badge]),
            ClientsState::Idle => writing.stopped("idle", '┄', "▷", [theme.dim, theme.badge]),
        }
    }

    fn stopped(self, state: &'static str, line: char, head: &'static str, [style, filled]: [Style; 2]) -> Self {
        Self {
            state,
            is_state_usual: false,
            line,
            heads: ["", head],
            is_busy: false,
            style,
            filled,
            ..self
        }
    }

    /// `share` is None while no read returns from the server, which may also be because the readers wait for another.
    fn readers(share: Option<StaleShare>, theme: &Theme) -> Self {
        let state = match share {
            None => "no reads",
            Some(StaleShare::None) => "fresh",
            Some(StaleShare::Few) => "a few stale",
            Some(StaleShare::Quarter) => "some stale",
            Some(StaleShare::Half) => "half stale",
            Some(StaleShare::Most) => "most stale",
            Some(StaleShare::NearlyAll) => "stale",
        };
        let (style, filled) = match share {
            None => (theme.dim, theme.badge),
            Some(share) if share.is_notable() => (theme.warn, theme.badge_warn),
            Some(_) => (theme.good, theme.badge_good),
        };
        Self {
            title: "readers".to_owned(),
            state,
            is_state_usual: share.is_some_and(|share| !share.is_notable()),
            remark: None,
            line: '━',
            heads: ["◀", ""],
            is_busy: share.is_some(),
            style,
            filled,
        }
    }
}

pub(super) fn render(buf: &mut Buffer, rows: &[Row], tree: &NodeTree, theme: &Theme) {
    let model = tree.model;
    let plan = &model.writer.plan;
    // Many lessons only write with SQL.
    let has_writers = plan.clients > 0 || model.script().is_none();
    let target = if has_writers {
        plan.target.as_ref().or(model.primary.as_ref())
    } else {
        None
    };
    for row in rows {
        let name = &row.node.name;
        let has_readers = model.readers.targets.nodes.contains(name);
        let link = tree.client_link_label(row.branch, BLOCK_WIDTH.into());

        if Some(name) == target
            && let Some(host) = &model.writer.away
        {
            let forms = [format!("moved to {host} "), format!("→ {host} "), format!("→{host}")];
            draw_note(
                buf,
                row,
                prose::first_fitting(forms, row.areas.clients.width.into()),
                theme,
            );
        } else if Some(name) == target {
            let mut clients = Clients::writers(model, theme);
            if has_readers {
                clients.heads[0] = "◀";
                if clients.is_state_usual {
                    clients.state = "write, read";
                }
            }
            clients.remark = link.or(clients.remark);
            draw_clients(buf, row, &clients, model, theme);
        } else if has_readers {
            let mut clients = Clients::readers(model.readers.stale_share_of(name), theme);
            clients.remark = link;
            draw_clients(buf, row, &clients, model, theme);
        } else if model.group_name.is_none()
            && let Some(fault) = tree.client_link_label(row.branch, row.areas.clients.width.into())
        {
            let label = fitting_link_label(&fault, row.areas.clients.width.saturating_sub(4).into());
            draw_note(buf, row, Some(format!("{label} ┄▷")), theme);
        }
    }
}

fn draw_note(buf: &mut Buffer, row: &Row, text: Option<String>, theme: &Theme) {
    let line = Rect {
        y: row.bar_y(),
        height: 1,
        ..row.areas.clients
    };
    widgets::draw_right_aligned(buf, line, Line::styled(text.unwrap_or_default(), theme.warn));
}

fn draw_clients(buf: &mut Buffer, row: &Row, clients: &Clients, model: LabModel, theme: &Theme) {
    let area = row.areas.clients;
    let y = row.bar_y();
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
    let to = area.right();
    fill_row(buf, from..to, y, clients.line, clients.style);
    let [at_clients, at_server] = clients.heads;
    let mut path: Vec<(u16, u16)> = (from..to).map(|x| (x, y)).collect();
    if at_server.is_empty() {
        path.reverse();
    }
    path.pop();
    if clients.is_busy && path.len() > 1 {
        draw_moving_dots(buf, area, &path, model.shared.now, theme);
    }
    draw_text_at(buf, area, from, y, at_clients, clients.style);
    draw_text_at(buf, area, to.saturating_sub(1), y, at_server, clients.style);

    if !block.is_empty() {
        draw_block(buf, block, clients, theme);
    }
}

/// Draws their state, and as far as there are lines, their title and their remark.
fn draw_block(buf: &mut Buffer, area: Rect, clients: &Clients, theme: &Theme) {
    let top = widgets::top_rows(area, 1);
    let bottom = widgets::last_row(area);

    if area.height >= BOXED {
        Block::bordered()
            .border_type(BorderType::Rounded)
            .border_style(clients.style)
            .render(area, buf);
        let inside = widgets::inside_border(area);
        buf.set_style(inside, clients.filled);
        draw_centred(buf, top, &clients.title, clients.style);
        draw_centred(buf, inside, clients.state, clients.filled);
        draw_centred(buf, bottom, clients.remark.as_deref().unwrap_or_default(), theme.warn);
        return;
    }

    // The blocks of adjacent servers would run together if they were filled in all their lines.
    let title = clients.remark.as_ref().unwrap_or(&clients.title);
    buf.set_style(bottom, clients.filled);
    if area.height > 1 {
        draw_centred(buf, top, title, clients.style);
        draw_centred(buf, bottom, clients.state, clients.filled);
    } else if clients.is_state_usual {
        draw_centred(buf, bottom, title, clients.filled);
    } else {
        draw_centred(buf, bottom, clients.state, clients.filled);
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

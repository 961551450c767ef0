//! The replication links. The primary's standbys hang on one trunk, whose line shows the rule: thin if commits don't
//! wait, heavy for `FIRST`, and double for `ANY`. A standby's own line is like the trunk if commits wait for it.
//! One that follows another server only names that server, so that no lines cross. An old primary has no link,
//! but it shows a cut, which would keep it from rejoining.

use ratatui::buffer::Buffer;
use ratatui::style::Style;
use replab_cluster::Node;
use replab_data::sync_rule::SyncRule;
use replab_data::terms::SyncState;

use super::{Row, draw_moving_dots, fitting_link_label};
use crate::marks;
use crate::panels::topology::links::StreamState;
use crate::panels::topology::tree::NodeTree;
use crate::text::prose;
use crate::theme::Theme;
use crate::widgets::draw_text_at;
use crate::widgets::plot::fill_row;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Weight {
    Thin,
    Heavy,
    Double,
}

impl Weight {
    fn horizontal(self) -> char {
        match self {
            Self::Thin => '─',
            Self::Heavy => '━',
            Self::Double => '═',
        }
    }

    /// For a trunk of this weight: its line, and its top, middle and bottom junctions with a branch.
    fn trunk(self, branch: Self) -> [char; 4] {
        match (self, branch) {
            (Self::Thin, _) => ['│', '╮', '┤', '╯'],
            (Self::Heavy, Self::Thin) => ['┃', '┒', '┨', '┚'],
            (Self::Heavy, _) => ['┃', '┓', '┫', '┛'],
            (Self::Double, Self::Thin) => ['║', '╖', '╢', '╜'],
            (Self::Double, _) => ['║', '╗', '╣', '╝'],
        }
    }
}

pub(super) fn render(buf: &mut Buffer, rows: &[Row], tree: &NodeTree, theme: &Theme) {
    let model = tree.model;
    let source = model.write_target_name();
    let rule = model.write_target_rule().unwrap_or_default();
    let is_rule_in_use = model.writer.level().waits_for_standbys() || rows.iter().any(|row| row.marks.is_awaited);
    let weight = match rule {
        _ if !is_rule_in_use => Weight::Thin,
        SyncRule::Off => Weight::Thin,
        SyncRule::First(..) => Weight::Heavy,
        SyncRule::Any(..) => Weight::Double,
    };

    let source_row = rows.iter().find(|row| Some(&row.node.name) == source);
    let mut branches: Vec<(u16, Weight)> = Vec::new();
    for row in rows.iter().filter(|row| row.status.is_some()) {
        let is_on_trunk = source_row.is_some() && row.node.upstream.as_ref() == source;
        let own_weight = if is_on_trunk && row.marks.is_waited_for {
            weight
        } else {
            Weight::Thin
        };
        draw_branch(buf, row, tree, own_weight, is_on_trunk, theme);
        if is_on_trunk {
            branches.push((row.bar_y(), own_weight));
        }
    }

    let is_cut_off =
        |row: &&Row| source.is_some_and(|source| *source != row.node.name && model.is_link_cut(source, &row.node.name));
    for row in rows.iter().filter(|row| row.status.is_none()).filter(is_cut_off) {
        let text = format!("{}╍ cut", marks::CUT);
        draw_text_at(buf, row.areas.link, row.areas.link.x, row.bar_y(), &text, theme.warn);
    }

    if let Some(row) = source_row
        && !branches.is_empty()
    {
        let style = if row.node.has_failed() {
            theme.dim
        } else {
            theme.primary.not_bold()
        };
        let x = trunk_x(row);
        fill_row(buf, row.areas.link.x..x, row.bar_y(), weight.horizontal(), style);
        if let SyncRule::Any(count, _) = rule {
            draw_label(buf, row, row.bar_y(), &format!("any {count}"), style);
        }

        branches.push((row.bar_y(), weight));
        draw_trunk(buf, x, &branches, weight, style);
    }
}

fn sync_state(row: &Row) -> Option<SyncState> {
    row.status?.sync_state
}

fn trunk_x(row: &Row) -> u16 {
    row.areas.link.right().saturating_sub(2)
}

fn line_style(weight: Weight, theme: &Theme) -> Style {
    if weight == Weight::Thin {
        theme.steps[1]
    } else {
        theme.good
    }
}

/// `branches` are the lines that join it, each with its weight.
fn draw_trunk(buf: &mut Buffer, x: u16, branches: &[(u16, Weight)], weight: Weight, style: Style) {
    let lines = || branches.iter().map(|(y, _)| *y);
    let top = lines().min().unwrap_or(0);
    let bottom = lines().max().unwrap_or(0);
    for y in top..=bottom {
        let branch = branches.iter().find(|(branch_y, _)| *branch_y == y);
        let [line, first, middle, last] = weight.trunk(branch.map_or(weight, |(_, weight)| *weight));
        let symbol = match branch {
            None => line,
            Some(_) if y == top => first,
            Some(_) if y == bottom => last,
            Some(_) => middle,
        };
        fill_row(buf, x..x + 1, y, symbol, style);
    }
}

fn draw_branch(buf: &mut Buffer, row: &Row, tree: &NodeTree, weight: Weight, is_on_trunk: bool, theme: &Theme) {
    let Some(stream) = row.marks.stream else { return };
    let is_upstream_down = tree.model.upstream_of(row.node).is_none_or(Node::is_down);
    let style = match stream {
        _ if row.marks.is_awaited => theme.bad,
        StreamState::Live { .. } if tree.has_upstream_link_fault(row.branch) => theme.warn,
        StreamState::Live { .. } => line_style(weight, theme),
        StreamState::Gone if is_upstream_down || row.node.is_down() => theme.dim,
        StreamState::Silent | StreamState::Cut | StreamState::Gone => theme.warn,
    };
    let (head, line) = match stream {
        StreamState::Live { .. } => ("◀", weight.horizontal()),
        StreamState::Silent => ("◁", '╍'),
        StreamState::Cut => ("╳", '╍'),
        StreamState::Gone => ("┄", '┄'),
    };

    let y = row.bar_y();
    let end = if is_on_trunk {
        trunk_x(row)
    } else {
        row.areas.link.x + 3
    };
    fill_row(buf, row.areas.link.x..end, y, line, style);
    if stream.is_busy() && is_on_trunk {
        let path: Vec<(u16, u16)> = (row.areas.link.x + 1..end).rev().map(|x| (x, y)).collect();
        draw_moving_dots(buf, row.areas.link, &path, tree.model.shared.now, theme);
    }
    draw_text_at(buf, row.areas.link, row.areas.link.x, y, head, style);

    let role = match (&row.node.upstream, is_on_trunk) {
        (Some(upstream), false) => format!("from {upstream}"),
        _ => role_word(row, stream).to_owned(),
    };
    match tree.upstream_link_label(row.branch, label_width(row)) {
        Some(fault) if row.areas.link.height > 1 => {
            draw_label(buf, row, y - 1, &fault, style);
            draw_label(buf, row, y, &role, style);
        }
        Some(fault) => {
            let both = format!("{role}, {}", fault.trim_end_matches(" away"));
            let fits = prose::width(&both) <= label_width(row);
            draw_label(buf, row, y, if fits { &both } else { &fault }, style);
        }
        None => draw_label(buf, row, y, &role, style),
    }
}

/// The standby's `sync_state`, or why it has none.
fn role_word(row: &Row, stream: StreamState) -> &'static str {
    match sync_state(row) {
        Some(state) => state.word(),
        None if row.status.is_some_and(|status| status.from_archive) => "from archive",
        None if row.marks.is_awaited => "needed",
        None => stream.label(),
    }
}

fn label_width(row: &Row) -> usize {
    usize::from(row.areas.link.width.saturating_sub(5))
}

/// Writes as many words as fit, in the middle of a link.
fn draw_label(buf: &mut Buffer, row: &Row, y: u16, text: &str, style: Style) {
    let available = label_width(row);
    let text = fitting_link_label(text, available);
    if text.is_empty() {
        return;
    }

    let x = row.areas.link.x + 1 + ((available - prose::width(text)) / 2) as u16;
    draw_text_at(buf, row.areas.link, x, y, &format!(" {text} "), style);
}

//! What replication slots keep, as a gauge against their limit, the state of that WAL, and the free disk space.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_cluster::nodes::slots::Slot;
use replab_data::terms::WalStatus;
use replab_data::text::format_bytes;
use replab_lab::LabModel;

use crate::panels::lesson::mentions::Mentions;
use crate::text::prose;
use crate::theme::Theme;
use crate::view::{Panel, View};
use crate::widgets::rows::{self, Importance, Shortfall};
use crate::widgets::{self, Cell};

const GAUGE_MIN: u16 = 6;

pub(crate) fn render(buf: &mut Buffer, inner: Rect, model: LabModel, view: &View) -> Shortfall {
    let theme = &view.theme;
    let slots = model.slots();
    let list = Rect {
        height: inner.height.saturating_sub(1),
        ..inner
    };
    if slots.is_empty() {
        widgets::line(buf, inner, Line::styled("No slot is retaining WAL.", theme.dim));
    }

    let columns = SlotColumns::of(inner.width, &slots, model);
    let mentions = Mentions::in_current_lesson(model);
    let ranked = slots
        .iter()
        .map(|slot| (Importance::essential_if(mentions.contains(&slot.row.name)), slot));
    let scrolled = view.scroll_offset(Panel::Slots);
    let (visible, shortfall) = rows::lay_out(buf, list, ranked, (1, scrolled), theme);
    for (slot, row) in visible {
        columns.draw_slot(buf, row, slot, model, theme);
    }

    let disk_space = disk_space_line(model, usize::from(inner.width), theme);
    widgets::line(buf, widgets::last_row(inner), disk_space);
    shortfall
}

/// The widths of the table's columns; 0 where a column doesn't fit.
struct SlotColumns {
    name: u16,
    status: u16,
    kept: u16,
    gauge: u16,
    limit: u16,
}

impl SlotColumns {
    fn of(width: u16, slots: &[Slot], model: LabModel) -> Self {
        let name = slots
            .iter()
            .map(|s| prose::width(&slot_name(s, model)))
            .max()
            .unwrap_or(2)
            .clamp(2, 12) as u16;

        let mut columns = Self {
            name,
            status: 12,
            kept: 7,
            gauge: 0,
            limit: 0,
        };
        let rest = width.saturating_sub(columns.name + columns.status + columns.kept + 3);
        columns.limit = if rest >= 11 { 11 } else { 0 };
        let rest = rest.saturating_sub(columns.limit + 1);
        columns.gauge = if rest >= GAUGE_MIN { rest.min(40) } else { 0 };
        columns
    }

    fn draw_slot(&self, buf: &mut Buffer, row: Rect, slot: &Slot, model: LabModel, theme: &Theme) {
        let (glyph, style) = status_style(slot, theme);
        let word = match slot.row.copy {
            Some(true) => "ready copy",
            Some(false) => "copying",
            None => slot.row.wal_status.map_or("empty", WalStatus::word),
        };
        let kept = slot.retained_wal_bytes().map_or_else(|| "–".to_owned(), format_bytes);
        let limit = slot
            .limit
            .map_or_else(|| "no limit".to_owned(), |l| format!("of {}", format_bytes(l)));
        let value = if slot.fresh { Style::new() } else { theme.dim };
        let cells = [
            Cell::new(self.name, slot_name(slot, model), value),
            Cell::new(self.status, format!("{glyph} {word}"), style),
            Cell::right_aligned(self.kept, kept, value),
            Cell::new(self.gauge, "", value),
            Cell::new(self.limit, limit, theme.dim),
        ];
        widgets::draw_row(buf, row, &cells);

        if self.gauge > 0 {
            let at = Rect {
                x: row.x + self.name + self.status + self.kept + 3,
                width: self.gauge,
                ..row
            };
            widgets::line(buf, at, retention_gauge(slot, self.gauge, style, theme));
        }
    }
}

/// The slot's name, which is its standby's; and the server it is on, if that isn't the primary.
fn slot_name(slot: &Slot, model: LabModel) -> String {
    let name = &slot.row.name;
    if model.primary.as_ref() == Some(&slot.on) {
        name.clone()
    } else {
        format!("{name}@{}", slot.on)
    }
}

fn status_style(slot: &Slot, theme: &Theme) -> (&'static str, Style) {
    match slot.row.wal_status {
        _ if !slot.fresh => ("?", theme.dim),
        _ if slot.row.copy == Some(false) => ("◌", theme.dim),
        Some(WalStatus::Reserved) => ("✔", theme.good),
        Some(WalStatus::Lost) => ("✖", theme.bad),
        Some(_) => ("▲", theme.warn),
        None => (" ", theme.dim),
    }
}

/// The used part of the limit; empty where there is no limit.
fn retention_gauge(slot: &Slot, width: u16, style: Style, theme: &Theme) -> Line<'static> {
    let Some((kept, limit)) = slot.retained_wal_bytes().zip(slot.limit) else {
        return Line::default();
    };
    let used = (kept.min(limit) * u64::from(width))
        .div_ceil(limit.max(1))
        .min(u64::from(width)) as usize;
    Span::styled("█".repeat(used), style) + Span::styled("░".repeat(usize::from(width) - used), theme.border)
}

fn disk_space_line(model: LabModel, width: usize, theme: &Theme) -> Line<'static> {
    let free = model.shared.disk_free.map(format_bytes);
    let free = free.map_or_else(|| "free space unknown".to_owned(), |size| format!("{size} free"));
    let floor = match model.shared.disk_floor {
        0 => "no floor".to_owned(),
        floor if model.shared.disk_low => format!("writer paused (floor {})", format_bytes(floor)),
        floor => format!("floor {}", format_bytes(floor)),
    };
    let style = if model.shared.disk_low { theme.bad } else { theme.dim };
    prose::clipped_line(&format!("disk: {free}, {floor}"), style, width)
}

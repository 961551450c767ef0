//! The panel of a lab under Patroni: the lease as a countdown, etcd, and what each Patroni believes beside what SQL
//! shows.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_cluster::patroni::{Member, Patroni};
use replab_data::patroni::ServiceState;
use replab_lab::LabModel;

use crate::text::prose;
use crate::theme::Theme;
use crate::view::View;
use crate::widgets::rows::{self, Importance, Shortfall};
use crate::widgets::{self, Cell, node_badge};

/// The panel's lines with its frame: the lease, etcd, the table with its heading, and the modes.
const NEEDED_HEIGHT: u16 = 9;

/// The table's columns: the node, its Patroni's belief, and its state by SQL.
const NAME_WIDTH: u16 = 5;
const BELIEF_WIDTH: u16 = 12;
const STATE_WIDTH: u16 = 11;
const TABLE_WIDTH: u16 = NAME_WIDTH + BELIEF_WIDTH + STATE_WIDTH + 3;

/// The columns of the lines about the whole cluster, where they stand beside the table.
const SUMMARY_WIDTH: u16 = 40;
/// The lease's gauge gets what its line leaves, within these widths.
const MIN_GAUGE_WIDTH: usize = 5;
const MAX_GAUGE_WIDTH: usize = 20;
/// The lease's line without its gauge.
const LEASE_TEXT_WIDTH: usize = 29;

pub(crate) fn render(buf: &mut Buffer, inner: Rect, model: LabModel, view: &View) -> Shortfall {
    let Some(patroni) = &model.patroni else { return 0 };
    let theme = &view.theme;
    let hides_causes = model.shared.disclosure().hides_causes;
    let is_beside = inner.height + 2 < NEEDED_HEIGHT && inner.width >= SUMMARY_WIDTH + TABLE_WIDTH;
    let summary = Rect {
        width: if is_beside { SUMMARY_WIDTH - 1 } else { inner.width },
        ..inner
    };

    let lease = lease_line(patroni, summary.width.into(), theme);
    let below = widgets::lines(buf, summary, [lease, etcd_line(patroni, theme)]);
    let settings = modes_line(patroni, hides_causes, summary.width.into(), theme);
    if is_beside {
        let table = Rect {
            x: inner.x + SUMMARY_WIDTH,
            width: inner.width - SUMMARY_WIDTH,
            ..inner
        };
        widgets::line(buf, below, settings);
        draw_members(buf, table, model, hides_causes, theme)
    } else {
        let table_height = 1 + patroni.members.len() as u16;
        widgets::lines(buf, widgets::skip_top_rows(below, table_height), [settings]);
        draw_members(buf, below, model, hides_causes, theme)
    }
}

/// Who holds the leader key, and for how many more seconds.
fn lease_line(patroni: &Patroni, width: usize, theme: &Theme) -> Line<'static> {
    let label = span!(theme.dim; "lease ");
    let Some(keys) = patroni.current_keys() else {
        return line![label, span!(theme.warn; "? unknown: etcd not responding")];
    };
    let Some(lease) = &keys.lease else {
        return line![label, span!(theme.bad; "✖ no node holds the leader key")];
    };

    let (style, state) = if patroni.expiring_lease().is_some() {
        (theme.warn, "not renewed")
    } else {
        (theme.good, "renewed")
    };
    let gauge_width = width
        .saturating_sub(LEASE_TEXT_WIDTH)
        .clamp(MIN_GAUGE_WIDTH, MAX_GAUGE_WIDTH);
    let share = lease.left_s as f64 / keys.config.ttl_s.max(1) as f64;
    let filled = ((share * gauge_width as f64).ceil() as usize).min(gauge_width);
    line![
        label,
        span!(theme.strong; "{} ", lease.holder),
        Span::styled("█".repeat(filled), style),
        Span::styled("░".repeat(gauge_width - filled), theme.border),
        span!(style; " {:>2} s, {state}", lease.left_s),
    ]
}

/// A sign for each member, and whether they have a quorum.
fn etcd_line(patroni: &Patroni, theme: &Theme) -> Line<'static> {
    let mut line = line![span!(theme.dim; "etcd  ")];
    line.extend(patroni.etcd.iter().map(|state| match state {
        ServiceState::Running => span!(theme.good; "● "),
        ServiceState::Frozen => span!(theme.warn; "❄ "),
        ServiceState::Down => span!(theme.bad; "✖ "),
    }));

    let count = format!("{} of {}", patroni.running_etcd_members(), patroni.etcd.len());
    line.push_span(if patroni.has_quorum() {
        span!("{count}: a quorum")
    } else {
        span!(theme.bad; "{count}: no quorum")
    });
    line
}

/// The settings that decide what a failover does.
fn modes_line(patroni: &Patroni, hides_causes: bool, width: usize, theme: &Theme) -> Line<'static> {
    let config = &patroni.keys.config;
    let strict = if config.is_strict { ", strict" } else { "" };
    let modes = [
        (config.is_paused && !hides_causes).then(|| "PAUSED".to_owned()),
        config
            .is_synchronous()
            .then(|| format!("sync {}{strict}", config.synchronous_mode)),
        config.has_failsafe_mode.then(|| "failsafe".to_owned()),
        patroni.has_watchdog.then(|| "watchdog".to_owned()),
        Some(format!("ttl {} s", config.ttl_s)),
    ];
    let modes: Vec<String> = modes.into_iter().flatten().collect();
    line![
        span!(theme.dim; "mode  "),
        prose::clip(&modes.join(" · "), width.saturating_sub(6))
    ]
}

/// Draws a row for each node, below a heading if that fits. Where rows don't fit, healthy members are left out first.
fn draw_members(buf: &mut Buffer, mut area: Rect, model: LabModel, hides_causes: bool, theme: &Theme) -> Shortfall {
    let Some(patroni) = &model.patroni else { return 0 };
    if usize::from(area.height) > patroni.members.len() {
        let heading = [
            Cell::new(NAME_WIDTH, "", theme.dim),
            Cell::new(BELIEF_WIDTH, "Patroni says", theme.dim),
            Cell::new(STATE_WIDTH, "SQL shows", theme.dim),
        ];
        widgets::draw_row(buf, widgets::top_rows(area, 1), &heading);
        area = widgets::skip_top_rows(area, 1);
    }

    let needs_attention = |member: &Member| !["leader", "replica"].contains(&member.belief());
    let ranked = patroni
        .members
        .iter()
        .map(|member| (Importance::essential_if(needs_attention(member)), member));
    let (visible, shortfall) = rows::lay_out(buf, area, ranked, (1, 0), theme);
    for (member, row) in visible {
        let Some(node) = model.node(&member.name) else { continue };
        let badge = node_badge::badge_for_node(model, node, theme);
        let remark_width = area.width.saturating_sub(TABLE_WIDTH);
        let remark = remark(model, member, hides_causes, remark_width.into());
        let cells = [
            Cell::new(NAME_WIDTH, member.name.as_str(), theme.strong),
            Cell::new(BELIEF_WIDTH, member.belief(), belief_style(patroni, member, theme)),
            Cell::new(STATE_WIDTH, format!("{} {}", badge.glyph, badge.word), badge.style),
            Cell::new(remark_width, remark.unwrap_or_default(), theme.warn),
        ];
        widgets::draw_row(buf, row, &cells);
    }
    shortfall
}

fn belief_style(patroni: &Patroni, member: &Member, theme: &Theme) -> Style {
    match member.process {
        ServiceState::Down => theme.bad,
        ServiceState::Running if patroni.passes_primary_check(&member.name) => theme.primary,
        ServiceState::Running if member.is_running_replica() => theme.standby,
        ServiceState::Running | ServiceState::Frozen => theme.warn,
    }
}

/// The most important remark about a member that fits into so many columns. Patroni's last message is clipped, unless
/// little of it would be left.
fn remark(model: LabModel, member: &Member, hides_causes: bool, width: usize) -> Option<String> {
    const MIN_MESSAGE_WIDTH: usize = 24;

    let mut remarks = Vec::new();
    if let Some(deadline) = member.watchdog_deadline
        && !member.is_running()
    {
        let left_s = deadline.ms_since(model.shared.now).div_ceil(1_000);
        remarks.extend([
            format!("the watchdog kills it in {left_s} s"),
            format!("kill {left_s} s"),
        ]);
    }
    if let Some(reason) = member.reason()
        && member.is_running()
        && width >= MIN_MESSAGE_WIDTH
        && !hides_causes
    {
        remarks.push(prose::clip(reason, width));
    }
    if let Some(status) = &member.status {
        if status.needs_restart {
            remarks.extend(["needs a restart".to_owned(), "restart".to_owned()]);
        }
        if status.has_nofailover_tag && !hides_causes {
            remarks.push("nofailover".to_owned());
        }
    }
    remarks.into_iter().find(|remark| prose::width(remark) <= width)
}

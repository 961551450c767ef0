//! The timeline of each incident as SVG: the diagram of the screen, with a column for each pixel.

use replab_cluster::incident::archive::{self, ArchiveLanes};
use replab_cluster::incident::diagram::{BracketKind, Diagram, LaneRow, PositionedBracket};
use replab_cluster::incident::lanes::{LaneState, SpanDetail};
use replab_lab::LabModel;

use crate::chart::{LEFT, RIGHT, TICK_PIXELS, WIDTH, draw_time_axis};
use crate::markup::Markup;

/// A report shows at most this many incidents, the latest ones.
const MAX_INCIDENTS: usize = 8;

/// The pixels from one lane to the next.
const LANE: f64 = 32.0;
/// The height of a bar, in pixels.
const BAR: f64 = 20.0;
/// The height of a row of brackets, in pixels.
const BRACKET: f64 = 22.0;
/// The greatest width of a label's character, in pixels.
const CHARACTER: usize = 8;

const MAX_BRACKET_ROWS: usize = 6;

/// Writes nothing if nothing has happened to the group.
pub(super) fn write_incidents(page: &mut Markup, model: LabModel) {
    let log = &model.group.incidents;
    let count = model.incidents.incidents.len();
    let mut lanes = ArchiveLanes::new(model.state(), log);
    if count == 0 && lanes.period.is_none() {
        return;
    }

    let group_suffix = model
        .group_name
        .as_ref()
        .map_or(String::new(), |group| format!(": group {group}"));
    page.text_element("h2", &[], &format!("Timeline{group_suffix}"));
    let columns = (RIGHT - LEFT) as usize;

    if lanes.period.is_some() {
        let diagram = log.diagram_with_archive(&lanes, log.incident_at(model.shared.now), None, columns, TICK_PIXELS);
        let reach =
            archive::describe_reach(model.state(), usize::MAX).map_or(String::new(), |text| format!(": {text}"));
        draw(page, &diagram, &format!("Backups and the archive{reach}"));
        lanes.period = None;
    }

    if count > MAX_INCIDENTS {
        page.text_element("p", &[], &format!("These are the last {MAX_INCIDENTS} incidents."));
    }

    for incident in &log.incidents[count.saturating_sub(MAX_INCIDENTS)..] {
        let diagram = log.diagram_with_archive(&lanes, Some(incident), None, columns, TICK_PIXELS);
        draw(
            page,
            &diagram,
            &format!("The incident at {}", incident.from.format_elapsed()),
        );
    }
}

fn draw(page: &mut Markup, diagram: &Diagram, title: &str) {
    let brackets = diagram.lay_out_brackets(MAX_BRACKET_ROWS, CHARACTER);
    let lanes_end = diagram.rows.len() as f64 * LANE;
    let bracket_rows = brackets.iter().map(|positioned| positioned.row + 1).max().unwrap_or(0);
    let bottom = lanes_end + bracket_rows as f64 * BRACKET + 4.0;

    let namespace = "http://www.w3.org/2000/svg";
    let area = format!("0 0 {WIDTH} {}", bottom + 24.0);
    page.open("figure", &[("class", &"timeline")]);
    page.open(
        "svg",
        &[
            ("xmlns", &namespace),
            ("viewBox", &area),
            ("role", &"img"),
            ("aria-label", &title),
        ],
    );

    draw_forks(page, &diagram.rows);
    for (n, row) in diagram.rows.iter().enumerate() {
        draw_lane(page, row, n as f64 * LANE);
    }
    for positioned in &brackets {
        draw_bracket(page, positioned, lanes_end + positioned.row as f64 * BRACKET);
    }

    draw_time_axis(page, diagram.axis, bottom);
    page.close().text_element("figcaption", &[], title).close();
}

fn css_class(state: LaneState) -> &'static str {
    use LaneState as S;
    match state {
        S::Primary => "lane solid primary",
        S::Standby | S::Backup | S::Replayed | S::Renewed | S::Quorum | S::FreshReads | S::FewStaleReads => {
            "lane standby"
        }
        S::Acknowledged => "lane solid good",
        S::Archived => "lane solid standby",
        S::Lost | S::OneSided | S::Missing => "lane solid bad",
        S::SlowLink
        | S::CutOff
        | S::ReplayPaused
        | S::NoAnswer
        | S::Frozen
        | S::Blocked
        | S::ForeignTimeline
        | S::RunningOut
        | S::Degraded
        | S::StaleReads
        | S::NotReceiving
        | S::RowsDiffer => "lane warn",
        S::Diverged | S::Down | S::Failing | S::Hole | S::NoLeader | S::NoQuorum => "lane bad",
        S::Absent
        | S::Restored
        | S::Disconnected
        | S::FromArchive
        | S::Starting
        | S::Rejoining
        | S::Paused
        | S::Idle
        | S::NotArchived
        | S::LeftOut => "lane",
    }
}

fn draw_lane(page: &mut Markup, row: &LaneRow, y: f64) {
    let baseline = y + BAR - 6.0;
    page.text_element(
        "text",
        &[("x", &(LEFT - 8.0)), ("y", &baseline), ("text-anchor", &"end")],
        row.owner.name(),
    );

    for (n, bar) in row.bars.iter().enumerate() {
        // A pixel stays free between two bars.
        let x = LEFT + bar.columns.start as f64;
        let width = (bar.columns.len() - 1).max(1);
        page.open("g", &[("class", &css_class(bar.span.state))]);
        let from = bar.span.from.format_elapsed();
        let label = bar.label(usize::MAX).unwrap_or_default();
        page.text_element("title", &[], &format!("{}, from {from}: {label}", row.owner.name()));
        if bar.span.state != LaneState::Backup {
            page.empty_element("rect", &[("x", &x), ("y", &y), ("width", &width), ("height", &BAR)]);
        }

        // A backup and a recovery target are moments.
        if matches!(bar.span.state, LaneState::Backup | LaneState::LeftOut) && !bar.is_clipped {
            page.empty_element("path", &[("d", &format!("M{x} {y}v{BAR}"))]);
        }

        let inside = bar.label(width.saturating_sub(6) / CHARACTER);
        if let Some(label) = &inside {
            page.text_element("text", &[("x", &(x + 4.0)), ("y", &baseline)], label);
        }

        page.close();

        let end = LEFT + bar.columns.end as f64 + 4.0;
        // The last bar's label stands to its right if it doesn't fit inside.
        let is_last = n + 1 == row.bars.len();
        if is_last
            && inside.is_none()
            && let Some(label) = bar.label((RIGHT - end) as usize / CHARACTER)
        {
            page.text_element("text", &[("x", &end), ("y", &baseline)], &label);
        }
    }
}

/// A line from the lane of the old primary to that of the promoted node.
fn draw_forks(page: &mut Markup, rows: &[LaneRow]) {
    for (n, row) in rows.iter().enumerate() {
        for bar in &row.bars {
            if bar.is_clipped || !matches!(bar.span.detail, SpanDetail::Fork { .. }) {
                continue;
            }
            let Some(parent) = rows.iter().position(|row| bar.is_peer(row.owner)) else {
                continue;
            };

            let from = parent.min(n) as f64 * LANE + BAR;
            let to = parent.max(n) as f64 * LANE;
            let path = format!("M{} {from}V{to}", LEFT + bar.columns.start as f64 + 1.0);
            page.open("g", &[("class", &"lane primary")])
                .empty_element("path", &[("d", &path)])
                .close();
        }
    }
}

fn draw_bracket(page: &mut Markup, positioned: &PositionedBracket, y: f64) {
    let class = match positioned.bracket.kind {
        BracketKind::Loss | BracketKind::SplitBrain | BracketKind::Hole => "lane bracket bad",
        BracketKind::Outage => "lane bracket warn",
        BracketKind::NoLoss => "lane bracket good",
        BracketKind::Fork => "lane",
    };

    let columns = &positioned.bracket.columns;
    let label = &positioned.label_columns;
    let x_of = |column: usize| LEFT + column as f64;
    let start = x_of(columns.start);
    let end = x_of(columns.end - 1);
    let label_start = x_of(label.start);
    let label_end = x_of(label.end);

    let top = y - 6.0;
    let middle = y + 5.0;
    let path = if columns.contains(&label.start) {
        format!("M{start} {top}V{middle}H{label_start}M{label_end} {middle}H{end}V{top}")
    } else {
        format!("M{start} {top}V{middle}H{end}V{top}")
    };

    let (x, anchor) = if label.start < columns.start {
        (label_end - 5.0, "end")
    } else if label.start < columns.end {
        (label_start.midpoint(label_end), "middle")
    } else {
        (label_start + 5.0, "start")
    };

    page.open("g", &[("class", &class)])
        .empty_element("path", &[("d", &path)]);
    page.text_element(
        "text",
        &[("x", &x), ("y", &(middle + 4.0)), ("text-anchor", &anchor)],
        positioned.label,
    )
    .close();
}

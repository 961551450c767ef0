//! The columns of a sequence diagram: where each lane is, and what is written above and between the lanes.

use std::ops::Range;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use replab_data::NodeName;
use replab_data::terms::SyncState;
use replab_data::work::trace::{CommitTrace, TraceEvent, TracedStandby};

use crate::text::prose;
use crate::theme::Theme;
use crate::widgets;

/// Columns for a time such as "+502 ms".
const TIME_WIDTH: u16 = 7;
/// Columns for the notes in the margin.
const NOTE_WIDTH: u16 = 23;
/// The notes are shown only if the lanes still have this many columns to spare.
const SPARE_WIDTH: u16 = 15;
/// The least distance between two lanes: with "COMMIT" between them, with "replayed", and without a label.
const CLIENT_GAP: u16 = 9;
const REPLY_GAP: u16 = 10;
const PLAIN_GAP: u16 = 4;
const MAX_GAP: u16 = 26;

/// The lanes that fit.
pub(super) struct Lanes<'a> {
    /// The column of each lane, from the left. The client's has no node.
    columns: Vec<(Option<&'a NodeName>, u16)>,
    /// The standbys with a lane, the most important one first.
    pub ranked: Vec<&'a NodeName>,
    /// How many standbys have no lane.
    pub omitted: usize,
    /// The first column of the times.
    time_x: u16,
    pub has_notes: bool,
}

/// The least distance of each of these servers' lanes from the lane before it; the primary's comes first.
fn min_gaps(trace: &CommitTrace, standbys: &[&TracedStandby]) -> Vec<u16> {
    let mut gaps = vec![CLIENT_GAP];
    let mut before = &trace.plan.primary;
    for standby in standbys {
        let for_label = if standby.upstream == *before {
            REPLY_GAP
        } else {
            PLAIN_GAP
        };
        let for_name = before.as_str().len() as u16 + 1;
        gaps.push(for_name.max(for_label));
        before = &standby.node;
    }
    gaps
}

fn width_with_times(gaps: &[u16]) -> u16 {
    gaps.iter().sum::<u16>() + 2 + TIME_WIDTH
}

fn is_synchronous(trace: &CommitTrace, standby: &NodeName) -> bool {
    matches!(
        trace.at_commit.states.get(standby),
        Some(SyncState::Sync | SyncState::Quorum)
    )
}

/// Whether the commit lacks this standby's reply, or that reply was among those that it waited for.
pub(super) fn decides_commit(trace: &CommitTrace, standby: &NodeName) -> bool {
    match trace
        .required_stage()
        .and_then(|stage| trace.first_reply(standby, stage))
    {
        Some(reply) => {
            let is_in_time = trace
                .releasing_reply()
                .is_none_or(|last| reply.arrived_us <= last.arrived_us);
            is_in_time && is_synchronous(trace, standby)
        }
        None => trace
            .missing_replies()
            .is_some_and(|(_, names)| names.contains(&standby)),
    }
}

impl<'a> Lanes<'a> {
    /// Columns that a trace needs for all its lanes.
    pub(super) fn min_width(trace: &CommitTrace) -> u16 {
        width_with_times(&min_gaps(trace, &trace.plan.standbys.iter().collect::<Vec<_>>()))
    }

    /// Spreads the lanes over `area`. If not all fit, those stay that the commit waits for, and those of the `selected`
    /// arrow.
    pub(super) fn new(trace: &'a CommitTrace, selected: Option<&TraceEvent>, area: Rect) -> Self {
        let rank = |node: &NodeName| {
            let releases = trace.releasing_reply().and_then(TraceEvent::standby) == Some(node);
            (!releases, !decides_commit(trace, node), !is_synchronous(trace, node))
        };
        let is_selected =
            |node: &NodeName| selected.is_some_and(|e| [e.from.node(), e.to.node()].contains(&Some(node)));

        let mut shown: Vec<&TracedStandby> = trace.plan.standbys.iter().collect();
        while width_with_times(&min_gaps(trace, &shown)) > area.width
            && let Some(least_important) =
                (0..shown.len()).max_by_key(|at| (!is_selected(&shown[*at].node), rank(&shown[*at].node)))
        {
            shown.remove(least_important);
        }

        let mut gaps = min_gaps(trace, &shown);
        let has_notes = width_with_times(&gaps) + SPARE_WIDTH + NOTE_WIDTH <= area.width;
        let lanes_width = if has_notes { area.width - NOTE_WIDTH } else { area.width };

        // Each spare column goes to the narrowest gap.
        for _ in width_with_times(&gaps)..lanes_width {
            if let Some(narrowest) = gaps.iter_mut().rev().min_by_key(|gap| **gap)
                && *narrowest < MAX_GAP
            {
                *narrowest += 1;
            }
        }

        let mut ranked: Vec<&NodeName> = shown.iter().map(|standby| &standby.node).collect();
        let mut columns = vec![(None, area.x)];
        let mut x = area.x;
        let servers = std::iter::once(&trace.plan.primary).chain(ranked.iter().copied());
        for (node, gap) in servers.zip(gaps) {
            x += gap;
            columns.push((Some(node), x));
        }

        ranked.sort_by_key(|node| rank(node));
        Self {
            columns,
            omitted: trace.plan.standbys.len() - ranked.len(),
            ranked,
            time_x: x + 2,
            has_notes,
        }
    }

    /// The column of a node's lane, or of the client's; None if it has none.
    pub(super) fn x_of(&self, node: Option<&NodeName>) -> Option<u16> {
        self.columns.iter().find(|(owner, _)| *owner == node).map(|(_, x)| *x)
    }

    /// Each lane's name, with its role and region as far as they fit.
    pub(super) fn draw_captions(&self, buf: &mut Buffer, line: Rect, trace: &CommitTrace, theme: &Theme) {
        for (at, &(node, x)) in self.columns.iter().enumerate() {
            let standby = trace.plan.standbys.iter().find(|standby| Some(&standby.node) == node);
            let (role, style) = match (node, standby) {
                (None, _) => (String::new(), theme.strong),
                (_, None) => ("primary".to_owned(), theme.primary),
                (_, Some(standby)) if standby.upstream != trace.plan.primary => {
                    (format!("via {}", standby.upstream), theme.standby)
                }
                (_, Some(standby)) => {
                    let state = trace.at_commit.states.get(&standby.node);
                    let word = state.map_or("disconnected", |state| state.word());
                    (word.to_owned(), theme.standby)
                }
            };
            let name = node.map_or("client", NodeName::as_str);
            widgets::draw_text_at(buf, line, x, line.y, name, style.bold());

            let x = x + name.len() as u16 + 1;
            let end = self.columns.get(at + 1).map_or(line.right(), |next| next.1 - 1);
            let in_region = standby
                .and_then(|standby| standby.region.as_ref())
                .map(|region| format!("{role}, in {region}"));
            let width = usize::from(end.saturating_sub(x));
            let shorter = role.replace("disconnected", "no link").replace("potential", "spare");
            let forms = in_region.into_iter().chain([role.clone(), shorter]);
            if let Some(role) = prose::first_fitting(forms, width) {
                widgets::draw_text_at(buf, line, x, line.y, &role, theme.dim);
            }
        }
    }

    /// The lanes in one row. They are dotted where time is skipped, and the client's is heavy while it waits.
    pub(super) fn draw_lifelines(&self, buf: &mut Buffer, line: Rect, is_gap: bool, is_waiting: bool, theme: &Theme) {
        for (node, x) in &self.columns {
            let (symbol, style) = match node {
                None if is_waiting => ("┃", theme.warn),
                _ if is_gap => ("┊", theme.dim),
                _ => ("│", theme.dim),
            };
            widgets::draw_text_at(buf, line, *x, line.y, symbol, style);
        }
    }

    /// Writes the first label that fits on an arrow's shaft: centred before the next lane if it fits there, so that
    /// labels line up.
    pub(super) fn draw_label(
        &self,
        buf: &mut Buffer,
        line: Rect,
        shaft: Range<u16>,
        labels: Vec<String>,
        style: Style,
    ) {
        let Some(label) = prose::first_fitting(labels, shaft.len()) else {
            return;
        };

        let next_lane = self
            .columns
            .iter()
            .map(|(_, x)| *x)
            .find(|x| *x > shaft.start)
            .unwrap_or(shaft.end);
        let spare = (next_lane.min(shaft.end) - shaft.start).saturating_sub(prose::width(&label) as u16);
        widgets::draw_text_at(buf, line, shaft.start + spare / 2, line.y, &label, style);
    }

    pub(super) fn draw_note(&self, buf: &mut Buffer, line: Rect, note: &str, style: Style) {
        if self.has_notes {
            let x = self.time_x + TIME_WIDTH + 2;
            let note = prose::clip(note, usize::from(line.right().saturating_sub(x)));
            widgets::draw_text_at(buf, line, x, line.y, &note, style);
        }
    }

    pub(super) fn draw_time(&self, buf: &mut Buffer, line: Rect, time: &str, style: Style) {
        let text = format!("{time:>0$}", usize::from(TIME_WIDTH));
        widgets::draw_text_at(buf, line, self.time_x, line.y, &text, style);
    }
}

//! The sequence diagram of a traced commit: a lane for the client and each server, and an arrow for each observed
//! message.
//!
//! The last two traces stand side by side where both fit. The arrow keys step through the last one.

use lanes::Lanes;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;
use replab_cluster::work::trace_wording;
use replab_data::durations::format_trace_time;
use replab_data::terms::CommitLevel;
use replab_data::work::trace::{CommitTrace, Release, TraceClock, TraceEvent, TraceMessage, TraceOutcome};
use replab_data::{NodeName, Stamp};
use replab_lab::LabModel;
use rows::Row;

use crate::panels::lesson::mentions::Mentions;
use crate::text::prose;
use crate::theme::Theme;
use crate::view::{Panel, View};
use crate::widgets;
use crate::widgets::rows::Shortfall;

mod lanes;
mod rows;

/// Columns that each of two diagrams needs beyond its lanes: for its frame, and for the standbys' roles.
const PAIR_MARGIN: u16 = 6;
/// From this inner height on, the sentence may take several lines and the legend is shown.
const TALL: u16 = 14;

/// Moves to another arrow. The panel's scroll offset is the number of the current one, from 1; at 0 the whole diagram
/// is shown.
pub(crate) fn step(model: LabModel, view: &mut View, by: isize) {
    let arrows = model.shared.traces.last().map_or(0, |trace| trace.events.len());
    let number = view.scroll_offset(Panel::Trace).saturating_add_signed(by).min(arrows);
    view.scroll.insert(Panel::Trace, number);
}

pub(crate) fn render(buf: &mut Buffer, area: Rect, model: LabModel, view: &View) -> Shortfall {
    let theme = &view.theme;
    let now = model.shared.now;
    let focused = view.focus == Panel::Trace;
    let Some((last, earlier)) = model.shared.traces.split_last() else {
        let inner = widgets::draw_panel_frame(buf, area, Panel::Trace.title(), focused, theme);
        widgets::draw_placeholder(buf, inner, "No commit traced yet. `trace` sends one.", theme);
        return 0;
    };

    let selected_number = view.scroll_offset(Panel::Trace).min(last.events.len());
    let selected = selected_number.checked_sub(1).map(|index| &last.events[index]);
    let diagram = Diagram {
        trace: last,
        selected,
        mentions: &Mentions::in_current_lesson(model),
        now,
        theme,
    };

    let half = area.width / 2;
    let fits_half = |trace: &CommitTrace| Lanes::min_width(trace) + PAIR_MARGIN <= half;
    if selected.is_none()
        && let Some(before) = earlier.last()
        && fits_half(before)
        && fits_half(last)
    {
        let left = Rect { width: half, ..area };
        let right = Rect {
            x: area.x + half,
            width: area.width - half,
            ..area
        };
        let earlier = Diagram {
            trace: before,
            ..diagram
        };
        earlier.draw_framed(buf, left, "Before", false) + diagram.draw_framed(buf, right, "Now", focused)
    } else {
        diagram.draw_framed(buf, area, Panel::Trace.title(), focused)
    }
}

/// One trace on the screen.
#[derive(Clone, Copy)]
struct Diagram<'a> {
    trace: &'a CommitTrace,
    /// The current arrow while stepping. Later ones are hidden.
    selected: Option<&'a TraceEvent>,
    mentions: &'a Mentions,
    now: Stamp,
    theme: &'a Theme,
}

impl Diagram<'_> {
    fn draw_framed(&self, buf: &mut Buffer, area: Rect, name: &str, focused: bool) -> Shortfall {
        let mut inner = widgets::inside_border(area);
        if inner.width >= Lanes::min_width(self.trace) + 10 {
            inner = widgets::inset_horizontally(inner, 1);
        }
        let (drawn, shortfall) = self.draw(buf, inner);

        let all = self.trace.events.len();
        let position = self.trace.events.iter().position(|event| Some(event) == self.selected);
        let hint = match (position, drawn < all, focused) {
            (Some(index), ..) => format!("↑↓ arrow {} of {all}", index + 1),
            (None, true, true) => format!("{drawn} of {all} arrows · ↓ steps"),
            (None, true, false) => format!("{drawn} of {all} arrows"),
            (None, false, true) => "↓ steps".to_owned(),
            (None, false, false) => String::new(),
        };

        let rule = trace_wording::rule_label(self.trace);
        let level = self.trace.plan.level;
        let width = usize::from(area.width).saturating_sub(4);
        let whole = format!("{name} · {rule} · synchronous_commit = {level}");
        let titles = match level {
            // Without a rule, the default level would only look like a contradiction.
            CommitLevel::On if trace_wording::is_asynchronous(self.trace) => vec![format!("{name} · {rule}")],
            // A bare "on" would say nothing.
            CommitLevel::On => vec![whole, format!("{name} · {rule}")],
            _ => vec![whole, format!("{name} · {rule} · {level}")],
        };
        let beside_hint = prose::first_fitting(&titles, width.saturating_sub(prose::width(&hint) + 3));
        let shortest = prose::clip(&format!("{level} · {rule}"), width);
        let title = beside_hint
            .or_else(|| prose::first_fitting(&titles, width))
            .unwrap_or(&shortest);

        widgets::draw_panel_frame(buf, area, title.as_str(), focused, self.theme);
        if beside_hint.is_some() && !hint.is_empty() {
            widgets::draw_top_corner_note(buf, area, Line::styled(hint, self.theme.dim));
        } else if drawn < all {
            widgets::draw_bottom_corner_note(buf, area, Line::styled(hint, self.theme.dim));
        }
        shortfall
    }

    /// Returns how many arrows have a row.
    fn draw(&self, buf: &mut Buffer, area: Rect) -> (usize, Shortfall) {
        let lanes = Lanes::new(self.trace, self.selected, area);
        // The summary gives up lines to the essential arrows; and to all arrows if the notes in the margin say the
        // same.
        let is_in_margin = lanes.has_notes && self.trace.release() == Some(Release::NoReplyRequired);
        let ranked = rows::ranked(self.trace, &lanes, self.selected, self.mentions);
        let needed = rows::count(self.trace, &ranked, is_in_margin) as u16;
        let mut text = self.text(area, &lanes);
        if self.selected.is_none() && self.trace.clock != TraceClock::ClientRelay {
            match area.height.saturating_sub(needed + 1) {
                0 => text.clear(),
                rows => prose::truncate_lines(&mut text, rows.into(), area.width.into()),
            }
        }

        lanes.draw_captions(buf, widgets::top_rows(area, 1), self.trace, self.theme);
        let mut rest = widgets::skip_top_rows(area, 1);
        let height = usize::from(rest.height).saturating_sub(text.len());
        let mut is_waiting = false;
        let mut is_hidden = false;
        let (rows, shortfall) = rows::select(ranked, height);

        for &row in &rows {
            let line = widgets::top_rows(rest, 1);
            let is_gap = matches!(row, Row::Gap(_));
            lanes.draw_lifelines(buf, line, is_gap, is_waiting && !is_hidden, self.theme);

            match row {
                _ if is_hidden => {}
                Row::Arrow(event) => {
                    self.draw_arrow(buf, line, &lanes, event);
                    match event.message {
                        TraceMessage::Commit => is_waiting = true,
                        TraceMessage::Answer => is_waiting = false,
                        _ => {}
                    }
                    is_hidden = self.selected == Some(event);
                }
                Row::Gap(us) => self.draw_gap(buf, line, &lanes, us, is_waiting),
                Row::Missing(standby) => self.draw_missing_reply(buf, line, &lanes, standby),
                Row::Open => self.draw_open_wait(buf, line, &lanes),
            }

            rest = widgets::skip_top_rows(rest, 1);
        }

        // A blank line stands before the text, if there is space.
        if usize::from(rest.height) > text.len() {
            rest = widgets::skip_top_rows(rest, 1);
        }
        widgets::lines(buf, rest, text);
        (
            rows.iter().filter(|row| matches!(row, Row::Arrow(_))).count(),
            shortfall,
        )
    }

    /// The current arrow's sentence or the summary, and what the diagram leaves out.
    fn text(&self, area: Rect, lanes: &Lanes) -> Vec<Line<'static>> {
        let trace = self.trace;
        let width = usize::from(area.width);
        let is_tall = area.height >= TALL;
        let mut text = if let Some(event) = self.selected {
            prose::wrap(&trace_wording::describe_event(trace, event), self.theme.strong, width)
        } else {
            let [long, short] = trace_wording::summaries(trace, self.now);
            let summary = if is_tall || prose::width(&long) <= width {
                long
            } else {
                short
            };

            let style = self
                .theme
                .strong
                .patch(widgets::tone(self.theme, trace_wording::tone(trace)));
            prose::wrap(&summary, style, width)
        };

        if is_tall || trace.clock == TraceClock::ClientRelay {
            text.extend(prose::wrap(trace.clock.description(), self.theme.dim, width));
        }

        if lanes.omitted > 0 {
            let note = format!("{} more standbys don't fit.", lanes.omitted);
            text.push(Line::styled(note, self.theme.dim));
        }
        text
    }

    fn draw_arrow(&self, buf: &mut Buffer, line: Rect, lanes: &Lanes, event: &TraceEvent) {
        let Some(from) = lanes.x_of(event.from.node()) else {
            return;
        };
        let Some(to) = lanes.x_of(event.to.node()) else { return };

        let releases = self.trace.releasing_reply() == Some(event);
        let style = match event.message {
            _ if releases => self.theme.good.bold(),
            TraceMessage::Answer => self
                .theme
                .strong
                .patch(widgets::tone(self.theme, trace_wording::tone(self.trace))),
            TraceMessage::Commit => self.theme.strong,
            TraceMessage::Wal => self.theme.primary,
            TraceMessage::Written | TraceMessage::Flushed | TraceMessage::Replayed => self.theme.standby,
        };
        let shaft = "─".repeat(usize::from(from.abs_diff(to) - 2));
        let (x, arrow) = if from < to {
            (from, format!("├{shaft}▶"))
        } else {
            (to + 1, format!("◀{shaft}┤"))
        };
        widgets::draw_text_at(buf, line, x, line.y, &arrow, style);

        let shaft = if from < to { from + 1..to - 1 } else { to + 2..from };
        lanes.draw_label(buf, line, shaft, self.arrow_labels(event, releases), style);

        let is_marked = releases || event.message == TraceMessage::Answer;
        let time_style = if is_marked { style } else { Style::new() };
        let note_style = if is_marked { style } else { self.theme.dim };
        lanes.draw_time(buf, line, &format_trace_time(event.at_us()), time_style);
        lanes.draw_note(buf, line, &trace_wording::annotate_event(self.trace, event), note_style);

        if self.selected == Some(event) {
            buf.set_style(line, self.theme.selected);
        }
    }

    /// The possible labels of an arrow, the best first. That of the reply which releases the commit has a check mark.
    fn arrow_labels(&self, event: &TraceEvent, releases_commit: bool) -> Vec<String> {
        let word = trace_wording::label_of(self.trace, event);
        let mark = if releases_commit { "✔ " } else { "" };

        let mut labels = Vec::new();
        if event.is_slow() {
            let travel = format_trace_time(event.travel_us());
            labels.push(format!(" {mark}{word} ({travel}) "));
            labels.push(format!("{mark}{word} {}", travel.replace(' ', "")));
        }
        if let Some(stages) = trace_wording::stages_reported_together(self.trace, event) {
            labels.push(format!(" {mark}{stages} "));
        }
        labels.push(format!(" {mark}{word} "));
        labels.push(format!("{}{word}", mark.trim()));
        labels.push(word.to_owned());
        labels
    }

    fn draw_gap(&self, buf: &mut Buffer, line: Rect, lanes: &Lanes, us: u64, is_waiting: bool) {
        if is_waiting {
            widgets::draw_text_at(buf, line, line.x + 2, line.y, "waits", self.theme.warn.bold());
        }
        lanes.draw_time(buf, line, &format!("+{}", format_trace_time(us)), self.theme.dim);
    }

    fn draw_open_wait(&self, buf: &mut Buffer, line: Rect, lanes: &Lanes) {
        let label = if self.trace.outcome == TraceOutcome::Waiting {
            "waits"
        } else {
            "no OK"
        };
        let style = self.theme.warn.bold();
        widgets::draw_text_at(buf, line, line.x + 2, line.y, label, style);
        lanes.draw_time(buf, line, &format_trace_time(self.trace.wait_us(self.now)), style);
    }

    /// A dashed line without a head: this message was not observed.
    fn draw_missing_reply(&self, buf: &mut Buffer, line: Rect, lanes: &Lanes, standby: &NodeName) {
        let Some(left) = lanes.x_of(Some(&self.trace.plan.primary)) else {
            return;
        };
        let Some(right) = lanes.x_of(Some(standby)) else { return };

        let style = self.theme.bad;
        let dashes = format!("{}✖", "╌".repeat(usize::from(right - left - 1)));
        widgets::draw_text_at(buf, line, left + 1, line.y, &dashes, style);

        let stage = self.trace.required_stage().map_or("", TraceMessage::label);
        let labels = vec![
            format!(" no \"{stage}\" "),
            " no reply ".to_owned(),
            "no reply".to_owned(),
        ];
        lanes.draw_label(buf, line, left + 1..right, labels, style.bold());
        lanes.draw_time(buf, line, "missing", style);
    }
}

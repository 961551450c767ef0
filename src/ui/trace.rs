//! The sequence diagram of a traced commit: a lane for the client and each server, and an arrow for each observed message.
//!
//! The last two traces stand side by side where both fit. The arrow keys step through the last one.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;

use crate::model::work::trace::{
    CommitTrace, Release, TraceClock, TraceEvent, TraceMessage, TraceOutcome, format_trace_time,
};
use crate::model::{Model, NodeName, Stamp};
use crate::ui::theme::Theme;
use crate::ui::view::{Panel, View};
use crate::ui::{prose, widgets};
use lanes::Lanes;
use rows::Row;

mod lanes;
mod rows;

/// Columns that each of two diagrams needs beyond its lanes: for its frame, and for the standbys' roles.
const PAIR_MARGIN: u16 = 6;
/// From this inner height on, the sentence may take several lines and the legend is shown.
const TALL: u16 = 14;

/// Moves to another arrow. The panel's scroll offset is the number of the current one, from 1; at 0 the whole diagram is shown.
pub(super) fn step(model: Model, view: &mut View, by: isize) {
    let arrows = model.shared.traces.last().map_or(0, |trace| trace.events.len());
    view.scroll.insert(
        Panel::Trace,
        view.scroll_offset(Panel::Trace).saturating_add_signed(by).min(arrows),
    );
}

pub(super) fn render(buf: &mut Buffer, area: Rect, model: Model, view: &View) {
    let (theme, now, focused) = (&view.theme, model.shared.now, view.focus == Panel::Trace);
    let Some((last, earlier)) = model.shared.traces.split_last() else {
        let inner = widgets::draw_panel_frame(buf, area, Panel::Trace.title(), focused, theme);
        return widgets::draw_placeholder(buf, inner, "No commit is traced yet. `trace` sends one.", theme);
    };
    let selected = view
        .scroll_offset(Panel::Trace)
        .min(last.events.len())
        .checked_sub(1)
        .map(|index| &last.events[index]);
    let half = area.width / 2;
    let fits_half = |trace: &CommitTrace| Lanes::min_width(trace) + PAIR_MARGIN <= half;
    let diagram = Diagram {
        trace: last,
        selected,
        now,
        theme,
    };
    match earlier
        .last()
        .filter(|before| selected.is_none() && fits_half(before) && fits_half(last))
    {
        Some(trace) => {
            Diagram { trace, ..diagram }.draw_framed(buf, Rect { width: half, ..area }, "Before", false);
            diagram.draw_framed(
                buf,
                Rect {
                    x: area.x + half,
                    width: area.width - half,
                    ..area
                },
                "Now",
                focused,
            );
        }
        None => diagram.draw_framed(buf, area, Panel::Trace.title(), focused),
    }
}

/// One trace on the screen.
#[derive(Clone, Copy)]
struct Diagram<'a> {
    trace: &'a CommitTrace,
    /// The current arrow while stepping. Later ones are hidden.
    selected: Option<&'a TraceEvent>,
    now: Stamp,
    theme: &'a Theme,
}

impl Diagram<'_> {
    fn draw_framed(&self, buf: &mut Buffer, area: Rect, name: &str, focused: bool) {
        let inner = widgets::inside_border(area);
        let margin = u16::from(inner.width >= Lanes::min_width(self.trace) + 10);
        let (drawn, all) = (
            self.draw(buf, widgets::inset_horizontally(inner, margin)),
            self.trace.events.len(),
        );
        let position = self.trace.events.iter().position(|event| Some(event) == self.selected);
        let hint = match (position, drawn < all, focused) {
            (Some(index), ..) => format!("↑↓ arrow {} of {all}", index + 1),
            (None, true, true) => format!("{drawn} of {all} arrows · ↓ steps"),
            (None, true, false) => format!("{drawn} of {all} arrows"),
            (None, false, true) => "↓ steps".to_owned(),
            (None, false, false) => String::new(),
        };
        let (rule, level, width) = (
            self.trace.rule_label(),
            self.trace.plan.level,
            usize::from(area.width).saturating_sub(4),
        );
        let titles = [
            format!("{name} · {rule} · synchronous_commit = {level}"),
            format!("{name} · {rule} · {level}"),
        ];
        let beside_hint = prose::first_fitting(&titles, width.saturating_sub(prose::width(&hint) + 3));
        let shortest = prose::clip(&format!("{level} · {rule}"), width);
        let title = beside_hint
            .or_else(|| prose::first_fitting(&titles, width))
            .unwrap_or(&shortest);
        widgets::draw_panel_frame(buf, area, title.as_str(), focused, self.theme);
        if beside_hint.is_some() && !hint.is_empty() {
            widgets::draw_top_corner_note(buf, area, Line::styled(hint, self.theme.dim));
        }
    }

    /// Returns how many arrows have a row.
    fn draw(&self, buf: &mut Buffer, area: Rect) -> usize {
        let lanes = Lanes::new(self.trace, self.selected, area);
        // The summary yields to the arrows that tell the story, and to all arrows if the margin says the same.
        let is_in_margin = lanes.has_notes && self.trace.release() == Some(Release::NoReplyRequired);
        let needed = rows::count(self.trace, &lanes, is_in_margin) as u16;
        let mut text = self.text(area, &lanes);
        if self.selected.is_none() && self.trace.clock != TraceClock::ClientRelay {
            text.truncate(usize::from(area.height.saturating_sub(needed + 1)));
        }
        lanes.draw_captions(buf, widgets::top_rows(area, 1), self.trace, self.theme);
        let mut rest = widgets::skip_top_rows(area, 1);
        let height = usize::from(rest.height).saturating_sub(text.len());
        let (mut is_waiting, mut is_hidden) = (false, false);
        let rows = rows::select(self.trace, &lanes, self.selected, height);
        for &row in &rows {
            let line = widgets::top_rows(rest, 1);
            lanes.draw_lifelines(
                buf,
                line,
                matches!(row, Row::Gap(_)),
                is_waiting && !is_hidden,
                self.theme,
            );
            match row {
                _ if is_hidden => {}
                Row::Arrow(event) => {
                    self.draw_arrow(buf, line, &lanes, event);
                    is_waiting =
                        (is_waiting || event.message == TraceMessage::Commit) && event.message != TraceMessage::Answer;
                    is_hidden = self.selected == Some(event);
                }
                Row::Gap(us) => self.draw_gap(buf, line, &lanes, us, is_waiting),
                Row::Missing(standby) => self.draw_missing_reply(buf, line, &lanes, standby),
                Row::Open => self.draw_open_wait(buf, line, &lanes),
            }
            rest = widgets::skip_top_rows(rest, 1);
        }
        let blank = u16::from(usize::from(rest.height) > text.len());
        widgets::lines(buf, widgets::skip_top_rows(rest, blank), text);
        rows.iter().filter(|row| matches!(row, Row::Arrow(_))).count()
    }

    /// The current arrow's sentence or the summary, and what the diagram leaves out.
    fn text(&self, area: Rect, lanes: &Lanes) -> Vec<Line<'static>> {
        let (trace, width, is_tall) = (self.trace, usize::from(area.width), area.height >= TALL);
        let mut text = if let Some(event) = self.selected {
            prose::wrap(&trace.describe_event(event), self.theme.strong, width)
        } else {
            let [long, short] = trace.summaries(self.now);
            let summary = if is_tall || prose::width(&long) <= width {
                long
            } else {
                short
            };
            prose::wrap(
                &summary,
                self.theme.strong.patch(widgets::tone(self.theme, trace.tone())),
                width,
            )
        };
        if is_tall || trace.clock == TraceClock::ClientRelay {
            text.extend(prose::wrap(trace.clock.description(), self.theme.dim, width));
        }
        if lanes.omitted > 0 {
            text.push(Line::styled(
                format!("{} more standbys don't fit.", lanes.omitted),
                self.theme.dim,
            ));
        }
        text
    }

    fn draw_arrow(&self, buf: &mut Buffer, line: Rect, lanes: &Lanes, event: &TraceEvent) {
        let (Some(from), Some(to)) = (lanes.x_of(event.from.node()), lanes.x_of(event.to.node())) else {
            return;
        };
        let releases = self.trace.releasing_reply() == Some(event);
        let style = match event.message {
            _ if releases => self.theme.good.bold(),
            TraceMessage::Answer => self.theme.strong.patch(widgets::tone(self.theme, self.trace.tone())),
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
        let (word, mark) = (self.trace.label_of(event), if releases { "✔ " } else { "" });
        let travel = format_trace_time(event.travel_us());
        let timed = [
            format!(" {mark}{word} ({travel}) "),
            format!("{mark}{word} {}", travel.replace(' ', "")),
        ];
        let plain = [
            format!(" {mark}{word} "),
            format!("{}{word}", mark.trim()),
            word.to_owned(),
        ];
        let combined = self
            .trace
            .stages_reported_together(event)
            .map(|stages| format!(" {mark}{stages} "));
        let labels = timed
            .into_iter()
            .filter(|_| event.is_slow())
            .chain(combined)
            .chain(plain);
        let shaft = if from < to { from + 1..to - 1 } else { to + 2..from };
        lanes.draw_label(buf, line, shaft, labels.collect(), style);
        let is_marked = releases || event.message == TraceMessage::Answer;
        lanes.draw_time(
            buf,
            line,
            &format_trace_time(event.at_us()),
            if is_marked { style } else { Style::new() },
        );
        lanes.draw_note(
            buf,
            line,
            &self.trace.annotate_event(event),
            if is_marked { style } else { self.theme.dim },
        );
        if self.selected == Some(event) {
            buf.set_style(line, self.theme.selected);
        }
    }

    fn draw_gap(&self, buf: &mut Buffer, line: Rect, lanes: &Lanes, us: u64, is_waiting: bool) {
        if is_waiting {
            widgets::draw_text_at(buf, line, line.x + 2, line.y, "waits", self.theme.warn.bold());
        }
        lanes.draw_time(buf, line, &format!("+{}", format_trace_time(us)), self.theme.dim);
    }

    fn draw_open_wait(&self, buf: &mut Buffer, line: Rect, lanes: &Lanes) {
        let (label, style) = (
            if self.trace.outcome == TraceOutcome::Waiting {
                "waits"
            } else {
                "no OK"
            },
            self.theme.warn.bold(),
        );
        widgets::draw_text_at(buf, line, line.x + 2, line.y, label, style);
        lanes.draw_time(buf, line, &format_trace_time(self.trace.wait_us(self.now)), style);
    }

    /// A dashed line without a head: this message was not observed.
    fn draw_missing_reply(&self, buf: &mut Buffer, line: Rect, lanes: &Lanes, standby: &NodeName) {
        let (Some(left), Some(right)) = (lanes.x_of(Some(&self.trace.plan.primary)), lanes.x_of(Some(standby))) else {
            return;
        };
        let (style, stage) = (
            self.theme.bad,
            self.trace.required_stage().map_or("", TraceMessage::label),
        );
        widgets::draw_text_at(
            buf,
            line,
            left + 1,
            line.y,
            &format!("{}✖", "╌".repeat(usize::from(right - left - 1))),
            style,
        );
        let labels = vec![
            format!(" no \"{stage}\" "),
            " no reply ".to_owned(),
            "no reply".to_owned(),
        ];
        lanes.draw_label(buf, line, left + 1..right, labels, style.bold());
        lanes.draw_time(buf, line, "missing", style);
    }
}

//! The shell commands that the lab has typed for the learner, and the end of their output.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::text::{Line, Span};
use ratatui::widgets::{Borders, Widget};
use replab_cluster::command::ShellLine;
use replab_lab::LabModel;
use replab_lesson::script::{Script, TranscriptEntry};

use crate::text::{command_lines, prose};
use crate::theme::Theme;
use crate::view::{Panel, View};
use crate::widgets;
use crate::widgets::rows::{Importance, Mark, Shortfall, fit};

/// So many lines at the end of the last command's output are essential, unless the text is about another panel.
const RESULT_LINES: usize = 4;

pub(crate) fn entries(model: LabModel<'_>) -> Vec<&TranscriptEntry> {
    model.script().map_or_default(Script::shown_transcript)
}

/// The rows that its essential lines need at this width, and those that all its lines need. Both include the title.
pub(crate) fn heights(width: u16, model: LabModel, theme: &Theme) -> (u16, u16) {
    let lines = ranked_lines(model, width.into(), theme);
    let essential = lines.iter().filter(|(importance, _)| importance.is_essential());
    (essential.count() as u16 + 1, lines.len() as u16 + 1)
}

pub(crate) fn render(buf: &mut Buffer, area: Rect, model: LabModel, view: &View) -> Shortfall {
    let theme = &view.theme;
    let panel = Panel::Transcript;
    widgets::panel_block(panel.title(), view.focus == panel, theme)
        .borders(Borders::TOP)
        .render(area, buf);

    let inner = widgets::skip_top_rows(area, 1);
    let lines = ranked_lines(model, inner.width.into(), theme);
    let fitted = fit(lines, inner.height.into(), view.scroll_offset(panel), Mark::Elsewhere);
    if let Some(mark) = fitted.mark(theme) {
        widgets::draw_top_corner_note(buf, area, mark);
    }
    widgets::lines(buf, inner, fitted.shown);
    fitted.shortfall
}

/// As in a terminal, the oldest lines go first. Only the last command is kept whatever it has printed.
fn ranked_lines(model: LabModel, width: usize, theme: &Theme) -> Vec<(Importance, Line<'static>)> {
    let highlights = model.script().into_iter().flat_map(Script::highlights);
    let mut panels = highlights.filter_map(Panel::for_highlight);
    let is_about_bars = model.script().is_some_and(Script::is_about_bars);
    let is_evidence = panels.all(|panel| panel == Panel::Cluster) && !is_about_bars;

    let mut lines = Vec::new();
    for (age, entry) in entries(model).iter().rev().enumerate() {
        let is_last = age == 0;
        let output: Vec<Line> = entry.output.lines().flat_map(|line| wrap_output(line, width)).collect();
        for line in output.into_iter().rev() {
            let importance = match lines.len() {
                rank @ ..RESULT_LINES if is_last && is_evidence => Importance::Essential(rank + 1),
                rank => Importance::Ordinary(rank),
            };
            lines.push((importance, line));
        }

        let command = ShellLine::new(&entry.node, entry.script.lines().collect::<Vec<_>>().join(" "));
        let importance = if is_last {
            Importance::Essential(0)
        } else {
            Importance::Ordinary(lines.len())
        };
        for line in command_lines::render(Span::raw(""), &command, width, theme)
            .into_iter()
            .rev()
        {
            lines.push((importance, line));
        }
    }
    lines.reverse();
    lines
}

/// A line that fits keeps its blanks, so that the columns of psql stay aligned.
fn wrap_output(line: &str, width: usize) -> Vec<Line<'static>> {
    let text = line.replace('\t', "    ");
    if prose::width(&text) <= width {
        vec![Line::raw(text)]
    } else {
        prose::wrap_spans(&[Span::raw(text)], width, 2)
    }
}

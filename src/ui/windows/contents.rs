//! The steps of the lesson: finished, current and coming. A coming step shows neither a question's answer nor a check's
//! result.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_data::durations::format_duration_setting;
use replab_lab::LabModel;
use replab_lesson::playback::Playback;
use replab_lesson::script::{Script, Step, StepKind};

use crate::input::keys::{Intent, Key};
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::{KeyResult, View, Window, WindowOutcome};
use crate::widgets::{self, Cell, draw_window_frame};

enum ContentsRow<'a> {
    Chapter(usize, &'a str),
    Step(usize, &'a Step),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum StepState {
    Done,
    Failed,
    Current,
    Coming,
}

impl StepState {
    fn of(script: &Script, step_index: usize) -> Self {
        match script.playback.results.get(step_index) {
            Some(result) if result.ok => Self::Done,
            Some(_) => Self::Failed,
            None if step_index == script.playback.at => Self::Current,
            None => Self::Coming,
        }
    }
}

#[derive(Debug, Default)]
pub struct ContentsWindow {
    /// The step under the cursor; None follows the present one.
    pub selected: Option<usize>,
}

impl ContentsWindow {
    pub(crate) fn open(model: LabModel, _: &View) -> KeyResult<Box<dyn Window>> {
        model.script().ok_or("no lesson is running")?;
        Ok(Box::new(Self::default()))
    }
}

impl Window for ContentsWindow {
    fn name(&self) -> &'static str {
        "the contents"
    }

    fn draw(&self, buf: &mut Buffer, model: LabModel, view: &View) {
        let theme = &view.theme;
        let Some(script) = model.script() else { return };
        let foot = "↑↓ select   Enter goes there   Esc closes";
        let rows = rows(script);
        // The frame and the summary take four rows.
        let height = (rows.len() + 4).min(buf.area.height.saturating_sub(4).into());
        let size = (100, height as u16);
        let inner = draw_window_frame(buf, size, &format!("Steps of \"{}\"", script.title), foot, theme);
        widgets::line(buf, inner, progress_summary(script, usize::from(inner.width), theme));

        let body = widgets::skip_top_rows(inner, 2);
        let cursor = self
            .selected
            .unwrap_or(script.current_index())
            .min(script.steps.len().saturating_sub(1));

        // The present step itself may be hidden.
        let line = rows
            .iter()
            .rposition(|row| matches!(row, ContentsRow::Step(at, _) if *at <= cursor))
            .unwrap_or(0);
        let height = usize::from(body.height);
        let first = line.saturating_sub(height / 2).min(rows.len().saturating_sub(height));

        for (row, area) in rows.iter().skip(first).zip(body.rows()) {
            match row {
                ContentsRow::Chapter(number, name) => {
                    widgets::line(
                        buf,
                        area,
                        prose::clipped_line(&format!("{number}  {name}"), theme.title, area.width.into()),
                    );
                }
                ContentsRow::Step(at, step) => draw_step(buf, area, *at, step, *at == cursor, script, theme),
            }
        }
    }

    fn key(&mut self, key: Key, model: LabModel, _: &mut View) -> WindowOutcome {
        let Some(script) = model.script() else {
            return WindowOutcome::Close(None);
        };

        // The steps by which the lab itself reaches a goal aren't listed.
        let listed: Vec<usize> = script.steps_visible_to_learner().map(|(at, _)| at).collect();
        let cursor = self.selected.unwrap_or(script.current_index());
        let position = listed.partition_point(|at| *at < cursor);
        let new_position = match key {
            Key::Up => position.saturating_sub(1),
            Key::Down | Key::Tab => position + 1,
            Key::PageUp => position.saturating_sub(10),
            Key::PageDown => position + 10,
            Key::Home => 0,
            Key::End => listed.len(),
            Key::Enter => {
                let playback = self.selected.and_then(|step| playback_to_step(script, step));
                return WindowOutcome::Close(playback.map(Intent::Play));
            }
            Key::Char('C' | 'q') => return WindowOutcome::Close(None),
            _ => return WindowOutcome::Stay(None),
        };

        self.selected = listed.get(new_position).or(listed.last()).copied();
        WindowOutcome::Stay(None)
    }
}

fn playback_to_step(script: &Script, step_index: usize) -> Option<Playback> {
    match step_index {
        _ if step_index == script.playback.at => None,
        0 => Some(Playback::Restart),
        _ => Some(Playback::Step(step_index)),
    }
}

fn progress_summary(script: &Script, width: usize, theme: &Theme) -> Line<'static> {
    let failed = script.playback.results.iter().filter(|r| !r.ok).count();
    let done = script.playback.results.len() - failed;
    let mut spans = vec![Span::raw(format!("{done} of {} done", script.steps.len()))];
    if failed > 0 {
        spans.push(span!(theme.bad; ", {failed} failed"));
    }

    let (right, answered) = script.correct_and_total_answers();
    if answered > 0 {
        spans.push(Span::raw(format!(
            ", {right} of {} right",
            metrics::plural(answered, "answer")
        )));
    }

    if script.playback.autoplay_since.is_some() && width >= 60 {
        spans.push(span!(theme.key; "   ▶ autoplay ×{}", script.reading_speed_factor()));
    }

    Line::from(spans)
}

fn rows(script: &Script) -> Vec<ContentsRow<'_>> {
    let mut rows = Vec::with_capacity(script.steps.len() + 8);
    let mut chapters = (1..).zip(script.chapters()).peekable();
    for (at, step) in script.steps_visible_to_learner() {
        // The first step of a chapter may be hidden.
        while let Some((number, (_, name))) = chapters.next_if(|(_, (begins, _))| *begins <= at) {
            rows.push(ContentsRow::Chapter(number, name));
        }
        rows.push(ContentsRow::Step(at, step));
    }
    rows
}

fn draw_step(buf: &mut Buffer, area: Rect, at: usize, step: &Step, selected: bool, script: &Script, theme: &Theme) {
    let state = StepState::of(script, at);
    let (word, text) = step_kind_and_text(script, at, step, state);
    let (glyph, glyph_style, text_style) = match state {
        StepState::Done => ("✔", theme.good, Style::new()),
        StepState::Failed => ("✖", theme.bad, theme.bad),
        StepState::Current => ("●", theme.key, theme.strong),
        StepState::Coming => (" ", theme.dim, theme.dim),
    };

    // The lesson's panel counts only texts.
    let number = if step.is_text() {
        script.page_number_of_step(at).to_string()
    } else {
        String::new()
    };
    let cells = [
        Cell::new(1, glyph, glyph_style),
        Cell::right_aligned(4, number, theme.dim),
        Cell::new(7, word, theme.dim),
        Cell::new(area.width.saturating_sub(17), &text, text_style),
    ];
    widgets::draw_list_row(buf, area, selected, &cells, theme);
}

/// What a step is, and as much of its text as may be known by now.
fn step_kind_and_text(script: &Script, step_index: usize, step: &Step, state: StepState) -> (&'static str, String) {
    let is_open = matches!(state, StepState::Coming | StepState::Current);
    let detail = script
        .playback
        .results
        .get(step_index)
        .map_or("", |r| r.detail.as_str());
    let text = match &step.kind {
        StepKind::Reveal(question_index) if is_open => {
            format!("to text {}", script.page_number_of_step(*question_index))
        }
        StepKind::Reveal(_) => detail.to_owned(),
        StepKind::Goal { .. } if is_open => "your task".to_owned(),
        StepKind::Sql(query) if state == StepState::Coming => query.sql.to_string(),
        StepKind::Pause(ms) => format_duration_setting(*ms),
        _ if state == StepState::Failed && !detail.starts_with(&step.name) => format!("{}: {detail}", step.name),
        _ if state == StepState::Failed => detail.to_owned(),
        _ => step.headline(),
    };

    let word = match step.kind {
        StepKind::Expect { .. } => "check",
        StepKind::Observe(_) => "observe",
        StepKind::Reveal(_) => "answer",
        StepKind::Say(_)
        | StepKind::Do(_)
        | StepKind::Together(_)
        | StepKind::Wait { .. }
        | StepKind::Pause(_)
        | StepKind::Sql(_)
        | StepKind::Ask(_)
        | StepKind::Task(_)
        | StepKind::Goal { .. } => step.kind_name(),
    };
    (word, prose::collapse_whitespace(&text))
}

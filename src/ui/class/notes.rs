//! The presenter's notes, shown in a second terminal. The lab's process builds them and another process displays them,
//! so they are plain data.

use ratatui::Frame;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_data::{Stamp, escape_control_chars};
use replab_lab::Lab;
use replab_lesson::script::{Script, StepKind, StepProgress};
use serde::{Deserialize, Serialize};

use crate::class::Schedule;
use crate::text::prose;
use crate::theme::Theme;
use crate::view::View;
use crate::widgets;

/// A running lesson as its presenter sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notes {
    /// The lesson's title.
    pub title: String,
    /// The chapter.
    chapter: Option<String>,
    /// The number of the present text, from 1, as on the lesson's screen.
    pub step: usize,
    /// How many texts there are.
    steps: usize,
    /// The present step, in a line.
    #[serde(rename = "now")]
    pub current_step: String,
    /// What it waits for.
    pub state: String,
    /// The text that the learners read, in markdown; a question with its choices.
    #[serde(default)]
    text: String,
    /// The number of the chapter, from 1; 0 before the first.
    #[serde(default)]
    pub chapter_number: usize,
    /// The presenter's note for this step.
    note: Option<String>,
    /// The next step, in a line.
    pub next: Option<String>,
    /// The next note after this step's: its text's number, and what it says.
    #[serde(rename = "coming")]
    pub next_note: Option<(usize, String)>,
    /// When the lesson began, in microseconds of the lab's life.
    began_us: Option<u64>,
    /// Where the lesson stands in its class, if it is one.
    pub class: Option<Schedule>,
    /// What covers the cluster on the lab's screen and takes the keys there: a window, or the past.
    #[serde(default)]
    #[serde(rename = "shows")]
    pub overlay: Option<String>,
    /// While the lab is shared: the viewers, their votes and the teacher's list, line by line.
    #[serde(default)]
    #[serde(rename = "room")]
    pub audience: Vec<String>,
}

impl Notes {
    /// The notes of the lesson that is running; None without one. For homework they show no more than its screen does,
    /// because the student can open them.
    pub fn for_running_lesson(lab: &Lab) -> Option<Self> {
        let script = lab.script()?;
        let at = script.current_index();
        let note = |step: usize| {
            if script.is_homework() {
                None
            } else {
                script.steps.get(step)?.note.clone()
            }
        };

        // Nothing comes after a step that has stopped the lesson.
        let mut next = None;
        let mut next_note = None;
        if script.fatal_step_index().is_none() && !script.is_homework() {
            next = describe_step(script, at + 1);
            next_note = (at + 1..script.steps.len()).find_map(|i| Some((script.page_number_of_step(i), note(i)?)));
        }

        // A text's note holds until the next text, while the steps behind it play out.
        let from = script.displayed_text_index().unwrap_or(at).min(at);
        Some(Self {
            title: script.title.clone(),
            chapter: script.chapter_of(at).map(|(_, name)| name.to_owned()),
            step: script.page_number_of_step(at),
            steps: script.page_number_of_step(script.steps.len()),
            current_step: describe_step(script, at).unwrap_or_else(|| "the lesson is over".to_owned()),
            state: playback_state_label(script, lab.shared.now).to_owned(),
            text: crate::panels::lesson::text::text(script),
            chapter_number: script.chapter_of(at).map_or(0, |(number, _)| number),
            note: (from..=at).rev().find_map(note),
            next,
            next_note,
            began_us: script.playback.started_at.map(|Stamp(us)| us),
            ..Self::default()
        })
    }

    /// How long the lesson has been running, in minutes and seconds.
    fn format_running_time(&self, lab_age_us: u64) -> String {
        Stamp(lab_age_us.saturating_sub(self.began_us.unwrap_or(lab_age_us))).format_elapsed()
    }

    /// "text 3 of 12 · chapter"
    fn describe_position(&self) -> String {
        let chapter = self.chapter.as_ref().map_or(String::new(), |name| format!(" · {name}"));
        format!("text {} of {}{chapter}", self.step.min(self.steps), self.steps)
    }

    /// The notes as plain lines, for output without a screen.
    pub fn to_plain_text(&self, lab_age_us: u64) -> String {
        let mut text = format!(
            "{}  {}\n",
            self.format_running_time(lab_age_us),
            escape_control_chars(&self.describe_position())
        );

        let mut part = |label: &str, content: &str| {
            for (n, line) in content.lines().enumerate() {
                let label = if n == 0 { label } else { "" };
                text.push_str(&format!("  {label:<5} {}\n", escape_control_chars(line)));
            }
        };
        if let Some(class) = &self.class {
            part("class", &class.describe_time_vs_plan(lab_age_us));
        }

        part("shown", self.overlay.as_deref().unwrap_or_default());
        part("class", &self.audience.join("\n"));
        part("now", &format!("{} ({})", self.current_step, self.state));
        part("text", &self.text);
        part("note", self.note.as_deref().unwrap_or_default());
        part("next", self.next.as_deref().unwrap_or_default());
        text
    }
}

/// A step in a line, with a question's answer: only the presenter reads it.
fn describe_step(script: &Script, step_index: usize) -> Option<String> {
    let step = script.steps.get(step_index)?;
    let text = match &step.kind {
        StepKind::Goal { .. } => "the task's goal".to_owned(),
        _ if script.is_homework() => step.kind_name().to_owned(),
        StepKind::Ask(question) => {
            format!(
                "ask {} (answer {}: {})",
                step.headline(),
                question.answer + 1,
                question.correct_choice()
            )
        }
        StepKind::Reveal(asked_at) => format!("answer to text {}", script.page_number_of_step(*asked_at)),
        StepKind::Observe(_) => format!("observe {}", step.headline()),
        _ => format!("{} {}", step.kind_name(), step.headline()),
    };
    Some(prose::collapse_whitespace(&text))
}

fn playback_state_label(script: &Script, now: Stamp) -> &'static str {
    match script.playback.progress {
        _ if script.offers_rebuild(now) => "waiting for Space, which rebuilds the cluster for this text",
        _ if script.fatal_step_index().is_some() => "stopped: it failed",
        _ if script.is_over() => "over",
        _ if script.playback.reread.is_some() => "showing an earlier text, with its screen",
        _ if script.is_fast_forwarding() => "fast-forwarding",
        _ if script.suspending_command(now).is_some() => "paused while the learner experiments; Space resets the lab",
        StepProgress::AwaitingLearner(_) => "waiting for the learner to do it; Space lets the lab do it",
        StepProgress::Reading(_) if script.playback.autoplay_since.is_some() => {
            "continues automatically after a reading pause"
        }
        StepProgress::Reading(_) => "waiting for Space",
        StepProgress::Asking(_) => "waiting for an answer",
        _ if script.has_open_task() => "waiting until the goal is reached",
        _ => "continues automatically when it is done",
    }
}

/// Draws the screen for the time between two labs, with `why` there are no notes.
pub fn render_waiting(frame: &mut Frame, why: &str, view: &View) {
    crate::draw_with_screen_setup(frame.buffer_mut(), view, |buf| {
        let theme = &view.theme;
        draw_header(buf, " notes", theme);
        let body = draw_footer(buf, &["  q quits"], theme.dim);
        let width = usize::from(body.width);
        let mut lines = prose::wrap("Waiting for a lesson: replab play 07", theme.strong, width);
        lines.extend(prose::wrap(&escape_control_chars(why), theme.dim, width));
        widgets::lines(buf, body, lines);
    });
}

fn draw_header(buf: &mut Buffer, text: &str, theme: &Theme) {
    let head = widgets::top_rows(buf.area, 1);
    buf.set_style(head, theme.badge);
    let line = prose::clipped_line(text, theme.strong, usize::from(head.width).saturating_sub(9));
    widgets::line(buf, head, line);
}

/// Draws the last lines, and returns the area between them and the head.
fn draw_footer(buf: &mut Buffer, texts: &[&str], style: Style) -> Rect {
    let area = buf.area;
    let above = buf.area.height.saturating_sub(texts.len() as u16);
    let lines = texts
        .iter()
        .map(|text| prose::clipped_line(text, style, usize::from(area.width)));
    widgets::lines(buf, widgets::skip_top_rows(area, above), lines);
    widgets::inset_horizontally(widgets::skip_top_rows(widgets::top_rows(area, above), 2), 2)
}

/// Draws the notes, or only a header if no lesson is running.
pub fn render(frame: &mut Frame, lab_name: &str, notes: Option<&Notes>, lab_age_us: u64, view: &View) {
    crate::draw_with_screen_setup(frame.buffer_mut(), view, |buf| {
        draw(buf, lab_name, notes, lab_age_us, &view.theme);
    });
}

fn draw(buf: &mut Buffer, lab_name: &str, notes: Option<&Notes>, lab_age_us: u64, theme: &Theme) {
    const KEYS: [&str; 2] = [
        "  Space next   Backspace back   1-9 answer   H hint   [ ] chapter   q quits",
        "  projector: Z large  t past  J steps  i SQL  Tab panel  U share  N next lesson",
    ];
    let title = notes.map_or("no lesson is running", |notes| &notes.title);
    let header = format!(" notes · {title} · lab {}", escape_control_chars(lab_name));
    draw_header(buf, &header, theme);

    let Some(notes) = notes else { return };
    let clock = format!(" {} ", notes.format_running_time(lab_age_us));
    widgets::draw_right_aligned(buf, buf.area, Line::styled(clock, theme.strong));

    let body = match &notes.overlay {
        Some(overlay) => {
            let warning = format!("  The projector shows {}.", escape_control_chars(overlay));
            draw_footer(
                buf,
                &[&warning, "  All keys go there. Ctrl-C quits the notes."],
                theme.warn,
            )
        }
        None => draw_footer(buf, &KEYS, theme.dim),
    };
    widgets::lines(buf, body, body_lines(notes, lab_age_us, usize::from(body.width), theme));
}

fn body_lines(notes: &Notes, lab_age_us: u64, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let mut lines = vec![prose::clipped_line(&notes.describe_position(), theme.dim, width)];
    if let Some(class) = &notes.class {
        lines.push(prose::clipped_line(
            &class.describe_time_vs_plan(lab_age_us),
            theme.info,
            width,
        ));
    }

    // The teacher's list may be long, so it comes last.
    let (audience, list) = notes.audience.split_at(notes.audience.len().min(2));
    lines.extend(audience.iter().flat_map(|line| prose::wrap(line, theme.info, width)));
    lines.push(Line::default());
    lines.extend(prose::wrap(&notes.current_step, theme.title, width));
    lines.push(prose::clipped_line(&notes.state, theme.info, width));
    lines.push(Line::default());
    lines.extend(crate::text::markdown::render(&notes.text, width, theme));
    lines.push(Line::default());
    match &notes.note {
        Some(note) => lines.extend(note.lines().flat_map(|line| prose::wrap(line, theme.strong, width))),
        None => lines.push(Line::styled("no note for this step", theme.dim)),
    }

    lines.push(Line::default());
    if let Some(next) = &notes.next {
        let spans = [Span::styled("next  ", theme.key), Span::raw(next)];
        lines.extend(prose::wrap_spans(&spans, width, 6));
    }

    if let Some((step, note)) = &notes.next_note {
        let spans = [span!(theme.dim; "note at text {step}  {note}")];
        lines.extend(prose::wrap_spans(&spans, width, 6));
    }

    lines.extend(list.iter().flat_map(|line| prose::wrap(line, theme.info, width)));
    lines
}

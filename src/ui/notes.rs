//! What a presenter reads in a second terminal. The lab's own process makes it from the model, and another one shows it: so it is a value.

use ratatui::Frame;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use serde::{Deserialize, Serialize};

use crate::model::lessons::script::{Progress, Script, StepKind};
use crate::model::{Shared, Stamp, safe_text};
use crate::ui::class::Schedule;
use crate::ui::view::View;
use crate::ui::{figures, prose, widgets};

/// A running lesson as its presenter sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notes {
    /// The lesson's title.
    pub title: String,
    /// The chapter.
    pub chapter: Option<String>,
    /// The number of the present text, from 1, as on the lesson's screen.
    pub step: usize,
    /// How many texts there are.
    pub steps: usize,
    /// The present step, in a line.
    pub now: String,
    /// What it waits for.
    pub state: String,
    /// The text that the learners read, in markdown; a question with its choices.
    #[serde(default)]
    pub text: String,
    /// The number of the chapter, from 1; 0 before the first.
    #[serde(default)]
    pub chapter_number: usize,
    /// The presenter's note for this step.
    pub note: Option<String>,
    /// The next step, in a line.
    pub next: Option<String>,
    /// The next note after this step's: its text's number, and what it says.
    pub coming: Option<(usize, String)>,
    /// When the lesson began, in microseconds of the lab's life.
    pub began_us: Option<u64>,
    /// Where the lesson stands in its class, if it is one.
    #[serde(default)]
    pub class: Option<Schedule>,
    /// What covers the cluster on the lab's screen and takes the keys there: a window, or the past.
    #[serde(default)]
    pub shows: Option<String>,
    /// While the lab is shared: the viewers, their votes and the teacher's list, line by line.
    #[serde(default)]
    pub room: Vec<String>,
}

impl Notes {
    /// The notes of the lesson that plays; None without one.
    pub fn of(lab: &Shared) -> Option<Self> {
        let script = lab.script.as_ref()?;
        let at = script.stands_at();
        let goes_on = script.stopped_at().is_none();
        let note = |step: usize| script.steps.get(step).and_then(|s| s.note.clone());
        // A text's note holds until the next text, while the steps behind it play out.
        let from = script.text_at().unwrap_or(at).min(at);
        Some(Self {
            title: script.title.clone(),
            chapter: script.chapter_of(at).map(|(_, name)| name.to_owned()),
            step: script.page_of(at),
            steps: script.page_of(script.steps.len()),
            now: step(script, at).unwrap_or_else(|| "the lesson is over".to_owned()),
            state: state(script, lab.now).to_owned(),
            text: super::lesson::text::text(script),
            chapter_number: script.chapter_of(at).map_or(0, |(number, _)| number),
            note: (from..=at).rev().find_map(note),
            next: step(script, at + 1).filter(|_| goes_on),
            coming: (at + 1..script.steps.len()).find_map(|i| Some((script.page_of(i), note(i)?))).filter(|_| goes_on),
            began_us: script.began.map(|Stamp(us)| us),
            class: None,
            shows: None,
            room: Vec::new(),
        })
    }

    /// How long the lesson has gone on, in minutes and seconds; `now` is the age of its lab in microseconds.
    pub fn clock(&self, now: u64) -> String {
        figures::clock(Stamp(now.saturating_sub(self.began_us.unwrap_or(now))))
    }

    /// As plain lines; `now` as for `clock`.
    pub fn lines(&self, now: u64) -> String {
        let chapter = self.chapter.as_ref().map_or(String::new(), |name| format!(" · {}", safe_text(name)));
        let mut text = format!("{}  text {} of {}{chapter}\n", self.clock(now), self.step.min(self.steps), self.steps);
        let mut part = |word: &str, what: &str| {
            for (n, line) in what.lines().enumerate() {
                text.push_str(&format!("  {:<5} {}\n", if n == 0 { word } else { "" }, safe_text(line)));
            }
        };
        if let Some(class) = &self.class {
            part("class", &class.clock(now));
        }
        if let Some(shows) = &self.shows {
            part("shown", shows);
        }
        part("room", &self.room.join("\n"));
        part("now", &format!("{} ({})", self.now, self.state));
        part("text", &self.text);
        part("note", self.note.as_deref().unwrap_or_default());
        part("next", self.next.as_deref().unwrap_or_default());
        text
    }
}

/// A step in a line, with a question's answer: only the presenter reads it.
fn step(script: &Script, at: usize) -> Option<String> {
    let step = script.steps.get(at)?;
    let more = match &step.kind {
        StepKind::Ask(question) => {
            let right = question.choices.get(question.answer).map_or("", String::as_str);
            format!(" (right is {}: {right})", question.answer + 1)
        }
        StepKind::Reveal(of) => format!(" to text {}", script.page_of(*of)),
        _ => String::new(),
    };
    let headline = if matches!(step.kind, StepKind::Reveal(_)) { String::new() } else { step.headline() };
    let word = if step.word() == "reveal" { "answer" } else { step.word() };
    Some(format!("{word} {headline}{more}").split_whitespace().collect::<Vec<_>>().join(" "))
}

fn state(script: &Script, now: Stamp) -> &'static str {
    match script.progress {
        _ if script.stopped_at().is_some() => "stopped: it failed",
        _ if script.over() => "over",
        _ if script.reread.is_some() => "an earlier text is read again",
        _ if script.skims() => "on the way there",
        _ if script.stands_by(now).is_some() => {
            "stands by while the learner goes another way; Space brings the cluster back"
        }
        Progress::Yours(_) => "waits for the learner to do it; Space lets the lab do it",
        Progress::Reading(_) if script.auto.is_some() => "goes on by itself after a reading time",
        Progress::Reading(_) => "waits for Space",
        Progress::Asking(_) => "waits for an answer",
        _ if !script.goal().is_empty() => "waits until the goal is reached",
        _ => "goes on by itself when it is done",
    }
}

/// Draws the time between two labs: no notes, and `why`.
pub fn render_waiting(frame: &mut Frame, why: &str, view: &View) {
    super::canvas(frame.buffer_mut(), view, |buf| {
        let theme = &view.theme;
        head(buf, " notes", view);
        let body = foot(buf, &["  q quits"], theme.dim);
        let width = usize::from(body.width);
        let mut lines = prose::wrap("Waiting for a lesson: replab play 07", theme.strong, width);
        lines.extend(prose::wrap(&safe_text(why), theme.dim, width));
        widgets::lines(buf, body, lines);
    });
}

fn head(buf: &mut Buffer, text: &str, view: &View) -> Rect {
    let head = Rect { height: 1, ..buf.area };
    buf.set_style(head, view.theme.badge);
    let width = usize::from(buf.area.width).saturating_sub(9);
    widgets::lines(buf, head, [Line::styled(prose::clip(text, width), view.theme.strong)]);
    head
}

/// Draws the last lines, and returns the room between them and the head.
fn foot(buf: &mut Buffer, texts: &[&str], style: Style) -> Rect {
    let tall = (texts.len() as u16).min(buf.area.height);
    let foot = Rect { y: buf.area.bottom() - tall, height: tall, ..buf.area };
    let width = usize::from(buf.area.width);
    widgets::lines(buf, foot, texts.iter().map(|text| Line::styled(prose::clip(text, width), style)));
    let above = Rect { height: buf.area.height - tall, ..buf.area };
    widgets::inset(widgets::below(above, 2), 2)
}

/// Draws the notes. `now` is the lab's age in microseconds.
pub fn render(frame: &mut Frame, lab: &str, notes: Option<&Notes>, now: u64, view: &View) {
    super::canvas(frame.buffer_mut(), view, |buf| draw(buf, lab, notes, now, view));
}

fn draw(buf: &mut Buffer, lab: &str, notes: Option<&Notes>, now: u64, view: &View) {
    let theme = &view.theme;
    let title = notes.map_or_else(|| "no lesson plays".to_owned(), |n| n.title.clone());
    let head = head(buf, &format!(" notes · {title} · lab {}", safe_text(lab)), view);
    let width = usize::from(buf.area.width);
    let Some(notes) = notes else { return };
    let clock = format!(" {} ", notes.clock(now));
    let right = prose::width(&clock).min(width) as u16;
    let corner = Rect { x: head.right() - right, width: right, ..head };
    widgets::lines(buf, corner, [Line::styled(clock, theme.strong)]);
    let body = match &notes.shows {
        Some(shows) => {
            let shows = format!("  The projector shows {}.", safe_text(shows));
            foot(buf, &[&shows, "  All keys go there. Ctrl-C quits the notes."], theme.warn)
        }
        None => foot(
            buf,
            &[
                "  Space next   Backspace back   1-9 answer   H hint   [ ] chapter   q quits",
                "  projector: Z large  t past  J steps  i SQL  Tab panel  U share  N next lesson",
            ],
            theme.dim,
        ),
    };
    widgets::lines(buf, body, body_of(notes, now, usize::from(body.width), view));
}

fn body_of(notes: &Notes, now: u64, width: usize, view: &View) -> Vec<Line<'static>> {
    let theme = &view.theme;
    let chapter = notes.chapter.as_ref().map_or(String::new(), |name| format!(" · {name}"));
    let place = format!("text {} of {}{chapter}", notes.step.min(notes.steps), notes.steps);
    let mut lines = vec![Line::styled(prose::clip(&place, width), theme.dim)];
    if let Some(class) = &notes.class {
        lines.push(Line::styled(prose::clip(&class.clock(now), width), theme.info));
    }
    // The list may be long: it comes last.
    let (room, list) = notes.room.split_at(notes.room.len().min(2));
    lines.extend(room.iter().flat_map(|line| prose::wrap(line, theme.info, width)));
    lines.push(Line::default());
    lines.extend(prose::wrap(&notes.now, theme.title, width));
    lines.push(Line::styled(prose::clip(&notes.state, width), theme.info));
    lines.push(Line::default());
    lines.extend(super::markdown::render(&notes.text, width, theme));
    lines.push(Line::default());
    match &notes.note {
        Some(note) => lines.extend(note.lines().flat_map(|line| prose::wrap(line, theme.strong, width))),
        None => lines.push(Line::styled("no note for this step", theme.dim)),
    }
    lines.push(Line::default());
    if let Some(next) = &notes.next {
        let spans = [Span::styled("next  ", theme.key), Span::styled(next.as_str(), Style::new())];
        lines.extend(prose::wrap_spans(&spans, width, 6));
    }
    if let Some((step, note)) = &notes.coming {
        let spans = [Span::styled(format!("note at text {step}  "), theme.dim), Span::styled(note.as_str(), theme.dim)];
        lines.extend(prose::wrap_spans(&spans, width, 6));
    }
    lines.extend(list.iter().flat_map(|line| prose::wrap(line, theme.info, width)));
    lines
}

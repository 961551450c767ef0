//! Captures a page's frames, and records which frame each text and mark belongs to.
//!
//! Playback pauses while a text is read: that period has one frame. In a lesson, events that follow each other too quickly are
//! drawn apart by repeating a frame.

use serde_json::{Value, json};

use crate::app::playhead::{export_view, view_of_recording};
use crate::model::lessons::script::{Script, Step, StepProgress};
use crate::model::{Lab, LabStage, OpId, Stamp};
use crate::recording::RecordingIndex;
use crate::ui::animation::Animation;
use crate::ui::lesson::words::{LessonText, current_lesson_text};
use crate::ui::view::Medium;
use crate::ui::{self, Panel, Shade, View};

/// How long after a text appears its frame is captured, so that the screen has caught up with the servers.
const CAPTURE_DELAY_MS: u64 = 1_000;
/// The shortest time for which an event of a lesson is shown before the next one.
const EVENT_MS: u64 = 900;
/// How long each arrow of a traced commit is shown with its sentence.
const ARROW_MS: u64 = 1_500;
/// At most so many events between two texts are slowed down, so that a long preparation doesn't become longer still.
const SLOWED_EVENTS: usize = 8;

/// A text, and the index of the frame at which playback pauses for it.
pub(super) struct PausePoint {
    pub step: usize,
    pub frame: usize,
    pub words: LessonText,
}

pub(super) struct FrameCapture<'a> {
    index: &'a RecordingIndex,
    size: (u16, u16),
    shades: [Shade; 2],
    frame_ms: u64,
    encoder: Animation,
    frames: Vec<Value>,
    stops: Vec<PausePoint>,
    /// The frame index of each mark of the recording.
    marks: Vec<usize>,
    /// The first and last frame of each period that is slower than it was in the lab.
    slowed: Vec<(usize, usize)>,
    /// The frame of the last event since the last text, and how many events were slowed down since that text.
    last_event: Option<usize>,
    slowed_events: usize,
    /// The last trace that was shown arrow by arrow.
    last_trace: Option<OpId>,
    /// How many steps of the lesson and entries of the journal were seen.
    steps_seen: usize,
    entries_seen: usize,
    /// The text being read: its step, when it appeared, and the lab state for its frame.
    reading: Option<(usize, Stamp, Lab)>,
}

impl<'a> FrameCapture<'a> {
    pub fn new(index: &'a RecordingIndex, size: (u16, u16), shades: [Shade; 2], frame_ms: u64) -> Self {
        let encoder = Animation::new(shades.map(|shade| export_view(Medium::Page, size, shade).theme));
        let (frames, stops, marks, slowed, last_event, slowed_events, steps_seen, entries_seen, reading) =
            Default::default();
        Self {
            index,
            size,
            shades,
            frame_ms,
            encoder,
            frames,
            stops,
            marks,
            slowed,
            last_event,
            slowed_events,
            last_trace: None,
            steps_seen,
            entries_seen,
            reading,
        }
    }

    fn capture_frame(&mut self, lab: &Lab) {
        self.capture_view(lab, |_| {});
    }

    fn capture_view(&mut self, lab: &Lab, adjust: impl Fn(&mut View)) {
        let picture = |shade| {
            let mut view = view_of_recording(self.index, lab, true, export_view(Medium::Page, self.size, shade));
            adjust(&mut view);
            ui::render_page_frame(lab, &view)
        };
        self.frames.push(
            self.encoder
                .add_frame_and_diff(&picture(self.shades[0]), || picture(self.shades[1])),
        );
    }

    /// Captures the next frame, unless playback is paused.
    pub fn capture_frame_unless_paused(&mut self, lab: &Lab) {
        match &mut self.reading {
            Some((_, since, seen)) if lab.shared.now.ms_since(*since) <= CAPTURE_DELAY_MS => *seen = lab.clone(),
            Some(_) => {}
            None if lab
                .shared
                .script
                .as_ref()
                .is_some_and(|script| is_idle(script) || is_tracing(lab)) => {}
            None => self.capture_frame(lab),
        }
    }

    /// Handles the changes that a message made. `at_next_text` gives the lab before the actions that follow a text which was passed.
    pub fn handle_lab_change(&mut self, lab: &Lab, at_next_text: impl Fn() -> Lab) {
        let Some(script) = &lab.shared.script else {
            return self.assign_marks_to_next_frame(lab.shared.now);
        };
        let reads = matches!(script.progress, StepProgress::Reading(_) | StepProgress::Asking(_));
        if let Some((step, _, seen)) = self.reading.take_if(|(step, ..)| !reads || *step != script.at) {
            self.add_pause_point(step, &seen);
        }
        // The learner went back, or the lab is fast-forwarding to another step and no text is read.
        if script.at + 1 < self.steps_seen || script.is_fast_forwarding() {
            self.steps_seen = script.at;
        }
        let started = script.results.len().min(script.at);
        let texts: Vec<usize> = (self.steps_seen..started)
            .filter(|step| script.steps.get(*step).is_some_and(Step::is_text))
            .collect();
        self.steps_seen = self.steps_seen.max(started);
        let starts_reading = reads && self.steps_seen == script.at && !script.is_fast_forwarding();
        let entries = lab.shared.journal.total_entries_written();
        let is_event = std::mem::replace(&mut self.entries_seen, entries) != entries
            && lab.shared.stage == LabStage::Live
            && !(reads || is_idle(script) || script.is_fast_forwarding());
        if is_event || starts_reading || !texts.is_empty() {
            self.prolong_last_event();
        }
        let early = texts.first().map(|first| (*first, at_next_text()));
        let early = early.filter(|(first, lab)| lab.shared.script.as_ref().is_some_and(|script| script.at >= *first));
        if self.reading.is_none() && !script.is_fast_forwarding() {
            self.step_through_new_trace(early.as_ref().map_or(lab, |(_, lab)| lab));
        }
        self.assign_marks_to_next_frame(lab.shared.now);
        for step in texts {
            let early = early
                .as_ref()
                .filter(|(first, _)| script.steps[*first..step].iter().all(Step::is_text));
            self.add_pause_point(step, early.map_or(lab, |(_, lab)| lab));
        }
        if starts_reading {
            self.reading = Some((script.at, lab.shared.now, lab.clone()));
            self.steps_seen += 1;
        }
        if is_event && self.slowed_events < SLOWED_EVENTS && !is_tracing(lab) {
            self.last_event = Some(self.frames.len());
            self.capture_frame(lab);
        }
    }

    /// A traced commit takes milliseconds. Once it is known, its arrows appear one by one.
    fn step_through_new_trace(&mut self, lab: &Lab) {
        let Some(trace) = lab.shared.traces.last().filter(|_| !is_tracing(lab)) else {
            return;
        };
        if self.last_trace.replace(trace.op) == Some(trace.op) {
            return;
        }
        self.prolong_last_event();
        let first = self.frames.len();
        for arrow in 1..=trace.events.len() {
            let end = self.frames.len() + (ARROW_MS / self.frame_ms).max(1) as usize;
            self.capture_view(lab, |view| {
                view.focus = Panel::Trace;
                view.scroll.insert(Panel::Trace, arrow);
            });
            self.frames.resize(end, json!([]));
            self.slowed.push((first, end - 1));
        }
    }

    /// Repeats the last frame until the last event has been shown long enough.
    fn prolong_last_event(&mut self) {
        let Some(first) = self.last_event.take() else { return };
        let end = first + (EVENT_MS / self.frame_ms) as usize;
        if self.frames.len() < end {
            self.frames.resize(end, json!([]));
            self.slowed.push((first, end - 1));
            self.slowed_events += 1;
        }
    }

    /// Adds a pause point for a text and captures its frame.
    fn add_pause_point(&mut self, step: usize, lab: &Lab) {
        let lab = lab.snapshot_at_lesson_step(step);
        if let Some(words) = current_lesson_text(&lab) {
            self.stops.push(PausePoint {
                step,
                frame: self.frames.len(),
                words,
            });
            self.slowed_events = 0;
            self.capture_frame(&lab);
        }
    }

    /// Points all marks up to `now` at the next frame.
    fn assign_marks_to_next_frame(&mut self, now: Stamp) {
        let new = self
            .index
            .marks
            .iter()
            .skip(self.marks.len())
            .take_while(|mark| mark.at <= now);
        self.marks.extend(new.map(|_| self.frames.len()));
    }

    /// Captures the lab's final state. Returns the texts, and the animation as `src/app/page/player.js` reads it.
    pub fn finish(mut self, lab: &Lab) -> (Vec<PausePoint>, Value) {
        if let Some((step, _, seen)) = self.reading.take() {
            self.add_pause_point(step, &seen);
        }
        // A lesson that ends with a text ends at that text.
        if self.stops.last().is_none_or(|stop| stop.frame + 1 < self.frames.len()) {
            self.capture_frame(lab);
        }
        let marks = self.index.marks.iter().zip(&self.marks);
        let marks: Vec<_> = marks
            .map(|(mark, frame)| json!([(self.frames.len() - 1).min(*frame), mark.text, mark.is_chapter]))
            .collect();
        let stops: Vec<usize> = self.stops.iter().map(|stop| stop.frame).collect();
        let animation = json!({
            "cols": self.size.0, "rows": self.size.1, "narrow": ui::NARROW_PAGE, "ms": self.frame_ms,
            "looks": self.encoder.style_table_json(), "frames": self.frames, "stops": stops, "marks": marks, "slowed": self.slowed,
        });
        (self.stops, animation)
    }
}

/// Whether the lab only waits for the learner. A page skips that time.
fn is_idle(script: &Script) -> bool {
    script.is_over() || matches!(script.progress, StepProgress::AwaitingLearner(_))
}

fn is_tracing(lab: &Lab) -> bool {
    lab.shared
        .traces
        .last()
        .is_some_and(|trace| lab.shared.ops.contains_key(&trace.op))
}

//! Captures a page's frames, and records which frame each text and mark belongs to.
//!
//! Playback pauses while a text is read: that period has one frame. In a lesson, events that follow each other too
//! quickly are drawn apart by repeating a frame.

use replab_cluster::{Group, LabStage};
use replab_data::{OpId, Stamp};
use replab_lab::Lab;
use replab_lesson::script::{Revision, Script, Step, StepProgress};
use replab_recording::RecordingIndex;
use replab_ui::export::animation::Animation;
use replab_ui::panels::lesson::page_text::{LessonText, current_lesson_text};
use replab_ui::view::Medium;
use replab_ui::{Panel, Shade, View};
use serde_json::{Value, json};

use crate::app::playhead::{export_view, view_of_recording};

/// The shortest time for which an event of a lesson is shown before the next one.
const EVENT_MS: u64 = 900;
/// How long each arrow of a traced commit is shown with its sentence.
const ARROW_MS: u64 = 1_500;
/// At most so many events between two texts are slowed down, so that a long preparation doesn't become longer still.
const SLOWED_EVENTS: usize = 8;

/// A text, and the index of the frame at which playback pauses for it.
pub(super) struct PausePoint {
    pub step: usize,
    frame: usize,
    pub words: LessonText,
}

pub(super) struct FrameCapture<'a> {
    index: &'a RecordingIndex,
    size: (u16, u16),
    shades: [Shade; 2],
    frame_ms: u64,
    encoder: Animation,
    frames: Vec<Value>,
    pause_points: Vec<PausePoint>,
    /// The first frame in which the whole cluster is running. A page without texts opens there.
    first_live_frame: Option<usize>,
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
    reading: Option<Reading>,
}

/// The text that is being read.
struct Reading {
    step: usize,
    /// The state for the text's frame.
    lab: Lab,
    /// Whether that state is final, because the screen has caught up with the servers.
    is_up_to_date: bool,
}

impl Reading {
    /// Takes this state for the frame, unless it is too late or no longer fits the text.
    fn follow(&mut self, lab: &Lab) {
        let screen = lab.script().and_then(|script| script.playback.text_screen);
        if let Some(screen) = screen
            && !self.is_up_to_date
        {
            self.is_up_to_date = screen.is_up_to_date;
            if screen.is_undisturbed {
                self.lab = lab.clone();
            }
        }
    }
}

impl<'a> FrameCapture<'a> {
    pub(super) fn new(index: &'a RecordingIndex, size: (u16, u16), shades: [Shade; 2], frame_ms: u64) -> Self {
        let encoder = Animation::new(shades.map(|shade| export_view(Medium::Page, size, shade).theme));
        Self {
            index,
            size,
            shades,
            frame_ms,
            encoder,
            frames: Vec::new(),
            pause_points: Vec::new(),
            first_live_frame: None,
            marks: Vec::new(),
            slowed: Vec::new(),
            last_event: None,
            slowed_events: 0,
            last_trace: None,
            steps_seen: 0,
            entries_seen: 0,
            reading: None,
        }
    }

    fn capture_frame(&mut self, lab: &Lab) {
        self.capture_view(lab, |_| {});
    }

    fn capture_view(&mut self, lab: &Lab, adjust: impl Fn(&mut View)) {
        let picture = |shade| {
            let mut view = view_of_recording(self.index, lab, true, export_view(Medium::Page, self.size, shade));
            adjust(&mut view);
            replab_ui::render_page_frame(lab, &view)
        };
        let frame = self
            .encoder
            .add_frame_and_diff(&picture(self.shades[0]), || picture(self.shades[1]));
        let is_sampled = |group: &Group| group.nodes.iter().all(|node| node.sample.is_some());
        if lab.shared.stage == LabStage::Live && lab.groups.iter().all(is_sampled) {
            self.first_live_frame.get_or_insert(self.frames.len());
        }
        self.frames.push(frame);
    }

    /// Captures the next frame, unless playback is paused.
    pub(super) fn capture_frame_unless_paused(&mut self, lab: &Lab) {
        if let Some(reading) = &mut self.reading {
            return reading.follow(lab);
        }

        let is_skipped = lab.script().is_some_and(|script| is_idle(script) || is_tracing(lab));
        if !is_skipped {
            self.capture_frame(lab);
        }
    }

    /// Handles the changes that a message made. `at_next_text` gives the lab before the actions that follow a text
    /// which was passed.
    pub(super) fn handle_lab_change(&mut self, lab: &Lab, at_next_text: impl Fn() -> Lab) {
        let Some(script) = lab.script() else {
            self.assign_marks_to_next_frame(lab.shared.now);
            return;
        };

        let is_reading = matches!(
            script.playback.progress,
            StepProgress::Reading(_) | StepProgress::Asking(_) | StepProgress::Refreshing { .. }
        );
        if let Some(finished) = self
            .reading
            .take_if(|reading| !is_reading || reading.step != script.playback.at)
        {
            self.add_pause_point(finished.step, &finished.lab);
        }
        // The text may end before the next frame.
        if let Some(reading) = &mut self.reading
            && script.playback.text_screen.is_some_and(|screen| screen.is_up_to_date)
        {
            reading.follow(lab);
        }

        // The learner went back, or the lab is fast-forwarding to another step and no text is read.
        if script.playback.at + 1 < self.steps_seen || script.is_fast_forwarding() {
            self.steps_seen = script.playback.at;
        }

        let started = script.playback.results.len().min(script.playback.at);
        let passed_texts: Vec<usize> = (self.steps_seen..started)
            .filter(|step| script.steps.get(*step).is_some_and(Step::is_text))
            .collect();
        self.steps_seen = self.steps_seen.max(started);
        let starts_reading = is_reading && self.steps_seen == script.playback.at && !script.is_fast_forwarding();

        let entries = lab.shared.journal.total_entries_written();
        let has_new_entry = self.entries_seen != entries;
        self.entries_seen = entries;
        let is_event = has_new_entry
            && lab.shared.stage == LabStage::Live
            && !(is_reading || is_idle(script) || script.is_fast_forwarding());
        if is_event || starts_reading || !passed_texts.is_empty() {
            self.prolong_last_event();
        }

        // The first text that was passed, and the lab as a reader would have seen it there.
        let at_first_text = passed_texts.first().map(|first| (*first, at_next_text()));
        let at_first_text =
            at_first_text.filter(|(first, lab)| lab.script().is_some_and(|script| script.playback.at >= *first));
        if self.reading.is_none() && !script.is_fast_forwarding() {
            self.step_through_new_trace(at_first_text.as_ref().map_or(lab, |(_, lab)| lab));
        }

        self.assign_marks_to_next_frame(lab.shared.now);
        for step in passed_texts {
            let shown = match &at_first_text {
                Some((first, earlier)) if script.steps[*first..step].iter().all(Step::is_text) => earlier,
                _ => lab,
            };
            self.add_pause_point(step, shown);
        }

        if starts_reading {
            self.reading = Some(Reading {
                step: script.playback.at,
                lab: lab.clone(),
                is_up_to_date: false,
            });
            self.steps_seen += 1;
        }

        if is_event && self.slowed_events < SLOWED_EVENTS && !is_tracing(lab) {
            self.last_event = Some(self.frames.len());
            self.capture_frame(lab);
        }
    }

    /// Renumbers the texts so far, before the lesson's steps are replaced. The current one is captured again.
    pub(super) fn follow_revision(&mut self, revision: &Revision) {
        if let Some(reading) = self.reading.take() {
            self.steps_seen = reading.step;
        }
        self.steps_seen = revision.new_place_of(self.steps_seen);

        let renumber = |step: &mut usize| revision.new_index_of(*step).map(|at| *step = at).is_some();
        self.pause_points.retain_mut(|point| renumber(&mut point.step));
        for point in &mut self.pause_points {
            point.words.answers.take_if(|(question, _)| !renumber(question));
        }
    }

    /// A traced commit takes milliseconds. Once it is known, its arrows appear one by one.
    fn step_through_new_trace(&mut self, lab: &Lab) {
        let Some(trace) = lab.shared.traces.last() else {
            return;
        };
        if is_tracing(lab) || self.last_trace == Some(trace.op) {
            return;
        }
        self.last_trace = Some(trace.op);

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
            self.pause_points.push(PausePoint {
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
        let unassigned = self.index.marks.iter().skip(self.marks.len());
        let count = unassigned.take_while(|mark| mark.at <= now).count();
        self.marks.extend(std::iter::repeat_n(self.frames.len(), count));
    }

    /// Captures the lab's final state. Returns the texts, and the animation as `src/app/page/player.js` reads it.
    pub(super) fn finish(mut self, lab: &Lab) -> (Vec<PausePoint>, Value) {
        if let Some(reading) = self.reading.take() {
            self.add_pause_point(reading.step, &reading.lab);
        }

        // A lesson that ends with a text ends at that text.
        if self
            .pause_points
            .last()
            .is_none_or(|point| point.frame + 1 < self.frames.len())
        {
            self.capture_frame(lab);
        }

        let marks = self.index.marks.iter().zip(&self.marks);
        let marks: Vec<_> = marks
            .map(|(mark, frame)| json!([(self.frames.len() - 1).min(*frame), mark.text, mark.is_chapter]))
            .collect();
        let stops: Vec<usize> = self.pause_points.iter().map(|point| point.frame).collect();
        let animation = json!({
            "cols": self.size.0,
            "rows": self.size.1,
            "narrow": replab_ui::NARROW_PAGE,
            "ms": self.frame_ms,
            "styles": self.encoder.style_table_json(),
            "frames": self.frames,
            "stops": stops,
            "start": self.first_live_frame.unwrap_or(0),
            "marks": marks,
            "slowed": self.slowed,
        });
        (self.pause_points, animation)
    }
}

/// Whether the lab only waits for the learner. A page skips that time.
fn is_idle(script: &Script) -> bool {
    script.is_over() || matches!(script.playback.progress, StepProgress::AwaitingLearner(_))
}

fn is_tracing(lab: &Lab) -> bool {
    lab.shared
        .traces
        .last()
        .is_some_and(|trace| lab.shared.ops.contains_key(&trace.op))
}

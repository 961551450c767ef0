//! `replab export --page`: a recording as a single HTML page, with the animation, the lesson's text and a script that plays both.
//!
//! Playback pauses while a text is read: that period has one frame, which the page shows until the reader continues.

use std::io::Write as _;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use color_eyre::eyre::Result;
use flate2::Compression;
use flate2::write::GzEncoder;
use serde_json::{Value, json};

use crate::app::playhead::{self, export_view};
use crate::model::lessons::script::{Script, Step, StepProgress};
use crate::model::{Lab, Stamp, update};
use crate::recording::{self, RecordingIndex};
use crate::report::markup::Markup;
use crate::ui::Shade;
use crate::ui::animation::Animation;
use crate::ui::lesson::words::{LessonText, current_lesson_text};
use crate::ui::view::Medium;

pub(super) mod html;

/// The columns and rows of a frame: it must be legible on a phone, and has no lesson panel.
pub const SIZE: (u16, u16) = (80, 30);
/// Follows the browser's dark or light colour scheme.
pub const SHADES: [Shade; 2] = [Shade::Dark, Shade::Light];
/// The shortest time between two frames.
const FRAME_MS: u64 = 100;
/// A recording that would exceed this many frames gets a lower frame rate.
const MAX_FRAMES: u64 = 9_000;
/// How long after a text appears its frame is captured, so that the screen has caught up with the servers.
const CAPTURE_DELAY_MS: u64 = 1_000;

/// A text, and the index of the frame at which playback pauses for it.
pub(super) struct PausePoint {
    step: usize,
    frame: usize,
    words: LessonText,
}

/// Renders a recording as a page. With an explicit shade it looks the same everywhere; otherwise it follows the browser's colour scheme.
pub fn render_recording_page(
    index: &RecordingIndex,
    bytes: &[u8],
    size: (u16, u16),
    shades: [Shade; 2],
) -> Result<String> {
    let (player, lab) = render_player_fragment(index, bytes, size, shades)?;
    Ok(html::page(&title(index), lab.shared.lesson().map_or("", |script| &script.summary), player))
}

/// The title of a page or an asciicast.
pub(super) fn title(index: &RecordingIndex) -> String {
    index.header.title.clone().unwrap_or_else(|| format!("replab, lab {}", index.header.lab))
}

/// Returns the player (animation, text and script) as a page fragment, and the lab's final state.
pub(super) fn render_player_fragment(
    index: &RecordingIndex,
    bytes: &[u8],
    size: (u16, u16),
    shades: [Shade; 2],
) -> Result<(Markup, Lab)> {
    let frame_ms = FRAME_MS.max(index.last_message_at().0 / 1_000 / MAX_FRAMES);
    let mut capture = FrameCapture::new(index, size, shades);
    let mut lab = Lab::default();
    let mut tick = Stamp(0);
    for (at, msg) in recording::messages(&bytes[..index.valid_len]) {
        while tick <= at {
            lab.advance_clock(tick);
            capture.capture_frame_unless_paused(&lab);
            tick = Stamp(tick.0 + frame_ms * 1_000);
        }
        update(&mut lab, at, msg);
        capture.handle_lab_change(&lab);
    }
    capture.finish(&lab);
    let (styles, frames) = (capture.encoder.style_table_json(), capture.frames);
    let marks = index.marks.iter().zip(capture.marks);
    let marks: Vec<_> =
        marks.map(|(mark, frame)| json!([frame.min(frames.len() - 1), mark.text, mark.is_chapter])).collect();
    let stops: Vec<usize> = capture.stops.iter().map(|stop| stop.frame).collect();
    let data = json!({
        "cols": size.0, "rows": size.1, "ms": frame_ms, "looks": styles, "frames": frames, "stops": stops, "marks": marks,
    });
    Ok((html::recording_player_markup(&capture.stops, &compress_to_base64(&data.to_string())?), lab))
}

/// Compresses and encodes `text` for `DecompressionStream` and `atob`.
fn compress_to_base64(text: &str) -> Result<String> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(text.as_bytes())?;
    Ok(STANDARD.encode(encoder.finish()?))
}

/// Captures the frames, and records which frame each text and mark belongs to.
struct FrameCapture<'a> {
    index: &'a RecordingIndex,
    size: (u16, u16),
    shades: [Shade; 2],
    encoder: Animation,
    frames: Vec<Value>,
    stops: Vec<PausePoint>,
    /// The frame index of each mark of the recording.
    marks: Vec<usize>,
    /// How many steps of the lesson were seen.
    steps_seen: usize,
    /// The text being read: its step, when it appeared, and the lab state for its frame.
    reading: Option<(usize, Stamp, Lab)>,
}

impl<'a> FrameCapture<'a> {
    fn new(index: &'a RecordingIndex, size: (u16, u16), shades: [Shade; 2]) -> Self {
        let encoder = Animation::new(size, shades.map(|shade| export_view(Medium::Page, size, shade).theme));
        let (frames, stops, marks) = Default::default();
        Self { index, size, shades, encoder, frames, stops, marks, steps_seen: 0, reading: None }
    }

    fn capture_frame(&mut self, lab: &Lab) {
        let picture =
            |shade| playhead::render_frame(self.index, lab, true, export_view(Medium::Page, self.size, shade));
        self.frames.push(self.encoder.add_frame_and_diff(&picture(self.shades[0]), || picture(self.shades[1])));
    }

    /// Captures the next frame, unless playback is paused.
    fn capture_frame_unless_paused(&mut self, lab: &Lab) {
        // Skip the time in which the lab waits for the learner.
        let is_idle = |script: &Script| script.is_over() || matches!(script.progress, StepProgress::AwaitingLearner(_));
        match &mut self.reading {
            Some((_, since, seen)) if lab.shared.now.ms_since(*since) <= CAPTURE_DELAY_MS => *seen = lab.clone(),
            Some(_) => {}
            None if lab.shared.script.as_ref().is_some_and(is_idle) => {}
            None => self.capture_frame(lab),
        }
    }

    /// Handles the changes that a message made.
    fn handle_lab_change(&mut self, lab: &Lab) {
        let Some(script) = &lab.shared.script else { return self.assign_marks_to_next_frame(lab.shared.now) };
        let reads = matches!(script.progress, StepProgress::Reading(_) | StepProgress::Asking(_));
        if let Some((step, _, seen)) = self.reading.take_if(|(step, ..)| !reads || *step != script.at) {
            self.add_pause_point(step, &seen);
        }
        self.assign_marks_to_next_frame(lab.shared.now);
        // The learner went back, or the lab is fast-forwarding to another step and no text is read.
        if script.at + 1 < self.steps_seen || script.is_fast_forwarding() {
            self.steps_seen = script.at;
        }
        let started = script.results.len().min(script.at);
        for step in self.steps_seen..started {
            if script.steps.get(step).is_some_and(Step::is_text) {
                self.add_pause_point(step, lab);
            }
        }
        self.steps_seen = self.steps_seen.max(started);
        if reads && self.steps_seen == script.at && !script.is_fast_forwarding() {
            self.reading = Some((script.at, lab.shared.now, lab.clone()));
            self.steps_seen += 1;
        }
    }

    /// Adds a pause point for a text and captures its frame.
    fn add_pause_point(&mut self, step: usize, lab: &Lab) {
        let lab = lab.snapshot_at_lesson_step(step);
        if let Some(words) = current_lesson_text(&lab) {
            self.stops.push(PausePoint { step, frame: self.frames.len(), words });
            self.capture_frame(&lab);
        }
    }

    /// Points all marks up to `now` at the next frame.
    fn assign_marks_to_next_frame(&mut self, now: Stamp) {
        let new = self.index.marks.iter().skip(self.marks.len()).take_while(|mark| mark.at <= now);
        self.marks.extend(new.map(|_| self.frames.len()));
    }

    fn finish(&mut self, lab: &Lab) {
        if let Some((step, _, seen)) = self.reading.take() {
            self.add_pause_point(step, &seen);
        }
        self.capture_frame(lab);
    }
}

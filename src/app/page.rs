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

use crate::app::past::{self, view_for};
use crate::model::lessons::script::{Progress, Script, Step};
use crate::model::{Lab, Stamp, update};
use crate::recording::{self, Reel};
use crate::report::markup::Markup;
use crate::ui::Shade;
use crate::ui::film::Film;
use crate::ui::lesson::words::{Words, words};
use crate::ui::view::Medium;

pub(super) mod html;

/// The columns and rows of a frame: it must be legible on a phone, and has no lesson panel.
pub const SIZE: (u16, u16) = (80, 30);
/// Follows the browser's dark or light colour scheme.
pub const SHADES: [Shade; 2] = [Shade::Dark, Shade::Light];
/// The shortest time between two frames.
const FRAME_MS: u64 = 100;
/// A recording that would exceed this many frames gets a lower frame rate.
const FRAMES: u64 = 9_000;
/// How long after a text appears its frame is captured, so that the screen has caught up with the servers.
const SETTLED_MS: u64 = 1_000;

/// A text, and the index of the frame at which playback pauses for it.
pub(super) struct Stop {
    step: usize,
    frame: usize,
    words: Words,
}

/// Renders a recording as a page. With an explicit shade it looks the same everywhere; otherwise it follows the browser's colour scheme.
pub fn page(reel: &Reel, film: &[u8], size: (u16, u16), shades: [Shade; 2]) -> Result<String> {
    let (player, lab) = player(reel, film, size, shades)?;
    Ok(html::page(&title(reel), lab.shared.lesson().map_or("", |script| &script.summary), player))
}

/// The title of a page or an asciicast.
pub(super) fn title(reel: &Reel) -> String {
    reel.header.title.clone().unwrap_or_else(|| format!("replab, lab {}", reel.header.lab))
}

/// Returns the player (animation, text and script) as a page fragment, and the lab's final state.
pub(super) fn player(reel: &Reel, film: &[u8], size: (u16, u16), shades: [Shade; 2]) -> Result<(Markup, Lab)> {
    let frame_ms = FRAME_MS.max(reel.end().0 / 1_000 / FRAMES);
    let mut camera = Camera::new(reel, size, shades);
    let mut lab = Lab::default();
    let mut tick = Stamp(0);
    for (at, msg) in recording::messages(&film[..reel.whole]) {
        while tick <= at {
            lab.pass_time(tick);
            camera.tick(&lab);
            tick = Stamp(tick.0 + frame_ms * 1_000);
        }
        update(&mut lab, at, msg);
        camera.follow(&lab);
    }
    camera.finish(&lab);
    let (looks, frames) = (camera.film.looks(), camera.frames);
    let marks = reel.marks.iter().zip(camera.marks);
    let marks: Vec<_> =
        marks.map(|(mark, frame)| json!([frame.min(frames.len() - 1), mark.text, mark.is_chapter])).collect();
    let stops: Vec<usize> = camera.stops.iter().map(|stop| stop.frame).collect();
    let data = json!({
        "cols": size.0, "rows": size.1, "ms": frame_ms, "looks": looks, "frames": frames, "stops": stops, "marks": marks,
    });
    Ok((html::recorded(&camera.stops, &packed(&data.to_string())?), lab))
}

/// Compresses and encodes `text` for `DecompressionStream` and `atob`.
fn packed(text: &str) -> Result<String> {
    let mut packer = GzEncoder::new(Vec::new(), Compression::best());
    packer.write_all(text.as_bytes())?;
    Ok(STANDARD.encode(packer.finish()?))
}

/// Captures the frames, and records which frame each text and mark belongs to.
struct Camera<'a> {
    reel: &'a Reel,
    size: (u16, u16),
    shades: [Shade; 2],
    film: Film,
    frames: Vec<Value>,
    stops: Vec<Stop>,
    /// The frame index of each mark of the recording.
    marks: Vec<usize>,
    /// How many steps of the lesson were seen.
    seen: usize,
    /// The text being read: its step, when it appeared, and the lab state for its frame.
    reading: Option<(usize, Stamp, Lab)>,
}

impl<'a> Camera<'a> {
    fn new(reel: &'a Reel, size: (u16, u16), shades: [Shade; 2]) -> Self {
        let film = Film::new(size, shades.map(|shade| view_for(Medium::Page, size, shade).theme));
        let (frames, stops, marks) = Default::default();
        Self { reel, size, shades, film, frames, stops, marks, seen: 0, reading: None }
    }

    fn shoot(&mut self, lab: &Lab) {
        let picture = |shade| past::picture(self.reel, lab, true, view_for(Medium::Page, self.size, shade));
        self.frames.push(self.film.add(&picture(self.shades[0]), || picture(self.shades[1])));
    }

    /// Captures the next frame, unless playback is paused.
    fn tick(&mut self, lab: &Lab) {
        // Skip the time in which the lab waits for the learner.
        let is_idle = |script: &Script| script.over() || matches!(script.progress, Progress::Yours(_));
        match &mut self.reading {
            Some((_, since, seen)) if lab.shared.now.ms_since(*since) <= SETTLED_MS => *seen = lab.clone(),
            Some(_) => {}
            None if lab.shared.script.as_ref().is_some_and(is_idle) => {}
            None => self.shoot(lab),
        }
    }

    /// Handles the changes that a message made.
    fn follow(&mut self, lab: &Lab) {
        let Some(script) = &lab.shared.script else { return self.mark(lab.shared.now) };
        let reads = matches!(script.progress, Progress::Reading(_) | Progress::Asking(_));
        if let Some((step, _, seen)) = self.reading.take_if(|(step, ..)| !reads || *step != script.at) {
            self.stop(step, &seen);
        }
        self.mark(lab.shared.now);
        // The learner went back, or the lab is fast-forwarding to another step and no text is read.
        if script.at + 1 < self.seen || script.skims() {
            self.seen = script.at;
        }
        let begun = script.results.len().min(script.at);
        for step in self.seen..begun {
            if script.steps.get(step).is_some_and(Step::is_text) {
                self.stop(step, lab);
            }
        }
        self.seen = self.seen.max(begun);
        if reads && self.seen == script.at && !script.skims() {
            self.reading = Some((script.at, lab.shared.now, lab.clone()));
            self.seen += 1;
        }
    }

    /// Adds a pause point for a text and captures its frame.
    fn stop(&mut self, step: usize, lab: &Lab) {
        let lab = lab.with_text(step);
        if let Some(words) = words(&lab) {
            self.stops.push(Stop { step, frame: self.frames.len(), words });
            self.shoot(&lab);
        }
    }

    /// Points all marks up to `now` at the next frame.
    fn mark(&mut self, now: Stamp) {
        let new = self.reel.marks.iter().skip(self.marks.len()).take_while(|mark| mark.at <= now);
        self.marks.extend(new.map(|_| self.frames.len()));
    }

    fn finish(&mut self, lab: &Lab) {
        if let Some((step, _, seen)) = self.reading.take() {
            self.stop(step, &seen);
        }
        self.shoot(lab);
    }
}

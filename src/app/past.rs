//! Navigation in a recording: seeking, and playback at a chosen speed.

use ratatui::buffer::Buffer;
use tokio::time::Instant;

use crate::keys::Wind;
use crate::model::{Lab, Stamp};
use crate::recording::keyframes::Film;
use crate::recording::{Player, Reel};
use crate::ui::past::{PACE, SPEEDS, share};
use crate::ui::view::{Medium, Past};
use crate::ui::{self, ColourMode, Shade, View};

/// The playback position and speed in a recording.
#[derive(Debug)]
pub struct Playhead {
    player: Player,
    /// When playback started, and at which position; None while it is paused.
    playing: Option<(Instant, Stamp)>,
    speed: usize,
}

impl Playhead {
    /// Creates a playhead paused at `at`.
    pub fn at(reel: &Reel, film: &impl Film, at: Stamp) -> Result<Self, String> {
        let mut player = Player::default();
        player.seek(reel, film, at)?;
        Ok(Self { player, playing: None, speed: PACE })
    }

    /// The lab's state at the current position.
    pub fn model(&self) -> &Lab {
        &self.player.model
    }

    pub fn is_playing(&self) -> bool {
        self.playing.is_some()
    }

    /// The playback status for the screen.
    pub fn position(&self, reel: &Reel, live: bool) -> Past {
        position(reel, self.player.at(), self.is_playing(), self.speed, live)
    }

    /// Advances by the elapsed time, and pauses at the end.
    pub fn go_on(&mut self, reel: &Reel, film: &impl Film) -> Result<(), String> {
        let Some((since, from)) = self.playing else { return Ok(()) };
        let passed = since.elapsed().as_secs_f64() * SPEEDS[self.speed] * 1e6;
        self.player.seek(reel, film, Stamp(from.0.saturating_add(passed as u64)))?;
        if self.player.at() >= reel.end() {
            self.playing = None;
        }
        Ok(())
    }

    /// Applies a playback control. The caller handles [`Wind::Leave`].
    pub fn wind(&mut self, wind: Wind, reel: &Reel, film: &impl Film) -> Result<(), String> {
        let here = self.player.at();
        match wind {
            Wind::Play if self.is_playing() => self.playing = None,
            Wind::Play => {
                if here >= reel.end() {
                    self.player.seek(reel, film, Stamp(0))?;
                }
                self.playing = Some((Instant::now(), self.player.at()));
            }
            Wind::By(seconds) => self.seek(reel, film, Stamp(here.0.saturating_add_signed(seconds * 1_000_000)))?,
            Wind::Step => {
                self.playing = None;
                self.player.step(reel, film)?;
            }
            Wind::Mark { forward } => {
                let there = reel.mark(here, forward).map(|mark| mark.at);
                self.seek(reel, film, there.unwrap_or(if forward { reel.end() } else { Stamp(0) }))?;
            }
            Wind::Pace { faster } => {
                let last = SPEEDS.len() - 1;
                self.speed = if faster { (self.speed + 1).min(last) } else { self.speed.saturating_sub(1) };
                self.playing = self.playing.map(|_| (Instant::now(), here));
            }
            Wind::Home => self.seek(reel, film, Stamp(0))?,
            Wind::End => self.seek(reel, film, reel.end())?,
            Wind::Leave => {}
        }
        Ok(())
    }

    fn seek(&mut self, reel: &Reel, film: &impl Film, to: Stamp) -> Result<(), String> {
        self.player.seek(reel, film, to)?;
        self.playing = self.playing.map(|_| (Instant::now(), self.player.at()));
        Ok(())
    }
}

/// The playback status for the screen at position `at`.
pub fn position(reel: &Reel, at: Stamp, playing: bool, speed: usize, live: bool) -> Past {
    let end = reel.end();
    let mut marks: Vec<u16> = reel.marks.iter().map(|mark| share(mark.at, end)).collect();
    marks.dedup();
    let last = reel.mark(Stamp(at.0.saturating_add(1)), false).map_or(String::new(), |mark| mark.text.clone());
    Past { at, end, playing, speed, live, marks, last }
}

/// A view for exported frames, independent of this terminal's colours.
pub(super) fn view_for(medium: Medium, size: (u16, u16), shade: Shade) -> View {
    View { medium, size, ..View::new(ColourMode::Full, shade) }
}

/// Renders a recorded lab with the replay clock, so that it can't be mistaken for a running lab.
pub(super) fn picture(reel: &Reel, lab: &Lab, playing: bool, mut view: View) -> Buffer {
    view.past = Some(position(reel, lab.shared.now, playing, PACE, false));
    view.turn_over(lab);
    ui::picture(lab, &view)
}

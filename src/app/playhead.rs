//! Navigation in a recording: seeking, and playback at a chosen speed.

use ratatui::buffer::Buffer;
use tokio::time::Instant;

use crate::keys::Seek;
use crate::model::{Lab, Stamp};
use crate::recording::keyframes::RecordingSource;
use crate::recording::{RecordingIndex, RecordingPlayer};
use crate::ui::past::{NORMAL_SPEED, SPEEDS, position_per_mille};
use crate::ui::view::{Medium, Past};
use crate::ui::{self, ColourMode, Panel, Shade, View};

/// The playback position and speed in a recording.
#[derive(Debug)]
pub struct Playhead {
    player: RecordingPlayer,
    /// When playback started, and at which position; None while it is paused.
    playing: Option<(Instant, Stamp)>,
    speed: usize,
}

impl Playhead {
    /// Creates a playhead paused at `at`.
    pub fn paused_at(index: &RecordingIndex, source: &impl RecordingSource, at: Stamp) -> Result<Self, String> {
        let mut player = RecordingPlayer::default();
        player.seek(index, source, at)?;
        Ok(Self {
            player,
            playing: None,
            speed: NORMAL_SPEED,
        })
    }

    /// The lab's state at the current position.
    pub fn lab(&self) -> &Lab {
        &self.player.lab
    }

    pub fn is_playing(&self) -> bool {
        self.playing.is_some()
    }

    /// The playback status for the screen.
    pub fn playback_status(&self, index: &RecordingIndex, live: bool) -> Past {
        playback_status_at(index, self.player.position(), self.is_playing(), self.speed, live)
    }

    /// Advances by the elapsed time, and pauses at the end.
    pub fn advance(&mut self, index: &RecordingIndex, source: &impl RecordingSource) -> Result<(), String> {
        let Some((since, from)) = self.playing else {
            return Ok(());
        };
        let elapsed_us = since.elapsed().as_secs_f64() * SPEEDS[self.speed] * 1e6;
        self.player
            .seek(index, source, Stamp(from.0.saturating_add(elapsed_us as u64)))?;
        if self.player.position() >= index.last_message_at() {
            self.playing = None;
        }
        Ok(())
    }

    /// Applies a playback control. The caller handles [`Seek::Leave`].
    pub fn apply_playback_control(
        &mut self,
        control: Seek,
        index: &RecordingIndex,
        source: &impl RecordingSource,
    ) -> Result<(), String> {
        let here = self.player.position();
        match control {
            Seek::Play if self.is_playing() => self.playing = None,
            Seek::Play => {
                if here >= index.last_message_at() {
                    self.player.seek(index, source, Stamp(0))?;
                }
                self.playing = Some((Instant::now(), self.player.position()));
            }
            Seek::By(seconds) => self.seek(index, source, Stamp(here.0.saturating_add_signed(seconds * 1_000_000)))?,
            Seek::Step => {
                self.playing = None;
                self.player.step_to_next_change(index, source)?;
            }
            Seek::Mark { forward } => {
                let target = index.adjacent_mark(here, forward).map(|mark| mark.at);
                self.seek(
                    index,
                    source,
                    target.unwrap_or(if forward { index.last_message_at() } else { Stamp(0) }),
                )?;
            }
            Seek::Pace { faster } => {
                let last = SPEEDS.len() - 1;
                self.speed = if faster {
                    (self.speed + 1).min(last)
                } else {
                    self.speed.saturating_sub(1)
                };
                self.playing = self.playing.map(|_| (Instant::now(), here));
            }
            Seek::Home => self.seek(index, source, Stamp(0))?,
            Seek::End => self.seek(index, source, index.last_message_at())?,
            Seek::Leave => {}
        }
        Ok(())
    }

    fn seek(&mut self, index: &RecordingIndex, source: &impl RecordingSource, to: Stamp) -> Result<(), String> {
        self.player.seek(index, source, to)?;
        self.playing = self.playing.map(|_| (Instant::now(), self.player.position()));
        Ok(())
    }
}

/// The playback status for the screen at position `at`.
pub fn playback_status_at(index: &RecordingIndex, at: Stamp, playing: bool, speed: usize, live: bool) -> Past {
    let end = index.last_message_at();
    let mut marks: Vec<u16> = index
        .marks
        .iter()
        .map(|mark| position_per_mille(mark.at, end))
        .collect();
    marks.dedup();
    let last = index
        .adjacent_mark(Stamp(at.0.saturating_add(1)), false)
        .map_or(String::new(), |mark| mark.text.clone());
    Past {
        at,
        end,
        playing,
        speed,
        live,
        marks,
        last,
    }
}

/// A view for exported frames, independent of this terminal's colours.
pub(super) fn export_view(medium: Medium, size: (u16, u16), shade: Shade) -> View {
    // A page has no panel for the lesson, so that no frame is marked as focused.
    let focus = if medium == Medium::Page {
        Panel::Lesson
    } else {
        Panel::Cluster
    };
    View {
        medium,
        size,
        focus,
        ..View::new(ColourMode::Full, shade)
    }
}

/// Renders a recorded lab with the replay clock, so that it can't be mistaken for a running lab.
pub(super) fn render_frame(index: &RecordingIndex, lab: &Lab, playing: bool, view: View) -> Buffer {
    ui::render_to_buffer(lab, &view_of_recording(index, lab, playing, view))
}

/// The view with the replay clock at the lab's time.
pub(super) fn view_of_recording(index: &RecordingIndex, lab: &Lab, playing: bool, mut view: View) -> View {
    view.past = Some(playback_status_at(index, lab.shared.now, playing, NORMAL_SPEED, false));
    view.sync_with_lesson(lab);
    view
}

//! Navigation in a recording: seeking, and playback at a chosen speed.

use ratatui::buffer::Buffer;
use replab_data::Stamp;
use replab_lab::Lab;
use replab_recording::keyframes::RecordingSource;
use replab_recording::{RecordingIndex, RecordingPlayer};
use replab_ui::input::keys::Seek;
use replab_ui::past::{NORMAL_SPEED, SPEEDS, position_per_mille};
use replab_ui::view::{Medium, Past};
use replab_ui::{ColourMode, Panel, Shade, View};
use tokio::time::Instant;

/// The playback position and speed in a recording.
#[derive(Debug)]
pub struct Playhead {
    player: RecordingPlayer,
    /// When playback started, and at which position; None while it is paused.
    playing: Option<(Instant, Stamp)>,
    /// An index into [`SPEEDS`].
    speed: usize,
    /// The index in [`RecordingIndex::texts`] of the text at which it has been paused.
    text: Option<usize>,
    /// What the screen shows instead of the lab at the position: that text, or one that the lab's user went back to.
    screen: Option<Lab>,
}

impl Playhead {
    /// Creates a playhead paused at `at`.
    pub(crate) fn paused_at(index: &RecordingIndex, source: &impl RecordingSource, at: Stamp) -> Result<Self, String> {
        let mut playhead = Self {
            player: RecordingPlayer::default(),
            playing: None,
            speed: NORMAL_SPEED,
            text: None,
            screen: None,
        };
        playhead.move_player(index, source, at)?;
        Ok(playhead)
    }

    /// The lab for the screen at the current position.
    pub(crate) fn lab(&self) -> &Lab {
        self.screen.as_ref().unwrap_or(&self.player.lab)
    }

    pub(crate) fn is_playing(&self) -> bool {
        self.playing.is_some()
    }

    /// The playback status for the screen. `live` says that the recorded lab is still running.
    pub(crate) fn playback_status(&self, index: &RecordingIndex, live: bool) -> Past {
        playback_status_at(index, self.player.position(), self.is_playing(), self.speed, live)
    }

    /// Advances by the elapsed time, and pauses at the end.
    pub(crate) fn advance(&mut self, index: &RecordingIndex, source: &impl RecordingSource) -> Result<(), String> {
        let Some((since, from)) = self.playing else {
            return Ok(());
        };

        let elapsed_us = since.elapsed().as_secs_f64() * SPEEDS[self.speed] * 1e6;
        self.move_player(index, source, Stamp(from.0.saturating_add(elapsed_us as u64)))?;
        if self.player.position() >= index.last_message_at() {
            self.playing = None;
        }
        Ok(())
    }

    /// Applies a playback control. The caller handles [`Seek::Leave`].
    pub(crate) fn apply_playback_control(
        &mut self,
        control: Seek,
        index: &RecordingIndex,
        source: &impl RecordingSource,
    ) -> Result<(), String> {
        let position = self.player.position();
        match control {
            Seek::Play if self.is_playing() => self.playing = None,
            Seek::Play => {
                if position >= index.last_message_at() {
                    self.move_player(index, source, Stamp(0))?;
                }
                self.playing = Some((Instant::now(), self.player.position()));
            }
            Seek::By(seconds) => {
                let target = Stamp(position.0.saturating_add_signed(seconds * 1_000_000));
                self.seek(index, source, target)?;
            }
            Seek::Step => {
                self.playing = None;
                self.player.step_to_next_change(index, source)?;
                self.move_player(index, source, self.player.position())?;
            }
            Seek::Text { forward } => self.pause_at_adjacent_text(forward, index, source)?,
            Seek::Mark { forward } => {
                let target = match index.adjacent_mark(position, forward) {
                    Some(mark) => mark.at,
                    None if forward => index.last_message_at(),
                    None => Stamp(0),
                };
                self.seek(index, source, target)?;
            }
            Seek::Pace { faster } => {
                let last = SPEEDS.len() - 1;
                self.speed = if faster {
                    (self.speed + 1).min(last)
                } else {
                    self.speed.saturating_sub(1)
                };
                self.restart_clock();
            }
            Seek::Home => self.seek(index, source, Stamp(0))?,
            Seek::End => self.seek(index, source, index.last_message_at())?,
            Seek::Leave => {}
        }
        Ok(())
    }

    fn seek(&mut self, index: &RecordingIndex, source: &impl RecordingSource, to: Stamp) -> Result<(), String> {
        self.move_player(index, source, to)?;
        self.restart_clock();
        Ok(())
    }

    fn move_player(&mut self, index: &RecordingIndex, source: &impl RecordingSource, to: Stamp) -> Result<(), String> {
        self.player.seek(index, source, to)?;
        self.text = None;
        self.screen = self.player.earlier_screen(index, source)?;
        Ok(())
    }

    fn pause_at_adjacent_text(
        &mut self,
        forward: bool,
        index: &RecordingIndex,
        source: &impl RecordingSource,
    ) -> Result<(), String> {
        let position = self.player.position();
        let shown = self
            .text
            .or(index.texts.iter().rposition(|text| text.since <= position));
        let wanted = match shown {
            Some(shown) if forward => shown + 1,
            Some(shown) => shown.saturating_sub(1),
            None => 0,
        };

        self.playing = None;
        if let Some(moment) = index.texts.get(wanted) {
            self.player.seek(index, source, moment.at)?;
            self.text = Some(wanted);
            self.screen = Some(self.player.lab.snapshot_at_moment(moment));
        }
        Ok(())
    }

    /// During playback, counts the elapsed time from now and from the current position.
    fn restart_clock(&mut self) {
        if self.is_playing() {
            self.playing = Some((Instant::now(), self.player.position()));
        }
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

    let last_mark_text = index
        .adjacent_mark(Stamp(at.0.saturating_add(1)), false)
        .map_or(String::new(), |mark| mark.text.clone());

    Past {
        at,
        end,
        playing,
        speed,
        live,
        has_texts: !index.texts.is_empty(),
        marks,
        last_mark_text,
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
    replab_ui::render_to_buffer(lab, &view_of_recording(index, lab, playing, view))
}

/// The view with the replay clock at the lab's time.
pub(super) fn view_of_recording(index: &RecordingIndex, lab: &Lab, playing: bool, mut view: View) -> View {
    view.past = Some(playback_status_at(index, lab.shared.now, playing, NORMAL_SPEED, false));
    view.sync_with_lesson(lab);
    view
}

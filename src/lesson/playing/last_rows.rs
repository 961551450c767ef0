//! A server keeps its last rows on the screen when it goes down. So before a lesson takes one down, it has the watched
//! query read again, if it has run SQL since the last such reading.

use replab_cluster::command::Command;
use replab_cluster::effect::Effect;
use replab_data::Stamp;

use crate::playing::LessonRunner;
use crate::script::{ScreenWait, Script};

const TIMEOUT_MS: u64 = 1_000;

/// Ends the wait if this is the reading that was asked for.
pub(super) fn on_watch_read(script: &mut Script, asked_at: Stamp) {
    let playback = &mut script.playback;
    if playback.last_rows_asked_at == Some(asked_at) {
        playback.last_rows_asked_at = None;
        playback.has_unwatched_sql = false;
    }
}

impl LessonRunner<'_> {
    /// Asks for the reading if these commands need one. Returns whether they must still wait for it.
    pub(super) fn poll_last_rows(&mut self, commands: &[Command]) -> bool {
        let script = &*self.script;
        let takes_node_down = commands
            .iter()
            .any(|command| command.facts().node_taken_down().is_some());
        let shows_rows = script.screen_wait != ScreenWait::None && self.cluster.shared.watch.is_some();
        if !takes_node_down || !shows_rows || !script.playback.has_unwatched_sql {
            return false;
        }

        let now = self.now();
        let Some(asked_at) = script.playback.last_rows_asked_at else {
            self.script.playback.last_rows_asked_at = Some(now);
            self.effects.push(Effect::ReadWatch(now));
            return true;
        };
        let is_late = now.ms_since(asked_at) >= self.cluster.shared.extended(TIMEOUT_MS);
        if is_late {
            self.script.playback.last_rows_asked_at = None;
        }
        !is_late
    }
}

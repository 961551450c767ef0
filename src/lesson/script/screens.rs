//! The screen that belongs to each text, for going back, for replays, and for pages and slides.
//!
//! The model only knows *when* that was (`playing/screens.rs`). A running lab keeps copies of itself from those moments,
//! and a replay seeks to them.

use replab_data::Stamp;
use serde::{Deserialize, Serialize};

use crate::script::{Script, Step, StepId, StepKind, StepProgress};

/// How long a text waits if nobody is reading it. It is useful only if its screen will be shown later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ScreenWait {
    #[default]
    None,
    /// Until the servers, the watched query and the highlighted panel have been read again.
    UpToDate,
    /// The same, after a second in which the state line and the graphs follow, as they do for a reader.
    Settled,
}

/// When a text was on the screen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TextMoment {
    pub step: StepId,
    /// When it appeared.
    pub since: Stamp,
    /// The last time at which the cluster was as the text describes it.
    pub at: Stamp,
    /// Whether an action before it has since been changed in the file.
    pub(crate) is_outdated: bool,
}

/// The state of the latest text's screen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TextScreen {
    pub(crate) step: StepId,
    /// When the text appeared.
    pub since: Stamp,
    /// Whether the cluster is as the text describes it now.
    pub is_undisturbed: bool,
    /// Whether the lesson has run a step since the text appeared, or the user has begun their work.
    pub(crate) is_closed: bool,
    /// Whether everything on it has been read after the text appeared.
    pub is_up_to_date: bool,
    /// When the watched query was asked for, while there is no answer.
    pub watch_asked_at: Option<Stamp>,
    pub(crate) is_watch_read: bool,
}

impl Script {
    /// The text at which the lesson is waiting, if it isn't running a step.
    pub(crate) fn waiting_text_index(&self) -> Option<usize> {
        let is_read = matches!(
            self.playback.progress,
            StepProgress::Reading(_) | StepProgress::Asking(_) | StepProgress::Refreshing { .. }
        );
        let is_work = self.is_interactive() && self.is_waiting_for_work() && !self.playback.showing_solution;
        if is_read || is_work {
            self.latest_text_index()
        } else {
            None
        }
    }

    /// The latest moment of this text.
    pub(crate) fn own_moment_of_text(&self, step: usize) -> Option<&TextMoment> {
        let id = self.step_id(step)?;
        let mut latest_first = self.playback.text_moments.iter().rev();
        latest_first.find(|moment| moment.step == id && !moment.is_outdated)
    }

    /// The same, but a text that was added to the file later gets that of a text right beside it.
    pub fn moment_of_text(&self, step: usize) -> Option<&TextMoment> {
        let is_text = |at: &usize| self.steps.get(*at).is_some_and(Step::is_text);
        let earlier = (0..=step).rev().take_while(is_text);
        let later = (step..self.steps.len()).take_while(is_text);
        earlier.chain(later).find_map(|at| self.own_moment_of_text(at))
    }

    /// The text that a jump is heading for, if it may be shown already. A task or an answer must wait for its steps.
    pub fn text_of_jump(&self) -> Option<usize> {
        let target = self.playback.jump.as_ref()?.to;
        let text = self.steps.iter().take(target + 1).rposition(Step::is_text)?;
        let was_seen = self.own_moment_of_text(text).is_some();
        (was_seen || matches!(self.steps[text].kind, StepKind::Say(_) | StepKind::Observe(_))).then_some(text)
    }
}

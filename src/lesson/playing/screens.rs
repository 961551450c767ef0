//! Follows the screen of the current text (`script/screens.rs`): when it is up to date, and until when it fits the text.
//!
//! A `TextScreen` begins when its text appears. From then on, three things are tracked:
//!
//! - It becomes *up to date* once every server has been sampled again, and then the watched query has been read.
//! - It is *undisturbed* while the cluster is as the text describes it. The text's moment moves along during that time.
//! - It is *closed* for good when the lesson runs its next step, or the learner begins their work.
//!
//! A reader gives the screen time by reading. If nobody reads, but a page or a slide will be made, the step waits as
//! `Refreshing` instead, and keeps the `detail` and `wording` of its result until the screen is up to date.

use replab_cluster::effect::Effect;
use replab_cluster::{Cluster, Group};
use replab_data::{NodeName, Stamp};

use crate::playing::{LessonRunner, last_rows};
use crate::script::{HighlightTarget, ScreenPart, ScreenWait, Script, StepProgress, TextMoment, TextScreen};

/// The state line reports a symptom after half a second, and a graph needs a few points.
const SETTLE_MS: u64 = 1_000;
/// A screen isn't awaited for longer than this: a server may answer the samples, but not the watched query.
const TIMEOUT_MS: u64 = 5_000;

/// Handles the answer to [`Effect::ReadWatch`]. If a running server is missing from it, the lesson asks again.
pub fn on_watch_read(script: &mut Script, cluster: &Cluster, asked_at: Stamp, read: &[NodeName]) {
    let mut nodes = cluster.groups.iter().flat_map(|group| &group.nodes);
    let is_complete = nodes.all(|node| !node.is_responding() || read.contains(&node.name));

    last_rows::on_watch_read(script, asked_at);
    if let Some(screen) = &mut script.playback.text_screen
        && screen.watch_asked_at == Some(asked_at)
    {
        screen.watch_asked_at = None;
        screen.is_watch_read = is_complete;
    }
}

impl LessonRunner<'_> {
    /// Ends a text that nobody is reading, or first lets it wait for its screen.
    pub(super) fn pass_text(&mut self, detail: String, wording: String) -> bool {
        let script = &*self.script;
        let is_seen = script.is_fast_forwarding() && script.own_moment_of_text(script.playback.at).is_some();
        if script.screen_wait == ScreenWait::None || script.is_interactive() || is_seen {
            return self.finish_with_summary(true, detail, wording);
        }

        // Two texts in a row can share their screen, unless the second needs more than the first.
        let follows_text = script.playback.at > 0 && script.steps[script.playback.at - 1].is_text();
        let is_same_screen = follows_text && self.current_step().holds.is_empty() && !self.highlights_reported_panel();
        let was_up_to_date = script.playback.text_screen.is_some_and(|screen| screen.is_up_to_date);
        self.begin_text_screen(script.playback.at);
        if let Some(screen) = &mut self.script.playback.text_screen {
            screen.is_up_to_date = is_same_screen && was_up_to_date;
        }
        let since = self.step_started_at();
        self.keep_step_waiting(StepProgress::Refreshing { since, detail, wording })
    }

    /// Ends the text once its screen is up to date. That was found after an earlier message, so a recording has a state
    /// in which the screen is ready and the next step hasn't begun.
    pub(super) fn poll_refreshing_text(&mut self, detail: String, wording: String) -> bool {
        let is_ready = |screen: TextScreen| screen.is_up_to_date && screen.since < self.now();
        self.script.playback.text_screen.is_none_or(is_ready) && self.finish_with_summary(true, detail, wording)
    }

    /// Records that a text has appeared, unless that is known, or a jump only repeats it.
    pub(super) fn begin_text_screen(&mut self, step: usize) {
        let since = self.now();
        let script = &mut *self.script;
        let Some(id) = script.step_id(step) else { return };
        let is_known = script.playback.text_screen.is_some_and(|screen| screen.step == id);
        if is_known || (script.is_fast_forwarding() && script.own_moment_of_text(step).is_some()) {
            return;
        }

        script.playback.text_moments.push(TextMoment {
            step: id,
            since,
            at: since,
            is_outdated: false,
        });
        script.playback.text_screen = Some(TextScreen {
            step: id,
            since,
            is_undisturbed: true,
            is_closed: false,
            is_up_to_date: false,
            watch_asked_at: None,
            is_watch_read: false,
        });
        // A reader shouldn't wait for the next round either.
        if script.is_interactive() && self.cluster.shared.watch.is_some() {
            self.effects.push(Effect::ReadWatch(since));
        }
    }

    /// Called whenever the lesson has to wait.
    pub(super) fn track_text_screen(&mut self) {
        let waiting_text = self.script.waiting_text_index();
        if let Some(step) = waiting_text {
            self.begin_text_screen(step);
        }
        let Some(mut screen) = self.script.playback.text_screen else {
            return;
        };
        let Some(step) = self.script.step_index(screen.step) else {
            self.script.playback.text_screen = None;
            return;
        };

        let now = self.now();
        let script = &*self.script;
        // What the user does in a shell can't be seen, so a turn or a task keeps the screen with which it began.
        let is_at_work =
            script.is_waiting_for_work() && (screen.is_up_to_date || script.playback.goal.has_learner_input);
        screen.is_closed |= waiting_text != Some(step) || is_at_work;
        screen.is_undisturbed = !screen.is_closed && self.fits_cluster(step);
        if !screen.is_closed && !screen.is_up_to_date {
            screen.is_up_to_date = self.poll_screen(&mut screen);
        }

        let script = &mut *self.script;
        script.playback.text_screen = Some(screen);
        if screen.is_undisturbed
            && let Some(moment) = script.playback.text_moments.last_mut()
        {
            moment.at = now;
        }
    }

    /// Whether the text's conditions hold, and neither the user nor a revision has changed the cluster that it is about.
    fn fits_cluster(&self, text_step: usize) -> bool {
        let script = &*self.script;
        let holds = match script.playback.progress {
            StepProgress::Reading(_) => script.playback.condition_broken_at.is_none(),
            StepProgress::NotStarted
            | StepProgress::Asking(_)
            | StepProgress::AwaitingLearner(_)
            | StepProgress::Running { .. }
            | StepProgress::Watching { .. }
            | StepProgress::Refreshing { .. } => {
                let mut conditions = script.steps[text_step].holds.iter();
                conditions.all(|condition| condition.check(self.cluster).0)
            }
        };
        holds
            && script.playback.detour.is_empty()
            && script.playback.mistake.is_none()
            && script.playback.outdated.is_none()
    }

    /// Returns whether the screen is up to date. It asks for the watched query last, so that the standbys have had some time.
    fn poll_screen(&mut self, screen: &mut TextScreen) -> bool {
        let now = self.now();
        let waited_ms = now.ms_since(screen.since);
        if waited_ms >= self.cluster.shared.extended(TIMEOUT_MS) {
            return true;
        }

        let settles = self.script.is_interactive() || self.script.screen_wait == ScreenWait::Settled;
        let has_report = |group: &Group| group.writer.has_recorded_writes_until(screen.since);
        let lacks_report = self.highlights_reported_panel() && !self.cluster.groups.iter().all(has_report);
        if (settles && waited_ms < SETTLE_MS) || lacks_report || !self.all_sampled_since(self.step_started_at()) {
            return false;
        }
        if self.cluster.shared.watch.is_none() || screen.is_watch_read {
            return true;
        }

        if screen.watch_asked_at.is_none() {
            screen.watch_asked_at = Some(now);
            self.effects.push(Effect::ReadWatch(now));
        }
        false
    }

    /// Whether the text highlights a panel that is drawn from periodic reports, such as those of the clients.
    fn highlights_reported_panel(&self) -> bool {
        use ScreenPart::{Lag, Latency, Patroni, Rate, Reads, Timeline, Writes};
        let script = &*self.script;
        let text = script.latest_text_index().map(|at| &script.steps[at]);
        let mut targets = text.into_iter().flat_map(|step| &step.highlights);
        targets.any(|target| {
            matches!(
                target,
                HighlightTarget::Part(Writes | Reads | Timeline | Lag | Latency | Rate | Patroni)
            )
        })
    }
}

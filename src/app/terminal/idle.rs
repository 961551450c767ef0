//! Decides when a lab on the screen only waits for its reader, and can be sampled and drawn less often.

use std::time::Duration;

use replab_cluster::LabStage;
use replab_cluster::journal::EntryKind;
use replab_lab::Lab;
use replab_lesson::script::{Script, StepProgress};
use tokio::time::Instant;

/// How long nothing must have happened.
const IDLE_AFTER: Duration = Duration::from_mins(1);

pub(super) struct IdleTimer {
    active_at: Instant,
    journal_entries: usize,
}

impl IdleTimer {
    pub(super) fn new() -> Self {
        Self {
            active_at: Instant::now(),
            journal_entries: 0,
        }
    }

    /// Starts the minute again, as after a key.
    pub(super) fn restart(&mut self) {
        self.active_at = Instant::now();
    }

    /// Whether the lab has neither measured anything nor changed its state for a minute. The journal reports each
    /// change of state.
    pub(super) fn has_expired(&mut self, lab: &Lab) -> bool {
        let journal = &lab.shared.journal;
        // An overload is no change in the lab, and waking up would only add to it.
        let has_changed = journal
            .entries_since(self.journal_entries)
            .any(|entry| entry.kind != EntryKind::Overloaded);
        self.journal_entries = journal.total_entries_written();
        if has_changed || is_measuring(lab) {
            self.restart();
        }
        self.active_at.elapsed() >= IDLE_AFTER
    }
}

fn is_measuring(lab: &Lab) -> bool {
    let shared = &lab.shared;
    let has_active_lesson = lab.lesson().is_some_and(|script| !waits_for_reader(script));
    // A subscription counts as silent when its last sampled heartbeat is a second old.
    let has_subscriptions = !shared.subscriptions.is_empty();
    shared.stage != LabStage::Live || !shared.ops.is_empty() || has_active_lesson || has_subscriptions
}

/// A task doesn't count, because the lesson watches its goal and its forbidden conditions.
fn waits_for_reader(script: &Script) -> bool {
    let waits = matches!(
        script.playback.progress,
        StepProgress::Reading(_) | StepProgress::Asking(_) | StepProgress::AwaitingLearner(_)
    );
    script.is_over() || (waits && script.playback.autoplay_since.is_none())
}

#[cfg(test)]
mod tests {
    use replab_data::Stamp;
    use replab_data::nodes::sample::Observation;
    use replab_data::nodes::topology::Topology;
    use replab_lab::messages::Msg;
    use replab_lesson::script::{ScriptFile, Step};

    use super::*;

    fn lab_in(progress: StepProgress) -> Lab {
        let mut lab = Lab::default();
        lab.shared.stage = LabStage::Live;
        let mut script = Script::from(ScriptFile::new("a", "A lesson", "", vec![Step::default()]));
        script.playback.progress = progress;
        lab.set_lesson(Some(script));
        lab
    }

    #[tokio::test(start_paused = true)]
    async fn only_a_lesson_that_waits_for_its_reader_becomes_idle() {
        let since = Stamp(0);
        for (progress, becomes_idle) in [
            (StepProgress::Reading(since), true),
            (StepProgress::Asking(since), true),
            (StepProgress::AwaitingLearner(since), true),
            (StepProgress::Watching { since, held: None }, false),
        ] {
            let lab = lab_in(progress.clone());
            let mut timer = IdleTimer::new();
            assert!(!timer.has_expired(&lab));
            tokio::time::advance(IDLE_AFTER).await;
            assert_eq!(timer.has_expired(&lab), becomes_idle, "{progress:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn lab_with_a_subscription_never_becomes_idle() {
        let mut lab = lab_in(StepProgress::Reading(Stamp(0)));
        lab.shared.subscriptions = Topology::with_primaries(2, 0).subscriptions;
        let mut timer = IdleTimer::new();
        tokio::time::advance(IDLE_AFTER).await;
        assert!(!timer.has_expired(&lab));
    }

    #[tokio::test(start_paused = true)]
    async fn journal_entry_ends_idle_mode_unless_it_reports_an_overload() {
        let mut lab = lab_in(StepProgress::Reading(Stamp(0)));
        let mut timer = IdleTimer::new();
        tokio::time::advance(IDLE_AFTER).await;
        assert!(timer.has_expired(&lab));

        replab_lab::update(&mut lab, Stamp(0), Msg::Observed(Observation::Overloaded(true)));
        assert_eq!(lab.shared.journal.total_entries_written(), 1);
        assert!(timer.has_expired(&lab));

        replab_lab::update(&mut lab, Stamp(0), Msg::Stalled(3_000));
        assert!(!timer.has_expired(&lab));
    }
}

//! Keeps a replayed lesson where its recording says, even if today's code would end a step earlier or later.

use replab_cluster::Cluster;
use replab_cluster::decisions::Decision;

use crate::playing::LessonRunner;
use crate::script::{Script, StepProgress, StepResult};

/// Carries out a recorded decision that today's code hasn't proposed.
pub fn follow_lesson_decision(lesson: Option<&mut Script>, cluster: &mut Cluster, decision: &Decision) {
    match lesson.and_then(|lesson| LessonRunner::if_playing(lesson, cluster)) {
        Some(mut runner) => runner.carry_out(decision),
        None => cluster.shared.report_drift("a lesson has moved, but none is playing"),
    }
}

impl LessonRunner<'_> {
    pub(super) fn carry_out(&mut self, decision: &Decision) {
        let script = &*self.script;
        #[expect(clippy::wildcard_enum_match_arm, reason = "no other decision moves a lesson")]
        match *decision {
            Decision::StepEnded { step, ok } if step == script.playback.at && !script.is_over() => {
                self.end_step_as_recorded(ok);
            }
            Decision::LessonStopped => self.stop_lesson(),
            Decision::Jumped { to } if to <= script.steps.len() => self.start_jump(to, ""),
            Decision::SolutionShown { step } if step <= script.playback.results.len() => self.go_back_to_solution(step),
            _ => self
                .cluster
                .shared
                .report_drift("the lesson has moved from or to a step where it can't be"),
        }
    }

    pub(super) fn is_ahead_of_recording(&self) -> bool {
        self.script.playback.is_ahead_of_recording && self.cluster.shared.decisions.is_following()
    }

    /// Stops playing the current step, so that it doesn't propose the same again after every message.
    pub(super) fn wait_for_recording(&mut self, result: Option<StepResult>) {
        let since = self.now();
        let script = &mut *self.script;
        if script.playback.progress == StepProgress::NotStarted {
            script.playback.progress = StepProgress::Watching { since, held: None };
        }
        script.playback.is_ahead_of_recording = true;
        script.playback.proposed_result = script.playback.proposed_result.take().or(result);
    }

    fn end_step_as_recorded(&mut self, ok: bool) {
        let was_goal = self.script.has_open_task();
        let script = &mut *self.script;
        let proposed = script.playback.proposed_result.take();
        if ok {
            script.playback.mistake = None;
        }

        let detail = if ok { "" } else { "it failed in the recorded lab" };
        self.apply_step_end(proposed.filter(|result| result.ok == ok).unwrap_or_else(|| StepResult {
            ok,
            detail: detail.to_owned(),
            ..StepResult::default()
        }));
        if was_goal {
            self.close_task();
        }
    }
}

//! Carries out the recorded decisions that today's code hasn't proposed, and decides the learner's scores.

use std::collections::BTreeMap;

use replab_cluster::decisions::Decision;
use replab_cluster::decisions::step_record::StepRecord;
use replab_cluster::failover::poll_standbys;
use replab_control::commands::requests;
use replab_lesson::playing;

use crate::Lab;
use crate::update::derive::advance_lesson;

type Scores = BTreeMap<usize, StepRecord>;

/// Follows what is left of a message's decisions, up to the scores, which come last. A replay has no use for effects.
pub(super) fn follow_remaining_decisions(lab: &mut Lab) {
    let is_due = |next: &Decision| !matches!(next, Decision::Scored { .. });
    while lab.shared.decisions.next_recorded().is_some_and(is_due)
        && let Some(decision) = lab.shared.decisions.take_next_recorded()
    {
        match decision {
            Decision::Command(request, admission) if request.group < lab.group_count() => {
                requests::carry_out_unattended(&mut lab.nth_mut(request.group), &request, admission);
            }
            Decision::Failover { group, op, cause } if group < lab.group_count() => {
                poll_standbys::start_automatic_failover(&mut lab.nth_mut(group), op, cause);
            }
            Decision::StepEnded { .. }
            | Decision::LessonStopped
            | Decision::Jumped { .. }
            | Decision::SolutionShown { .. } => {
                playing::follow_lesson_decision(lab.lesson.as_mut(), &mut lab.cluster, &decision);
            }
            Decision::Command(..)
            | Decision::Failover { .. }
            | Decision::Refused(_)
            | Decision::Election(..)
            | Decision::Scored { .. } => lab.shared.report_drift("a decision doesn't fit its message"),
        }
        lab.update_lesson_policy();
        advance_lesson(lab);
    }
}

pub(super) fn scores_of(lab: &Lab) -> Scores {
    let script = lab.lesson();
    script.map_or_default(|script| script.step_records().collect())
}

/// A live lab stores how a message has changed the scores. A replay discards those changes, and makes the recorded ones.
pub(super) fn decide_scores(lab: &mut Lab, before: Scores) {
    let shared = &mut lab.cluster.shared;
    let Some(script) = &mut lab.lesson else {
        return;
    };

    if !shared.decisions.is_following() {
        for (step, record) in script.step_records() {
            if before.get(&step) != Some(&record) {
                shared.decisions.decide(Decision::Scored { step, record });
            }
        }
        return;
    }

    script.set_step_records(before);
    while let Some(decision) = shared.decisions.take_next_recorded() {
        if let Decision::Scored { step, record } = decision
            && step < script.steps.len()
            && record.is_plausible()
        {
            script.set_step_record(step, record);
        } else {
            return shared.report_drift("a score doesn't fit its lesson");
        }
    }
}

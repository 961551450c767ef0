//! The live goal of a task, or of a turn that is typed in a shell.

use replab_lab::LabModel;
use replab_lesson::script::{Script, Step, StepProgress};

use crate::panels::lesson::repair_check;
use crate::view::View;

/// The parts of the goal, each with whether it is reached. Empty if the learner has no goal now.
pub(super) fn parts(script: &Script, model: LabModel, view: &View) -> Vec<(bool, String)> {
    let has_begun = script.playback.learner_acted || script.learner.shells > 0 || view.focused_terminal().is_some();
    let awaits_effect = script.current_step().is_some_and(Step::has_target_state)
        && matches!(script.playback.progress, StepProgress::Watching { .. })
        && script.playback.goal.is_learners_attempt;
    let is_in_turn =
        (script.is_learners_turn() || awaits_effect) && has_begun && !script.playback.goal.is_already_reached;
    if !(script.has_open_task() || is_in_turn) || repair_check::replaces_goal(script) {
        return Vec::new();
    }

    // A specific sentence of the lesson explains more than a finding, but a general one may be wrong by now.
    let has_specific_feedback = script.playback.goal.feedback.is_some() && !script.playback.goal.is_feedback_general;
    if !has_specific_feedback
        && !script.disclosure().hides_panels
        && script.describe_failed_start(model.state()).is_none()
        && let Some(side_effect) = script.side_effect(model.state())
    {
        let leave = if view.focused_terminal().is_some() {
            "Esc, then "
        } else {
            ""
        };
        return vec![(false, format!("{}. {leave}Y shows why", side_effect.summary))];
    }

    if script.has_open_task() && script.has_feedback() && script.is_goal_met() {
        return vec![(true, "That works. The lab is checking that it lasts".to_owned())];
    }

    if let Some(feedback) = &script.playback.goal.feedback {
        let mut sentences = vec![(false, feedback.clone())];
        if let Some(failure) = script.describe_failed_start(model.state()) {
            sentences.push((false, failure));
        }
        return sentences;
    }

    if is_in_turn {
        // The instructions for a key say enough.
        if view.focused_terminal().is_none() || script.lines_to_type(model.state()).is_empty() {
            return Vec::new();
        }
        if let Some(by_hand) = script.turn_by_hand(model.state()) {
            return vec![(false, format!("waiting until {}", by_hand.effect))];
        }
    }

    let queries = script
        .current_goal_queries()
        .map(|(query, read)| (query.is_met(read), query.describe(read)));
    let conditions = script.current_goal_conditions().iter().enumerate();
    let conditions = conditions.map(|(n, condition)| {
        (
            script.playback.met.get(n) == Some(&true),
            view.describe_goal(condition, model),
        )
    });
    queries.chain(conditions).collect()
}

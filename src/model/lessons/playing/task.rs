//! Tasks: learners reach the goal in their own way. Without a reader, or if the learner asks for it, the lab runs its own solution.

use crate::model::Shared;
use crate::model::lab::groups::Lab;
use crate::model::lab::journal::{Tone, Who};
use crate::model::lessons::condition::Condition;
use crate::model::lessons::playing::{Watched, finish, finish_in_words, is_read, missed, watched};
use crate::model::lessons::script::{Progress, Script};

/// Whether the present step belongs to the lab's solution, and is left to the learner.
pub fn is_left_to_the_learner(model: &Shared) -> bool {
    let own = model.script.as_ref().is_some_and(|s| !s.shows_way && s.step().is_some_and(|step| step.solves));
    own && is_read(model)
}

/// Whether the present step belongs to a solution that the learner is shown. If it fails, the goal may still be reached.
pub fn is_shown(model: &Shared) -> bool {
    model.script.as_ref().is_some_and(|s| s.shows_way && s.step().is_some_and(|step| step.solves))
}

/// Passes over a step of the lab's solution.
pub fn pass_over(model: &mut Lab) -> bool {
    finish(model, true, "left to the learner".to_owned())
}

/// Checks a goal. A learner has unlimited time.
pub fn goal(model: &mut Lab, conditions: &[Condition], progress: &Progress, within: (u64, u64)) -> bool {
    let patient = is_read(&model.shared) && !model.shared.script.as_ref().is_some_and(|s| s.shows_way);
    let met = conditions.iter().map(|condition| model.check(condition).0).collect();
    if let Some(script) = &mut model.shared.script {
        script.met = met;
    }
    let within = if patient { (u64::MAX, within.1) } else { within };
    let reached = match watched(model, conditions, progress, within) {
        Watched::Waits => return false,
        Watched::Held(seen) => finish_in_words(model, true, seen.detail, seen.told),
        // The lab's solution began from the cluster as the learner had left it. The goal can still be reached.
        Watched::Missed(_) if is_read(&model.shared) => {
            let text = "the lab's way has not reached the goal from here; `[` begins the chapter anew";
            model.say(Who::Script, Tone::Warn, text.to_owned());
            let now = model.shared.now;
            if let Some(script) = &mut model.shared.script {
                (script.shows_way, script.progress) = (false, Progress::Watching { since: now, held: None });
            }
            return false;
        }
        Watched::Missed(seen) => missed(model, seen),
    };
    if let Some(script) = &mut model.shared.script {
        // What the learner did for the goal is part of the lesson.
        (script.shows_way, script.meddled, script.strayed) = (false, None, None);
    }
    reached
}

/// Why no way leads from here to the goal, if so: writes were lost since the task began, and the goal counts them.
fn is_out_of_reach(model: &mut Lab, task: usize) -> Option<&'static str> {
    let script = model.shared.script.as_ref()?;
    let began = model.shared.journal.numbered(script.results.get(task)?.after)?.1.at;
    let losses = script.goal().iter().find(|condition| ["lost", "acked_lost"].contains(&condition.quantity()))?.clone();
    let group = model.first();
    let promoted = group.timelines.iter().any(|timeline| timeline.at > began);
    match group.verification.as_ref().filter(|read| read.at > began) {
        // What another server still has can come back, unless clients have written to a new primary meanwhile.
        Some(read) if promoted || read.lost > read.stranded => {
            (!model.check(&losses).0).then_some("acknowledged writes are lost, and no way from here brings them back")
        }
        None if promoted && group.unsafe_election.is_some() => Some(
            "the new primary may lack acknowledged writes (`verify` counts them), and no way from here brings them back",
        ),
        _ => None,
    }
}

/// Shows the lab's solution for the present goal.
pub fn show_way(model: &mut Lab) {
    let Some(begins) = model.shared.script.as_ref().and_then(Script::way_begins) else { return };
    if let Some(why) = is_out_of_reach(model, begins.saturating_sub(1)) {
        return model.say(Who::Script, Tone::Warn, format!("{why}: `[` begins the chapter anew"));
    }
    let Some(script) = &mut model.shared.script else { return };
    script.results.truncate(begins);
    script.statements.retain(|one| one.step < begins);
    (script.at, script.progress, script.shows_way) = (begins, Progress::Fresh, true);
    script.hints_taken += 1;
    model.say(Who::Script, Tone::Plain, "the lab shows one way to the goal".to_owned());
}

//! A lesson waits for a slow reader, whatever its cluster does meanwhile.

use replab_cluster::command::CommandOrigin;
use replab_cluster::effect::Effect;
use replab_data::Stamp;
use replab_lab::messages::Msg;
use replab_lab::{Lab, update};
use replab_lesson::script::{Script, StepProgress};
use replab_scenario::course::BUILT_IN;

use crate::course::read_along::check_lessons;

fn script(lab: &Lab) -> &Script {
    lab.script().unwrap()
}

/// Lets half an hour pass. With `reaches_target`, the queries of the step give the values that it waits for.
fn read_slowly(lab: &mut Lab, reaches_target: bool) {
    for _ in 0..3 {
        let now = Stamp(lab.shared.now.0 + 600_000_000);
        for effect in update(lab, now, Msg::Tick) {
            if let Effect::Query(run, query) = effect {
                let value = if reaches_target {
                    query.value
                } else {
                    "not yet".to_owned()
                };
                update(lab, now, Msg::Queried(run, Ok(value)));
            }
        }
    }
}

fn check_patience(name: &str, stops: &[(usize, Lab)]) -> Vec<String> {
    let mut faults = Vec::new();
    for (_, stop) in stops {
        let is_turn = script(stop).is_learners_turn();
        let is_text = matches!(
            script(stop).playback.progress,
            StepProgress::Reading(_) | StepProgress::Asking(_)
        );
        if !is_turn && !is_text && !script(stop).has_open_task() {
            continue;
        }

        let at = script(stop).playback.at;
        let mut lab = stop.clone();
        read_slowly(&mut lab, false);
        read_slowly(&mut lab, is_turn);
        if script(&lab).playback.at != at || script(&lab).playback.mistake.is_some() {
            faults.push(format!("{name} doesn't wait at step {at}"));
        }

        if let Some(command) = script(stop).expected_command() {
            let now = lab.shared.now;
            update(&mut lab, now, Msg::Command(command.clone(), CommandOrigin::User));
            if script(&lab).playback.deviating_command.is_some() {
                faults.push(format!("in {name}, `{command}` has become a deviation"));
            }
        }
    }
    faults
}

#[test]
#[ignore = "it is slow, so .ci/check and .ci/run run it"]
fn both_stages_wait_for_an_hour_at_every_text_turn_and_task() {
    let core = BUILT_IN.lessons.iter().filter(|lesson| lesson.is_core);
    check_lessons(core.map(|lesson| lesson.name.as_str()), check_patience);
}

//! How turns, goals and drills end, whichever way the learner gets there.

use replab_cluster::failover::handover::Timeline;
use replab_cluster::work::verdict::Verification;
use replab_data::nodes::sample::{NodeObservation, NodeState, Observation};
use replab_lesson::script::{Drill, MistakeKind};

use super::*;
use crate::support::simulated::{primary_with_rule, standby};

const KILL_TURN: &str = r#"step = [{ do = "kill s1", you = true }, { say = "Done" }]"#;
const SQL_TURN: &str = r#"step = [{ do = "sql p SELECT 1", you = true }, { say = "Done" }]"#;

fn fail_last_action(lab: &mut Lab) {
    let (id, _) = lab.actions.pop().unwrap();
    lab.done(id, Err("it failed".to_owned()));
    lab.wait_ms(50);
}

fn mistake(lab: &Lab) -> Option<MistakeKind> {
    Some(lab.script().playback.mistake.clone()?.kind)
}

#[test]
fn turn_can_be_done_by_hand() {
    let mut lab = Lab::live(KILL_TURN, true);
    let by_hand = lab.script().turn_by_hand(lab.model.first_group().state());
    assert!(by_hand.is_some());

    lab.wait_ms(50);
    lab.set_state("s1", NodeState::Exited(None));
    assert!(!lab.is_yours());
}

#[test]
fn server_can_be_stopped_before_the_turns_first_sample() {
    let steps = r#"step = [{ say = "A" }, { say = "B" }, { do = "kill s1", you = true }, { say = "Done" }]"#;
    let mut lab = Lab::live(steps, true);
    let sample = NodeObservation::Sample(Box::new(primary_with_rule("")));
    lab.msg(Msg::Observed(Observation::Node(name("p"), sample)));
    lab.wait_ms(50);
    lab.key(Playback::Next);
    assert!(lab.is_yours());

    lab.wait_ms(50);
    lab.set_state("s1", NodeState::Exited(None));
    lab.wait(3_000);
    assert!(!lab.is_yours());
}

#[test]
fn sql_in_another_case_completes_the_turn() {
    let mut lab = Lab::live(SQL_TURN, true);
    lab.asked("sql p select 1");
    lab.answer(rows(&["1"]));
    assert_eq!(lab.script().playback.at, 1);
}

#[test]
fn labs_own_failure_in_a_turn_ends_the_lesson() {
    let mut lab = Lab::live(SQL_TURN, true);
    lab.key(Playback::Next);
    fail_last_action(&mut lab);
    assert_eq!(lab.script().fatal_step_index(), Some(0));
    assert!(!lab.is_yours());
}

#[test]
fn stopping_the_wrong_server_is_a_mistake() {
    let stopped = MistakeKind::Stopped(name("s1"));
    let mut lab = Lab::live(
        r#"step = [{ pause = "1s" }, { do = "sql p SELECT 1", you = true }]"#,
        true,
    );
    let sample = NodeObservation::Sample(Box::new(standby(100)));
    lab.msg(Msg::Observed(Observation::Node(name("s1"), sample)));
    lab.wait(1_500);
    lab.msg(Msg::ShellOpened);
    lab.set_state("s1", NodeState::Exited(None));
    assert_eq!(mistake(&lab), Some(stopped));
}

#[test]
fn failure_after_the_learner_has_acted_waits_for_their_decision() {
    let mut lab = Lab::live(r#"step = [{ do = "sql p SELECT 1" }, { say = "Done" }]"#, true);
    lab.msg(Msg::ShellOpened);
    fail_last_action(&mut lab);

    let has_ended = lab.script().fatal_step_index().is_some();
    let is_rebuilding = matches!(lab.actions[..], [(_, Action::Reset(_))]);
    let is_asking = matches!(mistake(&lab), Some(MistakeKind::StepFailed(_)));
    assert_eq!((has_ended, is_rebuilding, is_asking), (false, false, true));
}

#[test]
fn goal_ignores_a_reading_from_before_a_promotion() {
    let mut lab = Lab::live(
        r#"step = [{ task = "T", goal = ["lost = 0", "state(s1) = frozen"] }]"#,
        true,
    );
    lab.model.groups[0].verification = Some(Verification {
        at: lab.model.shared.now,
        primary: Some(name("p")),
        evaluated: true,
        ..Verification::default()
    });
    lab.wait(1_000);

    let promotion = Timeline {
        id: 2,
        at: lab.model.shared.now,
        ..lab.model.groups[0].timelines[0].clone()
    };
    lab.model.groups[0].timelines.push(promotion);
    lab.wait(1_000);
    assert!(!lab.script().playback.met[0]);
}

#[test]
fn drill_waits_for_its_fault_to_show() {
    const STEPS: &str = r#"step = [{ pause = "1s" }, { task = "T", goal = "state(s1) = running" }]"#;
    let mut lab = Lab::live(STEPS, true);
    lab.model.edit_lesson(|script| {
        script.file.drill = Some(Drill {
            seed: 1,
            variants: vec!["frozen".to_owned()],
            shown_order: Vec::new(),
        });
    });
    lab.wait(2_000);
    assert_eq!(lab.script().playback.at, 1);

    lab.frozen("s1");
    lab.wait(2_000);
    assert!(lab.script().playback.at > 1);
}

#[test]
fn turn_stays_open_if_the_cluster_reaches_its_target_by_itself() {
    const TURN: &str = r#"step = [{ do = "write 5", you = true, done = "state(s1) = frozen" }, { say = "Done" }]"#;
    for (has_typed, stays_open) in [(false, true), (true, false)] {
        let mut lab = Lab::live(TURN, true);
        lab.wait_ms(50);
        if has_typed {
            lab.msg(Msg::ShellTyping);
        }
        lab.frozen("s1");
        assert_eq!(lab.is_yours(), stays_open);

        lab.asked("write 5");
        assert_eq!(lab.script().playback.deviating_command, None);
    }
}

//! The same messages under an older version of the rules and under today's. `reducer/symptoms.rs` has the differences
//! that concern findings.

use replab_model::cluster::failover::handover::Timeline;
use replab_model::cluster::messages::LabConfig;
use replab_model::cluster::nodes::sample::{NodeObservation, NodeState, Observation};
use replab_model::cluster::rules::Rules;
use replab_model::cluster::work::verdict::Verification;
use replab_model::lessons::script::{Drill, HandIn, MistakeKind};
use replab_model::{Stamp, update};
use serde_json::json;

use super::*;
use crate::support::simulated::{primary_with_rule, standby};

const KILL_TURN: &str = r#"step = [{ do = "kill s1", you = true }, { say = "Done" }]"#;
const SQL_TURN: &str = r#"step = [{ do = "sql p SELECT 1", you = true }, { say = "Done" }]"#;

fn lab_under(rules: Rules, steps: &str) -> Lab {
    let mut lab = Lab::live(steps, true);
    lab.model.shared.rules = rules;
    lab
}

fn fail_last_action(lab: &mut Lab) {
    let (id, _) = lab.actions.pop().unwrap();
    lab.done(id, Err("it failed".to_owned()));
    lab.wait_ms(50);
}

fn mistake(lab: &Lab) -> Option<MistakeKind> {
    Some(lab.script().mistake.clone()?.kind)
}

fn first_message() -> LabConfig {
    match Lab::live(KILL_TURN, true).text.remove(0) {
        (_, Msg::Open(config)) => *config,
        other => panic!("{other:?}"),
    }
}

/// The rules of a recording whose first message doesn't have these fields.
fn rules_without(config: &LabConfig, fields: &[&str]) -> Rules {
    let mut recorded = json!(config);
    for field in fields {
        let owner = match *field {
            "rules" | "script" => &mut recorded,
            _ => &mut recorded["script"],
        };
        owner.as_object_mut().unwrap().remove(*field).unwrap();
    }

    let mut lab = replab_model::Lab::default();
    update(&mut lab, Stamp(0), Msg::Open(serde_json::from_value(recorded).unwrap()));
    lab.shared.rules
}

#[test]
fn first_message_decides_the_version() {
    for (missing, rules) in [
        (&[][..], Rules::default()),
        (&["rules"], Rules::V1),
        (&["rules", "script"], Rules::V1),
        (&["rules", "asks_before_rebuild"], Rules::ByEffect),
        (&["rules", "asks_before_rebuild", "by_effect"], Rules::ByCommand),
    ] {
        assert_eq!(rules_without(&first_message(), missing), rules, "{missing:?}");
    }
}

#[test]
fn hand_in_without_flags_still_recognises_effects() {
    let mut config = first_message();
    config.script.as_mut().unwrap().hand_in = Some(HandIn {
        name: "Ada".to_owned(),
        fingerprint: String::new(),
    });
    let rules = rules_without(&config, &["rules", "asks_before_rebuild", "by_effect"]);
    assert_eq!(rules, Rules::ByEffect);
}

#[test]
fn turn_can_be_done_by_hand() {
    for (rules, is_recognised) in [
        (Rules::ByCommand, false),
        (Rules::ByEffect, true),
        (Rules::default(), true),
    ] {
        let mut lab = lab_under(rules, KILL_TURN);
        let by_hand = lab.script().turn_by_hand(lab.model.first_group());
        assert_eq!(by_hand.is_some(), is_recognised, "{rules:?}");

        lab.wait_ms(50);
        lab.set_state("s1", NodeState::Exited(None));
        assert_eq!(lab.is_yours(), !is_recognised, "{rules:?}");
    }
}

#[test]
fn server_can_be_stopped_before_the_turns_first_sample() {
    for (rules, is_recognised) in [(Rules::V6, false), (Rules::default(), true)] {
        let steps = r#"step = [{ say = "A" }, { say = "B" }, { do = "kill s1", you = true }, { say = "Done" }]"#;
        let mut lab = lab_under(rules, steps);
        let sample = NodeObservation::Sample(Box::new(primary_with_rule("")));
        lab.msg(Msg::Observed(Observation::Node(name("p"), sample)));
        lab.wait_ms(50);
        lab.key(Playback::Next);
        assert!(lab.is_yours());

        lab.wait_ms(50);
        lab.set_state("s1", NodeState::Exited(None));
        lab.wait(3_000);
        assert_eq!(lab.is_yours(), !is_recognised, "{rules:?}");
    }
}

#[test]
fn sql_in_another_case_completes_the_turn() {
    for (rules, step) in [(Rules::ByCommand, 0), (Rules::ByEffect, 1), (Rules::default(), 1)] {
        let mut lab = lab_under(rules, SQL_TURN);
        lab.asked("sql p select 1");
        lab.answer(rows(&["1"]));
        assert_eq!(lab.script().at, step, "{rules:?}");
    }
}

#[test]
fn labs_own_failure_in_a_turn_ends_the_lesson() {
    for (rules, failed_step) in [(Rules::ByCommand, None), (Rules::default(), Some(0))] {
        let mut lab = lab_under(rules, SQL_TURN);
        lab.key(Playback::Next);
        fail_last_action(&mut lab);
        assert_eq!(lab.script().fatal_step_index(), failed_step, "{rules:?}");
        assert_eq!(lab.is_yours(), failed_step.is_none(), "{rules:?}");
    }
}

#[test]
fn stopping_the_wrong_server_is_a_mistake() {
    let stopped = MistakeKind::Stopped(name("s1"));
    for (rules, expected) in [(Rules::ByCommand, None), (Rules::default(), Some(stopped))] {
        let mut lab = lab_under(
            rules,
            r#"step = [{ pause = "1s" }, { do = "sql p SELECT 1", you = true }]"#,
        );
        let sample = NodeObservation::Sample(Box::new(standby(100)));
        lab.msg(Msg::Observed(Observation::Node(name("s1"), sample)));
        lab.wait(1_500);
        lab.msg(Msg::ShellOpened);
        lab.set_state("s1", NodeState::Exited(None));
        assert_eq!(mistake(&lab), expected, "{rules:?}");
    }
}

#[test]
fn failure_after_the_learner_has_acted_waits_for_their_decision() {
    for (rules, expected) in [
        (Rules::ByCommand, (true, false, false)),
        (Rules::ByEffect, (false, true, false)),
        (Rules::V1, (false, false, true)),
        (Rules::default(), (false, false, true)),
    ] {
        let mut lab = lab_under(rules, r#"step = [{ do = "sql p SELECT 1" }, { say = "Done" }]"#);
        lab.msg(Msg::ShellOpened);
        fail_last_action(&mut lab);

        let has_ended = lab.script().fatal_step_index().is_some();
        let is_rebuilding = matches!(lab.actions[..], [(_, Action::Reset(_))]);
        let is_asking = matches!(mistake(&lab), Some(MistakeKind::StepFailed(_)));
        assert_eq!((has_ended, is_rebuilding, is_asking), expected, "{rules:?}");
    }
}

#[test]
fn goal_ignores_a_reading_from_before_a_promotion() {
    for (rules, is_met) in [
        (Rules::ByCommand, true),
        (Rules::ByEffect, false),
        (Rules::default(), false),
    ] {
        let mut lab = lab_under(
            rules,
            r#"step = [{ task = "T", goal = ["lost = 0", "state(s1) = frozen"] }]"#,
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
        assert_eq!(lab.script().met[0], is_met, "{rules:?}");
    }
}

#[test]
fn drill_waits_for_its_fault_to_show() {
    const STEPS: &str = r#"step = [{ pause = "1s" }, { task = "T", goal = "state(s1) = running" }]"#;
    for (rules, waits) in [(Rules::V2, false), (Rules::V3, true), (Rules::default(), true)] {
        let mut lab = lab_under(rules, STEPS);
        lab.model.shared.script.as_mut().unwrap().drill = Some(Drill {
            seed: 1,
            variants: vec!["frozen".to_owned()],
            shown_order: Vec::new(),
        });
        lab.wait(2_000);
        assert_eq!(lab.script().at == 1, waits, "{rules:?}");

        lab.frozen("s1");
        lab.wait(2_000);
        assert!(lab.script().at > 1, "{rules:?}");
    }
}

#[test]
fn turn_stays_open_if_the_cluster_reaches_its_target_by_itself() {
    const TURN: &str = r#"step = [{ do = "write 5", you = true, done = "state(s1) = frozen" }, { say = "Done" }]"#;
    for (rules, has_typed, stays_open, deviates) in [
        (Rules::V5, false, false, true),
        (Rules::default(), false, true, false),
        (Rules::default(), true, false, false),
    ] {
        let mut lab = lab_under(rules, TURN);
        lab.wait_ms(50);
        if has_typed {
            lab.msg(Msg::ShellTyping);
        }
        lab.frozen("s1");
        assert_eq!(lab.is_yours(), stays_open, "{rules:?}");

        lab.asked("write 5");
        assert_eq!(lab.script().deviating_command.is_some(), deviates, "{rules:?}");
    }
}

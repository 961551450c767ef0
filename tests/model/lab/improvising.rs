//! Commands in an unusual order, and the lab's advice afterwards. Where today's rules decide differently, each test also
//! checks that an older recording keeps its outcome.

use replab_cluster::effect::Effect;
use replab_control::commands::admit::confirmation_warning;
use replab_data::nodes::sample::NodeState;
use replab_data::outcome::OpOutput;
use replab_data::tone::Tone;

use super::handovers::writes;
use super::{BOTH, primary, taken_over, verdict};
use crate::support::journal::{HasJournal as _, result_of};
use crate::support::simulated::{Lab, name, standby};

/// A lab in which this rule has guaranteed ten writes.
fn with_guaranteed_writes(rule: &str) -> Lab {
    let mut lab = Lab::with(None);
    lab.observe("p", primary(rule, &BOTH, 0));
    writes(&mut lab, 1, 10);
    lab.observe("p", primary(rule, &BOTH, 0));
    lab
}

fn advice(lab: &Lab) -> Vec<String> {
    lab.model
        .first_group()
        .advice()
        .iter()
        .map(ToString::to_string)
        .collect()
}

fn fail(lab: &mut Lab, command: &str) {
    lab.wait_ms(3_000);
    lab.command(command);
    lab.done(lab.model.shared.next_op - 1, Err("it failed".into()));
}

fn starts_work(effects: &[Effect]) -> bool {
    effects.iter().any(|effect| matches!(effect, Effect::Run(..)))
}

#[test]
fn promotion_that_the_rule_does_not_cover_breaks_no_guarantee() {
    for (rule, commands) in [
        ("ANY 1 (s1, s2)", &[][..]),
        ("ANY 1 (*)", &["kill p", "kill s2"]),
        ("ANY 1 (*)", &["kill p", "remove s2"]),
    ] {
        let mut lab = with_guaranteed_writes(rule);
        for command in commands {
            lab.command_ok(command);
        }
        taken_over(&mut lab, "s1");
        assert_eq!(verdict(&mut lab, "s1", &[(1, 8)]), "sound", "{commands:?}");
    }
}

#[test]
fn late_result_of_a_restart_does_not_revive_a_killed_node() {
    let mut lab = with_guaranteed_writes("");
    lab.command("restart s1");
    lab.command_ok("kill s1");
    lab.done(1, Ok(OpOutput::Plain));
    assert!(lab.model.first_group().node(&name("s1")).unwrap().is_down());
}

#[test]
fn command_waits_for_an_earlier_one_that_would_undo_it() {
    for (earlier, later, is_dependent) in [
        ("switchover s1", "sync off", true),
        ("sync off", "switchover s1", true),
        ("sync off", "sync any 1 (s1)", true),
        ("switchover s1", "remove s2", true),
        ("follow s2 s1", "follow s2 p", true),
        ("follow s2 p", "follow all s1", true),
        ("follow s2 s1", "follow s1 p", false),
        ("switchover s1", "kill s1", false),
    ] {
        let mut lab = with_guaranteed_writes("");
        lab.command(earlier);
        assert_eq!(starts_work(&lab.command(later)), !is_dependent, "{earlier}, {later}");
        assert_eq!(
            starts_work(&lab.done(1, Ok(OpOutput::Plain))),
            is_dependent,
            "{earlier}, {later}"
        );
    }
}

#[test]
fn failed_addition_leaves_no_node_behind() {
    let mut lab = with_guaranteed_writes("");
    lab.command("add s3");
    lab.observe("s3", standby(100));
    lab.done(1, Err("it isn't streaming".into()));
    assert!(lab.model.first_group().node(&name("s3")).is_none());
}

#[test]
fn step_that_has_failed_is_not_offered_again_until_something_changes() {
    let mut lab = Lab::with(None);
    lab.command_ok("kill s1");
    for step in ["start s1", "rejoin s1", "rejoin s1 rebuild"] {
        assert_eq!(advice(&lab), [step]);
        fail(&mut lab, step);
    }
    assert!(advice(&lab).is_empty());

    lab.command_ok("restart s2");
    assert_eq!(advice(&lab), ["start s1"]);
}

#[test]
fn frozen_former_primary_is_fenced_instead_of_thawed() {
    let mut lab = Lab::with(None);
    lab.state("p", NodeState::Frozen);
    assert_eq!(advice(&lab), ["failover", "thaw p"]);

    taken_over(&mut lab, "s1");
    lab.observe("s1", primary("", &[], 0));
    assert_eq!(advice(&lab), ["follow s2 s1", "fence p"]);
}

#[test]
fn rule_that_cannot_be_met_is_weakened_only_as_a_last_resort() {
    for (command, rule, wanted) in [
        ("remove s2", "ANY 2 (s1, s2)", "add s2"),
        ("follow s2 s1", "ANY 2 (s1, s2)", "follow s2 p"),
        ("heartbeat off", "FIRST 2 (p, s1)", "sync first 2 (s1, s2)"),
        ("heartbeat off", "ANY 3 (p, s1, s2)", "sync any 2 (s1, s2)"),
    ] {
        let mut lab = Lab::with(None);
        lab.command(command);
        lab.complete_last(OpOutput::Plain);
        lab.observe("p", primary(rule, &BOTH[..1], 1));
        assert_eq!(advice(&lab), [wanted], "{rule}");
    }
}

#[test]
fn removal_says_that_the_slot_is_left() {
    let mut lab = Lab::with(None);
    lab.command("remove s2");
    lab.complete_last(OpOutput::SlotLeft(name("p")));
    assert!(lab.has(result_of("remove s2"), Tone::Warn));
    insta::assert_snapshot!(lab.last_message());
}

#[test]
fn standby_that_holds_up_a_switchover_can_be_repointed() {
    let mut lab = Lab::with(None);
    lab.command("switchover s1");
    lab.wait_ms(2_000);
    assert!(starts_work(&lab.command("follow s2 s1")));
}

#[test]
fn command_does_not_overtake_one_that_is_waiting() {
    let mut lab = Lab::with(None);
    lab.command("follow s2 p");
    lab.command("follow all s1");
    assert!(!starts_work(&lab.command("follow s1 p")));
}

#[test]
fn start_that_a_kill_has_interrupted_is_offered_again() {
    let mut lab = Lab::with(None);
    lab.command_ok("kill s1");
    lab.command("start s1");
    lab.state("s1", NodeState::Running);
    lab.command_ok("kill s1");
    lab.done(2, Err("it exited".into()));
    assert_eq!(advice(&lab), ["start s1"]);
}

#[test]
fn promotion_after_a_rule_change_warns_before_and_after() {
    let mut lab = with_guaranteed_writes("FIRST 1 (s2)");
    lab.command_ok("kill s2");
    lab.observe("s1", standby(50));
    lab.observe("p", primary("FIRST 1 (s1)", &[], 0));
    lab.command_ok("kill p");
    let risk = lab.model.first_group().takeover_risk().unwrap();
    let model = lab.model.first_group();
    let promote = "promote s1".parse().unwrap();
    assert!(confirmation_warning(model.state(), &promote).contains(&risk));

    taken_over(&mut lab, "s1");
    assert!(lab.mentions_in(&result_of("promote s1"), &risk));
}

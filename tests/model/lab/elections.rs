//! Failovers: when one begins, who is asked, and what is fenced.

use insta::assert_snapshot;
use replab_cluster::effect::Effect;
use replab_cluster::failover::detector::FailoverCause;
use replab_cluster::failover::handover::HandoverKind;
use replab_cluster::journal::EntryKind;
use replab_data::action::Action;
use replab_data::failover::Probe;
use replab_data::nodes::sample::{LogLine, NodeObservation, NodeState, Observation, Role};
use replab_data::outcome::{HandoverResult, Milestone, OpOutput};
use replab_data::tone::Tone;
use replab_data::{Lsn, NodeName, OpId, Stamp};
use replab_lab::messages::Msg;

use super::slots::slot;
use super::{BOTH, SLOW_STANDBY_GRACE_MS, actions, answer, asked_both, dies, primary, refuses, watched};
use crate::support::journal::{HasJournal as _, accepted, failure_of, refusal_of};
use crate::support::simulated::{Lab, journals, name, standby};

/// The node fenced by the only action, a poll of the standbys.
fn fenced(effects: &[Effect]) -> Option<NodeName> {
    match actions(effects)[..] {
        [Action::PollStandbys { fence, .. }] => fence.clone(),
        _ => panic!("{effects:?}"),
    }
}

/// The last failover, away from p, was cancelled, and this node is the primary.
#[track_caller]
fn assert_cancelled(lab: &Lab, node: &str) {
    let handover = lab.model.groups[0].handovers.last().unwrap();
    assert!(handover.cancelled && handover.old == Some(name("p")), "{handover:?}");
    assert_eq!(lab.model.first_group().primary, Some(name(node)));
}

/// Whether a failover began because all standbys had lost p.
fn failed_over_as_cut_off(lab: &Lab) -> bool {
    let cut_off = HandoverKind::Failover(FailoverCause::CutOff);
    lab.model.groups[0]
        .handovers
        .iter()
        .any(|h| h.kind == cut_off && h.old == Some(name("p")))
}

#[test]
fn a_refused_primary_is_fenced_and_the_most_advanced_takes_over() {
    let mut lab = watched("FIRST 1 (s1, s2)", "auto-failover on timeout 3s");
    let effects = dies(&mut lab);
    let Action::PollStandbys { fence, standbys, .. } = actions(&effects)[0] else {
        panic!("{effects:?}")
    };

    assert_eq!((fence, standbys.len()), (&Some(name("p")), 2));
    assert!(refuses(&mut lab).is_empty(), "one failover at a time");
    let id = lab.model.shared.next_op - 1;
    let effects = lab.done(
        id,
        Ok(OpOutput::StandbysPolled(vec![answer("s1", 90), answer("s2", 100)])),
    );
    assert!(matches!(&effects[0], Effect::Writer(plan) if plan.paused && plan.target == Some(name("s2"))));

    let Action::Failover {
        node,
        rule,
        standbys: followers,
    } = actions(&effects)[0]
    else {
        panic!("{effects:?}")
    };

    assert_eq!((node, followers), (&name("s2"), &vec![name("s1")]));
    assert_eq!(
        rule.as_ref().unwrap().to_string(),
        "first 1 (s1)",
        "the rule comes along without its own name"
    );

    assert_eq!(
        lab.model.first_group().primary,
        Some(name("p")),
        "not before it accepts writes"
    );
    let effects = lab.msg(Msg::Reached(OpId(id), Milestone::Open(name("s2"))));
    assert!(matches!(&effects[0], Effect::Writer(plan) if !plan.paused && plan.target == Some(name("s2"))));
    lab.msg(Msg::FirstAck(name("s2")));
    let taken = HandoverResult {
        timeline: 2,
        fork: Some(Lsn(100)),
        names: "FIRST 1 (s1)".into(),
        missed: vec![],
        followed: vec![name("s1")],
    };
    lab.done(id, Ok(OpOutput::HandedOver(taken)));
    assert_eq!(
        lab.model.first_group().node(&name("s1")).unwrap().upstream,
        Some(name("s2"))
    );
    assert!(lab.has(EntryKind::HandoverTimings, Tone::Good));
    assert_eq!(
        lab.model
            .first_group()
            .timelines
            .iter()
            .map(|t| (t.id, t.parent))
            .collect::<Vec<_>>(),
        [(1, None), (2, Some(1))]
    );
    assert_eq!(lab.model.first_group().unsafe_election, None);
    assert_snapshot!(journals());
}

/// The writer was paused, so no client waited.
#[test]
fn a_paused_writer_is_no_outage() {
    let mut lab = watched("FIRST 1 (s1, s2)", "auto-failover on timeout 3s");
    lab.command("pause");
    dies(&mut lab);
    let id = lab.model.shared.next_op - 1;
    lab.done(
        id,
        Ok(OpOutput::StandbysPolled(vec![answer("s1", 90), answer("s2", 100)])),
    );
    lab.msg(Msg::Reached(OpId(id), Milestone::Open(name("s2"))));
    let names = "FIRST 1 (s1)".into();
    let followed = vec![name("s1")];
    lab.done(
        id,
        Ok(OpOutput::HandedOver(HandoverResult {
            timeline: 2,
            fork: Some(Lsn(100)),
            names,
            missed: vec![],
            followed,
        })),
    );
    lab.wait_ms(10_000);
    lab.command("resume");
    lab.msg(Msg::FirstAck(name("s2")));
    let split = lab.model.first_group().handovers.last().unwrap().phase_times();
    assert_eq!((split.rto_ms, split.first_ack_ms), (None, None));
    assert!(lab.has(EntryKind::HandoverTimings, Tone::Good));
    assert_snapshot!(journals());
}

/// p's end is noticed in this way.
fn notice(lab: &mut Lab, cause: FailoverCause) {
    let steps = 0..35;
    match cause {
        FailoverCause::LeaseExpired | FailoverCause::LeaseSkipped | FailoverCause::KeyReleased => {
            unreachable!("only under Patroni")
        }
        FailoverCause::Refused => drop(refuses(lab)),
        FailoverCause::Silent => steps.for_each(|_| lab.wait_ms(100)),
        FailoverCause::CutOff => steps.for_each(|step| {
            lab.wait_ms(100);
            for (node, role, wal) in [
                ("p", Role::Primary, 200 + step),
                ("s1", Role::Standby, 100),
                ("s2", Role::Standby, 100),
            ] {
                lab.msg(Msg::Probed(
                    name(node),
                    Probe::Answered {
                        role,
                        wal: Lsn(wal),
                        streams: true,
                    },
                ));
            }
        }),
        FailoverCause::Ordered => {
            lab.observe("p", primary("", &[], 0));
            lab.command("failover");
        }
    }
}

/// The command from whose moment the failover after this story is timed; None: from when p was last seen healthy.
/// Between two commands are 5 s. p may also die or run again outside the lab.
fn timed_from(story: &[&str], noticed: FailoverCause) -> Option<usize> {
    let mut lab = watched("", "auto-failover on timeout 3s");
    let mut moments = Vec::new();
    for text in story {
        let state = |state| Msg::Observed(Observation::Node(name("p"), NodeObservation::State(state)));
        match *text {
            "p dies" => drop(lab.msg(state(NodeState::Exited(Some(137))))),
            "p runs" => drop(lab.msg(state(NodeState::Running))),
            command => drop(lab.command(command)),
        }

        moments.push(Stamp(lab.at));
        let ids: Vec<u64> = lab.model.shared.ops.keys().map(|id| id.0).collect();
        for id in ids {
            lab.done(id, Ok(OpOutput::Plain));
        }

        lab.wait_ms(5_000);
    }

    notice(&mut lab, noticed);
    let handover = lab.model.groups[0]
        .handovers
        .last()
        .unwrap_or_else(|| panic!("{story:?}: {}", lab.last_message()));
    assert_eq!(handover.kind, HandoverKind::Failover(noticed), "{story:?}");
    let command = moments.iter().position(|at| *at == handover.started_at);
    assert_eq!(
        command.is_some(),
        handover.exact,
        "{story:?}: {:?} {moments:?}",
        handover.started_at
    );

    assert!(
        handover.exact || Some(&handover.started_at) > moments.last(),
        "{story:?}: p was seen well after all of this"
    );
    command
}

#[test]
fn a_failover_is_timed_from_the_fault_that_is_behind_it() {
    use FailoverCause::{CutOff, Ordered, Refused, Silent};
    for (story, noticed, wanted) in [
        (&["kill p"][..], Refused, Some(0)),
        // The first that took p out of service, whatever came after it.
        (&["kill p", "isolate s2"], Ordered, Some(0)),
        (&["kill p", "isolate p"], Ordered, Some(0)),
        (&["kill p", "cut p s1", "heal p s1"], Refused, Some(0)),
        (&["freeze p", "kill p"], Refused, Some(0)),
        (&["cut client p", "kill p"], Refused, Some(0)),
        // Faults that p tolerates: it still serves its clients.
        (&["cut p s1", "kill p"], Refused, Some(1)),
        (&["cut p | s1 s2", "kill p"], Ordered, Some(1)),
        (&["cut p s2", "p dies"], Refused, None),
        (&["cut p s2", "p dies"], Ordered, None),
        (&["cut p | s1 s2", "p dies"], Refused, None),
        (&["cut p | s1 s2", "p dies"], Ordered, None),
        // Slowdowns don't count.
        (&["slow p s1 80ms", "throttle client p 1MB/s"], Refused, None),
        // Cut off from its clients, or from all its standbys.
        (&["isolate p"], Silent, Some(0)),
        (&["cut p -> client"], Silent, Some(0)),
        (&["refuse client p"], Refused, Some(0)),
        (&["cut p | s1 s2"], CutOff, Some(0)),
        (&["cut p | s1 s2"], Ordered, Some(0)),
        (&["cut p s1", "refuse s2 -> p"], CutOff, Some(1)),
        (&["cut p | s1 s2", "heal p s1", "cut p -> s1"], CutOff, Some(2)),
        // Faults that have ended.
        (&["cut client p", "heal"], Silent, None),
        (&["isolate p", "heal p"], Silent, None),
        (&["freeze p", "thaw p"], Silent, None),
        (&["kill p", "start p", "kill p"], Refused, Some(2)),
        (&["kill p", "p runs", "p dies"], Refused, None),
    ] {
        assert_eq!(timed_from(story, noticed), wanted, "{story:?} {noticed:?}");
    }
}

#[test]
fn failed_fault_does_not_start_the_failover_timer() {
    let mut lab = watched("", "auto-failover on timeout 3s");
    lab.command("kill p");
    lab.done(1, Err("no such process".into()));
    refuses(&mut lab);
    assert!(!lab.model.first_group().handovers.last().unwrap().exact);
}

#[test]
fn an_election_with_too_few_answers_waits_and_says_for_whom() {
    let mut lab = watched("ANY 1 (s1, s2)", "auto-failover on timeout 3s no-fence");
    let effects = refuses(&mut lab);
    assert!(matches!(actions(&effects)[0], Action::PollStandbys { fence: None, .. }));
    let id = lab.model.shared.next_op - 1;
    let effects = lab.done(id, Ok(OpOutput::StandbysPolled(vec![answer("s2", 100)])));
    assert!(
        matches!(actions(&effects)[0], Action::PollStandbys { after_ms: 250, .. }),
        "it asks again"
    );
    assert!(lab.has(EntryKind::ElectionWaits, Tone::Warn));
    let waiting: replab_lesson::condition::Condition = "handover = waiting".parse().unwrap();
    assert!(waiting.holds_with_value(lab.model.first_group().state()).0);
    lab.command("auto-failover off");
    lab.done(id, Ok(OpOutput::StandbysPolled(vec![answer("s2", 100)])));
    assert!(lab.has(failure_of("failover"), Tone::Bad) && lab.model.shared.ops.is_empty());

    // By hand it is only waited for briefly; with a loss allowed it continues, and the guarantee doesn't cover what is lost.
    lab.command("kill p");
    lab.done(id + 1, Ok(OpOutput::Plain));
    lab.command("failover");
    lab.wait_ms(SLOW_STANDBY_GRACE_MS);
    lab.done(id + 2, Ok(OpOutput::StandbysPolled(vec![answer("s2", 100)])));
    assert!(lab.has(failure_of("failover"), Tone::Bad));
    lab.command("failover allow-loss");
    let effects = lab.done(id + 3, Ok(OpOutput::StandbysPolled(vec![answer("s2", 100)])));
    assert!(matches!(actions(&effects)[0], Action::Failover { node, .. } if *node == name("s2")));
    lab.msg(Msg::Reached(OpId(id + 3), Milestone::Open(name("s2"))));
    assert!(lab.model.first_group().unsafe_election.is_some());
    assert_snapshot!(journals());
}

#[test]
fn a_users_failover_asks_a_slow_standby_again_for_some_seconds() {
    let mut lab = Lab::with(None);
    lab.observe_both("ANY 1 (s1, s2)");
    lab.observe("s1", standby(100));
    lab.command_ok("kill p");
    lab.command("failover");
    let id = lab.model.shared.next_op - 1;

    let effects = asked_s2(&mut lab, id);
    let polls = matches!(actions(&effects)[..], [Action::PollStandbys { .. }]);
    assert!(polls);
    assert!(!lab.has(failure_of("failover"), Tone::Bad));

    lab.wait_ms(SLOW_STANDBY_GRACE_MS);
    lab.observe("s1", standby(100));
    asked_s2(&mut lab, id);
    assert!(lab.has(failure_of("failover"), Tone::Bad));
}

/// An automatic failover under ANY 1 whose election waits for s1; its operation.
fn waits_for_s1(setting: &str) -> (Lab, u64) {
    let mut lab = watched("ANY 1 (s1, s2)", setting);
    dies(&mut lab);
    let id = lab.model.shared.next_op - 1;
    asked_s2(&mut lab, id);
    (lab, id)
}

/// Only s2 has answered the election.
fn asked_s2(lab: &mut Lab, id: u64) -> Vec<Effect> {
    lab.done(id, Ok(OpOutput::StandbysPolled(vec![answer("s2", 100)])))
}

/// A refused connection is no proof that p is down.
#[test]
fn a_primary_that_may_run_is_fenced_once_enough_have_answered() {
    let mut lab = watched("ANY 1 (s1, s2)", "auto-failover on timeout 3s");
    assert_eq!(fenced(&refuses(&mut lab)), None);
    let id = lab.model.shared.next_op - 1;
    assert_eq!(fenced(&asked_s2(&mut lab, id)), None, "it waits, and leaves p alone");
    assert!(lab.has(EntryKind::ElectionWaits, Tone::Warn));
    let effects = asked_both(&mut lab, id, 90);
    assert_eq!(fenced(&effects), Some(name("p")));
    assert!(matches!(
        actions(&effects)[..],
        [Action::PollStandbys { after_ms: 0, .. }]
    ));
    assert!(
        lab.model.first_group().waiting_election().is_none() && lab.model.first_group().handovers[0].elected.is_none()
    );

    // What p wrote until the fence counts.
    let effects = asked_both(&mut lab, id, 120);
    assert!(
        matches!(actions(&effects)[..], [Action::Failover { node, .. }] if *node == name("s1")),
        "{effects:?}"
    );

    // If s1 goes silent just then, the cost is reported.
    let mut lab = watched("ANY 1 (s1, s2)", "auto-failover on timeout 3s");
    refuses(&mut lab);
    assert_eq!(fenced(&asked_both(&mut lab, id, 90)), Some(name("p")));
    assert_eq!(fenced(&asked_s2(&mut lab, id)), None);
    assert!(lab.has(EntryKind::ElectionWaits, Tone::Warn));

    // One that is just being killed by order is fenced with the only question.
    let mut lab = watched("ANY 1 (s1, s2)", "auto-failover on timeout 3s");
    lab.command("kill p");
    assert_eq!(fenced(&refuses(&mut lab)), Some(name("p")));
    let id = lab.model.shared.next_op - 1;
    let effects = asked_both(&mut lab, id, 90);
    assert!(
        matches!(actions(&effects)[..], [Action::Failover { node, .. }] if *node == name("s2")),
        "{effects:?}"
    );
    assert_snapshot!(journals());
}

#[test]
fn rejected_manual_failover_fences_nothing() {
    let mut lab = Lab::with(None);
    lab.observe_both("ANY 1 (s1, s2)");
    lab.command("freeze p");
    lab.done(1, Ok(OpOutput::Plain));
    assert_eq!(fenced(&lab.command("failover")), None);
    lab.wait_ms(SLOW_STANDBY_GRACE_MS);
    assert!(actions(&asked_s2(&mut lab, 2)).is_empty());
    assert!(lab.has(failure_of("failover"), Tone::Bad));
    assert_eq!(fenced(&lab.command("failover")), None);
    assert_eq!(fenced(&asked_both(&mut lab, 3, 90)), Some(name("p")));
    lab.wait_ms(SLOW_STANDBY_GRACE_MS);
    asked_s2(&mut lab, 3);
    assert!(lab.has(failure_of("failover"), Tone::Bad));
    assert_snapshot!(journals());
}

#[test]
fn manual_promotion_ends_a_waiting_election() {
    let (mut lab, id) = waits_for_s1("auto-failover on timeout 3s");
    assert!(
        matches!(actions(&lab.command("promote s2"))[..], [Action::Promote(_)]),
        "{}",
        lab.last_message()
    );

    assert_eq!(
        fenced(&asked_both(&mut lab, id, 120)),
        None,
        "no second primary is elected"
    );

    lab.done(
        id + 1,
        Ok(OpOutput::Promoted {
            timeline: 2,
            fork: None,
            names: String::new(),
        }),
    );
    let effects = asked_both(&mut lab, id, 120);
    assert!(actions(&effects).is_empty(), "{effects:?}");
    assert_cancelled(&lab, "s2");
    assert!(lab.model.shared.ops.is_empty() && lab.model.first_group().primary == Some(name("s2")));

    // One that failed leaves the election as it was.
    let (mut lab, id) = waits_for_s1("auto-failover on timeout 3s");
    lab.command("promote s2");
    lab.done(id + 1, Err("the node burns".into()));
    let effects = asked_both(&mut lab, id, 120);
    assert!(
        matches!(actions(&effects)[..], [Action::Failover { node, .. }] if *node == name("s1")),
        "{effects:?}"
    );
}

#[test]
fn manual_promotion_is_rejected_during_a_handover() {
    let refused = |lab: &mut Lab| {
        assert!(lab.command("promote s2").is_empty());
        assert_eq!(lab.last_kind(), refusal_of("promote s2"));
    };
    let mut lab = Lab::with(None);
    assert!(
        matches!(actions(&lab.command("switchover s1"))[..], [Action::Switchover { .. }]),
        "{}",
        lab.last_message()
    );
    refused(&mut lab);

    // An election that doesn't wait (any more).
    let mut lab = watched("ANY 1 (s1, s2)", "auto-failover on timeout 3s");
    refuses(&mut lab);
    refused(&mut lab);
    let id = lab.model.shared.next_op - 1;
    asked_s2(&mut lab, id);
    asked_both(&mut lab, id, 90);
    refused(&mut lab);
    assert_snapshot!(journals());
}

#[test]
fn a_loss_may_be_allowed_while_the_election_waits() {
    for allowed in ["failover allow-loss", "auto-failover on timeout 3s allow-loss"] {
        let (mut lab, id) = waits_for_s1("auto-failover on timeout 3s");
        assert!(lab.has(EntryKind::ElectionWaits, Tone::Warn));
        lab.command("failover");
        assert_eq!(lab.last_kind(), refusal_of("failover"));
        assert!(
            matches!(actions(&asked_s2(&mut lab, id))[0], Action::PollStandbys { .. }),
            "it keeps waiting"
        );
        lab.command(allowed);
        assert_eq!(lab.last_kind(), accepted(allowed));
        assert_eq!(lab.model.shared.ops.len(), 1, "the same election continues");
        let effects = asked_s2(&mut lab, id);
        assert!(
            matches!(actions(&effects)[0], Action::Failover { node, .. } if *node == name("s2")),
            "{effects:?}"
        );
        lab.msg(Msg::Reached(OpId(id), Milestone::Open(name("s2"))));
        assert!(
            lab.model.first_group().unsafe_election.is_some(),
            "{allowed}: the guarantee doesn't cover what is lost"
        );
    }

    // If no standby answers at all, there is no candidate.
    let mut lab = watched("ANY 1 (s1, s2)", "auto-failover on timeout 3s");
    refuses(&mut lab);
    lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::StandbysPolled(vec![])));
    assert_eq!(
        lab.model.first_group().waiting_election().unwrap().waits_for,
        ["s1", "s2"]
    );
    assert!(!lab.mentions("allow-loss"));
    assert_snapshot!(journals());
}

#[test]
fn primary_returning_during_the_election_stays_primary() {
    let state = |s| Msg::Observed(Observation::Node(name("p"), NodeObservation::State(s)));
    let (mut lab, id) = waits_for_s1("auto-failover on timeout 3s");
    lab.command("start p");
    lab.msg(state(NodeState::Running));
    assert_eq!(
        fenced(&asked_s2(&mut lab, id)),
        None,
        "it is coming up: it isn't killed, and no node is promoted"
    );
    assert_eq!(fenced(&asked_both(&mut lab, id, 100)), None);
    lab.observe("p", primary("ANY 1 (s1, s2)", &BOTH, 0));
    let effects = asked_s2(&mut lab, id);
    assert!(actions(&effects).is_empty(), "{effects:?}");
    assert_cancelled(&lab, "p");
    lab.done(id + 1, Ok(OpOutput::Plain));
    assert!(lab.model.shared.ops.is_empty() && lab.model.first_group().primary == Some(name("p")));

    // A last refusal in flight is nothing new; that it dies again is.
    assert!(actions(&refuses(&mut lab)).is_empty());
    lab.msg(Msg::Probed(
        name("p"),
        Probe::Answered {
            role: Role::Primary,
            wal: Lsn(100),
            streams: true,
        },
    ));

    assert!(matches!(
        actions(&refuses(&mut lab))[..],
        [Action::PollStandbys { after_ms: 0, .. }]
    ));

    // One that doesn't come up is fenced after all.
    let (mut lab, id) = waits_for_s1("auto-failover on timeout 3s");
    lab.command("start p");
    lab.msg(state(NodeState::Running));
    lab.wait_ms(11_000);
    assert_eq!(
        fenced(&asked_s2(&mut lab, id)),
        None,
        "not for an election that keeps waiting"
    );
    assert_eq!(fenced(&asked_both(&mut lab, id, 100)), Some(name("p")));
}

/// A primary that is cut off answers all the while; it is back when a standby hears it again.
#[test]
fn a_cut_off_primary_is_back_when_a_standby_hears_it() {
    let mut lab = watched("ANY 1 (s1, s2)", "auto-failover on timeout 300ms no-fence");
    let probe = |lab: &mut Lab, p: u64, s2: u64| {
        for (node, role, wal) in [
            ("p", Role::Primary, p),
            ("s1", Role::Standby, 100),
            ("s2", Role::Standby, s2),
        ] {
            lab.msg(Msg::Probed(
                name(node),
                Probe::Answered {
                    role,
                    wal: Lsn(wal),
                    streams: true,
                },
            ));
        }
    };

    for step in 0..10 {
        lab.wait_ms(50);
        probe(&mut lab, 200 + step, 100);
    }

    assert!(failed_over_as_cut_off(&lab), "{}", lab.last_message());
    let id = lab.model.shared.next_op - 1;
    let waits = |lab: &mut Lab| {
        matches!(
            actions(&asked_s2(lab, id))[..],
            [Action::PollStandbys { after_ms: 250, .. }]
        )
    };
    assert!(waits(&mut lab));
    lab.observe("p", primary("ANY 1 (s1, s2)", &BOTH, 0));
    assert!(waits(&mut lab), "that it answers is nothing new");
    lab.command("auto-failover on timeout 500ms no-fence");
    probe(&mut lab, 300, 100);
    assert!(waits(&mut lab), "nor are other orders");
    probe(&mut lab, 310, 310);
    assert!(actions(&asked_s2(&mut lab, id)).is_empty());
    assert_cancelled(&lab, "p");
}

/// Standbys that receive nothing imply that p is cut off, unless they couldn't stream from a healthy p either.
#[test]
fn broken_standbys_are_no_evidence_against_the_primary() {
    for (forked, lost, fails_over) in [(false, false, true), (true, false, false), (false, true, false)] {
        let mut lab = watched("", "auto-failover on timeout 300ms no-fence");
        if forked {
            let text = "new timeline 2 forked off current database system timeline 1 before current recovery point 0/1";
            for standby in ["s1", "s2"] {
                let line = LogLine::new("LOG", text);
                lab.msg(Msg::Observed(Observation::Node(
                    name(standby),
                    NodeObservation::Log(vec![line]),
                )));
            }
        }

        if lost {
            let mut sample = primary("", &[], 0);
            sample.slots = ["s1", "s2"].map(|standby| slot(standby, "lost", 0)).into();
            lab.observe("p", sample);
        }

        for step in 0..10 {
            lab.wait_ms(50);
            for (node, role, wal) in [
                ("p", Role::Primary, 200 + step),
                ("s1", Role::Standby, 100),
                ("s2", Role::Standby, 100),
            ] {
                lab.msg(Msg::Probed(
                    name(node),
                    Probe::Answered {
                        role,
                        wal: Lsn(wal),
                        streams: false,
                    },
                ));
            }
        }

        assert_eq!(failed_over_as_cut_off(&lab), fails_over, "{forked} {lost}");
    }
}

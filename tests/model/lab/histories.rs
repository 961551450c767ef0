//! Which history each node is on, when timeline IDs are ambiguous.

use insta::assert_snapshot;
use replab_cluster::journal::EntryKind;
use replab_data::failover::histories::{Divergence, HistoryPair, Rejoined, RejoinedBy};
use replab_data::tone::Tone;
use replab_data::work::write_ids::WriteIds;

use super::*;
use crate::support::journal::{HasJournal as _, refusal_of, result_of};
use crate::support::simulated::journals;

fn on(timeline: u32, sample: Sample) -> Sample {
    Sample { timeline, ..sample }
}

fn promote(lab: &mut Lab, node: &str, timeline: u32) {
    lab.command(&format!("promote {node}"));
    let promoted = OpOutput::Promoted {
        timeline,
        fork: Some(Lsn(100)),
        names: String::new(),
    };
    lab.done(lab.model.shared.next_op - 1, Ok(promoted));
    lab.observe(node, on(timeline, primary("", &[], 0)));
}

fn rejoined(lab: &mut Lab, node: &str, source: &str, route: RejoinedBy) {
    let how = Rejoined {
        method: route,
        fallback_reason: None,
        source: name(source),
        fork: None,
        end: None,
        discarded_transactions: None,
        discarded_rows: Ok(WriteIds::new()),
    };
    lab.command(&format!("rejoin {node}"));
    lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Rejoined(how)));
}

fn line(lab: &Lab, node: &str) -> String {
    let eras = lab
        .model
        .first_group()
        .history_of(lab.model.first_group().node(&name(node)).unwrap());
    eras.iter()
        .map(|era| format!("{} of {}", era.id, era.by))
        .collect::<Vec<_>>()
        .join(", ")
}

fn diverged(lab: &Lab, node: &str) -> bool {
    lab.model
        .first_group()
        .has_other_history_than_primary(lab.model.first_group().node(&name(node)).unwrap())
}

/// p is dead, s1 and s2 are promoted at the same LSN; `c` was added below s1 before.
fn two_promoted() -> Lab {
    let mut lab = Lab::with(None);
    lab.command("add c from s1");
    lab.done(1, Ok(OpOutput::Plain));
    lab.observe("c", standby(100));
    lab.command("kill p");
    lab.done(2, Ok(OpOutput::Plain));
    promote(&mut lab, "s1", 2);
    lab.observe("c", on(2, standby(110)));
    promote(&mut lab, "s2", 2);
    lab
}

fn histories(effects: &[Effect]) -> HistoryPair {
    match actions(effects)[0].without_dump() {
        Action::Rejoin { histories, .. } => histories.clone(),
        _ => panic!("{effects:?}"),
    }
}

#[test]
fn histories_with_one_timeline_id_are_distinguished_up_front() {
    let mut lab = two_promoted();
    assert_eq!(
        (line(&lab, "s1"), line(&lab, "s2")),
        ("1 of p, 2 of s1".to_owned(), "1 of p, 2 of s2".to_owned())
    );
    assert!(lab.has(result_of("promote s2"), Tone::Warn));
    assert_eq!(line(&lab, "p"), "1 of p");
    assert!(
        diverged(&lab, "s1") && !diverged(&lab, "p"),
        "p went no further as far as anybody knows"
    );
    lab.command("fence s1");
    lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
    lab.command("rejoin s1 rewind");
    assert_eq!(lab.last_kind(), refusal_of("rejoin s1 rewind"));
    let effects = lab.command("rejoin s1");
    assert!(lab.has(EntryKind::TimelineIdClash, Tone::Warn));
    assert!(
        histories(&effects).divergence(2, 2).is_err(),
        "neither streamed nor rewound"
    );
    let how = Rejoined {
        method: RejoinedBy::Rebuilt,
        fallback_reason: None,
        source: name("s2"),
        fork: None,
        end: None,
        discarded_transactions: None,
        discarded_rows: Ok(WriteIds::new()),
    };
    lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Rejoined(how)));
    assert_eq!(
        (line(&lab, "s1"), diverged(&lab, "s1")),
        ("1 of p, 2 of s2".to_owned(), false)
    );
    let effects = lab.command("rejoin p");
    assert_eq!(
        histories(&effects).divergence(1, 2),
        Ok(Divergence::SourceSwitched(Some(Lsn(100))))
    );
    assert_snapshot!(journals());
}

#[test]
fn a_cascade_goes_with_its_upstream_and_no_further() {
    let mut lab = two_promoted();
    assert_eq!(line(&lab, "c"), "1 of p, 2 of s1");
    lab.command("follow c s2");
    assert_eq!(lab.last_kind(), refusal_of("follow c s2"));
    lab.command("follow all s2");
    assert_eq!(lab.last_kind(), refusal_of("follow all s2"));

    // It streams well, and yet from the wrong one.
    lab.observe("s1", on(2, primary("", &[("c", "async", 100)], 0)));
    assert!(diverged(&lab, "c"));
    assert!(histories(&lab.command("rejoin c")).divergence(2, 2).is_err());

    // Its position in another history's WAL is meaningless.
    assert!(
        lab.model
            .first_group()
            .nodes_ahead_with_lead_bytes(&name("s2"))
            .is_empty()
    );
    assert_snapshot!(journals());
}

/// A standby repointed outside the lab to another primary may stream indefinitely without being a copy of ours.
#[test]
fn standby_streaming_another_history_is_diverged() {
    let mut lab = two_promoted();
    lab.command("fence s1");
    lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
    rejoined(&mut lab, "s1", "s2", RejoinedBy::Rebuilt);
    lab.observe("s1", on(2, standby(110)));
    lab.observe("c", on(2, standby(110)));
    assert_eq!(lab.count(&EntryKind::Diverged(name("c"))), 1);
    assert_eq!(
        lab.model
            .first_group()
            .standby_status(lab.model.first_group().node(&name("c")).unwrap())
            .link,
        LinkStatus::Forked
    );
    assert_snapshot!(journals());
}

#[test]
fn node_on_another_history_is_not_elected() {
    let mut lab = two_promoted();
    lab.command("add d");
    lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
    lab.observe("d", on(2, standby(105)));
    lab.command("kill s2");
    lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
    let effects = lab.command("failover");
    let Action::PollStandbys { standbys, .. } = actions(&effects)[0] else {
        panic!("{effects:?}")
    };

    assert_eq!(standbys, &[name("d")]);
    lab.done(lab.model.shared.next_op - 1, Err("no".into()));
    lab.command("promote c");
    let doubt = &lab.model.shared.ops.values().last().unwrap().unsafe_election;
    assert_eq!(doubt.as_deref(), Some("c has diverged from s2"));
}

/// Any sample may be late, so what a handover itself proves counts.
#[test]
fn a_switchover_right_after_a_failover_is_one_line() {
    let mut lab = Lab::with(None);
    lab.command("kill p");
    lab.done(1, Ok(OpOutput::Plain));
    lab.command("failover");
    lab.done(
        2,
        Ok(OpOutput::StandbysPolled(vec![answer("s1", 100), answer("s2", 100)])),
    );
    lab.msg(Msg::Reached(OpId(2), Milestone::Open(name("s1"))));
    let taken = |timeline, followed: &str| HandoverResult {
        timeline,
        fork: Some(Lsn(100)),
        names: String::new(),
        missed: vec![],
        followed: vec![name(followed)],
    };
    lab.done(2, Ok(OpOutput::HandedOver(taken(2, "s2"))));
    lab.observe("s1", on(2, primary("", &[("s2", "async", 100)], 0)));
    assert_eq!(
        line(&lab, "s2"),
        "1 of p, 2 of s1",
        "it was seen to stream, though not sampled"
    );
    lab.command("switchover s2");
    lab.msg(Msg::Reached(OpId(3), Milestone::Stopped));
    lab.msg(Msg::Reached(OpId(3), Milestone::Chosen(name("s2"))));
    lab.msg(Msg::Reached(OpId(3), Milestone::Open(name("s2"))));

    // A sample that comes before the end.
    lab.observe("s2", on(3, primary("", &[], 0)));
    lab.done(3, Ok(OpOutput::HandedOver(taken(3, "s1"))));
    assert_eq!(
        (line(&lab, "s2"), line(&lab, "s1")),
        (
            "1 of p, 2 of s1, 3 of s2".to_owned(),
            "1 of p, 2 of s1, 3 of s2".to_owned()
        )
    );
    assert_eq!(lab.model.first_group().timelines.len(), 3);
    assert_eq!(
        histories(&lab.command("rejoin p")).divergence(1, 3),
        Ok(Divergence::SourceSwitched(Some(Lsn(100))))
    );
}

/// Brought back and promoted again, a node begins another history of the same number.
#[test]
fn one_node_may_start_two_histories_with_one_id() {
    let mut lab = Lab::with(None);
    promote(&mut lab, "s1", 2);
    lab.observe("p", primary("", &[], 0));
    lab.command("add a from s1");
    lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
    lab.observe("a", on(2, standby(100)));
    lab.command("fence s1");
    lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
    assert_eq!(lab.model.first_group().primary, Some(name("p")));
    rejoined(&mut lab, "s1", "p", RejoinedBy::Rewound);
    assert_eq!(line(&lab, "s1"), "1 of p");
    lab.observe("s1", standby(100));
    promote(&mut lab, "s1", 2);
    assert_eq!(
        (line(&lab, "s1"), lab.model.first_group().timelines.len()),
        ("1 of p, 2 of s1".to_owned(), 3)
    );
    assert!(diverged(&lab, "a"), "a is of the first");
    let why = lab
        .model
        .first_group()
        .history_pair(&name("a"), &name("s1"))
        .describe_timeline_id_clash()
        .unwrap();

    assert!(
        why.starts_with("timeline 2 of s1 and timeline 2 of s1 begun later are two histories"),
        "{why}"
    );
}

#[test]
fn standby_too_far_ahead_is_reported_with_history_names() {
    let mut lab = Lab::with(None);
    promote(&mut lab, "s2", 2);
    lab.command("follow s1 s2");
    lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
    lab.observe("s1", standby(200));
    assert!(!diverged(&lab, "s1"), "no number hides that: PostgreSQL notices");
    let text = "new timeline 2 forked off current database system timeline 1 before current recovery point 0/1";
    let lines = vec![LogLine::new("LOG", text)];
    lab.msg(Msg::Observed(Observation::Node(
        name("s1"),
        NodeObservation::Log(lines),
    )));
    assert_eq!(lab.last_kind(), EntryKind::Diverged(name("s1")));
    assert_snapshot!(journals());
}

#[test]
fn restart_keeps_histories_and_reset_clears_them() {
    let mut lab = two_promoted();
    lab.command("kill s1");
    lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
    lab.command("start s1");
    lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
    lab.observe("s1", on(2, primary("", &[], 0)));
    assert_eq!(
        (line(&lab, "s1"), lab.model.first_group().timelines.len()),
        ("1 of p, 2 of s1".to_owned(), 3)
    );
    lab.command("reset");
    lab.done(lab.model.shared.next_op - 1, Ok(brought_up([8])));
    assert_eq!(
        (line(&lab, "s1"), line(&lab, "s2")),
        ("1 of p".to_owned(), "1 of p".to_owned())
    );
}

/// s1 is the primary on timeline 2, and s2 was just repointed to it but not yet sampled.
fn repointed_to_s1() -> Lab {
    let mut lab = Lab::with(None);
    lab.command("kill p");
    lab.done(1, Ok(OpOutput::Plain));
    promote(&mut lab, "s1", 2);
    lab.command("follow s2 s1");
    lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
    assert_eq!(line(&lab, "s2"), "1 of p", "no sample was taken");
    lab
}

/// A server that is promoted to timeline 3 was on a timeline 2, and that is s1's.
#[test]
fn promotion_right_after_repointing_continues_that_history() {
    let all = "1 of p, 2 of s1, 3 of s2";
    // By its end alone, and by a sample that comes first.
    let mut lab = repointed_to_s1();
    lab.command("promote s2");
    let promoted = || OpOutput::Promoted {
        timeline: 3,
        fork: Some(Lsn(200)),
        names: String::new(),
    };
    lab.done(lab.model.shared.next_op - 1, Ok(promoted()));
    assert_eq!((line(&lab, "s2"), diverged(&lab, "s1")), (all.to_owned(), false));
    let mut lab = repointed_to_s1();
    lab.command("promote s2");
    lab.observe("s2", on(3, primary("", &[], 0)));
    assert_eq!(line(&lab, "s2"), all);
    lab.done(lab.model.shared.next_op - 1, Ok(promoted()));
    assert_eq!(
        (line(&lab, "s2"), lab.model.first_group().timelines.len()),
        (all.to_owned(), 3)
    );
    assert_eq!(
        (
            lab.model.first_group().timelines[2].parent,
            lab.model.first_group().timelines[2].fork
        ),
        (Some(2), Some(Lsn(200)))
    );

    // One that could not follow stayed where it was, whatever number comes next.
    let mut lab = repointed_to_s1();
    let text = "new timeline 2 forked off current database system timeline 1 before current recovery point 0/1";
    let lines = vec![LogLine::new("LOG", text)];
    lab.msg(Msg::Observed(Observation::Node(
        name("s2"),
        NodeObservation::Log(lines),
    )));
    promote(&mut lab, "s2", 3);
    assert_eq!(line(&lab, "s2"), "1 of p, 3 of s2");
}

/// Killed before being sampled, it is on its upstream's timeline and needs no rebuild.
#[test]
fn history_is_known_after_dying_right_after_repointing() {
    let mut lab = repointed_to_s1();
    lab.command("kill s2");
    lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
    lab.observe("s1", on(2, primary("", &[], 0)));
    let pair = histories(&lab.command("rejoin s2"));
    assert_eq!(
        (pair.divergence(2, 2), pair.divergence(1, 2)),
        (
            Ok(Divergence::Identical),
            Ok(Divergence::SourceSwitched(Some(Lsn(100))))
        )
    );
    assert!(pair.divergence(3, 2).is_err(), "no node started a timeline 3");

    // Where two have that number, it is ambiguous.
    let mut lab = Lab::with(None);
    lab.command("add d");
    lab.done(1, Ok(OpOutput::Plain));
    lab.observe("d", standby(100));
    promote(&mut lab, "s1", 2);
    promote(&mut lab, "s2", 2);
    for command in ["follow d s2", "kill d"] {
        lab.command(command);
        lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
    }

    lab.observe("s2", on(2, primary("", &[], 0)));
    assert!(histories(&lab.command("rejoin d")).divergence(2, 2).is_err());
}

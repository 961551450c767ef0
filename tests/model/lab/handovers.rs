//! What happens to guarantees and rows when another server takes over.

use insta::assert_snapshot;
use replab_data::failover::histories::{Rejoined, RejoinedBy};
use replab_data::nodes::sample::{NodeObservation, NodeState, Observation};
use replab_data::outcome::{HandoverResult, Milestone, OpOutput};
use replab_data::work::node_rows::{ClusterReading, NodeReading};
use replab_data::work::write_ids::{Ack, IdRange};
use replab_data::{OpId, Stamp};
use replab_lab::messages::Msg;

use super::{BOTH, answer, guaranteed, present, primary, taken_over, verdict};
use crate::support::journal::{HasJournal as _, refusal_of, result_of};
use crate::support::simulated::{Lab, journals, name, standby};

pub(super) fn writes(lab: &mut Lab, first: u64, last: u64) {
    let range = IdRange { client: 1, first, last };
    lab.msg(Msg::Tried(vec![range]));
    lab.msg(Msg::Wrote(vec![(range, Ack::Acked)]));
}

/// Writes acknowledged after the last sample of a dead primary stay unknown, even after its successor is sampled, but
/// only if a rule was in force.
#[test]
fn unconfirmed_acks_stay_unknown_after_the_handover() {
    for (rule, wanted) in [("ANY 2 (s1, s2)", "unknown"), ("", "sound")] {
        let mut lab = Lab::with(None);
        lab.observe("p", primary(rule, &BOTH, 0));
        lab.observe("p", primary(rule, &BOTH, 0));
        writes(&mut lab, 1, 10);
        lab.command("kill p");
        lab.done(1, Ok(OpOutput::Plain));
        taken_over(&mut lab, "s1");
        lab.observe("s1", primary("", &[("s2", "async", 100)], 0));
        lab.observe("s1", primary("", &[("s2", "async", 100)], 0));
        assert_eq!(verdict(&mut lab, "s1", &[(1, 8)]), wanted, "{rule}");
        assert_eq!(verdict(&mut lab, "s1", &[(1, 10)]), "sound");
    }
}

/// A second election right after the first asks those that the second rule lists; they need not have what the first
/// guaranteed.
#[test]
fn guarantee_ends_when_the_second_primary_is_lost_at_once() {
    let rule = "ANY 1 (s1, s2)";
    for (caught_up, wanted) in [(false, "sound"), (true, "broken")] {
        let mut lab = Lab::with(None);
        lab.observe("p", primary(rule, &BOTH, 0));
        lab.observe("p", primary(rule, &BOTH, 0));
        writes(&mut lab, 1, 10);
        lab.observe("p", primary(rule, &BOTH, 0));
        assert_eq!(
            replab_data::work::write_ids::count_ids(&lab.model.first_group().ledger.guaranteed),
            10
        );
        lab.command("kill p");
        lab.done(1, Ok(OpOutput::Plain));
        taken_over(&mut lab, "s1");

        if caught_up {
            // Every standby has all there was; p is one of them again.
            for _ in 0..3 {
                lab.observe(
                    "s1",
                    primary("ANY 1 (s2)", &[("s2", "quorum", 100), ("p", "async", 100)], 0),
                );
            }
        }

        lab.command_ok("kill s1");
        taken_over(&mut lab, "s2");
        assert_eq!(verdict(&mut lab, "s2", &[(1, 8)]), wanted, "caught up: {caught_up}");
        let why = if caught_up {
            "2 lost writes were guaranteed by the synchronous rule"
        } else {
            "the rule didn't guarantee the missing writes, because the rule had just changed"
        };
        assert_eq!(lab.model.first_group().verification.as_ref().unwrap().findings(), [why]);
    }
}

/// Makes s1 primary although the rule guaranteed nothing about it: s2 is ahead, s2 isn't asked, or p, which has the
/// writes, is abandoned.
fn s1_takes_over_in_doubt(lab: &mut Lab, method: &str) {
    let names = || "ANY 1 (s2)".to_owned();
    if method != "fence p" {
        lab.command("kill p");
        lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
    }

    match method {
        "promote s1" => {
            lab.observe("s1", standby(60));
            lab.command(method);
            lab.done(
                lab.model.shared.next_op - 1,
                Ok(OpOutput::Promoted {
                    timeline: 2,
                    fork: None,
                    names: names(),
                }),
            );
        }
        "fence p" => {
            lab.observe("s1", primary("ANY 1 (s2)", &[], 0));
            lab.command(method);
            lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
        }
        _ => {
            lab.command(method);
            let id = lab.model.shared.next_op - 1;
            lab.done(id, Ok(OpOutput::StandbysPolled(vec![answer("s1", 100)])));
            lab.msg(Msg::Reached(OpId(id), Milestone::Open(name("s1"))));
            let taken = HandoverResult {
                timeline: 2,
                fork: None,
                names: names(),
                missed: vec![],
                followed: vec![name("s2")],
            };
            lab.done(id, Ok(OpOutput::HandedOver(taken)));
        }
    }

    assert_eq!(
        lab.model.first_group().primary,
        Some(name("s1")),
        "{method}\n{}",
        lab.last_message()
    );
}

/// s1 is sampled twice, and has its own rule.
fn sample_s1(lab: &mut Lab) {
    for _ in 0..2 {
        lab.observe("s1", primary("ANY 1 (s2)", &[("s2", "quorum", 100)], 0));
    }
}

/// Earlier guaranteed writes count as plain losses; later ones are evaluated normally.
#[test]
fn unsafe_election_voids_only_earlier_guarantees() {
    for (command, why) in [
        ("promote s1", "s2 is ahead of s1"),
        ("failover allow-loss", "only 1 of the 2 required standbys answered"),
        ("fence p", "p was fenced, and s1 was kept"),
    ] {
        let mut lab = Lab::with(None);
        let rule = "ANY 1 (s1, s2)";
        lab.observe("p", primary(rule, &BOTH, 0));
        lab.observe("p", primary(rule, &BOTH, 0));
        writes(&mut lab, 1, 10);
        lab.observe("p", primary(rule, &BOTH, 0));
        assert_eq!(guaranteed(&lab), 10);

        // These are never confirmed, and must not be reported as unknown either.
        writes(&mut lab, 11, 12);
        s1_takes_over_in_doubt(&mut lab, command);
        let sound = format!("the rule didn't guarantee the missing writes, because {why}");
        assert_eq!(verdict(&mut lab, "s1", &[(1, 8)]), "sound", "{command}");
        let report = replab_report::Report::from_group(lab.model.first_group());
        assert_eq!(
            (report.writes.lost, &report.findings),
            (4, &vec![sound.clone()]),
            "{command}"
        );

        assert_eq!(lab.last_kind(), result_of("verify"));

        assert_eq!(
            verdict(&mut lab, "s1", &[(1, 10)]),
            "sound",
            "{command}: the open ones alone"
        );

        // A new rule, new guarantees, and an election that they cover.
        lab.msg(Msg::FirstAck(name("s1")));
        sample_s1(&mut lab);
        writes(&mut lab, 13, 20);
        sample_s1(&mut lab);
        assert_eq!(guaranteed(&lab), 8, "{command}");
        lab.observe("s2", standby(100));
        lab.command("kill s1");
        lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
        taken_over(&mut lab, "s2");
        assert_eq!(verdict(&mut lab, "s2", &[(1, 8), (13, 18)]), "broken", "{command}");
        let findings = lab.model.first_group().verification.clone().unwrap().findings();
        assert_eq!(
            findings,
            ["2 lost writes were guaranteed by the synchronous rule"],
            "{command}"
        );
        assert_eq!(verdict(&mut lab, "s2", &[(1, 8), (13, 20)]), "sound", "{command}");
        assert_eq!(
            lab.model
                .first_group()
                .verification
                .clone()
                .unwrap()
                .why_not_guaranteed(),
            Some(sound),
            "{command}"
        );

        // It stays on record until the next reset.
        assert_eq!(lab.model.first_group().unsafe_election.as_deref(), Some(why));
    }
    assert_snapshot!(journals());
}

/// The new primary's rule doesn't cover writes acknowledged by the old one, whether in flight during the handover or
/// because the writer is pinned there.
#[test]
fn new_rule_does_not_cover_acks_of_the_old_primary() {
    let mut lab = Lab::with(None);
    lab.observe("s1", standby(60));
    taken_over(&mut lab, "s1");
    sample_s1(&mut lab);
    writes(&mut lab, 1, 5);
    sample_s1(&mut lab);
    assert_eq!(guaranteed(&lab), 0, "p's last answers");
    lab.msg(Msg::FirstAck(name("s1")));
    writes(&mut lab, 6, 10);
    sample_s1(&mut lab);
    assert_eq!(guaranteed(&lab), 5);
    lab.command("target p");
    writes(&mut lab, 11, 12);
    lab.msg(Msg::FirstAck(name("p")));
    writes(&mut lab, 13, 15);
    sample_s1(&mut lab);
    assert_eq!(guaranteed(&lab), 5);
    lab.command("target primary");
    writes(&mut lab, 16, 17);
    sample_s1(&mut lab);
    assert_eq!(guaranteed(&lab), 5, "still p's");
    lab.msg(Msg::FirstAck(name("s1")));
    writes(&mut lab, 18, 20);
    sample_s1(&mut lab);
    assert_eq!(guaranteed(&lab), 8);
    assert_eq!(verdict(&mut lab, "s1", &[(6, 10), (18, 20)]), "sound");
    assert_eq!(verdict(&mut lab, "s1", &[(6, 10), (18, 19)]), "broken");
}

/// p is back as a standby of s1, by pg_rewind.
fn rewound(lab: &mut Lab, node: &str) {
    let id = lab.model.shared.next_op;
    lab.command(&format!("rejoin {node}"));
    let how = Rejoined {
        method: RejoinedBy::Rewound,
        fallback_reason: None,
        source: lab.model.first_group().primary.clone().unwrap(),
        fork: None,
        end: None,
        discarded_transactions: None,
        discarded_rows: Err("not counted".into()),
    };
    lab.done(id, Ok(OpOutput::Rejoined(how)));
}

#[test]
fn writes_discarded_by_rejoin_are_no_longer_stranded() {
    let evaluated = |nodes: &[(&str, NodeReading)]| {
        let mut lab = Lab::with(None);
        writes(&mut lab, 1, 10);
        lab.command("kill p");
        lab.done(1, Ok(OpOutput::Plain));
        taken_over(&mut lab, "s1");
        lab.command("verify");
        let nodes = nodes.iter().map(|(n, r)| (name(n), r.clone())).collect();
        lab.done(
            lab.model.shared.next_op - 1,
            Ok(OpOutput::Verified(ClusterReading {
                nodes,
                ..ClusterReading::default()
            })),
        );
        lab
    };
    let words = |lab: &Lab| lab.model.first_group().verification.as_ref().unwrap().describe_losses();
    let s1 = ("s1", present(&[(1, 7)]));
    let mut lab = evaluated(&[s1.clone(), ("s2", present(&[(1, 8)])), ("p", present(&[(1, 10)]))]);
    assert_eq!(
        words(&lab),
        "3 acknowledged writes are lost; 3 of them are stranded: on p and s2, not on s1"
    );
    rewound(&mut lab, "p");
    assert_eq!(
        words(&lab),
        "3 acknowledged writes are lost; 1 of them is stranded: on s2, not on s1"
    );
    let report = replab_report::Report::from_group(lab.model.first_group());
    assert_eq!((report.writes.lost, report.writes.stranded), (3, 1));
    lab.command("remove s2");
    lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
    assert_eq!(words(&lab), "3 acknowledged writes are lost");

    // It may have held them; now it doesn't.
    let mut lab = evaluated(&[s1, ("p", NodeReading::Unreadable("down".into()))]);
    rewound(&mut lab, "p");
    assert_eq!(words(&lab), "3 acknowledged writes are lost");

    // Earlier comparisons with the node itself no longer apply.
    let mut lab = Lab::with(None);
    writes(&mut lab, 1, 10);
    assert_eq!(verdict(&mut lab, "p", &[(1, 10)]), "sound");
    lab.command("kill p");
    lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
    taken_over(&mut lab, "s1");
    rewound(&mut lab, "p");
    assert_eq!(lab.model.first_group().verification, None);
}

/// Nodes rejoin the same primary independently. Meanwhile they can't be started, and no node can be promoted.
#[test]
fn several_nodes_rejoin_concurrently() {
    let mut lab = Lab::with(None);
    for (id, node) in [(1, "p"), (2, "s2")] {
        lab.command(&format!("kill {node}"));
        lab.done(id, Ok(OpOutput::Plain));
    }

    taken_over(&mut lab, "s1");
    lab.observe("s1", primary("", &[], 0));
    lab.command("rejoin p");
    lab.command("rejoin s2");
    assert_eq!(lab.model.shared.ops.len(), 2, "{}", lab.last_message());

    for command in ["rejoin p", "start s2", "failover", "switchover s2"] {
        lab.command(command);
        assert_eq!(lab.last_kind(), refusal_of(command));
    }

    // It runs for a while meanwhile, as the standby that it is to be.
    lab.msg(Msg::Observed(Observation::Node(
        name("s2"),
        NodeObservation::State(NodeState::Running),
    )));
    lab.command("promote s2");
    assert_eq!(lab.last_kind(), refusal_of("promote s2"));
    let before = lab.model.shared.journal.total_entries_written();
    lab.command("heal");
    let reported: Vec<_> = lab
        .model
        .shared
        .journal
        .entries_since(before)
        .map(|e| e.text.clone())
        .collect();

    assert_eq!(
        (lab.model.shared.ops.len(), reported.len()),
        (2, 1),
        "heal leaves them to their return: {reported:?}"
    );

    // A start is a return as well.
    let mut lab = Lab::with(None);
    lab.command("kill s2");
    lab.done(1, Ok(OpOutput::Plain));
    lab.command("start s2");
    lab.command("start s2");
    assert_eq!(lab.last_kind(), refusal_of("start s2"));
    assert_snapshot!(journals());
}

/// What chaos does next to bring a lab back.
#[test]
fn chaos_heals_first_then_rejoins_missing_nodes() {
    use replab_chaos::repair;
    let next = |lab: &Lab, still| repair::next_repair_command(lab.model.first_group(), still).map(|c| c.to_string());
    let mut lab = Lab::with(None);
    let whole = |lab: &Lab, since| repair::check_healthy(lab.model.first_group(), Stamp(since));
    assert_eq!((next(&lab, 9_000), whole(&lab, 0)), (None, Ok(())));
    assert!(
        whole(&lab, lab.at + 1).unwrap_err().contains("not been sampled"),
        "what was seen before proves nothing"
    );
    lab.command("freeze s1");
    assert_eq!(next(&lab, 0), None, "one thing after another");
    lab.done(1, Ok(OpOutput::Plain));
    assert_eq!(next(&lab, 0).as_deref(), Some("heal"));
    assert!(whole(&lab, 0).unwrap_err().contains("faults"));
    lab.command("thaw s1");
    lab.done(2, Ok(OpOutput::Plain));
    assert_eq!(next(&lab, 0), None);

    // s2 is away, and doesn't come automatically.
    lab.observe("p", primary("", &[("s1", "async", 100)], 0));
    assert_eq!(
        (next(&lab, 0), next(&lab, repair::STUCK_MS).as_deref()),
        (None, Some("rejoin s2"))
    );
    assert!(
        whole(&lab, 0)
            .unwrap_err()
            .contains("s2 isn't streaming from p: disconnected")
    );

    // p is gone, s1 is the primary: p comes back by rejoin alone, and s2 must be repointed.
    lab.command("kill p");
    lab.done(3, Ok(OpOutput::Plain));
    assert_eq!(
        next(&lab, 0).as_deref(),
        Some("heal"),
        "the lab's own primary is started"
    );
    taken_over(&mut lab, "s1");
    lab.observe("s1", primary("", &[], 0));
    assert_eq!(next(&lab, 0).as_deref(), Some("rejoin p"));

    // Nor does p wait for a standby that starts.
    let id = lab.model.shared.next_op;
    lab.command("kill s2");
    lab.done(id, Ok(OpOutput::Plain));
    assert_eq!(next(&lab, 0).as_deref(), Some("heal"));
    lab.command("heal");
    assert_eq!(
        (lab.model.shared.ops.len(), next(&lab, 0).as_deref()),
        (1, Some("rejoin p"))
    );
    lab.command("rejoin p");
    assert_eq!(
        (lab.model.shared.ops.len(), next(&lab, repair::STUCK_MS)),
        (2, None),
        "both are rejoining"
    );
    lab.command("auto-failover on timeout 1s");
    assert_eq!(next(&lab, 0).as_deref(), Some("auto-failover off"));
}

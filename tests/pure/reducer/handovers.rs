//! What happens to guarantees and rows when another server takes over.

use super::{BOTH, answer, present, primary, promised, taken_over, verdict};
use crate::kit::by_hand::{Lab, name, standby};
use replab::model::Stamp;
use replab::model::basics::ids::OpId;
use replab::model::failover::lineage::{Rejoined, Road};
use replab::model::lab::messages::{Happened, Msg, Reached, Taken};
use replab::model::nodes::sample::{Look, NodeState, Observation};
use replab::model::work::ledger::{Ack, IdRange};
use replab::model::work::node_rows::{NodeReading, Reading};

fn writes(lab: &mut Lab, first: u64, last: u64) {
    let range = IdRange { client: 1, first, last };
    lab.msg(Msg::Tried(vec![range]));
    lab.msg(Msg::Wrote(vec![(range, Ack::Acked)]));
}

/// Writes acknowledged after the last sample of a dead primary stay unknown, even after its successor is sampled, but only if a rule was in
/// force.
#[test]
fn unconfirmed_acks_stay_unknown_after_the_handover() {
    for (rule, wanted) in [("ANY 2 (s1, s2)", "unknown"), ("", "sound")] {
        let mut lab = Lab::with(None);
        lab.see("p", primary(rule, &BOTH, 0));
        lab.see("p", primary(rule, &BOTH, 0));
        writes(&mut lab, 1, 10);
        lab.say("kill p");
        lab.done(1, Ok(Happened::Plain));
        taken_over(&mut lab, "s1");
        lab.see("s1", primary("", &[("s2", "async", 100)], 0));
        lab.see("s1", primary("", &[("s2", "async", 100)], 0));
        assert_eq!(verdict(&mut lab, "s1", &[(1, 8)]), wanted, "{rule}");
        assert_eq!(verdict(&mut lab, "s1", &[(1, 10)]), "sound");
    }
}

/// A second election right after the first asks those that the second rule lists; they need not have what the first guaranteed.
#[test]
fn a_promise_ends_where_a_second_primary_is_lost_at_once() {
    let rule = "ANY 1 (s1, s2)";
    for (caught_up, wanted) in [(false, "sound"), (true, "broken")] {
        let mut lab = Lab::with(None);
        lab.see("p", primary(rule, &BOTH, 0));
        lab.see("p", primary(rule, &BOTH, 0));
        writes(&mut lab, 1, 10);
        lab.see("p", primary(rule, &BOTH, 0));
        assert_eq!(replab::model::work::ledger::count(&lab.model.first().ledger.promised), 10);
        lab.say("kill p");
        lab.done(1, Ok(Happened::Plain));
        taken_over(&mut lab, "s1");
        if caught_up {
            // Every standby has all there was; p is one of them again.
            for _ in 0..3 {
                lab.see("s1", primary("ANY 1 (s2)", &[("s2", "quorum", 100), ("p", "async", 100)], 0));
            }
        }
        taken_over(&mut lab, "s2");
        assert_eq!(verdict(&mut lab, "s2", &[(1, 8)]), wanted, "caught up: {caught_up}");
        let why = if caught_up {
            "2 lost writes were promised by the synchronous rule in force"
        } else {
            "no promise covered that election (the rule had just changed)"
        };
        assert_eq!(lab.model.first().verification.as_ref().unwrap().findings(), [why]);
    }
}

/// Makes s1 primary although the rule guaranteed nothing about it: s2 is ahead, s2 isn't asked, or p, which has the writes, is abandoned.
fn s1_takes_over_in_doubt(lab: &mut Lab, way: &str) {
    let names = || "ANY 1 (s2)".to_owned();
    if way != "fence p" {
        lab.say("kill p");
        lab.done(lab.model.shared.next_op - 1, Ok(Happened::Plain));
    }
    match way {
        "promote s1" => {
            lab.see("s1", standby(60));
            lab.say(way);
            lab.done(lab.model.shared.next_op - 1, Ok(Happened::Promoted { timeline: 2, fork: None, names: names() }));
        }
        "fence p" => {
            lab.see("s1", primary("ANY 1 (s2)", &[], 0));
            lab.say(way);
            lab.done(lab.model.shared.next_op - 1, Ok(Happened::Plain));
        }
        _ => {
            lab.say(way);
            let id = lab.model.shared.next_op - 1;
            lab.done(id, Ok(Happened::StandbysPolled(vec![answer("s1", 100)])));
            lab.msg(Msg::Reached(OpId(id), Reached::Open(name("s1"))));
            let taken = Taken { timeline: 2, fork: None, names: names(), missed: vec![], followed: vec![name("s2")] };
            lab.done(id, Ok(Happened::HandedOver(taken)));
        }
    }
    assert_eq!(lab.model.first().primary, Some(name("s1")), "{way}\n{}", lab.last_words());
}

/// s1 is sampled twice, and has its own rule.
fn looked_at_s1(lab: &mut Lab) {
    for _ in 0..2 {
        lab.see("s1", primary("ANY 1 (s2)", &[("s2", "quorum", 100)], 0));
    }
}

/// Earlier guaranteed writes count as plain losses; later ones are evaluated normally.
#[test]
fn an_unsafe_election_ends_the_promises_before_it_and_none_after_it() {
    for (way, why) in [
        ("promote s1", "s2 is ahead of s1"),
        ("failover allow-loss", "only 1 of the 2 required standbys answered"),
        ("fence p", "p was fenced, and s1 was kept"),
    ] {
        let mut lab = Lab::with(None);
        let rule = "ANY 1 (s1, s2)";
        lab.see("p", primary(rule, &BOTH, 0));
        lab.see("p", primary(rule, &BOTH, 0));
        writes(&mut lab, 1, 10);
        lab.see("p", primary(rule, &BOTH, 0));
        assert_eq!(promised(&lab), 10);
        // These are never confirmed, and must not be reported as unknown either.
        writes(&mut lab, 11, 12);
        s1_takes_over_in_doubt(&mut lab, way);
        let sound = format!("no promise covered that election ({why})");
        assert_eq!(verdict(&mut lab, "s1", &[(1, 8)]), "sound", "{way}");
        let report = replab::report::Report::of(lab.model.first());
        assert_eq!((report.writes.lost, &report.findings), (4, &vec![sound.clone()]), "{way}");
        assert!(
            lab.last_words().starts_with(&format!("No promise was broken: {}", sound.replace("no promise", "none"))),
            "{}",
            lab.last_words()
        );
        assert_eq!(verdict(&mut lab, "s1", &[(1, 10)]), "sound", "{way}: the open ones alone");
        // A new rule, new guarantees, and an election that they cover.
        lab.msg(Msg::FirstAck(name("s1")));
        looked_at_s1(&mut lab);
        writes(&mut lab, 13, 20);
        looked_at_s1(&mut lab);
        assert_eq!(promised(&lab), 8, "{way}");
        lab.see("s2", standby(100));
        lab.say("kill s1");
        lab.done(lab.model.shared.next_op - 1, Ok(Happened::Plain));
        taken_over(&mut lab, "s2");
        assert_eq!(verdict(&mut lab, "s2", &[(1, 8), (13, 18)]), "broken", "{way}");
        let findings = lab.model.first().verification.clone().unwrap().findings();
        assert_eq!(findings, ["2 lost writes were promised by the synchronous rule in force"], "{way}");
        assert_eq!(verdict(&mut lab, "s2", &[(1, 8), (13, 20)]), "sound", "{way}");
        assert_eq!(
            lab.model.first().verification.clone().unwrap().excuse(),
            Some(sound.replace("no promise", "none")),
            "{way}"
        );
        // It stays on record until the next reset.
        assert_eq!(lab.model.first().unsafe_election.as_deref(), Some(why));
    }
}

/// The new primary's rule doesn't cover writes acknowledged by the old one, whether in flight during the handover or because the writer is
/// pinned there.
#[test]
fn what_an_old_primary_acknowledges_is_not_promised_by_the_new_ones_rule() {
    let mut lab = Lab::with(None);
    lab.see("s1", standby(60));
    taken_over(&mut lab, "s1");
    looked_at_s1(&mut lab);
    writes(&mut lab, 1, 5);
    looked_at_s1(&mut lab);
    assert_eq!(promised(&lab), 0, "p's last answers");
    lab.msg(Msg::FirstAck(name("s1")));
    writes(&mut lab, 6, 10);
    looked_at_s1(&mut lab);
    assert_eq!(promised(&lab), 5);
    lab.say("target p");
    writes(&mut lab, 11, 12);
    lab.msg(Msg::FirstAck(name("p")));
    writes(&mut lab, 13, 15);
    looked_at_s1(&mut lab);
    assert_eq!(promised(&lab), 5);
    lab.say("target primary");
    writes(&mut lab, 16, 17);
    looked_at_s1(&mut lab);
    assert_eq!(promised(&lab), 5, "still p's");
    lab.msg(Msg::FirstAck(name("s1")));
    writes(&mut lab, 18, 20);
    looked_at_s1(&mut lab);
    assert_eq!(promised(&lab), 8);
    assert_eq!(verdict(&mut lab, "s1", &[(6, 10), (18, 20)]), "sound");
    assert_eq!(verdict(&mut lab, "s1", &[(6, 10), (18, 19)]), "broken");
}

/// p is back as a standby of s1, by pg_rewind.
fn rewound(lab: &mut Lab, node: &str) {
    let id = lab.model.shared.next_op;
    lab.say(&format!("rejoin {node}"));
    let how = Rejoined {
        road: Road::Rewound,
        detour: None,
        source: lab.model.first().primary.clone().unwrap(),
        fork: None,
        end: None,
        only: Err("not counted".into()),
    };
    lab.done(id, Ok(Happened::Rejoined(how)));
}

#[test]
fn what_a_rejoin_throws_away_is_stranded_no_more() {
    let judged = |nodes: &[(&str, NodeReading)]| {
        let mut lab = Lab::with(None);
        writes(&mut lab, 1, 10);
        lab.say("kill p");
        lab.done(1, Ok(Happened::Plain));
        taken_over(&mut lab, "s1");
        lab.say("verify");
        let nodes = nodes.iter().map(|(n, r)| (name(n), r.clone())).collect();
        lab.done(lab.model.shared.next_op - 1, Ok(Happened::Verified(Reading { nodes, ..Reading::default() })));
        lab
    };
    let words = |lab: &Lab| lab.model.first().verification.as_ref().unwrap().in_words();
    let s1 = ("s1", present(&[(1, 7)]));
    let mut lab = judged(&[s1.clone(), ("s2", present(&[(1, 8)])), ("p", present(&[(1, 10)]))]);
    assert_eq!(words(&lab), "3 acknowledged writes are stranded: on p and s2, not on s1");
    rewound(&mut lab, "p");
    assert_eq!(words(&lab), "2 acknowledged writes are lost; 1 is stranded: on s2, not on s1");
    let report = replab::report::Report::of(lab.model.first());
    assert_eq!((report.writes.lost, report.writes.stranded), (3, 1));
    lab.say("remove s2");
    lab.done(lab.model.shared.next_op - 1, Ok(Happened::Plain));
    assert_eq!(words(&lab), "3 acknowledged writes are lost");
    // It may have held them; now it doesn't.
    let mut lab = judged(&[s1, ("p", NodeReading::Unreadable("down".into()))]);
    rewound(&mut lab, "p");
    assert_eq!(words(&lab), "3 acknowledged writes are lost");
    // What was judged against the node itself says nothing any more.
    let mut lab = Lab::with(None);
    writes(&mut lab, 1, 10);
    assert_eq!(verdict(&mut lab, "p", &[(1, 10)]), "sound");
    lab.say("kill p");
    lab.done(lab.model.shared.next_op - 1, Ok(Happened::Plain));
    taken_over(&mut lab, "s1");
    rewound(&mut lab, "p");
    assert_eq!(lab.model.first().verification, None);
}

/// Nodes rejoin the same primary independently. Meanwhile they can't be started, and no node can be promoted.
#[test]
fn several_come_back_at_once() {
    let mut lab = Lab::with(None);
    for (id, node) in [(1, "p"), (2, "s2")] {
        lab.say(&format!("kill {node}"));
        lab.done(id, Ok(Happened::Plain));
    }
    taken_over(&mut lab, "s1");
    lab.see("s1", primary("", &[], 0));
    lab.say("rejoin p");
    lab.say("rejoin s2");
    assert_eq!(lab.model.shared.ops.len(), 2, "{}", lab.last_words());
    let refused = [
        ("rejoin p", "`rejoin p` is under way"),
        ("start s2", "`rejoin s2` is under way"),
        ("failover", "is under way"),
        ("switchover s2", "is under way"),
    ];
    for (command, why) in refused {
        lab.say(command);
        let last = lab.last_words();
        assert!(last.starts_with(command) && last.contains(why), "{command}: {last}");
    }
    // It runs for a while meanwhile, as the standby that it is to be.
    lab.msg(Msg::Observed(Observation::Node(name("s2"), Look::State(NodeState::Running))));
    lab.say("promote s2");
    assert!(lab.last_words().contains("`rejoin s2` is under way"), "{}", lab.last_words());
    let before = lab.model.shared.journal.written();
    lab.say("heal");
    let said: Vec<_> = lab.model.shared.journal.since(before).map(|e| e.text.clone()).collect();
    assert_eq!((lab.model.shared.ops.len(), said.len()), (2, 1), "heal leaves them to their return: {said:?}");
    // A start is a return as well.
    let mut lab = Lab::with(None);
    lab.say("kill s2");
    lab.done(1, Ok(Happened::Plain));
    lab.say("start s2");
    lab.say("start s2");
    assert!(lab.last_words().contains("`start s2` is under way"), "{}", lab.last_words());
}

/// What chaos does next to bring a lab back.
#[test]
fn chaos_heals_first_and_then_brings_back_who_does_not_come() {
    use replab::chaos::mend;
    let next = |lab: &Lab, still| mend::next(lab.model.first(), still).map(|c| c.to_string());
    let mut lab = Lab::with(None);
    let whole = |lab: &Lab, since| mend::whole(lab.model.first(), Stamp(since));
    assert_eq!((next(&lab, 9_000), whole(&lab, 0)), (None, Ok(())));
    assert!(whole(&lab, lab.at + 1).unwrap_err().contains("not been looked at"), "what was seen before proves nothing");
    lab.say("freeze s1");
    assert_eq!(next(&lab, 0), None, "one thing after another");
    lab.done(1, Ok(Happened::Plain));
    assert_eq!(next(&lab, 0).as_deref(), Some("heal"));
    assert!(whole(&lab, 0).unwrap_err().contains("faults"));
    lab.say("thaw s1");
    lab.done(2, Ok(Happened::Plain));
    assert_eq!(next(&lab, 0), None);
    // s2 is away, and doesn't come automatically.
    lab.see("p", primary("", &[("s1", "async", 100)], 0));
    assert_eq!((next(&lab, 0), next(&lab, mend::STUCK_MS).as_deref()), (None, Some("rejoin s2")));
    assert!(whole(&lab, 0).unwrap_err().contains("s2 doesn't stream from p: disconnected"));
    // p is gone, s1 is the primary: p comes back by rejoin alone, and s2 must be repointed.
    lab.say("kill p");
    lab.done(3, Ok(Happened::Plain));
    assert_eq!(next(&lab, 0).as_deref(), Some("heal"), "the lab's own primary is started");
    taken_over(&mut lab, "s1");
    lab.see("s1", primary("", &[], 0));
    assert_eq!(next(&lab, 0).as_deref(), Some("rejoin p"));
    // Nor does p wait for a standby that starts.
    let id = lab.model.shared.next_op;
    lab.say("kill s2");
    lab.done(id, Ok(Happened::Plain));
    assert_eq!(next(&lab, 0).as_deref(), Some("heal"));
    lab.say("heal");
    assert_eq!((lab.model.shared.ops.len(), next(&lab, 0).as_deref()), (1, Some("rejoin p")));
    lab.say("rejoin p");
    assert_eq!((lab.model.shared.ops.len(), next(&lab, mend::STUCK_MS)), (2, None), "both are on their way back");
    lab.say("auto-failover on timeout 1s");
    assert_eq!(next(&lab, 0).as_deref(), Some("auto-failover off"));
}

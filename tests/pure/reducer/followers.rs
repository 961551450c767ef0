//! Two histories, two primaries, and who follows whom.

use super::{acts, answer, asked_both, dies, primary, taken_over, verdict, watched};
use crate::kit::by_hand::{Lab, name, standby};
use replab::model::basics::ids::OpId;
use replab::model::commands::act::Act;
use replab::model::failover::detector::Probe;
use replab::model::lab::messages::{Effect, Happened, Msg, Reached, Taken};
use replab::model::nodes::sample::{Look, NodeState, Observation, Role, Sample};
use replab::model::replication::status::Link;
use replab::model::work::ledger::{Ack, IdRange};
use replab::model::work::node_rows::{NodeReading, Reading};
use replab::model::{Fault, Lsn};

/// p is dead, s1 elected and promoted; `followed` are those that were repointed.
fn handed_to_s1(lab: &mut Lab, followed: &[&str]) {
    lab.say("kill p");
    let id = lab.model.shared.next_op;
    lab.done(id - 1, Ok(Happened::Plain));
    lab.say("failover");
    lab.done(id, Ok(Happened::StandbysPolled(vec![answer("s1", 100)])));
    lab.msg(Msg::Reached(OpId(id), Reached::Open(name("s1"))));
    let followed = followed.iter().map(|n| name(n)).collect();
    let taken = Taken { timeline: 2, fork: Some(Lsn(100)), names: String::new(), missed: vec![], followed };
    lab.done(id, Ok(Happened::HandedOver(taken)));
}

fn follows(effects: &[Effect]) -> Vec<String> {
    let told = |act: &Act| match act {
        Act::Follow { standby, upstream } => Some(format!("{standby} {upstream}")),
        _ => None,
    };
    acts(effects).into_iter().filter_map(told).collect()
}

#[test]
fn a_standby_that_was_away_at_a_failover_is_told_when_it_is_back() {
    let mut lab = Lab::with(None);
    lab.say("freeze s2");
    lab.done(1, Ok(Happened::Plain));
    lab.msg(Msg::Observed(Observation::Node(name("s2"), Look::Unreachable("no answer".into()))));
    handed_to_s1(&mut lab, &[]);
    assert!(lab.said("s2 still follows p (it is frozen); it is told to follow s1 as soon as it answers"));
    assert_eq!(follows(&lab.msg(Msg::Tick)), [""; 0], "it doesn't hear yet");
    lab.say("thaw s2");
    let id = lab.model.shared.next_op - 1;
    lab.msg(Msg::Observed(Observation::Node(name("s2"), Look::State(NodeState::Running))));
    assert_eq!(follows(&lab.msg(Msg::Tick)), [""; 0], "the last look is the one before it went");
    lab.see("s2", standby(90));
    assert_eq!(follows(&lab.msg(Msg::Tick)), [""; 0], "it is still being thawed");
    lab.done(id, Ok(Happened::Plain));
    assert_eq!(follows(&lab.msg(Msg::Tick)), ["s2 s1"]);
    assert!(lab.said("s2 is back and still follows p, which is no primary any more"));
    assert_eq!(follows(&lab.msg(Msg::Tick)), [""; 0], "once");
    // A user's command in the meantime takes precedence.
    let mut lab = Lab::with(None);
    lab.say("kill s2");
    lab.done(1, Ok(Happened::Plain));
    handed_to_s1(&mut lab, &[]);
    lab.model.groups[0].nodes[2].upstream = Some(name("s1"));
    lab.msg(Msg::Observed(Observation::Node(name("s2"), Look::State(NodeState::Running))));
    lab.see("s2", standby(90));
    assert_eq!(follows(&lab.msg(Msg::Tick)), [""; 0]);
    assert!(lab.model.first().late_standbys.is_empty());
}

#[test]
fn two_promotions_off_one_timeline_are_two_timelines() {
    let mut lab = Lab::with(None);
    for (node, fork) in [("s1", 90), ("s2", 100)] {
        lab.say(&format!("promote {node}"));
        let promoted = Happened::Promoted { timeline: 2, fork: Some(Lsn(fork)), names: String::new() };
        lab.done(lab.model.shared.next_op - 1, Ok(promoted));
        lab.see(node, Sample { timeline: 2, ..primary("", &[], 0) });
    }
    // A third one follows neither: it continues from the first, whatever its number, and is promoted outside the lab.
    lab.see("p", standby(100));
    lab.see("p", Sample { timeline: 3, ..primary("", &[], 0) });
    let timelines = |t: &replab::model::failover::handover::Timeline| (t.id, t.parent, t.fork, t.node.to_string());
    let all: Vec<_> = lab.model.first().timelines.iter().map(timelines).collect();
    let of = |id, parent, fork: Option<u64>, node: &str| (id, parent, fork.map(Lsn), node.to_owned());
    let (first, s1, s2) = (of(1, None, None, "p"), of(2, Some(1), Some(90), "s1"), of(2, Some(1), Some(100), "s2"));
    assert_eq!(all, [first, s1, s2, of(3, Some(1), None, "p")]);
}

#[test]
fn two_primaries_are_called_out_and_what_either_choice_costs() {
    let mut lab = Lab::with(None);
    assert_eq!(lab.model.first().split_brain_in_words(), None);
    lab.say("target p");
    lab.say("promote s1");
    let id = lab.model.shared.next_op - 1;
    lab.done(id, Ok(Happened::Promoted { timeline: 2, fork: Some(Lsn(100)), names: String::new() }));
    lab.see("p", primary("", &[], 0));
    lab.see("p", primary("", &[], 0));
    let told = lab.model.shared.journal.entries().filter(|e| e.text.contains("p is a primary too, beside s1")).count();
    assert_eq!(told, 1, "once");
    assert!(lab.model.first().split_brain_in_words().unwrap().contains("The writer writes to p."));
    lab.say("rejoin s1");
    assert!(lab.last_words().contains("s1 is the lab's primary, and p runs beside it"), "{}", lab.last_words());
    assert!(lab.last_words().contains("if p is, `fence s1` first"), "{}", lab.last_words());
    // One that runs is fenced first, whoever asks.
    assert!(lab.say("rejoin p").is_empty());
    assert_eq!(
        lab.last_words(),
        "rejoin p: p runs as a primary beside s1 and may still acknowledge writes; `fence p` first, then `rejoin p`"
    );
    let next = replab::chaos::mend::next(lab.model.first(), 0).map(|c| c.to_string());
    assert_eq!(next.as_deref(), Some("fence p"), "chaos does so, too");
    let range = |first, last| IdRange { client: 1, first, last };
    lab.msg(Msg::Tried(vec![range(1, 20)]));
    lab.msg(Msg::Wrote(vec![(range(1, 20), Ack::Acked)]));
    lab.say("verify");
    let rows = |ranges: &[(u64, u64)]| NodeReading::Rows {
        present: [(1, ranges.iter().copied().collect())].into(),
        system_identifier: 7,
        marker: Some("lab".into()),
    };
    let nodes = [(name("p"), rows(&[(1, 15)])), (name("s1"), rows(&[(1, 10), (16, 20)]))].into();
    lab.done(lab.model.shared.next_op - 1, Ok(Happened::Verified(Reading { nodes, ..Reading::default() })));
    let words = lab.last_words();
    assert!(words.contains("two primaries. Keep p: 5 acknowledged writes of s1 are lost. Keep s1: 5 of p"), "{words}");
    assert!(
        words.contains("only p has 5 rows of the writer (1: 11-15); only s1 has 5 rows of the writer (1: 16-20)"),
        "{words}"
    );
    for condition in ["only_on(p) = 5", "lost_if_it_loses(s1) = 5", "lost = 5"] {
        let condition: replab::model::lessons::condition::Condition = condition.parse().unwrap();
        assert!(condition.check(lab.model.first()).0, "{condition}");
    }
}

/// Of a node that was just started nothing is known: a former primary may come back as a standby.
#[test]
fn a_former_primary_is_no_rival_before_it_has_answered() {
    let mut lab = Lab::with(None);
    let state = |s| Msg::Observed(Observation::Node(name("p"), Look::State(s)));
    lab.say("kill p");
    lab.done(1, Ok(Happened::Plain));
    taken_over(&mut lab, "s1");
    lab.msg(state(NodeState::Running));
    assert_eq!((lab.model.first().rivals().count(), lab.model.first().faults()), (0, vec![]));
    lab.see("p", standby(100));
    assert_eq!(lab.model.first().rivals().count(), 0);
    lab.see("p", primary("", &[], 0));
    assert_eq!((lab.model.first().rivals().count(), lab.model.first().faults()), (1, vec![Fault::Rival(name("p"))]));
    assert!(lab.model.first().fault_log.iter().filter(|f| f.kind == "second-primary").count() == 1);
}

/// The elected one went down while the others were being repointed: it is the primary, and nobody followed it.
#[test]
fn a_failover_that_broke_off_tells_no_figures() {
    let mut lab = watched("ANY 1 (s1, s2)", "auto-failover on timeout 3s");
    dies(&mut lab);
    let id = lab.model.shared.next_op - 1;
    asked_both(&mut lab, id, 100);
    lab.msg(Msg::Reached(OpId(id), Reached::Open(name("s1"))));
    lab.done(id, Err("the database system is shutting down".into()));
    lab.msg(Msg::FirstAck(name("s1")));
    assert!(lab.said("failover failed: the database system is shutting down"));
    assert!(!lab.said("first acknowledged write (detection") && !lab.said("the others followed"));
    assert_eq!(lab.model.first().primary, Some(name("s1")));
}

/// Colours show what happened to the cluster, not whether the command succeeded.
#[test]
fn damage_is_no_good_news() {
    use replab::model::lab::journal::Tone;
    let mut lab = Lab::with(None);
    for (order, tone) in [
        ("freeze s1", Tone::Warn),
        ("thaw s1", Tone::Good),
        ("replay pause s1", Tone::Warn),
        ("sync first 1 (s2)", Tone::Good),
        ("sync off", Tone::Plain),
        ("stop s2", Tone::Warn),
        ("start s2", Tone::Good),
        ("kill p", Tone::Warn),
    ] {
        let id =
            lab.say(order).iter().find_map(|e| if let Effect::Run(id, _) = e { Some(id.0) } else { None }).unwrap();
        let done = match order {
            "sync first 1 (s2)" => Happened::Rule { names: "FIRST 1 (s2)".into() },
            _ => Happened::Plain,
        };
        lab.done(id, Ok(done));
        let entry = lab.model.shared.journal.entries().next_back().unwrap();
        assert_eq!(entry.tone, tone, "{order}: {}", entry.text);
    }
}

/// A loss that no guarantee covered is reported with what was guaranteed and whether that held.
#[test]
fn a_loss_of_asynchronous_commits_is_told_in_the_words_of_promises() {
    use replab::model::lab::journal::Tone;
    for (rule, why) in
        [("", "asynchronous commits promise nothing"), ("FIRST 1 (s1)", "no rule promised to keep the missing writes")]
    {
        let mut lab = Lab::with(None);
        // A rule that was in force for a while, and isn't any more.
        for rule in [rule, ""] {
            lab.see("p", primary(rule, &[("s1", "async", 100), ("s2", "async", 100)], 0));
        }
        let range = IdRange { client: 1, first: 1, last: 10 };
        lab.msg(Msg::Tried(vec![range]));
        lab.msg(Msg::Wrote(vec![(range, Ack::Acked)]));
        lab.see_both("");
        assert_eq!(verdict(&mut lab, "p", &[(1, 3)]), "sound");
        let entry = lab.model.shared.journal.entries().next_back().unwrap();
        let words = format!("No promise was broken: {why}; 7 acknowledged writes are lost");
        assert!(entry.text.starts_with(&words) && entry.tone == Tone::Warn, "{entry:?}");
    }
}

/// replab and its relays were suspended for 20 s: the stall is attributed to replab, not to a node.
#[test]
fn when_replab_stood_still_no_node_is_to_blame() {
    let mut lab = Lab::with(None);
    lab.say("auto-failover on");
    lab.wait_ms(3_000);
    let probed = |lab: &mut Lab| {
        for (node, role) in [("p", Role::Primary), ("s1", Role::Standby), ("s2", Role::Standby)] {
            lab.msg(Msg::Probed(name(node), Probe::Answered { role, wal: Lsn(100), streams: true }));
        }
    };
    probed(&mut lab);
    lab.see_both("FIRST 1 (s1)");
    lab.wait_ms(50);
    let told = lab.model.shared.journal.written();
    // What p says at the first samples after it: nothing came for 20 s, and a commit waited all that time; then s2 is gone.
    let silent = |age_us: i64, standbys: &[(&str, &str, u64)]| {
        let mut sample = primary("FIRST 1 (s1)", standbys, 1);
        sample.wal = Lsn(200);
        for row in &mut sample.senders {
            (row.write, row.reply_age_us) = (Some(Lsn(100)), Some(age_us));
        }
        sample
    };
    lab.at += 20_000_000;
    lab.msg(Msg::StoodStill(20_000));
    let both = [("s1", "sync", 100), ("s2", "potential", 100)];
    lab.see("p", silent(20_100_000, &both));
    assert!(
        lab.model.first().ladder().iter().all(|rung| matches!(rung.link, Link::Connected(_))),
        "{:?}",
        lab.model.first().ladder()
    );
    lab.wait_ms(100);
    lab.see("p", silent(20_200_000, &both[..1]));
    for _ in 0..20 {
        probed(&mut lab);
        lab.wait_ms(100);
    }
    let said: Vec<&str> = lab.model.shared.journal.since(told).map(|e| e.text.as_str()).collect();
    let own = "replab stood still for 20 s. Meanwhile it looked at no node";
    assert!(said.len() == 1 && said[0].starts_with(own), "{said:#?}");
    assert!(lab.model.first().handovers.is_empty() && lab.model.first().countdowns().is_empty());
    // Problems that persist are reported.
    lab.wait_ms(2_000);
    lab.see("p", silent(24_300_000, &both[..1]));
    for part in ["s1 has not answered p", "s2 is not connected to p any more", "1 commit waits for"] {
        assert!(lab.said(part), "{part}");
    }
}

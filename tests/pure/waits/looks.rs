//! A command issued right after another one is validated against a sufficiently recent sample.

use super::{row, two_primaries};
use crate::kit::by_hand::{Lab, name, ruled, sender, standby};
use replab::model::basics::ids::OpId;
use replab::model::commands::act::Act;
use replab::model::failover::election::Answer;
use replab::model::lab::messages::{Effect, Happened, Msg, Outcome, Reached, Taken};
use replab::model::nodes::sample::{NodeState, Sample};
use replab::model::nodes::sql_result::SqlResult;
use replab::model::work::ledger::Ids;
use replab::model::work::node_rows::{NodeReading, Reading};
use replab::model::{ExactStep, Lsn};

/// p has switched over to s1 and follows it, according to the operation's result; no sample has arrived since.
fn handed_over() -> Lab {
    let mut lab = Lab::live(2);
    lab.say("switchover s1");
    let id = lab.model.shared.next_op - 1;
    lab.msg(Msg::Reached(OpId(id), Reached::Open(name("s1"))));
    let followed = vec![name("s2"), name("p")];
    let taken = Taken { timeline: 2, fork: Some(Lsn(100)), names: String::new(), missed: vec![], followed };
    lab.done(id, Ok(Happened::HandedOver(taken)));
    lab
}

fn runs(effects: &[Effect], what: fn(&Act) -> bool) -> bool {
    effects.iter().any(|e| matches!(e, Effect::Run(_, act) if what(act)))
}

/// The samples of p and s1 predate the handover, so switching back waits for new ones.
#[test]
fn a_switchover_back_at_once_waits_for_the_look() {
    let mut lab = handed_over();
    let begun = lab.model.shared.next_op;
    assert_eq!(lab.say("switchover p"), [], "{}", lab.last_words());
    assert!(lab.model.shared.ops.get(&OpId(begun)).is_some_and(|op| op.put_off), "{}", lab.last_words());
    lab.see("p", Sample { timeline: 2, ..standby(100) });
    assert!(lab.model.shared.ops.contains_key(&OpId(begun)));
    let s1 = Sample { timeline: 2, senders: vec![row("s2", "async", 1), row("p", "async", 1)], ..ruled("") };
    let effects = lab.see("s1", s1);
    assert!(
        runs(
            &effects,
            |act| matches!(act, Act::Switchover { old, node, .. } if old.as_str() == "s1" && node.as_str() == "p")
        ),
        "{effects:?}"
    );
    assert!(!lab.model.shared.ops[&OpId(begun)].put_off);
    assert!(!lab.said("is a primary already") && !lab.said("doesn't stream from"));
}

/// Waiting for a sample times out, and the error says what it needed to show.
#[test]
fn a_look_that_does_not_come_is_waited_for_two_seconds() {
    let mut lab = handed_over();
    let begun = lab.model.shared.next_op;
    lab.say("switchover p");
    lab.wait_ms(1_900);
    assert!(lab.model.shared.ops.contains_key(&OpId(begun)));
    lab.wait_ms(200);
    assert!(lab.model.shared.ops.is_empty());
    assert_eq!(
        lab.last_words(),
        "switchover p: p doesn't stream from s1, so it can't get everything; the log of p says why; `rejoin p` brings \
         p back"
    );
    assert!(lab.model.shared.ended[&OpId(begun)].is_some());
}

/// The effects of user SQL are only seen in a sample.
#[test]
fn what_sql_did_is_looked_at_before_anything_is_refused_for_it() {
    let mut lab = Lab::live(2);
    lab.say("sql s1 SELECT pg_wal_replay_pause()");
    lab.ends(Happened::Sql(SqlResult::default()));
    assert_eq!(lab.say("replay resume s1"), []);
    let paused = Sample { replay_paused: true, ..standby(100) };
    let effects = lab.see("s1", paused);
    assert!(runs(&effects, |act| matches!(act, Act::Replay { pause: false, .. })), "{effects:?}");
}

/// A node that just came back isn't brought back again because of what it was before.
#[test]
fn a_node_that_just_came_back_does_not_come_back_twice() {
    let mut lab = Lab::live(2);
    lab.act("kill p");
    lab.promote("s1");
    lab.see("s1", Sample { timeline: 2, ..ruled("") });
    lab.say("rejoin p");
    let back = replab::model::failover::lineage::Rejoined {
        road: replab::model::failover::lineage::Road::Straight,
        detour: None,
        source: name("s1"),
        fork: None,
        end: None,
        only: Ok(Ids::new()),
    };
    lab.ends(Happened::Rejoined(back));
    assert_eq!(lab.say("rejoin p"), []);
    lab.see("p", Sample { timeline: 2, ..standby(100) });
    let s1 = Sample { timeline: 2, senders: vec![row("p", "async", 1)], ..ruled("") };
    lab.see("s1", s1);
    assert_eq!(lab.last_words(), "rejoin p: p is a healthy standby: it streams from s1");
}

/// Nobody streams across a cut: a failover by hand needs no look to know.
#[test]
fn a_failover_right_after_the_cut_is_not_refused_for_what_was_before() {
    let mut lab = Lab::live(2);
    assert!(lab.say("failover").is_empty() && lab.last_words().contains("p answers and s1 streams from it"));
    lab.act("cut p | s1 s2");
    assert!(runs(&lab.say("failover"), |act| matches!(act, Act::PollStandbys { .. })), "{}", lab.last_words());
}

/// `heal` right after the action that it undoes.
#[test]
fn what_was_just_paused_is_healed() {
    let mut lab = Lab::live(2);
    lab.act("replay pause s1");
    assert!(runs(&lab.say("heal"), |act| matches!(act, Act::Replay { pause: false, .. })), "{}", lab.last_words());
}

/// "The others followed" is said where there are others.
#[test]
fn nobody_follows_where_there_is_nobody_else() {
    for (others, said) in [(&[][..], false), (&["s2"][..], true)] {
        let mut lab = Lab::live(1 + u32::try_from(others.len()).unwrap());
        lab.act("kill p");
        lab.say("failover");
        let id = lab.model.shared.next_op - 1;
        let answers = ["s1", "s2"][..=others.len()].iter();
        let answers = answers.map(|n| Answer { node: name(n), timeline: 1, wal: Lsn(100) }).collect();
        lab.done(id, Ok(Happened::StandbysPolled(answers)));
        lab.msg(Msg::Reached(OpId(id), Reached::Open(name("s1"))));
        lab.msg(Msg::Reached(OpId(id), Reached::Followed));
        lab.msg(Msg::FirstAck(name("s1")));
        let followed = others.iter().map(|n| name(n)).collect();
        let taken = Taken { timeline: 2, fork: Some(Lsn(100)), names: String::new(), missed: vec![], followed };
        lab.done(id, Ok(Happened::HandedOver(taken)));
        assert_eq!(lab.times_said("to the first acknowledged write"), 1, "{}", lab.last_words());
        assert_eq!(lab.said("the others followed"), said, "{others:?}");
        assert_eq!(lab.model.first().handovers[0].split().repoint_ms.is_some(), said);
    }
}

/// A command waiting for a sample hasn't started and doesn't count as in progress.
#[test]
fn what_is_put_off_has_not_begun() {
    let put_off = |command: &str| {
        let mut lab = handed_over();
        let begun = lab.model.shared.next_op;
        lab.say(command);
        assert!(lab.model.shared.ops[&OpId(begun)].put_off, "{command}: {}", lab.last_words());
        assert_eq!(lab.model.first().begun().count(), 0, "{command}");
        lab
    };
    // Nobody is being promoted: what was read is evaluated.
    let mut lab = put_off("promote s1");
    assert!(!lab.model.first().is_promoting());
    lab.say("verify");
    let rows = |node: &str| {
        let read = NodeReading::Rows { present: Ids::new(), system_identifier: 7, marker: Some("lab".into()) };
        (name(node), read)
    };
    lab.ends(Happened::Verified(Reading { nodes: [rows("p"), rows("s1"), rows("s2")].into(), ..Reading::default() }));
    assert_eq!(lab.model.first().verification.as_ref().map(|v| v.verdict.word()), Some("sound"));
    // A node that goes down is treated as having failed on its own.
    let mut lab = put_off("rejoin p");
    assert_eq!(lab.model.first().return_of(&name("p")), None);
    assert_eq!(replab::chaos::mend::next(lab.model.first(), 9_000), None, "and yet it isn't ordered twice");
    lab.state("p", NodeState::Exited(Some(1)));
    assert_eq!(lab.last_words(), "p went down by itself (exit code 1)");
    // Others aren't refused for its sake; its own turn comes with the sample.
    let mut lab = put_off("switchover p");
    lab.see("s1", Sample { timeline: 2, senders: vec![row("s2", "async", 1)], ..ruled("") });
    lab.see("s2", Sample { timeline: 2, ..standby(100) });
    assert!(runs(&lab.say("switchover s2"), |act| matches!(act, Act::Switchover { .. })), "{}", lab.last_words());
    lab.see("p", Sample { timeline: 2, ..standby(100) });
    assert!(lab.said("switchover p: `switchover s2` is under way"), "{}", lab.last_words());
}

/// Rejoining the stopped primary keeps the running one.
#[test]
fn of_two_primaries_the_one_that_runs_is_followed() {
    let mut lab = two_primaries();
    lab.act("heal s1 p");
    lab.act("stop s1");
    assert_eq!(lab.model.first().primary, Some(name("s1")), "it may be started again");
    let effects = lab.say("rejoin s1");
    assert_eq!(lab.model.first().primary, Some(name("p")), "{}", lab.last_words());
    let follows = |e: &Effect| matches!(e, Effect::Run(_, Act::Rejoin { source, node, .. }) if (source, node) == (&name("p"), &name("s1")));
    assert!(effects.iter().any(follows), "{effects:?}");
}

/// One that reads from both in turn goes to the freshest alone, whichever of them was named first.
#[test]
fn reads_move_to_the_freshest_standby() {
    let mut lab = Lab::live(2);
    let seen =
        |s1: u64| Sample { senders: vec![sender("s1", "async", s1, 10), sender("s2", "async", 100, 10)], ..ruled("") };
    lab.see("p", seen(90));
    lab.see("s1", standby(90));
    lab.see("s2", standby(100));
    for (route, nodes) in [("standbys", &["s1", "s2"][..]), ("freshest", &["s2"])] {
        lab.say(&format!("readers 2 at 10/s from {route}"));
        assert_eq!(lab.model.first().readers.orders.nodes, nodes.iter().map(|n| name(n)).collect::<Vec<_>>());
    }
}

/// Whoever chooses the command sees the steps that were taken for it.
#[test]
fn a_command_has_the_steps_that_came_of_it() {
    let mut lab = Lab::live(1);
    lab.say("kill s1");
    let asked = lab.model.shared.journal.written() - 1;
    let killed = ExactStep::Engine("docker kill replab-x-s1".to_owned());
    let (id, steps) = (OpId(lab.model.shared.next_op - 1), vec![killed.clone()]);
    lab.msg(Msg::Done(id, Outcome { result: Ok(Happened::Plain), steps }));
    assert_eq!(lab.model.shared.journal.steps_behind(asked), [killed]);
}

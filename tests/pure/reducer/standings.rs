//! What is said of a standby: idle, lagging, silent or disconnected.

use super::primary;
use crate::kit::by_hand::{Lab, name, sample, standby};
use replab::model::Lsn;
use replab::model::lab::messages::{Happened, Msg};
use replab::model::nodes::sample::{Look, NodeState, Observation, Role, Sample};
use replab::model::replication::status::Link;

#[test]
fn idle_is_not_lagging_whatever_replay_lag_says() {
    let lab = Lab::with(None);
    let rung = lab.model.first().ladder().into_iter().find(|r| r.name.as_str() == "s1").unwrap();
    assert_eq!((rung.behind, rung.lag_us, rung.idle), (Some(0), Some(0), true));
    assert_eq!(rung.link, Link::Connected("streaming".into()));
}

/// Writes from psql, the prompt or a lesson session aren't in the writer's pulse, but show in the WAL. A single jump may come from a checkpoint
/// or autovacuum.
#[test]
fn what_anybody_writes_is_not_idle() {
    let mut lab = Lab::with(None);
    let mut wal = 100;
    let mut after = |bytes: u64| {
        wal += bytes;
        let mut sample = primary("", &[("s1", "async", wal), ("s2", "async", wal)], 0);
        sample.wal = Lsn(wal);
        lab.wait_ms(250);
        lab.see("p", sample);
        assert_eq!(lab.model.first().writer.pulse.commits, 0);
        let rung = &lab.model.first().ladder()[0];
        assert_eq!(rung.behind, Some(0));
        rung.idle
    };
    assert_eq!([600, 1_000, 68_952, 600, 500].map(&mut after), [true; 5], "heartbeats, and a checkpoint among them");
    assert_eq!([3_000, 3_000, 50_000, 3_000].map(&mut after), [true, false, false, false]);
    assert_eq!([600, 600].map(&mut after), [true, true]);
}

/// A standby's own standby has what comes down the cascade.
#[test]
fn what_is_written_far_up_is_not_idle_below() {
    let mut lab = Lab::with(None);
    lab.say("follow s2 s1");
    lab.done(1, Ok(Happened::Plain));
    let mut s1 = standby(100);
    s1.senders = primary("", &[("s2", "async", 100)], 0).senders;
    lab.see("s1", s1);
    let idle = |lab: &Lab| lab.model.first().rung(lab.model.first().node(&name("s2")).unwrap()).idle;
    assert!(idle(&lab));
    for wal in [20_000, 40_000] {
        let mut sample = primary("", &[("s1", "async", 100)], 0);
        sample.wal = Lsn(wal);
        lab.see("p", sample);
    }
    assert!(!idle(&lab), "s1 stands still, but p doesn't");
}

#[test]
fn a_silent_standby_is_last_known_and_then_disconnected() {
    let mut lab = Lab::with(None);
    lab.wait_ms(2_000);
    let mut sample = primary("", &[("s1", "async", 60), ("s2", "async", 100)], 0);
    sample.senders[0].reply_age_us = Some(900_000);
    lab.see("p", sample);
    let link = |lab: &Lab| lab.model.first().ladder()[0].link.clone();
    assert!(matches!(link(&lab), Link::LastKnown { ms, .. } if ms >= 900));
    assert!(lab.said("s1 has not answered p for 0.9 s; PostgreSQL still calls it \"streaming\""));
    assert_eq!(lab.model.first().ladder()[0].lag_us, None, "a lag that isn't known is not shown");
    lab.see("p", primary("", &[("s2", "async", 100)], 0));
    assert_eq!(link(&lab), Link::Disconnected);
}

/// The heartbeat is written on the primary alone: behind a cut, and on a primary that was left behind, no standby has
/// anything to reply to, and that isn't silence.
#[test]
fn quiet_where_no_heartbeat_comes_is_not_silent() {
    let mut lab = Lab::with(None);
    lab.say("follow s2 s1");
    lab.done(1, Ok(Happened::Plain));
    lab.say("cut p s1");
    lab.done(2, Ok(Happened::Plain));
    lab.wait_ms(2_000);
    let quiet = |mut sample: Sample| {
        sample.senders[0].reply_age_us = Some(2_000_000);
        sample
    };
    lab.see("p", quiet(primary("", &[("s1", "async", 60)], 0)));
    let mut s1 = standby(100);
    s1.senders = quiet(primary("", &[("s2", "async", 100)], 0)).senders;
    lab.see("s1", s1);
    let links = |lab: &Lab| lab.model.first().ladder().into_iter().map(|r| r.link).collect::<Vec<_>>();
    assert!(matches!(links(&lab)[0], Link::LastKnown { .. }));
    assert_eq!(links(&lab)[1], Link::Connected("streaming".into()));

    let mut lab = Lab::with(None);
    lab.say("promote s2");
    lab.done(1, Ok(Happened::Promoted { timeline: 2, fork: None, names: String::new() }));
    lab.wait_ms(5_000);
    lab.see("p", quiet(primary("", &[("s1", "async", 100)], 0)));
    assert_eq!(links(&lab), [Link::Connected("streaming".into())]);
    assert!(!lab.said("has not answered"));
}

#[test]
fn a_port_that_another_program_took_is_told() {
    let mut lab = Lab::with(None);
    lab.msg(Msg::Observed(Observation::Node(name("s1"), Look::Moved { from: 15_001, to: 15_002 })));
    assert!(lab.said("another program has port 15001 of this machine: s1 listens on 15002 from now on"));
}

#[test]
fn a_firewall_that_appears_is_told_and_that_it_is_gone() {
    let mut lab = Lab::with(None);
    let mut look = |why: Option<&str>| {
        lab.msg(Msg::Observed(Observation::Node(name("s1"), Look::KeptAway(why.map(str::to_owned)))));
        lab.last_words()
    };
    assert_eq!(look(Some("a firewall drops what s1 sends")), "a firewall drops what s1 sends");
    assert_eq!(look(None), "connections of s1 reach this host again");
}

#[test]
fn what_is_known_of_a_dead_primary_stays_and_ages() {
    let mut lab = Lab::with(None);
    lab.say("kill p");
    lab.done(1, Ok(Happened::Plain));
    lab.wait_ms(3_000);
    assert!(matches!(lab.model.first().ladder()[0].link, Link::LastKnown { ms, .. } if ms >= 3_000));
    assert!(lab.model.first().rule_in_words().contains("p is down"));
    assert!(!lab.said("has not answered"), "the standbys are well");
    // s1 was connected and knows that it isn't any more; s2 still takes itself to be.
    lab.see("s1", sample(Role::Standby, 100));
    lab.see("s2", standby(100));
    let links: Vec<Link> = lab.model.first().ladder().into_iter().map(|rung| rung.link).collect();
    assert!(matches!(links[..], [Link::Disconnected, Link::LastKnown { .. }]), "{links:?}");
    assert!(!lab.said("not connected to p any more"), "that p is dead is said");
    // Whatever becomes of them later, and whatever s2 had noticed.
    lab.state("s1", NodeState::Frozen);
    assert_eq!(lab.model.first().ladder()[0].link, Link::Disconnected);
    lab.state("s1", NodeState::Exited(Some(0)));
    lab.state("s2", NodeState::Exited(Some(0)));
    let links: Vec<Link> = lab.model.first().ladder().into_iter().map(|rung| rung.link).collect();
    assert_eq!(links, [Link::Disconnected, Link::Disconnected], "two dead servers have no connection");
}

/// A throttle delays a standby's confirmations, so an outstanding one doesn't mean silence.
#[test]
fn throttled_is_not_silent() {
    let mut lab = Lab::with(None);
    lab.wait_ms(2_000);
    let mut owes = primary("", &[("s1", "async", 60), ("s2", "async", 100)], 0);
    owes.senders[0].reply_age_us = Some(2_000_000);
    for (command, silent) in [("throttle p s1 50kB/s", false), ("heal p s1", true)] {
        lab.say(command);
        lab.done(lab.model.shared.next_op - 1, Ok(Happened::Plain));
        lab.see("p", owes.clone());
        assert_eq!(matches!(lab.model.first().ladder()[0].link, Link::LastKnown { .. }), silent, "{command}");
    }
}

//! The reported status of a standby: idle, lagging, silent or disconnected.

use insta::assert_snapshot;
use replab_cluster::journal::EntryKind;
use replab_cluster::replication::status::LinkStatus;
use replab_data::Lsn;
use replab_data::nodes::sample::{NodeObservation, NodeState, Observation, Role, Sample};
use replab_data::outcome::OpOutput;
use replab_data::tone::Tone;
use replab_lab::messages::Msg;

use super::primary;
use crate::support::journal::HasJournal as _;
use crate::support::simulated::{Lab, journals, name, sample, standby};

#[test]
fn idle_is_not_lagging_whatever_replay_lag_says() {
    let lab = Lab::with(None);
    let status = lab
        .model
        .first_group()
        .replication_status()
        .into_iter()
        .find(|r| r.name.as_str() == "s1")
        .unwrap();
    assert_eq!((status.behind, status.lag_us, status.idle), (Some(0), Some(0), true));
    assert_eq!(status.link, LinkStatus::Connected("streaming".into()));
}

/// Writes from psql, the prompt or a lesson session aren't in the writer's pulse, but show in the WAL. A single jump
/// may come from a checkpoint or autovacuum.
#[test]
fn external_writes_are_not_idle() {
    let mut lab = Lab::with(None);
    let mut wal = 100;
    let mut after = |bytes: u64| {
        wal += bytes;
        let mut sample = primary("", &[("s1", "async", wal), ("s2", "async", wal)], 0);
        sample.wal = Lsn(wal);
        lab.wait_ms(250);
        lab.observe("p", sample);
        assert_eq!(lab.model.first_group().writer.pulse.commits, 0);
        let status = &lab.model.first_group().replication_status()[0];
        assert_eq!(status.behind, Some(0));
        status.idle
    };

    assert_eq!(
        [600, 1_000, 68_952, 600, 500].map(&mut after),
        [true; 5],
        "heartbeats, and a checkpoint among them"
    );

    assert_eq!(
        [3_000, 3_000, 50_000, 3_000].map(&mut after),
        [true, false, false, false]
    );
    assert_eq!([600, 600].map(&mut after), [true, true]);
}

/// A standby's own standby has what comes down the cascade.
#[test]
fn upstream_writes_are_not_idle_down_the_cascade() {
    let mut lab = Lab::with(None);
    lab.command("follow s2 s1");
    lab.done(1, Ok(OpOutput::Plain));
    let mut s1 = standby(100);
    s1.senders = primary("", &[("s2", "async", 100)], 0).senders;
    lab.observe("s1", s1);
    let idle = |lab: &Lab| {
        lab.model
            .first_group()
            .standby_status(lab.model.first_group().node(&name("s2")).unwrap())
            .idle
    };
    assert!(idle(&lab));
    for wal in [20_000, 40_000] {
        let mut sample = primary("", &[("s1", "async", 100)], 0);
        sample.wal = Lsn(wal);
        lab.observe("p", sample);
    }

    assert!(!idle(&lab), "s1 stands still, but p doesn't");
}

#[test]
fn a_silent_standby_is_last_known_and_then_disconnected() {
    let mut lab = Lab::with(None);
    lab.wait_ms(2_000);
    let mut sample = primary("", &[("s1", "async", 60), ("s2", "async", 100)], 0);
    sample.senders[0].reply_age_us = Some(900_000);
    lab.observe("p", sample);
    let link = |lab: &Lab| lab.model.first_group().replication_status()[0].link.clone();
    assert!(matches!(link(&lab), LinkStatus::LastKnown { ms, .. } if ms >= 900));
    assert!(lab.has(EntryKind::LinkState(name("s1")), Tone::Warn));
    assert_eq!(
        lab.model.first_group().replication_status()[0].lag_us,
        None,
        "a lag that isn't known is not shown"
    );
    lab.observe("p", primary("", &[("s2", "async", 100)], 0));
    assert_eq!(link(&lab), LinkStatus::Disconnected);
    assert_snapshot!(journals());
}

/// The heartbeat is written on the primary alone: behind a cut, and on a primary that was left behind, no standby has
/// anything to reply to, and that isn't silence.
#[test]
fn standby_without_heartbeats_is_not_silent() {
    let mut lab = Lab::with(None);
    lab.command("follow s2 s1");
    lab.done(1, Ok(OpOutput::Plain));
    lab.command("cut p s1");
    lab.done(2, Ok(OpOutput::Plain));
    lab.wait_ms(2_000);
    let quiet = |mut sample: Sample| {
        sample.senders[0].reply_age_us = Some(2_000_000);
        sample
    };
    lab.observe("p", quiet(primary("", &[("s1", "async", 60)], 0)));
    let mut s1 = standby(100);
    s1.senders = quiet(primary("", &[("s2", "async", 100)], 0)).senders;
    lab.observe("s1", s1);
    let links = |lab: &Lab| {
        lab.model
            .first_group()
            .replication_status()
            .into_iter()
            .map(|r| r.link)
            .collect::<Vec<_>>()
    };
    assert!(matches!(links(&lab)[0], LinkStatus::LastKnown { .. }));
    assert_eq!(links(&lab)[1], LinkStatus::Connected("streaming".into()));

    let mut lab = Lab::with(None);
    lab.command("promote s2");
    lab.done(
        1,
        Ok(OpOutput::Promoted {
            timeline: 2,
            fork: None,
            names: String::new(),
        }),
    );
    lab.wait_ms(5_000);
    lab.observe("p", quiet(primary("", &[("s1", "async", 100)], 0)));
    assert_eq!(links(&lab), [LinkStatus::Connected("streaming".into())]);
    assert!(!lab.has(EntryKind::LinkState(name("s1")), Tone::Warn));
}

#[test]
fn port_taken_by_another_program_is_reported() {
    let mut lab = Lab::with(None);
    lab.msg(Msg::Observed(Observation::Node(
        name("s1"),
        NodeObservation::PortChanged {
            from: 15_001,
            to: 15_002,
        },
    )));
    assert!(lab.has(EntryKind::PortChanged(name("s1")), Tone::Warn));
    assert_snapshot!(journals());
}

#[test]
fn firewall_is_reported_when_it_appears_and_disappears() {
    let mut lab = Lab::with(None);
    for why in [Some("a firewall drops what s1 sends"), None] {
        lab.msg(Msg::Observed(Observation::Node(
            name("s1"),
            NodeObservation::HostUnreachable(why.map(str::to_owned)),
        )));
    }
    assert_eq!(lab.tones(&EntryKind::HostReachability), [Tone::Warn, Tone::Good]);
    assert_snapshot!(journals());
}

#[test]
fn a_standbys_silence_keeps_counting_when_the_primary_dies() {
    let mut lab = Lab::with(None);
    let mut sample = primary("", &[("s1", "async", 60), ("s2", "async", 100)], 0);
    sample.senders[0].reply_age_us = Some(6_000_000);
    lab.observe("p", sample);
    lab.command("kill p");
    lab.done(1, Ok(OpOutput::Plain));
    lab.wait_ms(4_000);

    let link = &lab.model.first_group().replication_status()[0].link;
    assert!(
        matches!(link, LinkStatus::LastKnown { ms: 10_000..11_000, .. }),
        "{link:?}"
    );
}

#[test]
fn dead_primarys_last_sample_is_kept_and_ages() {
    let mut lab = Lab::with(None);
    lab.command("kill p");
    lab.done(1, Ok(OpOutput::Plain));
    lab.wait_ms(3_000);
    assert!(
        matches!(lab.model.first_group().replication_status()[0].link, LinkStatus::LastKnown { ms, .. } if ms >= 3_000)
    );
    assert!(lab.model.first_group().describe_rule().text.contains("p is down"));
    assert_eq!(lab.count(&EntryKind::LinkState(name("s1"))), 0, "the standbys are well");

    // s1 was connected and knows that it isn't any more; s2 still takes itself to be.
    lab.observe("s1", sample(Role::Standby, 100));
    lab.observe("s2", standby(100));
    let links: Vec<LinkStatus> = lab
        .model
        .first_group()
        .replication_status()
        .into_iter()
        .map(|status| status.link)
        .collect();

    assert!(
        matches!(links[..], [LinkStatus::Disconnected, LinkStatus::LastKnown { .. }]),
        "{links:?}"
    );
    assert_eq!(
        lab.count(&EntryKind::LinkState(name("s1"))),
        0,
        "p's death is reported instead"
    );

    // Whatever becomes of them later, and whatever s2 had noticed.
    lab.state("s1", NodeState::Frozen);
    assert_eq!(
        lab.model.first_group().replication_status()[0].link,
        LinkStatus::Disconnected
    );
    lab.state("s1", NodeState::Exited(Some(0)));
    lab.state("s2", NodeState::Exited(Some(0)));
    let links: Vec<LinkStatus> = lab
        .model
        .first_group()
        .replication_status()
        .into_iter()
        .map(|status| status.link)
        .collect();

    assert_eq!(
        links,
        [LinkStatus::Disconnected, LinkStatus::Disconnected],
        "two dead servers have no connection"
    );
}

/// A throttle delays a standby's confirmations, so an outstanding one doesn't mean silence.
#[test]
fn throttled_is_not_silent() {
    let mut lab = Lab::with(None);
    lab.wait_ms(2_000);
    let mut owes = primary("", &[("s1", "async", 60), ("s2", "async", 100)], 0);
    owes.senders[0].reply_age_us = Some(2_000_000);
    for (command, silent) in [("throttle p s1 50kB/s", false), ("heal p s1", true)] {
        lab.command(command);
        lab.done(lab.model.shared.next_op - 1, Ok(OpOutput::Plain));
        lab.observe("p", owes.clone());
        assert_eq!(
            matches!(
                lab.model.first_group().replication_status()[0].link,
                LinkStatus::LastKnown { .. }
            ),
            silent,
            "{command}"
        );
    }
}

/// A standby replies only once a whole message has arrived, which a throttle can delay beyond its status interval.
#[test]
fn throttled_standby_is_silent_only_if_it_is_not_receiving() {
    for (is_responding, is_silent) in [(true, false), (false, true)] {
        let mut lab = Lab::with(None);
        lab.command_ok("throttle p s1 10kB/s");
        if !is_responding {
            let unreachable = NodeObservation::Unreachable("no answer".into());
            lab.msg(Msg::Observed(Observation::Node(name("s1"), unreachable)));
        }

        let mut overdue = primary("", &[("s1", "async", 60), ("s2", "async", 100)], 0);
        overdue.senders[0].reply_age_us = Some(13_000_000);
        lab.observe("p", overdue);
        let link = lab.model.first_group().replication_status().remove(0).link;
        assert_eq!(matches!(link, LinkStatus::LastKnown { .. }), is_silent);
    }
}

/// A sample that began before the promotion can arrive after it, and on a busy machine the next one may fail.
#[test]
fn a_promoted_node_stays_a_primary_while_it_does_not_answer() {
    let mut lab = Lab::with(None);
    lab.wait_ms(1_000);
    lab.command("promote s1");
    let promoted = OpOutput::Promoted {
        timeline: 2,
        fork: None,
        names: String::new(),
    };
    lab.done(1, Ok(promoted));
    let late_sample = Sample {
        took_us: 500_000,
        ..standby(100)
    };
    lab.observe("s1", late_sample);
    let failure = NodeObservation::Unreachable("no answer".into());
    lab.msg(Msg::Observed(Observation::Node(name("s1"), failure)));

    let model = lab.model.first_group();
    assert!(model.is_just_promoted(model.node(&name("s1")).unwrap()));
    assert_eq!(model.split_brain_primaries(), Some(vec![&name("s1"), &name("p")]));
}

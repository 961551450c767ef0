//! Delayed standbys and recovery targets: how they are shown, elected and healed.

use insta::assert_snapshot;
use replab_cluster::Fault;
use replab_cluster::journal::EntryKind;
use replab_data::nodes::recovery::RecoveryTarget;
use replab_data::nodes::setup::{Peer, Setup, Source};
use replab_data::tone::Tone;

use super::*;
use crate::support::journal::HasJournal as _;
use crate::support::simulated::journals;
use crate::ui::screens::{picture, view};

#[derive(Clone, Copy, Debug)]
enum Kind {
    Plain,
    Delayed,
    /// Paused at its recovery target, at position 50.
    AtTarget,
}

fn observe_standby(lab: &mut Lab, node: &str, kind: Kind, wal: u64) {
    let peer = Peer {
        is_direct: false,
        address: "p:5432".into(),
        node: Some(name("p")),
    };
    let source = Some(Source {
        user: None,
        peer,
        application_name: node.into(),
        slot: None,
    });

    let mut setup = Setup {
        source,
        ..Setup::default()
    };
    let mut sample = standby(wal);
    match kind {
        Kind::Plain => {}
        Kind::Delayed => (setup.apply_delay_ms, sample.replayed) = (Some(3_600_000), Some(Lsn(50))),
        Kind::AtTarget => {
            let setting = "recovery_target_name".into();
            let value = "here".into();
            setup.recovery_target = Some(RecoveryTarget {
                setting,
                value,
                action: "pause".into(),
            });
            (sample.replay_paused, sample.replayed) = (true, Some(Lsn(50)));
        }
    }

    lab.observe(
        node,
        Sample {
            setup: Some(setup),
            ..sample
        },
    );
}

fn log(lab: &mut Lab, node: &str, text: &str) {
    let lines = vec![LogLine::new("LOG", text)];
    lab.msg(Msg::Observed(Observation::Node(
        name(node),
        NodeObservation::Log(lines),
    )));
}

/// The lab after a failover's poll, and the standby that it promotes.
fn elect(rule: &str, command: &str, standbys: [(Kind, u64); 2]) -> (Lab, Option<String>) {
    let mut lab = Lab::with(None);
    lab.observe_both(rule);
    let all = ["s1", "s2"].into_iter().zip(standbys);
    all.clone()
        .for_each(|(node, (kind, wal))| observe_standby(&mut lab, node, kind, wal));
    lab.command_ok("kill p");
    lab.command(command);
    let effects = lab.complete_last(OpOutput::StandbysPolled(
        all.map(|(node, (_, wal))| answer(node, wal)).collect(),
    ));
    let promoted = |action: &Action| {
        if let Action::Failover { node, .. } = action {
            Some(node.to_string())
        } else {
            None
        }
    };
    let elected = actions(&effects).into_iter().find_map(promoted);
    (lab, elected)
}

#[test]
fn election_prefers_an_undelayed_standby_only_among_equals() {
    use Kind::{AtTarget, Delayed, Plain};
    for (rule, command, standbys, expected) in [
        ("", "failover", [(Delayed, 100), (Plain, 100)], Some("s2")),
        ("FIRST 1 (s1)", "failover", [(Delayed, 100), (Plain, 100)], Some("s2")),
        ("", "failover", [(Delayed, 100), (Plain, 99)], Some("s1")),
        ("", "failover", [(Delayed, 100), (Delayed, 100)], Some("s1")),
        ("", "failover", [(AtTarget, 100), (Plain, 100)], Some("s2")),
        ("FIRST 1 (s1)", "failover", [(AtTarget, 100), (Plain, 99)], None),
        (
            "FIRST 1 (s1)",
            "failover allow-loss",
            [(AtTarget, 100), (Plain, 99)],
            Some("s2"),
        ),
        (
            "FIRST 1 (s1)",
            "failover allow-loss",
            [(AtTarget, 100), (Plain, 40)],
            Some("s1"),
        ),
    ] {
        let (lab, elected) = elect(rule, command, standbys);
        assert_eq!(elected.as_deref(), expected, "{rule} {command} {standbys:?}");
        let risk = &lab.model.first_group().group.handovers[0].loss_risk;
        assert_eq!(risk.is_some(), command.ends_with("allow-loss"), "{standbys:?}");
    }
    assert_snapshot!(journals());
}

#[test]
fn heal_never_resumes_a_standby_with_a_recovery_target() {
    let mut lab = Lab::with(None);
    for _ in 0..2 {
        lab.observe("p", primary("", &[("s1", "async", 50), ("s2", "async", 100)], 0));
        observe_standby(&mut lab, "s1", Kind::AtTarget, 100);
    }

    assert_eq!(
        lab.model.first_group().faults(),
        [Fault::ReplayPaused(name("s1"))],
        "its log has not arrived yet"
    );
    assert!(actions(&lab.command("heal")).is_empty());
    log(&mut lab, "s1", "pausing at the end of recovery");
    assert_eq!(lab.model.first_group().faults(), [Fault::AtRecoveryTarget(name("s1"))]);
    assert!(actions(&lab.command("heal")).is_empty());
    assert_eq!(lab.count(&EntryKind::NotHealed), 2);
    log(&mut lab, "s1", "starting PostgreSQL 18.1");
    assert!(!lab.model.first_group().nodes[1].is_at_recovery_target());
}

#[test]
fn heal_does_not_start_a_standby_that_would_promote_itself() {
    let mut lab = Lab::with(None);
    for command in [
        "stop s1",
        "stop s2",
        "file s1 postgresql.conf recovery_target_action = promote",
    ] {
        lab.command_ok(command);
    }

    let effects = lab.command("heal");
    assert!(
        matches!(actions(&effects)[..], [Action::Power(_, node)] if *node == name("s2")),
        "{effects:?}"
    );
}

#[test]
fn delay_and_recovery_target_are_shown() {
    let mut lab = Lab::with(None);
    observe_standby(&mut lab, "s1", Kind::Delayed, 100);
    observe_standby(&mut lab, "s2", Kind::AtTarget, 100);
    log(&mut lab, "s2", "pausing at the end of recovery");
    for size in [(80, 24), (160, 45)] {
        let drawn = picture(&lab.model, &view(), size);
        for part in ["delayed", "at target", "s2 is paused at its recovery target"] {
            assert!(drawn.contains(part), "{part} is not in\n{drawn}");
        }
    }
}

#[test]
fn shutdown_at_the_recovery_target_is_not_blamed_on_a_person() {
    let mut lab = Lab::with(None);
    observe_standby(&mut lab, "s1", Kind::Plain, 100);
    lab.state("s1", NodeState::Exited(Some(0)));
    log(&mut lab, "s1", "shutdown at recovery target");
    lab.wait_ms(2_000);
    assert_eq!(lab.tones(&EntryKind::Exited(name("s1"))), [Tone::Warn]);
    assert_snapshot!(journals());
}

#[test]
fn promotion_of_a_delayed_standby_warns_that_it_replays_everything() {
    let mut lab = Lab::with(None);
    observe_standby(&mut lab, "s1", Kind::Delayed, 100);
    lab.command("promote s1");
    assert!(lab.has(EntryKind::StandbyAhead, Tone::Warn));
    assert_snapshot!(journals());
}

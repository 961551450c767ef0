//! Who paused replay: the user, or PostgreSQL because a setting is lower than on the primary.

use insta::assert_snapshot;
use replab_cluster::Fault;
use replab_cluster::journal::EntryKind;
use replab_data::tone::Tone;

use super::*;
use crate::support::journal::{HasJournal as _, failure_of, refusal_of};
use crate::support::simulated::journals;

const LIMITS: [u64; 5] = [150, 40, 40, 0, 64];

fn limited(sample: Sample, max_connections: u64, paused: bool) -> Sample {
    let mut limits = LIMITS;
    limits[0] = max_connections;
    Sample {
        limits: Some(limits),
        replay_paused: paused,
        ..sample
    }
}

fn observe(lab: &mut Lab, p: u64, s1: u64, paused: bool) {
    lab.observe(
        "p",
        limited(primary("", &[("s1", "async", 100), ("s2", "async", 100)], 0), p, false),
    );
    lab.observe("s1", limited(standby(100), s1, paused));
}

fn logged(lab: &mut Lab, severity: &str, text: &str) {
    let detail = "max_connections = 150 is a lower setting than on the primary server, where its value was 300.";
    let line = |severity: &str, text: &str| LogLine::new(severity, text);
    let lines = vec![line(severity, text), line("DETAIL", detail)];
    lab.msg(Msg::Observed(Observation::Node(
        name("s1"),
        NodeObservation::Log(lines),
    )));
}

fn stopped() -> Fault {
    Fault::ReplayStopped(name("s1"), "max_connections 150 < 300 on p".into())
}

fn raises(effects: &[Effect]) -> bool {
    let settings = vec![("max_connections".to_owned(), 300)];
    matches!(effects, [Effect::Run(_, action)] if *action == Action::Raise { node: name("s1"), settings })
}

#[test]
fn pause_without_a_low_setting_is_manual() {
    let mut lab = Lab::with(None);
    observe(&mut lab, 150, 150, true);
    assert!(
        lab.model.first_group().faults().is_empty(),
        "PostgreSQL's own line in the log may not have arrived yet"
    );
    observe(&mut lab, 150, 150, true);
    assert_eq!(lab.model.first_group().faults(), [Fault::ReplayPaused(name("s1"))]);

    // p has more now; what s1 has not replayed pauses nothing.
    observe(&mut lab, 300, 150, true);
    assert_eq!(lab.model.first_group().faults(), [Fault::ReplayPaused(name("s1"))]);
    assert!(raises(&lab.command("heal")), "resumed, it would stop again");
}

#[test]
fn automatic_pause_is_detected_from_log_or_settings() {
    let mut lab = Lab::with(None);
    observe(&mut lab, 150, 150, true);
    logged(
        &mut lab,
        "WARNING",
        "hot standby is not possible because of insufficient parameter settings",
    );
    assert_eq!(lab.model.first_group().faults(), [stopped()]);
    assert!(lab.has(EntryKind::SettingBelowPrimary(name("s1")), Tone::Bad));
    assert!(lab.command("replay resume s1").is_empty() && lab.last_kind() == refusal_of("replay resume s1"));
    assert!(lab.command("promote s1").is_empty() && lab.last_kind() == refusal_of("promote s1"));
    assert!(raises(&lab.command("heal")));
    observe(&mut lab, 300, 300, false);
    assert!(
        lab.model.first_group().faults().is_empty()
            && lab
                .model
                .first_group()
                .setting_shortfalls(lab.model.first_group().node(&name("s1")).unwrap())
                .is_empty()
    );

    let mut lab = Lab::with(None);
    observe(&mut lab, 150, 150, false);
    observe(&mut lab, 300, 150, true);
    assert_eq!(lab.model.first_group().faults(), [stopped()]);
    assert_snapshot!(journals());
}

#[test]
fn a_standby_that_shuts_down_for_a_setting_is_raised_by_heal() {
    let mut lab = Lab::with(None);
    observe(&mut lab, 150, 150, false);
    logged(
        &mut lab,
        "FATAL",
        "recovery aborted because of insufficient parameter settings",
    );

    lab.msg(Msg::Observed(Observation::Node(
        name("s1"),
        NodeObservation::State(NodeState::Exited(Some(1))),
    )));
    assert!(lab.has(EntryKind::SettingBelowPrimary(name("s1")), Tone::Bad));
    assert!(raises(&lab.command("heal")));
    assert_snapshot!(journals());
}

/// It would wait half a minute for a promotion that PostgreSQL refuses.
#[test]
fn failover_skips_a_standby_that_stopped_replaying() {
    let mut lab = Lab::with(None);
    observe(&mut lab, 150, 150, true);
    logged(
        &mut lab,
        "WARNING",
        "hot standby is not possible because of insufficient parameter settings",
    );
    lab.command("kill p");
    lab.done(1, Ok(OpOutput::Plain));
    lab.command("failover");
    let effects = lab.done(
        2,
        Ok(OpOutput::StandbysPolled(vec![answer("s1", 100), answer("s2", 90)])),
    );
    assert!(
        !actions(&effects)
            .iter()
            .any(|action| matches!(action, Action::Failover { .. })),
        "{effects:?}"
    );

    assert!(lab.has(failure_of("failover"), Tone::Bad));
    assert_snapshot!(journals());
}

/// s2 has replayed what p, which is gone, had when it logged that: today's primary has another value.
#[test]
fn low_setting_is_reported_with_the_server_that_had_more() {
    let mut lab = Lab::with(None);
    observe(&mut lab, 300, 150, false);
    lab.command("kill p");
    lab.done(1, Ok(OpOutput::Plain));
    lab.command("promote s2");
    lab.done(
        2,
        Ok(OpOutput::Promoted {
            timeline: 2,
            fork: Some(Lsn(100)),
            names: String::new(),
        }),
    );

    lab.observe(
        "s2",
        limited(
            Sample {
                timeline: 2,
                ..primary("", &[], 0)
            },
            150,
            false,
        ),
    );
    lab.command("follow s1 s2");
    lab.done(3, Ok(OpOutput::Plain));
    logged(
        &mut lab,
        "WARNING",
        "hot standby is not possible because of insufficient parameter settings",
    );

    assert!(lab.has(EntryKind::SettingBelowPrimary(name("s1")), Tone::Bad));

    lab.observe(
        "s1",
        limited(
            Sample {
                timeline: 2,
                ..standby(100)
            },
            150,
            true,
        ),
    );
    assert_eq!(lab.model.first_group().faults(), [Fault::Down(name("p")), stopped()]);

    // Logged while p was the primary, and still reported afterwards.
    let mut lab = Lab::with(None);
    observe(&mut lab, 300, 150, true);
    logged(
        &mut lab,
        "WARNING",
        "hot standby is not possible because of insufficient parameter settings",
    );
    lab.command("kill p");
    lab.done(1, Ok(OpOutput::Plain));
    lab.command("promote s2");
    lab.done(
        2,
        Ok(OpOutput::Promoted {
            timeline: 2,
            fork: Some(Lsn(100)),
            names: String::new(),
        }),
    );

    lab.observe(
        "s2",
        limited(
            Sample {
                timeline: 2,
                ..primary("", &[], 0)
            },
            150,
            false,
        ),
    );
    lab.command("follow s1 s2");
    lab.done(3, Ok(OpOutput::Plain));
    assert_eq!(lab.model.first_group().faults(), [Fault::Down(name("p")), stopped()]);
    assert_snapshot!(journals());
}

/// p starts with a higher value than s1, and its first sample is late, so the cause of the pause is still unknown.
#[test]
fn pause_during_primary_startup_is_not_yet_attributed() {
    let mut lab = Lab::with(None);
    observe(&mut lab, 150, 150, false);
    lab.command("stop p");
    lab.done(1, Ok(OpOutput::Plain));
    lab.msg(Msg::Observed(Observation::Node(
        name("p"),
        NodeObservation::Unreachable("connection refused".into()),
    )));
    lab.command("start p");
    lab.done(2, Ok(OpOutput::Plain));
    for _ in 0..3 {
        lab.observe("s1", limited(standby(100), 150, true));
        assert_eq!(lab.model.first_group().faults(), []);
    }

    observe(&mut lab, 300, 150, true);
    assert_eq!(lab.model.first_group().faults(), [stopped()]);
}

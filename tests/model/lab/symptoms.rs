//! Symptoms that no error announces: when each begins to count, and what a warning changes.

use insta::assert_snapshot;
use replab_cluster::command::WhyCommand;
use replab_cluster::symptom::Symptom;
use replab_data::archive::{ArchiveMode, ArchiverSample};
use replab_data::nodes::inspection::{Inspection, Session, Wait, WaitKind, XminHolder};
use replab_data::nodes::sample::{LockWait, SlotRow, WaitingCommit};
use replab_data::nodes::setup::{SampledSubscription, Setup};
use replab_data::work::writer::{InFlight, WriterPulse};
use replab_report::Report;
use replab_ui::windows::why::WhyWindow;

use super::by_hand::{following, lab};
use super::slots::slot;
use super::*;
use crate::support::journal::finding;
use crate::support::screen::{picture, view};
use crate::support::simulated::waiting;

const MB: u64 = 1024 * 1024;

impl Lab {
    /// The state and the cause of each problem and warning of a node.
    fn findings(&self, node: &str) -> Vec<String> {
        let nodes = self.model.status().nodes;
        let status = nodes.iter().find(|status| status.name == name(node)).unwrap();
        status
            .findings()
            .map(|found| format!("{}: {}", found.state, found.cause))
            .collect()
    }

    fn inspect(&mut self, node: &str, inspection: Inspection) {
        self.msg(Msg::Observed(Observation::Node(
            name(node),
            NodeObservation::Inspected(Box::new(inspection)),
        )));
    }

    /// Samples p at `end`, s2 at the same position, and s1 at `replayed`, a quarter of a second later.
    fn sample_positions(&mut self, end: u64, replayed: u64) {
        self.wait_ms(250);
        let senders = [("s1", "async", replayed), ("s2", "async", end)];
        self.observe(
            "p",
            Sample {
                wal: Lsn(end),
                ..primary("", &senders, 0)
            },
        );
        self.observe("s1", following("p", "s1", replayed));
        self.observe("s2", following("p", "s2", end));
    }
}

fn healthy_primary() -> Sample {
    primary("", &[("s1", "async", 100), ("s2", "async", 100)], 0)
}

fn lab_with_unused_slot() -> Lab {
    let mut lab = lab("", ["s1", "s2"]);
    let slots = vec![slot("old_feed", "reserved", 20 << 20)];
    lab.observe(
        "p",
        Sample {
            slots,
            ..healthy_primary()
        },
    );
    lab.settle();
    lab
}

#[test]
fn warning_is_shown_everywhere_and_leaves_the_lab_healthy() {
    let mut lab = lab_with_unused_slot();
    let status = lab.model.status();
    assert!(status.healthy && status.nodes[0].healthy && status.nodes[0].problems.is_empty());
    assert_eq!(lab.findings("p"), ["slot keeps wal: slot-inactive"]);

    let warning = &status.nodes[0].warnings[0];
    assert!(warning.fix.is_empty() && !warning.inspect.is_empty());
    assert_eq!(lab.badges(), [warning.summary.as_str()]);
    assert_eq!(Report::from_lab(&lab.model).status, status.nodes[..1]);
    lab.command("why p");
    assert!(lab.mentions_in(&result_of("why p"), &warning.explanation));

    let mut view = view();
    view.windows.push(Box::new(WhyWindow::new(WhyCommand::Cluster)));
    for (width, height) in [(80, 24), (160, 45)] {
        assert_snapshot!(
            format!("warning_{width}x{height}"),
            picture(&lab.model, &view, (width, height))
        );
    }

    lab.observe("p", healthy_primary());
    lab.settle();
    assert_eq!(
        lab.tones(&finding("p", Symptom::SlotKeepsWal)),
        [Tone::Warn, Tone::Good]
    );
    assert_snapshot!(journals());
}

#[test]
fn task_hides_warnings_from_the_header_and_the_report() {
    let mut lab = lab_with_unused_slot();
    let lesson = "[[step]]\ntask = \"Free the disk\"\ngoal = [\"acked >= 9\"]";
    lab.model.set_lesson(Some(
        crate::support::lesson_lab::Lab::live(lesson, true).script().clone(),
    ));
    assert!(lab.badges().is_empty() && Report::from_lab(&lab.model).status.is_empty());
}

#[test]
fn slot_that_gets_worse_is_not_reported_as_resolved() {
    let mut lab = lab_with_unused_slot();
    let slots: Vec<SlotRow> = vec![slot("old_feed", "lost", 0)];
    lab.observe(
        "p",
        Sample {
            slots,
            ..healthy_primary()
        },
    );
    lab.settle();
    assert_eq!(lab.tones(&finding("p", Symptom::SlotKeepsWal)), [Tone::Warn]);
}

#[test]
fn lag_counts_by_its_size_or_its_duration() {
    // The primary writes so many bytes between two samples, and s1 is so many samples behind.
    for (bytes, samples_behind, is_behind) in [(MB, 4, false), (8 * MB, 4, true), (4_096, 30, false), (4_096, 50, true)]
    {
        let mut lab = lab("", ["s1", "s2"]);
        for step in 0..80 {
            lab.sample_positions(100 + (step + samples_behind) * bytes, 100 + step * bytes);
        }

        let expected = &["behind: unknown"][..usize::from(is_behind)];
        assert_eq!(lab.findings("s1"), expected, "{bytes} bytes, {samples_behind} samples");
        assert_eq!(lab.count_findings("s1"), expected.len());
        assert_eq!(lab.model.status().nodes[1].lag_bytes, Some(samples_behind * bytes));
    }
}

#[test]
fn quiet_primary_is_no_lag_even_in_the_middle_of_a_record() {
    let mut lab = lab("", ["s1", "s2"]);
    lab.command("heartbeat off");
    for _ in 0..80 {
        lab.sample_positions(5_000, 100);
    }
    assert_eq!(lab.findings("s1"), [""; 0]);
}

#[test]
fn only_a_commit_that_keeps_waiting_is_a_problem() {
    type Commit = fn(i64) -> WaitingCommit;
    let cases: [(&str, Commit, bool); 3] = [
        ("one commit", |step| waiting(1, step * 250), true),
        ("one client's quick commits", |_| waiting(1, 2), false),
        (
            "the ends of long statements",
            |step| waiting(step as i32, 60_000),
            false,
        ),
    ];
    for (case, commit, is_stuck) in cases {
        let rule = "ANY 1 (s1, s2)";
        let mut lab = lab(rule, ["s1", "s2"]);
        for step in 0..16 {
            lab.wait_ms(250);
            let mut sample = primary(rule, &[("s1", "quorum", 100), ("s2", "quorum", 100)], 0);
            sample.waiting = vec![commit(step)];
            lab.observe("p", sample);
        }
        assert_eq!(
            lab.findings("p"),
            ["commits wait: synchronous-rule"][..usize::from(is_stuck)],
            "{case}"
        );
    }
}

#[test]
fn rule_that_nobody_meets_is_a_warning_while_nobody_commits() {
    let mut lab = lab("FIRST 1 (s3)", ["s1", "s2"]);
    lab.settle();
    assert_eq!(lab.findings("p"), ["commits would wait: synchronous-rule"]);
}

#[test]
fn only_an_xmin_that_stands_still_holds_back_vacuum() {
    // Feedback arrives every so many inspections.
    for (period, is_held) in [(5, false), (100, true)] {
        let mut lab = lab("", ["s1", "s2"]);
        for step in 0..20 {
            let holder = XminHolder {
                slot: Some("s1".to_owned()),
                application: Some("s1".to_owned()),
                xmin: 700 + step / period,
                age: 5_000,
                is_catalog_xmin: false,
            };
            lab.observe("p", healthy_primary());
            lab.inspect(
                "p",
                Inspection {
                    xmin_holders: vec![holder],
                    ..Inspection::default()
                },
            );
            lab.wait_ms(0);
            lab.wait_ms(2_000);
        }
        assert_eq!(lab.count(&finding("p", Symptom::HoldsVacuum)), usize::from(is_held));
    }
    assert_snapshot!(journals());
}

#[test]
fn wait_of_an_earlier_run_explains_nothing() {
    let mut lab = lab("", ["s1", "s2"]);
    let stall = |lab: &mut Lab| {
        for _ in 0..20 {
            lab.wait_ms(250);
            lab.observe(
                "s1",
                Sample {
                    replayed: Some(Lsn(50)),
                    ..following("p", "s1", 100)
                },
            );
        }
    };
    let conflict = Wait {
        pid: 7,
        process: "startup".to_owned(),
        application: String::new(),
        kind: WaitKind::SnapshotConflict,
        event: "RecoveryConflictSnapshot".to_owned(),
        blocker: Some(Session {
            pid: 42,
            query: "SELECT report()".to_owned(),
            open_s: 9,
            is_committing: false,
        }),
        setting: Some("max_standby_streaming_delay = -1".to_owned()),
    };
    lab.inspect(
        "s1",
        Inspection {
            waits: vec![conflict],
            ..Inspection::default()
        },
    );
    stall(&mut lab);
    assert_eq!(lab.findings("s1"), ["not replaying: recovery-conflict"]);

    lab.state("s1", NodeState::Exited(None));
    lab.state("s1", NodeState::Running);
    stall(&mut lab);
    assert_eq!(lab.findings("s1"), ["not replaying: unknown"]);
    assert_snapshot!(journals());
}

#[test]
fn switchover_warns_of_a_standby_that_is_far_behind() {
    let mut lab = lab("", ["s1", "s2"]);
    for step in 0..16 {
        lab.sample_positions(40 * MB, 100 + step);
    }
    lab.command("switchover s2");
    assert_eq!(lab.tones(&EntryKind::RiskyRoleChange), [Tone::Warn]);
    assert_snapshot!(journals());
}

fn begin_primarys_shutdown(lab: &mut Lab) {
    let refusal = NodeObservation::Unreachable("the database system is shutting down".into());
    lab.msg(Msg::Observed(Observation::Node(name("p"), refusal)));
    lab.observe(
        "s1",
        Sample {
            receiver: None,
            ..following("p", "s1", 100)
        },
    );
    lab.settle();
    assert_eq!(lab.findings("p"), ["stopping: unknown"]);
}

#[test]
fn recording_without_inspections_accepts_a_rejoin_while_the_primary_shuts_down() {
    let mut lab = lab("", ["s1", "s2"]);
    begin_primarys_shutdown(&mut lab);
    lab.command("rejoin s1");
    assert_eq!(lab.model.shared.ops.len(), 1, "{}", lab.last_message());
}

#[test]
fn rejoin_stops_nothing_while_the_primary_shuts_down() {
    let mut lab = lab("", ["s1", "s2"]);
    lab.inspect("p", Inspection::default());
    begin_primarys_shutdown(&mut lab);
    assert!(lab.command("rejoin s1").is_empty());
    assert_eq!(lab.last_kind(), refusal_of("rejoin s1"));
    assert_snapshot!(journals());
}

#[test]
fn primary_whose_standbys_are_all_down_cannot_fail_over() {
    let mut lab = lab("", ["s1", "s2"]);
    for (standby, expected) in [("s1", &[][..]), ("s2", &["no failover: no-candidate"])] {
        lab.state(standby, NodeState::Exited(Some(137)));
        lab.settle();
        assert_eq!(lab.findings("p"), expected);
    }
}

#[test]
fn remote_apply_is_blamed_only_if_the_standby_has_flushed_the_commit() {
    for (flushed, cause) in [(200, "waits-for-replay"), (100, "synchronous-rule")] {
        let rule = "FIRST 1 (s1)";
        let mut lab = lab(rule, ["s1", "s2"]);
        for step in 0..16 {
            lab.wait_ms(250);
            let mut sample = primary(rule, &[("s1", "sync", flushed)], 0);
            sample.wal = Lsn(200);
            sample.flushed = Some(Lsn(200));
            sample.waiting = vec![waiting(1, step * 250)];
            lab.observe("p", sample);
            lab.observe(
                "s1",
                Sample {
                    replayed: Some(Lsn(50)),
                    ..following("p", "s1", flushed)
                },
            );
        }
        assert_eq!(lab.findings("p"), [format!("commits wait: {cause}")]);
    }
}

#[test]
fn standbys_own_status_interval_decides_when_its_reply_is_overdue() {
    for (own_ms, upstreams_ms, is_overdue) in [(60_000, 1_000, false), (1_000, 60_000, true)] {
        let mut lab = lab("", ["s1", "s2"]);
        let mut standby = following("p", "s1", 100);
        standby.settings.wal_receiver_status_interval_ms = own_ms;
        lab.observe("s1", standby);
        let mut upstream = healthy_primary();
        upstream.settings.wal_receiver_status_interval_ms = upstreams_ms;
        upstream.senders[0].reply_age_us = Some(20_000_000);
        lab.observe("p", upstream);
        assert_eq!(lab.findings("s1").len(), usize::from(is_overdue));
    }
}

fn report_lock_wait_and_fail_inspections(lab: &mut Lab) {
    let of_primary = |observation| Msg::Observed(Observation::Node(name("p"), observation));
    lab.msg(of_primary(NodeObservation::Locked(Some(LockWait {
        waiting: 1,
        table: "public.stock".to_owned(),
        pid: 7,
        holder: String::new(),
        query: String::new(),
        open_s: 3,
    }))));
    assert_eq!(lab.findings("p"), ["lock wait: lock"]);

    lab.msg(of_primary(NodeObservation::InspectionFailed("no answer".to_owned())));
    for _ in 0..44 {
        lab.sample_positions(100, 100);
    }
}

#[test]
fn lock_wait_is_forgotten_when_inspections_fail() {
    let mut lab = lab("", ["s1", "s2"]);
    lab.inspect("p", Inspection::default());
    report_lock_wait_and_fail_inspections(&mut lab);
    assert_eq!(lab.findings("p"), ["unchecked: inspection-fails"]);
}

#[test]
fn lock_wait_is_kept_if_the_node_was_never_inspected() {
    let mut lab = lab("", ["s1", "s2"]);
    report_lock_wait_and_fail_inspections(&mut lab);
    assert!(lab.findings("p").contains(&"lock wait: lock".to_owned()));
}

#[test]
fn subscription_is_unchecked_only_if_the_node_was_inspected_before() {
    let subscription = SampledSubscription {
        name: "feed".to_owned(),
        enabled: true,
        receives: true,
        ..SampledSubscription::default()
    };
    let mut subscriber = healthy_primary();
    subscriber.setup = Some(Setup {
        subscriptions: vec![subscription],
        ..Setup::default()
    });

    for was_inspected in [false, true] {
        let mut lab = lab("", ["s1", "s2"]);
        if was_inspected {
            lab.inspect("p", Inspection::default());
        }
        for _ in 0..60 {
            lab.wait_ms(500);
            lab.observe("p", subscriber.clone());
        }
        let is_unchecked = lab.findings("p").iter().any(|found| found.starts_with("unchecked:"));
        assert_eq!(is_unchecked, was_inspected);
    }
}

#[test]
fn partly_received_record_is_no_stall() {
    let mut at_end_of_page = following("p", "s1", 8_192);
    at_end_of_page.replayed = Some(Lsn(8_000));

    let mut lab = lab("", ["s1", "s2"]);
    for _ in 0..20 {
        lab.wait_ms(250);
        lab.observe("s1", at_end_of_page.clone());
    }
    assert_eq!(lab.findings("s1"), [""; 0]);
}

#[test]
fn hanging_archiver_does_not_prevent_a_switchover() {
    let mut stalled = healthy_primary();
    stalled.archiver = Some(ArchiverSample {
        mode: ArchiveMode::On,
        waiting: 1,
        ..ArchiverSample::default()
    });
    let wait = Wait {
        pid: 7,
        process: "archiver".to_owned(),
        application: String::new(),
        kind: WaitKind::ArchiveCommand,
        event: "ArchiveCommand".to_owned(),
        blocker: None,
        setting: None,
    };
    let inspection = Inspection {
        waits: vec![wait],
        ..Inspection::default()
    };

    let mut lab = lab("", ["s1", "s2"]);
    for _ in 0..20 {
        lab.wait_ms(500);
        lab.observe("p", stalled.clone());
        lab.inspect("p", inspection.clone());
    }
    lab.command("switchover s1");
    assert_eq!(lab.count(&refusal_of("switchover s1")), 0);
}

#[test]
fn during_pauses_while_a_value_is_unknown() {
    const LESSON: &str = "[[step]]\nexpect = \"role(p) = primary\"\nwithin = \"1s\"\nduring = \"3s\"";
    // After two known seconds the value is unknown for so many samples. The step ends at this sample, with this result.
    for (unknown, end) in [(0, (12, true)), (8, (20, true)), (99, (48, false))] {
        let mut lab = crate::support::lesson_lab::Lab::live(LESSON, false);
        let ended = (0..99).find_map(|number| {
            lab.at += 249_000;
            let observation = if (8..8 + unknown).contains(&number) {
                NodeObservation::Unreachable("no answer".into())
            } else {
                NodeObservation::Sample(Box::new(healthy_primary()))
            };
            lab.msg(Msg::Observed(Observation::Node(name("p"), observation)));
            lab.script().playback.results.first().map(|result| (number, result.ok))
        });
        assert_eq!(ended, Some(end), "{unknown}");
    }
}

#[test]
fn step_that_has_met_an_overload_gets_five_times_as_long() {
    for (overloads, seconds) in [(&[][..], 2), (&[true], 10), (&[true, false], 10)] {
        let mut lab = crate::support::lesson_lab::Lab::live("[[step]]\nwait = \"acked > 0\"\nwithin = \"2s\"", false);
        for is_overloaded in overloads {
            lab.msg(Msg::Observed(Observation::Overloaded(*is_overloaded)));
        }
        let failed_after = (1..20).find(|_| {
            lab.wait_ms(1_000);
            lab.script().is_over()
        });
        assert_eq!(failed_after, Some(seconds), "{overloads:?}");
    }
}

/// The server's sample may show that the commits were released before the clients' next report does.
#[test]
fn writes_that_a_rule_has_just_released_are_not_reported_as_hanging() {
    let hanging = finding("p", Symptom::CommitsWait);
    let standbys = [("s1", "async", 100), ("s2", "async", 100)];
    let mut lab = Lab::with(None);
    lab.msg(Msg::FirstAck(name("p")));
    lab.observe("p", primary("FIRST 1 (other)", &standbys, 1));
    lab.settle();
    lab.msg(Msg::Pulse(WriterPulse {
        waiting: vec![InFlight {
            client: 1,
            seq: 1,
            age_us: 60_000_000,
        }],
        ..WriterPulse::default()
    }));

    lab.observe("p", primary("", &standbys, 0));
    lab.wait_ms(200);
    assert_eq!(lab.count(&hanging), 0);

    lab.settle();
    assert_eq!(lab.count(&hanging), 1, "the write still hasn't returned");
}

#[test]
fn rejected_login_is_a_problem_at_once() {
    let mut lab = lab("", ["s1", "s2"]);
    let login_error = Some(r#"FATAL: pg_hba.conf rejects connection for host "[local]""#.to_owned());
    let inspection = Inspection {
        login_error,
        ..Inspection::default()
    };
    lab.inspect("p", inspection);
    assert_eq!(lab.findings("p"), ["no login: hba-reject-for-clients"]);
}

#[test]
fn standby_is_only_healthy_if_its_upstream_gets_the_primarys_wal() {
    let mut lab = lab("", ["s1", "s2"]);
    lab.observe("s2", following("s1", "s2", 100));
    let relaying = Sample {
        senders: vec![sender("s2", "async", 100, 1)],
        ..following("p", "s1", 100)
    };
    lab.observe("s1", relaying.clone());
    assert_eq!(lab.findings("s2"), [""; 0]);

    lab.observe("p", primary("", &[], 0));
    lab.observe(
        "s1",
        Sample {
            receiver: None,
            ..relaying
        },
    );
    assert_eq!(lab.findings("s2"), ["not connected: upstream-cut-off"]);
}

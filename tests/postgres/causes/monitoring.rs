//! Compares the findings with Debian's `check_pgactivity`, which is given the lab's thresholds.

use std::path::Path;

use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan;
use replab_lab::Lab;

use super::steps::{play, reload, run, steps};
use super::{findings, known_errors};
use crate::support::harness::Harness;
use crate::support::skip::require;

const PROGRAM: &str = "/usr/lib/nagios/plugins/check_pgactivity";

/// Each check: its options, and the node and the state of the lab's finding. A segment has 1 MB.
const CHECKS: [(&str, &str, &str); 3] = [
    ("-s replication_slots -w wal=16 -c wal=9999", "p", "slot keeps wal"),
    ("-s streaming_delta -w 16M -c 9G", "s1", "behind"),
    ("-s archiver -w 3 -c 9999", "p", "not archiving"),
];

/// What `check_pgactivity` prints, and whether it raises an alarm.
async fn run_check(harness: &mut Harness, options: &str) -> (String, bool) {
    let script = format!("{PROGRAM} {options} --status-file ~/check.data -F human; echo \"exit $?\"");
    let output = harness.try_shell("p", &script).await.unwrap();
    let code = output.rsplit_once("exit ").unwrap().1;
    assert!(["0", "1", "2"].contains(&code), "{output}");
    let has_alarm = code != "0";
    (output, has_alarm)
}

/// Waits until both raise exactly these alarms.
async fn assert_alarms(harness: &mut Harness, expected: [bool; 3]) {
    let of_lab =
        |lab: &Lab| CHECKS.map(|(_, node, state)| findings(lab, node).iter().any(|found| found.state == state));
    harness
        .until_lab("the lab's alarms", |lab| (of_lab(lab) == expected).then_some(()))
        .await;
    for ((options, ..), is_expected) in CHECKS.into_iter().zip(expected) {
        let (output, has_alarm) = run_check(harness, options).await;
        println!("{output}");
        assert_eq!(has_alarm, is_expected, "{options}\n{}", harness.journal());
    }
}

#[lab_test(extended, multi_thread)]
async fn check_pgactivity_agrees_on_slots_lag_and_the_archive() {
    if !require(Path::new(PROGRAM).exists(), "check-pgactivity isn't installed") {
        return;
    }
    let Some(mut harness) = Harness::of_processes(Topology::primary_with_standbys(1), WriterPlan::default()).await
    else {
        return;
    };
    harness.listen();
    let import =
        "sql p SELECT count(pg_logical_emit_message(true, 'import', repeat('x', 1000000))) FROM generate_series(1, 20)";
    play(&mut harness, run(&["archive on", "restart p", "archive switch"])).await;
    assert_alarms(&mut harness, [false, false, false]).await;

    let fill_slot = run(&[
        "sql p SELECT pg_create_physical_replication_slot('old', true)",
        import,
        "archive switch",
    ]);
    play(&mut harness, fill_slot).await;
    harness
        .until_psql(
            "p",
            "SELECT pg_current_wal_lsn() - replay_lsn < 100000 FROM pg_stat_replication",
            "t",
        )
        .await;
    assert_alarms(&mut harness, [true, false, false]).await;

    let delay = reload("s1", "recovery_min_apply_delay = 1h");
    let drop_slot = run(&[
        "sql p SELECT pg_drop_replication_slot('old')",
        "write 20",
        import,
        "archive switch",
    ]);
    play(&mut harness, steps([delay, drop_slot])).await;
    harness
        .until_psql(
            "p",
            "SELECT pg_current_wal_lsn() - restart_lsn < 100000 FROM pg_replication_slots",
            "t",
        )
        .await;
    assert_alarms(&mut harness, [false, true, false]).await;

    play(&mut harness, run(&["archive fail", known_errors::WRITE_WAL])).await;
    assert_alarms(&mut harness, [false, true, true]).await;
    harness.close().await;
}

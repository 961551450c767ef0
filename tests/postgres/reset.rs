//! A reset while an earlier action is still running. Jumps and resumed lessons begin with the same reset.

use std::time::Duration;

use replab_cluster::command::CommandOrigin;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;

use crate::support::harness::Harness;
use crate::support::journal::failure_of;

everywhere! { WriterPlan::default();
    reset_cancels_a_stuck_addition [as_processes: Short, in_docker_18: Short];
    reset_is_safe_at_any_moment [in_docker_18: Extended];
}

fn begin(harness: &mut Harness, command: &str) {
    harness
        .session
        .submit(command.parse().unwrap(), CommandOrigin::User)
        .unwrap();
}

async fn reset_and_check(harness: &mut Harness) {
    harness.command("reset").await;
    assert!(harness.model().shared.ops.is_empty(), "{}", harness.journal());
    assert_eq!(harness.model().nodes.len(), 3);

    let slots = "SELECT string_agg(slot_name || ' ' || active, ', ' ORDER BY slot_name) FROM pg_replication_slots";
    assert_eq!(harness.psql("p", slots).await, "s1 true, s2 true");
    assert_eq!(harness.psql("p", "SHOW synchronous_standby_names").await, "");
    harness
        .until_true("writes", |model| model.ledger.counts().acked > 5)
        .await;
}

async fn reset_cancels_a_stuck_addition(mut harness: Harness) {
    // A base backup begins by waiting for a checkpoint.
    let checkpointer = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'checkpointer'";
    let pid = harness.psql("p", checkpointer).await;
    harness.command(&format!("shell p kill -STOP {pid}")).await;
    begin(&mut harness, "add s3");
    harness
        .until_psql("p", "SELECT count(*) FROM pg_stat_progress_basebackup", "1")
        .await;

    reset_and_check(&mut harness).await;
    harness.assert_entry(failure_of("add s3"), Tone::Plain);
    harness.command("add s3").await;
    harness.close().await;
}

async fn reset_is_safe_at_any_moment(mut harness: Harness) {
    for command in [
        "add s3 fresh",
        "add s3",
        "remove s2",
        "restart s1",
        "failover",
        "switchover s1",
        "compare rules",
    ] {
        for head_start_ms in [10, 80, 500] {
            if command == "failover" {
                harness.command("kill p").await;
            }
            begin(&mut harness, command);
            let head_start = Duration::from_millis(head_start_ms);
            harness
                .session
                .run_until(Some(head_start), |lab| lab.shared.ops.is_empty())
                .await;
            reset_and_check(&mut harness).await;
        }
    }
    harness.close().await;
}

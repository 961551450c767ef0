//! When a new synchronous rule is in force: commits wait by what the checkpointer has read, whatever `SHOW` says.

use std::time::Duration;

use replab_cluster::command::CommandOrigin;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan;
use rustix::process::{Pid, Signal, kill_process};

use crate::support::harness::Harness;

const COMMIT: &str = "SET synchronous_commit = on; INSERT INTO replab.marker VALUES ('one more')";
const SHOWN: &str = "SELECT current_setting('synchronous_standby_names') <> ''";
const CHECKPOINTER: &str = "SELECT pid, wait_event FROM pg_stat_activity WHERE backend_type = 'checkpointer'";
/// Enough to write for some hundredths of a second.
const DIRTY: &str =
    "CREATE TABLE IF NOT EXISTS much (a text); INSERT INTO much SELECT repeat('x', 900) FROM generate_series(1, 40000)";

/// Stops the checkpointer in the middle of a checkpoint, as a slow disk does; its process.
async fn stop_a_checkpoint(harness: &mut Harness) -> Pid {
    loop {
        harness.psql("p", DIRTY).await;
        let found = harness.psql("p", CHECKPOINTER).await;
        let pid = Pid::from_raw(found.split('|').next().unwrap().parse().unwrap()).unwrap();
        let asked = harness.psql_within(Duration::from_millis(50), "p", "CHECKPOINT").await;
        kill_process(pid, Signal::STOP).unwrap();
        let found = harness.psql("p", CHECKPOINTER).await;
        let reads_the_rule = found.ends_with("CheckpointerMain") || found.ends_with("CheckpointWriteDelay");
        // While it writes WAL or the control file, it holds a lock that commits may need.
        let event = found.to_lowercase();
        let holds_a_lock = event.contains("|wal") || event.contains("|controlfile");
        if asked.is_none() && !reads_the_rule && !holds_a_lock {
            return pid;
        }

        kill_process(pid, Signal::CONT).unwrap();
    }
}

#[lab_test(short, multi_thread)]
async fn a_rule_is_in_force_once_the_checkpointer_has_read_it() {
    let writer = WriterPlan::default();
    let Some(mut harness) = Harness::of_processes(Topology::primary_with_standbys(1), writer).await else {
        return;
    };

    harness.command("pause").await;
    harness.command("freeze s1").await;
    let checkpointer = stop_a_checkpoint(&mut harness).await;
    let sync = harness.model().shared.next_op;
    harness
        .session
        .submit("sync first 1 (s1)".parse().unwrap(), CommandOrigin::User)
        .unwrap();
    harness.until_psql("p", SHOWN, "t").await;
    assert_eq!(
        harness
            .psql_within(Duration::from_secs(5), "p", COMMIT)
            .await
            .as_deref(),
        Some(""),
        "it waits for no standby yet"
    );
    let runs = |m: replab_lab::LabModel| m.shared.ops.contains_key(&replab_data::OpId(sync));
    assert!(
        runs(harness.model()),
        "the lab doesn't say that the rule is in force\n{}",
        harness.journal()
    );
    kill_process(checkpointer, Signal::CONT).unwrap();
    harness.until_true("the rule to be in force", |m| !runs(m)).await;
    assert_eq!(
        harness.psql_within(Duration::from_secs(1), "p", COMMIT).await,
        None,
        "a commit waits for s1 now"
    );
    harness.command("thaw s1").await;
    harness.close().await;
}

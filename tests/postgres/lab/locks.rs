//! A lock that clients wait for is reported with its holder.

use replab_model::cluster::journal::{EntryKind, Tone};
use replab_model::cluster::messages::WriterPlan;
use replab_model::cluster::nodes::topology::Topology;

use crate::support::harness::{Harness, name};

#[lab_test(multi_thread)]
#[ignore = "long: the extended suite runs it"]
async fn blocking_session_is_reported() {
    let Some(mut harness) = Harness::of_processes(Topology::primary_with_standbys(0), WriterPlan::default()).await
    else {
        return;
    };

    harness.command("sql p:report BEGIN; LOCK TABLE replab.writes").await;
    harness.until_entry(EntryKind::LockWait(name("p")), Tone::Warn).await;
    harness.assert_mentions_in(&EntryKind::LockWait(name("p")), "replab.writes");
    let pid = harness.psql("p", "SELECT pid FROM pg_locks WHERE mode = 'AccessExclusiveLock' AND granted AND relation = 'replab.writes'::regclass");
    let pid = pid.await;
    harness.assert_mentions(&format!("pg_terminate_backend({pid})"));
    harness.command("sql p:report ROLLBACK").await;
    harness.until_entry(EntryKind::LockWait(name("p")), Tone::Good).await;
    harness.close().await;
}

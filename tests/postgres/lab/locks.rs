//! A lock that clients wait for is reported with its holder.

use replab_model::Model;
use replab_model::cluster::messages::WriterPlan;
use replab_model::cluster::nodes::topology::Topology;

use crate::support::harness::Harness;

fn logged(model: Model, text: &str) -> bool {
    model.shared.journal.entries().any(|entry| entry.text.contains(text))
}

#[lab_test(multi_thread)]
#[ignore = "long: the extended suite runs it"]
async fn blocking_session_is_reported() {
    let Some(mut harness) = Harness::of_processes(Topology::primary_with_standbys(0), WriterPlan::default()).await
    else {
        return;
    };

    harness.command("sql p:report BEGIN; LOCK TABLE replab.writes").await;
    harness
        .until_true("a word of the lock", |m| logged(m, "wait for a lock on replab.writes"))
        .await;
    let pid = harness.psql("p", "SELECT pid FROM pg_locks WHERE mode = 'AccessExclusiveLock' AND granted AND relation = 'replab.writes'::regclass");
    let pid = pid.await;
    assert!(
        logged(harness.model(), &format!("pg_terminate_backend({pid})")),
        "{}",
        harness.journal()
    );
    harness.command("sql p:report ROLLBACK").await;
    harness
        .until_true("that this is over", |m| {
            logged(m, "no session on p waits for a lock any more")
        })
        .await;
    harness.close().await;
}

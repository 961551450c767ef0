//! A lock that clients wait for is reported with its holder.

use replab_cluster::symptom::Symptom;
use replab_data::nodes::topology::Topology;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;

use crate::support::harness::Harness;
use crate::support::journal::finding;

#[lab_test(extended, multi_thread)]
async fn blocking_session_is_reported() {
    let Some(mut harness) = Harness::of_processes(Topology::primary_with_standbys(0), WriterPlan::default()).await
    else {
        return;
    };

    harness.command("sql p:report BEGIN; LOCK TABLE replab.writes").await;
    harness
        .until_entry(finding("p", Symptom::CommitsWait), Tone::Warn)
        .await;
    harness.assert_mentions_in(&finding("p", Symptom::CommitsWait), "replab.writes");
    let pid = harness.psql("p", "SELECT pid FROM pg_locks WHERE mode = 'AccessExclusiveLock' AND granted AND relation = 'replab.writes'::regclass");
    let pid = pid.await;
    harness.assert_mentions(&format!("pg_terminate_backend({pid})"));
    harness.command("sql p:report ROLLBACK").await;
    harness
        .until_true("no finding", |model| model.findings().is_empty())
        .await;
    harness.close().await;
}

//! A lock that clients wait for is reported with its holder.

use crate::kit::stage::Stage;
use replab::model::Model;
use replab::model::lab::messages::WriterPlan;
use replab::model::nodes::topology::Topology;

fn said(model: Model, text: &str) -> bool {
    model.shared.journal.entries().any(|entry| entry.text.contains(text))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: the full set runs it"]
async fn who_holds_up_others_is_told() {
    let Some(mut stage) = Stage::of_processes(Topology::primary_with(0), WriterPlan::default()).await else { return };
    stage.command("sql p:report BEGIN; LOCK TABLE replab.writes").await;
    stage.until_so("a word of the lock", |m| said(m, "wait for a lock on replab.writes")).await;
    let pid = stage.psql("p", "SELECT pid FROM pg_locks WHERE mode = 'AccessExclusiveLock' AND granted AND relation = 'replab.writes'::regclass");
    let pid = pid.await;
    assert!(said(stage.model(), &format!("pg_terminate_backend({pid})")), "{}", stage.journal());
    stage.command("sql p:report ROLLBACK").await;
    stage.until_so("that this is over", |m| said(m, "no session on p waits for a lock any more")).await;
    stage.close().await;
}

//! A query that exceeds a node's memory is reported as out of memory, not only as a crash.

use crate::kit::stage::Stage;
use replab::model::lab::messages::WriterPlan;
use replab::model::nodes::topology::Topology;

const LARGE: &str = "SELECT length(string_agg(repeat('x', 1000), '')) FROM generate_series(1, 900000)";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: the full set runs it"]
async fn a_query_that_uses_up_the_memory_is_told() {
    let quiet = WriterPlan { paused: true, ..WriterPlan::default() };
    let Some(mut stage) = Stage::in_docker(18, Topology::primary_with(0), quiet).await else { return };
    assert!(stage.try_psql("p", LARGE).await.is_err(), "512 MB are too few for it");
    let told = |m: replab::model::Model| {
        m.shared.journal.entries().any(|e| e.text.contains("has used up its 512 MB of memory"))
    };
    stage.until_so("the cause", told).await;
    stage.until_psql("p", "SELECT 1", "1").await;
    stage.close().await;
}

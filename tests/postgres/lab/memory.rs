//! A query that exceeds a node's memory is reported as out of memory, not only as a crash.

use replab_cluster::journal::EntryKind;
use replab_data::nodes::topology::Topology;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;

use crate::support::harness::{Harness, name};
use crate::support::journal::HasJournal as _;

const LARGE: &str = "SELECT length(string_agg(repeat('x', 1000), '')) FROM generate_series(1, 900000)";

#[lab_test(extended, multi_thread)]
async fn out_of_memory_query_is_reported() {
    let quiet = WriterPlan {
        paused: true,
        ..WriterPlan::default()
    };
    let Some(mut harness) = Harness::in_docker(18, Topology::primary_with_standbys(0), quiet).await else {
        return;
    };

    assert!(harness.try_psql("p", LARGE).await.is_err(), "512 MB are too few for it");
    let is_reported =
        |m: replab_lab::LabModel| m.has(EntryKind::OutOfMemory(name("p")), Tone::Bad) && m.mentions("512 MB");
    harness.until_true("the cause", is_reported).await;
    harness.until_psql("p", "SELECT 1", "1").await;
    harness.close().await;
}

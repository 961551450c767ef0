//! What the lab says about the user's own row, against `psql` on each server.

use replab_cluster::work::marked_write::Visibility::{self, CommitWaiting, Lost, NotVisible, Unknown, Visible};
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan;

use crate::support::harness::Harness;
use crate::support::screen::{picture, view};

/// Waits until the lab says this about its servers, and then asks each one that it has an answer from.
async fn expect(harness: &mut Harness, wanted: &[Visibility]) {
    let (id, names) = harness
        .until_lab(&format!("{wanted:?}"), |lab| {
            let marked = lab.shared.marked_write.as_ref()?;
            let nodes = || lab.groups.iter().flat_map(|group| &group.nodes);
            let shown = nodes().map(|node| marked.visibility_on(node, lab.group_at(marked.group).state()));
            let names: Vec<String> = nodes().map(|node| node.name.to_string()).collect();
            shown.eq(wanted.iter().copied()).then_some((marked.id, names))
        })
        .await;

    let query = format!(
        "SELECT count(*) FROM replab.writes WHERE client = {} AND seq = {}",
        id.client, id.seq
    );
    for (name, shown) in names.iter().zip(wanted).filter(|(_, shown)| **shown != Unknown) {
        assert_eq!(harness.psql(name, &query).await == "1", *shown == Visible, "{name}");
    }
}

#[lab_test]
async fn the_row_waits_in_a_blocked_commit_and_is_lost_beyond_a_fork() {
    let topology = Topology::primary_with_standbys(2);
    let Some(mut harness) = Harness::of_processes(topology, WriterPlan::default()).await else {
        return;
    };
    harness.command("sync first 1 (s1)").await;
    harness.command("freeze s1").await;
    harness
        .until_true("all clients wait", |model| model.blocked_commits().len() == 4)
        .await;
    harness.command("write 1").await;
    expect(&mut harness, &[CommitWaiting, Unknown, Visible]).await;
    harness.command("thaw s1").await;
    expect(&mut harness, &[Visible; 3]).await;
    harness
        .until_true("the extra client has left", |model| model.writer.pulse.connected == 4)
        .await;

    harness.command("sync off").await;
    harness.command("cut p | s1 s2").await;
    harness.command("write 1").await;
    expect(&mut harness, &[Visible, NotVisible, NotVisible]).await;
    harness.command("kill p").await;
    harness.command("failover").await;
    expect(&mut harness, &[Unknown, Lost, Lost]).await;

    let screen = harness
        .until_lab("the screen", |lab| Some(picture(lab, &view(), (120, 30))))
        .await;
    assert!(screen.contains("▚☆") || screen.contains("☆▚"), "{screen}");
    harness.close().await;
}

#[lab_test(extended)]
async fn the_row_reaches_the_primaries_that_subscribe_to_it() {
    let topology = Topology::with_primaries(3, 0);
    let Some(mut harness) = Harness::of_processes_on(18, topology, WriterPlan::default()).await else {
        return;
    };
    harness.command("cut b c").await;
    harness.command("write 1 by b").await;
    expect(&mut harness, &[Visible, Visible, NotVisible]).await;
    harness.command("heal").await;
    expect(&mut harness, &[Visible; 3]).await;
    harness.close().await;
}

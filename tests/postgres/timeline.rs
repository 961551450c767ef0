//! The timeline of a failover on real servers, against `psql` and the writer's recorded answers.

use std::collections::{BTreeMap, BTreeSet};

use replab_cluster::incident::diagram::BracketKind;
use replab_data::Stamp;
use replab_data::nodes::topology::Topology;
use replab_data::work::write_ids::Ack;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_lab::LabModel;
use replab_lab::messages::Msg;
use replab_recording::RecordingIndex;

use crate::support::harness::Harness;
use crate::support::recordings::messages;

fn acked(model: LabModel) -> u64 {
    model.ledger.counts().acked
}

/// When each write was acknowledged, by "client|seq" as `psql` prints it.
fn ack_times(recording: &[u8]) -> BTreeMap<String, Stamp> {
    let mut times = BTreeMap::new();
    for (at, msg) in messages(recording) {
        let Msg::Wrote(answers) = msg else { continue };
        for (range, _) in answers.iter().filter(|(_, ack)| *ack == Ack::Acked) {
            times.extend((range.first..=range.last).map(|seq| (format!("{}|{seq}", range.client), at)));
        }
    }
    times
}

#[lab_test(multi_thread)]
async fn lost_interval_holds_exactly_the_writes_that_psql_finds_missing() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("failover.replab");

    // With one client, writes are acknowledged in the order of the WAL.
    let writer = WriterPlan {
        clients: 1,
        rate: Rate::PerSecond(100),
        ..WriterPlan::default()
    };

    let Some(mut harness) = Harness::of_processes_recorded(Topology::primary_with_standbys(1), writer, &file).await
    else {
        return;
    };

    let mut times = Vec::new();
    for commands in [&[][..], &["cut p s1"], &["kill p", "failover allow-loss"]] {
        for command in commands {
            times.push(harness.model().shared.now);
            harness.command(command).await;
        }
        let before = acked(harness.model());
        harness.until_true("writes", |m| acked(m) >= before + 50).await;
    }

    harness.quiesce_writer().await;
    harness.command("start p").await;
    let since = harness.model().shared.now;
    harness
        .until_true("a split brain", |m| {
            m.split_brain_primaries().is_some() && m.shared.now.ms_since(since) > 900
        })
        .await;
    harness.command("fence p").await;
    harness.command("verify").await;
    let rows = harness.psql("s1", "SELECT client, seq FROM replab.writes").await;
    let live = harness.model().incidents.clone();
    let rto_ms = harness.model().handovers[0].phase_times().rto_ms;
    harness.close().await;

    let recording = std::fs::read(&file).unwrap();
    let present: BTreeSet<&str> = rows.lines().collect();
    let acks = ack_times(&recording);
    let times_of = |is_there| {
        acks.iter()
            .filter(|(id, _)| present.contains(id.as_str()) == is_there)
            .map(|(_, at)| *at)
            .collect()
    };
    let missing: Vec<Stamp> = times_of(false);
    let kept: Vec<Stamp> = times_of(true);
    let [loss] = &live.losses[..] else {
        panic!("{:?}", live.losses)
    };

    let from = loss.period.from;
    let to = loss.period.to;
    assert!(
        missing.len() >= 40 && loss.period.writes == missing.len() as u64,
        "{loss:?}, {} missing",
        missing.len()
    );
    assert_eq!((missing.iter().min(), missing.iter().max()), (Some(&from), Some(&to)));

    // The writer reports its answers in batches: the first one of the interval may also have the last writes that
    // survived.
    assert_eq!(kept.iter().find(|at| from < **at && **at <= to), None, "{loss:?}");

    let [outage] = live.outages[..] else {
        panic!("{:?}", live.outages)
    };

    assert!(
        times[1] <= outage.from && outage.from <= times[2] && times[2] < outage.to,
        "{outage:?} {times:?}"
    );
    assert_eq!(Some(outage.to.ms_since(outage.from)), rto_ms.map(|ms| ms as u64));
    let kinds: Vec<_> = live
        .diagram(live.incidents.last(), None, 100, 9)
        .brackets
        .iter()
        .map(|b| b.kind)
        .collect();

    assert_eq!(
        kinds,
        [
            BracketKind::Loss,
            BracketKind::SplitBrain,
            BracketKind::Outage,
            BracketKind::Fork
        ]
    );

    let replayed = RecordingIndex::load(&recording).unwrap().1.groups.remove(0).incidents;
    assert_eq!((replayed.losses, replayed.outages), (live.losses, live.outages));
}

//! An untouched lab has no problem and no warning, also on a busy machine, and adds nothing to the servers' logs.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use replab_data::archive::ArchiveMode;
use replab_data::nodes::topology::Topology;
use replab_data::patroni::PatroniPlan;
use replab_data::work::writer::WriterPlan;

use crate::support::harness::Harness;
use crate::support::images::engine_or_skip;
use crate::support::patroni::INSTALLED;

const DURATION: Duration = Duration::from_mins(10);

/// Each finding that the lab has within [`DURATION`] of being healthy, and at how many of its checks.
async fn findings_of(mut harness: Harness) -> BTreeMap<String, u32> {
    let mut seen = BTreeMap::new();
    harness
        .until_lab("a healthy lab", |lab| lab.status().healthy.then_some(()))
        .await;

    let end = Instant::now() + DURATION;
    while Instant::now() < end {
        let next = harness.model().shared.now.plus_ms(100);
        harness
            .until_true("the next check", |model| model.shared.now >= next)
            .await;
        for node in harness.session.lab.status().nodes {
            for found in node.findings() {
                *seen
                    .entry(format!("{} {}: {}", node.name, found.state, found.cause))
                    .or_default() += 1;
            }
        }
    }

    println!("{}", harness.journal());
    harness.close().await;
    seen
}

#[lab_test(nightly, multi_thread)]
async fn untouched_labs_have_no_findings_while_all_cores_are_busy() {
    static IS_OVER: AtomicBool = AtomicBool::new(false);
    if engine_or_skip(18).await.is_none() {
        return;
    }

    let writer = WriterPlan::default;
    let with_archive = Topology::primary_with_standbys(2)
        .with_archive(ArchiveMode::On)
        .unwrap();
    let under_patroni = Topology::under_patroni(PatroniPlan {
        etcd_members: 1,
        haproxy: false,
    });
    let (standbys, primaries, patroni) = tokio::join!(
        Box::pin(Harness::of_processes(with_archive, writer())),
        Box::pin(Harness::in_docker(18, Topology::with_primaries(2, 1), writer())),
        Box::pin(Harness::under_patroni(INSTALLED, (under_patroni, writer()), None)),
    );

    for _ in 0..std::thread::available_parallelism().unwrap().get() {
        std::thread::spawn(|| {
            while !IS_OVER.load(Ordering::Relaxed) {
                std::hint::spin_loop();
            }
        });
    }
    let labs = standbys.into_iter().chain(primaries).chain(patroni);
    let seen = futures_util::future::join_all(labs.map(findings_of)).await;
    IS_OVER.store(true, Ordering::Relaxed);
    assert!(seen.iter().all(BTreeMap::is_empty), "{seen:#?}");
}

everywhere! { WriterPlan::default();
    checks_of_a_healthy_lab_log_nothing;
}

/// The lab tries to log in every ten seconds, and compares each server's files with its settings.
async fn checks_of_a_healthy_lab_log_nothing(mut harness: Harness) {
    harness
        .until_lab("a healthy lab", |lab| lab.status().healthy.then_some(()))
        .await;
    harness.quiesce_writer().await;
    let mut lengths = Vec::new();
    for node in ["p", "s1"] {
        lengths.push((node, harness.raw_log(node).await.len()));
    }

    let end = harness.model().shared.now.plus_ms(25_000);
    harness.until_true("two logins", |model| model.shared.now >= end).await;
    for (node, length) in lengths {
        assert_eq!(&harness.raw_log(node).await[length..], "", "{node}");
    }
    harness.close().await;
}

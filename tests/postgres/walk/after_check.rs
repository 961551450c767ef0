//! Breaks each rule of the after-check on purpose.

use std::time::Duration;

use replab_data::archive::ArchiveMode;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan;

use crate::after_check::{Baseline, Difference, Expected, Rule};
use crate::support::harness::{DEADLINE, Harness};
use crate::walk::{TABLE, archive_directory};

/// A difference that is only a delay would be gone after this time.
const LASTING: Duration = Duration::from_secs(1);

/// The rule, the server where it fails, the command that breaks it, and the one that repairs it.
const FAULTS: [(Rule, &str, &str, &str); 9] = [
    (
        Rule::CommitsWait,
        "p",
        "set synchronous_commit local on p",
        "set synchronous_commit on on p",
    ),
    (Rule::NewRowArrives, "s2", "replay pause s2", "replay resume s2"),
    (Rule::CommitsWait, "p", "sync off", "sync any 1 (s1, s2)"),
    (Rule::CommitsWait, "p", "sync any 1 (s9)", "sync any 1 (s1, s2)"),
    (
        Rule::NoSlotIsLeft,
        "s1",
        "sql s1 SELECT pg_create_physical_replication_slot('old', true)",
        "sql s1 SELECT pg_drop_replication_slot('old')",
    ),
    (
        Rule::ArchiveGrows,
        "p",
        "set archive_command true on p",
        "set archive_command default on p",
    ),
    (
        Rule::OldRowsAreUnchanged,
        "p",
        "sql p UPDATE replab.orders SET item = upper(item)",
        "sql p UPDATE replab.orders SET item = lower(item)",
    ),
    (
        Rule::OnePrimary,
        "p",
        "set default_transaction_read_only on on p",
        "set default_transaction_read_only off on p",
    ),
    (Rule::OnePrimary, "p", "promote s2", "fence s2; rejoin s2"),
];

#[lab_test(short, multi_thread, without_docker)]
async fn each_rule_fails_when_it_is_broken() {
    let topology = Topology::primary_with_standbys(2)
        .with_archive(ArchiveMode::On)
        .unwrap();
    let Some(mut lab) = Harness::of_processes(topology, WriterPlan::default()).await else {
        return;
    };
    lab.command("sync any 1 (s1, s2)").await;
    let expected = Expected {
        servers: ["p", "s1", "s2"].map(|server| (server.to_owned(), 1)).into(),
        archive: archive_directory(&lab),
        ..Expected::default()
    };
    let mut baseline = Baseline::record(&mut lab, TABLE, "p", &expected).await;

    for (rule, server, fault, repair) in FAULTS {
        lab.command(fault).await;
        let found = baseline.check(&mut lab, &expected, LASTING, <[_]>::is_empty).await;
        let is_the_fault = |difference: &Difference| difference.rule == rule && difference.server == server;
        assert!(found.iter().any(is_the_fault), "{fault}: {found:?}");

        for command in repair.split("; ") {
            lab.command(command).await;
        }
        let found = baseline.check(&mut lab, &expected, DEADLINE, <[_]>::is_empty).await;
        assert!(found.is_empty(), "{repair}: {found:?}");
    }
    lab.close().await;
}

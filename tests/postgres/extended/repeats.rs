//! Decides which tests only repeat another one. The suite runs each behaviour once, and repeats only what can differ
//! on another runtime, version or engine. `--all-combinations` runs the rest too.

use std::collections::HashSet;

use crate::runner::Test;

/// A test with the first part in its name repeats the test that has the second part instead, if there is one.
const VARIANTS: [(&str, &str); 10] = [
    ("::in_docker_18", "::as_processes"),
    ("::in_docker_17", "::in_docker_18"),
    ("::in_docker_19", "::in_docker_18"),
    ("::on_18", "::installed"),
    ("/docker-18/", "/processes/"),
    ("/docker-17/", "/docker-18/"),
    ("/docker-19/", "/docker-18/"),
    ("/patroni-18/", "/patroni/"),
    ("_in_docker_on_17", "_in_docker_on_18"),
    ("_with_more_seeds", ""),
];

/// Families that repeat tests with other seeds, relays or engines.
pub(super) const FAMILIES: &[&str] = &[
    "by_hand::long_chaos_",
    "causes::mistakes::patroni_seed_",
    "causes::mistakes::seed_",
    "causes::mistakes::subscriber_seed_",
    "chaos/",
    "engine/",
    "lesson/image/",
    "masters/",
    "masters::an_independent_reader_",
    "mismatches::seed_",
    "oracle/",
    "patroni::chaos::seed_",
    "relays/",
    "restore::seeded::seed_",
];

/// Tests that keep both cores busy for many minutes. Each is the beginning of a name.
const NIGHTLY: [&str; 3] = [
    "causes::quiet::",
    "e2e::hosting::image::dockerfile_compiles_replab",
    "e2e::hosting::kubernetes::",
];

/// The repeats that always run. Each pattern is the beginning of a name, or its beginning and end around a `*`.
pub(super) const KEPT: &[&str] = &[
    // One seed of each family.
    "by_hand::long_chaos_2::in_docker_18",
    "causes::mistakes::patroni_seed_1",
    "causes::mistakes::seed_1::as_processes",
    "causes::mistakes::subscriber_seed_1::as_processes",
    "chaos/patroni/01",
    "chaos/processes/01",
    "masters/docker-18/01",
    "masters::an_independent_reader_counts_the_same_on_",
    "mismatches::seed_3_in_docker",
    "oracle/processes/01",
    "patroni::chaos::seed_01",
    "relays/chaos/01",
    "restore::seeded::seed_1::as_processes",
    // One lesson with sidecar relays, and one on the only engine that tests/e2e/engines.rs leaves out.
    "engine/docker-28-containerd/22",
    "relays/22",
    // The image has no capabilities, and its own Patroni, etcd and HAProxy.
    "lesson/image/05",
    "lesson/image/57",
    "lesson/image/70",
    // Containers have their own code for signals, addresses, shells, logs, volumes and copies.
    "archive::archiving_is_turned_on*18",
    "archive::full_store*18",
    "by_hand::a_*18",
    "by_hand::host_lines*18",
    "causes::accidents::failed_start*18",
    "causes::accidents::panic_is*18",
    "causes::accidents::pg_ctl_shows*18",
    "causes::known_errors::error_with_logging_collector*18",
    "causes::known_errors::lock_file_damaged*18",
    "causes::known_errors::port_in_use*18",
    "e2e::pty::by_hand::lesson_02*18",
    "e2e::shell::",
    "failover::rejoin::*18",
    "lab::links_and_faults*18",
    "lab::nodes_come_and_go*18",
    "lab::reset_restores*18",
    "lesson/docker-18/05",
    "links::cuts_both_ways*18",
    "links::faults_outlast*18",
    "links::reused_address*18",
    "repairs::compressed_archive*18",
    "repairs::limit_is_raised*18",
    "repairs::local_commits*18",
    "matrix/docker-18/cut-group/FIRST",
    "matrix/docker-18/freeze-primary/async",
    "matrix/docker-18/kill-backend/ANY",
    "restore::backups_respect*18",
    "restore::dropped_table*18",
    // Settings, catalogs, log messages and the WAL format depend on the version of PostgreSQL.
    "causes::known_errors::duplicate_key::*18",
    "causes::known_errors::slot_lost*18",
    "causes::symptoms::lock_holds_up*18",
    "causes::symptoms::publication_is_missing*18",
    "facts::*18",
    "facts::version_differences",
    "failover::manual_and_automatic_failover",
    "lesson/docker-17/22",
    "lesson/docker-17/28",
    "lesson/docker-17/34",
    "lesson/docker-18/34",
    "lesson/docker-19/22",
    "lesson/docker-19/28",
    "lesson/docker-19/34",
    "lesson/patroni-18/64",
    "settings::",
    "shortfall::each_setting",
    "slots::*18",
    "slots::a_slot_from_reserved_to_lost",
    "trace::commit_lsn",
];

pub(super) fn matches(pattern: &str, name: &str) -> bool {
    let (beginning, end) = pattern.split_once('*').unwrap_or((pattern, ""));
    name.starts_with(beginning) && name.ends_with(end)
}

/// Removes the repeats from the list of all tests.
pub(super) fn remove(tests: &mut Vec<Test>) {
    let names: HashSet<String> = tests.iter().map(|test| test.name.clone()).collect();
    tests.retain(|test| {
        let is_kept = KEPT.iter().any(|pattern| matches(pattern, &test.name));
        let is_nightly = NIGHTLY.iter().any(|beginning| test.name.starts_with(beginning));
        !is_nightly && (is_kept || !is_repeat(&test.name, &names))
    });
}

fn is_repeat(name: &str, all_names: &HashSet<String>) -> bool {
    let is_variant = VARIANTS
        .iter()
        .any(|(part, original)| name.contains(part) && all_names.contains(&name.replace(part, original)));
    is_variant || FAMILIES.iter().any(|family| name.starts_with(family))
}

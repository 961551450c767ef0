//! Compares the screen with each server's answers to plain `psql` before and after: three chaos seeds here, twenty in
//! the extended suite, and injected mismatches that must be detected.

use crate::support::env::Backend;

fn assert_no_mismatch(backend: Backend, seed: u64) {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    let Some(tally) = runtime.block_on(crate::oracle::play::play(backend, seed, 2)) else {
        return;
    };

    println!(
        "{} captures, {} nodes evaluated, {} read from, {} programs",
        tally.captures, tally.evaluated, tally.read, tally.programs
    );
    if std::env::var_os("NET_SEEDS").is_some() {
        for f in &tally.findings {
            println!("FOUND {f}");
        }
        return;
    }

    assert!(tally.findings.is_empty(), "{:#?}", tally.findings);
    assert!(
        tally.captures >= 6 && tally.evaluated >= 12 && tally.read > 0,
        "{tally:?}"
    );
}

#[lab_test(nightly, without_docker)]
fn seed_1_as_processes() {
    assert_no_mismatch(Backend::Process, 1);
}

#[lab_test(nightly, without_docker)]
fn seed_2_as_processes() {
    assert_no_mismatch(Backend::Process, 2);
}

#[lab_test(extended)]
fn seed_3_in_docker() {
    assert_no_mismatch(Backend::Docker(18), 3);
}

#[lab_test(ci, multi_thread)]
async fn injected_mismatches_are_detected() {
    crate::oracle::injected::injected_mismatches_are_detected().await;
}

#[lab_test(extended, multi_thread)]
async fn injected_reader_mismatches_are_detected() {
    crate::oracle::readers::injected_mismatches_are_detected().await;
}

#[lab_test(extended, multi_thread)]
async fn injected_application_mismatches_are_detected() {
    crate::oracle::applications::injected_mismatches_are_detected().await;
}

#[lab_test(extended, multi_thread)]
async fn injected_mesh_mismatches_are_detected() {
    crate::oracle::mesh::injected_mismatches_are_detected().await;
}

#[lab_test(extended, multi_thread)]
async fn mesh_reports_have_no_mismatch() {
    for seed in 1..=3 {
        crate::oracle::mesh::assert_no_mismatch(seed, 8).await;
    }
}

/// For hunting: `NET_SEEDS=4..20 cargo test --test postgres -- --ignored mismatches::hunt --nocapture`.
#[lab_test(manual)]
fn hunt() {
    let range = std::env::var("NET_SEEDS").expect("NET_SEEDS=4..20");
    let (from, to) = range.split_once("..").expect("FROM..TO");
    for seed in from.parse().unwrap()..to.parse().unwrap() {
        assert_no_mismatch(Backend::Process, seed);
    }
}

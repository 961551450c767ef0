//! Compares the screen with each server's answers to plain `psql` before and after: three chaos seeds here, twenty in the extended suite, and
//! injected mismatches that must be detected.

use crate::kit::house::Ground;

fn nothing_untrue(ground: Ground, seed: u64) {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let Some(tally) = runtime.block_on(crate::net::play::play(ground, seed, 2)) else { return };
    println!(
        "{} casts, {} nodes judged, {} read from, {} programs",
        tally.casts, tally.judged, tally.read, tally.programs
    );
    if std::env::var_os("NET_SEEDS").is_some() {
        for f in &tally.findings {
            println!("FOUND {f}");
        }
        return;
    }
    assert!(tally.findings.is_empty(), "{:#?}", tally.findings);
    assert!(tally.casts >= 6 && tally.judged >= 12 && tally.read > 0, "{tally:?}");
}

#[test]
#[ignore = "long: the full set runs it"]
fn seed_1_as_processes() {
    nothing_untrue(Ground::Process, 1);
}

#[test]
#[ignore = "long: the full set runs it"]
fn seed_2_as_processes() {
    nothing_untrue(Ground::Process, 2);
}

#[test]
#[ignore = "long: the full set runs it"]
fn seed_3_in_docker() {
    nothing_untrue(Ground::Docker(18), 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn planted_untruths_are_caught() {
    crate::net::planted::all_are_caught().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: the full set runs it"]
async fn planted_untruths_of_readers_are_caught() {
    crate::net::readers::all_are_caught().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: the full set runs it"]
async fn planted_untruths_of_a_program_are_caught() {
    crate::net::programs::all_are_caught().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: the full set runs it"]
async fn planted_untruths_of_a_mesh_are_caught() {
    crate::net::mesh::all_are_caught().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: the full set runs it"]
async fn nothing_untrue_is_said_of_a_mesh() {
    for seed in 1..=3 {
        crate::net::mesh::nothing_untrue(seed, 8).await;
    }
}

/// For hunting: `NET_SEEDS=4..20 cargo test --test net -- --ignored --nocapture`.
#[test]
#[ignore = "a hunt for more, as long as one likes"]
fn hunt() {
    let range = std::env::var("NET_SEEDS").expect("NET_SEEDS=4..20");
    let (from, to) = range.split_once("..").expect("FROM..TO");
    for seed in from.parse().unwrap()..to.parse().unwrap() {
        nothing_untrue(Ground::Process, seed);
    }
}

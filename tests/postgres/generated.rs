//! The tests that are generated from data: lessons, case files, the fault matrix and seeds. Their programs inherit the
//! test's output, which is shown on failure.
//!
//! BACKEND is `processes`, `docker-17`, `docker-18` or `docker-19`. Under Patroni, it is `patroni` or `patroni-18`.
//!
//! - `lesson/BACKEND/NAME`: a lesson, played by the binary. Exercises skip 17 and 19, and run once with each solution.
//! - `lesson/image/NAME`: a lesson in the image (`docs/teaching/hosting.md`), offline and with a seat's resource
//!   limits.
//! - `case/BACKEND/NAME`: a file in `tests/cases`, as processes unless it needs PostgreSQL 16 or newer.
//! - `matrix/BACKEND/FAULT/MODE`: one cell of the tables in `docs/reference/faults.md`.
//! - `course/failure/NAME`, `course/healthy/NAME`: an entry of `tests/course/failures.toml`.
//! - `relays/NAME`: lessons about links, and chaos seeds, with `--relays sidecar`.
//! - `engine/ENGINE/NAME`: lessons on Docker 28 and Podman 4 and 5, including rootless, ssh and TLS.
//! - `vm/MACHINE/NAME`: a lesson of the first stage, on an imitated Mac or WSL 2.
//! - `oracle/BACKEND/SEED`: compares the screen, including the state line and the WAL bars, during chaos with what each
//!   server returns to `psql` (`tests/postgres/oracle`).
//! - `chaos/BACKEND/SEED`, `masters/docker-18/SEED`: a minute of `replab chaos`, with one primary or two.
//! - `prediction/SITUATION`: the sandbox's numbers, compared with what a failover then loses.
//! - `walk/LAB/SEED`: a random walk.

mod cases;
mod lessons;

use std::process::Command;

use crate::matrix::cell::{self, backend_name};
use crate::matrix::faults::{self, FAULTS, MODES};
use crate::runner::{Declaration, Test, Tier, on_two_workers};
use crate::support::env::{Backend, TestEnv};
use crate::support::patroni;

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
const DOCKER: Backend = Backend::Docker(18);
const SEEDS: [(u32, Tier); 3] = [(1, Tier::Extended), (2, Tier::Nightly), (3, Tier::Nightly)];
/// Chaos rounds per oracle run.
const ORACLE_ROUNDS: u32 = 6;
/// The default of `replab chaos` is for an idle machine.
const GENEROUS_RECOVERY: [&str; 2] = ["--within", "1m"];
const SIDECAR_ARGS: [&str; 2] = ["--relays", "sidecar"];

/// Parsing takes time, so a lesson or a case file only gets its tests if its name is wanted.
pub fn generate(is_wanted: impl Fn(&str) -> bool) -> Vec<Test> {
    let mut tests = matrix_tests();
    tests.extend(seeded_tests());
    tests.extend(crate::predictions::generate());
    tests.extend(crate::walk::generate());
    tests.extend(crate::recipes::in_use::generate());
    tests.extend(crate::causes::course::generate());
    tests.extend(cases::generate(&is_wanted));
    tests.extend(lessons::generate(&is_wanted));

    for test in &tests {
        let is_slow = (Tier::Short..=Tier::Nightly).contains(&test.declaration.tier);
        assert!(
            is_slow,
            "{} would never run: only the slow suites generate tests",
            test.name
        );
    }
    tests
}

/// A test that is skipped if the backend isn't available.
fn test_on(backend: Backend, name: String, declaration: Declaration, body: impl Fn(&TestEnv) + Send + 'static) -> Test {
    Test::new(name, declaration.on(backend), move || {
        if let Some(env) = TestEnv::on(backend) {
            body(&env);
        }
    })
}

fn matrix_tests() -> Vec<Test> {
    let mut tests = Vec::new();
    for backend in [Backend::Process, DOCKER] {
        for mode in MODES {
            let faults = FAULTS.iter().filter_map(|fault| faults::fault(fault.key, mode));
            for fault in faults.filter(|fault| cell::exists(backend, fault, mode)) {
                let name = format!("matrix/{}/{}/{}", backend_name(backend), fault.key, mode.name);
                let declaration = Declaration::of(cell::tier(backend, fault, mode));
                tests.push(test_on(backend, name, declaration, move |_| {
                    on_two_workers(Box::pin(cell::play(backend, fault, mode)));
                }));
            }
        }
    }
    tests
}

fn seeded_tests() -> Vec<Test> {
    let mut tests = Vec::new();
    for (seed, tier) in SEEDS {
        let declaration = Declaration::of(tier);
        for (backend, declaration) in [(Backend::Process, declaration), (DOCKER, declaration.nightly())] {
            let name = format!("chaos/{}/{seed:02}", backend_name(backend));
            tests.push(test_on(backend, name, declaration, move |env| {
                run_chaos(env, seed, &GENEROUS_RECOVERY);
            }));

            let name = format!("oracle/{}/{seed:02}", backend_name(backend));
            tests.push(test_on(backend, name, declaration, move |_| {
                on_two_workers(Box::pin(run_oracle(backend, seed)));
            }));
        }

        let name = format!("masters/docker-18/{seed:02}");
        tests.push(test_on(DOCKER, name, declaration, move |env| {
            run_chaos(env, seed, &["--masters", "2"]);
        }));

        let name = format!("relays/chaos/{seed:02}");
        tests.push(test_on(DOCKER, name, declaration, move |env| {
            run_chaos(env, seed, &[GENEROUS_RECOVERY, SIDECAR_ARGS].concat());
        }));
    }

    let backend = Backend::Patroni(patroni::INSTALLED);
    let name = "chaos/patroni/01".to_owned();
    tests.push(test_on(backend, name, Declaration::of(Tier::Extended), |env| {
        run_chaos(env, 1, &["--patroni"]);
    }));
    tests
}

fn run_chaos(env: &TestEnv, seed: u32, more_args: &[&str]) {
    let mut replab = env.replab(&["chaos", "--seed", &seed.to_string(), "--for", "1m"]);
    // Chaos that fails leaves its scenario in the current directory.
    replab.args(more_args).current_dir(env!("CARGO_TARGET_TMPDIR"));
    assert_succeeds(&mut replab);
}

async fn run_oracle(backend: Backend, seed: u32) {
    let played = crate::oracle::play::play(backend, seed.into(), ORACLE_ROUNDS);
    let tally = played.await.expect("the backend is available");
    assert!(tally.findings.is_empty(), "{}", tally.findings.join("\n"));
}

#[track_caller]
fn assert_succeeds(command: &mut Command) {
    let status = command.status().unwrap();
    assert!(status.success(), "{command:?}: {status}");
}

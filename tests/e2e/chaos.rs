//! Chaos on real PostgreSQL: fixed seeds pass, an injected defect is found and reproduced from the saved scenario, and
//! a signal leaves nothing behind.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use replab_chaos::report::RoundReport;
use replab_report::Report;
use rustix::process::{Pid, Signal, kill_process};

use crate::support::env::{Backend, TestEnv};

/// How soon everything must stream again: tests run side by side, on machines that are busy with other things.
const WITHIN: &str = "30s";
/// A run of some seconds never takes longer.
const DEADLINE: Duration = Duration::from_mins(3);

/// A run in progress, and the labs it was seen to have.
struct ChaosRun {
    child: Child,
    labs: BTreeSet<String>,
}

impl ChaosRun {
    fn start(env: &TestEnv, words: &[&str]) -> Self {
        let mut command = env.replab(words);
        command
            .current_dir(env.path())
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let child = command.spawn().unwrap();
        let mut run = Self {
            child,
            labs: BTreeSet::new(),
        };
        let end = Instant::now() + DEADLINE;

        while run.labs.is_empty() {
            assert!(Instant::now() < end, "no lab started");
            assert!(
                run.child.try_wait().unwrap().is_none(),
                "it ended: {}",
                run.end(env).err
            );
            run.labs = env.labs_of(run.child.id());
        }
        run
    }

    /// Waits for exit and checks for leftovers. A hung run is killed and its last output reported.
    fn end(&mut self, env: &TestEnv) -> ChaosOutput {
        let pid = Pid::from_child(&self.child);
        let (done, is_done) = mpsc::channel::<()>();
        let watch = thread::spawn(move || {
            let late = is_done.recv_timeout(DEADLINE) == Err(RecvTimeoutError::Timeout);
            late && kill_process(pid, Signal::KILL).is_ok()
        });
        let mut out = String::new();
        let mut err = String::new();
        self.child.stdout.take().unwrap().read_to_string(&mut out).unwrap();
        self.child.stderr.take().unwrap().read_to_string(&mut err).unwrap();
        drop(done);
        assert!(!watch.join().unwrap(), "it hung for {DEADLINE:?}:\n{out}\n{err}");
        let code = self.child.wait().unwrap().code();
        env.assert_gone(&self.labs);
        ChaosOutput { code, out, err }
    }
}

#[derive(Debug)]
struct ChaosOutput {
    code: Option<i32>,
    out: String,
    err: String,
}

fn report(env: &TestEnv) -> Report {
    serde_json::from_str(&std::fs::read_to_string(env.path().join("report.json")).unwrap()).unwrap()
}

/// Whether the round's writes have a durability guarantee under any primary: the rule still names another standby.
fn has_guarantee(round: &RoundReport) -> bool {
    ["remote_write", "on", "remote_apply"].contains(&round.level.as_str()) && round.rule.contains(',')
}

/// Short fixed seeds, chosen for their first rounds, which a slow machine gets through too: 5 and 17 begin with a
/// failover, 6 and 18 with a switchover, 8 with an automatic failover; 5 and 17 under a rule that guarantees
/// durability.
fn seeds_pass(backend: Backend, seeds: &[&str]) {
    let Some(env) = TestEnv::on(backend) else { return };
    for seed in seeds {
        let words = [
            "chaos",
            "--seed",
            seed,
            "--for",
            "10s",
            "--within",
            WITHIN,
            "--report",
            "report.json",
        ];
        let printed = ChaosRun::start(&env, &words).end(&env);
        assert_eq!(printed.code, Some(0), "seed {seed}\n{}\n{}", printed.out, printed.err);
        assert!(
            printed.out.contains(&format!("seed {seed}:")) && printed.out.contains("passed"),
            "{}",
            printed.out
        );
        let report = report(&env);
        let chaos = report.chaos.unwrap();
        assert_eq!(
            (report.verdict.as_str(), &chaos.failure, chaos.seed.to_string().as_str()),
            ("sound", &None, *seed)
        );
        assert!(!chaos.rounds.is_empty() && report.writes.acked > 10, "{}", printed.out);

        for round in &chaos.rounds {
            assert!(
                round.recovered_after_ms.is_some() && round.verdict.as_deref() == Some("sound"),
                "{round:?}"
            );
            assert!(!round.actions.is_empty(), "{round:?}");
            assert!(
                round.guaranteed > 0 || !has_guarantee(round),
                "no write had a durability guarantee: {round:?}"
            );
        }

        assert!(
            chaos.rounds.iter().any(has_guarantee) || !["5", "17"].contains(seed),
            "{:?}",
            chaos.rounds
        );

        let done = chaos
            .rounds
            .iter()
            .flat_map(|r| &r.actions)
            .filter(|a| a.outcome == replab_chaos::report::ActionOutcome::Done)
            .count();
        assert!(done >= 1, "{}", printed.out);
        assert!(
            !env.path().join(format!("chaos-{seed}.toml")).exists(),
            "nothing failed"
        );
    }
}

#[lab_test(ci)]
fn a_seed_passes_as_processes() {
    seeds_pass(Backend::Process, &["8"]);
}

#[lab_test(extended, without_docker)]
fn seeds_pass_as_processes() {
    seeds_pass(Backend::Process, &["17", "18"]);
}

#[lab_test(extended)]
fn seeds_pass_in_docker_17() {
    seeds_pass(Backend::Docker(17), &["6"]);
}

#[lab_test(extended)]
fn seeds_pass_in_docker_18() {
    seeds_pass(Backend::Docker(18), &["5"]);
}

/// Standbys with a ten-minute replay delay can't catch up in time: the run fails, and so does its saved scenario. Only
/// slow links are used: a standby reconnects only after replaying, which would fail the run for another reason.
#[lab_test(extended)]
fn injected_defect_is_found_and_reproducible() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let words = "chaos --seed 9 --faults slow --within 8s --set recovery_min_apply_delay=10min --report report.json";
    let words: Vec<&str> = words.split(' ').collect();
    let printed = ChaosRun::start(&env, &words).end(&env);
    assert_eq!(printed.code, Some(1), "{}\n{}", printed.out, printed.err);
    assert!(
        printed.err.contains("chaos failed: round 1:") && printed.err.contains("replab play chaos-9.toml"),
        "{}",
        printed.err
    );
    let chaos = report(&env).chaos.unwrap();
    assert_eq!(chaos.replay.as_deref(), Some("chaos-9.toml"));
    assert!(chaos.failure.unwrap().starts_with("round 1:"));
    let printed = ChaosRun::start(&env, &["play", "chaos-9.toml", "--headless"]).end(&env);
    assert_eq!(printed.code, Some(1), "{}\n{}", printed.out, printed.err);
}

/// The signal arrives while faults are active.
#[lab_test(extended)]
fn signal_stops_chaos_without_leftovers() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    for (signal, code) in [(Signal::INT, 130), (Signal::TERM, 143)] {
        let mut run = ChaosRun::start(&env, &["chaos", "--seed", "6", "--for", "1m", "--within", WITHIN]);
        let mut lines = BufReader::new(run.child.stdout.take().unwrap());
        let mut line = String::new();
        while !line.starts_with("round ") {
            line.clear();
            assert!(lines.read_line(&mut line).unwrap() > 0, "it exited before the signal");
        }

        kill_process(Pid::from_child(&run.child), signal).unwrap();
        run.child.stdout = Some(lines.into_inner());
        let printed = run.end(&env);
        assert_eq!(printed.code, Some(code), "{printed:?}");
    }
}

#[lab_test]
fn invalid_options_are_rejected() {
    let env = TestEnv::prepared(Backend::Process);
    for (words, part) in [
        (
            &["chaos", "--faults", "fire"][..],
            "possible values: kill, stop, freeze",
        ),
        (&["chaos", "--for", "soon"], "for example 30s or 2m"),
        (&["chaos", "--standbys", "0"], "1..=16"),
        (&["chaos", "--read-only"], "--read-only"),
    ] {
        let out = env.replab(words).output().unwrap();
        let err = String::from_utf8_lossy(&out.stderr);
        assert_eq!(out.status.code(), Some(2), "{words:?}: {err}");
        assert!(err.contains(part), "{words:?}: {err}");
    }
}

/// docs/learning/chaos.md has the table of kinds.
#[lab_test]
fn docs_list_every_fault_kind() {
    let text = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/learning/chaos.md")).unwrap();
    for kind in replab_chaos::kinds::KINDS {
        let line = format!("| `{}` | {} |", kind.name, kind.help);
        assert!(text.contains(&line), "docs/learning/chaos.md lacks:\n{line}");
    }
}

#[lab_test(short)]
fn multi_primary_copies_converge() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };

    let printed = ChaosRun::start(&env, &["chaos", "--masters", "2", "--seed", "2", "--for", "15s"]).end(&env);
    assert_eq!(printed.code, Some(0), "{printed:?}");
    assert!(
        printed.out.contains("converged: the two copies have the same rows")
            && printed.out.contains(" passed, 0 failed"),
        "{printed:?}"
    );
}

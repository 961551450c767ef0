//! Chaos on real PostgreSQL: fixed seeds pass, an injected defect is found and reproduced from the saved scenario, and a signal leaves nothing
//! behind.

use std::collections::BTreeSet;
use std::io::{BufRead as _, BufReader, Read as _};
use std::process::{Child, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use crate::kit::house::{Ground, House};
use replab::report::Report;
use replab::report::chaos::RoundReport;
use rustix::process::{Pid, Signal, kill_process};

/// How soon everything must stream again: tests run side by side, on machines that are busy with other things.
const WITHIN: &str = "30s";
/// A run of some seconds never takes longer.
const DEADLINE: Duration = Duration::from_mins(3);

/// A run in progress, and the labs it was seen to have.
struct Run {
    child: Child,
    labs: BTreeSet<String>,
}

impl Run {
    fn start(house: &House, words: &[&str]) -> Self {
        let mut command = house.replab(words);
        command.current_dir(house.path()).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let child = command.spawn().unwrap();
        let mut run = Self { child, labs: BTreeSet::new() };
        let end = Instant::now() + DEADLINE;
        while run.labs.is_empty() {
            assert!(Instant::now() < end, "no lab came");
            assert!(run.child.try_wait().unwrap().is_none(), "it ended: {}", run.end(house).err);
            run.labs = house.labs_of(run.child.id());
        }
        run
    }

    /// Waits for exit and checks for leftovers. A hung run is killed and its last output reported.
    fn end(&mut self, house: &House) -> Said {
        let (pid, (done, is_done)) = (Pid::from_child(&self.child), mpsc::channel::<()>());
        let watch = thread::spawn(move || {
            let late = is_done.recv_timeout(DEADLINE) == Err(RecvTimeoutError::Timeout);
            late && kill_process(pid, Signal::KILL).is_ok()
        });
        let (mut out, mut err) = (String::new(), String::new());
        self.child.stdout.take().unwrap().read_to_string(&mut out).unwrap();
        self.child.stderr.take().unwrap().read_to_string(&mut err).unwrap();
        drop(done);
        assert!(!watch.join().unwrap(), "it hung for {DEADLINE:?}:\n{out}\n{err}");
        let code = self.child.wait().unwrap().code();
        house.assert_gone(&self.labs);
        Said { code, out, err }
    }
}

#[derive(Debug)]
struct Said {
    code: Option<i32>,
    out: String,
    err: String,
}

fn report(house: &House) -> Report {
    serde_json::from_str(&std::fs::read_to_string(house.path().join("report.json")).unwrap()).unwrap()
}

/// Whether the round's writes have a durability guarantee under any primary: the rule still names another standby.
fn promises(round: &RoundReport) -> bool {
    ["remote_write", "on", "remote_apply"].contains(&round.level.as_str()) && round.rule.contains(',')
}

/// Short fixed seeds, chosen for their first rounds, which a slow machine gets through too: 5 and 17 begin with a failover, 6 and 18
/// with a switchover, 8 with an automatic failover; 5 and 17 under a rule that promises something.
fn seeds_pass(ground: Ground, seeds: &[&str]) {
    let Some(house) = House::on(ground) else { return };
    for seed in seeds {
        let words = ["chaos", "--seed", seed, "--for", "10s", "--within", WITHIN, "--report", "report.json"];
        let said = Run::start(&house, &words).end(&house);
        assert_eq!(said.code, Some(0), "seed {seed}\n{}\n{}", said.out, said.err);
        assert!(said.out.contains(&format!("seed {seed}:")) && said.out.contains("passed"), "{}", said.out);
        let report = report(&house);
        let chaos = report.chaos.unwrap();
        assert_eq!((report.verdict.as_str(), &chaos.failure, chaos.seed.to_string().as_str()), ("sound", &None, *seed));
        assert!(!chaos.rounds.is_empty() && report.writes.acked > 10, "{}", said.out);
        for round in &chaos.rounds {
            assert!(round.whole_after_ms.is_some() && round.verdict.as_deref() == Some("sound"), "{round:?}");
            assert!(!round.acts.is_empty(), "{round:?}");
            assert!(round.promised > 0 || !promises(round), "nothing was promised that could be broken: {round:?}");
        }
        assert!(chaos.rounds.iter().any(promises) || !["5", "17"].contains(seed), "{:?}", chaos.rounds);
        let done = chaos.rounds.iter().flat_map(|r| &r.acts).filter(|a| a.outcome == "done").count();
        assert!(done >= 1, "{}", said.out);
        assert!(!house.path().join(format!("chaos-{seed}.toml")).exists(), "nothing failed");
    }
}

#[test]
fn a_seed_passes_as_processes() {
    seeds_pass(Ground::Process, &["8"]);
}

#[test]
#[ignore = "long: the full set runs it"]
fn seeds_pass_as_processes() {
    seeds_pass(Ground::Process, &["17", "18"]);
}

#[test]
#[ignore = "long: the full set runs it"]
fn seeds_pass_in_docker_17() {
    seeds_pass(Ground::Docker(17), &["6"]);
}

#[test]
#[ignore = "long: the full set runs it"]
fn seeds_pass_in_docker_18() {
    seeds_pass(Ground::Docker(18), &["5"]);
}

/// Standbys with a ten-minute replay delay can't catch up in time: the run fails, and so does its saved scenario. Only slow links are used: a
/// standby reconnects only after replaying, which would fail the run for another reason.
#[test]
#[ignore = "long: the full set runs it"]
fn a_planted_defect_is_found_and_plays_again() {
    let Some(house) = House::on(Ground::Process) else { return };
    let words = "chaos --seed 9 --faults slow --within 8s --set recovery_min_apply_delay=10min --report report.json";
    let words: Vec<&str> = words.split(' ').collect();
    let said = Run::start(&house, &words).end(&house);
    assert_eq!(said.code, Some(1), "{}\n{}", said.out, said.err);
    assert!(
        said.err.contains("chaos failed: round 1:") && said.err.contains("replab play chaos-9.toml"),
        "{}",
        said.err
    );
    let chaos = report(&house).chaos.unwrap();
    assert_eq!(chaos.replay.as_deref(), Some("chaos-9.toml"));
    assert!(chaos.failure.unwrap().starts_with("round 1:"));
    let said = Run::start(&house, &["play", "chaos-9.toml", "--headless"]).end(&house);
    assert_eq!(said.code, Some(1), "{}\n{}", said.out, said.err);
}

/// The signal arrives while faults are active.
#[test]
#[ignore = "long: the full set runs it"]
fn a_signal_ends_it_and_leaves_nothing() {
    let Some(house) = House::on(Ground::Process) else { return };
    for (signal, code) in [(Signal::INT, 130), (Signal::TERM, 143)] {
        let mut run = Run::start(&house, &["chaos", "--seed", "6", "--for", "1m", "--within", WITHIN]);
        let mut lines = BufReader::new(run.child.stdout.take().unwrap());
        let mut line = String::new();
        while !line.starts_with("round ") {
            line.clear();
            assert!(lines.read_line(&mut line).unwrap() > 0, "it ended by itself");
        }
        kill_process(Pid::from_child(&run.child), signal).unwrap();
        run.child.stdout = Some(lines.into_inner());
        let said = run.end(&house);
        assert_eq!(said.code, Some(code), "{said:?}");
    }
}

#[test]
fn what_makes_no_sense_is_refused() {
    let house = House::prepared(Ground::Process);
    for (words, part) in [
        (&["chaos", "--faults", "fire"][..], "possible values: kill, stop, freeze"),
        (&["chaos", "--for", "soon"], "for example 30s or 2m"),
        (&["chaos", "--standbys", "0"], "1..=16"),
        (&["chaos", "--read-only"], "leave --read-only out"),
    ] {
        let out = house.replab(words).output().unwrap();
        let err = String::from_utf8_lossy(&out.stderr);
        assert_eq!(out.status.code(), Some(2), "{words:?}: {err}");
        assert!(err.contains(part), "{words:?}: {err}");
    }
}

/// docs/chaos.md has the table of kinds.
#[test]
fn the_document_names_every_kind() {
    let text = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/docs/chaos.md")).unwrap();
    for kind in replab::chaos::kinds::KINDS {
        let line = format!("| `{}` | {} |", kind.name, kind.help);
        assert!(text.contains(&line), "docs/chaos.md lacks:\n{line}");
    }
}

#[test]
#[ignore = "long: the full set runs it"]
fn primaries_that_replicate_to_each_other_come_to_equal_copies() {
    let Some(house) = House::on(Ground::Docker(18)) else { return };
    let said = Run::start(&house, &["chaos", "--masters", "2", "--seed", "2", "--for", "15s"]).end(&house);
    assert_eq!(said.code, Some(0), "{said:?}");
    assert!(said.out.contains("copies of two groups: converged") && said.out.contains(" held, 0 did not"), "{said:?}");
}

//! The items of the extended suite, and how each is run.

use std::fs::Permissions;
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use crate::matrix::cell::{RECOVERY_LIMIT_MS, backend_name, play};
use crate::matrix::faults::{FAULTS, MODES, MatrixFault, Mode};
use crate::matrix::{faults, page};
use crate::state::State;
use crate::stop;
use crate::support::env::{Backend, TestEnv};
use crate::support::{engines, lessons, skip};

use replab::report::Report;
use replab::runtime::versions::major_of;
use replab::scenario;
use replab::scenario::SHIPPED;

const BACKENDS: [Backend; 4] = [
    Backend::Process,
    Backend::Docker(17),
    Backend::Docker(18),
    Backend::Docker(19),
];
const SEEDS: std::ops::RangeInclusive<u32> = 1..=3;
/// A test that `cargo test` leaves out takes some minutes at most. Its program may have to be compiled first.
const TEST_LIMIT: Duration = Duration::from_mins(15);
/// Tests that depend on the PostgreSQL version. The others run only on 18, and so do exercises, whose numbers begin with these.
const BY_VERSION: [&str; 6] = [
    "facts::",
    "failover::manual_and_automatic_failover",
    "settings::",
    "shortfall::each_setting",
    "slots::",
    "trace::commit_lsn",
];
const EXERCISES: [char; 3] = ['4', '5', '6'];
/// Manual-only tests: they write screenshots, search without a time limit, or are run by other tests.
const MANUAL_ONLY: [&str; 3] = ["e2e::screenshots::", "mismatches::hunt", "runner::"];
/// Chaos rounds per oracle run.
const ORACLE_ROUNDS: u32 = 6;
/// A lesson takes a minute; chaos takes a minute plus startup and quiescing.
const LIMIT: Duration = Duration::from_mins(6);
/// A lesson on another engine, which is unpacked first and has a shorter timeout of its own.
const OTHER_ENGINE_LIMIT: Duration = Duration::from_mins(9);
/// The item that lints the program for macOS. Its first run installs a toolchain and checks every dependency.
pub const MACOS_LINTS: &str = "macos/clippy";
const MACOS_LIMIT: Duration = Duration::from_mins(20);

pub struct Item {
    pub name: String,
    backend: Backend,
    what: ItemKind,
}

enum ItemKind {
    /// A fault in every mode.
    Row(&'static str),
    /// A lesson, played with this solution.
    Lesson(&'static str, u32),
    Chaos(u32),
    /// Chaos with two primaries that replicate to each other.
    Masters(u32),
    /// A test of tests/postgres that `cargo test` leaves out.
    Test(String),
    /// A lesson on another container engine.
    OtherEngine(&'static str, &'static str),
    /// Compares the screen with the servers during chaos with this seed.
    Oracle(u32),
    /// A lesson about links, or a chaos seed, with sidecar relays.
    Sidecar(&'static str),
    SidecarChaos(u32),
    /// Clippy with macOS as the target.
    MacosLints,
}

/// Lessons that cut, slow or throttle links.
const LINKS: [&str; 9] = ["07", "10", "11", "21", "22", "23", "24", "26", "34"];
const SIDECAR_ARGS: [&str; 2] = ["--relays", "sidecar"];

/// Lessons played on other engines: one for each engine feature that a lab needs.
const OTHER_ENGINES: [(&str, &[&str]); 7] = [
    ("docker-28", &["01", "07", "22", "24"]),
    ("docker-28-containerd", &["22", "24"]),
    ("docker-28-ssh", &["07", "24", "59"]),
    ("docker-28-tls", &["07"]),
    ("podman-5", &["07", "20", "22", "24", "27"]),
    ("podman-5-rootless", &["07", "22", "24", "27"]),
    ("podman-4", &["07", "22"]),
];
/// The message when the backend can't freeze containers; not a failure.
const NO_FREEZER: &str = "can't freeze containers";

/// The test program with real servers, built as this one is.
///
/// `cargo test` passes package metadata in environment variables. Build scripts (that of `ring`) read the same variables, and cargo would
/// compile them and all that depends on them again.
fn cargo_test() -> Command {
    let mut cargo = Command::new(env!("CARGO"));
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("CARGO_PKG_") || name == "CARGO_MANIFEST_DIR" {
            cargo.env_remove(name);
        }
    }
    cargo
        .args(["test", "--quiet", "--locked", "--test", "postgres"])
        .current_dir(env!("CARGO_MANIFEST_DIR"));
    if !cfg!(debug_assertions) {
        cargo.arg("--release");
    }
    cargo.arg("--");
    cargo
}

/// The `#[ignore]` tests, as the test binary lists them. The ignore reason is not parsed.
fn long_tests() -> Vec<String> {
    let listed = cargo_test()
        .args(["--list", "--ignored"])
        .stderr(Stdio::inherit())
        .output()
        .expect("cargo runs");
    assert!(listed.status.success(), "the tests can't be built");
    let listed = String::from_utf8_lossy(&listed.stdout).into_owned();
    let tests = listed.lines().filter_map(|line| line.strip_suffix(": test"));
    let is_selected = |test: &&str| {
        let is_of = |families: &[&str]| families.iter().any(|family| test.starts_with(family));
        let is_usual = !test.ends_with("in_docker_17") && !test.ends_with("in_docker_19");
        !is_of(&MANUAL_ONLY) && (is_usual || is_of(&BY_VERSION))
    };
    tests.filter(is_selected).map(str::to_owned).collect()
}

/// All items, the quick ones first.
pub fn all() -> Vec<Item> {
    let mut items = Vec::new();
    for backend in page::BACKENDS {
        let is_played = |fault: &&MatrixFault| MODES.iter().any(|mode| page::exists(backend, fault, mode));
        for fault in FAULTS.iter().filter(is_played) {
            items.push(Item {
                name: format!("matrix/{}/{}", backend_name(backend), fault.key),
                backend,
                what: ItemKind::Row(fault.key),
            });
        }
    }
    for backend in BACKENDS {
        let plays = |lesson: &&str| match backend {
            Backend::Process => lessons::runs_as_processes(lesson),
            Backend::Docker(18) => true,
            Backend::Docker(_) => !lesson.starts_with(EXERCISES),
        };
        for lesson in SHIPPED.iter().map(|(lesson, _)| *lesson).filter(plays) {
            // Solutions differ only in their actions, which don't depend on the version or engine.
            let first = if lessons::runs_as_processes(lesson) {
                Backend::Process
            } else {
                Backend::Docker(18)
            };
            let solutions =
                scenario::load(lesson).map_or(1, |lesson| if backend == first { lesson.solutions.max(1) } else { 1 });
            for solution in 1..=solutions {
                let more = if solution > 1 {
                    format!("/{solution}")
                } else {
                    String::new()
                };
                let name = format!("lesson/{}/{lesson}{more}", backend_name(backend));
                items.push(Item {
                    name,
                    backend,
                    what: ItemKind::Lesson(lesson, solution),
                });
            }
        }
    }
    for test in long_tests() {
        items.push(Item {
            name: format!("test/{test}"),
            backend: Backend::Process,
            what: ItemKind::Test(test),
        });
    }
    let named = |number: &str| {
        SHIPPED
            .iter()
            .map(|(name, _)| *name)
            .find(|name| name.starts_with(number))
            .unwrap()
    };
    let backend = Backend::Docker(18);
    let lessons = LINKS.map(|number| (named(number).to_owned(), ItemKind::Sidecar(named(number))));
    let chaos = SEEDS.map(|seed| (format!("chaos/{seed:02}"), ItemKind::SidecarChaos(seed)));
    items.extend(lessons.into_iter().chain(chaos).map(|(name, what)| Item {
        name: format!("relays/{name}"),
        backend,
        what,
    }));
    for (engine, lessons) in OTHER_ENGINES {
        items.extend(lessons.iter().map(|number| named(number)).map(|lesson| Item {
            name: format!("engine/{engine}/{lesson}"),
            backend,
            what: ItemKind::OtherEngine(engine, lesson),
        }));
    }
    for seed in SEEDS {
        items.push(Item {
            name: format!("masters/docker-18/{seed:02}"),
            backend: Backend::Docker(18),
            what: ItemKind::Masters(seed),
        });
    }
    for backend in [Backend::Process, Backend::Docker(18)] {
        for seed in SEEDS {
            items.push(Item {
                name: format!("chaos/{}/{seed:02}", backend_name(backend)),
                backend,
                what: ItemKind::Chaos(seed),
            });
            items.push(Item {
                name: format!("oracle/{}/{seed:02}", backend_name(backend)),
                backend,
                what: ItemKind::Oracle(seed),
            });
        }
    }
    items.push(Item {
        name: MACOS_LINTS.to_owned(),
        backend: Backend::Process,
        what: ItemKind::MacosLints,
    });
    items
}

impl Item {
    /// Runs it; an error says in a line why it failed. An item that can't run here leaves its reason in `skip`.
    pub fn run(&self, state: &State) -> Result<(), String> {
        let needs_no_backend = matches!(self.what, ItemKind::Test(_) | ItemKind::MacosLints);
        if !needs_no_backend && !catching(|| self.backend.is_available())? {
            return Ok(());
        }
        match self.what {
            ItemKind::Row(fault) => self.row(fault, state),
            ItemKind::Lesson(lesson, solution) => self.lesson(lesson, solution, state),
            ItemKind::Test(ref test) => self.test(test, state),
            ItemKind::OtherEngine(engine, lesson) => self.on_other_engine(engine, lesson, state),
            ItemKind::MacosLints => self.macos_lints(state),
            ItemKind::Oracle(seed) => self.oracle(seed),
            ItemKind::Sidecar(lesson) => {
                self.program(&[&["play", lesson, "--headless"][..], &SIDECAR_ARGS].concat(), state)
            }
            ItemKind::SidecarChaos(seed) => self.program(
                &[
                    &["chaos", "--seed", &seed.to_string(), "--for", "1m"][..],
                    &SIDECAR_ARGS,
                ]
                .concat(),
                state,
            ),
            ItemKind::Masters(seed) => self
                .program(
                    &["chaos", "--masters", "2", "--seed", &seed.to_string(), "--for", "1m"],
                    state,
                )
                .map(drop),
            ItemKind::Chaos(seed) => self
                .program(&["chaos", "--seed", &seed.to_string(), "--for", "1m"], state)
                .map(drop),
        }
    }

    fn row(&self, fault: &'static str, state: &State) -> Result<(), String> {
        let mut slow = Vec::new();
        let is_played =
            |mode: &&Mode| faults::fault(fault, mode).is_some_and(|fault| page::exists(self.backend, fault, mode));
        for mode in MODES.iter().filter(is_played) {
            match in_process(play(self.backend, fault, mode.name)) {
                Ok(Some(cell)) => {
                    state.save_cell(&cell);
                    if cell.recovery_ms > RECOVERY_LIMIT_MS {
                        slow.push(format!("{}: recovered only after {} ms", mode.name, cell.recovery_ms));
                    }
                }
                Ok(None) => return Err(format!("{}: the backend is not available", mode.name)),
                Err(why) => return Err(format!("{}: {why}", mode.name)),
            }
        }
        if slow.is_empty() { Ok(()) } else { Err(slow.join("; ")) }
    }

    fn on_other_engine(&self, engine: &str, lesson: &str, state: &State) -> Result<(), String> {
        let file = self.report(state)?;
        let path = file.to_string_lossy().into_owned();
        let words: Vec<String> = ["play", lesson, "--headless", "--report", &path]
            .map(str::to_owned)
            .into();
        let words: Vec<String> = words.into_iter().chain(self.backend.args()).collect();
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let env = TestEnv::prepared(self.backend);
        let mut command = engines::on_engine(engine, &env, r#"exec "$0" "$@""#, &words);
        let status = self.run_to_completion(&mut command, OTHER_ENGINE_LIMIT, state)?;
        let log = state.log(&self.name);
        let output = std::fs::read_to_string(&log).map_err(|e| e.to_string())?;
        if let Some(why) = engines::skip_reason(status, &output) {
            return catching(|| engines::skip(&why));
        }
        match status.code() {
            Some(0) => self.check_report(&file).map(drop),
            Some(4) if engine == "podman-5-rootless" && output.contains(NO_FREEZER) && freezes(lesson)? => Ok(()),
            _ => Err(format!("{status}; {}", log.display())),
        }
    }

    fn oracle(&self, seed: u32) -> Result<(), String> {
        match in_process(crate::oracle::play::play(self.backend, seed.into(), ORACLE_ROUNDS))? {
            Some(tally) if tally.findings.is_empty() => Ok(()),
            Some(tally) => Err(tally.findings.join("; ")),
            None => Err("the backend is not available".to_owned()),
        }
    }

    fn lesson(&self, lesson: &str, solution: u32, state: &State) -> Result<(), String> {
        let file = self.report(state)?;
        let recording = file.with_extension("replab");
        let [report_path, recording_path] = [&file, &recording].map(|path| path.to_string_lossy().into_owned());
        let number = solution.to_string();
        let words = [
            "play",
            lesson,
            "--solution",
            &number,
            "--headless",
            "--report",
            &report_path,
            "--record",
            &recording_path,
        ];
        self.program(&words, state)?;
        let report = self.check_report(&file)?;
        let replayed = catching(|| lessons::replays_to(&recording, &report));
        if replayed.is_ok()
            && solution == 1
            && self.backend == Backend::Docker(18)
            && std::env::var_os("REPLAB_BLESS").is_some()
        {
            // What `cargo test` plays again (tests/model/recorded.rs).
            let kept = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/recordings/{lesson}.replab"));
            std::fs::copy(&recording, kept).map_err(|e| e.to_string())?;
        }
        std::fs::remove_file(&recording).map_err(|e| e.to_string())?;
        replayed
    }

    /// The path for the lesson's report. A stale report is removed.
    fn report(&self, state: &State) -> Result<PathBuf, String> {
        // The same item may be played by two processes at once.
        let file = state
            .log(&self.name)
            .with_extension(format!("{}.json", std::process::id()));
        match std::fs::remove_file(&file) {
            Err(e) if e.kind() != ErrorKind::NotFound => Err(format!("{}: {e}", file.display())),
            _ => Ok(file),
        }
    }

    fn check_report(&self, file: &Path) -> Result<Report, String> {
        let report = std::fs::read_to_string(file).map_err(|e| e.to_string())?;
        let report: Report = serde_json::from_str(&report).map_err(|e| e.to_string())?;
        if (report.expectations.failed, report.verdict.as_str()) != (0, "sound") || report.expectations.passed == 0 {
            return Err(format!("verdict {}, {:?}", report.verdict, report.expectations));
        }
        match self.backend {
            Backend::Docker(major) if major_of(&report.postgres) != Some(major) => Err(report.postgres),
            _ => Ok(report),
        }
    }

    fn test(&self, test: &str, state: &State) -> Result<(), String> {
        let mut cargo = cargo_test();
        cargo.args(["--exact", "--ignored", test]);
        // All temporary files go here, because a killed test binary doesn't clean up.
        let dir = tempfile::Builder::new()
            .prefix("replab-")
            .tempdir()
            .map_err(|e| e.to_string())?;
        std::fs::set_permissions(dir.path(), Permissions::from_mode(0o711)).map_err(|e| e.to_string())?;
        let ended = self.run_ok(cargo.env("TMPDIR", dir.path()), TEST_LIMIT, state);
        stop::sweep_envs(dir.path());
        let output = std::fs::read_to_string(state.log(&self.name)).unwrap_or_default();
        if let Some(line) = output
            .lines()
            .skip_while(|line| !line.starts_with(skip::SUMMARY))
            .nth(1)
        {
            // The test has already failed if `CI` forbids this skip.
            skip::skip_even_on_ci(line.trim_start().trim_start_matches('1'));
        }
        ended
    }

    fn macos_lints(&self, state: &State) -> Result<(), String> {
        let has_client = Command::new("micromamba").arg("--version").output().is_ok();
        if !catching(|| skip::require(has_client, "needs micromamba"))? {
            return Ok(());
        }
        let mut script = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join(".ci/macos-lints"));
        self.run_ok(
            script.arg(Path::new(env!("CARGO_TARGET_TMPDIR")).join("macos")),
            MACOS_LIMIT,
            state,
        )
    }

    /// Runs the binary in its own test environment.
    fn program(&self, words: &[&str], state: &State) -> Result<(), String> {
        let env = TestEnv::prepared(self.backend);
        // Chaos that fails leaves its scenario where it ran.
        self.run_ok(env.replab(words).current_dir(&state.dir), LIMIT, state)
    }

    fn run_ok(&self, command: &mut Command, limit: Duration, state: &State) -> Result<(), String> {
        let status = self.run_to_completion(command, limit, state)?;
        if status.success() {
            Ok(())
        } else {
            Err(format!("{status}; {}", state.log(&self.name).display()))
        }
    }

    /// Runs a command with a timeout and keeps its output in the state directory.
    fn run_to_completion(&self, command: &mut Command, limit: Duration, state: &State) -> Result<ExitStatus, String> {
        let log = state.log(&self.name);
        let out = std::fs::File::create(&log).map_err(|e| e.to_string())?;
        let err = out.try_clone().map_err(|e| e.to_string())?;
        command.stdin(Stdio::null()).stdout(out).stderr(err);
        stop::run(command, limit).map_err(|why| format!("{why}; {}", log.display()))
    }
}

/// Whether a lesson freezes nodes.
fn freezes(lesson: &str) -> Result<bool, String> {
    scenario::load(lesson)
        .map(|lesson| lesson.script.freezes_nodes())
        .map_err(|e| e.to_string())
}

/// Turns a panic into an error.
fn catching<T>(work: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| panic_message(panic.as_ref()))
}

/// Runs work whose labs are in this process; a panic becomes an error.
fn in_process<T>(work: impl Future<Output = T>) -> Result<T, String> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    let played = catching(|| runtime.block_on(stop::unless_stopped(work)));
    runtime.shutdown_timeout(Duration::from_secs(5));
    if stop::requested() {
        stop::sweep_own();
    }
    played
}

/// The first line of a panic.
fn panic_message(panic: &(dyn std::any::Any + Send)) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    let text = text
        .or_else(|| panic.downcast_ref::<&str>().map(|s| (*s).to_owned()))
        .unwrap_or_default();
    text.lines().next().unwrap_or("it panicked").to_owned()
}

//! Runs this binary's tests as libtest would, but with tiers, timeouts and skips at run time (`support::skip`). Each
//! test has its own process, whose output is shown only if it fails.
//!
//! Servers spend most of their time waiting, so the runner starts tests until there are nine servers per core, up to
//! 36. `--test-threads N` allows N tests with 3N servers in all. The longest tests start first, according to
//! `tests/postgres/durations.txt`. Tests that need the whole machine run last.
//!
//! Labs that run as processes keep their data in `/dev/shm`, if that holds at least 6 GiB and allows programs to run.
//! This saves CPU time, and keeps one test's disk writes from stalling another test's commits. To test on a disk, set
//! `TMPDIR=/tmp`.
//!
//! Chromium aborts its requests whenever Docker changes the machine's networks. A test that browses a server therefore
//! runs only alongside tests that declare that they don't use Docker.
//!
//! A test times out after 30 minutes; `--timeout SECONDS` overrides that. A timeout, Ctrl-C or SIGTERM ends the test's
//! processes and removes its labs. After a `kill -9`, run `replab clean`.
//!
//! If root uses `--short` or `--extended`, each test runs as `nobody`, through `tests/as-user.sh`. If a test turns out
//! to need Docker or root, it exits and is restarted as root. Tests running as `nobody` keep their files in
//! `target/tmp/nobody`. The script needs a mount namespace, so in an unprivileged container, start the tests as an
//! ordinary user. With cgroup v1 and without systemd, a run started by root also moves into its own CPU cgroup, so that
//! its servers don't starve its containers.
//!
//! For mutual exclusion between tests, use `lock` in `tests/support/env.rs`.

mod cpu_share;
mod declaration;
mod demand;
mod durations;
mod options;
mod postgresql;
mod queue;
mod selection_tests;
mod side_subjects;
mod stop;
mod tests;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::panic::{self, AssertUnwindSafe};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::process::{Command, ExitCode, Stdio};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use clap::Parser;
use libtest_mimic::{Arguments, Completion, Failed, Trial};
use tempfile::TempDir;

use self::cpu_share::CpuShare;
pub use self::declaration::{Declaration, Tier};
use self::durations::Durations;
use self::options::Options;
use self::queue::Queue;
use crate::support::{env, skip};
use crate::{HAS_SLOW_TESTS, generated};

/// Most tests take seconds. On a new machine one may first download packages, build an image or install a toolchain.
/// Beside other tests, the first build of the class's image takes 16 minutes on two cores.
const TIMEOUT: Duration = Duration::from_mins(30);
/// The exit code of a run that a signal ended.
const INTERRUPTED: u8 = 130;
/// The exit code of a test that an ordinary user can't run.
const NEEDS_ROOT: u8 = 77;
const AS_USER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/as-user.sh");

/// A function with `#[lab_test]`.
pub struct TestFunction {
    path: &'static str,
    declaration: Declaration,
    /// None if this program leaves the test out. The compiler then generates no code for it.
    run: Option<fn()>,
}

inventory::collect!(TestFunction);

impl TestFunction {
    pub const fn new(path: &'static str, declaration: Declaration, run: fn()) -> Self {
        let is_included = HAS_SLOW_TESTS || matches!(declaration.tier, Tier::Quick);
        Self {
            path,
            declaration,
            run: if is_included { Some(run) } else { None },
        }
    }

    fn to_test(&self) -> Option<Test> {
        let (_crate_name, name) = self.path.split_once("::").expect("a path");
        Some(Test::new(name.to_owned(), self.declaration, self.run?))
    }
}

/// The body of an async test. It is boxed, so that the runtime's code isn't compiled again for each test.
type TestFuture = Pin<Box<dyn Future<Output = ()>>>;

pub fn on_one_thread(test: TestFuture) {
    env::block_on(test);
}

pub fn on_two_workers(test: TestFuture) {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(2)
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(test);
}

/// A test function, or a generated test. It fails by panicking.
pub struct Test {
    pub name: String,
    pub declaration: Declaration,
    run: Box<dyn Fn() + Send>,
}

impl Test {
    pub fn new(name: String, declaration: Declaration, run: impl Fn() + Send + 'static) -> Self {
        Self {
            name,
            declaration,
            run: Box::new(run),
        }
    }
}

/// Whether the run should regenerate the recordings and the manual's tables.
pub fn is_blessing() -> bool {
    std::env::var_os("REPLAB_BLESS").is_some()
}

pub fn main() -> ExitCode {
    let options = Options::parse();
    if let Some(name) = &options.child {
        return run_as_child(name);
    }

    if !HAS_SLOW_TESTS && (options.is_slow_suite() || options.save_durations) {
        eprintln!("error: this program only has the quick tests; use `cargo test --test postgres`");
        return ExitCode::from(2);
    }

    // No generated test is quick, and generating them takes a moment.
    let candidates = if options.is_slow_suite() {
        all_tests()
    } else {
        test_functions().collect()
    };
    let tests = match options.select(candidates) {
        Ok(tests) => tests,
        Err(why) => {
            eprintln!("error: {why}");
            return ExitCode::from(2);
        }
    };

    let selected = tests.len();
    let runs_any = selected > 0 && !options.libtest.list;
    let run = Arc::new(Run::new(&options, runs_any));
    let trials = tests.into_iter().map(|test| trial(test, &run)).collect();
    let args = libtest_arguments(&options, selected);

    let _cpu_share = (runs_any && options.is_slow_suite()).then(CpuShare::enter);
    stop::watch_signals();
    let conclusion = libtest_mimic::run(&args, trials);
    if args.list {
        return ExitCode::SUCCESS;
    }

    run.print_skipped();
    if !options.is_slow_suite() {
        eprintln!(
            "These were the quick tests. `bash .ci/check` checks a change, and --extended runs all the slow tests.\n"
        );
    }
    if options.save_durations {
        durations::save(run.durations.lock().unwrap().clone());
    }
    if stop::is_requested() {
        return ExitCode::from(INTERRUPTED);
    }
    conclusion.exit_code()
}

fn test_functions() -> impl Iterator<Item = Test> {
    inventory::iter::<TestFunction>().filter_map(TestFunction::to_test)
}

/// Every test of this binary, sorted by name.
pub fn all_tests() -> Vec<Test> {
    let mut tests: Vec<Test> = test_functions().chain(generated::generate(|_| true)).collect();
    tests.sort_by(|a, b| a.name.cmp(&b.name));
    tests
}

fn run_as_child(name: &str) -> ExitCode {
    stop::leave_session();
    let has_name = |test: &Test| test.name == name;
    let test = test_functions()
        .find(has_name)
        .or_else(|| {
            generated::generate(|file| name.contains(file))
                .into_iter()
                .find(has_name)
        })
        .expect("a test of this name");

    (test.run)();
    if skip::asks_for_root() {
        return ExitCode::from(NEEDS_ROOT);
    }
    if let Some(why) = skip::take_reasons() {
        fs::write(file_of(&env::run_dir(), name, "skipped"), why).unwrap();
    }
    ExitCode::SUCCESS
}

/// The arguments for libtest-mimic. It takes only one filter, so it gets tests that are already filtered.
fn libtest_arguments(options: &Options, test_count: usize) -> Arguments {
    let mut args = options.libtest.clone();
    args.filter = None;
    args.skip.clear();
    args.ignored = false;
    // The queue decides which test runs next, so each test waits for its turn on a thread of its own.
    args.test_threads = Some(test_count.max(1));
    args
}

fn trial(test: Test, run: &Arc<Run>) -> Trial {
    let run = Arc::clone(run);
    let demand = test.declaration.demand();
    let turn = run.queue.lock().unwrap().push(demand);

    Trial::ignorable_test(test.name.clone(), move || {
        turn.recv()?;
        let outcome = panic::catch_unwind(AssertUnwindSafe(|| run.run(&test)));
        run.queue.lock().unwrap().finish(demand);
        outcome.unwrap_or_else(|payload| panic::resume_unwind(payload))
    })
}

/// The path of a test's file in `dir`. A test's name may contain `/`, and artifact uploads refuse `:`.
fn file_of(dir: &Path, test: &str, extension: &str) -> PathBuf {
    let stem = test.replace('/', "+").replace("::", ".");
    dir.join(format!("{stem}.{extension}"))
}

/// What the tests of one run share.
struct Run {
    dir: TempDir,
    environment: Vec<(&'static str, OsString)>,
    captures: bool,
    /// Replaces the timeout of each test.
    timeout: Option<Duration>,
    /// Whether tests run as an ordinary user, unless they need Docker or root.
    drops_root: bool,
    /// The number of skipped tests for each reason.
    skipped: Mutex<BTreeMap<String, usize>>,
    /// How long each test took that passed.
    durations: Mutex<Durations>,
    queue: Mutex<Queue>,
}

impl Run {
    fn new(options: &Options, needs_postgres: bool) -> Self {
        let dir = tempfile::Builder::new().prefix("replab-tests-").tempdir().unwrap();
        let is_root = rustix::process::geteuid().is_root();
        if is_root {
            // Servers and tests that run as other users need access.
            fs::set_permissions(dir.path(), Permissions::from_mode(0o1733)).unwrap();
        }

        let mut environment = vec![(env::RUN_DIR, dir.path().into())];
        if needs_postgres {
            environment.extend(postgresql::fetch_if_missing());
        }

        Self {
            dir,
            environment,
            captures: !(options.libtest.nocapture || options.libtest.show_output || options.no_capture),
            timeout: options.timeout.map(Duration::from_secs),
            // Only the owner of the checkout can write the files that blessing regenerates.
            drops_root: is_root && options.is_slow_suite() && !is_blessing(),
            skipped: Mutex::default(),
            durations: Mutex::default(),
            queue: Mutex::new(Queue::new(options.max_tests_at_once())),
        }
    }

    fn run(&self, test: &Test) -> Result<Completion, Failed> {
        if stop::is_requested() {
            return Ok(Completion::ignored_with("interrupted"));
        }

        let program = std::env::current_exe()?;
        if self.drops_root {
            let mut as_user = Command::new(AS_USER);
            as_user.arg(&program).env(skip::CAN_RUN_AS_ROOT, "1");
            if let Some(completion) = self.run_child(test, as_user)? {
                return Ok(completion);
            }
        }

        let completion = self.run_child(test, Command::new(program))?;
        completion.ok_or_else(|| "the test asked for root".into())
    }

    /// Returns None if the test ended early because it needs root.
    fn run_child(&self, test: &Test, mut child: Command) -> Result<Option<Completion>, Failed> {
        // Not a pipe, which a leaked process would keep open.
        let log = file_of(self.dir.path(), &test.name, "log");
        child.args(["--child", &test.name]);
        child.envs(self.environment.clone()).stdin(Stdio::null());
        if self.captures {
            let output = File::create(&log)?;
            child.stdout(output.try_clone()?).stderr(output);
        }

        let began = Instant::now();
        let why = match stop::run(&mut child, self.timeout_of(test))? {
            stop::Outcome::Exited(status) if status.success() => {
                return Ok(Some(self.passed_or_skipped(&test.name, began.elapsed())));
            }
            stop::Outcome::Exited(status) if status.code() == Some(NEEDS_ROOT.into()) => return Ok(None),
            stop::Outcome::Interrupted => return Ok(Some(Completion::ignored_with("interrupted"))),
            stop::Outcome::Exited(status) => status.to_string(),
            stop::Outcome::TimedOut(timeout) => format!("timed out after {} s", timeout.as_secs()),
        };
        Err(keep_failure(&test.name, &log, &why))
    }

    fn timeout_of(&self, test: &Test) -> Option<Duration> {
        match self.timeout {
            Some(timeout) => Some(timeout),
            None if test.declaration.tier == Tier::Manual => None,
            None => Some(TIMEOUT),
        }
    }

    fn passed_or_skipped(&self, test: &str, took: Duration) -> Completion {
        if let Ok(why) = fs::read_to_string(file_of(self.dir.path(), test, "skipped")) {
            *self.skipped.lock().unwrap().entry(why.clone()).or_default() += 1;
            return Completion::ignored_with(format!("skipped: {why}"));
        }

        self.durations.lock().unwrap().insert(test.to_owned(), took.as_secs());
        Completion::Completed
    }

    fn print_skipped(&self) {
        let count: usize = self.skipped.lock().unwrap().values().sum();
        if count == 0 {
            return;
        }

        eprintln!("{}: {count} of the ignored tests", skip::SUMMARY);
        for (why, count) in self.skipped.lock().unwrap().iter() {
            eprintln!("{count:5}  {why}");
        }
        eprintln!();
    }
}

/// Saves the output of a failed test in `target/tmp/failures`, where it can be read before the run has ended.
fn keep_failure(test: &str, log: &Path, why: &str) -> Failed {
    let output = fs::read(log).unwrap_or_default();
    let message = format!("{}{why}", String::from_utf8_lossy(&output));

    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("failures");
    fs::create_dir_all(&dir).unwrap();
    fs::write(file_of(&dir, test, "log"), &message).unwrap();
    message.into()
}

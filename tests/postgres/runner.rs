//! Runs this binary's tests as libtest would, but with timeouts, skips at run time (`support::skip`) and the options of
//! the extended suite. Each test has its own process, whose output is shown only if it fails.

mod postgresql;
mod stop;
mod tests;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, RwLock};
use std::time::{Duration, Instant};

use clap::Parser;
use libtest_mimic::{Arguments, Completion, Conclusion, Failed, Trial};
use tempfile::TempDir;

use crate::extended::results::{self, Results};
use crate::extended::{self, items};
use crate::support::{env, skip};

/// An ordinary test takes seconds. On a new machine it may first download packages and build an image.
const ORDINARY_TIMEOUT: Duration = Duration::from_mins(10);
/// The exit code of a run that a signal ended.
const INTERRUPTED: u8 = 130;

/// A function with `#[lab_test]`.
pub struct TestFunction {
    path: &'static str,
    is_ignored: bool,
    run: fn(),
}

inventory::collect!(TestFunction);

impl TestFunction {
    pub const fn new(path: &'static str, is_ignored: bool, run: fn()) -> Self {
        Self { path, is_ignored, run }
    }

    fn to_test(&self) -> Test {
        let (_crate_name, name) = self.path.split_once("::").expect("a path");
        Test {
            name: name.to_owned(),
            is_ignored: self.is_ignored,
            run: Box::new(self.run),
        }
    }
}

/// A test function, or a generated test of the extended suite. It fails by panicking.
pub struct Test {
    pub name: String,
    pub is_ignored: bool,
    pub run: Box<dyn Fn() + Send>,
}

/// The options of libtest, and those of the extended suite.
#[derive(Parser)]
struct Options {
    #[command(flatten)]
    libtest: Arguments,
    /// Further filters; a test runs if any filter matches.
    more_filters: Vec<String>,
    /// The same as --nocapture.
    #[arg(long)]
    no_capture: bool,
    /// Replaces the timeout of each test.
    #[arg(long, value_name = "SECONDS")]
    timeout: Option<u64>,
    #[command(flatten)]
    suite: extended::SuiteOptions,
    /// Runs one test in this process.
    #[arg(long, hide = true)]
    child: Option<String>,
}

impl Options {
    /// Whether the filters, `--skip` and `--ignored` select this test.
    fn selects(&self, test: &Test) -> bool {
        let matches = |filter: &String| {
            if self.libtest.exact {
                test.name == *filter
            } else {
                test.name.contains(filter)
            }
        };
        if self.libtest.skip.iter().any(matches) || (self.libtest.ignored && !test.is_ignored) {
            return false;
        }

        match &self.libtest.filter {
            Some(filter) => matches(filter) || self.more_filters.iter().any(matches),
            None => true,
        }
    }
}

pub fn main() -> ExitCode {
    let options = Options::parse();
    if let Some(name) = &options.child {
        run_as_child(name);
        return ExitCode::SUCCESS;
    }

    let mut tests = all_tests();
    let total = tests.len();
    tests.retain(|test| options.selects(test));
    if options.suite.extended {
        tests = match extended::select(tests, &options.suite) {
            Ok(tests) => tests,
            Err(why) => {
                eprintln!("error: {why}");
                return ExitCode::from(2);
            }
        };
    }

    let results = options.suite.extended.then(Results::of_current_commit);
    let selected = tests.len();
    if let Some(results) = &results
        && options.suite.resume
    {
        tests.retain(|test| !results.has_passed(&test.name));
    }
    let resumed = selected - tests.len();

    // A test that must run alone holds up all threads, so these come last.
    tests.sort_by_key(|test| extended::runs_alone(&test.name));

    let runs_any = !tests.is_empty() && !options.libtest.list;
    let run = Arc::new(Run::new(&options, results, runs_any));
    let trials = tests.into_iter().map(|test| trial(test, &run)).collect();
    let args = libtest_arguments(&options);

    stop::watch_signals();
    let conclusion = libtest_mimic::run(&args, trials);
    if args.list {
        return ExitCode::SUCCESS;
    }

    if selected < total && !options.suite.extended {
        eprintln!("{} tests were filtered out\n", total - selected);
    }
    run.print_skipped();
    run.finish_extended(&conclusion, resumed);
    if stop::is_requested() {
        return ExitCode::from(INTERRUPTED);
    }
    conclusion.exit_code()
}

fn test_functions() -> impl Iterator<Item = Test> {
    inventory::iter::<TestFunction>().map(TestFunction::to_test)
}

/// Every test of this binary, sorted by name.
pub fn all_tests() -> Vec<Test> {
    let mut tests: Vec<Test> = test_functions().chain(items::all()).collect();
    tests.sort_by(|a, b| a.name.cmp(&b.name));
    tests
}

fn run_as_child(name: &str) {
    // Generating tests parses every lesson, which a test function needn't wait for.
    let test = test_functions()
        .find(|test| test.name == name)
        .or_else(|| items::all().into_iter().find(|test| test.name == name))
        .expect("a test of this name");

    (test.run)();
    if let Some(why) = skip::take_reasons() {
        fs::write(file_of(&env::run_dir(), name, "skipped"), why).unwrap();
    }
}

/// The arguments for libtest-mimic. It takes only one filter, so it gets tests that are already filtered.
fn libtest_arguments(options: &Options) -> Arguments {
    let mut args = options.libtest.clone();
    args.filter = None;
    args.skip.clear();
    args.include_ignored |= options.suite.extended;
    if args.test_threads.is_none()
        && let Ok(threads) = std::env::var("RUST_TEST_THREADS")
    {
        args.test_threads = threads.parse().ok();
    }
    args
}

fn trial(test: Test, run: &Arc<Run>) -> Trial {
    let run = Arc::clone(run);
    let is_ignored = test.is_ignored;
    Trial::ignorable_test(test.name.clone(), move || run.run_in_turn(&test)).with_ignored_flag(is_ignored)
}

/// The path of a test's file in `dir`. A test's name may contain `/`, and artifact uploads refuse `:`.
pub fn file_of(dir: &Path, test: &str, extension: &str) -> PathBuf {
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
    /// No test starts after this.
    last_start: Option<Instant>,
    /// Only the extended suite keeps its results.
    results: Option<Results>,
    /// A test that must run alone holds the write lock. Every other test holds a read lock.
    machine: RwLock<()>,
    /// The number of skipped tests for each reason.
    skipped: Mutex<BTreeMap<String, usize>>,
    /// The number of tests that would have started after `last_start`.
    too_late: AtomicUsize,
}

impl Run {
    fn new(options: &Options, results: Option<Results>, needs_postgres: bool) -> Self {
        let dir = tempfile::Builder::new().prefix("replab-tests-").tempdir().unwrap();
        // Root drops privileges, so the servers' user needs access.
        fs::set_permissions(dir.path(), Permissions::from_mode(0o711)).unwrap();

        let kept_dir = results.as_ref().map_or(dir.path(), Results::dir);
        let mut environment = vec![(env::RUN_DIR, dir.path().into()), (results::DIR, kept_dir.into())];
        if needs_postgres {
            environment.extend(postgresql::fetch_if_missing());
        }

        let time_limit = options.suite.minutes.map(Duration::from_mins);
        Self {
            dir,
            environment,
            captures: !(options.libtest.nocapture || options.libtest.show_output || options.no_capture),
            timeout: options.timeout.map(Duration::from_secs),
            last_start: time_limit.map(|limit| Instant::now() + limit),
            results,
            machine: RwLock::default(),
            skipped: Mutex::default(),
            too_late: AtomicUsize::default(),
        }
    }

    /// Waits until the test may use the machine, and runs it.
    fn run_in_turn(&self, test: &Test) -> Result<Completion, Failed> {
        if extended::runs_alone(&test.name) {
            let _exclusive = self.machine.write();
            self.run(test)
        } else {
            let _shared = self.machine.read();
            self.run(test)
        }
    }

    fn run(&self, test: &Test) -> Result<Completion, Failed> {
        if stop::is_requested() {
            return Ok(Completion::ignored_with("interrupted"));
        }
        if self.last_start.is_some_and(|last| Instant::now() >= last) {
            self.too_late.fetch_add(1, Ordering::Relaxed);
            return Ok(Completion::ignored_with("no time left"));
        }

        // Not a pipe, which a leaked process would keep open.
        let log = file_of(self.dir.path(), &test.name, "log");
        let mut child = Command::new(std::env::current_exe()?);
        child.args(["--child", &test.name]);
        child.envs(self.environment.clone()).stdin(Stdio::null());
        if self.captures {
            let output = File::create(&log)?;
            child.stdout(output.try_clone()?).stderr(output);
        }

        match stop::run(&mut child, self.timeout_of(test))? {
            stop::Outcome::Exited(status) if status.success() => Ok(self.passed_or_skipped(&test.name)),
            stop::Outcome::Exited(status) => Err(self.failed(&test.name, &log, &status.to_string())),
            stop::Outcome::TimedOut(timeout) => {
                let why = format!("timed out after {} s", timeout.as_secs());
                Err(self.failed(&test.name, &log, &why))
            }
            stop::Outcome::Interrupted => Ok(Completion::ignored_with("interrupted")),
        }
    }

    fn timeout_of(&self, test: &Test) -> Option<Duration> {
        match self.timeout {
            Some(timeout) => Some(timeout),
            None if test.is_ignored => extended::timeout(&test.name),
            None => Some(ORDINARY_TIMEOUT),
        }
    }

    fn passed_or_skipped(&self, test: &str) -> Completion {
        if let Ok(why) = fs::read_to_string(file_of(self.dir.path(), test, "skipped")) {
            *self.skipped.lock().unwrap().entry(why.clone()).or_default() += 1;
            return Completion::ignored_with(format!("skipped: {why}"));
        }

        if let Some(results) = &self.results {
            results.record_pass(test);
        }
        Completion::Completed
    }

    fn failed(&self, test: &str, log: &Path, why: &str) -> Failed {
        let output = fs::read(log).unwrap_or_default();
        let message = format!("{}{why}", String::from_utf8_lossy(&output));
        if let Some(results) = &self.results {
            results.record_failure(test, &message);
        }
        message.into()
    }

    fn skipped_count(&self) -> usize {
        self.skipped.lock().unwrap().values().sum()
    }

    fn print_skipped(&self) {
        let count = self.skipped_count();
        if count == 0 {
            return;
        }

        eprintln!("{}: {count} of the ignored tests", skip::SUMMARY);
        for (why, count) in self.skipped.lock().unwrap().iter() {
            eprintln!("{count:5}  {why}");
        }
        eprintln!();
    }

    /// Ends a run of the extended suite with its summary. `resumed` tests had passed in an earlier run.
    fn finish_extended(&self, conclusion: &Conclusion, resumed: usize) {
        let Some(results) = &self.results else { return };
        if extended::is_blessing() {
            results.write_faults_page();
        }

        let too_late = self.too_late.load(Ordering::Relaxed);
        if too_late > 0 {
            eprintln!("no time left for {too_late} tests");
        }

        let passed = conclusion.num_passed as usize + resumed;
        let failed = conclusion.num_failed;
        let skipped = self.skipped_count();
        let not_run = conclusion.num_ignored as usize - skipped;
        eprintln!(
            "extended suite at {}: {passed} passed ({resumed} resumed), {failed} failed, {skipped} skipped, \
             {not_run} not run",
            results.commit()
        );
    }
}

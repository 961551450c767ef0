//! Runs this binary's tests as libtest would, but can report a test as skipped at run time (`support::skip`). Each test has its own process,
//! whose output is shown only if it fails.

mod postgresql;
mod tests;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};
use std::sync::{Arc, Mutex};

use clap::Parser;
use libtest_mimic::{Arguments, Completion, Failed, Trial};

use crate::support::{env, skip};

/// A function with `#[test]` or `#[tokio::test]`.
pub struct Test {
    path: &'static str,
    is_ignored: bool,
    run: fn(),
}

inventory::collect!(Test);

impl Test {
    pub const fn new(path: &'static str, is_ignored: bool, run: fn()) -> Self {
        Self { path, is_ignored, run }
    }

    /// Its path without the crate's name.
    fn name(&self) -> &'static str {
        self.path.split_once("::").map_or(self.path, |(_, name)| name)
    }
}

/// The options of libtest.
#[derive(Parser)]
struct Options {
    #[command(flatten)]
    libtest: Arguments,
    /// Further filters; a test runs if any filter matches.
    more_filters: Vec<String>,
    /// The same as --nocapture.
    #[arg(long)]
    no_capture: bool,
    /// Runs one test in this process.
    #[arg(long, hide = true)]
    child: Option<String>,
}

/// What the tests of one run share.
struct Run {
    dir: PathBuf,
    environment: Vec<(&'static str, OsString)>,
    captures: bool,
    /// The number of skipped tests for each reason.
    skipped: Mutex<BTreeMap<String, usize>>,
}

pub fn main() -> ExitCode {
    let Options {
        libtest: mut args,
        mut more_filters,
        no_capture,
        child,
    } = Options::parse();
    let mut tests: Vec<&Test> = inventory::iter::<Test>().collect();
    if let Some(name) = child {
        (tests
            .iter()
            .find(|test| test.name() == name)
            .expect("a test of this name")
            .run)();
        if let Some(why) = skip::take_reasons() {
            fs::write(reason_file(&env::run_dir(), &name), why).unwrap();
        }
        return ExitCode::SUCCESS;
    }
    tests.sort_by_key(|test| test.name());
    more_filters.extend(args.filter.take());
    let runs_any = select(&mut args, &more_filters, &tests) && !args.list;
    args.test_threads = args
        .test_threads
        .or_else(|| std::env::var("RUST_TEST_THREADS").ok()?.parse().ok());

    let dir = tempfile::Builder::new().prefix("replab-tests-").tempdir().unwrap();
    // Root drops privileges, so the servers' user needs access.
    fs::set_permissions(dir.path(), Permissions::from_mode(0o711)).unwrap();
    let run = Arc::new(Run {
        dir: dir.path().to_owned(),
        environment: if runs_any {
            postgresql::fetch_if_missing()
        } else {
            Vec::new()
        },
        captures: !(args.nocapture || args.show_output || no_capture),
        skipped: Mutex::default(),
    });
    let trials = tests.iter().map(|test| {
        let (run, name) = (Arc::clone(&run), test.name());
        Trial::ignorable_test(name, move || run.test(name)).with_ignored_flag(test.is_ignored)
    });
    let conclusion = libtest_mimic::run(&args, trials.collect());
    run.print_skipped();
    conclusion.exit_code()
}

/// libtest-mimic takes only one filter, so this replaces all filters by the names to leave out. Returns whether a test is left.
fn select(args: &mut Arguments, filters: &[String], tests: &[&Test]) -> bool {
    let is_left_out = |name: &&str| {
        let matches = |filter: &String| {
            if args.exact {
                name == filter
            } else {
                name.contains(filter.as_str())
            }
        };
        !(filters.is_empty() || filters.iter().any(matches)) || args.skip.iter().any(matches)
    };
    args.skip = tests
        .iter()
        .map(|test| test.name())
        .filter(is_left_out)
        .map(str::to_owned)
        .collect();
    args.exact = true;
    args.skip.len() < tests.len()
}

fn reason_file(dir: &Path, test: &str) -> PathBuf {
    dir.join(format!("{test}.skipped"))
}

impl Run {
    fn test(&self, name: &str) -> Result<Completion, Failed> {
        // Not a pipe, which a leaked process would keep open.
        let log = self.dir.join(format!("{name}.log"));
        let mut child = Command::new(std::env::current_exe()?);
        child
            .args(["--child", name])
            .envs(self.environment.clone())
            .env(env::RUN_DIR, &self.dir);
        if self.captures {
            let output = File::create(&log)?;
            child.stdout(output.try_clone()?).stderr(output);
        }
        let status = child.status()?;
        if !status.success() {
            return Err(format!(
                "{}{status}",
                String::from_utf8_lossy(&fs::read(log).unwrap_or_default())
            )
            .into());
        }
        let Ok(why) = fs::read_to_string(reason_file(&self.dir, name)) else {
            return Ok(Completion::Completed);
        };
        *self.skipped.lock().unwrap().entry(why.clone()).or_default() += 1;
        Ok(Completion::ignored_with(format!("skipped: {why}")))
    }

    fn print_skipped(&self) {
        let skipped = self.skipped.lock().unwrap();
        if !skipped.is_empty() {
            eprintln!(
                "{}: {} of the ignored tests",
                skip::SUMMARY,
                skipped.values().sum::<usize>()
            );
            for (why, count) in skipped.iter() {
                eprintln!("{count:5}  {why}");
            }
            eprintln!();
        }
    }
}

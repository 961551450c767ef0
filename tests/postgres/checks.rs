//! `checks.sql` on plain servers of each version, directly and through a connection pooler. `tests/checks` has the
//! cases.

use std::path::Path;
use std::process::{Command, Stdio};

use replab_runtime::install::find_in_path;
use replab_runtime::process::Programs;

use crate::support::env::{Backend, block_on};
use crate::support::patroni::find_or_fetch_postgres;
use crate::support::skip::{require, skip};

const SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/checks/run.sh");
const ALL_CASES: &[&str] = &[];

fn run(script: &mut Command) {
    let has_pgbouncer = find_in_path("pgbouncer").is_some() || Path::new("/usr/sbin/pgbouncer").exists();
    if !require(has_pgbouncer, "pgbouncer isn't installed") {
        return;
    }

    let output = script.stdin(Stdio::null()).output().unwrap();
    assert!(
        output.status.success(),
        "{}{}",
        String::from_utf8_lossy(&output.stderr),
        String::from_utf8_lossy(&output.stdout)
    );
}

fn run_with(programs: &Programs, cases: &[&str]) {
    let mut script = Command::new(SCRIPT);
    script.arg(programs.dir()).args(cases);
    script.envs(programs.environment());
    run(&mut script);
}

fn run_as_processes(major: u32) {
    match block_on(find_or_fetch_postgres(Some(major))) {
        Ok(programs) => run_with(&programs, ALL_CASES),
        Err(why) => skip(&why.to_string()),
    }
}

fn run_in_docker(major: u32) {
    if Backend::Docker(major).is_available() {
        run(Command::new(SCRIPT).arg(format!("replab/postgres:{major}")));
    }
}

#[lab_test(ci)]
fn checks_are_safe_to_run_in_production() {
    if !Backend::Process.is_available() {
        return;
    }

    let cases = [
        "pool_is_left_unchanged",
        "missing_privileges_are_reported",
        "passwords_in_settings_are_hidden",
    ];
    run_with(&Programs::find(None, None).unwrap(), &cases);
}

#[lab_test(extended)]
fn all_cases_pass_on_15() {
    run_as_processes(15);
}

#[lab_test(nightly)]
fn all_cases_pass_on_16() {
    run_as_processes(16);
}

#[lab_test(nightly)]
fn all_cases_pass_on_17() {
    run_in_docker(17);
}

#[lab_test(nightly)]
fn all_cases_pass_on_18() {
    run_in_docker(18);
}

#[lab_test(extended)]
fn all_cases_pass_on_19() {
    run_in_docker(19);
}

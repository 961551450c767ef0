//! Runs the Python tests of the hub's list of students and its course. They need neither Docker nor JupyterHub.

use std::path::Path;
use std::process::Command;

use crate::support::hosting::{output_of, repository_file};
use crate::support::skip::require;

#[lab_test(ci)]
fn student_lists_give_the_right_accounts() {
    run_python_tests(&["test_students", "test_enrolment"]);
}

#[lab_test(ci)]
fn the_hub_refuses_only_a_course_that_seats_cannot_play() {
    run_python_tests(&["test_course"]);
}

fn run_python_tests(modules: &[&str]) {
    let version_check = Command::new("python3")
        .args(["-c", "import sys; sys.exit(sys.version_info < (3, 10))"])
        .output();
    let has_python = version_check.is_ok_and(|output| output.status.success());
    if !require(has_python, "needs Python 3.10 or later") {
        return;
    }

    let program_dir = Path::new(env!("CARGO_BIN_EXE_replab")).parent().unwrap();
    let path = format!("{}:{}", program_dir.display(), std::env::var("PATH").unwrap());
    output_of(
        Command::new("python3")
            .args(["-B", "-m", "unittest"])
            .args(modules)
            .env("PATH", path)
            .current_dir(repository_file("tests/hosting/hub"))
            .env("PYTHONPATH", repository_file("assets/hosting/hub")),
    );
}

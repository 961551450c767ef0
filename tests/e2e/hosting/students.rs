//! Runs the Python tests of the hub's list of students. They need neither Docker nor JupyterHub.

use std::process::Command;

use crate::support::hosting::{output_of, repository_file};
use crate::support::skip::require;

#[lab_test]
fn student_lists_give_the_right_accounts() {
    let version_check = Command::new("python3")
        .args(["-c", "import sys; sys.exit(sys.version_info < (3, 10))"])
        .output();
    let has_python = version_check.is_ok_and(|output| output.status.success());
    if !require(has_python, "needs Python 3.10 or later") {
        return;
    }

    output_of(
        Command::new("python3")
            .args(["-B", "-m", "unittest", "test_students", "test_enrolment"])
            .current_dir(repository_file("tests/hosting/hub"))
            .env("PYTHONPATH", repository_file("assets/hosting/hub")),
    );
}

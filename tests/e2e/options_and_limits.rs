//! Options that must leave a running lab alone, and a lab with few open files.

use std::io::Write as _;
use std::net::TcpStream;
use std::process::Command;

use rustix::process::Signal;

use crate::support::background::BackgroundLab;
use crate::support::env::{Backend, TestEnv};

/// The exit code, standard output and standard error, without the options that choose a runtime.
fn replab(env: &TestEnv, words: &[&str]) -> (i32, String, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_replab"))
        .envs(env.env())
        .args(words)
        .output()
        .unwrap();
    let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8(bytes).unwrap());
    (output.status.code().unwrap(), out, err)
}

#[lab_test]
fn clean_removes_a_kept_lab_only_by_its_id() {
    let _turn = crate::support::env::lock_leftovers();
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut kept = BackgroundLab::start(&env, &["--standbys", "1", "--keep"]);
    kept.terminate(Signal::TERM);
    let is_running = || env.leftovers(&kept.lab).iter().any(|left| left.starts_with("process"));
    let plain = replab(&env, &["clean"]);
    assert!(
        is_running() && plain.1.contains(&format!("replab clean {}", kept.lab)),
        "{plain:?}"
    );
    let looked = replab(&env, &["clean", "--read-only", &kept.lab]);
    assert!(looked.0 == 0 && is_running(), "{looked:?}");
    let cleaned = replab(&env, &["clean", &kept.lab]);
    assert!(cleaned.0 == 0 && !is_running(), "{cleaned:?}");
}

#[lab_test(ci)]
fn lab_options_are_refused_by_run_and_applied_by_testdb() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let show = |options: &[&str]| replab(&env, &[options, &["--", "psql", "-XAtc", "SHOW work_mem"]].concat());
    let lab = BackgroundLab::start(&env, &["--standbys", "1"]);

    for option in [["run", "--set", "work_mem=77MB"], ["run", "--postgres", "17"]] {
        let (code, out, err) = show(&option);
        assert!(code == 2 && out.is_empty() && err.contains(option[1]), "{out}{err}");
    }

    drop(lab);
    let (code, out, err) = show(&[
        "testdb",
        "--standbys",
        "0",
        "--runtime",
        "process",
        "--set",
        "work_mem=77MB",
    ]);
    assert!(code == 0 && out == "77MB\n" && !err.contains("warning"), "{out}{err}");
}

/// Starts a lab after this `ulimit` command, connects 230 viewers, and restarts a standby.
fn viewers_leave_files_for_the_lab(ulimit: &str) {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut command = Command::new("sh");
    command
        .envs(env.env())
        .args(["-c", &format!("{ulimit}; exec \"$0\" up --headless --runtime process")]);
    let _lab = BackgroundLab::spawn(&env, command.arg(env!("CARGO_BIN_EXE_replab")));
    let (_, out, err) = replab(&env, &["share", "127.0.0.1:0"]);
    let url = out
        .split_once("http://")
        .expect(&err)
        .1
        .split(|c: char| c.is_whitespace() || c == ',')
        .next()
        .unwrap();
    let (address, rest) = url.split_once('/').unwrap();
    let word: String = rest.chars().take_while(char::is_ascii_alphanumeric).collect();
    let view = |_| {
        let mut viewer = TcpStream::connect(address).unwrap();
        write!(viewer, "GET /{word}/events/0 HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n").unwrap();
        viewer
    };
    let viewers: Vec<TcpStream> = (0..230).map(view).collect();
    viewers[0]
        .set_read_timeout(Some(crate::support::terminal::DEADLINE))
        .unwrap();
    let mut status = [0; 12];
    std::io::Read::read_exact(&mut &viewers[0], &mut status).unwrap();
    assert!(status.ends_with(b"200"), "{status:?}");
    let restarted = replab(&env, &["do", "restart s1"]);
    assert_eq!(restarted.0, 0, "{restarted:?}");
}

/// The usual limit of macOS.
#[lab_test(ci)]
fn viewers_leave_files_for_the_lab_under_a_soft_limit_of_256() {
    viewers_leave_files_for_the_lab("ulimit -S -n 256");
}

#[lab_test(extended)]
fn viewers_leave_files_for_the_lab_under_a_hard_limit_of_256() {
    viewers_leave_files_for_the_lab("ulimit -n 256");
}

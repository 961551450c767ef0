//! However a lab exits, the terminal is restored and nothing is left.

use rustix::process::Signal;

use super::{ExitMethod, SMALL, end, is_starting, leave, sandbox, until_writing};
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;
use crate::support::terminal::Terminal;

fn report(env: &TestEnv) -> serde_json::Value {
    serde_json::from_slice(&std::fs::read(env.path().join("report.json")).unwrap()).unwrap()
}

/// On any exit, nodes are healed and read for the report, and the exit code reflects the result.
#[lab_test(short)]
fn lab_is_evaluated_for_its_report_on_exit() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let file = env.path().join("report.json").display().to_string();
    for signal in [None, Some((Signal::TERM, 143))] {
        let mut terminal = Terminal::start(&env, &["up", "--report", &file], SMALL);
        until_writing(&terminal);
        terminal.command("cut p s1");
        match signal {
            None => leave(&env, &mut terminal),
            Some((signal, code)) => {
                terminal.signal(signal);
                assert_eq!(terminal.exit(), code);
            }
        }

        let report = report(&env);
        let nodes = report["nodes"].as_array().unwrap();
        let whole = nodes
            .iter()
            .filter(|n| n["missing"] == 0 && n["present"].as_u64() > Some(5))
            .count();
        assert!(
            report["verdict"] == "sound" && report["read_at_ms"].is_u64() && whole == 3,
            "{report:#}"
        );
    }

    let words = ["up", "--set", "no_such_setting=1", "--report", &file];
    let mut terminal = Terminal::start(&env, &words, SMALL);
    terminal.until_text("\"no_such_setting\"");
    terminal.keys("q");
    terminal.until_text("clean up and quit");
    terminal.keys("\r");
    assert_eq!(terminal.exit(), 4, "as without a screen");
    assert!(report(&env)["error"].is_string());
}

const ENDS: [ExitMethod; 4] = [
    ExitMethod::CtrlC,
    ExitMethod::Signal(Signal::TERM, 143),
    ExitMethod::Signal(Signal::HUP, 129),
    ExitMethod::Window,
];

/// Each exit method, during or after startup: one of the two here, both in the extended suite.
fn check_every_exit(backend: Backend, both: bool) {
    for (number, how) in ENDS.into_iter().enumerate() {
        let Some(env) = TestEnv::on(backend) else { return };
        if both || number % 2 == 0 {
            let mut terminal = sandbox(&env, SMALL);
            assert_eq!(env.labs_of(terminal.pid()).len(), 1);
            end(&env, &mut terminal, how);
        }

        if !both && number % 2 == 0 {
            continue;
        }

        // Many nodes take their time to come up: it is ended in the middle of that.
        let mut terminal = Terminal::start(&env, &["up", "--standbys", "8"], SMALL);
        terminal.until("bring-up", |s| is_starting(s).then_some(()));
        end(&env, &mut terminal, how);
    }
}

/// The window closes while keys are still being handled: end of input must not block shutdown. This is a race: without
/// a reader thread, about one run in thirty hung.
#[lab_test(extended)]
fn closing_the_window_while_typing_does_not_hang() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    for _ in 0..10 {
        let mut terminal = sandbox(&env, SMALL);
        end(&env, &mut terminal, ExitMethod::WindowAndKeys);
    }
}

/// Only the shell gets the SIGHUP here, and the start screen draws nothing that could fail.
#[lab_test(ci)]
fn start_screen_exits_when_its_window_closes_without_a_signal() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let script = r#"trap '' HUP; "$0" --runtime process; exit $?"#;
    let words = ["sh", "-c", script, env!("CARGO_BIN_EXE_replab")].map(str::to_owned);
    let mut terminal = Terminal::start_program(&env, &[], words.into(), SMALL);
    terminal.until_text(phrases::FIRST_LESSON);
    terminal.close_window_silently();
    assert_eq!(terminal.exit(), 129);
}

#[lab_test]
fn every_exit_cleans_up() {
    check_every_exit(Backend::Process, false);
}

#[lab_test(extended, servers = 6)]
fn every_exit_cleans_up_processes() {
    check_every_exit(Backend::Process, true);
}

#[lab_test(extended, servers = 6)]
fn every_exit_cleans_up_in_docker() {
    check_every_exit(Backend::Docker(18), true);
}

fn check_panic(backend: Backend) {
    let Some(env) = TestEnv::with_panics(backend) else {
        return;
    };

    // A backtrace would push the message off the screen.
    let variables = [("REPLAB_PANIC_AT", "key"), ("RUST_BACKTRACE", "0")];
    let mut terminal = Terminal::start_in(&env, &variables, &["up", "--standbys", "1"], SMALL);
    terminal.until_text(phrases::LIVE);
    let labs = env.labs_of(terminal.pid());
    terminal.keys("?");
    assert_eq!(terminal.exit_after_panic(), 101, "{}", terminal.text());
    assert!(
        terminal.text().contains("injected at key") && labs.len() == 1,
        "{}",
        terminal.text()
    );
    terminal.assert_restored();
    env.assert_gone(&labs);
}

#[lab_test]
fn panic_on_the_screen_removes_the_lab() {
    check_panic(Backend::Process);
}

#[lab_test(short)]
fn panic_on_the_screen_removes_the_containers() {
    check_panic(Backend::Docker(18));
}

//! The shell pane: real programs in it, the lab around it, and where its content must not go.

use super::{SMALL, leave, sandbox, until_writing};
use crate::e2e::share::Shared;
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;
use crate::support::terminal::Terminal;

pub const LEAVE: &str = "\x1d";

/// Opens or re-enters the shell of the selected node, and waits until it runs commands.
#[track_caller]
pub fn enter(terminal: &mut Terminal, node: &str) {
    terminal.keys("$");
    terminal.until_text(&format!("{}{node} ", phrases::FOCUSED_SHELL));
    let n = fastrand::u32(1_000..9_000);
    terminal.keys(&format!("echo ready$(({n}+1))\r"));
    terminal.until_text(&format!("ready{}", n + 1));
}

/// The size of the pane's terminal as `stty` reports it: rows, columns.
fn size_in_pane(terminal: &mut Terminal, mark: &str) -> (u16, u16) {
    terminal.keys(&format!("echo {mark}$(stty size | tr ' ' x).\r"));
    terminal.until("the size", |screen| {
        let (rows, columns) = screen.rsplit_once(mark)?.1.split_once('.')?.0.split_once('x')?;
        Some((rows.parse().ok()?, columns.parse().ok()?))
    })
}

#[lab_test]
fn shell_runs_beside_the_cluster_and_ends_with_the_lab() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut terminal = sandbox(&env, SMALL);
    let labs = env.labs_of(terminal.pid());
    enter(&mut terminal, "p");
    terminal.until_text(phrases::LEAVE_SHELL);
    terminal.keys("kept=alive; psql -Atc \"SELECT 'standby:' || pg_is_in_recovery()\"\r");
    terminal.until_text("standby:false");
    let picture = |screen: &str| screen.lines().skip(3).take(8).collect::<String>();
    let before = picture(&terminal.text());
    assert!(
        before.contains(phrases::PRIMARY_BAR) && before.contains("s2"),
        "{}",
        terminal.text()
    );
    terminal.until("the picture to move", |screen| {
        (picture(screen) != before).then_some(())
    });

    // The lab's keys, and Ctrl-C, go to the program.
    terminal.keys("echo reads$((1+1)); cat -v\r");
    terminal.until_text("reads2");
    for keys in ["k", "q", "\x1b[A", "\x1b[200~pasted\x1b[201~", "\r"] {
        terminal.keys(keys);
    }

    terminal.until_text("kq^[[Apasted");
    terminal.keys("\x03");
    terminal.until("the prompt after cat", |screen| {
        let after = screen.split_once("kq^[[Apasted")?.1;
        after.lines().any(|line| line.trim_end() == "p$").then_some(())
    });
    let small = size_in_pane(&mut terminal, "small");
    assert!(small.1 == 80 && small.0 >= 10, "{small:?}");
    terminal.resize(120, 40);
    terminal.until_text(&format!("{}p ", phrases::FOCUSED_SHELL));
    // Keys can overtake the new size on their way to the shell.
    terminal.keys("until stty size | grep -q ' 120$'; do :; done; echo resized$((1+1))\r");
    terminal.until_text("resized2");
    let large = size_in_pane(&mut terminal, "large");
    assert!(large.1 == 120 && large.0 > small.0, "{large:?}");
    terminal.resize(80, 24);
    terminal.until_text(&format!("large{}x120", large.0));

    // Another node's shell, which fails; then the first one again.
    terminal.keys(LEAVE);
    terminal.until_text("$ types on p");
    terminal.keys("\x1b[B");
    enter(&mut terminal, "s1");
    terminal.keys("echo \"kept:$kept:\"; exit 7\r");
    terminal.until_text("status: 7");
    terminal.until_text("kept::");
    // It keeps the keys, so this kills nothing.
    terminal.keys("k");
    terminal.keys("\x1b");
    terminal.until_no("Shell on s1");
    terminal.keys("\x1b[A");
    enter(&mut terminal, "p");
    terminal.keys("echo \"kept:$kept:\"; sleep 1000\r");
    terminal.until_text("kept:alive:");
    terminal.keys("\x1b[24~");
    terminal.until_text(phrases::HIDE_SHELL);
    terminal.keys("\x1b");
    terminal.until_no(phrases::SHELL_TITLE);
    until_writing(&terminal);
    terminal.until_text(phrases::ALL_IS_WELL);
    leave(&env, &mut terminal);
    env.assert_gone(&labs);
}

#[lab_test(extended)]
fn editor_works_in_the_pane() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut terminal = sandbox(&env, SMALL);
    enter(&mut terminal, "p");
    terminal.keys("printf 'first\\nsecond\\n' > $PGDATA/note; clear; vi $PGDATA/note\r");
    terminal.until("the file", |screen| {
        screen.split_once("\nsecond")?.1.contains("\n~").then_some(())
    });
    for keys in ["\x1b[B", "A", " line", "\x1b", ":wq\r"] {
        terminal.keys(keys);
    }

    terminal.until_no("\n~");
    terminal.keys("tr '\\n' + < $PGDATA/note\r");
    terminal.until_text("first+second line+");
    terminal.keys(LEAVE);
    leave(&env, &mut terminal);
}

#[lab_test]
fn viewers_and_recordings_never_get_the_pane() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let file = env.path().join("lab.replab").display().to_string();
    let mut terminal = Terminal::start(&env, &["up", "--share", "127.0.0.1:0", "--record", &file], SMALL);
    let shared = Shared::on(&mut terminal);
    terminal.until_text(phrases::LIVE);
    enter(&mut terminal, "p");
    terminal.keys("echo PRIVATE-$((6*7))\r");
    terminal.until_text("PRIVATE-42");
    assert!(env.replab(&["do", "freeze s2"]).status().unwrap().success());
    let sent = shared.sent_until("frozen");
    assert!(!sent.contains("PRIVATE") && !sent.contains(phrases::SHELL_TITLE));
    terminal.keys(LEAVE);
    terminal.until_text(phrases::HIDE_SHELL);
    terminal.keys("t");
    terminal.until_text("◀ the past");
    terminal.keys("\x1b[F");
    terminal.until("a past without the pane", |s| {
        (s.contains(phrases::PRIMARY_BAR) && !s.contains("PRIVATE")).then_some(())
    });
    terminal.keys("$");
    terminal.until_text(phrases::VIEWING_PAST);
    terminal.keys("t");
    terminal.until_text("PRIVATE-42");
    leave(&env, &mut terminal);

    let recorded = format!(
        "{:?}",
        crate::support::recordings::messages(&std::fs::read(&file).unwrap()).collect::<Vec<_>>()
    );
    assert!(recorded.contains("Freeze") && !recorded.contains("PRIVATE"));
    let mut replay = Terminal::start_anywhere(&env, &[], &["replay", &file], SMALL);
    replay.until_text(phrases::PRIMARY_BAR);
    replay.keys("$");
    replay.until_text(phrases::RECORDING_IS_READ_ONLY);
}

#[lab_test]
fn read_only_refuses_the_pane() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let mut terminal = Terminal::start(&env, &["up", "--standbys", "0", "--read-only"], SMALL);
    terminal.until_text(phrases::LIVE);
    terminal.keys("$");
    terminal.until_text("--read-only refuses");
    assert!(!terminal.text().contains(phrases::SHELL_TITLE));
}

#[lab_test]
fn shell_opens_after_a_rebuild_has_replaced_the_program() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let program = env.path().join("replab");
    std::fs::copy(env!("CARGO_BIN_EXE_replab"), &program).unwrap();

    let words = [program.to_str().unwrap(), "up", "--standbys", "0"];
    let words = words.into_iter().map(str::to_owned).chain(env.backend.args());
    let mut terminal = Terminal::start_program(&env, &[], words.collect(), SMALL);
    terminal.until_text(phrases::LIVE);
    std::fs::remove_file(&program).unwrap();
    std::fs::write(&program, "a new build").unwrap();

    enter(&mut terminal, "p");
    terminal.keys(LEAVE);
    terminal.until_no(phrases::LEAVE_SHELL);
    leave(&env, &mut terminal);
}

#[lab_test]
fn pane_says_why_the_shell_did_not_start() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut terminal = Terminal::start(&env, &["up", "--standbys", "0"], SMALL);
    terminal.until_text(phrases::LIVE);
    let sockets = std::process::Command::new("find")
        .arg(env.path())
        .args(["-type", "s", "-name", "*.sock", "-delete"])
        .status();
    assert!(sockets.unwrap().success());
    terminal.keys("$");
    terminal.until_text("no lab of yours is running");
    terminal.until_text(phrases::START_AGAIN);
}

#[lab_test]
fn panic_of_the_emulator_ends_only_the_shell() {
    let Some(env) = TestEnv::with_panics(Backend::Process) else {
        return;
    };

    let mut terminal = Terminal::start_in(
        &env,
        &[("REPLAB_PANIC_AT", "emulator")],
        &["up", "--standbys", "0"],
        SMALL,
    );
    terminal.until_text(phrases::LIVE);
    terminal.keys("$");
    terminal.until_text("the terminal emulator failed");
    terminal.keys("\x1b");
    terminal.until_no(phrases::SHELL_TITLE);
    leave(&env, &mut terminal);
}

#[lab_test(extended)]
fn pager_says_how_to_quit_and_leaves_its_text() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let has_less = std::process::Command::new("less").arg("--version").output().is_ok();
    if !crate::support::skip::require(has_less, "less is not installed") {
        return;
    }

    let mut terminal = Terminal::start_in(&env, &[("PAGER", "less")], &["up", "--standbys", "0"], (160, 45));
    terminal.until_text(phrases::LIVE);
    enter(&mut terminal, "p");
    terminal.keys("psql -c \"SELECT 'row' || n FROM generate_series(101, 300) n\"\r");
    terminal.until_text("Space shows more, q quits");
    terminal.keys("q");
    terminal.keys("echo done$((1+1))\r");
    terminal.until_text("done2");
    terminal.until_text("row110");
}

//! The whole program in a pseudo-terminal, on real PostgreSQL. Nothing of the lab may be left afterwards, however the
//! program ended.

mod background;
pub mod by_hand;
mod detours;
mod exit;
mod expected;
mod feedback;
mod homework;
mod idle;
mod jobs;
pub mod learner;
pub mod lecture;
mod leftovers;
mod lessons;
mod psql;
mod psql_rights;
mod rehearsal;
mod repair_test;
mod sandboxes;
mod self_study;
mod shell_pane;
mod stalled;
mod start_screen;

use rustix::process::Signal;

use crate::support::empty_engine::EmptyEngine;
use crate::support::engine_proxy::EngineProxy;
use crate::support::env::{Backend, TestEnv};
use crate::support::images::no_builds;
use crate::support::phrases::{self, fill};
use crate::support::terminal::Terminal;

const LARGE: (u16, u16) = (160, 45);

const SMALL: (u16, u16) = (80, 24);

/// Usage errors echo the arguments, so control sequences in them must be escaped.
#[lab_test]
fn control_sequences_in_arguments_are_escaped() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    for words in [
        &["\x1b[2J\x1b[31m\u{202e}nosuch"][..],
        &["up", "--set", "\x1b[2J\x1b[31m\u{202e}=1"],
        &["up", "--standbys", "\x1b[2J\x1b[31m\u{202e}"],
    ] {
        let mut terminal = Terminal::start_anywhere(&env, &[], words, LARGE);
        assert_eq!(terminal.exit(), 2, "{words:?}");
        let text = terminal.text();
        assert!(
            text.contains("error:") && text.contains("\\u{202e}"),
            "{words:?}: {text}"
        );
        assert!(!terminal.has_colours(), "{words:?}: {text}");
    }

    for (word, part) in [("--help", "--version"), ("--version", env!("CARGO_PKG_VERSION"))] {
        let mut terminal = Terminal::start_anywhere(&env, &[], &[word], LARGE);
        assert_eq!(terminal.exit(), 0);
        assert!(terminal.text().contains(part), "{}", terminal.text());
    }
}

/// Opens the sandbox and waits until it is running.
fn sandbox(env: &TestEnv, size: (u16, u16)) -> Terminal {
    let terminal = Terminal::start(env, &["up"], size);
    terminal.until_text(phrases::LIVE);
    terminal
}

/// The engine disconnects and reconnects under a running lab: the screen reports it and marks its data as stale.
#[lab_test(extended)]
fn engine_disconnect_and_reconnect_are_shown() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };

    let tokio = tokio::runtime::Runtime::new().unwrap();
    let _inside = tokio.enter();
    let engine = tokio.block_on(replab_runtime::docker::Engine::connect()).unwrap();
    let mut proxy = EngineProxy::new(engine.socket());
    proxy.open(true);
    let host = format!("unix://{}", proxy.socket().display());
    let mut terminal = Terminal::start_in(&env, &[("DOCKER_HOST", &host)], &["up"], SMALL);
    terminal.until_text(phrases::LIVE);
    proxy.cut();
    terminal.until_text(phrases::STALE);
    terminal.until_text("▲ stale");
    proxy.open(true);
    terminal.until_no(phrases::STALE);
    terminal.until_text(phrases::LIVE);
    terminal.command("freeze s1");
    terminal.until_text(phrases::S1_FROZEN);
    leave(&env, &mut terminal);
}

fn until_writing(terminal: &Terminal) {
    terminal.until("a commit rate above zero", |screen| {
        let numbers = screen.lines().find(|line| line.starts_with("  latency"))?;
        let rate = numbers.split_whitespace().find(|word| word.ends_with("/s"))?;
        (rate != "0/s").then_some(())
    });
}

/// Leaves by the keys, and makes sure that nothing of the lab is left.
pub fn leave(env: &TestEnv, terminal: &mut Terminal) {
    let labs = env.labs_of(terminal.pid());
    assert_eq!(labs.len(), 1, "one lab: {labs:?}");
    terminal.keys("q");
    terminal.until_text(phrases::DESTROY_LAB);
    terminal.keys("\r");
    assert_eq!(terminal.exit(), 0);
    terminal.assert_restored();
    env.assert_gone(&labs);
}

/// The sandbox from the first write to the end: a rule, a frozen standby, a failover.
fn exercise_sandbox(backend: Backend, size: (u16, u16)) {
    let Some(env) = TestEnv::on(backend) else { return };
    play_until_failover(&env, sandbox(&env, size));
}

/// The same in a sandbox that is already open.
pub fn play_until_failover(env: &TestEnv, mut terminal: Terminal) {
    until_writing(&terminal);
    terminal.command("sync first 1 (s1)");
    terminal.until_text("FIRST 1 (s1)");
    terminal.command("freeze s1");

    // On a busy machine commits wait for s1 before it is frozen, too.
    terminal.until_text(phrases::S1_FROZEN);
    terminal.until_text(phrases::BLOCKED);
    terminal.until_text("waiting for s1");
    terminal.command("thaw s1");
    terminal.until_text(phrases::ALL_IS_WELL);
    terminal.keys(":");
    terminal.until_text(phrases::PROMPT_KEYS);
    terminal.keys("kill p");
    terminal.until_text(": kill p");
    terminal.keys("\r");
    terminal.until_text("p is down");
    terminal.until_no(phrases::PROMPT_KEYS);
    terminal.command("promote s1");
    terminal.until_text("◆ s1");
    until_writing(&terminal);
    leave(env, &mut terminal);
}

#[lab_test(short)]
fn a_large_sandbox_of_processes() {
    exercise_sandbox(Backend::Process, LARGE);
}

#[lab_test(extended)]
fn a_small_sandbox_of_processes() {
    exercise_sandbox(Backend::Process, SMALL);
}

#[lab_test(extended)]
fn a_large_sandbox_in_docker() {
    exercise_sandbox(Backend::Docker(18), LARGE);
}

#[lab_test(short)]
fn a_small_sandbox_in_docker() {
    exercise_sandbox(Backend::Docker(18), SMALL);
}

#[lab_test]
fn the_start_screen_opens_the_sandbox() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut terminal = Terminal::start(&env, &[], SMALL);
    terminal.until_text(phrases::OPEN_SANDBOX);
    terminal.until_text(phrases::FIRST_LESSON);
    terminal.resize(100, 30);

    // The key hints are at the bottom of the new size, so the resize was processed (see below).
    terminal.until("the menu at its new size", |s| {
        s.lines()
            .position(|l| l.contains("Enter open"))
            .filter(|row| (26..30).contains(row))
    });

    // `?` explains; the sandbox is below the next lesson.
    terminal.keys("?");
    terminal.until_text(phrases::HELP_KEYS);
    terminal.keys("\x1b");
    terminal.until_no(phrases::HELP_KEYS);
    terminal.keys("\x1b[B");
    terminal.keys("\r");
    terminal.until_text("replab up --standbys 3");
    terminal.keys("\x1b[B\x1b[B");
    terminal.keys("\r");
    terminal.until_text(phrases::LIVE);
    terminal.until_text("3 standbys are streaming");

    // And back, and there again.
    terminal.keys("q");
    terminal.until_text(phrases::BACK_TO_START);
    terminal.keys("b");
    terminal.until_text("replication lab: real servers");
    terminal.keys("\r");
    terminal.until_text(phrases::LIVE);
    leave(&env, &mut terminal);
}

#[lab_test(ci)]
fn the_start_screen_is_left_by_q_and_by_a_signal() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    for end in ["q", "\x03", "TERM", "HUP"] {
        let mut terminal = Terminal::start(&env, &[], SMALL);
        terminal.until_text(phrases::OPEN_SANDBOX);
        let code = match end {
            "TERM" => {
                terminal.signal(Signal::TERM);
                143
            }
            "HUP" => {
                terminal.signal(Signal::HUP);
                129
            }
            keys => {
                terminal.keys(keys);
                0
            }
        };
        assert_eq!(terminal.exit(), code, "{end:?}");
        terminal.assert_restored();
    }
}

#[lab_test]
fn sizes_windows_and_wrong_keys() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut terminal = sandbox(&env, LARGE);
    terminal.resize(48, 10);
    terminal.until_text("replab needs 60×16; this terminal is 48×10");
    terminal.resize(1, 1);
    terminal.resize(80, 24);
    terminal.until_text(phrases::LIVE);
    terminal.until_text("[History]");
    terminal.resize(160, 45);
    terminal.until_text("╭ Journal");
    terminal.keys("?");
    terminal.until_text("The selected node");
    terminal.keys("promote");
    terminal.until_text("search: promote");
    terminal.until_no("a burst of 100 writes");
    terminal.resize(80, 24);

    // Redrawn, so the resize was processed: crossterm may keep a key that comes at the same moment until the next key.
    terminal.until("the window at its new size", |s| {
        s.lines().nth(22)?.starts_with("┗━ Tab keys or terms").then_some(())
    });
    terminal.until_text("make this standby");
    terminal.keys("\x1b");
    terminal.until_text("[History]");
    terminal.keys("~");
    terminal.until_text("that key does nothing here");
    terminal.keys(":");
    terminal.until_text(phrases::PROMPT_KEYS);
    terminal.keys("frezze s1");
    terminal.until_text(": frezze s1");
    terminal.keys("\r");
    terminal.until_text(&fill(phrases::DID_YOU_MEAN, &["freeze"]));
    terminal.keys("\x1b");
    terminal.until_no("did you mean");
    terminal.keys("\t\t");
    terminal.until_text("▸Commits waiting");
    terminal.keys("+");
    terminal.until_no(phrases::PRIMARY_BAR);
    terminal.keys("\x1b");
    terminal.until_text(phrases::PRIMARY_BAR);
    terminal.keys("q");
    terminal.until_text(phrases::DESTROY_LAB);
    terminal.keys("\x1b");
    terminal.until_no(phrases::DESTROY_LAB);
    leave(&env, &mut terminal);
}

/// Mouse capture is enabled, released and enabled again; the clipboard gets the SQL of the last action.
#[lab_test]
fn the_mouse_and_the_clipboard() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut terminal = sandbox(&env, LARGE);
    for taken in [false, true] {
        terminal.until_mouse(!taken);
        terminal.keys("m");
        terminal.until_mouse(taken);
    }

    terminal.command("sync first 1 (s1)");
    terminal.until_text("the rule is in effect");
    terminal.keys("y");
    terminal.until_copied("ALTER SYSTEM SET synchronous_standby_names = 'FIRST 1 (s1)'");
    leave(&env, &mut terminal);
}

/// What ends the program from outside, or by Ctrl-C.
#[derive(Clone, Copy, Debug)]
enum ExitMethod {
    CtrlC,
    Signal(Signal, u32),
    Window,
    WindowAndKeys,
}

/// Ends it, and makes sure that the terminal is restored and nothing is left.
fn end(env: &TestEnv, terminal: &mut Terminal, how: ExitMethod) {
    let labs = env.labs_of(terminal.pid());
    let allowed: &[u32] = match how {
        ExitMethod::CtrlC => {
            // The first asks, the second means it.
            terminal.keys("\x03");
            terminal.until_text(phrases::DESTROY_LAB);
            terminal.keys("\x03");
            &[0]
        }
        ExitMethod::Signal(signal, code) => {
            terminal.signal(signal);
            &[code]
        }
        ExitMethod::Window => {
            terminal.close_window();
            &[129]
        }
        ExitMethod::WindowAndKeys => {
            terminal.close_window_after("~", 100);
            &[129]
        }
    };
    let code = terminal.exit();
    assert!(allowed.contains(&code), "{how:?} ended with {code}");
    if !matches!(how, ExitMethod::Window | ExitMethod::WindowAndKeys) {
        terminal.assert_restored();
    }

    env.assert_gone(&labs);
    assert!(env.lab_dirs_are_empty(), "{how:?}");
}

/// During startup: nodes are being created, and not all exist yet.
fn is_starting(screen: &str) -> bool {
    ["copying the template", "waiting for p", " answers"]
        .iter()
        .any(|word| screen.contains(word))
}

/// The only prompt in headless mode can be answered or aborted.
#[lab_test]
fn image_build_prompt_can_be_aborted() {
    if no_builds() {
        return;
    }

    let env = TestEnv::prepared(Backend::Docker(18));
    let engine = EmptyEngine::start();
    let host = format!("unix://{}", engine.socket().display());
    for (keys, code) in [("\x03", 130), ("n\r", 4)] {
        let words = ["up", "--runtime", "docker", "--postgres", "18"];
        let mut terminal = Terminal::start_anywhere(&env, &[("DOCKER_HOST", &host)], &words, LARGE);
        terminal.until_text("Build it now? [Y/n]");
        terminal.keys(keys);
        assert_eq!(terminal.exit(), code, "{keys:?}: {}", terminal.text());
    }
}

/// The start screen has colours; with `--no-color` bold and reverse remain.
#[lab_test(ci)]
fn no_color_disables_colours() {
    let env = TestEnv::prepared(Backend::Process);
    for (words, colours) in [(&[][..], true), (&["--no-color"], false)] {
        let mut terminal = Terminal::start(&env, words, LARGE);
        terminal.until_text(phrases::OPEN_SANDBOX);
        assert_eq!(terminal.has_colours(), colours, "{words:?}");
        terminal.keys("q");
        assert_eq!(terminal.exit(), 0);
        terminal.assert_restored();
    }
}

/// Neither Alt-k, nor an escape with a quick k, nor pasted text kills anything.
#[lab_test]
fn modified_keys_and_pastes_trigger_nothing() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let mut terminal = sandbox(&env, SMALL);
    for (typed, printed) in [
        ("\x1bk", "that key does nothing here"),
        ("kop", phrases::PASTE_IGNORED),
        ("kill p\r", phrases::PASTE_IGNORED),
        ("\x1b[200~k\x1b[201~", phrases::PASTE_IGNORED),
    ] {
        terminal.keys(typed);
        terminal.until_text(printed);
        terminal.keys("\x0c");
        terminal.until_no(printed);
        assert!(!terminal.text().contains("down"), "{typed:?}: {}", terminal.text());
    }

    leave(&env, &mut terminal);
}

/// A dumb terminal gets plain lines, and so does one without a size, as on some CI systems.
#[lab_test]
fn dumb_terminal_gets_plain_lines() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    for (term, size) in [("dumb", LARGE), ("xterm-256color", (0, 0))] {
        let mut terminal = Terminal::start_in(&env, &[("TERM", term)], &["up"], size);
        terminal.until_text(&format!("3 {}", phrases::NODES_UP));
        assert!(
            !terminal.has_colours() && !terminal.text().contains('╭'),
            "{}",
            terminal.text()
        );
        terminal.signal(Signal::TERM);
        assert_eq!(terminal.exit(), 143);
    }
}

/// Other terminals get the colours and glyphs they support, whatever environment they inherited.
#[lab_test(extended)]
fn output_matches_terminal_capabilities() {
    let env = TestEnv::prepared(Backend::Process);
    for (term, says, colours, full, round) in [
        ("xterm-256color", Some("truecolor"), true, true, true),
        ("xterm-256color", None, true, false, true),
        ("screen", Some("truecolor"), true, false, true),
        ("linux", Some("truecolor"), true, false, false),
        ("vt100", Some("truecolor"), false, false, false),
    ] {
        let more: Vec<_> = [("TERM", term)]
            .into_iter()
            .chain(says.map(|says| ("COLORTERM", says)))
            .collect();
        let mut terminal = Terminal::start_anywhere(&env, &more, &[], LARGE);
        terminal.until_text(phrases::OPEN_SANDBOX);
        let text = terminal.text();
        assert_eq!(
            (terminal.has_colours(), terminal.has_full_colours()),
            (colours, full),
            "{term}: {text}"
        );
        assert_eq!(text.contains('▸'), round, "{term}: {text}");
        terminal.keys("q");
        assert_eq!(terminal.exit(), 0);
    }
}

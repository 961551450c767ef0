//! The commands of the README, the tutorial, the playback guide and docs/reference/commands.md, verbatim.

use std::path::Path;
use std::process::Command;

use rustix::process::Signal;

use super::pty;
use crate::support::background::BackgroundLab;
use crate::support::env::{Backend, TestEnv};
use crate::support::patroni::INSTALLED;
use crate::support::phrases;
use crate::support::screen::lab_seconds;
use crate::support::terminal::Terminal;

const PLAYBACK_GUIDE: &str = "docs/teaching/playback.md";

fn read(page: &str) -> String {
    std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(page)).unwrap()
}

/// The blocks of a page that are for a shell.
fn blocks(page: &str) -> Vec<String> {
    let text = read(page);
    let rest = text.split("```sh\n").skip(1);
    rest.map(|block| block.split_once("```").expect("the block ends").0.to_owned())
        .collect()
}

/// A line without its comment.
fn command(line: &str) -> &str {
    line.split("  #").next().unwrap_or(line).trim()
}

/// The two commands of the project, and that CI runs the second one.
#[lab_test]
fn the_two_commands_are_what_ci_runs() {
    let blocks = blocks("README.md");
    let commands: Vec<&str> = blocks[0].lines().map(command).collect();
    assert_eq!(commands, ["cargo run", "cargo test"]);

    let runs_the_tests = |line: &str| !line.starts_with('#') && line.ends_with("cargo test --locked");
    assert!(read(".ci/run").lines().any(runs_the_tests));
}

/// Each line is typed into a terminal, and does what it says there.
#[lab_test]
fn readme_commands_run_verbatim() {
    if !Backend::Docker(18).is_available() || !Backend::Patroni(INSTALLED).is_available() {
        return;
    }

    let env = TestEnv::prepared(Backend::Docker(18));
    let programs = Path::new(env!("CARGO_BIN_EXE_replab"))
        .parent()
        .unwrap()
        .display()
        .to_string();
    let path = format!("{programs}:{}", INSTALLED.path().display());
    let mut lines = 0;

    for line in blocks("README.md")[1].lines() {
        println!("{line}");
        // `cargo run` starts the same program, but a test's user may not be allowed to build it.
        let line = &format!("replab {}", line.strip_prefix("cargo run -- ").unwrap());
        let words = ["bash", "-c", line].map(str::to_owned).into();
        let mut terminal = Terminal::start_program(&env, &[("PATH", &path)], words, (120, 40));
        match command(line).split(' ').nth(1) {
            Some("replay") => {
                terminal.until_text(phrases::REPLAY_PLAYING);
                terminal.keys("q");
                assert_eq!(terminal.exit(), 0);
            }
            Some("play") => {
                terminal.until_text("─ text 1 of");
                pty::leave(&env, &mut terminal);
            }
            Some("up") => {
                terminal.until_text(phrases::LIVE);
                pty::leave(&env, &mut terminal);
            }
            Some("testdb") => {
                terminal.until_text("streaming");
                assert_eq!(terminal.exit(), 0, "{}", terminal.text());
            }
            _ => assert_eq!(terminal.exit(), 0, "{line}: {}", terminal.text()),
        }
        lines += 1;
    }

    assert!(lines >= 3);
}

/// A shell splits each line into words, and the program takes them.
#[lab_test]
fn documented_commands_parse() {
    let blocks = blocks("docs/reference/commands.md").concat();
    let script = format!("replab() {{ printf '%s\\n' replab \"$@\"; echo; }}\n{blocks}");
    let printed = Command::new("bash").args(["-ec", &script]).output().unwrap();
    assert!(printed.status.success(), "{}", String::from_utf8_lossy(&printed.stderr));
    let printed = String::from_utf8(printed.stdout).unwrap();
    let commands: Vec<&str> = printed.trim_end().split("\n\n").collect();
    assert_eq!(
        commands.len(),
        blocks.lines().filter(|line| !line.trim().is_empty()).count()
    );

    // Parsing checks that a report can be written.
    let writable = tempfile::tempdir().unwrap();
    std::env::set_current_dir(&writable).unwrap();
    for command in commands {
        if let Err(why) = replab::cli::build_clap_command().try_get_matches_from(command.lines()) {
            panic!("{command}: {why}");
        }
    }
}

#[lab_test]
fn tutorial_as_a_script_blocks_commits_then_loses_writes() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let blocks = blocks("docs/reference/socket.md");
    let blocks = blocks.last_chunk::<2>().unwrap();
    let options = command(&blocks[0])
        .strip_prefix("replab up ")
        .expect("the tutorial starts the sandbox");
    let mut lab = BackgroundLab::start(&env, &options.split(' ').collect::<Vec<_>>());
    let mut query_rows = Vec::new();
    let mut verdicts = Vec::new();

    for line in blocks[1..].iter().flat_map(|block| block.lines()).map(command) {
        let text = line
            .strip_prefix("replab do ")
            .unwrap_or_else(|| panic!("not a lab command: {line}"));
        let text = text.trim_matches('"');
        let output = Command::new(env!("CARGO_BIN_EXE_replab"))
            .envs(env.env())
            .args(["do", "--json", text])
            .output()
            .unwrap();
        assert!(output.status.success(), "{line}: {output:?}");
        let reply: replab::app::Reply = serde_json::from_slice(&output.stdout).unwrap();
        if text == "verify" {
            verdicts.push(reply.journal.join("\n"));
        } else if text.contains("pg_stat_") {
            query_rows.extend(reply.rows.into_iter().skip(1));
        }
    }

    assert_eq!(
        query_rows,
        [vec!["s1", "sync"], vec!["4"]],
        "the synchronous standby, then the blocked commits"
    );
    assert!(verdicts[0].contains(", 0 missing"), "{verdicts:?}");
    assert!(
        verdicts.last().unwrap().contains("100 acknowledged writes are lost"),
        "{verdicts:?}"
    );
    assert_eq!(lab.terminate(Signal::INT), Some(130));
}

/// Starts a documented command whose words need no quoting. A word with a dot is a file in the test's directory.
fn start(env: &TestEnv, line: &str) -> Terminal {
    let locate = |word: &str| {
        if word.contains('.') {
            env.path().join(word).display().to_string()
        } else {
            word.to_owned()
        }
    };
    let words: Vec<String> = command(line).split(' ').skip(1).map(locate).collect();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    Terminal::start(env, &words, (80, 24))
}

#[lab_test(short)]
fn tutorial_shows_what_it_promises_after_each_key() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let page = "docs/learning/tutorial.md";
    let mut terminal = start(&env, &blocks(page)[0]);
    terminal.until_text(phrases::LIVE);

    let text = read(page);
    let rows: Vec<&str> = text.lines().filter(|line| line.starts_with("| `")).collect();
    assert!(rows.len() > 10);
    for row in rows {
        let quoted: Vec<&str> = row.split('`').skip(1).step_by(2).collect();
        let (expected, keys) = quoted.split_last().unwrap();
        // An estimate is only exact if a sample separates the writes from the fault before them, as it does for a reader.
        if expected.starts_with('~') {
            let start = terminal.until("the clock", lab_seconds);
            terminal.until("some samples", |screen| {
                (lab_seconds(screen)? > start + 1).then_some(())
            });
        }
        terminal.keys(&keys.concat().replace('↑', "\x1b[A").replace('↓', "\x1b[B"));
        terminal.until_text(expected);
    }
    pty::leave(&env, &mut terminal);
}

#[lab_test(short)]
fn playback_guide_leads_from_the_sandbox_to_slides() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let talk = env.path().join("talk.toml");
    let [improvise, export, rehearse, present, publish, in_ci] = &blocks(PLAYBACK_GUIDE)[..] else {
        panic!("the guide has other steps");
    };
    let run = |block: &str| {
        for line in block.lines() {
            let words: Vec<&str> = command(line).split(' ').skip(1).collect();
            let output = env.replab(&words).current_dir(env.path()).output().unwrap();
            assert!(output.status.success(), "{line}: {output:?}");
        }
    };

    let mut terminal = start(&env, improvise);
    terminal.until_text(phrases::LIVE);
    terminal.command("freeze s1");
    terminal.until_text(phrases::S1_FROZEN);
    pty::leave(&env, &mut terminal);
    run(export);
    assert!(std::fs::read_to_string(&talk).unwrap().contains("freeze s1"));

    let guide = read(PLAYBACK_GUIDE);
    assert!(guide.split_whitespace().count() <= 1_500);
    let example = guide.split("```").find_map(|block| block.strip_prefix("toml")).unwrap();
    std::fs::write(&talk, example).unwrap();
    assert_eq!(replab_scenario::check("talk.toml", example).count_summary(), None);

    for block in [rehearse, present] {
        let mut terminal = start(&env, block.lines().next().unwrap());
        terminal.until_text(phrases::SPACE_CONTINUES);
        pty::leave(&env, &mut terminal);
    }
    run(publish);
    run(in_ci);
    for file in ["junit.xml", "slides/talk-01.svg", "talk.html"] {
        let text = std::fs::read_to_string(env.path().join(file)).unwrap();
        assert!(text.contains("Alice"), "{file}");
    }
}

//! A machine that has an engine, but neither an image nor PostgreSQL.

use rustix::process::Signal;

use super::{BREW, bare_env, bare_env_with, bare_environment, fetched, on_the_bare_machine, output_text, replab};
use crate::e2e::pty::leave;
use crate::support::empty_engine::EmptyEngine;
use crate::support::env::TestEnv;
use crate::support::phrases;
use crate::support::terminal::Terminal;

fn docker_host(engine: &EmptyEngine) -> String {
    format!("unix://{}", engine.socket().display())
}

fn start(env: &TestEnv, engine: &EmptyEngine, words: &[&str]) -> Terminal {
    let host = docker_host(engine);
    let bare = bare_environment(env);
    let mut variables = vec![("DOCKER_HOST", host.as_str()), ("NO_APT", "1")];
    variables.extend(bare.iter().map(|(name, value)| (*name, value.as_str())));
    Terminal::start_program(env, &variables, on_the_bare_machine(env, words), (80, 24))
}

#[lab_test(ci)]
fn the_image_is_pulled_before_homebrew_is_offered() {
    let Some(env) = bare_env_with("brew", BREW) else { return };
    let engine = EmptyEngine::that_stalls();
    let mut terminal = start(&env, &engine, &[]);
    terminal.until_text("postgres:18");
    terminal.keys("\r");
    terminal.until_text("30.00 MB");

    terminal.signal(Signal::INT);
    assert_eq!(terminal.exit(), 130);
    assert!(!env.path().join("cellar").exists());
}

#[lab_test(ci)]
fn a_failed_pull_falls_back_to_a_fetch_and_is_not_repeated() {
    let Some(env) = bare_env() else { return };
    let engine = EmptyEngine::start();
    for is_first in [true, false] {
        let mut terminal = start(&env, &engine, &["up", "--standbys", "0"]);
        terminal.until_text(phrases::LIVE);
        if is_first {
            terminal.until_text(phrases::PULL_FAILED);
        }
        leave(&env, &mut terminal);
        assert_eq!((engine.pulls(), fetched(&env)), (1, 1));

        // The next lab lacks PostgreSQL again, as one that needs a newer version would.
        std::fs::remove_dir_all(env.path().join("cache/replab/programs")).unwrap();
    }
}

#[lab_test(ci)]
fn a_lab_without_a_screen_fetches_before_it_pulls() {
    let Some(env) = bare_env() else { return };
    let engine = EmptyEngine::start();
    let mut command = replab(&env, "", &["play", super::ONE_NODE, "--headless"]);
    let output = command.env("DOCKER_HOST", docker_host(&engine)).output().unwrap();

    assert!(output.status.success(), "{}", output_text(&output));
    assert_eq!((engine.pulls(), fetched(&env)), (0, 1));
}

#[lab_test(ci)]
fn declining_homebrew_after_a_failed_pull_does_not_pull_again() {
    let Some(env) = bare_env_with("brew", BREW) else { return };
    let engine = EmptyEngine::start();
    let mut terminal = start(&env, &engine, &["up"]);
    terminal.until_text("[y/N]");
    terminal.keys("n\r");

    assert_eq!((terminal.exit(), engine.pulls()), (4, 1));
}

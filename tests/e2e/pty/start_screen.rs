//! The first minutes: the start screen's choices, the demo, and the offer of Docker nodes.

use replab_runtime::docker::{Engine, ImageChoice, why_image_cannot_be_built};
use rustix::process::Signal;

use super::{SMALL, leave};
use crate::support::empty_engine::EmptyEngine;
use crate::support::env::{Backend, TestEnv, block_on};
use crate::support::phrases;
use crate::support::terminal::Terminal;

const DOWN: &str = "\x1b[B";
const END: &str = "\x1b[F";
const OFFER: &str = "Press d to use Docker";
const CHOSEN: &str = "Nodes run in Docker";

fn start_with(env: &TestEnv, engine: &EmptyEngine, words: &[&str]) -> Terminal {
    let host = format!("unix://{}", engine.socket().display());
    Terminal::start_anywhere(env, &[("DOCKER_HOST", &host)], words, SMALL)
}

fn choose_docker(env: &TestEnv, engine: &EmptyEngine) -> Terminal {
    let mut terminal = start_with(env, engine, &[]);
    terminal.until_text(OFFER);
    terminal.keys("d");
    terminal.until_text(CHOSEN);
    terminal
}

fn open_sandbox(terminal: &mut Terminal) {
    terminal.keys(&format!("{DOWN}\r"));
    terminal.until_text("replab up --standbys 3");
    terminal.keys("\r");
}

#[lab_test]
fn newcomer_sees_every_choice_and_watches_the_demo() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let engine = EmptyEngine::start();
    let mut terminal = start_with(&env, &engine, &[]);
    for choice in [
        "Start the course",
        phrases::OPEN_SANDBOX,
        "Try a drill",
        "Browse all lessons",
        "0 of 13",
        "0 of 9",
        "Multi-master",
    ] {
        terminal.until_text(choice);
    }

    terminal.keys(&format!("{DOWN}{DOWN}{DOWN}\r"));
    terminal.until_text(phrases::REPLAY_PLAYING);
    terminal.keys(END);
    terminal.until_text("No acknowledged write was lost");
    assert!(env.lab_dirs_are_empty());

    terminal.keys("q");
    terminal.until_text("Start the course");
}

#[lab_test(ci)]
fn choice_of_docker_is_remembered_and_a_failed_pull_falls_back_to_processes() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let engine = EmptyEngine::start();
    let mut terminal = choose_docker(&env, &engine);
    terminal.keys("q");
    assert_eq!(terminal.exit(), 0);

    let mut terminal = start_with(&env, &engine, &[]);
    terminal.until_text(CHOSEN);
    open_sandbox(&mut terminal);
    if why_image_cannot_be_built(&ImageChoice::default()).is_none() {
        terminal.until_text("Build it now?");
        terminal.keys("n\r");
    }
    terminal.until_text(phrases::LIVE);
    terminal.until_text(phrases::PULL_FAILED);
    assert!(!terminal.text().contains("nothing is here"), "{}", terminal.text());

    // Only choosing Docker again leads to another pull.
    terminal.keys("q");
    terminal.until_text(phrases::BACK_TO_START);
    terminal.keys("b");
    terminal.until_text(OFFER);
    terminal.keys("d");
    terminal.until_text(CHOSEN);
    terminal.keys("d");
    terminal.until_text(OFFER);
    assert_eq!(engine.pulls(), 1);
}

#[lab_test(ci)]
fn a_lesson_with_cpu_limits_prefers_the_installed_postgres_to_a_pull() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let engine = EmptyEngine::start();
    let mut terminal = start_with(&env, &engine, &["play", "05"]);
    terminal.until_text(phrases::LIVE);
    assert_eq!(engine.pulls(), 0);
    leave(&env, &mut terminal);
}

#[lab_test(ci)]
fn pull_has_one_progress_bar_and_commands_ignore_the_choice() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let engine = EmptyEngine::that_stalls();
    let mut terminal = choose_docker(&env, &engine);
    open_sandbox(&mut terminal);
    terminal.until("one line of progress", |screen| {
        (screen.contains("30.00 MB of 90.00 MB") && screen.matches("downloading").count() == 1).then_some(())
    });
    terminal.signal(Signal::INT);
    assert_eq!(terminal.exit(), 130);

    let mut terminal = start_with(&env, &engine, &["up"]);
    terminal.until_text(phrases::LIVE);
    leave(&env, &mut terminal);
}

#[lab_test(extended)]
fn chosen_docker_nodes_start_after_the_pull() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };
    let real = block_on(Engine::connect()).unwrap();
    let engine = EmptyEngine::until_filled(real.socket(), true);

    let mut terminal = choose_docker(&env, &engine);
    open_sandbox(&mut terminal);
    terminal.until_text(phrases::LIVE);
    terminal.resize(160, 45);
    terminal.until_text("· docker");
    leave(&env, &mut terminal);
}

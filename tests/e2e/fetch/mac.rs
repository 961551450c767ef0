//! An imitated Mac with Homebrew and without PostgreSQL, whose Docker Desktop is stopped, paused, asleep, slow or failing.

use std::process::Command;

use super::{BREW, bare_env_with, bare_environment, on_the_bare_machine};
use crate::e2e::pty::leave;
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;
use crate::support::terminal::Terminal;
use crate::support::vm_engine::VmEngine;

const LAB: [&str; 3] = ["up", "--standbys", "0"];
/// What the paused engine answers.
const PAUSED: &str = "Docker Desktop is manually paused.";

fn mac(machine: &str) -> Option<(TestEnv, VmEngine)> {
    let env = bare_env_with("brew", BREW).filter(|_| Backend::Docker(18).is_available())?;
    let engine = VmEngine::start(&env, machine)?;
    Some((env, engine))
}

fn start(env: &TestEnv, engine: &VmEngine, words: &[&str]) -> Terminal {
    let bare = bare_environment(env);
    let mut variables = vec![("DOCKER_HOST", engine.host.as_str()), ("NO_APT", "1")];
    variables.extend(bare.iter().map(|(name, value)| (*name, value.as_str())));
    Terminal::start_program(env, &variables, on_the_bare_machine(env, words), (200, 30))
}

fn has_used_brew(env: &TestEnv) -> bool {
    env.path().join("cellar").exists()
}

fn has_remembered_a_failed_pull(env: &TestEnv) -> bool {
    env.path().join("state/replab/pull-failed").exists()
}

fn assert_lab_opens_in_docker(env: &TestEnv, mut terminal: Terminal) {
    terminal.until_text(phrases::LIVE);
    leave(env, &mut terminal);
    assert!(!has_used_brew(env));
}

#[lab_test(short)]
fn a_stopped_engine_is_named_first_and_awaited() {
    let Some((env, mut engine)) = mac("mac-stopped") else {
        return;
    };
    let mut terminal = start(&env, &engine, &[]);
    terminal.until_text(phrases::DOCKER_STOPPED);
    terminal.keys("\r");
    terminal.until_text("[y/N]");
    let text = terminal.text();
    assert!(
        text.find(phrases::DOCKER_STOPPED).unwrap() < text.find("brew").unwrap(),
        "{text}"
    );
    drop(terminal);

    let terminal = start(&env, &engine, &LAB);
    terminal.until_text("[y/N]");
    engine.switch_on();
    assert_lab_opens_in_docker(&env, terminal);
}

#[lab_test(ci)]
fn only_a_yes_installs_postgres_instead_of_waiting() {
    let Some((env, engine)) = mac("mac-stopped") else {
        return;
    };
    let mut headless = start(&env, &engine, &["play", "01", "--headless"]);
    assert_eq!(headless.exit(), 4);

    let mut terminal = start(&env, &engine, &["play", "01"]);
    terminal.until_text("[y/N]");
    terminal.keys("\r");
    assert_eq!((terminal.exit(), has_used_brew(&env)), (4, false));
    terminal.until_text("replab replay 01");

    let mut terminal = start(&env, &engine, &LAB);
    terminal.until_text("[y/N]");
    terminal.keys("y\r");
    terminal.until_text(phrases::LIVE);
    leave(&env, &mut terminal);
    assert!(has_used_brew(&env));
}

#[lab_test(ci)]
fn nobody_waits_if_an_installed_postgres_will_do() {
    for machine in ["mac-stopped", "mac-asleep"] {
        let Some(env) = TestEnv::on(Backend::Process).filter(|_| Backend::Docker(18).is_available()) else {
            return;
        };
        let Some(engine) = VmEngine::start(&env, machine) else {
            return;
        };
        let mut terminal = Terminal::start_anywhere(&env, &[("DOCKER_HOST", &engine.host)], &LAB, (120, 30));
        terminal.until_text(phrases::LIVE);
        leave(&env, &mut terminal);
        terminal.until_text(phrases::USING_PROGRAMS);
    }
}

#[lab_test(extended)]
fn a_sleeping_engine_and_a_slow_pull_get_time() {
    for (machine, offer) in [("mac-asleep", "[y/N]"), ("mac-slow-pull", phrases::STOP_WAITING)] {
        let Some((env, engine)) = mac(machine) else { return };
        let terminal = start(&env, &engine, &LAB);
        terminal.until_text(offer);
        assert_lab_opens_in_docker(&env, terminal);
    }

    let Some((env, engine)) = mac("mac-asleep") else { return };
    let mut headless = start(&env, &engine, &["play", super::ONE_NODE, "--headless"]);
    assert_eq!(headless.exit(), 0, "{}", headless.text());
}

#[lab_test(ci)]
fn enter_stops_a_pull_and_the_next_lab_tries_again() {
    let Some((env, engine)) = mac("mac-slow-pull") else {
        return;
    };
    for _ in 0..2 {
        let mut terminal = start(&env, &engine, &LAB);
        terminal.until_text(replab_runtime::docker::IMAGE_SIZE);
        terminal.until_text(phrases::STOP_WAITING);
        terminal.keys("\r");
        terminal.until_text("[y/N]");
        // An impatient second Enter doesn't install anything.
        terminal.keys("\r");
        assert_eq!(terminal.exit(), 4);
        assert!(!has_remembered_a_failed_pull(&env) && !has_used_brew(&env));
    }
}

#[lab_test(ci)]
fn keys_from_before_the_question_do_not_answer_it() {
    let Some((env, engine)) = mac("mac-slow-pull") else {
        return;
    };
    let mut terminal = start(&env, &engine, &LAB);
    terminal.until_text(phrases::STOP_WAITING);
    terminal.keys("\ry\r");
    terminal.until_text("[y/N]");
    terminal.keys("\r");
    assert_eq!((terminal.exit(), has_used_brew(&env)), (4, false));
}

#[lab_test(ci)]
fn no_fetch_offers_no_installation() {
    let Some((env, engine)) = mac("mac-paused") else { return };
    let mut terminal = start(&env, &engine, &["up", "--no-fetch"]);
    terminal.until_text("Enter");
    terminal.keys("y\r");
    assert_eq!((terminal.exit(), has_used_brew(&env)), (4, false));
}

#[lab_test(ci)]
fn a_paused_engine_is_quoted_and_awaited() {
    let Some((env, mut engine)) = mac("mac-paused") else {
        return;
    };
    for words in [&[][..], &["doctor"]] {
        start(&env, &engine, words).until_text(PAUSED);
    }

    let terminal = start(&env, &engine, &LAB);
    for text in ["vm.sock (from DOCKER_HOST)", PAUSED, "[y/N]"] {
        terminal.until_text(text);
    }
    engine.switch_on();
    assert_lab_opens_in_docker(&env, terminal);
}

#[lab_test(ci)]
fn a_new_answer_is_shown_during_the_wait() {
    let Some((env, engine)) = mac("mac-paused") else { return };
    let socket = env.path().join("vm.sock");
    let hidden = env.path().join("hidden.sock");
    std::fs::rename(&socket, &hidden).unwrap();

    let terminal = start(&env, &engine, &LAB);
    terminal.until_text(phrases::DOCKER_STOPPED);
    std::fs::rename(&hidden, &socket).unwrap();
    terminal.until_text(PAUSED);
}

#[lab_test(extended)]
fn doctor_waits_for_a_sleeping_engine() {
    let Some((env, engine)) = mac("mac-asleep") else { return };
    let mut doctor = env.replab(&["doctor", "--json"]);
    let output = doctor.env("DOCKER_HOST", &engine.host).output().unwrap();

    let checks: Vec<serde_json::Value> = serde_json::from_slice(&output.stdout).unwrap();
    let check = checks.iter().find(|check| check["what"] == "docker engine").unwrap();
    assert_eq!(check["ok"], true, "{check}");
}

/// An installed PostgreSQL would be preferred to an engine without an image.
#[lab_test(ci)]
fn the_readmes_pull_leads_to_docker_nodes() {
    let pull = "docker pull postgres:18";
    assert!(include_str!("../../../README.md").contains(pull));
    let Some(env) = TestEnv::on(Backend::Process).filter(|_| Backend::Docker(18).is_available()) else {
        return;
    };
    let Some(engine) = VmEngine::start(&env, "mac-new") else {
        return;
    };

    let start_screen = || Terminal::start_anywhere(&env, &[("DOCKER_HOST", &engine.host)], &[], (120, 30));
    start_screen().until_text("Nodes run as local processes");

    let mut shell = Command::new("sh");
    let output = shell.args(["-c", pull]).env("DOCKER_HOST", &engine.host).output();
    assert!(output.unwrap().status.success());
    start_screen().until_text("Nodes run in Docker");
}

#[lab_test(ci)]
fn a_failed_pull_names_its_cause() {
    let causes = [
        ("mac-full-disk", "disk is full"),
        ("mac-rate-limit", "rate limit"),
        ("mac-offline", "network"),
    ];
    for (machine, cause) in causes {
        let Some((env, engine)) = mac(machine) else { return };
        let terminal = start(&env, &engine, &LAB);
        terminal.until_text("[y/N]");
        let text = terminal.text().replace('\n', "");
        for (_, words) in causes {
            assert_eq!(text.contains(words), words == cause, "{text}");
        }
    }
}

#[lab_test(ci)]
fn lesson_64_names_all_that_is_missing_and_offers_its_recording() {
    let Some((env, engine)) = mac("mac") else { return };
    let mut terminal = start(&env, &engine, &["play", "64", "--no-fetch"]);
    assert_eq!(terminal.exit(), 4);
    for missing in ["find Patroni", "find etcd", "find PostgreSQL", "replab replay 64"] {
        terminal.until_text(missing);
    }

    let mut terminal = start(&env, &engine, &["--no-fetch"]);
    terminal.until_text("Browse all lessons");
    terminal.keys("64");
    terminal.until_text("recording.");
    terminal.keys("\r");
    terminal.until_text(phrases::REPLAY_PLAYING);
}

//! Labs on imitations of Docker Desktop, WSL 2 and Colima. The first stage's lessons are the generated tests `vm/...`.

use std::fs;
use std::process::Stdio;

use replab_recording::RecordingIndex;

use super::pty::play_until_failover;
use crate::support::backends::DOCKER_LAB_SERVERS;
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;
use crate::support::terminal::Terminal;
use crate::support::vm_engine::VmEngine;

const TWO_PRIMARIES: &str = r#"
requires = 16
cluster.node = [{ name = "a", group = "a" }, { name = "b", group = "b" }]
cluster.subscription = [{ from = "a", to = "b" }, { from = "b", to = "a" }]
step = [
    { expect = "streaming_subscriptions(a) = 1", within = "30s" },
    { expect = "streaming_subscriptions(b) = 1", within = "30s" },
]"#;

/// Each command needs a port that has only just been opened.
const NEW_PORTS: &str = r#"
cluster.standbys = 0
step = [
    { do = "add s1" },
    { do = "shell p psql -h $S1_HOST -p $S1_PORT -c 'SELECT 1'" },
    { do = "kill s1" },
    { do = "shell s1 pg_ctl start" },
    { do = "sql s1 SELECT 1" },
    { expect = "link(s1) = streaming", within = "30s" },
    { do = "reset" },
    { do = "add s1" },
    { do = ["kill p", "failover"] },
    { do = "rejoin p" },
    { expect = "link(p) = streaming", within = "30s" },
]"#;

/// The clock steps back during each `during`, and a freeze needs an answer from the container's log.
const FREEZES: &str = r#"
cluster.standbys = 1
step = [
    { expect = "role(p) = primary", during = "3s" },
    { do = ["freeze s1", "thaw s1", "kill s1"] },
    { expect = "role(p) = primary", during = "3s" },
    { do = ["start s1", "freeze s1", "thaw s1"] },
    { expect = "link(s1) = streaming", within = "30s" },
]"#;

/// Plays a lesson, and checks where its relays have run, and that nothing is left.
fn play(machine: &str, relays: &str, lesson: &str) {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };
    let Some(engine) = VmEngine::start(&env, machine) else {
        return;
    };
    fs::write(
        env.path().join("lesson.toml"),
        format!("title = 'T'\nsummary = 'S'\n{lesson}"),
    )
    .unwrap();

    let mut replab = env.replab(&["play", "lesson.toml", "--headless", "--allow-shell"]);
    replab.args(["--relays", relays, "--record", "lab.replab"]);
    replab.env("DOCKER_HOST", &engine.host).current_dir(env.path());
    let status = replab.stdin(Stdio::null()).status().unwrap();
    assert!(status.success(), "{machine}: {status}");

    let (_, lab) = RecordingIndex::load(&fs::read(env.path().join("lab.replab")).unwrap()).unwrap();
    let expects_sidecar = machine.starts_with("wsl") && relays == "auto";
    assert_eq!(lab.shared.platform.sidecar_reason.is_some(), expects_sidecar);
    assert_eq!(lab.shared.platform.direct_links, None);
    env.assert_gone(&[lab.shared.lab.clone()].into());
}

#[lab_test(short)]
fn two_primaries_start_on_each_machine() {
    for machine in ["wsl", "mac", "colima"] {
        play(machine, "auto", TWO_PRIMARIES);
    }
}

#[lab_test(nightly)]
fn two_primaries_start_ten_times_in_a_row() {
    for _ in 0..10 {
        two_primaries_start_on_each_machine();
    }
}

#[lab_test(extended)]
fn two_primaries_start_although_the_probe_is_forwarded_late() {
    for relays in ["auto", "host"] {
        play("wsl-late-probe", relays, TWO_PRIMARIES);
    }
}

#[lab_test(extended)]
fn commands_wait_for_new_relays() {
    for relays in ["auto", "host"] {
        play("wsl", relays, NEW_PORTS);
    }
}

#[lab_test(extended)]
fn commands_wait_for_published_ports() {
    play("colima", "auto", NEW_PORTS);
}

#[lab_test(extended)]
fn nodes_freeze_although_the_clock_steps_back() {
    play("wsl", "auto", FREEZES);
}

#[lab_test(extended, servers = DOCKER_LAB_SERVERS)]
fn the_sandbox_fails_over_on_each_machine() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };
    for machine in ["wsl", "mac", "colima"] {
        let Some(engine) = VmEngine::start(&env, machine) else {
            return;
        };
        let terminal = Terminal::start_in(&env, &[("DOCKER_HOST", &engine.host)], &["up"], (160, 45));
        terminal.until_text(phrases::LIVE);
        play_until_failover(&env, terminal);
    }
}

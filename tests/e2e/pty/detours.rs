//! A presenter answers "what if?" with random commands, and then only presses the remote's button.

use std::fs;
use std::process::{Child, Stdio};

use replab_data::rng::SeededRng;
use replab_recording::RecordingIndex;

use super::leave;
use super::lecture::{PAGE_DOWN, Prompt, prompt_on};
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases;
use crate::support::screen::{lab_seconds, text_number};
use crate::support::terminal::Terminal;

/// `@` is a random node.
const COMMANDS: [&str; 20] = [
    "kill @",
    "kill primary",
    "stop @",
    "freeze @",
    "isolate @",
    "promote @",
    "replay pause @",
    "switchover @",
    "remove @",
    "failover",
    "heal",
    "add extra",
    "sync off",
    "sync first 1 (nobody)",
    "pause",
    "commit local",
    "write 100",
    "watch SELECT 1",
    "sql primary DROP TABLE IF EXISTS accounts",
    "sql @ SELECT pg_promote()",
];
const DETOURS: usize = 2;

fn prompt_or_offer(screen: &str) -> Option<Prompt> {
    match screen.lines().find(|line| line.contains(phrases::PUTS_CLUSTER_BACK)) {
        Some(offer) => Some((text_number(screen)?, offer.to_owned())),
        None => prompt_on(screen),
    }
}

/// A command may block, so it only gets a few seconds of the lab's clock.
fn send(env: &TestEnv, terminal: &Terminal, command: &str) -> Child {
    println!("detour: {command}");
    let mut client = env.replab(&["do", command]);
    let child = client.stdout(Stdio::null()).spawn().unwrap();
    let start = terminal.until("the clock", lab_seconds);
    terminal.until("the command's effect", |screen| {
        (lab_seconds(screen)? > start + 1).then_some(())
    });
    child
}

/// `REPLAB_DETOUR_SEED` selects other detours.
fn present_with_detours(lesson: &str) {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let scenario = replab_scenario::load(lesson).unwrap();
    let texts = scenario.script.text_count();
    let seed: u64 = std::env::var("REPLAB_DETOUR_SEED").map_or(1, |seed| seed.parse().unwrap());
    let mut rng = SeededRng::new(seed, texts as u32);
    let mut pick = |count: usize| rng.below(count as u64) as usize;
    let mut detours: Vec<usize> = (0..DETOURS).map(|_| 1 + pick(texts)).collect();

    let recording = env.path().join("class.replab");
    let mut terminal = Terminal::start(
        &env,
        &["class", lesson, "--record", recording.to_str().unwrap()],
        (120, 30),
    );
    let mut clients = Vec::new();
    let mut prompt = terminal.until("the first text", prompt_or_offer);
    while !prompt.1.contains(phrases::FINISHED) {
        if let Some(due) = detours.iter().position(|text| *text == prompt.0) {
            detours.remove(due);
            println!("at text {}", prompt.0);
            let leaves_lesson = pick(2) == 0;
            if leaves_lesson {
                terminal.keys("X");
                terminal.until("the sandbox", |screen| text_number(screen).is_none().then_some(()));
            }
            for _ in 0..=pick(3) {
                let node = &scenario.topology.nodes[pick(scenario.topology.nodes.len())].name;
                clients.push(send(
                    &env,
                    &terminal,
                    &COMMANDS[pick(COMMANDS.len())].replace('@', node.as_str()),
                ));
            }
            if leaves_lesson {
                terminal.keys("X");
            }
            prompt = terminal.until("the text again", prompt_or_offer);
        }

        terminal.keys(PAGE_DOWN);
        prompt = terminal.until("the next prompt", |screen| {
            prompt_or_offer(screen).filter(|next| *next != prompt)
        });
    }

    leave(&env, &mut terminal);
    for mut client in clients {
        client.wait().unwrap();
    }
    let (index, end) = RecordingIndex::load(&fs::read(recording).unwrap()).unwrap();
    let script = end.script().cloned().unwrap();
    assert_eq!((index.warning(), detours), (None, vec![]));
    assert_eq!(
        (script.playback.results.len(), script.passed_and_failed_counts().1),
        (script.steps.len(), 0)
    );
}

#[lab_test(extended, servers = 5)]
fn a_teachers_own_talk_reaches_its_end() {
    present_with_detours(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/cases/bank-talk.toml"));
}

#[lab_test(extended, lesson = "07")]
fn lesson_07_reaches_its_end() {
    present_with_detours("07");
}

#[lab_test(extended, lesson = "09")]
fn lesson_09_reaches_its_end() {
    present_with_detours("09");
}

#[lab_test(extended, lesson = "03")]
fn lesson_03_reaches_its_end() {
    present_with_detours("03");
}

#[lab_test(extended)]
fn a_kill_while_the_lesson_is_left_is_taken_back() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let file = env.path().join("talk.toml");
    let steps =
        "{ do = 'sync any 1 (s1, s2)' }, { say = 'Opening' }, { do = ['kill p', 'failover'] }, { say = 'Closing' }";
    fs::write(&file, format!("title = 'T'\nsummary = 'S'\nstep = [{steps}]")).unwrap();
    let mut terminal = Terminal::start(&env, &["play", file.to_str().unwrap()], (100, 28));
    terminal.until_text(phrases::SPACE_CONTINUES);

    terminal.keys("X");
    terminal.until_no("Opening");
    assert!(env.replab(&["do", "kill s2"]).status().unwrap().success());
    terminal.keys("X");
    for expected in [phrases::PUTS_CLUSTER_BACK, phrases::SPACE_CONTINUES] {
        terminal.until_text(expected);
        assert!(terminal.text().contains("Opening"));
        terminal.keys(PAGE_DOWN);
    }
    terminal.until_text("Closing");
    leave(&env, &mut terminal);
}

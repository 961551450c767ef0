//! A teacher's own talk: from the sandbox to a draft, and from the file to a page and slides.

use std::fs;
use std::process::Output;

use replab_cluster::command::CommandOrigin;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan;
use replab_lesson::script::{ScriptFile, StepKind};
use replab_recording::RecordingIndex;

use crate::support::browser::{Browser, has_chromium};
use crate::support::env::{Backend, TestEnv};
use crate::support::harness::Harness;

/// Only the standby is checked, so nothing but the lab itself waits for the primary's new row.
const STALE_BALANCE: &str = r#"
title = "Stale"
summary = "A stale balance"
cluster = { standbys = 3 }
writer = { clients = 0 }
step = [
    { do = ["sql p CREATE TABLE accounts AS SELECT 'alice'::text AS name, 1000 AS balance", "watch TABLE accounts"] },
    { say = "Both have the row.", at = ["rows"] },
    { do = ["replay pause s1", "sql primary UPDATE accounts SET balance = 700 + 77"] },
    { observe = "The standby is stale.", holds = "watched(s1) = alice, 1000", at = ["rows"] },
    { do = ["replay resume s1", "sql primary UPDATE accounts SET balance = 500 + 55", "kill primary"] },
    { say = "LONG" },
]"#;

fn replab(env: &TestEnv, line: &str) -> Output {
    let words: Vec<&str> = line.split(' ').collect();
    env.replab(&words).current_dir(env.path()).output().unwrap()
}

fn succeed(env: &TestEnv, line: &str) {
    let output = replab(env, line);
    assert!(output.status.success(), "{line}: {output:?}");
}

/// The characters of a slide, without blanks.
fn slide(env: &TestEnv, path: &str) -> String {
    let svg = fs::read_to_string(env.path().join(path)).unwrap();
    let document = roxmltree::Document::parse(&svg).unwrap();
    let texts = document.descendants().filter(roxmltree::Node::is_text);
    texts.flat_map(|node| node.text().unwrap().split_whitespace()).collect()
}

#[lab_test(ci, servers = 4)]
fn each_slide_has_its_whole_text_and_the_rows_from_after_its_action() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let long_text = "A line.\\n\\n".repeat(30) + "The end.";
    fs::write(env.path().join("t.toml"), STALE_BALANCE.replace("LONG", &long_text)).unwrap();
    succeed(&env, "export t.toml --slides exported");
    succeed(&env, "play t.toml --headless --record t.replab");
    succeed(&env, "export t.replab --slides recorded");

    for dir in ["exported", "recorded"] {
        let [first, stale, last] = [1, 2, 3].map(|number| slide(&env, &format!("{dir}/t-0{number}.svg")));
        assert_eq!(
            (first.matches("1000").count(), stale.matches("777").count()),
            (5, 3),
            "{stale}"
        );
        assert!(last.contains("Theend.") && last.matches("555").count() == 4, "{last}");
        for unwanted in ["00:0", "Space", "lookhere", "help"] {
            assert!(!stale.contains(unwanted), "{stale}");
        }
    }

    // A shorter talk leaves no old slide behind, and another program's file is safe.
    fs::write(
        env.path().join("t.toml"),
        "title = 'T'\nsummary = 'S'\nstep = [{ say = 'Only' }]",
    )
    .unwrap();
    fs::write(env.path().join("exported/t-03.svg"), "mine").unwrap();
    succeed(&env, "export t.toml --slides exported");
    let exists = |number| env.path().join(format!("exported/t-0{number}.svg")).exists();
    assert_eq!([1, 2, 3].map(exists), [true, false, true]);
}

#[lab_test(extended, servers = 4, browses)]
fn a_page_shows_the_rows_from_after_its_action() {
    if !has_chromium() {
        return;
    }
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    fs::write(env.path().join("t.toml"), STALE_BALANCE).unwrap();
    succeed(&env, "course site t.toml");
    succeed(&env, "export t.toml");

    for page in ["site/t.html", "t.html"] {
        let mut browser = Browser::start((1_200, 800));
        browser.open(&format!("file://{}#text-3", env.path().join(page).display()));
        browser.until("$('screen').textContent.split('777').length == 4");
    }
}

#[lab_test(extended)]
fn a_talk_that_fails_is_not_exported() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let talk = "title = 'T'\nsummary = 'S'\nstep = [{ say = 'One' }, { expect = 'streaming = 7' }]";
    fs::write(env.path().join("t.toml"), talk).unwrap();
    let output = replab(&env, "export t.toml");
    assert_eq!(output.status.code(), Some(1));
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("streaming"),
        "{output:?}"
    );
    assert!(!env.path().join("t.html").exists());
}

async fn watch_for(harness: &mut Harness, ms: u64) {
    let until = harness.model().shared.now.plus_ms(ms);
    harness
        .until_true("the time to pass", |model| model.shared.now >= until)
        .await;
}

fn conditions(script: &ScriptFile) -> Vec<String> {
    let all = script
        .steps
        .iter()
        .flat_map(|step| step.conditions().iter().chain(&step.holds));
    all.map(ToString::to_string).collect()
}

#[lab_test(extended, multi_thread)]
async fn a_draft_waits_for_the_blocked_commit_and_checks_the_loss() {
    let env = TestEnv::prepared(Backend::Process);
    let recording = env.path().join("try.replab");
    let topology = Topology::primary_with_standbys(2);
    let Some(mut harness) = Harness::of_processes_recorded(topology, WriterPlan::default(), &recording).await else {
        return;
    };

    for command in [
        "sql p CREATE TABLE t (n int)",
        "watch TABLE t",
        "sync first 1 (s1)",
        "freeze s1",
    ] {
        harness.command(command).await;
    }
    let blocked = "sql p INSERT INTO t VALUES (1)".parse().unwrap();
    harness.session.submit(blocked, CommandOrigin::User).unwrap();
    watch_for(&mut harness, 4_000).await;
    for command in [
        "thaw s1",
        "sync off",
        "cut p | s1 s2",
        "sql p INSERT INTO t VALUES (2)",
        "isolate p",
        "kill p",
        "failover",
    ] {
        harness.command(command).await;
        watch_for(&mut harness, 2_000).await;
    }
    let winner = harness.model().primary.clone().unwrap();
    harness.command(&format!("sql {winner} INSERT INTO t VALUES (3)")).await;
    watch_for(&mut harness, 2_000).await;
    harness.close().await;

    let script = tokio::task::spawn_blocking(move || {
        succeed(&env, "export try.replab --scenario talk.toml");
        succeed(&env, "play talk.toml --headless --record again.replab");
        let (_, end) = RecordingIndex::load(&fs::read(env.path().join("again.replab")).unwrap()).unwrap();
        end.script().cloned().unwrap()
    });
    let script = script.await.unwrap();

    let position = |name: &str| script.steps.iter().position(|step| step.name.contains(name)).unwrap();
    let between = &script.playback.results[position("VALUES (1)")..position("thaw s1")];
    assert!(
        between.iter().map(|result| result.ms).sum::<u64>() >= 3_000,
        "{between:?}"
    );
    assert!(position("sql primary INSERT") > position("failover"));
    assert!(!script.steps.iter().any(|step| matches!(step.kind, StepKind::Pause(_))));

    let conditions = conditions(&script);
    for expected in [
        "handover = done",
        "watched(primary) = 1; 3",
        "lost > 0",
        "lost_transactions = 1",
    ] {
        assert!(
            conditions.iter().any(|condition| condition == expected),
            "{expected}: {conditions:?}"
        );
    }
}

//! Follows the suggestions of each sandbox at 80x24, and compares the latency on the screen with pgbench's.

use replab_cluster::command::Command;

use super::{SMALL, leave, sandbox};
use crate::support::env::{Backend, TestEnv};
use crate::support::patroni::INSTALLED;
use crate::support::phrases;
use crate::support::terminal::Terminal;

fn follow_suggestions(backend: Backend, command_line: &str) {
    let Some(env) = TestEnv::on(backend) else { return };
    let file: toml::Table = include_str!("../../../assets/sandboxes.toml").parse().unwrap();
    let mut all = file["sandbox"].as_array().unwrap().iter();
    let sandbox = all.find(|one| one["command"].as_str() == Some(command_line)).unwrap();

    let words: Vec<&str> = command_line.split(' ').skip(1).collect();
    let mut terminal = Terminal::start(&env, &words, SMALL);
    terminal.until_text(phrases::LIVE);
    for suggestion in sandbox["try"].as_array().unwrap() {
        let command = suggestion["do"].as_str().unwrap();
        terminal.until_text(suggestion["say"].as_str().unwrap());
        terminal.until_text(&format!(":{}", command.parse::<Command>().unwrap()));
        println!("{}", terminal.text());

        terminal.command(command);
        if command.starts_with("resolve") || command.starts_with("rejoin") {
            terminal.keys("y");
        }
    }

    let closing = sandbox["closing"].as_str().unwrap().replace('`', "");
    terminal.until_text(&closing);
    println!("{}", terminal.text());
    terminal.keys("X");
    terminal.until_no(&closing);
    leave(&env, &mut terminal);
}

#[lab_test(short)]
fn two_standbys() {
    follow_suggestions(Backend::Process, "replab up");
}

#[lab_test(extended)]
fn read_replicas() {
    follow_suggestions(Backend::Process, "replab up --readers 2");
}

#[lab_test(extended, servers = 4)]
fn three_standbys() {
    follow_suggestions(Backend::Process, "replab up --standbys 3");
}

#[lab_test(extended, servers = 4)]
fn archive() {
    follow_suggestions(Backend::Process, "replab up --archive");
}

#[lab_test(extended)]
fn three_primaries() {
    follow_suggestions(Backend::Docker(18), "replab up --masters 3");
}

#[lab_test(extended)]
fn zones() {
    follow_suggestions(Backend::Process, "replab up --topology zones");
}

#[lab_test(extended, servers = 4)]
fn abroad() {
    follow_suggestions(Backend::Process, "replab up --topology abroad");
}

#[lab_test(extended, servers = 6)]
fn regions() {
    follow_suggestions(Backend::Docker(18), "replab up --topology regions");
}

#[lab_test(extended, servers = 6)]
fn patroni() {
    follow_suggestions(Backend::Patroni(INSTALLED), "replab up --patroni");
}

#[lab_test(short)]
fn the_screen_stays_true_when_the_user_improvises() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let mut terminal = Terminal::start(&env, &["up"], (120, 30));
    terminal.until_text(":sync first 1");
    terminal.command("slow p s1 40ms");
    terminal.command("sync first 1 (s1, s2)");
    terminal.until_text(":freeze s1");
    assert!(
        env.replab(&["psql", "p", "--", "-c", "SELECT 1"])
            .output()
            .unwrap()
            .status
            .success()
    );
    terminal.until_text("would lose no synchronous commit");
    terminal.until_text("would lose nothing");

    terminal.command("sync any 1 (s1, s2)");
    terminal.until_text(":kill p");
    terminal.command("slow s1 s2 300ms");
    terminal.command("kill p");
    // Two blanks set the suggestion off from the main keys.
    terminal.until_text("  O failover");
    terminal.keys("O");
    terminal.until_no("  O failover");
    terminal.keys("O");
    terminal.until_text("not now");
    terminal.until_text(":verify");
    terminal.until_no("not now");
    leave(&env, &mut terminal);
}

#[lab_test(short)]
fn quick_keys_all_count_and_a_failover_leaves_its_result() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let mut terminal = sandbox(&env, (120, 30));
    terminal.keys("SSS");
    terminal.until_text("ANY 1 (s1, s2)");
    terminal.keys("1");
    terminal.until_text("1 write was acknowledged in ");
    terminal.keys("!");
    terminal.until_text("100 writes were acknowledged in ");

    terminal.keys("k");
    terminal.until_text("NO PRIMARY");
    terminal.until_text("would lose nothing");
    terminal.keys("O");
    terminal.until_text("FAILED OVER");
    terminal.until_text("without writes; nothing was lost");
    leave(&env, &mut terminal);
}

#[lab_test(extended, servers = 6)]
fn the_rule_key_reaches_every_mode_of_patroni() {
    let Some(env) = TestEnv::on(Backend::Patroni(INSTALLED)) else {
        return;
    };
    let mut terminal = Terminal::start(&env, &["up", "--patroni"], (120, 30));
    terminal.until_text("2 standbys are streaming");
    for (keys, rule) in [("S", "Each commit waits"), ("SS", "ANY 1 ("), ("S", "async")] {
        terminal.keys(keys);
        terminal.until_text(rule);
    }
    leave(&env, &mut terminal);
}

/// The milliseconds that follow a label.
fn ms_after(text: &str, label: &str) -> Option<f64> {
    text.split_once(label)?.1.split_once(" ms")?.0.trim().parse().ok()
}

#[lab_test(extended, alone)]
fn latency_agrees_with_pgbench_over_a_slow_link() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let mut terminal = sandbox(&env, SMALL);
    terminal.command("slow p s1 40ms");
    terminal.command("sync first 1 (s1)");
    terminal.until("slow commits", |screen| {
        ms_after(screen, "latency").filter(|ms| *ms >= 80.0)
    });

    let script = "psql -c 'CREATE TABLE t ()' && echo 'INSERT INTO t DEFAULT VALUES' | pgbench -n -f - -t 60";
    let output = env.replab(&["shell", "p", "--", "sh", "-c", script]).output().unwrap();
    let expected = ms_after(&String::from_utf8_lossy(&output.stdout), "latency average =").unwrap();
    let shown = terminal.until("the latency", |screen| ms_after(screen, "latency"));
    println!("pgbench: {expected} ms, the screen: {shown} ms");
    assert!((shown / expected - 1.0).abs() < 0.1);

    terminal.command("commit local");
    let before = terminal.until("the effect", |screen| ms_after(screen, "commits took"));
    assert!((before / expected - 1.0).abs() < 0.1, "{before}");
    leave(&env, &mut terminal);
}

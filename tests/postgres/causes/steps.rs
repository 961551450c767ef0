//! Steps that break a node, and the common check of what the lab says about it and of the fix that it shows.

use replab_cluster::command::ShellLine;
use replab_control::diagnosis::explanation::Diagnosis;
use replab_lab::Lab;

use super::drills::{MISSING_ROWS, setup_of};
use super::fix_check::{BeforeFault, check_fix};
use super::{findings, screen, until_cause};
use crate::support::harness::{Harness, name};
use crate::support::journal::{HasJournal as _, finding};

const ROWS: &str = "SELECT count(*) FROM replab.writes";

/// A password in a connection string, which no command for inspecting may print.
pub(super) const TYPED_PASSWORD: &str = "TopSecret";

/// One step of a test.
pub(super) enum Step {
    /// A lab command that must succeed.
    Do(String),
    /// Waits until a node has a problem with this cause.
    Until(&'static str, &'static str),
    /// Waits until a query on a node gives `t`.
    UntilTrue(&'static str, &'static str),
}

pub(super) fn run(commands: &[&str]) -> Vec<Step> {
    commands.iter().map(|command| Step::Do((*command).to_owned())).collect()
}

/// Appends a line to a node's `postgresql.auto.conf`, and runs a line of `sh`.
pub(super) fn append(node: &str, line: &str, then: &str) -> Vec<Step> {
    run(&[&format!(
        "shell {node} echo \"{line}\" >> $PGDATA/postgresql.auto.conf; {then}"
    )])
}

pub(super) fn reload(node: &str, line: &str) -> Vec<Step> {
    append(node, line, "pg_ctl reload")
}

/// Makes the new server x subscribe to all tables of p's database `shop`, where both have a table `notes`.
pub(super) fn subscribe(on_subscriber: &str, on_publisher: &str) -> Vec<Step> {
    let mut steps = setup_of(MISSING_ROWS);
    steps.extend(run(&[
        &format!("shell x psql -v ON_ERROR_STOP=1 -c \"{on_subscriber}\""),
        &format!("shell p psql -v ON_ERROR_STOP=1 shop -c \"{on_publisher}\""),
    ]));
    steps
}

/// Gives the lab a synchronous rule and an archive before the fault, so that a fix has something to break.
pub(super) fn with_safeguards(fault: Vec<Step>) -> Vec<Step> {
    steps([
        run(&["archive on", "restart s1", "restart s2", "restart p"]),
        with_rule(fault),
    ])
}

pub(super) fn with_rule(fault: Vec<Step>) -> Vec<Step> {
    let are_synchronous = "SELECT count(*) = 2 FROM pg_stat_replication WHERE sync_state = 'quorum'";
    steps([
        run(&["sync any 1 (s1, s2)"]),
        vec![Step::UntilTrue("p", are_synchronous)],
        fault,
    ])
}

pub(super) fn steps<const N: usize>(parts: [Vec<Step>; N]) -> Vec<Step> {
    parts.into_iter().flatten().collect()
}

pub(super) async fn play(harness: &mut Harness, steps: Vec<Step>) {
    for step in steps {
        match step {
            Step::Do(command) => drop(harness.command(&command).await),
            Step::Until(node, cause) => drop(until_cause(harness, node, cause).await),
            Step::UntilTrue(node, query) => drop(harness.until_psql(node, query, "t").await),
        }
    }
}

/// Breaks a node, and checks that the status, the header and the journal name this cause. Its commands for inspecting
/// must run, and its fix, if there is one, must repair the node. Returns the diagnosis.
pub(super) async fn check(harness: &mut Harness, cause: &str, node: &str, steps: Vec<Step>) -> Diagnosis {
    // As with an open shell, the container outlives its server.
    let _hold = harness.session.context.runtime.hold(&name("s1")).await.unwrap();
    let before = BeforeFault::record(harness).await;
    play(harness, steps).await;

    let diagnosis = until_cause(harness, node, cause).await;
    println!("{diagnosis:#?}");
    assert!(
        !screen(harness).contains(crate::support::phrases::ALL_IS_WELL),
        "{}",
        screen(harness)
    );

    // A diverged standby has an event of its own in the journal.
    let is_in_journal = |lab: &Lab| {
        let found = findings(lab, node)
            .into_iter()
            .find(|found| found.cause.word() == cause)?;
        let kind = finding(node, found.state.parse().unwrap());
        let has_event = found.state == "diverged" && lab.mentions(&format!("`rejoin {node}`"));
        // An explanation may have numbers that change.
        let start: String = found.explanation.chars().take(40).collect();
        (has_event || lab.mentions_in(&kind, &start)).then_some(())
    };
    harness.until_lab("the cause in the journal", is_in_journal).await;

    harness.listen();
    let diagnosis = until_cause(harness, node, cause).await;
    assert!(!diagnosis.inspect.is_empty());
    for line in &diagnosis.inspect {
        let inspected = harness.try_shell(line.node.as_str(), &line.script).await;
        let (Ok(output) | Err(output)) = &inspected;
        let passwords = &harness.session.context.passwords;
        for password in [
            TYPED_PASSWORD,
            passwords.control.reveal(),
            passwords.replication.reveal(),
        ] {
            assert!(!output.contains(password), "{line} prints a password");
        }
        // `pg_controldata` fails on some of the damaged data directories.
        let may_fail = diagnosis.state == "down";
        assert!(inspected.is_ok() || may_fail, "{line}: {inspected:?}");
    }

    if !diagnosis.fix.is_empty() {
        check_fix(harness, node, &diagnosis, before).await;
    }
    println!("{}", harness.journal());
    diagnosis
}

pub(super) async fn type_in(harness: &mut Harness, lines: &[impl Clone + Into<ShellLine>]) {
    for line in lines.iter().cloned().map(Into::<ShellLine>::into) {
        harness.command(&format!("shell {} {}", line.node, line.script)).await;
    }
}

/// Checks with plain SQL that a node does its job. A subscriber must get a new row with the id `marker`.
pub(super) async fn assert_works(harness: &mut Harness, node: &str, marker: u32) {
    match node {
        "p" => {
            let waiting = "SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'";
            harness.until_psql("p", waiting, "0").await;
            let rows = harness.psql("p", ROWS).await;
            let has_more = format!("SELECT count(*) > {rows} FROM replab.writes");
            harness.until_psql("p", &has_more, "t").await;
        }
        "r" => {
            let is_restored = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() ELSE true END";
            harness.until_psql("r", is_restored, "t").await;
        }
        "x" => {
            let insert = format!("shell p psql shop -c 'INSERT INTO notes (id, note) VALUES ({marker}, current_user)'");
            harness.command(&insert).await;
            let wait = format!("shell x until psql -Atc 'SELECT id FROM notes' | grep {marker}; do sleep 0.1; done");
            harness.command(&wait).await;
        }
        standby => {
            let streams = "SELECT status FROM pg_stat_wal_receiver WHERE flushed_lsn <= pg_last_wal_replay_lsn()";
            harness.until_psql(standby, streams, "streaming").await;
        }
    }
}

//! The lab saves the user's rows before one of its commands discards them.

use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use replab_control::commands::admit::confirmation_warning;
use replab_data::POSTGRES;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan;
use replab_lab::Lab;

use crate::support::harness::{Harness, name};

everywhere! { WriterPlan::default();
    the_dump_is_named_private_and_outlives_the_lab [as_processes: Short];
    a_failed_dump_keeps_the_rows_until_the_user_discards_them;
    a_server_with_broken_settings_is_still_dumped;
    the_clients_writes_need_no_dump;
}

async fn lose_a_row(harness: &mut Harness) {
    let commands = "cut p | s1 s2; sql p CREATE TABLE pets AS SELECT 'only on p' AS name; kill p; failover; heal";
    for command in commands.split("; ") {
        harness.command(command).await;
    }
}

fn next_file(harness: &Harness) -> PathBuf {
    harness.model().shared.next_dump_file(&name("p")).unwrap().path.into()
}

async fn the_dump_is_named_private_and_outlives_the_lab(mut harness: Harness) {
    lose_a_row(&mut harness).await;
    let file = next_file(&harness);
    let dialog = confirmation_warning(harness.model().state(), &"rejoin p".parse().unwrap());
    assert!(dialog.contains(file.to_str().unwrap()), "{dialog}");

    for command in ["rejoin p", "reset"] {
        harness.command(command).await;
    }
    assert!(harness.named_dumps().contains("only on p"));
    assert!(!harness.named_dumps().contains("SCRAM-SHA-256"));
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);

    for (arguments, is_left) in [("clean", true), ("clean --dumps", false)] {
        // Without an engine, it can't remove what other tests have left on purpose.
        let no_engine = format!("unix://{}", file.with_file_name("no.sock").display());
        let mut replab = std::process::Command::new(env!("CARGO_BIN_EXE_replab"));
        replab.envs(harness.env.env()).env("DOCKER_HOST", no_engine);
        replab.args(arguments.split(' ')).output().unwrap();
        assert_eq!(file.exists(), is_left, "{arguments}");
    }
    harness.close().await;
}

async fn a_failed_dump_keeps_the_rows_until_the_user_discards_them(mut harness: Harness) {
    lose_a_row(&mut harness).await;
    let directory = next_file(&harness).parent().unwrap().to_owned();
    std::fs::create_dir_all(directory.parent().unwrap()).unwrap();
    std::fs::write(&directory, "").unwrap();

    for command in ["rejoin p", "rejoin p rebuild", "remove p"] {
        harness.try_command(command).await.unwrap_err();
    }
    assert!(
        harness
            .model()
            .advice()
            .iter()
            .all(|command| command.spec().verb != "discard")
    );
    harness.command("shell p grep -rq 'only on p' $PGDATA/pg_wal").await;

    for command in ["discard p", "rejoin p"] {
        harness.command(command).await;
    }
    harness.until_psql("p", "SELECT to_regclass('pets') IS NULL", "t").await;
    harness.close().await;
}

async fn a_server_with_broken_settings_is_still_dumped(mut harness: Harness) {
    lose_a_row(&mut harness).await;
    let damage = "echo nonsense | tee -a $PGDATA/postgresql.conf $PGDATA/pg_hba.conf";
    for command in [&format!("shell p {damage}"), "remove p"] {
        harness.command(command).await;
    }
    assert!(harness.named_dumps().contains("only on p"));
    harness.close().await;
}

async fn the_clients_writes_need_no_dump(mut harness: Harness) {
    for command in "sql p SELECT 1; cut p | s1 s2; write 20; kill p; failover; heal; rejoin p".split("; ") {
        harness.command(command).await;
    }
    assert_eq!(harness.model().shared.dumps.saved, []);
    harness.close().await;
}

/// A row reaches b but not a's standby, and the same key is inserted again after the failover.
#[lab_test(extended, multi_thread, servers = 4)]
async fn the_advice_among_primaries_keeps_the_last_copy() {
    let topology = Topology::with_primaries(2, 1);
    let Some(mut harness) = Harness::of_processes_on(POSTGRES, topology, WriterPlan::default()).await else {
        return;
    };
    harness
        .command("ddl CREATE TABLE pets (id int PRIMARY KEY, name text)")
        .await;
    harness
        .until_psql("a1", "SELECT to_regclass('pets') IS NOT NULL", "t")
        .await;
    harness.command("cut a a1").await;
    harness
        .psql("a", "INSERT INTO pets VALUES (1, 'before_failover')")
        .await;
    harness.until_psql("b", "SELECT count(*) FROM pets", "1").await;
    for command in ["kill a", "failover in a"] {
        harness.command(command).await;
    }
    harness
        .psql("a1", "INSERT INTO pets VALUES (1, 'after_failover')")
        .await;

    let next = |lab: &Lab| {
        let command = lab.iter().flat_map(|model| model.advice()).next();
        let is_repaired = lab.status().healthy && lab.iter().all(|group| group.findings().is_empty());
        (lab.shared.ops.is_empty() && (command.is_some() || is_repaired)).then_some(command)
    };
    while let Some(command) = harness.until_lab("advice", next).await {
        harness.try_command(&command.to_string()).await.ok();
    }

    let on_b = harness.psql("b", "TABLE pets").await;
    assert_eq!(harness.psql("a1", "TABLE pets").await, on_b);
    let everything = on_b + &harness.named_dumps();
    assert!(everything.contains("before_failover") && everything.contains("after_failover"));
    harness.close().await;
}

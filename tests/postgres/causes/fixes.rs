//! The fixes that don't come from the table of known errors, and those that once did harm.

use replab_control::diagnosis::explanation::Diagnosis;
use replab_data::work::writer::WriterPlan;
use replab_lab::Lab;

use super::drills::{MISSING_ROWS, STALE_REPLICA, fault_of};
use super::fix_check::{BeforeFault, check_fix};
use super::known_errors::WRITE_WAL;
use super::steps::{Step, append, play, reload, run, steps, subscribe, type_in, with_safeguards};
use super::{findings, until_cause};
use crate::support::harness::{Harness, name};

async fn until_fix(harness: &mut Harness, node: &str, cause: &str) -> Diagnosis {
    let has_fix = |found: &Diagnosis| found.cause.word() == cause && !found.fix.is_empty();
    let find = |lab: &Lab| findings(lab, node).into_iter().find(has_fix);
    harness.until_lab(&format!("a fix for {cause} on {node}"), find).await
}

async fn check(mut harness: Harness, cause: &str, node: &str, fault: Vec<Step>) {
    let before = BeforeFault::record(&mut harness).await;
    play(&mut harness, with_safeguards(fault)).await;
    let diagnosis = until_fix(&mut harness, node, cause).await;
    println!("{diagnosis:#?}");
    check_fix(&mut harness, node, &diagnosis, before).await;
    harness.close().await;
}

macro_rules! cases {
    ($($name:ident $([$($tiers:tt)*])?: $cause:literal on $node:literal, $steps:expr;)*) => {
        $(async fn $name(harness: Harness) {
            check(harness, $cause, $node, $steps).await;
        })*
        everywhere! { WriterPlan::default(); $($name $([$($tiers)*])?;)* }
    };
}

cases! {
    stopped_standby: "shut-down" on "s1", run(&["stop s1"]);
    killed_primary: "killed" on "p", run(&["kill p"]);
    killed_former_primary [as_processes: Short, in_docker_18: Extended]: "killed" on "p", run(&["kill p", "failover"]);
    stopped_former_primary: "shut-down" on "p", run(&["stop p", "failover"]);
    second_primary: "own-history" on "p", run(&["stop p", "failover", "shell p pg_ctl start"]);
    standby_of_the_former_primary: "upstream-unavailable" on "s2", run(&["shell p pg_ctl stop", "shell s1 pg_ctl promote"]);
    no_conninfo: "no-conninfo" on "s1", reload("s1", "primary_conninfo = ''");
    standby_with_its_own_name: "connection-refused" on "s1", steps([
        reload("s1", "primary_conninfo = 'host=127.0.0.1 port=1 application_name=east'"),
        run(&["sync first 1 (east)"]),
    ]);
    paused_replay: "replay-paused" on "s1", run(&["replay pause s1"]);
    limit_below_the_primarys: "setting-below-primary" on "s1", steps([
        append("s2", "max_connections = 160", "pg_ctl restart"),
        append("p", "max_connections = 160", "pg_ctl restart"),
    ]);
    recovery_conflict: "recovery-conflict" on "s1", fault_of(STALE_REPLICA, "recovery-conflict");
    disabled_subscription: "subscription-disabled" on "x", fault_of(MISSING_ROWS, "subscription-disabled");
    abandoned_slot: "slot-inactive" on "p", run(&["remove s2", "sql p SELECT pg_create_physical_replication_slot('s2', true)"]);
    lost_slot: "slot-lost" on "p", run(&[
        "sql p SELECT pg_create_physical_replication_slot('old', true)",
        "set wal_keep_size 0 on p",
        "set max_slot_wal_keep_size 4MB on p",
        WRITE_WAL,
    ]);
}

everywhere! { WriterPlan::default();
    stopped_primary_is_not_started_beside_another;
    former_primary_is_no_primary_if_its_rewind_fails;
    running_server_keeps_its_files_if_its_stop_fails;
    misspelt_rule_is_not_commented_out;
    former_primary_with_a_typo_gets_a_warning;
    switchover_keeps_the_old_primarys_pg_hba_conf;
    standby_avoids_an_abandoned_timeline;
    password_advice_names_the_file_that_the_server_reads [in_docker_18: Extended];
    subscription_without_a_slot_can_be_dropped_as_advised;
}

/// Promotes s1, and then goes back to p.
async fn abandon_a_failover(harness: &mut Harness) {
    play(harness, run(&["shell p pg_ctl stop", "shell s1 pg_ctl promote"])).await;
    harness
        .until_true("the promotion", |model| model.primary == Some(name("s1")))
        .await;
    // Without rows that only s1 has, the advice would be to keep p.
    let before = harness.psql("s1", "SELECT count(*) FROM replab.writes").await;
    let has_more = format!("SELECT count(*) > {before} + 10 FROM replab.writes");
    harness.until_psql("s1", &has_more, "t").await;
    play(harness, run(&["shell s1 pg_ctl stop", "shell p pg_ctl start"])).await;
    harness
        .until_true("p", |model| model.node(&name("p")).unwrap().accepts_writes())
        .await;
}

async fn stopped_primary_is_not_started_beside_another(mut harness: Harness) {
    abandon_a_failover(&mut harness).await;
    // The lab only advises a command once it has counted the rows of both sides.
    let has_command = |found: &Diagnosis| found.cause.word() == "shut-down" && found.lab_command.is_some();
    let find = |lab: &Lab| findings(lab, "s1").into_iter().find(has_command);
    let diagnosis = harness.until_lab("a command for s1", find).await;
    assert_eq!(diagnosis.fix, []);
    assert_eq!(diagnosis.lab_command, Some("stop p".parse().unwrap()));
    harness.close().await;
}

async fn former_primary_is_no_primary_if_its_rewind_fails(mut harness: Harness) {
    play(&mut harness, run(&["kill p", "failover"])).await;
    for line in until_fix(&mut harness, "p", "killed").await.fix {
        let script = line.script.replace("pg_rewind", "false");
        harness.try_command(&format!("shell {} {script}", line.node)).await.ok();
    }
    assert_ne!(
        harness.try_psql("p", "SELECT pg_is_in_recovery()").await.as_deref(),
        Ok("f")
    );
    harness.command("shell p test -e $PGDATA/standby.signal").await;
    harness.command("rejoin p rebuild").await;
    harness.close().await;
}

async fn running_server_keeps_its_files_if_its_stop_fails(mut harness: Harness) {
    let write = "sql p CREATE TABLE public.mine AS SELECT 'only on p' AS note";
    play(
        &mut harness,
        run(&["stop p", "failover", "shell p pg_ctl start", write, "sql p CHECKPOINT"]),
    )
    .await;
    for line in until_fix(&mut harness, "p", "own-history").await.fix {
        let script = line.script.replace("pg_ctl stop", "false");
        harness.try_command(&format!("shell {} {script}", line.node)).await.ok();
    }
    harness.command("shell p grep -rq 'only on p' ~/old-*/base").await;
    harness.close().await;
}

async fn misspelt_rule_is_not_commented_out(mut harness: Harness) {
    let typo = "synchronous_standby_names = 'ANY 1 (s1, db-2)'";
    play(&mut harness, append("p", typo, "pg_ctl restart; true")).await;
    assert_eq!(until_cause(&mut harness, "p", "invalid-setting").await.fix, []);
    harness.close().await;
}

async fn former_primary_with_a_typo_gets_a_warning(mut harness: Harness) {
    play(
        &mut harness,
        append("p", "archive_command = 'cp", "pg_ctl restart; true"),
    )
    .await;
    until_cause(&mut harness, "p", "settings-syntax").await;
    harness.command("failover").await;
    let diagnosis = until_cause(&mut harness, "p", "settings-syntax").await;
    assert!(diagnosis.explanation.contains("standby.signal"), "{diagnosis:?}");
    harness.close().await;
}

async fn switchover_keeps_the_old_primarys_pg_hba_conf(mut harness: Harness) {
    harness
        .command("shell p echo 'host lab intruder all reject' >> $PGDATA/pg_hba.conf")
        .await;
    harness.command("switchover s1").await;
    harness.command("shell p grep intruder $PGDATA/pg_hba.conf").await;
    harness.close().await;
}

async fn standby_avoids_an_abandoned_timeline(mut harness: Harness) {
    play(&mut harness, with_safeguards(run(&["sync off", "stop s2"]))).await;
    play(&mut harness, reload("p", "restore_command = 'cp $ARCHIVE/%f %p'")).await;
    abandon_a_failover(&mut harness).await;
    let copy =
        "shell s2 rm -r $PGDATA/* && pg_basebackup -h $P_HOST -p $P_PORT -D $PGDATA -R -c fast; pg_ctl start; true";
    harness.command(copy).await;

    let diagnosis = until_fix(&mut harness, "s2", "timeline-not-a-child").await;
    assert_eq!(diagnosis.lab_command, None);
    type_in(&mut harness, &diagnosis.fix).await;
    harness
        .until_psql("s2", "SELECT status FROM pg_stat_wal_receiver", "streaming")
        .await;
    harness.close().await;
}

async fn password_advice_names_the_file_that_the_server_reads(mut harness: Harness) {
    let change = "sql p ALTER ROLE replab_repl PASSWORD 'changed'";
    play(&mut harness, run(&[change, "shell s1 pg_ctl restart"])).await;
    let diagnosis = until_cause(&mut harness, "s1", "password-changed").await;

    let file = diagnosis.inspect[0].script.rsplit(' ').next().unwrap();
    let correct = format!("shell s1 sed -i 's/:replab_repl:.*/:replab_repl:changed/' {file}");
    harness.command(&correct).await;
    harness
        .until_psql("s1", "SELECT status FROM pg_stat_wal_receiver", "streaming")
        .await;
    harness.close().await;
}

async fn subscription_without_a_slot_can_be_dropped_as_advised(mut harness: Harness) {
    let rename_slot = "ALTER SUBSCRIPTION sub SET (slot_name = never_created)";
    play(&mut harness, subscribe(rename_slot, "SELECT")).await;
    let diagnosis = until_cause(&mut harness, "x", "logical-slot-missing").await;

    for statement in diagnosis.explanation.split('`').skip(1).step_by(2) {
        harness.command(&format!("shell x psql -c '{statement}'")).await;
    }
    harness.listen();
    let count = "psql -Atc 'SELECT count(*) FROM pg_subscription'";
    assert_eq!(harness.try_shell("x", count).await.unwrap().trim(), "0");
    harness.close().await;
}

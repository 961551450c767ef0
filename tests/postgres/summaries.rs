//! "What to remember" must also hold on a cluster that was set up differently. Each test shows an exception on real
//! servers, and checks that the lesson names the condition.

use replab_cluster::command::CommandOrigin;
use replab_data::work::writer::WriterPlan;
use replab_lesson::script::StepKind;

use crate::support::built_in::script_of;
use crate::support::harness::Harness;

everywhere! { WriterPlan { clients: 0, ..WriterPlan::default() };
    a_standby_may_lack_rows_or_refuse_reads [in_docker_18: Extended];
    remote_apply_does_not_cover_a_spare [in_docker_18: Extended];
    a_copy_keeps_the_rule_that_it_was_made_with [in_docker_18: Extended];
    a_waiting_commit_has_no_timeout_and_may_block_reads [in_docker_18: Extended];
    a_commit_may_return_without_its_standby [in_docker_18: Extended];
    a_restarted_standby_reports_less_than_it_has [in_docker_18: Extended];
    pg_rewind_needs_hints_or_checksums [in_docker_18: Extended];
    a_column_is_dropped_on_the_publisher_first [in_docker_18: Extended];
}

const COPY_P: &str = "pg_ctl stop && rm -r $PGDATA && pg_basebackup -h $P_HOST -p $P_PORT -D $PGDATA -c fast -R";

fn assert_summary_names(lesson: &str, condition: &str) {
    let steps = script_of(lesson, "").steps;
    let summary = steps.iter().find(|step| step.headline() == "What to remember").unwrap();
    assert!(
        matches!(&summary.kind, StepKind::Say(text) if text.contains(condition)),
        "{lesson}: {condition}"
    );
}

async fn shell(harness: &mut Harness, node: &str, script: &str) -> String {
    harness.listen();
    harness.try_shell(node, script).await.unwrap()
}

async fn a_standby_may_lack_rows_or_refuse_reads(mut harness: Harness) {
    harness.psql("p", "CREATE UNLOGGED TABLE cache AS SELECT 1").await;
    harness.until_psql("s1", "SELECT to_regclass('cache')", "cache").await;
    assert!(harness.try_psql("s1", "TABLE cache").await.is_err());
    assert_summary_names("01", "ordinary tables");

    shell(
        &mut harness,
        "s1",
        "echo hot_standby = off >> $PGDATA/postgresql.auto.conf; pg_ctl restart",
    )
    .await;
    assert!(harness.try_psql("s1", "SELECT 1").await.is_err());
    assert_summary_names("01", "normally answer reads");
    harness.close().await;
}

async fn remote_apply_does_not_cover_a_spare(mut harness: Harness) {
    harness.psql("p", "CREATE TABLE t (n int)").await;
    harness.until_psql("s2", "SELECT to_regclass('t')", "t").await;
    harness.command("sync first 1 (s1, s2)").await;
    harness.command("replay pause s2").await;
    shell(
        &mut harness,
        "p",
        "psql -c 'SET synchronous_commit = remote_apply' -c 'INSERT INTO t VALUES (1)'",
    )
    .await;

    assert_eq!(harness.psql("s1", "SELECT count(*) FROM t").await, "1");
    assert_eq!(harness.psql("s2", "SELECT count(*) FROM t").await, "0");
    assert_summary_names("03", "waits for all");
    harness.close().await;
}

async fn a_copy_keeps_the_rule_that_it_was_made_with(mut harness: Harness) {
    harness.command("sync first 1 (s1)").await;
    shell(
        &mut harness,
        "s2",
        &format!("{COPY_P} && pg_ctl start && pg_ctl promote"),
    )
    .await;
    shell(&mut harness, "s1", "pg_ctl promote").await;

    assert_eq!(harness.psql("s1", "SHOW synchronous_standby_names").await, "");
    assert_eq!(
        harness.psql("s2", "SHOW synchronous_standby_names").await,
        "FIRST 1 (s1)"
    );
    for lesson in ["21", "51"] {
        assert_summary_names(lesson, "own files");
    }
    harness.close().await;
}

async fn a_waiting_commit_has_no_timeout_and_may_block_reads(mut harness: Harness) {
    harness.psql("p", "CREATE TABLE t (n int)").await;
    harness.command("sync first 1 (s1)").await;
    harness.command("stop s1").await;
    harness.command("sql p:migration SET statement_timeout = 500").await;
    let alter = "sql p:migration ALTER TABLE t ADD m int".parse().unwrap();
    harness.session.submit(alter, CommandOrigin::User).unwrap();
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query LIKE 'ALTER TABLE%' \
        AND now() - query_start > '2s'";
    harness.until_psql("p", waiting, "1").await;

    assert!(harness.try_psql("p", "SET lock_timeout = 100; TABLE t").await.is_err());
    assert_summary_names("08", "Most reads");
    harness.close().await;
}

async fn a_commit_may_return_without_its_standby(mut harness: Harness) {
    harness.command("sync first 1 (s1)").await;
    harness.command("stop s1").await;
    shell(
        &mut harness,
        "p",
        "psql -c 'SET synchronous_commit = local' -c 'CREATE TABLE t (n int)'",
    )
    .await;
    assert_summary_names("07", "synchronous_commit");

    let cancel = "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND query LIKE 'INSERT INTO t%'";
    let script = format!(
        "psql -c 'INSERT INTO t VALUES (1)' 2>&1 & until psql -Atc \"{cancel}\" | grep -q t; do sleep 0.1; done; wait"
    );
    let output = shell(&mut harness, "p", &script).await;
    assert!(output.contains("WARNING") && output.contains("INSERT 0 1"), "{output}");
    assert_summary_names("07", "cancels");
    harness.close().await;
}

async fn a_restarted_standby_reports_less_than_it_has(mut harness: Harness) {
    harness
        .psql("p", "CREATE TABLE t AS SELECT generate_series(1, 1000)")
        .await;
    harness.until_psql("s1", "SELECT to_regclass('t')", "t").await;
    harness.command("kill p").await;
    shell(&mut harness, "s1", "pg_ctl restart").await;

    let is_behind = "SELECT coalesce(pg_last_wal_receive_lsn(), '0/0') < pg_last_wal_replay_lsn()";
    harness.until_psql("s1", is_behind, "t").await;
    assert_summary_names("20", "replay position");
    harness.close().await;
}

async fn pg_rewind_needs_hints_or_checksums(mut harness: Harness) {
    let turn_off = "echo wal_log_hints = off >> $PGDATA/postgresql.auto.conf; pg_ctl restart && pg_ctl stop; \
        $(pg_config --bindir)/pg_checksums --disable; true";
    shell(&mut harness, "p", turn_off).await;
    shell(&mut harness, "s1", "pg_ctl promote && psql -c CHECKPOINT").await;

    let rewind = "pg_rewind -D $PGDATA --source-server \"host=$S1_HOST port=$S1_PORT\"";
    let error = harness.try_shell("p", rewind).await.unwrap_err();
    assert!(error.contains("wal_log_hints"), "{error}");
    assert_summary_names("22", "wal_log_hints");
    harness.close().await;
}

async fn a_column_is_dropped_on_the_publisher_first(mut harness: Harness) {
    const TABLE: &str = "CREATE TABLE public.t (n int PRIMARY KEY, m int)";
    harness.command("add x fresh").await;
    harness
        .psql("p", &format!("{TABLE}; CREATE PUBLICATION pub FOR TABLE t"))
        .await;
    let subscribe = "CREATE SUBSCRIPTION sub CONNECTION 'host=$P_HOST port=$P_PORT dbname=lab user=replab' \
        PUBLICATION pub WITH (copy_data = false)";
    shell(
        &mut harness,
        "x",
        &format!("psql -v ON_ERROR_STOP=1 -c '{TABLE}' -c \"{subscribe}\" -c 'ALTER TABLE t DROP m'"),
    )
    .await;
    harness.psql("p", "INSERT INTO t VALUES (1, 1)").await;

    let until_failed = "until psql -Atc 'SELECT apply_error_count > 0 FROM pg_stat_subscription_stats' | grep t; \
        do sleep 0.1; done";
    shell(&mut harness, "x", until_failed).await;
    assert_summary_names("38", "drop one on the publisher");
    harness.close().await;
}

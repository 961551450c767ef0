//! The user's own transactions beyond a fork: the lab counts them, and its advice saves them.

mod random;

use replab_cluster::journal::EntryKind;
use replab_cluster::nodes::session_waits::SessionWait;
use replab_cluster::nodes::statements::StatementState;
use replab_control::diagnosis::explanation::Diagnosis;
use replab_control::diagnosis::repairs::saving::Discard;
use replab_control::diagnosis::situation::Situation;
use replab_data::Lsn;
use replab_data::failover::transactions::TransactionCount;
use replab_data::nodes::topology::Topology;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;
use replab_lab::LabModel;

use crate::support::harness::{Harness, name};

everywhere! { WriterPlan { paused: true, ..WriterPlan::default() };
    lost_transactions_are_listed_with_their_statements [as_processes: Short];
    the_advice_saves_the_rows_of_a_stopped_primary [as_processes: Short, in_docker_18: Extended];
    the_only_running_copy_is_counted_and_saved [in_docker_18: Extended];
    the_rows_of_an_unlogged_table_are_saved;
    rows_that_a_delayed_standby_has_not_replayed_are_saved;
    a_restored_primarys_commits_are_not_taken_for_its_standbys;
    tracing_changes_nothing_for_the_users_sql;
    the_dump_of_a_stopped_server_leaves_its_linked_files_alone;
    a_database_that_cannot_be_asked_makes_the_count_a_lower_bound;
    damaged_wal_never_gives_an_exact_count;
    a_dump_covers_the_rows_that_arrive_after_the_count;
    missing_wal_makes_the_count_unknown;
    a_switchover_loses_no_transaction;
    a_standby_with_a_recovery_target_is_not_switched_to;
}

const CREATE: &str = "CREATE TABLE public.mine (id int)";
const INSERT: &str = "INSERT INTO public.mine SELECT generate_series(1, 70)";

/// How many rows of `mine` the named dumps have.
fn rows_in_dumps(harness: &Harness) -> usize {
    let dumps = harness.named_dumps();
    let copies = dumps.split("COPY public.mine").skip(1);
    copies
        .map(|copy| copy.lines().skip(1).take_while(|line| *line != "\\.").count())
        .sum()
}

async fn until_caught_up(harness: &mut Harness, standby: &str) {
    let end = harness.psql("p", "SELECT pg_current_wal_insert_lsn()").await;
    let has_it = format!("SELECT pg_last_wal_replay_lsn() >= '{end}'");
    // The position may be that of an open transaction, whose WAL only a later commit flushes.
    harness
        .psql("p", "SELECT pg_logical_emit_message(true, 'test', '')")
        .await;
    harness.until_psql(standby, &has_it, "t").await;
}

/// Waits until the lab has counted, by itself, what a rejoin of this node would discard.
async fn until_counted(harness: &mut Harness, node: &str) -> TransactionCount {
    let counted = |model: LabModel| match model.discard_of_rejoin(&name(node))? {
        Discard::Counted(count) => Some(count),
        Discard::Uncounted => None,
    };
    harness.until("the count", counted).await
}

async fn create_table_and_cut(harness: &mut Harness) {
    harness.psql("p", CREATE).await;
    until_caught_up(harness, "s1").await;
    harness.command("cut p | s1 s2").await;
}

fn first_problem(model: LabModel, node: &str) -> Option<Diagnosis> {
    let node = model.node(&name(node))?;
    let findings = model.findings_of(node);
    let problem = findings.iter().find(|finding| finding.is_problem())?;
    Some(model.diagnose(problem))
}

/// Runs the lab command that `why` shows, which has to save the node's 70 rows and rejoin it.
async fn follow_advice_to_save(harness: &mut Harness, node: &str) {
    let advised = |model: LabModel| first_problem(model, node)?.lab_command;
    let command = harness.until("a lab command", advised).await.to_string();
    assert_eq!(command, format!("rejoin {node}"));

    let before = rows_in_dumps(harness);
    harness.command(&command).await;
    assert_eq!(rows_in_dumps(harness) - before, 70);
}

async fn lost_transactions_are_listed_with_their_statements(mut harness: Harness) {
    create_table_and_cut(&mut harness).await;
    harness.psql("p", INSERT).await;
    for sql in [
        "BEGIN",
        "UPDATE mine SET id = 0 WHERE id < 3",
        "COMMIT",
        "BEGIN",
        "DELETE FROM mine",
        "ROLLBACK",
    ] {
        harness.command(&format!("sql p:one {sql}")).await;
    }

    // This one commits in the WAL, but gets no answer.
    harness
        .psql("p", "ALTER SYSTEM SET synchronous_standby_names = s1")
        .await;
    harness.psql("p", "SELECT pg_reload_conf()").await;
    harness.until_psql("p", "SHOW synchronous_standby_names", "s1").await;
    let blocked = "DELETE FROM mine WHERE id = 70";
    let origin = replab_cluster::command::CommandOrigin::User;
    let command = format!("sql p {blocked}").parse().unwrap();
    harness.session.submit(command, origin).unwrap();
    let is_blocked = |model: LabModel| {
        model.wait_of_statement(model.shared.statements.back().unwrap()) == Some(SessionWait::Standby)
    };
    harness.until_true("the blocked commit", is_blocked).await;

    harness.command("kill p").await;
    let has_failed =
        |model: LabModel| matches!(model.shared.statements.back().unwrap().state, StatementState::Failed(_));
    harness.until_true("the lost connection", has_failed).await;
    harness.command("promote s1").await;
    let in_state_line = |model: LabModel| match model.situation() {
        Situation::LostWrites(Some(_), work) => work.transactions,
        _ => None,
    };
    assert_eq!(harness.until("the state line", in_state_line).await.transactions, 3);
    harness.assert_entry(EntryKind::TransactionsCounted(name("p")), Tone::Warn);

    // The count outlasts the WAL that it came from.
    for command in ["heal", "rejoin p", "verify"] {
        harness.command(command).await;
    }
    let verification = harness.model().verification.clone().unwrap();
    assert!(verification.lost == 0 && verification.has_loss());
    let count = verification.lost_transactions.as_ref().unwrap();
    let listed = count.latest.iter();
    let listed: Vec<_> = listed
        .map(|one| {
            (
                one.tables[0].rows.total(),
                one.statement.as_deref(),
                one.is_acknowledged,
            )
        })
        .collect();
    let transfer = "BEGIN; UPDATE mine SET id = 0 WHERE id < 3; COMMIT";
    assert_eq!(
        listed,
        [(70, None, false), (2, Some(transfer), true), (1, Some(blocked), false)]
    );
    harness.close().await;
}

async fn the_advice_saves_the_rows_of_a_stopped_primary(mut harness: Harness) {
    create_table_and_cut(&mut harness).await;
    harness.psql("p", INSERT).await;
    for command in ["kill p", "failover", "heal"] {
        harness.command(command).await;
    }

    assert_eq!(until_counted(&mut harness, "p").await.rows(), 70);
    follow_advice_to_save(&mut harness, "p").await;
    harness.close().await;
}

/// s1 has rows that the promoted s2 lacks, and p is down.
async fn the_only_running_copy_is_counted_and_saved(mut harness: Harness) {
    harness.psql("p", CREATE).await;
    until_caught_up(&mut harness, "s2").await;
    harness.command("stop s2").await;
    harness.psql("p", INSERT).await;
    until_caught_up(&mut harness, "s1").await;
    for command in ["kill p", "shell s2 pg_ctl start && pg_ctl promote"] {
        harness.command(command).await;
    }
    let is_promoted = |model: LabModel| model.primary == Some(name("s2"));
    harness.until_true("the promotion", is_promoted).await;
    let conninfo = "host=$S2_HOST port=$S2_PORT user=replab_repl application_name=s1";
    let settings = format!(
        r#"-c "ALTER SYSTEM SET primary_conninfo = '{conninfo}'" -c "ALTER SYSTEM SET primary_slot_name = ''""#
    );
    harness
        .command(&format!("shell s1 psql {settings} && pg_ctl reload"))
        .await;

    assert_eq!(until_counted(&mut harness, "s1").await.rows(), 70);
    follow_advice_to_save(&mut harness, "s1").await;
    harness.close().await;
}

async fn the_rows_of_an_unlogged_table_are_saved(mut harness: Harness) {
    harness.psql("p", &CREATE.replace("TABLE", "UNLOGGED TABLE")).await;
    harness.psql("p", INSERT).await;
    until_caught_up(&mut harness, "s1").await;
    for command in ["stop p", "failover"] {
        harness.command(command).await;
    }

    assert_eq!(until_counted(&mut harness, "p").await.unlogged_tables, ["public.mine"]);
    follow_advice_to_save(&mut harness, "p").await;
    harness.until_mentioned("public.mine are discarded").await;
    harness.close().await;
}

async fn the_dump_of_a_stopped_server_leaves_its_linked_files_alone(mut harness: Harness) {
    create_table_and_cut(&mut harness).await;
    harness.listen();
    let tablespace = r#"mkdir ~/space && psql -c "CREATE TABLESPACE space LOCATION '$HOME/space'""#;
    harness.try_shell("p", tablespace).await.unwrap();
    for sql in ["ALTER TABLE public.mine SET TABLESPACE space", "CHECKPOINT", INSERT] {
        harness.psql("p", sql).await;
    }
    let link_wal = "shell p cp -R $PGDATA/pg_wal ~/wal && rm -r $PGDATA/pg_wal && ln -s ~/wal $PGDATA/pg_wal";
    for command in ["kill p", link_wal, "failover", "heal"] {
        harness.command(command).await;
    }

    let checksum = "find ~/space ~/wal -type f | sort | xargs cat | cksum";
    let before = harness.try_shell("p", checksum).await.unwrap();
    let script = replab_pg::programs::dump_copy_script(false).replace('\'', r"'\''");
    let dump = harness
        .try_shell("p", &format!("sh -c '{script}' | grep -A 1 'COPY public.mine'"))
        .await;
    assert!(dump.unwrap().ends_with('1'));
    assert_eq!(harness.try_shell("p", checksum).await.unwrap(), before);
    harness.close().await;
}

async fn a_database_that_cannot_be_asked_makes_the_count_a_lower_bound(mut harness: Harness) {
    harness.psql("p", "CREATE DATABASE shop").await;
    until_caught_up(&mut harness, "s1").await;
    harness.listen();
    let reject =
        "sed -i -e '1i local shop all reject' -e '1i host shop all all reject' $PGDATA/pg_hba.conf && pg_ctl reload";
    for node in ["s1", "s2"] {
        harness.try_shell(node, reject).await.unwrap();
    }
    for command in ["stop p", "failover"] {
        harness.command(command).await;
    }

    assert!(until_counted(&mut harness, "p").await.may_have_uncounted_rows());
    harness.close().await;
}

/// Each of three segments has a transaction, and the middle one is damaged.
async fn damaged_wal_never_gives_an_exact_count(mut harness: Harness) {
    create_table_and_cut(&mut harness).await;
    let mut segments = Vec::new();
    for _ in 0..3 {
        harness.psql("p", INSERT).await;
        segments.push(harness.psql("p", "SELECT pg_walfile_name(pg_switch_wal())").await);
    }
    let end = harness.psql("p", "SELECT pg_current_wal_flush_lsn()").await;
    let end: Lsn = end.parse().unwrap();
    let is_sampled = |model: LabModel| model.node(&name("p")).unwrap().sample.as_ref().unwrap().wal >= end;
    harness.until_true("the sample", is_sampled).await;

    let file = format!("$PGDATA/pg_wal/{}", segments[1]);
    let overwrite = format!("shell p dd if=/dev/zero of={file} bs=1 seek=200 count=50 conv=notrunc");
    for command in ["kill p", &overwrite, "failover", "verify"] {
        harness.command(command).await;
    }
    let count = until_counted(&mut harness, "p").await;
    assert_eq!((count.rows(), count.is_exact), (70, false));

    harness.command(&format!("shell p truncate -s 100 {file}")).await;
    harness.command("verify").await;
    assert_eq!(until_counted(&mut harness, "p").await, count);
    harness.close().await;
}

/// After its restart, s2 doesn't show that it has received them.
async fn rows_that_a_delayed_standby_has_not_replayed_are_saved(mut harness: Harness) {
    harness.psql("p", CREATE).await;
    for standby in ["s1", "s2"] {
        until_caught_up(&mut harness, standby).await;
    }
    harness
        .psql("s2", "ALTER SYSTEM SET recovery_min_apply_delay = '1h'")
        .await;
    harness.command("restart s2").await;
    harness.command("stop s1").await;
    harness.psql("p", INSERT).await;
    let end = harness.psql("p", "SELECT pg_current_wal_flush_lsn()").await;
    harness
        .until_psql("s2", &format!("SELECT pg_last_wal_receive_lsn() >= '{end}'"), "t")
        .await;
    for command in [
        "kill p",
        "stop s2",
        "start s1",
        "promote s1",
        "rejoin p",
        "shell s2 pg_ctl start",
    ] {
        harness.command(command).await;
    }

    assert_eq!(until_counted(&mut harness, "s2").await.rows(), 70);
    follow_advice_to_save(&mut harness, "s2").await;
    let (.., rejoined) = harness.model().rejoins.last().cloned().unwrap();
    assert_eq!(rejoined.discarded_transactions.unwrap().rows(), 70);
    harness.close().await;
}

/// p keeps its timeline's number, so its new WAL overwrites the 70 rows in that of s1.
async fn a_restored_primarys_commits_are_not_taken_for_its_standbys(mut harness: Harness) {
    harness.psql("p", CREATE).await;
    harness
        .command("shell p pg_ctl stop && cp -R $PGDATA ~/copy && pg_ctl start")
        .await;
    harness.psql("p", INSERT).await;
    until_caught_up(&mut harness, "s1").await;
    harness
        .command("shell p pg_ctl stop && rm -r $PGDATA/* && cp -R ~/copy/. $PGDATA && pg_ctl start")
        .await;
    until_counted(&mut harness, "s1").await;

    let before = harness.psql("s1", "SELECT pg_last_wal_replay_lsn()").await;
    harness.psql("p", "INSERT INTO mine VALUES (1), (2), (3)").await;
    harness.psql("p", "SELECT pg_switch_wal()").await;
    harness
        .until_psql("s1", &format!("SELECT pg_last_wal_receive_lsn() > '{before}'"), "t")
        .await;
    for command in ["kill p", "start p", "verify"] {
        harness.command(command).await;
    }
    // The lab may have been too late to read them.
    let count = until_counted(&mut harness, "s1").await;
    assert!(
        matches!((count.rows(), count.is_exact), (70, _) | (0, false)),
        "{count:?}"
    );
    harness.close().await;
}

/// With debug messages, each of these loops would exceed the statement timeout.
async fn tracing_changes_nothing_for_the_users_sql(mut harness: Harness) {
    harness.psql("p", CREATE).await;
    let body =
        "BEGIN FOR i IN 1..50000 LOOP BEGIN INSERT INTO mine VALUES (i); EXCEPTION WHEN others THEN END; END LOOP; END";
    harness.command(&format!("sql p DO $$ {body} $$")).await;
    harness.command("sql p:one SELECT 1").await;
    harness
        .psql(
            "p",
            &format!("CREATE PROCEDURE public.fill() LANGUAGE plpgsql AS $$ {body} $$"),
        )
        .await;
    for command in [
        "sql p CALL fill()",
        "sql p:one CALL fill()",
        "sql p DROP PROCEDURE fill",
    ] {
        harness.command(command).await;
    }

    harness.command("sql p:two SELECT 1").await;
    harness.command("sql p:two SHOW client_min_messages").await;
    let (_, result) = harness.model().shared.sql.clone().unwrap();
    assert_eq!(
        (result.rows, result.notices),
        (vec![vec![Some("notice".to_owned())]], Vec::new())
    );
    harness.close().await;
}

async fn missing_wal_makes_the_count_unknown(mut harness: Harness) {
    create_table_and_cut(&mut harness).await;
    harness.psql("p", INSERT).await;
    for command in ["kill p", "shell p rm $PGDATA/pg_wal/0*", "failover", "verify"] {
        harness.command(command).await;
    }

    let count = until_counted(&mut harness, "p").await;
    assert_eq!((count.transactions, count.is_exact), (0, false));
    let lost = harness.model().verification.clone().unwrap().lost_transactions;
    assert!(lost.as_ref().is_none_or(|count| !count.is_exact), "{lost:?}");
    harness.close().await;
}

async fn a_switchover_loses_no_transaction(mut harness: Harness) {
    harness.psql("p", &format!("{CREATE}; {INSERT}")).await;
    for command in ["switchover s1", "sql s1 DELETE FROM mine", "switchover p", "verify"] {
        harness.command(command).await;
    }
    assert_eq!(harness.model().lost_transactions(), Some(TransactionCount::zero()));
    harness.close().await;
}

/// A promotion before the target has been reached would stop the standby with a FATAL error.
async fn a_standby_with_a_recovery_target_is_not_switched_to(mut harness: Harness) {
    harness
        .psql("s1", "ALTER SYSTEM SET recovery_target_name = 'never'")
        .await;
    harness.command("restart s1").await;
    let has_warning = |model: LabModel| {
        let node = model.node(&name("s1")).unwrap();
        let findings = model.findings_of(node);
        node.is_responding() && findings.iter().any(|finding| !finding.is_problem())
    };
    harness.until_true("the warning", has_warning).await;

    harness.try_command("switchover s1").await.unwrap_err();
    assert_eq!(harness.psql("s1", "SELECT pg_is_in_recovery()").await, "t");
    assert_eq!(harness.psql("p", "SELECT pg_is_in_recovery()").await, "f");
    harness.close().await;
}

async fn a_dump_covers_the_rows_that_arrive_after_the_count(mut harness: Harness) {
    harness.psql("p", CREATE).await;
    until_caught_up(&mut harness, "s1").await;
    for command in ["cut p s1", "promote s1"] {
        harness.command(command).await;
    }
    let has_rows = |rows: u64| move |model: LabModel| matches!(model.discard_of_rejoin(&name("s2")), Some(Discard::Counted(count)) if count.rows() == rows);
    harness.psql("p", INSERT).await;
    harness.until_true("the first count", has_rows(70)).await;

    harness.psql("p", INSERT).await;
    harness.command("remove p").await;
    assert_eq!(rows_in_dumps(&harness), 140);
    harness.close().await;
}

#[lab_test(extended, multi_thread, servers = 4)]
async fn the_lost_transactions_of_one_group_among_several_are_counted() {
    let topology = Topology::with_primaries(2, 1);
    let Some(mut harness) = Harness::in_docker(18, topology, WriterPlan::default()).await else {
        return;
    };
    harness.psql("a", CREATE).await;
    let has_table = "SELECT to_regclass('public.mine') IS NOT NULL";
    harness.until_psql("a1", has_table, "t").await;
    harness.command("cut a a1").await;
    harness.psql("a", INSERT).await;
    for command in ["kill a", "promote a1"] {
        harness.command(command).await;
    }

    let count = until_counted(&mut harness, "a").await;
    assert_eq!((count.transactions, count.rows()), (1, 70), "{count:?}");
    harness.close().await;
}

//! "Nothing was lost" needs evidence: each of these once got a reassuring screen.

use std::cell::Cell;

use replab_cluster::incident::diagram::BracketKind;
use replab_cluster::nodes::watch::comparison::Comparison;
use replab_cluster::symptom::Symptom;
use replab_cluster::work::loss_status::{ChangeLoss, Doubt, Loss, LossState};
use replab_control::diagnosis::findings::{Cause, Finding, SubscriptionCause};
use replab_control::diagnosis::situation::Situation;
use replab_data::POSTGRES;
use replab_data::failover::transactions::TransactionCount;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::WriterPlan;
use replab_lab::{Lab, LabModel};
use replab_report::Report;
use replab_ui::panels::topology::ServerMarks;

use crate::support::harness::{Harness, name};
use crate::support::screen::{picture, view};

everywhere! { WriterPlan { paused: true, ..WriterPlan::default() };
    own_transactions_keep_history_from_saying_rpo_0 [as_processes: Short];
    a_rewritten_table_never_lowers_the_count [in_docker_18: Extended];
    nothing_is_lost_only_once_the_wal_has_been_read;
    an_old_primary_that_writes_again_undoes_the_result;
    unlogged_rows_make_the_loss_unknown;
    commits_that_skip_the_flush_make_the_loss_unknown;
    the_rows_panel_keeps_the_row_that_died_with_the_primary;
    a_crash_is_only_green_if_it_cannot_have_lost_rows;
    going_back_to_the_old_primary_undoes_its_loss;
}

everywhere! { WriterPlan::default();
    a_promotion_by_hand_that_loses_writes_is_never_rpo_0;
    the_time_without_writes_includes_the_block;
    a_switchover_never_draws_lost_wal;
}

async fn run(harness: &mut Harness, commands: &str) {
    for command in commands.split("; ") {
        harness.command(command).await;
    }
}

async fn create(harness: &mut Harness, table: &str, definition: &str) {
    harness
        .command(&format!("sql p CREATE TABLE {table} {definition}"))
        .await;
    for standby in ["s1", "s2"] {
        let exists = format!("SELECT to_regclass('{table}') IS NOT NULL");
        harness.until_psql(standby, &exists, "t").await;
    }
}

fn last_loss(model: LabModel) -> ChangeLoss {
    model.loss_of(model.primary_changes.last().unwrap())
}

async fn until_checked(harness: &mut Harness) -> ChangeLoss {
    let checked = |model: LabModel| Some(last_loss(model)).filter(|loss| *loss != Loss::Counting);
    harness.until("the check", checked).await
}

async fn until_transactions_are_counted(harness: &mut Harness) -> TransactionCount {
    let counted = |model: LabModel| match last_loss(model) {
        Loss::Lost(work) => work.transactions.map(|count| *count),
        Loss::Nothing(_) => panic!("nothing is said to be lost"),
        Loss::Counting | Loss::Unknown(_) => None,
    };
    harness.until("the count", counted).await
}

fn brackets(model: LabModel) -> Vec<BracketKind> {
    let log = &model.incidents;
    let diagram = log.diagram(log.incidents.last(), None, 200, 10);
    diagram.brackets.iter().map(|bracket| bracket.kind).collect()
}

async fn own_transactions_keep_history_from_saying_rpo_0(mut harness: Harness) {
    create(&mut harness, "pets", "(id int)").await;
    run(
        &mut harness,
        "cut p | s1 s2; sql p INSERT INTO pets VALUES (1); kill p; failover; verify",
    )
    .await;
    assert_eq!(until_transactions_are_counted(&mut harness).await.transactions, 1);
    harness
        .until_true("the bracket", |model| brackets(model).contains(&BracketKind::Loss))
        .await;

    let lab = &harness.session.lab;
    assert!(!brackets(harness.model()).contains(&BracketKind::NoLoss));
    assert!(!harness.model().verification.as_ref().unwrap().is_healthy());
    assert_eq!(lab.status().losses[0].state, LossState::Lost);
    assert_eq!(Report::from_lab(lab).loss_checks, lab.status().losses);
    harness.close().await;
}

async fn a_promotion_by_hand_that_loses_writes_is_never_rpo_0(mut harness: Harness) {
    run(&mut harness, "cut p | s1 s2; write 20; kill p; shell s1 pg_ctl promote").await;
    harness
        .until_true("the promotion", |model| model.primary == Some(name("s1")))
        .await;
    harness.command("verify").await;
    harness
        .until_true("the bracket", |model| brackets(model).contains(&BracketKind::Loss))
        .await;
    assert!(!brackets(harness.model()).contains(&BracketKind::NoLoss));
    harness.close().await;
}

/// The rows of `pg_class` are written more than two segments before each rewrite, so its update can't be decoded.
async fn a_rewritten_table_never_lowers_the_count(mut harness: Harness) {
    let rewrites = [
        "ALTER TABLE t0 ALTER n TYPE bigint",
        "VACUUM FULL t1",
        "CLUSTER t2 USING t2_pkey",
        "TRUNCATE t3",
    ];
    for number in 0..rewrites.len() {
        create(&mut harness, &format!("t{number}"), "(id int PRIMARY KEY, n int)").await;
    }
    for _ in 0..4 {
        harness
            .psql("p", "SELECT pg_logical_emit_message(true, 'test', ''), pg_switch_wal()")
            .await;
    }
    // This logs the running transactions, so the scan has no other reason to begin earlier.
    harness
        .psql(
            "p",
            "SELECT pg_create_logical_replication_slot('mark', 'pgoutput', true)",
        )
        .await;
    for rewrite in rewrites {
        harness.psql("p", rewrite).await;
    }
    create(&mut harness, "last", "()").await;

    harness.command("cut p | s1 s2").await;
    for number in 0..rewrites.len() {
        harness.psql("p", &format!("INSERT INTO t{number} VALUES (1, 1)")).await;
    }
    run(&mut harness, "kill p; promote s1").await;
    let count = until_transactions_are_counted(&mut harness).await;
    assert_eq!((count.transactions, count.rows()), (4, 4), "{count:?}");
    harness.close().await;
}

async fn nothing_is_lost_only_once_the_wal_has_been_read(mut harness: Harness) {
    run(&mut harness, "stop p; failover").await;
    let is_nothing = |model: LabModel| {
        let is_nothing = last_loss(model).is_nothing();
        assert!(!is_nothing || model.lost_transactions().is_some());
        is_nothing && brackets(model).contains(&BracketKind::NoLoss)
    };
    harness.until_true("the check", is_nothing).await;
    assert!(!harness.model().should_verify());

    harness.command("rejoin p").await;
    assert_eq!(harness.named_dumps(), "");
    harness.close().await;
}

async fn an_old_primary_that_writes_again_undoes_the_result(mut harness: Harness) {
    run(&mut harness, "stop p; failover; verify").await;
    assert!(until_checked(&mut harness).await.is_nothing());

    run(&mut harness, "start p; target p; write 5").await;
    harness.until_psql("p", "SELECT count(*) FROM replab.writes", "5").await;
    harness.command("fence p").await;
    harness
        .until("the count", |model| {
            model.lost_transactions().filter(|count| count.client_writes == 5)
        })
        .await;
    assert!(!last_loss(harness.model()).is_nothing());
    harness.close().await;
}

async fn unlogged_rows_make_the_loss_unknown(mut harness: Harness) {
    run(
        &mut harness,
        "sql p CREATE UNLOGGED TABLE cache AS SELECT 1 AS n; switchover s1",
    )
    .await;
    let tables = vec!["cache".to_owned()];
    assert_eq!(
        until_checked(&mut harness).await,
        Loss::Unknown(Doubt::UnloggedTables(tables))
    );
    harness.close().await;
}

async fn commits_that_skip_the_flush_make_the_loss_unknown(mut harness: Harness) {
    create(&mut harness, "pets", "(id int)").await;
    run(
        &mut harness,
        "heartbeat off; set wal_writer_delay 10s; set synchronous_commit off",
    )
    .await;
    run(&mut harness, "sql p INSERT INTO pets VALUES (1); kill p; failover").await;
    assert!(!until_checked(&mut harness).await.is_nothing());
    harness.close().await;
}

fn has_symptom(model: LabModel, symptom: Symptom) -> bool {
    model.findings().iter().any(|found| found.symptom == symptom)
}

async fn a_crash_is_only_green_if_it_cannot_have_lost_rows(mut harness: Harness) {
    let is_green = |model: LabModel| model.situation() == Situation::Ok;
    create(&mut harness, "pets", "(id int)").await;
    run(&mut harness, "sql p INSERT INTO pets VALUES (1); kill p; start p").await;
    harness.until_true("green", is_green).await;
    harness.command("verify").await;
    assert!(harness.model().verification.as_ref().unwrap().is_healthy());

    let unflushed =
        "set wal_writer_delay 10s; sql p:one SET synchronous_commit = off; sql p:one INSERT INTO pets VALUES (2)";
    for (writes, doubt) in [
        (unflushed, Doubt::UnflushedCommits),
        (
            "sql p CREATE UNLOGGED TABLE cache AS SELECT 1 AS n",
            Doubt::UnloggedTables(vec!["cache".to_owned()]),
        ),
    ] {
        run(&mut harness, &format!("{writes}; kill p; shell p pg_ctl start")).await;
        let is_explained = |model: LabModel| {
            let findings = model.findings();
            let found = findings.iter().find(|found| found.symptom == Symptom::MayHaveLost);
            found.is_some_and(|found| model.diagnose(found).explanation.contains(&doubt.describe()))
        };
        harness.until_true("the warning", is_explained).await;
        harness.command("verify").await;
        assert_eq!(harness.model().verification.as_ref().unwrap().doubt, Some(doubt));
        assert!(has_symptom(harness.model(), Symptom::MayHaveLost));
        harness.command("sql p INSERT INTO pets VALUES (3)").await;
        assert!(!has_symptom(harness.model(), Symptom::MayHaveLost));
    }
    harness.close().await;
}

async fn going_back_to_the_old_primary_undoes_its_loss(mut harness: Harness) {
    create(&mut harness, "pets", "(id int)").await;
    run(
        &mut harness,
        "cut p | s1 s2; sql p INSERT INTO pets VALUES (1); kill p; promote s1; heal",
    )
    .await;
    assert!(until_checked(&mut harness).await.is_lost());

    run(
        &mut harness,
        "sql s1 INSERT INTO pets VALUES (2); stop s1; start p; rejoin s1",
    )
    .await;
    let losses = |model: LabModel| -> Vec<bool> {
        let changes = model.primary_changes.iter();
        changes.map(|change| model.loss_of(change).is_lost()).collect()
    };
    harness
        .until_true("one loss", |model| losses(model) == [false, true])
        .await;
    harness.close().await;
}

async fn the_rows_panel_keeps_the_row_that_died_with_the_primary(mut harness: Harness) {
    create(
        &mut harness,
        "seats",
        "AS SELECT n AS id, 'free' AS buyer FROM generate_series(1, 40) n",
    )
    .await;
    run(
        &mut harness,
        "watch SELECT id, buyer FROM seats ORDER BY id; cut p | s1 s2",
    )
    .await;
    harness
        .command("sql p UPDATE seats SET buyer = 'Zoe' WHERE id = 40")
        .await;
    let keys_where = |lab: &Lab, has_died: bool| {
        let comparison = Comparison::of(lab, lab.shared.watch.as_ref().unwrap());
        let rows = comparison.rows.iter();
        let found = rows.filter(|row| if has_died { row.has_died() } else { row.differs() });
        found.filter_map(|row| row.key[0].clone()).collect::<Vec<_>>()
    };
    harness
        .until_lab("the sale", |lab| (keys_where(lab, false) == ["40"]).then_some(()))
        .await;

    // A later change on the new primary has nothing to do with the loss.
    run(
        &mut harness,
        "kill p; failover; sql primary UPDATE seats SET buyer = 'Ann' WHERE id = 1",
    )
    .await;
    let is_shown = |lab: &Lab| picture(lab, &view(), (120, 40)).contains("Ann").then_some(());
    harness.until_lab("the later sale", is_shown).await;
    assert_eq!(keys_where(&harness.session.lab, true), ["40"]);
    assert!(picture(&harness.session.lab, &view(), (80, 24)).contains("✖ Zoe"));
    harness.close().await;
}

async fn the_time_without_writes_includes_the_block(mut harness: Harness) {
    run(&mut harness, "sync first 1 (s1); freeze s1").await;
    let has_lasted = |model: LabModel| {
        matches!(
            model.situation(),
            Situation::Blocked {
                longest_us: 3_000_000..,
                ..
            }
        )
    };
    harness.until_true("three seconds of block", has_lasted).await;
    run(&mut harness, "kill p; thaw s1; failover; sync off").await;

    let outage_us = harness
        .until("the outage", |model| model.primary_changes.last()?.outage_us)
        .await;
    let gaps = "SELECT at - lag(at) OVER (ORDER BY at) AS gap FROM replab.writes";
    let longest = format!("SELECT (extract(epoch FROM max(gap)) * 1e6)::bigint FROM ({gaps}) AS all_gaps");
    let primary = harness.model().primary.clone().unwrap();
    let gap_us: u64 = harness.psql(primary.as_str(), &longest).await.parse().unwrap();
    assert!(
        outage_us + 1_000_000 > gap_us && outage_us >= 3_000_000,
        "{outage_us} {gap_us}"
    );

    let rto_ms = harness.model().handovers.last().unwrap().phase_times().rto_ms.unwrap();
    assert!(rto_ms >= 3_000.0, "{rto_ms}");
    harness.close().await;
}

async fn a_switchover_never_draws_lost_wal(mut harness: Harness) {
    let beyond_fork = Cell::new(0);
    for node in ["s1", "p", "s2"] {
        let command = format!("switchover {node}").parse().unwrap();
        harness
            .session
            .submit(command, replab_cluster::command::CommandOrigin::User)
            .unwrap();
        let has_ended = |model: LabModel| {
            let drawn: u64 = ServerMarks::of_group(model)
                .iter()
                .map(ServerMarks::bytes_beyond_fork)
                .sum();
            beyond_fork.set(beyond_fork.get().max(drawn));
            model.shared.ops.is_empty() && model.nodes.iter().all(|node| node.history == model.nodes[0].history)
        };
        harness.until_true("the switchover", has_ended).await;
    }
    assert_eq!(beyond_fork.get(), 0);
    harness.close().await;
}

/// Two primaries with a table of the user's.
async fn two_primaries() -> Option<Harness> {
    let topology = Topology::with_primaries(2, 0);
    let mut harness = Harness::of_processes_on(POSTGRES, topology, WriterPlan::default()).await?;
    harness
        .command("ddl CREATE TABLE pets (id int PRIMARY KEY, name text)")
        .await;
    harness.psql("a", "INSERT INTO pets VALUES (7, 'first')").await;
    harness.until_psql("b", "SELECT name FROM pets", "first").await;
    Some(harness)
}

fn state_of_pair(lab: &Lab) -> Option<LossState> {
    Some(lab.status().losses.first()?.state)
}

#[lab_test(short, multi_thread)]
async fn a_conflict_in_the_users_table_is_never_green() {
    let Some(mut harness) = two_primaries().await else {
        return;
    };
    harness
        .until_lab("a comparison", |lab| {
            (state_of_pair(lab)? == LossState::Nothing).then_some(())
        })
        .await;
    run(
        &mut harness,
        "cut a b; sql a UPDATE pets SET name = 'on_a'; sql b UPDATE pets SET name = 'on_b'; heal",
    )
    .await;

    let is_found = |lab: &Lab| {
        assert_ne!(lab.situation(0).1, Situation::Ok);
        lab.first_group().advice().pop()
    };
    let advice = harness.until_lab("the difference", is_found).await.to_string();
    assert_eq!(advice, "resolve a b keep a public.pets");
    assert_eq!(state_of_pair(&harness.session.lab), Some(LossState::Lost));

    run(&mut harness, "diff a b; resolve a b keep a").await;
    assert_eq!(
        harness.psql("b", "SELECT name FROM pets").await,
        "on_a",
        "only the named tables are repaired"
    );
    harness.command("diff a b").await;
    assert!(harness.model().shared.copies.as_ref().unwrap().1.has_diverged());

    harness.command(&advice).await;
    assert!(harness.named_dumps().contains("'on_a'"));
    harness
        .until_lab("green", |lab| (lab.situation(0).1 == Situation::Ok).then_some(()))
        .await;
    harness.close().await;
}

#[lab_test(extended, multi_thread)]
async fn a_difference_that_no_counter_shows_is_found() {
    let Some(mut harness) = two_primaries().await else {
        return;
    };
    let unreplicated = "SELECT pg_replication_origin_create('mine'), pg_replication_origin_session_setup('mine')";
    for sql in [unreplicated, "UPDATE pets SET name = 'only on a'"] {
        harness.command(&format!("sql a:one {sql}")).await;
    }
    harness
        .until_lab("the difference", |lab| {
            (state_of_pair(lab)? == LossState::Lost).then_some(())
        })
        .await;
    harness.close().await;
}

#[lab_test(extended, multi_thread)]
async fn a_table_that_is_not_replicated_is_pointed_out() {
    let Some(mut harness) = two_primaries().await else {
        return;
    };
    let has_warning = |model: LabModel| has_symptom(model, Symptom::NotReplicated);
    harness.command("sql a CREATE TABLE films (id int PRIMARY KEY)").await;
    harness.until_true("the warning", has_warning).await;
    harness.command("sql a DROP TABLE films").await;
    harness.until_true("its end", |model| !has_warning(model)).await;
    harness.command("sql a CREATE DATABASE shop").await;
    harness.until_true("the warning about a database", has_warning).await;
    harness.close().await;
}

#[lab_test(extended, multi_thread)]
async fn a_publication_of_only_inserts_has_its_own_finding() {
    let Some(mut harness) = two_primaries().await else {
        return;
    };
    harness
        .command("sql a ALTER PUBLICATION replab SET (publish = 'insert')")
        .await;
    let is_left_out = |finding: Finding| finding.cause == Cause::Subscription(SubscriptionCause::HeartbeatLeftOut);
    let has_finding = |lab: &Lab| lab.group_at(1).findings().into_iter().any(is_left_out);
    harness
        .until_lab("the finding", |lab| has_finding(lab).then_some(()))
        .await;

    harness.psql("a", "INSERT INTO pets VALUES (8, 'second')").await;
    harness
        .until_psql("b", "SELECT name FROM pets WHERE id = 8", "second")
        .await;

    harness
        .command("sql a ALTER PUBLICATION replab SET (publish = 'insert, update, delete, truncate')")
        .await;
    harness
        .until_lab("its end", |lab| (!has_finding(lab)).then_some(()))
        .await;
    harness.close().await;
}

#[lab_test(extended, multi_thread)]
async fn a_primary_that_has_left_is_not_green_and_its_rows_are_compared_when_it_joins() {
    let Some(mut harness) = two_primaries().await else {
        return;
    };
    run(&mut harness, "pause by a; pause by b").await;
    assert!(harness.try_command("ddl CREATE TABLE no_key (n int)").await.is_err());
    run(&mut harness, "leave b; sql b UPDATE pets SET name = 'only on b'").await;
    harness
        .until_true("the warning", |model| has_symptom(model, Symptom::HasLeft))
        .await;
    assert_eq!(state_of_pair(&harness.session.lab), Some(LossState::Unknown));
    assert!(!has_symptom(harness.model(), Symptom::ClientErrors));

    harness.command("join a b").await;
    let is_found = |lab: &Lab| {
        assert_ne!(lab.situation(0).1, Situation::Ok);
        (state_of_pair(lab)? == LossState::Lost).then_some(())
    };
    harness.until_lab("the difference", is_found).await;
    harness.close().await;
}

#[lab_test(extended, multi_thread)]
async fn the_clients_writes_during_a_leave_are_found_after_the_join() {
    let Some(mut harness) = two_primaries().await else {
        return;
    };
    harness.command("leave b").await;
    let before = harness.model().ledger.counts().acked;
    harness
        .until_true("writes", |model| model.ledger.counts().acked > before + 10)
        .await;
    harness.command("join a b").await;

    let is_found = |lab: &Lab| {
        assert_ne!(lab.situation(0).1, Situation::Ok);
        lab.first_group().advice().pop()
    };
    let advice = harness.until_lab("the difference", is_found).await.to_string();
    assert!(advice.ends_with("replab.writes"), "{advice}");
    harness.command(&advice).await;
    harness
        .until_lab("green", |lab| (lab.situation(0).1 == Situation::Ok).then_some(()))
        .await;
    harness.close().await;
}

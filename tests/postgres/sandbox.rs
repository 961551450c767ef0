//! Combinations of ordinary commands that have gone wrong in the sandbox. Each test asserts its own point, and then
//! ends like a random walk: the lab's advice must lead to a cluster that passes the after-check.

use replab_cluster::replication::takeover::Takeover;
use replab_cluster::symptom::Symptom;
use replab_cluster::work::loss_status::LossState;
use replab_cluster::work::verdict::Verdict;
use replab_data::archive::ArchiveMode;
use replab_data::log::logged_errors::Activity;
use replab_data::nodes::topology::Topology;
use replab_data::patroni::PatroniPlan;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;
use replab_lab::{Lab, LabModel};

use crate::support::backends::DOCKER_LAB_SERVERS;
use crate::support::harness::{Harness, name};
use crate::support::journal::result_of;
use crate::support::patroni::INSTALLED;
use crate::support::phrases;
use crate::support::screen::{picture, view};
use crate::walk::Walk;

everywhere! { WriterPlan::default();
    split_brain_is_an_unsafe_election [as_processes: Short];
    third_primary_is_fenced_before_the_advice_goes_back;
    switchover_keeps_the_number_of_standbys [as_processes: Short];
    weakened_rule_is_restored_after_a_rejoin;
    standby_is_removed_while_its_upstream_is_down [in_docker_18: Extended];
    restart_does_not_undo_fencing [as_processes: Short, in_docker_18: Extended];
    restart_does_not_undo_a_kill;
    rejoin_that_loses_its_source_leaves_a_normal_standby;
    stop_that_is_killed_is_not_called_clean;
    switchover_does_not_undo_a_new_rule;
    loss_after_a_rule_change_is_announced [as_processes: Short];
    loss_is_announced_while_an_election_waits;
    cut_off_clients_are_reported;
    other_primarys_wal_does_not_hide_a_loss;
    removed_standby_that_the_rule_lists_is_reported;
    cut_that_misses_a_direct_connection_says_so [in_docker_18: Extended];
    paused_standby_that_cannot_reconnect_is_explained;
    start_that_waits_behind_a_cut_link_is_repaired;
    start_that_waits_behind_a_refusing_link_is_repaired;
}

on_backends! { (Topology::primary_with_standbys(2).with_archive(ArchiveMode::On).unwrap(), WriterPlan::default());
    archive_is_repaired_after_a_split_brain;
    archive_is_repaired_after_two_promotions_at_one_position [in_docker_18: Extended];
    broken_archive_command_is_reported_before_it_fails;
}

const RULE: &str = "SHOW synchronous_standby_names";

/// Gives these commands one after the other, and waits until they have all ended.
async fn complete(walk: &mut Walk, commands: &str) {
    for command in commands.split("; ") {
        walk.play(command).await;
        walk.harness
            .until_true(command, |model| model.shared.ops.is_empty())
            .await;
    }
}

async fn after(harness: Harness, commands: &str) -> Walk {
    let mut walk = Walk::begin(harness, 0).await;
    complete(&mut walk, commands).await;
    walk
}

async fn until_finding(walk: &mut Walk, symptom: Symptom, cause: &str) {
    let is_listed = |lab: &Lab| {
        let nodes = lab.status().nodes;
        let mut findings = nodes.iter().flat_map(|node| node.problems.iter().chain(&node.warnings));
        findings
            .any(|finding| finding.state == symptom.word() && finding.cause.word() == cause)
            .then_some(())
    };
    walk.harness.until_lab(cause, is_listed).await;
}

async fn until_more_writes(walk: &mut Walk) {
    let before = walk.harness.model().ledger.counts().acked;
    walk.harness
        .until_true("writes", |model| model.ledger.counts().acked > before + 20)
        .await;
}

fn advice(model: LabModel) -> Vec<String> {
    model.advice().iter().map(ToString::to_string).collect()
}

async fn split_brain_is_an_unsafe_election(harness: Harness) {
    let mut walk = after(harness, "sync first 1 (s1, s2); target p; promote s1").await;
    until_more_writes(&mut walk).await;
    assert_eq!(advice(walk.harness.model())[0], "fence s1");
    complete(&mut walk, "fence p; verify").await;

    let model = walk.harness.model();
    let verification = model.verification.as_ref().unwrap();
    assert_eq!(verification.verdict, Verdict::Sound);
    assert!(verification.lost > 0);
    assert_eq!(verification.uncovered, [model.unsafe_election.clone().unwrap()]);
    walk.finish().await;
}

async fn third_primary_is_fenced_before_the_advice_goes_back(harness: Harness) {
    let mut walk = after(harness, "promote s1").await;
    until_more_writes(&mut walk).await;
    complete(&mut walk, "pause; kill s1; failover; stop s2; start s1; resume").await;
    walk.harness
        .until_true("the advice", |model| advice(model) == ["fence p"])
        .await;
    walk.finish().await;
}

async fn switchover_keeps_the_number_of_standbys(harness: Harness) {
    let mut walk = after(harness, "sync first 2 (s1, s2); switchover s1").await;
    assert_eq!(walk.harness.psql("s1", RULE).await, "FIRST 2 (s2, p)");
    complete(&mut walk, "switchover s2").await;
    assert_eq!(walk.harness.psql("s2", RULE).await, "FIRST 2 (p, s1)");
    walk.finish().await;
}

async fn weakened_rule_is_restored_after_a_rejoin(harness: Harness) {
    let mut walk = after(harness, "sync any 2 (s1, s2); stop p; failover").await;
    walk.harness.assert_entry(result_of("failover"), Tone::Warn);
    until_finding(&mut walk, Symptom::RuleWeakened, "rule-weakened-at-promotion").await;
    assert_eq!(advice(walk.harness.model()), ["rejoin p"]);

    complete(&mut walk, "rejoin p").await;
    walk.harness
        .until_true("the way back", |model| advice(model) == ["sync any 2 (s2, p)"])
        .await;
    walk.finish().await;
}

async fn standby_is_removed_while_its_upstream_is_down(harness: Harness) {
    let mut walk = after(harness, "kill p; remove s2; start p").await;
    assert!(walk.harness.model().node(&name("s2")).is_none());
    until_finding(&mut walk, Symptom::SlotAbandoned, "slot-inactive").await;
    walk.finish().await;
}

async fn restart_does_not_undo_fencing(harness: Harness) {
    Box::pin(assert_restart_is_cancelled_by(harness, "failover")).await;
}

async fn restart_does_not_undo_a_kill(harness: Harness) {
    Box::pin(assert_restart_is_cancelled_by(harness, "kill p")).await;
}

async fn assert_restart_is_cancelled_by(harness: Harness, command: &str) {
    let mut walk = after(harness, "freeze s2").await;
    walk.play("restart p &").await;
    until_finding(&mut walk, Symptom::Stopping, "shutdown-waits-for-receivers").await;
    complete(&mut walk, command).await;

    assert!(walk.harness.try_psql("p", "SELECT").await.is_err());
    assert!(walk.harness.model().node(&name("p")).unwrap().is_down());
    walk.finish().await;
}

async fn stop_that_is_killed_is_not_called_clean(harness: Harness) {
    let mut walk = after(harness, "freeze s2").await;
    walk.play("stop p &").await;
    until_finding(&mut walk, Symptom::Stopping, "shutdown-waits-for-receivers").await;
    complete(&mut walk, "kill p").await;
    walk.harness.assert_mentions_in(&result_of("stop p"), "killed");
    walk.finish().await;
}

async fn rejoin_that_loses_its_source_leaves_a_normal_standby(harness: Harness) {
    let mut walk = after(harness, "stop s1").await;
    walk.play("rejoin s1 rebuild &").await;
    let is_counting = |model: LabModel| model.node(&name("s1")).unwrap().is_running();
    walk.harness.until_true("s1's first start", is_counting).await;
    complete(&mut walk, "kill p; start p; start s1").await;

    assert_eq!(walk.harness.psql("s1", "SHOW recovery_target_timeline").await, "latest");
    walk.finish().await;
}

async fn switchover_does_not_undo_a_new_rule(harness: Harness) {
    let mut walk = after(harness, "sync any 1 (s1, s2)").await;
    walk.play("switchover s1 &").await;
    complete(&mut walk, "sync any 2 (p, s2)").await;
    assert_eq!(walk.harness.psql("s1", RULE).await, "ANY 2 (p, s2)");
    walk.finish().await;
}

async fn loss_after_a_rule_change_is_announced(harness: Harness) {
    let mut walk = after(harness, "sync first 1 (s1); stop s2").await;
    until_more_writes(&mut walk).await;
    complete(&mut walk, "kill s1; sync first 1 (s2); kill p; start s2").await;
    until_finding(&mut walk, Symptom::FailoverMayLose, "rule-changed").await;
    assert_eq!(advice(walk.harness.model()), ["start p", "start s1"]);

    complete(&mut walk, "failover; verify").await;
    walk.harness
        .assert_mentions_in(&result_of("failover"), phrases::WRITES_MAY_BE_LOST);
    assert!(walk.harness.model().verification.as_ref().unwrap().lost > 0);
    walk.finish().await;
}

async fn loss_is_announced_while_an_election_waits(harness: Harness) {
    let mut walk = after(harness, "sync first 1 (s1); stop s2").await;
    until_more_writes(&mut walk).await;
    complete(&mut walk, "kill s1; sync first 1 (s2); kill p").await;
    walk.play("auto-failover on").await;
    until_finding(&mut walk, Symptom::FailoverMayLose, "rule-changed").await;
    assert_eq!(advice(walk.harness.model())[0], "start p");
    walk.finish().await;
}

async fn archive_is_repaired_after_a_split_brain(harness: Harness) {
    let mut walk = after(harness, "promote s1; archive switch; fence s1").await;
    until_finding(&mut walk, Symptom::CannotRestore, "foreign-timeline").await;
    walk.finish().await;
}

async fn archive_is_repaired_after_two_promotions_at_one_position(harness: Harness) {
    let mut walk = after(
        harness,
        "stop p; promote s1; archive switch; promote s2; archive switch",
    )
    .await;
    until_finding(&mut walk, Symptom::NotArchiving, "archive-command-fails").await;
    walk.finish().await;
}

async fn broken_archive_command_is_reported_before_it_fails(harness: Harness) {
    let mut walk = after(harness, "archive fail s1").await;
    until_finding(&mut walk, Symptom::ArchiveWillFail, "archive-fault").await;
    walk.finish().await;
}

async fn cut_off_clients_are_reported(harness: Harness) {
    let mut walk = after(harness, "cut client p").await;
    until_finding(&mut walk, Symptom::NoWrites, "link-fault").await;
    assert_eq!(advice(walk.harness.model()), ["heal"]);
    walk.finish().await;
}

async fn paused_standby_that_cannot_reconnect_is_explained(harness: Harness) {
    let mut walk = after(harness, "replay pause s1; restart p").await;
    until_finding(&mut walk, Symptom::NotConnected, "replay-paused").await;
    walk.finish().await;
}

async fn start_that_waits_behind_a_cut_link_is_repaired(harness: Harness) {
    Box::pin(start_without_wal(harness, "cut p s1")).await;
}

async fn start_that_waits_behind_a_refusing_link_is_repaired(harness: Harness) {
    Box::pin(start_without_wal(harness, "refuse p s1")).await;
}

/// Like a rewound server, this copy accepts no connections until it has received some WAL.
async fn start_without_wal(harness: Harness, fault: &str) {
    let copy = "cp $PGDATA/*.conf ~ && rm -r $PGDATA/* && \
                pg_basebackup -h $P_HOST -p $P_PORT -D $PGDATA -X none -R -c fast --no-sync && cp ~/*.conf $PGDATA";
    let commands = format!("stop s1; shell s1 {copy}; {fault}; shell s1 pg_ctl -W start");
    let mut walk = after(harness, &commands).await;

    let is_advised = |model: LabModel| {
        let is_waiting = model.findings().iter().any(|found| found.symptom == Symptom::NoAnswer);
        is_waiting && advice(model) == ["heal"]
    };
    walk.harness.until_true("the advice", is_advised).await;
    walk.finish().await;
}

#[lab_test(extended, multi_thread, without_docker)]
async fn leader_that_is_shutting_down_is_not_suggested_for_a_kill() {
    let topology = Topology::under_patroni(PatroniPlan {
        etcd_members: 1,
        haproxy: false,
    });
    let Some(harness) = Harness::under_patroni(INSTALLED, (topology, WriterPlan::default()), None).await else {
        return;
    };
    let mut walk = after(harness, "isolate p").await;
    until_finding(&mut walk, Symptom::Stopping, "shutdown-waits-for-receivers").await;

    // The walk checks the suggestion after each command.
    complete(&mut walk, "kill s2").await;
    walk.finish().await;
}

#[lab_test(extended, multi_thread, servers = DOCKER_LAB_SERVERS)]
async fn subscription_to_a_former_primary_is_reconnected() {
    let Some(harness) = Harness::in_docker(18, Topology::with_primaries(2, 1), WriterPlan::default()).await else {
        return;
    };
    let mut walk = after(harness, "freeze b; kill a; failover in a; thaw b").await;
    until_finding(&mut walk, Symptom::NotConnected, "former-primary").await;
    walk.finish().await;
}

#[lab_test(extended, multi_thread, servers = 4)]
async fn subscription_to_a_rejoined_primary_stays_a_problem_without_a_heartbeat() {
    let Some(harness) = Harness::of_processes_on(18, Topology::with_primaries(2, 1), WriterPlan::default()).await
    else {
        return;
    };
    let mut walk = after(
        harness,
        "heartbeat off; stop b; kill a; failover in a; rejoin a; start b",
    )
    .await;
    until_finding(&mut walk, Symptom::NotConnected, "former-primary").await;

    // As on a busy machine, each new worker runs for some seconds before it fails.
    let delay_logins = |seconds| format!("sql a:one ALTER SYSTEM SET pre_auth_delay = {seconds}");
    let reload = "sql a:one SELECT pg_reload_conf()";
    complete(&mut walk, &format!("{}; {reload}", delay_logins(5))).await;
    let delayed_at = walk.harness.model().shared.now;
    let has_failed_again = |lab: &Lab| {
        assert!(!lab.status().healthy);
        let findings = lab.first_group().findings();
        assert!(findings.iter().all(|finding| finding.symptom != Symptom::SlotAbandoned));
        let mut errors = lab.groups[1].node(&name("b"))?.errors.all(Activity::Apply);
        errors.find(|error| error.at.ms_since(delayed_at) > 5_000).map(drop)
    };
    walk.harness.until_lab("a delayed failure", has_failed_again).await;

    complete(&mut walk, &format!("{}; {reload}", delay_logins(0))).await;
    walk.finish().await;
}

#[lab_test(extended, multi_thread, servers = 4)]
async fn subscriber_that_missed_a_switchover_gets_each_row_once() {
    let Some(mut harness) = Harness::of_processes_on(18, Topology::with_primaries(2, 1), WriterPlan::default()).await
    else {
        return;
    };
    // Without a copy of its slot, b would miss what is written while it is down, and the lab would warn about that.
    let has_copy = "SELECT synced AND NOT temporary FROM pg_replication_slots WHERE slot_name = 'a_to_b'";
    harness.until_psql("a1", has_copy, "t").await;
    let mut walk = after(harness, "stop b; switchover a1; start b").await;
    until_more_writes(&mut walk).await;
    complete(&mut walk, "reconnect in a").await;
    assert_eq!(walk.differences().await, [], "{}", walk.harness.journal());
    walk.finish().await;
}

#[lab_test(extended, multi_thread, servers = DOCKER_LAB_SERVERS)]
async fn nodes_whose_containers_were_removed_are_replaced() {
    let Some(harness) = Harness::in_docker(18, Topology::primary_with_standbys(2), WriterPlan::default()).await else {
        return;
    };
    let mut walk = Walk::begin(harness, 0).await;

    remove_container(&mut walk, "s2").await;
    until_finding(&mut walk, Symptom::Down, "container-removed").await;
    assert_eq!(advice(walk.harness.model()), ["remove s2"]);
    assert!(
        walk.harness
            .try_command("rejoin s2")
            .await
            .unwrap_err()
            .contains("`remove s2`")
    );

    remove_container(&mut walk, "p").await;
    walk.finish().await;
}

async fn remove_container(walk: &mut Walk, node: &str) {
    let container = format!("replab-{}-{node}", walk.harness.model().shared.lab);
    let engine = crate::support::env::raw_engine().await.unwrap();
    let options = bollard::query_parameters::RemoveContainerOptionsBuilder::new()
        .force(true)
        .v(true)
        .build();
    engine.remove_container(&container, Some(options)).await.unwrap();
    walk.harness
        .until_true("its removal", |model| model.node(&name(node)).unwrap().is_gone)
        .await;
}

#[lab_test(extended, multi_thread, servers = DOCKER_LAB_SERVERS)]
async fn logical_slot_on_another_server_than_the_publisher_is_reported() {
    let Some(harness) = Harness::in_docker(18, Topology::with_primaries(2, 0), WriterPlan::default()).await else {
        return;
    };
    let mut walk = after(
        harness,
        "sql b SELECT pg_create_logical_replication_slot('a_to_b', 'pgoutput')",
    )
    .await;
    until_finding(&mut walk, Symptom::SlotAbandoned, "slot-inactive").await;
    walk.finish().await;
}

/// Fails over in group a, whose synchronous standby has been cut off while rows from b arrived.
async fn after_group_failover(preparation: &str) -> Option<Walk> {
    let harness = Harness::of_processes_on(18, Topology::with_primaries(2, 1), WriterPlan::default()).await?;
    let mut walk = after(harness, &format!("{preparation}; sync first 1 (a1) in a; cut a a1")).await;
    let acked = |lab: &Lab| lab.groups[1].ledger.counts().acked;
    let before = acked(&walk.harness.session.lab);
    walk.harness
        .until_lab("b's writes", |lab| (acked(lab) > before + 60).then_some(()))
        .await;
    complete(&mut walk, "kill a; failover in a; heal; rejoin a").await;
    until_finding(&mut walk, Symptom::RowsMayDiffer, "group-failover").await;
    Some(walk)
}

/// b's slot for group a only delivers each row once, to whichever primary of that group asks first.
#[lab_test(extended, multi_thread, servers = DOCKER_LAB_SERVERS)]
async fn former_primary_that_has_run_again_puts_the_subscriptions_in_doubt() {
    let writer = WriterPlan {
        paused: true,
        ..WriterPlan::default()
    };
    let Some(mut harness) = Harness::in_docker(18, Topology::with_primaries(2, 1), writer).await else {
        return;
    };
    let is_in_doubt = |lab: &Lab| {
        let nodes = lab.status().nodes;
        let mut findings = nodes.iter().flat_map(|node| node.problems.iter().chain(&node.warnings));
        findings.any(|finding| finding.state == Symptom::RowsMayDiffer.word())
    };

    for command in [
        "ddl CREATE TABLE public.mine (id int PRIMARY KEY)",
        "shell a true",
        "kill a",
    ] {
        harness.command(command).await;
    }
    harness.command("shell a1 pg_ctl promote").await;
    let is_reconnected = |lab: &Lab| (is_in_doubt(lab) && lab.shared.ops.is_empty()).then_some(());
    harness.until_lab("doubt", is_reconnected).await;
    harness.command("diff a b all").await;
    harness
        .until_lab("no doubt", |lab| (!is_in_doubt(lab)).then_some(()))
        .await;

    harness.command("shell a pg_ctl start").await;
    harness.command("shell a1 pg_ctl stop").await;
    harness.psql("b", "INSERT INTO mine SELECT generate_series(1, 6)").await;
    harness.until_psql("a", "SELECT count(*) FROM mine", "6").await;
    // Until a has confirmed the rows, b would send them to a1 as well.
    let end = harness.psql("b", "SELECT pg_current_wal_lsn()").await;
    let is_confirmed =
        format!("SELECT confirmed_flush_lsn >= '{end}' FROM pg_replication_slots WHERE slot_name = 'b_to_a'");
    harness.until_psql("b", &is_confirmed, "t").await;
    for command in ["stop a", "start a1", "rejoin a"] {
        harness.command(command).await;
    }
    assert_eq!(harness.psql("a1", "SELECT count(*) FROM mine").await, "0");
    let is_found = |lab: &Lab| {
        lab.status()
            .losses
            .iter()
            .any(|loss| loss.kind == "primaries" && loss.state == LossState::Lost)
    };
    harness
        .until_lab("the difference", |lab| is_found(lab).then_some(()))
        .await;
    harness.close().await;
}

#[lab_test(short, multi_thread, servers = 4)]
async fn rows_that_will_never_arrive_are_reported_until_the_copies_agree() {
    let Some(mut walk) = after_group_failover("verify").await else {
        return;
    };
    let differences = walk.differences().await;
    assert!(differences[0].rows >= 40, "{differences:?}");

    complete(&mut walk, "verify").await;
    let verification = walk.harness.model().verification.clone().unwrap();
    assert!(!verification.is_healthy());
    assert_eq!((verification.verdict, verification.lost), (Verdict::Sound, 0));
    assert_eq!(verification.undelivered, differences);
    until_finding(&mut walk, Symptom::RowsMissing, "group-failover").await;

    for step in ["diff a b", "resolve a b keep b replab.writes"] {
        walk.harness
            .until_true(step, |model| advice(model).contains(&step.to_owned()))
            .await;
        complete(&mut walk, step).await;
    }
    assert_eq!(walk.differences().await, []);
    walk.finish().await;
}

#[lab_test(extended, multi_thread, servers = 4)]
async fn synchronous_subscription_leaves_only_the_blocked_commits_different() {
    let alter = "sql a ALTER SUBSCRIPTION b_to_a SET (synchronous_commit = on)";
    let Some(mut walk) = after_group_failover(alter).await else {
        return;
    };
    assert!(!walk.harness.model().has_asynchronous_subscription());
    let rows: u64 = walk.differences().await.iter().map(|difference| difference.rows).sum();
    assert_eq!(rows, walk.harness.model().ledger.counts().unknown);
    walk.finish().await;
}

#[lab_test(extended, multi_thread, servers = 4)]
async fn rows_behind_a_cut_between_primaries_are_lag_and_not_lost() {
    let Some(harness) = Harness::of_processes_on(18, Topology::with_primaries(2, 1), WriterPlan::default()).await
    else {
        return;
    };
    let mut walk = after(harness, "cut a b").await;
    until_more_writes(&mut walk).await;
    complete(&mut walk, "verify").await;

    let lab = &walk.harness.session.lab;
    assert!(lab.shared.subscription_status[0].missing.unwrap().1 >= 20);
    assert_eq!(lab.shared.row_gaps, []);
    let screen = picture(lab, &view(), (80, 24));
    let lag = screen.split_once("  lag ").expect(&screen).1;
    assert_eq!(lag.split_whitespace().nth(1), Some("s"), "{screen}");
    walk.finish().await;
}

async fn other_primarys_wal_does_not_hide_a_loss(harness: Harness) {
    let mut walk = after(
        harness,
        "promote s2; sql p CREATE TABLE replab.ahead AS SELECT generate_series(1, 20000)",
    )
    .await;
    until_more_writes(&mut walk).await;
    let Some(Takeover::By {
        missing_writes,
        may_lack_more,
        ..
    }) = walk.harness.model().takeover()
    else {
        panic!("s1 could be promoted");
    };
    assert!(missing_writes > 0 || may_lack_more);
    walk.finish().await;
}

async fn removed_standby_that_the_rule_lists_is_reported(harness: Harness) {
    let mut walk = after(harness, "sync first 1 (s1, s2); remove s2").await;
    walk.harness.assert_mentions_in(&result_of("remove s2"), "`sync`");
    until_finding(&mut walk, Symptom::NoFailover, "rule-lists-removed-standby").await;
    assert_eq!(advice(walk.harness.model()), ["sync first 1 (s1)"]);
    complete(&mut walk, "sync first 1 (s1); kill p; failover").await;
    assert_eq!(walk.harness.psql("s1", "SELECT pg_is_in_recovery()").await, "f");
    walk.finish().await;
}

async fn cut_that_misses_a_direct_connection_says_so(mut harness: Harness) {
    let (host, port) = harness
        .session
        .context
        .runtime
        .direct_address(&name("p"))
        .await
        .unwrap();
    let conninfo = harness.psql("s1", "SHOW primary_conninfo").await.replace('\'', "''");
    let alter = format!("ALTER SYSTEM SET primary_conninfo = '{conninfo} host={host} port={port}'");
    harness.psql("s1", &alter).await;
    harness.psql("s1", "SELECT pg_reload_conf()").await;
    harness
        .until_psql("s1", "SELECT sender_port FROM pg_stat_wal_receiver", &port.to_string())
        .await;

    let mut walk = after(harness, "verify; cut p s1").await;
    walk.harness.assert_mentions_in(&result_of("cut p s1"), "`follow s1 p`");
    until_finding(&mut walk, Symptom::RelayBypassed, "direct-connection").await;
    walk.harness.psql("p", "CREATE TABLE replab.after_the_cut ()").await;
    walk.harness
        .until_psql("s1", "SELECT count(*) FROM replab.after_the_cut", "0")
        .await;
    assert!(walk.harness.session.lab.status().healthy);

    complete(&mut walk, "heal; follow s1 p; cut p s1").await;
    until_finding(&mut walk, Symptom::NotConnected, "link-fault").await;
    walk.finish().await;
}

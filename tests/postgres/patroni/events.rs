//! What Patroni does after each kind of fault, and how many writes that loses. Upper limits of times are generous, for a
//! busy machine.

use std::time::Duration;

use replab_cluster::failover::detector::FailoverCause;
use replab_cluster::journal::EntryKind;
use replab_cluster::work::verdict::Verdict;
use replab_data::tone::Tone;
use replab_lab::LabModel;

use super::{
    assert_holds, assert_holds_for, count_lost, count_lost_soundly, holds, run, run_all, shell, until, until_cause,
    until_failed_over, until_writes,
};
use crate::support::harness::{Harness, name};
use crate::support::patroni::INSTALLED;

#[lab_test(ci, multi_thread)]
async fn patroni_replaces_a_dead_leader() {
    run(INSTALLED, 1, skipped_lease_shortens_the_failover).await;
}

on_both_versions! {
    failover_waits_for_the_lease: 1,
    skipped_lease_shortens_the_failover: 1,
    killed_postgres_is_restarted_in_place: 1,
    frozen_postgres_is_replaced: 1,
    switchover_loses_nothing [Short]: 1,
    leader_that_is_cut_from_etcd_demotes_itself_first: 1,
    frozen_etcd_makes_the_cluster_read_only: 1,
    etcd_needs_two_of_three_members: 3,
    election_in_etcd_demotes_no_primary: 3,
    failsafe_mode_needs_every_member: 1,
    killed_patroni_leaves_two_primaries: 1,
    watchdog_kills_the_node_before_its_lease_ends: 1,
    asynchronous_failover_loses_writes: 1,
    standbys_that_lag_too_much_are_not_promoted: 1,
    synchronous_mode_replaces_its_standby_and_then_gives_up: 1,
    strict_mode_blocks_without_a_standby: 1,
    silently_cut_synchronous_standby_blocks_until_the_timeout: 1,
    quorum_mode_loses_nothing: 1,
    write_lost_in_strict_mode_is_a_broken_guarantee: 1,
    loss_after_patroni_has_changed_the_rule_is_put_down_to_that: 1,
}

async fn failover_waits_for_the_lease(lab: &mut Harness) {
    lab.command("kill p").await;
    until_failed_over(lab).await;
    assert_holds(lab, "detection >= 15s");
    assert_holds(lab, "rto < 30s");

    lab.command("start p").await;
    until(lab, "streaming = 2").await;
    count_lost_soundly(lab).await;
}

async fn skipped_lease_shortens_the_failover(lab: &mut Harness) {
    let refusal = lab.try_command("lease skip").await.unwrap_err();
    assert!(refusal.contains("isn't down"), "{refusal}");

    run_all(lab, &["kill p", "lease skip"]).await;
    until_failed_over(lab).await;
    assert_holds(lab, "rto < 15s");
    lab.assert_mentions_in(&EntryKind::LeaderKey, FailoverCause::LeaseSkipped.description());
    lab.assert_entry(EntryKind::LeaderKey, Tone::Plain);

    let leader = shell(lab, "s1", "etcdctl get /service/lab/leader --print-value-only").await;
    assert_holds(lab, &format!("clients_at = {leader}"));
    let report = replab_report::Report::from_lab(&lab.session.lab);
    assert!(report.handovers[0].by_patroni && report.handovers[0].new == Some(leader));
    count_lost_soundly(lab).await;
}

async fn killed_postgres_is_restarted_in_place(lab: &mut Harness) {
    lab.command("postgres kill p").await;
    until(lab, "state(p) = running").await;
    until(lab, "streaming = 2").await;
    until_writes(lab, 20).await;
    assert_holds(lab, "leader = p");
    assert_holds(lab, "handover = none");
    assert_eq!(count_lost_soundly(lab).await, 0);
}

async fn frozen_postgres_is_replaced(lab: &mut Harness) {
    lab.command("postgres freeze p").await;
    until_failed_over(lab).await;
    assert_holds(lab, "detection >= 15s");
    lab.command("heal").await;
    until(lab, "streaming = 2").await;
    count_lost_soundly(lab).await;
}

async fn switchover_loses_nothing(lab: &mut Harness) {
    lab.command("switchover s2").await;
    until_failed_over(lab).await;
    assert_holds(lab, "rto < 15s");
    lab.assert_mentions("`patronictl switchover --candidate s2 --force`");
    until(lab, "streaming = 2").await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

async fn leader_that_is_cut_from_etcd_demotes_itself_first(lab: &mut Harness) {
    lab.command("cut p etcd").await;
    until(lab, "role(p) = standby").await;
    assert_holds(lab, "leader = p");
    let diagnosis = until_cause(lab, "p", "link-fault").await;
    assert!(
        diagnosis.evidence.iter().any(|line| line.starts_with("Patroni: ")),
        "{diagnosis:?}"
    );

    until_failed_over(lab).await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

async fn frozen_etcd_makes_the_cluster_read_only(lab: &mut Harness) {
    lab.command("etcd freeze all").await;
    until(lab, "role(p) = standby").await;
    until_cause(lab, "p", "etcd-no-quorum").await;
    lab.until_psql("p", "SELECT count(*) > 0 FROM replab.writes", "t").await;
    assert_holds_for(lab, "primaries = 0", 22).await;

    lab.command("etcd thaw all").await;
    until_writes(lab, 20).await;
    until(lab, "streaming = 2").await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

/// A late answer makes p's role unknown for a moment, so this fails only if p answers as a standby.
async fn assert_not_demoted_for(lab: &mut Harness, seconds: u64) {
    let mut was_demoted = false;
    let time = tokio::time::sleep(Duration::from_secs(seconds));
    lab.during(time, |model| was_demoted |= holds(model, "role(p) = standby"))
        .await;
    assert!(!was_demoted, "p was demoted\n{}", lab.journal());
    until(lab, "role(p) = primary").await;
}

async fn etcd_needs_two_of_three_members(lab: &mut Harness) {
    lab.command("etcd kill 1").await;
    assert_not_demoted_for(lab, 8).await;
    // Patroni's programs start without the first member of their list.
    shell(lab, "s1", "patronictl list").await;

    lab.command("etcd kill 2").await;
    until(lab, "role(p) = standby").await;
    lab.command("heal").await;
    until_writes(lab, 20).await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

/// An election takes a random time. With etcd's default timeout, about one in five takes too long.
async fn election_in_etcd_demotes_no_primary(lab: &mut Harness) {
    for _ in 0..12 {
        let status = shell(lab, "p", "etcdctl endpoint status -w json").await;
        let members: Vec<serde_json::Value> = serde_json::from_str(&status).unwrap();
        let mut statuses = members.iter().map(|member| &member["Status"]);
        let leader = statuses.position(|status| status["leader"] == status["header"]["member_id"]);

        lab.command(&format!("etcd kill {}", leader.unwrap() + 1)).await;
        assert_holds_for(lab, "patroni(p) = leader", 4).await;
        lab.command("heal").await;
    }
    assert_holds(lab, "timeline(p) = 1");
    assert_eq!(count_lost_soundly(lab).await, 0);
}

async fn failsafe_mode_needs_every_member(lab: &mut Harness) {
    lab.command("patroni set failsafe_mode on").await;
    let is_listed = "until etcdctl get /service/lab/failsafe | grep -q s2; do sleep 0.1; done";
    shell(lab, "p", &format!("timeout 30 sh -c '{is_listed}'")).await;
    lab.command("etcd freeze all").await;
    until(lab, "patroni_log(p) ~ failsafe mode is enabled").await;
    assert_not_demoted_for(lab, 22).await;
    until_writes(lab, 20).await;

    lab.command("kill s2").await;
    until(lab, "role(p) = standby").await;
    lab.command("heal").await;
    until_writes(lab, 20).await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

async fn killed_patroni_leaves_two_primaries(lab: &mut Harness) {
    lab.command("patroni kill p").await;
    until_cause(lab, "p", "patroni-stopped").await;
    until(lab, "primaries = 2").await;
    until_writes(lab, 100).await;
    assert_holds(lab, "clients_at = p");

    // p connects to the new leader once before it is rewound.
    lab.command("patroni start p").await;
    until(lab, "timeline(p) = 2").await;
    until(lab, "streaming = 2").await;
    assert!(count_lost_soundly(lab).await >= 90);
}

async fn watchdog_kills_the_node_before_its_lease_ends(lab: &mut Harness) {
    run_all(lab, &["watchdog on", "patroni freeze p"]).await;
    until(lab, "state(p) = down").await;
    assert_holds(lab, "leader = p");
    until_cause(lab, "p", "patroni-watchdog-fired").await;
    until_failed_over(lab).await;
    assert_holds(lab, "primaries = 1");
    // The kill may cut off the WAL of a last write.
    assert!(count_lost_soundly(lab).await <= 4);
}

async fn asynchronous_failover_loses_writes(lab: &mut Harness) {
    lab.command("cut p | s1 s2").await;
    lab.psql("p", "CREATE TABLE public.mine AS SELECT 'only on p' AS note")
        .await;
    until_writes(lab, 100).await;
    run_all(lab, &["kill p", "lease skip"]).await;
    until_failed_over(lab).await;
    assert!(count_lost_soundly(lab).await >= 90);

    // Starting p lets Patroni discard the only copy of that row, so the command saves it first.
    let diagnosis = until_cause(lab, "p", "killed").await;
    assert_eq!(diagnosis.lab_command, Some("start p".parse().unwrap()));
    lab.command("start p").await;
    assert!(lab.named_dumps().contains("only on p"));
}

async fn standbys_that_lag_too_much_are_not_promoted(lab: &mut Harness) {
    lab.command("cut p s2").await;
    until_writes(lab, 40).await;
    lab.command("cut p s1").await;
    let fill = "CREATE TABLE filler AS SELECT md5(n::text) FROM generate_series(1, 40000) AS n";
    lab.psql("p", fill).await;
    // Meanwhile the leader publishes its position.
    until_writes(lab, 100).await;
    run_all(lab, &["kill p", "lease skip"]).await;

    let diagnosis = until_cause(lab, "s1", "patroni-lag").await;
    let quotes_patroni = |line: &String| line.contains("My wal position exceeds maximum replication lag");
    assert!(diagnosis.evidence.iter().any(quotes_patroni), "{diagnosis:?}");
    assert_holds_for(lab, "leader = none", 5).await;

    // Both nodes get the same advice: first the way that loses nothing, and then the better standby.
    let failover = "patronictl failover --candidate s1 --force";
    for node in ["s1", "s2"] {
        let diagnosis = until_cause(lab, node, "patroni-lag").await;
        assert_eq!(diagnosis.lab_command, Some("patroni start p".parse().unwrap()));
        assert!(
            diagnosis.fix.is_empty() && diagnosis.explanation.contains(failover),
            "{diagnosis:?}"
        );
    }

    shell(lab, "s1", failover).await;
    until(lab, "clients_at = s1").await;
    assert!(count_lost_soundly(lab).await >= 90);
}

/// Switches `synchronous_mode` on, and returns the standby that Patroni has chosen and the other one.
async fn choose_synchronous_standby(lab: &mut Harness) -> [&'static str; 2] {
    lab.command("sync first 1 (s1, s2)").await;
    let is_recorded = |model: replab_lab::LabModel| model.patroni.as_ref()?.keys.sync_standbys.first().cloned();
    match lab.until("a synchronous standby in etcd", is_recorded).await.as_str() {
        "s1" => ["s1", "s2"],
        _ => ["s2", "s1"],
    }
}

async fn synchronous_mode_replaces_its_standby_and_then_gives_up(lab: &mut Harness) {
    let [chosen, other] = choose_synchronous_standby(lab).await;
    lab.command(&format!("kill {chosen}")).await;
    until(lab, &format!("sync_state({other}) = sync")).await;
    until_writes(lab, 20).await;

    lab.command(&format!("kill {other}")).await;
    until(lab, "rule = off").await;
    until_writes(lab, 20).await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

async fn strict_mode_blocks_without_a_standby(lab: &mut Harness) {
    lab.command("patroni set synchronous_mode_strict on").await;
    choose_synchronous_standby(lab).await;
    run_all(lab, &["kill s1", "kill s2"]).await;
    until(lab, "waiting >= 4").await;
    assert_holds_for(lab, "waiting >= 4", 5).await;
    assert_ne!(lab.psql("p", "SHOW synchronous_standby_names").await, "");

    lab.command("heal").await;
    until_writes(lab, 20).await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

async fn silently_cut_synchronous_standby_blocks_until_the_timeout(lab: &mut Harness) {
    lab.command("set wal_sender_timeout 20s").await;
    let [chosen, other] = choose_synchronous_standby(lab).await;
    lab.command(&format!("cut p {chosen}")).await;
    until(lab, "longest_wait >= 10s").await;
    assert_holds(lab, &format!("link({other}) = streaming"));

    until(lab, &format!("sync_state({other}) = sync")).await;
    until_writes(lab, 20).await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

async fn quorum_mode_loses_nothing(lab: &mut Harness) {
    lab.command("sync any 1 (s1, s2)").await;
    until(lab, "sync_state(s1) = quorum").await;
    until(lab, "sync_state(s2) = quorum").await;
    until_writes(lab, 40).await;
    assert_eq!(lab.psql("p", "SHOW synchronous_standby_names").await, "ANY 1 (s1,s2)");

    lab.command("cut p | s1 s2").await;
    until(lab, "longest_wait >= 3s").await;
    run_all(lab, &["kill p", "lease skip"]).await;
    until_failed_over(lab).await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

/// A rule that is set by `ALTER SYSTEM` overrides Patroni's.
async fn write_lost_in_strict_mode_is_a_broken_guarantee(lab: &mut Harness) {
    lab.command("patroni set synchronous_mode_strict on").await;
    choose_synchronous_standby(lab).await;
    until_writes(lab, 20).await;

    run_all(lab, &["patroni freeze p", "cut p | s1 s2"]).await;
    lab.psql("p", "ALTER SYSTEM SET synchronous_standby_names = ''").await;
    lab.psql("p", "SELECT pg_reload_conf()").await;
    until_writes(lab, 40).await;
    run_all(lab, &["kill p", "lease skip"]).await;
    until_failed_over(lab).await;

    let (lost, verdict) = count_lost(lab).await;
    assert!(
        lost >= 30 && matches!(verdict, Verdict::Broken(_)),
        "{lost} {verdict:?}"
    );
    assert_eq!(lab.model().verification.as_ref().unwrap().other_cause, None);
}

/// s2 alone confirms some writes, and then leaves the quorum.
async fn loss_after_patroni_has_changed_the_rule_is_put_down_to_that(lab: &mut Harness) {
    run_all(lab, &["patroni set synchronous_mode_strict on", "sync any 1 (s1, s2)"]).await;
    until(lab, "sync_state(s1) = quorum").await;
    until(lab, "sync_state(s2) = quorum").await;
    until_writes(lab, 20).await;

    lab.command("cut p s1").await;
    until_writes(lab, 40).await;
    lab.command("kill s2").await;
    until(lab, "rule ~ (s1)").await;
    // Patroni changes the rule before its /sync key, and until then it wouldn't promote s1 without s2.
    let is_only_s1 = |model: LabModel| model.patroni.as_ref().unwrap().keys.sync_standbys == [name("s1")];
    lab.until_true("a /sync key without s2", is_only_s1).await;
    run_all(lab, &["kill p", "lease skip"]).await;
    until(lab, "primary = s1").await;

    lab.command("verify").await;
    let verification = lab.model().group.verification.as_ref().unwrap();
    let reason = verification.describe_guarantee();
    assert!(verification.lost_guaranteed >= 30, "{reason}");
    assert!(reason.contains("Patroni") && reason.contains("ANY 1 (s1)"), "{reason}");

    // Both have the lost writes, and both would be rewound.
    for node in ["p", "s2"] {
        let explanation = until_cause(lab, node, "killed").await.explanation;
        assert!(explanation.contains(&format!("`start {node}`")), "{explanation}");
    }
}

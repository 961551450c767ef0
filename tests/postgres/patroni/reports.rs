//! Reports from github.com/patroni/patroni/issues, by their numbers. The lab must show what was reported, and why.

use super::{
    assert_holds, assert_holds_for, count_lost_soundly, run_all, set_tag, shell, until, until_cause, until_writes,
};
use crate::support::harness::Harness;

on_both_versions! {
    issue_727_max_connections_in_a_file_has_no_effect: 1,
    issue_1195_short_outage_of_etcd_restarts_the_primary: 1,
    issue_1539_system_id_mismatch: 1,
    issue_1699_no_switchover_if_all_standbys_are_nosync: 1,
    issue_2222_synchronous_standby_with_nofailover: 1,
}

async fn issue_727_max_connections_in_a_file_has_no_effect(lab: &mut Harness) {
    shell(
        lab,
        "s1",
        "echo 'max_connections = 300' >> $PGDATA/postgresql.base.conf",
    )
    .await;
    lab.command("restart s1").await;
    lab.until_psql("s1", "SHOW max_connections", "150").await;

    shell(lab, "s1", "patronictl edit-config -q --force -p max_connections=300").await;
    until(lab, "pending_restart(s1) = yes").await;
    lab.command("restart s1").await;
    lab.until_psql("s1", "SHOW max_connections", "300").await;
}

async fn issue_1195_short_outage_of_etcd_restarts_the_primary(lab: &mut Harness) {
    lab.command("etcd kill all").await;
    until(lab, "patroni_log(p) ~ DCS is not accessible").await;
    until(lab, "role(p) = standby").await;
    lab.command("etcd start all").await;
    until(lab, "role(p) = primary").await;
    until_writes(lab, 20).await;
    assert_holds(lab, "timeline(p) = 2");
    assert_eq!(count_lost_soundly(lab).await, 0);
}

async fn issue_1539_system_id_mismatch(lab: &mut Harness) {
    lab.command("stop s2").await;
    shell(lab, "s2", "rm -r $PGDATA && initdb --no-sync").await;
    // Patroni may answer once before it exits.
    let _ = lab.try_command("start s2").await;
    until(lab, "patroni(s2) = down").await;
    let diagnosis = until_cause(lab, "s2", "patroni-other-cluster").await;
    assert!(diagnosis.evidence.concat().contains("belongs to a different cluster"));

    for line in &diagnosis.fix {
        shell(lab, "s2", &line.script).await;
    }
    lab.command(&diagnosis.lab_command.unwrap().to_string()).await;
    until(lab, "streaming = 2").await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

async fn issue_1699_no_switchover_if_all_standbys_are_nosync(lab: &mut Harness) {
    set_tag(lab, "s1", "nosync").await;
    set_tag(lab, "s2", "nosync").await;
    lab.command("patroni set synchronous_mode on").await;
    let failure = lab.try_command("switchover s1").await.unwrap_err();
    assert!(failure.contains("does not match with sync_standby"), "{failure}");

    run_all(lab, &["patroni set synchronous_mode off", "switchover s1"]).await;
    assert_holds(lab, "primary = s1");
}

async fn issue_2222_synchronous_standby_with_nofailover(lab: &mut Harness) {
    set_tag(lab, "s1", "nofailover").await;
    set_tag(lab, "s2", "nosync").await;
    lab.command("sync first 1 (s1, s2)").await;
    until(lab, "sync_state(s1) = sync").await;
    lab.command("refuse p s2").await;
    until_writes(lab, 40).await;

    run_all(lab, &["kill p", "lease skip", "heal p s2"]).await;
    until_cause(lab, "s1", "patroni-nofailover").await;
    let diagnosis = until_cause(lab, "s2", "patroni-not-synchronous").await;
    assert!(
        !diagnosis.explanation.contains("--candidate s2"),
        "s1 has more: {diagnosis:?}"
    );
    assert_holds_for(lab, "leader = none", 3).await;

    lab.command("start p").await;
    until_writes(lab, 20).await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

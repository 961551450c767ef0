//! Mistakes in the shell under Patroni: the lab says why a node is broken, and what it shows repairs that.

use std::time::Instant;

use replab_cluster::command::Command;
use replab_cluster::journal::EntryKind;
use replab_control::diagnosis::explanation::Diagnosis;
use replab_data::tone::Tone;
use replab_lab::LabModel;

use super::{
    assert_holds, assert_holds_for, count_lost_soundly, run_all, set_tag, shell, until, until_cause, until_failed_over,
    until_writes,
};
use crate::support::harness::{DEADLINE, Harness, name};
use crate::support::journal::HasJournal as _;

on_both_versions! {
    standby_that_is_promoted_during_a_pause_is_the_second_primary: 1,
    second_primary_that_gets_the_key_is_the_primary: 1,
    server_that_is_stopped_during_a_pause_stays_down: 1,
    alter_system_overrides_the_rule_but_not_the_command_line: 1,
    bad_parameter_is_fixed_in_etcd: 1,
    slow_link_to_etcd_is_named: 1,
    error_that_ends_patroni_is_quoted: 1,
    wrong_address_of_etcd_is_no_healthy_node: 1,
    silent_api_is_no_healthy_node: 1,
    hung_patroni_is_replaced_once_its_server_is_down: 1,
    other_scope_is_named: 1,
    missing_hba_line_leads_to_patronis_configuration: 1,
    fix_for_a_diverged_leader_saves_its_stranded_writes: 1,
    stopped_synchronous_standby_is_offered_first: 1,
    stopped_member_of_a_quorum_is_offered_first: 1,
    loss_after_a_manual_failover_is_put_down_to_that: 1,
    standby_outside_the_quorum_wins_only_a_manual_failover: 1,
    failing_copy_is_quoted: 1,
    wrong_password_leads_to_patronis_file: 1,
    changed_limit_waits_for_a_restart: 1,
    empty_data_directories_are_named: 1,
    slot_that_patroni_has_dropped_is_named: 1,
    safeguards_that_are_missing_are_warnings: 1,
    deleted_keys_are_no_change_of_settings: 1,
}

/// Waits for a problem of this node whose explanation has these words.
async fn until_explained(lab: &mut Harness, node: &str, words: &str) -> Diagnosis {
    let find = |lab: &replab_lab::Lab| {
        let status = lab
            .status()
            .nodes
            .into_iter()
            .find(|status| status.name.as_str() == node)?;
        status
            .problems
            .into_iter()
            .find(|problem| problem.explanation.contains(words))
    };
    lab.until_lab(words, find).await
}

/// Types a fix for a node. All nodes must then work, also after a restart of that one.
async fn type_fix(lab: &mut Harness, node: &str, diagnosis: &Diagnosis) {
    assert!(!diagnosis.fix.is_empty(), "{diagnosis:?}");
    for line in &diagnosis.fix {
        shell(lab, line.node.as_str(), &line.script).await;
    }
    until_all_healthy(lab).await;

    let is_running = |model: LabModel| {
        model.patroni.as_ref().unwrap().member(&name(node)).unwrap().belief() == "replica"
            || model.patroni.as_ref().unwrap().passes_primary_check(&name(node))
    };
    lab.until_true("Patroni to see it run", is_running).await;
    restart_when_patroni_is_idle(lab, node).await;
    until_writes(lab, 20).await;
    until(lab, "streaming = 2").await;
    until_all_healthy(lab).await;
}

/// After `reinit`, a server already streams while its Patroni is still busy. Only Patroni's refusal shows that.
async fn restart_when_patroni_is_idle(lab: &mut Harness, node: &str) {
    let end = Instant::now() + DEADLINE;
    while let Err(why) = lab.try_command(&format!("restart {node}")).await {
        let is_busy = why.contains("already in progress");
        assert!(is_busy && Instant::now() < end, "{why}\n{}", lab.journal());
    }
}

async fn pause(lab: &mut Harness) {
    shell(lab, "p", "patronictl pause --wait").await;
}

/// Promotes s2 while its Patroni is down. One that sees the promotion half done may demote s2 despite the pause.
async fn promote_during_a_pause(lab: &mut Harness) {
    pause(lab).await;
    lab.command("patroni kill s2").await;
    shell(lab, "s2", "pg_ctl promote").await;
    lab.command("patroni start s2").await;
}

async fn standby_that_is_promoted_during_a_pause_is_the_second_primary(lab: &mut Harness) {
    promote_during_a_pause(lab).await;
    let diagnosis = until_explained(lab, "s2", "The cluster is paused").await;
    assert_holds_for(lab, "primary = p", 2).await;

    type_fix(lab, "s2", &diagnosis).await;
    until(lab, "role(s2) = standby").await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

async fn second_primary_that_gets_the_key_is_the_primary(lab: &mut Harness) {
    promote_during_a_pause(lab).await;
    until(lab, "primaries = 2").await;
    lab.command("stop p").await;
    until(lab, "leader = s2").await;
    until(lab, "clients_at = s2").await;
    assert_holds(lab, "primary = s2");
}

async fn server_that_is_stopped_during_a_pause_stays_down(lab: &mut Harness) {
    pause(lab).await;
    shell(lab, "s1", "pg_ctl stop").await;
    let diagnosis = until_explained(lab, "s1", "The cluster is paused").await;
    let _ = lab.try_command("heal").await;
    lab.assert_entry(EntryKind::NotHealed, Tone::Warn);

    type_fix(lab, "s1", &diagnosis).await;
    until(lab, "streaming = 2").await;
    lab.command("kill s1").await;
    until_cause(lab, "s1", "killed").await;
}

async fn alter_system_overrides_the_rule_but_not_the_command_line(lab: &mut Harness) {
    for statement in [
        "ALTER SYSTEM SET max_connections = 300",
        "ALTER SYSTEM SET synchronous_standby_names = 'nobody'",
        "SELECT pg_reload_conf()",
    ] {
        lab.psql("p", statement).await;
    }
    let diagnosis = until_explained(lab, "p", "didn't choose that rule").await;
    type_fix(lab, "p", &diagnosis).await;
    until_writes(lab, 20).await;

    lab.command("files p").await;
    let shown = serde_json::to_string(&lab.session.lab).unwrap();
    assert!(shown.contains("overridden by the command line"));
}

async fn bad_parameter_is_fixed_in_etcd(lab: &mut Harness) {
    shell(
        lab,
        "p",
        "patronictl edit-config -q --force -p shared_preload_libraries=nope",
    )
    .await;
    until(lab, "pending_restart(s2) = yes").await;
    run_all(lab, &["stop s2", "start s2"]).await;
    let diagnosis = until_explained(lab, "s2", "patronictl edit-config -p NAME=").await;
    assert!(diagnosis.fix.is_empty());
    assert!(shell(lab, "s2", &diagnosis.inspect[0].script).await.contains("nope"));

    shell(
        lab,
        "p",
        "patronictl edit-config -q --force -p shared_preload_libraries=",
    )
    .await;
    until(lab, "streaming = 2").await;
}

async fn slow_link_to_etcd_is_named(lab: &mut Harness) {
    lab.command("slow p etcd 2s").await;
    until(lab, "role(p) = standby").await;
    let diagnosis = until_cause(lab, "p", "link-fault").await;
    assert_eq!(diagnosis.lab_command, Some("heal".parse().unwrap()));
}

/// Applies a script of `sed` to the file that s2 had at first.
async fn edit_file(lab: &mut Harness, script: &str) {
    let edit = format!("[ -e first.yml ] || cp patroni.yml first.yml; sed '{script}' first.yml > patroni.yml");
    shell(lab, "s2", &edit).await;
}

async fn until_all_healthy(lab: &mut Harness) {
    lab.until_lab("all nodes to be healthy", |lab| lab.status().healthy.then_some(()))
        .await;
}

async fn error_that_ends_patroni_is_quoted(lab: &mut Harness) {
    lab.command("stop s2").await;
    for (script, error, explanation) in [
        ("s/^  nosync/ nosync/", "line 7", "not valid YAML"),
        ("s/^etcd3/etdc3/", "distributed configuration store", "no etcd3 section"),
        ("s/^name: .*/name: s1/", "a node named 's1'", "another member"),
        ("s/^  password: ./&x/", "authentication failed", "password for etcd"),
        ("s/data_dir/datadir/", "KeyError: 'data_dir'", "with this error"),
    ] {
        edit_file(lab, script).await;
        let why = lab.try_command("start s2").await.unwrap_err();
        assert!(why.contains(error), "{why}");

        let diagnosis = until_explained(lab, "s2", explanation).await;
        assert!(diagnosis.evidence.concat().contains(error), "{diagnosis:?}");
        shell(lab, "s2", &diagnosis.inspect[0].script).await;
    }

    edit_file(lab, "").await;
    lab.command("start s2").await;
    until_all_healthy(lab).await;
    lab.command("kill s2").await;
    until_cause(lab, "s2", "killed").await;
}

async fn wrong_address_of_etcd_is_no_healthy_node(lab: &mut Harness) {
    edit_file(lab, "s/hosts: .*/hosts: 127.0.0.1:1/").await;
    run_all(lab, &["patroni kill s2", "patroni start s2"]).await;
    let diagnosis = until_explained(lab, "s2", "Compare the addresses").await;
    assert!(diagnosis.evidence.concat().contains("waiting on etcd"), "{diagnosis:?}");
    assert!(
        lab.model()
            .badges()
            .iter()
            .any(|badge| badge.summary == diagnosis.summary)
    );
    assert!(shell(lab, "s2", &diagnosis.inspect[0].script).await.contains(":1\n"));
}

async fn signal_patroni(lab: &mut Harness, node: &str, signal: &str) {
    shell(lab, node, &format!("pkill -{signal} -f \"python.* $HOME/patroni.yml\"")).await;
}

async fn silent_api_is_no_healthy_node(lab: &mut Harness) {
    signal_patroni(lab, "s2", "STOP").await;
    let diagnosis = until_explained(lab, "s2", "its REST API isn't responding").await;
    assert!(
        lab.model()
            .badges()
            .iter()
            .any(|badge| badge.summary == diagnosis.summary)
    );
    shell(lab, "s2", &diagnosis.inspect[0].script).await;
    lab.try_command("switchover s2").await.unwrap_err();

    signal_patroni(lab, "s2", "CONT").await;
    until_all_healthy(lab).await;
}

async fn hung_patroni_is_replaced_once_its_server_is_down(lab: &mut Harness) {
    signal_patroni(lab, "s2", "STOP").await;
    lab.command("postgres kill s2").await;
    for step in ["patroni kill s2", "start s2"] {
        let advice: Command = step.parse().unwrap();
        lab.until_true(step, |model| model.advice().contains(&advice)).await;
        lab.command(step).await;
    }

    until(lab, "streaming = 2").await;
    until_all_healthy(lab).await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

async fn other_scope_is_named(lab: &mut Harness) {
    edit_file(lab, "s/^scope: lab/scope: lob/").await;
    run_all(lab, &["stop s2", "start s2"]).await;
    until(lab, "primaries = 2").await;
    let diagnosis = until_cause(lab, "s2", "patroni-other-scope").await;
    assert!(shell(lab, "s2", &diagnosis.inspect[0].script).await.contains("lob"));

    edit_file(lab, "").await;
    run_all(lab, &["stop s2", "start s2"]).await;
    until_all_healthy(lab).await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

async fn missing_hba_line_leads_to_patronis_configuration(lab: &mut Harness) {
    let lines = "local all all scram-sha-256, host all all all scram-sha-256";
    let set_lines = |lines: &str| format!("patronictl edit-config -q --force -s 'postgresql.pg_hba=[{lines}]'");
    shell(lab, "p", &set_lines(lines)).await;
    let is_loaded = "SELECT count(*) = 0 FROM pg_hba_file_rules WHERE 'replication' = ANY (database)";
    lab.until_psql("p", is_loaded, "t").await;
    lab.command("restart p").await;

    let diagnosis = until_cause(lab, "s2", "hba-no-entry").await;
    assert!(diagnosis.fix.is_empty(), "{diagnosis:?}");
    assert!(shell(lab, "s2", &diagnosis.inspect[0].script).await.contains("pg_hba"));

    shell(
        lab,
        "p",
        &set_lines(&format!("{lines}, host replication all all scram-sha-256")),
    )
    .await;
    until(lab, "streaming = 2").await;
}

async fn fix_for_a_diverged_leader_saves_its_stranded_writes(lab: &mut Harness) {
    shell(
        lab,
        "p",
        "patronictl edit-config -q --force -s postgresql.use_pg_rewind=false",
    )
    .await;
    lab.command("refuse p | s1 s2").await;
    until_writes(lab, 40).await;
    lab.psql("p", "CREATE TABLE public.stranded AS SELECT 'only on p' AS note")
        .await;
    // A commit that is in flight when p dies is in its WAL, but doesn't count as stranded.
    lab.command("pause").await;
    until(lab, "pending = 0").await;
    run_all(lab, &["kill p", "resume", "lease skip"]).await;
    until_failed_over(lab).await;
    run_all(lab, &["heal p s1", "heal p s2", "start p"]).await;
    until(lab, "role(p) = standby").await;

    lab.command("verify").await;
    let stranded = lab.model().verification.as_ref().unwrap().stranded;
    assert!(stranded >= 30, "{stranded}");
    let lost = lab.model().lost_transactions().unwrap();
    assert_eq!((lost.transactions, lost.rows()), (1, 1), "{lost:?}");
    let diagnosis = until_explained(lab, "p", "use_pg_rewind").await;
    assert!(
        diagnosis.explanation.contains(&format!(" {stranded} ")),
        "{diagnosis:?}"
    );

    type_fix(lab, "p", &diagnosis).await;
    until(lab, "streaming = 2").await;
    shell(lab, "p", "grep -r 'only on p' ~/dump-*").await;
}

/// Leaves s2 as the only running node. It lacks writes that p and s1 have.
async fn lose_the_leader_and_s1(lab: &mut Harness) {
    lab.command("refuse p s2").await;
    until_writes(lab, 40).await;
    run_all(lab, &["patroni kill p", "kill s1", "kill p", "lease skip", "heal p s2"]).await;
}

async fn make_s1_the_synchronous_standby(lab: &mut Harness) {
    set_tag(lab, "s2", "nosync").await;
    lab.command("sync first 1 (s1, s2)").await;
    let is_recorded = |model: LabModel| model.patroni.as_ref().unwrap().keys.sync_standbys == [name("s1")];
    lab.until_true("s1 to be the synchronous standby in etcd", is_recorded)
        .await;
}

async fn stopped_synchronous_standby_is_offered_first(lab: &mut Harness) {
    make_s1_the_synchronous_standby(lab).await;
    lose_the_leader_and_s1(lab).await;

    let diagnosis = until_cause(lab, "s2", "patroni-not-synchronous").await;
    assert_eq!(diagnosis.lab_command, Some("patroni start s1".parse().unwrap()));
    assert!(diagnosis.fix.is_empty(), "{diagnosis:?}");
    lab.command("patroni start s1").await;
    until(lab, "clients_at = s1").await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

async fn stopped_member_of_a_quorum_is_offered_first(lab: &mut Harness) {
    lab.command("sync any 1 (s1, s2)").await;
    let has_both = |model: LabModel| model.patroni.as_ref().unwrap().keys.sync_standbys.len() == 2;
    lab.until_true("both standbys to be in the quorum", has_both).await;
    // Patroni takes a standby out of the quorum as soon as it disconnects.
    run_all(lab, &["patroni kill p", "kill s1", "kill p", "lease skip"]).await;

    let diagnosis = until_cause(lab, "s2", "patroni-no-quorum").await;
    lab.command(&diagnosis.lab_command.unwrap().to_string()).await;
    until_failed_over(lab).await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

async fn loss_after_a_manual_failover_is_put_down_to_that(lab: &mut Harness) {
    make_s1_the_synchronous_standby(lab).await;
    lose_the_leader_and_s1(lab).await;
    until_cause(lab, "s2", "patroni-not-synchronous").await;
    shell(lab, "s2", "patronictl failover --candidate s2 --force").await;
    until(lab, "clients_at = s2").await;

    assert!(count_lost_soundly(lab).await >= 30);
    assert_eq!(lab.model().verification.as_ref().unwrap().uncovered.len(), 1);
}

async fn standby_outside_the_quorum_wins_only_a_manual_failover(lab: &mut Harness) {
    set_tag(lab, "s2", "nosync").await;
    lab.command("sync any 1 (s1, s2)").await;
    let is_recorded = |model: LabModel| model.patroni.as_ref().unwrap().keys.sync_standbys == [name("s1")];
    lab.until_true("s1 to be the quorum in etcd", is_recorded).await;

    lab.command("refuse p s2").await;
    until_writes(lab, 40).await;
    run_all(lab, &["patroni kill p", "kill s1"]).await;
    until_cause(lab, "p", "no-candidate").await;

    run_all(lab, &["kill p", "lease skip", "heal p s2"]).await;
    until_cause(lab, "s2", "patroni-not-synchronous").await;
    shell(lab, "s2", "patronictl failover --candidate s2 --force").await;
    until(lab, "clients_at = s2").await;
    assert!(count_lost_soundly(lab).await >= 30);
}

async fn wrong_password_leads_to_patronis_file(lab: &mut Harness) {
    edit_file(lab, "/replication: {/s/password: ./&x/").await;
    run_all(lab, &["stop s2", "start s2"]).await;
    let diagnosis = until_explained(lab, "s2", "patroni.yml").await;
    assert!(diagnosis.fix.is_empty(), "{diagnosis:?}");
    shell(lab, "s2", &diagnosis.inspect[0].script).await;

    edit_file(lab, "").await;
    shell(lab, "s2", "patronictl reload lab s2 --force").await;
    until(lab, "streaming = 2").await;
}

async fn changed_limit_waits_for_a_restart(lab: &mut Harness) {
    shell(lab, "p", "patronictl edit-config -q --force -p max_connections=300").await;
    let diagnosis = until_cause(lab, "s1", "pending-restart").await;
    assert!(
        matches!(&diagnosis.evidence[..], [only] if only.contains("max_connections")),
        "{diagnosis:?}"
    );
}

async fn failing_copy_is_quoted(lab: &mut Harness) {
    lab.command("stop s2").await;
    edit_file(lab, "/replication: {/s/password: ./&x/").await;
    shell(lab, "s2", "rm -r $PGDATA").await;
    lab.command("patroni start s2").await;

    let diagnosis = until_cause(lab, "s2", "patroni-copy-fails").await;
    assert!(
        diagnosis.evidence.concat().contains("password authentication failed"),
        "{diagnosis:?}"
    );
    shell(lab, "s2", &diagnosis.inspect[0].script).await;
}

async fn empty_data_directories_are_named(lab: &mut Harness) {
    run_all(lab, &["kill s1", "kill s2", "stop p"]).await;
    shell(lab, "p", "rm -r $PGDATA/*").await;
    lab.command("patroni start p").await;

    let diagnosis = until_cause(lab, "p", "patroni-no-data").await;
    assert!(diagnosis.fix.is_empty(), "{diagnosis:?}");
    assert!(
        shell(lab, "p", &diagnosis.inspect[0].script)
            .await
            .contains("initialize")
    );
}

async fn slot_that_patroni_has_dropped_is_named(lab: &mut Harness) {
    shell(
        lab,
        "p",
        "patronictl edit-config -q --force -s member_slots_ttl=3s -p wal_keep_size=16MB",
    )
    .await;
    lab.command("stop s2").await;
    lab.until_mentioned("slot 's2' for absent cluster member").await;
    lab.until_psql(
        "p",
        "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 's2'",
        "0",
    )
    .await;
    let write = "for n in $(seq 24); do echo \"CREATE TABLE t$n (); SELECT pg_switch_wal();\"; done | psql -q";
    shell(lab, "p", &format!("{write} && psql -c CHECKPOINT -c CHECKPOINT")).await;
    lab.command("start s2").await;

    let diagnosis = until_cause(lab, "s2", "wal-removed").await;
    assert!(diagnosis.explanation.contains("member_slots_ttl") && !diagnosis.explanation.contains("rewind"));
    type_fix(lab, "s2", &diagnosis).await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

async fn safeguards_that_are_missing_are_warnings(lab: &mut Harness) {
    let until_no_findings = async |lab: &mut Harness| {
        lab.until_true("no findings", |model| model.findings().is_empty()).await;
    };
    let reload = "pkill -HUP -f \"^[^ ]*python.* $HOME/patroni.yml\"";
    let p_api_port = shell(lab, "s2", "echo $P_API_PORT").await;
    let other_address = format!("/^restapi/,/^$/s/connect_address:.*/connect_address: 127.0.0.1:{p_api_port}/");
    let absent_device = "s/mode: .off./mode: required/; s|  device: .*|  device: /absent/pipe|";

    for (script, cause) in [
        (other_address.as_str(), "patroni-address"),
        (absent_device, "patroni-watchdog"),
    ] {
        until_no_findings(lab).await;
        edit_file(lab, script).await;
        shell(lab, "s2", reload).await;
        let diagnosis = until_cause(lab, "s2", cause).await;
        assert!(lab.session.lab.status().healthy);
        shell(lab, "s2", &diagnosis.inspect[0].script).await;

        lab.try_command("switchover s2").await.unwrap_err();
        lab.assert_mentions_in(&EntryKind::RiskyRoleChange, &diagnosis.explanation);
        edit_file(lab, "").await;
        shell(lab, "s2", reload).await;
    }

    until_no_findings(lab).await;
    pause(lab).await;
    let diagnosis = until_cause(lab, "p", "patroni-paused").await;
    type_fix(lab, "s1", &diagnosis).await;
    until_no_findings(lab).await;

    set_tag(lab, "s1", "nosync").await;
    set_tag(lab, "s2", "nosync").await;
    lab.command("shell p patronictl edit-config -q --force -s synchronous_mode=true")
        .await;
    lab.until_true("the nosync tags", |model| {
        model.findings().iter().any(|finding| {
            let diagnosis = model.diagnose(finding);
            diagnosis.cause.word() == "no-candidate" && diagnosis.explanation.contains("nosync")
        })
    })
    .await;
    lab.command("patroni set synchronous_mode off").await;
    until_no_findings(lab).await;

    set_tag(lab, "s1", "nofailover").await;
    set_tag(lab, "s2", "nofailover").await;
    until_cause(lab, "p", "no-candidate").await;
}

async fn deleted_keys_are_no_change_of_settings(lab: &mut Harness) {
    run_all(lab, &["patroni set synchronous_mode on", "patroni pause"]).await;
    let changes = lab.count(&EntryKind::PatroniConfig);

    // Patroni may restore the keys between two of the lab's polls.
    let is_restored = "until etcdctl get /service/lab/config | grep -q 'pause.: *true'; do sleep 0.1; done";
    for _ in 0..3 {
        shell(
            lab,
            "p",
            &format!("etcdctl del --prefix /service/lab/ && timeout 30 sh -c \"{is_restored}\""),
        )
        .await;
        until(lab, "leader = p").await;
    }
    assert_eq!(lab.count(&EntryKind::PatroniConfig), changes, "{}", lab.journal());
}

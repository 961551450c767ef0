//! The lab's commands under Patroni, and who may use Patroni's API and etcd.

use replab_cluster::command::Command;
use replab_control::commands::by_hand::by_hand;
use replab_data::patroni::{Service, ServiceState};

use super::{assert_holds, count_lost_soundly, run_all, shell, until, until_writes};
use crate::support::harness::{Harness, name};

on_both_versions! {
    settings_go_through_patroni: 1,
    commands_that_would_fight_patroni_are_refused: 1,
    shown_patronictl_lines_work: 1,
    changes_need_the_labs_secret: 1,
    nodes_are_stopped_restarted_and_reset: 3,
    heal_starts_patroni_and_etcd_together: 1,
    killed_patroni_stays_down_when_its_node_is_thawed: 1,
}

async fn settings_go_through_patroni(lab: &mut Harness) {
    lab.command("set work_mem 7MB").await;
    for node in ["p", "s1", "s2"] {
        assert_eq!(lab.psql(node, "SHOW work_mem").await, "7MB");
    }
    assert!(
        shell(lab, "s2", "patronictl show-config")
            .await
            .contains("work_mem: 7MB")
    );

    lab.command("set work_mem default").await;
    assert_eq!(lab.psql("s1", "SHOW work_mem").await, "4MB");
    let failure = lab.try_command("set work_mem nonsense").await.unwrap_err();
    assert!(failure.contains("reverted the change"), "{failure}");
    assert!(!shell(lab, "s2", "patronictl show-config").await.contains("work_mem"));

    run_all(lab, &["sync first 2 (s1, s2)", "sync off"]).await;
    assert_eq!(lab.psql("p", "SHOW synchronous_standby_names").await, "");
}

async fn commands_that_would_fight_patroni_are_refused(lab: &mut Harness) {
    for command in ["failover", "follow s1 s2", "auto-failover on", "set work_mem 7MB on s1"] {
        let refusal = lab.try_command(command).await.unwrap_err();
        assert!(refusal.contains("type `patronictl "), "{command}: {refusal}");
    }

    let refusal = lab.try_command("promote s1").await.unwrap_err();
    shell(lab, "s2", refusal.split('`').nth(1).unwrap()).await;
    until(lab, "clients_at = s1").await;
    until(lab, "streaming = 2").await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

/// Types the `patronictl` line that the lab shows for a command.
async fn type_shown_line(lab: &mut Harness, command: &str) {
    let command: Command = command.parse().unwrap();
    for line in by_hand(&command, lab.model().state()).unwrap().lines {
        shell(lab, line.node.as_str(), &line.script).await;
    }
}

async fn shown_patronictl_lines_work(lab: &mut Harness) {
    // From docs/reference/patroni.md.
    let list = shell(lab, "p", "patronictl list | cut -c-73").await;
    assert!(list.contains("| Leader") && list.contains("| Lag"), "{list}");

    for (command, query, value) in [
        ("set work_mem 7MB", "SHOW work_mem", "7MB"),
        ("set DateStyle 'SQL, DMY'", "SHOW DateStyle", "SQL, DMY"),
        ("set work_mem default", "SHOW work_mem", "4MB"),
        ("sync any 1 (s1, s2)", "SHOW synchronous_standby_names", "ANY 1 (s1,s2)"),
        ("sync first 2 (s1, s2)", "SHOW synchronous_standby_names", "2 (s1,s2)"),
        ("sync off", "SHOW synchronous_standby_names", ""),
    ] {
        type_shown_line(lab, command).await;
        lab.until_psql("p", query, value).await;
    }

    for (command, setting, is_set) in [
        ("patroni set ttl 25", "ttl: 25", true),
        ("patroni pause", "pause: true", true),
        ("patroni resume", "pause: true", false),
    ] {
        type_shown_line(lab, command).await;
        let config = shell(lab, "p", "patronictl show-config").await;
        assert_eq!(config.contains(setting), is_set, "{command}: {config}");
    }

    let started = lab.psql("s1", "SELECT pg_postmaster_start_time()").await;
    type_shown_line(lab, "restart s1").await;
    let is_restarted = format!("SELECT pg_postmaster_start_time() > '{started}'");
    lab.until_psql("s1", &is_restarted, "t").await;

    shell(lab, "s2", "touch $PGDATA/mark").await;
    let refusal = lab.try_command("rejoin s2").await.unwrap_err();
    shell(lab, "s2", refusal.rsplit('`').nth(1).unwrap()).await;
    shell(
        lab,
        "s2",
        "timeout 60 sh -c 'while test -e $PGDATA/mark; do sleep 0.1; done'",
    )
    .await;
    until(lab, "streaming = 2").await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

async fn changes_need_the_labs_secret(lab: &mut Harness) {
    let write_key = "env -u ETCDCTL_USER etcdctl put /service/lab/config {}";
    let refusal = lab.try_shell("p", write_key).await.unwrap_err();
    assert!(refusal.contains("user name is empty"), "{refusal}");

    for port in ["P_API_PORT", "S1_API_PORT"] {
        let request = r"PATCH /config HTTP/1.0\r\nContent-Length: 2\r\n\r\n{}";
        let script = format!(r#"bash -c 'exec 3<>/dev/tcp/127.0.0.1/${port}; printf "{request}" >&3; head -1 <&3'"#);
        assert!(shell(lab, "p", &script).await.contains(" 401 "), "{port}");
    }

    let listening = shell(lab, "p", "grep ' listen:' ~/patroni.yml; etcdctl member list").await;
    assert!(listening.lines().all(|line| line.contains("127.0.0.1:")), "{listening}");
    let secret = lab.session.context.passwords.control.reveal().to_owned();
    assert!(!serde_json::to_string(&lab.session.lab).unwrap().contains(&secret));
}

async fn nodes_are_stopped_restarted_and_reset(lab: &mut Harness) {
    run_all(lab, &["restart s1", "freeze s2", "thaw s2"]).await;
    // The freeze was too short for the observer to miss an answer.
    let patroni = lab.model().group.patroni.as_ref().unwrap();
    assert!(
        patroni.members.iter().all(|member| member.status.is_some()),
        "{patroni:#?}"
    );

    lab.command("stop p").await;
    until(lab, "clients_at != p").await;
    lab.command("start p").await;
    until(lab, "streaming = 2").await;
    assert_eq!(count_lost_soundly(lab).await, 0);

    run_all(lab, &["patroni pause", "etcd freeze 2", "reset"]).await;
    assert_holds(lab, "leader = p");
    assert_holds(lab, "faults = 0");
    assert!(!shell(lab, "p", "patronictl show-config").await.contains("pause"));
}

async fn heal_starts_patroni_and_etcd_together(lab: &mut Harness) {
    run_all(lab, &["kill s1", "kill s2", "kill p", "etcd kill all", "heal"]).await;
    until(lab, "streaming = 2").await;
    until_writes(lab, 20).await;
    count_lost_soundly(lab).await;
}

async fn killed_patroni_stays_down_when_its_node_is_thawed(lab: &mut Harness) {
    let service = Service::Patroni(name("s1"));
    for command in ["patroni kill s1", "freeze s1", "thaw s1"] {
        lab.command(command).await;
        let patroni = lab.model().group.patroni.as_ref().unwrap();
        assert_eq!(patroni.state_of(&service), Some(ServiceState::Down), "{command}");
    }

    let start: Command = "patroni start s1".parse().unwrap();
    lab.until_true("the advice", |model| model.advice().contains(&start))
        .await;
    lab.command(&start.to_string()).await;

    // Only a working Patroni passes this on to its server.
    lab.command("set work_mem 7MB").await;
    lab.until_psql("s1", "SHOW work_mem", "7MB").await;
    until(lab, "streaming = 2").await;
    assert_eq!(count_lost_soundly(lab).await, 0);
}

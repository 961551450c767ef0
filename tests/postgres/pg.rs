//! The `pg` layer against real servers: samples, actions, passwords, and the table of docs/reference/facts.md that the classifier
//! rests on.

use std::time::Duration;

use replab_data::nodes::sample::{Role, Sample};
use replab_data::terms::Stream;
use replab_data::work::node_rows::NodeReading;
use replab_pg::conf::{self, Upstream};
use replab_pg::{ControlError, programs, sql};

use crate::support::pgserver::{Lab, START, TestServer, free_port, is_visible, latest_heartbeat, wait_for};

async fn streaming(primary: &TestServer, name: &str) -> Sample {
    wait_for("a streaming standby", async || {
        let sample = primary.control.sample().await.unwrap();
        sample
            .senders
            .iter()
            .any(|s| s.name == name && s.state == Stream::Streaming)
            .then_some(sample)
    })
    .await
}

#[lab_test]
async fn samples_of_a_primary_and_its_standby() {
    let Some(lab) = Lab::new() else { return };
    let p = lab.primary("p", &[]).await;
    let statements = lab.passwords.set_passwords_sql().unwrap();
    p.control
        .initialize_cluster(&statements, &lab.passwords, "12345678", &[])
        .await
        .unwrap();
    p.control.execute(&sql::create_slots(&["s1"])).await.unwrap();
    p.control.execute(&sql::create_slots(&["s1"])).await.unwrap();
    let s1 = lab.standby("s1", p.address.port()).await;
    let sample = streaming(&p, "s1").await;
    assert_eq!((sample.role, sample.timeline), (Role::Primary, 1));
    assert_eq!(sample.lab_marker.as_deref(), Some("12345678"));
    assert_eq!(sample.settings.synchronous_commit, "on", "not the lab's own `local`");
    assert_eq!(sample.settings.wal_sender_timeout_ms, 60_000);
    assert_eq!(sample.settings.wal_receiver_status_interval_ms, 10_000);
    assert_eq!(sample.slots.len(), 1);
    assert_eq!((sample.slots[0].name.as_str(), sample.slots[0].active), ("s1", false));
    assert!(sample.receiver.is_none() && sample.waiting.is_empty() && sample.replayed.is_none());
    p.control.write_heartbeat(0, 7).await.unwrap();
    let seen = wait_for("the beat", async || {
        latest_heartbeat(&s1.control).await.unwrap().filter(|b| *b == 7)
    })
    .await;
    assert_eq!(seen, 7);
    let there = s1.control.sample().await.unwrap();
    assert_eq!((there.role, there.timeline), (Role::Standby, 1));
    assert_eq!(there.system_identifier, sample.system_identifier);
    assert_eq!(
        there.receiver.as_ref().unwrap().sender,
        format!("127.0.0.1:{}", p.address.port())
    );
    assert!(there.replayed.unwrap() <= there.wal && there.replay_age_us.is_some());
    assert!(!there.replay_paused);
    let late = wait_for("the marker on the standby", async || {
        s1.control.sample().await.ok()?.lab_marker
    })
    .await;
    assert_eq!(late, "12345678");
    assert_eq!(
        s1.control.write_heartbeat(0, 8).await.unwrap_err().sqlstate(),
        Some("25006")
    );
    assert!(s1.control.execute(sql::NUDGE).await.is_ok());
    p.control.execute(&sql::drop_slot("s1")).await.unwrap();
    p.control.execute(&sql::drop_slot("s1")).await.unwrap();
}

/// PostgreSQL copies the states of all backends, and reads their wait events later. A transaction keeps the copy, and so
/// widens that gap.
#[lab_test]
async fn commit_that_begins_during_a_sample_does_not_get_the_age_of_an_earlier_statement() {
    let Some(lab) = Lab::new() else { return };
    let p = lab.primary("p", &[]).await;
    let client = p.fresh_control();
    client
        .execute("CREATE TABLE public.tea (); SET synchronous_commit = on")
        .await
        .unwrap();
    p.psql("ALTER SYSTEM SET synchronous_standby_names = 'absent'");
    p.psql("SELECT pg_reload_conf()");
    let has_rule = "SELECT 1 WHERE current_setting('synchronous_standby_names') <> ''";
    wait_for("the rule", async || {
        p.control.has_row(has_rule).await.unwrap().then_some(())
    })
    .await;

    p.control
        .execute("BEGIN; SELECT count(*) FROM pg_stat_activity")
        .await
        .unwrap();
    // The checkpointer switches the rule on a moment after the reload: until then a commit returns.
    let commits = async {
        loop {
            client.execute("INSERT INTO public.tea DEFAULT VALUES").await.unwrap();
        }
    };
    let samples = async {
        let waits = "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
        wait_for("a waiting commit", async || {
            p.control.has_row(waits).await.unwrap().then_some(())
        })
        .await;
        assert_eq!(p.control.sample().await.unwrap().waiting, []);

        p.control.execute("COMMIT").await.unwrap();
        let waiting = p.control.sample().await.unwrap().waiting;
        assert!(waiting.len() == 1 && waiting[0].query.contains("INSERT"), "{waiting:?}");
    };

    tokio::select! {
        () = commits => {}
        () = samples => {}
    }
}

#[lab_test]
async fn passwords_are_replaced_and_never_logged() {
    let Some(lab) = Lab::new() else { return };
    let p = lab
        .primary("p", &["log_statement=all", "log_min_messages=debug1"])
        .await;
    let s1 = lab.standby("s1", p.address.port()).await;
    streaming(&p, "s1").await;
    let stranger = replab_pg::Control::new(p.address, vec![lab.key.secret.clone()]);
    let refused = stranger.sample().await.unwrap_err();
    assert!(
        refused.is_wrong_password(),
        "the template's key opens no longer: {refused}"
    );
    wait_for("the new password on the standby", async || {
        let late = replab_pg::Control::new(s1.address, vec![lab.passwords.control.clone()]);
        late.sample().await.ok()
    })
    .await;

    for secret in [
        &lab.passwords.control,
        &lab.passwords.writer,
        &lab.passwords.replication,
        &lab.key.secret,
    ] {
        assert!(!p.log().contains(secret.reveal()) && !s1.log().contains(secret.reveal()));
    }
}

/// A standby's control connection may have logged in before the standby replayed the lab's password.
#[lab_test]
async fn unlogged_tables_are_listed_after_the_password_has_changed() {
    let Some(lab) = Lab::new() else { return };
    let p = lab.primary("p", &[]).await;
    p.psql("CREATE UNLOGGED TABLE public.basket (id int)");
    let control = replab_pg::Control::new(p.address, vec![lab.passwords.control.clone(), lab.key.secret.clone()]);

    let change = format!("ALTER ROLE CURRENT_USER PASSWORD '{}'", lab.key.secret.reveal());
    control.execute(&change).await.unwrap();
    assert_eq!(control.unlogged_tables().await.unwrap(), ["basket"]);
}

#[lab_test]
async fn promote_pause_and_settings() {
    let Some(lab) = Lab::new() else { return };
    let p = lab.primary("p", &[]).await;
    let s1 = lab.standby("s1", p.address.port()).await;
    streaming(&p, "s1").await;
    s1.control.execute(sql::REPLAY_PAUSE).await.unwrap();
    wait_for("the pause", async || {
        s1.control.sample().await.unwrap().replay_paused.then_some(())
    })
    .await;
    p.psql("insert into replab.writes(client, seq) values (1, 1), (1, 2), (1, 4), (2, 9)");
    assert!(!is_visible(&s1.control, 1, 1).await);
    s1.control.execute(sql::REPLAY_RESUME).await.unwrap();
    wait_for("the rows", async || is_visible(&s1.control, 2, 9).await.then_some(())).await;

    let NodeReading::Rows {
        present,
        system_identifier,
        ..
    } = s1.control.read_visible_writes().await.unwrap()
    else {
        panic!()
    };

    assert_eq!(
        (present[&1].as_slice(), present[&2].as_slice()),
        (&[(1, 2), (4, 4)][..], &[(9, 9)][..])
    );
    assert_eq!(system_identifier, p.control.sample().await.unwrap().system_identifier);
    p.control.alter_system("wal_sender_timeout", Some("3s")).await.unwrap();
    wait_for("the setting", async || {
        (p.control.sample().await.unwrap().settings.wal_sender_timeout_ms == 3_000).then_some(())
    })
    .await;
    let bad = p
        .control
        .alter_system("work_mem", Some("it's \\ wrong"))
        .await
        .unwrap_err();
    assert_eq!(bad.sqlstate(), Some("22023"), "{bad}");
    assert!(p.control.alter_system("work_mem; drop", None).await.is_err());
    s1.control.execute(sql::PROMOTE).await.unwrap();
    let sample = wait_for("the promotion", async || {
        s1.control.sample().await.ok().filter(|s| s.role == Role::Primary)
    })
    .await;
    assert_eq!(sample.timeline, 2);
    assert!(s1.control.wal_insert_lsn().await.unwrap() >= sample.wal);
}

#[lab_test]
async fn a_blocked_commit_shows_and_emptied_names_release_it() {
    let Some(lab) = Lab::new() else { return };
    let p = lab.primary("p", &[]).await;
    p.control.set_sync_standby_names("FIRST 1 (s1)").await.unwrap();

    // The checkpointer publishes the rule to backends; it has read this one once it runs a checkpoint.
    p.control.checkpoint().await.unwrap();
    let insert = "set synchronous_commit = on; insert into replab.writes(client, seq) values (1, 1)";
    let mut psql = p.program("psql");
    psql.args(["-X", "-q", "-h", "127.0.0.1", "-U", "replab", "-d", "lab", "-c", insert]);
    let mut blocked = psql.arg("-p").arg(p.address.port().to_string()).spawn().unwrap();
    let waiting = wait_for("a waiting commit", async || {
        p.control
            .sample()
            .await
            .ok()?
            .waiting
            .into_iter()
            .find(|w| w.age_us > 100_000)
    })
    .await;

    assert!(
        waiting.query.contains("insert into replab.writes") && waiting.application == "psql",
        "{waiting:?}"
    );
    assert!(!is_visible(&p.control, 1, 1).await);
    p.control.set_sync_standby_names("").await.unwrap();
    assert!(blocked.wait().unwrap().success());
    assert!(is_visible(&p.control, 1, 1).await);
}

#[lab_test]
async fn a_frozen_server_misses_the_deadline_and_a_dead_one_says_so() {
    let Some(lab) = Lab::new() else { return };
    let mut p = lab.primary("p", &[]).await;
    let backends: String =
        p.psql("select string_agg(pid::text, ' ') from pg_stat_activity where application_name = 'replab control'");
    for pid in backends.split(' ') {
        let pid = rustix::process::Pid::from_raw(pid.parse().unwrap()).unwrap();
        rustix::process::kill_process(pid, rustix::process::Signal::STOP).unwrap();
    }

    let error = p.control.sample().await.unwrap_err();
    assert!(matches!(error, ControlError::Timeout(_)), "{error}");
    p.control
        .sample()
        .await
        .expect("a new connection, though the old one hangs");
    for pid in backends.split(' ') {
        let pid = rustix::process::Pid::from_raw(pid.parse().unwrap()).unwrap();
        rustix::process::kill_process(pid, rustix::process::Signal::CONT).unwrap();
    }

    p.kill();
    let error = wait_for("the loss", async || p.control.sample().await.err()).await;
    let text = error.sqlstate() == Some("57P01"); // "unexpected postmaster exit"
    assert!(
        text || matches!(error, ControlError::Lost(_) | ControlError::Connect(..)),
        "{error}"
    );
    let error = p.control.sample().await.unwrap_err();
    assert!(matches!(error, ControlError::Connect(..)), "{error}");
}

#[lab_test(extended)]
async fn base_backup_and_rewind_and_a_fresh_server() {
    let Some(lab) = Lab::new() else { return };
    let mut p = lab.primary("p", &[]).await;
    p.control.execute(&sql::create_slots(&["s2"])).await.unwrap();
    let from = Upstream {
        host: "127.0.0.1".to_owned(),
        port: p.address.port(),
        slot: Some("s2".to_owned()),
    };
    let passfile = |node: &str| lab_passfile(&lab, node);
    let files = |node: &str, from: &Upstream| {
        conf::standby_files(&node.parse().unwrap(), from, &passfile(node), &lab.passwords, &[], &[])
    };
    let private = conf::passfile(&lab.passwords.replication);
    lab.fill("s2", &programs::base_backup_job(&from), &[private], &files("s2", &from));
    let s2 = lab.launch("s2");
    s2.control.wait_until_ready(START).await.unwrap();
    streaming(&p, "s2").await;

    // The old primary continues writing after the promotion, stops, and is rewound.
    s2.control.execute(sql::PROMOTE).await.unwrap();
    wait_for("promotion", async || {
        (s2.control.sample().await.unwrap().role == Role::Primary).then_some(())
    })
    .await;
    p.psql("insert into replab.writes(client, seq) values (1, 1)");
    p.stop();
    s2.psql("insert into replab.writes(client, seq) values (1, 2)");
    s2.control.checkpoint().await.unwrap();
    let source = Upstream {
        host: "127.0.0.1".to_owned(),
        port: s2.address.port(),
        slot: None,
    };
    let reported = lab.job("p", &programs::rewind_job(&source));
    assert!(reported.contains("Done!"), "{reported}");
    lab.fill("p", &noop(), &[], &files("p", &source));
    let p = lab.launch("p");
    p.control.wait_until_ready(START).await.unwrap();
    streaming(&s2, "p").await;
    wait_for("the row", async || {
        (p.psql("select seq from replab.writes") == "2").then_some(())
    })
    .await;
    let key = &lab.key;
    let fresh = conf::files_after_initdb(&"x".parse().unwrap(), &lab.passwords, &[], &[]);
    lab.fill(
        "x",
        &programs::initdb_job(key),
        &[programs::superuser_password_file(&lab.passwords).unwrap()],
        &fresh,
    );
    let x = lab.launch("x");
    x.control.wait_until_ready(START).await.unwrap();
    let sample = x.control.sample().await.unwrap();
    assert_eq!((sample.role, sample.lab_marker), (Role::Primary, None));
    assert_ne!(
        sample.system_identifier,
        p.control.sample().await.unwrap().system_identifier
    );
    // The heartbeat is refused once, and then waits until its table exists.
    let refusal = x.control.write_heartbeat(0, 1).await.unwrap_err();
    assert_eq!(refusal.sqlstate(), Some("42P01"));
    assert_eq!(x.control.has_row(sql::ACCEPTS_HEARTBEAT).await, Ok(false));
}

fn lab_passfile(lab: &Lab, node: &str) -> String {
    lab.private(node, conf::PASSFILE)
}

/// A job that does nothing to the directories.
fn noop() -> replab_runtime::NodeJob {
    replab_runtime::NodeJob {
        program: "pg_config".to_owned(),
        args: Vec::new(),
        limit: Duration::from_secs(1),
        ..replab_runtime::NodeJob::default()
    }
}

/// docs/reference/facts.md: what is on the command line wins, and neither ALTER SYSTEM nor the reload says a word.
#[lab_test]
async fn a_rule_on_the_command_line_beats_alter_system() {
    let Some(lab) = Lab::new() else { return };
    let mut p = lab.primary("p", &[]).await;
    p.stop();
    drop(p);
    let p = lab.launch_with("p", free_port(), &["synchronous_standby_names=FIRST 1 (s1)"]);
    p.control.wait_until_ready(START).await.unwrap();
    p.control.set_sync_standby_names("FIRST 1 (s2)").await.unwrap();

    // What is changed after it is in force: so the rule has been read too.
    p.control.alter_system("work_mem", Some("7MB")).await.unwrap();
    wait_for("the reload", async || (p.psql("SHOW work_mem") == "7MB").then_some(())).await;
    let text = p.psql("SELECT setting, source FROM pg_settings WHERE name = 'synchronous_standby_names'");
    assert_eq!(text, "FIRST 1 (s1)|command line");
    let written = "SELECT setting FROM pg_file_settings WHERE name = 'synchronous_standby_names'";
    assert_eq!(p.psql(written), "FIRST 1 (s2)", "written down, and of no effect");
    let sample = p.control.sample().await.unwrap();
    assert_eq!(
        sample.settings.synchronous_standby_names, "FIRST 1 (s1)",
        "the lab shows the one in force"
    );
}

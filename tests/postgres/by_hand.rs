//! What a DBA does with SQL and PostgreSQL's programs, without the lab's commands: the lab must follow it.

use replab_cluster::journal::EntryKind;
use replab_cluster::replication::status::{LinkStatus, StandbyStatus};
use replab_cluster::symptom::Symptom;
use replab_cluster::work::verdict::Verdict;
use replab_data::terms::{Stream, SyncState};
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;
use replab_lab::LabModel;
use replab_ui::view::View;
use replab_ui::{ColourMode, Shade};

use crate::support::harness::{Harness, name};
use crate::support::journal::{HasJournal as _, finding};

everywhere! { WriterPlan::default();
    a_failover_and_a_rewind_in_the_shell_are_followed [as_processes: Quick, in_docker_18: Short];
    a_standby_built_from_nothing_is_like_any_other [as_processes: Quick, in_docker_18: Extended];
    a_subscription_between_two_servers_is_followed [as_processes: Short, in_docker_18: Extended];
    host_lines_apply_to_a_standby_that_had_no_shell [as_processes: Quick, in_docker_18: Extended];
    next_command_connects_once_a_script_allows_logins [as_processes: Short, in_docker_18: Extended];
    short_chaos;
    sql_promotion_repointing_and_rule_are_followed;
    long_chaos_2 [as_processes: Nightly, in_docker_18: Extended];
    long_chaos_3 [as_processes: Nightly];
}

fn status(model: LabModel, node: &str) -> StandbyStatus {
    model.standby_status(model.node(&name(node)).unwrap())
}

fn streams_from(model: LabModel, node: &str, upstream: &str) -> bool {
    let status = status(model, node);
    status.upstream == Some(name(upstream)) && status.link == LinkStatus::Connected(Stream::Streaming)
}

async fn alter_system(harness: &mut Harness, node: &str, setting: &str, value: &str) {
    harness
        .psql(node, &format!("ALTER SYSTEM SET {setting} = $${value}$$"))
        .await;
    harness.psql(node, "SELECT pg_reload_conf()").await;
}

async fn until_more_writes(harness: &mut Harness) {
    let acked = harness.model().ledger.counts().acked;
    harness
        .until_true("more writes", |m| m.ledger.counts().acked > acked + 10)
        .await;
}

async fn assert_nothing_is_lost(harness: &mut Harness) {
    harness.quiesce_writer().await;
    harness.command("verify").await;
    let verdict = harness.model().verification.as_ref().unwrap().verdict.clone();
    assert_eq!(verdict, Verdict::Sound, "{}", harness.journal());
    assert_eq!(harness.model().unsafe_election, None, "{}", harness.journal());
}

/// The lab backs off while a server refuses it, as during `pg_ctl restart`. Here the refusal lasts long enough for a
/// backoff of seconds, and no log line announces its end.
async fn next_command_connects_once_a_script_allows_logins(mut harness: Harness) {
    let statements = [
        "ALTER ROLE replab NOLOGIN",
        "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = user AND pid <> pg_backend_pid()",
        "SELECT pg_sleep(5)",
        "ALTER ROLE replab LOGIN",
    ];
    let options = statements.map(|statement| format!("-c '{statement}'")).join(" ");
    harness
        .command(&format!("shell p psql -v ON_ERROR_STOP=1 {options}"))
        .await;

    harness.command("sync first 1 (s1)").await;

    let rule = harness.psql("p", "SHOW synchronous_standby_names").await;
    assert_eq!(rule, "FIRST 1 (s1)");
    harness.close().await;
}

async fn sql_promotion_repointing_and_rule_are_followed(mut harness: Harness) {
    alter_system(&mut harness, "p", "synchronous_standby_names", "FIRST 2 (s1, s2)").await;
    harness
        .until_true("the rule", |m| status(m, "s2").sync_state == Some(SyncState::Sync))
        .await;
    until_more_writes(&mut harness).await;
    harness.command("stop p").await;
    harness.psql("s1", "SELECT pg_promote()").await;
    harness
        .until_true("s1 to be the primary", |m| m.primary == Some(name("s1")))
        .await;
    until_more_writes(&mut harness).await;

    // To the server's own address, without a slot and under another name.
    let (host, port) = harness
        .session
        .context
        .runtime
        .direct_address(&name("s1"))
        .await
        .unwrap();
    let password = harness.session.context.passwords.replication.reveal().to_owned();
    let conninfo = format!("host={host} port={port} user=replab_repl password={password} application_name=other");
    alter_system(&mut harness, "s2", "primary_slot_name", "").await;
    alter_system(&mut harness, "s2", "primary_conninfo", &conninfo).await;
    alter_system(&mut harness, "s1", "synchronous_standby_names", "other").await;
    let is_sync = |m: LabModel| streams_from(m, "s2", "s1") && status(m, "s2").sync_state == Some(SyncState::Sync);
    harness
        .until_true("s2 to be the synchronous standby of s1", is_sync)
        .await;
    until_more_writes(&mut harness).await;
    assert!(
        !format!("{:?}", harness.session.lab).contains(&password),
        "the model has the password"
    );

    // The lab's commands continue from there.
    harness.command("rejoin p").await;
    harness.command("follow s2 p").await;
    harness
        .until_true("s2 to follow p", |m| streams_from(m, "s2", "p"))
        .await;
    assert_eq!(
        harness
            .psql("p", "SELECT application_name FROM pg_stat_replication")
            .await,
        "other"
    );
    harness.command("follow s2 s1").await;
    harness.until_true("s2 to be back", is_sync).await;
    until_more_writes(&mut harness).await;
    harness.command("kill s1").await;
    harness.command("failover").await;
    until_more_writes(&mut harness).await;
    assert_nothing_is_lost(&mut harness).await;
    harness.assert_entry(EntryKind::RuleChanged(name("p")), Tone::Plain);
    harness.assert_mentions("FIRST 2 (s1, s2)");
    harness.assert_mentions("application_name other");
    for node in ["p", "s1", "s2"] {
        assert_eq!(
            harness.count(&EntryKind::SecondPrimary(name(node))),
            0,
            "{}",
            harness.journal()
        );
    }
    harness.close().await;
}

async fn shell(harness: &mut Harness, node: &str, script: &str) {
    harness.command(&format!("shell {node} {script}")).await;
}

/// Whether the screen has this text at both sizes.
fn assert_shown(harness: &Harness, text: &str) {
    for (width, height) in [(80, 24), (160, 45)] {
        let mut terminal = ratatui::Terminal::new(ratatui::backend::TestBackend::new(width, height)).unwrap();
        terminal
            .draw(|frame| replab_ui::render(frame, &harness.session.lab, &View::new(ColourMode::Full, Shade::Dark)))
            .unwrap();
        let drawn = terminal.backend().to_string();
        assert!(drawn.contains(text), "no {text} in\n{drawn}");
    }
}

/// Its `cluster_name` is the primary's, so that is its `application_name`; and it has no slot.
async fn a_standby_built_from_nothing_is_like_any_other(mut harness: Harness) {
    harness.command("add s3 empty").await;
    assert_shown(&harness, "empty");
    shell(
        &mut harness,
        "s3",
        "pg_basebackup -h $P_HOST -p $P_PORT -D $PGDATA -R -c fast --no-sync && pg_ctl start",
    )
    .await;

    harness
        .until_true("s3 to stream", |m| {
            m.node(&name("s3")).unwrap().is_standby() && streams_from(m, "s3", "p")
        })
        .await;
    alter_system(&mut harness, "p", "synchronous_standby_names", "p").await;
    harness
        .until_true("s3 to be sync", |m| status(m, "s3").sync_state == Some(SyncState::Sync))
        .await;
    harness
        .until_true("guaranteed writes", |m| !m.ledger.guaranteed.is_empty())
        .await;
    harness.command("cut p s3").await;
    harness
        .until_true("commits to wait", |m| {
            m.blocked_commits().iter().any(|commit| commit.listed)
        })
        .await;
    harness.command("heal").await;
    until_more_writes(&mut harness).await;
    harness.command("switchover s3").await;
    harness
        .until_true("all to follow s3", |m| {
            ["p", "s1", "s2"].iter().all(|n| streams_from(m, n, "s3"))
        })
        .await;
    until_more_writes(&mut harness).await;
    assert_nothing_is_lost(&mut harness).await;
    harness.assert_mentions("application_name p");
    harness.assert_entry(EntryKind::DataReplaced(name("s3")), Tone::Plain);
    assert_eq!(
        harness.count(&finding("p", Symptom::ForeignSender)),
        0,
        "{}",
        harness.journal()
    );
    harness.close().await;
}

async fn a_failover_and_a_rewind_in_the_shell_are_followed(mut harness: Harness) {
    until_more_writes(&mut harness).await;
    shell(&mut harness, "p", "pg_ctl stop").await;
    shell(&mut harness, "s1", "pg_ctl promote").await;

    // A command right after it acts on the new primary.
    harness.command("sync off").await;
    assert_eq!(harness.model().primary, Some(name("s1")));
    let conninfo = "host=$S1_HOST port=$S1_PORT user=replab_repl";
    let repoint = format!("ALTER SYSTEM SET primary_conninfo = '{conninfo} passfile=$PGPASSFILE'");
    shell(
        &mut harness,
        "s2",
        &format!("psql -c \"{repoint}\" -c 'ALTER SYSTEM RESET primary_slot_name' && pg_ctl reload"),
    )
    .await;
    harness
        .until_true("s2 to follow s1", |m| streams_from(m, "s2", "s1"))
        .await;

    // The old primary comes back as it was: a split brain.
    shell(&mut harness, "p", "pg_ctl start && psql -c 'CREATE TABLE only_here ()'").await;
    harness
        .until_true("a split brain", |m| m.split_brain_primaries().is_some())
        .await;
    assert_eq!(harness.model().write_target_name(), Some(&name("s1")));
    harness.psql("s1", "CHECKPOINT").await;
    let rewind =
        format!("pg_rewind -D $PGDATA --source-server \"{conninfo} dbname=postgres application_name=p\" -R --no-sync");
    let no_slot = "echo \"primary_slot_name = ''\" >> $PGDATA/postgresql.auto.conf";
    shell(
        &mut harness,
        "p",
        &format!("pg_ctl stop && {rewind} && {no_slot} && pg_ctl start"),
    )
    .await;

    harness
        .until_true("p to follow s1", |m| {
            streams_from(m, "p", "s1") && m.faults().is_empty()
        })
        .await;
    assert_eq!(harness.psql("p", "SELECT to_regclass('only_here') IS NULL").await, "t");
    harness.command("switchover p").await;
    harness
        .until_true("both to follow p", |m| {
            streams_from(m, "s1", "p") && streams_from(m, "s2", "p")
        })
        .await;
    until_more_writes(&mut harness).await;
    assert_nothing_is_lost(&mut harness).await;
    assert_eq!(
        harness.tones(&EntryKind::Exited(name("p"))),
        [Tone::Warn; 2],
        "{}",
        harness.journal()
    );

    harness.assert_entry(EntryKind::DataReplaced(name("p")), Tone::Plain);
    harness.assert_mentions_in(&EntryKind::DataReplaced(name("p")), "pg_rewind");
    assert!(!harness.has_unexpected_exit(), "{}", harness.journal());
    harness.close().await;
}

async fn a_subscription_between_two_servers_is_followed(mut harness: Harness) {
    let is = |state: &'static str| {
        move |m: LabModel| {
            m.worst_subscription(m.node(&name("x")).unwrap())
                .map_or("none", |(_, now)| now)
                == state
        }
    };
    harness.command("remove s2").await;
    harness.command("add x fresh").await;
    for node in ["p", "x"] {
        harness.psql(node, "CREATE TABLE public.t (id int PRIMARY KEY)").await;
    }

    harness
        .psql("p", "CREATE PUBLICATION pub FOR TABLE t; INSERT INTO t VALUES (1)")
        .await;
    let connection = "host=$P_HOST port=$P_PORT user=replab dbname=lab passfile=$PGPASSFILE";
    shell(
        &mut harness,
        "x",
        &format!("psql -c \"CREATE SUBSCRIPTION sub CONNECTION '{connection}' PUBLICATION pub\""),
    )
    .await;
    harness.until_psql("x", "SELECT count(*) FROM t", "1").await;
    harness.until_true("streaming", is("streaming")).await;
    assert_shown(&harness, "←p streaming");
    harness.command("cut p x").await;
    harness.until_true("the cut", is("cut")).await;
    harness.command("heal").await;
    harness.psql("x", "INSERT INTO t VALUES (2)").await;
    harness.psql("p", "INSERT INTO t VALUES (2)").await;
    harness.until_true("the conflict", is("failing")).await;
    harness
        .until_entry(finding("x", Symptom::CannotApply), Tone::Warn)
        .await;
    harness.psql("x", "ALTER SUBSCRIPTION sub DISABLE").await;
    harness.until_true("disabled", is("disabled")).await;
    harness
        .until_entry(finding("x", Symptom::NotConnected), Tone::Warn)
        .await;
    harness.psql("x", "DROP SUBSCRIPTION sub").await;
    harness.until_true("no subscription", is("none")).await;
    assert_nothing_is_lost(&mut harness).await;
    assert_eq!(
        harness.count(&EntryKind::Subscription),
        2,
        "created and dropped\n{}",
        harness.journal()
    );

    harness.close().await;
}

async fn host_lines_apply_to_a_standby_that_had_no_shell(mut harness: Harness) {
    let reject = "sed -i '1i host replication all all reject' $PGDATA/pg_hba.conf; pg_ctl reload";
    shell(&mut harness, "p", reject).await;
    harness.command("restart s1").await;

    let is_rejected = |model: LabModel| {
        let s1 = model.node(&name("s1")).unwrap();
        s1.logs
            .iter()
            .any(|entry| entry.line.text.contains("pg_hba.conf rejects replication"))
    };
    harness.until_true("s1 to be rejected", is_rejected).await;
    let senders = "SELECT count(*) FROM pg_stat_replication WHERE application_name = 's1'";
    assert_eq!(harness.psql("p", senders).await, "0");
    harness.close().await;
}

async fn short_chaos(harness: Harness) {
    crate::oracle::by_hand::assert_lab_follows(harness, 1, 3).await;
}

async fn long_chaos_2(harness: Harness) {
    crate::oracle::by_hand::assert_lab_follows(harness, 2, 16).await;
}

async fn long_chaos_3(mut harness: Harness) {
    harness.command("add s3").await;
    crate::oracle::by_hand::assert_lab_follows(harness, 3, 16).await;
}

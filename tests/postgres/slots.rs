//! WAL retention by slots and free disk space: the lab's reports against `psql` and `df`, on real PostgreSQL.

use std::path::Path;
use std::process::Command;
use std::time::Instant;

use replab_cluster::Node;
use replab_cluster::journal::EntryKind;
use replab_cluster::nodes::slots::Slot;
use replab_cluster::replication::status::LinkStatus;
use replab_cluster::symptom::Symptom;
use replab_data::nodes::sample::SenderRow;
use replab_data::nodes::topology::Topology;
use replab_data::terms::Stream;
use replab_data::tone::Tone;
use replab_data::work::write_ids::count_ids;
use replab_data::work::writer::WriterPlan;
use replab_lab::LabModel;
use replab_lesson::condition::Condition;

use crate::support::env::{Backend, TestEnv};
use crate::support::harness::{DEADLINE, Harness, name};
use crate::support::journal::{HasJournal as _, finding};

everywhere! { WriterPlan::default();
    an_unreserved_slot_can_go_back [as_processes: Quick, in_docker_18: Extended];
    a_slot_from_reserved_to_lost [as_processes: Short, in_docker_17: Extended, in_docker_18: Extended, in_docker_19: Extended];
    a_low_disk_holds_the_writer [as_processes: Short, in_docker_18: Extended];
}

fn s1(model: LabModel<'_>) -> &Node {
    model.group.node(&name("s1")).unwrap()
}

fn slot(model: LabModel) -> Option<Slot> {
    model.slot_of(s1(model))
}

async fn until_status(harness: &mut Harness, status: &str) {
    let condition: Condition = format!("slot_status(s1) = {status}").parse().unwrap();
    harness
        .until_true(&condition.text, |m| condition.holds_with_value(m.state()).0)
        .await;
    let sql = "SELECT wal_status FROM pg_replication_slots WHERE slot_name = 's1'";
    assert_eq!(harness.psql("p", sql).await, status, "PostgreSQL's own word");
}

/// This many megabytes of WAL that dirty no page, so that a checkpoint takes no time.
async fn wal(harness: &mut Harness, megabytes: u32) {
    let sql = format!(
        "SELECT count(pg_logical_emit_message(false, 'replab', repeat('x', 1000000))) FROM generate_series(1, {megabytes})"
    );
    harness.psql("p", &sql).await;
}

async fn a_slot_from_reserved_to_lost(mut harness: Harness) {
    for setting in ["wal_keep_size 0", "max_wal_size 32MB"] {
        harness.command(&format!("set {setting}")).await;
    }

    until_status(&mut harness, "reserved").await;
    assert_eq!(
        slot(harness.model()).and_then(|s| s.limit),
        None,
        "PostgreSQL's default is no limit"
    );

    // A leftover slot: a later standby with that name must not inherit a lost one.
    harness
        .psql(
            "p",
            "SELECT pg_create_physical_replication_slot(name, true) FROM (VALUES ('s3'), ('s4')) t (name)",
        )
        .await;
    harness.command("stop s1").await;
    wal(&mut harness, 45).await;
    until_status(&mut harness, "extended").await;
    harness
        .until_true("all that is kept", |m| {
            slot(m).and_then(|s| s.retained_wal_bytes()) > Some(40 << 20)
        })
        .await;
    harness.command("set max_slot_wal_keep_size 64MB on p").await;
    harness
        .until_true("the limit", |m| slot(m).and_then(|s| s.limit) == Some(64 << 20))
        .await;

    // Each checkpoint resets the count of what was written since, so that the server starts none itself here.
    harness.psql("p", "CHECKPOINT").await;
    wal(&mut harness, 12).await;
    until_status(&mut harness, "extended").await;
    harness.psql("p", "CHECKPOINT").await;
    wal(&mut harness, 12).await;
    until_status(&mut harness, "unreserved").await;
    harness.psql("p", "CHECKPOINT").await;
    until_status(&mut harness, "lost").await;
    assert_eq!(
        slot(harness.model()).and_then(|s| s.retained_wal_bytes()),
        None,
        "it keeps nothing any more"
    );

    let why = if major(harness.model()) >= 17 {
        "wal_removed"
    } else {
        ""
    };
    harness.until_entry(finding("p", Symptom::SlotLost), Tone::Bad).await;
    harness.assert_mentions(why);

    // An orphaned slot is dropped by the suggested command.
    // The server ends one slot after the other, and a sample may come in between.
    let find_fix = |m: LabModel| {
        let warnings = m.node_statuses().swap_remove(0).warnings;
        let mut fixes = warnings.into_iter().flat_map(|warning| warning.fix);
        fixes.find(|line| line.script.contains("'s4'"))
    };
    let drop = harness.until("a fix for the slot s4", find_fix).await;
    harness.command(&format!("shell p {}", drop.script)).await;
    assert_eq!(
        harness
            .psql("p", "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 's4'")
            .await,
        "0"
    );
    rebuilt(&mut harness).await;
    let s3 = "SELECT wal_status, active FROM pg_replication_slots WHERE slot_name = 's3'";
    assert_eq!(harness.psql("p", s3).await, "lost|f");
    harness.command("add s3").await;
    harness.until_psql("p", s3, "reserved|t").await;
    harness.close().await;
}

/// A cascaded standby that rejoins follows the primary, and its former upstream retains no WAL for it.
#[lab_test(short, multi_thread)]
async fn rejoined_standby_leaves_no_slot_behind() {
    let Some(mut harness) = Harness::of_processes(Topology::primary_with_standbys(2), WriterPlan::default()).await
    else {
        return;
    };

    harness.command("add c from s1").await;
    let slots = "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'c'";
    assert_eq!(
        (
            harness.psql("s1", slots).await.as_str(),
            harness.psql("p", slots).await.as_str()
        ),
        ("1", "0")
    );
    for command in ["kill c", "rejoin c"] {
        harness.command(command).await;
    }

    assert_eq!(
        (
            harness.psql("s1", slots).await.as_str(),
            harness.psql("p", slots).await.as_str()
        ),
        ("0", "1")
    );
    harness.close().await;
}

/// The lab's own slots follow a handover; those of other programs stay where they are, and that is reported.
#[lab_test(short, multi_thread)]
async fn external_slots_stay_and_are_reported() {
    let Some(mut harness) = Harness::of_processes(Topology::primary_with_standbys(2), WriterPlan::default()).await
    else {
        return;
    };

    let long = "a_slot_of_a_consumer_with_a_long_name";
    let make = |slot: &str| format!("SELECT pg_create_physical_replication_slot('{slot}', true)");
    for sql in [
        make("archiver"),
        make(long),
        "SELECT pg_create_logical_replication_slot('cdc', 'pgoutput')".to_owned(),
    ] {
        harness.psql("p", &sql).await;
    }

    harness.command("switchover s1").await;
    let slots = "SELECT string_agg(slot_name, ' ' ORDER BY slot_name) FROM pg_replication_slots";
    assert_eq!(harness.psql("p", slots).await, format!("{long} archiver cdc"));
    assert_eq!(harness.psql("s1", slots).await, "p s2");
    harness.assert_mentions(&format!("{long}, archiver, cdc"));

    // pg_rewind and pg_basebackup take away all slots of the server that comes back.
    harness.psql("s1", &make("backup")).await;
    for command in ["kill s1", "failover", "rejoin s1 rebuild"] {
        harness.command(command).await;
    }

    harness.assert_mentions("s1's old data: backup");
    harness.close().await;
}

/// `sync_replication_slots` stays as a user set it, so a failover slot outlives one handover after another.
#[lab_test(extended, multi_thread)]
async fn a_failover_slot_outlives_two_handovers() {
    let Some(mut harness) = Harness::in_docker(18, Topology::primary_with_standbys(1), WriterPlan::default()).await
    else {
        return;
    };

    for command in ["set hot_standby_feedback on", "set sync_replication_slots on"] {
        harness.command(command).await;
    }

    harness
        .psql(
            "p",
            "SELECT pg_create_logical_replication_slot('app', 'pgoutput', false, false, true)",
        )
        .await;
    let has_copy = "SELECT synced AND NOT temporary FROM pg_replication_slots WHERE slot_name = 'app'";

    for (old, new) in [("p", "s1"), ("s1", "p")] {
        // A standby keeps a copy only from a position that the slot's reader has passed.
        let began = Instant::now();
        while harness.psql(new, has_copy).await != "t" {
            assert!(began.elapsed() < DEADLINE, "{}", harness.journal());
            for sql in [
                "pg_log_standby_snapshot()",
                "pg_replication_slot_advance('app', pg_current_wal_lsn())",
            ] {
                harness.psql(old, &format!("SELECT {sql}")).await;
            }
        }

        harness.command(&format!("switchover {new}")).await;
        assert_eq!(harness.psql(old, "SHOW sync_replication_slots").await, "on");
    }

    assert_eq!(
        harness
            .psql("p", "SELECT count(*) FROM pg_replication_slots WHERE slot_name = 'app'")
            .await,
        "1"
    );
    harness.close().await;
}

fn major(model: LabModel) -> u32 {
    replab_pg::versions::major_of(&model.shared.postgres).unwrap()
}

/// A lost slot is refused in other words since 18 (docs/reference/facts.md, "Slots").
fn refusal(model: LabModel) -> &'static str {
    if major(model) >= 18 {
        "can no longer access replication slot \"s1\""
    } else {
        "has already been removed"
    }
}

async fn until_refused(harness: &mut Harness) {
    let words = refusal(harness.model());
    harness
        .until_true(words, |m| s1(m).logs.iter().any(|l| l.line.text.contains(words)))
        .await;
}

/// s1 can't stream any more, though it tries again and again (then its link says "startup" for a moment); rebuilt it
/// does.
async fn rebuilt(harness: &mut Harness) {
    harness.command("start s1").await;
    until_refused(harness).await;
    harness
        .until_true("s1 to be disconnected", |m| {
            m.standby_status(s1(m)).link == LinkStatus::Disconnected
        })
        .await;
    harness.command("rejoin s1").await;
    harness
        .until_true("s1 to stream", |m| {
            m.standby_status(s1(m)).link == LinkStatus::Connected("streaming".into())
        })
        .await;
    until_status(harness, "reserved").await;
}

#[lab_test(extended, multi_thread)]
async fn an_idle_slot_is_lost_on_18() {
    an_idle_slot_is_lost(18).await;
}

#[lab_test(extended, multi_thread)]
async fn an_idle_slot_is_lost_on_19() {
    an_idle_slot_is_lost(19).await;
}

/// From 18 on: a slot that is unused for so long is lost at the next checkpoint, however little it keeps; not before.
async fn an_idle_slot_is_lost(major: u32) {
    let topology = Topology::primary_with_standbys(2);
    let Some(mut harness) = Harness::in_docker(major, topology, WriterPlan::default()).await else {
        return;
    };

    until_status(&mut harness, "reserved").await;
    harness.command("set idle_replication_slot_timeout 1s on p").await;
    harness.command("stop s1").await;
    let idle = "SELECT inactive_since < now() - interval '1.5s' FROM pg_replication_slots WHERE slot_name = 's1'";
    harness.until_psql("p", idle, "t").await;
    until_status(&mut harness, "reserved").await;
    harness.psql("p", "CHECKPOINT").await;
    until_status(&mut harness, "lost").await;
    let why = "SELECT string_agg(slot_name || ' ' || coalesce(invalidation_reason, 'fine'), ', ' ORDER BY slot_name) \
               FROM pg_replication_slots";
    assert_eq!(harness.psql("p", why).await, "s1 idle_timeout, s2 fine");
    harness.until_entry(finding("p", Symptom::SlotLost), Tone::Bad).await;
    harness.assert_mentions("idle_timeout");

    // The new slot waits for the copy to be made, and making one begins with a checkpoint.
    harness.command("set idle_replication_slot_timeout 0 on p").await;
    rebuilt(&mut harness).await;
    harness.close().await;
}

/// The free bytes that `df` reports for the nodes' data. The engine is assumed to share a disk with the checkout.
fn df(env: &TestEnv) -> u64 {
    let dir = if env.backend == Backend::Process {
        env.path()
    } else {
        Path::new(env!("CARGO_TARGET_TMPDIR"))
    };
    let out = Command::new("df")
        .args(["--output=avail", "-B1"])
        .arg(dir)
        .output()
        .unwrap();
    String::from_utf8_lossy(&out.stdout)
        .lines()
        .last()
        .unwrap()
        .trim()
        .parse()
        .unwrap()
}

async fn a_low_disk_holds_the_writer(mut harness: Harness) {
    let free = harness.until("a sample of the disk", |m| m.shared.disk_free).await;
    let by_df = df(&harness.env);
    println!("free: {free}, by df: {by_df}");
    assert!(
        free.abs_diff(by_df) < 4 << 30,
        "others write here too, but not that much"
    );

    // Writes requested outside the plan are held, too.
    harness.command("write 200000").await;
    harness
        .until_true("acked writes", |m| m.ledger.counts().acked > 10)
        .await;

    // More than any disk has.
    harness.session.lab.shared.disk_floor = 1 << 60;
    harness.until_true("the writer to be held", |m| m.shared.disk_low).await;
    harness
        .until_true("no write in progress", |m| {
            m.ledger.counts().pending == 0 && m.writer.pulse.commits == 0
        })
        .await;
    let rows = harness.psql("p", "SELECT count(*) FROM replab.writes").await;
    assert!(
        harness
            .try_command("write 3")
            .await
            .unwrap_err()
            .contains("free some disk space")
    );
    harness.command("rate max").await;
    let seen = harness.model().shared.now;
    harness
        .until_true("a second", |m| m.shared.now.ms_since(seen) > 1_000)
        .await;
    assert_eq!(
        harness.psql("p", "SELECT count(*) FROM replab.writes").await,
        rows,
        "it writes nothing"
    );
    harness.session.lab.shared.disk_floor = 1 << 20;
    let acked = harness.model().ledger.counts().acked;
    harness
        .until_true("acked writes again", |m| m.ledger.counts().acked > acked + 10)
        .await;
    assert_eq!(harness.tones(&EntryKind::DiskFloor), [Tone::Bad, Tone::Good]);
    harness.close().await;
}

/// docs/reference/facts.md, "Slots": below max_wal_size no limit ever shows extended, and unreserved can go back.
async fn an_unreserved_slot_can_go_back(mut harness: Harness) {
    harness.command("set wal_keep_size 0").await;
    harness.command("set max_slot_wal_keep_size 16MB").await;
    until_status(&mut harness, "reserved").await;
    harness.command("stop s1").await;
    for _ in 0..6 {
        wal(&mut harness, 4).await;
    }

    until_status(&mut harness, "unreserved").await;
    let warnings = harness.model().node_statuses().swap_remove(0).warnings;
    assert!(
        warnings
            .iter()
            .any(|warning| warning.cause.word() == "slot-beyond-limit"),
        "{warnings:?}"
    );
    harness.command("start s1").await;
    harness
        .until_true("s1 to stream", |m| {
            m.standby_status(s1(m)).link == LinkStatus::Connected("streaming".into())
        })
        .await;
    until_status(&mut harness, "reserved").await;
    harness.close().await;
}

/// pg_receivewal under the name of a standby: PostgreSQL counts it for the rule, so both standbys may freeze and
/// commits return; the lab says so, guarantees nothing meanwhile, and doesn't take it for the standby.
#[lab_test(extended, multi_thread)]
async fn a_receiver_of_a_standbys_name_is_not_that_standby() {
    let topology = Topology::primary_with_standbys(2);
    let Some(mut harness) = Harness::of_processes(topology, WriterPlan::default()).await else {
        return;
    };

    let guaranteed = |m: LabModel| count_ids(&m.ledger.guaranteed);
    harness.command("sync any 1 (s1, s2)").await;
    harness.until_true("guaranteed writes", |m| guaranteed(m) > 20).await;
    let (mut receiver, _dir) = receivewal(&harness, "s1").await;
    harness
        .until_true("two to be seen", |m| m.other_senders_with_same_name(s1(m)).len() == 1)
        .await;
    let rows = "SELECT count(*) FROM pg_stat_replication WHERE application_name = 's1' AND sync_state = 'quorum'";
    harness.until_psql("p", rows, "2").await;
    let text = "Another connection to p is called s1 too, and PostgreSQL counts both.";
    harness
        .until_true("the words", |m| m.describe_rule().text.contains(text))
        .await;
    harness
        .until_entry(finding("p", Symptom::ForeignSender), Tone::Warn)
        .await;
    for standby in ["s1", "s2"] {
        harness.command(&format!("freeze {standby}")).await;
    }

    harness
        .until_true("s1 to be silent", |m| {
            matches!(m.standby_status(s1(m)).link, LinkStatus::LastKnown { .. })
        })
        .await;
    let before = guaranteed(harness.model());
    let acked = harness.model().ledger.counts().acked;
    harness
        .until_true("writes that only it confirms", |m| m.ledger.counts().acked > acked + 40)
        .await;
    assert_eq!(guaranteed(harness.model()), before);

    // Commits return, and they aren't reported as blocked.
    let words = harness.model().describe_rule().text;
    assert!(
        words.contains("any 1 of s1, another s1, s2") && !words.contains("No standby is responding"),
        "{words}"
    );
    let needs = harness.model().required_standbys();
    assert_eq!((needs.describe().as_str(), needs.blocked), ("another s1", false));
    receiver.kill().await.unwrap();
    harness
        .until_true("commits to wait", |m| {
            m.describe_rule()
                .text
                .contains("No standby is responding: commits will wait.")
        })
        .await;
    harness.command("heal").await;
    harness
        .until_true("guaranteed writes again", |m| guaranteed(m) > before + 20)
        .await;

    // Where s1 is down it is no more connected for that.
    harness.command("stop s1").await;
    let (mut receiver, _dir) = receivewal(&harness, "s1").await;
    harness.until_psql("p", rows, "1").await;
    let text = "A connection to p is called s1 and isn't the standby s1, but PostgreSQL counts it.";
    harness
        .until_true("the words", |m| m.describe_rule().text.contains(text))
        .await;
    assert_eq!(
        harness.model().standby_status(s1(harness.model())).link,
        LinkStatus::Disconnected
    );
    receiver.kill().await.unwrap();
    harness.close().await;
}

/// pg_receivewal under a name of its own: PostgreSQL counts it like a standby, but it has nothing to replay.
#[lab_test(extended, multi_thread)]
async fn a_receiver_that_is_no_node_confirms_commits() {
    let topology = Topology::primary_with_standbys(1);
    let Some(mut harness) = Harness::of_processes(topology, WriterPlan::default()).await else {
        return;
    };

    let (mut receiver, _dir) = receivewal(&harness, "recv").await;
    // Connected is not enough: PostgreSQL counts a receiver only once it has flushed something.
    let confirms = |row: &SenderRow| row.name == "recv" && row.state == Stream::Streaming && row.flush.is_some();
    let senders = |m: LabModel| {
        m.primary_node()
            .and_then(|p| p.sample.clone())
            .map_or(Vec::new(), |s| s.senders)
    };
    harness
        .until_true("the receiver to confirm", |m| senders(m).iter().any(confirms))
        .await;
    harness.command("sync first 1 (recv)").await;
    assert_eq!(harness.count(&EntryKind::UnknownNameInRule), 0, "{}", harness.journal());
    harness.command("freeze s1").await;

    for (rule, words, whom) in [
        (
            "first 1 (recv)",
            "A commit returns only after recv has flushed it.",
            "recv",
        ),
        (
            "any 1 (*)",
            "A commit returns when any standby that connects (s1, recv) has flushed it. If one more",
            "recv",
        ),
    ] {
        harness.command(&format!("sync {rule}")).await;
        harness
            .until_true("s1 to be silent", |m| {
                matches!(m.standby_status(s1(m)).link, LinkStatus::LastKnown { .. })
            })
            .await;
        let acked = harness.model().ledger.counts().acked;
        harness
            .until_true("writes that only it confirms", |m| m.ledger.counts().acked > acked + 40)
            .await;
        assert!(
            harness.model().describe_rule().text.starts_with(words),
            "{}",
            harness.model().describe_rule().text
        );

        assert_eq!(
            (
                harness.model().required_standbys().describe().as_str(),
                harness.model().required_standbys().blocked
            ),
            (whom, false)
        );
    }

    harness.command("sync first 1 (recv)").await;
    harness.command("commit remote_apply").await;
    let waits = "SELECT count(*) > 0 FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    harness.until_psql("p", waits, "t").await;
    harness
        .until_true("the words", |m| {
            m.describe_rule()
                .text
                .contains("recv isn't replaying, so commits will wait.")
        })
        .await;
    let replays = "SELECT replay_lsn IS NULL FROM pg_stat_replication WHERE application_name = 'recv'";
    assert_eq!(harness.psql("p", replays).await, "t");
    receiver.kill().await.unwrap();
    harness.close().await;
}

async fn receivewal(harness: &Harness, called: &str) -> (tokio::process::Child, tempfile::TempDir) {
    let lab = &harness.session.context;
    let address = lab.runtime.control_address(&name("p")).await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let host = address.ip();
    let port = address.port();
    let to = format!("host={host} port={port} user=replab_repl application_name={called}");
    let mut receivewal =
        tokio::process::Command::new(crate::support::pgserver::programs().unwrap().join("pg_receivewal"));
    receivewal
        .args(["--synchronous", "--no-loop", "-D"])
        .arg(dir.path())
        .args(["-d", &to]);
    receivewal
        .env("PGPASSWORD", lab.passwords.replication.reveal())
        .kill_on_drop(true);
    (receivewal.spawn().unwrap(), dir)
}

//! What docs/reference/facts.md says of PostgreSQL, shown on real servers through the lab's own commands, so that a version that
//! changes one of them is noticed. Slots are in tests/postgres/slots.rs, what a failover loses in
//! tests/postgres/data_loss.rs.

use std::ops::RangeInclusive;
use std::time::Duration;

use replab_cluster::journal::EntryKind;
use replab_cluster::work::ledger::LedgerCounts;
use replab_data::nodes::sample::SenderRow;
use replab_data::terms::{Stream, SyncState};
use replab_data::tone::Tone;
use replab_data::work::write_ids::WriteIds;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_lab::LabModel;
use replab_pg::versions::major_of;

use crate::support::harness::{Harness, name};

const CLIENTS: u32 = 4;
const ROWS: &str = "SELECT count(*) FROM replab.writes";

fn writer() -> WriterPlan {
    WriterPlan {
        clients: CLIENTS,
        rate: Rate::PerSecond(400),
        ..WriterPlan::default()
    }
}

everywhere! { writer();
    names_and_roles [as_processes: Quick, in_docker_18: Extended];
    remote_apply_is_fresh_only_on_the_awaited_standby [as_processes: Quick, in_docker_18: Extended];
    client_outcomes_of_a_waiting_commit [in_docker_18: Extended];
    levels_against_faults [as_processes: Short, in_docker_18: Extended];
    version_differences [in_docker_17: Extended, in_docker_18: Extended, in_docker_19: Extended];
}

fn acked(m: LabModel) -> u64 {
    m.ledger.counts().acked
}

async fn all_wait(harness: &mut Harness) {
    // The last sample may be older than the rule: the server itself is asked first.
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    harness.until_psql("p", waiting, &CLIENTS.to_string()).await;

    // The server's view and the ledger arrive separately, in either order, and while commits are slow every client has
    // one in flight too.
    harness.sync_ledger().await;
    let all = |m: LabModel| {
        m.commits_awaiting_standby().len() == CLIENTS as usize && m.ledger.counts().pending == u64::from(CLIENTS)
    };
    harness.until_true("all clients to wait", all).await;
}

/// Asserts that nothing is acknowledged for this long, and that all clients are waiting at the end.
async fn assert_all_blocked(harness: &mut Harness, ms: u64, what: &str) {
    all_wait(harness).await;
    let since = harness.model().shared.now;
    let before = acked(harness.model());
    harness
        .until_true("time to pass", |m| m.shared.now.ms_since(since) > ms)
        .await;
    assert_eq!(
        acked(harness.model()),
        before,
        "{what}: a commit returned\n{}",
        harness.journal()
    );

    assert_eq!(
        harness.model().commits_awaiting_standby().len(),
        CLIENTS as usize,
        "{what}"
    );
}

async fn commits_return(harness: &mut Harness, what: &str) {
    let before = acked(harness.model());
    harness
        .until_true(what, |m| acked(m) >= before + u64::from(3 * CLIENTS))
        .await;
}

/// How many of these rows `psql` finds on a node.
async fn count_present(harness: &mut Harness, node: &str, ids: &WriteIds) -> u64 {
    let ranges = ids.iter().flat_map(|(client, set)| {
        set.as_slice()
            .iter()
            .map(move |(first, last)| format!("client = {client} AND seq BETWEEN {first} AND {last}"))
    });
    let these = ranges.chain(["false".to_owned()]).collect::<Vec<_>>().join(" OR ");
    harness
        .psql(node, &format!("SELECT count(*) FROM replab.writes WHERE {these}"))
        .await
        .parse()
        .unwrap()
}

/// A row of the table: what happens to the waiting commits, what their clients learn, and how the test continues.
struct Event {
    action: &'static str,
    class: Class,
    then: &'static str,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Class {
    Acked,
    Warned,
    Unknown,
}

impl Class {
    fn count(self, counts: LedgerCounts) -> u64 {
        match self {
            Self::Acked => counts.acked,
            Self::Warned => counts.acked_with_warning,
            Self::Unknown => counts.unknown,
        }
    }

    fn ids(self, m: LabModel) -> WriteIds {
        match self {
            Self::Acked => m.ledger.acked.clone(),
            Self::Warned => m.ledger.warned.clone(),
            Self::Unknown => m.ledger.unknown.clone(),
        }
    }
}

const EVENTS: &[Event] = &[
    Event {
        action: "cancel",
        class: Class::Warned,
        then: "",
    },
    Event {
        action: "terminate",
        class: Class::Unknown,
        then: "",
    },
    Event {
        action: "sync off",
        class: Class::Acked,
        then: "sync first 1 (s1)",
    },
    Event {
        action: "stop p",
        class: Class::Unknown,
        then: "start p",
    },
    Event {
        action: "kill p",
        class: Class::Unknown,
        then: "start p",
    },
];

async fn client_outcomes_of_a_waiting_commit(mut harness: Harness) {
    // A fast stop waits for a connected frozen standby until this is over.
    harness.command("set wal_sender_timeout 2s").await;
    harness.command("sync first 1 (s1)").await;
    commits_return(&mut harness, "commits under the rule").await;
    harness.command("freeze s1").await;
    all_wait(&mut harness).await;
    invisible(&mut harness).await;
    timeouts_do_not_fire(&mut harness).await;
    for event in EVENTS {
        check_event(&mut harness, event).await;
    }

    a_timeout_in_a_procedure_fires(&mut harness).await;
    another_backend_dies(&mut harness).await;
    client_disconnects(&mut harness).await;
    harness.command("thaw s1").await;
    commits_return(&mut harness, "commits after the thaw").await;
    assert_eq!(
        harness.model().ledger.counts().failed,
        0,
        "none of all this is a refusal"
    );
    harness.close().await;
}

/// A commit that waits is flushed, and no other session sees its row.
async fn invisible(harness: &mut Harness) {
    let waiting: i64 = harness
        .psql(
            "p",
            "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'IPC' AND wait_event = 'SyncRep'",
        )
        .await
        .parse()
        .unwrap();
    assert_eq!(waiting, i64::from(CLIENTS));
    let rows: u64 = harness
        .psql("p", "SELECT count(*) FROM replab.writes")
        .await
        .parse()
        .unwrap();
    assert_eq!(rows, acked(harness.model()), "only what was acknowledged is visible");
    let statuses = "SELECT string_agg(DISTINCT pg_xact_status(backend_xid::text::xid8), ' ') \
                    FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    assert_eq!(harness.psql("p", statuses).await, "in progress", "flushed, and yet");
}

/// One server process dies by SIGKILL: all sessions end with "roll back the current transaction", and the rows are
/// there.
async fn another_backend_dies(harness: &mut Harness) {
    all_wait(harness).await;
    let before = harness.model().ledger.counts();

    // The heartbeat's or a sampler's own session will do as well as any.
    let other = "SELECT min(pid) FROM pg_stat_activity \
                 WHERE backend_type = 'client backend' AND pid <> pg_backend_pid() AND wait_event IS DISTINCT FROM 'SyncRep'";
    let pid = harness.psql("p", other).await.parse().unwrap();
    harness.kill_process_of("p", pid).await;
    harness
        .until_true("unknown outcomes", |m| {
            m.ledger.counts().unknown >= before.unknown + u64::from(CLIENTS)
        })
        .await;
    let after = harness.model().ledger.counts();
    assert_eq!(
        (before.acked, before.acked_with_warning),
        (after.acked, after.acked_with_warning)
    );
    harness.until_entry(EntryKind::Crash(name("p")), Tone::Bad).await;
    harness.until_psql("p", "SELECT 1", "1").await;
    let unknown = harness.model().ledger.unknown.clone();
    assert_eq!(
        count_present(harness, "p", &unknown).await,
        after.unknown,
        "they were warned to expect a rollback; it is there"
    );
}

/// The warning for a cancelled wait, whatever cancelled it.
const CANCELLED: &str = "WARNING:  canceling wait for synchronous replication due to user request";
/// A timeout that fires does so long before this.
const FIRES_WITHIN: Duration = Duration::from_secs(20);

/// COMMIT inside DO: there statement_timeout does fire, and what it ends is the wait, not the commit.
async fn a_timeout_in_a_procedure_fires(harness: &mut Harness) {
    harness
        .psql("p", "CREATE TABLE IF NOT EXISTS replab.probe (id int)")
        .await;
    harness.command("set statement_timeout 300ms on p").await;
    let body = "DO $$ BEGIN PERFORM set_config('synchronous_commit', 'on', false); \
                INSERT INTO replab.probe VALUES (1); COMMIT; END $$";
    let reported = harness
        .psql_within(FIRES_WITHIN, "p", body)
        .await
        .expect("statement_timeout is 300 ms");
    assert!(reported.contains(CANCELLED), "{reported}");
    harness.command("set statement_timeout 0 on p").await;
    harness.until_psql("p", "SELECT count(*) FROM replab.probe", "1").await;
    assert_eq!(
        harness.model().node(&name("s1")).unwrap().state,
        replab_data::nodes::sample::NodeState::Frozen
    );
}

async fn timeouts_do_not_fire(harness: &mut Harness) {
    let mut timeouts = vec!["statement_timeout"];
    if major_of(&harness.model().shared.postgres) >= Some(17) {
        timeouts.push("transaction_timeout");
    }

    for timeout in timeouts {
        harness.command(&format!("set {timeout} 300ms on p")).await;
        // Timers start with a statement or transaction, so release the current waiters and let the next ones start
        // under the timeout.
        let warned = harness.model().ledger.counts().acked_with_warning + u64::from(CLIENTS);
        harness.command("cancel").await;
        harness
            .until_true("new writes", |m| m.ledger.counts().acked_with_warning >= warned)
            .await;
        assert_all_blocked(harness, 900, timeout).await;
        harness.command(&format!("set {timeout} 0 on p")).await;
    }

    assert_eq!(harness.model().ledger.counts().unknown, 0, "no client got an answer");
}

/// The clients' connections close: their backends continue waiting, and the rows appear when they are released.
async fn client_disconnects(harness: &mut Harness) {
    all_wait(harness).await;
    let before = harness.model().ledger.unknown.clone();
    harness.command("pause").await;
    harness.command("target s2").await;
    harness
        .until_true("no answer", |m| m.ledger.counts().pending == 0)
        .await;
    let gone = replab_data::work::write_ids::ids_difference(&harness.model().ledger.unknown, &before);
    assert_eq!(
        gone.values().map(replab_data::ranges::Ranges::count).sum::<u64>(),
        u64::from(CLIENTS)
    );
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    assert_eq!(
        harness.psql("p", waiting).await,
        CLIENTS.to_string(),
        "they keep waiting"
    );
    assert_eq!(count_present(harness, "p", &gone).await, 0, "no session sees the rows");
    harness.command("sync off").await;
    harness.until_psql("p", waiting, "0").await;
    assert_eq!(
        count_present(harness, "p", &gone).await,
        u64::from(CLIENTS),
        "released, they are there"
    );
    for command in ["sync first 1 (s1)", "target primary", "resume"] {
        harness.command(command).await;
    }
}

async fn check_event(harness: &mut Harness, event: &Event) {
    all_wait(harness).await;
    let before = harness.model().ledger.counts();
    harness.command(event.action).await;
    let wanted = event.class.count(before) + u64::from(CLIENTS);
    harness
        .until_true(event.action, |m| event.class.count(m.ledger.counts()) >= wanted)
        .await;
    let after = harness.model().ledger.counts();

    for other in [Class::Acked, Class::Warned, Class::Unknown]
        .into_iter()
        .filter(|c| *c != event.class)
    {
        assert_eq!(
            other.count(before),
            other.count(after),
            "{}: {other:?} too",
            event.action
        );
    }

    if event.then.starts_with("start") {
        harness.command(event.then).await;
    }

    let ids = event.class.ids(harness.model());
    let all = ids.values().map(replab_data::ranges::Ranges::count).sum::<u64>();
    assert_eq!(
        count_present(harness, "p", &ids).await,
        all,
        "{}: the rows are there, locally",
        event.action
    );
    if event.then.starts_with("sync") {
        harness.command(event.then).await;
    }
}

/// A row of the table: a rule, a fault under it and its fix, the levels at which commits continue, those at which they
/// wait.
struct LevelCase {
    rule: &'static str,
    fault: &'static str,
    fix: &'static str,
    proceed: &'static [&'static str],
    wait: &'static [&'static str],
}

const CASES: &[LevelCase] = &[
    LevelCase {
        rule: "first 1 (s1, s2)",
        fault: "freeze s1",
        fix: "thaw s1",
        proceed: &["off", "local"],
        wait: &["remote_write", "on", "remote_apply"],
    },
    LevelCase {
        rule: "first 1 (s1, s2)",
        fault: "replay pause s1",
        fix: "replay resume s1",
        proceed: &["off", "local", "remote_write", "on"],
        wait: &["remote_apply"],
    },
    LevelCase {
        rule: "first 1 (s1, s2)",
        fault: "stop s1",
        fix: "start s1",
        proceed: &["remote_write", "on", "remote_apply"],
        wait: &[],
    },
    LevelCase {
        rule: "any 1 (s1, s2)",
        fault: "freeze s1",
        fix: "thaw s1",
        proceed: &["remote_write", "on", "remote_apply"],
        wait: &[],
    },
    LevelCase {
        rule: "first 2 (s1, s2)",
        fault: "stop s1",
        fix: "start s1",
        proceed: &["off", "local"],
        wait: &["remote_write", "on", "remote_apply"],
    },
];

async fn levels_against_faults(mut harness: Harness) {
    for case in CASES {
        check_case(&mut harness, case).await;
    }
    // Accepted without a warning, although it can never be satisfied.
    harness.command("sync first 2 (s1)").await;
    assert_all_blocked(&mut harness, 600, "FIRST 2 (s1)").await;
    harness.command("sync first 1 (s1)").await;
    apply_delay(&mut harness).await;
    harness.close().await;
}

/// Names are case-insensitive; a cascaded standby doesn't count; each server has its own rule, and one that names
/// itself blocks.
async fn names_and_roles(mut harness: Harness) {
    harness.command("follow s2 s1").await;
    harness
        .until_psql("s1", "SELECT count(*) FROM pg_stat_replication", "1")
        .await;
    harness.command("sync first 1 (s2)").await;
    assert_all_blocked(&mut harness, 600, "s2 follows s1, so p doesn't see it").await;
    harness.command("sync first 1 (S1)").await;
    commits_return(&mut harness, "S1 is s1").await;
    assert_eq!(
        harness.psql("s1", "SHOW synchronous_standby_names").await,
        "",
        "the rule isn't replicated"
    );
    harness
        .command("set synchronous_standby_names 'FIRST 1 (s1)' on s1")
        .await;
    harness.command("kill p").await;
    harness.command("promote s1").await;
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    harness.until_psql("s1", waiting, &CLIENTS.to_string()).await;
    assert_eq!(harness.psql("s1", "SELECT pg_is_in_recovery()").await, "f");
    harness.command("sync first 1 (s2)").await;
    commits_return(&mut harness, "s2 follows s1 and is a standby of it now").await;
    harness.close().await;
}

/// `remote_apply` fixes read-your-writes on the standby that the commit waited for, and on no other.
async fn remote_apply_is_fresh_only_on_the_awaited_standby(mut harness: Harness) {
    harness.command("sync first 1 (s1)").await;
    harness.command("commit remote_apply").await;
    commits_return(&mut harness, "commits under the rule").await;
    harness.quiesce_writer().await;
    let before = harness.psql("p", ROWS).await.parse::<u64>().unwrap();
    harness.until_psql("s2", ROWS, &before.to_string()).await;
    harness.command("replay pause s2").await;
    let acked_before = acked(harness.model());
    harness.command("write 1").await;
    harness
        .until_true("its acknowledgement", |m| acked(m) > acked_before)
        .await;

    // Asked once only: acknowledged means visible there.
    assert_eq!(
        harness.psql("s1", ROWS).await,
        (before + 1).to_string(),
        "s1 shows it by the time of the acknowledgement"
    );
    let end = harness.psql("p", "SELECT pg_current_wal_flush_lsn()").await;
    harness
        .until_psql("s2", &format!("SELECT pg_last_wal_receive_lsn() >= '{end}'"), "t")
        .await;
    assert_eq!(
        harness.psql("s2", ROWS).await,
        before.to_string(),
        "s2 has received it, and doesn't show it"
    );
    harness.command("replay resume s2").await;
    harness.until_psql("s2", ROWS, &(before + 1).to_string()).await;
    harness.close().await;
}

/// A standby that replays two seconds late makes `remote_apply` take two seconds, and `on` no longer than ever.
async fn apply_delay(harness: &mut Harness) {
    harness.command("commit on").await;
    harness.command("set recovery_min_apply_delay 2s on s1").await;
    commits_return(harness, "commits at `on`").await;

    // The last value may still be that of commits which waited for something else.
    harness
        .until_true("quick commits at `on`", |m| {
            m.writer.pulse.p50_us.is_some_and(|us| us < 1_000_000)
        })
        .await;
    harness.command("commit remote_apply").await;
    harness
        .until_true("a commit of two seconds", |m| m.writer.pulse.p50_us >= Some(1_900_000))
        .await;
    harness.command("set recovery_min_apply_delay 0 on s1").await;
    harness
        .until_true("quick commits again", |m| {
            m.writer.pulse.p50_us.is_some_and(|us| us < 1_000_000)
        })
        .await;
}

/// PostgreSQL counts both standbys under the rule.
fn both_count(m: LabModel) -> bool {
    let counts = |s: &&SenderRow| s.state == Stream::Streaming && s.sync_state != SyncState::Async;
    let sample = m.node(&name("p")).and_then(|p| p.sample.as_ref());
    sample.is_some_and(|s| s.senders.iter().filter(counts).count() == 2)
}

async fn check_case(harness: &mut Harness, case: &LevelCase) {
    harness.command("commit on").await;
    harness.command(&format!("sync {}", case.rule)).await;
    harness.until_true("both standbys to count", both_count).await;
    commits_return(harness, case.rule).await;

    // A commit waits at the level it started with, so pause writes while the level changes.
    for level in case.proceed.iter().chain(case.wait) {
        let what = format!("{}, {}, {level}", case.rule, case.fault);
        harness.quiesce_writer().await;
        if level == case.proceed.first().or(case.wait.first()).unwrap() {
            harness.command(case.fault).await;
        }

        harness.command(&format!("commit {level}")).await;
        harness.command("resume").await;
        if case.wait.contains(level) {
            assert_all_blocked(harness, 600, &what).await;
            harness.command("pause").await;
            // Else one that is cancelled could write once more.
            harness.sync_ledger().await;
            harness.command("cancel").await;
        } else {
            commits_return(harness, &what).await;
        }
    }

    harness.command(case.fix).await;
    harness.command("resume").await;
    commits_return(harness, "commits after the cure").await;
}

/// Version ranges of settings (by name) and view columns (as `view.column`).
const AVAILABILITY: &[(&str, RangeInclusive<u32>)] = &[
    ("escape_string_warning", 15..=18),
    ("io_workers", 18..=18),
    ("io_min_workers", 19..=NEWEST),
    ("io_max_workers", 19..=NEWEST),
    ("transaction_timeout", 17..=NEWEST),
    ("sync_replication_slots", 17..=NEWEST),
    ("synchronized_standby_slots", 17..=NEWEST),
    ("idle_replication_slot_timeout", 18..=NEWEST),
    ("max_active_replication_origins", 18..=NEWEST),
    ("effective_wal_level", 19..=NEWEST),
    ("wal_sender_shutdown_timeout", 19..=NEWEST),
    ("pg_replication_slots.conflicting", 16..=NEWEST),
    ("pg_replication_slots.failover", 17..=NEWEST),
    ("pg_replication_slots.invalidation_reason", 17..=NEWEST),
    ("pg_replication_slots.slotsync_skip_reason", 19..=NEWEST),
    ("pg_stat_recovery.pause_state", 19..=NEWEST),
    ("pg_stat_subscription_stats.sync_error_count", 15..=18),
    ("pg_stat_subscription_stats.sync_table_error_count", 19..=NEWEST),
    ("pg_stat_subscription_stats.sync_seq_error_count", 19..=NEWEST),
    ("pg_stat_subscription_stats.confl_update_missing", 18..=NEWEST),
    ("pg_stat_subscription_stats.confl_update_deleted", 19..=NEWEST),
    ("pg_subscription.suborigin", 16..=NEWEST),
    ("pg_subscription.subfailover", 17..=NEWEST),
    ("pg_subscription.subretaindeadtuples", 19..=NEWEST),
];
const NEWEST: u32 = 99;

/// Defaults that differ: the setting, the version with which it changed, what it was and is.
const DEFAULTS: &[(&str, u32, &str, &str)] = &[
    ("jit", 19, "on", "off"),
    ("log_lock_waits", 19, "off", "on"),
    ("max_locks_per_transaction", 19, "64", "128"),
];

/// docs/reference/facts.md, "Differences between versions".
async fn version_differences(mut harness: Harness) {
    let major = major_of(&harness.model().shared.postgres).unwrap();
    assert_eq!(
        harness
            .psql("p", "SELECT current_setting('server_version_num')::int / 10000")
            .await,
        major.to_string()
    );

    for (what, versions) in AVAILABILITY {
        let sql = match what.split_once('.') {
            Some((view, column)) => format!(
                "SELECT count(*) FROM pg_attribute WHERE attrelid = to_regclass('pg_catalog.{view}') AND attname = '{column}'"
            ),
            None => format!("SELECT count(*) FROM pg_settings WHERE name = '{what}'"),
        };
        let there = u32::from(versions.contains(&major)).to_string();
        assert_eq!(harness.psql("p", &sql).await, there, "{what} on {major}");
    }

    for (setting, changed, before, after) in DEFAULTS {
        let sql = format!("SELECT boot_val FROM pg_settings WHERE name = '{setting}'");
        assert_eq!(
            harness.psql("p", &sql).await,
            if major < *changed { *before } else { *after },
            "{setting} on {major}"
        );
    }

    let waits = "WAIT FOR LSN '0/1' WITH (MODE 'standby_replay', TIMEOUT '5s')";
    match harness.try_psql("s1", waits).await {
        Ok(reported) => assert!(major >= 19 && reported == "success", "{reported} on {major}"),
        Err(why) => assert!(
            major < 19 && why.contains("syntax error at or near \"WAIT\""),
            "{why} on {major}"
        ),
    }

    // The template's own: few of these processes in each of many small servers.
    if let Some(workers) = ["io_workers", "io_min_workers"].get((major as usize).wrapping_sub(18)) {
        assert_eq!(harness.psql("p", &format!("SHOW {workers}")).await, "1");
    }

    a_changed_rule_on_a_quiet_primary(&mut harness, major).await;
    harness.close().await;
}

/// Up to 18, changing the rule releases no commit until s2's next reply, 10 s after the last one. On 19 it may; both
/// behaviours were observed.
async fn a_changed_rule_on_a_quiet_primary(harness: &mut Harness, major: u32) {
    harness.quiesce_writer().await;
    harness.command("heartbeat off").await;
    harness.command("sync first 1 (s1)").await;
    harness
        .until_psql(
            "p",
            "SELECT sync_state FROM pg_stat_replication WHERE application_name = 's1'",
            "sync",
        )
        .await;
    harness.command("freeze s1").await;
    harness.command("write 1").await;
    let waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
    harness.until_psql("p", waiting, "1").await;
    let replayed_all =
        "SELECT replay_lsn = pg_current_wal_flush_lsn() FROM pg_stat_replication WHERE application_name = 's2'";
    harness.until_psql("p", replayed_all, "t").await;
    let reply = "SELECT reply_time FROM pg_stat_replication WHERE application_name = 's2'";
    let before = harness.psql("p", reply).await;
    harness.command("sync first 1 (s2)").await;
    harness.until_psql("p", waiting, "0").await;
    let after = harness.psql("p", reply).await;
    println!("PostgreSQL {major}: released with s2's reply of {after}, before that of {before}");
    assert!(major >= 19 || before != after, "released without a reply on {major}");
}

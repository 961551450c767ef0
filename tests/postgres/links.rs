//! Faults on links of real PostgreSQL: each is proven by a probe row that doesn't arrive (or arrives late) while the
//! lab's own SQL works on both sides, and each is undone by its heal.

mod firewalls;

use std::time::{Duration, Instant};

use replab_cluster::replication::status::LinkStatus;
use replab_data::network::links::{LinkEnd, Traffic};
use replab_data::nodes::sample::NodeState;
use replab_data::nodes::topology::Topology;
use replab_data::work::writer::{Rate, WriterPlan};
use replab_drive::DRAIN_TIMEOUT;
use replab_lab::LabModel;
use replab_lesson::condition::{Condition, QuantityValue};

use crate::support::harness::{DEADLINE, Harness, name};
use crate::support::pgserver::latest_heartbeat;

everywhere! { WriterPlan { clients: 4, rate: Rate::PerSecond(100), ..WriterPlan::default() };
    cuts_both_ways_and_one_way [as_processes: Quick, in_docker_18: Short];
    client_link_faults [as_processes: Quick];
    traffic_is_counted [as_processes: Quick];
    refusals_isolation_and_groups [as_processes: Short];
    delays_and_rates [as_processes: Short];
    faults_outlast_restarts_and_new_links [as_processes: Short, in_docker_18: Extended];
    reused_address_is_not_mistaken_for_a_stopped_node [in_docker_18: Extended];
}

/// The same tests with sidecar relays.
macro_rules! with_sidecar {
    ($($name:ident [$tier:ident];)*) => {
        mod sidecar {
            use super::*;

            $(#[lab_test(tier = crate::runner::Tier::$tier, multi_thread)]
            async fn $name() {
                let writer = WriterPlan { clients: 4, rate: Rate::PerSecond(100), ..WriterPlan::default() };
                if let Some(stage) = Harness::in_docker_with_sidecar(18, Topology::primary_with_standbys(2), writer).await {
                    super::$name(stage).await;
                }
            })*
        }
    };
}

with_sidecar! {
    cuts_both_ways_and_one_way [Short];
    refusals_isolation_and_groups [Extended];
    delays_and_rates [Extended];
    faults_outlast_restarts_and_new_links [Extended];
    reused_address_is_not_mistaken_for_a_stopped_node [Extended];
    client_link_faults [Extended];
    traffic_is_counted [Extended];
}

/// Long enough for a row that can come to have come many times over.
const LONG: Duration = Duration::from_millis(700);

fn acked(m: LabModel) -> u64 {
    m.ledger.counts().acked
}

/// Stops the writer and heartbeat, so that the test produces the only traffic.
async fn stop_traffic(harness: &mut Harness) {
    harness.quiesce_writer().await;
    harness.command("heartbeat off").await;
    harness.command("set wal_receiver_status_interval 1s").await;
    // Its one row is there on all nodes before anything is broken.
    for standby in ["s1", "s2"] {
        assert!(probe(harness, standby, DEADLINE).await.is_some());
    }
}

/// Writes a probe on the primary; how long it took to be seen on the standby, if it came within the limit. On the lab's
/// own connections, which have to work whatever is broken between the nodes; the heartbeat would write over it.
async fn probe(harness: &mut Harness, standby: &str, limit: Duration) -> Option<Duration> {
    let lab = harness.session.context.clone();
    let p = lab.control_connection(&name("p")).unwrap();
    let s = lab.control_connection(&name(standby)).unwrap();
    let work = async {
        let beat = fastrand::i64(1..i64::MAX);
        let began = Instant::now();
        p.write_heartbeat(0, beat).await.expect("SQL works on the primary");
        while began.elapsed() < limit {
            if latest_heartbeat(&s).await.expect("SQL works on the standby") == Some(beat) {
                return Some(began.elapsed());
            }
            // The last heartbeat may still have been in flight.
            if latest_heartbeat(&p).await.expect("SQL works on the primary") != Some(beat) {
                p.write_heartbeat(0, beat).await.expect("SQL works on the primary");
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        None
    };
    harness.during(work, |_| ()).await
}

async fn blocked(harness: &mut Harness, standbys: &[&str]) {
    for standby in standbys {
        let came = probe(harness, standby, LONG).await;
        assert!(
            came.is_none(),
            "a row came to {standby} after {came:?}\n{}",
            harness.journal()
        );
    }
}

async fn arrives(harness: &mut Harness, standbys: &[&str]) {
    for standby in standbys {
        assert!(
            probe(harness, standby, DEADLINE).await.is_some(),
            "nothing comes to {standby}\n{}",
            harness.journal()
        );
    }
}

fn badges(harness: &Harness) -> String {
    harness
        .model()
        .shared
        .links
        .faults()
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(", ")
}

async fn cuts_both_ways_and_one_way(mut harness: Harness) {
    stop_traffic(&mut harness).await;
    let row = |column: &str| format!("SELECT {column} FROM pg_stat_replication WHERE application_name = 's1'");
    harness.command("cut p s1").await;
    blocked(&mut harness, &["s1"]).await;
    arrives(&mut harness, &["s2"]).await;
    assert_eq!(harness.psql("p", &row("state")).await, "streaming", "a cut is silent");
    harness.command("heal p s1").await;
    arrives(&mut harness, &["s1"]).await;

    // No WAL to s1, and its replies still come: the primary hears of a standby that is alive and stays behind.
    harness.command("cut p -> s1").await;
    assert_eq!(badges(&harness), "p→s1 cut");
    blocked(&mut harness, &["s1"]).await;
    let begun = harness.psql("p", &row("reply_time")).await;
    harness
        .until_psql("p", &row(&format!("reply_time > '{begun}'")), "t")
        .await;
    assert_eq!(harness.psql("p", &row("replay_lsn < pg_current_wal_lsn()")).await, "t");
    harness.command("heal p -> s1").await;
    arrives(&mut harness, &["s1"]).await;

    // WAL comes to s1, and p gets no confirmation: a synchronous commit waits though the row is there.
    harness.command("sync first 1 (s1)").await;
    harness.until_psql("p", &row("sync_state"), "sync").await;
    harness.command("cut s1 -> p").await;
    let text = harness.psql("p", &row("flush_lsn")).await;
    arrives(&mut harness, &["s1"]).await;
    assert_eq!(
        harness.psql("p", &row("flush_lsn")).await,
        text,
        "s1's word came through the cut"
    );
    harness.command("write").await;
    harness
        .until_true("a commit that waits", |m| m.commits_awaiting_standby().len() == 1)
        .await;
    assert!(harness.psql("s1", "SELECT pg_last_wal_replay_lsn()").await > text);
    let before = acked(harness.model());
    harness.command("heal s1 -> p").await;
    harness.until_true("its return", |m| acked(m) == before + 1).await;
    assert!(
        harness
            .try_command("heal p s1")
            .await
            .unwrap_err()
            .contains("nothing is wrong with")
    );
    harness.close().await;
}

async fn refusals_isolation_and_groups(mut harness: Harness) {
    stop_traffic(&mut harness).await;
    let senders = "SELECT string_agg(application_name, ' ' ORDER BY application_name) FROM pg_stat_replication";
    let refused = harness.try_command("refuse p -> s1").await.unwrap_err();
    assert!(refused.contains("`refuse s1 -> p`"), "{refused}");
    harness.command("refuse s1 -> p").await;
    let took = harness.until_psql("p", senders, "s2").await;
    println!("the refused standby left after {} ms", took.as_millis());
    blocked(&mut harness, &["s1"]).await;
    assert_eq!(
        harness.psql("s1", "SELECT count(*) FROM pg_stat_wal_receiver").await,
        "0",
        "it knows at once"
    );
    harness.command("heal s1").await;
    arrives(&mut harness, &["s1"]).await;

    harness.command("isolate s1").await;
    assert_eq!(
        harness.model().shared.links.isolated_ends(harness.model().node_names()),
        [LinkEnd::from(name("s1"))]
    );
    blocked(&mut harness, &["s1"]).await;
    arrives(&mut harness, &["s2"]).await;
    harness.command("heal s1").await;
    arrives(&mut harness, &["s1"]).await;

    harness.command("cut p | s1 s2").await;
    blocked(&mut harness, &["s1", "s2"]).await;
    harness.command("heal").await;
    arrives(&mut harness, &["s1", "s2"]).await;
    assert!(harness.model().faults().is_empty());
    harness.close().await;
}

/// The middle one of some probes, in milliseconds.
async fn latency(harness: &mut Harness, standby: &str) -> u128 {
    let mut times = Vec::new();
    for _ in 0..7 {
        times.push(probe(harness, standby, DEADLINE).await.expect("it comes").as_millis());
    }
    times.sort_unstable();
    times[3]
}

async fn delays_and_rates(mut harness: Harness) {
    stop_traffic(&mut harness).await;
    let before = latency(&mut harness, "s1").await;
    harness.command("slow p s1 150ms").await;
    let slow = latency(&mut harness, "s1").await;
    let other = latency(&mut harness, "s2").await;
    println!("a row takes {before} ms, over a slow link {slow} ms, over the other {other} ms");
    assert!(slow >= 150, "{slow} ms");
    assert!(other < slow, "{other} ms on a link that isn't slow");

    // A synchronous commit pays the round trip.
    harness.command("sync first 1 (s1)").await;
    harness.command("clients 1").await;
    harness.command("rate max").await;
    harness.command("resume").await;
    harness
        .until_true("the round trip", |m| {
            m.writer.pulse.p50_us.is_some_and(|us| us >= 300_000)
        })
        .await;

    harness
        .until_true("replies", |m| {
            matches!(
                m.standby_status(m.node(&name("s1")).unwrap()).link,
                LinkStatus::Connected(_)
            )
        })
        .await;
    harness.command("heartbeat on").await;

    // Slow isn't silent, and a second fault doesn't replace it.
    harness.command("throttle p -> s1 1MB/s").await;
    harness.command("slow p s1 100ms ±20ms").await;
    assert_eq!(badges(&harness), "p–s1 slow 100ms ±20ms, p→s1 1MB/s");
    let end = Instant::now() + Duration::from_secs(3);
    while Instant::now() < end {
        harness.psql("p", "SELECT 1").await;
        let link = harness
            .model()
            .standby_status(harness.model().node(&name("s1")).unwrap())
            .link;
        assert!(matches!(link, LinkStatus::Connected(_)), "{link:?}");
    }

    harness.command("heal s1").await;
    harness.command("sync off").await;
    stop_traffic(&mut harness).await;

    // Half a megabyte of WAL at 100 kB/s; without the throttle it takes no time.
    harness.psql("p", "CREATE TABLE bulk (filler text)").await;
    harness.until_psql("s1", "SELECT count(*) FROM bulk", "0").await;
    harness.command("throttle p s1 100kB/s").await;
    let began = Instant::now();
    let before = harness.psql("p", "SELECT pg_current_wal_lsn()").await;
    let filler = "SELECT string_agg(md5(random()::text), '') FROM generate_series(1, 40)";
    harness
        .psql(
            "p",
            &format!("INSERT INTO bulk SELECT ({filler} WHERE n > 0) FROM generate_series(1, 400) n"),
        )
        .await;
    let size = format!("SELECT pg_wal_lsn_diff(pg_current_wal_lsn(), '{before}')::bigint");
    let size: f64 = harness.psql("p", &size).await.parse().unwrap();
    harness.until_psql("s2", "SELECT count(*) FROM bulk", "400").await;
    assert_eq!(
        harness.psql("s1", "SELECT count(*) FROM bulk").await,
        "0",
        "s2 comes first"
    );
    harness.until_psql("s1", "SELECT count(*) FROM bulk", "400").await;
    let rate = size / began.elapsed().as_secs_f64() / 1024.0;
    println!("{:.0} kB of WAL came at {rate:.0} kB/s", size / 1024.0);
    assert!(rate < 115.0, "{rate} kB/s");
    harness.close().await;
}

async fn faults_outlast_restarts_and_new_links(mut harness: Harness) {
    stop_traffic(&mut harness).await;
    harness.command("cut p s1").await;
    harness.command("slow p s1 50ms").await;
    for node in ["s1", "p"] {
        harness.command(&format!("kill {node}")).await;
        harness.command(&format!("start {node}")).await;
        harness
            .until_psql(
                "p",
                "SELECT count(*) FROM pg_stat_replication WHERE application_name = 's2'",
                "1",
            )
            .await;
        blocked(&mut harness, &["s1"]).await;
    }

    harness.command("heal p s1").await;
    arrives(&mut harness, &["s1"]).await;

    // A link that isn't there yet is cut when it is made.
    harness.command("cut s1 s2").await;
    harness.command("follow s2 s1").await;
    blocked(&mut harness, &["s2"]).await;
    assert_eq!(
        harness.psql("s1", "SELECT count(*) FROM pg_stat_replication").await,
        "0"
    );
    harness.command("heal s1 s2").await;
    arrives(&mut harness, &["s2"]).await;
    harness.command("throttle p s2 1MB/s").await;
    assert_eq!(badges(&harness), "p–s2 1MB/s", "that one is kept for later");
    harness.command("remove s2").await;
    assert!(harness.model().faults().is_empty());
    harness.close().await;
}

/// How often a standby was turned away, as far as its log is kept.
fn rejections(m: LabModel, standby: &str) -> usize {
    let lines = m.node(&name(standby)).map(|n| n.logs.iter().map(|l| &l.line.text));
    lines
        .into_iter()
        .flatten()
        .filter(|text| text.contains("could not connect to the primary server"))
        .count()
}

/// An engine reuses a stopped container's address for the next one. No standby may stream from the wrong server.
async fn reused_address_is_not_mistaken_for_a_stopped_node(mut harness: Harness) {
    harness.command("stop s1").await;
    harness.command("kill p").await;
    harness.command("start s1").await;
    let before = ["s1", "s2"].map(|standby| rejections(harness.model(), standby));
    for (standby, before) in ["s1", "s2"].into_iter().zip(before) {
        harness
            .until_true("it to be turned away", |m| rejections(m, standby) > before + 2)
            .await;
    }

    assert_eq!(
        harness.psql("s1", "SELECT count(*) FROM pg_stat_replication").await,
        "0"
    );
    harness.command("start p").await;
    harness
        .until_psql(
            "p",
            "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'",
            "2",
        )
        .await;
    harness.close().await;
}

/// Containers started externally may swap addresses.
#[lab_test(extended, multi_thread)]
async fn externally_started_node_is_reached_at_its_new_address() {
    let Some(mut harness) = Harness::in_docker(17, Topology::primary_with_standbys(2), WriterPlan::default()).await
    else {
        return;
    };

    let engine = crate::support::env::raw_engine().await.expect("an engine");
    let lab = harness.model().shared.lab.clone();
    harness.command("stop s1").await;
    harness.command("kill p").await;
    for node in ["s1", "p"] {
        engine
            .start_container(&format!("replab-{lab}-{node}"), None)
            .await
            .expect("started");
        harness
            .until_true("its state", |m| {
                m.node(&name(node)).is_some_and(|n| n.state == NodeState::Running)
            })
            .await;
    }

    harness
        .until_psql(
            "p",
            "SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'",
            "2",
        )
        .await;
    harness.close().await;
}

fn unknown(m: LabModel) -> u64 {
    m.ledger.counts().unknown
}

/// Runs a command that moves the clients to or from a relay. The move may only abandon a write after waiting for it,
/// as happens when the disk stalls.
async fn move_clients(harness: &mut Harness, command: &str) {
    let unknown_before = unknown(harness.model());
    let took = harness.command(command).await;
    harness.sync_ledger().await;
    if unknown(harness.model()) > unknown_before {
        assert!(took >= DRAIN_TIMEOUT, "{command} abandoned a write after {took:?}");
    }
}

/// Cuts the clients' link once they are on its relay. A client whose login was cut would have no pending write.
async fn cut_connected_clients(harness: &mut Harness, cut: &str) {
    move_clients(harness, "slow client p 1ms").await;
    harness.until_true("logins", |m| m.writer.pulse.connected == 4).await;
    let before = acked(harness.model());
    harness.until_true("relayed writes", |m| acked(m) > before + 20).await;
    harness.command(cut).await;
}

async fn client_link_faults(mut harness: Harness) {
    harness.until_true("writes", |m| acked(m) > 20).await;
    cut_connected_clients(&mut harness, "cut client p").await;
    let held = acked_once_all_clients_hang(&mut harness).await;

    // A write that passed the relay before the cut may still be running.
    let busy_writers = format!(
        "SELECT count(*) FROM pg_stat_activity WHERE usename = '{}' AND state <> 'idle'",
        replab_pg::sql::WRITER_ROLE
    );
    harness.until_psql("p", &busy_writers, "0").await;
    let there = harness.psql("p", "SELECT count(*) FROM replab.writes").await;
    harness
        .until_psql("s1", "SELECT count(*) FROM replab.writes", &there)
        .await;

    // What p had done when the link was cut may have been answered in vain.
    let done: u64 = there.parse().unwrap();
    let most = held + 4 + unknown(harness.model());
    assert!(
        acked(harness.model()) == held && (held..=most).contains(&done),
        "{held} acknowledged, {done} there"
    );
    assert_eq!(
        harness.psql("p", "SELECT count(*) FROM replab.writes").await,
        there,
        "nothing gets to p, and p serves"
    );
    move_clients(&mut harness, "heal client p").await;
    harness.until_true("writes again", |m| acked(m) > held + 20).await;

    // p does what it is asked, and its answers are lost in transit.
    cut_connected_clients(&mut harness, "cut p -> client").await;
    let held = acked_once_all_clients_hang(&mut harness).await;
    let least = held + 4;
    let most = least + unknown(harness.model());
    let has_pending_writes = format!("SELECT count(*) BETWEEN {least} AND {most} FROM replab.writes");
    harness.until_psql("p", &has_pending_writes, "t").await;
    assert_eq!(acked(harness.model()), held);
    move_clients(&mut harness, "heal").await;
    harness.until_true("their answers", |m| acked(m) >= held + 4).await;

    move_clients(&mut harness, "slow client p 80ms").await;
    harness
        .until_true("slow writes", |m| m.writer.pulse.p50_us.is_some_and(|us| us >= 160_000))
        .await;
    let ends = (LinkEnd::Client, LinkEnd::from(name("p")));
    let turns = |m: LabModel| {
        m.shared
            .traffic
            .iter()
            .find(|t| (&t.from, &t.to) == (&ends.0, &ends.1))
            .map(|t| t.round_trips)
    };
    let before = harness.until("counts", turns).await;
    harness
        .until_true("round trips", |m| turns(m).is_some_and(|n| n > before + 4))
        .await;
    move_clients(&mut harness, "heal").await;
    harness
        .until_true("fast writes", |m| m.writer.pulse.p50_us.is_some_and(|us| us < 100_000))
        .await;

    harness.command("refuse client p").await;
    harness
        .until_true("trouble", |m| {
            m.writer.pulse.connected == 0 && m.writer.pulse.last_error.is_some()
        })
        .await;
    harness.command("heartbeat off").await;
    arrives(&mut harness, &["s1"]).await;
    harness.command("isolate p").await;
    assert_eq!(
        harness.model().shared.links.isolated_ends(harness.model().node_names()),
        [LinkEnd::from(name("p"))]
    );
    harness.command("heal p").await;
    let healed = acked(harness.model());
    harness.until_true("writes at last", |m| acked(m) > healed + 20).await;
    harness.command("verify").await;
    assert_eq!(harness.model().verification.clone().unwrap().verdict.word(), "sound");
    harness.close().await;
}

/// What the quantities of the clients' link to p say: bytes, messages, round trips.
fn counted(m: LabModel) -> Option<[u64; 3]> {
    let now = |quantity: &str| match format!("{quantity}(p) >= 0")
        .parse::<Condition>()
        .unwrap()
        .holds_with_value(m.state())
        .1
    {
        QuantityValue::Number(n) => Some(n as u64),
        _ => None,
    };
    Some([now("client_bytes")?, now("client_messages")?, now("round_trips")?])
}

fn passed(m: LabModel, from: LinkEnd, to: LinkEnd) -> Option<Traffic> {
    m.shared
        .traffic
        .iter()
        .find(|t| (&t.from, &t.to) == (&from, &to))
        .cloned()
}

async fn traffic_is_counted(mut harness: Harness) {
    stop_traffic(&mut harness).await;
    assert_eq!(
        counted(harness.model()),
        None,
        "no relay carries a healthy clients' link"
    );
    harness.command("slow client p 1ms").await;

    // The clients have come over to the relay by then, and nothing but writes goes there.
    let mut done = acked(harness.model());
    harness.command("write 20").await;
    harness.until_true("their return", |m| acked(m) == done + 20).await;
    let from = harness.model().shared.now;
    harness
        .until_true("the next count, twice a second", |m| {
            m.shared.now.ms_since(from) > 1_200
        })
        .await;
    let before = harness.until("counts", counted).await;
    let client_traffic = |m: LabModel| passed(m, LinkEnd::Client, LinkEnd::from(name("p"))).unwrap();
    let began = client_traffic(harness.model());
    let mut writes = 0;
    while writes < 40 {
        (done, writes) = (acked(harness.model()), writes + 10);
        harness.command("write 10").await;
        harness.until_true("their return", |m| acked(m) == done + 10).await;
    }

    // A write is Bind, Execute and Sync; its answer BindComplete, DataRow, CommandComplete and ReadyForQuery.
    let more = |m: LabModel, i: usize| counted(m).unwrap()[i] - before[i];
    harness
        .until_true("40 round trips", |m| more(m, 1) >= 280 && more(m, 2) >= 40)
        .await;
    assert_eq!([more(harness.model(), 1), more(harness.model(), 2)], [280, 40]);
    let ended = client_traffic(harness.model());
    let bytes = more(harness.model(), 0);
    let of = |now: u64, then: u64| now - then;
    assert_eq!(of(ended.up.messages.unwrap(), began.up.messages.unwrap()), 120);
    let up = of(ended.up.bytes, began.up.bytes);
    let down = of(ended.down.bytes, began.down.bytes);
    println!("{bytes} bytes for 40 writes: {up} up, {down} down");
    assert!(
        bytes == up + down && up > down && down > 40 * 20,
        "{up} up, {down} down"
    );

    // A standby connects to its upstream: up go its replies, down comes the WAL.
    let link = |m: LabModel| passed(m, LinkEnd::from(name("s1")), LinkEnd::from(name("p"))).unwrap();
    let began = link(harness.model());
    harness
        .psql(
            "p",
            "SELECT pg_logical_emit_message(true, 'replab', repeat('x', 400000))",
        )
        .await;
    harness
        .until_true("the WAL", |m| link(m).down.bytes >= began.down.bytes + 400_000)
        .await;
    harness
        .until_true("replies", |m| link(m).up.bytes > began.up.bytes)
        .await;
    let up = link(harness.model()).up.bytes - began.up.bytes;
    assert!(up < 40_000, "{up} bytes of replies");
    harness.close().await;
}

/// Four pending writes aren't enough: an answer that passed the relay before the cut may not have been read yet.
async fn acked_once_all_clients_hang(harness: &mut Harness) -> u64 {
    harness.sync_ledger().await;
    let last_change = std::cell::Cell::new((acked(harness.model()), harness.model().shared.now));
    let is_settled = |m: LabModel| {
        let (count, since) = last_change.get();
        if acked(m) != count || m.ledger.counts().pending != 4 {
            last_change.set((acked(m), m.shared.now));
            return false;
        }
        m.shared.now.ms_since(since) >= 1_000
    };
    harness.until_true("writes that hang", is_settled).await;
    acked(harness.model())
}

//! The relay: whole byte streams through faults of every kind, silence during a cut, one way and both, refusals that
//! are resets, delays that add latency and keep order, a throttle's rate, counts that are right or unknown, and a
//! standby behind it.

mod faults;

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use replab_data::network::links::{DirectionFaults, DirectionTraffic, LinkDelay};
use replab_data::terms::Stream;
use replab_relay::helper::{HelperStream, RelayHelper};
use replab_relay::{DialTarget, ListenAddress, Relay, RelayFaults, RelaySite};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, split};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixListener, UnixStream};
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::support::pgserver::{Lab, latest_heartbeat, wait_for};

const ANY: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 0);

fn relay_to(upstream: Option<SocketAddr>) -> (Relay, watch::Sender<Option<DialTarget>>) {
    let (tx, text) = watch::channel(upstream.map(DialTarget::from));
    (Relay::listen_at(ListenAddress::on_loopback(ANY), text).unwrap(), tx)
}

/// The two ends of one relayed connection.
async fn connection() -> (Relay, TcpStream, TcpStream) {
    let listener = TcpListener::bind(ANY).await.unwrap();
    let (relay, _) = relay_to(Some(listener.local_addr().unwrap()));
    let (near, far) = tokio::join!(TcpStream::connect(relay.address()), listener.accept());
    (relay, near.unwrap(), far.unwrap().0)
}

/// The same where the upstream is a socket file.
async fn connection_to_file() -> (Relay, TcpStream, UnixStream) {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("upstream");
    let listener = UnixListener::bind(&file).unwrap();
    let (_tx, text) = watch::channel(Some(DialTarget::Unix(file)));
    let relay = Relay::listen_at(ListenAddress::on_loopback(ANY), text).unwrap();
    let (near, far) = tokio::join!(TcpStream::connect(relay.address()), listener.accept());
    (relay, near.unwrap(), far.unwrap().0)
}

/// Runs the sidecar helper as a local process.
fn spawn_helper(helper: &RelayHelper) -> Child {
    let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
    let piped = std::process::Stdio::piped;
    let mut child = command
        .arg("relay")
        .stdin(piped())
        .stdout(piped())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let input = child.stdin.take().unwrap();
    let output = child.stdout.take().unwrap();
    let stream: HelperStream = tokio::io::join(Box::pin(output), Box::pin(input));
    drop(helper.spawn_control_task(Box::pin(async { Ok(stream) })).unwrap());
    child
}

/// Connects where a helper listens, once it does.
async fn connect_to(relay: &Relay) -> TcpStream {
    let at = SocketAddr::new(ANY.ip(), relay.port());
    wait_for("the helper's relay", async || TcpStream::connect(at).await.ok()).await
}

/// A relayed connection in a helper, and a second relay here that leads there through it.
async fn sidecar_connection() -> (Relay, TcpStream, TcpStream, (Relay, Child, std::fs::File)) {
    // Helpers all start at the same port and normally have their own network, so only one runs at a time here.
    let turn = crate::support::env::lock("sidecar-port");

    // One that was just ended may have it for a moment longer.
    drop(
        wait_for("the helpers' port", async || {
            TcpListener::bind(("0.0.0.0", 10_000)).await.ok()
        })
        .await,
    );
    let helper = RelayHelper::default();
    let child = spawn_helper(&helper);
    let listener = TcpListener::bind(ANY).await.unwrap();
    let (_, text) = watch::channel(Some(listener.local_addr().unwrap().into()));
    let relay = Relay::listen_at(RelaySite::Sidecar(helper.clone()), text).unwrap();
    drop(connect_to(&relay).await);
    drop(
        timeout(TIMEOUT, listener.accept())
            .await
            .expect("the helper's relay leads there")
            .unwrap(),
    );
    let there = helper.dial_target(SocketAddr::new(ANY.ip(), relay.port()));
    let (_, text) = watch::channel(Some(there));
    let tunnel = Relay::listen_at(ListenAddress::on_loopback(ANY), text).unwrap();
    let (near, far) = tokio::join!(TcpStream::connect(tunnel.address()), listener.accept());
    (relay, near.unwrap(), far.unwrap().0, (tunnel, child, turn))
}

fn bytes(seed: u64, length: usize) -> Vec<u8> {
    let mut random = fastrand::Rng::with_seed(seed);
    (0..length).map(|_| random.u8(..)).collect()
}

fn slow(delay_ms: u64, jitter_ms: u64) -> DirectionFaults {
    DirectionFaults {
        slow: LinkDelay::new(delay_ms * 1_000, jitter_ms * 1_000),
        ..DirectionFaults::default()
    }
}

/// Cut, slow, throttled, or some of it; never refused.
fn any_lane(random: &mut fastrand::Rng) -> DirectionFaults {
    let slow = if random.bool() {
        LinkDelay::new(random.u64(500..3_000), random.u64(0..500))
    } else {
        None
    };

    let rate = if random.u8(..) < 80 {
        Some(random.u64(1_000_000..50_000_000))
    } else {
        None
    };

    DirectionFaults {
        cut: random.u8(..) < 80,
        slow,
        rate,
        ..DirectionFaults::default()
    }
}

const TIMEOUT: Duration = Duration::from_secs(30);

const QUIET: Duration = Duration::from_millis(150);

/// Whether this byte comes, and no other. What is wanted is waited for, however long a busy machine takes.
async fn receives(stream: &mut TcpStream, byte: u8, wanted: bool) -> bool {
    let mut buffer = [0; 8];
    match timeout(if wanted { TIMEOUT } else { QUIET }, stream.read(&mut buffer)).await {
        Ok(count) => (count.unwrap(), buffer[0]) == (1, byte),
        Err(_) => false,
    }
}

async fn send(mut to: impl AsyncWrite + Unpin, data: Vec<u8>, seed: u64) {
    let mut random = fastrand::Rng::with_seed(seed);
    let mut rest = &data[..];
    while !rest.is_empty() {
        let piece = random.usize(1..=rest.len().min(60_000));
        to.write_all(&rest[..piece]).await.unwrap();
        rest = &rest[piece..];
    }
    to.shutdown().await.unwrap();
}

#[lab_test(ci, multi_thread)]
async fn random_bytes_arrive_whole_through_cuts_and_heals() {
    for seed in 0..6 {
        let (relay, near, far) = connection().await;
        arrive_whole(seed, relay, near, far).await;
    }

    for seed in 6..9 {
        let (relay, near, far) = connection_to_file().await;
        arrive_whole(seed, relay, near, far).await;
    }

    for seed in 9..12 {
        let (relay, near, far, _there) = sidecar_connection().await;
        arrive_whole(seed, relay, near, far).await;
    }
}

/// If the helper is killed its connections close, and its replacement keeps the faults and counters.
#[lab_test]
async fn restarted_helper_gets_the_current_state() {
    let (relay, mut near, mut far, (_tunnel, mut child, _turn)) = sidecar_connection().await;
    near.write_u8(7).await.unwrap();
    assert_eq!(far.read_u8().await.unwrap(), 7);
    relay.set_faults(RelayFaults::cut());
    let before = relay.synced_stats().await;
    assert_eq!((before.up.bytes, before.opened, before.open), (1, 2, 1));
    child.kill().await.unwrap();
    assert!(matches!(near.read(&mut [0]).await, Ok(0) | Err(_)), "it has ended");
    wait_for("the end of its counts", async || {
        (relay.stats().open == 0).then_some(())
    })
    .await;
    drop((near, far));
    let _child = spawn_helper(&relay.helper().expect("it is there"));
    let mut near = connect_to(&relay).await;
    near.write_u8(8).await.unwrap();
    assert!(!receives(&mut near, 0, false).await, "the link is still cut");
    relay.set_faults(RelayFaults::default());
    wait_for("a count", async || {
        (relay.synced_stats().await.opened == 3).then_some(())
    })
    .await;
}

async fn arrive_whole(
    seed: u64,
    relay: Relay,
    near: TcpStream,
    far: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) {
    let up = bytes(seed, 3_000_000);
    let down = bytes(seed + 100, 2_000_000);
    let (mut near_in, near_out) = near.into_split();
    let (mut far_in, far_out) = split(far);
    let sending = tokio::spawn(send(near_out, up.clone(), seed));
    let answering = tokio::spawn(send(far_out, down.clone(), seed + 7));
    let mut random = fastrand::Rng::with_seed(seed);
    let faults = async {
        for _ in 0..40 {
            // The even ones are cuts and heals alone; the odd ones anything.
            let one = any_lane(&mut random);
            let other = any_lane(&mut random);
            relay.set_faults(if seed.is_multiple_of(2) {
                RelayFaults::cut()
            } else {
                RelayFaults { up: one, down: other }
            });
            tokio::time::sleep(Duration::from_micros(random.u64(0..3_000))).await;
            if seed.is_multiple_of(2) || random.bool() {
                relay.set_faults(RelayFaults::default());
            }

            tokio::time::sleep(Duration::from_micros(random.u64(0..1_000))).await;
        }
        relay.set_faults(RelayFaults::default());
    };
    let mut got_up = Vec::new();
    let mut got_down = Vec::new();
    let (one, two, ()) = tokio::join!(
        far_in.read_to_end(&mut got_up),
        near_in.read_to_end(&mut got_down),
        faults
    );
    one.unwrap();
    two.unwrap();
    assert!(got_up == up && got_down == down, "seed {seed}");
    sending.await.unwrap();
    answering.await.unwrap();
    let reading = relay.synced_stats().await;
    assert_eq!((reading.up.bytes, reading.down.bytes), (3_000_000, 2_000_000));
    assert_eq!(
        (reading.up.messages, reading.down.messages),
        (None, None),
        "that was no PostgreSQL"
    );
    wait_for("the connection's end", async || (relay.stats().open == 0).then_some(())).await;
}

#[lab_test]
async fn connections_are_refused_until_an_upstream_is_set() {
    let (relay, tx) = relay_to(None);
    let mut waits = TcpStream::connect(relay.address()).await.unwrap();
    assert!(
        timeout(QUIET, waits.read_u8()).await.is_err(),
        "no target is set yet: it waits"
    );
    tx.send_replace(Some(DialTarget::Down));
    assert_eq!(waits.read(&mut [0]).await.unwrap(), 0, "closed");
    let mut late = TcpStream::connect(relay.address()).await.unwrap();
    assert_eq!(late.read(&mut [0]).await.unwrap(), 0, "closed as soon as it came");
    let listener = TcpListener::bind(ANY).await.unwrap();
    tx.send_replace(Some(listener.local_addr().unwrap().into()));
    let (near, far) = tokio::join!(TcpStream::connect(relay.address()), listener.accept());
    far.unwrap().0.write_u8(7).await.unwrap();
    assert!(receives(&mut near.unwrap(), 7, true).await);
}

#[lab_test]
async fn pending_connect_is_aborted_when_the_upstream_changes() {
    // Nothing accepts there and the backlog is full, so the next attempt is neither accepted nor refused.
    let full = TcpSocket::new_v4().unwrap();
    full.bind(ANY).unwrap();
    let full = full.listen(0).unwrap();
    let there = full.local_addr().unwrap();
    let mut queued = Vec::new();
    while let Ok(taken) = timeout(QUIET, TcpStream::connect(there)).await {
        queued.push(taken.unwrap());
    }

    let (relay, tx) = relay_to(Some(there));
    let mut near = TcpStream::connect(relay.address()).await.unwrap();
    assert!(
        timeout(QUIET, near.read_u8()).await.is_err(),
        "the connection attempt is in progress"
    );
    let listener = TcpListener::bind(ANY).await.unwrap();
    tx.send_replace(Some(listener.local_addr().unwrap().into()));
    let reached = timeout(TIMEOUT, listener.accept()).await;
    reached
        .expect("the new address is dialled, within the second that an attempt may take")
        .unwrap()
        .0
        .write_u8(7)
        .await
        .unwrap();
    assert!(receives(&mut near, 7, true).await);
    drop((full, queued));
}

#[lab_test]
async fn half_close_passes_and_the_other_half_lives() {
    let (_relay, mut near, mut far) = connection().await;
    near.shutdown().await.unwrap();
    let mut rest = Vec::new();
    far.read_to_end(&mut rest).await.unwrap();
    far.write_all(b"still here").await.unwrap();
    drop(far);
    near.read_to_end(&mut rest).await.unwrap();
    assert_eq!(rest, b"still here");
}

#[lab_test]
async fn a_relay_outlives_its_upstream_and_follows_it() {
    let (relay, tx) = relay_to(None);
    let mut rest = Vec::new();
    let mut early = TcpStream::connect(relay.address()).await.unwrap();
    assert!(
        timeout(Duration::from_millis(100), early.read(&mut [0])).await.is_err(),
        "it waits for an upstream"
    );
    let listener = TcpListener::bind(ANY).await.unwrap();
    tx.send_replace(Some(listener.local_addr().unwrap().into()));
    drop(listener.accept().await.unwrap());
    assert_eq!(early.read_to_end(&mut rest).await.unwrap_or(0), 0);
    drop(listener);

    for _ in 0..2 {
        let listener = TcpListener::bind(ANY).await.unwrap();
        tx.send_replace(Some(listener.local_addr().unwrap().into()));
        let (near, far) = tokio::join!(TcpStream::connect(relay.address()), listener.accept());
        let mut near = near.unwrap();
        let mut far = far.unwrap().0;
        far.write_all(b"x").await.unwrap();
        drop(far);
        assert_eq!(near.read_to_end(&mut rest).await.unwrap(), 1);
    }

    assert_eq!(relay.stats().opened, 3);
}

#[lab_test(multi_thread)]
async fn a_cut_between_a_standby_and_its_primary_is_proved_by_a_probe() {
    let Some(lab) = Lab::new() else { return };
    let p = lab.primary("p", &[]).await;
    let (relay, _tx) = relay_to(Some(p.address));
    let s1 = lab.standby("s1", relay.port()).await;
    let arrives = async |beat: i64, limit: Duration| {
        p.control.write_heartbeat(0, beat).await.unwrap();
        let end = Instant::now() + limit;
        while Instant::now() < end {
            if latest_heartbeat(&s1.control).await.unwrap() == Some(beat) {
                return true;
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        false
    };
    assert!(arrives(1, Duration::from_secs(10)).await);
    relay.set_faults(RelayFaults::cut());
    assert!(
        !arrives(2, Duration::from_millis(500)).await,
        "the probe passed a cut link"
    );
    let sample = p.control.sample().await.unwrap();
    assert_eq!(
        sample.senders[0].state,
        Stream::Streaming,
        "no reset: the primary doesn't know yet"
    );
    relay.set_faults(RelayFaults::default());
    assert!(arrives(3, Duration::from_secs(2)).await, "the link was healed");
}

#[lab_test(multi_thread)]
async fn messages_and_round_trips_of_a_real_session_are_counted() {
    let Some(lab) = Lab::new() else { return };
    let p = lab.primary("p", &[]).await;
    let (relay, _tx) = relay_to(Some(p.address));
    let control = p.control_at(relay.address());
    control.write_heartbeat(0, 1).await.unwrap();

    // A response is counted after it is forwarded, so the receiver may check too early.
    let all = async || {
        let now = relay.stats();
        tokio::time::sleep(Duration::from_millis(100)).await;
        (relay.stats() == now).then_some(now)
    };
    let before = wait_for("all that has passed", all).await;
    for beat in 2..12 {
        control.write_heartbeat(0, beat).await.unwrap();
    }

    let after = wait_for("all that has passed", all).await;
    let sent = |p: DirectionTraffic| p.messages.expect("nothing was lost");
    assert_eq!(
        after.round_trips - before.round_trips,
        10,
        "one statement, one round trip"
    );

    // Bind, Execute, Sync; BindComplete, CommandComplete, ReadyForQuery.
    let up = sent(after.up) - sent(before.up);
    let down = sent(after.down) - sent(before.down);
    println!("{up} messages up, {down} down in 10 statements");
    assert!(
        up >= 30 && up % 10 == 0 && down >= 30 && down % 10 == 0,
        "{up} up, {down} down"
    );

    // The same inside a stream of WAL.
    let (stream, _tx) = relay_to(Some(p.address));
    let s1 = lab.standby("s1", stream.port()).await;
    let wal = async || {
        let passed = stream.stats().down;
        (passed.bytes > 0 && latest_heartbeat(&s1.control).await.ok().flatten() == Some(11)).then_some(passed)
    };
    let begun = sent(wait_for("the stream", wal).await);
    p.control.write_heartbeat(0, 99).await.unwrap();
    wait_for("more of it", async || (sent(stream.stats().down) > begun).then_some(())).await;
}

/// A port that is held and never served, as Podman does before it leads to the container.
#[lab_test]
async fn a_connection_that_was_never_answered_ends_once_the_upstream_answers_others() {
    let (relay, mut near, mut far) = connection().await;
    near.write_all(b"?").await.unwrap();
    assert!(receives(&mut far, b'?', true).await);
    let mut other = TcpStream::connect(relay.address()).await.unwrap();
    far.write_all(b"!").await.unwrap();
    assert!(receives(&mut near, b'!', true).await);
    relay.set_faults(RelayFaults::cut());
    relay.notify_upstream_ready();
    assert!(!receives(&mut other, b'!', false).await, "a cut is silent");
    relay.set_faults(RelayFaults::default());
    let ended = timeout(TIMEOUT, other.read(&mut [0; 8])).await.unwrap();
    assert!(matches!(ended, Ok(0) | Err(_)), "{ended:?}");
    far.write_all(b"!").await.unwrap();
    assert!(receives(&mut near, b'!', true).await, "the other continues");
}

/// After retargeting, existing connections would get another link's faults.
#[lab_test]
async fn all_connections_end_when_it_hangs_up_and_new_ones_come_through() {
    let listener = TcpListener::bind(ANY).await.unwrap();
    let (relay, _tx) = relay_to(Some(listener.local_addr().unwrap()));
    let come = async || {
        let (near, far) = tokio::join!(TcpStream::connect(relay.address()), listener.accept());
        (near.unwrap(), far.unwrap().0)
    };
    let (mut near, mut far) = come().await;
    far.write_all(b"!").await.unwrap();
    assert!(receives(&mut near, b'!', true).await);
    relay.close_all_connections();
    let ended = timeout(TIMEOUT, near.read(&mut [0; 8])).await.unwrap();
    assert!(matches!(ended, Ok(0) | Err(_)), "{ended:?}");
    let (mut near, mut far) = come().await;
    far.write_all(b"!").await.unwrap();
    assert!(receives(&mut near, b'!', true).await);
}

/// Drivers that know several servers continue to the next one only where a connection is refused.
#[lab_test]
async fn listener_refuses_while_it_has_no_upstream() {
    let listener = TcpListener::bind(ANY).await.unwrap();
    let there = DialTarget::from(listener.local_addr().unwrap());
    let (tx, text) = watch::channel(Some(there.clone()));
    let relay = Relay::listen_at(ListenAddress::on_loopback(ANY).close_when_down(), text).unwrap();
    for _ in 0..3 {
        tx.send_replace(Some(DialTarget::Down));
        wait_for("a refusal", async || {
            let came = TcpStream::connect(relay.address()).await;
            came.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
                .then_some(())
        })
        .await;
        tx.send_replace(Some(there.clone()));
        wait_for("a connection", async || TcpStream::connect(relay.address()).await.ok()).await;
    }
}

/// How many round trips pgbench takes for this many transactions, log-in and all.
async fn round_trips(server: &crate::support::pgserver::TestServer, script: &str, transactions: u64) -> u64 {
    let (relay, _tx) = relay_to(Some(server.control.address()));
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("script.sql");
    std::fs::write(&file, script).unwrap();
    let mut bench = server.program("pgbench");
    bench
        .args(["-n", "-M", "prepared", "-t", &transactions.to_string(), "-f"])
        .arg(&file);
    bench.args([
        "-h",
        "127.0.0.1",
        "-p",
        &relay.port().to_string(),
        "-U",
        "replab",
        "lab",
    ]);
    let ended = tokio::task::spawn_blocking(move || bench.output().unwrap())
        .await
        .unwrap();
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
    relay.synced_stats().await.round_trips
}

/// pgbench knows how often it waits for an answer: once for each statement, and once for a whole pipeline.
#[lab_test]
async fn pgbench_takes_as_many_round_trips_as_are_counted() {
    let Some(lab) = Lab::new() else { return };
    let server = lab.primary("p", &[]).await;
    let plain = "SELECT 1;\nSELECT 2;\nSELECT 3;\n";
    for (script, each) in [
        (plain.to_owned(), 3),
        (format!("\\startpipeline\n{plain}\\endpipeline\n"), 1),
    ] {
        let few = round_trips(&server, &script, 10).await;
        let many = round_trips(&server, &script, 30).await;
        assert_eq!(many - few, 20 * each, "{script}");
    }
}

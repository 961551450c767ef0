//! What the relay costs: the time of a synchronous commit that waits for a standby behind a relay, against one that
//! waits for a standby linked directly to the same primary, in rotating order. The lab is brought up as always, so all
//! begin with a relay; then one of them is repointed to the primary's own address, and one to a bare forwarder: two
//! threads that read and write and do nothing else. What that one costs, any proxy costs (docs/development/decisions, speed
//! limits).

use std::io::{self, Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream};
use std::process::ExitCode;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use replab_data::NodeName;
use replab_data::nodes::topology::Topology;
use replab_data::terms::Stream;
use replab_data::work::write_ids::Ack;
use replab_drive::{Context, Endpoint, RoleHolders};
use replab_pg::TemplateKey;
use replab_pg::conf::{self, PASSFILE, Upstream};
use replab_relay::DialTarget;
use replab_runtime::docker::{Engine, Image, RelayMode};
use replab_runtime::process::{ProcessRuntime, Programs};
use replab_runtime::{Dirs, NodePath, owner};
use replab_workload::{WriterConfig, WriterEvent, Writers};
use tokio::sync::{mpsc, watch};
use tokio::time::sleep;

use crate::common::lab::drive;
use crate::common::{Bench, BenchError, Goal, Run, Spread, docker, processes, sidecar};

const ROUNDS: usize = 15;
const SPAN: Duration = Duration::from_millis(500);
/// Log-ins, and the first commits under another rule.
const WARM: Duration = Duration::from_millis(300);
const CLIENTS: [u32; 2] = [1, 8];
/// Maximum relay overhead per backend; the second value is relative to a bare forwarder.
const LIMITS: [(&str, f64, f64); 3] = [("process", 1.15, 1.1), ("docker", 1.25, 1.1), ("sidecar", 1.25, 1.1)];
/// Minimum throughput of the sidecar stream, relative to a bare echo over such a stream.
const STREAM_LIMIT: f64 = 0.8;
/// Maximum extra startup time with sidecar relays, in milliseconds.
const UP_LIMIT: f64 = 300.0;
/// What an address for other programs may cost a commit.
const ENDPOINT_LIMIT: f64 = 1.15;
/// How long a repointed standby may take to stream again.
const RESTREAM_TIMEOUT: Duration = Duration::from_secs(30);

pub fn run() -> ExitCode {
    crate::common::run("relay", relay, docker::sweep)
}

async fn relay(bench: &mut Bench) -> Run<()> {
    // For each number of clients: three backends, the endpoint and the sidecar's stream. Then the stream's volume, and
    // startup.
    bench.share_time_among(5 * CLIENTS.len() + 2);
    let topology = Topology::primary_with_standbys(3);
    let dir = processes::work_dir()?;
    let dirs = Dirs {
        cache: dir.path().join("cache"),
        state: dir.path().join("state"),
    };

    if wanted(bench, "process") {
        let key = TemplateKey::load_or_create(&dirs.cache)?;
        let programs = Programs::find(None, None)?;
        let runtime = ProcessRuntime::new(owner::this_process_as_owner(owner::new_lab_id()), &dirs, programs)?;
        let lab = drive(runtime, &key, &topology).await?.1;
        let target = lab.runtime.control_address(&name("p")).await?;
        measure(bench, "process", lab, target).await?;
    }

    if !wanted(bench, "docker") && !wanted(bench, "sidecar") {
        return Ok(());
    }

    let (engine, image) = docker::engine_and_image().await?;
    let key = match replab::app::paths::xdg_base_dirs() {
        Ok(dirs) => TemplateKey::load_or_create(&dirs.cache)?,
        Err(_) => TemplateKey::load_or_create(dir.path())?,
    };
    if wanted(bench, "docker") {
        let runtime = sidecar::runtime(&engine, &image, RelayMode::Host).await?;
        let lab = drive(runtime, &key, &topology).await?.1;
        let target = lab.runtime.control_address(&name("p")).await?;
        measure(bench, "docker", lab, target).await?;
    }

    if wanted(bench, "sidecar") {
        let runtime = sidecar::runtime(&engine, &image, RelayMode::Sidecar).await?;
        let lab = drive(runtime, &key, &topology).await?.1;
        stream(bench, &engine, &image, &lab).await?;
        // The writers bypass the sidecar: only the path between the nodes is measured.
        let DialTarget::Sidecar(_, target) = lab.runtime.relay_dial_target(&name("p")).await? else {
            return Err(BenchError::from("the relays don't run in a sidecar"));
        };
        measure(bench, "sidecar", lab, target).await?;
    }

    if bench.wants("sidecar up") {
        up(bench, &engine, &image, &key).await?;
    }
    Ok(())
}

/// Sidecar stream latency: an empty query against an echoed message of the same size.
async fn stream(bench: &mut Bench, engine: &Engine, image: &Image, lab: &Context) -> Run<()> {
    let mut echo = sidecar::Echo::start(engine, image).await?;
    let port = lab.runtime.control_address(&name("p")).await?.port();
    for clients in CLIENTS {
        let case = format!("sidecar stream x{clients}");
        if !bench.wants(&case) {
            continue;
        }

        let rounds = bench.rounds(ROUNDS);
        let turns = bench.alternate::<2>(rounds, async |side| {
            let took = if side == 0 {
                echo.message_interval(clients).await?
            } else {
                sidecar::queries(lab, port, clients).await?
            };
            Ok(1e6 / took)
        });
        let [bare, ours] = turns.await?;

        // A query does more than an echo: it passes three more connections and a server. So no goal is set.
        let bare = Spread::of(&bare).median;
        let ours = Spread::of(&ours).median;
        bench.report(&case, &format!("{ours:.0} empty queries a second, {bare:.0} echoes"));
    }

    if bench.wants("sidecar stream volume") {
        let rounds = bench.rounds(ROUNDS);
        let turns = bench.alternate::<2>(rounds, async |side| {
            if side == 0 {
                echo.throughput().await
            } else {
                sidecar::result_throughput(lab, port).await
            }
        });
        let [bare, ours] = turns.await?;
        bench.compare(
            "sidecar stream volume",
            "MB/s",
            ("echo", &bare),
            &ours,
            Goal::AtLeast(STREAM_LIMIT),
        );
    }
    Ok(())
}

/// Startup of a primary and two standbys, with host relays and with sidecar relays.
async fn up(bench: &mut Bench, engine: &Engine, image: &Image, key: &TemplateKey) -> Run<()> {
    let rounds = bench.rounds(ROUNDS);
    let topology = Topology::primary_with_standbys(2);
    let [on_host, in_sidecar] = bench
        .alternate::<2>(rounds, async |side| {
            let began = Instant::now();
            let runtime = sidecar::runtime(engine, image, [RelayMode::Auto, RelayMode::Sidecar][side]).await?;
            let lab = drive(runtime, key, &topology).await?.1;
            let took = began.elapsed().as_secs_f64() * 1e3;
            replab_drive::tear_down_lab(&lab).await?;
            Ok(took)
        })
        .await?;

    let longer: Vec<f64> = in_sidecar
        .iter()
        .zip(&on_host)
        .map(|(in_sidecar, on_host)| in_sidecar - on_host)
        .collect();
    let each = |times: &[f64]| times.iter().map(|ms| format!("{ms:.0}")).collect::<Vec<_>>().join(" ");
    bench.report(
        "sidecar up",
        &format!("in turn: sidecar {} ms | host {} ms", each(&in_sidecar), each(&on_host)),
    );
    bench.goal(
        "sidecar up, ms longer",
        Spread::of(&longer).median,
        Goal::AtMost(UP_LIMIT),
    );
    Ok(())
}

fn case(backend: &str, clients: u32) -> String {
    format!("{backend} x{clients}")
}

fn wanted(bench: &Bench, backend: &str) -> bool {
    let more = match backend {
        "docker" => "docker endpoint",
        "sidecar" => "sidecar stream",
        _ => backend,
    };
    let volume = backend == "sidecar" && bench.wants("sidecar stream volume");
    volume
        || CLIENTS
            .iter()
            .any(|clients| bench.wants(&case(backend, *clients)) || bench.wants(&case(more, *clients)))
}

fn name(text: &str) -> NodeName {
    text.parse().expect("a name")
}

async fn measure(bench: &mut Bench, backend: &str, lab: Arc<Context>, target: SocketAddr) -> Run<()> {
    let p = name("p");
    let direct = lab.runtime.direct_address(&p).await?;
    bypass_relay(&lab, &name("s1"), &direct).await?;
    let control = lab.control_connection(&p)?;

    // A standby in a container would have to reach this host: the bare forwarder serves processes only.
    let bare = backend == "process";
    if bare {
        bypass_relay(&lab, &name("s3"), &("127.0.0.1".to_owned(), forward_bare(target)?)).await?;
    }

    let mut first_client = 1;
    for clients in CLIENTS {
        let case = case(backend, clients);
        if !bench.wants(&case) {
            continue;
        }

        let rounds = bench.rounds(ROUNDS);
        let (_, over_direct, over_bare) = LIMITS
            .into_iter()
            .find(|(of, ..)| *of == backend)
            .expect("a known backend");
        let [direct, relayed, forwarded] = bench
            .alternate::<3>(rounds, async |side| {
                if side == 2 && !bare {
                    return Ok(f64::NAN);
                }

                control
                    .set_sync_standby_names(["FIRST 1 (s1)", "FIRST 1 (s2)", "FIRST 1 (s3)"][side])
                    .await?;
                control.checkpoint().await?;
                first_client += 100;
                let plan = WriterConfig {
                    target: Some(target),
                    clients,
                    ..WriterConfig::default()
                };
                commit_time(&lab, plan, first_client).await
            })
            .await?;

        bench.compare(
            &case,
            "us a commit",
            ("direct", &direct),
            &relayed,
            Goal::AtMost(over_direct),
        );

        if bare {
            let case = format!("{case} / bare forwarder");
            bench.compare(
                &case,
                "us a commit",
                ("bare", &forwarded),
                &relayed,
                Goal::AtMost(over_bare),
            );
        }
    }

    // As processes a local commit takes less than a millisecond, and any hop shows: containers are what the goal is
    // about.
    if backend == "docker" {
        endpoints(bench, &lab, target).await?;
    }

    Ok(replab_drive::tear_down_lab(&lab).await?)
}

/// The same for programs that aren't the lab's own: by the address that follows the primary, against the server's own
/// address.
async fn endpoints(bench: &mut Bench, lab: &Context, target: SocketAddr) -> Run<()> {
    let parts = RoleHolders {
        primary: Some(name("p")),
        standby: None,
    };
    let all = lab.ensure_endpoint_addresses(&parts).await?;
    let (_, follows) = all
        .iter()
        .find(|(endpoint, _)| *endpoint == Endpoint::Primary)
        .expect("the primary's address");
    let control = lab.control_connection(&name("p"))?;
    control.set_sync_standby_names("").await?;
    let mut first_client = 1_000_000;

    for clients in CLIENTS {
        let case = format!("docker endpoint x{clients}");
        if !bench.wants(&case) {
            continue;
        }

        let rounds = bench.rounds(ROUNDS);
        let [direct, relayed] = bench
            .alternate::<2>(rounds, async |side| {
                control.checkpoint().await?;
                first_client += 100;
                let plan = WriterConfig {
                    target: Some([target, *follows][side]),
                    clients,
                    ..WriterConfig::default()
                };
                commit_time(lab, plan, first_client).await
            })
            .await?;

        bench.compare(
            &case,
            "us a commit",
            ("direct", &direct),
            &relayed,
            Goal::AtMost(ENDPOINT_LIMIT),
        );
    }
    Ok(())
}

/// Listens and forwards in both directions until its connections close. Returns the port.
fn forward_bare(to: SocketAddr) -> io::Result<u16> {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    let port = listener.local_addr()?.port();
    thread::spawn(move || {
        for from in listener.incoming() {
            let from = from?;
            let to = TcpStream::connect(to)?;
            from.set_nodelay(true)?;
            to.set_nodelay(true)?;
            let back_from = to.try_clone()?;
            let back_to = from.try_clone()?;
            thread::spawn(move || forward(from, to));
            thread::spawn(move || forward(back_from, back_to));
        }
        Ok::<_, io::Error>(())
    });
    Ok(port)
}

fn forward(mut from: TcpStream, mut to: TcpStream) -> io::Result<()> {
    let mut buffer = vec![0; 64 * 1024];
    loop {
        match from.read(&mut buffer)? {
            0 => return Ok(()),
            n => to.write_all(&buffer[..n])?,
        }
    }
}

/// Makes a standby bypass its relay and stream from this address.
async fn bypass_relay(lab: &Context, standby: &NodeName, (host, port): &(String, u16)) -> Run<()> {
    let passfile = lab
        .runtime
        .server_side_path(standby, &NodePath::Private(PASSFILE.to_owned()));
    let from = Upstream::with_slot(host.clone(), *port, standby);
    let conninfo = conf::primary_conninfo(standby, &from, &passfile);
    let control = lab.control_connection(standby)?;
    control.alter_system("primary_conninfo", Some(&conninfo)).await?;
    let wanted = format!("{host}:{port}");
    let end = Instant::now() + RESTREAM_TIMEOUT;

    loop {
        let receiver = control.sample().await?.receiver;
        if receiver
            .as_ref()
            .is_some_and(|r| r.status == Stream::Streaming && r.sender == wanted)
        {
            return Ok(());
        }

        if Instant::now() >= end {
            return Err(BenchError::from(format!(
                "{standby} should stream from {wanted}: {receiver:?}"
            )));
        }

        sleep(Duration::from_millis(20)).await;
    }
}

/// Microseconds that a commit takes, each client writing one after another as fast as they return.
async fn commit_time(lab: &Context, plan: WriterConfig, first_client: u32) -> Run<f64> {
    let (tx, events) = mpsc::channel(64);
    let clients = f64::from(plan.clients);
    let writers = Writers::spawn(lab.passwords.writer.clone(), first_client, tx)?;
    writers.set_plan(plan);
    let (text, mut acked) = watch::channel(0_u64);
    let counting = tokio::spawn(count(events, text));
    acked.wait_for(|count| *count > 0).await?;
    sleep(WARM).await;
    acked.changed().await?;
    let began = Instant::now();
    let before = *acked.borrow_and_update();
    sleep(SPAN).await;
    acked.changed().await?;
    let commits = *acked.borrow() - before;
    let span = began.elapsed();
    writers.stop().await;
    counting.await?;
    Ok(clients * span.as_secs_f64() * 1e6 / commits as f64)
}

async fn count(mut events: mpsc::Receiver<WriterEvent>, total: watch::Sender<u64>) {
    while let Some(event) = events.recv().await {
        if let WriterEvent::PendingWrites { completed, .. } = event {
            let new: u64 = completed
                .iter()
                .filter(|(_, ack)| *ack == Ack::Acked)
                .map(|(range, _)| range.count())
                .sum();
            total.send_modify(|count| *count += new);
        }
    }
}

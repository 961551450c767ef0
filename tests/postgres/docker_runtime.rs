//! The Docker runtime against a real engine and real servers: images `replab/postgres:17`, `:18` and `:19`.

mod images;
mod maintenance;
mod probe_script;
mod reconnect;
mod states;

use std::time::{Duration, Instant};

use bollard::models::{ContainerConfig, ContainerCreateBody};
use bollard::query_parameters::{
    CommitContainerOptionsBuilder, CreateContainerOptions, CreateContainerOptionsBuilder, RemoveContainerOptions,
    WaitContainerOptions,
};
use futures_util::StreamExt as _;
use replab_data::NodeName;
use replab_data::nodes::sample::NodeState;
use replab_relay::{DialTarget, RelaySite};
use replab_runtime::docker::{self, DockerRuntime, Engine};
use replab_runtime::{
    DataOrigin, Leftover, NodeFile, NodeJob, NodePath, Nodes as _, Owner, Power as _, Provision as _, RuntimeEvent,
    TemplateSpec, owner,
};
use states::{files_round_trip, states_are_reported};
use tokio::sync::mpsc;

use crate::support::env::raw_engine;
use crate::support::images::engine_or_skip;

const TIMEOUT: Duration = Duration::from_mins(1);

/// A lab whose things are removed at the end, also when the test fails.
struct Lab {
    runtime: DockerRuntime,
    events: mpsc::Receiver<RuntimeEvent>,
    template: TemplateSpec,
    engine: Engine,
    owner: Owner,
    bare: bollard::Docker,
    strangers: Vec<String>,
    image: std::sync::OnceLock<String>,
}

fn template(mark: &str) -> TemplateSpec {
    TemplateSpec {
        initdb: vec!["--wal-segsize=1".into()],
        conf: format!("# {mark}\nshared_buffers = 16MB\nwal_level = logical\nlog_connections = off\n"),
        hba: "local all all trust\nhost all all all trust\nhost replication all all trust\n".into(),
        sql: "CREATE TABLE seen (id int PRIMARY KEY);\nINSERT INTO seen VALUES (1);\n".into(),
    }
}

impl Lab {
    async fn new(engine: &Engine, image: &docker::Image, through: &Engine) -> Self {
        let owner = owner::this_process_as_owner(owner::new_lab_id());
        let runtime = DockerRuntime::new(owner.clone(), through.clone(), image.clone());
        let events = runtime.take_event_receiver().expect("taken once");
        assert!(runtime.take_event_receiver().is_none());
        let bare = raw_engine().await.expect("an engine");
        let template = template(&owner.lab);
        let engine = engine.clone();
        Self {
            runtime,
            events,
            template,
            engine,
            owner,
            bare,
            strangers: Vec::new(),
            image: std::sync::OnceLock::new(),
        }
    }

    async fn prepare(&self) {
        let (progress, _phases) = mpsc::unbounded_channel();
        self.runtime
            .prepare_templates(std::slice::from_ref(&self.template), &progress)
            .await
            .expect("a template");
        self.remember();
    }

    /// The template image is this test's own, and goes with it.
    fn remember(&self) {
        self.image
            .get_or_init(|| self.runtime.template_image_id().expect("prepared"));
    }

    async fn up(&self, node: &NodeName) {
        self.runtime
            .create(node, DataOrigin::Template(0), &[])
            .await
            .expect("created");
        self.runtime.start(node).await.expect("started");
    }

    fn container(&self, node: &NodeName) -> String {
        format!("replab-{}-{node}", self.owner.lab)
    }

    /// When the node's container was started last.
    async fn started(&self, node: &NodeName) -> Option<String> {
        let found = self
            .bare
            .inspect_container(&self.container(node), None)
            .await
            .expect("it is there");
        found.state.and_then(|state| state.started_at)
    }

    async fn port(&self, node: &NodeName) -> u16 {
        self.runtime.control_address(node).await.expect("an address").port()
    }

    /// Takes events until one satisfies `wanted`; returns all of them.
    async fn until(&mut self, wanted: impl Fn(&RuntimeEvent) -> bool) -> Vec<RuntimeEvent> {
        let mut seen = Vec::new();
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        loop {
            let event = tokio::time::timeout_at(deadline, self.events.recv()).await;
            let event = event.unwrap_or_else(|_| panic!("not reported in time; only {seen:?}"));
            seen.push(event.expect("the runtime lives"));
            if seen.last().is_some_and(&wanted) {
                return seen;
            }
        }
    }

    async fn until_state(&mut self, node: &NodeName, state: NodeState) -> Vec<RuntimeEvent> {
        let wanted = RuntimeEvent::State(node.clone(), state);
        self.until(|event| *event == wanted).await
    }

    /// Creates an unrelated container.
    async fn decoy(&mut self, name: &str, image: &str) -> String {
        let options = CreateContainerOptionsBuilder::new().name(name).build();
        let body = ContainerCreateBody {
            image: Some(image.to_owned()),
            ..ContainerCreateBody::default()
        };
        let id = self
            .bare
            .create_container(Some(options), body)
            .await
            .expect("a stranger")
            .id;
        self.strangers.push(id.clone());
        id
    }

    /// How many containers, networks and volumes of this lab are on the engine.
    async fn left(&self) -> usize {
        let all = docker::list_leftovers(&self.engine, owner::is_alive)
            .await
            .expect("a list");
        all.iter()
            .filter(|one| one.owner.as_ref().is_some_and(|owner| owner.lab == self.owner.lab))
            .count()
    }

    /// No node may have a volume but the lab's store: one without the lab's label would be left.
    async fn has_volumes(&self, node: &NodeName) -> bool {
        let found = self
            .bare
            .inspect_container(&self.container(node), None)
            .await
            .expect("inspected");
        let store = format!("replab-{}-store", self.owner.lab);
        found
            .mounts
            .unwrap_or_default()
            .iter()
            .any(|mount| mount.name.as_ref() != Some(&store))
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        let engine = self.engine.clone();
        let lab = self.owner.lab.clone();
        let bare = self.bare.clone();
        let strangers = std::mem::take(&mut self.strangers);
        let image = self.image.take();
        let tidy = async move {
            for id in strangers {
                let options = RemoveContainerOptions {
                    force: true,
                    v: true,
                    link: false,
                };
                let _ = bare.remove_container(&id, Some(options)).await;
            }

            for left in docker::list_leftovers(&engine, owner::is_alive).await.expect("a list") {
                if left.owner.as_ref().is_some_and(|owner| owner.lab == lab) {
                    docker::remove(&engine, &left).await.expect("removed");
                }
            }

            let templates = docker::list_cached_images(&engine).await.expect("a list");
            for template in templates.iter().filter(|one| Some(&one.id) == image.as_ref()) {
                docker::remove(&engine, template).await.expect("removed");
            }
        };

        let other = std::thread::spawn(|| {
            tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("a runtime")
                .block_on(tidy);
        });
        if other.join().is_err() {
            eprintln!("lab {} wasn't tidied up", self.owner.lab);
        }
    }
}

fn name(text: &str) -> NodeName {
    text.parse().expect("a name")
}

/// The first column of the first row, as text; asked again until the server accepts connections.
async fn query(port: u16, sql: &str) -> String {
    let config = format!("host=127.0.0.1 port={port} user=postgres dbname=postgres connect_timeout=2");
    let deadline = Instant::now() + TIMEOUT;
    let client = loop {
        match tokio_postgres::connect(&config, tokio_postgres::NoTls).await {
            Ok((client, connection)) => {
                tokio::spawn(connection);
                break client;
            }
            Err(err) if Instant::now() > deadline => panic!("port {port} doesn't answer: {err:?}"),
            Err(_) => tokio::time::sleep(Duration::from_millis(20)).await,
        }
    };
    let rows = client.simple_query(sql).await.expect("a good answer");
    let first = rows.iter().find_map(|row| match row {
        tokio_postgres::SimpleQueryMessage::Row(row) => row.get(0).map(str::to_owned),
        _ => None,
    });
    first.unwrap_or_default()
}

async fn system_identifier(port: u16) -> String {
    query(port, "SELECT system_identifier FROM pg_control_system()").await
}

#[lab_test(extended, multi_thread)]
async fn a_lab_on_17() {
    if let Some((engine, image)) = engine_or_skip(17).await {
        Box::pin(full_lifecycle(&engine, &image)).await;
    }
}

#[lab_test(short, multi_thread)]
async fn a_lab_on_18() {
    if let Some((engine, image)) = engine_or_skip(18).await {
        Box::pin(full_lifecycle(&engine, &image)).await;
    }
}

#[lab_test(extended, multi_thread)]
async fn a_lab_on_19() {
    if let Some((engine, image)) = engine_or_skip(19).await {
        Box::pin(full_lifecycle(&engine, &image)).await;
    }
}

async fn full_lifecycle(engine: &Engine, image: &docker::Image) {
    let mut lab = Lab::new(engine, image, engine).await;
    template_is_created_once(&lab, engine, image).await;
    copies_start(&lab).await;
    containers_are_confined(&lab).await;
    free_space_methods_agree(&lab).await;
    states_are_reported(&mut lab).await;
    files_round_trip(&lab).await;
    jobs_run(&mut lab).await;
    addresses_work(&lab).await;
    decoys_survive(&mut lab, image).await;
    assert_eq!(lab.left().await, 0, "something of the lab is left");
}

async fn template_is_created_once(lab: &Lab, engine: &Engine, image: &docker::Image) {
    let begun = Instant::now();
    let owner = Owner {
        lab: "00000000".into(),
        ..lab.owner.clone()
    };
    let other = DockerRuntime::new(owner, engine.clone(), image.clone());
    let (progress, mut text) = mpsc::unbounded_channel();
    let (one, two) = tokio::join!(
        lab.runtime
            .prepare_templates(std::slice::from_ref(&lab.template), &progress),
        other.prepare_templates(std::slice::from_ref(&lab.template), &progress)
    );
    one.expect("a template");
    two.expect("the same template");
    lab.remember();
    println!("template made by one of two in {:?}", begun.elapsed());
    assert!(lab.runtime.template_image_id().is_some());
    assert_eq!(lab.runtime.template_image_id(), other.template_image_id());
    other.destroy_all().await.expect("its network removed");
    assert!(text.recv().await.is_some_and(|phase| phase.contains("template")));
    let begun = Instant::now();
    lab.prepare().await;
    println!("prepared again in {:?}", begun.elapsed());
    assert_eq!(
        replab_pg::versions::major_of(&lab.runtime.postgres_version()),
        Some(image.major),
        "{}",
        lab.runtime.postgres_version()
    );
}

async fn copies_start(lab: &Lab) {
    let names = [name("p"), name("s1"), name("s2")];
    let begun = Instant::now();
    lab.up(&names[0]).await;
    println!("one created and started in {:?}", begun.elapsed());
    let first = system_identifier(lab.port(&names[0]).await).await;
    println!("... and answers after {:?}", begun.elapsed());
    let begun = Instant::now();
    tokio::join!(lab.up(&names[1]), lab.up(&names[2]));
    println!("two more in parallel in {:?}", begun.elapsed());

    for other in &names[1..] {
        let port = lab.port(other).await;
        assert_eq!(system_identifier(port).await, first);
        assert_eq!(query(port, "SELECT count(*) FROM seen").await, "1");
        assert_eq!(query(port, "SHOW data_checksums").await, "on");
    }

    let err = lab
        .runtime
        .create(&names[0], DataOrigin::Template(0), &[])
        .await
        .expect_err("twice");
    assert!(err.to_string().contains("already"), "{err}");
}

/// If the engine's directory isn't visible, free space is read through a container. Both methods agree here.
async fn free_space_methods_agree(lab: &Lab) {
    let seen = lab.runtime.free_bytes().await.expect("the engine is on this machine");
    let inside = lab.runtime.free_bytes_in_containers().await.expect("a container runs");
    assert!(seen > 0 && seen.abs_diff(inside) < 4 << 30, "{seen} and {inside}");
}

async fn containers_are_confined(lab: &Lab) {
    let found = lab
        .bare
        .inspect_container(&lab.container(&name("p")), None)
        .await
        .expect("inspected");
    assert_confined(&found);
    let config = found.config.expect("config");
    let ports = found.network_settings.and_then(|net| net.ports).unwrap_or_default();
    let bindings: Vec<_> = ports.into_values().flatten().flatten().collect();
    assert_eq!(bindings.len(), 1);
    assert_eq!(bindings[0].host_ip.as_deref(), Some("127.0.0.1"));
    assert_eq!(bindings[0].host_port, Some(lab.port(&name("p")).await.to_string()));
    assert!(!lab.has_volumes(&name("p")).await);
    let reported = format!("{:?} {:?} {:?}", config.env, config.cmd, config.labels).to_lowercase();
    assert!(
        !reported.contains("password") && reported.contains("replab.lab"),
        "{reported}"
    );
}

async fn job(lab: &Lab, node: &NodeName, program: &str, args: &[&str]) -> String {
    let args = args.iter().map(|arg| (*arg).to_owned()).collect();
    let job = NodeJob {
        program: program.into(),
        args,
        limit: TIMEOUT,
        ..NodeJob::default()
    };
    let left = lab.runtime.run(node, &job).await.expect("a job's end");
    assert_eq!(left.code, Some(0), "{}", left.output);
    left.output
}

async fn jobs_run(lab: &mut Lab) {
    let s1 = name("s1");
    let s2 = name("s2");
    while lab.events.try_recv().is_ok() {}
    let text = job(lab, &s1, "pg_controldata", &["{data}"]).await;
    assert!(text.contains("shut down"), "{text}");
    let err = lab
        .runtime
        .run(
            &s2,
            &NodeJob {
                program: "true".into(),
                limit: TIMEOUT,
                ..NodeJob::default()
            },
        )
        .await;

    assert!(
        err.expect_err("it is running")
            .to_string()
            .contains("the server is running")
    );

    // After a kill postmaster.pid says 1, and pg_rewind starts the server for a moment: it must not fail on that.
    lab.runtime.kill(&s2).await.expect("killed");
    lab.until_state(&s2, NodeState::Exited(Some(137))).await;
    let left = job(lab, &s2, "pg_controldata", &["-D", "{data}"]).await;
    assert!(left.contains("in production"), "{left}");
    let from = "host=p user=postgres dbname=postgres";
    let text = job(
        lab,
        &s2,
        "pg_rewind",
        &["--target-pgdata", "{data}", "--source-server", from],
    )
    .await;
    assert!(text.contains("crash recovery"), "{text}");
    let endless = NodeJob {
        program: "sleep".into(),
        args: vec!["60".into()],
        limit: Duration::from_secs(1),
        ..NodeJob::default()
    };
    let err = lab.runtime.run(&s2, &endless).await.expect_err("too long");
    assert!(err.to_string().contains("1 s"), "{err}");
    let failing = NodeJob {
        program: "pg_controldata".into(),
        args: vec!["/no".into()],
        limit: TIMEOUT,
        ..NodeJob::default()
    };
    assert_eq!(lab.runtime.run(&s2, &failing).await.expect("an end").code, Some(1));
    lab.runtime.start(&s2).await.expect("the server, not a job");
    assert_eq!(query(lab.port(&s2).await, "SELECT count(*) FROM seen").await, "1");
    let seen = lab.until_state(&s2, NodeState::Running).await;
    let states = seen
        .iter()
        .filter(|event| matches!(event, RuntimeEvent::State(..)))
        .count();
    assert_eq!(states, 1, "a job was reported as the server: {seen:?}");
    fresh_node(lab).await;
}

/// An empty node, filled by a base backup over the direct address.
async fn fresh_node(lab: &Lab) {
    let b = name("b");
    let private = NodeFile {
        path: NodePath::Private("passfile".into()),
        text: "x\n".into(),
    };
    lab.runtime
        .create(&b, DataOrigin::Empty, &[private])
        .await
        .expect("created");
    let (host, port) = lab.runtime.direct_address(&name("p")).await.expect("an address");
    let from = format!("host={host} port={port} user=postgres");
    job(
        lab,
        &b,
        "pg_basebackup",
        &["-D", "{data}", "-d", &from, "-R", "-c", "fast", "--no-sync"],
    )
    .await;
    lab.runtime.start(&b).await.expect("started");
    assert_eq!(query(lab.port(&b).await, "SELECT pg_is_in_recovery()").await, "t");
    assert!(!lab.has_volumes(&b).await);
}

async fn addresses_work(lab: &Lab) {
    let p = name("p");
    let peer = lab.runtime.relay_dial_target(&p).await.expect("an address");
    let DialTarget::Tcp(peer) = peer else {
        panic!("{peer:?} is not an address")
    };

    tokio::net::TcpStream::connect(peer)
        .await
        .expect("the container's own address answers");
    let (site, host) = lab.runtime.relay_site_and_host().await.expect("an address");
    let RelaySite::Host(listen_address) = site else {
        panic!("{site:?} isn't on the host")
    };

    let listener = tokio::net::TcpListener::bind(listen_address.address())
        .await
        .expect("the gateway is ours");
    let port = listener.local_addr().expect("bound").port();

    // s1 is stopped: a job in it dials this host as a relay's peer would.
    let dial = format!("host={host} port={port} user=postgres connect_timeout=5");
    let s1 = name("s1");
    let args = vec!["-d".to_owned(), dial, "-c".to_owned(), "SELECT 1".to_owned()];
    let job = NodeJob {
        program: "psql".into(),
        args,
        limit: TIMEOUT,
        ..NodeJob::default()
    };
    let (left, accepted) = tokio::join!(lab.runtime.run(&s1, &job), async {
        tokio::time::timeout(TIMEOUT, listener.accept()).await.map(drop)
    });
    accepted.expect("the container reached this host");
    assert_ne!(left.expect("an end").code, Some(0));
}

async fn decoys_survive(lab: &mut Lab, image: &docker::Image) {
    let near = format!("replab-{}-zz", lab.owner.lab);
    let one = lab.decoy(&near, &image.id).await;
    let inherits = lab.runtime.template_image_id().expect("prepared");
    let two = lab.decoy(&format!("{near}2"), &inherits).await;
    let all = docker::list_leftovers(&lab.engine, owner::is_alive)
        .await
        .expect("a list");
    let ours: Vec<_> = all
        .iter()
        .filter(|one| one.owner.as_ref() == Some(&lab.owner))
        .collect();
    assert_eq!(ours.len(), 6, "four containers, a network and a volume: {ours:?}");
    assert!(ours.iter().all(|one| one.alive));
    let template = docker::list_cached_images(&lab.engine).await.expect("a list");
    assert!(template.iter().any(|one| one.id == inherits));
    lab.runtime.destroy(&name("b")).await.expect("destroyed");
    lab.runtime.destroy(&name("b")).await.expect("again is fine");
    let begun = Instant::now();
    lab.runtime.destroy_all().await.expect("all gone");
    println!("three destroyed with their network in {:?}", begun.elapsed());
    lab.runtime.destroy_all().await.expect("again is fine");

    for id in [one, two] {
        let left = Leftover {
            kind: "container".into(),
            id: id.clone(),
            name: near.clone(),
            owner: None,
            alive: false,
        };
        docker::remove(&lab.engine, &left).await.expect_err("it isn't ours");
        lab.bare.inspect_container(&id, None).await.expect("the stranger lives");
    }
}

fn is_labelled(found: &bollard::models::ContainerInspectResponse, key: &str) -> bool {
    found
        .config
        .iter()
        .flat_map(|config| config.labels.iter())
        .any(|labels| labels.contains_key(key))
}

/// What a container may do and take, as the engine has it.
fn assert_confined(found: &bollard::models::ContainerInspectResponse) {
    let config = found.config.clone().expect("config");
    let host = found.host_config.clone().expect("host config");
    assert_eq!(config.user.as_deref(), Some("postgres"));
    assert_eq!(host.cap_drop, Some(vec!["ALL".to_owned()]));
    assert_eq!(host.security_opt, Some(vec!["no-new-privileges".to_owned()]));
    assert_eq!((host.memory, host.pids_limit), (Some(512 * 1024 * 1024), Some(512)));
    assert_eq!(host.shm_size, Some(128 * 1024 * 1024));
    let log = host.log_config.and_then(|log| log.config).unwrap_or_default();
    assert_eq!(log.get("max-size").map(String::as_str), Some("5m"));
}

impl Lab {
    /// The container without a node that is made from this image, once there is one.
    async fn helper_from(&self, image: &str) -> (Leftover, bollard::models::ContainerInspectResponse) {
        let deadline = Instant::now() + TIMEOUT;
        loop {
            for left in docker::list_leftovers(&self.engine, owner::is_alive)
                .await
                .expect("a list")
            {
                // It may be gone by now.
                let Ok(found) = self.bare.inspect_container(&left.id, None).await else {
                    continue;
                };
                let is_node = left.kind == "container" && is_labelled(&found, "replab.node");
                if !is_node && found.image.as_deref() == Some(image) {
                    return (left, found);
                }
            }
            assert!(Instant::now() < deadline, "no container from {image}");
        }
    }

    /// An image of this test's own: it doesn't say which PostgreSQL it has, and takes its time when it is asked.
    async fn slow_image(&mut self, base: &str) -> (String, String) {
        let script =
            "printf '#!/bin/sh\\nexec sleep 60\\n' >/usr/local/sbin/postgres && chmod +x /usr/local/sbin/postgres";
        let body = ContainerCreateBody {
            image: Some(base.to_owned()),
            entrypoint: Some(["sh", "-c", script].map(str::to_owned).to_vec()),
            ..ContainerCreateBody::default()
        };

        let made = self
            .bare
            .create_container(None::<CreateContainerOptions>, body)
            .await
            .expect("a container")
            .id;
        self.strangers.push(made.clone());
        self.bare.start_container(&made, None).await.expect("started");
        let mut end = self.bare.wait_container(&made, None::<WaitContainerOptions>);
        assert_eq!(end.next().await.expect("an end").expect("a good one").status_code, 0);
        let name = format!("replab-test-slow-{}", self.owner.lab);
        let options = CommitContainerOptionsBuilder::new()
            .container(&made)
            .repo(&name)
            .build();
        let env = ["PATH=/usr/local/sbin:/usr/local/bin:/usr/bin:/bin", "PG_MAJOR="]
            .map(str::to_owned)
            .to_vec();
        let config = ContainerConfig {
            env: Some(env),
            ..ContainerConfig::default()
        };
        (
            self.bare.commit_container(options, config).await.expect("an image").id,
            name,
        )
    }
}

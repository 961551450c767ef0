//! Engines with limited reachability: ports in another network, or a firewall between containers and this host. Also
//! checks a lab's listen addresses on every backend.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use bollard::query_parameters::{ListContainersOptionsBuilder, ListNetworksOptionsBuilder};
use replab_runtime::docker::Engine;
use rustix::process::{Pid, Signal, kill_process};

use crate::support::background::BackgroundLab;
use crate::support::engine_proxy::EngineProxy;
use crate::support::env::{Backend, TestEnv, block_on, lock_leftovers, raw_engine};
use crate::support::firewall::Firewall;
use crate::support::phrases;

/// The exit code, standard output and standard error.
fn capture(output: &Output) -> (Option<i32>, String, String) {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

/// Nothing of a process that has ended is on the engine.
#[track_caller]
fn assert_left_nothing(env: &TestEnv, pid: u32) {
    let labs = env.labs_of(pid);
    assert!(labs.is_empty(), "left of labs {labs:?}");
}

/// The running program. If the test fails, it is terminated and given time to remove its lab.
struct Running(Option<Child>);

impl Running {
    fn start(command: &mut Command) -> Self {
        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        Self(Some(command.spawn().unwrap()))
    }

    fn child(&mut self) -> &mut Child {
        self.0.as_mut().expect("it runs")
    }

    fn pid(&mut self) -> u32 {
        self.child().id()
    }

    /// Waits for exit and returns the output.
    fn wait(mut self) -> (Option<i32>, String, String) {
        capture(&self.0.take().expect("it runs").wait_with_output().unwrap())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let Some(child) = &mut self.0 else { return };
        let _ = kill_process(Pid::from_child(child), Signal::TERM);
        let end = Instant::now() + Duration::from_secs(30);
        while child.try_wait().is_ok_and(|status| status.is_none()) {
            if Instant::now() > end {
                let _ = child.kill();
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

fn run(mut command: Command) -> (u32, (Option<i32>, String, String)) {
    let mut running = Running::start(&mut command);
    (running.pid(), running.wait())
}

/// The program in its own network namespace, as in a container with the engine's socket.
fn in_own_netns(env: &TestEnv, words: &[&str]) -> Command {
    let mut command = Command::new("unshare");
    command.args([
        "--net",
        "sh",
        "-c",
        "ip link set lo up; exec \"$@\"",
        "sh",
        env!("CARGO_BIN_EXE_replab"),
    ]);
    command.envs(env.env()).args(words);
    command
}

pub(super) fn can_unshare_network() -> bool {
    let can = Command::new("unshare")
        .args(["--net", "ip", "link", "set", "lo", "up"])
        .status();
    crate::support::skip::require_privileged(
        can.is_ok_and(|status| status.success()),
        "needs root, for a network namespace",
    )
}

const SOME_WRITES: &str = "title = \"T\"\nsummary = \"S\"\n[[step]]\nwait = \"acked >= 20\"\nwithin = \"30s\"\n";

fn lesson(env: &TestEnv, more: &str) -> String {
    let file = env.path().join("lesson.toml");
    fs::write(&file, format!("{SOME_WRITES}{more}")).unwrap();
    file.display().to_string()
}

/// In a container with the engine's socket, nodes and this program can't reach each other's ports, so all traffic goes
/// through sidecar relays.
#[lab_test(extended)]
fn engine_in_another_network_is_reached_by_sidecar() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };
    if !can_unshare_network() {
        return;
    }

    let cuts = lesson(
        &env,
        "[[step]]\ndo = \"cut p s1\"\n[[step]]\nwait = \"replay_lag(s1) > 0 B\"\nwithin = \"20s\"\n",
    );
    let (pid, (code, out, err)) = run(in_own_netns(
        &env,
        &[&["play", &cuts, "--json"][..], &IN_DOCKER].concat(),
    ));
    assert_eq!(code, Some(0), "{out}{err}");
    let report: serde_json::Value = serde_json::from_str(&out).expect("JSON alone");
    assert_eq!(report["runtime"], "docker");
    assert_left_nothing(&env, pid);
    let (_, (_, out, err)) = run(in_own_netns(&env, &["doctor"]));
    assert!(
        out.contains("ok   links            links can be cut: a sidecar container carries them"),
        "{out}{err}"
    );
}

/// The same in a real container, which has this program, this machine's libraries and the engine's socket.
#[lab_test(extended)]
fn a_container_with_the_engines_socket_has_a_lab() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };

    let socket = block_on(Engine::connect())
        .expect("it is there")
        .socket()
        .display()
        .to_string();
    let program = env!("CARGO_BIN_EXE_replab");
    let cuts = lesson(&env, "[[step]]\ndo = \"cut p s1\"\n");
    let mut docker = Command::new("docker");
    docker.args(["run", "--rm", "--user", "root", "--entrypoint", "/replab", "--volume"]);
    docker.args([
        &format!("{program}:/replab:ro"),
        "--volume",
        &format!("{cuts}:/lesson.toml:ro"),
        "--volume",
    ]);

    docker.args([
        &format!("{socket}:/var/run/docker.sock"),
        "replab/postgres:18",
        "play",
        "/lesson.toml",
        "--headless",
    ]);

    let (_, (code, out, err)) = run({
        docker.args(IN_DOCKER);
        docker
    });
    assert_eq!(code, Some(0), "{out}{err}");
    assert!(
        out.contains("a sidecar container relays the links between the nodes"),
        "{out}"
    );
}

/// With host relays, unreachable engine ports are detected and reported before the lab starts, and `auto` falls back to processes.
#[lab_test(extended)]
fn engine_in_another_network_is_detected_before_startup() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };
    if !can_unshare_network() {
        return;
    }

    let words = [
        "up",
        "--headless",
        "--relays",
        "host",
        "--runtime",
        "docker",
        "--image",
        "replab/postgres:18",
    ];

    let (pid, (code, out, err)) = run(in_own_netns(&env, &words));
    assert_eq!(code, Some(4), "{out}{err}");
    assert!(
        err.contains(phrases::PORTS_ELSEWHERE) && err.contains("omit --relays host"),
        "{err}"
    );
    assert_left_nothing(&env, pid);

    if !Backend::Process.is_available() {
        return;
    }

    let (pid, (code, out, err)) = run(in_own_netns(
        &env,
        &["play", &lesson(&env, ""), "--json", "--relays", "host"],
    ));
    assert_eq!(code, Some(0), "{out}{err}");
    assert!(
        err.contains(phrases::PORTS_ELSEWHERE) && err.contains(phrases::USING_PROGRAMS),
        "{err}"
    );
    let report: serde_json::Value = serde_json::from_str(&out).expect("JSON alone");
    assert_eq!(report["runtime"], "process");
    assert_left_nothing(&env, pid);
}

/// Plays a lesson with a firewall between its lab's containers and this host, which is there before anything is done in
/// their network.
fn firewalled(env: &TestEnv, words: &[&str]) -> (Option<i32>, String, String) {
    let tokio = tokio::runtime::Runtime::new().unwrap();
    let _inside = tokio.enter();
    let engine = tokio.block_on(Engine::connect()).expect("it is there");
    let mut proxy = EngineProxy::new(engine.socket());
    let gate = proxy.open_gated();
    let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
    command
        .envs(env.env())
        .env("DOCKER_HOST", format!("unix://{}", proxy.socket().display()));
    let mut running = Running::start(command.args(words));
    let pid = running.pid();
    let firewall = tokio.block_on(Firewall::around_lab_of(pid));
    gate.cancel();
    let text = running.wait();
    drop(firewall);
    assert_left_nothing(env, pid);
    text
}

const IN_DOCKER: [&str; 4] = ["--runtime", "docker", "--image", "replab/postgres:18"];

/// With a firewall and host relays, a lesson that cuts links is rejected at startup with a fix, and `auto` plays it as
/// processes.
#[lab_test(extended)]
fn firewall_is_detected_before_a_lesson_that_cuts() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };
    if !Firewall::is_available() {
        return;
    }

    let cuts = lesson(&env, "[[step]]\ndo = \"cut p s1\"\n");
    let (code, out, err) = firewalled(
        &env,
        &[&["play", &cuts, "--json", "--relays", "host"][..], &IN_DOCKER].concat(),
    );
    assert_eq!(code, Some(4), "{out}{err}");

    for part in [
        "containers can't connect to this host",
        "sudo iptables -I INPUT",
        "--runtime process",
    ] {
        assert!(err.contains(part), "no {part} in {err}");
    }

    if Backend::Process.is_available() {
        let (code, out, err) = firewalled(&env, &["play", &cuts, "--json", "--relays", "host"]);
        assert_eq!(code, Some(0), "{out}{err}");
        assert!(
            err.contains(phrases::FIREWALL_DROPS) && err.contains(phrases::USING_PROGRAMS),
            "{err}"
        );
        let report: serde_json::Value = serde_json::from_str(&out).expect("JSON alone");
        assert_eq!(report["runtime"], "process");
    }
}

/// The containers and networks that a process has made, whatever they are for.
async fn created_by(pid: u32) -> Vec<String> {
    let engine = raw_engine().await.expect("an engine");
    let labelled = |label: &str| std::collections::HashMap::from([("label".to_owned(), vec![label.to_owned()])]);
    let of_lab = format!("replab.owner={pid}");
    let of_maker = format!("\"pid\":{pid},");
    let mut found = Vec::new();
    for label in [of_lab.as_str(), "replab.maker"] {
        let all = ListContainersOptionsBuilder::new()
            .all(true)
            .filters(&labelled(label))
            .build();
        let all = engine.list_containers(Some(all)).await.unwrap();
        let ours = |labels: &std::collections::HashMap<String, String>| {
            label == of_lab || labels.get(label).is_some_and(|maker| maker.contains(&of_maker))
        };
        found.extend(
            all.into_iter()
                .filter(|one| one.labels.as_ref().is_some_and(ours))
                .filter_map(|one| one.id),
        );
    }

    let networks = ListNetworksOptionsBuilder::new().filters(&labelled(&of_lab)).build();
    found.extend(
        engine
            .list_networks(Some(networks))
            .await
            .unwrap()
            .into_iter()
            .filter_map(|network| network.id),
    );
    found
}

/// An interrupted `doctor` removes its probes.
#[lab_test(extended)]
fn interrupted_doctor_leaves_nothing() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };
    for (signal, code) in [(Signal::TERM, 143), (Signal::INT, 130)] {
        let mut running = Running::start(&mut env.replab(&["doctor"]));
        let pid = running.pid();
        let mut seen = Vec::new();
        let end = Instant::now() + Duration::from_mins(1);
        while seen.is_empty() {
            let lives = running.child().try_wait().unwrap().is_none();
            assert!(lives && Instant::now() < end, "doctor created nothing");
            seen = block_on(created_by(pid));
        }

        kill_process(Pid::from_child(running.child()), signal).unwrap();
        let (ended, out, err) = running.wait();
        assert_eq!(ended, Some(code), "{out}{err}");
        let left = block_on(created_by(pid));
        assert!(left.is_empty(), "of {seen:?} is left: {left:?}");
    }
}

/// A first start interrupted during template creation leaves nothing. After `kill -9` the next start removes the
/// leftovers at once instead of waiting for the dead process.
#[lab_test(extended)]
fn aborted_first_start_does_not_block_the_next() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };

    // A cache of its own has a key of its own, and so a template of its own.
    let cache = env.path().join("cache");
    let _leftovers = lock_leftovers();
    let mut aborted = BTreeSet::new();
    for (signal, code) in [(Signal::INT, Some(130)), (Signal::KILL, None)] {
        let mut running = Running::start(env.replab(&["up", "--headless"]).env("XDG_CACHE_HOME", &cache));
        let pid = running.pid();
        let end = Instant::now() + Duration::from_mins(1);
        while block_on(created_by(pid)).is_empty() {
            assert!(Instant::now() < end, "no template was created");
        }

        kill_process(Pid::from_child(running.child()), signal).unwrap();
        let (ended, out, err) = running.wait();
        assert_eq!(ended, code, "{out}{err}");
        let left = block_on(created_by(pid));
        assert_eq!(left.is_empty(), code.is_some(), "{signal:?} left {left:?}\n{out}{err}");
        aborted.extend(env.labs_of(pid));
    }

    let mut next = env.replab(&["play", &lesson(&env, ""), "--headless"]);
    let (code, out, err) = Running::start(next.env("XDG_CACHE_HOME", &cache)).wait();
    assert_eq!(code, Some(0), "{out}{err}");
    assert!(!err.contains("waiting"), "{out}{err}");

    assert!(env.replab(&["clean"]).status().unwrap().success());
    env.assert_gone(&aborted);
}

/// Behind the same firewall, sidecar relays let a lesson that cuts links play in containers.
#[lab_test(extended)]
fn a_lesson_that_cuts_is_played_behind_a_firewall() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };
    if !Firewall::is_available() {
        return;
    }

    let (code, out, err) = firewalled(&env, &[&["play", "22", "--headless"][..], &IN_DOCKER].concat());
    assert_eq!(code, Some(0), "{out}{err}");
    assert!(
        out.contains("a sidecar container relays the links between the nodes, because no connection from s"),
        "the firewall was there: {out}"
    );
}

/// What cuts no link is played there, too, with links that pass no relay.
#[lab_test(extended)]
fn a_lesson_without_cuts_is_played_behind_a_firewall() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };
    if !Firewall::is_available() {
        return;
    }

    let (code, out, err) = firewalled(
        &env,
        &[&["play", "01", "--headless", "--relays", "host"][..], &IN_DOCKER].concat(),
    );
    assert_eq!(code, Some(0), "{out}{err}");
    assert!(
        out.contains("links between nodes are direct and can't be faulted"),
        "the firewall was there: {out}"
    );
}

/// A socket that listens: where, and its number in /proc.
fn listening() -> Vec<(IpAddr, u16, String)> {
    let mut found = Vec::new();
    for file in ["/proc/net/tcp", "/proc/net/tcp6"] {
        for line in fs::read_to_string(file).unwrap_or_default().lines().skip(1) {
            let words: Vec<&str> = line.split_whitespace().collect();
            let (address, port) = words[1].split_once(':').unwrap();
            if words[3] == "0A" {
                found.push((
                    address_of(address),
                    u16::from_str_radix(port, 16).unwrap(),
                    words[9].to_owned(),
                ));
            }
        }
    }
    found
}

/// Words of four bytes, each in this machine's order.
fn address_of(text: &str) -> IpAddr {
    let word = |i: usize| u32::from_str_radix(&text[8 * i..8 * i + 8], 16).unwrap().to_ne_bytes();
    if text.len() == 8 {
        return Ipv4Addr::from(word(0)).into();
    }
    let bytes: Vec<u8> = (0..4).flat_map(word).collect();
    Ipv6Addr::from(<[u8; 16]>::try_from(bytes).unwrap()).into()
}

/// The sockets that these processes hold.
fn sockets_of(pids: &BTreeSet<String>) -> BTreeSet<String> {
    let files = pids
        .iter()
        .flat_map(|pid| fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten());
    let links = files.filter_map(|file| fs::read_link(file.path()).ok());
    links
        .filter_map(|link| {
            Some(
                link.to_str()?
                    .strip_prefix("socket:[")?
                    .trim_end_matches(']')
                    .to_owned(),
            )
        })
        .collect()
}

/// The servers of a lab that are processes here.
fn servers_of(lab: &str) -> BTreeSet<String> {
    let all = fs::read_dir("/proc").unwrap().flatten();
    let of_lab =
        all.filter(|p| fs::read_link(p.path().join("cwd")).is_ok_and(|cwd| cwd.to_string_lossy().contains(lab)));
    of_lab.map(|p| p.file_name().to_string_lossy().into_owned()).collect()
}

/// The ports that a lab's containers have here, and its network's gateway.
async fn of_engine(lab: &str) -> (BTreeSet<u16>, Option<IpAddr>) {
    let engine = raw_engine().await.expect("an engine");
    let filters = std::collections::HashMap::from([("label".to_owned(), vec![format!("replab.lab={lab}")])]);
    let containers = ListContainersOptionsBuilder::new().filters(&filters).build();
    let containers = engine.list_containers(Some(containers)).await.unwrap();
    let ports = containers.into_iter().flat_map(|one| one.ports.unwrap_or_default());
    let networks = ListNetworksOptionsBuilder::new().filters(&filters).build();
    let networks = engine.list_networks(Some(networks)).await.unwrap();
    let mut configs = networks
        .into_iter()
        .filter_map(|network| network.ipam?.config)
        .flatten();
    (
        ports.filter_map(|port| port.public_port).collect(),
        configs.find_map(|config| config.gateway?.parse().ok()),
    )
}

/// No listening socket of a lab, including relays and client endpoints, is reachable from another machine.
fn assert_local_listeners(backend: Backend) {
    let Some(env) = TestEnv::on(backend) else { return };
    let background = BackgroundLab::start(&env, &[]);
    let lab = background.lab.clone();
    let slow = Command::new(env!("CARGO_BIN_EXE_replab"))
        .envs(env.env())
        .args(["do", "slow client p 1ms"])
        .output();
    assert!(slow.unwrap().status.success());
    let (published, gateway) = match backend {
        Backend::Process | Backend::Patroni(_) => (BTreeSet::new(), None),
        Backend::Docker(_) => block_on(of_engine(&lab)),
    };
    let mut pids = servers_of(&lab);
    pids.insert(background.pid().to_string());
    let ours = sockets_of(&pids);
    let mut seen = Vec::new();

    for (address, port, inode) in listening() {
        if ours.contains(&inode) || published.contains(&port) {
            assert!(
                address.is_loopback() || Some(address) == gateway,
                "{address} port {port} is reached from beyond"
            );
            seen.push((address, port));
        }
    }

    // Three servers; a relay of each standby and one of the clients.
    println!("{seen:?}");
    assert!(seen.len() >= 6, "only {seen:?}");
    drop(background);
    env.assert_gone(&[lab].into());
}

#[lab_test]
fn processes_listen_only_locally() {
    assert_local_listeners(Backend::Process);
}

#[lab_test(short)]
fn containers_listen_only_locally() {
    assert_local_listeners(Backend::Docker(18));
}

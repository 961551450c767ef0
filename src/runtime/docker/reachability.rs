//! Determines whether this host and the engine's containers can reach each other, using a probe container if necessary.

use std::net::{Ipv4Addr, SocketAddr};
use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bollard::models::ContainerCreateBody;
use futures_util::FutureExt as _;
use futures_util::future::select_ok;
use replab_data::lock_ignoring_poison;
use replab_relay::ListenAddress;
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use super::confine::{self, TCP_PORT};
use super::container::Container;
use super::failure::{ErrorContext as _, error_with_hint};
use super::forwarding::FORWARDING_TIMEOUT;
use super::network::{self, LabNetwork};
use super::{DockerRuntime, labels};
use crate::{Result, RuntimeError};

const OPERATION: &str = "test connectivity between containers and this host";
/// The name that engines on another host give to this one.
pub(super) const HOST: &str = "host.docker.internal";
/// The probe is considered hung after this long. It can be slow on a busy machine.
const PROBE_TIMEOUT: Duration = Duration::from_secs(15);
/// A connection made just before the container ended is noticed within this time.
const GRACE_PERIOD: Duration = Duration::from_millis(100);
/// Once the container has reached this host, it knows within this time whether a connection reached it.
const PORT_TIMEOUT: Duration = Duration::from_secs(5);
/// Pause between tries. One isn't enough: a port is published before its container runs, and some engines forward it
/// with a proxy process.
const RETRY_DELAY: Duration = Duration::from_millis(50);
/// A connection to a port of this host succeeds or fails long before this.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);
/// Detects in the container whether a connection reached it. No server listens there, so its kernel answers each
/// connection with a reset and counts that: `OutRsts`, the 14th number of `Tcp:` in /proc/net/snmp (proc_net(5)). The
/// container's own tries cause no resets. They come first: meanwhile this host learns which port to connect to. Whether
/// a connection succeeds on this host would prove less: some engines forward ports with a program, others with the
/// firewall, and another program may have the port.
const WATCH: &str = include_str!("watch_resets.sh");
/// `WATCH` checks `$turns` times, with this pause.
const WATCH_INTERVAL: Duration = Duration::from_millis(50);
/// How long it watches if ports aren't expected to be late.
const WATCH_TIME: Duration = Duration::from_millis(1_200);
/// Exit codes of `WATCH`: a connection came, or none did. Any other code: unknown.
const EXIT_REACHED: i64 = 10;
const EXIT_NOT_REACHED: i64 = 11;

#[derive(Clone, Debug)]
pub(super) struct Reachability {
    /// Whether published ports of containers are at 127.0.0.1 of this host.
    pub(super) ports: bool,
    /// Where relays must listen, and the name of this host in containers; an error says why containers don't reach it.
    pub(super) listen_address: Result<(ListenAddress, String)>,
}

impl Reachability {
    /// Where relays must listen, if containers reach this host only through the engine's forwarder.
    pub(super) fn forwarded_listen_address(&self) -> Option<ListenAddress> {
        let (listen_address, name) = self.listen_address.as_ref().ok()?;
        (name == HOST).then_some(*listen_address)
    }
}

/// How a container connects to this host: with a program that every image has.
pub(super) fn connect_command(host: &str, port: u16) -> String {
    format!("pg_isready -q -t 1 -h {host} -p {port}")
}

/// A listening socket, its listen address, and the host name by which containers reach it.
type ProbeListener = (TcpListener, ListenAddress, String);

impl DockerRuntime {
    /// Tests whether containers and this host reach each other; the result is kept until `prepare_templates` runs
    /// again.
    pub(super) async fn probe_reachability(&self, network: &LabNetwork) -> Result<Reachability> {
        let mut known = self.reachability.lock().await;
        if let Some(known) = &*known {
            return Ok(known.clone());
        }

        // A late port isn't worth waiting for if the lab can use the sidecar instead, which it decides before it starts.
        let has_started = lock_ignoring_poison(&self.prepared).is_some();
        let patience = if network.shared || (!has_started && self.can_use_sidecar().await) {
            Duration::ZERO
        } else {
            FORWARDING_TIMEOUT
        };
        let (probe, listeners) = self.create_probe(network, patience).await?;
        let found = repeat_probe(&probe, network, &listeners, patience).await;

        // Remove it while nodes are being created.
        let removal = self.tasks.spawn(async move {
            if let Err(error) = probe.remove().await {
                tracing::warn!(%error, "replab clean removes what is left");
            }
        });
        *self.probe_removal.lock().await = Some(removal);
        Ok(known.insert(found?).clone())
    }

    /// Waits until the probe container is removed: Docker 20.10 loses count of a network's endpoints
    /// if containers join and leave it at the same moment.
    pub(super) async fn wait_for_probe_removal(&self) {
        let mut removal = self.probe_removal.lock().await;
        if let Some(task) = &mut *removal {
            // If the removal failed, `replab clean` finds the container.
            let _ = task.await;
            *removal = None;
        }
    }

    /// Opens the listeners and creates a container that connects to each of them. `patience` is how late its own port
    /// may be forwarded.
    async fn create_probe(&self, network: &LabNetwork, patience: Duration) -> Result<(Container, Vec<ProbeListener>)> {
        let mut listeners = Vec::new();
        let turns = (WATCH_TIME + patience).as_millis() / WATCH_INTERVAL.as_millis();
        let mut script = format!("turns={turns}\n");
        for (listen_address, name) in network.candidate_routes_to_host() {
            // The bridge may appear only with the network's first container, which is this one. If it appears on
            // another host, no connection comes.
            if let Ok(listener) = listen_address.bound_socket().and_then(|socket| socket.listen(16)) {
                let port = listener.local_addr().failed(OPERATION)?.port();
                script += &format!("{} &\n", connect_command(&name, port));
                listeners.push((listener, listen_address, name));
            }
        }

        script += if network.shared { "wait" } else { WATCH };

        // If the network is on this host, so are its ports, and none must be published. No server listens at that port.
        let any_port = (!network.shared).then(String::new);
        let image = &self.image;
        let name = network::lab_network_name(&self.owner);
        let body = confine::networked_container_body(&image.id, &image.volumes, &["/bin/sh", "-c"], name, any_port);
        let body = ContainerCreateBody {
            cmd: Some(vec![script]),
            labels: Some(labels::lab_labels(&self.owner)),
            ..body
        };

        Ok((Container::create(&self.engine, body, OPERATION).await?, listeners))
    }
}

/// The container tries each listener only once, so it runs again until they have had `patience` to be forwarded.
async fn repeat_probe(
    probe: &Container,
    network: &LabNetwork,
    listeners: &[ProbeListener],
    patience: Duration,
) -> Result<Reachability> {
    let deadline = Instant::now() + patience;
    loop {
        let is_last = Instant::now() >= deadline;
        let found = run_probe(probe, network, listeners, patience).await?;
        if is_last || found.listen_address.is_ok() || !found.ports {
            return Ok(found);
        }
    }
}

/// Starts the container and waits for the result in both directions. If only the route to this host is
/// unknown, the first connection ends the wait; else the end of the container's tries does.
async fn run_probe(
    probe: &Container,
    network: &LabNetwork,
    listeners: &[ProbeListener],
    patience: Duration,
) -> Result<Reachability> {
    let shared = network.shared;
    let mut names: Vec<String> = listeners.iter().map(|(_, _, name)| name.clone()).collect();
    names.dedup();
    let mut incoming = pin!(accept_first_connection(listeners));

    probe.start().await?;
    let mut deadline = Instant::now() + PROBE_TIMEOUT + patience;
    // Podman's bridge exists only while the container is running.
    let firewall_command = network.firewall_allow_command();

    let port = if shared { None } else { published_port(probe).await? };
    let attempted = AtomicBool::new(false);
    let answered = AtomicBool::new(false);
    let mut stopped = pin!(probe.wait_for_exit_code());
    let mut attempts = pin!(connect_repeatedly(port, &attempted, &answered));

    let mut route = None;
    let code = loop {
        tokio::select! {
            biased;
            accepted = &mut incoming, if route.is_none() => {
                route = Some(accepted);
                if shared {
                    break None;
                }
                deadline = deadline.min(Instant::now() + PORT_TIMEOUT + patience);
            }
            code = timeout_at(deadline, stopped.as_mut()) => break code.ok().and_then(Result::ok),
            never = &mut attempts => match never {},
        }
    };
    if route.is_none() {
        route = timeout(GRACE_PERIOD, incoming).await.ok();
    }

    let route = route.and_then(std::io::Result::ok);
    // A container that came through its network's own gateway shares that with this host, so ports are here too.
    let came_through_gateway = route.as_ref().is_some_and(|(listen_address, _)| {
        !listen_address.is_local_only() && !listen_address.address().ip().is_unspecified()
    });
    let ports = match code {
        Some(EXIT_REACHED) => true,
        // If this host never tried to connect, nothing is known: a container that has ended by then has no port any
        // more.
        Some(EXIT_NOT_REACHED) => !attempted.load(Ordering::Relaxed),
        _ => answered.load(Ordering::Relaxed),
    };

    let listen_address = route.ok_or_else(|| host_unreachable_error(firewall_command, &names.join(", ")));
    Ok(Reachability {
        ports: ports || shared || came_through_gateway,
        listen_address,
    })
}

async fn published_port(probe: &Container) -> Result<Option<u16>> {
    let mut ports = probe
        .inspect()
        .await?
        .network_settings
        .and_then(|settings| settings.ports)
        .unwrap_or_default();
    let bindings = ports.remove(TCP_PORT).flatten().unwrap_or_default();
    Ok(bindings.into_iter().find_map(|binding| binding.host_port?.parse().ok()))
}

/// Waits until a container connects to any of these listeners. Returns that listener's listen address and host name.
async fn accept_first_connection(listeners: &[ProbeListener]) -> std::io::Result<(ListenAddress, String)> {
    if listeners.is_empty() {
        return std::future::pending().await;
    }

    let accepts = listeners.iter().map(|listener| accept_container(listener).boxed());
    let (route, _) = select_ok(accepts).await?;
    Ok(route)
}

async fn accept_container(
    (listener, listen_address, name): &ProbeListener,
) -> std::io::Result<(ListenAddress, String)> {
    loop {
        let (peer, _) = listener.accept().await?;
        // A connection from another machine proves nothing.
        if listen_address.accepts(&peer) {
            return Ok((listen_address.with_local_addr_of(&peer), name.clone()));
        }
    }
}

/// Connects to a port on 127.0.0.1 repeatedly. Records whether it has tried, and whether a connection succeeded.
async fn connect_repeatedly(port: Option<u16>, attempted: &AtomicBool, answered: &AtomicBool) -> ! {
    let Some(port) = port else {
        std::future::pending::<!>().await
    };
    loop {
        let connected = timeout(CONNECT_TIMEOUT, TcpStream::connect((Ipv4Addr::LOCALHOST, port))).await;
        attempted.store(true, Ordering::Relaxed);
        if connected.is_ok_and(|stream| stream.is_ok()) {
            answered.store(true, Ordering::Relaxed);
        }
        sleep(RETRY_DELAY).await;
    }
}

impl LabNetwork {
    /// Where containers may reach this host: at the network's gateway, if that is an address of this host, and by the
    /// name that rootless engines and engines on another host give to it. That name leads to this host's loopback or to
    /// another address of it, and such connections come from this host itself: others are refused.
    fn candidate_routes_to_host(&self) -> Vec<(ListenAddress, String)> {
        let mut routes = Vec::new();
        if let Some(gateway_route) = self.gateway_listen_address() {
            routes.push(gateway_route);
        }
        if self.shared {
            return routes;
        }

        let anywhere = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
        routes.push((ListenAddress::on_loopback(anywhere), HOST.to_owned()));
        // On other systems than Linux, a firewall may ask the user about a program that listens at all addresses.
        if cfg!(target_os = "linux") {
            routes.push((ListenAddress::local_only(anywhere), HOST.to_owned()));
        }
        routes
    }
}

pub(super) fn ports_unreachable_error(engine_address: &str) -> RuntimeError {
    let why = format!(
        "containers are running, but their ports are not at 127.0.0.1 here: the engine ({engine_address}) is on \
         another machine, or replab is running in a container"
    );
    error_with_hint(
        "reach a container's port",
        why,
        "omit --relays host; or --runtime process",
    )
}

/// The error for containers that don't reach this host. If their network is on this host, it suspects a firewall.
fn host_unreachable_error(firewall_command: Option<&str>, tried_addresses: &str) -> RuntimeError {
    let what = "link nodes through this host";
    let why = "containers can't connect to this host";
    if let Some(command) = firewall_command {
        let hint = format!("allow it: {command}; or omit --relays host, or --runtime process");
        return error_with_hint(
            what,
            format!("{why} at {tried_addresses}: a firewall is probably dropping the packets"),
            hint,
        );
    }

    error_with_hint(
        what,
        format!("{why} (tried: {tried_addresses})"),
        "omit --relays host; or --runtime process",
    )
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use replab_relay::Subnet;

    use super::*;

    /// Connections are accepted only at the network's gateway, or from this host itself.
    #[test]
    fn probe_listeners_reject_remote_peers() {
        let gateway: Option<(IpAddr, Subnet)> = "172.20.0.1".parse().ok().zip("172.20.0.0/16".parse().ok());
        for (shared, gateway) in [(true, gateway), (false, gateway), (false, None)] {
            let network = LabNetwork {
                id: "n".into(),
                gateway,
                shared,
                is_podman: false,
            };

            for (listen_address, _) in network.candidate_routes_to_host() {
                let ip = listen_address.address().ip();
                let far = !shared && ip.is_unspecified();
                assert!(
                    far
                        || gateway.is_some_and(
                            |(at, subnet)| listen_address == ListenAddress::for_subnet((at, 0).into(), subnet)
                        ),
                    "{listen_address:?}"
                );
            }

            assert_eq!(
                network.candidate_routes_to_host().iter().any(|(_, name)| name == HOST),
                !shared,
                "by name only where it is elsewhere"
            );
        }
    }
}

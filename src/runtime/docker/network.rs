//! Creates the lab's own network, and finds out whether it is on this host.

use std::collections::HashMap;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::pin::pin;

use bollard::Docker;
use bollard::models::{
    EndpointSettings, Ipam, IpamConfig, Network, NetworkCreateRequest, NetworkInspect, NetworkingConfig,
};
use bollard::query_parameters::{EventsOptionsBuilder, ListNetworksOptionsBuilder};
use futures_util::future::{BoxFuture, Shared};
use futures_util::{FutureExt as _, StreamExt as _};
use replab_relay::{ListenAddress, Subnet};
use tokio_util::task::TaskTracker;

use super::connection::podman_version;
use super::failure::{Cause as _, ErrorContext as _, error_with_hint, is_refusal, none_if_not_found, runtime_error};
use super::labels;
use crate::{Owner, Result};

/// How many subnets are tried if the engine has none left of its own.
const SUBNET_TRIES: usize = 16;
pub(super) const ALLOW_DOCKER_BRIDGES: &str = "sudo iptables -I INPUT -i br-+ -p tcp -j ACCEPT";
const ALLOW_PODMAN_BRIDGES: &str = "sudo iptables -I INPUT -i podman+ -p tcp -j ACCEPT";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LabNetwork {
    pub(super) id: String,
    /// The host's address in the network, and the network's subnet.
    pub(super) gateway: Option<(IpAddr, Subnet)>,
    /// Whether its bridge is on this host: then both sides can connect to each other unless a firewall blocks them.
    pub(super) shared: bool,
    /// Podman creates a bridge only with the network's first container, so it may be on this host without `shared`.
    pub(super) is_podman: bool,
}

impl LabNetwork {
    /// The command that lets containers through this host's firewall until the next boot. None if the bridge is
    /// elsewhere, as in a virtual machine: no rule for it would help then.
    pub(super) fn firewall_allow_command(&self) -> Option<&'static str> {
        if self.shared {
            return Some(ALLOW_DOCKER_BRIDGES);
        }
        let (gateway, _) = self.gateway?;
        (self.is_podman && is_own_address(gateway)).then_some(ALLOW_PODMAN_BRIDGES)
    }

    /// A listen address at the network's gateway, for its containers and this host, and the gateway's address as text.
    pub(super) fn gateway_listen_address(&self) -> Option<(ListenAddress, String)> {
        let (gateway, subnet) = self.gateway?;
        Some((
            ListenAddress::for_subnet(SocketAddr::new(gateway, 0), subnet),
            gateway.to_string(),
        ))
    }
}

/// The network while it is being created. That takes an engine an eighth of a second, and only the start of a container
/// has to wait for it.
pub(super) type PendingNetwork = Shared<BoxFuture<'static, Result<LabNetwork>>>;

pub(super) fn lab_network_name(owner: &Owner) -> String {
    format!("replab-{}", owner.lab)
}

/// Gives a container this host name in the lab's network.
pub(super) fn config_with_host_alias(owner: &Owner, alias: &str) -> NetworkingConfig {
    let endpoint = EndpointSettings {
        aliases: Some(vec![alias.to_owned()]),
        ..EndpointSettings::default()
    };
    NetworkingConfig {
        endpoints_config: Some(HashMap::from([(lab_network_name(owner), endpoint)])),
    }
}

/// Finds or creates the lab's network in the background, tracked by `tasks`.
pub(super) fn spawn_find_or_create(docker: &Docker, owner: &Owner, tasks: &TaskTracker) -> PendingNetwork {
    let task = tasks.spawn(find_or_create_network(docker.clone(), owner.clone()));
    async { task.await.failed("create the lab's network")? }
        .boxed()
        .shared()
}

async fn find_or_create_network(docker: Docker, owner: Owner) -> Result<LabNetwork> {
    let what = format!("create network {}", lab_network_name(&owner));
    let existing = list(&docker, &labels::lab_label_selector(&owner.lab)).await?;
    let id = match existing.into_iter().find_map(|network| network.id) {
        Some(id) => id,
        None => create_lab_network(&docker, &owner, &what).await?,
    };

    let found = docker.inspect_network(&id, None).await.failed(&what)?;
    let shared = is_on_this_host(&found);
    Ok(LabNetwork {
        id,
        gateway: gateway_and_subnet(&found),
        shared,
        is_podman: !shared && podman_version(&docker).await.is_some(),
    })
}

/// Whether the engine's default network is on this host: then its other networks are too.
pub(super) async fn is_default_network_local(docker: &Docker) -> bool {
    docker
        .inspect_network("bridge", None)
        .await
        .is_ok_and(|found| is_on_this_host(&found))
}

/// Whether a network's bridge and gateway address are on this host. The address alone proves nothing: two engines may
/// use the same.
fn is_on_this_host(found: &NetworkInspect) -> bool {
    let interfaces = std::fs::read_to_string("/proc/thread-self/net/dev").unwrap_or_default();
    let has_bridge = bridge_name(found).is_some_and(|bridge| has_interface(&interfaces, &bridge));

    has_bridge && gateway_and_subnet(found).is_some_and(|(gateway, _)| is_own_address(gateway))
}

/// The name of a network's bridge interface: the configured one, else the one that Docker derives from the id.
fn bridge_name(network: &NetworkInspect) -> Option<String> {
    if let Some(options) = &network.options
        && let Some(name) = options.get("com.docker.network.bridge.name")
    {
        return Some(name.clone());
    }

    let short_id = network.id.as_ref()?.get(..12)?;
    Some(format!("br-{short_id}"))
}

/// Parses /proc/net/dev: after two header lines, each line starts with a name and a colon.
fn has_interface(proc_net_dev: &str, name: &str) -> bool {
    proc_net_dev
        .lines()
        .filter_map(|line| line.split(':').next())
        .any(|one| one.trim() == name)
}

/// Whether this host has the address: only then can a program listen on it.
fn is_own_address(address: IpAddr) -> bool {
    TcpListener::bind((address, 0)).is_ok()
}

/// None also if the subnet is unknown, because its containers couldn't be distinguished from other peers.
fn gateway_and_subnet(found: &NetworkInspect) -> Option<(IpAddr, Subnet)> {
    let configs = found.ipam.as_ref()?.config.as_ref()?;
    configs.iter().find_map(|config| {
        let gateway = config.gateway.as_ref()?.split('/').next()?.parse().ok()?;
        Some((gateway, config.subnet.as_ref()?.parse().ok()?))
    })
}

async fn create_lab_network(docker: &Docker, owner: &Owner, operation: &str) -> Result<String> {
    let refused = match docker.create_network(network_create_request(owner, None)).await {
        Err(err) if is_refusal(&err) => err.to_runtime_error(operation),
        created => return Ok(created.failed(operation)?.id),
    };

    // Most likely the engine has no subnet left, or its subnet overlaps with another. Each engine words that
    // differently, so try other subnets.
    for _ in 0..SUBNET_TRIES {
        let subnet = format!("10.{}.{}.0/24", fastrand::u8(100..=250), fastrand::u8(..));
        match docker.create_network(network_create_request(owner, Some(subnet))).await {
            Err(err) if is_refusal(&err) => {}
            created => return Ok(created.failed(operation)?.id),
        }
    }

    let why = format!("{}; {SUBNET_TRIES} other subnets were rejected too", refused.why);
    let hint = refused
        .hint
        .as_deref()
        .unwrap_or("remove unused networks: docker network prune");
    Err(error_with_hint(operation, why, hint))
}

fn network_create_request(owner: &Owner, subnet: Option<String>) -> NetworkCreateRequest {
    let config = |subnet| IpamConfig {
        subnet: Some(subnet),
        ..IpamConfig::default()
    };
    NetworkCreateRequest {
        name: lab_network_name(owner),
        driver: Some("bridge".to_owned()),
        internal: Some(false),
        attachable: Some(false),
        labels: Some(labels::lab_labels(owner)),
        ipam: subnet.map(|subnet| Ipam {
            config: Some(vec![config(subnet)]),
            ..Ipam::default()
        }),
        ..NetworkCreateRequest::default()
    }
}

/// The networks with this label.
pub(super) async fn list(docker: &Docker, label: &str) -> Result<Vec<Network>> {
    let options = ListNetworksOptionsBuilder::new()
        .filters(&labels::label_filter(label))
        .build();
    docker.list_networks(Some(options)).await.failed("list networks")
}

/// Waits until the engine reports that the container has joined the network, or until its events end.
pub(super) async fn wait_until_container_joins(docker: &Docker, network: &str, container: &str) {
    let filters = HashMap::from([
        ("type", vec!["network"]),
        ("event", vec!["connect"]),
        ("network", vec![network]),
    ]);
    let mut events = pin!(docker.events(Some(EventsOptionsBuilder::new().filters(&filters).build())));

    while let Some(Ok(event)) = events.next().await {
        let attributes = event.actor.and_then(|actor| actor.attributes).unwrap_or_default();
        if attributes.get("container").is_some_and(|id| id == container) {
            return;
        }
    }
}

pub(super) async fn remove(docker: &Docker, id: &str, labels_match: impl Fn(&labels::Labels) -> bool) -> Result<()> {
    let what = format!("remove network {id}");
    let Some(found) = none_if_not_found(docker.inspect_network(id, None).await, &what)? else {
        return Ok(());
    };
    if !labels_match(&found.labels.unwrap_or_default()) {
        return Err(runtime_error(what, "it doesn't carry replab's label"));
    }
    none_if_not_found(docker.remove_network(id).await, &what).map(drop)
}

#[cfg(test)]
mod tests {
    use super::super::scripted::ScriptedEngine;
    use super::*;
    use crate::owner;

    #[tokio::test]
    async fn retries_with_explicit_subnet_when_pool_is_exhausted() {
        let refusal = |status| {
            (
                "POST",
                "/networks/create",
                status,
                br#"{"message":"nie ma wolnych"}"#.to_vec(),
            )
        };
        let owner = owner::this_process_as_owner("0011aabb".to_owned());

        for status in [400, 403, 409, 500] {
            let created = ("POST", "/networks/create", 201, br#"{"Id":"n1","Warning":""}"#.to_vec());
            let engine = ScriptedEngine::new(vec![refusal(status), created]);
            assert_eq!(
                create_lab_network(&engine.docker, &owner, "make n").await.unwrap(),
                "n1"
            );
            let subnets: Vec<bool> = engine
                .received_requests()
                .iter()
                .map(|body| body.contains("Subnet"))
                .collect();
            assert_eq!(subnets, [false, true], "{status}");
        }

        let why = create_lab_network(&ScriptedEngine::new(vec![refusal(500)]).docker, &owner, "make n")
            .await
            .unwrap_err();
        assert!(why.why.contains("nie ma wolnych") && why.hint.is_some(), "{why}");
    }

    #[test]
    fn firewall_advice_needs_a_bridge_on_this_host() {
        for (shared, is_podman, gateway, command) in [
            (true, false, "127.0.0.1", Some(ALLOW_DOCKER_BRIDGES)),
            (false, true, "127.0.0.1", Some(ALLOW_PODMAN_BRIDGES)),
            (false, true, "203.0.113.1", None),
            (false, false, "127.0.0.1", None),
        ] {
            let network = LabNetwork {
                id: "n".into(),
                gateway: Some((gateway.parse().unwrap(), "0.0.0.0/0".parse().unwrap())),
                shared,
                is_podman,
            };
            assert_eq!(network.firewall_allow_command(), command, "{network:?}");
        }
    }

    #[test]
    fn a_bridge_is_an_interface_of_this_host() {
        let interfaces = "Inter-|   Receive\n face |bytes\n    lo: 1 2\nbr-0011aabbccdd:  0 0\n";
        assert!(has_interface(interfaces, "br-0011aabbccdd") && has_interface(interfaces, "lo"));
        assert!(!has_interface(interfaces, "br-0011") && !has_interface("", "lo"));
    }

    /// The gateway address exists on this host but belongs to another engine: two engines may use the same subnet.
    #[test]
    fn gateway_address_alone_does_not_imply_local_network() {
        let gateway_text = Some("127.0.0.1".to_owned());
        let subnet = Some("127.0.0.0/8".to_owned());
        let config = IpamConfig {
            gateway: gateway_text,
            subnet,
            ..IpamConfig::default()
        };

        let ipam = Some(Ipam {
            config: Some(vec![config]),
            ..Ipam::default()
        });
        let id = Some("0011aabbccddeeff".to_owned());
        let other = NetworkInspect {
            id: id.clone(),
            ipam: ipam.clone(),
            ..NetworkInspect::default()
        };
        assert!(is_own_address(gateway_and_subnet(&other).expect("a gateway").0) && !is_on_this_host(&other));
        let options = Some(HashMap::from([(
            "com.docker.network.bridge.name".to_owned(),
            "lo".to_owned(),
        )]));
        let here = NetworkInspect {
            id,
            ipam,
            options,
            ..NetworkInspect::default()
        };
        assert_eq!(is_on_this_host(&here), cfg!(target_os = "linux"));
    }
}

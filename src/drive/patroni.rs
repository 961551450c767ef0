//! Runs a lab under Patroni, which then decides on failovers instead of the lab.
//!
//! Each node's Patroni is a *member*. The *leader* is the member that holds the leader key in etcd, and it must keep
//! renewing the key's *lease*. `api` and `etcd` are the lab's clients for the members' REST APIs and for etcd.
//!
//! # Takeover
//!
//! The lab creates its cluster as usual, and `takeover` hands it to Patroni without restarting a server. etcd starts
//! first, then the primary's Patroni, and then those of the standbys, which would exit if they found no cluster in
//! etcd.
//!
//! `runtime/process/services.rs` runs Patroni and etcd. Each process exits when its pipe from replab closes, so none
//! outlives replab. Each Patroni is started in its node's shell, so its server gets the same address and log as any
//! other. `watchdog` stands in for a node's watchdog device, and kills the node if Patroni's keepalives stop.
//!
//! # Observations and commands
//!
//! Roles still come from samples. The leader key, the REST APIs and Patroni's log are further observations (`observe`),
//! from which `cluster/patroni/handovers.rs` measures failovers.
//!
//! `control/commands/patroni/managed.rs` replaces or refuses the usual commands that would conflict with Patroni. The
//! command families are unaware of that module. `actions` executes the replacements and the Patroni commands.
//!
//! # Links
//!
//! Patroni and etcd advertise the same address to every node, but link faults need a separate address for each pair of
//! nodes. `network` solves this with `relay/proxy.rs`, which passes a connection to the relay of the node named in the
//! connection's first bytes, and rewrites etcd's list of members. Patroni's `use_proxies` would avoid that, but Patroni
//! then can't start without its first host.
//!
//! # Example
//!
//! `kill p` kills both the leader's server and its Patroni, so nothing renews the lease. When it expires, `observe`
//! sees the key disappear, and the model starts measuring a failover. s1's Patroni takes the key and promotes its
//! server. s1 becomes the lab's primary once a sample shows the promotion, and the clients move to it when it passes
//! the REST API's primary check.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use replab_data::event::Event;
use replab_data::nodes::sample::Observation;
use replab_data::patroni::{EtcdKeys, PatroniObservation, PublishedAddress, Service};
use replab_data::{NodeName, lock_ignoring_poison};
use replab_pg::patroni::{CONFIG_FILE, ETCD_USER};
use replab_runtime::NodePath;
use tokio::sync::Notify;
use tokio_util::sync::CancellationToken;

use crate::{Context, Failure, Result};

pub(crate) mod actions;
mod api;
mod etcd;
mod http;
mod network;
mod observe;
pub(crate) mod takeover;
mod watchdog;

/// The Patronis and the etcd of a running cluster.
#[derive(Debug)]
pub(crate) struct Patroni {
    etcd: etcd::Etcd,
    members: BTreeMap<NodeName, Member>,
    pub network: network::ServiceRelays,
    /// The port for the learner's HAProxy, if the shells have that.
    proxy_port: Option<u16>,
    /// Ends the observers and the watchdogs.
    stop: CancellationToken,
}

/// One node's Patroni.
#[derive(Debug)]
struct Member {
    api: api::Api,
    /// Notified when the node is turned off, which disarms its watchdog.
    turned_off: Notify,
    watchdog_is_armed: AtomicBool,
}

impl Member {
    fn is_watchdog_armed(&self) -> bool {
        self.watchdog_is_armed.load(Ordering::Relaxed)
    }
}

impl Patroni {
    fn member(&self, node: &NodeName) -> Result<&Member> {
        let member = self.members.get(node);
        member.ok_or_else(|| Failure::Other(format!("{node} has no Patroni")))
    }

    /// The cluster's keys in etcd.
    async fn keys(&self, lab: &Context) -> Result<EtcdKeys> {
        self.etcd.keys(|published| self.leads_to_member(lab, published)).await
    }

    /// Whether an address is one of those under which the lab lets others reach that member. All are on this machine.
    fn leads_to_member(&self, lab: &Context, published: &PublishedAddress) -> bool {
        let Some(member) = self.members.get(&published.member) else {
            return true;
        };
        if !published.is_api {
            return lab.cluster.addresses.node_at(&published.address).as_ref() == Some(&published.member);
        }

        let routed = self.network.advertised_addresses(&published.member).map(|[_, api]| api);
        let relayed = self
            .members
            .keys()
            .filter_map(|from| self.network.api_address(from, &published.member));
        let mut own = relayed.chain(routed).chain([member.api.address]);
        own.any(|address| {
            let port = address.port();
            published.address == address.to_string() || published.address == format!("localhost:{port}")
        })
    }

    /// The variables that a shell on this node gets besides the usual ones.
    pub(crate) async fn shell_variables(&self, lab: &Context, node: &NodeName) -> Result<Vec<(String, String)>> {
        let programs = lab.runtime.services()?.shell_programs_dir();
        let path = std::env::var("PATH").unwrap_or_default();
        let etcd_addresses = self.network.etcd_addresses(node);
        let etcd_addresses: Vec<String> = etcd_addresses.iter().map(ToString::to_string).collect();
        let prefix = |name: &NodeName| name.as_str().to_ascii_uppercase();
        let own_server = lab.runtime.control_address(node).await?;

        let mut variables = vec![
            ("PATH".to_owned(), format!("{}:{path}", programs.display())),
            ("PATRONICTL_CONFIG_FILE".to_owned(), config_path(lab, node)),
            ("ETCDCTL_ENDPOINTS".to_owned(), etcd_addresses.join(",")),
            (
                "ETCDCTL_USER".to_owned(),
                format!("{ETCD_USER}:{}", lab.passwords.control.reveal()),
            ),
            (format!("{}_HOST", prefix(node)), own_server.ip().to_string()),
            (format!("{}_PORT", prefix(node)), own_server.port().to_string()),
        ];
        for (name, member) in &self.members {
            let address = self.network.api_address(node, name).unwrap_or(member.api.address);
            variables.push((format!("{}_API_PORT", prefix(name)), address.port().to_string()));
        }
        variables.extend(self.proxy_port.map(|port| ("PROXY_PORT".to_owned(), port.to_string())));
        Ok(variables)
    }

    /// Starts a service; succeeds if it runs already.
    async fn start(&self, lab: &Context, service: &Service) -> Result<()> {
        let (arguments, variables) = match service {
            Service::Etcd(number) => (Vec::new(), self.etcd.variables_of(*number)),
            Service::Patroni(node) => (
                vec![config_path(lab, node)],
                vec![
                    ("PGAPPNAME", network::application_name_of_tools(node)),
                    // Its driver reads no other style, and its API would stop answering.
                    ("PGDATESTYLE", "ISO".to_owned()),
                ],
            ),
        };
        Ok(lab.runtime.services()?.start(service, &arguments, &variables).await?)
    }
}

fn config_path(lab: &Context, node: &NodeName) -> String {
    lab.runtime
        .server_side_path(node, &NodePath::Private(CONFIG_FILE.to_owned()))
}

impl Context {
    /// None in a lab without Patroni, and until that has started.
    pub(crate) fn patroni(&self) -> Option<Arc<Patroni>> {
        lock_ignoring_poison(&self.patroni).clone()
    }

    async fn report_patroni(&self, observation: PatroniObservation) {
        let observed = Observation::Patroni(Box::new(observation));
        self.send_to_model(Event::Observed(observed)).await;
    }

    /// Ends all Patronis and etcd, if the lab has them. The servers keep running.
    pub(crate) async fn remove_patroni(&self) -> Result<()> {
        let Some(patroni) = lock_ignoring_poison(&self.patroni).take() else {
            return Ok(());
        };
        patroni.stop.cancel();
        Ok(self.runtime.services()?.remove_all().await?)
    }
}

//! The addresses and variables that a program gets in an exam: a tap for each node, one for the primary and one for a
//! standby.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use replab_cluster::{LabStage, Node};
use replab_data::NodeName;
use replab_exam::tap::{PRIMARY, STANDBY, Taps};
use replab_lab::Lab;
use replab_pg::sql::{DATABASE, LESSON_ROLE};
use tokio_util::task::AbortOnDropHandle;

use super::cluster::{LabHandle, all_nodes, standbys_of};
use crate::app::cmd::run::{add_password, node_variable, value_of, variables_and_journal};

pub(super) struct ExamAddresses {
    pub taps: Arc<Taps>,
    /// The program's environment. It has none of libpq's options: the program's own settings are examined.
    pub variables: Vec<(String, String)>,
    /// The name and address of each tap.
    listening: Vec<(String, SocketAddr)>,
    tasks: Vec<AbortOnDropHandle<()>>,
}

impl ExamAddresses {
    /// Waits for the lab to come up, and opens the taps.
    pub(super) async fn open(cluster: &LabHandle) -> Result<Self, String> {
        let (mut variables, _) = variables_and_journal(Some(&cluster.lab().shared.lab))
            .await
            .map_err(|why| why.to_string())?;
        cluster
            .wait_until("its servers", |lab| {
                lab.shared.stage == LabStage::Live && all_nodes(lab).all(Node::is_responding)
            })
            .await?;

        let lab = cluster.lab();
        let taps = Arc::new(Taps::default());
        let routes: Vec<_> = all_nodes(&lab)
            .map(|node| (node_variable(node.name.as_str()), node.name.clone()))
            .collect();
        let address = |variable: &str| value_of(&variables, variable)?.parse().ok();
        taps.network.send_modify(|network| {
            network.nodes = routes
                .iter()
                .filter_map(|(variable, name)| Some((name.clone(), address(variable)?)))
                .collect();
            network.routes = routes.iter().cloned().collect();
        });

        variables.retain(|(name, _)| ["PGUSER", "PGDATABASE", "PGPASSFILE"].contains(&name.as_str()));
        let refusing = tokio::spawn(refuse_connects_to_down_nodes(cluster.clone(), Arc::clone(&taps)));
        let tasks = vec![AbortOnDropHandle::new(refusing)];
        let mut addresses = Self {
            taps,
            variables,
            listening: Vec::new(),
            tasks,
        };
        addresses.route_to_primary(&lab, lab.first_group().primary.as_ref().ok_or("there is no primary")?);

        let node_taps = routes.iter().map(|(variable, _)| variable.as_str());
        for name in [PRIMARY, STANDBY].into_iter().chain(node_taps) {
            addresses
                .open_tap(name)
                .map_err(|why| format!("can't open an address for the program: {why}"))?;
        }

        addresses.update_env_variables();
        Ok(addresses)
    }

    /// All taps share one port if the machine has several loopback addresses: some drivers take a list of hosts, but
    /// not of ports.
    fn open_tap(&mut self, name: &str) -> std::io::Result<()> {
        let own_ip = Ipv4Addr::new(127, 0, 1, self.listening.len() as u8 + 1);
        let shared_port = self.listening.first().map_or(0, |(_, at)| at.port());
        let (at, task) = self
            .taps
            .open_tap(name, (own_ip, shared_port).into())
            .or_else(|_| self.taps.open_tap(name, (Ipv4Addr::LOCALHOST, 0).into()))?;
        self.listening.push((name.to_owned(), at));
        self.tasks.push(task);
        Ok(())
    }

    fn update_env_variables(&mut self) {
        // The first two taps are those of the primary and of a standby; the nodes' taps follow.
        let (_, primary) = self.listening[0];
        let hosts: Vec<String> = self.listening[2..].iter().map(|(_, at)| at.to_string()).collect();
        let connection_variables = [
            ("PGHOST", primary.ip().to_string()),
            ("PGPORT", primary.port().to_string()),
            (
                "DATABASE_URL",
                format!("postgresql://{LESSON_ROLE}@{primary}/{DATABASE}"),
            ),
            ("REPLAB_HOSTS", hosts.join(",")),
        ];
        self.variables
            .extend(connection_variables.map(|(name, value)| (name.to_owned(), value)));
        self.variables
            .extend(self.listening.iter().map(|(name, at)| (name.clone(), at.to_string())));
        add_password(&mut self.variables);
    }

    /// Routes new connections: the primary address to this node, the standby address to its first standby, or to the
    /// node itself if it has none.
    pub(super) fn route_to_primary(&self, lab: &Lab, primary: &NodeName) {
        let standby = standbys_of(lab, primary).into_iter().find(|node| node.is_responding());
        let routes = [
            (PRIMARY, primary),
            (STANDBY, standby.map_or(primary, |node| &node.name)),
        ];
        let routes = routes.map(|(tap, node)| (tap.to_owned(), node.clone()));
        self.taps.network.send_modify(|network| network.routes.extend(routes));
    }

    pub(super) fn address_of(&self, tap: &str) -> Option<SocketAddr> {
        self.listening.iter().find(|(name, _)| name == tap).map(|(_, at)| *at)
    }

    pub(super) fn contains(&self, address: SocketAddr) -> bool {
        self.listening.iter().any(|(_, at)| *at == address)
    }
}

async fn refuse_connects_to_down_nodes(mut cluster: LabHandle, taps: Arc<Taps>) {
    while cluster.states.changed().await.is_ok() {
        let lab = cluster.lab();
        let down = all_nodes(&lab).filter(|node| node.is_down());
        let down = down.map(|node| node.name.clone()).collect();
        taps.network.send_if_modified(|network| {
            let has_changed = network.down != down;
            network.down = down;
            has_changed
        });
    }
}

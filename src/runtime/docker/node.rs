//! Creates a node's container, and starts it for the first time.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bollard::container::AttachContainerResults;
use bollard::models::ContainerCreateBody;
use bollard::query_parameters::AttachContainerOptionsBuilder;
use futures_util::StreamExt as _;
use replab_data::NodeName;
use tokio::io::AsyncWriteExt as _;
use tokio::time::timeout;

use super::archive::{self, DATA, ENTRYPOINT};
use super::container::{Container, spawn_create_container};
use super::failure::{self, ErrorContext as _};
use super::supervisor::Supervisor;
use super::table::ContainerNode;
use super::tunnel::TunnelListener;
use super::{DockerRuntime, Prepared, confine, labels, network, store};
use crate::ports::is_free;
use crate::{DataOrigin, NodeFile, Result};

/// Another program may take a node's port before the node starts. Then another port is tried, this often.
const PORT_TRIES: usize = 5;
/// How long the first node's start may delay the others.
const HEAD_START: Duration = Duration::from_millis(300);

impl DockerRuntime {
    /// Creates a node's container, with a port of its own. The node isn't in the table yet.
    pub(super) async fn create_node(
        &self,
        prepared: &Prepared,
        name: &NodeName,
        origin: DataOrigin,
        operation: &str,
    ) -> Result<ContainerNode> {
        let tunnel = match self.sidecar_for_all_connections() {
            Some(helper) => Some(Arc::new(TunnelListener::new(helper).failed(operation)?)),
            None => None,
        };
        let port = match &tunnel {
            Some(tunnel) => tunnel.port(),
            None => self.nodes.claim_port()?,
        };

        let image = match origin {
            DataOrigin::Template(number) => prepared.images.get(number).unwrap_or(&prepared.template.id),
            DataOrigin::Empty => &self.image.id,
        };
        let body = self.node_container_body(name, image, tunnel.is_none().then_some(port));

        match self.create_container(prepared, name, body, operation).await {
            Ok(id) => Ok(ContainerNode {
                id,
                port,
                tunnel,
                origin,
                supervisor: Supervisor::new(name, &self.events),
                starting: Arc::default(),
            }),
            Err(err) => {
                self.nodes.release_port(port);
                Err(err)
            }
        }
    }

    /// Returns the container's id. Replaces a container of that name that a cancelled attempt of this lab left.
    async fn create_container(
        &self,
        prepared: &Prepared,
        node: &NodeName,
        body: ContainerCreateBody,
        operation: &str,
    ) -> Result<String> {
        let docker = &self.engine.docker;
        let name = format!("replab-{}-{node}", self.owner.lab);
        let request = || spawn_create_container(&self.engine, &self.node_creations, &name, body.clone());
        let is_own = |labels: &labels::Labels| {
            labels::non_empty_value(labels, labels::LAB) == Some(self.owner.lab.as_str())
                && labels::non_empty_value(labels, labels::NODE) == Some(node.as_str())
        };
        let is_network_pending = prepared.network.peek().is_none();

        match request().await.failed(operation)? {
            Err(err)
                if failure::http_status(&err) == Some(409)
                    && Container::new(docker, &name, operation)
                        .remove_if_labels_match(is_own)
                        .await? => {}
            // Some engines look for the network already when a container is created.
            Err(err) if is_network_pending && failure::is_refusal(&err) => {
                prepared.network.clone().await?;
            }
            created => return created.failed(operation),
        }

        request().await.failed(operation)?.failed(operation)
    }

    fn node_container_body(&self, node: &NodeName, image: &str, host_port: Option<u16>) -> ContainerCreateBody {
        let port = host_port.map(|port| port.to_string());
        let mut body = ContainerCreateBody {
            hostname: Some(node.to_string()),
            env: Some(vec![format!("PGDATA={DATA}")]),
            labels: Some(labels::node_labels(&self.owner, node)),
            // For the first files: see `start_with_script`.
            attach_stdin: Some(true),
            open_stdin: Some(true),
            stdin_once: Some(true),
            stop_signal: Some("SIGINT".to_owned()),
            networking_config: Some(network::config_with_host_alias(&self.owner, node.as_str())),
            ..confine::networked_container_body(
                image,
                &self.image.volumes,
                &ENTRYPOINT,
                network::lab_network_name(&self.owner),
                port,
            )
        };
        body.host_config.get_or_insert_default().mounts = Some(vec![store::mount(&self.owner)]);
        body
    }

    /// Starts a copy of the template for the first time, on another port if its own was taken meanwhile.
    pub(super) async fn start_for_first_time(
        &self,
        name: &NodeName,
        files: &[NodeFile],
        operation: &str,
    ) -> Result<()> {
        let prepared = self.require_prepared(operation)?;
        let network = prepared.network.clone().await?.id;
        let script = archive::first_files_script(files)?;

        let mut tries_left = PORT_TRIES;
        loop {
            let (node, container) = self.node_and_container(name, operation)?;
            node.supervisor.expect_start(true).await;
            let Err(refused) = self.start_with_script(&container, &script, &network).await else {
                return Ok(());
            };

            tries_left -= 1;
            // Engines word this differently, so try whether the port is free. If the container runs, the port is in use
            // by the container itself.
            let is_down = matches!(container.is_running().await, Ok(false));
            if tries_left == 0 || !is_down || node.published_host_port().is_none_or(is_free) {
                return Err(refused);
            }

            // The node stays in the table meanwhile, because other tasks look it up.
            container.remove().await?;
            let other = self.create_node(&prepared, name, node.origin, operation).await?;
            self.nodes.remove(name);
            self.nodes.insert(name, other, None);
        }
    }

    /// Starts a container, and sends its first process a script that writes the node's files.
    ///
    /// An engine that is asked for several containers at once starts them in any order, and most of the time goes into
    /// the network, one container after the other. So the first container gets ahead: the others wait until it has
    /// joined the network. It loses that lead if it must be recreated on another port.
    async fn start_with_script(&self, container: &Container, script: &str, network: &str) -> Result<()> {
        let Container {
            docker,
            id,
            what: operation,
        } = container;
        let options = AttachContainerOptionsBuilder::new().stdin(true).stream(true).build();
        let mut any_started = self.any_started.lock().await;
        let AttachContainerResults { mut input, output } =
            docker.attach_container(id, Some(options)).await.failed(operation)?;

        let is_first = !*any_started;
        *any_started = true;
        let head_start = async move {
            if is_first {
                // If the event comes late, the others just wait a moment longer.
                let _ = timeout(HEAD_START, network::wait_until_container_joins(docker, network, id)).await;
            }
            drop(any_started);
        };

        let (started, script_sent) = {
            let send = async {
                input.write_all(script.as_bytes()).await?;
                input.shutdown().await
            };
            let mut start = pin!(async { tokio::join!(container.start(), send) });
            tokio::select! {
                            // Subscribe to the engine's events before the container can join the network.
                            biased;
            () = head_start => start.await,
                            ended = &mut start => ended,
                        }
        };

        // The container's output is read from its log. But an engine that sees the connection close may discard data
        // that it has not passed on yet, so the connection stays open until the engine closes it, at the latest when
        // the container ends.
        tokio::spawn(async move {
            let _open = input;
            let mut output = output;
            while output.next().await.is_some() {}
        });
        started.and(script_sent.map_err(bollard::errors::Error::from).failed(operation))
    }
}

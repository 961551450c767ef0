//! Starts, stops, kills and freezes the servers in containers.
//!
//! A kill hits the whole container, unless it is held: then it spares the shells in it. A freeze only stops the
//! server's processes. That needs no cgroup freezer, and a shell can still be opened.

use std::time::Duration;

use replab_data::NodeName;
use replab_data::nodes::sample::NodeState;
use tokio::time::{Instant, sleep_until};

use super::DockerRuntime;
use super::container::Container;
use super::failure::{PORT_HINT, error_with_hint, runtime_error, timeout_error};
use super::supervisor::{CountedHold, Reply, Request};
use crate::ports::is_free;
use crate::{Power, Result, RuntimeError};

/// A server that hasn't set its signal handlers yet misses the request to stop, so it is repeated after this time.
const STOP_RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// A container may end just as the lab asks to hold it. Then it is started again, this often.
const HOLD_TRIES: usize = 3;

impl Power for DockerRuntime {
    async fn start(&self, node: &NodeName) -> Result<()> {
        let Err(why) = self.start_server(node).await else {
            return Ok(());
        };
        let Ok(container) = self.container(node, &why.what) else {
            return Err(why);
        };

        // As after `docker container prune`.
        if matches!(container.inspect_id_and_labels().await, Ok(None)) {
            let hint = format!("`remove {node}`, then `add {node}`; promote a standby first if it is the primary");
            return Err(error_with_hint(
                why.what,
                "its container was removed, and its data with it",
                hint,
            ));
        }
        Err(why)
    }

    async fn stop(&self, name: &NodeName, limit: Duration) -> Result<()> {
        let (node, container) = self.node_and_container(name, &format!("stop {name}"))?;
        let supervisor = &node.supervisor;
        let state = container.state().await?;
        if state.running != Some(true) && state.paused != Some(true) {
            return Ok(());
        }
        if state.paused == Some(true) || supervisor.server_state().await == NodeState::Frozen {
            return Err(error_with_hint(
                &container.what,
                "it is frozen",
                "thaw it first, or kill it",
            ));
        }

        let deadline = Instant::now() + limit;
        while supervisor.request(&container, Request::Stop).await? == Reply::Done {
            tokio::select! {
                biased;
                () = supervisor.wait_until_server_is_down() => return supervisor.release_unless_held(&container).await,
                exited = container.wait_for_exit_code() => return exited.map(drop),
                () = sleep_until(deadline.min(Instant::now() + STOP_RETRY_INTERVAL)) => {}
            }
            if Instant::now() >= deadline {
                return Err(timeout_error(&container.what, limit));
            }
        }
        Ok(())
    }

    async fn kill(&self, name: &NodeName) -> Result<()> {
        let (node, container) = self.node_and_container(name, &format!("kill {name}"))?;
        let spares_shells = node.supervisor.is_held() && !container.is_frozen().await?;
        if spares_shells && node.supervisor.request(&container, Request::Kill).await.is_ok() {
            return Ok(());
        }
        container.kill().await
    }

    async fn freeze(&self, name: &NodeName) -> Result<()> {
        let (node, container) = self.node_and_container(name, &format!("freeze {name}"))?;
        if container.is_frozen().await? {
            return Ok(());
        }

        let reply = node.supervisor.request(&container, Request::Freeze).await?;
        refuse_without_server(name, &container, reply, node.supervisor.has_server())
    }

    async fn thaw(&self, name: &NodeName) -> Result<()> {
        let (node, container) = self.node_and_container(name, &format!("thaw {name}"))?;
        // The user may have paused it.
        if container.is_frozen().await? {
            container.unpause().await?;
        }

        let reply = node.supervisor.request(&container, Request::Thaw).await?;
        refuse_without_server(name, &container, reply, node.supervisor.has_server())
    }

    async fn try_limit_cpu(&self, node: &NodeName, millicores: Option<u32>) -> Result<bool> {
        let container = self.container(node, &format!("set {node}'s CPU limit"))?;
        container.try_limit_cpu(millicores).await
    }
}

fn refuse_without_server(name: &NodeName, container: &Container, reply: Reply, has_server: bool) -> Result<()> {
    if reply == Reply::ContainerDown || !has_server {
        return Err(error_with_hint(
            &container.what,
            "it isn't running",
            format!("start {name}"),
        ));
    }
    Ok(())
}

impl DockerRuntime {
    /// Starts the server in the running container, or else the container with its server.
    async fn start_server(&self, name: &NodeName) -> Result<()> {
        let what = format!("start {name}");
        let (node, container) = self.node_and_container(name, &what)?;
        let _starting = node.starting.lock().await;

        if let Some(files) = self.nodes.take_initial_files(name) {
            self.wait_for_probe_removal().await;
            if let Err(error) = self.start_for_first_time(name, &files, &what).await {
                self.nodes.set_initial_files(name, files);
                return Err(self.explain_failed_start(name, error).await);
            }
            return self.connect_port(name, &what).await;
        }

        let state = container.state().await?;
        if state.paused == Some(true)
            || node.supervisor.server_state().await == NodeState::Frozen && state.running == Some(true)
        {
            return Err(error_with_hint(what, "it is frozen", format!("thaw {name}")));
        }
        if state.running == Some(true) && node.supervisor.request(&container, Request::Start).await? == Reply::Done {
            return Ok(());
        }
        self.start_container(name, &what, true).await
    }

    /// Keeps the node's container up until the returned value is dropped. A stopped one is started without its server.
    pub(super) async fn hold_container(&self, name: &NodeName, operation: &str) -> Result<CountedHold> {
        let (node, container) = self.node_and_container(name, operation)?;
        let _starting = node.starting.lock().await;
        self.ensure_initial_files_written(name, operation).await?;
        if container.is_frozen().await? {
            return Err(error_with_hint(
                operation,
                "its container is frozen",
                format!("thaw {name}"),
            ));
        }

        let hold = node.supervisor.count_hold(&container);
        for _ in 0..HOLD_TRIES {
            if node.supervisor.request(&container, Request::Hold).await? == Reply::Done {
                self.nodes.with_entry(name, |entry| entry.has_idle_mark = false);
                return Ok(hold);
            }
            self.start_container(name, operation, false).await?;
        }
        Err(runtime_error(operation, "its container won't stay up"))
    }

    /// Starts a stopped container that has its first files.
    async fn start_container(&self, name: &NodeName, operation: &str, with_server: bool) -> Result<()> {
        let (node, container) = self.node_and_container(name, operation)?;

        // An earlier mark is still there if the container was killed before it read it.
        let may_have_mark = self.nodes.with_entry(name, |entry| entry.has_idle_mark) == Some(true);
        if may_have_mark || !with_server {
            self.nodes.with_entry(name, |entry| entry.has_idle_mark = true);
            let mark = self.new_server_owned_archive(operation)?.add_idle_mark(!with_server)?;
            mark.upload(&container).await?;
            self.nodes.with_entry(name, |entry| entry.has_idle_mark = !with_server);
        }

        self.wait_for_probe_removal().await;
        node.wait_until_port_is_free().await;
        node.supervisor.expect_start(with_server).await;
        if let Err(error) = container.start().await {
            return Err(self.explain_failed_start(name, error).await);
        }
        self.connect_port(name, operation).await
    }

    /// Adds a hint if another program has the node's port. Engines word that error differently, so the port is tried.
    async fn explain_failed_start(&self, name: &NodeName, error: RuntimeError) -> RuntimeError {
        let Ok((node, container)) = self.node_and_container(name, &error.what) else {
            return error;
        };

        let is_down = matches!(container.is_running().await, Ok(false));
        let is_port_taken = is_down && node.published_host_port().is_some_and(|port| !is_free(port));
        if is_port_taken && error.hint.is_none() {
            error.with_hint(PORT_HINT)
        } else {
            error
        }
    }

    /// Returns once the node's port on this host leads to its newly started container.
    async fn connect_port(&self, name: &NodeName, operation: &str) -> Result<()> {
        let (node, container) = self.node_and_container(name, operation)?;
        let Some(tunnel) = node.tunnel else {
            self.wait_for_published_port(&container, node.port).await;
            return Ok(());
        };

        self.wait_for_relay_container().await?;
        let network = self.require_prepared(operation)?.network.await?;
        // A container that has already ended has no address, and its end is reported as an event.
        if let Ok(address) = container.address(Some(&network.id)).await {
            tunnel.set_target_address(Some(address));
        }
        Ok(())
    }
}

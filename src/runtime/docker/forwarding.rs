//! Waits for new ports to be forwarded between this host and an engine in a virtual machine.
//!
//! Such forwarders find new ports by scanning. Lima (Colima) looks for the containers' published ports every three
//! seconds, and WSL 2 looks for this host's listeners every second. Until then, connections are refused.
//!
//! None of these waits fails. If a port never opens, the connection that needs it reports a better error.

use std::net::Ipv4Addr;
use std::time::Duration;

use futures_util::StreamExt as _;
use replab_pg::overload;
use replab_pg::polling::Polling;
use replab_relay::ListenAddress;
use tokio::net::TcpStream;
use tokio::time::sleep;

use super::DockerRuntime;
use super::container::Container;
use super::exec::Exec;
use super::reachability::{HOST, connect_command};

/// How late a port may be forwarded: two of Lima's scans, and some time for a busy machine.
pub(super) const FORWARDING_TIMEOUT: Duration = Duration::from_secs(8);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

impl DockerRuntime {
    /// Where relays on this host listen, if the probe has found that connections to them are forwarded.
    async fn forwarded_listen_address(&self) -> Option<ListenAddress> {
        self.reachability.lock().await.as_ref()?.forwarded_listen_address()
    }

    /// Waits until the published port of a container that has just started is open, or the container has ended. A
    /// forwarder accepts connections whether or not a server is running.
    pub(super) async fn wait_for_published_port(&self, container: &Container, port: u16) {
        if self.forwarded_listen_address().await.is_none() {
            return;
        }

        let polling = Polling::new(FORWARDING_TIMEOUT, POLL_INTERVAL);
        while TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.is_err()
            && container.is_running().await.unwrap_or(false)
            && polling.retry().await
        {}
    }

    /// Waits until containers reach the listeners that this process has opened so far. It opens one more, and tries
    /// that, because a relay would count the connection and pass it on to a server.
    pub(super) async fn wait_for_host_listeners(&self) -> std::io::Result<()> {
        let Some(address) = self.forwarded_listen_address().await else {
            return Ok(());
        };
        let listener = address.bound_socket()?.listen(1)?;
        let command = connect_command(HOST, listener.local_addr()?.port());

        let connect_repeatedly = async {
            while self.run_in_any_container(&command).await {
                sleep(POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            _ = overload::timeout(FORWARDING_TIMEOUT, listener.accept()) => {}
            () = connect_repeatedly => {}
        }
        Ok(())
    }

    /// Runs a command to its end. Returns false if no node's container is running.
    async fn run_in_any_container(&self, command: &str) -> bool {
        for id in self.nodes.container_ids() {
            let container = Container::new(&self.engine.docker, &id, "test a new port");
            let argv = command.split(' ').map(str::to_owned).collect();
            if let Ok(mut exec) = Exec::start(&container, argv, Vec::new(), false).await {
                while let Some(Ok(_)) = exec.output.next().await {}
                return true;
            }
        }
        false
    }
}

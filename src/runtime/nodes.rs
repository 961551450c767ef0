//! Finds nodes and follows what happens to them: the first of a runtime's three parts.
//!
//! Every backend provides this part. An existing cluster provides this part alone: the lab watches its servers and runs
//! SQL on them, but can't start, stop or create them.

use std::fmt::Debug;
use std::net::SocketAddr;

use replab_data::NodeName;
use replab_data::nodes::sample::{LogLine, NodeState};
use replab_data::patroni::{Service, ServiceState};
use replab_relay::{DialTarget, RelaySite};
use tokio::sync::mpsc;

use super::{NodePath, Result, RuntimeError};

/// Something that happened to a node or to the engine, spontaneously or on request. Events come in order, and only log
/// lines may be left out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RuntimeEvent {
    /// A node's container or process tree changed state.
    State(NodeName, NodeState),
    /// Lines of a node's server log, already escaped, in batches. When too many come at once, one line says how many
    /// were left out.
    Log(NodeName, Vec<LogLine>),
    /// A node reached its memory limit (in megabytes), and the kernel killed one of its processes.
    OutOfMemory(NodeName, u32),
    /// Another program has removed a node's container.
    Removed(NodeName),
    /// Another program took the node's port (the first number): the server listens on the second from now on.
    Moved(NodeName, u16, u16),
    /// The engine stopped answering (why), or answers again (None).
    Engine(Option<String>),
    /// The relay container is gone (why), or back (None).
    Relays(Option<String>),
    /// The process of a Patroni, or of a member of etcd, changed state.
    Service(Service, ServiceState),
    /// A Patroni has exited with an error: what its log says about that.
    PatroniFailed(NodeName, Vec<String>),
}

/// Knows where a lab's nodes are and what happens to them. That is enough to watch them, to run SQL and to set up
/// links.
pub trait Nodes: Debug + Send + Sync + 'static {
    /// The server's version, "17.11", known after `prepare_templates`.
    fn postgres_version(&self) -> String;
    /// Whether the node's server runs; a frozen one counts.
    fn is_up(&self, node: &NodeName) -> impl Future<Output = Result<bool>> + Send;
    /// Where the lab's own connections go: a port of 127.0.0.1 that may change after a restart.
    fn control_address(&self, node: &NodeName) -> impl Future<Output = Result<SocketAddr>> + Send;
    /// For commands that the user could type: the engine's program, and the prefix of its node names. None if it has no
    /// program.
    fn engine_cli_and_name_prefix(&self) -> Option<(&'static str, String)> {
        None
    }
    /// The command that opens psql on a node whose local address ends with this program; None if the address stays
    /// valid.
    fn psql_command(&self, _node: &NodeName) -> Option<String> {
        None
    }
    /// How the user's shell runs psql on this machine: the program, after any variables that it needs.
    fn local_psql(&self) -> String {
        "psql".to_owned()
    }
    /// Where a relay connects to the node: its socket file if this machine has it, else the container's own
    /// address if this host reaches it, else the control address.
    fn relay_dial_target(&self, node: &NodeName) -> impl Future<Output = Result<DialTarget>> + Send;
    /// The address and port that other nodes use to reach this one without a relay.
    fn direct_address(&self, node: &NodeName) -> impl Future<Output = Result<(String, u16)>> + Send;
    /// Where relays must listen so that nodes reach them, and the host name or address that nodes use. An
    /// error (nodes can't reach this host) makes links direct.
    fn relay_site_and_host(&self) -> impl Future<Output = Result<(RelaySite, String)>> + Send;
    /// Waits until nodes can connect to the relays that have been opened so far, but only for some seconds. Fails only
    /// if this process can't open another port.
    fn wait_for_new_relays(&self) -> impl Future<Output = Result<()>> + Send {
        async { Ok(()) }
    }
    /// Runs relays in a container on the nodes' network from now on, because nodes can't reach this host (`why`). An
    /// error says why that fails.
    fn move_relays_to_sidecar(&self, why: &str) -> impl Future<Output = Result<()>> + Send {
        let refusal = RuntimeError::new("run relays in a sidecar", why);
        async { Err(refusal) }
    }
    /// Why relays run in a container and not in this process, if they do.
    fn sidecar_reason(&self) -> Option<String> {
        None
    }
    /// The command that lets nodes reach this host through its firewall, if one may block them.
    fn firewall_allow_command(&self) -> Option<&'static str> {
        None
    }
    /// The real path of a node's file as the server sees it (for `passfile=` in primary_conninfo).
    fn server_side_path(&self, node: &NodeName, node_path: &NodePath) -> String;
    /// The directory that all nodes share, as they see it. It belongs to the servers' user, and has
    /// [`super::ARCHIVE_DIR`] and [`super::BACKUPS_DIR`] once a server has run. The path may contain any character.
    fn store_path(&self) -> String;
    /// Bytes free where the nodes' data is; None if that can't be found out.
    fn free_bytes(&self) -> impl Future<Output = Option<u64>> + Send;
    /// The stream of events; None from the second call on.
    fn take_event_receiver(&self) -> Option<mpsc::Receiver<RuntimeEvent>>;
}

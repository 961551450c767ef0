//! The one runtime type that other crates use.

use std::net::SocketAddr;
use std::time::Duration;

use futures_util::future::BoxFuture;
use replab_data::NodeName;
use replab_relay::{DialTarget, RelaySite};
use tokio::sync::mpsc;

use super::docker::DockerRuntime;
use super::process::{ProcessRuntime, Services};
use super::{
    DataOrigin, Hold, JobOutput, NodeFile, NodeJob, NodePath, Nodes, Power, ProgressSender, Provision, Result,
    RuntimeError, RuntimeEvent, Shell, ShellSpec, TemplateSpec,
};

/// Creates and runs the nodes of a lab, as containers or as processes.
///
/// Methods are idempotent where that makes sense: destroying what is gone succeeds. They touch only what has this lab's
/// id.
#[derive(Debug)]
pub enum AnyRuntime {
    Docker(Box<DockerRuntime>),
    Process(Box<ProcessRuntime>),
}

impl From<DockerRuntime> for AnyRuntime {
    fn from(runtime: DockerRuntime) -> Self {
        Self::Docker(Box::new(runtime))
    }
}

impl From<ProcessRuntime> for AnyRuntime {
    fn from(runtime: ProcessRuntime) -> Self {
        Self::Process(Box::new(runtime))
    }
}

/// Implements the listed methods by calling those of the variant. Async methods return a boxed future, because an
/// `async fn` would be compiled again in each crate that awaits it. The future borrows its arguments for `'a`.
macro_rules! forward {
    ($(fn $name:ident($($arg:ident: $type:ty),*) -> $result:ty;)*) => {$(
        pub fn $name(&self, $($arg: $type),*) -> $result {
            match self {
                Self::Docker(runtime) => runtime.$name($($arg),*),
                Self::Process(runtime) => runtime.$name($($arg),*),
            }
        }
    )*};
    ($(async fn $name:ident($($arg:ident: $type:ty),*) -> $result:ty;)*) => {$(
        #[allow(clippy::elidable_lifetime_names, reason = "only some of the methods borrow arguments")]
        pub fn $name<'a>(&'a self, $($arg: $type),*) -> BoxFuture<'a, $result> {
            match self {
                Self::Docker(runtime) => Box::pin(runtime.$name($($arg),*)),
                Self::Process(runtime) => Box::pin(runtime.$name($($arg),*)),
            }
        }
    )*};
}

impl AnyRuntime {
    /// Patroni and etcd. Fails unless the lab was set up for them, which only processes can be.
    pub fn services(&self) -> Result<&Services> {
        let services = match self {
            Self::Docker(_) => None,
            Self::Process(runtime) => runtime.services(),
        };
        services.ok_or_else(|| RuntimeError::new("run Patroni", "this lab was not set up for Patroni"))
    }
}

/// The methods of [`Nodes`].
impl AnyRuntime {
    forward! {
        fn postgres_version() -> String;
        fn engine_cli_and_name_prefix() -> Option<(&'static str, String)>;
        fn psql_command(node: &NodeName) -> Option<String>;
        fn local_psql() -> String;
        fn sidecar_reason() -> Option<String>;
        fn firewall_allow_command() -> Option<&'static str>;
        fn server_side_path(node: &NodeName, node_path: &NodePath) -> String;
        fn store_path() -> String;
        fn take_event_receiver() -> Option<mpsc::Receiver<RuntimeEvent>>;
    }
    forward! {
        async fn is_up(node: &'a NodeName) -> Result<bool>;
        async fn control_address(node: &'a NodeName) -> Result<SocketAddr>;
        async fn relay_dial_target(node: &'a NodeName) -> Result<DialTarget>;
        async fn direct_address(node: &'a NodeName) -> Result<(String, u16)>;
        async fn relay_site_and_host() -> Result<(RelaySite, String)>;
        async fn wait_for_new_relays() -> Result<()>;
        async fn move_relays_to_sidecar(why: &'a str) -> Result<()>;
        async fn free_bytes() -> Option<u64>;
    }
}

/// The methods of [`Power`].
impl AnyRuntime {
    forward! {
        async fn start(node: &'a NodeName) -> Result<()>;
        async fn stop(node: &'a NodeName, limit: Duration) -> Result<()>;
        async fn kill(node: &'a NodeName) -> Result<()>;
        async fn freeze(node: &'a NodeName) -> Result<()>;
        async fn thaw(node: &'a NodeName) -> Result<()>;
        async fn try_limit_cpu(node: &'a NodeName, millicores: Option<u32>) -> Result<bool>;
    }
}

/// The methods of [`Provision`].
impl AnyRuntime {
    forward! {
        fn keep_nodes_running_on_drop() -> ();
    }
    forward! {
        async fn prepare_templates(templates: &'a [TemplateSpec], progress: &'a ProgressSender) -> Result<()>;
        async fn create(node: &'a NodeName, origin: DataOrigin, files: &'a [NodeFile]) -> Result<()>;
        async fn write_files(node: &'a NodeName, files: &'a [NodeFile]) -> Result<()>;
        async fn read(node: &'a NodeName, node_path: &'a NodePath) -> Result<Option<String>>;
        async fn run(node: &'a NodeName, job: &'a NodeJob) -> Result<JobOutput>;
        async fn run_script(node: &'a NodeName, script: &'a str, limit: Duration) -> Result<JobOutput>;
        async fn hold(node: &'a NodeName) -> Result<Hold>;
        async fn has_server_exited_with_error(node: &'a NodeName) -> Result<bool>;
        async fn open_shell(node: &'a NodeName, spec: &'a ShellSpec) -> Result<Shell>;
        async fn destroy(node: &'a NodeName) -> Result<()>;
        async fn destroy_nodes() -> Result<()>;
        async fn empty_store() -> Result<()>;
        async fn destroy_all() -> Result<()>;
    }
}

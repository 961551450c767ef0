//! Creates and removes nodes, with their files: the third of a runtime's three parts.
//!
//! Only an engine provides this part: containers and processes today, and a new one such as Kubernetes. An existing
//! cluster and a failover manager such as Patroni don't, because the lab doesn't create their nodes.

use std::fmt::Debug;
use std::time::Duration;

use replab_data::NodeName;
use replab_pg::files::{NodeFile, NodePath, TemplateSpec};
use replab_pg::programs::NodeJob;

use super::{JobOutput, Power, ProgressSender, Result, Shell, ShellSpec, job};

/// Whether a server with this exit code failed on its own: 1 is a fatal error or a failed startup process, 2 a
/// missing configuration. (A clean stop gives 0, a killed server none or one from 128 on.)
pub(super) fn is_server_error_exit_code(code: i64) -> bool {
    matches!(code, 1 | 2)
}

/// What a data directory starts as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataOrigin {
    /// A copy of the template with this number; all copies of it have the same system identifier.
    Template(usize),
    /// Empty: `run` fills it (pg_basebackup, initdb).
    Empty,
}

/// Keeps a node ready for programs and for quick starts of its server, until it is dropped.
#[derive(Debug, Default)]
#[must_use]
pub struct Hold {
    /// Dropping this guard releases the hold; None if the runtime has nothing to release.
    pub(crate) _guard: Option<Box<dyn Debug + Send + Sync>>,
}

/// Creates the nodes of a lab, fills and changes their files, and removes them.
pub trait Provision: Power {
    /// Builds the templates that the cache lacks: one per version, settings and recipe.
    fn prepare_templates(
        &self,
        templates: &[TemplateSpec],
        progress: &ProgressSender,
    ) -> impl Future<Output = Result<()>> + Send;
    /// Creates a node with these files, but doesn't start it.
    fn create(
        &self,
        node: &NodeName,
        origin: DataOrigin,
        files: &[NodeFile],
    ) -> impl Future<Output = Result<()>> + Send;
    /// Adds or replaces files; the node may be running or not.
    fn write_files(&self, node: &NodeName, files: &[NodeFile]) -> impl Future<Output = Result<()>> + Send;
    /// Reads a file of a node; None when it isn't there.
    fn read(&self, node: &NodeName, node_path: &NodePath) -> impl Future<Output = Result<Option<String>>> + Send;
    /// Runs a PostgreSQL program once. Fails if the node's server runs, or at the job's time limit.
    fn run(&self, node: &NodeName, job: &NodeJob) -> impl Future<Output = Result<JobOutput>> + Send {
        job::run_job(self, node, job)
    }
    /// Runs a script of `sh`, with the variables of a shell and with messages in English, whether the server runs or
    /// not. Fails after `limit`; an exit code other than 0 is no error.
    fn run_script(
        &self,
        node: &NodeName,
        script: &str,
        limit: Duration,
    ) -> impl Future<Output = Result<JobOutput>> + Send {
        job::run_script(self, node, script, limit)
    }
    /// Prepares for several starts, stops and programs in a row: a container then stays up between them.
    fn hold(&self, _node: &NodeName) -> impl Future<Output = Result<Hold>> + Send {
        async { Ok(Hold::default()) }
    }
    /// Whether the node's last server has failed on its own: it ended with PostgreSQL's exit code of a failure, and not
    /// by a signal or a clean stop.
    fn has_server_exited_with_error(&self, node: &NodeName) -> impl Future<Output = Result<bool>> + Send;
    /// Starts a shell as the server's user, whether the server runs or not. A server that is started in it is the
    /// node's like any other.
    fn open_shell(&self, node: &NodeName, spec: &ShellSpec) -> impl Future<Output = Result<Shell>> + Send;
    /// Removes the node, running or not, with all its data.
    fn destroy(&self, node: &NodeName) -> impl Future<Output = Result<()>> + Send;
    /// Removes all nodes, including any that a cancelled call has only partly created or removed.
    fn destroy_nodes(&self) -> impl Future<Output = Result<()>> + Send;
    /// Removes the archive and all backups. Every node must have been destroyed.
    fn empty_store(&self) -> impl Future<Output = Result<()>> + Send;
    /// Removes everything of this lab: nodes, network, store, directories. Templates and images stay.
    fn destroy_all(&self) -> impl Future<Output = Result<()>> + Send;
    /// Lets the nodes outlive this program: dropping the runtime no longer kills them.
    fn keep_nodes_running_on_drop(&self) {}
}

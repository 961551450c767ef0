//! Creates and removes nodes, with their files: the third of a runtime's three parts.
//!
//! Only an engine provides this part: containers and processes today, and a new one such as Kubernetes. An existing cluster and a
//! failover manager such as Patroni don't, because the lab doesn't create their nodes.

use std::time::Duration;

use super::{Nodes, ProgressSender, Result, Shell, ShellSpec};
use crate::model::NodeName;

/// Whether a server with this exit code failed on its own: 1 is a fatal error or a failed startup process, 2 a
/// missing configuration. (A clean stop gives 0, a killed server none or one from 128 on.)
pub(super) fn is_server_error_exit_code(code: i64) -> bool {
    matches!(code, 1 | 2)
}

/// A file to write into a node before it starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFile {
    pub path: NodePath,
    pub text: String,
}

/// Where a node's file goes; `Nodes::path` gives the real path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodePath {
    /// In the data directory, e.g. `standby.signal`.
    Data(String),
    /// Next to the data directory, readable by the server's user only (mode 0600), e.g. `passfile`.
    Private(String),
}

impl NodePath {
    /// The file's name below its directory.
    pub(super) fn name(&self) -> &str {
        let (Self::Data(name) | Self::Private(name)) = self;
        name
    }

    /// Whether the name stays inside its directory.
    pub(super) fn stays_inside_its_dir(&self) -> bool {
        self.name().split('/').all(|part| !matches!(part, "" | "." | ".."))
    }
}

/// How the cluster template is built. Its hash is the cache key, together with the server's version and the recipe.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct TemplateSpec {
    /// Arguments for initdb besides the runtime's own (`-D`, `-U postgres`, `-A trust`, encoding, locale), e.g. `--wal-segsize=1`.
    pub initdb: Vec<String>,
    /// Lines appended to postgresql.conf.
    pub conf: String,
    /// The whole of pg_hba.conf.
    pub hba: String,
    /// SQL that creates roles and tables, run once in database `postgres` through a private socket with
    /// trust. No secrets: passwords are set per lab, at the first start.
    pub sql: String,
}

/// What a data directory starts as.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataOrigin {
    /// A copy of the template with this number; all copies of it have the same system identifier.
    Template(usize),
    /// Empty: `run` fills it (pg_basebackup, initdb).
    Empty,
}

/// A PostgreSQL program to run once on a node whose server isn't running.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeJob {
    /// E.g. `pg_basebackup`.
    pub program: String,
    /// Its arguments; `{data}` and `{private}` stand for the node's directories, `{store}` for [`Nodes::store_path`].
    pub args: Vec<String>,
    /// Environment, e.g. PGPASSFILE; placeholders as in `args`. Never a password.
    pub env: Vec<(String, String)>,
    /// After this long it is killed, and the job fails.
    pub limit: Duration,
    /// Files to write into the node right before it runs.
    pub before: Vec<NodeFile>,
    /// Files to write into the node once it has succeeded.
    pub after: Vec<NodeFile>,
    /// `{data}` is a new, empty data directory: it replaces the node's on success and is removed on failure, so a failed job loses nothing.
    pub replaces_data: bool,
    /// Its output is needed only if it fails.
    pub silent: bool,
}

/// The result of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JobOutput {
    /// Exit code; None when a signal ended it.
    pub code: Option<i64>,
    /// Standard output and error together, made safe for a terminal; may be empty if a silent job succeeded.
    pub output: String,
}

/// Creates the nodes of a lab, fills and changes their files, and removes them.
pub trait Provision: Nodes {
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
    /// Runs a PostgreSQL program once while the node is not running.
    fn run(&self, node: &NodeName, job: &NodeJob) -> impl Future<Output = Result<JobOutput>> + Send;
    /// Writes these files and starts the server for a moment: it will soon be stopped, worked on by `run`
    /// and started again, so a runtime may keep ready what that needs.
    fn start_temporarily(&self, node: &NodeName, files: &[NodeFile]) -> impl Future<Output = Result<()>> + Send;
    /// Whether the server that `start_temporarily` started has failed on its own: it ended with PostgreSQL's exit code of
    /// a failure, not by a signal or a clean stop, and the container, if it has one, still runs.
    fn has_server_exited_with_error(&self, node: &NodeName) -> impl Future<Output = Result<bool>> + Send;
    /// Starts a shell as the server's user, whether the server runs or not. A server that is started in it is the node's like any other.
    fn open_shell(&self, node: &NodeName, spec: &ShellSpec) -> impl Future<Output = Result<Shell>> + Send;
    /// Removes the node, running or not, with all its data.
    fn destroy(&self, node: &NodeName) -> impl Future<Output = Result<()>> + Send;
    /// Removes the archive and all backups. Every node must have been destroyed.
    fn empty_store(&self) -> impl Future<Output = Result<()>> + Send;
    /// Removes everything of this lab: nodes, network, store, directories. Templates and images stay.
    fn destroy_all(&self) -> impl Future<Output = Result<()>> + Send;
    /// Lets the nodes outlive this program: dropping the runtime no longer kills them.
    fn keep_nodes_running_on_drop(&self) {}
}

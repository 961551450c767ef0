//! The files of a node and of the store, without their real paths: the runtime chooses those.

/// The WAL archive, a directory in the store that all nodes share.
pub const ARCHIVE_DIR: &str = "wal";
/// The directory in the store that has a directory for each base backup.
pub const BACKUPS_DIR: &str = "backups";

/// The password file of shells, in the node's private directory. The node's server uses it for connection strings that
/// have no password.
pub const SHELL_PASSFILE: &str = ".pgpass";

/// A file to write into a node before it starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeFile {
    pub path: NodePath,
    pub text: String,
}

/// Where a node's file goes; the runtime knows the real path.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NodePath {
    /// In the data directory, e.g. `standby.signal`.
    Data(String),
    /// Next to the data directory, readable by the server's user only (mode 0600), e.g. `passfile`.
    Private(String),
}

impl NodePath {
    /// The file's name below its directory.
    pub fn name(&self) -> &str {
        let (Self::Data(name) | Self::Private(name)) = self;
        name
    }

    /// Whether the name stays inside its directory.
    pub fn stays_inside_its_dir(&self) -> bool {
        self.name().split('/').all(|part| !matches!(part, "" | "." | ".."))
    }
}

/// How the cluster template is built. Its hash is the cache key, together with the server's version and the recipe.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct TemplateSpec {
    /// Arguments for initdb besides the runtime's own (`-D`, `-U postgres`, `-A trust`, encoding, locale), e.g.
    /// `--wal-segsize=1`.
    pub initdb: Vec<String>,
    /// Lines appended to postgresql.conf.
    pub conf: String,
    /// The whole of pg_hba.conf.
    pub hba: String,
    /// SQL that creates roles and tables, run once in database `postgres` through a private socket with
    /// trust. No secrets: passwords are set per lab, at the first start.
    pub sql: String,
}

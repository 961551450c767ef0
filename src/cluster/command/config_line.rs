//! The lines that `file` may write into a server's configuration files. They may come from an untrusted lesson.

use replab_data::NodeName;
use replab_data::text::is_setting_name;

/// A file of a server into which a command can write a line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConfigFile {
    /// Settings (see "Setting Parameters").
    Settings,
    /// Client authentication (see "The pg_hba.conf File").
    Hba,
    /// An empty file that makes the server a standby.
    StandbySignal,
}

impl ConfigFile {
    pub(crate) const ALL: [Self; 3] = [Self::Settings, Self::Hba, Self::StandbySignal];

    /// Its name in the data directory.
    pub fn file_name(self) -> &'static str {
        match self {
            Self::Settings => "postgresql.conf",
            Self::Hba => "pg_hba.conf",
            Self::StandbySignal => "standby.signal",
        }
    }
}

/// The value without the single quotes around it, if it has them.
pub(crate) fn unquoted(value: &str) -> &str {
    value
        .strip_prefix('\'')
        .and_then(|v| v.strip_suffix('\''))
        .unwrap_or(value)
}

/// The setting that says where a standby streams from (see "Standby Servers" under "Replication").
pub(crate) const UPSTREAM: &str = "primary_conninfo";
/// The keys that a connection string may have: none reads a file or leads out of the lab.
const CONNINFO_KEYS: [&str; 5] = ["application_name", "host", "password", "port", "user"];
/// Allowed authentication methods. `trust` would admit every user of this machine.
const METHODS: [&str; 4] = ["md5", "peer", "reject", "scram-sha-256"];

/// Refuses a line that an untrusted lesson may not write: it must have the file's own form, read no other file and not
/// admit clients without authentication.
pub(crate) fn validate_config_line(file: ConfigFile, line: &str) -> Result<(), String> {
    if line.contains(|c: char| c.is_control() || c == '#') {
        return Err("write one line, without a comment".to_owned());
    }

    let fields: Vec<&str> = line.split_whitespace().collect();
    let why = match file {
        ConfigFile::Settings => match parse_conf_assignment(line) {
            None => "the line is not SETTING = VALUE".to_owned(),
            Some((UPSTREAM, value)) if !names_only_lab_hosts(value) => {
                format!(
                    "{UPSTREAM} takes {{to NODE}} and {} here, and no host outside the lab",
                    CONNINFO_KEYS.join(", ")
                )
            }
            Some(_) => return Ok(()),
        },
        ConfigFile::Hba if fields.len() < 4 || !["host", "local"].contains(&fields[0]) => {
            "the line is not `host` or `local` with a database, a user and a method".to_owned()
        }
        ConfigFile::Hba if !fields.last().is_some_and(|method| METHODS.contains(method)) => {
            format!("the line must end with one of the methods {}", METHODS.join(", "))
        }
        ConfigFile::Hba if line.contains('@') => "`@` would include another file".to_owned(),
        ConfigFile::StandbySignal if !line.is_empty() => "standby.signal is empty, and takes no line".to_owned(),
        ConfigFile::Hba | ConfigFile::StandbySignal => return Ok(()),
    };
    Err(why)
}

/// Whether a connection string has only `{to NODE}` and allowed keys. Each host must be a name without a dot, and no
/// address, so that it can't be on the internet.
fn names_only_lab_hosts(conninfo: &str) -> bool {
    let is_allowed =
        |(key, value): (&str, &str)| CONNINFO_KEYS.contains(&key) && (key != "host" || is_dotless_hostname(value));
    let options = match conninfo_node(conninfo) {
        Some(node) => conninfo.replacen(&format!("{{to {node}}}"), "", 1),
        None => conninfo.to_owned(),
    };
    options
        .split_whitespace()
        .all(|word| word.split_once('=').is_some_and(is_allowed))
}

fn is_dotless_hostname(host: &str) -> bool {
    // The resolver takes a number, such as 2130706433 or 0x7f000001, for an address.
    host.starts_with(|c: char| c.is_ascii_alphabetic())
        && host.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b))
}

/// The node whose address `{to NODE}` stands for.
pub(crate) fn conninfo_node(line: &str) -> Option<NodeName> {
    let (_, rest) = line.split_once("{to ")?;
    let (name, _) = rest.split_once('}')?;
    name.parse().ok()
}

/// The name and the unquoted value of a line `name = 'value'` of postgresql.conf.
pub(crate) fn parse_conf_assignment(line: &str) -> Option<(&str, &str)> {
    let (name, value) = line.split_once('=')?;
    let name = name.trim();
    let value = unquoted(value.trim());
    let is_valid_name = is_setting_name(name) && !name.contains(char::is_uppercase);
    (is_valid_name && !value.contains('\'')).then_some((name, value))
}

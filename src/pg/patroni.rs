//! Patroni's configuration file. Pure: text in, text out.

use std::net::SocketAddr;

use replab_data::NodeName;
use replab_data::patroni::SCOPE;
use replab_data::text::joined;

use crate::conf::{self, Setting};
use crate::files::{NodeFile, NodePath};
use crate::quote::literal;
use crate::secret::Passwords;
use crate::sql::{CONTROL_ROLE, REPL_ROLE};

/// The file's name, in the home directory of a node's shell.
pub const CONFIG_FILE: &str = "patroni.yml";
/// The user of etcd. Its password is that of the lab's superuser, which is also that of the REST APIs.
pub const ETCD_USER: &str = "root";
/// The value for [`MemberConfig::socket_dirs`].
pub const SOCKET_DIRS: &str = "SHOW unix_socket_directories";

/// The settings that Patroni passes on the command line. It uses its own defaults for those that the dynamic
/// configuration lacks, whatever `postgresql.conf` says.
const MANAGED_SETTINGS: [&str; 11] = [
    "wal_level",
    "hot_standby",
    "max_connections",
    "max_wal_senders",
    "wal_keep_size",
    "max_prepared_transactions",
    "max_locks_per_transaction",
    "track_commit_timestamp",
    "max_replication_slots",
    "max_worker_processes",
    "wal_log_hints",
];

const WATCHDOG_OFF: &str = "mode: 'off'";
/// At a reload, a standby's Patroni loads the driver only if a setting besides `mode` has changed.
const WATCHDOG_ON: &str = "mode: required\n  switched_on_by: replab";

/// What one node's file has. Paths are as its programs see them.
#[derive(Debug)]
pub struct MemberConfig<'a> {
    pub name: &'a NodeName,
    pub passwords: &'a Passwords,
    /// The settings of the whole lab.
    pub settings: &'a [Setting],
    /// The addresses of etcd's members for this node.
    pub etcd: &'a [SocketAddr],
    /// Where its REST API listens, and where the others reach that.
    pub api: [SocketAddr; 2],
    /// The same for its PostgreSQL.
    pub postgres: [SocketAddr; 2],
    pub data_dir: &'a str,
    pub home_dir: &'a str,
    /// The server's `unix_socket_directories`.
    pub socket_dirs: &'a str,
    pub bin_dir: &'a str,
    pub watchdog_pipe: &'a str,
}

/// A text as a scalar of YAML.
fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

impl MemberConfig<'_> {
    /// `patroni.yml`, with the least values that Patroni accepts for `ttl`, `loop_wait` and `retry_timeout`.
    pub fn file(&self) -> NodeFile {
        let name = self.name;
        let [api, api_for_others] = self.api;
        let [postgres, postgres_for_others] = self.postgres;
        let etcd = joined(self.etcd, ",");
        let secret = quoted(self.passwords.control.reveal());
        let replication_secret = quoted(self.passwords.replication.reveal());
        let data_dir = quoted(self.data_dir);
        let socket_dirs = quoted(self.socket_dirs);
        let bin_dir = quoted(self.bin_dir);
        let server_program = quoted(&format!("{}/.bin/postgres", self.home_dir));
        let passfile = quoted(&format!("{}/.patroni-pgpass", self.home_dir));
        let watchdog_pipe = quoted(self.watchdog_pipe);
        let parameters = self.parameter_lines();

        let text = format!(
            "\
# Written by replab. `patronictl reload {SCOPE} {name}` makes Patroni read a change.
scope: {SCOPE}
name: '{name}'

tags:
  nofailover: false
  nosync: false

restapi:
  listen: {api}
  connect_address: {api_for_others}
  authentication: {{username: {CONTROL_ROLE}, password: {secret}}}

# The lab's links recognise this node's requests by the user name.
ctl:
  authentication: {{username: '{name}', password: {secret}}}

etcd3:
  hosts: {etcd}
  username: {ETCD_USER}
  password: {secret}

# Read only once, by the first leader. Afterwards: `patronictl edit-config`.
bootstrap:
  dcs:
    ttl: 20
    loop_wait: 1
    retry_timeout: 3
    maximum_lag_on_failover: 1048576
    postgresql:
      use_pg_rewind: true
      parameters:
{parameters}
postgresql:
  listen: {postgres}
  connect_address: {postgres_for_others}
  data_dir: {data_dir}
  bin_dir: {bin_dir}
  bin_name: {{postgres: {server_program}}}
  pgpass: {passfile}
  parameters:
    logging_collector: 'off'
    log_destination: stderr
    unix_socket_directories: {socket_dirs}
  basebackup: [{{checkpoint: fast}}, no-sync]
  authentication:
    superuser: {{username: {CONTROL_ROLE}, password: {secret}, sslmode: disable, gssencmode: disable}}
    replication: {{username: {REPL_ROLE}, password: {replication_secret}, sslmode: disable, gssencmode: disable}}

# The lab reads this pipe. With the default driver, Patroni would use the watchdog of your machine, and reset that.
watchdog:
  {WATCHDOG_OFF}
  driver: testing
  device: {watchdog_pipe}
"
        );
        config_file(text)
    }

    /// The values that the servers have now of the settings that Patroni manages.
    fn parameter_lines(&self) -> String {
        let template = conf::template_settings();
        let all: Vec<&Setting> = template.iter().chain(self.settings).collect();
        let line = |name: &&str| {
            let setting = all.iter().rfind(|setting| setting.name() == *name)?;
            let value = setting.value();
            let value = value
                .parse::<u32>()
                .map_or_else(|_| quoted(value), |number| number.to_string());
            Some(format!("        {name}: {value}\n"))
        };
        MANAGED_SETTINGS.iter().filter_map(line).collect()
    }
}

/// The file of a server that Patroni overwrites.
pub fn main_file_path() -> NodePath {
    NodePath::Data("postgresql.conf".to_owned())
}

/// A server's files as Patroni arranges them: the text of `postgresql.conf` is in another file, which it includes.
pub fn files_with_base(text: String) -> [NodeFile; 2] {
    let base = "postgresql.base.conf";
    let include = format!("# Patroni overwrites this file.\ninclude '{base}'\n");
    [
        NodeFile {
            path: NodePath::Data(base.to_owned()),
            text,
        },
        NodeFile {
            path: main_file_path(),
            text: include,
        },
    ]
}

fn config_file(text: String) -> NodeFile {
    NodeFile {
        path: NodePath::Private(CONFIG_FILE.to_owned()),
        text,
    }
}

/// A node's file with its watchdog on or off. None if the user has changed the watchdog's lines: it might then be the
/// machine's own.
pub fn with_watchdog(text: &str, on: bool) -> Option<NodeFile> {
    let lines = |mode: &str| format!("\nwatchdog:\n  {mode}\n  driver: testing\n");
    let current = [WATCHDOG_OFF, WATCHDOG_ON].map(lines);
    let current = current.iter().find(|known| text.contains(*known))?;
    let wanted = lines(if on { WATCHDOG_ON } else { WATCHDOG_OFF });
    Some(config_file(text.replace(current, &wanted)))
}

/// A row once a server has loaded this value from the `postgresql.conf` that Patroni writes, or already has it. Without
/// a value: once that file doesn't have the setting.
pub fn has_loaded(name: &str, value: Option<&str>) -> String {
    let name = literal(name);
    let in_file =
        format!("SELECT FROM pg_file_settings WHERE lower(name) = {name} AND sourcefile LIKE '%/postgresql.conf'");
    let is_written = match value.map(literal) {
        Some(value) => {
            format!("current_setting({name}, true) = {value} OR EXISTS ({in_file} AND applied AND setting = {value})")
        }
        None => format!("NOT EXISTS ({in_file})"),
    };
    format!("SELECT 1 WHERE ({is_written}) AND pg_conf_load_time() >= (pg_stat_file('postgresql.conf')).modification")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn watchdog_is_switched_only_while_it_is_the_labs_pipe() {
        let off = "name: p\nwatchdog:\n  mode: 'off'\n  driver: testing\n  device: '/x'\n";
        let on = with_watchdog(off, true).unwrap().text;
        assert!(on.contains("mode: required") && on.contains("driver: testing"));
        assert_eq!(with_watchdog(&on, false).unwrap().text, off);
        assert_eq!(with_watchdog(&off.replace("  driver: testing\n", ""), true), None);
    }
}

//! The configuration files of a lab's servers. Pure: text in, text out.

use replab_data::NodeName;
use replab_data::text::{is_setting_name, quote_conf_value};

use crate::files::{NodeFile, NodePath, SHELL_PASSFILE, TemplateSpec};
use crate::quote::{conninfo_value, passfile_field};
use crate::secret::{Passwords, Secret, TemplateKey};
use crate::sql;

/// The name of the [`passfile`] in a node's private directory.
pub const PASSFILE: &str = "passfile";
/// The setting that makes a standby keep copies of its upstream's logical slots (from 17 on).
pub const SYNC_SLOTS: &str = "sync_replication_slots";
/// The setting for the language of a server's messages.
pub const LANGUAGE: &str = "lc_messages";
/// TLS and GSS are off: a server without them would only refuse each request.
pub(super) const CONNINFO_OPTIONS: &str = "connect_timeout=5 sslmode=disable gssencmode=disable";

/// Settings of every server. The listen address isn't here: the runtime gives it on the command line.
///
/// Sources: manual, "Server Configuration", for each name; docs/development/decisions/06-bring-up.md for the limits; docs/reference/facts.md,
/// "Rejoining the old primary" (`wal_log_hints`, `wal_keep_size`) and "Cutting the network"
/// (`wal_retrieve_retry_interval`). `lc_messages` and `log_line_prefix` give log lines that the lab can read. GMT is the
/// only time zone for which a server opens no file (`pg_tzset` in its source): in a container it would read the list of
/// all zones, a tenth of what its start costs the engine. `jit` is off by default from 19 on, and only some installations
/// have it. With `mmap`, dynamic shared memory is in the data directory: systemd empties a user's part of /dev/shm at a
/// logout (manual, "systemd RemoveIPC").
const CONF: &str = "\
# Laid down by replab. Settings of one lab are in replab.conf, those of one server in postgresql.auto.conf.
lc_messages = 'C'
lc_monetary = 'C'
lc_numeric = 'C'
lc_time = 'C'
datestyle = 'iso, ymd'
timezone = 'GMT'
log_timezone = 'GMT'
log_line_prefix = '%m [%p] %b %e '
password_encryption = 'scram-sha-256'
wal_level = logical
wal_log_hints = on
hot_standby = on
max_connections = 150
max_wal_senders = 40
max_replication_slots = 40
max_logical_replication_workers = 24
max_sync_workers_per_subscription = 1
max_worker_processes = 40
jit = off
shared_buffers = 32MB
dynamic_shared_memory_type = mmap
min_wal_size = 32MB
max_wal_size = 256MB
wal_keep_size = 64MB
wal_retrieve_retry_interval = 500ms
include_if_exists = 'replab.conf'
";

/// Every host logs in by password. `local` is for the server's OS user on its machine or in its container, and for
/// relays that connect to a Unix socket. The runtime has its own rules while it creates the template (manual, "The
/// pg_hba.conf File").
const HBA: &str = "\
# Laid down by replab.
local all         postgres                 peer
local all         all                      scram-sha-256
local replication replab_repl              scram-sha-256
local replication replab                   scram-sha-256
host  replication replab_repl all          scram-sha-256
host  replication replab      all          scram-sha-256
host  all         all         all          scram-sha-256
";

const HBA_ISOLATED: &str = "\
# Laid down by replab: this server is only read, and no standby may follow it.
host  lab,postgres replab all scram-sha-256
";

/// The template of all labs that share `key`. Each group has its own, so that no two groups of a lab have the same
/// system identifier.
pub fn template_spec(key: &TemplateKey, group: usize) -> TemplateSpec {
    let initdb = [
        "--wal-segsize=1",
        "--encoding=UTF8",
        "--locale=C",
        "--no-sync",
        "--no-instructions",
    ];
    TemplateSpec {
        initdb: initdb.map(str::to_owned).to_vec(),
        conf: if group == 0 {
            CONF.to_owned()
        } else {
            format!("{CONF}# Group {}.\n", group + 1)
        },
        hba: HBA.to_owned(),
        sql: sql::template_setup_script(key.verifier.reveal()),
    }
}

/// The settings in the template's `postgresql.conf`.
pub(crate) fn template_settings() -> Vec<Setting> {
    CONF.lines().filter_map(parse_setting_line).collect()
}

/// The template of a lab with a test database.
pub fn test_template_spec(key: &TemplateKey) -> TemplateSpec {
    let usual = template_spec(key, 0);
    TemplateSpec {
        hba: hba_file(true).text,
        sql: usual.sql + &sql::application::test_database_script(),
        ..usual
    }
}

/// A setting and its value, as in `--set work_mem=8MB`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Setting {
    name: String,
    value: String,
}

/// The text can't be a setting.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a valid setting: write name=value, on one line")]
pub struct InvalidSetting(String);

impl Setting {
    /// Checks the shape of the name, and that the value is one line. With a setting that PostgreSQL doesn't know, the
    /// server doesn't start.
    pub fn new(name: &str, value: &str) -> Result<Self, InvalidSetting> {
        if is_setting_name(name) && !value.chars().any(char::is_control) {
            Ok(Self {
                name: name.to_ascii_lowercase(),
                value: value.to_owned(),
            })
        } else {
            Err(InvalidSetting(format!("{name}={value}").chars().take(80).collect()))
        }
    }

    /// The name, in lower case.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// The value, unquoted.
    pub fn value(&self) -> &str {
        &self.value
    }
}

fn setting_line(name: &str, value: &str) -> String {
    format!("{name} = {}\n", quote_conf_value(value))
}

fn setting_lines(settings: &[Setting]) -> String {
    settings
        .iter()
        .map(|setting| setting_line(&setting.name, &setting.value))
        .collect()
}

impl std::str::FromStr for Setting {
    type Err = InvalidSetting;

    fn from_str(text: &str) -> Result<Self, InvalidSetting> {
        let (name, value) = text
            .split_once('=')
            .ok_or_else(|| InvalidSetting(text.chars().take(80).collect()))?;
        Self::new(name.trim(), value.trim())
    }
}

/// The file that ALTER SYSTEM writes.
pub const AUTO_CONF: &str = "postgresql.auto.conf";

/// The settings of the whole lab (`--set`). They are separate from the template, so that one template serves all labs.
/// ALTER SYSTEM overrides them.
pub fn overrides_file(settings: &[Setting]) -> NodeFile {
    data_dir_file("replab.conf", setting_lines(settings))
}

/// Where a standby gets its WAL from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Upstream {
    /// Host name or address as the node reaches it: of a relay, or of the other server itself.
    pub host: String,
    pub port: u16,
    /// The slot on the upstream, if the standby uses one.
    pub slot: Option<String>,
}

impl Upstream {
    /// An upstream with a slot that has the standby's name.
    pub fn with_slot(host: String, port: u16, standby: &NodeName) -> Self {
        Self {
            host,
            port,
            slot: Some(standby.as_str().to_owned()),
        }
    }

    pub(super) fn login_conninfo(&self) -> String {
        format!(
            "host={} port={} user={}",
            conninfo_value(&self.host),
            self.port,
            sql::REPL_ROLE
        )
    }
}

/// The value of `primary_conninfo` (manual, "Replication"), without a password. `application_name` is the node's name,
/// which the synchronous rule matches. The database is for copies of the primary's logical slots (17).
pub fn primary_conninfo(node: &NodeName, upstream: &Upstream, passfile: &str) -> String {
    primary_conninfo_named(node.as_str(), upstream, passfile)
}

/// Like [`primary_conninfo`], with any `application_name`.
pub fn primary_conninfo_named(name: &str, upstream: &Upstream, passfile: &str) -> String {
    let login = conninfo_with_passfile(upstream, passfile);
    let name = conninfo_value(name);
    format!(
        "{login} dbname={} application_name={name} {CONNINFO_OPTIONS}",
        sql::DATABASE
    )
}

/// The connection string of a subscription (manual, CREATE SUBSCRIPTION). Its `application_name` is the subscription's
/// name by default.
pub fn subscription_conninfo(publisher: &Upstream, passfile: &str) -> String {
    format!(
        "{} dbname={} {CONNINFO_OPTIONS}",
        conninfo_with_passfile(publisher, passfile),
        sql::DATABASE
    )
}

/// The server's address and the replication role, for use within a quoted value in postgresql.conf.
pub fn escaped_conninfo(upstream: &Upstream, passfile: &str) -> String {
    let quoted = quote_conf_value(&conninfo_with_passfile(upstream, passfile));
    quoted[1..quoted.len() - 1].to_owned()
}

fn conninfo_with_passfile(upstream: &Upstream, passfile: &str) -> String {
    format!("{} passfile={}", upstream.login_conninfo(), conninfo_value(passfile))
}

/// The files of a node that starts as primary: its name, the lab's settings, and the passfile that it needs as soon as
/// it becomes a standby. `node_settings` are the settings of this server alone. The last one of a name wins.
pub fn primary_files(
    node: &NodeName,
    passwords: &Passwords,
    lab_settings: &[Setting],
    node_settings: &[Setting],
) -> Vec<NodeFile> {
    vec![
        overrides_file(lab_settings),
        auto_conf(node, &setting_lines(node_settings)),
        passfile(&passwords.replication),
    ]
}

/// The files of a standby: those of [`primary_files`], `standby.signal`, and its upstream. `passfile_path` is where the
/// server sees [`PASSFILE`].
pub fn standby_files(
    node: &NodeName,
    upstream: &Upstream,
    passfile_path: &str,
    passwords: &Passwords,
    lab_settings: &[Setting],
    node_settings: &[Setting],
) -> Vec<NodeFile> {
    let conninfo = setting_line("primary_conninfo", &primary_conninfo(node, upstream, passfile_path));
    let slot = upstream
        .slot
        .as_ref()
        .map_or(String::new(), |slot| setting_line("primary_slot_name", slot));
    let auto_conf = auto_conf(node, &[conninfo, slot, setting_lines(node_settings)].concat());
    vec![
        overrides_file(lab_settings),
        auto_conf,
        passfile(&passwords.replication),
        data_dir_file("standby.signal", ""),
    ]
}

/// The settings that name a recovery target.
pub(crate) const RECOVERY_TARGETS: [&str; 5] = [
    "recovery_target",
    "recovery_target_lsn",
    "recovery_target_name",
    "recovery_target_time",
    "recovery_target_xid",
];

/// A server's own settings without what would keep it from being a standby that can be read: a recovery target, and
/// `hot_standby = off`. `other_settings` are those of its other files, which these settings then override.
pub fn settings_for_standby(mut node_settings: Vec<Setting>, other_settings: &[Setting]) -> Vec<Setting> {
    let harmless_value = |setting: &Setting| match setting.name() {
        name if RECOVERY_TARGETS.contains(&name) => Some(""),
        "hot_standby" => Some("on"),
        _ => None,
    };
    let is_harmful = |setting: &Setting| harmless_value(setting).is_some_and(|value| value != setting.value);

    node_settings.retain(|setting| !is_harmful(setting));
    for setting in other_settings.iter().filter(|setting| is_harmful(setting)) {
        let overriding = Setting {
            name: setting.name.clone(),
            value: harmless_value(setting).unwrap_or_default().to_owned(),
        };
        if !node_settings.contains(&overriding) {
            node_settings.push(overriding);
        }
    }
    node_settings
}

/// The settings after this line of `postgresql.auto.conf` are not the server's own.
const TEMPORARY: &str = "# Only while the lab reads this server:";

/// The files of a server that is started only to be read: a standby without an upstream, for the lab's own connections.
/// Whatever its history, it never becomes a primary. It stays on its own timeline: after it began to follow another
/// one, it may have that one's history file, and would refuse to start ("requested timeline ... is not a child",
/// docs/reference/facts.md, "Rejoining the old primary"). It replays all its WAL, without a delay, a recovery target or an
/// archive.
pub fn isolated_standby_files(node: &NodeName, lab_settings: &[Setting], node_settings: &[Setting]) -> Vec<NodeFile> {
    let no_target = RECOVERY_TARGETS.map(|name| setting_line(name, ""));
    let own_timeline = setting_line("recovery_target_timeline", "current");
    let temporary = [
        own_timeline,
        setting_line("recovery_min_apply_delay", "0"),
        setting_line("restore_command", ""),
        no_target.concat(),
    ]
    .concat();

    let auto_conf = auto_conf(
        node,
        &format!("{}{TEMPORARY}\n{temporary}", setting_lines(node_settings)),
    );
    vec![
        data_dir_file("standby.signal", ""),
        overrides_file(lab_settings),
        auto_conf,
        data_dir_file("pg_hba.conf", HBA_ISOLATED),
    ]
}

/// `pg_hba.conf` as on every server of the lab.
pub fn hba_file(has_test_database: bool) -> NodeFile {
    // Tests log in as `postgres` through relays, which `peer` would refuse.
    let lines = HBA
        .split_inclusive('\n')
        .filter(|line| !(has_test_database && line.ends_with(" peer\n")));
    data_dir_file("pg_hba.conf", lines.collect::<String>())
}

/// A server's own settings, kept in its private directory while its data directory may not have them.
/// [`parse_own_settings`] reads it.
pub fn saved_settings_file(node_settings: &[Setting]) -> NodeFile {
    private_dir_file("settings", setting_lines(node_settings))
}

/// The server's own settings in the text of a `postgresql.auto.conf`: all but its name and its upstream.
pub fn parse_own_settings(auto_conf: &str) -> Vec<Setting> {
    // The last would keep a standby from ever following a promotion.
    let managed_by_lab = [
        "cluster_name",
        "primary_conninfo",
        "primary_slot_name",
        "wal_retrieve_retry_interval",
        "recovery_target_timeline",
    ];

    auto_conf
        .lines()
        .take_while(|line| *line != TEMPORARY)
        .filter_map(parse_setting_line)
        .filter(|setting| !managed_by_lab.contains(&setting.name()))
        .collect()
}

/// The inverse of [`setting_line`]; None for a comment, and for any other line that isn't a setting.
fn parse_setting_line(line: &str) -> Option<Setting> {
    if line.trim_start().starts_with('#') {
        return None;
    }

    let (name, value) = line.split_once('=')?;
    let value = value.trim();
    let unquoted = value.strip_prefix('\'').and_then(|rest| rest.strip_suffix('\''));
    let value = unquoted.unwrap_or(value).replace("''", "'").replace("\\\\", "\\");
    Setting::new(name.trim(), &value).ok()
}

/// A server's own settings, where numbers that a standby may not have lower than its primary are at least as high as in
/// `needed`.
pub fn raise_limits_to(mut node_settings: Vec<Setting>, needed: &[Setting]) -> Vec<Setting> {
    let number = |setting: &Setting| setting.value.parse::<u64>().unwrap_or(0);
    let is_met = |limit: &Setting| {
        node_settings
            .iter()
            .any(|setting| setting.name == limit.name && number(setting) >= number(limit))
    };
    let raised: Vec<Setting> = needed.iter().filter(|limit| !is_met(limit)).cloned().collect();

    node_settings.retain(|setting| !raised.iter().any(|limit| limit.name == setting.name));
    [node_settings, raised].concat()
}

/// `postgresql.auto.conf` with these settings added: the last one of a name wins.
pub fn auto_conf_with_settings(auto_conf: &str, settings: &[Setting]) -> NodeFile {
    data_dir_file(AUTO_CONF, auto_conf.to_owned() + &setting_lines(settings))
}

/// The whole `postgresql.auto.conf`. Base backups and rewinds bring the source's: write it again afterwards
/// (docs/reference/facts.md, "Rejoining the old primary").
fn auto_conf(node: &NodeName, lines: &str) -> NodeFile {
    let name = setting_line("cluster_name", node.as_str());
    data_dir_file(
        AUTO_CONF,
        format!("# Laid down by replab; ALTER SYSTEM writes here too.\n{name}{lines}"),
    )
}

/// The passfile (manual, "The Password File"): the replication role's password, for any host.
pub fn passfile(replication_password: &Secret) -> NodeFile {
    private_dir_file(PASSFILE, passfile_line(sql::REPL_ROLE, replication_password))
}

/// The passfile of a node's shells: the superuser's and the replication role's passwords.
pub fn shell_passfile(passwords: &Passwords) -> NodeFile {
    let roles = [
        (sql::CONTROL_ROLE, &passwords.control),
        (sql::REPL_ROLE, &passwords.replication),
    ];
    private_dir_file(
        SHELL_PASSFILE,
        roles.map(|(role, password)| passfile_line(role, password)).concat(),
    )
}

/// The password file of psql in a stranger's lesson. The node's server doesn't use it.
pub fn learner_passfile(passwords: &Passwords) -> NodeFile {
    private_dir_file(".learner.pgpass", passfile_line(sql::LESSON_ROLE, &passwords.lesson))
}

/// The text of a passfile for external applications: they have the rights of a lesson, or own the test database.
pub fn application_passfile(password: &Secret, has_test_database: bool) -> String {
    let role = if has_test_database {
        sql::application::SUPERUSER
    } else {
        sql::LESSON_ROLE
    };
    passfile_line(role, password)
}

fn passfile_line(role: &str, password: &Secret) -> String {
    format!("*:*:*:{role}:{}\n", passfile_field(password.reveal()))
}

fn data_dir_file(name: &str, text: impl Into<String>) -> NodeFile {
    NodeFile {
        path: NodePath::Data(name.to_owned()),
        text: text.into(),
    }
}

pub(super) fn private_dir_file(name: &str, text: String) -> NodeFile {
    NodeFile {
        path: NodePath::Private(name.to_owned()),
        text,
    }
}

/// The files of a server that [`super::programs::initdb_job`] created. It has no role but the control role, and no lab
/// tables.
pub fn files_after_initdb(
    node: &NodeName,
    passwords: &Passwords,
    lab_settings: &[Setting],
    node_settings: &[Setting],
) -> Vec<NodeFile> {
    let mut files = primary_files(node, passwords, lab_settings, node_settings);
    files.extend([data_dir_file("postgresql.conf", CONF), hba_file(false)]);
    files
}

#[cfg(test)]
mod tests {
    use super::*;

    fn upstream() -> Upstream {
        Upstream {
            host: "10.0.0.1".to_owned(),
            port: 7001,
            slot: Some("s1".to_owned()),
        }
    }

    fn file<'a>(files: &'a [NodeFile], name: &str) -> &'a str {
        let is = |f: &&NodeFile| matches!(&f.path, NodePath::Data(n) | NodePath::Private(n) if n == name);
        &files.iter().find(is).unwrap().text
    }

    #[test]
    fn primary_conninfo_contains_no_password() {
        let passwords = Passwords::random().unwrap();
        let node: NodeName = "s1".parse().unwrap();
        let own = [Setting::new("recovery_min_apply_delay", "4s").unwrap()];
        let files = standby_files(&node, &upstream(), "/it's/pass", &passwords, &[], &own);
        let auto = file(&files, "postgresql.auto.conf");
        assert!(auto.contains(r"primary_conninfo = 'host=''10.0.0.1'' port=7001 user=replab_repl "));
        assert!(
            auto.contains(r"passfile=''/it\\''s/pass'' dbname=lab application_name=''s1'' "),
            "{auto}"
        );
        assert!(auto.contains("primary_slot_name = 's1'\ncluster_name") || auto.contains("primary_slot_name = 's1'\n"));
        assert!(auto.contains("recovery_min_apply_delay = '4s'\n"));
        assert_eq!(file(&files, "standby.signal"), "");
        let pass = file(&files, PASSFILE);
        assert_eq!(pass, format!("*:*:*:replab_repl:{}\n", passwords.replication.reveal()));
        let with_it = files
            .iter()
            .filter(|f| f.text.contains(passwords.replication.reveal()))
            .count();
        assert_eq!(with_it, 1);
    }

    #[test]
    fn own_settings_exclude_managed_ones() {
        let text = "# comment = 'x'\ncluster_name = 'p'\nprimary_conninfo = 'host=a'\nwork_mem = '8MB'\n\
                    archive_command = 'it''s a\\\\b'\nsynchronous_standby_names = ''\n\
                    sync_replication_slots = 'on'\n";
        let own = parse_own_settings(text);
        let pairs: Vec<_> = own.iter().map(|s| (s.name(), s.value())).collect();
        let kept = [
            ("work_mem", "8MB"),
            ("archive_command", r"it's a\b"),
            ("synchronous_standby_names", ""),
            ("sync_replication_slots", "on"),
        ];
        assert_eq!(pairs, kept);
        let node: NodeName = "p".parse().unwrap();
        let files = isolated_standby_files(&node, &[], &own);
        let auto = file(&files, "postgresql.auto.conf");
        assert!(
            !auto.contains("primary_conninfo") && auto.contains(r"'it''s a\\b'"),
            "{auto}"
        );
        assert!(auto.contains("recovery_target_timeline = 'current'"), "{auto}");
        assert_eq!(parse_own_settings(auto), own, "temporary settings are not kept");
        assert_eq!(parse_own_settings(&saved_settings_file(&own).text), own);
        assert!(!file(&files, "pg_hba.conf").contains("replication"));
    }

    #[test]
    fn only_limits_below_the_primary_are_raised() {
        let set = |pairs: &[(&str, &str)]| {
            pairs
                .iter()
                .map(|(n, v)| Setting::new(n, v).unwrap())
                .collect::<Vec<_>>()
        };

        let own = set(&[
            ("work_mem", "8MB"),
            ("max_connections", "200"),
            ("max_wal_senders", "50"),
        ]);

        let needed = set(&[
            ("max_connections", "300"),
            ("max_wal_senders", "45"),
            ("max_worker_processes", "60"),
        ]);

        let raised = set(&[
            ("work_mem", "8MB"),
            ("max_wal_senders", "50"),
            ("max_connections", "300"),
            ("max_worker_processes", "60"),
        ]);
        assert_eq!(raise_limits_to(own, &needed), raised);
        assert_eq!(
            auto_conf_with_settings("a = '1'\n", &needed[..1]).text,
            "a = '1'\nmax_connections = '300'\n"
        );
    }

    #[test]
    fn settings_are_checked_and_quoted() {
        let setting: Setting = "Work_Mem = it's 8".parse().unwrap();
        assert_eq!(overrides_file(&[setting]).text, "work_mem = 'it''s 8'\n");
        for bad in ["work_mem", "a b=1", "x=1\ny=2", "=1"] {
            assert!(bad.parse::<Setting>().is_err(), "{bad}");
        }
    }

    #[test]
    fn the_template_has_no_password_in_clear_text() {
        let key = TemplateKey::random().unwrap();
        let template = template_spec(&key, 0);
        assert!(template.sql.contains("SCRAM-SHA-256$1:"));
        assert!(!format!("{template:?}").contains(key.secret.reveal()));
        assert_eq!(
            super::template_spec(&key, 0),
            template,
            "the cache key must stay the same"
        );
    }
}

//! The settings of PostgreSQL 15 to 19, and which of them a lesson may change.
//!
//! `settings.tsv` joins pg_settings of 15, 17, 18 and 19, with the ranges and words of all: name, vartype, unit, least,
//! greatest, change, words.

use std::collections::BTreeMap;
use std::sync::LazyLock;

const TABLE: &str = include_str!("settings.tsv");

pub static SETTINGS: LazyLock<BTreeMap<&str, SettingInfo<'_>>> =
    LazyLock::new(|| TABLE.lines().filter_map(parse_setting_info_line).collect());

/// Settings that a lesson may not change: they run programs, load code, name files or move the server.
pub const FORBIDDEN_SETTINGS: &[&str] = &[
    "archive_cleanup_command",
    "archive_command",
    "archive_library",
    "config_file",
    "data_directory",
    "dynamic_library_path",
    "extension_control_path",
    "extension_destdir",
    "external_pid_file",
    "hba_file",
    "hosts_file",
    "ident_file",
    "jit_provider",
    "krb_server_keyfile",
    "listen_addresses",
    "local_preload_libraries",
    "log_directory",
    "log_filename",
    "logging_collector",
    "oauth_validator_libraries",
    "output_plugin_libraries",
    "port",
    "primary_conninfo",
    "primary_slot_name",
    "promote_trigger_file",
    "recovery_end_command",
    "restore_command",
    "session_preload_libraries",
    "shared_preload_libraries",
    "ssl",
    "ssl_ca_file",
    "ssl_cert_file",
    "ssl_crl_dir",
    "ssl_crl_file",
    "ssl_dh_params_file",
    "ssl_key_file",
    "ssl_library",
    "ssl_passphrase_command",
    "unix_socket_directories",
];

#[derive(Debug)]
pub struct SettingInfo<'a> {
    pub kind: &'a str,
    pub unit: &'a str,
    pub min: Option<f64>,
    pub max: Option<f64>,
    /// "restart", "fixed", or empty where a reload is enough.
    pub change: &'a str,
    pub words: &'a str,
}

fn parse_setting_info_line(line: &str) -> Option<(&str, SettingInfo<'_>)> {
    let [name, kind, unit, least, greatest, change, words] = line.split('\t').collect::<Vec<_>>()[..] else {
        return None;
    };
    Some((
        name,
        SettingInfo {
            kind,
            unit,
            min: least.parse().ok(),
            max: greatest.parse().ok(),
            change,
            words,
        },
    ))
}

/// Like `check_name`, but doesn't search for a similar name, which takes time.
pub fn is_setting_allowed(name: &str) -> bool {
    let lower = name.to_ascii_lowercase();
    !FORBIDDEN_SETTINGS.contains(&lower.as_str()) && (lower.contains('.') || SETTINGS.contains_key(lower.as_str()))
}

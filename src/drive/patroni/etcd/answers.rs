//! The answers of etcd's JSON gateway, and the values that Patroni keeps in its keys. The gateway leaves out a field
//! that is empty or 0, and writes numbers as texts.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use replab_data::patroni::{DynamicConfig, PublishedAddress, SCOPE, SynchronousMode};
use replab_data::text::clip_chars;
use replab_data::{NodeName, escape_control_chars};
use serde::de::{DeserializeOwned, Error as _};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

/// Patroni's defaults.
const DEFAULT_TTL_S: u64 = 30;
const DEFAULT_LOOP_WAIT_S: u64 = 10;
const DEFAULT_MAX_LAG_BYTES: u64 = 1_048_576;

#[derive(Deserialize)]
pub(super) struct Login {
    pub token: String,
}

#[derive(Deserialize)]
pub(super) struct UserList {
    #[serde(default)]
    pub users: Vec<String>,
}

/// The cluster's keys.
#[derive(Deserialize)]
pub(super) struct Entries {
    #[serde(default)]
    kvs: Vec<Entry>,
}

#[derive(Deserialize)]
pub(super) struct Entry {
    #[serde(deserialize_with = "from_base64")]
    key: String,
    #[serde(default, deserialize_with = "from_base64")]
    pub value: String,
    /// The ID of its lease.
    pub lease: Option<String>,
}

impl Entries {
    pub(super) fn is_empty(&self) -> bool {
        self.kvs.is_empty()
    }

    /// The entry of the cluster's key with this name.
    pub(super) fn get(&self, name: &str) -> Option<&Entry> {
        let key = format!("/service/{SCOPE}/{name}");
        self.kvs.iter().find(|entry| entry.key == key)
    }

    /// The value of that key; None if it is missing, or is no such JSON.
    pub(super) fn json<T: DeserializeOwned>(&self, name: &str) -> Option<T> {
        serde_json::from_str(&self.get(name)?.value).ok()
    }

    /// The addresses in the keys of all members.
    pub(super) fn published_addresses(&self) -> Vec<PublishedAddress> {
        let prefix = format!("/service/{SCOPE}/members/");
        let mut addresses = Vec::new();
        for entry in &self.kvs {
            let Some(Ok(member)) = entry.key.strip_prefix(&prefix).map(str::parse::<NodeName>) else {
                continue;
            };
            let Ok(MemberUrls { api_url, conn_url }) = serde_json::from_str(&entry.value) else {
                continue;
            };

            for (is_api, url) in [(true, api_url), (false, conn_url)] {
                // A URL has the form scheme://host:port/path.
                if let Some(address) = url.split('/').nth(2) {
                    addresses.push(PublishedAddress {
                        member: member.clone(),
                        is_api,
                        address: escape_control_chars(&clip_chars(address, 80)),
                    });
                }
            }
        }
        addresses
    }
}

/// A part of a member's key.
#[derive(Default, Deserialize)]
#[serde(default)]
struct MemberUrls {
    api_url: String,
    conn_url: String,
}

fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    let bytes = STANDARD.decode(String::deserialize(deserializer)?);
    Ok(String::from_utf8_lossy(&bytes.map_err(D::Error::custom)?).into_owned())
}

#[derive(Deserialize)]
pub(super) struct TimeToLive {
    #[serde(rename = "TTL")]
    ttl: Option<String>,
}

impl TimeToLive {
    /// None for a lease that has ended, which has -1.
    pub(super) fn seconds_left(&self) -> Option<u64> {
        self.ttl.as_deref().unwrap_or("0").parse().ok()
    }
}

/// The key `sync`.
#[derive(Deserialize)]
pub(super) struct SyncState {
    /// Names, separated by commas.
    sync_standby: Option<String>,
}

impl SyncState {
    pub(super) fn standbys(self) -> Vec<NodeName> {
        let names = self.sync_standby.iter().flat_map(|names| names.split(','));
        names.filter_map(|name| name.trim().parse().ok()).collect()
    }
}

/// Reads the settings as Patroni does: a number or a boolean may also be written as a text, and one that is left out has
/// its default.
pub(super) fn dynamic_config(config: &Map<String, Value>) -> DynamicConfig {
    let word = |name: &str| as_word(config.get(name));
    let is_on = |name: &str| is_true(config.get(name));
    let of_postgresql = |name: &str| config.get("postgresql")?.get(name);
    let synchronous_mode = if word("synchronous_mode") == "quorum" {
        SynchronousMode::Quorum
    } else if is_on("synchronous_mode") {
        SynchronousMode::On
    } else {
        SynchronousMode::Off
    };

    DynamicConfig {
        ttl_s: word("ttl").parse().unwrap_or(DEFAULT_TTL_S),
        loop_wait_s: word("loop_wait").parse().unwrap_or(DEFAULT_LOOP_WAIT_S),
        synchronous_mode,
        synchronous_node_count: Some(word("synchronous_node_count").parse().unwrap_or(1)),
        is_strict: is_on("synchronous_mode_strict"),
        has_failsafe_mode: is_on("failsafe_mode"),
        is_paused: is_on("pause"),
        uses_pg_rewind: Some(is_true(of_postgresql("use_pg_rewind"))),
        has_pg_hba: of_postgresql("pg_hba")
            .and_then(Value::as_array)
            .is_some_and(|lines| !lines.is_empty()),
        max_lag_bytes: Some(word("maximum_lag_on_failover").parse().unwrap_or(DEFAULT_MAX_LAG_BYTES)),
    }
}

fn as_word(value: Option<&Value>) -> String {
    match value {
        Some(Value::String(text)) => text.to_ascii_lowercase(),
        Some(other) => other.to_string(),
        None => String::new(),
    }
}

fn is_true(value: Option<&Value>) -> bool {
    ["on", "true", "yes", "1"].contains(&as_word(value).as_str())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn settings_are_read_however_people_spell_them() {
        let settings = json!({"ttl": "25", "synchronous_mode": "Quorum", "failsafe_mode": "on", "pause": true});
        let config = dynamic_config(settings.as_object().unwrap());
        let expected = DynamicConfig {
            ttl_s: 25,
            loop_wait_s: 10,
            synchronous_mode: SynchronousMode::Quorum,
            synchronous_node_count: Some(1),
            is_strict: false,
            has_failsafe_mode: true,
            is_paused: true,
            uses_pg_rewind: Some(false),
            has_pg_hba: false,
            max_lag_bytes: Some(1_048_576),
        };
        assert_eq!(config, expected);
        assert_eq!(dynamic_config(&Map::new()).synchronous_mode, SynchronousMode::Off);
    }

    #[test]
    fn missing_or_damaged_key_has_no_value() {
        let entry = |name: &str, value: &str| json!({"key": STANDARD.encode(format!("/service/{SCOPE}/{name}")), "value": STANDARD.encode(value)});
        let answer = json!({"kvs": [entry("sync", r#"{"sync_standby": "s1,s2"}"#), entry("failover", "{")]});
        let entries: Entries = serde_json::from_value(answer).unwrap();

        assert_eq!(entries.json::<SyncState>("sync").unwrap().standbys().len(), 2);
        assert_eq!(entries.json::<Map<_, _>>("failover"), None);
        assert_eq!(entries.json::<Map<_, _>>("config"), None);
    }
}

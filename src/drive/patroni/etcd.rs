//! The lab's etcd: the settings of its members, its password, and reading Patroni's keys through its JSON gateway.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::{Method, StatusCode};
use replab_model::cluster::patroni::{DynamicConfig, EtcdKeys, Lease, SCOPE, SynchronousMode};
use replab_model::vocabulary::text::joined;
use replab_model::{NodeName, lock_ignoring_poison};
use replab_pg::patroni::ETCD_USER;
use replab_pg::secret::Secret;
use serde_json::{Value, json};
use tokio::net::TcpStream;

use super::http::{Request, Response};
use crate::{Failure, Result};

/// The file with the key that signs tokens, in the members' working directory.
pub const TOKEN_KEY_FILE: &str = "token.key";

/// A member without a quorum never answers.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Patroni's defaults.
const DEFAULT_TTL_S: u64 = 30;
const DEFAULT_LOOP_WAIT_S: u64 = 10;

#[derive(Debug)]
pub struct Etcd {
    /// Where each member listens for clients.
    pub addresses: Vec<SocketAddr>,
    password: Secret,
    /// Empty until the lab has logged in.
    token: Mutex<String>,
    /// The member to ask, counted from 0. After a failure the next one is asked.
    current: AtomicUsize,
}

impl Etcd {
    pub fn new(addresses: Vec<SocketAddr>, password: Secret) -> Self {
        Self {
            addresses,
            password,
            token: Mutex::default(),
            current: AtomicUsize::new(0),
        }
    }

    /// The settings of a member. They are variables, because an older etcd refuses an option that it doesn't know.
    ///
    /// Members don't authenticate each other, so they use Unix sockets in a directory that no other user can enter. A
    /// killed member loses nothing without `fsync`, and a slow disk starts no election.
    pub fn variables_of(&self, number: u8) -> Vec<(&'static str, String)> {
        let peer_url = |number: u8| format!("unix://localhost:{number}");
        let numbers = (1..).take(self.addresses.len());
        let cluster = joined(numbers.map(|number| format!("etcd{number}={}", peer_url(number))), ",");
        let client_url = client_url(self.addresses[usize::from(number) - 1]);
        // A new member waits for up to one election timeout. Where it is the only one, a short one does no harm.
        // With three, Patroni gives each member a third of `retry_timeout`. An election must end within that second, or
        // the loss of one member may demote the primary.
        let (heartbeat_ms, election_ms) = if self.addresses.len() == 1 {
            (20, 100)
        } else {
            (50, 300)
        };
        // A member forgets simple tokens when it restarts, and a new login during an election may outlast
        // `retry_timeout`. Signed tokens stay valid.
        let tokens = format!("jwt,sign-method=HS256,priv-key={TOKEN_KEY_FILE},ttl=720h");
        vec![
            ("ETCD_AUTH_TOKEN", tokens),
            ("ETCD_HEARTBEAT_INTERVAL", heartbeat_ms.to_string()),
            ("ETCD_ELECTION_TIMEOUT", election_ms.to_string()),
            // A member that has stalled starts no election, which would renew every lease. The default since etcd 3.5.
            ("ETCD_PRE_VOTE", "true".to_owned()),
            ("ETCD_NAME", format!("etcd{number}")),
            ("ETCD_LISTEN_CLIENT_URLS", client_url.clone()),
            ("ETCD_ADVERTISE_CLIENT_URLS", client_url),
            ("ETCD_LISTEN_PEER_URLS", peer_url(number)),
            ("ETCD_INITIAL_ADVERTISE_PEER_URLS", peer_url(number)),
            ("ETCD_INITIAL_CLUSTER", cluster),
            ("ETCD_BCRYPT_COST", "4".to_owned()),
            ("ETCD_UNSAFE_NO_FSYNC", "true".to_owned()),
        ]
    }

    /// Whether a member has opened its port. It answers only once it has a quorum.
    pub async fn is_listening(&self, number: u8) -> bool {
        TcpStream::connect(self.addresses[usize::from(number) - 1])
            .await
            .is_ok()
    }

    /// Whether a new etcd accepts changes.
    pub async fn is_ready(&self) -> bool {
        let response = self
            .post("/v3/kv/range", "", &json!({"key": STANDARD.encode(SCOPE)}))
            .await;
        response.is_ok_and(|response| response.status == StatusCode::OK)
    }

    /// Makes a new etcd require the lab's password. Fails if another program has used it before that.
    pub async fn require_password(&self) -> Result<()> {
        let steps = [
            (
                "/v3/auth/user/add",
                json!({"name": ETCD_USER, "password": self.password.reveal()}),
            ),
            ("/v3/auth/role/add", json!({"name": "root"})),
            ("/v3/auth/user/grant", json!({"user": ETCD_USER, "role": "root"})),
            ("/v3/auth/enable", json!({})),
        ];
        for (path, body) in steps {
            json_of(&self.post(path, "", &body).await?)?;
        }

        let users = self.call("/v3/auth/user/list", &json!({})).await?;
        if users["users"] != json!([ETCD_USER]) || !self.read_cluster().await?.is_empty() {
            return Err(Failure::Other(
                "another program has written to the lab's etcd".to_owned(),
            ));
        }
        Ok(())
    }

    /// The cluster's keys.
    pub async fn keys(&self) -> Result<EtcdKeys> {
        let entries = self.read_cluster().await?;
        let json_at = |name: &str| {
            let text = entry(&entries, name).map(|entry| decoded(&entry["value"]));
            serde_json::from_str::<Value>(&text.unwrap_or_default()).unwrap_or_default()
        };

        let sync = json_at("sync");
        let sync_standbys = sync["sync_standby"].as_str().unwrap_or_default().split(',');
        let request = json_at("failover");
        Ok(EtcdKeys {
            lease: self.lease_of(entry(&entries, "leader")).await?,
            config: dynamic_config(&json_at("config")),
            sync_standbys: sync_standbys.filter_map(|name| name.trim().parse().ok()).collect(),
            is_handover_requested: request.as_object().is_some_and(|fields| !fields.is_empty()),
        })
    }

    async fn lease_of(&self, leader_key: Option<&Value>) -> Result<Option<Lease>> {
        let Some(key) = leader_key else { return Ok(None) };
        let Ok(holder) = decoded(&key["value"]).parse::<NodeName>() else {
            return Err(Failure::Other("the leader key names no node".to_owned()));
        };

        // The answer leaves out a 0, and has -1 for a lease that has ended since.
        let lease = self.call("/v3/lease/timetolive", &json!({"ID": key["lease"]})).await?;
        let left_s = lease["TTL"].as_str().unwrap_or("0").parse().ok();
        Ok(left_s.map(|left_s| Lease { holder, left_s }))
    }

    /// Ends the lease of the leader key.
    pub async fn revoke_leader_lease(&self) -> Result<()> {
        let entries = self.read_cluster().await?;
        let key = entry(&entries, "leader").ok_or_else(|| Failure::Other("the lease has just ended".to_owned()))?;
        self.call("/v3/lease/revoke", &json!({"ID": key["lease"]}))
            .await
            .map(drop)
    }

    /// All entries below `/service/SCOPE/`.
    async fn read_cluster(&self) -> Result<Vec<Value>> {
        let range = json!({
            "key": STANDARD.encode(format!("/service/{SCOPE}/")),
            "range_end": STANDARD.encode(format!("/service/{SCOPE}0")),
        });
        let answer = self.call("/v3/kv/range", &range).await?;
        Ok(answer["kvs"].as_array().cloned().unwrap_or_default())
    }

    /// Calls a method as the lab's user. A token ends when etcd's users change, or after a while.
    async fn call(&self, path: &str, body: &Value) -> Result<Value> {
        let token = lock_ignoring_poison(&self.token).clone();
        if !token.is_empty()
            && let Ok(answer) = json_of(&self.post(path, &token, body).await?)
        {
            return Ok(answer);
        }

        let login = json!({"name": ETCD_USER, "password": self.password.reveal()});
        let answer = json_of(&self.post("/v3/auth/authenticate", "", &login).await?)?;
        let token = answer["token"].as_str().unwrap_or_default();
        token.clone_into(&mut lock_ignoring_poison(&self.token));
        json_of(&self.post(path, token, body).await?)
    }

    /// Sends a request to the first member that answers.
    async fn post(&self, path: &str, token: &str, body: &Value) -> Result<Response> {
        let request = Request {
            method: Method::POST,
            path,
            authorization: token,
            body,
        };

        let first = self.current.load(Ordering::Relaxed);
        let count = self.addresses.len();
        for index in (first..first + count).map(|index| index % count) {
            if let Ok(response) = request.send(self.addresses[index], TIMEOUT).await {
                self.current.store(index, Ordering::Relaxed);
                return Ok(response);
            }
        }
        Err(Failure::Other("no member of etcd answers".to_owned()))
    }
}

/// The URL of a member at this address of 127.0.0.1. All have the same length.
pub fn client_url(address: SocketAddr) -> String {
    format!("http://{}:{:05}", address.ip(), address.port())
}

fn json_of(response: &Response) -> Result<Value> {
    if response.status == StatusCode::OK {
        Ok(response.json())
    } else {
        Err(Failure::Other(format!("etcd answers: {}", response.text())))
    }
}

/// The entry of the cluster's key with this name.
fn entry<'a>(entries: &'a [Value], name: &str) -> Option<&'a Value> {
    let key = format!("/service/{SCOPE}/{name}");
    entries.iter().find(|entry| decoded(&entry["key"]) == key)
}

fn decoded(base64: &Value) -> String {
    let bytes = STANDARD.decode(base64.as_str().unwrap_or_default());
    String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
}

/// Reads the values as Patroni does: a number or a boolean may also be written as a text.
fn dynamic_config(config: &Value) -> DynamicConfig {
    let word = |name: &str| match &config[name] {
        Value::String(text) => text.to_ascii_lowercase(),
        other @ (Value::Null | Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_)) => {
            other.to_string()
        }
    };
    let is_on = |name: &str| ["on", "true", "yes", "1"].contains(&word(name).as_str());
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
        is_strict: is_on("synchronous_mode_strict"),
        has_failsafe_mode: is_on("failsafe_mode"),
        is_paused: is_on("pause"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_read_however_people_spell_them() {
        let config =
            dynamic_config(&json!({"ttl": "25", "synchronous_mode": "Quorum", "failsafe_mode": "on", "pause": true}));
        let expected = DynamicConfig {
            ttl_s: 25,
            loop_wait_s: 10,
            synchronous_mode: SynchronousMode::Quorum,
            is_strict: false,
            has_failsafe_mode: true,
            is_paused: true,
        };
        assert_eq!(config, expected);
        assert_eq!(dynamic_config(&Value::Null).synchronous_mode, SynchronousMode::Off);
    }
}

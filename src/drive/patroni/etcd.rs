//! The lab's etcd: the settings of its members, its password, and reading Patroni's keys through its JSON gateway.

use std::net::SocketAddr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use hyper::{Method, StatusCode};
use replab_data::patroni::{DynamicConfig, EtcdKeys, Lease, PublishedAddress, SCOPE};
use replab_data::text::joined;
use replab_data::{NodeName, lock_ignoring_poison};
use replab_pg::patroni::ETCD_USER;
use replab_pg::secret::Secret;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Map, Value, json};
use tokio::net::TcpStream;

use self::answers::{Entries, Entry, Login, SyncState, TimeToLive, UserList, dynamic_config};
use super::http::{Request, Response};
use crate::{Failure, Result};

mod answers;

/// The file with the key that signs tokens, in the members' working directory.
pub(super) const TOKEN_KEY_FILE: &str = "token.key";

/// A member without a quorum never answers.
const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Etcd {
    /// Where each member listens for clients.
    addresses: Vec<SocketAddr>,
    password: Secret,
    /// Empty until the lab has logged in.
    token: Mutex<String>,
    /// The member to ask, counted from 0. After a failure the next one is asked.
    current: AtomicUsize,
    /// The last readable configuration. While its key is missing or damaged, each Patroni keeps that one too.
    config: Mutex<DynamicConfig>,
}

impl Etcd {
    pub(super) fn new(addresses: Vec<SocketAddr>, password: Secret) -> Self {
        Self {
            addresses,
            password,
            token: Mutex::default(),
            current: AtomicUsize::new(0),
            config: Mutex::new(dynamic_config(&Map::new())),
        }
    }

    /// The settings of a member. They are variables, because an older etcd refuses an option that it doesn't know.
    ///
    /// Members don't authenticate each other, so they use Unix sockets in a directory that no other user can enter. A
    /// killed member loses nothing without `fsync`, and a slow disk starts no election.
    pub(super) fn variables_of(&self, number: u8) -> Vec<(&'static str, String)> {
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
    pub(super) async fn is_listening(&self, number: u8) -> bool {
        TcpStream::connect(self.addresses[usize::from(number) - 1])
            .await
            .is_ok()
    }

    /// Whether a new etcd accepts changes.
    pub(super) async fn is_ready(&self) -> bool {
        let response = self
            .post("/v3/kv/range", "", &json!({"key": STANDARD.encode(SCOPE)}))
            .await;
        response.is_ok_and(|response| response.status == StatusCode::OK)
    }

    /// Makes a new etcd require the lab's password. Fails if another program has used it before that.
    pub(super) async fn require_password(&self) -> Result<()> {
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
            json_of::<IgnoredAny>(&self.post(path, "", &body).await?)?;
        }

        let UserList { users } = self.call("/v3/auth/user/list", &json!({})).await?;
        if users != [ETCD_USER] || !self.read_cluster().await?.is_empty() {
            return Err(Failure::Other(
                "another program has written to the lab's etcd".to_owned(),
            ));
        }
        Ok(())
    }

    /// The cluster's keys. `is_right` says whether an address leads to the member that has published it.
    pub(super) async fn keys(&self, is_right: impl Fn(&PublishedAddress) -> bool) -> Result<EtcdKeys> {
        let entries = self.read_cluster().await?;
        let lease = self.lease_of(entries.get("leader")).await?;

        let mut config = lock_ignoring_poison(&self.config);
        if let Some(settings) = entries.json("config") {
            *config = dynamic_config(&settings);
        }

        // To Patroni, a missing or damaged key means that there is no such standby, and no request.
        let sync_standbys = entries.json::<SyncState>("sync").map(SyncState::standbys);
        let request = entries.json::<Map<String, Value>>("failover");
        let mut wrong_addresses = entries.published_addresses();
        wrong_addresses.retain(|address| !is_right(address));
        Ok(EtcdKeys {
            wrong_addresses,
            lease,
            config: config.clone(),
            sync_standbys: sync_standbys.unwrap_or_default(),
            is_handover_requested: request.is_some_and(|fields| !fields.is_empty()),
        })
    }

    async fn lease_of(&self, leader_key: Option<&Entry>) -> Result<Option<Lease>> {
        let Some(key) = leader_key else { return Ok(None) };
        let Ok(holder) = key.value.parse::<NodeName>() else {
            return Err(Failure::Other("the leader key doesn't name a node".to_owned()));
        };

        let lease: TimeToLive = self.call("/v3/lease/timetolive", &json!({"ID": key.lease})).await?;
        Ok(lease.seconds_left().map(|left_s| Lease { holder, left_s }))
    }

    /// Ends the lease of the leader key.
    pub(super) async fn revoke_leader_lease(&self) -> Result<()> {
        let entries = self.read_cluster().await?;
        let key = entries
            .get("leader")
            .ok_or_else(|| Failure::Other("the lease has just expired".to_owned()))?;
        self.call::<IgnoredAny>("/v3/lease/revoke", &json!({"ID": key.lease}))
            .await
            .map(drop)
    }

    /// All entries below `/service/SCOPE/`.
    async fn read_cluster(&self) -> Result<Entries> {
        let range = json!({
            "key": STANDARD.encode(format!("/service/{SCOPE}/")),
            "range_end": STANDARD.encode(format!("/service/{SCOPE}0")),
        });
        self.call("/v3/kv/range", &range).await
    }

    /// Calls a method as the lab's user. A token ends when etcd's users change, or after a while.
    async fn call<T: DeserializeOwned>(&self, path: &str, body: &Value) -> Result<T> {
        let token = lock_ignoring_poison(&self.token).clone();
        if !token.is_empty()
            && let Ok(answer) = json_of(&self.post(path, &token, body).await?)
        {
            return Ok(answer);
        }

        let login = json!({"name": ETCD_USER, "password": self.password.reveal()});
        let Login { token } = json_of(&self.post("/v3/auth/authenticate", "", &login).await?)?;
        lock_ignoring_poison(&self.token).clone_from(&token);
        json_of(&self.post(path, &token, body).await?)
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
        Err(Failure::Other("no etcd member is responding".to_owned()))
    }
}

/// The URL of a member at this address of 127.0.0.1. All have the same length.
pub(super) fn client_url(address: SocketAddr) -> String {
    format!("http://{}:{:05}", address.ip(), address.port())
}

fn json_of<T: DeserializeOwned>(response: &Response) -> Result<T> {
    if response.status == StatusCode::OK {
        response.json()
    } else {
        Err(Failure::Other(format!("etcd replied: {}", response.text())))
    }
}

//! What the servers answer to plain `psql`: a query or two that share no code with the lab, and their answers as
//! values. The five settings that a standby must not have lower than its primary are named as in the manual ("Hot
//! Standby", "Administrator's Overview").

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::support::harness::Harness;

/// A server that takes longer is left out.
const TIMEOUT: Duration = Duration::from_secs(2);

/// All answers of one moment, by node; a server that did not answer in time is not in it.
pub type Snapshots = BTreeMap<String, ServerSnapshot>;

#[derive(Clone, Debug, Deserialize)]
pub struct ServerSnapshot {
    pub recovery: bool,
    /// The server's start time, which identifies restarts.
    pub started: f64,
    pub rule: String,
    /// The end of what is there: written (primary), or the later of received and replayed.
    pub end: u64,
    pub flushed: Option<u64>,
    pub replayed: Option<u64>,
    /// `not paused`, `pause requested` or `paused`.
    pub pause: Option<String>,
    /// Timelines that it may be reported to be on: of its WAL files, its receiver, its control file.
    pub timelines: Vec<u32>,
    #[serde(default)]
    pub senders: Vec<Sender>,
    pub receiver: Option<String>,
    #[serde(default)]
    pub slots: Vec<Slot>,
    /// Commits that wait for a standby, by backend.
    #[serde(default)]
    pub waits: BTreeMap<i32, Wait>,
    /// Client backends.
    #[serde(default)]
    pub backends: BTreeMap<i32, ClientBackend>,
    /// The settings that a standby must not have lower than its primary.
    pub limits: BTreeMap<String, u64>,
    /// How many rows of the writer, and their hash.
    pub rows: (u64, String),
}

#[derive(Clone, Debug, Deserialize)]
pub struct Sender {
    pub name: String,
    pub pid: i32,
    pub state: String,
    pub sync_state: String,
    pub sent: Option<u64>,
    pub write: Option<u64>,
    pub flush: Option<u64>,
    pub replay: Option<u64>,
    /// When its last reply was sent; none came yet where it is none.
    pub reply: Option<f64>,
    /// How old that is, in ms.
    pub reply_age: Option<f64>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct Wait {
    /// When its statement started; distinguishes successive commits of a backend.
    pub began: f64,
    /// How long ago that is, in ms.
    pub age: f64,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Slot {
    pub name: String,
    pub status: Option<String>,
    pub active: bool,
    /// Of the sender: another one is another connection.
    pub pid: Option<i32>,
    /// Whether it is a standby's copy of a failover slot.
    pub is_synced: bool,
}

/// A client backend. Process ids are reused, sooner in a container.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct ClientBackend {
    pub state: String,
    pub born: String,
}

const QUERY: &str = "
SELECT json_build_object(
  'recovery', r,
  'started', extract(epoch FROM pg_postmaster_start_time()),
  'rule', current_setting('synchronous_standby_names'),
  'end', CASE WHEN r THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) ELSE pg_current_wal_lsn() END - '0/0'::pg_lsn,
  'flushed', CASE WHEN NOT r THEN pg_current_wal_flush_lsn() - '0/0'::pg_lsn END,
  'replayed', CASE WHEN r THEN pg_last_wal_replay_lsn() - '0/0'::pg_lsn END,
  'pause', CASE WHEN r THEN pg_get_wal_replay_pause_state() END,
  'timelines', (SELECT json_agg(DISTINCT tli) FROM (
      SELECT ('x' || substr(name, 1, 8))::bit(32)::int AS tli FROM pg_ls_waldir() WHERE name ~ '^[0-9A-F]{24}$'
      UNION ALL SELECT received_tli FROM pg_stat_wal_receiver WHERE received_tli IS NOT NULL
      UNION ALL SELECT timeline_id FROM pg_control_checkpoint()) t
      WHERE CASE WHEN r THEN true ELSE tli = ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::int END),
  'senders', coalesce((SELECT json_agg(json_build_object('name', application_name, 'pid', pid, 'state', state, 'sync_state', sync_state,
      'sent', sent_lsn - '0/0'::pg_lsn, 'write', write_lsn - '0/0'::pg_lsn, 'flush', flush_lsn - '0/0'::pg_lsn, 'replay', replay_lsn - '0/0'::pg_lsn,
      'reply', extract(epoch FROM reply_time), 'reply_age', extract(epoch FROM clock_timestamp() - reply_time) * 1000)) FROM pg_stat_replication), '[]'),
  'receiver', (SELECT status FROM pg_stat_wal_receiver),
  'slots', coalesce((SELECT json_agg(json_build_object('name', slot_name, 'status', wal_status, 'active', active, 'pid', active_pid,
      'is_synced', pg_is_in_recovery() AND to_jsonb(s) ->> 'synced' IS NOT DISTINCT FROM 'true')) FROM pg_replication_slots s), '[]'),
  'waits', coalesce((SELECT json_object_agg(pid, json_build_object('began', extract(epoch FROM coalesce(query_start, state_change)),
      'age', coalesce(extract(epoch FROM clock_timestamp() - query_start) * 1000, 0))) FROM pg_stat_activity WHERE wait_event_type = 'IPC' AND wait_event = 'SyncRep'), '{}'),
  'backends', coalesce((SELECT json_object_agg(pid, json_build_object('state', coalesce(state, ''), 'born', extract(epoch FROM backend_start)::text)) FROM pg_stat_activity WHERE backend_type = 'client backend'), '{}'),
  'limits', (SELECT json_object_agg(name, setting::bigint) FROM pg_settings WHERE name IN
      ('max_connections', 'max_worker_processes', 'max_wal_senders', 'max_prepared_transactions', 'max_locks_per_transaction')),
  'rows', (SELECT json_build_array(count(*), coalesce(sum(hashtextextended(client || ':' || seq, 0)), 0)::text) FROM replab.writes))
FROM (SELECT pg_is_in_recovery() AS r) here";

/// Asks all nodes at once, while the lab continues.
pub async fn snapshot(harness: &mut Harness) -> Snapshots {
    snapshot_with(harness, QUERY).await
}

/// The same with another query, which answers with one JSON value.
pub async fn snapshot_with<T: DeserializeOwned>(harness: &mut Harness, query: &str) -> BTreeMap<String, T> {
    snapshot_within(harness, query, TIMEOUT).await
}

/// The same with a time limit of its own.
pub async fn snapshot_within<T: DeserializeOwned>(
    harness: &mut Harness,
    query: &str,
    limit: Duration,
) -> BTreeMap<String, T> {
    let nodes = harness.session.lab.groups.iter().flat_map(|group| &group.nodes);
    let names: Vec<String> = nodes.map(|n| n.name.to_string()).collect();
    let reported = harness.psql_of_all(&names, query, limit).await;
    let read = |(name, text): (String, String)| {
        let answer =
            serde_json::from_str(&text).unwrap_or_else(|e| panic!("{name} says what isn't understood, {e}: {text}"));
        (name, answer)
    };
    reported.into_iter().map(read).collect()
}

//! Checks in plain SQL that a cluster works, and that whatever should have survived a change is still there.
//!
//! It knows nothing of the lab's model, so it works on any servers that implement [`Servers`]. Servers with the same
//! system identifier form a group. Call [`Baseline::record`] before the change, and [`Baseline::check`] after it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::support::harness::{DEADLINE, Harness};

/// How long a healthy cluster may take to pass. Patroni advances its slots only once in each cycle.
pub const AFTER_CHECK_TIMEOUT: Duration = Duration::from_secs(40);

const ROLE: &str = "SELECT system_identifier, current_setting('transaction_read_only') FROM pg_control_system()";

/// How many standbys a commit waits for, and how many are connected that can confirm it. The level comes from the
/// files, because the check's own session overrides it.
const SYNC_STANDBYS: &str = r"
SELECT CASE WHEN rule = '' THEN '0'
            WHEN EXISTS (SELECT FROM pg_file_settings
                         WHERE applied AND name = 'synchronous_commit' AND setting IN ('off', 'local')) THEN '0'
            ELSE coalesce(substring(rule FROM '(\d+)\s*\('), '1') END,
       (SELECT count(*) FROM pg_stat_replication WHERE sync_state IN ('sync', 'quorum'))
FROM current_setting('synchronous_standby_names') rule";

pub trait Servers {
    /// The output of `psql -At` as a superuser, or its error. Commits don't wait for a standby.
    async fn query(&mut self, server: &str, sql: &str) -> Result<String, String>;
}

impl Servers for Harness {
    async fn query(&mut self, server: &str, sql: &str) -> Result<String, String> {
        self.try_psql(server, sql).await
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    OnePrimary,
    NewRowArrives,
    CommitsWait,
    NoSlotIsLeft,
    ArchiveGrows,
    OldRowsAreUnchanged,
}

/// A rule that doesn't hold on a server.
#[derive(Clone, Debug)]
pub struct Difference {
    pub rule: Rule,
    pub server: String,
    pub found: String,
}

impl Difference {
    fn new(rule: Rule, server: &str, found: impl std::fmt::Debug) -> Self {
        Self {
            rule,
            server: server.to_owned(),
            found: format!("{found:?}"),
        }
    }
}

/// What the cluster is meant to be like.
#[derive(Clone, Debug, Default)]
pub struct Expected {
    /// Each server, and how many standbys its commits wait for if it is a primary.
    pub servers: BTreeMap<String, u32>,
    /// Servers that get the rows, but send none back.
    pub subscribers: Vec<String>,
    /// The directory of the WAL archive, as the primaries see it.
    pub archive: Option<String>,
}

/// The rows from before the change.
pub struct Baseline {
    /// A table with the columns `id int` and `item text` that is replicated to all servers.
    table: &'static str,
    fingerprint: String,
    /// The rows that the checks write have negative ids.
    last_id: i32,
}

/// What was written on a group's primary.
struct Probe {
    primary: String,
    members: Vec<String>,
    id: i32,
    /// The primary's WAL position before the row.
    position: String,
    /// The WAL segment that has the row, if there is an archive.
    segment: Option<String>,
}

impl Baseline {
    /// Writes some rows on `primary`, and waits until all servers have them. If there are subscribers, the table must
    /// already be published.
    pub async fn record(servers: &mut impl Servers, table: &'static str, primary: &str, expected: &Expected) -> Self {
        let insert = format!(
            "CREATE TABLE IF NOT EXISTS {table} (id int PRIMARY KEY, item text); \
             INSERT INTO {table} SELECT n, md5(n::text) FROM generate_series(1000001, 1000100) n"
        );
        servers.query(primary, &insert).await.unwrap();
        let query = fingerprint_query(table);
        let fingerprint = servers.query(primary, &query).await.unwrap();

        let end = Instant::now() + DEADLINE;
        for server in expected.servers.keys().chain(&expected.subscribers) {
            while servers.query(server, &query).await.as_ref() != Ok(&fingerprint) {
                assert!(Instant::now() < end, "the first rows didn't reach {server}");
            }
        }
        Self {
            table,
            fingerprint,
            last_id: 0,
        }
    }

    /// Writes a row on each primary, and returns the differences from `expected`. Replication takes time, so they are
    /// read again until `is_final` accepts them or `timeout` has passed.
    pub async fn check(
        &mut self,
        servers: &mut impl Servers,
        expected: &Expected,
        timeout: Duration,
        is_final: impl Fn(&[Difference]) -> bool,
    ) -> Vec<Difference> {
        let probes = match self.write_probes(servers, expected).await {
            Ok(probes) => probes,
            Err(difference) => return vec![difference],
        };

        let end = Instant::now() + timeout;
        loop {
            let mut differences = Vec::new();
            for probe in &probes {
                differences.extend(check_sync_standbys(servers, &probe.primary, expected).await);
                for (rule, server, query, wanted) in self.queries(probe, expected) {
                    let answer = servers.query(server, &query).await;
                    if answer.as_deref() != Ok(wanted) {
                        differences.push(Difference::new(rule, server, answer));
                    }
                }
            }
            if is_final(&differences) || Instant::now() >= end {
                return differences;
            }
        }
    }

    /// Fails unless exactly one server of each group accepts the write.
    async fn write_probes(
        &mut self,
        servers: &mut impl Servers,
        expected: &Expected,
    ) -> Result<Vec<Probe>, Difference> {
        let mut groups: BTreeMap<String, (Vec<String>, Vec<String>)> = BTreeMap::new();
        for server in expected.servers.keys() {
            let answer = servers.query(server, ROLE).await;
            let answer = answer.map_err(|why| Difference::new(Rule::OnePrimary, server, why))?;
            let (identifier, read_only) = answer.split_once('|').unwrap();
            let (members, writable) = groups.entry(identifier.to_owned()).or_default();
            members.push(server.clone());
            if read_only == "off" {
                writable.push(server.clone());
            }
        }

        let mut probes = Vec::new();
        for (members, writable) in groups.into_values() {
            let [primary] = &writable[..] else {
                return Err(Difference::new(Rule::OnePrimary, &members[0], writable));
            };
            let refused = |why| Difference::new(Rule::OnePrimary, primary, why);

            self.last_id -= 1;
            let insert = format!(
                "INSERT INTO {} VALUES ({}, 'new') RETURNING pg_current_wal_flush_lsn()",
                self.table, self.last_id
            );
            let position = servers.query(primary, &insert).await.map_err(refused)?;
            let mut segment = None;
            if expected.archive.is_some() {
                let switch = "SELECT pg_walfile_name(pg_switch_wal() - 1)";
                segment = Some(servers.query(primary, switch).await.map_err(refused)?);
            }
            probes.push(Probe {
                primary: primary.clone(),
                members,
                id: self.last_id,
                position,
                segment,
            });
        }
        Ok(probes)
    }

    /// The rules that one query decides, each with its server, its query and the right answer.
    fn queries<'a>(&'a self, probe: &'a Probe, expected: &'a Expected) -> Vec<(Rule, &'a str, String, &'a str)> {
        let mut queries = Vec::new();
        for server in expected.servers.keys().chain(&expected.subscribers) {
            let count = format!("SELECT count(*) FROM {} WHERE id = {}", self.table, probe.id);
            queries.push((Rule::NewRowArrives, server.as_str(), count, "1"));
        }

        // An unused slot is harmless if it advances, as Patroni's do, or if it is a standby's copy of a slot.
        let stuck_slots = format!(
            "SELECT slot_name FROM pg_replication_slots s WHERE NOT active AND restart_lsn <= '{}' \
             AND NOT (pg_is_in_recovery() AND to_jsonb(s) ->> 'synced' IS NOT DISTINCT FROM 'true')",
            probe.position
        );
        for server in &probe.members {
            queries.push((Rule::NoSlotIsLeft, server, stuck_slots.clone(), ""));
        }
        for server in probe.members.iter().chain(&expected.subscribers) {
            queries.push((
                Rule::OldRowsAreUnchanged,
                server,
                fingerprint_query(self.table),
                &self.fingerprint,
            ));
        }

        if let Some((directory, segment)) = expected.archive.as_ref().zip(probe.segment.as_ref()) {
            let count = format!("SELECT count(*) FROM pg_ls_dir('{directory}') file WHERE file = '{segment}'");
            queries.push((Rule::ArchiveGrows, &probe.primary, count, "1"));
        }
        queries
    }
}

fn fingerprint_query(table: &str) -> String {
    format!("SELECT count(*), sum(hashtext(t::text)) FROM {table} t WHERE id > 0")
}

async fn check_sync_standbys(servers: &mut impl Servers, primary: &str, expected: &Expected) -> Option<Difference> {
    let wanted = expected.servers[primary];
    let answer = servers.query(primary, SYNC_STANDBYS).await;
    let counts: Vec<u32> = answer
        .iter()
        .flat_map(|row| row.split('|'))
        .flat_map(str::parse)
        .collect();
    let is_met = matches!(counts[..], [required, connected] if required == wanted && connected >= wanted);
    (!is_met).then(|| Difference::new(Rule::CommitsWait, primary, (wanted, answer)))
}

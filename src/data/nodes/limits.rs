//! PostgreSQL's limits that a topology needs: connections, WAL senders, slots, workers, replication origins.

use std::fmt;

use crate::nodes::topology::{NodePlan, Topology};

/// Patroni replaces a lower value with its own default (`CMDLINE_OPTIONS` in its source). These minimums also cover
/// what the lab's three nodes need.
const PATRONI_MINIMUMS: [(&str, u64); 4] = [
    ("max_connections", 25),
    ("max_worker_processes", 2),
    ("max_wal_senders", 3),
    ("max_locks_per_transaction", 32),
];
/// The setting that limits how many publishers a server gets changes from, from PostgreSQL 18 on. Before that,
/// `max_replication_slots` does.
pub const ORIGINS: &str = "max_active_replication_origins";
/// Sessions of the lab itself and of its writers, and those that PostgreSQL reserves.
const SESSIONS: u64 = 20;

/// A setting that is too low for the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingTooLow {
    pub setting: String,
    /// The requested value.
    pub value: u64,
    /// The least value that works.
    minimum: u64,
    why: String,
}

impl fmt::Display for SettingTooLow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            setting,
            value,
            minimum: least,
            why,
        } = self;
        write!(f, "`{setting}` must be at least {least} here, not {value}: {why}")
    }
}

impl Topology {
    /// The topology's settings that are too low for it to start.
    pub fn too_low_settings(&self) -> Vec<SettingTooLow> {
        let validate = |(name, value): (&String, &String)| {
            let setting = name.to_ascii_lowercase();
            let value = value.trim().parse().ok()?;
            let (least, why) = self.setting_minimum_and_reason(&setting)?;
            (value < least).then_some(SettingTooLow {
                setting,
                value,
                minimum: least,
                why,
            })
        };
        self.settings.iter().filter_map(validate).collect()
    }

    fn setting_minimum_and_reason(&self, setting: &str) -> Option<(u64, String)> {
        let patroni_minimum = PATRONI_MINIMUMS.iter().find(|(name, _)| *name == setting);
        if self.patroni.is_some()
            && let Some((_, least)) = patroni_minimum
        {
            return Some((*least, "Patroni doesn't accept a lower value".to_owned()));
        }

        if setting == "max_connections" {
            return Some((SESSIONS, "replab and its writers connect, too".to_owned()));
        }

        let minimums = self
            .nodes
            .iter()
            .filter_map(|node| self.minimum_at_start(node, setting));
        let least = minimums.max()? as u64;
        Some((least, "each standby and each subscription takes one".to_owned()))
    }

    /// What a node needs of a replication limit in its initial role; None for any other setting.
    fn minimum_at_start(&self, node: &NodePlan, setting: &str) -> Option<usize> {
        let follows_node = |other: &&NodePlan| other.upstream.as_ref() == Some(&node.name);
        let standbys = self.nodes.iter().filter(follows_node).count();
        let group = node.group.as_ref();
        let published = self.subscriptions.iter().filter(|s| Some(&s.from) == group).count();
        let subscribed = self.subscriptions.iter().filter(|s| Some(&s.to) == group).count();

        match setting {
            "max_wal_senders" if node.upstream.is_some() => Some(standbys),
            "max_wal_senders" => Some(standbys + published),
            // A standby may keep copies of its primary's logical slots.
            "max_replication_slots" => Some(subscribed.max(standbys + published)),
            ORIGINS | "max_logical_replication_workers" => Some(subscribed),
            // The logical replication launcher is a worker process, too.
            "max_worker_processes" if subscribed > 0 => Some(subscribed + 1),
            _ => None,
        }
    }

    /// What the busiest server needs of each limit: any server of a group may become its primary.
    pub fn required_limits(&self) -> [(&'static str, u64); 5] {
        let mut senders = 0;
        let mut sources = 0;
        for group in self.groups() {
            let standbys = self.nodes.iter().filter(|node| node.group == group).count() - 1;
            let published = self
                .subscriptions
                .iter()
                .filter(|s| Some(&s.from) == group.as_ref())
                .count();

            let subscribed = self
                .subscriptions
                .iter()
                .filter(|s| Some(&s.to) == group.as_ref())
                .count();
            senders = senders.max((standbys + published) as u64);
            sources = sources.max(subscribed as u64);
        }

        [
            ("max_wal_senders", senders),
            ("max_replication_slots", senders.max(sources)),
            (ORIGINS, sources),
            ("max_logical_replication_workers", sources),
            // The launcher of the workers is a worker process, too.
            ("max_worker_processes", if sources == 0 { 0 } else { sources + 1 }),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::patroni::PatroniPlan;

    fn diagnostics(topology: Topology, settings: &[(&str, &str)]) -> Vec<String> {
        let settings = settings
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        Topology { settings, ..topology }
            .too_low_settings()
            .iter()
            .map(ToString::to_string)
            .collect()
    }

    /// Each limit with PostgreSQL's default.
    const DEFAULTS: [(&str, &str); 7] = [
        ("max_connections", "100"),
        ("max_wal_senders", "10"),
        ("max_replication_slots", "10"),
        ("max_worker_processes", "8"),
        ("max_logical_replication_workers", "4"),
        (ORIGINS, "10"),
        ("max_locks_per_transaction", "64"),
    ];

    fn patroni() -> Topology {
        Topology::under_patroni(PatroniPlan {
            etcd_members: 1,
            haproxy: false,
        })
    }

    fn cascade() -> Topology {
        let mut topology = Topology::primary_with_standbys(2);
        topology.nodes[2].upstream = Some(topology.nodes[1].name.clone());
        topology
    }

    #[test]
    fn postgres_defaults_are_accepted() {
        for topology in [
            Topology::primary_with_standbys(10),
            Topology::with_primaries(5, 1),
            patroni(),
        ] {
            assert_eq!(diagnostics(topology, &DEFAULTS), [""; 0]);
        }
    }

    #[test]
    fn minimums_follow_from_the_topology() {
        // The minimums are in the order of `DEFAULTS`.
        let cases: [(Topology, [u64; 7]); 6] = [
            (Topology::primary_with_standbys(0), [20, 0, 0, 0, 0, 0, 0]),
            (Topology::primary_with_standbys(2), [20, 2, 2, 0, 0, 0, 0]),
            (cascade(), [20, 1, 1, 0, 0, 0, 0]),
            (Topology::with_primaries(2, 1), [20, 2, 2, 2, 1, 1, 0]),
            (Topology::with_primaries(12, 0), [20, 11, 11, 12, 11, 11, 0]),
            (patroni(), [25, 3, 2, 2, 0, 0, 32]),
        ];

        for (topology, minimums) in cases {
            for ((setting, _), minimum) in DEFAULTS.into_iter().zip(minimums) {
                let is_accepted = |value: &u64| {
                    let value = value.to_string();
                    diagnostics(topology.clone(), &[(setting, value.as_str())]).is_empty()
                };
                assert_eq!((0..100).find(is_accepted), Some(minimum), "{setting} in {topology:?}");
            }
        }
    }

    #[test]
    fn too_low_settings_are_reported() {
        let settings = [("Max_Wal_Senders", "10"), ("work_mem", "1")];
        assert_eq!(
            diagnostics(Topology::primary_with_standbys(11), &settings),
            ["`max_wal_senders` must be at least 11 here, not 10: each standby and each subscription takes one"]
        );
    }
}

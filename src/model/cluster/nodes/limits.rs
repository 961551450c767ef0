//! PostgreSQL's limits that a topology needs: connections, WAL senders, slots, workers, replication origins.

use std::fmt;

use crate::cluster::nodes::topology::Topology;

/// What all servers start with (`pg/conf.rs`). PostgreSQL starts no standby with less than its primary ran with
/// (manual, "Hot Standby").
pub const INITIAL_LIMITS: [(&str, u64); 4] = [
    ("max_connections", 150),
    ("max_worker_processes", 40),
    ("max_wal_senders", 40),
    ("max_locks_per_transaction", 64),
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
    pub minimum: u64,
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
    /// The topology's settings that are too low for it.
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
        let has_standbys = self.nodes.iter().any(|node| node.upstream.is_some());
        let initial = INITIAL_LIMITS.iter().find(|(name, _)| *name == setting);
        if has_standbys && let Some((_, least)) = initial {
            let why = "replab's servers start with that value, and PostgreSQL won't start a standby with less than its \
                 primary had";
            return Some((*least, why.to_owned()));
        }

        if setting == "max_connections" {
            return Some((SESSIONS, "replab and its writers connect, too".to_owned()));
        }

        let (_, least) = self.required_limits().into_iter().find(|(name, _)| *name == setting)?;
        Some((least, "each standby and each subscription takes one".to_owned()))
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

    #[test]
    fn too_low_settings_are_reported() {
        let low = [("max_connections", "100"), ("Max_Wal_Senders", "10"), ("work_mem", "1")];
        let of_standbys = diagnostics(Topology::primary_with_standbys(2), &low);
        assert_eq!(of_standbys.len(), 2, "{of_standbys:?}");
        assert!(
            of_standbys[1].starts_with("`max_connections` must be at least 150 here, not 100: "),
            "{of_standbys:?}"
        );
        assert_eq!(
            diagnostics(Topology::primary_with_standbys(0), &low),
            [""; 0],
            "no standbys"
        );

        assert_eq!(
            diagnostics(Topology::primary_with_standbys(0), &[("max_connections", "5")]).len(),
            1
        );
        let mesh = |settings: &[(&str, &str)]| diagnostics(Topology::with_primaries(12, 0), settings);
        let enough = [
            (ORIGINS, "11"),
            ("max_worker_processes", "12"),
            ("max_replication_slots", "11"),
        ];
        assert_eq!(mesh(&enough), [""; 0]);

        for low in [
            (ORIGINS, "10"),
            ("max_worker_processes", "11"),
            ("max_logical_replication_workers", "4"),
        ] {
            assert_eq!(mesh(&[low]).len(), 1, "{low:?}");
        }
    }
}

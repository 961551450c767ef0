//! What each test needs of the machine. It is derived from the test's name, because it must be known before the start.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use replab_scenario::course::BUILT_IN;

/// A primary and two standbys.
pub const USUAL_SERVERS: usize = 3;
/// More than any machine admits, so the test runs alone.
pub const WHOLE_MACHINE: usize = 1_000;
/// Three servers, and about as much work again for their Patronis and etcd.
const UNDER_PATRONI: usize = 5;

/// The servers of the tests that have this in their name. The first match counts.
const SERVERS: &[(&str, usize)] = &[
    // Lesson 24 allows one second to notice a crash, and lesson 69 ten seconds for a restart.
    ("24-automatic-failover", WHOLE_MACHINE),
    ("::lesson_24::", WHOLE_MACHINE),
    ("69-restart-all-nodes", WHOLE_MACHINE),
    ("::lesson_69::", WHOLE_MACHINE),
    // Lesson 05 compares the throughput of one, two and three servers.
    ("05-read-scaling", WHOLE_MACHINE),
    // No server may answer late after replab has resumed.
    ("jobs::suspend_and_resume", WHOLE_MACHINE),
    // A hub and each browser count like a lab.
    ("::two_students_play_", 18),
    ("e2e::hosting::", 6),
    ("cases::four_masters_", 16),
    ("patroni", UNDER_PATRONI),
    // These interrupt the start of eight standbys.
    ("::interrupted_headless_lab_", 9),
    ("pty::leftovers::", 6),
    ("::every_exit_cleans_up_", 6),
];

/// The beginnings of the names of tests whose browser loads pages from a server. Network changes don't affect files.
const BROWSING: [&str; 7] = [
    "e2e::browser::viewers_",
    "e2e::hosting::class::",
    "e2e::hosting::kubernetes::",
    "e2e::hosting::page::",
    "e2e::hosting::settings::",
    "e2e::hosting::teacher::",
    "e2e::hosting::term::",
];

/// Parts of the names of tests that are known not to use Docker.
const WITHOUT_DOCKER: [&str; 4] = ["as_processes", "/processes/", "/patroni/", "::under_patroni"];

/// How a test uses the machine's networks. Chromium aborts its requests whenever a container or a network comes or goes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Networks {
    Untouched,
    MayChange,
    /// No other test may change them. The test itself may.
    Exclusive,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Demand {
    pub servers: usize,
    pub networks: Networks,
}

impl Demand {
    pub fn of(test: &str) -> Self {
        let servers = match SERVERS.iter().find(|(part, _)| test.contains(part)) {
            Some((_, servers)) => *servers,
            None => servers_of_lesson(test).unwrap_or(USUAL_SERVERS),
        };

        let networks = if BROWSING.iter().any(|prefix| test.starts_with(prefix)) {
            Networks::Exclusive
        } else if WITHOUT_DOCKER.iter().any(|part| test.contains(part)) {
            Networks::Untouched
        } else {
            Networks::MayChange
        };
        Self { servers, networks }
    }

    pub fn conflicts_with(self, other: Self) -> bool {
        let both = [self.networks, other.networks];
        both.contains(&Networks::Exclusive) && !both.contains(&Networks::Untouched)
    }

    /// Tests start in this order. Browsers take turns, so they come first, while there are tests to run beside them.
    /// Those that run alone come last, so that they hold up no others.
    pub fn phase(self) -> u8 {
        match self.networks {
            _ if self.servers == WHOLE_MACHINE => 2,
            Networks::Exclusive => 0,
            Networks::Untouched | Networks::MayChange => 1,
        }
    }
}

/// For a name such as `lesson/processes/31-one-database-per-region` or `by_hand::lesson_31::as_processes`.
fn servers_of_lesson(test: &str) -> Option<usize> {
    static BY_NUMBER: LazyLock<BTreeMap<u32, usize>> = LazyLock::new(|| {
        let numbers = BUILT_IN.lessons.iter().map(|lesson| lesson.number);
        let files = BUILT_IN.read_for_listing().unwrap().into_iter();
        let servers = files.map(|file| match file.topology.patroni {
            Some(_) => UNDER_PATRONI,
            // A lesson that begins with one server adds another.
            None => file.topology.nodes.len().max(2),
        });
        numbers.zip(servers).collect()
    });

    let number = test.split(['/', ':']).find_map(|part| {
        let digits = part.strip_prefix("lesson_").or_else(|| Some(part.split_once('-')?.0))?;
        digits.parse().ok()
    })?;
    BY_NUMBER.get(&number).copied()
}

#[lab_test]
fn lessons_count_their_own_servers() {
    for (test, servers) in [
        ("lesson/docker-18/31-one-database-per-region", 4),
        ("e2e::pty::by_hand::lesson_09::as_processes", 4),
        ("lesson/image/70-haproxy", UNDER_PATRONI),
        ("chaos/processes/31", USUAL_SERVERS),
    ] {
        assert_eq!(Demand::of(test).servers, servers, "{test}");
    }
}

#[lab_test]
fn each_pattern_matches_a_test() {
    let tests = super::all_tests();
    for part in SERVERS
        .iter()
        .map(|(part, _)| part)
        .chain(&BROWSING)
        .chain(&WITHOUT_DOCKER)
    {
        assert!(tests.iter().any(|test| test.name.contains(part)), "{part}");
    }
}

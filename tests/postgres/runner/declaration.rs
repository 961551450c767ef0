//! What a test declares about itself: its tier, and what it needs of the machine. The runner never infers either of
//! them from the test's name.

use serde::Deserialize;

use super::demand::{Demand, Networks, USUAL_SERVERS, WHOLE_MACHINE};
use crate::support::env::Backend;
use crate::support::lessons;

/// When a test runs. docs/development/testing.md says how to choose.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Tier {
    /// In `cargo test`.
    Quick,
    /// Like `Short`, and in `.ci/run` too. It would slow `cargo test` down, and isn't the only test of its feature.
    Ci,
    /// In the short check, and in the extended suite.
    Short,
    /// In the extended suite. If it belongs to a side subject, it only runs when that is wanted (`side_subjects.rs`).
    #[default]
    Extended,
    /// Only with `--all-combinations`. The test repeats another with a different backend or seed, or is very long.
    Nightly,
    /// Only with `--ignored`, and without a timeout. It is a tool, or another test runs it.
    Manual,
}

#[derive(Clone, Copy, Debug)]
enum Servers {
    Count(usize),
    /// As many as this lesson or file starts. It is only read if the test is selected.
    OfLesson(&'static str),
}

/// The methods that return `Self` are the options of `#[lab_test(...)]`.
#[derive(Clone, Copy, Debug)]
pub struct Declaration {
    pub tier: Tier,
    servers: Servers,
    networks: Networks,
}

impl Declaration {
    /// A test without options runs in `cargo test`, starts up to three servers, and may use Docker.
    pub const QUICK: Self = Self::of(Tier::Quick);

    pub const fn of(tier: Tier) -> Self {
        Self {
            tier,
            servers: Servers::Count(USUAL_SERVERS),
            networks: Networks::MayChange,
        }
    }

    pub const fn tier(mut self, tier: Tier) -> Self {
        self.tier = tier;
        self
    }

    pub const fn ci(self) -> Self {
        self.tier(Tier::Ci)
    }

    pub const fn short(self) -> Self {
        self.tier(Tier::Short)
    }

    pub const fn extended(self) -> Self {
        self.tier(Tier::Extended)
    }

    pub const fn nightly(self) -> Self {
        self.tier(Tier::Nightly)
    }

    pub const fn manual(self) -> Self {
        self.tier(Tier::Manual)
    }

    /// The test loads the machine about as much as this number of servers.
    pub const fn servers(mut self, count: usize) -> Self {
        self.servers = Servers::Count(count);
        self
    }

    /// The test plays this built-in lesson or file, and needs whatever that needs.
    pub const fn lesson(mut self, lesson: &'static str) -> Self {
        self.servers = Servers::OfLesson(lesson);
        self
    }

    /// The test would fail on a busy machine, so no other test runs beside it.
    pub const fn alone(self) -> Self {
        self.servers(WHOLE_MACHINE)
    }

    /// The test's browser loads pages from a server, not from files.
    pub const fn browses(mut self) -> Self {
        self.networks = Networks::Exclusive;
        self
    }

    /// The test creates no container, so it can run beside one that [browses](Self::browses).
    pub const fn without_docker(mut self) -> Self {
        self.networks = Networks::Untouched;
        self
    }

    /// The test uses only this backend.
    pub const fn on(self, backend: Backend) -> Self {
        match backend {
            Backend::Docker(_) => self,
            Backend::Process | Backend::Patroni(_) => self.without_docker(),
        }
    }

    pub(super) fn demand(self) -> Demand {
        let servers = match self.servers {
            Servers::Count(count) => count,
            Servers::OfLesson(lesson) => servers_of_lesson(lesson),
        };
        Demand {
            servers,
            networks: self.networks,
        }
    }
}

fn servers_of_lesson(lesson: &str) -> usize {
    match lessons::outline(lesson) {
        Some(outline) if outline.needs_idle_machine => WHOLE_MACHINE,
        // A lesson that begins with one server adds another.
        Some(outline) => outline.nodes.max(2),
        None => USUAL_SERVERS,
    }
}

#[lab_test]
fn lessons_count_their_own_servers() {
    for (lesson, servers) in [("31-one-database-per-region", 4), ("09", 4), ("24", WHOLE_MACHINE)] {
        assert_eq!(Declaration::QUICK.lesson(lesson).demand().servers, servers, "{lesson}");
    }
}

//! The fault matrix: how each fault is injected and healed, the commit modes, and what a client must observe in each
//! pair.

use Symptom::{Continues, Ends, Pauses, Reconnects, Waits};
use replab_cluster::journal::{EntryKind, JournalEntry};
use replab_cluster::symptom;
use replab_data::tone::Tone;

use crate::support::harness::name;
use crate::support::journal::result_of;

/// How commits are acknowledged.
pub struct Mode {
    pub name: &'static str,
    pub commands: &'static [&'static str],
    /// What it is, for the page.
    pub what: &'static str,
    /// Whether an acknowledged write is on a standby too, so that a right failover loses none.
    pub guarantees: bool,
}

pub const MODES: &[Mode] = &[
    Mode {
        name: "async",
        commands: &["sync off"],
        what: "no synchronous rule",
        guarantees: false,
    },
    Mode {
        name: "FIRST",
        commands: &["sync first 1 (s1, s2)"],
        what: "`FIRST 1 (s1, s2)`",
        guarantees: true,
    },
    Mode {
        name: "ANY",
        commands: &["sync any 1 (s1, s2)"],
        what: "`ANY 1 (s1, s2)`",
        guarantees: true,
    },
    Mode {
        name: "local",
        commands: &["sync first 1 (s1, s2)", "commit local"],
        what: "`FIRST 1 (s1, s2)`, and clients with `synchronous_commit = local`",
        guarantees: false,
    },
    Mode {
        name: "masters",
        commands: &[],
        what: "three primaries `a`, `b` and `c` that get each other's writes; the clients of `a` are watched",
        guarantees: false,
    },
];

impl Mode {
    /// Whether the lab has several primaries instead of standbys: then faults are those of [`BETWEEN_MASTERS`].
    pub fn has_masters(&self) -> bool {
        self.name == "masters"
    }
}

/// How a fault is injected.
pub enum Injection {
    /// These commands of the lab.
    Commands(&'static [&'static str]),
    /// SIGKILL to the backend of one client.
    Backend,
    /// s1 is stopped, WAL is written beyond max_slot_wal_keep_size, a checkpoint comes.
    Slot,
    /// The connection to the engine is cut.
    Engine,
}

/// An entry of the journal that reports a fault.
#[derive(Clone, Copy, Debug)]
pub enum Entry {
    /// The result of this command.
    ResultOf(&'static str),
    /// s1 is silent, or isn't connected any more.
    StandbyLost,
    /// A server process of this node was killed.
    Crash(&'static str),
    SlotLost(&'static str),
    SubscriptionStopped,
    EngineSilent,
}

impl Entry {
    pub fn matches(self, entry: &JournalEntry) -> bool {
        let kind = match self {
            Self::ResultOf(command) => result_of(command),
            Self::StandbyLost => EntryKind::LinkState(name("s1")),
            Self::Crash(node) => EntryKind::Crash(name(node)),
            Self::SlotLost(slot) => return reports(entry, symptom::Symptom::SlotLost) && entry.text.contains(slot),
            Self::SubscriptionStopped => return reports(entry, symptom::Symptom::NotConnected),
            Self::EngineSilent => EntryKind::Engine,
        };
        entry.kind == kind && matches!(entry.tone, Tone::Warn | Tone::Bad)
    }
}

fn reports(entry: &JournalEntry, wanted: symptom::Symptom) -> bool {
    matches!(entry.kind, EntryKind::Finding(_, symptom) if symptom == wanted) && entry.tone != Tone::Good
}

/// How the lab shows it.
pub enum Indication {
    /// This condition of the scenario format holds.
    Holds(&'static str),
    /// The journal has this entry.
    Logged(Entry),
    /// The engine is shown as silent.
    Engine,
}

/// What the client sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Symptom {
    /// Commits continue.
    Continues,
    /// Commits stall, then resume automatically.
    Pauses,
    /// Commits block until the user intervenes.
    Waits,
    /// Its connections end, and new ones are refused.
    Ends,
    /// Connections close, and the client reconnects automatically.
    Reconnects,
}

impl Symptom {
    /// The word for the tables of docs/reference/faults.md, whose head explains it.
    pub fn description(self) -> &'static str {
        match self {
            Self::Continues => "continue",
            Self::Pauses => "pause",
            Self::Waits => "block",
            Self::Ends => "fail",
            Self::Reconnects => "reconnect",
        }
    }
}

/// A row of the table.
pub struct MatrixFault {
    /// For the command line and file names.
    pub key: &'static str,
    /// The display name.
    pub name: &'static str,
    pub injection: Injection,
    pub shown: Indication,
    /// What the journal must report in every mode, besides the results of the injected commands.
    pub reports: &'static [Entry],
    /// The commands that recover from it.
    pub recovery: &'static [&'static str],
    /// What the clients see under async, FIRST, ANY and local, in the order of [`MODES`]; between primaries all are the
    /// same.
    pub symptoms: [Symptom; 4],
    /// Whether the clients get acknowledgements of writes that no standby has: then async and local lose some at the
    /// failover.
    pub loses: bool,
}

impl MatrixFault {
    /// What the clients see in this mode.
    pub fn symptom(&self, mode: &Mode) -> Symptom {
        let index = MODES.iter().position(|one| one.name == mode.name).unwrap_or_default();
        self.symptoms.get(index).copied().unwrap_or(self.symptoms[0])
    }
}

const FAILOVER: &[&str] = &["failover", "rejoin p"];
/// p answers still, but for its links.
const FAILOVER_AND_HEAL: &[&str] = &["failover", "heal", "rejoin p"];
/// Undone by `heal`; the primary stayed healthy throughout.
pub const HEAL: &[&str] = &["heal"];

const fn of_links(
    key: &'static str,
    name: &'static str,
    cut: &'static [&'static str],
    reports: &'static [Entry],
) -> MatrixFault {
    MatrixFault {
        key,
        name,
        injection: Injection::Commands(cut),
        shown: Indication::Holds("link(s1) = last-known"),
        reports,
        recovery: HEAL,
        symptoms: [Continues, Pauses, Continues, Continues],
        loses: false,
    }
}

const fn of_primary(
    key: &'static str,
    name: &'static str,
    injection: &'static [&'static str],
    symptom: Symptom,
    reports: &'static [Entry],
) -> MatrixFault {
    MatrixFault {
        key,
        name,
        injection: Injection::Commands(injection),
        shown: Indication::Holds("link(s1) = last-known"),
        reports,
        recovery: FAILOVER,
        symptoms: [symptom; 4],
        loses: false,
    }
}

pub const FAULTS: &[MatrixFault] = &[
    MatrixFault {
        shown: Indication::Holds("state(p) = down"),
        ..of_primary("kill-primary", "The primary is killed", &["kill p"], Ends, &[])
    },
    MatrixFault {
        shown: Indication::Holds("state(p) = frozen"),
        ..of_primary("freeze-primary", "The primary is frozen", &["freeze p"], Waits, &[])
    },
    MatrixFault {
        recovery: FAILOVER_AND_HEAL,
        ..of_primary(
            "cut-primary",
            "The primary is cut off from all nodes and its clients",
            &["isolate p"],
            Waits,
            &[Entry::StandbyLost],
        )
    },
    MatrixFault {
        shown: Indication::Holds("state(s1) = down"),
        symptoms: [Continues; 4],
        ..of_links(
            "kill-standby",
            "A standby is killed",
            &["kill s1"],
            &[Entry::StandbyLost],
        )
    },
    of_links(
        "freeze-standby",
        "A standby is frozen",
        &["freeze s1"],
        &[Entry::StandbyLost],
    ),
    of_links(
        "cut-standby",
        "A standby is cut off",
        &["cut p s1"],
        &[Entry::StandbyLost],
    ),
    MatrixFault {
        recovery: FAILOVER_AND_HEAL,
        symptoms: [Continues, Waits, Waits, Continues],
        loses: true,
        ..of_links(
            "cut-group",
            "The primary and its clients are cut off from both standbys",
            &["cut p | s1 s2"],
            &[Entry::StandbyLost],
        )
    },
    of_links(
        "cut-one-way",
        "A standby's replies are cut off",
        &["cut s1 -> p"],
        &[Entry::StandbyLost],
    ),
    MatrixFault {
        key: "kill-backend",
        name: "One backend of the primary is killed",
        injection: Injection::Backend,
        shown: Indication::Logged(Entry::Crash("p")),
        reports: &[Entry::Crash("p")],
        recovery: &[],
        symptoms: [Reconnects; 4],
        loses: false,
    },
    MatrixFault {
        key: "lose-slot",
        name: "A standby's slot is lost",
        injection: Injection::Slot,
        shown: Indication::Holds("slot_status(s1) = lost"),
        reports: &[Entry::StandbyLost, Entry::SlotLost("s1")],
        recovery: &["remove s1", "add s1"],
        symptoms: [Continues; 4],
        loses: false,
    },
    MatrixFault {
        key: "pause-replay",
        name: "Replay is paused on a standby",
        injection: Injection::Commands(&["replay pause s1"]),
        shown: Indication::Holds("replay_paused(s1) = yes"),
        reports: &[],
        recovery: HEAL,
        symptoms: [Continues; 4],
        loses: false,
    },
    MatrixFault {
        key: "lose-engine",
        name: "The engine stops answering",
        injection: Injection::Engine,
        shown: Indication::Engine,
        reports: &[Entry::EngineSilent],
        recovery: &[],
        symptoms: [Continues; 4],
        loses: false,
    },
];

/// A fault between primaries: whatever it is, `heal` undoes it.
const fn between(
    key: &'static str,
    name: &'static str,
    injection: &'static [&'static str],
    (shown, symptom): (&'static str, Symptom),
    reports: &'static [Entry],
) -> MatrixFault {
    MatrixFault {
        key,
        name,
        injection: Injection::Commands(injection),
        shown: Indication::Holds(shown),
        reports,
        recovery: HEAL,
        symptoms: [symptom; 4],
        loses: false,
    }
}

/// The same faults where `a`, `b` and `c` are primaries that get each other's writes. Replay can't be paused there.
pub const BETWEEN_MASTERS: &[MatrixFault] = &[
    between(
        "kill-primary",
        "a is killed",
        &["kill a"],
        ("state(a) = down", Ends),
        &[],
    ),
    between(
        "freeze-primary",
        "a is frozen",
        &["freeze a"],
        ("state(a) = frozen", Waits),
        &[],
    ),
    between(
        "cut-primary",
        "a is cut off from all nodes and its clients",
        &["isolate a"],
        ("streaming_subscriptions(a) = 0", Waits),
        &[],
    ),
    MatrixFault {
        shown: Indication::Logged(Entry::ResultOf("kill b")),
        ..between("kill-standby", "b is killed", &["kill b"], ("", Continues), &[])
    },
    MatrixFault {
        shown: Indication::Logged(Entry::ResultOf("freeze b")),
        ..between(
            "freeze-standby",
            "b is frozen",
            &["freeze b"],
            ("", Continues),
            &[Entry::SubscriptionStopped],
        )
    },
    between(
        "cut-standby",
        "b is cut off from a",
        &["cut a b"],
        ("streaming_subscriptions(a) = 1", Continues),
        &[Entry::SubscriptionStopped],
    ),
    between(
        "cut-group",
        "a and its clients are cut off from b and c",
        &["cut a | b c"],
        ("streaming_subscriptions(a) = 0", Continues),
        &[],
    ),
    between(
        "cut-one-way",
        "the link from b to a is cut",
        &["cut b -> a"],
        ("streaming_subscriptions(a) = 1", Continues),
        &[Entry::SubscriptionStopped],
    ),
    MatrixFault {
        injection: Injection::Backend,
        shown: Indication::Logged(Entry::Crash("a")),
        recovery: &[],
        ..between(
            "kill-backend",
            "One backend of a is killed",
            &[],
            ("", Reconnects),
            &[Entry::Crash("a")],
        )
    },
    MatrixFault {
        injection: Injection::Slot,
        shown: Indication::Logged(Entry::SlotLost("a_to_b")),
        recovery: &["start b", "leave b", "join a b", "join b c"],
        loses: true,
        ..between(
            "lose-slot",
            "b's slot on a is lost",
            &[],
            ("", Continues),
            &[Entry::SlotLost("a_to_b")],
        )
    },
    MatrixFault {
        injection: Injection::Engine,
        shown: Indication::Engine,
        recovery: &[],
        ..between(
            "lose-engine",
            "The engine stops answering",
            &[],
            ("", Continues),
            &[Entry::EngineSilent],
        )
    },
];

/// The row of this key; None where that mode has no such fault.
pub fn fault(key: &str, mode: &Mode) -> Option<&'static MatrixFault> {
    let table = if mode.has_masters() { BETWEEN_MASTERS } else { FAULTS };
    table.iter().find(|f| f.key == key)
}

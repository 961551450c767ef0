//! Patroni's log: what each member has said lately, and which of it the journal quotes.

use replab_data::NodeName;
use replab_data::patroni::log::{COPY_ERROR, WAITS_FOR_ETCD, is_routine};
use replab_data::tone::Tone;

use super::Member;
use super::observations::is_live;
use crate::ModelMut;
use crate::journal::{Actor, EntryKind, JournalEntry};

/// A member keeps at most so many messages.
const KEPT: usize = 12;
/// So many of them describe what it does now.
const LAST: usize = 3;

/// What a Patroni without data logs while the cluster exists in etcd, and has no leader to copy.
const WAITS_FOR_BOOTSTRAP: &str = "waiting for leader to bootstrap";

/// The journal quotes a message that has one of these parts.
const QUOTED: &[(&str, Tone)] = &[
    ("promoted self to leader", Tone::Good),
    ("demoting self because", Tone::Warn),
    ("Demoting self because", Tone::Warn),
    ("demoting myself", Tone::Warn),
    ("failsafe mode is enabled", Tone::Warn),
    ("failed to update leader lock", Tone::Warn),
    ("removed leader", Tone::Warn),
    ("My wal position exceeds", Tone::Warn),
    ("not allowed to promote", Tone::Warn),
    ("watchdog could not be activated", Tone::Warn),
    ("Watchdog device is not usable", Tone::Warn),
    ("waiting on etcd", Tone::Warn),
    ("failed to start postgres", Tone::Bad),
    (COPY_ERROR, Tone::Warn),
    (WAITS_FOR_BOOTSTRAP, Tone::Warn),
    ("for absent cluster member is expired", Tone::Warn),
    ("starting as a secondary", Tone::Plain),
    ("starting as readonly", Tone::Plain),
    ("starting primary after failure", Tone::Plain),
    ("restarting after failure", Tone::Warn),
    ("Resuming paused WAL replay", Tone::Warn),
    ("doing crash recovery", Tone::Plain),
    ("pg_rewind exit code", Tone::Plain),
    ("bootstrapped from leader", Tone::Plain),
    ("Assigning synchronous standby status", Tone::Plain),
];

impl Member {
    /// Whether one of its messages has this part.
    pub fn has_logged(&self, part: &str) -> bool {
        self.messages.iter().any(|message| message.contains(part))
    }

    pub fn last_messages(&self) -> &[String] {
        &self.messages[self.messages.len().saturating_sub(LAST)..]
    }

    /// Whether its last messages say that it can't use etcd.
    pub fn misses_etcd(&self) -> bool {
        let waits = self.status.is_none() && WAITS_FOR_ETCD.iter().any(|part| self.has_logged(part));
        waits || self.last_messages().iter().any(|message| message.contains("DCS"))
    }

    /// Whether it has no data, and nobody to copy.
    pub fn waits_for_bootstrap(&self) -> bool {
        self.reason() == Some(WAITS_FOR_BOOTSTRAP)
    }

    /// The error of its last `pg_basebackup`, unless a later one has succeeded.
    pub fn copy_error(&self) -> Option<&str> {
        let is_result = |message: &&String| message.starts_with(COPY_ERROR) || message.starts_with("bootstrapped from");
        let last = self.messages.iter().rfind(is_result)?;
        last.starts_with(COPY_ERROR).then_some(last)
    }

    /// Its last message, unless it has nothing to do.
    pub fn reason(&self) -> Option<&str> {
        let last = self.messages.last()?;
        (!is_routine(last)).then_some(last)
    }
}

pub(super) fn follow_log(model: &mut ModelMut, name: &NodeName, lines: Vec<String>) {
    let is_hidden = model.shared.disclosure().hides_causes || !is_live(model.view());
    for line in lines {
        let Some(member) = model.patroni.as_mut().and_then(|patroni| patroni.member_mut(name)) else {
            return;
        };

        let is_repeated = member.messages.contains(&line);
        let is_outdated = |old: &String| *old == line || is_routine(old) || is_routine(&line);
        member.messages.retain(|old| !is_outdated(old));
        if member.messages.len() == KEPT {
            member.messages.remove(0);
        }
        member.messages.push(line.clone());

        let quoted = QUOTED.iter().find(|(part, _)| line.contains(part));
        if let Some((_, tone)) = quoted
            && !is_repeated
            && !is_hidden
        {
            model.add_entry(
                JournalEntry::new(
                    EntryKind::PatroniLog(name.clone()),
                    *tone,
                    format!("{name}: \"{line}\""),
                )
                .by(Actor::Patroni),
            );
        }
    }
}

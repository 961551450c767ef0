//! PostgreSQL's own words for states, as its views show them. An unknown word becomes `Unknown`, and nothing is
//! concluded from it.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Declares an enum with a word for each variant. The word is its `Display` and its `FromStr`.
#[macro_export]
macro_rules! worded {
    ($(#[$meta:meta])* pub enum $name:ident { $($(#[$of:meta])* $variant:ident = $word:literal,)+ }) => {
        $(#[$meta])*
        pub enum $name {
            $($(#[$of])* $variant,)+
        }

        impl $name {
            /// All variants, in order.
            pub const ALL: [Self; Self::WORDS.len()] = [$(Self::$variant),+];
            /// Their words, in the same order.
            pub const WORDS: &[&str] = &[$($word),+];

            /// Its word in commands, conditions and on the screen.
            pub fn word(self) -> &'static str {
                Self::WORDS[self as usize]
            }
        }

        impl std::str::FromStr for $name {
            type Err = ();

            fn from_str(word: &str) -> Result<Self, ()> {
                Self::ALL.into_iter().find(|variant| variant.word() == word).ok_or(())
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.word())
            }
        }
    };
}

/// Declares one enum for each set of words; files and recordings hold the word itself.
macro_rules! terms {
    ($($(#[$doc:meta])* $name:ident { $($(#[$of:meta])* $term:ident = $word:literal,)+ })+) => { $(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
        pub enum $name {
            $($(#[$of])* #[serde(rename = $word)] $term,)+
            /// A word that this version doesn't know.
            #[default]
            #[serde(other, rename = "unknown")]
            Unknown,
        }

        impl $name {
            /// All known words.
            pub const WORDS: &[&str] = &[$($word),+];

            /// PostgreSQL's word.
            pub fn word(self) -> &'static str {
                match self {
                    $(Self::$term => $word,)+
                    Self::Unknown => "unknown",
                }
            }
        }

        impl From<&str> for $name {
            fn from(word: &str) -> Self {
                match word {
                    $($word => Self::$term,)+
                    _ => Self::Unknown,
                }
            }
        }

        impl FromStr for $name {
            type Err = !;

            fn from_str(word: &str) -> Result<Self, Self::Err> {
                Ok(word.into())
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.pad(self.word())
            }
        }
    )+ };
}

terms! {
    /// The state of a WAL stream: `state` of pg_stat_replication and `status` of pg_stat_wal_receiver (see "The
    /// Cumulative Statistics System").
    Stream {
        /// The WAL sender is starting.
        Startup = "startup",
        /// The WAL sender sends a base backup.
        Backup = "backup",
        /// The standby still receives old WAL.
        Catchup = "catchup",
        /// New WAL is sent at once.
        Streaming = "streaming",
        /// The WAL sender sends the rest and ends.
        Stopping = "stopping",
        /// The WAL receiver doesn't run.
        Stopped = "stopped",
        /// The WAL receiver is starting.
        Starting = "starting",
        /// The WAL receiver is connecting (shown from PostgreSQL 19 on).
        Connecting = "connecting",
        /// The WAL receiver waits to learn where to continue.
        Waiting = "waiting",
        /// The WAL receiver restarts at another position.
        Restarting = "restarting",
    }

    /// A standby's role in its primary's synchronous rule: `sync_state` of pg_stat_replication.
    SyncState {
        /// No commit waits for it.
        Async = "async",
        /// It takes over when a synchronous standby fails.
        Potential = "potential",
        /// Commits wait for it.
        Sync = "sync",
        /// Commits wait for a number of standbys, and it is one that counts.
        Quorum = "quorum",
    }

    /// How much of its WAL a slot still has: `wal_status` of pg_replication_slots.
    WalStatus {
        /// All of it, and no more than `max_wal_size`.
        Reserved = "reserved",
        /// All of it, and more than `max_wal_size`.
        Extended = "extended",
        /// The next checkpoint may remove some of it.
        Unreserved = "unreserved",
        /// Some of it is gone.
        Lost = "lost",
    }
}

worded! {
    /// `synchronous_commit`: what a commit waits for (see "Write Ahead Log"), from the weakest level to the strongest.
    #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    #[serde(rename_all = "snake_case")]
    pub enum CommitLevel {
        /// Nothing.
        Off = "off",
        /// The flush to the primary's own disk.
        Local = "local",
        /// Also until standbys have written it.
        RemoteWrite = "remote_write",
        /// Also until standbys have flushed it.
        #[default]
        On = "on",
        /// Also until standbys have replayed it.
        RemoteApply = "remote_apply",
    }
}

impl CommitLevel {
    /// Whether a commit waits for standbys if a rule names any.
    pub fn waits_for_standbys(self) -> bool {
        !matches!(self, Self::Off | Self::Local)
    }

    /// The next level; after the last comes the first.
    #[must_use]
    pub fn next_level_wrapping(self) -> Self {
        Self::ALL[(self as usize + 1) % Self::ALL.len()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_words_round_trip_and_others_are_unknown() {
        for word in Stream::WORDS {
            assert_eq!(Stream::from(*word).word(), *word);
            let text = format!("\"{word}\"");
            assert_eq!(serde_json::to_string(&Stream::from(*word)).unwrap(), text);
            assert_eq!(serde_json::from_str::<Stream>(&text).unwrap(), Stream::from(*word));
        }

        assert_eq!(
            serde_json::from_str::<WalStatus>("\"melted\"").unwrap(),
            WalStatus::Unknown
        );
        assert_eq!(SyncState::from("Sync"), SyncState::Unknown);
        for level in CommitLevel::ALL {
            assert_eq!(level.word().parse(), Ok(level));
            assert_eq!(serde_json::to_string(&level).unwrap(), format!("\"{level}\""));
        }
    }
}

//! The failure detector: decides from its own probes (run by `observe`) whether the primary has failed.
//!
//! - An answer is a sign of life, even if it is "too many clients".
//! - A broken connection and a refused new one mean dead at once.
//! - Silence means dead after the configured time. A server that is only starting is silent.
//! - A primary that answers is cut off if every standby has lost it for that time: no standby could take over from it
//!   later.

use std::collections::BTreeMap;
use std::fmt;

use replab_data::failover::Probe;
use replab_data::nodes::sample::Role;
use replab_data::{Lsn, NodeName, Stamp};
use serde::{Deserialize, Serialize};

/// The default for `AutoFailover::timeout_ms`.
const TIMEOUT_MS: u64 = 3_000;
/// If the detector wasn't evaluated for this long, replab itself was stalled, so missed probes prove nothing.
const STALL_THRESHOLD_MS: u64 = 500;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutoFailover {
    /// Silence for this long counts as death.
    pub(crate) timeout_ms: u64,
    /// Whether the old primary is killed before another is promoted.
    pub fence: bool,
    /// Whether an election accepts fewer answers than it needs.
    pub allow_loss: bool,
}

impl Default for AutoFailover {
    fn default() -> Self {
        Self {
            timeout_ms: TIMEOUT_MS,
            fence: true,
            allow_loss: false,
        }
    }
}

impl fmt::Display for AutoFailover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.timeout_ms {
            ms if ms.is_multiple_of(1_000) => write!(f, "timeout {}s", ms / 1_000)?,
            ms => write!(f, "timeout {ms}ms")?,
        }
        f.write_str(if self.fence { "" } else { " no-fence" })?;
        f.write_str(if self.allow_loss { " allow-loss" } else { "" })
    }
}

impl AutoFailover {
    /// Time between two probes of a node.
    pub fn probe_interval_ms(&self) -> u64 {
        (self.timeout_ms / 10).clamp(20, 100)
    }
}

/// Why a primary counts as dead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailoverCause {
    /// Its connections broke and new ones are refused.
    Refused,
    /// It has been silent for the configured time.
    Silent,
    /// Every standby has lost it for the configured time.
    CutOff,
    /// A user requested the failover.
    Ordered,
    /// Under Patroni: nothing has renewed its leader key for `ttl`.
    LeaseExpired,
    /// Under Patroni: `lease skip` has ended its lease.
    LeaseSkipped,
    /// Under Patroni: it has deleted its leader key.
    KeyReleased,
}

impl FailoverCause {
    /// A phrase to follow the node's name.
    pub fn description(self) -> &'static str {
        match self {
            Self::Refused => "closed its connections and refuses new ones",
            Self::Silent => "has been silent for the whole timeout",
            Self::CutOff => "is responding, but all standbys have lost contact with it",
            Self::Ordered => "is being replaced on request",
            Self::LeaseExpired => "has lost the leader key, because its lease has expired",
            Self::LeaseSkipped => "has lost the leader key, because the lab has skipped its lease",
            Self::KeyReleased => "has released the leader key",
        }
    }
}

/// What the probes have shown of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct ProbeState {
    answered_at: Option<Stamp>,
    refused_since: Option<Stamp>,
    wal: Lsn,
    /// When a standby last got new WAL, or was caught up.
    caught_up_at: Option<Stamp>,
    /// Whether it lacked WAL at the last probe.
    is_lagging: bool,
    /// Whether it had no free connection at the last probe.
    full: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detector {
    /// None while it is off.
    pub auto: Option<AutoFailover>,
    states: BTreeMap<NodeName, ProbeState>,
    evaluated_at: Stamp,
}

impl Detector {
    /// Forgets all probes: there is another primary, or the detector was off.
    pub(crate) fn reset(&mut self, now: Stamp) {
        self.states.clear();
        self.evaluated_at = now;
    }

    /// Resets the lag timers: while a standby is being repointed, its lag says nothing about the primary.
    pub(crate) fn reset_lag_timers(&mut self, now: Stamp) {
        for state in self.states.values_mut() {
            state.caught_up_at = Some(now);
        }
    }

    /// Resets all timers after replab itself was stalled.
    pub fn reset_timers(&mut self, now: Stamp) {
        for state in self.states.values_mut() {
            if state.answered_at.is_some() {
                state.answered_at = Some(now);
            }
            if state.caught_up_at.is_some() {
                state.caught_up_at = Some(now);
            }
        }
    }

    /// Records the result of a probe. Returns whether the node has no free connection now, but had one at the last
    /// probe.
    pub fn record_probe_is_newly_full(
        &mut self,
        now: Stamp,
        node: &NodeName,
        probe: &Probe,
        primary: Option<&NodeName>,
    ) -> bool {
        let primary_wal = primary
            .and_then(|p| self.states.get(p))
            .map_or(Lsn(0), |state| state.wal);
        let state = self.states.entry(node.clone()).or_default();
        match probe {
            Probe::Refused(_) => {
                state.refused_since.get_or_insert(now);
            }
            Probe::Full(_) => {
                state.answered_at = Some(now);
                state.refused_since = None;
                // Whether it lacks WAL isn't known.
                state.is_lagging = false;
            }
            Probe::Answered { role, wal, streams } => {
                state.answered_at = Some(now);
                state.refused_since = None;

                let has_advanced = *wal > state.wal;
                let keeps_up = *role == Role::Primary || has_advanced || (*streams && *wal >= primary_wal);
                state.wal = *wal;
                state.is_lagging = !keeps_up;
                if keeps_up || state.caught_up_at.is_none() {
                    state.caught_up_at = Some(now);
                }
            }
        }

        let was_full = std::mem::replace(&mut state.full, matches!(probe, Probe::Full(_)));
        state.full && !was_full
    }

    /// Whether the primary is dead, and why. Call it often: a gap between two calls shows that replab itself was
    /// stalled.
    pub(crate) fn detect_primary_failure(
        &mut self,
        now: Stamp,
        primary: &NodeName,
        standbys: &[NodeName],
    ) -> Option<FailoverCause> {
        let timeout = self.auto.as_ref()?.timeout_ms;
        let gap_ms = now.ms_since(self.evaluated_at);
        self.evaluated_at = now;
        if gap_ms > STALL_THRESHOLD_MS {
            self.reset_timers(now);
        }

        let state = self.states.get(primary)?;
        // A server that has never answered can't have died.
        let answered_at = state.answered_at?;
        if state.refused_since.is_some() {
            return Some(FailoverCause::Refused);
        }
        if now.ms_since(answered_at) >= timeout {
            return Some(FailoverCause::Silent);
        }

        let stalled_since = self.all_stalled_since(now, standbys)?;
        (now.ms_since(stalled_since) >= timeout).then_some(FailoverCause::CutOff)
    }

    /// When the last of the standbys got WAL, if all of them answer and none gets any now.
    fn all_stalled_since(&self, now: Stamp, standbys: &[NodeName]) -> Option<Stamp> {
        let timeout = self.auto.as_ref()?.timeout_ms;
        let mut latest = None;
        for standby in standbys {
            let state = self.states.get(standby)?;
            let answers =
                state.answered_at.is_some_and(|at| now.ms_since(at) < timeout) && state.refused_since.is_none();
            if !answers || !state.is_lagging {
                return None;
            }
            latest = latest.max(Some(state.caught_up_at?));
        }
        latest
    }

    /// When a node last answered a probe.
    pub fn last_answered_at(&self, node: &NodeName) -> Option<Stamp> {
        self.states.get(node)?.answered_at
    }

    /// Whether a standby answered its last probe and lacked no WAL.
    pub(crate) fn is_caught_up(&self, standby: &NodeName) -> bool {
        self.states
            .get(standby)
            .is_some_and(|state| state.answered_at.is_some() && state.refused_since.is_none() && !state.is_lagging)
    }

    /// Milliseconds until the primary counts as dead, and why it will, once it (or each of its standbys) has missed
    /// some probes.
    pub(crate) fn time_to_detection(
        &self,
        now: Stamp,
        primary: &NodeName,
        standbys: &[NodeName],
    ) -> Option<(FailoverCause, u64)> {
        let auto = self.auto.as_ref()?;
        let grace_ms = 3 * auto.probe_interval_ms().max(50);
        let answered_at = self.last_answered_at(primary)?;
        let countdown = |(cause, since): (FailoverCause, Option<Stamp>)| {
            let silent_ms = now.ms_since(since?);
            (silent_ms > grace_ms).then_some((cause, auto.timeout_ms.saturating_sub(silent_ms)))
        };

        let causes = [
            (FailoverCause::Silent, Some(answered_at)),
            (FailoverCause::CutOff, self.all_stalled_since(now, standbys)),
        ];
        causes.into_iter().filter_map(countdown).min_by_key(|(_, ms)| *ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> NodeName {
        text.parse().unwrap()
    }

    /// Runs a probe sequence for p, s1 and s2, one character per 50 ms ('.': LSN advances; '=': same LSN; ' ': no
    /// answer; 'x': refused; 'f': too many clients). Returns when and why the detector fires, with a timeout of 500 ms.
    fn run_probes(p: &str, s1: &str, s2: &str) -> Option<(u64, FailoverCause)> {
        let auto = Some(AutoFailover {
            timeout_ms: 500,
            ..AutoFailover::default()
        });
        let mut detector = Detector {
            auto,
            ..Detector::default()
        };
        let primary = name("p");
        let standbys = [name("s1"), name("s2")];
        let mut wal = [0; 3];

        for step in 0..p.len() {
            let now = Stamp::default().plus_ms(step as u64 * 50);
            for (i, (node, line)) in [("p", p), ("s1", s1), ("s2", s2)].into_iter().enumerate() {
                let role = if i == 0 { Role::Primary } else { Role::Standby };
                let mut answered = |step| {
                    wal[i] += step;
                    Probe::Answered {
                        role,
                        wal: Lsn(wal[i]),
                        streams: true,
                    }
                };

                let probe = match line.as_bytes()[step] {
                    b'.' => answered(1),
                    b'=' => answered(0),
                    b'x' => Probe::Refused(String::new()),
                    b'f' => Probe::Full(String::new()),
                    _ => continue,
                };
                detector.record_probe_is_newly_full(now, &name(node), &probe, Some(&primary));
            }

            if let Some(cause) = detector.detect_primary_failure(now, &primary, &standbys) {
                return Some((step as u64 * 50, cause));
            }
        }
        None
    }

    #[test]
    fn probe_sequences_give_the_expected_cause() {
        let fine = "......................";
        let idle = ".=====================";
        let dead = "....x.................";
        let gone = "....                  ";
        for (p, s1, s2, expected) in [
            (fine, fine, fine, None),
            (idle, idle, idle, None),
            (dead, fine, fine, Some((200, FailoverCause::Refused))),
            (gone, fine, fine, Some((650, FailoverCause::Silent))),
            // Full all the time, also from the first probe on; then it dies.
            ("....ffffffffffffffffff", fine, fine, None),
            ("ffffffffffffffffffffff", fine, fine, None),
            (
                "ffffffffffffffffxxxxxx",
                fine,
                fine,
                Some((800, FailoverCause::Refused)),
            ),
            // Full standbys say nothing of the primary.
            (fine, "....ffffffffffffffffff", "....==================", None),
            // Silence that ends in time.
            ("....        ..........", fine, fine, None),
            // One that was never there can't have died.
            ("xxxxxxxxxxxxxxxxxxxxxx", fine, fine, None),
            // Cut off: it keeps writing, and both standbys get nothing more.
            (
                fine,
                "....==================",
                "....==================",
                Some((650, FailoverCause::CutOff)),
            ),
            // One of them still follows, or can't say: then it isn't cut off.
            (fine, "....==================", fine, None),
            (fine, "....==================", gone, None),
            // Nothing is written, so nothing is missing.
            (idle, "====xx================", idle, None),
        ] {
            assert_eq!(run_probes(p, s1, s2), expected, "{p}|{s1}|{s2}");
        }
    }

    #[test]
    fn own_stall_does_not_trigger_failover() {
        let auto = Some(AutoFailover::default());
        let mut detector = Detector {
            auto,
            ..Detector::default()
        };
        let p = name("p");
        let good = Probe::Answered {
            role: Role::Primary,
            wal: Lsn(1),
            streams: false,
        };
        detector.record_probe_is_newly_full(Stamp(0), &p, &good, Some(&p));
        assert_eq!(detector.detect_primary_failure(Stamp(0), &p, &[]), None);
        let late = Stamp::default().plus_ms(20_000);
        assert_eq!(
            detector.detect_primary_failure(late, &p, &[]),
            None,
            "20 s without an evaluation"
        );

        for step in 1..=60 {
            let cause = detector.detect_primary_failure(late.plus_ms(step * 50), &p, &[]);
            assert_eq!(cause, (step == 60).then_some(FailoverCause::Silent), "{step}");
        }

        assert_eq!(
            detector.time_to_detection(late.plus_ms(1_000), &p, &[]),
            Some((FailoverCause::Silent, 2_000))
        );
    }

    /// p keeps writing while s1, then s2, stop receiving WAL: the countdown must match the actual detection.
    #[test]
    fn cut_off_countdown_matches_detection() {
        let mut detector = Detector {
            auto: Some(AutoFailover::default()),
            ..Detector::default()
        };
        let p = name("p");
        let standbys = [name("s1"), name("s2")];
        let heard = |detector: &mut Detector, now, s2| {
            for (node, wal, role) in [
                ("p", u64::MAX, Role::Primary),
                ("s1", 1, Role::Standby),
                ("s2", s2, Role::Standby),
            ] {
                detector.record_probe_is_newly_full(
                    now,
                    &name(node),
                    &Probe::Answered {
                        role,
                        wal: Lsn(wal),
                        streams: true,
                    },
                    Some(&p),
                );
            }
            detector.detect_primary_failure(now, &p, &standbys)
        };
        let at = |ms| Stamp::default().plus_ms(ms);
        for step in 0..=10 {
            assert_eq!(heard(&mut detector, at(step * 100), step), None);
        }

        let left = |detector: &Detector, ms| detector.time_to_detection(at(ms), &p, &standbys);
        assert_eq!(left(&detector, 1_000), None, "s2 still follows");
        for step in 11..=39 {
            assert_eq!(heard(&mut detector, at(step * 100), 10), None);
            let counts = (step > 13).then_some((FailoverCause::CutOff, 4_000 - step * 100));
            assert_eq!(left(&detector, step * 100), counts, "{step}");
        }

        assert_eq!(heard(&mut detector, at(4_000), 10), Some(FailoverCause::CutOff));
    }
}

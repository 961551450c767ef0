//! The failure detector: decides from its own probes (run by `observe`) whether the primary has failed.
//!
//! - An answer is a sign of life, even if it is "too many clients".
//! - A broken connection and a refused new one mean dead at once.
//! - Silence means dead after the configured time. A server that is only starting is silent.
//! - A primary that answers, but that every standby has lost for that time, is cut off: no standby could take over from it later.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::model::nodes::sample::Role;
use crate::model::{Lsn, NodeName, Stamp};

/// The default for `timeout`, in milliseconds.
const TIMEOUT_MS: u64 = 3_000;
/// If the detector wasn't evaluated for this long, replab itself was stalled, so missed probes prove nothing.
const STALL_THRESHOLD_MS: u64 = 500;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AutoFailover {
    /// Silence for this long counts as death.
    pub timeout_ms: u64,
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

/// What one probe found.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Probe {
    Answered {
        role: Role,
        /// Its WAL position: written by a primary, received by a standby.
        wal: Lsn,
        /// Whether a standby is connected to its upstream, as far as it knows.
        streams: bool,
    },
    /// It has no free connection: so it is alive, and what it does can't be seen.
    Full(String),
    /// The connection is gone and a new one is refused.
    Refused(String),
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
}

impl FailoverCause {
    /// A phrase to follow the node's name.
    pub fn description(self) -> &'static str {
        match self {
            Self::Refused => "closed its connections and refuses new ones",
            Self::Silent => "has been silent for the whole timeout",
            Self::CutOff => "answers, but all standbys have lost contact with it",
            Self::Ordered => "is replaced on request",
        }
    }
}

/// What the probes have shown of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct ProbeState {
    /// The last answer.
    good: Option<Stamp>,
    /// Refuses connections since then.
    refused: Option<Stamp>,
    wal: Lsn,
    /// When a standby last got new WAL, or was caught up.
    #[serde(rename = "fed")]
    caught_up_at: Option<Stamp>,
    /// Whether it lacked WAL at the last probe.
    #[serde(rename = "starves")]
    is_lagging: bool,
    /// Whether it had no free connection at the last probe.
    full: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Detector {
    /// None while it is off.
    pub auto: Option<AutoFailover>,
    views: BTreeMap<NodeName, ProbeState>,
    #[serde(rename = "asked")]
    evaluated_at: Stamp,
}

impl Detector {
    /// Forgets all probes: there is another primary, or the detector was off.
    pub fn reset(&mut self, now: Stamp) {
        self.views.clear();
        self.evaluated_at = now;
    }

    /// Resets the lag timers: while a standby is being repointed, its lag says nothing about the primary.
    pub fn reset_lag_timers(&mut self, now: Stamp) {
        for view in self.views.values_mut() {
            view.caught_up_at = Some(now);
        }
    }

    /// Resets all timers after replab itself was stalled.
    pub fn reset_timers(&mut self, now: Stamp) {
        for view in self.views.values_mut() {
            view.good = view.good.map(|_| now);
            view.caught_up_at = view.caught_up_at.map(|_| now);
        }
    }

    /// Records the result of a probe. Returns whether the node has no free connection now, but had one at the last probe.
    pub fn record_probe_is_newly_full(
        &mut self,
        now: Stamp,
        node: &NodeName,
        probe: &Probe,
        primary: Option<&NodeName>,
    ) -> bool {
        let head = primary.and_then(|p| self.views.get(p)).map_or(Lsn(0), |v| v.wal);
        let view = self.views.entry(node.clone()).or_default();
        match probe {
            Probe::Refused(_) => view.refused = view.refused.or(Some(now)),
            // Whether it lacks WAL isn't known.
            Probe::Full(_) => (view.good, view.refused, view.is_lagging) = (Some(now), None, false),
            Probe::Answered { role, wal, streams } => {
                (view.good, view.refused) = (Some(now), None);
                let moved = *wal > view.wal;
                view.wal = *wal;
                let fed = *role == Role::Primary || moved || (*streams && *wal >= head);
                view.caught_up_at = if fed {
                    Some(now)
                } else {
                    view.caught_up_at.or(Some(now))
                };
                view.is_lagging = !fed;
            }
        }
        let was_full = std::mem::replace(&mut view.full, matches!(probe, Probe::Full(_)));
        view.full && !was_full
    }

    /// Whether the primary is dead, and why. Call it often: a gap between two calls shows that replab itself was stalled.
    pub fn detect_primary_failure(
        &mut self,
        now: Stamp,
        primary: &NodeName,
        standbys: &[NodeName],
    ) -> Option<FailoverCause> {
        let timeout = self.auto.as_ref()?.timeout_ms;
        let gap = now.ms_since(std::mem::replace(&mut self.evaluated_at, now));
        if gap > STALL_THRESHOLD_MS {
            self.reset_timers(now);
        }
        let view = self.views.get(primary)?;
        // A server that has never answered can't have died.
        let good = view.good?;
        if view.refused.is_some() {
            return Some(FailoverCause::Refused);
        }
        if now.ms_since(good) >= timeout {
            return Some(FailoverCause::Silent);
        }
        let starved = self.all_stalled_since(now, standbys);
        starved
            .is_some_and(|fed| now.ms_since(fed) >= timeout)
            .then_some(FailoverCause::CutOff)
    }

    /// When the last of the standbys got WAL, if all of them answer and none gets any now.
    fn all_stalled_since(&self, now: Stamp, standbys: &[NodeName]) -> Option<Stamp> {
        let timeout = self.auto.as_ref()?.timeout_ms;
        let lost = |n: &NodeName| {
            let view = self.views.get(n)?;
            let answers = view.good.is_some_and(|good| now.ms_since(good) < timeout) && view.refused.is_none();
            view.caught_up_at.filter(|_| answers && view.is_lagging)
        };
        standbys
            .iter()
            .map(lost)
            .collect::<Option<Vec<Stamp>>>()?
            .into_iter()
            .max()
    }

    /// When a node last answered a probe.
    pub fn last_answered_at(&self, node: &NodeName) -> Option<Stamp> {
        self.views.get(node)?.good
    }

    /// Whether a standby answered its last probe and lacked no WAL.
    pub fn is_caught_up(&self, standby: &NodeName) -> bool {
        self.views
            .get(standby)
            .is_some_and(|v| v.good.is_some() && v.refused.is_none() && !v.is_lagging)
    }

    /// Milliseconds until the primary counts as dead, and why it will, once it (or each of its standbys) has missed some probes.
    pub fn time_to_detection(
        &self,
        now: Stamp,
        primary: &NodeName,
        standbys: &[NodeName],
    ) -> Option<(FailoverCause, u64)> {
        let auto = self.auto.as_ref()?;
        let grace_ms = 3 * auto.probe_interval_ms().max(50);
        let good = self.last_answered_at(primary)?;
        let silent_ms = |since: Option<Stamp>| since.map(|at| now.ms_since(at)).filter(|ms| *ms > grace_ms);
        let left = |(cause, since)| Some((cause, auto.timeout_ms.saturating_sub(silent_ms(since)?)));
        let causes = [
            (FailoverCause::Silent, Some(good)),
            (FailoverCause::CutOff, self.all_stalled_since(now, standbys)),
        ];
        causes.into_iter().filter_map(left).min_by_key(|(_, ms)| *ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> NodeName {
        text.parse().unwrap()
    }

    /// Runs a probe sequence for p, s1 and s2, one character per 50 ms ('.': LSN advances; '=': same LSN; ' ': no answer;
    /// 'x': refused; 'f': too many clients). Returns when and why the detector fires, with a timeout of 500 ms.
    fn run_probes(p: &str, s1: &str, s2: &str) -> Option<(u64, FailoverCause)> {
        let auto = Some(AutoFailover {
            timeout_ms: 500,
            ..AutoFailover::default()
        });
        let mut detector = Detector {
            auto,
            ..Detector::default()
        };
        let (primary, standbys) = (name("p"), [name("s1"), name("s2")]);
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
        let (p, standbys) = (name("p"), [name("s1"), name("s2")]);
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

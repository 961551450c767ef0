//! The one number for the lag of a whole lab.

use crate::primaries::subscriptions::SubscriptionState;
use crate::replication::status::{LinkStatus, StandbyStatus};
use crate::{Cluster, Model, Node};

/// How far the slowest standby or subscriber is behind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LargestLag {
    /// No server follows the primary.
    NoFollower,
    Unknown,
    Bytes(u64),
    /// In a lab of several groups, whose positions can't be compared: the lag as a time, in microseconds.
    Micros(u64),
}

impl LargestLag {
    /// Its bytes or microseconds.
    pub(crate) fn amount(self) -> Option<u64> {
        match self {
            Self::Bytes(amount) | Self::Micros(amount) => Some(amount),
            Self::NoFollower | Self::Unknown => None,
        }
    }
}

impl Cluster {
    /// The largest lag of all groups. One whose primary doesn't respond has none, so it only counts if no other has one.
    pub fn largest_lag(&self) -> LargestLag {
        let has_primary = |model: &Model| model.primary_node().is_some_and(Node::is_responding);
        let lags = self
            .iter()
            .filter(has_primary)
            .map(|model| model.largest_lag(&model.lags()));
        // An unknown lag may be larger than any that is known.
        let largest = lags.max_by_key(|lag| (*lag == LargestLag::Unknown, lag.amount()));
        if largest == Some(LargestLag::NoFollower) && !self.iter().all(|model| has_primary(&model)) {
            return LargestLag::Unknown;
        }
        largest.unwrap_or(LargestLag::Unknown)
    }
}

impl Model<'_> {
    /// `standbys` are this group's [`Self::lags`].
    pub(crate) fn largest_lag(self, standbys: &[StandbyStatus]) -> LargestLag {
        if self.primary_node().is_none_or(|primary| !primary.is_responding()) {
            return LargestLag::Unknown;
        }

        let (lags, with_unit): (Vec<_>, fn(u64) -> LargestLag) = if self.group_name.is_some() {
            (self.lags_in_micros(standbys), LargestLag::Micros)
        } else {
            let lags = standbys.iter().map(|status| self.bytes_behind(status));
            (lags.collect(), LargestLag::Bytes)
        };

        if lags.contains(&None) {
            return LargestLag::Unknown;
        }
        lags.into_iter()
            .flatten()
            .max()
            .map_or(LargestLag::NoFollower, with_unit)
    }

    /// The lag of each standby, and of each subscriber that responds; None where it is unknown.
    fn lags_in_micros(self, standbys: &[StandbyStatus]) -> Vec<Option<u64>> {
        let of_standbys = standbys.iter().map(|status| {
            let silent_ms = self.stale_sample_age_ms(self.node(&status.name)?);
            match (silent_ms, &status.link) {
                (Some(ms), _) | (None, &LinkStatus::LastKnown { ms, .. }) => Some(ms * 1_000),
                (None, _) => u64::try_from(status.lag_us?).ok(),
            }
        });

        let subscriptions = self
            .shared
            .drawn_subscriptions()
            .filter(|status| Some(&status.from) == self.group_name.as_ref())
            .filter(|status| status.state != SubscriptionState::Unseen);
        of_standbys.chain(subscriptions.map(|status| status.lag_us)).collect()
    }
}

//! On an overloaded machine everything is late, so the lab waits longer before it takes a delay for a fault.

use replab_data::Stamp;
use replab_data::durations::PATIENCE;
use replab_data::tone::Tone;

use crate::Shared;
use crate::journal::EntryKind;

/// What the journal and `replab status` say about an overload.
pub const OVERLOAD_NOTICE: &str = "this machine is overloaded, so the lab is waiting longer for responses. \
    Lag and commit times are higher than usual";

impl Shared {
    /// The time limit that applies now in place of `limit`, in the same unit.
    pub fn extended(&self, limit: u64) -> u64 {
        self.extended_since(self.now, limit)
    }

    /// The same for a wait that began at `start`. Its limit stays extended if an overload has ended since.
    pub fn extended_since(&self, start: Stamp, limit: u64) -> u64 {
        if self.is_overloaded || self.overload_ended_at > Some(start) {
            limit.saturating_mul(PATIENCE.into())
        } else {
            limit
        }
    }

    pub fn set_overloaded(&mut self, is_overloaded: bool) {
        self.is_overloaded = is_overloaded;
        if is_overloaded {
            self.log(EntryKind::Overloaded, Tone::Warn, OVERLOAD_NOTICE);
        } else {
            self.overload_ended_at = Some(self.now);
        }
    }
}

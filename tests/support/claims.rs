//! What each mark on the screen claims, and the checks that need no server: no part of a frame may contradict another.
//! `tests/postgres/walk/marks.rs` checks the same frames against SQL. `docs/development/claims.md` lists both kinds.

pub mod frame;
mod table;

use std::collections::BTreeMap;

use replab_cluster::LabStage;
use replab_data::Stamp;
use replab_lab::Lab;

use self::frame::Frame;
pub use self::table::CLAIMS;

pub struct Claim {
    pub name: &'static str,
    /// For how long it may be false, because one of its parts is only measured now and then.
    pub tolerance_ms: u64,
    /// Returns what is false.
    pub check: fn(&Frame) -> Option<String>,
    /// Plants a bug that the check must catch. Returns None if this frame has no such mark.
    pub plant: fn(&mut Frame) -> Option<()>,
}

/// Checks the frames of one lab, in their order.
#[derive(Default)]
pub struct ClaimChecker {
    false_since: BTreeMap<&'static str, Stamp>,
}

impl ClaimChecker {
    /// The first claim that has been false for too long, and why.
    pub fn check(&mut self, lab: &Lab) -> Option<(&'static str, String)> {
        if lab.shared.stage != LabStage::Live || lab.shared.is_resetting() {
            self.false_since.clear();
            return None;
        }

        let frame = Frame::of(lab);
        let mut found = None;
        for claim in CLAIMS {
            let Some(why) = (claim.check)(&frame) else {
                self.false_since.remove(claim.name);
                continue;
            };
            let since = *self.false_since.entry(claim.name).or_insert(frame.at);
            if frame.at.ms_since(since) >= claim.tolerance_ms {
                found.get_or_insert((claim.name, why));
            }
        }
        found
    }
}

//! Keeps the estimated loss of a failover from going back and forth by one write, as it does while a write is in transit.

use replab_cluster::Node;
use replab_cluster::work::loss_estimate::LossEstimate;
use replab_data::Stamp;
use replab_lab::LabModel;

/// An estimate that differs by a single write is only shown once it has lasted this long.
const STEADY_MS: u64 = 2_000;

#[derive(Debug, Default)]
pub struct SteadyEstimate {
    /// The number of writes that is shown.
    writes: u64,
    /// When that number was last the estimate.
    true_at: Stamp,
}

impl SteadyEstimate {
    /// Takes the estimate that a frame is about to show.
    pub(crate) fn follow(&mut self, model: LabModel) {
        let estimate = model.takeover().map(|takeover| model.estimate_loss(&takeover));
        if let Some(estimate @ LossEstimate::About(writes)) = estimate
            && self.steadied(estimate, model) == estimate
        {
            self.writes = writes;
            self.true_at = model.shared.now;
        }
    }

    /// Once the primary has failed, the estimate doesn't change any more, and is shown as it is.
    pub(crate) fn steadied(&self, estimate: LossEstimate, model: LabModel) -> LossEstimate {
        let was_true_lately = model.shared.now.0.abs_diff(self.true_at.0) < STEADY_MS * 1_000;
        let is_changing = model.primary_node().is_some_and(Node::is_responding);
        match estimate {
            LossEstimate::About(writes) if writes.abs_diff(self.writes) == 1 && was_true_lately && is_changing => {
                LossEstimate::About(self.writes)
            }
            _ => estimate,
        }
    }
}

//! Routes the writers as a load balancer does: a new connection goes to the node whose Patroni answers `/primary` with
//! 200, and an open one stays where it is as long as it works.

use replab_data::network::links::{DirectionFaults, LinkEnd};
use replab_data::tone::Tone;

use crate::effect::Effect;
use crate::journal::EntryKind;
use crate::{Model, ModelMut};

/// A client gives up a connection on which a write has waited this long, if another node passes the check.
const PATIENCE_US: u64 = 1_000_000;

impl Model<'_> {
    /// Whether the writers' server still acknowledges their writes, or would.
    pub(super) fn clients_are_served(self) -> bool {
        let Some(node) = self.writer.plan.target.as_ref().and_then(|name| self.node(name)) else {
            return false;
        };

        let server = LinkEnd::from(node.name.clone());
        let link = self.shared.links.faults_in_both_directions(&LinkEnd::Client, &server);
        let is_cut_off = link.iter().any(DirectionFaults::blocks);
        let is_stuck = self
            .writer
            .pulse
            .waiting
            .iter()
            .any(|write| write.age_us >= PATIENCE_US);
        node.accepts_writes() && !is_cut_off && !is_stuck
    }
}

/// Moves the writers to the primary, once it passes the check and their own server fails them.
pub(super) fn route_clients(model: &mut ModelMut) -> Vec<Effect> {
    let Some((patroni, primary)) = model.patroni.as_ref().zip(model.primary.clone()) else {
        return Vec::new();
    };
    let should_move = model.writer.follows
        && !model.writer.writes_to(&primary)
        && patroni.passes_primary_check(&primary)
        && !model.view().clients_are_served();
    if !should_move {
        return Vec::new();
    }

    let previous_target = model.write_target_name().cloned();
    model.writer.plan.target = Some(primary.clone());
    model.leave_waiting_behind(previous_target.as_ref());
    let text = format!("the clients connect to {primary}: its Patroni answers /primary with 200");
    model.log(EntryKind::WriterTarget, Tone::Plain, text);
    vec![Effect::Writer(model.writer.plan.clone())]
}

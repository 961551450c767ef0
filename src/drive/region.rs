//! The distances between regions.

use replab_data::network::regions::Regions;

use crate::{ActionResult, Operation, link};

/// Sets the distances between nodes and clients; faults stay.
pub(crate) async fn set_distances(op: &Operation, regions: &Regions) -> ActionResult {
    {
        let mut conditions = op.lab.network_conditions();
        conditions.regions = regions.clone();
        for (pair, link) in op.lab.links().iter() {
            if link.apply_network_conditions(pair, &conditions) {
                let distance = regions
                    .distance_between(&pair.0, &pair.1)
                    .map_or("next to it".to_owned(), |distance| distance.to_string());
                op.steps
                    .record_note(format!("relay {} to {}: {distance}", pair.0, pair.1));
            }
        }
    }
    link::wait_until_applied(op).await
}

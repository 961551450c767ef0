//! The distances between regions.

use crate::drive::{Done, Operation, link};
use crate::model::network::places::Places;
use crate::runtime::Nodes;

/// Sets the distances between nodes and clients; faults stay.
pub async fn set_distances(op: &Operation<impl Nodes>, places: &Places) -> Done {
    {
        let mut conditions = op.lab.conditions();
        conditions.places = places.clone();
        for (pair, link) in op.lab.links().iter() {
            if link.apply(pair, &conditions) {
                let away = places.away(&pair.0, &pair.1).map_or("next to it".to_owned(), |away| away.to_string());
                op.steps.note(format!("relay {} to {}: {away}", pair.0, pair.1));
            }
        }
    }
    link::until_in_force(op).await
}

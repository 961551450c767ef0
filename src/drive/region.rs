//! The distances between places.

use std::sync::Arc;

use crate::drive::link::until_in_force;
use crate::drive::{Context, Done, Steps};
use crate::model::lab::messages::Happened;
use crate::model::network::places::Places;
use crate::runtime::Nodes;

/// Sets the distances between nodes and clients; faults stay.
pub async fn move_apart<R: Nodes>(lab: &Arc<Context<R>>, places: &Places, steps: &mut Steps) -> Done {
    {
        let mut told = lab.told();
        told.places = places.clone();
        for (pair, relay) in lab.relays().iter() {
            if relay.obey(pair, &told) {
                let away = places.away(&pair.0, &pair.1).map_or("next to it".to_owned(), |away| away.to_string());
                steps.note(format!("relay {} to {}: {away}", pair.0, pair.1));
            }
        }
    }
    until_in_force(lab).await;
    lab.reroute_clients(steps).await?;
    Ok(Happened::Plain)
}

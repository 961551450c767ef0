//! The lab's clients leave connections free for the lab's own sessions: a server without a free one can't be observed.

use crate::model::basics::text::plural;
use crate::model::lab::journal::{Tone, Who};
use crate::model::lab::messages::Effect;
use crate::model::{Lab, Model, Stage};

/// Connections for the lab's own sessions, and those that PostgreSQL reserves for superusers by default.
const KEPT: u64 = 8;

/// How many clients the server that they write to has connections for; None if its limits aren't known.
pub fn for_clients(model: Model) -> Option<u32> {
    let server = model.writer.plan.target.as_ref().and_then(|name| model.node(name))?;
    let [connections, ..] = server.sample.as_ref()?.limits?;
    u32::try_from(connections.saturating_sub(KEPT).max(1)).ok()
}

/// Tells the writer if the number of clients without a connection has changed, and reports it.
pub fn limit_clients(lab: &mut Lab) -> Vec<Effect> {
    let live = lab.shared.stage == Stage::Live;
    lab.each(|model| {
        let Some(room) = for_clients(model.view()).filter(|_| live) else { return Vec::new() };
        let clients = model.writer.plan.clients;
        let without = clients.saturating_sub(room);
        if std::mem::replace(&mut model.writer.without_room, without) == without {
            return Vec::new();
        }
        if without > 0 {
            let text = format!(
                "{} of the {} have no room: max_connections allows {room} beside the sessions that the lab itself needs",
                without,
                plural(clients.into(), "client")
            );
            model.say(Who::Lab, Tone::Warn, text);
        }
        vec![Effect::Writer(model.writer.plan.clone())]
    })
}

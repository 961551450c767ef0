//! The lab's clients leave connections free for the lab's own sessions: a server without a free one can't be observed.

use replab_data::text::count_with_noun;
use replab_data::tone::Tone;
use replab_data::work::writer::WriterPlan;

use crate::effect::Effect;
use crate::journal::EntryKind;
use crate::{Cluster, LabStage, Model};

/// Connections for the lab's own sessions, and those that PostgreSQL reserves for superusers by default.
const RESERVED: u64 = 8;

/// How many clients the server that they write to has connections for; None if its limits aren't known.
pub(crate) fn available_connection_count(model: Model) -> Option<u32> {
    let server = model.writer.plan.target.as_ref().and_then(|name| model.node(name))?;
    let [connections, ..] = server.sample.as_ref()?.limits?;
    u32::try_from(connections.saturating_sub(RESERVED).max(1)).ok()
}

/// The plan in a writer effect, and the number of that writer's group.
pub(crate) fn writer_plan_in_effect(effect: &mut Effect) -> Option<(usize, &mut WriterPlan)> {
    if let Effect::Of(group, effect) = effect {
        return writer_plan_in_effect(effect).map(|(_, plan)| (*group, plan));
    }
    if let Effect::Writer(plan) = effect {
        Some((0, plan))
    } else {
        None
    }
}

/// Notifies the writer if the number of clients without a connection has changed, and reports it.
pub fn limit_clients(cluster: &mut Cluster) -> Vec<Effect> {
    let is_live = cluster.shared.stage == LabStage::Live;
    cluster.for_each_group(|model| {
if !is_live {
return Vec::new();
}
let Some(available) = available_connection_count(model.view()) else { return Vec::new() };

let clients = model.writer.plan.clients;
let over_limit = clients.saturating_sub(available);
if model.writer.over_limit == over_limit {
            return Vec::new();
        }

model.writer.over_limit = over_limit;
if over_limit > 0 {
            let clients = count_with_noun(clients.into(), "client");
            let text = format!(
                "{over_limit} of the {clients} can't connect: max_connections allows {available} in addition to the lab's own sessions"
            );
            model.log(EntryKind::ClientLimit, Tone::Warn, text);
        }

        vec![Effect::Writer(model.writer.plan.clone())]
    })
}

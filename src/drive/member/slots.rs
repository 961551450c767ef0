//! The slots of a node that is a standby again: the lab drops its own where they are not used any more, and keeps those of other programs.

use crate::drive::member::standby;
use crate::drive::{Context, Result};
use crate::model::lab::messages::Msg;
use crate::model::nodes::sample::{OtherSlots, Sample};
use crate::model::{NodeName, locked};
use crate::pg::control::{Control, ControlError};
use crate::pg::sql;
use crate::runtime::Nodes;

/// The names of a node's slots: the lab's own, and those of other programs. Copies don't count: PostgreSQL created them.
pub fn own_and_others(lab: &Context<impl Nodes>, sample: &Sample) -> (Vec<String>, Vec<String>) {
    let own = locked(&lab.cluster.own_slots);
    let names = sample.slots.iter().filter(|slot| slot.copy.is_none()).map(|slot| slot.name.clone());
    names.partition(|name| own.contains(name))
}

/// Drops slots of standbys that no longer follow `node`: they would keep WAL for ever. Reports what became
/// of the slots of other programs; `before`: those that were there before the node's data was changed.
pub async fn clean_up(lab: &Context<impl Nodes>, node: &NodeName, source: &NodeName, before: &[String]) -> Result<()> {
    let (control, source_control) = (lab.control(node)?, lab.control(source)?);
    let (own, others) = own_and_others(lab, &control.sample().await?);
    for slot in own {
        let follows = lab.nodes().get(slot.as_str()).is_some_and(|handle| handle.upstream.as_ref() == Some(node));
        if !follows {
            standby::drop_slot(&control, &slot).await?;
        }
    }
    let gone = before.iter().filter(|slot| !others.contains(slot)).cloned().collect();
    let mut report = OtherSlots { source: source.clone(), kept: Vec::new(), moved: Vec::new(), gone };
    for slot in others {
        let has_moved =
            source_control.has_row(&sql::is_synced_slot(&slot)).await? && drop_unused(&control, &slot).await?;
        if has_moved { report.moved.push(slot) } else { report.kept.push(slot) }
    }
    if !report.is_empty() {
        lab.notify(Msg::OtherSlots(node.clone(), report)).await;
    }
    Ok(())
}

/// Drops a slot unless something is connected to it; true if it is dropped.
async fn drop_unused(control: &Control, slot: &str) -> Result<bool, ControlError> {
    match control.execute(&sql::drop_slot(slot)).await {
        Err(error) if error.code() == Some(standby::OBJECT_IN_USE) => Ok(false),
        done => done.map(|()| true),
    }
}

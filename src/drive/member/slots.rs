//! The slots of a node that is a standby again: the lab drops its own where they are not used any more, and keeps those of other programs.

use std::sync::{Arc, PoisonError};

use crate::drive::member::standby::drop_slot;
use crate::drive::{Context, Failure};
use crate::model::NodeName;
use crate::model::lab::messages::Msg;
use crate::model::nodes::sample::{OtherSlots, Sample};
use crate::pg::control::Control;
use crate::pg::sql;
use crate::runtime::Nodes;

impl<R: Nodes> Context<R> {
    /// Marks slots of this name as the lab's own, on every node.
    pub(crate) fn name_slot(&self, name: impl Into<String>) {
        self.own_slots.lock().unwrap_or_else(PoisonError::into_inner).insert(name.into());
    }

    fn is_own_slot(&self, name: &str) -> bool {
        self.own_slots.lock().unwrap_or_else(PoisonError::into_inner).contains(name)
    }

    /// The slots of other programs. Copies don't count: PostgreSQL made them.
    pub(crate) fn other_slots(&self, sample: &Sample) -> Vec<String> {
        let others = sample.slots.iter().filter(|slot| slot.copy.is_none() && !self.is_own_slot(&slot.name));
        others.map(|slot| slot.name.clone()).collect()
    }
}

/// Drops slots of standbys that no longer follow `node`: they would keep WAL for ever. Reports what became
/// of the slots of other programs; `before`: those that were there before the node's data was changed.
pub async fn tidy<R: Nodes>(
    lab: &Arc<Context<R>>,
    node: &NodeName,
    source: &NodeName,
    before: &[String],
) -> Result<(), Failure> {
    let (control, there) = (lab.control(node)?, lab.control(source)?);
    let sample = control.sample().await?;
    for slot in sample.slots.iter().filter(|slot| slot.copy.is_none() && lab.is_own_slot(&slot.name)) {
        let follows = lab.nodes().get(slot.name.as_str()).is_some_and(|h| h.upstream.as_ref() == Some(node));
        if !follows {
            drop_slot(&control, &slot.name).await?;
        }
    }
    let mut others = OtherSlots { source: source.clone(), kept: Vec::new(), moved: Vec::new(), gone: Vec::new() };
    for name in lab.other_slots(&sample) {
        let went = there.has_row(&sql::is_copy(&name)).await? && drop_unused(&control, &name).await?;
        if went { others.moved.push(name) } else { others.kept.push(name) }
    }
    let is_gone = |name: &&String| !others.kept.contains(name) && !others.moved.contains(name);
    others.gone = before.iter().filter(is_gone).cloned().collect();
    if !others.is_empty() {
        lab.tell(Msg::OtherSlots(node.clone(), others)).await;
    }
    Ok(())
}

/// Drops a slot unless something is connected to it; true if it is dropped.
async fn drop_unused(control: &Control, slot: &str) -> Result<bool, Failure> {
    match control.execute(&sql::drop_slot(slot)).await {
        Err(error) if error.code() == Some("55006") => Ok(false),
        done => Ok(done.map(|()| true)?),
    }
}

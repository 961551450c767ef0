//! The slots of a node that is a standby again: the lab drops its own where they are not used any more, and keeps those
//! of other programs.

use replab_data::event::Event;
use replab_data::nodes::sample::{OtherSlots, Sample};
use replab_data::{NodeName, lock_ignoring_poison};
use replab_pg::control::{Control, ControlError};
use replab_pg::sql;

use crate::member::standby;
use crate::{Context, Result};

/// The names of a node's slots: the lab's own, and those of other programs. Copies don't count: PostgreSQL created
/// them.
pub(super) fn lab_and_foreign_slot_names(lab: &Context, sample: &Sample) -> (Vec<String>, Vec<String>) {
    let lab_slots = lock_ignoring_poison(&lab.cluster.own_slots);
    let names = sample
        .slots
        .iter()
        .filter(|slot| slot.copy.is_none())
        .map(|slot| slot.name.clone());
    names.partition(|name| lab_slots.contains(name))
}

/// Drops slots of standbys that no longer follow `node`: they would keep WAL for ever. Reports what became of the slots
/// of other programs. `earlier_foreign_slots` are those that were there before the node's data was changed.
pub(super) async fn drop_stale_standby_slots(
    lab: &Context,
    node: &NodeName,
    source: &NodeName,
    earlier_foreign_slots: &[String],
) -> Result<()> {
    let control = lab.control_connection(node)?;
    let source_control = lab.control_connection(source)?;
    let (lab_slots, foreign_slots) = lab_and_foreign_slot_names(lab, &control.sample().await?);
    for slot in lab_slots {
        let follows = lab
            .nodes()
            .get(slot.as_str())
            .is_some_and(|handle| handle.upstream.as_ref() == Some(node));
        if !follows {
            standby::drop_slot(&control, &slot).await?;
        }
    }

    let gone = earlier_foreign_slots
        .iter()
        .filter(|slot| !foreign_slots.contains(slot))
        .cloned()
        .collect();

    let mut report = OtherSlots {
        source: source.clone(),
        kept: Vec::new(),
        moved: Vec::new(),
        gone,
    };

    for slot in foreign_slots {
        let has_moved = source_control.has_row(&sql::is_synced_slot(&slot)).await?
            && drop_slot_if_inactive(&control, &slot).await?;
        if has_moved {
            report.moved.push(slot);
        } else {
            report.kept.push(slot);
        }
    }

    if !report.is_empty() {
        lab.send_to_model(Event::OtherSlots(node.clone(), report)).await;
    }
    Ok(())
}

/// Drops a slot unless something is connected to it; true if it is dropped.
async fn drop_slot_if_inactive(control: &Control, slot: &str) -> Result<bool, ControlError> {
    match control.execute(&sql::drop_slot(slot)).await {
        Err(error) if error.sqlstate() == Some(standby::OBJECT_IN_USE) => Ok(false),
        done => done.map(|()| true),
    }
}

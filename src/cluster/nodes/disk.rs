//! Stops the writer while the disk of the nodes' data is nearly full.

use replab_data::NodeName;
use replab_data::text::format_bytes;
use replab_data::tone::Tone;

use crate::effect::Effect;
use crate::journal::EntryKind;
use crate::work::client_limit;
use crate::{Cluster, LabStage, ModelMut};

/// Hysteresis, in percent of the floor: the writer resumes only with this much free space.
const RESUME_PERCENT: u64 = 110;

/// With this many free bytes a disk doesn't count as full.
const MIN_FREE_BYTES: u64 = 64 * 1024 * 1024;

/// Records the free bytes, and stops or resumes the writer.
pub fn record_free_space(cluster: &mut Cluster, free_bytes: Option<u64>) -> Vec<Effect> {
    cluster.shared.disk_free = free_bytes;
    if free_bytes.is_some_and(|free| free >= MIN_FREE_BYTES) {
        for node in cluster.groups.iter_mut().flat_map(|group| &mut group.nodes) {
            node.reported.disk_full = false;
        }
    }

    // Nothing changes while the free space is unknown, or the floor is turned off.
    let Some(free) = free_bytes else {
        return Vec::new();
    };
    if cluster.shared.disk_floor == 0 {
        return Vec::new();
    }

    let left = format_bytes(free);
    let floor = format_bytes(cluster.shared.disk_floor);
    if !cluster.shared.disk_low && free < cluster.shared.disk_floor {
        cluster.shared.disk_low = true;
        let text = format!(
            "only {left} is free on the nodes' data disk, below the floor of {floor}: the writer is paused. Free \
             disk space, or remove slots and nodes that keep WAL; it resumes automatically"
        );
        cluster.shared.log(EntryKind::DiskFloor, Tone::Bad, text);
    } else if cluster.shared.disk_low && free >= cluster.shared.disk_floor / 100 * RESUME_PERCENT {
        cluster.shared.disk_low = false;
        cluster.shared.log(
            EntryKind::DiskFloor,
            Tone::Good,
            format!("{left} is free again: the writer is resuming"),
        );
    } else {
        return Vec::new();
    }

    let live = cluster.shared.stage == LabStage::Live;
    cluster.for_each_group(|model| {
        if live {
            vec![Effect::Writer(model.writer.plan.clone())]
        } else {
            Vec::new()
        }
    })
}

/// Reports a query that has failed with this message, because /dev/shm is full.
pub fn report_full_shared_memory(model: &mut ModelMut, name: &NodeName, message: &str) {
    let text = format!(
        "a query on {name} failed: it needs more shared memory than /dev/shm has free ({message}). The disk is not full, and {name} keeps running. \
         A lower `work_mem` or `max_parallel_workers_per_gather` helps"
    );
    model.log(EntryKind::SharedMemoryFull(name.clone()), Tone::Warn, text);
}

/// A server reports a full disk only in its log; clients see failed writes or a lost connection.
pub fn report_full_disk(model: &mut ModelMut, name: &NodeName) {
    let Some(node) = model.node_mut(name) else { return };
    if std::mem::replace(&mut node.reported.disk_full, true) {
        return;
    }

    let text = format!(
        "{name}'s data disk is full (No space left on device): {name} can't write anything more, so writes are \
         failing there. Free disk space, or remove slots and nodes that keep WAL"
    );
    model.log(EntryKind::DiskFull(name.clone()), Tone::Bad, text);
}

/// While the disk is low the writer writes nothing, not even bursts. Its plan stays as it is, and applies again later.
pub fn pause_writer_if_disk_low(cluster: &Cluster, effects: &mut [Effect]) {
    for (_, plan) in effects.iter_mut().filter_map(client_limit::writer_plan_in_effect) {
        plan.held |= cluster.shared.disk_low;
    }
}

//! Recognises restored copies in samples, follows their recovery, and compares their rows with the ledger.

use replab_data::archive::segment::Segment;
use replab_data::nodes::sample::{Role, Sample};
use replab_data::restore::CopyReading;
use replab_data::tone::Tone;
use replab_data::work::write_ids::{WriteIds, count_ids, ids_difference, ids_intersection, ids_union};
use replab_data::{Lsn, NodeName, Stamp};

use crate::command::{Command, RestoreCommand};
use crate::effect::{Effect, FollowUp};
use crate::journal::EntryKind;
use crate::nodes::roles;
use crate::restore::{Restore, RestoredWrites, wording};
use crate::{Group, ModelMut};

/// Makes a node a restored copy. It should have the writes that are acknowledged by now, up to its target.
pub fn begin(model: &mut ModelMut, name: &NodeName, by_hand: bool) {
    let restore = Restore {
        node: name.clone(),
        backup: None,
        by_hand,
        archives: false,
        started: model.shared.now,
        finished: None,
        target: None,
        restored_to: None,
        end: None,
        promoted_to: None,
        locked: Vec::new(),
        writes: None,
        acked: acknowledged(model.group),
        counted_start_us: None,
    };
    model.recovery.restores.push(restore);
    if let Some(node) = model.node_mut(name) {
        node.is_restored = true;
        node.history = None;
    }

    model.forget_replaced_data(name);
}

/// Follows a node's new sample; `before` is the previous one. Returns None unless the node is a restored copy.
pub fn follow_sample(model: &mut ModelMut, name: &NodeName, before: Option<&Sample>) -> Option<FollowUp> {
    let node = model.node(name)?;
    let Some(setup) = node.setup() else {
        return node.is_restored.then(FollowUp::default);
    };
    let sample = node.sample.as_ref()?;
    if !node.is_restored && !setup.is_restored {
        return None;
    }

    // While `restore` creates the copy, the command reports its progress.
    let creates_node = |command: &Command| command.facts().creates.as_ref() == Some(name);
    if node.is_restored && model.view().active_commands().any(creates_node) {
        return Some(FollowUp::default());
    }

    let has_new_data = match before.and_then(|before| Some((before, before.setup.as_ref()?))) {
        Some((before, old)) => {
            // The same backup may be restored again: a restart alone changes none of these.
            let has_other_recovery =
                before.role != sample.role || old.fork != setup.fork || old.recovery_target != setup.recovery_target;
            let has_restarted = before.start_epoch_us != sample.start_epoch_us;
            // Without a label, only its position shows that a standby's data was replaced.
            let has_gone_back = match sample.role {
                Role::Primary => setup.fork.zip(before.replayed).is_some_and(|(fork, had)| fork < had),
                Role::Standby => !node.is_restored,
            };
            old.copy != setup.copy
                || (has_restarted && setup.is_restored && has_gone_back)
                || (node.is_restored && has_restarted && has_other_recovery)
        }
        None => !node.is_restored,
    };

    // A primary that is restored in place stays the cluster's.
    let is_copy = setup.is_restored && model.has_own_system_identifier(node) && model.primary.as_ref() != Some(name);
    let streams = sample.receiver.is_some();
    let mut effects = Vec::new();
    if has_new_data && is_copy {
        if node.upstream.is_some() {
            effects.push(Effect::Upstream(name.clone(), None));
        }
        record_restore_by_hand(model, name);
    } else if has_new_data || streams || !node.is_restored {
        model.node_mut(name)?.is_restored = false;
        return None;
    }

    let has_stopped = follow_recovery(model, name) == Some(true);
    let command = has_stopped.then(|| RestoreCommand::Count(name.clone()).into());
    Some(FollowUp { effects, command })
}

/// Records and reports a server that runs archive recovery, although no command started it.
fn record_restore_by_hand(model: &mut ModelMut, name: &NodeName) {
    begin(model, name, true);
    roles::set_upstream(model, name, None);

    let Some(node) = model.node(name) else { return };
    let label = node
        .setup()
        .and_then(|setup| setup.copy.as_ref())
        .map_or("", |copy| copy.started.as_str());
    let start = label
        .rsplit(' ')
        .next()
        .and_then(|lsn| lsn.parse::<Lsn>().ok())
        .map(Segment::number_at);

    let backup = model
        .recovery
        .backups
        .iter()
        .rfind(|backup| Some(Segment::number_at(backup.contents.start)) == start);
    let backup = backup.map(|backup| backup.name.clone());

    let (tone, text) = wording::describe_restore_by_hand(node, backup.as_ref());
    if let Some(restore) = model.restore_mut(name) {
        restore.backup = backup;
    }

    model.log(EntryKind::RestoredByHand(name.clone()), tone, text);
}

/// Records what the node's last sample shows. Returns whether its writes are to be counted now, because recovery has
/// stopped at a new position; None if the node has no sample or no restore.
pub fn follow_recovery(model: &mut ModelMut, name: &NodeName) -> Option<bool> {
    let now = model.shared.now;
    let sample = model.node(name)?.sample.clone()?;
    let has_low_setting = model.node(name)?.shortfall.is_some();
    let is_being_promoted = model
        .view()
        .active_commands()
        .any(|c| c.promoted_standby() == Some(name));
    let restore = model.restore_mut(name)?;
    let is_promoted = sample.role == Role::Primary;
    if is_being_promoted || restore.promoted_to.is_some() {
        return Some(false);
    }

    restore.target = sample.setup.as_ref().and_then(|setup| setup.recovery_target.clone());
    let is_paused_at_target = sample.replay_paused && restore.target.is_some() && !has_low_setting;
    if !is_promoted && !is_paused_at_target {
        return Some(false);
    }

    let was_counted = restore.counted_start_us.replace(sample.start_epoch_us) == Some(sample.start_epoch_us);
    let was_paused = restore.finished.is_some();
    restore.finished.get_or_insert(now);
    if !is_promoted {
        return Some(!was_counted);
    }

    restore.promoted_to = Some(sample.timeline);
    restore.locked = Vec::new();
    let needs_count = !was_counted || restore.writes.is_none();
    if was_paused {
        model.log(
            EntryKind::RoleChanged(name.clone()),
            Tone::Plain,
            wording::describe_promotion(name, sample.timeline),
        );
    }

    Some(needs_count)
}

/// Records what was read from a restored copy by an operation that started at `since`.
pub fn record_reading(model: &mut ModelMut, name: &NodeName, since: Stamp, reading: &CopyReading) {
    model.recovery.set_clock(since, reading.clock_us);
    let group = &*model.group;
    let Some(restore) = group.node(name).and_then(|node| group.restore_of(node)) else {
        return;
    };

    let point = match &restore.target {
        Some(target) if target.setting == "recovery_target_name" => group.recovery.point(&target.value),
        _ => None,
    };
    let point_at = point.map(|point| point.at);
    let reached = reading.reached_us.and_then(|us| group.recovery.to_lab_time(us));

    // A server that was restarted after its promotion has forgotten what it replayed.
    let restored_to = reached.max(point_at).max(restore.restored_to);
    let writes = reading
        .rows
        .as_ref()
        .ok()
        .map(|rows| classify_writes(group, restore, restored_to, rows));

    if let Some(restore) = model.restore_mut(name) {
        restore.restored_to = restored_to;
        restore.end = reading.end.or(restore.end);
        restore.locked.clone_from(&reading.locked);
        restore.writes = writes;
    }
}

fn acknowledged(group: &Group) -> WriteIds {
    ids_union(&group.ledger.acked, &group.ledger.warned)
}

/// An absent write is missing if it provably precedes the target: it was acknowledged before `restored_to`, or the copy
/// has a later write of the same client. Without a target, nothing is left out on purpose.
fn classify_writes(group: &Group, restore: &Restore, restored_to: Option<Stamp>, rows: &WriteIds) -> RestoredWrites {
    let absent = ids_difference(&restore.acked, rows);
    let missing_ids = if restore.target.is_some() {
        let mut earlier = group.incidents.writes_until(restored_to.unwrap_or_default());
        for (client, ids) in rows {
            if let Some((_, last)) = ids.as_slice().last() {
                earlier.entry(*client).or_default().insert(0, *last);
            }
        }
        ids_intersection(&absent, &earlier)
    } else {
        absent.clone()
    };

    let missing = count_ids(&missing_ids);
    RestoredWrites {
        present: count_ids(&ids_intersection(&acknowledged(group), rows)),
        left_out: count_ids(&absent) - missing,
        missing,
        missing_ids,
    }
}

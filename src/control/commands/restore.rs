//! Base backups, restore points and restores. `cluster/restore.rs` has their state.

use replab_cluster::command::{CommandOrigin, RestoreCommand};
use replab_cluster::effect::Effect;
use replab_cluster::restore::{Backup, RestorePoint, copies, wording};
use replab_cluster::{Model, ModelMut, Node, Op};
use replab_data::action::Action;
use replab_data::nodes::sample::NodeState;
use replab_data::outcome::OpOutput;
use replab_data::restore::target::RestoreRequest;
use replab_data::restore::{BackupContents, BackupName, DiskSpace, RestoreAction, RestoreOutput};
use replab_data::text::format_bytes;
use replab_data::tone::Tone;
use replab_data::{Lsn, NodeName, OpId};

use crate::commands::checks::{
    require_member, require_no_pending_start, require_node, require_none_in_progress, require_primary, require_running,
    require_unused_name,
};
use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};

impl CommandHandler for RestoreCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        if model.group_name.is_some() {
            return Err("backups and restores need a lab with one primary".to_owned());
        }
        match self {
            Self::Backup { name, from } => validate_backup(model, name.as_ref(), from.as_ref()),
            Self::Point(name) if model.recovery.point(name.as_str()).is_some() => Err(format!(
                "the restore point {name} already exists, and recovery would stop at the first one"
            )),
            Self::Point(_) => require_primary(model.primary_node()),
            Self::Restore(request) => validate_restore(model, request),
            Self::Count(name) => {
                require_running(model, name)?;
                require_no_pending_start(model, name)?;

                // Without a sample it may be one that was just restored by hand.
                let node = require_node(model, name)?;
                if node.setup().is_some() && !node.is_restored {
                    return Err(format!(
                        "{name} is not a restored copy; `verify` counts the cluster's writes"
                    ));
                }
                Ok(())
            }
        }
    }

    fn start(&self, model: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        let primary = || model.primary.clone().ok_or("there is no primary");
        Ok(Started::Work(Action::Restore(match self.clone() {
            Self::Backup { name, from } => RestoreAction::Backup {
                name: name
                    .or_else(|| model.recovery.next_backup_name())
                    .ok_or("the backup needs a name")?,
                source: from.map_or_else(primary, Ok)?,
                space: space_for_backup(model.view()),
            },
            Self::Point(name) => RestoreAction::CreatePoint { node: primary()?, name },
            Self::Restore(request) => RestoreAction::Restore(model.view().plan_restore(&request)?),
            Self::Count(node) => RestoreAction::Count(node),
        })))
    }

    fn prepare_operation(&self, model: &mut ModelMut, _: OpId, op: &mut Op) -> Vec<Effect> {
        match self {
            Self::Backup { from, .. } => op.targets = Vec::from_iter(from.clone().or_else(|| model.primary.clone())),
            Self::Restore(request) if model.node(&request.node).is_none() => {
                model.nodes.push(Node::new(request.node.clone(), None));
                copies::begin(model, &request.node, false);
                if let Some(restore) = model.restore_mut(&request.node) {
                    restore.archives = request.archives;
                }
            }
            Self::Restore(_) | Self::Point(_) | Self::Count(_) => {}
        }
        Vec::new()
    }

    fn explain_failure(&self, model: Model) -> Option<String> {
        if let Self::Restore(request) = self {
            wording::explain_failure(model, request)
        } else {
            None
        }
    }

    fn on_failure(&self, model: &mut ModelMut) {
        if let Self::Restore(RestoreRequest { node, .. }) = self {
            model.nodes.retain(|other| other.name != *node);

            let restores = &mut model.recovery.restores;
            if let Some(index) = restores.iter().rposition(|restore| restore.node == *node) {
                restores.remove(index);
            }
        }
    }

    /// A dry run has no output, but its backups, restore points and copies are recorded all the same.
    fn on_success(&self, model: &mut ModelMut, ended: &Completed<'_>) -> Vec<Effect> {
        let output = if let OpOutput::Restore(output) = ended.outcome {
            Some(&**output)
        } else {
            None
        };

        match self {
            Self::Backup { name, .. } => record_backup(model, name.as_ref(), ended.op, output),
            Self::Point(name) => {
                let lsn = if let Some(RestoreOutput::PointCreated(lsn)) = output {
                    *lsn
                } else {
                    Lsn(0)
                };
                model.recovery.points.push(RestorePoint {
                    name: name.clone(),
                    at: ended.op.since,
                    lsn,
                });
            }
            Self::Restore(RestoreRequest { node, .. }) => {
                model.set_node_state(node, NodeState::Running);
                if let Some(node) = model.node_mut(node) {
                    node.phase = None;
                }
                copies::follow_recovery(model, node);

                if let Some(RestoreOutput::Restored { backup, reading }) = output {
                    if let Some(restore) = model.restore_mut(node) {
                        restore.backup = Some(backup.clone());
                    }
                    copies::record_reading(model, node, ended.op.since, reading);
                }
            }
            Self::Count(node) => {
                if let Some(RestoreOutput::Counted(reading)) = output {
                    copies::record_reading(model, node, ended.op.since, reading);
                }
            }
        }
        Vec::new()
    }

    fn describe_completion(&self, model: Model, ended: &Completed<'_>) -> (Tone, String) {
        let OpOutput::Restore(output) = ended.outcome else {
            return (Tone::Plain, format!("{self}: done"));
        };

        let described = match (self, &**output) {
            (Self::Backup { .. }, _) => model
                .recovery
                .backups
                .last()
                .map(|backup| describe_backup(model, backup)),
            (Self::Point(name), RestoreOutput::PointCreated(lsn)) => Some((
                Tone::Plain,
                format!("the restore point {name} is at {lsn}; you can restore to it once its WAL segment is archived"),
            )),
            (Self::Restore(RestoreRequest { node, .. }), RestoreOutput::Restored { reading, .. })
            | (Self::Count(node), RestoreOutput::Counted(reading)) => {
                let restore = model.node(node).and_then(|node| model.restore_of(node));
                restore.map(|restore| {
                    let (tone, mut sentences) = wording::describe_copy(model, restore, reading);
                    if let Self::Restore(request) = self {
                        sentences.extend(wording::describe_other_branches(
                            model,
                            request,
                            restore,
                            ended.op.since,
                        ));
                    }
                    (tone, sentences.join(". "))
                })
            }
            _ => None,
        };
        described.unwrap_or_else(|| (Tone::Plain, format!("{self}: done")))
    }
}

fn validate_backup(model: Model, name: Option<&BackupName>, from: Option<&NodeName>) -> ValidationResult {
    require_none_in_progress(model, RestoreCommand::is_backup)?;
    if let Some(name) = name.filter(|name| model.recovery.backup(name).is_some()) {
        return Err(format!("the backup {name} already exists; choose another name"));
    }
    if name.is_some_and(|name| name.as_str() == "from") {
        return Err("`from` needs a node: `backup from s1`".to_owned());
    }
    if let Some(why) = model.why_store_is_full() {
        return Err(why);
    }
    let Some(from) = from else {
        return require_primary(model.primary_node());
    };

    require_running(model, from)?;
    require_no_pending_start(model, from)?;
    require_member(model, from)?;
    let node = require_node(model, from)?;
    if node.setup().is_some() && !model.has_own_system_identifier(node) {
        return Err(format!("{from} is a separate cluster: the archive has none of its WAL"));
    }
    Ok(())
}

fn validate_restore(model: Model, request: &RestoreRequest) -> ValidationResult {
    require_unused_name(model, &request.node)?;
    let plan = model.plan_restore(request)?;
    let backup = plan.backups.last().and_then(|(name, _)| model.recovery.backup(name));

    if let Some(backup) = backup
        && let Some(DiskSpace { bytes, limited_by }) = usable_disk_space(model)
        && backup.contents.bytes > bytes
    {
        return Err(format!(
            "the copy needs {}, but {limited_by}",
            format_bytes(backup.contents.bytes)
        ));
    }
    Ok(())
}

/// What may be written before the disk floor is reached. None if the free space is unknown.
fn usable_disk_space(model: Model) -> Option<DiskSpace> {
    let free = model.shared.disk_free?;
    let floor = model.shared.disk_floor;
    Some(DiskSpace {
        bytes: free.saturating_sub(floor),
        limited_by: format!(
            "{} is free on the disk, and the lab keeps {} free",
            format_bytes(free),
            format_bytes(floor)
        ),
    })
}

/// What a new backup may take: the space in the store or on the disk, whichever is less.
fn space_for_backup(model: Model) -> DiskSpace {
    let size = model.archive.store.total_bytes();
    let limit = model.archive.limit_bytes();
    let in_store = DiskSpace {
        bytes: limit.saturating_sub(size),
        limited_by: format!(
            "the store is using {} of {}; `archive limit SIZE` raises the limit",
            format_bytes(size),
            format_bytes(limit)
        ),
    };

    match usable_disk_space(model) {
        Some(on_disk) => on_disk.min(in_store),
        None => in_store,
    }
}

fn record_backup(model: &mut ModelMut, name: Option<&BackupName>, op: &Op, output: Option<&RestoreOutput>) {
    let Some(name) = name.cloned().or_else(|| model.recovery.next_backup_name()) else {
        return;
    };

    let mut backup = Backup {
        name,
        source: op.targets.first().cloned(),
        started: op.since,
        finished: model.shared.now,
        contents: BackupContents::default(),
        is_listed: None,
    };

    if let Some(RestoreOutput::BackedUp { contents, clock_us }) = output {
        backup.contents = contents.clone();
        model.recovery.set_clock(op.since, *clock_us);
    }

    model.recovery.backups.push(backup);
}

fn describe_backup(model: Model, backup: &Backup) -> (Tone, String) {
    let BackupContents {
        timeline, end, bytes, ..
    } = &backup.contents;
    let text = format!(
        "the backup {} is complete: {}, consistent at {end} on timeline {timeline}",
        backup.name,
        format_bytes(*bytes)
    );

    if model.primary_node().is_some_and(|primary| primary.archiver().is_none()) {
        return (
            Tone::Warn,
            format!("{text}. The primary isn't archiving its WAL, so no later write can be restored"),
        );
    }

    (Tone::Good, text)
}

/// The action that ends the recovery of a restored copy.
pub(super) fn promote_copy(model: Model, name: &NodeName) -> Action {
    let restore = model.node(name).and_then(|node| model.restore_of(node));
    let resets_lock_timeout = restore.is_some_and(|restore| !restore.by_hand);
    Action::Restore(RestoreAction::Promote {
        node: name.clone(),
        resets_lock_timeout,
        archives: restore.is_some_and(|restore| restore.archives),
    })
}

/// Records the promotion of a restored copy, and the writes that it has made readable.
pub(super) fn on_copy_promoted(model: &mut ModelMut, name: &NodeName, ended: &Completed<'_>) {
    let timeline = model
        .node(name)
        .and_then(|node| node.sample.as_ref())
        .map(|sample| sample.timeline);
    if let Some(restore) = model.restore_mut(name) {
        restore.promoted_to = timeline;
    }

    RestoreCommand::Count(name.clone()).on_success(model, ended);
}

pub(super) fn describe_copy_promotion(model: Model, name: &NodeName, output: &RestoreOutput) -> (Tone, String) {
    let restore = model.node(name).and_then(|node| model.restore_of(node));
    let timeline = restore.and_then(|restore| restore.promoted_to).unwrap_or_default();
    let promotion = wording::describe_promotion(name, timeline);
    let (Some(restore), RestoreOutput::Counted(reading)) = (restore, output) else {
        return (Tone::Plain, promotion);
    };

    let (tone, sentences) = wording::describe_copy(model, restore, reading);
    (tone, format!("{promotion}; {}", sentences[0]))
}

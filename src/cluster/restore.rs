//! Base backups and point-in-time recovery (manual, "Continuous Archiving and Point-in-Time Recovery").
//!
//! A restored copy is a node of its group, but no member of the cluster: neither a standby nor a primary, whatever its
//! samples say.
//!
//! `branches` knows which backups and targets a history has, `plan` chooses the backup, `copies` recognises restored copies
//! and counts their writes, and `wording` has the journal's sentences.

use replab_data::archive::segment::Segment;
use replab_data::nodes::recovery::RecoveryTarget;
use replab_data::restore::target::PointName;
use replab_data::restore::{BackupContents, BackupName};
use replab_data::work::write_ids::WriteIds;
use replab_data::{Lsn, NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::command::RestoreCommand;
use crate::{Group, ModelMut, Node};

mod branches;
pub mod copies;
pub mod plan;
pub mod wording;

/// The backups and restores since the cluster was built, each oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveryLog {
    pub backups: Vec<Backup>,
    pub points: Vec<RestorePoint>,
    /// Also those whose node was removed, but none that failed.
    pub restores: Vec<Restore>,
    /// The servers' clock at the lab's start, in microseconds since 1970. It may be a few milliseconds late, but never
    /// early.
    epoch_us: Option<i64>,
}

/// A base backup in the lab's store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    pub name: BackupName,
    /// The node that it was taken from; None for a backup that was taken by hand, whose times are when the lab found
    /// it.
    pub source: Option<NodeName>,
    pub started: Stamp,
    /// No earlier moment can be restored from it.
    pub finished: Stamp,
    pub contents: BackupContents,
    /// Whether the store has it; None until a listing has shown it.
    pub is_listed: Option<bool>,
}

/// A restore point that `restore-point` created.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestorePoint {
    pub name: PointName,
    /// When it was asked for.
    pub at: Stamp,
    pub lsn: Lsn,
}

/// One restore, by the command or by hand.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restore {
    pub node: NodeName,
    /// None while it is unknown.
    pub backup: Option<BackupName>,
    pub by_hand: bool,
    /// Whether `restore` was asked to let it archive its own WAL.
    pub archives: bool,
    /// When the command started, or the lab first saw the copy. Writes acknowledged later are neither left out nor
    /// missing.
    pub started: Stamp,
    /// When it was seen at its target, or promoted at the end of the archive.
    pub finished: Option<Stamp>,
    /// None for all WAL that the archive has.
    pub target: Option<RecoveryTarget>,
    /// The moment that its data shows: its target's time if that is known, else that of the last commit that it
    /// replayed.
    pub restored_to: Option<Stamp>,
    /// The timeline that it recovered along, and where replay ended.
    pub end: Option<(u32, Lsn)>,
    /// The timeline that its promotion began.
    pub promoted_to: Option<u32>,
    /// The tables that replay keeps locked until the promotion.
    pub locked: Vec<String>,
    /// Its writes when they were last counted; None if they could never be read.
    pub writes: Option<RestoredWrites>,
    /// The acknowledged writes at `started`.
    acked: WriteIds,
    /// The start time of the server process whose writes were last counted, in microseconds since 1970.
    counted_start_us: Option<i64>,
}

/// The acknowledged writes, by what a restored copy has of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredWrites {
    pub present: u64,
    /// Absent on purpose: they came after the target.
    pub left_out: u64,
    /// Absent, although they were acknowledged before the target.
    pub missing: u64,
    missing_ids: WriteIds,
}

impl RecoveryLog {
    pub(crate) fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The backups that were not removed, oldest first.
    pub fn available_backups(&self) -> impl DoubleEndedIterator<Item = &Backup> {
        self.backups.iter().filter(|backup| backup.is_listed != Some(false))
    }

    pub fn backup(&self, name: &BackupName) -> Option<&Backup> {
        self.available_backups().find(|backup| backup.name == *name)
    }

    /// The first restore point of this name, which is where recovery stops.
    pub fn point(&self, name: &str) -> Option<&RestorePoint> {
        self.points.iter().find(|point| point.name.as_str() == name)
    }

    /// The first of `b1`, `b2` and so on that no backup has.
    pub fn next_backup_name(&self) -> Option<BackupName> {
        let mut names = (1..=self.backups.len() + 1).filter_map(|n| format!("b{n}").parse().ok());
        names.find(|name| self.backup(name).is_none())
    }

    /// Records the servers' clock at a moment of the lab.
    pub fn set_clock(&mut self, at: Stamp, clock_us: i64) {
        self.epoch_us = Some(clock_us.saturating_sub_unsigned(at.0));
    }

    /// The lab's time at a time of the servers; its start for any earlier one. None before their clock was read.
    fn to_lab_time(&self, clock_us: i64) -> Option<Stamp> {
        let elapsed_us = clock_us.saturating_sub(self.epoch_us?);
        Some(Stamp(u64::try_from(elapsed_us).unwrap_or(0)))
    }

    fn to_server_time(&self, at: Stamp) -> i64 {
        self.epoch_us.unwrap_or(0).saturating_add_unsigned(at.0)
    }
}

/// Follows the store's listing: users add and remove backups in a shell.
pub fn follow_store(model: &mut ModelMut) {
    if model.archive.store.backups.is_empty() && model.recovery.backups.is_empty() {
        return;
    }

    let now = model.shared.now;
    let is_backing_up = model.view().active_commands().any(RestoreCommand::is_backup);
    let stored = &model.group.archive.store.backups;
    let log = &mut model.group.recovery;
    for backup in log.backups.iter_mut().filter(|backup| backup.is_listed != Some(false)) {
        let is_listed = stored.contains_key(backup.name.as_str());
        if is_listed || backup.is_listed.is_some() {
            backup.is_listed = Some(is_listed);
        }
    }

    // A new directory may be that of the running `backup` command, and not one that a user made.
    if is_backing_up {
        return;
    }

    for (name, found) in stored {
        let Ok(name) = name.parse::<BackupName>() else { continue };
        let Some(segment) = found.start else { continue };
        if log.backup(&name).is_none() {
            let start = Segment::start_of(segment.number);
            let contents = BackupContents {
                timeline: segment.timeline,
                start,
                end: start,
                xmin: 0,
                bytes: found.bytes,
            };

            log.backups.push(Backup {
                name,
                source: None,
                started: now,
                finished: now,
                contents,
                is_listed: Some(true),
            });
        }
    }
}

impl Group {
    /// The restore that a node's data came from, if it is a restored copy.
    pub fn restore_of(&self, node: &Node) -> Option<&Restore> {
        self.recovery
            .restores
            .iter()
            .rfind(|restore| node.is_restored && restore.node == node.name)
    }

    /// The writes of a restored copy, when they were last counted.
    pub fn restored_writes(&self, node: &Node) -> Option<&RestoredWrites> {
        self.restore_of(node)?.writes.as_ref()
    }

    /// Whether the node of this name is a restored copy.
    pub fn is_restored_copy(&self, name: &NodeName) -> bool {
        self.node(name).is_some_and(|node| node.is_restored)
    }

    /// The nodes of the cluster itself: all but restored copies.
    pub fn members(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| !node.is_restored)
    }

    pub fn restore_mut(&mut self, name: &NodeName) -> Option<&mut Restore> {
        self.recovery.restores.iter_mut().rfind(|restore| restore.node == *name)
    }
}

//! The WAL archive, base backups and restores in a report: their JSON fields and their sections.

use replab_cluster::archive::restorable::Restorable;
use replab_cluster::restore::{Backup, Restore, RestoredWrites};
use replab_data::Stamp;
use replab_data::archive::segment::Segment;
use replab_data::text::{count_with_noun, format_bytes};
use replab_data::tone::Tone;
use replab_lab::LabModel;
use serde::{Deserialize, Serialize};

use crate::Report;
use crate::sections::{ReportRow, ReportSection, format_seconds, section};

/// The archive at the end of the run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ArchiveReport {
    /// The lab's own `archive_mode`: "off" also if archiving was configured by hand.
    mode: String,
    /// The size of its files, without base backups.
    bytes: u64,
    /// The segments that it has, by timeline.
    ranges: Vec<SegmentRun>,
    /// Those that it lacks, although it has later ones.
    holes: Vec<SegmentRun>,
    /// None if the store has nothing of the primary's history.
    reach: Option<ReachReport>,
    /// The summaries of the problems and warnings that are about the archive.
    warnings: Vec<String>,
}

/// Consecutive segments of one timeline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentRun {
    timeline: u32,
    /// The name of the first.
    first: String,
    segments: u64,
}

/// How far a restore gets; see [`Restorable`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReachReport {
    backup: Option<String>,
    until_ms: Option<u64>,
    first_missing_segment: String,
    ends_at_hole: bool,
    newer_writes: Option<u64>,
    is_exact: bool,
    /// All of it as a sentence.
    description: String,
}

/// A base backup; see [`Backup`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupReport {
    name: String,
    /// The node that it was taken from; none if it was taken by hand.
    node: Option<String>,
    started_ms: u64,
    finished_ms: u64,
    timeline: u32,
    /// Where recovery begins, and from where it is consistent; none if it was taken by hand.
    start_lsn: Option<String>,
    end_lsn: Option<String>,
    bytes: u64,
    /// Whether the store no longer has it.
    removed: bool,
}

/// A restored copy; see [`Restore`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoreReport {
    node: String,
    backup: Option<String>,
    by_hand: bool,
    started_ms: u64,
    finished_ms: Option<u64>,
    /// The setting with its value; none for the end of the archive.
    target: Option<String>,
    restored_to_ms: Option<u64>,
    /// The timeline that it recovered along, and where replay ended.
    timeline: Option<u32>,
    end_lsn: Option<String>,
    /// The timeline that its promotion began.
    promoted_to: Option<u32>,
    writes: Option<RestoredWrites>,
}

/// The milliseconds since the lab was opened.
fn ms(at: Stamp) -> u64 {
    at.0 / 1_000
}

impl ArchiveReport {
    /// None if the lab has no archive.
    pub(super) fn new(model: LabModel) -> Option<Self> {
        if !model.has_archive() {
            return None;
        }

        let store = &model.group.archive.store;
        let ranges = store
            .ranges()
            .map(|(first, last)| (first, last.number - first.number + 1));
        let holes = store.holes().into_iter().map(|hole| (hole.first, hole.count));
        let findings = model.findings().into_iter();
        let findings = findings.filter(|finding| finding.symptom.is_about_archive());
        Some(Self {
            mode: model.archive.mode.word().to_owned(),
            bytes: store.wal_bytes,
            ranges: ranges.map(segment_run).collect(),
            holes: holes.map(segment_run).collect(),
            reach: model.restorable().as_ref().map(reach_report),
            warnings: findings.map(|finding| finding.summary()).collect(),
        })
    }
}

fn segment_run((first, segments): (Segment, u64)) -> SegmentRun {
    SegmentRun {
        timeline: first.timeline,
        first: first.to_string(),
        segments,
    }
}

fn reach_report(found: &Restorable) -> ReachReport {
    ReachReport {
        backup: found.backup.clone(),
        until_ms: found.until.map(ms),
        first_missing_segment: found.end.to_string(),
        ends_at_hole: found.ends_at_hole,
        newer_writes: found.newer_writes,
        is_exact: found.is_exact,
        description: found.describe(),
    }
}

pub(super) fn backup_report(backup: &Backup) -> BackupReport {
    let contents = &backup.contents;
    let is_known = backup.source.is_some();
    BackupReport {
        name: backup.name.to_string(),
        node: backup.source.as_ref().map(ToString::to_string),
        started_ms: ms(backup.started),
        finished_ms: ms(backup.finished),
        timeline: contents.timeline,
        start_lsn: is_known.then(|| contents.start.to_string()),
        end_lsn: is_known.then(|| contents.end.to_string()),
        bytes: contents.bytes,
        removed: backup.is_listed == Some(false),
    }
}

pub(super) fn restore_report(restore: &Restore) -> RestoreReport {
    RestoreReport {
        node: restore.node.to_string(),
        backup: restore.backup.as_ref().map(ToString::to_string),
        by_hand: restore.by_hand,
        started_ms: ms(restore.started),
        finished_ms: restore.finished.map(ms),
        target: restore.target.as_ref().map(ToString::to_string),
        restored_to_ms: restore.restored_to.map(ms),
        timeline: restore.end.map(|(timeline, _)| timeline),
        end_lsn: restore.end.map(|(_, lsn)| lsn.to_string()),
        promoted_to: restore.promoted_to,
        writes: restore.writes.clone(),
    }
}

/// A sentence for each restored copy that lacks writes which it should have. The verdict is about the cluster, and
/// doesn't count them.
pub(super) fn findings(report: &Report) -> impl Iterator<Item = String> {
    report.restores.iter().filter_map(|restore| {
        let missing = restore.writes.as_ref()?.missing;
        if missing == 0 {
            return None;
        }

        Some(format!(
            "the restored copy {} was missing {}",
            restore.node,
            count_with_noun(missing, "acknowledged write")
        ))
    })
}

pub(super) fn sections(report: &Report) -> [ReportSection; 3] {
    let backups = ["Backup", "From", "Finished at", "Timeline", "Consistent at", "Size"];
    let restores = [
        "Node",
        "At",
        "Backup",
        "Target",
        "Restored to",
        "Timeline",
        "Present",
        "Left out",
        "Missing",
    ];

    [
        section(
            "The WAL archive",
            &["", ""],
            report.archive.iter().flat_map(archive_rows),
        ),
        section("Base backups", &backups, report.backups.iter().map(backup_row)),
        section(
            "Restored copies, and their acknowledged writes",
            &restores,
            report.restores.iter().map(restore_row),
        ),
    ]
}

fn archive_rows(archive: &ArchiveReport) -> Vec<ReportRow> {
    let row = |tone: Tone, name: &str, value: &str| ReportRow::new(tone, [name, value]);
    let describe_run = |run: &SegmentRun| format!("{} from {}", count_with_noun(run.segments, "segment"), run.first);

    let mut rows = Vec::new();
    if let Some(reach) = &archive.reach {
        let tone = if reach.ends_at_hole { Tone::Bad } else { Tone::Plain };
        rows.push(row(tone, "Reach", &reach.description));
    }
    for warning in &archive.warnings {
        rows.push(row(Tone::Warn, "Warning", warning));
    }

    for range in &archive.ranges {
        rows.push(row(
            Tone::Plain,
            &format!("Timeline {}", range.timeline),
            &describe_run(range),
        ));
    }
    for hole in &archive.holes {
        rows.push(row(Tone::Bad, "Hole", &describe_run(hole)));
    }

    rows.push(row(Tone::Plain, "Size", &format_bytes(archive.bytes)));
    rows
}

fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or("–".to_owned(), |value| value.to_string())
}

fn backup_row(backup: &BackupReport) -> ReportRow {
    let cells = [
        backup.name.clone(),
        backup.node.clone().unwrap_or_else(|| "by hand".to_owned()),
        format_seconds(backup.finished_ms),
        backup.timeline.to_string(),
        or_dash(backup.end_lsn.as_ref()),
        if backup.removed {
            "removed".to_owned()
        } else {
            format_bytes(backup.bytes)
        },
    ];
    ReportRow::new(Tone::Plain, cells)
}

fn restore_row(restore: &RestoreReport) -> ReportRow {
    let writes = restore.writes.as_ref();
    let tone = match writes {
        None => Tone::Warn,
        Some(writes) if writes.missing > 0 => Tone::Bad,
        Some(_) => Tone::Plain,
    };

    let cells = [
        restore.node.clone(),
        format_seconds(restore.started_ms),
        or_dash(restore.backup.as_ref()),
        restore.target.clone().unwrap_or_else(|| "latest".to_owned()),
        or_dash(restore.restored_to_ms.map(format_seconds)),
        or_dash(restore.timeline),
        or_dash(writes.map(|writes| writes.present)),
        or_dash(writes.map(|writes| writes.left_out)),
        or_dash(writes.map(|writes| writes.missing)),
    ];
    ReportRow::new(tone, cells)
}

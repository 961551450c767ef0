//! The archive on the timeline.

use insta::assert_snapshot;
use replab_cluster::incident::archive::ArchiveLanes;
use replab_cluster::incident::lanes::LaneState;
use replab_data::Lsn;
use replab_data::archive::listing::{StoreListing, StoredBackup};
use replab_data::archive::segment::Segment;
use replab_data::nodes::recovery::RecoveryTarget;
use replab_data::nodes::sample::{Observation, Role, Sample};
use replab_data::nodes::setup::{DataCopy, Setup};
use replab_data::outcome::OpOutput;
use replab_data::restore::{BackupContents, CopyReading, RestoreOutput};
use replab_data::work::write_ids::WriteIds;
use replab_lab::Lab;
use replab_lab::messages::Msg;
use replab_report::{Report, ReportFormat};
use replab_ui::view::Panel;

use super::story::{Story, failover};
use super::{at_panel, both, zoomed};
use crate::support::simulated::{name, sample};
use crate::ui::screens::picture;

/// The servers' clock at the lab's start.
const EPOCH_US: i64 = 1_000_000_000_000_000;

/// A story in which the primary fills a segment every 1.6 s, and has the backup b1 from segment 1.
struct Archived {
    story: Story,
    store: StoreListing,
}

impl Archived {
    fn new() -> Self {
        let mut lab = Self {
            story: Story::new(1),
            store: StoreListing::default(),
        };
        lab.story.bytes_per_write = 32 * 1_024;
        lab.archive(1, 0..=0).story.run(2);
        let start = Segment::start_of(1);
        let contents = BackupContents {
            timeline: 1,
            start,
            end: start,
            xmin: 0,
            bytes: 1,
        };
        lab.story.lab.command("backup");
        lab.complete(RestoreOutput::BackedUp {
            contents,
            clock_us: lab.clock_us(),
        });
        let stored = StoredBackup {
            bytes: 1,
            start: Some(Segment { timeline: 1, number: 1 }),
        };
        lab.store.backups.insert("b1".into(), stored);
        lab
    }

    fn clock_us(&self) -> i64 {
        EPOCH_US + self.story.lab.at.cast_signed()
    }

    fn complete(&mut self, output: RestoreOutput) {
        let last = self.story.lab.model.shared.next_op - 1;
        self.story.lab.done(last, Ok(OpOutput::Restore(Box::new(output))));
    }

    fn archive(&mut self, timeline: u32, numbers: std::ops::RangeInclusive<u64>) -> &mut Self {
        for number in numbers {
            self.store.add_segment(Segment { timeline, number });
        }
        self.story
            .lab
            .msg(Msg::Observed(Observation::Store(Box::new(self.store.clone()))));
        self
    }

    /// Restores r with so many writes: up to a target, or to the end of the archive.
    fn restore(&mut self, writes: u64, has_target: bool) -> &mut Self {
        self.story.lab.command("restore r");
        let reading = CopyReading {
            unreadable_databases: Vec::new(),
            chosen_drop: None,
            clock_us: self.clock_us(),
            reached_us: Some(EPOCH_US + (writes * 50_000).cast_signed()),
            end: Some((1, Lsn(writes * 32 * 1_024))),
            locked: Vec::new(),
            rows: Ok(WriteIds::from([(1, [(1, writes)].into_iter().collect())])),
        };
        self.story.run(1);
        let target = RecoveryTarget {
            setting: "recovery_target_lsn".into(),
            value: "0/32".into(),
            action: "pause".into(),
        };

        let copy = Some(DataCopy {
            rewound: false,
            started: "noon 0/100000".into(),
        });
        let setup = Setup {
            is_restored: true,
            copy,
            recovery_target: has_target.then_some(target),
            ..Setup::default()
        };

        let (role, timeline) = if has_target {
            (Role::Standby, 1)
        } else {
            (Role::Primary, 2)
        };

        let seen = Sample {
            setup: Some(setup),
            replay_paused: has_target,
            timeline,
            ..sample(role, 500)
        };
        self.story.lab.observe("r", seen.clone());
        self.complete(RestoreOutput::Restored {
            backup: name("b1"),
            reading,
        });
        for _ in 0..3 {
            self.story.run(1).lab.observe("r", seen.clone());
        }
        self
    }

    fn model(&self) -> &Lab {
        &self.story.lab.model
    }

    /// The states that a diagram of so many columns shows in a lane.
    fn states(&self, lane: &str, columns: usize) -> Vec<LaneState> {
        let model = self.model().first_group();
        let log = &self.model().groups[0].incidents;
        let lanes = ArchiveLanes::new(model.state(), log);
        let diagram = log.diagram_with_archive(&lanes, log.incidents.last(), None, columns, 9);
        let row = diagram.rows.iter().find(|row| row.owner.name() == lane).unwrap();
        row.bars.iter().map(|bar| bar.span.state).collect()
    }
}

/// Segments 4 and 5 are lost with the primary, and the restore ends before them.
fn hole_after_failover() -> Archived {
    let mut lab = Archived::new();
    lab.story.run(8).command("kill p").run(1).promote("s1").run(6);
    lab.store.timelines.entry(2).or_default().history = vec![(1, Lsn(201 * 32 * 1_024))];
    lab.archive(1, 1..=3).archive(2, 6..=8).restore(127, false);
    lab
}

#[test]
fn restored_copy_shows_its_backup_its_target_and_what_was_left_out() {
    let mut lab = Archived::new();
    lab.story.run(12);
    lab.archive(1, 1..=7).restore(160, true);
    assert_eq!(
        lab.states("archive", 400),
        [LaneState::Archived, LaneState::NotArchived]
    );
    assert_eq!(lab.states("r", 400)[..2], [LaneState::Replayed, LaneState::LeftOut]);
    both("archive_target", lab.model(), &at_panel(Panel::Timeline));
}

#[test]
fn hole_is_shown_with_the_writes_that_a_restore_lacks() {
    use LaneState::{Archived, Hole, NotArchived};
    let lab = hole_after_failover();
    for columns in [12, 34, 400] {
        assert_eq!(
            lab.states("archive", columns),
            [Archived, Hole, Archived, NotArchived],
            "{columns}"
        );
    }

    both("archive_hole", lab.model(), &at_panel(Panel::Timeline));
    let page = ReportFormat::Html.render(&Report::from_lab(lab.model()), lab.model());
    for part in [
        "Backups and the archive: restorable up to 00:06",
        "base backup b1",
        "hole: 2 segments",
    ] {
        assert!(page.contains(part), "{part}");
    }
}

#[test]
fn report_has_the_archive_the_backups_and_the_restores() {
    let lab = hole_after_failover();
    let report = Report::from_lab(lab.model());
    assert_eq!(
        serde_json::from_str::<Report>(&report.json()).unwrap().restores,
        report.restores
    );
    let json: serde_json::Value = serde_json::from_str(&report.json()).unwrap();
    let fields = serde_json::json!([json["archive"], json["backups"], json["restores"]]);
    assert_snapshot!("archive_report_json", serde_json::to_string_pretty(&fields).unwrap());
    let text = ReportFormat::Markdown.render(&report, lab.model());
    assert!(text.contains("the restored copy r was missing "), "{text}");
    let from = text.find("## The WAL archive").unwrap();
    let to = text.find("## What happened").unwrap();
    assert_snapshot!("archive_report_markdown", text[from..to].to_owned());
}

#[test]
fn timeline_of_another_history_has_its_own_lane() {
    let mut lab = Archived::new();
    lab.story.run(12);
    lab.store.timelines.entry(2).or_default().history = vec![(1, Lsn(5 << 20))];
    lab.archive(1, 1..=7).archive(2, 5..=5);
    lab.story.lab.observe(
        "p",
        Sample {
            setup: Some(Setup::default()),
            ..sample(Role::Primary, 281 * 32 * 1_024)
        },
    );
    assert_snapshot!("archive_foreign", zoomed(lab.model(), Panel::Timeline, (80, 18)));
}

#[test]
fn fresh_incident_keeps_the_axis_long_after_a_backup() {
    let mut lab = Archived::new();
    lab.archive(1, 1..=1)
        .story
        .run(90)
        .command("kill p")
        .run(2)
        .promote("s1")
        .run(2);
    let drawn = picture(lab.model(), &at_panel(Panel::Timeline), (80, 24));
    assert!(
        drawn.contains("b1, from 00:02") && drawn.contains("RTO 2.0 s"),
        "{drawn}"
    );
}

#[test]
fn lab_without_an_archive_has_no_such_lanes() {
    let lab = failover(2, false).lab.model;
    assert_eq!(
        ArchiveLanes::new(lab.first_group().state(), &lab.groups[0].incidents),
        ArchiveLanes::default()
    );
    let json = Report::from_lab(&lab).json();
    assert!(
        ["archive", "backups", "restores"]
            .iter()
            .all(|field| !json.contains(&format!("\"{field}\""))),
        "{json}"
    );
}

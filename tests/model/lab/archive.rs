//! The archive, from samples and listings alone: holes, how far a restore gets, warnings, faults and the size limit.

use insta::assert_snapshot;
use replab_cluster::incident::lanes::LaneState;
use replab_cluster::symptom::Symptom;
use replab_data::action::ArchiveAction;
use replab_data::archive::listing::{StoreListing, StoredBackup};
use replab_data::archive::segment::{SEGMENT_BYTES as MB, Segment};
use replab_data::archive::{ArchiveMode, ArchiverSample, CommandKind};
use replab_data::nodes::setup::{Peer, Setup, Source};
use replab_data::tone::Tone;
use replab_lesson::condition::Condition;
use replab_pg::archive::{archive_command, command_kind};

use super::*;
use crate::support::journal::{HasJournal as _, finding, refusal_of};
use crate::support::simulated::journals;
use crate::ui::screens::{picture, view};

fn archiver(command: CommandKind, waiting: u64, is_failing: bool) -> ArchiverSample {
    let failing_file = is_failing.then(|| "000000010000000000000005".to_owned());
    let mode = ArchiveMode::On;
    let waiting_bytes = waiting * MB;
    ArchiverSample {
        mode,
        command,
        waiting,
        waiting_bytes,
        failing_file,
        ..ArchiverSample::default()
    }
}

/// Ranges of segments as (timeline, first, last), and each later timeline's fork from the one before it.
fn listing(ranges: &[(u32, u64, u64)], forks: &[u64]) -> StoreListing {
    let mut listing = StoreListing::default();
    for &(timeline, first, last) in ranges {
        (first..=last).for_each(|number| listing.add_segment(Segment { timeline, number }));
    }

    let mut history = Vec::new();
    for (parent, fork) in (1_u32..).zip(forks) {
        history.push((parent, Lsn(*fork)));
        listing
            .timelines
            .entry(parent + 1)
            .or_default()
            .history
            .clone_from(&history);
    }

    listing.wal_bytes = listing.segment_count() * MB;
    listing
}

fn with_backup(mut listing: StoreListing, name: &str, timeline: u32, number: u64) -> StoreListing {
    listing.backups.insert(
        name.into(),
        StoredBackup {
            bytes: 24 * MB,
            start: Some(Segment { timeline, number }),
        },
    );
    listing
}

impl Lab {
    fn list_store(&mut self, listing: StoreListing) -> Vec<Effect> {
        self.msg(Msg::Observed(Observation::Store(Box::new(listing))))
    }

    fn observe_archiver(&mut self, wal: u64, archiver: ArchiverSample) {
        let sample = primary("", &[("s1", "async", wal), ("s2", "async", wal)], 0);
        self.observe(
            "p",
            Sample {
                wal: Lsn(wal),
                setup: Some(Setup::default()),
                archiver: Some(archiver),
                ..sample
            },
        );
    }

    fn acknowledge_more(&mut self, count: u64) {
        let first = self.model.first_group().ledger.counts().tried + 1;
        let range = IdRange {
            client: 1,
            first,
            last: first + count - 1,
        };
        self.msg(Msg::Tried(vec![range]));
        self.msg(Msg::Wrote(vec![(range, Ack::Acked)]));
    }

    #[track_caller]
    fn assert_archive(&self, condition: &str) {
        let (holds, value) = condition
            .parse::<Condition>()
            .unwrap()
            .holds_with_value(self.model.first_group().state());
        assert!(holds, "{condition}, but it is {value:?}");
    }

    fn archive_reach(&self) -> String {
        self.model
            .first_group()
            .restorable()
            .map_or_else(|| "nothing".to_owned(), |found| found.describe())
    }

    fn header_text(&self) -> String {
        picture(&self.model, &view(), (80, 24))
            .lines()
            .take(3)
            .collect::<Vec<_>>()
            .join("\n")
    }
}

#[test]
fn segment_names_round_trip() {
    for name in ["000000010000000000000001", "0000000A0000000200000FFF"] {
        assert_eq!(
            name.parse::<Segment>().map(|segment| segment.to_string()).as_deref(),
            Ok(name)
        );
    }

    assert_eq!(
        "000000010000000100000000"
            .parse::<Segment>()
            .map(|s| Segment::start_of(s.number)),
        Ok(Lsn(1 << 32))
    );

    for name in [
        "",
        "00000002.history",
        "000000010000000000001000",
        "+00000010000000000000001",
        "ääääääääääää",
    ] {
        assert!(name.parse::<Segment>().is_err(), "{name}");
    }
}

#[test]
fn lab_commands_are_recognised_with_any_path() {
    for store in ["/replab/store", "/home/it's 100% é/wal"] {
        assert_eq!(command_kind(&archive_command(store, false)), CommandKind::Lab);
        assert_eq!(command_kind(&archive_command(store, true)), CommandKind::Broken);
    }
    assert_eq!(command_kind("cp %p /replab/store/wal/%f"), CommandKind::Other);
}

#[test]
fn holes_follow_each_history() {
    let fork = 7 * MB + 500;
    for (why, store, expected) in [
        ("complete", listing(&[(1, 3, 9)], &[]), vec![]),
        (
            "within a timeline",
            listing(&[(1, 3, 4), (1, 7, 9)], &[]),
            vec![(1, 5, 2)],
        ),
        (
            "the fork's segment belongs to the child",
            listing(&[(1, 3, 6), (2, 7, 9)], &[fork]),
            vec![],
        ),
        (
            "the old primary had a backlog",
            listing(&[(1, 3, 4)], &[fork]),
            vec![(1, 5, 2)],
        ),
        (
            "the child's first segment",
            listing(&[(1, 3, 6), (2, 8, 9)], &[fork]),
            vec![(2, 7, 1)],
        ),
        (
            "the old primary went on",
            listing(&[(1, 3, 12), (2, 7, 7)], &[fork]),
            vec![],
        ),
        ("archiving began on the child", listing(&[(2, 9, 10)], &[fork]), vec![]),
        (
            "nothing of a timeline between",
            listing(&[(1, 3, 6), (3, 9, 9)], &[fork, 9 * MB]),
            vec![(2, 7, 2)],
        ),
    ] {
        let holes: Vec<_> = store
            .holes()
            .iter()
            .map(|h| (h.first.timeline, h.first.number, h.count))
            .collect();
        assert_eq!(holes, expected, "{why}");
    }
}

/// Ten writes in each of the segments 3 to 8, one segment a second. Each is ended while no client writes.
fn lab_with_six_segments() -> Lab {
    let mut lab = Lab::with(None);
    for number in 3..=8 {
        lab.observe_archiver(number * MB, archiver(CommandKind::Lab, 0, false));
        lab.acknowledge_more(10);
        lab.wait_ms(1_000);
        lab.observe_archiver(number * MB + 2_000, archiver(CommandKind::Lab, 0, false));
    }
    lab
}

#[test]
fn restore_reaches_the_first_missing_segment_after_the_newest_backup() {
    let gap = || listing(&[(1, 3, 4), (1, 6, 7)], &[]);
    for (store, expected) in [
        (StoreListing::default(), "nothing"),
        (
            listing(&[(1, 3, 7)], &[]),
            "no base backup yet, but archived up to 00:05; 10 acknowledged writes are newer",
        ),
        (
            with_backup(gap(), "a", 1, 3),
            "restorable up to 00:02, where the archive has a hole; 40 acknowledged writes are newer",
        ),
        (
            with_backup(with_backup(gap(), "a", 1, 3), "b", 1, 6),
            "restorable up to 00:05; 10 acknowledged writes are newer",
        ),
        (
            with_backup(gap(), "early", 1, 1),
            "restorable up to 0/100000, where the archive has a hole; the number of newer acknowledged writes is unknown",
        ),
    ] {
        let mut lab = lab_with_six_segments();
        lab.list_store(store);
        assert_eq!(lab.archive_reach(), expected);
    }
}

/// Against a list of every write's LSN. The estimate may be wrong only by writes between the two samples around a
/// segment's start.
#[test]
fn newer_writes_are_estimated_within_one_sample() {
    let mut errors = Vec::new();
    for seed in 1..=20_u64 {
        let mut state = seed;
        let mut below = |limit: u64| {
            state = state
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (state >> 33) % limit
        };
        let mut lab = Lab::with(None);
        let mut wal = 3 * MB;
        let mut commits = Vec::new();
        lab.observe_archiver(wal, archiver(CommandKind::Lab, 0, false));

        for turn in 0..60 {
            for _ in 0..40 {
                wal += 3_000 + below(300);
                commits.push(wal);
                // pg_switch_wal(), or archive_timeout.
                if turn > 0 && below(200) == 0 {
                    wal = wal.next_multiple_of(MB);
                }
            }

            lab.acknowledge_more(40);
            lab.observe_archiver(wal, archiver(CommandKind::Lab, 0, false));
        }

        for last in 3..wal / MB {
            lab.list_store(listing(&[(1, 3, last)], &[]));
            let newer = commits.iter().filter(|end| **end > (last + 1) * MB).count() as u64;
            let off = lab.model.first_group().unarchived_writes().unwrap().abs_diff(newer);
            assert!(off < 40, "seed {seed}, segment {last}: {off} off");
            errors.push(off);
        }
    }

    // It is far off only where two segments were ended between two samples.
    let close = errors.iter().filter(|off| **off <= 2).count();
    assert!(close * 10 > errors.len() * 9, "{errors:?}");
}

#[test]
fn failing_archiver_of_the_user_is_a_problem() {
    let mut lab = Lab::with(None);
    lab.observe_archiver(5 * MB, archiver(CommandKind::Other, 0, false));
    assert!(lab.header_text().contains("✔ OK"));
    for waiting in [1, 2, 3, 40] {
        lab.observe_archiver(6 * MB, archiver(CommandKind::Other, waiting, true));
        lab.settle();
    }

    assert_eq!(lab.count(&finding("p", Symptom::NotArchiving)), 1);
    let header = lab.header_text();
    assert!(
        header.contains("▲ PROBLEM: p isn't archiving: pg_wal +40 MB") && !header.contains("✔ OK"),
        "{header}"
    );
    lab.assert_archive("archiver(p) = failing");
    lab.assert_archive("archive_waiting(p) = 40");
    assert_eq!(
        lab.model.first_group().unarchived_writes(),
        None,
        "its archive is elsewhere"
    );
    lab.command("archive fail");
    assert_eq!(lab.last_kind(), refusal_of("archive fail"));
    lab.observe_archiver(6 * MB, archiver(CommandKind::Other, 0, false));
    lab.settle();
    assert!(lab.has(finding("p", Symptom::NotArchiving), Tone::Good));
    assert_eq!(lab.model.status().nodes[0].findings().count(), 0);
    assert!(lab.model.status().healthy);
    assert_snapshot!(journals());
}

/// An empty command, or one that isn't found, leaves no trace in `pg_stat_archiver`.
#[test]
fn archiver_without_progress_is_stalled() {
    for (progress, state) in [(0, "stalled"), (1, "working")] {
        let mut lab = Lab::with(None);
        for second in 0..8 {
            lab.wait_ms(1_000);
            let archived = second * progress;
            lab.observe_archiver(
                5 * MB,
                ArchiverSample {
                    archived,
                    ..archiver(CommandKind::Other, 2, false)
                },
            );
        }

        lab.settle();
        lab.assert_archive(&format!("archiver(p) = {state}"));
        assert_eq!(lab.has(finding("p", Symptom::NotArchiving), Tone::Warn), progress == 0);
    }
    assert_snapshot!(journals());
}

#[test]
fn segments_from_before_archiving_began_make_no_hole() {
    let mut lab = Lab::with(None);
    lab.observe_archiver(20 * MB, archiver(CommandKind::Lab, 0, false));
    lab.list_store(listing(&[(1, 12, 14)], &[]));
    lab.list_store(listing(&[(1, 7, 8), (1, 12, 14)], &[]));
    lab.settle();
    assert_eq!(lab.count(&finding("p", Symptom::CannotRestore)), 0);
    lab.list_store(listing(&[(1, 7, 11), (1, 13, 14)], &[]));
    lab.settle();
    assert_eq!(lab.count(&finding("p", Symptom::CannotRestore)), 1);
}

#[test]
fn heal_ends_archive_faults_but_leaves_other_holes() {
    let mut lab = Lab::with(None);
    lab.observe_archiver(12 * MB, archiver(CommandKind::Broken, 0, false));
    let lost = Segment { timeline: 1, number: 5 };
    lab.list_store(StoreListing {
        lost: vec![lost],
        ..listing(&[(1, 3, 4), (1, 6, 7), (1, 10, 11)], &[])
    });
    lab.assert_archive("faults = 2");
    lab.assert_archive("archive_holes = 3");
    lab.settle();
    assert_eq!(lab.count_findings("p"), 0, "a restore ends at the injected fault");
    let action = |effect: Effect| {
        if let Effect::Run(_, Action::Archive(action)) = effect {
            Some(action)
        } else {
            None
        }
    };
    let actions: Vec<_> = lab.command("heal").into_iter().filter_map(action).collect();
    assert_eq!(
        actions,
        [ArchiveAction::SetBroken(name("p"), false), ArchiveAction::PutBack(lost)]
    );
    assert_snapshot!(journals());
}

#[test]
fn newer_timeline_than_the_primarys_is_a_problem() {
    let mut lab = lab_with_six_segments();
    lab.list_store(with_backup(listing(&[(1, 3, 7), (2, 5, 6)], &[5 * MB + 99]), "a", 1, 3));
    lab.settle();
    assert!(lab.has(finding("p", Symptom::CannotRestore), Tone::Bad));
    assert_eq!(lab.model.status().nodes[0].problems[0].cause.word(), "foreign-timeline");

    assert_eq!(
        lab.archive_reach(),
        "restorable up to 00:05; 10 acknowledged writes are newer"
    );
    assert_snapshot!(journals());
}

#[test]
fn store_is_full_at_its_limit_and_below_the_disk_floor() {
    let mut lab = Lab::with(None);
    lab.observe_archiver(
        12 * MB,
        ArchiverSample {
            has_timeout: true,
            ..archiver(CommandKind::Lab, 0, false)
        },
    );
    lab.command("archive limit 8MB");
    assert!(
        !lab.list_store(listing(&[(1, 1, 7)], &[]))
            .contains(&Effect::StoreFull(true))
    );
    let effects = lab.list_store(listing(&[(1, 1, 8)], &[]));
    assert!(
        effects.contains(&Effect::StoreFull(true)) && effects.contains(&Effect::Heartbeat(None)),
        "{effects:?}"
    );
    assert!(lab.header_text().contains("the archive is full"));
    lab.settle();
    lab.command("archive limit 1GB");
    assert!(lab.msg(Msg::Tick).contains(&Effect::StoreFull(false)));
    lab.settle();
    lab.msg(Msg::Observed(Observation::Disk(Some(MB))));
    assert!(lab.msg(Msg::Tick).contains(&Effect::StoreFull(true)));
    lab.settle();
    assert_eq!(
        lab.tones(&finding("p", Symptom::ArchiveFull)),
        [Tone::Warn, Tone::Good, Tone::Warn]
    );
    assert_snapshot!(journals());
}

#[test]
fn standby_shows_that_its_wal_comes_from_the_archive() {
    let mut lab = Lab::with(None);
    let fetching = |wal: u64| {
        let peer = Peer {
            is_direct: false,
            address: "relay:1".into(),
            node: Some(name("p")),
        };
        let source = Some(Source {
            user: None,
            peer,
            application_name: "s1".into(),
            slot: None,
        });

        let setup = Some(Setup {
            source,
            has_restore_command: true,
            ..Setup::default()
        });

        Sample {
            setup,
            receiver: None,
            ..standby(wal)
        }
    };
    lab.assert_archive("wal_source(s1) = stream");
    lab.observe(
        "p",
        Sample {
            wal: Lsn(9 * MB),
            ..primary("", &[("s2", "async", 9 * MB)], 0)
        },
    );
    lab.observe("s1", fetching(4 * MB));
    lab.list_store(listing(&[(1, 3, 5), (1, 7, 8)], &[]));
    lab.assert_archive("wal_source(s1) = none");
    let line = LogLine::new("LOG", "restored log file \"000000010000000000000004\" from archive");
    lab.msg(Msg::Observed(Observation::Node(
        name("s1"),
        NodeObservation::Log(vec![line.clone(), line]),
    )));
    lab.assert_archive("wal_source(s1) = archive");
    lab.assert_archive("fetched_segments(s1) = 1");
    lab.wait_ms(2_000);
    let drawn = picture(&lab.model, &view(), (80, 24));
    assert!(
        drawn.contains("┄ from archive") && !drawn.contains("disconnected"),
        "{drawn}"
    );
    let lanes = &lab.model.groups[0].incidents.lanes;
    assert!(lanes.iter().any(|lane| lane.state() == LaneState::FromArchive));

    // It has come to the hole.
    lab.observe("s1", fetching(6 * MB - 100));
    lab.assert_archive("wal_source(s1) = none");
}

#[test]
fn check_knows_when_a_lesson_has_an_archive() {
    let error_of = |cluster: &str, commands: &[&str]| {
        let steps: Vec<String> = commands
            .iter()
            .map(|command| format!("[[step]]\ndo = \"{command}\"\n"))
            .collect();
        let text = format!(
            "title = \"t\"\nsummary = \"s\"\n[cluster]\n{cluster}\n{}",
            steps.concat()
        );
        replab_scenario::parse("test", &text)
            .err()
            .map_or_default(|why| why.to_string())
    };

    let faults = [
        "archive fail",
        "archive switch",
        "archive lose",
        "archive fetch s1",
        "heal",
    ];
    assert_eq!(error_of("archive = \"always\"", &faults), "");
    assert_eq!(error_of("", &["archive on", "restart p", "archive switch"]), "");
    let groups = "archive = \"on\"\nnode = [{ name = \"a\", group = \"a\" }, { name = \"b\", group = \"b\" }]";

    for (cluster, command, expected) in [
        ("", "archive switch", "archiving is off"),
        ("archive = \"on\"", "archive fetch p", "p is a primary"),
        (
            "archive = \"on\"",
            "set archive_command 'true'",
            "can't be set by a lesson",
        ),
        (
            "archive = \"on\"",
            "file s1 postgresql.conf restore_command = 'true'",
            "can't be set by a lesson",
        ),
        (groups, "verify", "several primaries has no archive"),
    ] {
        let error = error_of(cluster, &[command]);
        assert!(error.contains(expected), "{command}: {error}");
    }
}

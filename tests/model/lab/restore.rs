//! Restores: their targets, the choice of the backup, the counts, and that a restored copy is no member of the cluster.

use insta::assert_snapshot;
use replab_cluster::command::Command;
use replab_cluster::journal::EntryKind;
use replab_data::nodes::recovery::RecoveryTarget;
use replab_data::nodes::setup::{DataCopy, Setup};
use replab_data::restore::{BackupContents, CopyReading, RestoreAction, RestoreOutput};
use replab_data::tone::Tone;
use replab_data::work::write_ids::WriteIds;

use super::*;
use crate::support::journal::{HasJournal as _, failure_of, refusal_of, result_of};
use crate::support::simulated::{journals, sample};
use crate::ui::screens::{picture, view};

/// The servers' clock at the lab's start: 2001-09-09 01:46:40 GMT.
const EPOCH_US: i64 = 1_000_000_000_000_000;

impl Lab {
    fn clock_us(&self) -> i64 {
        EPOCH_US + self.at.cast_signed()
    }

    /// A backup that ends at this position and this transaction id.
    fn back_up(&mut self, end: u64) {
        self.command("backup");
        let contents = BackupContents {
            timeline: 1,
            start: Lsn(end - 1),
            end: Lsn(end),
            xmin: end,
            bytes: 1,
        };

        self.complete_last(OpOutput::Restore(Box::new(RestoreOutput::BackedUp {
            contents,
            clock_us: self.clock_us(),
        })));
    }

    fn ack(&mut self, client: u32, first: u64, last: u64) {
        let range = IdRange { client, first, last };
        self.msg(Msg::Tried(vec![range]));
        self.msg(Msg::Wrote(vec![(range, Ack::Acked)]));
        self.wait_ms(1_000);
    }
}

/// A restored copy: paused at a target, or promoted without one.
fn copy(has_target: bool) -> Sample {
    let target = RecoveryTarget {
        setting: "recovery_target_lsn".into(),
        value: "0/32".into(),
        action: "pause".into(),
    };

    let copy = Some(DataCopy {
        rewound: false,
        started: "noon 0/31".into(),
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

    Sample {
        setup: Some(setup),
        replay_paused: has_target,
        timeline,
        ..sample(role, 500)
    }
}

fn reading(clock_us: i64, reached_us: i64, rows: &[(u32, u64, u64)]) -> CopyReading {
    let mut ids = WriteIds::new();
    for (client, first, last) in rows {
        ids.entry(*client).or_default().insert(*first, *last);
    }

    CopyReading {
        unreadable_databases: Vec::new(),
        chosen_drop: None,
        clock_us,
        reached_us: Some(reached_us),
        end: Some((1, Lsn(500))),
        locked: Vec::new(),
        rows: Ok(ids),
    }
}

#[test]
fn targets_are_read_as_people_write_them() {
    for (text, canonical) in [
        ("", "to latest"),
        ("to 1min 30s ago", "to 90s ago"),
        ("to 2 minutes ago", "to 2min ago"),
        ("to 48h ago", "to 48h ago"),
        ("to 0:41", "to 00:41"),
        ("to 1:02:03.50", "to 1:02:03.5"),
        ("to 2026-01-02 03:04:05.678 GMT", "to 2026-01-02 03:04:05.678+00"),
        ("to '2026-01-02 03:04:05+02'", "to 2026-01-02 01:04:05+00"),
        (
            "to 2026-01-02T03:04Z timeline 2",
            "to 2026-01-02 03:04:00+00 timeline 2",
        ),
        ("to 0/3000a28", "to 0/3000A28"),
        ("to point deploy", "to deploy"),
        ("from b1 before xid 745", "from b1 to before 745"),
        ("archive on timeline latest to before drop", "to before drop archive on"),
    ] {
        let command: Command = format!("restore r {text}")
            .parse()
            .unwrap_or_else(|why| panic!("{text}: {why}"));
        assert_eq!(command.to_string(), format!("restore r {canonical}"));
        assert_eq!(command.to_string().parse::<Command>(), Ok(command));
    }
    for text in [
        "to",
        "to ago",
        "to -5s ago",
        "to 00:61",
        "to 745",
        "before 2",
        "to a to b",
        "timeline 0",
        "to it's",
        "from",
        "now",
    ] {
        assert!(format!("restore r {text}").parse::<Command>().is_err(), "{text}");
    }
}

#[test]
fn newest_backup_before_the_target_is_chosen() {
    for (arguments, expected) in [
        ("", "b2 latest"),
        ("to 00:15", "b1 2001-09-09 01:46:55+00"),
        ("to 00:25", "b2 2001-09-09 01:47:05+00"),
        ("to 2001-09-09 01:46:55", "b1 2001-09-09 01:46:55+00"),
        ("to 0/C7", "b1 0/C7"),
        ("to 0/C8", "b2 0/C8"),
        ("before 199", "b1 before 199"),
        ("to unknown", "b1 unknown"),
        ("to 25s ago", "refused"),
        ("from b2 to 00:15", "refused"),
        ("to 00:31", "refused"),
        ("from b3", "refused"),
    ] {
        let mut lab = Lab::with(None);
        for end in [100, 200] {
            lab.wait_ms(10_000);
            lab.back_up(end);
        }

        lab.wait_ms(10_000);
        let planned = lab
            .command(&format!("restore r {arguments}"))
            .into_iter()
            .find_map(|effect| match effect {
                Effect::Run(_, Action::Restore(RestoreAction::Restore(plan))) => Some(plan),
                _ => None,
            });
        assert_eq!(lab.model.first_group().node(&name("r")).is_some(), planned.is_some());
        let found = planned.map_or("refused".to_owned(), |plan| {
            format!("{} {}", plan.backups.last().unwrap().0, plan.request.target)
        });
        assert!(found.contains(expected), "{arguments}: {found}");
    }
    assert_snapshot!(journals());
}

/// Client 1 writes 1 to 10 and client 2 writes 1 to 5 before the target; client 1 writes 11 to 20 after it.
#[test]
fn absent_writes_are_left_out_only_after_a_target() {
    for (has_target, rows, expected) in [
        (true, &[(1, 1, 10), (2, 1, 5)][..], [15, 10, 0]),
        (true, &[(1, 1, 7)], [7, 10, 8]),
        (true, &[(1, 1, 10), (1, 14, 14), (2, 1, 5)], [16, 6, 3]),
        (false, &[(1, 1, 10), (2, 1, 5)], [15, 0, 10]),
        // 21 is acknowledged during the restore, and 22 is not.
        (false, &[(1, 1, 22), (2, 1, 5)], [26, 0, 0]),
    ] {
        let mut lab = Lab::with(None);
        lab.back_up(50);
        lab.ack(1, 1, 10);
        lab.ack(2, 1, 5);
        let reached_us = lab.clock_us();
        lab.ack(1, 11, 20);
        lab.command("restore r");
        let reading = reading(lab.clock_us(), reached_us, rows);
        lab.ack(1, 21, 21);
        lab.observe("r", copy(has_target));
        lab.complete_last(OpOutput::Restore(Box::new(RestoreOutput::Restored {
            backup: name("b1"),
            reading,
        })));
        let model = lab.model.first_group();
        let writes = model.restored_writes(model.node(&name("r")).unwrap()).unwrap();
        assert_eq!([writes.present, writes.left_out, writes.missing], expected, "{rows:?}");
        assert_eq!(lab.has(result_of("restore r"), Tone::Bad), expected[2] > 0);
    }
    assert_snapshot!(journals());
}

#[test]
fn copy_that_was_restored_by_hand_is_no_member() {
    for has_target in [true, false] {
        let mut lab = Lab::with(None);
        lab.back_up(50);
        lab.ack(1, 1, 10);
        lab.command_ok("add r empty");
        let counts = |effects: Vec<Effect>| {
            effects
                .iter()
                .any(|e| matches!(e, Effect::Run(_, Action::Restore(RestoreAction::Count(_)))))
        };
        assert!(counts(lab.observe("r", copy(has_target))));
        let reading = reading(lab.clock_us(), lab.clock_us(), &[(1, 1, 6)]);
        lab.complete_last(OpOutput::Restore(Box::new(RestoreOutput::Counted(reading))));
        assert!(!counts(lab.observe("r", copy(has_target))), "it is counted once");
        assert!(lab.has(EntryKind::RestoredByHand(name("r")), Tone::Plain));
        lab.observe_both("");
        let model = lab.model.first_group();
        assert_eq!(
            (model.primary.clone(), model.faults(), model.timelines.len()),
            (Some(name("p")), vec![], 1)
        );
        let screen = picture(&lab.model, &view(), (80, 24));
        assert!(screen.contains("lacks 4 writes"), "{screen}");

        for command in [
            "switchover r",
            "follow r p",
            "follow s1 r",
            "rejoin r",
            "add s3 from r",
            "target r",
            "fence r",
            "backup from r",
        ] {
            lab.command(command);
            assert_eq!(lab.last_kind(), refusal_of(command));
        }

        lab.command_ok("kill p");
        let polled = lab.command("failover").into_iter().find_map(|effect| match effect {
            Effect::Run(_, Action::PollStandbys { standbys, .. }) => Some(standbys),
            _ => None,
        });
        assert_eq!(polled, Some(vec![name("s1"), name("s2")]));
    }
    assert_snapshot!(journals());
}

#[test]
fn failed_restore_is_explained_by_its_log_and_leaves_nothing() {
    let mut lab = Lab::with(None);
    lab.back_up(50);
    lab.command("restore r to nowhere");
    let line = |severity: &str, text: &str| LogLine::new(severity, text);
    let lines = vec![
        line("LOG", "redo done at 0/64 system usage: none"),
        line("FATAL", "recovery ended before configured recovery target was reached"),
        line("FATAL", "the database system is shutting down"),
    ];
    lab.msg(Msg::Observed(Observation::Node(name("r"), NodeObservation::Log(lines))));
    lab.done(
        lab.model.shared.next_op - 1,
        Err("the server ended during recovery".into()),
    );

    assert_eq!(lab.last_kind(), failure_of("restore r to nowhere"));

    let model = lab.model.first_group();
    assert_eq!((model.nodes.len(), model.recovery.restores.len()), (3, 0));
    assert_snapshot!(journals());
}

#[test]
fn lesson_check_follows_backups_and_restores() {
    for (commands, refusal) in [
        (
            "backup; restore r to 30s ago; promote r; count r; switchover s1; remove r",
            None,
        ),
        (
            "restore-point a; backup; restore r from b1 to a; kill p; failover; promote r",
            None,
        ),
        ("restore r", Some("there is no base backup")),
        ("backup; restore r from b2", Some("there is no backup b2")),
        ("backup; restore r; promote r", Some("r is already a primary")),
        (
            "backup; restore r before drop; switchover r",
            Some("r is a restored copy"),
        ),
    ] {
        let steps: Vec<String> = commands
            .split("; ")
            .map(|command| format!("[[step]]\ndo = '{command}'\n"))
            .collect();
        let text = format!(
            "title = 'x'\nsummary = 'x'\n{}[[step]]\nexpect = 'backups = 1'\n",
            steps.concat()
        );
        match (replab_scenario::parse("test", &text), refusal) {
            (Ok(_), None) => {}
            (Err(why), Some(part)) => assert!(format!("{why:?}").contains(part), "{commands}: {why:?}"),
            (found, _) => panic!("{commands}: {:?}", found.err()),
        }
    }
}

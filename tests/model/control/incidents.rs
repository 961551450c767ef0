//! What `status` says about the built-in incidents, by their recordings.

use std::collections::BTreeSet;
use std::fs;

use replab_data::Stamp;
use replab_lab::messages::Msg;
use replab_lab::{Lab, update};
use replab_lesson::script::StepKind;
use replab_scenario::SHIPPED;

use crate::support::recordings::messages;
use crate::ui::screens::{picture, view};

fn recorded(lesson: &str) -> Vec<(Stamp, Msg)> {
    let file = fs::read(format!("{}/tests/recordings/{lesson}.replab", crate::ROOT)).unwrap();
    messages(&file).collect()
}

/// Each finding as "node state: cause".
fn findings(lab: &Lab) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for node in lab.status().nodes {
        all.extend(
            node.findings()
                .map(|found| format!("{} {}: {}", node.name, found.state, found.cause)),
        );
    }
    all
}

fn has_reached_task(lab: &Lab) -> bool {
    lab.script().is_some_and(|script| {
        let mut reached = script.steps.iter().take(script.playback.at + 1);
        reached.any(|step| matches!(step.kind, StepKind::Task(_)))
    })
}

/// The lab three seconds after the message at which `has_arrived`. The lesson ends before that message, so that it
/// doesn't start its solution.
fn lab_when(lesson: &str, has_arrived: fn(&Lab) -> bool) -> Lab {
    let recorded = recorded(lesson);
    let mut lab = Lab::default();
    let arrival = recorded.iter().position(|(at, msg)| {
        update(&mut lab, *at, msg.clone());
        has_arrived(&lab)
    });
    let arrival = arrival.unwrap();

    let mut lab = Lab::default();
    for (number, (at, msg)) in recorded.into_iter().enumerate().take(arrival + 1) {
        if number == arrival {
            lab.set_lesson(None);
        }
        update(&mut lab, at, msg);
    }
    for ms in [0, 3_000] {
        let at = lab.shared.now.plus_ms(ms);
        update(&mut lab, at, Msg::Tick);
    }
    lab
}

type Moment = fn(&Lab) -> bool;

/// The servers of incident 50 show nothing wrong, and `tests/postgres/causes/symptoms.rs` provokes the fault of 47.
#[test]
fn each_incident_shows_its_trouble() {
    let has_diff = |lab: &Lab| lab.shared.copies.is_some();
    let cases: [(&str, Moment, &str); 10] = [
        ("41-commits-hang", has_reached_task, "p commits wait: synchronous-rule"),
        (
            "42-streams-but-does-not-replay",
            has_reached_task,
            "s1 not replaying: setting-below-primary",
        ),
        (
            "43-two-standbys-promoted",
            has_reached_task,
            "s1 second primary: own-history",
        ),
        (
            "44-the-disk-fills-while-nothing-writes",
            has_reached_task,
            "p slot keeps wal: slot-inactive",
        ),
        ("45-rows-missing-after-the-failover", has_reached_task, "p down: killed"),
        (
            "48-the-copies-differ-and-all-is-green",
            has_diff,
            "a rows differ: rows-differ",
        ),
        ("49-a-stop-takes-for-ever", has_reached_task, "s2 behind: link-fault"),
        (
            "61-the-restore-lacks-rows",
            has_reached_task,
            "s1 can't restore: archive-hole",
        ),
        (
            "62-the-wrong-restore",
            has_reached_task,
            "p can't restore: foreign-timeline",
        ),
        (
            "62-the-wrong-restore",
            has_reached_task,
            "r restore incomplete: foreign-timeline",
        ),
    ];
    let mut missing = Vec::new();
    for (lesson, has_arrived, expected) in cases {
        let found = findings(&lab_when(lesson, has_arrived));
        if !found.contains(expected) {
            missing.push((lesson, expected, found));
        }
    }
    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn false_alarm_of_incident_46_is_no_finding() {
    let lab = lab_when("46-the-alarm-says-four-hours", has_reached_task);
    assert_eq!(findings(&lab), BTreeSet::new());
}

#[test]
fn the_header_of_an_incident_names_no_cause() {
    const CAUSES: [&str; 5] = ["cut", "frozen", "slow", "paused", "max_connections"];
    let mut named_in_autoplay = 0;
    for (name, _) in SHIPPED.iter().filter(|(_, text)| text.contains("hides_journal")) {
        let mut lab = Lab::default();
        for (at, msg) in recorded(name) {
            update(&mut lab, at, msg);
            if has_reached_task(&lab) {
                break;
            }
        }

        let mut cause_in_header = |interactive| {
            lab.edit_lesson(|script| {
                let task = script.steps.iter().position(|step| step.hides_journal).unwrap();
                (script.file.interactive, script.playback.at) = (interactive, script.goal_step_of_task(task));
            });
            let drawn = picture(&lab, &view(), (200, 50));
            let header: String = drawn.lines().take(3).collect();
            CAUSES.iter().any(|cause| header.contains(cause)).then_some(header)
        };
        assert_eq!(cause_in_header(true), None, "{name}");
        named_in_autoplay += usize::from(cause_in_header(false).is_some());
    }
    assert!(named_in_autoplay > 0);
}

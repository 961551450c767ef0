//! Replays recordings of lessons on real servers, in milliseconds: the same messages must produce the same report and
//! actions. `tests/recordings` has one per lesson, `assets/recordings` those shipped with the program.
//!
//! A lesson whose actions have changed is recorded again by the extended suite: `REPLAB_BLESS=1 cargo test --test
//! postgres -- --extended --all-combinations lesson/docker-18/NAME`.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::sync::Mutex;

use insta::assert_snapshot;
use replab_cluster::effect::Effect;
use replab_data::action::Action;
use replab_lab::Lab;
use replab_lesson::script::{Script, Step};
use replab_pg::versions::major_of;
use replab_recording::{entries, shipped};
use replab_report::Report;
use replab_scenario::{Edition, SHIPPED};

/// The actions that an effect starts; topologies and links are omitted, since they come from the lesson.
fn action_of(effect: &Effect) -> Option<String> {
    match effect {
        Effect::Run(_, Action::BringUp(_)) => Some("BringUp".to_owned()),
        Effect::Run(_, Action::Reset(_)) => Some("Reset".to_owned()),
        Effect::Run(_, Action::Links(links)) => Some(format!(
            "Links {:?}",
            links.faults().iter().map(ToString::to_string).collect::<Vec<_>>()
        )),
        Effect::Run(_, Action::SetRegions(_)) => Some("Places".to_owned()),
        Effect::Run(_, Action::AfterDump(dump, action)) => {
            Some(format!("{action:?} after saving {}", dump.request.node))
        }
        Effect::Run(_, action) => Some(format!("{action:?}")),
        Effect::Of(group, effect) => action_of(effect).map(|action| format!("{group}: {action}")),
        _ => None,
    }
}

/// The current model after a recording's messages, and all the actions it started.
fn replay(recording: &[u8]) -> (Lab, Vec<String>) {
    let mut lab = Lab::default();
    let mut actions = Vec::new();
    for entry in entries(recording) {
        actions.extend(entry.apply_to(&mut lab).effects.iter().filter_map(action_of));
        assert_policy_is_current(&mut lab);
    }
    assert_eq!(lab.shared.drifted_at, None);
    (lab, actions)
}

/// After most messages, the lab doesn't derive the lesson's policy again.
fn assert_policy_is_current(lab: &mut Lab) {
    let kept = lab.shared.lesson.clone();
    lab.edit_lesson(|_| ());
    assert_eq!(kept, lab.shared.lesson);
}

/// What comes of a recording.
struct ReplayResult {
    /// The report's sums, then the actions, a line each.
    text: String,
    /// The lesson as it was recorded.
    script: Script,
    /// The lesson's steps as its file has them today, for the version that was recorded.
    today: Vec<Step>,
}

fn play(name: &str, recording: &[u8]) -> ReplayResult {
    let (end, actions) = replay(recording);
    let report = Report::from_lab(&end);
    assert!(
        report.is_success() && report.expectations.failed == 0 && report.expectations.passed > 0,
        "{name}"
    );
    let w = report.writes;
    let e = report.expectations;
    let mut text = format!(
        "{} of {}, {}, {} on {}; {w:?}; {} faults, {} timelines; {} s\n",
        e.passed,
        e.passed + e.failed,
        report.verdict,
        report.postgres,
        report.runtime,
        report.faults.len(),
        report.timelines.len(),
        end.shared.now.0 / 1_000_000
    );
    for action in actions {
        let _ = writeln!(text, "{action}");
    }

    let edition = Edition {
        major: major_of(&report.postgres).expect("a version"),
        ..Edition::default()
    };
    let today = replab_scenario::load_for_edition(name, edition).unwrap().script.steps;
    ReplayResult {
        text,
        script: end.script().cloned().expect("a lesson"),
        today,
    }
}

#[test]
fn each_lesson_replays_to_the_same_report_and_actions() {
    let dir = Path::new(crate::ROOT).join("tests/recordings");
    let left = Mutex::new(SHIPPED.iter().map(|(name, _)| *name));
    let play_some = || {
        loop {
            let next = left.lock().unwrap().next();
            let Some(name) = next else { return };
            let again = format!(
                "record it again: REPLAB_BLESS=1 cargo test --test postgres -- --extended --all-combinations \
                 lesson/docker-18/{name}"
            );
            let recording_bytes = fs::read(dir.join(format!("{name}.replab")));
            let ReplayResult { text, script, today } = play(
                name,
                &recording_bytes.unwrap_or_else(|e| panic!("{name}: {e}; {again}")),
            );

            // What people read may change without a new recording.
            let actions = |steps: &[Step]| {
                let actions = steps
                    .iter()
                    .filter(|step| !step.is_text())
                    .map(|step| step.kind.clone());
                actions.collect::<Vec<_>>()
            };

            assert!(
                actions(&script.steps) == actions(&today),
                "the actions of {name} have changed; {again}"
            );
            assert_snapshot!(format!("lesson_{name}"), text);
        }
    };

    std::thread::scope(|scope| {
        scope.spawn(play_some);
        play_some();
    });
}

#[test]
fn demo_follows_its_script_and_takes_a_minute() {
    let (_, recording) = shipped::find_shipped_recording(shipped::DEMO_NAME).unwrap();
    let file = format!("{}/assets/recordings/demo.toml", crate::ROOT);
    let ReplayResult { script, today, .. } = play(&file, recording);
    assert_eq!(script.steps, today);

    let (end, _) = replay(recording);
    assert!((50..=70).contains(&(end.shared.now.0 / 1_000_000)));
}

/// Users read these, so their texts must match the current lessons exactly.
#[test]
fn shipped_recordings_are_up_to_date() {
    for (name, recording_bytes) in shipped::SHIPPED {
        assert!(
            recording_bytes.len() < 600_000,
            "{name} has {} bytes",
            recording_bytes.len()
        );
        let ReplayResult { text, script, today } = play(name, recording_bytes);
        assert_eq!((script.name.as_str(), script.steps.len()), (*name, today.len()));

        for (was, is) in script.steps.iter().zip(&today) {
            assert_eq!(
                was, is,
                "{name} has changed: assets/recordings/record.sh target/debug/replab {name}"
            );
        }

        assert_snapshot!(format!("shipped_{name}"), text);
    }
    assert!(
        shipped::find_shipped_recording("7").is_some()
            && shipped::find_shipped_recording("split-brain").is_some()
            && shipped::find_shipped_recording("02").is_none()
    );
}

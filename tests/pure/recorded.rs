//! Replays recordings of lessons on real servers, in milliseconds: the same messages must produce the same report and actions.
//! `tests/recordings` has one per lesson, `assets/recordings` those shipped with the program.
//!
//! A lesson whose actions have changed is recorded again by the extended suite: `REPLAB_BLESS=1 cargo test --test full -- lesson/docker-18/NAME`.

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::sync::Mutex;

use insta::assert_snapshot;
use replab::model::commands::act::Act;
use replab::model::lab::messages::Effect;
use replab::model::lessons::script::{Script, Step};
use replab::model::{Lab, update};
use replab::recording::{FORMAT, read_head, read_part, shipped};
use replab::report::Report;
use replab::runtime::versions::major_of;
use replab::scenario::{self, Edition, SHIPPED};

/// The actions that an effect starts; topologies and links are omitted, since they come from the lesson.
fn ordered(effect: &Effect) -> Option<String> {
    match effect {
        Effect::Run(_, Act::BringUp(_)) => Some("BringUp".to_owned()),
        Effect::Run(_, Act::Reset(_)) => Some("Reset".to_owned()),
        Effect::Run(_, Act::Links(links)) => {
            Some(format!("Links {:?}", links.faults().iter().map(ToString::to_string).collect::<Vec<_>>()))
        }
        Effect::Run(_, Act::Places(_)) => Some("Places".to_owned()),
        Effect::Run(_, act) => Some(format!("{act:?}")),
        Effect::Of(group, effect) => ordered(effect).map(|act| format!("{group}: {act}")),
        _ => None,
    }
}

/// The current model after a recording's messages, and all the actions it started.
fn replay(film: &[u8]) -> (Lab, Vec<String>) {
    let (header, mut from) = read_head(film).unwrap();
    assert_eq!(header.replab_recording, FORMAT, "it is of another format: record it anew");
    let (mut lab, mut acts) = (Lab::default(), Vec::new());
    while from < film.len() {
        let part = read_part(&film[from..]).unwrap();
        for (at, msg) in part.messages {
            acts.extend(update(&mut lab, at, msg).iter().filter_map(ordered));
        }
        from += part.len;
    }
    (lab, acts)
}

/// What comes of a recording.
struct Played {
    /// The report's sums, then the actions, a line each.
    told: String,
    /// The lesson as it was recorded.
    script: Script,
    /// The lesson's steps as its file has them today, for the version that was recorded.
    today: Vec<Step>,
}

fn play(name: &str, film: &[u8]) -> Played {
    let (mut end, acts) = replay(film);
    let report = Report::of_lab(&end);
    assert!(report.good() && report.expectations.failed == 0 && report.expectations.passed > 0, "{name}");
    let (w, e) = (report.writes, report.expectations);
    let mut told = format!(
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
    for act in acts {
        let _ = writeln!(told, "{act}");
    }
    let edition = Edition { major: major_of(&report.postgres).expect("a version"), way: 1 };
    let today = scenario::load_for(name, edition).unwrap().script.steps;
    Played { told, script: end.shared.script.take().expect("a lesson"), today }
}

#[test]
fn each_lesson_makes_the_same_report_and_orders_the_same_acts() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/recordings");
    let left = Mutex::new(SHIPPED.iter().map(|(name, _)| *name));
    let play_some = || {
        loop {
            let next = left.lock().unwrap().next();
            let Some(name) = next else { return };
            let again = format!("record it anew: REPLAB_BLESS=1 cargo test --test full -- lesson/docker-18/{name}");
            let film = fs::read(folder.join(format!("{name}.replab")));
            let Played { told, script, today } = play(name, &film.unwrap_or_else(|e| panic!("{name}: {e}; {again}")));
            // What people read may change without a new recording.
            let acts = |steps: &[Step]| {
                let acts = steps.iter().filter(|step| !step.is_text()).map(|step| step.kind.clone());
                acts.collect::<Vec<_>>()
            };
            assert!(acts(&script.steps) == acts(&today), "the acts of {name} have changed; {again}");
            assert_snapshot!(format!("lesson_{name}"), told);
        }
    };
    std::thread::scope(|scope| {
        scope.spawn(play_some);
        play_some();
    });
}

/// Users read these, so their texts must match the current lessons exactly.
#[test]
fn the_shipped_recordings_are_of_todays_lessons() {
    for (name, film) in shipped::SHIPPED {
        assert!(film.len() < 400_000, "{name} has {} bytes", film.len());
        let Played { told, script, today } = play(name, film);
        assert_eq!((script.name.as_str(), script.steps.len()), (*name, today.len()));
        for (was, is) in script.steps.iter().zip(&today) {
            assert_eq!(was, is, "{name} has changed: assets/recordings/record.sh target/debug/replab {name}");
        }
        assert_snapshot!(format!("shipped_{name}"), told);
    }
    assert!(shipped::named("7").is_some() && shipped::named("split-brain").is_some() && shipped::named("02").is_none());
}

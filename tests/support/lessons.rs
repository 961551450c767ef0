//! What the tests of the lessons and the extended suite share.

#![allow(dead_code, reason = "each test program uses another part")]

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Mutex;

use replab_lesson::script::StepKind;
use replab_recording::RecordingIndex;
use replab_report::Report;

/// The lessons that can fail on a busy machine.
const NEED_IDLE_MACHINE: [&str; 4] = [
    // It compares the throughput of one, two and three servers.
    "05-read-scaling",
    // It allows one second to notice a crash.
    "24-automatic-failover",
    // It allows ten seconds for a restart.
    "69-restart-all-nodes",
    // A killed Patroni must be running again before its lease of 20 seconds expires.
    "70-haproxy",
];

/// What the runner must know about a lesson before it is played.
#[derive(Clone, Copy)]
pub struct Outline {
    pub nodes: usize,
    /// The oldest major version of PostgreSQL that can play it.
    pub requires: Option<u32>,
    pub solutions: u32,
    pub is_exercise: bool,
    pub has_patroni: bool,
    pub needs_idle_machine: bool,
}

/// Reads a built-in lesson or a file, once. None if it is invalid: that should fail its own tests, and not keep the
/// runner from listing the others.
pub fn outline(lesson: &str) -> Option<Outline> {
    static CACHE: Mutex<BTreeMap<String, Option<Outline>>> = Mutex::new(BTreeMap::new());
    let mut cache = CACHE.lock().unwrap();
    *cache.entry(lesson.to_owned()).or_insert_with(|| read_outline(lesson))
}

fn read_outline(lesson: &str) -> Option<Outline> {
    let scenario = replab_scenario::load(lesson).ok()?;
    let script = &scenario.script;
    Some(Outline {
        nodes: scenario.topology.nodes.len(),
        requires: scenario.requires,
        solutions: scenario.solutions,
        is_exercise: script.steps.iter().any(|step| matches!(step.kind, StepKind::Task(_))),
        has_patroni: scenario.topology.patroni.is_some(),
        needs_idle_machine: NEED_IDLE_MACHINE.contains(&script.name.as_str()),
    })
}

/// Whether a lesson can be played as processes: Debian 12 has the programs of 15.
pub fn runs_as_processes(lesson: &str) -> bool {
    let requires = outline(lesson).and_then(|outline| outline.requires);
    requires.is_none_or(|least| least <= 15)
}

/// Panics unless the recording, played again from its messages alone, gives this report.
pub fn replays_to(recording: &Path, report: &Report) {
    let (reel, model) = RecordingIndex::load(&std::fs::read(recording).unwrap()).unwrap();
    assert_eq!(reel.damage, None);
    let again = Report::from_lab(&model);
    assert_eq!(
        serde_json::to_value(again).unwrap(),
        serde_json::to_value(report).unwrap(),
        "the replay differs"
    );
}

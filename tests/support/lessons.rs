//! What the tests of the lessons and the extended suite share.

#![allow(dead_code, reason = "each test program uses another part")]

use std::path::Path;

use replab_recording::RecordingIndex;
use replab_report::Report;

/// Whether a lesson can be played as processes: Debian 12 has the programs of 15.
pub fn runs_as_processes(lesson: &str) -> bool {
    let scenario = replab_scenario::load(lesson).unwrap();
    scenario.requires.is_none_or(|least| least <= 15)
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

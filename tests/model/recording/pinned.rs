//! Recordings that hold no decisions keep the outcomes that 0.4.0 gave them. `tests/recordings/pinned` has a small set that
//! needs each old rule, and `tests/postgres/history.rs` checks all recordings in the git history.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use replab_cluster::old_rules::OldRule;
use replab_lab::messages::Msg;
use replab_recording::{Entry, entries};

use crate::support::outcomes::outcomes;

pub struct Pinned {
    pub path: PathBuf,
    pub entries: Vec<Entry>,
    pub outcomes: String,
}

/// The files whose names begin like this.
pub fn pinned_files(prefix: &str) -> Vec<Pinned> {
    let mut files = Vec::new();
    for file in fs::read_dir(format!("{}/tests/recordings/pinned", crate::ROOT)).unwrap() {
        let path = file.unwrap().path();
        let name = path.file_name().unwrap().to_str().unwrap();
        if name.starts_with(prefix) && path.extension().unwrap() == "replab" {
            files.push(Pinned {
                entries: entries(&fs::read(&path).unwrap()).collect(),
                outcomes: fs::read_to_string(path.with_extension("txt")).unwrap(),
                path,
            });
        }
    }
    assert!(!files.is_empty(), "{prefix}");
    files
}

pub fn old_rules(entries: &mut [Entry]) -> &mut BTreeSet<OldRule> {
    let Msg::Open(config) = &mut entries[0].msg else {
        panic!("a recording begins by opening its lab");
    };
    config.old_rules.get_or_insert_default()
}

#[test]
fn stored_recordings_keep_their_outcomes() {
    for file in pinned_files("") {
        let (today, lab) = outcomes(file.entries);
        assert_eq!((today, lab.shared.drifted_at), (file.outcomes, None), "{:?}", file.path);
    }
}

#[test]
fn each_old_rule_is_needed_by_a_file() {
    let mut files = pinned_files("simulated");
    files.extend(pinned_files("hand-in"));
    let mut unneeded: BTreeSet<OldRule> = files
        .iter_mut()
        .flat_map(|file| old_rules(&mut file.entries).clone())
        .collect();
    assert!(!unneeded.is_empty());

    for file in files {
        unneeded.retain(|rule| {
            let mut entries = file.entries.clone();
            !old_rules(&mut entries).remove(rule) || outcomes(entries).0 == file.outcomes
        });
    }
    assert_eq!(unneeded, BTreeSet::new());
}

#[test]
fn a_result_without_its_operation_is_drift() {
    let mut file = pinned_files("simulated-v3-failed-addition").remove(0);
    old_rules(&mut file.entries).clear();
    assert!(outcomes(file.entries).1.shared.drifted_at.is_some());
}

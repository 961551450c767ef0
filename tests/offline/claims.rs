//! No frame of a stored recording contradicts itself, and each claim's check catches a bug that is planted for it.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use replab_cluster::LabStage;
use replab_lab::Lab;
use replab_recording::entries;

use crate::support::claims::frame::Frame;
use crate::support::claims::{CLAIMS, ClaimChecker};

/// With these, every claim has a frame that it is about.
const SAMPLE: [&str; 6] = [
    "sandbox/failover",
    "sandbox/lossy-failover",
    "sandbox/old-primary",
    "sandbox/stale-reads",
    "sandbox/conflict",
    "format-2/sandbox-trace-watch-archive-shell-failover",
];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn sample() -> impl Iterator<Item = PathBuf> {
    SAMPLE
        .into_iter()
        .map(|name| root().join(format!("tests/recordings/{name}.replab")))
}

/// Calls `look` after each message.
fn replay(path: &Path, mut look: impl FnMut(&Lab)) {
    let mut lab = Lab::default();
    for entry in entries(&fs::read(path).unwrap()) {
        entry.apply_to(&mut lab);
        look(&lab);
    }
    assert_eq!(lab.shared.stage, LabStage::Live, "{}", path.display());
}

fn assert_no_contradiction(paths: impl Iterator<Item = PathBuf>) {
    let mut found = Vec::new();
    for path in paths {
        let mut checker = ClaimChecker::default();
        let mut seen = BTreeSet::new();
        replay(&path, |lab| {
            if let Some((claim, why)) = checker.check(lab)
                && seen.insert(claim)
            {
                let situation = lab.situation(0).1;
                found.push(format!(
                    "{} at {:?}: {claim}: {situation:?}: {why}",
                    path.display(),
                    lab.shared.now
                ));
            }
        });
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

fn recordings_in(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(recordings_in(&path));
        } else if path.extension().is_some_and(|extension| extension == "replab") {
            found.push(path);
        }
    }
    found
}

#[test]
fn no_frame_of_the_sample_contradicts_itself() {
    assert_no_contradiction(sample());
}

#[test]
#[ignore = "it is slow, so .ci/check and .ci/run run it"]
fn no_frame_of_any_recording_contradicts_itself() {
    let directories = ["tests/recordings", "assets/recordings"].map(|directory| root().join(directory));
    let mut paths: Vec<PathBuf> = directories
        .iter()
        .flat_map(|directory| recordings_in(directory))
        .collect();
    // A simulated lab only gets the samples that its test needs.
    paths.retain(|path| !path.file_name().unwrap().to_str().unwrap().starts_with("simulated-"));
    assert!(paths.len() > 100);
    assert_no_contradiction(paths.into_iter());
}

#[test]
fn every_check_catches_its_planted_bug() {
    let mut untested: Vec<_> = CLAIMS.iter().collect();
    for path in sample() {
        let mut next_us = 3_000_000;
        replay(&path, |lab| {
            if lab.shared.now.0 < next_us || lab.shared.stage != LabStage::Live {
                return;
            }
            next_us = lab.shared.now.0 + 500_000;

            let frame = Frame::of(lab);
            untested.retain(|claim| {
                let mut planted = frame.clone();
                if (claim.check)(&frame).is_some() || (claim.plant)(&mut planted).is_none() {
                    return true;
                }
                assert!((claim.check)(&planted).is_some(), "{}: {planted:#?}", claim.name);
                false
            });
        });
    }
    let untested: Vec<&str> = untested.iter().map(|claim| claim.name).collect();
    assert_eq!(untested, [""; 0]);
}

#[test]
fn the_table_in_the_docs_has_every_claim() {
    let page = fs::read_to_string(root().join("docs/development/claims.md")).unwrap();
    for claim in CLAIMS {
        assert!(page.contains(&format!("`{}`", claim.name)), "{}", claim.name);
    }
}

//! A replay follows the recorded decisions, whatever today's code would decide.

use std::collections::BTreeSet;
use std::path::Path;

use replab_cluster::command::CommandOrigin;
use replab_cluster::decisions::{Admission, Decision};
use replab_cluster::old_rules::OldRule;
use replab_data::OpId;
use replab_data::nodes::sql_result::SqlResult;
use replab_lab::messages::Msg;
use replab_recording::{ChainLink, Entry, FORMAT, Header, Home, RecordingChunk, encode_header, entries};

use crate::recording::pinned::{old_rules, pinned_files};
use crate::support::lesson_lab::Lab;
use crate::support::outcomes::outcomes;
use crate::support::recordings::{decide, encode_entries};

fn with_decisions(entries: &[Entry]) -> Vec<Entry> {
    decide(entries.iter().map(|entry| (entry.at, entry.msg.clone())))
}

/// A verdict is a diagnosis, so it is today's.
fn without_verdicts(outcomes: &str) -> Vec<&str> {
    outcomes.lines().filter(|line| !line.contains(" group ")).collect()
}

#[test]
#[ignore = "it is slow, so .ci/check and .ci/run run it"]
fn following_a_labs_own_decisions_gives_the_same_lab() {
    let header = Header {
        replab_recording: FORMAT,
        ..Header::default()
    };
    for file in pinned_files("") {
        let stored = encode_entries(&header, &with_decisions(&file.entries));
        assert!(
            outcomes(entries(&stored)).1 == outcomes(file.entries).1,
            "{:?}",
            file.path
        );
    }
}

/// The old rules stand in for a later change to what is refused, and to when a step ends.
#[test]
#[ignore = "it is slow, so .ci/check and .ci/run run it"]
fn a_recording_keeps_its_outcomes_under_other_rules() {
    let mut all_rules = old_rules(&mut pinned_files("simulated-by-effect")[0].entries).clone();
    // This one changes what an operation's result means, which isn't a decision.
    all_rules.remove(&OldRule::BrokenStandbyFailsStep);

    for file in pinned_files("") {
        let mut recorded = with_decisions(&file.entries);
        let kept = old_rules(&mut recorded).difference(&all_rules).copied().collect();
        for rules in [BTreeSet::new(), all_rules.clone()] {
            *old_rules(&mut recorded) = &rules | &kept;
            let (followed, lab) = outcomes(recorded.clone());
            assert_eq!(
                without_verdicts(&followed),
                without_verdicts(&file.outcomes),
                "{:?}",
                file.path
            );
            assert_eq!(lab.shared.drifted_at, None, "{:?}", file.path);
        }
    }
}

#[test]
fn a_missing_decision_is_drift() {
    let recorded = with_decisions(&pinned_files("mistakes-08-v7")[0].entries);
    let starts_operation =
        |decision: &Decision| matches!(decision, Decision::Command(_, Admission::Started(Some(OpId(1)))));
    let ends_first_step = |decision: &Decision| matches!(decision, Decision::StepEnded { step: 0, .. });

    for is_missing in [starts_operation, ends_first_step] {
        let mut entries = recorded.clone();
        for decisions in entries.iter_mut().filter_map(|entry| entry.decisions.as_mut()) {
            decisions.retain(|decision| !is_missing(decision));
        }
        assert!(outcomes(entries).1.shared.drifted_at.is_some());
    }
}

/// A stranger's file may have any decisions.
#[test]
#[ignore = "it is slow, so .ci/check and .ci/run run it"]
fn misplaced_decisions_never_panic() {
    let mut recordings: Vec<_> = pinned_files("")
        .iter()
        .map(|file| with_decisions(&file.entries))
        .collect();
    for entries in &mut recordings {
        entries.truncate(1_500);
    }
    let pool: Vec<Decision> = recordings
        .iter()
        .flatten()
        .filter_map(|entry| entry.decisions.clone())
        .flatten()
        .collect();

    let mut rng = fastrand::Rng::with_seed(1);
    for mut entries in recordings.into_iter().cycle().take(150) {
        for _ in 0..30 {
            let at = rng.usize(..entries.len());
            let decisions = entries[at].decisions.get_or_insert_default();
            decisions.truncate(rng.usize(..3));
            decisions.push(pool[rng.usize(..pool.len())].clone());
        }
        let last = entries.last().unwrap().at;
        assert_eq!(outcomes(entries).1.shared.now, last);
    }
}

#[test]
fn a_replay_matches_commands_that_name_the_home_directory() {
    let mut lab = Lab::live(
        r#"step = [{ sql = "SELECT '/home/ada/own'", on = "p" }, { say = "Done" }]"#,
        true,
    );
    lab.answer(SqlResult::default());
    let typed = "sql p SELECT '/home/ada/private'".parse().unwrap();
    lab.msg(Msg::Command(typed, CommandOrigin::User));

    let header = encode_header(&Header {
        replab_recording: FORMAT,
        ..Header::default()
    });
    let mut chunk = RecordingChunk::hiding(Home::new([Path::new("/home/ada")]));
    for entry in decide(lab.text) {
        chunk.push(entry.at, &entry.msg).unwrap();
        chunk.push_decisions(&entry.decisions.unwrap()).unwrap();
    }
    let (_, member) = chunk.take_compressed(0, &ChainLink::after_header(&header)).unwrap();
    let stored: Vec<Entry> = entries(&[header, member].concat()).collect();

    assert!(!format!("{stored:?}").contains("ada/private"));
    let replayed = outcomes(stored).1;
    assert_eq!((replayed.shared.drifted_at, replayed.shared.ops.len()), (None, 1));
    assert_eq!(
        replayed.script().unwrap().playback.results,
        lab.model.script().unwrap().playback.results
    );
}

//! The lab's own labels are never cut: they have a shorter form, or a second line. What it only quotes may be cut, such
//! as commands, SQL, lines of a log and long names. A longer text may end early, but only with a mark.

use std::collections::BTreeMap;
use std::fs;

use replab_cluster::LabStage;
use replab_data::steps::join_steps;
use replab_lab::{Lab, update};
use replab_scenario::SHIPPED;
use replab_ui::view::View;

use crate::support::recordings::messages;
use crate::support::sentences::{assert_no_silent_cut, is_cut_silently};
use crate::ui::screens::{picture, view};

const SIZES: [(u16, u16); 4] = [(80, 24), (120, 35), (150, 42), (200, 50)];
/// So many moments of each recording are drawn.
const MOMENTS: usize = 3;
/// So many characters before a `…` decide whether it ends a quotation.
const TAIL_CHARS: usize = 8;

/// The text before each `…` that ends a word, as far as it is in one cell or panel.
fn cut_texts(drawn: &str) -> Vec<String> {
    let cells = drawn
        .lines()
        .flat_map(|line| line.split(['│', '┃', '║', '─', '━', '┊', '┤']));
    let cells = cells.flat_map(|cell| cell.split("  "));
    let cut = cells.filter_map(|cell| cell.split_once('…')).map(|(before, _)| before);
    cut.filter(|before| !before.is_empty() && !before.ends_with(' '))
        .map(|before| before.trim().to_owned())
        .collect()
}

/// Everything that the screen may quote, without blanks.
fn quotations(lab: &Lab) -> String {
    let shared = &lab.shared;
    let entries = || shared.journal.entries();
    let commands: Vec<String> = entries()
        .flat_map(|entry| entry.kind.commands())
        .map(ToString::to_string)
        .collect();
    let steps: Vec<String> = entries().map(|entry| join_steps(&entry.steps, " ; ")).collect();
    let ops: Vec<String> = shared
        .ops
        .values()
        .filter_map(|op| Some(op.command.as_ref()?.to_string()))
        .collect();
    let statements = (
        &shared.sql_results,
        lab.script().map(|script| &script.playback.statements),
    );
    let patroni = &lab.groups[0].patroni;
    let waits: Vec<_> = lab.iter().flat_map(|model| model.blocked_commits()).collect();
    let errors: Vec<_> = lab.groups.iter().map(|group| &group.writer.pulse.last_error).collect();
    let names: Vec<_> = lab.groups[0].nodes.iter().map(|node| &node.name).collect();
    let all = format!(
        "{commands:?}{steps:?}{ops:?}{patroni:?}{waits:?}{errors:?}{names:?}{:?}{statements:?}",
        shared.watch
    );
    let words: Vec<&str> = all.split("\\n").flat_map(str::split_whitespace).collect();
    words.concat().replace('\\', "")
}

/// Whether a text ends with a part of a quotation. Several of those may stand in a line, each after its node's name.
fn is_quoted(text: &str, quotations: &str) -> bool {
    let last = text.rsplit([';', ':', ',']).next().unwrap_or_default();
    let last = last.replace(['\\', ' ', '◇'], "");
    let tail: Vec<char> = last.chars().collect();
    quotations.contains(&tail[tail.len().saturating_sub(TAIL_CHARS)..].iter().collect::<String>())
}

#[test]
#[ignore = "it is slow, so .ci/check and .ci/run run it"]
fn no_label_is_cut_in_any_recording() {
    let mut found = BTreeMap::new();
    for (name, _) in SHIPPED {
        let recording = fs::read(format!("{}/tests/recordings/{name}.replab", crate::ROOT)).unwrap();
        let all: Vec<_> = messages(&recording).collect();
        let every = all.len() / MOMENTS;
        let mut lab = Lab::default();
        for (number, (now, msg)) in all.into_iter().enumerate() {
            update(&mut lab, now, msg);
            if number % every != every - 1 || lab.shared.stage != LabStage::Live {
                continue;
            }

            let quotations = quotations(&lab);
            let mut sandbox = lab.clone();
            sandbox.set_lesson(None);
            assert_no_silent_cut(&sandbox);
            for (lab, size) in [&lab, &sandbox]
                .into_iter()
                .flat_map(|lab| SIZES.map(|size| (lab, size)))
            {
                let mut view = View { size, ..view() };
                view.sync_with_lesson(lab);
                for text in cut_texts(&picture(lab, &view, size)) {
                    if !is_quoted(&text, &quotations) {
                        found.entry(text).or_insert((&name[..2], size));
                    }
                }
            }
        }
    }
    let lines: Vec<String> = found.iter().map(|(text, at)| format!("{at:?} {text}…")).collect();
    assert!(found.is_empty(), "{}", lines.join("\n"));
}

#[test]
fn a_silent_cut_is_noticed() {
    let text = "A commit returns when any 2 of s1, s2, s3 have flushed it.";
    for (screen, is_cut) in [
        ("A commit returns when any 2 of s1, s2\n╭ Cluster", true),
        ("│A commit returns when any│\n│2 of s1, s2, s3 have│\n╰──╯", true),
        ("│A commit returns when any│\n│2 of s1, s2, s3 have flushed it.│", false),
        ("A commit returns when any …", false),
    ] {
        assert_eq!(is_cut_silently(screen, text), is_cut, "{screen}");
    }

    let message = "x can't apply a change from p. A column is missing.";
    assert!(!is_cut_silently(" ▲ x can't apply a change from p", message));
    assert!(is_cut_silently(" ▲ x can't apply a change from p.", message));
}

//! No screen gives away the answer to its question. Lessons are played from their recordings.

use std::collections::BTreeSet;

use replab_data::Stamp;
use replab_lab::messages::Msg;
use replab_lab::{Lab, update};
use replab_lesson::playback::Playback;
use replab_lesson::script::StepKind;
use replab_scenario::SHIPPED;
use replab_ui::{Panel, View};

use crate::course::read_along::{check_lessons, read_along};
use crate::ui::screens::{picture, view};

/// Words that carry no answer by themselves.
const STOP_WORDS: &str = "a again all an and another any are as at be been before both but by can do does each every for from get gets goes had has \
                     have how if in is it its later may more most must no none not nobody nothing now of on one only or other others says second than that the \
                     their them then there these they this those to until up was were what when where which who will with without yes";

/// The numbers and words of a text, in lower case.
fn words(text: &str) -> BTreeSet<String> {
    let bare = |word: &str| word.trim_matches(|c: char| !c.is_alphanumeric()).to_lowercase();
    let ends = |c: char| c.is_whitespace() || "│║┃╭╮╰╯═─`*(){}/=,;:".contains(c);
    text.split(ends)
        .map(bare)
        .filter(|word| !word.is_empty() && !STOP_WORDS.split(' ').any(|small| small == word))
        .collect()
}

/// Words of a right answer that mean something else on the screen.
const HARMLESS: [(&str, &str, &str); 9] = [
    ("03-read-replicas", "clients", "how many there are"),
    (
        "11-any-tolerates-a-slow-node",
        "half",
        "the list of waiting commits has those of half a second",
    ),
    ("18-a-report-freezes-writes", "commits", "the title of a panel"),
    ("32-chatty-protocols", "insert", "a row of the comparison"),
    ("34-what-a-quiet-primary-hides", "time", "a column of a panel"),
    ("61-the-restore-lacks-rows", "archived", "a lane of the timeline"),
    ("67-synchronous-modes", "writes", "a tab"),
    (
        "71-an-order-of-checks",
        "password",
        "the log line that the learner is asked to read",
    ),
    ("", "answers gives hint", "the keys for any question"),
];

/// Anything that reveals a question's answer, on the usual screen and on a large one.
fn find_spoilers(name: &str, texts: &[(usize, Lab)]) -> Vec<String> {
    let sizes = [(80, 24), (160, 45)];
    // Before anything has been done, a screen can't reveal the answer.
    let blank = sizes.map(|size| words(&picture(&texts[0].1, &view(), size)));
    let mut found = Vec::new();
    for (at, lab) in texts {
        let mut lab = lab.clone();
        let mut script = lab.script().unwrap().clone();
        let chapter = script
            .chapter_of(*at)
            .map_or(String::new(), |(_, name)| name.to_owned());
        let StepKind::Ask(question) = &mut script.file.steps[*at].kind else {
            continue;
        };

        let right = question.choices[question.answer].clone();
        let others = question
            .choices
            .iter()
            .filter(|choice| **choice != right)
            .map(|choice| words(choice));

        let harmless = HARMLESS
            .iter()
            .filter(|(lesson, ..)| name.starts_with(lesson))
            .map(|(_, word, _)| words(word));

        // Its chapter's name stands above it.
        let known = others.chain(harmless).chain([words(&question.text), words(&chapter)]);
        let known: BTreeSet<String> = known.flatten().collect();
        let telling: BTreeSet<String> = words(&right).difference(&known).cloned().collect();

        // The choices keep their place, but say nothing.
        for choice in &mut question.choices {
            *choice = choice
                .chars()
                .map(|c| if c.is_alphanumeric() { '·' } else { c })
                .collect();
        }

        lab.set_lesson(Some(script));
        lab.advance_clock(Stamp(0));
        for (size, blank) in sizes.into_iter().zip(&blank) {
            let drawn = picture(&lab, &view(), size);
            let seen: BTreeSet<String> = words(&drawn).difference(blank).cloned().collect();
            let text: Vec<&String> = seen.intersection(&telling).collect();

            // The lesson's metrics begin with this sign.
            if !text.is_empty()
                || ["\n  ◆ ", "\n  ✖ "]
                    .iter()
                    .any(|sign| drawn.split("─ text ").last().unwrap().contains(sign))
            {
                found.push(format!(
                    "{name}, step {}: {right:?} is revealed by {text:?}\n{drawn}",
                    at + 1
                ));
            }
        }
    }
    found
}

#[test]
#[ignore = "it is slow, so .ci/check and .ci/run run it"]
fn no_screen_answers_its_question() {
    check_lessons(SHIPPED.iter().map(|(name, _)| *name), find_spoilers);
}

#[test]
fn the_journal_hides_what_was_done_for_a_question() {
    let ask = "ask = \"How many?\"\nchoices = [\"2\", \"3\"]\nanswer = 2\nwhy = \"So.\"\n";
    let steps =
        format!("[[step]]\ndo = \"clients 2\"\n[[step]]\nsay = \"One\"\n[[step]]\ndo = \"clients 3\"\n[[step]]\n{ask}");
    let mut lab = crate::support::lesson_lab::Lab::live(&steps, true);
    lab.key(Playback::Next);
    let shown = |lab: &crate::support::lesson_lab::Lab| {
        let drawn = picture(
            &lab.model,
            &View {
                focus: Panel::Journal,
                ..view()
            },
            (160, 45),
        );
        ["clients 2", "clients 3"].map(|action| drawn.contains(action))
    };
    assert_eq!(shown(&lab), [true, false]);
    lab.key(Playback::Answer(1));
    assert_eq!(shown(&lab), [true, true]);
}

/// The recording's lab gets some more seconds at each text, as a reader's does, so that its findings have time to count.
#[test]
fn the_header_has_no_diagnosis_before_the_last_answer() {
    let header = |lab: &Lab| picture(lab, &view(), (200, 50)).lines().take(3).collect::<String>();
    let mut seen_without_questions = BTreeSet::new();
    for (at, mut lab) in read_along("02-by-hand") {
        let later = Stamp(lab.shared.now.0 + 3_000_000);
        update(&mut lab, later, Msg::Tick);
        let mut without_questions = lab.clone();
        let steps = &lab.script().unwrap().steps;
        let Some(next_question) = steps[at + 1..].iter().position(|step| step.kind_name() == "ask") else {
            break;
        };
        without_questions.edit_lesson(|script| script.file.steps.truncate(at + 1 + next_question));

        for diagnosis in ["pg_hba.conf", "initdb", "would wait", "BLOCKED"] {
            assert!(!header(&lab).contains(diagnosis), "{}", header(&lab));
            if header(&without_questions).contains(diagnosis) {
                seen_without_questions.insert(diagnosis);
            }
        }
    }
    assert!(seen_without_questions.is_superset(&["pg_hba.conf", "would wait"].into()));
}

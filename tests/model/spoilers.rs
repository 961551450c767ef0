//! What a learner sees with each text: the SQL that ran for it, and with a question not its answer. Lessons are played
//! from their recordings.

use std::collections::BTreeSet;
use std::fs;
use std::sync::Mutex;

use replab_model::cluster::messages::{Msg, OpOutcome, OpOutput, Playback};
use replab_model::lessons::script::{Step, StepKind, StepProgress};
use replab_model::{Lab, Stamp, update};
use replab_pg::versions::major_of;
use replab_recording::messages;
use replab_scenario::{Edition, SHIPPED};
use replab_ui::{Panel, View};

use crate::screens::{picture, view};

type Messages = Vec<(Stamp, Msg)>;

/// The recorded lesson with the texts that it has today; None if its actions have changed since.
fn with_current_texts(name: &str, messages: &Messages) -> Option<Messages> {
    let up = messages.iter().find_map(|(_, msg)| match msg {
        Msg::Done(
            _,
            OpOutcome {
                result: Ok(OpOutput::BroughtUp { postgres, .. }),
                ..
            },
        ) => major_of(postgres),
        _ => None,
    });

    let today = replab_scenario::load_for_edition(
        name,
        Edition {
            major: up?,
            ..Edition::default()
        },
    )
    .unwrap()
    .script
    .steps;

    let actions = |steps: &[Step]| -> Vec<StepKind> {
        steps
            .iter()
            .filter(|step| !step.is_text())
            .map(|step| step.kind.clone())
            .collect()
    };
    let mut recording_bytes = messages.clone();
    let opened = |msg: &mut Msg| {
        if let Msg::Open(opening) = msg {
            opening.script.take()
        } else {
            None
        }
    };

    let (at, mut script) = recording_bytes
        .iter_mut()
        .enumerate()
        .find_map(|(at, (_, msg))| Some((at, opened(msg)?)))?;
    if actions(&script.steps) != actions(&today) {
        return None;
    }

    script.steps = today;
    if let Msg::Open(opening) = &mut recording_bytes[at].1 {
        opening.script = Some(script);
    }

    Some(recording_bytes)
}

fn at(lab: &Lab) -> usize {
    lab.shared.script.as_ref().map_or(0, |script| script.at)
}

/// A recorded lesson that played automatically passes a text at once: the number of the message that did it, and the
/// texts. None if it doesn't end.
fn texts(messages: &Messages) -> Option<Vec<(usize, Vec<usize>)>> {
    // A task is passed at once by a learner, too: the goal keeps its text.
    let is_read = |step: &Step| step.is_text() && !matches!(step.kind, StepKind::Task(_));
    let mut lab = Lab::default();
    let mut passed = Vec::new();
    for (number, (now, msg)) in messages.iter().enumerate() {
        let before = at(&lab);
        update(&mut lab, *now, msg.clone());
        if at(&lab) > before {
            let steps = &lab.shared.script.as_ref()?.steps;
            let texts: Vec<usize> = (before..at(&lab)).filter(|step| is_read(&steps[*step])).collect();
            passed.extend((!texts.is_empty()).then_some((number, texts)));
        }
    }

    lab.shared
        .script
        .as_ref()
        .is_some_and(|script| script.results.len() == script.steps.len())
        .then_some(passed)
}

/// The lab at each text of a lesson, as a learner sees it who reads along.
fn read_along(name: &str) -> Vec<(usize, Lab)> {
    let recording_bytes = fs::read(format!("{}/tests/recordings/{name}.replab", crate::ROOT)).unwrap();
    let recording_bytes: Messages = messages(&recording_bytes).collect();

    // With a new condition of a text, the recorded answers may come too early: then the old texts are read.
    let today = with_current_texts(name, &recording_bytes)
        .and_then(|recording_bytes| Some((texts(&recording_bytes)?, recording_bytes)));
    let (passed, recording_bytes) = today
        .or_else(|| Some((texts(&recording_bytes)?, recording_bytes)))
        .unwrap_or_else(|| panic!("{name} doesn't end"));
    let mut lab = Lab::default();
    let mut next = passed.into_iter().peekable();
    let mut seen = Vec::new();

    for (number, (now, msg)) in recording_bytes.into_iter().enumerate() {
        if let Some((_, texts)) = next.next_if(|(at, _)| *at == number) {
            let mut read = lab.clone();
            read.shared
                .script
                .iter_mut()
                .for_each(|script| script.interactive = true);
            update(&mut read, now, msg.clone());

            for text in texts {
                while at(&read) < text {
                    let asks = matches!(read.shared.script.as_ref().unwrap().progress, StepProgress::Asking(_));
                    let before = at(&read);
                    update(
                        &mut read,
                        now,
                        Msg::Play(if asks { Playback::Answer(0) } else { Playback::Next }),
                    );

                    assert!(
                        at(&read) > before,
                        "{name} stands at step {before}, before the text of step {text}"
                    );
                }
                seen.push((text, read.clone()));
            }
        }
        update(&mut lab, now, msg);
    }
    seen
}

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
const HARMLESS: [(&str, &str, &str); 5] = [
    ("03-read-replicas", "clients", "how many there are"),
    (
        "11-any-tolerates-a-slow-node",
        "half",
        "the list of waiting commits has those of half a second",
    ),
    ("18-a-report-freezes-writes", "commits", "the title of a panel"),
    ("32-chatty-protocols", "insert", "a row of the comparison"),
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
        let script = lab.shared.script.as_mut().unwrap();
        let chapter = script
            .chapter_of(*at)
            .map_or(String::new(), |(_, name)| name.to_owned());
        let StepKind::Ask(question) = &mut script.steps[*at].kind else {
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

/// Texts without the SQL that ran for them, and texts that it leaves no space for.
fn lack_sql(name: &str, texts: &[(usize, Lab)]) -> Vec<String> {
    let runs_sql = |lab: &Lab| {
        !lab.shared
            .script
            .as_ref()
            .unwrap()
            .statements_before_shown_text()
            .is_empty()
    };
    let mut found = Vec::new();

    for (at, lab) in texts.iter().filter(|(_, lab)| runs_sql(lab)) {
        let drawn = picture(lab, &view(), (80, 24));
        let text = drawn.lines().skip_while(|line| !line.contains("─ text "));
        let lines = text
            .filter(|line| line.starts_with("  ") && line.contains("→ "))
            .count();
        if !(1..=3).contains(&lines) || ["line more", "lines more"].iter().any(|more| drawn.contains(more)) {
            found.push(format!("{name}, step {}: {lines} answers\n{drawn}", at + 1));
        }
    }
    found
}

#[test]
fn no_screen_answers_its_question_and_each_text_has_its_sql() {
    let left = Mutex::new(SHIPPED.iter().map(|(name, _)| *name));
    let found = Mutex::new(Vec::new());
    let read_some = || {
        loop {
            let next = left.lock().unwrap().next();
            let Some(name) = next else { return };
            let texts = read_along(name);
            found
                .lock()
                .unwrap()
                .extend(find_spoilers(name, &texts).into_iter().chain(lack_sql(name, &texts)));
        }
    };

    std::thread::scope(|scope| {
        scope.spawn(read_some);
        read_some();
    });
    let found = found.into_inner().unwrap();
    assert!(found.is_empty(), "{} screens:\n{}", found.len(), found.join("\n"));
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

//! Lessons played interactively.

use replab_lesson::script::{HighlightTarget, StepKind};

use super::{LARGE, SMALL, leave};
use crate::support::env::{Backend, TestEnv};
use crate::support::phrases::{self, fill};
use crate::support::screen::lesson_lines;
use crate::support::terminal::{Terminal, number_after};

/// What a lesson waits for.
#[derive(Clone, Debug, PartialEq)]
enum Stop {
    Reads,
    Asks,
    /// The learner's own action, in the screen's words.
    YourTurn(String),
    /// A task, with what the screen says about it, which changes with each hint.
    Task(String),
    Over,
}

/// Whether a question is asked: "1 to 3 answers". A server's answer stands in the journal.
fn asks(screen: &str) -> bool {
    let keys = format!(" {}", fill(phrases::ANSWER_KEYS, &[""]));
    screen
        .lines()
        .any(|line| line.contains(&keys) && line.contains(phrases::ANSWERS))
}

fn stop(screen: &str) -> Option<Stop> {
    let summary = flatten(screen);
    let asked = summary
        .split_once(&format!("{} ", phrases::YOUR_TURN))
        .and_then(|(_, text)| text.split_once(phrases::LAB_DOES_IT));
    match asked {
        Some((how, _)) => Some(Stop::YourTurn(how.trim_end_matches(['.', ' ']).to_owned())),
        None if summary.contains(phrases::HINT_OFFER) || summary.contains(phrases::SOLUTION_OFFER) => {
            Some(Stop::Task(flatten(screen.split_once("─ text")?.1)))
        }
        None if screen.contains(phrases::FINISHED) => Some(Stop::Over),
        None if asks(screen) => Some(Stop::Asks),
        None => screen.contains(phrases::SPACE_CONTINUES).then_some(Stop::Reads),
    }
}

/// Follows the screen's instruction until it changes.
fn follow_instruction(terminal: &mut Terminal, how: &str) {
    // The selected node is a mark, its symbol and its name. The chosen answer has the same mark, before its number.
    let marks = |s: &str| {
        let labels = s.split('▸').skip(1).map(str::split_whitespace);
        let is_symbol = |word: &str| word.chars().count() == 1 && !word.is_ascii();
        let names = labels.filter_map(|mut words| is_symbol(words.next()?).then(|| words.next())?);
        names.map(str::to_owned).collect::<Vec<_>>()
    };

    // A frame arrives in parts. Once the wanted node is selected, the instruction is about to change too.
    let is_wanted = |name: &String| how.starts_with(&fill(phrases::SELECT_NODE, &[name]));
    let is_selected = |s: &str| marks(s).iter().any(is_wanted);
    let key = how
        .split_once(phrases::PRESS_KEY)
        .and_then(|(_, rest)| rest.chars().next());
    let typed = how.split_once(phrases::TYPE_COMMAND).map(|(_, command)| command);
    let before = (stop(&terminal.text()), marks(&terminal.text()));

    match (key, typed) {
        // Once the node is chosen, the text no longer asks for it.
        _ if how.contains(phrases::WITH_ARROW_KEYS) => terminal.keys("\x1b[B"),
        // The tests in `by_hand` type these commands.
        (Some('$'), _) => terminal.keys(" "),
        (Some(key), None) => {
            terminal.keys(&key.to_string());
            let typed = terminal.until("the statement, and psql's prompt", |screen| {
                let text = flatten(&lesson_lines(screen).join(" "));
                let (_, rest) = text.split_once("run this in psql on ")?.1.split_once(": ")?;
                screen
                    .contains("=# ")
                    .then(|| rest[..=rest.rfind(';').unwrap_or_default()].to_owned())
            });
            terminal.keys(&format!("{typed}\r"));
            terminal.keys("\x1b");
            terminal.until_no(phrases::LEAVE_SHELL);
        }
        (Some(key), Some(_)) if !how.contains(phrases::CHOOSE_IN_WINDOW) => terminal.keys(&key.to_string()),
        (_, Some(command)) => terminal.command(command),
        (None, None) => panic!("the screen doesn't say how: {how}"),
    }

    let chooses = how.contains(phrases::WITH_ARROW_KEYS);
    let confirms = terminal.until("the screen to have heard", |s| {
        let confirms = s.contains(phrases::CONFIRM);
        let heard = stop(s) != before.0 || (chooses && marks(s) != before.1 && !is_selected(s));
        (heard || confirms).then_some(confirms)
    });

    if confirms {
        terminal.keys("y");
        terminal.until("the action to start", |s| {
            (stop(s) != before.0 && !s.contains(phrases::CONFIRM)).then_some(())
        });
    }
}

/// Plays a lesson to its end: each question gets the third choice, or the second where there are no more. `actions`:
/// whether the learner does what the lesson leaves to them; else the lab does. The lab solves every task.
fn play(terminal: &mut Terminal, actions: bool) {
    let position = |s: &str| (number_after(s, "─ text"), number_after(s, "▼"), stop(s));
    loop {
        let (text, more, what) = terminal.until("the next stop", |s| {
            Some(position(s)).filter(|(text, _, what)| text.is_some() && what.is_some())
        });
        match what.clone() {
            None | Some(Stop::Over) => return,
            Some(Stop::Asks) => {
                let has_two_choices = terminal.text().contains(&fill(phrases::ANSWER_KEYS, &["2"]));
                terminal.keys(if has_two_choices { "2" } else { "3" });
            }
            Some(Stop::YourTurn(how)) if actions => follow_instruction(terminal, &how),
            Some(Stop::Reads | Stop::YourTurn(_)) => terminal.keys(" "),
            Some(Stop::Task(_)) => terminal.keys("H"),
        }

        // A frame may be seen half drawn, and the wrong key be pressed: then what is asked for differs, and the right
        // one follows. If the machine stalled between two keys, they arrived together and were ignored: the next one
        // works.
        if !(actions && matches!(what, Some(Stop::YourTurn(_)))) {
            let is_new = |s: &str| position(s) != (text, more, what.clone()) || s.contains(phrases::PASTE_IGNORED);
            terminal.until("something new", |s| is_new(s).then_some(()));
        }
    }
}

fn check_lesson(backend: Backend, size: (u16, u16), lesson: &str, actions: bool) {
    let Some(env) = TestEnv::on(backend) else { return };
    let mut terminal = Terminal::start(&env, &["play", lesson], size);
    terminal.until_raw_mode();
    play(&mut terminal, actions);
    // The line begins with ✖ instead if a check has failed.
    terminal.until_text(phrases::FINISHED);
    terminal.until_text(phrases::LEAVE_LESSON);
    leave(&env, &mut terminal);
    let list = env.replab(&["list"]).output().unwrap();
    let list = String::from_utf8_lossy(&list.stdout);
    let line = list.lines().find(|line| line.starts_with(lesson)).unwrap_or_default();
    let done_this_century = format!("✔ {}", fill(phrases::DONE_ON, &["20"]));
    assert!(line.contains(&done_this_century), "{list}");
    assert_eq!(list.matches('✔').count(), 1, "{list}");
}

/// The words of a screen without its frames, in a row.
fn flatten(screen: &str) -> String {
    let bare: String = screen
        .chars()
        .map(|c| {
            if "│║┃╭╮╰╯═─•".contains(c) {
                ' '
            } else {
                c
            }
        })
        .collect();
    bare.split_whitespace().collect::<Vec<_>>().join(" ")
}

/// The paragraphs of a text as they are read, without the marks of markdown.
fn paragraphs(text: &str) -> Vec<String> {
    let bare: String = text
        .replace("<https", "https")
        .replace("html>", "html")
        .chars()
        .filter(|c| !"*`#".contains(*c))
        .collect();
    let each = bare.replace("\n- ", "\n\n");
    let each = each.split("\n\n").map(|part| {
        part.trim_start_matches("- ")
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
    });
    each.filter(|part| !part.is_empty()).collect()
}

/// On a terminal of the usual size every choice and every text is there to be read whole, and what it points at is
/// framed.
#[lab_test(ci)]
fn lesson_text_is_fully_visible_at_80x24() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let script = replab_scenario::load("08").unwrap().script;
    let mut terminal = Terminal::start(&env, &["play", "08"], (80, 24));
    for step in script.steps.iter().filter(|step| step.is_text()) {
        let (parts, key) = match &step.kind {
            StepKind::Ask(question) => (question.choices.clone(), (question.answer + 1).to_string()),
            StepKind::Say(text) | StepKind::Observe(text) => (paragraphs(text), " ".to_owned()),
            StepKind::Task(text) => (paragraphs(text), String::new()),
            StepKind::Reveal(of) => (paragraphs(&script.question_at_step(*of).unwrap().why), " ".to_owned()),
            other => unreachable!("{other:?} is no text"),
        };
        // An action of the learner may come before this text, or after it: then the text stays until it is done.
        loop {
            let (all, what) = terminal.until(&step.name, |screen| {
                let read = flatten(screen).replace(['*', '#'], "");
                let is_panel = |target| matches!(target, &HighlightTarget::Part(part) if !part.is_cluster());
                let framed = !step.highlights.iter().any(is_panel) || screen.contains('╔');
                let all = framed && parts.iter().all(|part| read.contains(part.as_str()));
                let what = stop(screen)?;
                (all || matches!(what, Stop::YourTurn(_))).then_some((all, what))
            });
            match what {
                Stop::YourTurn(_) if all => break,
                Stop::YourTurn(how) => follow_instruction(&mut terminal, &how),
                Stop::Task(_) => break terminal.command("sync any 1 (s1, s2)"),
                _ => break terminal.keys(&key),
            }
        }
    }

    terminal.until_text(phrases::FINISHED);
    terminal.until_text(&fill(phrases::QUESTIONS_RIGHT, &["1", "1"]));
    leave(&env, &mut terminal);
}

#[lab_test(extended, without_docker)]
fn learner_performs_the_actions() {
    check_lesson(Backend::Process, SMALL, "08", true);
}

#[lab_test(extended, without_docker)]
fn space_alone_plays_a_lesson() {
    check_lesson(Backend::Process, LARGE, "01", false);
}

/// This lesson and the next have nothing to type in a shell, so `by_hand` doesn't play them.
#[lab_test(extended, without_docker)]
fn lesson_10_plays_with_the_labs_keys() {
    check_lesson(Backend::Process, SMALL, "10", true);
}

#[lab_test(extended)]
fn lesson_13_plays_with_the_labs_keys() {
    check_lesson(Backend::Docker(18), SMALL, "13", true);
}

#[lab_test(nightly, without_docker)]
fn more_lessons_play_with_keys_and_with_space_alone() {
    for lesson in ["01", "08", "21", "28"] {
        check_lesson(Backend::Process, SMALL, lesson, true);
        check_lesson(Backend::Process, SMALL, lesson, false);
    }
}

#[lab_test(extended)]
fn lesson_plays_interactively_in_docker() {
    check_lesson(Backend::Docker(18), SMALL, "01", true);
}

const QUIZ: &str = r#"
title = "Quiz"
summary = "S"
[[step]]
chapter = "First"
say = "Hello one"
[[step]]
ask = "Which of them?"
choices = ["this one", "that one"]
answer = 2
why = "Because so."
hint = "not the first"
[[step]]
do = "pause"
[[step]]
chapter = "Second"
say = "Hello two"
"#;

/// Answers a question with a hint and a step back, then jumps to a chapter on a rebuilt cluster.
#[lab_test(short)]
fn question_step_back_and_chapter_jump() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("quiz.toml");
    std::fs::write(&file, QUIZ).unwrap();
    let mut terminal = Terminal::start(&env, &["play", file.to_str().unwrap()], LARGE);
    terminal.until_text(phrases::SPACE_CONTINUES);
    terminal.until_text("Hello one");
    terminal.keys("C");
    terminal.until_text(&format!("{} \"Quiz\"", phrases::CONTENTS_TITLE));
    let answer_row = format!("answer  {}", fill(phrases::TO_TEXT, &["2"]));
    terminal.until("what comes, and no answer", |s| {
        (s.contains("ask     Which of them?") && s.contains(&answer_row) && !s.contains("Because so")).then_some(())
    });
    terminal.keys("\x1b");
    terminal.until_no(phrases::CONTENTS_TITLE);
    terminal.keys("A");
    terminal.until_text(&fill(phrases::AUTOPLAY_SPEED, &["1 "]));
    terminal.keys(">");
    terminal.until_text(&fill(phrases::AUTOPLAY_SPEED, &["1.5"]));

    // No key: the text advances automatically, and the question waits.
    terminal.until_text(phrases::ANSWERS_OR_HINT);
    terminal.keys("A");
    terminal.until_no(&fill(phrases::AUTOPLAY_SPEED, &["1.5"]));
    terminal.keys(" ");
    terminal.until_text(phrases::QUESTION_OPEN);
    terminal.keys("H");
    terminal.until_text("not the first");
    terminal.keys("\x7f");
    terminal.until_text(phrases::REREADING);
    terminal.until_text("Hello one");
    terminal.keys(" ");
    terminal.until_text("Which of them?");
    terminal.keys("2");
    terminal.until_text(phrases::RIGHT_ANSWER);
    terminal.until_text("Because so.");
    terminal.keys(" ");
    terminal.until_text("Hello two");
    let stands_at = |terminal: &mut Terminal, text: &str| {
        terminal.until("the chapter's text, on a new cluster", |s| {
            (s.contains(text) && s.contains(phrases::SPACE_CONTINUES)).then_some(())
        });
    };

    // From the beginning of a chapter to the one before, and on again; pressed once more, before the cluster is there.
    terminal.keys("[");
    stands_at(&mut terminal, "Hello one");
    terminal.keys("]]");
    stands_at(&mut terminal, "Hello two");
    terminal.keys("[[");
    stands_at(&mut terminal, "Hello one");

    // Leave the lesson and return to it.
    terminal.keys("X");
    terminal.until_text(phrases::RETURN_TO_LESSON);
    terminal.until_no("Hello one");
    terminal.keys("X");
    stands_at(&mut terminal, "Hello one");
    terminal.keys(" ");
    terminal.until_text("Which of them?");
    terminal.keys("2");
    terminal.until_text("Because so.");
    terminal.keys(" ");
    terminal.until_text("Hello two");
    terminal.keys(" ");
    terminal.until_text(&fill(phrases::QUESTIONS_RIGHT, &["1", "1"]));
    leave(&env, &mut terminal);
}

#[lab_test(short)]
fn a_lesson_that_was_left_resumes_at_its_chapter_and_still_counts() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let script = replab_scenario::load("08").unwrap().script;
    let (_, name) = script.chapters().nth(1).unwrap();
    let second_chapter = format!(" {name} ─");
    let mut terminal = Terminal::start(&env, &["play", "08"], LARGE);
    terminal.until_text(phrases::YOUR_TURN);
    terminal.keys("]");
    terminal.until("the chapter's text", |s| {
        (s.contains(&second_chapter) && stop(s).is_some()).then_some(())
    });
    leave(&env, &mut terminal);

    let mut terminal = Terminal::start(&env, &["play", "08"], LARGE);
    terminal.until_text(phrases::RESUME_LESSON);
    terminal.keys("y");
    terminal.until_text(&second_chapter);
    play(&mut terminal, false);
    leave(&env, &mut terminal);

    let list = env.replab(&["list"]).output().unwrap();
    assert_eq!(String::from_utf8_lossy(&list.stdout).matches('✔').count(), 1);
    let terminal = Terminal::start(&env, &["play", "08"], LARGE);
    let first_screen = terminal.until("the first text", |s| stop(s).map(|_| s.to_owned()));
    assert!(!first_screen.contains(phrases::RESUME_LESSON), "{first_screen}");
}

/// The question whether to resume appears while the lesson's first step is still adding a node.
#[lab_test(extended)]
fn lesson_02_resumes_in_docker_while_its_node_is_being_added() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };
    let script = replab_scenario::load("02").unwrap().script;
    let (_, name) = script.chapters().nth(1).unwrap();
    let second_chapter = format!(" {name} ─");
    let has_arrived = |screen: &str| (screen.contains(&second_chapter) && stop(screen).is_some()).then_some(());

    let mut terminal = Terminal::start(&env, &["play", "02"], LARGE);
    terminal.until_text(phrases::SPACE_CONTINUES);
    terminal.keys("]");
    terminal.until("the chapter's text", has_arrived);
    leave(&env, &mut terminal);

    let mut terminal = Terminal::start(&env, &["play", "02"], LARGE);
    terminal.until_text(phrases::RESUME_LESSON);
    terminal.keys("y");
    terminal.until("the chapter's text", has_arrived);
    leave(&env, &mut terminal);
}

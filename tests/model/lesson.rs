//! A lesson as it plays, driven by messages alone: questions, hints, going back, chapters, SQL and its sessions.

mod detours;
mod disclosure;
mod drills;
mod feedback;
mod goals;
mod homework;
mod keys;
mod presenter;
mod queries;
mod repair_tests;
mod resuming;
mod revisions;
mod screens;
mod slow_reader;
mod sql_answers;
mod step_ends;
mod tasks;
mod texts;
mod your_turn;

use replab_cluster::command::CommandOrigin;
use replab_cluster::journal::EntryKind;
use replab_data::action::Action;
use replab_data::nodes::sql_result::{SessionState, SqlResult};
use replab_lab::messages::Msg;
use replab_lesson::playback::Playback;
use replab_lesson::script::{Step, StepProgress};

use crate::support::journal::HasJournal as _;
use crate::support::lesson_lab::{Lab, name};

fn rows(values: &[&str]) -> SqlResult {
    SqlResult {
        columns: vec!["x".into()],
        rows: values.iter().map(|v| vec![Some((*v).to_owned())]).collect(),
        tag: format!("SELECT {}", values.len()),
        ..SqlResult::default()
    }
}

const QUESTION: &str = r#"
[[step]]
chapter = "First"
say = "One"
[[step]]
ask = "Which?"
choices = ["this", "that"]
answer = 2
why = "So."
hint = ["mild", "strong"]
[[step]]
do = "pause"
[[step]]
chapter = "Second"
say = "Two"
"#;

#[test]
fn question_waits_and_is_revealed_before_the_next_text() {
    let mut lab = Lab::live(QUESTION, true);
    assert!(matches!(lab.script().playback.progress, StepProgress::Reading(_)));
    lab.key(Playback::Next);
    assert!(matches!(lab.script().playback.progress, StepProgress::Asking(_)));
    for _ in 0..3 {
        lab.key(Playback::Hint);
    }

    assert_eq!(
        (lab.script().playback.hints, lab.script().playback.hints_taken),
        (2, 2),
        "there are but two hints"
    );
    lab.key(Playback::Next);
    lab.key(Playback::Answer(7));
    assert!(
        matches!(lab.script().playback.progress, StepProgress::Asking(_)),
        "neither Space nor a wrong digit answers"
    );
    lab.key(Playback::Answer(0));
    assert!(
        lab.model.first_group().writer.plan.paused,
        "what follows is done at once"
    );
    assert_eq!(lab.script().current_step().unwrap().kind_name(), "reveal");
    assert_eq!(lab.script().correct_and_total_answers(), (0, 0), "not revealed yet");
    lab.key(Playback::Next);
    assert_eq!(lab.script().correct_and_total_answers(), (0, 1));
    assert_eq!(lab.details()[3], "Not quite. The answer is: that");
    assert_eq!(lab.script().chapter_of(lab.script().playback.at), Some((2, "Second")));
    lab.key(Playback::Next);
    assert!(lab.script().is_over());
}

#[test]
fn unattended_play_skips_questions() {
    let lab = Lab::live(QUESTION, false);
    assert!(lab.script().is_over());
    assert_eq!(lab.details(), ["", "2 choices", "", "The answer is: that", ""]);
    assert_eq!(
        (
            lab.script().passed_and_failed_counts(),
            lab.script().correct_and_total_answers()
        ),
        ((0, 0), (0, 0))
    );
}

#[test]
fn texts_can_be_reread() {
    let mut lab = Lab::live(QUESTION, true);
    lab.key(Playback::Back);
    assert_eq!(
        lab.script().playback.reread,
        None,
        "there is nothing before the first text"
    );
    lab.key(Playback::Next);
    lab.key(Playback::Answer(1));
    lab.key(Playback::Back);
    lab.key(Playback::Back);
    assert_eq!(
        (lab.script().playback.reread, lab.script().playback.at),
        (Some(0), 3),
        "the lesson itself stays where it is"
    );
    lab.key(Playback::Next);
    assert_eq!(lab.script().playback.reread, Some(1));
    lab.key(Playback::Next);
    assert_eq!((lab.script().playback.reread, lab.script().playback.at), (None, 3));
    lab.key(Playback::Next);
    assert_eq!(lab.script().playback.at, 4);
}

#[test]
fn jump_resets_the_lab_and_fast_forwards() {
    let mut lab = Lab::live(QUESTION, true);
    lab.key(Playback::Jump(1));
    let (id, action) = lab.actions.pop().unwrap();
    assert!(matches!(action, Action::Reset(_)));
    lab.wait_ms(100);
    assert_eq!(lab.script().playback.at, 0, "nothing is done before the reset is");
    lab.up(id.0);
    assert_eq!(lab.script().playback.at, 4, "the text of the chapter, on the screen");
    assert!(matches!(lab.script().playback.progress, StepProgress::Reading(_)) && lab.script().playback.jump.is_none());
    assert!(
        lab.model.first_group().writer.plan.paused,
        "what the steps before do is done"
    );
    lab.key(Playback::Restart);
    lab.complete_reset();
    assert!(lab.script().playback.at == 0 && matches!(lab.script().playback.progress, StepProgress::Reading(_)));
    assert!(!lab.model.first_group().writer.plan.paused);
}

#[test]
fn a_class_goes_back_to_any_step() {
    let mut lab = Lab::live(CHAPTERS, true);
    (0..3).for_each(|_| lab.key(Playback::Next));
    lab.key(Playback::Step(3));
    lab.complete_reset();
    assert_eq!(
        (lab.script().playback.at, lab.model.first_group().writer.plan.clients),
        (3, 2),
        "what comes before is done again"
    );
    assert!(matches!(lab.script().playback.progress, StepProgress::Reading(_)));
}

const CHAPTERS: &str = r#"
[[step]]
say = "Before"
[[step]]
chapter = "One"
do = "clients 2"
[[step]]
say = "1"
[[step]]
say = "more of 1"
[[step]]
chapter = "Two"
say = "2"
[[step]]
chapter = "Three"
say = "3"
"#;

#[test]
fn jumps_are_relative_to_the_pending_target() {
    let mut lab = Lab::live(CHAPTERS, true);
    assert_eq!(
        (lab.script().previous_chapter(), lab.script().next_chapter()),
        (0, Some(1))
    );
    lab.key(Playback::Jump(0));
    let (id, action) = lab.actions.pop().unwrap();
    assert!(matches!(action, Action::Reset(_)));

    // The keys again and again, before the reset is done: one reset serves them all.
    assert_eq!(
        (lab.script().previous_chapter(), lab.script().next_chapter()),
        (0, Some(4))
    );
    lab.key(Playback::Jump(1));
    lab.key(Playback::Jump(2));
    assert_eq!(
        (lab.script().previous_chapter(), lab.script().next_chapter()),
        (4, None)
    );
    lab.wait_ms(100);
    assert!(
        lab.actions.is_empty() && !lab.script().is_over(),
        "nothing more is asked for, and the lesson lives"
    );
    lab.up(id.0);
    assert_eq!(
        (lab.script().playback.at, lab.script().playback.jump.is_none()),
        (5, true)
    );
    assert!(lab.script().has_skipped_texts(), "what was jumped over was not played");
    lab.key(Playback::Restart);
    lab.complete_reset();
    assert!(!lab.script().has_skipped_texts() && lab.script().playback.at == 0);
}

#[test]
fn back_and_forward_skips_nothing_and_keeps_answers() {
    let mut lab = Lab::live(QUESTION, true);
    lab.key(Playback::Next);
    lab.key(Playback::Answer(1));
    lab.key(Playback::Next);
    assert_eq!(lab.script().playback.at, 4);
    for chapter in [0, 1] {
        lab.key(Playback::Jump(chapter));
        lab.complete_reset();
    }

    lab.key(Playback::Next);
    assert!(lab.script().is_over() && !lab.script().has_skipped_texts());
    assert_eq!(lab.script().correct_and_total_answers(), (1, 1));
    lab.key(Playback::Restart);
    lab.complete_reset();
    assert!(!lab.script().has_answers());
}

/// A step that can't be done ends the lesson there, not at its last step: jumps are counted from it, and nothing after
/// it was played.
#[test]
fn aborted_lesson_stays_at_the_failed_step() {
    let steps = CHAPTERS.replace("do = \"clients 2\"", "do = \"freeze s1\"");
    let mut lab = Lab::live(&steps, true);
    lab.frozen("s1");
    lab.key(Playback::Next);
    assert!(
        lab.script().is_over() && lab.script().playback.results.len() == 2,
        "{:?}",
        lab.script().playback.results
    );

    assert_eq!(
        (lab.script().previous_chapter(), lab.script().next_chapter()),
        (0, Some(4))
    );
    lab.key(Playback::Jump(2));
    assert!(lab.script().has_skipped_texts(), "chapters that were never come to");
}

/// After a failed action the following texts would be untrue: the lesson stops, says so, and never shows them.
#[test]
fn lesson_stops_when_its_action_fails() {
    let steps = QUESTION.replace("do = \"pause\"", "do = \"freeze s1\"");
    let mut lab = Lab::live(&steps, true);
    lab.key(Playback::Next);
    lab.frozen("s1");
    lab.key(Playback::Answer(1));
    let script = lab.script();
    assert!(
        script.is_over() && !script.playback.results[2].ok,
        "{:?}",
        script.playback.results
    );
    assert_eq!(
        (
            script.fatal_step_index(),
            script.displayed_text_index(),
            script.navigation_step_index()
        ),
        (Some(2), Some(1), 2)
    );
    assert_eq!(script.chapter_of(script.current_index()), Some((1, "First")));
    assert_eq!(script.passed_and_failed_counts(), (0, 1), "what failed counts");
    assert_eq!(lab.model.last_kind(), EntryKind::Lesson);
    insta::assert_snapshot!(lab.model.shared.journal.entries().next_back().unwrap().text);
    let notes = replab_ui::class::notes::Notes::for_running_lesson(&lab.model).unwrap();
    assert_eq!(
        (notes.step, notes.state.as_str(), &notes.next, &notes.next_note),
        (2, "stopped: it failed", &None, &None)
    );
    lab.key(Playback::Back);
    lab.key(Playback::Back);
    assert_eq!(lab.script().displayed_text_index(), Some(0));
    for _ in 0..4 {
        lab.key(Playback::Next);
    }

    assert_eq!(
        lab.script().displayed_text_index(),
        Some(1),
        "the texts after it are not come to"
    );

    assert!(
        !replab_report::Report::from_group(lab.model.first_group()).is_success(),
        "the exit code is 1"
    );
}

#[test]
fn jump_waits_for_an_unrelated_reset() {
    let mut lab = Lab::live(CHAPTERS, true);
    lab.key(Playback::Jump(2));
    lab.complete_reset();
    assert_eq!(lab.script().playback.at, 5);
    lab.key(Playback::Jump(1));
    let (own, _) = lab.actions.pop().unwrap();
    lab.up(own.0);
    lab.msg(Msg::Command("reset".parse().unwrap(), CommandOrigin::External(1)));
    let (other, _) = lab.actions.pop().unwrap();
    lab.key(Playback::Jump(0));
    lab.wait_ms(100);
    assert!(
        lab.actions.is_empty() && !lab.script().is_over(),
        "neither runs an action nor gives up"
    );
    lab.up(other.0);
    lab.wait_ms(100);
    let (id, action) = lab.actions.pop().expect("its own reset");
    assert!(matches!(action, Action::Reset(_)));
    lab.up(id.0);
    assert_eq!(lab.script().playback.at, 2);
}

#[test]
fn polled_sql_continues_on_first_match() {
    let wish = "[[step]]\nsql = \"SELECT 1\"\non = \"p\"\nvalue = 2\nwithin = \"20s\"\n";
    let mut lab = Lab::live(wish, true);
    for _ in 0..20 {
        lab.answer(rows(&["1"]));
        lab.wait_ms(300);
    }

    lab.answer(rows(&["1"]));
    lab.key(Playback::Leave);
    lab.wait_ms(60_000);
    lab.key(Playback::Return);
    lab.wait_ms(50);
    lab.answer(rows(&["2"]));
    assert!(lab.script().is_over() && lab.script().playback.results[0].ok);
}

#[test]
fn late_last_answer_does_not_hide_earlier_ones() {
    let wish = "[[step]]\nsql = \"SELECT 1\"\non = \"p\"\nvalue = 2\nwithin = \"1s\"\n[[step]]\npause = \"1s\"\n";
    let mut lab = Lab::live(wish, false);
    lab.answer(rows(&["1"]));
    lab.wait_ms(300);
    assert_eq!(lab.actions.len(), 1, "asked once more");
    lab.wait_ms(800);
    assert!(
        lab.details()[0].starts_with("rows 1, where 2 was expected after 11"),
        "{:?}",
        lab.details()
    );
    assert!(!lab.script().is_over(), "a failed observation doesn't end the lesson");
    let mut lab = Lab::live(wish, false);
    lab.wait_ms(1_100);
    assert!(
        lab.details()[0].contains("no answer") && lab.script().is_over(),
        "{:?}",
        lab.details()
    );
    lab.actions.clear();
}

#[test]
fn back_goes_to_chapter_start_then_previous_chapter() {
    let mut lab = Lab::live(CHAPTERS, true);
    lab.key(Playback::Next);
    assert_eq!(
        (lab.script().playback.at, lab.script().previous_chapter()),
        (2, 0),
        "at the first text of One"
    );
    lab.key(Playback::Next);
    assert_eq!(
        (lab.script().playback.at, lab.script().previous_chapter()),
        (3, 1),
        "further into One"
    );
    lab.key(Playback::Next);
    assert_eq!(
        (lab.script().playback.at, lab.script().previous_chapter()),
        (4, 1),
        "at the start of Two"
    );
    lab.key(Playback::Next);
    lab.key(Playback::Next);
    assert!(lab.script().is_over() && !lab.script().has_skipped_texts());
    assert_eq!(lab.script().previous_chapter(), 5);
}

#[test]
fn lesson_waits_for_a_user_reset() {
    let mut lab = Lab::live(CHAPTERS, true);
    lab.msg(Msg::Command("reset".parse().unwrap(), CommandOrigin::User));
    let (own, _) = lab.actions.pop().unwrap();
    lab.key(Playback::Jump(1));
    lab.wait_ms(100);
    assert!(lab.actions.is_empty() && !lab.script().is_over());
    lab.up(own.0);
    lab.wait_ms(100);
    let (id, action) = lab.actions.pop().expect("the lesson's own reset");
    assert!(matches!(action, Action::Reset(_)));
    lab.up(id.0);
    assert_eq!(lab.script().playback.at, 4);
}

#[test]
fn lesson_resumes_where_it_was_left() {
    let steps = "[[step]]\nsql = \"BEGIN\"\non = \"p\"\nsession = \"a\"\n[[step]]\nsay = \"One\"\n\
                 [[step]]\nwait = \"tried >= 5\"\nwithin = \"5s\"\n[[step]]\nsay = \"Two\"\n";
    let mut lab = Lab::live(steps, true);
    lab.answer(SqlResult {
        session_state: SessionState::InTransaction,
        ..SqlResult::default()
    });
    lab.key(Playback::Next);
    assert_eq!(lab.script().playback.at, 2);
    lab.key(Playback::Leave);
    assert!(lab.model.script().is_none() && !lab.closed, "its sessions stay open");
    lab.wait_ms(60_000);
    lab.key(Playback::Return);
    assert_eq!(
        lab.script().playback.at,
        2,
        "what it waits for has its whole time again"
    );
    lab.wait_ms(4_000);
    assert!(lab.script().playback.at == 2 && lab.model.shared.sessions[&name("a")].state_label() == "in_transaction");
    lab.wait_ms(2_000);
    assert!(lab.script().is_over() && !lab.script().playback.results[2].ok);
    lab.key(Playback::Leave);
    lab.key(Playback::Return);
    assert!(lab.script().is_over(), "one that is over can be read once more");
}

#[test]
fn a_text_waits_for_all_its_conditions() {
    let steps = r#"step = [{ observe = "Look", holds = ["state(p) = running", "state(s1) = frozen"] }]"#;
    let mut lab = Lab::live(steps, true);
    lab.wait(3_000);
    assert!(matches!(lab.script().playback.progress, StepProgress::Watching { .. }));
    lab.frozen("s1");
    assert!(matches!(lab.script().playback.progress, StepProgress::Reading(_)));

    let stored = serde_json::to_string(&lab.script().steps).unwrap();
    assert_eq!(serde_json::from_str::<Vec<Step>>(&stored).unwrap(), lab.script().steps);
}

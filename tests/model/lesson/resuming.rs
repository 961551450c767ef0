//! A lesson that is resumed in another lab keeps the learner's results.

use replab_data::Stamp;
use replab_lab::messages::Msg;
use replab_lesson::playback::Playback;
use replab_lesson::script::{Bookmark, HandIn, Script};
use replab_report::learner::LearnerReport;

use super::{Lab, QUESTION};
use crate::support::homework::{LESSON, copy_of};

const WRONG: usize = 0;
const RIGHT: usize = 1;

/// Takes a hint and answers in an earlier lab, and then resumes at the second chapter in this one.
fn resume_after_answering(lab: &mut Lab, choice: usize) {
    let mut earlier = Lab::live(QUESTION, true);
    for key in [Playback::Next, Playback::Hint, Playback::Answer(choice)] {
        earlier.key(key);
    }

    lab.msg(Msg::Resume(Box::new(Bookmark {
        chapter: Some("Second".to_owned()),
        ..earlier.script().bookmark("first")
    })));
    lab.complete_reset();
}

fn points_and_hints(lab: &Lab) -> (u32, usize) {
    let report = LearnerReport::from_script(lab.script(), Stamp(0));
    (report.points, report.hints)
}

#[test]
fn a_right_answer_survives_resuming_and_rebuilding() {
    let mut lab = Lab::live(QUESTION, true);
    resume_after_answering(&mut lab, RIGHT);
    assert_eq!(points_and_hints(&lab), (1, 1));

    lab.key(Playback::Jump(1));
    lab.complete_reset();
    assert_eq!(points_and_hints(&lab), (1, 1));
    assert_eq!(lab.script().correct_and_total_answers(), (1, 1));
}

#[test]
fn a_wrong_answer_stays_wrong() {
    let mut lab = Lab::live(QUESTION, true);
    resume_after_answering(&mut lab, WRONG);
    assert_eq!(points_and_hints(&lab), (0, 1));
}

#[test]
fn a_replaced_question_gets_no_earlier_result() {
    let mut lab = Lab::live(&QUESTION.replace("Which?", "Who?"), true);
    resume_after_answering(&mut lab, RIGHT);
    assert_eq!(points_and_hints(&lab), (0, 0));
}

#[test]
fn a_bookmark_fits_only_its_student() {
    let played_by = |hand_in: Option<(&str, &str)>| {
        let mut script = Lab::live(QUESTION, true).script().clone();
        script.file.hand_in = hand_in.map(|(name, fingerprint)| HandIn {
            name: name.to_owned(),
            fingerprint: fingerprint.to_owned(),
        });
        script
    };
    let bookmark = played_by(Some(("Ada", "1"))).bookmark("first");
    let others = [Some(("Ada", "1")), Some(("Ben", "1")), Some(("Ada", "2")), None];
    assert_eq!(
        others.map(|other| bookmark.fits(&played_by(other))),
        [true, false, true, false]
    );
}

#[test]
fn a_solved_task_keeps_its_points_when_the_lab_repeats_it() {
    let mut lab = Lab::of_file(LESSON, true);
    lab.resume_from(&Lab::play_homework(LESSON, RIGHT, 0), "first");
    lab.complete_reset();
    lab.wait(100);
    lab.frozen("s1");
    assert_eq!(lab.script().chapter_of(lab.script().playback.at), Some((3, "End")));
    assert_eq!(
        (lab.learner().points, lab.script().playback.skipped_texts.len()),
        (5, 0)
    );
    assert_eq!(lab.script().bookmark("second").first_lab, "first");
}

#[test]
fn a_students_copy_goes_back_to_its_task_with_all_points() {
    let copy = copy_of(LESSON).text;
    let mut lab = Lab::of_file(&copy, true);
    lab.resume_from(&Lab::play_homework(&copy, RIGHT, 0), "first");
    lab.complete_reset();
    assert!(lab.script().has_open_task());
    assert_eq!(lab.learner().points, 5);
}

#[test]
fn chapters_may_share_a_name() {
    let steps = r#"step = [{ chapter = "A", say = "0" }, { chapter = "B", say = "1" }, { chapter = "A", say = "2" }, { chapter = "B", say = "3" }]"#;
    let mut lab = Lab::live(steps, true);
    for at in 0..4 {
        assert_eq!(lab.script().step_of_bookmark(&lab.script().bookmark("first")), at);
        lab.key(Playback::Next);
    }
}

/// A bookmark finds its chapter by name, or else by number.
#[test]
#[ignore = "it is slow, so .ci/check and .ci/run run it"]
fn a_place_in_a_released_lesson_is_found_in_todays() {
    let released = replab_scenario::released::lessons().iter();
    for lesson in released.filter(|lesson| {
        ["901b8b00", "02284adf", "535975fd", "a266514c", "6d6c0c47", "d2ef36e8"].contains(&lesson.release)
    }) {
        let old = replab_scenario::parse(&lesson.name, &lesson.text).unwrap().script;
        let today = replab_scenario::load(&lesson.name).unwrap().script;
        for (at, chapter) in old.chapters().skip(1) {
            let mut played = Script::from(old.clone());
            played.playback.at = at;
            let bookmark = played.bookmark("lab");
            assert_ne!(today.step_of_bookmark(&bookmark), 0, "{}: {chapter}", lesson.name);
        }
    }
}

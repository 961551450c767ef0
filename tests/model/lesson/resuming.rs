//! A lesson that is resumed in another lab keeps the learner's results.

use replab_model::Stamp;
use replab_model::cluster::messages::{Msg, Playback};
use replab_model::lessons::script::HandIn;
use replab_report::learner::LearnerReport;

use super::{Lab, QUESTION};

const WRONG: usize = 0;
const RIGHT: usize = 1;

/// Takes a hint and answers in an earlier lab, and then resumes at the second chapter in this one.
fn resume_after_answering(lab: &mut Lab, choice: usize) {
    let mut earlier = Lab::live(QUESTION, true);
    for key in [Playback::Next, Playback::Hint, Playback::Answer(choice)] {
        earlier.key(key);
    }

    lab.msg(Msg::EarlierResults(earlier.script().results_to_save()));
    lab.key(Playback::Resume(1));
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
fn a_hand_in_gets_no_earlier_results() {
    let mut lab = Lab::live(QUESTION, true);
    lab.model.shared.script.as_mut().unwrap().hand_in = Some(HandIn {
        name: "Ada".to_owned(),
        fingerprint: String::new(),
    });
    resume_after_answering(&mut lab, RIGHT);
    assert_eq!(points_and_hints(&lab), (0, 0));
}

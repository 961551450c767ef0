//! A class that has played several editions of one lesson gets fair points.

use replab_cluster::decisions::step_record::StepRecord;
use replab_lesson::script::Script;
use replab_scenario::{SHIPPED, released};

use super::*;

/// A lesson with these questions, whose right answer is the first.
fn quiz(questions: &[&str]) -> String {
    let ask = |text| format!("[[step]]\nask = \"{text}\"\nchoices = [\"yes\", \"no\"]\nanswer = 1\nwhy = \"So.\"\n");
    let steps: String = questions.iter().map(ask).collect();
    format!("title = \"Quiz\"\nsummary = \"A quiz about the standbys of a primary.\"\n{steps}")
}

fn answered(text: &str, choices: &[usize]) -> Lab {
    let mut lab = Lab::of_file(text, true);
    for choice in choices {
        lab.keys(&[Playback::Answer(*choice), Playback::Next]);
    }
    lab
}

const BOTH: &str = " --lesson hw.toml old.toml";
const RAW: &str = " --scale-editions=false";
const QUESTIONS: [&str; 3] = ["Is p the primary?", "Is s1 the standby?", "Is the standby behind?"];

fn points(desk: &Desk, options: &str) -> Vec<u64> {
    let output = desk.run(&format!("grade in --json{BOTH}{options}"));
    let grades: Value = serde_json::from_slice(&output.stdout).unwrap();
    let students = grades["students"].as_array().unwrap().iter();
    students.map(|student| student["points"].as_u64().unwrap()).collect()
}

#[test]
fn full_marks_stay_full_marks_in_every_edition() {
    let old = quiz(&QUESTIONS[..2]);
    let new = quiz(&QUESTIONS);
    let desk = Desk::new(&[
        ("a", hand_in("A", 1, &answered(&old, &[0, 0]))),
        ("b", hand_in("B", 2, &answered(&old, &[0, 1]))),
        ("c", hand_in("C", 3, &answered(&new, &[0, 0, 1]))),
    ]);
    desk.write("old.toml", &old);
    desk.write("hw.toml", &new);

    for rule in ["first", "last", "best", "highest", "first-answer"] {
        for (option, expected) in [("", [3, 2, 2]), (" --scale-editions", [3, 2, 2]), (RAW, [2, 1, 2])] {
            assert_eq!(points(&desk, &format!(" --attempt {rule}{option}")), expected);
        }
    }

    for (option, points) in [("", "3"), (RAW, "2")] {
        let table = desk.stdout(&format!("grade in --gradebook book.csv --report all.csv{BOTH}{option}"));
        let first_row = |text: &str| text.lines().nth(1).unwrap().to_owned();
        let read = |file| first_row(&fs::read_to_string(desk.path().join(file)).unwrap());
        assert!(first_row(&table).contains(&format!("{points}/3")), "{table}");
        assert!(read("book.csv").ends_with(&format!(",{points}")));
        assert!(read("all.csv").ends_with(&format!(",{points},0")));
    }
}

#[test]
fn the_steps_of_two_editions_do_not_add_up_to_hide_a_wrong_answer() {
    let old = quiz(&QUESTIONS);
    let task =
        "[[step]]\ntask = \"Freeze s1.\"\ngoal = \"state(s1) = frozen\"\n[[step]]\nsolution = 1\ndo = \"freeze s1\"\n";
    let new = quiz(&QUESTIONS[..2]) + task;
    let mut later = answered(&new, &[1, 0]);
    later.frozen("s1");
    let desk = Desk::new(&[
        ("a", hand_in("A", 1, &answered(&old, &[1, 0, 0]))),
        ("b", hand_in("A", 2, &later)),
    ]);
    desk.write("old.toml", &old);
    desk.write("hw.toml", &new);
    assert_eq!(points(&desk, " --attempt first-answer"), [2]);
}

/// The student's first part was played with a wrong answer key, and the second with the right one.
#[test]
fn a_carried_answer_has_one_grade_and_raises_no_suspicion() {
    let desk = Desk::with_released(&[
        "535975fd/homework/in/part-1.replab",
        "535975fd/homework/in/part-2.replab",
    ]);
    desk.write("old.toml", &read_released("535975fd/homework/earlier/01-basics.toml"));
    let corrected = read_released("535975fd/homework/teacher/01-basics.toml");

    for (wording, is_right) in [("to the standby?", true), ("to a running standby?", false)] {
        desk.write("hw.toml", &edited(&corrected, "to a standby?", wording));
        let output = desk.run(&format!("grade in --json{BOTH}"));
        let grades: Value = serde_json::from_slice(&output.stdout).unwrap();
        let student = &grades["students"][0];
        for hand_in in student["hand_ins"].as_array().unwrap() {
            assert!(!urgent_flags(hand_in).contains(&"unconfirmed_results"), "{wording}");
            assert_eq!(hand_in["learner"]["questions"][1]["right"], is_right, "{wording}");
        }
        assert_eq!(student["points"], 9 + u32::from(is_right));
        assert_eq!(grades["lessons"][0]["questions"][0]["wrong"], u32::from(!is_right));
        let notes = String::from_utf8_lossy(&output.stderr);
        assert_eq!(notes.contains("except for"), !is_right, "{notes}");
    }
}

/// A student's own screen grades each hand-in alone, so a built-in lesson must not change a carried answer's grade.
#[test]
#[ignore = "it is slow, so .ci/check and .ci/run run it"]
fn a_right_answer_to_a_released_lesson_is_right_after_resuming_todays() {
    let with_bookmarks = ["901b8b00", "02284adf", "535975fd", "a266514c", "6d6c0c47", "d2ef36e8"];
    let mut compared = 0;
    let lessons = released::lessons().iter();
    for lesson in lessons.filter(|lesson| with_bookmarks.contains(&lesson.release)) {
        let Some((name, text)) = SHIPPED.iter().find(|(name, _)| *name == lesson.name) else {
            continue;
        };
        let mut old = Script::from(replab_scenario::parse(name, &lesson.text).unwrap().script);
        let today = replab_scenario::parse(name, text).unwrap().script;
        for at in 0..old.steps.len() {
            if let Some(answer) = old.question_at_step(at).map(|question| question.answer) {
                let record = StepRecord {
                    first_answer: Some(answer),
                    ..StepRecord::default()
                };
                old.set_step_record(at, record);
            }
        }

        let saved = replab_homework::SavedAttempt::new(old.bookmark("lab"), Some(&old));
        let carried = saved
            .bookmark_for(&today)
            .map_or(Vec::new(), |bookmark| bookmark.results);
        let context = format!("{} {name}", lesson.release);
        if lesson.text == *text {
            assert_eq!(carried.len(), old.step_records().count(), "{context}");
        } else {
            compared += carried.len();
        }

        for result in carried {
            let question = today.question_at_step(result.step).expect(&context);
            assert_eq!(
                result.record.first_answer,
                Some(question.answer),
                "{context}: {}",
                result.name
            );
        }
    }
    assert!(
        compared > 100,
        "only {compared} answers were carried into a changed lesson"
    );
}

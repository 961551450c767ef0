//! A hand-in of a built-in lesson is graded by the edition that was played.

use replab_scenario::released;

use super::*;

pub(super) fn text_of(release: &str, number: &str) -> &'static str {
    let mut lessons = released::lessons().iter();
    &lessons
        .find(|lesson| lesson.release == release && lesson.name.starts_with(number))
        .unwrap()
        .text
}

/// The hand-in of a student who has only opened this lesson.
fn opened(name: &str, text: &str) -> Vec<u8> {
    let lesson = replab_scenario::parse("lesson", text).unwrap();
    let mut messages = Lab::of_file(LESSON, true).text;
    if let (_, Msg::Open(config)) = &mut messages[0] {
        config.topology = lesson.topology;
        config.writer = lesson.writer;
        config.script = Some(lesson.script);
    }

    let who = HandIn {
        name: name.into(),
        fingerprint: copy_of(text).fingerprint,
    };
    encode_hand_in(&who, name, "", &messages[..1])
}

#[test]
fn an_old_hand_in_is_graded_by_its_own_edition() {
    for number in ["07", "58"] {
        let old = text_of("015e2af0", number);
        let desk = Desk::new(&[("a", opened("A", old))]);
        for options in [String::new(), format!(" --lesson {number}")] {
            let grades = desk.grades(&options);
            assert_eq!(grades["students"][0]["hand_ins"][0]["flags"], json!([]));
            assert_eq!(grades["lessons"][0]["fingerprint"], copy_of(old).fingerprint);
        }
    }
}

#[test]
fn editions_share_a_column_and_a_lower_maximum_is_flagged() {
    let desk = Desk::new(&[
        ("a", opened("A", text_of("015e2af0", "06"))),
        ("b", opened("B", text_of("6d6c0c47", "06"))),
    ]);
    assert_eq!(desk.results(""), json!([["A", 0, ["other_edition"]], ["B", 0, []]]));
    assert_eq!(desk.grades("")["lessons"].as_array().unwrap().len(), 1);
}

#[test]
fn a_built_in_lesson_that_was_not_assigned_is_flagged() {
    let desk = Desk::new(&[("a", played("A", 1, 1)), ("b", opened("B", text_of("7f14deec", "41")))]);
    assert_eq!(desk.results(HW), json!([["A", 5, []], ["B", 0, ["unassigned_lesson"]]]));
    assert_eq!(
        desk.results(" --lesson hw.toml 41"),
        json!([["A", 5, []], ["B", 0, []]])
    );
}

const FIRST_TASK_OF_71: &str = "02284adf/lesson-71/first-task.replab";

#[test]
fn a_copy_from_another_release_keeps_the_points() {
    let desk = Desk::with_released(&[FIRST_TASK_OF_71]);
    desk.write("course.toml", ONE_LESSON_COURSE);
    desk.write("hw.toml", &copy_of(text_of("901b8b00", "71")).text);
    for options in [" --course .", HW, " --course . --lesson 71", " --lesson 71 hw.toml"] {
        assert_eq!(desk.outcome(options), json!([4, 9, false]), "{options}");
    }

    desk.stdout("student-copy 71 hw.toml");
    assert_eq!(desk.outcome(" --course ."), json!([4, 9, false]));
}

#[test]
fn a_teachers_points_apply_to_every_release() {
    let desk = Desk::with_released(&[FIRST_TASK_OF_71]);
    desk.write(
        "hw.toml",
        &edited(text_of("901b8b00", "71"), "\ntask =", "\npoints = 11\ntask ="),
    );
    assert_eq!(desk.outcome(HW), json!([14, 19, false]));
}

#[test]
fn playing_the_built_in_lesson_instead_of_the_teachers_version_is_flagged() {
    let desk = Desk::with_released(&[FIRST_TASK_OF_71]);
    let original = text_of("02284adf", "71");
    let (shortened, _) = original.rsplit_once("[[step]]\ntask =").unwrap();
    let harder = edited(original, "commits_per_s > 0", "commits_per_s > 5");
    for (lesson, max_points) in [(shortened, 8), (&harder, 9)] {
        desk.write("hw.toml", lesson);
        assert_eq!(desk.outcome(HW), json!([4, max_points, true]));
    }
}

//! Each person whom a platform names has exactly one row, or a flag that says why not.

use super::*;

const BOTH: &str = " --lesson hw.toml second.toml";

fn second_lesson() -> String {
    LESSON.replace("Homework", "Second").replace("Which?", "And now?")
}

/// A hand-in of the second lesson with all 5 points.
fn second(name: &str, day: u32) -> Vec<u8> {
    hand_in(name, day, &Lab::play_homework(&second_lesson(), 1, 0))
}

/// A `@` in a path stands for the end of Moodle's folder name.
fn desk(files: &[(&str, Vec<u8>)]) -> Desk {
    let desk = Desk::new(&[]);
    fs::write(desk.path().join("second.toml"), second_lesson()).unwrap();
    for (path, bytes) in files {
        desk.add(&path.replace('@', "_assignsubmission_file/"), bytes);
    }
    desk
}

#[test]
fn moodle_assignments_add_up_in_two_folders_or_in_one() {
    for path in ["two/Zoë B_205@a", "one/Zoë B_205@a"] {
        let desk = desk(&[("one/Zoë B_101@a", played("Zoë B", 1, 0)), (path, second("zoë b", 2))]);
        assert_eq!(desk.results(BOTH), json!([["Zoë B", 8, []]]), "{path}");
    }
}

#[test]
fn assignments_with_different_typed_names_stay_apart_with_a_flag() {
    let desk = desk(&[("one/Li_1@a", played("Li 7", 1, 0)), ("two/Li_2@a", second("Li 8", 2))]);
    assert_eq!(
        desk.results(BOTH),
        json!([["Li 7", 3, ["same_name"]], ["Li 8", 5, ["same_name"]]])
    );
}

#[test]
fn a_retake_in_another_assignment_is_a_second_attempt() {
    let desk = desk(&[("one/Li_1@a", played("Li", 1, 0)), ("two/Li_2@a", played("Li", 2, 1))]);
    assert_eq!(desk.results(BOTH), json!([["Li", 5, ["several_attempts"]]]));
}

#[test]
fn namesakes_are_added_up_only_if_their_typed_names_differ() {
    let results = |one: &str, other: &str| {
        desk(&[
            ("one/Kim_11@a", played(one, 1, 0)),
            ("one/Kim_12@a", played(other, 2, 1)),
            ("two/Kim_21@a", second(other, 3)),
            ("two/Kim_22@a", second(one, 4)),
        ])
        .results(BOTH)
    };

    assert_eq!(results("Kim 1", "Kim 2"), json!([["Kim 1", 8, []], ["Kim 2", 10, []]]));
    let apart = [3, 5, 5, 5].map(|points| json!(["Kim", points, ["same_name"]]));
    assert_eq!(results("Kim", "Kim"), json!(apart));
}

#[test]
fn a_student_with_a_wrong_upload_has_a_row() {
    let zipped = zip_of(&[("hw.replab".to_owned(), played("Sam", 3, 1))]);
    let desk = desk(&[
        ("one/Ann_1@hw.replab", Vec::new()),
        ("one/Li_2@hw.toml", LESSON.into()),
        ("one/Li_3@a", played("Li", 1, 1)),
        ("one/Li_3@screenshot.png", b"PNG".to_vec()),
        ("one/scan_2026_0412_a.png", b"PNG".to_vec()),
        ("two/Ann_7@a", second("Ann", 2)),
        (
            "all.zip",
            zip_of(&[("Sam_4_assignsubmission_file/hw.zip".to_owned(), zipped)]),
        ),
    ]);

    let none = ["no_hand_in"];
    let expected = json!([["Ann", 5, none], ["Li", 0, none], ["Li", 5, []], ["Sam", 0, none]]);
    assert_eq!(desk.results(BOTH), expected);

    desk.stdout("grade in --lesson hw.toml --report g.csv");
    let csv = fs::read_to_string(desk.path().join("g.csv")).unwrap();
    assert!(csv.contains("Sam,,,,,0,no hand-in"), "{csv}");
}

#[test]
fn canvas_students_have_one_row_or_a_flag() {
    let desk = desk(&[
        ("one/anon_Aa1bb_901_hw.replab", played("Kim", 1, 1)),
        ("one/anon_Xk3pQ_902_hw.replab", played("Kim", 2, 0)),
        ("one/leebo_77_903_hw.replab", played("Bo", 3, 0)),
        ("two/leebo_77_904_hw.replab", second("Bo Lee", 4)),
        ("one/roesam_78_905_hw.replab", played("Sam", 5, 1)),
        ("two/roesam_78_906_hw.png", b"PNG".to_vec()),
    ]);

    let expected = json!([
        ["Kim", 5, []],
        ["Kim", 3, []],
        ["Bo", 3, ["several_names"]],
        ["Bo Lee", 5, ["several_names"]],
        ["Sam", 5, ["no_hand_in"]]
    ]);
    assert_eq!(desk.results(BOTH), expected);
}

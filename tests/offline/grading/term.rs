//! Grades over a term: resumed lessons, due dates, and the seats of a hosted class.

use super::*;

const COURSE: &str = " --course .";

/// `hw.toml` is due one minute after the labs of day 10 have started, and lesson 01 is for practice.
fn desk_with_course(files: &[(&str, Vec<u8>)]) -> Desk {
    let desk = Desk::new(files);
    let course = r#"
        title = "C"
        part = [
            { title = "Week 1", lessons = ["hw.toml"], due = 2026-01-10T11:01:00+01:00 },
            { title = "Practice", lessons = ["01"] },
        ]
    "#;
    fs::write(desk.path().join("course.toml"), course).unwrap();
    desk
}

fn answered(choice: usize) -> Lab {
    let mut lab = Lab::of_file(&copy_of(LESSON).text, true);
    lab.key(Playback::Answer(choice));
    lab
}

fn solve_task(mut lab: Lab, after_ms: u64) -> Lab {
    lab.key(Playback::Next);
    lab.wait(after_ms);
    lab.frozen("s1");
    lab
}

/// Resumes the lab of day 1 in its first chapter, and gives the right answer this time.
fn resumed(earlier: &Lab) -> Lab {
    let mut lab = Lab::of_file(&copy_of(LESSON).text, true);
    lab.resume_from(earlier, "lab1");
    lab.key(Playback::Answer(1));
    solve_task(lab, 1_000)
}

fn totals(grades: &Value) -> Value {
    let students = grades["students"].as_array().unwrap().iter();
    students
        .map(|row| json!([row["name"], row["points_on_time"], row["points_late"], row["points"]]))
        .collect()
}

#[test]
fn a_resumed_lesson_is_one_attempt_with_its_first_answers() {
    for (choice, points) in [(0, 3), (1, 5)] {
        let first = answered(choice);
        let desk = Desk::new(&[
            ("1", hand_in("Ada", 1, &first)),
            ("2", hand_in("Ada", 2, &resumed(&first))),
        ]);
        for rule in ["first", "last", "best", "highest"] {
            assert_eq!(
                desk.results(&format!("{HW} --attempt {rule}")),
                json!([["Ada", points, []]])
            );
        }
    }
}

#[test]
fn carried_results_need_the_students_own_earlier_hand_in() {
    let desk = Desk::new(&[("2", hand_in("Ada", 2, &resumed(&answered(1))))]);
    let flagged = json!(["Ada", 5, ["unconfirmed_results"]]);
    assert_eq!(desk.results(HW)[0], flagged);

    for (name, choice) in [("Ada", 0), ("Ben", 1)] {
        desk.add("1", &hand_in(name, 1, &answered(choice)));
        assert_eq!(desk.results(HW)[0], flagged);
    }
}

#[test]
fn each_point_counts_by_the_moment_at_which_it_was_earned() {
    for (task_ms, expected) in [(59_000, json!([["Ada", 5, 0, 5]])), (61_000, json!([["Ada", 2, 3, 5]]))] {
        let desk = desk_with_course(&[("1", hand_in("Ada", 10, &solve_task(answered(1), task_ms)))]);
        assert_eq!(totals(&desk.grades(COURSE)), expected);
    }
}

#[test]
fn neither_a_sleeping_laptop_nor_a_corrected_file_moves_the_due_date() {
    let mut lab = answered(1);
    lab.msg(Msg::Slept(3_600_000));
    let desk = desk_with_course(&[("1", hand_in("Ada", 10, &solve_task(lab, 1_000)))]);
    fs::write(desk.path().join("corrected.toml"), LESSON.replace("So.", "Thus.")).unwrap();
    for options in ["", " --lesson corrected.toml"] {
        let grades = desk.grades(&format!("{COURSE}{options}"));
        assert_eq!(totals(&grades), json!([["Ada", 2, 3, 5]]));
        assert_eq!(grades["max_points_assigned"], 5);
    }
}

#[test]
fn a_file_with_the_same_title_is_an_edition_of_the_courses_lesson() {
    let resit = LESSON.replace("= frozen", "!= running");
    let reworded = copy_of(&LESSON.replace("So.", "Thus.")).text;
    let desk = desk_with_course(&[
        ("a", played("Ada", 1, 1)),
        ("b", hand_in("Ben", 2, &Lab::play_homework(&reworded, 1, 0))),
        ("c1", played("Cleo", 3, 1)),
        ("c2", hand_in("Cleo", 4, &Lab::play_homework(&resit, 0, 0))),
    ]);
    fs::write(desk.path().join("resit.toml"), &resit).unwrap();

    for (rule, points) in [("last", 3), ("best", 5), ("first-answer", 5)] {
        let options = format!("{COURSE} --lesson resit.toml --attempt {rule}");
        let expected = json!([
            ["Ada", 5, []],
            ["Ben", 5, ["changed_lesson"]],
            ["Cleo", points, ["several_attempts"]]
        ]);
        assert_eq!(desk.results(&options), expected);
    }

    let grades = desk.grades(&format!("{COURSE} --lesson resit.toml"));
    let columns = grades["lessons"].as_array().unwrap().iter();
    let columns: Value = columns
        .map(|column| json!([column["lesson"], column["part"]]))
        .collect();
    assert_eq!(columns, json!([["resit", "Week 1"], ["01-first-steps", null]]));
    assert_eq!(grades["max_points_assigned"], 5);
}

#[test]
fn a_late_answer_to_a_reworded_question_keeps_the_earlier_point() {
    let reworded = LESSON.replace("Which?", "Is a standby a backup?");
    let late = Lab::play_homework(&reworded, 1, 0);
    let desk = desk_with_course(&[("1", played("Ada", 1, 1)), ("2", hand_in("Ada", 11, &late))]);
    fs::write(desk.path().join("hw.toml"), reworded).unwrap();
    let grades = desk.grades(&format!("{COURSE} --attempt first-answer"));
    assert_eq!(totals(&grades), json!([["Ada", 5, 0, 5]]));
}

#[test]
fn a_crash_after_the_due_date_keeps_the_earlier_points() {
    let mut lab = solve_task(answered(1), 1_000);
    lab.wait(120_000);
    let mut crashed = hand_in("Ada", 10, &lab);
    crashed.pop();
    let desk = desk_with_course(&[("1", played("Ada", 1, 0)), ("2", crashed)]);
    assert_eq!(desk.grades(COURSE)["students"][0]["points_on_time"], 5);
}

#[test]
fn a_wrong_answer_that_was_removed_from_the_bookmark_is_noticed() {
    let nothing_carried = resumed(&Lab::of_file(LESSON, true));
    let desk = Desk::new(&[
        ("1", hand_in("Ada", 1, &answered(0))),
        ("2", hand_in("Ada", 2, &nothing_carried)),
    ]);
    assert_eq!(desk.results(HW), json!([["Ada", 5, ["unconfirmed_results"]]]));
}

#[test]
fn the_gradebook_has_no_zero_for_a_part_that_is_not_due_yet() {
    let desk = desk_with_course(&[("1", played("Ada", 1, 1))]);
    let path = desk.path().join("course.toml");
    let course = fs::read_to_string(&path).unwrap();
    fs::write(path, course.replace("[\"01\"]", "[\"01\"], due = 9000-01-01T00:00:00Z")).unwrap();
    desk.grades(&format!("{COURSE} --gradebook book.csv"));
    assert!(
        fs::read_to_string(desk.path().join("book.csv"))
            .unwrap()
            .ends_with(",,5,\r\n")
    );
}

#[test]
fn work_after_the_due_date_neither_adds_nor_removes_points() {
    let desk = desk_with_course(&[
        ("a1", hand_in("Ada", 1, &answered(1))),
        ("a2", hand_in("Ada", 11, &resumed(&answered(1)))),
        ("b1", played("Ben", 2, 1)),
        ("b2", hand_in("Ben", 12, &answered(0))),
        ("c1", played("Cleo", 13, 1)),
    ]);
    let grades = desk.grades(COURSE);
    assert_eq!(
        totals(&grades),
        json!([["Ada", 2, 3, 5], ["Ben", 5, 0, 5], ["Cleo", 0, 5, 5]])
    );
    assert_eq!(grades["students"][1]["scores"][0]["finished"], true);
    assert_eq!(grades["max_points_assigned"], 5);
    assert!(grades["max_points"].as_u64() > Some(5));
}

#[test]
fn every_seat_but_the_teachers_has_a_row_and_playing_again_is_normal() {
    let desk = desk_with_course(&[
        ("ada.replab-seat/1", played("ada", 1, 0)),
        ("ada.replab-seat/2", played("ada", 2, 1)),
        ("prof.replab-seat/1", played("prof", 3, 1)),
    ]);
    for empty in ["0042.replab-seat", "ada.replab-seat/nobody.replab-seat"] {
        fs::create_dir(desk.path().join("in").join(empty)).unwrap();
    }

    let grades = desk.grades(&format!(
        "{COURSE} --attempt highest --exclude Prof,tutor --gradebook book.csv"
    ));
    assert_eq!(grades["lessons"][0]["questions"][0]["answered"], 1);
    assert_eq!(
        grades["students"][1]["hand_ins"][1]["flags"][0]["needs_attention"],
        false
    );
    assert_eq!(
        fs::read_to_string(desk.path().join("book.csv")).unwrap(),
        "Student,ID,SIS Login ID,Section,Week 1\r\n0042,,0042,,0\r\nada,,ada,,5\r\n"
    );
}

#[test]
fn a_drill_with_another_fault_than_the_courses_is_flagged() {
    let released = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released/e77a63f5/homework");
    let desk = Desk::new(&[("1", fs::read(released.join("drill.replab")).unwrap())]);
    fs::copy(released.join("course/02-reports.toml"), desk.path().join("hw.toml")).unwrap();
    let played_seed = desk.grades(HW)["students"][0]["hand_ins"][0]["learner"]["drill"]["seed"]
        .as_u64()
        .unwrap();

    for (seed, flags) in [(played_seed, json!([])), (played_seed + 1, json!(["other_seed"]))] {
        let course = format!("title = 'C'\npart = [{{ title = 'P', lessons = ['hw.toml'], seed = {seed} }}]");
        fs::write(desk.path().join("course.toml"), course).unwrap();
        assert_eq!(desk.results(COURSE)[0][2], flags);
    }
}

#[test]
fn an_empty_variable_counts_as_unset() {
    let desk = Desk::new(&[("1", played("Ada", 1, 1))]);
    let mut grade = Command::new(env!("CARGO_BIN_EXE_replab"));
    grade
        .args(["grade", "in", "--lesson", "hw.toml"])
        .current_dir(desk.path());
    grade.envs([("REPLAB_COURSE", ""), ("REPLAB_DISK_FLOOR", "")]);
    assert_eq!(grade.output().unwrap().status.code(), Some(0));
}

#[test]
fn a_course_that_extends_the_built_in_one_keeps_its_numbers_and_ticks() {
    let desk = desk_with_course(&[]);
    let completion = json!({"done": "", "times": 3, "held": 0, "failed": 0, "right": 0, "questions": 0, "hints": 0});
    let progress = json!({"replab_progress": 1, "lessons": {"01-first-steps": completion}});
    desk.add("replab/progress.json", progress.to_string().as_bytes());

    let path = desk.path().join("course.toml");
    let course = fs::read_to_string(&path).unwrap();
    for (extends, expected) in [(false, json!([1, 2, null])), (true, json!([76, 1, 3]))] {
        fs::write(&path, format!("extends_built_in = {extends}\n{course}")).unwrap();
        let mut list = Command::new(env!("CARGO_BIN_EXE_replab"));
        list.args(["list", "--json", "--runtime", "process", "--course"])
            .arg(&path);
        let output = list.env("XDG_STATE_HOME", desk.path().join("in")).output().unwrap();
        let rows: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(
            json!([rows[0]["number"], rows[1]["number"], rows[1]["progress"]["times"]]),
            expected
        );
    }
}

#[test]
fn the_option_wins_over_the_courses_rule_and_that_over_the_default() {
    let desk = desk_with_course(&[("1", played("Ada", 1, 1))]);
    let path = desk.path().join("course.toml");
    let course = fs::read_to_string(&path).unwrap();
    for (head, options, expected) in [
        ("", "", "highest"),
        ("attempt = 'first'", "", "first"),
        ("attempt = 'first'", " --attempt last", "last"),
    ] {
        fs::write(&path, format!("{head}\n{course}")).unwrap();
        assert_eq!(desk.grades(&format!("{COURSE}{options}"))["attempt"], expected);
    }
}

#[test]
fn a_course_with_an_impossible_offset_fails_the_check_but_is_graded_with_a_warning() {
    let desk = Desk::new(&[("1", played("Ada", 1, 1))]);
    for (time, check_code, has_warning) in [("14:00-06:00", 0, false), ("14:00-16:00", 3, true)] {
        let course = format!("title = 'C'\npart = [{{ title = 'P', lessons = 'hw.toml', due = '2026-01-10 {time}' }}]");
        fs::write(desk.path().join("course.toml"), course).unwrap();

        assert_eq!(desk.run("check .").status.code(), Some(check_code));

        let output = desk.run("grade in --json --course .");
        assert!(output.status.success(), "{output:?}");
        assert_eq!(!output.stderr.is_empty(), has_warning);
        let grades = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(totals(&grades), json!([["Ada", 5, 0, 5]]));
    }
}

#[test]
fn a_mistyped_extension_is_reported() {
    let desk = desk_with_course(&[("ada.replab-seat/1", played("ben", 11, 1))]);
    for (student, part, code, is_reported) in [
        ("Ada", "Week 1", 0, false),
        ("ben", "Week 1", 1, true),
        ("ada", "Week 2", 3, true),
    ] {
        let file = format!("[[extension]]\nstudent = '{student}'\npart = '{part}'\ndue = 2026-02-01T00:00:00Z");
        fs::write(desk.path().join("later.toml"), file).unwrap();
        let output = desk.run("grade in --course . --extensions later.toml");
        assert_eq!(
            (output.status.code(), !output.stderr.is_empty()),
            (Some(code), is_reported),
            "{output:?}"
        );
    }
}

fn extension(student: &str, year: u32) -> String {
    format!("[[extension]]\nstudent = '{student}'\npart = 'Week 1'\ndue = {year}-02-01T00:00:00Z\n")
}

#[test]
fn an_extension_either_takes_effect_or_gets_a_warning() {
    let desk = desk_with_course(&[("ada_4711_98765_hw.replab", played("Lovelace", 11, 1))]);
    for (file, is_extended, has_warning) in [
        (extension("ada (4711)", 2026), true, false),
        (extension("ada (4711) as Lovelace", 2026), true, false),
        (extension("ada", 2025), false, true),
        (extension("ada", 2026) + &extension("ada", 2027), true, true),
        (extension("ada", 2026) + &extension("4711", 2027), true, true),
    ] {
        desk.write("later.toml", &file);
        let output = desk.run("grade in --course . --extensions later.toml --json");
        assert_eq!(
            (output.status.code(), !output.stderr.is_empty()),
            (Some(0), has_warning),
            "{file}"
        );
        let student = &serde_json::from_slice::<Value>(&output.stdout).unwrap()["students"][0];
        assert_eq!(
            [student["points_on_time"] == 5, student["extensions"] != json!({})],
            [is_extended; 2],
            "{file}"
        );
    }
}

#[test]
fn check_recognises_a_list_of_extensions() {
    let desk = desk_with_course(&[]);
    for (file, options, expected) in [
        (extension("ada", 2026), "", json!([])),
        (extension("ada", 2025), COURSE, json!(["warning"])),
        (extension("ada", 2026).replace("Week", "Day"), COURSE, json!(["error"])),
        (extension("ada", 2026).replace('Z', ""), "", json!(["error"])),
    ] {
        desk.write("later.toml", &file);
        let rows: Vec<Value> =
            serde_json::from_slice(&desk.run(&format!("check later.toml --json{options}")).stdout).unwrap();
        assert_eq!(
            rows.iter().map(|row| row["severity"].clone()).collect::<Value>(),
            expected,
            "{file}"
        );
    }
}

#[test]
fn the_gradebook_has_canvas_ids_and_no_zero_without_a_due_date() {
    let desk = Desk::new(&[
        ("ada_4711_98765_hw.replab", played("Ada", 1, 1)),
        (
            "Ben_12_assignsubmission_file/hw",
            hand_in("Ben", 2, &Lab::of_file(LESSON, true)),
        ),
        ("cleo_1_2026_hw.replab", hand_in("Cleo", 3, &answered(0))),
    ]);
    fs::write(
        desk.path().join("course.toml"),
        "title = 'C'\npart = [{ title = 'P', lessons = 'hw.toml' }]",
    )
    .unwrap();
    for (options, unstarted) in [(COURSE, ""), (HW, "0")] {
        desk.grades(&format!("{options} --gradebook book.csv"));
        let book = fs::read_to_string(desk.path().join("book.csv"))
            .unwrap()
            .replace('"', "");
        let rows: Vec<&str> = book.lines().skip(1).collect();
        assert_eq!(
            rows,
            ["ada,4711,ada,,5", &format!("Ben,,Ben,,{unstarted}"), "cleo,,cleo,,0"]
        );
    }
}

#[test]
fn the_notes_keep_a_copys_answers_from_its_student() {
    for (text, has_answer) in [(LESSON.to_owned(), true), (copy_of(LESSON).text, false)] {
        let lab = Lab::of_file(&text, true);
        let notes = replab_ui::class::notes::Notes::for_running_lesson(&lab.model).unwrap();
        assert_eq!(notes.current_step.contains("that"), has_answer);
        assert_eq!(notes.next.is_some(), has_answer);
    }

    let mut in_seat = Command::new(env!("CARGO_BIN_EXE_replab"));
    let output = in_seat
        .args(["notes", "--lab", "none"])
        .env("REPLAB_SEAT", "ada")
        .output()
        .unwrap();
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("TEACHERS"),
        "{output:?}"
    );
}

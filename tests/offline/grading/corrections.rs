//! What a changed lesson does to the points and to a saved place.

use replab_homework::SavedAttempt;

use super::*;

#[test]
fn only_a_change_to_the_work_needs_attention() {
    let desk = Desk::new(&[("a", played("A", 1, 1))]);
    for (from, to, points, needs_attention) in [
        ("Done", "All done", 5, false),
        ("Which?", "Which one?", 5, false),
        ("points = 3", "points = 3\nwithin = '99s'", 5, false),
        ("answer = 2", "answer = 1", 3, false),
        ("Which?", "Is a standby a backup?", 5, true),
        ("points = 3", "points = 3\nhides_journal = true", 5, true),
        ("= frozen", "= down", 2, true),
        ("standbys = 1", "standbys = 2", 2, true),
    ] {
        fs::write(desk.path().join("hw.toml"), LESSON.replace(from, to)).unwrap();
        let student = &desk.grades(HW)["students"][0];
        assert_eq!(student["points"], points, "{to}");
        assert_eq!(
            student["hand_ins"][0]["flags"][0]["needs_attention"], needs_attention,
            "{to}"
        );
    }
}

#[test]
fn a_corrected_title_is_recognised_but_another_lesson_is_not() {
    let desk = Desk::new(&[("a", played("A", 1, 1))]);
    for (from, to, expected) in [
        ("Done", "Done!", json!([["A", 5, ["changed_lesson"]]])),
        ("= frozen", "= down", json!([["A", 0, ["unknown_lesson"]]])),
    ] {
        let lesson = LESSON.replace("Homework", "Housework").replace(from, to);
        fs::write(desk.path().join("hw.toml"), lesson).unwrap();
        assert_eq!(desk.results(HW), expected);
    }
}

#[test]
fn a_task_that_was_made_easier_is_not_carried_into_the_real_lesson() {
    let easier = Lab::play_homework(&LESSON.replace("= frozen", "= running"), 1, 0);
    assert_eq!(easier.learner().points, 5);
    let saved = SavedAttempt::new(easier.script().bookmark("lab1"), Some(easier.script()));

    let mut lab = Lab::of_file(LESSON, true);
    lab.msg(Msg::Resume(Box::new(saved.bookmark_for(lab.script()).unwrap())));
    lab.complete_reset();
    assert!(lab.script().has_open_task());
    assert_eq!(lab.learner().points, 2);

    let mut forged = Lab::of_file(LESSON, true);
    forged.resume_from(&easier, "lab1");
    let desk = Desk::new(&[("1", hand_in("A", 1, &easier)), ("2", hand_in("A", 2, &forged))]);
    assert_eq!(desk.results(HW)[0][2], json!(["changed_lesson", "unconfirmed_results"]));
}

#[test]
fn a_bookmark_survives_a_new_text_and_a_renamed_chapter() {
    let earlier = Lab::play_homework(LESSON, 1, 0);
    let corrected = LESSON
        .replacen("[[step]]", "[[step]]\nsay = 'New'\n[[step]]", 1)
        .replace("\"End\"", "\"The end\"");
    // Earlier releases stored no outline of the lesson.
    for played in [Some(earlier.script()), None] {
        let saved = SavedAttempt::new(earlier.script().bookmark("lab1"), played.map(|played| &played.file));
        let mut lab = Lab::of_file(&corrected, true);
        lab.msg(Msg::Resume(Box::new(saved.bookmark_for(lab.script()).unwrap())));
        assert_eq!(lab.learner().points, 5);
        assert_eq!(lab.script().navigation_step_index(), lab.script().steps.len() - 1);
    }
}

#[test]
fn a_copy_that_gives_an_answer_away_needs_attention() {
    let rehearsal = "[[step]]\nask = 'Which one?'\nchoices = ['this', 'that']\nanswer = 2\nwhy = 'So.'\n[[step]]";
    let edited = Lab::of_file(&LESSON.replacen("[[step]]", rehearsal, 1), true);
    let grades = Desk::new(&[("a", hand_in("A", 1, &edited))]).grades(HW);
    assert_eq!(
        grades["students"][0]["hand_ins"][0]["flags"][0]["needs_attention"],
        true
    );
}

#[test]
fn a_removed_chapter_heading_gives_no_task_away() {
    let mut earlier = Lab::of_file(LESSON, true);
    earlier.keys(&[Playback::Answer(1), Playback::Next]);
    let saved = SavedAttempt::new(earlier.script().bookmark("lab1"), Some(earlier.script()));
    let lab = Lab::of_file(&LESSON.replace("chapter = \"Task\"", ""), true);
    assert_eq!(
        lab.script()
            .step_of_bookmark(&saved.bookmark_for(lab.script()).unwrap()),
        0
    );
}

#[test]
fn a_replaced_question_can_be_answered_again() {
    let replaced = LESSON.replace("Which?", "Is a standby a backup?");
    let desk = Desk::new(&[
        ("1", played("A", 1, 0)),
        ("2", hand_in("A", 2, &Lab::play_homework(&replaced, 1, 0))),
    ]);
    fs::write(desk.path().join("hw.toml"), replaced).unwrap();
    assert_eq!(desk.results(&format!("{HW} --attempt first-answer"))[0][1], 5);

    desk.write("course.toml", &edited(ONE_LESSON_COURSE, "hw", "old"));
    desk.write("old.toml", LESSON);
    assert_eq!(
        desk.results(&format!("{HW} --course . --attempt first-answer"))[0][1],
        5
    );
}

#[test]
fn layout_costs_no_points_unless_it_changes_the_meaning() {
    let desk = Desk::with_released(&["015e2af0/homework/zoe.replab"]);
    let lesson = read_released("015e2af0/homework/course/01-grades.toml");
    for (from, to, is_same) in [
        ("CREATE TABLE", "CREATE  TABLE", true),
        (
            "(student text PRIMARY KEY, grade int)",
            "( -- A comment\\n student text PRIMARY KEY,grade int )",
            true,
        ),
        ("student || grade", "student||grade", true),
        ("replay_paused(s1) = no", "replay_paused(s1)==no", true),
        ("'Ada'", "'A da'", false),
        ("student || grade", "student | | grade", false),
        ("grade int", "gradeint", false),
        ("; INSERT", "; -- INSERT", false),
        ("replay_paused(s1) = no", "replay_paused(s1) != no", false),
    ] {
        desk.write("hw.toml", &edited(&lesson, from, to));
        let expected = if is_same {
            json!([5, 7, false])
        } else {
            json!([2, 7, true])
        };
        assert_eq!(desk.outcome(HW), expected, "{to}");
    }
}

#[test]
fn a_drills_goal_may_be_spaced_differently() {
    let desk = Desk::with_released(&["901b8b00/homework/in/drill.replab"]);
    let lesson = read_released("901b8b00/homework/course/02-commits.toml");
    desk.write("hw.toml", &edited(&lesson, "commits_per_s > 0", "commits_per_s>0"));
    assert_eq!(desk.outcome(HW), json!([4, 4, false]));
}

#[test]
fn the_first_file_supplies_the_answers_and_the_points() {
    let desk = Desk::new(&[("a", played("A", 1, 0))]);
    desk.write("course.toml", ONE_LESSON_COURSE);
    let repaired = edited(LESSON, "= frozen", "= down");
    for (from, to, expected) in [
        ("answer = 2", "answer = 1", json!([5, 5, false])),
        ("points = 3", "points = 10", json!([10, 12, false])),
        ("[\"this\", \"that\"]", "['that', 'this']", json!([5, 5, false])),
        ("[\"this\", \"that\"]", "['that one', 'this']", json!([5, 5, true])),
        ("[\"this\", \"that\"]", "['that', 'this', 'no']", json!([5, 5, true])),
    ] {
        desk.write("new.toml", &edited(&repaired, from, to));
        for options in [" --course . --lesson new.toml", " --lesson new.toml hw.toml"] {
            assert_eq!(desk.outcome(options), expected, "{to}{options}");
        }
    }
}

#[test]
fn a_result_that_no_longer_matches_is_flagged_and_the_earlier_file_restores_it() {
    let desk = Desk::new(&[("a", played("A", 1, 1))]);
    desk.write("course.toml", ONE_LESSON_COURSE);
    let (without_task, _) = LESSON.split_once("[[step]]\nchapter = \"Task\"").unwrap();
    for (lesson, points, max_points) in [
        (edited(LESSON, "[[step]]", "[[step]]\npause = '1s'\n[[step]]"), 2, 5),
        (edited(LESSON, "\"that\"]", "'that', 'neither']"), 3, 5),
        (
            edited(
                LESSON,
                "[\"this\", \"that\"]\nanswer = 2",
                "['that one', 'this one']\nanswer = 1",
            ),
            3,
            5,
        ),
        (without_task.to_owned(), 2, 2),
    ] {
        desk.write("new.toml", &lesson);
        assert_eq!(
            desk.outcome(" --lesson new.toml"),
            json!([points, max_points, true]),
            "{lesson}"
        );
        assert_eq!(
            desk.outcome(" --course . --lesson new.toml"),
            json!([5, 5, false]),
            "{lesson}"
        );
    }
}

#[test]
fn different_lessons_with_one_title_keep_their_columns() {
    let desk = Desk::new(&[("a", played("A", 1, 1))]);
    let other = "title = 'Homework'\nsummary = 'S'\nstep = [{ ask = 'Do commits wait?', choices = ['Yes', 'No'], answer = 2, why = 'No.' }]";
    desk.write("other.toml", other);
    assert_eq!(desk.outcome(" --lesson other.toml hw.toml"), json!([5, 6, false]));

    desk.write(
        "course.toml",
        &edited(ONE_LESSON_COURSE, "'hw.toml'", "['other.toml', 'hw.toml']"),
    );
    desk.write("new.toml", &edited(LESSON, "answer = 2", "answer = 1"));
    assert_eq!(desk.outcome(" --course . --lesson new.toml"), json!([3, 6, false]));
}

#[test]
fn an_answer_from_an_edition_with_another_setup_needs_attention() {
    let desk = Desk::new(&[("a", played("A", 1, 1))]);
    let other_setup = edited(LESSON, "[[step]]", "[[step]]\ndo = 'sync first 1 (s1)'\n[[step]]");
    desk.write("new.toml", &edited(&other_setup, "answer = 2", "answer = 1"));
    assert_eq!(desk.outcome(" --lesson new.toml hw.toml"), json!([3, 5, true]));
}

#[test]
fn a_question_with_another_text_and_answer_keeps_the_played_editions_answer() {
    let desk = Desk::new(&[("a", played("A", 1, 1))]);
    for (text, answer, expected) in [
        ("Which one?", "answer = 1", json!([5, 5, true])),
        ("Which one?", "answer = 2", json!([5, 5, false])),
        ("which", "answer = 1", json!([3, 5, true])),
    ] {
        desk.write(
            "new.toml",
            &edited(LESSON, "Which?", text).replace("answer = 2", answer),
        );
        assert_eq!(desk.outcome(" --lesson new.toml hw.toml"), expected, "{text} {answer}");
    }
}

#[test]
fn merged_files_are_named_with_the_students_who_gain_and_lose() {
    let desk = Desk::new(&[
        ("a", played("A", 1, 1)),
        ("b", played("B", 2, 0)),
        ("c", played("C", 3, 0)),
    ]);
    desk.write("new.toml", &edited(LESSON, "answer = 2", "answer = 1"));
    desk.write("copy.toml", &copy_of(LESSON).text);
    let note = |files: &str| String::from_utf8(desk.run(&format!("grade in --lesson {files}")).stderr).unwrap();

    let regraded = note("new.toml hw.toml");
    for part in ["of new.toml", "\"Which?\"", "2 students gain", "1 loses"] {
        assert!(regraded.contains(part), "{regraded}");
    }
    let unchanged = note("hw.toml new.toml");
    assert!(
        unchanged.contains("of hw.toml") && !unchanged.contains("Which?"),
        "{unchanged}"
    );
    assert_eq!(note("hw.toml copy.toml"), "");
}

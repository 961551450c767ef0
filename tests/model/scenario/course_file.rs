//! `course.toml`: the built-in course, and a teacher's folder.

use std::fs;
use std::os::unix::fs::symlink;

use replab_scenario::SHIPPED;
use replab_scenario::course::{BUILT_IN, Course, Language};
use tempfile::TempDir;

const NEW_LESSON: &str = include_str!("../../../assets/new-lesson.toml");

#[test]
fn every_shipped_lesson_is_in_one_part_under_its_own_number() {
    for (name, _) in SHIPPED {
        let lesson = BUILT_IN
            .lesson_of(name)
            .unwrap_or_else(|| panic!("add {name} to a part of assets/course.toml"));
        assert_eq!(format!("{:02}", lesson.number), name[..2]);
    }
    assert_eq!(BUILT_IN.lessons.len(), SHIPPED.len());
}

#[test]
fn a_listed_lesson_equals_the_one_that_is_played() {
    for (lesson, listed) in BUILT_IN.lessons.iter().zip(BUILT_IN.read_for_listing().unwrap()) {
        let played = replab_scenario::load(&lesson.source).unwrap();
        assert!(listed == played, "{}", lesson.name);
    }
}

#[test]
fn the_stages_take_about_two_and_three_hours_and_the_lecture_ninety_minutes() {
    let minutes = |source: &String| replab_scenario::load(source).unwrap().minutes.unwrap();
    for (stage, expected) in BUILT_IN.stages.iter().zip([90..=135, 150..=190]) {
        let total: u32 = BUILT_IN.lessons_in(stage).map(|lesson| minutes(&lesson.source)).sum();
        assert!(expected.contains(&total), "{}: {total}", stage.title);
    }
    assert_eq!(BUILT_IN.lecture.iter().map(minutes).sum::<u32>(), 90);
}

#[test]
fn a_core_lesson_plays_on_every_version_or_has_a_recording() {
    for lesson in BUILT_IN.lessons.iter().filter(|lesson| lesson.is_core) {
        let requires = replab_scenario::load(&lesson.source).unwrap().requires;
        let recording = replab_recording::shipped::find_shipped_recording(&lesson.source);
        assert!(requires <= Some(15) || recording.is_some(), "{}", lesson.name);
    }
}

#[test]
fn stages_have_their_own_order_and_core_has_that_of_the_parts() {
    for (head, expected) in [
        ("core = ['03', '01']", Some(vec![vec![0, 2]])),
        (
            "stage = [{ title = 'S', lessons = ['03', '01'] }]",
            Some(vec![vec![2, 0]]),
        ),
        (
            "core = ['02', '03']\nstage = [{ title = 'S', lessons = '03' }]",
            Some(vec![vec![2], vec![1]]),
        ),
        ("stage = [{ title = 'S', lessons = ['03', '03'] }]", None),
        ("stage = [{ title = 'S', lessons = '04' }]", None),
    ] {
        let dir = folder(&[], &one_part(head, "'01', '02', '03'"));
        let stages = Course::open(dir.path())
            .ok()
            .map(|course| course.stages.into_iter().map(|stage| stage.lessons).collect());
        assert_eq!(stages, expected, "{head}");
    }
}

#[test]
fn the_next_lesson_follows_the_parts_or_the_core_path() {
    let next = |name, core_only| {
        BUILT_IN
            .next_after(&BUILT_IN.find(name).unwrap().source, core_only)
            .map(|lesson| lesson.number)
    };

    assert_eq!(
        [next("08", false), next("73", true), next("33", false)],
        [Some(9), Some(20), Some(27)]
    );
    assert_eq!(
        [
            BUILT_IN.next_after("mine.toml", false),
            BUILT_IN.next_after("59-fail-over-by-hand", true)
        ],
        [None; 2]
    );
}

#[test]
fn the_lesson_to_start_from_has_no_diagnostics() {
    assert_eq!(replab_scenario::check("new.toml", NEW_LESSON).count_summary(), None);
}

/// A folder with these lessons and this `course.toml`.
fn folder(lessons: &[&str], course: &str) -> TempDir {
    let dir = tempfile::Builder::new().prefix("mon cours é").tempdir().unwrap();
    for lesson in lessons {
        let path = dir.path().join(lesson);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, NEW_LESSON).unwrap();
    }
    fs::write(dir.path().join("course.toml"), course).unwrap();
    dir
}

fn one_part(head: &str, lessons: &str) -> String {
    format!("title = 'T'\n{head}\n[[part]]\ntitle = 'P'\nlessons = [{lessons}]\n")
}

#[test]
fn listing_reports_a_refused_command_in_a_teachers_lesson() {
    let dir = folder(&["a.toml"], &one_part("", "'a.toml'"));
    let course = Course::open(dir.path()).unwrap();
    for (command, is_valid) in [("stop p", true), ("start p", false)] {
        let lesson = format!("title = 'A'\nsummary = 'B'\n[[step]]\ndo = '{command}'\n");
        fs::write(dir.path().join("a.toml"), lesson).unwrap();
        assert_eq!(course.read_for_listing().is_ok(), is_valid, "{command}");
    }
}

#[test]
fn lessons_keep_the_numbers_of_their_files_if_all_differ() {
    for (listed, numbers) in [
        ("'22-b.toml', '3 a.toml', '07'", &[22, 3, 7][..]),
        ("'22-b.toml', 'more/c.toml'", &[1, 2]),
        (r"'22-b.toml', 'more\c.toml'", &[1, 2]),
        ("'3 a.toml', '03'", &[1, 2]),
        ("'2026-d.toml', './22-b.toml'", &[1, 2]),
    ] {
        let dir = folder(
            &["22-b.toml", "3 a.toml", "more/c.toml", "2026-d.toml"],
            &one_part("", listed),
        );
        let course = Course::open(dir.path()).unwrap();
        assert_eq!(
            course.lessons.iter().map(|lesson| lesson.number).collect::<Vec<_>>(),
            numbers,
            "{listed}"
        );
        assert_eq!(course.read_for_listing().unwrap().len(), numbers.len());
        assert_eq!(
            course.resolve(&numbers[1].to_string()).unwrap(),
            course.lessons[1].source
        );
        assert!(
            course
                .resolve("8")
                .unwrap_err()
                .to_string()
                .contains("the course has no lesson 8")
        );
    }
}

#[test]
fn the_default_class_is_the_named_one_or_the_core_path_or_all() {
    for (head, expected) in [
        ("class = ['c', '1']\ncore = 'b.toml'", "ca"),
        ("core = 'b.toml'", "b"),
        ("", "abc"),
    ] {
        let dir = folder(
            &["a.toml", "b.toml", "c.toml"],
            &one_part(head, "'a.toml', 'b.toml', 'c.toml'"),
        );
        let course = Course::open(&dir.path().join("course.toml")).unwrap();
        let names: String = course
            .class
            .iter()
            .map(|source| course.lesson_of(source).unwrap().name.clone())
            .collect();
        assert_eq!(names, expected);
    }
}

#[test]
fn errors_in_a_course_file_have_a_position_and_a_next_step() {
    let outside = folder(&["other.toml"], "");
    let absolute = format!("'{}'", outside.path().join("other.toml").display());
    for (course, line, message) in [
        (one_part("", "'intr.toml'"), 5, "did you mean `intro.toml`?"),
        (one_part("", "'intro'"), 5, "with its extension: \"intro.toml\""),
        (one_part("", ""), 5, "not an empty list"),
        (one_part("", "'99'"), 5, "no built-in lesson `99`"),
        (
            one_part("", "'intro.toml', 'more/Intro.toml'"),
            5,
            "already has a lesson called `intro`",
        ),
        (one_part("", "'more/index.toml'"), 5, "can't be called `index`"),
        (one_part("", "'course.toml'"), 5, "is not a lesson"),
        (one_part("", "'../other.toml'"), 5, "must be inside the course's folder"),
        (one_part("", &absolute), 5, "must be inside the course's folder"),
        (one_part("", "'more/link.toml'"), 5, "a link to a file outside"),
        (
            one_part("", "'more/elsewhere/other.toml'"),
            5,
            "a link to a file outside",
        ),
        (
            one_part("language = 'Deutsch'", "'intro.toml'"),
            2,
            "not a language tag",
        ),
        (
            one_part("langauge = 'de'", "'intro.toml'"),
            2,
            "did you mean `language`?",
        ),
        (one_part("core = ['07']", "'intro.toml'"), 2, "no part has that lesson"),
        (
            one_part("", "'intro.toml'") + "[[part]]\ntitle = 'P'\nlessons = '07'",
            7,
            "another part has this title",
        ),
        ("title = 'T'".to_owned(), 1, "needs a [[part]]"),
        (one_part("", "'07'"), 1, "warning: intro.toml is not listed in any part"),
    ] {
        let dir = folder(&["intro.toml", "more/Intro.toml", "more/index.toml"], &course);
        symlink(outside.path().join("other.toml"), dir.path().join("more/link.toml")).unwrap();
        symlink(outside.path(), dir.path().join("more/elsewhere")).unwrap();
        let (read, diagnostics) = Course::check(dir.path()).unwrap();
        let [only] = &diagnostics.shown[..] else {
            panic!("{course}\n{diagnostics}")
        };

        assert!(
            only.line == line && only.to_string().contains(message),
            "{course}\n{diagnostics}"
        );
        assert_eq!(read.is_some(), message.starts_with("warning"), "{course}");
    }
}

#[test]
fn the_direction_follows_the_language_and_its_script() {
    for (tag, expected) in [
        ("ar", true),
        ("fa_IR", true),
        ("az-Arab", true),
        ("sd-Deva", false),
        ("pt-BR", false),
    ] {
        assert_eq!(tag.parse::<Language>().unwrap().is_right_to_left(), expected, "{tag}");
    }
}

#[test]
fn lesson_files_are_found_in_any_case_of_their_extension_and_any_form_of_their_accents() {
    let dir = folder(
        &["01-grades.TOML", "02-de\u{301}pannage.toml"],
        &one_part("", "'01-grades.TOML', '02-d\u{e9}pannage.toml'"),
    );
    let (course, diagnostics) = Course::check(dir.path()).unwrap();
    assert_eq!(diagnostics.count_summary(), None, "{diagnostics}");
    assert_eq!(course.as_ref().unwrap().lessons[0].name, "01-grades");
    assert_eq!(course.unwrap().read_for_listing().unwrap().len(), 2);
}

#[test]
fn refusals_of_a_folder_name_their_cause() {
    let refusal = |dir: &TempDir| Course::open(dir.path()).unwrap_err().to_string();
    let dir = folder(&["a.toml"], &one_part("", "'a.toml', 7"));
    assert!(refusal(&dir).contains("each item of `lessons` must be a quoted string, not 7"));

    let course = one_part("", "'a.toml'");
    let save_as_utf16 = |text: &str| {
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        fs::write(dir.path().join("course.toml"), bytes).unwrap();
    };
    save_as_utf16(&format!("\u{feff}{course}"));
    assert_eq!(Course::open(dir.path()).unwrap().lessons[0].name, "a");
    save_as_utf16(&course);
    assert!(refusal(&dir).contains("UTF-16"));

    for (from, to) in [("course.toml", "Course.TOML"), ("Course.TOML", "course.toml.txt")] {
        fs::rename(dir.path().join(from), dir.path().join(to)).unwrap();
        assert!(
            refusal(&dir).contains(&format!("it has `{to}`: rename")),
            "{}",
            refusal(&dir)
        );
    }
}

#[test]
fn a_course_that_extends_the_built_in_one_still_finds_the_lessons_that_it_does_not_assign() {
    for extends in [true, false] {
        let dir = folder(&[], &one_part(&format!("extends_built_in = {extends}"), "'01'"));
        let course = Course::open(dir.path()).unwrap();
        assert_eq!(course.resolve("07").is_ok(), extends);
        assert!(course.resolve("99").is_err() && course.find("07").is_none());
    }
}

#[test]
fn a_due_date_that_may_be_a_range_of_times_is_ambiguous() {
    for (time, is_clear) in [
        (" 10:00-12:00", false),
        (" 10:00 - 12:00", false),
        (" 8:00-10", false),
        (" 14:00-16:00", false),
        (" 11:00-01:00", false),
        (" 09:00-05:00", true),
        (" 18:00-05:00", true),
        (" 10:00+12:00", true),
        (" 10:00 UTC-12", true),
        ("T00:00-05:00", true),
        (" 00:00:00-05:00", true),
        (" 01:00 America/New_York", true),
    ] {
        let due: replab_scenario::course::DueDate = format!("2027-01-15{time}").parse().unwrap();
        assert_eq!(due.validate().is_ok(), is_clear, "{time}");
    }
}

//! The start screen's pages and keys, with the built-in lessons.

use std::collections::BTreeSet;

use insta::assert_snapshot;
use proptest::prelude::*;
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use replab_data::tone::Tone;
use replab_lesson::script::StepKind;
use replab_scenario::course::BUILT_IN;
use replab_ui::input::bindings::TABLE;
use replab_ui::input::keys::{Key, KeyInput};
use replab_ui::start_menu::{Latest, MenuEntry, MenuTarget, Page, SearchText, StartIntent, StartMenu, render};
use replab_ui::view::View;
use replab_ui::windows::help::HelpWindow;

use super::{text, view, with};
use crate::ui::readable::{SIZES, words};

const SMALL: (u16, u16) = (80, 24);

/// The learner has played the first four lessons, of which three are on the core path.
fn menu() -> StartMenu {
    let mut menu = StartMenu {
        machine: "Nodes run as local processes (PostgreSQL 18.6).".into(),
        notes: vec![(Tone::Warn, "Can't use Docker: Permission denied (os error 13).".into())],
        stages: BUILT_IN.stages.clone(),
        ..StartMenu::default()
    };
    for (lesson, file) in BUILT_IN.lessons.iter().zip(BUILT_IN.read_for_listing().unwrap()) {
        let target = MenuTarget::Lesson(lesson.source.clone());
        menu.lessons.push(MenuEntry {
            group: lesson.part.clone(),
            number: Some(lesson.number),
            text: SearchText::of(&file.script),
            cluster: Some(file.topology),
            minutes: file.minutes,
            result: (lesson.number <= 4).then(|| "done 2026-12-01, 2 of 3 questions right".into()),
            is_core: lesson.is_core,
            is_drill: file.script.drill.is_some(),
            ..MenuEntry::new(target, file.script.title, file.script.summary)
        });
    }

    menu.home = vec![
        MenuEntry::new(
            menu.next_lesson().unwrap().target.clone(),
            "Continue",
            "The next lesson",
        ),
        MenuEntry::new(MenuTarget::Page(Page::Drills), "Drills", "Find a fault"),
        MenuEntry::new(MenuTarget::Page(Page::Lessons), "Browse", "All lessons"),
    ];
    menu
}

fn draw_with(menu: &StartMenu, view: &View, (columns, rows): (u16, u16)) -> String {
    let mut terminal = Terminal::new(TestBackend::new(columns, rows)).unwrap();
    terminal.draw(|frame| render(frame, menu, view)).unwrap();
    text(terminal.backend().buffer())
}

fn draw(menu: &StartMenu, size: (u16, u16)) -> String {
    draw_with(menu, &view(), size)
}

fn press(menu: &mut StartMenu, key: Key) -> Option<StartIntent> {
    menu.handle_input(SMALL, &KeyInput::Key(key))
}

fn after_typing(menu: &StartMenu, keys: &str) -> StartMenu {
    let mut menu = menu.clone();
    for key in keys.chars() {
        assert_eq!(press(&mut menu, Key::Char(key)), None, "{keys}");
    }
    menu
}

#[test]
fn pages() {
    let menu = menu();
    for size in SIZES {
        assert_snapshot!(format!("home_{}x{}", size.0, size.1), draw(&menu, size));
    }
    for (name, keys, size) in [
        ("lessons", "3", SMALL),
        ("drills", "j ", SMALL),
        ("result", "3", (160, 45)),
        ("cascade", "/cascading", (120, 30)),
        ("regions", "31", (160, 45)),
    ] {
        assert_snapshot!(name, draw(&after_typing(&menu, keys), size));
    }
    assert_snapshot!("help", draw_with(&menu, &with(HelpWindow::new(TABLE)), SMALL));
}

#[test]
fn each_lesson_is_shown_whole_and_opened_by_its_number() {
    let menu = menu();
    for lesson in &menu.lessons {
        let mut menu = after_typing(&menu, &lesson.number_label());
        let shown = words(&draw(&menu, SMALL));
        assert!(
            shown.contains(&lesson.title) && shown.contains(&lesson.summary),
            "{shown}"
        );
        assert_eq!(
            press(&mut menu, Key::Enter),
            Some(StartIntent::Open(lesson.target.clone()))
        );
    }
}

#[test]
fn digits_and_vi_keys_select_a_lesson() {
    let mut menu = menu();
    for (keys, number) in [
        ("8", 8),
        ("103", 3),
        ("99", 9),
        ("1j3", 3),
        ("ll", 6),
        ("9h", 6),
        ("9k", 8),
    ] {
        assert_eq!(
            after_typing(&menu, keys).selected_entry().unwrap().number,
            Some(number),
            "{keys}"
        );
    }

    assert_eq!(press(&mut menu, Key::Esc), None);
    assert_eq!(press(&mut menu, Key::Char('d')), None);
    assert_eq!(press(&mut menu, Key::Char('?')), Some(StartIntent::Help));
    assert_eq!(press(&mut menu, Key::Char('q')), Some(StartIntent::Quit));
}

fn search(menu: &StartMenu, query: &str) -> Vec<u32> {
    let mut menu = menu.clone();
    menu.handle_input(SMALL, &KeyInput::Burst(format!("/{query}")));
    menu.visible_entries().iter().filter_map(|entry| entry.number).collect()
}

#[test]
fn search_finds_titles_first_and_then_texts() {
    let menu = menu();
    for (query, first) in [
        ("PG_REWIND", 22),
        ("commit quorum", 11),
        ("failsafe_mode", 65),
        ("disk full", 25),
        ("double charge", 50),
        ("pg.hba", 2),
        ("primary_conninfo", 2),
        ("eventual consistency", 3),
        ("horizontal scaling", 5),
        ("first 2", 9),
        ("multi master", 28),
        ("chatty", 32),
        ("Master-Slave", 1),
        ("failback", 22),
        ("how to promote", 21),
        ("old primary comes back", 22),
        ("high availability", 64),
        ("last write wins", 28),
        ("docker compose", 32),
    ] {
        assert_eq!(search(&menu, query).first(), Some(&first), "{query}");
    }
    assert_eq!(search(&menu, "slave"), search(&menu, "standby"));
    assert!(search(&menu, "insert hangs")[..2].contains(&73));
    assert!(search(&menu, "disk full").contains(&74));
    assert!(search(&menu, "mysql").is_empty());
}

#[test]
fn search_finds_the_lesson_for_a_pasted_error() {
    let menu = menu();
    for (message, first) in [
        (
            r#"no pg_hba.conf entry for replication connection from host "10.0.0.2", user "rep", no encryption"#,
            2,
        ),
        (
            "requested WAL segment 000000010000000000000003 has already\n  been removed",
            37,
        ),
        (
            r#"could not start WAL streaming: ERROR:  replication slot "db2" does not exist"#,
            25,
        ),
        ("requested timeline 2 is not a child of this server's history", 22),
        ("canceling statement due to conflict with recovery", 18),
        ("cannot execute INSERT in a read-only transaction", 3),
        (
            r#"cannot update table "t" because it does not have a replica identity and publishes updates"#,
            39,
        ),
        (
            r#"logical replication target relation "public.t" is missing replicated column: "c""#,
            29,
        ),
        (r#"duplicate key value violates unique constraint "t_pkey""#, 30),
        ("recovery ended before configured recovery target was reached", 35),
        ("archive command failed with exit code 1", 36),
        (r#"publication "pub" does not exist"#, 38),
        (r#"password authentication failed for user "rep""#, 71),
    ] {
        let line = format!("2026-01-02 03:04:05.678 UTC [42] ERROR:  {message}");
        assert_eq!(search(&menu, &line).first(), Some(&first), "{message}");
    }
}

#[test]
fn every_setting_and_function_in_a_core_lesson_finds_it() {
    let menu = menu();
    for lesson in BUILT_IN.lessons.iter().filter(|lesson| lesson.is_core) {
        let mut texts = String::new();
        for step in replab_scenario::load(&lesson.source).unwrap().script.steps {
            match step.kind {
                StepKind::Say(text) | StepKind::Observe(text) | StepKind::Task(text) => texts += &text,
                StepKind::Ask(question) => texts += &format!("{} {}", question.text, question.why),
                _ => {}
            }
            texts.push(' ');
        }

        let words = texts.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let names: BTreeSet<&str> = words.filter(|word| word.trim_matches('_').contains('_')).collect();
        for name in names {
            assert!(
                search(&menu, name).contains(&lesson.number),
                "{name} in {}",
                lesson.name
            );
        }
    }
}

#[test]
fn search_matches_from_the_start_of_words_and_prefers_rare_ones() {
    let menu = menu();
    assert!(search(&menu, "hange").is_empty());
    for (query, first) in [
        ("wal_log_hints", 22),
        ("pg_basebackup hangs", 2),
        (
            r#"pg_rewind: error: target server needs to use either data checksums or "wal_log_hints = on""#,
            22,
        ),
    ] {
        assert_eq!(search(&menu, query).first(), Some(&first), "{query}");
    }
}

#[test]
fn search_gives_no_cause_away() {
    let incident = r#"
        title = "T"
        summary = "S"
        step = [
            { do = "replay pause s1", chapter = "secret" },
            { task = "A complaint", goal = "waiting = 0", hint = "secret", note = "secret" },
            { say = "The secret" },
        ]"#;
    let mut menu = menu();
    menu.lessons[0].text = SearchText::of(&replab_scenario::parse("t", incident).unwrap().script);
    assert!(search(&menu, "complaint").contains(&1));
    for (cause, lesson) in [
        ("secret", 1),
        ("replay pause", 1),
        ("wal_keep_size", 74),
        ("slot", 44),
        ("application_name", 41),
    ] {
        assert!(!search(&menu, cause).contains(&lesson), "{cause}");
    }
}

#[test]
fn the_course_resumes_a_lesson_or_else_skips_none() {
    let mut menu = menu();
    let index = |number| {
        BUILT_IN
            .lessons
            .iter()
            .position(|lesson| lesson.number == number)
            .unwrap()
    };
    menu.lessons[index(8)].is_started = true;
    for (latest, next) in [
        (None, 8),
        (Some(Latest::Left(index(50))), 50),
        (Some(Latest::Finished), 6),
    ] {
        menu.latest = latest;
        assert_eq!(menu.next_lesson().unwrap().number, Some(next), "{latest:?}");
    }

    menu.lessons[index(6)].is_watched = true;
    assert_eq!(menu.next_lesson().unwrap().number, Some(8));

    for lesson in menu.lessons.iter_mut().filter(|lesson| lesson.is_core) {
        lesson.result = Some("done".into());
    }
    assert_eq!(menu.next_lesson().unwrap().number, Some(72));
}

#[test]
fn escape_goes_back_one_step_and_keeps_the_selection() {
    let mut menu = after_typing(&menu(), "/haproxy");
    press(&mut menu, Key::Esc);
    assert_eq!(menu.visible_entries().len(), BUILT_IN.lessons.len());
    assert_eq!(menu.selected_entry().unwrap().number, Some(70));

    press(&mut menu, Key::Esc);
    assert_eq!(menu.selected_entry().unwrap().target, MenuTarget::Page(Page::Lessons));
}

#[test]
fn a_click_selects_and_a_second_one_opens() {
    let mut menu = menu();
    let row = draw(&menu, SMALL)
        .lines()
        .position(|line| line.contains("Find a fault"));
    let click = KeyInput::Click(10, row.unwrap() as u16);

    menu.handle_input(SMALL, &click);
    assert_eq!((menu.page, menu.selected), (Page::Home, 1));
    menu.handle_input(SMALL, &click);
    assert_eq!(menu.page, Page::Drills);
}

#[test]
fn any_input_at_any_size_leaves_an_entry_selected() {
    let start = menu();
    let named = [Key::Enter, Key::Esc, Key::Backspace, Key::Down, Key::End, Key::PageUp];
    let keys: Vec<Key> = "/079hlé ".chars().map(Key::Char).chain(named).collect();
    let input = prop_oneof![
        5 => prop::sample::select(keys).prop_map(KeyInput::Key),
        1 => (0..170_u16, 0..50_u16).prop_map(|(x, y)| KeyInput::Click(x, y)),
    ];

    proptest!(|(inputs in prop::collection::vec(input, 0..12), size in (0..170_u16, 0..50_u16))| {
        let mut menu = start.clone();
        for input in &inputs {
            menu.handle_input(size, input);
            prop_assert!(menu.selected_entry().is_some() || menu.visible_entries().is_empty());
        }
        draw(&menu, size);
    });
}

#[test]
fn a_letter_of_another_alphabet_gets_a_hint_until_the_next_key() {
    let has_hint = |keys: &str| draw(&after_typing(&menu(), keys), (80, 24)).contains("keyboard layout");
    assert!(has_hint("й"));
    assert!(!has_hint("йj") && !has_hint("/й"));
}

//! A class runs from one button, and self-study and homework don't.

use replab_cluster::command::Command;
use replab_data::Stamp;
use replab_ui::View;
use replab_ui::class::agenda::Agenda;
use replab_ui::class::{ClassStatus, Schedule};
use replab_ui::input::keys::{Intent, Key, QuitMode, Seek};
use replab_ui::view::Past;

use super::*;
use crate::ui::screens::{picture, press, view};

const QUESTION: &str = r#"step = [
    { say = "Opening" },
    { ask = "How many?", choices = ["Few", "Many"], answer = 2, why = "Explanation" },
    { sql = "SELECT 4711", on = "p" },
]"#;
const TASK: &str = r#"step = [
    { task = "Freeze s1", goal = "state(s1) = frozen", hint = "Try" },
    { solution = 1, do = "freeze s1" },
]"#;

pub struct Class {
    pub lab: Lab,
    pub view: View,
}

impl Class {
    pub fn new(steps: &str) -> Self {
        let lessons = [("one".to_owned(), 5), ("two".to_owned(), 5)];
        let class = Schedule::for_lessons(&lessons, None).into_iter().next();
        let mut lab = Lab::live(steps, true);
        lab.model.edit_lesson(|script| script.file.has_presenter = true);
        Self {
            lab,
            view: View { class, ..view() },
        }
    }

    pub fn self_study(steps: &str) -> Self {
        Self {
            lab: Lab::live(steps, true),
            view: view(),
        }
    }

    pub fn screen(&mut self) -> String {
        self.view.sync_with_lesson(&self.lab.model);
        picture(&self.lab.model, &self.view, (80, 24))
    }

    pub fn press(&mut self, key: Key) -> Vec<Intent> {
        self.screen();
        let intents = press(&mut self.view, &self.lab.model, key);
        if let [Intent::Play(playback)] = intents[..] {
            self.lab.key(playback);
        }
        intents
    }
}

#[test]
fn one_button_leads_through_the_vote_the_output_and_the_answer_to_the_next_lesson() {
    for button in [Key::Char(' '), Key::PageDown] {
        let mut class = Class::new(QUESTION);
        class.press(button);
        assert!(class.lab.script().is_awaiting_answer());

        class.press(button);
        class.lab.answer(rows(&["815"]));
        let output = class.screen();
        assert!(output.contains("815") && output.contains("How many?"), "{output}");
        assert!(!output.contains("Explanation") && !output.contains("Many"), "{output}");

        class.press(button);
        let answer = class.screen();
        assert!(answer.contains("815") && answer.contains("Explanation"), "{answer}");

        class.press(button);
        assert!(class.lab.script().is_over() && !class.lab.script().has_answers());
        assert_eq!(class.press(button), [Intent::Quit(QuitMode::Next("two".to_owned()))]);
    }
}

#[test]
fn a_question_that_has_not_been_drawn_is_not_passed() {
    let mut class = Class::new(QUESTION);
    class.press(Key::PageDown);
    assert_eq!(press(&mut class.view, &class.lab.model, Key::PageDown), []);
}

#[test]
fn the_button_lets_the_lab_solve_a_task() {
    let mut class = Class::new(TASK);
    class.press(Key::Char(' '));
    assert!(class.lab.script().playback.showing_solution);
    assert_eq!(class.lab.actions.len(), 1);
}

#[test]
fn a_long_text_scrolls_before_the_lesson_moves() {
    let long = "A line.\\n\\n".repeat(15);
    let mut class = Class::new(&format!(
        r#"step = [{{ say = "One" }}, {{ say = "{long}" }}, {{ say = "Three" }}]"#
    ));
    class.press(Key::PageDown);
    let top = class.screen();
    assert_eq!(class.press(Key::PageDown), []);
    assert_ne!(class.screen(), top);
    assert_eq!(class.press(Key::PageUp), []);

    for (key, text) in [(Key::PageUp, 0), (Key::PageDown, 1), (Key::PageDown, 2)] {
        assert!((0..10).any(|_| !class.press(key).is_empty()));
        assert_eq!(class.lab.script().displayed_text_index(), Some(text));
    }
}

#[test]
fn self_study_and_homework_need_their_answers_and_solutions() {
    for steps in [QUESTION, TASK] {
        let mut self_study = Class::self_study(steps);
        let mut homework = Class::self_study(steps);
        homework
            .lab
            .model
            .edit_lesson(|script| script.file.is_student_copy = true);

        for learner in [&mut self_study, &mut homework] {
            learner.press(Key::PageDown);
            assert_eq!(learner.lab.script().playback.at, if steps == QUESTION { 1 } else { 2 });
            for key in [Key::PageDown, Key::Char(' '), Key::Char('.'), Key::Enter, Key::Esc] {
                assert_eq!(learner.press(key), []);
            }
        }
        let at = homework.lab.script().playback.at;
        homework.lab.key(Playback::Pass);
        assert_eq!(homework.lab.script().playback.at, at);
    }
}

#[test]
fn arrow_keys_still_select_nodes() {
    let mut class = Class::new(QUESTION);
    assert_eq!(class.press(Key::Right), []);
    assert_eq!(class.view.node, Some(name("s1")));
}

#[test]
fn the_agenda_comes_before_the_first_text() {
    let mut class = Class::new(QUESTION);
    class.view.agenda = Some(Agenda {
        title: "Replication".to_owned(),
        lessons: vec![(0, "First steps".to_owned()), (12, "Failover".to_owned())],
    });
    insta::assert_snapshot!("agenda_80x24", class.screen());

    assert_eq!(class.press(Key::PageDown), []);
    assert!(class.screen().contains("Opening"));
}

#[test]
fn the_result_of_a_vote_has_a_numbered_bar_for_each_choice_before_the_explanation() {
    for is_class in [true, false] {
        let mut class = Class::new(QUESTION);
        class.view.class.take_if(|_| !is_class);
        class.view.audience = Some(ClassStatus {
            votes: [(1, [(0, 3), (1, 12)].into())].into(),
            ..ClassStatus::default()
        });
        class.press(Key::Char(' '));
        assert!(!class.screen().contains('▇'));

        class.press(Key::Char('1'));
        class.lab.answer(rows(&["815"]));
        let result = class.screen();
        let bar_of = |start: &str, end: &str| {
            let row = result
                .lines()
                .find(|row| row.trim().starts_with(start) && row.contains(end));
            row.map(|row| row.matches('▇').count())
        };
        assert_eq!(
            [bar_of("1", "3   Few"), bar_of("2", "12 ✔ Many")],
            [Some(10), Some(40)],
            "{result}"
        );
        assert!(!result.contains("Explanation"), "{result}");

        class.press(Key::Char(' '));
        assert!(class.screen().contains("Explanation"));
    }
}

#[test]
fn an_output_does_not_appear_below_a_text_about_something_else() {
    for kind in ["say", "observe"] {
        let steps = format!(
            r#"step = [{{ {kind} = "First" }}, {{ sql = "SELECT 4711", on = "p" }}, {{ observe = "Second" }}]"#
        );
        let mut class = Class::new(&steps);
        class.press(Key::PageDown);
        class.lab.answer(rows(&["815"]));
        let screen = class.screen();
        assert!(screen.contains("815") && screen.contains("Second"), "{screen}");
    }
}

#[test]
fn the_other_buttons_of_a_remote_never_run_a_step() {
    let steps = r#"step = [{ say = "One" }, { do = "kill p" }]"#;
    for mut player in [Class::new(steps), Class::self_study(steps)] {
        for key in [
            Key::Char('.'),
            Key::Char('b'),
            Key::Esc,
            Key::Tab,
            Key::Enter,
            Key::Other,
        ] {
            assert_eq!(player.press(key), [], "{key}");
        }
    }
}

#[test]
fn the_recording_of_a_lesson_has_the_keys_of_the_lesson() {
    let mut replay = Class::self_study(QUESTION);
    replay.view.past = Some(Past {
        at: Stamp(0),
        end: Stamp(1),
        playing: false,
        speed: 0,
        live: false,
        has_texts: true,
        marks: Vec::new(),
        last_mark_text: String::new(),
    });
    for (keys, forward) in [
        ([Key::Char(' '), Key::PageDown], true),
        ([Key::Backspace, Key::PageUp], false),
    ] {
        for key in keys {
            assert_eq!(replay.press(key), [Intent::Seek(Seek::Text { forward })]);
        }
    }
    assert_eq!(replay.press(Key::Char('.')), []);
    assert_eq!(replay.press(Key::Esc), []);
}

#[test]
fn primary_names_the_current_primary_at_the_prompt_and_in_a_turn() {
    let mut class = Class::self_study(r#"step = [{ do = "freeze primary", you = true }]"#);
    let freeze: Command = "freeze p".parse().unwrap();
    assert_eq!(class.lab.script().expected_command(), Some(&freeze));

    for letter in ":freeze primary".chars() {
        class.press(Key::Char(letter));
    }
    assert_eq!(class.press(Key::Enter), [Intent::Command(freeze)]);
}

//! In a lesson: keys that the step didn't ask for, commands that are typed outside the shell, and what the shell and
//! windows may cover.

use replab_lab::Lab;
use replab_lesson::script::{Step, StepProgress};
use replab_scenario::course::BUILT_IN;
use replab_ui::input::keys::{Intent, Key, QuitMode};
use replab_ui::next_lesson::NextLesson;
use replab_ui::panels::terminal::Program;
use replab_ui::saved_progress::SavedProgress;
use replab_ui::view::View;
use replab_ui::windows::confirm::{ConfirmWindow, Confirmation};

use super::{flatten, picture, press, view};
use crate::support::models::{self, name};
use crate::support::screen::{enter_terminal, reads};

const SMALL: (u16, u16) = (80, 24);

const COMMON_COMMANDS: &[&str] = &[
    "pg_dump -t orders | psql -h p",
    "pg_ctl restart -l ~/server.log",
    "pg_ctl promote",
    "pg_basebackup -D $PGDATA -R",
    "psql -c \"SELECT pg_promote()\"",
    "echo 'host all all all trust' >> $PGDATA/pg_hba.conf",
    "cat postgresql.conf",
    "cd $PGDATA",
    "cp -a b1 data",
    "exit",
    "grep streaming ~/server.log",
    "kill 1234",
    "ls",
    "mkdir wal",
    "rm -r $PGDATA",
    "tail ~/server.log",
    "touch standby.signal",
    "vi pg_hba.conf",
    "SELECT * FROM pg_stat_replication;",
    "select 1;",
    "ALTER SYSTEM SET wal_keep_size = 0;",
    "CREATE ROLE replicator;",
    "DROP TABLE orders;",
    "\\dt",
];

/// A healthy cluster under a lesson that is at the first step of this kind.
fn at_step(lesson: &str, is_wanted: impl Fn(&Step) -> bool) -> Lab {
    let script = replab_scenario::load(lesson).unwrap().script;
    let at = script.steps.iter().position(is_wanted).unwrap();
    let mut lab = models::loaded();
    lab.set_lesson(reads(&script, at).script().cloned());
    if script.steps[at].by_learner {
        let now = lab.shared.now;
        lab.edit_lesson(|script| script.playback.progress = StepProgress::AwaitingLearner(now));
    }
    lab
}

fn at_turn(lesson: &str, command: &str) -> Lab {
    at_step(lesson, |step| {
        step.by_learner && step.commands()[0].to_string().contains(command)
    })
}

fn changes_something(intent: &Intent) -> bool {
    matches!(intent, Intent::Command(command) if !command.facts().read_only) || matches!(intent, Intent::Quit(_))
}

#[test]
fn a_command_that_is_typed_outside_the_shell_changes_nothing() {
    for lab in [
        at_step("35", Step::is_text),
        at_turn("02", "CREATE ROLE"),
        at_step("35", |step| step.kind_name() == "task"),
    ] {
        for (command, ms_per_key) in COMMON_COMMANDS
            .iter()
            .flat_map(|command| [(command, 60), (command, 600)])
        {
            let mut view = View {
                node: Some(name("s2")),
                ..view()
            };
            for (n, key) in (1..).zip(command.chars().map(Key::Char).chain([Key::Enter])) {
                view.key_pressed_at_ms = Some(n * ms_per_key);
                let intents = press(&mut view, &lab, key);
                assert!(
                    !intents.iter().any(changes_something),
                    "{command}, key {n}: {intents:?}"
                );
            }
        }
    }
}

#[test]
fn a_key_needs_a_confirmation_unless_the_step_asks_for_it() {
    let lab = at_turn("08", "stop s1");
    let selecting = |node| View {
        node: Some(name(node)),
        ..view()
    };
    assert!(
        press(&mut selecting("s1"), &lab, Key::Char('o'))
            .iter()
            .any(changes_something)
    );

    let mut view = selecting("s2");
    assert_eq!(press(&mut view, &lab, Key::Char('o')), []);
    assert!(flatten(&picture(&lab, &view, SMALL)).contains("The lesson asks for stop s1, not for this."));
    assert_eq!(press(&mut view, &lab, Key::Char('y')), []);
    assert_eq!(
        press(&mut view, &lab, Key::Enter),
        [Intent::Command("stop s2".parse().unwrap())]
    );

    let sandbox = models::loaded();
    assert!(
        press(&mut selecting("s2"), &sandbox, Key::Char('o'))
            .iter()
            .any(changes_something)
    );
}

#[test]
fn a_key_that_the_feedback_suggests_needs_no_confirmation() {
    let script = at_step("01", |step| step.kind_name() == "task").script().cloned();
    let mut lab = models::frozen();
    lab.set_lesson(script);
    assert_eq!(press(&mut view(), &lab, Key::Char('B')), []);

    lab.edit_lesson(|script| script.playback.goal.feedback = Some("`B` heals everything".to_owned()));
    let healed = Intent::Command("heal".parse().unwrap());
    assert_eq!(press(&mut view(), &lab, Key::Char('B')), [healed]);
}

#[test]
fn the_key_that_solves_a_task_needs_no_confirmation() {
    let lab = at_step("01", |step| step.kind_name() == "task");
    let mut view = View {
        node: Some(name("s1")),
        ..view()
    };
    let killed = Intent::Command("kill s1".parse().unwrap());
    assert_eq!(press(&mut view, &lab, Key::Char('k')), [killed]);
}

#[test]
fn the_key_line_has_the_keys_of_the_step() {
    let keys = |lab: &Lab| picture(lab, &view(), SMALL).lines().last().unwrap().to_owned();
    let reading = keys(&at_step("08", Step::is_text));
    let turn = keys(&at_turn("08", "stop s1"));
    assert!(
        reading.contains("$ shell") && !reading.contains("kill") && !reading.contains("stop"),
        "{reading}"
    );
    assert!(turn.contains("$ shell") && !turn.contains("stop"), "{turn}");
    let fault = keys(&at_turn("09", "kill s1"));
    assert!(fault.contains("k kill"), "{fault}");
}

#[test]
fn a_lesson_never_takes_the_keys_from_a_shell() {
    let mut view = View { size: SMALL, ..view() };
    let turn = at_turn("03", "from standbys");
    enter_terminal(&mut view, &turn, Program::Shell, &name("s1"), "s1$ ");
    for lab in [turn, at_step("03", |step| step.kind_name() == "task")] {
        view.sync_with_lesson(&lab);
        assert!(view.focused_program(Program::Shell).is_some());
    }
}

#[test]
fn an_idle_shell_gives_way_to_what_the_text_points_at() {
    let mut view = View { size: SMALL, ..view() };
    enter_terminal(
        &mut view,
        &at_step("02", Step::is_text),
        Program::Shell,
        &name("s1"),
        "s1$ ",
    );
    view.leave_terminal();

    let pointing = picture(
        &at_step("06", |step| {
            step.is_text() && format!("{:?}", step.highlights).contains("Lag")
        }),
        &view,
        SMALL,
    );

    assert!(
        pointing.contains("look here") && !pointing.contains("lines more"),
        "{pointing}"
    );
    let other = picture(&at_step("02", Step::is_text), &view, SMALL);
    assert!(other.contains("Shell on s1"), "{other}");
}

#[test]
fn psql_leaves_the_statement_visible() {
    let lab = at_turn("01", "SELECT words");
    let mut view = View { size: SMALL, ..view() };
    press(&mut view, &lab, Key::Char('i'));
    let drawn = picture(&lab, &view, SMALL);
    assert!(
        view.focused_program(Program::Psql).is_some() && flatten(&drawn).contains("SELECT words FROM greeting"),
        "{drawn}"
    );
}

#[test]
fn a_turn_for_the_shell_says_how_to_leave_psql() {
    let script = replab_scenario::load("02").unwrap().script;
    let first_turn = script.steps.iter().position(|step| step.by_learner).unwrap();
    let mut lab = reads(&script, first_turn);
    let now = lab.shared.now;
    lab.edit_lesson(|script| script.playback.progress = StepProgress::AwaitingLearner(now));

    let wrapped_line = format!("lab=# echo {}", "x".repeat(80));
    for (output, is_in_psql) in [
        ("p$ ", false),
        ("lab@p=# ", true),
        ("lab=*> ", true),
        ("lab=# echo 'host' >> file\r\nlab-# ", true),
        (wrapped_line.as_str(), true),
        ("lab=# exit\r\np$ ", false),
        ("p$ echo '\r\n> ", false),
    ] {
        let mut view = View { size: SMALL, ..view() };
        enter_terminal(&mut view, &lab, Program::Shell, &name("p"), output);

        let drawn = picture(&lab, &view, SMALL);
        assert_eq!(drawn.contains(r"\q"), is_in_psql, "{drawn}");
    }
}

#[test]
fn the_core_path_leads_through_the_drills() {
    let source = |number: &str| BUILT_IN.find(number).unwrap().source.clone();
    let after = |number: &str| NextLesson::in_course(&BUILT_IN, &replab_scenario::load(number).unwrap().script, true);
    assert_eq!(after("11"), NextLesson::Named(source("03")));
    assert_eq!(after("59"), NextLesson::FirstDrill(source("72")));
    assert_eq!(after("72"), NextLesson::Named(source("73")));

    let lab = models::lesson_over();
    let mut view = View {
        next_lesson: after("59"),
        ..view()
    };
    assert!(picture(&lab, &view, SMALL).contains("N first drill"));
    assert_eq!(
        press(&mut view, &lab, Key::Char('N')),
        [Intent::Quit(QuitMode::Next(source("72")))]
    );
}

#[test]
fn quitting_mentions_the_place_only_if_it_is_saved() {
    let lab = models::lesson();
    for (saved_progress, is_place_saved) in [
        (SavedProgress::NothingYet, false),
        (SavedProgress::Failed, false),
        (SavedProgress::ResumesAt(0), true),
    ] {
        let mut view = View {
            saved_progress,
            ..view()
        };
        press(&mut view, &lab, Key::Char('q'));
        let drawn = picture(&lab, &view, SMALL);
        assert_eq!(drawn.contains("Your place is saved"), is_place_saved, "{drawn}");
    }
}

#[test]
fn the_warning_about_an_unsaved_hand_in_outlasts_other_messages() {
    let lab = models::lesson_over();
    let mut view = View {
        hand_in_error: Some("ENOSPC".to_owned()),
        next_lesson: NextLesson::Named("02".to_owned()),
        ..view()
    };
    for key in [Key::Char('N'), Key::Down, Key::Char('q')] {
        assert_eq!(press(&mut view, &lab, key), []);
        assert!(picture(&lab, &view, SMALL).contains("ENOSPC"), "{key}");
    }
}

#[test]
fn the_dialogs_about_attempts_state_the_rule() {
    for question in [Confirmation::GiveUp, Confirmation::Resume(Box::default())] {
        let mut view = View {
            attempt_rule: Some("THE-RULE".to_owned()),
            ..view()
        };
        view.windows.push(Box::new(ConfirmWindow { question, choice: 0 }));
        assert!(picture(&models::lesson(), &view, SMALL).contains("THE-RULE"));
    }
}

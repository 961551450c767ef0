//! A learner who plays a lesson at 80x24, and types into the shell pane exactly the commands that the screen shows.

use std::time::{Duration, UNIX_EPOCH};

use replab_cluster::command::{Command, ShellLine};
use replab_lesson::script::{Step, StepKind};

use super::expected::{Expected, shows};
use super::shell_pane::LEAVE;
use super::{SMALL, leave};
use crate::support::env::{Backend, TestEnv};
use crate::support::hosting::tab::Tab;
use crate::support::hosting::wait_until;
use crate::support::phrases;
use crate::support::screen::{lesson_lines, shown_commands, text_number};
use crate::support::terminal::{Terminal, number_after};

const NEXT_SHELL: &str = "\x1bOQ";
const HINT: &str = "\x1bOR";
pub(super) const TEST: &str = "\x1bOS";
const DOWN: &str = "\x1b[B";
/// A step may rebuild a cluster under Patroni, which is slow on a busy machine.
const STEP_DEADLINE: Duration = Duration::from_mins(3);

/// What a learner does besides following the lesson.
#[derive(Clone, Copy, Debug)]
pub enum Act {
    /// Types a command in a node's shell, and waits for its end.
    Shell(&'static str, &'static str),
    /// Like [`Act::Shell`], in place of the turn's own commands.
    Instead(&'static str, &'static str),
    /// Like [`Act::Shell`], for a command that changes a configuration file without a reload.
    ForgetsReload(&'static str, &'static str),
    /// Presses this key outside the shell.
    Key(&'static str),
    /// Types a shell command outside the shell, which the screen must point out.
    TypesOutside(&'static str),
    /// Gives a command at the `:` prompt.
    Command(&'static str),
    /// The screen must name the mistake in this way.
    Sees(Expected),
    /// Accepts the offer to try again.
    Retry,
    /// Reloads the page, if the lab is in a browser.
    Reload,
}

/// Where the learner plays: in a terminal, or in a browser.
pub trait Screen {
    fn text(&self) -> String;
    fn keys(&mut self, text: &str);
    fn until<T>(&self, what: &str, probe: impl Fn(&str) -> Option<T>) -> T;

    fn type_word(&mut self, word: &str) {
        word.chars().for_each(|key| self.keys(&key.to_string()));
    }

    fn reload(&mut self) {}

    fn until_text(&self, text: &str) {
        self.until(text, |screen| screen.contains(text).then_some(()));
    }

    fn until_no(&self, text: &str) {
        self.until(&format!("no more {text}"), |screen| {
            (!screen.contains(text)).then_some(())
        });
    }
}

impl Screen for Terminal {
    fn text(&self) -> String {
        self.text()
    }

    fn keys(&mut self, text: &str) {
        self.keys(text);
    }

    fn until<T>(&self, what: &str, probe: impl Fn(&str) -> Option<T>) -> T {
        self.until_within(STEP_DEADLINE, what, probe)
    }

    fn type_word(&mut self, word: &str) {
        self.type_word(word);
    }
}

impl Screen for Tab {
    fn text(&self) -> String {
        Tab::text(self)
    }

    fn keys(&mut self, text: &str) {
        Tab::keys(self, text);
    }

    fn until<T>(&self, what: &str, probe: impl Fn(&str) -> Option<T>) -> T {
        Tab::until(self, what, probe)
    }

    fn reload(&mut self) {
        let text = text_number(&Tab::text(self));
        Tab::reload(self);
        Tab::until(self, "the same text", |screen| {
            (text_number(screen) == text).then_some(())
        });
        self.browser().screenshot("seat-reloaded");

        self.resize(SMALL);
        Tab::until(self, "a small screen", |screen| {
            screen.lines().next()?.ends_with("help").then_some(())
        });
    }
}

/// What to do before the turn whose first command contains these words, or before a task, such as "task 2".
pub type Detour = (&'static str, &'static [Act]);

/// The text in which a [`Detour`]'s words are searched, and the step that has the feedback. None unless the step at this
/// index is a turn or a task.
pub fn detour_point(steps: &[Step], at: usize) -> Option<(String, &Step)> {
    let step = &steps[at];
    match &step.kind {
        StepKind::Do(commands) if step.by_learner => Some((commands[0].to_string(), step)),
        StepKind::Task(_) => {
            let goal = steps[at..]
                .iter()
                .find(|step| matches!(step.kind, StepKind::Goal { .. }))?;
            let is_task = |step: &&Step| matches!(step.kind, StepKind::Task(_));
            let number = steps[..=at].iter().filter(is_task).count();
            Some((format!("task {number}"), goal))
        }
        _ => None,
    }
}

struct Learner<S> {
    terminal: S,
    detours: Vec<Detour>,
    commands_typed: u32,
    /// The number of the text on the screen.
    text: usize,
    /// What [`turn_on`] gave for the turn before.
    last_turn: String,
}

fn focused_shell(screen: &str) -> Option<String> {
    Some(
        screen
            .split_once(phrases::FOCUSED_SHELL)?
            .1
            .split(' ')
            .next()?
            .to_owned(),
    )
}

fn shell_has_keys(screen: &str) -> bool {
    let key_line = screen.trim_end().lines().last().unwrap_or_default();
    key_line.contains(phrases::LEAVE_SHELL) || key_line.contains(phrases::START_AGAIN)
}

/// `pg_stat_file` gives whole seconds, so the lab can't see a change that is made in the second of the last reload.
fn wait_for_next_second() {
    let second = || UNIX_EPOCH.elapsed().unwrap().as_secs();
    let start = second();
    wait_until("the next second", || second() > start);
}

/// What tells a turn from the next one.
fn turn_on(screen: &str) -> Option<String> {
    let lines = lesson_lines(screen);
    let instruction = &lines[lines.iter().position(|line| line.contains(phrases::YOUR_TURN))?..];
    let commands = shown_commands(screen);
    Some(if commands.is_empty() {
        instruction.concat()
    } else {
        format!("{commands:?}")
    })
}

impl<S: Screen> Learner<S> {
    fn leave_shell(&mut self) {
        // The pane may have given way, and still have the keys.
        if shell_has_keys(&self.terminal.text()) {
            self.terminal.keys(LEAVE);
            self.terminal.until("the lab to have the keys", |screen| {
                (!shell_has_keys(screen)).then_some(())
            });
        }
    }

    fn open_shell(&mut self) -> String {
        if focused_shell(&self.terminal.text()).is_none() {
            self.leave_shell();
            self.terminal.keys("$");
        }
        self.terminal.until("a shell", focused_shell)
    }

    /// By the lesson's keys alone.
    fn enter_shell_of_step(&mut self, node: &str) {
        let mut current = self.open_shell();
        for _ in 0..3 {
            if current == node {
                return self.wait_for_prompt(node);
            }
            self.terminal.keys(NEXT_SHELL);
            current = self.terminal.until("the next shell", |screen| {
                focused_shell(screen).filter(|next| *next != current)
            });
        }

        panic!("F2 doesn't lead to {node}:\n{}", self.terminal.text());
    }

    fn enter_any_shell(&mut self, node: &str) {
        // Without the panels, no node can be selected.
        if self.terminal.text().contains(phrases::PANELS_HIDDEN) {
            return self.enter_shell_of_step(node);
        }

        while self.open_shell() != node {
            self.leave_shell();
            self.terminal.keys(DOWN);
        }
        self.wait_for_prompt(node);
    }

    fn wait_for_prompt(&self, node: &str) {
        let prompt = format!("{node}$");
        let has_prompt = |screen: &str| {
            Some(
                screen
                    .split_once(phrases::FOCUSED_SHELL)?
                    .1
                    .lines()
                    .any(|line| line.trim_end() == prompt),
            )
        };
        self.terminal
            .until("a prompt", |screen| has_prompt(screen)?.then_some(()));
    }

    /// Returns whether the command has succeeded, or has made the lesson move on.
    fn run(&mut self, command: &str) -> bool {
        self.commands_typed += 1;
        let mark = format!("status{}=", self.commands_typed);
        self.terminal
            .keys(&format!("{}; echo {mark}$?\r", command.replace('\n', "\r")));
        self.terminal.until(command, |screen| {
            let status = screen
                .rsplit_once(&mark)
                .and_then(|(_, rest)| rest.chars().next())
                .filter(char::is_ascii_digit);
            let has_moved_on = text_number(screen).is_some_and(|number| number > self.text);
            // A command that fails the task ends the lesson, which then hides the shell with the status in it.
            let has_failed_task = screen.contains(phrases::TRY_AGAIN) && !shell_has_keys(screen);
            match status {
                Some(status) => Some(status == '0'),
                None if has_moved_on => Some(true),
                None if has_failed_task => Some(false),
                None => None,
            }
        })
    }

    /// Types the commands that the screen shows once it has this many. All of the text must be seen with them.
    fn type_shown_commands(&mut self, is_complete: impl Fn(&[(String, String)]) -> bool) {
        let commands = self.terminal.until("the commands, below the whole text", |screen| {
            let commands = shown_commands(screen);
            (is_complete(&commands) && !screen.contains(phrases::MORE_LINES)).then_some(commands)
        });
        self.last_turn = format!("{commands:?}");
        for (node, command) in &commands {
            self.enter_shell_of_step(node);
            let has_succeeded = self.run(command);
            let screen = self.terminal.text();
            // The detector may fence a server that is still stopping. Its pid file then remains, which pg_ctl reports.
            let was_fenced = screen.contains("auto-failover") && screen.contains("server does not shut down");
            assert!(has_succeeded || was_fenced, "{command}\n{screen}");
        }
    }

    fn type_commands_of(&mut self, text: &str) {
        let lines = ShellLine::all_in(text);
        let Some(last) = lines.last() else { return };
        self.open_shell();
        self.type_shown_commands(|shown| {
            shown.len() == lines.len()
                && shown
                    .last()
                    .is_some_and(|(_, command)| command.replace("\\\n", "") == last.script)
        });
    }

    fn wait_for_next_text(&mut self) {
        self.text += 1;
        self.last_turn.clear();
        let text = self.text;
        self.wait_for_lesson(&format!("text {text}"), |screen| text_number(screen) == Some(text));
    }

    /// Waits until the lesson has moved on. It asks for Space if the commands of a turn have had their effect before
    /// it had sampled every node once.
    fn wait_for_lesson(&mut self, what: &str, is_there: impl Fn(&str) -> bool) {
        let needs_space = self.terminal.until(what, |screen| {
            assert!(!screen.contains(phrases::LESSON_STOPPED), "{screen}");
            if is_there(screen) {
                return Some(false);
            }
            screen.contains(phrases::ALREADY_DONE).then_some(true)
        });

        if needs_space {
            self.continue_after_reading();
            self.terminal.until(what, |screen| is_there(screen).then_some(()));
        }
    }

    /// A recipe may be longer than the screen.
    fn turn_to_last_page(&mut self) {
        let rest_of = |screen: &str| {
            screen
                .lines()
                .find(|line| line.contains(phrases::MORE_LINES))
                .map(str::to_owned)
        };
        while let Some(rest) = rest_of(&self.terminal.text()) {
            self.terminal.keys(" ");
            self.terminal.until("the next page", |screen| {
                (rest_of(screen).as_ref() != Some(&rest)).then_some(())
            });
        }
    }

    /// Without leaving the shell.
    fn continue_after_reading(&mut self) {
        self.terminal.until("the offer to continue", |screen| {
            let key_line = screen.trim_end().lines().last()?;
            let offers_space = if shell_has_keys(screen) {
                key_line.contains(" Space ")
            } else {
                screen.contains(phrases::SPACE_CONTINUES)
            };
            offers_space.then_some(())
        });
        self.terminal.keys(" ");
    }

    fn do_step(&mut self, steps: &[Step], at: usize) {
        let step = &steps[at];
        let next = steps.get(at + 1);
        if step.is_text() {
            self.wait_for_next_text();
        }
        match &step.kind {
            // The turn is shown with this text.
            StepKind::Say(_) if next.is_some_and(|next| next.by_learner) => {}
            StepKind::Say(text) | StepKind::Observe(text) => {
                if step.is_recipe() {
                    self.turn_to_last_page();
                } else {
                    self.type_commands_of(text);
                }
                self.continue_after_reading();
            }
            StepKind::Task(_) => {
                self.terminal.until_text("○ ");
                self.take_detours(steps, at);
            }
            StepKind::Goal { .. } => self.solve(step, &steps[..at]),
            StepKind::Ask(question) => {
                if shell_has_keys(&self.terminal.text()) {
                    self.terminal.until_text(phrases::ANSWER_KEYS_IN_SHELL);
                }
                self.terminal.keys(&(question.answer + 1).to_string());
            }
            StepKind::Reveal(_) => self.continue_after_reading(),
            StepKind::Do(_) if step.by_learner => self.take_turn(steps, at),
            _ => {}
        }
    }

    /// By hand if the screen shows how; otherwise the lab does it.
    fn take_turn(&mut self, steps: &[Step], at: usize) {
        let last_turn = self.last_turn.clone();
        self.wait_for_lesson("the next turn", |screen| {
            turn_on(screen).is_some_and(|turn| turn != last_turn)
        });
        let acts = self.take_detours(steps, at);
        if acts.iter().any(|act| matches!(act, Act::Instead(..))) {
            return;
        }

        let screen = self.terminal.text();
        if screen.contains(phrases::SHELL_SHOWS_COMMANDS) || !shown_commands(&screen).is_empty() {
            self.open_shell();
            self.type_shown_commands(|shown| !shown.is_empty());
        } else {
            self.leave_shell();
            self.last_turn = self.terminal.until("the turn", turn_on);
            self.terminal.keys(" ");
        }
    }

    /// Takes every hint, and types its commands. The lab does what a shell can't.
    fn solve(&mut self, goal: &Step, earlier: &[Step]) {
        self.open_shell();
        for hint in &goal.hints {
            self.terminal.keys(HINT);
            self.type_commands_of(hint);
        }

        let solution = earlier.iter().rev().take_while(|step| step.is_solution);
        let needs_lab = solution.flat_map(Step::commands).any(Command::is_shortcut);
        let has_typed = goal.hints.iter().any(|hint| !ShellLine::all_in(hint).is_empty());
        if !goal.shell_only && (needs_lab || !has_typed) {
            self.leave_shell();
            self.terminal.until_text(phrases::SOLUTION_OFFER);
            self.terminal.keys("H");
        } else if !goal.experiments.is_empty() {
            self.terminal.until_text(phrases::TEST_OFFER);
            self.terminal.keys(TEST);
        }
    }

    /// Returns what was done.
    fn take_detours(&mut self, steps: &[Step], at: usize) -> Vec<Act> {
        let (label, step) = detour_point(steps, at).expect("a turn or a task");
        let detours = self.detours.extract_if(.., |(words, _)| label.contains(*words));
        let acts: Vec<Act> = detours.flat_map(|(_, acts)| acts).copied().collect();
        for act in &acts {
            self.act(*act, step);
        }
        acts
    }

    fn act(&mut self, act: Act, step: &Step) {
        match act {
            Act::Shell(node, command) | Act::Instead(node, command) => {
                self.enter_any_shell(node);
                self.run(command);
            }
            Act::ForgetsReload(node, command) => {
                self.enter_any_shell(node);
                wait_for_next_second();
                self.run(command);
            }
            Act::Key(key) => {
                self.leave_shell();
                self.terminal.keys(key);
            }
            Act::TypesOutside(command) => {
                self.leave_shell();
                self.terminal.type_word(command);
                // A busy machine reads several keys at once, as if they were pasted.
                let notices = [phrases::TYPING_OUTSIDE_SHELL, phrases::PASTE_IGNORED];
                self.terminal.until("a notice", |screen| {
                    notices.iter().find(|notice| screen.contains(**notice))
                });
                self.terminal.keys("\x1b");
                self.terminal.until_no(phrases::NOTICE_KEYS);
            }
            Act::Command(command) => {
                self.leave_shell();
                self.terminal.keys(":");
                self.terminal.until_text(phrases::PROMPT_KEYS);
                self.terminal.keys(command);
                self.terminal.until_text(&format!(": {command}"));
                self.terminal.keys("\r");
                self.terminal.until_no(phrases::PROMPT_KEYS);
            }
            Act::Sees(expected) => {
                let texts = expected.texts(step);
                self.terminal.until(&texts.join(" or "), |screen| {
                    texts.iter().any(|text| shows(screen, text)).then_some(())
                });
            }
            Act::Reload => self.terminal.reload(),
            Act::Retry => {
                self.terminal.until_text(phrases::TRY_AGAIN);
                self.terminal.keys(" ");
                self.terminal.until_no(phrases::TRY_AGAIN);
                self.terminal.until("the same turn", |screen| {
                    // Beside a shell, a task only shows its goal. The panels use the same sign during the rebuild.
                    let lesson = lesson_lines(screen).concat();
                    let is_open = lesson.contains(phrases::YOUR_TURN) || lesson.contains("○ ");
                    (text_number(screen) == Some(self.text) && is_open).then_some(())
                });
            }
        }
    }
}

/// Plays the lesson to its end, with these mistakes on the way.
pub fn play(backend: Backend, lesson: &str, detours: &[Detour]) {
    let Some(env) = TestEnv::on(backend) else { return };
    let terminal = Terminal::start(&env, &["play", lesson], SMALL);
    terminal.until_first_text();
    let major = match backend {
        Backend::Docker(major) => major,
        // With several groups the header has no room for it.
        Backend::Process | Backend::Patroni(_) => {
            number_after(&terminal.text(), "PostgreSQL").map_or(15, |major| major as u32)
        }
    };

    let mut terminal = play_on(terminal, lesson, major, detours);
    leave(&env, &mut terminal);
}

/// The same on a screen of 80x24 that shows the lesson with this version of PostgreSQL. The lab stays open.
pub fn play_on<S: Screen>(terminal: S, lesson: &str, major: u32, detours: &[Detour]) -> S {
    let scenario = replab_scenario::load(lesson).unwrap();
    let edition = scenario.by_version.range(..=major).next_back();
    let steps = &edition.map_or(&scenario.script, |(_, script)| script).steps;

    let mut learner = Learner {
        terminal,
        detours: detours.to_vec(),
        commands_typed: 0,
        text: 0,
        last_turn: String::new(),
    };
    for at in 0..steps.len() {
        learner.do_step(steps, at);
    }

    learner.terminal.until_text(phrases::FINISHED);
    assert!(
        learner.commands_typed > 0 && learner.detours.is_empty(),
        "left: {:?}",
        learner.detours
    );
    learner.leave_shell();
    learner.terminal
}

/// The points that the learner earns in a lesson: one for each question and each task, because they make no mistakes.
pub fn full_points(lesson: &str) -> usize {
    let scenario = replab_scenario::load(lesson).unwrap();
    let steps = scenario.script.steps.iter();
    steps
        .filter(|step| matches!(step.kind, StepKind::Ask(_) | StepKind::Task(_)))
        .count()
}

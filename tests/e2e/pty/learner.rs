//! A learner who plays a lesson at 80x24, and types into the shell pane exactly the commands that the screen shows.

use std::time::UNIX_EPOCH;

use replab_model::cluster::command::ShellLine;
use replab_model::lessons::script::{Step, StepKind};

use super::shell_pane::LEAVE;
use super::{SMALL, leave};
use crate::support::env::{Backend, TestEnv};
use crate::support::hosting::tab::Tab;
use crate::support::hosting::wait_until;
use crate::support::screen::{lesson_lines, shown_commands, text_number};
use crate::support::terminal::{Terminal, number_after};

const NEXT_SHELL: &str = "\x1bOQ";
const HINT: &str = "\x1bOR";
const DOWN: &str = "\x1b[B";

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
    /// The screen must name the mistake with these words.
    Sees(&'static str),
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
        self.until(what, probe)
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

/// What to do before the turn whose first command, or the task whose text, contains these words.
pub type Detour = (&'static str, &'static [Act]);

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
    Some(screen.split_once("▸Shell on ")?.1.split(' ').next()?.to_owned())
}

/// While a command still runs, the hint about Ctrl-C pushes the one about F12 off the last line.
fn shell_has_keys(screen: &str) -> bool {
    let key_line = screen.trim_end().lines().last().unwrap_or_default();
    key_line.contains("F12 leaves") || key_line.contains("Ctrl-C clears the line")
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
    let instruction = &lines[lines.iter().position(|line| line.contains("Your turn"))?..];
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
        if self.terminal.text().contains("the panels are hidden") {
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
                    .split_once("▸Shell on")?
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
            let has_failed_task = screen.contains("you can try again") && !shell_has_keys(screen);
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
            (is_complete(&commands) && !screen.contains("lines more")).then_some(commands)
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
            assert!(!screen.contains("The lesson has stopped"), "{screen}");
            if is_there(screen) {
                return Some(false);
            }
            screen.contains("this is already done").then_some(true)
        });

        if needs_space {
            self.continue_after_reading();
            self.terminal.until(what, |screen| is_there(screen).then_some(()));
        }
    }

    /// Without leaving the shell.
    fn continue_after_reading(&mut self) {
        self.terminal.until("Space continues", |screen| {
            let is_in_shell = shell_has_keys(screen);
            screen
                .contains(if is_in_shell {
                    "Space continues"
                } else {
                    "Space  continues"
                })
                .then_some(())
        });
        self.terminal.keys(" ");
    }

    fn do_step(&mut self, step: &Step, next: Option<&Step>) {
        if step.is_text() {
            self.wait_for_next_text();
        }
        match &step.kind {
            // The turn is shown with this text.
            StepKind::Say(_) if next.is_some_and(|next| next.by_learner) => {}
            StepKind::Say(text) | StepKind::Observe(text) => {
                if !step.is_recipe() {
                    self.type_commands_of(text);
                }
                self.continue_after_reading();
            }
            StepKind::Task(text) => {
                self.terminal.until_text("○ ");
                self.take_detours(text);
            }
            StepKind::Goal { .. } => self.solve(step),
            StepKind::Ask(question) => {
                if shell_has_keys(&self.terminal.text()) {
                    self.terminal.until_text("1-9 answer");
                }
                self.terminal.keys(&(question.answer + 1).to_string());
            }
            StepKind::Reveal(_) => self.continue_after_reading(),
            StepKind::Do(commands) if step.by_learner => self.take_turn(&commands[0].to_string()),
            _ => {}
        }
    }

    /// By hand if the screen shows how; otherwise the lab does it.
    fn take_turn(&mut self, first_command: &str) {
        let last_turn = self.last_turn.clone();
        self.wait_for_lesson("the next turn", |screen| {
            turn_on(screen).is_some_and(|turn| turn != last_turn)
        });
        let acts = self.take_detours(first_command);
        if acts.iter().any(|act| matches!(act, Act::Instead(..))) {
            return;
        }

        let screen = self.terminal.text();
        if screen.contains("By hand") || !shown_commands(&screen).is_empty() {
            self.open_shell();
            self.type_shown_commands(|shown| !shown.is_empty());
        } else {
            self.leave_shell();
            self.last_turn = self.terminal.until("the turn", turn_on);
            self.terminal.keys(" ");
        }
    }

    /// Takes every hint, and types its commands. The lab does what a shell can't.
    fn solve(&mut self, goal: &Step) {
        self.open_shell();
        for hint in &goal.hints {
            self.terminal.keys(HINT);
            self.type_commands_of(hint);
        }

        if !goal.shell_only {
            self.leave_shell();
            self.terminal.until_text("H for a solution");
            self.terminal.keys("H");
        }
    }

    /// Returns what was done.
    fn take_detours(&mut self, step: &str) -> Vec<Act> {
        let detours = self.detours.extract_if(.., |(words, _)| step.contains(*words));
        let acts: Vec<Act> = detours.flat_map(|(_, acts)| acts).copied().collect();
        for act in &acts {
            self.act(*act);
        }
        acts
    }

    fn act(&mut self, act: Act) {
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
                let notices = ["You are typing outside the shell", "pasted text does nothing here"];
                self.terminal.until("a notice", |screen| {
                    notices.iter().find(|notice| screen.contains(**notice))
                });
                self.terminal.keys("\x1b");
                self.terminal.until_no("Enter or Esc closes");
            }
            Act::Command(command) => {
                self.leave_shell();
                self.terminal.keys(":");
                self.terminal.until_text("type a command");
                self.terminal.keys(command);
                self.terminal.until_text(&format!(": {command}"));
                self.terminal.keys("\r");
                self.terminal.until_no("Tab completes");
            }
            Act::Sees(words) => self.terminal.until(words, |screen| {
                let flat = screen
                    .replace(['│', '┃'], " ")
                    .split_whitespace()
                    .collect::<Vec<_>>()
                    .join(" ");
                flat.contains(words).then_some(())
            }),
            Act::Reload => self.terminal.reload(),
            Act::Retry => {
                self.terminal.until_text("you can try again");
                self.terminal.keys(" ");
                self.terminal.until_no("you can try again");
                self.terminal.until("the same turn", |screen| {
                    (text_number(screen) == Some(self.text) && screen.contains("Your turn")).then_some(())
                });
            }
        }
    }
}

/// Plays the lesson to its end, with these mistakes on the way.
pub fn play(backend: Backend, lesson: &str, detours: &[Detour]) {
    let Some(env) = TestEnv::on(backend) else { return };
    let terminal = Terminal::start(&env, &["play", lesson], SMALL);
    terminal.until("the first text", text_number);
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
    for (at, step) in steps.iter().enumerate() {
        learner.do_step(step, steps.get(at + 1));
    }

    learner.terminal.until_text("✔ Finished");
    assert!(
        learner.commands_typed > 0 && learner.detours.is_empty(),
        "left: {:?}",
        learner.detours
    );
    learner.leave_shell();
    learner.terminal
}

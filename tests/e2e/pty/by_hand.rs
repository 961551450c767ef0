//! The lessons that are done in a shell, played at 80x24 by typing into the pane exactly the commands that the screen shows.

use replab::model::commands::Command;
use replab::model::lessons::script::{Step, StepKind};

use super::shell_pane::LEAVE;
use super::{SMALL, leave};
use crate::support::env::{Backend, TestEnv};
use crate::support::terminal::Terminal;

struct Learner {
    terminal: Terminal,
    commands_typed: u32,
}

/// The lines of a text's code block.
fn code_lines(text: &str) -> Vec<&str> {
    text.split("```").nth(1).unwrap_or_default().lines().filter(|line| !line.is_empty()).collect()
}

/// The commands in these lines, each with the node of its prompt.
fn commands(lines: &[&str]) -> Vec<(String, String)> {
    let split = |command: &[&str]| {
        let (node, typed) = command[0].split_once("$ ").unwrap();
        (node.to_owned(), [&[typed][..], &command[1..]].concat().join("\r"))
    };
    lines.chunk_by(|line, _| line.ends_with('\\')).map(split).collect()
}

impl Learner {
    fn leave_shell(&mut self) {
        if self.terminal.text().contains("▸Shell on") {
            self.terminal.keys(LEAVE);
            self.terminal.until_no("▸Shell on");
        }
    }

    fn enter_shell(&mut self, node: &str) {
        let title = format!("▸Shell on {node} ");
        if self.terminal.text().contains(&title) {
            return;
        }
        if !self.terminal.text().contains("Shell on") {
            self.terminal.keys("$");
            self.terminal.until_text("▸Shell on");
        }
        self.leave_shell();
        let selected = |screen: &str| Some(screen.split_once("$ types on ")?.1.split_once("  Esc")?.0.to_owned());
        let mut now = self.terminal.until("the selected node", selected);
        while now != node {
            self.terminal.keys("\x1b[B");
            now = self.terminal.until("another node", |screen| selected(screen).filter(|next| *next != now));
        }
        self.terminal.keys("$");
        self.terminal.until_text(&title);
        self.terminal
            .until("a prompt", |screen| screen.split_once(&title)?.1.contains(&format!("\n{node}$")).then_some(()));
    }

    /// Types a command, which must succeed.
    fn run(&mut self, node: &str, command: &str) {
        self.enter_shell(node);
        self.commands_typed += 1;
        let mark = format!("status{}=", self.commands_typed);
        self.terminal.keys(&format!("{command}; echo {mark}$?\r"));
        let status = self
            .terminal
            .until(command, |screen| screen.rsplit_once(&mark)?.1.chars().next().filter(char::is_ascii_digit));
        assert_eq!(status, '0', "{command}\n{}", self.terminal.text());
    }

    /// Types the commands of a text. They must be on the screen while the shell has the keys.
    fn type_commands_of(&mut self, text: &str) {
        let lines = code_lines(text);
        let commands = commands(&lines);
        let Some((first, _)) = commands.first() else { return };
        self.enter_shell(first);
        self.terminal.until("all commands", |screen| lines.iter().all(|line| screen.contains(line)).then_some(()));
        for (node, command) in &commands {
            self.run(node, command);
        }
    }

    fn press(&mut self, key: &str) {
        self.leave_shell();
        self.terminal.keys(key);
    }

    fn continue_after_reading(&mut self) {
        self.leave_shell();
        self.terminal.until_text("Space  continues");
        self.terminal.keys(" ");
    }

    fn do_step(&mut self, step: &Step, next: Option<&Step>) {
        let heading = |text: &str| text.lines().next().unwrap().trim_start_matches("# ").to_owned();
        match &step.kind {
            StepKind::Say(text) | StepKind::Observe(text) => {
                self.terminal.until_text(&heading(text));
                if !step.is_recipe() {
                    self.type_commands_of(text);
                }
                if !next.is_some_and(|next| next.by_learner) {
                    self.continue_after_reading();
                }
            }
            StepKind::Task(text) => self.terminal.until_text(&heading(text)),
            StepKind::Goal { .. } => self.solve(&step.hints),
            StepKind::Ask(question) => {
                self.terminal.until_text(&question.choices[0]);
                self.press(&(question.answer + 1).to_string());
            }
            StepKind::Reveal(_) => {
                self.terminal.until_text("✔ Right");
                self.continue_after_reading();
            }
            StepKind::Do(commands) if step.by_learner => self.take_turn(commands),
            _ => {}
        }
    }

    /// Types the commands that a turn lists. They and its text must be on the screen while the shell has the keys.
    fn take_turn(&mut self, commands: &[Command]) {
        let bare = |text: &str| text.replace([' ', '\n', '│'], "");
        let typed: Vec<(String, &str)> =
            commands.iter().map(|c| (c.facts().names[0].to_string(), c.shell_script().unwrap())).collect();
        self.enter_shell(&typed[0].0);
        self.terminal.until("all commands, below the whole text", |screen| {
            let lesson = bare(screen.split_once("▸Shell on")?.0);
            let is_shown = |(node, script): &(String, &str)| lesson.contains(&bare(&format!("{node}$ {script}")));
            (typed.iter().all(is_shown) && !lesson.contains("linesmore")).then_some(())
        });
        for (node, script) in &typed {
            self.run(node, script);
        }
    }

    /// Tries a shortcut, takes all hints, and types the commands of the last one.
    fn solve(&mut self, hints: &[String]) {
        self.leave_shell();
        self.terminal.until_text("H: a hint");
        self.terminal.keys("f");
        self.terminal.until_text("use the shell and SQL");
        for _ in hints {
            self.terminal.keys("H");
            self.terminal.until_no("use the shell and SQL");
        }
        self.terminal.until_text("H: a solution");
        self.type_commands_of(hints.last().unwrap());
    }
}

fn play_by_typing(backend: Backend, lesson: &str) {
    let Some(env) = TestEnv::on(backend) else { return };
    let steps = replab::scenario::load(lesson).unwrap().script.steps;
    let mut learner = Learner { terminal: Terminal::start(&env, &["play", lesson], SMALL), commands_typed: 0 };
    for (at, step) in steps.iter().enumerate() {
        learner.do_step(step, steps.get(at + 1));
    }
    let result =
        learner.terminal.until("the end", |screen| Some(screen.lines().find(|l| l.contains("Finished:"))?.to_owned()));
    assert!(result.contains("✔ Finished:") && learner.commands_typed >= 6, "{}", learner.terminal.text());
    leave(&env, &mut learner.terminal);
}

macro_rules! on_both_runtimes {
    ($($name:ident: $lesson:literal;)*) => {$(
        mod $name {
            #[test]
            #[ignore = "long: the extended suite runs it"]
            fn as_processes() {
                super::play_by_typing(super::Backend::Process, $lesson);
            }

            #[test]
            #[ignore = "long: the extended suite runs it"]
            fn in_docker_18() {
                super::play_by_typing(super::Backend::Docker(18), $lesson);
            }
        }
    )*};
}

on_both_runtimes! {
    the_recipe_is_typed: "02";
    a_standby_is_built: "58";
    a_failover_is_done: "59";
    a_table_is_replicated: "60";
}

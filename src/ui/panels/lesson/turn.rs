//! "Your turn": PostgreSQL's own commands for a DBA's work, and the lab's keys for faults and for the clients.

use ratatui::text::{Line, Span};
use replab_cluster::command::{Command, ShellLine};
use replab_control::commands::admit::check_admission;
use replab_data::NodeName;
use replab_lab::LabModel;
use replab_lesson::script::{Script, Step};

use crate::input::bindings::instructions::{instructions_for, sql_for_psql, typed_in_psql};
use crate::panels::lesson::next::badged_lines;
use crate::panels::terminal::{NEXT_NODE_KEY, Program};
use crate::text::{command_lines, prose};
use crate::view::View;
use crate::widgets;

/// Outside the shell, real commands that take more lines than this are only announced.
const COMMAND_LINES_MAX: usize = 3;

/// Empty unless it is the learner's turn.
pub(super) fn lines(script: &Script, model: LabModel, width: usize, view: &View) -> Vec<Line<'static>> {
    if !script.is_learners_turn() {
        return Vec::new();
    }

    let turn = Turn {
        script,
        model,
        width,
        view,
    };
    if script
        .side_effect(model.state())
        .is_some_and(|effect| effect.has_changed_history)
    {
        let keys = if view.focused_terminal().is_some() {
            "After `Esc`, `Y` shows a fix and `[` starts over"
        } else {
            "`Y` shows a fix, and `[` starts over"
        };
        return turn.instruction(&format!("the step's commands alone can't repair this. {keys}"));
    }

    let commands = script.current_commands();
    let is_typed = commands.len() > 1 || commands.iter().any(|command| command.shell_script().is_some());
    if is_typed {
        return turn.typed_commands(commands);
    }

    let Some(wanted) = script.expected_command() else {
        return Vec::new();
    };

    // The `:` prompt doesn't take a shell's commands.
    let asks_for_shell =
        script.asks_for_real_commands(model.state()) && view.prompt().is_none() && turn.refusal(wanted).is_none();
    match script.turn_by_hand(model.state()) {
        Some(by_hand) if view.focused_program(Program::Psql).is_some() && !by_hand.statements.is_empty() => {
            let typed = by_hand.statements.join("; ") + ";";
            turn.run_in_psql(&by_hand.lines[0].node, &typed)
        }
        Some(by_hand) if view.focused_program(Program::Shell).is_some() || asks_for_shell => {
            turn.real_commands(by_hand.lines)
        }
        _ => turn.lab_command(wanted),
    }
}

struct Turn<'a> {
    script: &'a Script,
    model: LabModel<'a>,
    width: usize,
    view: &'a View,
}

impl Turn<'_> {
    fn instruction(&self, text: &str) -> Vec<Line<'static>> {
        let theme = &self.view.theme;
        let badge = widgets::badge("Your turn", theme.badge_good);
        badged_lines(badge, &format!(" {text}"), self.width, theme)
    }

    /// A further sentence on what Space does, unless that would be typed.
    fn alternative(&self) -> String {
        match &self.script.playback.interfering_command {
            _ if self.view.is_typing() => String::new(),
            Some(command) => format!(". Or `Space` resets the lab to before `{command}`"),
            None => ". Space: the lab does it".to_owned(),
        }
    }

    fn lab_command(&self, wanted: &Command) -> Vec<Line<'static>> {
        let how = instructions_for(wanted, self.model, self.view);
        if let Some(terminal) = self.view.focused_terminal() {
            // The lab doesn't see a shell's statements, so there the step has to test their effect.
            let is_seen =
                terminal.program == Program::Psql || self.script.current_step().is_some_and(Step::has_target_state);
            return match sql_for_psql(wanted) {
                Some(sql) if is_seen => self.run_in_psql(&sql.node, &typed_in_psql(sql, self.model)),
                _ => self.instruction(&format!("press `Esc` for the lab's keys, then {how}")),
            };
        }
        if self.view.prompt().is_some() && sql_for_psql(wanted).is_none() {
            return self.instruction(&format!("type `{wanted}` (`Tab` fills it in)"));
        }

        let how = self.refusal(wanted).unwrap_or(how);
        // A statement's semicolon ends the sentence.
        let sentences = format!("{how}{}", self.alternative());
        self.instruction(&sentences.replace(";`. ", ";` "))
    }

    /// The instruction for a learner who is in a terminal.
    fn run_in_psql(&self, node: &NodeName, typed: &str) -> Vec<Line<'static>> {
        let terminal = self.view.focused_terminal();
        let other_node = if terminal.is_some_and(|terminal| terminal.node == *node) {
            String::new()
        } else {
            format!(" (`{NEXT_NODE_KEY}` goes to the next node)")
        };
        self.instruction(&format!("run this in psql on {node}{other_node}: `{typed}`"))
    }

    /// Why the command isn't possible after what the learner has done instead.
    fn refusal(&self, wanted: &Command) -> Option<String> {
        if self.script.playback.interfering_command.is_none() || wanted.targets_other_group(self.model.state()) {
            return None;
        }
        check_admission(self.model.state(), wanted).err()
    }

    fn real_commands(&self, commands: Vec<ShellLine>) -> Vec<Line<'static>> {
        let commands: Vec<Command> = commands.into_iter().map(Command::from).collect();
        let lines = self.typed_commands(&commands);
        if self.view.focused_program(Program::Shell).is_some() || lines.len() <= 1 + COMMAND_LINES_MAX {
            return lines;
        }
        let key = self.key_for_shell();
        self.instruction(&format!(
            "press {key} for a shell, which shows what to type{}",
            self.alternative()
        ))
    }

    fn key_for_shell(&self) -> &'static str {
        if self.view.focused_terminal().is_some() {
            "`Esc` and `$`"
        } else {
            "`$`"
        }
    }

    /// The commands, each after the prompt at which it is typed: a node's shell, or the lab's `:`.
    fn typed_commands(&self, commands: &[Command]) -> Vec<Line<'static>> {
        let theme = &self.view.theme;
        let mut lines = self.instruction(&self.where_to_type(&self.script.shells_of_step(self.model.state())));
        for command in commands {
            lines.extend(match command.shell_line() {
                Some(line) => command_lines::render(Span::raw(""), &line, self.width, theme),
                None => {
                    let spans = [
                        Span::styled(":", theme.dim),
                        Span::styled(command.to_string(), theme.key),
                    ];
                    prose::wrap_spans(&spans, self.width, 4)
                }
            });
        }
        lines
    }

    fn where_to_type(&self, nodes: &[NodeName]) -> String {
        match (self.view.focused_program(Program::Shell), nodes.first()) {
            (_, None) if self.view.focused_terminal().is_some() => {
                "press `Esc` for the lab's keys, then type this".to_owned()
            }
            (_, None) => format!("type this{}", self.alternative()),
            (None, Some(node)) => format!(
                "press {} for the shell on {node}, and type{}",
                self.key_for_shell(),
                self.alternative()
            ),
            (Some(shell), Some(node)) if !nodes.contains(&shell.node) => {
                format!(
                    "this is {}'s shell: press `{NEXT_NODE_KEY}` for the one on {node}, and type",
                    shell.node
                )
            }
            (Some(shell), Some(_)) if shell.emulator.is_in_psql() => {
                r"you are in psql: leave it with `\q`, then type this".to_owned()
            }
            (Some(_), Some(_)) if nodes.len() > 1 => {
                format!("type each line on the node in its prompt; `{NEXT_NODE_KEY}` switches shells")
            }
            (Some(_), Some(_)) => "type this in the shell".to_owned(),
        }
    }
}

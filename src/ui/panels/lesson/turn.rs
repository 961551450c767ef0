//! "Your turn": PostgreSQL's own commands for a DBA's work, and the lab's keys for faults and for the clients.

use ratatui::text::{Line, Span};
use replab_model::cluster::command::{Command, ShellLine};
use replab_model::commands::admit::check_admission;
use replab_model::lessons::script::{Script, Step};
use replab_model::{Model, NodeName};

use crate::input::bindings::instructions::instructions_for;
use crate::panels::lesson::next::badged_lines;
use crate::panels::shell::NEXT_SHELL_KEY;
use crate::text::{command_lines, prose};
use crate::view::View;
use crate::widgets;

/// Outside the shell, real commands that take more lines than this are only announced.
const COMMAND_LINES_MAX: usize = 3;

/// Empty unless it is the learner's turn.
pub(super) fn lines(script: &Script, model: Model, width: usize, view: &View) -> Vec<Line<'static>> {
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
        .side_effect(model)
        .is_some_and(|effect| effect.has_changed_history)
    {
        let keys = if view.focused_shell().is_some() {
            "After `Ctrl-]` or `F12`, `Y` shows a fix and `[` starts over"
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

    // The `:` prompt and the SQL console don't take a shell's commands.
    let asks_for_shell = script.asks_for_real_commands(model) && !view.is_typing() && turn.refusal(wanted).is_none();
    match script.turn_by_hand(model) {
        Some(by_hand) if view.focused_shell().is_some() || asks_for_shell => turn.real_commands(by_hand.lines),
        _ => turn.lab_command(wanted),
    }
}

struct Turn<'a> {
    script: &'a Script,
    model: Model<'a>,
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
        match &self.script.interfering_command {
            _ if self.view.is_typing() => String::new(),
            Some(command) => format!(". Or `Space` resets the lab to before `{command}`"),
            None => ". Space: the lab does it".to_owned(),
        }
    }

    fn lab_command(&self, wanted: &Command) -> Vec<Line<'static>> {
        let how = instructions_for(wanted, self.model, self.view);
        if let Some(shell) = self.view.focused_shell() {
            // A step that tests its effect accepts psql, too.
            if let Some(sql) = wanted.sql()
                && sql.session.is_none()
                && self.script.current_step().is_some_and(Step::has_target_state)
            {
                let other_shell = if shell.node == sql.node {
                    String::new()
                } else {
                    format!(" (`{NEXT_SHELL_KEY}` goes to the next shell)")
                };
                return self.instruction(&format!(
                    "run this in psql on {}{other_shell}: `{}`",
                    sql.node, sql.text
                ));
            }
            return self.instruction(&format!("leave the shell with `Ctrl-]`, then {how}"));
        }

        if let Some(node) = self.view.sql.node.as_ref().filter(|_| self.view.has_sql_keys()) {
            return self.instruction(&match wanted.sql() {
                Some(sql) if sql.node == *node => format!("run `{}` (`↑` fills it in)", sql.text),
                Some(sql) => format!(
                    "go to {} with `Tab`, and run `{}` (`↑` fills it in)",
                    sql.node, sql.text
                ),
                None => format!("leave the console with `Esc`, then {how}"),
            });
        }
        if self.view.prompt().is_some() && wanted.sql().is_none() {
            return self.instruction(&format!("type `{wanted}` (`Tab` fills it in)"));
        }

        let how = self.refusal(wanted).unwrap_or(how);
        self.instruction(&format!("{how}{}", self.alternative()))
    }

    /// Why the command isn't possible after what the learner has done instead.
    fn refusal(&self, wanted: &Command) -> Option<String> {
        if self.script.interfering_command.is_none() || wanted.targets_other_group(self.model) {
            return None;
        }
        check_admission(self.model, wanted).err()
    }

    fn real_commands(&self, commands: Vec<ShellLine>) -> Vec<Line<'static>> {
        let commands: Vec<Command> = commands.into_iter().map(Command::from).collect();
        let lines = self.typed_commands(&commands);
        if self.view.focused_shell().is_some() || lines.len() <= 1 + COMMAND_LINES_MAX {
            return lines;
        }
        self.instruction(&format!(
            "press `$` for a shell, which shows what to type{}",
            self.alternative()
        ))
    }

    /// The commands, each after the prompt at which it is typed: a node's shell, or the lab's `:`.
    fn typed_commands(&self, commands: &[Command]) -> Vec<Line<'static>> {
        let theme = &self.view.theme;
        let mut lines = self.instruction(&self.where_to_type(&self.script.shells_of_step(self.model)));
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
        match (self.view.focused_shell(), nodes.first()) {
            (None, None) => format!("type this{}", self.alternative()),
            (None, Some(node)) => format!("press `$` for the shell on {node}, and type{}", self.alternative()),
            (Some(_), None) => "leave the shell with `Ctrl-]`, then type this".to_owned(),
            (Some(shell), Some(node)) if !nodes.contains(&shell.node) => {
                format!(
                    "this is {}'s shell: press `{NEXT_SHELL_KEY}` for the one on {node}, and type",
                    shell.node
                )
            }
            (Some(shell), Some(_)) if shell.is_in_psql() => {
                r"you are in psql: leave it with `\q`, then type this".to_owned()
            }
            (Some(_), Some(_)) if nodes.len() > 1 => {
                format!("type each line on the node in its prompt; `{NEXT_SHELL_KEY}` switches shells")
            }
            (Some(_), Some(_)) => "type this in the shell".to_owned(),
        }
    }
}

//! Copies the commands that the lesson shows. They may be for different nodes, so each key press copies the next one.

use replab_cluster::command::{Command, ShellLine};
use replab_lab::LabModel;
use replab_lesson::script::Script;

use super::text::current_narration;
use crate::input::keys::Intent;
use crate::view::View;

/// None if the lesson shows no command.
pub(crate) fn next_shown_command(model: LabModel, view: &mut View) -> Option<Intent> {
    let script = model.script()?;
    let commands = shown_commands(script, model);
    let step = script.playback.reread.unwrap_or(script.playback.at);
    let index = match view.copied_command {
        Some((last_step, last)) if last_step == step && last + 1 < commands.len() => last + 1,
        _ => 0,
    };

    let command = commands.get(index)?;
    view.copied_command = Some((step, index));
    let text = command
        .shell_line()
        .map_or_else(|| command.to_string(), |line| line.script);
    let which = match commands.len() {
        1 => " the command".to_owned(),
        count => format!(" command {} of {count}", index + 1),
    };
    Some(view.copy_to_clipboard(text, &which))
}

/// The commands of the learner's turn, or else those in the text and its hints.
fn shown_commands(script: &Script, model: LabModel) -> Vec<Command> {
    let as_commands = |lines: Vec<ShellLine>| lines.into_iter().map(Command::from).collect();
    if !script.is_learners_turn() {
        return as_commands(ShellLine::all_in(&current_narration(script)));
    }

    let commands = script.current_commands();
    match script.turn_by_hand(model.state()) {
        Some(by_hand) if commands.len() == 1 => as_commands(by_hand.lines),
        _ => commands.to_vec(),
    }
}

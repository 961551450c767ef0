//! How the terminals and a lesson share the keys: which node is the next, and which keys the lesson takes from an empty
//! prompt.

use std::collections::BTreeSet;

use replab_cluster::command::Command;
use replab_data::NodeName;
use replab_lab::LabModel;
use replab_lesson::script::{Script, StepProgress};

use crate::panels::terminal::{Placement, Program, Terminal, TerminalRequest};
use crate::screen::layout::terminals::COMFORTABLE;
use crate::view::{KeyResult, Panel, View};

/// With fewer rows than this, an editor is of little use.
const FULL_SCREEN_ROWS: u16 = 10;

/// The key that a lesson waits for. It gets that key from a terminal whose prompt is empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExpectedKey {
    /// No lesson is playing.
    #[default]
    NoLesson,
    None,
    Space,
    Digit,
    /// Only the forward button of a presenter's remote, which also passes a turn or a task.
    Forward,
}

impl ExpectedKey {
    /// During the learner's turn, Space isn't expected: it would let the lab do the work when the learner only types a
    /// blank before a command.
    pub(crate) fn of(script: &Script, model: LabModel) -> Self {
        let now = model.shared.now;
        let continues = matches!(script.playback.progress, StepProgress::Reading(_))
            || script.playback.goal.is_already_reached
            || script.suspending_command(now).is_some();
        if script.shown_mistake(now).is_some() || script.offers_rebuild(now) || (continues && !script.is_over()) {
            Self::Space
        } else if script.is_awaiting_answer() {
            Self::Digit
        } else if script.has_presenter {
            Self::Forward
        } else {
            Self::None
        }
    }

    /// Whether the key is one that could also be typed.
    pub(crate) fn is_typed(self) -> bool {
        matches!(self, Self::Space | Self::Digit)
    }
}

impl View {
    /// Notes which key the lesson waits for. Called before each frame.
    pub(crate) fn sync_terminals_with_lesson(&mut self, model: LabModel, is_new_text: bool) {
        let Some(script) = model.script() else {
            self.terminals.expected_key = ExpectedKey::NoLesson;
            return;
        };

        self.terminals.expected_key = ExpectedKey::of(script, model);
        let is_new_solution = script.playback.showing_solution && !self.terminals.was_showing_solution;
        self.terminals.was_showing_solution = script.playback.showing_solution;
        if is_new_text || is_new_solution {
            self.terminals.is_used_since_text = false;
        }
    }

    /// Maximises a small pane while an editor or another full-screen program runs in it. Called before each frame.
    pub(crate) fn zoom_for_full_screen_program(&mut self) {
        let Some(terminal) = self.focused_terminal() else {
            return;
        };
        let is_full_screen = terminal.emulator.screen().alternate_screen();
        let is_small = terminal.emulator.screen().size().0 < FULL_SCREEN_ROWS;
        if is_full_screen == self.terminals.was_full_screen {
            return;
        }

        self.terminals.was_full_screen = is_full_screen;
        if is_full_screen && is_small && !self.zoom {
            self.zoom = true;
            self.terminals.is_zoomed_for_program = true;
        } else if std::mem::take(&mut self.terminals.is_zoomed_for_program) {
            self.zoom = false;
        }
    }

    /// Whether the learner works in a terminal, or is about to.
    pub(crate) fn is_terminal_in_use(&self, model: LabModel) -> bool {
        if self.focus != Panel::Console {
            return false;
        }
        let Some(terminal) = self.current_terminal() else {
            return false;
        };
        let has_work = |script: &Script| {
            let names_node = node_of_expected_sql(model).is_some() || !script.shells_of_step(model.state()).is_empty();
            !script.playback.showing_solution && (names_node || script.has_open_task())
        };
        self.terminals.is_used_since_text
            || terminal.emulator.screen().alternate_screen()
            || model.script().is_none_or(has_work)
    }

    /// The terminal that `i` or `$` opens: on the node of the lesson's step, unless the user has selected another.
    pub(super) fn terminal_for_key(&self, program: Program, model: LabModel) -> KeyResult<TerminalRequest> {
        let (node, is_users_choice) = match nodes_of_step(program, model).into_iter().next() {
            Some(node) if !self.is_node_chosen => (node, false),
            _ => (self.require_selected_node(model)?.name.clone(), true),
        };

        // A lesson's commands are written for a wide terminal.
        let has_room = model.script().is_none() || self.size.0 > 2 * COMFORTABLE.0;
        let placement = if is_users_choice && has_room {
            Placement::Beside
        } else {
            Placement::Instead
        };
        Ok(TerminalRequest {
            program,
            node,
            placement,
        })
    }
}

fn node_of_expected_sql(model: LabModel<'_>) -> Option<&NodeName> {
    let command = model.script()?.expected_command();
    command.and_then(Command::sql).map(|sql| &sql.node)
}

/// The nodes on which the lesson's step needs this program, in order.
fn nodes_of_step(program: Program, model: LabModel) -> Vec<NodeName> {
    match (program, model.script()) {
        (Program::Shell, Some(script)) => script.shells_of_step(model.state()),
        (Program::Shell, None) => Vec::new(),
        (Program::Psql, _) => node_of_expected_sql(model).into_iter().cloned().collect(),
    }
}

/// The next node that the lesson's step needs; else the next one of the lab.
pub(super) fn node_after(terminal: &Terminal, model: LabModel) -> Option<NodeName> {
    let current = &terminal.node;
    let mut nodes = nodes_of_step(terminal.program, model);
    if nodes.iter().all(|node| node == current) {
        // The order must not depend on the group that is shown.
        let all: BTreeSet<&NodeName> = model.node_names().chain(model.shared.primaries.values()).collect();
        nodes = all.into_iter().cloned().collect();
    }

    // The search starts at the current node, and wraps around.
    let position = nodes.iter().position(|node| node == current).unwrap_or(0);
    nodes.rotate_left(position);
    nodes.into_iter().find(|node| node != current)
}

/// The node that the lesson's step needs, if this terminal is on another.
pub(super) fn needed_instead_of(terminal: &Terminal, model: LabModel) -> Option<NodeName> {
    let nodes = nodes_of_step(terminal.program, model);
    if nodes.contains(&terminal.node) {
        None
    } else {
        nodes.into_iter().next()
    }
}

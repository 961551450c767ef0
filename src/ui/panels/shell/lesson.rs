//! How the shell pane and a lesson share the keys: which shell is the next, and which keys the lesson takes from an
//! empty prompt.

use std::collections::BTreeSet;

use replab_model::lessons::script::{Script, StepProgress};
use replab_model::{Model, NodeName};

use crate::panels::shell::ShellScreen;
use crate::view::{Panel, View};

/// With fewer rows than this, an editor is of little use.
const FULL_SCREEN_ROWS: u16 = 10;

/// The key that a lesson waits for. It gets that key from a shell whose prompt is empty.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ExpectedKey {
    /// No lesson is playing.
    #[default]
    NoLesson,
    None,
    Space,
    Digit,
}

impl ExpectedKey {
    /// During the learner's turn, Space isn't expected: it would let the lab do the work when the learner only types a
    /// blank before a command.
    pub(crate) fn of(script: &Script, model: Model) -> Self {
        let now = model.shared.now;
        let continues = matches!(script.progress, StepProgress::Reading(_))
            || script.goal.is_already_reached
            || script.suspending_command(now).is_some();
        if script.shown_mistake(now).is_some() || script.offers_rebuild(now) || (continues && !script.is_over()) {
            Self::Space
        } else if script.is_awaiting_answer() {
            Self::Digit
        } else {
            Self::None
        }
    }
}

impl ShellScreen {
    /// Whether the shell or psql waits for a command, and nothing but blanks has been typed yet.
    pub fn is_at_empty_prompt(&self) -> bool {
        let terminal = self.terminal();
        if self.has_unanswered_input || self.ended.is_some() || terminal.alternate_screen() || terminal.scrollback() > 0
        {
            return false;
        }

        let (row, column) = terminal.cursor_position();
        let line = terminal.rows(0, terminal.size().1).nth(row.into()).unwrap_or_default();
        let prompt = line.trim_end();
        let is_psql = !prompt.contains(' ') && (prompt.ends_with("=#") || prompt.ends_with("=>"));
        let is_shell = prompt == format!("{}$", self.node);
        (is_psql || is_shell) && usize::from(column) > prompt.len()
    }

    /// Whether the line that is being typed begins with a prompt of psql.
    pub(crate) fn is_in_psql(&self) -> bool {
        let terminal = self.terminal();
        if self.ended.is_some() || terminal.alternate_screen() || terminal.scrollback() > 0 {
            return false;
        }

        let (mut row, _) = terminal.cursor_position();
        while row > 0 && terminal.row_wrapped(row - 1) {
            row -= 1;
        }
        let line = terminal.rows(0, terminal.size().1).nth(row.into()).unwrap_or_default();
        line.split(' ').next().is_some_and(is_psql_prompt)
    }
}

/// Recognises `lab=#`, also in an unfinished statement (`lab-#`, `lab(#`) and in a transaction (`lab=*#`).
fn is_psql_prompt(word: &str) -> bool {
    let Some(start) = word.strip_suffix(['#', '>']) else {
        return false;
    };
    start.trim_end_matches(['*', '!']).ends_with(['=', '-', '('])
}

impl View {
    /// Notes which key the lesson waits for, and closes the shells that have ended when the lesson moves on. Called
    /// before each frame.
    pub(crate) fn sync_shell_with_lesson(&mut self, model: Model, is_new_text: bool) {
        let Some(script) = &model.shared.script else {
            self.shell.expected_key = ExpectedKey::NoLesson;
            return;
        };

        self.shell.expected_key = ExpectedKey::of(script, model);
        let is_new_solution = script.showing_solution && !self.shell.was_showing_solution;
        self.shell.was_showing_solution = script.showing_solution;
        if is_new_text || is_new_solution {
            self.shell.is_used_since_text = false;
        }

        // The keys that a finished lesson offers must not go to the shell.
        let has_just_ended = script.is_over() && !self.shell.was_lesson_over;
        self.shell.was_lesson_over = script.is_over();
        if has_just_ended && self.focused_shell().is_some_and(ShellScreen::is_at_empty_prompt) {
            self.leave_console();
        }

        if is_new_text || script.jump.is_some() || model.shared.is_resetting() {
            let ended = self.shell.screens.iter().filter(|screen| screen.ended.is_some());
            for node in ended.map(|screen| screen.node.clone()).collect::<Vec<_>>() {
                self.close_shell(&node);
            }
        }
    }

    /// Maximises a small pane while an editor or another full-screen program runs in it. Called before each frame.
    pub(crate) fn zoom_for_full_screen_program(&mut self) {
        let Some(shell) = self.focused_shell() else { return };
        let is_full_screen = shell.terminal().alternate_screen();
        let is_small = shell.terminal().size().0 < FULL_SCREEN_ROWS;
        if is_full_screen == self.shell.was_full_screen {
            return;
        }

        self.shell.was_full_screen = is_full_screen;
        if is_full_screen && is_small && !self.zoom {
            self.zoom = true;
            self.shell.is_zoomed_for_program = true;
        } else if std::mem::take(&mut self.shell.is_zoomed_for_program) {
            self.zoom = false;
        }
    }

    /// Whether the learner works in the console, or is about to.
    pub(crate) fn is_console_in_use(&self, model: Model) -> bool {
        if self.focus != Panel::Console || !self.has_open_console() {
            return false;
        }
        let has_work = |script: &Script| {
            let asks_for_sql = script.expected_command().is_some_and(|command| command.sql().is_some());
            !script.showing_solution
                && (asks_for_sql || script.has_open_task() || !script.shells_of_step(model).is_empty())
        };
        self.shell.is_used_since_text
            || self
                .shown_shell()
                .is_some_and(|shell| shell.terminal().alternate_screen())
            || model.shared.script.as_ref().is_none_or(has_work)
    }

    /// The node whose shell `$` opens: that of the lesson's step, unless the user has selected another. From within a
    /// shell, it is the next shell's node.
    pub(super) fn node_for_shell(&self, model: Model) -> Option<NodeName> {
        if let Some(shell) = self.focused_shell() {
            return node_after(&shell.node, model);
        }

        let of_step = model
            .shared
            .script
            .as_ref()
            .and_then(|script| script.shells_of_step(model).into_iter().next());

        match of_step {
            Some(node) if !self.is_node_chosen => Some(node),
            _ => self.selected_node(model).map(|node| node.name.clone()),
        }
    }
}

/// The next shell that the lesson's step needs; else that of the next node.
pub(super) fn node_after(current: &NodeName, model: Model) -> Option<NodeName> {
    let mut nodes = model.shared.script.as_ref()?.shells_of_step(model);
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

/// The node whose shell the lesson's step needs, if this isn't one of them.
pub(super) fn needed_instead_of(current: &NodeName, model: Model) -> Option<NodeName> {
    let nodes = model.shared.script.as_ref()?.shells_of_step(model);
    if nodes.contains(current) {
        None
    } else {
        nodes.into_iter().next()
    }
}

//! The terminals in the console, each with psql or a shell on a node. One or two are on the screen, and the others keep
//! running. This module decides which exist and who has the keys; the app starts their programs and feeds their screens.
//!
//! They are part of the [`View`] of the lab's own terminal only, so recordings, exports and viewers never have their
//! content.

pub use emulator::Emulator;
pub use lesson::ExpectedKey;
use ratatui::layout::Rect;
use replab_cluster::LabStage;
use replab_data::NodeName;
use replab_lab::{Lab, LabModel};
use serde::{Deserialize, Serialize};

use crate::input::keys::{Intent, Key};
use crate::screen::layout;
use crate::view::{KeyResult, Panel, View};
use crate::windows::confirm::{ConfirmWindow, FirstShell};

mod emulator;
mod lesson;
pub(crate) mod render;

/// In a terminal, these keys go to the next node and to the other terminal.
pub(crate) const NEXT_NODE_KEY: Key = Key::F2;
const OTHER_TERMINAL_KEY: Key = Key::F6;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Program {
    Psql,
    Shell,
}

impl Program {
    pub fn name(self) -> &'static str {
        match self {
            Self::Psql => "psql",
            Self::Shell => "shell",
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct TerminalId(u32);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RunState {
    /// The app is to start its program, or to reconnect its psql, as soon as that is possible.
    Requested,
    Running,
    /// Why its program is no longer running. The terminal keeps the keys, so that what is still being typed goes nowhere.
    Ended(String),
}

#[derive(Debug)]
pub struct Terminal {
    pub id: TerminalId,
    pub program: Program,
    pub node: NodeName,
    pub state: RunState,
    pub emulator: Emulator,
    /// The last backend that the lab has seen its psql connected to.
    seen_pid: Option<i32>,
}

impl Terminal {
    pub fn has_ended(&self) -> bool {
        matches!(self.state, RunState::Ended(_))
    }

    /// Whether its program waits for a command, and nothing but blanks has been typed yet.
    pub fn is_at_empty_prompt(&self) -> bool {
        !self.has_ended() && self.emulator.is_at_empty_prompt(&self.node)
    }

    /// Whether Space and the digits can have no meaning here.
    pub fn is_idle(&self) -> bool {
        self.has_ended() || self.is_at_empty_prompt()
    }

    /// Whether it is a psql whose connection has ended. psql itself only notices that at its next statement.
    fn is_disconnected(&self, model: LabModel) -> bool {
        let pid = match self.emulator.backend() {
            Some(backend) if self.program == Program::Psql => backend.pid,
            _ => return false,
        };
        pid.is_none_or(|pid| self.seen_pid == Some(pid) && !model.shared.has_psql_session(&self.node, pid))
    }

    /// Whether its program can start now. psql needs its server.
    pub fn can_start(&self, lab: &Lab) -> bool {
        let model = lab.group_at(lab.group_index_of_node(&self.node).unwrap_or_default());
        let is_down = model
            .node(&self.node)
            .is_some_and(|node| node.is_down() || model.is_starting(node));
        !self.waits_for_rebuild(lab) && (self.program == Program::Shell || !is_down)
    }

    /// Whether its node is being rebuilt. After a jump's reset, a step that the jump repeats may have to add it.
    pub(crate) fn waits_for_rebuild(&self, lab: &Lab) -> bool {
        let is_jumping = lab.script().is_some_and(|script| script.playback.jump.is_some());
        lab.shared.is_resetting() || (is_jumping && lab.group_index_of_node(&self.node).is_none())
    }
}

/// All terminals.
#[derive(Debug, Default)]
pub struct Terminals {
    pub all: Vec<Terminal>,
    /// Those on the screen, from the left. There are at most two.
    shown: Vec<TerminalId>,
    /// The one of those that has the keys, or had them last.
    current: TerminalId,
    last_id: TerminalId,
    /// Whether the user has to agree before a shell may run.
    pub needs_consent: bool,
    /// What the lesson waited for in the last frame.
    pub expected_key: ExpectedKey,
    /// Whether the console was entered or typed in since the lesson's text appeared.
    pub is_used_since_text: bool,
    /// The number of the first journal entry since the user last typed in a terminal.
    pub(crate) first_unseen_entry: usize,
    /// Whether a terminal has just selected its node, which may be in another group.
    is_group_outdated: bool,
    /// Whether something was typed since the last frame.
    has_new_input: bool,
    /// Whether the lab was showing a solution in the last frame.
    was_showing_solution: bool,
    /// Whether a full-screen program ran in the last frame.
    was_full_screen: bool,
    /// Whether the pane was maximised for that program.
    is_zoomed_for_program: bool,
}

impl Terminals {
    fn get(&self, id: TerminalId) -> Option<&Terminal> {
        self.all.iter().find(|terminal| terminal.id == id)
    }

    pub fn get_mut(&mut self, id: TerminalId) -> Option<&mut Terminal> {
        self.all.iter_mut().find(|terminal| terminal.id == id)
    }

    /// Call this when the user has typed in a terminal.
    pub fn record_input(&mut self) {
        self.is_used_since_text = true;
        self.has_new_input = true;
    }

    /// Takes the terminals off the screen. Their programs keep running.
    pub(crate) fn hide(&mut self) {
        self.shown.clear();
        self.all.retain(|terminal| !terminal.has_ended());
    }

    pub(crate) fn shows_psql(&self) -> bool {
        let mut shown = self.shown.iter().filter_map(|id| self.get(*id));
        shown.any(|terminal| terminal.program == Program::Psql)
    }

    /// One of these terminals that runs this program on this node, or else a new one.
    fn find_or_add(&mut self, program: Program, node: NodeName, candidates: Vec<TerminalId>) -> TerminalId {
        let is_wanted = |terminal: &&Terminal| terminal.program == program && terminal.node == node;
        if let Some(terminal) = candidates.into_iter().filter_map(|id| self.get(id)).find(is_wanted) {
            return terminal.id;
        }

        self.last_id.0 += 1;
        self.all.push(Terminal {
            id: self.last_id,
            program,
            node,
            state: RunState::Requested,
            emulator: Emulator::default(),
            seen_pid: None,
        });
        self.last_id
    }

    fn hidden(&self) -> Vec<TerminalId> {
        let all = self.all.iter().map(|terminal| terminal.id);
        all.filter(|id| !self.shown.contains(id)).collect()
    }

    /// Makes this terminal the current one, and puts it on the screen if it isn't there.
    fn show(&mut self, id: TerminalId, placement: Placement) {
        if !self.shown.contains(&id) {
            let position = match placement {
                Placement::Beside => 1,
                Placement::Instead => self.shown.iter().position(|shown| *shown == self.current).unwrap_or(0),
            };
            match self.shown.get_mut(position) {
                Some(replaced) => *replaced = id,
                None => self.shown.push(id),
            }
        }
        self.current = id;
    }
}

/// Where a terminal appears.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// Beside the first one, which stays where it is.
    Beside,
    /// In the place of the current one.
    Instead,
}

/// Which terminal the user wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TerminalRequest {
    pub program: Program,
    pub node: NodeName,
    pub placement: Placement,
}

impl View {
    /// The terminals in the console, from the left. The past has none.
    pub(crate) fn shown_terminals(&self) -> impl Iterator<Item = &Terminal> {
        let is_live = self.past.is_none() && !self.shows_earlier_text;
        let shown = if is_live { &self.terminals.shown[..] } else { &[] };
        shown.iter().filter_map(|id| self.terminals.get(*id))
    }

    /// The shown terminal that has the keys, or had them last.
    pub(crate) fn current_terminal(&self) -> Option<&Terminal> {
        self.shown_terminals()
            .find(|terminal| terminal.id == self.terminals.current)
    }

    /// The terminal that gets the keys, if one does.
    pub fn focused_terminal(&self) -> Option<&Terminal> {
        let has_keys = self.focus == Panel::Console && self.windows.is_empty();
        if has_keys { self.current_terminal() } else { None }
    }

    /// The same, if it runs this program.
    pub fn focused_program(&self, program: Program) -> Option<&Terminal> {
        self.focused_terminal().filter(|terminal| terminal.program == program)
    }

    /// Gives the keys to such a terminal. An open one is used again, and gets a working program if it has none.
    pub fn open_terminal(&mut self, request: TerminalRequest, model: LabModel) {
        if request.program == Program::Shell && self.terminals.needs_consent {
            return self
                .windows
                .push(Box::new(ConfirmWindow::for_shell(FirstShell::Terminal(request))));
        }

        let terminals = &mut self.terminals;
        let candidates = [vec![terminals.current], terminals.shown.clone(), terminals.hidden()].concat();
        let id = terminals.find_or_add(request.program, request.node, candidates);
        self.enter_terminal(id, request.placement, model);
    }

    fn enter_terminal(&mut self, id: TerminalId, placement: Placement, model: LabModel) {
        self.terminals.show(id, placement);
        if let Some(terminal) = self.terminals.get_mut(id) {
            if terminal.has_ended() || terminal.is_disconnected(model) {
                terminal.state = RunState::Requested;
            }
            self.node = Some(terminal.node.clone());
            self.terminals.is_group_outdated = true;
        }

        self.zoom &= self.focus == Panel::Console;
        self.large = false;
        self.terminals.is_used_since_text = true;
        self.focus_on(Panel::Console);
    }

    /// Gives the keys back to the lab; the arrows then select a node. A terminal whose program has ended closes.
    pub fn leave_terminal(&mut self) {
        if self.current_terminal().is_some_and(Terminal::has_ended) {
            let terminals = &mut self.terminals;
            let ended = terminals.current;
            terminals.all.retain(|terminal| terminal.id != ended);
            terminals.shown.retain(|id| *id != ended);
            terminals.current = terminals.shown.first().copied().unwrap_or_default();
        }
        self.zoom = false;
        self.focus_on(Panel::Cluster);
    }

    /// Handles the keys that lead from one terminal to another. Returns whether it was one of them.
    pub(crate) fn switch_terminal(&mut self, key: Key, model: LabModel) -> bool {
        let Some(current) = self.focused_terminal() else {
            return false;
        };
        let program = current.program;
        if key == NEXT_NODE_KEY {
            if let Some(node) = lesson::node_after(current, model) {
                let placement = Placement::Instead;
                self.open_terminal(
                    TerminalRequest {
                        program,
                        node,
                        placement,
                    },
                    model,
                );
            }
        } else if key == OTHER_TERMINAL_KEY {
            let node = current.node.clone();
            let terminals = &mut self.terminals;
            let other = terminals.shown.iter().copied().find(|id| *id != terminals.current);
            let id = other.unwrap_or_else(|| terminals.find_or_add(program, node, terminals.hidden()));
            self.enter_terminal(id, Placement::Beside, model);
        } else {
            return false;
        }
        true
    }

    /// Gives the keys to the terminal at this position of the console's area.
    pub(crate) fn click_in_console(&mut self, console: Rect, x: u16, y: u16) {
        if let Some(id) = self.terminal_at(console, x, y) {
            self.terminals.current = id;
            self.terminals.is_used_since_text = true;
        }
    }

    pub(crate) fn terminal_at(&self, console: Rect, x: u16, y: u16) -> Option<TerminalId> {
        let mut areas = layout::terminals::divide(console, self).into_iter();
        let (terminal, _) = areas.find(|(_, area)| area.contains((x, y).into()))?;
        Some(terminal.id)
    }

    /// The columns and rows that each terminal on the screen has for its program.
    pub fn terminal_sizes(&self, lab: &Lab) -> Vec<(TerminalId, (u16, u16))> {
        if self.current_terminal().is_none() || self.prompt().is_some() {
            return Vec::new();
        }
        let screen = layout::layout_at_last_size(lab, self);
        let areas = screen
            .pane(Panel::Console)
            .map_or_default(|pane| layout::terminals::divide(pane.area, self));
        let size_of = |(terminal, area): (&Terminal, Rect)| (terminal.id, (area.width, area.height.saturating_sub(1)));
        areas.into_iter().map(size_of).collect()
    }

    /// Follows the lab's connections and its journal. Called before each frame.
    pub(crate) fn sync_terminals(&mut self, lab: &Lab) {
        for terminal in &mut self.terminals.all {
            if let Some(pid) = terminal.emulator.backend().and_then(|backend| backend.pid)
                && lab.shared.has_psql_session(&terminal.node, pid)
            {
                terminal.seen_pid = Some(pid);
            }
        }
        if std::mem::take(&mut self.terminals.has_new_input) || self.terminals.shown.is_empty() {
            self.terminals.first_unseen_entry = lab.shared.journal.total_entries_written();
        }
    }

    /// Shows the group of the node that a terminal has selected. Called after each input.
    pub(crate) fn follow_terminal_to_its_group(&mut self, lab: &Lab) {
        if std::mem::take(&mut self.terminals.is_group_outdated) {
            let group = self.node.as_ref().and_then(|node| lab.group_index_of_node(node));
            self.group = group.unwrap_or(self.group);
        }
    }
}

/// The handler of `i`. In the past, it shows or hides the statements that had been run by then.
pub(crate) fn open_psql(model: LabModel, view: &mut View) -> KeyResult<Option<Intent>> {
    if view.past.is_some() {
        view.wants_statements = Some(!view.shows_statements);
        return Ok(None);
    }
    open(Program::Psql, model, view)
}

/// The handler of `$`.
pub(crate) fn open_shell(model: LabModel, view: &mut View) -> KeyResult<Option<Intent>> {
    open(Program::Shell, model, view)
}

fn open(program: Program, model: LabModel, view: &mut View) -> KeyResult<Option<Intent>> {
    if model.shared.read_only {
        return Err("a terminal can change the lab, and --read-only refuses every action".to_owned());
    }
    if model.shared.stage != LabStage::Live {
        return Err("the lab is not running yet".to_owned());
    }

    let request = view.terminal_for_key(program, model)?;
    view.open_terminal(request, model);
    Ok(None)
}

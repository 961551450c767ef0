//! The shell pane: a terminal emulator for each node whose shell is open. The app feeds it and runs the shells. It is
//! part of the [`View`] of the lab's own terminal only, so recordings, exports and viewers never have its content.

use std::fmt;

pub use lesson::ExpectedKey;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::Span;
use ratatui::widgets::Widget;
use replab_model::{Lab, LabStage, Model, NodeName};
use tui_term::widget::{Cursor, PseudoTerminal};

use crate::input::keys::{Intent, KeyInput};
use crate::panels::console::{self, scrollback};
use crate::screen::layout;
use crate::view::{KeyResult, Panel, View};
use crate::widgets;

mod lesson;

/// In a lesson, these keys of a shell go to the next shell, and show a hint.
pub(crate) const NEXT_SHELL_KEY: &str = "F2";
const HINT_KEY: &str = "F3";

/// Lines that are kept after they have scrolled out of the pane.
const SCROLLBACK_LINES: usize = 2_000;

/// The screen of one node's shell.
pub struct ShellScreen {
    pub node: NodeName,
    /// Why the shell is no longer running. Its last output stays until the user has read it.
    pub ended: Option<String>,
    /// Whether something was typed since the last output: the screen doesn't show it yet.
    pub has_unanswered_input: bool,
    parser: vt100::Parser<Replies>,
}

/// Prints no content, which may hold passwords.
impl fmt::Debug for ShellScreen {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShellScreen")
            .field("node", &self.node)
            .field("ended", &self.ended)
            .finish_non_exhaustive()
    }
}

/// Answers to a program's queries. Some line editors wait for the cursor position.
#[derive(Default)]
struct Replies(Vec<u8>);

impl vt100::Callbacks for Replies {
    fn unhandled_csi(
        &mut self,
        screen: &mut vt100::Screen,
        prefix: Option<u8>,
        _: Option<u8>,
        params: &[&[u16]],
        c: char,
    ) {
        let asks_for_cursor_position = prefix.is_none() && matches!(params, [[6]]) && c == 'n';
        if asks_for_cursor_position {
            let (row, column) = screen.cursor_position();
            self.0.extend(format!("\x1b[{};{}R", row + 1, column + 1).bytes());
        }
    }
}

impl ShellScreen {
    /// An empty screen. [`Self::resize`] fits it to the pane.
    pub fn new(node: NodeName) -> Self {
        Self {
            node,
            ended: None,
            has_unanswered_input: false,
            parser: vt100::Parser::new_with_callbacks(24, 80, SCROLLBACK_LINES, Replies::default()),
        }
    }

    /// The emulated terminal, with the modes that the program has set.
    pub fn terminal(&self) -> &vt100::Screen {
        self.parser.screen()
    }

    /// Takes the shell's output. Returns what the terminal answers.
    pub fn process_output(&mut self, output: &[u8]) -> Vec<u8> {
        self.has_unanswered_input = false;
        self.parser.process(output);
        std::mem::take(&mut self.parser.callbacks_mut().0)
    }

    /// Sets the size in columns and rows. Returns whether it changed.
    pub fn resize(&mut self, (columns, rows): (u16, u16)) -> bool {
        // vt100 can't wrap a line in a single row.
        let columns = columns.max(2);
        let rows = rows.max(2);
        if self.terminal().size() == (rows, columns) {
            return false;
        }

        self.scroll_back(isize::MIN);
        // The shell's parser may be in the middle of an escape sequence, so another one prepares the screen.
        let mut helper = vt100::Parser::default();
        std::mem::swap(helper.screen_mut(), self.parser.screen_mut());
        prepare_to_shrink(&mut helper, columns, rows);
        std::mem::swap(helper.screen_mut(), self.parser.screen_mut());
        self.parser.screen_mut().set_size(rows, columns);
        true
    }

    /// Shows older lines, or newer ones if `lines` is negative.
    pub fn scroll_back(&mut self, lines: isize) {
        let offset = self.terminal().scrollback().saturating_add_signed(lines);
        self.parser.screen_mut().set_scrollback(offset);
    }
}

/// Works around two faults of vt100's `set_size`, on the normal screen and on the alternate one.
fn prepare_to_shrink(parser: &mut vt100::Parser, columns: u16, rows: u16) {
    for _ in 0..2 {
        // It keeps the left half of a wide character at the new edge, and panics on it later.
        let (cursor_row, cursor_column) = parser.screen().cursor_position();
        for row in 0..parser.screen().size().0 {
            if parser.screen().cell(row, columns - 1).is_some_and(vt100::Cell::is_wide) {
                parser.process(format!("\x1b[{}d\x1b[{columns}G\x1b[X", row + 1).as_bytes());
                parser.process(format!("\x1b[{}d\x1b[{}G", cursor_row + 1, cursor_column + 1).as_bytes());
            }
        }

        // It drops the bottom rows, which have the prompt.
        let excess = (cursor_row + 1).saturating_sub(rows);
        if excess > 0 {
            parser.process(format!("\x1b[{excess}S\x1b[{excess}A").as_bytes());
        }

        let to_other_screen = if parser.screen().alternate_screen() {
            b"\x1b[?47l"
        } else {
            b"\x1b[?47h"
        };
        parser.process(to_other_screen);
    }
}

/// The open shells.
#[derive(Debug, Default)]
pub struct ShellPane {
    pub screens: Vec<ShellScreen>,
    /// The node whose shell is in the pane; None while the pane is hidden.
    pub shown: Option<NodeName>,
    /// What the lesson waited for in the last frame.
    pub expected_key: ExpectedKey,
    /// Whether the console was entered or typed in since the lesson's text appeared.
    pub is_used_since_text: bool,
    /// The number of the first journal entry since the shell last had the keys.
    pub(crate) first_unseen_entry: usize,
    /// Whether the lesson was over in the last frame.
    was_lesson_over: bool,
    /// Whether the lab was showing a solution in the last frame.
    was_showing_solution: bool,
    /// Whether a full-screen program ran in the last frame.
    was_full_screen: bool,
    /// Whether the pane was maximised for that program.
    is_zoomed_for_program: bool,
}

impl ShellPane {
    /// The screen of this node's shell, if it is open.
    pub fn screen_mut(&mut self, node: &NodeName) -> Option<&mut ShellScreen> {
        self.screens.iter_mut().find(|screen| screen.node == *node)
    }
}

impl View {
    /// The shell in the pane. The past has no pane.
    pub fn shown_shell(&self) -> Option<&ShellScreen> {
        if self.past.is_some() || self.shows_earlier_text {
            return None;
        }
        let node = self.shell.shown.as_ref()?;
        self.shell.screens.iter().find(|screen| screen.node == *node)
    }

    /// The shell that gets the keys, if one does.
    pub fn focused_shell(&self) -> Option<&ShellScreen> {
        if self.is_console_focused() {
            self.shown_shell()
        } else {
            None
        }
    }

    /// Shows this node's shell, and gives it the keys.
    pub fn enter_shell(&mut self, node: NodeName) {
        self.shell.shown = Some(node);
        self.sql.node = None;
        self.enter_console();
    }

    /// Forgets this node's shell.
    pub fn close_shell(&mut self, node: &NodeName) {
        self.shell.screens.retain(|screen| screen.node != *node);
        if self.shell.shown.as_ref() == Some(node) {
            self.shell.shown = None;
            if self.focus == Panel::Console {
                self.leave_console();
            }
        }
    }

    /// The columns and rows of the pane's terminal while it has the keys. Otherwise the pane may be smaller, and shows
    /// a part of it.
    pub fn focused_shell_size(&self, lab: &Lab) -> Option<(u16, u16)> {
        self.focused_shell()?;
        let screen = layout::layout_at_last_size(lab, self);
        Some((screen.pane(Panel::Console)?.area.width, screen.terminal_rows))
    }

    /// Scrolls the lesson's text down by so many lines, or up.
    pub fn scroll_lesson(&mut self, lab: &Lab, lines: isize) {
        let model = lab.group_at(self.group);
        let screen = layout::layout_at_last_size(lab, self);
        let Some(pane) = screen.pane(Panel::Lesson) else {
            return;
        };

        let first = crate::panels::lesson::first_line_shown(pane.area, model, self);
        self.scroll.insert(Panel::Lesson, first.saturating_add_signed(lines));
    }

    /// Scrolls with the wheel, without moving the keys into the console or out of it. Returns whether it took the input.
    pub(crate) fn handle_wheel_near_console(&mut self, lab: &Lab, input: &KeyInput) -> bool {
        let KeyInput::Wheel { is_up, column, row } = *input else {
            return false;
        };
        if !self.windows.is_empty() || !self.has_open_console() {
            return false;
        }

        let panes = layout::layout_at_last_size(lab, self).panes;
        let under_mouse = panes.iter().find(|pane| pane.area.contains((column, row).into()));
        let lines = if is_up { -1 } else { 1 };
        match under_mouse.map(|pane| pane.panel) {
            Some(Panel::Console) => match self.shell.shown.clone().and_then(|node| self.shell.screen_mut(&node)) {
                Some(shell) => shell.scroll_back(-lines),
                None => self.scroll_sql_console(lab, |_| -lines),
            },
            Some(Panel::Lesson) => self.scroll_lesson(lab, lines),
            _ => return self.focus == Panel::Console,
        }
        true
    }
}

/// The key's handler: asks for the shell of the selected node, or for the one that the lesson's step needs.
pub(crate) fn open(model: Model, view: &mut View) -> KeyResult<Option<Intent>> {
    if model.shared.read_only {
        return Err("a shell can change the lab, and --read-only refuses every action".to_owned());
    }
    if model.shared.stage != LabStage::Live {
        return Err("the lab is not running yet".to_owned());
    }

    let node = view.node_for_shell(model).ok_or("there is no node for a shell")?;
    Ok(Some(Intent::Shell(node)))
}

/// Draws the terminal. Below it are the real statements of the keys that were pressed since it was left.
pub(crate) fn render(buf: &mut Buffer, area: Rect, lab: &Lab, view: &View) {
    let Some(shell) = view.shown_shell() else { return };
    let model = lab.group_at(view.group);
    let theme = &view.theme;
    let terminal = shell.terminal();
    let focused = view.focused_shell().is_some();
    let mut inside = console::draw_title(buf, area, format!("Shell on {}", shell.node), focused, theme);
    if !focused && !view.hides_panels(model) {
        let size = (inside.width.into(), inside.height.saturating_sub(1).into());
        let sent = scrollback::last_lines(lab, view.shell.first_unseen_entry, size, theme);
        let rows = sent.len() as u16;
        widgets::draw_at_bottom(buf, inside, sent);
        inside.height -= rows;
    }

    let needed = lesson::needed_instead_of(&shell.node, model);
    let note = match (&shell.ended, terminal.scrollback(), view.node_for_shell(model)) {
        (Some(why), ..) => span!(theme.bad; "{why}"),
        (None, lines @ 1.., _) => span!(theme.warn; "scrolled back by {lines}"),
        (None, 0, Some(node)) if !focused => span!(theme.key; "$ types on {node}  Esc hides"),
        _ if let Some(node) = needed => span!(theme.warn; "this step is for {node}: {NEXT_SHELL_KEY} goes there"),
        _ => Span::raw(""),
    };
    if note.width() > 0 {
        widgets::draw_top_corner_note(buf, area, note.into());
    }

    let (rows, columns) = terminal.size();
    let mut whole = Buffer::empty(Rect::new(0, 0, columns, rows));
    let cursor = Cursor::default().symbol(" ").style(Style::new().reversed());
    PseudoTerminal::new(terminal)
        .cursor(cursor.visibility(focused && shell.ended.is_none()))
        .render(whole.area, &mut whole);

    // A pane that is smaller than the terminal shows the rows up to the cursor.
    let first = (terminal.cursor_position().0 + 1).saturating_sub(inside.height);
    let or_theme = |colour, base: Option<Color>| {
        if colour == Color::Reset {
            base.unwrap_or(colour)
        } else {
            colour
        }
    };

    for at in inside.positions() {
        if let Some(cell) = whole.cell((at.x - inside.x, at.y - inside.y + first)) {
            buf[at] = cell.clone();
            buf[at]
                .set_fg(or_theme(cell.fg, theme.base.fg))
                .set_bg(or_theme(cell.bg, theme.base.bg));
            // On the pane's type of terminal, the code for italics means highlighted.
            if cell.modifier.contains(Modifier::ITALIC) {
                buf[at].set_style(Style::new().not_italic().reversed());
            }
        }
    }
}

/// The few keys that don't go to the shell.
pub(crate) fn key_hints(shell: &ShellScreen, model: Model, view: &View) -> Vec<(&'static str, String)> {
    let mut hints: Vec<(&str, String)> = Vec::new();
    let mut add = |key, label: &str| hints.push((key, label.to_owned()));
    match &model.shared.script {
        _ if shell.ended.is_some() => add("Enter", "closes the pane; then $ starts a new shell"),
        Some(script) => {
            let now = model.shared.now;
            let rebuilds = script.shown_mistake(now).is_some() || script.offers_rebuild(now);
            match view.shell.expected_key {
                ExpectedKey::Space if shell.is_at_empty_prompt() && rebuilds => add("Space", "rebuilds the lab"),
                ExpectedKey::Space if shell.is_at_empty_prompt() => add("Space", "continues"),
                ExpectedKey::Digit if shell.is_at_empty_prompt() => add("1-9", "answers"),
                ExpectedKey::Space | ExpectedKey::Digit => add("Ctrl-C", "clears the line for the lesson"),
                ExpectedKey::None | ExpectedKey::NoLesson => {}
            }

            if script.offers_test() {
                add("F4", "test");
            }
            if let Some(node) = lesson::node_after(&shell.node, model) {
                add(NEXT_SHELL_KEY, &format!("shell on {node}"));
            }

            if script.has_hints_left() {
                add(HINT_KEY, "hint");
            } else if script.can_show_solution() {
                add(HINT_KEY, "solution");
            } else if script.can_give_up() {
                add(HINT_KEY, "give up");
            }

            add("Ctrl-]", "or F12 leaves");
            add("PgUp", "scrolls");
            add("Shift-↑↓", "text");
            add("F9", "zoom");
        }
        None => {
            add("Ctrl-]", "or F12 leaves the shell running");
            add("PgUp", "scrolls");
            add("F9", "zoom");
            add("exit", "ends it");
        }
    }
    hints
}

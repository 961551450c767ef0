//! The screen of one terminal, and what its text says about the program in it.

use std::fmt;

use replab_data::NodeName;

/// Lines that are kept after they have scrolled out of the pane.
const SCROLLBACK_LINES: usize = 2_000;

/// The server process that psql's last prompt has named (`runtime/psqlrc`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Backend {
    pub node: NodeName,
    /// None once psql has noticed that its connection is gone.
    pub pid: Option<i32>,
}

pub struct Emulator {
    /// Whether something was typed since the last output: the screen doesn't show it yet.
    pub has_unanswered_input: bool,
    parser: vt100::Parser<Callbacks>,
}

/// Prints no content, which may hold passwords.
impl fmt::Debug for Emulator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Emulator").finish_non_exhaustive()
    }
}

#[derive(Default)]
struct Callbacks {
    /// Answers to a program's queries. Some line editors wait for the cursor position.
    replies: Vec<u8>,
    backend: Option<Backend>,
}

impl vt100::Callbacks for Callbacks {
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
            self.replies.extend(format!("\x1b[{};{}R", row + 1, column + 1).bytes());
        }
    }

    fn unhandled_osc(&mut self, _: &mut vt100::Screen, params: &[&[u8]]) {
        if let [b"replab-backend", node, pid] = params {
            let node = String::from_utf8_lossy(node).parse().ok();
            let pid = String::from_utf8_lossy(pid).parse().ok();
            self.backend = node.map(|node| Backend { node, pid });
        }
    }
}

/// An empty screen. [`Self::resize`] fits it to the pane.
impl Default for Emulator {
    fn default() -> Self {
        Self {
            has_unanswered_input: false,
            parser: vt100::Parser::new_with_callbacks(24, 80, SCROLLBACK_LINES, Callbacks::default()),
        }
    }
}

impl Emulator {
    /// The emulated screen, with the modes that the program has set.
    pub fn screen(&self) -> &vt100::Screen {
        self.parser.screen()
    }

    pub(crate) fn backend(&self) -> Option<&Backend> {
        self.parser.callbacks().backend.as_ref()
    }

    /// Takes the program's output. Returns what the terminal answers.
    pub fn process_output(&mut self, output: &[u8]) -> Vec<u8> {
        self.has_unanswered_input = false;
        self.parser.process(output);
        std::mem::take(&mut self.parser.callbacks_mut().replies)
    }

    /// Keeps the text, and undoes whatever else the last program has left.
    pub fn prepare_for_new_program(&mut self) {
        *self.parser.callbacks_mut() = Callbacks::default();
        // CAN ends an unfinished escape sequence. The modes are the alternate screen, pasting and the cursor keys.
        self.parser.process(b"\x18\x1b[m\x1b[?47l\x1b[?2004l\x1b[?1l");
        if self.screen().cursor_position().1 > 0 {
            self.parser.process(b"\r\n");
        }
    }

    /// Whether a program such as an editor or a pager has the whole terminal, and so needs all keys. Those that keep the
    /// normal screen still switch the cursor keys.
    pub fn is_full_screen(&self) -> bool {
        self.screen().alternate_screen() || self.screen().application_cursor()
    }

    /// Sets the size in columns and rows. Returns whether it changed.
    pub fn resize(&mut self, (columns, rows): (u16, u16)) -> bool {
        // vt100 can't wrap a line in a single row.
        let columns = columns.max(2);
        let rows = rows.max(2);
        if self.screen().size() == (rows, columns) {
            return false;
        }

        self.scroll_back(isize::MIN);
        // The program may be in the middle of an escape sequence, so another parser prepares the screen.
        let mut helper = vt100::Parser::new(rows, columns, SCROLLBACK_LINES);
        if self.is_full_screen() {
            std::mem::swap(helper.screen_mut(), self.parser.screen_mut());
            prepare_to_shrink(&mut helper, columns, rows);
            helper.screen_mut().set_size(rows, columns);
        } else {
            rewrap(self.parser.screen_mut(), &mut helper);
        }
        std::mem::swap(helper.screen_mut(), self.parser.screen_mut());
        true
    }

    /// Shows older lines, or newer ones if `lines` is negative.
    pub fn scroll_back(&mut self, lines: isize) {
        let offset = self.screen().scrollback().saturating_add_signed(lines);
        self.parser.screen_mut().set_scrollback(offset);
    }

    /// The line that is being typed, from its prompt on. None unless the screen shows that.
    fn input_line(&self) -> Option<String> {
        let screen = self.screen();
        if screen.alternate_screen() || screen.scrollback() > 0 {
            return None;
        }

        let (last, _) = screen.cursor_position();
        let mut first = last;
        while first > 0 && screen.row_wrapped(first - 1) {
            first -= 1;
        }
        let rows = screen.rows(0, screen.size().1);
        Some(rows.take(usize::from(last) + 1).skip(first.into()).collect())
    }

    /// Whether this node's shell, or psql, waits for a command, and nothing but blanks has been typed yet.
    pub(super) fn is_at_empty_prompt(&self, node: &NodeName) -> bool {
        let Some(line) = self.input_line() else { return false };
        let prompt = line.trim_end();
        let is_psql = psql_state(prompt).is_some_and(|state| "=!".contains(state));
        let is_shell = prompt == format!("{node}$");
        let is_behind_prompt = usize::from(self.screen().cursor_position().1) > prompt.chars().count();
        (is_psql || is_shell) && is_behind_prompt && !self.has_unanswered_input
    }

    /// Whether the line that is being typed begins with a prompt of psql.
    pub(crate) fn is_in_psql(&self) -> bool {
        let line = self.input_line().unwrap_or_default();
        line.split(' ').next().and_then(psql_state).is_some()
    }
}

/// What psql's `%R` stands for in a prompt such as `lab@p=*#`: `=` for a new statement, `-` or `(` within one, and `!`
/// without a connection.
fn psql_state(prompt: &str) -> Option<char> {
    let start = prompt.strip_suffix(['#', '>']).filter(|start| !start.contains(' '))?;
    let state = start
        .strip_suffix(['*', '!', '?'])
        .unwrap_or(start)
        .chars()
        .next_back()?;
    "=-(!".contains(state).then_some(state)
}

/// Writes a screen's text, with its scrollback, into an empty one of another size. vt100's own `set_size` would cut off
/// the lines' ends, and leave new rows empty. Colours are lost.
fn rewrap(old: &mut vt100::Screen, new: &mut vt100::Parser) {
    let (_, columns) = old.size();
    let mut text = String::new();
    old.set_scrollback(usize::MAX);
    for offset in (1..=old.scrollback()).rev() {
        old.set_scrollback(offset);
        text += &row_text(old, 0, columns);
    }
    old.set_scrollback(0);

    let (cursor_row, cursor_column) = old.cursor_position();
    for row in 0..cursor_row {
        text += &row_text(old, row, columns);
    }
    text += &cells_text(old, cursor_row, 0..cursor_column);
    new.process(text.as_bytes());

    // The rest of the row is written between saving and restoring the cursor.
    let rest = cells_text(old, cursor_row, cursor_column..columns);
    let room = new.screen().size().1.saturating_sub(new.screen().cursor_position().1);
    let rest: String = rest.trim_end().chars().take(room.into()).collect();
    new.process(format!("\x1b7{rest}\x1b8").as_bytes());
    new.process(&old.input_mode_formatted());
}

/// A row with its line break, unless it continues in the next one.
fn row_text(screen: &vt100::Screen, row: u16, columns: u16) -> String {
    if screen.row_wrapped(row) {
        cells_text(screen, row, 0..columns)
    } else {
        screen.rows(0, columns).nth(row.into()).unwrap_or_default() + "\r\n"
    }
}

fn cells_text(screen: &vt100::Screen, row: u16, columns: std::ops::Range<u16>) -> String {
    let cells = columns.filter_map(|column| screen.cell(row, column));
    let shown = cells.filter(|cell| !cell.is_wide_continuation());
    shown
        .map(|cell| if cell.has_contents() { cell.contents() } else { " " })
        .collect()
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

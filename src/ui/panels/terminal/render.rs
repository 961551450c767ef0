//! Draws the terminals, their titles and their keys.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::Span;
use ratatui::widgets::Widget;
use replab_cluster::nodes::session_waits::SessionWait;
use replab_data::NodeName;
use replab_lab::{Lab, LabModel};
use replab_lesson::script::Script;
use tui_term::widget::{Cursor, PseudoTerminal};

use super::{ExpectedKey, NEXT_NODE_KEY, OTHER_TERMINAL_KEY, Program, RunState, Terminal, lesson};
use crate::panels::console::{self, by_hand};
use crate::screen::header::headline::describe_awaited;
use crate::screen::layout;
use crate::theme::Theme;
use crate::view::View;
use crate::widgets;

/// In a lesson, this key of a terminal shows a hint.
const HINT_KEY: &str = "F3";
/// The columns of a title line that neither its title nor its note can use.
const TITLE_MARGINS: usize = 7;

/// Draws the terminals. Below them is what a DBA would have typed for the user's last key.
pub(crate) fn render(buf: &mut Buffer, area: Rect, lab: &Lab, view: &View) {
    let mut by_hand = by_hand::last_line(lab, view, area.width.into());
    by_hand.truncate(area.height.saturating_sub(2).into());
    let above = widgets::top_rows(area, area.height - by_hand.len() as u16);
    for (terminal, own) in layout::terminals::divide(area, view) {
        if own.x > area.x {
            for y in above.top()..above.bottom() {
                let symbol = if y == above.top() { "┬" } else { "│" };
                buf[(own.x - 1, y)].set_symbol(symbol).set_style(view.theme.border);
            }
        }
        render_one(buf, own.intersection(above), terminal, lab, view);
    }
    widgets::lines(buf, widgets::skip_top_rows(area, above.height), by_hand);
}

fn render_one(buf: &mut Buffer, area: Rect, terminal: &Terminal, lab: &Lab, view: &View) {
    let has_keys = view.focused_terminal().is_some_and(|focused| focused.id == terminal.id);
    let title = title(terminal);
    let room = usize::from(area.width).saturating_sub(title.len() + TITLE_MARGINS);
    let inside = console::draw_title(buf, area, title, has_keys, &view.theme);

    let mut notes = notes(terminal, lab, view).into_iter();
    if let Some(note) = notes.find(|note| note.width() <= room) {
        widgets::draw_note_on_border(buf, area, area.y, note.into());
    }
    let has_cursor = has_keys && terminal.state == RunState::Running;
    draw_screen(buf, inside, terminal.emulator.screen(), has_cursor, &view.theme);
}

pub(crate) fn title(terminal: &Terminal) -> String {
    match terminal.program {
        Program::Psql => format!("psql on {}", terminal.node),
        Program::Shell => format!("Shell on {}", terminal.node),
    }
}

/// What the title line says, from the longest wording to the shortest.
fn notes(terminal: &Terminal, lab: &Lab, view: &View) -> Vec<Span<'static>> {
    let theme = &view.theme;
    let node = &terminal.node;
    let model = lab.group_at(view.group);
    let scrolled = terminal.emulator.screen().scrollback();
    let wait = terminal.emulator.backend().map_or_default(|backend| {
        let model = lab.group_at(lab.group_index_of_node(&backend.node).unwrap_or_default());
        let wait = backend
            .pid
            .and_then(|pid| model.node(&backend.node)?.wait_of_session(pid));
        wait.map_or_default(|wait| describe_wait(wait, &backend.node, model, theme))
    });

    match &terminal.state {
        RunState::Ended(why) => vec![span!(theme.warn; "{why}"), span!(theme.warn; "ended")],
        RunState::Requested if terminal.waits_for_rebuild(lab) => {
            vec![span!(theme.warn; "waiting for the new cluster")]
        }
        RunState::Requested if !terminal.can_start(lab) => vec![
            span!(theme.warn; "psql will connect when {node} is up"),
            span!(theme.warn; "waiting for {node}"),
        ],
        _ if scrolled > 0 => vec![span!(theme.warn; "scrolled back by {scrolled}")],
        _ if !wait.is_empty() => wait,
        RunState::Running if terminal.is_disconnected(model) => {
            let keys = if view.focused_terminal().is_some() {
                "Esc, then i"
            } else {
                "i"
            };
            vec![
                span!(theme.warn; "disconnected: {keys} reconnects"),
                span!(theme.warn; "disconnected"),
            ]
        }
        _ if view.current_terminal().is_none_or(|current| current.id != terminal.id) => Vec::new(),
        _ if view.focused_terminal().is_none() => {
            let key = if terminal.program == Program::Psql { 'i' } else { '$' };
            let request = view.terminal_for_key(terminal.program, model);
            let types = request.map(|request| span!(theme.key; "{key} types on {}  Esc hides", request.node));
            types.into_iter().chain([span!(theme.key; "Esc hides")]).collect()
        }
        _ => Vec::from_iter(
            lesson::needed_instead_of(terminal, model)
                .map(|needed| span!(theme.warn; "this step is for {needed}: {NEXT_NODE_KEY} goes there")),
        ),
    }
}

/// What a session on this node is waiting for, from the longest wording to the shortest.
pub(crate) fn describe_wait(wait: SessionWait, node: &NodeName, model: LabModel, theme: &Theme) -> Vec<Span<'static>> {
    let mut wordings = Vec::new();
    match wait {
        SessionWait::Lock { blocker: 0 } => wordings.push("waiting for a prepared transaction's lock".to_owned()),
        SessionWait::Lock { blocker } => wordings.push(format!("waiting for a lock of process {blocker}")),
        SessionWait::Standby => {
            let hidden = model.shared.disclosure();
            let can_name_standbys = model.write_target_name() == Some(node) && !hidden.hides_preparation;
            let (awaited, reason) = describe_awaited(model);
            if can_name_standbys && awaited != node.as_str() {
                if let Some(reason) = reason
                    && !hidden.hides_faults
                {
                    wordings.push(format!("the commit is waiting for {awaited}, {reason}"));
                }
                wordings.push(format!("the commit is waiting for {awaited}"));
                wordings.push(format!("waiting for {awaited}"));
            } else {
                wordings.push("the commit is waiting for a synchronous standby".to_owned());
            }
        }
    }

    let (shortest, style) = match wait {
        SessionWait::Lock { .. } => ("waiting for a lock", theme.warn),
        SessionWait::Standby => ("waiting for a standby", theme.bad),
    };
    wordings.push(shortest.to_owned());
    wordings.into_iter().map(|text| Span::styled(text, style)).collect()
}

/// An area that is lower than the screen shows the rows up to the cursor.
fn draw_screen(buf: &mut Buffer, area: Rect, screen: &vt100::Screen, has_cursor: bool, theme: &Theme) {
    let (rows, columns) = screen.size();
    let mut whole = Buffer::empty(Rect::new(0, 0, columns, rows));
    let cursor = Cursor::default().symbol(" ").style(Style::new().reversed());
    PseudoTerminal::new(screen)
        .cursor(cursor.visibility(has_cursor))
        .render(whole.area, &mut whole);

    let first = (screen.cursor_position().0 + 1).saturating_sub(area.height);
    let or_theme = |colour, base: Option<Color>| {
        if colour == Color::Reset {
            base.unwrap_or(colour)
        } else {
            colour
        }
    };

    for at in area.positions() {
        if let Some(cell) = whole.cell((at.x - area.x, at.y - area.y + first)) {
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

/// The few keys that don't go to the terminal's program, the most useful first.
pub(crate) fn key_hints(terminal: &Terminal, model: LabModel, view: &View) -> Vec<(String, String)> {
    let mut hints = Vec::new();
    let mut add = |key: &str, label: &str| hints.push((key.to_owned(), label.to_owned()));
    if terminal.emulator.is_full_screen() && !terminal.has_ended() {
        add("Ctrl-]", "or F12 lab keys");
        add("F9", "zoom");
        return hints;
    }

    let script = model.script();
    if let Some((key, label)) = script.and_then(|script| key_of_lesson(script, terminal, model, view)) {
        add(key, label);
    }
    if terminal.has_ended() {
        add("Esc", "closes");
        add("Enter", "starts it again");
    } else {
        add("Esc", "lab keys");
    }

    if script.is_some_and(Script::offers_test) {
        add("F4", "test");
    }
    if let Some(label) = script.and_then(label_of_hint_key) {
        add(HINT_KEY, label);
    }
    if let Some(node) = lesson::node_after(terminal, model) {
        add(
            &NEXT_NODE_KEY.to_string(),
            &format!("{} on {node}", terminal.program.name()),
        );
    }
    let has_two = view.shown_terminals().count() > 1;
    add(
        &OTHER_TERMINAL_KEY.to_string(),
        if has_two { "other terminal" } else { "second terminal" },
    );
    add("PgUp", "scrolls");
    add("F9", "zoom");
    if script.is_some() {
        add("Shift-↑↓", "text");
    }
    hints
}

fn key_of_lesson(
    script: &Script,
    terminal: &Terminal,
    model: LabModel,
    view: &View,
) -> Option<(&'static str, &'static str)> {
    let now = model.shared.now;
    let rebuilds = script.shown_mistake(now).is_some() || script.offers_rebuild(now);
    let label = if rebuilds { "rebuilds the lab" } else { "continues" };
    match view.terminals.expected_key {
        ExpectedKey::Space if terminal.is_idle() => Some(("Space", label)),
        ExpectedKey::Space => Some(("PgDn", label)),
        ExpectedKey::Digit if terminal.is_idle() => Some(("1-9", "answers")),
        ExpectedKey::Digit | ExpectedKey::Forward | ExpectedKey::None | ExpectedKey::NoLesson => None,
    }
}

fn label_of_hint_key(script: &Script) -> Option<&'static str> {
    if script.has_hints_left() {
        Some("hint")
    } else if script.can_show_solution() {
        Some("solution")
    } else {
        script.can_give_up().then_some("give up")
    }
}

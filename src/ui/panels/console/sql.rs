//! The SQL console: its prompt and its keys.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::text::Line;
use replab_model::cluster::command::{Command, Sql};
use replab_model::cluster::journal::Tone;
use replab_model::cluster::nodes::sql_result::SessionState;
use replab_model::lessons::script::Script;
use replab_model::vocabulary::sql::{TokenKind, tokens};
use replab_model::{Lab, Model, NodeName};

use super::scrollback;
use crate::input::keys::{Intent, Key};
use crate::panels::shell::ExpectedKey;
use crate::screen::layout;
use crate::view::{KeyResult, Panel, View};
use crate::widgets;
use crate::windows::input_line::{InputLine, MAX_INSERTED_CHARS};

/// The words of statements whose effect only lasts as long as their connection.
const FIRST_WORDS_OF_SESSION: [&str; 6] = ["begin", "start", "set", "prepare", "declare", "listen"];
const TEMPORARY: [&str; 2] = ["temp", "temporary"];

#[derive(Debug, Default)]
pub struct SqlConsole {
    /// The node that gets its statements; None while it is closed.
    pub node: Option<NodeName>,
    /// The statement so far.
    pub input: InputLine,
    /// How many of the newest lines are scrolled away.
    pub scrolled_back: usize,
    /// How many statements back the line is; 0 if it is a new one.
    pub back: usize,
}

fn expected_sql(model: Model<'_>) -> Option<&Sql> {
    let script = model.shared.script.as_ref();
    script.and_then(Script::expected_command).and_then(Command::sql)
}

/// The key's handler. In the past, the console only shows what had been run by then.
pub(crate) fn open(model: Model, view: &mut View) -> KeyResult<Option<Intent>> {
    view.sql.node = Some(view.require_selected_node(model)?.name.clone());
    view.shell.shown = None;
    if view.past.is_none() {
        view.enter_console();
    }
    Ok(None)
}

impl View {
    pub fn has_sql_keys(&self) -> bool {
        self.sql.node.is_some() && self.is_console_focused()
    }

    pub(crate) fn close_sql_console(&mut self) {
        if self.sql.node.take().is_some() && self.focus == Panel::Console {
            self.leave_console();
        }
    }

    /// Call this when the lesson has moved on. An unused console makes way for the next text after the learner's turn,
    /// and for a turn that needs the lab's keys.
    pub(crate) fn follow_step_with_sql_console(&mut self, model: Model, was_turn: bool, is_turn: bool) {
        if self.sql.node.is_none() || !self.sql.input.text().is_empty() {
            return;
        }

        let is_over = model.shared.script.as_ref().is_some_and(Script::is_over);
        match expected_sql(model) {
            _ if was_turn || is_over => self.close_sql_console(),
            Some(sql) => self.sql.node = Some(sql.node.clone()),
            None if is_turn => self.close_sql_console(),
            None => {}
        }
    }

    /// Whether the lesson gets this key from the empty prompt.
    pub(crate) fn is_key_for_lesson(&self, model: Model, key: Key) -> bool {
        let expected = model
            .shared
            .script
            .as_ref()
            .map(|script| ExpectedKey::of(script, model));
        let is_expected = matches!(
            (key, expected),
            (Key::Char(' '), Some(ExpectedKey::Space)) | (Key::Char('1'..='9'), Some(ExpectedKey::Digit))
        );
        // A remote's button. Here it would do nothing, unless the output is scrolled back.
        let is_forward = key == Key::PageDown && expected.is_some() && self.sql.scrolled_back == 0;
        key == Key::F4 || ((is_expected || is_forward) && self.sql.input.text().is_empty())
    }

    pub(crate) fn handle_sql_key(&mut self, lab: &Lab, key: Key) -> Option<Intent> {
        let node = self.sql.node.clone()?;
        let model = lab.group_at(lab.group_index_of_node(&node).unwrap_or(self.group));
        self.shell.is_used_since_text = true;
        match key {
            Key::Esc => self.leave_console(),
            Key::F9 => self.zoom = !self.zoom,
            Key::Enter => return self.run_statement(node, model),
            Key::Up => self.recall_statement(self.sql.back + 1, model),
            Key::Down => self.recall_statement(self.sql.back.saturating_sub(1), model),
            Key::Tab => self.sql.node = Some(next_node_of_any_group(model, &node)),
            Key::PageUp => self.scroll_sql_console(lab, |page| page),
            Key::PageDown => self.scroll_sql_console(lab, |page| -page),
            _ => _ = self.sql.input.key(key),
        }
        None
    }

    /// `lines_back` gets the height of a page.
    pub(crate) fn scroll_sql_console(&mut self, lab: &Lab, lines_back: impl Fn(isize) -> isize) {
        let screen = layout::layout_at_last_size(lab, self);
        let Some(area) = screen.pane(Panel::Console).map(|pane| pane.area) else {
            return;
        };

        let rows = usize::from(area.height.saturating_sub(2));
        let page = rows.saturating_sub(1).max(1) as isize;
        let wanted = self.sql.scrolled_back.saturating_add_signed(lines_back(page));
        let lines = scrollback::last_lines(lab, 0, (area.width.into(), wanted + rows), &self.theme);
        self.sql.scrolled_back = wanted.min(lines.len().saturating_sub(rows));
    }

    /// The prompt is one line, so a comment that ends with its line would swallow the rest. A statement that was cut off
    /// could do harm, so a text that is too long is refused.
    pub(crate) fn paste_sql(&mut self, text: &str) {
        let is_line_comment =
            |(kind, token): &(TokenKind, &str)| *kind == TokenKind::Comment && token.starts_with("--");
        let has_lines = text.trim_end().contains(['\n', '\r']);
        let text = text.replace("\r\n", "\n").replace('\r', "\n");
        let kept: Vec<(TokenKind, &str)> = tokens(text.trim_end_matches('\n'))
            .filter(|token| !has_lines || !is_line_comment(token))
            .collect();
        let text: String = kept.iter().map(|(_, token)| *token).collect();

        if text.chars().count() > MAX_INSERTED_CHARS {
            self.show_toast(
                Tone::Warn,
                "that is too long for this prompt; run it with psql in a shell",
            );
        } else {
            self.sql.input.insert(&text);
            self.shell.is_used_since_text = true;
        }
    }

    /// Shows the statement that was run `steps_back` statements ago, or an empty line for 0. A statement that the
    /// lesson asks for counts as the newest.
    fn recall_statement(&mut self, steps_back: usize, model: Model) {
        let wanted = expected_sql(model).map(|sql| sql.text.as_str());
        let earlier = self.statements.iter().rev().map(String::as_str);
        if let Some(text) = std::iter::once("").chain(wanted).chain(earlier).nth(steps_back) {
            self.sql.back = steps_back;
            self.sql.input = InputLine::with_text(text);
        }
    }

    /// A statement that is refused stays in the prompt.
    fn run_statement(&mut self, node: NodeName, model: Model) -> Option<Intent> {
        let text = self.sql.input.text().trim().to_owned();
        if text.is_empty() {
            return None;
        }

        let sql = Sql {
            session: session_for(&node, &text, model),
            node,
            text: text.clone(),
        };
        let intent = self.run(model, sql.into())?;
        self.statements.retain(|earlier| *earlier != text);
        self.statements.push(text);
        self.sql = SqlConsole {
            node: self.sql.node.take(),
            ..SqlConsole::default()
        };
        Some(intent)
    }
}

/// The name of the console's session on a node.
fn session_name(node: &NodeName) -> Option<NodeName> {
    format!("console_{node}").parse().ok()
}

/// A statement gets a connection of its own, until one needs its connection to stay open. From then on the console uses
/// a session on that node. While the session's commit is blocked, the statements that don't need it go around it.
fn session_for(node: &NodeName, text: &str, model: Model) -> Option<NodeName> {
    if let Some(expected) = expected_sql(model) {
        let as_expected = Command::from(Sql {
            node: node.clone(),
            text: text.to_owned(),
            session: expected.session.clone(),
        });
        if as_expected.is_equivalent(&expected.clone().into(), model.node_names()) {
            return expected.session.clone();
        }
    }

    let name = session_name(node)?;
    let Some(session) = model.shared.sessions.get(&name) else {
        return needs_session(text).then_some(name);
    };
    let running = model
        .shared
        .statements
        .iter()
        .rfind(|statement| Some(statement.op) == session.op);
    let is_blocked = running.is_some_and(|statement| model.is_waiting_for_standby(statement));
    (!is_blocked || needs_session(text)).then_some(name)
}

fn needs_session(text: &str) -> bool {
    let words: Vec<String> = tokens(text)
        .filter(|(kind, _)| *kind == TokenKind::Other)
        .map(|(_, word)| word.to_ascii_lowercase())
        .collect();
    words.split(|word| word == ";").any(|statement| match statement {
        [first, ..] if FIRST_WORDS_OF_SESSION.contains(&first.as_str()) => true,
        [first, second, ..] => first == "create" && TEMPORARY.contains(&second.as_str()),
        _ => false,
    })
}

/// The node after this one in its group. The last one is followed by the next group's primary.
fn next_node_of_any_group(model: Model, current: &NodeName) -> NodeName {
    let later_nodes = model.node_names().skip_while(|name| *name != current).skip(1);
    let primaries = &model.shared.primaries;
    let later_groups = primaries
        .iter()
        .filter(|(group, _)| Some(*group) > model.group_name.as_ref());
    let later_primaries = later_groups.map(|(_, primary)| primary);
    let first = primaries.values().chain(model.node_names());
    let next = later_nodes.chain(later_primaries).chain(first).next();
    next.unwrap_or(current).clone()
}

/// As in psql, it shows whether a transaction is open or has failed.
fn prompt_text(node: &NodeName, lab: &Lab) -> String {
    let session = session_name(node).and_then(|name| lab.shared.sessions.get(&name));
    let mark = match session.map(|session| session.state) {
        Some(SessionState::InTransaction) => "*",
        Some(SessionState::Failed) => "!",
        Some(SessionState::Idle | SessionState::Closed) | None => "",
    };
    format!("{node}={mark}# ")
}

pub(super) fn render(buf: &mut Buffer, area: Rect, node: &NodeName, lab: &Lab, view: &View) {
    let theme = &view.theme;
    let has_keys = view.has_sql_keys();
    let inner = super::draw_title(buf, area, format!("SQL on {node}"), has_keys, theme);
    if view.sql.scrolled_back > 0 {
        let position = span!(theme.warn; "scrolled back by {}", view.sql.scrolled_back);
        widgets::draw_top_corner_note(buf, area, position.into());
    } else if !has_keys {
        let keys = if view.past.is_some() {
            "Esc hides"
        } else {
            "i types here  Esc hides"
        };
        widgets::draw_top_corner_note(buf, area, span!(theme.key; "{keys}").into());
    }

    let prompt = prompt_text(node, lab);
    let input_row = widgets::last_row(inner);
    if has_keys {
        view.sql.input.draw(buf, input_row, &prompt, theme);
    } else {
        let line = Line::styled(format!("{prompt}{}", view.sql.input.text()), theme.dim);
        widgets::line(buf, input_row, line);
    }

    let above = widgets::top_rows(inner, inner.height.saturating_sub(1));
    let rows = usize::from(above.height);
    let mut lines = scrollback::last_lines(lab, 0, (above.width.into(), rows + view.sql.scrolled_back), theme);
    lines.truncate(rows);
    if lines.is_empty() {
        lines.push(Line::styled("For example: SELECT pg_is_in_recovery()", theme.dim));
    }
    widgets::draw_at_bottom(buf, above, lines);
}

pub(super) fn key_hints(model: Model, view: &View) -> Vec<(&'static str, String)> {
    let mut hints = Vec::new();
    if view.is_key_for_lesson(model, Key::Char(' ')) {
        hints.push(("Space", "continues"));
    } else if view.is_key_for_lesson(model, Key::Char('1')) {
        hints.push(("1-9", "answers"));
    }
    hints.extend([
        ("Enter", "runs"),
        ("Esc", "lab keys"),
        ("↑", "earlier"),
        ("Tab", "other node"),
        ("PgUp", "scrolls"),
        ("F9", "zoom"),
    ]);
    hints.into_iter().map(|(key, label)| (key, label.to_owned())).collect()
}

//! The start screen: the sandbox, the course, and what earlier labs left. It has a small model and keys of its own.

use ratatui::Frame;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::keys::{Key, KeyInput};
use crate::model::Lab;
use crate::model::lab::journal::Tone;
use crate::ui::view::View;
use crate::ui::widgets::{self, Cell};
use crate::ui::{layout, prose};

/// Wider lines are hard to follow from one end to the other.
const WIDEST: u16 = 100;
/// The widest title.
const LONGEST: u16 = 60;
/// The indent of an explanation below its entry.
const BELOW: usize = 7;

/// What an entry opens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Opens {
    /// The sandbox.
    Sandbox,
    /// A lesson, by its name.
    Lesson(String),
    /// A recording, by its path.
    Recording(String),
    /// What earlier labs left: to be removed.
    Leftovers,
}

/// An entry of the menu.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// What Enter opens.
    pub opens: Opens,
    /// Its heading: entries with the same one stand together.
    pub group: String,
    /// A lesson's number.
    pub number: Option<u32>,
    /// Its title.
    pub title: String,
    /// What the user will see, in one line.
    pub line: String,
    /// How many minutes a lesson takes.
    pub minutes: Option<u32>,
    /// Whether it was done before.
    pub done: bool,
}

/// The menu.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartMenu {
    /// The entries: the next lesson and the sandbox first, or recordings where no lab can run.
    pub entries: Vec<Entry>,
    /// The index of the entry under the cursor.
    pub picked: usize,
    /// The digits typed so far of a lesson's number.
    pub typed: String,
    /// What `replab doctor` found, each with the command that mends it.
    pub notes: Vec<(Tone, String)>,
    /// What labs run on: "docker, postgres:18" or "processes, " and the programs' folder.
    pub machine: String,
}

/// What the start screen asks of the app.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartIntent {
    /// Open this entry.
    Open(Opens),
    /// Explain the keys and the words on the screen.
    Help,
    /// Quit.
    Quit,
    /// Draw everything anew.
    Redraw,
    /// Suspend the program.
    Suspend,
}

impl StartMenu {
    /// What this input means; `size` is the terminal's.
    pub fn key(&mut self, size: (u16, u16), input: &KeyInput) -> Option<StartIntent> {
        let last = self.entries.len().saturating_sub(1);
        let typed = std::mem::take(&mut self.typed);
        match input {
            KeyInput::Click(_, y) => {
                let at = entry_at(size, self, *y)?;
                if std::mem::replace(&mut self.picked, at) == at {
                    return self.open();
                }
            }
            KeyInput::Wheel(up, ..) => {
                self.picked = if *up { self.picked.saturating_sub(1) } else { (self.picked + 1).min(last) }
            }
            KeyInput::Key(key) => match key {
                Key::Char(digit @ '0'..='9') => self.type_digit(typed, *digit),
                Key::Up | Key::BackTab | Key::Char('k') => self.picked = self.picked.saturating_sub(1),
                Key::Down | Key::Tab | Key::Char('j') => self.picked = (self.picked + 1).min(last),
                Key::PageUp => self.picked = self.picked.saturating_sub(10),
                Key::PageDown => self.picked = (self.picked + 10).min(last),
                Key::Home => self.picked = 0,
                Key::End => self.picked = last,
                Key::Enter | Key::Char(' ') => return self.open(),
                Key::Char('q') | Key::Ctrl('c') => return Some(StartIntent::Quit),
                Key::Char('?') => return Some(StartIntent::Help),
                Key::Ctrl('l') => return Some(StartIntent::Redraw),
                Key::Ctrl('z') => return Some(StartIntent::Suspend),
                _ => {}
            },
            // Digits typed so quickly that they came at once.
            KeyInput::Burst(text) => {
                let mut typed = typed;
                for digit in text.chars().filter(char::is_ascii_digit) {
                    self.type_digit(std::mem::take(&mut typed), digit);
                    typed.clone_from(&self.typed);
                }
            }
            KeyInput::Paste(_) | KeyInput::Resized(..) => {}
        }
        None
    }

    /// "08" goes to lesson 8, and so does "8"; to its recording where that comes first.
    fn type_digit(&mut self, typed: String, digit: char) {
        let number = |text: &str| text.parse::<u32>().ok();
        let lesson = |wanted: Option<u32>| self.entries.iter().position(|e| e.number == wanted && wanted.is_some());
        let both = format!("{typed}{digit}");
        let found = lesson(number(&both)).or_else(|| lesson(number(&digit.to_string())));
        self.picked = found.unwrap_or(self.picked);
        self.typed = if both.len() < 2 { both } else { String::new() };
    }

    fn open(&self) -> Option<StartIntent> {
        self.entries.get(self.picked).map(|e| StartIntent::Open(e.opens.clone()))
    }
}

/// Draws the screen.
pub fn render(frame: &mut Frame, menu: &StartMenu, view: &View) {
    let buf = frame.buffer_mut();
    crate::ui::canvas(buf, view, |buf| {
        draw(buf, menu, view);
        if let Some(window) = view.windows.last() {
            window.draw(buf, Lab::default().first(), view);
        }
    });
}

fn areas(area: Rect, menu: &StartMenu) -> (Rect, Rect, Rect) {
    let column = Rect { x: area.x + area.width.saturating_sub(WIDEST) / 2, width: area.width.min(WIDEST), ..area };
    let inner = widgets::inset(column, 2);
    let wanted: usize = menu.notes.iter().map(|(tone, text)| note(*tone, text, inner.width, Style::new()).len()).sum();
    let foot = (wanted as u16).min(inner.height / 3);
    let list = Rect { y: inner.y + 4, height: inner.height.saturating_sub(4 + foot + 3), ..inner };
    (inner, list, Rect { y: list.bottom() + 1, height: foot, ..inner })
}

fn draw(buf: &mut Buffer, menu: &StartMenu, view: &View) {
    let theme = &view.theme;
    let (inner, list, said) = areas(buf.area, menu);
    let title = vec![
        Line::default(),
        Line::from(vec![
            Span::styled("replab", theme.primary),
            Span::styled("  a PostgreSQL replication lab: real servers, broken on purpose", theme.dim),
        ]),
        Line::styled(prose::clip(&menu.machine, usize::from(inner.width)), theme.dim),
    ];
    widgets::lines(buf, inner, title);
    entries(buf, list, menu, view);
    let lines = menu.notes.iter().flat_map(|(t, text)| note(*t, text, inner.width, widgets::tone(theme, *t)));
    widgets::lines(buf, said, lines);
    let keys = [("↑↓", "choose"), ("08", "by number"), ("Enter", "open"), ("?", "help"), ("q", "quit")];
    let spans =
        keys.iter().flat_map(|(k, w)| [Span::styled(*k, theme.key), Span::styled(format!(" {w}   "), theme.dim)]);
    let foot = Rect { y: inner.bottom().saturating_sub(1), height: 1, ..inner };
    widgets::lines(buf, foot, [Line::from(spans.collect::<Vec<_>>())]);
}

fn note(tone: Tone, text: &str, width: u16, style: Style) -> Vec<Line<'static>> {
    let spans = [Span::styled(format!("{} ", widgets::sign(tone)), style), Span::styled(text, style)];
    prose::wrap_spans(&spans, usize::from(width), 2)
}

/// A line of the list; `More` is one of an entry's explanation.
enum Row<'a> {
    Gap,
    Heading(String),
    Entry(usize, &'a Entry),
    More(usize, Line<'static>),
}

fn more(entry: &Entry, width: u16, style: Style) -> Vec<Line<'static>> {
    let text = [Span::raw(" ".repeat(BELOW)), Span::styled(entry.line.clone(), style)];
    prose::wrap_spans(&text, usize::from(width), BELOW)
}

fn heading(menu: &StartMenu, group: &str) -> String {
    let lessons = || menu.entries.iter().filter(|e| e.group == group && matches!(e.opens, Opens::Lesson(_)));
    match (lessons().filter(|e| e.done).count(), lessons().count()) {
        (0, _) => group.to_owned(),
        (done, all) => format!("{group}: {done} of {all} played"),
    }
}

fn rows(menu: &StartMenu, width: u16, style: Style) -> Vec<Row<'_>> {
    let mut rows = Vec::new();
    let mut group = "";
    for (i, entry) in menu.entries.iter().enumerate() {
        if entry.group != group {
            if !rows.is_empty() {
                rows.push(Row::Gap);
            }
            rows.push(Row::Heading(heading(menu, &entry.group)));
            group = &entry.group;
        }
        rows.push(Row::Entry(i, entry));
        if i == menu.picked {
            rows.extend(more(entry, width, style).into_iter().map(|line| Row::More(i, line)));
        }
    }
    rows
}

/// The first row shown, so that the picked entry is in the window.
fn first(rows: &[Row<'_>], picked: usize, height: usize) -> usize {
    let at = |row: &Row<'_>| matches!(row, Row::Entry(i, _) | Row::More(i, _) if *i == picked);
    let last = rows.iter().rposition(at).unwrap_or(0);
    (last + 3).min(rows.len()).saturating_sub(height)
}

fn entries(buf: &mut Buffer, area: Rect, menu: &StartMenu, view: &View) {
    let theme = &view.theme;
    let rows = rows(menu, area.width, theme.dim);
    let from = first(&rows, menu.picked, usize::from(area.height));
    for (row, y) in rows.iter().skip(from).zip(area.y..area.bottom()) {
        let line = Rect { y, height: 1, ..area };
        match row {
            Row::Gap => {}
            Row::Heading(text) => widgets::lines(buf, line, [Line::styled(text.clone(), theme.title)]),
            Row::More(_, more) => widgets::lines(buf, line, [more.clone()]),
            Row::Entry(i, entry) => draw_entry(buf, line, entry, *i == menu.picked, view),
        }
    }
    let below = rows.len().saturating_sub(from + usize::from(area.height));
    for (y, there, text) in [(area.y, from, "▲ more"), (area.bottom().saturating_sub(1), below, "▼ more")] {
        if there > 0 {
            let at = Rect { x: area.right().saturating_sub(6), y, width: 6, height: 1 };
            widgets::lines(buf, at, [Line::styled(text, theme.key)]);
        }
    }
}

fn draw_entry(buf: &mut Buffer, line: Rect, entry: &Entry, picked: bool, view: &View) {
    let theme = &view.theme;
    let number = entry.number.map(|n| format!("{n:>2}")).unwrap_or_default();
    let minutes = entry.minutes.map(|n| format!("{n} min")).unwrap_or_default();
    let cells = [
        Cell::new(1, if entry.done { "✔" } else { " " }, theme.good),
        Cell::right(2, &number, theme.dim),
        Cell::new(line.width.saturating_sub(BELOW as u16 + 15).min(LONGEST), &entry.title, Style::new()),
        Cell::right(6, &minutes, theme.dim),
    ];
    widgets::choice(buf, line, picked, &cells, theme);
}

/// The entry drawn in this row of the screen.
fn entry_at(size: (u16, u16), menu: &StartMenu, y: u16) -> Option<usize> {
    let (_, list, _) = areas(Rect::new(0, 0, size.0, size.1), menu);
    let rows = rows(menu, list.width, Style::new());
    let from = first(&rows, menu.picked, usize::from(list.height));
    let row = y.checked_sub(list.y).filter(|row| *row < list.height)?;
    match rows.get(from + usize::from(row))? {
        Row::Entry(i, _) | Row::More(i, _) => Some(*i),
        _ => None,
    }
}

pub(super) fn fits(area: Rect) -> bool {
    area.width >= layout::SMALLEST.0 && area.height >= layout::SMALLEST.1
}

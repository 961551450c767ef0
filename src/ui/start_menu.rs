//! The start screen: the sandbox, the course, and leftovers of earlier labs. It has a small model and keys of its own.

use ratatui::Frame;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_model::Lab;
use replab_model::cluster::journal::Tone;

use crate::input::keys::{Key, KeyInput};
use crate::text::prose;
use crate::theme::Theme;
use crate::view::View;
use crate::widgets::{self, Cell};
use crate::windows::cursor::clamped_index;

/// Wider lines are hard to follow from one end to the other.
const MAX_WIDTH: u16 = 100;
const MAX_TITLE_WIDTH: u16 = 60;
/// Columns for the minutes, or for what a lesson lacks, such as "processes".
const REMARK_WIDTH: u16 = 9;
/// The indent of an explanation below its entry.
const EXPLANATION_INDENT: usize = 13;
/// The sign of a lesson on the core path.
pub const CORE_MARK: &str = "◆";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MenuTarget {
    Sandbox,
    /// A lesson, by its name.
    Lesson(String),
    /// The same, opened from the core path: the next lesson is that of the core path.
    CoreLesson(String),
    /// A recording, by its path.
    Recording(String),
    /// What earlier labs left: to be removed.
    Leftovers,
}

impl MenuTarget {
    pub fn is_lesson(&self) -> bool {
        matches!(self, Self::Lesson(_) | Self::CoreLesson(_))
    }
}

/// An entry of the menu.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MenuEntry {
    /// What Enter opens.
    pub target: MenuTarget,
    /// Its heading: entries with the same one stand together.
    pub group: String,
    /// A lesson's number.
    pub number: Option<u32>,
    pub title: String,
    /// What the user will see, in one line.
    pub line: String,
    /// How many minutes a lesson takes.
    pub minutes: Option<u32>,
    /// The student's points and the lesson's maximum, once it has a hand-in.
    pub points: Option<(u32, u32)>,
    /// Whether it was done before.
    pub done: bool,
    /// For a lesson of the core path: its position there, from 1, and the length of the path.
    pub on_path: Option<(usize, usize)>,
    /// What a lesson needs and this machine can't get, in a word: "PG 17+", "HAProxy".
    pub missing: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StartMenu {
    /// The title of the course, unless it is the built-in one.
    pub course: Option<String>,
    /// The entries: the next lesson and the sandbox first, or recordings where no lab can run.
    pub entries: Vec<MenuEntry>,
    /// The index of the entry under the cursor.
    pub selected: usize,
    /// The digits typed so far of a lesson's number.
    pub typed: String,
    /// What `replab doctor` found, each with the command that fixes it.
    pub notes: Vec<(Tone, String)>,
    /// What labs run on: "docker, postgres:18" or "processes, " and the programs' directory.
    pub machine: String,
}

/// What the start screen asks of the app.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StartIntent {
    Open(MenuTarget),
    /// Explain the keys and the words on the screen.
    Help,
    Quit,
    /// Redraw the whole screen.
    Redraw,
    Suspend,
}

impl StartMenu {
    /// Moves the selection, or returns what the app has to do. Clicks are looked up with `terminal_size`.
    pub fn handle_input(&mut self, terminal_size: (u16, u16), input: &KeyInput) -> Option<StartIntent> {
        let typed = std::mem::take(&mut self.typed);
        match input {
            KeyInput::Click(_, y) => {
                let at = entry_index_at(terminal_size, self, *y)?;
                if self.selected == at {
                    return self.open_selected();
                }
                self.selected = at;
            }
            KeyInput::Wheel { is_up, .. } => self.move_selection(if *is_up { -1 } else { 1 }),
            KeyInput::Key(key) => match key {
                Key::Char(digit @ '0'..='9') => self.select_by_typed_number(typed, [*digit]),
                Key::Up | Key::BackTab | Key::Char('k') => self.move_selection(-1),
                Key::Down | Key::Tab | Key::Char('j') => self.move_selection(1),
                Key::Left | Key::Char('h') => self.select_group(false),
                Key::Right | Key::Char('l') => self.select_group(true),
                Key::PageUp => self.move_selection(-10),
                Key::PageDown => self.move_selection(10),
                Key::Home => self.move_selection(isize::MIN),
                Key::End => self.move_selection(isize::MAX),
                Key::Enter | Key::Char(' ') => return self.open_selected(),
                Key::Char('q') | Key::Ctrl('c') => return Some(StartIntent::Quit),
                Key::Char('?') => return Some(StartIntent::Help),
                Key::Ctrl('l') => return Some(StartIntent::Redraw),
                Key::Ctrl('z') => return Some(StartIntent::Suspend),
                _ => {}
            },
            // Digits typed so quickly that they came at once.
            KeyInput::Burst(text) => self.select_by_typed_number(typed, text.chars().filter(char::is_ascii_digit)),
            KeyInput::Paste(_) | KeyInput::Resized(..) => {}
        }
        None
    }

    fn move_selection(&mut self, by: isize) {
        self.selected = clamped_index(self.selected, by, self.entries.len());
    }

    /// Selects the first entry of the next group; or, backwards, of this or the previous group.
    fn select_group(&mut self, forwards: bool) {
        let is_first = |at: &usize| *at == 0 || self.entries[*at - 1].group != self.entries[*at].group;
        let mut firsts = (0..self.entries.len()).filter(is_first);
        let found = if forwards {
            firsts.find(|at| *at > self.selected)
        } else {
            firsts.rfind(|at| *at < self.selected)
        };
        self.selected = found.unwrap_or(self.selected);
    }

    /// Selects the entry with the number that is being typed: both "08" and "8" select lesson 8 on the core path, or
    /// else in its part; or its recording if that comes first. `typed` has the digit that came before these.
    fn select_by_typed_number(&mut self, mut typed: String, digits: impl IntoIterator<Item = char>) {
        let lesson = |text: &str| {
            text.parse()
                .ok()
                .and_then(|n| self.entries.iter().position(|e| e.number == Some(n)))
        };

        for digit in digits {
            let both = format!("{typed}{digit}");
            self.selected = lesson(&both)
                .or_else(|| lesson(&digit.to_string()))
                .unwrap_or(self.selected);
            typed = if both.len() < 2 { both } else { String::new() };
            self.typed.clone_from(&typed);
        }
    }

    fn open_selected(&self) -> Option<StartIntent> {
        self.entries
            .get(self.selected)
            .map(|e| StartIntent::Open(e.target.clone()))
    }
}

pub fn render(frame: &mut Frame, menu: &StartMenu, view: &View) {
    crate::draw_with_screen_setup(frame.buffer_mut(), view, |buf| {
        draw(buf, menu, &view.theme);
        if let Some(window) = view.windows.last() {
            window.draw(buf, Lab::default().first_group(), view);
        }
    });
}

fn content_list_and_notes_areas(area: Rect, menu: &StartMenu) -> (Rect, Rect, Rect) {
    let inner = widgets::inset_horizontally(widgets::centred_area(area, (MAX_WIDTH, area.height)), 2);
    let wanted: usize = menu
        .notes
        .iter()
        .map(|(tone, text)| note_lines(*tone, text, inner.width, Style::new()).len())
        .sum();
    let foot = (wanted as u16).min(inner.height / 3);
    let list = Rect {
        y: inner.y + 4,
        height: inner.height.saturating_sub(4 + foot + 3),
        ..inner
    };
    let notes = Rect {
        y: list.bottom() + 1,
        height: foot,
        ..inner
    };
    (inner, list, notes)
}

fn draw(buf: &mut Buffer, menu: &StartMenu, theme: &Theme) {
    let (inner, list, notes_area) = content_list_and_notes_areas(buf.area, menu);
    let subtitle = match &menu.course {
        Some(title) => span!(theme.title; "  {title}"),
        None => Span::styled(
            "  a PostgreSQL replication lab: real servers, broken on purpose",
            theme.dim,
        ),
    };
    let machine = prose::clipped_line(&menu.machine, theme.dim, usize::from(inner.width));
    let heading = [Span::styled("replab", theme.primary) + subtitle, machine];
    widgets::lines(buf, widgets::skip_top_rows(inner, 1), heading);
    draw_entries(buf, list, menu, theme);

    let lines = menu
        .notes
        .iter()
        .flat_map(|(t, text)| note_lines(*t, text, inner.width, widgets::tone(theme, *t)));
    widgets::lines(buf, notes_area, lines);

    let keys = [
        ("↑↓", "select"),
        ("←→", "part"),
        ("0-9", "number"),
        ("Enter", "open"),
        ("?", "help"),
        ("q", "quit"),
    ];
    let fits = |(key, _): &(&str, &str)| inner.width >= 64 || *key != "←→";
    let spans = keys
        .into_iter()
        .filter(fits)
        .flat_map(|(key, word)| [Span::styled(key, theme.key), span!(theme.dim; " {word}   ")]);
    widgets::line(buf, widgets::last_row(inner), spans.collect::<Line>());
}

fn note_lines(tone: Tone, text: &str, width: u16, style: Style) -> Vec<Line<'static>> {
    let note = span!(style; "{} {text}", widgets::tone_glyph(tone));
    prose::wrap_spans(&[note], usize::from(width), 2)
}

/// A line of the list.
enum MenuRow<'a> {
    /// A heading, a gap, or a line that explains the selected entry.
    Text(Line<'static>),
    Entry(&'a MenuEntry),
}

fn group_heading(menu: &StartMenu, group: &str) -> String {
    let is_lesson = |e: &MenuEntry| e.target.is_lesson() || e.missing.is_some();
    let lessons = || menu.entries.iter().filter(|e| e.group == group && is_lesson(e));
    match (lessons().filter(|e| e.done).count(), lessons().count()) {
        (0, _) => group.to_owned(),
        (done, all) => format!("{group}: {done} of {all} played"),
    }
}

/// The lines of the list, each with the index of its entry; and the first line to show in this area, so that the
/// selected entry is visible.
fn rows_and_first_visible<'a>(
    menu: &'a StartMenu,
    area: Rect,
    theme: &Theme,
) -> (Vec<(MenuRow<'a>, Option<usize>)>, usize) {
    let mut rows = Vec::new();
    let mut group = "";
    for (at, entry) in menu.entries.iter().enumerate() {
        if entry.group != group {
            if !rows.is_empty() {
                rows.push((MenuRow::Text(Line::default()), None));
            }
            let heading = Line::styled(group_heading(menu, &entry.group), theme.title);
            rows.push((MenuRow::Text(heading), None));
            group = &entry.group;
        }

        rows.push((MenuRow::Entry(entry), Some(at)));
        if at == menu.selected {
            let text = [
                Span::raw(" ".repeat(EXPLANATION_INDENT)),
                Span::styled(&entry.line, theme.dim),
            ];
            let lines = prose::wrap_spans(&text, usize::from(area.width), EXPLANATION_INDENT);
            rows.extend(lines.into_iter().map(|line| (MenuRow::Text(line), Some(at))));
        }
    }

    let last = rows.iter().rposition(|(_, at)| *at == Some(menu.selected)).unwrap_or(0);
    // The selected entry stands in the middle, so that the rest of its part is seen.
    let first = (last + usize::from(area.height / 2).max(1))
        .min(rows.len())
        .saturating_sub(usize::from(area.height));
    (rows, first)
}

fn draw_entries(buf: &mut Buffer, area: Rect, menu: &StartMenu, theme: &Theme) {
    let (rows, first) = rows_and_first_visible(menu, area, theme);
    let has_more = rows.len() > first + usize::from(area.height);
    for ((row, at), line) in rows.into_iter().skip(first).zip(area.rows()) {
        match row {
            MenuRow::Text(text) => widgets::line(buf, line, text),
            MenuRow::Entry(entry) => draw_entry(buf, line, entry, at == Some(menu.selected), theme),
        }
    }

    if first > 0 {
        widgets::draw_right_aligned(buf, area, Line::styled("▲ more", theme.key));
    }
    if has_more {
        widgets::draw_right_aligned(buf, widgets::last_row(area), Line::styled("▼ more", theme.key));
    }
}

fn draw_entry(buf: &mut Buffer, line: Rect, entry: &MenuEntry, selected: bool, theme: &Theme) {
    let number = entry.number.map(|n| format!("no. {n}")).unwrap_or_default();
    let position = match entry.on_path {
        Some((position, length)) => format!("{position} of {length}"),
        None => String::new(),
    };
    let (remark, style) = match &entry.missing {
        Some(name) => (name.clone(), theme.warn),
        None if let Some((points, max_points)) = entry.points => (format!("{points}/{max_points} pts"), theme.strong),
        None => (entry.minutes.map(|n| format!("{n} min")).unwrap_or_default(), theme.dim),
    };
    let title_width = line
        .width
        .saturating_sub(EXPLANATION_INDENT as u16 + REMARK_WIDTH + 8)
        .min(MAX_TITLE_WIDTH);

    let cells = [
        Cell::new(1, if entry.done { "✔" } else { " " }, theme.good),
        Cell::right_aligned(8, &position, theme.key),
        Cell::new(title_width, &entry.title, Style::new()),
        Cell::right_aligned(REMARK_WIDTH, &remark, style),
        Cell::right_aligned(6, &number, theme.dim),
    ];
    widgets::draw_list_row(buf, line, selected, &cells, theme);
}

/// The entry drawn in this row of the screen.
fn entry_index_at(size: (u16, u16), menu: &StartMenu, y: u16) -> Option<usize> {
    let (_, list, _) = content_list_and_notes_areas(Rect::new(0, 0, size.0, size.1), menu);
    let (rows, first) = rows_and_first_visible(menu, list, &Theme::default());
    let row = y.checked_sub(list.y).filter(|row| *row < list.height)?;
    rows.get(first + usize::from(row))?.1
}

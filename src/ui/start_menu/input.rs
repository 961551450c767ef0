//! The start screen's keys and mouse.

use ratatui::layout::{Position, Rect};

use super::screen::Areas;
use super::{MenuTarget, Page, StartMenu, list};
use crate::input::keys::{Key, KeyInput};
use crate::windows::cursor::clamped_index;
use crate::windows::input_line::InputLine;

/// The keys, as the help window lists them.
pub(crate) const KEYS: [(&str, &str); 8] = [
    ("↑ ↓", "select an entry"),
    ("Enter", "open it; in a lab, ? lists the lab's keys"),
    ("0 … 9", "select a lesson by its number"),
    ("/", "search the lessons' titles and texts"),
    ("← →", "go to the previous or the next part of the course"),
    ("Esc", "end the search, or go back to the first choices"),
    ("d", "switch to Docker nodes or back, if Docker has no image yet"),
    ("q", "quit"),
];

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
    /// Changes the page or the selection, or returns what the app has to do. Clicks are looked up with the terminal's
    /// columns and rows.
    pub fn handle_input(&mut self, (columns, rows): (u16, u16), input: &KeyInput) -> Option<StartIntent> {
        match input {
            KeyInput::Key(key) => return self.handle_key(*key),
            KeyInput::Click(x, y) => {
                self.first_digit = None;
                let areas = Areas::new(Rect::new(0, 0, columns, rows), self);
                let clicked = list::entry_index_at(areas.list, self, Position::new(*x, *y))?;
                if self.selected == clicked {
                    return self.open_selected();
                }
                self.selected = clicked;
            }
            KeyInput::Wheel { is_up, .. } => return self.handle_key(if *is_up { Key::Up } else { Key::Down }),
            KeyInput::Burst(text) => self.handle_text(text),
            KeyInput::Paste(text) if self.search.is_some() => self.handle_text(text),
            KeyInput::Paste(_) | KeyInput::Resized(..) => {}
        }
        None
    }

    /// Keys that arrive at once may select a number or search, but never open anything or quit.
    fn handle_text(&mut self, text: &str) {
        for character in text.chars() {
            if self.search.is_some() || character.is_ascii_digit() || character == '/' {
                self.handle_key(Key::Char(character));
            }
        }
    }

    fn handle_key(&mut self, key: Key) -> Option<StartIntent> {
        let first_digit = self.first_digit.take();
        self.layout_hint = None;
        if let Some(search) = &mut self.search {
            let query_before = search.text().to_owned();
            if search.key(key) {
                if search.text() != query_before {
                    self.selected = 0;
                }
                return None;
            }
        }

        match key {
            Key::Char(digit @ '0'..='9') => self.select_number(first_digit, digit.to_digit(10)?),
            Key::Char('/') => {
                self.show(self.numbered_page());
                self.search = Some(InputLine::default());
            }
            Key::Up | Key::BackTab | Key::Char('k') => self.move_selection(-1),
            Key::Down | Key::Tab | Key::Char('j') => self.move_selection(1),
            Key::Left | Key::Char('h') => self.select_previous_group(),
            Key::Right | Key::Char('l') => self.select_next_group(),
            Key::PageUp => self.move_selection(-10),
            Key::PageDown => self.move_selection(10),
            Key::Home => self.move_selection(isize::MIN),
            Key::End => self.move_selection(isize::MAX),
            Key::Esc | Key::Backspace => self.go_back(),
            Key::Enter | Key::Char(' ') => return self.open_selected(),
            Key::Char('d') => return Some(StartIntent::Open(MenuTarget::PreferDocker(!self.prefers_docker?))),
            Key::Char('q') | Key::Ctrl('c') => return Some(StartIntent::Quit),
            Key::Char('?') => return Some(StartIntent::Help),
            Key::Ctrl('l') => return Some(StartIntent::Redraw),
            Key::Ctrl('z') => return Some(StartIntent::Suspend),
            _ => self.layout_hint = key.layout_hint(),
        }
        None
    }

    fn show(&mut self, page: Page) {
        self.page = page;
        self.selected = 0;
    }

    /// The page in which a number or a query is looked up.
    fn numbered_page(&self) -> Page {
        match self.page {
            Page::Recordings => Page::Recordings,
            _ => Page::Lessons,
        }
    }

    /// Ends the search or leaves the page, and selects the entry that the user came from.
    fn go_back(&mut self) {
        let mut came_from = self.selected_entry().map(|entry| entry.target.clone());
        if self.search.is_some() {
            self.search = None;
        } else if self.page != Page::Home && !self.home.is_empty() {
            came_from = Some(MenuTarget::Page(self.page));
            self.page = Page::Home;
        }

        let entries = self.visible_entries();
        let position = entries
            .iter()
            .position(|entry| Some(&entry.target) == came_from.as_ref());
        self.selected = position.unwrap_or(0);
    }

    fn move_selection(&mut self, by: isize) {
        self.selected = clamped_index(self.selected, by, self.visible_entries().len());
    }

    /// The index of each group's first entry.
    fn group_starts(&self) -> Vec<usize> {
        let entries = self.visible_entries();
        (0..entries.len())
            .filter(|&index| index == 0 || entries[index - 1].group != entries[index].group)
            .collect()
    }

    fn select_previous_group(&mut self) {
        match self.group_starts().into_iter().rfind(|start| *start < self.selected) {
            Some(start) => self.selected = start,
            None => self.go_back(),
        }
    }

    fn select_next_group(&mut self) {
        if self.page == Page::Home {
            match self.selected_entry().map(|entry| &entry.target) {
                Some(MenuTarget::Page(page)) => self.show(*page),
                _ => self.show(Page::Lessons),
            }
        } else if let Some(start) = self.group_starts().into_iter().find(|start| *start > self.selected) {
            self.selected = start;
        }
    }

    /// Both "08" and "8" select lesson 8.
    fn select_number(&mut self, first_digit: Option<u32>, digit: u32) {
        let page = self.numbered_page();
        let entries = self.entries_of(page);
        let find = |number| entries.iter().position(|entry| entry.number == Some(number));

        let number = first_digit.unwrap_or(0) * 10 + digit;
        if let Some(index) = find(number).or_else(|| find(digit)) {
            self.page = page;
            self.selected = index;
        }
        if first_digit.is_none() {
            self.first_digit = Some(digit);
        }
    }

    fn open_selected(&mut self) -> Option<StartIntent> {
        match self.selected_entry()?.target.clone() {
            MenuTarget::Page(page) => {
                self.show(page);
                None
            }
            target => Some(StartIntent::Open(target)),
        }
    }
}

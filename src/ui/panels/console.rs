//! The console: the one place below the picture in which the user types. It has the `:` prompt while that is open, and
//! otherwise the terminals. Replays and viewers have none, and show the user's statements there instead.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::widgets::{Borders, Widget};
use replab_lab::{Lab, LabModel};

use crate::input::keys::KeyInput;
use crate::panels::terminal::{self, ExpectedKey};
use crate::screen::layout::{self, ScreenLayout};
use crate::theme::Theme;
use crate::view::{Panel, View};
use crate::widgets;
use crate::windows::command::CommandWindow;

pub(crate) mod by_hand;
mod statements;

impl View {
    /// The `:` prompt, if it is open. A question may lie on top of it.
    pub(crate) fn prompt(&self) -> Option<&CommandWindow> {
        let mut windows = self.windows.iter();
        windows.find_map(|window| (window.as_ref() as &dyn std::any::Any).downcast_ref())
    }

    /// Whether it has a terminal, with or without the keys, or the user's statements.
    pub(crate) fn has_open_console(&self) -> bool {
        self.current_terminal().is_some() || self.shows_statements
    }

    /// Whether letters are typed, and so aren't the lab's keys.
    pub(crate) fn is_typing(&self) -> bool {
        self.prompt().is_some() || self.focused_terminal().is_some()
    }

    /// The key to press before Space or a digit reaches the lesson. None if they do now, as from an empty prompt.
    pub(crate) fn key_back_to_lesson(&self, model: LabModel) -> Option<&'static str> {
        let script = model.script()?;
        if !self.windows.is_empty() {
            return Some("Esc");
        }

        let terminal = self.focused_terminal()?;
        if ExpectedKey::of(script, model).is_typed() && terminal.is_idle() {
            None
        } else if terminal.emulator.is_full_screen() {
            Some("Ctrl-]")
        } else {
            Some("Esc")
        }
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
        match under_mouse.map(|pane| (pane.panel, pane.area)) {
            Some((Panel::Console, area)) if self.shows_statements => statements::scroll_back(-lines, area, lab, self),
            Some((Panel::Console, area)) => {
                let id = self.terminal_at(area, column, row);
                if let Some(terminal) = id.and_then(|id| self.terminals.get_mut(id)) {
                    terminal.emulator.scroll_back(-lines);
                }
            }
            Some((Panel::Lesson, _)) => self.scroll_lesson(lab, lines),
            _ => return self.focus == Panel::Console,
        }
        true
    }
}

pub(crate) fn render(buf: &mut Buffer, area: Rect, lab: &Lab, view: &View) {
    widgets::clear_area(buf, area, &view.theme);
    if let Some(prompt) = view.prompt() {
        prompt.render(buf, area, lab, view);
    } else if view.shows_statements {
        statements::render(buf, area, lab, view);
    } else {
        terminal::render::render(buf, area, lab, view);
    }
}

/// Draws the title line, and returns the rows below it. There is no frame at the sides, so that programs get the full
/// width, and copied text is clean.
pub(crate) fn draw_title(buf: &mut Buffer, area: Rect, title: String, has_keys: bool, theme: &Theme) -> Rect {
    widgets::panel_block(title, has_keys, theme)
        .borders(Borders::TOP)
        .render(area, buf);
    widgets::skip_top_rows(area, 1)
}

/// The last line while the console has the keys: the few keys that aren't typed. A terminal that has lent its rows to the
/// lesson keeps its title here.
pub(crate) fn draw_key_hints(buf: &mut Buffer, screen: &ScreenLayout, model: LabModel, view: &View) {
    let theme = &view.theme;
    let mut hints = Vec::new();
    let keys = match view.focused_terminal() {
        Some(focused) => {
            if screen.pane(Panel::Console).is_none() {
                let title = terminal::render::title(focused);
                hints.push([span!(theme.key.reversed(); "▸{title} "), span!(" typing shows it  ")]);
            }
            terminal::render::key_hints(focused, model, view)
        }
        None => Vec::from_iter(
            CommandWindow::key_hints()
                .into_iter()
                .map(|(key, label)| (key.to_owned(), label)),
        ),
    };

    hints.extend(
        keys.iter()
            .map(|(key, label)| [span!(theme.key; "{key}"), span!(" {label}  ")]),
    );
    let available = usize::from(screen.hints.width) + 2;
    widgets::line(buf, screen.hints, widgets::hint_line(hints.into_iter(), available));
}

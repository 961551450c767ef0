//! Commands to choose from, one a row, with what each does or why it can't run now. Tab switches to the commands for the next partner.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use crate::keys::Key;
use crate::model::Model;
use crate::model::commands::Command;
use crate::model::commands::admit::admit;
use crate::ui::view::{View, WindowOutcome};
use crate::ui::widgets::{self, Cell};
use crate::ui::windows::cursor::{choose, wrapped_index};

/// A command, and what it does in a few words.
pub(super) type CommandChoice = (Command, &'static str);

/// The cursor in a list of commands.
#[derive(Clone, Copy, Debug, Default)]
pub struct CommandList {
    /// The number of the partner.
    pub with: usize,
    /// The row.
    pub line: usize,
}

impl CommandList {
    /// Moves the cursor; Enter runs the command there and closes the window.
    pub(super) fn key(
        &mut self,
        key: Key,
        all: &[CommandChoice],
        partners: usize,
        model: Model,
        view: &mut View,
    ) -> WindowOutcome {
        match key {
            Key::Tab => self.with = wrapped_index(self.with, 1, partners),
            Key::BackTab => self.with = wrapped_index(self.with, -1, partners),
            Key::Enter => {
                let chosen = all.get(self.line);
                return WindowOutcome::Close(chosen.and_then(|(command, _)| view.run(model, command.clone())));
            }
            _ => choose(&mut self.line, key, all.len()),
        }
        WindowOutcome::Stay(None)
    }

    /// Draws the list. The command under the cursor has arrows where its amount can be changed.
    pub(super) fn draw(self, buf: &mut Buffer, area: Rect, all: &[CommandChoice], model: Model, view: &View) {
        let theme = &view.theme;
        for (i, (command, help)) in all.iter().enumerate() {
            let (here, why) = (self.line == i, admit(model, command).err());
            let measured = here && command.link_fault().is_some_and(|(fault_kind, _)| !fault_kind.amount().is_empty());
            let text = if measured { format!("◀ {command} ▶") } else { format!("  {command}") };
            let style = if why.is_some() { theme.dim } else { theme.key };
            let (note, style_of_note) = why.as_deref().map_or((*help, theme.dim), |why| (why, theme.warn));
            let cells = [Cell::new(31, &text, style), Cell::new(area.width.saturating_sub(36), note, style_of_note)];
            widgets::choice(buf, widgets::below(area, i as u16), here, &cells, theme);
        }
    }
}

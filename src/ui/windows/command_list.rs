//! Commands to choose from, one a row, with what each does or why it can't run now. Tab switches to the commands for the next partner.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use crate::keys::Key;
use crate::model::Model;
use crate::model::commands::Command;
use crate::model::commands::admit::check_admission;
use crate::ui::view::{View, WindowOutcome};
use crate::ui::widgets::{self, Cell};
use crate::ui::windows::cursor::{move_list_cursor, wrapped_index};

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
    pub(super) fn handle_key(
        &mut self,
        key: Key,
        choices: &[CommandChoice],
        partner_count: usize,
        model: Model,
        view: &mut View,
    ) -> WindowOutcome {
        match key {
            Key::Tab => self.with = wrapped_index(self.with, 1, partner_count),
            Key::BackTab => self.with = wrapped_index(self.with, -1, partner_count),
            Key::Enter => {
                let chosen = choices.get(self.line);
                return WindowOutcome::Close(chosen.and_then(|(command, _)| view.run(model, command.clone())));
            }
            _ => move_list_cursor(&mut self.line, key, choices.len()),
        }
        WindowOutcome::Stay(None)
    }

    /// Draws the list. The command under the cursor has arrows where its amount can be changed.
    pub(super) fn draw(self, buf: &mut Buffer, area: Rect, choices: &[CommandChoice], model: Model, view: &View) {
        let theme = &view.theme;
        for (i, (command, help)) in choices.iter().enumerate() {
            let (here, why) = (self.line == i, check_admission(model, command).err());
            let measured = here
                && command
                    .link_fault()
                    .is_some_and(|(fault_kind, _)| !fault_kind.format_amount().is_empty());
            let text = if measured {
                format!("◀ {command} ▶")
            } else {
                format!("  {command}")
            };
            let style = if why.is_some() { theme.dim } else { theme.key };
            let (note, style_of_note) = why.as_deref().map_or((*help, theme.dim), |why| (why, theme.warn));
            let cells = [
                Cell::new(31, &text, style),
                Cell::new(area.width.saturating_sub(36), note, style_of_note),
            ];
            widgets::draw_list_row(buf, widgets::skip_top_rows(area, i as u16), here, &cells, theme);
        }
    }
}

//! Commands to choose from, one a row, with what each does or why it can't run now. The commands are about a partner,
//! such as the other end of a link or another group; Tab switches to the next one.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use replab_cluster::command::Command;
use replab_control::commands::admit::check_admission;
use replab_lab::LabModel;

use crate::input::bindings::instructions::requested_in_window;
use crate::input::keys::Key;
use crate::view::{View, WindowOutcome};
use crate::widgets::{self, Cell};
use crate::windows::cursor::{move_list_cursor, wrapped_index};

/// A command, and what it does in a few words.
pub(super) type CommandChoice = (Command, &'static str);

/// The cursor in a list of commands.
#[derive(Clone, Debug, Default)]
pub struct CommandList {
    /// The index of the partner whose commands are shown.
    pub partner_index: usize,
    /// The row under the cursor.
    pub line: usize,
    /// What the lesson was asking for when the list was opened. It comes first.
    pub requested: Option<Command>,
}

impl CommandList {
    /// The list for the window that this key opens.
    pub(super) fn for_key(key: char, model: LabModel) -> Self {
        Self {
            requested: requested_in_window(key, model).cloned(),
            ..Self::default()
        }
    }

    pub(super) fn with_requested(&self, choices: Vec<CommandChoice>) -> Vec<CommandChoice> {
        let requested = self
            .requested
            .clone()
            .map(|command| (command, "the lesson asks for this"));
        requested.into_iter().chain(choices).collect()
    }

    /// Moves the cursor; Enter runs the command there and closes the window.
    pub(super) fn handle_key(
        &mut self,
        key: Key,
        choices: &[CommandChoice],
        partner_count: usize,
        model: LabModel,
        view: &mut View,
    ) -> WindowOutcome {
        match key {
            Key::Tab => self.partner_index = wrapped_index(self.partner_index, 1, partner_count),
            Key::BackTab => self.partner_index = wrapped_index(self.partner_index, -1, partner_count),
            Key::Enter => {
                let chosen = choices.get(self.line);
                return WindowOutcome::Close(chosen.and_then(|(command, _)| view.run(model, command.clone())));
            }
            _ => move_list_cursor(&mut self.line, key, choices.len()),
        }
        WindowOutcome::Stay(None)
    }

    /// Draws the list. The command under the cursor has arrows where its amount can be changed.
    pub(super) fn draw(&self, buf: &mut Buffer, area: Rect, choices: &[CommandChoice], model: LabModel, view: &View) {
        let theme = &view.theme;
        for (i, (command, help)) in choices.iter().enumerate() {
            let is_selected = self.line == i;
            let refusal = check_admission(model.state(), command).err();
            let shows_arrows = is_selected
                && !(i == 0 && self.requested.is_some())
                && command
                    .link_fault()
                    .is_some_and(|(fault_kind, _)| !fault_kind.format_amount().is_empty());
            let text = if shows_arrows {
                format!("◀ {command} ▶")
            } else {
                format!("  {command}")
            };

            let style = if refusal.is_some() { theme.dim } else { theme.key };
            let (note, note_style) = match &refusal {
                Some(why) => (why.as_str(), theme.warn),
                None => (*help, theme.dim),
            };
            let cells = [
                Cell::new(31, &text, style),
                Cell::new(area.width.saturating_sub(36), note, note_style),
            ];
            widgets::draw_list_row(buf, widgets::skip_top_rows(area, i as u16), is_selected, &cells, theme);
        }
    }
}

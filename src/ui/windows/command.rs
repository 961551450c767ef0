//! The command prompt: what is typed, its completions, and at once whether it can run.

use ratatui::buffer::Buffer;
use ratatui::macros::span;
use ratatui::text::Span;

use crate::keys::{Intent, Key, ejected, shared};
use crate::model::Model;
use crate::model::commands::admit::admit;
use crate::model::commands::{BadCommand, Command};
use crate::ui::prose;
use crate::ui::theme::Theme;
use crate::ui::view::{Outcome, View, Window};
use crate::ui::widgets::{self, Cell, window};
use crate::ui::windows::input_line::InputLine;
use completions::completions;

mod completions;

#[derive(Debug, Default)]
pub struct CommandWindow {
    /// The command so far.
    pub input: InputLine,
    /// The completion under the cursor.
    pub picked: Option<usize>,
}

impl CommandWindow {
    pub fn with(text: impl Into<String>) -> Self {
        Self { input: InputLine::with(text), picked: None }
    }

    /// Runs the command. One that can't run now stays, with the reason.
    fn enter(&self, model: Model, view: &mut View) -> Outcome {
        if let Some(folder) = ejected(&self.input.text) {
            return Outcome::Close(Some(Intent::Eject(folder.to_owned())));
        }
        if let Some(address) = shared(&self.input.text) {
            return Outcome::Close(Some(Intent::Share(address.to_owned())));
        }
        match self.input.text.parse::<Command>() {
            // `admit` knows only the group shown: the model validates a command for another one, and the journal says why it can't run.
            Ok(command) if command.is_for_another(model) => Outcome::Close(Some(Intent::Command(command))),
            Ok(command) => view.order(model, command).map_or(Outcome::Stay(None), Outcome::Close),
            Err(_) => Outcome::Stay(None),
        }
    }
}

impl Window for CommandWindow {
    fn name(&self) -> &'static str {
        "the prompt"
    }

    fn draw(&self, buf: &mut Buffer, model: Model, view: &View) {
        let theme = &view.theme;
        let foot = "Tab completes   ↑↓ select   Enter runs   Esc closes";
        let inner = window(buf, (88, 18), "Command", foot, theme);
        self.input.draw(buf, inner, ": ", theme);
        let list = completions(model, &self.input.text);
        let said = judge(&self.input.text, !list.is_empty(), model, theme);
        let rest = widgets::lines(buf, widgets::below(inner, 1), prose::wrap_spans(&[said], inner.width.into(), 2));
        let area = widgets::below(rest, 1);
        let first = self.picked.map_or(0, |p| (p + 1).saturating_sub(area.height.into()));
        let widest = list.iter().map(|c| prose::width(&c.text)).max().unwrap_or(0).clamp(10, 34) as u16;
        for ((i, c), row) in list.iter().enumerate().skip(first).zip(area.rows()) {
            let cells = [
                Cell::new(widest, &c.text, theme.strong),
                Cell::new(area.width.saturating_sub(widest + 3), &c.help, theme.dim),
            ];
            widgets::choice(buf, row, self.picked == Some(i), &cells, theme);
        }
    }

    fn key(&mut self, key: Key, model: Model, view: &mut View) -> Outcome {
        let list = completions(model, &self.input.text);
        self.picked = self.picked.filter(|p| *p < list.len());
        match key {
            Key::Down if list.is_empty() => {}
            Key::Down => self.picked = Some(self.picked.map_or(0, |p| (p + 1) % list.len())),
            Key::Up => self.picked = self.picked.and_then(|p| p.checked_sub(1)),
            Key::Tab => {
                if let Some(c) = list.get(self.picked.unwrap_or(0)) {
                    *self = Self::with(&c.text);
                }
            }
            Key::Enter => {
                *self = Self::with(self.picked.map_or(&self.input.text, |p| &list[p].text));
                return self.enter(model, view);
            }
            Key::Backspace if self.input.text.is_empty() => return Outcome::Close(None),
            _ if self.input.key(key) => self.picked = None,
            _ => {}
        }
        Outcome::Stay(None)
    }

    fn input(&mut self) -> Option<&mut InputLine> {
        Some(&mut self.input)
    }
}

fn judge(text: &str, more: bool, model: Model, theme: &Theme) -> Span<'static> {
    match text.parse::<Command>() {
        _ if text.trim().is_empty() => span!("{}", BadCommand::Empty),
        Err(BadCommand::Verb { .. }) if more => Span::raw("Tab completes"),
        Err(why) => span!("{why}"),
        Ok(command) => match admit(model, &command) {
            Ok(()) => Span::styled("✔ Enter runs it", theme.good),
            Err(why) => span!(theme.warn; "▲ not now: {why}"),
        },
    }
}

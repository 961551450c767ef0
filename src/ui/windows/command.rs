//! The command prompt: what is typed, its completions, and at once whether it can run.

use completions::completions;
use ratatui::buffer::Buffer;
use ratatui::macros::span;
use ratatui::text::Span;
use replab_model::cluster::command::{Command, ParseCommandError, WATCH_EXAMPLE};
use replab_model::commands::admit::check_admission;
use replab_model::commands::routing::group_named_by;
use replab_model::{Lab, Model};

use crate::input::keys::{Intent, Key, parse_eject_directory, parse_share_argument};
use crate::text::prose;
use crate::theme::Theme;
use crate::view::{View, Window, WindowOutcome};
use crate::widgets::{self, Cell, draw_window_frame};
use crate::windows::input_line::InputLine;

mod completions;

#[derive(Debug, Default)]
pub struct CommandWindow {
    /// The command so far.
    pub input: InputLine,
    /// The completion under the cursor.
    pub selected: Option<usize>,
    /// While an earlier line is shown: how many lines back it is, and what was typed before.
    pub recalled: Option<(usize, String)>,
}

impl CommandWindow {
    pub fn with_text(text: impl Into<String>) -> Self {
        Self {
            input: InputLine::with_text(text),
            ..Self::default()
        }
    }

    /// Offers a query to watch, or the end of the current watch.
    pub fn for_watch(model: Model) -> Self {
        let argument = if model.shared.watch.is_some() {
            "off"
        } else {
            WATCH_EXAMPLE
        };
        Self::with_text(format!("watch {argument}"))
    }

    /// Shows the line that was entered `back` lines ago; for 0, what was being typed.
    fn recall(&mut self, back: usize, view: &View) {
        if back > view.commands.len() {
            return;
        }

        let draft = match self.recalled.take() {
            Some((_, draft)) => draft,
            None => self.input.text().to_owned(),
        };
        self.input = InputLine::with_text(view.commands.get(view.commands.len() - back).unwrap_or(&draft));
        self.recalled = (back > 0).then_some((back, draft));
    }

    /// Runs the command. One that can't run now stays, with the reason.
    fn submit_command(&self, model: Model, view: &mut View) -> WindowOutcome {
        if let Some(directory) = parse_eject_directory(self.input.text()) {
            return WindowOutcome::Close(Some(Intent::Eject(directory.to_owned())));
        }
        if let Some(address) = parse_share_argument(self.input.text()) {
            return WindowOutcome::Close(Some(Intent::Share(address.to_owned())));
        }

        match self.input.text().parse::<Command>() {
            Ok(command) => match view.submit(model, command) {
                Ok(intent) => WindowOutcome::Close(intent),
                Err(_) => WindowOutcome::Stay(None),
            },
            Err(_) => WindowOutcome::Stay(None),
        }
    }
}

impl Window for CommandWindow {
    fn name(&self) -> &'static str {
        "the prompt"
    }

    fn group(&self, lab: &Lab) -> Option<usize> {
        group_named_by(lab, &self.input.text().parse().ok()?)
    }

    fn draw(&self, buf: &mut Buffer, model: Model, view: &View) {
        let theme = &view.theme;
        let foot = "Tab completes   ↑ earlier   ↓ select   Enter runs   Esc closes";
        let inner = draw_window_frame(buf, (88, 18), "Command", foot, theme);
        self.input.draw(buf, inner, ": ", theme);

        let list = completions(model, self.input.text());
        let feedback = validation_message(self.input.text(), !list.is_empty(), model, theme);
        let rest = widgets::lines(
            buf,
            widgets::skip_top_rows(inner, 1),
            prose::wrap_spans(&[feedback], inner.width.into(), 2),
        );

        let area = widgets::skip_top_rows(rest, 1);
        let first = self.selected.map_or(0, |p| (p + 1).saturating_sub(area.height.into()));
        let widest = list
            .iter()
            .map(|c| prose::width(&c.text))
            .max()
            .unwrap_or(0)
            .clamp(10, 34) as u16;

        for ((i, c), row) in list.iter().enumerate().skip(first).zip(area.rows()) {
            let cells = [
                Cell::new(widest, &c.text, theme.strong),
                Cell::new(area.width.saturating_sub(widest + 3), &c.help, theme.dim),
            ];
            widgets::draw_list_row(buf, row, self.selected == Some(i), &cells, theme);
        }
    }

    fn key(&mut self, key: Key, model: Model, view: &mut View) -> WindowOutcome {
        let list = completions(model, self.input.text());
        self.selected = self.selected.filter(|p| *p < list.len());
        let back = self.recalled.as_ref().map_or(0, |(back, _)| *back);

        match key {
            Key::Up if self.selected.is_none() => self.recall(back + 1, view),
            Key::Down if back > 0 => self.recall(back - 1, view),
            Key::Down if list.is_empty() => {}
            Key::Down => self.selected = Some(self.selected.map_or(0, |p| (p + 1) % list.len())),
            Key::Up => self.selected = self.selected.and_then(|p| p.checked_sub(1)),
            Key::Tab => {
                if let Some(c) = list.get(self.selected.unwrap_or(0)) {
                    *self = Self::with_text(&c.text);
                }
            }
            Key::Enter => {
                *self = Self::with_text(self.selected.map_or(self.input.text(), |p| &list[p].text));
                let outcome = self.submit_command(model, view);
                let text = self.input.text().trim();
                if matches!(outcome, WindowOutcome::Close(_)) {
                    view.commands.retain(|earlier| earlier != text);
                    view.commands.push(text.to_owned());
                }
                return outcome;
            }
            Key::Backspace if self.input.text().is_empty() => return WindowOutcome::Close(None),
            _ if self.input.key(key) => {
                self.selected = None;
                self.recalled = None;
            }
            _ => {}
        }

        WindowOutcome::Stay(None)
    }

    fn stays_above_lesson(&self) -> bool {
        true
    }

    fn input_line(&mut self) -> Option<&mut InputLine> {
        Some(&mut self.input)
    }
}

/// The line below the prompt: whether the text is a command, and whether that can run now.
fn validation_message(text: &str, has_completions: bool, model: Model, theme: &Theme) -> Span<'static> {
    if text.trim().is_empty() {
        return span!("{}", ParseCommandError::Empty);
    }

    match text.parse::<Command>() {
        Err(ParseCommandError::Verb { .. }) if has_completions => Span::raw("Tab completes"),
        Err(why) => span!("{why}"),
        Ok(command) => match check_admission(model, &command) {
            Ok(()) => Span::styled("✔ Enter runs it", theme.good),
            Err(why) => span!(theme.warn; "▲ not now: {why}"),
        },
    }
}

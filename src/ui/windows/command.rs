//! The command prompt: what is typed, its completions, and at once whether it can run.

use completions::completions;
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::text::Span;
use replab_cluster::command::{Command, ParseCommandError, WATCH_EXAMPLE};
use replab_control::commands::admit::check_admission;
use replab_control::commands::routing::group_named_by;
use replab_lab::{Lab, LabModel};

use crate::input::keys::{Intent, Key, parse_eject_directory, parse_share_argument};
use crate::panels::console;
use crate::text::prose;
use crate::theme::Theme;
use crate::view::{View, Window, WindowOutcome};
use crate::widgets::{self, Cell};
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

    /// Offers to watch the user's last query. If that is being watched already, it offers the end of the watch.
    pub(crate) fn for_watch(model: LabModel) -> Self {
        let watched = model.shared.watch.as_ref().map(|watch| watch.query.as_str());
        let last_query = model.shared.last_query_of_user();
        let argument = match last_query.as_deref() {
            Some(query) if Some(query) != watched => query,
            _ if watched.is_some() => "off",
            _ => WATCH_EXAMPLE,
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
    fn submit_command(&self, model: LabModel, view: &mut View) -> WindowOutcome {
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

impl CommandWindow {
    /// Draws the prompt in the last row, and above it whether the command can run, and its completions.
    pub(crate) fn render(&self, buf: &mut Buffer, area: Rect, lab: &Lab, view: &View) {
        let model = lab.group_at(self.group(lab).unwrap_or(view.group));
        let theme = &view.theme;
        let inner = console::draw_title(buf, area, "Command".to_owned(), true, theme);
        self.input.draw(buf, widgets::last_row(inner), ": ", theme);

        let list = completions(model, self.input.text());
        let feedback = validation_message(self.input.text(), !list.is_empty(), model, theme);
        let mut above = widgets::top_rows(inner, inner.height.saturating_sub(1));
        let mut lines = feedback.map_or_default(|feedback| prose::wrap_spans(&[feedback], inner.width.into(), 2));
        lines.truncate(above.height.into());
        let feedback_rows = lines.len() as u16;
        widgets::draw_at_bottom(buf, above, lines);
        above.height -= feedback_rows;

        let unused_rows = usize::from(above.height).saturating_sub(list.len());
        let area = widgets::skip_top_rows(above, unused_rows as u16);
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

    pub(crate) fn key_hints() -> Vec<(&'static str, String)> {
        let hints = [
            ("Enter", "runs"),
            ("Esc", "closes"),
            ("Tab", "completes"),
            ("↑", "earlier"),
            ("↓", "select"),
        ];
        hints.map(|(key, label)| (key, label.to_owned())).into()
    }
}

impl Window for CommandWindow {
    fn name(&self) -> &'static str {
        "the prompt"
    }

    fn group(&self, lab: &Lab) -> Option<usize> {
        group_named_by(lab, &self.input.text().parse().ok()?)
    }

    /// The console draws it.
    fn draw(&self, _: &mut Buffer, _: LabModel, _: &View) {}

    fn key(&mut self, key: Key, model: LabModel, view: &mut View) -> WindowOutcome {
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

    fn input_line(&mut self) -> Option<&mut InputLine> {
        Some(&mut self.input)
    }
}

/// The line above the prompt: whether the text is a command, and whether that can run now. None while the completions say
/// enough.
fn validation_message(text: &str, has_completions: bool, model: LabModel, theme: &Theme) -> Option<Span<'static>> {
    Some(match text.parse::<Command>() {
        Err(ParseCommandError::Empty | ParseCommandError::Verb { .. }) if has_completions => return None,
        Err(why) => span!("{why}"),
        Ok(command) => match check_admission(model.state(), &command) {
            Ok(()) => Span::styled("✔ Enter runs it", theme.good),
            Err(why) => span!(theme.warn; "▲ not now: {why}"),
        },
    })
}

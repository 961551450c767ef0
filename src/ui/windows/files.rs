//! The lines of a server's files that differ from PostgreSQL's defaults: what each means, and where the manual says
//! more.

use ratatui::buffer::Buffer;
use ratatui::macros::span;
use ratatui::text::{Line, Span};
use replab_cluster::command::NodeCommand;
use replab_control::commands::admit::check_admission;
use replab_data::NodeName;
use replab_data::nodes::sql_result::SqlResult;
use replab_lab::LabModel;

use crate::input::keys::{Intent, Key};
use crate::text::prose;
use crate::theme::Theme;
use crate::view::{KeyResult, View, Window, WindowOutcome};
use crate::widgets::draw_text_window;
use crate::windows::cursor::{node_at_offset, scroll_from_top};

#[derive(Debug)]
pub struct FilesWindow {
    pub node: NodeName,
    /// First line shown.
    pub scroll: usize,
}

impl FilesWindow {
    /// Opens the window, and returns the command that asks the selected node for its files.
    pub(crate) fn open(model: LabModel, view: &mut View) -> KeyResult<Option<Intent>> {
        if view.past.is_some() {
            return Err("files can only be read from a running server".to_owned());
        }

        let node = view.require_selected_node(model)?.name.clone();
        let command = NodeCommand::Files(node.clone()).into();
        check_admission(model.state(), &command)?;

        view.windows.push(Box::new(Self { node, scroll: 0 }));
        Ok(Some(Intent::Command(command)))
    }

    /// The lines as the files have them.
    fn files_as_text(&self, model: LabModel) -> String {
        let Some((_, files)) = model.node(&self.node).and_then(|node| node.files.as_ref()) else {
            return String::new();
        };
        files
            .rows
            .iter()
            .map(|row| row.get(2).cloned().flatten().unwrap_or_default() + "\n")
            .collect()
    }

    /// Goes to another node, which is asked for its files then.
    fn switch_node(&mut self, offset: isize, model: LabModel, view: &mut View) -> Option<Intent> {
        *self = Self {
            node: node_at_offset(model, &self.node, offset),
            scroll: 0,
        };
        view.run(model, NodeCommand::Files(self.node.clone()).into())
    }
}

impl Window for FilesWindow {
    fn name(&self) -> &'static str {
        "the files"
    }

    fn draw(&self, buf: &mut Buffer, model: LabModel, view: &View) {
        let node = &self.node;
        let theme = &view.theme;
        let foot = "↑↓ scroll   ←→ other nodes   y copies   Esc closes";
        let title = format!("Files of {node}: what differs from the defaults");
        draw_text_window(buf, (100, &title, foot), self.scroll, theme, |width| {
            let Some((at, files)) = model.node(node).and_then(|node| node.files.as_ref()) else {
                let text = format!("{node} hasn't been queried yet, or isn't responding.");
                return prose::wrap(&text, theme.dim, width);
            };
            let age = Line::styled(format!("as they were at {}", at.format_elapsed()), theme.dim);
            [vec![age, Line::default()], config_file_lines(files, width, theme)].concat()
        });
    }

    fn key(&mut self, key: Key, model: LabModel, view: &mut View) -> WindowOutcome {
        let intent = match key {
            Key::Enter | Key::Char('q' | 'e') => return WindowOutcome::Close(None),
            Key::Left => self.switch_node(-1, model, view),
            Key::Right | Key::Tab => self.switch_node(1, model, view),
            Key::Char('y') => Some(view.copy_to_clipboard(self.files_as_text(model), "")),
            _ => {
                scroll_from_top(&mut self.scroll, key);
                None
            }
        };
        WindowOutcome::Stay(intent)
    }
}

fn config_file_lines(files: &SqlResult, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let mut lines = Vec::new();
    let mut current_file = "";
    for row in &files.rows {
        let cell = |n: usize| row.get(n).and_then(Option::as_deref).unwrap_or_default();
        let file = cell(0);
        let line_number = cell(1);
        let text = cell(2);
        let meaning = cell(3);
        let manual = cell(4);
        let warning = cell(5);

        if file != current_file {
            current_file = file;
            lines.extend([Line::default(), Line::styled(file.to_owned(), theme.title)]);
        }

        let spans = [span!(theme.dim; "{line_number:>4}  "), Span::styled(text, theme.strong)];
        lines.extend(prose::wrap_spans(&spans, width, 6));

        let spans = [span!(theme.dim; "      {meaning} (manual: {manual})")];
        lines.extend(prose::wrap_spans(&spans, width, 6));

        if !warning.is_empty() {
            let spans = [Span::raw("      "), span!(theme.warn; "▲ {warning}")];
            lines.extend(prose::wrap_spans(&spans, width, 8));
        }
    }

    if lines.is_empty() {
        return vec!["All settings have PostgreSQL's defaults.".into()];
    }

    // The first file needs no blank line above it.
    lines.remove(0);
    lines
}

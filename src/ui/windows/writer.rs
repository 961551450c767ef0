//! The settings of the writer: clients, rate, `synchronous_commit`, pause. Each change is a command of its own.

use ratatui::buffer::Buffer;
use ratatui::macros::span;
use replab_cluster::command::{Command, WorkloadCommand};
use replab_data::terms::CommitLevel;
use replab_data::work::writer::Rate;
use replab_lab::LabModel;

use crate::input::bindings::instructions::requested_in_window;
use crate::input::keys::Key;
use crate::text::metrics;
use crate::view::{View, Window, WindowOutcome};
use crate::widgets::{self, Cell, draw_window_frame};
use crate::windows::cursor::move_list_cursor;

#[derive(Debug, Default)]
pub struct WriterWindow {
    /// The row under the cursor.
    pub line: usize,
}

impl WriterWindow {
    /// The cursor is on the setting that the lesson asks for, if there is one.
    pub(crate) fn new(model: LabModel) -> Self {
        let line = match requested_in_window('w', model).map(|command| command.spec().verb) {
            Some("rate") => 1,
            Some("commit") => 2,
            _ => 0,
        };
        Self { line }
    }

    /// The command that raises the value under the cursor, or lowers it.
    fn command_to_adjust_value(&self, model: LabModel, increase: bool) -> Option<Command> {
        const CLIENTS: [u32; 10] = [0, 1, 2, 4, 8, 12, 16, 24, 32, 64];
        const RATES: [u32; 10] = [1, 2, 5, 10, 20, 50, 100, 500, 1_000, 5_000];
        let plan = &model.writer.plan;
        let command = match self.line {
            0 => WorkloadCommand::Clients(adjacent_preset(&CLIENTS, plan.clients, increase)?),
            1 => WorkloadCommand::Rate(match plan.rate {
                Rate::Max if increase => return None,
                Rate::Max => Rate::PerSecond(RATES[RATES.len() - 1]),
                Rate::PerSecond(n) => adjacent_preset(&RATES, n, increase).map_or(Rate::Max, Rate::PerSecond),
            }),
            2 => {
                let current = plan.level.unwrap_or(model.writer.default_level.level);
                let at = (current as usize).checked_add_signed(if increase { 1 } else { -1 })?;
                WorkloadCommand::Commit(model.writer.choice_for(*CommitLevel::ALL.get(at)?))
            }
            _ => return Some(pause(model)),
        };
        Some(command.into())
    }
}

/// The command that pauses or resumes the writer.
pub(crate) fn pause(model: LabModel) -> Command {
    let command = if model.writer.plan.paused {
        WorkloadCommand::Resume
    } else {
        WorkloadCommand::Pause
    };
    command.into()
}

/// The next larger or smaller of the presets. Above the largest there is None; below the smallest it is the smallest
/// again.
fn adjacent_preset(presets: &[u32], current: u32, increase: bool) -> Option<u32> {
    let mut values = presets.iter().copied();
    if increase {
        values.find(|v| *v > current)
    } else {
        values.rfind(|v| *v < current).or(Some(presets[0]))
    }
}

impl Window for WriterWindow {
    fn name(&self) -> &'static str {
        "the writer's window"
    }

    fn draw(&self, buf: &mut Buffer, model: LabModel, view: &View) {
        let theme = &view.theme;
        let plan = &model.writer.plan;
        let rate = match plan.rate {
            Rate::Max => "max".to_owned(),
            Rate::PerSecond(n) => metrics::format_rate(n.into()),
        };
        let rows = [
            (
                "clients",
                plan.clients.to_string(),
                "write at the same time, each waiting for its answer",
            ),
            ("rate", rate, "total across all clients"),
            (
                "synchronous_commit",
                model.writer.describe_level(),
                "what a commit waits for",
            ),
            (
                "state",
                if plan.paused { "paused" } else { "writing" }.to_owned(),
                "pause and resume",
            ),
        ];
        let inner = draw_window_frame(buf, (76, 8), "Writer", "↑↓ select   ←→ change   Esc closes", theme);
        if let Some(command) = requested_in_window('w', model) {
            let offer = span!(theme.key; "The lesson asks for `{command}`. Enter applies it.");
            widgets::line(buf, widgets::last_row(inner), offer);
        }

        for ((i, (word, value, help)), row) in rows.into_iter().enumerate().zip(inner.rows().skip(1)) {
            let is_selected = i == self.line;
            if is_selected {
                buf.set_style(row, theme.selected);
            }

            let value = if is_selected {
                format!("◀ {value} ▶")
            } else {
                format!("  {value}")
            };

            let cells = [
                Cell::new(18, word, theme.strong),
                Cell::new(16, &value, theme.key),
                Cell::new(inner.width.saturating_sub(36), help, theme.dim),
            ];
            widgets::draw_row(buf, row, &cells);
        }
    }

    fn key(&mut self, key: Key, model: LabModel, view: &mut View) -> WindowOutcome {
        let increase = match key {
            Key::Enter if let Some(command) = requested_in_window('w', model) => {
                return WindowOutcome::Close(view.run(model, command.clone()));
            }
            Key::Enter | Key::Char('w' | 'q') => return WindowOutcome::Close(None),
            Key::Left | Key::Char('-') => false,
            Key::Right | Key::Char('+' | ' ') => true,
            _ => {
                move_list_cursor(&mut self.line, key, 4);
                return WindowOutcome::Stay(None);
            }
        };

        let command = self.command_to_adjust_value(model, increase);
        WindowOutcome::Stay(command.and_then(|command| view.run(model, command)))
    }
}

//! The settings of the writer: clients, rate, `synchronous_commit`, pause. Each change is a command of its own.

use ratatui::buffer::Buffer;

use crate::keys::Key;
use crate::model::Model;
use crate::model::basics::terms::CommitLevel;
use crate::model::commands::{Command, Rate, WorkloadCommand};
use crate::ui::metrics;
use crate::ui::view::{View, Window, WindowOutcome};
use crate::ui::widgets::{self, Cell, window};
use crate::ui::windows::cursor::choose;

#[derive(Debug, Default)]
pub struct WriterWindow {
    /// The row under the cursor.
    pub line: usize,
}

impl WriterWindow {
    /// The command that raises the value under the cursor, or lowers it.
    fn change(&self, model: Model, up: bool) -> Option<Command> {
        const CLIENTS: [u32; 10] = [0, 1, 2, 4, 8, 12, 16, 24, 32, 64];
        const RATES: [u32; 10] = [1, 2, 5, 10, 20, 50, 100, 500, 1_000, 5_000];
        let plan = &model.writer.plan;
        let command = match self.line {
            0 => WorkloadCommand::Clients(neighbour(&CLIENTS, plan.clients, up)?),
            1 => WorkloadCommand::Rate(match plan.rate {
                Rate::Max if up => return None,
                Rate::Max => Rate::PerSecond(RATES[RATES.len() - 1]),
                Rate::PerSecond(n) => neighbour(&RATES, n, up).map_or(Rate::Max, Rate::PerSecond),
            }),
            2 => {
                let at = (plan.level as usize).checked_add_signed(if up { 1 } else { -1 })?;
                WorkloadCommand::Commit(*CommitLevel::ALL.get(at)?)
            }
            _ => return Some(pause(model)),
        };
        Some(command.into())
    }
}

/// The command that pauses or resumes the writer.
pub(in crate::ui) fn pause(model: Model) -> Command {
    if model.writer.plan.paused { WorkloadCommand::Resume } else { WorkloadCommand::Pause }.into()
}

/// The next larger or smaller value of the row; None beyond its upper end, the lowest beyond its lower.
fn neighbour(row: &[u32], now: u32, up: bool) -> Option<u32> {
    let mut values = row.iter().copied();
    if up { values.find(|v| *v > now) } else { values.rfind(|v| *v < now).or(Some(row[0])) }
}

impl Window for WriterWindow {
    fn name(&self) -> &'static str {
        "the writer's window"
    }

    fn draw(&self, buf: &mut Buffer, model: Model, view: &View) {
        let theme = &view.theme;
        let plan = &model.writer.plan;
        let rate = match plan.rate {
            Rate::Max => "max".to_owned(),
            Rate::PerSecond(n) => metrics::per_second(n.into()),
        };
        let rows = [
            ("clients", plan.clients.to_string(), "write at the same time, each waiting for its answer"),
            ("rate", rate, "over all clients together"),
            ("synchronous_commit", plan.level.to_string(), "what a commit waits for"),
            ("state", if plan.paused { "paused" } else { "writing" }.to_owned(), "pause and resume"),
        ];
        let inner = window(buf, (76, 8), "Writer", "↑↓ select   ←→ change   Esc closes", theme);
        for ((i, (word, value, help)), row) in rows.into_iter().enumerate().zip(inner.rows().skip(1)) {
            let here = i == self.line;
            if here {
                buf.set_style(row, theme.selected);
            }
            let value = if here { format!("◀ {value} ▶") } else { format!("  {value}") };
            let cells = [
                Cell::new(18, word, theme.strong),
                Cell::new(16, &value, theme.key),
                Cell::new(inner.width.saturating_sub(36), help, theme.dim),
            ];
            widgets::row(buf, row, &cells);
        }
    }

    fn key(&mut self, key: Key, model: Model, view: &mut View) -> WindowOutcome {
        let up = match key {
            Key::Enter | Key::Char('w' | 'q') => return WindowOutcome::Close(None),
            Key::Left | Key::Char('-') => false,
            Key::Right | Key::Char('+' | ' ') => true,
            _ => {
                choose(&mut self.line, key, 4);
                return WindowOutcome::Stay(None);
            }
        };
        WindowOutcome::Stay(self.change(model, up).and_then(|command| view.run(model, command)))
    }
}

//! Why nodes are broken, one finding at a time: first as a card, and after one more key with all its details.

use ratatui::buffer::Buffer;
use ratatui::text::Line;
use replab_cluster::command::WhyCommand;
use replab_cluster::symptom::Level;
use replab_control::commands::admit::check_admission;
use replab_control::commands::routing::group_named_by;
use replab_control::commands::why::{diagnoses, statuses};
use replab_control::diagnosis::explanation::Diagnosis;
use replab_lab::{Lab, LabModel};

use crate::input::keys::{Intent, Key};
use crate::text::prose;
use crate::theme::Theme;
use crate::view::{KeyResult, View, Window, WindowOutcome};
use crate::widgets::{draw_text_window, draw_text_window_within};
use crate::windows::cursor::scroll_from_top;

mod card;
mod details;

const CARD_WIDTH: u16 = 76;
const DETAILS_WIDTH: u16 = 110;
/// More healthy nodes than this get one line together.
const MAX_LISTED: usize = 4;

#[derive(Debug)]
pub struct WhyWindow {
    asked: WhyCommand,
    /// The index of the finding that is shown.
    at: usize,
    has_details: bool,
    /// First line shown.
    scroll: usize,
}

impl WhyWindow {
    pub fn new(asked: WhyCommand) -> Self {
        Self {
            asked,
            at: 0,
            has_details: false,
            scroll: 0,
        }
    }

    /// Opens the window for all nodes. In a running lab it also returns the command, so that a task counts the hint.
    pub(crate) fn open(model: LabModel, view: &mut View) -> KeyResult<Option<Intent>> {
        let command = WhyCommand::Cluster.into();
        check_admission(model.state(), &command)?;

        // The header also shows the findings of other groups.
        if model.findings().is_empty()
            && let Some(badge) = model.shared.badges.first()
        {
            view.group = badge.group;
        }
        view.windows.push(Box::new(Self::new(WhyCommand::Cluster)));
        Ok(view.past.is_none().then_some(Intent::Command(command)))
    }

    fn findings(&self, model: LabModel) -> Vec<(Level, Diagnosis)> {
        if model.shared.disclosure().hides_causes {
            Vec::new()
        } else {
            diagnoses(&self.asked, model.state())
        }
    }

    /// What the window says without a finding.
    fn health_lines(&self, model: LabModel, view: &View, width: usize) -> Vec<Line<'static>> {
        let theme = &view.theme;
        if model.shared.disclosure().hides_causes {
            let text = "During a task the causes are hidden. Asking for them with Y counts as a hint.";
            return prose::wrap(text, theme.dim, width);
        }

        let statuses = statuses(&self.asked, model.state());
        let mut texts = Vec::new();
        if let Some(stale) = statuses.iter().find(|status| status.has_stale_reads) {
            texts.push((format!("▲ {}", stale.describe_health()), theme.warn));
        } else if statuses.len() > MAX_LISTED {
            texts.push((format!("✔ All {} nodes are healthy", statuses.len()), theme.good));
        } else {
            texts.extend(
                statuses
                    .iter()
                    .map(|status| (format!("✔ {}", status.describe_health()), theme.good)),
            );
        }

        // With several groups, the header also shows the findings of the others.
        let mut badges = model.shared.badges.iter();
        if let Some(badge) = badges.find(|badge| badge.group != model.number) {
            texts.push((format!("▲ {}: g shows the next group", badge.summary), theme.warn));
        }
        texts
            .iter()
            .flat_map(|(text, style)| prose::wrap(text, *style, width))
            .collect()
    }
}

impl Window for WhyWindow {
    fn name(&self) -> &'static str {
        "the causes"
    }

    fn group(&self, lab: &Lab) -> Option<usize> {
        group_named_by(lab, &self.asked.clone().into())
    }

    fn draw(&self, buf: &mut Buffer, model: LabModel, view: &View) {
        let theme = &view.theme;
        let findings = self.findings(model);
        let at = self.at.min(findings.len().saturating_sub(1));
        let Some((level, finding)) = findings.get(at) else {
            let lines = |width| self.health_lines(model, view, width);
            return draw_text_window(buf, (CARD_WIDTH, "Why", "Esc closes"), 0, theme, lines);
        };

        let (title, next) = match findings.len() {
            1 => ("Why".to_owned(), ""),
            count => (format!("Why {}/{count}", at + 1), "→ next   "),
        };
        if self.has_details {
            let foot = format!("↑↓ scroll   y copies the commands   {next}M back   Esc closes");
            let lines = |width| details::lines(finding, *level, width, theme);
            let max_size = (DETAILS_WIDTH, buf.area.height);
            draw_text_window_within(buf, (max_size, &title, &foot), self.scroll, theme, lines);
        } else {
            let foot = format!("{next}Esc closes");
            let lines = |width| card::lines(finding, *level, model, width, theme);
            draw_text_window(buf, (CARD_WIDTH, &title, &foot), self.scroll, theme, lines);
        }
    }

    fn key(&mut self, key: Key, model: LabModel, view: &mut View) -> WindowOutcome {
        let findings = self.findings(model);
        let count = findings.len().max(1);
        self.at = self.at.min(count - 1);
        let finding = findings.get(self.at).map(|(_, finding)| finding);

        if !self.has_details
            && let Some(command) = finding.and_then(|finding| card::command_for(key, finding))
        {
            return WindowOutcome::Close(view.run(model, command.clone()));
        }

        let mut intent = None;
        match key {
            Key::Char('Y') if model.shared.disclosure().hides_causes => {
                intent = view.past.is_none().then(|| Intent::Command(self.asked.clone().into()));
            }
            Key::Enter | Key::Char('q' | 'Y') => return WindowOutcome::Close(None),
            Key::Char('y') => intent = finding.map(|finding| view.copy_to_clipboard(details::script(finding), "")),
            Key::Char('M') => {
                self.has_details = !self.has_details;
                self.scroll = 0;
            }
            Key::Left | Key::Right => {
                let step = if key == Key::Right { 1 } else { count - 1 };
                self.at = (self.at + step) % count;
                self.scroll = 0;
            }
            _ => scroll_from_top(&mut self.scroll, key),
        }
        WindowOutcome::Stay(intent)
    }
}

fn summary_lines(finding: &Diagnosis, level: Level, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    match level {
        Level::Problem => prose::wrap(&format!("▲ {}", finding.summary), theme.bad.bold(), width),
        Level::Warning => prose::wrap(&format!("▲ warning: {}", finding.summary), theme.warn.bold(), width),
    }
}

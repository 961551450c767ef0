//! Why nodes are broken: for each problem and warning its symptom, the evidence, the explanation and the next step.

use ratatui::buffer::Buffer;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_model::cluster::command::WhyCommand;
use replab_model::commands::admit::check_admission;
use replab_model::commands::routing::group_named_by;
use replab_model::diagnosis::explanation::Diagnosis;
use replab_model::diagnosis::status::NodeStatus;
use replab_model::{Lab, Model};

use crate::input::keys::{Intent, Key};
use crate::text::{command_lines, prose};
use crate::theme::Theme;
use crate::view::{KeyResult, View, Window, WindowOutcome};
use crate::widgets::draw_text_window;
use crate::windows::cursor::scroll_from_top;

const MAX_WIDTH: u16 = 110;

#[derive(Debug)]
pub struct WhyWindow {
    asked: WhyCommand,
    /// First line shown.
    scroll: usize,
}

impl WhyWindow {
    pub fn new(asked: WhyCommand) -> Self {
        Self { asked, scroll: 0 }
    }

    /// Opens the window for all nodes. In a running lab it also returns the command, so that a task counts the hint.
    pub(crate) fn open(model: Model, view: &mut View) -> KeyResult<Option<Intent>> {
        let command = WhyCommand::Cluster.into();
        check_admission(model, &command)?;

        view.windows.push(Box::new(Self::new(WhyCommand::Cluster)));
        Ok(view.past.is_none().then_some(Intent::Command(command)))
    }

    /// The nodes with problems first, then those with warnings, and of each the selected one.
    fn statuses(&self, model: Model, view: &View) -> Vec<NodeStatus> {
        let selected = view.selected_node(model).map(|node| &node.name);
        let mut statuses = self.asked.statuses(model);
        statuses.sort_by_key(|status| {
            (
                status.healthy,
                status.warnings.is_empty(),
                Some(&status.name) != selected,
            )
        });
        statuses
    }

    fn lines(&self, model: Model, view: &View, width: usize) -> Vec<Line<'static>> {
        let theme = &view.theme;
        if model.shared.disclosure().hides_causes {
            let text = "During a task the causes are hidden. Asking for them with Y counts as a hint.";
            return prose::wrap(text, theme.dim, width);
        }

        let mut lines = Vec::new();
        for status in self.statuses(model, view) {
            if status.healthy && status.has_stale_reads {
                lines.extend(prose::wrap(
                    &format!("▲ {}", status.describe_health()),
                    theme.warn,
                    width,
                ));
            } else if status.findings().next().is_none() {
                lines.extend(prose::wrap(
                    &format!("✔ {}", status.describe_health()),
                    theme.good,
                    width,
                ));
            }
            for problem in &status.problems {
                lines.extend(finding_lines(problem, ("▲", theme.bad), width, theme));
            }
            for warning in &status.warnings {
                lines.extend(finding_lines(warning, ("▲ warning:", theme.warn), width, theme));
            }
        }

        // With several groups, the header also shows the findings of the others.
        for badge in model.shared.badges.iter().filter(|badge| badge.group != model.number) {
            let text = format!("▲ {}: g shows the next group", badge.summary);
            lines.extend(prose::wrap(&text, theme.warn, width));
        }
        lines
    }

    /// The first fix, or else the commands that inspect the first finding.
    fn first_commands(&self, model: Model, view: &View) -> Option<String> {
        if model.shared.disclosure().hides_causes {
            return None;
        }

        let statuses = self.statuses(model, view);
        let findings = || statuses.iter().flat_map(NodeStatus::findings);
        let fixes = findings().map(|finding| &finding.fix);
        let mut commands = fixes.chain(findings().map(|finding| &finding.inspect));
        let lines = commands.find(|lines| !lines.is_empty())?;
        Some(lines.iter().map(|line| format!("{}\n", line.script)).collect())
    }
}

impl Window for WhyWindow {
    fn name(&self) -> &'static str {
        "the causes"
    }

    fn group(&self, lab: &Lab) -> Option<usize> {
        group_named_by(lab, &self.asked.clone().into())
    }

    fn draw(&self, buf: &mut Buffer, model: Model, view: &View) {
        let foot = "↑↓ scroll   y copies the commands   Esc closes";
        let lines = |width| {
            let mut lines = self.lines(model, view, width);
            lines.pop_if(|last| last.spans.is_empty());
            lines
        };
        draw_text_window(buf, (MAX_WIDTH, "Why", foot), self.scroll, &view.theme, lines);
    }

    fn key(&mut self, key: Key, model: Model, view: &mut View) -> WindowOutcome {
        let intent = match key {
            Key::Char('Y') if model.shared.disclosure().hides_causes => {
                view.past.is_none().then(|| Intent::Command(self.asked.clone().into()))
            }
            Key::Enter | Key::Char('q' | 'Y') => return WindowOutcome::Close(None),
            Key::Char('y') => {
                let commands = self.first_commands(model, view);
                commands.map(|commands| view.copy_to_clipboard(commands, ""))
            }
            _ => {
                scroll_from_top(&mut self.scroll, key);
                None
            }
        };
        WindowOutcome::Stay(intent)
    }
}

fn finding_lines(finding: &Diagnosis, (mark, style): (&str, Style), width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let mut lines = prose::wrap(&format!("{mark} {}", finding.summary), style, width);
    for text in &finding.evidence {
        let spans = [Span::raw("  "), Span::styled(text.clone(), theme.dim)];
        lines.extend(prose::wrap_spans(&spans, width, 4));
    }
    lines.extend(prose::wrap_spans(&[Span::raw(finding.explanation.clone())], width, 0));

    for (label, commands) in [("Fix:", &finding.fix), ("Inspect:", &finding.inspect)] {
        if !commands.is_empty() {
            lines.push(Line::styled(label, theme.strong));
        }
        for command in commands {
            lines.extend(command_lines::render(Span::raw(""), command, width, theme));
        }
    }

    for (label, command) in ["In the lab: ", "Or: "].into_iter().zip(finding.lab_commands()) {
        let spans = [
            Span::styled(label, theme.strong),
            Span::styled(format!(":{command}"), theme.key),
        ];
        lines.extend(prose::wrap_spans(&spans, width, 2));
    }

    if let Some(other) = &finding.other_repair {
        let mut spans = vec![Span::styled(format!("To keep {} instead: ", other.keeps), theme.strong)];
        spans.extend(
            other
                .lab_command
                .iter()
                .map(|command| Span::styled(format!(":{command}"), theme.key)),
        );
        lines.extend(prose::wrap_spans(&spans, width, 2));
        for command in &other.fix {
            lines.extend(command_lines::render(Span::raw(""), command, width, theme));
        }
    }
    lines.push(Line::default());
    lines
}

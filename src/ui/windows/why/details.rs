//! The second screen of `why`: how to repair a finding by hand, and then its explanation and its evidence.

use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_cluster::command::Command;
use replab_cluster::symptom::Level;
use replab_control::diagnosis::explanation::Diagnosis;
use replab_control::diagnosis::plan::recipe::RecipeLine;

use crate::text::{command_lines, prose};
use crate::theme::Theme;

pub(super) fn lines(finding: &Diagnosis, level: Level, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let mut lines = recipe_lines(&finding.fix, width, theme);
    if !lines.is_empty() {
        lines.push(Line::default());
    }

    lines.extend(super::summary_lines(finding, level, width, theme));
    for text in &finding.evidence {
        lines.extend(prose::wrap_spans(&[span!("  "), span!(theme.dim; "{text}")], width, 4));
    }
    lines.extend(prose::wrap(&finding.explanation, Style::new(), width));

    lines.push(Line::styled("Inspect:", theme.strong));
    for command in &finding.inspect {
        lines.extend(command_lines::render(Span::raw(""), command, width, theme));
    }

    let with_label = |label: &str, command: Option<&Command>| {
        let command = command.map_or_default(|command| format!(":{command}"));
        prose::wrap_spans(
            &[span!(theme.strong; "{label}"), Span::styled(command, theme.key)],
            width,
            2,
        )
    };
    for (label, command) in ["In the lab: ", "Or: "].into_iter().zip(finding.lab_commands()) {
        lines.extend(with_label(label, Some(command)));
    }
    if let Some(other) = &finding.other_repair {
        lines.push(Line::default());
        lines.extend(with_label(
            &format!("To keep {} instead: ", other.keeps),
            other.lab_command.as_ref(),
        ));
        lines.extend(recipe_lines(&other.fix, width, theme));
    }
    lines
}

/// The commands below the names of their nodes. A purpose follows its command as a comment, or else stands above it.
fn recipe_lines(recipe: &[RecipeLine], width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let mut lines = Vec::new();
    for of_node in recipe.chunk_by(|a, b| a.node == b.node) {
        lines.push(Line::styled(format!("On {}:", of_node[0].node), theme.strong));
        for command in of_node {
            let parts = command_lines::wrap(&command.script, 0, width);
            let mut parts: Vec<Line> = parts
                .into_iter()
                .map(|part| span!(theme.key; "{part}").into())
                .collect();
            let comment = span!(theme.dim; " # {}", command.purpose);
            match parts.last_mut() {
                Some(last) if last.width() + comment.width() <= width => last.push_span(comment),
                _ => lines.push(Line::styled(format!("# {}", command.purpose), theme.dim)),
            }
            lines.extend(parts);
        }
    }
    lines
}

/// The text for the clipboard: the fix, or else the commands that inspect the finding. A terminal carries on after an
/// error, so each node's commands are chained.
pub(super) fn script(finding: &Diagnosis) -> String {
    if finding.fix.is_empty() {
        return finding
            .inspect
            .iter()
            .map(|line| format!("{}\n", line.script))
            .collect();
    }

    let mut text = String::new();
    for of_node in finding.fix.chunk_by(|a, b| a.node == b.node) {
        let scripts: Vec<&str> = of_node.iter().map(|line| line.script.as_str()).collect();
        text += &format!("# On {}:\n{}\n", of_node[0].node, scripts.join(" &&\n"));
    }
    text
}

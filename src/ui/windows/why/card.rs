//! The first screen of `why`: what is wrong, why, which key repairs it, and what that discards. It has no shell commands.

use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_cluster::command::Command;
use replab_cluster::symptom::Level;
use replab_control::commands::repair_effect::describe_as_repair;
use replab_control::diagnosis::explanation::Diagnosis;
use replab_lab::LabModel;

use crate::input::bindings::next_steps::key_for;
use crate::input::keys::Key;
use crate::text::prose;
use crate::theme::Theme;

/// With the window's title and its foot, a card then has at most 60 words.
const MAX_WORDS: usize = 54;

/// The key for a repair that has none in the sandbox.
const REPAIR: Key = Key::Char('r');

/// The repairs that the card offers, each with its own key.
fn repairs(finding: &Diagnosis) -> Vec<(Key, &Command)> {
    let mut repairs: Vec<(Key, &Command)> = Vec::new();
    for command in finding.lab_commands() {
        let key = key_for(command).unwrap_or(REPAIR);
        if repairs.iter().all(|(taken, _)| *taken != key) {
            repairs.push((key, command));
        }
    }
    repairs
}

pub(super) fn command_for(key: Key, finding: &Diagnosis) -> Option<&Command> {
    let mut repairs = repairs(finding).into_iter();
    repairs.find(|(own, _)| *own == key).map(|(_, command)| command)
}

pub(super) fn lines(
    finding: &Diagnosis,
    level: Level,
    model: LabModel,
    width: usize,
    theme: &Theme,
) -> Vec<Line<'static>> {
    let mut keys: Vec<(Key, String)> = repairs(finding)
        .into_iter()
        .map(|(key, command)| (key, describe_as_repair(command, model.state())))
        .collect();
    let details = match (&finding.other_repair, finding.fix.is_empty()) {
        (Some(other), _) => format!("show the commands, or keep {}", other.keeps),
        (None, false) => "show the commands and the evidence".to_owned(),
        (None, true) => "show the evidence".to_owned(),
    };
    keys.push((Key::Char('M'), details));

    let mut lines = super::summary_lines(finding, level, width, theme);
    let mut rest = Vec::new();
    if let Some(discards) = &finding.discards {
        rest.extend(prose::wrap(discards, theme.warn, width));
    }
    rest.push(Line::default());
    for (key, text) in keys {
        rest.extend(prose::wrap_spans(
            &[span!(theme.key; "{key}"), span!("  "), Span::raw(text)],
            width,
            3,
        ));
    }

    let used: usize = lines
        .iter()
        .chain(&rest)
        .map(|line| line.to_string().split_whitespace().count())
        .sum();
    lines.push(Line::default());
    lines.extend(prose::wrap(
        &first_words(&finding.brief, MAX_WORDS.saturating_sub(used)),
        Style::new(),
        width,
    ));
    lines.extend(rest);
    lines
}

fn first_words(text: &str, count: usize) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    if words.len() <= count {
        text.to_owned()
    } else {
        words[..count].join(" ") + "…"
    }
}

//! What the lesson's panel shows instead of a text that the learner has made false.

use ratatui::macros::span;
use ratatui::text::Line;
use replab_lab::LabModel;
use replab_lesson::script::{Mistake, MistakeKind, Script};

use crate::panels::lesson::next::badged_lines;
use crate::text::prose;
use crate::theme::Theme;
use crate::view::{Medium, View};
use crate::widgets;

/// What has happened, and its cost. None if the lesson's text applies.
pub(super) fn text_lines(script: &Script, model: LabModel, width: usize, theme: &Theme) -> Option<Vec<Line<'static>>> {
    let now = model.shared.now;
    let Some(mistake) = script.shown_mistake(now) else {
        if !script.is_text_stale(now) || script.playback.reread.is_some() || script.offers_rebuild(now) {
            return None;
        }
        let command = script.suspending_command(now)?;
        let text = format!("The lesson's text no longer applies after {command}.");
        return Some(prose::wrap(&text, theme.warn, width));
    };

    let mut lines = prose::wrap_spans(&[span!(theme.bad.bold(); "✖ {}", mistake.describe())], width, 2);
    if let Some(cost) = mistake.describe_cost(model.state()) {
        lines.push(Line::default());
        lines.extend(prose::wrap(&cost, theme.strong, width));
    }
    Some(lines)
}

/// How to try again.
pub(super) fn offer_lines(mistake: &Mistake, model: LabModel, width: usize, view: &View) -> Vec<Line<'static>> {
    if view.medium != Medium::Terminal || view.past.is_some() {
        return Vec::new();
    }

    let alternative = match &mistake.kind {
        MistakeKind::Stopped(node) => format!(". Or start {node} again"),
        MistakeKind::Promoted(_) | MistakeKind::Forbidden(_) | MistakeKind::StepFailed(_) => String::new(),
    };
    let text = format!(" rebuilds the lab so you can try again{alternative}");
    let keys = view
        .key_back_to_lesson(model)
        .map_or_default(|key| format!("{key}, then "));
    let badge = widgets::badge(&format!("{keys}Space"), view.theme.badge_good);
    badged_lines(badge, &text, width, &view.theme)
}

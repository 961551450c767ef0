//! The lines below a text after a detour, or after a change of the lesson's file.

use ratatui::macros::span;
use ratatui::text::Line;
use replab_lab::LabModel;
use replab_lesson::script::Script;

use crate::panels::lesson::ERROR_LINES_MAX;
use crate::panels::lesson::next::badged_lines;
use crate::text::prose;
use crate::view::{Medium, View};
use crate::widgets;

/// What the next key will do, and why.
pub(super) fn offer_lines(script: &Script, model: LabModel, width: usize, view: &View) -> Vec<Line<'static>> {
    let theme = &view.theme;
    let (reason, offer) = if script.needs_new_lab() {
        let reason = "The file's cluster has changed.".to_owned();
        (Some(reason), "opens a new lab at this text")
    } else if script.playback.outdated.is_some() {
        let reason = "An earlier step has changed in the file.".to_owned();
        (Some(reason), "replays the steps up to this text")
    } else {
        let reason = script.failure_of_current_step();
        let reason = reason.map(|why| format!("This step needs another cluster: {}.", why.trim_end_matches('.')));
        (reason, "puts the cluster back for this text")
    };

    let mut lines = reason.map_or_default(|reason| prose::wrap_spans(&[span!(theme.warn; "▲ {reason}")], width, 2));
    prose::truncate_lines(&mut lines, ERROR_LINES_MAX, width);
    if view.medium != Medium::Terminal || view.past.is_some() {
        return lines;
    }

    let first_key = view.key_back_to_lesson(model);
    let keys = first_key.map_or_default(|key| format!("{key}, then "));
    let badge = widgets::badge(&format!("{keys}Space"), theme.badge_good);
    let can_decline = script.can_keep_cluster(model.shared.now) && !view.is_typing();
    let alternative = if can_decline { "   `I` keeps it as it is" } else { "" };
    lines.extend(badged_lines(badge, &format!(" {offer}{alternative}"), width, theme));
    lines
}

/// Why the saved file isn't the one on the screen.
pub(super) fn file_error_lines(width: usize, view: &View) -> Vec<Line<'static>> {
    let Some(error) = &view.file_error else {
        return Vec::new();
    };
    let mut lines = prose::wrap_spans(&[span!(view.theme.bad; "✖ Not reloaded: {error}")], width, 2);
    prose::truncate_lines(&mut lines, ERROR_LINES_MAX, width);
    lines
}

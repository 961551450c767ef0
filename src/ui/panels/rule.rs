//! The synchronous rule in plain words; where two primaries run, that comes first.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;
use replab_data::NodeName;
use replab_lab::LabModel;

use crate::panels::lesson::text::without_answer;
use crate::text::prose;
use crate::view::{Panel, View};
use crate::widgets;
use crate::widgets::rows::Shortfall;

pub(crate) fn render(buf: &mut Buffer, area: Rect, model: LabModel, view: &View) -> Shortfall {
    let title = model
        .group_name
        .as_ref()
        .map_or("In words".to_owned(), |group| format!("Rule of {group}"));
    let inner = widgets::draw_panel_frame(buf, area, title, view.focus == Panel::Rule, &view.theme);

    let beat = if model.heartbeat {
        "heartbeat every 100 ms"
    } else {
        "heartbeat off"
    };
    let level = format!("synchronous_commit {}", model.writer.describe_level());
    let note = if area.width >= 64 {
        format!("{beat} · {level}")
    } else {
        level
    };
    widgets::draw_top_corner_note(buf, area, Line::styled(note, view.theme.dim));

    let inner = if inner.width > 40 {
        widgets::inset_horizontally(inner, 1)
    } else {
        inner
    };
    let words = model.describe_commit_wait();
    let wrapped = prose::wrap(&without_answer(model, words), Style::new(), usize::from(inner.width));
    let hidden = wrapped.len().saturating_sub(inner.height.into());
    let shown = wrapped.into_iter().skip(view.scroll_offset(Panel::Rule).min(hidden));
    let offer = match view.focus {
        _ if !view.medium.has_keys() => "",
        Panel::Rule => "↓ shows more",
        _ => "more: Tab here, then ↓",
    };
    widgets::draw_text_or_offer(buf, inner, shown.collect(), offer);
    hidden
}

/// The server that the clients write to, if it must be named because there is another primary.
pub(crate) fn serving_primary_if_ambiguous(model: LabModel<'_>) -> Option<&NodeName> {
    if model.has_other_primary() {
        model.group.write_target_name()
    } else {
        None
    }
}

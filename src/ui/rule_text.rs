//! The synchronous rule in plain words; where two primaries run, that comes first.

use ratatui::buffer::Buffer;
use ratatui::style::Style;
use ratatui::text::Line;

use crate::model::Model;
use crate::model::lessons::script::{Script, without_outlook};
use crate::ui::place::Place;
use crate::ui::view::{Panel, View};
use crate::ui::{prose, widgets};

pub(super) fn render(buf: &mut Buffer, place: &Place, model: Model, view: &View) {
    let title = Line::from(model.called.as_ref().map_or("In words".to_owned(), |group| format!("Rule of {group}")));
    let inner = widgets::panel(buf, place.area, title, view.focus == Panel::Words, &view.theme);
    let beat = if model.heartbeat { "heartbeat every 100 ms" } else { "heartbeat off" };
    let level = format!("synchronous_commit {}", model.writer.plan.level);
    let note = if place.area.width >= 64 { format!("{beat} · {level}") } else { level };
    widgets::corner(buf, place.area, Line::styled(note, view.theme.dim));
    let inner = if inner.width > 40 { widgets::inset(inner, 1) } else { inner };
    let told = model.told_in_words();
    let asks = model.shared.script.as_ref().is_some_and(Script::asks);
    let told = if asks { without_outlook(&told) } else { told };
    let wrapped = prose::wrap(&told, Style::new(), usize::from(inner.width));
    widgets::page(buf, inner, wrapped, view.scrolled(Panel::Words));
}

//! While the lab starts: each node with its phase, and the time it takes; after a failure, why and what to do.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::model::nodes::sample::NodeState;
use crate::model::{Model, Node, Stage};
use crate::ui::view::View;
use crate::ui::widgets::{self, spinner};
use crate::ui::{figures, prose};

pub(super) fn render(buf: &mut Buffer, area: Rect, model: Model, view: &View) {
    let theme = &view.theme;
    let width = area.width.min(76);
    let failed = matches!(model.shared.stage, Stage::Failed(_));
    let mut lines = head(model, view);
    lines.extend(model.nodes.iter().map(|n| node(n, model, view)));
    lines.push(Line::default());
    if let Stage::Failed(why) = &model.shared.stage {
        lines.extend(prose::wrap(why, Style::new(), usize::from(width.saturating_sub(4))));
        lines.push(Line::default());
        for (key, what) in
            [("replab doctor", "checks engine, image, programs and paths"), ("q", "quits; nothing is left behind")]
        {
            lines.push(Line::from(vec![Span::styled(format!("{key:<16}"), theme.key), Span::styled(what, theme.dim)]));
        }
    } else {
        let what = if model.shared.phase.is_empty() { "getting ready" } else { model.shared.phase.as_str() };
        let spin = Span::styled(format!("{} ", spinner(model.shared.now)), theme.info);
        lines.push(Line::from(vec![spin, Span::raw(prose::clip(what, usize::from(width.saturating_sub(8))))]));
    }
    let height = (lines.len() as u16 + 4).min(area.height);
    let at = Rect { x: area.x + (area.width - width) / 2, y: area.y + (area.height - height) / 2, width, height };
    let title = if failed { "The lab did not start" } else { "Starting a real PostgreSQL cluster" };
    let inner = widgets::panel(buf, at, Line::styled(title, if failed { theme.bad } else { theme.title }), true, theme);
    if !failed {
        let elapsed = figures::lasted(model.shared.now.0 / 1_000);
        widgets::corner(buf, at, Line::styled(elapsed, theme.dim));
    }
    widgets::lines(buf, widgets::inset(widgets::below(inner, 1), 1), lines);
}

fn head(model: Model, view: &View) -> Vec<Line<'static>> {
    let from = if model.shared.source.is_empty() { String::new() } else { format!(" from {}", model.shared.source) };
    let groups = match model.shared.group_names.len() {
        0 => String::new(),
        count => format!(" in {}", figures::plural(count, "group")),
    };
    let what = format!(
        "{}{groups} on {}{from}",
        figures::plural(model.shared.topology.nodes.len().max(model.nodes.len()), "server"),
        if model.shared.runtime.is_empty() { "this machine" } else { &model.shared.runtime }
    );
    vec![Line::styled(what, view.theme.dim), Line::default()]
}

fn node(node: &Node, model: Model, view: &View) -> Line<'static> {
    let theme = &view.theme;
    let (glyph, word, style) = match (&node.phase, &node.state) {
        (Some(phase), _) if model.shared.stage == Stage::Starting => {
            (spinner(model.shared.now), phase.clone(), theme.info)
        }
        (Some(phase), _) => ("✖", phase.clone(), theme.bad),
        (None, _) if node.sample.is_some() => ("✔", "answers".to_owned(), theme.good),
        (None, NodeState::Running) => (spinner(model.shared.now), "starting".to_owned(), theme.info),
        _ => ("·", "waits".to_owned(), theme.dim),
    };
    let follows = node.upstream.as_ref().map_or_else(|| "primary".to_owned(), |u| format!("follows {u}"));
    Line::from(vec![
        Span::styled(format!("{glyph} "), style),
        Span::styled(format!("{:<10} ", node.name), theme.strong),
        Span::styled(format!("{follows:<16} "), theme.dim),
        Span::styled(word, style),
    ])
}

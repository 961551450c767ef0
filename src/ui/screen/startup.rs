//! While the lab starts: each node with its phase, and the time it takes; after a failure, why and what to do.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_cluster::{LabStage, Node};
use replab_data::durations::format_elapsed;
use replab_data::nodes::sample::NodeState;
use replab_lab::LabModel;

use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::View;
use crate::widgets::{self, spinner_frame};

pub(crate) fn render(buf: &mut Buffer, area: Rect, model: LabModel, view: &View) {
    let theme = &view.theme;
    let width = area.width.min(76);
    let failed = matches!(model.shared.stage, LabStage::Failed(_));
    let mut lines = vec![Line::styled(startup_headline(model), theme.dim), Line::default()];
    lines.extend(model.nodes.iter().map(|node| node_line(node, model, theme)));
    lines.push(Line::default());

    if let LabStage::Failed(why) = &model.shared.stage {
        lines.extend(prose::wrap(why, Style::new(), usize::from(width.saturating_sub(4))));
        lines.push(Line::default());
        let advice = |key, what| line![span!(theme.key; "{key:<16}"), Span::styled(what, theme.dim)];
        lines.push(advice("replab doctor", "checks engine, image, programs and paths"));
        lines.push(advice("q", "quits; nothing is left behind"));
    } else {
        let what = if model.shared.phase.is_empty() {
            "getting ready"
        } else {
            model.shared.phase.as_str()
        };
        let spin = span!(theme.info; "{} ", spinner_frame(model.shared.now));
        lines.push(line![
            spin,
            Span::raw(prose::clip(what, usize::from(width.saturating_sub(8))))
        ]);
    }

    let at = widgets::centred_area(area, (width, lines.len() as u16 + 4));
    let title = if failed {
        "The lab did not start"
    } else {
        "Starting a real PostgreSQL cluster"
    };
    let inner = widgets::draw_panel_frame(buf, at, title, true, theme);
    if !failed {
        let elapsed = format_elapsed(model.shared.now.0 / 1_000);
        widgets::draw_top_corner_note(buf, at, Line::styled(elapsed, theme.dim));
    }

    let text_area = widgets::inset_horizontally(widgets::skip_top_rows(inner, 1), 1);
    widgets::lines(buf, text_area, lines);
}

fn startup_headline(model: LabModel) -> String {
    let from = if model.shared.source.is_empty() {
        String::new()
    } else {
        format!(", from {}", model.shared.source)
    };

    let groups = match model.shared.group_names.len() {
        0 => String::new(),
        count => format!(" in {}", metrics::plural(count, "group")),
    };
    let servers = metrics::plural(model.shared.topology.nodes.len().max(model.nodes.len()), "server");
    let runtime = match model.shared.container_image() {
        Some(_) => "in containers",
        None => "on this machine",
    };
    format!("{servers}{groups} {runtime}{from}")
}

fn node_line<'a>(node: &'a Node, model: LabModel, theme: &Theme) -> Line<'a> {
    let spinner = spinner_frame(model.shared.now);
    let (glyph, word, style) = match (node.phase.as_deref(), &node.state) {
        (Some(phase), _) if model.shared.stage == LabStage::Starting => (spinner, phase, theme.info),
        (Some(phase), _) => ("✖", phase, theme.bad),
        (None, _) if node.sample.is_some() => ("✔", "ready", theme.good),
        (None, NodeState::Running) => (spinner, "starting", theme.info),
        _ => ("·", "waiting", theme.dim),
    };

    let follows = node
        .upstream
        .as_ref()
        .map_or_else(|| "primary".to_owned(), |u| format!("follows {u}"));
    line![
        span!(style; "{glyph} "),
        span!(theme.strong; "{:<10} ", node.name),
        span!(theme.dim; "{follows:<16} "),
        Span::styled(word, style),
    ]
}

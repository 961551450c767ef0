//! The preview of the selected entry on a wide start screen.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::Line;
use replab_data::nodes::topology::{NodePlan, Topology};
use replab_data::text::{capitalize, joined};

use super::{MenuEntry, MenuTarget, Page, StartMenu, list};
use crate::text::prose;
use crate::theme::Theme;
use crate::widgets;

/// Columns that the frame and its padding take.
const FRAME_WIDTH: u16 = 4;

pub(super) fn draw(buf: &mut Buffer, area: Rect, menu: &StartMenu, theme: &Theme) {
    let Some(selected) = menu.selected_entry() else { return };
    // "Continue the course" previews the lesson that it opens.
    let lesson = menu.lessons.iter().find(|lesson| lesson.target == selected.target);
    let entry = lesson.unwrap_or(selected);

    let width = usize::from(area.width - FRAME_WIDTH);
    let mut lines = prose::wrap(&entry.title, theme.primary, width);
    lines.extend(prose::wrap(&entry.summary, Style::new(), width));

    let mut add_section = |heading: &'static str, body: Vec<Line<'static>>| {
        lines.extend([Line::default(), Line::styled(heading, theme.title)]);
        lines.extend(body);
    };
    if lesson.is_some() {
        add_section("Your result", prose::wrap(&describe_result(entry), Style::new(), width));
    }
    if let Some(cluster) = &entry.cluster {
        add_section("The cluster at the start", cluster_lines(cluster, theme));
    }
    if let MenuTarget::Page(page) = entry.target {
        add_section("Choose from", contents_of(page, menu, width));
    }
    if let Some(command) = &entry.command {
        add_section("On the command line", prose::wrap(command, theme.code, width));
    }

    let frame = widgets::top_rows(area, lines.len() as u16 + 2);
    let inner = widgets::draw_panel_frame(buf, frame, "Preview", false, theme);
    widgets::lines(buf, widgets::inset_horizontally(inner, 1), lines);
}

fn describe_result(lesson: &MenuEntry) -> String {
    let mut text = match &lesson.result {
        Some(result) => format!("{}.", capitalize(result)),
        None if lesson.is_started => "You have started this lesson, but not finished it.".to_owned(),
        None => "You haven't played this lesson yet.".to_owned(),
    };
    if let Some((points, max_points)) = lesson.points {
        text += &format!(" Points: {points} of {max_points}.");
    }
    text
}

fn contents_of(page: Page, menu: &StartMenu, width: usize) -> Vec<Line<'static>> {
    let name_of = |entry: &MenuEntry| match page {
        Page::Lessons | Page::Recordings => list::group_heading(menu, &entry.group),
        Page::Home | Page::Sandboxes | Page::Drills => entry.title.clone(),
    };
    let mut names: Vec<String> = menu.entries_of(page).into_iter().map(name_of).collect();
    names.dedup();

    let item = |name| prose::clipped_line(&format!("· {name}"), Style::new(), width);
    names.into_iter().map(item).collect()
}

/// Each primary with the tree of its standbys, and then what connects or manages them.
fn cluster_lines(cluster: &Topology, theme: &Theme) -> Vec<Line<'static>> {
    let mut lines = Vec::new();
    for primary in cluster.nodes.iter().filter(|node| node.upstream.is_none()) {
        lines.push(node_line(primary, "", theme));
        lines.extend(standby_lines(cluster, primary, "", theme));
    }

    for group in cluster.groups().into_iter().flatten() {
        let outgoing = cluster.subscriptions.iter().filter(|link| link.from == group);
        let subscribers = joined(outgoing.map(|link| &link.to), ", ");
        if !subscribers.is_empty() {
            lines.push(span!("{group} → {subscribers}") + span!(theme.dim; "  logical replication"));
        }
    }
    if cluster.patroni.is_some() {
        lines.push(Line::styled("managed by Patroni and etcd", theme.dim));
    }
    if !cluster.archive.is_off() {
        lines.push(Line::styled("with a WAL archive", theme.dim));
    }
    lines
}

fn standby_lines(cluster: &Topology, upstream: &NodePlan, indent: &str, theme: &Theme) -> Vec<Line<'static>> {
    let follows = |node: &&NodePlan| node.upstream.as_ref() == Some(&upstream.name);
    let mut standbys = cluster.nodes.iter().filter(follows).peekable();

    let mut lines = Vec::new();
    while let Some(standby) = standbys.next() {
        let is_last = standbys.peek().is_none();
        let (branch, trunk) = if is_last {
            ("└─▶ ", "    ")
        } else {
            ("├─▶ ", "│   ")
        };
        lines.push(node_line(standby, &format!("{indent}{branch}"), theme));
        lines.extend(standby_lines(cluster, standby, &format!("{indent}{trunk}"), theme));
    }
    lines
}

fn node_line(node: &NodePlan, prefix: &str, theme: &Theme) -> Line<'static> {
    let (role, style) = match node.upstream {
        Some(_) => ("standby", theme.standby),
        None => ("primary", theme.primary),
    };
    let mut line = line![span!(theme.dim; "{prefix}"), span!(style; "{} {role}", node.name)];
    if let Some(region) = &node.region {
        line.push_span(span!(theme.dim; " in {region}"));
    }
    line
}

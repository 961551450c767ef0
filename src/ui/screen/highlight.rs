//! What the lesson's text points at: framed in double lines and labelled, so that it shows without colour too. A label
//! hides nothing.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;
use replab_lab::Lab;
use replab_lesson::script::{HighlightTarget, Script};

use crate::panels::topology;
use crate::screen::layout::ScreenLayout;
use crate::text::prose;
use crate::view::{Medium, Panel, View};
use crate::widgets;

/// Characters of a frame, and the double line that replaces each of them.
const DOUBLE: [(&str, &str); 8] = [
    ("─━═", "═"),
    ("│┃║", "║"),
    ("╭┏╔", "╔"),
    ("╮┓╗", "╗"),
    ("╰┗╚", "╚"),
    ("╯┛╝", "╝"),
    ("├", "╠"),
    ("┤", "╣"),
];

/// The areas on the screen that the text points at, and the targets that have none.
pub(crate) fn highlighted_areas(screen: &ScreenLayout, lab: &Lab, view: &View) -> (Vec<Rect>, Vec<HighlightTarget>) {
    let cluster = screen.pane(Panel::Cluster).map(|pane| pane.area);
    let targets = lab.script().map_or(&[][..], Script::highlights);
    let area = |target: &HighlightTarget| match target {
        HighlightTarget::Node(name) => {
            cluster.and_then(|area| topology::node_area(area, lab, view, lab.groups[0].resolve_name(name)))
        }
        HighlightTarget::Part(_) => screen.pane(Panel::for_highlight(target)?).map(|pane| pane.area),
    };

    let mut areas = Vec::new();
    let mut unplaced = Vec::new();
    for target in targets {
        match area(target) {
            Some(area) => areas.push(area),
            None => unplaced.push(target.clone()),
        }
    }
    (areas, unplaced)
}

pub(crate) fn draw_highlights(buf: &mut Buffer, areas: &[Rect], screen: &ScreenLayout, view: &View) {
    let style = view.theme.highlight;
    let has_labels = view.medium != Medium::Slide;
    let cluster = screen.pane(Panel::Cluster).map(|pane| pane.area);
    let lesson = screen.pane(Panel::Lesson).map_or_default(|pane| pane.area);
    for area in areas {
        let area = area.intersection(buf.area);
        // The servers' rows have no common frame that could be marked.
        if area.is_empty() || Some(area) == cluster {
            continue;
        }

        // A server without a box has no frame.
        if area.height > 2 {
            mark_frame(buf, area, lesson, style);
            if has_labels {
                label_frame(buf, area, style);
            }
        } else if !has_labels || !label_row(buf, area, style) {
            // The first column is for marks.
            buf[(area.x, area.y)].set_symbol("▶").set_style(style);
        }
    }
}

/// The title of the `lesson`'s panel may cover the frame's lower line.
fn mark_frame(buf: &mut Buffer, area: Rect, lesson: Rect, style: Style) {
    let inside = widgets::inside_border(area);
    for at in area
        .positions()
        .filter(|at| !inside.contains(*at) && !lesson.contains(*at))
    {
        let cell = &mut buf[at];
        if let Some((_, line)) = DOUBLE.iter().find(|(lines, _)| lines.contains(cell.symbol())) {
            cell.set_symbol(line).set_style(style);
        }
    }
}

fn label_frame(buf: &mut Buffer, area: Rect, style: Style) {
    let inside = widgets::inside_border(area);
    let below = area.bottom() - 1;
    let above = area.y;
    let labels = [
        (below, " ▲ look here "),
        (above, " ▼ look here "),
        (below, " ▲ here "),
        (above, " ▼ here "),
    ];
    let found = labels
        .into_iter()
        .find_map(|(y, text)| Some((label_position(buf, inside, y, text, "═")?, text)));
    if let Some((at, text)) = found {
        widgets::line(buf, at, Line::styled(text, style.reversed()));
    }
}

/// Returns whether there was room for the label.
fn label_row(buf: &mut Buffer, area: Rect, style: Style) -> bool {
    let text = " ◀ here ";
    let position = area
        .rows()
        .rev()
        .find_map(|row| label_position(buf, area, row.y, text, " "));
    if let Some(at) = position {
        widgets::line(buf, at, Line::styled(text, style));
    }
    position.is_some()
}

/// The last position in a row, within the columns of `area`, where a text covers only cells with this symbol.
fn label_position(buf: &Buffer, area: Rect, y: u16, text: &str, symbol: &str) -> Option<Rect> {
    let width = prose::width(text) as u16;
    let mut candidates = (area.x..=area.right().checked_sub(width)?)
        .rev()
        .map(|x| Rect::new(x, y, width, 1));
    candidates.find(|rect| rect.positions().all(|at| buf[at].symbol() == symbol))
}

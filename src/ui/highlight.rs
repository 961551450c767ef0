//! What the lesson's text points at: framed in double lines and labelled, so that it shows without colour too. A label hides nothing.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::{Modifier, Style};
use ratatui::text::Line;

use crate::model::Lab;
use crate::model::lessons::script::{Script, Spot};
use crate::ui::layout::Screen;
use crate::ui::view::{Panel, View};
use crate::ui::{prose, topology, widgets};

const DOUBLE: [(&str, &str); 8] =
    [("─━═", "═"), ("│┃║", "║"), ("╭┏╔", "╔"), ("╮┓╗", "╗"), ("╰┗╚", "╚"), ("╯┛╝", "╝"), ("├", "╠"), ("┤", "╣")];

/// Where that is on the screen.
pub(super) fn areas(screen: &Screen, lab: &Lab, view: &View) -> Vec<Rect> {
    let cluster = screen.place(Panel::Cluster).map(|place| place.area);
    let spots = lab.shared.script.as_ref().map_or(&[][..], Script::looks_at);
    let area = |spot: &Spot| match spot {
        Spot::Node(name) => cluster.and_then(|area| topology::area_of(area, lab, view, name)),
        Spot::Part(part) => screen.place((*part).into()).map(|place| place.area),
    };
    spots.iter().filter_map(area).collect()
}

pub(super) fn mark(buf: &mut Buffer, areas: &[Rect], view: &View) {
    let style = view.theme.key.add_modifier(Modifier::BOLD);
    let screen = buf.area;
    for area in areas.iter().map(|area| area.intersection(screen)).filter(|area| !area.is_empty()) {
        // A node in the list has no frame.
        if area.height > 2 { frame(buf, area, style) } else { row(buf, area, style) }
    }
}

fn frame(buf: &mut Buffer, area: Rect, style: Style) {
    let inside = Rect { x: area.x + 1, y: area.y + 1, width: area.width.saturating_sub(2), height: area.height - 2 };
    for at in area.positions().filter(|at| !inside.contains(*at)) {
        let cell = &mut buf[at];
        if let Some((_, line)) = DOUBLE.iter().find(|(lines, _)| lines.contains(cell.symbol())) {
            cell.set_symbol(line).set_style(style);
        }
    }
    let (below, above) = (area.bottom() - 1, area.y);
    let labels = [(below, " ▲ look here "), (above, " ▼ look here "), (below, " ▲ here "), (above, " ▼ here ")];
    for (y, text) in labels {
        if let Some(x) = free(buf, inside.x..inside.right(), y, text, "═") {
            return widgets::lines(
                buf,
                Rect { x, y, width: prose::width(text) as u16, height: 1 },
                [Line::styled(text, style)],
            );
        }
    }
}

fn row(buf: &mut Buffer, area: Rect, style: Style) {
    let text = " ◀ here ";
    let place =
        (area.top()..area.bottom()).rev().find_map(|y| Some((free(buf, area.x..area.right(), y, text, " ")?, y)));
    if let Some((x, y)) = place {
        widgets::lines(buf, Rect { x, y, width: prose::width(text) as u16, height: 1 }, [Line::styled(text, style)]);
    } else {
        // The first column is for marks.
        buf[(area.x, area.y)].set_symbol("▶").set_style(style);
    }
}

/// The last column from which on a text covers only such cells.
fn free(buf: &Buffer, columns: std::ops::Range<u16>, y: u16, text: &str, symbol: &str) -> Option<u16> {
    let width = prose::width(text) as u16;
    let last = columns.end.checked_sub(width)?;
    (columns.start..=last).rev().find(|x| (*x..x + width).all(|x| buf[(x, y)].symbol() == symbol))
}

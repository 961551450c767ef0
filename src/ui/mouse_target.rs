//! What is under the mouse, found through the same layout that is drawn.

use ratatui::layout::{Position, Rect};

use crate::model::{Lab, Model, NodeName};
use crate::ui::layout;
use crate::ui::place::Place;
use crate::ui::topology;
use crate::ui::view::{Panel, View};

/// What is under a click.
pub(crate) struct Hit {
    /// The panel, or the tab of one.
    pub panel: Panel,
    /// In the cluster: the number of the group, and the node.
    pub node: Option<(usize, NodeName)>,
    /// In the journal: the number of the entry.
    pub entry: Option<usize>,
}

/// What is at this column and row.
pub(crate) fn at(lab: &Lab, view: &View, x: u16, y: u16) -> Option<Hit> {
    let model = lab.nth(view.group);
    let area = Rect::new(0, 0, view.size.0, view.size.1);
    let screen = layout::screen(area, model, view);
    let place = screen.places.iter().find(|p| p.area.contains(Position { x, y }))?;
    let panel = if !place.deck.is_empty() && y + 1 == place.area.bottom() { tab_at(place, x) } else { place.panel };
    let inside = panel == place.panel;
    Some(Hit {
        panel,
        node: (inside && panel == Panel::Cluster).then(|| topology::node_at(place.area, lab, view, x, y)).flatten(),
        entry: (inside && panel == Panel::Journal).then(|| entry_at(place.area, model, view, y)).flatten(),
    })
}

fn tab_at(place: &Place, x: u16) -> Panel {
    let tabs = crate::ui::tab_titles(place);
    let mut at = place.area.x + 2;
    for (panel, title) in tabs {
        let width = title.len() as u16 + 2;
        if (at..at + width).contains(&x) {
            return panel;
        }
        at += width + 1;
    }
    place.panel
}

fn entry_at(area: Rect, model: Model, view: &View, y: u16) -> Option<usize> {
    let inner = Rect { width: area.width.saturating_sub(2), height: area.height.saturating_sub(2), ..area };
    let row = usize::from(y.checked_sub(area.y + 1)?);
    let shown = crate::ui::journal::shown(inner, model, view);
    let mut lines = shown.into_iter().flat_map(|(n, _, text)| std::iter::repeat_n(n, text.len()));
    lines.nth(row)
}

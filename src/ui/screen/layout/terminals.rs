//! How two terminals share the console.

use ratatui::layout::Rect;

use crate::panels::terminal::Terminal;
use crate::screen::layout::{split_columns, split_rows};
use crate::view::View;

/// The columns of a terminal that is beside another, and the rows of one that is above another, with its title.
pub(crate) const COMFORTABLE: (u16, u16) = (59, 12);
const LEAST: (u16, u16) = (38, 4);

/// The area of each terminal that fits, with its title. Between two that are side by side, one column is left free.
pub(crate) fn divide(area: Rect, view: &View) -> Vec<(&Terminal, Rect)> {
    let shown: Vec<&Terminal> = view.shown_terminals().collect();
    if let [first, second] = shown[..] {
        for (columns, rows) in [COMFORTABLE, LEAST] {
            if area.width > 2 * columns {
                let (left, rest) = split_columns(area, area.width / 2);
                let (_, right) = split_columns(rest, 1);
                return vec![(first, left), (second, right)];
            }
            if area.height >= 2 * rows {
                let (upper, lower) = split_rows(area, area.height / 2);
                return vec![(first, upper), (second, lower)];
            }
        }
    }
    Vec::from_iter(view.current_terminal().map(|terminal| (terminal, area)))
}

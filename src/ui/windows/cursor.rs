//! Cursor movement in windows: scrolling, switching nodes, and cycling through choices.

use crate::keys::Key;
use crate::model::{Model, NodeName};

/// Scrolls a text that begins at the top of its window; `first` is the first line shown.
pub(super) fn scroll_from_top(first_line: &mut usize, key: Key) {
    let to = match key {
        Key::Up => first_line.saturating_sub(1),
        Key::Down => *first_line + 1,
        Key::PageUp => first_line.saturating_sub(10),
        Key::PageDown => *first_line + 10,
        Key::Home => 0,
        _ => *first_line,
    };
    *first_line = to.min(5_000);
}

/// Scrolls a list that ends at the bottom of its window; `up` lines below it are hidden. Returns false for a key that does something else.
pub(super) fn try_scroll_from_bottom(lines_below: &mut usize, key: Key) -> bool {
    let turned = match key {
        Key::Up => Key::Down,
        Key::Down => Key::Up,
        Key::PageUp => Key::PageDown,
        Key::PageDown => Key::PageUp,
        Key::End => Key::Home,
        _ => return false,
    };
    scroll_from_top(lines_below, turned);
    true
}

/// The choice so many after this one, or before it; at the ends it stays.
pub(in crate::ui) fn clamped_index(now: usize, by: isize, len: usize) -> usize {
    now.saturating_add_signed(by).min(len.saturating_sub(1))
}

/// Moves the cursor in a list of `len` lines, if the key is one that does.
pub(super) fn move_list_cursor(line: &mut usize, key: Key, len: usize) {
    match key {
        Key::Up => *line = line.saturating_sub(1),
        Key::Down | Key::Tab => *line = clamped_index(*line, 1, len),
        _ => {}
    }
}

/// The choice after this one, or the one before it if `by` is -1; after the last comes the first.
pub(in crate::ui) fn wrapped_index(now: usize, by: isize, len: usize) -> usize {
    (now as isize + by).rem_euclid(len.max(1) as isize) as usize
}

/// The node after this one, or the one before it.
pub(super) fn node_at_offset(model: Model, node: &NodeName, offset: isize) -> NodeName {
    let now = model.nodes.iter().position(|n| n.name == *node).unwrap_or(0);
    let next = model.nodes.get(wrapped_index(now, offset, model.nodes.len()));
    next.map_or_else(|| node.clone(), |n| n.name.clone())
}

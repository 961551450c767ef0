//! Cursor movement in windows: scrolling, switching nodes, and cycling through choices.

use replab_data::NodeName;
use replab_lab::LabModel;

use crate::input::keys::Key;

/// Scrolls a text that begins at the top of its window; `first_line` is the first line shown.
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

/// Scrolls a list that ends at the bottom of its window; `lines_below` lines are hidden below it. Returns false for a
/// key that does something else.
pub(super) fn try_scroll_from_bottom(lines_below: &mut usize, key: Key) -> bool {
    let opposite = match key {
        Key::Up => Key::Down,
        Key::Down => Key::Up,
        Key::PageUp => Key::PageDown,
        Key::PageDown => Key::PageUp,
        Key::End => Key::Home,
        _ => return false,
    };
    scroll_from_top(lines_below, opposite);
    true
}

/// The index `by` positions after `current`, or before it if `by` is negative. It stops at the ends of the list.
pub(crate) fn clamped_index(current: usize, by: isize, len: usize) -> usize {
    current.saturating_add_signed(by).min(len.saturating_sub(1))
}

/// Moves the cursor in a list of `len` lines, if the key is one that does.
pub(super) fn move_list_cursor(line: &mut usize, key: Key, len: usize) {
    match key {
        Key::Up => *line = line.saturating_sub(1),
        Key::Down | Key::Tab => *line = clamped_index(*line, 1, len),
        _ => {}
    }
}

/// The index `by` positions after `current`, or before it if `by` is negative. After the last comes the first.
pub(crate) fn wrapped_index(current: usize, by: isize, len: usize) -> usize {
    (current as isize + by).rem_euclid(len.max(1) as isize) as usize
}

/// The node `offset` positions after this one in its group. After the last comes the first.
pub(super) fn node_at_offset(model: LabModel, node: &NodeName, offset: isize) -> NodeName {
    let current = model.nodes.iter().position(|n| n.name == *node).unwrap_or(0);
    let next = model.nodes.get(wrapped_index(current, offset, model.nodes.len()));
    next.map_or_else(|| node.clone(), |n| n.name.clone())
}

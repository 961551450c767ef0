//! Cursor movement in windows: scrolling, switching nodes, and cycling through choices.

use crate::keys::Key;
use crate::model::{Model, NodeName};

/// Scrolls a text that begins at the top of its window; `first` is the first line shown.
pub(super) fn scroll(first: &mut usize, key: Key) {
    let to = match key {
        Key::Up => first.saturating_sub(1),
        Key::Down => *first + 1,
        Key::PageUp => first.saturating_sub(10),
        Key::PageDown => *first + 10,
        Key::Home => 0,
        _ => *first,
    };
    *first = to.min(5_000);
}

/// Scrolls a list that ends at the bottom of its window; `up` lines below it are hidden. Returns false for a key that does something else.
pub(super) fn scroll_up(up: &mut usize, key: Key) -> bool {
    let turned = match key {
        Key::Up => Key::Down,
        Key::Down => Key::Up,
        Key::PageUp => Key::PageDown,
        Key::PageDown => Key::PageUp,
        Key::End => Key::Home,
        _ => return false,
    };
    scroll(up, turned);
    true
}

/// The choice so many after this one, or before it; at the ends it stays.
pub(in crate::ui) fn clamped_index(now: usize, by: isize, len: usize) -> usize {
    now.saturating_add_signed(by).min(len.saturating_sub(1))
}

/// Moves the cursor in a list of `len` lines, if the key is one that does.
pub(super) fn choose(line: &mut usize, key: Key, len: usize) {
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
pub(super) fn next_node(model: Model, node: &NodeName, by: isize) -> NodeName {
    let now = model.nodes.iter().position(|n| n.name == *node).unwrap_or(0);
    let next = model.nodes.get(wrapped_index(now, by, model.nodes.len()));
    next.map_or_else(|| node.clone(), |n| n.name.clone())
}

//! Makes one diagram of those of all groups, and of the lanes that only a sandbox has.

use replab_cluster::incident::diagram::{Bar, Diagram, LaneRow};
use replab_cluster::incident::lanes::{LaneOwner, LaneState};

/// Adds another group's diagram on the same axis.
pub(super) fn add_diagram<'a>(diagram: &mut Diagram<'a>, other: Diagram<'a>) {
    diagram.brackets.extend(other.brackets);
    diagram.brackets.sort_by_key(|bracket| bracket.kind);
    for row in other.rows {
        add_row(diagram, row);
    }
}

/// Adds a row, after the last node's if it is a node's. If its owner has a row already, each column shows the worse of
/// the two states.
pub(super) fn add_row<'a>(diagram: &mut Diagram<'a>, row: LaneRow<'a>) {
    let is_node = |row: &LaneRow| matches!(row.owner, LaneOwner::Node(_));
    let is_shared = |known: &&mut LaneRow| known.owner == row.owner && *row.owner != LaneOwner::Archive;
    if let Some(known) = diagram.rows.iter_mut().find(is_shared) {
        known.bars = worse_in_each_column(&known.bars, &row.bars);
    } else if is_node(&row) {
        let nodes = diagram.rows.iter().take_while(|row| is_node(row)).count();
        diagram.rows.insert(nodes, row);
    } else {
        diagram.rows.push(row);
    }
}

fn severity(state: LaneState) -> u8 {
    if matches!(state, LaneState::Lost | LaneState::OneSided) {
        4
    } else if !state.is_healthy() {
        3
    } else if state == LaneState::FewStaleReads {
        2
    } else {
        u8::from(state != LaneState::Paused)
    }
}

fn worse_in_each_column(ours: &[Bar], theirs: &[Bar]) -> Vec<Bar> {
    let end = ours.iter().chain(theirs).map(|bar| bar.columns.end).max().unwrap_or(0);
    let mut merged: Vec<Bar> = Vec::new();
    let mut previous: Option<&Bar> = None;
    for column in 0..end {
        // Of two equally bad states, the last one wins.
        let candidates = theirs.iter().chain(ours).filter(|bar| bar.columns.contains(&column));
        let worse = candidates.max_by_key(|bar| severity(bar.span.state));
        let Some(bar) = worse else {
            previous = None;
            continue;
        };

        let continues = previous.is_some_and(|previous| is_same_stretch(previous, bar));
        match merged.last_mut() {
            Some(last) if continues => last.columns.end = column + 1,
            _ => merged.push(piece_of(bar, column)),
        }
        previous = Some(bar);
    }
    merged
}

/// Acknowledged writes are one stretch, whichever servers have acknowledged them.
fn is_same_stretch(a: &Bar, b: &Bar) -> bool {
    a == b || (a.span.state == LaneState::Acknowledged && b.span.state == LaneState::Acknowledged)
}

/// One column of a bar, as the start of a new one.
fn piece_of(bar: &Bar, column: usize) -> Bar {
    let mut piece = Bar {
        columns: column..column + 1,
        is_clipped: bar.is_clipped || column > bar.columns.start,
        ..bar.clone()
    };
    if piece.span.state == LaneState::Acknowledged {
        piece.span.peer = None;
    }
    piece
}

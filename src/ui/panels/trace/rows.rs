//! The rows of a sequence diagram. Where not all messages fit, those stay that decide the commit.

use std::cmp::Reverse;

use replab_model::NodeName;
use replab_model::cluster::work::trace::{CommitTrace, TraceEvent, TraceMessage, TraceOutcome};

use crate::panels::trace::lanes::Lanes;

/// A pause of this many microseconds gets a row, if it is also a quarter of the whole trace.
const MIN_GAP_US: u64 = 40_000;

/// One line of the diagram.
#[derive(Clone, Copy)]
pub(super) enum Row<'a> {
    Arrow(&'a TraceEvent),
    /// Nothing passed for this many microseconds.
    Gap(u64),
    /// The commit lacks the reply of this standby.
    Missing(&'a NodeName),
    /// The client has no answer.
    Open,
}

/// How much a row matters, the most first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Importance {
    /// The client's messages, and the current arrow.
    Always,
    /// The WAL and the one reply that matters, of the standby with this rank.
    Essential(usize),
    /// A pause of this length.
    Pause(Reverse<u64>),
    /// Another reply of the standby with this rank.
    Detail(usize, Reverse<TraceMessage>),
}

/// All rows that have lanes, in order.
fn all_rows<'a>(trace: &'a CommitTrace, lanes: &Lanes, selected: Option<&TraceEvent>) -> Vec<(Importance, Row<'a>)> {
    // If no reply is required and no link is slow, the diagram is about the stages of one standby.
    let shows_stages = trace.required_stage().is_none() && !trace.events.iter().any(TraceEvent::is_slow);
    let mut ranked = lanes.ranked.clone();
    if shows_stages {
        // The standby with the most messages comes first: others may have reported two stages in one reply.
        let message_count = |node: &NodeName| {
            trace
                .events
                .iter()
                .filter(|event| event.standby() == Some(node))
                .count()
        };
        ranked.sort_by_key(|node| Reverse(message_count(node)));
    }

    let rank = |node: &NodeName| ranked.iter().position(|ranked| *ranked == node);
    let key_reply = |node: &NodeName| {
        let required = trace.required_stage().and_then(|stage| trace.first_reply(node, stage));
        required.or_else(|| trace.events.iter().rfind(|event| event.standby() == Some(node)))
    };
    let importance_of = |event: &TraceEvent| {
        if selected == Some(event) {
            return Importance::Always;
        }
        let Some(node) = event.standby() else {
            return Importance::Always;
        };
        let Some(rank) = rank(node) else {
            return Importance::Always;
        };

        let is_key_message = event.message == TraceMessage::Wal || key_reply(node) == Some(event);
        if is_key_message || (shows_stages && rank == 0) {
            Importance::Essential(rank)
        } else {
            Importance::Detail(rank, Reverse(event.message))
        }
    };

    let span = trace.events.last().map_or(0, TraceEvent::at_us);
    let mut rows = Vec::new();
    let mut previous_us = 0;
    for event in &trace.events {
        let has_lanes = lanes.x_of(event.from.node()).is_some() && lanes.x_of(event.to.node()).is_some();
        if !has_lanes {
            continue;
        }

        let gap = event.at_us().saturating_sub(previous_us);
        if gap >= MIN_GAP_US.max(span / 4) {
            rows.push((Importance::Pause(Reverse(gap)), Row::Gap(gap)));
        }
        rows.push((importance_of(event), Row::Arrow(event)));
        previous_us = event.at_us();
    }

    if trace.answer().is_none() && trace.outcome != TraceOutcome::Acknowledged {
        let missing = trace.missing_replies().map(|(_, names)| names).unwrap_or_default();
        for node in missing {
            if let Some(rank) = rank(node) {
                rows.push((Importance::Essential(rank), Row::Missing(node)));
            }
        }
        rows.push((Importance::Always, Row::Open));
    }
    rows
}

/// How many rows are essential, including one for the client's wait. With `with_details`, how many rows there are in
/// all.
pub(super) fn count(trace: &CommitTrace, lanes: &Lanes, with_details: bool) -> usize {
    let rows = all_rows(trace, lanes, None);
    if with_details {
        return rows.len();
    }

    let essential = rows
        .iter()
        .filter(|(importance, _)| *importance < Importance::Pause(Reverse(u64::MAX)))
        .count();
    let has_waited = trace
        .releasing_reply()
        .is_some_and(|reply| reply.arrived_us >= MIN_GAP_US);
    let has_gap = rows.iter().any(|(_, row)| matches!(row, Row::Gap(_)));
    if has_waited && has_gap {
        essential + 1
    } else {
        essential
    }
}

/// The `height` most important rows, in order.
pub(super) fn select<'a>(
    trace: &'a CommitTrace,
    lanes: &Lanes,
    selected: Option<&TraceEvent>,
    height: usize,
) -> Vec<Row<'a>> {
    let mut rows: Vec<_> = all_rows(trace, lanes, selected).into_iter().enumerate().collect();
    rows.sort_by_key(|(_, (importance, _))| *importance);
    rows.truncate(height);
    rows.sort_by_key(|(at, _)| *at);

    // A pause is the time between the arrows that remain.
    let mut shown = Vec::new();
    let mut previous_us = 0;
    let mut has_pause = false;
    for (_, (_, row)) in rows {
        match row {
            Row::Gap(_) => has_pause = true,
            Row::Arrow(event) => {
                if has_pause {
                    shown.push(Row::Gap(event.at_us().saturating_sub(previous_us)));
                    has_pause = false;
                }
                shown.push(row);
                previous_us = event.at_us();
            }
            Row::Missing(_) | Row::Open => shown.push(row),
        }
    }
    shown
}

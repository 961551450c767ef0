//! The rows of a sequence diagram. Where not all messages fit, those stay that decide the commit.

use std::cmp::Reverse;

use replab_data::NodeName;
use replab_data::work::trace::{CommitTrace, TraceEvent, TraceMessage, TraceOutcome};

use crate::panels::lesson::mentions::Mentions;
use crate::panels::trace::lanes::{Lanes, decides_commit};
use crate::widgets::rows::{Importance, Mark, Shortfall, fit};

/// A pause of this many microseconds gets a row, if it is also a quarter of the whole trace.
const MIN_GAP_US: u64 = 40_000;
/// Pauses rank below all key messages, the longest first.
const PAUSE_RANK: usize = usize::MAX;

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

/// All rows that have lanes, in order. A standby's *key messages* are its WAL and the one reply that matters. They are
/// essential if the commit depends on that standby, or the lesson mentions it.
pub(super) fn ranked<'a>(
    trace: &'a CommitTrace,
    lanes: &Lanes,
    selected: Option<&TraceEvent>,
    mentions: &Mentions,
) -> Vec<(Importance, Row<'a>)> {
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
            return Importance::Heading;
        }
        let Some(node) = event.standby() else {
            return Importance::Heading;
        };
        let Some(rank) = rank(node) else {
            return Importance::Heading;
        };

        let is_key_message = event.message == TraceMessage::Wal || key_reply(node) == Some(event);
        if is_key_message || (shows_stages && rank == 0) {
            let is_essential = rank == 0 || decides_commit(trace, node) || mentions.contains(node.as_str());
            return if is_essential {
                Importance::Essential(rank)
            } else {
                Importance::Ordinary(rank)
            };
        }

        // A standby's later replies say more than its earlier ones.
        let later_stages = [TraceMessage::Flushed, TraceMessage::Replayed]
            .into_iter()
            .filter(|stage| *stage > event.message);
        Importance::Detail(3 * rank + later_stages.count())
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
            rows.push((Importance::Ordinary(PAUSE_RANK - gap as usize / 1_000), Row::Gap(gap)));
        }
        rows.push((importance_of(event), Row::Arrow(event)));
        previous_us = event.at_us();
    }

    if trace.answer().is_none() && trace.outcome != TraceOutcome::Acknowledged {
        let missing = trace.missing_replies().map_or_default(|(_, names)| names);
        for node in missing {
            if let Some(rank) = rank(node) {
                rows.push((Importance::Essential(rank), Row::Missing(node)));
            }
        }
        rows.push((Importance::Heading, Row::Open));
    }
    rows
}

/// How many rows the key messages take, including one for the client's wait. With `with_details`, how many rows there are in
/// all.
pub(super) fn count(trace: &CommitTrace, rows: &[(Importance, Row)], with_details: bool) -> usize {
    if with_details {
        return rows.len();
    }

    let essential = rows
        .iter()
        .filter(|(importance, row)| !matches!((importance, row), (Importance::Detail(_), _) | (_, Row::Gap(_))))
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
pub(super) fn select(ranked: Vec<(Importance, Row<'_>)>, height: usize) -> (Vec<Row<'_>>, Shortfall) {
    let fitted = fit(ranked, height, 0, Mark::Elsewhere);

    // A pause is the time between the arrows that remain.
    let mut shown = Vec::new();
    let mut previous_us = 0;
    let mut has_pause = false;
    for row in fitted.shown {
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
    (shown, fitted.shortfall)
}

//! The rows of a sequence diagram. Where not all messages fit, those stay that decide the commit.

use std::cmp::Reverse;

use crate::model::NodeName;
use crate::model::work::trace::{CommitTrace, TraceEvent, TraceMessage, TraceOutcome};
use crate::ui::trace::lanes::Lanes;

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
    // Where no reply is required and no link is slow, the stages of one standby are the story.
    let shows_stages = trace.required_stage().is_none() && !trace.events.iter().any(TraceEvent::is_slow);
    let mut ranked = lanes.ranked.clone();
    if shows_stages {
        // A standby may report two stages in one reply.
        ranked.sort_by_key(|node| {
            Reverse(
                trace
                    .events
                    .iter()
                    .filter(|event| event.standby() == Some(node))
                    .count(),
            )
        });
    }
    let rank = |node: &NodeName| ranked.iter().position(|ranked| *ranked == node);
    let key_reply = |node: &NodeName| {
        let required = trace.required_stage().and_then(|stage| trace.first_reply(node, stage));
        required.or_else(|| trace.events.iter().rfind(|event| event.standby() == Some(node)))
    };
    let span = trace.events.last().map_or(0, TraceEvent::at_us);
    let (mut rows, mut previous_us) = (Vec::new(), 0);
    for event in trace
        .events
        .iter()
        .filter(|e| lanes.x_of(e.from.node()).and(lanes.x_of(e.to.node())).is_some())
    {
        let gap = event
            .at_us()
            .saturating_sub(std::mem::replace(&mut previous_us, event.at_us()));
        if gap >= MIN_GAP_US.max(span / 4) {
            rows.push((Importance::Pause(Reverse(gap)), Row::Gap(gap)));
        }
        let importance = match event
            .standby()
            .filter(|_| selected != Some(event))
            .and_then(|n| Some((n, rank(n)?)))
        {
            None => Importance::Always,
            Some((node, rank)) if event.message == TraceMessage::Wal || key_reply(node) == Some(event) => {
                Importance::Essential(rank)
            }
            Some((_, 0)) if shows_stages => Importance::Essential(0),
            Some((_, rank)) => Importance::Detail(rank, Reverse(event.message)),
        };
        rows.push((importance, Row::Arrow(event)));
    }
    if trace.answer().is_none() && trace.outcome != TraceOutcome::Acknowledged {
        for node in trace.missing_replies().into_iter().flat_map(|(_, names)| names) {
            rows.extend(rank(node).map(|rank| (Importance::Essential(rank), Row::Missing(node))));
        }
        rows.push((Importance::Always, Row::Open));
    }
    rows
}

/// How many rows tell the story, including one for the client's wait; or how many there are, `with_details`.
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
    essential + usize::from(has_waited && rows.iter().any(|(_, row)| matches!(row, Row::Gap(_))))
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
    let (mut shown, mut previous_us, mut has_pause) = (Vec::new(), 0, false);
    for (_, (_, row)) in rows {
        match row {
            Row::Gap(_) => has_pause = true,
            Row::Arrow(event) => {
                let pause = event
                    .at_us()
                    .saturating_sub(std::mem::replace(&mut previous_us, event.at_us()));
                shown.extend(
                    std::mem::take(&mut has_pause)
                        .then_some(Row::Gap(pause))
                        .into_iter()
                        .chain([row]),
                );
            }
            Row::Missing(_) | Row::Open => shown.push(row),
        }
    }
    shown
}

//! Rows shared between groups: provokes conflicts, compares two copies, and reconciles them.

pub mod diff;
pub mod markers;
pub mod resolve;
mod tables;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join;
use tokio::time::{Instant, sleep};

use crate::drive::polling::{POLL_INTERVAL, poll};
use crate::drive::{ActionResult, Context, Operation, Result, link, subscriptions};
use crate::model::NodeName;
use crate::model::lab::messages::OpOutput;
use crate::model::nodes::sample::{NodeObservation, SubscriberSample, SubscriptionRow};
use crate::model::primaries::row_changes::ContentionResult;
use crate::model::primaries::shared_rows::{
    ConflictKind, ConflictOutcome, ConflictPolicy, DiffResult, ReplicationPair, RowDifference, SharedRow,
};
use crate::pg::control::{Control, ControlError};
use crate::pg::sql::{self, shared_rows};
use crate::runtime::Nodes;
use markers::{DRAIN_TIMEOUT, DiffRounds};

/// A server that has not counted a conflict within this doesn't count it. An apply worker reports its counts once a second at most.
const CONFLICT_COUNT_TIMEOUT: Duration = Duration::from_millis(1_500);
const COUNT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How many rows both sides change at once, for as long as [`CONTENTION_DURATION`].
const CONTENDED_ROWS: i32 = 3;
const CONTENTION_DURATION: Duration = Duration::from_secs(2);
/// The maximum number of differing rows shown.
const MAX_ROWS_SHOWN: usize = 20;

/// One of the two servers; `subscription`: its subscription to the other one.
struct PeerServer<'a> {
    name: &'a NodeName,
    control: Control,
    subscription: &'a str,
}

type PeerServers<'a> = [PeerServer<'a>; 2];
/// What each side has counted of its subscriptions.
type Counters = [SubscriberSample; 2];

impl PeerServer<'_> {
    fn row<'a>(&self, found: &'a SubscriberSample) -> Option<&'a SubscriptionRow> {
        found.rows.iter().find(|row| row.name == self.subscription)
    }

    /// The names of the conflict counters that have grown.
    fn new_conflicts(&self, before: &SubscriberSample, now: &SubscriberSample) -> Vec<String> {
        let old = |name: &String| self.row(before).and_then(|row| row.conflicts.get(name).copied()).unwrap_or(0);
        let counters = self.row(now).into_iter().flat_map(|row| &row.conflicts);
        counters.filter(|(name, count)| **count > old(name)).map(|(name, _)| name.clone()).collect()
    }

    /// Changes rows on this side only: changes of another origin are not sent on.
    async fn repair(&self, op: &Operation<impl Nodes>, text: &str) -> Result<()> {
        op.steps.sql(self.name, shared_rows::without_replication(text));
        Ok(self.control.repair(text).await?)
    }
}

fn sides<'a>(lab: &Context<impl Nodes>, pair: &'a ReplicationPair) -> Result<PeerServers<'a>> {
    let side = |n: usize| {
        lab.control(&pair.nodes[n]).map(|control| PeerServer {
            name: &pair.nodes[n],
            control,
            subscription: &pair.subscriptions[n],
        })
    };
    Ok([side(0)?, side(1)?])
}

/// Makes both sides write the same row while neither receives the other's changes.
pub async fn conflict(
    op: &Operation<impl Nodes>,
    kind: ConflictKind,
    pair: &ReplicationPair,
) -> Result<ConflictOutcome> {
    let (lab, sides) = (&op.lab, sides(&op.lab, pair)?);
    let [a, b] = &pair.nodes;
    let id = next_key(&sides).await?;
    if kind.needs_row() {
        op.execute(a, &shared_rows::insert(id, a, None)).await?;
        drain(lab, pair).await?;
    }
    let before = counters(&sides).await?;
    link::hold(lab, &pair.nodes, true).await;
    op.steps.note(format!("relays between {a} and {b}: silent"));
    let written = write_in_turn(op, &sides, statements(kind, id, a, b)).await;
    link::hold(lab, &pair.nodes, false).await;
    let refused = written?;
    op.steps.note(format!("relays between {a} and {b}: carry everything"));
    let copies = compare(&sides, &before, MAX_ROWS_SHOWN).await?;
    // A refused write makes no conflict, so there is none to wait for.
    let limit = if refused.is_some() { Duration::ZERO } else { CONFLICT_COUNT_TIMEOUT };
    let counted = |now: &Counters| [0, 1].map(|n| sides[n].new_conflicts(&before[n], &now[n]));
    let is_counted = |now: &Counters| !now[0].counts_conflicts || counted(now).iter().all(|names| !names.is_empty());
    let after = poll(limit, COUNT_POLL_INTERVAL, || counters(&sides), is_counted).await?;
    show(lab, pair, &after).await;
    let items = if has_converged(&copies) { sides[0].control.items().await? } else { Vec::new() };
    let left = items.into_iter().find(|item| item.id == id).map(|item| {
        let winner = usize::from(item.writer == b.as_str());
        (item, winner)
    });
    let (stopped, counts) = (have_failed(&sides, &before, &after), after[0].counts_conflicts);
    Ok(ConflictOutcome { copies, stopped, counted: counted(&after), counts, survivor: left, refused })
}

/// The statements of both sides, alternating, starting with the first.
fn statements(kind: ConflictKind, id: i32, a: &NodeName, b: &NodeName) -> Vec<String> {
    use shared_rows::{delete, insert, update};
    let code = format!("code {id}");
    match kind {
        ConflictKind::InsertInsert => vec![insert(id, a, None), insert(id, b, None)],
        ConflictKind::Unique => vec![insert(id, a, Some(&code)), insert(id + 1, b, Some(&code))],
        ConflictKind::UpdateUpdate => vec![update(id, a), update(id, b)],
        ConflictKind::ThreeUpdates => vec![update(id, a), update(id, b), update(id, a)],
        ConflictKind::UpdateDelete => vec![update(id, a), delete(id)],
        ConflictKind::DeleteDelete => vec![delete(id), delete(id)],
    }
}

/// Writes one after the other, so that it is known which write is the later one. Returns the first refusal, if any.
async fn write_in_turn(
    op: &Operation<impl Nodes>,
    sides: &PeerServers<'_>,
    statements: Vec<String>,
) -> Result<Option<String>> {
    let mut refused = None;
    for (text, side) in statements.iter().zip(sides.iter().cycle()) {
        match side.control.execute(text).await {
            Err(ControlError::Server(error)) if error.code == shared_rows::REFUSED => {
                refused.get_or_insert(error.message);
            }
            done => done?,
        }
        op.steps.sql(side.name, text);
    }
    Ok(refused)
}

/// Provokes every conflict under every conflict policy; diverged copies are repaired in between.
pub async fn rehearse(
    op: &Operation<impl Nodes>,
    pair: &ReplicationPair,
    nodes: &[NodeName],
    before: ConflictPolicy,
) -> ActionResult {
    let all = rehearse_each(op, pair, nodes).await;
    subscriptions::set_conflict_policy(op, nodes, before).await?;
    all
}

async fn rehearse_each(op: &Operation<impl Nodes>, pair: &ReplicationPair, nodes: &[NodeName]) -> ActionResult {
    let (mut conflicts, mut contests) = (Vec::new(), Vec::new());
    for policy in ConflictPolicy::ALL {
        subscriptions::set_conflict_policy(op, nodes, policy).await?;
        for kind in ConflictKind::ALL {
            let outcome = conflict(op, kind, pair).await?;
            if !has_converged(&outcome.copies) {
                resolve_items(op, pair, 0).await?;
            }
            conflicts.push((policy, kind, outcome));
        }
        let contest = contend(op, pair).await?;
        if !has_converged(&contest.copies) {
            resolve_items(op, pair, 0).await?;
        }
        contests.push((policy, contest));
    }
    Ok(OpOutput::Rehearsed { conflicts, contests })
}

fn has_converged(copies: &DiffResult) -> bool {
    copies.word() == "converged"
}

/// Both sides change the same rows for a while, in opposite order, so that conflicts happen now and then.
pub async fn contend(op: &Operation<impl Nodes>, pair: &ReplicationPair) -> Result<ContentionResult> {
    let sides = sides(&op.lab, pair)?;
    let [a, b] = &sides;
    let first = next_key(&sides).await?;
    let ids: Vec<i32> = (first..first + CONTENDED_ROWS).collect();
    for id in &ids {
        op.execute(a.name, &shared_rows::insert(*id, a.name, None)).await?;
    }
    drain(&op.lab, pair).await?;
    let before = counters(&sides).await?;
    let reversed: Vec<i32> = ids.iter().rev().copied().collect();
    op.steps.sql(a.name, shared_rows::update(ids[0], a.name));
    op.steps.sql(b.name, shared_rows::update(reversed[0], b.name));
    op.steps.note(format!("and so on, for {} s, on a connection to each", CONTENTION_DURATION.as_secs()));
    let ((updates_a, refused_a), (updates_b, refused_b)) = try_join(
        a.control.change_for(&ids, a.name, CONTENTION_DURATION),
        b.control.change_for(&reversed, b.name, CONTENTION_DURATION),
    )
    .await?;
    let copies = compare(&sides, &before, MAX_ROWS_SHOWN).await?;
    let (at_a, at_b) = try_join(a.control.lost_changes(&ids), b.control.lost_changes(&ids)).await?;
    let lost = [at_a, at_b].map(|versions| versions.into_iter().collect());
    let contest = ContentionResult::evaluate(
        ids.len() as u64,
        [updates_a, updates_b],
        [a.name.as_str(), b.name.as_str()],
        &lost,
        copies,
    );
    Ok(ContentionResult { counted: a.control.counted(&ids).await?, refused: [refused_a, refused_b], ..contest })
}

/// A key that no row of these servers has had yet.
async fn next_key([a, b]: &PeerServers<'_>) -> Result<i32> {
    let text = shared_rows::next_key();
    Ok(a.control.query_value::<i32>(&text).await?.max(b.control.query_value(&text).await?))
}

async fn counters([a, b]: &PeerServers<'_>) -> Result<Counters> {
    Ok(try_join(a.control.subscribed(), b.control.subscribed()).await?.into())
}

/// For each side, whether it has failed to apply a change since `before`.
fn have_failed(sides: &PeerServers<'_>, before: &Counters, now: &Counters) -> [bool; 2] {
    let errors = |n: usize, counters: &Counters| sides[n].row(&counters[n]).map_or(0, |row| row.errors);
    [0, 1].map(|n| errors(n, now) > errors(n, before))
}

/// Shows the counters of both sides on the screen before the next sample is due.
async fn show(lab: &Context<impl Nodes>, pair: &ReplicationPair, counters: &Counters) {
    for (node, found) in pair.nodes.iter().zip(counters) {
        lab.report_observation(node, NodeObservation::Subscriptions(found.clone())).await;
    }
}

/// Compares the two copies once everything has arrived, or can't arrive.
pub async fn diff_items(op: &Operation<impl Nodes>, pair: &ReplicationPair) -> ActionResult {
    let sides = sides(&op.lab, pair)?;
    let before = counters(&sides).await?;
    for side in &sides {
        op.steps.sql(side.name, shared_rows::ALL);
    }
    Ok(OpOutput::Diffed(compare(&sides, &before, MAX_ROWS_SHOWN).await?))
}

/// Reads both copies until each row is known to be equal or not. The result lists at most `max_rows` differing rows.
async fn compare(sides: &PeerServers<'_>, before: &Counters, max_rows: usize) -> Result<DiffResult> {
    let versions =
        |row: &RowDifference| (row.id, row.sides.each_ref().map(|side| Some(side.as_ref()?.version.clone())));
    let mut readings = DiffRounds::within(DRAIN_TIMEOUT);
    loop {
        let drained = drain_or_fail(sides, before).await?;
        let mut mismatched = both_copies(sides).await?;
        let identical = mismatched.extract_if(.., |row| row.sides[0] == row.sides[1]).count() as u64;
        let moving = if drained == [true; 2] { readings.keep_differing(&mut mismatched, versions) } else { 0 };
        if readings.is_finished(moving) {
            let differing = mismatched.len() as u64;
            mismatched.truncate(max_rows);
            return Ok(DiffResult {
                drained,
                identical,
                differences: mismatched,
                differing,
                changing: moving,
                ..DiffResult::default()
            });
        }
    }
}

/// Every row that either side has, by its key.
async fn both_copies([a, b]: &PeerServers<'_>) -> Result<Vec<RowDifference>> {
    let (at_a, at_b) = try_join(a.control.items(), b.control.items()).await?;
    let mut all: BTreeMap<i32, [Option<SharedRow>; 2]> = BTreeMap::new();
    for (n, items) in [at_a, at_b].into_iter().enumerate() {
        for item in items {
            let sides = all.entry(item.id).or_default();
            sides[n] = Some(item);
        }
    }
    Ok(all.into_iter().map(|(id, sides)| RowDifference { id, sides }).collect())
}

/// Waits until the writes of each side have reached the other.
async fn drain(lab: &Context<impl Nodes>, ReplicationPair { nodes: [a, b], .. }: &ReplicationPair) -> Result<()> {
    try_join(markers::drain(lab, a, b, DRAIN_TIMEOUT), markers::drain(lab, b, a, DRAIN_TIMEOUT)).await.map(drop)
}

/// Like [`drain`], but gives up where a side can't apply a change, or after a while. Whether the writes of the first side arrived, and those of the second.
async fn drain_or_fail(sides: &PeerServers<'_>, before: &Counters) -> Result<[bool; 2]> {
    let ([a, b], started) = (sides, Instant::now());
    let (of_a, of_b) = try_join(a.control.write_marker(a.name), b.control.write_marker(b.name)).await?;
    let mut arrived = [false; 2];
    while started.elapsed() < DRAIN_TIMEOUT {
        arrived = try_join(b.control.has_marker(a.name, &of_a), a.control.has_marker(b.name, &of_b)).await?.into();
        let failed = have_failed(sides, before, &counters(sides).await?);
        if (arrived[0] || failed[1]) && (arrived[1] || failed[0]) {
            break;
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(arrived)
}

/// Gives both sides the rows of one. Where a change can't be applied, the conflicting rows are first deleted on both sides: then it arrives.
pub async fn resolve_items(op: &Operation<impl Nodes>, pair: &ReplicationPair, keep: usize) -> ActionResult {
    let sides = sides(&op.lab, pair)?;
    let copies = compare(&sides, &counters(&sides).await?, usize::MAX).await?;
    let all = both_copies(&sides).await?;
    let stuck = copies.drained != [true; 2];
    // A third server may have sent the conflicting row: then the copies are equal, and replication has stopped all the same.
    let ids: Vec<i32> = if stuck { all } else { copies.differences }.iter().map(|row| row.id).collect();
    // Whole rows, including columns that were added later.
    let ([mut one, mut other], shared) = tables::open(&op.lab, &pair.nodes, "replab.items").await?;
    let rows = shared.rows(shared_rows::with_ids(&ids));
    let (one, other) = try_join(one.fetch_rows(&rows), other.fetch_rows(&rows)).await?;
    let texts = [rows.replace(&one), rows.replace(&other)];
    if stuck {
        for side in &sides {
            side.repair(op, &shared_rows::delete_all(&ids)).await?;
            // `disable_on_error` may have disabled it.
            side.control.execute(&sql::enable_subscription(side.subscription, true)).await?;
        }
        if let Err(why) = drain(&op.lab, pair).await {
            // Something else is blocking it: both sides get back the rows that they had.
            for (side, text) in sides.iter().zip(&texts) {
                side.repair(op, text).await?;
            }
            return Err(why);
        }
        sides[keep].repair(op, &texts[keep]).await?;
    }
    sides[1 - keep].repair(op, &texts[keep]).await?;
    let copies = compare(&sides, &counters(&sides).await?, MAX_ROWS_SHOWN).await?;
    show(&op.lab, pair, &counters(&sides).await?).await;
    Ok(OpOutput::Diffed(copies))
}

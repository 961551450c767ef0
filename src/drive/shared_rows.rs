//! Rows shared between groups: provokes conflicts, compares two copies, and reconciles them.

pub mod diff;
pub mod hold;
pub mod markers;
mod resolve;
pub mod tables;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{join, try_join};
use tokio::time::{Instant, sleep};

use crate::drive::polling::{POLL_INTERVAL, poll_until_accepted};
use crate::drive::session::{self, Session};
use crate::drive::{ActionResult, Context, Failure, Operation, Result, link, subscriptions};
use crate::model::NodeName;
use crate::model::lab::messages::OpOutput;
use crate::model::nodes::sample::{NodeObservation, SubscriberSample, SubscriptionRow};
use crate::model::primaries::row_changes::ContentionResult;
use crate::model::primaries::shared_rows::{
    ConflictKind, ConflictOutcome, ConflictPolicy, DiffResult, ITEMS, ReplicationPair, RowDifference, SharedRow,
};
use crate::pg::control::Control;
use crate::pg::sql::shared_rows;
use crate::runtime::Nodes;
use markers::{DRAIN_TIMEOUT, DiffRounds};
use resolve::Repair;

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
    fn subscription_row<'a>(&self, sample: &'a SubscriberSample) -> Option<&'a SubscriptionRow> {
        sample.rows.iter().find(|row| row.name == self.subscription)
    }

    /// The names of the conflict counters that have grown.
    fn grown_conflict_counters(&self, before: &SubscriberSample, now: &SubscriberSample) -> Vec<String> {
        let old = |name: &String| {
            self.subscription_row(before)
                .and_then(|row| row.conflicts.get(name).copied())
                .unwrap_or(0)
        };
        let counters = self.subscription_row(now).into_iter().flat_map(|row| &row.conflicts);
        counters
            .filter(|(name, count)| **count > old(name))
            .map(|(name, _)| name.clone())
            .collect()
    }
}

fn peer_servers_of<'a>(lab: &Context<impl Nodes>, pair: &'a ReplicationPair) -> Result<PeerServers<'a>> {
    let side = |n: usize| {
        lab.control_connection(&pair.nodes[n]).map(|control| PeerServer {
            name: &pair.nodes[n],
            control,
            subscription: &pair.subscriptions[n],
        })
    };
    Ok([side(0)?, side(1)?])
}

/// Makes both sides write the same row while neither receives the other's changes.
pub async fn provoke_conflict(
    op: &Operation<impl Nodes>,
    kind: ConflictKind,
    pair: &ReplicationPair,
) -> Result<ConflictOutcome> {
    let (lab, sides) = (&op.lab, peer_servers_of(&op.lab, pair)?);
    let [a, b] = &pair.nodes;
    let id = next_unused_row_key(&sides).await?;
    if kind.needs_existing_row() {
        op.run_apart_and_show_sql(a, &shared_rows::insert(id, a, None)).await?;
        wait_for_mutual_replication(lab, pair).await?;
    }
    let before = read_conflict_counters(&sides).await?;
    link::set_traffic_blocked(lab, &pair.nodes, true).await;
    op.steps.record_note(format!("relays between {a} and {b}: silent"));
    let written = write_until_first_refusal(op, &sides, conflicting_statements(kind, id, a, b)).await;
    link::set_traffic_blocked(lab, &pair.nodes, false).await;
    let refused = written?;
    op.steps
        .record_note(format!("relays between {a} and {b}: carry everything"));
    let copies = compare_item_copies(&op.lab, pair, &before).await?;
    // A refused write makes no conflict, so there is none to wait for.
    let limit = if refused.is_some() {
        Duration::ZERO
    } else {
        CONFLICT_COUNT_TIMEOUT
    };
    let counted = |now: &Counters| [0, 1].map(|n| sides[n].grown_conflict_counters(&before[n], &now[n]));
    let is_counted = |now: &Counters| !now[0].counts_conflicts || counted(now).iter().all(|names| !names.is_empty());
    let after = poll_until_accepted(
        limit,
        COUNT_POLL_INTERVAL,
        || read_conflict_counters(&sides),
        is_counted,
    )
    .await?;
    report_conflict_counters(lab, pair, &after).await;
    let items = if has_converged(&copies) {
        read_items(lab, a).await?
    } else {
        Vec::new()
    };
    let left = items.into_iter().find(|item| item.id == id).map(|item| {
        let winner = usize::from(item.writer == b.as_str());
        (item, winner)
    });
    let (stopped, counts) = (
        sides_with_new_apply_errors(&sides, &before, &after),
        after[0].counts_conflicts,
    );
    Ok(ConflictOutcome {
        copies,
        stopped,
        counted: counted(&after),
        counts,
        survivor: left,
        refused,
    })
}

/// The statements of both sides, alternating, starting with the first.
fn conflicting_statements(kind: ConflictKind, id: i32, a: &NodeName, b: &NodeName) -> Vec<String> {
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
async fn write_until_first_refusal(
    op: &Operation<impl Nodes>,
    sides: &PeerServers<'_>,
    statements: Vec<String>,
) -> Result<Option<String>> {
    let mut refused = None;
    for (text, side) in statements.iter().zip(sides.iter().cycle()) {
        let mut session = Session::open(&op.lab, side.name, false).await?;
        match session.try_query(text).await? {
            Err(error) if error.code == shared_rows::REFUSED => {
                refused.get_or_insert(error.message);
            }
            Err(error) => return Err(session.describe_error(&error)),
            Ok(_) => {}
        }
        op.steps.record_sql(side.name, text);
    }
    Ok(refused)
}

/// Provokes every conflict under every conflict policy; diverged copies are repaired in between.
pub async fn rehearse_all_conflicts(
    op: &Operation<impl Nodes>,
    pair: &ReplicationPair,
    nodes: &[NodeName],
    before: ConflictPolicy,
) -> ActionResult {
    let all = provoke_under_each_policy(op, pair, nodes).await;
    subscriptions::set_conflict_policy(op, nodes, before).await?;
    all
}

async fn provoke_under_each_policy(
    op: &Operation<impl Nodes>,
    pair: &ReplicationPair,
    nodes: &[NodeName],
) -> ActionResult {
    let (mut conflicts, mut contests) = (Vec::new(), Vec::new());
    for policy in ConflictPolicy::ALL {
        subscriptions::set_conflict_policy(op, nodes, policy).await?;
        for kind in ConflictKind::ALL {
            let outcome = provoke_conflict(op, kind, pair).await?;
            if !has_converged(&outcome.copies) {
                resolve_items(op, pair, 0).await?;
            }
            conflicts.push((policy, kind, outcome));
        }
        let contest = write_contending_updates(op, pair).await?;
        if !has_converged(&contest.copies) {
            resolve_items(op, pair, 0).await?;
        }
        contests.push((policy, contest));
    }
    Ok(OpOutput::Rehearsed { conflicts, contests })
}

fn has_converged(copies: &DiffResult) -> bool {
    copies.convergence_label() == "converged"
}

/// Both sides change the same rows for a while, in opposite order, so that conflicts happen now and then.
pub async fn write_contending_updates(op: &Operation<impl Nodes>, pair: &ReplicationPair) -> Result<ContentionResult> {
    let sides = peer_servers_of(&op.lab, pair)?;
    let [a, b] = &sides;
    let first = next_unused_row_key(&sides).await?;
    let ids: Vec<i32> = (first..first + CONTENDED_ROWS).collect();
    for id in &ids {
        op.run_apart_and_show_sql(a.name, &shared_rows::insert(*id, a.name, None))
            .await?;
    }
    wait_for_mutual_replication(&op.lab, pair).await?;
    let before = read_conflict_counters(&sides).await?;
    let reversed: Vec<i32> = ids.iter().rev().copied().collect();
    op.steps.record_sql(a.name, shared_rows::update(ids[0], a.name));
    op.steps.record_sql(b.name, shared_rows::update(reversed[0], b.name));
    op.steps.record_note(format!(
        "and so on, for {} s, on a connection to each",
        CONTENTION_DURATION.as_secs()
    ));
    let ((updates_a, refused_a), (updates_b, refused_b)) = try_join(
        a.control.update_rows_for_duration(&ids, a.name, CONTENTION_DURATION),
        b.control
            .update_rows_for_duration(&reversed, b.name, CONTENTION_DURATION),
    )
    .await?;
    let copies = compare_item_copies(&op.lab, pair, &before).await?;
    let (at_a, at_b) = try_join(a.control.lost_version_names(&ids), b.control.lost_version_names(&ids)).await?;
    let lost = [at_a, at_b].map(|versions| versions.into_iter().collect());
    let contest = ContentionResult::evaluate(
        ids.len() as u64,
        [updates_a, updates_b],
        [a.name.as_str(), b.name.as_str()],
        &lost,
        copies,
    );
    Ok(ContentionResult {
        counted: a.control.count_row_changes(&ids).await?,
        refused: [refused_a, refused_b],
        ..contest
    })
}

/// A key that no row of these servers has had yet.
async fn next_unused_row_key([a, b]: &PeerServers<'_>) -> Result<i32> {
    let text = shared_rows::next_conflict_key();
    Ok(a.control
        .query_value::<i32>(&text)
        .await?
        .max(b.control.query_value(&text).await?))
}

async fn read_conflict_counters([a, b]: &PeerServers<'_>) -> Result<Counters> {
    Ok(
        try_join(a.control.sample_subscriptions(), b.control.sample_subscriptions())
            .await?
            .into(),
    )
}

/// For each side, whether it has failed to apply a change since `before`.
fn sides_with_new_apply_errors(sides: &PeerServers<'_>, before: &Counters, now: &Counters) -> [bool; 2] {
    let errors = |n: usize, counters: &Counters| sides[n].subscription_row(&counters[n]).map_or(0, |row| row.errors);
    [0, 1].map(|n| errors(n, now) > errors(n, before))
}

/// Shows the counters of both sides on the screen before the next sample is due.
async fn report_conflict_counters(lab: &Context<impl Nodes>, pair: &ReplicationPair, counters: &Counters) {
    for (node, found) in pair.nodes.iter().zip(counters) {
        lab.report_observation(node, NodeObservation::Subscriptions(found.clone()))
            .await;
    }
}

/// Compares the two copies once everything has arrived, or can't arrive.
pub async fn diff_items(op: &Operation<impl Nodes>, pair: &ReplicationPair) -> ActionResult {
    let sides = peer_servers_of(&op.lab, pair)?;
    let before = read_conflict_counters(&sides).await?;
    for side in &sides {
        op.steps.record_sql(side.name, shared_rows::ALL);
    }
    Ok(OpOutput::Diffed(compare_item_copies(&op.lab, pair, &before).await?))
}

/// Reads both copies until each row is known to be equal or not.
async fn compare_item_copies(
    lab: &Context<impl Nodes>,
    pair: &ReplicationPair,
    before: &Counters,
) -> Result<DiffResult> {
    let sides = &peer_servers_of(lab, pair)?;
    let versions = |row: &RowDifference| {
        (
            row.id,
            row.sides.each_ref().map(|side| Some(side.as_ref()?.version.clone())),
        )
    };
    let mut readings = DiffRounds::with_time_limit(DRAIN_TIMEOUT);
    loop {
        let drained = wait_which_writes_arrive(sides, before).await?;
        let mut mismatched = read_rows_of_both_sides(lab, &pair.nodes).await?;
        let identical = mismatched.extract_if(.., |row| row.sides[0] == row.sides[1]).count() as u64;
        let moving = if drained == [true; 2] {
            readings.drop_and_count_changing_rows(&mut mismatched, versions)
        } else {
            0
        };
        if readings.is_finished(moving) {
            let differing = mismatched.len() as u64;
            mismatched.truncate(MAX_ROWS_SHOWN);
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

async fn read_items(lab: &Context<impl Nodes>, node: &NodeName) -> Result<Vec<SharedRow>> {
    let rows = session::run_apart(lab, node, shared_rows::ALL).await?;
    let items: Option<Vec<SharedRow>> = rows.into_iter().map(shared_rows::parse_shared_row).collect();
    items.ok_or_else(|| Failure(format!("{node}: the lab's own columns of {ITEMS} have been altered")))
}

/// Every row that either side has, by its key.
async fn read_rows_of_both_sides(lab: &Context<impl Nodes>, [a, b]: &[NodeName; 2]) -> Result<Vec<RowDifference>> {
    let (at_a, at_b) = join(read_items(lab, a), read_items(lab, b)).await;
    let mut all: BTreeMap<i32, [Option<SharedRow>; 2]> = BTreeMap::new();
    for (n, items) in [at_a?, at_b?].into_iter().enumerate() {
        for item in items {
            let sides = all.entry(item.id).or_default();
            sides[n] = Some(item);
        }
    }
    Ok(all.into_iter().map(|(id, sides)| RowDifference { id, sides }).collect())
}

/// Waits until the writes of each side have reached the other.
async fn wait_for_mutual_replication(
    lab: &Context<impl Nodes>,
    ReplicationPair { nodes: [a, b], .. }: &ReplicationPair,
) -> Result<()> {
    try_join(
        markers::wait_until_writes_arrive(lab, a, b, DRAIN_TIMEOUT),
        markers::wait_until_writes_arrive(lab, b, a, DRAIN_TIMEOUT),
    )
    .await
    .map(drop)
}

/// Like [`wait_for_mutual_replication`], but gives up where a side can't apply a change, or after a while. Whether the writes of the first side arrived, and those of the second.
async fn wait_which_writes_arrive(sides: &PeerServers<'_>, before: &Counters) -> Result<[bool; 2]> {
    let ([a, b], started) = (sides, Instant::now());
    let (of_a, of_b) = try_join(
        a.control.write_catch_up_token(a.name),
        b.control.write_catch_up_token(b.name),
    )
    .await?;
    let mut arrived = [false; 2];
    while started.elapsed() < DRAIN_TIMEOUT {
        arrived = try_join(
            b.control.has_catch_up_token(a.name, &of_a),
            a.control.has_catch_up_token(b.name, &of_b),
        )
        .await?
        .into();
        let failed = sides_with_new_apply_errors(sides, before, &read_conflict_counters(sides).await?);
        if (arrived[0] || failed[1]) && (arrived[1] || failed[0]) {
            break;
        }
        sleep(POLL_INTERVAL).await;
    }
    Ok(arrived)
}

/// Gives both sides the items of one, also where replication has stopped over them.
pub async fn resolve_items(op: &Operation<impl Nodes>, pair: &ReplicationPair, keep: usize) -> ActionResult {
    let (lab, sides) = (&op.lab, peer_servers_of(&op.lab, pair)?);
    let mut copies = compare_item_copies(lab, pair, &read_conflict_counters(&sides).await?).await?;
    if !has_converged(&copies) {
        let is_blocked = copies.drained != [true; 2];
        let notes = Repair {
            op,
            pair,
            keep,
            selection: ITEMS,
            is_blocked,
        }
        .run()
        .await?;
        copies = DiffResult {
            notes,
            ..compare_item_copies(lab, pair, &read_conflict_counters(&sides).await?).await?
        };
    }
    report_conflict_counters(lab, pair, &read_conflict_counters(&sides).await?).await;
    Ok(OpOutput::Diffed(copies))
}

/// Gives both sides the rows that one has in these tables, and compares them again.
pub async fn resolve_tables(
    op: &Operation<impl Nodes>,
    pair: &ReplicationPair,
    keep: usize,
    selection: &str,
) -> ActionResult {
    let notes = Repair {
        op,
        pair,
        keep,
        selection,
        is_blocked: false,
    }
    .run()
    .await?;
    let mut copies = diff::diff_tables(op, &pair.nodes, selection).await?;
    copies.notes.extend(notes);
    Ok(OpOutput::Diffed(copies))
}

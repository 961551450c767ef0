//! Rows shared between groups: provokes conflicts, compares two copies, and reconciles them.

pub(crate) mod diff;
pub(crate) mod hold;
pub(crate) mod markers;
pub(crate) mod others;
pub(crate) mod published;
mod resolve;
pub(crate) mod tables;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::{join, try_join};
use markers::{DRAIN_TIMEOUT, DiffRounds};
use replab_data::NodeName;
use replab_data::nodes::sample::{NodeObservation, SubscriberSample, SubscriptionRow};
use replab_data::outcome::OpOutput;
use replab_data::primaries::row_changes::ContentionResult;
use replab_data::primaries::shared_rows::{
    ConflictKind, ConflictOutcome, ConflictPolicy, DiffResult, ITEMS, ReplicationPair, RowDifference, SharedRow,
};
use replab_data::work::dumps::DumpRequest;
use replab_pg::control::Control;
use replab_pg::sql::shared_rows;
use resolve::Repair;
use tokio::time::{Instant, sleep};

use crate::polling::{POLL_INTERVAL, poll_until_accepted};
use crate::session::{self, Session};
use crate::{ActionResult, Context, Failure, Operation, Result, link, subscriptions};

/// A server that has not counted a conflict within this doesn't count it. An apply worker reports its counts once a
/// second at most.
const CONFLICT_COUNT_TIMEOUT: Duration = Duration::from_millis(1_500);
const COUNT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How many rows both sides change at once, for as long as [`CONTENTION_DURATION`].
const CONTENDED_ROWS: i32 = 3;
const CONTENTION_DURATION: Duration = Duration::from_secs(2);
/// The maximum number of differing rows shown.
const MAX_ROWS_SHOWN: usize = 20;

/// One of the two servers.
struct PeerServer<'a> {
    name: &'a NodeName,
    control: Control,
    /// The name of its subscription to the other server.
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
    fn grown_conflict_counters(&self, before: &SubscriberSample, after: &SubscriberSample) -> Vec<String> {
        let Some(row) = self.subscription_row(after) else {
            return Vec::new();
        };

        let count_before = |name: &String| {
            self.subscription_row(before)
                .and_then(|row| row.conflicts.get(name).copied())
                .unwrap_or(0)
        };
        row.conflicts
            .iter()
            .filter(|(name, count)| **count > count_before(name))
            .map(|(name, _)| name.clone())
            .collect()
    }
}

fn peer_servers_of<'a>(lab: &Context, pair: &'a ReplicationPair) -> Result<PeerServers<'a>> {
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
pub(crate) async fn provoke_conflict(
    op: &Operation,
    kind: ConflictKind,
    pair: &ReplicationPair,
) -> Result<ConflictOutcome> {
    let lab = &op.lab;
    let sides = peer_servers_of(&op.lab, pair)?;
    let [a, b] = &pair.nodes;
    let id = next_unused_row_key(&sides).await?;
    if kind.needs_existing_row() {
        op.run_apart_and_show_sql(a, &shared_rows::insert(id, a, None)).await?;
        wait_for_mutual_replication(lab, pair).await?;
    }

    let before = read_conflict_counters(&sides).await?;
    link::set_traffic_blocked(lab, &pair.nodes, true).await;
    op.steps.record_note(format!("relays between {a} and {b}: silent"));
    let written = write_in_turn(op, &sides, conflicting_statements(kind, id, a, b)).await;
    link::set_traffic_blocked(lab, &pair.nodes, false).await;
    let refused = written?;
    op.steps
        .record_note(format!("relays between {a} and {b}: pass all traffic"));
    let copies = compare_item_copies(&op.lab, pair, &before).await?;

    // A refused write makes no conflict, so there is none to wait for.
    let limit = if refused.is_some() {
        Duration::ZERO
    } else {
        CONFLICT_COUNT_TIMEOUT
    };
    let counted = |current: &Counters| [0, 1].map(|n| sides[n].grown_conflict_counters(&before[n], &current[n]));
    let is_counted =
        |current: &Counters| !current[0].counts_conflicts || counted(current).iter().all(|names| !names.is_empty());
    let after = poll_until_accepted(
        limit,
        COUNT_POLL_INTERVAL,
        || read_conflict_counters(&sides),
        is_counted,
    )
    .await?;
    report_conflict_counters(lab, pair, &after).await;

    let items = if copies.has_converged() {
        read_items(lab, a).await?
    } else {
        Vec::new()
    };

    let survivor = items.into_iter().find(|item| item.id == id).map(|item| {
        let winner_index = usize::from(item.writer == b.as_str());
        (item, winner_index)
    });
    let stopped = sides_with_new_apply_errors(&sides, &before, &after);
    let counts = after[0].counts_conflicts;
    Ok(ConflictOutcome {
        copies,
        stopped,
        counted: counted(&after),
        counts,
        survivor,
        refused,
    })
}

/// The statements that cause a conflict. They run on `a` and `b` in turn, starting with `a`.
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

/// Runs the statements on the two sides in turn, one after the other, so that it is known which write is the later one.
/// All of them run; the first refusal is returned, if there is one.
async fn write_in_turn(op: &Operation, sides: &PeerServers<'_>, statements: Vec<String>) -> Result<Option<String>> {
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

/// Provokes every conflict under every conflict policy; diverged copies are repaired in between. At the end it restores
/// `original_policy`.
pub(crate) async fn rehearse_all_conflicts(
    op: &Operation,
    pair: &ReplicationPair,
    nodes: &[NodeName],
    original_policy: ConflictPolicy,
    dump: &DumpRequest,
) -> ActionResult {
    let outcome = provoke_under_each_policy(op, pair, nodes, dump).await;
    subscriptions::set_conflict_policy(op, nodes, original_policy).await?;
    outcome
}

async fn provoke_under_each_policy(
    op: &Operation,
    pair: &ReplicationPair,
    nodes: &[NodeName],
    dump: &DumpRequest,
) -> ActionResult {
    let mut conflicts = Vec::new();
    let mut contests = Vec::new();
    for policy in ConflictPolicy::ALL {
        subscriptions::set_conflict_policy(op, nodes, policy).await?;
        for kind in ConflictKind::ALL {
            let outcome = provoke_conflict(op, kind, pair).await?;
            if !outcome.copies.has_converged() {
                resolve_items(op, pair, 0, dump).await?;
            }
            conflicts.push((policy, kind, outcome));
        }

        let contest = write_contending_updates(op, pair).await?;
        if !contest.copies.has_converged() {
            resolve_items(op, pair, 0, dump).await?;
        }

        contests.push((policy, contest));
    }

    Ok(OpOutput::Rehearsed { conflicts, contests })
}

/// Both sides change the same rows for a while, in opposite order, so that conflicts happen now and then.
pub(crate) async fn write_contending_updates(op: &Operation, pair: &ReplicationPair) -> Result<ContentionResult> {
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
    let next_on_a: i32 = a.control.query_value(&text).await?;
    let next_on_b: i32 = b.control.query_value(&text).await?;
    Ok(next_on_a.max(next_on_b))
}

async fn read_conflict_counters([a, b]: &PeerServers<'_>) -> Result<Counters> {
    let (of_a, of_b) = try_join(a.control.sample_subscriptions(), b.control.sample_subscriptions()).await?;
    Ok([of_a, of_b])
}

/// For each side, whether it has failed to apply a change since `before`.
fn sides_with_new_apply_errors(sides: &PeerServers<'_>, before: &Counters, after: &Counters) -> [bool; 2] {
    let errors = |n: usize, counters: &Counters| sides[n].subscription_row(&counters[n]).map_or(0, |row| row.errors);
    [0, 1].map(|n| errors(n, after) > errors(n, before))
}

/// Shows the counters of both sides on the screen before the next sample is due.
async fn report_conflict_counters(lab: &Context, pair: &ReplicationPair, counters: &Counters) {
    for (node, found) in pair.nodes.iter().zip(counters) {
        lab.report_observation(node, NodeObservation::Subscriptions(found.clone()))
            .await;
    }
}

/// Reads both copies until each row is known to be equal or not.
async fn compare_item_copies(lab: &Context, pair: &ReplicationPair, before: &Counters) -> Result<DiffResult> {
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

        let changing = if drained == [true; 2] {
            readings.drop_and_count_changing_rows(&mut mismatched, versions)
        } else {
            0
        };

        if readings.is_finished(changing) {
            let differing = mismatched.len() as u64;
            mismatched.truncate(MAX_ROWS_SHOWN);
            return Ok(DiffResult {
                drained,
                identical,
                differences: mismatched,
                differing,
                changing,
                ..DiffResult::default()
            });
        }
    }
}

async fn read_items(lab: &Context, node: &NodeName) -> Result<Vec<SharedRow>> {
    let rows = session::run_apart(lab, node, shared_rows::ALL).await?;
    let items: Option<Vec<SharedRow>> = rows.into_iter().map(shared_rows::parse_shared_row).collect();
    items.ok_or_else(|| Failure::Other(format!("{node}: the lab's own columns of {ITEMS} have been altered")))
}

/// Every row that either side has, by its key.
async fn read_rows_of_both_sides(lab: &Context, [a, b]: &[NodeName; 2]) -> Result<Vec<RowDifference>> {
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
    lab: &Context,
    ReplicationPair { nodes: [a, b], .. }: &ReplicationPair,
) -> Result<()> {
    try_join(
        markers::wait_until_writes_arrive(lab, a, b, DRAIN_TIMEOUT),
        markers::wait_until_writes_arrive(lab, b, a, DRAIN_TIMEOUT),
    )
    .await
    .map(drop)
}

/// Like [`wait_for_mutual_replication`], but gives up where a side can't apply a change, or after a while. Returns for
/// each side whether its writes have reached the other.
async fn wait_which_writes_arrive(sides: &PeerServers<'_>, before: &Counters) -> Result<[bool; 2]> {
    let [a, b] = sides;
    let started = Instant::now();
    let (token_a, token_b) = try_join(
        a.control.write_catch_up_token(a.name),
        b.control.write_catch_up_token(b.name),
    )
    .await?;
    let mut arrived = [false; 2];

    while started.elapsed() < DRAIN_TIMEOUT {
        let (reached_b, reached_a) = try_join(
            b.control.has_catch_up_token(a.name, &token_a),
            a.control.has_catch_up_token(b.name, &token_b),
        )
        .await?;
        arrived = [reached_b, reached_a];

        let [a_failed, b_failed] = sides_with_new_apply_errors(sides, before, &read_conflict_counters(sides).await?);
        if (reached_b || b_failed) && (reached_a || a_failed) {
            break;
        }

        sleep(POLL_INTERVAL).await;
    }
    Ok(arrived)
}

/// Gives both sides the items of the side with the index `keep`, even if these rows have stopped replication.
pub(crate) async fn resolve_items(
    op: &Operation,
    pair: &ReplicationPair,
    keep: usize,
    dump: &DumpRequest,
) -> ActionResult {
    let lab = &op.lab;
    let sides = peer_servers_of(&op.lab, pair)?;
    let mut copies = compare_item_copies(lab, pair, &read_conflict_counters(&sides).await?).await?;
    if !copies.has_converged() {
        let is_blocked = copies.drained != [true; 2];
        let repair = Repair {
            op,
            pair,
            keep,
            selection: ITEMS,
            is_blocked,
            dump,
        };
        let notes = repair.run().await?;

        copies = DiffResult {
            notes,
            ..compare_item_copies(lab, pair, &read_conflict_counters(&sides).await?).await?
        };
    }

    report_conflict_counters(lab, pair, &read_conflict_counters(&sides).await?).await;
    Ok(OpOutput::Diffed(copies))
}

/// Gives both sides the rows that the side with the index `keep` has in the selected tables, and compares them again.
pub(crate) async fn resolve_tables(
    op: &Operation,
    pair: &ReplicationPair,
    keep: usize,
    selection: &str,
    dump: &DumpRequest,
) -> ActionResult {
    let repair = Repair {
        op,
        pair,
        keep,
        selection,
        is_blocked: false,
        dump,
    };
    let notes = repair.run().await?;

    let mut copies = diff::diff_tables(op, &pair.nodes, selection).await?;
    copies.notes.extend(notes);
    Ok(OpOutput::Diffed(copies))
}

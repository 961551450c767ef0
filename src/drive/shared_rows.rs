//! The lab's own rows that groups share: makes conflicts on them, compares two copies, and gives both servers one of them.
//!
//! A marker that is replicated in the same way shows that everything has arrived. WAL positions
//! don't show it, because they also move with what isn't published; nor does a moment of silence.

pub mod diff;
pub mod resolve;
mod tables;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join;
use tokio::time::{Instant, sleep};

use crate::drive::member::standby::ASK_EVERY;
use crate::drive::{Context, Done, Failure, Steps, link};
use crate::model::NodeName;
use crate::model::lab::messages::{Happened, Msg};
use crate::model::nodes::sample::{Look, Observation, Subscribed, SubscriptionRow};
use crate::model::primaries::row_changes::Contest;
use crate::model::primaries::shared_rows::{
    ConflictKind, ConflictOutcome, DiffResult, Item, Pair, RowDifference, Settling,
};
use crate::pg::control::{Control, ControlError};
use crate::pg::sql::{self, shared_rows};
use crate::runtime::Nodes;

/// Writes that have not arrived within this are reported as missing.
pub(super) const DRAIN_LIMIT: Duration = Duration::from_secs(3);
/// A server that has not counted a conflict within this doesn't count it.
const COUNT_LIMIT: Duration = Duration::from_millis(1_500);
const COUNT_EVERY: Duration = Duration::from_millis(50);
/// How many rows both sides change at once, for as long as [`CONTEST`].
const CONTESTED: i32 = 3;
const CONTEST: Duration = Duration::from_secs(2);
const SHOWN: usize = 20;

/// One of the two servers; `gets`: its subscription to the other one.
struct Side<'a> {
    name: &'a NodeName,
    control: Control,
    gets: &'a str,
}

impl Side<'_> {
    fn row<'a>(&self, found: &'a Subscribed) -> Option<&'a SubscriptionRow> {
        found.rows.iter().find(|row| row.name == self.gets)
    }

    fn errors(&self, found: &Subscribed) -> u64 {
        self.row(found).map_or(0, |row| row.errors)
    }
}

fn sides<'a, R: Nodes>(lab: &Context<R>, pair: &'a Pair) -> Result<[Side<'a>; 2], Failure> {
    let side = |n: usize| {
        let name = &pair.nodes[n];
        Ok::<_, Failure>(Side { name, control: lab.control(name)?, gets: &pair.gets[n] })
    };
    Ok([side(0)?, side(1)?])
}

/// Makes both sides write the same row while neither receives the other's changes.
pub async fn clash<R: Nodes>(lab: &Arc<Context<R>>, clash: ConflictKind, pair: &Pair, steps: &mut Steps) -> Done {
    make_clash(lab, clash, pair, steps).await.map(|clashed| Happened::ConflictMade(Box::new(clashed)))
}

async fn make_clash<R: Nodes>(
    lab: &Arc<Context<R>>,
    clash: ConflictKind,
    pair: &Pair,
    steps: &mut Steps,
) -> Result<ConflictOutcome, Failure> {
    let sides = sides(lab, pair)?;
    let [a, b] = &sides;
    let id = next_key(&sides).await?;
    if clash.needs_row() {
        lab.execute(a.name, &shared_rows::insert(id, a.name, None), steps).await?;
        drain(&sides).await?;
    }
    let before = counters(&sides).await?;
    link::hold(lab, &pair.nodes, true).await;
    steps.note(format!("relays between {} and {}: silent", a.name, b.name));
    let mut writes = statements(clash, id, a.name, b.name).into_iter().zip([a, b].into_iter().cycle());
    // One after the other, so that it is known which write is the later one.
    let written = async {
        let mut refused = None;
        for (text, side) in writes.by_ref() {
            match side.control.execute(&text).await {
                Err(ControlError::Server(said)) if said.code == shared_rows::REFUSED => {
                    refused.get_or_insert(said.message);
                }
                done => done?,
            }
            steps.sql(side.name, text);
        }
        Ok::<_, Failure>(refused)
    };
    let written = written.await;
    link::hold(lab, &pair.nodes, false).await;
    let refused = written?;
    steps.note(format!("relays between {} and {}: carry everything", a.name, b.name));
    let copies = compare_sides(&sides, &before).await?;
    // A refused write makes no conflict, so there is none to wait for.
    let limit = if refused.is_some() { Duration::ZERO } else { COUNT_LIMIT };
    let (after, counted) = counted_since(&sides, &before, limit).await?;
    show(lab, &sides, &after).await;
    let converged = copies.word() == "converged";
    let found = if converged { a.control.items().await?.into_iter().find(|item| item.id == id) } else { None };
    let left = found.map(|item| {
        let winner = usize::from(item.writer == pair.nodes[1].as_str());
        (item, winner)
    });
    Ok(ConflictOutcome {
        copies,
        stopped: [0, 1].map(|n| sides[n].errors(&after[n]) > sides[n].errors(&before[n])),
        counted,
        counts: after[0].counts_conflicts,
        left,
        refused,
    })
}

/// Sets how the servers settle conflicts by themselves.
pub async fn settle<R: Nodes>(
    lab: &Arc<Context<R>>,
    nodes: &[NodeName],
    settling: Settling,
    steps: &mut Steps,
) -> Done {
    let text = shared_rows::settle(settling);
    for node in nodes {
        lab.execute(node, &text, steps).await?;
    }
    Ok(Happened::Plain)
}

/// Makes every conflict under every way to settle it; copies that differ are repaired before the next one.
pub async fn rehearse<R: Nodes>(
    lab: &Arc<Context<R>>,
    pair: &Pair,
    nodes: &[NodeName],
    before: Settling,
    steps: &mut Steps,
) -> Done {
    let all = rehearse_each(lab, pair, nodes, steps).await;
    settle(lab, nodes, before, steps).await?;
    all
}

async fn rehearse_each<R: Nodes>(lab: &Arc<Context<R>>, pair: &Pair, nodes: &[NodeName], steps: &mut Steps) -> Done {
    let (mut clashes, mut contests) = (Vec::new(), Vec::new());
    for (settling, _) in Settling::ALL {
        settle(lab, nodes, settling, steps).await?;
        for (clash, _) in ConflictKind::ALL {
            let done = make_clash(lab, clash, pair, steps).await?;
            if done.copies.word() != "converged" {
                unify(lab, pair, 0, steps).await?;
            }
            clashes.push((settling, clash, done));
        }
        let contest = contend(lab, pair, steps).await?;
        if contest.copies.word() != "converged" {
            unify(lab, pair, 0, steps).await?;
        }
        contests.push((settling, contest));
    }
    Ok(Happened::Rehearsed { clashes, contests })
}

/// Both sides change the same rows for a while, in opposite order, so that conflicts happen now and then.
pub async fn contend<R: Nodes>(lab: &Arc<Context<R>>, pair: &Pair, steps: &mut Steps) -> Result<Contest, Failure> {
    let sides = sides(lab, pair)?;
    let [a, b] = &sides;
    let first = next_key(&sides).await?;
    let there: Vec<i32> = (first..first + CONTESTED).collect();
    for id in &there {
        lab.execute(a.name, &shared_rows::insert(*id, a.name, None), steps).await?;
    }
    drain(&sides).await?;
    let before = counters(&sides).await?;
    let back: Vec<i32> = there.iter().rev().copied().collect();
    for (side, id) in [(a, there[0]), (b, back[0])] {
        steps.sql(side.name, shared_rows::update(id, side.name));
    }
    steps.note(format!("and so on, for {} s, on a connection to each", CONTEST.as_secs()));
    let ((one, no), (other, nor)) =
        try_join(a.control.change_for(&there, a.name, CONTEST), b.control.change_for(&back, b.name, CONTEST)).await?;
    let copies = compare_sides(&sides, &before).await?;
    let (at_a, at_b) = try_join(a.control.lost_changes(&there), b.control.lost_changes(&there)).await?;
    let lost = [at_a, at_b].map(|versions| versions.into_iter().collect());
    let contest = Contest::judge(there.len() as u64, [one, other], [a.name.as_str(), b.name.as_str()], &lost, copies);
    Ok(Contest { counted: a.control.counted(&there).await?, refused: [no, nor], ..contest })
}

/// The counters now, and the names of the conflict counters that have grown. An apply worker reports its counts once a second at most.
async fn counted_since(
    sides: &[Side<'_>; 2],
    before: &[Subscribed; 2],
    limit: Duration,
) -> Result<([Subscribed; 2], [Vec<String>; 2]), Failure> {
    let began = Instant::now();
    loop {
        let now = counters(sides).await?;
        let new = |n: usize| {
            let old = sides[n].row(&before[n]).map(|row| row.conflicts.clone()).unwrap_or_default();
            let now = sides[n].row(&now[n]).map(|row| row.conflicts.clone()).unwrap_or_default();
            let more = |(name, count): &(String, u64)| *count > old.get(name).copied().unwrap_or(0);
            now.into_iter().filter(more).map(|(name, _)| name).collect::<Vec<_>>()
        };
        let counted = [new(0), new(1)];
        let all = counted.iter().all(|names| !names.is_empty());
        if all || !now[0].counts_conflicts || began.elapsed() >= limit {
            return Ok((now, counted));
        }
        sleep(COUNT_EVERY).await;
    }
}

/// Shows the counters of both sides on the screen before the next sample is due.
async fn show<R: Nodes>(lab: &Arc<Context<R>>, sides: &[Side<'_>; 2], found: &[Subscribed; 2]) {
    for (side, found) in sides.iter().zip(found) {
        let look = Look::Subscriptions(found.clone());
        lab.tell(Msg::Observed(Observation::Node(side.name.clone(), look))).await;
    }
}

/// The statements of both sides in turn: the first side begins.
fn statements(clash: ConflictKind, id: i32, a: &NodeName, b: &NodeName) -> Vec<String> {
    let code = format!("code {id}");
    match clash {
        ConflictKind::InsertInsert => vec![shared_rows::insert(id, a, None), shared_rows::insert(id, b, None)],
        ConflictKind::Unique => {
            vec![shared_rows::insert(id, a, Some(&code)), shared_rows::insert(id + 1, b, Some(&code))]
        }
        ConflictKind::UpdateUpdate => vec![shared_rows::update(id, a), shared_rows::update(id, b)],
        ConflictKind::ThreeUpdates => {
            vec![shared_rows::update(id, a), shared_rows::update(id, b), shared_rows::update(id, a)]
        }
        ConflictKind::UpdateDelete => vec![shared_rows::update(id, a), shared_rows::delete(id)],
        ConflictKind::DeleteDelete => vec![shared_rows::delete(id), shared_rows::delete(id)],
    }
}

/// A key that no row of these servers has had yet.
async fn next_key([a, b]: &[Side<'_>; 2]) -> Result<i32, Failure> {
    let text = shared_rows::next();
    Ok(a.control.value::<i32>(&text).await?.max(b.control.value(&text).await?))
}

async fn counters(sides: &[Side<'_>; 2]) -> Result<[Subscribed; 2], Failure> {
    let (a, b) = try_join(sides[0].control.subscribed(), sides[1].control.subscribed()).await?;
    Ok([a, b])
}

/// Compares the two copies once everything has arrived, or can't arrive.
pub async fn compare<R: Nodes>(lab: &Arc<Context<R>>, pair: &Pair, steps: &mut Steps) -> Done {
    let sides = sides(lab, pair)?;
    let before = counters(&sides).await?;
    for side in &sides {
        steps.sql(side.name, shared_rows::ALL);
    }
    Ok(Happened::Diffed(compare_sides(&sides, &before).await?))
}

async fn compare_sides(sides: &[Side<'_>; 2], before: &[Subscribed; 2]) -> Result<DiffResult, Failure> {
    let (drained, alike, mut apart, moving) = compare_all(sides, before).await?;
    let differing = apart.len() as u64;
    apart.truncate(SHOWN);
    Ok(DiffResult { drained, alike, apart, differing, moving, ..DiffResult::default() })
}

/// Whether everything has arrived; the number of equal rows; the rows that differ; the number of rows that change too often to tell. A
/// row differs only if both sides have the versions that they had before the last marker was sent: else a change may still be on its way.
async fn compare_all(
    sides: &[Side<'_>; 2],
    before: &[Subscribed; 2],
) -> Result<([bool; 2], u64, Vec<RowDifference>, u64), Failure> {
    let (began, mut seen) = (Instant::now(), BTreeSet::new());
    loop {
        let drained = drain_or_fail(sides, before).await?;
        let (a, b) = try_join(sides[0].control.items(), sides[1].control.items()).await?;
        let (alike, apart) = differences(a, b);
        let (apart, moving): (Vec<_>, Vec<_>) = match drained {
            [true, true] => apart.into_iter().partition(|row| seen.contains(&versions(row))),
            _ => (apart, Vec::new()),
        };
        if moving.is_empty() || began.elapsed() > DRAIN_LIMIT {
            return Ok((drained, alike, apart, moving.len() as u64));
        }
        seen = apart.iter().chain(&moving).map(versions).collect();
    }
}

fn versions(row: &RowDifference) -> (i32, [Option<String>; 2]) {
    (row.id, row.sides.each_ref().map(|side| side.as_ref().map(|item| item.version.clone())))
}

fn differences(a: Vec<Item>, b: Vec<Item>) -> (u64, Vec<RowDifference>) {
    let mut all: BTreeMap<i32, [Option<Item>; 2]> = BTreeMap::new();
    for (n, items) in [a, b].into_iter().enumerate() {
        for item in items {
            let sides = all.entry(item.id).or_default();
            sides[n] = Some(item);
        }
    }
    let (alike, apart): (Vec<_>, Vec<_>) = all.into_iter().partition(|(_, sides)| sides[0] == sides[1]);
    (alike.len() as u64, apart.into_iter().map(|(id, sides)| RowDifference { id, sides }).collect())
}

/// Waits until everything that one server has written by now has reached another.
pub(super) async fn arrive((name, from): (&NodeName, &Control), to: &Control, limit: Duration) -> Result<(), Failure> {
    let (began, mark) = (Instant::now(), from.mark(name).await?);
    while !to.has(name, &mark).await? {
        if began.elapsed() > limit {
            return Err(Failure(format!("writes of {name} did not arrive within {} s", limit.as_secs())));
        }
        sleep(ASK_EVERY).await;
    }
    Ok(())
}

/// Waits until the writes of each side have reached the other.
async fn drain([a, b]: &[Side<'_>; 2]) -> Result<(), Failure> {
    let there = arrive((a.name, &a.control), &b.control, DRAIN_LIMIT);
    try_join(there, arrive((b.name, &b.control), &a.control, DRAIN_LIMIT)).await.map(drop)
}

/// The same, but gives up where a side can't apply a change, or after a while. Whether the writes of the first side arrived, and those of the second.
async fn drain_or_fail(sides: &[Side<'_>; 2], before: &[Subscribed; 2]) -> Result<[bool; 2], Failure> {
    let began = Instant::now();
    let (first, second) = try_join(sides[0].control.mark(sides[0].name), sides[1].control.mark(sides[1].name)).await?;
    let mut came = [false; 2];
    while came != [true; 2] && began.elapsed() < DRAIN_LIMIT {
        let (at_b, at_a) =
            try_join(sides[1].control.has(sides[0].name, &first), sides[0].control.has(sides[1].name, &second)).await?;
        came = [at_b, at_a];
        let now = counters(sides).await?;
        let fails = |n: usize| sides[n].errors(&now[n]) > sides[n].errors(&before[n]);
        if (came[0] || fails(1)) && (came[1] || fails(0)) {
            break;
        }
        sleep(ASK_EVERY).await;
    }
    Ok(came)
}

/// Gives both sides the rows of one. Where a change can't be applied, the rows in its way are first deleted on both sides: then it arrives.
pub async fn unify<R: Nodes>(lab: &Arc<Context<R>>, pair: &Pair, keep: usize, steps: &mut Steps) -> Done {
    let sides = sides(lab, pair)?;
    let before = counters(&sides).await?;
    let (drained, _, apart, _) = compare_all(&sides, &before).await?;
    let (a, b) = try_join(sides[0].control.items(), sides[1].control.items()).await?;
    let stuck = drained != [true; 2];
    let ids: Vec<i32> = if stuck {
        // A third server may have sent the row in the way: then the copies are equal, and replication has stopped all the same.
        let all: BTreeSet<i32> = a.iter().chain(&b).map(|item| item.id).collect();
        all.into_iter().collect()
    } else {
        apart.iter().map(|row| row.id).collect()
    };
    // Whole rows, including columns that were added later.
    let ([mut one, mut other], shared) = tables::open(lab, &pair.nodes, "replab.items").await?;
    let rows = shared.rows(shared_rows::with_ids(&ids));
    let (one, other) = try_join(one.take(&rows), other.take(&rows)).await?;
    let taken = [one, other];
    let text_of = |n: usize| rows.put(&taken[n]);
    if stuck {
        for side in &sides {
            mend(side, &shared_rows::delete_all(&ids), steps).await?;
            // `disable_on_error` may have disabled it.
            side.control.execute(&sql::enable_subscription(side.gets, true)).await?;
        }
        if let Err(why) = drain(&sides).await {
            // Something else is in the way: both sides get back the rows that they had.
            for (n, side) in sides.iter().enumerate() {
                mend(side, &text_of(n), steps).await?;
            }
            return Err(why);
        }
        mend(&sides[keep], &text_of(keep), steps).await?;
    }
    mend(&sides[1 - keep], &text_of(keep), steps).await?;
    let before = counters(&sides).await?;
    let copies = compare_sides(&sides, &before).await?;
    show(lab, &sides, &counters(&sides).await?).await;
    Ok(Happened::Diffed(copies))
}

/// Changes rows on one side only: changes of another origin are not sent on.
async fn mend(side: &Side<'_>, text: &str, steps: &mut Steps) -> Result<(), Failure> {
    steps.sql(side.name, shared_rows::alone(text));
    Ok(side.control.mend(text).await?)
}

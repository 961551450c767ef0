//! Executes actions: each [`Act`] becomes calls of the runtime, the relays and the servers, and ends in one [`Msg::Done`].
//!
//! Each family in `model/commands` has a module of the same name here.

#![warn(clippy::wildcard_enum_match_arm)]

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::model::OpId;
use crate::model::commands::act::Act;
use crate::model::lab::messages::{Happened, Msg, Outcome};
use crate::runtime::Runtime;

mod compare;
mod context;
mod handover;
mod lab;
mod link;
mod member;
mod node;
mod operation;
mod polling;
mod region;
mod rule;
mod shared_rows;
mod subscriptions;
mod workload;

use context::Handle;
pub use context::{Context, Failure};
pub use handover::probes::probe_all;
pub use lab::close;
pub use lab::consoles::close_all as close_sql;
pub use lab::keep_running::keep_servers;
pub use link::endpoints::{Endpoint, Parts};
pub use link::firewall_check::watch as watch_walls;
pub use link::{count, dial_again};
use member::rejoin::{self, Rejoin};
use operation::Operation;
use subscriptions::ddl::Ddl;

/// The result of one step of an action.
pub type Result<T, E = Failure> = std::result::Result<T, E>;
/// The result of an action.
type Done = Result<Happened>;

/// Executes one action and reports its result.
pub async fn run<R: Runtime>(lab: Arc<Context<R>>, id: OpId, act: Act) {
    let op = Operation::new(&lab, id);
    let result = tokio::select! {
        done = carry_out(&op, &act) => done.map_err(|Failure(why)| why),
        () = lab.end.cancelled() => Err("the lab is closing".to_owned()),
    };
    lab.tell(Msg::Done(id, Outcome { result, steps: op.steps.take() })).await;
}

async fn carry_out(op: &Operation<impl Runtime>, act: &Act) -> Done {
    match act {
        Act::ApplyRule { node, rule, nudge } => rule::apply(op, node, rule, *nudge).await,
        Act::CancelWaiting { node, terminate } => rule::cancel_waiting(op, node, *terminate).await,

        Act::Power(power, node) => node::power(op, *power, node).await,
        Act::Set { nodes, name, value } => node::set(op, nodes, name, value).await,
        Act::Raise { node, settings } => node::raise(op, node, settings).await,
        Act::File { node, file, line } => node::append_line(op, node, file, line).await,
        Act::Files(node) => node::files(op, node).await,
        Act::Replay { node, pause } => node::replay(op, node, *pause).await,

        Act::Promote(node) => handover::promotion::by_hand(op, node).await,
        Act::PollStandbys { standbys, fence, after_ms, counts } => {
            sleep(Duration::from_millis(*after_ms)).await;
            handover::poll_standbys::poll(op, standbys, fence.as_ref(), *counts).await
        }
        Act::TakeOver { node, rule, followers } => handover::take_over(op, node, rule.as_ref(), followers).await,
        Act::Switchover { old, node, rule, followers } => {
            handover::switch_over(op, old, node, rule.as_ref(), followers).await
        }

        Act::Follow { standby, upstream } => member::follow(op, standby, upstream).await,
        Act::FollowAll { standbys, upstream } => member::follow_all(op, standbys, upstream).await,
        Act::Rejoin { node, source, way, histories, clients } => {
            rejoin::rejoin(op, Rejoin { node, source, way: *way, histories, clients }).await
        }
        Act::Add { name, upstream } => member::add(op, name, upstream).await,
        Act::AddFresh(name) => member::add_fresh(op, name).await,
        Act::Remove { node, upstream } => member::remove(op, node, upstream.as_ref()).await,

        Act::Links(faults) => link::set_faults(op, faults).await,
        Act::Places(places) => region::set_distances(op, places).await,

        Act::Conflict(kind, pair) => {
            shared_rows::conflict(op, *kind, pair).await.map(|outcome| Happened::ConflictMade(Box::new(outcome)))
        }
        Act::Contend(pair) => shared_rows::contend(op, pair).await.map(Happened::Contended),
        Act::Rehearse { pair, nodes, settling } => shared_rows::rehearse(op, pair, nodes, *settling).await,
        Act::Diff(pair, None) => shared_rows::diff_items(op, pair).await,
        Act::Diff(pair, Some(table)) => shared_rows::diff::table(op, pair, table).await,
        Act::Resolve { pair, keep, table: None } => shared_rows::resolve_items(op, pair, *keep).await,
        Act::Resolve { pair, keep, table: Some(table) } => shared_rows::resolve::table(op, pair, *keep, table).await,

        Act::Join(placed, settling) => subscriptions::join(op, placed, *settling).await,
        Act::Leave(placed) => subscriptions::leave(op, placed).await,
        Act::Reconnect { node, placed } => subscriptions::failover::reconnect(op, node, placed).await,
        Act::Settle { nodes, settling } => subscriptions::settle(op, nodes, *settling).await,
        Act::DisableOnError(placed, on) => subscriptions::disable_on_error(op, placed, *on).await,
        Act::Skip { subscription, node, end } => subscriptions::skip(op, subscription, node, *end).await,
        Act::Ddl { text, nodes, placed, lesson } => Ddl { op, text, nodes, placed, lesson: *lesson }.everywhere().await,

        Act::Compare(subject, bench) => compare::measure(op, *subject, bench).await,

        Act::BringUp(topology) => lab::bring_up(op, topology).await,
        Act::Reset(topology) => lab::reset(op, topology).await,
        Act::Verify(nodes) => lab::verify(op, nodes).await,
        Act::Sql { sql, opens, lesson } => lab::consoles::run(op, sql, *opens, *lesson).await,
    }
}

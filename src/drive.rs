//! Executes actions: each [`Action`] becomes calls of the runtime, the relays and the servers, and ends in one [`Msg::Done`].
//!
//! Each family in `model/commands` has a module of the same name here.

#![warn(clippy::wildcard_enum_match_arm)]

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::model::OpId;
use crate::model::commands::action::Action;
use crate::model::lab::messages::{Msg, OpOutcome, OpOutput};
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

use context::NodeHandle;
pub use context::{Context, Failure};
pub use handover::probes::probe_all;
pub use lab::close;
pub use lab::consoles::close_all as close_sql;
pub use lab::keep_running::keep_servers;
pub use link::endpoints::{Endpoint, RoleHolders};
pub use link::firewall_check::watch as watch_walls;
pub use link::{redial, spawn_traffic_reporter};
use member::rejoin::{self, Rejoin};
use operation::Operation;
use subscriptions::ddl::Ddl;

/// The result of one step of an action.
pub type Result<T, E = Failure> = std::result::Result<T, E>;
/// The result of an action.
type ActionResult = Result<OpOutput>;

/// Executes one action and reports its result.
pub async fn run<R: Runtime>(lab: Arc<Context<R>>, id: OpId, action: Action) {
    let op = Operation::new(&lab, id);
    let result = tokio::select! {
        done = execute(&op, &action) => done.map_err(|Failure(why)| why),
        () = lab.shutdown.cancelled() => Err("the lab is closing".to_owned()),
    };
    lab.notify(Msg::Done(id, OpOutcome { result, steps: op.steps.take() })).await;
}

async fn execute(op: &Operation<impl Runtime>, action: &Action) -> ActionResult {
    match action {
        Action::ApplyRule { node, rule, nudge } => rule::apply(op, node, rule, *nudge).await,
        Action::CancelWaiting { node, terminate } => rule::cancel_waiting(op, node, *terminate).await,

        Action::Power(power, node) => node::power(op, *power, node).await,
        Action::Set { nodes, name, value } => node::set(op, nodes, name, value).await,
        Action::Raise { node, settings } => node::raise(op, node, settings).await,
        Action::File { node, file, line } => node::append_line(op, node, file, line).await,
        Action::Files(node) => node::files(op, node).await,
        Action::Replay { node, pause } => node::replay(op, node, *pause).await,

        Action::Promote(node) => handover::promotion::promote_manually(op, node).await,
        Action::PollStandbys { standbys, fence, after_ms, counts } => {
            sleep(Duration::from_millis(*after_ms)).await;
            handover::poll_standbys::poll(op, standbys, fence.as_ref(), *counts).await
        }
        Action::Failover { node, rule, standbys } => handover::take_over(op, node, rule.as_ref(), standbys).await,
        Action::Switchover { old, node, rule, standbys } => {
            handover::switch_over(op, old, node, rule.as_ref(), standbys).await
        }

        Action::Follow { standby, upstream } => member::follow(op, standby, upstream).await,
        Action::FollowAll { standbys, upstream } => member::follow_all(op, standbys, upstream).await,
        Action::Rejoin { node, source, method, histories, clients } => {
            rejoin::rejoin(op, Rejoin { node, source, method: *method, histories, clients }).await
        }
        Action::Add { name, upstream } => member::add(op, name, upstream).await,
        Action::AddFresh(name) => member::add_fresh(op, name).await,
        Action::Remove { node, upstream } => member::remove(op, node, upstream.as_ref()).await,

        Action::Links(faults) => link::set_faults(op, faults).await,
        Action::SetRegions(regions) => region::set_distances(op, regions).await,

        Action::Conflict(kind, pair) => {
            shared_rows::conflict(op, *kind, pair).await.map(|outcome| OpOutput::ConflictMade(Box::new(outcome)))
        }
        Action::Contend(pair) => shared_rows::contend(op, pair).await.map(OpOutput::Contended),
        Action::Rehearse { pair, nodes, policy } => shared_rows::rehearse(op, pair, nodes, *policy).await,
        Action::Diff(pair, None) => shared_rows::diff_items(op, pair).await,
        Action::Diff(pair, Some(table)) => shared_rows::diff::table(op, pair, table).await,
        Action::Resolve { pair, keep, table: None } => shared_rows::resolve_items(op, pair, *keep).await,
        Action::Resolve { pair, keep, table: Some(table) } => shared_rows::resolve::table(op, pair, *keep, table).await,

        Action::Join(placed, policy) => subscriptions::join(op, placed, *policy).await,
        Action::Leave(placed) => subscriptions::leave(op, placed).await,
        Action::Reconnect { node, placed } => subscriptions::failover::reconnect(op, node, placed).await,
        Action::SetConflictPolicy { nodes, policy } => subscriptions::set_conflict_policy(op, nodes, *policy).await,
        Action::DisableOnError(placed, on) => subscriptions::disable_on_error(op, placed, *on).await,
        Action::Skip { subscription, node, end } => subscriptions::skip(op, subscription, node, *end).await,
        Action::Ddl { text, nodes, placed, lesson } => {
            Ddl { op, text, nodes, placed, lesson: *lesson }.apply_to_all().await
        }

        Action::Compare(subject, bench) => compare::measure(op, *subject, bench).await,

        Action::BringUp(topology) => lab::bring_up(op, topology).await,
        Action::Reset(topology) => lab::reset(op, topology).await,
        Action::Verify(nodes) => lab::verify(op, nodes).await,
        Action::Sql { sql, opens, lesson } => lab::consoles::run(op, sql, *opens, *lesson).await,
    }
}

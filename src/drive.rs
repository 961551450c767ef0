//! Carries out acts: each [`Act`] becomes calls of the runtime, the relays and the servers, and ends in one [`Msg::Done`].

#![warn(clippy::wildcard_enum_match_arm)]

use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;

use crate::model::OpId;
use crate::model::commands::Sql;
use crate::model::commands::act::Act;
use crate::model::lab::messages::{Happened, Msg, Outcome};
use crate::runtime::Runtime;

mod compare;
pub(crate) mod context;
mod handover;
mod lab;
mod link;
mod member;
mod node;
mod region;
mod rule;
mod shared_rows;
mod steps;
mod subscriptions;
mod workload;

use context::Handle;
pub use context::{Context, Failure};
pub use handover::probe_all;
pub use lab::close;
pub use lab::consoles::close_all as close_sql;
pub use lab::keep_running::keep_servers;
pub use link::endpoints::{Endpoint, Parts};
pub use link::firewall_check::watch as watch_walls;
pub use link::{count, dial_again};
pub use steps::Steps;

/// The result of an act.
pub type Done = Result<Happened, Failure>;

/// Carries out one act and reports its result.
pub async fn run<R: Runtime>(lab: Arc<Context<R>>, id: OpId, act: Act) {
    let mut steps = Steps::new(lab.runtime.containers());
    let done = tokio::select! {
        done = carry_out(&lab, id, &act, &mut steps) => done,
        () = lab.end.cancelled() => Err(Failure("the lab is closing".to_owned())),
    };
    let result = done.map_err(|Failure(why)| why);
    lab.tell(Msg::Done(id, Outcome { result, steps: steps.into_all() })).await;
}

async fn carry_out<R: Runtime>(lab: &Arc<Context<R>>, id: OpId, act: &Act, steps: &mut Steps) -> Done {
    let telling = handover::promotion::Telling { lab, id };
    match act {
        Act::BringUp(topology) => lab::bring_up(lab, topology, steps).await,
        Act::Reset(topology) => lab::reset(lab, topology, steps).await,
        Act::ApplyRule { node, rule, nudge } => rule::apply_rule(lab, node, rule, *nudge, steps).await,
        Act::Set { nodes, name, value } => node::set(lab, nodes, name, value, steps).await,
        Act::File { node, file, line } => node::write_line(lab, node, file, line, steps).await,
        Act::Files(node) => node::files(lab, node, steps).await,
        Act::CancelWaiting { node, terminate } => rule::cancel_waiting(lab, node, *terminate, steps).await,
        Act::Power(power, node) => node::power(lab, *power, node, steps).await,
        Act::Promote(n) => handover::promotion::promote(lab, n, steps).await,
        Act::Follow { standby, upstream } => member::follow(lab, standby, upstream, steps).await,
        Act::FollowAll { standbys, upstream } => member::follow_all(lab, standbys, upstream, steps).await,
        Act::PollStandbys { standbys, fence, after_ms, counts } => {
            sleep(Duration::from_millis(*after_ms)).await;
            handover::poll_standbys::poll_standbys(lab, standbys, fence.as_ref(), *counts, steps).await
        }
        Act::TakeOver { node, rule, followers } => {
            handover::take_over(&telling, node, rule.as_ref(), followers, steps).await
        }
        Act::Switchover { old, node, rule, followers } => {
            handover::switch_over(&telling, old, node, (rule.as_ref(), followers), steps).await
        }
        Act::Rejoin { node, source, way, histories, clients } => {
            let asked = member::rejoin::Asked { node, source, way: *way, histories, clients };
            member::rejoin::rejoin(&telling, &asked, steps).await
        }
        Act::Add { name, upstream } => member::add(lab, name, upstream, steps).await,
        Act::AddFresh(name) => member::add_fresh(lab, name, steps).await,
        Act::Remove { node, upstream } => member::remove(lab, node, upstream.as_ref(), steps).await,
        Act::Raise { node, settings } => node::raise(lab, node, settings, steps).await,
        Act::Replay { node, pause } => node::replay(lab, node, *pause, steps).await,
        Act::Links(faults) => link::set(lab, id, faults, steps).await,
        Act::Places(places) => region::move_apart(lab, places, steps).await,
        Act::Conflict(clash, pair) => shared_rows::clash(lab, *clash, pair, steps).await,
        Act::Diff(pair, None) => shared_rows::compare(lab, pair, steps).await,
        Act::Diff(pair, Some(table)) => shared_rows::diff::table(lab, pair, table, steps).await.map(Happened::Diffed),
        Act::Resolve { pair, keep, table: None } => shared_rows::unify(lab, pair, *keep, steps).await,
        Act::Resolve { pair, keep, table: Some(table) } => {
            shared_rows::resolve::table(lab, pair, *keep, table, steps).await
        }
        Act::Reconnect { node, placed } => subscriptions::failover::reconnect(lab, node, placed, steps).await,
        Act::Join(placed, settling) => subscriptions::join_now(lab, placed, *settling, steps).await,
        Act::Leave(placed) => subscriptions::leave(lab, placed, steps).await,
        Act::Settle { nodes, settling } => shared_rows::settle(lab, nodes, *settling, steps).await,
        Act::DisableOnError(placed, on) => subscriptions::disable_on_error(lab, placed, *on, steps).await,
        Act::Ddl { text, nodes, placed, lesson } => {
            subscriptions::ddl::everywhere(
                lab,
                &subscriptions::ddl::Ddl { text, nodes, placed, lesson: *lesson },
                steps,
            )
            .await
        }
        Act::Contend(pair) => shared_rows::contend(lab, pair, steps).await.map(Happened::Contended),
        Act::Rehearse { pair, nodes, settling } => shared_rows::rehearse(lab, pair, nodes, *settling, steps).await,
        Act::Skip { subscription, node, end } => subscriptions::skip(lab, subscription, node, *end, steps).await,
        Act::Compare(subject, bench) => compare::measure(&telling, *subject, bench, steps).await,
        Act::Verify(nodes) => lab::verify(lab, nodes, steps).await,
        Act::Sql { sql: Sql { node, session, text }, opens, lesson } => {
            let ask = lab::consoles::Ask { node, session: session.as_ref(), opens: *opens, text, lesson: *lesson };
            lab::consoles::sql(lab, ask, steps).await
        }
    }
}

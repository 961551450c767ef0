//! Executes actions: each [`Action`] becomes calls of the runtime, the relays and the servers, and ends in one
//! [`Event::Done`].
//!
//! Each family in `control/commands` has a module of the same name here.

#![warn(clippy::wildcard_enum_match_arm)]

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use context::NodeHandle;
use member::rejoin::{self, Rejoin};
use operation::Operation;
use replab_data::OpId;
use replab_data::action::Action;
use replab_data::error_report::ErrorReport;
use replab_data::event::Event;
use replab_data::outcome::{OpOutcome, OpOutput};
use subscriptions::ddl::Ddl;
use tokio::time::sleep;

mod archive;
mod compare;
mod context;
mod data_directory;
mod dump;
mod failure;
mod goal_query;
mod halts;
mod handover;
mod lab;
mod link;
mod marked_write;
mod member;
mod node;
mod operation;
mod patroni;
mod polling;
mod region;
mod repair_check;
mod restore;
mod rule;
mod running_actions;
pub mod runtime_events;
mod secrets;
mod server_clock;
mod session;
mod shared_rows;
mod shell;
mod stream_errors;
mod subscriptions;
mod trace;
mod wal_count;
mod watch;
mod workload;

pub use archive::store::watch_store;
pub use context::Context;
pub use failure::Failure;
pub use goal_query::{answer_goal_query, check_config_files};
pub use handover::probes::probe_nodes_periodically;
pub use lab::consoles::close_all_sessions;
pub use lab::keep_running::close_lab_keeping_servers;
pub use lab::{tear_down_lab, wait_for_standbys_to_replay};
pub use link::endpoints::{Endpoint, RoleHolders};
pub use link::firewall_check::watch_for_firewalls;
pub use link::{refresh_relay_targets, spawn_traffic_reporter};
pub use marked_write::spawn_search_for_write;
pub use repair_check::{run_experiment, save_baseline};
pub use shared_rows::published::check_rows_in_background;
pub use shell::activity::ShellActivity;
pub use shell::locks::watch_locks;
pub use shell::psql::{open_psql, psql_banner};
pub use shell::{open_shell, shell_banner};
pub use wal_count::{count_transactions_in_background, list_emptied_tables};
pub use watch::spawn_watch;
pub use workload::DRAIN_TIMEOUT;

/// The result of one step of an action.
pub type Result<T, E = Failure> = std::result::Result<T, E>;
/// The result of an action.
type ActionResult = Result<OpOutput>;

/// Executes one action and reports its result.
pub async fn execute_and_report_action(lab: Arc<Context>, id: OpId, action: Action) {
    let op = Operation::new(&lab, id);
    if matches!(action, Action::Reset(_)) {
        lab.actions.cancel_before(id).await;
    }

    let result = tokio::select! {
        done = lab.actions.run(id, boxed(|| execute(&op, &action))) => match done {
            Some(result) => result.map_err(Into::into),
            None => Err(ErrorReport::cancelled()),
        },
        () = lab.shutdown.cancelled() => Err("the lab is closing".into()),
    };

    let steps = op.steps.take_all();
    lab.send_to_model(Event::Done(id, OpOutcome { result, steps })).await;
}

/// Puts a large future on the heap. Without optimisation, each future that a function awaits takes space in its stack
/// frame, even as the argument of `Box::pin`, and deep actions would overflow the stack.
fn boxed<F: Future>(make: impl FnOnce() -> F) -> Pin<Box<F>> {
    Box::pin(make())
}

#[expect(clippy::too_many_lines, reason = "it has one arm for each action")]
async fn execute(op: &Operation, action: &Action) -> ActionResult {
    match action {
        Action::ApplyRule { node, rule, nudge } => rule::apply_sync_rule(op, node, rule, *nudge).await,
        Action::CancelWaiting { node, terminate } => rule::cancel_waiting_commits(op, node, *terminate).await,

        Action::Power(power, node) => {
            op.record_halt(*power, node);
            node::apply_power_action(op, *power, node).await
        }
        Action::Set { nodes, name, value } => node::alter_setting_on_nodes(op, nodes, name, value).await,
        Action::Raise { node, settings } => node::raise_restart_settings(op, node, settings).await,
        Action::File { node, file, line } => node::append_config_line(op, node, file, line).await,
        Action::Files(node) => node::read_config_file_settings(op, node).await,
        Action::Replay { node, pause } => node::set_wal_replay_paused(op, node, *pause).await,

        Action::Archive(action) => archive::run_archive_action(op, action).await,
        Action::Patroni(action) => boxed(|| patroni::actions::execute(op, action)).await,
        Action::Watch(query) => watch::read_all_nodes(op, query).await,
        Action::Shell { node, script } => shell::run_script(op, node, script).await,

        Action::Promote(node) => handover::promotion::promote_manually(op, node).await,
        Action::PollStandbys {
            standbys,
            fence,
            after_ms,
            count_only,
        } => {
            sleep(Duration::from_millis(*after_ms)).await;
            handover::poll_standbys::fence_and_poll_positions(op, standbys, fence.as_ref(), *count_only).await
        }
        Action::Failover { node, rule, standbys } => {
            handover::promote_and_repoint_standbys(op, node, rule.as_ref(), standbys).await
        }
        Action::Switchover {
            old,
            node,
            rule,
            standbys,
        } => handover::switch_over(op, old, node, rule.as_ref(), standbys).await,

        Action::IfFilesAreValid(node, action) => {
            handover::require_valid_files(&op.lab, node).await?;
            Box::pin(execute(op, action)).await
        }

        Action::AfterDump(dump, action) => {
            boxed(|| dump::save_server(op, dump)).await?;
            Box::pin(execute(op, action)).await
        }

        Action::Follow { standby, upstream } => member::follow_upstream(op, standby, upstream).await,
        Action::FollowAll { standbys, upstream } => member::make_standbys_follow(op, standbys, upstream).await,
        Action::Rejoin {
            node,
            source,
            method,
            histories,
            clients,
            wal,
        } => {
            let request = Rejoin {
                node,
                source,
                method: *method,
                histories,
                clients,
                wal,
            };
            rejoin::rejoin(op, request).await
        }
        Action::Add { name, upstream } => member::add_standby(op, name, upstream).await,
        Action::AddFresh(name) => member::add_initdb_node(op, name).await,
        Action::AddEmpty(name) => member::add_empty_node(op, name).await,
        Action::Remove { node, upstream } => member::run_remove_action(op, node, upstream.as_ref()).await,

        Action::Restore(action) => boxed(|| restore::execute(op, action)).await,

        Action::Links(faults) => link::set_faults(op, faults).await,
        Action::SetRegions(regions) => region::set_distances(op, regions).await,

        Action::Conflict(kind, pair) => shared_rows::provoke_conflict(op, *kind, pair)
            .await
            .map(|outcome| OpOutput::ConflictMade(Box::new(outcome))),
        Action::Contend(pair) => shared_rows::write_contending_updates(op, pair)
            .await
            .map(OpOutput::Contended),
        Action::Rehearse {
            pair,
            nodes,
            policy,
            dump,
        } => shared_rows::rehearse_all_conflicts(op, pair, nodes, *policy, dump).await,
        Action::ThenCompareOthers {
            action,
            pairs,
            tables,
            can_compare,
        } => {
            let output = boxed(|| execute(op, action)).await?;
            Ok(boxed(|| shared_rows::others::compare(op, output, pairs, tables.as_deref(), *can_compare)).await)
        }
        Action::Diff(pair, None) => boxed(|| shared_rows::published::diff_all(op, pair)).await,
        Action::Diff(pair, Some(tables)) => shared_rows::diff::diff_tables(op, &pair.nodes, tables)
            .await
            .map(OpOutput::Diffed),
        Action::Resolve {
            pair,
            keep,
            table: None,
            dump,
        } => shared_rows::resolve_items(op, pair, *keep, dump).await,
        Action::Resolve {
            pair,
            keep,
            table: Some(tables),
            dump,
        } => shared_rows::resolve_tables(op, pair, *keep, tables, dump).await,

        Action::Join(subscriptions, policy) => {
            subscriptions::subscribe_running_groups(op, subscriptions, *policy).await
        }
        Action::Leave(subscriptions) => subscriptions::drop_subscriptions(op, subscriptions).await,
        Action::Reconnect { node, subscriptions } => {
            subscriptions::failover::reconnect_subscriptions(op, node, subscriptions).await
        }
        Action::SetConflictPolicy { nodes, policy } => subscriptions::set_conflict_policy(op, nodes, *policy).await,
        Action::DisableOnError(subscriptions, on) => subscriptions::set_disable_on_error(op, subscriptions, *on).await,
        Action::Skip {
            subscription,
            node,
            end,
        } => subscriptions::skip_failing_transaction(op, subscription, node, *end).await,
        Action::Ddl {
            text,
            nodes,
            subscriptions,
            lesson,
        } => {
            let change = Ddl {
                op,
                text,
                nodes,
                subscriptions,
                as_lesson: *lesson,
            };
            change.apply_to_all().await
        }

        Action::Trace(plan) => trace::trace_commit(op, plan).await,
        Action::Compare(subject, bench) => compare::run_comparison(op, *subject, bench).await,

        Action::BringUp(topology) => lab::bring_up_cluster(op, topology).await,
        Action::Reset(topology) => lab::reset_cluster(op, topology).await,
        Action::Verify(nodes, wal) => {
            let (rows, ()) = tokio::join!(lab::read_rows_for_verification(op, nodes), wal_count::run(op, wal));
            rows
        }
        Action::Sql {
            sql,
            opens,
            reports_session_end,
            rights,
            is_watched,
        } => {
            if !reports_session_end {
                lab::consoles::forget_session_end(&op.lab, sql);
            }
            lab::consoles::run_console_sql(op, sql, *opens, *rights, *is_watched).await
        }
    }
}

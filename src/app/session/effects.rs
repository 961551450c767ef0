//! Starts the work that the model has asked for.

use std::sync::Arc;
use std::time::Duration;

use replab_cluster::effect::Effect;
use replab_data::NodeName;
use replab_data::event::Event;
use replab_data::work::reads::ReadTargets;
use replab_data::work::writer::WriterPlan;
use replab_drive::Context;
use tokio::sync::mpsc;

use super::LabSession;
use crate::app::exam::examiner::shop;

/// A request to the writers or readers of the group with this index.
#[derive(Debug)]
pub(super) enum WorkloadRequest {
    Plan(usize, WriterPlan),
    Reads(usize, ReadTargets),
    Burst(usize, u32),
    MarkedWrite(usize),
}

impl LabSession {
    pub(super) fn execute_effect(&mut self, group: usize, mut effect: Effect) {
        self.passwords.restore(&mut effect);
        match effect {
            Effect::Run(id, action) => {
                let context = Arc::clone(&self.context);
                tokio::spawn(replab_drive::execute_and_report_action(context, id, action));
            }
            Effect::Writer(plan) => self.send_workload_request(WorkloadRequest::Plan(group, plan)),
            Effect::Readers(targets) => self.send_workload_request(WorkloadRequest::Reads(group, targets)),
            Effect::Burst(rows) => self.send_workload_request(WorkloadRequest::Burst(group, rows)),
            Effect::MarkedWrite => self.send_workload_request(WorkloadRequest::MarkedWrite(group)),
            Effect::FindWrite(id) => {
                self.search_for_write = id.map(|id| replab_drive::spawn_search_for_write(&self.context, id));
            }
            Effect::Heartbeat(node) => self.set_heartbeat(group, node),
            Effect::Upstream(node, upstream) => {
                let _ = self.context.set_upstream(&node, upstream.as_ref());
            }
            Effect::Of(group, effect) => self.execute_effect(group, *effect),
            Effect::Exam(trial, conninfo) => {
                tokio::spawn(shop::run_trial_and_report_grade(self.lab_handle(), trial, conninfo));
            }
            Effect::Watch(watch) => {
                self.watch = watch.map(|(id, query)| replab_drive::spawn_watch(&self.context, id, query));
            }
            Effect::ReadWatch(asked_at) => _ = self.context.watch_requests.send_replace(asked_at),
            Effect::CountTransactions(request) => {
                let context = Arc::clone(&self.context);
                tokio::spawn(replab_drive::count_transactions_in_background(context, request));
            }
            Effect::ListUnloggedTables(node) => {
                tokio::spawn(replab_drive::list_emptied_tables(Arc::clone(&self.context), node));
            }
            Effect::CheckRows {
                sides,
                pair,
                includes_clients_rows,
            } => {
                let context = Arc::clone(&self.context);
                tokio::spawn(replab_drive::check_rows_in_background(
                    context,
                    sides,
                    pair,
                    includes_clients_rows,
                ));
            }
            Effect::Query(run, query) => {
                let context = Arc::clone(&self.context);
                tokio::spawn(replab_drive::answer_goal_query(context, run, query));
            }
            Effect::CheckConfigFiles(run, node) => {
                let context = Arc::clone(&self.context);
                tokio::spawn(replab_drive::check_config_files(context, run, node));
            }
            Effect::SaveBaseline(run, primary) => {
                tokio::spawn(replab_drive::save_baseline(Arc::clone(&self.context), run, primary));
            }
            Effect::Experiment(run, request) => {
                tokio::spawn(replab_drive::run_experiment(Arc::clone(&self.context), run, request));
            }
            Effect::StoreFull(is_full) => self.context.set_store_full(is_full),
            Effect::Verify => {
                let context = Arc::clone(&self.context);
                tokio::spawn(async move { context.send_to_model(Event::VerifyDue).await });
            }
            Effect::CloseSql => replab_drive::close_all_sessions(&self.context),
            Effect::Answer(number, answer) => {
                if let Some(socket) = &mut self.socket {
                    socket.record_command_admission(number, answer);
                }
            }
            Effect::Probe(every_ms) => self.set_probe_interval(group, every_ms),
        }
    }

    fn send_workload_request(&self, request: WorkloadRequest) {
        let _ = self.workload_tx.send(request);
    }

    /// All nodes are probed at the shortest interval that any group requests.
    fn set_probe_interval(&mut self, group: usize, every_ms: Option<u64>) {
        if let Some(every_ms) = every_ms {
            self.probe_intervals_ms.insert(group, every_ms);
        } else {
            self.probe_intervals_ms.remove(&group);
        }

        self.detector = None;
        if let Some(&shortest_ms) = self.probe_intervals_ms.values().min() {
            let every = Duration::from_millis(shortest_ms);
            let stop = self.context.shutdown.child_token();
            tokio::spawn(replab_drive::probe_nodes_periodically(
                Arc::clone(&self.context),
                every,
                stop.clone(),
            ));
            self.detector = Some(stop.drop_guard());
        }
    }

    /// Stops the group's heartbeat, and starts it on `node` if one is given.
    fn set_heartbeat(&mut self, group: usize, node: Option<NodeName>) {
        self.heartbeats.remove(&group);
        if let Some(node) = node
            && let Ok(control) = self.context.control_connection(&node)
        {
            let stop = self.context.shutdown.child_token();
            replab_observe::spawn_heartbeat(control, group, self.context.idle_mode.clone(), stop.clone());
            self.heartbeats.insert(group, stop.drop_guard());
        }
    }
}

/// Forwards requests to writers and readers, with the current address of their target.
pub(super) async fn forward_workload_requests(
    context: Arc<Context>,
    mut requests: mpsc::UnboundedReceiver<WorkloadRequest>,
) {
    while let Some(request) = requests.recv().await {
        match request {
            WorkloadRequest::Burst(group, n) => context.write_extra_rows(group, n),
            WorkloadRequest::MarkedWrite(group) => context.write_marked_row(group),
            WorkloadRequest::Plan(group, plan) => context.set_write_plan(group, &plan).await,
            WorkloadRequest::Reads(group, targets) => context.set_read_plan(group, &targets).await,
        }
    }
}

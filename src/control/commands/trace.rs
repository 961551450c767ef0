//! `trace`: commits one transaction, and records its messages.

use replab_cluster::command::{Command, CommandOrigin, TraceCommand};
use replab_cluster::journal::EntryKind;
use replab_cluster::work::trace_wording;
use replab_cluster::{Model, ModelMut};
use replab_data::NodeName;
use replab_data::action::Action;
use replab_data::network::links::{DirectionFaults, LinkEnd};
use replab_data::tone::Tone;
use replab_data::work::trace::{CommitTrace, TraceClock, TraceOutcome, TracePlan, TracedStandby};

use crate::commands::checks::{require_no_handover, require_primary};
use crate::commands::handler::{CommandHandler, Completed, Started, ValidationResult};

/// How many traces are kept: the last two can be compared.
const KEPT_TRACES: usize = 2;

impl CommandHandler for TraceCommand {
    fn validate(&self, model: Model) -> ValidationResult {
        require_no_handover(model)?;
        let server = model.write_target_node();
        require_primary(server)?;
        let Some(server) = server else { return Ok(()) };

        let name = &server.name;
        let end = LinkEnd::Node(server.name.clone());
        if server.is_standby() {
            return Err(format!(
                "the clients are writing to {name}, which is a standby; `target primary` first"
            ));
        }

        let faults = model.shared.links.faults_in_both_directions(&LinkEnd::Client, &end);
        if faults.iter().any(DirectionFaults::blocks) {
            return Err(format!("no client can connect to {name}; `heal client {name}` first"));
        }

        // The relays watch one transaction at a time.
        let mut others = model.shared.ops.values().filter(|op| op.group != model.number);
        if others.any(|op| matches!(op.command, Some(Command::Trace(_)))) {
            return Err("a trace is in progress in another group".to_owned());
        }
        Ok(())
    }

    fn start(&self, model: &mut ModelMut, _: CommandOrigin) -> Result<Started, String> {
        let primary = model.write_target_name().ok_or("there is no primary")?.clone();
        if let Some((id, _)) = model
            .shared
            .ops
            .iter()
            .find(|(_, op)| matches!(op.command, Some(Command::Trace(_))))
        {
            return Ok(Started::Merged(*id));
        }

        // A blocked commit keeps its server process even if its client leaves, so they must not pile up.
        let is_open = |trace: &&CommitTrace| trace.outcome == TraceOutcome::Waiting && trace.plan.primary == primary;
        if let Some(open) = model.shared.traces.last().filter(is_open) {
            let state = trace_wording::summary(open, model.shared.now);
            return Ok(Started::Immediate(
                format!("trace: the last one is still open. {state}"),
                Vec::new(),
            ));
        }

        let standbys = standbys_below(model.view(), &primary, &primary);
        Ok(Started::Work(Action::Trace(TracePlan {
            primary,
            level: model.writer.level(),
            standbys,
        })))
    }

    fn describe_completion(&self, model: Model, ended: &Completed<'_>) -> (Tone, String) {
        let trace = model.shared.traces.iter().find(|trace| trace.op == ended.id);
        trace.map_or((Tone::Plain, "trace: done".to_owned()), |trace| {
            journal_message(model, trace)
        })
    }
}

/// The standbys that get their WAL through `upstream`. Each is followed in the list by its own standbys.
fn standbys_below(model: Model, primary: &NodeName, upstream: &NodeName) -> Vec<TracedStandby> {
    let regions = &model.shared.regions;
    let mut all = Vec::new();
    for node in model.standbys_of(upstream).filter(|node| node.name != *primary) {
        all.push(TracedStandby {
            node: node.name.clone(),
            upstream: upstream.clone(),
            application_name: node.application_name().to_owned(),
            region: regions
                .region(&node.name)
                .filter(|region| Some(*region) != regions.region(primary))
                .cloned(),
        });
        all.extend(standbys_below(model, primary, &node.name));
    }
    all
}

fn journal_message(model: Model, trace: &CommitTrace) -> (Tone, String) {
    let missing = if trace.clock == TraceClock::ClientRelay {
        trace.clock.description()
    } else {
        ""
    };
    let text = format!("trace: {} {missing}", trace_wording::summary(trace, model.shared.now));
    (trace_wording::tone(trace), text.trim_end().to_owned())
}

/// Keeps the latest state of a trace. If its commit ends after its operation, the journal reports that.
pub fn record_trace(model: &mut ModelMut, mut trace: CommitTrace) {
    let now = model.shared.now;
    let is_running = model.shared.ops.contains_key(&trace.op);
    trace.reported_at = now;

    let last = model.shared.traces.last().filter(|last| last.op == trace.op);
    if let Some(last) = last {
        if !is_running && last.outcome != trace.outcome {
            let (tone, text) = journal_message(model.view(), &trace);
            model.log(EntryKind::Trace, tone, text);
        }
        model.shared.traces.pop();
    } else if !is_running {
        // A newer trace or a reset has ended it.
        return;
    }

    let traces = &mut model.shared.traces;
    for earlier in traces
        .iter_mut()
        .filter(|earlier| earlier.outcome == TraceOutcome::Waiting)
    {
        earlier.elapsed_us = earlier.wait_us(now);
        earlier.outcome = TraceOutcome::Unknown("the client moved on to the next trace".to_owned());
    }

    traces.push(trace);
    traces.drain(..traces.len().saturating_sub(KEPT_TRACES));
}

//! Completion of operations: updates the model and reports the result.

use crate::basics::text::{count_with_noun, singular_or_plural};
use crate::commands::CommandOrigin;
use crate::commands::handler::{self, Completed};
use crate::commands::operations::MAX_FINISHED_OPS;
use crate::failover::{poll_standbys, promotion};
use crate::lab::journal::{Actor, Tone};
use crate::lab::messages::{Effect, OpOutcome, OpOutput};
use crate::lab::{initial_state, wording};
use crate::{ExactStep, LabStage, Model, ModelMut, NodeName, Op, OpId};

/// Handles the end of an operation.
pub fn complete_operation(model: &mut ModelMut, id: OpId, outcome: OpOutcome) -> Vec<Effect> {
    let Some(op) = model.shared.ops.remove(&id) else {
        return Vec::new();
    };

    let outcome = match outcome {
        OpOutcome {
            result: Ok(OpOutput::StandbysPolled(answers)),
            steps,
        } => {
            if let Some(why) = poll_standbys::cancel_obsolete_election(model, id) {
                model.shared.record_result(id, Some(why.clone()));
                return promotion::on_handover_failed(model, id, &why);
            }
            match poll_standbys::on_poll_result(model, id, &op, &answers, steps.clone()) {
                Ok(effects) => {
                    model.shared.ops.insert(id, op);
                    return effects;
                }
                Err(why) => OpOutcome {
                    result: Err(why),
                    steps,
                },
            }
        }
        OpOutcome {
            result: Err(why),
            steps,
        } => {
            let explained = op
                .command
                .as_ref()
                .and_then(|c| handler::handler_of(c).explain_failure(model.view()));
            OpOutcome {
                result: Err(explained.unwrap_or(why)),
                steps,
            }
        }
        outcome => outcome,
    };

    model.shared.record_result(id, outcome.result.as_ref().err().cloned());
    record_sql_result(model, id, &outcome);
    record_for_lesson(model, &op, &outcome);

    if let Some(command) = &op.command {
        let facts = command.facts();
        let now = model.shared.now;
        let affected = model.nodes_in_scope(&facts, facts.observed_on);
        for node in &mut model.nodes {
            if affected.contains(&node.name) {
                node.last_action_at = Some(now);
            }
        }
    }

    match (&op.command, &outcome.result) {
        (_, Err(why)) => {
            on_failed(model, &op, why, outcome.steps.clone());
            model.shared.journal.link_result(op.entry);
            promotion::on_handover_failed(model, id, why)
        }
        (None, Ok(output)) => on_lab_started(model, output, outcome.steps.clone()),
        (Some(command), Ok(output)) => {
            let handler = handler::handler_of(command);
            let ended = Completed {
                id,
                op: &op,
                outcome: output,
            };
            let effects = handler.on_success(model, &ended);
            if let OpOutput::Sql(result) = output
                && let Some(script) = &model.shared.script
                && script.should_retry(id, result, model.shared.now)
            {
                return effects;
            }

            let (tone, sentence) = handler.describe_completion(model.view(), &ended);
            model.log_command(command, Actor::Lab, tone, sentence, outcome.steps.clone());
            model.shared.journal.link_result(op.entry);
            effects
        }
    }
}

fn record_sql_result(model: &mut ModelMut, id: OpId, outcome: &OpOutcome) {
    match &outcome.result {
        Ok(OpOutput::Sql(result) | OpOutput::Files(result)) => {
            model.shared.statement_ended(id, Some(result));
            model.shared.sql_results.insert(id, result.clone());
            while model.shared.sql_results.len() > MAX_FINISHED_OPS {
                model.shared.sql_results.pop_first();
            }
        }
        Err(_) => model.shared.statement_ended(id, None),
        Ok(_) => {}
    }
}

/// The lesson shows the error of the learner's command, and keeps the output of its own shell commands.
fn record_for_lesson(model: &mut ModelMut, op: &Op, outcome: &OpOutcome) {
    let Some(command) = &op.command else { return };
    let Some(script) = &mut model.shared.script else { return };
    match (op.origin, &outcome.result, command.shell_line()) {
        (CommandOrigin::User, Err(why), _) => script.last_error = Some(format!("{command}: {why}")),
        (CommandOrigin::Script, Ok(OpOutput::Printed(output)), Some(line)) => script.record_output(line, output),
        _ => {}
    }
}

/// Reports that an idle session ended. If its server is down, that is reported already.
pub fn report_lost_session(model: &mut ModelMut, name: &NodeName, message: &str) -> Vec<Effect> {
    if let Some(node) = model.shared.session_lost(name) {
        let text = wording::describe_lost_session(model.view(), name, &node, message);
        model.log(Actor::Lab, Tone::Warn, text);
    }
    Vec::new()
}

fn on_failed(model: &mut ModelMut, op: &Op, why: &str, steps: Vec<ExactStep>) {
    match &op.command {
        None => model.shared.stage = LabStage::Failed(why.to_owned()),
        Some(command) => handler::handler_of(command).on_failure(model),
    }

    let what = op
        .command
        .as_ref()
        .map_or_else(|| "bring-up".to_owned(), ToString::to_string);
    let why = match fatal_server_error_of(model.view(), op) {
        Some(server_error) => format!("{why} ({server_error})"),
        None => why.to_owned(),
    };
    if let LabStage::Failed(reason) = &mut model.shared.stage {
        reason.clone_from(&why);
    }

    let text = format!("{what} failed: {why}");
    match &op.command {
        Some(command) => model.log_command(command, Actor::Lab, Tone::Bad, text, steps),
        None => model.shared.announce(Actor::Lab, Tone::Bad, text, steps),
    }
}

/// The FATAL or PANIC of a server that ended during the operation, and how to fix it.
fn fatal_server_error_of(model: Model, op: &Op) -> Option<String> {
    let dead = model.nodes.iter().filter(|n| n.is_down() && n.state_since >= op.since);
    let mut lines = dead.flat_map(|n| n.logs.iter().rev().map(move |l| (&n.name, l)));
    let (name, fatal) = lines.find(|(_, l)| l.at >= op.since && l.line.is_fatal())?;
    let message = &fatal.line.text;

    // A server that rejects its configuration ends with a line that names the file. The line before says what is wrong
    // in it.
    let config_error = if message.ends_with("contains errors")
        && let Some((_, previous)) = lines.next()
        && let Some((error, _)) = previous.line.text.split_once(" in file ")
    {
        format!("{error}; ")
    } else {
        String::new()
    };

    // The history of a standby that was ahead is not part of its upstream's (docs/facts.md, "Electing
    // safely").
    let fix = if message.starts_with("requested timeline") {
        format!("; `rejoin {name}` fixes it")
    } else if message.ends_with("insufficient parameter settings")
        && let Some(node) = model.node(name)
        && let Some(why) = &node.shortfall
    {
        format!(": {why}; `raise {name}` fixes it")
    } else {
        String::new()
    };

    Some(format!("{name}: {config_error}{message}{fix}"))
}

fn on_lab_started(model: &mut ModelMut, output: &OpOutput, steps: Vec<ExactStep>) -> Vec<Effect> {
    let effects = initial_state::start_writer_and_heartbeat(model, output);
    let count = model.shared.topology.nodes.len() as u64;
    let ms = model.shared.bring_up_ms.unwrap_or_default();
    let text = format!(
        "{} {} up after {:.1} s: PostgreSQL {} ({})",
        count_with_noun(count, "node"),
        singular_or_plural(count, "is", "are"),
        ms as f64 / 1e3,
        model.shared.postgres,
        model.shared.runtime
    );
    model.shared.announce(Actor::Lab, Tone::Good, text, steps);
    effects
}

//! Completion of operations: updates the model and reports the result.

use replab_cluster::command::{Command, CommandOrigin};
use replab_cluster::effect::Effect;
use replab_cluster::failover::poll_standbys::{self, ElectionEnd};
use replab_cluster::failover::promotion;
use replab_cluster::journal::{EntryKind, JournalEntry};
use replab_cluster::old_rules::OldRule;
use replab_cluster::state::initial_state;
use replab_cluster::state::operations::MAX_FINISHED_OPS;
use replab_cluster::{LabStage, Model, ModelMut, Node, Op, wording};
use replab_control::Diagnoser;
use replab_control::commands::handler::{self, Completed};
use replab_control::diagnosis::journal::describe_error_since;
use replab_data::durations::format_seconds;
use replab_data::error_report::{ErrorKind, ErrorReport};
use replab_data::outcome::{OpOutcome, OpOutput};
use replab_data::sentences::Sentences;
use replab_data::text::{count_with_noun, joined, singular_or_plural};
use replab_data::tone::Tone;
use replab_data::{ExactStep, NodeName, OpId};
use replab_lesson::script::Script;

/// Handles the end of an operation.
pub(super) fn complete_operation(
    model: &mut ModelMut,
    lesson: Option<&mut Script>,
    id: OpId,
    outcome: OpOutcome,
) -> Vec<Effect> {
    let Some(op) = model.shared.ops.remove(&id) else {
        model
            .shared
            .report_drift("an operation has ended that the replay didn't start");
        return Vec::new();
    };

    // Why the command fails, although its change was made.
    let mut incomplete = None;
    let mut is_tolerated = false;
    let OpOutcome { result, steps } = outcome;
    let result = match result {
        Ok(OpOutput::Incomplete { output, broken }) => {
            incomplete = Some(describe_broken_standbys(model.view(), &op, &broken));
            is_tolerated = lesson_tolerates_broken_standbys(model.view(), lesson.as_deref(), &op);
            Ok(*output)
        }
        Ok(OpOutput::StandbysPolled(answers)) => {
            match poll_standbys::on_poll_result(model, id, &op, &answers, steps.clone()) {
                Ok(effects) => {
                    model.shared.ops.insert(id, op);
                    return effects;
                }
                Err(ElectionEnd::Cancelled(why)) => {
                    model.shared.record_result(id, Some(why.clone()));
                    return promotion::on_handover_failed(model, id, &why);
                }
                Err(ElectionEnd::Failed(why)) => Err(why.into()),
            }
        }
        Ok(output) => Ok(output),
        Err(error) if error.kind == ErrorKind::Cancelled => {
            on_cancelled(model, id, &op, error);
            return Vec::new();
        }
        Err(error) => {
            // The explanation must not advise the command that has just failed.
            record_attempt(model, id, &op, true);
            Err(explain_failure(model.view(), &op, error))
        }
    };
    record_attempt(model, id, &op, result.is_err() || incomplete.is_some());
    let outcome = OpOutcome { result, steps };

    let failure = match &outcome.result {
        Err(why) => Some(why.message.clone()),
        Ok(_) if is_tolerated => None,
        Ok(_) => incomplete.clone(),
    };
    model.shared.record_result(id, failure);
    record_sql_result(model, id, &outcome);
    let mut script = lesson.filter(|lesson| !lesson.playback.is_suspended);
    if let Some(script) = &mut script {
        record_for_lesson(script, &op, &outcome);
    }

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
            promotion::on_handover_failed(model, id, &why.message)
        }
        (None, Ok(output)) => on_lab_started(model, output, outcome.steps.clone()),
        (Some(command), Ok(output)) => {
            let handler = handler::handler_of(model, command);
            let ended = Completed {
                id,
                op: &op,
                outcome: output,
            };
            let effects = handler.on_success(model, &ended);
            if let OpOutput::Sql(result) = output
                && let Some(script) = script
                && script.should_retry(id, result, model.shared.now)
            {
                return effects;
            }

            let (tone, sentence) = handler.describe_completion(model.view(), &ended);
            let text = Sentences::from(sentence).then(handler.describe_consequences(model.view()));
            model.add_command_entry(
                JournalEntry::new(EntryKind::CommandDone(command.clone()), tone, text)
                    .with_steps(outcome.steps.clone()),
            );
            model.shared.journal.link_result(op.entry);
            if let Some(why) = incomplete {
                let tone = if is_tolerated { Tone::Warn } else { Tone::Bad };
                model.log(EntryKind::BrokenStandbys, tone, format!("{command}: {why}"));
            }
            effects
        }
    }
}

/// Remembers a failed command, so that it isn't advised again. Any change to the cluster may have removed the cause.
fn record_attempt(model: &mut ModelMut, id: OpId, op: &Op, has_failed: bool) {
    let Some(command) = &op.command else { return };
    let mut nodes = command.facts().names.into_iter().filter_map(|name| model.node(&name));
    let was_interrupted = nodes.any(|node| node.state_set_by > Some(id));
    if has_failed && !was_interrupted {
        model.failed_commands.retain(|(_, failed)| failed != command);
        model.group.failed_commands.push((model.shared.now, command.clone()));
    } else if !command.facts().read_only {
        model.failed_commands.clear();
    }
}

/// Gives an error the better message that the model may have.
fn explain_failure(model: Model, op: &Op, error: ErrorReport) -> ErrorReport {
    let handler = op.command.as_ref().map(|command| handler::handler_of(&model, command));
    let explained = handler.and_then(|handler| handler.explain_failure(model));
    let message = explained.unwrap_or_else(|| with_logged_error(model, op, error.message));
    ErrorReport { message, ..error }
}

/// A lesson may leave a standby broken on purpose, to prepare a task. The command still fails for `replab do`, and for
/// a step that expects it to.
fn lesson_tolerates_broken_standbys(model: Model, lesson: Option<&Script>, op: &Op) -> bool {
    let Some(step) = lesson.and_then(Script::current_step) else {
        return false;
    };
    let is_from_step = op.origin == CommandOrigin::Script || (op.origin == CommandOrigin::User && step.by_learner);
    is_from_step && step.refused.is_none() && !model.shared.has_old_rule(OldRule::BrokenStandbyFailsStep)
}

fn record_sql_result(model: &mut ModelMut, id: OpId, outcome: &OpOutcome) {
    match &outcome.result {
        Ok(OpOutput::Sql(result) | OpOutput::Files(result)) => {
            model.shared.statement_ended(id, Some(result));
            model.shared.record_answer(id, Ok(result));
            model.shared.sql_results.insert(id, result.clone());
            while model.shared.sql_results.len() > MAX_FINISHED_OPS {
                model.shared.sql_results.pop_first();
            }
        }
        Err(why) => {
            model.shared.statement_ended(id, None);
            model.shared.record_answer(id, Err(why));
        }
        Ok(_) => {}
    }
}

/// The lesson shows the error of the learner's command, and keeps the output of its own shell commands.
fn record_for_lesson(script: &mut Script, op: &Op, outcome: &OpOutcome) {
    let Some(command) = &op.command else { return };
    match (op.origin, &outcome.result, command.shell_line()) {
        (CommandOrigin::User, Err(why), _) => script.playback.last_error = Some(format!("{command}: {why}")),
        (CommandOrigin::Script, Ok(OpOutput::Printed(output)), Some(line)) => script.record_output(line, output),
        (CommandOrigin::Script, Err(why), Some(line)) => script.record_output(line, why.printed_output()),
        _ => {}
    }
}

/// Reports that an idle session ended. If its server is known to be down, that is reported already.
pub(super) fn report_lost_session(model: &mut ModelMut, name: &NodeName, message: &str) -> Vec<Effect> {
    if let Some(node) = model.shared.session_lost(name) {
        let text = wording::describe_lost_session(model.view(), name, &node, message);
        model.log(EntryKind::SessionEnded, Tone::Warn, text);
    }
    Vec::new()
}

/// Nothing has gone wrong, and nothing needs to be undone, because the reset replaces the cluster.
fn on_cancelled(model: &mut ModelMut, id: OpId, op: &Op, error: ErrorReport) {
    model.shared.record_result(id, Some(error.message.clone()));
    if let Some(command) = &op.command {
        let text = format!("{command}: {error}");
        let kind = EntryKind::CommandFailed(command.clone(), error);
        model.add_command_entry(JournalEntry::new(kind, Tone::Plain, text));
        model.shared.journal.link_result(op.entry);
    }
}

fn on_failed(model: &mut ModelMut, op: &Op, error: &ErrorReport, steps: Vec<ExactStep>) {
    match &op.command {
        None => model.shared.stage = LabStage::Failed(error.message.clone()),
        Some(command) => handler::handler_of(model, command).on_failure(model),
    }

    let what = op
        .command
        .as_ref()
        .map_or_else(|| "bring-up".to_owned(), ToString::to_string);
    if let LabStage::Failed(reason) = &mut model.shared.stage {
        reason.clone_from(&error.message);
    }

    let text = format!("{what} failed: {error}");
    match &op.command {
        Some(command) => model.add_command_entry(
            JournalEntry::new(
                EntryKind::CommandFailed(command.clone(), error.clone()),
                Tone::Bad,
                text,
            )
            .with_steps(steps),
        ),
        None => model
            .shared
            .add_entry(JournalEntry::new(EntryKind::BringUp, Tone::Bad, text).with_steps(steps)),
    }
}

/// Adds to a failure the error of a server that ended during the operation, or of the standby that it was about.
fn with_logged_error(model: Model, op: &Op, why: String) -> String {
    let facts = op.command.as_ref().map_or_default(Command::facts);
    let is_to_stream =
        |node: &&Node| facts.starts_node(&node.name) || (facts.repoints && facts.names.first() == Some(&node.name));
    let ended = model
        .nodes
        .iter()
        .filter(|node| node.is_down() && node.state_since >= op.since);
    let mut concerned = ended.chain(model.nodes.iter().filter(is_to_stream));

    match concerned.find_map(|node| describe_error_since(Diagnoser(model), node, op.since)) {
        Some(error) => format!("{why} ({error})"),
        None => why,
    }
}

/// The failure of an [`OpOutput::Incomplete`]. It quotes one error, because the standbys mostly have the same.
fn describe_broken_standbys(model: Model, op: &Op, broken: &[(NodeName, String)]) -> String {
    let reasons = joined(broken.iter().map(|(_, why)| why), ", and ");
    let mut nodes = broken.iter().filter_map(|(name, _)| model.node(name));
    match nodes.find_map(|node| describe_error_since(Diagnoser(model), node, op.since)) {
        Some(error) => format!("the change was made, but {reasons} ({error})"),
        None => format!("the change was made, but {reasons}"),
    }
}

fn on_lab_started(model: &mut ModelMut, output: &OpOutput, steps: Vec<ExactStep>) -> Vec<Effect> {
    let effects = initial_state::start_writer_and_heartbeat(model, output);
    let count = model.shared.topology.nodes.len() as u64;
    let ms = model.shared.bring_up_ms.unwrap_or_default();
    let text = format!(
        "{} {} up after {}: PostgreSQL {} ({})",
        count_with_noun(count, "node"),
        singular_or_plural(count, "is", "are"),
        format_seconds(ms),
        model.shared.postgres,
        model.shared.runtime
    );
    model
        .shared
        .add_entry(JournalEntry::new(EntryKind::BringUp, Tone::Good, text).with_steps(steps));
    effects
}

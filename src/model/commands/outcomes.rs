//! Completion of operations: updates the model and reports the result.

use crate::model::basics::text::{one_or, plural};
use crate::model::commands::handler::{self, Ended};
use crate::model::commands::operations::ENDED;
use crate::model::failover::{poll_standbys, promotion};
use crate::model::lab::journal::{Tone, Who};
use crate::model::lab::messages::{Effect, Happened, Outcome};
use crate::model::lab::{first_state, wording};
use crate::model::{ExactStep, Model, ModelMut, NodeName, Op, OpId, Stage};

/// Handles the end of an operation.
pub fn done(model: &mut ModelMut, id: OpId, outcome: Outcome) -> Vec<Effect> {
    let Some(op) = model.shared.ops.remove(&id) else { return Vec::new() };
    let outcome = match outcome {
        Outcome { result: Ok(Happened::StandbysPolled(answers)), steps } => {
            if let Some(why) = poll_standbys::called_off(model, id) {
                model.shared.remember(id, Some(why.clone()));
                return promotion::handover_failed(model, id, &why);
            }
            match poll_standbys::polled(model, id, &op, &answers, steps.clone()) {
                Ok(effects) => {
                    model.shared.ops.insert(id, op);
                    return effects;
                }
                Err(why) => Outcome { result: Err(why), steps },
            }
        }
        outcome => outcome,
    };
    model.shared.remember(id, outcome.result.as_ref().err().cloned());
    sql_answered(model, id, &outcome);
    if let Some(command) = &op.command {
        let facts = command.facts();
        let (now, touched) = (model.shared.now, model.nodes_in_scope(&facts, facts.shows_on));
        model.nodes.iter_mut().filter(|n| touched.contains(&n.name)).for_each(|n| n.acted = Some(now));
    }
    match (&op.command, &outcome.result) {
        (_, Err(why)) => {
            failed(model, &op, &why.clone(), outcome.steps.clone());
            model.shared.journal.came_of(op.entry);
            promotion::handover_failed(model, id, why)
        }
        (None, Ok(happened)) => started(model, happened, outcome.steps.clone()),
        (Some(command), Ok(happened)) => {
            let (handler, ended) = (handler::handler_of(command), Ended { id, op: &op, happened });
            let effects = handler.end(model, &ended);
            if let (Happened::Sql(got), Some(script)) = (happened, &model.shared.script)
                && script.is_to_ask_again(id, got, model.shared.now)
            {
                return effects;
            }
            let (tone, sentence) = handler.tell(model.view(), &ended);
            model.note_of(command, Who::Lab, tone, sentence, outcome.steps.clone());
            model.shared.journal.came_of(op.entry);
            effects
        }
    }
}

fn sql_answered(model: &mut ModelMut, id: OpId, outcome: &Outcome) {
    match &outcome.result {
        Ok(Happened::Sql(result) | Happened::Files(result)) => {
            model.shared.session_ended(id, Some(result));
            model.shared.answers.insert(id, result.clone());
            while model.shared.answers.len() > ENDED {
                model.shared.answers.pop_first();
            }
        }
        Err(_) => model.shared.session_ended(id, None),
        Ok(_) => {}
    }
}

/// Reports that an idle session ended. If its server is down, that is reported already.
pub fn session_lost(model: &mut ModelMut, name: &NodeName, said: &str) -> Vec<Effect> {
    if let Some(node) = model.shared.session_lost(name) {
        let text = wording::session_lost(model.view(), name, &node, said);
        model.say(Who::Lab, Tone::Warn, text);
    }
    Vec::new()
}

fn failed(model: &mut ModelMut, op: &Op, why: &str, steps: Vec<ExactStep>) {
    match &op.command {
        None => model.shared.stage = Stage::Failed(why.to_owned()),
        Some(command) => handler::handler_of(command).fail(model),
    }
    let what = op.command.as_ref().map_or_else(|| "bring-up".to_owned(), ToString::to_string);
    let why = &last_error(model.view(), op).map_or_else(|| why.to_owned(), |last| format!("{why} ({last})"));
    if let Stage::Failed(reason) = &mut model.shared.stage {
        reason.clone_from(why);
    }
    let text = format!("{what} failed: {why}");
    match &op.command {
        Some(command) => model.note_of(command, Who::Lab, Tone::Bad, text, steps),
        None => model.shared.announce(Who::Lab, Tone::Bad, text, steps),
    }
}

/// The FATAL or PANIC of a server that ended during the operation, and how to fix it.
fn last_error(model: Model, op: &Op) -> Option<String> {
    let dead = model.nodes.iter().filter(|n| n.is_down() && n.state_since >= op.since);
    let mut said = dead.flat_map(|n| n.logs.iter().rev().map(move |l| (&n.name, l)));
    let (name, last) = said.find(|(_, l)| {
        let line = &l.line;
        l.at >= op.since
            && ["FATAL", "PANIC"].contains(&line.severity.as_str())
            // A client that connects while the server starts or stops gets a FATAL of its own.
            && !line.text.starts_with("the database system is ")
    })?;
    // A server that rejects its configuration ends with a line that names the file. The line before says what is wrong in it.
    let before = said.next().filter(|_| last.line.text.ends_with("contains errors"));
    let wrong = before.and_then(|(_, l)| l.line.text.split_once(" in file ")).map(|(what, _)| format!("{what}; "));
    let low = |name| model.node(name).and_then(|n| n.shortfall.as_ref());
    // The history of a standby that was ahead is not part of its upstream's (facts, "Rejoining the old primary").
    let cure = if last.line.text.starts_with("requested timeline") {
        format!("; `rejoin {name}` fixes it")
    } else if let Some(why) = low(name).filter(|_| last.line.text.ends_with("insufficient parameter settings")) {
        format!(": {why}; `raise {name}` fixes it")
    } else {
        String::new()
    };
    Some(format!("{name}: {}{}{cure}", wrong.unwrap_or_default(), last.line.text))
}

fn started(model: &mut ModelMut, happened: &Happened, steps: Vec<ExactStep>) -> Vec<Effect> {
    let effects = first_state::go_live(model, happened);
    let count = model.shared.topology.nodes.len() as u64;
    let ms = model.shared.bring_up_ms.unwrap_or_default();
    let text = format!(
        "{} {} up after {:.1} s: PostgreSQL {} ({})",
        plural(count, "node"),
        one_or(count, "is", "are"),
        ms as f64 / 1e3,
        model.shared.postgres,
        model.shared.runtime
    );
    model.shared.announce(Who::Lab, Tone::Good, text, steps);
    effects
}

//! Decides whether a command may run now, for keys, prompt, scripts and lessons alike. Each family has its own checks in `judge`.

use crate::model::commands::handler::{self, Admission};
use crate::model::commands::{Command, stale_view};
use crate::model::{Model, Stage};

/// Whether a command may run now. A refusal by an outdated sample doesn't count; any other error says why not and what would help.
pub fn admit(model: Model, command: &Command) -> Admission {
    admit_now(model, command).or_else(|why| if look_is_due(model, command) { Ok(()) } else { Err(why) })
}

/// What a person should know before confirming the command.
pub fn consequence(model: Model, command: &Command) -> String {
    handler::handler_of(command).warn(model)
}

/// Whether the samples that this command is judged by are older than the last act on those nodes: a refusal may be wrong by now.
pub fn look_is_due(model: Model, command: &Command) -> bool {
    stale_view::look_is_due(model, command)
}

/// Whether it may run by the latest samples.
pub fn admit_now(model: Model, command: &Command) -> Admission {
    let facts = command.facts();
    if model.shared.read_only && !facts.only_looks {
        return Err("this lab is read-only: it was started with `--read-only`".to_owned());
    }
    match &model.shared.stage {
        Stage::Starting => return Err("the lab is still starting".to_owned()),
        Stage::Failed(why) => return Err(format!("the lab did not start: {why}")),
        Stage::Live => {}
    }
    if let (Some((_, why)), true) = (&model.shared.engine_down, facts.needs_engine) {
        return Err(format!("the engine doesn't answer ({why})"));
    }
    if model.shared.is_resetting() {
        return Err("the lab is being reset".to_owned());
    }
    handler::handler_of(command).judge(model)
}

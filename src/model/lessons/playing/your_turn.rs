//! Acts that the lesson leaves to the learner: it goes on when the learner has given the command, and `Space` lets the lab give it.
//! A learner may also do something else. Then the lesson stands by, until the cluster is again as it tells.

use crate::model::commands::Command;
use crate::model::lab::groups::Lab;
use crate::model::lab::journal::{Tone, Who};
use crate::model::lessons::playing::{acts, is_read, is_read_by_now, runs_sql, set, task};
use crate::model::lessons::script::Progress;
use crate::model::{Group, NodeName, OpId};

/// Whether the next step is the learner's act: the text before it stays on the screen meanwhile.
pub fn is_next(model: &Lab) -> bool {
    let next = model.shared.script.as_ref().and_then(|s| s.steps.get(s.at + 1).filter(|_| s.auto.is_none()));
    next.is_some_and(|step| step.you) && is_read(&model.shared)
}

/// Whether the lesson waits for the learner's act. Auto-play gives the command itself after the reading time.
pub fn waits(model: &mut Lab, progress: &Progress) -> bool {
    let is_asked =
        model.shared.script.as_ref().is_some_and(|s| s.auto.is_none() && s.step().is_some_and(|step| step.you));
    if matches!(progress, Progress::Fresh) && is_asked && is_read(&model.shared) {
        set(model, Progress::Yours(model.shared.now));
        return true;
    }
    matches!(progress, Progress::Yours(_)) && !is_read_by_now(&model.shared)
}

/// Hears a person's command, which has begun these operations. If the lesson has asked for it, it is the lesson's own act. Otherwise it may
/// lead the cluster away from what the lesson tells, and the journal says what was asked and which command undoes this one.
pub fn heard(model: &mut Lab, command: &Command, ops: &[OpId], undo: Option<Command>) {
    let Some(script) = model.shared.script.as_ref().filter(|script| !script.over()) else { return };
    let wanted = script.wanted().cloned();
    let names: Vec<&NodeName> = model.groups.iter().flat_map(Group::names).collect();
    if wanted.as_ref().is_some_and(|wanted| wanted.comes_to_the_same(command, names.iter().copied())) {
        acts(model);
        runs_sql(model, command.sql(), ops);
        return set(model, Progress::Doing { index: 0, ops: Some(ops.to_vec()), since: model.shared.now });
    }
    // A command that only looks doesn't disturb the lesson.
    if command.facts().only_looks || command.sql().is_some() {
        return;
    }
    let strayed = model.shared.script.as_ref().and_then(|script| script.strayed.clone());
    if let (Some(script), true) =
        (&mut model.shared.script, strayed.is_some() && undo.as_ref().map(ToString::to_string) == strayed)
    {
        // The learner has taken back what led away.
        (script.strayed, script.meddled) = (None, None);
        return;
    }
    if let Some(wanted) = wanted {
        let back = undo.map_or(String::new(), |undo| format!("`{undo}` undoes yours, and "));
        let text = format!("the lesson asks for `{wanted}`, not for `{command}`: {back}`[` begins the chapter anew");
        model.say(Who::Script, Tone::Plain, text);
    }
    let told = Some(command.to_string());
    if let Some(script) = &mut model.shared.script {
        if script.gone.is_none() {
            script.meddled.clone_from(&told);
        }
        script.strayed = told;
    }
}

/// The learner's own act failed: another try is free.
pub fn may_try_again(model: &mut Lab, why: &str) -> bool {
    let is_theirs =
        model.shared.script.as_ref().is_some_and(|s| s.step().is_some_and(|step| step.you)) && is_read(&model.shared);
    if is_theirs {
        model.say(Who::Script, Tone::Warn, format!("{why}; try again, or `[` begins the chapter anew"));
        set(model, Progress::Yours(model.shared.now));
    }
    is_theirs
}

/// A check or an act failed. If a learner reads along and has led the cluster another way, the lesson stands by instead of ending.
pub fn stands_by(model: &mut Lab) -> bool {
    let is_read = is_read(&model.shared) && !task::is_shown(&model.shared);
    let now = model.shared.now;
    let Some(script) = model.shared.script.as_mut().filter(|script| is_read && script.strayed.is_some()) else {
        return false;
    };
    script.meddled = script.strayed.clone();
    if script.gone.replace(now).is_none() {
        let command = script.strayed.clone().unwrap_or_default();
        let text = format!(
            "`{command}` was not part of the lesson. The lesson stands by: Space brings the cluster back to it."
        );
        model.say(Who::Script, Tone::Plain, text);
    }
    true
}

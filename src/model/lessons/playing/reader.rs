//! What a person does with a lesson: read on and back, answer, take a hint, jump to a chapter.

use crate::model::Shared;
use crate::model::commands::{Command, Origin};
use crate::model::lab::groups::Lab;
use crate::model::lab::journal::{Tone, Who};
use crate::model::lab::messages::{Effect, Playback};
use crate::model::lessons::playing::{acts, finish, first_error, is_read, set, task, under_way};
use crate::model::lessons::script::{Jump, Progress, Question, Script, StepKind};

/// Handles a key of the person.
pub fn key(model: &mut Lab, key: Playback) -> Vec<Effect> {
    match key {
        Playback::Leave => leave(model),
        Playback::Return => come_back(model),
        Playback::Next => next(model),
        Playback::Back => back(model),
        Playback::Answer(choice) => answer(model, choice),
        Playback::Hint => hint(model),
        Playback::Jump(chapter) => {
            let to = model.shared.script.as_ref().and_then(|s| s.chapters().nth(chapter)).map(|(at, _)| at);
            jump(model, to);
        }
        Playback::Step(at) => {
            let to = model.shared.script.as_ref().map(|s| at.min(s.steps.len().saturating_sub(1)));
            jump(model, to);
        }
        Playback::Restart => {
            if let Some(script) = &mut model.shared.script {
                (script.began, script.hints_taken) = (None, 0);
                (script.skipped, script.furthest) = (false, 0);
                script.answers.clear();
            }
            jump(model, Some(0));
        }
        Playback::Auto => auto(model),
        Playback::Pace { faster } => {
            if let Some(script) = &mut model.shared.script {
                script.change_pace(faster);
            }
        }
    }
    Vec::new()
}

/// The lesson's sessions stay open, so that it can go on.
fn leave(model: &mut Lab) {
    model.shared.set_aside = model.shared.script.take();
    if let Some(script) = &model.shared.set_aside {
        let text = format!("left the lesson \"{}\"; X comes back to it", script.title);
        model.say(Who::You, Tone::Plain, text);
    }
}

/// The lesson goes on where it was left. What it waited for gets its whole time again.
fn come_back(model: &mut Lab) {
    if model.shared.script.is_some() {
        return;
    }
    model.shared.script = model.shared.set_aside.take();
    let now = model.shared.now;
    if let Some(script) = &mut model.shared.script {
        // Repeated SQL begins again.
        let asks_again = matches!(script.step().map(|s| &s.kind), Some(StepKind::Sql(_)));
        if asks_again && matches!(script.progress, Progress::Doing { ops: None, .. }) {
            script.progress = Progress::Fresh;
        }
        match &mut script.progress {
            Progress::Watching { since, held } => (*since, *held) = (now, None),
            Progress::Doing { since, .. }
            | Progress::Reading(since)
            | Progress::Asking(since)
            | Progress::Yours(since) => *since = now,
            Progress::Fresh => {}
        }
        script.auto = script.auto.map(|_| now);
        let anew = if script.over() { "" } else { "; it knows the cluster as it left it: [ makes it anew" };
        let text = format!("back at the lesson \"{}\"{anew}", script.title);
        model.say(Who::You, Tone::Plain, text);
    }
}

fn next(model: &mut Lab) {
    let now = model.shared.now;
    let Some(script) = &mut model.shared.script else { return };
    if let Some(at) = script.reread {
        let present = script.present_text();
        script.reread =
            (at + 1..script.stands_at()).find(|i| script.steps[*i].is_text()).filter(|i| Some(*i) != present);
        // The reading time begins again: the person comes from an earlier text.
        script.auto = script.auto.map(|_| now);
        return;
    }
    let is_in_the_way = matches!(script.progress, Progress::Yours(_)) && script.meddled.is_some();
    if is_in_the_way || script.stands_by(now).is_some() {
        let here = script.stands_at();
        return jump(model, Some(here));
    }
    if let Progress::Yours(_) = script.progress {
        // The lab gives the command.
        return set(model, Progress::Doing { index: 0, ops: None, since: now });
    }
    if matches!(script.progress, Progress::Reading(_)) {
        let of = match script.step().map(|s| &s.kind) {
            Some(StepKind::Reveal(of)) => Some(*of),
            _ => None,
        };
        let detail = of.map(|of| told(&model.shared, of)).unwrap_or_default();
        finish(model, true, detail);
    }
}

fn auto(model: &mut Lab) {
    let now = model.shared.now;
    if let Some(script) = &mut model.shared.script {
        script.auto = if script.auto.is_some() { None } else { Some(now) };
    }
}

fn back(model: &mut Lab) {
    let Some(script) = &mut model.shared.script else { return };
    let from = script.reread.or(script.present_text()).unwrap_or(0);
    if let Some(before) = (0..from).rev().find(|i| script.steps[*i].is_text()) {
        script.reread = Some(before);
    }
}

fn answer(model: &mut Lab, choice: usize) {
    let Some(script) = &mut model.shared.script else { return };
    let Some(question) = script.question(script.at) else { return };
    if !matches!(script.progress, Progress::Asking(_)) || choice >= question.choices.len() {
        return;
    }
    let detail = format!("answered: {}", question.choices[choice]);
    script.answers.insert(script.at, choice);
    finish(model, true, detail);
}

fn hint(model: &mut Lab) {
    let Some(script) = &mut model.shared.script else { return };
    if script.can_show_way() {
        return task::show_way(model);
    }
    if script.step().is_some_and(|s| s.hints.len() > script.hints) {
        script.hints += 1;
        script.hints_taken += 1;
    }
}

/// Asks a question. It waits for the answer only if a person reads along.
pub fn ask(model: &mut Lab, question: &Question, progress: &Progress) -> bool {
    if let Progress::Asking(_) = progress {
        return false;
    }
    if is_read(&model.shared) {
        set(model, Progress::Asking(model.shared.now));
        return false;
    }
    finish(model, true, format!("{} choices", question.choices.len()))
}

/// The right answer, and whether the person's was right.
pub fn told(model: &Shared, of: usize) -> String {
    let Some(script) = &model.script else { return String::new() };
    let Some(question) = script.question(of) else { return String::new() };
    let right = question.choices.get(question.answer).map_or("", String::as_str);
    match script.answers.get(&of).map(|choice| *choice == question.answer) {
        Some(true) => format!("Right. The answer is: {right}"),
        Some(false) => format!("Not quite. The answer is: {right}"),
        None => format!("The answer is: {right}"),
    }
}

/// Takes the lesson to a step. If a jump is under way, its reset serves this one too.
fn jump(model: &mut Lab, to: Option<usize>) {
    let before = model.shared.script.as_ref().and_then(|s| s.jump.clone());
    let again = before.is_some();
    // `arrived` waits for a reset that isn't this lesson's own, and resets again.
    let reset = before.and_then(|jump| jump.reset).filter(|ids| under_way(&model.shared, ids));
    let (Some(script), Some(to)) = (&mut model.shared.script, to) else { return };
    let here = script.here();
    script.skipped |= to > here.max(script.furthest);
    script.jump = Some(Jump { to, reset });
    script.at = 0;
    script.progress = Progress::Fresh;
    script.results.clear();
    script.statements.clear();
    (script.reread, script.amiss, script.gone) = (None, None, None);
    (script.meddled, script.strayed) = (None, None);
    (script.hints, script.shows_way) = (0, false);
    let chapter = script.steps.get(to).and_then(|step| step.chapter.as_ref());
    let name = match (to, chapter) {
        (0, _) => "the beginning".to_owned(),
        (_, Some(name)) => format!("\"{name}\""),
        (_, None) => format!("step {}", to + 1),
    };
    let what = if again { "rather" } else { "the cluster is made anew and taken" };
    model.say(Who::Script, Tone::Plain, format!("{what} to {name}"));
}

/// Whether the lesson may play on. On the way to another step the cluster is reset first.
pub fn arrived(model: &mut Lab, effects: &mut Vec<Effect>) -> bool {
    let Some(jump) = model.shared.script.as_ref().and_then(|s| s.jump.clone()) else { return true };
    match &jump.reset {
        // Another reset is under way: this lesson waits for its end, and then resets once more.
        None if model.shared.is_resetting() => false,
        None => {
            acts(model);
            match crate::model::lab::routing::request(model, Command::RESET, Origin::Script) {
                Ok((ids, work)) => {
                    effects.extend(work);
                    set_jump(model, Some(Jump { reset: Some(ids), ..jump }));
                }
                Err(why) => give_up(model, &why),
            }
            false
        }
        Some(ids) if under_way(&model.shared, ids) => false,
        Some(ids) => match first_error(&model.shared, ids) {
            Some(why) => {
                give_up(model, &why);
                false
            }
            None => {
                if model.shared.script.as_ref().is_some_and(|s| !s.skims()) {
                    set_jump(model, None);
                }
                true
            }
        },
    }
}

fn set_jump(model: &mut Lab, jump: Option<Jump>) {
    if let Some(script) = &mut model.shared.script {
        script.jump = jump;
    }
}

fn give_up(model: &mut Lab, why: &str) {
    if let Some(script) = model.shared.script.as_mut().filter(|s: &&mut Script| !s.over()) {
        script.at = script.steps.len();
    }
    set_jump(model, None);
    model.say(Who::Script, Tone::Bad, format!("the lesson can't be taken there: {why}"));
}

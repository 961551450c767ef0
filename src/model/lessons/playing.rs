//! Moves a lesson on after each message, as far as it can go. `reader` handles the person's keys.

mod after_act;
mod query;
mod reader;
mod task;
mod your_turn;

pub use reader::key;
pub use your_turn::heard;

use crate::model::commands::{Command, Origin, Sql};
use crate::model::lab::groups::Lab;
use crate::model::lab::journal::{Tone, Who};
use crate::model::lab::messages::Effect;
use crate::model::lessons::condition::{Condition, Value};
use crate::model::lessons::script::{Progress, Script, StepKind, StepResult};
use crate::model::work::verdict::Verification;
use crate::model::{Node, NodeName, Op, OpId, Shared, Stage, Stamp};

/// A command that takes longer hangs, unless its step sets another limit. The longest in good order is a statement in a kept session: 10 minutes.
const COMMAND_WITHIN_MS: u64 = 15 * 60 * 1_000;
/// How many log lines of a node are shown when a step has waited for it in vain.
const LAST_LINES: usize = 3;

/// Moves the lesson on until it has to wait for something.
pub fn advance(model: &mut Lab) -> Vec<Effect> {
    let mut effects = Vec::new();
    if model.shared.stage != Stage::Live || !reader::arrived(model, &mut effects) {
        return effects;
    }
    let now = model.shared.now;
    if let Some(script) = &mut model.shared.script {
        script.began.get_or_insert(now);
    }
    while let Some((step, progress)) = present_step(&model.shared) {
        let now = model.shared.now;
        model.shared.script.iter_mut().for_each(|script| script.enter(now));
        if model.shared.script.as_ref().is_some_and(|script| script.scenes.len() < script.chapters_begun.len()) {
            let scene = model.in_a_line();
            model.shared.script.iter_mut().for_each(|script| script.scenes.push(scene.clone()));
        }
        let moved = match step {
            _ if task::is_left_to_the_learner(&model.shared) => task::pass_over(model),
            StepKind::Task(_) => finish(model, true, String::new()),
            StepKind::Goal { conditions, within_ms, during_ms } => {
                task::goal(model, &conditions, &progress, (within_ms, during_ms))
            }
            StepKind::Say(_) if your_turn::is_next(model) => finish(model, true, String::new()),
            StepKind::Say(_) | StepKind::Look(_) => after_act::look(model, &progress, String::new()),
            StepKind::Ask(question) => reader::ask(model, &question, &progress),
            StepKind::Reveal(of) => {
                let told = reader::told(&model.shared, of);
                after_act::look(model, &progress, told)
            }
            StepKind::Do(_) | StepKind::Together(_) if your_turn::waits(model, &progress) => false,
            StepKind::Do(commands) => match next_of(&commands, &progress) {
                Some(command) => run_commands(model, &[command], progress, &mut effects),
                None => all_done(model),
            },
            StepKind::Together(_) if progress.clone().under_way().0 > 0 => all_done(model),
            StepKind::Together(commands) => run_commands(model, &commands, progress, &mut effects),
            StepKind::Sql(query) => query::run(model, &query, progress, &mut effects),
            StepKind::Wait { condition, within_ms } => wait_for_condition(model, &condition, &progress, within_ms, 0),
            StepKind::Expect { condition, within_ms, during_ms } => {
                wait_for_condition(model, &condition, &progress, within_ms, during_ms)
            }
            StepKind::Pause(ms) => pause(model, &progress, ms),
        };
        if !moved {
            break;
        }
    }
    if model.shared.script.as_ref().is_some_and(Script::over) && model.shared.let_sessions_go() {
        effects.push(Effect::CloseSql);
    }
    effects
}

fn present_step(model: &Shared) -> Option<(StepKind, Progress)> {
    let script = model.script.as_ref()?;
    Some((script.step()?.kind.clone(), script.progress.clone()))
}

fn set(model: &mut Lab, progress: Progress) {
    if let Some(script) = &mut model.shared.script {
        script.progress = progress;
    }
}

/// Whether a person reads along: not if the lesson plays by itself, and not on the way to another step.
fn is_read(model: &Shared) -> bool {
    model.script.as_ref().is_some_and(|s| s.by_hand && !s.skims())
}

/// Whether auto-play has shown the text for long enough.
fn is_read_by_now(model: &Shared) -> bool {
    let left = model.script.as_ref().and_then(|s| s.goes_on_in(model.now));
    left.is_some_and(|(left, _)| left == 0)
}

fn read(model: &mut Lab, progress: &Progress, detail: String) -> bool {
    if let Progress::Reading(_) = progress {
        return is_read_by_now(&model.shared) && finish(model, true, detail);
    }
    if is_read(&model.shared) {
        set(model, Progress::Reading(model.shared.now));
        return false;
    }
    finish(model, true, detail)
}

fn pause(model: &mut Lab, progress: &Progress, ms: u64) -> bool {
    let begun = since(progress, model.shared.now);
    if model.shared.now.ms_since(begun) < ms {
        set(model, Progress::Watching { since: begun, held: None });
        return false;
    }
    finish(model, true, String::new())
}

fn since(progress: &Progress, now: Stamp) -> Stamp {
    match progress {
        Progress::Doing { since, .. }
        | Progress::Watching { since, .. }
        | Progress::Reading(since)
        | Progress::Asking(since)
        | Progress::Yours(since) => *since,
        Progress::Fresh => now,
    }
}

/// An act of the lesson begins: `log` conditions see only later lines.
fn acts(model: &mut Lab) {
    let now = model.shared.now;
    if let Some(script) = &mut model.shared.script {
        (script.acted, script.meddled) = (now, None);
    }
}

/// Notes SQL of the present step for the text after it.
fn runs_sql(model: &mut Lab, sql: Option<&Sql>, ids: &[OpId]) {
    if let (Some(script), Some(sql), [op, ..]) = (&mut model.shared.script, sql, ids) {
        script.runs(sql, *op);
    }
}

fn next_of(commands: &[Command], progress: &Progress) -> Option<Command> {
    commands.get(progress.clone().under_way().0).cloned()
}

/// Begins these commands, all at once, and waits until they are done.
fn run_commands(model: &mut Lab, commands: &[Command], progress: Progress, effects: &mut Vec<Effect>) -> bool {
    let begun = since(&progress, model.shared.now);
    let (index, ops) = progress.under_way();
    let in_words = || commands.iter().map(ToString::to_string).collect::<Vec<_>>().join("; ");
    match ops {
        None => {
            if index == 0 {
                acts(model);
            }
            let mut all = Vec::new();
            for command in commands {
                match crate::model::lab::routing::request(model, command.clone(), Origin::Script) {
                    Ok((ids, work)) => {
                        runs_sql(model, command.sql(), &ids);
                        effects.extend(work);
                        all.extend(ids);
                    }
                    Err(why) if may_fail(&model.shared) => go_on_without(model, &command.to_string(), &why),
                    Err(why) => return done_badly(model, &format!("{command}: {why}")),
                }
            }
            set(model, Progress::Doing { index, ops: Some(all), since: begun });
            true
        }
        Some(ids) if under_way(&model.shared, &ids) => match overdue_command(&model.shared, &ids) {
            // Even if the step may fail: nobody knows what a command that hangs does to the next steps.
            Some(why) => {
                finish(model, false, why);
                end(model)
            }
            None => false,
        },
        Some(ids) => match first_error(&model.shared, &ids).or_else(|| refused(&model.shared, &ids)) {
            Some(why) if !may_fail(&model.shared) => done_badly(model, &format!("{}: {why}", in_words())),
            failed => {
                if let Some(why) = failed {
                    go_on_without(model, &in_words(), &why);
                }
                set(model, Progress::Doing { index: index + 1, ops: None, since: begun });
                true
            }
        },
    }
}

fn overdue_command(model: &Shared, ids: &[OpId]) -> Option<String> {
    let step = model.script.as_ref().and_then(Script::step)?;
    let within_ms = step.within_ms.unwrap_or(COMMAND_WITHIN_MS);
    // While replab itself stood still nothing could end.
    let since = |op: &Op| model.stood_still.map_or(op.since, |still| op.since.max(still));
    let late = |op: &&Op| model.now.ms_since(since(op)) >= within_ms;
    let op = ids.iter().filter_map(|id| model.ops.get(id)).find(late)?;
    let command = op.command.as_ref().map_or(String::new(), ToString::to_string);
    Some(format!("`{command}` has not ended after {} s", within_ms as f64 / 1e3))
}

fn under_way(model: &Shared, ids: &[OpId]) -> bool {
    ids.iter().any(|id| model.ops.contains_key(id))
}

fn first_error(model: &Shared, ids: &[OpId]) -> Option<String> {
    ids.iter().find_map(|id| model.ended.get(id).cloned().flatten())
}

/// PostgreSQL's error. Where a later step asks for what the statement gave, the error is an answer like any other.
fn refused(model: &Shared, ids: &[OpId]) -> Option<String> {
    let script = model.script.as_ref()?;
    let (state, text) = ids.iter().find_map(|id| model.answers.get(id)?.error.as_ref())?;
    let is_answer = script.step()?.refused.is_none() && script.asks_for_sql_result();
    (!is_answer).then(|| format!("{text} (SQLSTATE {state})"))
}

/// Whether the lesson goes on where a command fails or is refused. The learner may have done already what the lab's own way does.
fn may_fail(model: &Shared) -> bool {
    task::is_shown(model) || model.script.as_ref().and_then(Script::step).is_some_and(|s| s.may_fail)
}

/// That is no alarm: what has really failed, the journal tells of itself.
fn go_on_without(model: &mut Lab, command: &str, why: &str) {
    model.say(Who::Script, Tone::Plain, format!("the lesson goes on without `{command}`: {why}"));
}

fn all_done(model: &mut Lab) -> bool {
    done_well(model, String::new())
}

/// The commands succeeded. A step that expects a refusal has failed by that.
fn done_well(model: &mut Lab, detail: String) -> bool {
    let wanted = model.shared.script.as_ref().and_then(Script::step).and_then(|s| s.refused.clone());
    match wanted {
        Some(part) => {
            finish(model, false, format!("nothing was refused; \"{part}\" was to be the reason"));
            end(model)
        }
        None => finish(model, true, detail),
    }
}

/// A command failed or was refused. That ends the lesson, unless the step expects it.
fn done_badly(model: &mut Lab, why: &str) -> bool {
    if task::is_shown(&model.shared) {
        model.say(Who::Script, Tone::Warn, why.to_owned());
        return finish(model, true, why.to_owned());
    }
    let expected = model.shared.script.as_ref().and_then(Script::step).and_then(|s| s.refused.clone());
    if expected.is_none() && your_turn::may_try_again(model, why) {
        return false;
    }
    if expected.is_none() && your_turn::stands_by(model) {
        set(model, Progress::Yours(model.shared.now));
        return false;
    }
    match expected {
        Some(part) if why.contains(&part) => finish(model, true, format!("refused, as expected: {why}")),
        Some(part) => {
            finish(model, false, format!("{why}; \"{part}\" was to be the reason"));
            end(model)
        }
        None => {
            finish(model, false, why.to_owned());
            end(model)
        }
    }
}

enum Watched {
    Held(Seen),
    Missed(Seen),
    Waits,
}

/// What was seen: `detail` for reports, `told` for a person.
struct Seen {
    detail: String,
    told: String,
}

fn wait_for_condition(
    model: &mut Lab,
    condition: &Condition,
    progress: &Progress,
    within_ms: u64,
    during_ms: u64,
) -> bool {
    match watched(model, std::slice::from_ref(condition), progress, (within_ms, during_ms)) {
        Watched::Waits => false,
        Watched::Held(seen) => finish_in_words(model, true, seen.detail, seen.told),
        Watched::Missed(seen) => missed(model, seen),
    }
}

/// A lesson that is read stops: its next texts would be wrong. Without a reader only a failed `wait` stops it: other checks are still worth having.
fn missed(model: &mut Lab, seen: Seen) -> bool {
    if your_turn::stands_by(model) {
        return false;
    }
    let goes_on = task::is_shown(&model.shared)
        || model.shared.script.as_ref().is_some_and(|s| !s.by_hand && s.step().is_some_and(|s| s.word() != "wait"));
    let meddled = model.shared.script.as_ref().and_then(|s| s.meddled.clone());
    let by_whom = meddled.map_or(String::new(), |command| format!("; `{command}` was not part of the lesson"));
    finish_in_words(model, false, seen.detail + &by_whom, seen.told + &by_whom);
    goes_on || end(model)
}

/// Waits until all conditions hold at once, `within_ms` at most, and then until they have held for `during_ms`.
fn watched(
    model: &mut Lab,
    conditions: &[Condition],
    progress: &Progress,
    (within_ms, during_ms): (u64, u64),
) -> Watched {
    let begun = since(progress, model.shared.now);
    if !all_sampled_since(model, begun) {
        set(model, Progress::Watching { since: begun, held: None });
        return Watched::Waits;
    }
    let checked: Vec<_> = conditions.iter().map(|condition| (condition, model.check(condition))).collect();
    let holds = checked.iter().all(|(_, (holds, _))| *holds);
    // If some don't hold, only these are shown.
    let told: Vec<_> =
        checked.iter().filter(|(_, (met, _))| *met == holds).map(|(c, (_, value))| (*c, value)).collect();
    let held = if let Progress::Watching { held, .. } = progress { *held } else { None };
    let waited = model.shared.now.ms_since(begun);
    let seen = |model: &Lab, more: &str| Seen {
        detail: format!("{} (after {waited} ms){more}", each(&told, |c, value| shown(model, c, value))),
        told: format!("{}, after {}", each(&told, |c, value| in_words(model, c, value)), duration_in_words(waited)),
    };
    if holds && model.shared.now.ms_since(held.unwrap_or(model.shared.now)) >= during_ms {
        return Watched::Held(seen(model, ""));
    }
    if !holds && waited >= within_ms {
        // A check without a time limit says enough by its value. For a wait in vain the log may have the reason.
        let node = told.first().and_then(|(condition, _)| condition.node());
        let said = if within_ms > 0 { last_lines(model, node) } else { String::new() };
        return Watched::Missed(seen(model, &said));
    }
    let held = holds.then(|| held.unwrap_or(model.shared.now));
    set(model, Progress::Watching { since: begun, held });
    Watched::Waits
}

fn duration_in_words(ms: u64) -> String {
    if ms < 10_000 { format!("{ms} ms") } else { format!("{} s", ms / 1_000) }
}

fn each(told: &[(&Condition, &Value)], say: impl Fn(&Condition, &Value) -> String) -> String {
    told.iter().map(|(condition, value)| say(condition, value)).collect::<Vec<_>>().join("; ")
}

/// A condition and its value.
fn shown(model: &Lab, condition: &Condition, value: &Value) -> String {
    evidence(model, condition, value).unwrap_or_else(|| format!("{condition}: it is {}", condition.shown(value)))
}

/// The same for a person.
fn in_words(model: &Lab, condition: &Condition, value: &Value) -> String {
    evidence(model, condition, value).unwrap_or_else(|| condition.figure().in_words(value))
}

/// For SQL, the node that answered and the value; for a verdict, its words; None for other conditions.
fn evidence(model: &Lab, condition: &Condition, value: &Value) -> Option<String> {
    match condition.quantity() {
        "sql_value" => model.shared.sql.as_ref().map(|(node, _)| format!("{node} shows {}", condition.shown(value))),
        "verdict" => model.first().verification.as_ref().map(Verification::promises_in_words),
        _ => None,
    }
}

/// The last lines that this node has logged since the lesson's last act; of every node if the condition names none.
fn last_lines(model: &Lab, node: Option<&NodeName>) -> String {
    let since = model.shared.script.as_ref().map(|s| s.acted).unwrap_or_default();
    let concerned = model.iter().flat_map(|m| &m.group.nodes).filter(|n| node.is_none_or(|name| n.name == *name));
    concerned.map(|n| last_of(n, since, if node.is_some() { LAST_LINES } else { 1 })).collect()
}

fn last_of(node: &Node, since: Stamp, most: usize) -> String {
    let lines: Vec<String> = node
        .logs
        .iter()
        .skip(node.logs.len().saturating_sub(most))
        .filter(|l| l.at >= since)
        .map(|l| format!("{} {}", l.line.severity, l.line.text).trim().to_owned())
        .collect();
    if lines.is_empty() { String::new() } else { format!("; {} logged last: {}", node.name, lines.join(" | ")) }
}

/// Whether every node that answers was sampled after `begun`: what was seen before an act must not meet an expectation after it.
/// A node that stops answering is waited for two seconds at most.
fn all_sampled_since(model: &Lab, begun: Stamp) -> bool {
    let looked = |node: &Node| node.look_began().is_some_and(|began| began >= begun);
    model.shared.now.ms_since(begun) > 2_000
        || model.iter().flat_map(|m| &m.group.nodes).filter(|n| n.answers()).all(looked)
}

/// Ends the present step, and goes to the next.
fn finish(model: &mut Lab, ok: bool, detail: String) -> bool {
    finish_in_words(model, ok, detail, String::new())
}

/// The same; `told` is the result for a person.
fn finish_in_words(model: &mut Lab, ok: bool, detail: String, told: String) -> bool {
    let (now, after) = (model.shared.now, model.shared.journal.written());
    let Some(script) = &mut model.shared.script else { return true };
    let begun = since(&script.progress, now);
    let name = script.step().map(|s| s.name.clone()).unwrap_or_default();
    script.results.push(StepResult { ok, ms: now.ms_since(begun), detail: detail.clone(), told, after });
    script.at += 1;
    script.progress = Progress::Fresh;
    script.hints = 0;
    (script.amiss, script.gone) = (None, None);
    script.furthest = script.furthest.max(script.at);
    script.reread = None;
    if !script.skims() {
        script.jump = None;
    }
    if !ok {
        let text = if detail.starts_with(&name) { detail } else { format!("{name}: {detail}") };
        model.say(Who::Script, Tone::Bad, text);
    }
    true
}

/// Ends the lesson early: its next texts would be wrong.
fn end(model: &mut Lab) -> bool {
    let Some(script) = &mut model.shared.script else { return true };
    script.at = script.steps.len();
    script.jump = None;
    if let Some(at) = script.stopped_at() {
        let text =
            format!("the lesson stops here, at step {} of {}: what it has left to tell is not so", at + 1, script.at);
        model.say(Who::Script, Tone::Bad, text);
    }
    true
}

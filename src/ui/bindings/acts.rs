//! What the keys of the main screen do, each a small function named in `bindings::TABLE`.

use crate::keys::{Intent, Key, QuitHow};
use crate::model::commands::admit::admit;
use crate::model::commands::{Command, LinkCommand, MemberCommand, NodeCommand, Power, RuleCommand, WorkloadCommand};
use crate::model::lab::journal::Tone;
use crate::model::lab::messages::Playback;
use crate::model::lessons::script::{Progress, Step};
use crate::model::network::links::{Harm, Which};
use crate::model::nodes::sample::{NodeState, Role};
use crate::model::replication::sync_rule::SyncRule;
use crate::model::{Lab, Model, Node, NodeName};
use crate::ui::bindings::Made;
use crate::ui::lesson::sql_answers;
use crate::ui::topology;
use crate::ui::view::{Panel, View, Window};
use crate::ui::windows::confirm::{ConfirmWindow, Question};
use crate::ui::windows::cursor::round;
use crate::ui::windows::files::FilesWindow;
use crate::ui::windows::follow::FollowWindow;
use crate::ui::windows::input_line::InputLine;
use crate::ui::windows::logs::LogsWindow;
use crate::ui::windows::sql::SqlWindow;
use crate::ui::windows::steps::StepsWindow;

fn node<'a>(model: Model<'a>, view: &View) -> Made<&'a Node> {
    view.selected(model).ok_or_else(|| "there is no node yet".to_owned())
}

pub(in crate::ui) fn name(model: Model, view: &View) -> Made<NodeName> {
    Ok(node(model, view)?.name.clone())
}

/// The node is asked while the window opens.
pub(in crate::ui) fn files(model: Model, view: &mut View) -> Made<Option<Intent>> {
    if view.past.is_some() {
        return Err("only a server that runs can be asked for its files".to_owned());
    }
    let node = name(model, view)?;
    let command = Command::from(NodeCommand::Files(node.clone()));
    admit(model, &command)?;
    view.windows.push(Box::new(FilesWindow { node, scroll: 0 }));
    Ok(Some(Intent::Command(command)))
}

pub(in crate::ui) fn freeze(model: Model, view: &View) -> Made<Command> {
    let node = node(model, view)?;
    let name = node.name.clone();
    Ok(if node.state == NodeState::Frozen { Power::Thaw.of(name) } else { Power::Freeze.of(name) })
}

pub(in crate::ui) fn on_off(model: Model, view: &View) -> Made<Command> {
    let node = node(model, view)?;
    let name = node.name.clone();
    let down = matches!(node.state, NodeState::Exited(_) | NodeState::Created);
    Ok(if down { Power::Start.of(name) } else { Power::Stop.of(name) })
}

pub(in crate::ui) fn cut(model: Model, view: &View) -> Made<Command> {
    let node = node(model, view)?;
    let me = node.name.clone();
    let upstream = node.upstream.clone().filter(|_| node.role() != Some(Role::Primary));
    let Some(up) = upstream else {
        return Err(format!("{me} follows nobody: select a standby, x cuts its link to its upstream"));
    };
    let cut = model.is_cut(&up, &me);
    let link = Which::Between(up.into(), me.into());
    Ok(if cut { LinkCommand::Heal(link).into() } else { LinkCommand::Harm(Harm::Cut, link).into() })
}

pub(in crate::ui) fn replay(model: Model, view: &View) -> Made<Command> {
    let node = node(model, view)?;
    let paused = node.sample.as_ref().is_some_and(|s| s.replay_paused);
    Ok(if paused {
        NodeCommand::ResumeReplay(node.name.clone()).into()
    } else {
        NodeCommand::PauseReplay(node.name.clone()).into()
    })
}

pub(in crate::ui) fn follow(model: Model, view: &View) -> Made<Box<dyn Window>> {
    let node = node(model, view)?;
    if node.role() == Some(Role::Primary) {
        return Err(format!("{} is a primary; select a standby", node.name));
    }
    if model.nodes.len() < 2 {
        return Err("there is no other node".to_owned());
    }
    Ok(Box::new(FollowWindow { standby: node.name.clone(), choice: 0 }))
}

pub(in crate::ui) fn add(model: Model, view: &View) -> Made<Command> {
    let from = name(model, view)?;
    let free = (1..1_000).filter_map(|n| format!("s{n}").parse::<NodeName>().ok()).find(|n| model.node(n).is_none());
    let name = free.ok_or("there are too many nodes")?;
    let from = Some(from).filter(|f| Some(f) != model.primary.as_ref());
    Ok(MemberCommand::Add { name, from }.into())
}

pub(in crate::ui) fn sql(model: Model, view: &View) -> Made<Box<dyn Window>> {
    Ok(Box::new(SqlWindow::new(name(model, view)?)))
}

pub(in crate::ui) fn logs(model: Model, view: &View, typing: bool) -> Made<Box<dyn Window>> {
    Ok(Box::new(LogsWindow { node: name(model, view)?, filter: InputLine::default(), typing, up: 0 }))
}

/// The standbys of the server that the clients write to, in the order shown.
fn standbys(model: Model) -> Vec<String> {
    let follows = |n: &&Node| n.upstream.is_some() && n.upstream.as_ref() == model.serving();
    model.nodes.iter().filter(follows).map(|n| n.name.to_string()).collect()
}

pub(in crate::ui) fn next_rule(model: Model, _: &View) -> Made<Command> {
    let names = standbys(model);
    if names.is_empty() {
        return Err(model.serving().map_or_else(
            || "there is no primary".to_owned(),
            |server| format!("{server} has no standby to wait for"),
        ));
    }
    let mut rules = vec![SyncRule::Off, SyncRule::First(1, names.clone())];
    if names.len() > 1 {
        rules.push(SyncRule::First(2, names.clone()));
        rules.push(SyncRule::Any(1, names));
    }
    let now = model.serving_rule().and_then(|r| rules.iter().position(|x| *x == r));
    let next = now.map_or(0, |i| (i + 1) % rules.len());
    Ok(RuleCommand::Sync(rules.swap_remove(next)).into())
}

pub(in crate::ui) fn next_level(model: Model) -> Command {
    WorkloadCommand::Commit(model.writer.plan.level.next()).into()
}

pub(in crate::ui) fn cancel(model: Model, _: &View) -> Made<Command> {
    if model.waiting().is_empty() {
        Err("no commit waits for a standby".to_owned())
    } else {
        Ok(RuleCommand::Cancel.into())
    }
}

pub(in crate::ui) fn heal_all(model: Model, _: &View) -> Made<Command> {
    if model.faults().is_empty() { Err("nothing is broken".to_owned()) } else { Ok(Command::HEAL) }
}

pub(in crate::ui) fn next_step(model: Model, view: &mut View) -> Made<Option<Intent>> {
    if let Some(why) = why_no_next(model) {
        return Err(why);
    }
    view.scroll.remove(&Panel::Lesson);
    Ok(Some(Intent::Play(Playback::Next)))
}

pub(in crate::ui) fn why_no_next(model: Model) -> Option<String> {
    let why = match &model.shared.script {
        None => "no lesson plays",
        Some(script) if script.stands_by(model.shared.now).is_some() || script.wanted().is_some() => return None,
        Some(script) if script.stopped_at().is_some() && script.reread.is_none() => {
            "the lesson stopped: its step failed. [ makes the cluster anew, X leaves the lesson"
        }
        Some(script) if script.over() && script.reread.is_none() => {
            "the lesson is over; X leaves it, and the lab stays"
        }
        Some(script) if script.reread.is_some() => return None,
        Some(script) if matches!(script.progress, Progress::Asking(_)) => {
            "the lesson asks: answer with a digit, or H for a hint"
        }
        Some(script) if !script.goal().is_empty() => "the lesson goes on when the goal is reached; H gives a hint",
        Some(script) if !matches!(script.progress, Progress::Reading(_)) => {
            "the lesson goes on by itself when this step is done"
        }
        Some(_) => return None,
    };
    Some(why.to_owned())
}

/// Keys that move the lesson in another way than on; None for other keys, and where no lesson plays.
pub(in crate::ui) fn in_lesson(model: Model, key: Key) -> Option<Playback> {
    let script = model.shared.script.as_ref()?;
    let chapter = |step: usize| script.chapters().position(|(at, _)| at == step);
    match key {
        Key::Char(digit @ '1'..='9') if matches!(script.progress, Progress::Asking(_)) => {
            Some(Playback::Answer(digit as usize - '1' as usize))
        }
        Key::Char('<') => Some(Playback::Pace { faster: false }),
        Key::Char('>') => Some(Playback::Pace { faster: true }),
        Key::Char('[') => Some(chapter(script.chapter_back()).map_or(Playback::Restart, Playback::Jump)),
        Key::Char(']') => script.chapter_on().and_then(chapter).map(Playback::Jump),
        _ => None,
    }
}

pub(in crate::ui) fn reread(model: Model, view: &mut View) -> Made<Option<Intent>> {
    let script = model.shared.script.as_ref().ok_or("no lesson plays")?;
    let from = script.reread.unwrap_or(script.stands_at()).min(script.steps.len());
    if !script.steps[..from].iter().any(Step::is_text) {
        return Err("this is the lesson's first text".to_owned());
    }
    view.scroll.remove(&Panel::Lesson);
    Ok(Some(Intent::Play(Playback::Back)))
}

pub(in crate::ui) fn hint(model: Model, view: &mut View) -> Made<Option<Intent>> {
    let script = model.shared.script.as_ref().ok_or("no lesson plays")?;
    match script.step().map(|s| s.hints.len()) {
        Some(n) if n > script.hints || script.can_show_way() => {
            view.scroll.remove(&Panel::Lesson);
            Ok(Some(Intent::Play(Playback::Hint)))
        }
        Some(0) | None => Err("the lesson has no hint for this step".to_owned()),
        Some(_) => Err("that was the last hint of this step".to_owned()),
    }
}

pub(in crate::ui) fn auto(model: Model, view: &mut View) -> Made<Option<Intent>> {
    let script = model.shared.script.as_ref().ok_or("no lesson plays")?;
    if script.over() {
        return Err("the lesson is over".to_owned());
    }
    let text = if script.auto.is_some() {
        "each text waits for Space again"
    } else {
        "the lesson goes on by itself; questions wait for you; < and > change the pace"
    };
    view.say(Tone::Plain, text);
    Ok(Some(Intent::Play(Playback::Auto)))
}

pub(in crate::ui) fn leave(model: Model, view: &mut View) -> Made<Option<Intent>> {
    match (&model.shared.script, &model.shared.set_aside) {
        (Some(script), _) => {
            let text = if script.over() {
                "X shows the lesson again"
            } else {
                "X comes back to the lesson: it waits where it is, and the lab is yours"
            };
            view.say(Tone::Plain, text);
            Ok(Some(Intent::Play(Playback::Leave)))
        }
        (None, Some(_)) => Ok(Some(Intent::Play(Playback::Return))),
        (None, None) => Err("no lesson plays".to_owned()),
    }
}

pub(in crate::ui) fn next_lesson(model: Model, view: &mut View) -> Made<Option<Intent>> {
    let script = model.shared.script.as_ref().ok_or("no lesson plays")?;
    if !script.over() && view.class.is_none() {
        return Err("the lesson is not over yet; C shows what comes".to_owned());
    }
    let next = view.next_lesson(script).ok_or("this was the last lesson")?;
    if !script.over() {
        // A class that is late goes on before the end.
        view.windows.push(Box::new(ConfirmWindow { question: Question::Next(next), choice: 0 }));
        return Ok(None);
    }
    Ok(Some(Intent::Quit(QuitHow::Next(next))))
}

pub(in crate::ui) fn mouse(view: &mut View) -> Intent {
    view.mouse = !view.mouse;
    let text = if view.mouse {
        "the mouse selects panels and nodes again"
    } else {
        "the mouse is free: select text with it; m takes it back"
    };
    view.say(Tone::Plain, text);
    Intent::Mouse(view.mouse)
}

pub(in crate::ui) fn copy(model: Model, view: &mut View) -> Made<Option<Intent>> {
    // An entry that the user has chosen comes first.
    if let Some(sql) = sql_answers::to_copy(model).filter(|_| view.journal.is_none()) {
        return Ok(Some(view.copy(sql, ": the lesson's SQL")));
    }
    StepsWindow::new(model, view).copy(model, view).map(Some).ok_or_else(|| "the journal is empty".to_owned())
}

pub(in crate::ui) fn next_group(lab: &Lab, view: &mut View) {
    if lab.count() < 2 {
        view.say(Tone::Plain, "this lab has one group");
        return;
    }
    view.group = (view.group + 1) % lab.count();
    view.node = None;
}

pub(in crate::ui) fn step(lab: &Lab, view: &mut View, by: isize) {
    let model = lab.nth(view.group);
    match view.focus {
        Panel::Cluster => choose(lab, view, by),
        Panel::Journal => {
            // Below the newest entry, the cursor follows new ones.
            let end = model.shared.journal.written();
            let now = view.journal.and_then(|n| model.entry(n)).map_or(end, |(n, _)| n);
            let next = now.saturating_add_signed(by);
            view.journal = model.entry(next).map(|(n, _)| n).filter(|_| next < end);
        }
        panel => {
            let line = view.scroll.entry(panel).or_default();
            *line = line.saturating_add_signed(by).min(10_000);
        }
    }
}

/// The cluster panel needs no pages: during a lesson, the lesson's text moves instead.
pub(in crate::ui) fn page(lab: &Lab, view: &mut View, by: isize) {
    if view.focus == Panel::Cluster && lab.shared.script.is_some() {
        let line = view.scroll.entry(Panel::Lesson).or_default();
        *line = line.saturating_add_signed(by * 5).min(1_000);
    } else {
        step(lab, view, by * 10);
    }
}

fn choose(lab: &Lab, view: &mut View, by: isize) {
    let order = topology::order(lab);
    let now =
        view.selected(lab.nth(view.group)).and_then(|n| order.iter().position(|(_, o)| *o == n.name)).unwrap_or(0);
    // From the last node the arrow leads to the first; Home and End stay at the ends.
    let clamped = || now.saturating_add_signed(by).min(order.len().saturating_sub(1));
    let next = if by.abs() == 1 { round(now, by, order.len()) } else { clamped() };
    if let Some((group, node)) = order.into_iter().nth(next) {
        (view.group, view.node) = (group, Some(node));
    }
}

pub(in crate::ui) fn turn(lab: &Lab, view: &mut View, by: isize) {
    let panels = Panel::all_of(lab.first());
    let now = panels.iter().position(|p| *p == view.focus).unwrap_or(0);
    let next = round(now, by, panels.len());
    view.focus_on(panels[next]);
}

pub(in crate::ui) fn details(lab: &Lab, view: &mut View) {
    if view.focus == Panel::Journal {
        view.windows.push(Box::new(StepsWindow::new(lab.nth(view.group), view)));
    } else {
        view.zoom = !view.zoom;
    }
}

pub(in crate::ui) fn back(_: &Lab, view: &mut View) {
    if view.zoom || view.large {
        (view.zoom, view.large) = (false, false);
    } else if view.journal.is_some() {
        view.journal = None;
    } else if view.focus != Panel::Cluster {
        view.focus_on(Panel::Cluster);
    } else {
        view.node = None;
    }
}

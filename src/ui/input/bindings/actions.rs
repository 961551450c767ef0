//! The key handlers of the main screen, referenced from `bindings::TABLE`.

use replab_cluster::LabStage;
use replab_cluster::command::{
    Command, HandoverCommand, LinkCommand, MemberCommand, NodeCommand, RuleCommand, WorkloadCommand,
};
use replab_data::NodeName;
use replab_data::action::PowerAction;
use replab_data::network::links::{LinkEnd, LinkFaultKind, LinkSelector};
use replab_data::nodes::sample::NodeState;
use replab_data::tone::Tone;
use replab_lab::{Lab, LabModel};
use replab_lesson::playback::Playback;
use replab_lesson::script::{Script, Step, StepProgress};

use crate::input::DOUBLE_PRESS_MS;
use crate::input::keys::{Intent, Key, QuitMode};
use crate::panels::lesson::{copy, sql_answers};
use crate::panels::topology;
use crate::screen::layout;
use crate::view::{KeyResult, Panel, View};
use crate::windows::confirm::{ConfirmWindow, Confirmation};
use crate::windows::cursor::{clamped_index, wrapped_index};
use crate::windows::steps::StepsWindow;

pub(crate) fn selected_node_name(model: LabModel, view: &View) -> KeyResult<NodeName> {
    Ok(view.require_selected_node(model)?.name.clone())
}

pub(crate) fn running_lesson(model: LabModel<'_>) -> KeyResult<&Script> {
    model.script().ok_or_else(|| "no lesson is running".to_owned())
}

pub(crate) fn toggle_freeze(model: LabModel, view: &View) -> KeyResult<Command> {
    let node = view.require_selected_node(model)?;
    let action = if node.is_frozen() {
        PowerAction::Thaw
    } else {
        PowerAction::Freeze
    };
    Ok(Command::power(action, node.name.clone()))
}

pub(crate) fn promote(model: LabModel, view: &View) -> KeyResult<Command> {
    let node = view.require_selected_node(model)?;
    if model.primary.as_ref() == Some(&node.name) && node.has_failed() {
        return Err(format!(
            "{} is the failed primary: O fails over, or select a standby to promote",
            node.name
        ));
    }
    Ok(HandoverCommand::Promote(node.name.clone()).into())
}

pub(crate) fn stop_or_start(model: LabModel, view: &View) -> KeyResult<Command> {
    let node = view.require_selected_node(model)?;
    // Pressing the key twice must not undo it.
    let has_just_changed = node.state_set_by.is_some() && model.shared.now.ms_since(node.state_since) < DOUBLE_PRESS_MS;
    if model.script().is_none()
        && node.is_running()
        && (has_just_changed || model.pending_start_of(&node.name).is_some())
    {
        return Err(format!("{} is only just starting", node.name));
    }

    let is_down = matches!(node.state, NodeState::Exited(_) | NodeState::Created);
    let action = if is_down { PowerAction::Start } else { PowerAction::Stop };
    Ok(Command::power(action, node.name.clone()))
}

pub(crate) fn toggle_cut(model: LabModel, view: &View) -> KeyResult<Command> {
    let node = view.require_selected_node(model)?;
    let name = LinkEnd::from(node.name.clone());
    let (others, link) = if let Some(upstream) = topology::upstream(node) {
        let upstream = LinkEnd::from(upstream.clone());
        (vec![upstream.clone()], LinkSelector::Between(upstream, name.clone()))
    } else {
        let mut others = primaries_linked_with(model, &node.name);
        if others.is_empty() {
            let of_group = model.node_names().filter(|other| **other != node.name);
            others.extend(of_group.cloned().map(LinkEnd::from));
        }
        (others.clone(), LinkSelector::Across(vec![name.clone()], others))
    };
    if others.is_empty() {
        return Err(format!("{name} is the only server, so it has no link to cut"));
    }

    let command = if others.iter().all(|other| model.shared.links.is_cut(other, &name)) {
        LinkCommand::Heal(link)
    } else {
        LinkCommand::Inject(LinkFaultKind::Cut, link)
    };
    Ok(command.into())
}

/// The primaries of other groups that this node publishes to or subscribes to.
fn primaries_linked_with(model: LabModel, node: &NodeName) -> Vec<LinkEnd> {
    let linked = model.linked_nodes().into_iter();
    let others = linked.filter(|other| model.node(other).is_none() && model.group_name.is_some());
    if model.primary.as_ref() == Some(node) {
        others.cloned().map(LinkEnd::from).collect()
    } else {
        Vec::new()
    }
}

pub(crate) fn toggle_replay_pause(model: LabModel, view: &View) -> KeyResult<Command> {
    let node = view.require_selected_node(model)?;
    let paused = node.sample.as_ref().is_some_and(|s| s.replay_paused);
    let name = node.name.clone();
    if node.is_at_recovery_target() {
        return Err(format!(
            "{name} is at its recovery target, so resuming would make it a primary. p promotes it"
        ));
    }

    let command = if paused {
        NodeCommand::ResumeReplay(name)
    } else {
        NodeCommand::PauseReplay(name)
    };
    Ok(command.into())
}

#[expect(clippy::unnecessary_wraps, reason = "it is a key handler")]
pub(crate) fn next_commit_level(model: LabModel, _: &View) -> KeyResult<Command> {
    let writer = &model.writer;
    let current = writer.plan.level.unwrap_or(writer.default_level.level);
    Ok(WorkloadCommand::Commit(writer.choice_for(current.next_level_wrapping())).into())
}

pub(crate) fn add_standby(model: LabModel, view: &View) -> KeyResult<Command> {
    let selected = selected_node_name(model, view)?;
    let free = (1..1_000)
        .filter_map(|n| format!("s{n}").parse::<NodeName>().ok())
        .find(|n| model.node(n).is_none());
    let name = free.ok_or("there are too many nodes")?;

    let is_primary = model.primary.as_ref() == Some(&selected);
    let from = if is_primary { None } else { Some(selected) };
    Ok(MemberCommand::Add { name, from }.into())
}

pub(crate) fn cancel_waiting_commit(model: LabModel, _: &View) -> KeyResult<Command> {
    if model.commits_awaiting_standby().is_empty() {
        return Err("no commit is waiting for a standby".to_owned());
    }
    Ok(RuleCommand::Cancel.into())
}

pub(crate) fn heal_all(model: LabModel, _: &View) -> KeyResult<Command> {
    if !model.lab_faults().is_empty() {
        return Ok(Command::HEAL);
    }

    Err(match model.badges().first() {
        Some(badge) => format!("there is no fault to heal, but {}: Y says why", badge.summary),
        None => "nothing is broken".to_owned(),
    })
}

pub(crate) fn open_history(model: LabModel, _: &mut View) -> KeyResult<Option<Intent>> {
    if model.shared.stage == LabStage::Live {
        Ok(Some(Intent::Past))
    } else {
        Err("nothing has happened yet".into())
    }
}

pub(crate) fn report_learner_is_stuck(_: LabModel, view: &mut View) -> KeyResult<Option<Intent>> {
    if view.pair.is_none() {
        return Err("this lab hasn't joined a class (--join)".to_owned());
    }
    Ok(Some(Intent::Stuck))
}

pub(crate) fn next_step(model: LabModel, view: &mut View) -> KeyResult<Option<Intent>> {
    if let Some(why) = why_next_step_is_blocked(model, view) {
        return Err(why);
    }

    view.scroll.remove(&Panel::Lesson);
    let script = running_lesson(model)?;
    if let Some(step) = view.presenter_step(model) {
        return Ok(view.take_presenter_step(step, script));
    }

    if script.needs_new_lab() && script.playback.reread.is_none() {
        if view.file_error.is_some() {
            return Err("the file has an error, so the new lab can't be opened yet".to_owned());
        }
        let (text_number, _) = script.page_number_and_total();
        return Ok(Some(Intent::Quit(QuitMode::Reopen(text_number))));
    }

    let playback = match script.shown_mistake(model.shared.now) {
        Some(_) => Playback::Step(script.step_to_retry()),
        None => Playback::Next,
    };
    Ok(Some(Intent::Play(playback)))
}

pub(crate) fn keep_cluster(model: LabModel, _: &mut View) -> KeyResult<Option<Intent>> {
    let script = running_lesson(model)?;
    if script.can_keep_cluster(model.shared.now) {
        Ok(Some(Intent::Play(Playback::KeepCluster)))
    } else if script.offers_rebuild(model.shared.now) {
        Err("the lesson can't continue on this cluster: Space rebuilds it".to_owned())
    } else {
        Err("the lesson isn't offering to rebuild the cluster".to_owned())
    }
}

pub(crate) fn why_next_step_is_blocked(model: LabModel, view: &View) -> Option<String> {
    let Some(script) = model.script() else {
        return running_lesson(model).err();
    };

    let now = model.shared.now;
    let is_off_course =
        script.offers_rebuild(now) || script.suspending_command(now).is_some() || script.shown_mistake(now).is_some();
    if is_off_course
        || script.is_learners_turn()
        || script.playback.reread.is_some()
        || view.presenter_step(model).is_some()
    {
        return None;
    }

    let why = if script.fatal_step_index().is_some() {
        "the lesson stopped because a step failed. [ rebuilds the cluster, X leaves the lesson"
    } else if script.is_over() && view.is_presenting(script) {
        "this was the last lesson of the class; q quits"
    } else if script.is_over() {
        "the lesson is over; X leaves it, and the lab stays"
    } else if matches!(script.playback.progress, StepProgress::Asking(_)) {
        "a question is open: answer with a digit, or H for a hint"
    } else if script.has_open_task() {
        "the lesson continues when the goal is reached; H gives a hint"
    } else if matches!(script.playback.progress, StepProgress::Reading(_)) {
        return None;
    } else {
        "the lesson continues when this step is done"
    };
    Some(why.to_owned())
}

/// The keys that answer, change the pace or go to a chapter; None for other keys, and where no lesson plays.
pub(crate) fn lesson_playback_for_key(model: LabModel, key: Key) -> Option<Playback> {
    let script = model.script()?;
    let chapter = |step: usize| script.chapters().position(|(at, _)| at == step);
    match key {
        Key::Char(digit @ '1'..='9') if script.is_awaiting_answer() => {
            Some(Playback::Answer(digit as usize - '1' as usize))
        }
        Key::Char('<') => Some(Playback::Pace { faster: false }),
        Key::Char('>') => Some(Playback::Pace { faster: true }),
        Key::Char('[') => Some(chapter(script.previous_chapter()).map_or(Playback::Restart, Playback::Jump)),
        Key::Char(']') => script.next_chapter().and_then(chapter).map(Playback::Jump),
        _ => None,
    }
}

pub(crate) fn go_back_to_previous_text(model: LabModel, view: &mut View) -> KeyResult<Option<Intent>> {
    let script = running_lesson(model)?;
    let from = script
        .playback
        .reread
        .unwrap_or(script.current_index())
        .min(script.steps.len());
    if !script.steps[..from].iter().any(Step::is_text) {
        return Err("this is the lesson's first text".to_owned());
    }
    view.scroll.remove(&Panel::Lesson);
    Ok(Some(Intent::Play(Playback::Back)))
}

pub(crate) fn test_repair(model: LabModel, _: &mut View) -> KeyResult<Option<Intent>> {
    if running_lesson(model)?.experiments().is_empty() {
        return Err("there is no repair to test here".to_owned());
    }
    Ok(Some(Intent::Play(Playback::Test)))
}

pub(crate) fn show_next_hint(model: LabModel, view: &mut View) -> KeyResult<Option<Intent>> {
    let script = running_lesson(model)?;
    match script.current_step().map(|s| s.hints.len()) {
        Some(n) if n > script.playback.hints || script.can_show_solution() => {
            view.scroll.remove(&Panel::Lesson);
            Ok(Some(Intent::Play(Playback::Hint)))
        }
        _ if script.can_give_up() => {
            view.windows.push(Box::new(ConfirmWindow {
                question: Confirmation::GiveUp,
                choice: 1,
            }));
            Ok(None)
        }
        Some(0) | None => Err("the lesson has no hint for this step".to_owned()),
        Some(_) => Err("that was the last hint for this step".to_owned()),
    }
}

pub(crate) fn toggle_autoplay(model: LabModel, view: &mut View) -> KeyResult<Option<Intent>> {
    let script = running_lesson(model)?;
    if script.is_over() {
        return Err("the lesson is over".to_owned());
    }

    let text = if script.playback.autoplay_since.is_some() {
        "autoplay is off: each text waits for Space"
    } else {
        "autoplay is on; questions wait for you; < and > change the pace"
    };
    view.show_toast(Tone::Plain, text);
    Ok(Some(Intent::Play(Playback::Auto)))
}

pub(crate) fn leave_or_resume_lesson(model: LabModel, view: &mut View) -> KeyResult<Option<Intent>> {
    if let Some(suggestions) = &mut view.suggestions {
        suggestions.is_hidden = !suggestions.is_hidden;
        return Ok(None);
    }
    if model.lesson().is_some_and(|lesson| lesson.playback.is_suspended) {
        return Ok(Some(Intent::Play(Playback::Return)));
    }

    let text = if running_lesson(model)?.is_over() {
        "X shows the lesson again"
    } else {
        "X returns to the lesson: until then it is paused, and the lab is yours"
    };
    view.show_toast(Tone::Plain, text);
    Ok(Some(Intent::Play(Playback::Leave)))
}

pub(crate) fn next_lesson(model: LabModel, view: &mut View) -> KeyResult<Option<Intent>> {
    let script = running_lesson(model)?;
    if !script.is_over() && view.class.is_none() && view.pair.is_none() {
        return Err("the lesson is not over yet; C shows what is left".to_owned());
    }

    let next = view.next_lesson_name(script)?;
    if !script.is_over() {
        // A class that is running late may skip the rest.
        view.windows.push(Box::new(ConfirmWindow {
            question: Confirmation::Next(next),
            choice: 0,
        }));
        return Ok(None);
    }

    Ok(Some(Intent::Quit(QuitMode::Next(next))))
}

pub(crate) fn toggle_mouse_capture(view: &mut View) -> Intent {
    view.mouse = !view.mouse;
    let text = if view.mouse {
        "the mouse selects panels and nodes again"
    } else {
        "the mouse is released: select text with it; m captures it again"
    };
    view.show_toast(Tone::Plain, text);
    Intent::Mouse(view.mouse)
}

pub(crate) fn copy_sql_or_journal_entry(model: LabModel, view: &mut View) -> KeyResult<Option<Intent>> {
    // An entry that the user has chosen comes first.
    if view.journal.is_none()
        && let Some(intent) = copy::next_shown_command(model, view)
    {
        return Ok(Some(intent));
    }
    if view.journal.is_none()
        && let Some(sql) = sql_answers::to_copy(model)
    {
        return Ok(Some(view.copy_to_clipboard(sql, ": the lesson's SQL")));
    }

    let intent = StepsWindow::new(model, view)
        .copy(model, view)
        .ok_or("the journal is empty")?;
    Ok(Some(intent))
}

pub(crate) fn select_next_group(lab: &Lab, view: &mut View) {
    if lab.group_count() < 2 {
        view.show_toast(Tone::Plain, "this lab has one group");
        return;
    }
    view.group = (view.group + 1) % lab.group_count();
    view.node = None;
}

pub(crate) fn move_cursor(lab: &Lab, view: &mut View, by: isize) {
    let model = lab.group_at(view.group);
    match view.focus {
        Panel::Cluster | Panel::Console => select_node(lab, view, by),
        Panel::Trace => crate::panels::trace::step(model, view, by),
        Panel::Journal => {
            // Below the newest entry, the cursor follows new ones.
            let end = model.shared.journal.total_entries_written();
            let current = view
                .journal
                .and_then(|n| model.visible_journal_entry(n))
                .map_or(end, |(n, _)| n);
            let next = current.saturating_add_signed(by);
            view.journal = if next < end {
                model.visible_journal_entry(next).map(|(n, _)| n)
            } else {
                None
            };
        }
        panel => {
            let line = view.scroll.entry(panel).or_default();
            *line = line.saturating_add_signed(by).min(10_000);
        }
    }
}

/// The cluster panel needs no pages: during a lesson, the lesson's text moves instead.
pub(crate) fn scroll_by_page(lab: &Lab, view: &mut View, by: isize) {
    if matches!(view.focus, Panel::Cluster | Panel::Console) && lab.script().is_some() {
        let line = view.scroll.entry(Panel::Lesson).or_default();
        *line = line.saturating_add_signed(by * 5).min(1_000);
    } else {
        move_cursor(lab, view, by * 10);
    }
}

fn select_node(lab: &Lab, view: &mut View, by: isize) {
    let order = topology::nodes_in_display_order(lab);
    let selected = view.selected_node(lab.group_at(view.group)).map(|node| &node.name);
    let current = order.iter().position(|(_, name)| Some(*name) == selected).unwrap_or(0);

    // From the last node the arrow leads to the first; Home and End stay at the ends.
    let next = if by.abs() == 1 {
        wrapped_index(current, by, order.len())
    } else {
        clamped_index(current, by, order.len())
    };
    if let Some(&(group, node)) = order.get(next) {
        view.select_node(group, node.clone());
    }
}

pub(crate) fn move_focus(lab: &Lab, view: &mut View, by: isize) {
    let mut panels = Panel::all_available(lab.first_group());
    // After the lesson's text and the cluster comes the panel that the lesson shows.
    let shown = layout::lesson::highlighted_so_far(lab.group_at(view.group)).next();
    if let Some(at @ 2..) = panels.iter().position(|panel| Some(*panel) == shown) {
        panels[2..].rotate_left(at - 2);
    }

    let current = panels.iter().position(|p| *p == view.focus).unwrap_or(0);
    view.focus_on(panels[wrapped_index(current, by, panels.len())]);
}

pub(crate) fn open_details_or_toggle_zoom(lab: &Lab, view: &mut View) {
    if view.focus == Panel::Journal {
        view.windows
            .push(Box::new(StepsWindow::new(lab.group_at(view.group), view)));
    } else {
        toggle_zoom(lab, view);
    }
}

/// Unless the user has focused another panel, the one that the lesson points at is maximised.
pub(crate) fn toggle_zoom(lab: &Lab, view: &mut View) {
    if view.zoom {
        return view.close_zoom();
    }

    if view.focus == Panel::Console {
        view.focus_on(Panel::Cluster);
    }
    if view.focus == Panel::Cluster
        && let Some(script) = lab.script()
        && let Some(panel) = script.highlights().iter().find_map(Panel::for_highlight)
        && panel.is_available(lab.group_at(view.group))
    {
        view.focus_before_zoom = Some(view.focus);
        view.focus = panel;
    }

    view.zoom = true;
}

pub(crate) fn close_zoom_or_reset_focus(lab: &Lab, view: &mut View) {
    let is_leaving_trace = view.focus == Panel::Trace && lab.script().is_none();
    if view.zoom || view.large {
        view.close_zoom();
        view.large = false;
    } else if is_leaving_trace {
        view.dismiss_trace();
    } else if view.journal.is_some() {
        view.journal = None;
    } else if view.has_open_console() || view.focus != Panel::Cluster {
        if view.shows_statements {
            view.wants_statements = Some(false);
        } else {
            view.terminals.hide();
        }
        view.focus_on(Panel::Cluster);
    } else {
        view.node = None;
    }
}

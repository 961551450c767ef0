//! The lines at the top: what runs, the rule, the clock; then faults, running commands and the last answer, or that the engine is silent.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::model::failover::detector::Cause;
use crate::model::lab::journal::{Tone, Who};
use crate::model::lessons::script::{Script, without_outlook};
use crate::model::network::links::{Harm, LinkFault};
use crate::model::{Fault, Model, Node, Stage};
use crate::ui::class::Room;
use crate::ui::layout::Screen;
use crate::ui::theme::Theme;
use crate::ui::view::{Medium, Panel, View};
use crate::ui::widgets::{self, badge, sign, spinner, tone};
use crate::ui::windows::command::CommandWindow;
use crate::ui::windows::sql::SqlWindow;
use crate::ui::{figures, node_badge, prose};

/// For so many milliseconds a refusal is shown whole, where the journal has no room for it.
const WHOLE_MS: u64 = 10_000;

/// The last spans of the state, which matter least: the heartbeat, auto-failover, and two running commands with a gap each.
const MINOR: usize = 6;

/// The rule gets so many columns before the version and the runtime have any.
const RULE_FIRST: usize = 40;

/// With fewer columns for its text, a fault's badge gives way to the number of faults.
const LEAST_BADGE: usize = 12;

pub(super) fn first(buf: &mut Buffer, area: Rect, model: Model, view: &View) {
    let theme = &view.theme;
    buf.set_style(area, theme.badge);
    let mut right = clock(model, view);
    let has_keys = view.medium == Medium::Terminal;
    right.extend(has_keys.then(|| Span::styled("  ? help ", theme.dim)));
    let right = Line::from(right);
    let room = usize::from(area.width).saturating_sub(right.width() + 1);
    let key = if has_keys { " (g: next)" } else { "" };
    let group = model.called.as_ref().map_or(String::new(), |name| format!(" · group {name}{key}"));
    let mut used = 7 + prose::width(&group);
    let mut left = vec![Span::styled(" replab", theme.strong), Span::styled(group, theme.strong)];
    let (rule, age, style) = rule(model, view);
    let rule_width = prose::width(&rule) + age.len() + 3;
    let version =
        if model.shared.postgres.is_empty() { String::new() } else { format!("PostgreSQL {}", model.shared.postgres) };
    for part in [version, model.shared.runtime.clone()] {
        if !part.is_empty() && used + prose::width(&part) + 3 + rule_width.min(RULE_FIRST) <= room {
            used += prose::width(&part) + 3;
            left.push(Span::styled(" · ", theme.dim));
            left.push(Span::raw(part));
        }
    }
    left.push(Span::styled(if rule.is_empty() { "" } else { " · " }, theme.dim));
    // A long rule is cut, but never the note that it may be old.
    left.push(Span::styled(prose::clip(&rule, room.saturating_sub(used + 3 + age.len())) + age, style));
    widgets::lines(buf, area, [Line::from(left)]);
    let width = (right.width() as u16).min(area.width);
    widgets::lines(buf, Rect { x: area.right() - width, width, ..area }, [right]);
}

fn clock(model: Model, view: &View) -> Vec<Span<'static>> {
    let theme = &view.theme;
    // A page leaves out the time in which a text was read, so it has a clock of its own.
    if view.medium == Medium::Page {
        // A viewer's page says itself whether it shows the present.
        let (word, style) = if view.past.is_some() { ("recorded", theme.badge_warn) } else { ("at", theme.strong) };
        return vec![Span::styled(format!(" {word} {} ", figures::clock(model.shared.now)), style)];
    }
    if let Some(past) = &view.past {
        return super::past::clock(past, view);
    }
    let (glyph, word, style) = match &model.shared.stage {
        Stage::Starting => (spinner(model.shared.now), "starting", theme.info),
        Stage::Failed(_) => ("✖", "failed", theme.bad),
        Stage::Live if model.shared.engine_down.is_some() => ("▲", "stale", theme.bad),
        Stage::Live => ("●", "live", theme.good),
    };
    let class = view.room.as_ref().map(Room::in_short).into_iter().chain(view.pair.clone());
    let mut spans: Vec<_> = class.map(|text| Span::styled(text + "  ", theme.info)).collect();
    if model.shared.read_only {
        spans.push(Span::styled("read-only  ", theme.warn));
    }
    spans.push(Span::styled(format!("{glyph} {word} "), style));
    spans.push(Span::styled(figures::clock(model.shared.now), theme.strong));
    spans
}

/// The rule of the server that the clients write to, as the server spells it; and a note where it may be old.
fn rule(model: Model, view: &View) -> (String, &'static str, Style) {
    let theme = &view.theme;
    let fresh = model.serving_node().is_some_and(Node::answers) && model.shared.engine_down.is_none();
    let age = if fresh { "" } else { " (last known)" };
    // Beside another primary, the rule's server must be named.
    let whose = model.serving().filter(|_| model.serves_beside_another()).map_or(String::new(), |n| format!("{n}: "));
    match model.serving_rule_text() {
        None if model.shared.stage != Stage::Live => (String::new(), "", theme.dim),
        None => ("no rule known".to_owned(), "", theme.dim),
        Some(text) if text.trim().is_empty() => (format!("{whose}asynchronous"), age, theme.strong),
        Some(text) => (format!("{whose}{}", text.trim()), age, theme.strong),
    }
}

pub(super) fn second(buf: &mut Buffer, screen: &Screen, model: Model, view: &View) {
    let theme = &view.theme;
    let area = screen.status;
    if let Some((since, why)) = &model.shared.engine_down {
        // Only "may": nodes that go on still answer SQL.
        let text = format!(
            " ▲ What you see may be old: {} has not answered for {}: {why}",
            if model.shared.runtime.is_empty() { "The engine" } else { model.shared.runtime.as_str() },
            figures::lasted(model.shared.now.ms_since(*since)),
        );
        buf.set_style(area, theme.badge_bad);
        widgets::lines(buf, area, prose::wrap(&text, theme.badge_bad, usize::from(area.width)));
        return;
    }
    let mut spans = state(model, view, usize::from(area.width));
    let message = message(screen, model, view);
    if area.height > 1 {
        let mut lines = in_rows(&spans, message.as_ref(), area.width, theme);
        let more = lines.len() > usize::from(area.height);
        lines.truncate(usize::from(area.height));
        if let Some(last) = lines.last_mut().filter(|_| more) {
            prose::goes_on(last, usize::from(area.width));
        }
        widgets::lines(buf, area, lines);
        return;
    }
    let room = usize::from(area.width).saturating_sub(spans.iter().map(Span::width).sum());
    if let Some(message) = message.filter(|message| message.width() <= room || !message.whole) {
        spans.push(Span::styled(prose::clip(&message.text, room), tone(theme, message.tone)));
    }
    widgets::lines(buf, area, [Line::from(spans)]);
}

/// The message has a row of its own, behind what the first one has no room for. One that must be whole goes before the heartbeat and running
/// commands; where that isn't enough, it goes on behind the state.
fn in_rows(state: &[Span<'static>], message: Option<&Message>, width: u16, theme: &Theme) -> Vec<Line<'static>> {
    let width = usize::from(width);
    let Some(message) = message else { return prose::wrap_spans(state, width, 1) };
    let style = tone(theme, message.tone);
    let fits = |shown: &usize| prose::wrap_spans(&state[..*shown], width, 1).len() == 1;
    let shown = (state.len().saturating_sub(MINOR)..=state.len()).rev().find(fits);
    if let Some((first, rest)) = shown.map(|shown| state.split_at(shown)) {
        let room = width.saturating_sub(1 + rest.iter().map(Span::width).sum::<usize>());
        let kept = if message.whole && message.width() > room { &[] } else { rest };
        let room = if kept.is_empty() { width.saturating_sub(1) } else { room };
        if !message.whole || message.width() <= room {
            let text = if room < LEAST_BADGE { String::new() } else { prose::clip(&message.text, room) };
            let second = std::iter::once(Span::raw(" ")).chain(kept.iter().cloned()).chain([Span::styled(text, style)]);
            return vec![Line::from(first.to_vec()), Line::from(second.collect::<Vec<_>>())];
        }
    }
    let text = Span::styled(message.text.clone(), style);
    prose::wrap_spans(&state.iter().cloned().chain([text]).collect::<Vec<_>>(), width, 1)
}

struct Message {
    text: String,
    tone: Tone,
    /// Whether it must not be cut short.
    whole: bool,
}

impl Message {
    fn width(&self) -> usize {
        prose::width(&self.text)
    }
}

/// The answer to the last key; else the journal's last entry, where the journal has no room for it.
fn message(screen: &Screen, model: Model, view: &View) -> Option<Message> {
    if let Some(toast) = &view.toast {
        let text = format!("{} {}", sign(toast.tone), toast.text).trim_start().to_owned();
        return Some(Message { text, tone: toast.tone, whole: true });
    }
    let hidden = model.shared.script.as_ref().map(Script::hidden_entries);
    let newest = model.shared.journal.written().saturating_sub(1);
    let last =
        model.shared.journal.entries().next_back().filter(|_| hidden.is_none_or(|hidden| !hidden.has(newest)))?;
    // The lesson itself tells why one of its commands was refused, and what goes wrong in its lab.
    let is_told =
        last.who == Who::Script || (last.who == Who::Lab && model.shared.script.as_ref().is_some_and(|s| !s.over()));
    let whole = last.tone == Tone::Bad && !is_told && model.shared.now.ms_since(last.at) < WHOLE_MS;
    if screen.place(Panel::Journal).is_some_and(|place| !whole || super::journal::has_room(place.area, last)) {
        return None;
    }
    if !whole && is_told_elsewhere(&last.text, screen, model) {
        return None;
    }
    let asks = model.shared.script.as_ref().is_some_and(Script::asks);
    let text = if asks { without_outlook(&last.text) } else { last.text.clone() };
    Some(Message { text, tone: last.tone, whole })
}

/// Whether the line above says the same, or the panel of the commits that wait.
fn is_told_elsewhere(text: &str, screen: &Screen, model: Model) -> bool {
    let same = |fault: &Fault| node_badge::fault(fault).split_once(' ').is_some_and(|(_, told)| told == text);
    let waits = ["commit waits", "commits wait"].iter().any(|words| text.contains(words));
    let runs = model
        .shared
        .ops
        .values()
        .filter_map(|op| op.command.as_ref())
        .any(|command| text.ends_with(&command.to_string()));
    runs || model.faults().iter().any(same)
        || (waits && model.anybody_waits() && screen.place(Panel::Commits).is_some())
}

/// An answer or a refusal that the second line has no room for, over the panels; but not over what the lesson's text points at.
pub(super) fn whole(buf: &mut Buffer, screen: &Screen, model: Model, view: &View, marked: &[Rect]) {
    let Some(message) =
        message(screen, model, view).filter(|message| message.whole && model.shared.stage == Stage::Live)
    else {
        return;
    };
    // A journal entry must not cover what is being typed.
    if view.toast.is_none() && (view.top::<CommandWindow>().is_some() || view.top::<SqlWindow>().is_some()) {
        return;
    }
    let width = usize::from(screen.status.width);
    let spans = state(model, view, width);
    let fits = match screen.status.height {
        0 | 1 => message.width() <= width.saturating_sub(spans.iter().map(Span::width).sum()),
        rows => in_rows(&spans, Some(&message), screen.status.width, &view.theme).len() <= usize::from(rows),
    };
    if model.shared.engine_down.is_none() && fits {
        // A window may lie over the second row.
        if !view.windows.is_empty() {
            widgets::blank(buf, screen.status, &view.theme);
            second(buf, screen, model, view);
        }
        return;
    }
    let style = tone(&view.theme, message.tone);
    let lines = prose::wrap_spans(&[Span::styled(format!(" {}", message.text), style)], width.saturating_sub(1), 1);
    let top = Rect { height: (lines.len() as u16).min(screen.body.height), ..screen.body };
    let lesson = screen.place(Panel::Lesson).map(|place| Rect { y: place.area.y, ..top }.intersection(screen.body));
    let is_free = |area: &Rect| !marked.iter().any(|marked| marked.intersects(*area));
    let area = [Some(top), lesson].into_iter().flatten().find(is_free).unwrap_or(top);
    widgets::blank(buf, area, &view.theme);
    widgets::lines(buf, area, lines);
}

/// Low disk space, faults, and running commands.
fn state(model: Model, view: &View, width: usize) -> Vec<Span<'static>> {
    let theme = &view.theme;
    let mut spans = vec![Span::raw(" ")];
    if let Some(free) = model.shared.disk_free.filter(|_| model.shared.disk_low) {
        let (free, floor) = (figures::bytes(free), figures::bytes(model.shared.disk_floor));
        let text = format!("▲ disk: {free} free, less than {floor}: the writer is held");
        spans.extend([badge(&text, theme.badge_bad), Span::raw(" ")]);
    }
    if let Some(text) = split_brain(model).or_else(|| election(model)) {
        spans.extend([badge(&prose::clip(&text, width.saturating_sub(4)), theme.badge_bad), Span::raw(" ")]);
    }
    let left = width.saturating_sub(spans.iter().map(Span::width).sum());
    spans.extend(faults(model, view, width * 6 / 10, left));
    if model.shared.stage == Stage::Live {
        // Without the heartbeat PostgreSQL's own delays show: the screen must say so.
        let (word, style) = if model.heartbeat { ("heartbeat  ", theme.dim) } else { ("heartbeat off  ", theme.warn) };
        spans.push(Span::styled(word, style));
        if model.detector.auto.is_some() {
            spans.push(Span::styled("auto-failover  ", theme.info));
        }
    }
    // On a narrow screen the answer to the last key goes before running commands.
    let ops = if view.toast.is_some() && width < 120 { 0 } else { 2 };
    // A statement that a lesson repeats would flicker; the lesson's panel has it.
    for op in model.shared.ops.values().filter(|op| !op.again).take(ops) {
        let what = op.command.as_ref().map_or_else(|| "starting".to_owned(), ToString::to_string);
        let text = if op.put_off {
            format!("{what} waits for a look")
        } else {
            format!("{} {what} {}", spinner(model.shared.now), figures::lasted(model.shared.now.ms_since(op.since)))
        };
        let most = if width < 120 { 24 } else { 40 };
        spans.extend([Span::styled(prose::clip(&text, most), theme.info), Span::raw("  ")]);
    }
    spans
}

fn split_brain(model: Model) -> Option<String> {
    let all = model.split_brain()?;
    let (first, others) = all.split_first()?;
    let others = others.iter().map(|n| n.as_str()).collect::<Vec<_>>().join(", ");
    let writer = model.writer.plan.target.as_ref().map_or("nowhere", |n| n.as_str());
    Some(format!("SPLIT BRAIN: {first} and {others} accept writes; the writer is on {writer}"))
}

fn election(model: Model) -> Option<String> {
    if let Some(h) = model.waiting_election() {
        return Some(format!("the election waits for {}", h.waits_for.join(", ")));
    }
    let primary = model.primary.as_ref()?;
    let (cause, left) = model.fails_over_in()?;
    let why = if cause == Cause::CutOff { "has lost every standby" } else { "is silent" };
    Some(format!("{primary} {why}: failover in {}", figures::lasted(left)))
}

/// As many badges as fit into `room`; with the number of the others, they take at most `left` columns.
fn faults(model: Model, view: &View, room: usize, left: usize) -> Vec<Span<'static>> {
    let faults = model.faults();
    if faults.is_empty() {
        // Another group may have faults.
        let whose = model.called.as_ref().map_or(String::new(), |group| format!(" in {group}"));
        let none = Span::styled(format!("no faults{whose}  "), view.theme.dim);
        return if model.shared.stage == Stage::Live { vec![none] } else { Vec::new() };
    }
    let mut spans = Vec::new();
    let mut used = 0;
    // A split brain has a badge of its own.
    let split = model.split_brain().is_some();
    let faults: Vec<&Fault> = faults.iter().filter(|fault| !split || !matches!(fault, Fault::Rival(_))).collect();
    for (i, fault) in faults.iter().enumerate() {
        let noticed = model.noticed_in(fault).filter(|_| room >= 60);
        let text = match (noticed, node_badge::fault(fault)) {
            (Some(ms), text) => format!("{text}; PostgreSQL notices in {}", figures::lasted(ms)),
            (None, text) => text,
        };
        let rest = faults.len() - i;
        let more = format!("and {rest} more  ");
        let kept = if rest > 1 { more.len() } else { 0 };
        let free = room.min(left.saturating_sub(kept)).saturating_sub(used + 3);
        if prose::width(&text) > free && (i > 0 || free < LEAST_BADGE) {
            let number = if i > 0 { more } else { format!("{}  ", figures::plural(rest, "fault")) };
            spans.push(Span::styled(number, view.theme.warn));
            return spans;
        }
        let span = badge(&prose::clip(&text, free), colour(fault, &view.theme));
        used += span.width() + 1;
        spans.extend([span, Span::raw(" ")]);
    }
    spans.push(Span::raw(" "));
    spans
}

/// Faults that only slow or pause are warnings.
fn colour(fault: &Fault, theme: &Theme) -> Style {
    match fault {
        Fault::Link(LinkFault { harm: Harm::Slow(_) | Harm::Throttle(_), .. })
        | Fault::Frozen(_)
        | Fault::ReplayPaused(_) => theme.badge_warn,
        Fault::Link(_)
        | Fault::Isolated(_)
        | Fault::CutOff(_)
        | Fault::Down(_)
        | Fault::Rival(_)
        | Fault::ReplayStopped(..) => theme.badge_bad,
    }
}

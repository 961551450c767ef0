//! The commits that wait: which, for how long, for which standbys, and until when.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::model::basics::terms::CommitLevel;
use crate::model::nodes::sample::NodeState;
use crate::model::replication::sync_rule::{Standing, SyncCandidate, SyncRule};
use crate::model::replication::waiting_commits::Wait;
use crate::model::{Model, Node};
use crate::ui::place::Place;
use crate::ui::rows::{self, Spoken};
use crate::ui::theme::Theme;
use crate::ui::view::{Panel, View};
use crate::ui::widgets::{self, Cell};
use crate::ui::{detection, figures, prose};

pub(super) fn render(buf: &mut Buffer, place: &Place, model: Model, view: &View) {
    let theme = &view.theme;
    let (waits, whom) = (model.waits(), model.needs().in_words());
    // Beside another primary, the server must be named.
    let place_of =
        model.serving().filter(|_| model.serves_beside_another()).map_or(String::new(), |n| format!(" on {n}"));
    let group = model.called.as_ref().map_or(String::new(), |group| format!(" in {group}"));
    let place_of = group + &place_of;
    let title = match waits.len() {
        0 => Line::from(format!("Commits waiting{place_of}")),
        n => {
            Line::from(vec![Span::raw(format!("Commits waiting{place_of}: ")), Span::styled(n.to_string(), theme.warn)])
        }
    };
    let inner = widgets::panel(buf, place.area, title, view.focus == Panel::Commits, theme);
    if waits.is_empty() {
        idle(buf, inner, model, theme);
        return;
    }
    let foot = foot(model, inner.width, theme);
    let tall = (foot.len() as u16).min(inner.height.saturating_sub(1));
    let list = Rect { height: inner.height - tall, ..inner };
    if list.height < 2 && waits.len() > 1 {
        widgets::lines(buf, list, [summary(&waits, &whom, model, theme)]);
    } else {
        table(buf, list, &waits, &whom, model, view);
    }
    widgets::lines(buf, widgets::below(inner, list.height), foot);
}

fn summary(waits: &[Wait], whom: &str, model: Model, theme: &Theme) -> Line<'static> {
    let oldest = waits.first().map_or(0, |w| w.age_us / 1_000);
    let why = waits.first().map_or_else(String::new, |w| why(w, whom, model, false));
    Line::from(vec![
        Span::styled(format!("longest {}", figures::lasted(oldest)), theme.warn),
        Span::raw(format!(", {why}")),
    ])
}

fn table(buf: &mut Buffer, area: Rect, waits: &[Wait], whom: &str, model: Model, view: &View) {
    let theme = &view.theme;
    let wide = area.width >= 70;
    let (who, age, local) = (11, 6, if wide { 18 } else { 7 });
    let end = if area.width >= 92 { 14 } else { 0 };
    let rest = area.width.saturating_sub(who + age + local + end + 4);
    let spoken = Spoken::of(model);
    let is_spoken_of = |wait: &Wait| spoken.has(&wait.who);
    let (shown, left) = rows::fitting(waits, (area.height, 1), view.scrolled(Panel::Commits), is_spoken_of);
    rows::more(buf, area, left, theme);
    for (wait, y) in shown.into_iter().zip(area.y..) {
        let old = figures::lasted(wait.age_us / 1_000);
        let (local_text, why) = (local_flush(wait, wide), why(wait, whom, model, wide));
        let what = wait.seq.map_or_else(|| wait.query.clone(), |seq| format!("write {}", figures::count(seq)));
        widgets::row(
            buf,
            area,
            y,
            &[
                Cell::new(who, &wait.who, theme.strong),
                Cell::right(age, &old, theme.warn),
                Cell::new(local, local_text, if wait.listed { theme.good } else { theme.dim }),
                Cell::new(rest, &why, Style::new()),
                Cell::new(end, &what, theme.dim),
            ],
        );
    }
}

fn local_flush(wait: &Wait, wide: bool) -> &'static str {
    match (wait.listed, wide) {
        (true, true) => "✔ flushed locally",
        (true, false) => "✔ local",
        (false, true) => "? not known",
        (false, false) => "?",
    }
}

/// `whom`: the standbys whose answers commits need.
fn why(wait: &Wait, whom: &str, model: Model, wide: bool) -> String {
    match (whom.is_empty(), wide) {
        _ if !wait.listed => format!("waits for an answer from {}", server(model)),
        (true, _) => "no rule holds it any more".to_owned(),
        (false, true) => format!("waits for {whom} to {}", verb(model)),
        (false, false) => format!("waits for {whom}"),
    }
}

fn server(model: Model<'_>) -> &str {
    model.group.serving().map_or("the primary", |p| p.as_str())
}

fn verb(model: Model) -> &'static str {
    match model.writer.plan.level {
        CommitLevel::RemoteWrite => "write it",
        CommitLevel::RemoteApply => "replay it",
        _ => "flush it",
    }
}

fn idle(buf: &mut Buffer, inner: Rect, model: Model, theme: &Theme) {
    let width = usize::from(inner.width);
    let mut lines = prose::wrap(&none_waiting(model), theme.dim, width);
    let steps = if model.serving_node().is_some_and(Node::answers) { commit_steps(model) } else { Vec::new() };
    let mut spans = Vec::new();
    for (i, step) in steps.iter().enumerate() {
        let style = if step.contains("answer") { theme.good } else { Style::new() };
        spans.push(Span::styled(if i > 0 { " ▸ " } else { "" }, theme.key));
        spans.push(Span::styled(step.as_str(), style));
    }
    let steps = prose::wrap_spans(&spans, width, 0);
    if !steps.is_empty() && lines.len() + steps.len() < usize::from(inner.height) {
        lines.push(Line::default());
        lines.extend(steps);
    }
    let top = inner.height.saturating_sub(lines.len() as u16) / 2;
    widgets::lines(buf, widgets::below(inner, top), lines.into_iter().map(Line::centered));
}

fn commit_steps(model: Model) -> Vec<String> {
    let (flush, answer) = (format!("{} flushes it", server(model)), "answer to the client".to_owned());
    let level = model.writer.plan.level;
    let rule = model.serving_rule().unwrap_or_default();
    let asked = || match model.sync_candidates(&rule).as_slice() {
        [] => "none that is here".to_owned(),
        all => all.iter().map(|c| c.name.as_str()).collect::<Vec<_>>().join(", "),
    };
    let commit = "COMMIT".to_owned();
    match (level, &rule) {
        (CommitLevel::Off, _) => vec![commit, answer, format!("{flush} a moment later")],
        (CommitLevel::Local, _) | (_, SyncRule::Off) if model.is_followed() => {
            vec![commit, flush, answer, "standbys follow".to_owned()]
        }
        (CommitLevel::Local, _) | (_, SyncRule::Off) => vec![commit, flush, answer],
        (_, SyncRule::Any(k, _)) => {
            vec![commit, flush, format!("{k} of {} {}", asked(), confirms(level, *k == 1)), answer]
        }
        _ => {
            let k = rule.needed() as usize;
            let sync = model.sync_candidates(&rule).into_iter().filter(|c| c.counts).map(|c| c.name);
            let sync: Vec<String> = sync.take(k).collect();
            let names = if sync.len() < k { format!("{k} of {}", asked()) } else { sync.join(" and ") };
            vec![commit, flush, format!("{names} {}", confirms(level, k == 1)), answer]
        }
    }
}

fn confirms(level: CommitLevel, one: bool) -> &'static str {
    match (level, one) {
        (CommitLevel::RemoteWrite, true) => "writes it",
        (CommitLevel::RemoteWrite, false) => "write it",
        (CommitLevel::RemoteApply, true) => "replays it",
        (CommitLevel::RemoteApply, false) => "replay it",
        (_, true) => "flushes it",
        (_, false) => "flush it",
    }
}

fn none_waiting(model: Model) -> String {
    match model.serving_node() {
        None => return "There is no primary.".to_owned(),
        // Clients that waited there have lost their connections.
        Some(server) if matches!(server.state, NodeState::Exited(_)) => {
            return format!("{} is down. The commits that waited there got no answer.", server.name);
        }
        Some(server) if server.state == NodeState::Frozen => {
            return format!("{} is frozen: no commit returns there.", server.name);
        }
        Some(server) if !server.answers() => {
            return format!("{} does not answer: whether commits wait there is not known.", server.name);
        }
        Some(_) => {}
    }
    let off = model.serving_rule().is_some_and(|r| !r.is_on());
    if off || !model.writer.plan.level.waits() {
        "None: commits don't wait for standbys now.".to_owned()
    } else {
        "None has waited for half a second.".to_owned()
    }
}

fn foot(model: Model, width: u16, theme: &Theme) -> Vec<Line<'static>> {
    let Some((drop, ms)) = model.gives_up_in().and_then(|c| c.left_ms().map(|ms| (c, ms))) else {
        return why_held(model).map_or_else(Vec::new, |text| prose::wrap(&text, theme.warn, usize::from(width)));
    };
    let wide = width >= 60;
    let text = format!("{}, {}", detection::words(&drop, wide), after_drop(model, drop.on.as_str()));
    let mut lines = prose::wrap(&text, theme.warn, usize::from(width));
    if wide {
        let full = usize::from(width.saturating_sub(2));
        let left = (full as u64 * ms.min(drop.timeout_ms) / drop.timeout_ms.max(1)) as usize;
        lines.push(Line::from(vec![
            Span::styled("━".repeat(left), theme.warn),
            Span::styled("╌".repeat(full - left), theme.border),
        ]));
    }
    lines
}

fn after_drop(model: Model, dropped: &str) -> String {
    let Some(rule) = model.serving_rule() else { return "then the rule decides".to_owned() };
    let k = rule.needed() as usize;
    let stays = |c: &SyncCandidate| {
        !c.name.eq_ignore_ascii_case(dropped) && !matches!(c.standing, None | Some(Standing::Away | Standing::Behind))
    };
    let mut here: Vec<SyncCandidate> = model.sync_candidates(&rule).into_iter().filter(stays).collect();
    let is_well = |c: &SyncCandidate| c.standing == Some(Standing::Well);
    // A FIRST rule takes the next ones, whether they answer or not.
    match rule {
        SyncRule::First(..) => here.truncate(k),
        _ => here.retain(is_well),
    }
    let names = here.iter().map(|c| c.name.as_str()).collect::<Vec<_>>().join(" and ");
    match here.iter().find(|c| !is_well(c)) {
        _ if here.len() < k => "and then commits still wait: too few standbys are left".to_owned(),
        Some(next) => format!("and then commits still wait: {} comes next and does not answer", next.name),
        None if matches!(rule, SyncRule::First(1, _)) => format!("then {names} takes over"),
        None => format!("then {names} are enough"),
    }
}

/// Why commits wait where nothing counts down.
fn why_held(model: Model) -> Option<String> {
    let server = model.serving_node()?;
    if !server.answers() {
        return Some(format!("{} does not answer. Clients that waited have had no answer yet.", server.name));
    }
    let rule = model.serving_rule()?;
    let there = |s: &Standing| *s != Standing::Away;
    let here = model.sync_candidates(&rule).iter().filter(|c| c.standing.as_ref().is_some_and(there)).count();
    (here < rule.needed() as usize).then(|| {
        "They wait until enough standbys are back, the rule is changed (S, s) or they are cancelled (c).".to_owned()
    })
}

//! The commits that wait: which, for how long, for which standbys, and until when.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_cluster::Node;
use replab_cluster::network::timeouts::TimeoutCountdown;
use replab_cluster::replication::rule_wording::{CandidateState, SyncCandidate};
use replab_cluster::replication::waiting_commits::BlockedCommit;
use replab_data::durations::format_elapsed;
use replab_data::nodes::sample::NodeState;
use replab_data::sync_rule::SyncRule;
use replab_data::terms::CommitLevel;
use replab_lab::LabModel;

use crate::panels::lesson::mentions::Mentions;
use crate::panels::{detection, rule};
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::{Panel, View};
use crate::widgets::rows::{self, Importance, Shortfall};
use crate::widgets::{self, Cell};

/// The step of a commit at which its client learns of it.
const ANSWER_STEP: &str = "answer to the client";

pub(crate) fn render(buf: &mut Buffer, area: Rect, model: LabModel, view: &View) -> Shortfall {
    let theme = &view.theme;
    let waits = model.blocked_commits();
    let group = model
        .group_name
        .as_ref()
        .map_or(String::new(), |group| format!(" in {group}"));
    let server = rule::serving_primary_if_ambiguous(model).map_or(String::new(), |server| format!(" on {server}"));
    let mut title = line![format!("Commits waiting{group}{server}")];
    if !waits.is_empty() {
        title.extend([Span::raw(": "), span!(theme.warn; "{}", waits.len())]);
    }

    let inner = widgets::draw_panel_frame(buf, area, title, view.focus == Panel::Commits, theme);
    let Some(oldest) = waits.first() else {
        draw_idle(buf, inner, model, theme);
        return 0;
    };

    let footer_lines = wait_outlook_lines(model, inner.width, theme);
    let footer_height = (footer_lines.len() as u16).min(inner.height.saturating_sub(1));
    let list = Rect {
        height: inner.height - footer_height,
        ..inner
    };
    let awaited = model.required_standbys().describe();

    widgets::lines(buf, widgets::skip_top_rows(inner, list.height), footer_lines);
    if list.height < 2 && waits.len() > 1 {
        let longest = span!(theme.warn; "longest {}", format_elapsed(oldest.age_us / 1_000));
        let reason = describe_wait_reason(oldest, &awaited, model, false);
        widgets::line(buf, list, line![longest, ", ", reason]);
        return 0;
    }
    draw_blocked_commits(buf, list, &waits, &awaited, model, view)
}

fn draw_blocked_commits(
    buf: &mut Buffer,
    area: Rect,
    waits: &[BlockedCommit],
    awaited_standbys: &str,
    model: LabModel,
    view: &View,
) -> Shortfall {
    let theme = &view.theme;
    let wide = area.width >= 70;
    let client_width = 11;
    let ages = waits
        .iter()
        .map(|wait| format_elapsed(wait.age_us / 1_000).len() as u16);
    let age_width = ages.fold(6, u16::max);
    // In a narrow panel, what a commit waits for matters more than that it is flushed.
    let narrow_reason_width = usize::from(area.width.saturating_sub(client_width + age_width + 10));
    let is_reason_cut =
        |wait| prose::width(&describe_wait_reason(wait, awaited_standbys, model, false)) > narrow_reason_width;
    let flush_width = if wide {
        18
    } else if waits.iter().any(is_reason_cut) {
        0
    } else {
        7
    };
    let statement_width = if area.width >= 92 { 14 } else { 0 };
    let others = [client_width, age_width, flush_width, statement_width];
    let used: u16 = others.iter().filter(|width| **width > 0).map(|width| width + 1).sum();
    let reason_width = area.width.saturating_sub(used);

    let mentions = Mentions::in_current_lesson(model);
    let ranked = waits
        .iter()
        .map(|wait| (Importance::essential_if(mentions.contains(&wait.client)), wait));
    let scrolled = view.scroll_offset(Panel::Commits);
    let (visible, shortfall) = rows::lay_out(buf, area, ranked, (1, scrolled), theme);
    for (wait, row) in visible {
        let statement = match wait.seq {
            Some(seq) => format!("write {}", metrics::format_count(seq)),
            None => wait.query.clone(),
        };
        let flush_style = if wait.listed { theme.good } else { theme.dim };
        let reason = describe_wait_reason(wait, awaited_standbys, model, wide);
        let reason = prose::first_fitting([reason.as_str(), "for standbys"], reason_width.into()).unwrap_or_default();
        let cells = [
            Cell::new(client_width, &wait.client, theme.strong),
            Cell::right_aligned(age_width, format_elapsed(wait.age_us / 1_000), theme.warn),
            Cell::new(flush_width, local_flush_label(wait, wide), flush_style),
            Cell::new(reason_width, reason, Style::new()),
            Cell::new(statement_width, statement, theme.dim),
        ];
        widgets::draw_row(buf, row, &cells);
    }
    shortfall
}

fn local_flush_label(wait: &BlockedCommit, wide: bool) -> &'static str {
    match (wait.listed, wide) {
        (true, true) => "✔ flushed locally",
        (true, false) => "✔ local",
        (false, true) => "? unknown",
        (false, false) => "?",
    }
}

/// What a commit waits for. `awaited_standbys` names the standbys whose answers commits need, and is empty if there are
/// none.
fn describe_wait_reason(wait: &BlockedCommit, awaited_standbys: &str, model: LabModel, wide: bool) -> String {
    if !wait.listed {
        format!("waiting for {} to respond", server_name(model))
    } else if awaited_standbys.is_empty() {
        "no longer blocked by a rule".to_owned()
    } else if wide {
        let verb = confirmation_verb(model.writer.level(), false);
        format!("needs {awaited_standbys} to {verb}")
    } else {
        format!("needs {awaited_standbys}")
    }
}

fn server_name(model: LabModel<'_>) -> &str {
    model.group.write_target_name().map_or("the primary", |p| p.as_str())
}

/// Draws why no commit waits, and below it the steps of a commit if they fit.
fn draw_idle(buf: &mut Buffer, inner: Rect, model: LabModel, theme: &Theme) {
    let width = usize::from(inner.width);
    let mut lines = prose::wrap(&explain_no_waiting_commits(model), theme.dim, width);
    let steps = if model.write_target_node().is_some_and(Node::is_responding) {
        describe_commit_steps(model)
    } else {
        Vec::new()
    };
    let mut spans = Vec::new();

    for (i, step) in steps.iter().enumerate() {
        let style = if step == ANSWER_STEP { theme.good } else { Style::new() };
        spans.push(Span::styled(if i > 0 { " ▸ " } else { "" }, theme.key));
        spans.push(Span::styled(step.as_str(), style));
    }

    let steps = prose::wrap_spans(&spans, width, 0);
    if !steps.is_empty() && lines.len() + steps.len() < usize::from(inner.height) {
        lines.push(Line::default());
        lines.extend(steps);
    }

    widgets::draw_centred(buf, inner, lines);
}

/// What happens between COMMIT and the answer to the client, in order, under the current rule and commit level.
fn describe_commit_steps(model: LabModel) -> Vec<String> {
    let commit = "COMMIT".to_owned();
    let flush = format!("{} flushes it", server_name(model));
    let answer = ANSWER_STEP.to_owned();
    let level = model.writer.level();
    let rule = model.write_target_rule().unwrap_or_default();

    match (level, &rule) {
        (CommitLevel::Off, _) => vec![commit, answer, format!("{flush} a moment later")],
        (CommitLevel::Local, _) | (_, SyncRule::Off) => {
            let mut steps = vec![commit, flush, answer];
            if model.has_connected_standby() {
                steps.push("standbys follow".to_owned());
            }
            steps
        }
        _ => vec![commit, flush, describe_confirmation_step(model, &rule, level), answer],
    }
}

/// Which standbys confirm a commit, and how: "s1 flushes it", or "2 of s1, s2, s3 flush it".
fn describe_confirmation_step(model: LabModel, rule: &SyncRule, level: CommitLevel) -> String {
    let candidates = model.sync_candidates(rule);
    let all_names = || match candidates.as_slice() {
        [] => "no connected standby".to_owned(),
        all => all.iter().map(|c| c.name.as_str()).collect::<Vec<_>>().join(", "),
    };
    if let SyncRule::Any(k, _) = rule {
        return format!("{k} of {} {}", all_names(), confirmation_verb(level, *k == 1));
    }

    let k = rule.required_confirmations() as usize;
    let counting = candidates.iter().filter(|c| c.counts);
    let sync_names: Vec<&str> = counting.take(k).map(|c| c.name.as_str()).collect();
    let names = if sync_names.len() < k {
        format!("{k} of {}", all_names())
    } else {
        sync_names.join(" and ")
    };
    format!("{names} {}", confirmation_verb(level, k == 1))
}

fn confirmation_verb(level: CommitLevel, is_singular: bool) -> &'static str {
    match (level, is_singular) {
        (CommitLevel::RemoteWrite, true) => "writes it",
        (CommitLevel::RemoteWrite, false) => "write it",
        (CommitLevel::RemoteApply, true) => "replays it",
        (CommitLevel::RemoteApply, false) => "replay it",
        (_, true) => "flushes it",
        (_, false) => "flush it",
    }
}

fn explain_no_waiting_commits(model: LabModel) -> String {
    let Some(server) = model.write_target_node() else {
        return "There is no primary.".to_owned();
    };

    let name = &server.name;
    let is_off =
        || model.write_target_rule().is_some_and(|rule| !rule.is_on()) || !model.writer.level().waits_for_standbys();
    match server.state {
        // Clients that waited there have lost their connections.
        NodeState::Exited(_) => format!("{name} is down. Commits waiting there got no answer."),
        NodeState::Frozen => format!("{name} is frozen: all commits there hang."),
        _ if !server.is_responding() => format!("{name} isn't responding, so commits may or may not be blocked."),
        _ if is_off() => "None: commits don't wait for standbys now.".to_owned(),
        _ => "No commit is blocked.".to_owned(),
    }
}

/// How long blocked commits will wait, or until what. `with_setting` adds the name and value of a timeout.
pub(crate) fn describe_outlook(model: LabModel, with_setting: bool) -> Option<String> {
    let Some((countdown, _)) = running_timeout(model) else {
        return blocked_reason(model);
    };
    Some(format!(
        "{}, {}",
        detection::describe_countdown(&countdown, with_setting),
        describe_after_standby_drop(model, countdown.on.as_str())
    ))
}

/// The timeout after which the primary gives up on a required standby, and the milliseconds that are left of it.
fn running_timeout(model: LabModel) -> Option<(TimeoutCountdown, u64)> {
    let countdown = model.sync_standby_countdown()?;
    let left_ms = countdown.left_ms()?;
    Some((countdown, left_ms))
}

/// [`describe_outlook`], with a bar for the timeout in a wide panel.
fn wait_outlook_lines(model: LabModel, width: u16, theme: &Theme) -> Vec<Line<'static>> {
    let wide = width >= 60;
    let Some(text) = describe_outlook(model, wide) else {
        return Vec::new();
    };
    let mut lines = prose::wrap(&text, theme.warn, usize::from(width));

    if wide && let Some((countdown, left_ms)) = running_timeout(model) {
        let full = usize::from(width.saturating_sub(2));
        let left = (full as u64 * left_ms.min(countdown.timeout_ms) / countdown.timeout_ms.max(1)) as usize;
        lines.push(Span::styled("━".repeat(left), theme.warn) + Span::styled("╌".repeat(full - left), theme.border));
    }
    lines
}

/// What happens to waiting commits once the primary has given up on this standby.
fn describe_after_standby_drop(model: LabModel, dropped_standby: &str) -> String {
    let Some(rule) = model.write_target_rule() else {
        return "then the rule decides".to_owned();
    };

    let k = rule.required_confirmations() as usize;
    let stays = |c: &SyncCandidate| {
        !c.name.eq_ignore_ascii_case(dropped_standby)
            && !matches!(
                c.state,
                None | Some(CandidateState::Disconnected | CandidateState::CatchingUp | CandidateState::NoFlush)
            )
    };
    let mut remaining: Vec<SyncCandidate> = model.sync_candidates(&rule).into_iter().filter(stays).collect();
    let is_healthy = |c: &SyncCandidate| c.state == Some(CandidateState::Healthy);

    // A FIRST rule takes the next ones, whether they answer or not.
    match rule {
        SyncRule::First(..) => remaining.truncate(k),
        _ => remaining.retain(is_healthy),
    }
    if remaining.len() < k {
        return "and then commits still wait: too few standbys are left".to_owned();
    }

    let names = remaining
        .iter()
        .map(|c| c.name.as_str())
        .collect::<Vec<_>>()
        .join(" and ");
    match remaining.iter().find(|c| !is_healthy(c)) {
        Some(next) => format!(
            "and then commits still wait: {} is next and isn't responding",
            next.name
        ),
        None if matches!(rule, SyncRule::First(1, _)) => format!("then {names} takes over"),
        None => format!("then {names} are enough"),
    }
}

/// Why commits wait when no timeout is running.
fn blocked_reason(model: LabModel) -> Option<String> {
    let server = model.write_target_node()?;
    if !server.is_responding() {
        return Some(format!(
            "{} isn't responding. Its clients are still waiting for an answer.",
            server.name
        ));
    }

    let rule = model.write_target_rule()?;
    let is_connected =
        |state: &CandidateState| !matches!(state, CandidateState::Disconnected | CandidateState::NoFlush);
    let connected = model
        .sync_candidates(&rule)
        .iter()
        .filter(|c| c.state.as_ref().is_some_and(is_connected))
        .count();
    if connected >= rule.required_confirmations() as usize {
        return None;
    }
    Some("They wait until enough standbys are back, the rule is changed (S, s) or they are cancelled (c).".to_owned())
}

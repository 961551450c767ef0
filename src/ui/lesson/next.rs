//! What the lesson does now, or which key or command it waits for.

use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::model::commands::Command;
use crate::model::lessons::script::{Script, StepKind, StepProgress};
use crate::model::{Model, Stamp};
use crate::ui::bindings::binding::KeyCategory;
use crate::ui::bindings::instructions::binding_by_label;
use crate::ui::lesson::turn;
use crate::ui::theme::Theme;
use crate::ui::view::{Medium, View};
use crate::ui::widgets::{self, spinner_frame};
use crate::ui::{metrics, prose};

/// The panel's last lines.
pub(super) fn next_action_lines(script: &Script, model: Model, width: usize, view: &View) -> Vec<Line<'static>> {
    let theme = &view.theme;
    let waits_for_keys = script.reread.is_some()
        || matches!(
            script.progress,
            StepProgress::Reading(_) | StepProgress::Asking(_) | StepProgress::AwaitingLearner(_)
        );
    if view.medium != Medium::Terminal && waits_for_keys {
        return Vec::new();
    }
    if view.past.is_some() && waits_for_keys {
        return vec![Line::styled(
            "past state: the keys below seek in time, not in the lesson",
            theme.dim,
        )];
    }
    if script.reread.is_none() {
        if let Some(command) = script.suspending_command(model.shared.now) {
            let text = format!(" resets the lab for the lesson: you ran `{command}`");
            return badged_lines(widgets::badge("Space", theme.badge_good), &text, width, theme);
        }
        if script.is_learners_turn() && script.goal.is_already_reached {
            return vec![prompt_line("Space", " continues: this is done already", "", theme)];
        }
        if let Some(why) = &script.goal.dead_end {
            return badged_lines(
                widgets::badge("✖", theme.badge_bad),
                &format!(" {why}: `[` restarts the chapter"),
                width,
                theme,
            );
        }
        let turn = turn::lines(script, model, width, view);
        if !turn.is_empty() {
            return turn;
        }
    }
    let tool = script
        .displayed_text_step()
        .and_then(|step| binding_by_label(step.tool.as_ref()?));
    let tool = tool.filter(|_| matches!(script.progress, StepProgress::Reading(_)) && script.reread.is_none());
    let mut lines = tool.map_or_else(Vec::new, |row| {
        let on = if row.group == KeyCategory::Node {
            " on the selected server"
        } else {
            ""
        };
        badged_lines(
            Span::styled("Try ", theme.strong),
            &format!("`{}`{on}: {}", row.keys[0], row.help),
            width,
            theme,
        )
    });
    lines.push(progress_line(script, model, width, view));
    lines
}

/// Text after a badge; what is between backticks is a key, or to be typed.
pub(super) fn badged_lines(badge: Span<'static>, text: &str, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let parts = text.split('`').enumerate();
    let spans = parts.map(|(n, part)| Span::styled(part, if n % 2 == 1 { theme.key } else { Style::new() }));
    prose::wrap_spans(&std::iter::once(badge).chain(spans).collect::<Vec<_>>(), width, 1)
}

fn progress_line(script: &Script, model: Model, width: usize, view: &View) -> Line<'static> {
    let theme = &view.theme;
    if script.reread.is_some() {
        return prompt_line("Space", " continues towards the current text", "", theme);
    }
    let spin = spinner_frame(model.shared.now);
    if script
        .jump
        .as_ref()
        .is_some_and(|j| script.at < j.to || j.reset.is_none())
    {
        let text = format!("{spin} rebuilding the cluster, and repeating the earlier steps");
        return prose::clipped_line(&text, theme.info, width);
    }
    let age = |since: &Stamp| metrics::format_elapsed(model.shared.now.ms_since(*since));
    let text = match (script.current_step().map(|s| &s.kind), &script.progress) {
        (Some(StepKind::Ask(question)), StepProgress::Asking(_)) => {
            let has_hint_key = script.has_hints_left() && view.focused_shell().is_none();
            let text = if has_hint_key {
                " answers, H gives a hint"
            } else {
                " answers"
            };
            return prompt_line(&format!("1 to {}", question.choices.len()), text, "", theme);
        }
        (Some(_), StepProgress::Reading(_)) if script.interactive => {
            // In a shell the other keys would be typed.
            let width_for_keys = if view.focused_shell().is_some() { 0 } else { width };
            return continue_prompt_line(script, model, width_for_keys, theme);
        }
        (Some(StepKind::Do(commands)), StepProgress::Running { index, since, .. }) => {
            format!(
                "{}  {}",
                commands.get(*index).map(Command::as_typed).unwrap_or_default(),
                age(since)
            )
        }
        (Some(StepKind::Together(commands)), StepProgress::Running { since, .. }) => {
            format!(
                "{}  {}",
                commands.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "),
                age(since)
            )
        }
        (Some(StepKind::Sql(query)), StepProgress::Running { since, .. }) => format!("{}  {}", query.sql, age(since)),
        (Some(StepKind::Wait { condition, within_ms }), StepProgress::Watching { since, .. }) => {
            format!(
                "until {}  {} of {}",
                condition.describe_as_goal(model),
                age(since),
                metrics::format_duration_setting(*within_ms)
            )
        }
        (Some(StepKind::Expect { condition, .. }), StepProgress::Watching { since, .. }) => {
            format!("until {}  {}", condition.describe_as_goal(model), age(since))
        }
        (Some(StepKind::Pause(ms)), StepProgress::Watching { since, .. }) => {
            format!("pauses  {} of {}", age(since), metrics::format_duration_setting(*ms))
        }
        (Some(StepKind::Goal { .. }), _) if script.interactive && !script.showing_solution => {
            return open_goal_line(script, width, theme);
        }
        _ => "continues automatically".to_owned(),
    };
    prose::clipped_line(&format!("{spin} {text}"), theme.info, width)
}

fn open_goal_line(script: &Script, width: usize, theme: &Theme) -> Line<'static> {
    let help = if script.has_hints_left() {
        "   H: a hint"
    } else if script.can_show_solution() {
        "   H: a solution"
    } else if script.can_give_up() {
        "   H: give up"
    } else {
        ""
    };
    let text = match script.current_step() {
        _ if width < 60 => "",
        Some(step) if step.shell_only => " until the goal is reached, by shell and SQL",
        _ => " until the goal is reached   : types a command",
    };
    prompt_line("Your turn", text, help, theme)
}

fn continue_prompt_line(script: &Script, model: Model, width: usize, theme: &Theme) -> Line<'static> {
    let left = script
        .autoplay_left_and_total_ms(model.shared.now)
        .map(|(left, _)| left.div_ceil(1_000));
    let (badge, text, more) = match left {
        Some(left) => (
            "auto",
            format!(" continues in {left} s"),
            "   Space: now   A: autoplay off",
        ),
        None => ("Space", " continues".to_owned(), "   A: autoplay   C: all steps"),
    };
    prompt_line(badge, &text, if width >= 50 { more } else { "" }, theme)
}

/// What is waited for as a badge, what it does, and other keys.
fn prompt_line(badge: &str, text: &str, other_keys: &'static str, theme: &Theme) -> Line<'static> {
    line![
        widgets::badge(badge, theme.badge_good),
        span!(theme.key; "{text}"),
        Span::styled(other_keys, theme.dim)
    ]
}

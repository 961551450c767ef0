//! What the lesson does now, or which key or command it waits for.

use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_cluster::command::Command;
use replab_data::Stamp;
use replab_data::durations::{format_duration_setting, format_elapsed};
use replab_lab::LabModel;
use replab_lesson::script::{Script, StepKind, StepProgress};

use crate::class::presenter::PresenterStep;
use crate::input::bindings::binding::KeyCategory;
use crate::input::bindings::instructions::binding_by_label;
use crate::panels::lesson::turn;
use crate::panels::terminal::ExpectedKey;
use crate::text::prose;
use crate::theme::Theme;
use crate::view::{Medium, View};
use crate::widgets::{self, spinner_frame};

/// The panel's last lines.
pub(super) fn next_action_lines(script: &Script, model: LabModel, width: usize, view: &View) -> Vec<Line<'static>> {
    let theme = &view.theme;
    let waits_for_keys = script.playback.reread.is_some()
        || matches!(
            script.playback.progress,
            StepProgress::Reading(_) | StepProgress::Asking(_) | StepProgress::AwaitingLearner(_)
        );
    if view.medium != Medium::Terminal && waits_for_keys {
        return Vec::new();
    }

    if view.past.is_some() && waits_for_keys {
        return vec![Line::styled(
            "This is a replay. The keys below move through it.",
            theme.dim,
        )];
    }

    if script.is_fast_forwarding() {
        return vec![progress_line(script, model, width, view)];
    }

    if ExpectedKey::of(script, model).is_typed()
        && let Some(key) = view.key_back_to_lesson(model)
    {
        return vec![prompt_line(key, " returns to the lesson", "", theme)];
    }

    if script.playback.reread.is_none() {
        if let Some(command) = script.suspending_command(model.shared.now) {
            let text = format!(" resets the lab for the lesson: you ran `{command}`");
            return badged_lines(widgets::badge("Space", theme.badge_good), &text, width, theme);
        }

        if script.is_learners_turn() && script.playback.goal.is_already_reached {
            return vec![prompt_line("Space", " continues: this is already done", "", theme)];
        }

        if let Some(why) = &script.playback.goal.dead_end {
            let text = format!(" {why}: `[` restarts the chapter");
            return badged_lines(widgets::badge("✖", theme.badge_bad), &text, width, theme);
        }

        let turn = turn::lines(script, model, width, view);
        if !turn.is_empty() {
            return turn;
        }
    }

    let mut lines = Vec::new();
    let is_reading = matches!(script.playback.progress, StepProgress::Reading(_)) && script.playback.reread.is_none();
    if is_reading
        && let Some(step) = script.displayed_text_step()
        && let Some(tool) = &step.tool
        && let Some(row) = binding_by_label(tool)
    {
        let on = if row.group == KeyCategory::Node {
            " on the selected server"
        } else {
            ""
        };
        let text = format!("the `{}` key{on}: {}", row.keys[0], row.help);
        lines = badged_lines(Span::styled("Try ", theme.strong), &text, width, theme);
    }
    lines.push(progress_line(script, model, width, view));
    lines
}

/// Text after a badge.
pub(super) fn badged_lines(badge: Span<'static>, text: &str, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let mut spans = vec![badge];
    spans.extend(with_keys(text, Style::new(), theme));
    prose::wrap_spans(&spans, width, 1)
}

/// What is between backticks is a key, or to be typed.
pub(super) fn with_keys(text: &str, style: Style, theme: &Theme) -> impl Iterator<Item = Span<'static>> {
    let styles = [style, theme.key].into_iter().cycle();
    let parts = text.split('`').zip(styles);
    parts.map(|(part, style)| Span::styled(part.to_owned(), style))
}

fn progress_line(script: &Script, model: LabModel, width: usize, view: &View) -> Line<'static> {
    let theme = &view.theme;
    if script.playback.reread.is_some() {
        let badge = widgets::badge("◀ The past", theme.badge_warn);
        return line![badge, span!(theme.key; " Space goes forward, Esc returns to now")];
    }

    let spin = spinner_frame(model.shared.now);
    if let Some(jump) = &script.playback.jump
        && (script.playback.at < jump.to || jump.reset.is_none())
    {
        let text = format!("{spin} rebuilding the cluster, and repeating the earlier steps");
        return prose::clipped_line(&text, theme.info, width);
    }

    if script.disclosure().hides_preparation
        && !matches!(
            script.playback.progress,
            StepProgress::Reading(_) | StepProgress::Asking(_)
        )
    {
        return prose::clipped_line(&format!("{spin} the lab is preparing the task"), theme.info, width);
    }

    let can_pass = view.presenter_step(model) == Some(PresenterStep::Pass) && !view.is_typing();
    let age = |since: &Stamp| format_elapsed(model.shared.now.ms_since(*since));
    let text = match (script.current_step().map(|s| &s.kind), &script.playback.progress) {
        (Some(StepKind::Ask(question)), StepProgress::Asking(_)) => {
            let has_hint_key = script.has_hints_left() && !view.is_typing();
            let text = if has_hint_key {
                " answers, H gives a hint"
            } else {
                " answers"
            };
            let other_keys = if can_pass { "   Space ends the vote" } else { "" };
            return prompt_line(&format!("1 to {}", question.choices.len()), text, other_keys, theme);
        }
        (Some(_), StepProgress::Reading(_)) if view.text_before_explanation(script).is_some() => {
            return prompt_line("Space", " continues with the explanation", "", theme);
        }
        (Some(_), StepProgress::Reading(_)) if script.interactive => {
            // In the console the other keys would be typed.
            let width_for_keys = if view.is_typing() { 0 } else { width };
            return continue_prompt_line(script, model, width_for_keys, theme);
        }
        (Some(StepKind::Do(commands)), StepProgress::Running { index, since, .. }) => {
            let command = commands.get(*index).map_or_default(Command::as_typed);
            format!("{command}  {}", age(since))
        }
        (Some(StepKind::Together(commands)), StepProgress::Running { since, .. }) => {
            let commands: Vec<String> = commands.iter().map(ToString::to_string).collect();
            format!("{}  {}", commands.join("; "), age(since))
        }
        (Some(StepKind::Do(_) | StepKind::Together(_)), StepProgress::Watching { since, .. }) => {
            format!("the lab is waiting for the command to take effect  {}", age(since))
        }
        (Some(StepKind::Sql(query)), StepProgress::Running { since, .. }) => format!("{}  {}", query.sql, age(since)),
        (Some(StepKind::Wait { within_ms, .. }), StepProgress::Watching { since, .. }) => {
            let limit = format_duration_setting(*within_ms);
            format!("the lesson is waiting for the cluster  {} of {limit}", age(since))
        }
        (Some(StepKind::Expect { .. }), StepProgress::Watching { since, .. }) => {
            format!("the lab is checking the effect  {}", age(since))
        }
        (Some(StepKind::Pause(ms)), StepProgress::Watching { since, .. }) => {
            let length = format_duration_setting(*ms);
            format!("the lesson lets the cluster run  {} of {length}", age(since))
        }
        _ if script.is_testing_repair() => "the test may freeze or restart servers for a moment".to_owned(),
        (Some(StepKind::Goal { .. }), _) if can_pass => {
            return prompt_line("Your turn", " $ for a shell, H for a hint", "   Space solves it", theme);
        }
        (Some(StepKind::Goal { .. }), _) if script.interactive && !script.playback.showing_solution => {
            return open_goal_line(script, width, theme);
        }
        _ => "continues automatically".to_owned(),
    };
    prose::clipped_line(&format!("{spin} {text}"), theme.info, width)
}

fn open_goal_line(script: &Script, width: usize, theme: &Theme) -> Line<'static> {
    let shell_only = script.current_step().is_some_and(|step| step.shell_only);
    let means = if shell_only {
        " Press $ for a shell"
    } else {
        " Press $ for a shell, : for a command"
    };
    let help = if script.has_hints_left() {
        ", H for a hint"
    } else if script.can_show_solution() {
        ", H for a solution"
    } else if script.can_give_up() {
        ", H to give up"
    } else {
        ""
    };

    let text = if width < 70 {
        format!(" $ for a shell{help}")
    } else {
        format!("{means}{help}")
    };
    prompt_line("Your turn", &text, "", theme)
}

fn continue_prompt_line(script: &Script, model: LabModel, width: usize, theme: &Theme) -> Line<'static> {
    let left = script
        .autoplay_left_and_total_ms(model.shared.now)
        .map(|(left, _)| left.div_ceil(1_000));
    let (badge, text, other_keys) = match left {
        Some(left) => (
            "auto",
            format!(" continues in {left} s"),
            "   Space: now   A: autoplay off",
        ),
        None => ("Space", " continues".to_owned(), "   A: autoplay   C: all steps"),
    };
    prompt_line(badge, &text, if width >= 50 { other_keys } else { "" }, theme)
}

/// What is waited for as a badge, what it does, and other keys.
fn prompt_line(badge: &str, text: &str, other_keys: &'static str, theme: &Theme) -> Line<'static> {
    line![
        widgets::badge(badge, theme.badge_good),
        span!(theme.key; "{text}"),
        Span::styled(other_keys, theme.dim)
    ]
}

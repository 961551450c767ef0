//! What the lesson does now, or which key or command it waits for.

use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};

use crate::model::commands::Command;
use crate::model::commands::admit::check_admission;
use crate::model::lessons::script::{Script, Step, StepKind, StepProgress};
use crate::model::{Model, Stamp};
use crate::ui::bindings::binding::KeyCategory;
use crate::ui::bindings::instructions::{binding_by_label, instructions_for};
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
        return vec![Line::styled("past state: the keys below seek in time, not in the lesson", theme.dim)];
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
        let commands = script.current_step().filter(|_| script.is_learners_turn()).map_or(&[][..], Step::commands);
        if commands.len() > 1 || commands.iter().any(|command| command.shell_script().is_some()) {
            return typing_lines(commands, script, width, view);
        }
        if let Some(wanted) = script.expected_command() {
            let how = instructions_for(wanted, model, view);
            let why_not = || check_admission(model, wanted).err().filter(|_| !wanted.targets_other_group(model));
            let text = match &script.interfering_command {
                Some(own) => {
                    format!(" {}. Or `Space` resets the lab to before `{own}`", why_not().unwrap_or(how))
                }
                None => format!(" {how}. Space: the lab does it"),
            };
            let mut lines = badged_lines(widgets::badge("Your turn", theme.badge_good), &text, width, theme);
            // The instructions for SQL have the statement already.
            if let Some(typed) = wanted.by_hand(model).filter(|_| wanted.sql().is_none()) {
                lines.extend(badged_lines(Span::styled(" By hand ", theme.strong), &typed, width, theme));
            }
            return lines;
        }
    }
    let tool = script.displayed_text_step().and_then(|step| binding_by_label(step.tool.as_ref()?));
    let tool = tool.filter(|_| matches!(script.progress, StepProgress::Reading(_)) && script.reread.is_none());
    let mut lines = tool.map_or_else(Vec::new, |row| {
        let on = if row.group == KeyCategory::Node { " on the selected server" } else { "" };
        badged_lines(Span::styled("Try ", theme.strong), &format!("`{}`{on}: {}", row.keys[0], row.help), width, theme)
    });
    lines.push(progress_line(script, model, width, view));
    lines
}

/// The commands that the learner is to type, each after the prompt of its place: a node's shell, or the lab's `:`.
fn typing_lines(commands: &[Command], script: &Script, width: usize, view: &View) -> Vec<Line<'static>> {
    let theme = &view.theme;
    let has_shell = commands.iter().any(|command| command.shell_script().is_some());
    let how = match binding_by_label("shell") {
        _ if !has_shell => "type this".to_owned(),
        Some(row) => format!("select the node, press `{}` and type", row.keys[0]),
        None => "type this in `replab shell NODE`".to_owned(),
    };
    let space = script.interfering_command.as_ref().map_or_else(
        || "Space: the lab does it".to_owned(),
        |own| format!("Or `Space` resets the lab to before `{own}`"),
    );
    let text = match (view.focused_shell(), commands.first().and_then(|c| c.facts().names.into_iter().next())) {
        (Some(shell), Some(node)) if has_shell && shell.node == node => " type this in the shell".to_owned(),
        (Some(_), _) => format!(" press `Ctrl-]`, then {how}"),
        (None, _) => format!(" {how}. {space}"),
    };
    let mut lines = badged_lines(widgets::badge("Your turn", theme.badge_good), &text, width, theme);
    for command in commands {
        let (prompt, text) = match (command.shell_script(), command.facts().names.first()) {
            (Some(text), Some(node)) => (format!("{node}$ "), text.to_owned()),
            _ => (":".to_owned(), command.to_string()),
        };
        lines.extend(prose::wrap_spans(&[Span::styled(prompt, theme.dim), Span::styled(text, theme.key)], width, 4));
    }
    lines
}

/// Text after a badge; what is between backticks is a key, or to be typed.
fn badged_lines(badge: Span<'static>, text: &str, width: usize, theme: &Theme) -> Vec<Line<'static>> {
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
    if script.jump.as_ref().is_some_and(|j| script.at < j.to || j.reset.is_none()) {
        let text = format!("{spin} rebuilding the cluster, and repeating the earlier steps");
        return prose::clipped_line(&text, theme.info, width);
    }
    let age = |since: &Stamp| metrics::format_elapsed(model.shared.now.ms_since(*since));
    let text = match (script.current_step().map(|s| &s.kind), &script.progress) {
        (Some(StepKind::Ask(question)), StepProgress::Asking(_)) => {
            let text = if has_hints_left(script) { " answers, H gives a hint" } else { " answers" };
            return prompt_line(&format!("1 to {}", question.choices.len()), text, "", theme);
        }
        (Some(_), StepProgress::Reading(_)) if script.interactive => {
            return continue_prompt_line(script, model, width, theme);
        }
        (Some(StepKind::Do(commands)), StepProgress::Running { index, since, .. }) => {
            format!("{}  {}", commands.get(*index).map(ToString::to_string).unwrap_or_default(), age(since))
        }
        (Some(StepKind::Together(commands)), StepProgress::Running { since, .. }) => {
            format!("{}  {}", commands.iter().map(ToString::to_string).collect::<Vec<_>>().join("; "), age(since))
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
    let solution = if script.can_show_solution() { "   H: a solution" } else { "" };
    let text = match script.current_step() {
        _ if width < 60 => "",
        Some(step) if step.shell_only => " until the goal is reached, by shell and SQL",
        _ => " until the goal is reached   : types a command",
    };
    prompt_line("Your turn", text, if has_hints_left(script) { "   H: a hint" } else { solution }, theme)
}

fn has_hints_left(script: &Script) -> bool {
    script.current_step().is_some_and(|step| step.hints.len() > script.hints)
}

fn continue_prompt_line(script: &Script, model: Model, width: usize, theme: &Theme) -> Line<'static> {
    let left = script.autoplay_left_and_total_ms(model.shared.now).map(|(left, _)| left.div_ceil(1_000));
    let (badge, text, more) = match left {
        Some(left) => ("auto", format!(" continues in {left} s"), "   Space: now   A: autoplay off"),
        None => ("Space", " continues".to_owned(), "   A: autoplay   C: all steps"),
    };
    prompt_line(badge, &text, if width >= 50 { more } else { "" }, theme)
}

/// What is waited for as a badge, what it does, and other keys.
fn prompt_line(badge: &str, text: &str, other_keys: &'static str, theme: &Theme) -> Line<'static> {
    line![widgets::badge(badge, theme.badge_good), span!(theme.key; "{text}"), Span::styled(other_keys, theme.dim)]
}

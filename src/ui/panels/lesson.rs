//! The lesson: its text, what it does or waits for now, and what the last check gave, with the evidence.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use ratatui::widgets::{Borders, Widget};
use replab_data::Stamp;
use replab_data::work::exam::Grade;
use replab_lab::LabModel;
use replab_lesson::script::{Script, Step, StepKind};
use replab_report::learner::{LearnerReport, format_time};
use replab_scenario::recipes::related_recipes;

use crate::next_lesson::NextLesson;
use crate::panels::shop;
use crate::saved_progress::StageStatus;
use crate::text::{markdown, metrics, prose};
use crate::theme::Theme;
use crate::view::{Medium, Panel, View};
use crate::widgets;
use crate::widgets::rows::Shortfall;

pub(crate) mod copy;
mod debrief;
mod goal;
pub(crate) mod height;
pub(crate) mod mentions;
mod mistake;
mod next;
pub mod page_text;
mod rebuild;
mod repair_check;
pub(crate) mod sql_answers;
pub(crate) mod text;
mod turn;
mod votes;

/// Longer lines are hard to read.
const MAX_TEXT_WIDTH: u16 = 110;

/// An error takes at most so many lines from the text.
const ERROR_LINES_MAX: usize = 3;
/// The same for an error that the text is about.
const REFUSAL_LINES_MAX: usize = 4;

/// The lines of a finished lesson's result.
const RESULT_LINES: usize = 2;

/// The sign of a part of the goal that isn't reached.
const STILL_TO_DO: &str = "○\u{a0}";

const END_OF_CORE_PATH: &str = "That was the last lesson of the core path. Next, try the on-call drills.";

/// The panel's parts, shared by drawing and paging.
struct LessonPage {
    text: Rect,
    foot: Vec<Line<'static>>,
    lines: Vec<Line<'static>>,
    /// The index of the first of `lines` that is shown.
    first: usize,
    /// Whether a line separates the text from the foot.
    has_rule: bool,
    /// Lines that text, rule and foot take when nothing is left out.
    full_height: usize,
    /// Of the evidence in the foot.
    shortfall: Shortfall,
}

impl LessonPage {
    fn of(area: Rect, script: &Script, model: LabModel, view: &View) -> Self {
        let inner = widgets::inset_horizontally(widgets::skip_top_rows(area, 1), 2);
        let inner = Rect {
            width: inner.width.min(MAX_TEXT_WIDTH),
            ..inner
        };
        let width = usize::from(inner.width);
        let mut lines = mistake::text_lines(script, model, width, &view.theme)
            .unwrap_or_else(|| narration_lines(script, model, width, view));
        let (mut foot, shortfall) = footer_lines(script, model, inner, &lines, view);

        // In the past, the last line of a finished lesson loses its keys: they apply to the present.
        if view.past.is_some()
            && script.is_over()
            && let Some(last) = foot.last_mut()
        {
            last.spans.truncate(1);
        }

        let full_height = lines.len().max(2) + 1 + foot.len();
        let has_rule = squeeze_text(&mut lines, usize::from(inner.height).saturating_sub(foot.len()));
        let mut below_text = foot.len() as u16;
        if has_rule {
            below_text += 1;
        }
        let least_for_text = lines.len().min(2) as u16;
        let below_text = below_text.min(inner.height.saturating_sub(least_for_text));
        let mut text = Rect {
            height: inner.height - below_text,
            ..inner
        };

        // The choices stand right below their question.
        if text::current_question(script).is_some() {
            text.height = text.height.min(lines.len().max(2) as u16);
        }

        let height = usize::from(text.height);
        let has_hint = script.playback.hints > 0 && script.playback.reread.is_none();
        let first = match view.scroll.get(&Panel::Lesson) {
            Some(scrolled) => *scrolled,
            // A hint is below the text, so the end is shown.
            None if has_hint => usize::MAX,
            None => autoplay_first_line(script, model, lines.len(), height),
        };
        let first = first.min(lines.len().saturating_sub(height));

        Self {
            text,
            foot,
            lines,
            first,
            has_rule,
            full_height,
            shortfall,
        }
    }

    fn lines_below_page(&self) -> usize {
        self.lines
            .len()
            .saturating_sub(self.first + usize::from(self.text.height))
    }
}

fn narration_lines(script: &Script, model: LabModel, width: usize, view: &View) -> Vec<Line<'static>> {
    let theme = &view.theme;
    // The texts that a jump passes would only flicker.
    if script.is_fast_forwarding() {
        let Some(mut at) = script.text_of_jump() else {
            return Vec::new();
        };
        // A class may not have seen the explanation yet.
        if script.has_presenter && view.explained_step != Some(at) {
            at = script.steps[at].revealed_question_index().unwrap_or(at);
        }
        return markdown::render(&text::step_markdown(script, &script.steps[at].kind), width, theme);
    }
    if let Some(previous) = view.text_before_explanation(script) {
        return markdown::render(&text::step_markdown(script, &previous.kind), width, theme);
    }

    let mut lines = markdown::render(&text::current_narration(script), width, theme);

    // The first line of an answer says whether the learner's was right.
    if let Some(question) = script.displayed_text_step().and_then(Step::revealed_question_index)
        && let Some(is_right) = script.is_answered_correctly(question)
        && let Some(first) = lines.first_mut()
    {
        // Its bold part is the right answer, which must never look like an error.
        let mut colour = if is_right { theme.good } else { theme.warn };
        for span in &mut first.spans {
            if span.style == theme.strong {
                colour = theme.good;
            }
            span.style = span.style.patch(colour);
        }
    }

    // On a slide, an answer must make sense by itself.
    if view.medium == Medium::Slide
        && let Some(asked_at) = script.displayed_text_step().and_then(Step::revealed_question_index)
        && let Some(question) = script.question_at_step(asked_at)
    {
        let answer = format!(
            "{}\n\n✔ **{}**\n\n{}",
            question.text,
            question.correct_choice(),
            question.why
        );
        lines = markdown::render(&answer, width, theme);
    }

    let now = model.shared.now;
    if script.is_text_stale(now) && script.playback.reread.is_none() && !script.offers_rebuild(now) {
        for span in lines.iter_mut().flat_map(|line| &mut line.spans) {
            span.style = theme.dim.crossed_out();
        }
    }
    lines
}

/// Fits a text into so many lines, and returns whether one is left for the rule below it. It gives up the blank line
/// after its heading, then the rule, then its other blank lines. If even that isn't enough, it has pages.
fn squeeze_text(lines: &mut Vec<Line<'_>>, height: usize) -> bool {
    let is_blank = |line: &Line| line.width() == 0;
    if lines.len() >= height && lines.get(1).is_some_and(is_blank) {
        lines.remove(1);
    }
    if lines.len() < height || filled_line_count(lines) > height {
        return true;
    }

    while lines.len() > height
        && let Some(at) = lines.iter().rposition(is_blank)
    {
        lines.remove(at);
    }
    false
}

fn filled_line_count(text: &[Line<'_>]) -> usize {
    text.iter().filter(|line| line.width() > 0).count()
}

/// Lines that the panel needs for its text and all below it, where it could have this area.
pub(crate) fn needed_height(area: Rect, model: LabModel, view: &View) -> u16 {
    let Some(script) = model.script() else { return 0 };
    LessonPage::of(area, script, model, view).full_height as u16 + 1
}

/// Lines that the panel can't do without: for its text without blank lines, or else for the last hint, and for all
/// below it.
pub(crate) fn essential_height(area: Rect, model: LabModel, view: &View) -> u16 {
    let Some(script) = model.script() else { return 0 };
    let page = LessonPage::of(area, script, model, view);
    let last_hint = script
        .current_step()
        .and_then(|step| step.hints.get(script.playback.hints.checked_sub(1)?));
    let text_height = match last_hint {
        Some(hint) if script.has_open_task() => {
            let lines = markdown::render(&text::as_hint(hint), usize::from(page.text.width), &view.theme);
            // A text with pages has at least two lines, and a rule below them.
            lines.len().max(2) + 1
        }
        _ => filled_line_count(&page.lines).max(2),
    };
    (1 + text_height + page.foot.len()) as u16
}

/// The first line of the next page in this area; None where the text ends on this one.
pub(crate) fn next_page_start(area: Rect, model: LabModel, view: &View) -> Option<usize> {
    let page = LessonPage::of(area, model.script()?, model, view);
    (page.lines_below_page() > 0).then(|| page.first + page_scroll_lines(usize::from(page.text.height)))
}

/// The first line of the text that is shown in this area.
pub(crate) fn first_line_shown(area: Rect, model: LabModel, view: &View) -> usize {
    model
        .script()
        .map_or(0, |script| LessonPage::of(area, script, model, view).first)
}

/// How far a page scrolls: two lines are seen again.
fn page_scroll_lines(height: usize) -> usize {
    height.saturating_sub(2).max(1)
}

/// The first line shown in autoplay, where pages turn automatically as the reading time passes.
fn autoplay_first_line(script: &Script, model: LabModel, line_count: usize, height: usize) -> usize {
    let Some((left_ms, total_ms @ 1..)) = script.autoplay_left_and_total_ms(model.shared.now) else {
        return 0;
    };

    let lines_per_page = page_scroll_lines(height);
    let pages = 1 + line_count.saturating_sub(height).div_ceil(lines_per_page) as u64;
    let page = pages * (total_ms - left_ms) / total_ms;
    page as usize * lines_per_page
}

pub(crate) fn render(buf: &mut Buffer, area: Rect, model: LabModel, view: &View) -> Shortfall {
    let theme = &view.theme;
    let Some(script) = model.script() else { return 0 };
    let corner = position_corner_note(script, theme);
    let available = usize::from(area.width).saturating_sub(corner.width() + 8);
    let target = script.playback.jump.as_ref().map(|jump| jump.to);
    let shown_step = script.playback.reread.or(target).unwrap_or(script.current_index());
    let chapter = script.chapter_of(shown_step).map(|(_, name)| name);
    let whole = chapter.map_or_else(|| script.title.clone(), |name| format!("{} · {name}", script.title));

    // The chapter says better where the lesson is. And the lesson's title could give away the answer to a question.
    let asks = text::current_question(script).is_some();
    let title = if prose::width(&whole) <= available && !asks {
        whole
    } else {
        chapter.unwrap_or(&script.title).to_owned()
    };
    let is_focused = view.focus == Panel::Lesson;

    // The line may lie on the lower frame of the panel above.
    widgets::clear_area(buf, widgets::top_rows(area, 1), theme);
    let block = widgets::panel_block(prose::clip(&title, available), is_focused, theme).borders(Borders::TOP);
    block
        .border_style(if is_focused { theme.focus } else { theme.base })
        .render(area, buf);
    widgets::draw_top_corner_note(buf, area, corner);

    let page = LessonPage::of(area, script, model, view);
    let hidden = page.lines_below_page();
    let text = page.text;
    let mut shown = usize::from(text.height);
    if hidden > 0 {
        // The last line says how many more there are.
        shown = shown.saturating_sub(1);
    }
    widgets::lines(buf, text, page.lines.into_iter().skip(page.first).take(shown));

    if hidden > 0 {
        let last_line = Rect {
            y: text.bottom().saturating_sub(1),
            height: 1,
            ..text
        };
        let text = format!("▼ {} more", metrics::plural(hidden + 1, "line"));
        widgets::line(buf, last_line, Line::styled(text, theme.key));
    }

    let below = Rect {
        y: text.bottom(),
        height: page.foot.len() as u16 + 1,
        ..text
    };
    let has_prompts =
        script.displayed_text_step().is_some_and(Step::is_recipe) && text::current_narration(script).contains("=# ");
    let legend = if has_prompts {
        "── HOST$ is a shell as the postgres user, HOST=# is psql "
    } else {
        ""
    };
    let mut below = below.intersection(area);
    if page.has_rule && (view.medium != Medium::Slide || has_prompts || !page.foot.is_empty()) {
        let rule = format!("{legend:─<width$}", width = usize::from(text.width));
        below = widgets::lines(buf, below, [Line::styled(rule, theme.border)]);
    }
    widgets::lines(buf, below, page.foot);
    hidden + page.shortfall
}

fn position_corner_note(script: &Script, theme: &Theme) -> Line<'static> {
    let (mut number, total) = script.page_number_and_total();
    if let Some(jump) = &script.playback.jump {
        number = script.page_number_of_step(jump.to);
    }
    let step = span!(theme.dim; "text {number} of {total}");
    let is_auto = script.playback.autoplay_since.is_some() && !script.is_over();
    if is_auto {
        line![
            span!(theme.key; "▶ auto ×{}", script.reading_speed_factor()),
            "  ",
            step
        ]
    } else if script.follows_solved_task() {
        let which = if script.has_open_task() { "last task" } else { "task" };
        line![span!(theme.good.bold(); "✔ {which} solved"), " ─ ", step]
    } else {
        step.into()
    }
}

fn quiz_choice_lines(script: &Script, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let answered = script.displayed_text_index().and_then(|at| script.answer_to(at));
    let mut lines = Vec::new();
    for (digit, choice) in text::choices(script) {
        let (sign, style) = if answered == Some(digit - 1) {
            ("▸", theme.strong)
        } else {
            (" ", Style::new())
        };
        let spans = [span!(theme.key; "{sign}{digit}  "), Span::styled(choice, style)];
        lines.extend(prose::wrap_spans(&spans, width, 4));
    }
    lines
}

/// The metrics that the text refers to, as they are now. Of a goal: what is reached, and what is still to be done.
fn metric_lines(script: &Script, model: LabModel, width: usize, view: &View) -> Vec<Line<'static>> {
    // They would be those of the steps that a jump passes, below the text that it is heading for.
    if script.is_fast_forwarding() {
        return Vec::new();
    }

    let theme = &view.theme;
    let mut items = Vec::new();
    if script.playback.reread.is_none() {
        items = repair_check::items(script, view);
        for (is_met, text) in goal::parts(script, model, view) {
            if is_met {
                items.push(("✔\u{a0}", theme.good, text));
            } else {
                items.push((STILL_TO_DO, theme.warn, text));
            }
        }
    }

    if let Some(drill) = &script.drill
        && let Some(record) = script.shown_drill_result()
    {
        items.push(("◆\u{a0}", theme.key, format!("your time: {}", format_time(record.ms))));
        items.push(("◆\u{a0}", theme.key, format!("hints: {}", record.hints)));
        items.push(("◆\u{a0}", theme.key, format!("seed: {}", drill.seed)));
    }

    let goal = script.current_goal_conditions();
    for metric in script.shown_metrics() {
        let is_shown_as_goal = script.has_open_task() && goal.iter().any(|condition| condition.metric() == metric);
        if is_shown_as_goal {
            continue;
        }

        let text = view.metric(metric, model);
        if metric.reports_loss(model.state()) {
            items.push(("✖\u{a0}", theme.bad, text));
        } else {
            items.push(("◆\u{a0}", theme.key, text));
        }
    }
    if items.is_empty() {
        return Vec::new();
    }

    let mut spans = Vec::new();
    for (sign, style, text) in items {
        if !spans.is_empty() {
            spans.push(Span::raw("  "));
        }

        // Blanks that don't break keep a metric on one line, if it fits into one.
        let text = if prose::width(&text) + 2 <= width {
            text.replace(' ', "\u{a0}")
        } else {
            text
        };

        let text_style = if style == theme.bad { style.bold() } else { theme.strong };
        spans.push(Span::styled(sign, style));
        // Feedback may name keys, but a metric has the user's own data.
        if sign == STILL_TO_DO {
            spans.extend(next::with_keys(&text, text_style, theme));
        } else {
            spans.push(Span::styled(text, text_style));
        }
    }

    let mut lines = prose::wrap_spans(&spans, width, 0);
    for span in lines.iter_mut().flat_map(|line| &mut line.spans) {
        span.content = span.content.replace('\u{a0}', " ").into();
    }
    lines
}

/// What stays on the screen however long the text is: metrics, choices, the last check, and what happens now.
fn footer_lines(
    script: &Script,
    model: LabModel,
    area: Rect,
    text: &[Line<'_>],
    view: &View,
) -> (Vec<Line<'static>>, Shortfall) {
    let theme = &view.theme;
    let width = usize::from(area.width);
    let height = area.height;
    if let Some(mistake) = script.shown_mistake(model.shared.now) {
        return (mistake::offer_lines(mistake, model, width, view), 0);
    }
    if script.is_fast_forwarding() {
        return (next::next_action_lines(script, model, width, view), 0);
    }

    let mut lines = metric_lines(script, model, width, view);
    if matches!(model.shared.exam, Some((_, Grade::Running, _))) {
        lines.extend(shop::activity_lines(model, width, theme));
    }

    // Beside the console, the commands need the lines of a question that is answered.
    if !view.is_typing() || !script.is_learners_turn() {
        lines.extend(quiz_choice_lines(script, width, theme));
    }

    lines.extend(votes::lines(script, width, view));
    let sql_position = lines.len();

    if let Some(refusal) = script.refusals_before_shown_text().last() {
        let mut error = prose::wrap(&prose::collapse_whitespace(refusal), theme.warn, width);
        prose::truncate_lines(&mut error, REFUSAL_LINES_MAX, width);
        lines.extend(error);
    }

    lines.extend(rebuild::file_error_lines(width, view));
    let offers_rebuild = script.offers_rebuild(model.shared.now);
    let is_on_course = script.playback.reread.is_none() && !offers_rebuild;
    if is_on_course {
        lines.extend(error_lines(script, area, theme));
    }

    // The key line offers the recipes too, so they don't push the last text, or a recipe's steps, off the screen.
    let is_full = filled_line_count(text) + lines.len() + RESULT_LINES >= height.into();
    let has_priority = script.is_over() || script.displayed_text_step().is_some_and(Step::is_recipe);
    if !(has_priority && is_full) {
        lines.extend(related_recipes_lines(script, width, view));
    }
    if is_on_course && script.is_text_stale(model.shared.now) && script.suspending_command(model.shared.now).is_none() {
        lines.push(Line::styled(
            "▲ Out of date: the cluster has changed since.",
            theme.warn,
        ));
    }

    match (script.fatal_step_index(), script.playback.reread) {
        _ if offers_rebuild => lines.extend(rebuild::offer_lines(script, model, width, view)),
        (Some(_), None) => lines.extend(failed_step_lines(width, theme)),
        (None, None) if script.is_over() => {
            let is_complete = matches!(view.stage_status, Some(StageStatus::Complete(_)));
            if is_complete && matches!(view.next_lesson, NextLesson::FirstDrill(_)) {
                lines.extend(prose::wrap(END_OF_CORE_PATH, theme.strong, width));
            } else if let Some(status) = &view.stage_status {
                lines.extend(prose::wrap(&status.describe(), theme.strong, width));
            }
            if let Some(missing) = view.saved_progress.describe(script) {
                lines.extend(prose::wrap(&missing, theme.warn, width));
            }
            if let Some(receipt) = view.hand_in_receipt(script) {
                lines.push(Line::styled(receipt, theme.good.bold()));
            }
            lines.extend(finished_lesson_lines(script, width, view));
        }
        // The keys of a task don't apply in the console, and its text needs the line.
        (None, None) if view.is_typing() && script.has_open_task() => {}
        _ => lines.extend(next::next_action_lines(script, model, width, view)),
    }

    let spare = usize::from(height).saturating_sub(filled_line_count(text) + lines.len());
    let spare = spare.min(if height < 14 && width < 90 { 4 } else { 6 });
    let (sql, shortfall) = sql_answers::statement_lines(script, model, (width, spare), theme);
    lines.splice(sql_position..sql_position, sql);
    (lines, shortfall)
}

/// The last check if it has failed, and what was wrong with the last attempt at the current step.
fn error_lines(script: &Script, area: Rect, theme: &Theme) -> Vec<Line<'static>> {
    let wrapped = |text: &str, max_lines: usize| {
        let width = usize::from(area.width);
        let mut lines = prose::wrap_spans(&[span!(theme.bad; "✖ {text}")], width, 2);
        prose::truncate_lines(&mut lines, max_lines, width);
        lines
    };

    let mut lines = Vec::new();
    let is_check = |step: &Step| !step.is_text() && (step.has_check() || matches!(step.kind, StepKind::Wait { .. }));
    let mut ended = script.steps.iter().zip(&script.playback.results);
    if let Some((step, result)) = ended.rfind(|(step, result)| !result.ok || is_check(step))
        && !result.ok
    {
        // It gets more lines if the lesson stopped for it, because the text above no longer applies then.
        let max_lines = if script.fatal_step_index().is_some() {
            usize::from(area.height.saturating_sub(5).max(1))
        } else {
            ERROR_LINES_MAX
        };
        lines = wrapped(&result.describe(step), max_lines);
    }

    if !script.is_over()
        && let Some(error) = &script.playback.last_error
    {
        lines.extend(wrapped(error, ERROR_LINES_MAX));
    }
    lines
}

/// A line with the titles of the related recipes, and the key that shows them.
fn related_recipes_lines(script: &Script, width: usize, view: &View) -> Vec<Line<'static>> {
    // The lesson's own recipes come before those that they build on.
    let mut recipes: Vec<_> = related_recipes(script).collect();
    recipes.sort_by_key(|recipe| related_recipes(script).any(|other| other.needs.contains(&recipe.name)));
    let titles: Vec<&str> = recipes.iter().map(|recipe| recipe.title.as_str()).collect();
    if titles.is_empty() || !view.medium.has_keys() {
        return Vec::new();
    }

    let with_titles = |count: usize| match titles.len() - count {
        0 => format!("`M` shows recipes: {}", titles.join(" · ")),
        rest => format!("`M` shows recipes: {}, and {rest} more", titles[..count].join(" · ")),
    };
    let text = prose::first_fitting((1..=titles.len()).rev().map(with_titles), width);
    let text = text.unwrap_or_else(|| "`M` shows recipes for your own servers".to_owned());
    next::badged_lines(Span::raw(""), &text, width, &view.theme)
}

/// Says that the lesson has stopped. The keys are never in a line's first span, because the past shows only that span
/// of the last line.
fn failed_step_lines(width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let badge = widgets::badge("✖ The lesson has stopped", theme.badge_bad);
    let offer = "[ restarts the chapter, X leaves";
    match width {
        ..60 => vec![Line::from(badge), line!["", Span::styled(offer, theme.key)]],
        60..100 => vec![line![badge, span!(theme.key; " {offer}")]],
        _ => vec![line![
            badge,
            span!(theme.key; " The remaining text does not apply. {offer}")
        ]],
    }
}

/// The learner's result; without a learner, or with nothing to score, that of the checks.
fn finished_lesson_lines(script: &Script, width: usize, view: &View) -> Vec<Line<'static>> {
    let theme = &view.theme;
    let (passed, failed) = script.passed_and_failed_counts();
    let (sign, style) = if failed == 0 {
        ("✔", theme.badge_good)
    } else {
        ("✖", theme.badge_bad)
    };

    // A presenter who has left the questions to the class has no score.
    let has_learner = script.interactive && (script.has_answers() || !view.is_presenting(script));
    let mut parts = if has_learner {
        LearnerReport::from_script(script, Stamp(0)).summary_parts("you")
    } else {
        Vec::new()
    };
    if (failed > 0 && !script.playback.has_given_up) || parts.is_empty() {
        parts.insert(0, format!("{passed} of {} checks passed", passed + failed));
    }

    let next = if view.class.is_none() && view.next_lesson == NextLesson::AnotherCause {
        "N another cause  "
    } else if view.is_presenting(script) && view.next_lesson_name(script).is_ok() && !view.is_typing() {
        "Space next lesson  "
    } else if matches!(view.next_lesson, NextLesson::FirstDrill(_)) {
        "N first drill  "
    } else if view.next_lesson_name(script).is_ok() {
        "N next lesson  "
    } else {
        ""
    };
    let next = if view.focused_terminal().is_some() {
        format!("Esc, then {next}")
    } else {
        next.to_owned()
    };
    let whole = format!("{sign} Finished: {}.", parts.join(", "));

    if width >= 60 && whole.chars().count() + 2 <= width {
        let keys = line![
            "",
            span!(theme.key; " {next}X leaves the lesson  q then b: start screen")
        ];
        return vec![Line::from(widgets::badge(&whole, style)), keys];
    }

    let below = line![
        format!(" {}", parts[1..].join(", ")),
        span!(theme.key; "  {next}X leaves")
    ];
    vec![
        Line::from(widgets::badge(&format!("{sign} Finished: {}", parts[0]), style)),
        below,
    ]
}

//! One sentence in letters at least four lines tall, above the panels: for viewers at the back of a classroom.

use font8x8::{BASIC_FONTS, LATIN_FONTS, UnicodeFonts};
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use replab_cluster::command::LabCommand;
use replab_control::diagnosis::situation::Situation;
use replab_data::text::{capitalize, count_with_noun, singular_or_plural};
use replab_lab::{Lab, LabModel};
use replab_lesson::script::{Script, Step, StepKind};

use crate::panels::lesson;
use crate::screen::header::headline::{Headline, severity_style};
use crate::text::prose;
use crate::theme::Glyphs;
use crate::view::View;
use crate::widgets::{self, skip_top_rows};

/// Columns and lines of a letter: two by two of its dots are one character.
pub(crate) const LETTER: (u16, u16) = (4, 4);
const MAX_LINES: u16 = 3;
/// The part of a sandbox's screen that the sentence has.
const SANDBOX_PERCENT: u16 = 42;
/// Lines that the lesson's panel keeps below a question with its choices.
const MIN_LESSON_HEIGHT: u16 = 12;
/// The quarters of a character that are filled: upper left 1, upper right 2, lower left 4, lower right 8.
const QUARTERS: [&str; 16] = [
    " ", "▘", "▝", "▀", "▖", "▌", "▞", "▛", "▗", "▚", "▐", "▜", "▄", "▙", "▟", "█",
];

/// The lesson's sentence, or else the lab's situation in a few words.
fn headline_sentence(lab: &Lab, view: &View) -> (String, Style) {
    let model = lab.group_at(view.group);
    let script = model.script().filter(|script| !script.is_over());
    let step = script.and_then(|script| view.text_before_explanation(script).or(script.displayed_text_step()));
    let (text, style) = match step {
        Some(step) if model.shared.engine_down.is_none() => lesson_sentence(model, step, view),
        _ => situation_sentence(lab, view),
    };
    (with_font_punctuation(&text), style)
}

/// In a lab of several groups, it begins with the name of the one that it is about.
fn situation_sentence(lab: &Lab, view: &View) -> (String, Style) {
    let (subject, situation) = lab.situation(view.group);
    let headline = Headline::of(&situation, subject);
    let brief = match &headline.texts[..] {
        [text, ..] if situation == Situation::Ok && lab.group_count() > 1 => text.clone(),
        _ => headline.brief,
    };
    let text = match &subject.group_name {
        Some(group)
            if !matches!(
                situation,
                Situation::Fault(_) | Situation::ClientsMoved(_) | Situation::Settling(_) | Situation::Ok
            ) =>
        {
            format!("{group}: {brief}")
        }
        _ => brief,
    };
    (text, severity_style(situation.severity(), &view.theme))
}

/// Typographic punctuation as the font has it.
fn with_font_punctuation(text: &str) -> String {
    text.replace(['‘', '’'], "'")
        .replace(['“', '”', '„'], "\"")
        .replace(['–', '—'], "-")
        .replace('…', "...")
}

/// The dots of a letter, a row in each byte; None if the font lacks it.
fn letter_dots(letter: char) -> Option<[u8; 8]> {
    BASIC_FONTS.get(letter).or_else(|| LATIN_FONTS.get(letter))
}

fn is_in_font(text: &str) -> bool {
    text.chars().all(|letter| letter_dots(letter).is_some())
}

fn describe_lost_writes(lost: u64) -> String {
    format!(
        "{} {} lost",
        count_with_noun(lost, "acknowledged write"),
        singular_or_plural(lost, "is", "are")
    )
}

/// The sentence for a lesson's text: the lost writes if the text is about them; else a metric that reports a loss, or
/// the first metric of an `observe` step; else that of `step_sentence`.
fn lesson_sentence(model: LabModel, step: &Step, view: &View) -> (String, Style) {
    let theme = &view.theme;
    let loss = if matches!(step.kind, StepKind::Ask(_)) {
        None
    } else {
        step.show.iter().find(|metric| metric.reports_loss(model.state()))
    };

    let is_verdict = loss.is_some_and(|metric| matches!(metric.quantity_name(), "lost" | "acked_lost"))
        || model.script().is_some_and(is_freshly_verified);
    if is_verdict
        && let Some(verification) = &model.verification
        && verification.lost > 0
    {
        return (describe_lost_writes(verification.lost), theme.bad);
    }

    if let Some(metric) = loss {
        return (capitalize(&view.metric(metric, model)), theme.bad);
    }
    if matches!(step.kind, StepKind::Observe(_))
        && let Some(metric) = step.show.first()
    {
        return (capitalize(&view.metric(metric, model)), theme.strong);
    }
    (step_sentence(model, step), theme.strong)
}

/// Whether `verify` ran between the previous text and the present one, which is then about its result, unless it is a
/// question.
fn is_freshly_verified(script: &Script) -> bool {
    let Some(at) = script.displayed_text_index() else {
        return false;
    };

    let mut actions = script.steps[..at].iter().rev().take_while(|step| !step.is_text());
    let verifies = |step: &Step| match &step.kind {
        StepKind::Do(commands) => commands.contains(&LabCommand::Verify.into()),
        _ => false,
    };
    !matches!(script.steps[at].kind, StepKind::Ask(_)) && actions.any(verifies)
}

/// Of a question, the sentence that asks; of its answer, the right choice; of any other step, its headline.
fn step_sentence(model: LabModel, step: &Step) -> String {
    match &step.kind {
        StepKind::Reveal(asked_at) => {
            let script = model.script();
            let question = script.and_then(|script| script.question_at_step(*asked_at));
            question
                .and_then(|q| q.choices.get(q.answer).cloned())
                .unwrap_or_default()
        }
        StepKind::Ask(question) => {
            let text = prose::collapse_whitespace(&question.text);
            let asked = text
                .split_inclusive(['.', '?', ':'])
                .rfind(|sentence| sentence.trim_end().ends_with('?'));
            asked.unwrap_or(&text).trim().replace(['*', '`', '#'], "")
        }
        _ => step.headline(),
    }
}

/// The question that is asked now with its choices, if all of it fits.
fn question_with_choices(text: &str, model: LabModel, area: Rect) -> Option<Vec<String>> {
    let script = model.script().filter(|script| !script.is_over())?;
    let choices: Vec<String> = lesson::text::choices(script)
        .map(|(digit, choice)| with_font_punctuation(&format!("{digit} {choice}")))
        .collect();
    let texts = std::iter::once(text).chain(choices.iter().map(String::as_str));
    let lines: Vec<String> = texts
        .flat_map(|text| prose::wrap_plain(text, usize::from(area.width / LETTER.0)))
        .collect();
    let fits = lines.len() <= usize::from(area.height / LETTER.1) && choices.iter().all(|choice| is_in_font(choice));
    (!choices.is_empty() && fits).then_some(lines)
}

/// The lines of the sentence that fit into an area; the last one ends in `...` if it is truncated. If "subject: 12" is
/// too long, it becomes "12: subject", so that the number isn't what is cut off.
fn wrap_for_large_letters(text: &str, area: Rect) -> Vec<String> {
    let columns = usize::from(area.width / LETTER.0).max(1);
    let max_lines = usize::from((area.height / LETTER.1).clamp(1, MAX_LINES));
    let mut lines = prose::wrap_plain(text, columns);
    if lines.len() > max_lines
        && let Some((subject, value)) = text.rsplit_once(": ")
        && value.starts_with(|c: char| c.is_ascii_digit())
    {
        lines = prose::wrap_plain(&format!("{value}: {subject}"), columns);
    }

    if lines.len() > max_lines {
        lines.truncate(max_lines);
        let kept: String = lines[max_lines - 1].chars().take(columns.saturating_sub(3)).collect();
        lines[max_lines - 1] = kept + "...";
    }
    lines
}

pub(crate) fn needed_height(area: Rect, lab: &Lab, view: &View) -> u16 {
    let model = lab.group_at(view.group);
    if view.glyphs != Glyphs::All {
        return 2;
    }
    // A sandbox's sentence changes by itself, and the servers below it mustn't move.
    if model.script().is_none() {
        return (area.height * SANDBOX_PERCENT / 100 / LETTER.1).max(1) * LETTER.1;
    }

    let text = headline_sentence(lab, view).0;
    if !is_in_font(&text) {
        return 2;
    }

    let above_lesson = Rect {
        height: area.height.saturating_sub(MIN_LESSON_HEIGHT),
        ..area
    };
    let half = Rect {
        height: area.height / 2,
        ..area
    };
    let lines =
        question_with_choices(&text, model, above_lesson).unwrap_or_else(|| wrap_for_large_letters(&text, half));
    (lines.len() as u16 * LETTER.1).min(area.height)
}

/// Draws the sentence. It is ordinary text if the terminal has no quadrant characters, the area is too low, or the font
/// lacks a letter.
pub(crate) fn render(buf: &mut Buffer, area: Rect, lab: &Lab, view: &View) {
    let model = lab.group_at(view.group);
    let (text, style) = headline_sentence(lab, view);
    if view.glyphs != Glyphs::All || area.height < LETTER.1 || !is_in_font(&text) {
        let lines = prose::wrap(&text.to_uppercase(), style, usize::from(area.width));
        widgets::lines(buf, area, lines);
        return;
    }

    if model.script().is_none() {
        return fill_with_sentence(buf, area, &text, style);
    }

    let lines = question_with_choices(&text, model, area).unwrap_or_else(|| wrap_for_large_letters(&text, area));
    for (number, line) in lines.iter().enumerate() {
        let line_area = skip_top_rows(area, number as u16 * LETTER.1);
        if line_area.height >= LETTER.1 {
            draw_large_letters(buf, line_area, line, style);
        }
    }
}

/// Draws the sentence in the middle of the area, in the largest letters with which all of it fits.
fn fill_with_sentence(buf: &mut Buffer, area: Rect, text: &str, style: Style) {
    let fitting = |scale: u16| {
        let columns = usize::from(area.width / (LETTER.0 * scale));
        let has_whole_words = text.split(' ').all(|word| word.chars().count() <= columns);
        let lines = prose::wrap_plain(text, columns.max(1));
        (has_whole_words && lines.len() as u16 * LETTER.1 * scale <= area.height).then_some((scale, lines))
    };
    let largest = (1..=area.height / LETTER.1).rev().find_map(fitting);
    let (scale, lines) = largest.unwrap_or_else(|| (1, wrap_for_large_letters(text, area)));

    let line_height = LETTER.1 * scale;
    let mut rest = skip_top_rows(area, (area.height - lines.len() as u16 * line_height) / 2);
    for line in &lines {
        let width = line.chars().count() as u16 * LETTER.0 * scale;
        let line_area = widgets::centred_area(widgets::top_rows(rest, line_height), (width, line_height));
        draw_scaled_letters(buf, line_area, line, scale, style);
        rest = skip_top_rows(rest, line_height);
    }
}

pub(crate) fn draw_large_letters(buf: &mut Buffer, area: Rect, text: &str, style: Style) {
    draw_scaled_letters(buf, area, text, 1, style);
}

/// Each dot of a letter is `scale` quarters of a character wide and high.
fn draw_scaled_letters(buf: &mut Buffer, area: Rect, text: &str, scale: u16, style: Style) {
    let (width, height) = (LETTER.0 * scale, LETTER.1 * scale);
    for (number, letter) in (0..area.width / width).zip(text.chars()) {
        let dots = letter_dots(letter).unwrap_or([0; 8]);
        let dot = |x: u16, y: u16| usize::from(dots[usize::from(y / scale)] >> (x / scale) & 1);
        let left = area.x + number * width;

        for at in Rect::new(0, 0, width, height).positions() {
            let two_dots = |y: u16| dot(at.x * 2, y) | dot(at.x * 2 + 1, y) << 1;
            let symbol = QUARTERS[two_dots(at.y * 2) | two_dots(at.y * 2 + 1) << 2];
            if let Some(cell) = buf.cell_mut((left + at.x, area.y + at.y)) {
                cell.set_symbol(symbol).set_style(style);
            }
        }
    }
}

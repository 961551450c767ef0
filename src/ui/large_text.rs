//! One sentence in letters four lines tall, over the focused panel: for viewers at the back of a room.

use font8x8::{BASIC_FONTS, LATIN_FONTS, UnicodeFonts};
use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::model::Model;
use crate::model::basics::text::{capitalize, count_with_noun, singular_or_plural};
use crate::model::lessons::script::{Script, Step, StepKind};
use crate::model::work::verdict::Verification;
use crate::ui::theme::Glyphs;
use crate::ui::view::View;
use crate::ui::widgets::{self, skip_top_rows};
use crate::ui::{lesson, node_badge, prose, writes};

/// Columns and lines of a letter: two by two of its dots are one character.
pub(super) const LETTER: (u16, u16) = (4, 4);
/// At most so many lines of letters.
const LINES: u16 = 3;
/// Lines that the lesson's panel keeps below a question with its choices.
const LESSON: u16 = 12;
/// The quarters of a character that are filled: upper left 1, upper right 2, lower left 4, lower right 8.
const QUARTERS: [&str; 16] = [
    " ", "▘", "▝", "▀", "▖", "▌", "▞", "▛", "▗", "▚", "▐", "▜", "▄", "▙", "▟", "█",
];

/// What matters most now, in a few words; in a lab of several groups with the name of the one shown.
fn headline_sentence(model: Model, view: &View) -> (String, Style) {
    let (text, style) = default_sentence(model, view);
    let teaches = model.shared.script.as_ref().is_some_and(|script| !script.is_over());
    let whose = model
        .group_name
        .as_ref()
        .filter(|_| !teaches)
        .map_or(String::new(), |group| format!("{group}: "));
    (with_font_punctuation(&(whose + &text)), style)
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

fn default_sentence(model: Model, view: &View) -> (String, Style) {
    let theme = &view.theme;
    if model.shared.engine_down.is_some() {
        return ("The engine does not answer".to_owned(), theme.bad);
    }
    if let Some(step) = model
        .shared
        .script
        .as_ref()
        .filter(|script| !script.is_over())
        .and_then(Script::displayed_text_step)
    {
        return lesson_sentence(model, step, view);
    }
    if let Some(all) = model.split_brain_primaries() {
        return (format!("{} primaries accept writes", all.len()), theme.bad);
    }
    if model.has_blocked_commits() {
        let whom = model.required_standbys().describe();
        let whom = if whom.is_empty() {
            String::new()
        } else {
            format!(" for {whom}")
        };
        let count = model.commits_awaiting_standby().len() as u64;
        let text = format!(
            "{} {}{whom}",
            count_with_noun(count, "commit"),
            singular_or_plural(count, "waits", "wait")
        );
        return (text, theme.warn);
    }
    if let Some(fault) = model.lab_faults().first() {
        return (
            capitalize(node_badge::fault(fault).split_once(' ').map_or("", |(_, text)| text)),
            theme.warn,
        );
    }
    match model
        .verification
        .as_ref()
        .and_then(Verification::count_writes_on_no_node)
    {
        Some(lost @ 1..) => (describe_lost_writes(lost), theme.bad),
        _ => (writes::describe_rate(model), theme.good),
    }
}

fn describe_lost_writes(lost: u64) -> String {
    format!(
        "{} {} lost",
        count_with_noun(lost, "acknowledged write"),
        singular_or_plural(lost, "is", "are")
    )
}

/// After an action, the losses, or else the first metric. Else of a question the sentence that asks, of its answer the right choice, else the heading.
fn lesson_sentence(model: Model, step: &Step, view: &View) -> (String, Style) {
    let theme = &view.theme;
    let loss = step
        .show
        .iter()
        .find(|metric| metric.reports_loss(model))
        .filter(|_| step.kind_name() != "ask");
    let is_verdict = loss.is_some_and(|metric| matches!(metric.quantity_name(), "lost" | "acked_lost"))
        || model.shared.script.as_ref().is_some_and(is_freshly_verified);
    let found = model
        .verification
        .as_ref()
        .filter(|verification| is_verdict && verification.lost > 0);
    if let Some(found) = found {
        // A node that was not read may still have them.
        let missing = || {
            count_with_noun(found.lost, "acknowledged write")
                + singular_or_plural(found.lost, " is missing", " are missing")
        };
        return (
            found
                .count_writes_on_no_node()
                .filter(|gone| *gone > 0)
                .map_or_else(missing, describe_lost_writes),
            theme.bad,
        );
    }
    let style = if loss.is_some() { theme.bad } else { theme.strong };
    let metric = loss.or_else(|| step.show.first().filter(|_| matches!(step.kind, StepKind::Observe(_))));
    (
        metric.map_or_else(
            || step_sentence(model, step),
            |metric| capitalize(&view.metric(metric, model)),
        ),
        style,
    )
}

/// Whether all nodes were read between the text before the present one and this: what it found is what this text is about.
fn is_freshly_verified(script: &Script) -> bool {
    let Some(at) = script.displayed_text_index() else {
        return false;
    };
    let mut actions = script.steps[..at].iter().rev().take_while(|step| !step.is_text());
    let reads =
        |step: &Step| matches!(&step.kind, StepKind::Do(all) if all.iter().any(|one| one.to_string() == "verify"));
    !matches!(script.steps[at].kind, StepKind::Ask(_)) && actions.any(reads)
}

fn step_sentence(model: Model, step: &Step) -> String {
    let question = |of| {
        model
            .shared
            .script
            .as_ref()
            .and_then(|script| script.question_at_step(of))
    };
    match &step.kind {
        StepKind::Reveal(of) => question(*of)
            .and_then(|q| q.choices.get(q.answer).cloned())
            .unwrap_or_default(),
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
fn question_with_choices(text: &str, model: Model, area: Rect) -> Option<Vec<String>> {
    let script = model.shared.script.as_ref().filter(|script| !script.is_over())?;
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

/// The lines of the sentence that fit into an area; the last one ends in `...` if it is truncated. Then a value comes first.
fn wrap_for_large_letters(text: &str, area: Rect) -> Vec<String> {
    let columns = usize::from(area.width / LETTER.0).max(1);
    let max_lines = usize::from((area.height / LETTER.1).clamp(1, LINES));
    let mut lines = prose::wrap_plain(text, columns);
    let value_last = text
        .rsplit_once(": ")
        .filter(|(_, value)| value.starts_with(|c: char| c.is_ascii_digit()));
    if let Some((subject, value)) = value_last.filter(|_| lines.len() > max_lines) {
        lines = prose::wrap_plain(&format!("{value}: {subject}"), columns);
    }
    if lines.len() > max_lines {
        lines.truncate(max_lines);
        lines[max_lines - 1] = lines[max_lines - 1]
            .chars()
            .take(columns.saturating_sub(3))
            .collect::<String>()
            + "...";
    }
    lines
}

pub(super) fn needed_height(area: Rect, model: Model, view: &View) -> u16 {
    let text = headline_sentence(model, view).0;
    if view.glyphs != Glyphs::All || !is_in_font(&text) {
        return 2;
    }
    let most = Rect {
        height: area.height.saturating_sub(LESSON),
        ..area
    };
    let half = Rect {
        height: area.height / 2,
        ..area
    };
    let lines = question_with_choices(&text, model, most).unwrap_or_else(|| wrap_for_large_letters(&text, half));
    (lines.len() as u16 * LETTER.1).min(area.height)
}

/// As ordinary text where the terminal has no quarters of characters, or the font lacks a letter.
pub(super) fn render(buf: &mut Buffer, area: Rect, model: Model, view: &View) {
    let (text, style) = headline_sentence(model, view);
    if view.glyphs != Glyphs::All || area.height < LETTER.1 || !is_in_font(&text) {
        widgets::lines(
            buf,
            area,
            prose::wrap(&text.to_uppercase(), style, usize::from(area.width)),
        );
        return;
    }
    let lines = question_with_choices(&text, model, area).unwrap_or_else(|| wrap_for_large_letters(&text, area));
    for (number, line) in lines.iter().enumerate() {
        let line_area = skip_top_rows(area, number as u16 * LETTER.1);
        if line_area.height >= LETTER.1 {
            draw_large_letters(buf, line_area, line, style);
        }
    }
}

pub(super) fn draw_large_letters(buf: &mut Buffer, area: Rect, text: &str, style: Style) {
    for (number, letter) in text.chars().enumerate() {
        let dots = letter_dots(letter).unwrap_or([0; 8]);
        let left = area.x + number as u16 * LETTER.0;
        for (y, rows) in (area.y..).zip(dots.chunks_exact(2)) {
            for column in 0..LETTER.0 {
                let pair = |row: u8| usize::from(row >> (column * 2) & 3);
                let at = (left + column, y);
                if let Some(cell) = buf.cell_mut(at).filter(|_| left + LETTER.0 <= area.right()) {
                    cell.set_symbol(QUARTERS[pair(rows[0]) | pair(rows[1]) << 2])
                        .set_style(style);
                }
            }
        }
    }
}

//! The journal: what happened, in whole sentences, with the exact steps behind each if they fit.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use replab_cluster::journal::{Actor, JournalEntry};
use replab_data::durations::format_lab_time;
use replab_data::steps::join_steps;
use replab_lab::LabModel;
use replab_lesson::script::Script;

use crate::panels::lesson::text::without_answer;
use crate::text::prose;
use crate::theme::Theme;
use crate::view::{Panel, View};
use crate::widgets::{self, Cell, tone, tone_glyph};

const TIME_WIDTH: u16 = 7;

/// An entry's number, the entry, and its sentence line by line.
type VisibleEntry<'a> = (usize, &'a JournalEntry, Vec<String>);

pub(crate) fn render(buf: &mut Buffer, inner: Rect, model: LabModel, view: &View) {
    if model.shared.journal.total_entries_written() == 0 {
        return widgets::draw_placeholder(buf, inner, "Nothing has happened yet.", &view.theme);
    }

    let cursor = if view.focus == Panel::Journal {
        selected_entry_number(model, view)
    } else {
        None
    };
    let mut rest = inner;
    for (number, entry, text) in visible_entries(inner, model, view) {
        if cursor == Some(number) {
            buf.set_style(widgets::top_rows(rest, text.len() as u16), view.theme.selected);
        }
        draw_entry(buf, rest, entry, &text, model, &view.theme);
        rest = widgets::skip_top_rows(rest, text.len() as u16);
    }
}

/// The number of the entry in this row of the screen; `area` is the panel's.
pub(crate) fn entry_number_at(area: Rect, model: LabModel, view: &View, y: u16) -> Option<usize> {
    let inner = widgets::inside_border(area);
    let mut rows = visible_entries(inner, model, view)
        .into_iter()
        .flat_map(|(n, _, text)| std::iter::repeat_n(n, text.len()));
    rows.nth(usize::from(y.checked_sub(inner.y)?))
}

fn selected_entry_number(model: LabModel, view: &View) -> Option<usize> {
    view.journal
        .and_then(|n| model.visible_journal_entry(n))
        .map(|(n, _)| n)
}

/// The entries that fit, the newest at the bottom; a cursor further back scrolls to its entry.
fn visible_entries<'a>(inner: Rect, model: LabModel<'a>, view: &View) -> Vec<VisibleEntry<'a>> {
    let journal = &model.shared.journal;
    let end = journal.total_entries_written();
    let numbered = || (end - journal.entries().len()..end).zip(journal.entries());

    let mut newest = entries_until_full(numbered().rev(), inner, model);
    newest.reverse();

    if let Some(selected) = selected_entry_number(model, view)
        && let Some((first_shown, ..)) = newest.first()
        && selected < *first_shown
    {
        return entries_until_full(numbered().skip_while(|(n, _)| *n < selected), inner, model);
    }
    newest
}

/// The first of these numbered entries that fit, at least one. Those that the lesson hides are skipped.
fn entries_until_full<'a>(
    entries: impl Iterator<Item = (usize, &'a JournalEntry)>,
    inner: Rect,
    model: LabModel,
) -> Vec<VisibleEntry<'a>> {
    let hidden = model.script().map(Script::hidden_journal_entries);
    let mut fitting = Vec::new();
    let mut used = 0;
    for (number, entry) in entries {
        if hidden.as_ref().is_some_and(|hidden| hidden.contains(number)) {
            continue;
        }

        let (text_width, _) = text_and_steps_widths(entry, inner.width, model);
        let text = wrap_entry_text(&without_answer(model, entry.sentences()), text_width);
        used += text.len();
        if used > usize::from(inner.height) && !fitting.is_empty() {
            break;
        }
        fitting.push((number, entry, text));
    }
    fitting
}

/// Whether a journal panel of this area can show the whole entry.
pub(crate) fn fits_entry(area: Rect, entry: &JournalEntry, model: LabModel) -> bool {
    let inner = widgets::inside_border(area);
    let (text_width, _) = text_and_steps_widths(entry, inner.width, model);
    wrap_entry_text(&entry.text, text_width).len() <= usize::from(inner.height)
}

/// The longest author's name in this lab.
fn author_width(model: LabModel) -> u16 {
    let longest = if model.patroni.is_some() {
        Actor::Patroni
    } else {
        Actor::Script
    };
    longest.word().len() as u16
}

/// Columns of the sentence and of the steps.
fn text_and_steps_widths(entry: &JournalEntry, width: u16, model: LabModel) -> (u16, u16) {
    // The moment, its author, the sign, and a blank after each.
    let prefix_width = TIME_WIDTH + author_width(model) + 1 + 3;
    let available = width.saturating_sub(prefix_width);
    if width < 110 || entry.steps.is_empty() {
        return (available, 0);
    }
    let text = available * 62 / 100;
    (text, available.saturating_sub(text + 1))
}

fn wrap_entry_text(text: &str, width: u16) -> Vec<String> {
    if prose::width(text) <= width.into() {
        vec![text.to_owned()]
    } else {
        prose::wrap_plain(text, width.into())
    }
}

fn draw_entry(buf: &mut Buffer, area: Rect, entry: &JournalEntry, text: &[String], model: LabModel, theme: &Theme) {
    let at = format_lab_time(entry.at);
    let steps = join_steps(&entry.steps, " ; ");
    let (width, steps_width) = text_and_steps_widths(entry, area.width, model);
    let actor_style = match entry.actor {
        Actor::User | Actor::External => theme.key,
        Actor::Script | Actor::Patroni => theme.info,
        Actor::Lab => theme.dim,
    };
    let tone_style = tone(theme, entry.tone);

    let is_cut = text.len() > usize::from(area.height);
    for (i, (line, text)) in area.rows().zip(text).enumerate() {
        let text = if is_cut && line.bottom() == area.bottom() {
            format!(
                "{} …",
                prose::fitting_words(text, width.saturating_sub(2).into()).trim_end()
            )
        } else {
            text.clone()
        };
        let head = |value| if i == 0 { value } else { "" };
        let cells = [
            Cell::new(TIME_WIDTH, head(at.as_str()), theme.dim),
            Cell::new(author_width(model), head(entry.actor.word()), actor_style),
            Cell::new(1, head(tone_glyph(entry.tone)), tone_style),
            Cell::new(width, text, tone_style),
            Cell::new(steps_width, head(&steps), theme.dim),
        ];
        widgets::draw_row(buf, line, &cells);
    }
}

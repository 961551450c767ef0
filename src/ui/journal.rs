//! The journal: what happened, in whole sentences, with the exact steps behind each if they fit.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use crate::model::Model;
use crate::model::commands::steps::join_steps;
use crate::model::lab::journal::{Actor, JournalEntry};
use crate::model::lessons::script::Script;
use crate::ui::lesson::text::without_answer;
use crate::ui::theme::Theme;
use crate::ui::view::{Panel, View};
use crate::ui::widgets::{self, Cell, tone, tone_glyph};
use crate::ui::{metrics, prose};

/// The columns before the sentence: the moment, its author, the sign, and a blank after each.
const BEFORE: u16 = 7 + 1 + 6 + 1 + 1 + 1;

/// An entry's number, the entry, and its sentence line by line.
type VisibleEntry<'a> = (usize, &'a JournalEntry, Vec<String>);

pub(super) fn render(buf: &mut Buffer, inner: Rect, model: Model, view: &View) {
    if model.shared.journal.total_entries_written() == 0 {
        return widgets::draw_placeholder(buf, inner, "Nothing has happened yet.", &view.theme);
    }
    let cursor = selected_entry_number(model, view).filter(|_| view.focus == Panel::Journal);
    let mut rest = inner;
    for (number, entry, text) in visible_entries(inner, model, view) {
        if cursor == Some(number) {
            buf.set_style(widgets::top_rows(rest, text.len() as u16), view.theme.selected);
        }
        draw_entry(buf, rest, entry, &text, &view.theme);
        rest = widgets::skip_top_rows(rest, text.len() as u16);
    }
}

/// The number of the entry in this row of the screen; `area` is the panel's.
pub(super) fn entry_number_at(area: Rect, model: Model, view: &View, y: u16) -> Option<usize> {
    let inner = widgets::inside_border(area);
    let mut rows = visible_entries(inner, model, view)
        .into_iter()
        .flat_map(|(n, _, text)| std::iter::repeat_n(n, text.len()));
    rows.nth(usize::from(y.checked_sub(inner.y)?))
}

fn selected_entry_number(model: Model, view: &View) -> Option<usize> {
    view.journal
        .and_then(|n| model.visible_journal_entry(n))
        .map(|(n, _)| n)
}

/// The entries that fit, the newest at the bottom; a cursor further back scrolls to its entry.
fn visible_entries<'a>(inner: Rect, model: Model<'a>, view: &View) -> Vec<VisibleEntry<'a>> {
    let journal = &model.shared.journal;
    let hidden = model.shared.script.as_ref().map(Script::hidden_journal_entries);
    let numbered = || {
        (journal.total_entries_written() - journal.entries().len()..journal.total_entries_written())
            .zip(journal.entries())
    };
    let until_full = |entries: &mut dyn Iterator<Item = (usize, &'a JournalEntry)>| {
        let (mut fits, mut used) = (Vec::new(), 0);
        for (n, entry) in entries.filter(|(n, _)| !hidden.as_ref().is_some_and(|hidden| hidden.contains(*n))) {
            let text = wrap_entry_text(
                &without_answer(model, &entry.text),
                text_and_steps_widths(entry, inner.width).0,
            );
            used += text.len();
            if used > usize::from(inner.height) && !fits.is_empty() {
                break;
            }
            fits.push((n, entry, text));
        }
        fits
    };
    let mut shown = until_full(&mut numbered().rev());
    shown.reverse();
    match selected_entry_number(model, view).filter(|at| shown.first().is_some_and(|(n, ..)| at < n)) {
        Some(at) => until_full(&mut numbered().skip_while(|(n, _)| *n < at)),
        None => shown,
    }
}

pub(super) fn fits_entry(area: Rect, entry: &JournalEntry) -> bool {
    let inner = widgets::inside_border(area);
    wrap_entry_text(&entry.text, text_and_steps_widths(entry, inner.width).0).len() <= usize::from(inner.height)
}

/// Columns of the sentence and of the steps.
fn text_and_steps_widths(entry: &JournalEntry, width: u16) -> (u16, u16) {
    let available = width.saturating_sub(BEFORE);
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

fn draw_entry(buf: &mut Buffer, area: Rect, entry: &JournalEntry, text: &[String], theme: &Theme) {
    let at = metrics::format_timestamp(entry.at);
    let steps = join_steps(&entry.steps, " ; ");
    let (width, steps_width) = text_and_steps_widths(entry, area.width);
    let who = match entry.actor {
        Actor::User | Actor::External => theme.key,
        Actor::Script => theme.info,
        Actor::Lab => theme.dim,
    };
    let tone_style = tone(theme, entry.tone);
    for (i, (line, text)) in area.rows().zip(text).enumerate() {
        let head = |value| if i == 0 { value } else { "" };
        let cells = [
            Cell::new(7, head(at.as_str()), theme.dim),
            Cell::new(6, head(entry.actor.word()), who),
            Cell::new(1, head(tone_glyph(entry.tone)), tone_style),
            Cell::new(width, text, tone_style),
            Cell::new(steps_width, head(&steps), theme.dim),
        ];
        widgets::draw_row(buf, line, &cells);
    }
}

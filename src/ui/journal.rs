//! The journal: what happened, in whole sentences, with the exact steps behind each where there is room.

use std::borrow::Cow;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;

use crate::model::Model;
use crate::model::commands::steps::joined;
use crate::model::lab::journal::{Entry, Who};
use crate::model::lessons::script::{Script, without_outlook};
use crate::ui::view::{Panel, View};
use crate::ui::widgets::{self, Cell, sign, tone};
use crate::ui::{figures, prose};

/// The columns before the sentence: the moment, its author, the sign, and a blank after each.
const BEFORE: u16 = 7 + 1 + 6 + 1 + 1 + 1;

/// An entry's number, the entry, and its sentence line by line.
pub(super) type Shown<'a> = (usize, &'a Entry, Vec<String>);

pub(super) fn render(buf: &mut Buffer, inner: Rect, model: Model, view: &View) {
    if model.shared.journal.written() == 0 {
        widgets::hollow(buf, inner, "Nothing has happened yet.", &view.theme);
        return;
    }
    let cursor = cursor(model, view).filter(|_| view.focus == Panel::Journal);
    let mut y = inner.y;
    for (number, entry, text) in shown(inner, model, view) {
        let height = (text.len() as u16).min(inner.bottom().saturating_sub(y));
        let lines = Rect { y, height, ..inner };
        if cursor == Some(number) {
            buf.set_style(lines.intersection(buf.area), view.theme.selected);
        }
        draw(buf, lines, entry, &text, view);
        y += height;
    }
}

fn cursor(model: Model, view: &View) -> Option<usize> {
    view.journal.and_then(|n| model.entry(n)).map(|(n, _)| n)
}

/// The entries that fit, the newest at the bottom; a cursor further back scrolls to its entry.
pub(super) fn shown<'a>(inner: Rect, model: Model<'a>, view: &View) -> Vec<Shown<'a>> {
    let rows = usize::from(inner.height);
    let first = model.shared.journal.written() - model.shared.journal.entries().len();
    let hidden = model.shared.script.as_ref().map(Script::hidden_entries);
    let is_open = |(n, _): &(usize, &Entry)| !hidden.as_ref().is_some_and(|hidden| hidden.has(*n));
    let numbered = || (first..).zip(model.shared.journal.entries()).filter(is_open);
    let last = model.shared.journal.written();
    let asks = model.shared.script.as_ref().is_some_and(Script::asks);
    let laid = |(n, entry): (usize, &'a Entry)| {
        let text = if asks { Cow::Owned(without_outlook(&entry.text)) } else { Cow::Borrowed(entry.text.as_str()) };
        (n, entry, lines(&text, widths(entry, inner.width).0))
    };
    let until_full = |entries: &mut dyn Iterator<Item = (usize, &'a Entry)>| {
        let mut used = 0;
        let mut fits = Vec::new();
        for one in entries.map(laid) {
            used += one.2.len();
            if used > rows && !fits.is_empty() {
                break;
            }
            fits.push(one);
        }
        fits
    };
    // There are as many numbers as entries, so that both can be walked from the newest back.
    let newest =
        &mut model.shared.journal.entries().rev().zip((first..last).rev()).map(|(entry, n)| (n, entry)).filter(is_open);
    let mut shown = until_full(newest);
    shown.reverse();
    match cursor(model, view) {
        Some(at) if shown.first().is_some_and(|(n, ..)| at < *n) => {
            until_full(&mut numbered().skip_while(|(n, _)| *n < at))
        }
        _ => shown,
    }
}

pub(super) fn has_room(area: Rect, entry: &Entry) -> bool {
    lines(&entry.text, widths(entry, area.width.saturating_sub(2)).0).len()
        <= usize::from(area.height.saturating_sub(2))
}

/// Columns of the sentence and of the steps.
fn widths(entry: &Entry, width: u16) -> (u16, u16) {
    let room = width.saturating_sub(BEFORE);
    if width < 110 || entry.steps.is_empty() {
        return (room, 0);
    }
    let text = room * 62 / 100;
    (text, room.saturating_sub(text + 1))
}

fn lines(text: &str, width: u16) -> Vec<String> {
    let width = usize::from(width);
    if prose::width(text) <= width {
        return vec![text.to_owned()];
    }
    let wrapped = prose::wrap(text, ratatui::style::Style::new(), width);
    wrapped.iter().map(ToString::to_string).collect()
}

fn draw(buf: &mut Buffer, area: Rect, entry: &Entry, text: &[String], view: &View) {
    let theme = &view.theme;
    let at = figures::moment(entry.at);
    let steps = joined(&entry.steps, " ; ");
    let (width, steps_width) = widths(entry, area.width);
    let who = match entry.who {
        Who::You | Who::Outside => theme.key,
        Who::Script => theme.info,
        Who::Lab => theme.dim,
    };
    let tone_style = tone(theme, entry.tone);
    for (i, (line, text)) in area.rows().zip(text).enumerate() {
        let head = |said| if i == 0 { said } else { "" };
        widgets::row(
            buf,
            line,
            line.y,
            &[
                Cell::new(7, head(&at), theme.dim),
                Cell::new(6, head(entry.who.word()), who),
                Cell::new(1, head(sign(entry.tone)), tone_style),
                Cell::new(width, text, tone_style),
                Cell::new(steps_width, head(&steps), theme.dim),
            ],
        );
    }
}

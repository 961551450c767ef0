//! The last verdict: in words the durability promises and what became of them, then the acknowledged writes on each node.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::keys::Key;
use crate::model::Model;
use crate::model::basics::text::first_up;
use crate::model::primaries::row_changes;
use crate::model::work::ledger::count;
use crate::model::work::verdict::{Verdict, Verification};
use crate::ui::theme::Theme;
use crate::ui::view::{Outcome, View, Window};
use crate::ui::widgets::{self, Cell, window};
use crate::ui::{figures, prose};

/// Columns of a node's name and of a number; the same where there is little room.
const WIDE: (u16, u16) = (18, 14);
const NARROW: (u16, u16) = (12, 12);

/// The window.
#[derive(Debug)]
pub struct VerdictWindow;

impl Window for VerdictWindow {
    fn name(&self) -> &'static str {
        "the verdict"
    }

    fn draw(&self, buf: &mut Buffer, model: Model, view: &View) {
        let theme = &view.theme;
        let Some(v) = &model.verification else {
            let inner = window(buf, (60, 5), "Verdict", "Esc closes", theme);
            return widgets::hollow(buf, inner, "No node was read yet. v reads them.", theme);
        };
        let style = match v.verdict {
            Verdict::Sound if v.is_well() => theme.good,
            Verdict::Sound => theme.warn,
            Verdict::Unknown(_) | Verdict::Broken(_) => theme.bad,
        };
        let width = 74.min(usize::from(buf.area.width).saturating_sub(6));
        let mut said = prose::wrap(&format!("{}.", v.promises_in_words().trim_end_matches('.')), style, width);
        said.extend(prose::wrap(&format!("{}.", first_up(v.in_words().trim_end_matches('.'))), style, width));
        let written = v.written.as_deref().unwrap_or_default();
        if let Some(text) = row_changes::in_words(written) {
            let style = if written.iter().any(|of| of.lost > 0) { theme.warn } else { Style::new() };
            said.extend(prose::wrap(&format!("{}.", first_up(&text)), style, width));
        }
        let foot = "stranded: acknowledged, missing on the primary, and still on this node";
        let foot = prose::wrap(foot, theme.dim, width);
        let title = format!("Verdict, read at {}", figures::clock(v.at));
        let inner =
            window(buf, (80, (said.len() + v.nodes.len() + foot.len() + 4) as u16), &title, "Esc closes", theme);
        let below = widgets::below(inner, said.len() as u16 + 1);
        widgets::lines(buf, inner, said);
        table(buf, below, v, &view.theme);
        widgets::lines(buf, widgets::below(below, v.nodes.len() as u16 + 1), foot);
    }

    /// Any key closes what is only read.
    fn key(&mut self, _: Key, _: Model, _: &mut View) -> Outcome {
        Outcome::Close(None)
    }
}

fn table(buf: &mut Buffer, area: Rect, v: &Verification, theme: &Theme) {
    let (name, number) = if area.width < 62 { NARROW } else { WIDE };
    let heads = ["node", "present", "missing", "stranded"];
    let row = |cells: [&str; 4], styles: [Style; 4]| -> Vec<(String, Style)> {
        cells.into_iter().map(str::to_owned).zip(styles).collect()
    };
    let mut rows = vec![row(heads, [theme.dim; 4])];
    for (name, tally) in &v.nodes {
        if let Some(why) = &tally.unreadable {
            rows.push(row(
                [name.as_str(), &format!("not read: {why}"), "", ""],
                [theme.strong, theme.warn, theme.dim, theme.dim],
            ));
            continue;
        }
        let stranded = v.held.get(name).map_or(0, count);
        let alarm = |n: u64| if n > 0 { theme.warn } else { Style::new() };
        let [present, missing, held] = [tally.present, tally.missing, stranded].map(figures::count);
        rows.push(row(
            [name.as_str(), &present, &missing, &held],
            [theme.strong, Style::new(), alarm(tally.missing), alarm(stranded)],
        ));
    }
    for (y, row) in (area.y..area.bottom()).zip(rows) {
        let wide = row[2].0.is_empty();
        let cells: Vec<Cell<'_>> = row
            .iter()
            .enumerate()
            .map(|(i, (text, style))| match i {
                0 => Cell::new(name, text, *style),
                1 if wide => Cell::new(area.width.saturating_sub(name + 1), text, *style),
                _ => Cell::right(if wide { 0 } else { number }, text, *style),
            })
            .collect();
        widgets::row(buf, area, y, &cells);
    }
}

//! The last verdict: whether the durability guarantees held, then the acknowledged writes on each node.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::Span;
use replab_model::Model;
use replab_model::cluster::primaries::row_changes;
use replab_model::cluster::work::ledger::count;
use replab_model::cluster::work::verdict::{Verdict, Verification};
use replab_model::vocabulary::text::capitalize;

use crate::input::keys::Key;
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::{KeyResult, View, Window, WindowOutcome};
use crate::widgets::{self, draw_window_frame};

/// The widths of the columns for a node's name and its numbers, on a wide and on a narrow screen.
const WIDE: [u16; 4] = [18, 14, 14, 14];
const NARROW: [u16; 4] = [12; 4];

#[derive(Debug)]
pub struct VerdictWindow;

impl VerdictWindow {
    pub(crate) fn open(model: Model, _: &View) -> KeyResult<Box<dyn Window>> {
        model
            .verification
            .as_ref()
            .ok_or("no node has been read yet: v reads them")?;
        Ok(Box::new(Self))
    }
}

impl Window for VerdictWindow {
    fn name(&self) -> &'static str {
        "the verdict"
    }

    fn draw(&self, buf: &mut Buffer, model: Model, view: &View) {
        let theme = &view.theme;
        let Some(verification) = &model.verification else {
            let inner = draw_window_frame(buf, (60, 5), "Verdict", "Esc closes", theme);
            return widgets::draw_placeholder(buf, inner, "No node has been read yet. v reads them.", theme);
        };

        let style = match verification.verdict {
            Verdict::Sound if verification.is_healthy() => theme.good,
            Verdict::Sound => theme.warn,
            Verdict::Unknown(_) | Verdict::Broken(_) => theme.bad,
        };
        let width = 74.min(usize::from(buf.area.width).saturating_sub(6));
        let wrap = |text: String, style| prose::wrap(&format!("{}.", text.trim_end_matches('.')), style, width);

        let losses_style = if verification.lost > 0 { theme.bad.bold() } else { style };
        let mut summary = wrap(capitalize(&verification.describe_losses()), losses_style);

        let is_allowed_loss = verification.lost > 0 && verification.verdict == Verdict::Sound;
        let guarantee_style = if is_allowed_loss { theme.dim } else { style };
        summary.extend(wrap(verification.describe_guarantee(), guarantee_style));

        let written = verification.written.as_deref().unwrap_or_default();
        if let Some(text) = row_changes::describe_lost_changes(written) {
            let style = if written.iter().any(|changes| changes.lost > 0) {
                theme.warn
            } else {
                Style::new()
            };
            summary.extend(prose::wrap(&format!("{}.", capitalize(&text)), style, width));
        }

        let foot = "stranded: acknowledged, missing on the primary, and still on this node";
        let foot = prose::wrap(foot, theme.dim, width);
        let title = format!("Verdict, read at {}", verification.at.format_elapsed());
        let height = (summary.len() + verification.nodes.len() + foot.len() + 4) as u16;
        let inner = draw_window_frame(buf, (80, height), &title, "Esc closes", theme);

        let below = widgets::skip_top_rows(widgets::lines(buf, inner, summary), 1);
        draw_per_node_table(buf, below, verification, theme);
        widgets::lines(
            buf,
            widgets::skip_top_rows(below, verification.nodes.len() as u16 + 1),
            foot,
        );
    }

    /// The window has no controls, so any key closes it.
    fn key(&mut self, _: Key, _: Model, _: &mut View) -> WindowOutcome {
        WindowOutcome::Close(None)
    }
}

fn draw_per_node_table(buf: &mut Buffer, area: Rect, verification: &Verification, theme: &Theme) {
    let widths = if area.width < 62 { NARROW } else { WIDE };
    let heads = ["node", "present", "missing", "stranded"].map(|head| Span::styled(head, theme.dim));
    widgets::draw_row(buf, area, &widgets::table_row_cells(&widths, 1, heads));

    for ((node, tally), row) in verification.nodes.iter().zip(area.rows().skip(1)) {
        let name = Span::styled(node.as_str(), theme.strong);
        let alarm = |n: u64| Span::styled(metrics::format_count(n), if n > 0 { theme.warn } else { Style::new() });
        let cells = if let Some(why) = &tally.unreadable {
            let widths = [widths[0], area.width.saturating_sub(widths[0] + 1)];
            widgets::table_row_cells(&widths, 2, [name, span!(theme.warn; "not read: {why}")])
        } else {
            let present = Span::raw(metrics::format_count(tally.present));
            let stranded = verification.held.get(node).map_or(0, count);
            widgets::table_row_cells(&widths, 1, [name, present, alarm(tally.missing), alarm(stranded)])
        };
        widgets::draw_row(buf, row, &cells);
    }
}

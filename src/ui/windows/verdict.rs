//! The last verdict: whether the durability guarantees held, the acknowledged writes on each node, and the other
//! transactions that are lost.

use ratatui::buffer::Buffer;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::{Line, Span};
use replab_cluster::work::verdict::{Verdict, Verification};
use replab_data::failover::transactions::{Transaction, TransactionCount, describe_tables};
use replab_data::primaries::row_changes;
use replab_data::text::{capitalize, singular_or_plural};
use replab_data::work::write_ids::count_ids;
use replab_lab::LabModel;

use crate::input::keys::Key;
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::{KeyResult, View, Window, WindowOutcome};
use crate::widgets::draw_text_window;
use crate::windows::cursor::scroll_from_top;

const MAX_WIDTH: u16 = 80;
/// A statement takes at most this many lines.
const STATEMENT_LINES: usize = 4;

#[derive(Debug, Default)]
pub struct VerdictWindow {
    /// First line shown.
    scroll: usize,
}

impl VerdictWindow {
    pub(crate) fn open(model: LabModel, _: &View) -> KeyResult<Box<dyn Window>> {
        if model.verification.is_none() && lost_transactions(model).is_none() {
            return Err("no node has been read yet: v reads them".to_owned());
        }
        Ok(Box::new(Self::default()))
    }
}

/// None if there are none to list. A lesson may ask about them, so it only shows them after a `verify`.
fn lost_transactions(model: LabModel) -> Option<TransactionCount> {
    let may_show = model.script().is_none() || model.current_verification().is_some();
    let count = model.disclosed_lost_transactions()?;
    (may_show && count.transactions > 0).then_some(count)
}

impl Window for VerdictWindow {
    fn name(&self) -> &'static str {
        "the verdict"
    }

    fn draw(&self, buf: &mut Buffer, model: LabModel, view: &View) {
        let theme = &view.theme;
        let title = match &model.verification {
            Some(verification) => format!("Verdict, read at {}", verification.at.format_elapsed()),
            None => "Verdict".to_owned(),
        };
        let lost = lost_transactions(model);
        let foot = if lost.is_some() {
            "↑↓ scroll   Esc closes"
        } else {
            "Esc closes"
        };

        draw_text_window(buf, (MAX_WIDTH, &title, foot), self.scroll, theme, |width| {
            let mut lines = match &model.verification {
                Some(verification) => verification_lines(verification, width, theme),
                None => prose::wrap("v counts the writes of the lab's clients.", theme.dim, width),
            };
            if let Some(count) = &lost {
                lines.push(Line::default());
                lines.extend(transaction_lines(count, width, theme));
            }
            lines
        });
    }

    /// Any key that doesn't scroll closes it.
    fn key(&mut self, key: Key, _: LabModel, _: &mut View) -> WindowOutcome {
        if !matches!(
            key,
            Key::Up | Key::Down | Key::PageUp | Key::PageDown | Key::Home | Key::End
        ) {
            return WindowOutcome::Close(None);
        }
        scroll_from_top(&mut self.scroll, key);
        WindowOutcome::Stay(None)
    }
}

fn verification_lines(verification: &Verification, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let style = match verification.verdict {
        Verdict::Sound if verification.is_healthy() => theme.good,
        Verdict::Sound => theme.warn,
        Verdict::Unknown(_) | Verdict::Broken(_) => theme.bad,
    };
    let wrap = |text: String, style| prose::wrap(&format!("{}.", text.trim_end_matches('.')), style, width);

    let losses_style = if verification.has_loss() {
        theme.bad.bold()
    } else {
        style
    };
    let mut lines = wrap(capitalize(&verification.describe_losses()), losses_style);

    let is_allowed_loss = verification.has_loss() && verification.verdict == Verdict::Sound;
    let guarantee_style = if is_allowed_loss { theme.dim } else { style };
    lines.extend(wrap(verification.describe_guarantee(), guarantee_style));

    let written = verification.written.as_deref().unwrap_or_default();
    if let Some(text) = row_changes::describe_lost_changes(written) {
        let is_any_lost = written.iter().any(|changes| changes.lost > 0);
        lines.extend(wrap(
            capitalize(&text),
            if is_any_lost { theme.warn } else { Style::new() },
        ));
    }

    lines.push(Line::default());
    lines.extend(per_node_table(verification, width, theme));
    let foot = "stranded: acknowledged, missing on the primary, and still on this node";
    lines.extend(prose::wrap(foot, theme.dim, width));
    lines
}

fn per_node_table(verification: &Verification, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let (name_width, number_width) = if width < 62 { (12, 13) } else { (18, 15) };
    let name = |text: &str, style| span!(style; "{:name_width$}", prose::clip(text, name_width - 1));
    let number = |text: &str, style| span!(style; "{text:>number_width$}");

    let heads = ["present", "missing", "stranded"].map(|head| number(head, theme.dim));
    let mut lines = vec![Line::from_iter([name("node", theme.dim)].into_iter().chain(heads))];
    for (node, tally) in &verification.nodes {
        let alarm = |n: u64| number(&metrics::format_count(n), if n > 0 { theme.warn } else { Style::new() });
        let name = name(node.as_str(), theme.strong);
        lines.push(if let Some(why) = &tally.unreadable {
            let why = prose::clip(&format!("not read: {why}"), width.saturating_sub(name_width));
            line![name, Span::styled(why, theme.warn)]
        } else {
            let present = number(&metrics::format_count(tally.present), Style::new());
            let stranded = verification.held.get(node).map_or(0, count_ids);
            line![name, present, alarm(tally.missing), alarm(stranded)]
        });
    }
    lines
}

fn transaction_lines(count: &TransactionCount, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let prefix = if count.is_exact { "" } else { "at least " };
    let transactions = metrics::plural(count.transactions as usize, "committed transaction");
    let are = singular_or_plural(count.transactions, "is", "are");
    let heading = capitalize(&format!("{prefix}{transactions} {are} not on the primary:"));

    let mut lines = prose::wrap(&heading, theme.bad.bold(), width);
    for table in &count.tables {
        lines.extend(prose::wrap_spans(&[span!("  {}", table.describe())], width, 4));
    }

    lines.push(Line::default());
    if count.transactions > count.latest.len() as u64 {
        lines.push(Line::styled(
            format!("The last {} of them:", count.latest.len()),
            theme.dim,
        ));
    }
    for transaction in &count.latest {
        lines.extend(lines_of_transaction(transaction, width, theme));
    }
    lines
}

fn lines_of_transaction(transaction: &Transaction, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let state = if transaction.is_acknowledged {
        "acknowledged"
    } else {
        "committed"
    };
    let spans = [
        span!(theme.dim; "{} xid {} ", transaction.lsn, transaction.xid),
        span!(theme.warn; "{state} · "),
        Span::raw(describe_tables(&transaction.tables)),
    ];
    let mut lines = prose::wrap_spans(&spans, width, 2);

    if let Some(statement) = &transaction.statement {
        let spans = [
            span!("  "),
            Span::styled(prose::collapse_whitespace(statement), theme.code),
        ];
        let mut statement = prose::wrap_spans(&spans, width, 4);
        prose::truncate_lines(&mut statement, STATEMENT_LINES, width);
        lines.extend(statement);
    }
    lines
}

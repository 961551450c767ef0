//! The shop of the command `exam`: its orders, and its last error.

use ratatui::macros::span;
use ratatui::text::Line;
use replab_data::durations::format_elapsed;
use replab_lab::LabModel;

use crate::text::{metrics, prose};
use crate::theme::Theme;

/// The shop orders ten times a second: after so many milliseconds without an order it has stalled.
const STALLED_MS: u64 = 1_000;

/// Its orders, and below them its errors; nothing if it hasn't run.
pub(crate) fn activity_lines(model: LabModel, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let Some(shop) = &model.shared.shop else {
        return Vec::new();
    };

    let mut orders = vec![span!(theme.strong; "shop: {} saved", metrics::plural(shop.orders as usize, "order"))];
    if shop.idle_ms >= STALLED_MS {
        orders.push(span!(theme.warn; ", then none for {}", format_elapsed(shop.idle_ms)));
    } else if shop.longest_gap_ms >= STALLED_MS {
        orders.push(span!(theme.warn; ", with an outage of {}", format_elapsed(shop.longest_gap_ms)));
    }

    let mut lines = prose::wrap_spans(&orders, width, 0);
    if shop.errors == 0 {
        lines.extend(prose::wrap("no errors", theme.dim, width));
    } else {
        let errors = metrics::plural(shop.errors as usize, "error");
        let text = format!("✖ {errors}, last: {}", shop.last_error);
        lines.extend(prose::wrap(&text, theme.bad, width));
    }
    lines
}

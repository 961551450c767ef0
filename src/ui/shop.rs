//! The shop of the command `exam`: its orders, and its last error.

use ratatui::macros::span;
use ratatui::text::Line;

use crate::model::Model;
use crate::ui::theme::Theme;
use crate::ui::{metrics, prose};

/// The shop orders ten times a second: after so many milliseconds without an order it has stalled.
const STALLED_MS: u64 = 1_000;

/// Its orders, and below them its errors; nothing if it hasn't run.
pub(super) fn activity_lines(model: Model, width: usize, theme: &Theme) -> Vec<Line<'static>> {
    let Some(shop) = &model.shared.shop else {
        return Vec::new();
    };
    let mut orders = vec![span!(theme.strong; "shop: {} saved", metrics::plural(shop.orders as usize, "order"))];
    if shop.idle_ms >= STALLED_MS {
        orders.push(span!(theme.warn; ", then none for {}", metrics::format_elapsed(shop.idle_ms)));
    }
    let mut lines = prose::wrap_spans(&orders, width, 0);
    lines.extend(match shop.errors {
        0 => prose::wrap("no errors", theme.dim, width),
        n => prose::wrap(
            &format!("✖ {}, last: {}", metrics::plural(n as usize, "error"), shop.last_error),
            theme.bad,
            width,
        ),
    });
    lines
}

//! The table of the subscriptions between groups.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::span;
use ratatui::style::Style;
use ratatui::text::Span;
use replab_cluster::Shared;
use replab_cluster::primaries::subscriptions::{SubscriptionState as State, SubscriptionStatus};
use replab_data::durations::format_micros;
use replab_data::network::links::LinkEnd;
use replab_lab::LabModel;

use crate::panels::lesson::mentions::Mentions;
use crate::text::prose;
use crate::theme::Theme;
use crate::widgets;
use crate::widgets::rows::{self, Importance, Shortfall};

/// From these widths on there are more columns, or wider ones.
const EXTRA_WIDE: u16 = 78;
const WIDE: u16 = 70;
const NARROW: u16 = 44;

/// `verify` counts missing rows. After this time the count is stale: it is shown with its timestamp, or hidden.
const LIVE_MS: u64 = 5_000;

/// A subscription's state in so many columns.
fn state_span(shared: &Shared, subscription: &SubscriptionStatus, width: u16, theme: &Theme) -> Span<'static> {
    let [publisher, subscriber] =
        [&subscription.publisher, &subscription.subscriber].map(|name| LinkEnd::from(name.clone()));
    if shared.links.is_cut(&publisher, &subscriber) {
        return Span::styled("cut", theme.bad);
    }

    let word = subscription.state.word();
    let text = match (subscription.state, subscription.age_us) {
        _ if subscription.waits_for_publisher() => format!("{publisher} is down"),
        (State::Silent, Some(age)) => {
            let with_time = format!("{word} {}", format_micros(age));
            prose::first_fitting([with_time], width.into()).unwrap_or(word.to_owned())
        }
        _ => word.to_owned(),
    };
    let style = match subscription.state {
        State::Streaming | State::Copying => theme.good,
        State::Failing => theme.bad,
        State::Connected | State::Unseen => theme.dim,
        State::Silent | State::Idle | State::Disabled | State::Missing => theme.warn,
    };
    Span::styled(text, style)
}

/// The lines of the table with its heading; 0 without subscriptions.
pub(crate) fn table_height(model: LabModel) -> u16 {
    let rows = model.shared.drawn_subscriptions().count() as u16;
    if rows > 0 { rows + 1 } else { 0 }
}

/// A row for each subscription: `?` is an unknown or stale value; `–` one that PostgreSQL doesn't count.
pub(crate) fn draw_table(buf: &mut Buffer, area: Rect, model: LabModel, theme: &Theme) -> Shortfall {
    let widths = match area.width {
        EXTRA_WIDE.. => [9, 13, 8, 13, 7, 7, 15],
        WIDE.. => [9, 11, 7, 8, 7, 7, 15],
        NARROW.. => [9, 11, 7, 7, 6, 0, 0],
        39.. => [9, 12, 7, 8, 0, 0, 0],
        _ => [6, 12, 7, 8, 0, 0, 0],
    };

    let direction = if area.width < NARROW { "link" } else { "from → to" };
    let heads = [
        direction,
        "state",
        "newest",
        "missing",
        "errors",
        "no row",
        "origin differs",
    ];
    let heads = heads.map(|head| Span::styled(head, theme.dim));
    widgets::draw_row(buf, area, &widgets::table_row_cells(&widths, 2, heads));

    // Those of the group shown come first.
    let mut all: Vec<&SubscriptionStatus> = model.shared.drawn_subscriptions().collect();
    let is_in_shown_group = |name| Some(name) == model.group_name.as_ref();
    all.sort_by_key(|&subscription| !is_in_shown_group(&subscription.from) && !is_in_shown_group(&subscription.to));

    let mentions = Mentions::in_current_lesson(model);
    let ranked = all.into_iter().map(|subscription| {
        let is_mentioned = mentions.contains(subscription.from.as_str()) && mentions.contains(subscription.to.as_str());
        // A text often names groups without being about their subscriptions.
        let importance = match (is_mentioned, subscription.state.is_healthy()) {
            (true, false) => Importance::Essential(0),
            (false, true) => Importance::Ordinary(1),
            _ => Importance::Ordinary(0),
        };
        (importance, subscription)
    });

    // On a busy machine, `verify` ends long after it was asked for.
    let read_at = model.verification.as_ref().map_or_default(|reading| reading.at);
    let (visible, shortfall) = rows::lay_out(buf, widgets::skip_top_rows(area, 1), ranked, (1, 0), theme);
    for (subscription, row) in visible {
        let marked = |n: u64, style: Style| Span::styled(n.to_string(), if n > 0 { style } else { Style::new() });
        let counted = |n: Option<u64>, style| n.map_or(Span::raw("–"), |n| marked(n, style));
        let texts = [
            span!("{} → {}", subscription.from, subscription.to),
            state_span(model.shared, subscription, widths[1] - 1, theme),
            subscription
                .age_us
                .map_or(Span::raw("?"), |age| format_micros(age).into()),
            match subscription.missing {
                Some((at, n)) if model.shared.now.ms_since(at.max(read_at)) < LIVE_MS => marked(n, theme.warn),
                Some((at, n)) if area.width >= EXTRA_WIDE => span!(theme.dim; "{n} at {}", at.format_elapsed()),
                _ => Span::raw("?"),
            },
            marked(subscription.errors, theme.bad),
            counted(subscription.no_row, theme.warn),
            // No warning: a client that has seen a row may change it, whichever server wrote it last.
            counted(subscription.origin_differs, Style::new()),
        ];
        widgets::draw_row(buf, row, &widgets::table_row_cells(&widths, 2, texts));
    }
    shortfall
}

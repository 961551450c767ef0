//! Subscriptions between groups: how one is drawn, and the table of them all.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::model::network::links::End;
use crate::model::primaries::subscriptions::{SubscriptionState, SubscriptionStatus};
use crate::model::{Model, Shared};
use crate::ui::figures;
use crate::ui::rows::{self, Spoken};
use crate::ui::theme::Theme;
use crate::ui::widgets::{self, Cell};

/// From these widths on there are more columns, or wider ones.
const ROOMY: u16 = 78;
const WIDE: u16 = 70;
const NARROW: u16 = 44;

/// `verify` counts what is missing. After this time rows have come and gone: the figure says when it was counted, or goes.
const LIVE_MS: u64 = 5_000;

/// How a subscription is drawn.
pub(super) struct Way {
    /// Its state.
    pub word: String,
    /// The character of its line.
    pub line: &'static str,
    /// The arrow's end, pointing to the right and to the left.
    pub ends: [&'static str; 2],
    /// Its colour.
    pub style: Style,
    /// Whether writes arrive, as far as is known.
    pub is_well: bool,
}

impl Way {
    /// A subscription as it is now.
    pub fn of(lab: &Shared, flow: &SubscriptionStatus, theme: &Theme) -> Self {
        let cut = lab.links.is_cut(&End::Node(flow.publisher.clone()), &End::Node(flow.subscriber.clone()));
        let (line, ends, style) = match flow.state {
            _ if cut => ("━", ["╳"; 2], theme.bad),
            SubscriptionState::Flows => ("━", ["▶", "◀"], theme.good),
            SubscriptionState::Fails => ("━", ["✖"; 2], theme.bad),
            SubscriptionState::Connected | SubscriptionState::Unseen => ("╍", ["▷", "◁"], theme.dim),
            SubscriptionState::Silent
            | SubscriptionState::Idle
            | SubscriptionState::Disabled
            | SubscriptionState::Missing => ("╍", ["▷", "◁"], theme.warn),
        };
        let word = match (flow.state, flow.age_us) {
            _ if cut => "cut".to_owned(),
            (SubscriptionState::Silent, Some(age)) => format!("silent {}", figures::micros(age)),
            (state, _) => state.word().to_owned(),
        };
        Self { word, line, ends, style, is_well: flow.state.is_well() && !cut }
    }
}

pub(super) fn lines(model: Model) -> u16 {
    if model.shared.subscription_status.is_empty() { 0 } else { 1 + model.shared.subscription_status.len() as u16 }
}

fn cells<'a>(texts: &'a [(String, Style)], width: u16) -> Vec<Cell<'a>> {
    let widths = match width {
        ROOMY.. => [9, 13, 8, 13, 7, 7, 15],
        WIDE.. => [9, 11, 7, 8, 7, 7, 15],
        NARROW.. => [9, 11, 7, 7, 6, 0, 0],
        _ => [6, 12, 7, 8, 0, 0, 0],
    };
    let cell = |(at, ((text, style), width)): (usize, (&'a (String, Style), u16))| {
        if at > 1 { Cell::right(width, text, *style) } else { Cell::new(width, text, *style) }
    };
    texts.iter().zip(widths).enumerate().map(cell).collect()
}

/// A row for each subscription: `?` is a figure that isn't known, or not any more; `–` one that PostgreSQL doesn't count.
pub(super) fn table(buf: &mut Buffer, area: Rect, model: Model, theme: &Theme) {
    let late = if area.width >= ROOMY { "not arrived" } else { "missing" };
    let way = if area.width < NARROW { "way" } else { "from → to" };
    let head =
        [way, "state", "newest", late, "errors", "no row", "origin differs"].map(|text| (text.to_owned(), theme.dim));
    widgets::row(buf, area, area.y, &cells(&head, area.width));
    let own =
        |flow: &&SubscriptionStatus| [&flow.from, &flow.to].into_iter().any(|end| Some(end) == model.called.as_ref());
    let (mut all, others): (Vec<&SubscriptionStatus>, Vec<&SubscriptionStatus>) =
        model.shared.subscription_status.iter().partition(own);
    all.extend(others);
    let spoken = Spoken::of(model);
    let is_spoken_of = |flow: &&SubscriptionStatus| [&flow.from, &flow.to].iter().all(|end| spoken.has(end.as_str()));
    let body = widgets::below(area, 1);
    let (shown, left) = rows::fitting(&all, (body.height, 1), 0, is_spoken_of);
    rows::more(buf, body, left, theme);
    for (flow, y) in shown.into_iter().zip(body.y..body.bottom()) {
        let way = Way::of(model.shared, flow, theme);
        let marked = |n: u64, style: Style| (n.to_string(), if n > 0 { style } else { Style::new() });
        let unknown = || ("?".to_owned(), Style::new());
        let counted = |n: Option<u64>, style| n.map_or_else(|| ("–".to_owned(), Style::new()), |n| marked(n, style));
        let row = [
            (format!("{} → {}", flow.from, flow.to), Style::new()),
            (way.word, way.style),
            flow.age_us.map_or_else(unknown, |age| (figures::micros(age), Style::new())),
            match flow.missing {
                Some((at, n)) if model.shared.now.ms_since(at) < LIVE_MS => marked(n, theme.warn),
                Some((at, n)) if area.width >= ROOMY => (format!("{n} at {}", at.clock()), theme.dim),
                _ => unknown(),
            },
            marked(flow.errors, theme.bad),
            counted(flow.no_row, theme.warn),
            // No warning: a client that has seen a row may change it, whichever server wrote it last.
            counted(flow.origin_differs, Style::new()),
        ];
        widgets::row(buf, area, y, &cells(&row, area.width));
    }
}

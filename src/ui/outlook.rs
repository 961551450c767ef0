//! One line in the sandbox: what a failover would do now.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;

use crate::model::Model;
use crate::model::replication::takeover::Takeover;
use crate::ui::layout::ScreenLayout;
use crate::ui::theme::Theme;
use crate::ui::view::{Panel, View};
use crate::ui::{metrics, prose, widgets};

/// Draws the line on a lower frame, so that it takes no row from a panel. A lesson may ask for what it says, so lessons don't have it.
pub(super) fn render(buf: &mut Buffer, screen: &ScreenLayout, model: Model, view: &View) {
    if model.shared.script.is_some() || model.shared.is_resetting() || model.active_handover().is_some() {
        return;
    }
    let Some(area) = free_frame(screen) else { return };
    let Some((texts, style)) = sentences(model, &view.theme) else {
        return;
    };
    if let Some(text) = prose::first_fitting(texts, usize::from(area.width).saturating_sub(4)) {
        let style = Style::reset().patch(view.theme.base).patch(style);
        widgets::draw_text_at(buf, area, area.x + 1, area.bottom() - 1, &format!(" {text} "), style);
    }
}

/// A wide pane, or two side by side, whose lower frame has no note.
fn free_frame(screen: &ScreenLayout) -> Option<Rect> {
    let area = |panel| {
        screen
            .pane(panel)
            .filter(|pane| pane.deck.is_empty())
            .map(|pane| pane.area)
    };
    let beside = area(Panel::Commits).or_else(|| area(Panel::Lag));
    let pair = area(Panel::Words)
        .zip(beside)
        .filter(|(a, b)| a.y == b.y && a.bottom() == b.bottom());
    let wide = area(Panel::Replication).filter(|area| area.width >= 80);
    let found = pair.map(|(words, beside)| words.union(beside)).or(wide);
    let found = found.or_else(|| {
        area(Panel::Commits)
            .into_iter()
            .chain(area(Panel::Writes))
            .max_by_key(|area| area.width)
    });
    found.or_else(|| area(Panel::Cluster)).filter(|area| area.height > 2)
}

/// The line, in a long and a short form.
fn sentences(model: Model, theme: &Theme) -> Option<([String; 2], Style)> {
    let primary = model
        .primary_node()
        .filter(|_| model.rival_primaries().next().is_none())?;
    let p = &primary.name;
    let lead = if primary.is_down() {
        format!("{p} is down")
    } else {
        format!("If {p} died now")
    };
    let (long, short, style) = match model.takeover()? {
        Takeover::WaitsFor(names) => {
            let long = format!("a failover would wait for {}", names.join(", "));
            (long, "a failover would wait for standbys".to_owned(), theme.bad)
        }
        // What the primary wrote after its last sample isn't known.
        Takeover::By { node, .. } if !primary.is_responding() => {
            let short = format!("a failover would promote {node}");
            (
                format!("{short}; no standby that answers has more WAL"),
                short,
                theme.warn,
            )
        }
        Takeover::By {
            node,
            missing_writes,
            may_lack_more,
            missing_bytes,
        } => {
            let (long, short, is_loss) = match missing_writes {
                0 if may_lack_more => {
                    let bytes = format!("{} of WAL", metrics::format_bytes(missing_bytes));
                    (bytes.clone(), bytes, true)
                }
                0 => ("no acknowledged write".to_owned(), "no write".to_owned(), false),
                n => {
                    let (word, sign) = if may_lack_more { ("over", ">") } else { ("about", "~") };
                    let count = |noun| metrics::plural(n as usize, noun);
                    (
                        format!("{word} {}", count("acknowledged write")),
                        format!("{sign}{}", count("write")),
                        true,
                    )
                }
            };
            let style = if is_loss { theme.warn } else { theme.good };
            (
                format!("{node} would take over; it lacks {long}"),
                format!("{node} takes over, lacks {short}"),
                style,
            )
        }
    };
    Some(([long, short].map(|text| format!("{lead}: {text}")), style))
}

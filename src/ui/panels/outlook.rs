//! One line in the sandbox: what a failover would do now.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use replab_model::Model;
use replab_model::cluster::replication::takeover::Takeover;

use crate::screen::layout::ScreenLayout;
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::{Panel, View};
use crate::widgets;

/// Draws the line on a lower frame, so that it takes no row from a panel. A lesson may ask for what it says, so lessons
/// don't have it.
pub(crate) fn render(buf: &mut Buffer, screen: &ScreenLayout, model: Model, view: &View) {
    if model.shared.script.is_some() || model.shared.is_resetting() || model.active_handover().is_some() {
        return;
    }
    // The line predicts the lab's own election.
    if model.patroni.is_some() {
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

/// The area on whose lower frame the line goes: two panes side by side, or else a single one, without tabs or a note
/// there.
fn free_frame(screen: &ScreenLayout) -> Option<Rect> {
    let area = |panel| {
        screen
            .pane(panel)
            .filter(|pane| pane.deck.is_empty())
            .map(|pane| pane.area)
    };

    let beside_words = area(Panel::Commits).or_else(|| area(Panel::Lag));
    let found = if let Some(words) = area(Panel::Words)
        && let Some(beside) = beside_words
        && words.y == beside.y
        && words.bottom() == beside.bottom()
    {
        words.union(beside)
    } else if let Some(replication) = area(Panel::Replication)
        && replication.width >= 80
    {
        replication
    } else {
        let candidates = [Panel::Commits, Panel::Writes].into_iter().filter_map(area);
        candidates
            .max_by_key(|area| area.width)
            .or_else(|| area(Panel::Cluster))?
    };
    (found.height > 2).then_some(found)
}

/// The line, in a long and a short form. None if there isn't exactly one primary.
fn sentences(model: Model, theme: &Theme) -> Option<([String; 2], Style)> {
    let primary = model.primary_node()?;
    if model.rival_primaries().next().is_some() {
        return None;
    }

    let lead = if primary.is_down() {
        format!("{} is down", primary.name)
    } else {
        format!("If {} died now", primary.name)
    };

    let (forms, style) = match model.takeover()? {
        Takeover::WaitsFor(names) => {
            let long = format!("a failover would wait for {}", names.join(", "));
            let short = "a failover would wait for standbys".to_owned();
            ([long, short], theme.bad)
        }
        Takeover::By { node, .. } if !primary.is_responding() && model.takeover_risk().is_some() => {
            let long = format!("a failover to {node} could lose synchronous writes");
            let short = "a failover could lose writes".to_owned();
            ([long, short], theme.bad)
        }
        // What the primary wrote after its last sample isn't known.
        Takeover::By { node, .. } if !primary.is_responding() => {
            let short = format!("a failover would promote {node}");
            let long = format!("{short}; no reachable standby has more WAL");
            ([long, short], theme.warn)
        }
        Takeover::By {
            node,
            missing_writes,
            may_lack_more,
            missing_bytes,
        } => {
            let [long, short] = match missing_writes {
                0 if may_lack_more => {
                    let bytes = format!("{} of WAL", metrics::format_bytes(missing_bytes));
                    [bytes.clone(), bytes]
                }
                0 => ["no acknowledged writes".to_owned(), "no writes".to_owned()],
                n => {
                    let (word, sign) = if may_lack_more { ("over", ">") } else { ("about", "~") };
                    let count = |noun| metrics::plural(n as usize, noun);
                    [
                        format!("{word} {}", count("acknowledged write")),
                        format!("{sign}{}", count("write")),
                    ]
                }
            };
            let long = format!("{node} would take over, losing {long}");
            let short = format!("{node} takes over, loses {short}");

            let is_loss = missing_writes != 0 || may_lack_more;
            ([long, short], if is_loss { theme.warn } else { theme.good })
        }
    };
    Some((forms.map(|text| format!("{lead}: {text}")), style))
}

//! The rows above a sandbox's panels: what commits cost and what is at risk, a sentence about that, and the distances
//! between regions. A lesson may ask for what they say, so lessons don't have them.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::Line;
use replab_model::cluster::work::commit_cost::Latency;
use replab_model::{LabStage, Model};

use super::measured_effect;
use super::outlook::Outlook;
use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::View;
use crate::widgets;

/// The labels of the four numbers, from the longest to the shortest, and the screen width that each set is meant for.
const LABELS: [(usize, [&str; 4]); 4] = [
    (
        110,
        [
            "commit latency",
            "the lab's commits",
            "largest lag",
            "lost in a failover now",
        ],
    ),
    (78, ["latency", "lab commits", "max lag", "failover loss"]),
    (60, ["latency", "lab rate", "lag", "at risk"]),
    (0, ["", "", "lag", "at risk"]),
];

/// A value is padded to this many columns if there is space, so that the next one doesn't move whenever it changes.
const VALUE_WIDTH: usize = 6;

/// How many rows it needs on a screen of this size.
pub(crate) fn needed_height(screen: Rect, model: Model, view: &View) -> u16 {
    // With one group, the Cluster panel has the distances on its links.
    let lists_distances = model.group_name.is_some() && model.shared.regions.distances().next().is_some();
    if model.shared.script.is_some() || model.shared.stage != LabStage::Live {
        0
    } else if view.large || view.shown_shell().is_some() {
        1
    } else if lists_distances && screen.height >= 24 {
        3
    } else {
        2
    }
}

pub(crate) fn render(buf: &mut Buffer, area: Rect, model: Model, view: &View) {
    if area.is_empty() {
        return;
    }

    let theme = &view.theme;
    let width = usize::from(area.width);
    let outlook = Outlook::of(model, theme);
    widgets::line(buf, area, numbers_line(model, outlook.as_ref(), width, theme));

    let mut draw_sentence = |row: u16, forms: &[String], style: Style| {
        if let Some(text) = prose::first_fitting(forms, width - 1).or(forms.last()) {
            widgets::line(buf, widgets::skip_top_rows(area, row), span!(style; " {text}"));
        }
    };
    let is_serving = model.primary_node().is_some_and(|primary| !primary.has_failed());
    if is_serving && let Some(effect) = &model.commit_cost.effect {
        draw_sentence(1, &measured_effect::sentences(effect), theme.primary);
    } else if let Some(outlook) = &outlook {
        draw_sentence(1, &outlook.sentences, outlook.style);
    }
    if area.height > 2 {
        draw_sentence(2, &describe_distances(model), theme.dim);
    }
}

/// One of the four numbers.
struct Value {
    /// A long and a short form.
    forms: [String; 2],
    style: Style,
}

impl Value {
    fn new(text: &str, style: Style) -> Self {
        Self {
            forms: [text, text].map(str::to_owned),
            style,
        }
    }

    fn unknown(theme: &Theme) -> Self {
        Self {
            forms: ["unknown", "?"].map(str::to_owned),
            style: theme.warn,
        }
    }
}

fn numbers_line(model: Model, outlook: Option<&Outlook>, width: usize, theme: &Theme) -> Line<'static> {
    let latency = match model.commit_latency() {
        Some(Latency::Micros(us)) => Value::new(&metrics::format_micros(us), theme.strong),
        Some(Latency::Blocked) => Value::new("blocked", theme.bad),
        None => Value::new("–", theme.dim),
    };
    let rate = Value::new(&metrics::format_rate(model.commit_rate()), theme.strong);
    let mut values = vec![latency, rate, largest_lag(model, theme)];
    match outlook {
        Some(outlook) => values.push(Value {
            forms: outlook.loss.clone(),
            style: outlook.style,
        }),
        None if model.patroni.is_some() => {}
        None if model.nodes.len() == 1 => values.push(Value {
            forms: ["– (no standby)", "–"].map(str::to_owned),
            style: theme.dim,
        }),
        None => values.push(Value::unknown(theme)),
    }

    let mut line = Line::default();
    for (_, labels) in LABELS.iter().filter(|(min_width, _)| width >= *min_width) {
        for (form, padding) in [(0, VALUE_WIDTH), (1, VALUE_WIDTH), (1, 0)] {
            line = line![];
            for (label, value) in labels.iter().zip(&values) {
                line.push_span(span!(theme.dim; " {label} "));
                line.push_span(span!(value.style.bold(); "{:padding$} ", value.forms[form]));
            }
            // The last blank needn't fit.
            if line.width() <= width + 1 {
                return line;
            }
        }
    }
    line
}

/// The lag of the slowest standby or subscriber: in bytes, or as a time in a group without standbys.
fn largest_lag(model: Model, theme: &Theme) -> Value {
    if model.primary_node().is_none_or(|primary| !primary.is_responding()) {
        return Value::unknown(theme);
    }

    let mut lags: Vec<Option<u64>> = model.lags().into_iter().map(|status| status.behind).collect();
    let mut format: fn(u64) -> String = metrics::format_bytes;
    if lags.is_empty() {
        let subscriptions = model.shared.drawn_subscriptions();
        let outgoing = subscriptions.filter(|status| Some(&status.from) == model.group_name.as_ref());
        lags = outgoing.map(|status| status.age_us).collect();
        format = metrics::format_micros;
    } else {
        lags.extend(model.subscriber_lags());
    }

    match lags.iter().max() {
        None => Value::new("–", theme.dim),
        Some(Some(largest)) if !lags.contains(&None) => Value::new(&format(*largest), theme.strong),
        Some(_) => Value::unknown(theme),
    }
}

/// The round trips, with and without the regions of this group's standbys.
fn describe_distances(model: Model) -> [String; 2] {
    let regions = &model.shared.regions;
    let mut trips = Vec::new();
    for distance in regions.distances() {
        let [a, b] = &distance.between;
        trips.push(format!("{a}–{b} {}", metrics::format_micros(distance.round_trip_us)));
    }

    let short = format!("Round trips: {}", trips.join(", "));
    let mut long = short.clone();
    for node in model.nodes.iter().filter(|node| node.is_standby()) {
        if let Some(region) = regions.region(&node.name) {
            long += &format!("; standby {} is in {region}", node.name);
        }
    }
    [long, short]
}

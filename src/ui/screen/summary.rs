//! The row between a sandbox's cluster and its lower panel: what commits cost, and what is at risk. With several
//! regions, a second row has their distances. A lesson may ask for these numbers, so lessons don't have them.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::Line;
use replab_model::cluster::replication::lag::LargestLag;
use replab_model::cluster::replication::takeover::Takeover;
use replab_model::cluster::work::commit_cost::Latency;
use replab_model::cluster::work::loss_estimate::LossEstimate;
use replab_model::diagnosis::situation::Situation;
use replab_model::vocabulary::terms::CommitLevel;
use replab_model::{LabStage, Model, Node};

use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::View;
use crate::widgets;

/// The labels of the four numbers, from the longest to the shortest.
const LABELS: [[&str; 4]; 3] = [
    ["latency", "commits", "lag", "a failover would"],
    ["latency", "rate", "lag", "failover:"],
    ["", "", "lag", ""],
];

/// A value is padded to one of these widths, so that the next one doesn't move whenever it changes.
const VALUE_WIDTHS: [usize; 3] = [14, 7, 0];
/// The widest padding is only for a screen with this many columns, on which any values fit with it.
const WIDE: usize = 112;

/// An area with fewer rows needs them for its panel.
const MIN_HEIGHT_FOR_DISTANCES: u16 = 9;

/// How many of this area's rows it needs.
pub(crate) fn needed_height(area: Rect, model: Model) -> u16 {
    // With one group, the cluster's drawing has the distances on its links.
    let lists_distances = model.group_name.is_some() && model.shared.regions.distances().next().is_some();
    if model.shared.script.is_some() || model.shared.stage != LabStage::Live {
        0
    } else if lists_distances && area.height >= MIN_HEIGHT_FOR_DISTANCES {
        2
    } else {
        1
    }
}

pub(crate) fn render(buf: &mut Buffer, area: Rect, situation: &Situation, model: Model, view: &View) {
    if area.is_empty() {
        return;
    }

    let theme = &view.theme;
    let width = usize::from(area.width);
    let mut values = vec![latency(model, theme), rate(model, theme), largest_lag(model, theme)];
    values.extend(predicted_loss(situation, model, theme));
    widgets::line(buf, area, numbers_line(&values, width, theme));

    if area.height > 1 {
        let forms = describe_distances(model);
        let text = prose::first_fitting(&forms, width - 2).unwrap_or(&forms[1]);
        widgets::line(buf, widgets::skip_top_rows(area, 1), span!(theme.dim; "  {text}"));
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
        Self::with_short_form(text, text, style)
    }

    fn with_short_form(long: &str, short: &str, style: Style) -> Self {
        Self {
            forms: [long, short].map(str::to_owned),
            style,
        }
    }
}

fn numbers_line(values: &[Value], width: usize, theme: &Theme) -> Line<'static> {
    let paddings = &VALUE_WIDTHS[usize::from(width < WIDE)..];
    let mut line = Line::default();
    for labels in LABELS {
        for (padding, form) in paddings.iter().flat_map(|padding| [(padding, 0), (padding, 1)]) {
            line = line![" "];
            for (label, value) in labels.iter().zip(values) {
                line.push_span(span!(theme.dim; " {label} "));
                line.push_span(span!(value.style.bold(); "{:padding$}", value.forms[form]));
            }
            if !prose::loses_text(&line, width) {
                return line;
            }
        }
    }
    line
}

fn latency(model: Model, theme: &Theme) -> Value {
    match model.commit_latency() {
        Some(Latency::Micros(us)) => Value::new(&metrics::format_micros(us), theme.strong),
        Some(Latency::Blocked) => Value::new("blocked", theme.bad),
        None => Value::new("–", theme.dim),
    }
}

fn rate(model: Model, theme: &Theme) -> Value {
    // The average would take seconds to fall.
    let has_stopped = model.write_target_node().is_none_or(Node::is_down) || model.are_writes_failing();
    let per_s = if has_stopped { 0.0 } else { model.commit_rate() };
    Value::new(&metrics::format_rate(per_s), theme.strong)
}

fn largest_lag(model: Model, theme: &Theme) -> Value {
    match model.largest_lag(&model.lags()) {
        LargestLag::NoFollower => Value::new("–", theme.dim),
        LargestLag::Unknown => Value::with_short_form("unknown", "?", theme.dim),
        LargestLag::Bytes(bytes) => Value::new(&metrics::format_bytes(bytes), theme.strong),
        LargestLag::Micros(us) => Value::new(&metrics::format_micros(us), theme.strong),
    }
}

/// What a failover would do now. Patroni holds its own elections, so its labs only have this once the leader has failed.
fn predicted_loss(situation: &Situation, model: Model, theme: &Theme) -> Option<Value> {
    if model.patroni.is_some() && !is_patroni_election_predictable(model) {
        return None;
    }

    let unknown = Value::with_short_form("lose an unknown amount", "lose ?", theme.dim);
    let is_outdated = matches!(situation, Situation::Stale(_) | Situation::Resetting);
    if is_outdated || model.active_handover().is_some() || model.rival_primaries().next().is_some() {
        return Some(unknown);
    }
    let Some(takeover) = model.takeover() else {
        return Some(Value::new("need a standby", theme.dim));
    };
    if let Takeover::WaitsFor(names) = &takeover {
        let long = format!("wait for {}", names.join(", "));
        return Some(Value::with_short_form(&long, "have to wait", theme.warn));
    }

    // A healthy asynchronous standby is a write or two behind now and then, and the colour mustn't flicker with that.
    let estimate = model.estimate_loss(&takeover);
    let is_usual = *situation == Situation::Ok && model.writer.plan.level != CommitLevel::Off;
    let style = if estimate.is_loss() && !is_usual {
        theme.warn
    } else {
        theme.strong
    };
    Some(match estimate {
        LossEstimate::Nothing => Value::new("lose nothing", theme.good),
        LossEstimate::NothingIfSynchronous => {
            Value::with_short_form("lose no synchronous commit", "lose none if sync", style)
        }
        LossEstimate::About(writes) => {
            let long = format!("lose ~{}", metrics::plural(writes as usize, "write"));
            Value::with_short_form(&long, &format!("lose ~{}", metrics::format_count(writes)), style)
        }
        LossEstimate::AtLeast(writes) => {
            let short = format!("lose {}+", metrics::format_count(writes));
            Value::with_short_form(&format!("{short} writes"), &short, style)
        }
        LossEstimate::Wal(bytes) => {
            let short = format!("lose {}", metrics::format_bytes(bytes));
            Value::with_short_form(&format!("{short} of WAL"), &short, style)
        }
        LossEstimate::Unknown => unknown,
    })
}

/// Whether Patroni is about to elect the standby that the lab would elect.
fn is_patroni_election_predictable(model: Model) -> bool {
    let Some(patroni) = &model.patroni else { return false };
    let mut statuses = patroni.members.iter().filter_map(|member| member.status.as_ref());
    let is_unrestricted = !patroni.keys.config.is_paused && statuses.all(|status| !status.has_nofailover_tag);
    let has_failed = model.primary_node().is_some_and(Node::has_failed);
    has_failed && is_unrestricted && matches!(model.takeover(), Some(Takeover::By { .. }))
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

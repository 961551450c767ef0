//! The row between a sandbox's cluster and its lower panel: what commits cost, and what is at risk. The numbers describe
//! the whole lab. A lesson may ask for them, so lessons don't have them.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::macros::{line, span};
use ratatui::style::Style;
use ratatui::text::Line;
use replab_cluster::replication::largest_lag::LargestLag;
use replab_cluster::replication::takeover::Takeover;
use replab_cluster::work::commit_cost::Latency;
use replab_cluster::work::loss_estimate::LossEstimate;
use replab_cluster::{LabStage, Node};
use replab_control::diagnosis::situation::Situation;
use replab_data::durations::format_micros;
use replab_data::terms::CommitLevel;
use replab_data::text::format_bytes;
use replab_lab::{Lab, LabModel};

use crate::text::{metrics, prose};
use crate::theme::Theme;
use crate::view::View;
use crate::widgets;

/// A value is padded to one of these widths, so that the next one doesn't move whenever it changes.
const VALUE_WIDTHS: [usize; 3] = [14, 7, 0];
/// The widest padding is only for a screen with this many columns, on which any values fit with it.
const WIDE: usize = 112;

/// Each number has a label in this many forms, from the longest to the shortest.
const LABEL_FORMS: usize = 3;

pub(crate) fn needed_height(model: LabModel) -> u16 {
    u16::from(model.script().is_none() && model.shared.stage == LabStage::Live)
}

/// `subject` is the group that the situation is about.
pub(crate) fn render(buf: &mut Buffer, area: Rect, situation: &Situation, subject: LabModel, lab: &Lab, view: &View) {
    if area.is_empty() {
        return;
    }

    let theme = &view.theme;
    let is_wide = usize::from(area.width) >= WIDE;
    let latency_label = if is_wide && lab.group_count() > 1 {
        "worst latency"
    } else {
        "latency"
    };
    let reads_label = if is_wide { "slowest reads" } else { "reads" };
    let mut numbers = vec![
        latency(lab, theme).labelled([latency_label, "latency", ""]),
        rate(lab, theme).labelled(["commits", "rate", ""]),
    ];
    // The readers show what the lag means for them, and their own latency is the price of some cures.
    numbers.push(match read_latency(lab, theme) {
        Some(value) => value.labelled([reads_label, "reads", "reads"]),
        None => largest_lag(lab, theme).labelled(["lag"; LABEL_FORMS]),
    });

    if let Some(value) = predicted_loss(situation, subject, view) {
        let failover = match &subject.group_name {
            Some(group) => format!("failover of {group}"),
            None => "failover".to_owned(),
        };
        numbers.push(value.labelled([&format!("a {failover} would"), &format!("{failover}:"), ""]));
    }
    widgets::line(buf, area, numbers_line(&numbers, area.width.into(), theme));
}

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

    fn labelled(self, labels: [&str; LABEL_FORMS]) -> Number {
        Number {
            labels: labels.map(str::to_owned),
            value: self,
        }
    }
}

struct Number {
    labels: [String; LABEL_FORMS],
    value: Value,
}

fn numbers_line(numbers: &[Number], width: usize, theme: &Theme) -> Line<'static> {
    let paddings = &VALUE_WIDTHS[usize::from(width < WIDE)..];
    let mut line = Line::default();
    for label_form in 0..LABEL_FORMS {
        for (padding, form) in paddings.iter().flat_map(|padding| [(padding, 0), (padding, 1)]) {
            line = line![" "];
            for Number { labels, value } in numbers {
                line.push_span(span!(theme.dim; " {} ", labels[label_form]));
                line.push_span(span!(value.style.bold(); "{:padding$}", value.forms[form]));
            }
            if !prose::loses_text(&line, width) {
                return line;
            }
        }
    }
    line
}

fn latency(lab: &Lab, theme: &Theme) -> Value {
    match lab.iter().filter_map(|model| model.commit_latency()).max() {
        Some(Latency::Micros(us)) => Value::new(&format_micros(us), theme.strong),
        Some(Latency::Blocked) => Value::new("blocked", theme.bad),
        None => Value::new("–", theme.dim),
    }
}

fn rate(lab: &Lab, theme: &Theme) -> Value {
    // The average would take seconds to fall.
    let has_stopped =
        |model: &LabModel| model.write_target_node().is_none_or(Node::is_down) || model.are_writes_failing();
    let writing = lab.iter().filter(|model| !has_stopped(model));
    let per_s = writing.fold(0.0, |sum, model| sum + model.commit_rate());
    Value::new(&metrics::format_rate(per_s), theme.strong)
}

/// None without readers.
fn read_latency(lab: &Lab, theme: &Theme) -> Option<Value> {
    let readers = lab.groups.iter().map(|group| &group.readers);
    let active = readers.filter(|readers| readers.plan.is_some());
    Some(match active.map(|readers| readers.pulse.p99_us).max()? {
        Some(us) => Value::new(&format_micros(us), theme.strong),
        None => Value::new("–", theme.dim),
    })
}

fn largest_lag(lab: &Lab, theme: &Theme) -> Value {
    match lab.largest_lag() {
        LargestLag::NoFollower => Value::new("–", theme.dim),
        LargestLag::Unknown => Value::with_short_form("unknown", "?", theme.dim),
        LargestLag::Bytes(bytes) => Value::new(&format_bytes(bytes), theme.strong),
        // The heartbeat can't measure less.
        LargestLag::Micros(..100_000) => Value::new("< 0.1 s", theme.strong),
        LargestLag::Micros(us) => Value::new(&format_micros(us), theme.strong),
    }
}

/// What a failover would do now. Patroni holds its own elections, so its labs only have this once the leader has failed.
/// Several groups have no common failover, so they only have this for one whose primary has failed.
fn predicted_loss(situation: &Situation, model: LabModel, view: &View) -> Option<Value> {
    if model.patroni.is_some() && !is_patroni_election_predictable(model) {
        return None;
    }
    let needs_failover = model.nodes.len() > 1 && model.primary_node().is_some_and(Node::has_failed);
    if model.group_name.is_some() && !needs_failover {
        return None;
    }

    let theme = &view.theme;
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
    let estimate = view.loss_estimate.steadied(model.estimate_loss(&takeover), model);
    let is_usual =
        matches!(situation, Situation::Ok | Situation::Settling(_)) && model.writer.level() != CommitLevel::Off;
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
            let long = format!("lose ~{} or more", metrics::plural(writes as usize, "write"));
            Value::with_short_form(&long, &format!("lose ~{}+", metrics::format_count(writes)), style)
        }
        LossEstimate::Wal(bytes) => {
            let short = format!("lose {}", format_bytes(bytes));
            Value::with_short_form(&format!("{short} of WAL"), &short, style)
        }
        LossEstimate::Unknown => unknown,
    })
}

/// Whether Patroni is about to elect the standby that the lab would elect.
fn is_patroni_election_predictable(model: LabModel) -> bool {
    let Some(patroni) = &model.patroni else { return false };
    let mut statuses = patroni.members.iter().filter_map(|member| member.status.as_ref());
    let is_unrestricted = !patroni.keys.config.is_paused && statuses.all(|status| !status.has_nofailover_tag);
    let has_failed = model.primary_node().is_some_and(Node::has_failed);
    has_failed && is_unrestricted && matches!(model.takeover(), Some(Takeover::By { .. }))
}

//! The bars of a primary in a lab of several groups: one for each place where writes begin.
//!
//! ```text
//!    written on a                   b                   c
//! ◆ a primary   ██████████████████  «██✖ can't apply··  ██████████████████
//! ◆ b primary   █ 80ms away █████·  ██████████████████  not subscribed
//! ```
//!
//! Their scale is time, because the positions of two groups can't be compared. A bar's length comes from the heartbeat,
//! so a subscription that carries none only has its state.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use ratatui::style::Style;
use ratatui::text::Line;
use replab_cluster::Node;
use replab_cluster::primaries::subscriptions::{SubscriptionState, SubscriptionStatus};
use replab_data::Stamp;
use replab_data::durations::format_micros;
use replab_data::network::links::LinkEnd;
use replab_lab::{Lab, LabModel};

use super::bar::{self, BarLook, BarShape, Emphasis, WalScale};
use super::{Row, server};
use crate::marks;
use crate::panels::topology::links::link_annotation;
use crate::text::prose;
use crate::theme::Theme;
use crate::widgets::{self, draw_text_at};

/// With more groups, a primary only has the bar of the group whose writes it gets worst.
const MAX_BARS: usize = 4;
const MIN_SPAN_US: u64 = 5_000_000;
/// A lag of this many microseconds is noted, even without a known cause.
const NOTABLE_LAG_US: u64 = 400_000;

/// What a primary has of one group's writes.
struct Origin {
    /// Microseconds by which it is behind; None if no heartbeat shows that.
    lag_us: Option<u64>,
    /// Whether writes still arrive, however late.
    is_arriving: bool,
    /// Its state or its link's delay, the longest form first.
    labels: Vec<String>,
    /// None unless something is wrong.
    alarm: Option<Style>,
}

impl Origin {
    fn own() -> Self {
        Self {
            lag_us: Some(0),
            is_arriving: true,
            labels: Vec::new(),
            alarm: None,
        }
    }

    fn without_bar(labels: &[&str], alarm: Option<Style>) -> Self {
        Self {
            lag_us: None,
            is_arriving: false,
            labels: labels.iter().map(|&label| label.to_owned()).collect(),
            alarm,
        }
    }

    fn of(lab: &Lab, from: LabModel, to: LabModel, theme: &Theme) -> Self {
        if from.number == to.number {
            return Self::own();
        }
        let Some(status) = subscription(from, to) else {
            return Self::without_bar(&["not subscribed", "none", "–"], None);
        };
        if status.state == SubscriptionState::Unseen {
            return Self::without_bar(&["unknown", "?"], None);
        }

        // Its heartbeat has stopped with it, so the age of the last beat is no lag.
        if status.state != SubscriptionState::Failing
            && let Some(word) = failure_of(publisher(lab, status))
        {
            return Self::without_bar(&[&format!("{} is {word}", status.publisher), word], Some(theme.warn));
        }

        if to.lacks_tables(status) && is_arriving(status, to) && !to.shared.disclosure().hides_diagnosis {
            return Self::without_bar(&["▲ lacks tables", "▲"], Some(theme.warn));
        }

        let (labels, alarm) = describe(status, to, theme);
        Self {
            lag_us: status.lag_us,
            is_arriving: is_arriving(status, to),
            labels,
            alarm,
        }
    }
}

fn subscription<'a>(from: LabModel<'a>, to: LabModel) -> Option<&'a SubscriptionStatus> {
    let mut all = from.shared.drawn_subscriptions();
    all.find(|status| Some(&status.from) == from.group_name.as_ref() && Some(&status.to) == to.group_name.as_ref())
}

fn publisher<'a>(lab: &'a Lab, status: &SubscriptionStatus) -> Option<&'a Node> {
    lab.groups.iter().find_map(|group| group.node(&status.publisher))
}

fn failure_of(node: Option<&Node>) -> Option<&'static str> {
    match node? {
        node if node.is_down() => Some("down"),
        node if node.is_frozen() => Some("frozen"),
        _ => None,
    }
}

fn is_arriving(status: &SubscriptionStatus, model: LabModel) -> bool {
    let has_worker = status.state.is_healthy() || status.state == SubscriptionState::Silent;
    has_worker && !model.is_link_cut(&status.publisher, &status.subscriber)
}

/// The labels of a subscription, and their style if something is wrong.
fn describe(status: &SubscriptionStatus, model: LabModel, theme: &Theme) -> (Vec<String>, Option<Style>) {
    let with_sign = |sign: char, words: &[&str]| {
        let labels = words.iter().map(|word| format!("{sign} {word}"));
        labels.chain([sign.to_string()]).collect()
    };
    let word = status.state.word();
    let [publisher, subscriber] = [&status.publisher, &status.subscriber].map(|name| LinkEnd::from(name.clone()));
    let has_link_fault = model.shared.links.has_fault(&publisher, &subscriber);

    match (status.state, status.lag_us) {
        (SubscriptionState::Failing, _) => (with_sign('✖', &["can't apply", word]), Some(theme.bad)),
        _ if model.is_link_cut(&status.publisher, &status.subscriber) => {
            (with_sign(marks::CUT, &["cut"]), Some(theme.warn))
        }
        (SubscriptionState::Streaming | SubscriptionState::Silent, Some(lag_us)) => {
            let link = link_annotation(model, &publisher, &subscriber, usize::MAX, true);
            let is_late = status.state == SubscriptionState::Silent;
            let label = match link {
                Some(link) if has_link_fault || !is_late => link,
                _ if lag_us >= NOTABLE_LAG_US => format!("{} behind", format_micros(lag_us)),
                _ => return (Vec::new(), None),
            };
            let short = label
                .trim_start_matches("slow ")
                .trim_end_matches(" away")
                .trim_end_matches(" behind");
            let short = short.to_owned();
            (vec![label, short], (is_late || has_link_fault).then_some(theme.warn))
        }
        (SubscriptionState::Streaming | SubscriptionState::Connected | SubscriptionState::Copying, _) => {
            (with_sign('▶', &[word]), None)
        }
        _ => (with_sign('▷', &[word]), Some(theme.warn)),
    }
}

/// What all primaries' bars share.
pub(super) struct Origins<'a> {
    lab: &'a Lab,
    scale: WalScale,
}

impl<'a> Origins<'a> {
    pub(super) fn of(lab: &'a Lab) -> Self {
        let is_followed = |status: &&SubscriptionStatus| {
            is_arriving(status, lab.first_group()) && failure_of(publisher(lab, status)).is_none()
        };
        let followed = lab.shared.drawn_subscriptions().filter(is_followed);
        let largest_lag_us = followed.filter_map(|status| status.lag_us).max().unwrap_or(0);
        Self {
            lab,
            scale: WalScale::new(position_of(lab.shared.now), MIN_SPAN_US, largest_lag_us),
        }
    }

    fn has_one_bar(&self) -> bool {
        self.lab.group_count() > MAX_BARS
    }

    /// The part of a row's bar area for the writes of this group.
    fn cell(&self, line: Rect, group: usize) -> Rect {
        let gap = if line.width >= 60 { 2 } else { 1 };
        let step = (line.width + gap) / self.lab.group_count() as u16;
        Rect {
            x: line.x + step * group as u16,
            width: step.saturating_sub(gap),
            ..line
        }
    }

    /// The column at which a write of this group is in a primary's bars; None if they have no bar for it.
    pub(super) fn column_of_write(
        &self,
        line: Rect,
        from: LabModel,
        to: LabModel,
        sent_at: Stamp,
        theme: &Theme,
    ) -> Option<u16> {
        if self.has_one_bar() {
            return None;
        }
        let lag_us = Origin::of(self.lab, from, to, theme).lag_us?;
        let cell = self.cell(line, from.number);
        let columns = |position| self.scale.columns(position, cell.width);

        // Off the scale, the write and the bar's end would have the same column.
        let end = position_of(self.lab.shared.now).saturating_sub(lag_us);
        let least = if position_of(sent_at) > end {
            columns(end) + 1
        } else {
            1
        };
        let column = columns(position_of(sent_at))
            .max(least)
            .min(cell.width)
            .checked_sub(1)?;
        Some(cell.x + column)
    }

    /// Names the bars in `line`. The words before the names are to the left of it, from column `left` on.
    pub(super) fn draw_heading(&self, buf: &mut Buffer, line: Rect, left: u16, theme: &Theme) {
        if self.has_one_bar() {
            let text = prose::first_fitting(["the writes that it gets last", "slowest"], line.width.into());
            return draw_text_at(buf, line, line.x, line.y, text.unwrap_or_default(), theme.dim);
        }

        let before = Rect {
            x: left,
            width: line.x - left,
            ..line
        };
        let words = prose::first_fitting(["written on ", "from ", "on "], before.width.into());
        widgets::draw_right_aligned(buf, before, Line::styled(words.unwrap_or_default(), theme.dim));
        for (group, name) in self.lab.shared.group_names.iter().enumerate() {
            let cell = self.cell(line, group);
            let name = prose::clip(name.as_str(), cell.width.into());
            draw_text_at(buf, cell, cell.x, cell.y, &name, theme.strong);
        }
    }

    /// Draws the bars of this group's primary.
    pub(super) fn render(&self, buf: &mut Buffer, row: &Row, model: LabModel, theme: &Theme) {
        let origins = self
            .lab
            .iter()
            .map(|from| (from, Origin::of(self.lab, from, model, theme)));
        if !self.has_one_bar() {
            for (from, origin) in origins {
                let look = look(row, model, from.number == model.number, &origin, theme);
                self.draw_origin(buf, self.cell(row.areas.bar, from.number), &origin, &look, theme);
            }
            return;
        }

        let subscribed = origins.filter(|(from, _)| subscription(*from, model).is_some());
        let worst = subscribed.max_by_key(|(_, origin)| (origin.alarm.is_some(), !origin.is_arriving, origin.lag_us));
        let origin = match worst {
            Some((from, origin)) => with_name_of_group(origin, from),
            None => Origin::without_bar(&["not subscribed"], None),
        };
        self.draw_origin(
            buf,
            row.areas.bar,
            &origin,
            &look(row, model, false, &origin, theme),
            theme,
        );
    }

    /// The label is in the gap at the bar's end if it fits there, and otherwise within the bar.
    fn draw_origin(&self, buf: &mut Buffer, cell: Rect, origin: &Origin, look: &BarLook, theme: &Theme) {
        let fitting_label = |width: u16| prose::first_fitting(&origin.labels, width.into());
        let style = origin.alarm.unwrap_or(theme.dim);
        let Some(lag_us) = origin.lag_us else {
            let style = origin
                .alarm
                .unwrap_or(if origin.is_arriving { theme.good } else { theme.dim });
            return draw_text_at(
                buf,
                cell,
                cell.x,
                cell.y,
                fitting_label(cell.width).map_or("", String::as_str),
                style,
            );
        };

        let emphasis = Emphasis {
            is_held_back: !origin.labels.is_empty(),
            ..Emphasis::default()
        };
        let position = position_of(self.lab.shared.now).saturating_sub(lag_us);
        let shape = BarShape::up_to(position, &self.scale, cell.width, emphasis);
        bar::render(buf, cell, shape, &self.scale, cell.width, look);

        let gap = cell.width - shape.replayed;
        if gap > shape.replayed
            && let Some(label) = fitting_label(gap)
        {
            draw_text_at(buf, cell, cell.x + shape.replayed, cell.y, &format!("{label} "), style);
        } else if let Some(label) = fitting_label(shape.replayed) {
            let padded = prose::first_fitting([format!(" {label} ")], shape.replayed.into());
            let style = origin.alarm.unwrap_or(look.solid).reversed();
            draw_text_at(buf, cell, cell.x, cell.y, padded.as_ref().unwrap_or(label), style);
        }
    }
}

/// A moment on the scale. The scale reaches back to before the lab began.
fn position_of(moment: Stamp) -> u64 {
    moment.0.saturating_add(1 << 40)
}

fn look(row: &Row, model: LabModel, is_own: bool, origin: &Origin, theme: &Theme) -> BarLook {
    BarLook {
        thickness: server::thickness(row, model),
        solid: server::solid_style(row.node, is_own, theme),
        overhang: theme.dim,
        missing: Some(origin.alarm.unwrap_or(theme.dim)),
    }
}

/// Among healthy origins, the slowest one changes all the time, so only one with a label is named.
fn with_name_of_group(mut origin: Origin, from: LabModel) -> Origin {
    if let Some(name) = &from.group_name {
        for label in &mut origin.labels {
            *label = format!("from {name}: {label}");
        }
    }
    origin
}

/// The last error of a subscription of this group. In a sandbox, the line below the state line explains it.
pub(super) fn apply_error_in_lesson(model: LabModel<'_>) -> Option<&str> {
    model.script()?;
    let all = model.shared.drawn_subscriptions();
    let mut incoming = all.filter(|status| Some(&status.to) == model.group_name.as_ref());
    incoming.find_map(|status| status.last_error.as_deref())
}

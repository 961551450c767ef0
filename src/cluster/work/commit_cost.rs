//! How long a commit takes, and how the last change of the rule, the commit level or a link has affected that.
//!
//! Each report of the writer is one sample. A *period* lasts as long as the setup stays the same. Once it has enough
//! samples, it is compared with the last period that had enough, provided that the two differ in only one respect.
//! Load from other programs can't be seen here.

use std::collections::VecDeque;

use replab_data::network::links::{LinkEnd, LinkFault};
use replab_data::nodes::topology::Distance;
use replab_data::sync_rule::SyncRule;
use replab_data::terms::CommitLevel;
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::command::Command;
use crate::{Fault, Model, ModelMut, Node};

/// The first commits of a period may have begun before it.
const WARM_UP_MS: u64 = 700;
const SAMPLES_NEEDED: usize = 7;
/// After this long, a measurement says too little about the present.
const EFFECT_LIFETIME_MS: u64 = 60_000;
/// The current latency is the median of the reports in this time.
const CURRENT_US: u64 = 1_300_000;
/// A machine's latency drifts by this much even if nothing changes.
const NOISE_US: u64 = 300;
const NOISE_PERCENT: u64 = 10;
/// An effect is outdated once the latency has moved by this much, and by a quarter.
const DRIFT_US: u64 = 5_000;

/// How long commits take.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Latency {
    /// The median, in microseconds.
    Micros(u64),
    Blocked,
}

/// What was changed: its state before, and after.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum SetupChange {
    Rule(SyncRule, SyncRule),
    Level(CommitLevel, CommitLevel),
    Links(Vec<LinkFault>, Vec<LinkFault>),
    Distance,
}

/// The commit latency before and after a change.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MeasuredEffect {
    pub change: SetupChange,
    pub before: Latency,
    pub after: Latency,
    /// Whether the difference is within the usual variation.
    pub is_noise: bool,
}

/// What a commit's latency depends on.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Setup {
    rule: SyncRule,
    level: CommitLevel,
    links: Vec<LinkFault>,
    distances: Vec<Distance>,
    server: NodeName,
    node_faults: Vec<Fault>,
    /// The faults of links that lead out of the group, or are in another one.
    other_links: Vec<LinkFault>,
}

impl Setup {
    fn of(model: Model) -> Option<Self> {
        let mut distances: Vec<Distance> = model.shared.regions.distances().cloned().collect();
        distances.sort_by(|a, b| a.between.cmp(&b.between));
        let is_in_group = |end: &LinkEnd| end.node().is_none_or(|name| model.node(name).is_some());
        let faults = model.shared.links.faults().into_iter();
        let (links, other_links) = faults.partition(|fault| is_in_group(&fault.from) && is_in_group(&fault.to));
        Some(Self {
            rule: model.write_target_rule()?,
            level: model.writer.level(),
            links,
            distances,
            server: model.write_target_name()?.clone(),
            node_faults: model.group.node_faults().collect(),
            other_links,
        })
    }

    /// None unless exactly one thing differs.
    fn change_to(&self, new: &Self) -> Option<SetupChange> {
        if self.server != new.server || self.node_faults != new.node_faults || self.other_links != new.other_links {
            return None;
        }

        let mut changes = Vec::new();
        if self.rule != new.rule {
            changes.push(SetupChange::Rule(self.rule.clone(), new.rule.clone()));
        }
        if self.level != new.level {
            changes.push(SetupChange::Level(self.level, new.level));
        }
        if self.links != new.links {
            changes.push(SetupChange::Links(self.links.clone(), new.links.clone()));
        }
        if self.distances != new.distances {
            changes.push(SetupChange::Distance);
        }
        if changes.len() == 1 { changes.pop() } else { None }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
struct Period {
    setup: Setup,
    since: Stamp,
    /// The latest samples, oldest first.
    samples: VecDeque<Latency>,
}

impl Period {
    /// The lower quartile, the median and the upper quartile; None until there are enough samples.
    fn quartiles(&self) -> Option<[Latency; 3]> {
        let mut sorted = Vec::from(self.samples.clone());
        sorted.sort_unstable();
        (sorted.len() == SAMPLES_NEEDED).then(|| [1, 2, 3].map(|quarter| sorted[SAMPLES_NEEDED * quarter / 4]))
    }

    fn compare_with(&self, later: &Self) -> Option<MeasuredEffect> {
        let [low, before, high] = self.quartiles()?;
        let [later_low, after, later_high] = later.quartiles()?;
        let is_noise = match (before, after) {
            (Latency::Micros(a), Latency::Micros(b)) => {
                let overlaps = later_low <= high && low <= later_high;
                overlaps || a.abs_diff(b) <= NOISE_US.max(a / 100 * NOISE_PERCENT)
            }
            _ => false,
        };
        Some(MeasuredEffect {
            change: self.setup.change_to(&later.setup)?,
            before,
            after,
            is_noise,
        })
    }
}

/// The measurements of one group.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CommitCost {
    earlier: Option<Period>,
    current: Option<Period>,
    effect: Option<MeasuredEffect>,
}

impl CommitCost {
    fn add_sample(&mut self, now: Stamp, setup: Setup, sample: Option<Latency>) {
        if let Some(ended) = self.current.take_if(|period| period.setup != setup) {
            self.effect = None;
            if ended.quartiles().is_some() {
                self.earlier = Some(ended);
            }
        }
        let period = self.current.get_or_insert(Period {
            setup,
            since: now,
            samples: VecDeque::new(),
        });

        let age_ms = now.ms_since(period.since);
        if age_ms >= WARM_UP_MS {
            period.samples.extend(sample);
        }
        if period.samples.len() > SAMPLES_NEEDED {
            period.samples.pop_front();
        }
        if age_ms > EFFECT_LIFETIME_MS {
            self.earlier = None;
        }

        // The figures stay as they were first measured, unless commits have begun or ceased to block.
        let latest = self.earlier.as_ref().and_then(|earlier| earlier.compare_with(period));
        let is_blocked = |effect: &MeasuredEffect| effect.after == Latency::Blocked;
        if latest.as_ref().map(is_blocked) != self.effect.as_ref().map(is_blocked) {
            self.effect = latest;
        }
    }

    /// Keeps the effect from contradicting the current latency, which may go on changing, as under a throttle.
    fn follow_latency(&mut self, current_us: u64) {
        let Some(effect) = &mut self.effect else { return };
        let Latency::Micros(shown_us) = effect.after else {
            return;
        };
        if shown_us.abs_diff(current_us) <= DRIFT_US.max(shown_us / 4) {
            return;
        }

        effect.after = Latency::Micros(current_us);
        if effect.is_noise {
            self.effect = None;
            self.earlier = None;
        }
    }
}

/// Adds the writer's latest report as a sample. The one before it arrived at `previous_at`.
pub(crate) fn record_sample(model: &mut ModelMut, previous_at: Stamp) {
    let view = model.view();
    // A lesson has measurements of its own.
    let is_comparable = !view.shared.lesson.is_playing && !has_other_command_since(view, previous_at);
    if is_comparable && let Some(setup) = Setup::of(view) {
        let sample = if view.has_blocked_commits() {
            Some(Latency::Blocked)
        } else if view.shared.is_overloaded {
            None
        } else {
            view.writer.pulse.p50_us.map(Latency::Micros)
        };
        model.group.commit_cost.add_sample(model.shared.now, setup, sample);
        if let Some(Latency::Micros(current_us)) = model.view().commit_latency() {
            model.group.commit_cost.follow_latency(current_us);
        }
    } else {
        model.group.commit_cost = CommitCost::default();
    }
}

/// Whether a command has run that may affect the latency in a way that [`Setup`] doesn't show.
fn has_other_command_since(model: Model, since: Stamp) -> bool {
    let recent = model
        .shared
        .journal
        .entries()
        .rev()
        .take_while(|entry| entry.at >= since);
    let running = model.shared.ops.values().filter_map(|op| op.command.as_ref());
    let mut commands = recent.flat_map(|entry| entry.kind.commands()).chain(running);
    commands.any(Command::may_disturb_commits)
}

impl<'a> Model<'a> {
    /// The effect of the last change, while it is recent and nothing else has changed.
    pub fn measured_effect(self) -> Option<&'a MeasuredEffect> {
        let cost = &self.group.commit_cost;
        let effect = cost.effect.as_ref()?;
        (cost.current.as_ref()?.setup == Setup::of(self)?).then_some(effect)
    }

    /// How long the commits of the lab's clients are taking; None if none has returned lately, and none is blocked.
    pub fn commit_latency(self) -> Option<Latency> {
        if self.has_blocked_commits() {
            return Some(Latency::Blocked);
        }
        if self.write_target_node().is_none_or(Node::is_down) {
            return None;
        }

        // Slow commits return rarely, so a report stays current for longer.
        let window_us = CURRENT_US.saturating_add(self.last_median_us()?);
        let points = self.history.recent_points().rev();
        let current = points.take_while(|point| self.shared.now.us_since(point.at) <= window_us);
        let mut medians: Vec<u64> = current.filter_map(|point| point.p50_us).collect();
        medians.sort_unstable();
        medians.get(medians.len() / 2).copied().map(Latency::Micros)
    }

    /// The median latency in the last report that had a commit, in microseconds.
    pub(crate) fn last_median_us(self) -> Option<u64> {
        self.history.recent_points().rev().find_map(|point| point.p50_us)
    }
}

//! What the screen shows, as conditions that will also hold in another run. So they have no exact counts or times.

use std::collections::BTreeMap;

use replab_cluster::command::Command;
use replab_cluster::failover::primary_change::ChangeKind;
use replab_cluster::work::loss_status::{ChangeLoss, Loss};
use replab_cluster::work::verdict::Verdict;
use replab_cluster::{LabStage, Node};
use replab_data::text::count_with_noun;
use replab_data::{NodeName, Stamp};
use replab_lab::{Lab, LabModel};
use replab_lesson::condition::{Metric, QuantityValue};
use replab_scenario::draft::DraftStep;

/// A draft shows a blocked commit or a growing lag for as long as the user did, but not longer than this.
const MAX_SHOWN_S: u64 = 5;
/// An ordinary commit never waits for this long.
const MIN_BLOCKED_MS: f64 = 500.0;
/// A longer result would be unreadable as a condition.
const MAX_ROWS_CHARS: usize = 100;
/// SQL with one of these probably gives other rows each time.
const VOLATILE_WORDS: [&str; 9] = [
    "now",
    "current_",
    "clock_",
    "localtime",
    "random",
    "uuid",
    "pg_",
    "txid",
    "replab.",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    /// It counts if the user had time to see it.
    State,
    /// The next command may depend on it, however soon that came.
    Milestone,
    /// The same for blocked commits. The subject is the longest wait, which is compared with the time that the user waited.
    Blocked,
}

#[derive(Clone, Debug)]
pub(super) struct Fact {
    /// What it is about.
    pub subject: String,
    /// It is news if this differs from the subject's earlier state.
    pub state: String,
    pub role: Role,
    pub conditions: Vec<String>,
    pub heading: String,
    /// The panel that shows it, as `at` names it.
    pub panel: Option<&'static str>,
}

/// What has happened so far in a recording.
#[derive(Debug, Default)]
pub(super) struct History {
    /// Each subject's state, and since when it has had it.
    states: BTreeMap<String, (String, Stamp)>,
    bursts: usize,
    has_volatile_sql: bool,
    /// Whether a fault has kept a standby behind. Without one, losing a write in a failover is a matter of chance.
    had_lagging_standby: bool,
}

impl History {
    pub(super) fn record_command(&mut self, command: &Command) {
        self.bursts += usize::from(command.is_burst());
        let text = command.to_string().to_lowercase();
        let has_word = |word: &&str| {
            let mut before = text.match_indices(word).map(|(at, _)| &text[..at]);
            before.any(|before| !before.ends_with(char::is_alphanumeric))
        };
        self.has_volatile_sql |= VOLATILE_WORDS.iter().any(has_word);
    }

    /// The facts on the screen now, the most important first, each with the time since when it has been true.
    pub(super) fn sample(&mut self, lab: &Lab) -> Vec<(Fact, Stamp)> {
        if lab.shared.stage != LabStage::Live || lab.shared.is_resetting() {
            return Vec::new();
        }

        let mut facts = Vec::new();
        for model in lab.iter() {
            let has_stopped_standby = model.nodes.iter().any(|node| node.is_standby() && !node.is_running());
            self.had_lagging_standby |= has_stopped_standby || !lab.shared.links.is_healthy();
            facts.extend(new_primary(model));
            facts.push(commits(model));
            facts.extend(self.finished_burst(model));
            facts.extend(self.rows(lab, model));
            facts.extend(lags(model));
            facts.extend(streaming(model));
        }
        facts.extend(copies(lab.first_group()));

        let now = lab.shared.now;
        let earlier = std::mem::take(&mut self.states);
        let mut with_time = |fact: Fact| {
            let since = match earlier.get(&fact.subject) {
                Some((state, since)) if *state == fact.state => *since,
                _ => now,
            };
            self.states.insert(fact.subject.clone(), (fact.state.clone(), since));
            (fact, since)
        };
        facts.into_iter().map(&mut with_time).collect()
    }

    fn finished_burst(&self, model: LabModel) -> Option<Fact> {
        let pending = of_group("pending", model);
        let is_finished = self.bursts > 0 && !has_steady_writes(model) && number(&pending, model)? == 0.0;
        is_finished.then(|| Fact {
            state: self.bursts.to_string(),
            role: Role::Milestone,
            conditions: vec![format!("{pending} = 0")],
            heading: "The writes have returned".to_owned(),
            panel: Some("writes"),
            subject: pending,
        })
    }

    fn rows(&self, lab: &Lab, model: LabModel) -> Vec<Fact> {
        let Some(watch) = &lab.shared.watch else {
            return Vec::new();
        };

        let mut facts = Vec::new();
        for node in &model.nodes {
            let Some(rows) = watch.live_text(node) else { continue };
            let is_elected = has_elected_primary(lab) && model.primary.as_ref() == Some(&node.name);
            let name = if is_elected {
                NodeName::PRIMARY_ALIAS
            } else {
                node.name.as_str()
            };
            let is_repeatable = !self.has_volatile_sql && (is_elected || !has_elected_primary(lab));
            let is_plain =
                rows.len() <= MAX_ROWS_CHARS && rows.trim_matches(['\'', '"', ' ']) == rows && !rows.is_empty();
            let condition = format!("watched({name}) = {rows}");
            facts.push(Fact {
                subject: format!("watched({name})"),
                role: Role::State,
                conditions: Vec::from_iter((is_repeatable && is_plain).then_some(condition)),
                heading: format!("The rows on {}", if is_elected { "the new primary" } else { name }),
                panel: Some("rows"),
                state: rows,
            });
        }
        facts
    }

    /// The checks of what the last `verify` has found.
    pub(super) fn checks_of_verification(&self, lab: &Lab) -> Vec<DraftStep> {
        let mut checks = Vec::new();
        for model in lab.iter() {
            let Some(found) = &model.verification else { continue };
            if found.evaluated {
                checks.extend(self.check_of_loss(model, found.lost > 0));
            }
            let verdict = of_group("verdict", model);
            checks.push(DraftStep::Expect(match &found.verdict {
                // What could not be known then may be known in another run.
                Verdict::Unknown(_) => format!("{verdict} != broken"),
                known @ (Verdict::Sound | Verdict::Broken(_)) => format!("{verdict} = {}", known.word()),
            }));
            checks.extend(check_of_lost_transactions(model));
        }
        checks
    }

    /// The same for a `verify` that the user hasn't run, as far as the lab knows its result.
    pub(super) fn predict_verification(&self, lab: &Lab) -> Vec<DraftStep> {
        let mut checks = Vec::new();
        for model in lab.iter() {
            let is_readable = model.primary_node().is_some_and(Node::is_responding);
            let losses: Vec<ChangeLoss> = model
                .primary_changes
                .iter()
                .map(|change| model.loss_of(change))
                .collect();
            let has_lost = losses
                .iter()
                .any(|loss| matches!(loss, Loss::Lost(work) if work.writes.is_loss()));
            let is_known = has_lost || losses.iter().all(Loss::is_nothing);
            if is_readable && is_known {
                checks.extend(self.check_of_loss(model, has_lost));
            }
            let is_broken = model
                .verification
                .as_ref()
                .is_some_and(|found| matches!(found.verdict, Verdict::Broken(_)));
            if !is_broken {
                checks.push(DraftStep::Expect(format!("{} != broken", of_group("verdict", model))));
            }
            checks.extend(check_of_lost_transactions(model));
        }
        checks
    }

    fn check_of_loss(&self, model: LabModel, has_lost: bool) -> Option<DraftStep> {
        let lost = of_group("lost", model);
        match (has_lost, self.had_lagging_standby) {
            (false, _) => Some(DraftStep::Expect(format!("{lost} = 0"))),
            (true, true) => Some(DraftStep::Expect(format!("{lost} > 0"))),
            (true, false) => None,
        }
    }
}

/// The user's own transactions are counted in the background.
fn check_of_lost_transactions(model: LabModel) -> Option<DraftStep> {
    let quantity = of_group("lost_transactions", model);
    let count = number(&quantity, model)?;
    (count > 0.0).then(|| super::wait_step(format!("{quantity} = {count}"), 0))
}

/// A heading for the last `verify`.
pub(super) fn describe_verification(lab: &Lab) -> Option<String> {
    let all: Vec<_> = lab
        .iter()
        .filter_map(|model| model.group.verification.as_ref())
        .collect();
    if all.iter().any(|found| found.lost > 0) {
        Some("Acknowledged writes are lost".to_owned())
    } else if lab.iter().any(|model| check_of_lost_transactions(model).is_some()) {
        Some("Committed transactions are lost".to_owned())
    } else {
        let is_known = all.iter().all(|found| found.evaluated && found.are_changes_lossless);
        is_known.then(|| "No acknowledged write is lost".to_owned())
    }
}

/// Whether the only group's primary comes from a failover.
pub(super) fn has_elected_primary(lab: &Lab) -> bool {
    let last = lab.first_group().group.primary_changes.last();
    lab.group_count() == 1 && last.is_some_and(|change| change.kind == ChangeKind::Failover)
}

fn new_primary(model: LabModel) -> Option<Fact> {
    let change = model.last_promotion()?;
    let handover = of_group("handover", model);
    let status = word(&handover, model)?;
    if model.primary.as_ref() != Some(&change.new) || !["done", "none"].contains(&status.as_str()) {
        return None;
    }

    // An earlier handover is done too, so the primary must change first. Its own name may differ in another run.
    let mut conditions = Vec::new();
    let is_first = model
        .primary_changes
        .iter()
        .filter(|change| change.is_promotion())
        .count()
        == 1;
    let is_automatic = model.patroni.is_some() || model.detector.auto.is_some();
    if status == "none" || (is_automatic && !is_first) {
        conditions.push(format!("{} != {}", of_group("primary", model), change.old.as_ref()?));
    }
    if status == "done" {
        conditions.push(format!("{handover} = done"));
    }
    Some(Fact {
        subject: handover,
        state: change.at.0.to_string(),
        role: Role::Milestone,
        conditions,
        heading: "There is a new primary".to_owned(),
        panel: Some("timeline"),
    })
}

fn commits(model: LabModel) -> Fact {
    let longest_wait = of_group("longest_wait", model);
    // A client that is cut off is blocked too, but no server sees its commit waiting.
    let wait_ms = number(&longest_wait, model);
    if model.has_blocked_commits() && wait_ms.is_some_and(|ms| ms >= MIN_BLOCKED_MS) {
        return Fact {
            state: "blocked".to_owned(),
            role: Role::Blocked,
            conditions: Vec::new(),
            heading: "Commits are blocked".to_owned(),
            panel: Some("waiting"),
            subject: longest_wait,
        };
    }

    // The wait is unknown if the blocked primary has been killed.
    let is_known = wait_ms.is_some();
    Fact {
        state: "free".to_owned(),
        role: Role::State,
        conditions: Vec::from_iter(is_known.then(|| format!("{longest_wait} < 1s"))),
        heading: "No commit is blocked any more".to_owned(),
        panel: None,
        subject: longest_wait,
    }
}

fn lags(model: LabModel) -> Vec<Fact> {
    let mut facts = Vec::new();
    if model.has_blocked_commits() || !model.primary_node().is_some_and(Node::is_responding) {
        return facts;
    }

    for node in model
        .nodes
        .iter()
        .filter(|node| node.is_standby() && node.is_responding())
    {
        let name = &node.name;
        let age = format!("replay_age({name})");
        let Some(ms) = number(&age, model) else { continue };
        // A delayed standby's lag stops growing, so it is rounded down.
        let (state, role, condition, heading) = if ms >= 1_000.0 {
            let seconds = shown_seconds(ms as u64);
            (
                "behind",
                Role::Milestone,
                format!("{age} >= {seconds}s"),
                format!("{name} is falling behind"),
            )
        } else {
            (
                "current",
                Role::State,
                format!("{age} < 1s"),
                format!("{name} has caught up"),
            )
        };
        facts.push(Fact {
            subject: age,
            state: state.to_owned(),
            role,
            conditions: vec![condition],
            heading,
            panel: None,
        });
    }
    facts
}

fn streaming(model: LabModel) -> Option<Fact> {
    let quantity = of_group("streaming", model);
    let count = number(&quantity, model)? as u64;
    let standbys = model.nodes.iter().filter(|node| node.is_standby() && node.is_running());
    let is_complete = count > 0 && count == standbys.count() as u64;
    Some(Fact {
        state: count.to_string(),
        role: if is_complete { Role::Milestone } else { Role::State },
        conditions: vec![format!("{quantity} = {count}")],
        heading: format!("{} streaming", count_with_noun(count, "standby")),
        panel: None,
        subject: quantity,
    })
}

fn copies(model: LabModel) -> Option<Fact> {
    let found = word("copies", model).filter(|found| found != "unknown")?;
    Some(Fact {
        subject: "copies".to_owned(),
        role: Role::Milestone,
        conditions: vec![format!("copies = {found}")],
        heading: format!("The copies have {found}"),
        panel: None,
        state: found,
    })
}

fn has_steady_writes(model: LabModel) -> bool {
    model.writer.plan.clients > 0 && !model.writer.plan.paused
}

/// For how long a draft shows what the user has watched for this long, rounded down.
pub(super) fn shown_seconds(ms: u64) -> u64 {
    (ms / 1_000).clamp(1, MAX_SHOWN_S)
}

/// The quantity with its group, if the lab has several.
fn of_group(quantity: &str, model: LabModel) -> String {
    match &model.group_name {
        Some(group) => format!("{quantity}({group})"),
        None => quantity.to_owned(),
    }
}

fn number(metric: &str, model: LabModel) -> Option<f64> {
    match metric.parse::<Metric>().ok()?.current_value(model.state()) {
        QuantityValue::Number(number) => Some(number),
        _ => None,
    }
}

fn word(metric: &str, model: LabModel) -> Option<String> {
    match metric.parse::<Metric>().ok()?.current_value(model.state()) {
        QuantityValue::Text(word) => Some(word),
        _ => None,
    }
}

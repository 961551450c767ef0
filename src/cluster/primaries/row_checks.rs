//! The comparisons that the lab makes by itself, so that the user's tables count as much as its own.
//!
//! Only PostgreSQL 18 counts conflicts, and no version reports that two copies have diverged. So the lab compares a pair
//! of primaries whenever somebody other than its clients may have written, a subscription has counted a conflict or
//! an error, or a fault is over. That is no operation: it blocks no command, and one that changes the rows makes its result void.
//!
//! A pair is *suspect* after a conflict, or after a time in which changes couldn't pass. The state line isn't
//! green until a suspect pair has been compared. A row may still be on its way from a third primary, so a difference has
//! to be found twice.
//!
//! # Example
//!
//! `cut a b` makes the pair suspect, and the user updates one row on each side. After `heal`, two comparisons
//! find that the row differs. It becomes a `Difference`, as if the user had run `diff`.

use std::collections::BTreeSet;

use replab_data::nodes::topology::GroupName;
use replab_data::primaries::shared_rows::{CheckProgress, DiffResult, ReplicationPair};
use replab_data::tone::Tone;
use replab_data::{NodeName, Stamp};
use serde::{Deserialize, Serialize};

use crate::command::Command;
use crate::effect::Effect;
use crate::journal::EntryKind;
use crate::primaries::subscriptions::SubscriptionStatus;
use crate::{LabStage, Op, Shared};

/// The least time between two comparisons of a pair that isn't suspect.
const PAUSE_MS: u64 = 1_000;
/// The pause is also at least this multiple of the time that the last one took.
const PAUSE_FACTOR: u64 = 4;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CheckResult {
    Identical,
    Different { rows: u64, tables: BTreeSet<String> },
    Failed(String),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct RowCheck {
    /// In the order of their names.
    pub sides: [GroupName; 2],
    /// That of the last comparison that wasn't void.
    pub(crate) result: Option<CheckResult>,
    pub is_suspect: bool,
    pub unreplicated: Vec<(NodeName, String)>,
    /// Whether each has taken writes without sending them to the other. Then the clients' rows are compared too.
    has_parted: bool,
    /// Whether any comparison has started. A replay only has those that were recorded.
    pub(crate) has_started: bool,
    is_running: bool,
    /// Whether a command or a fault has got in the way of the running one.
    is_void: bool,
    /// Whether the last one has found a difference for the first time.
    is_unconfirmed: bool,
    /// Whether the rows may have changed since the last one began.
    is_due: bool,
    started_at: Stamp,
    not_before: Stamp,
    /// The conflicts and errors that the two subscriptions have counted.
    conflicts: u64,
}

impl RowCheck {
    fn new(sides: [GroupName; 2], has_parted: bool) -> Self {
        Self {
            sides,
            has_parted,
            result: None,
            is_suspect: has_parted,
            unreplicated: Vec::new(),
            has_started: false,
            is_running: false,
            is_void: false,
            is_unconfirmed: false,
            is_due: true,
            started_at: Stamp(0),
            not_before: Stamp(0),
            conflicts: 0,
        }
    }

    pub(crate) fn is_between(&self, groups: [&GroupName; 2]) -> bool {
        groups.iter().all(|group| self.sides.contains(group))
    }
}

impl Shared {
    /// Notes what may have changed the rows, and starts a comparison if one is due. Only one runs at a time.
    pub fn check_rows(&mut self) -> Option<Effect> {
        // An examined program is timed, and a task hides what is wrong.
        let is_wanted = !self.topology.test_database && !self.disclosure().hides_faults;
        if self.stage != LabStage::Live || self.is_resetting() || !is_wanted {
            return None;
        }

        let mut checks = self.take_checks_of_present_pairs();
        for check in &mut checks {
            self.note_changes(check);
        }

        let is_free = checks.iter().all(|check| !check.is_running);
        let due = checks
            .iter_mut()
            .filter(|check| is_free && check.is_due && self.now >= check.not_before && self.can_compare(check))
            .min_by_key(|check| check.started_at);
        let effect = due.and_then(|check| self.start_check(check));
        self.row_checks = checks;
        effect
    }

    fn take_checks_of_present_pairs(&mut self) -> Vec<RowCheck> {
        let mut checks = std::mem::take(&mut self.row_checks);
        checks.retain(|check| check.sides.iter().all(|side| self.group_names.contains(side)));
        for plan in self.subscriptions.iter().filter(|plan| plan.from < plan.to) {
            let sides = [&plan.from, &plan.to];
            if self.exchange_writes(sides) && !checks.iter().any(|check| check.is_between(sides)) {
                let has_parted = !self.topology.subscriptions.contains(plan);
                checks.push(RowCheck::new(sides.map(Clone::clone), has_parted));
            }
        }
        checks
    }

    fn subscriptions_of<'a>(&'a self, check: &'a RowCheck) -> impl Iterator<Item = &'a SubscriptionStatus> {
        let statuses = self.subscription_status.iter();
        statuses.filter(|status| check.is_between([&status.from, &status.to]))
    }

    fn note_changes(&self, check: &mut RowCheck) {
        let counts = self.subscriptions_of(check);
        let conflicts = counts.map(|status| status.errors + status.conflicts.unwrap_or(0)).sum();
        let has_conflict = conflicts > check.conflicts;
        check.conflicts = conflicts;

        let others = &self.other_writers;
        let may_have_written = others.has_open_shell || others.last_active_at >= Some(check.started_at);
        let is_held_up = !self.do_changes_pass(check.sides.each_ref());
        let is_suspect = has_conflict || is_held_up;

        check.has_parted |= !self.exchange_writes(check.sides.each_ref());
        check.is_suspect |= is_suspect && check.has_started;
        check.is_due |= may_have_written || is_suspect;
        check.is_void |= has_conflict || !self.can_compare(check);
    }

    fn can_compare(&self, check: &RowCheck) -> bool {
        let changes_rows = |op: &Op| {
            let facts = op.command.as_ref().map(Command::facts);
            facts.is_some_and(|facts| facts.uses_subscriptions && !facts.read_only)
        };
        self.do_changes_pass(check.sides.each_ref()) && !self.ops.values().any(changes_rows)
    }

    fn do_changes_pass(&self, sides: [&GroupName; 2]) -> bool {
        self.exchange_writes(sides) && self.are_up_to_date(sides)
    }

    fn start_check(&self, check: &mut RowCheck) -> Option<Effect> {
        let [a, b] = &check.sides;
        let pair = self.replication_pair(a, b).ok()?;
        check.is_running = true;
        check.is_void = false;
        check.is_due = false;
        check.started_at = self.now;
        Some(Effect::CheckRows {
            sides: check.sides.clone(),
            pair,
            // A lesson may join two groups without their earlier rows on purpose.
            includes_clients_rows: check.has_parted && !self.lesson.is_playing,
        })
    }

    /// The primaries of two groups, and the subscriptions between them; or the direction that has none.
    pub fn replication_pair<'a>(
        &self,
        a: &'a GroupName,
        b: &'a GroupName,
    ) -> Result<ReplicationPair, [&'a GroupName; 2]> {
        let find = |from: &'a GroupName, to: &'a GroupName| {
            let mut statuses = self.subscription_status.iter();
            statuses
                .find(|status| status.from == *from && status.to == *to)
                .ok_or([from, to])
        };
        let a_to_b = find(a, b)?;
        let b_to_a = find(b, a)?;
        Ok(ReplicationPair {
            nodes: [a_to_b.publisher.clone(), a_to_b.subscriber.clone()],
            subscriptions: [b_to_a.name(), a_to_b.name()],
        })
    }

    pub fn on_check_progress(&mut self, sides: &[GroupName; 2], progress: CheckProgress) {
        let now = self.now;
        let Some(check) = self.row_checks.iter_mut().find(|check| check.sides == *sides) else {
            return;
        };
        let CheckProgress::Finished { result, unreplicated } = progress else {
            check.has_started = true;
            return;
        };
        // A reset has replaced the cluster that it was about.
        if !std::mem::take(&mut check.is_running) {
            return;
        }

        let pause_ms = now.ms_since(check.started_at) * PAUSE_FACTOR;
        check.not_before = now.plus_ms(pause_ms.max(PAUSE_MS));
        if check.is_void {
            check.is_due = true;
            return;
        }

        check.unreplicated = unreplicated;
        match result {
            Ok(diff) if diff.is_conclusive() => self.record_check(sides, &diff),
            Ok(_) => {
                check.is_suspect = true;
                check.is_due = true;
            }
            Err(why) => {
                check.result = Some(CheckResult::Failed(why));
                check.is_due = true;
            }
        }
    }

    fn record_check(&mut self, sides: &[GroupName; 2], diff: &DiffResult) {
        let now = self.now;
        let Some(check) = self.row_checks.iter_mut().find(|check| check.sides == *sides) else {
            return;
        };

        let was_different = matches!(check.result, Some(CheckResult::Different { .. }));
        let was_unconfirmed = std::mem::take(&mut check.is_unconfirmed);
        if diff.has_diverged() && !was_different && !was_unconfirmed {
            check.is_unconfirmed = true;
            check.is_suspect = true;
            check.is_due = true;
            check.not_before = now.plus_ms(PAUSE_MS / 2);
            return;
        }

        let (tables, _) = diff.differing_and_clean_tables();
        check.is_suspect = false;
        check.has_parted &= diff.has_diverged();
        check.result = Some(if diff.has_diverged() {
            CheckResult::Different {
                rows: diff.differing,
                tables: tables.clone(),
            }
        } else {
            CheckResult::Identical
        });

        // A lesson decides when its differences are listed.
        if self.lesson.is_playing {
            return;
        }
        let known = self
            .differences
            .iter()
            .filter(|known| known.is_between(sides.each_ref()));
        let known_tables: BTreeSet<&String> = known.clone().flat_map(|known| &known.tables).collect();
        let is_news = tables.iter().any(|table| !known_tables.contains(table));
        let known_rows: u64 = known.map(|known| known.result.differing).sum();
        if is_news || diff.differing < known_rows || !diff.has_diverged() {
            self.record_differences(sides, diff);
        }
        if is_news {
            let text = format!("{}. `why` shows the repair", diff.describe(sides.each_ref()));
            self.log(EntryKind::Subscription, Tone::Bad, text);
        }
    }

    /// Call this after a command has compared or repaired two groups, whose result is more recent than the check's.
    pub(crate) fn outdate_row_check(&mut self, sides: [&GroupName; 2], clean: &BTreeSet<String>) {
        let now = self.now;
        for check in self.row_checks.iter_mut().filter(|check| check.is_between(sides)) {
            if let Some(CheckResult::Different { tables, .. }) = &check.result
                && tables.is_subset(clean)
            {
                check.result = None;
            }
            check.is_due = true;
            check.not_before = now;
        }
    }
}

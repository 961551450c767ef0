//! Checks a repaired cluster. A difference or a loss passes only if the lab has announced it.

use replab_cluster::journal::{EntryKind, JournalEntry};
use replab_cluster::symptom::Symptom;
use replab_cluster::work::durability_guarantee::RULE_CHANGED;
use replab_cluster::work::verdict::Verdict;
use replab_data::work::write_ids::{WriteIds, count_ids, ids_difference, ids_intersection, ids_union};
use replab_lab::LabModel;

use super::{Walk, archive_directory};
use crate::after_check::{AFTER_CHECK_TIMEOUT, Difference, Expected, Rule};
use crate::support::phrases;

pub const SELECT_WRITES: &str = "SELECT client, seq FROM replab.writes ORDER BY 1, 2";

impl Walk {
    pub(super) async fn run_after_check(&mut self) {
        let mut expected = Expected {
            archive: archive_directory(&self.harness),
            ..Expected::default()
        };
        let mut announced = Vec::new();
        for group in self.lab().iter() {
            let standbys = self.requested_standbys(group.number);
            expected
                .servers
                .extend(group.members().map(|node| (node.name.to_string(), standbys)));
            if has_announced_other_rule(group, standbys) {
                announced.extend(group.primary.as_ref().map(ToString::to_string));
            }
        }

        // A rule that was set by hand belongs to one server, so the walk can't know what the last primary should have.
        let is_set_by_hand = self
            .history
            .commands
            .iter()
            .any(|command| command.contains("ALTER SYSTEM"));
        let passes = |found: &Difference| {
            found.rule == Rule::CommitsWait && (is_set_by_hand || announced.contains(&found.server))
        };
        let all_pass = |found: &[Difference]| found.iter().all(passes);
        let found = self
            .baseline
            .check(&mut self.harness, &expected, AFTER_CHECK_TIMEOUT, all_pass)
            .await;
        if let Some(Difference { rule, server, found }) = found.iter().find(|found| !passes(found)) {
            self.fail(&format!("after-check: {rule:?} doesn't hold on {server}: {found}"));
        }
    }

    /// A plain restore must have the primary's rows. It gets a new backup only if the lab has none that it can use.
    pub(super) async fn check_restore(&mut self) {
        if archive_directory(&self.harness).is_none() {
            return;
        }
        self.harness.quiesce_writer().await;
        if self
            .harness
            .model()
            .restorable()
            .is_none_or(|range| range.backup.is_none())
        {
            println!("the restore needs a new backup");
            self.harness.command("backup").await;
        }
        self.harness.command("archive switch").await;
        self.harness.command("restore last").await;

        let primary = self.harness.model().primary.clone().unwrap().to_string();
        if self.writes_on("last").await != self.writes_on(&primary).await {
            self.fail("the restored copy doesn't have the primary's rows");
        }
    }

    /// How many standbys the last successful `sync` of a group has asked for.
    fn requested_standbys(&self, group: usize) -> u32 {
        let mut requests = self.requested_rules.iter();
        let last = requests.rfind(|(id, (number, _))| *number == group && self.succeeded.contains(id));
        last.map_or(0, |(_, (_, standbys))| *standbys)
    }

    /// Counts the lost writes with SQL, and compares that with `verify` and with what the lab has announced.
    pub(super) async fn check_losses(&mut self) {
        self.harness.command("verify").await;
        self.compare_losses_with_sql().await;
        for number in 0..self.lab().group_count() {
            let group = self.lab().group_at(number);
            let verification = group.verification.clone().unwrap();
            let acknowledged = ids_union(&group.ledger.acked, &group.ledger.warned);
            let primary = group.primary.as_ref().unwrap().to_string();
            let lost = ids_difference(&acknowledged, &self.writes_on(&primary).await);

            if verification.verdict != Verdict::Sound || verification.lost != count_ids(&lost) {
                self.fail(&format!(
                    "wrong verdict: {} writes are lost, and verify says: {}",
                    count_ids(&lost),
                    verification.headline()
                ));
            }

            let synchronous = ids_intersection(&lost, &self.guaranteed);
            let silent = count_ids(&ids_difference(
                &synchronous,
                &announced_losses(self.lab().group_at(number)),
            ));
            if silent > 0 {
                self.fail(&format!("silent loss of {silent} synchronous writes"));
            }
        }
    }

    pub(super) async fn writes_on(&mut self, server: &str) -> WriteIds {
        parse_writes(&self.harness.psql(server, SELECT_WRITES).await)
    }
}

/// Reads the result of [`SELECT_WRITES`].
pub fn parse_writes(rows: &str) -> WriteIds {
    let mut ids = WriteIds::new();
    for (client, sequence) in rows.lines().filter_map(|row| row.split_once('|')) {
        let sequence = sequence.parse().unwrap();
        ids.entry(client.parse().unwrap())
            .or_default()
            .insert(sequence, sequence);
    }
    ids
}

/// A weaker rule needs a warning that is still shown. For a stronger one, it is enough that a promotion has named it, or
/// that it was set on this server before a split brain.
fn has_announced_other_rule(group: LabModel, requested: u32) -> bool {
    let rule = group.write_target_rule().unwrap();
    if rule.required_confirmations() < requested {
        let symptoms = [Symptom::NotSynchronous, Symptom::RuleWeakened];
        return group
            .findings()
            .iter()
            .any(|finding| symptoms.contains(&finding.symptom));
    }

    let brings_own_rule = |entry: &JournalEntry| match &entry.kind {
        EntryKind::CommandDone(command) if command.promoted_standby().is_some() => {
            entry.text.contains(&rule.to_setting_value())
        }
        kind => matches!(kind, EntryKind::SecondPrimary(_)),
    };
    rule.required_confirmations() > requested && group.shared.journal.entries().any(brings_own_rule)
}

/// The writes whose guarantee has ended for a reason that the journal gave in a warning about lost writes.
fn announced_losses(group: LabModel) -> WriteIds {
    let mut announced = WriteIds::new();
    for (why, writes) in &group.ledger.voided {
        // After a rule change, the warning names the standby instead.
        let names_reason = |entry: &JournalEntry| entry.text.contains(why) || why == RULE_CHANGED;
        let mut entries = group.shared.journal.entries();
        if entries.any(|entry| entry.text.contains(phrases::WRITES_MAY_BE_LOST) && names_reason(entry)) {
            announced = ids_union(&announced, writes);
        }
    }
    announced
}

//! Compares the lab's rows across all primaries at the end of a walk.

use replab_cluster::primaries::row_gaps::UndeliveredRows;
use replab_cluster::symptom::Symptom;
use replab_data::NodeName;
use replab_data::work::write_ids::{count_ids, ids_difference};

use super::Walk;
use super::repair::Goal;

impl Walk {
    fn primaries(&self) -> Vec<NodeName> {
        self.lab().shared.primaries.values().cloned().collect()
    }

    /// Pauses the clients, and counts with SQL what each primary has that another doesn't get.
    pub async fn differences(&mut self) -> Vec<UndeliveredRows> {
        for group in self.lab().shared.group_names.clone() {
            self.harness.command(&format!("pause by {group}")).await;
        }
        for primary in self.primaries() {
            self.harness.sync_ledger().await;
            let end = self.harness.psql(primary.as_str(), "SELECT pg_current_wal_lsn()").await;
            let is_confirmed = format!("SELECT bool_and(confirmed_flush_lsn >= '{end}') FROM pg_replication_slots");
            self.harness.until_psql(primary.as_str(), &is_confirmed, "t").await;
        }

        let mut copies = Vec::new();
        for primary in self.primaries() {
            copies.push((self.writes_on(primary.as_str()).await, primary));
        }
        let mut differences = Vec::new();
        for (rows, name) in &copies {
            differences.extend(copies.iter().map(|(others_rows, other)| UndeliveredRows {
                present_on: name.clone(),
                missing_on: other.clone(),
                rows: count_ids(&ids_difference(rows, others_rows)),
            }));
        }
        differences.retain(|difference| difference.rows > 0);
        differences
    }

    fn has_warning_about_rows(&self) -> bool {
        let mut findings = self.lab().iter().flat_map(|model| model.findings());
        findings.any(|finding| [Symptom::RowsMayDiffer, Symptom::RowsMissing].contains(&finding.symptom))
    }

    /// `skip` says itself what it leaves out.
    pub(super) async fn check_differences_are_announced(&mut self) {
        let differences = self.differences().await;
        let has_skipped = self.history.commands.iter().any(|command| command.starts_with("skip "));
        if !differences.is_empty() && !self.has_warning_about_rows() && !has_skipped {
            self.fail(&format!("unannounced difference: {differences:?}"));
        }
    }

    /// Compares the last `verify` with SQL, and then follows the advice until the copies are equal.
    pub(super) async fn check_copies(&mut self) {
        if self.lab().group_count() == 1 {
            return;
        }

        let differences = self.differences().await;
        println!("differences: {differences:?}");
        let readings = self.lab().groups.iter().filter_map(|group| group.verification.as_ref());
        for claim in readings.flat_map(|reading| &reading.undelivered) {
            // `verify` leaves out a third group's rows.
            let confirms = |found: &UndeliveredRows| {
                (&found.present_on, &found.missing_on) == (&claim.present_on, &claim.missing_on)
                    && found.rows >= claim.rows
            };
            if !differences.iter().any(confirms) {
                self.fail(&format!("false statement: {claim:?}"));
            }
        }

        self.follow_advice(Goal::EqualCopies).await;
        let left = self.differences().await;
        if !left.is_empty() || self.has_warning_about_rows() {
            self.fail(&format!("the advice has left a warning or a difference: {left:?}"));
        }
    }
}

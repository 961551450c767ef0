//! Turns a request into what `drive` needs: the backup, and the target in PostgreSQL's terms.

use replab_data::Stamp;
use replab_data::durations::format_lab_time;
use replab_data::nodes::standby_settings::AT_LEAST;
use replab_data::restore::RestorePlan;
use replab_data::restore::target::{RestoreRequest, Target};
use replab_data::text::joined;

use crate::Model;
use crate::restore::Backup;

impl Model<'_> {
    /// The plan for a request that is made now. The error says why it can't succeed.
    pub fn plan_restore(self, request: &RestoreRequest) -> Result<RestorePlan, String> {
        let log = &self.recovery;
        let now = self.shared.now;
        let at = self.time_of_target(&request.target, now);
        let is_timestamp = matches!(request.target, Target::Timestamp(_));
        let zone = if is_timestamp {
            ". A timestamp without an offset is in GMT"
        } else {
            ""
        };

        if let Some(at) = at.filter(|at| *at > now) {
            return Err(format!(
                "the target {} is in the future: it is {} now{zone}",
                at.format_elapsed(),
                now.format_elapsed()
            ));
        }

        if log.available_backups().next().is_none() {
            return Err("there is no base backup, and WAL alone can't be restored; `backup` takes one".to_owned());
        }

        let mut backups: Vec<&Backup> = match &request.backup {
            Some(name) => vec![log.backup(name).ok_or_else(|| {
                format!(
                    "there is no backup {name}; the backups are {}",
                    joined(log.available_backups().map(|b| &b.name), ", ")
                )
            })?],
            None => log.available_backups().collect(),
        };

        let is_usable = |backup: &Backup| self.is_before_target(backup, &request.target, at);
        if !is_usable(backups[0]) {
            let older = log.available_backups().rfind(|backup| is_usable(backup));
            return Err(describe_newer_backup(backups[0], older) + zone);
        }

        backups.retain(|backup| is_usable(backup));
        let in_history = self.backups_in(&self.history_to_restore(request.timeline));
        let is_in_history = |backup: &&Backup| in_history.iter().any(|(name, _)| *name == backup.name.as_str());
        if backups.iter().any(is_in_history) {
            backups.retain(is_in_history);
        }

        // Only the oldest backup surely precedes a restore point that the lab didn't create.
        if matches!(&request.target, Target::Point(name) if log.point(name.as_str()).is_none()) {
            backups.truncate(1);
        }

        let is_relative = matches!(request.target, Target::Ago(_) | Target::LabTime(_));
        if is_relative && at.is_none() && backups[0].source.is_none() {
            return Err(
                "the lab doesn't know the servers' time until its first `backup`; write the target as a timestamp"
                    .to_owned(),
            );
        }

        let target = match at {
            Some(at) if is_relative => Target::Timestamp(log.to_server_time(at)),
            _ => request.target.clone(),
        };
        Ok(RestorePlan {
            request: RestoreRequest {
                target,
                ..request.clone()
            },
            backups: backups
                .iter()
                .map(|backup| (backup.name.clone(), backup.contents.end))
                .collect(),
            limits: self.raised_limits(),
        })
    }

    /// The lab's time of a target that was asked for at `asked`, if it is a time. A dry run, which never reads a clock,
    /// knows none.
    pub(crate) fn time_of_target(self, target: &Target, asked: Stamp) -> Option<Stamp> {
        self.recovery.epoch_us?;
        match target {
            Target::Ago(us) => Some(Stamp(asked.0.saturating_sub(*us))),
            Target::LabTime(at) => Some(*at),
            Target::Timestamp(us) => self.recovery.to_lab_time(*us),
            Target::Latest | Target::Lsn(_) | Target::Point(_) | Target::BeforeXid(_) | Target::BeforeDrop => None,
        }
    }

    /// Whether a backup ends before the target, whose time is `at`. It is false only if the backup is known to be too
    /// new. PostgreSQL doesn't notice that of a time target, if nothing was committed during the backup.
    fn is_before_target(self, backup: &Backup, target: &Target, at: Option<Stamp>) -> bool {
        match target {
            Target::Latest | Target::BeforeDrop => true,
            Target::Ago(_) | Target::LabTime(_) | Target::Timestamp(_) => at.is_none_or(|at| backup.finished <= at),
            Target::Lsn(lsn) => backup.contents.end <= *lsn,
            Target::Point(name) => self
                .recovery
                .point(name.as_str())
                .is_none_or(|point| backup.contents.end <= point.lsn),
            Target::BeforeXid(xid) => backup.contents.xmin <= u64::from(*xid),
        }
    }

    /// The highest value of each setting of `AT_LEAST` that was changed on a server. With a lower value, recovery would
    /// pause where the WAL has the change (manual, "Hot Standby").
    fn raised_limits(self) -> Vec<(&'static str, u64)> {
        let limits_of_nodes: Vec<[u64; 5]> = self
            .nodes
            .iter()
            .filter_map(|node| node.sample.as_ref()?.limits)
            .collect();

        let mut raised = Vec::new();
        for (index, name) in AT_LEAST.into_iter().enumerate() {
            let mut values = limits_of_nodes.iter().map(|limits| limits[index]);
            let Some(highest) = values.clone().max() else { continue };
            let differs = values.any(|value| value < highest);
            if differs || self.nodes.iter().any(|node| node.changed_settings.contains_key(name)) {
                raised.push((name, highest));
            }
        }
        raised
    }
}

fn describe_newer_backup(backup: &Backup, older: Option<&Backup>) -> String {
    let next = older.map_or("There is no older backup".to_owned(), |older| {
        format!("Use `from {}`", older.name)
    });
    format!(
        "the backup {} is newer than the target: it ends at {} ({}), and recovery only goes forward. {next}",
        backup.name,
        format_lab_time(backup.finished),
        backup.contents.end
    )
}

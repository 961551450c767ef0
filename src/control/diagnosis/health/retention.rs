//! Is something piling up: WAL behind a slot, or dead rows behind a replica's `xmin`?

use replab_cluster::Node;
use replab_cluster::command::{ArchiveCommand, Command, LabCommand, ShellLine};
use replab_cluster::primaries::subscriptions::SubscriptionStatus;
use replab_cluster::symptom::Symptom;
use replab_data::NodeName;
use replab_data::action::Sql;
use replab_data::log::cause_name::CauseName;
use replab_data::nodes::inspection::XminHolder;
use replab_data::nodes::sample::SlotRow;
use replab_data::terms::WalStatus;
use replab_data::text::format_bytes;

use crate::Diagnoser;
use crate::diagnosis::analysis::{Analysis, explained, rejoin};
use crate::diagnosis::findings::{Finding, Subject};
use crate::diagnosis::plan::Step;
use crate::diagnosis::waits::describe_blocker;

impl<'a> Diagnoser<'a> {
    pub(super) fn check_retention(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        for row in node.sample.iter().flat_map(|sample| &sample.slots) {
            let finding =
                |symptom| Finding::new(node, symptom, self.explain_slot(node, row).into()).about(Subject::Slot(row));
            let abandoned = || self.explain_abandoned_slot(node, row).and(Some(Symptom::SlotAbandoned));
            found.extend(slot_symptom(row).or_else(abandoned).map(finding));
        }

        // Only a primary runs VACUUM. A standby passes the `xmin` of its own slots on to its upstream.
        if !node.is_primary() {
            return;
        }

        let Some(inspections) = node.inspections() else { return };
        for holder in &inspections.last.xmin_holders {
            let mut earlier = inspections.previous.xmin_holders.iter();
            if earlier.any(|old| old.name() == holder.name() && old.xmin == holder.xmin) {
                let cause = self.explain_xmin(node, holder).into();
                found.push(Finding::new(node, Symptom::HoldsVacuum, cause).about(Subject::Xmin(holder)));
            }
        }
    }

    /// The standby that is set up to use a node's slot.
    fn standby_of_slot(self, node: &Node, row: &SlotRow) -> Option<&'a Node> {
        let mut standbys = self.group.nodes.iter().filter(|standby| standby.follows(&node.name));
        standbys.find(|standby| !row.logical && standby.slot_name() == Some(&row.name))
    }

    /// The planned subscription that uses a node's slot.
    fn subscription_of_slot(self, node: &Node, row: &SlotRow) -> Option<&'a SubscriptionStatus> {
        let mut planned = self.shared.subscription_status.iter();
        planned.find(|status| status.publisher == node.name && status.name() == row.name)
    }

    fn explain_slot(self, node: &Node, row: &SlotRow) -> Analysis {
        let status = row.wal_status.unwrap_or(WalStatus::Unknown);
        let mut analysis = if status == WalStatus::Lost {
            self.explain_lost_slot(node, row)
        } else if status != WalStatus::Unreserved
            && let Some(analysis) = self.explain_abandoned_slot(node, row)
        {
            analysis
        } else {
            explain_confirmed_wal(node, row).unwrap_or_else(|| self.explain_kept_wal(node, row))
        };
        if let Some(why) = &row.invalidated {
            analysis.explanation += &format!(" Its invalidation_reason is {why}.");
        }
        let unconfirmed = unconfirmed_bytes(node, row).map(format_bytes);
        analysis
            .with_evidence([format!("active = {}, wal_status = {status}", row.active)])
            .with_evidence(unconfirmed.map(|size| format!("confirmed_flush_lsn is {size} behind")))
    }

    /// Explains a slot that is named after one of the lab's nodes or subscriptions, if that no longer needs it.
    fn explain_abandoned_slot(self, server: &Node, row: &SlotRow) -> Option<Analysis> {
        // Patroni keeps a slot for each member on every node.
        if row.active || self.patroni.is_some() || self.standby_of_slot(server, row).is_some() {
            return None;
        }
        // Until there is one primary, any node may still follow any other.
        if self.primary_may_change() || self.rival_primaries().next().is_some() {
            return None;
        }

        let name: NodeName = row.name.parse().ok()?;
        let why = match self.node(&name) {
            _ if row.logical => {
                let mut planned = self.shared.subscription_status.iter();
                let status = planned.find(|status| status.name() == row.name)?;
                let publisher = &status.publisher;
                // A new primary's slot keeps the rows for a subscription that hasn't been moved there yet.
                let is_next_publisher = self.shared.primaries.get(&status.from) == Some(&server.name);
                if *publisher == server.name || is_next_publisher || row.copy.is_some() {
                    return None;
                }
                format!("is connected to {publisher} now")
            }
            None if self.removed_nodes.contains(&name) => "has been removed".to_owned(),
            Some(owner) if owner.accepts_writes() && self.primary.as_ref() == Some(&name) => {
                "is the primary now".to_owned()
            }
            Some(owner) if owner.is_responding() && self.is_seen_streaming(owner) => {
                let upstream = owner.upstream.as_ref().filter(|upstream| **upstream != server.name)?;
                format!("is streaming from {upstream} now")
            }
            _ => return None,
        };

        let drop = format!("SELECT pg_drop_replication_slot('{name}')");
        let text = format!("{name} {why}, so nothing is using its slot. The slot keeps WAL until it is dropped.");
        Some(Analysis {
            fix: vec![Step::run(
                &server.name,
                "drop the unused slot",
                format!("psql -c \"{drop}\""),
            )],
            lab_command: Some(Command::Lab(LabCommand::Sql(Sql {
                node: server.name.clone(),
                session: None,
                text: drop,
            }))),
            ..explained(CauseName::SlotInactive, text)
        })
    }

    fn explain_kept_wal(self, node: &Node, row: &SlotRow) -> Analysis {
        let standby = self.standby_of_slot(node, row).map(|standby| &standby.name);
        let consumer = standby.or(self.subscription_of_slot(node, row).map(|status| &status.subscriber));
        let (cause, why) = match consumer {
            Some(name) if row.active => (
                CauseName::SlotConsumerBehind,
                format!("{name} is using the slot, and is lagging by that amount."),
            ),
            Some(name) => (
                CauseName::SlotInactive,
                format!("{name} needs that WAL to catch up, but isn't connected."),
            ),
            None if row.active => (
                CauseName::SlotConsumerBehind,
                "Its consumer is connected, but hasn't confirmed that WAL.".to_owned(),
            ),
            None => (
                CauseName::SlotInactive,
                format!(
                    "Nothing is connected to the slot, and none of {}'s standbys is set up to use it. Dropping it \
                     frees the WAL, but its consumer can then never catch up. So find out whose it is before you run \
                     `SELECT pg_drop_replication_slot('{}')`.",
                    node.name, row.name
                ),
            ),
        };

        let has_limit = node
            .sample
            .as_ref()
            .is_some_and(|sample| sample.settings.max_slot_wal_keep_bytes.is_some());
        if row.wal_status == Some(WalStatus::Unreserved) {
            let outlook = "That is more than max_slot_wal_keep_size, so the slot will be lost at the next checkpoint.";
            explained(CauseName::SlotBeyondLimit, format!("{outlook} {why}"))
        } else if has_limit {
            explained(
                cause,
                format!("{why} The slot will be lost when it reaches max_slot_wal_keep_size."),
            )
        } else {
            explained(
                cause,
                format!("{why} Without max_slot_wal_keep_size, pg_wal will grow until the disk is full."),
            )
        }
    }

    fn explain_lost_slot(self, node: &Node, row: &SlotRow) -> Analysis {
        if let Some(SubscriptionStatus { from, to, .. }) = self.subscription_of_slot(node, row) {
            let text = format!(
                "{to} is no longer receiving {from}'s writes. `leave {to}`, then `join {from} {to}` subscribes again, \
                 but doesn't bring back the changes that {to} missed."
            );
            return explained(CauseName::SlotLost, text);
        }

        let Some(standby) = self.standby_of_slot(node, row) else {
            // A slot's name has only lower-case letters, digits and underscores.
            let drop = format!("psql -c \"SELECT pg_drop_replication_slot('{}')\"", row.name);
            let text = format!(
                "The slot can't be used any more, and none of {}'s standbys is streaming from it. Its consumer needs \
                 a new slot, and a new copy of the data.",
                node.name
            );
            return Analysis {
                fix: vec![Step::run(&node.name, "drop the invalidated slot", drop)],
                ..explained(CauseName::SlotLost, text)
            };
        };

        let name = &standby.name;
        let (command, text) = if self.has_archive() && !self.archive_has_passed(standby) {
            let command = Command::from(ArchiveCommand::Fetch(name.clone(), true));
            let text = format!(
                "{name} can't stream the WAL that it is missing. `{command}` lets it catch up from the \
                    archive."
            );
            (command, text)
        } else {
            let command = Command::from(rejoin(name));
            let text = format!(
                "The standby {name} can't use this slot any more. `{command}` gives it a new slot, and may replace its data \
                 with a new base backup."
            );
            (command, text)
        };
        Analysis {
            lab_command: Some(command),
            ..explained(CauseName::SlotLost, text)
        }
    }

    fn explain_xmin(self, node: &Node, holder: &XminHolder) -> Analysis {
        let application = holder.application.as_deref();
        let standby = application.and_then(|name| self.node_by_application_name(node, name));
        let of_standby = standby
            .and_then(Node::inspections)
            .map_or(&[][..], |known| &known.last.xmin_holders);
        let unused = of_standby.iter().find(|other| other.application.is_none());

        let mut inspect = vec![ShellLine::new(&node.name, SHOW_XMINS)];
        let (cause, why) = match (application, standby, unused) {
            (None, ..) => (
                CauseName::SlotInactive,
                "Nothing is connected to that slot, so its xmin never advances. Dropping the slot fixes that, but its \
                 consumer can then never catch up."
                    .to_owned(),
            ),
            (_, Some(standby), Some(slot)) => {
                inspect.push(ShellLine::new(&standby.name, SHOW_XMINS));
                let text = format!(
                    "With hot_standby_feedback, {} is passing on the xmin of its own slot {}, which nothing is \
                     connected to. A former primary keeps its slots. If nobody needs that slot, drop it on {0}.",
                    standby.name,
                    slot.name()
                );
                (CauseName::SlotOnStandby, text)
            }
            (Some(name), ..) => {
                inspect.extend(standby.map(|standby| ShellLine::new(&standby.name, SHOW_OLD_QUERIES)));
                let text = format!(
                    "With hot_standby_feedback, {name} reports the xmin of its oldest query, of its slots and of its \
                     own standbys. A delayed standby reports an old xmin too."
                );
                (CauseName::StandbyFeedback, text)
            }
        };

        let (column, consequence) = if holder.is_catalog_xmin {
            (
                "catalog_xmin",
                "old rows from the system catalogs, so the catalogs grow",
            )
        } else {
            ("xmin", "rows that were deleted or updated since then, so tables grow")
        };
        let text = format!("VACUUM can't remove {consequence}. {why}");
        Analysis {
            evidence: vec![format!(
                "{column} = {}, which is {} transactions old",
                holder.xmin, holder.age
            )],
            inspect,
            ..explained(cause, text)
        }
    }
}

const SHOW_XMINS: &str = r#"psql -c "SELECT slot_name, active, age(xmin), age(catalog_xmin) FROM pg_replication_slots" -c "SELECT application_name, age(backend_xmin) FROM pg_stat_replication""#;
const SHOW_OLD_QUERIES: &str = r#"psql -c "SELECT pid, xact_start, age(backend_xmin), application_name, state FROM pg_stat_activity WHERE backend_xmin IS NOT NULL""#;

fn slot_symptom(row: &SlotRow) -> Option<Symptom> {
    if row.wal_status == Some(WalStatus::Lost) {
        Some(Symptom::SlotLost)
    } else {
        row.keeps_much_wal().then_some(Symptom::SlotKeepsWal)
    }
}

/// Bytes of WAL that the consumer of a logical slot hasn't confirmed.
fn unconfirmed_bytes(node: &Node, row: &SlotRow) -> Option<u64> {
    Some(node.sample.as_ref()?.wal.bytes_ahead_of(row.confirmed?))
}

/// Explains an active logical slot whose consumer has confirmed most of the WAL that it keeps; None for any other.
fn explain_confirmed_wal(node: &Node, row: &SlotRow) -> Option<Analysis> {
    let is_mostly_confirmed = unconfirmed_bytes(node, row)? < row.kept_bytes?.unsigned_abs() / 2;
    if !row.active || !is_mostly_confirmed || row.wal_status == Some(WalStatus::Unreserved) {
        return None;
    }

    let Some(writer) = node.inspections().and_then(|known| known.last.oldest_writer.as_ref()) else {
        let text = "Its consumer has confirmed most of that WAL. The slot's restart_lsn advances only after the \
                    transactions from that time have ended, and the consumer has confirmed a later change.";
        return Some(explained(CauseName::SlotRestartBehind, text));
    };

    let text = "Its consumer has confirmed most of that WAL, but a logical slot keeps everything since the start of \
                the oldest open transaction. Ask that transaction's owner to commit it. Rolling it back frees the \
                WAL too, but discards its changes.";
    Some(explained(CauseName::SlotOpenTransaction, text).with_evidence([describe_blocker(writer)]))
}

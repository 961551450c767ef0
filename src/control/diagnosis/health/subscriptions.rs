//! Do the rows of every table that a subscription is meant to get arrive?

use replab_cluster::Node;
use replab_cluster::command::SubscriptionCommand;
use replab_cluster::primaries::subscription_status::describe_forwarding_loop;
use replab_cluster::primaries::subscriptions::{SubscriptionState as State, SubscriptionStatus};
use replab_cluster::symptom::Symptom;
use replab_data::NodeName;
use replab_data::log::cause_name::CauseName;
use replab_data::log::known_errors::steps::{Line, Shell, run, show};
use replab_data::nodes::inspection::{Inspection, SubscriptionProgress, Wait, WaitKind};
use replab_data::nodes::sample::WAL_PAGE_BYTES;
use replab_data::nodes::setup::SampledSubscription;
use replab_data::text::{format_bytes, joined};

use super::{LARGE_GAP_BYTES, RETRY_MS};
use crate::Diagnoser;
use crate::diagnosis::analysis::{Analysis, explained};
use crate::diagnosis::findings::{Cause, Finding, Subject, SubscriptionCause};

const ENABLE: Line = run(
    Shell::Own,
    "start its worker again",
    r#"psql -d {database} -c "ALTER SUBSCRIPTION {subscription} ENABLE""#,
);
/// A worker that has read no message for this long, although its publisher has more WAL, is stuck.
const SILENT_WORKER_MS: u64 = 3_000;

/// A subscription in a node's last two inspections.
#[derive(Clone, Copy)]
struct Readings<'a> {
    last: &'a SubscriptionProgress,
    previous: Option<&'a SubscriptionProgress>,
}

impl<'a> Readings<'a> {
    fn of(node: &'a Node, row: &SampledSubscription) -> Option<Self> {
        let find = |inspection: &'a Inspection| inspection.subscription(&row.name, &row.database);
        let inspections = node.inspections()?;
        Some(Self {
            last: find(inspections.last)?,
            previous: find(inspections.previous),
        })
    }

    /// Bytes of WAL that the publisher had at the previous inspection, and that the worker still hasn't received.
    fn overdue_bytes(self) -> Option<u64> {
        let end = self.previous?.publisher.as_ref()?.wal;
        Some(end.bytes_ahead_of(self.last.received?))
    }

    fn has_received_nothing(self) -> bool {
        self.previous
            .is_some_and(|previous| previous.received == self.last.received)
    }

    /// Whether the publisher has written WAL between the inspections, and the worker has followed it.
    fn keeps_up(self) -> bool {
        self.overdue_bytes() == Some(0) && !self.has_received_nothing()
    }

    fn has_copied_nothing(self) -> bool {
        let position = |reading: &SubscriptionProgress| (reading.uncopied.count, reading.copied_bytes);
        !self.last.uncopied.is_empty() && self.previous.map(position) == Some(position(self.last))
    }

    /// What a worker or its WAL sender waited for both times.
    fn lasting_wait(self) -> Option<Cause<'a>> {
        fn lasting<'a>(last: &'a [Wait], previous: &[Wait]) -> Option<&'a Wait> {
            let was_waiting = |wait: &&Wait| previous.iter().any(|old| old.pid == wait.pid && old.kind == wait.kind);
            last.iter().find(was_waiting)
        }

        let previous = self.previous?;
        if let Some(wait) = lasting(&self.last.waits, &previous.waits) {
            return Some(Cause::Wait(wait));
        }
        lasting(
            &self.last.publisher.as_ref()?.waits,
            &previous.publisher.as_ref()?.waits,
        )
        .map(Cause::PublisherWait)
    }
}

impl<'a> Diagnoser<'a> {
    pub(super) fn check_subscriptions(self, node: &'a Node, found: &mut Vec<Finding<'a>>) {
        let finding = |subject, peer, (symptom, cause)| Finding {
            node,
            symptom,
            subject,
            peer,
            cause,
        };

        for row in node.subscriptions() {
            let planned = self.planned_status(node, row);
            let publisher = planned.map(|status| &status.publisher).or(row.publisher.node.as_ref());
            let mut symptom = self.subscription_symptom(node, row, publisher);
            if let Some((_, cause)) = &mut symptom
                && let Some(analysis) = self.explain_former_primary(node, row)
            {
                *cause = analysis.into();
            }
            found.extend(symptom.map(|symptom| finding(Subject::Subscription(row), publisher, symptom)));
        }

        let planned = self.shared.subscription_status.iter();
        for status in planned.filter(|status| status.subscriber == node.name && status.state == State::Missing) {
            let dropped = Cause::Subscription(SubscriptionCause::Dropped);
            let cause = self.command_changing_subscriptions().unwrap_or(dropped);
            let subject = Subject::MissingSubscription(&status.publisher);
            found.push(finding(
                subject,
                Some(&status.publisher),
                (Symptom::NotConnected, cause),
            ));
        }
    }

    fn planned_status(self, node: &Node, row: &SampledSubscription) -> Option<&'a SubscriptionStatus> {
        let mut planned = self.shared.subscription_status.iter();
        planned.find(|status| status.subscriber == node.name && status.name() == row.name)
    }

    /// Explains a subscription that the lab couldn't repoint when one of its groups got a new primary.
    fn explain_former_primary(self, node: &Node, row: &SampledSubscription) -> Option<Analysis> {
        if self.primary.as_ref() != Some(&node.name) {
            return None;
        }
        let status = self
            .shared
            .subscription_status
            .iter()
            .find(|status| status.name() == row.name)?;
        let publisher = self.shared.primaries.get(&status.from)?;
        let ends = [(&status.publisher, publisher), (&status.subscriber, &node.name)];
        let (old, new) = ends.into_iter().find(|(old, new)| old != new)?;

        let has_tried = status.repointed_to.iter().flatten().any(|tried| tried == new);
        if !has_tried || self.command_changing_subscriptions().is_some() {
            return None;
        }

        let text = format!(
            "The subscription is still set up for {old}, but {new} is that group's primary now. PostgreSQL doesn't \
             repoint a subscription, and the lab's attempt failed."
        );
        let is_publisher_up = !self.shared.node_faults.iter().any(|(_, fault)| fault.stops(publisher));
        Some(
            explained(CauseName::FormerPrimary, text)
                .with_lab_command(is_publisher_up.then_some(SubscriptionCommand::Reconnect)),
        )
    }

    /// A command of any group that is changing subscriptions, or the rows that they carry.
    pub(super) fn command_changing_subscriptions(self) -> Option<Cause<'a>> {
        let mut commands = self.shared.ops.values().filter_map(|op| op.command.as_ref());
        commands
            .find(|command| command.facts().uses_subscriptions)
            .map(Cause::Command)
    }

    fn subscription_symptom(
        self,
        node: &'a Node,
        row: &'a SampledSubscription,
        publisher: Option<&NodeName>,
    ) -> Option<(Symptom, Cause<'a>)> {
        let readings = Readings::of(node, row);
        let (symptom, cause) = match self.worker_problem(node, row, publisher) {
            Some((symptom, Cause::Unknown)) => (symptom, self.why_nothing_arrives(node, row).unwrap_or(Cause::Unknown)),
            Some(problem) => return Some(problem),
            None => match readings {
                Some(readings) => progress_symptom(readings)?,
                None if !node.has_been_inspected() => return None,
                None => unchecked("the lab's query of pg_stat_activity is failing or is too slow"),
            },
        };

        // A slow link explains a lag, and a command explains everything.
        let is_slowed = |peer| self.has_faulty_link(&node.name, peer);
        let cause = if cause == Cause::Unknown && publisher.is_some_and(is_slowed) {
            Cause::LinkFault
        } else {
            cause
        };
        Some((symptom, self.command_changing_subscriptions().unwrap_or(cause)))
    }

    /// The problem of a subscription that is disabled, isn't connected, or whose workers fail.
    fn worker_problem(
        self,
        node: &'a Node,
        row: &'a SampledSubscription,
        publisher: Option<&NodeName>,
    ) -> Option<(Symptom, Cause<'a>)> {
        let is_blocked = publisher.is_some_and(|publisher| self.has_blocked_link(&node.name, publisher));
        let state = match self.planned_status(node, row) {
            Some(status) if status.waits_for_publisher() => State::Idle,
            Some(status) if status.is_delivering(self.shared.now) => State::Streaming,
            Some(status) => status.state,
            None => self.subscription_state(node, row),
        };

        let error = node.last_error_of(row);
        let is_apply_error = error.is_some_and(|error| !error.is_connection_error());
        let has_just_failed = error.is_some_and(|error| self.shared.now.ms_since(error.at) < RETRY_MS);
        let lacks_worker = error.is_some_and(|error| error.is_warning() && error.subscription.is_some());
        let has_uncopied = Readings::of(node, row).is_some_and(|readings| !readings.last.uncopied.is_empty());
        let is_copy_error = lacks_worker || (is_apply_error && (state == State::Copying || has_uncopied));
        Some(match state {
            State::Unseen | State::Missing => return None,
            // The apply worker runs, and those that copy its tables fail or don't start.
            State::Streaming | State::Connected | State::Copying if is_copy_error && has_just_failed => {
                (Symptom::CannotApply, self.connection_cause(node, None, error))
            }
            State::Streaming | State::Connected | State::Copying if !is_blocked => return None,
            State::Disabled => {
                let disabled = Cause::Subscription(SubscriptionCause::Disabled);
                (
                    Symptom::NotConnected,
                    self.command_changing_subscriptions().unwrap_or(disabled),
                )
            }
            State::Failing | State::Idle if is_apply_error => {
                (Symptom::CannotApply, self.connection_cause(node, None, error))
            }
            State::Failing if self.connection_cause(node, publisher, error) == Cause::Unknown => {
                (Symptom::CannotApply, Cause::Unknown)
            }
            State::Streaming | State::Connected | State::Copying | State::Failing | State::Idle | State::Silent => {
                (Symptom::NotConnected, self.connection_cause(node, publisher, error))
            }
        })
    }

    /// Why a subscription receives nothing, although no worker has logged an error.
    fn why_nothing_arrives(self, node: &'a Node, row: &SampledSubscription) -> Option<Cause<'a>> {
        let planned = self.planned_status(node, row);
        if planned.is_some_and(|status| describe_forwarding_loop(&self.shared.subscriptions, status).is_some()) {
            return Some(Cause::Subscription(SubscriptionCause::ForwardingLoop));
        }

        let readings = Readings::of(node, row)?;
        let left_out = Cause::Subscription(SubscriptionCause::HeartbeatLeftOut);
        let cause = readings.lasting_wait().or_else(|| missing_tables(readings));
        cause.or((planned.is_some() && readings.keeps_up()).then_some(left_out))
    }

    pub(in crate::diagnosis) fn explain_subscription(self, finding: &Finding, cause: SubscriptionCause) -> Analysis {
        let name = &finding.node.name;
        let publisher = finding.peer.map_or("the publisher", NodeName::as_str);
        let commands = |shell, script| self.fill_commands(finding, &[show(shell, script)], &self.values_of(finding));
        let with_tables = |analysis| Analysis {
            inspect: [
                commands(Shell::Upstream, SHOW_PUBLISHED),
                commands(Shell::Own, SHOW_TABLES),
            ]
            .concat(),
            ..analysis
        };
        match cause {
            SubscriptionCause::Disabled => {
                let text = "The subscription was disabled, either by a user or after an error if it has \
                    disable_on_error.";
                let error = finding.subscription().and_then(|row| finding.node.last_error_of(row));
                Analysis {
                    fix: self.fill_steps(finding, &[ENABLE], &self.values_of(finding)),
                    ..explained(CauseName::SubscriptionDisabled, text).quoting(error)
                }
            }
            SubscriptionCause::Dropped => explained(
                CauseName::SubscriptionDropped,
                format!(
                    "Its subscription to {publisher} was dropped. A new one won't pick up the changes that {publisher} \
                     has made in the meantime."
                ),
            ),
            SubscriptionCause::ForwardingLoop => {
                let planned = finding
                    .subscription()
                    .and_then(|row| self.planned_status(finding.node, row));
                let text = planned.and_then(|status| describe_forwarding_loop(&self.shared.subscriptions, status));
                explained(CauseName::ForwardingLoop, text.unwrap_or_default())
            }
            SubscriptionCause::PublicationMissing(state) => {
                let names = joined(&state.missing_publications, ", ");
                let text = format!(
                    "{publisher} has no publication {names} in the database that the subscription connects to. Create it there, \
                     or correct the name. Then refresh the subscription, so that it copies the tables."
                );
                Analysis {
                    inspect: commands(Shell::Upstream, r"psql -d {source_database} -c '\dRp'"),
                    ..explained(CauseName::PublicationMissing, text)
                }
            }
            SubscriptionCause::NotRefreshed(tables) => {
                let text = format!(
                    "{publisher} publishes {}, but the subscription hasn't been refreshed since. It is discarding \
                     these changes without an error. Once each of those tables exists on {name} and is empty, ALTER \
                     SUBSCRIPTION … REFRESH PUBLICATION copies the rows.",
                    tables.describe()
                );
                with_tables(explained(CauseName::SubscriptionNotRefreshed, text))
            }
            SubscriptionCause::NotPublished(tables) => {
                let text = format!(
                    "{publisher} no longer publishes {}, so the rows on {name} stay as they were. A table also leaves its \
                     publication when it is dropped and created again. Adding it again doesn't send the changes that were made \
                     in between. If it is meant to be left out, refresh the subscription.",
                    tables.describe()
                );
                with_tables(explained(CauseName::TableNotPublished, text))
            }
            SubscriptionCause::PublicationEmpty => {
                let text = format!(
                    "Its publications on {publisher} contain no tables. Add the tables with ALTER PUBLICATION … ADD \
                     TABLE, and then refresh the subscription. That copies all their rows, so each table must exist on \
                     {name}, and be empty. Before you empty one, save the rows that only {name} has."
                );
                with_tables(explained(CauseName::PublicationEmpty, text))
            }
            SubscriptionCause::HeartbeatLeftOut => {
                let text = format!(
                    "Its worker is keeping up with {publisher}'s WAL, but the lab's heartbeat, which is an UPDATE, isn't \
                     arriving. The publication may leave out updates, or some rows."
                );
                Analysis {
                    inspect: commands(Shell::Upstream, SHOW_PUBLICATIONS),
                    ..explained(CauseName::Unknown, text)
                }
            }
            SubscriptionCause::Unreadable(why) => {
                let text = "Its worker is running, but the lab can't read the catalogs at both ends. So it wouldn't \
                            notice a missing table, or a worker that is stuck. Write a row on the publisher, and see \
                            whether it arrives.";
                Analysis {
                    evidence: vec![why.to_owned()],
                    ..explained(CauseName::CatalogsUnreadable, text)
                }
            }
        }
    }

    /// Adds what the last inspection has shown of a subscription to the evidence.
    pub(in crate::diagnosis) fn add_subscription_evidence(self, finding: &Finding, analysis: &mut Analysis) {
        if let Some(row) = finding.subscription() {
            let mut others = finding.node.subscriptions().iter();
            if others.any(|other| other.name == row.name && other.database != row.database) {
                analysis
                    .evidence
                    .push(format!("the affected subscription is in the database {}", row.database));
            }
        }

        let Some(readings) = finding.subscription().and_then(|row| Readings::of(finding.node, row)) else {
            return;
        };

        if finding.symptom == Symptom::NotCopying {
            analysis
                .evidence
                .push(format!("not copied yet: {}", readings.last.uncopied.describe()));
            let show_tables = self.fill_commands(finding, &[show(Shell::Own, SHOW_TABLES)], &self.values_of(finding));
            analysis.inspect.extend(show_tables);
        } else if matches!(finding.symptom, Symptom::NotApplying | Symptom::Behind)
            && let Some(bytes @ 1..) = readings.overdue_bytes()
        {
            let text = format!("received_lsn is at least {} behind the publisher", format_bytes(bytes));
            analysis.evidence.push(text);
        }
    }
}

/// Says what was observed of a subscription whose symptom nothing explains.
pub(in crate::diagnosis) fn explain_unknown_cause(symptom: Symptom) -> Analysis {
    let text = if symptom == Symptom::Behind {
        "Its worker applies one transaction after another, so a large one holds back all later ones. Without an index on the \
         replica identity, it reads the whole table for each updated or deleted row."
    } else if symptom == Symptom::CannotApply {
        "pg_stat_subscription_stats shows new errors, but the lab hasn't found a matching line in the log."
    } else {
        "No worker has logged an error, and none is waiting for anything that the lab recognises."
    };
    explained(CauseName::Unknown, text)
}

const SHOW_PUBLICATIONS: &str = r"psql -d {source_database} -c '\dRp+'";
const SHOW_PUBLISHED: &str =
    r#"psql -d {source_database} -c "SELECT pubname, schemaname, tablename FROM pg_publication_tables""#;
const SHOW_TABLES: &str = r#"psql -d {database} -c "SELECT srrelid::regclass, srsubstate FROM pg_subscription_rel""#;

/// What the inspections show of a subscription whose workers run without errors.
fn progress_symptom(readings: Readings<'_>) -> Option<(Symptom, Cause<'_>)> {
    let wait = readings.lasting_wait();
    if readings.has_copied_nothing() {
        return Some((Symptom::NotCopying, wait.unwrap_or(Cause::Unknown)));
    }

    let overdue_bytes = readings.overdue_bytes().unwrap_or(0);
    let is_due = overdue_bytes > WAL_PAGE_BYTES;
    let is_silent = readings.last.silent_ms >= Some(SILENT_WORKER_MS);
    // A worker that waits has a change to apply, however small that is.
    let is_held = match wait {
        Some(Cause::Wait(own)) => own.kind != WaitKind::Connect,
        Some(_) => overdue_bytes > 0,
        None => false,
    };
    if readings.has_received_nothing() && is_held {
        return Some((Symptom::NotApplying, wait?));
    }
    if readings.has_received_nothing() && is_due && is_silent {
        return Some((Symptom::NotApplying, Cause::Unknown));
    }

    if let Some(cause) = missing_tables(readings) {
        return Some((Symptom::LacksTables, cause));
    }

    // While it applies one large transaction, its position stands still.
    let is_late = is_due && readings.has_received_nothing();
    if overdue_bytes >= LARGE_GAP_BYTES || is_late {
        return Some((Symptom::Behind, Cause::Unknown));
    }

    why_unreadable(readings.last).map(unchecked)
}

fn unchecked(why: &str) -> (Symptom, Cause<'_>) {
    (
        Symptom::Unchecked,
        Cause::Subscription(SubscriptionCause::Unreadable(why)),
    )
}

/// Why a reading lacks something that the checks need.
fn why_unreadable(reading: &SubscriptionProgress) -> Option<&str> {
    match &reading.publisher {
        Some(publisher) if publisher.tables.is_none() => Some("a table on its publisher is locked"),
        Some(_) => None,
        None => reading.error.as_deref(),
    }
}

/// Why a subscription doesn't get tables that it is meant to.
fn missing_tables(readings: Readings<'_>) -> Option<Cause<'_>> {
    let publisher = readings.last.publisher.as_ref()?;
    if !publisher.missing_publications.is_empty() {
        return Some(Cause::Subscription(SubscriptionCause::PublicationMissing(publisher)));
    }

    let tables = publisher.tables.as_ref()?;
    let cause = if !tables.unsubscribed.is_empty() {
        SubscriptionCause::NotRefreshed(&tables.unsubscribed)
    } else if !tables.unpublished.is_empty() {
        SubscriptionCause::NotPublished(&tables.unpublished)
    } else if tables.publishes_nothing {
        SubscriptionCause::PublicationEmpty
    } else {
        return None;
    };
    Some(Cause::Subscription(cause))
}

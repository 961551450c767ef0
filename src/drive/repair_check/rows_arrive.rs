//! Writes new rows on the primary, sees them arrive, and deletes them again.
//!
//! A standby replays all tables or none, so one row is enough for it. A subscriber is tested table by table.

use replab_data::NodeName;
use replab_data::experiment::FailureKind;
use replab_data::nodes::sample::Role;
use replab_data::nodes::setup::SampledSubscription;
use replab_pg::polling::Polling;
use replab_pg::sql::repair_check as sql;
use replab_pg::sql::test_rows::UserTable;

use super::nothing_lost::SavedTable;
use super::test_session::TestSession;
use super::{
    Baseline, PATIENCE, POLL_INTERVAL, TestResult, control_of, future_changes, gets_row, refusal, refusal_with_log,
};
use crate::Context;

pub(super) async fn run(lab: &Context, primary: &NodeName, nodes: &[NodeName], baseline: &Baseline) -> TestResult {
    if nodes.is_empty() {
        return Err(refusal(FailureKind::NodeBroken, "no standby was running".to_owned()));
    }

    for node in nodes {
        let sample = control_of(lab, node)?.sample().await?;
        let subscriptions = sample.setup.unwrap_or_default().subscriptions;
        let tables = if sample.role == Role::Primary && node != primary {
            published_tables(lab, primary, baseline.tables()?, &subscriptions).await?
        } else {
            Vec::new()
        };
        if tables.is_empty() {
            send_marker(lab, primary, node).await?;
        }

        for (database, table) in &tables {
            let target_database = subscribing_database(node, &subscriptions, database)?;
            let copies = TestSession::tables(lab, node, target_database).await?;
            let Some(copy) = copies.iter().find(|copy| copy.covers(table)) else {
                let text = format!("{node} was missing the table {}, or one of its columns", table.name);
                return Err(refusal(FailureKind::RowsMissing, text));
            };

            let mut replicated = ReplicatedTable {
                table,
                source: TestSession::for_tables(lab, primary, database).await?,
                target: TestSession::for_tables(lab, node, target_database).await?,
            };
            future_changes::check_copy(table, copy, &mut replicated.target).await?;
            future_changes::check_publications(table, &mut replicated.source, &mut replicated.target).await?;
            replicated.check_existing_rows().await?;
            replicated.send_new_row().await?;
        }
    }
    Ok(())
}

pub(super) async fn send_marker(lab: &Context, primary: &NodeName, node: &NodeName) -> TestResult {
    let control = control_of(lab, primary)?;
    let marker = control.query_value(sql::INSERT_MARKER).await?;
    let has_arrived = gets_row(lab, node, &sql::select_marker(marker)).await;
    control.execute(sql::DELETE_MARKERS).await?;

    if !has_arrived? {
        let text = format!("a new row on {primary} didn't reach {node}");
        return Err(refusal_with_log(node, FailureKind::ChangeNotReplicated, text));
    }
    Ok(())
}

/// The tables that are published now or were when the task began, each with its database.
async fn published_tables(
    lab: &Context,
    primary: &NodeName,
    baseline: &[SavedTable],
    subscriptions: &[SampledSubscription],
) -> TestResult<Vec<(String, UserTable)>> {
    let earlier = baseline.iter().filter(|saved| saved.table.is_published);
    let task_databases: Vec<&String> = earlier.map(|saved| &saved.database).collect();

    let mut published = Vec::new();
    for database in control_of(lab, primary)?.query_column(sql::DATABASES).await? {
        // A new publication in another database has nothing to do with this subscriber.
        let is_subscribed = subscriptions.iter().any(|one| one.source_database() == database);
        if !is_subscribed && !task_databases.is_empty() && !task_databases.contains(&&database) {
            continue;
        }

        for table in TestSession::tables(lab, primary, &database).await? {
            let was_published = baseline
                .iter()
                .any(|saved| saved.table.is_published && saved.database == database && table.covers(&saved.table));
            if table.is_published || was_published {
                published.push((database.clone(), table));
            }
        }
    }
    Ok(published)
}

/// The subscriber's database that receives the changes of `source`.
fn subscribing_database<'a>(
    node: &NodeName,
    subscriptions: &'a [SampledSubscription],
    source: &str,
) -> TestResult<&'a str> {
    let candidates = subscriptions.iter().filter(|one| one.source_database() == source);
    let Some(subscription) = candidates.max_by_key(|one| one.enabled) else {
        let text = format!("{node} had no subscription to the database {source}");
        return Err(refusal(FailureKind::ChangeNotReplicated, text));
    };
    Ok(&subscription.database)
}

/// A table, and a session on each side of its subscription.
struct ReplicatedTable<'a> {
    table: &'a UserTable,
    source: TestSession,
    target: TestSession,
}

impl ReplicatedTable<'_> {
    /// The subscriber may have rows of its own besides the publisher's.
    async fn check_existing_rows(&mut self) -> TestResult {
        let polling = Polling::new(PATIENCE, POLL_INTERVAL);
        let mut published = self.source.hashes(self.table).await?;
        loop {
            let missing = published.missing_in(&self.target.hashes(self.table).await?);
            if missing == 0 {
                return Ok(());
            }

            if !polling.retry().await {
                let node = &self.target.node;
                let text = format!(
                    "{node} had no exact copy of {missing} of {}'s rows in {}",
                    self.source.node, self.table.name
                );
                return Err(refusal_with_log(node, FailureKind::RowsMissing, text));
            }
            published.keep_those_in(&self.source.hashes(self.table).await?);
        }
    }

    async fn send_new_row(&mut self) -> TestResult {
        let before = self.target.hashes(self.table).await?;
        let [hash, ctid] = self.source.pair(&self.table.insert_new_row()).await?;
        let count_before = before.count_of(&hash);
        let arrival = self.await_count(&hash, count_before + 1, "INSERT into").await;
        if !self.table.has_replica_identity {
            return arrival;
        }

        self.source.values(&self.table.delete_row(&hash, &ctid)).await?;
        arrival?;
        self.await_count(&hash, count_before, "DELETE from").await
    }

    /// Waits until the subscriber has so many rows with this hash.
    async fn await_count(&mut self, hash: &str, count: u64, change: &str) -> TestResult {
        let polling = Polling::new(PATIENCE, POLL_INTERVAL);
        while self.target.hashes(self.table).await?.count_of(hash) != count {
            if !polling.retry().await {
                let node = &self.target.node;
                let text = format!(
                    "the lab's {change} {} on {} didn't reach {node}, so you may see its test row until you fix that",
                    self.table.name, self.source.node
                );
                return Err(refusal_with_log(node, FailureKind::ChangeNotReplicated, text));
            }
        }
        Ok(())
    }
}

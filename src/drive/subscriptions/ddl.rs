//! Changes of tables that all groups share. Logical replication sends rows and no DDL, and a server stops at a row that
//! doesn't fit its table. So the change is tried and rolled back first; then all servers commit it together ([`one_commit`]).

mod coordinated_commit;

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep};

use crate::drive::shared_rows::markers;
use crate::drive::{ActionResult, Failure, Operation, Result};
use crate::model::NodeName;
use crate::model::lab::messages::OpOutput;
use crate::model::primaries::subscriptions::ResolvedSubscription;
use crate::pg::console::{Console, QueryLimits};
use crate::pg::sql::rows::TextRows;
use crate::pg::sql::tables::{self, ColumnDefinition, PublishedTables, TableDefinition};
use crate::runtime::Nodes;

/// Even a busy server's last rows arrive within this.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(15);
/// An answer has a row for each column of each table.
const LIMITS: QueryLimits = QueryLimits { rows: 10_000, value: 2_000, time: Duration::from_secs(20) };
const LOCK_TIMEOUT: Duration = Duration::from_secs(20);
/// The pause between two tries. Clients continue meanwhile: during a try all of them wait behind the DDL that waits for the lock.
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(500);

/// A change of tables, and the servers that get it.
pub struct Ddl<'a, R: Nodes> {
    pub op: &'a Operation<R>,
    pub text: &'a str,
    /// The groups' primaries.
    pub nodes: &'a [NodeName],
    /// The subscriptions between them.
    pub placed: &'a [ResolvedSubscription],
    /// Whether it runs with a lesson's rights.
    pub lesson: bool,
}

type Tables = BTreeMap<String, TableDefinition>;

impl<R: Nodes> Ddl<'_, R> {
    pub async fn apply_to_all(&self) -> ActionResult {
        let before = self.read_tables_of_each_node().await?;
        let (Some(node), Some(first)) = (self.nodes.first(), before.first()) else {
            return Err(Failure("no groups share tables".to_owned()));
        };
        let tried = async {
            let after = self.preview_tables_after_change(node, first).await?;
            require_keys_on_published(first, &after)?;
            self.check_new_columns(first, &after).await?;
            self.wait_for_subscribers().await?;
            Ok(incompatible_tables(first, &after))
        };
        let broken = tried.await.map_err(note_nothing_changed)?;
        coordinated_commit::commit_on_all_nodes(self, &broken).await?;
        let published = self.publish_tables(&before).await;
        coordinated_commit::unblock_writes(self, &broken).await?;
        published?;
        self.wait_for_subscribers().await.map_err(|why| Failure(format!("every server has the change, but {why}")))?;
        Ok(OpOutput::Plain)
    }

    async fn publish_tables(&self, before: &[Tables]) -> Result<()> {
        let publish = tables::publish(&tables_to_publish(before, &self.read_tables_of_each_node().await?));
        let mut statements: Vec<_> = self.nodes.iter().map(|node| (node, publish.clone())).collect();
        statements
            .extend(self.placed.iter().map(|one| (&one.subscriber, tables::refresh_publication(&one.plan.name()))));
        for (node, text) in statements {
            self.op.steps.record_sql(node, &text);
            self.op.lab.control_connection(node)?.with_long_timeout().execute(&text).await?;
        }
        Ok(())
    }

    /// Waits until every subscriber has all that its publisher has written by now.
    async fn wait_for_subscribers(&self) -> Result<()> {
        let all = self.placed.iter().map(|one| {
            markers::wait_until_writes_arrive(&self.op.lab, &one.publisher, &one.subscriber, ARRIVAL_TIMEOUT)
        });
        try_join_all(all).await.map(drop)
    }

    /// The tables as they would be after the change. An error where it can't run on each server separately, with an alternative that works.
    async fn preview_tables_after_change(&self, node: &NodeName, before: &Tables) -> Result<Tables> {
        let mut results =
            self.run_retrying_on_lock(node, &tables::dry_run(self.text)).await.map_err(|Failure(why)| {
                // This SQLSTATE has other causes, too; it only chooses a hint here.
                let is_transaction =
                    why.contains(tables::FEATURE_NOT_SUPPORTED) && why.contains("transaction commands");
                let hint = ". Leave BEGIN and COMMIT out: on each server it is one transaction";
                Failure(if is_transaction { why + hint } else { why })
            })?;
        let mut written = results.first().into_iter().flatten().filter_map(|row| row.first()?.as_ref());
        if let Some(name) = written.find(|name| before.get(*name).is_some_and(|table| table.published)) {
            return Err(Failure(format!(
                "the statement changes rows of {name}. These rows are replicated, so every server would get the change twice. Run it on one server: `sql {node} ...`"
            )));
        }
        Ok(tables::parse_table_definitions(&results.pop().unwrap_or_default()))
    }

    /// An error where each server would fill a new column with other values: `DEFAULT now()`, a random one, a sequence.
    async fn check_new_columns(&self, before: &Tables, after: &Tables) -> Result<()> {
        for (name, old) in before.iter().filter(|(_, table)| table.published) {
            let Some(table) = after.get(name) else { continue };
            let new = table.columns.iter().filter(|column| column.has_default && is_new_column(column, old));
            let new: Vec<&str> = new.map(|column| column.name.as_str()).collect();
            if new.is_empty() {
                continue;
            }
            let filled = self.run_on_each(&tables::new_column_values(self.text, name, &new)).await?;
            let filled: TextRows = filled.into_iter().filter_map(|mut rows| rows.pop()).collect();
            for (column, at) in new.iter().zip((0..).step_by(3)) {
                let all = filled.iter().filter_map(|row| row.get(at..at + 3));
                // Without rows there is nothing to fill.
                let all: Vec<_> = all.filter(|ends| ends[0].is_some() || ends[1].is_some()).collect();
                if all.iter().any(|ends| *ends != all[0] || ends[2].is_some()) {
                    return Err(Failure(format!(
                        "each server would put different values into {name}.{column}. Add the column without a default, then fill it on one server: `sql {} ...`",
                        self.nodes[0]
                    )));
                }
            }
        }
        Ok(())
    }

    async fn read_tables_of_each_node(&self) -> Result<Vec<Tables>> {
        Ok(self.run_on_each(tables::ALL).await?.iter().map(|rows| tables::parse_table_definitions(rows)).collect())
    }

    /// The last result on each server.
    async fn run_on_each(&self, text: &str) -> Result<Vec<TextRows>> {
        let all = try_join_all(self.nodes.iter().map(|node| self.run_retrying_on_lock(node, text))).await?;
        Ok(all.into_iter().map(|mut results| results.pop().unwrap_or_default()).collect())
    }

    /// Runs SQL on a node, and tries again while its table is locked.
    async fn run_retrying_on_lock(&self, node: &NodeName, text: &str) -> Result<Vec<TextRows>> {
        let started = Instant::now();
        loop {
            match run_and_collect_results(&mut self.open_console(node).await?, &tables::with_lock_timeout(text)).await {
                Err(why) => back_off_if_lock_error(why, started).await?,
                done => return done,
            }
        }
    }

    async fn open_console(&self, node: &NodeName) -> Result<Console> {
        Ok(self
            .op
            .lab
            .control_connection(node)?
            .open_console(self.op.lab.sql_privileges(self.lesson), LIMITS.time)
            .await?)
    }
}

async fn run_and_collect_results(console: &mut Console, text: &str) -> Result<Vec<TextRows>> {
    console.run(text, LIMITS).await?.results().map_err(|error| match error {
        Some(error) => Failure(format!("{} (SQLSTATE {})", error.message, error.code)),
        None => Failure(format!("no answer within {} s", LIMITS.time.as_secs())),
    })
}

/// Sleeps before a retry, or fails if a retry is pointless. `started`: the time of the first attempt.
async fn back_off_if_lock_error(why: Failure, started: Instant) -> Result<()> {
    if !why.0.contains(tables::LOCK_NOT_AVAILABLE) {
        return Err(why);
    }
    if started.elapsed() >= LOCK_TIMEOUT {
        let limit = LOCK_TIMEOUT.as_secs();
        return Err(Failure(format!("a transaction has held the table for {limit} s. End that transaction ({why})")));
    }
    sleep(LOCK_RETRY_DELAY).await;
    Ok(())
}

fn note_nothing_changed(why: Failure) -> Failure {
    Failure(format!("nothing was changed: {why}"))
}

/// What to publish: the tables that were published before, and new ones that all servers have. Where columns differ, only those that all have.
fn tables_to_publish(before: &[Tables], now: &[Tables]) -> PublishedTables {
    let on_all = |tables: &[Tables], name: &String| tables.iter().all(|all| all.contains_key(name));
    let is_sent = |name: &String| now.iter().any(|all| all[name].published);
    let is_new = |name: &String| !on_all(before, name) && now.iter().all(|all| all[name].has_key);
    let names = now.first().into_iter().flat_map(BTreeMap::keys);
    let sent = names.filter(|name| on_all(now, name) && (is_sent(name) || is_new(name)));
    let columns = |name: &String| {
        let each: Vec<Vec<&str>> = now.iter().map(|all| all[name].column_names()).collect();
        let common = each[0].iter().filter(|column| each.iter().all(|all| all.contains(column)));
        let common: Vec<String> = common.map(ToString::to_string).collect();
        each.iter().any(|all| all.len() != common.len()).then_some(common)
    };
    sent.map(|name| (name.clone(), columns(name))).collect()
}

fn require_keys_on_published(before: &Tables, after: &Tables) -> Result<()> {
    let is_sent = |name: &String| before.get(name).is_none_or(|table| table.published);
    match after.iter().find(|(name, table)| is_sent(name) && !table.has_key) {
        Some((name, _)) => Err(Failure(format!(
            "{name} needs a primary key. Without one PostgreSQL refuses to change or delete rows of a published table"
        ))),
        None => Ok(()),
    }
}

/// Tables in which an older row no longer fits after the change: the table or a column is renamed or
/// gone, or the row breaks a new constraint. A new column alone is safe, unless it needs a value.
fn incompatible_tables(before: &Tables, after: &Tables) -> Vec<String> {
    let breaks = |(name, old): &(&String, &TableDefinition)| {
        let Some(new) = after.get(*name) else { return true };
        old.columns.iter().any(|column| !new.has_column(column))
            || old.constraints != new.constraints
            || new.columns.iter().any(|column| column.is_required && is_new_column(column, old))
    };
    before.iter().filter(|(_, table)| table.published).filter(breaks).map(|(name, _)| name.clone()).collect()
}

/// A renamed column keeps its number.
fn is_new_column(column: &ColumnDefinition, before: &TableDefinition) -> bool {
    before.columns.iter().all(|old| old.number != column.number)
}

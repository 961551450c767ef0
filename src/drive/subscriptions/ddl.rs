//! Changes of tables that all groups share. Logical replication sends rows and no DDL, and a server stops at a row that
//! doesn't fit its table. So the change is tried and rolled back first; then all servers commit it together ([`one_commit`]).

mod one_commit;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;

use crate::drive::{Context, Done, Failure, Steps, shared_rows};
use crate::model::NodeName;
use crate::model::lab::messages::Happened;
use crate::model::primaries::subscriptions::PlacedSubscription;
use crate::pg::console::{Console, Limits, Rights};
use crate::pg::control::ServerError;
use crate::pg::sql::rows::Texts;
use crate::pg::sql::tables::{self, Column, Sent, Table};
use crate::runtime::Nodes;
use one_commit::Patience;

/// Even a busy server's last rows arrive within this.
const ARRIVE_LIMIT: Duration = Duration::from_secs(15);
/// An answer has a row for each column of each table.
const LIMITS: Limits = Limits { rows: 10_000, value: 2_000, time: Duration::from_secs(20) };

/// A change of tables, and the servers that get it.
#[derive(Clone, Copy, Debug)]
pub struct Ddl<'a> {
    /// The statements.
    pub text: &'a str,
    /// The groups' primaries.
    pub nodes: &'a [NodeName],
    /// The subscriptions between them.
    pub placed: &'a [PlacedSubscription],
    /// Whether it runs with a lesson's rights.
    pub lesson: bool,
}

type Tables = BTreeMap<String, Table>;

pub async fn everywhere<R: Nodes>(lab: &Arc<Context<R>>, ddl: &Ddl<'_>, steps: &mut Steps) -> Done {
    let before = tables_of_each(lab, ddl).await?;
    let (Some(node), Some(first)) = (ddl.nodes.first(), before.first()) else {
        return Err(Failure("no groups share tables".to_owned()));
    };
    let tried = async {
        let after = rehearse(lab, ddl, node, first).await?;
        has_keys(first, &after)?;
        check_new_columns(lab, ddl, first, &after).await?;
        all_arrives(lab, ddl).await?;
        Ok(breaks(first, &after))
    };
    let broken = tried.await.map_err(|why| unchanged(&why))?;
    one_commit::commit(lab, ddl, &broken, steps).await?;
    let known = publish_tables(lab, ddl, &before, steps).await;
    one_commit::open(lab, ddl, &broken, steps).await?;
    known?;
    all_arrives(lab, ddl).await.map_err(|Failure(why)| Failure(format!("every server has the change, but {why}")))?;
    Ok(Happened::Plain)
}

async fn publish_tables<R: Nodes>(
    lab: &Arc<Context<R>>,
    ddl: &Ddl<'_>,
    before: &[Tables],
    steps: &mut Steps,
) -> Result<(), Failure> {
    let text = tables::publish(&tables_to_publish(before, &tables_of_each(lab, ddl).await?));
    for node in ddl.nodes {
        steps.sql(node, &text);
        lab.control(node)?.patient().execute(&text).await?;
    }
    for subscription in ddl.placed {
        let text = tables::refresh(&subscription.plan.name());
        steps.sql(&subscription.subscriber, &text);
        lab.control(&subscription.subscriber)?.patient().execute(&text).await?;
    }
    Ok(())
}

async fn all_arrives<'a, R: Nodes>(lab: &Arc<Context<R>>, ddl: &Ddl<'a>) -> Result<(), Failure> {
    let arrive = |subscription: &'a PlacedSubscription| async move {
        let PlacedSubscription { publisher, subscriber, .. } = subscription;
        shared_rows::arrive((publisher, &lab.control(publisher)?), &lab.control(subscriber)?, ARRIVE_LIMIT).await
    };
    try_join_all(ddl.placed.iter().map(arrive)).await.map(drop)
}

/// The tables as they would be after the change. An error where it can't run on each server separately, with a way that works.
async fn rehearse<R: Nodes>(
    lab: &Arc<Context<R>>,
    ddl: &Ddl<'_>,
    node: &NodeName,
    before: &Tables,
) -> Result<Tables, Failure> {
    let mut results = run(lab, ddl, node, &tables::rehearsal(ddl.text)).await.map_err(|Failure(why)| {
        // This SQLSTATE has other causes, too; it only chooses a hint here.
        let is_transaction = why.contains(tables::HAS_TRANSACTION) && why.contains("transaction commands");
        let hint =
            if is_transaction { ". Leave BEGIN and COMMIT out: on each server it is one transaction" } else { "" };
        Failure(why + hint)
    })?;
    let written = results.first().into_iter().flatten().filter_map(|row| row.first()?.as_ref());
    let is_sent = |name: &&String| before.get(*name).is_some_and(|table| table.published);
    match written.into_iter().find(is_sent) {
        Some(name) => Err(Failure(format!(
            "the statement changes rows of {name}. These rows are replicated, so every server would get the change twice. Run it on one server: `sql {node} ...`"
        ))),
        None => Ok(tables::read(&results.pop().unwrap_or_default())),
    }
}

/// An error where each server would fill a new column with other values: `DEFAULT now()`, a random one, a sequence.
async fn check_new_columns<R: Nodes>(
    lab: &Arc<Context<R>>,
    ddl: &Ddl<'_>,
    before: &Tables,
    after: &Tables,
) -> Result<(), Failure> {
    for (name, old) in before.iter().filter(|(_, table)| table.published) {
        let Some(table) = after.get(name) else { continue };
        // A renamed column keeps its number.
        let is_old = |column: &Column| old.columns.iter().any(|old| old.number == column.number);
        let is_new = |column: &&Column| column.is_filled && !is_old(column);
        let new: Vec<&str> = table.columns.iter().filter(is_new).map(|column| column.name.as_str()).collect();
        if new.is_empty() {
            continue;
        }
        let text = tables::filling(ddl.text, name, &new);
        let filled = try_join_all(ddl.nodes.iter().map(|node| run(lab, ddl, node, &text))).await?;
        let filled: Texts = filled.into_iter().filter_map(|mut results| results.pop()?.pop()).collect();
        for (column, ends) in new.iter().zip((0..).step_by(3)) {
            let held = |row: &Vec<Option<String>>| row.get(ends..ends + 3).map(<[_]>::to_vec).unwrap_or_default();
            // Without rows there is nothing to fill.
            let all: Vec<_> = filled.iter().map(held).filter(|ends| ends.iter().take(2).any(Option::is_some)).collect();
            if all.iter().any(|ends| ends != &all[0] || ends.iter().skip(2).any(Option::is_some)) {
                return Err(Failure(format!(
                    "each server would put different values into {name}.{column}. Add the column without a default, then fill it on one server: `sql {} ...`",
                    ddl.nodes[0]
                )));
            }
        }
    }
    Ok(())
}

fn unchanged(Failure(why): &Failure) -> Failure {
    Failure(format!("nothing was changed: {why}"))
}

async fn tables_of_each<R: Nodes>(lab: &Arc<Context<R>>, ddl: &Ddl<'_>) -> Result<Vec<Tables>, Failure> {
    let all = try_join_all(ddl.nodes.iter().map(|node| run(lab, ddl, node, tables::ALL))).await?;
    Ok(all.iter().map(|results| tables::read(results.last().map_or(&[][..], Vec::as_slice))).collect())
}

/// What to publish: the tables that were published before, and new ones that all servers have. Where columns differ, only those that all have.
fn tables_to_publish(before: &[Tables], now: &[Tables]) -> Sent {
    let on_all = |tables: &[Tables], name: &String| tables.iter().all(|all| all.contains_key(name));
    let is_sent = |name: &String| now.iter().any(|all| all.get(name).is_some_and(|table| table.published));
    let is_new = |name: &String| !on_all(before, name) && now.iter().all(|all| all[name].has_key);
    let names = now.first().into_iter().flat_map(BTreeMap::keys);
    let sent = names.filter(|name| on_all(now, name) && (is_sent(name) || is_new(name)));
    let columns = |name: &String| {
        let each: Vec<Vec<&str>> = now.iter().map(|all| all[name].names()).collect();
        let common: Vec<String> = each[0]
            .iter()
            .filter(|column| each.iter().all(|all| all.contains(column)))
            .map(|c| (*c).to_owned())
            .collect();
        each.iter().any(|all| all.len() != common.len()).then_some(common)
    };
    sent.map(|name| (name.clone(), columns(name))).collect()
}

fn has_keys(before: &Tables, after: &Tables) -> Result<(), Failure> {
    let is_sent = |name: &String| before.get(name).is_none_or(|table| table.published);
    match after.iter().find(|(name, table)| is_sent(name) && !table.has_key) {
        Some((name, _)) => Err(Failure(format!(
            "{name} needs a primary key. Without one PostgreSQL refuses to change or delete rows of a published table"
        ))),
        None => Ok(()),
    }
}

/// Tables in which an older row no longer fits after the change: the table or a column is renamed or
/// gone, or the row breaks a new constraint. A new column alone does no harm, unless it needs a value.
fn breaks(before: &Tables, after: &Tables) -> Vec<String> {
    let breaks = |(name, old): &(&String, &Table)| {
        let Some(new) = after.get(*name) else { return true };
        let is_new = |column: &Column| !old.columns.iter().any(|own| own.number == column.number);
        old.columns.iter().any(|column| !new.has(column))
            || old.rules != new.rules
            || new.columns.iter().any(|column| column.is_needed && is_new(column))
    };
    before.iter().filter(|(_, table)| table.published).filter(breaks).map(|(name, _)| name.clone()).collect()
}

/// Runs SQL on a node, and tries again while its table is locked.
async fn run<R: Nodes>(
    lab: &Arc<Context<R>>,
    ddl: &Ddl<'_>,
    node: &NodeName,
    text: &str,
) -> Result<Vec<Texts>, Failure> {
    let patience = Patience::new();
    loop {
        match said(&mut session(lab, ddl, node).await?, &tables::impatient(text)).await {
            Err(why) => patience.again(why).await?,
            done => return done,
        }
    }
}

async fn session<R: Nodes>(lab: &Arc<Context<R>>, ddl: &Ddl<'_>, node: &NodeName) -> Result<Console, Failure> {
    let rights = if ddl.lesson { Rights::Lesson(&lab.passwords.lesson) } else { Rights::Owner };
    Ok(lab.control(node)?.console(rights, LIMITS.time).await?)
}

async fn said(console: &mut Console, text: &str) -> Result<Vec<Texts>, Failure> {
    let why = |error: Option<ServerError>| match error {
        Some(error) => format!("{} (SQLSTATE {})", error.message, error.code),
        None => format!("no answer within {} s", LIMITS.time.as_secs()),
    };
    console.run(text, LIMITS).await?.results().map_err(|error| Failure(why(error)))
}

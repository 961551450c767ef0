//! Changes the schema of all primaries. Logical replication sends rows and no DDL, and a subscriber stops at a row that
//! doesn't fit its table.
//!
//! 1. Hold the writers of the tables that the change touches, and wait until their rows have arrived everywhere.
//! 2. Run the change in a transaction on each server, under a replication origin, so that its row changes aren't sent
//!    to the others.
//! 3. Compare definitions, publications and rows within these transactions (`comparison`).
//! 4. Commit on all servers or on none, refresh the subscriptions, and let the writers continue.
//!
//! The statement is never parsed: its locks and the catalogs show what it touches. So the first attempt holds no table,
//! and is rolled back if it touched any.

mod comparison;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use comparison::{Attempt, ServerChange, Snapshot};
use futures_util::future::{join_all, try_join_all};
use replab_data::NodeName;
use replab_data::outcome::OpOutput;
use replab_data::primaries::ResolvedSubscription;
use replab_data::primaries::schema_change::SchemaChange;
use replab_data::text::joined;
use replab_pg::sql::tables::Table;
use replab_pg::sql::{ddl, hold, shared_rows, waits};
use tokio::time::Instant;

use crate::session::{self, LOCK_PATIENCE, Session};
use crate::shared_rows::hold::Hold;
use crate::shared_rows::markers;
use crate::shared_rows::tables::read_tables;
use crate::{ActionResult, Failure, Operation, Result};

/// Even a busy server's last rows arrive within this.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(15);

/// A schema change, and the servers that get it.
pub(crate) struct Ddl<'a> {
    pub op: &'a Operation,
    pub text: &'a str,
    /// The groups' primaries.
    pub nodes: &'a [NodeName],
    /// The subscriptions between them.
    pub subscriptions: &'a [ResolvedSubscription],
    /// Whether it runs with a lesson's privileges.
    pub as_lesson: bool,
}

/// A change that all servers have run, and none has committed.
struct Prepared {
    report: SchemaChange,
    /// The subscriptions that lack one of its tables.
    outdated: Vec<ResolvedSubscription>,
    transaction_ids: Vec<String>,
}

impl Ddl<'_> {
    pub(crate) async fn apply_to_all(&self) -> ActionResult {
        let mut hold = Hold::prepare(&self.op.lab, self.nodes).await.map_err(nothing_changed)?;
        let result = self.apply_under(&mut hold).await;
        let leftovers = hold.remove().await;
        match result {
            Ok(report) => Ok(OpOutput::SchemaChanged(SchemaChange { leftovers, ..report })),
            Err(why) => {
                let sentences = [why.to_string()].into_iter().chain(leftovers);
                Err(Failure::Other(joined(sentences, ". ")))
            }
        }
    }

    async fn apply_under(&self, hold: &mut Hold) -> Result<SchemaChange> {
        let sessions = Hold::open_unreplicated_sessions(&self.op.lab, self.nodes, self.as_lesson, false);
        let mut sessions = sessions.await.map_err(nothing_changed)?;
        let prepared = self.prepare(hold, &mut sessions).await.map_err(nothing_changed)?;
        self.commit(&mut sessions, &prepared).await?;
        self.refresh_subscriptions(&prepared.outdated).await?;
        Ok(prepared.report)
    }

    /// Repeats the change until it has got its locks, and all tables that it touches are held.
    async fn prepare(&self, hold: &mut Hold, sessions: &mut [Session]) -> Result<Prepared> {
        let mut held_tables = BTreeSet::new();
        let deadline = Instant::now() + LOCK_PATIENCE;
        session::query_all(sessions, waits::SHORT_LOCK_TIMEOUT).await?;
        loop {
            let failure = match self.attempt(hold, sessions, &mut held_tables).await {
                Ok(Some(prepared)) => return Ok(prepared),
                Ok(None) => None,
                Err(failure) => Some(failure),
            };

            // A session that has ended is rolled back too, and fails the next attempt.
            drop(session::query_all(sessions, "ROLLBACK").await);
            hold.resume_writers().await;
            if let Some(failure) = failure {
                session::pause_if_locked(failure, deadline).await?;
            }
        }
    }

    /// Runs the change once, and leaves a transaction open in each session. Returns None if the change touched tables
    /// that weren't held; they are added to `held_tables` for the next attempt.
    async fn attempt(
        &self,
        hold: &mut Hold,
        sessions: &mut [Session],
        held_tables: &mut BTreeSet<String>,
    ) -> Result<Option<Prepared>> {
        let names: Vec<&str> = held_tables.iter().map(String::as_str).collect();
        hold.stop_writers(&names).await?;
        self.drain_subscriptions().await?;

        let servers = sessions
            .iter_mut()
            .map(|session| run_change(session, self.text, held_tables));
        let mut attempt = Attempt {
            servers: session::all_or_first_error(servers).await?,
        };
        attempt.refuse_row_changes_and_lost_filters().map_err(Failure::Other)?;

        let needed = attempt.tables_to_hold();
        if !needed.is_subset(held_tables) {
            held_tables.extend(needed);
            return Ok(None);
        }

        let added = attempt.tables_to_publish();
        let touched = attempt.touched_tables();
        let servers = sessions.iter_mut().zip(&mut attempt.servers);
        session::all_or_first_error(
            servers.map(|(session, server)| publish_and_check(session, server, &added, &touched)),
        )
        .await?;

        let report = attempt.compare(&touched).map_err(Failure::Other)?;
        let outdated = self
            .subscriptions
            .iter()
            .filter(|one| attempt.is_outdated(one, &touched))
            .cloned()
            .collect();
        let ids = session::query_all(sessions, ddl::TRANSACTION_ID).await?;
        self.record_steps(held_tables, &added);
        Ok(Some(Prepared {
            report: SchemaChange {
                published: added.into_iter().collect(),
                ..report
            },
            outdated,
            transaction_ids: ids.into_iter().flatten().flatten().flatten().collect(),
        }))
    }

    fn record_steps(&self, held_tables: &BTreeSet<String>, added: &BTreeSet<String>) {
        if !held_tables.is_empty() {
            let tables = joined(held_tables, ", ");
            self.op.steps.record_note(format!(
                "(a trigger rejects writes to {tables}, and the subscriptions catch up)"
            ));
        }

        let [create_origin, use_origin, _] = shared_rows::SET_UP_ORIGIN;
        let start = [create_origin, use_origin, "BEGIN", self.text.trim_end_matches(';')].map(str::to_owned);
        let text = joined(
            start.into_iter().chain(added.iter().map(|table| ddl::publish(table))),
            "; ",
        );
        for node in self.nodes {
            self.op.steps.record_sql(node, &text);
        }

        self.op
            .steps
            .record_note("(definitions, publications and rows are compared; then all commit)");
    }

    /// Commits on all servers. Where a commit fails, the server is asked what became of its transaction.
    async fn commit(&self, sessions: &mut [Session], prepared: &Prepared) -> Result<()> {
        let results = join_all(sessions.iter_mut().map(|session| session.query("COMMIT"))).await;
        let mut errors = Vec::new();
        let mut committed = Vec::new();
        let mut aborted = Vec::new();
        let mut unknown = Vec::new();
        for ((node, result), id) in self.nodes.iter().zip(results).zip(&prepared.transaction_ids) {
            let Err(failure) = result else {
                committed.push(node);
                continue;
            };

            errors.push(failure);
            let status = ddl::transaction_status(id);
            let control = self.op.lab.control_connection(node)?;
            match control.query_value::<String>(&status).await.as_deref() {
                Ok("committed") => committed.push(node),
                Ok("aborted") => aborted.push(node),
                _ => unknown.push(format!(
                    "the outcome on {node} is unknown; check it with `sql {node} {status}`"
                )),
            }
        }

        if committed.len() == self.nodes.len() {
            return Ok(());
        }

        let why = Failure::Other(joined(errors, "; "));
        if aborted.len() == self.nodes.len() {
            return Err(nothing_changed(why));
        }

        let states = committed.iter().map(|node| format!("{node} has the change"));
        let states = states
            .chain(aborted.iter().map(|node| format!("{node} doesn't have it")))
            .chain(unknown);
        let publish = prepared
            .report
            .published
            .iter()
            .map(|table| format!("; {}", ddl::publish(table)));

        let repair = format!(
            "`sql NODE {}{}`",
            self.text.trim_end_matches(';'),
            publish.collect::<String>()
        );

        let advice = if prepared.outdated.is_empty() {
            String::new()
        } else {
            refresh_advice(&prepared.outdated)
        };

        Err(Failure::Other(format!(
            "{why}. {}. Where the change is missing, run {repair}{advice}",
            joined(states, "; ")
        )))
    }

    /// Makes the outdated subscriptions replicate the new tables. They catch up first: one with `origin = any` would
    /// otherwise get the rows that the change put into a new table.
    async fn refresh_subscriptions(&self, outdated: &[ResolvedSubscription]) -> Result<()> {
        let unfinished = |why: Failure, remaining: &[ResolvedSubscription]| {
            let advice = if remaining.is_empty() {
                String::new()
            } else {
                refresh_advice(remaining)
            };
            Failure::Other(format!("every server has the change, but {why}{advice}"))
        };

        self.drain_subscriptions()
            .await
            .map_err(|why| unfinished(why, outdated))?;
        for (done, one) in outdated.iter().enumerate() {
            let refresh = ddl::refresh_publication(&one.plan.name());
            let refreshed = self.op.run_apart_and_show_sql(&one.subscriber, &refresh).await;
            refreshed.map_err(|why| unfinished(why, &outdated[done..]))?;
        }
        Ok(())
    }

    /// Waits until every subscriber has all that its publisher has written by now, and what others forward to it.
    async fn drain_subscriptions(&self) -> Result<()> {
        let hops = if self.subscriptions.iter().any(|one| one.plan.forwards) {
            self.nodes.len() - 1
        } else {
            1
        };

        for _ in 0..hops {
            let all = self.subscriptions.iter().map(|one| {
                markers::wait_until_writes_arrive(&self.op.lab, &one.publisher, &one.subscriber, ARRIVAL_TIMEOUT)
            });
            try_join_all(all).await?;
        }
        Ok(())
    }
}

/// Runs the change in a new transaction, and reads the catalogs before and after it.
async fn run_change(session: &mut Session, text: &str, held_tables: &BTreeSet<String>) -> Result<ServerChange> {
    let mut before = read_snapshot(session).await?;
    read_checksums(session, &mut before, held_tables).await?;

    let locks = match session.try_query(&ddl::begin_and_run(text)).await? {
        Ok(locks) => locks,
        Err(error) => {
            let failure = session.describe_error(&error);
            // This SQLSTATE has other causes, too; the message only chooses a hint here.
            if error.code == ddl::FEATURE_NOT_SUPPORTED && error.message.contains("transaction commands") {
                let hint = "Leave out BEGIN and COMMIT: the change already runs as one transaction on each server";
                return Err(Failure::Other(format!("{failure}. {hint}")));
            }
            return Err(failure);
        }
    };

    let parse_lock = |row: &Vec<Option<String>>| {
        let oid = row[0].as_ref()?.parse().ok()?;
        let has_written = row[1].as_deref() == Some("t");
        Some((oid, has_written))
    };
    let locked = locks.iter().filter_map(parse_lock).collect();
    Ok(ServerChange {
        node: session.node.clone(),
        before,
        after: read_snapshot(session).await?,
        locked,
    })
}

/// Within the change's transaction: holds and publishes its new tables, checks that PostgreSQL can replicate what it
/// altered, and reads the result.
async fn publish_and_check(
    session: &mut Session,
    server: &mut ServerChange,
    added: &BTreeSet<String>,
    touched: &BTreeSet<String>,
) -> Result<()> {
    for table in server.after.tables.values().filter(|table| added.contains(&table.name)) {
        session.query(&hold::create_triggers(&table.name)).await?;
        if !table.is_published {
            session.query(&hold::publish(&table.name)).await?;
        }
    }

    if !added.is_empty() {
        server.after = read_snapshot(session).await?;
    }

    let altered = server.altered_tables();
    for table in server.after.published_tables() {
        if altered.contains(&table.oid) {
            check_replicable(session, table).await?;
        }
    }

    read_checksums(session, &mut server.after, touched).await
}

async fn check_replicable(session: &mut Session, table: &Table) -> Result<()> {
    let why = if table.restricts_owner {
        "row security is forced on the table's owner, so PostgreSQL wouldn't apply any changes. Give the table \
         an owner with BYPASSRLS"
            .to_owned()
    } else if let Some(column) = table
        .columns
        .iter()
        .find(|column| column.is_required && !column.is_sent)
    {
        format!(
            "the publication's column list doesn't include {}, which needs a value. Give that column a default",
            column.name
        )
    } else {
        match session.query(&ddl::check_replica_identity(table)).await {
            Err(failure @ (Failure::BrokenStandby(_) | Failure::Control(_) | Failure::Other(_))) => {
                format!(
                    "{failure}. The table needs a primary key that isn't deferrable, or another usable REPLICA \
                     IDENTITY"
                )
            }
            checked => return checked.map(drop),
        }
    };
    Err(Failure::Other(format!("{} can't be replicated: {why}", table.name)))
}

async fn read_snapshot(session: &mut Session) -> Result<Snapshot> {
    let tables = read_tables(session).await?;
    let definitions = ddl::parse_definitions(session.query(ddl::DEFINITIONS).await?);
    Ok(Snapshot {
        tables,
        definitions,
        checksums: BTreeMap::new(),
    })
}

/// Adds the checksums of those of these tables that PostgreSQL replicates.
async fn read_checksums(session: &mut Session, snapshot: &mut Snapshot, names: &BTreeSet<String>) -> Result<()> {
    let mut checksums = BTreeMap::new();
    for table in snapshot.published_tables() {
        if !names.contains(&table.name) || table.restricts_owner {
            continue;
        }

        let found = ddl::parse_checksums(table, &session.query(&ddl::checksums(table)).await?);
        let missing = || Failure::Other(format!("{} returned no checksum of {}", session.node, table.name));
        checksums.insert(table.oid, found.ok_or_else(missing)?);
    }

    snapshot.checksums = checksums;
    Ok(())
}

fn refresh_advice(outdated: &[ResolvedSubscription]) -> String {
    let command = |one: &ResolvedSubscription| {
        format!(
            "`sql {} {}`",
            one.subscriber,
            ddl::refresh_publication(&one.plan.name())
        )
    };
    let commands = joined(outdated.iter().map(command), " and ");
    format!(". New tables aren't replicated until you run {commands}; `diff` then shows what was written meanwhile")
}

fn nothing_changed(why: Failure) -> Failure {
    Failure::Other(format!("nothing was changed: {why}"))
}

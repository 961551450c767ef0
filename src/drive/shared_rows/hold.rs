//! Keeps clients from writing to some tables on several servers, while replication continues. `ddl` and `resolve` work
//! under such a hold. Clients get SQLSTATE 40001. They can't wait instead, because they would keep the table locks that
//! a schema change needs.

use std::time::Duration;

use futures_util::future::join_all;
use replab_data::NodeName;
use replab_pg::sql::{fingerprints, hold, waits};
use tokio::time::Instant;

use crate::session::{self, Session};
use crate::{Context, Result};

/// How long the removal of the triggers waits for transactions that use their tables.
const REMOVAL_PATIENCE: Duration = Duration::from_secs(5);

/// The writers continue when this is dropped. [`Hold::remove`] also removes its triggers.
pub(crate) struct Hold {
    /// The sessions that take the advisory lock, one on each server.
    guards: Vec<Session>,
}

impl Hold {
    /// Prepares the servers. No writer is stopped yet.
    pub(crate) async fn prepare(lab: &Context, nodes: &[NodeName]) -> Result<Self> {
        let mut hold = Self {
            guards: session::open_all(lab, nodes, false, waits::SHORT_LOCK_TIMEOUT).await?,
        };
        if let Err(failure) = session::query_all(&mut hold.guards, &hold::create_functions()).await {
            hold.remove().await;
            return Err(failure);
        }
        Ok(hold)
    }

    /// Sessions whose writes pass the hold, and aren't replicated. `as_replica`: see [`hold::stop_replicating`].
    pub(crate) async fn open_unreplicated_sessions(
        lab: &Context,
        nodes: &[NodeName],
        as_lesson: bool,
        as_replica: bool,
    ) -> Result<Vec<Session>> {
        let setup = format!("{}; {}", fingerprints::SESSION, hold::stop_replicating(as_replica));
        session::open_all(lab, nodes, as_lesson, &setup).await
    }

    /// Stops the writers of these tables, and of those from earlier calls. Afterwards no open transaction of a client
    /// has written to them. If such a transaction doesn't end within a second, this fails with a lock error, and all
    /// writers continue.
    pub(crate) async fn stop_writers(&mut self, tables: &[&str]) -> Result<()> {
        let stopped = async {
            session::all_or_first_error(self.guards.iter_mut().map(|guard| create_triggers(guard, tables))).await?;
            session::query_all(&mut self.guards, &hold::stop_writers())
                .await
                .map(drop)
        };
        let stopped = stopped.await;
        if stopped.is_err() {
            self.resume_writers().await;
        }
        stopped
    }

    pub(crate) async fn resume_writers(&mut self) {
        // This fails only if a session has ended, and its lock with it.
        drop(session::query_all(&mut self.guards, hold::RESUME_WRITERS).await);
    }

    /// Lets the writers continue, and removes the triggers. Returns a sentence for each server where some may remain.
    pub(crate) async fn remove(mut self) -> Vec<String> {
        self.resume_writers().await;
        let results = join_all(self.guards.iter_mut().map(drop_triggers)).await;

        let drop = hold::DROP_TRIGGER_FUNCTION;
        let mut leftovers = Vec::new();
        for (Session { node, .. }, result) in self.guards.iter().zip(results) {
            if result.is_err() {
                leftovers.push(format!(
                    "The replab_hold triggers may remain on {node}. They don't block anything; `sql {node} {drop}` \
                     removes them"
                ));
            }
        }
        leftovers
    }
}

async fn create_triggers(guard: &mut Session, tables: &[&str]) -> Result<()> {
    for table in guard.column(&hold::tables_without_triggers(tables)).await? {
        guard.query(&hold::create_triggers(&table)).await?;
    }
    Ok(())
}

async fn drop_triggers(guard: &mut Session) -> Result<()> {
    let mut statements = guard.column(hold::BEGIN_REMOVAL).await?;
    statements.push(hold::DROP_TRIGGER_FUNCTION.to_owned());

    let deadline = Instant::now() + REMOVAL_PATIENCE;
    for statement in &statements {
        while let Err(failure) = guard.query(statement).await {
            session::pause_if_locked(failure, deadline).await?;
        }
    }
    Ok(())
}

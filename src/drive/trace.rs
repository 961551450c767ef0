//! `trace`: commits one transaction through a relay, and collects what all relays see of it.
//!
//! The operation ends when the standbys have replayed the commit, or when they should have. A task keeps watching a
//! commit that is blocked.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use replab_data::NodeName;
use replab_data::event::Event;
use replab_data::network::links::LinkEnd;
use replab_data::outcome::{Milestone, OpOutput};
use replab_data::work::trace::{
    CommitTrace, SyncSnapshot, TraceClock, TraceEvent, TraceMessage, TraceOutcome, TracePlan, TracedStandby,
};
use replab_pg::sql;
use replab_pg::traced_commit::{BEGIN_AND_WRITE, OpenTransaction};
use replab_relay::{Passage, RelaySite, TraceRequest};
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

use crate::link::{Link, client_link_ends, find_link_between};
use crate::{ActionResult, Context, Failure, Operation, Result};

const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// The operation waits this long for the answer and the replies, plus the delays of the links, but no longer than
/// [`MAX_PATIENCE`].
const PATIENCE: Duration = Duration::from_secs(2);
const MAX_PATIENCE: Duration = Duration::from_secs(10);
/// A standby that is behind is watched for this long after the answer.
const WATCH_AFTER_ANSWER: Duration = Duration::from_mins(2);
/// The relays take the times, so these intervals only delay the picture.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
const RULE_POLL_INTERVAL: Duration = Duration::from_millis(500);

/// Counts traces and resets. The task of a trace ends when the count changes.
#[derive(Debug, Default)]
pub(crate) struct TraceGeneration(AtomicU64);

impl TraceGeneration {
    /// Ends the current trace, and returns the new count.
    pub(crate) fn advance(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed) + 1
    }
}

/// Commits one transaction and reports its trace, first through the operation and then until nothing more can happen.
pub(crate) async fn trace_commit(op: &Operation, plan: &TracePlan) -> ActionResult {
    let lab = &op.lab;
    let primary = &plan.primary;
    let (client, entrance, clock) = start_client_relays(lab, plan).await?;
    let address = entrance.as_ref().unwrap_or(&client).relay.address();

    op.steps
        .record_sql(primary, sql::set_synchronous_commit(plan.level.word()));
    op.steps.record_sql(primary, BEGIN_AND_WRITE);
    let transaction = timeout(
        LOGIN_TIMEOUT,
        OpenTransaction::begin(address, &lab.passwords.writer, plan.level),
    )
    .await
    .map_err(|_| Failure::Other(format!("{primary} did not answer within {} s", LOGIN_TIMEOUT.as_secs())))?
    .map_err(|why| Failure::Other(format!("can't write on {primary}: {why}")))?;

    op.steps.record_sql(primary, "COMMIT");
    op.steps.record_note(clock.description());

    let trace = CommitTrace::new(op.id, plan.clone(), clock, read_rule(lab, plan).await?);
    let generation = lab.trace_generation.advance();
    let xid = transaction.xid;
    let watch = CommitWatch {
        lab: Arc::clone(lab),
        generation,
        xid,
        client,
        _entrance: entrance,
        trace,
    };
    let (settled, has_settled) = oneshot::channel();
    let shutdown = lab.shutdown.clone();
    tokio::spawn(shutdown.run_until_cancelled_owned(watch.run(transaction, settled)));

    // A reset drops the sender.
    has_settled
        .await
        .map(|()| OpOutput::Plain)
        .map_err(|_| Failure::Other("the lab was reset".to_owned()))
}

/// Starts the client's relay, which runs where the standbys' relays run, so that all have one clock. If that is the
/// sidecar, it also returns a second relay on this host, through which the client reaches the first.
async fn start_client_relays(lab: &Context, plan: &TracePlan) -> Result<(Link, Option<Link>, TraceClock)> {
    let target = lab.runtime.relay_dial_target(&plan.primary).await?;
    let local = Link::start_on_localhost()?;
    let Some(helper) = standby_links(lab, plan).find_map(|(_, link)| link.relay.helper()) else {
        local.set_target(target);
        let is_direct = lab.no_relay_reason().is_some() && !plan.standbys.is_empty();
        let clock = if is_direct {
            TraceClock::ClientRelay
        } else {
            TraceClock::HostRelays
        };
        return Ok((local, None, clock));
    };

    let client = Link::start(RelaySite::Sidecar(helper.clone()))?;
    client.set_target(target);
    client.relay.wait_for_faults_applied().await;
    local.set_target(helper.dial_target(([127, 0, 0, 1], client.relay.port()).into()));
    Ok((client, Some(local), TraceClock::SidecarRelays))
}

/// The standbys that have a relay to their upstream, with that relay.
fn standby_links<'a>(lab: &'a Context, plan: &'a TracePlan) -> impl Iterator<Item = (&'a TracedStandby, Arc<Link>)> {
    plan.standbys
        .iter()
        .filter_map(|standby| Some((standby, find_link_between(lab, &standby.node, &standby.upstream)?)))
}

async fn read_rule(lab: &Context, plan: &TracePlan) -> Result<SyncSnapshot> {
    let sample = lab.control_connection(&plan.primary)?.sample().await?;
    let state = |standby: &TracedStandby| {
        let slot_pid = sample
            .slots
            .iter()
            .find(|slot| slot.name == standby.node.as_str())
            .and_then(|slot| slot.pid);

        let named = sample
            .senders
            .iter()
            .filter(|row| row.name.eq_ignore_ascii_case(&standby.application_name));
        // If several senders have its name, the one that uses its slot is preferred.
        let sender = named.max_by_key(|row| Some(row.pid) == slot_pid)?;
        Some((standby.node.clone(), sender.sync_state))
    };

    let states = plan
        .standbys
        .iter()
        .filter(|standby| standby.upstream == plan.primary)
        .filter_map(state)
        .collect();

    Ok(SyncSnapshot {
        rule: sample.settings.synchronous_standby_names.clone(),
        states,
    })
}

/// A commit that the relays watch. Dropping it turns their tracing off.
struct CommitWatch {
    lab: Arc<Context>,
    generation: u64,
    xid: u32,
    client: Link,
    _entrance: Option<Link>,
    trace: CommitTrace,
}

impl CommitWatch {
    /// Commits, and reports the trace whenever it changes. `settled` is notified when the operation may end; the watch
    /// can continue after that.
    async fn run(mut self, transaction: OpenTransaction, settled: oneshot::Sender<()>) {
        self.configure_relays();
        self.sync_relays().await;
        let started = Instant::now();
        let patience = self.patience();
        let mut settled = Some(settled);
        let mut rule_read_at = started;
        let mut answered_at = None;
        let mut has_reported = false;
        let mut commit = std::pin::pin!(transaction.commit());

        loop {
            let before = self.trace.clone();
            tokio::select! {
                outcome = &mut commit, if answered_at.is_none() => {
                    self.trace.outcome = outcome;
                    answered_at = Some(Instant::now());
                    self.sync_relays().await;
                }
                () = sleep(POLL_INTERVAL) => {}
            }

            let is_rule_due = answered_at.is_some() || rule_read_at.elapsed() >= RULE_POLL_INTERVAL;
            if before.outcome == TraceOutcome::Waiting && self.trace.required_stage().is_some() && is_rule_due {
                // A primary that doesn't answer keeps its last known rule.
                if let Ok(rule) = read_rule(&self.lab, &self.trace.plan).await {
                    self.trace.at_answer = rule;
                }
                rule_read_at = Instant::now();
            }

            if self.lab.trace_generation.0.load(Ordering::Relaxed) != self.generation {
                return;
            }

            self.configure_relays();
            self.collect_events();
            if !has_reported || self.trace != before {
                has_reported = true;
                self.trace.elapsed_us = (answered_at.unwrap_or_else(Instant::now) - started).as_micros() as u64;
                self.report().await;
            }

            let connections = self.connections_of_late_standbys();
            let is_quiet = answered_at.is_some() && connections.iter().all(|open| *open == 0);
            if (is_quiet || started.elapsed() >= patience)
                && let Some(settled) = settled.take()
            {
                _ = settled.send(());
            }
            if answered_at.is_some_and(|at| connections.is_empty() || at.elapsed() >= WATCH_AFTER_ANSWER) {
                return;
            }
        }
    }

    /// Gives the relays their trace requests, and the client's relay its faults. It is called repeatedly, because links
    /// may be created and faults may change while the commit waits.
    fn configure_relays(&self) {
        self.client.apply_network_conditions(
            &client_link_ends(&self.trace.plan.primary),
            &self.lab.network_conditions(),
        );
        self.client.relay.set_trace(TraceRequest {
            xid: self.xid,
            is_client: true,
        });

        for (_, link) in standby_links(&self.lab, &self.trace.plan) {
            link.relay.set_trace(TraceRequest {
                xid: self.xid,
                is_client: false,
            });
        }
    }

    /// Waits until the relays have their requests, and their reports are current. All run in one process, so it is
    /// enough to wait for one.
    async fn sync_relays(&self) {
        self.client.relay.wait_for_faults_applied().await;
    }

    /// For each standby that has not reported the replay, how many connections its relay has.
    fn connections_of_late_standbys(&self) -> Vec<u64> {
        let is_late = |node: &NodeName| self.trace.first_reply(node, TraceMessage::Replayed).is_none();
        let late = standby_links(&self.lab, &self.trace.plan).filter(|(standby, _)| is_late(&standby.node));
        late.map(|(_, link)| link.relay.stats().open).collect()
    }

    fn patience(&self) -> Duration {
        let delay = |link: &Link| link.relay.faults().round_trip_delay();
        let standbys: Duration = standby_links(&self.lab, &self.trace.plan)
            .map(|(_, link)| delay(&link))
            .sum();
        MAX_PATIENCE.min(PATIENCE + delay(&self.client) + standbys)
    }

    /// Adds the messages that the relays have seen since the last call.
    fn collect_events(&mut self) {
        let client = self.client.relay.trace();
        let Some(start_us) = client.passages.first().map(|commit| commit.read_us) else {
            return;
        };

        let mut links = vec![(LinkEnd::Client, self.trace.plan.primary.clone(), client)];
        for (standby, link) in standby_links(&self.lab, &self.trace.plan) {
            links.push((
                standby.node.clone().into(),
                standby.upstream.clone(),
                link.relay.trace(),
            ));
        }

        let trace = &mut self.trace;
        for (other_end, server, seen) in links {
            trace.commit_lsn = trace.commit_lsn.or(seen.commit_lsn);
            for Passage {
                message,
                read_us,
                forwarded_us,
            } in seen.passages
            {
                // Until the client has read the answer, its kind is unknown.
                if message == TraceMessage::Answer && trace.outcome == TraceOutcome::Waiting {
                    continue;
                }

                let server = LinkEnd::Node(server.clone());
                let goes_to_server = message == TraceMessage::Commit || message.is_reply();
                let (from, to) = if goes_to_server {
                    (other_end.clone(), server)
                } else {
                    (server, other_end.clone())
                };

                let is_known = trace
                    .events
                    .iter()
                    .any(|event| event.message == message && event.from == from && event.to == to);
                if !is_known {
                    trace.events.push(TraceEvent {
                        message,
                        from,
                        to,
                        sent_us: read_us.saturating_sub(start_us),
                        arrived_us: forwarded_us.saturating_sub(start_us),
                    });
                }
            }
        }

        trace.events.sort_by_key(|event| (event.at_us(), event.message));
    }

    async fn report(&self) {
        let milestone = Milestone::Traced(Box::new(self.trace.clone()));
        self.lab.send_to_model(Event::Reached(self.trace.op, milestone)).await;
    }
}

impl Drop for CommitWatch {
    fn drop(&mut self) {
        for (_, link) in standby_links(&self.lab, &self.trace.plan) {
            if link.relay.trace().request.xid == self.xid {
                link.relay.set_trace(TraceRequest::default());
            }
        }
    }
}

//! One writer: logs in, then writes and waits for each response in a loop.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::OptionFuture;
use replab_data::WriteId;
use replab_data::primaries::write_mix::WriteMix;
use replab_data::terms::CommitLevel;
use replab_data::work::write_ids::Ack;
use replab_pg::overload::timeout;
use replab_pg::{Classifier, Insert, Wire, WireError};
use tokio::sync::watch;
use tokio::time::{sleep, sleep_until};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::pace::{Permit, Slot};
use crate::shared::{WriterAssignment, WriterState};
use crate::{ClientState, WriterConfig, thread};

const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// Logging in to a frozen server must time out eventually. A write has no timeout.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a failed write: a standby refuses every write at once (25006), and so does a full disk.
const FAILURE_DELAY: Duration = Duration::from_millis(100);
/// How soon a server that is still a standby is asked again which writes it has.
const RECHECK_INTERVAL: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(super) struct WriterClient {
    number: u32,
    seq: u64,
    slot: Option<Slot>,
    shared: Arc<WriterState>,
    assignment: watch::Receiver<WriterAssignment>,
    retirement: Retirement,
}

/// When a client stops.
#[derive(Debug)]
pub(super) enum Retirement {
    /// When the plan has fewer clients, which sets this flag.
    ByPlan(Arc<AtomicBool>),
    /// As soon as any client has sent the marked write.
    AfterMarkedWrite,
}

enum SessionEnd {
    Lost(String),
    /// The target has changed or is gone, the client needs a new login, or all writers end.
    Cancelled,
}

impl From<WireError> for SessionEnd {
    fn from(error: WireError) -> Self {
        Self::Lost(error.to_string())
    }
}

struct WriterSession {
    wire: Wire,
    insert: Insert,
    level: Option<CommitLevel>,
    login_level: Option<CommitLevel>,
    payload: usize,
    mix: Option<WriteMix>,
    /// The client's first number in this session, until the server has reported which earlier writes it has.
    first: Option<u64>,
    cancelled: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Cancelled when the target changes.
    until: CancellationToken,
}

impl WriterClient {
    pub(super) fn new(
        number: u32,
        shared: Arc<WriterState>,
        assignment: watch::Receiver<WriterAssignment>,
        retirement: Retirement,
    ) -> Self {
        Self {
            number,
            seq: 0,
            slot: None,
            shared,
            assignment,
            retirement,
        }
    }

    pub(super) async fn run(mut self) {
        let mut backoff = BACKOFF_MIN;
        while !self.should_stop() {
            let WriterAssignment { plan, until } = self.assignment.borrow_and_update().clone();
            let Some(target) = plan.target else {
                tokio::select! {
                    Ok(()) = self.assignment.changed() => {}
                    () = self.shared.shutdown.cancelled() => {}
                }
                continue;
            };

            let end = match self.log_in(target, &plan, &until).await {
                Ok(mut session) => {
                    backoff = BACKOFF_MIN;
                    let end = self.run_session(&mut session, target, plan.paused).await;
                    self.shared.acked.mark_in_doubt(self.number);
                    end
                }
                Err(end) => Err(end),
            };

            if let Err(SessionEnd::Lost(why)) = end {
                self.shared.pending.record_state(self.number, ClientState::Refused(why));
                tokio::select! {
                    () = sleep(backoff) => backoff = (backoff * 2).min(BACKOFF_MAX),
                    () = until.cancelled() => backoff = BACKOFF_MIN,
                }
            }
        }

        self.shared.pending.record_state(self.number, ClientState::Gone);
        self.shared.acked.remove_client(self.number);
    }

    fn should_stop(&self) -> bool {
        let is_retired = match &self.retirement {
            Retirement::ByPlan(flag) => flag.load(Ordering::Relaxed),
            Retirement::AfterMarkedWrite => !self.shared.burst.has_unsent_marked_write(),
        };
        is_retired || self.shared.shutdown.is_cancelled()
    }

    async fn log_in(
        &self,
        target: SocketAddr,
        plan: &WriterConfig,
        target_changed: &CancellationToken,
    ) -> Result<WriterSession, SessionEnd> {
        let &WriterConfig {
            level,
            login_level,
            payload_bytes: payload,
            mix,
            ..
        } = plan;

        self.shared.pending.record_state(self.number, ClientState::Connecting);
        let application = format!("replab writer {}", self.number);
        let work = async {
            let mut wire = thread::log_in(target, &self.shared.password, &application).await?;
            // After an option of the login, RESET wouldn't return to PostgreSQL's level.
            if level.is_some() {
                wire.set_synchronous_commit(level).await?;
            }
            wire.prepare_write(mix).await?;
            Ok::<_, WireError>((wire, Insert::new(self.number, &"x".repeat(payload))?))
        };

        let done = tokio::select! {
            done = timeout(LOGIN_TIMEOUT, work) => done,
            () = target_changed.cancelled() => return Err(SessionEnd::Cancelled),
        };
        let (wire, insert) = done.map_err(|_| {
            SessionEnd::Lost(format!(
                "no answer to the login attempt within {} s",
                LOGIN_TIMEOUT.as_secs()
            ))
        })??;

        let cancelled = Box::pin(target_changed.clone().cancelled_owned());
        let first = (self.seq > 0).then_some(self.seq + 1);
        Ok(WriterSession {
            wire,
            insert,
            level,
            login_level,
            payload,
            mix,
            first,
            cancelled,
            until: target_changed.clone(),
        })
    }

    async fn run_session(
        &mut self,
        session: &mut WriterSession,
        target: SocketAddr,
        is_paused: bool,
    ) -> Result<(), SessionEnd> {
        // Clients are paused while they move to a relay, whose link is cut as soon as all are connected. A client that
        // then hung in this query would show no pending write.
        if is_paused {
            self.check_earlier_writes(session).await?;
        }

        self.shared.pending.record_connected(self.number, target);
        self.write_until_session_ends(session).await
    }

    /// Writes until the session ends, or until the client is to stop.
    async fn write_until_session_ends(&mut self, session: &mut WriterSession) -> Result<(), SessionEnd> {
        let mut plan = self.assignment.borrow().plan.clone();
        while !self.should_stop() {
            if self.assignment.has_changed().unwrap_or(true) {
                plan = self.assignment.borrow_and_update().plan.clone();
                self.apply_plan(session, &plan).await?;
                // The clients may have been paused meanwhile.
                if self.assignment.has_changed().unwrap_or(false) {
                    continue;
                }
            }

            let permit = self
                .shared
                .pace
                .next_write_permit(&plan, &self.shared.burst, &mut self.slot, Instant::now);
            let is_time = match permit {
                Permit::Now | Permit::Burst => true,
                Permit::At(slot) => {
                    self.wait_for_deadline_or_plan(session, Some(slot)).await?;
                    continue;
                }
                Permit::Idle => {
                    let recheck_at = session.first.map(|_| Instant::now() + RECHECK_INTERVAL);
                    self.wait_for_deadline_or_plan(session, recheck_at).await?
                }
            };
            if !is_time {
                continue;
            }
            if permit != Permit::Idle {
                self.write_one_row(session, permit).await?;
            }

            // This comes after the first write, because a failover's downtime lasts until that is acknowledged.
            self.check_earlier_writes(session).await?;
        }
        Ok(())
    }

    /// Asks once which writes of earlier sessions the server has. The others are lost: no read can show them.
    async fn check_earlier_writes(&self, session: &mut WriterSession) -> Result<(), SessionEnd> {
        let Some(first) = session.first else { return Ok(()) };
        let newest = tokio::select! {
            biased;
            () = &mut session.cancelled => return Err(SessionEnd::Cancelled),
            newest = session.wire.newest_seq_before(self.number, first) => newest,
        };

        if let Some(newest) = newest? {
            self.shared.acked.resolve_doubt(self.number, newest, first);
            session.first = None;
        }
        Ok(())
    }

    async fn apply_plan(&self, session: &mut WriterSession, plan: &WriterConfig) -> Result<(), SessionEnd> {
        if session.login_level != plan.login_level {
            session.wire.terminate().await;
            return Err(SessionEnd::Cancelled);
        }
        if session.payload != plan.payload_bytes {
            session.insert = Insert::new(self.number, &"x".repeat(plan.payload_bytes)).map_err(WireError::from)?;
            session.payload = plan.payload_bytes;
        }

        if session.level == plan.level && session.mix == plan.mix {
            return Ok(());
        }

        let WriterSession { wire, cancelled, .. } = session;
        let work = async {
            wire.set_synchronous_commit(plan.level).await?;
            wire.prepare_write(plan.mix).await
        };
        tokio::select! {
            biased;
            () = cancelled => return Err(SessionEnd::Cancelled),
            done = work => done?,
        }

        session.level = plan.level;
        session.mix = plan.mix;
        Ok(())
    }

    async fn write_one_row(&mut self, session: &mut WriterSession, permit: Permit) -> Result<(), SessionEnd> {
        let id = WriteId {
            client: self.number,
            seq: self.seq + 1,
        };
        while !self.shared.pending.try_record_attempt(id, Instant::now()) {
            // The lab isn't consuming the recorded writes. Only a flush frees capacity, and it wakes all waiters.
            tokio::select! {
                () = self.shared.pending.has_capacity.notified() => {}
                () = &mut session.cancelled => {
                    self.record_burst_result(permit, Ack::Failed);
                    return Err(SessionEnd::Cancelled);
                }
            }
        }

        self.seq = id.seq;
        if permit == Permit::Burst {
            self.shared.burst.record_attempt(id);
        }

        let mut classifier = Classifier::default();
        let exchange = async {
            session.wire.send(session.insert.message_for_seq(id.seq)).await?;
            session.wire.read_outcome(&mut classifier).await
        };
        let answer = tokio::select! {
            biased;
            answer = exchange => Some(answer),
            () = &mut session.cancelled => None,
        };

        let (outcome, end) = match answer {
            Some(Ok(outcome)) if outcome.ack == Ack::Unknown => {
                let end = SessionEnd::Lost("an unexpected response to a write".to_owned());
                (outcome, Some(end))
            }
            Some(Ok(outcome)) => (outcome, None),
            Some(Err(error)) => (classifier.outcome_after_disconnect(), Some(error.into())),
            None => (classifier.outcome_after_disconnect(), Some(SessionEnd::Cancelled)),
        };

        self.record_burst_result(permit, outcome.ack);
        if let Some(level) = outcome.level {
            self.shared.pending.record_level(level);
        }
        let message = outcome.diagnostic.map(|message| message.to_string());
        self.shared
            .pending
            .record_outcome(id, outcome.ack, message.clone(), Instant::now());

        if matches!(outcome.ack, Ack::Acked | Ack::AckedWithWarning) {
            self.shared.acked.record_ack(id);
            // A response that was in flight when the target changed came from the old target.
            if !session.until.is_cancelled() {
                self.shared.pending.record_target_ack();
            }
        }

        match end {
            Some(SessionEnd::Lost(why)) => Err(SessionEnd::Lost(message.unwrap_or(why))),
            Some(SessionEnd::Cancelled) => Err(SessionEnd::Cancelled),
            None if outcome.ack == Ack::Failed => {
                self.wait_for_deadline_or_plan(session, Some(Instant::now() + FAILURE_DELAY))
                    .await?;
                Ok(())
            }
            None => Ok(()),
        }
    }

    fn record_burst_result(&self, permit: Permit, ack: Ack) {
        if permit == Permit::Burst {
            self.shared.burst.record_result(ack);
        }
    }

    /// Returns true at `deadline`, or false if a new plan comes first. An end of the connection or a change of target
    /// ends the session.
    async fn wait_for_deadline_or_plan(
        &mut self,
        session: &mut WriterSession,
        deadline: Option<Instant>,
    ) -> Result<bool, SessionEnd> {
        tokio::select! {
            biased;
            () = &mut session.cancelled => Err(SessionEnd::Cancelled),
            changed = self.assignment.changed() => {
                self.assignment.mark_changed();
                changed.map(|()| false).map_err(|_| SessionEnd::Cancelled)
            }
            error = session.wire.wait_for_disconnect() => Err(error.into()),
            Some(()) = OptionFuture::from(deadline.map(|time| sleep_until(time.into()))) => Ok(true),
        }
    }
}

#[cfg(test)]
mod tests {
    use replab_data::work::write_ids::IdRange;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::WriterEvent;

    /// AuthenticationOk and ReadyForQuery; ParseComplete and ReadyForQuery.
    const WELCOME: [&[u8]; 2] = [b"R\0\0\0\x08\0\0\0\0Z\0\0\0\x05I", b"1\0\0\0\x04Z\0\0\0\x05I"];

    /// A client that may write as fast as it can, and its server's end of the connection: logged in, its INSERT
    /// prepared. It has come as far as it gets without an answer, for client and server are tasks of one thread.
    async fn connect_mock_server(shared: &Arc<WriterState>) -> TcpStream {
        let server = accept_log_in(shared, WriterConfig::default(), 0).await;
        while shared.pending.connected_and_in_flight(server.local_addr().ok()).0 == 0 {
            tokio::task::yield_now().await;
        }
        server
    }

    /// Starts a client that has written `last_seq` rows before, and answers its log-in.
    async fn accept_log_in(shared: &Arc<WriterState>, plan: WriterConfig, last_seq: u64) -> TcpStream {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = listener.local_addr().unwrap();
        let plan = WriterConfig {
            target: Some(target),
            clients: 1,
            ..plan
        };

        // The sender is gone: the plan won't change.
        let assignment = watch::channel(WriterAssignment {
            plan,
            until: shared.shutdown.child_token(),
        })
        .1;
        let mut client = WriterClient::new(1, Arc::clone(shared), assignment, Retirement::ByPlan(Arc::default()));
        client.seq = last_seq;
        tokio::spawn(client.run());

        let (mut server, _) = listener.accept().await.unwrap();
        for answer in WELCOME {
            assert_ne!(server.read(&mut [0; 4096]).await.unwrap(), 0, "it asks in one piece");
            server.write_all(answer).await.unwrap();
        }
        server
    }

    fn shared() -> Arc<WriterState> {
        Arc::new(WriterState::new(replab_pg::Secret::new("never asked for"), 1))
    }

    #[tokio::test]
    async fn paused_client_asks_for_its_earlier_writes_before_it_counts_as_connected() {
        let shared = shared();
        let paused = WriterConfig {
            paused: true,
            ..WriterConfig::default()
        };
        let mut server = accept_log_in(&shared, paused, 5).await;

        assert_ne!(server.read(&mut [0; 4096]).await.unwrap(), 0, "it sends a query");
        let (connected, _) = shared.pending.connected_and_in_flight(server.local_addr().ok());
        assert_eq!(connected, 0);
    }

    #[tokio::test]
    async fn write_is_recorded_before_it_is_sent() {
        let shared = shared();
        let mut server = connect_mock_server(&shared).await;
        assert_ne!(server.read(&mut [0; 4096]).await.unwrap(), 0);
        let tried = vec![IdRange {
            client: 1,
            first: 1,
            last: 1,
        }];
        let (events, _) = shared.pending.take_events_and_more_due(Instant::now());
        assert!(
            events.contains(&WriterEvent::PendingWrites {
                tried,
                completed: Vec::new()
            }),
            "{events:?}"
        );
    }

    /// A deterministic check of the order: while a write can't be recorded, none of its bytes are sent.
    #[tokio::test]
    async fn write_that_cannot_be_recorded_is_not_sent() {
        let shared = shared();
        let mut seq = 0;
        while shared
            .pending
            .try_record_attempt(WriteId { client: 2, seq }, Instant::now())
        {
            shared.pending.record_outcome(
                WriteId { client: 2, seq },
                [Ack::Acked, Ack::Failed][seq as usize % 2],
                None,
                Instant::now(),
            );
            seq += 1;
        }

        let mut server = connect_mock_server(&shared).await;
        shared.shutdown.cancel();
        let mut sent = Vec::new();
        server.read_to_end(&mut sent).await.unwrap();
        assert!(
            sent.is_empty(),
            "{} bytes of a write that isn't in the ledger",
            sent.len()
        );
    }
}

//! One writer: logs in, then writes and waits for each response in a loop.

use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use futures_util::future::OptionFuture;
use tokio::sync::watch;
use tokio::time::{sleep, sleep_until, timeout};
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::model::WriteId;
use crate::model::basics::terms::CommitLevel;
use crate::model::primaries::row_changes::WriteMix;
use crate::model::work::ledger::Ack;
use crate::pg::{Classifier, Insert, Wire, WireError};
use crate::workload::pace::Permit;
use crate::workload::shared::{WriterAssignment, WriterState};
use crate::workload::{ClientState, WriterConfig, thread};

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
    shared: Arc<WriterState>,
    assignment: watch::Receiver<WriterAssignment>,
    retired: Arc<AtomicBool>,
}

enum SessionEnd {
    Lost(String),
    /// The target has changed or is gone, or all writers end.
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
    level: CommitLevel,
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
        retired: Arc<AtomicBool>,
    ) -> Self {
        Self {
            number,
            seq: 0,
            shared,
            assignment,
            retired,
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
                    self.shared.pending.record_connected(self.number, target);
                    let end = self.write_until_session_ends(&mut session).await;
                    self.shared.acked.mark_in_doubt(self.number);
                    end
                }
                Err(end) => Err(end),
            };
            if let Err(SessionEnd::Lost(why)) = end {
                self.shared.pending.state(self.number, ClientState::Refused(why));
                tokio::select! {
                    () = sleep(backoff) => backoff = (backoff * 2).min(BACKOFF_MAX),
                    () = until.cancelled() => backoff = BACKOFF_MIN,
                }
            }
        }
        self.shared.pending.state(self.number, ClientState::Gone);
        self.shared.acked.remove_client(self.number);
    }

    fn should_stop(&self) -> bool {
        self.retired.load(Ordering::Relaxed) || self.shared.shutdown.is_cancelled()
    }

    async fn log_in(
        &self,
        target: SocketAddr,
        plan: &WriterConfig,
        target_changed: &CancellationToken,
    ) -> Result<WriterSession, SessionEnd> {
        let &WriterConfig {
            level,
            payload_bytes: payload,
            mix,
            ..
        } = plan;
        self.shared.pending.state(self.number, ClientState::Connecting);
        let application = format!("replab writer {}", self.number);
        let settings = [("synchronous_commit", level.word())];
        let work = async {
            let mut wire = thread::log_in(target, &self.shared.password, &application, &settings).await?;
            wire.prepare_write(mix).await?;
            Ok::<_, WireError>((wire, Insert::new(self.number, &"x".repeat(payload))?))
        };
        let done = tokio::select! {
            done = timeout(LOGIN_TIMEOUT, work) => done,
            () = target_changed.cancelled() => return Err(SessionEnd::Cancelled),
        };
        let (wire, insert) = done
            .map_err(|_| SessionEnd::Lost(format!("no answer to the log-in within {} s", LOGIN_TIMEOUT.as_secs())))??;
        let cancelled = Box::pin(target_changed.clone().cancelled_owned());
        let first = (self.seq > 0).then_some(self.seq + 1);
        Ok(WriterSession {
            wire,
            insert,
            level,
            payload,
            mix,
            first,
            cancelled,
            until: target_changed.clone(),
        })
    }

    /// Writes until the session ends, or the client.
    async fn write_until_session_ends(&mut self, session: &mut WriterSession) -> Result<(), SessionEnd> {
        let mut plan = self.assignment.borrow().plan.clone();
        while !self.should_stop() {
            if self.assignment.has_changed().unwrap_or(true) {
                plan = self.assignment.borrow_and_update().plan.clone();
                self.apply_plan(session, &plan).await?;
            }
            let permit = self
                .shared
                .pace
                .next_write_permit(&plan, &self.shared.burst, Instant::now);
            let is_time = match permit {
                Permit::Now => true,
                Permit::At(slot) => self.wait_for_deadline_or_plan(session, Some(slot)).await?,
                Permit::Idle => {
                    self.wait_for_deadline_or_plan(session, session.first.map(|_| Instant::now() + RECHECK_INTERVAL))
                        .await?
                }
            };
            if !is_time {
                continue;
            }
            if permit != Permit::Idle {
                self.write_one_row(session).await?;
            }
            // Not before the first write: a failover's downtime lasts until that is acknowledged.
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
        if session.payload != plan.payload_bytes {
            session.insert = Insert::new(self.number, &"x".repeat(plan.payload_bytes)).map_err(WireError::from)?;
            session.payload = plan.payload_bytes;
        }
        if (session.level, session.mix) == (plan.level, plan.mix) {
            return Ok(());
        }
        let WriterSession { wire, cancelled, .. } = session;
        let work = async {
            wire.set_synchronous_commit(plan.level.word()).await?;
            wire.prepare_write(plan.mix).await
        };
        tokio::select! {
            biased;
            () = cancelled => return Err(SessionEnd::Cancelled),
            done = work => done?,
        }
        (session.level, session.mix) = (plan.level, plan.mix);
        Ok(())
    }

    async fn write_one_row(&mut self, session: &mut WriterSession) -> Result<(), SessionEnd> {
        let id = WriteId {
            client: self.number,
            seq: self.seq + 1,
        };
        while !self.shared.pending.try_record_attempt(id, Instant::now()) {
            // The lab isn't consuming the recorded writes. Only a flush frees capacity, and it wakes all waiters.
            tokio::select! {
                () = self.shared.pending.has_capacity.notified() => {}
                () = &mut session.cancelled => return Err(SessionEnd::Cancelled),
            }
        }
        self.seq = id.seq;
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
            Some(Ok(outcome)) => {
                let end = (outcome.ack == Ack::Unknown)
                    .then(|| SessionEnd::Lost("an unexpected response to a write".to_owned()));
                (outcome, end)
            }
            Some(Err(error)) => (classifier.outcome_after_disconnect(), Some(error.into())),
            None => (classifier.outcome_after_disconnect(), Some(SessionEnd::Cancelled)),
        };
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
        match (end, outcome.ack) {
            (Some(SessionEnd::Lost(why)), _) => Err(SessionEnd::Lost(message.unwrap_or(why))),
            (Some(end), _) => Err(end),
            (None, Ack::Failed) => self
                .wait_for_deadline_or_plan(session, Some(Instant::now() + FAILURE_DELAY))
                .await
                .map(drop),
            (None, _) => Ok(()),
        }
    }

    /// Waits for a new plan (false), or until `time` (true). An end of the connection or a change of target ends the session.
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
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    use super::*;
    use crate::model::work::ledger::IdRange;
    use crate::workload::WriterEvent;

    /// AuthenticationOk and ReadyForQuery; ParseComplete and ReadyForQuery.
    const WELCOME: [&[u8]; 2] = [b"R\0\0\0\x08\0\0\0\0Z\0\0\0\x05I", b"1\0\0\0\x04Z\0\0\0\x05I"];

    /// A client that may write as fast as it can, and its server's end of the connection: logged in, its INSERT prepared. It has come
    /// as far as it gets without an answer, for client and server are tasks of one thread.
    async fn connect_mock_server(shared: &Arc<WriterState>) -> TcpStream {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = listener.local_addr().unwrap();
        let plan = WriterConfig {
            target: Some(target),
            clients: 1,
            ..WriterConfig::default()
        };
        // The sender is gone: the plan won't change.
        let assignment = watch::channel(WriterAssignment {
            plan,
            until: shared.shutdown.child_token(),
        })
        .1;
        tokio::spawn(WriterClient::new(1, Arc::clone(shared), assignment, Arc::default()).run());
        let (mut server, _) = listener.accept().await.unwrap();
        for answer in WELCOME {
            assert_ne!(server.read(&mut [0; 4096]).await.unwrap(), 0, "it asks in one piece");
            server.write_all(answer).await.unwrap();
        }
        while shared.pending.connected_and_in_flight(Some(target)).0 == 0 {
            tokio::task::yield_now().await;
        }
        server
    }

    fn shared() -> Arc<WriterState> {
        Arc::new(WriterState::new(crate::pg::Secret::new("never asked for"), 1))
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

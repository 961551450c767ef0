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
use crate::model::primaries::row_changes::Mix;
use crate::model::work::ledger::Ack;
use crate::pg::{Classifier, Insert, Wire, WireError};
use crate::workload::pace::Permit;
use crate::workload::shared::{Orders, SharedState};
use crate::workload::{ClientState, WriterPlan, thread};

const BACKOFF_MIN: Duration = Duration::from_millis(20);
const BACKOFF_MAX: Duration = Duration::from_millis(500);
/// Logging in to a frozen server must time out eventually. A write has no timeout.
const LOG_IN_LIMIT: Duration = Duration::from_secs(5);
/// The pause after a failed write: a standby refuses every write at once (25006), and so does a full disk.
const AFTER_FAILURE: Duration = Duration::from_millis(100);
/// How soon a server that is still a standby is asked again which writes it has.
const LOOK_AGAIN: Duration = Duration::from_millis(50);

#[derive(Debug)]
pub(super) struct Client {
    number: u32,
    seq: u64,
    shared: Arc<SharedState>,
    orders: watch::Receiver<Orders>,
    retired: Arc<AtomicBool>,
}

/// Why a session ends.
enum End {
    Lost(String),
    /// The target has changed or is gone, or all writers end.
    Recalled,
}

impl From<WireError> for End {
    fn from(error: WireError) -> Self {
        Self::Lost(error.to_string())
    }
}

struct Session {
    wire: Wire,
    insert: Insert,
    level: CommitLevel,
    payload: usize,
    mix: Option<Mix>,
    /// The client's first number in this session, until the server has reported which earlier writes it has.
    first: Option<u64>,
    recalled: Pin<Box<WaitForCancellationFutureOwned>>,
    /// Cancelled when the target changes.
    until: CancellationToken,
}

impl Client {
    pub(super) fn new(
        number: u32,
        shared: Arc<SharedState>,
        orders: watch::Receiver<Orders>,
        retired: Arc<AtomicBool>,
    ) -> Self {
        Self { number, seq: 0, shared, orders, retired }
    }

    pub(super) async fn run(mut self) {
        let mut backoff = BACKOFF_MIN;
        while !self.is_over() {
            let Orders { plan, until } = self.orders.borrow_and_update().clone();
            let Some(target) = plan.target else {
                tokio::select! {
                    Ok(()) = self.orders.changed() => {}
                    () = self.shared.end.cancelled() => {}
                }
                continue;
            };
            let end = match self.log_in(target, &plan, &until).await {
                Ok(mut session) => {
                    backoff = BACKOFF_MIN;
                    self.shared.pending.connected(self.number, target);
                    let end = self.work(&mut session).await;
                    self.shared.acked.doubt(self.number);
                    end
                }
                Err(end) => Err(end),
            };
            if let Err(End::Lost(why)) = end {
                self.shared.pending.state(self.number, ClientState::Refused(why));
                tokio::select! {
                    () = sleep(backoff) => backoff = (backoff * 2).min(BACKOFF_MAX),
                    () = until.cancelled() => backoff = BACKOFF_MIN,
                }
            }
        }
        self.shared.pending.state(self.number, ClientState::Gone);
        self.shared.acked.gone(self.number);
    }

    fn is_over(&self) -> bool {
        self.retired.load(Ordering::Relaxed) || self.shared.end.is_cancelled()
    }

    async fn log_in(&self, target: SocketAddr, plan: &WriterPlan, until: &CancellationToken) -> Result<Session, End> {
        let &WriterPlan { level, payload_bytes: payload, mix, .. } = plan;
        self.shared.pending.state(self.number, ClientState::Connecting);
        let application = format!("replab writer {}", self.number);
        let settings = [("synchronous_commit", level.word())];
        let work = async {
            let mut wire = thread::log_in(target, &self.shared.password, &application, &settings).await?;
            wire.prepare_write(mix).await?;
            Ok::<_, WireError>((wire, Insert::new(self.number, &"x".repeat(payload))?))
        };
        let done = tokio::select! {
            done = timeout(LOG_IN_LIMIT, work) => done,
            () = until.cancelled() => return Err(End::Recalled),
        };
        let (wire, insert) =
            done.map_err(|_| End::Lost(format!("no answer to the log-in within {} s", LOG_IN_LIMIT.as_secs())))??;
        let recalled = Box::pin(until.clone().cancelled_owned());
        let first = (self.seq > 0).then_some(self.seq + 1);
        Ok(Session { wire, insert, level, payload, mix, first, recalled, until: until.clone() })
    }

    /// Writes until the session ends, or the client.
    async fn work(&mut self, session: &mut Session) -> Result<(), End> {
        let mut plan = self.orders.borrow().plan.clone();
        while !self.is_over() {
            if self.orders.has_changed().unwrap_or(true) {
                plan = self.orders.borrow_and_update().plan.clone();
                self.adapt(session, &plan).await?;
            }
            let permit = self.shared.pace.permit(&plan, &self.shared.extra, Instant::now);
            let is_time = match permit {
                Permit::Now => true,
                Permit::At(slot) => self.rest(session, Some(slot)).await?,
                Permit::Idle => self.rest(session, session.first.map(|_| Instant::now() + LOOK_AGAIN)).await?,
            };
            if !is_time {
                continue;
            }
            if permit != Permit::Idle {
                self.write(session).await?;
            }
            // Not before the first write: a failover's downtime lasts until that is acknowledged.
            self.look_back(session).await?;
        }
        Ok(())
    }

    /// Asks once which writes of earlier sessions the server has. The others are lost: no read can show them.
    async fn look_back(&self, session: &mut Session) -> Result<(), End> {
        let Some(first) = session.first else { return Ok(()) };
        let newest = tokio::select! {
            biased;
            () = &mut session.recalled => return Err(End::Recalled),
            newest = session.wire.newest_before(self.number, first) => newest,
        };
        if let Some(newest) = newest? {
            self.shared.acked.found(self.number, newest, first);
            session.first = None;
        }
        Ok(())
    }

    async fn adapt(&self, session: &mut Session, plan: &WriterPlan) -> Result<(), End> {
        if session.payload != plan.payload_bytes {
            session.insert = Insert::new(self.number, &"x".repeat(plan.payload_bytes)).map_err(WireError::from)?;
            session.payload = plan.payload_bytes;
        }
        if (session.level, session.mix) == (plan.level, plan.mix) {
            return Ok(());
        }
        let Session { wire, recalled, .. } = session;
        let work = async {
            wire.set_level(plan.level.word()).await?;
            wire.prepare_write(plan.mix).await
        };
        tokio::select! {
            biased;
            () = recalled => return Err(End::Recalled),
            done = work => done?,
        }
        (session.level, session.mix) = (plan.level, plan.mix);
        Ok(())
    }

    async fn write(&mut self, session: &mut Session) -> Result<(), End> {
        let id = WriteId { client: self.number, seq: self.seq + 1 };
        while !self.shared.pending.tried(id, Instant::now()) {
            // The lab isn't consuming the recorded writes. Only a flush frees capacity, and it wakes all waiters.
            tokio::select! {
                () = self.shared.pending.room.notified() => {}
                () = &mut session.recalled => return Err(End::Recalled),
            }
        }
        self.seq = id.seq;
        let mut classifier = Classifier::default();
        let exchange = async {
            session.wire.send(session.insert.with(id.seq)).await?;
            session.wire.answer(&mut classifier).await
        };
        let answer = tokio::select! {
            biased;
            answer = exchange => Some(answer),
            () = &mut session.recalled => None,
        };
        let (outcome, end) = match answer {
            Some(Ok(outcome)) => {
                let end = (outcome.ack == Ack::Unknown).then(|| End::Lost("an unexpected response to a write".to_owned()));
                (outcome, end)
            }
            Some(Err(error)) => (classifier.closed(), Some(error.into())),
            None => (classifier.closed(), Some(End::Recalled)),
        };
        let said = outcome.said.map(|said| said.to_string());
        self.shared.pending.settled(id, outcome.ack, said.clone(), Instant::now());
        if matches!(outcome.ack, Ack::Acked | Ack::AckedWithWarning) {
            self.shared.acked.acked(id);
            // A response that was in flight when the target changed came from the old target.
            if !session.until.is_cancelled() {
                self.shared.pending.acked_there();
            }
        }
        match (end, outcome.ack) {
            (Some(End::Lost(why)), _) => Err(End::Lost(said.unwrap_or(why))),
            (Some(end), _) => Err(end),
            (None, Ack::Failed) => self.rest(session, Some(Instant::now() + AFTER_FAILURE)).await.map(drop),
            (None, _) => Ok(()),
        }
    }

    /// Waits for a new plan (false), or until `time` (true). An end of the connection or a change of target ends the session.
    async fn rest(&mut self, session: &mut Session, time: Option<Instant>) -> Result<bool, End> {
        tokio::select! {
            biased;
            () = &mut session.recalled => Err(End::Recalled),
            changed = self.orders.changed() => {
                self.orders.mark_changed();
                changed.map(|()| false).map_err(|_| End::Recalled)
            }
            error = session.wire.ended() => Err(error.into()),
            Some(()) = OptionFuture::from(time.map(|time| sleep_until(time.into()))) => Ok(true),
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
    async fn server_of_a_client(shared: &Arc<SharedState>) -> TcpStream {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let target = listener.local_addr().unwrap();
        let plan = WriterPlan { target: Some(target), clients: 1, ..WriterPlan::default() };
        // The sender is gone: the plan won't change.
        let orders = watch::channel(Orders { plan, until: shared.end.child_token() }).1;
        tokio::spawn(Client::new(1, Arc::clone(shared), orders, Arc::default()).run());
        let (mut server, _) = listener.accept().await.unwrap();
        for answer in WELCOME {
            assert_ne!(server.read(&mut [0; 4096]).await.unwrap(), 0, "it asks in one piece");
            server.write_all(answer).await.unwrap();
        }
        while shared.pending.counts(Some(target)).0 == 0 {
            tokio::task::yield_now().await;
        }
        server
    }

    fn shared() -> Arc<SharedState> {
        Arc::new(SharedState::new(crate::pg::Secret::new("never asked for"), 1))
    }

    #[tokio::test]
    async fn a_write_is_in_the_ledger_when_its_bytes_arrive() {
        let shared = shared();
        let mut server = server_of_a_client(&shared).await;
        assert_ne!(server.read(&mut [0; 4096]).await.unwrap(), 0);
        let tried = vec![IdRange { client: 1, first: 1, last: 1 }];
        let (told, _) = shared.pending.take(Instant::now());
        assert!(told.contains(&WriterEvent::PendingWrites { tried, settled: Vec::new() }), "{told:?}");
    }

    /// A deterministic check of the order: while a write can't be recorded, none of its bytes are sent.
    #[tokio::test]
    async fn a_write_that_cannot_be_booked_is_not_sent() {
        let shared = shared();
        let mut seq = 0;
        while shared.pending.tried(WriteId { client: 2, seq }, Instant::now()) {
            shared.pending.settled(
                WriteId { client: 2, seq },
                [Ack::Acked, Ack::Failed][seq as usize % 2],
                None,
                Instant::now(),
            );
            seq += 1;
        }
        let mut server = server_of_a_client(&shared).await;
        shared.end.cancel();
        let mut sent = Vec::new();
        server.read_to_end(&mut sent).await.unwrap();
        assert!(sent.is_empty(), "{} bytes of a write that isn't in the ledger", sent.len());
    }
}

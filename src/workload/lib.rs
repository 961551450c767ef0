//! Clients: writers that insert rows continuously and report attempts and outcomes, and readers (`readers`) that
//! compare what they read with the acknowledged writes (`acked_writes`). A writer knows one server at a time, the
//! target.
//!
//! All writers are tasks of one thread with a runtime of its own (`writer_thread`), so that a write wakes no other
//! thread. A client (`client`) records a write before its bytes go out, and its outcome when it is answered. Both go
//! into one accumulator of ranges (`pending_writes`), which is sent to the lab every 20 ms, or at once after an idle
//! period. `pace` says when a client may write.
//!
//! # Guarantees
//!
//! - A number is used once: a client that reconnects keeps counting, and a removed client never returns.
//! - Every write is first tried and then completed exactly once: `tried = acked + warned + failed + unknown + in
//!   flight`.
//! - Recorded writes are never dropped: when the lab doesn't consume them, the clients stop before there are too many.
//! - Time decides no outcome. A write without an answer stays in flight until it is answered or its connection ends. A
//!   change of target ends the connection, and so does [`Writers::stop`].

mod acked_writes;
mod burst;
mod client;
mod messages;
mod pace;
mod pending_writes;
mod readers;
mod shared;
mod thread;
mod writer_thread;

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use replab_data::WriteId;
use replab_data::primaries::write_mix::WriteMix;
use replab_data::terms::CommitLevel;
use replab_data::work::write_ids::{Ack, IdRange};
use replab_data::work::writer::Burst;
use replab_pg::Secret;
use shared::WriterState;
use thread::ClientThread;
use tokio::sync::mpsc;

pub use acked_writes::AckedWrites;
pub use messages::{build_read_plan, plan, spawn_read_metrics_forwarder, spawn_write_event_forwarder};
pub use pending_writes::Latency;
pub use readers::{ReadPlan, ReaderPool};

#[derive(Clone, Debug, PartialEq)]
pub struct WriterConfig {
    /// Where to write; None while no primary is known: the clients wait.
    pub target: Option<SocketAddr>,
    /// The target's name, reported with the first acknowledged write there.
    pub name: String,
    pub clients: u32,
    /// Writes per second of all clients together; None: as fast as they are answered.
    pub rate: Option<f64>,
    /// The `synchronous_commit` that their sessions set, if any.
    pub level: Option<CommitLevel>,
    /// That of their role or their database. They log in again when it changes.
    pub login_level: Option<CommitLevel>,
    /// Finish what is in flight, then write only what [`Writers::request_write_burst`] asks for.
    pub paused: bool,
    /// Finish what is in flight, then write nothing at all, not even on command.
    pub held: bool,
    /// Size of each row's payload.
    pub payload_bytes: usize,
    /// What a write changes besides its new row.
    pub mix: Option<WriteMix>,
}

impl Default for WriterConfig {
    fn default() -> Self {
        Self {
            target: None,
            name: String::new(),
            clients: 0,
            rate: None,
            level: None,
            login_level: None,
            paused: false,
            held: false,
            payload_bytes: 32,
            mix: None,
        }
    }
}

/// The state of a client's connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ClientState {
    /// It tries to log in.
    Connecting,
    /// It is logged in. [`WriterEvent::InFlight`] has its writes that wait for an answer.
    Connected,
    /// It was refused or lost its connection, and tries again. The reason is safe for a terminal.
    Refused(String),
    /// It has stopped permanently: the plan has fewer clients.
    Gone,
}

/// What the writers report. `PendingWrites` come in order and are never dropped.
#[derive(Clone, Debug, PartialEq)]
pub enum WriterEvent {
    /// The weakest level of the commits in each of the following `PendingWrites`.
    CommitLevel(CommitLevel),
    /// What was tried and completed since the last event. A write never completes before it was tried.
    PendingWrites {
        /// Writes about to go out.
        tried: Vec<IdRange>,
        /// Writes with their outcome.
        completed: Vec<(IdRange, Ack)>,
    },
    /// The first write on a new target was acknowledged. Sent at once, with the target's name.
    FirstAck(String),
    /// Write latency during the last half second. Sent while there are any, and once when there are none.
    Latency(Latency),
    /// Writes that have waited longer than 50 ms, with their wait in milliseconds, longest first. Sent ten times a
    /// second, and once when there are none.
    InFlight(Vec<(WriteId, u64)>),
    /// Clients whose state has changed.
    Clients(BTreeMap<u32, ClientState>),
    /// The server's last message about a failed or warned write, or before the connection ended.
    ServerMessage(String),
    /// The progress of a burst, whenever more of its writes have a result.
    Burst(Burst),
    /// This is the write that [`Writers::request_marked_write`] has asked for.
    Marked(WriteId),
}

/// The running writers. Dropping it ends them; [`Writers::stop`] also waits for their last events.
#[derive(Debug)]
pub struct Writers {
    thread: ClientThread<WriterConfig>,
    shared: Arc<WriterState>,
}

impl Writers {
    /// Starts the thread. Clients log in as `replab_writer` with `password`; their numbers start at `first_client`.
    /// Give `events` capacity for a few dozen messages: the clients stop when it isn't drained.
    pub fn spawn(password: Secret, first_client: u32, events: mpsc::Sender<WriterEvent>) -> io::Result<Self> {
        let shared = Arc::new(WriterState::new(password, first_client));
        let run = |plan| writer_thread::run(Arc::clone(&shared), plan, first_client, events);
        Ok(Self {
            thread: ClientThread::spawn("writers", run)?,
            shared,
        })
    }

    /// Changes the plan. Clients notice before their next write; another target ends their connections at once.
    pub fn set_plan(&self, plan: WriterConfig) {
        self.thread.set_plan(plan);
    }

    pub fn plan(&self) -> WriterConfig {
        self.thread.plan.borrow().clone()
    }

    /// The acknowledged writes of its clients, for readers.
    pub fn acked_writes(&self) -> Arc<AckedWrites> {
        Arc::clone(&self.shared.acked)
    }

    /// How many clients are logged in at this address, and how many writes are in flight.
    pub fn connected_and_in_flight(&self, address: Option<SocketAddr>) -> (usize, usize) {
        self.shared.pending.connected_and_in_flight(address)
    }

    /// Whether a pause has reached the clients, and their last writes have been answered.
    pub fn is_drained(&self) -> bool {
        self.shared.is_paused.load(Ordering::SeqCst) && self.connected_and_in_flight(None).1 == 0
    }

    /// Asks for writes on command, as fast as they are answered: also while paused, and with one client if the plan has
    /// none. Without a target they wait for one.
    pub fn request_write_burst(&self, count: u64) {
        self.shared.burst.add_writes(count);
        // Wakes the writers' thread.
        self.thread.plan.send_modify(|_| {});
    }

    /// Asks for a burst of one write, which is reported as [`WriterEvent::Marked`]. If all clients are waiting for their
    /// commits, one more logs in for it.
    pub fn request_marked_write(&self) {
        self.shared.burst.add_marked_write();
        self.thread.plan.send_modify(|_| {});
    }

    /// Ends all clients and returns when the last events are sent, so something must be receiving them. Writes in
    /// flight become unknown.
    pub async fn stop(self) {
        self.thread.stop().await;
    }
}

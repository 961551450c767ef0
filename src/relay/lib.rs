//! A link between two servers as a relay with faults: one TCP listener for each directed pair.
//!
//! A relay outlives restarts of both ends: it dials its upstream again for each connection, at the newest address.
//! Changed [`RelayFaults`] apply immediately:
//!
//! - `cut`: silence in a direction. Nothing is read or written, open connections stay open, and the end of a connection
//!   isn't passed on either. New connections are accepted and left unanswered while either direction is cut. After the
//!   heal traffic resumes: no byte of a live connection is lost or reordered, as with a network that drops packets
//!   until TCP retransmits them.
//! - `refuse`: open connections are reset, and new ones as soon as they arrive. A half that is a Unix socket can't be
//!   reset: it is closed.
//! - `slow`: every byte of a direction arrives later by the delay, give or take the jitter, in order. A new connection
//!   waits a round trip.
//! - `expires_us`: a connection is reset this long after it was opened.
//! - `rate`: bytes a second in a direction, over all connections together.
//!
//! Faults combine. TCP's own acknowledgements don't pass through a relay, so data continues in one direction while the
//! other is cut.
//!
//! During a cut, what is in flight waits in the relay's socket buffers (bounded by `SOCKET_BUFFER`), one chunk of the
//! pump, and the delay line. [`Relay::close_all_connections`] discards that data when either server exits.

mod count;
mod delay;
mod dial;
pub mod faults;
pub mod helper;
pub mod listener;
pub mod packet_drop;
mod protocol;
pub mod proxy;
pub mod psql;
mod pump;
pub mod sockets;
mod streams;
mod throttle;
mod trace;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, LazyLock};

use count::TrafficCounters;
use dial::UpstreamStream;
use helper::RelayHelper;
use listener::Listener;
use throttle::TokenBucket;
use tokio::net::{TcpSocket, TcpStream};
use tokio::runtime::{self, Handle};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

pub use count::RelayStats;
pub use dial::DialTarget;
pub use faults::RelayFaults;
pub use listener::{ListenAddress, Subnet};
pub use trace::{Passage, RelayTrace, TraceRequest};

/// Size in bytes of the socket buffer for each direction of a connection on each side. Linux doubles it.
const SOCKET_BUFFER: u32 = 128 * 1024;

/// Where a relay runs.
#[derive(Clone, Debug)]
pub enum RelaySite {
    /// In this process, at this listen address.
    Host(ListenAddress),
    /// In the sidecar (the helper) on the nodes' network, on a port that the whole network can reach.
    Sidecar(RelayHelper),
}

impl From<ListenAddress> for RelaySite {
    fn from(listen_address: ListenAddress) -> Self {
        Self::Host(listen_address)
    }
}

/// A running relay. Dropping it closes the listener and all connections.
#[derive(Debug)]
pub struct Relay {
    address: SocketAddr,
    link: Arc<LinkState>,
    helper: Option<RelayHelper>,
    /// Accepts connections and owns their tasks, or sends the relay's changes to the helper.
    _work: AbortOnDropHandle<()>,
}

/// What a relay shares with its connections.
#[derive(Debug)]
struct LinkState {
    upstream: watch::Receiver<Option<DialTarget>>,
    faults: watch::Sender<RelayFaults>,
    /// How often [`Relay::notify_upstream_ready`] was called.
    ready_signals: watch::Sender<u64>,
    /// How often [`Relay::close_all_connections`] was called.
    close_requests: watch::Sender<u64>,
    counts: TrafficCounters,
    /// One for each direction.
    buckets: [TokenBucket; 2],
    trace: trace::LinkTrace,
}

impl Relay {
    /// Forwards each connection to the current `upstream`. A connection waits while that is None, and is closed if
    /// nothing listens there.
    pub fn listen_at(site: impl Into<RelaySite>, upstream: watch::Receiver<Option<DialTarget>>) -> io::Result<Self> {
        Self::start(site.into(), upstream)
    }

    /// This isn't generic, so that the relay's tasks are compiled in this crate, which is optimised.
    fn start(site: RelaySite, upstream: watch::Receiver<Option<DialTarget>>) -> io::Result<Self> {
        let _runtime_guard = relay_runtime()?.enter();
        let link = Arc::new(LinkState {
            upstream,
            faults: watch::Sender::default(),
            ready_signals: watch::Sender::default(),
            close_requests: watch::Sender::default(),
            counts: TrafficCounters::default(),
            buckets: Default::default(),
            trace: trace::LinkTrace::default(),
        });

        let (address, helper, work) = match site {
            RelaySite::Host(listen_address) => {
                let listener = Listener::bind(listen_address)?;
                let address = listener.address();
                let work = tokio::spawn(serve(listener, Arc::clone(&link)));
                (address, None, work)
            }
            RelaySite::Sidecar(helper) => {
                let (port, work) = helper.add_relay(&link)?;
                (SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)), Some(helper), work)
            }
        };

        Ok(Self {
            address,
            link,
            helper,
            _work: AbortOnDropHandle::new(work),
        })
    }

    pub fn port(&self) -> u16 {
        self.address.port()
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The helper that it runs in; None: it runs in this process.
    pub fn helper(&self) -> Option<RelayHelper> {
        self.helper.clone()
    }

    /// Sets the faults of this link. Setting the same ones again changes nothing.
    pub fn set_faults(&self, faults: RelayFaults) {
        self.link
            .faults
            .send_if_modified(|current| std::mem::replace(current, faults) != faults);
    }

    /// Signals that the upstream has started and responds. Connections that it never answered are closed: Podman holds
    /// a published port itself before the port leads to the container, and a connection made then never gets an answer
    /// (seen with Podman 5.8).
    pub fn notify_upstream_ready(&self) {
        self.link.ready_signals.send_modify(|times| *times += 1);
    }

    /// Closes all connections, because one server exited or the relay gets a different upstream. Data in flight is
    /// lost. During a cut, the peers only notice after the heal.
    pub fn close_all_connections(&self) {
        self.link.close_requests.send_modify(|times| *times += 1);
    }

    pub fn faults(&self) -> RelayFaults {
        *self.link.faults.borrow()
    }

    /// The traffic counters so far.
    pub fn stats(&self) -> RelayStats {
        self.link.counts.snapshot()
    }

    /// The counters, including everything either end has received: the relay thread counts bytes just after forwarding
    /// them.
    pub async fn synced_stats(&self) -> RelayStats {
        self.wait_for_faults_applied().await;
        self.stats()
    }

    /// Waits until the latest faults are in force. Times out after a second if the helper is down, since it then has no
    /// relays.
    pub async fn wait_for_faults_applied(&self) {
        let runtime = relay_runtime();
        if let Some(helper) = &self.helper {
            helper.wait_until_changes_applied().await;
        } else if let Ok(runtime) = runtime {
            // The relays' thread runs this task after those that the change has woken.
            let _ = runtime.spawn(async {}).await;
        }
    }
}

/// The one thread of all relays: a message that passes wakes this thread and no other. In a runtime of several threads,
/// the one that waits for events may have to wake another to carry the message. The thread starts with the first relay
/// and ends with the program.
fn relay_runtime() -> io::Result<&'static Handle> {
    static RELAYS: LazyLock<io::Result<Handle>> = LazyLock::new(|| {
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let run_forever = move || runtime.block_on(std::future::pending::<()>());
        std::thread::Builder::new()
            .name("relays".to_owned())
            .spawn(run_forever)?;
        Ok(handle)
    });
    RELAYS
        .as_ref()
        .map_err(|error| io::Error::new(error.kind(), error.to_string()))
}

/// Accepts connections. If so configured, the listener closes while the upstream is known to be down; open connections
/// are unaffected.
async fn serve(mut listener: Listener, link: Arc<LinkState>) {
    let closes_when_down = listener.closes_when_down();
    loop {
        tokio::select! {
            () = listener.accept_forever(|downstream| Arc::clone(&link).forward(downstream)) => {}
            () = link.wait_for_upstream_state(true), if closes_when_down => {}
        }
        listener.close();
        link.wait_for_upstream_state(false).await;
    }
}

impl LinkState {
    /// Returns when the upstream is known to be down if `want_down`, and otherwise when it no longer is. A cut hides
    /// that it is down.
    async fn wait_for_upstream_state(&self, want_down: bool) {
        let mut upstream = self.upstream.clone();
        let mut faults = self.faults.subscribe();
        loop {
            let is_down = *upstream.borrow_and_update() == Some(DialTarget::Down);
            let is_known_down = is_down && !faults.borrow_and_update().is_cut();
            if is_known_down == want_down {
                return;
            }

            tokio::select! {
                Ok(()) = upstream.changed() => {}
                _ = faults.changed() => {}
            }
        }
    }

    /// Relays one accepted connection until it ends, or until a fault resets it.
    async fn forward(self: Arc<Self>, mut downstream: TcpStream) {
        let _counted = self.counts.track_open_connection();
        let mut upstream_stream = None;
        tokio::select! {
            biased;
            () = faults::wait_for_faults(&self.faults, RelayFaults::resets_connections) => {}
            () = faults::wait_for_connection_expiry(&self.faults) => {}
            done = self.dial_and_pump(&mut downstream, &mut upstream_stream) => {
                if let Err(error) = done {
                    tracing::debug!(%error, "relayed connection ended");
                }
                // `refuse` may have been set at the same time.
                if !self.faults.borrow().resets_connections() {
                    return;
                }
            }
        }

        faults::close_with_reset(downstream);
        if let Some(UpstreamStream::Left(tcp_stream)) = upstream_stream {
            faults::close_with_reset(tcp_stream);
        }
    }

    /// Connects to the upstream and copies in both directions. The new connection is stored in `upstream_stream`, so
    /// that the caller can reset it after cancelling this.
    async fn dial_and_pump(
        &self,
        downstream: &mut TcpStream,
        upstream_stream: &mut Option<UpstreamStream>,
    ) -> io::Result<()> {
        downstream.set_nodelay(true)?;
        faults::simulate_handshake_delay(&self.faults).await;

        // From here on the connection belongs to this upstream.
        let close_requests = self.close_requests.subscribe();
        let Some(connected) = dial::connect_upstream(self.upstream.clone()).await? else {
            return Ok(());
        };

        pump::copy_bidirectional(downstream, upstream_stream.insert(connected), self, close_requests).await
    }
}

fn limit_buffers(socket: &TcpSocket) -> io::Result<()> {
    socket.set_recv_buffer_size(SOCKET_BUFFER)?;
    socket.set_send_buffer_size(SOCKET_BUFFER)
}

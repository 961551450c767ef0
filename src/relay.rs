//! A link between two servers as a relay with faults: one TCP listener for each directed pair.
//!
//! A relay outlives restarts of both ends: it dials its upstream again for each connection, at the newest address. Changed [`Faults`] apply immediately:
//!
//! - `cut`: silence in a direction. Nothing is read or written, open connections stay open, and the end of a connection isn't passed on either. New
//!   connections are accepted and left unanswered while either direction is cut. After the heal traffic resumes: no byte of a live connection
//!   is lost or reordered, as with a network that drops packets until TCP retransmits them.
//! - `refuse`: open connections are reset, and new ones as soon as they arrive. A half that is a Unix socket can't be reset: it is closed.
//! - `slow`: every byte of a direction arrives later by the delay, give or take the jitter, in order. A new connection waits a round trip.
//! - `expires_us`: a connection is reset this long after it was opened.
//! - `rate`: bytes a second in a direction, over all connections together.
//!
//! Faults combine. TCP's own acknowledgements don't pass through a relay, so data continues in one direction while the other is cut.
//!
//! During a cut, what is in flight waits in the relay's socket buffers (bounded by `SOCKET_BUFFER`), one chunk of the pump, and the delay line.
//! [`Relay::hang_up`] discards that data when either server exits.

mod count;
mod delay;
mod dial;
mod faults;
pub mod helper;
mod listener;
mod pump;
pub mod sockets;
mod streams;
mod talk;
pub mod tap;
mod throttle;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, LazyLock};

use tokio::net::{TcpSocket, TcpStream};
use tokio::runtime::{self, Handle};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use count::Counts;
use dial::Far;
use helper::Helper;
use listener::Listener;
use throttle::Bucket;

use crate::model::locked;

pub use count::Reading;
pub use dial::Dialled;
pub use faults::Faults;
pub use listener::{Door, Subnet};

/// Size in bytes of the socket buffer for each direction of a connection on each side. Linux doubles it.
const SOCKET_BUFFER: u32 = 128 * 1024;

/// Where a relay runs.
#[derive(Clone, Debug)]
pub enum Site {
    /// In this process, at this listen address.
    Here(Door),
    /// In the sidecar (the helper) on the nodes' network, on a port that the whole network can reach.
    Beside(Helper),
}

impl From<Door> for Site {
    fn from(door: Door) -> Self {
        Self::Here(door)
    }
}

/// A running relay. Dropping it closes the listener and all connections.
#[derive(Debug)]
pub struct Relay {
    address: SocketAddr,
    link: Arc<Link>,
    helper: Option<Helper>,
    /// Accepts connections and owns their tasks, or sends the relay's changes to the helper.
    _work: AbortOnDropHandle<()>,
}

/// What a relay shares with its connections.
#[derive(Debug)]
struct Link {
    upstream: watch::Receiver<Option<Dialled>>,
    faults: watch::Sender<Faults>,
    /// How often [`Relay::upstream_answers`] and [`Relay::hang_up`] were called.
    answers: watch::Sender<u64>,
    hung_up: watch::Sender<u64>,
    counts: Counts,
    /// One for each direction.
    buckets: [Bucket; 2],
}

impl Relay {
    /// Forwards each connection to the current `upstream`. A connection waits while that is None, and is closed if nothing listens there.
    pub fn at(site: impl Into<Site>, upstream: watch::Receiver<Option<Dialled>>) -> io::Result<Self> {
        let _here = thread()?.enter();
        let (faults, answers, hung_up, counts, buckets) = Default::default();
        let link = Arc::new(Link { upstream, faults, answers, hung_up, counts, buckets });
        let (address, helper, work) = match site.into() {
            Site::Here(door) => {
                let listener = Listener::bind(door)?;
                (listener.address(), None, tokio::spawn(serve(listener, Arc::clone(&link))))
            }
            Site::Beside(helper) => {
                let (port, work) = helper.add_relay(&link)?;
                (SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)), Some(helper), work)
            }
        };
        Ok(Self { address, link, helper, _work: AbortOnDropHandle::new(work) })
    }

    pub fn port(&self) -> u16 {
        self.address.port()
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The helper that it runs in; None: it runs in this process.
    pub fn helper(&self) -> Option<Helper> {
        self.helper.clone()
    }

    /// Sets the faults of this link. Setting the same ones again changes nothing.
    pub fn set(&self, faults: Faults) {
        self.link.faults.send_if_modified(|now| std::mem::replace(now, faults) != faults);
    }

    /// Signals that the upstream has started and responds. Connections that it never answered are closed: Podman holds a published
    /// port itself before the port leads to the container, and a connection made then never gets an answer (seen with Podman 5.8).
    pub fn upstream_answers(&self) {
        self.link.answers.send_modify(|times| *times += 1);
    }

    /// Closes all connections, because one server exited or the relay gets a different upstream. Data in flight is lost.
    /// During a cut, the peers only notice after the heal.
    pub fn hang_up(&self) {
        self.link.hung_up.send_modify(|times| *times += 1);
    }

    /// The faults in force.
    pub fn faults(&self) -> Faults {
        *self.link.faults.borrow()
    }

    /// The traffic counters so far.
    pub fn reading(&self) -> Reading {
        self.link.counts.reading()
    }

    /// The counters, including everything either end has received: the relay thread counts bytes just after forwarding them.
    pub async fn whole_reading(&self) -> Reading {
        self.obeys().await;
        self.reading()
    }

    /// Waits until the latest faults are in force. Times out after a second if the helper is down, since it then has no relays.
    pub async fn obeys(&self) {
        match (&self.helper, thread()) {
            (Some(helper), _) => drop(helper.heard().await),
            (None, Ok(relays)) => drop(relays.spawn(async {}).await),
            (None, Err(_)) => {}
        }
    }
}

/// The one thread of all relays: a message that passes wakes this thread and no other. In a runtime of several threads, the one that waits for
/// events may have to wake another to carry the message. The thread starts with the first relay and ends with the program.
fn thread() -> io::Result<&'static Handle> {
    static RELAYS: LazyLock<io::Result<Handle>> = LazyLock::new(|| {
        let runtime = runtime::Builder::new_current_thread().enable_all().build()?;
        let handle = runtime.handle().clone();
        let live = move || runtime.block_on(std::future::pending::<()>());
        std::thread::Builder::new().name("relays".to_owned()).spawn(live)?;
        Ok(handle)
    });
    RELAYS.as_ref().map_err(|error| io::Error::new(error.kind(), error.to_string()))
}

/// Accepts connections. If so configured, the listener closes while the upstream is known to be down; open connections are unaffected.
async fn serve(mut listener: Listener, link: Arc<Link>) {
    let shuts = listener.shuts();
    loop {
        tokio::select! {
            () = listener.accept(|near| Arc::clone(&link).carry(near)) => {}
            () = link.until_down(true), if shuts => {}
        }
        listener.shut();
        link.until_down(false).await;
    }
}

impl Link {
    /// Returns when the upstream is known to be down, or no longer is. A cut hides that it is down.
    async fn until_down(&self, down: bool) {
        let (mut upstream, mut faults) = (self.upstream.clone(), self.faults.subscribe());
        loop {
            let nowhere = *upstream.borrow_and_update() == Some(Dialled::Nowhere);
            if (nowhere && !faults.borrow_and_update().is_cut()) == down {
                return;
            }
            tokio::select! {
                Ok(()) = upstream.changed() => {}
                _ = faults.changed() => {}
            }
        }
    }

    async fn carry(self: Arc<Self>, mut near: TcpStream) {
        let _counted = self.counts.open();
        let mut far = None;
        tokio::select! {
            biased;
            () = faults::until(&self.faults, Faults::refuses) => {}
            () = faults::expiry(&self.faults) => {}
            done = self.dial_and_pump(&mut near, &mut far) => {
                if let Err(error) = done {
                    tracing::debug!(%error, "relayed connection ended");
                }
                // `refuse` may have been set at the same time.
                if !self.faults.borrow().refuses() {
                    return;
                }
            }
        }
        faults::reset(near);
        if let Some(Far::Left(far)) = far {
            faults::reset(far);
        }
    }

    async fn dial_and_pump(&self, near: &mut TcpStream, far: &mut Option<Far>) -> io::Result<()> {
        near.set_nodelay(true)?;
        faults::handshake(&self.faults).await;
        // From here on the connection belongs to this upstream.
        let hung_up = self.hung_up.subscribe();
        let Some(reached) = dial::reach(self.upstream.clone()).await? else { return Ok(()) };
        pump::both_ways(near, far.insert(reached), self, hung_up).await
    }
}

fn limit_buffers(socket: &TcpSocket) -> io::Result<()> {
    socket.set_recv_buffer_size(SOCKET_BUFFER)?;
    socket.set_send_buffer_size(SOCKET_BUFFER)
}

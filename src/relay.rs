//! A link between two servers as a relay with faults: one TCP listener for each directed pair.
//!
//! A relay outlives restarts of both ends: it dials its upstream anew for each connection, at the newest address. Changed [`Faults`] hold at once:
//!
//! - `cut`: silence in a direction. Nothing is read or written, open connections stay open, and the end of a connection isn't passed on either. New
//!   connections are accepted and left unanswered while either direction is cut. After the heal everything goes on: no byte of a living connection
//!   is lost or reordered, as with a network that drops packets until TCP retransmits them.
//! - `refuse`: open connections are reset, and new ones as soon as they arrive. A half that is a Unix socket can't be reset: it is closed.
//! - `slow`: every byte of a direction arrives later by the delay, give or take the jitter, in order. A new connection waits a round trip.
//! - `expires_us`: a connection is reset this long after it was opened.
//! - `rate`: bytes a second in a direction, over all connections together.
//!
//! Faults combine. TCP's own acknowledgements don't pass through a relay, so data one way flows on while the other way is cut.
//!
//! During a cut, what is in flight waits in the relay's socket buffers (bounded by [`SOCKET_BUFFER`]), one chunk of the pump, and the delay line.
//! [`Relay::hang_up`] throws that away when one of the two servers has ended: what it had sent arrives no more.

mod count;
mod cut;
mod delay;
mod dial;
mod expire;
pub mod helper;
mod listener;
mod pump;
mod refuse;
pub mod sockets;
mod streams;
mod talk;
pub mod tap;
mod throttle;

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::runtime::{self, Handle};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until};

use crate::model::network::links::Lane;
use dial::Far;
use helper::Helper;
use talk::Way;
use throttle::Bucket;

pub use count::{Counts, Reading};
pub use dial::Dialled;
pub use listener::{Door, Subnet};

/// Size in bytes of the socket buffer for each direction of a connection on each side. Linux doubles it.
pub const SOCKET_BUFFER: u32 = 128 * 1024;

/// The faults of one link. The default is a healthy link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Faults {
    /// From the connecting side to the upstream. Refusal and expiry are taken from here alone.
    pub up: Lane,
    /// From the upstream to the connecting side.
    pub down: Lane,
}

impl Faults {
    /// A healthy link.
    pub fn none() -> Self {
        Self::default()
    }

    /// Silence both ways.
    pub fn cut() -> Self {
        let lane = Lane { cut: true, ..Lane::default() };
        Self { up: lane, down: lane }
    }

    fn lane(&self, way: Way) -> &Lane {
        if way == Way::Up { &self.up } else { &self.down }
    }

    fn round_trip(&self) -> Duration {
        let delay = |lane: &Lane| lane.slow.map_or(0, |slow| slow.delay_us);
        Duration::from_micros(delay(&self.up) + delay(&self.down))
    }
}

/// Where a relay runs.
#[derive(Clone, Debug)]
pub enum Site {
    /// In this process, listening at this door.
    Here(Door),
    /// In the helper on the nodes' network, at a port of its own that the whole network can reach.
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
    faults: watch::Sender<Faults>,
    answers: watch::Sender<u64>,
    hung_up: watch::Sender<u64>,
    counts: Arc<Counts>,
    helper: Option<Helper>,
    /// Accepts connections, or sends the relay's changes to the helper.
    work: AbortHandle,
}

impl Relay {
    /// Listens at `listen`, where port 0 lets the system choose one: see [`Relay::at`].
    pub fn start(listen: SocketAddr, upstream: watch::Receiver<Option<Dialled>>) -> io::Result<Self> {
        Self::at(Door::at(listen), upstream)
    }

    /// Passes each connection on to the current `upstream`. While that is None, a connection waits. Where nobody listens, it is closed at once.
    pub fn at(site: impl Into<Site>, upstream: watch::Receiver<Option<Dialled>>) -> io::Result<Self> {
        let _here = thread()?.enter();
        let (faults, faults_rx) = watch::channel(Faults::default());
        let (answers, answers_rx) = watch::channel(0);
        let (hung_up, hung_up_rx) = watch::channel(0);
        let counts = Arc::new(Counts::default());
        let buckets = Arc::new([Bucket::new(), Bucket::new()]);
        let link = Link {
            upstream,
            faults: faults_rx,
            answers: answers_rx,
            hung_up: hung_up_rx,
            counts: Arc::clone(&counts),
            buckets,
        };
        let (address, helper, work) = match site.into() {
            Site::Here(door) => {
                let (address, work) = serve(door, link)?;
                (address, None, work)
            }
            Site::Beside(helper) => {
                let (port, work) = helper.begin(link)?;
                (SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)), Some(helper), work)
            }
        };
        Ok(Self { address, faults, answers, hung_up, counts, helper, work })
    }

    /// The port it listens on.
    pub fn port(&self) -> u16 {
        self.address.port()
    }

    /// The address it listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// The helper that it runs in; None: it runs in this process.
    pub fn helper(&self) -> Option<Helper> {
        self.helper.clone()
    }

    /// Sets the faults of this link. Setting the same ones again changes nothing.
    pub fn set(&self, faults: Faults) {
        self.faults.send_if_modified(|now| {
            let differs = *now != faults;
            *now = faults;
            differs
        });
    }

    /// The upstream was started and answers by now. A connection that it has never answered leads elsewhere, and is ended: Podman holds a published
    /// port itself before the port leads to the container, and a connection made then never gets an answer (seen with Podman 5.8).
    pub fn upstream_answers(&self) {
        self.answers.send_modify(|times| *times += 1);
    }

    /// Ends all connections, because a server at one end is gone, or because the relay gets another upstream and that one's faults. What is on
    /// its way is lost. Behind a cut nobody hears of it before the heal.
    pub fn hang_up(&self) {
        self.hung_up.send_modify(|times| *times += 1);
    }

    /// The faults in force.
    pub fn faults(&self) -> Faults {
        *self.faults.borrow()
    }

    /// What has passed so far.
    pub fn reading(&self) -> Reading {
        self.counts.reading()
    }

    /// The same, including all that either end has received by now: the relays' thread counts bytes right after it has handed them on.
    pub async fn whole_reading(&self) -> Reading {
        self.obeys().await;
        self.reading()
    }

    /// Returns when the newest faults are in force, or after a second if the helper is away: then it has no relays.
    pub async fn obeys(&self) {
        match (&self.helper, thread()) {
            (Some(helper), _) => drop(helper.heard().await),
            (None, Ok(relays)) => drop(relays.spawn(async {}).await),
            (None, Err(_)) => {}
        }
    }
}

fn serve(door: Door, link: Link) -> io::Result<(SocketAddr, AbortHandle)> {
    let listener = listen(&door)?;
    let address = listener.local_addr()?;
    let door = door.with_port(address.port());
    let keeper = door.shuts().then(|| door.socket()).transpose()?;
    let work = async move {
        match keeper {
            Some(keeper) => open_and_shut(listener, door, link, keeper).await,
            None => accept(&listener, door, &link, &mut JoinSet::new()).await,
        }
    };
    Ok((address, tokio::spawn(work).abort_handle()))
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

impl Drop for Relay {
    fn drop(&mut self) {
        // The accepting task owns the connections' tasks: they end with it.
        self.work.abort();
    }
}

#[derive(Clone, Debug)]
struct Link {
    upstream: watch::Receiver<Option<Dialled>>,
    faults: watch::Receiver<Faults>,
    answers: watch::Receiver<u64>,
    hung_up: watch::Receiver<u64>,
    counts: Arc<Counts>,
    buckets: Arc<[Bucket; 2]>,
}

impl Link {
    fn bucket(&self, way: Way) -> &Bucket {
        &self.buckets[usize::from(way == Way::Down)]
    }

    /// Returns when the upstream is known to be down (`away`), or no longer is. Behind a cut nobody can learn that it is down.
    async fn until_away(&mut self, away: bool) {
        loop {
            let nowhere = *self.upstream.borrow_and_update() == Some(Dialled::Nowhere);
            let cut = {
                let faults = self.faults.borrow_and_update();
                faults.up.cut || faults.down.cut
            };
            if (nowhere && !cut) == away {
                return;
            }
            let changed = tokio::select! {
                change = self.upstream.changed() => change,
                change = self.faults.changed() => change,
            };
            if changed.is_err() {
                std::future::pending::<()>().await;
            }
        }
    }
}

fn listen(door: &Door) -> io::Result<TcpListener> {
    let socket = door.socket()?;
    // Accepted connections inherit the sizes.
    size(&socket)?;
    socket.listen(256)
}

/// Listens unless the upstream is known to be down. Open connections end by themselves. `_keeper` holds the port and never listens.
async fn open_and_shut(mut listener: TcpListener, door: Door, mut link: Link, _keeper: TcpSocket) {
    let mut connections = JoinSet::new();
    loop {
        let mut watched = link.clone();
        tokio::select! {
            () = accept(&listener, door, &link, &mut connections) => {}
            () = watched.until_away(true) => {}
        }
        drop(listener);
        link.until_away(false).await;
        listener = loop {
            match listen(&door) {
                Ok(listener) => break listener,
                Err(error) => {
                    tracing::warn!(%error, "relay can't listen again");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        };
    }
}

async fn accept(listener: &TcpListener, door: Door, link: &Link, connections: &mut JoinSet<()>) {
    loop {
        tokio::select! {
            accepted = listener.accept() => match accepted {
                // From beyond this machine: not let in, and not counted.
                Ok((stream, _)) if !door.lets_in(&stream) => refuse::reset(stream),
                Ok((stream, _)) => {
                    connections.spawn(relay_connection(stream, link.clone()));
                }
                Err(error) => {
                    // Out of file descriptors, most likely. One becomes free when a connection ends; nothing else can be awaited.
                    tracing::warn!(%error, "relay can't accept");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn relay_connection(mut near: TcpStream, mut link: Link) {
    let _counted = link.counts.open();
    let mut far = None;
    let (mut refuse_rx, mut expire_rx) = (link.faults.clone(), link.faults.clone());
    let opened = Instant::now();
    tokio::select! {
        biased;
        () = refuse::in_force(&mut refuse_rx) => {}
        () = expire::is_due(&mut expire_rx, opened) => {}
        done = dial_and_pump(&mut near, &mut far, &mut link) => {
            if let Err(error) = done {
                tracing::debug!(%error, "relayed connection ended");
            }
            // `refuse` may have been set at the same time.
            if !refuse::applies(&refuse_rx.borrow()) {
                return;
            }
        }
    }
    refuse::reset(near);
    if let Some(Far::Left(far)) = far {
        refuse::reset(far);
    }
}

async fn dial_and_pump(near: &mut TcpStream, far: &mut Option<Far>, link: &mut Link) -> io::Result<()> {
    near.set_nodelay(true)?;
    shake_hands(link).await;
    // From here on the connection belongs to this upstream.
    link.hung_up.borrow_and_update();
    let Some(reached) = dial::reach(&mut link.upstream).await? else { return Ok(()) };
    pump::both_ways(near, far.insert(reached), link).await
}

/// Waits as long as TCP's handshake would take: until nothing is cut, and for the round trip's delay.
async fn shake_hands(link: &mut Link) {
    let came = Instant::now();
    loop {
        cut::open(&mut link.faults).await;
        let wait = link.faults.borrow_and_update().round_trip();
        tokio::select! {
            () = sleep_until(came + wait) => return,
            // The relay is being dropped, and this connection with it.
            change = link.faults.changed() => if change.is_err() { return },
        }
    }
}

fn size(socket: &TcpSocket) -> io::Result<()> {
    socket.set_recv_buffer_size(SOCKET_BUFFER)?;
    socket.set_send_buffer_size(SOCKET_BUFFER)
}

//! The addresses that an application uses in an exam. Each tap forwards to a node, inspects the traffic, and can hold
//! back a chosen message.
//!
//! Unlike other relays, a tap that gets another node keeps its open connections, as a name in DNS does. And its cut
//! drops packets in the kernel, so that the application's `tcp_user_timeout` and keepalives work as on a real network.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::io;
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use replab_data::{NodeName, lock_ignoring_poison};
use replab_relay::listener::{ListenAddress, Listener};
use replab_relay::sockets::{self, SocketEntry};
use replab_relay::{faults, packet_drop};
use socket2::SockRef;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use crate::conversation::ProtocolTracker;
use crate::evidence::Evidence;
use crate::{WireEvent, WriteEffect};

/// The tap that leads to a standby. A tap has the name of its environment variable.
pub const STANDBY: &str = "REPLAB_STANDBY";
/// The tap that leads to the primary.
pub const PRIMARY: &str = "REPLAB_PRIMARY";
/// Interval for polling the application's sockets during a cut.
const SOCKET_POLL_INTERVAL: Duration = Duration::from_millis(200);
const CHUNK: usize = 32 << 10;

/// The network as the application sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TapNetwork {
    /// The node that each tap leads to, by the tap's name.
    pub routes: BTreeMap<String, NodeName>,
    /// Where the nodes are.
    pub nodes: BTreeMap<NodeName, SocketAddr>,
    /// Nodes whose taps refuse connections.
    pub down: BTreeSet<NodeName>,
    /// The node that no packet reaches.
    pub cut: Option<NodeName>,
    /// The trap that the next matching message to or from this node triggers. It fires once.
    pub trap: Option<(NodeName, Trap)>,
    /// Whether a trap holds a message back.
    pub holds: bool,
}

/// Injects a fault at the same point of the application's work each time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trap {
    /// A request is held back, so that it meets the fault.
    HoldRequest,
    /// The answer to a commit with at least this effect is held back, and then lost with its connection.
    LoseCommit(WriteEffect),
    /// The answer to the first write of an open transaction is held back.
    HoldTransaction,
    /// The cut begins with the answer to a commit, which still arrives.
    CutAfterCommit,
}

/// What all taps of an exam share.
#[derive(Debug)]
pub struct Taps {
    /// Changes apply immediately.
    pub network: watch::Sender<TapNetwork>,
    evidence: Mutex<Evidence>,
    /// Why the last cut could not be applied to a socket.
    cut_error: Mutex<Option<io::Error>>,
    started: Instant,
    connections: AtomicU64,
    /// The last snapshot of this machine's sockets, which all connections behind a cut share.
    sockets: Mutex<Option<(Instant, Vec<SocketEntry>)>>,
}

impl Default for Taps {
    fn default() -> Self {
        Self {
            network: watch::Sender::default(),
            evidence: Mutex::default(),
            cut_error: Mutex::default(),
            started: Instant::now(),
            connections: AtomicU64::default(),
            sockets: Mutex::default(),
        }
    }
}

impl Taps {
    /// What the taps have seen.
    pub fn evidence(&self) -> MutexGuard<'_, Evidence> {
        lock_ignoring_poison(&self.evidence)
    }

    /// The clock of the evidence, in milliseconds.
    pub fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    /// Why a cut has failed since the last call. What the application did during such a cut proves nothing.
    pub fn take_cut_error(&self) -> Option<io::Error> {
        lock_ignoring_poison(&self.cut_error).take()
    }

    fn set_packet_dropping(&self, socket: &impl AsFd, drops: bool) {
        // A socket that refuses the option has never dropped anything, so failing to stop does no harm.
        if let Err(error) = packet_drop::set_dropping(socket, drops)
            && drops
        {
            *lock_ignoring_poison(&self.cut_error) = Some(error);
        }
    }

    /// The application's end of a connection, while it keeps that open.
    fn application_socket(&self, client_stream: &TcpStream) -> Option<SocketEntry> {
        let ends = (client_stream.peer_addr().ok()?, client_stream.local_addr().ok()?);
        let mut snapshot = lock_ignoring_poison(&self.sockets);
        if snapshot
            .as_ref()
            .is_some_and(|(taken_at, _)| taken_at.elapsed() >= SOCKET_POLL_INTERVAL)
        {
            *snapshot = None;
        }

        let (_, all) = snapshot.get_or_insert_with(|| (Instant::now(), sockets::list_established_connections()));
        all.iter().find(|socket| (socket.local, socket.peer) == ends).copied()
    }

    /// Opens the tap of this name, where port 0 lets the system choose one. Dropping the handle closes it with all its
    /// connections.
    pub fn open_tap(self: &Arc<Self>, name: &str, at: SocketAddr) -> io::Result<(SocketAddr, AbortOnDropHandle<()>)> {
        let listener = Listener::bind(ListenAddress::on_loopback(at).close_when_down())?;
        let address = listener.address();
        let task = tokio::spawn(Arc::clone(self).serve(name.to_owned(), listener));
        Ok((address, AbortOnDropHandle::new(task)))
    }

    async fn serve(self: Arc<Self>, name: String, mut listener: Listener) {
        let mut changes = self.network.subscribe();
        loop {
            let network = changes.borrow_and_update().clone();
            let Some(node) = network.routes.get(&name) else { return };
            let is_cut = network.cut.as_ref() == Some(node);
            let forward = |client_stream| {
                self.evidence().uses_standby |= name == STANDBY;
                TapConnection::new(&self, node).forward(client_stream)
            };
            let accept = async {
                if network.down.contains(node) && !is_cut {
                    // Drivers try their next host only after a refusal.
                    listener.close();
                    return pending().await;
                }
                self.set_packet_dropping(listener.reopen().await, is_cut);
                listener.accept_forever(forward).await;
            };

            tokio::select! {
                biased;
                _ = changes.changed() => {}
                () = accept => {}
            }
        }
    }
}

/// Whether bytes have arrived that the tap hasn't read. The kernel has acknowledged them, if they came before the cut.
fn has_unread_bytes(stream: &TcpStream) -> bool {
    let peeked = SockRef::from(stream).peek(&mut [MaybeUninit::uninit()]);
    peeked.is_ok_and(|count| count > 0)
}

struct TapConnection {
    taps: Arc<Taps>,
    number: u64,
    node: NodeName,
    conversation: Mutex<ProtocolTracker>,
}

impl TapConnection {
    fn new(taps: &Arc<Taps>, node: &NodeName) -> Self {
        let number = taps.connections.fetch_add(1, Ordering::Relaxed);
        Self {
            taps: Arc::clone(taps),
            number,
            node: node.clone(),
            conversation: Mutex::default(),
        }
    }

    fn record(&self, events: Vec<WireEvent>) {
        let mut evidence = self.taps.evidence();
        for event in events {
            evidence.record_wire_event(self.taps.now_ms(), self.number, &self.node, event);
        }
    }

    async fn wait_for_network(&self, condition: impl Fn(&TapNetwork) -> bool) {
        let _ = self.taps.network.subscribe().wait_for(condition).await;
    }

    async fn forward(self, mut client_stream: TcpStream) {
        self.record(vec![WireEvent::Opened]);
        let is_cut = |network: &TapNetwork| network.cut.as_ref() == Some(&self.node);
        tokio::select! {
            _ = self.copy_bidirectional(&mut client_stream) => {}
            () = self.wait_for_network(is_cut) => {}
        }

        let ended = lock_ignoring_poison(&self.conversation).on_connection_closed();
        self.record(ended);

        if is_cut(&self.taps.network.borrow()) {
            self.taps.set_packet_dropping(&client_stream, true);
            tokio::select! {
                () = self.wait_for_application_close(&client_stream) => {}
                () = self.wait_for_network(|network| !is_cut(network)) => {}
            }
            self.taps.set_packet_dropping(&client_stream, false);
            faults::close_with_reset(client_stream);
        }

        self.record(vec![WireEvent::Closed]);
    }

    /// Returns when the application closes its end. No packets arrive during a cut, so this polls the machine's list of
    /// sockets, which may miss one now and then.
    async fn wait_for_application_close(&self, client_stream: &TcpStream) {
        let mut missed = 0;
        while missed < 3 {
            let socket = self.taps.application_socket(client_stream);
            missed = if socket.is_some() { 0 } else { missed + 1 };
            if socket.is_some_and(|socket| socket.unacknowledged > 0 || has_unread_bytes(client_stream)) {
                self.record(vec![WireEvent::RequestSent]);
            }
            tokio::time::sleep(SOCKET_POLL_INTERVAL).await;
        }
    }

    async fn copy_bidirectional(&self, client_stream: &mut TcpStream) -> io::Result<()> {
        let address = self
            .taps
            .network
            .borrow()
            .nodes
            .get(&self.node)
            .copied()
            .ok_or(io::ErrorKind::NotFound)?;
        let mut server_stream = TcpStream::connect(address).await?;
        client_stream.set_nodelay(true).and(server_stream.set_nodelay(true))?;

        let (requests, to_program) = client_stream.split();
        let (responses, to_server) = server_stream.split();
        tokio::select! {
            done = self.forward_requests(requests, to_server) => done,
            done = self.forward_responses(responses, to_program) => done,
        }
    }

    async fn forward_requests(&self, mut requests: ReadHalf<'_>, mut to_server: WriteHalf<'_>) -> io::Result<()> {
        let mut chunk = vec![0; CHUNK];
        while let count @ 1.. = requests.read(&mut chunk).await? {
            let (events, has_server_answered) = {
                let mut conversation = lock_ignoring_poison(&self.conversation);
                let events = conversation.on_client_bytes(&chunk[..count]);
                (events, conversation.has_server_answered())
            };

            // A server that accepts a connection during its shutdown waits a minute for the first packet, so that
            // one is never held.
            if !has_server_answered {
                self.record(events);
            } else if self.trigger_trap(events).is_some() {
                self.wait_for_network(|network| !network.holds).await;
            }

            // A failed write doesn't end the connection, because the server's final messages may still be in
            // flight.
            let _ = to_server.write_all(&chunk[..count]).await;
        }
        Ok(())
    }

    async fn forward_responses(&self, mut responses: ReadHalf<'_>, mut to_program: WriteHalf<'_>) -> io::Result<()> {
        let mut chunk = vec![0; CHUNK];
        let mut unsent = Vec::new();
        while let count @ 1.. = responses.read(&mut chunk).await? {
            let (events, is_committing) = {
                let mut conversation = lock_ignoring_poison(&self.conversation);
                let events = conversation.on_server_bytes(&chunk[..count], &mut unsent);
                (events, conversation.is_committing())
            };

            match self.trigger_trap(events) {
                // The reply to a commit is held until it is complete, so that a trap can withhold all of it.
                None if is_committing => continue,
                None => {}
                Some(Trap::CutAfterCommit) => self.taps.set_packet_dropping(to_program.as_ref(), true),
                Some(Trap::HoldTransaction | Trap::HoldRequest) => {
                    self.wait_for_network(|network| !network.holds).await;
                }
                Some(Trap::LoseCommit(_)) => {
                    self.wait_for_network(|network| !network.holds).await;
                    break;
                }
            }

            to_program.write_all(&unsent).await?;
            unsent.clear();
        }
        Ok(())
    }

    /// Records events. If they trigger the trap, it starts the cut or the hold, and returns the trap. A commit whose
    /// reply the trap loses is recorded as withheld.
    fn trigger_trap(&self, mut events: Vec<WireEvent>) -> Option<Trap> {
        let commit_effect = |event: &WireEvent| {
            if let WireEvent::Committed(commit) = event {
                Some(commit.effect)
            } else {
                None
            }
        };
        let committed = events.iter().filter_map(commit_effect).max();

        let fits = |(node, trap): &mut (NodeName, Trap)| match trap {
            _ if *node != self.node => false,
            Trap::HoldRequest => events.contains(&WireEvent::RequestSent),
            Trap::HoldTransaction => events.contains(&WireEvent::InTransaction),
            Trap::LoseCommit(least) => committed >= Some(*least),
            Trap::CutAfterCommit => committed.is_some(),
        };

        let mut triggered = None;
        self.taps.network.send_if_modified(|network| {
            triggered = network.trap.take_if(fits).map(|(_, trap)| trap);
            match triggered {
                Some(Trap::CutAfterCommit) => network.cut = Some(self.node.clone()),
                Some(_) => network.holds = true,
                None => {}
            }
            triggered.is_some()
        });

        if matches!(triggered, Some(Trap::LoseCommit(_))) {
            let withhold = |event| {
                if let WireEvent::Committed(commit) = event {
                    WireEvent::Withheld(commit)
                } else {
                    event
                }
            };
            events = events.into_iter().map(withhold).collect();
        }

        self.record(events);
        triggered
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::io::Write as _;

    use crate::evidence::Takeover;
    use replab_data::work::exam::Trial;

    use super::*;

    #[tokio::test]
    async fn request_that_arrived_just_before_a_cut_hangs() {
        let any_port = SocketAddr::from(([127, 0, 0, 1], 0));
        let old: NodeName = "p".parse().unwrap();
        let new: NodeName = "s1".parse().unwrap();
        let server = tokio::net::TcpListener::bind(any_port).await.unwrap();
        let taps = Arc::new(Taps::default());
        taps.network.send_modify(|network| {
            network.routes.insert(PRIMARY.to_owned(), old.clone());
            network.nodes.insert(old.clone(), server.local_addr().unwrap());
        });
        let (address, _tap) = taps.open_tap(PRIMARY, any_port).unwrap();
        let mut application = TcpStream::connect(address).await.unwrap().into_std().unwrap();
        application.set_nodelay(true).unwrap();

        // Once the tap has forwarded a byte, it reads again only after the runtime has polled the sockets.
        application.write_all(b"\0").unwrap();
        let (mut forwarded, _) = server.accept().await.unwrap();
        forwarded.read_u8().await.unwrap();

        // The tap shares this thread, so it sees the cut first.
        application.write_all(b"\0").unwrap();
        taps.network.send_modify(|network| network.cut = Some(old.clone()));

        let much_later = 60_000;
        taps.evidence().start_fault(0, &old, 1_000);
        taps.evidence()
            .record_cluster_writable(much_later, &new, Takeover::Standby);
        let hangs = || {
            let report = taps
                .evidence()
                .verdict(Trial::Cut, much_later, 1_000, Some("has ended"));
            report.is_some_and(|report| report.metrics.hanging_connections == 1)
        };
        let deadline = Instant::now() + Duration::from_secs(20);
        while !hangs() {
            assert!(Instant::now() < deadline, "timed out waiting for a hanging connection");
            tokio::task::yield_now().await;
        }
    }
}

//! The addresses that an application uses in an exam. Each tap forwards to a node, inspects the traffic, and can hold back a chosen response.
//!
//! Unlike other relays, a tap that gets another node keeps its open connections, as a name in DNS does. And its cut drops packets in the kernel,
//! so that the application's `tcp_user_timeout` and keepalives work as on a real network.

use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use socket2::SockRef;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

use super::listener::{Door, Listener};
use super::sockets::{self, Socket};
use super::{faults, locked};
use crate::exam::Seen;
use crate::exam::judge::Evidence;
use crate::model::NodeName;
use crate::pg::conversation::Conversation;

/// The tap that leads to a standby. A tap has the name of its variable.
pub const STANDBY: &str = "REPLAB_STANDBY";
/// The tap that leads to the primary.
pub const PRIMARY: &str = "REPLAB_PRIMARY";
/// Interval for polling the application's sockets during a cut.
const LOOK: Duration = Duration::from_millis(200);
const CHUNK: usize = 32 << 10;

/// The network as the application sees it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Network {
    /// The node that each tap leads to, by the tap's name.
    pub routes: BTreeMap<String, NodeName>,
    /// Where the nodes are.
    pub nodes: BTreeMap<NodeName, SocketAddr>,
    /// Nodes whose taps refuse connections.
    pub down: BTreeSet<NodeName>,
    /// The node that no packet reaches.
    pub cut: Option<NodeName>,
    /// The trap that this node's next matching response triggers. It fires once.
    pub trap: Option<(NodeName, Trap)>,
    /// Whether a trap holds an answer back.
    pub holds: bool,
}

/// Injects a fault at the same point of the application's work each time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trap {
    /// The answer to a commit is held back, and then lost with its connection.
    LoseCommit,
    /// The same for a commit of a new row.
    LoseInsert,
    /// The answer to a write in an open transaction is held back.
    HoldTransaction,
    /// The cut begins with the answer to a commit, which still arrives.
    CutAfterCommit,
}

/// What all taps of an exam share.
#[derive(Debug)]
pub struct Taps {
    /// Changes apply immediately.
    pub network: watch::Sender<Network>,
    evidence: Mutex<Evidence>,
    began: Instant,
    connections: AtomicU64,
    functions: Vec<String>,
    /// The last snapshot of this machine's sockets, which all connections behind a cut share.
    sockets: Mutex<Option<(Instant, Vec<Socket>)>>,
}

impl Taps {
    /// A query that calls one of these functions counts as a write.
    pub fn new(functions: Vec<String>) -> Self {
        let (network, evidence, connections, sockets) = Default::default();
        Self { network, evidence, began: Instant::now(), connections, functions, sockets }
    }

    /// What the taps have seen.
    pub fn evidence(&self) -> MutexGuard<'_, Evidence> {
        locked(&self.evidence)
    }

    /// The clock of the evidence, in milliseconds.
    pub fn now(&self) -> u64 {
        self.began.elapsed().as_millis() as u64
    }

    /// The application's end of a connection, while it keeps that open.
    fn other_end(&self, near: &TcpStream) -> Option<Socket> {
        let ends = (near.peer_addr().ok()?, near.local_addr().ok()?);
        let mut last = locked(&self.sockets);
        last.take_if(|(at, _)| at.elapsed() >= LOOK);
        let (_, all) = last.get_or_insert_with(|| (Instant::now(), sockets::established()));
        all.iter().find(|socket| (socket.local, socket.peer) == ends).copied()
    }

    /// Opens the tap of this name, where port 0 lets the system choose one. Dropping the handle closes it with all its connections.
    pub fn tap(self: &Arc<Self>, name: &str, at: SocketAddr) -> io::Result<(SocketAddr, AbortOnDropHandle<()>)> {
        let listener = Listener::bind(Door::at(at).shutting())?;
        let at = listener.address();
        Ok((at, AbortOnDropHandle::new(tokio::spawn(Arc::clone(self).serve(name.to_owned(), listener)))))
    }

    async fn serve(self: Arc<Self>, name: String, mut listener: Listener) {
        let mut changes = self.network.subscribe();
        loop {
            let network = changes.borrow_and_update().clone();
            let Some(node) = network.routes.get(&name) else { return };
            let is_cut = network.cut.as_ref() == Some(node);
            let carry = |near| {
                self.evidence().uses_standby |= name == STANDBY;
                Connection::new(&self, node).carry(near)
            };
            let accept = async {
                if network.down.contains(node) && !is_cut {
                    // Drivers try their next host only after a refusal.
                    listener.shut();
                    return pending().await;
                }
                drop_packets(&listener.reopen().await.into(), is_cut);
                listener.accept(carry).await;
            };
            tokio::select! {
                biased;
                _ = changes.changed() => {}
                () = accept => {}
            }
        }
    }
}

/// A socket filter that keeps no byte of any packet needs no privileges, and touches no firewall.
#[cfg(target_os = "linux")]
fn drop_packets(socket: &SockRef<'_>, drops: bool) {
    const RETURN: u16 = 0x06;
    let keep_nothing = [socket2::SockFilter::new(RETURN, 0, 0, 0)];
    drop(if drops { socket.attach_filter(&keep_nothing) } else { socket.detach_filter() });
}

#[cfg(not(target_os = "linux"))]
fn drop_packets(_: &SockRef<'_>, _: bool) {}

struct Connection {
    taps: Arc<Taps>,
    number: u64,
    node: NodeName,
    talk: Mutex<Conversation>,
}

impl Connection {
    fn new(taps: &Arc<Taps>, node: &NodeName) -> Self {
        let number = taps.connections.fetch_add(1, Ordering::Relaxed);
        let talk = Mutex::new(Conversation::new(&taps.functions));
        Self { taps: Arc::clone(taps), number, node: node.clone(), talk }
    }

    fn note(&self, seen: Vec<Seen>) {
        let mut evidence = self.taps.evidence();
        for seen in seen {
            evidence.note(self.taps.now(), self.number, &self.node, seen);
        }
    }

    async fn until(&self, holds: impl Fn(&Network) -> bool) {
        drop(self.taps.network.subscribe().wait_for(holds).await);
    }

    async fn carry(self, mut near: TcpStream) {
        self.note(vec![Seen::Opened]);
        let is_cut = |network: &Network| network.cut.as_ref() == Some(&self.node);
        tokio::select! {
            _ = self.both_ways(&mut near) => {}
            () = self.until(is_cut) => {}
        }
        let ended = locked(&self.talk).end();
        self.note(ended);
        if is_cut(&self.taps.network.borrow()) {
            drop_packets(&(&near).into(), true);
            tokio::select! {
                () = self.watch_program(&near) => {}
                () = self.until(|network| !is_cut(network)) => {}
            }
            drop_packets(&(&near).into(), false);
            faults::reset(near);
        }
        self.note(vec![Seen::Closed]);
    }

    /// No packets arrive during a cut, but the application's socket is on this machine. Returns when the application closes it.
    async fn watch_program(&self, near: &TcpStream) {
        let mut missed = 0;
        while missed < 3 {
            let socket = self.taps.other_end(near);
            missed = if socket.is_some() { 0 } else { missed + 1 };
            if socket.is_some_and(|socket| socket.unacknowledged > 0) {
                self.note(vec![Seen::Asked]);
            }
            tokio::time::sleep(LOOK).await;
        }
    }

    async fn both_ways(&self, near: &mut TcpStream) -> io::Result<()> {
        let address = self.taps.network.borrow().nodes.get(&self.node).copied().ok_or(io::ErrorKind::NotFound)?;
        let mut far = TcpStream::connect(address).await?;
        near.set_nodelay(true).and(far.set_nodelay(true))?;
        let ((mut questions, mut to_program), (mut answers, mut to_server)) = (near.split(), far.split());
        let up = async {
            let mut chunk = vec![0; CHUNK];
            while let count @ 1.. = questions.read(&mut chunk).await? {
                let seen = locked(&self.talk).client_says(&chunk[..count]);
                self.note(seen);
                // The server's final messages may still be in flight.
                drop(to_server.write_all(&chunk[..count]).await);
            }
            Ok(())
        };
        let down = async {
            let mut chunk = vec![0; CHUNK];
            while let count @ 1.. = answers.read(&mut chunk).await? {
                let seen = locked(&self.talk).server_says(&chunk[..count]);
                match self.spring(seen) {
                    None => {}
                    Some(Trap::CutAfterCommit) => drop_packets(&to_program.as_ref().into(), true),
                    Some(Trap::HoldTransaction) => self.until(|network| !network.holds).await,
                    Some(Trap::LoseCommit | Trap::LoseInsert) => {
                        self.until(|network| !network.holds).await;
                        break;
                    }
                }
                to_program.write_all(&chunk[..count]).await?;
            }
            Ok(())
        };
        tokio::select! {
            done = up => done,
            done = down => done,
        }
    }

    /// Records a response and returns the trap that it triggered.
    fn spring(&self, seen: Vec<Seen>) -> Option<Trap> {
        let commit = seen.iter().find_map(|seen| if let Seen::Committed(writes) = seen { Some(*writes) } else { None });
        let fits = |(node, trap): &mut (NodeName, Trap)| match trap {
            _ if *node != self.node => false,
            Trap::HoldTransaction => seen.contains(&Seen::InTransaction),
            Trap::LoseInsert => commit.is_some_and(|writes| writes.inserts),
            Trap::LoseCommit | Trap::CutAfterCommit => commit.is_some(),
        };
        let mut sprung = None;
        self.taps.network.send_if_modified(|network| {
            sprung = network.trap.take_if(fits).map(|(_, trap)| trap);
            match sprung {
                Some(Trap::CutAfterCommit) => network.cut = Some(self.node.clone()),
                Some(_) => network.holds = true,
                None => {}
            }
            sprung.is_some()
        });
        let withheld = commit.filter(|_| matches!(sprung, Some(Trap::LoseCommit | Trap::LoseInsert)));
        self.note(withheld.map_or(seen, |writes| vec![Seen::Withheld(writes)]));
        sprung
    }
}

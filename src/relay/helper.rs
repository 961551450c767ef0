//! Relays in a sidecar container on the nodes' network (the helper), for nodes that can't reach this host.
//!
//! One stream connects to the helper. It carries each relay's desired state, its counters, and connections to addresses
//! that only the helper can reach (`streams`). Only the latest complete state of a relay is sent, so a restarted helper
//! catches up and nothing waits for a stale update. The helper exits when the stream closes.

use std::collections::BTreeMap;
use std::io;
use std::iter::repeat_with;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::BoxFuture;
use messages::{DesiredRelayState, HelperReport, HelperRequest, RelayUpstream};
use replab_data::lock_ignoring_poison;
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader, Join, split,
};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio::time::timeout;
use yamux::Mode;

use crate::dial::DialTarget;
use crate::streams::{Tunnel, Tunnels, multiplex, tunnel_to_address};
use crate::{LinkState, RelayStats, relay_runtime};

mod messages;
mod server;

pub use server::main;

/// The first port of a relay in the helper. Nothing else listens in its container.
const FIRST_PORT: u16 = 10_000;
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);

/// The helper's standard output and input. They are boxed, so that the code that uses them is compiled in this crate.
pub type HelperStream = Join<Pin<Box<dyn AsyncRead + Send>>, Pin<Box<dyn AsyncWrite + Send>>>;

/// A handle to the relay sidecar, whether or not it is running.
#[derive(Clone, Debug, Default)]
pub struct RelayHelper(Arc<HelperState>);

#[derive(Debug, Default)]
struct HelperState {
    relays: Mutex<BTreeMap<u16, Arc<LinkState>>>,
    /// Number of relays ever added.
    added: AtomicU16,
    /// Incremented on each relay change and each sync request.
    changes: watch::Sender<u64>,
    /// The sequence number of the last sync request.
    sync_requested: AtomicU64,
    /// The sequence number of the last sync request that the helper has acknowledged.
    sync_acknowledged: watch::Sender<u64>,
    tunnels: Tunnels,
}

impl RelayHelper {
    /// Controls the helper at the other end of this stream until it ends, on the relays' thread. The stream is opened
    /// on that thread too: otherwise another thread would have to wake it for everything that arrives.
    pub fn spawn_control_task(
        &self,
        stream: BoxFuture<'static, io::Result<HelperStream>>,
    ) -> io::Result<JoinHandle<io::Result<()>>> {
        let helper = self.clone();
        Ok(relay_runtime()?.spawn(async move {
            let (opener, incoming, multiplexer) = multiplex(stream.await?, Mode::Client);
            let work = async {
                let (read, mut write) = split(opener.open().await?);
                write.write_u8(messages::CONTROL_STREAM).await?;
                helper.0.tunnels.set_opener(Some(opener));
                tokio::select! {
                    done = helper.send_requests(write) => done,
                    done = helper.receive_counts(read) => done,
                    () = helper.serve_tunnels(incoming) => Ok(()),
                }
            };

            let done = tokio::select! {
                            done = work => done,
            done = multiplexer => done,
                        };
            helper.0.tunnels.set_opener(None);

            // The helper's connections have ended with it.
            for link in helper.relays().values() {
                link.counts.set(RelayStats {
                    open: 0,
                    waiting: 0,
                    ..link.counts.snapshot()
                });
            }
            done
        }))
    }

    /// Connects the helper's relays to those upstreams that are in this process, and to nothing else on this machine.
    async fn serve_tunnels(&self, mut incoming: mpsc::Receiver<Tunnel>) {
        while let Some(mut tunnel) = incoming.recv().await {
            let helper = self.clone();
            let is_upstream = move |address| {
                let target = Some(DialTarget::Lab(address));
                helper.relays().values().any(|link| *link.upstream.borrow() == target)
            };
            tokio::spawn(async move {
                let address_len = tunnel.read_u8().await?;
                tunnel_to_address(tunnel, address_len, is_upstream).await
            });
        }
    }

    /// An address that only the helper reaches, as the upstream of a relay in this process.
    pub fn dial_target(&self, address: SocketAddr) -> DialTarget {
        DialTarget::Sidecar(self.0.tunnels.clone(), address)
    }

    fn relays(&self) -> MutexGuard<'_, BTreeMap<u16, Arc<LinkState>>> {
        lock_ignoring_poison(&self.0.relays)
    }

    pub(super) fn notify_changed(&self) {
        self.0.changes.send_modify(|count| *count += 1);
    }

    /// Adds a relay. Returns its port in the helper, and the task that reports its changes. The relay ends with that
    /// task.
    pub(super) fn add_relay(&self, link: &Arc<LinkState>) -> io::Result<(u16, JoinHandle<()>)> {
        let port = {
            let mut relays = self.relays();
            // Ports are used in turn, because something may still connect to that of a relay that has just ended.
            let next = || FIRST_PORT + self.0.added.fetch_add(1, Ordering::Relaxed) % (u16::MAX - FIRST_PORT);
            let free = repeat_with(next)
                .take(usize::from(u16::MAX))
                .find(|port| !relays.contains_key(port));
            let port = free.ok_or(io::ErrorKind::AddrInUse)?;
            relays.insert(port, Arc::clone(link));
            port
        };

        let registration = Registration {
            helper: self.clone(),
            port,
        };
        let task = relay_runtime()?.spawn(registration.report_changes(Arc::clone(link)));
        Ok((port, task))
    }

    /// Returns true once the helper has applied all changes so far, false if it is down.
    pub async fn wait_until_changes_applied(&self) -> bool {
        let number = self.0.sync_requested.fetch_add(1, Ordering::Relaxed) + 1;
        let mut acknowledged = self.0.sync_acknowledged.subscribe();
        self.notify_changed();
        timeout(SYNC_TIMEOUT, acknowledged.wait_for(|last| *last >= number))
            .await
            .is_ok()
    }

    /// After each change, sends the relays whose state differs from what was sent before, and any new sync request.
    async fn send_requests(&self, mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
        let mut sent = BTreeMap::new();
        let mut sent_sync_number = 0;
        let mut changes = self.0.changes.subscribe();
        loop {
            changes.borrow_and_update();
            // Read before the relay states, so that they include every change made before the sync request.
            let sync_number = self.0.sync_requested.load(Ordering::Relaxed);
            let desired: BTreeMap<u16, DesiredRelayState> = self
                .relays()
                .iter()
                .map(|(port, link)| (*port, DesiredRelayState::from_link(link)))
                .collect();

            let mut requests = Vec::new();
            for port in sent.keys() {
                if !desired.contains_key(port) {
                    requests.push(HelperRequest::Relay(*port, None));
                }
            }
            for (port, state) in &desired {
                if sent.get(port) != Some(state) {
                    requests.push(HelperRequest::Relay(*port, Some(state.clone())));
                }
            }
            if sync_number > sent_sync_number {
                requests.push(HelperRequest::Count(sync_number));
            }

            messages::send_json_lines(&mut to, &requests).await?;
            sent = desired;
            sent_sync_number = sync_number;

            if changes.changed().await.is_err() {
                return Ok(());
            }
        }
    }

    /// Receives counters, traces and acknowledgements. A restarted helper counts from zero, so earlier totals are
    /// added.
    async fn receive_counts(&self, from: impl AsyncRead + Unpin) -> io::Result<()> {
        let before: BTreeMap<u16, RelayStats> = self
            .relays()
            .iter()
            .map(|(port, link)| (*port, link.counts.snapshot()))
            .collect();
        let mut lines = BufReader::new(from).lines();

        while let Some(line) = lines.next_line().await? {
            match serde_json::from_str(&line)? {
                HelperReport::Passed(port, stats) => {
                    if let Some(link) = self.relays().get(&port) {
                        let totals = match before.get(&port) {
                            Some(earlier) => stats.plus_earlier_totals(earlier),
                            None => stats,
                        };
                        link.counts.set(totals);
                    }
                }
                HelperReport::Traced(port, seen) => {
                    if let Some(link) = self.relays().get(&port) {
                        link.trace.update_from_helper(seen);
                    }
                }
                HelperReport::Counted(number) => {
                    self.0.sync_acknowledged.send_replace(number);
                }
            }
        }
        Ok(())
    }
}

/// Keeps a relay in the helper until this is dropped.
struct Registration {
    helper: RelayHelper,
    port: u16,
}

impl Registration {
    async fn report_changes(self, link: Arc<LinkState>) {
        let mut upstream = link.upstream.clone();
        let mut faults = link.faults.subscribe();
        let mut ready_signals = link.ready_signals.subscribe();
        let mut close_requests = link.close_requests.subscribe();
        loop {
            self.helper.notify_changed();
            tokio::select! {
                            Ok(()) = upstream.changed() => {}
                            _ = faults.changed() => {}
            _ = ready_signals.changed() => {}
            _ = close_requests.changed() => {}
                        }
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.helper.relays().remove(&self.port);
        self.helper.notify_changed();
    }
}

impl DesiredRelayState {
    fn from_link(link: &LinkState) -> Self {
        let upstream = link.upstream.borrow().as_ref().map(|dialled| match dialled {
            DialTarget::Tcp(address) | DialTarget::Sidecar(_, address) => RelayUpstream::At(*address),
            DialTarget::Lab(address) => RelayUpstream::InLab(*address),
            // The helper has no Unix sockets of this machine.
            DialTarget::Unix(_) | DialTarget::Down => RelayUpstream::Down,
        });
        let faults = *link.faults.borrow();
        let ready_signals = *link.ready_signals.borrow();
        let close_requests = *link.close_requests.borrow();

        Self {
            faults,
            upstream,
            ready_signals,
            close_requests,
            trace: link.trace.snapshot().request,
        }
    }
}

//! Relays in a sidecar container on the nodes' network (the helper), for nodes that can't reach this host.
//!
//! One stream connects to the helper. It carries each relay's desired state, its counters, and connections to addresses that only the
//! helper can reach (`streams`). Only the latest complete state of a relay is sent, so a restarted helper catches up and nothing waits
//! for a stale update. The helper exits when the stream closes.

use std::collections::BTreeMap;
use std::io;
use std::iter::repeat_with;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader, split};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use yamux::Mode;

use crate::relay::dial::DialTarget;
use crate::relay::streams::{Tunnels, multiplex};
use crate::relay::{LinkState, RelayStats, lock_ignoring_poison, relay_runtime};
use messages::{DesiredRelayState, HelperReport, HelperRequest, RelayUpstream};

mod messages;
mod server;

pub use server::main;

/// The first port of a relay in the helper. Nothing else listens in its container.
const FIRST_PORT: u16 = 10_000;
const SYNC_TIMEOUT: Duration = Duration::from_secs(1);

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
    /// Sequence numbers of the last sync request and the last acknowledged one.
    asked: AtomicU64,
    answered: watch::Sender<u64>,
    tunnels: Tunnels,
}

impl RelayHelper {
    /// Controls the helper at the other end of this stream until it ends, on the relays' thread. The stream is opened on that thread too: otherwise
    /// another thread would have to wake it for everything that arrives.
    pub fn spawn_control_task<S>(
        &self,
        stream: impl Future<Output = io::Result<S>> + Send + 'static,
    ) -> io::Result<JoinHandle<io::Result<()>>>
    where
        S: AsyncRead + AsyncWrite + Send + Unpin + 'static,
    {
        let helper = self.clone();
        Ok(relay_runtime()?.spawn(async move {
            let (opener, _, shared) = multiplex(stream.await?, Mode::Client);
            let work = async {
                let (read, mut write) = split(opener.open().await?);
                write.write_u8(messages::CONTROL_STREAM).await?;
                helper.0.tunnels.set_opener(Some(opener));
                tokio::select! {
                    done = helper.send_requests(write) => done,
                    done = helper.receive_counts(read) => done,
                }
            };
            let done = tokio::select! {
                done = work => done,
                done = shared => done,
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

    /// Adds a relay. Returns its port in the helper, and the task that reports its changes; the relay ends with that task.
    pub(super) fn add_relay(&self, link: &Arc<LinkState>) -> io::Result<(u16, JoinHandle<()>)> {
        let port = {
            let mut relays = self.relays();
            // Not the port of a relay that has just ended: something may still connect to it.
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
        Ok((
            port,
            relay_runtime()?.spawn(registration.report_changes(Arc::clone(link))),
        ))
    }

    /// Returns true once the helper has applied all changes so far, false if it is down.
    pub async fn wait_until_changes_applied(&self) -> bool {
        let number = self.0.asked.fetch_add(1, Ordering::Relaxed) + 1;
        let mut answered = self.0.answered.subscribe();
        self.notify_changed();
        timeout(SYNC_TIMEOUT, answered.wait_for(|last| *last >= number))
            .await
            .is_ok()
    }

    async fn send_requests(&self, mut to: impl AsyncWrite + Unpin) -> io::Result<()> {
        let (mut sent, mut asked) = (BTreeMap::new(), 0);
        let mut changes = self.0.changes.subscribe();
        loop {
            changes.borrow_and_update();
            // Read before the relay states, so that they include every change made before the sync request.
            let sync_number = self.0.asked.load(Ordering::Relaxed);
            let desired: BTreeMap<u16, DesiredRelayState> = self
                .relays()
                .iter()
                .map(|(port, link)| (*port, DesiredRelayState::from_link(link)))
                .collect();
            let gone = sent
                .keys()
                .filter(|port| !desired.contains_key(port))
                .map(|port| HelperRequest::Relay(*port, None));
            let new = desired.iter().filter(|(port, now)| sent.get(*port) != Some(*now));
            let mut orders: Vec<HelperRequest> = gone.collect();
            orders.extend(new.map(|(port, now)| HelperRequest::Relay(*port, Some(now.clone()))));
            if sync_number > asked {
                orders.push(HelperRequest::Count(sync_number));
            }
            messages::send_json_lines(&mut to, &orders).await?;
            (sent, asked) = (desired, sync_number);
            if changes.changed().await.is_err() {
                return Ok(());
            }
        }
    }

    /// Receives the counters. A restarted helper counts from zero, so earlier totals are added.
    async fn receive_counts(&self, from: impl AsyncRead + Unpin) -> io::Result<()> {
        let before: BTreeMap<u16, RelayStats> = self
            .relays()
            .iter()
            .map(|(port, link)| (*port, link.counts.snapshot()))
            .collect();
        let mut lines = BufReader::new(from).lines();
        while let Some(line) = lines.next_line().await? {
            match serde_json::from_str(&line)? {
                HelperReport::Passed(port, reading) => {
                    if let Some(link) = self.relays().get(&port) {
                        link.counts.set(
                            before
                                .get(&port)
                                .map_or(reading, |before| reading.plus_earlier_totals(before)),
                        );
                    }
                }
                HelperReport::Traced(port, seen) => {
                    if let Some(link) = self.relays().get(&port) {
                        link.trace.update_from_helper(seen);
                    }
                }
                HelperReport::Counted(number) => drop(self.0.answered.send_replace(number)),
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
        let (mut upstream, mut faults) = (link.upstream.clone(), link.faults.subscribe());
        let (mut answers, mut hung_up) = (link.answers.subscribe(), link.hung_up.subscribe());
        loop {
            self.helper.notify_changed();
            tokio::select! {
                Ok(()) = upstream.changed() => {}
                _ = faults.changed() => {}
                _ = answers.changed() => {}
                _ = hung_up.changed() => {}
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
            // The helper has no Unix sockets of this machine.
            DialTarget::Unix(_) | DialTarget::Down => RelayUpstream::Down,
        });
        let (faults, answers, hung_up) = (*link.faults.borrow(), *link.answers.borrow(), *link.hung_up.borrow());
        Self {
            faults,
            upstream,
            answers,
            hung_up,
            trace: link.trace.snapshot().request,
        }
    }
}

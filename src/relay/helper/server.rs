//! The helper process: runs relays and opens connections on request. It is controlled only through stdin and stdout,
//! and exits when they close.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::os::fd::AsFd as _;
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, BufReader, WriteHalf, join, split};
use tokio::net::unix::pipe;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval};
use yamux::Mode;

use crate::dial::DialTarget;
use crate::helper::messages::{
    CONTROL_STREAM, DesiredRelayState, HelperReport, HelperRequest, RelayUpstream, send_json_lines,
};
use crate::streams::{Tunnel, Tunnels, multiplex, tunnel_to_address};
use crate::{ListenAddress, Relay, RelayStats, RelayTrace, relay_runtime};

const REPORT_INTERVAL: Duration = Duration::from_millis(100);

/// Runs the helper until its stream ends.
pub fn main() -> io::Result<()> {
    let relays = relay_runtime()?;
    relays.block_on(async { relays.spawn(async { serve(stdio()?).await }).await })?
}

/// Standard input and output as one stream. They must be pipes, which engines give to an attached container.
fn stdio() -> io::Result<impl AsyncRead + AsyncWrite + Unpin> {
    let input = pipe::Receiver::from_owned_fd(io::stdin().as_fd().try_clone_to_owned()?)?;
    let output = pipe::Sender::from_owned_fd(io::stdout().as_fd().try_clone_to_owned()?)?;
    Ok(join(input, output))
}

async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
    let (opener, mut incoming, multiplexer) = multiplex(stream, Mode::Server);
    let to_lab = Tunnels::default();
    to_lab.set_opener(Some(opener));
    let work = async {
        let mut tunnels = JoinSet::new();
        loop {
            tokio::select! {
                Some(tunnel) = incoming.recv() => {
                    tunnels.spawn(serve_tunnel(tunnel, to_lab.clone()));
                }
                Some(Ok(Some(done))) = tunnels.join_next() => return done,
            }
        }
    };

    tokio::select! {
        done = multiplexer => done,
        done = work => done,
    }
}

/// Dispatches one connection by its first byte. Returns Some with the result if it was the control connection.
async fn serve_tunnel(mut tunnel: Tunnel, to_lab: Tunnels) -> Option<io::Result<()>> {
    match tunnel.read_u8().await.ok()? {
        CONTROL_STREAM => Some(serve_control(tunnel, &to_lab).await),
        address_len => {
            // The failure of one connection doesn't end the helper.
            let _ = tunnel_to_address(tunnel, address_len, |_| true).await;
            None
        }
    }
}

/// A relay with its last applied state and last reported counters.
struct HostedRelay {
    relay: Relay,
    dial: watch::Sender<Option<DialTarget>>,
    applied: DesiredRelayState,
    reported: RelayStats,
    reported_trace: RelayTrace,
}

impl HostedRelay {
    fn open(port: u16) -> io::Result<Self> {
        let (dial, upstream) = watch::channel(None);
        let relay = Relay::listen_at(ListenAddress::of_container(port), upstream)?;
        Ok(Self {
            relay,
            dial,
            applied: DesiredRelayState::default(),
            reported: RelayStats::default(),
            reported_trace: RelayTrace::default(),
        })
    }

    fn apply(&mut self, desired: DesiredRelayState, to_lab: &Tunnels) {
        self.relay.set_faults(desired.faults);
        self.relay.set_trace(desired.trace);
        if desired.upstream != self.applied.upstream {
            let target = desired.upstream.as_ref().map(|upstream| match upstream {
                RelayUpstream::At(address) => DialTarget::Tcp(*address),
                RelayUpstream::InLab(address) => DialTarget::Sidecar(to_lab.clone(), *address),
                RelayUpstream::Down => DialTarget::Down,
            });
            self.dial.send_replace(target);
        }

        if desired.close_requests > self.applied.close_requests {
            self.relay.close_all_connections();
        }
        if desired.ready_signals > self.applied.ready_signals {
            self.relay.notify_upstream_ready();
        }

        self.applied = desired;
    }
}

async fn serve_control(control_tunnel: Tunnel, to_lab: &Tunnels) -> io::Result<()> {
    let (read, mut write) = split(control_tunnel);
    let mut requests = BufReader::new(read).lines();
    let mut relays: BTreeMap<u16, HostedRelay> = BTreeMap::new();
    let mut clock = interval(REPORT_INTERVAL);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);

    loop {
        let request = tokio::select! {
            line = requests.next_line() => {
                let Some(line) = line? else { return Ok(()) };
                Some(serde_json::from_str(&line)?)
            }
            _ = clock.tick() => None,
        };

        match request {
            Some(HelperRequest::Relay(port, None)) => {
                relays.remove(&port);
            }
            Some(HelperRequest::Relay(port, Some(desired))) => match relays.entry(port) {
                Entry::Occupied(known) => known.into_mut().apply(desired, to_lab),
                Entry::Vacant(slot) => slot.insert(HostedRelay::open(port)?).apply(desired, to_lab),
            },
            Some(HelperRequest::Count(number)) => send_changed_counters(&mut write, &mut relays, Some(number)).await?,
            None => send_changed_counters(&mut write, &mut relays, None).await?,
        }
    }
}

/// Sends the changed counters and traces, then the sync request's number, if any.
async fn send_changed_counters(
    to: &mut WriteHalf<Tunnel>,
    relays: &mut BTreeMap<u16, HostedRelay>,
    sync_number: Option<u64>,
) -> io::Result<()> {
    let mut reports = Vec::new();
    for (port, hosted) in relays {
        let stats = hosted.relay.stats();
        if hosted.reported != stats {
            hosted.reported = stats;
            reports.push(HelperReport::Passed(*port, stats));
        }

        let seen = hosted.relay.trace();
        if hosted.reported_trace != seen {
            hosted.reported_trace.clone_from(&seen);
            reports.push(HelperReport::Traced(*port, seen));
        }
    }

    if let Some(number) = sync_number {
        reports.push(HelperReport::Counted(number));
    }

    if reports.is_empty() {
        Ok(())
    } else {
        send_json_lines(to, &reports).await
    }
}

//! The helper process: runs relays and opens connections on request. It is controlled only through stdin and stdout, and exits when they close.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::io;
use std::os::fd::AsFd as _;
use std::time::Duration;

use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader, WriteHalf,
    copy_bidirectional, join, split,
};
use tokio::net::unix::pipe;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{MissedTickBehavior, interval, timeout};
use yamux::Mode;

use crate::relay::dial::{DIAL_LIMIT, Dialled, tcp};
use crate::relay::helper::orders::{ORDERS, Order, Report, Upstream, Wanted, send};
use crate::relay::streams::{Tunnel, share};
use crate::relay::{Door, Reading, Relay, thread};

const COUNT_EVERY: Duration = Duration::from_millis(100);

/// Runs the helper until its stream ends.
pub fn main() -> io::Result<()> {
    let relays = thread()?;
    relays.block_on(async { relays.spawn(async { serve(stdio()?).await }).await })?
}

/// Standard input and output are pipes: engines give them to a container that is attached.
fn stdio() -> io::Result<impl AsyncRead + AsyncWrite + Unpin> {
    let input = pipe::Receiver::from_owned_fd(io::stdin().as_fd().try_clone_to_owned()?)?;
    Ok(join(input, pipe::Sender::from_owned_fd(io::stdout().as_fd().try_clone_to_owned()?)?))
}

async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin) -> io::Result<()> {
    let (_opener, mut come, shared) = share(stream, Mode::Server);
    let work = async {
        let mut tunnels = JoinSet::new();
        loop {
            tokio::select! {
                Some(tunnel) = come.recv() => drop(tunnels.spawn(serve_tunnel(tunnel))),
                Some(Ok(Some(done))) = tunnels.join_next() => return done,
            }
        }
    };
    tokio::select! {
        done = shared => done,
        done = work => done,
    }
}

/// Dispatches one connection by its first byte. Returns Some with the result if it was the control connection.
async fn serve_tunnel(mut tunnel: Tunnel) -> Option<io::Result<()>> {
    match tunnel.read_u8().await.ok()? {
        ORDERS => return Some(obey(tunnel).await),
        // A connection that fails or breaks off ends alone.
        length => drop(tunnel_to_address(tunnel, length).await),
    }
    None
}

/// A relay with its last applied state and last reported counters.
struct Hosted {
    relay: Relay,
    dial: watch::Sender<Option<Dialled>>,
    ordered: Wanted,
    counted: Reading,
}

impl Hosted {
    fn open(port: u16) -> io::Result<Self> {
        let (dial, upstream) = watch::channel(None);
        let relay = Relay::at(Door::of_container(port), upstream)?;
        Ok(Self { relay, dial, ordered: Wanted::default(), counted: Reading::default() })
    }

    fn obey(&mut self, wanted: Wanted) {
        self.relay.set(wanted.faults);
        if wanted.upstream != self.ordered.upstream {
            self.dial.send_replace(wanted.upstream.as_ref().map(|upstream| match upstream {
                Upstream::At(address) => Dialled::Tcp(*address),
                Upstream::Nowhere => Dialled::Nowhere,
            }));
        }
        if wanted.hung_up > self.ordered.hung_up {
            self.relay.hang_up();
        }
        if wanted.answers > self.ordered.answers {
            self.relay.upstream_answers();
        }
        self.ordered = wanted;
    }
}

async fn obey(orders: Tunnel) -> io::Result<()> {
    let (read, mut write) = split(orders);
    let mut orders = BufReader::new(read).lines();
    let mut relays: BTreeMap<u16, Hosted> = BTreeMap::new();
    let mut clock = interval(COUNT_EVERY);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        let order = tokio::select! {
            line = orders.next_line() => {
                let Some(line) = line? else { return Ok(()) };
                Some(serde_json::from_str(&line)?)
            }
            _ = clock.tick() => None,
        };
        match order {
            Some(Order::Relay(port, None)) => drop(relays.remove(&port)),
            Some(Order::Relay(port, Some(wanted))) => match relays.entry(port) {
                Entry::Occupied(known) => known.into_mut().obey(wanted),
                Entry::Vacant(place) => place.insert(Hosted::open(port)?).obey(wanted),
            },
            Some(Order::Count(number)) => report(&mut write, &mut relays, Some(number)).await?,
            None => report(&mut write, &mut relays, None).await?,
        }
    }
}

/// Sends the changed counters, then the sync request's number, if any.
async fn report(
    to: &mut WriteHalf<Tunnel>,
    relays: &mut BTreeMap<u16, Hosted>,
    question: Option<u64>,
) -> io::Result<()> {
    let mut news = Vec::new();
    for (port, hosted) in relays {
        let now = hosted.relay.reading();
        if std::mem::replace(&mut hosted.counted, now) != now {
            news.push(Report::Passed(*port, now));
        }
    }
    news.extend(question.map(Report::Counted));
    if news.is_empty() { Ok(()) } else { send(to, &news).await }
}

/// Connects to the address that comes first, confirms that by one byte, and then copies both ways.
async fn tunnel_to_address(mut near: Tunnel, length: u8) -> io::Result<()> {
    let mut to = vec![0; length.into()];
    near.read_exact(&mut to).await?;
    let to = String::from_utf8_lossy(&to).parse().map_err(io::Error::other)?;
    let mut far = timeout(DIAL_LIMIT, tcp(to)).await??;
    near.write_u8(1).await?;
    copy_bidirectional(&mut near, &mut far).await.map(drop)
}

//! Many connections over one stream (yamux), each with its own back-pressure and its own end.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::Poll;

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufStream, copy_bidirectional};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::timeout;
use tokio_util::compat::{Compat, FuturesAsyncReadCompatExt as _, TokioAsyncReadCompatExt as _};
use yamux::{Config, Connection, Mode};

use crate::dial::{DIAL_TIMEOUT, connect_tcp};

/// One of these connections.
pub(crate) type Tunnel = Compat<yamux::Stream>;

/// The most connections at once: more than the servers of a lab accept.
const MAX_STREAMS: usize = 16 * 1024;
/// How many new connections may wait to be taken.
const BACKLOG: usize = 256;
/// A frame's header and payload are written together, because each write costs the engine a round trip.
const BUFFER_SIZE: usize = 64 * 1024;

/// Opens connections.
#[derive(Clone, Debug)]
pub(crate) struct Opener(mpsc::Sender<oneshot::Sender<Tunnel>>);

impl Opener {
    pub(super) async fn open(&self) -> io::Result<Tunnel> {
        let (tunnel_tx, tunnel_rx) = oneshot::channel();
        self.0.send(tunnel_tx).await.map_err(|_| io::ErrorKind::NotConnected)?;
        tunnel_rx.await.map_err(|_| io::ErrorKind::NotConnected.into())
    }
}

/// Makes connections from the other end of the stream to addresses that it reaches.
#[derive(Clone, Debug, Default)]
pub struct Tunnels(Arc<watch::Sender<Option<Opener>>>);

impl PartialEq for Tunnels {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Tunnels {}

impl Tunnels {
    /// Sets what opens connections while the helper runs. None means that the helper has gone.
    pub(super) fn set_opener(&self, opener: Option<Opener>) {
        self.0.send_replace(opener);
    }

    /// A connection from the other end to this address. Waits while the helper is down.
    pub(super) async fn connect(&self, to: SocketAddr) -> io::Result<Tunnel> {
        let mut openers = self.0.subscribe();
        let opener = openers
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|opener| opener.clone());
        let mut tunnel = opener.ok_or(io::ErrorKind::NotConnected)?.open().await?;

        let to = to.to_string();
        tunnel.write_u8(to.len() as u8).await?;
        tunnel.write_all(to.as_bytes()).await?;

        // The other end sends one byte when it has connected.
        tunnel.read_u8().await.map_err(|_| io::ErrorKind::ConnectionRefused)?;
        Ok(tunnel)
    }
}

/// Answers [`Tunnels::connect`]: reads the address, connects to it if that is allowed, confirms it with one byte, and then
/// copies in both directions.
pub(super) async fn tunnel_to_address(
    mut tunnel: Tunnel,
    address_len: u8,
    is_allowed: impl FnOnce(SocketAddr) -> bool,
) -> io::Result<()> {
    let mut address = vec![0; address_len.into()];
    tunnel.read_exact(&mut address).await?;
    let address = String::from_utf8_lossy(&address).parse().map_err(io::Error::other)?;
    if !is_allowed(address) {
        return Err(io::ErrorKind::PermissionDenied.into());
    }

    let mut upstream = timeout(DIAL_TIMEOUT, connect_tcp(address)).await??;
    tunnel.write_u8(1).await?;

    copy_bidirectional(&mut tunnel, &mut upstream).await?;
    Ok(())
}

/// Shares a stream. Returns what opens connections, the connections that the other side opens, and the work, which ends
/// with the stream.
pub(super) fn multiplex<T: AsyncRead + AsyncWrite + Unpin>(
    stream: T,
    mode: Mode,
) -> (Opener, mpsc::Receiver<Tunnel>, impl Future<Output = io::Result<()>>) {
    let (request_tx, open_requests) = mpsc::channel(BACKLOG);
    let (tunnel_tx, tunnel_rx) = mpsc::channel(BACKLOG);
    let stream = BufStream::with_capacity(BUFFER_SIZE, BUFFER_SIZE, stream);

    // One connection above the limit would end them all. The windows grow by what is really read.
    let mut config = Config::default();
    config
        .set_max_connection_receive_window(None)
        .set_max_num_streams(MAX_STREAMS);

    let connection = Connection::new(stream.compat(), config, mode);
    let work = drive_multiplexer(connection, open_requests, tunnel_tx);
    (Opener(request_tx), tunnel_rx, work)
}

async fn drive_multiplexer<T: AsyncRead + AsyncWrite + Unpin>(
    mut connection: Connection<Compat<T>>,
    mut open_requests: mpsc::Receiver<oneshot::Sender<Tunnel>>,
    tunnel_tx: mpsc::Sender<Tunnel>,
) -> io::Result<()> {
    let mut pending_reply = None;
    poll_fn(|context| {
        loop {
            if pending_reply.is_none()
                && let Poll::Ready(Some(reply)) = open_requests.poll_recv(context)
            {
                pending_reply = Some(reply);
            }

            if pending_reply.is_some()
                && let Poll::Ready(opened) = connection.poll_new_outbound(context)
            {
                let opened = opened.map_err(io::Error::other)?;
                if let Some(reply) = pending_reply.take() {
                    // If the caller has gone, this closes the connection.
                    let _ = reply.send(opened.compat());
                }
                continue;
            }

            match connection.poll_next_inbound(context) {
                Poll::Ready(None) => return Poll::Ready(Ok(())),
                Poll::Ready(Some(inbound)) => {
                    let tunnel = inbound.map_err(io::Error::other)?.compat();
                    // If too many connections wait already, this closes the new one.
                    let _ = tunnel_tx.try_send(tunnel);
                }
                Poll::Pending => return Poll::Pending,
            }
        }
    })
    .await
}

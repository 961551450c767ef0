//! How a relay reaches its upstream: by a Unix socket where there is one on this machine, because that costs less than
//! TCP over the loopback (docs/development/decisions/04-links.md). The server shows such a connection as local, with `client_addr`
//! NULL.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use tokio::net::{TcpSocket, TcpStream, UnixStream};
use tokio::sync::watch;
use tokio::time::timeout;
use tokio_util::either::Either;

use super::limit_buffers;
use super::streams::{Tunnel, Tunnels};

/// How long connecting may take. An address that is just going away (a container's, during a restart) may never answer,
/// and a standby waits for its relay indefinitely. After this time its connection is closed, and it tries again.
pub(super) const DIAL_TIMEOUT: Duration = Duration::from_secs(1);

/// Where an upstream listens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DialTarget {
    Tcp(SocketAddr),
    /// At a port of the lab's own process. A relay in the helper reaches it through the helper's stream.
    Lab(SocketAddr),
    /// At a Unix socket of this machine.
    Unix(PathBuf),
    /// At an address that is reached from the other end of the helper's stream.
    Sidecar(Tunnels, SocketAddr),
    /// Nowhere: the upstream is down, and another server may have its address by now.
    Down,
}

impl From<SocketAddr> for DialTarget {
    fn from(address: SocketAddr) -> Self {
        Self::Tcp(address)
    }
}

pub(super) type UpstreamStream = Either<TcpStream, Either<UnixStream, Tunnel>>;

impl DialTarget {
    /// The same server by TCP. The name of PostgreSQL's Unix socket ends with its port.
    #[must_use]
    pub fn into_tcp(self) -> Self {
        let Self::Unix(path) = &self else { return self };
        match path.extension().and_then(|port| port.to_str()?.parse::<u16>().ok()) {
            Some(port) => Self::Tcp((Ipv4Addr::LOCALHOST, port).into()),
            None => self,
        }
    }

    async fn connect(&self) -> io::Result<UpstreamStream> {
        Ok(match self {
            Self::Tcp(address) | Self::Lab(address) => UpstreamStream::Left(connect_tcp(*address).await?),
            Self::Unix(path) => UpstreamStream::Right(Either::Left(UnixStream::connect(path).await?)),
            Self::Sidecar(tunnels, address) => UpstreamStream::Right(Either::Right(tunnels.connect(*address).await?)),
            Self::Down => return Err(io::ErrorKind::ConnectionRefused.into()),
        })
    }
}

/// Connects to the upstream as soon as its address is known. Returns None if the relay is gone. If the address changes,
/// it starts again: packets that an engine's bridge couldn't deliver yet would go to the next server with the old
/// address.
pub(super) async fn connect_upstream(
    mut upstream: watch::Receiver<Option<DialTarget>>,
) -> io::Result<Option<UpstreamStream>> {
    loop {
        let dial_target = upstream
            .wait_for(Option::is_some)
            .await
            .ok()
            .and_then(|dial_target| dial_target.clone());
        let Some(target) = dial_target else { return Ok(None) };

        tokio::select! {
            biased;
            Ok(()) = upstream.changed() => {}
            connected = timeout(DIAL_TIMEOUT, target.connect()) => return connected?.map(Some),
        }
    }
}

pub(super) async fn connect_tcp(address: SocketAddr) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() {
        TcpSocket::new_v4()?
    } else {
        TcpSocket::new_v6()?
    };
    limit_buffers(&socket)?;
    let stream = socket.connect(address).await?;
    stream.set_nodelay(true)?;
    Ok(stream)
}

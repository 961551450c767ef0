//! Where a relay listens, and which connections it accepts: none from beyond this machine.

use std::io;
#[cfg(not(target_os = "linux"))]
use std::net::Ipv6Addr;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::str::FromStr;
use std::time::Duration;

use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::faults::close_with_reset;
use super::limit_buffers;

const RETRY_DELAY: Duration = Duration::from_millis(50);

/// An address to listen at, and the connections that are accepted there. Port 0 lets the system choose one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ListenAddress {
    at: SocketAddr,
    peers: PeerFilter,
    closes_when_down: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PeerFilter {
    All,
    /// Any peer on any interface: the process is attached only to the lab's own network.
    LabNetwork,
    /// Peers whose source address equals the destination address.
    SameAddress,
    Subnet(Subnet),
}

/// A subnet, written like "172.18.0.0/16".
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subnet {
    first: IpAddr,
    bits: u32,
}

impl Subnet {
    fn contains(&self, address: IpAddr) -> bool {
        let differ = match (self.first, address.to_canonical()) {
            (IpAddr::V4(first), IpAddr::V4(other)) => u128::from(first.to_bits() ^ other.to_bits()) << 96,
            (IpAddr::V6(first), IpAddr::V6(other)) => first.to_bits() ^ other.to_bits(),
            _ => return false,
        };
        differ.leading_zeros() >= self.bits
    }
}

impl FromStr for Subnet {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let invalid = || format!("{text:?} is not a subnet");
        let (first, bits) = text.split_once('/').ok_or_else(invalid)?;
        let first: IpAddr = first.parse().map_err(|_| invalid())?;
        let bits: u32 = bits.parse().map_err(|_| invalid())?;

        let max_bits = if first.is_ipv4() { 32 } else { 128 };
        if bits > max_bits {
            return Err(invalid());
        }
        Ok(Self { first, bits })
    }
}

impl ListenAddress {
    /// At an address of the loopback, which nothing beyond this machine reaches. The unspecified address means all of
    /// this machine's own: connections by another interface than the loopback aren't accepted.
    pub fn on_loopback(at: SocketAddr) -> Self {
        Self {
            at,
            peers: PeerFilter::All,
            closes_when_down: false,
        }
    }

    /// At this machine's address in a network of its own, for connections from that network. An interface's address can
    /// be reached through every other interface, so other connections may arrive too: they are reset. A forged sender
    /// address gets no connection, because the answer goes to the real one. The address may become this machine's
    /// later: some engines create a network's bridge with its first container.
    pub fn for_subnet(at: SocketAddr, network: Subnet) -> Self {
        Self {
            at,
            peers: PeerFilter::Subnet(network),
            closes_when_down: false,
        }
    }

    /// At an address of this machine that other machines may reach too, or at all of them (the unspecified address).
    /// Only connections that come from the very address they go to are accepted, the others are reset. Between two
    /// programs of one machine both ends have the same address, unless a program chooses another; and the kernel takes
    /// nothing from outside that claims to come from here.
    pub fn local_only(at: SocketAddr) -> Self {
        Self {
            at,
            peers: PeerFilter::SameAddress,
            closes_when_down: false,
        }
    }

    /// At all addresses of a container that is on the lab's network and on no other.
    pub(super) fn of_container(port: u16) -> Self {
        Self {
            at: SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)),
            peers: PeerFilter::LabNetwork,
            closes_when_down: false,
        }
    }

    /// Closes the listener while the upstream is known to be down, so that connections are refused as by a stopped
    /// server. Only after a refusal do multi-host drivers try the next host.
    #[must_use]
    pub fn close_when_down(self) -> Self {
        Self {
            closes_when_down: true,
            ..self
        }
    }

    /// The same policy with port 0. A local-only address is replaced by the one at which this connection arrived, or
    /// gets the policy of the loopback if it arrived there.
    #[must_use]
    pub fn with_local_addr_of(self, peer: &TcpStream) -> Self {
        let any_port = SocketAddr::new(self.at.ip(), 0);
        match peer.local_addr() {
            Ok(at) if self.is_local_only() && !at.ip().is_loopback() => Self {
                at: SocketAddr::new(at.ip(), 0),
                ..self
            },
            _ if self.is_local_only() => Self::on_loopback(any_port),
            _ => Self { at: any_port, ..self },
        }
    }

    pub fn address(&self) -> SocketAddr {
        self.at
    }

    /// Whether it was made by [`Self::local_only`]: other machines may reach the address, but are refused.
    pub fn is_local_only(&self) -> bool {
        self.peers == PeerFilter::SameAddress
    }

    /// Whether this connection is accepted.
    pub fn accepts(&self, peer: &TcpStream) -> bool {
        let addresses = || Ok::<_, io::Error>((peer.local_addr()?.ip(), peer.peer_addr()?.ip()));
        match self.peers {
            PeerFilter::All | PeerFilter::LabNetwork => true,
            PeerFilter::SameAddress => addresses().is_ok_and(|(local, remote)| local == remote),
            PeerFilter::Subnet(network) => addresses().is_ok_and(|(_, remote)| network.contains(remote)),
        }
    }

    /// A socket bound to the address.
    pub fn bound_socket(&self) -> io::Result<TcpSocket> {
        let socket = if self.at.is_ipv4() {
            TcpSocket::new_v4()?
        } else {
            TcpSocket::new_v6()?
        };
        socket.set_reuseaddr(true)?;

        // Two sockets share the port: one listens while the upstream is up, the other reserves the port.
        #[cfg(unix)]
        socket.set_reuseport(self.reserves_port())?;
        self.bind(&socket)?;
        Ok(socket)
    }

    /// Whether a second socket keeps the port while the listener is closed. That works only on Linux, which skips a
    /// socket that is bound but doesn't listen. macOS would give it the connections, and they would time out.
    fn reserves_port(&self) -> bool {
        cfg!(target_os = "linux") && self.closes_when_down
    }

    #[cfg(target_os = "linux")]
    fn bind(&self, socket: &TcpSocket) -> io::Result<()> {
        match self.at.ip() {
            _ if self.is_local_only() || self.peers == PeerFilter::LabNetwork => {}
            ip if ip.is_unspecified() => socket.bind_device(Some(b"lo"))?,
            IpAddr::V4(_) => rustix::net::sockopt::set_ip_freebind(socket, true)?,
            IpAddr::V6(_) => rustix::net::sockopt::set_ipv6_freebind(socket, true)?,
        }
        socket.bind(self.at)
    }

    #[cfg(not(target_os = "linux"))]
    fn bind(&self, socket: &TcpSocket) -> io::Result<()> {
        let loopback = if self.at.is_ipv4() {
            Ipv4Addr::LOCALHOST.into()
        } else {
            Ipv6Addr::LOCALHOST.into()
        };

        let ip = if self.at.ip().is_unspecified() {
            loopback
        } else {
            self.at.ip()
        };
        socket.bind(SocketAddr::new(ip, self.at.port()))
    }
}

/// Listens at an address and owns the connection tasks, which end when it is dropped.
pub struct Listener {
    listen_address: ListenAddress,
    /// None while closed.
    open: Option<TcpListener>,
    /// Reserves the port while the listener is closed, on Linux only. Never listens.
    _reservation: Option<TcpSocket>,
    connections: JoinSet<()>,
}

impl Listener {
    pub fn bind(mut listen_address: ListenAddress) -> io::Result<Self> {
        let open = listen(listen_address)?;
        listen_address.at = open.local_addr()?;
        let reservation = if listen_address.reserves_port() {
            Some(listen_address.bound_socket()?)
        } else {
            None
        };

        Ok(Self {
            listen_address,
            open: Some(open),
            _reservation: reservation,
            connections: JoinSet::new(),
        })
    }

    pub fn address(&self) -> SocketAddr {
        self.listen_address.at
    }

    pub(super) fn closes_when_down(&self) -> bool {
        self.listen_address.closes_when_down
    }

    /// From now on the system refuses new connections.
    pub fn close(&mut self) {
        self.open = None;
    }

    /// Listens again if it was closed.
    pub async fn reopen(&mut self) -> &TcpListener {
        loop {
            let listener = match self.open.take() {
                Some(open) => Ok(open),
                None => listen(self.listen_address),
            };
            match listener {
                Ok(open) => return self.open.insert(open),
                Err(error) => tracing::warn!(%error, "relay can't listen again"),
            }
            sleep(RETRY_DELAY).await;
        }
    }

    /// Runs `handle` for each new connection, forever. Cancel-safe: open connections continue.
    pub async fn accept_forever<F: Future<Output = ()> + Send + 'static>(&mut self, handle: impl Fn(TcpStream) -> F) {
        self.reopen().await;
        while let Some(open) = &self.open {
            tokio::select! {
                accepted = open.accept() => match accepted {
                    // From another machine: rejected and not counted.
                    Ok((stream, _)) if !self.listen_address.accepts(&stream) => close_with_reset(stream),
                    Ok((stream, _)) => {
                        self.connections.spawn(handle(stream));
                    }
                    Err(error) => {
                        // Out of file descriptors, most likely. One becomes free when a connection ends; nothing else
                        // can be awaited.
                        tracing::warn!(%error, "relay can't accept");
                        sleep(RETRY_DELAY).await;
                    }
                },
                Some(_) = self.connections.join_next() => {}
            }
        }
    }
}

fn listen(listen_address: ListenAddress) -> io::Result<TcpListener> {
    let socket = listen_address.bound_socket()?;
    // Accepted connections inherit the sizes.
    limit_buffers(&socket)?;
    socket.listen(256)
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    #[tokio::test]
    async fn listeners_bind_locally() {
        let all = ListenAddress::on_loopback((Ipv4Addr::UNSPECIFIED, 0).into())
            .bound_socket()
            .expect("bound");
        assert_eq!(all.device().expect("known").as_deref(), Some(&b"lo"[..]));
        let port = all.local_addr().expect("bound").port();
        let listener = all.listen(1).expect("it listens");
        let (came, went) = tokio::join!(listener.accept(), TcpStream::connect((Ipv4Addr::LOCALHOST, port)));
        assert!(came.is_ok() && went.is_ok());

        // A bridge that isn't there yet (RFC 5737: reserved for documentation).
        let late = "203.0.113.0/24".parse().unwrap();
        assert!(
            ListenAddress::for_subnet((Ipv4Addr::new(203, 0, 113, 7), 0).into(), late)
                .bound_socket()
                .is_ok()
        );
    }

    #[test]
    fn subnet_contains_its_addresses() {
        let subnet = |text: &str| text.parse::<Subnet>();
        let contains = |text: &str, address: &str| subnet(text).unwrap().contains(address.parse().unwrap());
        for (text, inside, outside) in [
            ("172.18.0.0/16", "172.18.255.1", "172.19.0.1"),
            ("172.18.0.1/16", "172.18.0.2", "172.17.255.255"),
            ("10.7.8.0/30", "10.7.8.3", "10.7.8.4"),
            ("10.7.8.9/32", "10.7.8.9", "10.7.8.8"),
            ("172.18.0.0/16", "::ffff:172.18.0.2", "::ffff:172.19.0.2"),
            ("fd00:1::/64", "fd00:1::7", "fd00:1:0:1::7"),
            ("fd00:1::7/128", "fd00:1::7", "fd00:1::6"),
            ("0.0.0.0/0", "192.0.2.1", "fd00::1"),
            ("::/0", "fd00::1", "192.0.2.1"),
        ] {
            assert!(contains(text, inside) && !contains(text, outside), "{text}");
        }

        for no in [
            "",
            "172.18.0.0",
            "172.18.0.0/33",
            "172.18.0.0/-1",
            "172.18.0.0/",
            "/16",
            "fd00::/129",
            "x/8",
        ] {
            assert!(subnet(no).is_err(), "{no:?}");
        }
    }

    /// Which of the source addresses are accepted at this listen address.
    async fn accepted_from(listen_address: ListenAddress, here: Ipv4Addr, from: [Ipv4Addr; 3]) -> [bool; 3] {
        let socket = listen_address.bound_socket().expect("bound");
        assert_eq!(socket.device().expect("known"), None);
        let port = socket.local_addr().expect("bound").port();
        let listener = socket.listen(2).expect("it listens");
        let mut accepted = [false; 3];
        for (from, accepted) in from.into_iter().zip(&mut accepted) {
            let peer = TcpSocket::new_v4().expect("a socket");
            peer.bind((from, 0).into()).expect("bound");
            let (came, went) = tokio::join!(listener.accept(), peer.connect((here, port).into()));
            let (came, _) = came.expect("it came");
            *accepted = listen_address.accepts(&came);
            assert_eq!(
                listen_address.with_local_addr_of(&came).accepts(&came),
                *accepted || here.is_loopback() && listen_address.is_local_only()
            );
            drop(went.expect("it went"));
        }
        accepted
    }

    /// A remote peer has a different source address.
    #[tokio::test]
    async fn local_only_listener_rejects_other_sources() {
        let here = Ipv4Addr::new(127, 0, 0, 7);
        let other = Ipv4Addr::new(127, 0, 0, 8);
        let third = Ipv4Addr::LOCALHOST;
        let listen_address = ListenAddress::local_only((Ipv4Addr::UNSPECIFIED, 0).into());
        assert_eq!(
            accepted_from(listen_address, here, [here, other, third]).await,
            [true, false, false]
        );
    }

    /// An interface's address is reachable through every other interface, from outside its network.
    #[tokio::test]
    async fn subnet_listener_rejects_outside_sources() {
        let here = Ipv4Addr::new(127, 0, 0, 7);
        let inside = Ipv4Addr::new(127, 0, 0, 2);
        let beyond = Ipv4Addr::new(127, 0, 0, 8);
        let listen_address = ListenAddress::for_subnet((here, 0).into(), "127.0.0.0/29".parse().unwrap());
        assert_eq!(
            accepted_from(listen_address, here, [here, inside, beyond]).await,
            [true, true, false]
        );
    }

    #[tokio::test]
    async fn closed_listener_keeps_its_port() {
        let listen_address = ListenAddress::on_loopback((Ipv4Addr::LOCALHOST, 0).into()).close_when_down();
        let mut listener = Listener::bind(listen_address).expect("bound");
        let address = listener.address();
        listener.close();
        assert!(
            TcpSocket::new_v4().expect("a socket").bind(address).is_err(),
            "the port is reserved"
        );
        listener.reopen().await;
        TcpStream::connect(address).await.expect("it listens again");
    }
}

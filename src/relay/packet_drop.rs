//! Makes the kernel drop the packets that reach an IPv4 socket, without privileges or a firewall.
//!
//! The socket demands the highest time to live (`IP_MINTTL`), which ordinary packets don't have. A socket filter would
//! do the same, but some kernels refuse one without `CAP_NET_ADMIN`.

use std::io;
use std::net::Ipv4Addr;
use std::os::fd::AsFd;
use std::time::Duration;

/// A connection on loopback is made within the call to `connect`, so one that takes this long was dropped.
const PROBE_TIMEOUT: Duration = Duration::from_millis(100);

/// Starts or stops dropping all packets that reach a socket.
#[cfg(target_os = "linux")]
pub fn set_dropping(socket: &impl AsFd, drops: bool) -> io::Result<()> {
    use nix::{libc, setsockopt_impl, sockopt_impl};
    sockopt_impl!(MinTtl, SetOnly, libc::IPPROTO_IP, libc::IP_MINTTL, libc::c_int);

    let min_ttl = if drops { 255 } else { 0 };
    Ok(nix::sys::socket::setsockopt(socket, MinTtl, &min_ttl)?)
}

#[cfg(not(target_os = "linux"))]
fn set_dropping(_: &impl AsFd, _: bool) -> io::Result<()> {
    Err(io::Error::other("only Linux can do that"))
}

/// Checks on a socket of its own that packets really are dropped. The error says why this machine doesn't drop them.
pub async fn probe() -> io::Result<()> {
    let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    set_dropping(&listener, true)?;

    let address = listener.local_addr()?;
    let connect = move || std::net::TcpStream::connect_timeout(&address, PROBE_TIMEOUT);
    match tokio::task::spawn_blocking(connect).await? {
        Ok(_) => Err(io::Error::other("the socket option IP_MINTTL has no effect")),
        Err(error) if error.kind() == io::ErrorKind::TimedOut => Ok(()),
        Err(error) => Err(error),
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    #[tokio::test]
    async fn any_user_can_drop_packets() {
        super::probe().await.unwrap();
    }
}

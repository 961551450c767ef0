//! Claims ports of 127.0.0.1 for nodes. A node that is down keeps its port, so no other lab of this program may take
//! it.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

use tokio::net::TcpSocket;
use tokio::time::{Instant, sleep};

use super::{Result, RuntimeError, lock_ignoring_poison};

const TRIES: usize = 500;
/// A program that holds a port for longer isn't about to release it.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The first port that Linux gives to outgoing connections by default (ip(7), ip_local_port_range).
const OUTGOING: u16 = 32_768;

/// Ports of all labs in this process.
static CLAIMED: Mutex<BTreeSet<u16>> = Mutex::new(BTreeSet::new());

/// The ports of one lab; released when dropped.
#[derive(Debug, Default)]
pub struct Ports(BTreeSet<u16>);

impl Ports {
    /// Claims a free port. Another program may still take it before it is used.
    pub fn claim(&mut self) -> Result<u16> {
        self.claim_in_range(below_ephemeral_range())
    }

    fn claim_in_range(&mut self, ports: Range<u16>) -> Result<u16> {
        let mut claimed = lock_ignoring_poison(&CLAIMED);
        let free = |port: &u16| !claimed.contains(port) && is_free(*port);
        let found = std::iter::repeat_with(|| fastrand::u16(ports.clone()))
            .take(TRIES)
            .find(free);

        let why = || {
            format!(
                "{TRIES} ports of 127.0.0.1 from {} to {} are all taken",
                ports.start,
                ports.end - 1
            )
        };
        let port = found.ok_or_else(|| RuntimeError::new("find a free port", why()))?;

        claimed.insert(port);
        self.0.insert(port);
        Ok(port)
    }

    /// Claims a released port again.
    pub fn reclaim(&mut self, port: u16) {
        lock_ignoring_poison(&CLAIMED).insert(port);
        self.0.insert(port);
    }

    pub fn release(&mut self, port: u16) {
        if self.0.remove(&port) {
            lock_ignoring_poison(&CLAIMED).remove(&port);
        }
    }
}

impl Drop for Ports {
    fn drop(&mut self) {
        lock_ignoring_poison(&CLAIMED).retain(|port| !self.0.contains(port));
    }
}

/// Whether no program listens on this port of 127.0.0.1 now.
pub fn is_free(port: u16) -> bool {
    // The socket must not listen: a child that another thread is just starting holds a copy of it for a moment, and
    // would block the port.
    let bind = || {
        let socket = TcpSocket::new_v4()?;
        socket.set_reuseaddr(true)?;
        socket.bind((Ipv4Addr::LOCALHOST, port).into())
    };
    bind().is_ok()
}

/// Waits until the port is free, but not for long. Podman's monitor of a killed container holds its port for up to some
/// seconds more.
pub async fn wait_until_free(port: u16) {
    let deadline = Instant::now() + RELEASE_TIMEOUT;
    while !is_free(port) && Instant::now() < deadline {
        sleep(POLL_INTERVAL).await;
    }
}

/// Ports below the range of outgoing connections, so that none of those takes one by chance, and above the fixed ports
/// of an ejected cluster.
fn below_ephemeral_range() -> Range<u16> {
    let range = std::fs::read_to_string("/proc/sys/net/ipv4/ip_local_port_range").unwrap_or_default();
    let start = range
        .split_whitespace()
        .next()
        .and_then(|port| port.parse().ok())
        .unwrap_or(OUTGOING);
    if start > 16_000 { 15_500..start } else { 15_500..65_535 }
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    /// Two labs share five ports, one of which is in use. A port is free again once its lab releases it or is dropped.
    #[test]
    fn labs_never_share_a_port() {
        // Below those that other tests' labs take.
        let five = 14_990..14_995;
        let squatter = TcpListener::bind((Ipv4Addr::LOCALHOST, 14_992)).expect("free");
        let mut one = Ports::default();
        let mut other = Ports::default();
        let claim = |lab: &mut Ports| lab.claim_in_range(five.clone()).map_err(|e| e.why);
        let first = claim(&mut one).unwrap();
        let mut all: BTreeSet<u16> = (0..3)
            .map(|n| claim(if n < 2 { &mut other } else { &mut one }).unwrap())
            .collect();
        all.insert(first);
        assert_eq!(all, [14_990, 14_991, 14_993, 14_994].into());
        assert_eq!(
            claim(&mut other),
            Err("500 ports of 127.0.0.1 from 14990 to 14994 are all taken".to_owned())
        );
        other.release(first);
        assert!(claim(&mut other).is_err(), "it wasn't its own");
        one.release(first);
        assert_eq!(claim(&mut other), Ok(first));
        drop(one);
        assert!(claim(&mut other).is_ok());
        drop(squatter);
    }

    #[tokio::test]
    async fn waits_for_port_to_be_released() {
        let held = TcpListener::bind((Ipv4Addr::LOCALHOST, 14_996)).expect("free");
        let waits = tokio::spawn(wait_until_free(14_996));
        sleep(3 * POLL_INTERVAL).await;
        assert!(!waits.is_finished());
        drop(held);
        waits.await.unwrap();
        assert!(is_free(14_996));
    }
}

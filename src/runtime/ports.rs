//! Claims ports of 127.0.0.1 for nodes and services. One that is down or hasn't started yet keeps its port, so no other
//! lab on this machine may take it.

use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, UdpSocket};
use std::ops::Range;
use std::time::Duration;

use replab_pg::polling::Polling;
use tokio::net::TcpSocket;

use super::{Result, RuntimeError};

const TRIES: usize = 500;
/// A program that holds a port for longer isn't about to release it.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The first port that Linux gives to outgoing connections by default (ip(7), ip_local_port_range).
const OUTGOING: u16 = 32_768;

/// The ports of one lab, each with the socket that reserves it; released when dropped.
#[derive(Debug, Default)]
pub struct Ports(BTreeMap<u16, UdpSocket>);

impl Ports {
    /// Claims a free port. A program other than replab may still take it before it is used.
    pub(crate) fn claim(&mut self) -> Result<u16> {
        self.claim_in_range(below_ephemeral_range())
    }

    fn claim_in_range(&mut self, ports: Range<u16>) -> Result<u16> {
        for _ in 0..TRIES {
            let port = fastrand::u16(ports.clone());
            if let Ok(reservation) = reserve(port)
                && is_free(port)
            {
                self.0.insert(port, reservation);
                return Ok(port);
            }
        }

        let why = format!(
            "{TRIES} ports on 127.0.0.1 from {} to {} are all taken",
            ports.start,
            ports.end - 1
        );
        Err(RuntimeError::new("find a free port", why))
    }

    /// Claims a released port again, unless this lab or another has it.
    pub(crate) fn reclaim(&mut self, port: u16) {
        if let Ok(reservation) = reserve(port) {
            self.0.insert(port, reservation);
        }
    }

    pub(crate) fn release(&mut self, port: u16) {
        self.0.remove(&port);
    }
}

/// Binds the UDP port of the same number. That works as a lock for the labs of all users, doesn't hinder the server
/// that listens on TCP, and ends with this process.
fn reserve(port: u16) -> io::Result<UdpSocket> {
    UdpSocket::bind((Ipv4Addr::LOCALHOST, port))
}

/// Whether no program listens on this port of 127.0.0.1 now.
pub(crate) fn is_free(port: u16) -> bool {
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
pub(crate) async fn wait_until_free(port: u16) {
    let polling = Polling::new(RELEASE_TIMEOUT, POLL_INTERVAL);
    while !is_free(port) && polling.retry().await {}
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
    use std::collections::BTreeSet;
    use std::net::TcpListener;

    use tokio::time::{Instant, sleep};

    use super::*;

    /// Two labs share five ports, one of which is in use. A port is free again once its lab releases it or is dropped.
    #[tokio::test]
    async fn labs_never_share_a_port() {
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
            Err("500 ports on 127.0.0.1 from 14990 to 14994 are all taken".to_owned())
        );
        other.release(first);
        assert!(claim(&mut other).is_err(), "it wasn't its own");
        one.release(first);
        assert_eq!(claim_once_released(&mut other, five.clone()).await, first);
        drop(one);
        claim_once_released(&mut other, five).await;
        drop(squatter);
    }

    /// Nothing in this process knows of the reservation, as with that of another replab.
    #[test]
    fn port_that_another_process_has_reserved_is_not_claimed() {
        let _theirs = reserve(14_997).expect("free");
        assert!(is_free(14_997));
        assert!(Ports::default().claim_in_range(14_997..14_998).is_err());
    }

    /// A child that another test is just starting holds a copy of each socket for a moment.
    async fn claim_once_released(lab: &mut Ports, ports: Range<u16>) -> u16 {
        let deadline = Instant::now() + Duration::from_mins(1);
        loop {
            if let Ok(port) = lab.claim_in_range(ports.clone()) {
                return port;
            }
            assert!(Instant::now() < deadline, "no port was released");
            sleep(POLL_INTERVAL).await;
        }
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

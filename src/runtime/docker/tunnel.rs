//! Gives a node without a port on this host a local address, which leads to it through the relay container.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use replab_relay::helper::RelayHelper;
use replab_relay::{DialTarget, ListenAddress, Relay};
use tokio::sync::watch;

use super::confine::PORT;

/// A port of 127.0.0.1, the same for the node's whole life. It accepts no connection while the node is down.
#[derive(Debug)]
pub(super) struct TunnelListener {
    helper: RelayHelper,
    relay: Relay,
    target: watch::Sender<Option<DialTarget>>,
}

impl TunnelListener {
    pub(super) fn new(helper: RelayHelper) -> io::Result<Self> {
        let (target, targets) = watch::channel(Some(DialTarget::Down));
        let relay = Relay::listen_at(
            ListenAddress::on_loopback(SocketAddr::from((Ipv4Addr::LOCALHOST, 0))).close_when_down(),
            targets,
        )?;
        Ok(Self { helper, relay, target })
    }

    pub(super) fn port(&self) -> u16 {
        self.relay.port()
    }

    /// Sets the node's address; None if it is down, because another container may get its address.
    pub(super) fn set_target_address(&self, node: Option<IpAddr>) {
        let new_target = match node {
            Some(ip) => self.helper.dial_target(SocketAddr::new(ip, PORT)),
            None => DialTarget::Down,
        };

        self.target.send_if_modified(|target| {
            let previous = target.replace(new_target);
            previous != *target
        });
    }
}

//! The messages between the lab and the helper: one JSON value a line. Both ends are the same program.

use std::io;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};

use crate::relay::{Faults, Reading};

/// The first byte of the control connection. Other connections start with the length of an address.
pub(super) const ORDERS: u8 = 0;

/// To the helper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Order {
    /// The state of the relay at this port; None: it ends.
    Relay(u16, Option<Wanted>),
    /// Report the current counters, then acknowledge with this number.
    Count(u64),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Wanted {
    pub(super) faults: Faults,
    /// None until it is known.
    pub(super) upstream: Option<Upstream>,
    pub(super) answers: u64,
    pub(super) hung_up: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Upstream {
    At(SocketAddr),
    Nowhere,
}

/// From the helper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Report {
    /// The counts of the relay at this port.
    Passed(u16, Reading),
    /// All earlier requests are applied and the counters are current.
    Counted(u64),
}

pub(super) async fn send<T: Serialize>(to: &mut (impl AsyncWrite + Unpin), all: &[T]) -> io::Result<()> {
    let mut lines = Vec::new();
    for one in all {
        serde_json::to_writer(&mut lines, one)?;
        lines.push(b'\n');
    }
    to.write_all(&lines).await?;
    to.flush().await
}

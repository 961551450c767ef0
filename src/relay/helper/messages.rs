//! The messages between the lab and the helper: one JSON value a line. Both ends are the same program.

use std::io;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};

use crate::{RelayFaults, RelayStats, RelayTrace, TraceRequest};

/// The first byte of the control connection. Other connections start with the length of an address.
pub(super) const CONTROL_STREAM: u8 = 0;

/// A message from the lab to the helper.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum HelperRequest {
    /// The state of the relay at this port; None: it ends.
    Relay(u16, Option<DesiredRelayState>),
    /// Report the current counters, then acknowledge with this number.
    Count(u64),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct DesiredRelayState {
    pub(super) faults: RelayFaults,
    /// None until it is known.
    pub(super) upstream: Option<RelayUpstream>,
    /// How often `Relay::notify_upstream_ready` was called.
    pub(super) ready_signals: u64,
    /// How often `Relay::close_all_connections` was called.
    pub(super) close_requests: u64,
    pub(super) trace: TraceRequest,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum RelayUpstream {
    At(SocketAddr),
    /// At this address of the lab's own process.
    InLab(SocketAddr),
    Down,
}

/// A message from the helper to the lab.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum HelperReport {
    /// The counts of the relay at this port.
    Passed(u16, RelayStats),
    /// What the relay at this port has seen of a traced commit.
    Traced(u16, RelayTrace),
    /// All earlier requests are applied and the counters are current.
    Counted(u64),
}

pub(super) async fn send_json_lines<T: Serialize>(
    to: &mut (impl AsyncWrite + Unpin),
    messages: &[T],
) -> io::Result<()> {
    let mut lines = Vec::new();
    for message in messages {
        serde_json::to_writer(&mut lines, message)?;
        lines.push(b'\n');
    }

    to.write_all(&lines).await?;
    to.flush().await
}

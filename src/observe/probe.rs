//! The failure detector's probes: one per node, on connections apart from the lab's samplers. `address` gives the
//! clients' route to the node.

use std::net::SocketAddr;
use std::time::Duration;

use replab_data::NodeName;
use replab_data::event::Event;
use replab_data::failover::Probe;
use replab_pg::probe::{ProbeConnection, ProbeError};
use replab_pg::{Secret, overload};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

const LOGIN_TIMEOUT: Duration = Duration::from_secs(1);
/// A connection without an answer for this long may never answer again: it is replaced.
const HANG_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause after a broken connection: short, so that a dead server is noticed quickly.
const RECONNECT_DELAY: Duration = Duration::from_millis(2);
/// After this many consecutive connections close without a response, the port has no server behind it.
const MAX_SILENT_CLOSES: u32 = 3;

/// Probes a node for ever. `address` is called before each connection.
pub async fn probe_forever<F>(
    node: &NodeName,
    interval: Duration,
    key: &Secret,
    address: impl Fn() -> F,
    out: &mpsc::Sender<Event>,
) where
    F: Future<Output = Option<SocketAddr>>,
{
    let mut silent_closes = 0;
    loop {
        let Some(address) = address().await else {
            sleep(interval).await;
            continue;
        };

        let line = overload::timeout(LOGIN_TIMEOUT, ProbeConnection::connect(address, key)).await;
        let line = line.unwrap_or_else(|_| Err(ProbeError::Unavailable("no answer to the login attempt".to_owned())));
        silent_closes = if matches!(line, Err(ProbeError::Closed)) {
            silent_closes + 1
        } else {
            0
        };

        let pause = if line.is_ok() || (1..MAX_SILENT_CLOSES).contains(&silent_closes) {
            RECONNECT_DELAY
        } else {
            interval
        };

        match line {
            Ok(line) => poll_connection(line, node, interval, out).await,
            Err(ProbeError::Closed) if silent_closes < MAX_SILENT_CLOSES => {}
            Err(ProbeError::Closed) => {
                send_probe_result(out, node, Probe::Refused("closed without a reply".to_owned())).await;
            }
            Err(ProbeError::Refused(why)) => send_probe_result(out, node, Probe::Refused(why)).await,
            Err(ProbeError::Full(why)) => send_probe_result(out, node, Probe::Full(why)).await,
            Err(ProbeError::Unavailable(why)) => tracing::debug!(%node, why, "no probe"),
        }

        sleep(pause).await;
    }
}

async fn poll_connection(
    mut connection: ProbeConnection,
    node: &NodeName,
    interval: Duration,
    out: &mpsc::Sender<Event>,
) {
    while !connection.has_ended() {
        match timeout(HANG_TIMEOUT, connection.probe()).await {
            Ok(Ok(Some(seen))) => send_probe_result(out, node, seen).await,
            Ok(Ok(None)) => {}
            Ok(Err(_)) | Err(_) => return,
        }
        tokio::select! {
            () = sleep(interval) => {}
            () = connection.wait_until_closed() => return,
        }
    }
}

async fn send_probe_result(out: &mpsc::Sender<Event>, node: &NodeName, probe: Probe) {
    // The receiver is gone only when the lab is shutting down.
    drop(out.send(Event::Probed(node.clone(), probe)).await);
}

//! A node's watchdog: a pipe that Patroni's driver `testing` writes to. If the keepalives stop, the node is killed.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use replab_data::NodeName;
use replab_data::patroni::{PatroniObservation, WatchdogEvent};
use tokio::io::{AsyncBufRead, AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::net::unix::pipe;
use tokio::time::sleep;

use super::{Patroni, actions};
use crate::Context;

/// The timeout until Patroni sets one, as that of Linux's `softdog`.
const DEFAULT_TIMEOUT_S: u64 = 60;

/// What Patroni writes.
#[derive(Debug, PartialEq, Eq)]
enum Signal {
    /// In seconds.
    SetTimeout(u64),
    Keepalive,
    Disarm,
}

/// Starts the watchdog, disarmed. It ends with the Patronis.
pub(super) fn spawn_watchdog(lab: &Arc<Context>, patroni: &Arc<Patroni>, node: &NodeName, pipe: pipe::Receiver) {
    let watch = watch(Arc::clone(lab), Arc::clone(patroni), node.clone(), pipe);
    tokio::spawn(patroni.stop.clone().run_until_cancelled_owned(watch));
}

async fn watch(lab: Arc<Context>, patroni: Arc<Patroni>, node: NodeName, pipe: pipe::Receiver) {
    let Ok(member) = patroni.member(&node) else { return };
    let mut pipe = BufReader::new(pipe);
    let mut timeout_s = DEFAULT_TIMEOUT_S;
    loop {
        let event = tokio::select! {
            signal = read_signal(&mut pipe) => match signal {
                None => return,
                Some(Signal::Disarm) => WatchdogEvent::Disarmed,
                Some(Signal::Keepalive) => WatchdogEvent::Fed { timeout_s },
                Some(Signal::SetTimeout(seconds)) => {
                    timeout_s = seconds;
                    WatchdogEvent::Fed { timeout_s }
                }
            },
            () = member.turned_off.notified() => WatchdogEvent::Disarmed,
            () = sleep(Duration::from_secs(timeout_s)), if member.is_watchdog_armed() => WatchdogEvent::Fired { timeout_s },
        };

        lab.report_patroni(PatroniObservation::Watchdog(node.clone(), event))
            .await;
        let is_armed = matches!(event, WatchdogEvent::Fed { .. });
        member.watchdog_is_armed.store(is_armed, Ordering::Relaxed);
        if matches!(event, WatchdogEvent::Fired { .. })
            && let Err(why) = actions::turn_off(&lab, &patroni, &node).await
        {
            tracing::warn!(%node, %why, "the watchdog could not kill its node");
        }
    }
}

/// None once the pipe can't be read.
async fn read_signal(pipe: &mut (impl AsyncBufRead + Unpin)) -> Option<Signal> {
    match pipe.read_u8().await.ok()? {
        b'V' => Some(Signal::Disarm),
        b'C' => {
            let mut line = String::new();
            pipe.read_line(&mut line).await.ok()?;
            let seconds = line
                .trim()
                .strip_prefix("timeout=")
                .and_then(|number| number.parse::<u32>().ok());
            Some(seconds.map_or(Signal::Keepalive, |seconds| Signal::SetTimeout(seconds.into())))
        }
        _ => Some(Signal::Keepalive),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn patronis_signals_are_read() {
        let mut pipe = &b"Ctimeout=15\n1V"[..];
        for expected in [
            Some(Signal::SetTimeout(15)),
            Some(Signal::Keepalive),
            Some(Signal::Disarm),
            None,
        ] {
            assert_eq!(read_signal(&mut pipe).await, expected);
        }
    }
}

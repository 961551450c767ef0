//! The failure detector's probes: one per node, on connections apart from the lab's samplers. `address` gives the clients' route to the node.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::model::NodeName;
use crate::model::failover::detector::Probe;
use crate::model::lab::messages::Msg;
use crate::pg::Secret;
use crate::pg::probe::{NoLine, ProbeLine};

const LOG_IN_LIMIT: Duration = Duration::from_secs(1);
/// A connection without an answer for this long may never answer again: it is replaced.
const HANGS: Duration = Duration::from_secs(5);
/// The pause after a broken connection: short, so that a dead server is noticed quickly.
const AGAIN: Duration = Duration::from_millis(2);
/// After this many consecutive connections close without a response, the port has no server behind it.
const WORDLESS: u32 = 3;

/// Probes a node for ever. `address` is called before each connection.
pub async fn probe<F>(node: &NodeName, every: Duration, key: &Secret, address: impl Fn() -> F, out: &mpsc::Sender<Msg>)
where
    F: Future<Output = Option<SocketAddr>>,
{
    let mut wordless = 0;
    loop {
        let Some(address) = address().await else {
            sleep(every).await;
            continue;
        };
        let line = timeout(LOG_IN_LIMIT, ProbeLine::connect(address, key)).await;
        let line = line.unwrap_or_else(|_| Err(NoLine::NotNow("no answer to the log-in".to_owned())));
        wordless = if matches!(line, Err(NoLine::Closed)) { wordless + 1 } else { 0 };
        let pause = if line.is_ok() || (1..WORDLESS).contains(&wordless) { AGAIN } else { every };
        match line {
            Ok(line) => follow(line, node, every, out).await,
            Err(NoLine::Closed) if wordless < WORDLESS => {}
            Err(NoLine::Closed) => tell(out, node, Probe::Refused("closed without a word".to_owned())).await,
            Err(NoLine::Refused(why)) => tell(out, node, Probe::Refused(why)).await,
            Err(NoLine::Full(why)) => tell(out, node, Probe::Full(why)).await,
            Err(NoLine::NotNow(why)) => tracing::debug!(%node, why, "no probe"),
        }
        sleep(pause).await;
    }
}

async fn follow(mut line: ProbeLine, node: &NodeName, every: Duration, out: &mpsc::Sender<Msg>) {
    while !line.has_ended() {
        match timeout(HANGS, line.ask()).await {
            Ok(Ok(Some(seen))) => tell(out, node, seen).await,
            Ok(Ok(None)) => {}
            Ok(Err(_)) | Err(_) => return,
        }
        tokio::select! {
            () = sleep(every) => {}
            () = line.ended() => return,
        }
    }
}

async fn tell(out: &mpsc::Sender<Msg>, node: &NodeName, probe: Probe) {
    // The receiver is gone only when the lab is shutting down.
    drop(out.send(Msg::Probed(node.clone(), probe)).await);
}

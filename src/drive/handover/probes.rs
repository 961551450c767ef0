//! Runs a failure detector probe for every node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use replab_data::NodeName;
use replab_observe::probe::probe_forever;
use tokio::time::sleep;
use tokio_util::sync::{CancellationToken, DropGuard};

use crate::Context;

/// Runs a probe for every node of the lab, also for nodes that are added later, until `stop`.
pub async fn probe_nodes_periodically(lab: Arc<Context>, probe_interval: Duration, stop: CancellationToken) {
    let mut probes = BTreeMap::new();
    loop {
        let names = lab.node_names();
        // A probe ends when its guard is dropped.
        probes.retain(|name, _| names.contains(name));
        for name in names {
            probes
                .entry(name)
                .or_insert_with_key(|name| spawn_probe(&lab, name, probe_interval, &stop));
        }

        tokio::select! {
            () = sleep(probe_interval) => {}
            () = stop.cancelled() => return,
        }
    }
}

/// Probes one node until `stop` is cancelled or the returned guard is dropped.
fn spawn_probe(lab: &Arc<Context>, name: &NodeName, probe_interval: Duration, stop: &CancellationToken) -> DropGuard {
    let lab = Arc::clone(lab);
    let name = name.clone();
    let stop = stop.child_token();
    let guard = stop.clone().drop_guard();

    tokio::spawn(async move {
        let address = || async {
            if lab.control_connection(&name).ok()?.lacks_lab_database().await {
                return None;
            }
            lab.client_address(&name).await.ok()
        };
        let probe = probe_forever(&name, probe_interval, &lab.passwords.control, address, &lab.out);
        stop.run_until_cancelled(probe).await;
    });
    guard
}

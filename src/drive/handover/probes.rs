//! Runs a failure detector probe for every node.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::drive::Context;
use crate::observe::probe::probe_forever;
use crate::runtime::Nodes;

/// Runs a probe for every node of the lab, also for nodes that are added later, until `stop`.
pub async fn probe_nodes_periodically<R: Nodes>(
    lab: Arc<Context<R>>,
    probe_interval: Duration,
    stop: CancellationToken,
) {
    let mut probes = BTreeMap::new();
    loop {
        let names = lab.node_names();
        // A probe ends when its guard is dropped.
        probes.retain(|name, _| names.contains(name));
        for name in names {
            probes.entry(name.clone()).or_insert_with(|| {
                let (lab, stop) = (Arc::clone(&lab), stop.child_token());
                let guard = stop.clone().drop_guard();
                tokio::spawn(async move {
                    let address = || async { lab.client_address(&name).await.ok() };
                    stop.run_until_cancelled(probe_forever(
                        &name,
                        probe_interval,
                        &lab.passwords.control,
                        address,
                        &lab.out,
                    ))
                    .await;
                });
                guard
            });
        }
        tokio::select! {
            () = sleep(probe_interval) => {}
            () = stop.cancelled() => return,
        }
    }
}

//! Forwards runtime events: node starts and exits, logs, and free disk space.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::time::timeout;

use crate::drive::{self, Context};
use crate::model::lab::messages::Msg;
use crate::model::nodes::sample::{Look, NodeState, Observation};
use crate::runtime::{Nodes, RuntimeEvent};

/// An unthrottled writer fills about 10 MB between two samples.
const ROOM_EVERY: Duration = Duration::from_millis(500);
const ROOM_LIMIT: Duration = Duration::from_secs(5);

/// Reports free space on the data disk. Sampling takes at most 1% of the time, because a remote engine is slow to query.
pub fn room<R: Nodes>(lab: &Arc<Context<R>>) {
    let lab = Arc::clone(lab);
    tokio::spawn(async move {
        loop {
            let began = Instant::now();
            let free = timeout(ROOM_LIMIT, lab.runtime.free_bytes()).await.ok().flatten();
            lab.tell(Msg::Observed(Observation::Disk(free))).await;
            tokio::select! {
                () = lab.end.cancelled() => return,
                () = tokio::time::sleep(ROOM_EVERY.max(began.elapsed() * 100)) => {}
            }
        }
    });
}

/// Turns the runtime's events into messages until the lab ends. Relays get the new address of a node that started, and none for one that ended.
pub fn follow<R: Nodes>(lab: &Arc<Context<R>>) {
    let Some(mut events) = lab.runtime.events() else { return };
    let lab = Arc::clone(lab);
    tokio::spawn(async move {
        while let Some(event) = lab.end.run_until_cancelled(events.recv()).await.flatten() {
            if let RuntimeEvent::State(node, NodeState::Exited(_) | NodeState::Running) = &event {
                let (lab, node) = (Arc::clone(&lab), node.clone());
                tokio::spawn(async move { drive::dial_again(&lab, &node).await });
            }
            if lab.out.send(Msg::Observed(observation(event))).await.is_err() {
                return;
            }
        }
    });
}

fn observation(event: RuntimeEvent) -> Observation {
    match event {
        RuntimeEvent::State(node, state) => Observation::Node(node, Look::State(state)),
        RuntimeEvent::Log(node, lines) => Observation::Node(node, Look::Log(lines)),
        RuntimeEvent::OutOfMemory(node, limit) => Observation::Node(node, Look::OutOfMemory(limit)),
        RuntimeEvent::Moved(node, from, to) => Observation::Node(node, Look::Moved { from, to }),
        RuntimeEvent::Engine(why) => Observation::Engine(why),
        RuntimeEvent::Relays(why) => Observation::Relays(why),
    }
}

//! Reads the data directory of a stopped server, because people rewind, replace and empty it in a shell.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::try_join4;
use replab_data::NodeName;
use replab_data::event::Event;
use replab_data::nodes::sample::{DataDirectory, NodeObservation, Observation};
use replab_pg::control::parse_backup_label;
use replab_runtime::NodePath;

use crate::{Context, Result};

const INTERVAL: Duration = Duration::from_secs(1);
/// A container's files are slow to read, so the pause is at least this multiple of the time that a reading took.
const PAUSE_FACTOR: u32 = 10;

/// Reports the directory whenever it has changed. The caller cancels this when the server starts.
pub(crate) async fn watch(lab: Arc<Context>, node: NodeName) {
    let mut reported = None;
    let mut pause = INTERVAL;
    loop {
        tokio::time::sleep(pause).await;
        if lab.control_connection(&node).is_err() {
            return;
        }

        let started = Instant::now();
        let directory = read(&lab, &node).await.ok();
        pause = INTERVAL.max(started.elapsed() * PAUSE_FACTOR);
        if let Some(directory) = directory.filter(|directory| reported.as_ref() != Some(directory)) {
            reported = Some(directory.clone());
            let observation = Observation::Node(node.clone(), NodeObservation::Directory(directory));
            lab.send_to_model(Event::Observed(observation)).await;
        }
    }
}

async fn read(lab: &Context, node: &NodeName) -> Result<DataDirectory> {
    let file = async |name: &str| lab.runtime.read(node, &NodePath::Data(name.to_owned())).await;
    let (version, signal, label, old_label) = try_join4(
        file("PG_VERSION"),
        file("standby.signal"),
        file("backup_label"),
        file("backup_label.old"),
    )
    .await?;

    Ok(DataDirectory {
        has_cluster: version.is_some(),
        has_standby_signal: signal.is_some(),
        copy: label.or(old_label).as_deref().map(parse_backup_label),
    })
}

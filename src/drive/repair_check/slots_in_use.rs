//! Checks that the repair has left no slot that keeps WAL for nobody.

use std::time::Duration;

use replab_data::NodeName;
use replab_data::experiment::FailureKind;
use replab_pg::sql::repair_check as sql;

use super::{POLL_INTERVAL, TestResult, control_of, refusal};
use crate::Context;
use crate::polling::poll_until_accepted;

/// By default, a standby or a subscriber tries to connect every five seconds.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(7);

pub(super) async fn run(lab: &Context, nodes: &[NodeName], stopped: &[NodeName]) -> TestResult {
    let is_awaited = |slot: &String| stopped.iter().any(|node| node.as_str() == slot);
    for node in nodes {
        let control = control_of(lab, node)?;
        let read = || control.query_column(sql::UNUSED_SLOTS);
        let unused = poll_until_accepted(RECONNECT_TIMEOUT, POLL_INTERVAL, read, |slots| {
            slots.iter().all(is_awaited)
        })
        .await?;
        if let Some(slot) = unused.iter().find(|slot| !is_awaited(slot)) {
            let text = format!("nothing was using the slot {slot} on {node}, so it will keep more and more WAL");
            return Err(refusal(FailureKind::SlotAbandoned, text));
        }
    }
    Ok(())
}

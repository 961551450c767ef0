//! A runtime's stream of events: bounded and in order. States are never dropped.

use replab_data::NodeName;
use replab_data::nodes::sample::{LogLine, NodeState};
use tokio::sync::mpsc;

use crate::RuntimeEvent;

/// How many events may wait. When the queue is full, the logs of containers wait in the engine.
const CAPACITY: usize = 1024;
/// `try_send_log` keeps this much of the queue free.
const RESERVED_FOR_STATES: usize = 512;
/// Of a larger batch of log lines, only the last ones are reported.
const BATCH: usize = 200;

/// The sending side of the stream.
#[derive(Clone, Debug)]
pub(crate) struct EventSender(mpsc::Sender<RuntimeEvent>);

impl EventSender {
    pub(crate) fn new() -> (Self, mpsc::Receiver<RuntimeEvent>) {
        let (sender, receiver) = mpsc::channel(CAPACITY);
        (Self(sender), receiver)
    }

    /// Waits while the queue is full.
    pub(crate) async fn send(&self, event: RuntimeEvent) {
        // Fails only when the lab is ending and the receiver is gone.
        let _ = self.0.send(event).await;
    }

    pub(crate) async fn send_state(&self, node: &NodeName, state: NodeState) {
        self.send(RuntimeEvent::State(node.clone(), state)).await;
    }

    /// Reports log lines, and never waits: lines that don't fit are counted in `dropped_line_count`, and the next batch
    /// starts with a line that says how many.
    pub(crate) fn try_send_log(&self, node: &NodeName, mut lines: Vec<LogLine>, dropped_line_count: &mut usize) {
        if lines.is_empty() {
            return;
        }

        if self.0.capacity() <= RESERVED_FOR_STATES {
            *dropped_line_count += lines.len();
            return;
        }

        let surplus = lines.len().saturating_sub(BATCH);
        lines.drain(..surplus);
        let left_out = std::mem::take(dropped_line_count) + surplus;
        if left_out > 0 {
            lines.insert(0, LogLine::new("", format!("… {left_out} lines left out here")));
        }

        let _ = self.0.try_send(RuntimeEvent::Log(node.clone(), lines));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(count: usize) -> Vec<LogLine> {
        vec![LogLine::new("LOG", "x"); count]
    }

    #[tokio::test]
    async fn log_flood_leaves_capacity_for_states() {
        let (events, mut receiver) = EventSender::new();
        let node: NodeName = "s1".parse().expect("a name");
        let mut thinned = 0;
        for _ in 0..2 * CAPACITY {
            events.try_send_log(&node, lines(1), &mut thinned);
        }

        events.send_state(&node, NodeState::Frozen).await;
        assert_eq!(thinned, 2 * CAPACITY - RESERVED_FOR_STATES);
        while receiver.len() > 1 {
            receiver.recv().await;
        }

        assert_eq!(
            receiver.recv().await,
            Some(RuntimeEvent::State(node.clone(), NodeState::Frozen))
        );
        events.try_send_log(&node, lines(BATCH + 1), &mut thinned);
        let Some(RuntimeEvent::Log(_, batch)) = receiver.recv().await else {
            panic!("a batch")
        };

        assert_eq!(batch.len(), BATCH + 1);
        assert!(
            batch[0]
                .text
                .contains(&(2 * CAPACITY - RESERVED_FOR_STATES + 1).to_string()),
            "{}",
            batch[0].text
        );
    }
}

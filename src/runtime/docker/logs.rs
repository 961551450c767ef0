//! Follows the server logs of containers and reports them in batches, thinned if there are too many lines.

use std::cmp::Ordering;
use std::sync::Arc;
use std::time::Duration;

use bollard::query_parameters::LogsOptionsBuilder;
use futures_util::StreamExt;
use jiff::Timestamp;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::container::Container;
use crate::model::NodeName;
use crate::model::nodes::sample::LogLine;
use crate::runtime::events::EventSender;
use crate::runtime::{RuntimeEvent, log_line};

/// Lines within this time after the first are one batch.
const BATCH_TIME: Duration = Duration::from_millis(100);
/// Further lines of a batch are only counted.
const BATCH_LINES: usize = 200;

/// Follows the log of one container, as long as this value exists.
#[derive(Debug)]
pub(super) struct LogFollower {
    started: Arc<Notify>,
    _task: AbortOnDropHandle<()>,
}

impl LogFollower {
    pub(super) fn new(container: Container, node: NodeName, events: EventSender) -> Self {
        let started = Arc::new(Notify::new());
        let starts = Arc::clone(&started);
        let task = tokio::spawn(async move {
            let mut cursor = LogCursor::default();
            // The stream of lines ends when the container stops, and a new one opens at each start.
            loop {
                starts.notified().await;
                forward_container_log(&container, &node, &events, &mut cursor).await;
            }
        });
        Self {
            started,
            _task: AbortOnDropHandle::new(task),
        }
    }

    /// The container was started: resumes where the last log ended.
    pub(super) fn resume(&self) {
        self.started.notify_one();
    }
}

/// Recognises lines that were read before. The engine's `since` has whole seconds only, so the last lines come again;
/// several lines may have the same timestamp, which some engines report in whole seconds too.
#[derive(Debug, Default)]
struct LogCursor {
    stamp: Timestamp,
    /// Number of lines read with the timestamp `stamp`.
    lines: usize,
    /// How many of them the current stream has repeated.
    repeated: usize,
}

impl LogCursor {
    /// Records a line's timestamp; false if the line was read before.
    fn advance_if_unseen(&mut self, stamp: Timestamp) -> bool {
        match stamp.cmp(&self.stamp) {
            Ordering::Less => return false,
            Ordering::Equal if self.repeated < self.lines => {
                self.repeated += 1;
                return false;
            }
            Ordering::Equal => {}
            Ordering::Greater => {
                self.stamp = stamp;
                self.lines = 0;
            }
        }
        self.lines += 1;
        self.repeated = self.lines;
        true
    }
}

/// Reports the lines of the container's log until it stops.
async fn forward_container_log(container: &Container, node: &NodeName, events: &EventSender, cursor: &mut LogCursor) {
    cursor.repeated = 0;
    let options = LogsOptionsBuilder::new()
        .follow(true)
        // Servers log to standard error; standard output has the reports to `kept_container`.
        .stderr(true)
        .timestamps(true)
        .since(i32::try_from(cursor.stamp.as_second()).unwrap_or(0))
        .build();
    let mut parts = Box::pin(container.docker.logs(&container.id, Some(options)));
    let mut batch = LogBatch::default();
    loop {
        let part = match batch.due {
            Some(due) => timeout_at(due, parts.next()).await,
            None => Ok(parts.next().await),
        };
        match part {
            Ok(Some(Ok(part))) => batch.add_if_unseen(cursor, &String::from_utf8_lossy(part.as_ref())),
            Ok(_) => return batch.flush_as_event(node, events).await,
            Err(_due) => batch.flush_as_event(node, events).await,
        }
    }
}

#[derive(Debug, Default)]
struct LogBatch {
    lines: Vec<LogLine>,
    omitted: usize,
    due: Option<Instant>,
}

impl LogBatch {
    async fn flush_as_event(&mut self, node: &NodeName, events: &EventSender) {
        let lines = self.take_lines();
        if !lines.is_empty() {
            events.send(RuntimeEvent::Log(node.clone(), lines)).await;
        }
    }

    /// Adds a line, which starts with the engine's timestamp, unless it was read before.
    fn add_if_unseen(&mut self, cursor: &mut LogCursor, timestamped_line: &str) {
        let (stamp, line) = timestamped_line
            .split_once(' ')
            .unwrap_or((timestamped_line.trim_end(), ""));
        // A line without a timestamp counts as new.
        if stamp.parse().is_ok_and(|stamp| !cursor.advance_if_unseen(stamp)) {
            return;
        }
        self.due.get_or_insert_with(|| Instant::now() + BATCH_TIME);
        if self.lines.len() < BATCH_LINES {
            self.lines.push(log_line::parse_log_line(line));
        } else {
            self.omitted += 1;
        }
    }

    fn take_lines(&mut self) -> Vec<LogLine> {
        let batch = std::mem::take(self);
        let mut lines = batch.lines;
        if batch.omitted > 0 {
            let text = format!("… {} more lines omitted", batch.omitted);
            lines.push(LogLine {
                severity: String::new(),
                text,
            });
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_deduplicated_and_floods_are_counted() {
        let (mut batch, mut cursor) = (LogBatch::default(), LogCursor::default());
        batch.add_if_unseen(&mut cursor, "2026-11-23T14:00:00.000000005Z LOG:  old\n");
        batch.take_lines();
        cursor.repeated = 0;
        batch.add_if_unseen(&mut cursor, "2026-11-23T14:00:00.000000005Z LOG:  old\n");
        assert!(batch.take_lines().is_empty());
        for n in 0..(BATCH_LINES + 3) {
            batch.add_if_unseen(&mut cursor, &format!("2026-11-23T14:00:01.{n:09}Z x [1] LOG:  {n}\n"));
        }
        let lines = batch.take_lines();
        assert_eq!((lines[0].severity.as_str(), lines[0].text.as_str()), ("LOG", "0"));
        assert_eq!(lines.len(), BATCH_LINES + 1);
        assert!(lines[BATCH_LINES].text.contains("3 more lines"));
        assert!(batch.take_lines().is_empty());
    }

    #[test]
    fn lines_with_the_same_stamp_all_count() {
        let (mut batch, mut cursor) = (LogBatch::default(), LogCursor::default());
        let texts = |batch: &mut LogBatch| batch.take_lines().into_iter().map(|line| line.text).collect::<Vec<_>>();
        let add = |batch: &mut LogBatch, cursor: &mut LogCursor, second: u32, text: &str| {
            batch.add_if_unseen(cursor, &format!("2026-11-23T14:00:0{second}Z LOG:  {text}\n"));
        };
        for text in ["a", "b", "b"] {
            add(&mut batch, &mut cursor, 1, text);
        }
        assert_eq!(texts(&mut batch), ["a", "b", "b"]);
        // The stream restarts: earlier lines are repeated, followed by a new one with the same timestamp.
        cursor.repeated = 0;
        for (second, text) in [(0, "old"), (1, "a"), (1, "b"), (1, "b"), (1, "c"), (2, "d"), (2, "d")] {
            add(&mut batch, &mut cursor, second, text);
        }
        assert_eq!(texts(&mut batch), ["c", "d", "d"]);
    }
}

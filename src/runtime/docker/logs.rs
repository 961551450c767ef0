//! Follows the output of containers. The server's log is reported in batches, thinned if there are too many lines. The
//! lines of `node.sh` go to the node's supervisor.

use std::collections::{HashMap, VecDeque};
use std::hash::{DefaultHasher, Hasher as _};
use std::sync::Arc;
use std::time::Duration;

use bollard::container::LogOutput;
use bollard::query_parameters::LogsOptionsBuilder;
use futures_util::StreamExt;
use replab_data::NodeName;
use replab_data::nodes::sample::LogLine;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use tokio_util::task::AbortOnDropHandle;

use super::container::Container;
use super::supervisor::Supervisor;
use crate::events::EventSender;
use crate::{RuntimeEvent, log_line};

/// Lines within this time after the first are one batch.
const BATCH_TIME: Duration = Duration::from_millis(100);
/// Further lines of a batch are only counted.
const BATCH_LINES: usize = 200;
/// A reopened stream begins this many lines before the end of the log. A server writes far fewer while that happens.
const TAIL_LINES: usize = 500;

/// Follows the log of one container, as long as this value exists.
#[derive(Debug)]
pub(super) struct LogFollower {
    started: Arc<Notify>,
    _task: AbortOnDropHandle<()>,
}

impl LogFollower {
    pub(super) fn new(container: Container, node: NodeName, supervisor: Arc<Supervisor>, events: EventSender) -> Self {
        let started = Arc::new(Notify::new());
        let starts = Arc::clone(&started);
        let task = tokio::spawn(async move {
            let mut cursor = LogCursor::default();
            // The stream of lines ends when the container stops, and a new one opens at each start.
            loop {
                starts.notified().await;
                forward_container_log(&container, &node, &supervisor, &events, &mut cursor).await;
            }
        });

        Self {
            started,
            _task: AbortOnDropHandle::new(task),
        }
    }

    /// The container runs: if its stream has ended, a new one resumes where that ended.
    pub(super) fn resume(&self) {
        self.started.notify_one();
    }
}

/// Recognises the lines that a reopened stream repeats. It never compares times, because the clock of an engine in a
/// virtual machine can step back.
#[derive(Debug, Default)]
struct LogCursor {
    /// The hashes of the latest lines, including their timestamps.
    latest: VecDeque<u64>,
    /// How often the current stream may still repeat each of them. Some engines report whole seconds, so lines can be
    /// identical.
    repeats_left: HashMap<u64, usize>,
}

impl LogCursor {
    fn begin_stream(&mut self) {
        self.repeats_left.clear();
        for hash in &self.latest {
            *self.repeats_left.entry(*hash).or_default() += 1;
        }
    }

    /// The text after the engine's timestamp; None if the line was read before.
    fn unseen_text<'a>(&mut self, timestamped_line: &'a str) -> Option<&'a str> {
        let mut hasher = DefaultHasher::new();
        hasher.write(timestamped_line.as_bytes());
        let hash = hasher.finish();
        if let Some(left @ 1..) = self.repeats_left.get_mut(&hash) {
            *left -= 1;
            return None;
        }

        self.latest.push_back(hash);
        // The margin is for long lines, which arrive in several parts.
        if self.latest.len() > 2 * TAIL_LINES {
            self.latest.pop_front();
        }
        Some(timestamped_line.split_once(' ').map_or("", |(_, text)| text))
    }
}

/// Passes on the container's output until it stops.
async fn forward_container_log(
    container: &Container,
    node: &NodeName,
    supervisor: &Supervisor,
    events: &EventSender,
    cursor: &mut LogCursor,
) {
    cursor.begin_stream();
    let tail = if cursor.latest.is_empty() {
        "all".to_owned()
    } else {
        TAIL_LINES.to_string()
    };
    let options = LogsOptionsBuilder::new()
        .follow(true)
        .stdout(true)
        .stderr(true)
        .timestamps(true)
        .tail(&tail)
        .build();
    let mut parts = Box::pin(container.docker.logs(&container.id, Some(options)));
    let mut batch = LogBatch::default();

    loop {
        let part = match batch.due {
            Some(due) => timeout_at(due, parts.next()).await,
            None => Ok(parts.next().await),
        };
        match part {
            Ok(Some(Ok(LogOutput::StdOut { message }))) => {
                if let Some(line) = cursor.unseen_text(&String::from_utf8_lossy(&message)) {
                    // A server's last lines say why it has ended.
                    batch.flush_as_event(node, events).await;
                    supervisor.on_line(line).await;
                }
            }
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
        let Some(line) = cursor.unseen_text(timestamped_line) else {
            return;
        };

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
            lines.push(LogLine::new("", text));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_deduplicated_and_floods_are_counted() {
        let mut batch = LogBatch::default();
        let mut cursor = LogCursor::default();
        batch.add_if_unseen(&mut cursor, "2026-11-23T14:00:00.000000005Z LOG:  old\n");
        batch.take_lines();
        cursor.begin_stream();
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
        let mut batch = LogBatch::default();
        let mut cursor = LogCursor::default();
        let texts = |batch: &mut LogBatch| batch.take_lines().into_iter().map(|line| line.text).collect::<Vec<_>>();
        let add = |batch: &mut LogBatch, cursor: &mut LogCursor, second: u32, text: &str| {
            batch.add_if_unseen(cursor, &format!("2026-11-23T14:00:0{second}Z LOG:  {text}\n"));
        };
        add(&mut batch, &mut cursor, 0, "old");
        for text in ["a", "b", "b"] {
            add(&mut batch, &mut cursor, 1, text);
        }

        assert_eq!(texts(&mut batch), ["old", "a", "b", "b"]);
        // The stream restarts: earlier lines are repeated, followed by a new one with the same timestamp.
        cursor.begin_stream();
        for (second, text) in [(0, "old"), (1, "a"), (1, "b"), (1, "b"), (1, "c"), (2, "d"), (2, "d")] {
            add(&mut batch, &mut cursor, second, text);
        }

        assert_eq!(texts(&mut batch), ["c", "d", "d"]);
    }

    #[test]
    fn each_line_is_read_once_although_the_clock_steps_back() {
        let log: Vec<String> = (0..3_000)
            .map(|n| format!("2026-11-23T14:00:00.{:09}Z {n}", 3_000 - n))
            .collect();
        let mut cursor = LogCursor::default();
        let mut read = Vec::new();
        for stream in [0..3, 0..2_000, 2_010 - TAIL_LINES..3_000] {
            cursor.begin_stream();
            read.extend(log[stream].iter().filter_map(|line| cursor.unseen_text(line)));
        }

        assert_eq!(read, (0..3_000).map(|n| n.to_string()).collect::<Vec<_>>());
    }
}

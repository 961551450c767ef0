//! Classifies a line of a server's log by its process, its severity and its SQLSTATE. Only then does its text count,
//! because a client's statement or error may quote any message.

use crate::Lsn;
use crate::archive::segment::Segment;
use crate::nodes::sample::{LogLine, ServerProcess};
use crate::nodes::standby_settings::Shortfall;

/// The SQLSTATE disk_full.
const DISK_FULL: &str = "53100";

/// What a line reports, besides the errors that `logged_errors` keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogEvent<'a> {
    /// A new run of the server begins.
    Starting,
    /// It accepts connections.
    Ready,
    /// It was asked to shut down in this mode: "smart", "fast" or "immediate".
    ShutdownRequested(&'a str),
    ShutDown,
    /// A signal has killed a server process, which ends all sessions. The startup process doesn't count: its death
    /// ends the whole server.
    ProcessKilled,
    /// A primary hasn't been shut down cleanly, so it replays its WAL.
    CrashRecovery,
    /// A standby is ahead of the point at which its upstream's timeline forked off.
    PastFork,
    /// Replay needs a higher setting. This is the DETAIL of a WARNING if replay pauses, and of a FATAL if the server
    /// shuts down.
    SettingTooLow(Shortfall),
    PausedAtTarget,
    /// `restore_command` has fetched this segment.
    Restored(Segment),
    /// Recovery has ended at this position.
    RedoDone(Lsn),
    /// The worker with this process id works for the subscription of this name.
    WorkerStarted(u32, &'a str),
    DiskFull,
    /// /dev/shm is full, which says nothing about the disk.
    SharedMemoryFull,
}

impl LogLine {
    /// What the line reports; None for most lines.
    pub fn event(&self) -> Option<LogEvent<'_>> {
        let text = self.text.as_str();
        // The process is unknown if the line has no prefix of the lab's.
        match (self.severity.as_str(), self.process()) {
            ("LOG", Some(ServerProcess::Postmaster)) => event_of_postmaster(text),
            ("LOG", Some(ServerProcess::Startup)) => event_of_recovery(text),
            ("LOG", None) => event_of_postmaster(text).or_else(|| event_of_recovery(text)),
            ("LOG", Some(ServerProcess::LogicalWorker(pid))) => {
                let (_, rest) = text.split_once("for subscription \"")?;
                Some(LogEvent::WorkerStarted(pid, rest.split_once('"')?.0))
            }
            ("DETAIL", _) => Shortfall::from_log(text).map(LogEvent::SettingTooLow),
            ("ERROR" | "FATAL" | "PANIC", process) if process != Some(ServerProcess::Archiver) => self.lack_of_space(),
            _ => None,
        }
    }

    fn lack_of_space(&self) -> Option<LogEvent<'_>> {
        let is_out_of_space = self.sqlstate().is_none_or(|sqlstate| sqlstate == DISK_FULL)
            && self.text.starts_with("could not ")
            && self.text.contains("No space left on device");
        // COPY may write to any disk.
        if !is_out_of_space || self.text.contains("COPY") {
            None
        } else if self.text.contains("shared memory segment") {
            Some(LogEvent::SharedMemoryFull)
        } else {
            Some(LogEvent::DiskFull)
        }
    }
}

fn event_of_postmaster(text: &str) -> Option<LogEvent<'_>> {
    if let Some(mode) = between(text, "received ", " shutdown request") {
        Some(LogEvent::ShutdownRequested(mode))
    } else if text.starts_with("starting PostgreSQL") {
        Some(LogEvent::Starting)
    } else if text.starts_with("database system is ready to accept") {
        Some(LogEvent::Ready)
    } else if text == "database system is shut down" {
        Some(LogEvent::ShutDown)
    } else if text.contains(") was terminated by signal ") && !text.starts_with("startup process") {
        Some(LogEvent::ProcessKilled)
    } else {
        None
    }
}

fn event_of_recovery(text: &str) -> Option<LogEvent<'_>> {
    if let Some(file) = between(text, "restored log file \"", "\" from archive") {
        file.parse().ok().map(LogEvent::Restored)
    } else if let Some(rest) = text.strip_prefix("redo done at ") {
        rest.split(' ').next()?.parse().ok().map(LogEvent::RedoDone)
    } else if text.starts_with("new timeline ") && text.contains("forked off current database system timeline") {
        Some(LogEvent::PastFork)
    } else if text.ends_with("automatic recovery in progress") {
        Some(LogEvent::CrashRecovery)
    } else if text == "pausing at the end of recovery" {
        Some(LogEvent::PausedAtTarget)
    } else {
        None
    }
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    text.strip_prefix(start)?.strip_suffix(end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nodes::sample::LogOrigin;

    #[test]
    fn a_message_counts_only_from_its_own_process() {
        use ServerProcess::{Archiver, Other, Postmaster, Startup};
        let fork = "new timeline 2 forked off current database system timeline 1 before current recovery point 0/30";
        let full = "could not extend file \"base/5/16389\": No space left on device";
        let killed = "client backend (PID 7) was terminated by signal 9: Killed";

        for (process, severity, sqlstate, text, expected) in [
            (Startup, "LOG", None, fork, Some(LogEvent::PastFork)),
            (Other, "LOG", None, fork, None),
            (Other, "ERROR", Some("P0001"), fork, None),
            (Postmaster, "LOG", None, killed, Some(LogEvent::ProcessKilled)),
            (Other, "LOG", None, killed, None),
            (Other, "ERROR", Some(DISK_FULL), full, Some(LogEvent::DiskFull)),
            (Other, "ERROR", Some("P0001"), full, None),
            (Other, "STATEMENT", None, full, None),
            (Archiver, "ERROR", Some(DISK_FULL), full, None),
        ] {
            let sqlstate = sqlstate.map(str::to_owned);
            let line = LogLine {
                origin: Some(LogOrigin { process, sqlstate }),
                ..LogLine::new(severity, text)
            };
            assert_eq!(line.event(), expected, "{line:?}");
        }
    }
}

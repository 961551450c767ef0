//! The errors in the log of a server's current run: the last one of each thing that the server does.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::log::events::LogEvent;
use crate::log::known_errors::{self, KnownError};
use crate::log::pattern;
use crate::nodes::sample::{LogLine, ServerProcess};
use crate::{Lsn, Stamp};

/// So many messages before a FATAL may say what was wrong.
const RECENT_MESSAGES: usize = 4;

/// The subscriptions of so many workers are remembered.
const WORKERS: usize = 32;

/// An error keeps at most so many lines.
const LINES: usize = 12;

/// A server may still answer a sample this long after it was asked to shut down.
const LAST_ANSWER_MS: u64 = 1_000;

/// What a worker logs that has lost its publisher, or can't reach it.
const CONNECTION_ERRORS: [&str; 6] = [
    "terminating logical replication worker due to timeout",
    "could not connect to the publisher",
    "could not receive data from WAL stream",
    "could not start WAL streaming",
    "could not send",
    // The worker that lost the connection hasn't released the replication origin yet.
    "is already active for PID",
];

/// What an error keeps a server from doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Activity {
    /// Starting or running: errors of the postmaster and the startup process, and any PANIC.
    Running,
    /// Serving the lab and its clients. They get such an error themselves, so it isn't taken from the log.
    Serving,
    /// The statements of the user's own clients. Only the known errors that replication causes are kept.
    Querying,
    /// The WAL receiver's work.
    Streaming,
    Replay,
    Archiving,
    /// The work of a subscription's workers.
    Apply,
}

/// An error in a server's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoggedError {
    pub activity: Activity,
    /// When the lab read it.
    pub at: Stamp,
    /// The subscription whose worker logged it, if the log shows that.
    pub subscription: Option<String>,
    /// The messages just before it that say what was wrong.
    earlier_lines: Vec<LogLine>,
    message: LogLine,
    /// Its DETAIL, HINT and CONTEXT.
    details: Vec<LogLine>,
}

impl LoggedError {
    /// The primary message.
    pub fn message(&self) -> &str {
        &self.message.text
    }

    pub fn is_warning(&self) -> bool {
        self.message.severity == "WARNING"
    }

    pub fn is_fatal(&self) -> bool {
        self.message.severity == "FATAL"
    }

    /// None where `log_line_prefix` doesn't have it, and for a LOG or a WARNING.
    pub fn sqlstate(&self) -> Option<&str> {
        self.message.sqlstate()
    }

    /// Its lines as the log has them, without their prefixes.
    pub fn lines(&self) -> Vec<String> {
        let all = self.earlier_lines.iter().chain([&self.message]).chain(&self.details);
        all.map(LogLine::to_string).collect()
    }

    /// The messages and their DETAIL in one line.
    pub fn quote(&self) -> String {
        let all = self.earlier_lines.iter().chain([&self.message]).chain(&self.details);
        let mut texts = Vec::new();
        let mut is_quoted = true;
        for line in all {
            // A line without a severity continues the one before.
            if !line.severity.is_empty() {
                is_quoted = !["HINT", "CONTEXT", "LOCATION", "BACKTRACE"].contains(&line.severity.as_str());
            }
            if is_quoted {
                texts.push(line.text.trim());
            }
        }
        texts.join("; ")
    }

    /// Its row in the table of known errors.
    pub fn known(&self) -> Option<&'static KnownError> {
        self.known_with_values().map(|(known, _)| known)
    }

    /// Its row in the table of known errors, and the names and numbers that the row finds in it.
    pub fn known_with_values(&self) -> Option<(&'static KnownError, pattern::Values)> {
        known_errors::find(self.activity, self.sqlstate(), &self.lines().join("\n"))
    }

    /// Whether a worker has lost its publisher, or can't reach it.
    pub fn is_connection_error(&self) -> bool {
        CONNECTION_ERRORS.iter().any(|words| self.message().contains(words))
    }

    /// The replication origin whose change failed, such as "pg_16412" (manual, Logical Replication, Conflicts).
    pub fn replication_origin(&self) -> Option<&str> {
        self.apply_context()?.split('"').next()
    }

    /// Where the transaction ends that a worker couldn't apply.
    pub fn transaction_end(&self) -> Option<Lsn> {
        self.apply_context()?
            .rsplit_once(", finished at ")?
            .1
            .trim()
            .parse()
            .ok()
    }

    fn apply_context(&self) -> Option<&str> {
        let mut details = self.details.iter();
        details.find_map(|line| Some(line.text.split_once("replication origin \"")?.1))
    }

    /// Whether a server has failed to start from a base backup. Without a `backup_label` the message differs.
    pub fn is_about_a_backup(&self) -> bool {
        self.message()
            .starts_with("could not locate required checkpoint record")
    }

    /// Whether its DETAIL names a key that is a single integer, as from a sequence.
    pub fn has_integer_key(&self) -> bool {
        let values = pattern::find(")=({key})", &self.quote());
        values.is_some_and(|values| values["key"].parse::<i64>().is_ok())
    }

    /// Whether both are about the same activity, of the same subscription as far as the log shows. Clients' errors are
    /// distinguished by their SQLSTATE.
    fn has_same_source(&self, other: &Self) -> bool {
        if self.activity == Activity::Querying && self.sqlstate() != other.sqlstate() {
            return false;
        }

        let origins = self.replication_origin().zip(other.replication_origin());
        let is_same_subscription = match (&self.subscription, &other.subscription) {
            (Some(own), Some(theirs)) => own == theirs && origins.is_none_or(|(own, theirs)| own == theirs),
            _ => self.replication_origin() == other.replication_origin(),
        };
        self.activity == other.activity && is_same_subscription
    }
}

/// The log line "received fast shutdown request" (manual, "Shutting Down the Server").
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShutdownRequest {
    /// "smart", "fast" or "immediate".
    pub mode: String,
    pub at: Stamp,
}

/// What the log of a server's current run says. A run ends with the server, but is the current one until the next
/// attempt to start it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LoggedErrors {
    /// The last error of each activity and subscription, the newest last.
    errors: Vec<LoggedError>,
    shutdown_request: Option<ShutdownRequest>,
    /// The request of the run before this one. The lab may learn of an exit after the next run has begun to log.
    previous_shutdown_request: Option<ShutdownRequest>,
    /// Whether the journal has reported the end of this run, or a command has asked for it.
    is_exit_reported: bool,
    /// Whether the server has begun to accept connections, and hasn't ended since.
    is_open: bool,
    /// The process id and the subscription of the workers that started last.
    workers: VecDeque<(u32, String)>,
    /// The last messages that were no errors, each with its details.
    recent: VecDeque<Vec<LogLine>>,
    /// Whether the last message is the newest of `errors`, so that details in the next batch belong to that.
    ends_with_error: bool,
    /// The last line that a command such as `restore_command` has printed, unless that is about a history file.
    command_output: Option<LogLine>,
    /// The last connection that it has refused in a way that `pg_basebackup` can be refused.
    refusal: Option<LoggedError>,
}

impl LoggedErrors {
    /// The last error of an activity.
    pub fn last(&self, activity: Activity) -> Option<&LoggedError> {
        self.all(activity).next()
    }

    /// The last errors of an activity, the newest first: each subscription has its own.
    pub fn all(&self, activity: Activity) -> impl Iterator<Item = &LoggedError> {
        self.errors.iter().rev().filter(move |error| error.activity == activity)
    }

    pub fn command_output(&self) -> Option<&LogLine> {
        self.command_output.as_ref()
    }

    pub fn last_refusal(&self) -> Option<&LoggedError> {
        self.refusal.as_ref()
    }

    /// The last request of this run to shut down.
    pub fn shutdown_request(&self) -> Option<&ShutdownRequest> {
        self.shutdown_request.as_ref()
    }

    /// The error and the shutdown request of the run whose end is yet to be reported. If the next run has begun to log,
    /// that is the one before.
    pub fn unreported_end(&self) -> (Option<&LoggedError>, Option<&ShutdownRequest>) {
        match &self.previous_shutdown_request {
            Some(request) => (None, Some(request)),
            None if self.is_exit_reported => (None, None),
            None => (self.last(Activity::Running), self.shutdown_request()),
        }
    }

    /// Records that [`Self::unreported_end`] needs no report any more.
    pub fn mark_exit_reported(&mut self) {
        if self.previous_shutdown_request.take().is_none() {
            self.is_exit_reported = true;
        }
    }

    /// Reads new lines of the log.
    pub fn follow_log(&mut self, at: Stamp, lines: &[LogLine]) {
        for message in lines.chunk_by(|_, next| next.is_detail()) {
            if message[0].is_detail() {
                self.add_late_details(message);
            } else {
                self.follow_message(at, message);
            }
        }
    }

    /// The server has answered a sample that began at this time, so it survived what it had logged before. Such an
    /// error was that of a second server, or led to a recovery.
    pub fn on_answer(&mut self, sample_started_at: Stamp) {
        self.forget(Activity::Running, sample_started_at);
        let has_survived = |request: &mut ShutdownRequest| sample_started_at.ms_since(request.at) >= LAST_ANSWER_MS;
        // During a smart shutdown a server still answers the sessions that it has.
        self.shutdown_request
            .take_if(|request| request.mode != "smart" && has_survived(request));
        self.previous_shutdown_request.take_if(has_survived);
    }

    /// The server has ended, perhaps without a word.
    pub fn on_exit(&mut self) {
        self.is_open = false;
        self.recent.clear();
    }

    /// Forgets the errors of an activity that were read before this time, because it was seen to work since.
    pub fn forget(&mut self, activity: Activity, before: Stamp) {
        self.forget_if(|error| error.activity == activity && error.at < before);
    }

    pub fn forget_if(&mut self, is_over: impl Fn(&LoggedError) -> bool) {
        let count = self.errors.len();
        self.errors.retain(|error| !is_over(error));
        self.ends_with_error &= self.errors.len() == count;
    }

    fn add_late_details(&mut self, details: &[LogLine]) {
        let lines = match self.errors.last_mut() {
            Some(error) if self.ends_with_error => Some(&mut error.details),
            _ => self.recent.back_mut(),
        };
        if let Some(lines) = lines {
            lines.extend_from_slice(details);
            lines.truncate(LINES);
        }
    }

    fn follow_message(&mut self, at: Stamp, lines: &[LogLine]) {
        let lines = &lines[..lines.len().min(LINES)];
        let error = self.error_in(at, lines);
        self.ends_with_error = error.is_some();
        let Some(error) = error else {
            self.follow_run(at, &lines[0]);
            self.follow_refusal(at, &lines[0]);
            if self.recent.len() == RECENT_MESSAGES {
                self.recent.pop_front();
            }
            self.recent.push_back(lines.to_vec());
            return;
        };

        // A start that fails early logs nothing but its error.
        if error.activity == Activity::Running && !self.is_open {
            self.begin_run();
            self.ends_with_error = true;
        }
        self.recent.clear();
        self.errors.retain(|old| !old.has_same_source(&error));
        self.errors.push(error);
    }

    /// Follows a message that is no error.
    fn follow_run(&mut self, at: Stamp, line: &LogLine) {
        // Recovery always asks for history files that don't exist.
        if line.severity.is_empty() && !line.text.is_empty() && !line.text.contains(".history") {
            self.command_output = Some(line.clone());
        }

        let Some(event) = line.event() else { return };
        if let LogEvent::ShutdownRequested(mode) = event {
            let mode = mode.to_owned();
            self.shutdown_request = Some(ShutdownRequest { mode, at });
        } else if event == LogEvent::Starting {
            self.begin_run();
        } else if event == LogEvent::Ready {
            self.is_open = true;
            self.is_exit_reported = false;
        } else if event == LogEvent::ShutDown {
            self.on_exit();
        } else if let LogEvent::WorkerStarted(pid, subscription) = event {
            self.workers.truncate(WORKERS - 1);
            self.workers.push_front((pid, subscription.to_owned()));
        }
    }

    /// Such a message has the words that the refused standby or `pg_basebackup` gets. Its details are left out, because
    /// they may quote a line of `pg_hba.conf`.
    fn follow_refusal(&mut self, at: Stamp, message: &LogLine) {
        if message.severity != "FATAL" {
            return;
        }
        let refusal = LoggedError {
            activity: Activity::Streaming,
            at,
            subscription: None,
            earlier_lines: Vec::new(),
            message: message.clone(),
            details: Vec::new(),
        };
        if refusal.known().is_some_and(|known| known.for_base_backup.is_some()) {
            self.refusal = Some(refusal);
        }
    }

    fn begin_run(&mut self) {
        let request = self.shutdown_request.take().or(self.previous_shutdown_request.take());
        *self = Self {
            previous_shutdown_request: if self.is_exit_reported { None } else { request },
            ..Self::default()
        };
    }

    /// The error that a message is; None if it keeps the server from nothing.
    fn error_in(&self, at: Stamp, lines: &[LogLine]) -> Option<LoggedError> {
        let (message, details) = lines.split_first()?;
        let activity = self.activity_of(message, details)?;
        let mut workers = self.workers.iter();
        let worker = workers.find(|(pid, _)| message.process() == Some(ServerProcess::LogicalWorker(*pid)));

        let error = LoggedError {
            activity,
            at,
            subscription: worker.map(|(_, name)| name.clone()),
            earlier_lines: Vec::new(),
            message: message.clone(),
            details: details.to_vec(),
        };
        Some(self.with_earlier_lines(error))
    }

    /// Adds the messages just before an error that say what was wrong.
    fn with_earlier_lines(&self, error: LoggedError) -> LoggedError {
        let with_last = |count: usize| {
            let messages = self.recent.iter().skip(self.recent.len() - count);
            LoggedError {
                earlier_lines: messages.flatten().cloned().collect(),
                ..error.clone()
            }
        };

        // What `archive_command` prints has no severity.
        let follows_output = self.recent.back().is_some_and(|lines| lines[0].severity.is_empty());
        if error.activity == Activity::Archiving && follows_output {
            return with_last(1);
        }

        if error.known().is_some_and(|known| known.quotes_restore_command) {
            return LoggedError {
                earlier_lines: Vec::from_iter(self.command_output.clone()),
                ..error
            };
        }

        // The FATAL of a failed start often names only the file or the step.
        if error.activity == Activity::Running && error.known().is_none() {
            let mut longer = (1..=self.recent.len()).map(with_last);
            if let Some(known) = longer.find(|longer| longer.known().is_some()) {
                return known;
            }
        }
        error
    }

    fn activity_of(&self, message: &LogLine, details: &[LogLine]) -> Option<Activity> {
        match message.severity.as_str() {
            "PANIC" => return Some(Activity::Running),
            "LOG" | "WARNING" => return known_errors::activity_of_notice(&message.text),
            "ERROR" | "FATAL" => {}
            _ => return None,
        }

        // That is how PostgreSQL ends its own processes, at a shutdown or after a change of settings.
        if message.text.ends_with("due to administrator command") {
            return None;
        }

        let has_statement = details.iter().any(|line| line.severity == "STATEMENT");
        let is_from_client = message
            .process()
            .map_or(has_statement, |process| process == ServerProcess::Other);
        if is_from_client && known_errors::find(Activity::Querying, message.sqlstate(), &message.text).is_some() {
            // `ddl` uses EXPLAIN to find out whether a table would refuse a DELETE.
            let is_trial = |line: &LogLine| line.severity == "STATEMENT" && line.text.contains("EXPLAIN DELETE");
            return (!details.iter().any(is_trial)).then_some(Activity::Querying);
        }

        match message.process() {
            Some(ServerProcess::Postmaster | ServerProcess::Startup) => Some(Activity::Running),
            Some(ServerProcess::WalReceiver) => Some(Activity::Streaming),
            Some(ServerProcess::Archiver) => Some(Activity::Archiving),
            Some(ServerProcess::LogicalWorker(_)) => Some(Activity::Apply),
            Some(ServerProcess::Other) => None,
            None => self.guess_activity(message, details),
        }
    }

    /// The activity of an error whose prefix doesn't name its process: the postmaster hasn't read its settings yet, or
    /// `log_line_prefix` isn't the lab's.
    fn guess_activity(&self, message: &LogLine, details: &[LogLine]) -> Option<Activity> {
        const OF_WAL_RECEIVER: [&str; 4] = ["the primary", "WAL stream", "walreceiver", "connection string"];
        const OF_CLIENTS: [&str; 3] = ["the database system is ", "terminating ", "connection to client lost"];

        let text = message.text.as_str();
        if message.severity == "ERROR" {
            let is_from_client = details.iter().any(|line| line.severity == "STATEMENT");
            return (!is_from_client).then_some(Activity::Apply);
        }

        if OF_WAL_RECEIVER.iter().any(|words| text.contains(words)) {
            return Some(Activity::Streaming);
        }
        if OF_CLIENTS.iter().any(|words| text.starts_with(words)) {
            return None;
        }

        let is_known = known_errors::find(Activity::Running, None, text).is_some();
        (is_known || !self.is_open).then_some(Activity::Running)
    }
}

//! Waits for a Docker engine that is stopped, paused, waking or slow. A person at the terminal can end any such wait with Enter.

use std::time::{Duration, Instant};

use replab_runtime::docker::{ConnectError, Engine, EngineState};
use replab_runtime::{Dirs, RuntimeError};
use tokio::time::timeout;

use super::questions::{self, discard_typed_input, is_yes, typed_line};
use super::{LocalPrograms, Requirements, find_local_programs, format_hint_suffix, print_notice};
use crate::app::print::{print_error, print_message};
use crate::cli::GlobalOptions;

/// An engine that is awake answers well within this.
const NOTICE_AFTER: Duration = Duration::from_secs(3);
/// How long a run without a person gives a waking engine.
const UNATTENDED_TIMEOUT: Duration = Duration::from_mins(1);
/// An engine whose answer differs every time must not flood the terminal.
const REPORT_INTERVAL: Duration = Duration::from_secs(2);

const WAITING_FOR_DOCKER: &str = "waiting for Docker to respond";

/// Whether the lab may wait for a person, or ask them a question.
pub(super) fn is_attended(required: &Requirements<'_>) -> bool {
    required.needs.has_screen && questions::has_terminal()
}

/// Why the lab has no connection to an engine.
pub(super) struct NotConnected {
    pub error: ConnectError,
    /// Whether the user has agreed to fetch PostgreSQL instead; None if they may still be asked.
    pub agrees_to_fetch: Option<bool>,
}

/// Connects to the engine. Unless an installed PostgreSQL will do, it waits for one that isn't ready, and also for one
/// that is stopped if a person can start it.
pub(super) async fn connect(required: &Requirements<'_>, dirs: &Dirs) -> Result<Engine, NotConnected> {
    let error = match Engine::try_connect().await {
        Ok(engine) => return Ok(engine),
        Err(error) => error,
    };
    let alternative = alternative_to_docker(required, dirs);
    let needs_consent =
        matches!(&alternative, Some(LocalPrograms::Fetchable { client, .. }) if client.installs_system_wide());
    // A headless run that only lacks a running engine ends with that advice, and asks nobody.
    let must_not_ask = needs_consent && error.state != EngineState::Unusable && !is_attended(required);
    let without_answer = |error| NotConnected {
        error,
        agrees_to_fetch: must_not_ask.then_some(false),
    };

    match (error.state, is_attended(required)) {
        _ if matches!(alternative, Some(LocalPrograms::Installed(_))) => Err(without_answer(error)),
        (EngineState::Unusable, _) | (EngineState::Stopped, false) => Err(without_answer(error)),
        (_, true) => wait_with_person(required, error, alternative).await,
        (_, false) => wait_unattended(required.common, error).await.map_err(without_answer),
    }
}

/// Connects to the engine for `replab doctor`. A silent engine gets as much time as in a lab without a person, but an
/// error that the engine answers with is the result.
pub(crate) async fn connect_patiently(common: &GlobalOptions) -> Result<Engine, RuntimeError> {
    let connected = match Engine::try_connect().await {
        Err(error) if error.state == EngineState::Starting => wait_unattended(common, error).await,
        connected => connected,
    };
    connected.map_err(|error| error.cause)
}

/// Retries the connection, and reports when the reason for its failure changes.
struct Retries {
    last_error: ConnectError,
    /// The summary that was last reported.
    reported: String,
    reported_at: Instant,
}

impl Retries {
    /// Starts with an error that the caller reports.
    fn after(error: ConnectError) -> Self {
        Self {
            reported: error.summary(),
            reported_at: Instant::now(),
            last_error: error,
        }
    }

    async fn connect(&mut self, report: impl Fn(&str)) -> Result<Engine, ConnectError> {
        Engine::connect_when_ready(|error| {
            if error.summary() != self.reported && self.reported_at.elapsed() >= REPORT_INTERVAL {
                report(&describe_with_advice(&error));
                self.reported = error.summary();
                self.reported_at = Instant::now();
            }
            self.last_error = error;
        })
        .await
    }
}

/// The engine's state, its socket, its answer, and what to do about it.
pub(crate) fn describe_with_advice(error: &ConnectError) -> String {
    format!("{}{}", error.summary(), format_hint_suffix(&error.cause))
}

async fn wait_unattended(common: &GlobalOptions, error: ConnectError) -> Result<Engine, ConnectError> {
    let report = |text: &str| print_notice(common, text);
    report(&describe_with_advice(&error));
    report(WAITING_FOR_DOCKER);

    let mut retries = Retries::after(error);
    let connected = timeout(UNATTENDED_TIMEOUT, retries.connect(report)).await;
    connected.unwrap_or(Err(retries.last_error))
}

/// The binaries that the lab could use instead.
pub(super) fn alternative_to_docker(required: &Requirements<'_>, dirs: &Dirs) -> Option<LocalPrograms> {
    if !required.allows_process_runtime() {
        return None;
    }
    find_local_programs(required, dirs).ok()
}

/// Says how to get the engine going, and offers the alternative while it waits. Only a "y" accepts that.
async fn wait_with_person(
    required: &Requirements<'_>,
    error: ConnectError,
    alternative: Option<LocalPrograms>,
) -> Result<Engine, NotConnected> {
    discard_typed_input();
    let _ = print_message(&describe_with_advice(&error));
    let _ = print_message("waiting for Docker; the lab will open as soon as it is up");

    let wanted = required.version_requirement();
    let prompt = match &alternative {
        Some(LocalPrograms::Fetchable { client, .. }) if client.installs_system_wide() => {
            format!(
                "Or let {} install {wanted} for this machine instead? [y/N] ",
                client.name
            )
        }
        Some(LocalPrograms::Fetchable { client, .. }) => {
            format!(
                "Or let {} fetch a private copy of {wanted} instead? [y/N] ",
                client.name
            )
        }
        Some(LocalPrograms::Installed(_)) | None => "Press Enter to stop waiting. ".to_owned(),
    };
    let _ = print_error(&prompt);

    let report = |text: &str| {
        let _ = print_error("\n");
        let _ = print_message(text);
        let _ = print_error(&prompt);
    };
    let mut retries = Retries::after(error);
    tokio::select! {
        connected = retries.connect(report) => {
            discard_typed_input();
            let _ = print_error("\n");
            connected.map_err(|error| NotConnected { error, agrees_to_fetch: None })
        }
        answer = typed_line() => {
            Err(NotConnected { error: retries.last_error, agrees_to_fetch: Some(is_yes(&answer)) })
        }
    }
}

/// Runs requests to the engine. If they take long, it tells a person so, and lets them stop waiting.
pub(super) async fn for_slow_engine<T>(
    required: &Requirements<'_>,
    engine: &Engine,
    mut work: impl Future<Output = Result<T, RuntimeError>> + Unpin,
) -> Result<T, RuntimeError> {
    if !is_attended(required) {
        return work.await;
    }

    if let Ok(result) = timeout(NOTICE_AFTER, &mut work).await {
        return result;
    }
    let stopped = || Err(RuntimeError::new("wait for Docker", "you stopped waiting"));
    let notice = format!("{WAITING_FOR_DOCKER} at {}", engine.address());
    until_enter(&notice, work).await.unwrap_or_else(stopped)
}

/// Prints what the lab is waiting for, and returns None if the user presses Enter before `work` is done.
pub(super) async fn until_enter<T>(notice: &str, work: impl Future<Output = T>) -> Option<T> {
    discard_typed_input();
    let _ = print_message(&format!("{notice}; press Enter to stop waiting"));
    tokio::select! {
        biased;
        result = work => Some(result),
        _ = typed_line() => None,
    }
}

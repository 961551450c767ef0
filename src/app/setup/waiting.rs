//! Waits for a Docker engine that is stopped, waking or slow. A person at the terminal can end any such wait with Enter.

use std::io::{self, IsTerminal as _};
use std::time::Duration;

use replab_runtime::docker::{ConnectError, Engine, EngineState};
use replab_runtime::{Dirs, RuntimeError};
use rustix::termios::{QueueSelector, tcflush};
use tokio::time::{sleep, timeout};

use super::{LocalPrograms, Requirements, find_local_programs, format_hint_suffix, print_notice};
use crate::app::print::{print_error, print_message};

/// An engine that is awake answers well within this.
const NOTICE_AFTER: Duration = Duration::from_secs(3);
/// How long a run without a person gives a waking engine.
const UNATTENDED_TIMEOUT: Duration = Duration::from_mins(1);
const INPUT_INTERVAL: Duration = Duration::from_millis(50);

const WAITING_FOR_DOCKER: &str = "waiting for Docker to respond";

/// Whether the lab may wait for a person, or ask them a question.
pub(super) fn is_attended(required: &Requirements<'_>) -> bool {
    required.needs.has_screen && io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Why the lab has no connection to an engine.
pub(super) struct NotConnected {
    pub error: ConnectError,
    /// Whether the user has agreed to fetch PostgreSQL instead; None if they may still be asked.
    pub agrees_to_fetch: Option<bool>,
}

/// Connects to the engine. Unless an installed PostgreSQL will do, it waits for one that is starting, and also for one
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
        (EngineState::Stopped, true) => wait_for_start(required, error, alternative).await,
        (EngineState::Starting, true) => {
            let connected = until_enter(WAITING_FOR_DOCKER, Engine::connect_when_ready()).await;
            connected.unwrap_or(Err(error)).map_err(without_answer)
        }
        (EngineState::Starting, false) => {
            print_notice(required.common, WAITING_FOR_DOCKER);
            let connected = timeout(UNATTENDED_TIMEOUT, Engine::connect_when_ready()).await;
            connected.unwrap_or(Err(error)).map_err(without_answer)
        }
        (EngineState::Stopped, false) | (EngineState::Unusable, _) => Err(without_answer(error)),
    }
}

/// The binaries that the lab could use instead.
pub(super) fn alternative_to_docker(required: &Requirements<'_>, dirs: &Dirs) -> Option<LocalPrograms> {
    if !required.allows_process_runtime() {
        return None;
    }
    find_local_programs(required, dirs).ok()
}

/// Says how to start the engine, and offers the alternative while it waits. Only a "y" accepts that.
async fn wait_for_start(
    required: &Requirements<'_>,
    error: ConnectError,
    alternative: Option<LocalPrograms>,
) -> Result<Engine, NotConnected> {
    let how_to_start = format_hint_suffix(&error.cause);
    let _ = print_message(&format!("Docker is installed but not running{how_to_start}"));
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
    discard_typed_input();
    let _ = print_error(&prompt);

    tokio::select! {
        connected = Engine::connect_when_ready() => {
            discard_typed_input();
            let _ = print_error("\n");
            connected.map_err(|error| NotConnected { error, agrees_to_fetch: None })
        }
        answer = typed_line() => {
            let agrees = answer.trim().to_ascii_lowercase().starts_with('y');
            Err(NotConnected { error, agrees_to_fetch: Some(agrees) })
        }
    }
}

/// Runs requests to the engine. If they take long, it tells a person so, and lets them stop waiting.
pub(super) async fn for_slow_engine<T>(
    required: &Requirements<'_>,
    mut work: impl Future<Output = Result<T, RuntimeError>> + Unpin,
) -> Result<T, RuntimeError> {
    if !is_attended(required) {
        return work.await;
    }

    if let Ok(result) = timeout(NOTICE_AFTER, &mut work).await {
        return result;
    }
    let stopped = || Err(RuntimeError::new("wait for Docker", "you stopped waiting"));
    until_enter(WAITING_FOR_DOCKER, work).await.unwrap_or_else(stopped)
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

/// A key that was pressed too early must not answer a question, or reach the lab's screen.
fn discard_typed_input() {
    let _ = tcflush(io::stdin(), QueueSelector::IFlush);
}

/// The next line from the terminal. It polls, because a blocked read couldn't be cancelled, and would take the first
/// keys from the lab's screen.
async fn typed_line() -> String {
    while !rustix::io::ioctl_fionread(io::stdin()).is_ok_and(|bytes| bytes > 0) {
        sleep(INPUT_INTERVAL).await;
    }

    let mut line = [0; 256];
    let length = rustix::io::read(io::stdin(), &mut line[..]).unwrap_or(0);
    String::from_utf8_lossy(&line[..length]).into_owned()
}

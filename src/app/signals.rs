//! What ends the program early: SIGINT, SIGTERM, SIGHUP, or a panic in any task.

use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use color_eyre::eyre::{Report, Result};
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

use crate::app::print::print_message;
use crate::cli::{EarlyExit, exit};

/// Engine checks finish well within this, unless the engine hangs.
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);

/// Resolves to an exit code at the first signal or panic.
pub type ShutdownSignal = Pin<Box<dyn Future<Output = u8> + Send>>;

/// Catches a signal from the moment the listener is created.
pub struct SignalListener(Option<unix::Signal>);

impl SignalListener {
    /// Must be called inside a tokio runtime.
    pub(crate) fn new(signal: Signal) -> Self {
        Self(unix::signal(SignalKind::from_raw(signal.as_raw())).ok())
    }

    /// Waits for the signal; forever if it can't be caught. Cancel safe.
    pub(crate) async fn wait_for_signal(&mut self) {
        match &mut self.0 {
            Some(stream) => {
                stream.recv().await;
            }
            None => pending().await,
        }
    }
}

/// Installs the handlers immediately, not on first poll: from now on a signal resolves this future instead of killing
/// the program.
pub fn install_shutdown_handlers() -> ShutdownSignal {
    let signalled = exit_code_on_signal();
    Box::pin(async move {
        tokio::select! {
            code = signalled => code,
            () = crate::app::panics::wait_for_panic() => crate::app::panics::EXIT_CODE,
        }
    })
}

fn exit_code_on_signal() -> impl Future<Output = u8> + Send {
    let mut interrupt = SignalListener::new(Signal::INT);
    let mut terminate = SignalListener::new(Signal::TERM);
    let mut hangup = SignalListener::new(Signal::HUP);
    async move {
        tokio::select! {
            () = interrupt.wait_for_signal() => exit::INTERRUPTED,
            () = terminate.wait_for_signal() => exit::TERMINATED,
            () = hangup.wait_for_signal() => exit::HUNG_UP,
        }
    }
}

/// The result of `work`, or an [`EarlyExit`] if `shutdown` comes first. If both are ready, the result counts, because it
/// may own a network or a container that the caller must remove.
pub(crate) async fn run_until_shutdown<T>(
    work: impl Future<Output = Result<T>>,
    shutdown: &mut ShutdownSignal,
) -> Result<T> {
    tokio::select! {
        biased;
        done = work => done,
        code = shutdown => Err(EarlyExit(code).into()),
    }
}

/// Like [`run_until_shutdown`], but a signal first waits for the tasks of `probes`, so that nothing is left behind.
/// Another signal ends that wait.
pub(crate) async fn run_until_shutdown_join_probes<T>(
    work: impl Future<Output = Result<T>>,
    shutdown: &mut ShutdownSignal,
    probes: &TaskTracker,
) -> Result<T> {
    let done = run_until_shutdown(work, shutdown).await;
    let was_interrupted = done.as_ref().is_err_and(Report::is::<EarlyExit>);
    if was_interrupted && !wait_for_probes(probes, exit_code_on_signal()).await {
        // Standard error may be closed by now.
        let _ = print_message("replab clean removes what is left");
    }
    done
}

/// Waits for the tasks of `probes`, until `second_signal` resolves or the time limit is reached; true if they finished.
async fn wait_for_probes(probes: &TaskTracker, second_signal: impl Future<Output = u8>) -> bool {
    probes.close();
    tokio::select! {
        biased;
        finished = timeout(PROBE_TIMEOUT, probes.wait()) => finished.is_ok(),
        _ = second_signal => false,
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    #[tokio::test]
    async fn finished_work_is_not_dropped_by_a_signal() {
        for _ in 0..32 {
            let mut shutdown: ShutdownSignal = Box::pin(ready(exit::INTERRUPTED));
            assert_eq!(run_until_shutdown(ready(Ok(7)), &mut shutdown).await.unwrap(), 7);
        }
    }

    /// A hung probe blocks only until a second signal or the timeout.
    #[tokio::test(start_paused = true)]
    async fn waiting_for_probes_ends_on_signal_or_timeout() {
        let probes = TaskTracker::new();
        probes.spawn(tokio::time::sleep(Duration::from_secs(1)));
        assert!(wait_for_probes(&probes, pending()).await);
        probes.reopen();
        probes.spawn(pending::<()>());
        assert!(!wait_for_probes(&probes, ready(exit::INTERRUPTED)).await);
        assert!(
            !timeout(PROBE_TIMEOUT * 2, wait_for_probes(&probes, pending()))
                .await
                .expect("it returns")
        );
    }
}

//! What ends the program early: SIGINT, SIGTERM, SIGHUP, or a panic in any task.

use std::future::pending;
use std::pin::Pin;
use std::time::Duration;

use color_eyre::eyre::{Report, Result};
use rustix::process::Signal;
use tokio::signal::unix::{self, SignalKind};
use tokio::time::timeout;
use tokio_util::task::TaskTracker;

use crate::app::print::complain;
use crate::cli::{EarlyExit, exit};

/// Engine checks finish well within this, unless the engine hangs.
const PROOFS_LIMIT: Duration = Duration::from_secs(30);

/// Resolves to an exit code at the first signal or panic.
pub type Ended = Pin<Box<dyn Future<Output = u8> + Send>>;

/// Catches a signal from the moment the listener is created.
pub struct Listener(Option<unix::Signal>);

impl Listener {
    /// Must be called inside a tokio runtime.
    pub fn new(signal: Signal) -> Self {
        Self(unix::signal(SignalKind::from_raw(signal.as_raw())).ok())
    }

    /// Waits for the signal; forever if it can't be caught. Cancel safe.
    pub async fn next(&mut self) {
        match &mut self.0 {
            Some(stream) => drop(stream.recv().await),
            None => pending().await,
        }
    }
}

/// Installs the handlers immediately, not on first poll: from now on a signal resolves this future instead of killing the program.
pub fn ended() -> Ended {
    let signalled = signalled();
    Box::pin(async move {
        tokio::select! {
            code = signalled => code,
            () = crate::app::panics::panicked() => 101,
        }
    })
}

fn signalled() -> impl Future<Output = u8> + Send {
    let [mut interrupt, mut terminate, mut hangup] = [Signal::INT, Signal::TERM, Signal::HUP].map(Listener::new);
    async move {
        tokio::select! {
            () = interrupt.next() => exit::INTERRUPTED,
            () = terminate.next() => exit::TERMINATED,
            () = hangup.next() => exit::HUNG_UP,
        }
    }
}

/// The result of `work`, or an [`EarlyExit`] if `ended` comes first.
pub async fn unless_ended<T>(work: impl Future<Output = Result<T>>, ended: &mut Ended) -> Result<T> {
    tokio::select! {
        done = work => done,
        code = ended => Err(EarlyExit(code).into()),
    }
}

/// Like [`unless_ended`], but a signal first waits for the tasks of `proofs`, so that nothing is left behind. Another signal ends that wait.
pub async fn with_proofs<T>(
    work: impl Future<Output = Result<T>>,
    ended: &mut Ended,
    proofs: &TaskTracker,
) -> Result<T> {
    let done = unless_ended(work, ended).await;
    if done.as_ref().is_err_and(Report::is::<EarlyExit>) && !are_over(proofs, signalled()).await {
        // Standard error may be closed by now.
        drop(complain("replab clean removes what is left"));
    }
    done
}

/// Waits for the tasks of `proofs`, until `again` resolves or the time limit is reached; true if they finished.
async fn are_over(proofs: &TaskTracker, again: impl Future<Output = u8>) -> bool {
    proofs.close();
    tokio::select! {
        biased;
        over = timeout(PROOFS_LIMIT, proofs.wait()) => over.is_ok(),
        _ = again => false,
    }
}

#[cfg(test)]
mod tests {
    use std::future::ready;

    use super::*;

    /// A hung probe blocks only until a second signal or the timeout.
    #[tokio::test(start_paused = true)]
    async fn proofs_are_waited_for_as_long_as_anybody_likes() {
        let proofs = TaskTracker::new();
        proofs.spawn(tokio::time::sleep(Duration::from_secs(1)));
        assert!(are_over(&proofs, pending()).await);
        proofs.reopen();
        proofs.spawn(pending::<()>());
        assert!(!are_over(&proofs, ready(exit::INTERRUPTED)).await);
        assert!(!timeout(PROOFS_LIMIT * 2, are_over(&proofs, pending())).await.expect("it returns"));
    }
}

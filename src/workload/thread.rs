//! What writers and readers have in common: a thread with a runtime of its own that follows a plan, and their log-in.

use std::net::SocketAddr;
use std::{io, thread};

use replab_pg::sql::{DATABASE, WRITER_ROLE};
use replab_pg::{Login, Secret, Wire, WireError};
use tokio::sync::{oneshot, watch};

/// A thread of clients. It ends when the plan's sender is dropped.
#[derive(Debug)]
pub(super) struct ClientThread<P> {
    pub(super) plan: watch::Sender<P>,
    ended: oneshot::Receiver<()>,
}

impl<P: Default + PartialEq> ClientThread<P> {
    pub(super) fn spawn<F>(name: &str, run: impl FnOnce(watch::Receiver<P>) -> F) -> io::Result<Self>
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (plan, plans) = watch::channel(P::default());
        let (end, ended) = oneshot::channel();

        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let work = run(plans);
        thread::Builder::new().name(name.to_owned()).spawn(move || {
            runtime.block_on(work);
            // The receiver may already be gone.
            let _ = end.send(());
        })?;
        Ok(Self { plan, ended })
    }

    /// Wakes the thread only if the plan differs.
    pub(super) fn set_plan(&self, plan: P) {
        self.plan.send_if_modified(|current| {
            let has_changed = *current != plan;
            *current = plan;
            has_changed
        });
    }

    pub(super) async fn stop(self) {
        drop(self.plan);
        // An error means the same: the thread has ended.
        let _ = self.ended.await;
    }
}

/// Logs in as `replab_writer`.
pub(super) async fn log_in(address: SocketAddr, password: &Secret, application: &str) -> Result<Wire, WireError> {
    Wire::connect(&Login {
        address,
        user: WRITER_ROLE,
        password,
        database: DATABASE,
        application,
        settings: &[],
    })
    .await
}

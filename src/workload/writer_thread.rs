//! The writers' thread: passes the plan on to the clients, starts and retires them, and sends what they recorded.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout, timeout_at};

use crate::client::{Retirement, WriterClient};
use crate::shared::{WriterAssignment, WriterState};
use crate::{WriterConfig, WriterEvent};

const FLUSH_INTERVAL: Duration = Duration::from_millis(20);
/// How often waiting writes are checked while nothing new is recorded.
const IN_FLIGHT_CHECK_INTERVAL: Duration = Duration::from_millis(50);

/// Runs until the plan's sender is dropped or the event receiver is closed. Then ends the clients and sends what is
/// left.
pub(super) async fn run(
    shared: Arc<WriterState>,
    plan: watch::Receiver<WriterConfig>,
    first_client: u32,
    events: mpsc::Sender<WriterEvent>,
) {
    let mut clients = JoinSet::new();
    let mut flushing = std::pin::pin!(flush_events_periodically(&shared, &events));
    let plan_ended = tokio::select! {
        () = scale_clients_to_plan(&shared, plan, first_client, &mut clients) => true,
        () = &mut flushing => false,
    };
    shared.shutdown.cancel();
    if plan_ended {
        // The flushing must finish: it may be in the middle of sending.
        flushing.await;
    }

    while clients.join_next().await.is_some() {}
    send_due_events(&shared, &events).await;
}

/// Starts the clients that are missing and retires those that are too many, the youngest first. A retired client
/// finishes its write.
async fn scale_clients_to_plan(
    shared: &Arc<WriterState>,
    mut plan: watch::Receiver<WriterConfig>,
    mut next_client: u32,
    clients: &mut JoinSet<()>,
) {
    let assignment = watch::Sender::new(WriterAssignment {
        plan: plan.borrow_and_update().clone(),
        until: shared.shutdown.child_token(),
    });
    let mut retire_flags: Vec<Arc<AtomicBool>> = Vec::new();
    let mut extra_client: Option<AbortHandle> = None;
    loop {
        let mut wanted = assignment.borrow().plan.clients as usize;
        if wanted == 0 && shared.burst.is_pending() {
            wanted = 1;
        }

        for retired in retire_flags.drain(wanted.min(retire_flags.len())..) {
            retired.store(true, Ordering::Relaxed);
        }

        let mut start_client = |retirement| {
            let client = WriterClient::new(next_client, Arc::clone(shared), assignment.subscribe(), retirement);
            next_client += 1;
            clients.spawn(client.run())
        };
        while retire_flags.len() < wanted {
            let retired = Arc::default();
            start_client(Retirement::ByPlan(Arc::clone(&retired)));
            retire_flags.push(retired);
        }

        // While all clients are waiting for their commits, the marked write needs a session of its own.
        let (_, in_flight) = shared.pending.connected_and_in_flight(None);
        let has_extra_client = extra_client.as_ref().is_some_and(|client| !client.is_finished());
        if shared.burst.has_unsent_marked_write() && in_flight >= wanted && !has_extra_client {
            extra_client = Some(start_client(Retirement::AfterMarkedWrite));
        }

        // Wakes the retired ones.
        assignment.send_modify(|_| {});
        if plan.changed().await.is_err() {
            return;
        }

        assignment.send_modify(|assignment| change_plan(shared, assignment, plan.borrow_and_update().clone()));
        while clients.try_join_next().is_some() {}
    }
}

/// Puts a new plan into the assignment. Another target ends the clients' connections.
fn change_plan(shared: &WriterState, assignment: &mut WriterAssignment, plan: WriterConfig) {
    let old = &assignment.plan;
    if old.rate != plan.rate || old.paused != plan.paused || old.held != plan.held {
        shared.pace.restart_schedule(Instant::now());
    }
    if old.target != plan.target {
        shared.pending.set_target(&plan.name);
        let old_connections = std::mem::replace(&mut assignment.until, shared.shutdown.child_token());
        old_connections.cancel();
    }
    shared.is_paused.store(plan.paused, Ordering::SeqCst);
    assignment.plan = plan;
}

/// Sends what was recorded, at most every 20 ms. Returns on shutdown, or when the receiver is closed.
async fn flush_events_periodically(shared: &WriterState, events: &mpsc::Sender<WriterEvent>) {
    let pending = &shared.pending;
    let mut is_more_due = false;
    let mut next_flush = Instant::now();
    while !shared.shutdown.is_cancelled() {
        tokio::select! {
            // A quick write is sent together with its outcome, which wakes the lab's other threads half as often.
            () = pending.has_data.notified() => {
                _ = timeout(FLUSH_INTERVAL, pending.next_outcome()).await;
            }
            () = sleep(FLUSH_INTERVAL + IN_FLIGHT_CHECK_INTERVAL), if is_more_due => {}
            () = events.closed() => return,
            () = shared.shutdown.cancelled() => return,
        }
        if Instant::now() < next_flush {
            _ = timeout_at(next_flush.into(), pending.has_first_ack.notified()).await;
        }

        match send_due_events(shared, events).await {
            Some(more) => is_more_due = more,
            None => return,
        }
        next_flush = Instant::now() + FLUSH_INTERVAL;
    }
}

/// Sends what is due. None: the receiver is closed. Some(true): more will be due later, even without new records.
async fn send_due_events(shared: &WriterState, events: &mpsc::Sender<WriterEvent>) -> Option<bool> {
    let (mut due, more) = shared.pending.take_events_and_more_due(Instant::now());
    due.extend(shared.burst.take_marked_write().map(WriterEvent::Marked));
    due.extend(shared.burst.take_progress().map(WriterEvent::Burst));
    for event in due {
        events.send(event).await.ok()?;
    }
    Some(more)
}

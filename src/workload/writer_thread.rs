//! The writers' thread: passes the plan on to the clients, starts and retires them, and sends what they recorded.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::workload::client::Client;
use crate::workload::pending_writes::PendingWrites;
use crate::workload::shared::{Orders, SharedState};
use crate::workload::{WriterEvent, WriterPlan};

const FLUSH_EVERY: Duration = Duration::from_millis(20);
/// How often waiting writes are checked while nothing new is recorded.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Runs until the plan's sender is dropped or the event receiver is closed. Then ends the clients and sends what is left.
pub(super) async fn run(
    shared: Arc<SharedState>,
    plan: watch::Receiver<WriterPlan>,
    first_client: u32,
    events: mpsc::Sender<WriterEvent>,
) {
    let mut clients = JoinSet::new();
    let mut flushing = std::pin::pin!(flush(&shared, &events));
    let plan_ended = tokio::select! {
        () = follow_plan(&shared, plan, first_client, &mut clients) => true,
        () = &mut flushing => false,
    };
    shared.end.cancel();
    if plan_ended {
        // Not dropped: it may be in the middle of sending.
        flushing.await;
    }
    while clients.join_next().await.is_some() {}
    send(&shared.pending, &events).await;
}

/// Starts the clients that are missing and retires those that are too many, the youngest first. A retired client finishes its write.
async fn follow_plan(
    shared: &Arc<SharedState>,
    mut plan: watch::Receiver<WriterPlan>,
    mut next_client: u32,
    clients: &mut JoinSet<()>,
) {
    let orders = watch::Sender::new(Orders { plan: plan.borrow_and_update().clone(), until: shared.end.child_token() });
    let mut retire_flags: Vec<Arc<AtomicBool>> = Vec::new();
    loop {
        let wanted = (orders.borrow().plan.clients as usize).max(usize::from(shared.extra.some()));
        for retired in retire_flags.drain(wanted.min(retire_flags.len())..) {
            retired.store(true, Ordering::Relaxed);
        }
        while retire_flags.len() < wanted {
            let retired = Arc::default();
            clients.spawn(Client::new(next_client, Arc::clone(shared), orders.subscribe(), Arc::clone(&retired)).run());
            retire_flags.push(retired);
            next_client += 1;
        }
        // Wakes the retired ones.
        orders.send_modify(|_| {});
        if plan.changed().await.is_err() {
            return;
        }
        orders.send_modify(|orders| change_plan(shared, orders, plan.borrow_and_update().clone()));
        while clients.try_join_next().is_some() {}
    }
}

/// Another target ends the clients' connections.
fn change_plan(shared: &SharedState, orders: &mut Orders, plan: WriterPlan) {
    let old = &orders.plan;
    if (old.rate, old.paused, old.held) != (plan.rate, plan.paused, plan.held) {
        shared.pace.restart(Instant::now());
    }
    if old.target != plan.target {
        shared.pending.begin_at(&plan.name);
        std::mem::replace(&mut orders.until, shared.end.child_token()).cancel();
    }
    orders.plan = plan;
}

/// Sends what was recorded: at once after an idle period, then every 20 ms. Returns on shutdown, or when the receiver is closed.
async fn flush(shared: &SharedState, events: &mpsc::Sender<WriterEvent>) {
    let mut more = false;
    while !shared.end.is_cancelled() {
        tokio::select! {
            () = shared.pending.news.notified() => {}
            () = sleep(LOOK_EVERY), if more => {}
            () = events.closed() => return,
            () = shared.end.cancelled() => return,
        }
        match send(&shared.pending, events).await {
            Some(later) => more = later,
            None => return,
        }
        tokio::select! {
            () = sleep(FLUSH_EVERY) => {}
            () = shared.pending.first.notified() => {}
        }
    }
}

/// Sends what is due. None: the receiver is closed. Some(true): more will be due later, even without new records.
async fn send(pending: &PendingWrites, events: &mpsc::Sender<WriterEvent>) -> Option<bool> {
    let (due, more) = pending.take(Instant::now());
    for event in due {
        events.send(event).await.ok()?;
    }
    Some(more)
}

//! State shared by the writers, and their current assignment.

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use replab_pg::Secret;
use tokio_util::sync::CancellationToken;

use crate::WriterConfig;
use crate::acked_writes::AckedWrites;
use crate::burst::BurstCounter;
use crate::pace::RateLimiter;
use crate::pending_writes::PendingWrites;

#[derive(Clone, Debug)]
pub(super) struct WriterAssignment {
    pub(super) plan: WriterConfig,
    /// Ends the connections to the plan's target: cancelled when the target changes, or at the end.
    pub(super) until: CancellationToken,
}

#[derive(Debug)]
pub(super) struct WriterState {
    pub(super) password: Secret,
    pub(super) pending: PendingWrites,
    pub(super) acked: Arc<AckedWrites>,
    pub(super) pace: RateLimiter,
    pub(super) burst: BurstCounter,
    /// Whether the clients' assignment is paused. It changes a moment after the plan does.
    pub(super) is_paused: AtomicBool,
    pub(super) shutdown: CancellationToken,
}

impl WriterState {
    pub(super) fn new(password: Secret, first_client: u32) -> Self {
        let now = Instant::now();
        let pending = PendingWrites::new(first_client, now);
        let pace = RateLimiter::new(now);
        Self {
            password,
            pending,
            acked: Arc::default(),
            pace,
            burst: BurstCounter::default(),
            is_paused: AtomicBool::new(false),
            shutdown: CancellationToken::new(),
        }
    }
}

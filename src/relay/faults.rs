//! The faults of a link, and those that act on a whole connection: cut, refusal and expiry. `delay` and `throttle` act
//! on its bytes.

use std::future::pending;
use std::time::Duration;

use replab_data::network::links::DirectionFaults;
use serde::{Deserialize, Serialize};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

/// The faults of one link. The default is a healthy link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RelayFaults {
    /// From the connecting side to the upstream. Refusal and expiry are taken from here alone.
    pub up: DirectionFaults,
    /// From the upstream to the connecting side.
    pub down: DirectionFaults,
}

impl RelayFaults {
    /// Cuts both directions.
    pub fn cut() -> Self {
        let cut = DirectionFaults {
            cut: true,
            ..DirectionFaults::default()
        };
        Self { up: cut, down: cut }
    }

    /// Whether either direction is cut: a connection needs one for the request and one for the answer.
    pub(super) fn is_cut(&self) -> bool {
        self.up.cut || self.down.cut
    }

    /// Whether connections are to be reset. Not during a cut: the reset couldn't reach the peers.
    pub(super) fn resets_connections(&self) -> bool {
        self.up.refuse && !self.is_cut()
    }

    /// The delays of both directions together, without jitter.
    pub fn round_trip_delay(&self) -> Duration {
        let delay = |direction: &DirectionFaults| direction.slow.map_or(0, |slow| slow.delay_us);
        Duration::from_micros(delay(&self.up) + delay(&self.down))
    }
}

/// Returns when `condition` is true of the faults.
pub(super) async fn wait_for_faults(faults: &watch::Sender<RelayFaults>, condition: impl Fn(&RelayFaults) -> bool) {
    let _ = faults.subscribe().wait_for(condition).await;
}

/// Returns when the delay that `delay_for` gives for the newest faults has passed, counted from `since`. Keeps waiting
/// while it gives None.
async fn wait_fault_dependent_delay(
    faults: &watch::Sender<RelayFaults>,
    since: Instant,
    delay_for: impl Fn(&RelayFaults) -> Option<Duration>,
) {
    let mut changes = faults.subscribe();
    loop {
        let delay = delay_for(&changes.borrow_and_update());
        let due = async {
            match delay {
                Some(delay) => sleep_until(since + delay).await,
                None => pending().await,
            }
        };

        tokio::select! {
            () = due => return,
            _ = changes.changed() => {}
        }
    }
}

/// Waits as long as TCP's handshake would take: until nothing is cut, and for the round trip's delay.
pub(super) async fn simulate_handshake_delay(faults: &watch::Sender<RelayFaults>) {
    wait_fault_dependent_delay(faults, Instant::now(), |current| {
        (!current.is_cut()).then(|| current.round_trip_delay())
    })
    .await;
}

/// Returns when a connection that opens now is too old, as for some firewalls. Not during a cut: the reset couldn't
/// reach the peers.
pub(super) async fn wait_for_connection_expiry(faults: &watch::Sender<RelayFaults>) {
    wait_fault_dependent_delay(faults, Instant::now(), |current| {
        if current.is_cut() {
            return None;
        }
        current.up.expires_us.map(Duration::from_micros)
    })
    .await;
}

/// Closes with a reset, so that the other side doesn't take it for a normal end.
pub fn close_with_reset(stream: TcpStream) {
    // A connection that is already broken needs no reset.
    let _ = stream.set_zero_linger();
}

//! Notices a firewall that appears while a lab runs: a standby tries to connect, and nothing reaches its
//! relay. The standby may have lost its stream for any reason (`start`, a `heal` after the servers gave up).
//!
//! A firewall that refuses connections instead of dropping them isn't noticed: the standby's log shows that.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use replab_data::NodeName;
use replab_data::nodes::sample::NodeObservation;
use replab_observe::{skipping_interval, tick_unless_stopped};
use replab_pg::sql;
use replab_relay::RelayStats;
use tokio::time::{Instant, timeout};

use crate::Context;
use crate::link::{LinkEnds, find_link_between, firewall_hint};

const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Between a container and its host a connection takes far less than this.
const SUSPECT_AFTER: Duration = Duration::from_secs(3);
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The last observed state of a link.
struct LinkActivity {
    reading: RelayStats,
    /// Since then nothing has connected, and nothing has passed.
    since: Instant,
    is_reported: bool,
}

/// Reports firewalls until the lab ends.
pub fn watch_for_firewalls(lab: &Arc<Context>) {
    // Between processes of one machine there is no firewall.
    if lab.runtime.firewall_allow_command().is_none() {
        return;
    }

    let lab = Arc::clone(lab);
    tokio::spawn(async move {
        let mut clock = skipping_interval(CHECK_INTERVAL);
        let mut activities = BTreeMap::new();
        while tick_unless_stopped(&mut clock, &lab.shutdown).await {
            check_links(&lab, &mut activities).await;
        }
    });
}

async fn check_links(lab: &Context, activities: &mut BTreeMap<LinkEnds, LinkActivity>) {
    if lab.cluster.is_starting.load(Ordering::Relaxed) {
        activities.clear();
        return;
    }

    let links: BTreeMap<LinkEnds, (u16, RelayStats)> = lab
        .links()
        .iter()
        .map(|(pair, link)| (pair.clone(), (link.relay.address().port(), link.relay.stats())))
        .collect();
    activities.retain(|pair, _| links.contains_key(pair));
    let faults = lab.network_conditions().faults.clone();
    let now = Instant::now();

    for (pair, (port, reading)) in links {
        let Some(standby) = pair.0.node() else { continue };
        let Some(upstream) = pair.1.node() else { continue };

        let activity = activities.entry(pair.clone()).or_insert(LinkActivity {
            reading,
            since: now,
            is_reported: false,
        });

        if reading != activity.reading || faults.has_fault(&pair.0, &pair.1) {
            let has_recovered = activity.is_reported && reading.opened != activity.reading.opened;
            *activity = LinkActivity {
                reading,
                since: now,
                is_reported: activity.is_reported && !has_recovered,
            };

            if has_recovered {
                lab.report_observation(standby, NodeObservation::HostUnreachable(None))
                    .await;
            }
        } else if reading.open == 0 && !activity.is_reported && now.duration_since(activity.since) >= SUSPECT_AFTER {
            activity.since = now;
            // A connection that came while the standby was asked, or while replab itself was stalled, disproves a
            // firewall. So does an open one without traffic: it has reached this host, and its upstream may be frozen.
            let is_connecting = is_connecting_to_port(lab, standby, port).await;
            activity.is_reported =
                is_connecting && lab.links().get(&pair).is_some_and(|link| link.relay.stats() == reading);

            if activity.is_reported
                && let Some(command) = lab.runtime.firewall_allow_command()
            {
                let hint = firewall_hint(standby, upstream, command);
                lab.report_observation(standby, NodeObservation::HostUnreachable(Some(hint)))
                    .await;
            }
        }
    }
}

/// Whether a standby has been trying for a while to connect to its relay. One that doesn't try says nothing about
/// firewalls.
pub(crate) async fn is_connecting_to_relay(lab: &Context, standby: &NodeName, upstream: &NodeName) -> bool {
    let Some(port) = find_link_between(lab, standby, upstream).map(|link| link.relay.port()) else {
        return false;
    };
    is_connecting_to_port(lab, standby, port).await
}

async fn is_connecting_to_port(lab: &Context, standby: &NodeName, port: u16) -> bool {
    let Ok(control) = lab.control_connection(standby) else {
        return false;
    };

    let answer = timeout(RESPONSE_TIMEOUT, control.has_row(&sql::is_stuck_connecting_to(port))).await;
    matches!(answer, Ok(Ok(true)))
}

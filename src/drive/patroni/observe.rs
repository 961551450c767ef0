//! Polls etcd, the REST APIs and Patroni's logs, and reports what has changed.

use std::sync::Arc;
use std::time::Duration;

use replab_data::NodeName;
use replab_data::patroni::log::{is_routine, message_in};
use replab_data::patroni::{PatroniObservation, Service};

use super::Patroni;
use crate::Context;

/// The phases of a handover are exact to this.
const ETCD_INTERVAL: Duration = Duration::from_millis(100);
/// Each check makes Patroni run a query. The clients move at most this long after a node passes it.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
const LOG_INTERVAL: Duration = Duration::from_millis(100);

/// Starts the observers. They end with the Patronis.
pub(super) fn spawn_observers(lab: &Arc<Context>, patroni: &Arc<Patroni>) {
    let stop = &patroni.stop;
    tokio::spawn(
        stop.clone()
            .run_until_cancelled_owned(follow_etcd(Arc::clone(lab), Arc::clone(patroni))),
    );
    for node in patroni.members.keys() {
        let checks = follow_api(Arc::clone(lab), Arc::clone(patroni), node.clone());
        tokio::spawn(stop.clone().run_until_cancelled_owned(checks));
        tokio::spawn(
            stop.clone()
                .run_until_cancelled_owned(follow_log(Arc::clone(lab), node.clone())),
        );
    }
}

/// Reports each result of `read` that differs from the one before.
async fn report_changes<F: Future<Output = PatroniObservation>>(
    lab: &Context,
    interval: Duration,
    read: impl Fn() -> F,
) {
    let mut clock = lab.idle_mode.interval(interval);
    let mut last = None;
    loop {
        clock.tick().await;
        let observation = read().await;
        if last.as_ref() != Some(&observation) {
            last = Some(observation.clone());
            lab.report_patroni(observation).await;
        }
    }
}

async fn follow_etcd(lab: Arc<Context>, patroni: Arc<Patroni>) {
    let read = || async { PatroniObservation::Keys(patroni.keys(&lab).await.map_err(|why| why.to_string())) };
    report_changes(&lab, ETCD_INTERVAL, read).await;
}

async fn follow_api(lab: Arc<Context>, patroni: Arc<Patroni>, node: NodeName) {
    let Ok(member) = patroni.member(&node) else { return };
    let read = || async { PatroniObservation::Status(node.clone(), member.api.status().await) };
    report_changes(&lab, CHECK_INTERVAL, read).await;
}

async fn follow_log(lab: Arc<Context>, node: NodeName) {
    let Ok(services) = lab.runtime.services() else { return };
    let service = Service::Patroni(node.clone());
    let mut clock = lab.idle_mode.interval(LOG_INTERVAL);
    let mut offset = 0;
    let mut last = String::new();
    loop {
        clock.tick().await;
        let mut messages = Vec::new();
        for line in services.read_log(&service, &mut offset) {
            let line = lab.without_secrets(&line);
            let Some(message) = message_in(&line) else { continue };
            if !(is_routine(&message) && message == last) {
                last.clone_from(&message);
                messages.push(message);
            }
        }

        if !messages.is_empty() {
            lab.report_patroni(PatroniObservation::Log(node.clone(), messages))
                .await;
        }
    }
}

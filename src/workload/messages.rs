//! Turns the writers' events into messages of the lab: writes at once, metrics four times a second.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use replab_data::event::Event;
use replab_data::work::reads::{ReadPulse, ReadTargets};
use replab_data::work::write_ids::Ack;
use replab_data::work::writer::{Burst, InFlight, Rate, WriterPlan, WriterPulse};
use replab_data::{NodeName, WriteId};
use replab_observe::skipping_interval;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::{ClientState, Latency, ReadPlan, WriterConfig, WriterEvent};

const REPORT_INTERVAL: Duration = Duration::from_millis(250);
/// See [`super::Writers::spawn`].
const CHANNEL_CAPACITY: usize = 64;

/// The model's plan, with the target's current address.
pub fn plan(plan: &WriterPlan, target: Option<SocketAddr>) -> WriterConfig {
    let rate = match plan.rate {
        Rate::Max => None,
        Rate::PerSecond(n) => Some(f64::from(n)),
    };
    WriterConfig {
        target,
        name: plan.target.as_ref().map_or_default(ToString::to_string),
        clients: plan.clients,
        rate,
        level: plan.level,
        login_level: plan.login_level,
        paused: plan.paused,
        held: plan.held,
        mix: plan.mix,
        ..WriterConfig::default()
    }
}

/// The model's plan for readers, with the servers' current addresses.
pub fn build_read_plan(
    targets: &ReadTargets,
    servers: Vec<(NodeName, SocketAddr)>,
    write_address: Option<SocketAddr>,
) -> ReadPlan {
    ReadPlan {
        generation: targets.generation,
        clients: targets.clients,
        rate: targets.per_second.map(f64::from),
        servers,
        sticky: targets.sticky,
        written_at: write_address,
    }
}

/// Starts forwarding a group's read metrics to the lab. The task ends with the readers or with the lab.
pub fn spawn_read_metrics_forwarder(
    out: mpsc::Sender<Event>,
    group: usize,
) -> (mpsc::Sender<ReadPulse>, JoinHandle<()>) {
    let (sender, mut receiver) = mpsc::channel(CHANNEL_CAPACITY);
    let task = tokio::spawn(async move {
        while let Some(pulse) = receiver.recv().await {
            if out.send(tag_with_group(group, Event::Reads(pulse))).await.is_err() {
                return;
            }
        }
    });
    (sender, task)
}

fn tag_with_group(group: usize, event: Event) -> Event {
    if group == 0 {
        event
    } else {
        Event::Of(group, Box::new(event))
    }
}

/// Starts forwarding a group's write events to the lab. The task ends when all are forwarded, or with the lab.
pub fn spawn_write_event_forwarder(
    out: mpsc::Sender<Event>,
    group: usize,
) -> (mpsc::Sender<WriterEvent>, JoinHandle<()>) {
    let (events, receiver) = mpsc::channel(CHANNEL_CAPACITY);
    (events, tokio::spawn(forward_events(receiver, out, group)))
}

async fn forward_events(mut receiver: mpsc::Receiver<WriterEvent>, out: mpsc::Sender<Event>, group: usize) {
    let mut metrics = WriterMetrics::default();
    let mut clock = skipping_interval(REPORT_INTERVAL);
    let mut since = Instant::now();
    loop {
        let events = tokio::select! {
            event = receiver.recv() => match event {
                Some(event) => metrics.record_event(event),
                None => return,
            },
            _ = clock.tick() => {
                let interval = std::mem::replace(&mut since, Instant::now()).elapsed();
                vec![Event::Pulse(metrics.take_periodic_report(interval))]
            }
        };
        for event in events {
            if out.send(tag_with_group(group, event)).await.is_err() {
                return;
            }
        }
    }
}

#[derive(Default)]
struct WriterMetrics {
    commits: u64,
    latency: Option<Latency>,
    waiting: Vec<InFlight>,
    clients: BTreeMap<u32, ClientState>,
    last_message: Option<String>,
    burst: Option<Burst>,
}

impl WriterMetrics {
    /// Consumes an event. Returns the messages that must not wait for the next report.
    fn record_event(&mut self, event: WriterEvent) -> Vec<Event> {
        match event {
            WriterEvent::PendingWrites { tried, completed } => {
                let acked = completed
                    .iter()
                    .filter(|(_, ack)| matches!(ack, Ack::Acked | Ack::AckedWithWarning));
                self.commits += acked.map(|(range, _)| range.count()).sum::<u64>();
                return vec![Event::Tried(tried), Event::Wrote(completed)];
            }
            WriterEvent::CommitLevel(level) => return vec![Event::CommitLevel(level)],
            WriterEvent::FirstAck(name) => {
                if let Ok(node) = name.parse() {
                    return vec![Event::FirstAck(node)];
                }
            }
            WriterEvent::Marked(id) => return vec![Event::Marked(id)],
            WriterEvent::Latency(latency) => self.latency = (latency.count > 0).then_some(latency),
            WriterEvent::InFlight(writes) => {
                let row = |(WriteId { client, seq }, ms)| InFlight {
                    client,
                    seq,
                    age_us: ms * 1_000,
                };
                self.waiting = writes.into_iter().map(row).collect();
            }
            WriterEvent::Clients(states) => {
                self.clients.extend(states);
                self.clients.retain(|_, state| *state != ClientState::Gone);
            }
            WriterEvent::ServerMessage(text) => self.last_message = Some(text),
            WriterEvent::Burst(burst) => self.burst = Some(burst),
        }
        Vec::new()
    }

    fn take_periodic_report(&mut self, interval: Duration) -> WriterPulse {
        let refused = self.clients.values().find_map(|state| match state {
            ClientState::Refused(why) => Some(why.clone()),
            _ => None,
        });
        WriterPulse {
            interval_us: interval.as_micros() as u64,
            commits: std::mem::take(&mut self.commits),
            p50_us: self.latency.map(|latency| latency.p50_us),
            p99_us: self.latency.map(|latency| latency.p99_us),
            max_us: self.latency.map(|latency| latency.max_us),
            waiting: self.waiting.clone(),
            connected: self
                .clients
                .values()
                .filter(|state| **state == ClientState::Connected)
                .count() as u32,
            last_error: refused.or_else(|| self.last_message.take()),
            burst: self.burst.take(),
        }
    }
}

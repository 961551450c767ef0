//! A simulated cluster whose one client writes every 50 ms. A node's WAL position grows by the same amount for each
//! write that it has.

use std::collections::BTreeMap;

use replab_cluster::Node;
use replab_data::nodes::sample::{NodeState, Role, Sample, SenderRow};
use replab_data::outcome::OpOutput;
use replab_data::work::node_rows::{ClusterReading, NodeReading};
use replab_data::work::write_ids::{Ack, IdRange, WriteIds};
use replab_data::work::writer::{InFlight, WriterPulse};
use replab_data::{Lsn, NodeName, Stamp};
use replab_lab::messages::Msg;

use crate::support::simulated::{Lab, name, sample, sender, standby};

pub struct Story {
    pub lab: Lab,
    /// Whether a commit waits until a standby has it.
    pub is_synchronous: bool,
    /// A kilobyte by default.
    pub bytes_per_write: u64,
    /// The writes that each node has.
    rows: BTreeMap<NodeName, Vec<u64>>,
    timelines: BTreeMap<NodeName, u32>,
    sent: u64,
    /// When the write in flight was sent.
    waiting_since: Option<u64>,
    commits: u64,
}

impl Story {
    pub fn new(standbys: u32) -> Self {
        let mut lab = Lab::opened(standbys, None, 0);
        lab.finish_startup();
        let rows = lab.model.groups[0]
            .node_names()
            .map(|node| (node.clone(), Vec::new()))
            .collect();
        let timelines = BTreeMap::from([(name("p"), 1)]);
        let mut story = Self {
            lab,
            is_synchronous: false,
            bytes_per_write: 1_024,
            rows,
            timelines,
            sent: 0,
            waiting_since: None,
            commits: 0,
        };
        story.sample_all();
        story
    }

    pub fn now(&self) -> Stamp {
        self.lab.model.shared.now
    }

    fn nodes(&self) -> Vec<Node> {
        self.lab.model.groups[0].members().cloned().collect()
    }

    fn streams(&self, node: &Node) -> bool {
        let model = self.lab.model.first_group();
        let upstream = model.upstream_of(node).filter(|upstream| upstream.is_running());
        node.is_running() && upstream.is_some_and(|upstream| !model.is_link_cut(&upstream.name, &node.name))
    }

    pub fn run(&mut self, seconds: u64) -> &mut Self {
        for step in 1..=seconds * 20 {
            self.lab.at = (self.lab.at / 50_000 + 1) * 50_000;
            self.write();
            if step % 5 == 0 {
                self.sample_all();
                self.report();
            }
            self.lab.wait_ms(0);
        }
        self
    }

    fn write(&mut self) {
        let model = self.lab.model.first_group();
        let target = model
            .write_target_node()
            .filter(|node| node.is_running())
            .map(|node| node.name.clone());
        let is_paused = model.writer.plan.paused;
        let range = |seq| IdRange {
            client: 1,
            first: seq,
            last: seq,
        };

        let Some(target) = target else {
            if self.waiting_since.take().is_some() {
                self.lab.msg(Msg::Wrote(vec![(range(self.sent), Ack::Unknown)]));
            }
            return;
        };

        if self.waiting_since.is_none() && !is_paused {
            (self.sent, self.waiting_since) = (self.sent + 1, Some(self.lab.at));
            self.lab.msg(Msg::Tried(vec![range(self.sent)]));
            self.rows.get_mut(&target).unwrap().push(self.sent);
        }

        let copies: Vec<Node> = self
            .nodes()
            .into_iter()
            .filter(|n| n.follows(&target) && self.streams(n))
            .collect();
        for node in &copies {
            self.rows.insert(node.name.clone(), self.rows[&target].clone());
        }

        if !(self.is_synchronous && copies.is_empty()) && self.waiting_since.take().is_some() {
            self.commits += 1;
            self.lab.msg(Msg::Wrote(vec![(range(self.sent), Ack::Acked)]));
        }
    }

    fn report(&mut self) {
        let flight = |since| InFlight {
            client: 1,
            seq: self.sent,
            age_us: self.lab.at - since,
        };
        let commits = std::mem::take(&mut self.commits);
        let waiting = self.waiting_since.map(flight);
        let latency = |us| (commits > 0).then_some(us);
        let p50_us = latency(900);
        let p99_us = latency(4_000);
        let max_us = latency(5_000);
        let waiting = waiting.into_iter().collect();
        let interval_us = 250_000;
        let pulse = WriterPulse {
            burst: None,
            interval_us,
            commits,
            p50_us,
            p99_us,
            max_us,
            waiting,
            connected: 1,
            last_error: None,
        };
        self.lab.msg(Msg::Pulse(pulse));
    }

    fn sample_all(&mut self) {
        let nodes = self.nodes();
        let wal = |node: &Node| self.bytes_per_write * (1 + self.rows[&node.name].len() as u64);
        let sample_of = |node: &Node| match self.timelines.get(&node.name) {
            Some(&timeline) => {
                let listed = nodes
                    .iter()
                    .filter(|other| other.follows(&node.name) && !other.is_down());
                let row = |other: &Node| SenderRow {
                    replay_lag_us: Some((wal(node) - wal(other).min(wal(node))).cast_signed() * 50),
                    ..sender(other.name.as_str(), "async", wal(other), 1)
                };
                Sample {
                    timeline,
                    senders: listed.map(row).collect(),
                    ..sample(Role::Primary, wal(node))
                }
            }
            None => standby(wal(node)),
        };

        let samples: Vec<_> = nodes
            .iter()
            .filter(|node| node.is_running())
            .map(|n| (&n.name, sample_of(n)))
            .collect();
        for (node, sample) in samples {
            self.lab.observe(node.as_str(), sample);
        }
    }

    /// Gives a command that needs no result, if it is admitted.
    pub fn command(&mut self, text: &str) -> &mut Self {
        self.command_with(text, OpOutput::Plain);
        self
    }

    fn command_with(&mut self, text: &str, output: OpOutput) -> bool {
        let next = self.lab.model.shared.next_op;
        self.lab.command(text);
        self.sample_all();
        let runs = self
            .lab
            .model
            .shared
            .ops
            .iter()
            .any(|(id, op)| id.0 == next && !op.deferred);
        if runs {
            self.lab.done(next, Ok(output));
        }
        runs
    }

    pub fn set_state(&mut self, node: &str, state: NodeState) -> &mut Self {
        self.lab.state(node, state);
        self
    }

    pub fn promote(&mut self, node: &str) -> &mut Self {
        let timeline = self.timelines.len() as u32 + 1;
        let fork = self.bytes_per_write * (1 + self.rows[node].len() as u64);
        let output = OpOutput::Promoted {
            timeline,
            fork: Some(Lsn(fork)),
            names: String::new(),
        };

        if self.command_with(&format!("promote {node}"), output) {
            self.timelines.insert(name(node), timeline);
            self.is_synchronous = false;
        }
        self
    }

    pub fn verify(&mut self) -> &mut Self {
        let read = |node: &Node| {
            let present = WriteIds::from([(1, self.rows[&node.name].iter().map(|seq| (*seq, *seq)).collect())]);
            let rows = NodeReading::Rows {
                present,
                system_identifier: 7,
                marker: Some("lab".into()),
            };

            (
                node.name.clone(),
                if node.is_running() {
                    rows
                } else {
                    NodeReading::Unreadable("down".into())
                },
            )
        };
        let nodes = self.nodes().iter().map(read).collect();
        self.command_with(
            "verify",
            OpOutput::Verified(ClusterReading {
                nodes,
                ..ClusterReading::default()
            }),
        );
        self
    }
}

/// p is cut off for three seconds and dies; two seconds later s1 is promoted.
pub fn failover(standbys: u32, is_synchronous: bool) -> Story {
    let mut story = Story {
        is_synchronous,
        ..Story::new(standbys)
    };
    story.run(4).command("isolate p").command("heal client p").run(3);
    story.command("kill p").run(2).promote("s1").run(4).verify();
    story
}

/// s1 is promoted while p still serves the clients, which move to s1 later.
pub fn split_brain() -> Story {
    let mut story = Story::new(2);
    story
        .run(4)
        .command("target p")
        .command("cut p | s1 s2")
        .run(3)
        .promote("s1")
        .run(3);
    story.command("target s1").run(5).command("pause").run(1).verify();
    story
}

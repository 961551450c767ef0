//! Hand-built models, one per situation that the screen must render well. Each is a consistent state.

#![allow(dead_code, reason = "each test program uses another part")]

use replab_cluster::command::CommandOrigin;
use replab_cluster::failover::detector::{AutoFailover, FailoverCause};
use replab_cluster::failover::handover::{Handover, HandoverKind, Timeline};
use replab_cluster::journal::{Actor, EntryKind, JournalEntry};
use replab_cluster::work::history::{ChartHistory, ChartPoint, StandbyLag};
use replab_cluster::work::ledger::Ledger;
use replab_cluster::work::verdict::{NodeTally, SplitBrainSide, Verification};
use replab_cluster::{Group, LabStage, LogEntry, Node, Op};
use replab_data::failover::Probe;
use replab_data::network::links::{DirectionTraffic, LinkDelay, LinkEnd, LinkFaultKind, LinkSelector, Traffic};
use replab_data::nodes::sample::{
    LogLine, NodeSettings, NodeState, ReceiverRow, Role, Sample, SenderRow, SlotRow, WaitingCommit,
};
use replab_data::nodes::topology::Topology;
use replab_data::sync_rule::SyncRule;
use replab_data::terms::SyncState;
use replab_data::tone::Tone;
use replab_data::work::write_ids::{Ack, IdRange, WriteIds};
use replab_data::work::writer::{InFlight, Rate, WriterPlan, WriterPulse};
use replab_data::{ExactStep, Lsn, NodeName, OpId, Stamp};
use replab_lab::Lab;
use replab_lesson::script::{QuizQuestion, Script, Step, StepKind, StepProgress, StepResult};

mod failures;
mod files;
mod lessons;

pub use failures::*;
#[allow(unused_imports, reason = "not every test program needs them")]
pub use files::*;
#[allow(unused_imports, reason = "not every test program needs them")]
pub use lessons::*;

const SYSTEM: u64 = 7;
/// Where p is in its log.
const WAL: u64 = 0x5A1_C3F0;
/// How many writes are acknowledged.
const ACKED: u64 = 48_203;
/// How many more came from a promotion to the verification: two of each client but one.
const SINCE: u64 = 14;

fn end(text: &str) -> LinkEnd {
    text.parse().unwrap()
}

pub fn name(text: &str) -> NodeName {
    text.parse().unwrap()
}

pub fn at(seconds: f64) -> Stamp {
    Stamp((seconds * 1e6) as u64)
}

fn sample(role: Role, wal: u64) -> Sample {
    let standby = role == Role::Standby;
    Sample {
        role,
        timeline: 1,
        system_identifier: SYSTEM,
        lab_marker: Some("lab".into()),
        wal: Lsn(wal),
        flushed: Some(Lsn(wal)),
        replayed: standby.then_some(Lsn(wal)),
        replay_paused: false,
        replay_age_us: standby.then_some(0),
        start_epoch_us: 0,
        checkpoint: None,
        senders: Vec::new(),
        receiver: standby.then(|| receiver(1)),
        slots: Vec::new(),
        waiting: Vec::new(),
        settings: NodeSettings {
            synchronous_standby_names: String::new(),
            login_level: None,
            synchronous_commit: "on".into(),
            wal_sender_timeout_ms: 5_000,
            wal_receiver_timeout_ms: 5_000,
            wal_receiver_status_interval_ms: 1_000,
            max_slot_wal_keep_bytes: Some(64 << 20),
        },
        limits: None,
        archiver: None,
        setup: None,
        took_us: 900,
    }
}

/// A standby's own connection, as it sees it.
fn receiver(timeline: i32) -> ReceiverRow {
    ReceiverRow {
        status: "streaming".into(),
        sender: String::new(),
        slot: None,
        received_tli: Some(timeline),
        last_msg_age_us: Some(40_000),
    }
}

/// A standby as a primary at `WAL` lists it: this many bytes behind with each step.
pub fn sender(name: &str, sync: &str, behind: [u64; 4]) -> SenderRow {
    let lsn = |bytes: u64| Some(Lsn(WAL - bytes));
    SenderRow {
        name: name.into(),
        pid: 70 + name[1..].parse::<i32>().unwrap(),
        state: "streaming".into(),
        sync_state: sync.into(),
        sent: lsn(behind[0]),
        write: lsn(behind[1]),
        flush: lsn(behind[2]),
        replay: lsn(behind[3]),
        write_lag_us: Some(300),
        flush_lag_us: Some(700),
        replay_lag_us: Some(900),
        reply_age_us: Some(40_000),
    }
}

/// Nodes as a topology has them, nothing known of any.
fn blank(topology: Topology) -> Lab {
    let mut model = Lab::from(Group {
        primary: topology.primary().cloned(),
        nodes: topology
            .nodes
            .iter()
            .map(|n| Node::new(n.name.clone(), n.upstream.clone()))
            .collect(),
        heartbeat: true,
        ..Group::default()
    });
    (model.shared.now, model.shared.topology) = (at(4.2), topology);
    (model.shared.lab, model.shared.runtime, model.shared.source) =
        ("1f2e3d4c".into(), "docker".into(), "postgres:18".into());
    model
}

pub fn starting() -> Lab {
    let mut model = blank(Topology::primary_with_standbys(2));
    model.shared.phase = "starting p".into();
    model.groups[0].nodes[0].phase = Some("starting the server".into());
    model.groups[0].nodes[0].state = NodeState::Running;
    model.groups[0].nodes[1].phase = Some("copying the template".into());
    model
}

pub fn failed() -> Lab {
    let mut model = starting();
    let why = "create p: the image postgres:18 is not on this machine and pulling it got no bytes for 10 s. \
               Try `replab doctor`, or `replab --runtime process`.";
    model.shared.stage = LabStage::Failed(why.into());
    model
}

/// How a primary with this rule lists a standby that streams.
fn counted(rule: &str, standby: &str) -> &'static str {
    let rule = SyncRule::from_setting(rule).unwrap_or_default();
    match (rule.names().iter().position(|n| n == standby), rule) {
        (None, _) | (_, SyncRule::Off) => "async",
        (_, SyncRule::Any(..)) => "quorum",
        (Some(position), SyncRule::First(k, _)) if position < k as usize => "sync",
        _ => "potential",
    }
}

/// A running lab: p with standbys, a rule, and no writes.
pub fn live(standbys: u32, rule: &str) -> Lab {
    let mut model = blank(Topology::primary_with_standbys(standbys));
    model.shared.stage = LabStage::Live;
    model.shared.now = at(192.4);
    model.shared.postgres = "18.6".into();
    model.groups[0].system_identifier = Some(SYSTEM);
    model.groups[0].timelines = vec![timeline(1, None, "p", 2.9)];
    model.shared.bring_up_ms = Some(2_900);

    for node in &mut model.groups[0].nodes {
        let part = if node.upstream.is_none() {
            Role::Primary
        } else {
            Role::Standby
        };
        node.state = NodeState::Running;
        node.sampled_at = Some(at(192.3));
        node.history = Some(0);
        node.sample = Some(sample(part, WAL));
    }

    let names = (1..=standbys).map(|i| format!("s{i}"));
    let p = last_sample(&mut model, "p");
    rule.clone_into(&mut p.settings.synchronous_standby_names);
    p.senders = names.map(|name| sender(&name, counted(rule, &name), [0; 4])).collect();
    model.groups[0].writer.plan = WriterPlan {
        target: Some(name("p")),
        clients: 4,
        rate: Rate::PerSecond(20),
        level: None,
        login_level: None,
        paused: true,
        held: false,
        mix: None,
    };
    model.groups[0].writer.pulse_at = at(192.3);
    model.groups[0].writer.pulse.interval_us = 250_000;
    log(
        &mut model,
        2.9,
        Actor::Lab,
        Tone::Good,
        "the lab is up: p with s1 and s2, PostgreSQL 18.6, in 2.9 s",
        &[],
    );
    model
}

fn node<'a>(model: &'a mut Lab, name: &str) -> &'a mut Node {
    model.groups[0]
        .nodes
        .iter_mut()
        .find(|n| n.name.as_str() == name)
        .unwrap()
}

/// What was last seen of a node.
fn last_sample<'a>(model: &'a mut Lab, name: &str) -> &'a mut Sample {
    node(model, name).sample.as_mut().unwrap()
}

/// A timeline, and where it forked off the one before it.
fn timeline(id: u32, fork: Option<u64>, by: &str, when: f64) -> Timeline {
    let parent = fork.map(|_| id - 1);
    Timeline {
        id,
        parent,
        fork: fork.map(Lsn),
        node: name(by),
        at: at(when),
        parent_index: fork.map(|_| 0),
    }
}

/// Marks a node unreachable since the given time.
fn unreachable(node: &mut Node, since: f64, why: &str) {
    node.sampled_at = Some(at(since - 0.1));
    node.unreachable = Some((at(since), why.into()));
}

/// It is down since then.
fn goes_down(node: &mut Node, since: f64, code: i64) {
    (node.state, node.state_since) = (NodeState::Exited(Some(code)), at(since));
    unreachable(node, since, "connection refused");
}

/// All that a standby has, on its disk and replayed, where it has this much.
fn set_position(standby: &mut Sample, wal: u64) {
    (standby.wal, standby.flushed, standby.replayed) = (Lsn(wal), Some(Lsn(wal)), Some(Lsn(wal)));
}

/// The last message of its upstream came so long ago.
fn set_silent_since(standby: &mut Sample, since_us: i64) {
    standby.receiver.as_mut().unwrap().last_msg_age_us = Some(since_us);
}

/// Adds an entry about the command before the text's colon. Without a command there, it is about the platform if it is
/// bad, and else about a link.
pub fn log(model: &mut Lab, when: f64, who: Actor, tone: Tone, text: &str, steps: &[&str]) {
    let kind = match text.split(':').next().unwrap().parse() {
        Ok(command) if tone == Tone::Plain => EntryKind::Command(command),
        Ok(command) => EntryKind::CommandDone(command),
        Err(_) if tone == Tone::Bad => EntryKind::Platform,
        Err(_) => EntryKind::LinkState("s1".parse().unwrap()),
    };
    log_kind(model, when, who, kind, tone, text, steps);
}

pub fn log_kind(model: &mut Lab, when: f64, who: Actor, kind: EntryKind, tone: Tone, text: &str, steps: &[&str]) {
    let steps = steps.iter().map(|text| ExactStep::Note((*text).to_owned())).collect();
    model.shared.journal.add(JournalEntry {
        part_of: None,
        explanation: String::new(),
        spoilers: Vec::new(),
        at: at(when),
        actor: who,
        kind,
        tone,
        text: text.into(),
        steps,
    });
}

/// Fills the ledger for eight clients evenly; the remainder goes to the first ones.
fn fill_ledger(model: &mut Lab, acked: u64, unknown: u64, pending: u64) {
    model.groups[0].ledger = Ledger::default();
    for client in 1..=8 {
        let mut seq = 1;
        for (all, ack) in [
            (acked, Some(Ack::Acked)),
            (unknown, Some(Ack::Unknown)),
            (pending, None),
        ] {
            let n = all / 8 + u64::from(u64::from(client) <= all % 8);
            if n > 0 {
                let range = IdRange {
                    client,
                    first: seq,
                    last: seq + n - 1,
                };
                model.groups[0].ledger.record_attempts(&[range]);
                model.groups[0]
                    .ledger
                    .record_acks(&ack.map(|ack| (range, ack)).into_iter().collect::<Vec<_>>());
                seq += n;
            }
        }
    }
}

/// A minute of history; commits stop at `stop` seconds before now, and the oldest waits since then or is gone.
fn history(model: &mut Lab, stop: f64, waits: bool) {
    model.groups[0].history = ChartHistory::default();
    for i in 0..240 {
        let ago = 60.0 - f64::from(i) * 0.25;
        let wave = (f64::from(i) / 9.0).sin();
        let stopped = ago < stop;
        let lag = |standby, bytes: f64| StandbyLag {
            standby: name(standby),
            bytes: Some(bytes as u64),
            us: Some(900),
        };
        let lags = [lag("s1", 1_400.0 + 300.0 * wave), lag("s2", 9_200.0 + 4_000.0 * wave)];
        let at = Stamp(model.shared.now.0 - (ago * 1e6) as u64);
        model.groups[0].history.push(ChartPoint {
            at,
            commits_per_s: if stopped { 0.0 } else { 1_150.0 + 140.0 * wave },
            p50_us: (!stopped).then_some((900.0 + 150.0 * wave) as u64),
            p99_us: (!stopped).then_some((2_100.0 + 900.0 * wave) as u64),
            oldest_us: match (stopped, waits) {
                (false, _) => 2_500,
                (true, true) => ((stop - ago) * 1e6) as u64,
                (true, false) => 0,
            },
            is_blocked: stopped && waits,
            largest_lag: lags[1].bytes,
            lags: lags.to_vec(),
            stale: None,
        });
    }
}

/// Eight clients flat out, FIRST 1, all healthy.
pub fn loaded() -> Lab {
    let mut model = live(2, "FIRST 1 (s1, s2)");
    let senders = vec![
        sender("s1", "sync", [0, 312, 624, 1_400]),
        sender("s2", "potential", [0, 700, 4_096, 9_200]),
    ];
    for row in &senders {
        let standby = last_sample(&mut model, &row.name);
        (standby.wal, standby.flushed, standby.replayed) = (row.flush.unwrap(), row.flush, row.replay);
    }
    last_sample(&mut model, "p").senders = senders;
    model.groups[0].writer.plan = WriterPlan {
        clients: 8,
        rate: Rate::Max,
        paused: false,
        ..model.groups[0].writer.plan.clone()
    };

    model.groups[0].writer.pulse = WriterPulse {
        interval_us: 250_000,
        commits: 301,
        p50_us: Some(910),
        p99_us: Some(2_140),
        max_us: Some(3_900),
        waiting: Vec::new(),
        connected: 8,
        last_error: None,
        burst: None,
    };
    fill_ledger(&mut model, ACKED, 0, 8);
    history(&mut model, 0.0, false);
    log(
        &mut model,
        21.0,
        Actor::User,
        Tone::Plain,
        "sync first 1 (s1, s2): a commit now waits until s1 has flushed it",
        &[
            "p: ALTER SYSTEM SET synchronous_standby_names = 'FIRST 1 (s1, s2)'",
            "p: SELECT pg_reload_conf()",
        ],
    );

    log(
        &mut model,
        31.5,
        Actor::User,
        Tone::Plain,
        "clients 8: eight clients write, flat out",
        &[],
    );
    model
}

/// The rule was removed before what follows.
fn asynchronous(model: &mut Lab) {
    let p = last_sample(model, "p");
    p.settings.synchronous_standby_names.clear();
    p.senders.iter_mut().for_each(|row| row.sync_state = SyncState::Async);
    let steps = [
        "p: ALTER SYSTEM SET synchronous_standby_names = ''",
        "p: SELECT pg_reload_conf()",
    ];
    log(
        model,
        36.0,
        Actor::User,
        Tone::Plain,
        "sync off: commits no longer wait for standbys",
        &steps,
    );
}

/// The engine went away.
pub fn stale() -> Lab {
    let mut model = loaded();
    model.shared.engine_down = Some((at(180.0), "connection to /var/run/docker.sock refused".into()));
    model.groups[0]
        .nodes
        .iter_mut()
        .for_each(|node| unreachable(node, 180.2, "timed out"));
    model.groups[0].writer.pulse_at = at(180.0);
    model
}

/// s1 cut off for two seconds, s2's replay paused, s3 below s2, an add in progress.
pub fn busy() -> Lab {
    let mut model = live(3, "ANY 1 (s1, s2, s3)");
    model
        .shared
        .links
        .inject(vec![(end("p"), end("s1")), (end("s1"), end("p"))], LinkFaultKind::Cut);
    last_sample(&mut model, "p").senders = vec![
        SenderRow {
            reply_age_us: Some(2_300_000),
            ..sender("s1", "quorum", [0, 90_000, 90_000, 90_000])
        },
        sender("s2", "quorum", [0, 0, 0, 45_000]),
    ];
    let s1 = last_sample(&mut model, "s1");
    set_position(s1, WAL - 90_000);
    s1.replay_age_us = Some(2_300_000);
    set_silent_since(s1, 2_200_000);
    let s2 = last_sample(&mut model, "s2");
    (s2.replay_paused, s2.replayed) = (true, Some(Lsn(WAL - 45_000)));
    s2.senders = vec![sender("s3", "async", [0; 4])];
    node(&mut model, "s2").paused_by_user = true;
    node(&mut model, "s3").upstream = Some(name("s2"));
    let mut s4 = Node::new(name("s4"), Some(name("p")));
    s4.phase = Some("pg_basebackup 40%".into());
    s4.state = NodeState::Running;
    model.groups[0].nodes.push(s4);
    let command = Some("add s4".parse().unwrap());
    model
        .shared
        .ops
        .insert(OpId(9), op(command, CommandOrigin::User, 190.2));
    model
}

fn op(command: Option<replab_cluster::command::Command>, origin: CommandOrigin, since: f64) -> Op {
    Op {
        command,
        origin,
        since: at(since),
        ..Op::default()
    }
}

/// s1 slow in both directions and throttled in one, s2 cut in one, the clients' link slow; counted.
pub fn links() -> Lab {
    let mut model = live(2, "FIRST 1 (s1, s2)");
    let faults = [
        ("p s1", LinkFaultKind::Slow(LinkDelay::new(80_000, 10_000).unwrap())),
        ("p -> s1", LinkFaultKind::Throttle(1 << 20)),
        ("p -> s2", LinkFaultKind::Cut),
        ("client p", LinkFaultKind::Slow(LinkDelay::new(40_000, 0).unwrap())),
    ];

    for (which, link_fault) in faults {
        let pairs = which
            .parse::<LinkSelector>()
            .unwrap()
            .directed_pairs(model.groups[0].node_names());
        model.shared.links.inject(pairs, link_fault);
    }

    model.shared.traffic = vec![Traffic {
        from: end("s1"),
        to: end("p"),
        up: DirectionTraffic {
            bytes: 48_211,
            messages: Some(1_204),
        },
        down: DirectionTraffic {
            bytes: 13_048_211,
            messages: Some(48_311),
        },
        round_trips: 1_190,
        open: 1,
        waiting: 0,
        external: false,
    }];
    model
}

/// s1 is isolated, and a link to a former standby of it is refused.
pub fn isolated() -> Lab {
    let mut model = live(3, "ANY 1 (s1, s2, s3)");
    let all = LinkSelector::Of(end("s1")).directed_pairs(model.groups[0].node_names());
    model.shared.links.inject(all, LinkFaultKind::Cut);
    model.shared.links.inject(
        vec![(end("s2"), end("p")), (end("p"), end("s2"))],
        LinkFaultKind::Refuse,
    );
    last_sample(&mut model, "p").senders.retain(|s| s.name != "s2");
    last_sample(&mut model, "s2").receiver = None;
    model
}

/// Three standbys of an asynchronous primary are down. s1 is away for long: its slot is beyond the limit; s2's is lost;
/// s3 has just gone; and the disk is nearly full.
pub fn slots() -> Lab {
    let mut model = loaded();
    asynchronous(&mut model);
    let mut s3 = Node::new(name("s3"), Some(name("p")));
    s3.history = Some(0);
    s3.sample = Some(sample(Role::Standby, WAL));
    model.groups[0].nodes.push(s3);
    let slot = |name: &str, status: &str, kept: u64, safe: i64| SlotRow {
        name: name.into(),
        active: false,
        restart: Some(Lsn(WAL - (kept << 20))),
        wal_status: Some(status.into()),
        kept_bytes: Some((kept << 20).cast_signed()),
        safe_bytes: Some(safe << 20),
        invalidated: None,
        copy: None,
        confirmed: None,
        failover: false,
        pid: None,
        logical: false,
    };

    // The position of a lost slot is not reported.
    let lost = SlotRow {
        restart: None,
        kept_bytes: None,
        safe_bytes: None,
        invalidated: Some("wal_removed".into()),
        ..slot("s2", "lost", 0, 0)
    };

    for (name, since, code, kept) in [("s1", 90.0, 0, 70), ("s2", 40.0, 137, 86), ("s3", 120.0, 0, 20)] {
        goes_down(node(&mut model, name), since, code);
        set_position(last_sample(&mut model, name), WAL - (kept << 20));
    }

    let p = last_sample(&mut model, "p");
    p.senders.clear();
    p.slots = vec![slot("s1", "unreserved", 70, -6), lost, slot("s3", "reserved", 20, 44)];
    model.shared.disk_free = Some(700 << 20);
    model.shared.disk_floor = 1 << 30;
    model.shared.disk_low = true;
    model.groups[0].writer.pulse = WriterPulse {
        interval_us: 250_000,
        connected: 8,
        ..WriterPulse::default()
    };
    fill_ledger(&mut model, ACKED, 0, 0);
    history(&mut model, 42.4, false);
    let low = "only 700.0 MB is free on the nodes' data disk, below the floor of 1.0 GB: the writer is paused. Free disk space, \
               or remove slots and nodes that keep WAL; it resumes automatically";
    log(&mut model, 150.0, Actor::Lab, Tone::Bad, low, &[]);
    model
}

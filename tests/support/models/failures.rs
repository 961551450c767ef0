//! Failure scenarios: a frozen server, a dead one, or a second primary.

#![allow(clippy::wildcard_imports, reason = "what the models are made of")]

use replab_cluster::failover::lost_writes::CountedLoss;
use replab_cluster::failover::primary_change::{ChangeKind, PrimaryChange};
use replab_cluster::journal::EntryKind;
use replab_data::failover::transactions::TransactionCount;

use super::*;

/// The reference screen: s1 frozen under FIRST 1, eight commits wait, the countdown runs.
pub fn frozen() -> Lab {
    let mut model = loaded();
    let s1 = node(&mut model, "s1");
    (s1.state, s1.state_since) = (NodeState::Frozen, at(188.3));
    unreachable(s1, 188.8, "no answer within 500 ms");
    s1.sampled_at = Some(at(188.2));
    set_position(last_sample(&mut model, "s1"), WAL - 8_704);
    let p = last_sample(&mut model, "p");
    let silent = SenderRow {
        reply_age_us: Some(4_000_000),
        ..sender("s1", "sync", [0, 8_704, 8_704, 8_704])
    };
    p.senders = vec![silent, sender("s2", "potential", [0; 4])];
    commits_wait(&mut model);
    log(
        &mut model,
        188.3,
        Actor::User,
        Tone::Plain,
        "freeze s1: its connections stay open, but it is silent",
        &["docker: POST /containers/replab-1f2e3d4c-s1/pause"],
    );

    log(
        &mut model,
        188.8,
        Actor::Lab,
        Tone::Warn,
        "s1 has not answered for 0.5 s; PostgreSQL still calls it streaming",
        &[],
    );

    super::log_kind(
        &mut model,
        189.3,
        Actor::Lab,
        EntryKind::BlockedCommits(8),
        Tone::Warn,
        "8 commits wait for s1; the primary gives up on it after wal_sender_timeout (5 s)",
        &[],
    );
    model
}

/// A commit of each client has waited for four seconds.
fn commits_wait(model: &mut Lab) {
    last_sample(model, "p").waiting = (0..8)
        .map(|i| WaitingCommit {
            pid: 4_100 + i,
            age_us: 4_000_000 - i64::from(i) * 1_300,
            application: format!("replab writer {}", i + 1),
            query: "INSERT INTO replab.writes VALUES ($1, $2)".into(),
            xid: None,
        })
        .collect();

    model.groups[0].writer.pulse = WriterPulse {
        interval_us: 250_000,
        waiting: (1..=8)
            .map(|c| InFlight {
                client: c,
                seq: next(c),
                age_us: 4_000_000,
            })
            .collect(),
        connected: 8,
        ..WriterPulse::default()
    };
    history(model, 4.1, true);
}

/// The number of a client's first write that was never answered.
fn next(client: u32) -> u64 {
    ACKED / 8 + u64::from(u64::from(client) <= ACKED % 8) + 1
}

/// p was killed under load.
pub fn killed() -> Lab {
    after_a_kill(loaded(), WAL - 600, WAL - 9_000)
}

/// p is killed. The standbys know at once; each has flushed and replayed what it was sent.
fn after_a_kill(mut model: Lab, s1: u64, s2: u64) -> Lab {
    goes_down(node(&mut model, "p"), 190.0, 137);
    for (name, wal) in [("s1", s1), ("s2", s2)] {
        let sample = last_sample(&mut model, name);
        set_position(sample, wal);
        (sample.receiver, sample.replay_age_us) = (None, Some(2_400_000));
        let timeline = sample.timeline;
        // The previous sample had the same position: no more WAL is arriving.
        let node = node(&mut model, name);
        node.previous_position = node.sampled_at.map(|at| replab_cluster::SampledPosition {
            sampled_at: Stamp(at.0 - 250_000),
            timeline,
            wal: Lsn(wal),
        });
    }

    model.groups[0].writer.pulse = WriterPulse {
        interval_us: 250_000,
        last_error: Some("connection to p refused".into()),
        ..WriterPulse::default()
    };
    fill_ledger(&mut model, ACKED, 8, 0);
    history(&mut model, 2.4, false);
    log(
        &mut model,
        190.0,
        Actor::User,
        Tone::Plain,
        "kill p: SIGKILL, as a crash would",
        &["docker: POST /containers/replab-1f2e3d4c-p/kill"],
    );

    log_kind(
        &mut model,
        190.1,
        Actor::Lab,
        EntryKind::Exited(name("p")),
        Tone::Bad,
        "p is down; 8 writes have no answer: their outcome is unknown",
        &[],
    );
    model
}

/// p is dead, and which standby has the acknowledged writes is unknown while s2 is down. The lab's heartbeat is off.
pub fn waiting_election() -> Lab {
    let mut model = loaded();
    goes_down(node(&mut model, "s2"), 150.0, 0);
    last_sample(&mut model, "p").senders.retain(|row| row.name == "s1");
    log(
        &mut model,
        150.0,
        Actor::User,
        Tone::Plain,
        "stop s2: s2 was shut down cleanly",
        &[],
    );
    let mut model = after_a_kill(model, WAL - 600, WAL - (40 << 20));
    model.groups[0].heartbeat = false;
    model.groups[0].detector.auto = Some(AutoFailover::default());
    let id = OpId(8);
    let kind = HandoverKind::Failover(FailoverCause::Refused);
    let mut handover = Handover {
        op: id,
        kind,
        old: Some(name("p")),
        started_at: at(190.0),
        exact: true,
        ..Handover::default()
    };
    (handover.detected, handover.waits_for) = (Some(at(190.1)), vec!["s2".to_owned()]);
    model.groups[0].handovers.push(handover);
    model
        .shared
        .ops
        .insert(id, op(Some("failover".parse().unwrap()), CommandOrigin::Lab, 190.1));
    model
}

fn record_promotion_of_s1(model: &mut Lab, fork: u64, seconds: f64) {
    let group = &mut model.groups[0];
    group.timelines.push(timeline(2, Some(fork), "s1", seconds));
    group.primary_changes.push(PrimaryChange {
        at: at(seconds),
        kind: ChangeKind::Failover,
        old: Some(name("p")),
        new: name("s1"),
        old_history: Some(0),
        history: Some(1),
        fork: Some(Lsn(fork)),
        outage_us: None,
        counted: None,
        may_have_unflushed_commits: false,
        missing_before: None,
        is_beside_working_primary: false,
        acked_wal: group.ledger.acked_wal.clone(),
    });
}

/// s1 was promoted after p was killed, without a rule, and the clients write to it, slower.
fn s1_promoted() -> Lab {
    let mut model = loaded();
    asynchronous(&mut model);

    // p was ahead.
    let p = last_sample(&mut model, "p");
    (p.wal, p.flushed) = (Lsn(WAL + 1_400), Some(Lsn(WAL + 1_400)));
    let mut model = after_a_kill(model, WAL, WAL);
    let wal = WAL + 4_000;
    model.groups[0].primary = Some(name("s1"));
    record_promotion_of_s1(&mut model, WAL, 191.2);
    let all = Some(Lsn(wal));
    let row = SenderRow {
        sent: all,
        write: all,
        flush: all,
        replay: all,
        ..sender("s2", "async", [0; 4])
    };

    *last_sample(&mut model, "s1") = Sample {
        timeline: 2,
        senders: vec![row],
        ..sample(Role::Primary, wal)
    };

    *last_sample(&mut model, "s2") = Sample {
        timeline: 2,
        receiver: Some(receiver(2)),
        ..sample(Role::Standby, wal)
    };
    (node(&mut model, "s1").upstream, node(&mut model, "s2").upstream) = (None, Some(name("s1")));
    (node(&mut model, "s1").history, node(&mut model, "s2").history) = (Some(1), Some(1));
    model.groups[0].writer.plan = WriterPlan {
        target: Some(name("s1")),
        rate: Rate::PerSecond(20),
        ..model.groups[0].writer.plan
    };

    model.groups[0].writer.pulse = WriterPulse {
        interval_us: 250_000,
        commits: 5,
        p50_us: Some(800),
        p99_us: Some(1_000),
        connected: 8,
        ..WriterPulse::default()
    };
    fill_ledger(&mut model, ACKED + SINCE + 8, 8, 0);
    log(
        &mut model,
        190.6,
        Actor::User,
        Tone::Plain,
        "rate 20: eight clients write, 20 times a second together",
        &[],
    );
    let words = "promote s1: it is a primary on timeline 2, and runs without a synchronous rule now";
    log(
        &mut model,
        191.2,
        Actor::User,
        Tone::Warn,
        words,
        &["s1: SELECT pg_promote()"],
    );
    model
}

/// The same when it was verified: 7 acknowledged writes had not come to s1, and p can't be asked.
pub fn promoted() -> Lab {
    let mut model = s1_promoted();
    // The counts are private, so they are filled in as a recording would have them.
    let count = TransactionCount {
        client_writes: 13,
        ..TransactionCount::zero()
    };
    let counts = serde_json::json!({"pending": [], "reported": {}, "discarding": {}, "first_starts_us": {},
        "readings": [{
        "node": "p", "timeline": 0, "from": Lsn(WAL), "wal": {"count": count, "end": Lsn(WAL + 1_400)},
        "was_growing": false, "has_failed": false, "started_at": at(191.3), "took_ms": 20,
    }]});
    model.groups[0].wal_counts = serde_json::from_value(counts).unwrap();

    let tally = NodeTally {
        rows: ACKED - 7 + 2 + SINCE,
        present: ACKED - 7 + SINCE,
        missing: 7,
        ..NodeTally::default()
    };

    let unreadable = NodeTally {
        unreadable: Some("p is down".into()),
        ..NodeTally::default()
    };
    // The ledger keeps each timeline's writes to itself, so they are filled in as a recording would have them.
    let mut ledger = serde_json::to_value(&model.groups[0].ledger).unwrap();
    ledger["timeline_writes"]["by_timeline"]["1"] = serde_json::to_value(only_on_s1()).unwrap();
    model.groups[0].ledger = serde_json::from_value(ledger).unwrap();

    model.groups[0].primary_changes[0].counted = Some(CountedLoss {
        writes: not_on_s1(),
        ..CountedLoss::default()
    });
    model.groups[0].verification = Some(Verification {
        at: at(192.0),
        primary: Some(name("s1")),
        nodes: [
            (name("s1"), tally.clone()),
            (name("s2"), tally),
            (name("p"), unreadable),
        ]
        .into(),
        lost: 7,
        lost_ids: not_on_s1(),
        unread: vec![name("p")],
        unknown_present: 2,
        unknown_absent: 6,
        evaluated: true,
        ..Verification::default()
    });
    let words = "7 acknowledged writes are not on s1; p could not be read and may still hold them";
    log(&mut model, 192.0, Actor::Lab, Tone::Bad, words, &[]);
    model
}

/// The last acknowledged write of each client but one.
fn not_on_s1() -> WriteIds {
    (1..=7)
        .map(|client| (client, [(next(client) - 1, next(client) - 1)].into_iter().collect()))
        .collect()
}

/// The writes since the promotion.
fn only_on_s1() -> WriteIds {
    (1..=7)
        .map(|client| (client, [(next(client) + 1, next(client) + 2)].into_iter().collect()))
        .collect()
}

/// p runs again alongside s1, where the writer is: the 7 writes are there.
pub fn split_brain() -> Lab {
    let mut model = promoted();
    let p = node(&mut model, "p");
    (p.state, p.state_since, p.unreachable, p.sampled_at) = (NodeState::Running, at(191.5), None, Some(at(192.3)));

    // Its recovery has ended with a checkpoint.
    p.sample = Some(Sample {
        start_epoch_us: 191_500_000,
        ..sample(Role::Primary, WAL + 1_600)
    });
    let evaluated = model.groups[0].verification.as_mut().unwrap();
    evaluated.nodes.insert(
        name("p"),
        NodeTally {
            rows: ACKED + 2,
            present: ACKED,
            differing: 7 + SINCE,
            ..NodeTally::default()
        },
    );
    (evaluated.unread, evaluated.stranded, evaluated.stranded_ids) = (vec![], 7, not_on_s1());
    evaluated.held = [(name("p"), not_on_s1())].into();
    let side = |only, acked_only| SplitBrainSide { only, acked_only };
    evaluated.sides = [
        (name("s1"), side(only_on_s1(), SINCE)),
        (name("p"), side(not_on_s1(), 7)),
    ]
    .into();
    log(
        &mut model,
        191.5,
        Actor::User,
        Tone::Warn,
        "start p: p runs again, as a primary on timeline 1",
        &[],
    );
    model
}

/// Two standbys were promoted off one timeline; s1, which the clients left, is fenced.
pub fn duplicate_timeline_ids() -> Lab {
    let mut model = s1_promoted();
    model.groups[0].primary = Some(name("s2"));
    model.groups[0].writer.plan.target = Some(name("s2"));
    let off_the_first = Timeline {
        parent_index: Some(0),
        parent: Some(1),
        ..timeline(2, Some(WAL), "s2", 191.6)
    };
    model.groups[0].timelines.push(off_the_first);
    last_sample(&mut model, "s1").senders.clear();
    goes_down(node(&mut model, "s1"), 191.8, 137);
    *last_sample(&mut model, "s2") = Sample {
        timeline: 2,
        ..sample(Role::Primary, WAL + 4_000)
    };
    let s2 = node(&mut model, "s2");
    (s2.upstream, s2.history) = (None, Some(2));
    model
}

/// The clients stay on the old primary, whose rule no standby can satisfy across the cut; another one was promoted over
/// there.
pub fn left_on_the_old_primary() -> Lab {
    let mut model = loaded();
    let p = last_sample(&mut model, "p");
    "ANY 1 (s1, s2)".clone_into(&mut p.settings.synchronous_standby_names);
    let silent = |s| SenderRow {
        reply_age_us: Some(4_000_000),
        ..sender(s, "quorum", [0, 8_704, 8_704, 8_704])
    };
    p.senders = ["s1", "s2"].map(silent).to_vec();
    let pairs = "p | s1 s2"
        .parse::<LinkSelector>()
        .unwrap()
        .directed_pairs(model.groups[0].node_names());
    model.shared.links.inject(pairs, LinkFaultKind::Cut);
    commits_wait(&mut model);

    // Nothing has been written on timeline 2 but its beginning.
    let had = WAL - 8_704;
    *last_sample(&mut model, "s1") = Sample {
        timeline: 2,
        ..sample(Role::Primary, had + 400)
    };
    let s2 = last_sample(&mut model, "s2");
    set_position(s2, had);
    set_silent_since(s2, 4_000_000);
    let s1 = node(&mut model, "s1");
    (s1.upstream, s1.history) = (None, Some(1));
    record_promotion_of_s1(&mut model, had, 190.9);
    model.groups[0].primary = Some(name("s1"));
    model.groups[0].writer.plan.target = Some(name("p"));
    log(
        &mut model,
        36.0,
        Actor::User,
        Tone::Plain,
        "sync any 1 (s1, s2): a commit now waits until one of them has flushed it",
        &[],
    );

    log(
        &mut model,
        37.0,
        Actor::User,
        Tone::Plain,
        "target p: the writer stays on p",
        &[],
    );

    log(
        &mut model,
        188.3,
        Actor::User,
        Tone::Warn,
        "cut p | s1 s2: the links are cut, silently: neither side is notified",
        &[],
    );
    let words = "promote s1: it is a primary on timeline 2, and runs without a synchronous rule now";
    log(
        &mut model,
        190.9,
        Actor::User,
        Tone::Warn,
        words,
        &["s1: SELECT pg_promote()"],
    );
    model
}

/// The failure detector counts down to a primary that is frozen, or that its standbys have lost.
pub fn counting(cut_off: bool) -> Lab {
    let mut model = live(2, "");
    model.groups[0].detector.auto = Some(AutoFailover::default());
    let mut probe = |when: f64, node: &str, role, wal| {
        model.groups[0].detector.record_probe_is_newly_full(
            at(when),
            &name(node),
            &Probe::Answered {
                role,
                wal: Lsn(wal),
                streams: true,
            },
            Some(&name("p")),
        );
    };
    let standbys = ["s1", "s2"].map(|node| (node, Role::Standby));
    for (node, role) in [("p", Role::Primary)].into_iter().chain(standbys) {
        probe(190.9, node, role, WAL);
    }

    if cut_off {
        probe(192.4, "p", Role::Primary, WAL + 8_192);
        for (node, role) in standbys {
            probe(192.4, node, role, WAL);
        }

        let pairs = "p | s1 s2"
            .parse::<LinkSelector>()
            .unwrap()
            .directed_pairs(model.groups[0].node_names());
        model.shared.links.inject(pairs, LinkFaultKind::Cut);
        for sender in &mut last_sample(&mut model, "p").senders {
            sender.reply_age_us = Some(1_400_000);
        }
        for standby in ["s1", "s2"] {
            set_silent_since(last_sample(&mut model, standby), 1_400_000);
        }
    } else {
        let p = node(&mut model, "p");
        (p.state, p.state_since) = (NodeState::Frozen, at(190.9));
        unreachable(p, 191.1, "no answer");
        p.sampled_at = Some(at(190.9));
        for standby in ["s1", "s2"] {
            set_silent_since(last_sample(&mut model, standby), 1_400_000);
        }
    }
    model
}

/// p was killed without a rule in force, and s1 is behind s2.
pub fn laggard() -> Lab {
    let mut model = loaded();
    asynchronous(&mut model);
    after_a_kill(model, WAL - 600 - 8_704, WAL - 600)
}

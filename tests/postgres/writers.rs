//! The writers and their classifier against real servers: every row of the table in docs/reference/facts.md that can be made here,
//! and a ledger that agrees with what plain psql counts.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use replab_data::WriteId;
use replab_data::terms::CommitLevel;
use replab_data::work::node_rows::NodeReading;
use replab_data::work::write_ids::{Ack, count_ids};
use replab_pg::{Classifier, Insert, Privileges, QueryLimits, ServerMessage, Wire, WireError, WriteOutcome, sql};
use replab_workload::{ClientState, WriterConfig, WriterEvent, Writers};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::support::pgserver::{Lab, START, TestServer, is_visible, wait_for};

/// One write on a connection of its own, to be waited for.
async fn write(lab: &Lab, server: &TestServer, seq: u64) -> JoinHandle<WriteOutcome> {
    let login = server.login(&lab.passwords.writer, &[("synchronous_commit", "on")]);
    let mut wire = Wire::connect(&login).await.unwrap();
    wire.prepare_write(None).await.unwrap();
    tokio::spawn(async move {
        let mut classifier = Classifier::default();
        wire.send(Insert::new(1, "x").unwrap().message_for_seq(seq))
            .await
            .unwrap();
        match wire.read_outcome(&mut classifier).await {
            Ok(outcome) => outcome,
            Err(_) => classifier.outcome_after_disconnect(),
        }
    })
}

/// From now on every commit waits. They do so once the checkpointer has read the rule; it reads it before it makes a
/// checkpoint.
async fn set_unsatisfiable_rule(server: &TestServer) {
    server.control.set_sync_standby_names("FIRST 1 (nobody)").await.unwrap();
    server.control.checkpoint().await.unwrap();
}

/// One write that waits for a standby that isn't there.
async fn waiting_write(lab: &Lab, server: &TestServer, seq: u64) -> (JoinHandle<WriteOutcome>, i32) {
    set_unsatisfiable_rule(server).await;
    let write = write(lab, server, seq).await;
    let pid = wait_for("a waiting commit", async || {
        server
            .control
            .sample()
            .await
            .ok()?
            .waiting
            .first()
            .map(|waiting| waiting.pid)
    })
    .await;
    assert!(!is_visible(&server.control, 1, seq).await);
    (write, pid)
}

async fn is_there(server: &TestServer, seq: u64) -> bool {
    is_visible(&server.control, 1, seq).await
}

fn code(outcome: &WriteOutcome) -> Option<&str> {
    outcome.diagnostic.as_ref().map(|reported| reported.code.as_str())
}

#[lab_test]
async fn the_classifiers_table_on_a_real_server() {
    let Some(lab) = Lab::new() else { return };
    let mut p = lab.primary("p", &[]).await;
    let outcome = write(&lab, &p, 1).await.await.unwrap();
    assert_eq!((outcome.ack, outcome.diagnostic), (Ack::Acked, None));
    let outcome = write(&lab, &p, 1).await.await.unwrap();
    assert_eq!((outcome.ack, code(&outcome)), (Ack::Failed, Some("23505")));
    let (cancelled, _) = waiting_write(&lab, &p, 2).await;
    assert_eq!(
        p.control
            .query_value::<u64>(&sql::cancel_sync_waits(false))
            .await
            .unwrap(),
        1
    );
    let outcome = cancelled.await.unwrap();
    assert_eq!((outcome.ack, code(&outcome)), (Ack::AckedWithWarning, Some("01000")));
    assert!(is_there(&p, 2).await, "there, locally");
    let (terminated, _) = waiting_write(&lab, &p, 3).await;
    assert_eq!(
        p.control
            .query_value::<u64>(&sql::cancel_sync_waits(true))
            .await
            .unwrap(),
        1
    );
    let outcome = terminated.await.unwrap();
    assert_eq!((outcome.ack, code(&outcome)), (Ack::Unknown, Some("57P01")));
    assert!(is_there(&p, 3).await);
    let (released, _) = waiting_write(&lab, &p, 4).await;
    p.control.set_sync_standby_names("").await.unwrap();
    let outcome = released.await.unwrap();
    assert_eq!(
        (outcome.ack, outcome.diagnostic),
        (Ack::Acked, None),
        "no warning when the names are emptied"
    );
    let (stopped, _) = waiting_write(&lab, &p, 5).await;
    p.stop();
    assert_eq!(stopped.await.unwrap().ack, Ack::Unknown);
    let mut p = lab.launch("p");
    p.control.wait_until_ready(START).await.unwrap();
    assert!(is_there(&p, 5).await, "a fast stop leaves it there");
    let (killed, _) = waiting_write(&lab, &p, 6).await;
    p.kill();
    assert_eq!(killed.await.unwrap().ack, Ack::Unknown);
}

#[lab_test(ci)]
async fn a_killed_neighbour_and_a_lost_socket_leave_it_unknown() {
    let Some(lab) = Lab::new() else { return };
    let p = lab.primary("p", &[]).await;
    let (lost, pid) = waiting_write(&lab, &p, 1).await;
    lost.abort();
    assert!(lost.await.unwrap_err().is_cancelled());
    let still = p.control.sample().await.unwrap().waiting;
    assert!(
        still.iter().any(|waiting| waiting.pid == pid),
        "the backend keeps waiting"
    );
    p.control.set_sync_standby_names("").await.unwrap();
    wait_for("the row", async || is_there(&p, 1).await.then_some(())).await;
    let (crashed, pid) = waiting_write(&lab, &p, 2).await;
    let victim = p.psql("select pid from pg_stat_activity where backend_type = 'client backend' limit 1");
    assert_ne!(victim, pid.to_string());
    let victim = rustix::process::Pid::from_raw(victim.parse().unwrap()).unwrap();

    // The control connection's backend, or psql's own: any other one.
    let _ = rustix::process::kill_process(victim, rustix::process::Signal::KILL);
    let outcome = crashed.await.unwrap();
    assert_eq!(outcome.ack, Ack::Unknown, "{outcome:?}");
    assert!(matches!(code(&outcome), Some("57P02") | None), "{outcome:?}");
    p.control.wait_until_ready(START).await.unwrap();
    assert!(
        is_there(&p, 2).await,
        "committed, though the warning speaks of rolling back"
    );
}

/// In the extended protocol `CommandComplete` comes before the commit is done, so it acknowledges nothing.
#[lab_test]
async fn command_complete_reaches_a_terminated_waiter() {
    let Some(lab) = Lab::new() else { return };
    let p = lab.primary("p", &[]).await;
    set_unsatisfiable_rule(&p).await;
    let mut wire = Wire::connect(&p.login(&lab.passwords.writer, &[])).await.unwrap();
    wire.prepare_write(None).await.unwrap();
    wire.send(Insert::new(1, "x").unwrap().message_for_seq(1))
        .await
        .unwrap();
    wait_for("a waiting commit", async || {
        p.control.sample().await.ok()?.waiting.pop()
    })
    .await;
    p.control.execute(&sql::cancel_sync_waits(true)).await.unwrap();
    let mut tags = String::new();
    while let Ok(frame) = wire.next_frame().await {
        tags.push(char::from(frame.tag));
    }

    assert!(
        tags.starts_with("2DCN"),
        "BindComplete, DataRow, CommandComplete, WARNING: {tags}"
    );
    assert!(!tags.contains('Z'));
}

/// Totals of the writer's events.
#[derive(Debug, Default)]
struct WriterTotals {
    tried: BTreeSet<(u32, u64)>,
    completed: BTreeMap<(u32, u64), Ack>,
    waiting: Vec<(WriteId, u64)>,
    states: BTreeMap<u32, ClientState>,
    reported: Vec<String>,
    latencies: u64,
}

impl WriterTotals {
    fn take(&mut self, event: WriterEvent) {
        match event {
            WriterEvent::PendingWrites { tried, completed } => {
                for range in tried {
                    for seq in range.first..=range.last {
                        assert!(self.tried.insert((range.client, seq)), "tried twice");
                    }
                }
                for (range, ack) in completed {
                    for seq in range.first..=range.last {
                        assert!(
                            self.tried.contains(&(range.client, seq)),
                            "completed before it was tried"
                        );
                        assert_eq!(self.completed.insert((range.client, seq), ack), None, "completed twice");
                    }
                }
            }
            WriterEvent::InFlight(waiting) => self.waiting = waiting,
            WriterEvent::FirstAck(_) | WriterEvent::Burst(_) | WriterEvent::Marked(_) | WriterEvent::CommitLevel(_) => {
            }
            WriterEvent::Clients(states) => self.states.extend(states),
            WriterEvent::ServerMessage(reported) => self.reported.push(reported),
            WriterEvent::Latency(latency) => self.latencies += latency.count,
        }
    }

    fn count(&self, ack: Ack) -> usize {
        self.completed.values().filter(|a| **a == ack).count()
    }
}

struct WriterHarness {
    writers: Writers,
    events: mpsc::Receiver<WriterEvent>,
    seen: WriterTotals,
}

impl WriterHarness {
    fn open(lab: &Lab) -> Self {
        Self::from(lab, 1)
    }

    /// Client numbers of a server that has been written to must be new ones.
    fn from(lab: &Lab, first_client: u32) -> Self {
        let (tx, events) = mpsc::channel(16);
        let writers = Writers::spawn(lab.passwords.writer.clone(), first_client, tx).unwrap();
        Self {
            writers,
            events,
            seen: WriterTotals::default(),
        }
    }

    async fn until(&mut self, what: &str, mut done: impl FnMut(&WriterTotals) -> bool) {
        let end = tokio::time::Instant::now() + START;
        while !done(&self.seen) {
            match tokio::time::timeout_at(end, self.events.recv()).await {
                Ok(Some(event)) => self.seen.take(event),
                other => panic!("waited in vain for {what}: {other:?}, {:?}", self.seen.states),
            }
        }
    }

    async fn close(mut self) -> WriterTotals {
        let mut events = self.events;
        let mut seen = std::mem::take(&mut self.seen);
        let taking = tokio::spawn(async move {
            while let Some(event) = events.recv().await {
                seen.take(event);
            }
            seen
        });
        self.writers.stop().await;
        let seen = taking.await.unwrap();
        assert_eq!(
            seen.tried.len(),
            seen.completed.len(),
            "after the end nothing is in flight"
        );
        seen
    }
}

fn plan(server: &TestServer, clients: u32) -> WriterConfig {
    WriterConfig {
        target: Some(server.address),
        clients,
        ..WriterConfig::default()
    }
}

async fn agrees(server: &TestServer, seen: &WriterTotals) {
    assert_eq!(
        server.psql("select count(*) from replab.writes"),
        seen.count(Ack::Acked).to_string()
    );
    let NodeReading::Rows { present, .. } = server.control.read_visible_writes().await.unwrap() else {
        panic!()
    };
    assert_eq!(count_ids(&present), seen.count(Ack::Acked) as u64);
}

#[lab_test]
async fn ledger_agrees_with_psql() {
    let Some(lab) = Lab::new() else { return };
    let p = lab.primary("p", &[]).await;
    let mut desk = WriterHarness::open(&lab);
    desk.writers.set_plan(WriterConfig {
        level: Some(CommitLevel::Off),
        ..plan(&p, 8)
    });
    desk.until("5000 writes", |seen| seen.completed.len() > 5_000).await;
    desk.writers.set_plan(WriterConfig {
        payload_bytes: 5_000,
        level: Some(CommitLevel::Local),
        ..plan(&p, 3)
    });

    desk.until("5 clients gone", |seen| {
        seen.states.values().filter(|s| **s == ClientState::Gone).count() == 5
    })
    .await;

    // Wait until all have switched, or one that is still switching at the pause writes once more.
    let changed = desk.seen.completed.len();
    desk.until("writes at the new level", |seen| seen.completed.len() > changed + 100)
        .await;
    desk.writers.set_plan(WriterConfig {
        paused: true,
        ..plan(&p, 3)
    });
    desk.until("quiet", |seen| seen.tried.len() == seen.completed.len())
        .await;
    let before = desk.seen.tried.len();
    desk.writers.request_write_burst(1);
    desk.writers.request_write_burst(10);
    desk.until("11 more", |seen| seen.completed.len() >= before + 11).await;
    desk.writers.set_plan(WriterConfig {
        paused: true,
        ..plan(&p, 12)
    });
    desk.until("clients of new numbers", |seen| {
        seen.states.get(&17) == Some(&ClientState::Connected)
    })
    .await;

    // They come with the next pulse.
    desk.until("their latencies", |seen| seen.latencies > 5_000).await;
    let seen = desk.close().await;
    assert_eq!(seen.completed.len(), before + 11);
    assert_eq!(seen.count(Ack::Acked), seen.tried.len());
    assert_ne!(
        p.psql("select count(*) from replab.writes where length(payload) = 5000"),
        "0"
    );
    agrees(&p, &seen).await;
}

#[lab_test]
async fn killed_server_leaves_unknowns_and_counting_continues() {
    let Some(lab) = Lab::new() else { return };
    let mut p = lab.primary("p", &[]).await;
    let mut desk = WriterHarness::open(&lab);
    desk.writers.set_plan(plan(&p, 4));
    desk.until("writes", |seen| seen.completed.len() > 200).await;
    p.kill();
    desk.until("refusals", |seen| {
        seen.states.values().any(|s| matches!(s, ClientState::Refused(_)))
    })
    .await;
    let at = desk.seen.completed.len();
    let port = p.address.port();
    drop(p);
    wait_for("the end of the old server's children", async || {
        std::net::TcpListener::bind(("127.0.0.1", port)).ok().map(drop)
    })
    .await;
    let p = lab.launch_at("p", port);
    p.control.wait_until_ready(START).await.unwrap();
    desk.until("writes after the restart", |seen| seen.completed.len() > at + 200)
        .await;
    let seen = desk.close().await;
    let unknown: Vec<_> = seen
        .completed
        .iter()
        .filter(|(_, ack)| **ack == Ack::Unknown)
        .map(|(id, _)| *id)
        .collect();
    assert!((1..=8).contains(&unknown.len()), "{unknown:?}");
    assert_eq!(seen.count(Ack::Acked) + unknown.len(), seen.tried.len());
    let present: usize = p.psql("select count(*) from replab.writes").parse().unwrap();
    let acked = seen.count(Ack::Acked);
    assert!(
        (acked..=acked + unknown.len()).contains(&present),
        "{acked} acked, {present} present"
    );

    for client in 1..=4 {
        let numbers: Vec<_> = seen
            .tried
            .iter()
            .filter(|(c, _)| *c == client)
            .map(|(_, seq)| *seq)
            .collect();
        assert!(
            numbers.iter().copied().eq(1..=numbers.len() as u64),
            "no number twice, none left out"
        );
    }
}

#[lab_test]
async fn blocked_write_is_reported_and_retargeting_makes_it_unknown() {
    let Some(lab) = Lab::new() else { return };
    let p = lab.primary("p", &[]).await;
    let s1 = lab.standby("s1", p.address.port()).await;
    set_unsatisfiable_rule(&p).await;
    let mut desk = WriterHarness::open(&lab);
    desk.writers.set_plan(plan(&p, 3));
    desk.until("waiting writes", |seen| {
        seen.waiting.len() == 3 && seen.waiting[0].1 > 200
    })
    .await;
    assert_eq!(desk.seen.completed.len(), 0, "no class by time");
    desk.writers.set_plan(WriterConfig {
        rate: Some(50.0),
        ..plan(&s1, 2)
    });
    desk.until("unknowns", |seen| seen.count(Ack::Unknown) == 3).await;
    desk.until("refused writes", |seen| {
        seen.count(Ack::Failed) >= 6 && seen.waiting.is_empty()
    })
    .await;
    assert!(
        desk.seen.reported.iter().any(|reported| reported.contains("25006")),
        "{:?}",
        desk.seen.reported
    );

    desk.writers.set_plan(WriterConfig {
        target: None,
        ..plan(&s1, 2)
    });
    let seen = desk.close().await;
    assert_eq!(seen.count(Ack::Unknown), 3);
    assert_eq!(seen.count(Ack::Acked), 0);
}

#[lab_test(short)]
async fn rates_are_kept_and_stopping_ends_a_blocked_client() {
    let Some(lab) = Lab::new() else { return };
    let p = lab.primary("p", &[]).await;
    for (rate, clients, first) in [(10.0, 4, 1), (500.0, 4, 11)] {
        let mut desk = WriterHarness::from(&lab, first);
        let began = Instant::now();
        desk.writers.set_plan(WriterConfig {
            rate: Some(rate),
            level: Some(CommitLevel::Off),
            ..plan(&p, clients)
        });
        desk.until("two seconds of writes", |seen| seen.tried.len() as f64 >= 2.0 * rate)
            .await;

        // A busy machine only lowers the rate. The bench `reactions` checks that it is reached.
        let allowed = 1.15 * rate * began.elapsed().as_secs_f64() + f64::from(clients);
        let tried = desk.seen.tried.len() as f64;
        assert!(tried <= allowed, "{tried} writes at {rate} a second");
        desk.close().await;
    }

    set_unsatisfiable_rule(&p).await;
    let mut desk = WriterHarness::from(&lab, 21);
    desk.writers.set_plan(plan(&p, 2));
    desk.until("waiting writes", |seen| seen.waiting.len() == 2).await;
    assert_eq!(desk.close().await.count(Ack::Unknown), 2);
}

#[lab_test]
async fn nothing_is_lost_while_events_are_not_consumed() {
    let Some(lab) = Lab::new() else { return };
    let p = lab.primary("p", &[]).await;
    let (tx, events) = mpsc::channel(1);
    let writers = Writers::spawn(lab.passwords.writer.clone(), 1, tx).unwrap();
    writers.set_plan(WriterConfig {
        level: Some(CommitLevel::Off),
        ..plan(&p, 2)
    });
    let rows = || p.psql("select count(*) from replab.writes").parse::<u64>().unwrap();
    wait_for("rows", async || (rows() > 100).then_some(())).await;

    // Ranges stay few, so the clients continue; what matters is that nothing is lost when the lab wakes up.
    let mut desk = WriterHarness {
        writers,
        events,
        seen: WriterTotals::default(),
    };
    desk.until("completed writes", |seen| seen.completed.len() > 100).await;
    desk.writers.set_plan(WriterConfig {
        paused: true,
        ..plan(&p, 2)
    });
    desk.until("quiet", |seen| seen.tried.len() == seen.completed.len())
        .await;
    agrees(&p, &desk.close().await).await;
}

#[lab_test]
async fn the_prompt_brings_rows_tags_notices_and_errors() {
    let Some(lab) = Lab::new() else { return };
    let p = lab.primary("p", &[]).await;
    let text = "select generate_series(1, 500) as n; do $$ begin raise notice 'hello'; end $$; select 1/0; select 2";
    let answer = p
        .control
        .run_sql_text(
            Privileges::Owner,
            text,
            QueryLimits {
                rows: 3,
                ..QueryLimits::default()
            },
        )
        .await
        .unwrap();
    let ServerMessage::Rows { columns, rows, more } = &answer.messages[0] else {
        panic!("{answer:?}")
    };

    assert_eq!(
        (columns.as_slice(), rows.len(), *more),
        (["n".to_owned()].as_slice(), 3, 497)
    );
    assert_eq!(answer.messages[1], ServerMessage::Tag("SELECT 500".to_owned()));
    assert!(matches!(&answer.messages[2], ServerMessage::Notice(notice) if notice.message == "hello"));
    assert!(matches!(answer.messages.last(), Some(ServerMessage::Error(error)) if error.code == "22012"));
    let copy = p
        .control
        .run_sql_text(
            Privileges::Owner,
            "copy replab.marker from stdin; select 1",
            QueryLimits::default(),
        )
        .await
        .unwrap();

    assert!(
        matches!(copy.messages.last(), Some(ServerMessage::Error(error)) if error.code == "57014"),
        "{copy:?}"
    );
    set_unsatisfiable_rule(&p).await;
    let limits = QueryLimits {
        time: Duration::from_millis(700),
        ..QueryLimits::default()
    };
    let blocked = p
        .control
        .run_sql_text(Privileges::Owner, "insert into replab.marker values ('x')", limits)
        .await
        .unwrap();
    assert!(blocked.unfinished, "{blocked:?}");
}

#[lab_test]
async fn refused_writer_gets_a_readable_error() {
    let Some(lab) = Lab::new() else { return };
    let p = lab.primary("p", &[]).await;
    let wrong = replab_pg::Secret::new("wrong");
    let error = Wire::connect(&p.login(&wrong, &[])).await.unwrap_err();
    assert!(
        matches!(&error, WireError::Server(reported) if reported.code == "28P01"),
        "{error}"
    );
}

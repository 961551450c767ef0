//! One fault in one mode, from a fresh lab to the verdict, with the assertions for each.

use std::cell::RefCell;
use std::collections::HashSet;
use std::time::Duration;

use replab_cluster::command::CommandOrigin;
use replab_cluster::journal::{EntryKind, JournalEntry};
use replab_cluster::replication::status::LinkStatus;
use replab_cluster::symptom;
use replab_data::Stamp;
use replab_data::nodes::sample::Role;
use replab_data::nodes::topology::Topology;
use replab_data::terms::SyncState;
use replab_data::work::write_ids::{WriteIds, ids_union};
use replab_data::work::writer::{Rate, WriterPlan};
use replab_lab::LabModel;
use replab_lesson::condition::Condition;

use super::faults::{Entry, HEAL, Indication, Injection, MatrixFault, Mode, Symptom};
use crate::runner::Tier;
use crate::support::engine_proxy::EngineProxy;
use crate::support::env::Backend;
use crate::support::harness::Harness;

const CLIENTS: u32 = 4;
/// Where commits continue, more than this many are acknowledged before recovery begins.
const WRITES_DURING_FAULT: u64 = 100;
/// Sender and receiver timeouts of the lab: what a silent standby costs under FIRST.
const TIMEOUT: &str = "3s";
/// Clients are observed for at least this long after the lab shows the fault.
const WINDOW: Duration = Duration::from_millis(1_500);
/// Commits that are expected to block are observed for this much longer, which outlasts [`TIMEOUT`].
const BLOCKED_WINDOW: Duration = Duration::from_secs(3);
/// A commit that the server lists in the wait event `SyncRep` at this age has stalled.
const STALL_US: i64 = 1_500_000;

/// The result of one fault in one mode.
#[derive(Debug)]
struct Cell {
    fault: &'static str,
    symptom: Symptom,
    /// The journal from the fault until the recovery.
    messages: Vec<JournalEntry>,
}

/// Whether the matrix has this cell on this backend. As processes a lab may have PostgreSQL 15, which several primaries
/// can't use.
pub fn exists(backend: Backend, fault: &MatrixFault, mode: &Mode) -> bool {
    backend != Backend::Process || !(mode.has_masters() || matches!(fault.injection, Injection::Engine))
}

/// The extended suite plays each cell once, as processes if it can. Containers have their own code for signals and
/// addresses, so three cells are also played there.
pub fn tier(backend: Backend, fault: &MatrixFault, mode: &Mode) -> Tier {
    match (backend, fault.key, mode.name) {
        (Backend::Process, "kill-primary", "ANY")
        | (Backend::Process, "kill-standby" | "pause-replay", "FIRST")
        | (Backend::Docker(_), "cut-group", "FIRST")
        | (Backend::Docker(_), "freeze-primary", "async")
        | (Backend::Docker(_), "kill-backend", "ANY") => Tier::Short,
        (Backend::Docker(_), ..) if exists(Backend::Process, fault, mode) => Tier::Nightly,
        _ => Tier::Extended,
    }
}

pub fn backend_name(backend: Backend) -> String {
    match backend {
        Backend::Process => "processes".to_owned(),
        Backend::Docker(major) => format!("docker-{major}"),
        Backend::Patroni(setup) => setup
            .major
            .map_or("patroni".to_owned(), |major| format!("patroni-{major}")),
    }
}

/// Plays one cell on a lab of its own. The backend must be available.
pub async fn play(backend: Backend, row: &'static MatrixFault, mode: &'static Mode) {
    let topology = || {
        let mut topology = if mode.has_masters() {
            Topology::with_primaries(3, 0)
        } else {
            Topology::primary_with_standbys(2)
        };
        for setting in ["wal_sender_timeout", "wal_receiver_timeout"] {
            topology.settings.insert(setting.to_owned(), TIMEOUT.to_owned());
        }
        if matches!(row.injection, Injection::Slot) {
            let limits = [("wal_keep_size", "0"), ("max_slot_wal_keep_size", "16MB")];
            topology
                .settings
                .extend(limits.map(|(name, value)| (name.to_owned(), value.to_owned())));
        }
        topology
    };
    let writer = || WriterPlan {
        clients: CLIENTS,
        rate: Rate::PerSecond(200),
        ..WriterPlan::default()
    };
    let mut on = CellRun {
        row,
        mode,
        proxy: None,
        client: RefCell::default(),
        sessions: None,
    };
    let harness = match (backend, &row.injection) {
        (Backend::Patroni(_), _) => unreachable!("the matrix has no such backend"),
        (Backend::Process, _) => Harness::of_processes(topology(), writer()).await.unwrap(),
        (Backend::Docker(major), Injection::Engine) => {
            let (harness, proxy) = Harness::in_docker_via_proxy(major, topology(), writer()).await.unwrap();
            on.proxy = Some(proxy);
            harness
        }
        (Backend::Docker(major), _) => Harness::in_docker(major, topology(), writer()).await.unwrap(),
    };
    on.run(harness).await;
}

/// A cell as it is played.
struct CellRun {
    row: &'static MatrixFault,
    mode: &'static Mode,
    proxy: Option<EngineProxy>,
    client: RefCell<ClientObserver>,
    /// The clients' sessions before a backend was killed.
    sessions: Option<String>,
}

const SESSIONS: &str =
    "SELECT string_agg(pid::text, ' ' ORDER BY pid) FROM pg_stat_activity WHERE application_name LIKE 'replab writer%'";

impl CellRun {
    async fn run(&mut self, mut harness: Harness) {
        let mode = self.mode;
        self.apply_mode(&mut harness, mode).await;
        let began = harness.model().shared.now;
        self.inject(&mut harness).await;
        let symptom = self.watch(&mut harness).await;

        let is_reported = |m: LabModel| {
            let entries = entries_since(m, began);
            self.row
                .reports
                .iter()
                .all(|wanted| entries.iter().any(|entry| wanted.matches(entry)))
        };
        harness.until_true("the reports of the fault", is_reported).await;
        let messages = entries_since(harness.model(), began);
        self.recover(&mut harness).await;
        if mode.has_masters() {
            self.verify_copies(&mut harness).await;
        } else {
            self.verify(&mut harness, mode).await;
        }
        let cell = Cell {
            fault: self.row.key,
            symptom,
            messages,
        };
        println!("{cell:?}");
        assert_eq!(
            symptom,
            self.row.symptom(mode),
            "{}, {}: {cell:#?}",
            self.row.key,
            mode.name
        );
        self.assert_messages(&cell, mode);
        let is_logged = |group: LabModel| group.fault_log.iter().any(|span| span.from >= began);
        assert!(
            harness.session.lab.iter().any(is_logged),
            "no fault for the report\n{}",
            harness.journal()
        );
        harness.close().await;
    }

    /// Asserts that the required messages appeared, and that waiting commits are reported only where possible.
    fn assert_messages(&self, cell: &Cell, mode: &Mode) {
        let commands = match self.row.injection {
            Injection::Commands(commands) => commands,
            Injection::Backend | Injection::Slot | Injection::Engine => &[],
        };
        for wanted in commands.iter().map(|command| Entry::ResultOf(command)) {
            assert!(
                cell.messages.iter().any(|entry| wanted.matches(entry)),
                "{}, {}: {wanted:?} isn't reported: {:#?}",
                cell.fault,
                mode.name,
                cell.messages
            );
        }
        let cannot_apply =
            |entry: &JournalEntry| matches!(entry.kind, EntryKind::Finding(_, symptom::Symptom::CannotApply));
        assert!(
            !cell.messages.iter().any(cannot_apply),
            "no primary wrote what another can't have: {:#?}",
            cell.messages
        );
        let waits = cell
            .messages
            .iter()
            .any(|entry| matches!(entry.kind, EntryKind::BlockedCommits(1..)));
        assert!(
            mode.guarantees || !waits,
            "{}, {}: {:#?}",
            cell.fault,
            mode.name,
            cell.messages
        );
        // Of a primary that is frozen or away itself nothing can be known.
        let known = self.row.recovery == HEAL || self.row.loses;
        let must = known && mode.guarantees && matches!(cell.symptom, Symptom::Waits | Symptom::Pauses);
        assert!(waits || !must, "{}, {}: {:#?}", cell.fault, mode.name, cell.messages);
    }

    /// Applies the mode and waits until the lab is healthy.
    async fn apply_mode(&self, harness: &mut Harness, mode: &Mode) {
        for command in mode.commands {
            harness.command(command).await;
        }
        // The heartbeat must have come for a while before silence means anything.
        harness
            .until_true("the heartbeat to warm up", |m| {
                m.shared.now.ms_since(m.heartbeat_since) > 1_600
            })
            .await;
        self.until_healthy(harness, mode.guarantees || mode.name == "local")
            .await;
    }

    /// The node that the observed clients write to, and the node that receives those writes.
    fn nodes(&self) -> [&'static str; 2] {
        if self.mode.has_masters() {
            ["a", "b"]
        } else {
            ["p", "s1"]
        }
    }

    async fn until_healthy(&self, harness: &mut Harness, counts: bool) {
        if self.mode.has_masters() {
            let all_streaming = |m: LabModel| {
                m.shared.subscription_status.len() == 6
                    && m.shared.subscription_status.iter().all(|flow| flow.state.is_healthy())
            };
            harness
                .until_true("all primaries to get each other's writes", all_streaming)
                .await;
        } else {
            all_stream(harness, counts).await;
        }
        let before = harness.model().ledger.counts().acked;
        harness
            .until_true("acknowledged writes", |m| m.ledger.counts().acked > before + 60)
            .await;
    }

    /// Injects the fault, and waits until the lab shows it.
    async fn inject(&mut self, harness: &mut Harness) {
        if matches!(self.row.injection, Injection::Slot) {
            self.fill_up(harness).await;
        }
        if matches!(self.row.injection, Injection::Backend) {
            self.sessions = Some(harness.psql(self.nodes()[0], SESSIONS).await);
        }
        self.client = RefCell::new(ClientObserver::new(harness.model()));
        match &self.row.injection {
            Injection::Commands(commands) => {
                for command in *commands {
                    _ = harness.session.submit(command.parse().unwrap(), CommandOrigin::User);
                }
            }
            Injection::Backend => {
                let sessions = self.sessions.as_deref().unwrap_or_default();
                harness
                    .kill_process_of(self.nodes()[0], sessions.split(' ').next().unwrap().parse().unwrap())
                    .await;
            }
            Injection::Slot => {
                let on_sample = |m: LabModel| self.client.borrow_mut().observe(m);
                drop(
                    harness
                        .psql_while(self.nodes()[0], "CHECKPOINT", on_sample)
                        .await
                        .unwrap(),
                );
            }
            Injection::Engine => self.proxy.as_mut().expect("the engine proxy").cut(),
        }
        let condition: Option<Condition> = match self.row.shown {
            Indication::Holds(text) => Some(text.parse().unwrap()),
            _ => None,
        };
        let is_shown = |m: LabModel| match (&self.row.shown, &condition) {
            (Indication::Logged(wanted), _) => m.shared.journal.entries().any(|entry| wanted.matches(entry)),
            (Indication::Engine, _) => m.shared.engine_down.is_some(),
            (Indication::Holds(_), condition) => condition.as_ref().is_some_and(|c| c.holds_with_value(m.state()).0),
        };
        let on_sample = |m: LabModel| {
            self.client.borrow_mut().observe(m);
            is_shown(m)
        };
        harness.until_true("the fault to be shown", on_sample).await;
        harness
            .until_true("the action to end", |m| m.shared.ops.is_empty())
            .await;
    }

    /// Observes the clients for a while.
    async fn watch(&self, harness: &mut Harness) -> Symptom {
        let on_sample = |m: LabModel| self.client.borrow_mut().observe(m);
        harness.during(tokio::time::sleep(WINDOW), on_sample).await;

        // A busy machine delays acknowledgements, so the test waits for those that it expects.
        let acked_before = harness.model().ledger.counts().acked;
        if matches!(self.row.symptom(self.mode), Symptom::Waits | Symptom::Ends) {
            harness.during(tokio::time::sleep(BLOCKED_WINDOW), on_sample).await;
        } else {
            let is_served = |m: LabModel| {
                on_sample(m);
                m.ledger.counts().acked > acked_before + WRITES_DURING_FAULT
            };
            harness.until_true("writes during the fault", is_served).await;
        }

        let is_served = harness.model().ledger.counts().acked > acked_before;
        let mut symptom = self.client.borrow().symptom(is_served);
        if let Some(before) = &self.sessions
            && matches!(symptom, Symptom::Continues | Symptom::Pauses)
            && harness.psql(self.nodes()[0], SESSIONS).await != *before
        {
            // So short that the writer's reports didn't catch it.
            symptom = Symptom::Reconnects;
        }
        symptom
    }

    async fn recover(&mut self, harness: &mut Harness) {
        if let Some(proxy) = &mut self.proxy {
            proxy.open(true);
            harness
                .until_true("the engine", |m| m.shared.engine_down.is_none())
                .await;
        }
        for command in self.row.recovery {
            harness.command(command).await;
        }
        self.until_healthy(harness, false).await;
        assert_eq!(harness.model().faults(), [], "no fault remains");
    }

    /// Verifies the rows: the verdict is sound, and the lab's count matches the independent reader's.
    async fn verify(&self, harness: &mut Harness, mode: &Mode) {
        harness.quiesce_writer().await;
        harness.command("verify").await;
        let evaluated = harness.model().verification.clone().unwrap();
        assert_eq!(
            evaluated.verdict.word(),
            "sound",
            "{:?}\n{}",
            evaluated.verdict,
            harness.journal()
        );
        let acked = flat(&ids_union(
            &harness.model().ledger.acked,
            &harness.model().ledger.warned,
        ));
        let primary = harness.model().primary.clone().unwrap();
        let text = harness
            .psql(primary.as_str(), "SELECT client, seq FROM replab.writes")
            .await;
        let there: HashSet<(u32, u64)> = text.lines().map(id).collect();
        let missing = acked.iter().filter(|id| !there.contains(*id)).count() as u64;
        assert_eq!(evaluated.lost, missing, "the lab and the reader differ");
        assert!(
            !mode.guarantees || evaluated.lost == 0,
            "{} lost under {}",
            evaluated.lost,
            mode.name
        );

        let counts = harness.model().ledger.counts();
        if self.row.loses && mode.guarantees {
            assert!(counts.unknown >= CLIENTS.into(), "each client was waiting: {counts:?}");
        } else if self.row.loses {
            assert!(
                missing > WRITES_DURING_FAULT && missing < counts.acked,
                "{missing} lost of {counts:?}"
            );
        } else if !self.row.recovery.contains(&"failover") {
            assert_eq!(missing, 0);
        }
    }

    /// Each primary has the writes acknowledged to a's clients, by the lab's count and by `psql`. Only a lost slot
    /// loses writes.
    async fn verify_copies(&self, harness: &mut Harness) {
        for name in ["a", "b", "c"] {
            harness.command(&format!("pause by {name}")).await;
        }
        harness
            .until_true("no write in progress", |m| m.ledger.counts().pending == 0)
            .await;
        for other in ["b", "c"] {
            harness.command(&format!("diff a {other} replab.items")).await;
            let copies = &harness.model().shared.copies.as_ref().expect("a comparison").1;
            assert_eq!(
                copies.convergence_label(),
                "converged",
                "a and {other}\n{}",
                harness.journal()
            );
        }
        harness.command("verify").await;
        for number in 0..3 {
            let evaluated = harness.session.lab.group_at(number).verification.clone().unwrap();
            assert_eq!(
                evaluated.verdict.word(),
                "sound",
                "{:?}\n{}",
                evaluated.verdict,
                harness.journal()
            );
        }
        let acked = flat(&ids_union(
            &harness.model().ledger.acked,
            &harness.model().ledger.warned,
        ));
        let mut most = 0;
        for other in ["b", "c"] {
            let text = harness.psql(other, "SELECT client, seq FROM replab.writes").await;
            let there: HashSet<(u32, u64)> = text.lines().map(id).collect();
            let missing = acked.iter().filter(|id| !there.contains(*id)).count() as u64;
            let flow = harness
                .model()
                .shared
                .subscription_status
                .iter()
                .find(|flow| flow.name() == format!("a_to_{other}"))
                .unwrap();
            assert_eq!(
                flow.missing.unwrap().1,
                missing,
                "the lab and the reader differ about {other}"
            );
            most = most.max(missing);
        }
        assert_eq!(most > 0, self.row.loses, "{most} are missing\n{}", harness.journal());
    }

    /// WAL beyond the limit is written while a slot has no reader: at the next checkpoint it is lost.
    async fn fill_up(&self, harness: &mut Harness) {
        let [primary, reader] = self.nodes();
        harness.command(&format!("stop {reader}")).await;
        let wal =
            "SELECT count(pg_logical_emit_message(false, 'replab', repeat('x', 1000000))) FROM generate_series(1, 24)";
        harness.psql(primary, wal).await;

        // The other slot must survive the checkpoint, so its reader has to catch up first.
        let is_near = if self.mode.has_masters() {
            // A logical slot moves only where PostgreSQL has logged which transactions are running.
            "SELECT pg_log_standby_snapshot() IS NOT NULL AND pg_wal_lsn_diff(pg_current_wal_lsn(), restart_lsn) < 4000000 \
             FROM pg_replication_slots WHERE slot_name = 'a_to_c'"
        } else {
            "SELECT pg_wal_lsn_diff(pg_current_wal_insert_lsn(), restart_lsn) < 4000000 \
             FROM pg_replication_slots WHERE slot_name = 's2'"
        };
        harness.until_psql(primary, is_near, "t").await;
    }
}

fn id(line: &str) -> (u32, u64) {
    let (client, seq) = line.split_once('|').unwrap();
    (client.parse().unwrap(), seq.parse().unwrap())
}

fn flat(ids: &WriteIds) -> Vec<(u32, u64)> {
    let one = |(client, set): (&u32, &replab_data::ranges::Ranges)| {
        let client = *client;
        set.as_slice()
            .iter()
            .flat_map(move |(a, b)| (*a..=*b).map(move |seq| (client, seq)))
            .collect::<Vec<_>>()
    };
    ids.iter().flat_map(one).collect()
}

/// Every standby streams from the primary (and counts, where a rule is to be in force), and the primary answers.
async fn all_stream(harness: &mut Harness, counts: bool) {
    let streams = move |m: LabModel| {
        let primary = m.primary.clone();
        let standbys = m.replication_status();
        let one = |r: &replab_cluster::replication::status::StandbyStatus| {
            r.upstream == primary
                && r.link == LinkStatus::Connected("streaming".into())
                && (!counts || r.sync_state != Some(SyncState::Async))
        };
        standbys.len() == 2 && standbys.iter().all(one)
    };
    harness.until_true("both standbys to stream", streams).await;
    let is_primary = |m: LabModel| {
        m.primary_node()
            .is_some_and(|n| n.is_responding() && n.role() == Some(Role::Primary))
    };
    harness.until_true("the primary to answer", is_primary).await;
}

fn entries_since(model: LabModel, since: Stamp) -> Vec<JournalEntry> {
    let entries = model.shared.journal.entries();
    entries.filter(|entry| entry.at >= since).cloned().collect()
}

/// What the clients observed.
#[derive(Default)]
struct ClientObserver {
    unknown_before: u64,
    /// A commit has waited for a standby for longer than [`STALL_US`].
    has_stalled: bool,
    /// The primary has given up on a standby. A stall without that comes from a busy machine.
    has_lost_standby: bool,
    /// Some write got no answer. Rerouting the clients doesn't in itself count as a disconnect.
    unanswered: bool,
    /// A client can't connect.
    trouble: bool,
}

impl ClientObserver {
    fn new(model: LabModel) -> Self {
        Self {
            unknown_before: model.ledger.counts().unknown,
            ..Self::default()
        }
    }

    fn observe(&mut self, model: LabModel) {
        let counts = model.ledger.counts();
        self.unanswered |= counts.unknown > self.unknown_before;
        self.trouble |= model.writer.pulse.last_error.is_some();
        self.has_stalled |= model
            .commits_awaiting_standby()
            .iter()
            .any(|commit| commit.age_us > STALL_US);
        self.has_lost_standby |= model.primary_node().is_some_and(|node| node.senders().count() < 2);
    }

    fn symptom(&self, is_served: bool) -> Symptom {
        match is_served {
            false if self.trouble => Symptom::Ends,
            false => Symptom::Waits,
            true if self.trouble || self.unanswered => Symptom::Reconnects,
            true if self.has_stalled && self.has_lost_standby => Symptom::Pauses,
            true => Symptom::Continues,
        }
    }
}

//! One fault in one mode, from a fresh lab to the verdict, with the assertions for each.

use std::cell::RefCell;
use std::collections::HashSet;
use std::time::{Duration, Instant};

use crate::kit::house::Ground;
use crate::kit::stage::Stage;
use crate::kit::way::Way;
use replab::model::basics::terms::SyncState;
use replab::model::commands::{Origin, Rate};
use replab::model::lab::journal::{Tone, Who};
use replab::model::lab::messages::WriterPlan;
use replab::model::lessons::condition::Condition;
use replab::model::nodes::sample::Role;
use replab::model::nodes::topology::Topology;
use replab::model::replication::status::Link;
use replab::model::work::ledger::{Ids, or};
use replab::model::{Model, Stamp};
use replab::runtime::Runtime;
use serde::{Deserialize, Serialize};

use super::faults::{Fault, HEAL, Mode, Shown, Sight, Strike, fault, mode};
use super::page;

const CLIENTS: u32 = 4;
/// Sender and receiver timeouts of the lab: what a silent standby costs under FIRST.
const TIMEOUT: &str = "3s";
/// Clients are observed for this long, or until commits resume if they stall while the primary is healthy.
const WINDOW: Duration = Duration::from_millis(1_500);
/// But no longer than this.
const PATIENCE: Duration = Duration::from_secs(8);
/// A gap in acknowledgements that machine load doesn't explain.
const GAP_MS: u64 = 1_200;
/// Recovery deadline on a busy machine, including a new base backup. The extended suite runs alone and allows [`MENDED_MS`].
const MENDED: Duration = Duration::from_secs(30);
/// What the extended suite allows.
pub const MENDED_MS: u64 = 10_000;
/// Timeout for a whole cell.
const WHOLE: Duration = Duration::from_secs(90);

/// The result of one fault in one mode.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Cell {
    pub fault: String,
    pub mode: String,
    pub ground: String,
    pub sight: Sight,
    /// The longest time without an acknowledgement while the clients were watched.
    pub silence_ms: u64,
    /// Acknowledged in all.
    pub acked: u64,
    /// Writes without an answer.
    pub unknown: u64,
    /// Acknowledged and not on the primary afterwards: as the lab says, and as `psql` counts.
    pub lost: u64,
    /// The lab's messages before recovery, with numbers removed.
    pub said: Vec<String>,
    /// From the fault to its being shown.
    pub shown_ms: u64,
    /// From the first recovery command to streaming standbys and acknowledged writes.
    pub mended_ms: u64,
}

pub fn ground_name(ground: Ground) -> String {
    match ground {
        Ground::Process => "processes".to_owned(),
        Ground::Docker(major) => format!("docker-{major}"),
    }
}

/// Plays one, on a lab of its own; None where this backend hasn't what the fault needs.
pub async fn play(ground: Ground, fault_key: &str, mode_name: &str) -> Option<Cell> {
    let mode = mode(mode_name);
    let row = fault(fault_key, mode)?;
    let topology = || {
        let mut topology = if mode.has_masters() { Topology::with_primaries(3, 0) } else { Topology::primary_with(2) };
        for setting in ["wal_sender_timeout", "wal_receiver_timeout"] {
            topology.settings.insert(setting.to_owned(), TIMEOUT.to_owned());
        }
        if matches!(row.strike, Strike::Slot) {
            let limits = [("wal_keep_size", "0"), ("max_slot_wal_keep_size", "16MB")];
            topology.settings.extend(limits.map(|(name, value)| (name.to_owned(), value.to_owned())));
        }
        topology
    };
    let writer = || WriterPlan { clients: CLIENTS, rate: Rate::PerSecond(200), ..WriterPlan::default() };
    let mut on = On { ground, row, mode, way: None, client: RefCell::default(), sessions: None };
    match (ground, &row.strike) {
        _ if !page::exists(ground, row, mode) => None,
        (Ground::Process, _) => {
            let stage = Stage::of_processes(topology(), writer()).await?;
            Some(in_time(on.through(stage)).await)
        }
        (Ground::Docker(major), Strike::Engine) => {
            let (stage, way) = Stage::in_docker_by_a_way(major, topology(), writer()).await?;
            on.way = Some(way);
            Some(in_time(on.through(stage)).await)
        }
        (Ground::Docker(major), _) => {
            let stage = Stage::in_docker(major, topology(), writer()).await?;
            Some(in_time(on.through(stage)).await)
        }
    }
}

async fn in_time(cell: impl Future<Output = Cell>) -> Cell {
    tokio::time::timeout(WHOLE, cell).await.expect("something hangs")
}

/// A cell as it is played.
struct On {
    ground: Ground,
    row: &'static Fault,
    mode: &'static Mode,
    way: Option<Way>,
    client: RefCell<Client>,
    /// The clients' sessions before a backend was killed.
    sessions: Option<String>,
}

const SESSIONS: &str =
    "SELECT string_agg(pid::text, ' ' ORDER BY pid) FROM pg_stat_activity WHERE application_name LIKE 'replab writer%'";

impl On {
    async fn through<R: Runtime>(&mut self, mut stage: Stage<R>) -> Cell {
        let mode = self.mode;
        self.settle(&mut stage, mode).await;
        let began = stage.model().shared.now;
        let shown_ms = self.strike(&mut stage).await;
        let sight = self.watch(&mut stage).await;
        let client = self.client.take();

        let said = said(stage.model(), began);
        let mended_ms = self.mend(&mut stage).await;
        let lost =
            if mode.has_masters() { self.judge_copies(&mut stage).await } else { self.judge(&mut stage, mode).await };
        let counts = stage.model().ledger.counts();
        let cell = Cell {
            fault: self.row.key.to_owned(),
            mode: mode.name.to_owned(),
            ground: ground_name(self.ground),
            sight,
            silence_ms: client.silence_ms,
            acked: counts.acked,
            unknown: counts.unknown,
            lost,
            said,
            shown_ms,
            mended_ms,
        };
        println!("{cell:?}");
        assert_eq!(sight, self.row.sight(mode), "{}, {}: {cell:#?}", self.row.key, mode.name);
        self.said_what_is_so(&cell, mode);
        let is_logged = |group: Model| group.fault_log.iter().any(|span| span.from >= began);
        assert!(stage.session.model.iter().any(is_logged), "no fault for the report\n{}", stage.journal());
        stage.close().await;
        cell
    }

    /// Asserts that the required messages appeared, and that waiting commits are reported only where possible.
    fn said_what_is_so(&self, cell: &Cell, mode: &Mode) {
        let said = |words: &str| cell.said.iter().any(|text| text.contains(words));
        for words in self.row.says {
            assert!(said(words), "{}, {}: \"{words}\" isn't said: {:#?}", cell.fault, mode.name, cell.said);
        }
        assert!(!said("can't apply a change"), "no primary wrote what another can't have: {:#?}", cell.said);
        let waits = said("wait for a synchronous standby");
        assert!(mode.promises || !waits, "{}, {}: {:#?}", cell.fault, mode.name, cell.said);
        // Of a primary that is frozen or away itself nothing can be known.
        let known = self.row.mend == HEAL || self.row.loses;
        let must = known && mode.promises && matches!(cell.sight, Sight::Waits | Sight::Pauses);
        assert!(waits || !must, "{}, {}: {:#?}", cell.fault, mode.name, cell.said);
    }

    /// Applies the mode and waits until the lab is healthy.
    async fn settle<R: Runtime>(&self, stage: &mut Stage<R>, mode: &Mode) {
        for command in mode.commands {
            stage.command(command).await;
        }
        // The heartbeat must have come for a while before silence means anything.
        stage.until_so("the heart to be warm", |m| m.shared.now.ms_since(m.heart_since) > 1_600).await;
        self.all_is_well(stage, mode.promises || mode.name == "local").await;
    }

    /// The node that the observed clients write to, and the node that receives those writes.
    fn nodes(&self) -> [&'static str; 2] {
        if self.mode.has_masters() { ["a", "b"] } else { ["p", "s1"] }
    }

    async fn all_is_well<R: Runtime>(&self, stage: &mut Stage<R>, counts: bool) {
        if self.mode.has_masters() {
            let flows = |m: Model| {
                m.shared.subscription_status.len() == 6
                    && m.shared.subscription_status.iter().all(|flow| flow.state.is_well())
            };
            stage.until_so("all primaries to get each other's writes", flows).await;
        } else {
            all_stream(stage, counts).await;
        }
        let before = stage.model().ledger.counts().acked;
        stage.until_so("acknowledged writes", |m| m.ledger.counts().acked > before + 60).await;
    }

    /// Injects the fault. Returns the time from its last action until it is shown.
    async fn strike<R: Runtime>(&mut self, stage: &mut Stage<R>) -> u64 {
        if matches!(self.row.strike, Strike::Slot) {
            self.fill_up(stage).await;
        }
        if matches!(self.row.strike, Strike::Backend) {
            self.sessions = Some(stage.psql(self.nodes()[0], SESSIONS).await);
        }
        self.client = RefCell::new(Client::new(stage.model()));
        let began = Instant::now();
        match &self.row.strike {
            Strike::Commands(commands) => {
                for command in *commands {
                    stage.session.ask(command.parse().unwrap(), Origin::You);
                }
            }
            Strike::Backend => {
                let sessions = self.sessions.as_deref().unwrap_or_default();
                stage.kill_process_of(self.nodes()[0], sessions.split(' ').next().unwrap().parse().unwrap()).await;
            }
            Strike::Slot => {
                let look = |m: Model| self.client.borrow_mut().look(m);
                drop(stage.psql_while(self.nodes()[0], "CHECKPOINT", look).await.unwrap());
            }
            Strike::Engine => self.way.as_mut().expect("a way").cut(),
        }
        let condition: Option<Condition> = match self.row.shown {
            Shown::Holds(text) => Some(text.parse().unwrap()),
            _ => None,
        };
        let is_shown = |m: Model| match (&self.row.shown, &condition) {
            (Shown::Said(part), _) => m.shared.journal.entries().any(|e| e.text.contains(part)),
            (Shown::Engine, _) => m.shared.engine_down.is_some(),
            (Shown::Holds(_), condition) => condition.as_ref().is_some_and(|c| c.check(m).0),
        };
        let look = |m: Model| {
            self.client.borrow_mut().look(m);
            is_shown(m)
        };
        stage.until_so("the fault to be shown", look).await;
        let took = began.elapsed();
        stage.until_so("the act to end", |m| m.shared.ops.is_empty()).await;
        took.as_millis() as u64
    }

    /// Observes the clients for a while.
    async fn watch<R: Runtime>(&self, stage: &mut Stage<R>) -> Sight {
        let look = |m: Model| self.client.borrow_mut().look(m);
        stage.during(tokio::time::sleep(WINDOW), look).await;
        // Where the primary itself is healthy and a standby is left, PostgreSQL gives up on the silent one in the end.
        let hopeless = self.row.mend.first() == Some(&"failover");
        let end = Instant::now() + PATIENCE;
        while !hopeless && !self.client.borrow().is_served() && Instant::now() < end {
            stage.during(tokio::time::sleep(Duration::from_millis(20)), look).await;
        }
        let mut sight = self.client.borrow().sight();
        if let Some(before) = &self.sessions
            && matches!(sight, Sight::GoesOn | Sight::Pauses)
            && stage.psql(self.nodes()[0], SESSIONS).await != *before
        {
            // So short that the writer's reports didn't catch it.
            sight = Sight::ComesBack;
        }
        sight
    }

    async fn mend<R: Runtime>(&mut self, stage: &mut Stage<R>) -> u64 {
        let began = Instant::now();
        if let Some(way) = &mut self.way {
            way.open(true);
            stage.until_so("the engine", |m| m.shared.engine_down.is_none()).await;
        }
        for command in self.row.mend {
            stage.command(command).await;
        }
        self.all_is_well(stage, false).await;
        let took = began.elapsed();
        assert!(took < MENDED, "mended only after {} ms\n{}", took.as_millis(), stage.journal());
        assert_eq!(stage.model().faults(), [], "nothing is left of it");
        took.as_millis() as u64
    }

    /// Verifies the rows: the verdict is sound, and the lab's count matches the independent reader's.
    async fn judge<R: Runtime>(&self, stage: &mut Stage<R>, mode: &Mode) -> u64 {
        stage.rest().await;
        stage.command("verify").await;
        let judged = stage.model().verification.clone().unwrap();
        assert_eq!(judged.verdict.word(), "sound", "{:?}\n{}", judged.verdict, stage.journal());
        let acked = flat(&or(&stage.model().ledger.acked, &stage.model().ledger.warned));
        let primary = stage.model().primary.clone().unwrap();
        let text = stage.psql(primary.as_str(), "SELECT client, seq FROM replab.writes").await;
        let there: HashSet<(u32, u64)> = text.lines().map(id).collect();
        let missing = acked.iter().filter(|id| !there.contains(*id)).count() as u64;
        assert_eq!(judged.lost, missing, "the lab and the reader differ");
        assert!(!mode.promises || judged.lost == 0, "{} lost under {}", judged.lost, mode.name);
        assert!(mode.promises || !self.row.loses || judged.lost > 0, "acknowledged behind a cut, and nothing is lost");
        judged.lost
    }

    /// Each primary has the writes acknowledged to a's clients, by the lab's count and by `psql`. Only a lost slot loses writes; returns the
    /// largest number missing on a primary.
    async fn judge_copies<R: Runtime>(&self, stage: &mut Stage<R>) -> u64 {
        for name in ["a", "b", "c"] {
            stage.command(&format!("pause by {name}")).await;
        }
        stage.until_so("no write under way", |m| m.ledger.counts().pending == 0).await;
        for other in ["b", "c"] {
            stage.command(&format!("diff a {other}")).await;
            let copies = &stage.model().shared.copies.as_ref().expect("a comparison").1;
            assert_eq!(copies.word(), "converged", "a and {other}\n{}", stage.journal());
        }
        stage.command("verify").await;
        for number in 0..3 {
            let judged = stage.session.model.nth(number).verification.clone().unwrap();
            assert_eq!(judged.verdict.word(), "sound", "{:?}\n{}", judged.verdict, stage.journal());
        }
        let acked = flat(&or(&stage.model().ledger.acked, &stage.model().ledger.warned));
        let mut most = 0;
        for other in ["b", "c"] {
            let text = stage.psql(other, "SELECT client, seq FROM replab.writes").await;
            let there: HashSet<(u32, u64)> = text.lines().map(id).collect();
            let missing = acked.iter().filter(|id| !there.contains(*id)).count() as u64;
            let flow = stage
                .model()
                .shared
                .subscription_status
                .iter()
                .find(|flow| flow.name() == format!("a_to_{other}"))
                .unwrap();
            assert_eq!(flow.missing.unwrap().1, missing, "the lab and the reader differ about {other}");
            most = most.max(missing);
        }
        assert_eq!(most > 0, self.row.loses, "{most} are missing\n{}", stage.journal());
        most
    }

    /// WAL beyond the limit is written while a slot has no reader: at the next checkpoint it is lost.
    async fn fill_up<R: Runtime>(&self, stage: &mut Stage<R>) {
        let [primary, reader] = self.nodes();
        stage.command(&format!("stop {reader}")).await;
        let wal =
            "SELECT count(pg_logical_emit_message(false, 'replab', repeat('x', 1000000))) FROM generate_series(1, 24)";
        stage.psql(primary, wal).await;
        if self.mode.has_masters() {
            // The slot of c is to stay: it moves only where PostgreSQL has logged which transactions run.
            let is_near = "SELECT pg_log_standby_snapshot() IS NOT NULL AND pg_wal_lsn_diff(pg_current_wal_lsn(), restart_lsn) < 4000000 \
                           FROM pg_replication_slots WHERE slot_name = 'a_to_c'";
            stage.until_psql(primary, is_near, "t").await;
        }
    }
}

fn id(line: &str) -> (u32, u64) {
    let (client, seq) = line.split_once('|').unwrap();
    (client.parse().unwrap(), seq.parse().unwrap())
}

fn flat(ids: &Ids) -> Vec<(u32, u64)> {
    let one = |(client, set): (&u32, &replab::model::basics::ranges::Ranges)| {
        let client = *client;
        set.as_slice().iter().flat_map(move |(a, b)| (*a..=*b).map(move |seq| (client, seq))).collect::<Vec<_>>()
    };
    ids.iter().flat_map(one).collect()
}

/// Every standby streams from the primary (and counts, where a rule is to be in force), and the primary answers.
async fn all_stream<R: Runtime>(stage: &mut Stage<R>, counts: bool) {
    let streams = move |m: Model| {
        let primary = m.primary.clone();
        let ladder = m.ladder();
        let one = |r: &replab::model::replication::status::Rung| {
            r.upstream == primary
                && r.link == Link::Connected("streaming".into())
                && (!counts || r.sync_state != Some(SyncState::Async))
        };
        ladder.len() == 2 && ladder.iter().all(one)
    };
    stage.until_so("both standbys to stream", streams).await;
    let is_primary = |m: Model| m.primary_node().is_some_and(|n| n.answers() && n.role() == Some(Role::Primary));
    stage.until_so("the primary to answer", is_primary).await;
}

/// The lab's warnings since then, with numbers removed so that runs are comparable.
fn said(model: Model, since: Stamp) -> Vec<String> {
    let amiss = |e: &&replab::model::lab::journal::Entry| {
        e.at >= since && e.who == Who::Lab && matches!(e.tone, Tone::Warn | Tone::Bad | Tone::Good)
    };
    let mut said: Vec<String> = Vec::new();
    for text in model.shared.journal.entries().filter(amiss).map(|e| without_numbers(&e.text)) {
        if !said.contains(&text) {
            said.push(text);
        }
    }
    said
}

/// Numbers that stand alone become an ellipsis; those of names stay.
fn without_numbers(text: &str) -> String {
    let number = |word: &str| word.starts_with(|c: char| c.is_ascii_digit());
    text.split(' ').map(|word| if number(word) { "…" } else { word }).collect::<Vec<_>>().join(" ")
}

/// What the clients observed.
struct Client {
    unknown_before: u64,
    acked: u64,
    at: Instant,
    silence_ms: u64,
    /// Some write got no answer. Rerouting the clients doesn't in itself count as a disconnect.
    unanswered: bool,
    /// A client can't connect.
    trouble: bool,
}

impl Default for Client {
    fn default() -> Self {
        Self::new(replab::model::Lab::default().first())
    }
}

impl Client {
    fn new(model: Model) -> Self {
        let counts = model.ledger.counts();
        let (unknown_before, acked) = (counts.unknown, counts.acked);
        Self { unknown_before, acked, at: Instant::now(), silence_ms: 0, unanswered: false, trouble: false }
    }

    fn look(&mut self, model: Model) {
        let counts = model.ledger.counts();
        self.unanswered |= counts.unknown > self.unknown_before;
        self.trouble |= model.writer.pulse.trouble.is_some();
        self.silence_ms = self.silence_ms.max(self.at.elapsed().as_millis() as u64);
        if counts.acked > self.acked {
            (self.acked, self.at) = (counts.acked, Instant::now());
        }
    }

    /// Whether acknowledgements come now.
    fn is_served(&self) -> bool {
        self.at.elapsed() < Duration::from_millis(300)
    }

    fn sight(&self) -> Sight {
        match self.is_served() {
            false if self.trouble => Sight::Ends,
            false => Sight::Waits,
            true if self.trouble || self.unanswered => Sight::ComesBack,
            true if self.silence_ms > GAP_MS => Sight::Pauses,
            true => Sight::GoesOn,
        }
    }
}

//! Runs a chaos seed on a real lab and consults the oracle at seeded moments: between faults, during them, and during recovery. The invariants
//! of a round are checked by `chaos` itself, not here.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::time::{Duration, Instant};

use crate::kit::house::Ground;
use crate::kit::stage::Stage;
use rand_core::{Rng as _, SeedableRng as _};
use rand_xorshift::XorShiftRng;
use replab::chaos::{Cast, Chaos, mend};
use replab::model::commands::admit::admit;
use replab::model::commands::{Command, HandoverCommand, NodeCommand, Origin, Power, RuleCommand, WorkloadCommand};
use replab::model::replication::sync_rule::SyncRule;
use replab::model::{Model, Stamp};
use replab::runtime::Runtime;

use super::judge::{self, Finding};
use super::programs::{self, Program};
use super::readers::{self, ROUTES};
use super::screen::{Screen, WHO};
use super::servers::{self, Answers};

const STANDBYS: u32 = 3;
/// Samples arrive at least twice a second; a busy machine may need longer.
const FRESH_WITHIN: Duration = Duration::from_secs(2);
/// A server that doesn't answer is left alone.
const PSQL_WITHIN: Duration = Duration::from_secs(3);
/// A round that hasn't recovered by then is left for chaos to report.
const MENDED_WITHIN: Duration = Duration::from_secs(30);

/// Counts of the checks made, and their findings.
#[derive(Debug, Default)]
pub struct Tally {
    /// Number of captures.
    pub casts: usize,
    /// Number of node reports compared with two snapshots.
    pub judged: usize,
    /// Number of servers whose read metrics were compared.
    pub read: usize,
    /// Number of application reports compared.
    pub programs: usize,
    /// What both answers contradict, with the moment.
    pub findings: Vec<String>,
}

/// Plays this many rounds; None where the backend is not there.
pub async fn play(ground: Ground, seed: u64, rounds: u32) -> Option<Tally> {
    let shape = (replab::app::chaos::topology(STANDBYS), replab::app::chaos::writer());
    Some(match ground {
        Ground::Process => on(Stage::of_processes(shape.0, shape.1).await?, seed, rounds).await,
        Ground::Docker(major) => on(Stage::in_docker(major, shape.0, shape.1).await?, seed, rounds).await,
    })
}

async fn on<R: Runtime>(mut stage: Stage<R>, seed: u64, rounds: u32) -> Tally {
    let dice = XorShiftRng::seed_from_u64(seed ^ 0x6e65_7421);
    let program = Program::start(&mut stage);
    let mut net = Net { stage, program, dice, tally: Tally::default(), seed, ordered: BTreeSet::new() };
    let chaos = Chaos::new(seed, Vec::new());
    for number in 1..=rounds {
        net.round(&chaos, number).await;
    }
    drop(net.program);
    net.stage.close().await;
    net.tally
}

/// Server snapshots before and after, with the screen values in between.
#[derive(Clone, Debug)]
pub struct Haul {
    pub before: Answers,
    pub screen: Screen,
    pub after: Answers,
    pub since: u64,
    pub window_ms: u64,
    /// Where replay was paused by command. A pause anywhere else is PostgreSQL's.
    pub ordered: BTreeSet<String>,
}

impl Haul {
    pub fn findings(&self) -> Vec<Finding> {
        let Self { before, screen, after, since, window_ms, ordered } = self;
        judge::contradictions(before, screen, after, *since, *window_ms, ordered)
    }
}

/// Queries the servers, reads the screen once all responding nodes have been sampled again, then queries them again.
pub async fn cast<R: Runtime>(stage: &mut Stage<R>, ordered: &BTreeSet<String>) -> Haul {
    let began = Instant::now();
    let before = servers::ask(stage).await;
    let since = stage.session.now();
    let end = Instant::now() + FRESH_WITHIN;
    stage.until_so("fresh looks", |m| Instant::now() > end || before.keys().all(|name| looked(m, name, since))).await;
    let window_ms = began.elapsed().as_millis() as u64;
    let screen = Screen::of(stage.model());
    let after = servers::ask(stage).await;
    Haul { before, screen, after, since: since.0, window_ms, ordered: ordered.clone() }
}

fn looked(model: Model, name: &str, since: Stamp) -> bool {
    let node = model.nodes.iter().find(|n| n.name.as_str() == name);
    // A node that was removed meanwhile isn't waited for.
    node.is_none_or(|n| {
        let took = n.sample.as_ref().map_or(0, |s| s.took_us);
        n.answers() && n.seen.is_some_and(|seen| seen.0.saturating_sub(took) >= since.0)
    })
}

struct Net<R: Runtime> {
    stage: Stage<R>,
    /// Writes rows of its own all the while.
    program: Program,
    dice: XorShiftRng,
    tally: Tally,
    seed: u64,
    /// Nodes whose replay was paused by command since the last full recovery.
    ordered: BTreeSet<String>,
}

impl<R: Runtime> Net<R> {
    async fn round(&mut self, chaos: &Chaos, number: u32) {
        let cast = Cast::of(self.stage.model()).expect("a primary");
        let round = chaos.round(number, &cast);
        self.sessions(&cast, number).await;
        let rule = self.rule(round.rule, &cast);
        for command in [
            RuleCommand::Sync(rule).into(),
            WorkloadCommand::Commit(round.level).into(),
            WorkloadCommand::Resume.into(),
        ] {
            self.give(&command);
            self.settled().await;
        }
        self.look().await;
        for act in round.acts {
            self.pass(act.after_ms).await;
            let patience = Instant::now() + Duration::from_millis(act.patience_ms);
            self.stage.until_so("admission", |m| Instant::now() >= patience || admit(m, &act.command).is_ok()).await;
            self.give(&act.command);
            self.pass_some(400).await;
            self.look().await;
            self.settled().await;
            self.reads().await;
        }
        self.mischief(&cast).await;
        self.pass_some(round.hold_ms).await;
        self.look().await;
        let is_whole = self.mend().await;
        self.give(&WorkloadCommand::Target(None).into());
        self.look().await;
        self.reads().await;
        if is_whole {
            let haul = programs::cast(&mut self.stage, &self.program).await;
            self.tally.programs += 1;
            self.tell(haul.findings(), &haul);
        }
    }

    /// Clients read by any route.
    async fn reads(&mut self) {
        let route = ROUTES[self.dice.next_u32() as usize % ROUTES.len()];
        let haul = readers::cast(&mut self.stage, route).await;
        self.tally.read += haul.judged();
        self.tell(haul.findings(), &haul);
    }

    fn chance(&mut self, percent: u32) -> bool {
        self.dice.next_u32() % 100 < percent
    }

    /// Now and then one that names the primary too, as one writes it to keep it over handovers.
    fn rule(&mut self, rule: SyncRule, cast: &Cast) -> SyncRule {
        let with = |mut names: Vec<String>| {
            names.insert(0, cast.primary.to_string());
            names
        };
        match rule {
            SyncRule::Any(k, names) if self.chance(50) => SyncRule::Any(k, with(names)),
            SyncRule::First(k, names) if self.chance(50) => SyncRule::First(k, with(names)),
            rule => rule,
        }
    }

    /// What chaos never does: a second primary while the clients stay on the first; a session that the server ends; a setting that is
    /// raised on the primary first.
    async fn mischief(&mut self, cast: &Cast) {
        if self.chance(30) {
            self.give(&WorkloadCommand::Target(Some(cast.primary.clone())).into());
            self.give(&HandoverCommand::Promote(cast.standbys[0].clone()).into());
            self.settled().await;
            self.look().await;
        }
        if self.chance(50) {
            let end =
                "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE state = 'idle in transaction'";
            drop(self.stage.try_psql(cast.primary.as_str(), end).await);
            self.look().await;
        }
        if self.chance(50) {
            let setting = if self.chance(50) { "max_connections" } else { "max_locks_per_transaction" };
            self.raise_on_the_primary(setting).await;
        }
    }

    /// Its standbys have less of it then: PostgreSQL pauses replay there.
    async fn raise_on_the_primary(&mut self, setting: &str) {
        let Some(Cast { primary, .. }) = Cast::of(self.stage.model()) else { return };
        let show = format!("SHOW {setting}");
        let old = self.stage.psql_within(PSQL_WITHIN, primary.as_str(), &show).await;
        let Some(old) = old.and_then(|text| text.trim().parse::<u64>().ok()) else { return };
        let alter = format!("ALTER SYSTEM SET {setting} = {}", old + 5);
        drop(self.stage.psql_within(PSQL_WITHIN, primary.as_str(), &alter).await);
        for command in [Power::Stop.of(primary.clone()), Power::Start.of(primary)] {
            self.give(&command);
            self.settled().await;
        }
        self.look().await;
        self.pass_some(1_000).await;
        self.look().await;
    }

    /// One session that is idle in a transaction on the primary, one that is idle on a standby.
    async fn sessions(&mut self, cast: &Cast, number: u32) {
        let standby = cast.standbys.first().unwrap_or(&cast.primary);
        for text in
            [format!("sql {}:open{number} BEGIN; {WHO}", cast.primary), format!("sql {standby}:idle{number} {WHO}")]
        {
            self.give(&text.parse().expect("a command"));
        }
        self.settled().await;
    }

    /// What is refused has not happened.
    fn give(&mut self, command: &Command) {
        if admit(self.stage.model(), command).is_ok() {
            println!("{:8.3} {command}", self.stage.session.now().0 as f64 / 1e6);
            if let Command::Node(NodeCommand::PauseReplay(node)) = command {
                self.ordered.insert(node.to_string());
            }
            self.stage.session.ask(command.clone(), Origin::You);
        }
    }

    async fn settled(&mut self) {
        let end = Instant::now() + MENDED_WITHIN;
        self.stage.until_so("its end", |m| m.shared.ops.is_empty() || Instant::now() > end).await;
    }

    async fn pass(&mut self, ms: u64) {
        let end = Instant::now() + Duration::from_millis(ms);
        self.stage.until_so("a while", |_| Instant::now() >= end).await;
    }

    /// Any part of that time.
    async fn pass_some(&mut self, ms: u64) {
        let part = u64::from(self.dice.next_u32()) % (ms + 1);
        self.pass(part).await;
    }

    async fn look(&mut self) {
        let haul = cast(&mut self.stage, &self.ordered).await;
        self.tally.casts += 1;
        self.tally.judged += haul.screen.nodes.iter().filter(|n| n.answers && n.looked >= haul.since).count();
        self.tell(haul.findings(), &haul);
    }

    /// Records the findings and prints their evidence.
    fn tell(&mut self, findings: Vec<Finding>, haul: &impl Debug) {
        let at = self.stage.session.now().0 as f64 / 1e6;
        for finding in findings {
            let told = format!("seed {}, {at:.1} s: {}: {}", self.seed, finding.kind, finding.text);
            println!("{told}\n{haul:?}\n{}", self.stage.journal());
            self.tally.findings.push(told);
        }
    }

    /// Recovers as chaos does, with a check after each command. Returns whether the lab is healthy again.
    async fn mend(&mut self) -> bool {
        let end = Instant::now() + MENDED_WITHIN;
        let mut last = Instant::now();
        while Instant::now() < end {
            let since = self.stage.session.now();
            let still = last.elapsed().as_millis() as u64;
            let model = self.stage.model();
            match mend::next(model, still).filter(|c| admit(model, c).is_ok()) {
                Some(command) => {
                    self.give(&command);
                    last = Instant::now();
                    self.look().await;
                }
                None if mend::whole(model, Stamp(since.0.saturating_sub(1_000_000))).is_ok() => {
                    self.ordered.clear();
                    return true;
                }
                None => self.pass(50).await,
            }
        }
        false
    }
}

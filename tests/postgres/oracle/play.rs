//! Runs a chaos seed on a real lab and consults the oracle at seeded moments: between faults, during them, and during
//! recovery. The invariants of a round are checked by `chaos` itself, not here.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::time::{Duration, Instant};

use rand_core::{Rng as _, SeedableRng as _};
use rand_xorshift::XorShiftRng;
use replab_chaos::{Chaos, NodeRoles, repair};
use replab_cluster::command::{Command, CommandOrigin, HandoverCommand, NodeCommand, RuleCommand, WorkloadCommand};
use replab_control::commands::admit::check_admission;
use replab_data::Stamp;
use replab_data::action::PowerAction;
use replab_data::sync_rule::SyncRule;
use replab_lab::LabModel;

use super::applications::{self, Application};
use super::compare::{self, Finding};
use super::readers::{self, ROUTES};
use super::screen::{BACKEND_QUERY, Screen};
use super::servers::{self, Snapshots};
use crate::support::env::Backend;
use crate::support::harness::Harness;

const STANDBYS: u32 = 3;
/// Samples arrive at least twice a second; a busy machine may need longer.
const FRESH_WITHIN: Duration = Duration::from_secs(2);
/// A server that doesn't answer is left alone.
const PSQL_WITHIN: Duration = Duration::from_secs(3);
/// A round that hasn't recovered by then is left for chaos to report.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// Counts of the checks made, and their findings.
#[derive(Debug, Default)]
pub struct OracleStats {
    /// Number of captures.
    pub captures: usize,
    /// Number of node reports compared with two snapshots.
    pub evaluated: usize,
    /// Number of servers whose read metrics were compared.
    pub read: usize,
    /// Number of application reports compared.
    pub programs: usize,
    /// What both answers contradict, with the moment.
    pub findings: Vec<String>,
}

/// Plays this many rounds; None where the backend is not there.
pub async fn play(backend: Backend, seed: u64, rounds: u32) -> Option<OracleStats> {
    let shape = (
        replab::app::chaos::chaos_topology(STANDBYS),
        replab::app::chaos::paused_writer_plan(),
    );
    Some(match backend {
        Backend::Process => on(Harness::of_processes(shape.0, shape.1).await?, seed, rounds).await,
        Backend::Patroni(_) => unreachable!("tests/postgres/patroni/chaos.rs has that oracle"),
        Backend::Docker(major) => on(Harness::in_docker(major, shape.0, shape.1).await?, seed, rounds).await,
    })
}

async fn on(mut harness: Harness, seed: u64, rounds: u32) -> OracleStats {
    let rng = XorShiftRng::seed_from_u64(seed ^ 0x6e65_7421);
    let program = Application::start(&mut harness);
    let mut net = OracleRun {
        harness,
        program,
        rng,
        tally: OracleStats::default(),
        seed,
        ordered: BTreeSet::new(),
    };
    let chaos = Chaos::new(seed, Vec::new());
    for number in 1..=rounds {
        net.round(&chaos, number).await;
    }

    drop(net.program);
    net.harness.close().await;
    net.tally
}

/// Server snapshots before and after, with the screen values in between.
#[derive(Clone, Debug)]
pub struct Capture {
    pub before: Snapshots,
    pub screen: Screen,
    pub after: Snapshots,
    pub since: u64,
    pub window_ms: u64,
    /// Where replay was paused by command. A pause anywhere else is PostgreSQL's.
    pub ordered: BTreeSet<String>,
}

impl Capture {
    pub fn findings(&self) -> Vec<Finding> {
        let Self {
            before,
            screen,
            after,
            since,
            window_ms,
            ordered,
        } = self;
        compare::contradictions(before, screen, after, *since, *window_ms, ordered)
    }
}

/// [`capture_groups`] in a lab of one group.
pub async fn capture(harness: &mut Harness, ordered: &BTreeSet<String>) -> Capture {
    capture_groups(harness, ordered).await.remove(0)
}

/// Queries the servers, reads each group's screen once all responding nodes have been sampled again, then queries them
/// again.
pub async fn capture_groups(harness: &mut Harness, ordered: &BTreeSet<String>) -> Vec<Capture> {
    let began = Instant::now();
    let before = servers::snapshot(harness).await;
    let since = harness.session.now();
    let end = Instant::now() + FRESH_WITHIN;
    let is_fresh = |group: LabModel| before.keys().all(|name| sampled(group, name, since));
    harness
        .until_lab("fresh samples", |lab| {
            (Instant::now() > end || lab.iter().all(is_fresh)).then_some(())
        })
        .await;
    let window_ms = began.elapsed().as_millis() as u64;
    let screens: Vec<Screen> = harness.session.lab.iter().map(Screen::of).collect();
    let after = servers::snapshot(harness).await;

    let capture_of = |screen| Capture {
        before: before.clone(),
        screen,
        after: after.clone(),
        since: since.0,
        window_ms,
        ordered: ordered.clone(),
    };
    screens.into_iter().map(capture_of).collect()
}

fn sampled(model: LabModel, name: &str, since: Stamp) -> bool {
    let node = model.nodes.iter().find(|n| n.name.as_str() == name);
    // A node that was removed meanwhile isn't waited for.
    node.is_none_or(|n| {
        let took = n.sample.as_ref().map_or(0, |s| s.took_us);
        n.is_responding() && n.sampled_at.is_some_and(|seen| seen.0.saturating_sub(took) >= since.0)
    })
}

struct OracleRun {
    harness: Harness,
    /// Writes rows of its own all the while.
    program: Application,
    rng: XorShiftRng,
    tally: OracleStats,
    seed: u64,
    /// Nodes whose replay was paused by command since the last full recovery.
    ordered: BTreeSet<String>,
}

impl OracleRun {
    async fn round(&mut self, chaos: &Chaos, number: u32) {
        let cast = NodeRoles::from_model(self.harness.model()).expect("a primary");
        let round = chaos.generate_round(number, &cast);
        self.sessions(&cast, number).await;
        let rule = self.rule(round.rule, &cast);
        for command in [
            RuleCommand::Sync(rule).into(),
            WorkloadCommand::Commit(Some(round.level)).into(),
            WorkloadCommand::Resume.into(),
        ] {
            self.send(&command);
            self.until_idle().await;
        }

        self.check().await;
        for action in round.actions {
            self.pass(action.after_ms).await;
            let patience = Instant::now() + Duration::from_millis(action.retry_ms);
            self.harness
                .until_true("admission", |m| {
                    Instant::now() >= patience || check_admission(m.state(), &action.command).is_ok()
                })
                .await;
            self.send(&action.command);
            self.pass_some(400).await;
            self.check().await;
            self.until_idle().await;
            self.reads().await;
        }

        self.extra_faults(&cast).await;
        self.pass_some(round.hold_ms).await;
        self.check().await;
        let is_whole = self.recover().await;
        self.send(&WorkloadCommand::Target(None).into());
        self.check().await;
        self.reads().await;
        if is_whole {
            let captured = applications::capture(&mut self.harness, &self.program).await;
            self.tally.programs += 1;
            self.record_findings(captured.findings(), &captured);
        }
    }

    /// Clients read by any route.
    async fn reads(&mut self) {
        let route = ROUTES[self.rng.next_u32() as usize % ROUTES.len()];
        let captured = readers::capture(&mut self.harness, route).await;
        self.tally.read += captured.evaluated();
        self.record_findings(captured.findings(), &captured);
    }

    fn chance(&mut self, percent: u32) -> bool {
        self.rng.next_u32() % 100 < percent
    }

    /// Now and then one that names the primary too, as one writes it to keep it over handovers.
    fn rule(&mut self, rule: SyncRule, cast: &NodeRoles) -> SyncRule {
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

    /// What chaos never does: a second primary while the clients stay on the first; a session that the server ends; a
    /// setting that is raised on the primary first.
    async fn extra_faults(&mut self, cast: &NodeRoles) {
        if self.chance(30) {
            self.send(&WorkloadCommand::Target(Some(cast.primary.clone())).into());
            self.send(&HandoverCommand::Promote(cast.standbys[0].clone()).into());
            self.until_idle().await;
            self.check().await;
        }

        if self.chance(50) {
            let end =
                "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity WHERE state = 'idle in transaction'";
            drop(self.harness.try_psql(cast.primary.as_str(), end).await);
            self.check().await;
        }

        if self.chance(50) {
            let setting = if self.chance(50) {
                "max_connections"
            } else {
                "max_locks_per_transaction"
            };
            self.raise_on_the_primary(setting).await;
        }
    }

    /// Its standbys have less of it then: PostgreSQL pauses replay there.
    async fn raise_on_the_primary(&mut self, setting: &str) {
        let Some(NodeRoles { primary, .. }) = NodeRoles::from_model(self.harness.model()) else {
            return;
        };

        let show = format!("SHOW {setting}");
        let old = self.harness.psql_within(PSQL_WITHIN, primary.as_str(), &show).await;
        let Some(old) = old.and_then(|text| text.trim().parse::<u64>().ok()) else {
            return;
        };

        let alter = format!("ALTER SYSTEM SET {setting} = {}", old + 5);
        drop(self.harness.psql_within(PSQL_WITHIN, primary.as_str(), &alter).await);
        for command in [
            Command::power(PowerAction::Stop, primary.clone()),
            Command::power(PowerAction::Start, primary),
        ] {
            self.send(&command);
            self.until_idle().await;
        }

        self.check().await;
        self.pass_some(1_000).await;
        self.check().await;
    }

    /// One session that is idle in a transaction on the primary, one that is idle on a standby.
    async fn sessions(&mut self, cast: &NodeRoles, number: u32) {
        let standby = cast.standbys.first().unwrap_or(&cast.primary);
        for text in [
            format!("sql {}:open{number} BEGIN; {BACKEND_QUERY}", cast.primary),
            format!("sql {standby}:idle{number} {BACKEND_QUERY}"),
        ] {
            self.send(&text.parse().expect("a command"));
        }
        self.until_idle().await;
    }

    /// What is refused has not happened.
    fn send(&mut self, command: &Command) {
        if check_admission(self.harness.model().state(), command).is_ok() {
            println!("{:8.3} {command}", self.harness.session.now().0 as f64 / 1e6);
            if let Command::Node(NodeCommand::PauseReplay(node)) = command {
                self.ordered.insert(node.to_string());
            }
            _ = self.harness.session.submit(command.clone(), CommandOrigin::User);
        }
    }

    async fn until_idle(&mut self) {
        let end = Instant::now() + RECOVERY_TIMEOUT;
        self.harness
            .until_true("its end", |m| m.shared.ops.is_empty() || Instant::now() > end)
            .await;
    }

    async fn pass(&mut self, ms: u64) {
        let end = Instant::now() + Duration::from_millis(ms);
        self.harness.until_true("a while", |_| Instant::now() >= end).await;
    }

    /// Any part of that time.
    async fn pass_some(&mut self, ms: u64) {
        let part = u64::from(self.rng.next_u32()) % (ms + 1);
        self.pass(part).await;
    }

    async fn check(&mut self) {
        let captured = capture(&mut self.harness, &self.ordered).await;
        self.tally.captures += 1;
        self.tally.evaluated += captured
            .screen
            .nodes
            .iter()
            .filter(|n| n.answers && n.sampled_us >= captured.since)
            .count();
        self.record_findings(captured.findings(), &captured);
    }

    /// Records the findings and prints their evidence.
    fn record_findings(&mut self, findings: Vec<Finding>, captured: &impl Debug) {
        let at = self.harness.session.now().0 as f64 / 1e6;
        for finding in findings {
            let text = format!("seed {}, {at:.1} s: {}: {}", self.seed, finding.kind, finding.text);
            println!("{text}\n{captured:?}\n{}", self.harness.journal());
            self.tally.findings.push(text);
        }
    }

    /// Recovers as chaos does, with a check after each command. Returns whether the lab is healthy again.
    async fn recover(&mut self) -> bool {
        let end = Instant::now() + RECOVERY_TIMEOUT;
        let mut last = Instant::now();
        while Instant::now() < end {
            let since = self.harness.session.now();
            let still = last.elapsed().as_millis() as u64;
            let model = self.harness.model();
            match repair::next_repair_command(model, still).filter(|c| check_admission(model.state(), c).is_ok()) {
                Some(command) => {
                    self.send(&command);
                    last = Instant::now();
                    self.check().await;
                }
                None if repair::check_healthy(model, Stamp(since.0.saturating_sub(1_000_000))).is_ok() => {
                    self.ordered.clear();
                    return true;
                }
                None => self.pass(50).await,
            }
        }
        false
    }
}

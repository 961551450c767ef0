//! Seeded random walks through the sandbox.
//!
//! A walk gives twelve random commands, some of them before the previous one has ended, and writes some rows of its
//! own. In between, it compares every group's screen with SQL, and checks each frame's claims (`support::claims`).
//! It then repairs the cluster using only the lab's advice, and ends with the after-check and, if there is an archive, a
//! restore. It also checks that the lab blames each loss on the right change of primary.
//!
//! The seed's last digit selects the kind of lab. From seed 1000 on, a walk changes the primary two or three times
//! instead of giving random commands, and from seed 2000 on, it also does what `people` do. In all of them, a user
//! writes to an `own_table`, which from seed 3000 on is the main thing. To run other seeds:
//!
//! ```sh
//! REPLAB_WALK_SEEDS="$(seq 500 529)" cargo test --test postgres -- --extended walk/
//! ```
//!
//! Which commands the lab accepts depends on timing, so a seed doesn't always repeat a walk. A failure therefore prints
//! both `REPLAB_WALK_SEEDS` and `REPLAB_WALK_COMMANDS`. Set them to replay its commands, and keep a shortened list as a
//! test in `tests/postgres/sandbox.rs`.

mod after_check;
mod changes;
mod commands;
mod copies;
mod guidance;
mod losses;
mod marks;
mod outcome;
mod own_table;
mod people;
mod repair;
mod suggestions;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use replab_cluster::command::{Command, CommandOrigin, RuleCommand};
use replab_data::archive::ArchiveMode;
use replab_data::nodes::topology::Topology;
use replab_data::patroni::PatroniPlan;
use replab_data::rng::SeededRng;
use replab_data::text::shell_quote;
use replab_data::work::write_ids::{WriteIds, ids_union};
use replab_data::work::writer::WriterPlan;
use replab_data::{OpId, POSTGRES};
use replab_lab::Lab;
use replab_ui::View;

use self::repair::Goal;
use crate::after_check::{Baseline, Expected};
use crate::oracle::play::capture_groups;
use crate::runner::{Declaration, Test, Tier, on_two_workers};
use crate::support::backends::DOCKER_LAB_SERVERS;
use crate::support::claims::ClaimChecker;
use crate::support::harness::Harness;
use crate::support::patroni::INSTALLED;
use crate::support::sentences::assert_no_silent_cut;

/// The table of the after-check.
pub const TABLE: &str = "replab.orders";

const STEPS: usize = 15;
const OVERLAP_PERCENT: u64 = 20;
/// Like an impatient user, a walk gives the next command after this long, even if the last one is still running.
const PATIENCE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy)]
enum Shape {
    Standbys(u32),
    CascadeWithArchive,
    Primaries,
    ThreePrimaries,
    Zones,
    Abroad,
    Regions,
    Patroni,
}

/// The labs that the seeds use in turn: the name, the shape, and whether it runs in Docker.
const LABS: [(&str, Shape, bool); 10] = [
    ("standbys", Shape::Standbys(3), false),
    ("cascade", Shape::CascadeWithArchive, false),
    ("docker-primaries", Shape::Primaries, true),
    ("standbys", Shape::Standbys(3), false),
    ("primaries", Shape::Primaries, false),
    ("patroni", Shape::Patroni, false),
    ("standbys", Shape::Standbys(2), false),
    ("docker-cascade", Shape::CascadeWithArchive, true),
    ("regions", Shape::Regions, false),
    ("cascade", Shape::CascadeWithArchive, false),
];

/// The same for the walks of `changes`.
const LABS_FOR_CHANGES: [(&str, Shape, bool); 4] = [
    ("changes", Shape::Standbys(3), false),
    ("changes", Shape::Standbys(2), false),
    ("changes-in-a-cascade", Shape::CascadeWithArchive, false),
    ("changes-under-patroni", Shape::Patroni, false),
];

/// The same for the walks of `people`.
const LABS_FOR_PEOPLE: [(&str, Shape, bool); 10] = [
    ("people", Shape::Standbys(2), false),
    ("people-with-three-primaries", Shape::ThreePrimaries, false),
    ("people-abroad", Shape::Abroad, false),
    ("people-in-a-cascade", Shape::CascadeWithArchive, false),
    ("people-in-regions", Shape::Regions, false),
    ("people", Shape::Standbys(3), false),
    ("people-under-patroni", Shape::Patroni, false),
    ("people-in-docker", Shape::Standbys(2), true),
    ("people-with-three-primaries", Shape::ThreePrimaries, false),
    ("people", Shape::Standbys(2), false),
];

/// The same for the walks of `own_table`. They cover every kind of sandbox.
const LABS_FOR_OWN_TABLES: [(&str, Shape, bool); 10] = [
    ("own-table", Shape::Standbys(2), false),
    ("own-table-with-three-primaries", Shape::ThreePrimaries, false),
    ("own-table-with-an-archive", Shape::CascadeWithArchive, false),
    ("own-table-with-primaries", Shape::Primaries, false),
    ("own-table-under-patroni", Shape::Patroni, false),
    ("own-table-in-zones", Shape::Zones, false),
    ("own-table-in-regions", Shape::Regions, false),
    ("own-table", Shape::Standbys(3), false),
    ("own-table-abroad", Shape::Abroad, false),
    ("own-table-in-docker", Shape::Standbys(2), true),
];

/// One test for each of the usual seeds, or for each seed in `REPLAB_WALK_SEEDS`.
pub fn generate() -> Vec<Test> {
    let usual_tier = |seed| match seed {
        0..2 => Tier::Short,
        2..10 | 1_000..1_004 | 2_000..2_005 | 3_000..3_005 => Tier::Extended,
        _ => Tier::Nightly,
    };
    let seeds: Vec<(u64, Tier)> = match std::env::var("REPLAB_WALK_SEEDS") {
        Ok(list) => list
            .split_whitespace()
            .map(|seed| (seed.parse().expect("a seed"), Tier::Extended))
            .collect(),
        Err(_) => (0..40)
            .chain(1_000..1_020)
            .chain(2_000..2_040)
            .chain(3_000..3_040)
            .map(|seed| (seed, usual_tier(seed)))
            .collect(),
    };

    let mut tests = Vec::new();
    for (seed, tier) in seeds {
        let labs: &[_] = match seed {
            ..changes::FIRST_SEED => &LABS,
            changes::FIRST_SEED..people::FIRST_SEED => &LABS_FOR_CHANGES,
            people::FIRST_SEED..own_table::FIRST_SEED => &LABS_FOR_PEOPLE,
            own_table::FIRST_SEED.. => &LABS_FOR_OWN_TABLES,
        };
        let (name, shape, in_docker) = labs[seed as usize % labs.len()];
        let declaration = if in_docker {
            Declaration::of(tier).servers(DOCKER_LAB_SERVERS)
        } else if matches!(shape, Shape::Regions) {
            Declaration::of(tier).without_docker().servers(8)
        } else {
            Declaration::of(tier).without_docker()
        };
        let run = move || on_two_workers(Box::pin(run(seed, shape, in_docker)));
        tests.push(Test::new(format!("walk/{name}/{seed:02}"), declaration, run));
    }
    tests
}

async fn run(seed: u64, shape: Shape, in_docker: bool) {
    let Some(harness) = Box::pin(start_lab(shape, in_docker)).await else {
        return;
    };
    let mut walk = Walk::begin(harness, seed).await;
    match std::env::var("REPLAB_WALK_COMMANDS") {
        Ok(list) => walk.play(&list).await,
        Err(_) if seed >= own_table::FIRST_SEED => walk.work_on_own_table().await,
        Err(_) if seed >= people::FIRST_SEED => walk.act_like_a_person().await,
        Err(_) if seed >= changes::FIRST_SEED => walk.change_the_primary_repeatedly().await,
        Err(_) => walk.improvise().await,
    }
    walk.finish().await;
}

async fn start_lab(shape: Shape, in_docker: bool) -> Option<Harness> {
    let writer = WriterPlan::default();
    let mut topology = Topology::primary_with_standbys(3);
    match shape {
        Shape::Standbys(count) => topology = Topology::primary_with_standbys(count),
        Shape::Regions => topology = replab_scenario::load_topology("regions".as_ref()).unwrap(),
        Shape::CascadeWithArchive => {
            topology.nodes[3].upstream = Some(topology.nodes[1].name.clone());
            topology.archive = ArchiveMode::On;
        }
        Shape::Primaries => topology = Topology::with_primaries(2, 1),
        Shape::ThreePrimaries => topology = Topology::with_primaries(3, 0),
        Shape::Zones => topology = replab_scenario::load_topology("zones".as_ref()).unwrap(),
        Shape::Abroad => topology = replab_scenario::load_topology("abroad".as_ref()).unwrap(),
        Shape::Patroni => {
            let topology = Topology::under_patroni(PatroniPlan {
                etcd_members: 1,
                haproxy: false,
            });
            return Harness::under_patroni(INSTALLED, (topology, writer), None).await;
        }
    }

    if in_docker {
        Harness::in_docker(POSTGRES, topology, writer).await
    } else if topology.min_postgres_major().is_some() {
        Harness::of_processes_on(POSTGRES, topology, writer).await
    } else {
        Harness::of_processes(topology, writer).await
    }
}

/// Where the servers archive their WAL, if the lab was started with an archive.
pub fn archive_directory(harness: &Harness) -> Option<String> {
    let has_archive = !harness.session.lab.shared.topology.archive.is_off();
    has_archive.then(|| format!("{}/wal", harness.session.context.runtime.store_path()))
}

/// The commands so far, which are printed if the test fails.
struct History {
    seed: u64,
    commands: Vec<String>,
}

impl Drop for History {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!(
                "REPLAB_WALK_SEEDS={} REPLAB_WALK_COMMANDS={}",
                self.seed,
                shell_quote(&self.commands.join("; "))
            );
        }
    }
}

pub struct Walk {
    pub harness: Harness,
    view: RefCell<View>,
    claims: RefCell<ClaimChecker>,
    rng: SeededRng,
    history: History,
    baseline: Baseline,
    /// For each `sync` command: the number of its group, and how many standbys it asked for.
    requested_rules: BTreeMap<OpId, (usize, u32)>,
    /// The operations that have succeeded.
    succeeded: BTreeSet<OpId>,
    /// Every write that a synchronous rule has guaranteed at some time.
    guaranteed: WriteIds,
    /// By the group's number.
    losses: BTreeMap<usize, losses::LossHistory>,
    own_rows: Vec<own_table::OwnRow>,
}

impl Walk {
    pub async fn begin(mut harness: Harness, seed: u64) -> Self {
        let topology = &harness.session.lab.shared.topology;
        let primary = topology.primary().unwrap().to_string();
        let expected = Expected {
            servers: topology.nodes.iter().map(|node| (node.name.to_string(), 0)).collect(),
            ..Expected::default()
        };
        let mut view = View::default();
        replab::app::sandboxes::prepare_view(&mut view, topology, false).unwrap();
        harness.psql(&primary, guidance::CREATE_OWN_TABLE).await;
        own_table::create(&mut harness, &primary).await;
        Self {
            view: RefCell::new(view),
            claims: RefCell::default(),
            baseline: Baseline::record(&mut harness, TABLE, &primary, &expected).await,
            harness,
            rng: SeededRng::new(seed, 0),
            history: History {
                seed,
                commands: Vec::new(),
            },
            requested_rules: BTreeMap::new(),
            succeeded: BTreeSet::new(),
            guaranteed: WriteIds::new(),
            losses: BTreeMap::new(),
            own_rows: Vec::new(),
        }
    }

    /// Gives these commands, which are separated by semicolons. One that ends with `&` isn't waited for.
    pub async fn play(&mut self, list: &str) {
        for text in list.split(';').map(str::trim) {
            let command = text.trim_end_matches('&').parse().unwrap();
            if let Err(why) = self.step(command, text.ends_with('&')).await {
                self.fail(&format!("`{text}` was refused: {why}"));
            }
        }
    }

    /// Repairs the cluster by following the lab's advice, and checks the result.
    pub async fn finish(mut self) {
        // Making the primaries' copies equal may discard rows, so the losses are counted first.
        self.follow_advice(Goal::Replicating).await;
        self.compare_screen_with_sql().await;
        self.run_after_check().await;
        self.check_differences_are_announced().await;
        self.check_losses().await;
        self.check_copies().await;
        self.check_own_rows().await;
        self.check_restore().await;
        self.harness.close().await;
    }

    async fn improvise(&mut self) {
        // The last restore then has to follow all of the walk's failovers.
        if archive_directory(&self.harness).is_some() {
            self.step("backup".parse().unwrap(), false).await.unwrap();
        }

        // Most walks begin with a rule, so that there is a guarantee to lose.
        if self.rng.chance(70) {
            let group = self.harness.model();
            let sync: Command = format!("sync {}", commands::draw_rule(group, &mut self.rng))
                .parse()
                .unwrap();
            let sync = sync.for_group(group.group_name.as_ref());
            self.step(sync, false).await.ok();
        }

        while self.history.commands.len() < STEPS {
            if let Some(command) = commands::draw(&self.harness.session.lab, &mut self.rng) {
                let overlaps = self.rng.chance(OVERLAP_PERCENT);
                if self.step(command, overlaps).await.is_ok() && self.history.commands.len().is_multiple_of(4) {
                    self.write_own_row().await;
                    self.write_to_own_table().await;
                }
            }
        }
    }

    /// Fails if the command is refused. One that is accepted may fail, as a user's may.
    async fn step(&mut self, command: Command, overlaps: bool) -> Result<(), String> {
        let ops = self.submit(command)?;
        self.provoke_refusal();
        if overlaps {
            self.history.commands.last_mut().unwrap().push_str(" &");
            let delay = Duration::from_millis(self.rng.below(100));
            self.wait_for_ops(&ops, delay).await;
        } else {
            self.wait_for_ops(&ops, PATIENCE).await;
            assert_no_silent_cut(&self.harness.session.lab);
            self.compare_screen_with_sql().await;
        }
        Ok(())
    }

    fn submit(&mut self, command: Command) -> Result<Vec<OpId>, String> {
        self.record_progress();
        let text = command.to_string();
        let written = own_table::OwnRow::written_by(&command, self.lab());
        let ops = self.harness.session.submit(command, CommandOrigin::User)?;
        self.own_rows.extend(written.map(|row| row.sent_as(ops[0])));
        self.history.commands.push(text);

        for (id, op) in &self.harness.session.lab.shared.ops {
            if let Some(Command::Rule(RuleCommand::Sync(rule))) = &op.command {
                self.requested_rules
                    .insert(*id, (op.group, rule.required_confirmations()));
            }
        }
        Ok(ops)
    }

    /// Keeps what the lab will forget.
    fn record_progress(&mut self) {
        let lab = &self.harness.session.lab;
        let successes = lab.shared.finished_ops.iter().filter(|(_, error)| error.is_none());
        self.succeeded.extend(successes.map(|(id, _)| *id));
        for row in &mut self.own_rows {
            row.note_answer(lab);
        }
        for group in lab.iter() {
            self.guaranteed = ids_union(&self.guaranteed, &group.ledger.guaranteed);
        }
    }

    async fn wait_for_ops(&mut self, ops: &[OpId], timeout: Duration) {
        self.wait_until(timeout, |lab| ops.iter().all(|id| !lab.shared.ops.contains_key(id)))
            .await;
    }

    /// Returns whether the condition held within the timeout.
    async fn wait_until(&mut self, timeout: Duration, holds: impl Fn(&Lab) -> bool) -> bool {
        let end = Instant::now() + timeout;
        // The frames since the last wait haven't been seen.
        self.claims.take();
        let probe = |lab: &Lab| {
            guidance::follow_lab(&mut self.view.borrow_mut(), lab);
            if let Some((claim, why)) = self.claims.borrow_mut().check(lab) {
                Some(Err(format!("{claim} is false, under {:?}: {why}", lab.situation(0).1)))
            } else if holds(lab) {
                Some(Ok(true))
            } else {
                (Instant::now() >= end).then_some(Ok(false))
            }
        };
        let has_held = self.harness.until_lab("a condition or its timeout", probe).await;
        self.record_progress();
        has_held.unwrap_or_else(|why| self.fail(&why))
    }

    async fn compare_screen_with_sql(&mut self) {
        for captured in capture_groups(&mut self.harness, &BTreeSet::new()).await {
            if let Some(finding) = captured.findings().first() {
                self.fail(&format!("false statement: {}\n{captured:?}", finding.text));
            }
        }
        self.compare_losses_with_sql().await;
        self.check_guidance().await;
        self.check_marks().await;
        self.check_own_rows().await;
    }

    fn lab(&self) -> &Lab {
        &self.harness.session.lab
    }

    fn fail(&self, why: &str) -> ! {
        println!("{}", self.harness.journal());
        for node in self.lab().status().nodes {
            for finding in node.findings() {
                println!("why: {}", finding.describe());
            }
        }
        panic!("{why}");
    }
}

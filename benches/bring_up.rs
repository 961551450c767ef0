//! Cluster startup until every standby streams, in rotating order: the lower bound, replab (with a cached template),
//! and a manual setup.
//!
//! Containers: the lower bound is three sleeping containers on their own network, started concurrently through the API.
//! Processes: it is copying the template plus starting prepared directories. replab is timed from the request until the
//! last standby streams: template lookup, network, containers or copies, relays, passwords, slots. The extra time until
//! the action completes (every node sampled once) is also reported.

use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::Instant;

use futures_util::future::join_all;
use replab_data::nodes::topology::Topology;
use replab_pg::TemplateKey;
use replab_runtime::docker::{DockerRuntime, Engine, Image};
use replab_runtime::process::{ProcessRuntime, Programs, clean};
use replab_runtime::{AnyRuntime, Dirs, owner};

use crate::common::lab::{StartupTimes, drive};
use crate::common::{Bench, BenchError, Goal, Run, Spread, docker, ms, processes};

/// Standbys, rounds, and the maximum time ratio against bare containers.
const SIZES: [(u32, usize, f64); 2] = [(2, 12, 1.2), (16, 5, 1.25)];
/// At this standby count the slowest startup is compared with the fastest.
const STEADY: u32 = 2;
/// Number of undisturbed rounds to evaluate, unless `--rounds` overrides it.
const UNDISTURBED_ROUNDS: usize = 10;

/// Sizes of the multi-primary meshes; `MESH_LIMIT` is the maximum ratio against bare ones.
const MESHES: [usize; 3] = [2, 3, 4];
const MESH_LIMIT: f64 = 1.3;
const MESH_ROUNDS: usize = 7;

/// What a runtime must reach.
struct Goals {
    against: &'static str,
    limit: f64,
    by_hand: f64,
}

const PROCESS: Goals = Goals {
    against: "copies and start",
    limit: 1.25,
    by_hand: 0.25,
};

pub fn run() -> ExitCode {
    crate::common::run("bring_up", bring_up, docker::sweep)
}

async fn bring_up(bench: &mut Bench) -> Run<()> {
    bench.share_time_among(SIZES.len() + 2 + MESHES.len());
    for (standbys, rounds, _) in SIZES {
        let case = format!("process 1+{standbys}");
        if bench.wants(&case) {
            as_processes(bench, &case, standbys, rounds).await?;
        }
    }

    for (standbys, rounds, limit) in SIZES {
        let case = format!("docker 1+{standbys}");
        if bench.has_time_budget() && standbys > STEADY {
            bench.report(
                &case,
                "left out, because one round can take minutes; name the case to run it",
            );
        } else if bench.wants(&case) {
            let goals = Goals {
                against: "bare containers",
                limit,
                by_hand: 0.4,
            };
            in_docker(bench, &case, standbys, rounds, &goals).await?;
        }
    }

    let case = "docker servers";
    if bench.wants(case) {
        against_bare_servers(bench, case).await?;
    }

    for count in MESHES {
        let case = format!("docker mesh of {count}");
        if bench.wants(&case) {
            mesh(bench, &case, count).await?;
        }
    }
    Ok(())
}

/// Shows how much of the time beyond that of sleeping containers is PostgreSQL's own start.
async fn against_bare_servers(bench: &mut Bench, case: &str) -> Run<()> {
    let (standbys, rounds, limit) = SIZES[0];
    let count = standbys as usize + 1;
    let dir = processes::work_dir()?;
    let backend = Containers::new(dir.path()).await?;
    let measure = async |side| {
        let began = Instant::now();
        let took = match side {
            0 => docker::bare(&backend.engine, &backend.template, count).await?,
            1 => {
                docker::start_bare_servers(&backend.engine, &backend.template, count).await?;
                ms(began)
            }
            _ => backend.ours(standbys).await?.0.streaming,
        };
        docker::sweep().await;
        Ok(took)
    };
    let [containers, servers, ours] = bench.alternate::<3>(bench.rounds(rounds), measure).await?;

    bench.report(case, &format!("bare containers {:.0} ms", Spread::of(&containers)));
    bench.compare(case, "ms", ("bare servers", &servers), &ours, Goal::AtMost(limit));
    Ok(())
}

/// Times startup until all primaries have joined and every node has been sampled once.
async fn mesh(bench: &mut Bench, case: &str, count: usize) -> Run<()> {
    let dir = processes::work_dir()?;
    let backend = Containers::new(dir.path()).await?;
    let topology = Topology::with_primaries(count, 0);

    // The groups' templates are made before.
    backend.lab(&topology).await?;
    docker::sweep().await;
    let rounds = bench.rounds(MESH_ROUNDS);
    let [bare, ours] = bench
        .alternate::<2>(rounds, async |side| {
            let took = match side {
                0 => docker::mesh(&backend.engine, &backend.template, count).await?,
                _ => backend.lab(&topology).await?.0.total,
            };
            docker::sweep().await;
            Ok(took)
        })
        .await?;

    bench.compare(
        case,
        "ms",
        ("bare servers and the same SQL", &bare),
        &ours,
        Goal::AtMost(MESH_LIMIT),
    );
    Ok(())
}

async fn as_processes(bench: &mut Bench, case: &str, standbys: u32, rounds: usize) -> Run<()> {
    let dir = processes::work_dir()?;
    let backend = Processes::new(dir.path()).await?;
    let count = standbys as usize;
    let mut turn = 0;
    let mut samples = Vec::new();
    let values = measured(bench, standbys, rounds, async |side| {
        turn += 1;
        let below = dir.path().join(format!("{turn}"));

        // The servers end with `_servers`; their files stay until the end.
        let (took, _servers) = match side {
            0 => processes::lower_bound(backend.programs.dir(), &backend.template, &below, count).await?,
            1 => {
                let took = backend.ours(standbys).await?;
                samples.push(took.total - took.streaming);
                (took.streaming, Vec::new())
            }
            _ => processes::manual_setup(backend.programs.dir(), &below, count).await?,
        };
        Ok(took)
    })
    .await?;
    evaluate(bench, case, &PROCESS, &values, standbys == STEADY);
    bench.report(
        case,
        &format!(
            "the first sample of every node took {:.0} ms more",
            Spread::of(&samples)
        ),
    );
    Ok(())
}

async fn in_docker(bench: &mut Bench, case: &str, standbys: u32, rounds: usize, goals: &Goals) -> Run<()> {
    let dir = processes::work_dir()?;
    let backend = Containers::new(dir.path()).await?;
    let count = standbys as usize;
    let mut samples = Vec::new();
    let values = measured(bench, standbys, rounds, async |side| {
        let took = match side {
            0 => docker::bare(&backend.engine, &backend.template, count + 1).await?,
            1 => {
                let took = backend.ours(standbys).await?.0;
                samples.push(took.total - took.streaming);
                took.streaming
            }
            _ => docker::manual_setup(&backend.engine, &backend.image.id, count).await?,
        };
        docker::sweep().await;
        Ok(took)
    })
    .await?;
    evaluate(bench, case, goals, &values, standbys == STEADY);
    bench.report(
        case,
        &format!(
            "the first sample of every node took {:.0} ms more",
            Spread::of(&samples)
        ),
    );
    Ok(())
}

/// Measures the three variants. When variance is evaluated, continues until enough rounds are undisturbed; twice as
/// many always suffice.
async fn measured(
    bench: &mut Bench,
    standbys: u32,
    rounds: usize,
    mut measure: impl AsyncFnMut(usize) -> Run<f64>,
) -> Run<[Vec<f64>; 3]> {
    let rounds = bench.rounds(rounds);
    let wanted = bench.rounds(UNDISTURBED_ROUNDS);
    let mut values = bench.alternate::<3>(rounds, &mut measure).await?;
    if standbys != STEADY || bench.has_time_budget() {
        return Ok(values);
    }

    loop {
        let [limit, ours, _] = &values;
        let left = (2 * rounds).saturating_sub(ours.len());
        let missing = wanted.saturating_sub(undisturbed(limit, ours).len()).min(left);
        if missing == 0 {
            return Ok(values);
        }

        let more = bench.alternate::<3>(missing, &mut measure).await?;
        for (side, more) in values.iter_mut().zip(more) {
            side.extend(more);
        }
    }
}

fn evaluate(bench: &mut Bench, case: &str, goals: &Goals, values: &[Vec<f64>; 3], steady: bool) {
    let [limit, ours, by_hand] = values;
    let case_of = |what: &str| format!("{case} / {what}");
    bench.compare(
        &case_of(goals.against),
        "ms",
        (goals.against, limit),
        ours,
        Goal::AtMost(goals.limit),
    );

    bench.compare(
        &case_of("by hand"),
        "ms",
        ("by hand", by_hand),
        ours,
        Goal::AtMost(goals.by_hand),
    );

    if steady && ours.len() > 1 {
        let calm = undisturbed(limit, ours);
        let all = Spread::of(ours);
        let kept = Spread::of(&calm);
        bench.report(
            case,
            &format!("in {} of {} rounds the machine itself was calm", calm.len(), ours.len()),
        );
        bench.goal(&case_of("slowest to fastest"), kept.max / kept.min, Goal::AtMost(1.5));
        bench.report(
            case,
            &format!(
                "slowest to fastest of all {} rounds: {:.2}",
                ours.len(),
                all.max / all.min
            ),
        );
    }
}

/// Keeps replab's times from the rounds in which the baseline was within 25% of its median, to exclude machine stalls.
/// At least half of the rounds are kept.
fn undisturbed(limit: &[f64], ours: &[f64]) -> Vec<f64> {
    let usual = 1.25 * Spread::of(limit).median;
    ours.iter()
        .zip(limit)
        .filter(|(_, limit)| **limit <= usual)
        .map(|(ours, _)| *ours)
        .collect()
}

/// What startups as processes share.
struct Processes {
    programs: Programs,
    dirs: Dirs,
    key: TemplateKey,
    template: PathBuf,
}

impl Processes {
    /// Makes the template by a first startup.
    async fn new(dir: &Path) -> Run<Self> {
        let programs = Programs::find(None, None)?;
        let dirs = Dirs {
            cache: dir.join("cache"),
            state: dir.join("state"),
        };
        let key = TemplateKey::load_or_create(&dirs.cache)?;
        let mut backend = Self {
            programs,
            dirs,
            key,
            template: PathBuf::new(),
        };
        backend.ours(1).await?;
        let template = clean::list_leftovers(&backend.dirs)
            .into_iter()
            .find(|one| one.kind == "template");
        backend.template =
            Path::new(&template.ok_or_else(|| BenchError::from("no template was made"))?.id).join("data");
        Ok(backend)
    }

    /// One startup; its servers are killed, its files stay.
    async fn ours(&self, standbys: u32) -> Run<StartupTimes> {
        let runtime = ProcessRuntime::new(
            owner::this_process_as_owner(owner::new_lab_id()),
            &self.dirs,
            self.programs.clone(),
        )?;
        let topology = Topology::primary_with_standbys(standbys);
        let (took, lab) = drive(runtime, &self.key, &topology).await?;
        lab.shutdown.cancel();
        let gone = join_all(topology.nodes.iter().map(|node| lab.runtime.kill(&node.name))).await;
        gone.into_iter().collect::<Result<Vec<()>, _>>()?;
        Ok(took)
    }
}

/// What startups in containers share.
struct Containers {
    engine: Engine,
    image: Image,
    key: TemplateKey,
    template: String,
}

impl Containers {
    /// Makes the template by a first startup, if this user hasn't one.
    async fn new(dir: &Path) -> Run<Self> {
        let (engine, image) = docker::engine_and_image().await?;
        let key = match replab::app::paths::xdg_base_dirs() {
            Ok(dirs) => TemplateKey::load_or_create(&dirs.cache)?,
            Err(_) => TemplateKey::load_or_create(dir)?,
        };
        let mut backend = Self {
            engine,
            image,
            key,
            template: String::new(),
        };
        backend.template = backend.ours(0).await?.1;
        docker::sweep().await;
        Ok(backend)
    }

    /// One startup, and the template's image.
    async fn ours(&self, standbys: u32) -> Run<(StartupTimes, String)> {
        self.lab(&Topology::primary_with_standbys(standbys)).await
    }

    async fn lab(&self, topology: &Topology) -> Run<(StartupTimes, String)> {
        let owner = owner::this_process_as_owner(owner::new_lab_id());
        let runtime = DockerRuntime::new(owner, self.engine.clone(), self.image.clone());
        let (took, lab) = drive(runtime, &self.key, topology).await?;
        let AnyRuntime::Docker(docker) = &lab.runtime else {
            unreachable!("the lab was created in Docker");
        };

        let template = docker
            .template_image_id()
            .ok_or_else(|| BenchError::from("no template was made"))?;
        replab_drive::tear_down_lab(&lab)
            .await
            .map_err(|why| BenchError::from(why.to_string()))?;
        Ok((took, template))
    }
}

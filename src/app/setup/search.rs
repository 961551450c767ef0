//! Tries the runtimes in order, and collects the reasons why they don't work.

use color_eyre::eyre::{Result, WrapErr as _};
use replab_pg::secret::TemplateKey;
use replab_runtime::docker::{Engine, EngineState, Image};
use replab_runtime::process::Programs;
use replab_runtime::process::fetch::tools::Tools;
use replab_runtime::{AnyRuntime, Dirs, RuntimeError, owner};
use tokio_util::task::TaskTracker;

use super::{
    LocalPrograms, Missing, NoRuntimeError, Pull, Requirements, RuntimeInfo, RuntimeNeeds, capacity,
    checked_docker_runtime, describe_runtime_error, error_with_hint, fetch_if_necessary, find_local_programs, image,
    print_notice, process_runtime, tools, waiting,
};
use crate::app::paths::xdg_base_dirs;
use crate::cli::GlobalOptions;

/// These notices fit on one line of an 80-column screen.
const PULL_FAILED: &str = "Docker couldn't download its image, so the nodes run as processes.";
const DOCKER_FAILED: &str = "The nodes run as processes, not in Docker. See `replab doctor`.";

type Found = (AnyRuntime, RuntimeInfo);

/// Finds the requested runtime. Its checks run as tasks of `probes`, which a cancelled caller awaits so that nothing is
/// left behind.
pub(crate) async fn find_runtime(common: &GlobalOptions, needs: RuntimeNeeds, probes: &TaskTracker) -> Result<Found> {
    let required = Requirements::from_options(common, needs)?;
    let dirs = xdg_base_dirs()?;
    capacity::check_writable(&dirs).map_err(error_with_hint)?;

    let lab = owner::new_lab_id();
    let key = TemplateKey::load_or_create(&dirs.cache).wrap_err("can't store the template key")?;
    let tools = match needs.patroni {
        Some(plan) => Some(tools::find_or_fetch_all(&required, plan, &dirs, &lab).await?),
        None => None,
    };

    let search = Search {
        required,
        dirs,
        lab,
        key,
        probes,
        agrees_to_fetch: None,
        error: NoRuntimeError::new(Vec::new()),
    };
    search.run(tools).await
}

enum WhyNotDocker {
    /// The options rule it out, or it isn't installed.
    NotExpected,
    /// The reason has no advice, because the lab may still work, and `doctor` has the fixes.
    Failed(String),
    PullPostponed(Box<Engine>),
    PullFailed,
}

struct Search<'a> {
    required: Requirements<'a>,
    dirs: Dirs,
    lab: String,
    key: TemplateKey,
    probes: &'a TaskTracker,
    /// The user's answer, if they were offered a download while the lab was waiting for Docker.
    agrees_to_fetch: Option<bool>,
    /// The result if nothing works.
    error: NoRuntimeError,
}

impl Search<'_> {
    async fn run(mut self, tools: Option<Tools>) -> Result<Found> {
        let needs = self.required.needs;
        if needs.prefers_processes
            && self.required.allows_process_runtime()
            && let Ok(LocalPrograms::Installed(programs)) = find_local_programs(&self.required, &self.dirs)
            && let Ok(found) = self.use_programs(programs, None).await
        {
            return Ok(found);
        }

        let why_not_docker = match self.try_docker().await {
            Ok(found) => return Ok(found),
            Err(why) => why,
        };
        if let Some(found) = self.try_processes(tools, &why_not_docker).await? {
            return Ok(found);
        }
        if let WhyNotDocker::PullPostponed(engine) = why_not_docker
            && let Ok(found) = self.try_download(&engine, Pull::Required).await
        {
            return Ok(found);
        }

        // Otherwise the error's first line names the version already.
        if self.error.missing == Missing::AnyRuntime
            && let Some(least) = needs.min_version
        {
            self.error
                .tried
                .push(format!("  the lesson needs PostgreSQL {least} or newer"));
        }
        Err(self.error.into())
    }

    async fn try_docker(&mut self) -> Result<Found, WhyNotDocker> {
        if !self.required.allows_docker() {
            return Err(WhyNotDocker::NotExpected);
        }

        let engine = match Box::pin(waiting::connect(&self.required, &self.dirs)).await {
            Ok(engine) => engine,
            Err(failure) => return Err(self.record_connect_failure(failure)),
        };

        let search = Box::pin(image::find(&self.required, &engine));
        match waiting::for_slow_engine(&self.required, &engine, search).await {
            Ok(Some(image)) => self.try_image(&engine, image).await,
            Ok(None) => match Pull::for_lab(&self.required, &self.dirs) {
                Pull::Postponed => Err(WhyNotDocker::PullPostponed(Box::new(engine))),
                pull => self.try_download(&engine, pull).await,
            },
            Err(why) => Err(self.record_docker_failure(&why)),
        }
    }

    fn record_connect_failure(&mut self, failure: waiting::NotConnected) -> WhyNotDocker {
        self.agrees_to_fetch = failure.agrees_to_fetch;
        self.error
            .tried
            .push(describe_runtime_error("docker", &failure.error.cause));
        if failure.error.state == EngineState::Unusable && Engine::is_absent() {
            WhyNotDocker::NotExpected
        } else {
            WhyNotDocker::Failed(failure.error.summary())
        }
    }

    async fn try_download(&mut self, engine: &Engine, pull: Pull) -> Result<Found, WhyNotDocker> {
        match image::download(&self.required, &self.dirs, engine, pull).await {
            Ok(Some(image)) => self.try_image(engine, image).await,
            Ok(None) => {
                let line = "  docker: the pull failed; `replab doctor` says how to get the image";
                self.error.tried.push(line.to_owned());
                Err(WhyNotDocker::PullFailed)
            }
            Err(why) => Err(self.record_docker_failure(&why)),
        }
    }

    async fn try_image(&mut self, engine: &Engine, image: Image) -> Result<Found, WhyNotDocker> {
        let info = self.info("docker", image.name.clone());
        let checks = checked_docker_runtime(&self.required, engine, image, &self.lab, self.probes);
        match waiting::for_slow_engine(&self.required, engine, Box::pin(checks)).await {
            Ok(runtime) => Ok((runtime, info)),
            Err(why) => Err(self.record_docker_failure(&why)),
        }
    }

    fn record_docker_failure(&mut self, why: &RuntimeError) -> WhyNotDocker {
        self.error.tried.insert(0, describe_runtime_error("docker", why));
        WhyNotDocker::Failed(format!("not using Docker ({why})"))
    }

    /// Fails if there are programs but they can't be used, unless an image would still help.
    async fn try_processes(&mut self, tools: Option<Tools>, why_not_docker: &WhyNotDocker) -> Result<Option<Found>> {
        let Some(programs) = self.find_or_fetch_programs().await else {
            return Ok(None);
        };

        let common = self.required.common;
        let notice = match why_not_docker {
            WhyNotDocker::Failed(reason) => {
                let dir = programs.dir().display();
                print_notice(common, &format!("{reason}; using the programs in {dir}"));
                common.prefers_docker.then_some(DOCKER_FAILED)
            }
            WhyNotDocker::PullFailed => Some(PULL_FAILED),
            WhyNotDocker::NotExpected | WhyNotDocker::PullPostponed(_) => None,
        };

        let lacks_only_an_image = matches!(
            why_not_docker,
            WhyNotDocker::PullPostponed(_) | WhyNotDocker::PullFailed
        );
        match self.use_programs(programs, tools).await {
            Ok((runtime, info)) => Ok(Some((runtime, RuntimeInfo { notice, ..info }))),
            Err(why) if lacks_only_an_image => {
                self.error.tried.push(describe_runtime_error("process", &why));
                Ok(None)
            }
            Err(why) => Err(error_with_hint(why)),
        }
    }

    async fn find_or_fetch_programs(&mut self) -> Option<Programs> {
        if !self.required.allows_process_runtime() {
            return None;
        }

        let local = find_local_programs(&self.required, &self.dirs);
        if local.is_err()
            && self.required.common.postgres.is_none()
            && let Some(major) = self.required.needs.min_version
        {
            self.error.missing = Missing::Version(major);
        }

        let programs = match local {
            Ok(local) => fetch_if_necessary(local, self.agrees_to_fetch, &self.required, &self.dirs, &self.lab).await,
            Err(why) => Err(why),
        };
        if let Err(why) = &programs {
            self.error.tried.push(describe_runtime_error("process", why));
        }
        programs.ok()
    }

    async fn use_programs(&self, programs: Programs, tools: Option<Tools>) -> Result<Found, RuntimeError> {
        let info = self.info("process", programs.dir().display().to_string());
        let runtime = process_runtime(self.required.common, programs, tools, &self.dirs, &self.lab).await?;
        Ok((runtime, info))
    }

    fn info(&self, kind: &'static str, source: String) -> RuntimeInfo {
        RuntimeInfo {
            lab: self.lab.clone(),
            kind,
            source,
            key: self.key.clone(),
            notice: None,
        }
    }
}

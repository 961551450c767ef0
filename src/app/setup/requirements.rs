//! Validates the command-line options against a lesson's requirements. `--runtime auto` chooses only among the runtimes
//! that they allow.

use std::path::Path;

use color_eyre::eyre::Result;
use replab_data::POSTGRES;
use replab_data::nodes::topology::Topology;
use replab_data::patroni::PatroniPlan;
use replab_pg::versions::{self, VersionRequirement};
use replab_runtime::RuntimeError;
use replab_runtime::docker::{self, Engine, Image, ImageChoice};

use crate::app::setup::NoRuntimeError;
use crate::cli::{GlobalOptions, RuntimeChoice, UsageError};

/// What a lab needs of its runtime.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct RuntimeNeeds {
    /// The oldest major version of PostgreSQL that it works with.
    pub min_version: Option<u32>,
    /// Links between nodes that can be faulted.
    pub links: bool,
    /// Per-server CPU limits, which processes have only on Linux.
    pub cpu_limits: bool,
    /// Whether an installed PostgreSQL is tried before Docker, for a quick start.
    pub prefers_processes: bool,
    /// Whether the lab has a screen. It then pulls an image rather than fetching PostgreSQL.
    pub has_screen: bool,
    /// Patroni and etcd, which only processes support.
    pub patroni: Option<PatroniPlan>,
}

/// Refuses settings with which the cluster can't run.
pub(crate) fn validate_settings(topology: &Topology) -> Result<()> {
    let too_low = topology.too_low_settings();
    if too_low.is_empty() {
        return Ok(());
    }

    let lines: Vec<String> = too_low.iter().map(ToString::to_string).collect();
    Err(UsageError(lines.join("\n")).into())
}

/// The options that choose a runtime, and what the lab needs of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Requirements<'a> {
    pub common: &'a GlobalOptions,
    pub needs: RuntimeNeeds,
}

impl<'a> Requirements<'a> {
    /// Refuses options that contradict each other, or a version that is too old for the lab.
    pub(crate) fn from_options(common: &'a GlobalOptions, needs: RuntimeNeeds) -> Result<Self> {
        if let Some(why) = describe_option_conflict(common) {
            return Err(UsageError(why).into());
        }

        if let Some(named) = common.postgres {
            versions::check_major_with_warning(named)
                .map_err(|why| NoRuntimeError::new(vec![format!("  --postgres {named}: {why}")]))?;
            if let Some(min_version) = needs.min_version
                && named < min_version
            {
                let why = format!(
                    "  --postgres {named}: the lesson needs PostgreSQL {min_version} or newer; ask for --postgres {min_version}"
                );
                return Err(NoRuntimeError::new(vec![why]).into());
            }
        }

        let required = Self { common, needs };
        if required.needs_containers() && !required.allows_docker() {
            let why = "  process: the lesson limits each server's CPU time, which needs containers on this system; omit --runtime and --pg-bin";
            return Err(NoRuntimeError::new(vec![why.to_owned()]).into());
        }
        if needs.patroni.is_some() && !required.allows_process_runtime() {
            let why = "Patroni isn't supported in containers; omit --runtime docker and --image";
            return Err(UsageError(why.to_owned()).into());
        }
        Ok(required)
    }

    pub(crate) fn allows_docker(&self) -> bool {
        self.common.runtime != RuntimeChoice::Process && self.common.pg_bin.is_none() && self.needs.patroni.is_none()
    }

    pub(crate) fn allows_process_runtime(&self) -> bool {
        self.common.runtime != RuntimeChoice::Docker && self.common.image.is_none() && !self.needs_containers()
    }

    fn needs_containers(&self) -> bool {
        self.needs.cpu_limits && !replab_runtime::process::supports_cpu_limits()
    }

    /// The directory with PostgreSQL's programs, if the user named one.
    pub(crate) fn bin_dir(&self) -> Option<&'a Path> {
        self.common.pg_bin.as_deref()
    }

    pub(crate) fn version_requirement(&self) -> VersionRequirement {
        VersionRequirement {
            exact: self.common.postgres,
            minimum: self.needs.min_version,
        }
    }

    /// The image to look for.
    pub(crate) fn image_choice(&self) -> ImageChoice {
        let default_major = POSTGRES.max(self.needs.min_version.unwrap_or(POSTGRES));
        let major = self.common.postgres.unwrap_or(default_major);
        ImageChoice {
            explicit: self.common.image.clone(),
            major,
        }
    }

    /// The local image, if any. Rejects one with an unsuitable version.
    pub(crate) async fn local_image(&self, engine: &Engine) -> replab_runtime::Result<Option<Image>> {
        docker::find_image(engine, &self.image_choice())
            .await?
            .map(|image| self.validate_image(image))
            .transpose()
    }

    /// Rejects an image with an unsuitable version.
    pub(crate) fn validate_image(&self, image: Image) -> replab_runtime::Result<Image> {
        let Image { name, major, .. } = &image;
        let wanted = self.version_requirement();
        if wanted.accepts(*major) {
            return Ok(image);
        }

        let (why, hint) = match wanted.exact {
            Some(exact) => (
                format!("it has PostgreSQL {major}, but --postgres {exact} asks for {exact}"),
                format!("omit --image, or name an image of PostgreSQL {exact}"),
            ),
            None => (
                format!("it has PostgreSQL {major}, which is too old for the lesson"),
                format!(
                    "name an image of PostgreSQL {} or newer",
                    wanted.minimum.unwrap_or_default()
                ),
            ),
        };
        Err(RuntimeError::new(format!("use image {name}"), why).with_hint(hint))
    }

    /// Refuses to pull or build an image of a version that replab doesn't know, unless the user named it.
    pub(crate) fn check_may_fetch(&self, choice: &ImageChoice) -> replab_runtime::Result<()> {
        let named = choice.explicit.is_some() || self.common.postgres.is_some();
        match versions::check_major_with_warning(choice.major) {
            Ok(Some(why)) if !named => {
                let refusal = RuntimeError::new(format!("get an image of PostgreSQL {}", choice.major), why);
                Err(refusal.with_hint("name a local one: --image IMAGE"))
            }
            _ => Ok(()),
        }
    }
}

fn describe_option_conflict(common: &GlobalOptions) -> Option<String> {
    let image = common.image.is_some();
    let bin_dir = common.pg_bin.is_some();
    let text = match common.runtime {
        _ if image && bin_dir => "--image is for containers and --pg-bin for processes: use only one of them",
        RuntimeChoice::Process if image => {
            "--image is for containers, but --runtime process asks for processes: use only one of them"
        }
        RuntimeChoice::Docker if bin_dir => {
            "--pg-bin is for processes, but --runtime docker asks for containers: use only one of them"
        }
        _ => return None,
    };
    Some(text.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn common(
        runtime: RuntimeChoice,
        image: Option<&str>,
        pg_bin: Option<&str>,
        postgres: Option<u32>,
    ) -> GlobalOptions {
        let image = image.map(str::to_owned);
        let pg_bin = pg_bin.map(Into::into);
        GlobalOptions {
            runtime,
            image,
            pg_bin,
            postgres,
            ..GlobalOptions::default()
        }
    }

    #[test]
    fn auto_chooses_only_allowed_runtimes() {
        use RuntimeChoice::{Auto, Docker, Process};
        for (runtime, image, pg_bin, docker, process) in [
            (Auto, None, None, true, true),
            (Auto, Some("x"), None, true, false),
            (Auto, None, Some("/x"), false, true),
            (Docker, Some("x"), None, true, false),
            (Process, None, Some("/x"), false, true),
        ] {
            let common = common(runtime, image, pg_bin, Some(18));
            let required = Requirements::from_options(&common, RuntimeNeeds::default()).expect("no contradiction");
            assert_eq!(
                (required.allows_docker(), required.allows_process_runtime()),
                (docker, process),
                "{common:?}"
            );
        }

        for (runtime, image, pg_bin) in [
            (Auto, Some("x"), Some("/x")),
            (Process, Some("x"), None),
            (Docker, None, Some("/x")),
        ] {
            let common = common(runtime, image, pg_bin, None);
            let why = Requirements::from_options(&common, RuntimeNeeds::default()).expect_err("contradictory options");
            assert!(
                why.is::<UsageError>() && why.to_string().contains("use only one of them"),
                "{why}"
            );
        }
    }

    #[test]
    fn explicit_version_is_used_or_rejected() {
        let min_version = |min_version| RuntimeNeeds {
            min_version: Some(min_version),
            ..RuntimeNeeds::default()
        };
        let named = common(RuntimeChoice::Auto, None, None, Some(17));
        let why = Requirements::from_options(&named, min_version(18))
            .expect_err("too old")
            .to_string();
        assert!(
            why.contains("needs PostgreSQL 18") && why.contains("--postgres 18"),
            "{why}"
        );
        let old = common(RuntimeChoice::Auto, None, None, Some(14));
        assert!(
            Requirements::from_options(&old, RuntimeNeeds::default())
                .expect_err("too old")
                .to_string()
                .contains("too old")
        );
        let open = common(RuntimeChoice::Auto, None, None, None);
        let major = |min_version| {
            Requirements::from_options(
                &open,
                RuntimeNeeds {
                    min_version,
                    ..RuntimeNeeds::default()
                },
            )
            .expect("no contradiction")
            .image_choice()
            .major
        };

        assert_eq!(
            (major(None), major(Some(15)), major(Some(POSTGRES + 1))),
            (POSTGRES, POSTGRES, POSTGRES + 1)
        );
        assert_eq!(
            Requirements::from_options(&named, min_version(16))
                .expect("no contradiction")
                .image_choice()
                .major,
            17
        );
    }
}

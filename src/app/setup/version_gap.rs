//! Which lessons need a newer PostgreSQL than a lab can get on this machine. Nothing is downloaded to find that out.

use std::collections::BTreeSet;

use replab_runtime::docker::Engine;
use replab_scenario::Scenario;

use super::{Requirements, RuntimeNeeds, find_local_programs};
use crate::app::paths::xdg_base_dirs;
use crate::cli::GlobalOptions;

/// Labs run here, but some lessons need a newer PostgreSQL.
#[derive(Clone, Debug)]
pub(crate) struct VersionGap {
    /// The oldest major version that a lesson needs and no lab can get.
    from: u32,
    /// How to get it.
    pub hint: String,
}

impl VersionGap {
    /// None if none of these lessons is known to lack its version, or if no lab can run at all. `engine` is the Docker
    /// engine, if one is reachable.
    pub(crate) async fn find(common: &GlobalOptions, engine: Option<&Engine>, lessons: &[Scenario]) -> Option<Self> {
        let required = Requirements::from_options(common, RuntimeNeeds::default()).ok()?;
        let minimums: BTreeSet<u32> = lessons.iter().filter_map(min_major).collect();
        let gap_above = |major: u32, hint: &str| {
            let from = *minimums.iter().find(|minimum| **minimum > major)?;
            Some(Self {
                from,
                hint: hint.to_owned(),
            })
        };
        if let Some(named) = common.postgres {
            return gap_above(named, "omit --postgres, or name a newer version");
        }

        if let Some(engine) = engine
            && required.allows_docker()
        {
            // Unless an image is named, the lab pulls or builds the one that it needs.
            common.image.as_ref()?;
            let image = required.local_image(engine).await.ok()??;
            return gap_above(image.major, "omit --image, or name a newer image");
        }

        if !required.allows_process_runtime() {
            return None;
        }

        let dirs = xdg_base_dirs().ok()?;
        let find = |min_version| {
            let needs = RuntimeNeeds {
                min_version,
                ..RuntimeNeeds::default()
            };
            find_local_programs(&Requirements { common, needs }, &dirs)
        };

        // Without any usable programs, no lab can run at all.
        find(None).ok()?;
        minimums.iter().find_map(|&from| {
            let hint = find(Some(from)).err()?.hint?;
            Some(Self { from, hint })
        })
    }

    /// Like [`Self::find`], but connects to the engine itself.
    pub(crate) async fn connect_and_find(common: &GlobalOptions, lessons: &[Scenario]) -> Option<Self> {
        Self::find(common, Engine::connect().await.ok().as_ref(), lessons).await
    }

    /// The major version that this lesson needs, if no lab can get it.
    pub(crate) fn missing_major(&self, lesson: &Scenario) -> Option<u32> {
        min_major(lesson).filter(|major| *major >= self.from)
    }

    /// "2 lessons need a newer PostgreSQL".
    pub(crate) fn summary(&self, lessons: &[Scenario]) -> String {
        match lessons.iter().filter_map(|lesson| self.missing_major(lesson)).count() {
            1 => "1 lesson needs a newer PostgreSQL".to_owned(),
            count => format!("{count} lessons need a newer PostgreSQL"),
        }
    }

    /// The lessons' numbers by version: "version 16 for 27, 28; version 17 for 13".
    pub(crate) fn numbers_by_version(&self, lessons: &[Scenario]) -> String {
        let majors: BTreeSet<u32> = lessons.iter().filter_map(|lesson| self.missing_major(lesson)).collect();
        let part = |major: u32| {
            let needing = lessons
                .iter()
                .filter(|lesson| self.missing_major(lesson) == Some(major));
            let numbers: Vec<&str> = needing
                .filter_map(|lesson| lesson.script.file_stem().split('-').next())
                .collect();
            format!("version {major} for {}", numbers.join(", "))
        };
        majors.into_iter().map(part).collect::<Vec<_>>().join("; ")
    }
}

fn min_major(lesson: &Scenario) -> Option<u32> {
    lesson.requires.max(lesson.topology.min_postgres_major())
}

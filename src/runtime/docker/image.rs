//! Finds and checks the base image.

use std::time::Duration;

use bollard::models::{ContainerCreateBody, ImageInspect};
use bollard::query_parameters::{InspectImageOptions, LogsOptionsBuilder};
use futures_util::StreamExt;
use replab_data::POSTGRES;
use replab_pg::versions;

use super::confine;
use super::connection::Engine;
use super::container::Container;
use super::failure::{error_with_hint, none_if_not_found, runtime_error};
use crate::{Result, owner};

const VERSION_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageChoice {
    /// An image that the user named; nothing else is tried then.
    pub explicit: Option<String>,
    /// PostgreSQL's major version, if no image is named.
    pub major: u32,
}

impl Default for ImageChoice {
    fn default() -> Self {
        Self {
            explicit: None,
            major: POSTGRES,
        }
    }
}

impl ImageChoice {
    fn candidate_image_names(&self) -> Vec<String> {
        let mut names = vec![self.registry_image_name()];
        if self.explicit.is_none() {
            names.push(self.locally_built_image_name());
        }
        names
    }

    /// The image that a pull asks for.
    pub fn registry_image_name(&self) -> String {
        self.explicit
            .clone()
            .unwrap_or_else(|| format!("postgres:{}", self.major))
    }

    /// What to build if the named image is one that only the recipe builds, and no registry has.
    pub fn as_local_build(&self) -> Option<Self> {
        let major = self.explicit.as_ref()?.strip_prefix("replab/postgres:")?.parse().ok()?;
        Some(Self { explicit: None, major })
    }

    pub(super) fn locally_built_image_name(&self) -> String {
        format!("replab/postgres:{}", self.major)
    }
}

/// A usable base image on this machine.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Image {
    pub name: String,
    /// Its exact id.
    pub id: String,
    /// PostgreSQL's major version in it.
    pub major: u32,
    /// A warning if this version is newer than the tested ones.
    pub warning: Option<String>,
    pub(super) volumes: Vec<String>,
}

/// The image if this machine has it; an error if it can't be used.
pub async fn find_image(engine: &Engine, choice: &ImageChoice) -> Result<Option<Image>> {
    for name in choice.candidate_image_names() {
        let found = engine.docker.inspect_image(&name, None::<InspectImageOptions>).await;
        if let Some(found) = none_if_not_found(found, &format!("look for image {name}"))? {
            return validate_postgres_image(engine, name, found).await.map(Some);
        }
    }
    Ok(None)
}

async fn validate_postgres_image(engine: &Engine, name: String, found: ImageInspect) -> Result<Image> {
    let what = format!("use image {name}");
    let id = found
        .id
        .ok_or_else(|| runtime_error(&what, "the engine returned no id"))?;
    let config = found.config.unwrap_or_default();
    let volumes = config.volumes.unwrap_or_default();
    let declared = config
        .env
        .iter()
        .flatten()
        .find_map(|pair| pair.strip_prefix("PG_MAJOR="));

    let major = match declared.and_then(|major| major.parse().ok()) {
        Some(major) => major,
        None => query_postgres_major(engine, &id, &volumes, &what).await?,
    };
    let warning = versions::check_major_with_warning(major)
        .map_err(|why| error_with_hint(&what, why, "choose another version: --postgres 18"))?;

    Ok(Image {
        name,
        id,
        major,
        warning,
        volumes,
    })
}

/// Runs `postgres --version` in a container of that image. There is no lab yet, so this process alone is the
/// container's owner.
async fn query_postgres_major(engine: &Engine, image: &str, volumes: &[String], operation: &str) -> Result<u32> {
    let body = confine::offline_container_body(
        image,
        volumes,
        &["postgres"],
        &owner::this_process_as_owner(owner::new_lab_id()),
    );

    let body = ContainerCreateBody {
        cmd: Some(vec!["--version".to_owned()]),
        ..body
    };

    let container = Container::create(engine, body, operation).await?;
    let output = run_and_capture_output(&container).await;
    container.remove().await?;
    let output = output?;

    let major = versions::parse_version(&output).map(|(_, major)| major);
    major.ok_or_else(|| runtime_error(operation, format!("`postgres --version` says: {output}")))
}

/// Runs the container to its end.
async fn run_and_capture_output(container: &Container) -> Result<String> {
    container.start().await?;
    container.wait_for_exit_code_within(VERSION_TIMEOUT).await?;

    let options = LogsOptionsBuilder::new().stdout(true).stderr(true).build();
    let parts = container
        .docker
        .logs(&container.id, Some(options))
        .filter_map(async |part| part.ok());
    let output: String = parts.map(|part| part.to_string()).collect().await;
    Ok(output.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn official_image_is_preferred() {
        assert_eq!(
            ImageChoice::default().candidate_image_names(),
            ["postgres:18", "replab/postgres:18"]
        );
        let named = ImageChoice {
            explicit: Some("my/pg".into()),
            major: 17,
        };
        assert_eq!(
            (named.candidate_image_names(), named.as_local_build()),
            (vec!["my/pg".to_owned()], None)
        );
        let ours = ImageChoice {
            explicit: Some("replab/postgres:16".into()),
            major: 18,
        };
        assert_eq!(
            ours.as_local_build(),
            Some(ImageChoice {
                explicit: None,
                major: 16
            })
        );
    }

    #[test]
    fn parses_version() {
        assert_eq!(
            versions::parse_version("postgres (PostgreSQL) 17.11 (Debian 17.11-1)"),
            Some(("17.11", 17))
        );
        assert_eq!(
            versions::parse_version("postgres (PostgreSQL) 19beta1"),
            Some(("19beta1", 19))
        );
        assert_eq!(versions::parse_version("sh: postgres: not found"), None);
    }
}

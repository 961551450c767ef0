//! Finds and checks the base image.

use std::time::Duration;

use bollard::Docker;
use bollard::models::{ContainerCreateBody, ImageInspect};
use bollard::query_parameters::LogsOptionsBuilder;
use futures_util::StreamExt;

use super::confine;
use super::connection::Engine;
use super::container::Container;
use super::failure::{hinted, plain, unless_missing};
use crate::model::POSTGRES;
use crate::runtime::{Result, owner, versions};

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
        Self { explicit: None, major: POSTGRES }
    }
}

impl ImageChoice {
    fn names(&self) -> Vec<String> {
        let built = self.explicit.is_none().then(|| self.built_name());
        [self.pulled_name()].into_iter().chain(built).collect()
    }

    pub(super) fn pulled_name(&self) -> String {
        self.explicit.clone().unwrap_or_else(|| format!("postgres:{}", self.major))
    }

    /// What to build if the named image is one that only the recipe builds, and no registry has.
    pub fn buildable(&self) -> Option<Self> {
        let major = self.explicit.as_ref()?.strip_prefix("replab/postgres:")?.parse().ok()?;
        Some(Self { explicit: None, major })
    }

    pub(super) fn built_name(&self) -> String {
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
    for name in choice.names() {
        let found = engine.docker.inspect_image(&name).await;
        if let Some(found) = unless_missing(found, &format!("look for image {name}"))? {
            return check(&engine.docker, name, found).await.map(Some);
        }
    }
    Ok(None)
}

async fn check(docker: &Docker, name: String, found: ImageInspect) -> Result<Image> {
    let what = format!("use image {name}");
    let id = found.id.ok_or_else(|| plain(&what, "the engine returned no id"))?;
    let config = found.config.unwrap_or_default();
    let volumes = config.volumes.unwrap_or_default();
    let declared = config.env.iter().flatten().find_map(|pair| pair.strip_prefix("PG_MAJOR="));
    let major = match declared.and_then(|major| major.parse().ok()) {
        Some(major) => major,
        None => query_major(docker, &id, &volumes, &what).await?,
    };
    let warning =
        versions::validate(major).map_err(|why| hinted(&what, why, "choose another version: --postgres 18"))?;
    Ok(Image { name, id, major, warning, volumes })
}

/// Runs `postgres --version` in a container of that image. There is no lab yet, so this process alone is the container's owner.
async fn query_major(docker: &Docker, image: &str, volumes: &[String], what: &str) -> Result<u32> {
    let body = confine::offline(image, volumes, &["postgres"], &owner::current(owner::new_lab_id()));
    let body = ContainerCreateBody { cmd: Some(vec!["--version".to_owned()]), ..body };
    let container = Container::create(docker, body, what).await?;
    let output = output_of(&container).await;
    container.remove().await?;
    let output = output?;
    let major = versions::parse_version(&output).map(|(_, major)| major);
    major.ok_or_else(|| plain(what, format!("`postgres --version` says: {output}")))
}

/// Runs the container to its end.
async fn output_of(container: &Container) -> Result<String> {
    container.start().await?;
    container.stopped_within(VERSION_TIMEOUT).await?;
    let options = LogsOptionsBuilder::new().stdout(true).stderr(true).build();
    let parts = container.docker.logs(&container.id, Some(options)).filter_map(async |part| part.ok());
    Ok(parts.map(|part| part.to_string()).collect::<String>().await.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn official_image_is_preferred() {
        assert_eq!(ImageChoice::default().names(), ["postgres:18", "replab/postgres:18"]);
        let named = ImageChoice { explicit: Some("my/pg".into()), major: 17 };
        assert_eq!((named.names(), named.buildable()), (vec!["my/pg".to_owned()], None));
        let ours = ImageChoice { explicit: Some("replab/postgres:16".into()), major: 18 };
        assert_eq!(ours.buildable(), Some(ImageChoice { explicit: None, major: 16 }));
    }

    #[test]
    fn parses_version() {
        assert_eq!(versions::parse_version("postgres (PostgreSQL) 17.11 (Debian 17.11-1)"), Some(("17.11", 17)));
        assert_eq!(versions::parse_version("postgres (PostgreSQL) 19beta1"), Some(("19beta1", 19)));
        assert_eq!(versions::parse_version("sh: postgres: not found"), None);
    }
}

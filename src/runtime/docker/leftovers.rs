//! Finds and removes what labs left on an engine. Everything is inspected again by its exact id before it is removed.

use bollard::Docker;
use bollard::query_parameters::{ListImagesOptionsBuilder, RemoveImageOptionsBuilder};
use futures_util::future::join_all;

use super::connection::Engine;
use super::container::Container;
use super::failure::{ErrorContext as _, plain, unless_missing};
use super::labels::{self, Labels};
use super::{listing, network};
use crate::runtime::{Leftover, Owner, Result};

const CONTAINER: &str = "container";
const NETWORK: &str = "network";
const TEMPLATE_IMAGE: &str = "template image";

/// The containers and networks of all labs, containers first, because a network in use can't be removed. `alive` reports whether an owner still runs.
pub async fn leftovers(engine: &Engine, alive: impl Fn(&Owner) -> bool) -> Result<Vec<Leftover>> {
    let docker = &engine.docker;
    let (nodes, makers, networks) = tokio::try_join!(
        containers(docker, labels::LAB),
        containers(docker, labels::MAKER),
        networks(docker, labels::LAB)
    )?;
    // Nodes have a blank `MAKER` label and are in the first list already.
    let makers = makers.into_iter().filter(|found| labels::non_empty(&found.labels, labels::MAKER).is_some());
    let ours = nodes.into_iter().chain(makers).chain(networks).filter(|found| labels::is_ours(&found.labels));
    let leftover = |DockerResource { kind, id, name, labels }| {
        let owner = labels::owner_of(&labels);
        Leftover { kind: kind.to_owned(), id, name, alive: owner.as_ref().is_some_and(&alive), owner }
    };
    Ok(ours.map(leftover).collect())
}

/// The template images and relay images, a cache that all labs share.
pub async fn templates(engine: &Engine) -> Result<Vec<Leftover>> {
    let options = ListImagesOptionsBuilder::new().filters(&labels::filter(labels::TEMPLATE)).build();
    let found = engine.docker.list_images(Some(options)).await.failed("list images")?;
    let listed = found.into_iter().map(|image| {
        let name = image.repo_tags.first().cloned().unwrap_or_else(|| "(without a name)".to_owned());
        Leftover::cached(TEMPLATE_IMAGE, image.id, name)
    });
    Ok(listed.collect())
}

/// Removes one leftover; succeeds if it is gone. Things without replab's label are refused.
pub async fn remove(engine: &Engine, leftover: &Leftover) -> Result<()> {
    let docker = &engine.docker;
    match leftover.kind.as_str() {
        CONTAINER => remove_container(docker, &leftover.id, labels::is_ours).await,
        NETWORK => network::remove(docker, &leftover.id, labels::is_ours).await,
        TEMPLATE_IMAGE => remove_template(docker, &leftover.id).await,
        kind => Err(plain(format!("remove {}", leftover.name), format!("a {kind} is not a Docker resource"))),
    }
}

pub(super) async fn remove_lab(docker: &Docker, lab: &str) -> Result<()> {
    let ours = |labels: &Labels| labels::non_empty(labels, labels::LAB) == Some(lab);
    let label = labels::with_lab(lab);
    let found = containers(docker, &label).await?;
    let removed = join_all(found.iter().map(|container| remove_container(docker, &container.id, ours))).await;
    for found in networks(docker, &label).await? {
        network::remove(docker, &found.id, ours).await?;
    }
    removed.into_iter().collect()
}

/// A container or a network.
struct DockerResource {
    kind: &'static str,
    id: String,
    name: String,
    labels: Labels,
}

async fn containers(docker: &Docker, label: &str) -> Result<Vec<DockerResource>> {
    let listed = listing::containers(docker, label).await.failed("list containers")?;
    let found = listed.into_iter().filter_map(|container| {
        let name = container.names.unwrap_or_default().into_iter().next().unwrap_or_default();
        let (name, labels) = (name.trim_start_matches('/').to_owned(), container.labels.unwrap_or_default());
        Some(DockerResource { kind: CONTAINER, id: container.id?, name, labels })
    });
    Ok(found.collect())
}

async fn networks(docker: &Docker, label: &str) -> Result<Vec<DockerResource>> {
    let found = network::list(docker, label).await?.into_iter().filter_map(|network| {
        let (name, labels) = (network.name.unwrap_or_default(), network.labels.unwrap_or_default());
        Some(DockerResource { kind: NETWORK, id: network.id?, name, labels })
    });
    Ok(found.collect())
}

async fn remove_container(docker: &Docker, id: &str, ours: impl Fn(&Labels) -> bool) -> Result<()> {
    let container = Container::new(docker, id, &format!("remove container {id}"));
    let Some((exact_id, labels)) = container.find().await? else { return Ok(()) };
    if exact_id.as_deref() != Some(id) {
        return Err(plain(container.what, "that is not its exact id"));
    }
    if !ours(&labels) {
        return Err(plain(container.what, "it doesn't carry replab's label"));
    }
    container.remove().await
}

async fn remove_template(docker: &Docker, id: &str) -> Result<()> {
    let what = format!("remove template image {id}");
    let Some(found) = unless_missing(docker.inspect_image(id).await, &what)? else { return Ok(()) };
    let labels = found.config.and_then(|config| config.labels).unwrap_or_default();
    if found.id.as_deref() != Some(id) || labels::non_empty(&labels, labels::TEMPLATE).is_none() {
        return Err(plain(what, "it doesn't carry replab's label"));
    }
    let options = RemoveImageOptionsBuilder::new().force(false).build();
    unless_missing(docker.remove_image(id, Some(options), None).await, &what).map(drop)
}

//! Finds and removes what labs left on an engine. Everything is inspected again by its exact id before it is removed.

use bollard::Docker;
use bollard::models::ContainerSummaryStateEnum as State;
use bollard::query_parameters::{InspectImageOptions, ListImagesOptionsBuilder, RemoveImageOptionsBuilder};
use futures_util::future::join_all;

use super::connection::Engine;
use super::container::Container;
use super::failure::{ErrorContext as _, none_if_not_found, runtime_error};
use super::labels::{self, Labels};
use super::{listing, network, store};
use crate::{Leftover, Owner, Result};

const CONTAINER: &str = "container";
const NETWORK: &str = "network";
const VOLUME: &str = "volume";
const TEMPLATE_IMAGE: &str = "template image";

/// The containers, networks and volumes of all labs. Containers come first, because what they use can't be removed
/// before them.
pub async fn list_leftovers(engine: &Engine, is_owner_alive: impl Fn(&Owner) -> bool) -> Result<Vec<Leftover>> {
    let docker = &engine.docker;
    let (nodes, makers, networks, volumes) = tokio::try_join!(
        list_labelled_containers(docker, labels::LAB),
        list_labelled_containers(docker, labels::MAKER),
        list_labelled_networks(docker, labels::LAB),
        store::list(docker, labels::LAB)
    )?;

    let volumes = volumes.into_iter().map(|volume| DockerResource {
        kind: VOLUME,
        id: volume.name.clone(),
        name: volume.name,
        labels: volume.labels,
    });

    // Nodes have a blank `MAKER` label and are in the first list already.
    let makers = makers
        .into_iter()
        .filter(|found| labels::non_empty_value(&found.labels, labels::MAKER).is_some());
    let ours = nodes
        .into_iter()
        .chain(makers)
        .chain(networks)
        .chain(volumes)
        .filter(|found| labels::has_replab_label(&found.labels));

    let leftover = |DockerResource { kind, id, name, labels }| {
        let owner = labels::owner_of(&labels);
        Leftover {
            kind: kind.to_owned(),
            id,
            name,
            alive: owner.as_ref().is_some_and(&is_owner_alive),
            owner,
        }
    };
    Ok(ours.map(leftover).collect())
}

/// Whether a container of this lab is running or frozen.
pub async fn has_running_containers(engine: &Engine, lab: &str) -> Result<bool> {
    let label = format!("{}={lab}", labels::LAB);
    let found = listing::list_containers(&engine.docker, &label)
        .await
        .failed("list containers")?;
    Ok(found
        .iter()
        .any(|container| matches!(container.state, Some(State::RUNNING | State::PAUSED))))
}

/// The template images and relay images, a cache that all labs share.
pub async fn list_cached_images(engine: &Engine) -> Result<Vec<Leftover>> {
    let options = ListImagesOptionsBuilder::new()
        .filters(&labels::label_filter(labels::TEMPLATE))
        .build();
    let found = engine.docker.list_images(Some(options)).await.failed("list images")?;
    let listed = found.into_iter().map(|image| {
        let name = image
            .repo_tags
            .first()
            .cloned()
            .unwrap_or_else(|| "(without a name)".to_owned());
        Leftover::shared_cache_entry(TEMPLATE_IMAGE, image.id, name)
    });
    Ok(listed.collect())
}

/// Removes one leftover; succeeds if it is gone. Things without replab's label are refused.
pub async fn remove(engine: &Engine, leftover: &Leftover) -> Result<()> {
    let docker = &engine.docker;
    match leftover.kind.as_str() {
        CONTAINER => remove_container(docker, &leftover.id, labels::has_replab_label).await,
        NETWORK => network::remove(docker, &leftover.id, labels::has_replab_label).await,
        VOLUME => store::remove(docker, &leftover.id, labels::has_replab_label).await,
        TEMPLATE_IMAGE => remove_template(docker, &leftover.id).await,
        kind => Err(runtime_error(
            format!("remove {}", leftover.name),
            format!("a {kind} is not a Docker resource"),
        )),
    }
}

/// Removes the containers of one lab's nodes.
pub(super) async fn remove_nodes(docker: &Docker, lab_id: &str) -> Result<()> {
    let is_node = |labels: &Labels| {
        labels::non_empty_value(labels, labels::LAB) == Some(lab_id)
            && labels::non_empty_value(labels, labels::NODE).is_some()
    };

    let containers = list_labelled_containers(docker, &labels::lab_label_selector(lab_id)).await?;
    let nodes = containers.iter().filter(|container| is_node(&container.labels));
    let removals = nodes.map(|node| remove_container(docker, &node.id, is_node));
    join_all(removals).await.into_iter().collect()
}

/// Removes all containers, networks and volumes of one lab.
pub(super) async fn remove_lab(docker: &Docker, lab_id: &str) -> Result<()> {
    let is_of_lab = |labels: &Labels| labels::non_empty_value(labels, labels::LAB) == Some(lab_id);
    let label = labels::lab_label_selector(lab_id);

    let containers = list_labelled_containers(docker, &label).await?;
    let removals = containers
        .iter()
        .map(|container| remove_container(docker, &container.id, is_of_lab));
    let removed = join_all(removals).await;

    for found in list_labelled_networks(docker, &label).await? {
        network::remove(docker, &found.id, is_of_lab).await?;
    }

    removed.into_iter().collect::<Result<()>>()?;

    for found in store::list(docker, &label).await? {
        store::remove(docker, &found.name, is_of_lab).await?;
    }
    Ok(())
}

/// A container, a network or a volume.
struct DockerResource {
    kind: &'static str,
    id: String,
    name: String,
    labels: Labels,
}

async fn list_labelled_containers(docker: &Docker, label: &str) -> Result<Vec<DockerResource>> {
    let listed = listing::list_containers(docker, label)
        .await
        .failed("list containers")?;
    let found = listed.into_iter().filter_map(|container| {
        let name = container
            .names
            .unwrap_or_default()
            .into_iter()
            .next()
            .unwrap_or_default();
        let name = name.trim_start_matches('/').to_owned();
        let labels = container.labels.unwrap_or_default();
        Some(DockerResource {
            kind: CONTAINER,
            id: container.id?,
            name,
            labels,
        })
    });
    Ok(found.collect())
}

async fn list_labelled_networks(docker: &Docker, label: &str) -> Result<Vec<DockerResource>> {
    let found = network::list(docker, label).await?.into_iter().filter_map(|network| {
        let name = network.name.unwrap_or_default();
        let labels = network.labels.unwrap_or_default();
        Some(DockerResource {
            kind: NETWORK,
            id: network.id?,
            name,
            labels,
        })
    });
    Ok(found.collect())
}

async fn remove_container(docker: &Docker, id: &str, labels_match: impl Fn(&Labels) -> bool) -> Result<()> {
    let container = Container::new(docker, id, &format!("remove container {id}"));
    let Some((exact_id, labels)) = container.inspect_id_and_labels().await? else {
        return Ok(());
    };
    if exact_id.as_deref() != Some(id) {
        return Err(runtime_error(container.what, "that is not its exact id"));
    }
    if !labels_match(&labels) {
        return Err(runtime_error(container.what, "it doesn't carry replab's label"));
    }

    container.remove().await
}

async fn remove_template(docker: &Docker, id: &str) -> Result<()> {
    let what = format!("remove template image {id}");
    let Some(found) = none_if_not_found(docker.inspect_image(id, None::<InspectImageOptions>).await, &what)? else {
        return Ok(());
    };

    let labels = found.config.and_then(|config| config.labels).unwrap_or_default();
    if found.id.as_deref() != Some(id) || labels::non_empty_value(&labels, labels::TEMPLATE).is_none() {
        return Err(runtime_error(what, "it doesn't carry replab's label"));
    }

    let options = RemoveImageOptionsBuilder::new().force(false).build();
    none_if_not_found(docker.remove_image(id, Some(options), None).await, &what).map(drop)
}

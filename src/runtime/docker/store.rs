//! The store that a lab's containers share: a labelled volume, because the engine may be on another machine.
//!
//! A new volume gets its owner from the empty directory that it is mounted on. `node.sh` creates the directories in it:
//! an engine would copy them from the image, but not safely for containers that are created at the same time.

use bollard::Docker;
use bollard::models::{Mount, MountType, MountVolumeOptions, Volume, VolumeCreateRequest};
use bollard::query_parameters::{ListVolumesOptionsBuilder, RemoveVolumeOptions};

use super::DockerRuntime;
use super::archive::STORE;
use super::failure::{ErrorContext as _, none_if_not_found, runtime_error};
use super::labels::{self, Labels};
use crate::{Owner, Result};

fn volume_name(owner: &Owner) -> String {
    format!("replab-{}-store", owner.lab)
}

/// The store in a node's container. It has the labels too, because an engine creates a volume that is missing.
pub(super) fn mount(owner: &Owner) -> Mount {
    let options = MountVolumeOptions {
        labels: Some(labels::lab_labels(owner)),
        ..MountVolumeOptions::default()
    };
    Mount {
        typ: Some(MountType::VOLUME),
        source: Some(volume_name(owner)),
        target: Some(STORE.to_owned()),
        volume_options: Some(options),
        ..Mount::default()
    }
}

impl DockerRuntime {
    /// Creates the volume unless it exists. The request is tracked, so that a cleanup waits for it.
    pub(super) async fn create_store(&self) -> Result<()> {
        let docker = self.engine.docker.clone();
        let name = volume_name(&self.owner);
        let what = format!("create volume {name}");
        let labels = Some(labels::lab_labels(&self.owner));
        let request = VolumeCreateRequest {
            name: Some(name),
            labels,
            ..VolumeCreateRequest::default()
        };

        let created = self.tasks.spawn(async move {
            let name = request.name.as_deref().unwrap_or_default();
            if docker.inspect_volume(name).await.is_ok() {
                return Ok(());
            }
            docker.create_volume(request).await.map(drop)
        });
        created.await.failed(&what)?.failed(&what)
    }

    pub(super) async fn recreate_store(&self) -> Result<()> {
        let is_own = |found: &Labels| labels::non_empty_value(found, labels::LAB) == Some(self.owner.lab.as_str());
        remove(&self.engine.docker, &volume_name(&self.owner), is_own).await?;
        self.create_store().await
    }
}

/// The volumes with this label.
pub(super) async fn list(docker: &Docker, label: &str) -> Result<Vec<Volume>> {
    let options = ListVolumesOptionsBuilder::new()
        .filters(&labels::label_filter(label))
        .build();
    let listed = docker.list_volumes(Some(options)).await.failed("list volumes")?;
    Ok(listed.volumes.unwrap_or_default())
}

/// Removes a volume that no container uses; succeeds if it is gone.
pub(super) async fn remove(docker: &Docker, name: &str, labels_match: impl Fn(&Labels) -> bool) -> Result<()> {
    let what = format!("remove volume {name}");
    let Some(found) = none_if_not_found(docker.inspect_volume(name).await, &what)? else {
        return Ok(());
    };
    if !labels_match(&found.labels) {
        return Err(runtime_error(what, "it doesn't carry replab's label"));
    }
    none_if_not_found(docker.remove_volume(name, None::<RemoveVolumeOptions>).await, &what).map(drop)
}

//! Creates and removes nodes: their containers and their files.

use std::time::Duration;

use replab_data::nodes::sample::NodeState;
use replab_data::{NodeName, lock_ignoring_poison};
use tokio_util::task::TaskTracker;

use super::archive::{self, TarArchive};
use super::container::Container;
use super::failure::runtime_error;
use super::table::ContainerNode;
use super::{DockerRuntime, Prepared, leftovers, shell, template};
use crate::provision::is_server_error_exit_code;
use crate::{DataOrigin, Hold, NodeFile, NodePath, ProgressSender, Provision, Result, Shell, ShellSpec, TemplateSpec};

/// Time for the engine to answer the requests that are still in progress.
const TASKS_TIMEOUT: Duration = Duration::from_secs(20);

impl Provision for DockerRuntime {
    async fn prepare_templates(&self, templates: &[TemplateSpec], progress: &ProgressSender) -> Result<()> {
        let network = self.network();
        self.create_store().await?;

        let mut all = Vec::new();
        for template in templates {
            all.push(Box::pin(template::ensure_template_image(self, template, progress)).await?);
        }

        let images = all.iter().map(|template| template.id.clone()).collect();
        let template = all
            .into_iter()
            .next()
            .ok_or_else(|| runtime_error("prepare the lab", "no template was asked for"))?;
        *self.any_started.lock().await = false;

        let prepared = Prepared {
            template,
            images,
            network: network.clone(),
        };
        let was_prepared_before = lock_ignoring_poison(&self.prepared).replace(prepared).is_some();
        if was_prepared_before && self.sidecar_for_links().is_none() {
            *self.reachability.lock().await = None;
            // Do this now and not when a standby needs it: the probe container must not come and go while a primary
            // starts.
            let network = network.await?;
            if !network.shared {
                self.probe_reachability(&network).await?;
            }
        }
        Ok(())
    }

    async fn create(&self, node: &NodeName, origin: DataOrigin, files: &[NodeFile]) -> Result<()> {
        let what = format!("create {node}");
        let prepared = self.require_prepared(&what)?;
        if self.nodes.get(node).is_some() {
            return Err(runtime_error(what, "it already exists"));
        }

        let files = &[files, &shell::shell_files(node)].concat();
        let created = self.create_node(&prepared, node, origin, &what).await?;
        if origin != DataOrigin::Empty {
            // The files are written at the first start, which is faster.
            self.nodes.insert(node, created, Some(files.clone()));
            return Ok(());
        }

        let container = Container::new(&self.engine.docker, &created.id, &what);
        let fill = async {
            TarArchive::new(prepared.template.account)
                .add_dirs_and_entrypoint()?
                .add_initial_files(files)?
                .upload(&container)
                .await
        };

        if let Err(err) = fill.await {
            self.nodes.release_port(created.port);
            container.remove().await?;
            return Err(err);
        }

        self.nodes.insert(node, created, None);
        Ok(())
    }

    async fn write_files(&self, node: &NodeName, files: &[NodeFile]) -> Result<()> {
        if self.nodes.try_add_initial_files(node, files) {
            return Ok(());
        }

        let (_, container) = self
            .ensure_initial_files_written(node, &format!("put files into {node}"))
            .await?;
        self.new_server_owned_archive(&container.what)?
            .add_node_files(files)?
            .upload(&container)
            .await
    }

    async fn read(&self, node: &NodeName, node_path: &NodePath) -> Result<Option<String>> {
        let path = archive::path_in_container(node_path);
        let (_, container) = self
            .ensure_initial_files_written(node, &format!("read {path} on {node}"))
            .await?;
        archive::read_container_file(&container, &path).await
    }

    async fn hold(&self, node: &NodeName) -> Result<Hold> {
        let hold = self.hold_container(node, &format!("start {node}")).await?;
        Ok(Hold {
            _guard: Some(Box::new(hold)),
        })
    }

    async fn has_server_exited_with_error(&self, name: &NodeName) -> Result<bool> {
        let (node, _) = self.node_and_container(name, &format!("inspect {name}"))?;
        let state = node.supervisor.server_state().await;
        Ok(matches!(state, NodeState::Exited(Some(code)) if is_server_error_exit_code(code)))
    }

    async fn open_shell(&self, node: &NodeName, spec: &ShellSpec) -> Result<Shell> {
        self.start_shell(node, spec).await
    }

    async fn destroy(&self, name: &NodeName) -> Result<()> {
        let Some(node) = self.nodes.remove(name) else {
            return Ok(());
        };
        let container = Container::new(&self.engine.docker, &node.id, &format!("destroy {name}"));

        let removed = container.remove().await;
        if removed.is_err() {
            self.nodes.insert(name, node, None);
        }
        removed
    }

    async fn destroy_nodes(&self) -> Result<()> {
        wait_for_requests(&self.node_creations).await;
        self.nodes.clear();
        leftovers::remove_nodes(&self.engine.docker, &self.owner.lab).await
    }

    async fn empty_store(&self) -> Result<()> {
        self.recreate_store().await
    }

    async fn destroy_all(&self) -> Result<()> {
        // From now on no new relay container is created.
        *lock_ignoring_poison(&self.relay_container) = None;

        wait_for_requests(&self.tasks).await;
        wait_for_requests(&self.node_creations).await;
        self.nodes.clear();
        *lock_ignoring_poison(&self.early_network) = None;
        leftovers::remove_lab(&self.engine.docker, &self.owner.lab).await?;
        *lock_ignoring_poison(&self.prepared) = None;
        Ok(())
    }
}

/// The engine may still be creating something for a cancelled call: it must exist before it can be removed.
async fn wait_for_requests(tasks: &TaskTracker) {
    tasks.close();
    if tokio::time::timeout(TASKS_TIMEOUT, tasks.wait()).await.is_err() {
        tracing::warn!("the engine is still creating a resource; replab clean removes it");
    }
    tasks.reopen();
}

impl DockerRuntime {
    /// The node and its container. If it was never started, its first files are written, so that its files can be read
    /// and jobs can run.
    pub(super) async fn ensure_initial_files_written(
        &self,
        name: &NodeName,
        operation: &str,
    ) -> Result<(ContainerNode, Container)> {
        let pack = self.new_server_owned_archive(operation)?;
        let (node, container) = self.node_and_container(name, operation)?;

        if let Some(files) = self.nodes.take_initial_files(name) {
            let written = async { pack.add_initial_files(&files)?.upload(&container).await }.await;
            if let Err(err) = written {
                self.nodes.set_initial_files(name, files);
                return Err(err);
            }
        }

        Ok((node, container))
    }
}

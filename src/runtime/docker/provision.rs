//! Creates and removes nodes: their containers, first files and programs.

use std::sync::Arc;
use std::time::Duration;

use super::archive::{self, TarArchive};
use super::container::Container;
use super::failure::plain;
use super::kept_container::KeptContainer;
use super::table::ContainerNode;
use super::{DockerRuntime, Prepared, leftovers, template};
use crate::model::NodeName;
use crate::runtime::provision::is_own_failure;
use crate::runtime::{
    DataOrigin, JobOutput, NodeFile, NodeJob, NodePath, ProgressSender, Provision, Result, TemplateSpec, locked,
};

/// Time for the engine to answer the requests that are still in progress.
const TASKS_TIMEOUT: Duration = Duration::from_secs(20);

impl Provision for DockerRuntime {
    async fn prepare(&self, templates: &[TemplateSpec], progress: &ProgressSender) -> Result<()> {
        let network = self.network();
        let mut all = Vec::new();
        for template in templates {
            all.push(Box::pin(template::ensure(self, template, progress)).await?);
        }
        let images = all.iter().map(|template| template.id.clone()).collect();
        let template = all.into_iter().next().ok_or_else(|| plain("prepare the lab", "no template was asked for"))?;
        *self.any_started.lock().await = false;
        if locked(&self.prepared).replace(Prepared { template, images, network: network.clone() }).is_some() {
            *self.reachability.lock().await = None;
            // Do this now and not when a standby needs it: the probe container must not come and go while a primary starts.
            let network = network.await?;
            if !network.shared && self.helper().is_none() {
                self.reachability(&network).await?;
            }
        }
        Ok(())
    }

    async fn create(&self, node: &NodeName, origin: DataOrigin, files: &[NodeFile]) -> Result<()> {
        let what = format!("create {node}");
        let prepared = self.prepared(&what)?;
        if self.nodes.get(node).is_some() {
            return Err(plain(what, "it already exists"));
        }
        let created = self.create_node(&prepared, node, origin, &what).await?;
        if origin != DataOrigin::Empty {
            // The files are written at the first start, which is faster.
            self.nodes.insert(node, created, Some(files.to_vec()));
            return Ok(());
        }
        let container = Container::new(&self.engine.docker, &created.id, &what);
        let fill = async {
            TarArchive::new(prepared.template.account).skeleton()?.first_files(files)?.upload(&container).await
        };
        if let Err(err) = fill.await {
            self.nodes.release_port(created.port);
            container.remove().await?;
            return Err(err);
        }
        self.nodes.insert(node, created, None);
        Ok(())
    }

    async fn put(&self, node: &NodeName, files: &[NodeFile]) -> Result<()> {
        if self.nodes.add_first_files(node, files) {
            return Ok(());
        }
        let (_, container) = self.with_first_files(node, &format!("put files into {node}")).await?;
        self.pack(&container.what)?.node_files(files)?.upload(&container).await
    }

    async fn read(&self, node: &NodeName, node_path: &NodePath) -> Result<Option<String>> {
        let path = archive::path(node_path);
        let (_, container) = self.with_first_files(node, &format!("read {path} of {node}")).await?;
        archive::read(&container, &path).await
    }

    async fn run(&self, node: &NodeName, job: &NodeJob) -> Result<JobOutput> {
        let (_, container) = self.with_first_files(node, &format!("run {} on {node}", job.program)).await?;
        self.run_job(node, &container, job).await
    }

    async fn start_to_rework(&self, name: &NodeName, files: &[NodeFile]) -> Result<()> {
        let what = format!("start {name}");
        let (node, container) = self.with_first_files(name, &what).await?;
        let pack = self.pack(&what)?.node_files(files)?;
        if let Some(kept) = self.nodes.kept_idle(name) {
            pack.upload(&container).await?;
            return kept.serve(&what).await;
        }
        self.nodes.with(name, |entry| entry.is_marked = true);
        pack.mark_kept(true)?.upload(&container).await?;
        node.until_port_is_free().await;
        let kept = KeptContainer::start(&container, name, &self.events).await?;
        self.nodes.with(name, |entry| entry.kept = Some(Arc::new(kept)));
        self.connect_tunnel(name, &what).await
    }

    async fn has_failed(&self, node: &NodeName) -> Result<bool> {
        Ok(self.nodes.kept(node).and_then(|kept| kept.exit_code()).is_some_and(is_own_failure))
    }

    async fn destroy(&self, name: &NodeName) -> Result<()> {
        let Some(node) = self.nodes.remove(name) else { return Ok(()) };
        let container = Container::new(&self.engine.docker, &node.id, &format!("destroy {name}"));
        container.remove().await.inspect_err(|_| self.nodes.insert(name, node, None))
    }

    async fn destroy_all(&self) -> Result<()> {
        // From now on no new relay container is created.
        *locked(&self.relay_container) = None;
        // The engine may still be creating something for a cancelled call: it must exist before it can be removed.
        self.tasks.close();
        if tokio::time::timeout(TASKS_TIMEOUT, self.tasks.wait()).await.is_err() {
            tracing::warn!("the engine is still creating a resource; replab clean removes it");
        }
        self.tasks.reopen();
        self.nodes.clear();
        *locked(&self.early_network) = None;
        leftovers::remove_lab(&self.engine.docker, &self.owner.lab).await?;
        *locked(&self.prepared) = None;
        Ok(())
    }
}

impl DockerRuntime {
    /// The node and its container. If it was never started, its first files are written, so that its files can be read and jobs can run.
    async fn with_first_files(&self, name: &NodeName, what: &str) -> Result<(ContainerNode, Container)> {
        let (pack, (node, container)) = (self.pack(what)?, self.node(name, what)?);
        if let Some(files) = self.nodes.take_first_files(name) {
            let written = async { pack.first_files(&files)?.upload(&container).await }.await;
            written.inspect_err(|_| self.nodes.set_first_files(name, files))?;
        }
        Ok((node, container))
    }
}

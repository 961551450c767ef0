//! Creates and removes nodes: their directories, which are copies of a template or empty.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::join_all;

use super::folders::{self, make_folder, make_private_folder};
use super::node::Node;
use super::{Failed, ProcessRuntime, blocking, clean, copy, failed, template};
use crate::model::NodeName;
use crate::runtime::provision::is_own_failure;
use crate::runtime::{
    Job, JobOutput, NodeFile, NodePath, Origin, Power, Progress, Provision, Result, Template, locked,
};

/// This many destroyed nodes stay until the end of the lab, because deleting files slows down creating new ones for minutes.
const TRASH_COUNT: usize = 10;

impl Provision for ProcessRuntime {
    async fn prepare(&self, templates: &[Template], progress: &Progress) -> Result<()> {
        let mut ready = Vec::new();
        for template in templates {
            ready.push(template::prepare(&self.machine, template, progress).await?);
        }
        *locked(&self.templates) = ready;
        Ok(())
    }

    async fn create(&self, node: &NodeName, origin: Origin, files: &[NodeFile]) -> Result<()> {
        let new = self.add_node(node)?;
        let filled = self.fill_folders(&new, origin, files).await;
        if filled.is_err() {
            self.forget_node(node);
            if let Err(error) = self.move_to_trash(&new) {
                tracing::warn!(%error, "a partly created node stays until the end of the lab");
            }
        }
        filled
    }

    async fn put(&self, node: &NodeName, files: &[NodeFile]) -> Result<()> {
        self.node(node)?.put(files).await
    }

    async fn read(&self, node: &NodeName, place: &NodePath) -> Result<Option<String>> {
        self.node(node)?.read(place).await
    }

    async fn run(&self, node: &NodeName, job: &Job) -> Result<JobOutput> {
        let node = self.node(node)?;
        node.put(&job.before).await?;
        let done = node.run(job).await?;
        if done.code == Some(0) {
            node.put(&job.after).await?;
        }
        Ok(done)
    }

    async fn start_to_rework(&self, node: &NodeName, files: &[NodeFile]) -> Result<()> {
        self.put(node, files).await?;
        self.start(node).await
    }

    async fn gave_up(&self, node: &NodeName) -> Result<bool> {
        Ok(self.node(node)?.exit_code().is_some_and(is_own_failure))
    }

    async fn destroy(&self, node: &NodeName) -> Result<()> {
        let Ok(found) = self.node(node) else { return Ok(()) };
        let _idle = found.kill_and_lock().await?;
        self.move_to_trash(&found)?;
        self.forget_node(node);
        Ok(())
    }

    async fn destroy_all(&self) -> Result<()> {
        let nodes: Vec<Arc<Node>> = locked(&self.nodes).values().cloned().collect();
        let killed: Result<Vec<_>> =
            join_all(nodes.iter().map(|node| node.kill_and_lock())).await.into_iter().collect();
        let _idle = killed?;
        locked(&self.nodes).clear();
        let lab = self.lab.clone();
        blocking("remove the lab's directory", move || clean::remove_lab_folder(&lab)).await?
    }

    fn keep_running(&self) {
        self.kept.store(true, Ordering::Relaxed);
    }
}

impl ProcessRuntime {
    /// Registers a new node with a port of its own.
    fn add_node(&self, name: &NodeName) -> Result<Arc<Node>> {
        let mut nodes = locked(&self.nodes);
        if nodes.contains_key(name) {
            return Err(failed(format!("create {name}"), "there is a node of that name already"));
        }
        let port = locked(&self.machine.ports).claim()?;
        let node = Arc::new(Node::new(self, name, port));
        nodes.insert(name.clone(), Arc::clone(&node));
        Ok(node)
    }

    async fn fill_folders(&self, node: &Node, origin: Origin, files: &[NodeFile]) -> Result<()> {
        let what = format!("create {}", node.name);
        let template = match origin {
            Origin::Empty => None,
            Origin::Template(number) => {
                let template = locked(&self.templates).get(number).cloned();
                Some(template.ok_or_else(|| failed(&what, "no template was prepared"))?)
            }
        };
        let (folders, account) = (node.folders.clone(), self.machine.account);
        // Whether the data directory is complete.
        let fill = move || {
            make_folder(&folders.root, account.open_mode())?;
            make_private_folder(&folders.private, &account)?;
            match template {
                Some(template) => {
                    copy::copy_tree(&template.data, &folders.data, &account).map(|size| size == template.size)
                }
                None => make_private_folder(&folders.data, &account).map(|()| true),
            }
        };
        if !blocking(&what, fill).await?.failed(&what)? {
            return Err(failed(what, "the template changed while it was copied").hinted("try again"));
        }
        node.put(files).await
    }

    /// Moves a node's directory to the trash, which is deleted at the end of the lab, or from the oldest on when it holds too many.
    fn move_to_trash(&self, node: &Node) -> Result<()> {
        if !node.folders.root.exists() {
            return Ok(());
        }
        let trash = self.lab.join("trash").join(format!("{}-{:08x}", node.name, fastrand::u32(..)));
        std::fs::rename(&node.folders.root, &trash).failed(format!("destroy {}", node.name))?;
        let mut waiting = locked(&self.trash);
        waiting.push_back(trash);
        if waiting.len() > TRASH_COUNT
            && let Some(oldest) = waiting.pop_front()
        {
            tokio::task::spawn_blocking(move || {
                if let Err(error) = folders::remove_tree(&oldest) {
                    tracing::debug!(%error, "left for the end of the lab");
                }
            });
        }
        Ok(())
    }

    fn forget_node(&self, node: &NodeName) {
        if let Some(gone) = locked(&self.nodes).remove(node) {
            locked(&self.machine.ports).release(gone.address().port());
        }
    }
}

//! Creates and removes nodes: their directories, which are copies of a template or empty.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use futures_util::future::join_all;
use replab_data::{NodeName, lock_ignoring_poison};

use super::directories::{self, create_dir, create_private_dir};
use super::node::ProcessNode;
use super::{ProcessErrorContext, ProcessRuntime, clean, copy, run_blocking, runtime_error, template};
use crate::provision::is_server_error_exit_code;
use crate::{DataOrigin, NodeFile, NodePath, ProgressSender, Provision, Result, Shell, ShellSpec, TemplateSpec};

/// This many destroyed nodes stay until the end of the lab, because deleting files slows down creating new ones for
/// minutes.
const TRASH_COUNT: usize = 10;

impl Provision for ProcessRuntime {
    async fn prepare_templates(&self, templates: &[TemplateSpec], progress: &ProgressSender) -> Result<()> {
        let mut ready = Vec::new();
        for template in templates {
            ready.push(template::find_or_build_template(&self.machine, template, progress).await?);
        }
        *lock_ignoring_poison(&self.templates) = ready;
        Ok(())
    }

    async fn create(&self, node: &NodeName, origin: DataOrigin, files: &[NodeFile]) -> Result<()> {
        let new = self.add_node(node)?;
        let filled = self.populate_node_dirs(&new, origin, files).await;
        if filled.is_err() {
            self.forget_node(node);
            if let Err(error) = self.move_to_trash(&new) {
                tracing::warn!(%error, "a partly created node stays until the end of the lab");
            }
        }
        filled
    }

    async fn write_files(&self, node: &NodeName, files: &[NodeFile]) -> Result<()> {
        self.node(node)?.write_files(files).await
    }

    async fn read(&self, node: &NodeName, node_path: &NodePath) -> Result<Option<String>> {
        self.node(node)?.read(node_path).await
    }

    async fn has_server_exited_with_error(&self, node: &NodeName) -> Result<bool> {
        Ok(self.node(node)?.exit_code().is_some_and(is_server_error_exit_code))
    }

    async fn open_shell(&self, node: &NodeName, spec: &ShellSpec) -> Result<Shell> {
        self.node(node)?.open_shell(spec)
    }

    async fn destroy(&self, node: &NodeName) -> Result<()> {
        let Ok(found) = self.node(node) else { return Ok(()) };
        let _idle = found.kill_and_lock().await?;
        self.move_to_trash(&found)?;
        self.forget_node(node);
        Ok(())
    }

    async fn destroy_nodes(&self) -> Result<()> {
        let names: Vec<NodeName> = lock_ignoring_poison(&self.nodes).keys().cloned().collect();
        let removals = names.iter().map(|name| self.destroy(name));
        join_all(removals).await.into_iter().collect()
    }

    async fn empty_store(&self) -> Result<()> {
        let what = "empty the lab's store";
        let lab = self.lab.clone();
        let account = self.machine.account;
        run_blocking(what, move || directories::create_empty_store(&lab, &account))
            .await?
            .failed(what)
    }

    async fn destroy_all(&self) -> Result<()> {
        // The servers are removed even if that fails.
        let services_removed = match &self.services {
            Some(services) => services.remove_all().await,
            None => Ok(()),
        };

        let nodes: Vec<Arc<ProcessNode>> = lock_ignoring_poison(&self.nodes).values().cloned().collect();
        let killed: Result<Vec<_>> = join_all(nodes.iter().map(|node| node.kill_and_lock()))
            .await
            .into_iter()
            .collect();
        let _idle = killed?;
        lock_ignoring_poison(&self.nodes).clear();
        let lab = self.lab.clone();
        run_blocking("remove the lab's directory", move || clean::remove_lab_dir(&lab)).await??;
        services_removed
    }

    fn keep_nodes_running_on_drop(&self) {
        self.kept.store(true, Ordering::Relaxed);
    }
}

impl ProcessRuntime {
    /// Registers a new node with a port of its own.
    fn add_node(&self, name: &NodeName) -> Result<Arc<ProcessNode>> {
        let mut nodes = lock_ignoring_poison(&self.nodes);
        if nodes.contains_key(name) {
            return Err(runtime_error(
                format!("create {name}"),
                "a node with that name already exists",
            ));
        }

        let port = lock_ignoring_poison(&self.machine.ports).claim()?;
        let node = Arc::new(ProcessNode::new(self, name, port));
        nodes.insert(name.clone(), Arc::clone(&node));
        node.spawn_supervisor();
        Ok(node)
    }

    async fn populate_node_dirs(&self, node: &ProcessNode, origin: DataOrigin, files: &[NodeFile]) -> Result<()> {
        let what = format!("create {}", node.name);
        let template = match origin {
            DataOrigin::Empty => None,
            DataOrigin::Template(number) => {
                let template = lock_ignoring_poison(&self.templates).get(number).cloned();
                Some(template.ok_or_else(|| runtime_error(&what, "no template was prepared"))?)
            }
        };
        let dirs = node.dirs.clone();
        let account = self.machine.account;

        // Returns whether the data directory is complete.
        let fill = move || {
            create_dir(&dirs.root, account.parent_dir_mode())?;
            create_private_dir(&dirs.private, &account)?;
            // So that the data directory can be removed or renamed in a shell.
            account.chown_dir(&dirs.root)?;
            match template {
                Some(template) => {
                    copy::copy_tree(&template.data, &dirs.data, &account).map(|size| size == template.size)
                }
                None => create_private_dir(&dirs.data, &account).map(|()| true),
            }
        };
        let is_complete = run_blocking(&what, fill).await?.failed(&what)?;
        if !is_complete {
            return Err(runtime_error(what, "the template changed while it was being copied").with_hint("try again"));
        }

        node.write_files(&[files, &node.shell_files()].concat()).await
    }

    /// Moves a node's directory to the trash, which is deleted at the end of the lab. If the trash holds too many
    /// directories, the oldest is deleted now.
    fn move_to_trash(&self, node: &ProcessNode) -> Result<()> {
        if !node.dirs.root.exists() {
            return Ok(());
        }

        let trash = self
            .lab
            .join("trash")
            .join(format!("{}-{:08x}", node.name, fastrand::u32(..)));
        std::fs::rename(&node.dirs.root, &trash).failed(format!("destroy {}", node.name))?;
        let mut waiting = lock_ignoring_poison(&self.trash);
        waiting.push_back(trash);

        if waiting.len() > TRASH_COUNT
            && let Some(oldest) = waiting.pop_front()
        {
            tokio::task::spawn_blocking(move || {
                if let Err(error) = directories::remove_tree(&oldest) {
                    tracing::debug!(%error, "left for the end of the lab");
                }
            });
        }
        Ok(())
    }

    fn forget_node(&self, node: &NodeName) {
        if let Some(gone) = lock_ignoring_poison(&self.nodes).remove(node) {
            lock_ignoring_poison(&self.machine.ports).release(gone.address().port());
        }
    }
}

//! Notices when the user's shells are in use, so that a task's test doesn't interrupt them. It also notices when one
//! turns `synchronous_commit` off, which no server shows. Nothing that is typed or printed is recorded.
//!
//! A shell that runs a single command is *busy* until it ends. Of an interactive shell, the lab only knows that someone
//! has typed in it, so the learner has to say when they are done.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use replab_data::work::commit_level::turns_synchronous_commit_off;
use replab_data::{NodeName, lock_ignoring_poison};
use replab_runtime::{Shell, ShellInput, ShellSpec};
use tokio::sync::mpsc;

/// A setting arrives key by key, so this much of the earlier input is searched again.
const SETTING_BYTES: usize = 40;

/// The state of all the user's shells.
#[derive(Clone, Debug, Default)]
pub struct ShellActivity(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    shells_opened: u64,
    /// The node of each busy shell, by the shell's number.
    busy: BTreeMap<u64, NodeName>,
    /// The node of each open shell.
    open: Vec<NodeName>,
    has_changed: bool,
    /// How often a terminal has got input, and how much of that `take_typing` has reported.
    inputs: u64,
    reported_inputs: u64,
    has_skipped_flush: bool,
}

impl ShellActivity {
    /// A node whose shell is running a command.
    pub fn busy_node(&self) -> Option<NodeName> {
        lock_ignoring_poison(&self.0).busy.values().next().cloned()
    }

    /// A node that has an open shell, whether or not that is busy.
    pub fn open_node(&self) -> Option<NodeName> {
        lock_ignoring_poison(&self.0).open.first().cloned()
    }

    /// Whether a command has begun or ended since the last call.
    pub fn take_change(&self) -> bool {
        std::mem::take(&mut lock_ignoring_poison(&self.0).has_changed)
    }

    /// Whether someone has typed in a terminal since the last call.
    pub fn take_typing(&self) -> bool {
        let state = &mut *lock_ignoring_poison(&self.0);
        std::mem::replace(&mut state.reported_inputs, state.inputs) != state.inputs
    }

    /// Whether a shell has turned `synchronous_commit` off since the last call.
    pub fn take_skipped_flush(&self) -> bool {
        std::mem::take(&mut lock_ignoring_poison(&self.0).has_skipped_flush)
    }

    fn search(&self, text: &str) {
        lock_ignoring_poison(&self.0).has_skipped_flush |= turns_synchronous_commit_off(text);
    }

    /// A number that grows whenever someone types in a terminal.
    pub fn input_count(&self) -> u64 {
        lock_ignoring_poison(&self.0).inputs
    }

    /// Follows a shell until it is dropped. A command such as `psql` counts as interactive once someone types in it.
    pub fn follow(&self, node: NodeName, mut shell: Shell, spec: &ShellSpec) -> Shell {
        let has_terminal = spec.terminal.is_some();
        let is_command = !has_terminal || !spec.argv.is_empty();
        let mut command = is_command.then(|| RunningCommand::new(self.clone(), node.clone()));
        lock_ignoring_poison(&self.0).open.push(node.clone());
        self.search(&spec.argv.join(" "));

        let (sender, mut receiver) = mpsc::channel(1);
        let input = std::mem::replace(&mut shell.input, sender);
        let activity = self.clone();
        tokio::spawn(async move {
            let mut recent = Vec::new();
            while let Some(next) = receiver.recv().await {
                if let ShellInput::Stdin(bytes) = &next {
                    recent.extend_from_slice(bytes);
                    activity.search(&String::from_utf8_lossy(&recent));
                    recent.drain(..recent.len().saturating_sub(SETTING_BYTES));
                }
                if has_terminal && matches!(next, ShellInput::Stdin(_)) {
                    lock_ignoring_poison(&activity.0).inputs += 1;
                    drop(command.take());
                }
                // A shell that takes no more input may still be running.
                let _ = input.send(next).await;
            }

            let open = &mut lock_ignoring_poison(&activity.0).open;
            if let Some(index) = open.iter().position(|other| *other == node) {
                open.remove(index);
            }
        });
        shell
    }
}

/// Marks a shell as busy until this is dropped.
struct RunningCommand {
    activity: ShellActivity,
    number: u64,
}

impl RunningCommand {
    fn new(activity: ShellActivity, node: NodeName) -> Self {
        let mut state = lock_ignoring_poison(&activity.0);
        state.shells_opened += 1;
        let number = state.shells_opened;
        state.busy.insert(number, node);
        state.has_changed = true;
        drop(state);
        Self { activity, number }
    }
}

impl Drop for RunningCommand {
    fn drop(&mut self) {
        let mut state = lock_ignoring_poison(&self.activity.0);
        state.busy.remove(&self.number);
        state.has_changed = true;
    }
}

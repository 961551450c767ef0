//! Notices whether the user's shells are running a command, so that a task's test doesn't interrupt it. Nothing that is
//! typed or printed is kept.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use replab_model::{NodeName, lock_ignoring_poison};
use replab_runtime::{Shell, ShellOutput};
use tokio::sync::mpsc;

/// How the prompts of a shell and of psql end. Inside a transaction psql has another prompt, so it counts as busy.
const PROMPT_ENDINGS: [&[u8]; 3] = [b"$ ", b"=# ", b"=> "];

/// The state of all the user's shells.
#[derive(Clone, Debug, Default)]
pub struct ShellActivity(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    shells_opened: u64,
    /// The node of each shell that is running a command, by the shell's number.
    busy: BTreeMap<u64, NodeName>,
    has_changed: bool,
}

impl ShellActivity {
    /// A node whose shell is running a command.
    pub fn busy_node(&self) -> Option<NodeName> {
        lock_ignoring_poison(&self.0).busy.values().next().cloned()
    }

    /// Whether a command has begun or ended since the last call.
    pub fn take_change(&self) -> bool {
        std::mem::take(&mut lock_ignoring_poison(&self.0).has_changed)
    }

    /// Follows a shell's output until it ends. A shell without a terminal has no prompt, and is busy until then.
    pub fn follow(&self, node: NodeName, mut shell: Shell, has_terminal: bool) -> Shell {
        let mut followed = FollowedShell::new(self.clone(), node);
        let (sender, receiver) = mpsc::channel(1);
        let mut output = std::mem::replace(&mut shell.output, receiver);

        tokio::spawn(async move {
            let forward = async {
                while let Some(next) = output.recv().await {
                    if has_terminal && let ShellOutput::Stdout(bytes) = &next {
                        followed.read(bytes);
                    }
                    let _ = sender.send(next).await;
                }
            };
            tokio::select! {
                () = forward => {}
                () = sender.closed() => {}
            }
        });
        shell
    }
}

/// A shell is busy from each line break until its next prompt.
struct FollowedShell {
    activity: ShellActivity,
    number: u64,
    node: NodeName,
    last_bytes: [u8; 3],
}

impl FollowedShell {
    fn new(activity: ShellActivity, node: NodeName) -> Self {
        let number = {
            let mut state = lock_ignoring_poison(&activity.0);
            state.shells_opened += 1;
            state.shells_opened
        };
        let shell = Self {
            activity,
            number,
            node,
            last_bytes: [0; 3],
        };
        shell.set_busy(true);
        shell
    }

    fn read(&mut self, output: &[u8]) {
        for &byte in output {
            self.last_bytes.rotate_left(1);
            self.last_bytes[2] = byte;
            if byte == b'\n' {
                self.set_busy(true);
            } else if PROMPT_ENDINGS.iter().any(|ending| self.last_bytes.ends_with(ending)) {
                self.set_busy(false);
            }
        }
    }

    fn set_busy(&self, is_busy: bool) {
        let mut state = lock_ignoring_poison(&self.activity.0);
        let before = if is_busy {
            state.busy.insert(self.number, self.node.clone())
        } else {
            state.busy.remove(&self.number)
        };
        state.has_changed |= before.is_some() != is_busy;
    }
}

impl Drop for FollowedShell {
    fn drop(&mut self) {
        self.set_busy(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_is_busy_until_its_next_prompt() {
        let activity = ShellActivity::default();
        let mut shell = FollowedShell::new(activity.clone(), "p".parse().unwrap());
        for (output, is_busy, has_changed) in [
            ("\x1b[?2004hp$", true, true),
            (" ", false, true),
            ("sleep 9", false, false),
            ("\r\n", true, true),
            ("p$ psql\r\nlab=# ", false, true),
            ("SELECT;\r\n(1 row)\r\nlab=# ", false, true),
            ("BEGIN;\r\nBEGIN\r\nlab=*# ", true, true),
        ] {
            shell.read(output.as_bytes());
            assert_eq!(activity.busy_node().is_some(), is_busy, "{output:?}");
            assert_eq!(activity.take_change(), has_changed, "{output:?}");
        }

        drop(shell);
        assert_eq!(activity.busy_node(), None);
    }
}

//! Job control: the program stops at SIGTSTP (Ctrl-Z) and continues at SIGCONT. A screen restores the terminal before,
//! and sets it up again after. SIGSTOP can't be caught, but the SIGCONT after it can.

use std::io;
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};

#[cfg(target_os = "linux")]
use replab_runtime::owner::ProcStat;
use rustix::process::{Signal, getpid, kill_current_process_group, kill_process};

use crate::app::signals::SignalListener;

/// Whether a screen has the terminal, and must restore it before a stop.
static SCREEN_ACTIVE: AtomicBool = AtomicBool::new(false);
static WATCHER: Once = Once::new();

/// What a screen must do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum JobEvent {
    /// Restore the terminal, then call [`suspend_process`].
    Stop,
    /// Set the terminal up again.
    Continue,
}

/// The signals of job control, while a screen has the terminal.
pub(crate) struct JobControl {
    stop: SignalListener,
    cont: SignalListener,
}

impl JobControl {
    /// Marks the terminal as owned by a screen. Must be called inside a tokio runtime.
    pub(crate) fn start() -> Self {
        SCREEN_ACTIVE.store(true, Ordering::SeqCst);
        WATCHER.call_once(|| {
            tokio::spawn(handle_sigtstp_without_screen());
        });
        Self {
            stop: SignalListener::new(Signal::TSTP),
            cont: SignalListener::new(Signal::CONT),
        }
    }

    /// The next signal. Cancel safe.
    pub(crate) async fn next_signal(&mut self) -> JobEvent {
        tokio::select! {
            () = self.stop.wait_for_signal() => JobEvent::Stop,
            () = self.cont.wait_for_signal() => JobEvent::Continue,
        }
    }
}

impl Drop for JobControl {
    fn drop(&mut self) {
        SCREEN_ACTIVE.store(false, Ordering::SeqCst);
    }
}

/// Once tokio listens to SIGTSTP, the signal no longer stops the process by default, not even between two screens.
async fn handle_sigtstp_without_screen() {
    let mut signal = SignalListener::new(Signal::TSTP);
    loop {
        signal.wait_for_signal().await;
        if !SCREEN_ACTIVE.load(Ordering::SeqCst) {
            let _ = suspend_process();
        }
    }
}

/// Stops the whole job as Ctrl-Z does, including a program that started this one in it (`cargo run`). Returns why it
/// can't, if so.
pub(crate) fn suspend_process_group() -> io::Result<Option<&'static str>> {
    if !shell_can_resume_job() {
        return Ok(Some(
            "replab can't be suspended here: there is no parent shell to resume it",
        ));
    }
    kill_current_process_group(Signal::TSTP)?;
    Ok(None)
}

/// Stops this process until SIGCONT. If no shell could resume it, returns immediately, like a program that doesn't
/// handle SIGTSTP.
pub(crate) fn suspend_process() -> io::Result<()> {
    if shell_can_resume_job() {
        Ok(kill_process(getpid(), Signal::STOP)?)
    } else {
        Ok(())
    }
}

/// Whether a shell could continue this job: a parent of it is in the same session and in another job. POSIX calls a
/// process group without one orphaned: that of `xterm -e replab`, or of the first process of a container. Only this
/// process's own ancestors are checked.
pub(crate) fn shell_can_resume_job() -> bool {
    Parentage::of_current_process().is_none_or(|me| has_job_control_ancestor(me, Parentage::of_pid))
}

/// An ancestor that can't be seen counts as a shell.
fn has_job_control_ancestor(me: Parentage, parentage_of: impl Fn(i32) -> Option<Parentage>) -> bool {
    let mut parent = me.parent;
    while parent != Some(0) {
        let Some(ancestor) = parent.and_then(&parentage_of) else {
            return true;
        };
        if ancestor.session != me.session {
            return false;
        }
        if ancestor.group != me.group {
            return true;
        }

        parent = ancestor.parent;
    }
    false
}

/// A process's parent, job and session; 0 stands for one outside of this PID namespace, as in a container.
#[derive(Clone, Copy, Debug)]
struct Parentage {
    parent: Option<i32>,
    group: i32,
    session: i32,
}

impl Parentage {
    #[cfg(target_os = "linux")]
    fn of_current_process() -> Option<Self> {
        Self::of_pid(getpid().as_raw_pid())
    }

    /// From `/proc`, not by `getsid`: rustix 1.1 treats a result of 0 as a process id, which ends the program.
    #[cfg(target_os = "linux")]
    fn of_pid(pid: i32) -> Option<Self> {
        let stat = ProcStat::parse(&std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)?;
        Some(Self {
            parent: Some(stat.parent),
            group: stat.group,
            session: stat.session,
        })
    }

    #[cfg(not(target_os = "linux"))]
    fn of_current_process() -> Option<Self> {
        let parent = rustix::process::getppid().map_or(0, rustix::process::Pid::as_raw_pid);
        Some(Self {
            parent: Some(parent),
            ..Self::of_pid(getpid().as_raw_pid())?
        })
    }

    /// The parent of another process can't be read here.
    #[cfg(not(target_os = "linux"))]
    fn of_pid(pid: i32) -> Option<Self> {
        let pid = rustix::process::Pid::from_raw(pid);
        let group = rustix::process::getpgid(pid).ok()?;
        let session = rustix::process::getsid(pid).ok()?;
        Some(Self {
            parent: None,
            group: group.as_raw_pid(),
            session: session.as_raw_pid(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn job_is_resumable_only_with_parent_shell() {
        // Parent, job and session of this program, of process 8 and of process 7; no other can be seen.
        for (me, eight, seven, continued) in [
            ((8, 9, 8), (7, 8, 8), (1, 7, 7), true),
            // `cargo run`, started by a shell.
            ((8, 8, 7), (7, 8, 7), (1, 7, 7), true),
            // `xterm -e replab`.
            ((8, 9, 9), (7, 8, 8), (1, 7, 7), false),
            ((8, 8, 8), (7, 8, 8), (1, 7, 7), false),
            // The first process of a container, and one whose session started outside of it.
            ((0, 0, 0), (0, 0, 0), (0, 0, 0), false),
            ((8, 9, 9), (7, 0, 0), (0, 0, 0), false),
            ((8, 9, 0), (7, 8, 0), (0, 0, 0), true),
            ((5, 9, 9), (7, 8, 8), (1, 7, 7), true),
        ] {
            let parentage = |(parent, group, session)| Parentage {
                parent: Some(parent),
                group,
                session,
            };

            let of = |pid| {
                [(8, eight), (7, seven)]
                    .into_iter()
                    .find(|(id, _)| *id == pid)
                    .map(|(_, one)| parentage(one))
            };

            assert_eq!(
                has_job_control_ancestor(parentage(me), of),
                continued,
                "{me:?} {eight:?} {seven:?}"
            );
        }
    }
}

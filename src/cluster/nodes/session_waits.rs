//! What one of the user's sessions is waiting for, according to `pg_stat_activity`.

use crate::Node;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionWait {
    /// Its commit is waiting for a synchronous standby.
    Standby,
    /// See `BlockedSession::blocker`.
    Lock { blocker: i32 },
}

impl Node {
    /// None if this backend isn't waiting, or if the server doesn't say.
    pub fn wait_of_session(&self, pid: i32) -> Option<SessionWait> {
        if !self.is_responding() {
            return None;
        }
        if self.sample.as_ref()?.waiting.iter().any(|commit| commit.pid == pid) {
            return Some(SessionWait::Standby);
        }

        let blocked = self
            .progress
            .blocked_sessions
            .iter()
            .find(|blocked| blocked.pid == pid)?;
        Some(SessionWait::Lock {
            blocker: blocked.blocker,
        })
    }
}

//! SQL sessions that stay open between statements.

use replab_data::nodes::sql_result::{SessionState, SqlResult};
use replab_data::{NodeName, OpId};
use serde::{Deserialize, Serialize};

use crate::command::CommandOrigin;
use crate::{Cluster, Shared};

/// A session that stays open between statements.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SqlSessionStatus {
    /// The node that it is on.
    pub node: NodeName,
    /// Where the command came from that opened it.
    origin: CommandOrigin,
    /// The operation that runs in it.
    op: Option<OpId>,
    /// The result of its last statement.
    pub result: Option<SqlResult>,
    /// Its state between statements.
    pub state: SessionState,
    /// Whether a step of the lesson has seen that it is closed.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_end_seen: bool,
}

impl SqlSessionStatus {
    /// "running" during a statement, else its state between statements.
    pub fn state_label(&self) -> &'static str {
        if self.op.is_some() {
            "running"
        } else {
            self.state.word()
        }
    }

    pub fn is_open(&self) -> bool {
        self.state != SessionState::Closed
    }
}

impl Shared {
    /// Whether this session may run a statement on this node now; the error says why not.
    pub fn check_session(&self, name: &NodeName, node: &NodeName) -> Result<(), String> {
        match self.sessions.get(name) {
            Some(s) if s.op.is_some() => Err(format!("session {name} is still running its last statement")),
            Some(s) if s.is_open() && s.node != *node => Err(format!("session {name} is on {}, not on {node}", s.node)),
            _ => Ok(()),
        }
    }

    /// Whether the user has opened this session, which then has the user's rights.
    pub fn is_session_of_user(&self, name: &NodeName) -> bool {
        let session = self.sessions.get(name);
        session.is_some_and(|session| session.is_open() && session.origin != CommandOrigin::Script)
    }

    /// Records the start of a statement, opening the session if necessary.
    pub fn statement_started(&mut self, name: &NodeName, node: &NodeName, op: OpId, origin: CommandOrigin) {
        let fresh = SqlSessionStatus {
            node: node.clone(),
            origin,
            op: None,
            result: None,
            state: SessionState::Idle,
            is_end_seen: false,
        };
        let session = self.sessions.entry(name.clone()).or_insert_with(|| fresh.clone());
        if session.state == SessionState::Closed {
            *session = fresh;
        }

        session.op = Some(op);
        session.result = None;
    }

    /// Records that a statement ended; without a result the connection is gone.
    pub fn statement_ended(&mut self, op: OpId, result: Option<&SqlResult>) {
        if let Some(session) = self.sessions.values_mut().find(|s| s.op == Some(op)) {
            session.op = None;
            session.state = result.map_or(SessionState::Closed, |r| r.session_state);
            session.result = result.cloned();
        }
    }

    /// Whether a session with this name is open.
    pub fn has_session(&self, name: &NodeName) -> bool {
        self.sessions.get(name).is_some_and(SqlSessionStatus::is_open)
    }

    /// Records that a condition of the lesson has checked this session.
    pub fn session_checked(&mut self, name: &NodeName) {
        if let Some(session) = self.sessions.get_mut(name) {
            session.is_end_seen = !session.is_open();
        }
    }

    /// Whether the lesson has seen this session close, and its current step doesn't ask for the error that closed it.
    pub fn has_lesson_accepted_end_of(&self, name: &NodeName) -> bool {
        let is_end_seen = self.sessions.get(name).is_some_and(|session| session.is_end_seen);
        is_end_seen && self.lesson.is_playing && !self.lesson.expects_sql_error
    }

    /// Records that an idle session was disconnected, and returns its node. None if it was closed already, or if a new
    /// statement will report it.
    pub fn session_lost(&mut self, name: &NodeName) -> Option<NodeName> {
        let session = self.sessions.get_mut(name).filter(|s| s.op.is_none() && s.is_open())?;
        session.state = SessionState::Closed;
        Some(session.node.clone())
    }

    /// Marks the lesson's sessions as closed, and returns whether any was open.
    pub fn close_lesson_sessions(&mut self) -> bool {
        let mut any_was_open = false;
        for session in self.sessions.values_mut() {
            if session.origin == CommandOrigin::Script && session.is_open() {
                session.state = SessionState::Closed;
                any_was_open = true;
            }
        }
        any_was_open
    }
}

impl Cluster {
    /// Marks idle sessions on servers that are down as closed.
    pub fn close_dead_sessions(&mut self) {
        let is_up = |name: &NodeName| {
            self.groups
                .iter()
                .filter_map(|group| group.node(name))
                .any(|n| !n.is_down())
        };

        for session in self.shared.sessions.values_mut() {
            if session.op.is_none() && session.is_open() && !is_up(&session.node) {
                session.state = SessionState::Closed;
            }
        }
    }
}

/// How a session may be named.
pub const SESSION_NAME_RULE: &str = "a session's name must be 1 to 32 characters from a-z, 0-9 and _, beginning with \
     a letter, and not a command keyword (client, all, off, ...)";

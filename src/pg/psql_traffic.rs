//! Follows one connection of psql (manual, "Message Flow"), and reports the user's statements with their results.

use std::collections::{HashMap, VecDeque};

use replab_data::NodeName;
use replab_data::nodes::psql::{PsqlConnection, PsqlEvent};
use replab_data::nodes::sql_result::{SessionState, SqlResult};
use replab_data::sql::on_one_line;

use crate::classify::Frame;
use crate::console::QueryLimits;
use crate::console::answer::AnswerReader;
use crate::framing::Framer;
use crate::sql::{self, learner};
use crate::startup_message::{database_of_startup_message, split_c_string, startup_parameter};
use crate::wire::backend_pid;

/// A longer statement runs, but only its length is reported.
const MAX_STATEMENT_BYTES: usize = 256 << 10;
/// So much of each of the server's messages is read. It is more than a result keeps of a row.
const MAX_MESSAGE_BYTES: usize = 256 << 10;
const NO_ANSWER: &str = "the connection ended without an answer. The statement may have committed";

#[derive(Debug)]
pub struct PsqlTraffic {
    connection: PsqlConnection,
    /// Whether it has the lessons' role in the lab's database.
    is_learner: bool,
    /// The body of `BackendKeyData`, which a cancel request repeats.
    cancel_key: Vec<u8>,
    /// None until the login has succeeded.
    state: Option<SessionState>,
    /// The texts of prepared statements, by name.
    prepared: HashMap<Vec<u8>, String>,
    /// The statements that were bound since the last `Sync`.
    bound: Vec<String>,
    /// The requests that have no answer yet, the oldest first. None is a query of psql's own.
    unanswered: VecDeque<Option<String>>,
    answer: AnswerReader,
    framer: Framer,
    /// The type and the start of the server's message that is arriving.
    message: Option<(u8, Vec<u8>)>,
}

impl PsqlTraffic {
    /// `startup` has the parameters of the startup message.
    pub fn new(node: NodeName, startup: &[u8]) -> Self {
        let database = database_of_startup_message(startup);
        let is_lesson_role = startup_parameter(startup, "user").is_some_and(|user| user == sql::LESSON_ROLE);
        Self {
            is_learner: is_lesson_role && database == sql::DATABASE,
            connection: PsqlConnection { node, database, pid: 0 },
            cancel_key: Vec::new(),
            state: None,
            prepared: HashMap::new(),
            bound: Vec::new(),
            unanswered: VecDeque::new(),
            answer: AnswerReader::default(),
            framer: Framer::default(),
            message: None,
        }
    }

    pub fn cancel_key(&self) -> &[u8] {
        &self.cancel_key
    }

    /// The statement in this message, if it is one of those that [a superuser runs for the learner](learner).
    pub fn statement_for_superuser(&self, frame: Frame<'_>) -> Option<String> {
        let is_idle = self.state == Some(SessionState::Idle) && self.unanswered.is_empty();
        if !self.is_learner || !is_idle || frame.tag != b'Q' {
            return None;
        }
        let text = on_one_line(str::from_utf8(split_c_string(frame.body).0).ok()?);
        learner::is_safe_for_superuser(&text).then_some(text)
    }

    /// Takes a message that psql is about to send.
    pub fn on_request(&mut self, frame: Frame<'_>) -> Option<PsqlEvent> {
        self.state?;
        let (first, rest) = split_c_string(frame.body);
        let (second, _) = split_c_string(rest);
        let text = match frame.tag {
            b'Q' => statement_text(first),
            b'S' => std::mem::take(&mut self.bound).join("; "),
            b'P' => {
                self.prepared.insert(first.to_vec(), statement_text(second));
                return None;
            }
            b'B' => {
                self.bound.extend(self.prepared.get(second).cloned());
                return None;
            }
            _ => return None,
        };

        self.unanswered.push_back(is_from_user(&text).then_some(text));
        if self.unanswered.len() == 1 {
            self.begin_next()
        } else {
            None
        }
    }

    fn begin_next(&mut self) -> Option<PsqlEvent> {
        let text = self.unanswered.front()?.clone();
        self.answer.begin(QueryLimits::default());
        text.map(PsqlEvent::Sent)
    }

    /// Takes bytes from the server.
    pub fn on_response(&mut self, mut bytes: &[u8]) -> Vec<PsqlEvent> {
        let mut events = Vec::new();
        loop {
            let (tag, mut body) = match self.message.take() {
                Some(begun) => begun,
                None => match self.framer.consume_header(&mut bytes, false) {
                    Some(header) => (header.kind, Vec::new()),
                    None => return events,
                },
            };

            let piece = self.framer.consume_body(&mut bytes);
            let is_only_counted = tag == b'D' && self.answer.has_enough_rows();
            if !is_only_counted && body.len() < MAX_MESSAGE_BYTES {
                body.extend_from_slice(piece);
            }
            if self.framer.is_in_body() {
                self.message = Some((tag, body));
                return events;
            }
            self.on_message(Frame { tag, body: &body }, &mut events);
        }
    }

    fn on_message(&mut self, frame: Frame<'_>, events: &mut Vec<PsqlEvent>) {
        match (self.state, frame.tag) {
            (None, b'K') => {
                self.connection.pid = backend_pid(frame.body).unwrap_or_default();
                self.cancel_key = frame.body.to_vec();
            }
            (None, b'Z') => {
                self.state = Some(SessionState::Idle);
                events.push(PsqlEvent::Connected(self.connection.clone()));
            }
            _ if self.unanswered.is_empty() || !self.answer.read(frame) => {}
            _ => {
                let (response, execution) = self.answer.finish();
                self.state = Some(response.session_state);
                if self.unanswered.pop_front().flatten().is_some() {
                    events.push(PsqlEvent::Ended(Ok(response.into()), execution));
                }
                events.extend(self.begin_next());
            }
        }
    }

    /// Call this when either side has closed the connection.
    pub fn on_closed(&mut self) -> Vec<PsqlEvent> {
        let mut events = Vec::new();
        if self.unanswered.pop_front().flatten().is_some() {
            let (response, execution) = self.answer.finish();
            let result = SqlResult {
                session_state: SessionState::Closed,
                ..response.into()
            };
            let result = if result.error.is_some() {
                Ok(result)
            } else {
                Err(NO_ANSWER.to_owned())
            };
            events.push(PsqlEvent::Ended(result, execution));
        }
        if self.state.is_some() {
            events.push(PsqlEvent::Closed);
        }
        events
    }
}

fn statement_text(bytes: &[u8]) -> String {
    if bytes.len() > MAX_STATEMENT_BYTES {
        return format!(
            "/* a statement of {} bytes, which is too long to record */",
            bytes.len()
        );
    }
    String::from_utf8_lossy(bytes).trim().to_owned()
}

/// False for an empty query, and for those with which psql describes objects, completes names and prepares `\password`.
/// Nothing marks them, but they name the catalogs with their schema, which people rarely do, and they never read the
/// views that show a server's activity.
fn is_from_user(text: &str) -> bool {
    const OF_PASSWORD_COMMAND: [&str; 2] = ["SELECT CURRENT_USER", "show password_encryption"];
    const CATALOG_MARKS: [&str; 4] = [
        "FROM pg_catalog.",
        "JOIN pg_catalog.",
        "::pg_catalog.",
        "pg_catalog.pg_get_",
    ];
    const ACTIVITY_VIEWS: [&str; 3] = ["pg_stat_", "pg_locks", "pg_replication_"];

    let line = on_one_line(text);
    let is_query = line.starts_with("SELECT ") || line.starts_with("WITH ");
    let reads_catalog = CATALOG_MARKS.iter().any(|mark| line.contains(mark));
    let reads_activity = ACTIVITY_VIEWS.iter().any(|view| line.contains(view));
    let is_from_psql = (is_query && reads_catalog && !reads_activity) || OF_PASSWORD_COMMAND.contains(&text);
    !is_from_psql && !text.trim_end_matches(';').is_empty()
}

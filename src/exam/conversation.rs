//! Follows the traffic between an application and a server (manual, "Message Flow"), and reports its transactions,
//! reads and errors.
//!
//! The notices of the exam's [triggers](crate::audit::sql) say which statements write and when they commit. They are
//! removed from the server's responses, and everything else passes unchanged.

use std::collections::{HashMap, VecDeque};
use std::hash::{DefaultHasher, Hasher as _};

use replab_pg::classify::parse_error_fields;
use replab_pg::framing::Framer;
use replab_pg::startup_message::{CANCEL, ENCRYPTION, database_of_startup_message, split_c_string};
use statement::Statement;

use crate::audit::sql;
use crate::{Transaction, WireEvent, WriteEffect, WriteStatement};

mod statement;
/// The first byte of a TLS handshake, with which `sslnegotiation=direct` begins.
const HANDSHAKE: u8 = 0x16;

/// One connection.
#[derive(Debug, Default)]
pub struct ProtocolTracker {
    up: MessageReader,
    down: MessageReader,
    /// Whether the start-up message has passed: messages have a type from then on.
    has_started: bool,
    has_server_answered: bool,
    wants_encryption: bool,
    /// Whether the client has tried to encrypt the connection, which the lab's servers don't offer.
    was_denied: bool,
    prepared: HashMap<Vec<u8>, Statement>,
    portals: HashMap<Vec<u8>, Statement>,
    /// Requests that await a response.
    pending: VecDeque<(Request, Statement)>,
    /// The writes of the open transaction.
    open: Option<Transaction>,
    /// The writes whose deferred trigger has fired. That means a commit, unless `SET CONSTRAINTS` was the cause: the
    /// next messages show which.
    announced: Option<Transaction>,
    /// The writes that a `COMMIT` has committed, until the server is ready again.
    committed: Option<Transaction>,
    /// Whether that trigger has fired for `open` already, so that its `COMMIT` brings no notice.
    is_open_announced: bool,
    is_in_transaction_block: bool,
    ends_with_commit_notice: bool,
    /// Whether the server has sent an error since it was last ready.
    has_failed: bool,
    /// Whether a transaction has made its first write since the server was last ready.
    has_first_write: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    Query,
    /// `Parse`, `Bind` or `Describe`.
    Preparation,
    Execute,
    /// Anything else that ends with `ReadyForQuery`.
    Sync,
}

impl ProtocolTracker {
    /// Consumes bytes sent by the client.
    pub fn on_client_bytes(&mut self, mut bytes: &[u8]) -> Vec<WireEvent> {
        let mut events = Vec::new();
        if !self.has_started && self.up.framer.is_at_boundary() && bytes.first() == Some(&HANDSHAKE) {
            self.was_denied = true;
        }

        while let Some(Message { kind, code, body }) = self.up.next_message(&mut bytes, !self.has_started, None) {
            match code {
                Some(code) => {
                    self.wants_encryption = ENCRYPTION.contains(&code);
                    self.has_started = !self.wants_encryption;
                    // A cancel request gets no response, and drivers send it in the background.
                    let is_login = self.has_started && code != CANCEL;
                    if is_login {
                        self.pending.push_back((Request::Sync, Statement::default()));
                        events.push(WireEvent::Login(database_of_startup_message(&body)));
                    }
                }
                None => self.on_client_message(kind, &body),
            }
        }

        let is_sending = self.has_started && self.up.framer.is_in_body();
        if is_sending || self.wants_encryption || !self.pending.is_empty() {
            events.push(WireEvent::RequestSent);
        }
        events
    }

    fn on_client_message(&mut self, kind: u8, body: &[u8]) {
        let (name, rest) = split_c_string(body);
        match kind {
            b'Q' => self.pending.push_back((Request::Query, Statement::from_sql(name))),
            b'P' => {
                let statement = Statement::from_sql(split_c_string(rest).0);
                self.pending.push_back((Request::Preparation, statement.clone()));
                self.prepared.insert(name.to_vec(), statement);
            }
            b'B' => {
                let (prepared, parameters) = split_c_string(rest);
                let mut statement = self.prepared.get(prepared).cloned().unwrap_or_default();
                statement
                    .content
                    .write(bind_parameter_bytes(parameters).unwrap_or(parameters));
                self.pending.push_back((Request::Preparation, statement.clone()));
                self.portals.insert(name.to_vec(), statement);
            }
            b'D' => self.pending.push_back((Request::Preparation, Statement::default())),
            b'E' => {
                let statement = self.portals.remove(name).unwrap_or_default();
                self.pending.push_back((Request::Execute, statement));
            }
            b'C' => {
                if let Some(prepared) = name.strip_prefix(b"S") {
                    self.prepared.remove(prepared);
                }
            }
            b'S' | b'F' => self.pending.push_back((Request::Sync, Statement::default())),
            b'd' => {
                if let Some((_, copy)) = self.pending.iter_mut().rfind(|(request, _)| *request != Request::Sync) {
                    copy.content.write(body);
                }
            }
            // The server has ignored each Sync since the COPY began.
            b'c' | b'f' => {
                self.pending.pop_back_if(|(request, _)| *request == Request::Sync);
            }
            _ => {}
        }
    }

    /// Consumes bytes sent by the server, and appends those that the client is to get to `forward`.
    pub fn on_server_bytes(&mut self, mut bytes: &[u8], forward: &mut Vec<u8>) -> Vec<WireEvent> {
        let mut events = Vec::new();
        self.has_server_answered = true;
        if std::mem::take(&mut self.wants_encryption) {
            self.was_denied = true;
            // The lab's servers answer with one letter, N.
            if let Some(rest) = bytes.strip_prefix(b"N") {
                forward.push(b'N');
                bytes = rest;
            }
        }

        let was_waiting = !self.pending.is_empty();
        while let Some(Message { kind, body, .. }) = self.down.next_message(&mut bytes, false, Some(forward)) {
            self.ends_with_commit_notice = false;
            match kind {
                b'1' | b'2' | b'T' | b'n' => {
                    self.pending
                        .pop_front_if(|(request, _)| *request == Request::Preparation);
                }
                b'C' | b'I' | b's' => {
                    self.on_command_tag(split_c_string(&body).0);
                    let done = self.pending.pop_front_if(|(request, _)| *request == Request::Execute);
                    if let Some((_, statement)) = done {
                        events.extend(statement.success_events());
                    }
                }
                b'N' => {
                    let is_from_trigger = self.on_trigger_notice(&body, &mut events);
                    if !is_from_trigger {
                        forward.push(kind);
                        forward.extend((body.len() as u32 + 4).to_be_bytes());
                        forward.extend(body);
                    }
                }
                b'E' => {
                    let shape = self.pending.front().map_or(0, |(_, statement)| statement.shape);
                    events.push(WireEvent::Error(parse_error_fields(&body).code, shape));
                    self.has_failed = true;
                    self.skip_to_sync();
                }
                b'Z' => self.on_ready_for_query(body.first() == Some(&b'I'), &mut events),
                _ => {}
            }
        }

        if was_waiting && self.pending.is_empty() {
            events.push(WireEvent::Answered);
        }
        events
    }

    /// Whether the server has sent anything, and so has accepted the connection.
    pub(crate) fn has_server_answered(&self) -> bool {
        self.has_server_answered
    }

    fn on_command_tag(&mut self, tag: &[u8]) {
        match tag {
            b"COMMIT" => {
                // Without a notice, all its writes were rolled back to a savepoint.
                let has_writes = std::mem::take(&mut self.is_open_announced) || self.announced.is_some();
                let writes = merge(self.announced.take(), self.open.take());
                if has_writes {
                    self.committed = merge(self.committed.take(), writes);
                }
            }
            b"ROLLBACK" => self.reopen_announced_writes(),
            _ => {}
        }
    }

    /// The deferred trigger has fired without a commit.
    fn reopen_announced_writes(&mut self) {
        self.is_open_announced |= self.announced.is_some();
        self.open = merge(self.announced.take(), self.open.take());
    }

    /// Whether the last message was the notice of a commit. It has flushed responses that a server otherwise sends only
    /// after the commit.
    pub(crate) fn is_committing(&self) -> bool {
        self.ends_with_commit_notice
    }

    /// Returns whether the notice comes from the exam's triggers.
    fn on_trigger_notice(&mut self, body: &[u8], events: &mut Vec<WireEvent>) -> bool {
        let notice = parse_error_fields(body);
        match notice.code.as_str() {
            sql::WROTE => self.record_write(&notice.message, notice.detail.unwrap_or_default()),
            sql::COMMITS => {
                self.announced = merge(self.announced.take(), self.open.take());
                self.ends_with_commit_notice = true;
            }
            sql::ALTERED => events.push(WireEvent::Altered),
            _ => return false,
        }
        true
    }

    fn record_write(&mut self, message: &str, database: String) {
        let mut words = message.splitn(4, ' ');
        let [id, rank, persistence, table] = std::array::from_fn(|_| words.next().unwrap_or_default());
        let effect = match rank {
            "3" => WriteEffect::Insert,
            "2" => WriteEffect::Modify,
            "1" => WriteEffect::Refresh,
            _ => WriteEffect::None,
        };

        self.has_first_write |= self.open.is_none();
        let open = self.open.get_or_insert_with(|| Transaction {
            database,
            ..Transaction::default()
        });
        open.effect = open.effect.max(effect);
        open.has_unlogged_table |= persistence == "u";

        if open.statements.last().is_none_or(|last| last.id != id) {
            let mut write = WriteStatement {
                id: id.to_owned(),
                ..WriteStatement::default()
            };
            if let Some((_, statement)) = self.pending.front_mut() {
                statement.reads = false;
                write.hash = DefaultHasher::finish(&statement.content);
                write.shape = statement.shape;
                write.text = statement.text.clone();
            }

            open.statements.push(write);
        }

        let Some(write) = open.statements.last_mut() else {
            return;
        };

        add_table(&mut write.tables, table);
        if effect > WriteEffect::None {
            add_table(&mut write.changed_tables, table);
        }
    }

    /// After an error the server ignores messages of the extended protocol until the next `Sync`.
    fn skip_to_sync(&mut self) {
        while self
            .pending
            .pop_front_if(|(request, _)| matches!(request, Request::Preparation | Request::Execute))
            .is_some()
        {}
    }

    fn on_ready_for_query(&mut self, is_idle: bool, events: &mut Vec<WireEvent>) {
        self.skip_to_sync();
        self.is_in_transaction_block = !is_idle;
        if is_idle {
            self.is_open_announced = false;
        } else {
            self.reopen_announced_writes();
        }

        let done = self.pending.pop_front();
        let committed = merge(self.committed.take(), self.announced.take());
        let has_first_write = std::mem::take(&mut self.has_first_write);
        if is_idle {
            self.open = None;
        }
        if std::mem::take(&mut self.has_failed) {
            return;
        }

        if let Some((_, statement)) = done {
            events.extend(statement.success_events());
        }
        if let Some(transaction) = committed {
            events.push(WireEvent::Committed(transaction));
        }
        if has_first_write && self.open.is_some() {
            events.push(WireEvent::InTransaction);
        }
    }

    /// The connection has closed: reports the writes whose outcome the client doesn't know.
    pub fn on_connection_closed(&mut self) -> Vec<WireEvent> {
        let mut events = Vec::new();
        if self.was_denied && !self.has_started {
            events.push(WireEvent::NeedsEncryption);
        }
        for _ in 0..self.count_requested_commits() {
            events.push(WireEvent::CommitUnanswered);
        }

        if let Some(committing) = merge(self.committed.take(), self.announced.take()) {
            events.push(WireEvent::Unanswered(committing));
        }
        if let Some(open) = self.open.take() {
            events.push(WireEvent::Unanswered(open));
        }
        events
    }

    /// How many commits of writes the pending requests ask for.
    fn count_requested_commits(&mut self) -> usize {
        let mut has_writes = self.open.is_some() || self.announced.is_some() || self.committed.is_some();
        let mut is_in_block = self.is_in_transaction_block;
        let mut count = 0;
        for (request, statement) in self.pending.drain(..) {
            if request == Request::Preparation {
                continue;
            }
            has_writes |= statement.seems_to_write;
            is_in_block = (is_in_block || statement.begins) && !statement.commits;
            if has_writes && !is_in_block && request != Request::Execute {
                count += 1;
                has_writes = false;
            }
        }
        count
    }
}

fn add_table(tables: &mut Vec<String>, table: &str) {
    if tables.iter().all(|known| known != table) {
        tables.push(table.to_owned());
    }
}

/// Combines the writes of two transactions. A request may commit several times, as a procedure can, and the client gets
/// one answer for all.
fn merge(first: Option<Transaction>, second: Option<Transaction>) -> Option<Transaction> {
    let Some(mut all) = first else { return second };
    if let Some(second) = second {
        all.effect = all.effect.max(second.effect);
        all.has_unlogged_table |= second.has_unlogged_table;
        all.statements.extend(second.statements);
        all.statements.dedup_by(|next, last| next.id == last.id);
    }
    Some(all)
}

/// The parameters of a `Bind` without the formats around them: drivers ask for other formats of the result once a
/// statement is prepared. None if the message is malformed.
fn bind_parameter_bytes(bind: &[u8]) -> Option<&[u8]> {
    let count_at = |offset: usize| {
        let bytes = bind.get(offset..)?.first_chunk()?;
        Some(usize::from(u16::from_be_bytes(*bytes)))
    };

    // The format codes come first: their count, and two bytes for each.
    let start = 2 + 2 * count_at(0)?;

    // The parameters follow: their count, and for each its length (-1 for NULL) and its value.
    let mut end = start + 2;
    for _ in 0..count_at(start)? {
        let length = i32::from_be_bytes(*bind.get(end..)?.first_chunk()?);
        end += 4 + length.max(0) as usize;
    }
    bind.get(start..end)
}

#[derive(Debug)]
struct Message {
    kind: u8,
    /// The protocol version or request code of a startup message.
    code: Option<u32>,
    body: Vec<u8>,
}

/// Collects the messages of one direction.
#[derive(Debug, Default)]
struct MessageReader {
    framer: Framer,
    current: Option<Message>,
}

impl MessageReader {
    /// The next message that ends in `bytes`. With `forward`, all messages but notices are copied there as they arrive,
    /// and rows aren't collected.
    fn next_message(
        &mut self,
        bytes: &mut &[u8],
        is_startup: bool,
        mut forward: Option<&mut Vec<u8>>,
    ) -> Option<Message> {
        if self.current.is_none() {
            let header = self.framer.consume_header(bytes, is_startup)?;
            self.current = Some(Message {
                kind: header.kind,
                code: header.code,
                body: Vec::new(),
            });

            if header.kind != b'N'
                && let Some(forward) = &mut forward
            {
                forward.push(header.kind);
                forward.extend(header.length.to_be_bytes());
            }
        }

        let message = self.current.as_mut()?;
        let piece = self.framer.consume_body(bytes);
        if forward.is_none() || b"CNEZ".contains(&message.kind) {
            message.body.extend(piece);
        }
        if message.kind != b'N'
            && let Some(forward) = forward
        {
            forward.extend(piece);
        }

        if self.framer.is_in_body() {
            return None;
        }
        self.current.take()
    }
}

//! Passively decodes the traffic between an application and a server (manual, "Message Flow") and reports reads, commits and errors.

use std::collections::{HashMap, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};

use crate::exam::{TransactionWrites, WireEvent};
use crate::pg::framing::Framer;

/// The maximum number of bytes inspected per message.
const MAX_INSPECTED_BYTES: usize = 64 << 10;
/// The codes of `SSLRequest` and `GSSENCRequest`.
const ENCRYPTION: [[u8; 4]; 2] = [80_877_103_u32.to_be_bytes(), 80_877_104_u32.to_be_bytes()];
/// The first byte of a TLS handshake, with which `sslnegotiation=direct` begins.
const HANDSHAKE: u8 = 0x16;
const WRITES: [&str; 5] = ["insert", "update", "delete", "merge", "call"];

/// One connection.
#[derive(Debug, Default)]
pub struct ProtocolTracker {
    /// Functions that write, in lower case: the wire doesn't reveal whether a query writes.
    functions: Vec<String>,
    up: MessageReader,
    down: MessageReader,
    /// Whether the start-up message has passed: messages have a type from then on.
    has_started: bool,
    wants_encryption: bool,
    was_denied: bool,
    prepared: HashMap<Vec<u8>, StatementInfo>,
    portals: HashMap<Vec<u8>, StatementInfo>,
    /// Requests that await a response.
    pending: VecDeque<PendingQuery>,
    writes: Option<TransactionWrites>,
    /// The hash of the last write: a query with several writes counts once.
    last: u64,
    in_transaction: bool,
    is_rolled_back: bool,
}

#[derive(Clone, Copy, Debug)]
enum PendingQuery {
    Query(StatementInfo),
    Execute(StatementInfo),
    Sync,
}

/// What the words of a statement suggest. The server's answer decides where it can.
#[derive(Clone, Copy, Debug, Default)]
struct StatementInfo {
    hash: u64,
    /// A hash of its words without their values.
    shape: u64,
    writes: bool,
    upserts: bool,
    reads: bool,
    begins: bool,
    commits: bool,
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// A string that ends with a zero, and what follows it.
fn split_c_string(bytes: &[u8]) -> (&[u8], &[u8]) {
    bytes.iter().position(|byte| *byte == 0).map_or((bytes, &[]), |end| (&bytes[..end], &bytes[end + 1..]))
}

/// SQL without its comments and strings.
fn strip_comments_and_strings(mut text: &str) -> String {
    let mut code = String::new();
    while let Some(first) = text.chars().next() {
        let left_out = [("'", "'"), ("--", "\n"), ("/*", "*/")].into_iter().find(|(open, _)| text.starts_with(open));
        code.push(if left_out.is_some() { ' ' } else { first.to_ascii_lowercase() });
        text = match left_out {
            Some((open, close)) => text[open.len()..].split_once(close).map_or("", |(_, rest)| rest),
            None => &text[first.len_utf8()..],
        };
    }
    code
}

impl StatementInfo {
    fn from_sql(text: &[u8], functions: &[String]) -> Self {
        let code = strip_comments_and_strings(&String::from_utf8_lossy(text));
        let words = code.split(|c: char| !c.is_alphanumeric() && c != '_');
        let words: Vec<&str> = words.filter(|word| word.starts_with(|c: char| !c.is_numeric())).collect();
        let first = words.first().copied().unwrap_or_default();
        let changes = |pair: &[&str]| WRITES[..4].contains(&pair[1]) && !["for", "key"].contains(&pair[0]);
        Self {
            hash: hash(text),
            shape: hash(&words),
            writes: match first {
                _ if functions.iter().any(|name| words.contains(&name.as_str())) => true,
                "with" | "begin" => words.windows(2).any(changes),
                "copy" => words.contains(&"stdin"),
                _ => WRITES.contains(&first),
            },
            upserts: words.windows(2).any(|pair| pair == ["do", "update"]),
            reads: first == "table" || words.windows(2).any(|pair| pair[0] == "from" && !pair[1].starts_with("pg_")),
            begins: ["begin", "start"].contains(&first),
            commits: first == "end" || words.contains(&"commit"),
        }
    }
}

impl PendingQuery {
    fn statement(self) -> Option<StatementInfo> {
        if let Self::Query(statement) | Self::Execute(statement) = self { Some(statement) } else { None }
    }
}

impl ProtocolTracker {
    /// A query that calls one of these functions counts as a write.
    pub fn new(functions: &[String]) -> Self {
        let bare = |name: &String| name.rsplit('.').next().unwrap_or_default().to_ascii_lowercase();
        Self { functions: functions.iter().map(bare).collect(), ..Self::default() }
    }

    /// Consumes bytes sent by the client.
    pub fn on_client_bytes(&mut self, mut bytes: &[u8]) -> Vec<WireEvent> {
        if !self.has_started && self.up.framer.is_at_boundary() && bytes.first() == Some(&HANDSHAKE) {
            self.was_denied = true;
        }
        while let Some((kind, body)) = self.up.next_message(&mut bytes, self.has_started) {
            let (name, rest) = split_c_string(&body);
            match kind {
                _ if !self.has_started => {
                    self.wants_encryption = ENCRYPTION.iter().any(|code| body.starts_with(code));
                    self.has_started = !self.wants_encryption;
                }
                b'Q' => self.pending.push_back(PendingQuery::Query(StatementInfo::from_sql(name, &self.functions))),
                b'P' => drop(
                    self.prepared
                        .insert(name.to_vec(), StatementInfo::from_sql(split_c_string(rest).0, &self.functions)),
                ),
                b'B' => {
                    let (prepared, parameters) = split_c_string(rest);
                    let statement = self.prepared.get(prepared).copied().unwrap_or_default();
                    let hash = hash((statement.hash, bind_parameter_bytes(parameters)));
                    self.portals.insert(name.to_vec(), StatementInfo { hash, ..statement });
                }
                b'E' => self.pending.push_back(PendingQuery::Execute(self.portals.remove(name).unwrap_or_default())),
                b'C' => drop(name.strip_prefix(b"S").map(|name| self.prepared.remove(name))),
                b'S' | b'F' => self.pending.push_back(PendingQuery::Sync),
                // The server has ignored each Sync since the COPY began.
                b'c' | b'f' => drop(self.pending.pop_back_if(|last| matches!(last, PendingQuery::Sync))),
                _ => {}
            }
        }
        vec![WireEvent::RequestSent]
    }

    /// Consumes bytes sent by the server.
    pub fn on_server_bytes(&mut self, mut bytes: &[u8]) -> Vec<WireEvent> {
        let mut events = Vec::new();
        if std::mem::take(&mut self.wants_encryption) {
            // The lab's servers answer with one letter, N.
            (self.was_denied, bytes) = (true, bytes.strip_prefix(b"N").unwrap_or(bytes));
        }
        while let Some((kind, body)) = self.down.next_message(&mut bytes, true) {
            match kind {
                b'C' | b'I' | b's' => {
                    events.extend(self.on_command_complete(&String::from_utf8_lossy(split_c_string(&body).0)));
                }
                b'E' => {
                    let state = body.split(|byte| *byte == 0).find_map(|field| field.strip_prefix(b"C"));
                    events.push(WireEvent::Error(String::from_utf8_lossy(state.unwrap_or_default()).into_owned()));
                    self.is_rolled_back = true;
                }
                b'Z' => self.on_ready_for_query(body.first().copied(), &mut events),
                _ => {}
            }
        }
        events
    }

    fn on_command_complete(&mut self, tag: &str) -> Option<WireEvent> {
        let statement = self.pending.front().and_then(|request| request.statement()).unwrap_or_default();
        self.pending.pop_front_if(|request| matches!(request, PendingQuery::Execute(_)));
        let verb = tag.split(' ').next().unwrap_or_default().to_lowercase();
        self.is_rolled_back = verb == "rollback";
        // A portal that is suspended has no tag.
        let has_rows = ["select", "copy", ""].contains(&verb.as_str());
        if WRITES.contains(&verb.as_str()) || (has_rows && statement.writes) {
            self.record_write(statement).inserts |= verb == "insert" && !tag.ends_with(" 0") && !statement.upserts;
            return None;
        }
        match verb.as_str() {
            "commit" => self.writes.take().map(WireEvent::Committed),
            "create" | "alter" | "drop" => Some(WireEvent::Altered),
            _ => (has_rows && statement.reads).then_some(WireEvent::Read(statement.shape)),
        }
    }

    fn record_write(&mut self, statement: StatementInfo) -> &mut TransactionWrites {
        let is_new = std::mem::replace(&mut self.last, statement.hash) != statement.hash || self.writes.is_none();
        let writes = self.writes.get_or_insert_default();
        if is_new {
            writes.fingerprint = hash((writes.fingerprint, statement.hash));
        }
        writes
    }

    fn on_ready_for_query(&mut self, status: Option<u8>, events: &mut Vec<WireEvent>) {
        while matches!(self.pending.pop_front(), Some(PendingQuery::Execute(_))) {}
        self.in_transaction = status != Some(b'I');
        match status {
            Some(b'I') => events.extend(self.writes.take().filter(|_| !self.is_rolled_back).map(WireEvent::Committed)),
            Some(b'T') => events.extend(self.writes.map(|_| WireEvent::InTransaction)),
            _ => {}
        }
        events.extend(self.pending.is_empty().then_some(WireEvent::Answered));
    }

    /// The connection has closed: reports the unanswered requests.
    pub fn on_connection_closed(&mut self) -> Vec<WireEvent> {
        let mut events = Vec::from_iter((self.was_denied && !self.has_started).then_some(WireEvent::NeedsEncryption));
        for request in std::mem::take(&mut self.pending) {
            let statement = request.statement().unwrap_or_default();
            if statement.writes {
                self.record_write(statement);
            }
            self.in_transaction = (self.in_transaction || statement.begins) && !statement.commits;
            if !self.in_transaction && !matches!(request, PendingQuery::Execute(_)) {
                events.extend(self.writes.take().map(WireEvent::Unknown));
            }
        }
        events
    }
}

/// The parameters of a `Bind` without the formats around them: drivers ask for other formats of the result once a statement is prepared.
fn bind_parameter_bytes(bind: &[u8]) -> &[u8] {
    let count = |at: usize| Some(usize::from(u16::from_be_bytes(*bind.get(at..)?.first_chunk()?)));
    let found = || {
        let from = 2 + 2 * count(0)?;
        let skip = |at: usize, _| Some(at + 4 + i32::from_be_bytes(*bind.get(at..)?.first_chunk()?).max(0) as usize);
        bind.get(from..(0..count(from)?).try_fold(from + 2, skip)?)
    };
    found().unwrap_or(bind)
}

/// Collects the messages of one direction.
#[derive(Debug, Default)]
struct MessageReader {
    framer: Framer,
    current: Option<(u8, Vec<u8>)>,
}

impl MessageReader {
    /// The type and the start of the body of the next message that ends in `bytes`.
    fn next_message(&mut self, bytes: &mut &[u8], has_type_byte: bool) -> Option<(u8, Vec<u8>)> {
        if self.current.is_none() {
            let header = self.framer.consume_header(bytes, !has_type_byte)?;
            self.current = Some((header.kind, header.code.into_iter().flat_map(u32::to_be_bytes).collect()));
        }
        let (_, body) = self.current.as_mut()?;
        let piece = self.framer.consume_body(bytes);
        body.extend(&piece[..piece.len().min(MAX_INSPECTED_BYTES - body.len())]);
        self.current.take_if(|_| !self.framer.is_in_body())
    }
}

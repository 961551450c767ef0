//! A minimal wire protocol client (manual, "Frontend/Backend Protocol"): one send and one receive for each write, no
//! allocation.
//!
//! Every read is cancel-safe: what has arrived stays in the inbox. After an error or an abandoned write the connection
//! must be dropped.

use std::io;
use std::net::SocketAddr;

use bytes::BytesMut;
use postgres_protocol::IsNull;
use postgres_protocol::authentication::sasl::{ChannelBinding, SCRAM_SHA_256, ScramSha256};
use postgres_protocol::message::frontend;
use replab_data::primaries::write_mix::WriteMix;
use replab_data::terms::CommitLevel;
use replab_data::text::describe_error;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::classify::{Classifier, Frame, WriteOutcome, parse_error_fields};
use crate::control::ServerError;
use crate::secret::Secret;
use crate::sql;

const MAX_MESSAGE_BYTES: usize = 64 * 1024 * 1024;
/// SQLSTATE of the warning with which a server ends its sessions when one of its processes has died (`crash_shutdown`).
const CRASH_SHUTDOWN: &str = "57P02";
/// The writers' prepared statement.
const WRITE_STATEMENT: &str = "w";
/// The readers' prepared statement.
const READ_STATEMENT: &str = "r";

/// Where to connect, and as what.
#[derive(Clone, Debug)]
pub struct Login<'a> {
    pub address: SocketAddr,
    pub user: &'a str,
    pub password: &'a Secret,
    pub database: &'a str,
    /// `application_name`.
    pub application: &'a str,
    /// Settings of the session, in effect from its first statement.
    pub settings: &'a [(&'a str, &'a str)],
}

/// Why the connection can't be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The connection couldn't be established, or it ended.
    #[error("{0}")]
    Lost(String),
    /// The server refused.
    #[error("{0}")]
    Server(Box<ServerError>),
    /// The server sent a message that this client doesn't understand.
    #[error("unexpected answer: {0}")]
    Protocol(String),
}

impl WireError {
    fn from_error_response(frame: Frame<'_>) -> Self {
        Self::Server(Box::new(parse_error_fields(frame.body)))
    }
}

impl From<io::Error> for WireError {
    fn from(error: io::Error) -> Self {
        Self::Lost(describe_error(&error))
    }
}

/// The receive buffer. `bytes[from..to]` has arrived, and has not been consumed yet.
#[derive(Debug)]
struct Inbox {
    bytes: Vec<u8>,
    from: usize,
    to: usize,
}

impl Inbox {
    fn new() -> Self {
        Self {
            bytes: vec![0; 8 * 1024],
            from: 0,
            to: 0,
        }
    }

    /// The length of the first message, with its type byte and length word; None while it is incomplete.
    fn complete_message_len(&self) -> Result<Option<usize>, WireError> {
        let held = &self.bytes[self.from..self.to];
        let Some(word) = held.get(1..5) else { return Ok(None) };
        let length = 1 + word.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte));
        match length {
            0..5 | MAX_MESSAGE_BYTES.. => Err(WireError::Protocol(format!("a message of {length} bytes"))),
            _ => Ok((held.len() >= length).then_some(length)),
        }
    }

    fn take_frame(&mut self) -> Result<Option<Frame<'_>>, WireError> {
        let Some(length) = self.complete_message_len()? else {
            return Ok(None);
        };
        let message = &self.bytes[self.from..self.from + length];
        self.from += length;
        Ok(Some(Frame {
            tag: message[0],
            body: &message[5..],
        }))
    }

    /// Space to receive into: the whole buffer when nothing is held, so that a short read shows the socket to be empty.
    fn spare_capacity(&mut self) -> &mut [u8] {
        if self.from == self.to {
            self.from = 0;
            self.to = 0;
        } else if self.from > 0 {
            self.bytes.copy_within(self.from..self.to, 0);
            self.to -= self.from;
            self.from = 0;
        }

        if self.to == self.bytes.len() {
            self.bytes.resize(self.bytes.len() * 2, 0);
        }

        &mut self.bytes[self.to..]
    }
}

/// A logged-in connection.
#[derive(Debug)]
pub struct Wire {
    stream: TcpStream,
    inbox: Inbox,
    /// Messages to send next.
    outbox: BytesMut,
    major: u32,
    pid: i32,
}

impl Wire {
    /// Connects and logs in.
    pub async fn connect(login: &Login<'_>) -> Result<Self, WireError> {
        let stream = TcpStream::connect(login.address).await?;
        stream.set_nodelay(true)?;
        let mut wire = Self {
            stream,
            inbox: Inbox::new(),
            outbox: BytesMut::with_capacity(256),
            major: 0,
            pid: 0,
        };

        let fixed = [
            ("user", login.user),
            ("database", login.database),
            ("application_name", login.application),
        ];

        frontend::startup_message(
            fixed.into_iter().chain(login.settings.iter().copied()),
            &mut wire.outbox,
        )?;
        wire.log_in(login.password).await?;
        Ok(wire)
    }

    /// Answers the server's requests until it is ready (manual, "Start-up" and "SCRAM-SHA-256 Authentication").
    async fn log_in(&mut self, password: &Secret) -> Result<(), WireError> {
        let mut scram = None;
        loop {
            self.flush().await?;
            let frame = self.next_frame().await?;
            match frame.tag {
                b'R' => self.outbox = authenticate(frame.body, password, &mut scram)?,
                b'E' => return Err(WireError::from_error_response(frame)),
                b'Z' => return Ok(()),
                b'S' => self.major = parse_server_major_version(frame.body).unwrap_or(self.major),
                b'K' => self.pid = backend_pid(frame.body).unwrap_or_default(),
                b'N' => {}
                other => {
                    return Err(WireError::Protocol(format!(
                        "message {:?} while logging in",
                        char::from(other)
                    )));
                }
            }
        }
    }

    /// The process id of its backend.
    pub(crate) fn pid(&self) -> i32 {
        self.pid
    }

    /// Ends the session. Without this message, the server would log one that ends in a transaction.
    pub async fn terminate(&mut self) {
        frontend::terminate(&mut self.outbox);
        let _ = self.flush().await;
    }

    /// Sends all of `bytes`.
    pub async fn send(&mut self, bytes: &[u8]) -> Result<(), WireError> {
        Ok(self.stream.write_all(bytes).await?)
    }

    async fn flush(&mut self) -> Result<(), WireError> {
        // Taken first: a send that is cancelled leaves nothing to be sent with the next.
        let bytes = self.outbox.split();
        Ok(self.stream.write_all(&bytes).await?)
    }

    /// Waits for the next message.
    pub async fn next_frame(&mut self) -> Result<Frame<'_>, WireError> {
        while self.inbox.complete_message_len()?.is_none() {
            self.read_into_inbox().await?;
        }
        // Complete, as the loop has seen.
        self.inbox
            .take_frame()?
            .ok_or_else(|| WireError::Protocol("nothing".to_owned()))
    }

    async fn read_into_inbox(&mut self) -> Result<(), WireError> {
        let count = self.stream.read(self.inbox.spare_capacity()).await?;
        if count == 0 {
            return Err(WireError::Lost("the server closed the connection".to_owned()));
        }
        self.inbox.to += count;
        Ok(())
    }

    /// Waits for the answer to one write; after an error [`Classifier::outcome_after_disconnect`] gives the outcome. If
    /// this is dropped early, drop the connection.
    pub async fn read_outcome(&mut self, classifier: &mut Classifier) -> Result<WriteOutcome, WireError> {
        loop {
            while let Some(frame) = self.inbox.take_frame()? {
                if let Some(outcome) = classifier.feed(frame) {
                    return Ok(outcome);
                }
            }
            self.read_into_inbox().await?;
        }
    }

    /// Waits, while idle, for the server to end the connection, and returns why. Ignores all messages but the error or
    /// the warning that comes last: a server that ends all its sessions, because one of its processes died, warns them.
    pub async fn wait_for_disconnect(&mut self) -> WireError {
        let mut last_warning = None;
        loop {
            match self.next_frame().await {
                Ok(frame) if frame.tag == b'E' => return WireError::from_error_response(frame),
                Ok(frame) if frame.tag == b'N' => {
                    let is_crash = parse_error_fields(frame.body).code == CRASH_SHUTDOWN;
                    last_warning = is_crash.then(|| WireError::from_error_response(frame));
                }
                Ok(_) => {}
                Err(error) => return last_warning.unwrap_or(error),
            }
        }
    }

    /// Prepares the writers' statement with int4, int8 and text parameters, replacing the previous one.
    pub async fn prepare_write(&mut self, mix: Option<WriteMix>) -> Result<(), WireError> {
        frontend::close(b'S', WRITE_STATEMENT, &mut self.outbox)?;
        frontend::parse(
            WRITE_STATEMENT,
            &sql::shared_rows::writer_statement(mix),
            [23, 20, 25],
            &mut self.outbox,
        )?;
        frontend::sync(&mut self.outbox);
        self.round_trip().await.map(drop)
    }

    pub async fn prepare_read(&mut self) -> Result<(), WireError> {
        frontend::parse(READ_STATEMENT, sql::NEWEST, [23], &mut self.outbox)?;
        frontend::sync(&mut self.outbox);
        self.round_trip().await.map(drop)
    }

    /// The number of a client's newest row; None: it has none. Needs [`Wire::prepare_read`].
    pub async fn newest_seq(&mut self, client: u32) -> Result<Option<u64>, WireError> {
        bind_and_execute(READ_STATEMENT, [&client.to_be_bytes()], &mut self.outbox)?;
        let value = self.round_trip().await?;
        Ok(value.and_then(|bytes| bytes.try_into().ok()).map(u64::from_be_bytes))
    }

    /// A client's newest row before number `seq`, 0 where there is none. None on a standby, which may still receive
    /// more.
    pub async fn newest_seq_before(&mut self, client: u32, seq: u64) -> Result<Option<u64>, WireError> {
        let value = self.query_first_value(&sql::newest_seq_before(client, seq)).await?;
        Ok(value.and_then(|text| text.parse().ok()))
    }

    /// The end of a primary's WAL, after all acknowledged commits.
    pub async fn current_wal_lsn(&mut self) -> Result<String, WireError> {
        Ok(self.query_first_value(sql::INSERT_POSITION).await?.unwrap_or_default())
    }

    /// Whether the server has replayed up to `lsn`. PostgreSQL 19 answers when it has, or after a second.
    pub async fn has_replayed(&mut self, lsn: &str) -> Result<bool, WireError> {
        let value = self
            .query_first_value(&sql::has_replayed(lsn, self.major))
            .await?
            .unwrap_or_default();
        Ok(!["f", "timeout"].contains(&value.as_str()))
    }

    /// The first column of the first row, as text.
    pub(super) async fn query_first_value(&mut self, statement: &str) -> Result<Option<String>, WireError> {
        frontend::query(statement, &mut self.outbox)?;
        let value = self.round_trip().await?;
        Ok(value.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
    }

    /// Sends the outbox, and waits until the server is ready again. Returns the first column of the first row as it
    /// came, if there is one.
    async fn round_trip(&mut self) -> Result<Option<Vec<u8>>, WireError> {
        self.flush().await?;
        let mut value = None;
        let mut error = None;
        loop {
            let frame = self.next_frame().await?;
            match frame.tag {
                b'D' if value.is_none() => value = row_values(frame.body).next().flatten().map(<[u8]>::to_vec),
                b'E' => error = Some(WireError::from_error_response(frame)),
                b'Z' => return error.map_or(Ok(value), Err),
                _ => {}
            }
        }
    }

    /// Sets `synchronous_commit` for this session, or resets it.
    pub async fn set_synchronous_commit(&mut self, level: Option<CommitLevel>) -> Result<(), WireError> {
        let statement = match level {
            Some(level) => sql::set_synchronous_commit(level.word()),
            None => sql::RESET_SYNCHRONOUS_COMMIT.to_owned(),
        };
        self.query_first_value(&statement).await.map(drop)
    }
}

/// The process id with which a `BackendKeyData` begins.
pub(super) fn backend_pid(body: &[u8]) -> Option<i32> {
    body.first_chunk().copied().map(i32::from_be_bytes)
}

/// The values in a `DataRow` (manual, "Message Formats"): a count, then for each a length (-1: NULL) and that many
/// bytes.
pub(super) fn row_values(body: &[u8]) -> impl Iterator<Item = Option<&[u8]>> {
    let mut rest = body.get(2..).unwrap_or_default();
    std::iter::from_fn(move || {
        let (length, after) = rest.split_first_chunk::<4>()?;
        let length = usize::try_from(i32::from_be_bytes(*length)).ok();
        let (value, after) = after.split_at(length.unwrap_or(0).min(after.len()));
        rest = after;
        Some(length.map(|_| value))
    })
}

/// The reply to one step of the log-in, perhaps empty. Accepts only SCRAM or no authentication at all: the password is
/// never sent.
fn authenticate(body: &[u8], password: &Secret, scram: &mut Option<ScramSha256>) -> Result<BytesMut, WireError> {
    let Some((kind, rest)) = body.split_first_chunk::<4>() else {
        return Err(WireError::Protocol("a short authentication request".to_owned()));
    };

    let mut reply = BytesMut::new();
    match (i32::from_be_bytes(*kind), scram) {
        // AuthenticationOk is 0. 10, 11 and 12 are AuthenticationSASL, AuthenticationSASLContinue and
        // AuthenticationSASLFinal.
        (0, _) => {}
        (10, scram) if rest.split(|b| *b == 0).any(|name| name == SCRAM_SHA_256.as_bytes()) => {
            let exchange = scram.insert(ScramSha256::new(
                password.reveal().as_bytes(),
                ChannelBinding::unsupported(),
            ));
            frontend::sasl_initial_response(SCRAM_SHA_256, exchange.message(), &mut reply)?;
        }
        (11, Some(exchange)) => {
            exchange.update(rest)?;
            frontend::sasl_response(exchange.message(), &mut reply)?;
        }
        (12, Some(exchange)) => exchange.finish(rest)?,
        (other, _) => return Err(WireError::Protocol(format!("authentication request {other}"))),
    }
    Ok(reply)
}

/// Bind, Execute and Sync of a prepared statement. Parameters and results are binary.
fn bind_and_execute<const N: usize>(statement: &str, values: [&[u8]; N], out: &mut BytesMut) -> io::Result<()> {
    let put = |value: &[u8], out: &mut BytesMut| {
        out.extend_from_slice(value);
        Ok(IsNull::No)
    };
    frontend::bind("", statement, [1], values, put, [1], out).map_err(|error| match error {
        frontend::BindError::Conversion(error) => io::Error::other(error),
        frontend::BindError::Serialization(error) => error,
    })?;
    frontend::execute("", 0, out)?;
    frontend::sync(out);
    Ok(())
}

/// One client's INSERT as it is sent: Bind, Execute, Sync. Only the number changes from write to write.
#[derive(Clone, Debug)]
pub struct Insert {
    bytes: BytesMut,
    seq_at: usize,
}

impl Insert {
    /// For `client`, with `payload` in each row.
    pub fn new(client: u32, payload: &str) -> io::Result<Self> {
        const MARK: [u8; 8] = *b"\xfe\xed\xbe\xef\xfe\xed\xbe\xef";
        let client = client.to_be_bytes();
        let values: [&[u8]; 3] = [&client, &MARK, payload.as_bytes()];
        let mut bytes = BytesMut::new();
        bind_and_execute(WRITE_STATEMENT, values, &mut bytes)?;

        let found = bytes.windows(MARK.len()).position(|window| window == MARK);
        let seq_at = found.ok_or_else(|| io::Error::other("the number isn't in its own message"))?;
        Ok(Self { bytes, seq_at })
    }

    /// The message for this number.
    pub fn message_for_seq(&mut self, seq: u64) -> &[u8] {
        self.bytes[self.seq_at..self.seq_at + 8].copy_from_slice(&seq.to_be_bytes());
        &self.bytes
    }
}

/// The major version in a ParameterStatus: "server_version" and "18.1", each with a zero byte after it.
fn parse_server_major_version(body: &[u8]) -> Option<u32> {
    let value = body.strip_prefix(b"server_version\0")?;
    let digits: String = value
        .iter()
        .take_while(|b| b.is_ascii_digit())
        .map(|b| char::from(*b))
        .collect();
    digits.parse().ok()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn insert_messages_differ_only_in_seq() {
        let mut insert = Insert::new(7, "abc").unwrap();
        let one = insert.message_for_seq(1).to_vec();
        let two = insert.message_for_seq(0x0102_0304_0506_0708).to_vec();
        assert_eq!(one.len(), two.len());
        let at = insert.seq_at;
        assert_eq!(two[at..at + 8], [1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!((&one[..at], &one[at + 8..]), (&two[..at], &two[at + 8..]));
        assert_eq!(one[at - 8..at - 4], [0, 0, 0, 7], "the client's number is before it");
    }

    #[test]
    fn invalid_message_length_is_rejected() {
        let mut inbox = Inbox::new();
        for word in [[0, 0, 0, 0], [0, 0, 0, 3], [0xff; 4]] {
            inbox.spare_capacity()[..5].copy_from_slice(&[b'C', word[0], word[1], word[2], word[3]]);
            inbox.to = 5;
            assert!(inbox.take_frame().is_err(), "{word:?}");
            inbox.from = 0;
            inbox.to = 0;
        }
    }

    proptest! {
        /// Any fragmentation of the stream yields the same messages.
        #[test]
        fn framing_is_independent_of_fragmentation(sizes in prop::collection::vec(0_usize..20_000, 1..8), cut in 1_usize..9_000) {
            let mut stream = Vec::new();
            for size in &sizes {
                stream.push(b'd');
                stream.extend(u32::try_from(size + 4).unwrap().to_be_bytes());
                stream.extend(std::iter::repeat_n(b'x', *size));
            }
            let mut inbox = Inbox::new();
            let mut seen = Vec::new();
            let mut rest = &stream[..];
            while !rest.is_empty() {
                let spare = inbox.spare_capacity();
                let count = cut.min(spare.len()).min(rest.len());
                spare[..count].copy_from_slice(&rest[..count]);
                inbox.to += count;
                rest = &rest[count..];
                while let Some(frame) = inbox.take_frame().unwrap() {
                    seen.push(frame.body.len());
                }
            }
            prop_assert_eq!(seen, sizes);
        }
    }
}

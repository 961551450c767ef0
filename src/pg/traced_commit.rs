//! The client of `trace`: one transaction whose id is known before it commits.

use std::net::SocketAddr;

use replab_data::terms::CommitLevel;
use replab_data::work::trace::TraceOutcome;

use crate::classify::{SYNC_REP_WAIT_ROUTINE, parse_error_fields};
use crate::secret::Secret;
use crate::sql;
use crate::wire::{Login, Wire, WireError};

/// Writes a WAL record and changes no table: it takes no lock while it waits, and the ledger's rows stay as they are.
pub const BEGIN_AND_WRITE: &str =
    "BEGIN; SELECT pg_current_xact_id()::xid, pg_logical_emit_message(true, 'replab', 'trace')";
/// `COMMIT` as a Query message (manual, "Message Formats").
const COMMIT_MESSAGE: &[u8] = b"Q\0\0\0\x0bCOMMIT\0";

/// A transaction that has written, and has not committed. Dropping it ends its connection.
#[derive(Debug)]
pub struct OpenTransaction {
    wire: Wire,
    /// Its id, as WAL records have it.
    pub xid: u32,
}

impl OpenTransaction {
    /// Logs in as a writer, and writes. Fails if the server can't be reached, or is a standby.
    pub async fn begin(address: SocketAddr, password: &Secret, level: CommitLevel) -> Result<Self, WireError> {
        let login = Login {
            address,
            user: sql::WRITER_ROLE,
            password,
            database: sql::DATABASE,
            application: "replab trace",
            settings: &[("synchronous_commit", level.word())],
        };
        let mut wire = Wire::connect(&login).await?;

        let answer = wire.query_first_value(BEGIN_AND_WRITE).await?;
        let Some(xid) = answer.and_then(|text| text.parse().ok()) else {
            return Err(WireError::Protocol("no transaction id".to_owned()));
        };
        Ok(Self { wire, xid })
    }

    /// Commits, and waits for the answer without a time limit.
    pub async fn commit(mut self) -> TraceOutcome {
        match self.commit_until_ready().await {
            Ok(outcome) => outcome,
            Err(WireError::Lost(_)) => TraceOutcome::Unknown("the connection ended".to_owned()),
            Err(error) => TraceOutcome::Unknown(error.to_string()),
        }
    }

    async fn commit_until_ready(&mut self) -> Result<TraceOutcome, WireError> {
        self.wire.send(COMMIT_MESSAGE).await?;
        let mut outcome = TraceOutcome::Acknowledged;
        loop {
            let frame = self.wire.next_frame().await?;
            match frame.tag {
                b'N' if parse_error_fields(frame.body).routine == SYNC_REP_WAIT_ROUTINE => {
                    outcome = TraceOutcome::Cancelled;
                }
                b'E' => return Err(WireError::Server(Box::new(parse_error_fields(frame.body)))),
                b'Z' => return Ok(outcome),
                _ => {}
            }
        }
    }
}

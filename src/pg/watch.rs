//! A session that runs a watched query: one statement in a read-only transaction that is rolled back, with a timeout
//! and a row limit.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::BytesMut;
use postgres_protocol::IsNull;
use postgres_protocol::message::frontend;
use replab_data::escape_control_chars;
use replab_data::nodes::watch::{Row, RowSet};

use super::classify::parse_error_fields;
use super::console::answer::parse_column_names;
use super::control::ServerError;
use super::secret::Passwords;
use super::sql;
use super::wire::{Login, Wire, WireError, row_values};

/// `statement_timeout` of the session.
pub const WATCH_TIMEOUT: Duration = Duration::from_secs(2);
/// The most rows that are read from a server.
pub const WATCH_ROW_LIMIT: usize = 50;
/// The most bytes of text that are kept of a result.
const MAX_RESULT_BYTES: usize = 32 * 1024;
const MAX_VALUE_CHARS: usize = 200;

/// A connection that holds no snapshot and no lock between two readings.
#[derive(Debug)]
pub struct WatchSession(Wire);

impl WatchSession {
    /// Logs in to the lab's database as the lessons' role. That role can't read the tables of another database, so the
    /// superuser does.
    pub async fn open(address: SocketAddr, passwords: &Passwords, database: Option<&str>) -> Result<Self, WireError> {
        let (user, password) = match database {
            Some(_) => (sql::CONTROL_ROLE, &passwords.control),
            None => (sql::LESSON_ROLE, &passwords.lesson),
        };
        let timeout = WATCH_TIMEOUT.as_millis().to_string();
        let mut settings = vec![("statement_timeout", timeout.as_str()), ("datestyle", "iso")];
        // Names mean the same tables as in the user's own SQL.
        if database.is_none() {
            settings.push(("search_path", "public, replab"));
        }
        let login = Login {
            address,
            user,
            password,
            database: database.unwrap_or(sql::DATABASE),
            application: "replab watch",
            settings: &settings,
        };
        Wire::connect(&login).await.map(Self)
    }

    /// Runs the query once. After the inner error, the server's refusal, the session can be used again; after the outer
    /// one it can't.
    pub async fn read(&mut self, query: &str) -> Result<Result<RowSet, ServerError>, WireError> {
        self.0.send(&request(query)?).await?;
        let mut result = RowSet::default();
        let mut error = None;
        let mut bytes = 0;

        // BEGIN, the query and ROLLBACK each end with ReadyForQuery.
        let mut unanswered = 3;
        while unanswered > 0 {
            let frame = self.0.next_frame().await?;
            match frame.tag {
                b'T' => result.columns = parse_column_names(frame.body),
                b'D' => {
                    let row: Row = row_values(frame.body).map(|value| value.map(value_text)).collect();
                    bytes += row.iter().flatten().map(String::len).sum::<usize>();
                    result.is_truncated = result.rows.len() >= WATCH_ROW_LIMIT || bytes > MAX_RESULT_BYTES;
                    if !result.is_truncated {
                        result.rows.push(row);
                    }
                }
                b'E' if error.is_none() => error = Some(parse_error_fields(frame.body)),
                b'Z' => unanswered -= 1,
                _ => {}
            }
        }

        Ok(match error {
            Some(error) => Err(error),
            None => Ok(result),
        })
    }
}

/// The messages that run a query once. The extended protocol takes only one statement, so the text can't end the
/// transaction and continue. It also lets the server stop at the row limit (manual, "Extended Query").
fn request(query: &str) -> io::Result<BytesMut> {
    let mut out = BytesMut::new();
    frontend::query(sql::BEGIN_READ_ONLY, &mut out)?;
    frontend::parse("", query, [], &mut out)?;
    frontend::bind("", "", [], [(); 0], |(), _| Ok(IsNull::Yes), [], &mut out)
        .map_err(|_| io::Error::other("the query can't be sent"))?;
    frontend::describe(b'P', "", &mut out)?;

    // One more row shows that the result is truncated.
    frontend::execute("", i32::try_from(WATCH_ROW_LIMIT + 1).unwrap_or(i32::MAX), &mut out)?;
    frontend::sync(&mut out);
    frontend::query(sql::ROLLBACK, &mut out)?;
    Ok(out)
}

/// A value with its control characters spelled out. A long one ends with a hash, so that a difference in the omitted
/// part is found.
fn value_text(bytes: &[u8]) -> String {
    let text = String::from_utf8_lossy(bytes);
    let escape = |text: &str| escape_control_chars(&text.replace('\t', "\\t"));
    let Some((end, _)) = text.char_indices().nth(MAX_VALUE_CHARS) else {
        return escape(&text);
    };
    let mut hasher = DefaultHasher::new();
    bytes.hash(&mut hasher);
    format!("{}… #{:016x}", escape(&text[..end]), hasher.finish())
}

//! Reads the `synchronous_commit` that `ALTER ROLE` or `ALTER DATABASE` has given the lab's clients.

use std::time::{Duration, Instant};

use replab_data::terms::CommitLevel;
use replab_data::work::commit_level::{DefaultLevel, LevelSource};

use crate::control::ControlError;
use crate::control::sample::column_value;
use crate::control::session::ControlSession;
use crate::sql;

/// No reload announces a change, so it is read again after this time.
const MAX_AGE: Duration = Duration::from_secs(1);

pub(super) async fn read(session: &ControlSession) -> Result<Option<DefaultLevel>, ControlError> {
    let known = session.cache().login_level;
    if let Some((read_at, level)) = known
        && read_at.elapsed() < MAX_AGE
    {
        return Ok(level);
    }

    let statement = session.statement(sql::LOGIN_LEVEL).await?;
    let level = match session.client.query_opt(&statement, &[]).await? {
        Some(row) => {
            let is_of_role: bool = column_value(&row, 1)?;
            Some(DefaultLevel {
                level: parse_level(column_value(&row, 0)?),
                source: if is_of_role {
                    LevelSource::Role
                } else {
                    LevelSource::Database
                },
            })
        }
        None => None,
    };
    session.cache().login_level = Some((Instant::now(), level));
    Ok(level)
}

/// The catalog has the value as it was typed, and PostgreSQL also accepts the words for true and false.
fn parse_level(value: &str) -> CommitLevel {
    match value {
        "false" | "no" | "0" => CommitLevel::Off,
        _ => value.parse().unwrap_or(CommitLevel::On),
    }
}

//! What a server receives from others by logical replication.

use std::collections::BTreeMap;

use replab_data::escape_control_chars;
use replab_data::nodes::sample::{SubscriberSample, SubscriptionRow};
use tokio_postgres::{Error, Row};

use crate::control::{Control, ControlError};
use crate::sql;

impl Control {
    /// What the server receives from others, by two queries at once.
    pub async fn sample_subscriptions(&self) -> Result<SubscriberSample, ControlError> {
        self.with_shared_session(async |session| {
            let (subscriptions, beats) =
                tokio::try_join!(session.statement(sql::SUBSCRIPTIONS), session.statement(sql::BEATS))?;
            let (rows, beats) = tokio::try_join!(
                session.client.query(&subscriptions, &[]),
                session.client.query(&beats, &[])
            )?;

            let beat = |row: &Row| {
                let id = row.try_get::<_, i32>(0)?;
                let age = row.try_get::<_, i64>(1)?;
                Ok((usize::try_from(id - 1).unwrap_or(0), age.cast_unsigned()))
            };
            let has_conflict_counters =
                |row: &Row| row.try_get::<_, &str>(3).is_ok_and(|text| text.contains("\"confl_"));
            Ok(SubscriberSample {
                counts_conflicts: rows.iter().any(has_conflict_counters),
                rows: rows.iter().map(parse_subscription_row).collect::<Result<_, Error>>()?,
                beats_us: beats.iter().map(beat).collect::<Result<_, Error>>()?,
            })
        })
        .await
    }
}

fn parse_subscription_row(row: &Row) -> Result<SubscriptionRow, Error> {
    let counters: BTreeMap<String, serde_json::Value> = row
        .try_get::<_, Option<String>>(3)?
        .and_then(|text| serde_json::from_str(&text).ok())
        .unwrap_or_default();
    let count = |name: &str| counters.get(name).and_then(serde_json::Value::as_u64).unwrap_or(0);
    let conflicts = counters.iter().filter_map(|(name, value)| {
        let number = value.as_u64().filter(|number| *number > 0)?;
        Some((name.strip_prefix("confl_")?.to_owned(), number))
    });

    Ok(SubscriptionRow {
        name: escape_control_chars(row.try_get(0)?),
        enabled: row.try_get(1)?,
        running: row.try_get(2)?,
        is_connecting: row.try_get(5)?,
        errors: count("apply_error_count"),
        conflicts: conflicts.collect(),
        origin: escape_control_chars(row.try_get(4)?),
    })
}

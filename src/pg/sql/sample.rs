//! The statement that reads a [`Sample`](replab_data::nodes::sample::Sample) as one row.
//!
//! Most of its cost is in setting up its plan for each run, even for parts that aren't executed. So each kind of server
//! has a statement with only the parts that it needs. The functions behind the views are called directly, because the
//! views join `pg_authid` and `pg_database` too.

use std::sync::LazyLock;

const SENDERS: &str = "\
ARRAY(SELECT ROW(pid, state, sync_state, sent_lsn, write_lsn, flush_lsn, replay_lsn,
        date_part('epoch', write_lag), date_part('epoch', flush_lag), date_part('epoch', replay_lag),
        date_part('epoch', clock_timestamp() - reply_time))::text
    FROM pg_stat_get_wal_senders())";

/// A logical or lost slot also comes as JSON, which has the columns that only newer versions have.
const SLOTS: &str = "\
ARRAY(SELECT ROW(slot_name, active, restart_lsn, wal_status, safe_wal_size, active_pid,
        CASE WHEN plugin IS NOT NULL OR wal_status = 'lost' THEN row_to_json(s) END)::text
    FROM pg_get_replication_slots() s)";

/// The lab's settings are read again when this time changes.
const LOADED_AT: &str = "pg_conf_load_time()";

/// `pg_get_wal_replay_pause_state` fails outside of recovery (manual, "Recovery Control Functions").
const OF_STANDBY: &str = "\
greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) AS wal,
pg_last_wal_receive_lsn() AS flushed,
pg_last_wal_replay_lsn() AS replayed,
CASE WHEN pg_is_in_recovery() THEN pg_get_wal_replay_pause_state() <> 'not paused' END AS paused,
(date_part('epoch', clock_timestamp() - pg_last_xact_replay_timestamp()) * 1000000)::bigint AS replay_age,
(SELECT ROW(status, sender_host, sender_port, slot_name, received_tli,
        date_part('epoch', clock_timestamp() - last_msg_receipt_time))::text
    FROM pg_stat_get_wal_receiver() WHERE pid IS NOT NULL) AS receiver";

const OF_PRIMARY: &str = "pg_current_wal_lsn() AS wal, pg_current_wal_flush_lsn() AS flushed";

/// A backend's wait event is read later than its state, so one that was still idle would have the age of its previous
/// statement. A lightweight lock is called `SyncRep` too, and WAL senders wait for it.
const WAITING_COMMITS: &str = "\
ARRAY(SELECT ROW(pid, date_part('epoch', clock_timestamp() - query_start), application_name, left(query, 120),
        CASE WHEN application_name NOT LIKE 'replab writer%' THEN backend_xid END)::text
    FROM pg_stat_get_activity(NULL) WHERE wait_event_type = 'IPC' AND wait_event = 'SyncRep' AND state NOT LIKE 'idle%') AS waiting";

/// The name of a primary's current WAL file, which begins with its timeline. That can't change while it runs.
pub(crate) const WAL_FILE: &str = "SELECT pg_walfile_name(pg_current_wal_lsn())";

/// The statement for one kind of server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum SampleQuery {
    /// This one also runs on a primary, where its column `paused` is NULL.
    #[default]
    Standby,
    Primary,
    /// A primary that has `synchronous_standby_names`.
    SynchronousPrimary,
}

impl SampleQuery {
    pub(crate) fn text(self) -> &'static str {
        static TEXTS: LazyLock<[String; 3]> = LazyLock::new(|| {
            let common = format!("{SENDERS} AS senders, {SLOTS} AS slots, {LOADED_AT} AS loaded_at");
            [
                format!("SELECT {OF_STANDBY}, {common}"),
                format!("SELECT {OF_PRIMARY}, {common}"),
                format!("SELECT {OF_PRIMARY}, {common}, {WAITING_COMMITS}"),
            ]
        });
        &TEXTS[self as usize]
    }
}

//! SQL for sessions whose statements may wait, and for finding out what they wait for.

/// Starts such a session, and returns its process id. The server notices within a second that the lab has closed it,
/// even during a statement.
pub const START: &str = "\
SET search_path = pg_catalog, pg_temp; SET synchronous_commit = local; SET jit = off; SET lock_timeout = '20s'; \
SET client_connection_check_interval = '1s'; SELECT pg_backend_pid()";

/// For statements that clients queue up behind while they wait for a lock.
pub const SHORT_LOCK_TIMEOUT: &str = "SET lock_timeout = '1s'";

/// The SQLSTATEs of statements that didn't get a lock: lock_not_available and deadlock_detected (manual, "PostgreSQL
/// Error Codes").
pub const LOCK_ERRORS: [&str; 2] = ["55P03", "40P01"];

/// What a server process waits for, in words. NULL if it doesn't wait for another session or server.
pub fn describe_wait(pid: i32) -> String {
    format!(
        "SELECT coalesce((
    SELECT format('a lock of process %s (%s), open for %s s, last statement: %s', h.pid, coalesce(nullif(h.application_name, ''), h.backend_type),
        coalesce(date_part('epoch', clock_timestamp() - h.xact_start), 0)::bigint, left(h.query, 120))
    FROM pg_stat_get_activity(NULL) h WHERE w.wait_event_type = 'Lock' AND h.pid = ANY (pg_blocking_pids(w.pid)) ORDER BY h.xact_start LIMIT 1),
    CASE WHEN w.wait_event = 'SyncRep' THEN 'a synchronous standby' WHEN w.wait_event ILIKE 'libpqwalreceiver%' THEN 'an answer from its publisher' END)
FROM pg_stat_get_activity({pid}) w"
    )
}

/// A row for each session that is waiting for a lock: its process id, a blank, and that of the first one in its way.
pub const BLOCKED_SESSIONS: &str = "SELECT pid || ' ' || (pg_blocking_pids(pid))[1] FROM pg_stat_get_activity(NULL) WHERE wait_event_type = 'Lock' ORDER BY pid";

pub fn cancel_backend(pid: i32) -> String {
    format!("SELECT pg_cancel_backend({pid})")
}

//! Finds out which transactions a statement commits.
//!
//! No function returns such an id after the commit, and a query for it would change the user's transaction. But at the
//! level `debug5`, the server names it in a message just before each commit, and so before any wait for a standby.
//!
//! At that level, every subtransaction also lists all earlier ones. A loop around an exception handler would then take
//! minutes instead of milliseconds, so SQL that may run a handler isn't traced.

use replab_model::cluster::nodes::sql_result::SessionState;

use crate::control::ServerError;

const TRACE_UNLESS_HANDLERS: &str = "\
SELECT pg_catalog.set_config('client_min_messages', CASE WHEN EXISTS (
    SELECT FROM pg_catalog.pg_proc WHERE oid >= 16384 AND prosrc ~* 'exception\\s+when'
) THEN 'notice' ELSE 'debug5' END, false)";
const STOP_TRACING: &str = "RESET client_min_messages";

/// Whether this SQL may show or set the level of messages, so that the session has to leave it to the user.
pub(super) fn mentions_level(text: &str) -> bool {
    text.to_ascii_lowercase().contains("client_min_messages")
}

/// The statement to run before the user's. Within a transaction, it must not take a snapshot.
pub(super) fn preparation(text: &str, state: SessionState) -> Option<&'static str> {
    let may_have_handler = text.to_ascii_lowercase().contains("exception");
    match state {
        SessionState::Failed | SessionState::Closed => None,
        _ if may_have_handler || mentions_level(text) => Some(STOP_TRACING),
        SessionState::InTransaction => None,
        SessionState::Idle => Some(TRACE_UNLESS_HANDLERS),
    }
}

/// The id in a message such as `CommitTransaction(1) name: unnamed; ... xid/subid/cid: 735/1/0`. A transaction that
/// has written nothing has the id 0.
pub(super) fn committed_xid(notice: &ServerError) -> Option<u32> {
    if notice.routine != "ShowTransactionStateRec" || !notice.message.starts_with("CommitTransaction(") {
        return None;
    }
    let (_, ids) = notice.message.rsplit_once("xid/subid/cid: ")?;
    ids.split('/').next()?.parse().ok().filter(|xid| *xid != 0)
}

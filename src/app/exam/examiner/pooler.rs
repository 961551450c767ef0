//! Advice for a program behind a connection pooler. The pooler owns the connections to the servers, so the program's
//! settings don't help.

use std::fs;

use replab_data::work::exam::{Grade, Trial};
use replab_exam::TrialReport;
use replab_relay::sockets;

use super::addresses::ExamAddresses;

/// The process name of each known pooler, and the name that advice uses for it.
const POOLERS: [(&str, &str); 6] = [
    ("pgbouncer", "PgBouncer"),
    ("pgpool", "Pgpool-II"),
    ("odyssey", "Odyssey"),
    ("pgcat", "PgCat"),
    ("pgdog", "PgDog"),
    ("pgagroal", "pgagroal"),
];

/// Replaces the advice of a trial that failed by connections to the wrong server, if a pooler holds connections to the
/// lab.
pub(super) fn adapt_advice(report: &mut TrialReport, addresses: &ExamAddresses) {
    let is_stale = report.metrics.stale_connections > 0;
    let hangs = report.metrics.hanging_connections > 0;
    if report.grade != Grade::Failed || !(is_stale || hangs) {
        return;
    }
    let Some(pooler) = connected_pooler(addresses) else {
        return;
    };

    let fix = match (pooler, report.trial) {
        ("PgBouncer", _) if is_stale => "Lower its server_lifetime, or send it RECONNECT after a switchover.",
        ("PgBouncer", Trial::Cut) => "Set its tcp_user_timeout, tcp_keepidle and server_connect_timeout.",
        ("PgBouncer", _) => "Set its query_timeout and server_connect_timeout.",
        _ if is_stale => "Limit the lifetime of its server connections, or make it reconnect after a switchover.",
        _ => "Set its timeouts for queries and for new server connections.",
    };
    report.advice =
        format!("These connections belong to the pooler {pooler}, so the client's settings don't affect them. {fix}");
}

/// The pooler that has a connection to the lab, if any. Only Linux shows which process owns a connection.
fn connected_pooler(addresses: &ExamAddresses) -> Option<&'static str> {
    let to_lab = sockets::list_established_connections()
        .into_iter()
        .filter(|socket| addresses.contains(socket.peer));
    let to_lab: Vec<String> = to_lab.map(|socket| format!("socket:[{}]", socket.inode)).collect();

    fs::read_dir("/proc").ok()?.flatten().find_map(|process| {
        let name = fs::read_to_string(process.path().join("comm")).ok()?;
        let (_, pooler) = POOLERS.into_iter().find(|(known, _)| name.starts_with(known))?;
        let mut files = fs::read_dir(process.path().join("fd"))
            .ok()?
            .flatten()
            .flat_map(|fd| fs::read_link(fd.path()));
        files
            .any(|file| to_lab.iter().any(|socket| file.as_os_str() == socket.as_str()))
            .then_some(pooler)
    })
}

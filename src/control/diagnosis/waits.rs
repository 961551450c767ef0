//! Explains a symptom by what a process is waiting for.

use replab_cluster::command::ShellLine;
use replab_data::NodeName;
use replab_data::log::cause_name::CauseName;
use replab_data::nodes::inspection::{Session, Wait, WaitKind};

use crate::diagnosis::analysis::{Analysis, explained};
use crate::diagnosis::plan::Step;

/// Explains the wait of a process on this node.
pub(super) fn explain_wait(node: &NodeName, wait: &Wait) -> Analysis {
    let (cause, text) = match wait.kind {
        _ if wait.is_recovery_conflict() => (CauseName::RecoveryConflict, describe_conflict(wait)),
        WaitKind::Lock | WaitKind::SnapshotConflict | WaitKind::BufferPin => (CauseName::Lock, describe_lock(node, wait)),
        WaitKind::ApplyDelay => (
            CauseName::ApplyDelay,
            "It starts its WAL receiver only when it has replayed the WAL that it has, and recovery_min_apply_delay holds that \
             back. Until then it receives nothing."
                .to_owned(),
        ),
        WaitKind::RestoreCommand => (
            CauseName::RestoreCommandHangs,
            "Its restore_command is hanging, and has no timeout. A standby tries that command before it streams. Find \
             out what the command is waiting for."
                .to_owned(),
        ),
        WaitKind::ArchiveCommand => (
            CauseName::ArchiveCommandHangs,
            format!(
                "Its archive_command is slow or hanging. It has no timeout, so nothing is logged while it runs. {node} \
                 keeps all later segments, and a shutdown would wait too. Find out what the command is waiting for. A \
                 new setting takes effect only after the running command has ended."
            ),
        ),
        WaitKind::Connect => (
            CauseName::ConnectionHangs,
            "Its connection attempt is getting no response. The address may be wrong, or a firewall may be dropping \
             the packets.".to_owned(),
        ),
        WaitKind::SynchronousStandby => (
            CauseName::SynchronousRule,
            format!("Its commit is waiting for confirmation from one of {node}'s synchronous standbys."),
        ),
        WaitKind::StandbySlots => (
            CauseName::StandbySlots,
            format!(
                "{node} sends a change to subscribers only after each standby in synchronized_standby_slots has it. One of those \
                 slots doesn't exist on {node}, or its standby isn't streaming. Name the right slots, or start that standby. With \
                 an empty list, a subscriber may get changes that a failover then loses."
            ),
        ),
        WaitKind::Checkpoint => (
            CauseName::BackupWaitsForCheckpoint,
            "A base backup begins with a checkpoint, which by default is spread over minutes. pg_basebackup --checkpoint=fast \
             doesn't wait, and CHECKPOINT speeds up the one that is running."
                .to_owned(),
        ),
        WaitKind::BackupArchive => (
            CauseName::BackupWaitsForArchiver,
            format!(
                "A base backup ends only when its last segment is archived, and {node} hasn't archived that yet. \
                 Without that WAL the backup can't be restored. A standby can't finish a segment itself, so if you \
                 are backing up a standby, run `SELECT pg_switch_wal()` on the primary."
            ),
        ),
    };

    let mut evidence = vec![format!(
        "on {node}, process {} ({}) is waiting in {}",
        wait.pid, wait.process, wait.event
    )];
    evidence.extend(wait.blocker.as_ref().map(describe_blocker));
    evidence.extend(wait.setting.clone());

    // A session on a standby can only read, so ending it discards nothing.
    let reader = if wait.is_recovery_conflict() {
        wait.blocker.as_ref()
    } else {
        None
    };
    let terminate = |session: &Session| format!("psql -c \"SELECT pg_terminate_backend({})\"", session.pid);
    Analysis {
        evidence,
        fix: Vec::from_iter(
            reader.map(|session| Step::run(node, "end the session that blocks replay", terminate(session))),
        ),
        inspect: vec![ShellLine::new(node, inspect_command(wait.kind))],
        ..explained(cause, text)
    }
}

fn describe_conflict(wait: &Wait) -> String {
    let conflict = if wait.kind == WaitKind::Lock {
        "Replay needs an exclusive lock on a table that a transaction on the standby has read."
    } else if wait.kind == WaitKind::BufferPin {
        "Replay needs a page that a query or an open cursor on the standby is still reading."
    } else {
        "Replay would remove rows that a query on the standby may still need."
    };
    let prevention = if wait.kind == WaitKind::SnapshotConflict {
        " hot_standby_feedback = on avoids such conflicts in future, at the cost of table bloat on the primary."
    } else {
        ""
    };
    format!(
        "{conflict} It waits for up to max_standby_streaming_delay, or forever if that is -1. Ending that session lets \
         replay continue; its client gets an error.{prevention}"
    )
}

fn describe_lock(node: &NodeName, wait: &Wait) -> String {
    let what = if wait.process == "walsender" && wait.event == "transactionid" {
        format!("A new logical slot has to wait for all open write transactions on {node} to finish.")
    } else {
        format!("It is waiting for a lock that another transaction on {node} holds.")
    };
    let next_step = match &wait.blocker {
        Some(Session {
            pid,
            is_committing: true,
            ..
        }) => format!(
            "Process {pid} has committed there, and is waiting for a synchronous standby. Ending that process wouldn't \
             roll anything back, so repair the standby: `why {node}` names it."
        ),
        Some(Session { pid, .. }) => format!(
            "Commit the transaction in process {pid}, or roll it back with `SELECT pg_terminate_backend({pid})`, which \
             discards its changes."
        ),
        None => "No session owns that transaction, so look in pg_prepared_xacts.".to_owned(),
    };
    format!("{what} {next_step}")
}

pub(super) fn describe_blocker(Session { pid, query, open_s, .. }: &Session) -> String {
    if *pid == 0 {
        return format!("`{query}` ran {open_s} s ago, and that transaction is still open");
    }
    format!("process {pid} has been in a transaction for {open_s} s; its last statement is `{query}`")
}

fn inspect_command(kind: WaitKind) -> &'static str {
    match kind {
        WaitKind::ArchiveCommand | WaitKind::BackupArchive => {
            r#"psql -c "SHOW archive_command" -c "SELECT pid, wait_event FROM pg_stat_activity WHERE backend_type = 'archiver'""#
        }
        WaitKind::RestoreCommand => {
            r#"psql -c "SHOW restore_command" -c "SELECT pid, wait_event FROM pg_stat_activity WHERE backend_type = 'startup'""#
        }
        WaitKind::StandbySlots => {
            r#"psql -c "SHOW synchronized_standby_slots" -c "SELECT slot_name, active FROM pg_replication_slots""#
        }
        WaitKind::Lock
        | WaitKind::SnapshotConflict
        | WaitKind::BufferPin
        | WaitKind::ApplyDelay
        | WaitKind::Connect
        | WaitKind::SynchronousStandby
        | WaitKind::Checkpoint => replab_cluster::symptom::SHOW_WAITS,
    }
}

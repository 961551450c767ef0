//! The command that shows a symptom on any server, for findings whose cause has no better one.

use crate::cluster::symptom::Symptom;
use crate::diagnosis::findings::{Finding, Subject};

pub(super) const SHOW_WAITS: &str = r#"psql -c "SELECT pid, backend_type, wait_event, pg_blocking_pids(pid), xact_start, left(query, 40) FROM pg_stat_activity WHERE wait_event_type IS DISTINCT FROM 'Activity' AND state IS DISTINCT FROM 'idle'""#;

/// A line of `sh` for the finding's node. It changes nothing.
pub(super) fn command_that_shows(finding: &Finding, has_patroni: bool) -> &'static str {
    if matches!(
        finding.subject,
        Subject::Subscription(_) | Subject::MissingSubscription(_)
    ) {
        return r#"psql -c "SELECT subname, pid, received_lsn, last_msg_receipt_time FROM pg_stat_subscription" -c "SELECT subname, apply_error_count FROM pg_stat_subscription_stats""#;
    }

    match finding.symptom {
        Symptom::Empty => "ls $PGDATA",
        Symptom::Starting | Symptom::Stopping | Symptom::Down | Symptom::Frozen | Symptom::NoAnswer => {
            "pg_isready; pg_controldata | grep state"
        }
        Symptom::NoLogin => "grep -v '^#' $PGDATA/pg_hba.conf",
        Symptom::SecondPrimary | Symptom::Diverged | Symptom::RestoreIncomplete => {
            r#"psql -c "SELECT pg_is_in_recovery(), timeline_id, redo_lsn FROM pg_control_checkpoint()""#
        }
        Symptom::NotConnected => {
            r#"psql -c "SELECT status, sender_host, sender_port, slot_name FROM pg_stat_wal_receiver""#
        }
        Symptom::NotReplaying | Symptom::Behind | Symptom::HasTarget => {
            r#"psql -c "SELECT pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn(), wait_event FROM pg_stat_activity WHERE backend_type = 'startup'""#
        }
        Symptom::CommitsWait | Symptom::CommitsWouldWait | Symptom::ForeignSender => {
            r#"psql -c "SELECT application_name, state, sync_state, flush_lsn, replay_lsn FROM pg_stat_replication" -c "SELECT pid, wait_event, query_start FROM pg_stat_activity WHERE state = 'active'""#
        }
        Symptom::WritesFail => {
            r#"psql -c "SELECT pg_is_in_recovery(), current_setting('default_transaction_read_only')""#
        }
        Symptom::LockWait | Symptom::CopyWaits => SHOW_WAITS,
        Symptom::CannotApply
        | Symptom::NotApplying
        | Symptom::NotCopying
        | Symptom::LacksTables
        | Symptom::Unchecked
        | Symptom::RowsDiffer => r#"psql -x -c "SELECT * FROM pg_stat_subscription_stats""#,
        Symptom::SlotKeepsWal | Symptom::SlotLost | Symptom::HoldsVacuum => {
            r#"psql -c "SELECT slot_name, active, wal_status, restart_lsn, safe_wal_size FROM pg_replication_slots""#
        }
        Symptom::NotArchiving | Symptom::ArchiverBehind | Symptom::NotStored => {
            r#"psql -c "SHOW archive_command" -c "SELECT last_archived_wal, last_failed_wal FROM pg_stat_archiver" -c "SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'""#
        }
        Symptom::CannotRestore => "ls $ARCHIVE",
        Symptom::ArchiveFull => "du -sh $ARCHIVE; df -h $ARCHIVE",
        Symptom::NoFailover if !has_patroni => {
            r#"psql -c "SELECT application_name, state, replay_lsn FROM pg_stat_replication""#
        }
        Symptom::NoEtcd => "etcdctl endpoint health",
        Symptom::NoPatroni
        | Symptom::NoApi
        | Symptom::OtherScope
        | Symptom::NoLeader
        | Symptom::NoFailover
        | Symptom::CannotLead => "patronictl list",
    }
}

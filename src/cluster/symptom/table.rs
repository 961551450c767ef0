//! The table of symptoms. The lists in `docs/reference/findings.md` are generated from it.
//!
//! # Adding a finding
//!
//! 1. Add a row to `symptoms!`. `SymptomSpec` in `src/cluster/symptom.rs` explains the fields. Choose the name
//!    and the `level` carefully: scripts see the name as `state`, and a `Problem` makes `replab status` exit with 1. If
//!    a healthy cluster can show the symptom briefly, set `grace_ms`.
//! 2. If the lab doesn't collect the evidence yet, add it to one of these queries. Their columns are read by position,
//!    in `src/pg/control/`. Give the new field `#[serde(default)]`, so that older recordings still load.
//!    - A setting belongs in `LOADED_SETTINGS` in `src/pg/sql.rs`, which runs after each reload. It passes through
//!      `LoadedSettings` to `Setup` in `src/data/nodes/setup.rs`.
//!    - A value that changes quickly belongs in the sample, in `src/pg/sql/sample.rs`.
//!    - Anything else belongs in the less frequent inspection, in `src/pg/sql/inspection.rs`. Its result passes
//!      through `src/observe/inspect.rs` to `src/data/nodes/inspection.rs`.
//! 3. Add the check to a module in `src/control/diagnosis/health/`. `pending_restart` in `safeguards.rs` is a short
//!    example. Make sure that it is reached from `current_symptoms` in `src/control/diagnosis/health.rs`.
//! 4. Name the cause in `CauseName`, in `src/data/log/cause_name.rs`; scripts see it as `cause`. Have the check
//!    supply it, with `explained(cause, text).with_evidence(lines)`. Only add a fix if the evidence points to one.
//!    Passing `Cause::Unknown` also compiles, but the user is then told that the log doesn't say why, unless you add an
//!    arm to `explain_symptom` in `src/control/diagnosis/analysis.rs`. If a lab command repairs it, name that
//!    with `fixed_by`, from the same file.
//! 5. The finding now appears in the header, the journal, `why`, `status` and reports. If the header or the journal
//!    already reports the same thing, suppress the duplicate in `needs_badge` or `has_own_event`.
//! 6. Provoke it on real servers. Use `tests/course/failures.toml` if the course teaches the failure, and
//!    `tests/postgres/causes/symptoms.rs` otherwise. If the course teaches it and SQL can detect it,
//!    `assets/checks.sql` must show it too. Add a `[[healthy]]` case for any valid setup that looks similar.
//! 7. Regenerate the manual's tables with `REPLAB_BLESS=1 cargo test --test model docs_`. If you added a problem,
//!    mention it in `CHANGELOG.md`, because it changes the exit code.

use replab_data::worded;
use serde::{Deserialize, Serialize};

use super::Level::{Problem, Warning};
use super::Question::{Commits, Failover, PileUp, Progress, Replay, Restore, Rows};
use super::SymptomSpec;

/// While somebody uses the lab, a second inspection confirms a symptom within this time.
const CONFIRMED_MS: u64 = 2_500;
/// On a busy machine, one or two readings may time out.
const RETRIED_MS: u64 = 6_000;

pub const SHOW_WAITS: &str = r#"psql -c "SELECT pid, backend_type, application_name, state, wait_event, pg_blocking_pids(pid), xact_start FROM pg_stat_activity WHERE wait_event_type IS DISTINCT FROM 'Activity' AND state IS DISTINCT FROM 'idle'""#;
pub const SHOW_SUBSCRIPTIONS: &str = r#"psql -x -c "SELECT subname, pid, received_lsn, last_msg_receipt_time FROM pg_stat_subscription" -c "SELECT * FROM pg_stat_subscription_stats""#;
pub const SHOW_MEMBERS: &str = "patronictl list";
const COUNT_WRITES: &str =
    r#"psql -c "SELECT count(*) FROM replab.writes" -c "SELECT subname, subsynccommit FROM pg_subscription""#;
const SHOW_SENDER: &str = r#"psql -c "SELECT sender_host, sender_port, flushed_lsn FROM pg_stat_wal_receiver""#;
const SHOW_STATE: &str = "pg_isready; pg_controldata | grep state";
const SHOW_TIMELINE: &str =
    r#"psql -c "SELECT pg_is_in_recovery(), timeline_id, redo_lsn FROM pg_control_checkpoint()""#;
const SHOW_REPLAY: &str = r#"psql -c "SELECT pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn(), wait_event FROM pg_stat_activity WHERE backend_type = 'startup'""#;
const SHOW_COMMITS: &str = r#"psql -c "SELECT application_name, state, sync_state, flush_lsn, replay_lsn FROM pg_stat_replication" -c "SELECT pid, wait_event, query_start FROM pg_stat_activity WHERE state = 'active'""#;
const SHOW_RULE: &str =
    r#"psql -c "SELECT setting, sourcefile FROM pg_settings WHERE name = 'synchronous_standby_names'""#;
const SHOW_SLOTS: &str = r#"psql -c "SELECT slot_name, active, wal_status, restart_lsn, confirmed_flush_lsn, safe_wal_size FROM pg_replication_slots""#;
const SHOW_ARCHIVER: &str = r#"psql -c "SHOW archive_command" -c "SELECT last_archived_wal, last_failed_wal FROM pg_stat_archiver" -c "SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'""#;

/// Declares [`Symptom`] together with its rows, so that no variant can lack one.
macro_rules! symptoms {
    ($($variant:ident = $word:literal { $($field:ident: $value:expr,)+ })+) => {
        worded! {
            /// What is wrong, without its cause. The word is the `state` in `replab status --json`.
            #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
            pub enum Symptom {
                $($variant = $word,)+
            }
        }

        const TABLE: &[SymptomSpec] = &[$(SymptomSpec { $($field: $value,)+ },)+];
    };
}

impl Symptom {
    /// Its row of the table.
    pub fn spec(self) -> &'static SymptomSpec {
        &TABLE[self as usize]
    }
}

symptoms! {
    Empty = "empty" {
        level: Problem,
        questions: &[Progress],
        grace_ms: 0,
        summary: "{node} has no server",
        end: None,
        inspect: "ls $PGDATA",
        when: "no server has been started on it",
    }
    Starting = "starting" {
        level: Problem,
        questions: &[Progress],
        grace_ms: 0,
        summary: "{node} is starting",
        end: None,
        inspect: SHOW_STATE,
        when: "its server isn't accepting connections yet",
    }
    Stopping = "stopping" {
        level: Problem,
        questions: &[Progress],
        grace_ms: 0,
        summary: "{node} is still shutting down",
        end: None,
        inspect: SHOW_STATE,
        when: "it is shutting down. After 1.5 s the lab says what the shutdown is waiting for",
    }
    Down = "down" {
        level: Problem,
        questions: &[Progress],
        grace_ms: 0,
        summary: "{node} is down",
        end: None,
        inspect: SHOW_STATE,
        when: "its server has stopped or failed to start",
    }
    Frozen = "frozen" {
        level: Problem,
        questions: &[Progress],
        grace_ms: 0,
        summary: "{node} is frozen",
        end: None,
        inspect: SHOW_STATE,
        when: "its processes are stopped",
    }
    NoAnswer = "no answer" {
        level: Problem,
        questions: &[Progress],
        grace_ms: 0,
        summary: "{node} isn't responding",
        end: None,
        inspect: SHOW_STATE,
        when: "its server is running, but the lab can't query it",
    }
    NoLogin = "no login" {
        level: Problem,
        questions: &[Progress],
        grace_ms: 0,
        summary: "{node} is refusing new connections",
        end: None,
        inspect: "grep -v '^#' $PGDATA/pg_hba.conf",
        when: "new connections fail, although existing ones still work. The lab tries one after each reload, and every 10 s",
    }
    SecondPrimary = "second primary" {
        level: Problem,
        questions: &[Replay],
        grace_ms: 0,
        summary: "{node} is a primary too",
        end: None,
        inspect: SHOW_TIMELINE,
        when: "it is accepting writes, and so is the lab's primary",
    }
    WentBack = "went back" {
        level: Problem,
        questions: &[Replay],
        grace_ms: 0,
        summary: "{node} has gone back in time",
        end: None,
        inspect: SHOW_TIMELINE,
        when: "the primary has started from older data, such as a backup, and another server still has the WAL that it has lost",
    }
    Diverged = "diverged" {
        level: Problem,
        questions: &[Replay],
        grace_ms: 0,
        summary: "{node} has diverged from {peer}",
        end: None,
        inspect: SHOW_TIMELINE,
        when: "a standby's history has diverged from its upstream's",
    }
    FollowsRival = "follows rival" {
        level: Problem,
        questions: &[Replay],
        grace_ms: CONFIRMED_MS,
        summary: "{node} is following the wrong primary",
        end: None,
        inspect: SHOW_SENDER,
        when: "a standby is streaming from a second primary, and so gets none of the writes on the lab's primary",
    }
    NotConnected = "not connected" {
        level: Problem,
        questions: &[Replay, Rows],
        grace_ms: 0,
        summary: "{node} isn't streaming from {peer}",
        end: None,
        inspect: r#"psql -c "SELECT status, sender_host, sender_port, slot_name FROM pg_stat_wal_receiver""#,
        when: "a standby or a subscription isn't receiving anything, or a standby is streaming from a server that gets none of the primary's WAL",
    }
    NotReplaying = "not replaying" {
        level: Problem,
        questions: &[Replay],
        grace_ms: 0,
        summary: "{node} isn't replaying",
        end: Some("{node} is replaying again"),
        inspect: SHOW_REPLAY,
        when: "replay is paused, or has been stuck for 3 s with WAL to replay. A delay doesn't count, nor does an \
            incomplete record",
    }
    NotRestoring = "not restoring" {
        level: Problem,
        questions: &[Replay],
        // By default a standby looks for more WAL every five seconds.
        grace_ms: 7_000,
        summary: "{node} has stopped reading the archive",
        end: None,
        inspect: r#"psql -c "SHOW restore_command"; ls $ARCHIVE | tail"#,
        when: "a standby that only reads the archive can't get past a segment, although the archive has it",
    }
    NotArchiving = "not archiving" {
        level: Problem,
        questions: &[PileUp, Restore],
        grace_ms: 0,
        summary: "{node} isn't archiving: pg_wal +{unarchived}",
        end: Some("{node} is archiving again"),
        inspect: SHOW_ARCHIVER,
        when: "segments are waiting, and the archiver is failing, has exited with a FATAL error, or has archived \
            nothing for 5 s",
    }
    CannotApply = "can't apply" {
        level: Problem,
        questions: &[Rows],
        grace_ms: 0,
        summary: "{node} can't apply a change from {peer}",
        end: None,
        inspect: SHOW_SUBSCRIPTIONS,
        when: "a subscription's worker is failing to apply a change or to copy a table",
    }
    NotApplying = "not applying" {
        level: Problem,
        questions: &[Rows],
        grace_ms: CONFIRMED_MS,
        summary: "{subject} on {node} is making no progress",
        end: None,
        inspect: SHOW_SUBSCRIPTIONS,
        when: "its apply worker is running without errors and has work to do, but its position isn't advancing",
    }
    NotCopying = "not copying" {
        level: Problem,
        questions: &[Progress],
        grace_ms: CONFIRMED_MS,
        summary: "{subject} on {node} is stuck copying its tables",
        end: None,
        inspect: SHOW_SUBSCRIPTIONS,
        when: "the initial copy of a subscribed table is making no progress",
    }
    LacksTables = "lacks tables" {
        level: Problem,
        questions: &[Rows],
        grace_ms: CONFIRMED_MS,
        summary: "{subject} on {node} isn't getting all tables",
        end: None,
        inspect: SHOW_SUBSCRIPTIONS,
        when: "a publication is missing or empty, has tables that the subscription doesn't know about, or no longer \
            has one that is subscribed",
    }
    RowsDiffer = "rows differ" {
        level: Problem,
        questions: &[Rows],
        grace_ms: 0,
        summary: "the rows on {node} and {peer} differ",
        end: None,
        inspect: SHOW_SUBSCRIPTIONS,
        when: "a `diff` found differences after all changes had arrived, and the same pair hasn't compared that table clean since",
    }
    CommitsWait = "commits wait" {
        level: Problem,
        questions: &[Commits],
        grace_ms: 0,
        summary: "commits are waiting on {node}",
        end: None,
        inspect: SHOW_COMMITS,
        when: "a commit is waiting while the rule can't be met, or has waited 3 s for a standby. The lab's clients are waiting for a lock, or have waited 5 s for anything",
    }
    WritesFail = "writes fail" {
        level: Problem,
        questions: &[Commits],
        grace_ms: 0,
        summary: "writes are failing on {node}",
        end: None,
        inspect: r#"psql -c "SELECT pg_is_in_recovery(), current_setting('default_transaction_read_only')""#,
        when: "a primary is responding, but the lab's clients are getting only errors",
    }
    CannotRestore = "can't restore" {
        level: Problem,
        questions: &[Restore],
        grace_ms: CONFIRMED_MS,
        summary: "a restore would miss writes",
        end: None,
        inspect: "ls $ARCHIVE",
        when: "a restore from the newest base backup would stop at a [hole](archive.md#warnings), or follow another server's timeline",
    }
    NoPatroni = "no patroni" {
        level: Problem,
        questions: &[Failover],
        grace_ms: 0,
        summary: "Patroni isn't running on {node}",
        end: None,
        inspect: SHOW_MEMBERS,
        when: "its [Patroni](patroni.md) isn't running",
    }
    NoApi = "no api" {
        level: Problem,
        questions: &[Failover],
        grace_ms: 0,
        summary: "Patroni on {node} isn't responding",
        end: None,
        inspect: SHOW_MEMBERS,
        when: "its Patroni's REST API hasn't responded for 5 s",
    }
    OtherScope = "other scope" {
        level: Problem,
        questions: &[Failover],
        grace_ms: 0,
        summary: "Patroni on {node} is in another cluster",
        end: None,
        inspect: SHOW_MEMBERS,
        when: "its Patroni is configured for a different cluster",
    }
    NoEtcd = "no etcd" {
        level: Problem,
        questions: &[Failover],
        grace_ms: 0,
        summary: "Patroni on {node} can't use etcd",
        end: None,
        inspect: "etcdctl endpoint health",
        when: "its Patroni can't use etcd",
    }
    NoLeader = "no leader" {
        level: Problem,
        questions: &[Failover],
        grace_ms: 0,
        summary: "{node} sees no leader",
        end: None,
        inspect: SHOW_MEMBERS,
        when: "no node is taking the leader key",
    }
    Behind = "behind" {
        level: Warning,
        questions: &[Replay, Rows],
        grace_ms: CONFIRMED_MS,
        summary: "{node} is {lag} behind",
        end: Some("{node} is no longer far behind"),
        inspect: SHOW_REPLAY,
        when: "a standby is 16 MB or 10 s behind. A subscription is 16 MB behind, or has been busy with one \
            transaction for several seconds",
    }
    Unchecked = "unchecked" {
        level: Warning,
        questions: &[Rows, Progress],
        grace_ms: RETRIED_MS,
        summary: "the lab can't inspect {node}",
        end: Some("the lab can inspect {node} again"),
        inspect: SHOW_WAITS,
        when: "the lab can't read a server's waits, or a subscription's catalogs at both ends, for example because its publisher isn't a node of the lab",
    }
    CommitsWouldWait = "commits would wait" {
        level: Warning,
        questions: &[Commits],
        grace_ms: CONFIRMED_MS,
        summary: "a commit would wait on {node}",
        end: None,
        inspect: SHOW_COMMITS,
        when: "the rule can't be met, and nobody has committed yet",
    }
    NoWrites = "no writes" {
        level: Warning,
        questions: &[Commits],
        grace_ms: CONFIRMED_MS,
        summary: "the clients can't write to {node}",
        end: None,
        inspect: SHOW_COMMITS,
        when: "the lab's clients are cut off from their server, or `target` keeps them on a standby",
    }
    ForeignSender = "foreign sender" {
        level: Warning,
        questions: &[Commits],
        grace_ms: 0,
        summary: "the rule on {node} may count a non-standby connection",
        end: Some("the rule on {node} no longer counts a non-standby connection"),
        inspect: SHOW_COMMITS,
        when: "the rule may count a connection that isn't one of the lab's standbys",
    }
    LockWait = "lock wait" {
        level: Warning,
        questions: &[Commits],
        grace_ms: 0,
        summary: "sessions are waiting for a lock on {node}",
        end: Some("sessions on {node} are no longer waiting for a lock"),
        inspect: SHOW_WAITS,
        when: "sessions have waited 2 s for a lock",
    }
    ClientErrors = "client errors" {
        level: Warning,
        questions: &[Commits],
        grace_ms: 0,
        summary: "a client got an error on {node}",
        end: None,
        inspect: "grep -E 'ERROR|FATAL' ~/server.log | tail",
        when: "in the last minute, a statement failed because of a conflict with replay, a missing replica identity or \
            too low a `wal_level`, or with a duplicate integer key on a current or former subscriber",
    }
    SlotKeepsWal = "slot keeps wal" {
        level: Warning,
        questions: &[PileUp],
        grace_ms: 0,
        summary: "slot {subject} is keeping {kept} of WAL on {node}",
        end: Some("slot {subject} is no longer keeping much WAL on {node}"),
        inspect: SHOW_SLOTS,
        when: "a slot is keeping more than `max_wal_size`, or an unused one is keeping 16 MB",
    }
    SlotAbandoned = "slot abandoned" {
        level: Warning,
        questions: &[PileUp],
        grace_ms: CONFIRMED_MS,
        summary: "slot {subject} was left behind on {node}",
        end: None,
        inspect: SHOW_SLOTS,
        when: "a slot's standby has been removed or promoted, or its standby or subscriber uses another server",
    }
    SlotLost = "slot lost" {
        level: Warning,
        questions: &[PileUp],
        grace_ms: 0,
        summary: "the slot {subject} on {node} is lost",
        end: None,
        inspect: SHOW_SLOTS,
        when: "a slot is invalidated",
    }
    HoldsVacuum = "holds vacuum" {
        level: Warning,
        questions: &[PileUp],
        // By default a standby sends its feedback only every ten seconds.
        grace_ms: 12_000,
        summary: "{subject} is holding back VACUUM on {node}",
        end: Some("{subject} is no longer holding back VACUUM on {node}"),
        inspect: SHOW_SLOTS,
        when: "the `xmin` of a slot or a standby is 1,000 transactions old, and isn't moving",
    }
    ArchiverBehind = "archiver behind" {
        level: Warning,
        questions: &[PileUp, Restore],
        grace_ms: 0,
        summary: "archiving on {node} is behind: pg_wal +{unarchived}",
        end: None,
        inspect: SHOW_ARCHIVER,
        when: "32 segments or more are waiting",
    }
    ArchiveFull = "archive full" {
        level: Warning,
        questions: &[PileUp, Restore],
        grace_ms: 0,
        summary: "the archive is full",
        end: Some("the archive has space again"),
        inspect: "du -sh $ARCHIVE; df -h $ARCHIVE",
        when: "the store has reached its [size limit](archive.md#size-limit)",
    }
    NotStored = "not stored" {
        level: Warning,
        questions: &[Restore],
        grace_ms: 0,
        summary: "the archive is getting nothing from {node}",
        end: None,
        inspect: SHOW_ARCHIVER,
        when: "your own `archive_command` reports success, and 4 s later `$ARCHIVE` doesn't have that segment, plain or gzipped",
    }
    ArchiveEnds = "archive ends" {
        level: Warning,
        questions: &[Restore],
        grace_ms: RETRIED_MS,
        summary: "a restore would miss the new writes on {node}",
        end: None,
        inspect: r#"psql -c "SHOW archive_mode" -c "SELECT pg_walfile_name(pg_current_wal_lsn())"; ls $ARCHIVE | tail"#,
        when: "there is an archive, but the primary has `archive_mode = off`; or segments that were finished since the newest base backup are neither archived nor waiting",
    }
    ArchiveUnchecked = "archive unchecked" {
        level: Warning,
        questions: &[Restore],
        grace_ms: CONFIRMED_MS,
        summary: "the lab can't read the archive",
        end: None,
        inspect: "ls -ld $ARCHIVE $ARCHIVE/* | tail",
        when: "the servers get an error when they list the archive and the backups",
    }
    WouldNotArchive = "wouldn't archive" {
        level: Warning,
        questions: &[Failover],
        grace_ms: CONFIRMED_MS,
        summary: "{node} wouldn't archive after a failover",
        end: None,
        inspect: r#"psql -c "SHOW archive_mode""#,
        when: "the primary is archiving, but a standby has `archive_mode = off`",
    }
    RestoreIncomplete = "restore incomplete" {
        level: Warning,
        questions: &[Restore],
        grace_ms: 0,
        summary: "{node} is missing acknowledged writes",
        end: None,
        inspect: SHOW_TIMELINE,
        when: "a restored copy is missing acknowledged writes from before its target",
    }
    CopyWaits = "copy waits" {
        level: Warning,
        questions: &[Progress],
        grace_ms: CONFIRMED_MS,
        summary: "a copy of {node} is making no progress",
        end: None,
        inspect: SHOW_WAITS,
        when: "a base backup or a new slot is waiting for a checkpoint, the archiver or an open transaction",
    }
    PendingRestart = "pending restart" {
        level: Warning,
        questions: &[Progress],
        grace_ms: CONFIRMED_MS,
        summary: "{node} needs a restart",
        end: None,
        inspect: r#"psql -c "SELECT name, s.setting AS in_force, f.setting AS in_file, f.sourcefile FROM pg_settings s LEFT JOIN pg_file_settings f USING (name) WHERE pending_restart""#,
        when: "a reload has found a changed setting that takes effect only after a restart",
    }
    HasTarget = "has target" {
        level: Warning,
        questions: &[Replay],
        grace_ms: 0,
        summary: "{node} has a recovery target",
        end: None,
        inspect: SHOW_REPLAY,
        when: "a standby has a recovery target, at which it will stop",
    }
    ArchiveWillFail = "archiving will fail" {
        level: Warning,
        questions: &[Restore],
        grace_ms: 0,
        summary: "{node}'s archive_command will fail",
        end: None,
        inspect: SHOW_ARCHIVER,
        when: "`archive fail` has broken its command, but it hasn't had anything to archive yet",
    }
    NoFailover = "no failover" {
        level: Warning,
        questions: &[Failover],
        grace_ms: CONFIRMED_MS,
        summary: "no standby would take over from {node}",
        end: None,
        inspect: r#"psql -c "SELECT application_name, state, replay_lsn FROM pg_stat_replication""#,
        when: "the primary has standbys but none is eligible to take over, an election would wait, or Patroni is \
            paused",
    }
    FailoverMayLose = "failover may lose" {
        level: Warning,
        questions: &[Failover],
        grace_ms: 500,
        summary: "a failover from {node} could lose synchronous writes",
        end: None,
        inspect: SHOW_COMMITS,
        when: "the best standby is missing WAL from an earlier rule, or a failover would need `allow-loss`",
    }
    CannotLead = "can't lead" {
        level: Warning,
        questions: &[Failover],
        grace_ms: CONFIRMED_MS,
        summary: "{node} can't become the leader",
        end: None,
        inspect: SHOW_MEMBERS,
        when: "a member can't use the watchdog that it requires, or publishes an address that doesn't point to it",
    }
    NotSynchronous = "not synchronous" {
        level: Warning,
        questions: &[Failover],
        grace_ms: RETRIED_MS,
        summary: "commits on {node} are no longer synchronous",
        end: None,
        inspect: SHOW_RULE,
        when: "a primary with standbys has no rule, although the previous primary had one, or Patroni's synchronous \
            mode is on",
    }
    RuleWeakened = "rule weakened" {
        level: Warning,
        questions: &[Failover],
        grace_ms: CONFIRMED_MS,
        summary: "commits on {node} wait for fewer standbys than before",
        end: None,
        inspect: SHOW_RULE,
        when: "a primary's rule needs fewer standbys than the previous primary's did",
    }
    RuleIgnored = "rule ignored" {
        level: Warning,
        questions: &[Failover],
        grace_ms: CONFIRMED_MS,
        summary: "commits ignore the synchronous rule on {node}",
        end: None,
        inspect: r#"psql -c "SELECT pg_is_in_recovery()" -c "SHOW synchronous_standby_names" -c "SHOW synchronous_commit""#,
        when: "a primary's `synchronous_commit` is `off` or `local`, or only a standby has a rule, which names its own \
            standby",
    }
    ConfigError = "config error" {
        level: Warning,
        questions: &[Progress],
        grace_ms: CONFIRMED_MS,
        summary: "{node}'s configuration files have an error",
        end: None,
        inspect: r#"psql -c "SELECT sourcefile, sourceline, name, error FROM pg_file_settings WHERE error IS NOT NULL" -c "SELECT line_number, error FROM pg_hba_file_rules WHERE error IS NOT NULL""#,
        when: "`pg_file_settings` or `pg_hba_file_rules` shows an invalid line, which usually makes the next start fail",
    }
    NotInForce = "not in force" {
        level: Warning,
        questions: &[Progress],
        grace_ms: RETRIED_MS,
        summary: "an edit of {node}'s files isn't in force",
        end: Some("the edit of {node}'s files is no longer waiting to take effect"),
        inspect: r#"psql -c "SELECT pg_conf_load_time()" -c "SELECT sourcefile, sourceline, name FROM pg_file_settings WHERE NOT applied"; ls -l $PGDATA/*.conf"#,
        when: "a configuration file has changed since the last reload, or something overrides a line that was added while the server was running",
    }
    NoStandbySignal = "no standby.signal" {
        level: Warning,
        questions: &[Replay],
        grace_ms: CONFIRMED_MS,
        summary: "{node} has primary_conninfo, but no standby.signal",
        end: None,
        inspect: r#"psql -c "SELECT pg_is_in_recovery(), current_setting('primary_conninfo') <> '' AS has_conninfo, (pg_stat_file('standby.signal', true)).size IS NOT NULL AS has_signal""#,
        when: "a running standby's `standby.signal` has been removed, or a primary that was never promoted has `primary_conninfo`",
    }
    SubscriptionLoop = "subscription loop" {
        level: Warning,
        questions: &[Rows],
        grace_ms: CONFIRMED_MS,
        summary: "changes made on {node} come back to it",
        end: None,
        inspect: r#"psql -c "SELECT subname, subpublications, coalesce(to_jsonb(s) ->> 'suborigin', 'any') AS origin FROM pg_subscription s""#,
        when: "subscriptions that you have created pass a table's changes around in a circle",
    }
    CannotRewind = "can't rewind" {
        level: Warning,
        questions: &[Failover],
        grace_ms: 0,
        summary: "pg_rewind would refuse {node}",
        end: None,
        inspect: r#"psql -c "SHOW wal_log_hints" -c "SHOW data_checksums""#,
        when: "a primary with standbys has neither `wal_log_hints` nor checksums",
    }
    SlotNotSynced = "slot not synced" {
        level: Warning,
        questions: &[Failover],
        // A standby's slot synchronization worker sleeps for up to 30 seconds.
        grace_ms: 35_000,
        summary: "the slot {subject} wouldn't survive a failover",
        end: None,
        inspect: r#"psql -c "SELECT slot_name, failover, synced, temporary FROM pg_replication_slots""#,
        when: "no standby has a usable copy of a failover slot",
    }
    SubscriberAhead = "subscriber ahead" {
        level: Warning,
        questions: &[Failover],
        grace_ms: CONFIRMED_MS,
        summary: "{subject} is ahead of all of {node}'s standbys",
        end: None,
        inspect: SHOW_SLOTS,
        when: "no standby is streaming, and a failover slot's subscriber has changes that none of them has",
    }
    RowsMayDiffer = "rows may differ" {
        level: Warning,
        questions: &[Rows],
        grace_ms: 0,
        summary: "the rows on {node} and {peer} may differ",
        end: None,
        inspect: COUNT_WRITES,
        when: "one of [several primaries](#a-failover-among-several-primaries) has failed over or had a conflict, and their rows haven't been compared since",
    }
    MayHaveLost = "rows may be lost" {
        level: Warning,
        questions: &[Commits],
        grace_ms: 0,
        summary: "{node}'s crash may have lost rows",
        end: None,
        inspect: r#"psql -c "SHOW synchronous_commit" -c "SELECT relname FROM pg_class WHERE relpersistence = 'u'""#,
        when: "in a sandbox, the primary has crashed with unlogged tables, or with commits that didn't wait for the disk. It ends with your first action after `verify`",
    }
    HasLeft = "not subscribed" {
        level: Warning,
        questions: &[Rows],
        grace_ms: 0,
        summary: "{node} no longer exchanges writes with {peer}",
        end: None,
        inspect: r#"psql -c "SELECT subname, subenabled FROM pg_subscription""#,
        when: "in a sandbox, one of several primaries has left the others, and hasn't joined them again",
    }
    NotReplicated = "table not replicated" {
        level: Warning,
        questions: &[Rows],
        grace_ms: 0,
        summary: "{node} has a table that isn't replicated",
        end: None,
        inspect: r#"psql -c '\dt' -c "SELECT * FROM pg_publication_tables""#,
        when: "in a sandbox with several primaries, one of them has a table or a database that the lab doesn't publish, and that no subscription has",
    }
    RowsMissing = "rows missing" {
        level: Warning,
        questions: &[Rows],
        grace_ms: 0,
        summary: "{node} is missing rows that {peer} has",
        end: None,
        inspect: COUNT_WRITES,
        when: "`verify` or `diff` has found rows on another primary that will never arrive",
    }
    UnknownUpstream = "unknown upstream" {
        level: Warning,
        questions: &[Replay],
        grace_ms: CONFIRMED_MS,
        summary: "{node} is streaming from an unknown server",
        end: None,
        inspect: SHOW_SENDER,
        when: "a standby is streaming from an address that the lab doesn't know",
    }
    RelayBypassed = "relay bypassed" {
        level: Warning,
        questions: &[Replay],
        grace_ms: 0,
        summary: "faults have no effect on {peer}–{node}",
        end: None,
        inspect: SHOW_SENDER,
        when: "a link has a fault or a distance, but the standby or subscription connects to the other node's own address, as with `host=p`",
    }
}

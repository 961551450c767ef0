//! The table of known errors. Of the rows of an activity, the first that matches counts.
//!
//! A WAL receiver passes on its upstream's errors as text, under a SQLSTATE of its own, and most errors of a start are
//! XX000. So most rows need a pattern. Newer versions put names of settings in quotes, which the patterns leave out.
//!
//! # Adding a known error
//!
//! Add a row to this table, and a case that provokes it to `tests/postgres/causes/known_errors.rs`. The test types the
//! row's commands, which must repair the node, and then compares the contents of every table.

use super::standby_fixes::{REBUILD, REPLACE_CLUSTER, REPOINT, USE_OWN_SLOT};
use super::steps::ServerAction::{Reload, Restart, Start};
use super::steps::Shell::{self, Own, OwnStandbys, Primary, Upstream, UpstreamsStandbys};
use super::steps::{Line, run, server, show};
use super::{KnownError, LabFix, Remedy};
use crate::log::cause_name::CauseName;
use crate::log::logged_errors::Activity;

const STREAMING: KnownError = KnownError {
    name: CauseName::Unknown,
    activity: Activity::Streaming,
    sqlstate: None,
    patterns: &[],
    notices: &[],
    may_pass: false,
    quotes_restore_command: false,
    explanation: "",
    remedy: Remedy::Other,
    commands: &[],
    lab_command: None,
    inspect: None,
    in_a_restore: None,
    for_base_backup: None,
};
const RUNNING: KnownError = KnownError {
    activity: Activity::Running,
    ..STREAMING
};
const SERVING: KnownError = KnownError {
    activity: Activity::Serving,
    ..STREAMING
};
const QUERYING: KnownError = KnownError {
    activity: Activity::Querying,
    remedy: Remedy::Inspect,
    ..STREAMING
};
const ARCHIVING: KnownError = KnownError {
    activity: Activity::Archiving,
    ..STREAMING
};
const APPLY: KnownError = KnownError {
    activity: Activity::Apply,
    ..STREAMING
};

const START: Line = server(Own, Start);
const TURN_ON_HOT_STANDBY: Line = run(
    Own,
    "let it accept connections",
    "echo 'hot_standby = on' >> $PGDATA/postgresql.auto.conf",
);

const FOLLOW: Option<LabFix> = Some(LabFix::Follow);

const REJOIN: Option<LabFix> = Some(LabFix::Rejoin);

/// Removing a target is no fix: recovery would then replay whatever the target was meant to avoid.
const SHOW_TARGETS: &[Line] = &[show(Own, "grep -Hn ^recovery_target $PGDATA/postgresql*.conf")];

const STAY_ON_TIMELINE: &[Line] = &[
    run(
        Own,
        "stay on its own timeline",
        r#"echo "recovery_target_timeline = 'current'" >> $PGDATA/postgresql.auto.conf"#,
    ),
    START,
];

const COMMENT_OUT_LINE: &[Line] = &[run(Own, "disable the line", "sed -i.bak '{line}s/^/#/' {file}"), START];

const SET_ARCHIVE_COMMAND: &[Line] = &[run(
    Own,
    "archive into $ARCHIVE",
    r#"psql -c "ALTER SYSTEM SET archive_command = 'test -f $ARCHIVE/%f || cp %p $ARCHIVE/%f; cmp %p $ARCHIVE/%f'" -c "SELECT pg_reload_conf()""#,
)];

/// A subscription's first copy reads the table with the rights of the role that it logs in with.
const GRANT_SELECT: Line = run(
    Shell::UpstreamIfUserKnown,
    "let the subscription read the table",
    r#"psql -d {source_database} -c "SET LOCAL synchronous_commit = local; GRANT SELECT ON {table} TO {user}""#,
);

const SHOW_LOGICAL_SLOTS: &[Line] = &[show(
    Upstream,
    r#"psql -c "SELECT pg_is_in_recovery()" -c "SELECT slot_name, database, wal_status, confirmed_flush_lsn FROM pg_replication_slots""#,
)];

const SHOW_BOTH_TABLES: &[Line] = &[
    show(Upstream, r"psql -d {source_database} -c '\d+ {table}'"),
    show(Own, r"psql -d {database} -c '\d+ {table}'"),
];

const SHOW_CONFLICTS: &[Line] = &[show(
    Own,
    r#"psql -c "SHOW hot_standby_feedback" -c "SHOW max_standby_streaming_delay" -c "SELECT * FROM pg_stat_database_conflicts""#,
)];

const SHOW_RESTORE_COMMAND: Line = show(Own, "postgres -C restore_command; ls $ARCHIVE | tail");

/// Replaces the row of this name if the timeline comes from the archive, and the node's source isn't on it.
pub const ABANDONED_TIMELINE: KnownError = KnownError {
    name: CauseName::TimelineNotAChild,
    explanation: "The archive has the history file of timeline {timeline}, but {source} isn't on that timeline, so a \
        new base backup would fail in the same way. With `current`, {node} stays on its own timeline, but it won't \
        follow the next promotion. Remove that setting once the file has left the archive and {node}'s pg_wal.",
    remedy: Remedy::ChangeSetting,
    commands: STAY_ON_TIMELINE,
    ..RUNNING
};

/// All rows.
#[rustfmt::skip]
pub const KNOWN_ERRORS: &[KnownError] = &[
    // The WAL receiver can't connect.
    KnownError {
        name: CauseName::NoWalSource,
        notices: &["specified neither "],
        may_pass: true,
        explanation: "{node} has neither a primary_conninfo nor a restore_command, so it isn't getting any WAL. \
            pg_rewind and pg_basebackup copy their source's settings, and write a primary_conninfo only \
            with -R. Set primary_conninfo, check primary_slot_name, and reload.",
        remedy: Remedy::Inspect,
        commands: &[show(Own, "grep -cH ^primary_conninfo $PGDATA/postgresql*.conf; postgres -C primary_slot_name")],
        ..STREAMING
    },
    KnownError {
        name: CauseName::HbaNoEntry,
        patterns: &[r#"no pg_hba.conf entry for replication connection from host "{host}", user "{user}""#],
        explanation: "No line in {upstream}'s pg_hba.conf allows {user} to connect for replication. In the database \
            column, `all` doesn't include replication. Check the role's name first, because a role that doesn't exist \
            gets the same error.",
        remedy: Remedy::ChangeHba,
        commands: &[
            run(Upstream, "allow {user} to replicate", "echo 'host replication {user} {host}/32 scram-sha-256' >> $PGDATA/pg_hba.conf"),
            server(Upstream, Reload),
        ],
        for_base_backup: Some("add a `host replication` line for its role to that server's pg_hba.conf, and \
            reload. In the database column, `all` doesn't include replication."),
        ..STREAMING
    },
    KnownError {
        name: CauseName::HbaReject,
        patterns: &["pg_hba.conf rejects replication connection"],
        explanation: "A `reject` line in {upstream}'s pg_hba.conf matches first. Later lines are ignored. The fix \
            disables every such line for replication, so if one is meant for other hosts, narrow it instead.",
        remedy: Remedy::ChangeHba,
        commands: &[
            run(Upstream, "disable the reject lines", "sed -i.bak '/replication.*reject/s/^/#/' $PGDATA/pg_hba.conf"),
            server(Upstream, Reload),
        ],
        for_base_backup: Some("remove the `reject` line that matches first in that server's pg_hba.conf, \
            and reload."),
        ..STREAMING
    },
    KnownError {
        name: CauseName::PasswordChanged,
        patterns: &[r#"password authentication failed for user "replab_repl"{_}password retrieved from file "{file}""#],
        explanation: "The password for replab_repl on {upstream} no longer matches the one that {node}'s server reads \
            from {file}. If the role's password was changed, put the new one into that file, on every standby. \
            Otherwise correct the file on {node}.",
        remedy: Remedy::Inspect,
        commands: &[show(Own, "cut -d: -f1-4 {file}")],
        ..STREAMING
    },
    KnownError {
        name: CauseName::WrongPassword,
        patterns: &[r#"password authentication failed for user "{user}""#],
        explanation: "{upstream} has a different password for {user}, or no such role. {node} takes its password from \
            primary_conninfo, or else from its password file. If the role's password was changed, put the new one \
            there.",
        remedy: Remedy::Repoint,
        commands: REPOINT,
        lab_command: FOLLOW,
        for_base_backup: Some("check the role's name after -U, and its password in ~/.pgpass."),
        ..STREAMING
    },
    KnownError {
        name: CauseName::NoPassword,
        patterns: &["no password supplied"],
        explanation: "{upstream} is asking for a password, and {node} has none for this user. Its password file needs a line \
            such as `*:*:*:USER:PASSWORD`, and is ignored unless its mode is 0600. The fix corrects that mode, and \
            connects as replab_repl.",
        remedy: Remedy::Repoint,
        commands: &[run(Own, "make libpq accept the file", "chmod 600 ~/.pgpass"), REPOINT[0]],
        inspect: Some("ls -lA ~ | grep -E 'pgpass|passfile' || echo no password file"),
        lab_command: FOLLOW,
        ..STREAMING
    },
    KnownError {
        name: CauseName::TargetSessionAttrs,
        patterns: &["failed: session is read-only", "failed: server is in hot standby mode", "failed: session is not read-only", "failed: server is not in hot standby mode"],
        explanation: "{node}'s primary_conninfo sets target_session_attrs, and {upstream} isn't the kind of server \
            that it asks for. In a cascade the upstream is a standby, so it is never writable. Remove that option, or \
            list a server that matches it.",
        remedy: Remedy::Inspect,
        commands: &[show(Own, r#"psql -Atc "SHOW primary_conninfo" | grep -oE "target_session_attrs[ =']*[a-z-]+""#)],
        ..STREAMING
    },
    KnownError {
        name: CauseName::NoReplicationAttribute,
        patterns: &["replication role to start walsender", "permission denied to start WAL sender"],
        explanation: "The role that {node} logs in with doesn't have the REPLICATION attribute.",
        commands: &[run(Primary, "allow the role to replicate", r#"psql -c "SET LOCAL synchronous_commit = local; ALTER ROLE {user} REPLICATION""#)],
        for_base_backup: Some("its role needs the REPLICATION attribute. Run `ALTER ROLE name REPLICATION` \
            on the primary, or choose another role with -U."),
        ..STREAMING
    },
    KnownError {
        name: CauseName::NoLoginAttribute,
        patterns: &[r#"role "{user}" is not permitted to log in"#],
        explanation: "The role {user} doesn't have the LOGIN attribute. CREATE USER sets it, but CREATE ROLE doesn't.",
        commands: &[run(Primary, "allow the role to log in", r#"psql -c "SET LOCAL synchronous_commit = local; ALTER ROLE {user} LOGIN""#)],
        for_base_backup: Some("its role needs the LOGIN attribute. Run `ALTER ROLE name LOGIN` on the primary."),
        ..STREAMING
    },
    KnownError {
        name: CauseName::NoFreeWalSender,
        patterns: &["number of requested standby connections exceeds"],
        explanation: "{upstream} has no free WAL sender. Each standby, subscription and base backup needs one. Raising \
            max_wal_senders needs a restart. Do the standbys first: a standby with a lower value than its upstream \
            stops replaying.",
        remedy: Remedy::ChangeSetting,
        commands: &[
            run(UpstreamsStandbys, "raise the limit on the standby first", "echo 'max_wal_senders = {more_senders}' >> $PGDATA/postgresql.auto.conf"),
            server(UpstreamsStandbys, Restart),
            run(Upstream, "raise the limit", r#"psql -c "ALTER SYSTEM SET max_wal_senders = {more_senders}""#),
            server(Upstream, Restart),
        ],
        for_base_backup: Some("it needs two free WAL senders. Raise max_wal_senders, on the standbys first, \
            and restart."),
        ..STREAMING
    },
    KnownError {
        name: CauseName::ConnectionRefused,
        patterns: &["failed: Connection refused"],
        may_pass: true,
        explanation: "No server is listening on the host and port in {node}'s primary_conninfo.",
        remedy: Remedy::Repoint,
        commands: REPOINT,
        lab_command: FOLLOW,
        ..STREAMING
    },
    KnownError {
        name: CauseName::UnknownHost,
        patterns: &["could not translate host name"],
        explanation: "{node} can't resolve the host name in its primary_conninfo.",
        remedy: Remedy::Repoint,
        commands: REPOINT,
        lab_command: FOLLOW,
        ..STREAMING
    },
    KnownError {
        name: CauseName::ConninfoSyntax,
        patterns: &["in connection info string", "invalid connection option"],
        explanation: "{node}'s primary_conninfo is not a valid connection string. It should look like host=… port=… \
            user=….",
        remedy: Remedy::Repoint,
        commands: REPOINT,
        lab_command: FOLLOW,
        ..STREAMING
    },
    KnownError {
        name: CauseName::SslRequired,
        patterns: &["server does not support SSL"],
        explanation: "The sslmode in {node}'s primary_conninfo requires TLS, but {upstream} has ssl = off.",
        remedy: Remedy::Repoint,
        commands: REPOINT,
        lab_command: FOLLOW,
        ..STREAMING
    },

    // The WAL receiver connects, and gets no WAL.
    KnownError {
        name: CauseName::SlotMissing,
        patterns: &[r#"replication slot "{slot}" does not exist"#],
        explanation: "{node}'s primary_slot_name is {slot}, but {upstream} has no such slot. It may have been dropped, or \
            be on another server, because slots are not replicated. The fix makes {node} use a slot of its own.",
        commands: USE_OWN_SLOT,
        remedy: Remedy::Repoint,
        lab_command: FOLLOW,
        ..STREAMING
    },
    KnownError {
        name: CauseName::SlotActive,
        patterns: &[r#"replication slot "{slot}" is active for PID"#],
        may_pass: true,
        explanation: "Another connection is using the slot {slot}. If that is another standby, {node} needs a slot of \
            its own. If it is an old connection from {node}, it will close after wal_sender_timeout.",
        remedy: Remedy::Repoint,
        commands: USE_OWN_SLOT,
        ..STREAMING
    },
    KnownError {
        name: CauseName::SlotIdleTimeout,
        patterns: &[r#"can no longer access replication slot "{slot}"{_}idle_timeout"#],
        explanation: "{upstream} has invalidated the slot {slot}, because it was unused for longer than \
            idle_replication_slot_timeout. With a new slot, {node} can continue, unless {upstream} has removed its WAL \
            in the meantime.",
        commands: &[run(Upstream, "replace the slot", r#"psql -c "SELECT pg_drop_replication_slot('{slot}')" -c "SELECT pg_create_physical_replication_slot('{slot}', true)""#)],
        ..STREAMING
    },
    KnownError {
        name: CauseName::WalRemoved,
        patterns: &["has already been removed", "can no longer access replication slot"],
        explanation: "{upstream} has removed WAL that {node} still needs: no slot kept it, or the slot exceeded max_slot_wal_keep_size. Unless an \
            archive has that WAL, {node} needs a new base backup.",
        remedy: Remedy::Rebuild,
        commands: REBUILD,
        lab_command: REJOIN,
        ..STREAMING
    },
    KnownError {
        name: CauseName::OtherCluster,
        patterns: &["database system identifier differs between the primary and standby"],
        explanation: "{node} and {upstream} come from different runs of initdb. A standby must begin as a base backup of its primary, \
            which also replaces {node}'s configuration files.",
        remedy: Remedy::Rebuild,
        commands: REPLACE_CLUSTER,
        lab_command: REJOIN,
        ..STREAMING
    },
    KnownError {
        name: CauseName::TimelineAhead,
        patterns: &["of the primary is behind recovery timeline"],
        explanation: "{node} is on a newer timeline than {upstream}: it was promoted, or has followed a server that was. It can't go back \
            without pg_rewind or a new base backup.",
        remedy: Remedy::Rebuild,
        commands: REBUILD,
        lab_command: REJOIN,
        ..STREAMING
    },
    KnownError {
        name: CauseName::TimelineForked,
        patterns: &["is not in this server's history"],
        notices: &["new timeline "],
        explanation: "{node} has WAL from after the point where {upstream}'s timeline forked off. It can't follow \
            without pg_rewind or a new base backup.",
        remedy: Remedy::Rebuild,
        commands: REBUILD,
        lab_command: REJOIN,
        ..STREAMING
    },
    KnownError {
        name: CauseName::StandbyAhead,
        patterns: &["is ahead of the WAL flush position of this server"],
        may_pass: true,
        explanation: "{node} has more WAL than {upstream}. Unless {upstream} is a standby that is catching up, their histories differ.",
        remedy: Remedy::Rebuild,
        commands: REBUILD,
        lab_command: REJOIN,
        ..STREAMING
    },
    KnownError {
        name: CauseName::InvalidRecord,
        activity: Activity::Replay,
        notices: &["record with incorrect prev-link", "invalid resource manager ID", "incorrect resource manager data checksum"],
        may_pass: true,
        explanation: "The WAL that {node} is receiving doesn't follow on from its own WAL. That happens after it has \
            run as a primary, or if its files are damaged.",
        remedy: Remedy::Rebuild,
        commands: REBUILD,
        lab_command: REJOIN,
        ..STREAMING
    },

    // Recovery ends the server.
    KnownError {
        name: CauseName::SettingBelowPrimary,
        patterns: &["DETAIL: {setting} = {_} is a lower setting than on the primary server, where its value was {value}."],
        explanation: "A standby's {setting} must be at least as high as its primary's. Raise it on the standbys first.",
        remedy: Remedy::ChangeSetting,
        commands: &[run(Own, "match the primary", "echo '{setting} = {value}' >> $PGDATA/postgresql.auto.conf"), START],
        lab_command: Some(LabFix::Raise),
        ..RUNNING
    },
    KnownError {
        name: CauseName::TimelineNotAChild,
        patterns: &["requested timeline {timeline} is not a child of this server's history", "requested timeline {timeline} does not contain minimum recovery point"],
        explanation: "{node} has found the history file of a timeline that forked off before its own position. It can't follow that timeline \
            without pg_rewind or a new base backup.",
        remedy: Remedy::Rebuild,
        commands: REBUILD,
        lab_command: REJOIN,
        in_a_restore: Some(&KnownError {
            name: CauseName::TimelineNotAChild,
            explanation: "A restore follows the newest timeline in the archive, and that one forked off before \
                {node}'s backup was taken: an earlier restore may have archived it. With `current`, {node} stays on \
                the backup's timeline.",
            remedy: Remedy::ChangeSetting,
            commands: STAY_ON_TIMELINE,
            ..RUNNING
        }),
        ..RUNNING
    },
    KnownError {
        name: CauseName::TargetNotReached,
        patterns: &["recovery ended before configured recovery target was reached"],
        quotes_restore_command: true,
        explanation: "The WAL ends before the recovery target: the target is too late or misspelt, or a segment is \
            missing from the archive. Correct the target. Don't just remove it: {node} would then replay everything, \
            including what the target was meant to avoid.",
        remedy: Remedy::Inspect,
        commands: SHOW_TARGETS,
        ..RUNNING
    },
    KnownError {
        name: CauseName::SegmentWrongSize,
        patterns: &[r#"archive file "{file}" has wrong size"#],
        explanation: "restore_command returned a copy of {file} that isn't a whole segment. If the archived file is \
            complete, correct that command: it truncates the file or doesn't decompress it. Otherwise copy the whole \
            segment from a server that still has it. If you remove the file instead, recovery ends before it, and all \
            later writes are missing.",
        remedy: Remedy::Inspect,
        commands: &[show(Own, "ls -l $ARCHIVE/{file}*; postgres -C restore_command")],
        ..RUNNING
    },
    KnownError {
        name: CauseName::TargetBeforeBackup,
        patterns: &["requested recovery stop point is before consistent recovery point"],
        explanation: "The recovery target is older than the end of the backup, and recovery only goes forward. Restore an older backup, or correct \
            the target. Don't just remove it: {node} would then replay everything, including what the target was meant to avoid.",
        remedy: Remedy::Inspect,
        commands: SHOW_TARGETS,
        ..RUNNING
    },
    KnownError {
        name: CauseName::SeveralTargets,
        patterns: &["multiple recovery targets specified"],
        explanation: "{node}'s configuration files set more than one recovery target, but only one is allowed. Keep \
            the one you want. With no target, {node} would replay everything, including what a target was \
            meant to avoid.",
        remedy: Remedy::Inspect,
        commands: SHOW_TARGETS,
        ..RUNNING
    },
    KnownError {
        name: CauseName::ShutdownAtTarget,
        notices: &["shutdown at recovery target"],
        explanation: "{node} has reached its recovery target. With recovery_target_action = shutdown, it shuts down \
            there every time it starts. With `pause` and hot_standby, it stays at the target and can be read.",
        remedy: Remedy::ChangeSetting,
        commands: &[run(Own, "stay up at the target", r#"echo "recovery_target_action = 'pause'" >> $PGDATA/postgresql.auto.conf"#), TURN_ON_HOT_STANDBY, START],
        ..RUNNING
    },
    KnownError {
        name: CauseName::TargetTimelineMissing,
        patterns: &["recovery target timeline {timeline} does not exist"],
        explanation: "recovery_target_timeline is {timeline}, but neither pg_wal nor the archive has that timeline's \
            history file.",
        remedy: Remedy::ChangeSetting,
        commands: &[run(Own, "follow the newest timeline", r#"echo "recovery_target_timeline = 'latest'" >> $PGDATA/postgresql.auto.conf"#), START],
        ..RUNNING
    },
    KnownError {
        name: CauseName::RestoreCommandMissing,
        patterns: &["must specify {_}restore_command"],
        explanation: "recovery.signal asks for a restore from an archive, which needs a restore_command and ends in a promotion. For a standby, \
            the file is standby.signal.",
        remedy: Remedy::Inspect,
        commands: &[show(Own, "ls $PGDATA/*.signal")],
        in_a_restore: Some(&KnownError {
            name: CauseName::RestoreCommandMissing,
            explanation: "recovery.signal asks for a restore from an archive, which needs a restore_command and ends \
                in a promotion, so {node} will accept writes. For a standby, the file is standby.signal. The fix also \
                turns off the copy's archiving and subscriptions, which would interfere with the primary's.",
            remedy: Remedy::ChangeSetting,
            commands: &[
                run(Own, "fetch WAL from the archive", r#"echo "restore_command = 'cp $ARCHIVE/%f %p'" >> $PGDATA/postgresql.auto.conf"#),
                run(Own, "keep the copy out of the archive", "echo 'archive_mode = off' >> $PGDATA/postgresql.auto.conf"),
                run(Own, "keep its subscriptions off", "echo 'max_logical_replication_workers = 0' >> $PGDATA/postgresql.auto.conf"),
                START,
            ],
            ..RUNNING
        }),
        ..RUNNING
    },
    KnownError {
        name: CauseName::RestoreCommandFails,
        patterns: &[r#"could not restore file "{_}" from archive"#],
        quotes_restore_command: true,
        explanation: "restore_command wasn't found, couldn't be run or crashed, which aborts recovery. Correct it, and \
            start {node} again.",
        remedy: Remedy::Inspect,
        commands: &[SHOW_RESTORE_COMMAND],
        ..RUNNING
    },
    KnownError {
        name: CauseName::RecoveryConf,
        patterns: &[r#"using recovery command file "recovery.conf" is not supported"#],
        explanation: "Since PostgreSQL 12 the recovery.conf settings belong in postgresql.conf. Move them there, \
            especially any recovery target, and leave out standby_mode. Then delete recovery.conf, and create \
            recovery.signal for a restore, or standby.signal for a standby.",
        remedy: Remedy::Inspect,
        commands: &[show(Own, "grep -v conninfo $PGDATA/recovery.conf")],
        ..RUNNING
    },
    KnownError {
        name: CauseName::CheckpointMissing,
        patterns: &["could not locate required checkpoint record", "could not locate a valid checkpoint record", "required WAL directory"],
        explanation: "The WAL that {node} needs to start is not in pg_wal: it was deleted, or the backup was taken without it and no \
            restore_command finds it. Removing backup_label or running pg_resetwal would start {node} with damaged data.",
        quotes_restore_command: true,
        in_a_restore: Some(&KnownError {
            name: CauseName::CheckpointMissing,
            explanation: "The WAL that {node} needs to start is not in pg_wal, and no restore_command has fetched it. Compare that command \
                with the archive's path and file names. If no archive has the segment, you need another backup, taken with its WAL. \
                Removing backup_label or running pg_resetwal would start {node} with damaged data.",
            remedy: Remedy::Inspect,
            commands: &[show(Own, "grep -s 'START WAL' $PGDATA/backup_label; ls $PGDATA"), SHOW_RESTORE_COMMAND],
            ..RUNNING
        }),
        remedy: Remedy::Rebuild,
        commands: REBUILD,
        lab_command: Some(LabFix::Rebuild),
        ..RUNNING
    },

    // The postmaster doesn't start, or ends.
    KnownError {
        name: CauseName::UnknownSetting,
        patterns: &[r#"unrecognized configuration parameter "{setting}" in file "{file}" line {line}"#],
        explanation: "This version of PostgreSQL has no setting called {setting}. A reload only logs the error, but \
            the next start fails. The fix only disables the line, so if the name is misspelt or has been \
            replaced, correct it instead.",
        remedy: Remedy::ChangeSetting,
        commands: COMMENT_OUT_LINE,
        ..RUNNING
    },
    KnownError {
        name: CauseName::SettingsSyntax,
        patterns: &[r#"syntax error in file "{file}" line {line},"#],
        explanation: "Line {line} of the file is not of the form name = value. A value with spaces or special \
            characters needs single quotes. Correct the line, because removing it would lose that setting.",
        remedy: Remedy::ChangeSetting,
        inspect: Some("sed -n {line}p {file} | cut -d= -f1"),
        ..RUNNING
    },
    KnownError {
        name: CauseName::InvalidSetting,
        patterns: &[r#"parameter "{setting}"{_}configuration file "{file}" contains errors"#],
        explanation: "The value of {setting} is invalid. A reload only logs the error, but the next start fails. Correct \
            the value instead of removing it, because the default may be less safe: without a synchronous rule, for \
            example, commits are asynchronous. In that rule, a name such as \"db-2\" needs double quotes.",
        remedy: Remedy::ChangeSetting,
        inspect: Some("grep -Hni {setting} {file}"),
        ..RUNNING
    },
    KnownError {
        name: CauseName::HbaSyntax,
        patterns: &[r#"line {line} of configuration file "{file}"{_}could not load"#],
        explanation: "Line {line} of pg_hba.conf is invalid. A reload only logs the error and keeps the old rules, but \
            the next start fails. The fix only disables the line, so correct it instead if it has to admit or \
            reject anyone.",
        remedy: Remedy::ChangeHba,
        commands: COMMENT_OUT_LINE,
        ..RUNNING
    },
    KnownError {
        name: CauseName::WalLevelTooLow,
        patterns: &["> 0) requires", "WAL archival cannot be enabled when", r#"" exists, but "#],
        explanation: "wal_level on {node} is too low for its WAL senders, for archiving or for one of its slots.",
        remedy: Remedy::ChangeSetting,
        commands: &[run(Own, "raise the level", "echo 'wal_level = logical' >> $PGDATA/postgresql.auto.conf"), START],
        ..RUNNING
    },
    KnownError {
        name: CauseName::LibraryNameEmpty,
        sqlstate: Some("58P01"),
        patterns: &[r#"could not access file """#],
        explanation: "ALTER SYSTEM SET shared_preload_libraries = '' writes a list with one empty name. RESET would have emptied the list.",
        remedy: Remedy::ChangeSetting,
        commands: &[run(Own, "remove the empty name", "sed -i.bak '/^shared_preload_libraries/d' $PGDATA/postgresql.auto.conf"), START],
        ..RUNNING
    },
    KnownError {
        name: CauseName::LibraryMissing,
        sqlstate: Some("58P01"),
        patterns: &[r#"could not access file "{library}""#],
        explanation: "shared_preload_libraries names {library}, which isn't installed on {node}. Install it, or remove \
            only that name from the list.",
        remedy: Remedy::ChangeSetting,
        inspect: Some("grep -Hn ^shared_preload_libraries $PGDATA/*.conf"),
        ..RUNNING
    },
    KnownError {
        name: CauseName::DataDirectoryPermissions,
        patterns: &["has invalid permissions"],
        explanation: "Other users have access to {node}'s data directory. PostgreSQL accepts only the modes 0700 and \
            0750.",
        commands: &[run(Own, "make it private", "chmod 700 $PGDATA"), START],
        ..RUNNING
    },
    KnownError {
        name: CauseName::PortInUse,
        patterns: &["could not bind {_}Address already in use"],
        explanation: "Another program is listening on {node}'s port, most likely another PostgreSQL server. Find it \
            and stop it.",
        remedy: Remedy::Inspect,
        commands: &[show(Own, r#"psql -h localhost -d postgres -c "SHOW data_directory""#)],
        ..RUNNING
    },
    KnownError {
        name: CauseName::LockFileDamaged,
        patterns: &[r#"lock file "postmaster.pid" is empty"#, "bogus data in lock file"],
        explanation: "postmaster.pid is empty or damaged, which can happen when the machine crashes. Remove it only if \
            no server is running in that directory.",
        commands: &[run(Own, "remove the damaged lock file", "rm $PGDATA/postmaster.pid"), START],
        ..RUNNING
    },
    KnownError {
        name: CauseName::LockFileRemoved,
        notices: &["performing immediate shutdown because data directory lock file is invalid"],
        explanation: "postmaster.pid was removed or replaced while the server was running. PostgreSQL notices that \
            within a minute, and shuts down.",
        commands: &[START],
        ..RUNNING
    },
    KnownError {
        name: CauseName::OtherVersion,
        patterns: &["database files are incompatible with server"],
        explanation: "{node}'s data directory and its binaries are from different major versions. A standby must run \
            the same major version as its primary.",
        remedy: Remedy::Inspect,
        commands: &[show(Own, "cat $PGDATA/PG_VERSION; postgres --version")],
        ..RUNNING
    },

    // The server runs, and refuses the lab or its clients.
    KnownError {
        name: CauseName::HotStandbyOff,
        patterns: &["the database system is not accepting connections"],
        explanation: "With hot_standby = off, a standby replays WAL but accepts no connections.",
        remedy: Remedy::ChangeSetting,
        commands: &[TURN_ON_HOT_STANDBY, server(Own, Restart)],
        ..SERVING
    },
    KnownError {
        name: CauseName::StillRecovering,
        patterns: &["the database system is starting up", "the database system is not yet accepting connections"],
        may_pass: true,
        explanation: "{node} will accept connections once recovery has reached a consistent state. It either has a lot \
            of WAL to replay or is waiting for WAL. A restore_command that hangs logs nothing, and has no timeout.",
        remedy: Remedy::Inspect,
        commands: &[show(Own, "postgres -C restore_command; pg_controldata | grep -E 'state|REDO location|recovery ending location'")],
        ..SERVING
    },
    KnownError {
        name: CauseName::HbaNoEntryForClients,
        patterns: &["no pg_hba.conf entry for host"],
        explanation: "No line in {node}'s pg_hba.conf allows the lab or its clients to connect. The fix admits every \
            role with a password, from any address.",
        remedy: Remedy::ChangeHba,
        commands: &[run(Own, "admit local clients", "echo 'local all all scram-sha-256' >> $PGDATA/pg_hba.conf"),
            run(Own, "admit remote clients", "echo 'host all all all scram-sha-256' >> $PGDATA/pg_hba.conf"), server(Own, Reload)],
        ..SERVING
    },
    KnownError {
        name: CauseName::HbaRejectForClients,
        patterns: &["pg_hba.conf rejects connection for host"],
        explanation: "A `reject` line in {node}'s pg_hba.conf matches first, so later lines are ignored. The fix disables \
            every such line that isn't for replication, so if one is meant for other clients, narrow it instead.",
        remedy: Remedy::ChangeHba,
        commands: &[run(Own, "disable the reject lines", "sed -i.bak -e '/^[a-z]*[[:space:]]*replication/b' -e '/reject/s/^/#/' $PGDATA/pg_hba.conf"), server(Own, Reload)],
        ..SERVING
    },
    KnownError {
        name: CauseName::HbaMethod,
        patterns: &["Peer authentication failed", "Ident authentication failed", "LDAP authentication failed",
            "PAM authentication failed", "RADIUS authentication failed", "unsupported authentication method"],
        explanation: "The first line that matches in {node}'s pg_hba.conf has a method that a password can't pass, and \
            later lines are ignored. The fix disables every line with such a method, except those for postgres, so if one \
            is meant for other clients, narrow it instead.",
        remedy: Remedy::ChangeHba,
        commands: &[run(Own, "disable the lines with other methods", "sed -E -i.bak -e '/[[:space:]]postgres[[:space:]]+peer/b' -e '/[[:space:]](peer|ident|ldap|pam|radius|gss|oauth)([[:space:]]|$)/s/^/#/' $PGDATA/pg_hba.conf"), server(Own, Reload)],
        ..SERVING
    },
    KnownError {
        name: CauseName::DataDirectoryEmptied,
        patterns: &[r#"could not open file "global/pg_filenode.map": No such file or directory"#],
        explanation: "A file that every login needs is missing, as it is when a data directory is emptied while its server \
            is running. Replacing {node}'s data discards any rows that only it has, so check what is left first. A standby \
            then needs a new copy, and a primary needs a failover.",
        remedy: Remedy::Inspect,
        commands: &[show(Own, "ls -A $PGDATA")],
        lab_command: REJOIN,
        ..SERVING
    },
    KnownError {
        name: CauseName::ReadOnly,
        patterns: &["in a read-only transaction"],
        explanation: "{node} is a primary, but default_transaction_read_only is on: for the server, the database or the role. A \
            session keeps the value that its database or role had when it began. If someone has set it to keep writes \
            away from this server, leave it on.",
        remedy: Remedy::ChangeSetting,
        commands: &[
            run(Own, "allow writes on the server", r#"psql -c "ALTER SYSTEM SET default_transaction_read_only = off" -c "SELECT pg_reload_conf()""#),
            run(Own, "allow them for the database and the role", r#"psql -d postgres -c "ALTER DATABASE lab RESET default_transaction_read_only" -c "ALTER ROLE replab_writer RESET default_transaction_read_only""#),
            run(Own, "make the clients reconnect", r#"psql -c "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = 'replab_writer'""#),
        ],
        ..SERVING
    },
    KnownError {
        name: CauseName::ClientsTableMissing,
        patterns: &[r#"relation "replab.writes" does not exist"#],
        explanation: "The table that the lab's clients write to was dropped or renamed. Standbys replay that too.",
        remedy: Remedy::Inspect,
        commands: &[show(Own, r"psql -c '\dt *.write*'")],
        lab_command: Some(LabFix::Reset),
        ..SERVING
    },

    // Replication makes a statement of the user's own client fail. The message alone must match one of these rows.
    KnownError {
        name: CauseName::CancelledByVacuum,
        patterns: &["due to conflict with recovery{_}row versions that must be removed"],
        explanation: "The primary removed old rows that a query on {node} still needed, and replay waits at most \
            max_standby_streaming_delay for such a query. hot_standby_feedback = on makes the primary keep those rows, so its tables \
            grow. A longer delay lets {node} fall behind instead.",
        commands: SHOW_CONFLICTS,
        ..QUERYING
    },
    KnownError {
        name: CauseName::CancelledByLock,
        patterns: &["due to conflict with recovery{_}holding a relation lock"],
        explanation: "Replay needed an exclusive lock on a table that a transaction on {node} was reading. DDL takes such a lock, and so \
            does VACUUM when it truncates a table. hot_standby_feedback doesn't prevent that. Retry the query, or raise \
            max_standby_streaming_delay, which lets {node} fall behind.",
        commands: SHOW_CONFLICTS,
        ..QUERYING
    },
    KnownError {
        name: CauseName::CancelledByReplay,
        patterns: &["due to conflict with recovery"],
        explanation: "A session on {node} was blocking replay, which waits at most max_standby_streaming_delay. Retry \
            the query, or raise that delay, which lets {node} fall behind.",
        commands: SHOW_CONFLICTS,
        ..QUERYING
    },
    KnownError {
        name: CauseName::NoReplicaIdentity,
        sqlstate: Some("55000"),
        patterns: &[r#"table "{table}" because it does not have a replica identity"#],
        explanation: "{table} is published but has no key that a subscriber could use to find a row, so {node} refuses \
            UPDATE and DELETE. Give it a primary key, on the subscribers first, or use REPLICA IDENTITY USING INDEX or \
            FULL.",
        ..QUERYING
    },
    KnownError {
        name: CauseName::IdentityNotPublished,
        sqlstate: Some("42P10"),
        patterns: &[r#"cannot update table "{table}""#, r#"cannot delete from table "{table}""#],
        explanation: "A publication doesn't match the replica identity of {table}, so {node} refuses UPDATE and \
            DELETE. A row filter may use only the identity's columns, and a column list must include them all. Change \
            the identity or the publication.",
        ..QUERYING
    },
    KnownError {
        name: CauseName::WalLevelNotLogical,
        sqlstate: Some("55000"),
        patterns: &["logical decoding {_}requires {_}wal_level", "replication slots can only be used if {_}wal_level"],
        explanation: "{node}'s wal_level is too low for the slot that a client asked for. A subscriber needs \
            `logical`, and that setting takes effect only after a restart.",
        commands: &[show(Own, r#"psql -c "SELECT setting, pending_restart FROM pg_settings WHERE name = 'wal_level'""#)],
        ..QUERYING
    },
    KnownError {
        name: CauseName::DuplicateKeyOnSubscriber,
        sqlstate: Some("23505"),
        patterns: &["duplicate key value violates"],
        explanation: "A client's row has a key that already exists, and {node} has received rows by logical \
            replication, which doesn't advance sequences. If the key comes from a sequence, compare its last_value \
            with the highest key, and raise it with setval().",
        commands: &[show(Own, r#"psql -c "SELECT schemaname, sequencename, last_value FROM pg_sequences""#)],
        ..QUERYING
    },

    // The archiver.
    KnownError {
        name: CauseName::ArchiverEnds,
        patterns: &["FATAL: archive command "],
        explanation: "archive_command wasn't found, couldn't be run or crashed. That makes the archiver exit, and \
            pg_stat_archiver doesn't count it as a failure. {node} keeps its WAL, and starts a new archiver within \
            about a minute. The fix replaces the command with one that copies to $ARCHIVE. If your backups \
            rely on another archive, repair the command instead.",
        remedy: Remedy::ChangeSetting,
        commands: SET_ARCHIVE_COMMAND,
        ..ARCHIVING
    },
    KnownError {
        name: CauseName::ArchiveCommandFails,
        notices: &["archive command failed with exit code", "archive command was terminated"],
        explanation: "archive_command is failing, so {node} is keeping the segment and all later ones in pg_wal and \
            retrying every minute. The command's own output says why: its directory may be missing, full or not \
            writable. If the archive has a different file with that name, a second cluster is archiving into the same \
            directory.",
        remedy: Remedy::Inspect,
        commands: &[show(Own, r#"psql -c "SHOW archive_command" -c "SELECT last_failed_wal, last_failed_time FROM pg_stat_archiver""#)],
        ..ARCHIVING
    },
    KnownError {
        name: CauseName::ArchiveCommandMissing,
        notices: &["archive_mode enabled, yet", r#""archive_mode" enabled, yet"#],
        explanation: "archive_mode is on but archive_command is empty, so {node} will keep all its WAL until you set a \
            command.",
        remedy: Remedy::ChangeSetting,
        commands: SET_ARCHIVE_COMMAND,
        ..ARCHIVING
    },

    // The workers of a subscription.
    KnownError {
        name: CauseName::ColumnMissing,
        sqlstate: Some("55000"),
        patterns: &[r#"target relation "{table}" is missing replicated column{_}"{column}""#],
        explanation: "{table} has a column {column} on {upstream} but not on {node}: logical replication doesn't carry \
            DDL. Run the same migration on {node}, with its default, and the worker will continue. A bare ADD COLUMN \
            would leave the older rows empty, even after a RENAME. A default such as now() gives them different values \
            from those on {upstream}, so compare the rows afterwards.",
        remedy: Remedy::Inspect,
        commands: SHOW_BOTH_TABLES,
        ..APPLY
    },
    KnownError {
        name: CauseName::TableMissing,
        sqlstate: Some("55000"),
        patterns: &[r#"logical replication target relation "{table}" does not exist"#],
        explanation: "{upstream} publishes {table}, but {node} has no such table: logical replication doesn't carry \
            DDL.",
        commands: &[
            GRANT_SELECT,
            run(Own, "copy the table's definition", "pg_dump -h ${SOURCE}_HOST -p ${SOURCE}_PORT -s -O -t {table} {source_database} | psql -d {database}"),
            run(Own, "add the table to the subscription", r#"psql -d {database} -c "ALTER SUBSCRIPTION {subscription} REFRESH PUBLICATION""#),
        ],
        ..APPLY
    },
    KnownError {
        name: CauseName::CopyNotPermitted,
        patterns: &[r#"could not start initial contents copy for table "{table}": ERROR:  permission denied for table"#],
        explanation: "The subscription has to copy {table} first, but the role that it logs in with isn't allowed to \
            read that table on {upstream}.",
        commands: &[GRANT_SELECT],
        ..APPLY
    },
    KnownError {
        name: CauseName::PublicationMissing,
        patterns: &[r#"publication "{publication}" does not exist"#],
        explanation: "{upstream} decodes each change with the publications that existed when it was made, and {publication} didn't exist \
            then. So creating it afterwards doesn't help. Make sure that it exists in the right database. Then drop the subscription and \
            create it again. It copies all rows again, so save any that only {node} has, and empty its tables there.",
        remedy: Remedy::Inspect,
        commands: &[show(Upstream, r"psql -d {source_database} -c '\dRp'")],
        ..APPLY
    },
    KnownError {
        name: CauseName::PublisherIsStandby,
        patterns: &["logical decoding cannot be used while in recovery"],
        explanation: "{upstream} is a standby now, and its slots didn't move to the new primary. Point the \
            subscription there, with ALTER SUBSCRIPTION … CONNECTION. A new slot there would start from the current \
            position, so the changes in between would never reach {node}. To get them, you need a new subscription. \
            `why` shows how to drop this one once it points there.",
        remedy: Remedy::Inspect,
        commands: SHOW_LOGICAL_SLOTS,
        ..APPLY
    },
    KnownError {
        name: CauseName::ReplicaIdentityMissing,
        sqlstate: Some("55000"),
        patterns: &[r#"target relation "{table}" has neither REPLICA IDENTITY index nor PRIMARY KEY"#],
        explanation: "{table} has no key on {node} to identify the row for an UPDATE or a DELETE. Give it the key that \
            it has on {upstream}. If the published table has no key, \
            nothing on {node} can apply this change. Give it one on {upstream}. Then save the rows that only {node} \
            has, empty its tables, and subscribe again for a new copy. ALTER SUBSCRIPTION … SKIP is quicker, but \
            loses that whole transaction on {node}.",
        remedy: Remedy::Inspect,
        commands: &[show(Upstream, r"psql -d {source_database} -c '\d {table}'")],
        ..APPLY
    },
    KnownError {
        name: CauseName::ReplicaIdentityDiffers,
        sqlstate: Some("55000"),
        patterns: &[r#"did not send replica identity column expected by the logical replication target relation "{table}""#],
        explanation: "{node} finds the rows of {table} by a column that isn't part of the replica identity on \
            {upstream}. With publish_via_partition_root, the publisher uses the partitioned table's identity, not each \
            partition's. The change is already in the WAL in that form, so give the table on {node} an identity that \
            has only the columns that were sent. If the published table has no key, \
            nothing on {node} can apply this change. Give it one on {upstream}. Then save the rows that only {node} \
            has, empty its tables, and subscribe again for a new copy. ALTER SUBSCRIPTION … SKIP is quicker, but \
            loses that whole transaction on {node}.",
        remedy: Remedy::Inspect,
        commands: SHOW_BOTH_TABLES,
        ..APPLY
    },
    KnownError {
        name: CauseName::DuplicateKeyInCopy,
        sqlstate: Some("23505"),
        patterns: &["duplicate key{_}CONTEXT: COPY {table}, line"],
        explanation: "The subscription copies all rows of {table} first, but one of their keys already exists on \
            {node}. There is no transaction to skip. Save the rows that only {node} has. Then begin a transaction \
            there with SET LOCAL session_replication_role = replica, so that no foreign key blocks or cascades the \
            delete, and DELETE the rows of that table. The copy then starts again. If the table is empty, look for a \
            unique index on it that {upstream} doesn't have.",
        remedy: Remedy::Inspect,
        commands: &[show(Own, r#"psql -d {database} -c "SELECT srrelid::regclass, srsubstate FROM pg_subscription_rel WHERE srsubstate <> 'r'""#)],
        ..APPLY
    },
    KnownError {
        name: CauseName::DuplicateKey,
        sqlstate: Some("23505"),
        explanation: "{node} has a row of its own with the same key as a row from {upstream}. Give that row a \
            different key, or save and delete it: the worker then continues, and nothing else is lost. ALTER \
            SUBSCRIPTION … SKIP, with the LSN from the CONTEXT line, instead discards all changes in that transaction \
            on {node}.",
        remedy: Remedy::Inspect,
        commands: &[show(Own, r#"psql -d {database} -x -c "SELECT * FROM pg_stat_subscription_stats""#)],
        ..APPLY
    },
    KnownError {
        name: CauseName::NotNullViolation,
        sqlstate: Some("23502"),
        patterns: &[r#"null value in column "{column}"{_}target relation "{table}""#],
        explanation: "{column} is NOT NULL on {node}, but a row from {upstream} has no value for it. If only {node} \
            has that column, give it a default. If {upstream} allows NULL in it, {node} must allow that too.",
        remedy: Remedy::Inspect,
        commands: SHOW_BOTH_TABLES,
        ..APPLY
    },
    KnownError {
        name: CauseName::CheckViolation,
        sqlstate: Some("23514"),
        patterns: &[r#"violates check constraint "{constraint}"{_}target relation "{table}""#],
        explanation: "A row from {upstream} violates {table}'s constraint {constraint} on {node}. If it was changed on \
            {upstream}, make the same change on {node}. Correcting the row on the publisher doesn't help, because its \
            first version is applied first.",
        remedy: Remedy::Inspect,
        commands: SHOW_BOTH_TABLES,
        ..APPLY
    },
    KnownError {
        name: CauseName::FunctionSearchPath,
        patterns: &["does not exist{_}CONTEXT: {_}PL/pgSQL function {function} line"],
        explanation: "{function} runs on {node} for each incoming row, and can't find an object that it uses. A \
            subscription's workers have an empty search_path. So if that object exists, qualify it with its schema, or \
            use ALTER FUNCTION … SET search_path.",
        remedy: Remedy::Inspect,
        commands: &[show(Own, r#"psql -d {database} -c "SELECT tgrelid::regclass, tgfoid::regproc FROM pg_trigger WHERE tgenabled IN ('A', 'R')""#)],
        ..APPLY
    },
    KnownError {
        name: CauseName::NoFreeWorker,
        notices: &["out of background worker slots", "out of logical replication worker slots"],
        explanation: "Each subscription needs a worker, and so does each table that is being copied. {node} has no \
            free workers. Raising the limits needs a restart. Do its standbys first: a standby with a \
            lower max_worker_processes stops replaying.",
        remedy: Remedy::ChangeSetting,
        commands: &[
            run(OwnStandbys, "raise the limit on the standby first", "echo 'max_worker_processes = {more_workers}' >> $PGDATA/postgresql.auto.conf"),
            server(OwnStandbys, Restart),
            run(Own, "raise the limits", r#"psql -c "ALTER SYSTEM SET max_worker_processes = {more_workers}" -c "ALTER SYSTEM SET max_logical_replication_workers = 40""#),
            server(Own, Restart),
        ],
        ..APPLY
    },
    KnownError {
        name: CauseName::LogicalSlotMissing,
        patterns: &[r#"replication slot "{slot}" does not exist"#],
        explanation: "{upstream} has no slot {slot}: it was never created, was dropped, or was left behind in a failover. \
            A new slot would start from the current position, so the changes in between would never reach {node}. To \
            get them, you need a new subscription. A plain DROP fails without the slot, so note the connection string, \
            and run `ALTER SUBSCRIPTION {subscription} DISABLE`, `ALTER SUBSCRIPTION {subscription} SET (slot_name = NONE)` \
            and `DROP SUBSCRIPTION {subscription}`. Then save the rows that only {node} has, empty its tables, and \
            subscribe again.",
        remedy: Remedy::Inspect,
        commands: SHOW_LOGICAL_SLOTS,
        ..APPLY
    },
    KnownError {
        name: CauseName::PublisherUnreachable,
        patterns: &["could not connect to the publisher"],
        may_pass: true,
        explanation: "The worker can't log in to {upstream}. The end of the error says why. ALTER SUBSCRIPTION … \
            CONNECTION changes its address and its password. In pg_hba.conf it needs a line for its database, like any \
            client, and not for `replication`.",
        remedy: Remedy::Inspect,
        commands: &[show(Upstream, r#"psql -c "SELECT type, database, user_name, address, auth_method FROM pg_hba_file_rules""#)],
        ..APPLY
    },
];

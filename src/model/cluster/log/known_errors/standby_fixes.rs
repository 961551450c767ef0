//! The commands that make a node a standby of its source. They keep the node's own settings, name and slot.
//!
//! A terminal carries on after an error, so no line may rely on an earlier one having succeeded.

use super::Shell::{self, Own, OwnIfRunning, Source, SourceIfSlotIsLost, SourceUnlessSlotWorks};

type Line = (Shell, &'static str);

pub(crate) const START_AS_STANDBY: &str = "test -f $PGDATA/standby.signal && pg_ctl start";
pub(crate) const COMMENT_OUT_TARGET: &str =
    "sed -E -i.bak '/^recovery_target(_time|_name|_lsn|_xid)?[ =]/s/^/#/' $PGDATA/postgresql*.conf";

pub(crate) const STOP_SERVER: &str = "pg_ctl stop";

pub(crate) const DUMP_RUNNING: &str = "pg_dumpall -f $(mktemp ~/dump.XXXXXX)";
/// Dumps a temporary copy, which nobody can connect to, and which neither archives nor subscribes. Without
/// `standby.signal`, it replays all of its WAL. Links are followed, so that the copy never writes to the server's own
/// tablespaces or WAL. The line fails if the dump does.
pub(crate) const DUMP_STOPPED: &str = "(C=$(mktemp -d); trap 'pg_ctl -s -D $C stop; rm -r $C' EXIT; \
    cp -RL $PGDATA/. $C && rm -f $C/standby.signal $C/postmaster.pid && \
    pg_ctl -s -D $C -l $C/log -o \"-h '' -k $C --archive_mode=off --max_logical_replication_workers=0\" start && \
    pg_dumpall -h $C -f $(mktemp ~/dump.XXXXXX))";

const STOP: Line = (OwnIfRunning, STOP_SERVER);
const DROP_LOST_SLOT: Line = (
    SourceIfSlotIsLost,
    r#"psql -c "SELECT pg_drop_replication_slot('{own_slot}')""#,
);
const CREATE_SLOT: Line = (
    SourceUnlessSlotWorks,
    r#"psql -c "SELECT pg_create_physical_replication_slot('{own_slot}', true)""#,
);
/// After a rewind, a standby accepts no connections until it has streamed.
const SET_SLOT: Line = (
    Own,
    r#"echo "primary_slot_name = '{own_slot}'" >> $PGDATA/postgresql.auto.conf && pg_ctl reload"#,
);

/// The old data directory may have the only copy of some rows, so it is kept. It is copied, because on fuse-overlayfs
/// `mv` can bring back the files of a container's image.
const SET_DATA_ASIDE: Line = (
    Own,
    "! pg_ctl status && cp -R $PGDATA $(mktemp -d ~/old.XXXXXX) && rm -r $PGDATA/*",
);

/// `pg_basebackup` and `pg_rewind` copy their source's configuration files.
const SAVE_SETTINGS: Line = (Own, "mkdir -p ~/own_conf && cp $PGDATA/p*.conf ~/own_conf");
const SET_SOURCE_IN_SAVED_SETTINGS: Line = (
    Own,
    r#"printf '%s\n' "primary_conninfo = 'host=${SOURCE}_HOST port=${SOURCE}_PORT user=replab_repl dbname=postgres application_name={application}'" "primary_slot_name = '{own_slot}'" >> ~/own_conf/postgresql.auto.conf"#,
);

const COPY_WITH_SOURCES_SETTINGS: Line = (
    Own,
    r#"pg_basebackup -h ${SOURCE}_HOST -p ${SOURCE}_PORT -d application_name={node} -D $PGDATA -R -c fast -S {own_slot} && echo "cluster_name = '{node}'" >> $PGDATA/postgresql.auto.conf"#,
);
const DROP_UNUSED_SLOTS: Line = (
    Own,
    r#"psql -c "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_type = 'physical' AND NOT active""#,
);

/// The lab's replication role has its password in `~/.pgpass`. Slot synchronization needs a `dbname`.
pub(crate) const REPOINT: &[Line] = &[(
    Own,
    r#"psql -c "ALTER SYSTEM SET primary_conninfo = 'host=${SOURCE}_HOST port=${SOURCE}_PORT user=replab_repl dbname=postgres application_name={application}'" -c "SELECT pg_reload_conf()""#,
)];

pub(crate) const USE_OWN_SLOT: &[Line] = &[DROP_LOST_SLOT, CREATE_SLOT, SET_SLOT];

pub(crate) const REPOINT_WITH_SLOT: &[Line] = &[DROP_LOST_SLOT, CREATE_SLOT, SET_SLOT, REPOINT[0]];

pub(crate) const REBUILD: &[Line] = &[
    DROP_LOST_SLOT,
    CREATE_SLOT,
    STOP,
    SAVE_SETTINGS,
    SET_SOURCE_IN_SAVED_SETTINGS,
    SET_DATA_ASIDE,
    (
        Own,
        "pg_basebackup -h ${SOURCE}_HOST -p ${SOURCE}_PORT -D $PGDATA -R -c fast && cp ~/own_conf/* $PGDATA",
    ),
    (Own, START_AS_STANDBY),
];

/// Like [`REBUILD`], but the settings of another cluster wouldn't suit a standby of this one.
pub(crate) const REPLACE_CLUSTER: &[Line] = &[
    DROP_LOST_SLOT,
    CREATE_SLOT,
    STOP,
    SET_DATA_ASIDE,
    COPY_WITH_SOURCES_SETTINGS,
    (Own, START_AS_STANDBY),
];

pub(crate) const COPY_INTO_EMPTY: &[Line] = &[
    DROP_LOST_SLOT,
    CREATE_SLOT,
    COPY_WITH_SOURCES_SETTINGS,
    (Own, START_AS_STANDBY),
];

/// For a stopped server that can follow its source, but may have that one's settings, as after `pg_rewind`.
pub(crate) const START_COPY_AS_STANDBY: &[Line] = &[
    DROP_LOST_SLOT,
    CREATE_SLOT,
    (
        Own,
        r#"printf '%s\n' "primary_conninfo = 'host=${SOURCE}_HOST port=${SOURCE}_PORT user=replab_repl dbname=postgres application_name={application}'" "primary_slot_name = '{own_slot}'" "cluster_name = '{node}'" >> $PGDATA/postgresql.auto.conf && touch $PGDATA/standby.signal"#,
    ),
    (Own, START_AS_STANDBY),
    DROP_UNUSED_SLOTS,
];

/// For a former primary that is down. A rewind removes its slots, but if there is nothing to rewind, they remain.
pub(crate) const REWIND: &[Line] = &[
    DROP_LOST_SLOT,
    CREATE_SLOT,
    (Source, "psql -c CHECKPOINT"),
    SAVE_SETTINGS,
    SET_SOURCE_IN_SAVED_SETTINGS,
    (
        Own,
        r#"cp -R $PGDATA $(mktemp -d ~/old.XXXXXX) && pg_rewind -D $PGDATA -R --source-server "host=${SOURCE}_HOST port=${SOURCE}_PORT user=replab_repl dbname=postgres" && cp ~/own_conf/* $PGDATA"#,
    ),
    (Own, START_AS_STANDBY),
    DROP_UNUSED_SLOTS,
];

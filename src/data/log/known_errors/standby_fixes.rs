//! The steps that make a node a standby of its source. They keep the node's own settings, name and slot.
//!
//! A terminal carries on after an error. So the old data is kept, and the node can only start as a standby.

use super::steps::ServerAction::{CopyData, MoveData, Reload, StartAsStandby, Stop};
use super::steps::Shell::{Own, OwnIfRunning, Source, SourceIfSlotIsLost, SourceUnlessSlotWorks};
use super::steps::{Line, run, server};

pub const COMMENT_OUT_TARGET: Line = run(
    Own,
    "disable the copied recovery target",
    "sed -E -i.bak '/^recovery_target(_time|_name|_lsn|_xid)?[ =]/s/^/#/' $PGDATA/postgresql*.conf",
);
pub const REMOVE_SIGNAL: Line = run(Own, "it must not start as a standby", "rm $PGDATA/standby.signal");

const STOP: Line = server(OwnIfRunning, Stop);
const START: Line = server(Own, StartAsStandby);

const DROP_LOST_SLOT: Line = run(
    SourceIfSlotIsLost,
    "drop the invalidated slot",
    r#"psql -c "SELECT pg_drop_replication_slot('{own_slot}')""#,
);
const CREATE_SLOT: Line = run(
    SourceUnlessSlotWorks,
    "keep the WAL that {node} will need",
    r#"psql -c "SELECT pg_create_physical_replication_slot('{own_slot}', true)""#,
);
/// After a rewind, a standby accepts no connections until it has streamed, so these two don't use `ALTER SYSTEM`.
const SET_SLOT: Line = run(
    Own,
    "use its slot",
    r#"echo "primary_slot_name = '{own_slot}'" >> $PGDATA/postgresql.auto.conf"#,
);
const SET_SOURCE: Line = run(
    Own,
    "stream from {source}",
    r#"echo "primary_conninfo = 'host=${SOURCE}_HOST port=${SOURCE}_PORT user=replab_repl dbname=postgres application_name={application}'" >> $PGDATA/postgresql.auto.conf"#,
);
const SET_NAME: Line = run(
    Own,
    "give it its own name",
    r#"echo "cluster_name = '{node}'" >> $PGDATA/postgresql.auto.conf"#,
);

/// `pg_basebackup` and `pg_rewind` copy their source's configuration files.
const RESTORE_SETTINGS: Line = run(Own, "bring back its own settings", "cp ~/old-{run}/p*.conf $PGDATA");

const COPY_WITH_SOURCES_SETTINGS: Line = run(
    Own,
    "copy {source}, and follow it",
    "pg_basebackup -h ${SOURCE}_HOST -p ${SOURCE}_PORT -d application_name={node} -D $PGDATA -R -c fast -S {own_slot}",
);
pub const DROP_UNUSED_SLOTS: Line = run(
    Own,
    "drop its former standbys' slots",
    r#"psql -c "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_type = 'physical' AND NOT active""#,
);

/// The lab's replication role has its password in `~/.pgpass`. Slot synchronization needs a `dbname`.
pub(crate) const REPOINT: &[Line] = &[run(
    Own,
    "stream from {source}",
    r#"psql -c "ALTER SYSTEM SET primary_conninfo = 'host=${SOURCE}_HOST port=${SOURCE}_PORT user=replab_repl dbname=postgres application_name={application}'" -c "SELECT pg_reload_conf()""#,
)];

pub(crate) const USE_OWN_SLOT: &[Line] = &[DROP_LOST_SLOT, CREATE_SLOT, SET_SLOT, server(Own, Reload)];

pub const REPOINT_WITH_SLOT: &[Line] = &[DROP_LOST_SLOT, CREATE_SLOT, SET_SLOT, REPOINT[0]];

pub const REBUILD: &[Line] = &[
    DROP_LOST_SLOT,
    CREATE_SLOT,
    STOP,
    server(Own, MoveData),
    run(
        Own,
        "copy {source}",
        "pg_basebackup -h ${SOURCE}_HOST -p ${SOURCE}_PORT -D $PGDATA -c fast",
    ),
    RESTORE_SETTINGS,
    SET_SOURCE,
    SET_SLOT,
    START,
];

/// Like [`REBUILD`], but the settings of another cluster wouldn't suit a standby of this one.
pub(crate) const REPLACE_CLUSTER: &[Line] = &[
    DROP_LOST_SLOT,
    CREATE_SLOT,
    STOP,
    server(Own, MoveData),
    COPY_WITH_SOURCES_SETTINGS,
    SET_NAME,
    START,
];

pub const COPY_INTO_EMPTY: &[Line] = &[DROP_LOST_SLOT, CREATE_SLOT, COPY_WITH_SOURCES_SETTINGS, SET_NAME, START];

/// For a stopped server that can follow its source, but may have that one's settings, as after `pg_rewind`.
pub const START_COPY_AS_STANDBY: &[Line] = &[
    DROP_LOST_SLOT,
    CREATE_SLOT,
    SET_SOURCE,
    SET_SLOT,
    SET_NAME,
    START,
    DROP_UNUSED_SLOTS,
];

/// For a former primary that is down. A rewind removes its slots, but if there is nothing to rewind, they remain.
pub const REWIND: &[Line] = &[
    DROP_LOST_SLOT,
    CREATE_SLOT,
    run(Source, "let pg_rewind see the new timeline", "psql -c CHECKPOINT"),
    server(Own, CopyData),
    run(
        Own,
        "undo what only {node} has",
        r#"pg_rewind -D $PGDATA --source-server "host=${SOURCE}_HOST port=${SOURCE}_PORT user=replab_repl dbname=postgres""#,
    ),
    RESTORE_SETTINGS,
    SET_SOURCE,
    SET_SLOT,
    START,
];

//! Every lesson with commands for a shell, played by typing them. In the core lessons and the shell exercises, a
//! beginner makes mistakes first.

use super::learner::Act::{Command, ForgetsReload, Instead, Key, Retry, Sees, Shell, TypesOutside};
use super::learner::{Act, Detour, play};
use crate::support::env::Backend;
use crate::support::patroni;

const TYPES_OUTSIDE_THE_SHELL: &[Act] = &[TypesOutside("pg_dump")];
const STOPS_THE_PRIMARY: &[Act] = &[
    Shell("p", "pg_ctl stop"),
    Sees("p is down, and the lesson didn't ask you to stop it"),
    Retry,
];

const FIRST_STEPS: &[Detour] = &[
    ("trace", TYPES_OUTSIDE_THE_SHELL),
    ("trace", &[Key("k"), Sees("The lesson asks for"), Key("\x1b")]),
    ("trace", STOPS_THE_PRIMARY),
    (
        "SELECT words",
        &[
            Command("sql p SELECT words FROM greeting"),
            Sees("went to p, but this step is for s1"),
        ],
    ),
];

const BY_HAND: &[Detour] = &[
    (
        "CREATE ROLE",
        &[
            Shell("s1", "psql -c 'CREATE ROLE replicator LOGIN REPLICATION'"),
            Sees("this is s1's shell"),
            Sees("The role is on s1, but s1 will log in to p"),
            Shell("p", "psql -c 'CREATE ROLE replicator LOGIN'"),
            Sees("The role replicator lacks REPLICATION"),
            Shell("p", "psql -c 'DROP ROLE replicator'"),
        ],
    ),
    (
        "pg_hba.conf",
        &[
            Shell(
                "p",
                "echo 'host replication replicator all scram-sha-256' >> pg_hba.conf; pg_ctl reload",
            ),
            Sees("The line went to ~/pg_hba.conf"),
            Shell(
                "p",
                "cp $PGDATA/pg_hba.conf saved; echo 'host replication replicator' >> $PGDATA/pg_hba.conf",
            ),
            Sees("of pg_hba.conf is wrong"),
            Shell("p", "cp saved $PGDATA/pg_hba.conf"),
        ],
    ),
    (
        "names = 'FIRST 1",
        &[
            Shell(
                "p",
                r#"psql -c "ALTER SYSTEM SET synchronous_standby_names = 'sl'"; pg_ctl reload"#,
            ),
            Sees("doesn't name s1"),
        ],
    ),
    (
        "host=localhost",
        &[Shell("s1", "touch standby.signal"), Sees("has no primary_conninfo yet")],
    ),
    (
        "pg_ctl restart",
        &[
            Shell("s1", "pg_ctl reload"),
            Sees("it looks for standby.signal only when it starts"),
        ],
    ),
    (
        "host=$P_HOST",
        &[
            Shell(
                "s1",
                r#"echo 'primary_conninfo = '"'"'host=$P_HOST'"'" >> $PGDATA/postgresql.conf; pg_ctl reload"#,
            ),
            Sees("expands variables only in double quotes"),
        ],
    ),
    (
        "names = ''",
        &[
            ForgetsReload("p", r#"psql -c "ALTER SYSTEM SET synchronous_standby_names = ''""#),
            Sees("postgresql.auto.conf has changed; not reloaded yet"),
        ],
    ),
    ("pg_ctl stop", STOPS_THE_PRIMARY),
    (
        "pgpass",
        &[
            Shell("s1", "pg_basebackup -h $P_HOST -p $P_PORT -D copy -c fast"),
            Sees("The copy is in ~/copy"),
            Shell("s1", "rm -r copy"),
            // A problem that begins in the first two seconds of a step isn't attributed to the learner.
            Shell("s1", "sleep 2; pg_basebackup -h $P_HOST -p $P_PORT -D $PGDATA -c fast"),
            Shell("s1", "pg_ctl start -l ~/server.log"),
            Sees("Without -R, s1 has started as a second primary"),
            Sees("After Ctrl-] or F12, Y shows a fix"),
            Shell("s1", "pg_ctl stop; rm -r $PGDATA"),
            Shell("s1", "echo '*:*:*:replicator:secret' >> ~/.pgpass"),
            Shell(
                "s1",
                "pg_basebackup -h $P_HOST -p $P_PORT -U replicator -D $PGDATA -c fast -R",
            ),
            Shell("s1", "pg_ctl start -l ~/server.log"),
            Sees("Without -d application_name=s1"),
            Shell("s1", "pg_ctl stop; rm -r $PGDATA"),
        ],
    ),
];

const READ_REPLICAS: &[Detour] = &[
    ("from standbys", TYPES_OUTSIDE_THE_SHELL),
    (
        "from standbys",
        &[
            Shell("s1", "pg_ctl promote"),
            Sees("s1 is a primary now"),
            Sees("Two primaries are accepting writes"),
            Retry,
        ],
    ),
    (
        "from token",
        &[
            Shell("s2", "pg_ctl stop"),
            Sees("s2 is down, and the lesson didn't ask you"),
            Retry,
        ],
    ),
];

const ASYNC_FAILOVER: &[Detour] = &[
    ("promote s1", TYPES_OUTSIDE_THE_SHELL),
    (
        "promote s1",
        &[Shell("s2", "psql -c 'SELECT 1'"), Sees("this is s2's shell")],
    ),
    (
        "promote s1",
        &[
            Shell("s2", "pg_ctl promote"),
            Sees("s2 is a primary now"),
            Sees("acknowledged write"),
            Retry,
        ],
    ),
];

const SYNC_BLOCKS: &[Detour] = &[
    (
        "sync first 1",
        &[
            Command("sync first 1 (s2)"),
            Sees("this step asks for sync first 1 (s1)"),
            Shell("s1", "psql -c 'SELECT 1'"),
            Sees("this is s1's shell"),
            ForgetsReload(
                "p",
                r#"psql -c "ALTER SYSTEM SET synchronous_standby_names = 'FIRST 1 (s1)'""#,
            ),
            Sees("postgresql.auto.conf has changed; not reloaded yet"),
        ],
    ),
    ("stop s1", STOPS_THE_PRIMARY),
];

const SWITCHOVER: &[Detour] = &[
    ("switchover", TYPES_OUTSIDE_THE_SHELL),
    (
        "switchover",
        &[
            Shell("s2", "pg_ctl promote"),
            Sees("s2 is a primary now"),
            Sees("Two primaries are accepting writes"),
            Retry,
        ],
    ),
    (
        "kill s1",
        &[
            Shell("s2", "pg_ctl stop -m immediate"),
            Sees("s2 is down, and the lesson didn't ask you"),
            Retry,
        ],
    ),
];

const DIVERGED: &[Detour] = &[
    (
        "follow s2",
        &[
            Shell("s1", "psql -c 'SELECT 1'"),
            Sees("this is s1's shell"),
            ForgetsReload(
                "s2",
                r#"psql -c "ALTER SYSTEM SET primary_conninfo = 'host=$S1_HOST port=$S1_PORT'""#,
            ),
            Sees("postgresql.auto.conf has changed; not reloaded yet"),
        ],
    ),
    ("rejoin s2", &[Shell("s2", "pg_ctl start"), Sees("been rewound yet")]),
];

const FULL_DISK: &[Detour] = &[
    ("stop s1", TYPES_OUTSIDE_THE_SHELL),
    ("stop s1", STOPS_THE_PRIMARY),
    (
        "CHECKPOINT",
        &[Command("sql s2 CHECKPOINT"), Sees("went to s2, but this step is for p")],
    ),
    (
        "CHECKPOINT",
        &[
            Shell(
                "p",
                r#"psql -c "SELECT pg_copy_physical_replication_slot('s1', 'saved'), pg_drop_replication_slot('s1')""#,
            ),
            Sees("s1's slot has been dropped"),
            Shell(
                "p",
                r#"psql -c "SELECT pg_copy_physical_replication_slot('saved', 's1'), pg_drop_replication_slot('saved')""#,
            ),
        ],
    ),
];

const NOT_A_BACKUP: &[Detour] = &[
    (
        "backup",
        &[
            Shell("p", "pg_basebackup -D b1 -c fast"),
            Sees("The backup is in ~/b1"),
            Shell("p", "rm -r b1"),
        ],
    ),
    (
        "recovery_min_apply_delay",
        &[
            Shell(
                "p",
                r#"psql -c "ALTER SYSTEM SET recovery_min_apply_delay = '1h'"; pg_ctl reload"#,
            ),
            Sees("You have set the delay on p, but this step is for s2"),
            Shell(
                "p",
                "psql -c 'ALTER SYSTEM RESET recovery_min_apply_delay'; pg_ctl reload",
            ),
            ForgetsReload("s2", r#"psql -c "ALTER SYSTEM SET recovery_min_apply_delay = '1h'""#),
            Sees("on s2, postgresql.auto.conf has changed; not reloaded yet"),
        ],
    ),
    (
        "replay pause",
        &[
            Shell("s1", "psql -c 'SELECT pg_wal_replay_pause()'"),
            Sees("You have paused replay on s1"),
            Shell("s1", "psql -c 'SELECT pg_wal_replay_resume()'"),
        ],
    ),
];

const PUBLICATION: &[Detour] = &[
    (
        "CREATE PUBLICATION",
        &[
            Shell("a", "psql -c 'CREATE PUBLICATION france FOR TABLE orders'"),
            Sees("france has no row filter"),
            Shell("a", "psql -c 'DROP PUBLICATION france'"),
        ],
    ),
    (
        "CREATE SUBSCRIPTION",
        &[Shell("a", "psql -c 'SELECT 1'"), Sees("this is a's shell")],
    ),
    (
        "sql a ALTER TABLE orders ADD",
        &[
            Shell("b", "psql -c 'ALTER TABLE orders ADD price int'"),
            Sees("b has the column, but this step is for server a"),
            Shell("b", "psql -c 'ALTER TABLE orders DROP price'"),
        ],
    ),
];

const BUILD_A_STANDBY: &[Detour] = &[
    (
        "Let a standby log in",
        &[
            Key("f"),
            Sees("use the shell and SQL"),
            Shell("p", r#"psql -c "CREATE ROLE replicator REPLICATION""#),
            Sees("The role replicator needs LOGIN"),
            Shell("p", r#"psql -c "ALTER ROLE replicator LOGIN NOREPLICATION""#),
            Sees("The role replicator needs REPLICATION"),
            Shell("p", "psql -c 'DROP ROLE replicator'"),
            ForgetsReload(
                "p",
                "echo 'host all replicator all scram-sha-256' >> $PGDATA/pg_hba.conf",
            ),
            Sees("pg_hba.conf has changed; not reloaded yet"),
            Shell("p", "pg_ctl reload"),
            Sees("which doesn't include replication"),
            Shell(
                "p",
                "echo 'host replication replicator all md5' > $PGDATA/pg_hba.conf; pg_ctl reload",
            ),
            Sees("You overwrote pg_hba.conf"),
            Shell("p", "cat ~/hba.orig >> $PGDATA/pg_hba.conf; pg_ctl reload"),
        ],
    ),
    (
        "Copy p",
        &[
            Shell("s1", "pg_basebackup -h $P_HOST -p $P_PORT -D $PGDATA -c fast"),
            Sees("The copy has no standby.signal"),
            Shell("s1", "rm -r $PGDATA"),
        ],
    ),
    (
        "Make it synchronous",
        &[
            Shell(
                "s1",
                r#"psql -c "ALTER SYSTEM SET synchronous_standby_names = 's1'"; pg_ctl reload"#,
            ),
            Sees("You have set synchronous_standby_names on s1, but only the primary p uses it"),
            ForgetsReload(
                "p",
                r#"psql -c "ALTER SYSTEM SET synchronous_standby_names = 'standby1'""#,
            ),
            Sees("postgresql.auto.conf has changed; not reloaded yet"),
            Shell("p", "pg_ctl reload"),
            Sees("The setting matches no standby, so all commits are waiting"),
        ],
    ),
];

const FAIL_OVER: &[Detour] = &[
    (
        "Promote a standby",
        &[
            Shell("s1", "pg_ctl promote"),
            Sees("s2 had more WAL than s1;"),
            Sees("acknowledged writes are lost"),
            Retry,
        ],
    ),
    (
        "Repoint s1",
        &[
            Shell(
                "s1",
                r#"echo "primary_conninfo = 'host=$S2_HOST'" >> $PGDATA/postgresql.conf; pg_ctl reload"#,
            ),
            Sees("postgresql.auto.conf overrides it"),
            Shell(
                "s1",
                r#"psql -c "ALTER SYSTEM SET primary_conninfo = 'host=$S2_HOST port=$S2_PORT user=typo'"; pg_ctl reload"#,
            ),
            Sees("the role"),
            ForgetsReload(
                "s1",
                r#"psql -c "ALTER SYSTEM SET primary_conninfo = 'host=$S2_HOST port=$S2_PORT user=replab_repl'""#,
            ),
            Sees("postgresql.auto.conf has changed; not reloaded yet"),
            Shell("s1", "pg_ctl reload"),
            Sees("is asking for a slot that s2 doesn't have"),
            Shell("s1", "psql -c 'ALTER SYSTEM RESET primary_conninfo'; pg_ctl reload"),
            Sees("doesn't point to s2 yet"),
        ],
    ),
    (
        "Bring p back",
        &[Shell("p", "pg_ctl start"), Sees("There are two primaries now"), Retry],
    ),
];

const SUBSCRIBE: &[Detour] = &[
    (
        "Publish the table",
        &[
            Shell("b", "psql -c 'CREATE USER replicator REPLICATION'"),
            Sees("The role is on b, but b needs it to log in to server a"),
            Shell("a", "psql -c 'CREATE USER replicator REPLICATION'"),
            Sees("The role replicator can't read products yet"),
            Shell("a", "psql -c 'DROP ROLE replicator'"),
        ],
    ),
    (
        "Subscribe to it",
        &[
            Shell(
                "b",
                r#"psql -c "CREATE SUBSCRIPTION s CONNECTION 'host=$A_HOST port=$A_PORT dbname=lab user=replab' PUBLICATION shop""#,
            ),
            Sees("b has no products table yet"),
        ],
    ),
    (
        "Watch a change",
        &[
            Shell("b", r#"psql -c "UPDATE products SET name = 'coffee' WHERE id = 1""#),
            Sees("You have changed the row on b, but nothing goes back to server a"),
        ],
    ),
];

const DROPPED_TABLE: &[Detour] = &[
    (
        "Restore to before",
        &[
            Shell("r", "mkdir -p $PGDATA; cp -a $BACKUPS/b1 $PGDATA"),
            Sees("The backup is in $PGDATA/b1"),
            Shell("r", "rm -r $PGDATA; cp -a $BACKUPS/b1 $PGDATA; touch recovery.signal"),
            Sees("recovery.signal is in ~"),
            Shell(
                "r",
                r#"mv recovery.signal $PGDATA; echo "restore_command = 'cp $ARCHIVE/%f %p'" >> $PGDATA/postgresql.auto.conf"#,
            ),
            Sees("it would write to the archive"),
            Shell("r", "echo 'archive_mode = off' >> $PGDATA/postgresql.auto.conf"),
            Sees("r has no recovery target yet"),
            Shell("r", "pg_ctl start"),
            Sees("r has replayed the DROP"),
            Shell(
                "r",
                "pg_ctl stop; echo 'recovery_target_tim = 1' >> $PGDATA/postgresql.auto.conf; pg_ctl start",
            ),
            Sees("r's log says: configuration file"),
            Sees("empty $PGDATA and copy again"),
            Shell("r", "rm -r $PGDATA"),
        ],
    ),
    (
        "Copy the old orders",
        &[
            Shell("p", "pg_ctl stop"),
            Sees("p is down, and the shop with it"),
            Retry,
        ],
    ),
];

const LEADER_KEY: &[Detour] = &[
    ("kill p", TYPES_OUTSIDE_THE_SHELL),
    ("kill p", &[Key("O"), Sees("Patroni decides when to fail over")]),
    ("start p", &[Key("K"), Sees("may still renew its lease")]),
];

const NO_FAILOVER: &[Detour] = &[
    ("The shop is down", TYPES_OUTSIDE_THE_SHELL),
    (
        "The shop is down",
        &[
            Shell("s1", "patronictl resume"),
            Sees("no longer paused, and still has no leader"),
            Shell("s1", "sed -i 's/nofailover: true/nofailover: false/' patroni.yml"),
            Sees("hasn't read the changed file"),
            Shell("s1", "patronictl edit-config -q --force -s pause=true"),
        ],
    ),
];

const HAPROXY: &[Detour] = &[(
    "shutdown-sessions",
    &[
        Shell(
            "s2",
            "cp haproxy.cfg saved; sed -i 's/rise 1/& on-marked-down shutdown-sessions/' haproxy.cfg",
        ),
        Shell(
            "s2",
            "haproxy -D -f haproxy.cfg -p haproxy.pid 2>&1 | grep -o 'cannot b... socket'",
        ),
        Sees("cannot bind socket"),
        Sees("the old HAProxy still runs"),
        Shell("s2", "cp saved haproxy.cfg"),
    ],
)];

const RESTART_ALL: &[Detour] = &[
    (
        "Change the setting",
        &[
            Shell("p", "psql -c 'ALTER SYSTEM SET max_connections = 200'"),
            Sees("ALTER SYSTEM has no effect"),
            Shell("p", "patronictl edit-config -q --force -s max_connections=200"),
            Sees("-p, not -s"),
            Shell("p", "psql -c 'ALTER SYSTEM RESET max_connections'"),
            Shell("p", "patronictl edit-config -q --force -p max_connections=300"),
            Sees("a new value, but not 200"),
        ],
    ),
    (
        "Restart all three",
        &[
            Shell("p", "patronictl restart lab s1 --force"),
            Sees("s2 still needs a restart"),
        ],
    ),
];

const ORDER_OF_CHECKS: &[Detour] = &[
    (
        "Repair s1",
        &[
            Key("L"),
            Sees("this task gives you only the shells"),
            ForgetsReload(
                "s1",
                "echo \"primary_conninfo = 'host=$P_HOST port=1'\" >> $PGDATA/postgresql.auto.conf",
            ),
            Sees("postgresql.auto.conf has changed; not reloaded yet"),
            Shell("s1", "sed -i '$d' $PGDATA/postgresql.auto.conf; pg_ctl reload"),
            Sees("s1 isn't streaming yet"),
        ],
    ),
    (
        "Let s2 catch up",
        &[
            Shell("s1", "psql -c 'SELECT pg_wal_replay_resume()'"),
            Sees("Replay on s2 is still paused"),
        ],
    ),
];

#[lab_test(extended)]
fn a_turn_accepts_another_way_to_its_effect() {
    const RULE: &str = r#"psql -c "ALTER SYSTEM SET synchronous_standby_names = 's1'"; pg_ctl reload"#;
    const OTHER_WAYS: &[(&str, Detour)] = &[
        (
            "01",
            ("SELECT words", &[Instead("s1", "psql -c 'select * from greeting'")]),
        ),
        ("08", ("sync first 1", &[Instead("p", RULE)])),
        ("25", ("CHECKPOINT", &[Instead("p", "psql -c checkpoint")])),
    ];
    for (lesson, detour) in OTHER_WAYS {
        play(Backend::Process, lesson, &[*detour]);
    }
}

macro_rules! lessons {
    ($($name:ident: $lesson:literal, $detours:expr, $backends:tt;)*) => {
        const PLAYED: &[(&str, &[Detour])] = &[$(($lesson, $detours)),*];
        $(lessons!(@tests $name, $lesson, $detours, $backends);)*
    };
    (@tests $name:ident, $lesson:literal, $detours:expr, [$($test:ident: $tier:ident),*]) => {
        mod $name {
            use super::*;

            $(
                #[lab_test(tier = crate::runner::Tier::$tier, lesson = $lesson, on = lessons!(@backend $test))]
                fn $test() {
                    let backend = match lessons!(@backend $test) {
                        Backend::Patroni(setup) => Backend::Patroni(setup.for_lesson($lesson)),
                        other => other,
                    };
                    play(backend, $lesson, $detours);
                }
            )*
        }
    };
    (@backend as_processes) => { Backend::Process };
    (@backend in_docker_18) => { Backend::Docker(18) };
    (@backend under_patroni) => { Backend::Patroni(patroni::INSTALLED) };
}

/// Whether the lesson of this name is in the table below.
pub fn is_typed(lesson: &str) -> bool {
    PLAYED.iter().any(|(number, _)| lesson.starts_with(number))
}

// Some need a newer PostgreSQL than Debian 12 has.
lessons! {
    lesson_01: "01", FIRST_STEPS, [as_processes: Extended, in_docker_18: Nightly];
    lesson_02: "02", BY_HAND, [as_processes: Short, in_docker_18: Extended];
    lesson_03: "03", READ_REPLICAS, [as_processes: Extended, in_docker_18: Nightly];
    lesson_04: "04", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_06: "06", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_07: "07", ASYNC_FAILOVER, [as_processes: Extended, in_docker_18: Nightly];
    lesson_08: "08", SYNC_BLOCKS, [as_processes: Extended, in_docker_18: Nightly];
    lesson_09: "09", &[], [as_processes: Short, in_docker_18: Nightly];
    lesson_10: "10", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_11: "11", &[], [as_processes: Short, in_docker_18: Nightly];
    lesson_12: "12", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_13: "13", &[], [in_docker_18: Extended];
    lesson_14: "14", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_15: "15", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_16: "16", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_18: "18", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_19: "19", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_20: "20", SWITCHOVER, [as_processes: Extended, in_docker_18: Nightly];
    lesson_21: "21", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_22: "22", DIVERGED, [as_processes: Extended, in_docker_18: Nightly];
    lesson_23: "23", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_24: "24", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_25: "25", FULL_DISK, [as_processes: Extended, in_docker_18: Nightly];
    lesson_26: "26", &[], [as_processes: Short, in_docker_18: Nightly];
    lesson_31: "31", &[], [in_docker_18: Extended];
    lesson_33: "33", &[], [in_docker_18: Extended];
    lesson_35: "35", NOT_A_BACKUP, [as_processes: Extended, in_docker_18: Nightly];
    lesson_36: "36", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_37: "37", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_38: "38", PUBLICATION, [as_processes: Extended, in_docker_18: Nightly];
    lesson_39: "39", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_40: "40", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_58: "58", BUILD_A_STANDBY, [as_processes: Extended, in_docker_18: Nightly];
    lesson_59: "59", FAIL_OVER, [as_processes: Extended, in_docker_18: Nightly];
    lesson_60: "60", SUBSCRIBE, [as_processes: Extended, in_docker_18: Nightly];
    lesson_61: "61", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_62: "62", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_63: "63", DROPPED_TABLE, [as_processes: Extended, in_docker_18: Nightly];
    lesson_64: "64", LEADER_KEY, [under_patroni: Extended];
    lesson_65: "65", &[], [under_patroni: Extended];
    lesson_67: "67", &[], [under_patroni: Extended];
    lesson_68: "68", NO_FAILOVER, [under_patroni: Extended];
    lesson_69: "69", RESTART_ALL, [under_patroni: Extended];
    lesson_70: "70", HAPROXY, [under_patroni: Extended];
    lesson_71: "71", ORDER_OF_CHECKS, [as_processes: Extended, in_docker_18: Nightly];
}

#[lab_test]
fn every_core_lesson_and_shell_exercise_has_three_mistakes() {
    for (name, _) in replab_scenario::SHIPPED {
        let is_core = replab_scenario::course::BUILT_IN.lesson_of(name).unwrap().is_core;
        // A drill doesn't guide its learner.
        let script = replab_scenario::load(name).unwrap().script;
        let is_shell_exercise = script.drill.is_none() && script.steps.iter().any(|step| step.shell_only);

        let detours = PLAYED
            .iter()
            .filter(|(number, _)| name.starts_with(number))
            .flat_map(|(_, detours)| *detours);
        let named = detours
            .flat_map(|(_, acts)| *acts)
            .filter(|act| matches!(act, Sees(_) | TypesOutside(_)))
            .count();
        assert!(named >= 3 || !(is_core || is_shell_exercise), "{name} has {named}");
    }
}

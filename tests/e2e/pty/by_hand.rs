//! Every lesson with commands for a shell, played by typing them. In the core lessons and the shell exercises, a
//! beginner makes mistakes first.

use super::expected::Expected::{
    AnyOf, FeedbackFrom, FeedbackWhen, Filled, GeneralFeedback, NotReloaded, Promoted, Stopped, Text,
};
use super::learner::Act::{Command, ForgetsReload, Instead, Key, Retry, Sees, Shell, TypesOutside};
use super::learner::{Act, Detour, detour_point, play};
use crate::support::env::Backend;
use crate::support::patroni;
use crate::support::phrases;

const TYPES_OUTSIDE_THE_SHELL: &[Act] = &[TypesOutside("pg_dump")];
const PRESSES_THE_WRONG_KEY: &[Act] = &[Key("k"), Sees(Text(phrases::LESSON_ASKS_FOR)), Key("\x1b")];
const STOPS_THE_PRIMARY: &[Act] = &[Shell("p", "pg_ctl stop"), Sees(Stopped("p")), Retry];

const FIRST_STEPS: &[Detour] = &[
    ("trace", TYPES_OUTSIDE_THE_SHELL),
    ("trace", PRESSES_THE_WRONG_KEY),
    ("trace", STOPS_THE_PRIMARY),
    (
        "SELECT words",
        &[
            Command("sql p SELECT words FROM greeting"),
            Sees(Filled(phrases::WRONG_NODE, &["p", "s1"])),
        ],
    ),
];

const BY_HAND: &[Detour] = &[
    (
        "CREATE ROLE",
        &[
            Shell("s1", "psql -c 'CREATE ROLE replicator LOGIN REPLICATION'"),
            Sees(Filled(phrases::WRONG_SHELL, &["s1"])),
            Sees(FeedbackFrom("s1", "rolname = 'replicator'")),
            Shell("p", "psql -c 'CREATE ROLE replicator LOGIN'"),
            Sees(FeedbackFrom("p", "NOT rolreplication")),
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
            Sees(FeedbackFrom("p", "test -e ~/pg_hba.conf")),
            Shell(
                "p",
                "cp $PGDATA/pg_hba.conf saved; echo 'host replication replicator' >> $PGDATA/pg_hba.conf",
            ),
            Sees(Text(phrases::INVALID_HBA_LINE)),
            Shell("p", "cp saved $PGDATA/pg_hba.conf"),
        ],
    ),
    (
        "host=localhost",
        &[
            Shell("s1", "touch standby.signal"),
            Sees(FeedbackFrom("s1", "else echo")),
        ],
    ),
    (
        "pg_ctl restart",
        &[Shell("s1", "pg_ctl reload"), Sees(FeedbackWhen("role(s1) = primary"))],
    ),
    (
        "host=$P_HOST",
        &[
            Shell(
                "s1",
                r#"echo 'primary_conninfo = '"'"'host=$P_HOST'"'" >> $PGDATA/postgresql.conf; pg_ctl reload"#,
            ),
            Sees(FeedbackFrom("s1", "*'$'*)")),
        ],
    ),
    ("pg_ctl stop", STOPS_THE_PRIMARY),
    (
        "pgpass",
        &[
            Shell("s1", "pg_basebackup -h $P_HOST -p $P_PORT -D copy -c fast"),
            Sees(FeedbackFrom("s1", "$dir/backup_manifest")),
            Sees(Text("~/copy")),
            Shell("s1", "rm -r copy"),
            // A problem that begins in the first two seconds of a step isn't attributed to the learner.
            Shell("s1", "sleep 2; pg_basebackup -h $P_HOST -p $P_PORT -D $PGDATA -c fast"),
            Shell("s1", "pg_ctl start -l ~/server.log"),
            Sees(FeedbackWhen("role(s1) = primary")),
            Sees(Text(phrases::FIX_OFFER_IN_SHELL)),
            Shell("s1", "pg_ctl stop; rm -r $PGDATA"),
            Shell("s1", "echo '*:*:*:replicator:secret' >> ~/.pgpass"),
            Shell(
                "s1",
                "pg_basebackup -h $P_HOST -p $P_PORT -U replicator -D $PGDATA -c fast -R",
            ),
            Shell("s1", "pg_ctl start -l ~/server.log"),
            Sees(FeedbackFrom("p", "lower(application_name) <> 's1'")),
            Instead("s1", "psql -c 'ALTER SYSTEM SET cluster_name = s1'; pg_ctl restart"),
        ],
    ),
    (
        "task 1",
        &[
            Key("f"),
            Sees(Text(phrases::NO_LAB_COMMANDS)),
            ForgetsReload("p", r#"psql -c "ALTER SYSTEM SET synchronous_standby_names = 's1'""#),
            Sees(NotReloaded("p", "postgresql.auto.conf")),
            Shell("p", "pg_ctl reload"),
        ],
    ),
];

const READ_REPLICAS: &[Detour] = &[
    ("from standbys", TYPES_OUTSIDE_THE_SHELL),
    (
        "from standbys",
        &[
            Shell("s1", "pg_ctl promote"),
            Sees(Promoted("s1")),
            Sees(Text(phrases::TWO_PRIMARIES)),
            Retry,
        ],
    ),
    (
        "remote_apply",
        &[
            Shell("p", "psql -c 'SET synchronous_commit = remote_apply'"),
            Shell("p", "psql -c 'INSERT INTO payments VALUES (30)'"),
            Sees(FeedbackFrom("p", "FROM payments")),
            Shell("s2", "pg_ctl stop"),
            Sees(Stopped("s2")),
            Retry,
        ],
    ),
];

const ASYNC_FAILOVER: &[Detour] = &[
    ("promote s1", TYPES_OUTSIDE_THE_SHELL),
    (
        "promote s1",
        &[
            Shell("s2", "psql -c 'SELECT 1'"),
            Sees(Filled(phrases::WRONG_SHELL, &["s2"])),
        ],
    ),
    (
        "promote s1",
        &[
            Shell("s2", "pg_ctl promote"),
            Sees(Promoted("s2")),
            Sees(Text(phrases::ACKNOWLEDGED_WRITE)),
            Retry,
        ],
    ),
];

const SYNC_BLOCKS: &[Detour] = &[
    (
        "sync first 1",
        &[
            Command("sync first 1 (s2)"),
            Sees(Filled(phrases::WRONG_COMMAND, &["sync first 1 (s1)"])),
            Shell("s1", "psql -c 'SELECT 1'"),
            Sees(Filled(phrases::WRONG_SHELL, &["s1"])),
            ForgetsReload(
                "p",
                r#"psql -c "ALTER SYSTEM SET synchronous_standby_names = 'FIRST 1 (s1)'""#,
            ),
            Sees(NotReloaded("p", "postgresql.auto.conf")),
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
            Sees(Promoted("s2")),
            Sees(Text(phrases::TWO_PRIMARIES)),
            Retry,
        ],
    ),
    (
        "task 1",
        &[
            Shell(
                "s1",
                r#"psql -c "ALTER SYSTEM SET synchronous_standby_names = 'FIRST 1 (s2, p)'"; pg_ctl reload"#,
            ),
            Sees(FeedbackWhen("sync_state(s2) != async")),
            Shell(
                "s1",
                r#"psql -c "ALTER SYSTEM SET synchronous_standby_names = 'ANY 2 (s2, p)'"; pg_ctl reload"#,
            ),
            Sees(FeedbackWhen("sync_state(s2) = quorum")),
        ],
    ),
    (
        "task 2",
        &[
            Shell("s2", "pg_ctl promote"),
            Sees(Filled(phrases::LOST_BY_PROMOTION, &["p", "s2"])),
            Retry,
        ],
    ),
];

const SPLIT_BRAIN: &[Detour] = &[
    ("promote s1", TYPES_OUTSIDE_THE_SHELL),
    (
        "task 1",
        &[
            Shell(
                "p",
                "psql -c 'ALTER SYSTEM SET default_transaction_read_only = on'; pg_ctl reload",
            ),
            Sees(FeedbackFrom("p", "default_transaction_read_only")),
            Shell("p", "psql -c 'ALTER SYSTEM RESET ALL'; pg_ctl stop -m immediate"),
            Sees(FeedbackWhen("state(p) = down")),
            Shell("s1", r#"psql -c "UPDATE orders SET item = 'rice' WHERE id = 2""#),
            Sees(FeedbackFrom("s1", "HAVING")),
            Shell("s1", "pg_ctl stop"),
            Sees(FeedbackWhen("state(s1) = down")),
            Retry,
        ],
    ),
];

const DIVERGED: &[Detour] = &[
    (
        "follow s2",
        &[
            Shell("s1", "psql -c 'SELECT 1'"),
            Sees(Filled(phrases::WRONG_SHELL, &["s1"])),
            ForgetsReload(
                "s2",
                r#"psql -c "ALTER SYSTEM SET primary_conninfo = 'host=$S1_HOST port=$S1_PORT'""#,
            ),
            Sees(NotReloaded("s2", "postgresql.auto.conf")),
        ],
    ),
    (
        "rejoin s2",
        &[
            Shell("s2", "pg_ctl start"),
            Sees(FeedbackWhen("log(s2) !~ does not exist")),
        ],
    ),
    (
        "task 1",
        &[Shell("p", "pg_ctl start"), Sees(FeedbackWhen("primaries > 1")), Retry],
    ),
];

const FULL_DISK: &[Detour] = &[
    ("stop s1", TYPES_OUTSIDE_THE_SHELL),
    ("stop s1", STOPS_THE_PRIMARY),
    (
        "CHECKPOINT",
        &[
            Command("sql s2 CHECKPOINT"),
            Sees(Filled(phrases::WRONG_NODE, &["s2", "p"])),
        ],
    ),
    (
        "CHECKPOINT",
        &[
            Shell(
                "p",
                r#"psql -c "SELECT pg_copy_physical_replication_slot('s1', 'saved'), pg_drop_replication_slot('s1')""#,
            ),
            Sees(FeedbackFrom("p", "NOT EXISTS")),
            Shell(
                "p",
                r#"psql -c "SELECT pg_copy_physical_replication_slot('saved', 's1'), pg_drop_replication_slot('saved')""#,
            ),
        ],
    ),
    (
        "task 1",
        &[
            Shell("s1", "pg_ctl stop; rm -r $PGDATA"),
            Shell(
                "s1",
                "pg_basebackup -h $P_HOST -p $P_PORT -U replab_repl -d application_name=s1 -D $PGDATA -c fast -R",
            ),
            Shell("s1", "pg_ctl start -l ~/server.log"),
            Sees(FeedbackFrom("p", "wal_status = 'lost'")),
        ],
    ),
];

const NOT_A_BACKUP: &[Detour] = &[
    (
        "backup",
        &[
            Shell("p", "pg_basebackup -D b1 -c fast"),
            Sees(FeedbackFrom("p", "$dir/backup_manifest")),
            Sees(Text("~/b1")),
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
            Sees(FeedbackFrom("p", "current_setting('recovery_min_apply_delay')")),
            Shell(
                "p",
                "psql -c 'ALTER SYSTEM RESET recovery_min_apply_delay'; pg_ctl reload",
            ),
            ForgetsReload("s2", r#"psql -c "ALTER SYSTEM SET recovery_min_apply_delay = '1h'""#),
            Sees(NotReloaded("s2", "postgresql.auto.conf")),
        ],
    ),
    (
        "task 1",
        &[
            Shell("s1", "psql -c 'SELECT pg_wal_replay_pause()'"),
            Sees(FeedbackWhen("replay_paused(s1) = yes")),
            Shell("s1", "psql -c 'SELECT pg_wal_replay_resume()'"),
        ],
    ),
    (
        "task 2",
        &[
            Shell("r", "pg_ctl start"),
            Sees(FeedbackWhen("role(r) = primary")),
            Retry,
        ],
    ),
    (
        "task 3",
        &[
            Shell("p", r#"psql -c "INSERT INTO shop_orders VALUES (3, 'sugar')""#),
            Sees(FeedbackFrom("p", "NOT IN")),
            Shell("p", "psql -c 'DELETE FROM shop_orders WHERE id = 3'"),
        ],
    ),
];

const PUBLICATION: &[Detour] = &[
    (
        "CREATE PUBLICATION",
        &[
            Shell("a", "psql -c 'CREATE PUBLICATION france FOR TABLE orders'"),
            Sees(FeedbackFrom("a", "rowfilter IS NULL")),
            Shell("a", "psql -c 'DROP PUBLICATION france'"),
        ],
    ),
    (
        "CREATE SUBSCRIPTION",
        &[
            Shell("a", "psql -c 'SELECT 1'"),
            Sees(Filled(phrases::WRONG_SHELL, &["a"])),
        ],
    ),
    (
        "sql a ALTER TABLE orders ADD",
        &[
            Shell("b", "psql -c 'ALTER TABLE orders ADD price int'"),
            Sees(FeedbackFrom("b", "count(price)")),
            Shell("b", "psql -c 'ALTER TABLE orders DROP price'"),
        ],
    ),
];

const BUILD_A_STANDBY: &[Detour] = &[
    (
        "task 1",
        &[
            Key("f"),
            Sees(Text(phrases::NO_LAB_COMMANDS)),
            Shell("p", r#"psql -c "CREATE ROLE replicator REPLICATION""#),
            Sees(FeedbackFrom("p", "NOT rolcanlogin")),
            Shell("p", r#"psql -c "ALTER ROLE replicator LOGIN NOREPLICATION""#),
            Sees(FeedbackFrom("p", "NOT rolreplication")),
            Shell("p", "psql -c 'DROP ROLE replicator'"),
            ForgetsReload(
                "p",
                "echo 'host all replicator all scram-sha-256' >> $PGDATA/pg_hba.conf",
            ),
            Sees(NotReloaded("p", "pg_hba.conf")),
            Shell("p", "pg_ctl reload"),
            Sees(FeedbackFrom("p", "NOT 'replication' = ANY")),
            Shell(
                "p",
                "echo 'host replication replicator all md5' > $PGDATA/pg_hba.conf; pg_ctl reload",
            ),
            Sees(FeedbackFrom("p", "! grep -q '^local'")),
            Shell("p", "cat ~/hba.orig >> $PGDATA/pg_hba.conf; pg_ctl reload"),
        ],
    ),
    (
        "task 2",
        &[
            Shell("s1", "pg_basebackup -h $P_HOST -p $P_PORT -D $PGDATA -c fast"),
            Sees(FeedbackFrom("s1", "! test -e $PGDATA/standby.signal")),
            Shell("s1", "rm -r $PGDATA"),
        ],
    ),
    (
        "task 3",
        &[
            Shell(
                "s1",
                r#"psql -c "ALTER SYSTEM SET synchronous_standby_names = 's1'"; pg_ctl reload"#,
            ),
            Sees(FeedbackFrom("s1", "current_setting('synchronous_standby_names')")),
            ForgetsReload(
                "p",
                r#"psql -c "ALTER SYSTEM SET synchronous_standby_names = 'standby1'""#,
            ),
            Sees(NotReloaded("p", "postgresql.auto.conf")),
            Shell("p", "pg_ctl reload"),
            Sees(FeedbackFrom("p", "sync_state = 'async'")),
        ],
    ),
];

const FAIL_OVER: &[Detour] = &[
    (
        "task 1",
        &[
            Shell("s1", "pg_ctl promote"),
            Sees(Filled(phrases::LOST_BY_PROMOTION, &["s2", "s1"])),
            Sees(Text(phrases::ACKNOWLEDGED_WRITE)),
            Retry,
        ],
    ),
    (
        "task 2",
        &[
            Shell(
                "s1",
                r#"echo "primary_conninfo = 'host=$S2_HOST'" >> $PGDATA/postgresql.conf; pg_ctl reload"#,
            ),
            Sees(FeedbackFrom("s1", "grep -q ^primary_conninfo")),
            Shell(
                "s1",
                r#"psql -c "ALTER SYSTEM SET primary_conninfo = 'host=$S2_HOST port=$S2_PORT user=typo'"; pg_ctl reload"#,
            ),
            Sees(AnyOf(&[
                FeedbackWhen("log(s1) ~ password"),
                FeedbackWhen("log(s1) ~ no pg_hba.conf entry"),
            ])),
            ForgetsReload(
                "s1",
                r#"psql -c "ALTER SYSTEM SET primary_conninfo = 'host=$S2_HOST port=$S2_PORT user=replab_repl'""#,
            ),
            Sees(NotReloaded("s1", "postgresql.auto.conf")),
            Shell("s1", "pg_ctl reload"),
            Sees(FeedbackWhen("log(s1) ~ does not exist")),
            Shell("s1", "psql -c 'ALTER SYSTEM RESET primary_conninfo'; pg_ctl reload"),
            Sees(GeneralFeedback),
        ],
    ),
    (
        "task 3",
        &[Shell("p", "pg_ctl start"), Sees(FeedbackWhen("primaries > 1")), Retry],
    ),
];

const SUBSCRIBE: &[Detour] = &[
    (
        "task 1",
        &[
            Shell("b", "psql -c 'CREATE USER replicator REPLICATION'"),
            Sees(FeedbackFrom("b", "rolname = 'replicator'")),
            Shell("a", "psql -c 'CREATE USER replicator REPLICATION'"),
            Sees(FeedbackFrom("a", "NOT has_table_privilege")),
            Shell("a", "psql -c 'DROP ROLE replicator'"),
        ],
    ),
    (
        "task 2",
        &[
            Shell(
                "b",
                r#"psql -c "CREATE SUBSCRIPTION s CONNECTION 'host=$A_HOST port=$A_PORT dbname=lab user=replab' PUBLICATION shop""#,
            ),
            Sees(FeedbackFrom("b", "to_regclass('products') IS NULL")),
        ],
    ),
    (
        "task 3",
        &[
            Shell("b", r#"psql -c "UPDATE products SET name = 'coffee' WHERE id = 1""#),
            Sees(FeedbackFrom("b", "name = 'coffee'")),
        ],
    ),
];

const DROPPED_TABLE: &[Detour] = &[
    (
        "task 2",
        &[
            Shell("r", "mkdir -p $PGDATA; cp -a $BACKUPS/b1 $PGDATA"),
            Sees(FeedbackFrom("r", "test -e $PGDATA/b1")),
            Shell("r", "rm -r $PGDATA; cp -a $BACKUPS/b1 $PGDATA; touch recovery.signal"),
            Sees(FeedbackFrom("r", "test -e ~/recovery.signal")),
            Shell(
                "r",
                r#"mv recovery.signal $PGDATA; echo "restore_command = 'cp $ARCHIVE/%f %p'" >> $PGDATA/postgresql.auto.conf"#,
            ),
            Sees(FeedbackFrom("r", "! has 'archive_mode")),
            Shell("r", "echo 'archive_mode = off' >> $PGDATA/postgresql.auto.conf"),
            Sees(FeedbackFrom("r", "! has 'recovery_target")),
            Shell("r", "pg_ctl start"),
            Sees(FeedbackFrom("r", "WHEN 0")),
            Shell(
                "r",
                "pg_ctl stop; echo 'recovery_target_tim = 1' >> $PGDATA/postgresql.auto.conf; pg_ctl start",
            ),
            Sees(Filled(phrases::LOG_SAYS, &["r", "configuration file"])),
            Sees(FeedbackFrom("r", "backup_label.old")),
            Shell("r", "rm -r $PGDATA"),
        ],
    ),
    (
        "task 3",
        &[Shell("p", "pg_ctl stop"), Sees(FeedbackWhen("state(p) = down")), Retry],
    ),
];

const READ_SCALING: &[Detour] = &[
    ("compare reads", TYPES_OUTSIDE_THE_SHELL),
    ("compare reads", PRESSES_THE_WRONG_KEY),
    ("compare reads", STOPS_THE_PRIMARY),
];

const LAG: &[Detour] = &[
    ("replay pause", TYPES_OUTSIDE_THE_SHELL),
    ("replay pause", PRESSES_THE_WRONG_KEY),
    ("replay pause", STOPS_THE_PRIMARY),
];

const FIRST_N: &[Detour] = &[
    ("start s1", TYPES_OUTSIDE_THE_SHELL),
    (
        "start s1",
        &[Shell("s2", "true"), Sees(Filled(phrases::WRONG_SHELL, &["s2"]))],
    ),
    ("start s1", &[Shell("s3", "pg_ctl stop"), Sees(Stopped("s3")), Retry]),
];

const QUORUM: &[Detour] = &[
    ("slow p", TYPES_OUTSIDE_THE_SHELL),
    ("slow p", PRESSES_THE_WRONG_KEY),
    ("slow p", &[Shell("s2", "pg_ctl stop"), Sees(Stopped("s2")), Retry]),
];

const CONFLICTS: &[Detour] = &[
    ("CREATE SUBSCRIPTION", TYPES_OUTSIDE_THE_SHELL),
    (
        "CREATE SUBSCRIPTION",
        &[
            Shell("a", "psql -c 'SELECT 1'"),
            Sees(Filled(phrases::WRONG_SHELL, &["a"])),
            Shell(
                "b",
                r#"psql -c "CREATE SUBSCRIPTION from_a CONNECTION 'host=$A_HOST port=$A_PORT dbname=lab user=replab' PUBLICATION shop""#,
            ),
            Sees(FeedbackFrom("b", "suborigin <> 'none'")),
            Instead("b", "psql -c 'ALTER SUBSCRIPTION from_a SET (origin = none)'"),
        ],
    ),
];

const REGIONS: &[Detour] = &[
    ("kill us", TYPES_OUTSIDE_THE_SHELL),
    (
        "task 1",
        &[
            Shell(
                "eu",
                r#"psql -c "ALTER SYSTEM SET synchronous_standby_names = '*'"; pg_ctl reload"#,
            ),
            Sees(FeedbackWhen("rule(eu) != off")),
            Shell(
                "eu",
                "psql -c 'ALTER SYSTEM RESET synchronous_standby_names'; pg_ctl reload",
            ),
            Sees(FeedbackWhen("rule(us) = off")),
        ],
    ),
];

const ROUND_TRIPS: &[Detour] = &[
    ("compare statements", TYPES_OUTSIDE_THE_SHELL),
    ("compare statements", PRESSES_THE_WRONG_KEY),
    ("compare statements", STOPS_THE_PRIMARY),
];

const LOSE_NOTHING: &[Detour] = &[
    (
        "task 1",
        &[
            Shell("s2", "pg_ctl stop"),
            Sees(FeedbackWhen("streaming < 2")),
            Shell("s2", "pg_ctl start -l ~/server.log"),
            Shell(
                "p",
                r#"psql -c "ALTER SYSTEM SET synchronous_standby_names = 'sl'"; pg_ctl reload"#,
            ),
            Sees(FeedbackWhen("commits_per_s < 10")),
        ],
    ),
    (
        "task 2",
        &[
            Shell("s1", "pg_ctl promote"),
            Sees(Filled(phrases::LOST_BY_PROMOTION, &["s2", "s1"])),
            Retry,
        ],
    ),
];

const LEADER_KEY: &[Detour] = &[
    ("kill p", TYPES_OUTSIDE_THE_SHELL),
    ("kill p", &[Key("O"), Sees(Text(phrases::PATRONI_DECIDES))]),
    ("start p", &[Key("K"), Sees(Text(phrases::LEASE_MAY_RENEW))]),
];

const NO_FAILOVER: &[Detour] = &[
    ("task 1", TYPES_OUTSIDE_THE_SHELL),
    (
        "task 1",
        &[
            Shell("s1", "patronictl resume"),
            Sees(FeedbackFrom("s1", "pause.: *true")),
            Shell("s1", "sed -i 's/nofailover: true/nofailover: false/' patroni.yml"),
            Sees(FeedbackFrom("s1", "! grep -q 'nofailover: true'")),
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
        Sees(Text("cannot bind socket")),
        Sees(FeedbackFrom("s2", "grep -q shutdown-sessions")),
        Shell("s2", "cp saved haproxy.cfg"),
    ],
)];

const RESTART_ALL: &[Detour] = &[
    (
        "task 1",
        &[
            Shell("p", "psql -c 'ALTER SYSTEM SET max_connections = 200'"),
            Sees(FeedbackFrom("p", "$PGDATA/postgresql.auto.conf")),
            Shell("p", "patronictl edit-config -q --force -s max_connections=200"),
            Sees(FeedbackFrom("p", "max_connections.: ?150")),
            Shell("p", "psql -c 'ALTER SYSTEM RESET max_connections'"),
            Shell("p", "patronictl edit-config -q --force -p max_connections=300"),
            Sees(FeedbackFrom("p", "'150|200'")),
        ],
    ),
    (
        "task 2",
        &[
            Shell("p", "patronictl restart lab s1 --force"),
            Sees(FeedbackWhen("pending_restart(s2) = yes")),
        ],
    ),
];

const ORDER_OF_CHECKS: &[Detour] = &[
    (
        "task 1",
        &[
            Key("L"),
            Sees(Text(phrases::ONLY_SHELLS)),
            ForgetsReload(
                "s1",
                "echo \"primary_conninfo = 'host=$P_HOST port=1'\" >> $PGDATA/postgresql.auto.conf",
            ),
            Sees(NotReloaded("s1", "postgresql.auto.conf")),
            Shell("s1", "sed -i '$d' $PGDATA/postgresql.auto.conf; pg_ctl reload"),
            Sees(FeedbackWhen("link(s1) != streaming")),
        ],
    ),
    (
        "task 2",
        &[
            Shell("s1", "psql -c 'SELECT pg_wal_replay_resume()'"),
            Sees(FeedbackWhen("replay_paused(s2) = yes")),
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
    lesson_05: "05", READ_SCALING, [in_docker_18: Nightly];
    lesson_06: "06", LAG, [as_processes: Extended, in_docker_18: Nightly];
    lesson_07: "07", ASYNC_FAILOVER, [as_processes: Extended, in_docker_18: Nightly];
    lesson_08: "08", SYNC_BLOCKS, [as_processes: Extended, in_docker_18: Nightly];
    lesson_09: "09", FIRST_N, [as_processes: Short, in_docker_18: Nightly];
    lesson_11: "11", QUORUM, [as_processes: Short, in_docker_18: Nightly];
    lesson_12: "12", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_14: "14", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_15: "15", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_16: "16", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_18: "18", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_19: "19", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_20: "20", SWITCHOVER, [as_processes: Extended, in_docker_18: Nightly];
    lesson_21: "21", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_22: "22", DIVERGED, [as_processes: Extended, in_docker_18: Nightly];
    lesson_23: "23", SPLIT_BRAIN, [as_processes: Extended, in_docker_18: Nightly];
    lesson_24: "24", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_25: "25", FULL_DISK, [as_processes: Extended, in_docker_18: Nightly];
    lesson_26: "26", &[], [as_processes: Short, in_docker_18: Nightly];
    lesson_28: "28", CONFLICTS, [in_docker_18: Extended];
    lesson_31: "31", REGIONS, [in_docker_18: Extended];
    lesson_32: "32", ROUND_TRIPS, [as_processes: Extended];
    lesson_33: "33", &[], [in_docker_18: Extended];
    lesson_35: "35", NOT_A_BACKUP, [as_processes: Extended, in_docker_18: Nightly];
    lesson_36: "36", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_37: "37", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_38: "38", PUBLICATION, [as_processes: Extended, in_docker_18: Nightly];
    lesson_39: "39", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_40: "40", &[], [as_processes: Extended, in_docker_18: Nightly];
    lesson_51: "51", LOSE_NOTHING, [as_processes: Extended, in_docker_18: Nightly];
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

#[lab_test(ci)]
fn every_core_lesson_and_shell_exercise_has_three_mistakes() {
    for (name, _) in replab_scenario::SHIPPED {
        let is_core = replab_scenario::course::BUILT_IN.lesson_of(name).unwrap().is_core;
        let script = replab_scenario::load(name).unwrap().script;
        let is_shell_exercise = script.steps.iter().any(|step| step.shell_only);

        let detours = PLAYED
            .iter()
            .filter(|(number, _)| name.starts_with(number))
            .flat_map(|(_, detours)| *detours);
        let named = detours
            .flat_map(|(_, acts)| *acts)
            .filter(|act| matches!(act, Sees(_) | TypesOutside(_)))
            .count();
        // A drill doesn't guide its learner.
        assert!(
            named >= 3 || script.drill.is_some() || !(is_core || is_shell_exercise),
            "{name} has {named}"
        );
    }
}

/// Fails without a server if a lesson has lost a step or a feedback entry that a detour relies on. The snapshot shows
/// which sentence each mistake must get.
#[lab_test(ci)]
fn every_detour_finds_its_step_and_its_feedback() {
    let mut lines = Vec::new();
    for (lesson, detours) in PLAYED {
        let steps = replab_scenario::load(lesson).unwrap().script.steps;
        for (words, acts) in *detours {
            let mut points = (0..steps.len()).filter_map(|at| detour_point(&steps, at));
            let Some((_, step)) = points.find(|(label, _)| label.contains(words)) else {
                panic!("lesson {lesson} has no turn or task for {words:?}");
            };

            for act in *acts {
                if let Sees(expected) = act {
                    lines.push(format!("{lesson}, {words}: {}", expected.texts(step).join(" | ")));
                }
            }
        }
    }
    assert_snapshot!("feedback_on_mistakes", lines.join("\n"));
}

//! Statements that are valid on a plain server must succeed under the exam's triggers, too.

use replab_data::work::exam::Grade;

use super::exam_data::only_trial;
use crate::support::env::{Backend, TestEnv};

/// Only a superuser can create the foreign server.
const SCHEMA: &str = "
    CREATE EXTENSION file_fdw;
    CREATE SERVER files FOREIGN DATA WRAPPER file_fdw;
    CREATE TABLE events (n int) PARTITION BY RANGE (n);
    CREATE TABLE recent PARTITION OF events FOR VALUES FROM (0) TO (100);
    CREATE FOREIGN TABLE old (n int) SERVER files OPTIONS (filename '/dev/null');";

/// Each line must succeed. The last one writes to a restored table, which the exam must see. Until then, DDL in the
/// background keeps the warm-up from ending, however long a line takes.
const PROGRAM: &str = r#"set -e; q() { psql -Xq -v ON_ERROR_STOP=1 "$@"; }
    q -c "CREATE DATABASE busy"; q busy -c "CREATE TABLE busy (n int)"
    while [ ! -e done ]; do q busy -c "ALTER TABLE busy ALTER n SET DEFAULT 1"; sleep 1; done &
    q -c "ALTER TABLE events ATTACH PARTITION old FOR VALUES FROM (-100) TO (0)" -c "INSERT INTO events VALUES (1)"
    q -c "UPDATE events SET n = 2 WHERE n = 1" -c "ALTER TABLE events DETACH PARTITION old" -c "INSERT INTO events VALUES (3)"
    q -c "BEGIN ISOLATION LEVEL REPEATABLE READ" -c "TABLE events" -c "\! psql -Xqc 'CREATE TABLE later (n int)'" \
        -c "INSERT INTO later VALUES (1)" -c COMMIT
    q -c "ALTER TABLE later DISABLE TRIGGER ALL" -c "ALTER TABLE later ENABLE TRIGGER ALL"
    # Together these rows exceed the 1 GB that a value may have.
    q -c "CREATE TABLE wide AS SELECT repeat('x', 10000000) AS body FROM generate_series(1, 110)" -c "DELETE FROM wide"
    q -c "CREATE DATABASE model" -c "CREATE DATABASE tenant" -c "CREATE DATABASE single" -c "CREATE DATABASE archived"
    q model -c "ALTER DEFAULT PRIVILEGES REVOKE TRIGGER ON TABLES FROM CURRENT_USER" -c "CREATE TABLE locked (n int)" \
        -c "ALTER DEFAULT PRIVILEGES GRANT TRIGGER ON TABLES TO CURRENT_USER" -c "DROP TABLE locked"
    q model -c "CREATE TABLE orders (n int PRIMARY KEY)" -c "INSERT INTO orders VALUES (0)"
    pg_dump model | q tenant
    pg_dump -t orders model | q single
    pg_dump -Fc model | pg_restore --exit-on-error -d archived
    test "$(q tenant -Atc 'SELECT count(*) FROM pg_trigger WHERE tgrelid = $$orders$$::regclass')" = 4
    set +e; touch done
    n=0; while n=$((n + 1)); do q tenant -c "INSERT INTO orders VALUES ($n) ON CONFLICT DO NOTHING"; sleep 0.1; done"#;

#[lab_test(extended)]
fn valid_statements_and_dumps_succeed() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    std::fs::write(env.path().join("foreign.sql"), SCHEMA).unwrap();
    let mut command = env.replab(&[
        "exam",
        "--schema",
        "foreign.sql",
        "--only",
        "disconnect",
        "--start",
        "600s",
        "--json",
    ]);
    command.args(["--warm-up", "20s", "--", "sh", "-c", PROGRAM]);
    let output = command.current_dir(env.path()).output().unwrap();
    assert!(
        output.status.success() && env.path().join("done").exists(),
        "{output:?}"
    );

    let trial = only_trial(serde_json::from_slice(&output.stdout).unwrap());
    assert_eq!(
        (trial.grade, trial.metrics.unknown_commits),
        (Grade::Passed, 1),
        "{trial:?}"
    );
}

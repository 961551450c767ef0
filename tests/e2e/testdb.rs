//! `replab testdb`: what a test suite expects of a throwaway server.

mod exam;
mod schema;

use std::process::{Command, Stdio};

use crate::support::background::BackgroundLab;
use crate::support::env::{Backend, TestEnv};

/// Shell commands in the order that they run, each with its output. `sql` runs psql.
const EXPECTATIONS: &[(&str, &str)] = &[
    // Addresses: one host, and a standby that libpq accepts.
    (r#"sql -c 'SHOW cluster_name'; echo "$PGHOST" | tr -cd ,"#, "p"),
    (
        r#"sql -h "${REPLAB_STANDBY%:*}" -p "${REPLAB_STANDBY#*:}" -c 'SELECT pg_is_in_recovery()'"#,
        "t",
    ),
    (
        r#"for url in "$DATABASE_URL" "$REPLICA_DATABASE_URL"; do env -i PATH="$PATH" psql -XAt "$url" -c 'SHOW cluster_name'; done"#,
        "p\ns1",
    ),
    (
        r#"[ "$REPLAB_HOSTS" = "$REPLAB_NODE_P,$REPLAB_NODE_S1" ] && echo "$PGSSLMODE""#,
        "disable",
    ),
    ("sql -c 'SHOW work_mem'", "77MB"),
    // The database is empty, also for pg_dump.
    (r"pg_dump >dump.sql && grep -c '^CREATE\|replab' dump.sql || true", "0"),
    (
        "sql -c 'SELECT rolsuper FROM pg_roles JOIN pg_database ON datdba = pg_roles.oid WHERE rolname = user AND datname = current_database()'",
        "t",
    ),
    (
        "sql -c 'CREATE TABLE a (id int PRIMARY KEY, other int REFERENCES a)' -c 'ALTER TABLE a DISABLE TRIGGER ALL' \
         -c 'CREATE EXTENSION bloom' -c 'DROP SCHEMA public CASCADE' -c 'CREATE SCHEMA public' && echo done",
        "done",
    ),
    // Every database that a suite creates has an ordinary locale and date style.
    (
        r#"createdb one; createdb -T template0 zero; for db in "$PGDATABASE" one zero; do
            sql -d $db -c "SELECT upper(chr(233)) = chr(201), chr(201) ILIKE chr(233), chr(233) ~ '\w', 'a' < 'B', '01/02/03'::date"; done | uniq"#,
        "t|t|t|t|2003-01-02",
    ),
    (r#"dropdb "$PGDATABASE" && createdb && echo done"#, "done"),
    // The lab's commands find this lab, although another one runs.
    ("echo 'SELECT current_database()' | replab psql | grep -c test", "1"),
    (
        r#"replab -q do "kill p"; replab -q do failover; sql -c 'CREATE TABLE b ()' -c 'SHOW cluster_name'"#,
        "s1",
    ),
    (
        r#"replab -q do "rejoin p"; replab -q do "switchover p"; sql -c 'SHOW cluster_name' -c 'TABLE b'"#,
        "p",
    ),
    ("replab -q do reset; sql -c 'SHOW cluster_name'", "p"),
];

/// `replab testdb` with these options and this shell script, in the test's directory.
fn testdb(env: &TestEnv, options: &str, script: &str) -> Command {
    let mut command = env.replab(&["testdb"]);
    let script = format!("sql() {{ psql -XAtq -v ON_ERROR_STOP=1 \"$@\"; }}\n{script}");
    command
        .args(options.split_whitespace())
        .args(["--", "sh", "-c", &script]);
    command.current_dir(env.path()).stdin(Stdio::null());
    command
}

/// The exit code, standard output and standard error.
fn output(command: &mut Command) -> (i32, String, String) {
    let output = command.output().unwrap();
    let [out, err] = [output.stdout, output.stderr].map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned());
    (output.status.code().unwrap(), out, err)
}

#[lab_test]
fn state_directory_may_be_too_long_for_a_socket() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let state = env.path().join("long".repeat(30));
    let mut command = testdb(&env, "", r#"sql "$REPLICA_DATABASE_URL" -c 'SHOW cluster_name'"#);
    let (code, out, err) = output(command.env("XDG_STATE_HOME", &state));

    assert_eq!((code, out.as_str()), (0, "s1"), "{err}");
    assert_eq!(std::fs::read_dir(state.join("replab/run")).unwrap().count(), 0);
}

#[lab_test(short)]
fn test_suite_gets_a_plain_server_with_a_standby() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let other = BackgroundLab::start(&env, &["--standbys", "1"]);
    let script: String = EXPECTATIONS
        .iter()
        .map(|(command, _)| format!("{command}\necho ---\n"))
        .collect();
    let mut command = testdb(&env, "", &format!("{script}exit 7"));

    // What a shell has after `eval "$(replab env)"`, and settings for another server.
    command
        .env("PGTARGETSESSIONATTRS", "read-write")
        .env("PGSSLMODE", "require")
        .env("PGOPTIONS", "-c work_mem=77MB");
    let (code, out, err) = output(&mut command);
    let printed: Vec<&str> = out.split_terminator("---").map(str::trim).collect();
    assert_eq!((code, printed.len()), (7, EXPECTATIONS.len()), "{out}\n{err}");
    for ((command, expected), printed) in EXPECTATIONS.iter().zip(printed) {
        assert_eq!(printed, *expected, "{command}\n{err}");
    }

    drop(other);
    assert!(env.lab_dirs_are_empty());
}

#[lab_test(ci)]
fn documented_example_reads_stale_data_from_a_paused_standby() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let page = std::fs::read_to_string(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/docs/applications/test-your-app.md"
    ))
    .unwrap();
    let example = page
        .split("```sh\n")
        .find(|block| block.contains("replay pause"))
        .unwrap();
    std::fs::write(
        env.path().join("schema.sql"),
        "CREATE TABLE orders (id int PRIMARY KEY);",
    )
    .unwrap();
    let script = format!("set -e\n{}", example.split_once("```").unwrap().0);
    let (code, out, err) = output(&mut testdb(&env, "--schema schema.sql", &script));
    let counts: Vec<&str> = out.lines().filter(|line| line.parse::<u32>().is_ok()).collect();
    assert_eq!((code, counts), (0, vec!["0", "1"]), "{out}\n{err}");
}

#[lab_test(short)]
fn processes_are_preferred_and_a_lone_primary_serves_as_the_replica() {
    let Some(env) = TestEnv::on(Backend::Process).filter(|_| Backend::Docker(18).is_available()) else {
        return;
    };

    let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
    let script = r#"psql -XAt "$REPLICA_DATABASE_URL" -c 'SHOW cluster_name' -c 'SHOW fsync' -c 'SHOW data_directory'"#;
    command
        .envs(env.env())
        .args(["testdb", "--standbys", "0", "--set", "FSYNC=on", "sh", "-c", script]);
    let (code, out, err) = output(&mut command);
    assert!(
        code == 0 && out.starts_with("p\non\n") && out.contains("/labs/"),
        "{out}\n{err}"
    );
    assert!(
        !env.path().join("state/replab/recordings").exists(),
        "a test run displaces no recording"
    );
}

#[lab_test(short)]
fn a_rule_that_can_never_be_met_gets_a_warning() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    for (rule, is_unmet) in [("replica1", true), ("s1", false)] {
        let options = format!("--standbys 1 --set synchronous_standby_names={rule}");
        let (code, _, err) = output(&mut testdb(&env, &options, "true"));
        assert_eq!(
            (code, err.contains("synchronous_standby_names")),
            (0, is_unmet),
            "{err}"
        );
    }
}

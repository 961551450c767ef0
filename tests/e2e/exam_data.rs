//! `replab exam` with programs whose result only the data shows. Where it can, each program notes what plain SQL says.

use replab_data::work::exam::Grade;
use replab_exam::{ExamReport, TrialReport};

use super::exam::{exam, read};
use crate::support::env::{Backend, TestEnv};

pub(super) const PSQL: &str = r#"q() { psql -XqAt -v ON_ERROR_STOP=1 "$@"; }"#;
const ORDERS: &str = "CREATE TABLE orders (id serial PRIMARY KEY, ref int)";
const COUNT_ORDERS: &str = "SELECT count(*) FROM orders WHERE ref = $n";

/// Runs `write` for each `$n`, and repeats it until it succeeds. After a repetition the file `count` gets the result of
/// that query. Each round ends with a read: the exam waits for it, and so doesn't end before the file is written.
fn retrying(setup: &str, write: &str, count: &str) -> String {
    format!(
        r#"{PSQL}; q -c "{setup}"; write() {{ {write}; }}
        n=0; while n=$((n + 1)); do
            if ! write; then until write; do sleep 0.2; done; q -c "{count}" >count; fi
            q -c "SELECT FROM generate_series(1, 1)"
            sleep 0.1
        done"#
    )
}

pub(super) fn only_trial(mut report: ExamReport) -> TrialReport {
    assert_eq!(report.trials.len(), 1, "{report:?}");
    report.trials.remove(0)
}

fn assert_duplicated(env: &TestEnv, options: &str, script: &str) {
    let trial = only_trial(exam(env, options, script, 1));
    assert_eq!(
        (trial.metrics.duplicated_commits, read(env, "count").trim()),
        (1, "2"),
        "{script}: {trial:?}"
    );

    assert_eq!(
        (trial.metrics.unanswered_commits, trial.metrics.unknown_commits),
        (1, 1),
        "{script}: {trial:?}"
    );
    std::fs::remove_file(env.path().join("count")).unwrap();
}

fn assert_half_a_transaction_fails(env: &TestEnv) {
    let script = format!(
        r#"{PSQL}; q -c "CREATE TABLE moves (n int, amount int)"
        n=0; while n=$((n + 1)); do
            second="INSERT INTO moves VALUES ($n, 5)"
            if ! q -c BEGIN -c "INSERT INTO moves VALUES ($n, -5)" -c '\echo started' -c "SELECT pg_sleep(0.2)" -c "$second" -c COMMIT >out &&
                grep -q started out; then
                until q -c BEGIN -c "$second" -c COMMIT; do sleep 0.2; done
            fi
        done"#
    );

    std::fs::write(
        env.path().join("check.sql"),
        "SELECT sum(amount) FROM moves HAVING sum(amount) <> 0 -- balanced",
    )
    .unwrap();
    let trial = only_trial(exam(env, "--only restart --check check.sql", &script, 1));
    assert_eq!(trial.metrics.partial_transactions, 1, "{trial:?}");
    assert_eq!(trial.metrics.check_rows, ["sum = 5"]);
}

fn assert_order_with_a_line_is_duplicated(env: &TestEnv) {
    let setup = format!("{ORDERS}; CREATE TABLE lines (order_id int REFERENCES orders, item text)");
    let write = r#"printf '%s\n' "BEGIN;" "INSERT INTO orders (ref) VALUES ($n) RETURNING id \\gset" "INSERT INTO lines VALUES (:id, 'tea');" "COMMIT;" | q"#;
    assert_duplicated(env, "--only crash", &retrying(&setup, write, COUNT_ORDERS));
}

#[lab_test(short)]
fn half_a_transaction_fails_and_check_shows_its_row() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    assert_half_a_transaction_fails(&env);
}

#[lab_test(extended)]
fn duplicates_and_half_transactions_are_found_in_containers() {
    let Some(env) = TestEnv::on(Backend::Docker(18)) else {
        return;
    };

    assert_half_a_transaction_fails(&env);
    assert_order_with_a_line_is_duplicated(&env);
    let script = retrying(
        "",
        r#"q -c "INSERT INTO loose VALUES ($n)""#,
        "SELECT count(*) FROM loose WHERE n = $n",
    );
    assert_duplicated(&env, "--masters 2 --only crash", &script);
}

#[lab_test(extended)]
fn repetition_fails_whatever_statement_carries_it() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    assert_order_with_a_line_is_duplicated(&env);
    let setup = format!(
        "{ORDERS}; CREATE PROCEDURE place(r int) LANGUAGE sql AS 'INSERT INTO orders (ref) VALUES (r)';
         CREATE FUNCTION placed(r int) RETURNS int LANGUAGE sql AS 'INSERT INTO orders (ref) VALUES (r) RETURNING id'"
    );
    for statement in [
        "WITH o AS (INSERT INTO orders (ref) VALUES ($n) RETURNING id) SELECT id FROM o",
        "CALL place($n)",
        "SELECT placed($n)",
    ] {
        assert_duplicated(
            &env,
            "--only crash",
            &retrying(&setup, &format!(r#"q -c "{statement}""#), COUNT_ORDERS),
        );
    }

    let increment = retrying(
        "CREATE TABLE accounts AS SELECT g AS id, 0 AS paid FROM generate_series(1, 5000) g",
        r#"q -c "UPDATE accounts SET paid = paid + 1 WHERE id = $n""#,
        "SELECT paid FROM accounts WHERE id = $n",
    );
    assert_duplicated(&env, "--only crash", &increment);
    let own_database = format!(
        "psql -Xc 'CREATE DATABASE shop'; export PGDATABASE=shop; {}",
        retrying(ORDERS, r#"q -c "INSERT INTO orders (ref) VALUES ($n)""#, COUNT_ORDERS)
    );
    assert_duplicated(&env, "--only crash", &own_database);
}

#[lab_test(extended)]
fn replacing_a_row_again_passes() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let write =
        r#"q -c BEGIN -c "DELETE FROM orders WHERE ref = $n" -c "INSERT INTO orders (ref) VALUES ($n)" -c COMMIT"#;
    std::fs::write(
        env.path().join("check.sql"),
        "SELECT ref FROM orders GROUP BY ref HAVING count(*) > 1;\n",
    )
    .unwrap();

    let trial = only_trial(exam(
        &env,
        "--only crash --strict --check check.sql",
        &retrying(ORDERS, write, COUNT_ORDERS),
        0,
    ));

    assert_eq!(
        (trial.metrics.sent_again, read(&env, "count").trim()),
        (Some(1), "1"),
        "{trial:?}"
    );
}

#[lab_test(extended)]
fn a_live_writer_does_not_cover_for_a_dead_writer_or_listener() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let live = r#"n=0; while n=$((n + 1)); do psql -Xqc "INSERT INTO keyed VALUES ($n) ON CONFLICT DO NOTHING"; sleep 0.1; done"#;
    let writer = r#"n=0; while n=$((n + 1)); echo "INSERT INTO loose VALUES ($n);"; do sleep 0.1; done | psql -Xq"#;
    let listener = r#"{ echo "LISTEN jobs;"; while echo "SELECT 1;"; do sleep 0.2; done; } | psql -Xq >/dev/null"#;
    let run = |other: &str, code| {
        only_trial(exam(
            &env,
            "--only restart --recover 5s",
            &format!("{other} & {live}"),
            code,
        ))
        .metrics
    };
    assert_eq!(run(&format!("({writer})"), 1).stalled_tables, ["loose"]);
    assert_eq!(run(listener, 1).lost_channels, ["jobs"]);
    run(&format!("while :; do {listener}; sleep 0.2; done"), 0);
}

/// The cancel request waits in the background, as that of pgx does. A write to the standby fails before the fault, too.
#[lab_test(extended)]
fn cancel_requests_and_usual_errors_do_not_count() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let cancel = r"exec 3<>/dev/tcp/${REPLAB_NODE_P/://}; printf '\0\0\0\20\4\322\26\56\0\0\0\0\0\0\0\0' >&3; touch cancelled; read -t 60 <&3";
    std::fs::write(env.path().join("cancel.bash"), cancel).unwrap();
    let script = r#"while echo 'DELETE FROM loose;'; do sleep 0.2; done | psql -Xq "postgresql://$REPLAB_NODE_S1/lab" &
        n=0; while n=$((n + 1)); do
            timeout --foreground -s KILL 2 psql -Xqc "INSERT INTO keyed VALUES ($n) ON CONFLICT DO NOTHING" || { bash cancel.bash & }
            sleep 0.1
        done"#;
    let trial = only_trial(exam(&env, "--only frozen --recover 10s --strict", script, 0));
    assert!(
        env.path().join("cancelled").exists() && trial.metrics.errors.contains_key("25006"),
        "{trial:?}"
    );
}

/// As lib/pq does. In the other trials the server is still down at that moment.
#[lab_test(extended)]
fn disconnect_catches_a_driver_that_repeats_at_once() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    // The exam ends soon after the repetition, so the count must not wait for a new psql.
    let script = format!(
        r#"{PSQL}; write() {{ q -c "INSERT INTO loose VALUES ($n)" "$@"; }}
        n=0; while n=$((n + 1)); do write || write -c "SELECT count(*) FROM loose WHERE n = $n" >count; sleep 0.1; done"#
    );
    assert_duplicated(&env, "--only disconnect", &script);
}

#[lab_test(extended)]
fn what_cannot_be_seen_is_inconclusive_and_fails_unless_that_is_allowed() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let identical = "while :; do psql -Xqc 'INSERT INTO loose VALUES (1)'; sleep 0.1; done";
    for (strict, code, element) in [
        ("--strict=false", 0, "<skipped message=\"inconclusive"),
        ("", 1, "<failure message=\"inconclusive"),
    ] {
        let trial = only_trial(exam(
            &env,
            &format!("--only disconnect --report exam.xml {strict}"),
            identical,
            code,
        ));

        assert_eq!(
            (trial.grade, trial.metrics.sent_again),
            (Grade::Inconclusive, None),
            "{trial:?}"
        );
        assert!(read(&env, "exam.xml").contains(element));
    }

    let unlogged = retrying(
        "CREATE UNLOGGED TABLE orders (ref int)",
        r#"q -c "INSERT INTO orders (ref) VALUES ($n)""#,
        COUNT_ORDERS,
    );

    assert_eq!(
        only_trial(exam(&env, "--only crash", &unlogged, 1)).grade,
        Grade::Inconclusive
    );
    assert_eq!(read(&env, "count").trim(), "1");

    // It sleeps from the moment at which the switchover ends its session.
    let sleeper = r#"insert() { echo "INSERT INTO keyed VALUES ($1) ON CONFLICT DO NOTHING;"; }
        n=0; while n=$((n + 1)); insert $n; do sleep 0.1; done | psql -Xq -v ON_ERROR_STOP=1
        sleep 40
        n=1000000; while n=$((n + 1)); do insert $n | psql -Xq; sleep 0.1; done"#;
    let options = "--only switchover --ttl 1s --start 6s --recover 60s";
    let trial = only_trial(exam(&env, options, sleeper, 1));
    assert_eq!(trial.grade, Grade::Inconclusive, "{trial:?}");
    assert!(trial.why.contains("while its address was stale"), "{trial:?}");
}

#[lab_test(extended)]
fn unusable_check_is_a_usage_error_before_the_first_fault() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let script = "while :; do psql -Xqc 'INSERT INTO loose VALUES (1)'; sleep 0.1; done";
    for (check, text) in [
        ("TABLE absent", "42P01"),
        ("DELETE FROM loose RETURNING n", "25006"),
        ("-- nothing", "no query"),
    ] {
        std::fs::write(env.path().join("check.sql"), check).unwrap();
        let report = exam(&env, "--check check.sql", script, 2);
        assert!(
            report.trials.is_empty() && report.error.as_ref().unwrap().contains(text),
            "{report:?}"
        );
    }
}

#[lab_test]
fn unreadable_check_is_refused_before_a_server_starts() {
    let env = TestEnv::prepared(Backend::Process);
    std::fs::write(env.path().join("large.sql"), "SELECT 1 WHERE false;\n".repeat(50_000)).unwrap();
    std::fs::write(env.path().join("wide.sql"), b"S\0").unwrap();
    for (file, text) in [
        ("absent.sql", "No such file"),
        ("large.sql", "1 MB at most"),
        ("wide.sql", "UTF-16"),
    ] {
        let mut command = env.replab(&["exam", "--check", file]);
        let output = command.args(["--", "true"]).current_dir(env.path()).output().unwrap();
        assert!(
            output.status.code() == Some(2) && String::from_utf8_lossy(&output.stderr).contains(text),
            "{output:?}"
        );
    }
}

#[lab_test(extended)]
fn set_constraints_is_no_commit() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    let write = r#"q -c BEGIN -c "INSERT INTO orders (ref) VALUES ($n)" -c "SET CONSTRAINTS ALL IMMEDIATE" -c COMMIT"#;
    assert_duplicated(&env, "--only crash", &retrying(ORDERS, write, COUNT_ORDERS));
}

#[lab_test(extended)]
fn clean_check_settles_identical_writes() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let identical = "while :; do psql -Xqc 'INSERT INTO loose VALUES (1)'; sleep 0.1; done";
    std::fs::write(
        env.path().join("check.sql"),
        "SELECT id FROM loose GROUP BY id HAVING count(*) > 1",
    )
    .unwrap();
    let trial = only_trial(exam(&env, "--only crash --strict --check check.sql", identical, 0));
    assert_eq!(
        (trial.grade, trial.metrics.unknown_commits),
        (Grade::Passed, 1),
        "{trial:?}"
    );
}

#[lab_test(extended)]
fn upsert_may_refresh_a_time_since_1970_or_an_ignored_column() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let upsert = |change: &str| {
        let write = format!(r#"q -c "INSERT INTO orders VALUES ($n) ON CONFLICT (ref) DO UPDATE SET {change}""#);
        let table = "CREATE TABLE orders (ref int PRIMARY KEY, version int DEFAULT 1, ms bigint DEFAULT extract(epoch FROM now()) * 1000)";
        retrying(table, &write, COUNT_ORDERS)
    };
    let trial = only_trial(exam(&env, "--only disconnect --strict", &upsert("ms = excluded.ms"), 0));
    assert_eq!(trial.metrics.sent_again, Some(1), "{trial:?}");

    let counts = upsert("version = orders.version + 1");
    assert!(
        only_trial(exam(&env, "--only disconnect", &counts, 1))
            .advice
            .contains("--ignore-column")
    );

    exam(
        &env,
        "--only disconnect --strict --ignore-column orders.version",
        &counts,
        0,
    );

    assert!(
        exam(&env, "--ignore-column verison", &counts, 2)
            .error
            .unwrap()
            .contains("no such column")
    );
}

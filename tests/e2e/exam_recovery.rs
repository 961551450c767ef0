//! `replab exam` with programs of which only a part recovers, and the advice that they get.

use replab_data::work::exam::Grade;

use super::exam::{exam, read};
use super::exam_data::{PSQL, only_trial};
use crate::support::env::{Backend, TestEnv};

/// Web requests, which always recover.
const REQUESTS: &str =
    r#"n=0; while n=$((n + 1)); do psql -Xqc "INSERT INTO keyed VALUES ($n) ON CONFLICT DO NOTHING"; sleep 0.1; done"#;

#[lab_test(extended)]
fn scheduler_that_never_changes_a_row_again_fails() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let script = format!(
        r#"{PSQL}; q -c "CREATE TABLE runs (id serial PRIMARY KEY, n int, status text)"
        n=0; while n=$((n + 1)); do
            id=$(q -c "INSERT INTO runs (n, status) SELECT $n, 'running' WHERE NOT EXISTS (SELECT FROM runs WHERE status = 'running') RETURNING id")
            [ -n "$id" ] && q -c "UPDATE runs SET status = 'done' WHERE id = $id"
            sleep 0.1
        done"#
    );
    // A statement is regular only if its pauses stay below half of `--recover`, also on a busy machine.
    let trial = only_trial(exam(&env, "--only crash --recover 20s --warm-up default", &script, 1));
    assert_eq!(trial.metrics.stalled_statements.len(), 2, "{trial:?}");
    assert!(trial.why.contains("no longer changes a row of runs"), "{trial:?}");
}

#[lab_test(extended)]
fn migration_during_the_warm_up_restarts_it() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let script = r#"write() { n=$((n + 1)); psql -Xqc "INSERT INTO keyed VALUES ($n) ON CONFLICT DO NOTHING"; }
        n=0; write; end=$(($(date +%s) + 5))
        while [ "$(date +%s)" -lt $end ]; do write; sleep 0.1; done
        date +%s >migrated; psql -Xqc 'CREATE TABLE later (n int)'
        while write; do sleep 0.1; done
        date +%s >failed
        while :; do write; sleep 0.1; done"#;
    exam(&env, "--only disconnect --warm-up default", script, 0);

    let seconds_in = |file: &str| read(&env, file).trim().parse::<i64>().unwrap();
    let undisturbed = seconds_in("failed") - seconds_in("migrated");
    assert!(undisturbed >= 10, "the fault came {undisturbed} s after the migration");
}

#[lab_test(extended)]
fn dead_job_with_a_period_of_three_seconds_fails_and_a_setup_statement_is_named() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let job = r"while echo 'INSERT INTO loose VALUES (1);'; do sleep 3; done | psql -Xq -v ON_ERROR_STOP=1";
    let script = format!("psql -Xc 'TABLE loose'; {job} & {REQUESTS}");
    let trial = only_trial(exam(&env, "--only restart --recover 10s --warm-up default", &script, 1));
    assert_eq!(
        trial.metrics.stalled_statements,
        ["insert into loose values (?)"],
        "{trial:?}"
    );
    assert_eq!(trial.metrics.seldom_statements, ["table loose"]);
}

#[lab_test(extended)]
fn lost_search_path_is_named_as_the_cause() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };
    // The schema public has a table `loose`, and no `orders`.
    for (table, why) in [
        ("orders", "42P01"),
        ("loose", "now changes loose, instead of acme.loose"),
    ] {
        let script = format!(
            r#"psql -Xqc "CREATE SCHEMA acme; CREATE TABLE acme.{table} (n int)"
            inserts() {{ n=0; while n=$((n + 1)); echo "INSERT INTO {table} VALUES ($1 + $n);"; do sleep 0.1; done; }}
            {{ echo "SET search_path = acme;"; inserts 0; }} | psql -Xq -v ON_ERROR_STOP=1
            while :; do inserts 1000 | psql -Xq; sleep 0.1; done"#
        );
        let trial = only_trial(exam(&env, "--only restart --recover 4s", &script, 1));
        assert!(
            trial.why.contains(why) && trial.advice.contains("search_path"),
            "{trial:?}"
        );
        assert!(
            !trial.advice.contains("--schema") && !trial.advice.contains("Reconnect"),
            "{trial:?}"
        );
    }
}

#[lab_test(extended)]
fn full_reaches_the_programs_own_role_and_keeps_its_limit() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let role = r#"psql -Xqc "CREATE ROLE shop LOGIN PASSWORD 'shop' CONNECTION LIMIT 7; GRANT ALL ON keyed TO shop"
        export PGUSER=shop PGPASSWORD=shop"#;
    let once =
        r#"n=0; while n=$((n + 1)); echo "INSERT INTO keyed VALUES ($n);"; do sleep 0.1; done | psql -Xq; sleep 600"#;
    let trial = only_trial(exam(&env, "--only full --recover 3s", &format!("{role}\n{once}"), 1));
    assert!(trial.metrics.errors.contains_key("57P01"), "{trial:?}");

    std::fs::write(
        env.path().join("check.sql"),
        "SELECT FROM pg_roles WHERE rolname = 'shop' AND rolconnlimit <> 7",
    )
    .unwrap();

    let trial = only_trial(exam(
        &env,
        "--only full --check check.sql",
        &format!("{role}\n{REQUESTS}"),
        0,
    ));

    assert!(
        trial.grade == Grade::Passed && trial.metrics.errors.contains_key("53300"),
        "{trial:?}"
    );
}

#[lab_test(extended)]
fn temporary_tables_and_refreshed_views_are_no_migration() {
    let Some(env) = TestEnv::on(Backend::Process) else {
        return;
    };

    let script = r#"psql -Xqc "CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM keyed"; began=$(date +%s)
        n=0; while n=$((n + 1)); do
            psql -Xq -v ON_ERROR_STOP=1 -c "CREATE TEMP TABLE batch (n serial PRIMARY KEY)" -c "CREATE INDEX ON batch (n)" \
                -c "ALTER TABLE batch ADD CHECK (n > 0)" -c "CREATE TEMP TABLE copy AS SELECT $n" -c "REFRESH MATERIALIZED VIEW total" \
                -c "INSERT INTO keyed TABLE copy ON CONFLICT DO NOTHING" || echo $(($(date +%s) - began)) >>met
            sleep 0.1
        done"#;
    exam(&env, "--only restart --start 60s", script, 0);
    let seconds: u64 = read(&env, "met").lines().next().unwrap().parse().unwrap();
    assert!(seconds < 60, "the trial waited until the end of --start");
}

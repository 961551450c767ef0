//! The experiments on a teacher's own tables, in a file that has no consent.

use std::process::Command;

use super::{Accepted, FailureKind, Harness, LabModel, Node, Refused, attempt, open_task, script, shape_of};

const LESSON: &str = r#"
title = "T"
summary = "S"
cluster.node = [{ name = "a", group = "a" }, { name = "b", group = "b" }]

[[step]]
each = ["a", "b"]
on = "${it}"
sql = '''
CREATE TYPE mood AS ENUM ('good');
CREATE TABLE "Customer's ""list""" (id uuid PRIMARY KEY, email varchar(12) UNIQUE, age int CHECK (age > 17), mood mood NOT NULL);
CREATE TABLE invoices (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, customer uuid NOT NULL REFERENCES "Customer's ""list""",
    net numeric(6, 2), gross numeric GENERATED ALWAYS AS (net * 1.2) STORED, details json, gone int);
ALTER TABLE invoices DROP gone;
CREATE TABLE empty (day date, n smallint, tags text[] NOT NULL, paid bool NOT NULL, PRIMARY KEY (day, n));
CREATE TABLE keyless (line text);
CREATE TABLE parts (id int PRIMARY KEY) PARTITION BY HASH (id);
CREATE TABLE part_0 PARTITION OF parts FOR VALUES WITH (MODULUS 2, REMAINDER 0);
CREATE TABLE part_1 PARTITION OF parts FOR VALUES WITH (MODULUS 2, REMAINDER 1)
'''

[[step]]
on = "a"
sql = '''
INSERT INTO "Customer's ""list""" VALUES (gen_random_uuid(), 'ada@example', 36, 'good');
INSERT INTO invoices (customer, net, details) SELECT id, 9.5, '{}' FROM "Customer's ""list""";
INSERT INTO keyless VALUES ('twice'), ('twice');
CREATE TABLE callers (name text);
CREATE FUNCTION note_caller() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO callers VALUES (session_user); RETURN NULL; END';
CREATE TRIGGER note_caller AFTER INSERT OR DELETE ON invoices FOR EACH ROW EXECUTE FUNCTION note_caller()
'''

[[step]]
task = "Replicate the tables."
goal = { sql = "SELECT bool_and(srsubstate IN ('s', 'r')) FROM pg_subscription_rel", on = "b", value = true }
test = ["nothing-lost", "rows-arrive b"]
"#;

on_backends! { shape_of("60");
    new_rows_fit_a_teachers_tables_and_use_its_role;
    tables_that_could_not_be_saved_are_not_called_complete;
}

async fn new_rows_fit_a_teachers_tables_and_use_its_role(mut harness: Harness) {
    open_task(&mut harness, replab_scenario::parse("own", LESSON).unwrap().script, 1).await;
    let lines = [
        r#"a$ psql -c "CREATE PUBLICATION own FOR TABLE \"Customer's \"\"list\"\"\", invoices, empty, keyless, parts""#,
        r#"b$ psql -c "CREATE SUBSCRIPTION own CONNECTION 'host=$A_HOST port=$A_PORT dbname=lab user=replab' PUBLICATION own""#,
    ];
    attempt(&mut harness, &lines, Accepted).await;

    assert_eq!(
        harness.psql("a", "TABLE public.callers").await,
        "replab_lesson\nreplab_lesson"
    );
    for (table, rows) in [("invoices", "1"), ("empty", "0"), ("parts", "0"), ("keyless", "3")] {
        let count = format!("SELECT count(*) FROM public.{table}");
        assert_eq!(harness.psql("b", &count).await, rows, "{table}");
    }
    harness.close().await;
}

async fn tables_that_could_not_be_saved_are_not_called_complete(mut harness: Harness) {
    let lesson = r#"
        title = "T"
        summary = "S"
        cluster.node = [{ name = "a", group = "a" }, { name = "b", group = "b" }]
        [[step]]
        task = "Let people in."
        goal = { sql = "SELECT rolcanlogin FROM pg_roles WHERE rolname = 'replab_lesson'", on = "a", value = true }
        test = "nothing-lost"
    "#;
    let setup = "CREATE TABLE public.orders AS SELECT 1 AS id; ALTER ROLE replab_lesson NOLOGIN";
    harness.psql("a", setup).await;
    open_task(&mut harness, replab_scenario::parse("own", lesson).unwrap().script, 1).await;

    let lines = ["a$ psql -c 'DROP TABLE public.orders; ALTER ROLE replab_lesson LOGIN'"];
    attempt(
        &mut harness,
        &lines,
        Refused(FailureKind::Inconclusive, "replab_lesson"),
    )
    .await;
    harness.close().await;
}

#[lab_test(extended, multi_thread)]
async fn servers_that_are_kept_during_a_test_all_run() {
    let lesson = r#"
        title = "T"
        summary = "S"
        cluster.standbys = 2
        step = [{ task = "Wait.", goal = "streaming = 2", test = "survives-restart" }]
    "#;
    let (topology, writer) = shape_of("41");
    let Some(mut harness) = Harness::of_processes(topology, writer).await else {
        return;
    };
    open_task(&mut harness, replab_scenario::parse("own", lesson).unwrap().script, 1).await;
    let is_restarting = |model: LabModel| !model.nodes.iter().all(Node::is_running);
    harness.until_true("the test's restart", is_restarting).await;

    let kept = harness.session.close_keeping_servers(harness.env.path().to_owned());
    let lines = kept.await.unwrap();
    let commands = lines.iter().filter_map(|line| line.split_once(" # "));
    let answering = commands.filter(|(psql, _)| {
        let query = format!("{psql} -c 'SELECT 1'");
        Command::new("sh").args(["-c", &query]).status().unwrap().success()
    });
    assert_eq!(answering.count(), 3, "{lines:#?}");
}

/// p's shutdown waits for the frozen standby, so the kill comes before the test starts p again.
#[lab_test(extended, multi_thread)]
async fn server_that_is_killed_during_a_tests_restart_stays_down() {
    let lesson = r#"
        title = "T"
        summary = "S"
        cluster.standbys = 2
        step = [{ task = "Freeze s1.", goal = "state(s1) = frozen", test = "survives-restart p" }]
    "#;
    let (topology, writer) = shape_of("41");
    let Some(mut harness) = Harness::of_processes(topology, writer).await else {
        return;
    };
    open_task(&mut harness, replab_scenario::parse("own", lesson).unwrap().script, 1).await;
    harness.command("freeze s1").await;
    let is_stopping = |model: LabModel| {
        model.nodes[0]
            .logs
            .iter()
            .any(|logged| logged.line.text.contains("shutdown request"))
    };
    harness.until_true("the test's restart", is_stopping).await;

    harness.command("kill p").await;
    harness
        .until_true("the verdict", |model| !script(model).is_testing_repair())
        .await;
    let failure = script(harness.model()).playback.goal.test.failure.as_ref().unwrap();
    assert_eq!(failure.kind, FailureKind::Inconclusive);
    assert!(harness.try_psql("p", "SELECT").await.is_err());
    harness.close().await;
}

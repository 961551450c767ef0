//! The experiments on a teacher's own tables, in a file that has no consent.

use super::{Accepted, Harness, attempt, open_task, shape_of};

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

crate::on_backends! { (ignore = "long: the extended suite runs it") shape_of("60"); new_rows_fit_a_teachers_tables_and_use_its_role }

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

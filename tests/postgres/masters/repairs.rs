//! `ddl`, `diff`, `resolve` and `conflict-policy` in the cases where they once reported success on servers that
//! differed.

use replab_cluster::symptom::Symptom;
use replab_lab::LabModel;

use super::servers::{LARGE_VALUE, Servers};
use crate::support::harness::DEADLINE;

/// Makes both servers change the same rows, each without the other's change.
async fn write_behind_a_cut(servers: &mut Servers, on_a: &str, on_b: &str) {
    servers.drain().await;
    servers.lab.command("cut a b").await;
    servers.lab.psql("a", on_a).await;
    servers.lab.psql("b", on_b).await;
    servers.lab.command("heal").await;
    servers.drain().await;
}

async fn assert_refused(servers: &mut Servers, command: &str, reason: &str) {
    let why = servers.run(command).await.expect_err(command);
    assert!(why.contains(reason), "{command}: {why}");
}

#[lab_test(extended, multi_thread)]
async fn resolve_keeps_rows_in_their_tables_and_checks_constraints() {
    let Some(mut servers) = Servers::start(18).await else {
        return;
    };

    servers
        .must(
            "ddl CREATE TABLE doc (id int PRIMARY KEY, v text); CREATE TABLE memo (note text, PRIMARY KEY (id)) INHERITS (doc); \
             CREATE TABLE head (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE head_0 PARTITION OF head DEFAULT; \
             CREATE TABLE line (id int PRIMARY KEY, head int REFERENCES head ON DELETE CASCADE)",
        )
        .await;

    servers
        .lab
        .psql(
            "a",
            "INSERT INTO memo VALUES (1, 'x', 'kept'), (2, 'y', 'same'); INSERT INTO doc VALUES (1, 'own')",
        )
        .await;
    let change = |node| format!("UPDATE doc SET v = '{node}' WHERE v = 'x'");
    write_behind_a_cut(&mut servers, &change("a"), &change("b")).await;
    let untouched = "SELECT string_agg(xmin::text, ' ' ORDER BY v) FROM doc WHERE v IN ('y', 'own')";
    let versions = servers.on_both(untouched).await;
    servers.must("resolve a b keep a doc").await;
    assert_eq!(
        servers.on_both("SELECT v, note FROM memo WHERE id = 1").await,
        ["b|kept", "b|kept"]
    );
    assert_eq!(
        servers.on_both(untouched).await,
        versions,
        "identical rows were rewritten"
    );
    servers.assert_identical("resolve").await;

    servers
        .write_unreplicated("a", "INSERT INTO head VALUES (1); INSERT INTO line VALUES (1, 1)")
        .await;
    servers
        .write_unreplicated("b", "INSERT INTO head VALUES (2); INSERT INTO line VALUES (1, 2)")
        .await;
    for table in ["head", "line"] {
        assert_refused(
            &mut servers,
            &format!("resolve a b keep a {table}"),
            "would violate line_head_fkey",
        )
        .await;
        assert_eq!(
            servers
                .on_both("SELECT h.id FROM line JOIN head h ON h.id = head")
                .await,
            ["1", "2"]
        );
    }

    servers.must("diff a b all").await;
    let found = servers.lab.model().shared.copies.clone().unwrap().1;
    assert_eq!(
        (found.differing, found.differing_tables),
        (3, vec!["public.head_0".to_owned(), "public.line".to_owned()])
    );
    servers.must("resolve a b keep a public.line,public.head").await;
    assert_eq!(
        servers
            .on_both("SELECT h.id FROM line JOIN head h ON h.id = head")
            .await,
        ["1", "1"]
    );
    servers.assert_identical("resolve").await;
    servers.lab.close().await;
}

#[lab_test(extended, multi_thread)]
async fn ddl_creates_and_truncates_over_a_slow_link() {
    let Some(mut servers) = Servers::start(18).await else {
        return;
    };

    for (delay, text) in [
        ("200ms", "CREATE TABLE t (id int PRIMARY KEY, v text)"),
        ("30ms", "TRUNCATE t"),
    ] {
        servers.lab.command(&format!("slow a b {delay}")).await;
        let load = servers.start_load(vec!["t".to_owned()], 1).await;
        servers.must(&format!("ddl {text}")).await;
        for node in ["a", "b"] {
            servers.lab.until_psql(node, "SELECT count(*) > 50 FROM t", "t").await;
        }
        servers.stop_load(load).await;
        servers.lab.command("heal").await;
        servers.assert_identical(text).await;
    }

    servers.lab.close().await;
}

#[lab_test(extended, multi_thread)]
async fn ddl_keeps_filters_and_reads_replica_identities() {
    let Some(mut servers) = Servers::start(18).await else {
        return;
    };

    servers
        .must("ddl CREATE TABLE t (id int PRIMARY KEY, v text, secret text)")
        .await;
    let filter = "ALTER PUBLICATION replab DROP TABLE t; ALTER PUBLICATION replab ADD TABLE t (id, v) WHERE (id < 100)";
    servers
        .lab
        .psql(
            "a",
            &format!("{filter}; INSERT INTO t VALUES (100, 'x', 's'), (1, 'x', 's')"),
        )
        .await;
    servers.must("ddl CREATE INDEX ON replab.orders (item)").await;
    let report = servers.must("ddl ALTER TABLE t ADD COLUMN n int DEFAULT 0").await;
    assert!(
        report.contains("the rows of public.t differ") && report.contains("public.t.n (not in"),
        "{report}"
    );
    assert_refused(
        &mut servers,
        "ddl ALTER TABLE t DROP COLUMN v CASCADE",
        "row filter or column list",
    )
    .await;

    assert_refused(
        &mut servers,
        "ddl ALTER TABLE t ADD COLUMN r float DEFAULT random()",
        "can't be compared",
    )
    .await;
    assert_refused(&mut servers, "resolve a b keep b t", "row filter or column list").await;
    servers
        .lab
        .psql("a", "INSERT INTO t VALUES (101, 'x', 's'), (2, 'x', 's')")
        .await;
    servers.drain().await;
    let rows = "SELECT string_agg(concat(id, secret), ' ' ORDER BY id) FROM t";
    assert_eq!(servers.on_both(rows).await, ["1s 2s 100s 101s", "1 2"]);

    servers
        .must("ddl CREATE TABLE whole (i int, v text); ALTER TABLE whole REPLICA IDENTITY FULL")
        .await;
    servers
        .lab
        .psql("a", "INSERT INTO whole VALUES (1, 'x'); UPDATE whole SET v = 'y'")
        .await;
    servers.lab.until_psql("b", "SELECT v FROM whole", "y").await;

    for text in [
        "CREATE TABLE u (id int PRIMARY KEY DEFERRABLE)",
        "CREATE TABLE u (j json); ALTER TABLE u REPLICA IDENTITY FULL",
        "CREATE TABLE u (id int PRIMARY KEY); ALTER TABLE u OWNER TO replab_lesson, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY",
    ] {
        assert_refused(&mut servers, &format!("ddl {text}"), "public.u can't be replicated").await;
        assert_eq!(servers.on_both("SELECT to_regclass('u') IS NULL").await, ["t", "t"]);
    }

    servers.lab.close().await;
}

#[lab_test(extended, multi_thread)]
async fn diff_says_when_row_security_hides_rows() {
    let Some(mut servers) = Servers::start(18).await else {
        return;
    };

    servers
        .must("ddl CREATE TABLE t (id int PRIMARY KEY, v text); ALTER TABLE t OWNER TO replab_lesson")
        .await;
    servers.lab.psql("a", "INSERT INTO t VALUES (1, 'x')").await;
    write_behind_a_cut(&mut servers, "UPDATE t SET v = 'a'", "UPDATE t SET v = 'b'").await;
    servers
        .on_both(
            "ALTER TABLE t ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY; CREATE POLICY own ON t USING (false)",
        )
        .await;
    for command in ["diff a b t", "diff a b all", "resolve a b keep a t"] {
        assert_refused(&mut servers, command, "not all rows of public.t can be read").await;
    }

    servers.on_both("ALTER TABLE t OWNER TO replab").await;
    servers.must("diff a b t").await;
    assert_eq!(servers.copies(), "diverged");
    servers.lab.close().await;
}

#[lab_test(extended, multi_thread)]
async fn last_writer_converges_for_large_values() {
    let Some(mut servers) = Servers::start(18).await else {
        return;
    };

    servers.must("conflict-policy last-writer").await;
    servers.must("ddl ALTER TABLE replab.items ADD COLUMN note text").await;
    let insert =
        format!("INSERT INTO replab.items (id, code, value, note) VALUES (7, 'old', {LARGE_VALUE}, {LARGE_VALUE})");
    servers.lab.psql("a", &insert).await;
    let digest = "SELECT md5(value || note) FROM replab.items";
    let first = servers.lab.psql("a", digest).await;
    let earlier = format!("UPDATE replab.items SET value = {LARGE_VALUE}, note = {LARGE_VALUE}");
    write_behind_a_cut(&mut servers, &earlier, "UPDATE replab.items SET code = 'new'").await;
    assert_eq!(servers.on_both(digest).await, [first.clone(), first]);
    servers.assert_identical("the conflict").await;

    let columns = "id, code, value, writer, at, version, made_from, gone, changed, home";
    let list = format!(
        "ALTER PUBLICATION replab DROP TABLE replab.items; ALTER PUBLICATION replab ADD TABLE replab.items ({columns})"
    );
    servers.lab.psql("b", &list).await;
    let report = servers.must("conflict-policy last-writer").await;
    assert!(report.contains("leaves out the column note"), "{report}");
    servers.lab.close().await;
}

#[lab_test(extended, multi_thread)]
async fn waiting_statements_name_their_lock_and_sampling_continues() {
    let Some(mut servers) = Servers::start(18).await else {
        return;
    };

    let holder = servers.client("a").await;
    let pid: i32 = holder.query_one("SELECT pg_backend_pid()", &[]).await.unwrap().get(0);
    let named = format!("a lock of process {pid} (test client)");
    for command in ["conflict-policy last-writer", "diff a b"] {
        let lock = "BEGIN; LOCK replab.items; CREATE ROLE r PASSWORD 'hunter2'; DROP ROLE r";
        holder.batch_execute(lock).await.unwrap();
        servers
            .lab
            .session
            .submit(command.parse().unwrap(), replab_cluster::command::CommandOrigin::User)
            .unwrap();
        servers
            .lab
            .until_true("the wait", |m| {
                m.nodes[0].phase.as_ref().is_some_and(|text| text.contains(&named))
            })
            .await;

        let shown = servers.lab.model().nodes[0].phase.clone().unwrap();
        assert!(shown.contains("LOCK") && !shown.contains("hunter2"), "{shown}");

        // Longer than a call on the control connection may take.
        let sampler =
            "SELECT pid FROM pg_stat_activity WHERE application_name = 'replab control' ORDER BY backend_start LIMIT 1";
        let before = servers.lab.psql("a", sampler).await;
        let since = servers.lab.model().shared.now;
        servers
            .lab
            .until_true("three seconds", |m| m.shared.now.ms_since(since) > 3_000)
            .await;
        assert_eq!(
            servers.lab.psql("a", sampler).await,
            before,
            "{command} cost the sampler its connection"
        );
        holder.batch_execute("COMMIT").await.unwrap();
        servers.lab.until_true(command, |m| m.shared.ops.is_empty()).await;
        assert_eq!(
            servers.lab.model().shared.finished_ops.values().last(),
            Some(&None),
            "{}",
            servers.lab.journal()
        );
    }

    let before = servers.assert_identical("the policy").await.schema;
    holder
        .batch_execute("BEGIN; INSERT INTO replab.items (id, value) VALUES (1, 'open')")
        .await
        .unwrap();
    assert_refused(&mut servers, "ddl ALTER TABLE replab.items ADD COLUMN n int", &named).await;
    servers
        .lab
        .during(tokio::time::timeout(DEADLINE, holder.batch_execute("COMMIT")), |_| ())
        .await
        .unwrap()
        .unwrap();
    assert_eq!(servers.assert_identical("the refusal").await.schema, before);
    servers.lab.close().await;
}

/// Runs the `sql` commands that an error advises. `NODE` stands for b.
async fn follow_advice(servers: &mut Servers, error: &str) {
    let commands: Vec<&str> = error.split('`').filter_map(|part| part.strip_prefix("sql ")).collect();
    assert!(!commands.is_empty(), "{error}");
    for (node, sql) in commands.into_iter().filter_map(|command| command.split_once(' ')) {
        servers.lab.psql(&node.replace("NODE", "b"), sql).await;
    }
}

#[lab_test(extended, multi_thread)]
async fn ddl_that_fails_halfway_says_how_to_finish() {
    let Some(mut servers) = Servers::start(18).await else {
        return;
    };

    // A cursor WITH HOLD runs at the commit.
    servers
        .on_both("CREATE UNLOGGED TABLE divisor AS SELECT (current_setting('cluster_name') = 'a')::int AS n")
        .await;
    let text =
        "ddl CREATE TABLE public.t (id int PRIMARY KEY); DECLARE c CURSOR WITH HOLD FOR SELECT 1 / n FROM divisor";
    let error = servers.run(text).await.unwrap_err();
    assert!(error.contains("a has the change; b doesn't have it"), "{error}");
    assert_eq!(servers.on_both("SELECT to_regclass('t') IS NOT NULL").await, ["t", "f"]);
    servers.lab.psql("b", "UPDATE divisor SET n = 1").await;
    follow_advice(&mut servers, &error).await;

    let fail = "CREATE FUNCTION fail() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''not now''; END'; \
                CREATE EVENT TRIGGER fail ON ddl_command_start WHEN TAG IN ('ALTER SUBSCRIPTION') EXECUTE FUNCTION fail()";
    servers.lab.psql("a", fail).await;
    let error = servers
        .run("ddl CREATE TABLE u (id int PRIMARY KEY)")
        .await
        .unwrap_err();
    assert!(
        error.starts_with("every server has the change, but a: not now"),
        "{error}"
    );
    servers.lab.psql("a", "DROP FUNCTION fail CASCADE").await;
    follow_advice(&mut servers, &error).await;

    servers
        .lab
        .psql("a", "INSERT INTO t VALUES (1); INSERT INTO u VALUES (1)")
        .await;
    servers
        .lab
        .psql("b", "INSERT INTO t VALUES (2); INSERT INTO u VALUES (2)")
        .await;
    servers.assert_identical("the advice").await;
    servers.lab.close().await;
}

#[lab_test(extended, multi_thread)]
async fn difference_stays_until_its_table_compares_clean_or_is_dropped() {
    let Some(mut servers) = Servers::start(18).await else {
        return;
    };
    let differ = |model: LabModel| {
        model
            .problems()
            .iter()
            .any(|found| found.symptom == Symptom::RowsDiffer)
    };

    servers
        .must("ddl CREATE TABLE one (id int PRIMARY KEY); CREATE TABLE two (id int PRIMARY KEY)")
        .await;
    servers
        .write_unreplicated("a", "INSERT INTO one VALUES (1); INSERT INTO two VALUES (1)")
        .await;
    for command in ["diff a b all", "diff a b", "resolve b a keep a one", "diff b a one"] {
        servers.must(command).await;
        assert!(differ(servers.lab.model()), "after {command}");
    }
    assert_eq!(servers.copies(), "converged");

    servers.on_both("DROP TABLE two").await;
    servers.lab.until_true("no difference", |model| !differ(model)).await;

    servers.write_unreplicated("a", "INSERT INTO one VALUES (2)").await;
    servers.must("diff a b one").await;
    assert!(differ(servers.lab.model()));
    servers.must("resolve a b keep a public.one").await;
    assert!(!differ(servers.lab.model()));
    servers.lab.close().await;
}

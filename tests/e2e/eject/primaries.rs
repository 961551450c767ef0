//! A failover in an ejected cluster with two primaries, as its README describes it.

use super::cluster::Cluster;
use crate::support::backends::DOCKER_LAB_SERVERS;
use crate::support::env::Backend;

const TOPOLOGY: &str = r#"
node = [{ name = "a", group = "a" }, { name = "a1", follows = "a" }, { name = "b", group = "b" }]
subscription = [{ from = "a", to = "b" }, { from = "b", to = "a" }]
"#;

/// A sequence, a generated column, a foreign key, a name that needs quotes, and a table without a key.
const SCHEMA: &str = r#"
CREATE TABLE "Order lines" (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, note uuid REFERENCES notes,
    twice bigint GENERATED ALWAYS AS (id * 2) STORED);
CREATE TABLE keyless (line text)"#;

const NOTES: &str = "SELECT string_agg(note, ' ' ORDER BY note) FROM notes";

fn insert(cluster: &Cluster, node: &str, text: &str) {
    let sql = format!(
        "WITH new AS (INSERT INTO notes (note) VALUES ('{text}') RETURNING id) \
         INSERT INTO \"Order lines\" (note) SELECT id FROM new"
    );
    cluster.until(node, &sql, "INSERT 0 1");
}

/// Repairs the subscriptions. The tables that have a key must then be equal, and every server healthy.
fn repair(cluster: &Cluster) {
    let [command] = cluster.blocks("Repair the subscriptions");
    let checksums = cluster.run(&command);
    for table in ["notes|", "\"Order lines\"|"] {
        let of_group = |group| {
            let start = format!("{table}{group}|");
            checksums.lines().find_map(|line| line.strip_prefix(&start))
        };
        assert!(of_group("a").is_some() && of_group("a") == of_group("b"), "{checksums}");
    }
    for node in ["a", "a1", "b"] {
        cluster.until_status(node, "(healthy)");
    }
}

#[lab_test(extended, servers = DOCKER_LAB_SERVERS)]
fn a_failover_shows_as_unhealthy_until_the_subscriptions_are_repaired() {
    if !Backend::Docker(18).is_available() {
        return;
    }
    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path().join("replab-ejected-primaries");
    let topology = tmp.path().join("two.toml");
    std::fs::write(&topology, TOPOLOGY).unwrap();
    super::eject(&dir, "replab/postgres:18", &["--topology", topology.to_str().unwrap()]);

    let cluster = Cluster::new(&dir);
    cluster.run("docker compose up -d");
    for node in ["a", "a1", "b"] {
        cluster.until_status(node, "(healthy)");
    }
    for (node, first_id) in [("a", 1), ("b", 1000)] {
        let sql = format!("{SCHEMA}; ALTER TABLE \"Order lines\" ALTER id RESTART {first_id}");
        cluster.until(node, &sql, "CREATE TABLE\nCREATE TABLE\nALTER TABLE");
    }
    cluster.run_from_readme("sh subscribe.sh");
    cluster.until("a", "INSERT INTO keyless VALUES ('once')", "INSERT 0 1");
    insert(&cluster, "a", "1");
    for node in ["a1", "b"] {
        cluster.until(node, NOTES, "1");
    }

    // Only a gets this row of b, and only a1 gets the next one.
    cluster.run("docker compose stop a1");
    insert(&cluster, "b", "2");
    cluster.until("a", NOTES, "1 2");
    cluster.run("docker compose stop a; docker compose start a1");
    cluster.until("a1", NOTES, "1");
    for block in cluster.blocks::<3>("Fail over") {
        cluster.run(&block);
    }
    insert(&cluster, "a1", "3");
    cluster.until_status("b", "(unhealthy)");

    repair(&cluster);
    insert(&cluster, "a1", "4");
    insert(&cluster, "b", "5");
    for node in ["a", "a1", "b"] {
        cluster.until(node, NOTES, "1 2 3 4 5");
    }

    for block in cluster.blocks::<2>("Fail back") {
        cluster.run(&block);
    }
    insert(&cluster, "a", "6");
    repair(&cluster);
    insert(&cluster, "b", "7");
    for node in ["a", "a1", "b"] {
        cluster.until(node, NOTES, "1 2 3 4 5 6 7");
        cluster.until(node, "TABLE keyless", "once");
    }
    cluster.until("b", "SELECT count(*) FROM \"Order lines\" WHERE id >= 1000", "3");
}

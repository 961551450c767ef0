//! What people do with an ejected cluster, and what happens to it. After each event, plain SQL checks that it still
//! replicates and has its rows.

use std::path::Path;

use super::cluster::Cluster;
use crate::after_check::{AFTER_CHECK_TIMEOUT, Baseline, Expected};
use crate::support::backends::DOCKER_LAB_SERVERS;
use crate::support::env::{Backend, block_on};

const NODES: [&str; 3] = ["p", "s1", "s2"];

/// A primary and two standbys with some rows.
struct InUse<'a> {
    cluster: Cluster<'a>,
    baseline: Baseline,
}

fn expected(sync_standbys: u32) -> Expected {
    Expected {
        servers: NODES.map(|node| (node.to_owned(), sync_standbys)).into(),
        ..Expected::default()
    }
}

impl<'a> InUse<'a> {
    fn start(dir: &'a Path, options: &[&str]) -> Self {
        super::eject(dir, "replab/postgres:18", options);
        let mut cluster = Cluster::new(dir);
        cluster.run_from_readme("docker compose up -d");
        for node in NODES {
            cluster.until_status(node, "(healthy)");
        }
        let baseline = block_on(Baseline::record(&mut cluster, "checked", "p", &expected(0)));
        Self { cluster, baseline }
    }

    fn check(&mut self, primary: &str, sync_standbys: u32) {
        for node in NODES {
            self.cluster.until_status(node, "(healthy)");
        }
        self.cluster.until(primary, "SELECT pg_is_in_recovery()", "f");

        let expected = expected(sync_standbys);
        let check = self
            .baseline
            .check(&mut self.cluster, &expected, AFTER_CHECK_TIMEOUT, <[_]>::is_empty);
        let differences = block_on(check);
        assert!(differences.is_empty(), "{differences:?}\n{}", self.cluster.logs());
    }

    fn follow<const N: usize>(&self, heading: &str) {
        for block in self.cluster.blocks::<N>(heading) {
            self.cluster.run(&block);
        }
    }
}

#[lab_test(extended, servers = DOCKER_LAB_SERVERS)]
fn the_readmes_commands_work() {
    if !Backend::Docker(18).is_available() {
        return;
    }
    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path().join("replab-ejected-readme");
    let mut site = InUse::start(&dir, &[]);

    site.cluster.run_from_readme("INSERT INTO notes");
    site.cluster.until("s2", "SELECT note FROM notes", "hello");

    site.follow::<1>("Change a setting");
    for node in NODES {
        site.cluster.until(node, "SHOW work_mem", "16MB");
    }
    site.follow::<1>("Change a password");
    site.check("p", 0);

    let [first, any, show] = site.cluster.blocks("Make replication synchronous");
    for (block, state) in [(first, "potential"), (any, "quorum")] {
        site.cluster.run(&block);
        site.check("p", 1);
        assert!(site.cluster.run(&show).contains(state));
    }

    site.follow::<3>("Fail over");
    site.check("s1", 1);
    site.follow::<1>("Restore the rule");
    site.check("s1", 1);
    site.follow::<2>("Fail back");
    site.check("p", 1);

    site.cluster.paste_service_from_readme();
    site.follow::<1>("Add a standby");
    site.cluster.until_status("s3", "(healthy)");
    site.cluster.until("s3", "SELECT note FROM notes", "hello");
    site.cluster.until("s3", "SHOW work_mem", "16MB");
}

#[lab_test(extended, servers = DOCKER_LAB_SERVERS)]
fn undoing_a_promotion_keeps_the_data() {
    if !Backend::Docker(18).is_available() {
        return;
    }
    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path().join("replab-ejected-undo");
    let mut site = InUse::start(&dir, &[]);
    let cluster = &site.cluster;
    assert!(cluster.fails("docker compose run --rm s1 rebuild"), "it is running");

    cluster.run("docker compose stop p s2");
    cluster.until_status("s1", "(unhealthy)");
    cluster.until("s1", "SELECT pg_promote()", "t");
    assert!(cluster.fails("docker compose run --rm p make-primary"), "s1 is running");
    cluster.lose_volume("s1-data");
    cluster.until_refusal("s1", "its data is gone");
    cluster.until_refusal("p", "there would be two primaries");
    cluster.run("docker compose stop p");
    assert!(
        cluster.fails("docker compose run --rm p rebuild"),
        "there is nothing to copy"
    );

    let [go_back, rebuild] = cluster.blocks("Undo a promotion");
    cluster.run(&go_back);
    cluster.until_status("p", "(healthy)");
    cluster.run(&rebuild);
    site.check("p", 0);
}

/// Losing the primary's volume ends in a promotion, after which everything happens again.
#[lab_test(extended, servers = DOCKER_LAB_SERVERS)]
fn the_data_survives_crashes_edits_and_the_loss_of_any_volume() {
    if !Backend::Docker(18).is_available() {
        return;
    }
    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path().join("replab-ejected-faults");
    let mut site = InUse::start(&dir, &["--sync", "any 1 (s1, s2)"]);

    for (primary, successor, size) in [("p", "s1", "5MB"), ("s1", "p", "6MB")] {
        for stop in ["kill", "down"] {
            site.cluster
                .run(&format!("docker compose {stop}; docker compose up -d"));
            site.check(primary, 1);
        }

        // Many editors replace the file, as this does.
        let edit = format!("(cat s1.conf; echo 'work_mem = {size}') >new; mv new s1.conf; docker compose restart s1");
        site.cluster.run(&edit);
        site.cluster.until("s1", "SHOW work_mem", size);
        site.cluster.until("s2", "SHOW work_mem", "4MB");

        for standby in [successor, "s2"] {
            site.cluster.lose_volume(&format!("{standby}-data"));
            site.check(primary, 1);
        }

        site.cluster.lose_volume("cluster");
        site.cluster
            .until_refusal(primary, "it is unknown which server is the primary");
        site.cluster.run(&format!(
            "docker compose stop; docker compose run --rm {primary} make-primary; docker compose up -d"
        ));
        site.check(primary, 1);

        // If s2 stops first, it can't have more WAL than the successor.
        site.cluster.run("docker compose stop s2");
        site.cluster.lose_volume(&format!("{primary}-data"));
        site.cluster.until_refusal(primary, "its data is gone");
        site.cluster.until(successor, "SELECT pg_promote()", "t");
        site.cluster.run(&format!("docker compose restart {primary} s2"));
        site.check(successor, 1);
    }
}

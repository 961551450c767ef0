//! What `eject` writes runs without replab: with Docker Compose alone every standby streams under the rule, and every subscription brings rows.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use super::applications::Lab;
use crate::support::env::Backend;

const TIMEOUT: Duration = Duration::from_mins(1);

/// A cluster started from its files; removed with its data on drop.
struct Cluster<'a>(&'a Path);

impl Cluster<'_> {
    /// The plugin where there is one, else the older program.
    fn compose(&self, words: &[&str]) -> (bool, String) {
        let has_plugin = Command::new("docker").args(["compose", "version"]).output().is_ok_and(|o| o.status.success());
        let mut command = Command::new(if has_plugin { "docker" } else { "docker-compose" });
        let output = command.args(has_plugin.then_some("compose")).args(words).current_dir(self.0).output();
        let output = output.expect("Docker Compose: apt-get install docker-compose");
        (output.status.success(), String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim().to_owned())
    }

    fn until(&self, node: &str, sql: &str, wanted: &str) {
        let end = Instant::now() + TIMEOUT;
        loop {
            let (_, printed) = self.compose(&["exec", "-T", node, "psql", "-U", "postgres", "-Atc", sql]);
            if printed == wanted {
                return;
            }
            assert!(Instant::now() < end, "{node}, {sql}: {printed}\n{}", self.compose(&["logs", "--tail", "20"]).1);
            std::thread::sleep(Duration::from_millis(200));
        }
    }
}

impl Drop for Cluster<'_> {
    fn drop(&mut self) {
        self.compose(&["down", "-v"]);
    }
}

fn eject(dir: &Path, image: &str, words: &[&str]) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
    let done = command.arg("eject").arg(dir).args(["--image", image]).args(words).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let passwords = dir.join(".env").metadata().unwrap().permissions();
    assert_eq!(passwords.mode() & 0o777, 0o600);
}

/// Whether Docker Compose is here; if not, the test is skipped.
fn has_compose() -> bool {
    let answers = |program: &str, words: &[&str]| {
        Command::new(program).args(words).output().is_ok_and(|output| output.status.success())
    };
    let found = answers("docker", &["compose", "version"]) || answers("docker-compose", &["version"]);
    crate::support::skip::require(found, "needs Docker Compose")
}

/// A crashed primary doesn't restart as a second primary; it must be rebuilt as a standby.
fn rejoins_as_standby(cluster: &Cluster<'_>) {
    cluster.compose(&["kill", "p"]);
    cluster.until("s1", "SELECT pg_promote()", "t");
    cluster.compose(&["up", "-d", "p"]);
    let end = Instant::now() + TIMEOUT;
    while !cluster.compose(&["logs", "p"]).1.contains("s1 was promoted. p does not start") {
        assert!(Instant::now() < end, "{}", cluster.compose(&["logs", "p"]).1);
    }
    cluster.compose(&["rm", "-sf", "p"]);
    let readme = std::fs::read_to_string(cluster.0.join("README.md")).unwrap();
    let volume = readme.split("docker volume rm ").nth(1).unwrap().split("NODE").next().unwrap().to_owned() + "p-data";
    let removed = Command::new("docker").args(["volume", "rm", &volume]).output().unwrap();
    assert!(removed.status.success(), "{}", String::from_utf8_lossy(&removed.stderr));
    cluster.compose(&["up", "-d", "p"]);
    cluster.until("s1", "SELECT count(*) FROM pg_stat_replication WHERE application_name = 'p'", "1");
}

/// One after the other: both use the same ports.
#[test]
#[ignore = "long: the extended suite runs it"]
fn ejected_cluster_runs_without_replab() {
    // 17 keeps its data in a different directory than 18.
    if !Backend::Docker(18).is_available() || !Backend::Docker(17).is_available() || !has_compose() {
        return;
    }
    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path().join("replab-ejected-not-started");
    eject(&dir, "replab/postgres:18", &["--sync", "any 1 (s1, s2)", "--set", "work_mem=8MB"]);
    let settings = std::fs::read_to_string(dir.join("p.conf")).unwrap();
    assert!(settings.contains("work_mem = '8MB'\n") && settings.contains("= 'ANY 1 (s1, s2)'\n"), "{settings}");
    let dir = tmp.path().join("replab-ejected-standbys");
    // The rule is in force from the start.
    let lab = Lab::open(Backend::Docker(18)).expect("its image is here");
    let eject_it = format!("eject {}", dir.display());
    for command in ["set work_mem 8MB", "set hot_standby_feedback on on s2", "add s3 from s2", &eject_it] {
        let done = lab.call(&["do", command]);
        assert!(done.status.success(), "{command}: {}", String::from_utf8_lossy(&done.stderr));
    }
    assert!(!lab.call(&["do", &eject_it]).status.success(), "there are files by now");
    lab.close();
    {
        let cluster = Cluster(&dir);
        // Simulates a container killed during its initial copy.
        let half = r#"mkdir -p "$PGDATA" && echo 18 >"$PGDATA/PG_VERSION""#;
        for node in ["p", "s1"] {
            let (done, printed) =
                cluster.compose(&["run", "--rm", "--no-deps", "--entrypoint", "sh", node, "-c", half]);
            assert!(done, "{printed}");
        }
        assert!(cluster.compose(&["up", "-d"]).0);
        let senders = "SELECT string_agg(application_name || ' ' || sync_state, ', ' ORDER BY application_name) FROM pg_stat_replication";
        cluster.until("p", senders, "s1 sync, s2 potential");
        cluster.until("p", "SHOW work_mem", "8MB");
        cluster.until(
            "s2",
            "SELECT current_setting('hot_standby_feedback') || count(*) FROM pg_stat_replication",
            "on1",
        );
        rejoins_as_standby(&cluster);
    }
    let dir = tmp.path().join("replab-ejected-masters");
    let topology = tmp.path().join("two.toml");
    let group = |name: &str| {
        format!("[[node]]\nname = \"{name}\"\ngroup = \"{name}\"\n[[node]]\nname = \"{name}1\"\nfollows = \"{name}\"\n")
    };
    let subscription = |from: &str, to: &str| format!("[[subscription]]\nfrom = \"{from}\"\nto = \"{to}\"\n");
    std::fs::write(&topology, group("a") + &group("b") + &subscription("a", "b") + &subscription("b", "a")).unwrap();
    eject(&dir, "replab/postgres:17", &["--topology", topology.to_str().unwrap()]);
    let cluster = Cluster(&dir);
    assert!(cluster.compose(&["up", "-d"]).0);
    for (node, is_standby) in [("a", "f"), ("b", "f"), ("a1", "t"), ("b1", "t")] {
        cluster.until(node, "SELECT pg_is_in_recovery()", is_standby);
    }
    let joined = Command::new("sh").arg(dir.join("subscribe.sh")).output().unwrap();
    assert!(joined.status.success(), "{}", String::from_utf8_lossy(&joined.stderr));
    for node in ["a", "b"] {
        cluster.compose(&["exec", "-T", node, "psql", "-U", "postgres", "-c", "INSERT INTO notes (note) VALUES ('x')"]);
    }
    for node in ["a", "b", "a1", "b1"] {
        cluster.until(node, "SELECT count(*) FROM notes", "2");
    }
}

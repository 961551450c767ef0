//! What `eject` writes runs without replab: with Docker Compose alone every standby streams under the rule, and every
//! subscription brings rows.

mod cluster;
mod everyday;
mod primaries;

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Command;

use self::cluster::Cluster;
use super::applications::Lab;
use crate::support::env::Backend;
use crate::support::skip::require_privileged;

fn eject(dir: &Path, image: &str, words: &[&str]) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
    let done = command
        .arg("eject")
        .arg(dir)
        .args(["--image", image])
        .args(words)
        .output()
        .unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let passwords = dir.join(".env").metadata().unwrap().permissions();
    assert_eq!(passwords.mode() & 0o777, 0o600);
}

#[lab_test]
fn settings_and_the_rule_reach_the_ejected_files() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = dir.path().join("cluster");
    eject(
        &cluster,
        "postgres:18",
        &["--sync", "any 1 (s1, s2)", "--set", "work_mem=7MB"],
    );

    for pattern in ["work_mem.*7MB", "synchronous_standby_names.*ANY 1"] {
        let mut grep = Command::new("grep");
        grep.args(["--recursive", "--exclude=README.md", pattern]).arg(&cluster);
        assert!(grep.status().unwrap().success(), "{pattern}");
    }
}

#[lab_test]
fn permissions_of_an_existing_folder_are_only_added_to() {
    for (before, after) in [(0o2775, 0o2775), (0o700, 0o755)] {
        let dir = tempfile::tempdir().unwrap();
        std::fs::set_permissions(&dir, std::fs::Permissions::from_mode(before)).unwrap();
        eject(dir.path(), "postgres:18", &[]);
        assert_eq!(dir.path().metadata().unwrap().permissions().mode() & 0o7777, after);
    }
}

#[lab_test]
fn a_folder_of_another_user_can_be_used() {
    if !require_privileged(rustix::process::geteuid().is_root(), "needs root, to change the user") {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    std::fs::set_permissions(&dir, std::fs::Permissions::from_mode(0o777)).unwrap();

    // Without this capability, root can only change the permissions of what it owns.
    std::os::unix::fs::chown(&dir, Some(54_321), None).unwrap();
    let mut command = Command::new("setpriv");
    command.args(["--bounding-set=-fowner", env!("CARGO_BIN_EXE_replab"), "eject"]);
    assert!(command.arg(dir.path()).status().unwrap().success());
    assert!(dir.path().join("compose.yaml").exists());
}

/// Types the README's commands, in a cluster with a synchronous rule and two servers that archive.
#[lab_test(extended)]
fn ejected_cluster_archives_and_restores() {
    if !Backend::Docker(18).is_available() {
        return;
    }

    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path().join("replab-ejected-archive");
    eject(
        &dir,
        "replab/postgres:18",
        &["--standbys", "1", "--sync", "any 1 (s1)", "--archive=always"],
    );
    let cluster = Cluster::new(&dir);
    cluster.run("docker compose up -d");

    // initdb and the standby's copy flush every file, which takes minutes on a busy disk.
    let state = "SELECT sync_state FROM pg_stat_replication WHERE application_name = 's1'";
    cluster.until("p", state, "quorum");
    cluster.assert_volumes_have_names();
    cluster.run_from_readme("pg_basebackup");
    cluster.until("p", "INSERT INTO notes (note) VALUES ('before')", "INSERT 0 1");
    cluster.run_from_readme("pg_create_restore_point");
    cluster.until("p", "INSERT INTO notes (note) VALUES ('after')", "INSERT 0 1");
    cluster.until("p", "SELECT pg_switch_wal() IS NOT NULL", "t");
    let is_archived = "SELECT archived_count > 0 AND failed_count = 0 \
                       AND NOT EXISTS (SELECT FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready') FROM pg_stat_archiver";
    cluster.until("p", is_archived, "t");
    cluster.until("s1", is_archived, "t");
    cluster.run_from_readme("up -d restored-copy");
    cluster.until("restored-copy", "SELECT pg_get_wal_replay_pause_state()", "paused");
    let notes = cluster.run_from_readme("TABLE notes");
    assert!(notes.contains("before") && !notes.contains("after"), "{notes}");
    cluster.run_from_readme("restored-copy psql -U postgres -c 'SELECT pg_promote()'");

    // Its commit waits for no standby, and its timeline stays out of the archive.
    cluster.until(
        "restored-copy",
        "INSERT INTO notes (note) VALUES ('copy')",
        "INSERT 0 1",
    );

    cluster.until(
        "p",
        "SELECT count(*) FROM pg_ls_dir('/store/wal') name WHERE name LIKE '00000002%'",
        "0",
    );
    cluster.run_from_readme("rm -sfv restored-copy");
    cluster.run("BACKUP=b1 docker compose up -d restored-copy");
    let state = "SELECT pg_is_in_recovery(), string_agg(note, ' ' ORDER BY note) FROM notes";
    cluster.until("restored-copy", state, "f|after before");
    cluster.run_from_readme("rm -sfv restored-copy");

    cluster.run("docker compose cp p:/store saved; test -f saved/backups/b1/backup_label");

    // After a promotion has been undone, a restore must have the later writes.
    cluster.run("docker compose stop p");
    cluster.until("s1", "SELECT pg_promote()", "t");
    cluster.until(
        "s1",
        "SELECT size > 0 FROM pg_stat_file('/store/wal/00000002.history')",
        "t",
    );
    let [go_back, rebuild] = cluster.blocks("Undo a promotion");
    cluster.run(&go_back);
    cluster.until_status("p", "(healthy)");
    cluster.run(&rebuild);
    cluster.run_from_readme("/store/abandoned");
    cluster.until("p", "INSERT INTO notes (note) VALUES ('later')", "INSERT 0 1");
    cluster.until("p", "SELECT pg_switch_wal() IS NOT NULL", "t");
    cluster.until("p", is_archived, "t");
    cluster.run("BACKUP=b1 docker compose up -d restored-copy");
    cluster.until("restored-copy", state, "f|after before later");
}

#[lab_test(extended)]
fn ejected_cluster_runs_without_replab() {
    // 17 keeps its data in a different directory than 18.
    if !Backend::Docker(18).is_available() || !Backend::Docker(17).is_available() {
        return;
    }

    let tmp = tempfile::tempdir().unwrap();
    let dir = tmp.path().join("replab-ejected-not-started");
    eject(
        &dir,
        "replab/postgres:18",
        &["--sync", "any 1 (s1, s2)", "--set", "work_mem=8MB"],
    );
    let settings = std::fs::read_to_string(dir.join("p.conf")).unwrap();
    assert!(
        settings.contains("work_mem = '8MB'\n") && settings.contains("= 'ANY 1 (s1, s2)'\n"),
        "{settings}"
    );
    let dir = tmp.path().join("replab-ejected-standbys");

    // The rule is in force from the start.
    let lab = Lab::open(Backend::Docker(18)).expect("its image is here");
    let eject_it = format!("eject {}", dir.display());
    for command in [
        "set work_mem 8MB",
        "set hot_standby_feedback on on s2",
        "add s3 from s2",
        &eject_it,
    ] {
        let done = lab.call(&["do", command]);
        assert!(
            done.status.success(),
            "{command}: {}",
            String::from_utf8_lossy(&done.stderr)
        );
    }

    assert!(!lab.call(&["do", &eject_it]).status.success(), "there are files by now");
    lab.close();
    {
        let cluster = Cluster::new(&dir);
        // Simulates a container killed during its initial copy.
        let half = r#"mkdir -p "$PGDATA" && echo 18 >"$PGDATA/PG_VERSION""#;
        for node in ["p", "s1"] {
            cluster.run(&format!("docker compose run --rm --entrypoint sh {node} -c '{half}'"));
        }

        cluster.run("docker compose up -d");
        let senders = "SELECT string_agg(application_name || ' ' || sync_state, ', ' ORDER BY application_name) FROM pg_stat_replication";
        cluster.until("p", senders, "s1 sync, s2 potential");
        cluster.until("p", "SHOW work_mem", "8MB");
        cluster.until(
            "s2",
            "SELECT current_setting('hot_standby_feedback') || count(*) FROM pg_stat_replication",
            "on1",
        );
    }
    let dir = tmp.path().join("replab-ejected-masters");
    let topology = tmp.path().join("two.toml");
    let group = |name: &str| {
        format!("[[node]]\nname = \"{name}\"\ngroup = \"{name}\"\n[[node]]\nname = \"{name}1\"\nfollows = \"{name}\"\n")
    };
    let subscription = |from: &str, to: &str| format!("[[subscription]]\nfrom = \"{from}\"\nto = \"{to}\"\n");
    std::fs::write(
        &topology,
        group("a") + &group("b") + &subscription("a", "b") + &subscription("b", "a"),
    )
    .unwrap();
    eject(
        &dir,
        "replab/postgres:17",
        &["--postgres=17", "--topology", topology.to_str().unwrap()],
    );
    let cluster = Cluster::new(&dir);
    cluster.run("docker compose up -d");
    for (node, is_standby) in [("a", "f"), ("b", "f"), ("a1", "t"), ("b1", "t")] {
        cluster.until(node, "SELECT pg_is_in_recovery()", is_standby);
    }

    cluster.assert_volumes_have_names();
    cluster.run_from_readme("sh subscribe.sh");
    for node in ["a", "b"] {
        cluster.until(node, "INSERT INTO notes (note) VALUES ('x')", "INSERT 0 1");
    }

    for node in ["a", "b", "a1", "b1"] {
        cluster.until(node, "SELECT count(*) FROM notes", "2");
    }
}

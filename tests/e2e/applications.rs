//! User applications in the lab: psql, pgbench and a driver find the primary before and after a failover, and are
//! subject to client link faults.

use std::collections::BTreeMap;
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

use rustix::process::Signal;
use tokio_postgres::NoTls;

use crate::support::background::BackgroundLab;
use crate::support::env::{Backend, TestEnv, block_on};
use crate::support::pgserver;

const TIMEOUT: Duration = Duration::from_mins(1);

/// A lab in another terminal.
pub(super) struct Lab {
    pub(super) env: TestEnv,
    background: BackgroundLab,
    path: String,
}

impl Lab {
    pub(super) fn open(backend: Backend) -> Option<Self> {
        let env = TestEnv::on(backend)?;
        let programs = pgserver::programs_or_skip()?;
        let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap_or_default());
        let lab = Self {
            background: BackgroundLab::start(&env, &[]),
            env,
            path,
        };
        let ruled = lab.call(&["do", "sync first 1 (s1, s2)"]);
        assert!(ruled.status.success(), "{ruled:?}");
        Some(lab)
    }

    fn command(&self, words: &[&str]) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
        command
            .envs(self.env.env())
            .env("PATH", &self.path)
            .args(words)
            .stdin(Stdio::null());
        command
    }

    pub(super) fn call(&self, words: &[&str]) -> Output {
        self.command(words).output().unwrap()
    }

    /// What psql prints, run by the lab.
    fn psql(&self, sql: &str) -> String {
        let output = self.call(&["run", "--quiet", "--", "psql", "-XAtc", sql]);
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat())
            .trim()
            .to_owned()
    }

    fn variables(&self) -> BTreeMap<String, String> {
        serde_json::from_slice(&self.call(&["env", "--json"]).stdout).unwrap()
    }

    pub(super) fn close(mut self) {
        let pid = self.background.pid();
        let passfile = self.variables()["PGPASSFILE"].clone();
        assert!(std::path::Path::new(&passfile).exists());
        assert_eq!(self.background.terminate(Signal::INT), Some(130));
        assert!(
            !std::path::Path::new(&passfile).exists(),
            "the password file outlived the lab"
        );
        assert!(self.env.labs_of(pid).is_empty());
    }
}

/// The server that a multi-host driver connects to.
fn driver(variables: &BTreeMap<String, String>) -> String {
    let mut config: tokio_postgres::Config = variables["DATABASE_URL"].parse().unwrap();
    let passfile = std::fs::read_to_string(&variables["PGPASSFILE"]).unwrap();
    config.password(passfile.trim().rsplit(':').next().unwrap());
    block_on(async {
        let (client, connection) = config.connect(NoTls).await.unwrap();
        tokio::spawn(connection);
        client.query_one("SHOW cluster_name", &[]).await.unwrap().get(0)
    })
}

fn survives_failover(backend: Backend) {
    let Some(lab) = Lab::open(backend) else { return };
    assert_eq!(
        (lab.psql("SHOW cluster_name"), driver(&lab.variables())),
        ("p".to_owned(), "p".to_owned())
    );
    let files = String::from_utf8(lab.call(&["do", "files s1"]).stdout).unwrap();
    assert!(
        files.contains("standby.signal") && files.contains("primary_slot_name = s1"),
        "{files}"
    );
    assert_eq!(
        lab.psql("SELECT rolsuper FROM pg_roles WHERE rolname = current_user"),
        "f"
    );
    assert_eq!(lab.call(&["run", "--", "sh", "-c", "exit 7"]).status.code(), Some(7));
    assert_eq!(lab.call(&["run", "--", "no-such-program"]).status.code(), Some(2));
    assert!(lab.call(&["run", "--", "pgbench", "-i", "-q"]).status.success());

    let mut bench = lab.command(&["run", "--", "pgbench", "-c", "4", "-T", "60"]);
    let bench = bench.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let end = Instant::now() + TIMEOUT;
    while lab.psql("SELECT count(*) > 50 FROM pgbench_history") != "t" {
        assert!(Instant::now() < end, "pgbench writes nothing");
    }

    assert!(lab.call(&["do", "kill p"]).status.success());
    let ended = bench.wait_with_output().unwrap();
    let printed = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert_eq!(ended.status.code(), Some(2), "as pgbench itself ends: {printed}");
    assert!(
        printed.contains("meanwhile in the lab") && printed.contains("p was killed"),
        "{printed}"
    );

    assert!(lab.call(&["do", "failover"]).status.success());
    let now = lab.psql("SHOW cluster_name");
    assert!(["s1", "s2"].contains(&now.as_str()), "{now}");
    assert_eq!(driver(&lab.variables()), now);

    // A stopped node refuses connections like a real server, so libpq tries the next host.
    let variables = lab.variables();
    assert!(
        variables["PGPORT"].parse::<u16>().is_ok(),
        "some drivers take no list: {variables:?}"
    );
    let (_, nodes) = variables["PGHOST"].split_once(',').unwrap();
    let nodes = format!(
        "host={nodes} port={} target_session_attrs=read-write",
        variables["PGPORT"]
    );
    let found = lab.call(&["run", "--quiet", "--", "psql", &nodes, "-XAtc", "SHOW cluster_name"]);
    assert_eq!(
        String::from_utf8_lossy(&found.stdout).trim(),
        now,
        "{}",
        String::from_utf8_lossy(&found.stderr)
    );

    // `replab psql` opens a standby even where the variables ask for a writable server.
    let standby = if now == "s1" { "s2" } else { "s1" };
    let program = env!("CARGO_BIN_EXE_replab");
    let opened = lab.call(&[
        "run",
        "--",
        program,
        "psql",
        standby,
        "--",
        "-XAtc",
        "SELECT pg_is_in_recovery()",
    ]);
    assert_eq!(String::from_utf8_lossy(&opened.stdout).trim(), "t", "{opened:?}");

    // A client link fault affects every application.
    assert!(lab.call(&["do", &format!("cut client {now}")]).status.success());
    assert!(lab.psql("SELECT 1").contains("timeout expired"));
    assert!(lab.call(&["do", "heal"]).status.success());
    assert_eq!(lab.psql("SELECT 1"), "1");
    lab.close();
}

/// `replab testdb` starts a cluster, runs the application and removes the cluster. Concurrent runs are isolated.
#[lab_test]
fn testdb_provides_a_fresh_cluster() {
    let (Some(env), Some(programs)) = (TestEnv::on(Backend::Process), pgserver::programs_or_skip()) else {
        return;
    };

    let path = format!("{}:{}", programs.display(), std::env::var("PATH").unwrap_or_default());
    // As a driver that knows nothing but the address: no other variable of libpq's is there.
    let script = r#"env -i PATH="$PATH" psql "$DATABASE_URL" -XAtqc 'CREATE TABLE mine (id int)' -c 'CREATE SCHEMA own' -c 'CREATE DATABASE other' -c 'SELECT 40 + 2'
psql -XAtc "SELECT count(*) FROM pg_tables WHERE tablename = 'mine'"
pg_dump | grep -c '^CREATE TABLE public.mine'
exit 7"#;
    let start = || {
        let mut command = Command::new(env!("CARGO_BIN_EXE_replab"));
        command
            .envs(env.env())
            .env("PATH", &path)
            .args(["testdb", "--runtime", "process", "--", "sh", "-c", script]);

        command
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap()
    };

    for child in [start(), start()] {
        let pid = child.id();
        let ended = child.wait_with_output().unwrap();
        let [out, err] = [&ended.stdout, &ended.stderr].map(|bytes| String::from_utf8_lossy(bytes).into_owned());
        assert_eq!((ended.status.code(), out.as_str()), (Some(7), "42\n1\n1\n"), "{err}");
        assert!(env.labs_of(pid).is_empty());
    }

    assert!(env.lab_dirs_are_empty());
}

/// Without a running lab, `eval` must not fall through to another server.
#[lab_test]
fn without_a_lab_the_environment_is_an_error_for_a_shell() {
    let env = TestEnv::prepared(Backend::Process);
    let script = r#"eval "$("$0" env)" && echo went on"#;
    let mut command = Command::new("sh");
    let output = command
        .args(["-c", script, env!("CARGO_BIN_EXE_replab")])
        .envs(env.env())
        .output()
        .unwrap();
    assert!(!output.status.success() && output.stdout.is_empty(), "{output:?}");
    assert!(
        String::from_utf8_lossy(&output.stderr).contains("replab up"),
        "{output:?}"
    );
}

#[lab_test(extended, without_docker)]
fn application_survives_failover_as_processes() {
    survives_failover(Backend::Process);
}

#[lab_test(short)]
fn application_survives_failover_in_docker() {
    survives_failover(Backend::Docker(18));
}
